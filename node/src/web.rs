//! A blocking HTTP and HTTPS client, used by connectors and by `tidelog connector`.

use std::sync::Arc;

use tidelog_core::connect::builtin::{HttpClient, Request, Response, Secret};
use tidelog_core::time::Duration;
use ureq::http::{self, HeaderMap};
use ureq::tls::{PemItem, RootCerts, TlsConfig, TlsProvider, parse_pem};
use ureq::{Agent, Body};

/// Bounds the memory that a misbehaving server can consume.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024 * 1024;

const SEND_BODY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// As in OpenSSL, this environment variable names a PEM file of CA certificates that replace the built-in roots.
const CERT_FILE_VAR: &str = "SSL_CERT_FILE";

/// An HTTP client that reuses connections. Honours `HTTP_PROXY`, `HTTPS_PROXY`, `NO_PROXY` and `SSL_CERT_FILE`.
#[derive(Debug)]
pub(crate) struct UreqClient {
    agent: Agent,
    /// The error from loading `SSL_CERT_FILE`. Every HTTPS request fails with it.
    roots_error: Option<String>,
}

impl UreqClient {
    /// Creates a client. The `response` timeout applies separately to the headers and to the body.
    pub(crate) fn new(connect: Duration, response: Duration) -> Self {
        let wait = |time: Duration| Some(std::time::Duration::from_micros(time.as_micros()));
        #[allow(deprecated, reason = "the alternative provider needs more than a C compiler to build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = TlsConfig::builder().provider(TlsProvider::Rustls).unversioned_rustls_crypto_provider(provider);
        let (roots, roots_error) = match load_roots() {
            Ok(roots) => (roots, None),
            Err(why) => (RootCerts::WebPki, Some(why)),
        };
        let config = Agent::config_builder()
            .tls_config(tls.root_certs(roots).build())
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(wait(connect))
            .timeout_send_body(Some(SEND_BODY_TIMEOUT))
            .timeout_recv_response(wait(response))
            .timeout_recv_body(wait(response))
            .user_agent(concat!("tidelog/", env!("CARGO_PKG_VERSION")));
        Self { agent: config.build().into(), roots_error }
    }
}

/// Loads the CA certificates from `SSL_CERT_FILE`, or returns the built-in roots if it is not set.
fn load_roots() -> Result<RootCerts, String> {
    let Some(file) = std::env::var_os(CERT_FILE_VAR).filter(|file| !file.is_empty()) else {
        return Ok(RootCerts::WebPki);
    };
    let name = format!("{CERT_FILE_VAR}={}", file.display());
    let pem = std::fs::read(&file)
        .map_err(|error| format!("could not read {name} ({error}): check the path and its permissions"))?;
    let certificates = parse_pem(&pem).filter_map(|item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    });
    let certificates: Vec<_> = certificates.collect();
    match certificates.is_empty() {
        true => Err(format!("{name} contains no PEM certificate: point it at a CA bundle, or unset it")),
        false => Ok(RootCerts::new_with_certs(&certificates)),
    }
}

fn send(agent: &Agent, request: &Request) -> Result<http::Response<Body>, ureq::Error> {
    let headers = request.headers.iter();
    let head = http::Request::builder().method(request.method).uri(&request.url);
    let head = headers.fold(head, |head, (name, Secret(value))| head.header(name, value));
    if matches!(request.method, "GET" | "HEAD" | "DELETE") {
        agent.run(head.body(())?)
    } else {
        agent.run(head.body(&request.body[..])?)
    }
}

impl HttpClient for UreqClient {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        let describe = |error: ureq::Error| format!("{} {} failed: {error}", request.method, request.url);
        if let Some(why) = self.roots_error.as_ref().filter(|_| request.url.starts_with("https://")) {
            return Err(why.clone());
        }
        let mut response = send(&self.agent, request).map_err(describe)?;
        let code = response.status().as_u16();
        let pause = retry_after(response.headers());
        let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec().map_err(describe)?;
        Ok(Response { code, pause, body: body.into() })
    }
}

/// Parses `Retry-After`. A date is compared with the server's `Date` header, so clock skew does not matter.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let until = text(http::header::RETRY_AFTER)?;
    let seconds = until.parse().ok().or_else(|| {
        let now = httpdate::parse_http_date(text(http::header::DATE)?).ok()?;
        Some(httpdate::parse_http_date(until).ok()?.duration_since(now).unwrap_or_default().as_secs())
    });
    seconds.map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_relative_to_the_server_clock() {
        let pause = |until: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(http::header::DATE, "Wed, 21 Oct 2015 07:28:00 GMT".parse().expect("a header"));
            headers.insert(http::header::RETRY_AFTER, until.parse().expect("a header"));
            super::retry_after(&headers)
        };
        assert_eq!(pause("7"), Some(Duration::from_secs(7)));
        assert_eq!(pause("Wed, 21 Oct 2015 07:28:04 GMT"), Some(Duration::from_secs(4)));
        assert_eq!(pause("Wed, 21 Oct 2015 07:27:00 GMT"), Some(Duration::ZERO));
        assert_eq!(pause("soon"), None);
    }
}
