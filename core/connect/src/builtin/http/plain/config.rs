//! The configuration of the HTTP sink.
//!
//! The settings of Aiven's and Confluent's connectors can be mixed. Where their defaults differ, the name of the URL
//! setting decides: `http.url` is Aiven's and `http.api.url` is Confluent's.

use std::ops::RangeInclusive;

use tidelog_spi::json::Style;

use super::keys::RESTRICTIONS;
use crate::builtin::compatibility::{choice, list, name_in_use};
use crate::builtin::http::client::Secret;
use crate::builtin::http::destination::{Delivery, OnError};
use crate::builtin::http::endpoint::{Endpoint, basic_authentication, header};
use crate::builtin::http::retry::RetryPolicy;
use crate::settings::Settings;
use crate::time::Duration;

const ON_ERROR: [(&str, OnError); 3] = [("fail", OnError::Fail), ("log", OnError::Warn), ("ignore", OnError::Ignore)];

/// The configuration of a generic HTTP sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plain {
    pub(in crate::builtin::http) delivery: Delivery,
    pub(super) method: &'static str,
    /// The prefix, separator and suffix of a batch.
    pub(super) delimiters: [String; 3],
    /// Whether strings and bytes are encoded as JSON too.
    pub(super) always_json: bool,
    pub(super) style: Style,
    pub(super) on_null: OnError,
    pub(super) on_error: OnError,
    /// The status codes that are retried in addition to the usual ones.
    pub(super) retried_codes: Vec<RangeInclusive<u16>>,
}

impl Plain {
    pub(in crate::builtin::http) fn read(settings: &Settings) -> Result<(Self, RetryPolicy), String> {
        let url_key = name_in_use(settings, &["http.url", "http.api.url"])?;
        let (url, is_confluent) = (settings.required(url_key)?, url_key == "http.api.url");
        if is_confluent && url.contains("${") {
            return Err(format!(
                "{url_key} has a variable such as ${{topic}}, which is not supported: use a fixed URL"
            ));
        }
        let endpoint = Endpoint::new(url_key, &[url], headers(settings)?).map_err(|error| error.to_string())?;
        RESTRICTIONS.check(settings).map_err(|error| error.to_string())?;
        let batching = settings.flag("batching.enabled", is_confluent)?;
        let batch_size = settings.number("batch.max.size", if is_confluent { 1 } else { 500 }, (1, 1_000_000))?;
        let always_json = choice(settings, "request.body.format", &[("string", false), ("json", true)])? == Some(true);
        let defaults = match (always_json && settings.flag("batch.json.as.array", true)?, is_confluent) {
            (true, _) => ["[", ",", "]"],
            (false, true) => ["", ",", ""],
            (false, false) if batching => ["", "\n", "\n"],
            (false, false) => ["", "", ""],
        };
        let on_null = choice(settings, "behavior.on.null.values", &ON_ERROR)?;
        let on_null = on_null.unwrap_or(if is_confluent { OnError::Ignore } else { OnError::Fail });
        let on_error = choice(settings, "behavior.on.error", &ON_ERROR)?.unwrap_or(OnError::Fail);
        let numbers = choice(settings, "decimal.format", &[("BASE64", false), ("NUMERIC", true)])? == Some(true);
        let methods = ["POST", "PUT", "PATCH"].map(|method| (method, method));
        let plain = Self {
            delivery: Delivery {
                endpoint,
                max_records: if batching { batch_size as usize } else { 1 },
                tolerates: settings.get("errors.tolerance") == Some("all"),
                skips: on_error != OnError::Fail || on_null == OnError::Warn,
            },
            method: choice(settings, "request.method", &methods)?.unwrap_or("POST"),
            delimiters: if batching { delimiters(settings, defaults) } else { defaults.map(str::to_owned) },
            always_json,
            style: Style { numbers, ..Style::default() },
            on_null,
            on_error,
            retried_codes: list(settings, "retry.on.status.codes").map(status_codes).collect::<Result<_, _>>()?,
        };
        let seconds = settings.number("http.timeout", 30, (1, i32::MAX.unsigned_abs().into()))?;
        let response = settings.millis("http.request.timeout.ms", seconds * 1_000)?;
        let connect = response.min(Duration::from_secs(if is_confluent { 30 } else { 10 }));
        let connect = settings.millis("http.connect.timeout.ms", connect.as_micros() / 1_000)?;
        Ok((plain, RetryPolicy::read(settings, (connect, response), (if is_confluent { 10 } else { 1 }, 3_000))?))
    }
}

/// Returns a value in which whitespace counts. Unlike with [`Settings::get`], it may be empty.
fn exact<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.all().find(|(known, _)| *known == key).map(|(_, value)| value)
}

fn delimiters(settings: &Settings, [prefix, separator, suffix]: [&str; 3]) -> [String; 3] {
    [("batch.prefix", prefix), ("batch.separator", separator), ("batch.suffix", suffix)].map(|(key, default)| {
        exact(settings, key).unwrap_or(default).replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t")
    })
}

fn headers(settings: &Settings) -> Result<Vec<(String, Secret)>, String> {
    let mut headers = Vec::new();
    let is_static = choice(settings, "http.authorization.type", &[("none", false), ("static", true)])? == Some(true);
    match (is_static, settings.get("http.headers.authorization")) {
        (false, None) => {}
        (true, Some(value)) => headers.push(header("Authorization", value)),
        (true, None) => return Err("http.headers.authorization is required for static authorization".to_owned()),
        (false, Some(_)) => {
            return Err("http.headers.authorization would not be sent: add http.authorization.type=static".to_owned());
        }
    }
    let is_basic = choice(settings, "auth.type", &[("NONE", false), ("BASIC", true)])? == Some(true);
    let basic = basic_authentication(settings, "connection.user", "connection.password");
    match (is_basic, basic.map_err(|error| error.to_string())?) {
        (false, None) => {}
        (true, Some(basic)) => headers.push(basic),
        (true, None) => return Err("auth.type=BASIC needs connection.user and connection.password".to_owned()),
        (false, Some(_)) => return Err("connection.user would not be sent: add auth.type=BASIC".to_owned()),
    }
    headers.extend(settings.get("http.headers.content.type").map(|value| header("Content-Type", value)));
    let separator = settings.get("header.separator").unwrap_or("|");
    for (key, separator) in [("http.headers.additional", ","), ("headers", separator), ("sensitive.headers", separator)]
    {
        for pair in settings.get(key).into_iter().flat_map(|pairs| pairs.split(separator)) {
            let (name, value) = pair.split_once(':').filter(|(name, _)| !name.trim().is_empty()).ok_or_else(|| {
                format!("{key} has an entry without a name or a colon: use the form name:value{separator}name:value")
            })?;
            headers.push(header(name.trim(), value.trim()));
        }
    }
    Ok(headers)
}

/// Parses `404`, `400-404`, or `400-` for all codes from 400.
fn status_codes(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let last = if last.is_empty() { Ok(u16::MAX) } else { last.trim().parse() };
    match (first.trim().parse(), last) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!("retry.on.status.codes has the invalid item {text}: use a form such as 404,409-412,500-")),
    }
}
