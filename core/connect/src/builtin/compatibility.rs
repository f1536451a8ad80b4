//! Helpers for connectors that take over the settings of a Java connector.
//!
//! Each setting of the original is implemented, or ignored because it cannot change what is written, or restricted to
//! the value that describes what the connector does anyway.

use tidelog_config::Reader;
use tidelog_spi::definition::{Absent, Importance, Key, Type};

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

impl Restrictions {
    /// Checks all settings that have a value.
    pub(super) fn check(&self, settings: &Reader<'_>) {
        for (key, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
            if let Some(Key { absent: Absent::Is(supported), .. }) = self.fixed.iter().find(|known| known.name == key) {
                if !value.eq_ignore_ascii_case(supported) {
                    settings.reject(key, &format!("is not supported: remove it, or set it to {supported}"));
                }
            } else if let Some((_, hint)) = self.rejected.iter().find(|(prefix, _)| key.starts_with(prefix)) {
                // The value may be a password.
                settings.fail(key, format!("{key} is not supported: {hint}"));
            }
        }
    }
}

/// Returns whichever of several names for the same setting is in use, or the first if none is.
pub(super) fn name_in_use<'a>(settings: &Reader<'_>, names: &[&'a str]) -> &'a str {
    let mut used = names.iter().filter(|name| settings.is_set(name));
    let first = used.next().unwrap_or(&names[0]);
    if let Some(other) = used.find(|other| settings.get(other) != settings.get(first)) {
        settings.fail(other, format!("{first} and {other} are the same setting but differ: remove one of them"));
    }
    first
}
