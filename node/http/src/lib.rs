//! A blocking HTTP and HTTPS client, shared by tidelog's commands, its built-in connectors and its plugins.
//!
//! The client follows no redirects, and its errors omit the path and the query of a URL, which may hold a token. Its
//! timeouts limit stalls: a body may take any time as long as it moves.

pub mod progress;

mod proxy;
mod tcp;
mod tls;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ureq::http::{HeaderMap, Method, Request, Response};
use ureq::tls::{TlsConfig, TlsProvider};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, RustlsConnector};
use ureq::{Agent, Proxy, Timeout};
pub use ureq::{Body, Error, http};

use proxy::Forwarding;
pub use proxy::Proxies;
use tcp::TcpConnector;
pub use tcp::limit_unsent_bytes;
pub use tls::Tls;
use tls::TlsConnector;

/// A longer `Retry-After` is taken for a mistake.
const RETRY_AFTER_SECONDS_MAX: u64 = 24 * 60 * 60;
/// How long a server may accept no byte of a request.
const SEND_STALL_MAX: Duration = Duration::from_secs(60);

/// An HTTP client that reuses connections.
#[derive(Debug)]
pub struct Client {
    proxies: Proxies,
    direct: Agent,
    /// Reaches `https://` URLs through their proxy.
    tunneling: Agent,
    /// Sends requests for `http://` URLs to their proxy.
    forwarding: Agent,
}

impl Client {
    /// Creates a client. The `response` timeout limits the wait for the headers, and each pause in the body.
    pub fn new(proxies: Proxies, tls: &Tls, connect: Duration, response: Duration) -> Self {
        Self::for_threads(3, proxies, tls, connect, response)
    }

    /// Like [`Self::new`], but keeps a connection to one server open for each of so many threads.
    pub fn for_threads(threads: usize, proxies: Proxies, tls: &Tls, connect: Duration, response: Duration) -> Self {
        let config = |proxy: Option<Proxy>| {
            #[allow(deprecated, reason = "the alternative is aws-lc, which is slow to build")]
            let provider = Arc::new(rustls::crypto::ring::default_provider());
            let public = TlsConfig::builder().provider(TlsProvider::Rustls);
            Agent::config_builder()
                .proxy(proxy)
                .tls_config(public.unversioned_rustls_crypto_provider(provider).build())
                .http_status_as_error(false)
                .max_redirects(0)
                .max_idle_connections(threads.max(10))
                .max_idle_connections_per_host(threads)
                .timeout_connect(Some(connect))
                .timeout_per_write(Some(SEND_STALL_MAX))
                .timeout_recv_response(Some(response))
                .timeout_per_read(Some(response))
                .user_agent(concat!("tidelog/", env!("CARGO_PKG_VERSION")))
                .build()
        };
        let connector = || {
            let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector);
            tcp.chain(TlsConnector(tls.clone())).chain(RustlsConnector::default())
        };
        Self {
            direct: Agent::with_parts(config(None), connector(), DefaultResolver::default()),
            tunneling: Agent::with_parts(config(proxies.for_https()), connector(), DefaultResolver::default()),
            forwarding: Agent::with_parts(config(None), connector().chain(Forwarding), DefaultResolver::default()),
            proxies,
        }
    }

    /// Sends a request and passes the response, whatever its status, to `read`.
    ///
    /// # Errors
    ///
    /// Fails if no response arrives, or if `read` fails. The message names the server, but no secret.
    pub fn exchange<T>(
        &self,
        request: Request<&[u8]>,
        bypass_proxy: bool,
        read: impl FnOnce(Response<Body>) -> Result<T, Error>,
    ) -> Result<T, String> {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let proxy = if bypass_proxy { None } else { self.proxies.select(&uri).map_err(|error| error.to_string())? };
        self.send(request, proxy.as_ref()).and_then(read).map_err(|error| {
            // The path and the query may hold a token.
            let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
            let server = format!("{}://{}{port}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default());
            let route = proxy.map(|proxy| format!(" through the proxy {}:{}", proxy.host(), proxy.port()));
            let mut cause = describe(&error).replace(&uri.to_string(), &server);
            if cause.contains("UnknownIssuer") || cause.contains("CaUsedAsEndEntity") {
                cause = format!("the certificate is not trusted ({cause}): add it or its issuer to SSL_CERT_FILE");
            }
            format!("{method} {server}{} failed: {cause}", route.unwrap_or_default())
        })
    }

    fn send(&self, mut request: Request<&[u8]>, proxy: Option<&Proxy>) -> Result<Response<Body>, Error> {
        let agent = match proxy {
            None => &self.direct,
            Some(_) if request.uri().scheme_str() == Some("https") => &self.tunneling,
            Some(proxy) => {
                let (url, headers) = proxy::forward(proxy, request.uri());
                *request.uri_mut() = url.parse().map_err(http::Error::from)?;
                for (name, value) in headers {
                    request.headers_mut().entry(name).or_insert(value.parse().map_err(http::Error::from)?);
                }
                &self.forwarding
            }
        };
        if matches!(*request.method(), Method::GET | Method::HEAD | Method::DELETE) {
            agent.run(request.map(|_| ()))
        } else {
            agent.run(request)
        }
    }
}

/// Returns the message for an error of the client.
pub fn describe(error: &Error) -> String {
    match error {
        Error::Timeout(Timeout::PerRead) => "timeout: the server has stopped sending".to_owned(),
        Error::Timeout(Timeout::PerWrite) => "timeout: the server has stopped receiving".to_owned(),
        error => error.to_string(),
    }
}

/// Parses `Retry-After`. A date is compared with the server's `Date` header if there is one, so that clock skew does
/// not matter.
pub fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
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

    fn client(variable: &str, proxy: &str) -> Client {
        let proxies = Proxies::new(|name| (name == variable).then(|| proxy.to_owned()));
        Client::new(proxies, &Tls::default(), Duration::from_secs(60), Duration::from_secs(60))
    }

    fn post(client: &Client, url: &str) -> Result<u16, String> {
        let request = Request::post(url).body(&b"a/b"[..]).expect("a request");
        client.exchange(request, false, |mut response| {
            response.body_mut().read_to_vec()?;
            Ok(response.status().as_u16())
        })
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
        let client = client("http_proxy", &format!("u:p%40@127.0.0.1:{port}"));
        for _ in 0..2 {
            assert_eq!(post(&client, "http://localhost:1/a?b=c"), Ok(200));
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
        let client = client("https_proxy", &format!("http://u:secret@127.0.0.1:{port}"));
        let why = post(&client, "https://localhost:1/secret?secret").expect_err("the proxy refuses");
        assert!(why.starts_with("POST https://localhost:1 through the proxy") && !why.contains("secret"), "{why}");
        assert!(proxy.join().expect("the proxy ran")[0].starts_with("CONNECT localhost:1 "));
    }

    /// Downloads 100 bytes with a timeout of a second, from a server that sends `sent` of them 20 ms apart.
    fn download_slowly(sent: usize) -> std::io::Result<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        std::thread::spawn(move || -> std::io::Result<usize> {
            let mut stream = listener.accept()?.0;
            stream.peek(&mut [0])?;
            stream.write_all(b"HTTP/1.1 200 \r\nContent-Length: 100\r\n\r\n")?;
            for _ in 0..sent {
                std::thread::sleep(Duration::from_millis(20));
                stream.write_all(b"x")?;
            }
            stream.read_to_end(&mut Vec::new())
        });
        let client = Client::new(Proxies::default(), &Tls::default(), Duration::from_secs(60), Duration::from_secs(1));
        let request = Request::get(url).body(&[][..]).expect("a request");
        let length = client.exchange(request, false, |mut response| Ok(response.body_mut().read_to_vec()?.len()));
        length.map_err(std::io::Error::other)
    }

    #[test]
    fn slow_body_outlasts_the_timeout_and_reports_its_progress() {
        let (sender, notifications) = std::sync::mpsc::channel();
        let _watch = progress::Watch::start(Box::new(move || sender.send(()).expect("the test runs")));
        assert_eq!(download_slowly(100).expect("the body arrives"), 100);
        assert!(notifications.try_recv().is_ok());
    }

    #[test]
    fn stalled_body_times_out() {
        let why = download_slowly(3).expect_err("the body never ends").to_string();
        assert!(why.ends_with("the server has stopped sending"), "{why}");
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_relative_to_the_server_clock() {
        let now = httpdate::parse_http_date("Wed, 21 Oct 2015 07:27:50 GMT").expect("a date");
        let seconds = |date: Option<&str>, until: &str| {
            let mut headers = HeaderMap::new();
            headers.extend(date.map(|date| (http::header::DATE, date.parse().expect("a header"))));
            headers.insert(http::header::RETRY_AFTER, until.parse().expect("a header"));
            retry_after(&headers, now).map(|delay| delay.as_secs())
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
