//! The configuration of the HTTP sink.
//!
//! The settings of Aiven's and Confluent's connectors can be mixed. Where their defaults differ, the name of the URL
//! setting decides: `http.url` is Aiven's and `http.api.url` is Confluent's.

use std::ops::RangeInclusive;

use tidelog_config::{ConfigError, Reader};
use tidelog_spi::json::Style;

use super::keys::RESTRICTIONS;
use crate::builtin::compatibility::name_in_use;
use crate::builtin::http::destination::{Delivery, OnError};
use crate::builtin::http::endpoint::{Endpoint, Header, basic_authentication, header};
use crate::builtin::http::retry::RetryPolicy;
use crate::settings::{INT_MAX, millis};
use crate::time::Duration;

const RETRIED: &str = "retry.on.status.codes";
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
    pub(in crate::builtin::http) fn read(settings: &Reader<'_>) -> (Self, RetryPolicy) {
        let url_key = name_in_use(settings, &["http.url", "http.api.url"]);
        let (url, is_confluent) = (settings.required(url_key), url_key == "http.api.url");
        if is_confluent && url.contains("${") {
            let why = "has a variable such as ${topic}, which is not supported: use a fixed URL";
            settings.fail(url_key, format!("{url_key} {why}"));
        }
        let endpoint = Endpoint::read(settings, url_key, &[url], headers(settings));
        RESTRICTIONS.check(settings);
        let batching = settings.flag_or("batching.enabled", is_confluent);
        let batch_size =
            settings.optional_number("batch.max.size", 1..=1_000_000).unwrap_or(if is_confluent { 1 } else { 500 });
        let always_json =
            settings.optional_choice("request.body.format", &[("string", false), ("json", true)]) == Some(true);
        let defaults = match (always_json && settings.flag_or("batch.json.as.array", true), is_confluent) {
            (true, _) => ["[", ",", "]"],
            (false, true) => ["", ",", ""],
            (false, false) if batching => ["", "\n", "\n"],
            (false, false) => ["", "", ""],
        };
        let on_null = settings.optional_choice("behavior.on.null.values", &ON_ERROR);
        let on_null = on_null.unwrap_or(if is_confluent { OnError::Ignore } else { OnError::Fail });
        let on_error = settings.optional_choice("behavior.on.error", &ON_ERROR).unwrap_or(OnError::Fail);
        let numbers = settings.optional_choice("decimal.format", &[("BASE64", false), ("NUMERIC", true)]) == Some(true);
        let methods = ["POST", "PUT", "PATCH"].map(|method| (method, method));
        let plain = Self {
            delivery: Delivery {
                endpoint,
                max_records: if batching { batch_size as usize } else { 1 },
                tolerates: settings.get("errors.tolerance") == Some("all"),
                skips: on_error != OnError::Fail || on_null == OnError::Warn,
            },
            method: settings.optional_choice("request.method", &methods).unwrap_or("POST"),
            delimiters: if batching { delimiters(settings, defaults) } else { defaults.map(str::to_owned) },
            always_json,
            style: Style { numbers, ..Style::default() },
            on_null,
            on_error,
            retried_codes: settings.list(RETRIED).into_iter().filter_map(|it| settings.ok(status_codes(it))).collect(),
        };
        let seconds = settings.optional_number("http.timeout", 1..=INT_MAX).unwrap_or(30);
        let response = millis(settings, "http.request.timeout.ms", seconds * 1_000);
        let connect = response.min(Duration::from_secs(if is_confluent { 30 } else { 10 }));
        let connect = millis(settings, "http.connect.timeout.ms", connect.as_micros() / 1_000);
        (plain, RetryPolicy::read(settings, (connect, response), (if is_confluent { 10 } else { 1 }, 3_000)))
    }
}

fn delimiters(settings: &Reader<'_>, [prefix, separator, suffix]: [&str; 3]) -> [String; 3] {
    [("batch.prefix", prefix), ("batch.separator", separator), ("batch.suffix", suffix)].map(|(key, default)| {
        settings.exact(key).unwrap_or(default).replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t")
    })
}

fn headers(settings: &Reader<'_>) -> Vec<Header> {
    const STATIC: &str = "http.headers.authorization";
    let mut headers = Vec::new();
    let is_static = settings.optional_choice("http.authorization.type", &[("none", false), ("static", true)]);
    match (is_static == Some(true), settings.get(STATIC)) {
        (true, Some(value)) => headers.push((STATIC, header("Authorization", value))),
        (true, None) => settings.fail(STATIC, format!("{STATIC} is required for static authorization")),
        (false, Some(_)) if settings.is_valid(&["http.authorization.type"]) => {
            settings.fail(STATIC, format!("{STATIC} would not be sent: add http.authorization.type=static"));
        }
        (false, _) => {}
    }
    let is_basic = settings.optional_choice("auth.type", &[("NONE", false), ("BASIC", true)]);
    match (is_basic == Some(true), basic_authentication(settings, "connection.user", "connection.password")) {
        _ if !settings.is_valid(&["auth.type", "connection.user", "connection.password"]) => {}
        (false, None) => {}
        (true, Some(basic)) => headers.push(basic),
        (true, None) => settings.reject("auth.type", "needs connection.user and connection.password"),
        (false, Some(_)) => settings.fail("connection.user", "connection.user would not be sent: add auth.type=BASIC"),
    }
    let key = "http.headers.content.type";
    headers.extend(settings.get(key).map(|value| (key, header("Content-Type", value))));
    let separator = settings.get("header.separator").unwrap_or("|");
    for (key, separator) in [("http.headers.additional", ","), ("headers", separator), ("sensitive.headers", separator)]
    {
        for pair in settings.get(key).into_iter().flat_map(|pairs| pairs.split(separator)) {
            let Some((name, value)) = pair.split_once(':').filter(|(name, _)| !name.trim().is_empty()) else {
                let hint = format!("use the form name:value{separator}name:value");
                settings.fail(key, format!("{key} has an entry without a name or a colon: {hint}"));
                break;
            };
            headers.push((key, header(name.trim(), value.trim())));
        }
    }
    headers
}

/// Parses `404`, `400-404`, or `400-` for all codes from 400.
fn status_codes(text: &str) -> Result<RangeInclusive<u16>, ConfigError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let last = if last.is_empty() { Ok(u16::MAX) } else { last.trim().parse() };
    match (first.trim().parse(), last) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(ConfigError::new(
            RETRIED,
            format!("{RETRIED} has the invalid item {text}: use a form such as 404,409-412,500-"),
        )),
    }
}
