//! A blocking HTTP and HTTPS client, used by connectors and by commands.

mod proxy;
pub(crate) mod tls;

use std::io::Read;
use std::path::Path;
use std::time::SystemTime;

use tidelog_core::connect::builtin::{HttpClient, Request, Response, Secret};
use tidelog_core::time::Duration;
use tidelog_spi::json::base64;
use ureq::http::{self, HeaderMap, Uri};
use ureq::tls::{TlsConfig, TlsProvider};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, RustlsConnector, TcpConnector};
use ureq::{Agent, Body, Proxy};

use proxy::{Forwarding, Proxies};
use tls::TrustFile;

use crate::tls::{CERT_FILE_VAR, ClientTls, provider};

/// Bounds the memory that a misbehaving server can consume.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// A longer `Retry-After` is taken for a mistake.
const RETRY_AFTER_SECONDS_MAX: u64 = 24 * 60 * 60;

const SEND_BODY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// An HTTP client that reuses connections. It reads `SSL_CERT_FILE` and the proxy variables as curl does.
#[derive(Debug)]
pub(crate) struct UreqClient {
    proxies: Proxies,
    direct: Agent,
    /// Reaches `https://` URLs through their proxy.
    tunneling: Agent,
    /// Sends requests for `http://` URLs to their proxy.
    forwarding: Agent,
}

/// A response whose body has not been read yet.
pub(crate) struct Download {
    pub(crate) code: u16,
    /// The target of a redirect, which the client does not follow.
    pub(crate) location: Option<String>,
    /// Has no size limit.
    pub(crate) body: Box<dyn Read>,
}

impl UreqClient {
    /// Creates a client. The `response` timeout applies separately to the headers and to the body.
    pub(crate) fn new(connect: Duration, response: Duration) -> Self {
        let file = std::env::var_os(CERT_FILE_VAR).filter(|file| !file.is_empty());
        let trust = TrustFile::load(file.as_ref().map(Path::new));
        Self::with(Proxies::new(|name| std::env::var(name).ok()), &trust, connect, response)
    }

    /// Like [`Self::new`], with this trust store and client certificate.
    pub(crate) fn with_tls(tls: ClientTls, connect: Duration, response: Duration) -> Self {
        Self::with(Proxies::new(|name| std::env::var(name).ok()), &tls.into(), connect, response)
    }

    /// Like [`Self::with_tls`] if there are TLS settings, otherwise like [`Self::new`].
    pub(crate) fn with_optional_tls(tls: Option<ClientTls>, connect: Duration, response: Duration) -> Self {
        tls.map_or_else(|| Self::new(connect, response), |tls| Self::with_tls(tls, connect, response))
    }

    fn with(proxies: Proxies, trust: &TrustFile, connect: Duration, response: Duration) -> Self {
        let wait = |time: Duration| Some(std::time::Duration::from_micros(time.as_micros()));
        let config = |proxy: Option<Proxy>| {
            let tls = TlsConfig::builder().provider(TlsProvider::Rustls);
            Agent::config_builder()
                .proxy(proxy)
                .tls_config(tls.unversioned_rustls_crypto_provider(provider()).build())
                .http_status_as_error(false)
                .max_redirects(0)
                .timeout_connect(wait(connect))
                .timeout_send_body(Some(SEND_BODY_TIMEOUT))
                .timeout_recv_response(wait(response))
                .timeout_recv_body(wait(response))
                .user_agent(concat!("tidelog/", env!("CARGO_PKG_VERSION")))
                .build()
        };
        let connector = || {
            let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
            tcp.chain(trust.clone()).chain(RustlsConnector::default())
        };
        Self {
            direct: Agent::with_parts(config(None), connector(), DefaultResolver::default()),
            tunneling: Agent::with_parts(config(proxies.for_https()), connector(), DefaultResolver::default()),
            forwarding: Agent::with_parts(config(None), connector().chain(Forwarding), DefaultResolver::default()),
            proxies,
        }
    }

    /// Sends a request and reads the whole response.
    pub(crate) fn call(&self, request: &Request, bypass_proxy: bool) -> Result<Response, String> {
        self.exchange(request, bypass_proxy, |mut response| {
            let pause = retry_after(response.headers(), SystemTime::now());
            let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?;
            Ok(Response { code: response.status().as_u16(), pause, body: body.into() })
        })
    }

    /// Sends a GET request for a body that may be too large for memory.
    pub(crate) fn download(&self, url: &str, bypass_proxy: bool) -> Result<Download, String> {
        let request = Request { method: "GET", url: url.to_owned(), headers: Vec::new(), body: Vec::new().into() };
        self.exchange(&request, bypass_proxy, |response| {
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
        read: impl FnOnce(http::Response<Body>) -> Result<T, ureq::Error>,
    ) -> Result<T, String> {
        let uri: Uri = request.url.parse().map_err(|error| format!("cannot send a request to this URL: {error}"))?;
        let proxy = if bypass_proxy { None } else { self.proxies.select(&uri).map_err(|error| error.to_string())? };
        self.send(request, &uri, proxy.as_ref()).and_then(read).map_err(|error| {
            // The path and the query may hold a token.
            let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
            let server = format!("{}://{}{port}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default());
            let route = proxy.map(|proxy| format!(" through the proxy {}:{}", proxy.host(), proxy.port()));
            let mut cause = error.to_string().replace(&request.url, &server);
            if cause.contains("UnknownIssuer") || cause.contains("CaUsedAsEndEntity") {
                cause = format!("the certificate is not trusted ({cause}): add it or its issuer to {CERT_FILE_VAR}");
            }
            format!("{} {server}{} failed: {cause}", request.method, route.unwrap_or_default())
        })
    }

    fn send(&self, request: &Request, uri: &Uri, proxy: Option<&Proxy>) -> Result<http::Response<Body>, ureq::Error> {
        let mut head = http::Request::builder().method(request.method).uri(uri);
        for (name, Secret(value)) in &request.headers {
            head = head.header(name, value);
        }
        let agent = match proxy {
            None => &self.direct,
            Some(_) if uri.scheme_str() == Some("https") => &self.tunneling,
            Some(proxy) => {
                let (url, mut headers) = proxy::forward(proxy, uri);
                headers.retain(|(name, _)| head.headers_ref().is_some_and(|own| !own.contains_key(*name)));
                head = headers.into_iter().fold(head.uri(url), |head, (name, value)| head.header(name, value));
                &self.forwarding
            }
        };
        if matches!(request.method, "GET" | "HEAD" | "DELETE") {
            agent.run(head.body(())?)
        } else {
            agent.run(head.body(&request.body[..])?)
        }
    }
}

impl HttpClient for UreqClient {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        self.call(request, false)
    }
}

/// Returns the URL of a JSON API without its credentials, and the headers for requests to it.
pub(crate) fn json_endpoint(url: &str) -> (String, Vec<(String, Secret)>) {
    let mut headers = vec![("Content-Type".to_owned(), Secret("application/json".to_owned()))];
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    // Move the credentials from the URL into a header, so that error messages do not reveal them.
    let host = match rest.rsplit_once('@') {
        Some((credentials, host)) => {
            let credentials = format!("Basic {}", base64(credentials.as_bytes()));
            headers.push(("Authorization".to_owned(), Secret(credentials)));
            host
        }
        None => rest,
    };
    (format!("{scheme}://{host}"), headers)
}

/// Parses `Retry-After`. A date is compared with the server's `Date` header if there is one, so that clock skew does
/// not matter.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let seconds =
        text(http::header::RETRY_AFTER)?.parse::<f64>().ok().filter(|seconds| *seconds >= 0.0).or_else(|| {
            let delay = date(http::header::RETRY_AFTER)?.duration_since(date(http::header::DATE).unwrap_or(now));
            Some(delay.unwrap_or_default().as_secs_f64())
        });
    seconds.map(|seconds| Duration::from_secs((seconds.ceil() as u64).min(RETRY_AFTER_SECONDS_MAX)))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    fn client(variable: &str, proxy: &str) -> UreqClient {
        let proxies = Proxies::new(|name| (name == variable).then(|| proxy.to_owned()));
        UreqClient::with(proxies, &TrustFile::load(None), Duration::from_secs(60), Duration::from_secs(60))
    }

    fn post(url: &str) -> Request {
        Request { method: "POST", url: url.to_owned(), headers: Vec::new(), body: "a/b".into() }
    }

    /// Accepts one connection, responds to a request with each of `codes`, and returns the requests.
    fn serve(codes: &'static [u16]) -> (u16, std::thread::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let server = std::thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().expect("a connection").0);
            let exchange = |code| {
                let mut request = String::new();
                while stream.read_line(&mut request).expect("text") > 2 {}
                let length = if request.starts_with("POST") { 3 } else { 0 };
                stream.by_ref().take(length).read_to_string(&mut request).expect("text");
                write!(stream.get_mut(), "HTTP/1.1 {code} \r\nContent-Length: 0\r\n\r\n").expect("an open connection");
                request
            };
            codes.iter().map(exchange).collect()
        });
        (port, server)
    }

    #[test]
    fn proxy_receives_the_whole_url_of_each_plain_request() {
        let (port, proxy) = serve(&[200, 200]);
        let mut client = client("http_proxy", &format!("u:p%40@127.0.0.1:{port}"));
        for _ in 0..2 {
            assert_eq!(client.ask(&post("http://localhost:1/a?b=c")).map(|response| response.code), Ok(200));
        }
        for request in proxy.join().expect("the proxy ran") {
            assert!(request.starts_with("POST http://localhost:1/a?b=c HTTP/1.1\r\n"), "{request}");
            assert!(request.contains("host: localhost:1\r\n") && request.contains("Basic dTpwQA=="), "{request}");
            assert!(request.ends_with("\r\n\r\na/b"), "{request}");
        }
    }

    #[test]
    fn failed_tunnel_names_the_server_and_the_proxy_but_no_secret() {
        let (port, proxy) = serve(&[403]);
        let mut client = client("https_proxy", &format!("http://u:secret@127.0.0.1:{port}"));
        let why = client.ask(&post("https://localhost:1/secret?secret")).expect_err("the proxy refuses");
        assert!(why.starts_with("POST https://localhost:1 through the proxy") && !why.contains("secret"), "{why}");
        assert!(proxy.join().expect("the proxy ran")[0].starts_with("CONNECT localhost:1 "));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_relative_to_the_server_clock() {
        let now = httpdate::parse_http_date("Wed, 21 Oct 2015 07:27:50 GMT").expect("a date");
        let seconds = |date: Option<&str>, until: &str| {
            let mut headers = HeaderMap::new();
            headers.extend(date.map(|date| (http::header::DATE, date.parse().expect("a header"))));
            headers.insert(http::header::RETRY_AFTER, until.parse().expect("a header"));
            retry_after(&headers, now).map(|delay| delay.as_micros() / 1_000_000)
        };
        let date = Some("Wed, 21 Oct 2015 07:28:00 GMT");
        assert_eq!(seconds(date, "7"), Some(7));
        assert_eq!(seconds(date, "18446744073709551615"), Some(RETRY_AFTER_SECONDS_MAX));
        assert_eq!(seconds(date, "Wed, 21 Oct 2015 07:28:04 GMT"), Some(4));
        assert_eq!(seconds(None, "Wed, 21 Oct 2015 07:28:04 GMT"), Some(14));
        assert_eq!(seconds(date, "Wed, 21 Oct 2015 07:27:00 GMT"), Some(0));
        assert_eq!(seconds(date, "soon"), None);
    }
}
