//! Decides which records a search finds. Matching takes time linear in the size of the record.

use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value as Json;
use tidelog_client::Consumed;

use super::decode::split_schema_id;
use crate::problem::Problem;

/// The `match` parameter's values and their labels.
pub(crate) const MODES: [(&str, &str); 3] = [("", "Contains"), ("regex", "Regex"), ("field", "Field =")];
const QUERY_BYTES_MAX: usize = 1_024;
const COMPILED_BYTES_MAX: usize = 2 * 1024 * 1024;

pub(crate) enum Filter {
    All,
    /// Matches anywhere in the key, the value, or the name or value of a header.
    Pattern(Regex),
    Header {
        name: String,
        expected: Expected,
    },
    Field {
        is_in_key: bool,
        path: Vec<String>,
        expected: Expected,
    },
}

/// The right side of `path = value`.
pub(crate) struct Expected {
    /// The value without its quotes, if it has any.
    text: String,
    json: Option<Json>,
}

impl Filter {
    pub(super) fn parse(mode: &str, query: &str) -> Result<Self, Problem> {
        if query.len() > QUERY_BYTES_MAX {
            return Err(Problem::invalid(format!("A search may have at most {QUERY_BYTES_MAX} bytes.")));
        }
        let compiled = match mode {
            _ if query.is_empty() => return Ok(Self::All),
            "field" => return Self::field(query),
            "regex" => RegexBuilder::new(query).size_limit(COMPILED_BYTES_MAX).build(),
            _ => RegexBuilder::new(&regex::escape(query)).case_insensitive(true).build(),
        };
        compiled.map(Self::Pattern).map_err(|error| {
            let error = error.to_string();
            let cause = error.rsplit("error: ").next().unwrap_or_default();
            Problem::invalid(format!("Invalid regular expression {query}: {cause}"))
        })
    }

    fn field(query: &str) -> Result<Self, Problem> {
        let invalid = || Problem::invalid("Write a field search as path = value, for example customer.id = 42.");
        let (path, value) = query.split_once('=').filter(|(path, _)| !path.trim().is_empty()).ok_or_else(invalid)?;
        if path.trim_end().ends_with(['!', '<', '>', '~']) {
            return Err(Problem::invalid("Invalid field search: the only operator is =."));
        }
        let (path, value) = (path.trim(), value.strip_prefix('=').unwrap_or(value).trim());
        let single_quoted = value.strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
        let json = single_quoted.map(Json::from).or_else(|| serde_json::from_str::<Json>(value).ok());
        let expected = Expected { text: json.as_ref().and_then(Json::as_str).unwrap_or(value).to_owned(), json };
        if let Some(name) = path.strip_prefix("headers.") {
            return Ok(Self::Header { name: name.to_owned(), expected });
        }
        let mut steps = path.split(['.', '[', ']']).filter(|step| !step.is_empty()).peekable();
        let is_in_key = steps.next_if(|first| matches!(*first, "key" | "value" | "$")) == Some("key");
        Ok(Self::Field { is_in_key, path: steps.map(str::to_owned).collect(), expected })
    }

    pub(super) fn matches(&self, record: &Consumed) -> bool {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let mut headers = record.headers.iter().map(|(name, value)| (name, value.as_deref()));
        match self {
            Self::All => true,
            Self::Pattern(pattern) => {
                let headers = headers.flat_map(|(name, value)| [Some(name.as_bytes()), value]);
                [key, value].into_iter().chain(headers).flatten().any(|bytes| pattern.is_match(bytes))
            }
            Self::Header { name, expected } => headers.any(|header| header.0 == name && expected.is_at(&[], header.1)),
            Self::Field { is_in_key, path, expected } => expected.is_at(path, if *is_in_key { key } else { value }),
        }
    }
}

impl Expected {
    fn is_at(&self, path: &[String], bytes: Option<&[u8]>) -> bool {
        let Some(bytes) = bytes else { return path.is_empty() && self.json == Some(Json::Null) };
        if path.is_empty() && bytes == self.text.as_bytes() {
            return true;
        }
        let payload = split_schema_id(bytes).map_or(bytes, |(_, payload)| payload);
        let Ok(document) = serde_json::from_slice::<Json>(payload) else { return false };
        let found =
            path.iter().try_fold(&document, |it, step| it.get(step).or(it.get(step.parse().unwrap_or(usize::MAX))));
        match (found, &self.json) {
            (Some(Json::String(text)), _) => *text == self.text,
            (Some(Json::Number(a)), Some(Json::Number(b))) if a.is_f64() || b.is_f64() => {
                // Longer numbers can round to the same float, so they must also occur as they are written.
                let is_exact = self.text.bytes().filter(u8::is_ascii_digit).count() <= f64::DIGITS as usize;
                a.as_f64() == b.as_f64() && (is_exact || String::from_utf8_lossy(payload).contains(&self.text))
            }
            (Some(found), Some(expected)) => found == expected,
            _ => false,
        }
    }
}
