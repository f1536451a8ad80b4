//! Hides secret settings in REST responses.
//!
//! A secret is never returned once it has been set. A client can submit a configuration exactly as it received it, and
//! the hidden values are preserved.

use std::collections::BTreeMap;

use tidelog_spi::definition::Type;

use super::builtin::REGISTRY;
use super::settings::Settings;

/// The placeholder for a secret.
const HIDDEN: &str = "[hidden]";

impl Settings {
    /// Returns the settings for display, with secrets replaced by `[hidden]`. A value that consists only of a config
    /// provider reference is shown as written.
    pub fn shown(&self) -> BTreeMap<&str, &str> {
        let hides = |(key, value): (&String, &String)| is_secret(key, value) && !self.is_reference(key);
        let all = self.written().iter();
        all.map(|(key, value)| (key.as_str(), if hides((key, value)) { HIDDEN } else { value.as_str() })).collect()
    }

    /// Replaces each `[hidden]` value with the value from `previous`. Fails if there is none.
    pub(super) fn unhide(&mut self, previous: Option<&Self>) -> Result<(), String> {
        let hidden: Vec<String> =
            self.all().filter(|(_, value)| *value == HIDDEN).map(|(key, _)| key.to_owned()).collect();
        for key in hidden {
            let known = previous.and_then(|previous| previous.written().get(&key));
            let known = known.ok_or_else(|| {
                format!("{key} is {HIDDEN}, but there is no previous value to keep: provide the actual value")
            })?;
            self.set(&key, known);
        }
        Ok(())
    }
}

/// Returns whether a setting is declared as a password, or has a name that suggests a secret.
fn is_secret(key: &str, value: &str) -> bool {
    // Check all classes, because a connector can keep old settings after its class has changed.
    let mut keys = REGISTRY.iter().flat_map(|plugin| plugin.descriptor.keys);
    let is_password = keys.any(|known| known.name == key && known.kind == Type::Password);
    let key = key.to_lowercase();
    let parts =
        ["password", "passwd", "pwd", "secret", "token", "jaas", "credential", "api.key", "apikey", "private.key"];
    let looks_secret = parts.iter().any(|part| key.contains(part));
    (is_password || looks_secret) && !value.is_empty()
}
