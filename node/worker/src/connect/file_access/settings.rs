//! Finds the local paths in settings. Classes do not declare which of their settings are paths, so the names decide.

use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use tidelog_config::providers::substitute;
use tidelog_service::jaas;

/// The last words of the names of settings that are paths.
const PATH_WORDS: &str = "dir directories directory dirs file filename files folder keystore keytab location path \
    serverrsapublickeyfile serversslcert sslcert sslkey sslrootcert truststore";
/// With one of these words before it, a path is inside a record, a server or a store.
const REMOTE_WORDS: [&str; 9] = ["api", "json", "max", "record", "request", "topic", "topics", "uri", "url"];
/// The parts of the names of settings whose files hold only public certificates.
const TRUST_PARTS: [&str; 5] = [".ca.", "serversslcert", "sslrootcert", "trust.store", "truststore"];

/// A local path in a setting.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct NamedPath {
    pub(super) path: PathBuf,
    /// Whether the file is only searched for trusted certificates.
    pub(super) is_trust_store: bool,
}

/// Returns the paths that a setting names, also as options in a JDBC URL or a JAAS config.
pub(super) fn paths(key: &str, value: &str) -> Vec<NamedPath> {
    let key = key.to_lowercase();
    let is_trust_store = TRUST_PARTS.iter().any(|part| key.contains(part));
    let named = |path: &str| NamedPath { path: path.into(), is_trust_store };
    if is_path_key(&key) {
        return Vec::from_iter((!value.is_empty()).then(|| named(value)));
    }
    if key.ends_with("jaas.config") {
        let options = jaas::parse(value).map(|module| module.options).unwrap_or_default();
        return options.iter().flat_map(|(name, value)| paths(name, &value.expose_text())).collect();
    }
    if key.ends_with(".url")
        && let Some(path) = value.strip_prefix("file:")
    {
        return vec![named(path)];
    }
    let Some(url) = value.strip_prefix("jdbc:") else { return Vec::new() };
    let (location, query) = url.split_once('?').unwrap_or((url, ""));
    let options = query.split('&').filter_map(|option| option.split_once('='));
    let mut all = Vec::from_iter(options.flat_map(|(name, value)| paths(name, &decoded(&value.replace('+', " ")))));
    if let Some(path) = location.strip_prefix("sqlite:") {
        let path = path.strip_prefix("file:").map_or_else(|| path.to_owned(), decoded);
        // SQLite would take this for a URI, which may lead anywhere.
        all.push(named(if path.starts_with("file:") { "/" } else { &path }));
    }
    all
}

fn is_path_key(key: &str) -> bool {
    let mut words = key.rsplit(['.', '_', '-']);
    let is_path = words.next().is_some_and(|last| PATH_WORDS.split(' ').any(|word| word == last));
    (is_path && !words.take(2).any(|word| REMOTE_WORDS.contains(&word))) || key.ends_with("storage.root")
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the files that the config provider references in a value read.
pub(super) fn referenced_files(value: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let _ = substitute(value, |reference| {
        if let [_, path, key] = reference.splitn(3, ':').collect::<Vec<_>>()[..] {
            let path = PathBuf::from(path);
            files.push(if path.is_dir() { path.join(key) } else { path });
        }
        Ok::<_, ()>(None)
    });
    files
}
