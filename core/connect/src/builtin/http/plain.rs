//! A sink that POSTs record values to an HTTP endpoint, singly or in batches. Uses the settings of Aiven's HTTP sink.

use bytes::Bytes;
use tidelog_spi::contract::SinkRecord;
use tidelog_spi::data::Value;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::json;

use super::{PreparedRequest, Request, RetryPolicy, Secret, Target, size, url};
use crate::settings::Settings;
use crate::time::Duration;

pub(in crate::builtin) const KEYS: [Key; 13] = [
    Key::new("http.url", Type::String, Importance::High, "The URL to send records to.").required(),
    Key::new(
        "http.authorization.type",
        Type::String,
        Importance::High,
        "The type of authorization: none, or static to send the value of http.headers.authorization.",
    )
    .or("none"),
    Key::new(
        "http.headers.authorization",
        Type::Password,
        Importance::Medium,
        "The value of the Authorization header.",
    ),
    Key::new("http.headers.content.type", Type::String, Importance::Low, "The value of the Content-Type header."),
    Key::new(
        "http.headers.additional",
        Type::Password,
        Importance::Low,
        "Additional headers, as a comma-separated list of name:value pairs.",
    ),
    Key::new("batching.enabled", Type::Boolean, Importance::High, "Whether to send several records in one request.")
        .or("false"),
    Key::new("batch.max.size", Type::Int, Importance::Medium, "The maximum number of records per request.").or("500"),
    Key::new(
        "batch.prefix",
        Type::String,
        Importance::High,
        "The text before the first record of a batch. Write \\n for a newline.",
    ),
    Key::new("batch.suffix", Type::String, Importance::High, "The text after the last record of a batch.").or("\\n"),
    Key::new("batch.separator", Type::String, Importance::High, "The text between the records of a batch.").or("\\n"),
    Key::new(
        "max.retries",
        Type::Int,
        Importance::Medium,
        "The number of times to retry a request before restarting the task.",
    )
    .or("1"),
    Key::new(
        "retry.backoff.ms",
        Type::Int,
        Importance::Medium,
        "The delay before the first retry, in milliseconds. It doubles with each retry.",
    )
    .or("3000"),
    Key::new("http.timeout", Type::Int, Importance::Low, "The timeout for receiving a response, in seconds.").or("30"),
];

/// The configuration of a generic HTTP sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plain {
    url: String,
    headers: Vec<(String, Secret)>,
    max_records: usize,
    /// The prefix, separator and suffix of a batch.
    delimiters: [String; 3],
}

impl Plain {
    pub(in crate::builtin) fn read(settings: &Settings) -> Result<(Target, RetryPolicy), String> {
        let address = settings.required("http.url")?;
        let mut headers = Vec::new();
        let authorization = settings.get("http.headers.authorization");
        match (settings.get("http.authorization.type").unwrap_or("none"), authorization) {
            ("none", _) => {}
            ("static", Some(value)) => headers.push(("Authorization".to_owned(), Secret(value.to_owned()))),
            ("static", None) => {
                return Err("http.headers.authorization is required for static authorization".to_owned());
            }
            (other, _) => return Err(format!("http.authorization.type={other} is not supported: use none or static")),
        }
        if let Some(value) = settings.get("http.headers.content.type") {
            headers.push(("Content-Type".to_owned(), Secret(value.to_owned())));
        }
        for header in settings.get("http.headers.additional").into_iter().flat_map(|all| all.split(',')) {
            let (name, value) = header.split_once(':').filter(|(name, _)| !name.trim().is_empty()).ok_or(
                "http.headers.additional has an entry without a name or a colon: use the form \
                     name:value,name:value",
            )?;
            headers.push((name.trim().to_owned(), Secret(value.trim().to_owned())));
        }
        if headers.iter().any(|(name, Secret(value))| !is_valid_header(name, value)) {
            return Err(
                "an HTTP header contains invalid characters: use printable ASCII, as defined by RFC 9110".to_owned()
            );
        }
        let batching = settings.flag("batching.enabled", false)?;
        let max_records = size(settings, "batch.max.size", 500, 1_000_000)?;
        // `Settings::get` treats an empty value as unset, but an empty delimiter is meaningful.
        let raw = |key| settings.all().find(|(known, _)| *known == key).map(|(_, value)| value);
        let text = |key, default: &str| raw(key).unwrap_or(default).replace("\\n", "\n").replace("\\t", "\t");
        let delimiters = [text("batch.prefix", ""), text("batch.separator", "\n"), text("batch.suffix", "\n")];
        let plain = Self {
            url: url("http.url", address)?,
            headers,
            max_records: if batching { max_records } else { 1 },
            delimiters: if batching { delimiters } else { Default::default() },
        };
        let timeout_secs = settings.number("http.timeout", 30, (1, 3_600))?;
        let policy = RetryPolicy {
            connect: Duration::from_secs(timeout_secs.min(10)),
            answer: Duration::from_secs(timeout_secs),
            retries: settings.number("max.retries", 1, (0, 1_000_000))? as u32,
            pause: settings.millis("retry.backoff.ms", 3_000)?,
        };
        Ok((Target::Plain(plain), policy))
    }

    /// Returns the maximum number of records per request.
    pub(super) fn max_records(&self) -> usize {
        self.max_records
    }

    pub(super) fn prepare(&self, records: &[SinkRecord], max_records: usize) -> PreparedRequest {
        let [prefix, separator, suffix] = &self.delimiters;
        let (mut prepared, mut body) = (PreparedRequest::default(), prefix.clone().into_bytes());
        for (nth, record) in records.iter().enumerate() {
            if prepared.items.len() >= self.max_records.min(max_records) {
                break;
            }
            prepared.covers = nth + 1;
            let from = body.len();
            if !prepared.items.is_empty() {
                body.extend_from_slice(separator.as_bytes());
            }
            match write(&record.value.value, record, &mut body) {
                Ok(()) => prepared.items.push(nth),
                Err(why) => {
                    body.truncate(from);
                    prepared.refused.push((nth, why));
                }
            }
        }
        body.extend_from_slice(suffix.as_bytes());
        prepared.request = (!prepared.items.is_empty()).then(|| Request {
            method: "POST",
            url: self.url.clone(),
            headers: self.headers.clone(),
            body: Bytes::from(body),
        });
        prepared
    }
}

/// Writes strings and bytes unchanged, and other values as JSON.
fn write(value: &Value, record: &SinkRecord, out: &mut Vec<u8>) -> Result<(), String> {
    match value {
        Value::Null => return Err("the record value is null, so there is nothing to send".to_owned()),
        Value::String(text) => out.extend_from_slice(text.as_bytes()),
        Value::Bytes(bytes) => out.extend_from_slice(bytes),
        value => json::write(value, record.value.schema.as_deref(), out)?,
    }
    Ok(())
}

/// Checks a header against the syntax of RFC 9110.
fn is_valid_header(name: &str, value: &str) -> bool {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte));
    is_name && value.bytes().all(|byte| byte == b'\t' || (b' '..=b'~').contains(&byte))
}
