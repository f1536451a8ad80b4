//! The HTTP requests to Flink, and the errors in its responses.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;

use serde_json::{Value as Json, json};
pub use tidelog_schemas::client::Response;

/// The most characters of a cause that a message quotes.
const CAUSE_CHARS_MAX: usize = 500;

/// The servers of a Flink cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Endpoint {
    /// The SQL Gateway.
    Gateway,
    /// The REST API of the JobManager.
    Rest,
}

/// A request to Flink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The server.
    pub endpoint: Endpoint,
    /// The method.
    pub method: &'static str,
    /// The path with its query string.
    pub path: String,
    /// JSON, or nothing.
    pub body: String,
}

/// The host's HTTP client for Flink.
pub trait Transport: Debug + Send + Sync + RefUnwindSafe {
    /// Sends a request, and waits a bounded time for the response.
    ///
    /// # Errors
    ///
    /// Returns a one-line message if no response was received. Flink may still process the request.
    fn send(&self, request: &Request) -> Result<Response, String>;
}

/// The reason that a request has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot reach {0}: {1}")]
    Unreachable(&'static str, String),
    #[error("{0} does not respond like Flink's: check its URL and login")]
    Unexpected(&'static str),
    #[error("{server} has responded with status {status}: {cause}")]
    Refused { server: &'static str, status: u16, cause: String },
}

impl Endpoint {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gateway => "the SQL Gateway at tidelog.flink.url",
            Self::Rest => "the REST API at tidelog.flink.rest.url",
        }
    }
}

impl Request {
    pub(super) fn new(endpoint: Endpoint, method: &'static str, path: String) -> Self {
        Self { endpoint, method, path, body: String::new() }
    }

    pub(super) fn post(endpoint: Endpoint, path: String, body: &Json) -> Self {
        Self { body: body.to_string(), ..Self::new(endpoint, "POST", path) }
    }

    /// Reads a resource of a job.
    pub(super) fn of_job(job: &str, resource: &str) -> Self {
        Self::new(Endpoint::Rest, "GET", format!("/jobs/{job}/{resource}"))
    }

    /// Stops a job with a savepoint, which commits its last transactions. Open windows stay open.
    pub(super) fn stop(job: &str) -> Self {
        Self::post(Endpoint::Rest, format!("/jobs/{job}/stop"), &json!({ "drain": false }))
    }

    pub(super) fn cancel(job: &str) -> Self {
        Self::new(Endpoint::Rest, "PATCH", format!("/jobs/{job}?mode=cancel"))
    }

    pub(super) fn send(&self, transport: &dyn Transport) -> Result<Json, Error> {
        read(self.endpoint, transport.send(self))
    }

    /// Sends the request, and returns the string at a JSON pointer of the response.
    pub(super) fn text(&self, transport: &dyn Transport, pointer: &str) -> Result<String, Error> {
        let response = self.send(transport)?;
        let text = response.pointer(pointer).and_then(Json::as_str);
        text.map(str::to_owned).ok_or(Error::Unexpected(self.endpoint.name()))
    }
}

/// Returns the body of a successful response.
pub(super) fn read(endpoint: Endpoint, result: Result<Response, String>) -> Result<Json, Error> {
    let server = endpoint.name();
    let Response { status, body } = result.map_err(|why| Error::Unreachable(server, why))?;
    let body: Json = serde_json::from_slice(&body).map_err(|_| Error::Unexpected(server))?;
    if (200..300).contains(&status) {
        return Ok(body);
    }
    let trace = body["errors"].as_array().and_then(|errors| errors.last()?.as_str());
    Err(trace.map_or(Error::Unexpected(server), |trace| Error::Refused { server, status, cause: cause(trace) }))
}

/// Returns the first line of the innermost exception in a Java stack trace.
fn cause(trace: &str) -> String {
    let innermost = trace.rsplit("\nCaused by: ").next().unwrap_or_default();
    // The gateway's exception may quote the JobManager's.
    let innermost = innermost.rsplit("<Exception on server side:\n").next().unwrap_or_default();
    let line = innermost.lines().next().unwrap_or_default();
    line.trim_end_matches('.').chars().take(CAUSE_CHARS_MAX).collect()
}

/// Returns the class of the innermost exception of a job. Its message may quote a record, but the right to describe a
/// topic suffices to see a failure.
pub(super) fn exception_class(trace: &str) -> String {
    let line = cause(trace);
    let name = line.split(':').next().unwrap_or_default();
    // A message with several lines can itself contain "Caused by".
    let is_class = (name.ends_with("Exception") || name.ends_with("Error"))
        && name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '.' | '$' | '_'));
    format!("{}, whose message is in Flink's log", if is_class { name } else { "an exception" })
}

/// Returns whether a job in this state will never run again.
pub(super) fn has_ended(state: &str) -> bool {
    matches!(state, "FINISHED" | "FAILED" | "CANCELED")
}
