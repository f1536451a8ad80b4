//! The requests that the schema registry, the REST proxy and the SQL server receive, and their responses.

use std::borrow::Cow;
use std::fmt::Display;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_config::Secret;

/// The media type of plain JSON.
pub const JSON: &str = "application/json";
/// The [login](Caller::login) of the service itself, which no caller gets.
pub const SERVER_LOGIN: u64 = 0;

/// A request to a service.
#[derive(Clone, Debug)]
pub struct Request {
    /// The HTTP method, in upper case.
    pub method: String,
    /// The path and the query, as they were sent.
    pub target: String,
    /// The body, which is empty if the service reads it as a stream.
    pub body: Bytes,
    headers: Vec<(String, Secret)>,
}

impl Request {
    /// Creates a request without headers.
    pub fn new(method: &str, target: &str, body: impl Into<Bytes>) -> Self {
        Self { method: method.to_owned(), target: target.to_owned(), body: body.into(), headers: Vec::new() }
    }

    /// Adds a header.
    pub fn with_header(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.to_owned(), Secret::new(value)));
        self
    }

    /// Returns the first value of a header, or an empty text.
    pub fn header(&self, name: &str) -> Cow<'_, str> {
        let found = self.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.expose_text()).unwrap_or_default()
    }

    /// Returns the path, which is still percent-encoded.
    pub fn path(&self) -> &str {
        self.target.split_once('?').map_or(&self.target, |(path, _)| path)
    }

    /// Returns the query without its `?`, or an empty text.
    pub fn query(&self) -> &str {
        self.target.split_once('?').map_or("", |(_, query)| query)
    }
}

/// A complete response of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'static str,
    /// The body, which is empty with status 204.
    pub body: String,
}

impl Response {
    /// Creates a response with the media type [`JSON`].
    pub fn new(status: u16, body: impl Into<String>) -> Self {
        Self { status, content_type: JSON, body: body.into() }
    }

    /// Creates a response with status 200.
    pub fn json(body: impl Into<Json>) -> Self {
        Self::new(200, body.into().to_string())
    }

    /// Creates an error in the format of Confluent's REST APIs, with the [status](status_of) of its code.
    pub fn error(code: u32, message: impl Display) -> Self {
        Self::new(status_of(code), json!({ "error_code": code, "message": message.to_string() }).to_string())
    }

    /// Replaces the media type.
    pub fn with_type(self, content_type: &'static str) -> Self {
        Self { content_type, ..self }
    }
}

/// Returns the HTTP status of an error code, which has three or five digits and starts with its status.
pub fn status_of(code: u32) -> u16 {
    (if code < 1_000 { code } else { code / 100 }) as u16
}

/// The sender of a request, to a service that uses the brokers with the sender's rights.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// The owner of what the caller creates, such as consumer instances and push queries.
    pub user: String,
    /// A number that the host chooses for the caller's credentials. Callers with one number share connections.
    pub login: u64,
}
