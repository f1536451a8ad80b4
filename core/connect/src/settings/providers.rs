//! The config providers that a worker has enabled, and the resolution of references to them.
//!
//! As in Kafka, providers must be enabled in the worker configuration. Otherwise any user who can configure connectors
//! could read any file. The host performs the lookups.
//!
//! Displayed settings and connector messages show the reference, never the resolved value. A value can still be
//! revealed by its use, for example as a topic name.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use crate::collections::{CollectTree, SharedSort};
use tidelog_config::providers::{ProviderValues, Reference, substitute};
use tidelog_config::{ConfigError, ConfigErrors, Reader};
use tidelog_pattern::Pattern;

use super::Settings;

/// Shorter values are not redacted, because they would match ordinary text.
pub(crate) const SECRET_BYTES_MIN: usize = 3;

/// The supported provider classes.
const CLASSES: [(&str, Kind); 3] = [
    ("FileConfigProvider", Kind::File),
    ("DirectoryConfigProvider", Kind::Directory),
    ("EnvVarConfigProvider", Kind::Environment),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    File,
    Directory,
    Environment,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Provider {
    kind: Kind,
    /// The directories that files must be in (`allowed.paths`). Empty allows any path.
    paths: Vec<String>,
    /// The pattern that variable names must match (`allowlist.pattern`).
    names: String,
}

/// A worker's config providers, and the values that the host last looked up for them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Providers {
    all: BTreeMap<String, Provider>,
    found: ProviderValues,
}

impl Providers {
    /// Parses the `config.providers*` settings of a worker.
    ///
    /// # Errors
    ///
    /// Fails if a provider's class is missing or unsupported, or if a parameter is unknown or invalid.
    pub fn read(settings: &Settings) -> Result<Self, String> {
        let settings = settings.reader();
        Ok(settings.finish(Self::parse(&settings))?)
    }

    pub(crate) fn parse(settings: &Reader<'_>) -> Self {
        let mut all = BTreeMap::new();
        for name in settings.list("config.providers") {
            let key = |rest: &str| format!("config.providers.{name}.{rest}");
            let class = settings.required(&key("class"));
            let Some((_, kind)) = CLASSES.iter().find(|(known, _)| class.rsplit('.').next() == Some(known)) else {
                let available = CLASSES.map(|(known, _)| known).join(", ");
                settings.reject(&key("class"), &format!("is not supported; available providers: {available}"));
                continue;
            };
            let recognized: &[&str] = match kind {
                Kind::File | Kind::Directory => &["class", "param.allowed.paths"],
                Kind::Environment => &["class", "param.allowlist.pattern"],
            };
            // Reject unknown parameters, because a misspelt restriction would silently allow everything.
            for (rest, _) in settings.under(&key("")).filter(|(rest, _)| !recognized.contains(rest)) {
                let accepted = recognized.join(" and ");
                settings.fail(&key(rest), format!("{} is unknown; this provider accepts {accepted}", key(rest)));
            }
            settings.parse(&key("param.allowlist.pattern"), Pattern::new);
            let names = settings.get(&key("param.allowlist.pattern")).unwrap_or(".*").to_owned();
            let paths = settings.list(&key("param.allowed.paths")).into_iter().map(str::to_owned).collect();
            all.insert(name.to_owned(), Provider { kind: *kind, paths, names });
        }
        Self { all, found: ProviderValues::new() }
    }

    /// Replaces the values that the host has looked up for [`Settings::references`].
    pub fn set_values(&mut self, found: ProviderValues) {
        self.found = found;
    }

    /// Parses the text between `${` and `}`. Returns `None` if it is not a provider reference.
    fn reference(&self, inner: &str) -> Result<Option<Reference>, String> {
        let Some((name, rest)) = inner.split_once(':') else { return Ok(None) };
        let Some(provider) = self.all.get(name) else {
            let is_name = !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "-_".contains(it));
            let hint =
                format!("add config.providers={name} and config.providers.{name}.class to the worker's settings");
            return if is_name {
                Err(format!("${{{inner}}} refers to a config provider that is not enabled: {hint}"))
            } else {
                Ok(None)
            };
        };
        let split = || {
            let (path, key) = rest
                .split_once(':')
                .ok_or_else(|| format!("${{{inner}}} is incomplete: use the form ${{{name}:PATH:KEY}}"))?;
            let is_within = |allowed: &String| Path::new(path).starts_with(allowed);
            let goes_up = Path::new(path).components().any(|part| part == Component::ParentDir);
            if !provider.paths.is_empty() && (goes_up || !provider.paths.iter().any(is_within)) {
                return Err(format!(
                    "${{{inner}}} is outside config.providers.{name}.param.allowed.paths: use a path that is \
                         allowed"
                ));
            }
            Ok((path.to_owned(), key.to_owned()))
        };
        Ok(Some(match provider.kind {
            Kind::File => split().map(|(path, key)| Reference::File { path, key })?,
            Kind::Directory => {
                let (path, name) = split()?;
                if Path::new(&name).components().count() != 1 || name == ".." {
                    return Err(format!(
                        "${{{inner}}} does not refer to a file in the directory: the last part must be a \
                             plain file name"
                    ));
                }
                Reference::Directory { path, name }
            }
            Kind::Environment => {
                let names = Pattern::new(&provider.names).map_err(|error| error.to_string())?;
                if !names.is_full_match(rest)? {
                    return Err(format!(
                        "${{{inner}}} does not match config.providers.{name}.param.allowlist.pattern: extend \
                             the pattern to allow it"
                    ));
                }
                Reference::Environment { name: rest.to_owned() }
            }
        }))
    }

    /// Substitutes the references in `text`. Returns `None` if there are none.
    fn expand(
        &self,
        text: &str,
        look_up: &mut dyn FnMut(Reference) -> Result<String, String>,
    ) -> Result<Option<String>, String> {
        substitute(text, |inner| self.reference(inner)?.map(&mut *look_up).transpose())
    }
}

impl Settings {
    /// Returns the references that the host must look up before [`Settings::resolve`] is called.
    pub fn references(&self, providers: &Providers) -> BTreeSet<Reference> {
        let mut found = BTreeSet::new();
        for value in self.written.values() {
            // `resolve` reports invalid references.
            let _ = providers.expand(value, &mut |reference| {
                found.insert(reference);
                Ok(String::new())
            });
        }
        found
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
            let mut look_up = |reference: Reference| match providers.found.get(&reference) {
                Some(found) => found.clone(),
                None => Err("the reference was not looked up: retry the request".to_owned()),
            };
            let resolved = providers.expand(written, &mut look_up);
            let resolved = errors.ok(resolved.map_err(|why| ConfigError::new(key, format!("{key}: {why}")))).flatten();
            self.resolved.extend(resolved.map(|resolved| (key.clone(), resolved.trim().to_owned())));
        }
        errors.or_value(())
    }

    /// Makes [`Settings::shown`] recognize the references, without looking them up. Each resolves to its own text.
    pub(crate) fn mark_references(&mut self, providers: &Providers) {
        let has_reference =
            |text: &str| providers.expand(text, &mut |_| Ok(String::new())).is_ok_and(|it| it.is_some());
        self.resolved = self
            .written
            .iter()
            .filter(|(_, text)| has_reference(text))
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
