//! Resolves the references to config providers in the settings of a worker or connector.
//!
//! Displayed settings and connector messages show the reference, never the resolved value. A value can still be
//! revealed by its use, for example as a topic name.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tidelog_config::providers::Reference;
use tidelog_config::{ConfigError, ConfigErrors};
use tidelog_providers::Providers;

use super::Settings;
use crate::collections::{CollectTree, SharedSort};

/// Shorter values are not redacted, because they would match ordinary text.
pub(crate) const SECRET_BYTES_MIN: usize = 3;

impl Settings {
    /// Parses the `config.providers*` settings of a worker.
    ///
    /// # Errors
    ///
    /// Fails if a provider's class is missing or unsupported, or if a parameter is unknown or invalid.
    pub fn providers(&self) -> Result<Providers, String> {
        let reader = self.reader();
        Ok(reader.finish(Providers::parse(&reader))?)
    }

    /// Returns the references that the host must look up before [`Settings::resolve`] is called.
    pub fn references(&self, providers: &Providers) -> BTreeSet<Reference> {
        providers.references(self.written.values().map(String::as_str))
    }

    /// Resolves all references with the values that were passed to [`Providers::set_values`].
    ///
    /// # Errors
    ///
    /// Fails if a reference is invalid or not allowed, or if its lookup failed.
    pub fn resolve(&mut self, providers: &Providers) -> Result<(), String> {
        Ok(self.resolve_all(providers)?)
    }

    /// Like [`Settings::resolve`]. A setting with an error keeps its references.
    pub(crate) fn resolve_all(&mut self, providers: &Providers) -> Result<(), ConfigErrors> {
        let mut errors = ConfigErrors::default();
        self.resolved.clear();
        for (key, written) in &self.written {
            let resolved = providers.resolve(written);
            let resolved = errors.ok(resolved.map_err(|why| ConfigError::new(key, format!("{key}: {why}")))).flatten();
            self.resolved.extend(resolved.map(|resolved| (key.clone(), resolved.trim().to_owned())));
        }
        errors.or_value(())
    }

    /// Makes [`Settings::shown`] recognize the references, without looking them up. Each resolves to its own text.
    pub(crate) fn mark_references(&mut self, providers: &Providers) {
        self.resolved = self
            .written
            .iter()
            .filter(|(_, text)| providers.has_reference(text))
            .map(|(a, b)| (a.clone(), b.clone()))
            .collect_map();
    }

    /// Replaces each resolved value in `message` with the setting's unresolved text.
    pub(crate) fn redact(&self, message: String) -> String {
        let mut found: Vec<(String, &str)> = Vec::new();
        for (key, resolved) in &self.resolved {
            let parts = resolved.split([',', '\n']).map(|part| part.trim().to_owned());
            // Some messages quote values with `{:?}`, which escapes them.
            let all = parts.chain([resolved.clone(), resolved.escape_debug().to_string()]);
            found.extend(all.filter(|it| it.len() >= SECRET_BYTES_MIN).map(|it| (it, self.written[key].as_str())));
        }
        if found.is_empty() {
            return message;
        }
        found.shared_sort_by_key(|(it, _)| Reverse(it.len()));
        let (mut out, mut rest) = (String::new(), message.as_str());
        while let Some(next) = rest.chars().next() {
            match found.iter().find(|(it, _)| rest.starts_with(it)) {
                Some((it, written)) => {
                    out.push_str(written);
                    rest = &rest[it.len()..];
                }
                None => {
                    out.push(next);
                    rest = &rest[next.len_utf8()..];
                }
            }
        }
        out
    }

    /// Returns whether the value of `key` is exactly one reference.
    pub(crate) fn is_reference(&self, key: &str) -> bool {
        let written = self.written.get(key).map(String::as_str).unwrap_or_default();
        let inner = written.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        self.resolved.contains_key(key) && inner.is_some_and(|inner| !inner.contains(['{', '}']))
    }
}
