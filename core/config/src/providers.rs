//! The syntax of config providers (KIP-297): `${file:/run/es.properties:password}` in a setting stands for the value of
//! `password` in that file. The host performs the lookups.

use std::collections::BTreeMap;

/// The location of an externalized value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reference {
    /// A key in a properties file (`FileConfigProvider`).
    File {
        /// The path of the file.
        path: String,
        /// The key.
        key: String,
    },
    /// The entire contents of a file (`DirectoryConfigProvider`).
    Directory {
        /// The directory.
        path: String,
        /// The file name within the directory.
        name: String,
    },
    /// An environment variable of the worker (`EnvVarConfigProvider`).
    Environment {
        /// The name of the variable.
        name: String,
    },
}

/// The result of looking up each reference: its value or an error message.
pub type ProviderValues = BTreeMap<Reference, Result<String, String>>;

/// Replaces each `${INNER}` in `text` for which `resolve(INNER)` has a value. Returns `None` if there is none.
///
/// # Errors
///
/// Returns the first error of `resolve`.
pub fn substitute<E>(
    text: &str,
    mut resolve: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<Option<String>, E> {
    let (mut out, mut rest, mut found) = (String::new(), text, false);
    while let Some((before, tail)) = rest.split_once("${") {
        let Some((inner, after)) = tail.split_once('}') else { break };
        let value = resolve(inner)?;
        found |= value.is_some();
        out.push_str(before);
        out.push_str(&value.unwrap_or_else(|| format!("${{{inner}}}")));
        rest = after;
    }
    Ok(found.then(|| out + rest))
}
