//! Values that stand elsewhere: `${file:/run/es.properties:password}` in a setting means what that file has under that key (Kafka's ConfigProvider, KIP-297).
//!
//! Which providers there are the worker's settings say, as with Kafka: otherwise whoever may configure connectors could read any file. A host looks
//! values up. Promises that settings, and sentences of connectors, show what was written and not what was found. What a connector does with it, as with the
//! name of a topic, can be seen.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use tidelog_transforms::Pattern;

use super::Settings;

/// Where a value stands.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reference {
    /// In a file of properties, under a key.
    File {
        /// The file.
        path: String,
        /// The key.
        key: String,
    },
    /// It is all of a file.
    Directory {
        /// Where the file is.
        path: String,
        /// What it is called there.
        name: String,
    },
    /// In the environment of the worker.
    Environment {
        /// The name of the variable.
        name: String,
    },
}

/// What stands elsewhere, or one sentence on why nothing does.
pub type Values = BTreeMap<Reference, Result<String, String>>;

/// What is shorter is no secret, and may stand in any sentence.
pub(crate) const SECRET_BYTES_MIN: usize = 3;

/// The classes of Kafka's that are here.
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
    /// Files have to be in one of these directories, if there are any.
    paths: Vec<String>,
    /// Variables have to be called so.
    names: String,
}

/// The providers of a worker, by the names that it has for them, and what a host found last where they say.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Providers {
    all: BTreeMap<String, Provider>,
    found: Values,
}

impl Providers {
    /// What the settings of a worker say of them.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn read(settings: &Settings) -> Result<Self, String> {
        let list = |key: &str| settings.get(key).unwrap_or_default().split(',').map(str::trim).map(str::to_owned);
        let mut all = BTreeMap::new();
        for name in list("config.providers").filter(|name| !name.is_empty()) {
            let key = |rest: &str| format!("config.providers.{name}.{rest}");
            let class = settings.needed(&key("class"))?;
            let known = CLASSES.iter().find(|(known, _)| class.rsplit('.').next() == Some(known));
            let (_, kind) = known.ok_or_else(|| {
                let here = CLASSES.map(|(known, _)| known).join(", ");
                format!("{}={class} is not here: {here} are", key("class"))
            })?;
            let heeded: &[&str] = match kind {
                Kind::File | Kind::Directory => &["class", "param.allowed.paths"],
                Kind::Environment => &["class", "param.allowlist.pattern"],
            };
            // A limit that is misspelt would be none.
            let own = settings.all().filter_map(|(known, _)| known.strip_prefix(&key("")));
            if let Some(rest) = own.into_iter().find(|rest| !heeded.contains(rest)) {
                return Err(format!("{} means nothing: {} are heeded", key(rest), heeded.join(" and ")));
            }
            let names = settings.get(&key("param.allowlist.pattern")).unwrap_or(".*").to_owned();
            Pattern::new(&names).map_err(|why| format!("{}={names} {why}", key("param.allowlist.pattern")))?;
            let paths = list(&key("param.allowed.paths")).filter(|path| !path.is_empty()).collect();
            all.insert(name, Provider { kind: *kind, paths, names });
        }
        Ok(Self { all, found: Values::new() })
    }

    /// Takes what a host found at [`Settings::references`].
    pub fn learn(&mut self, found: Values) {
        self.found = found;
    }

    /// What stands between `${` and `}`. None if that is no reference.
    fn reference(&self, inner: &str) -> Result<Option<Reference>, String> {
        let Some((name, rest)) = inner.split_once(':') else { return Ok(None) };
        let Some(provider) = self.all.get(name) else {
            let is_name = !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "-_".contains(it));
            let cure =
                format!("add config.providers={name} and config.providers.{name}.class to the worker's settings");
            return if is_name {
                Err(format!("${{{inner}}} names a provider that the worker does not have: {cure}"))
            } else {
                Ok(None)
            };
        };
        let split = || {
            let (path, key) =
                rest.split_once(':').ok_or_else(|| format!("${{{inner}}} lacks a part: write ${{{name}:PATH:KEY}}"))?;
            let is_within = |allowed: &String| Path::new(path).starts_with(allowed);
            let goes_up = Path::new(path).components().any(|part| part == Component::ParentDir);
            if !provider.paths.is_empty() && (goes_up || !provider.paths.iter().any(is_within)) {
                return Err(format!(
                    "${{{inner}}} is not within config.providers.{name}.param.allowed.paths: move it there"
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
                        "${{{inner}}} names no file in a directory: leave slashes out of its last part"
                    ));
                }
                Reference::Directory { path, name }
            }
            Kind::Environment => {
                if !Pattern::new(&provider.names)?.is_all(rest)? {
                    return Err(format!(
                        "${{{inner}}} is not among config.providers.{name}.param.allowlist.pattern: add it there"
                    ));
                }
                Reference::Environment { name: rest.to_owned() }
            }
        }))
    }

    /// A text with what its references mean; none if it has none.
    fn expand(
        &self,
        text: &str,
        look: &mut dyn FnMut(Reference) -> Result<String, String>,
    ) -> Result<Option<String>, String> {
        let (mut out, mut rest, mut found) = (String::new(), text, false);
        while let Some((before, behind)) = rest.split_once("${") {
            let Some((inner, after)) = behind.split_once('}') else { break };
            out.push_str(before);
            match self.reference(inner)? {
                Some(reference) => {
                    found = true;
                    out.push_str(&look(reference)?);
                }
                None => out.push_str(&text[text.len() - behind.len() - 2..text.len() - after.len()]),
            }
            rest = after;
        }
        out.push_str(rest);
        Ok(found.then_some(out))
    }
}

impl Settings {
    /// Where values stand that are not written here.
    pub fn references(&self, providers: &Providers) -> BTreeSet<Reference> {
        let mut found = BTreeSet::new();
        for value in self.written.values() {
            // What is wrong with them is told where they are needed.
            let _ = providers.expand(value, &mut |reference| {
                found.insert(reference);
                Ok(String::new())
            });
        }
        found
    }

    /// Gives settings that name values elsewhere the values that were found there.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn resolve(&mut self, providers: &Providers) -> Result<(), String> {
        self.meant.clear();
        for (key, written) in &self.written {
            let mut look = |reference: Reference| match providers.found.get(&reference) {
                Some(found) => found.clone(),
                None => Err("it was not looked up: say it again".to_owned()),
            };
            let meant = providers.expand(written, &mut look).map_err(|why| format!("{key}: {why}"))?;
            self.meant.extend(meant.map(|meant| (key.clone(), meant.trim().to_owned())));
        }
        Ok(())
    }

    /// A sentence for people, without what was found elsewhere: it stands there as it was written.
    pub(crate) fn discreet(&self, sentence: String) -> String {
        let mut found: Vec<(String, &str)> = Vec::new();
        for (key, meant) in &self.meant {
            let parts = meant.split([',', '\n']).map(|part| part.trim().to_owned());
            // Some sentences quote what they are about.
            let all = parts.chain([meant.clone(), meant.escape_debug().to_string()]);
            found.extend(all.filter(|it| it.len() >= SECRET_BYTES_MIN).map(|it| (it, self.written[key].as_str())));
        }
        if found.is_empty() {
            return sentence;
        }
        found.sort_by_key(|(it, _)| Reverse(it.len()));
        let (mut out, mut rest) = (String::new(), sentence.as_str());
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

    /// Whether a value is nothing but a name of one elsewhere.
    pub(crate) fn is_elsewhere(&self, key: &str) -> bool {
        let written = self.written.get(key).map(String::as_str).unwrap_or_default();
        let inner = written.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        self.meant.contains_key(key) && inner.is_some_and(|inner| !inner.contains(['{', '}']))
    }
}
