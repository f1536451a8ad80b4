//! Helpers for connectors that take over the settings of a Java connector.
//!
//! Each setting of the original is implemented, or ignored because it cannot change what is written, or restricted to
//! the value that describes what the connector does anyway.

use tidelog_spi::definition::{Absent, Importance, Key, Type};

use crate::settings::Settings;

/// A setting that is accepted at any value and has no effect.
pub(super) const fn ignored(name: &'static str, kind: Type) -> Key {
    Key::new(name, kind, Importance::Low, "Accepted for compatibility and ignored.")
}

/// A setting that is accepted only with `value`.
pub(super) const fn fixed(name: &'static str, kind: Type, value: &'static str) -> Key {
    Key::new(name, kind, Importance::Low, "Accepted for compatibility. Only the default is supported.").or(value)
}

/// Joins two tables of settings. `N` is the sum of their lengths.
pub(super) const fn concat<const N: usize>(first: &[Key], second: &[Key]) -> [Key; N] {
    assert!(N == first.len() + second.len());
    let mut all = [first[0]; N];
    let mut nth = 0;
    while nth < N {
        all[nth] = if nth < first.len() { first[nth] } else { second[nth - first.len()] };
        nth += 1;
    }
    all
}

/// The settings of an original connector that are not implemented.
pub(super) struct Restrictions {
    /// The settings that were defined with [`fixed`].
    pub(super) fixed: &'static [Key],
    /// Prefixes of settings that are rejected unless they are in `fixed`, each with what to do instead.
    pub(super) rejected: &'static [(&'static str, &'static str)],
}

/// A setting that asks for something that the connector does not do.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("{key}={value} is not supported: remove it, or set it to {supported}")]
    Value { key: String, value: String, supported: &'static str },
    // The value may be a password.
    #[error("{key} is not supported: {hint}")]
    Key { key: String, hint: &'static str },
}

impl Restrictions {
    /// Checks all settings that have a value.
    pub(super) fn check(&self, settings: &Settings) -> Result<(), Unsupported> {
        for (key, value) in settings.all().filter(|(_, value)| !value.is_empty()) {
            if let Some(Key { absent: Absent::Is(supported), .. }) = self.fixed.iter().find(|known| known.name == key) {
                if !value.eq_ignore_ascii_case(supported) {
                    return Err(Unsupported::Value { key: key.to_owned(), value: value.to_owned(), supported });
                }
            } else if let Some((_, hint)) = self.rejected.iter().find(|(prefix, _)| key.starts_with(prefix)) {
                return Err(Unsupported::Key { key: key.to_owned(), hint });
            }
        }
        Ok(())
    }
}

/// Reads a setting whose value is one of `choices`, in any case. Returns `None` if it is not set.
pub(super) fn choice<T: Copy>(settings: &Settings, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
    let Some(value) = settings.get(key) else { return Ok(None) };
    let found = choices.iter().find(|(name, _)| value.eq_ignore_ascii_case(name));
    found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("{key}={value} is not supported: use {}", names.join(" or "))
    })
}

/// Reads a comma-separated list, without empty items.
pub(super) fn list<'a>(settings: &'a Settings, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    settings.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns whichever of several names for the same setting is in use, or the first if none is.
pub(super) fn name_in_use<'a>(settings: &Settings, names: &[&'a str]) -> Result<&'a str, String> {
    let mut used = names.iter().filter(|name| settings.get(name).is_some());
    let Some(first) = used.next() else { return Ok(names[0]) };
    match used.find(|other| settings.get(other) != settings.get(first)) {
        Some(other) => Err(format!("{first} and {other} are the same setting but differ: remove one of them")),
        None => Ok(first),
    }
}
