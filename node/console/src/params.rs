//! Reads the parameters of queries and forms, and builds URLs.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::str::FromStr;

use tidelog_protocol::time::Timestamp;
use url::form_urlencoded::{Serializer, parse};

use super::problem::Problem;

/// The longest string that every version of the Kafka protocol can carry.
const NAME_BYTES_MAX: usize = i16::MAX as usize;
/// A reset has a field for each of a group's offsets.
const FIELDS_MAX: usize = tidelog_protocol::limits::GROUP_POSITIONS_MAX + 100;

#[derive(Clone, Default, Hash)]
pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn of_query(query: &str) -> Self {
        Self(parse(query.as_bytes()).into_owned().collect())
    }

    /// Browsers send each line break of a form as CRLF, whatever was typed. This turns them into LF.
    pub(super) fn of_form(body: &[u8]) -> Result<Self, Problem> {
        if body.iter().filter(|byte| **byte == b'&').count() >= FIELDS_MAX {
            return Err(Problem::invalid(format!("A form may have at most {FIELDS_MAX} fields.")));
        }
        Ok(Self(parse(body).map(|(name, value)| (name.replace("\r\n", "\n"), value.replace("\r\n", "\n"))).collect()))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the value, which is empty if the parameter is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Returns a copy with one parameter changed.
    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.0.insert(name.to_owned(), value.to_owned());
        changed
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, Problem> {
        match self.text(name) {
            "" => Err(missing(name)),
            long if long.len() > NAME_BYTES_MAX => {
                Err(Problem::invalid(format!("The value for {name} is longer than {NAME_BYTES_MAX} bytes.")))
            }
            value => Ok(value),
        }
    }

    /// Returns `None` if the parameter is missing or blank.
    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let text = Some(self.text(name).trim()).filter(|text| !text.is_empty());
        text.map(str::parse).transpose().map_err(|_| self.invalid(name, "expected a whole number in the valid range"))
    }

    pub(super) fn required_number<T: FromStr>(&self, name: &str) -> Result<T, Problem> {
        self.number(name)?.ok_or_else(|| missing(name))
    }

    pub(super) fn time(&self, name: &str) -> Result<Timestamp, Problem> {
        crate::datetime::parse(self.text(name).trim()).map(Timestamp).map_err(|why| self.invalid(name, &why))
    }

    pub(super) fn invalid(&self, name: &str, why: &str) -> Problem {
        Problem::invalid(format!("Invalid value \"{:.100}\" for {name}: {why}.", self.text(name)))
    }

    /// Returns the parameters whose names start with `prefix`, without it.
    pub(super) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }

    /// Returns a URL with these parameters, changed by `changes`. It omits empty values and the one-time notice.
    pub(super) fn url(&self, path: &str, changes: &[(&str, &str)]) -> String {
        let kept = self.with_prefix("").filter(|(name, _)| *name != "done" && changes.iter().all(|it| it.0 != *name));
        url(path, &kept.chain(changes.iter().copied()).collect::<Vec<_>>())
    }
}

fn missing(name: &str) -> Problem {
    Problem::invalid(format!("A value for {name} is required."))
}

/// Returns a short text for a form, which shows at its submission whether `value` is still the same.
pub(super) fn fingerprint(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish().to_string()
}

/// Returns a URL with the parameters that are not empty.
pub(super) fn url(path: &str, pairs: &[(&str, &str)]) -> String {
    let query = Serializer::new(String::new()).extend_pairs(pairs.iter().filter(|it| !it.1.is_empty())).finish();
    format!("{path}?{query}")
}

/// Returns the URL of a page about a topic, group or connector.
pub(super) fn named(path: &str, name: &str) -> String {
    url(path, &[("name", name)])
}
