//! Sends one request, and classifies failures.

use std::io::Read as _;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use tidelog_connectors_common::status;
use tidelog_http::http;
use tidelog_http::progress::Watch;
use tidelog_sdk::Error;

use crate::request::Request;

const RESPONSE_MIB_MAX: usize = 32;
const EXCERPT_CHARS_MAX: usize = 300;
/// A shorter value of a parameter or a header is not taken for a secret.
const SECRET_BYTES_MIN: usize = 8;

pub(crate) type Response = http::Response<Vec<u8>>;

#[derive(Default)]
pub(crate) struct StatusCodes(pub(crate) Vec<RangeInclusive<u16>>);

impl StatusCodes {
    pub(crate) fn matches(&self, response: &Response) -> bool {
        self.0.iter().any(|range| range.contains(&response.status().as_u16()))
    }
}

pub(crate) struct Failure {
    pub(crate) error: Error,
    pub(crate) retry: Retry,
}

pub(crate) enum Retry {
    /// The task's attempt ends.
    Never,
    WithBackoff,
    /// The server has requested this delay.
    After(Duration),
}

impl Failure {
    pub(crate) fn config(message: impl std::fmt::Display) -> Self {
        Self { error: Error::config(message), retry: Retry::Never }
    }

    pub(crate) fn outage(message: impl std::fmt::Display) -> Self {
        Self { error: Error::retriable(message), retry: Retry::WithBackoff }
    }

    /// Classifies an unexpected status.
    pub(crate) fn status(request: &Request, response: &Response, retried: &StatusCodes) -> Self {
        let status = response.status();
        let message = format!("{} responded with {status}: {}", request.server(), excerpt(request, response));
        match tidelog_http::retry_after(response.headers(), SystemTime::now()) {
            Some(delay) => Self { retry: Retry::After(delay), ..Self::outage(message) },
            None if matches!(status.as_u16(), 408 | 423 | 425 | 429 | 500..) => Self::outage(message),
            None if retried.matches(response) => Self::outage(message),
            None => Self::config(message),
        }
    }
}

/// Returns the start of an error's body. Servers often quote the request, so its possible secrets are hidden.
fn excerpt(request: &Request, response: &Response) -> String {
    let body = &response.body()[..response.body().len().min(64 * 1024)];
    let mut text = String::from_utf8_lossy(body).into_owned();
    let pairs = request.url.query().unwrap_or_default().split('&').chain(request.body.split('&'));
    let headers = request.headers.values().filter_map(|value| value.to_str().ok()?.rsplit(' ').next());
    let values = pairs.filter_map(|pair| Some(pair.split_once('=')?.1)).chain(headers).chain([request.url.path()]);
    for value in values.filter(|value| value.len() >= SECRET_BYTES_MIN) {
        let decoded = percent_encoding::percent_decode_str(value).decode_utf8_lossy();
        text = text.replace(value, "[hidden]").replace(&*decoded, "[hidden]");
    }
    text.chars().take(EXCERPT_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

pub(crate) fn send(http: &tidelog_http::Client, request: &Request) -> Result<Response, Failure> {
    // Browsers leave these characters as they are, but strict servers refuse them.
    let (origin, target) = (request.server(), &request.url[url::Position::BeforePath..url::Position::AfterQuery]);
    let encode = |text: String, character: char| text.replace(character, &format!("%{:X}", character as u8));
    let uri = origin + &"[]{}|\\^`".chars().fold(target.to_owned(), encode);
    let message = http::Request::builder().method(&request.method).uri(uri).body(request.body.as_bytes());
    let mut message = message.map_err(|error| Failure::config(format!("cannot build the request: {error}")))?;
    message.headers_mut().clone_from(&request.headers);
    let limit = RESPONSE_MIB_MAX << 20;
    let read = |response: http::Response<tidelog_http::Body>| {
        let ((head, body), mut bytes) = (response.into_parts(), Vec::new());
        body.into_reader().take(limit as u64 + 1).read_to_end(&mut bytes)?;
        Ok(Response::from_parts(head, bytes))
    };
    let _watch = Watch::start(Box::new(status::restart_call_timeout));
    let response = http.exchange(message, false, read).map_err(Failure::outage)?;
    if response.body().len() > limit {
        let server = request.server();
        return Err(Failure::config(format!("{server} sent more than {RESPONSE_MIB_MAX} MiB: request smaller pages")));
    }
    Ok(response)
}
