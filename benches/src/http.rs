//! Sends HTTP requests to nodes and workers.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tidelog_http::http::Request;
use tidelog_http::{Client, Proxies, Tls};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Sends a request on a new connection, and returns the body of the response. `body` is JSON, a form or empty.
///
/// # Errors
///
/// Fails unless a response with a status of 2xx arrives.
pub fn request(address: SocketAddr, method: &str, path: &str, body: &str) -> io::Result<String> {
    let kind = if body.starts_with('{') { "application/json" } else { "application/x-www-form-urlencoded" };
    let mut request = Request::builder().method(method).uri(format!("http://{address}{path}"));
    // Kafka's worker checks the content type even of a request without a body.
    if method != "GET" {
        request = request.header("Content-Type", kind);
    }
    let request = request.body(body.as_bytes()).map_err(io::Error::other)?;
    let client = Client::new(Proxies::default(), &Tls::default(), TIMEOUT, TIMEOUT);
    let response = client.exchange(request, true, |mut response| {
        Ok((response.status(), response.body_mut().with_config().read_to_string()?))
    });
    match response.map_err(io::Error::other)? {
        (status, text) if status.is_success() => Ok(text),
        (status, text) => Err(io::Error::other(format!("{method} {path} returned {status}: {text:.5000}"))),
    }
}
