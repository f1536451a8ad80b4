//! Turns a line into a record, with the properties of Kafka's `LineMessageReader`.

use bytes::Bytes;
use tidelog_client::Record;

use crate::kafka_scripts::properties::Properties;

/// Reads lines of the form `[HEADERS<delimiter>][KEY<separator>]VALUE`.
pub(super) struct Reader {
    /// The end of the headers, if lines have any.
    headers_delimiter: Option<String>,
    headers_separator: String,
    headers_key_separator: String,
    /// The end of the key, if lines have one.
    key_separator: Option<String>,
    null_marker: Option<String>,
    ignore_error: bool,
}

impl Reader {
    pub(super) fn new(mut properties: Properties) -> Result<Self, String> {
        let has_headers = properties.take_bool("parse.headers", false)?;
        let has_key = properties.take_bool("parse.key", false)?;
        let mut separator = |key: &str, default: &str| match properties.take_text(key, default) {
            text if text.is_empty() => Err(format!("{key} is empty: quote a separator that the shell would remove")),
            text => Ok(text),
        };
        let headers_delimiter = separator("headers.delimiter", "\t")?;
        // Kafka takes this one as a regular expression, so its users write `\|` for `|`.
        let headers_separator = match separator("headers.separator", ",")? {
            text if matches!(text.as_bytes(), [b'\\', escaped] if escaped.is_ascii_punctuation()) => {
                text[1..].to_owned()
            }
            text if text.len() > 1 && text.contains(['\\', '[', '(', '*', '+', '?']) => {
                return Err(format!("headers.separator={text} is a regular expression: use plain text"));
            }
            text => text,
        };
        let headers_key_separator = separator("headers.key.separator", ":")?;
        let key_separator = separator("key.separator", "\t")?;
        let reader = Self {
            headers_delimiter: has_headers.then_some(headers_delimiter),
            headers_separator,
            headers_key_separator,
            key_separator: has_key.then_some(key_separator),
            null_marker: properties.0.remove("null.marker"),
            ignore_error: properties.take_bool("ignore.error", false)?,
        };
        properties.warn_of_rest("the line reader");
        Ok(reader)
    }

    /// An error completes "line N ...".
    pub(super) fn read(&self, mut line: Bytes) -> Result<Record, String> {
        let headers = self.take_field(&mut line, self.headers_delimiter.as_deref(), "headers.delimiter")?;
        let key = self.take_field(&mut line, self.key_separator.as_deref(), "key.separator")?;
        let headers = match headers.and_then(|headers| self.unless_null(headers)) {
            Some(headers) => self.headers(headers)?,
            None => Vec::new(),
        };
        Ok(Record {
            key: key.and_then(|key| self.unless_null(key)),
            value: self.unless_null(line),
            headers,
            timestamp: None,
        })
    }

    fn headers(&self, mut list: Bytes) -> Result<Vec<(String, Option<Bytes>)>, String> {
        let mut headers = Vec::new();
        while !list.is_empty() {
            let mut pair = split_off(&mut list, &self.headers_separator).unwrap_or_else(|| std::mem::take(&mut list));
            let separator = Some(self.headers_key_separator.as_str());
            let (name, value) = match self.take_field(&mut pair, separator, "headers.key.separator")? {
                Some(name) => (name, self.unless_null(pair)),
                None => (pair, None),
            };
            let name = self.unless_null(name).ok_or("has the null.marker as the name of a header")?;
            headers.push((String::from_utf8_lossy(&name).into_owned(), value));
        }
        Ok(headers)
    }

    /// Removes the field that `end` closes from the start of `rest`. `property` is the name of `end`.
    fn take_field(&self, rest: &mut Bytes, end: Option<&str>, property: &str) -> Result<Option<Bytes>, String> {
        let Some(end) = end else { return Ok(None) };
        match split_off(rest, end) {
            None if !self.ignore_error => Err(format!("has no {property} {end:?}: add it, or set ignore.error=true")),
            field => Ok(field),
        }
    }

    fn unless_null(&self, field: Bytes) -> Option<Bytes> {
        let is_null = self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == &field[..]);
        (!is_null).then_some(field)
    }
}

/// Returns what comes before the first `separator`, and leaves what comes after it in `rest`.
fn split_off(rest: &mut Bytes, separator: &str) -> Option<Bytes> {
    let at = rest.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some(rest.split_to(at + separator.len()).slice(..at))
}
