//! Hides secret settings in REST responses.
//!
//! A secret is never returned once it has been set. A client can submit a configuration exactly as it received it, and
//! the hidden values are preserved.

use std::collections::BTreeMap;

use crate::collections::CollectTree;
use tidelog_config::definition::Type;
use tidelog_config::secret::{HIDDEN, has_password, is_secret_key};
use tidelog_config::{ConfigError, ConfigErrors};

use super::builtin::{ConnectorClass, Registry};
use super::keys;
use super::settings::Settings;

impl Settings {
    /// Returns the settings for display, with secrets replaced by `[hidden]`. A value that consists only of a config
    /// provider reference is shown as written.
    pub fn shown(&self) -> BTreeMap<&str, &str> {
        let built_in = Registry::default();
        let is_secret = |key: &str| {
            self.secrets.contains(key)
                || is_secret_key(key)
                || key.ends_with("auth.user.info")
                || is_password(built_in.all(), key)
        };
        let hides = |(key, value): (&String, &String)| {
            (is_secret(key) || has_password(value)) && !value.is_empty() && !self.is_reference(key)
        };
        let all = self.written().iter();
        all.map(|(key, value)| (key.as_str(), if hides((key, value)) { HIDDEN } else { value.as_str() })).collect_map()
    }

    /// Makes [`Settings::shown`] hide the passwords of the classes that are not built in. If the registry lacks the
    /// connector's class, any setting of that class may be a password, so all of them are hidden.
    pub(super) fn mark_secrets(&mut self, registry: &Registry) {
        let is_unknown = self.get("connector.class").is_some_and(|class| registry.descriptor(class).is_none());
        let is_secret =
            |key: &&String| (is_unknown && !keys::is_common(key)) || is_password(registry.registered(), key);
        self.secrets = self.written().keys().filter(is_secret).cloned().collect_set();
    }

    /// Replaces each `[hidden]` value with the value from `previous`. Fails if there is none.
    pub(super) fn unhide(&mut self, previous: Option<&Self>) -> Result<(), ConfigErrors> {
        let hidden: Vec<String> =
            self.all().filter(|(_, value)| *value == HIDDEN).map(|(key, _)| key.to_owned()).collect();
        let mut errors = ConfigErrors::default();
        for key in hidden {
            match previous.and_then(|previous| previous.written().get(&key)) {
                Some(known) => self.set(&key, known),
                None => errors.push(ConfigError::new(
                    &key,
                    format!("{key} is {HIDDEN}, but there is no previous value to keep: provide the actual value"),
                )),
            }
        }
        errors.or_value(())
    }
}

/// Returns whether any of `classes` declares `key` as a password. The connector's own class is not enough, because a
/// connector can keep old settings after its class has changed.
fn is_password<'a>(classes: impl Iterator<Item = &'a dyn ConnectorClass>, key: &str) -> bool {
    classes.flat_map(|class| class.descriptor().keys).any(|known| known.name == key && known.kind == Type::Password)
}
