//! Hides secret settings in REST responses, and binds them to their addresses.
//!
//! A secret is never returned once it has been set. A client can submit a configuration exactly as it received it, and
//! the hidden values are preserved. If it changes where a secret is sent, it must submit that secret again.

use std::collections::BTreeMap;

use crate::collections::CollectTree;
use serde_json::Value as Json;
use tidelog_config::definition::Type;
use tidelog_config::secret::{HIDDEN, has_password, is_secret_key};
use tidelog_config::{ConfigError, ConfigErrors};

use super::builtin::{ConnectorClass, Registry};
use super::keys;
use super::settings::Settings;

/// The words of a setting's name that show that it selects a server, or how the connection to it is protected.
const ADDRESS_WORDS: &str = "account addr address addresses broker brokers bucket connect domain dsn endpoint \
    endpoints host hostname hosts instance mechanism port protocol proxy region server servers tls transport trust \
    truststore uri uris url urls";
/// The prefixes of the settings of clients other than the connector's own. Each has its own addresses and secrets.
const OTHER_CLIENTS: [&str; 5] =
    ["admin.override.", "consumer.override.", "key.converter.", "producer.override.", "value.converter."];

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

    /// Replaces each `[hidden]` value with the value from `previous`. Fails if there is none, or if it was entered
    /// for another address.
    pub(super) fn unhide(&mut self, previous: Option<&Self>) -> Result<(), ConfigErrors> {
        let hidden: Vec<String> =
            self.all().filter(|(_, value)| *value == HIDDEN).map(|(key, _)| key.to_owned()).collect();
        let mut errors = ConfigErrors::default();
        for key in &hidden {
            match previous.and_then(|previous| previous.written().get(key)) {
                Some(known) => self.set(key, known),
                None => errors.push(ConfigError::new(
                    key,
                    format!("{key} is {HIDDEN}, but there is no previous value to keep: provide the actual value"),
                )),
            }
        }
        let moved = previous.map(|previous| self.changed_addresses(previous)).unwrap_or_default();
        for key in &hidden {
            if let Some(address) = moved.iter().find(|address| client_of(address) == client_of(key)) {
                let why = format!("{key} was entered before {address} changed: provide its value again, or remove it");
                errors.push(ConfigError::new(key, why));
            }
        }
        errors.or_value(())
    }

    /// Returns the keys of the addresses that differ from those in `previous`, or are set in only one of the two.
    fn changed_addresses<'a>(&'a self, previous: &'a Self) -> Vec<&'a str> {
        let (new, old) = (self.written(), previous.written());
        let changed = new.iter().chain(old).filter(|(key, _)| new.get(*key) != old.get(*key));
        changed.filter(|(key, value)| is_address(key, value)).map(|(key, _)| key.as_str()).collect()
    }

    /// Returns the settings with the changes of a `PATCH` request. The secrets that it keeps are `[hidden]`, so that
    /// they follow the same rule as in any other request.
    pub(super) fn patched(&self, changes: BTreeMap<String, Json>) -> Result<Self, String> {
        let mut patched = Self::default();
        for (key, value) in self.shown() {
            if !changes.get(key).is_some_and(Json::is_null) {
                patched.set(key, value);
            }
        }
        patched.extend(Self::of_json(changes)?);
        Ok(patched)
    }
}

fn client_of(key: &str) -> Option<&'static str> {
    OTHER_CLIENTS.into_iter().find(|prefix| key.starts_with(prefix))
}

/// Returns whether a setting may decide who receives a secret. The classes of plugins do not declare that.
fn is_address(key: &str, value: &str) -> bool {
    let key = key.to_lowercase();
    let is_unrelated = ["errors.", "predicates.", "topic.", "transforms."].iter().any(|it| key.starts_with(it))
        || [".ms", ".millis", ".seconds", "password"].iter().any(|it| key.ends_with(it));
    let is_of_tls = |word: &str| word.starts_with("ssl") || word.ends_with("ssl") || word.contains("cert");
    let is_address_word = |word: &str| is_of_tls(word) || ADDRESS_WORDS.split(' ').any(|known| known == word);
    !is_unrelated
        && (key == "connector.class" || value.contains("://") || key.split(['.', '_', '-']).any(is_address_word))
}

/// Returns whether any of `classes` declares `key` as a password. The connector's own class is not enough, because a
/// connector can keep old settings after its class has changed.
fn is_password<'a>(classes: impl Iterator<Item = &'a dyn ConnectorClass>, key: &str) -> bool {
    classes.flat_map(|class| class.descriptor().keys).any(|known| known.name == key && known.kind == Type::Password)
}
