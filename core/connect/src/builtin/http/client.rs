//! The interface of the HTTP client that the host provides.

use std::fmt;

use bytes::Bytes;

use crate::time::Duration;

/// An HTTP request from a sink.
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

/// A string that is hidden in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
