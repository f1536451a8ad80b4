//! What nobody is shown.
//!
//! Promises that a secret is never shown again once it was set, and that settings which come back as they were shown mean what they meant.

use std::collections::BTreeMap;

use tidelog_spi::definition::Type;

use super::builtin::PLUGINS;
use super::settings::Settings;

/// What is shown in place of a secret.
const HIDDEN: &str = "[hidden]";

impl Settings {
    /// All of them for people: what is a secret of any class, or looks like one, is hidden, unless it stands elsewhere.
    pub fn shown(&self) -> BTreeMap<&str, &str> {
        let hides = |(key, value): (&String, &String)| is_secret(key, value) && !self.is_elsewhere(key);
        let all = self.written().iter();
        all.map(|(key, value)| (key.as_str(), if hides((key, value)) { HIDDEN } else { value.as_str() })).collect()
    }

    /// Takes what is shown as hidden from the settings before.
    pub(super) fn unhide(&mut self, before: Option<&Self>) -> Result<(), String> {
        let hidden: Vec<String> =
            self.all().filter(|(_, value)| *value == HIDDEN).map(|(key, _)| key.to_owned()).collect();
        for key in hidden {
            let known = before.and_then(|before| before.written().get(&key));
            let known =
                known.ok_or_else(|| format!("{key} is {HIDDEN}, and there was nothing before: give it a value"))?;
            self.set(&key, known);
        }
        Ok(())
    }
}

/// Whether a value is nobody's business.
fn is_secret(key: &str, value: &str) -> bool {
    // Of any class: with another one a connector still has what it was told before.
    let mut keys = PLUGINS.iter().flat_map(|plugin| plugin.keys);
    let is_told = keys.any(|known| known.name == key && known.kind == Type::Password);
    let key = key.to_lowercase();
    let parts =
        ["password", "passwd", "pwd", "secret", "token", "jaas", "credential", "api.key", "apikey", "private.key"];
    let looks_so = parts.iter().any(|part| key.contains(part));
    (is_told || looks_so) && !value.is_empty()
}
