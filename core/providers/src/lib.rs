//! The config providers that a process has enabled, and the resolution of references to them.
//!
//! As in Kafka, a worker's configuration must enable its providers. Otherwise any user who can configure connectors
//! could read any file. The host performs the lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use tidelog_config::Reader;
use tidelog_config::providers::{ProviderValues, Reference, substitute};
use tidelog_pattern::Pattern;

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
    /// Parses the `config.providers*` settings. The reader records their mistakes.
    pub fn parse(settings: &Reader<'_>) -> Self {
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

    /// Replaces the values that the host has looked up for [`Self::references`].
    pub fn set_values(&mut self, found: ProviderValues) {
        self.found = found;
    }

    /// Returns the references in `texts`, which the host must look up before [`Self::resolve`] is called.
    pub fn references<'a>(&self, texts: impl Iterator<Item = &'a str>) -> BTreeSet<Reference> {
        let mut found = BTreeSet::new();
        for text in texts {
            // `resolve` reports invalid references.
            let _ = self.expand(text, &mut |reference| {
                found.insert(reference);
                Ok(String::new())
            });
        }
        found
    }

    /// Whether `text` has a reference, and all of its references are valid.
    pub fn has_reference(&self, text: &str) -> bool {
        self.expand(text, &mut |_| Ok(String::new())).is_ok_and(|expanded| expanded.is_some())
    }

    /// Replaces the references in `text` with their values. Returns `None` if there are none.
    ///
    /// # Errors
    ///
    /// Fails if a reference is invalid or not allowed, or if its lookup failed.
    pub fn resolve(&self, text: &str) -> Result<Option<String>, String> {
        self.expand(text, &mut |reference| match self.found.get(&reference) {
            Some(found) => found.clone(),
            None => Err("the reference was not looked up: retry the request".to_owned()),
        })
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
