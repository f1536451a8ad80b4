//! The HTTP requests that state machines make, and the interface of the client that their hosts provide.
//!
//! The requests that they receive are in [`service`].

pub mod service;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tidelog_config::Secret;
use tidelog_protocol::time::Duration;

/// An HTTP request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The HTTP method, in upper case.
    pub method: &'static str,
    /// The absolute URL, starting with `http://` or `https://`.
    pub url: String,
    /// Headers to send in addition to the client's standard ones.
    pub headers: Vec<(String, Secret)>,
    /// The request body, which may be empty.
    pub body: Bytes,
}

/// The HTTP response to a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status code.
    pub code: u16,
    /// The delay requested by a `Retry-After` header.
    pub pause: Option<Duration>,
    /// The response body, truncated if it is very long.
    pub body: Bytes,
}

/// A blocking HTTP client, provided by the host.
pub trait HttpClient {
    /// Sends a request and waits for the complete response, within the connector's timeouts.
    ///
    /// # Errors
    ///
    /// Returns a one-line message if no response was received. The server may still have processed the request.
    /// The message must not contain the URL's path or query, which may hold a token.
    fn ask(&mut self, request: &Request) -> Result<Response, String>;
}

/// Percent-encodes a path segment, such as a connector name.
pub fn encoded(part: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(part, RESERVED).to_string()
}
