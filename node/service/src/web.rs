//! Adapts the HTTP client to the requests of the built-in connectors and of commands.

use std::io::Read;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use tidelog_config::Secret;
use tidelog_http::{Body, Client, Proxies, Tls, http, retry_after};
use tidelog_protocol::time::Duration;
use tidelog_rest::{HttpClient, Request, Response};
use tidelog_spi::json::base64;

use crate::tls::{CERT_FILE_VAR, ClientTls, TlsSettings};

/// Bounds the memory that a misbehaving server can consume.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024 * 1024;

static IS_LOOPBACK_DIRECT: AtomicBool = AtomicBool::new(false);

/// Makes all clients of this process ignore the proxy variables for `http://127.0.0.1`, where its own services are.
pub fn bypass_proxy_for_loopback() {
    IS_LOOPBACK_DIRECT.store(true, Ordering::Relaxed);
}

/// An HTTP client that reuses connections. It reads `SSL_CERT_FILE` and the proxy variables as curl does.
#[derive(Debug)]
pub struct UreqClient(Client);

/// A response whose body has not been read yet.
pub struct Download {
    pub code: u16,
    /// The target of a redirect, which the client does not follow.
    pub location: Option<String>,
    /// Has no size limit.
    pub body: Box<dyn Read>,
}

impl UreqClient {
    /// Creates a client. The `response` timeout limits the wait for the headers, and each pause in the body.
    pub fn new(connect: Duration, response: Duration) -> Self {
        let file = std::env::var_os(CERT_FILE_VAR).filter(|file| !file.is_empty());
        let tls = file.map(|file| {
            // Parsing a system's bundle is slow, and most clients never use TLS. If it fails, each TLS connection does.
            let tls = LazyLock::new(move || ClientTls::load(&TlsSettings::trusting(CERT_FILE_VAR, file.into())));
            Tls::new(move || tls.clone().map(|tls| tls.config()))
        });
        Self::with(&tls.unwrap_or_default(), connect, response)
    }

    /// Like [`Self::new`], with this trust store and client certificate.
    pub fn with_tls(tls: ClientTls, connect: Duration, response: Duration) -> Self {
        Self::with(&Tls::new(move || Ok(tls.config())), connect, response)
    }

    /// Like [`Self::with_tls`] if there are TLS settings, otherwise like [`Self::new`].
    pub fn with_optional_tls(tls: Option<ClientTls>, connect: Duration, response: Duration) -> Self {
        tls.map_or_else(|| Self::new(connect, response), |tls| Self::with_tls(tls, connect, response))
    }

    fn with(tls: &Tls, connect: Duration, response: Duration) -> Self {
        let wait = |time: Duration| std::time::Duration::from_micros(time.as_micros());
        Self(Client::new(Proxies::from_env(), tls, wait(connect), wait(response)))
    }

    /// Sends a request and reads the whole response.
    pub fn call(&self, request: &Request, bypass_proxy: bool) -> Result<Response, String> {
        self.call_within(request, bypass_proxy, RESPONSE_BYTES_MAX)
    }

    /// Like [`Self::call`], but fails if the body has more than `bytes_max` bytes.
    pub fn call_within(&self, request: &Request, bypass_proxy: bool, bytes_max: u64) -> Result<Response, String> {
        self.exchange(request, bypass_proxy, |mut response| {
            let pause = retry_after(response.headers(), SystemTime::now()).map(|it| Duration::from_secs(it.as_secs()));
            let body = response.body_mut().with_config().limit(bytes_max).read_to_vec()?;
            Ok(Response { code: response.status().as_u16(), pause, body: body.into() })
        })
    }

    /// Sends a GET request for a body that may be too large for memory.
    pub fn download(&self, url: &str, bypass_proxy: bool) -> Result<Download, String> {
        let request = Request { method: "GET", url: url.to_owned(), headers: Vec::new(), body: Vec::new().into() };
        self.open(&request, bypass_proxy)
    }

    /// Sends any request, and returns before the body of the response has been read.
    pub fn open(&self, request: &Request, bypass_proxy: bool) -> Result<Download, String> {
        self.exchange(request, bypass_proxy, |response| {
            let location = response.headers().get(http::header::LOCATION).and_then(|value| value.to_str().ok());
            let (code, location) = (response.status().as_u16(), location.map(str::to_owned));
            Ok(Download { code, location, body: Box::new(response.into_body().into_reader()) })
        })
    }

    /// Sends a request and passes the response to `read`. An error names the server, but no secret.
    fn exchange<T>(
        &self,
        request: &Request,
        bypass_proxy: bool,
        read: impl FnOnce(http::Response<Body>) -> Result<T, tidelog_http::Error>,
    ) -> Result<T, String> {
        let mut head = http::Request::builder().method(request.method).uri(&request.url);
        for (name, value) in &request.headers {
            head = head.header(name, value.expose());
        }
        let invalid = |error| format!("cannot send a request to this URL: {error}");
        let is_direct = IS_LOOPBACK_DIRECT.load(Ordering::Relaxed) && request.url.starts_with("http://127.0.0.1:");
        self.0.exchange(head.body(&request.body[..]).map_err(invalid)?, bypass_proxy || is_direct, read)
    }
}

impl HttpClient for UreqClient {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        self.call(request, false)
    }
}

/// Returns the URL of a JSON API without its credentials, and the headers for requests to it.
pub fn json_endpoint(url: &str) -> (String, Vec<(String, Secret)>) {
    let mut headers = vec![("Content-Type".to_owned(), Secret::new("application/json".to_owned()))];
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    // Move the credentials from the URL into a header, so that error messages do not reveal them.
    let host = match rest.rsplit_once('@') {
        Some((credentials, host)) => {
            let credentials = format!("Basic {}", base64(credentials.as_bytes()));
            headers.push(("Authorization".to_owned(), Secret::new(credentials)));
            host
        }
        None => rest,
    };
    (format!("{scheme}://{host}"), headers)
}
