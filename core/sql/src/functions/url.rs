//! Functions on URLs. They split a URL as RFC 3986 does, and normalize nothing.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::function::{Call, Function, Outcome, scalar};
use crate::error::DataError;
use crate::value::Value;

/// The characters that an HTML form escapes. A space becomes `+`.
const FORM: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');
const PART: &str = "url STRING -> STRING";

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("URL_DECODE_PARAM", "text STRING -> STRING", "The inverse of URL_ENCODE_PARAM.",
        &[r#"URL_DECODE_PARAM('a+b%26c') == "a b&c""#],
        |args, _| decode(&args[0].as_str().replace('+', " ")).map(Value::string)),
    scalar("URL_ENCODE_PARAM", "text STRING -> STRING", "Escapes a text for a query string.",
        &[r#"URL_ENCODE_PARAM('a b&c') == "a+b%26c""#],
        |args, _| Ok(Value::string(utf8_percent_encode(args[0].as_str(), FORM).to_string().replace(' ', "+")))),
    scalar("URL_EXTRACT_FRAGMENT", PART, "Returns the part after `#`.",
        &[r#"URL_EXTRACT_FRAGMENT('/docs#top') == "top""#],
        |args, _| decoded(split(&args[0])?.fragment)),
    scalar("URL_EXTRACT_HOST", PART, "Returns the host.",
        &[r#"URL_EXTRACT_HOST('https://me@shop.example:8443/') == "shop.example""#],
        |args, _| decoded(split(&args[0])?.host)),
    scalar("URL_EXTRACT_PARAMETER", "url STRING, name STRING -> STRING",
        "Returns the first value of a parameter in the query string.",
        &[r#"URL_EXTRACT_PARAMETER('/find?q=a%26b&page=2', 'q') == "a&b""#], parameter),
    scalar("URL_EXTRACT_PATH", PART, "Returns the path.",
        &[r#"URL_EXTRACT_PATH('https://shop.example/cart?id=1') == "/cart""#],
        |args, _| decoded(split(&args[0])?.path)),
    scalar("URL_EXTRACT_PORT", "url STRING -> INT", "Returns the port, if the URL has one.",
        &["URL_EXTRACT_PORT('http://[::1]:8088/') == 8088"],
        |args, _| Ok(split(&args[0])?.port.map_or(Value::Null, Value::Int))),
    scalar("URL_EXTRACT_PROTOCOL", PART, "Returns the scheme.",
        &[r#"URL_EXTRACT_PROTOCOL('https://shop.example') == "https""#],
        |args, _| decoded(split(&args[0])?.scheme)),
    scalar("URL_EXTRACT_QUERY", PART, "Returns the query string.",
        &[r#"URL_EXTRACT_QUERY('/find?q=a%20b#top') == "q=a b""#],
        |args, _| decoded(split(&args[0])?.query)),
];

#[derive(Default)]
struct Parts<'a> {
    scheme: Option<&'a str>,
    host: Option<&'a str>,
    port: Option<i32>,
    path: Option<&'a str>,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

fn cut(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

fn split(url: &Value) -> Result<Parts<'_>, DataError> {
    if url.as_str().contains(|it: char| it.is_whitespace() || it.is_control() || "\"<>\\^`{|}".contains(it)) {
        return Err(DataError::new("the URL has a character that must be escaped"));
    }
    let (rest, fragment) = cut(url.as_str(), '#');
    let (mut rest, query) = cut(rest, '?');
    let mut parts = Parts { query, fragment, ..Parts::default() };
    if let Some((scheme, after)) = rest.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) {
        parts.scheme = Some(scheme);
        if !after.starts_with('/') {
            return Ok(Parts { query: None, ..parts });
        }
        rest = after;
    }
    if let Some(after) = rest.strip_prefix("//") {
        let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
        let address = authority.rsplit('@').next().unwrap_or_default();
        let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.contains(']')).unwrap_or((address, ""));
        parts.host = (!host.is_empty()).then_some(host);
        parts.port = port.parse().ok();
        rest = path;
    }
    Ok(Parts { path: Some(rest), ..parts })
}

fn decode(text: &str) -> Result<String, DataError> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(DataError::new("a % is not followed by two hex digits"));
    }
    Ok(percent_decode_str(text).decode_utf8_lossy().into_owned())
}

fn decoded(part: Option<&str>) -> Outcome {
    part.map_or(Ok(Value::Null), |part| decode(part).map(Value::string))
}

fn parameter(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let mut pairs = split(&args[0])?.query.into_iter().flat_map(|query| query.split('&')).map(|pair| cut(pair, '='));
    let found = pairs.find(|(name, _)| decode(name).is_ok_and(|name| name == args[1].as_str()));
    decoded(found.map(|(_, value)| value.unwrap_or_default()))
}
