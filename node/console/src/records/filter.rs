//! Decides which records a search finds. Matching takes time linear in the size of the record.

use std::cell::LazyCell;

use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value as Json;
use tidelog_client::Consumed;

use super::decode::split_schema_id;
use super::field_path::{self, Step};
use crate::problem::Problem;

/// The `match` parameter's values and their labels.
pub(crate) const MODES: [(&str, &str); 3] = [("", "Contains"), ("regex", "Regex"), ("field", "Field =")];
const QUERY_BYTES_MAX: usize = 1_024;
const COMPILED_BYTES_MAX: usize = 2 * 1024 * 1024;

pub(super) enum Filter {
    All,
    /// Matches anywhere in the key, the value, or the name or value of a header.
    Pattern(Regex),
    Header {
        name: String,
        expected: Expected,
    },
    Field {
        is_in_key: bool,
        /// The path, and a second reading of it if it starts with `value`, which is also a common name for a field.
        paths: Vec<Vec<Step>>,
        expected: Expected,
    },
}

/// The right side of `path = value`.
pub(super) struct Expected {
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
        let (mut steps, path, value) = field_path::parse(query).filter(|it| !it.1.is_empty()).ok_or_else(invalid)?;
        if path.ends_with(['!', '<', '>', '~']) {
            return Err(Problem::invalid("Invalid field search: the only operator is =."));
        }
        let value = value.strip_prefix('=').unwrap_or(value).trim();
        let single_quoted = value.strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
        let json = single_quoted.map(Json::from).or_else(|| serde_json::from_str::<Json>(value).ok());
        let expected = Expected { text: json.as_ref().and_then(Json::as_str).unwrap_or(value).to_owned(), json };
        let starts_with = |keyword| steps.first().is_some_and(|step| step.is_keyword(keyword));
        if starts_with("headers") && steps.len() > 1 {
            let names: Vec<&str> = steps[1..].iter().map(|step| step.name.as_str()).collect();
            return Ok(Self::Header { name: names.join("."), expected });
        }
        let is_in_key = starts_with("key");
        let mut paths = Vec::new();
        // `value = null` is the search for tombstones.
        if starts_with("value") && expected.json != Some(Json::Null) {
            paths.push(steps.clone());
        }
        if is_in_key || starts_with("value") || starts_with("$") {
            steps.remove(0);
        }
        paths.push(steps);
        Ok(Self::Field { is_in_key, paths, expected })
    }

    /// Whether this is a search for a field, and the record has data that is not a JSON object or array.
    pub(super) fn cannot_read(&self, record: &Consumed) -> bool {
        let Self::Field { is_in_key, paths, .. } = self else { return false };
        let data = if *is_in_key { &record.key } else { &record.value };
        paths.iter().all(|path| !path.is_empty())
            && data.as_ref().is_some_and(|data| !matches!(payload(data).trim_ascii_start(), [b'{' | b'[', ..]))
    }

    pub(super) fn matches(&self, record: &Consumed) -> bool {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let mut headers = record.headers.iter().map(|(name, value)| (name, value.as_deref()));
        match self {
            Self::All => true,
            Self::Pattern(pattern) => {
                let headers = headers.flat_map(|(name, value)| [Some(name.as_bytes()), value]);
                [key, value]
                    .into_iter()
                    .chain(headers)
                    .flatten()
                    .any(|bytes| pattern.is_match(bytes) || unescape(bytes).is_some_and(|text| pattern.is_match(&text)))
            }
            Self::Header { name, expected } => headers.any(|header| header.0 == name && expected.is_at(&[], header.1)),
            Self::Field { is_in_key, paths, expected } => {
                paths.iter().any(|path| expected.is_at(path, if *is_in_key { key } else { value }))
            }
        }
    }
}

/// Removes the schema id or the byte order mark before a JSON document.
fn payload(bytes: &[u8]) -> &[u8] {
    let payload = split_schema_id(bytes).map_or(bytes, |(_, payload)| payload);
    payload.strip_prefix(tidelog_text::UTF8_BOM).unwrap_or(payload)
}

/// Decodes the escapes in the strings of a JSON document. Many encoders escape all that is not ASCII. Returns `None` if
/// there are no escapes.
fn unescape(bytes: &[u8]) -> Option<Vec<u8>> {
    if !bytes.contains(&b'\\') {
        return None;
    }
    let mut text = Vec::with_capacity(bytes.len());
    let mut rest = payload(bytes);
    while let Some(quote) = rest.iter().position(|byte| *byte == b'"') {
        let mut strings = serde_json::Deserializer::from_slice(&rest[quote..]).into_iter::<String>();
        let string = strings.next()?.ok()?;
        text.extend([&rest[..=quote], string.as_bytes(), b"\""].into_iter().flatten());
        rest = &rest[quote + strings.byte_offset()..];
    }
    text.extend(rest);
    Some(text)
}

impl Expected {
    fn is_at(&self, path: &[Step], bytes: Option<&[u8]>) -> bool {
        let Some(bytes) = bytes else { return path.is_empty() && self.json == Some(Json::Null) };
        if path.is_empty() && bytes == self.text.as_bytes() {
            return true;
        }
        let payload = payload(bytes);
        let Ok(document) = serde_json::from_slice::<Json>(payload) else { return false };
        // Longer numbers can round to the same float, so they must also occur as they are written.
        let is_exact = LazyCell::new(|| {
            self.text.bytes().filter(u8::is_ascii_digit).count() <= f64::DIGITS as usize
                || String::from_utf8_lossy(payload).contains(&self.text)
        });
        field_path::any(&document, path, &|found| match (found, &self.json) {
            (Json::String(text), _) => *text == self.text,
            (Json::Number(a), Some(Json::Number(b))) if a.is_f64() || b.is_f64() => {
                a.as_f64() == b.as_f64() && *is_exact
            }
            (found, expected) => Some(found) == expected.as_ref(),
        })
    }
}
