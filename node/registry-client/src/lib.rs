//! The blocking host of the schema registry client ([`tidelog_schemas::client`]).
//!
//! [`RegistryHttp`] only sends requests, for hosts whose state machine owns the cache. [`RegistryClient`] has a cache of
//! its own, for commands and for threads that may block.

#![allow(missing_docs, reason = "the items are for the other parts of `tidelog`")]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration as StdDuration, Instant};

use percent_encoding::percent_decode_str;
use tidelog_config::Secret;
use tidelog_protocol::time::Duration;
use tidelog_rest::Request as HttpRequest;
use tidelog_schemas::client::{
    CONTENT_TYPE, Client, Expiry, Framed, Miss, Outage, Query, RESPONSE_BYTES_MAX, Refusal, Registered, Request,
    Response,
};
use tidelog_schemas::{JsonStyle, Value, ValueError};
use tidelog_service::client::ClientProperties;
use tidelog_service::tls::ClientTls;
use tidelog_service::web::UreqClient;
use tidelog_spi::json::base64;

/// The prefix of the settings that apply to the registry and not to the brokers, as in Confluent's clients.
pub const PREFIX: &str = "schema.registry.";
/// The settings that accompany a bearer token, each with its header.
const BEARER_HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "Confluent-Identity-Pool-Id"),
];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a registry waits for its brokers.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pauses before a request that has failed is repeated, unless `Retry-After` asks for longer ones.
const RETRY_PAUSES_MS: [u64; 3] = [50, 200, 500];
/// A request is not repeated later than this. Its caller decides about longer waits.
const RETRY_WINDOW: StdDuration = StdDuration::from_secs(3);
/// The longest `Retry-After` that counts.
const RETRY_AFTER_MAX: StdDuration = StdDuration::from_secs(120);

/// The reason that the settings for a registry cannot be used. It contains no secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("the schema registry's URL is invalid: use http://HOST:PORT or https://HOST:PORT, separated by commas")]
    Url,
    #[error("{0}")]
    Tls(String),
    #[error("{0} is invalid: must be printable ASCII, because it is sent as an HTTP header")]
    HeaderValue(&'static str),
}

#[derive(Debug)]
struct Server {
    /// Without credentials and without a final slash.
    url: String,
    login: Vec<Header>,
}

/// How a client reaches the registry in its process.
#[derive(Clone)]
pub struct LocalRegistry {
    pub url: String,
    /// Trusts the registry's certificate, whose names need not include the address in the URL.
    pub tls: Option<ClientTls>,
}

/// The connections to the servers of one registry. Threads may share it.
#[derive(Debug)]
pub struct RegistryHttp {
    servers: Vec<Server>,
    /// The server that has last responded.
    current: AtomicUsize,
    http: UreqClient,
    /// Whether requests ignore `HTTP_PROXY` and `HTTPS_PROXY`.
    bypasses_proxy: bool,
    /// The last response with `Retry-After` for the configured login, and the end of its pause.
    refusal: Mutex<Option<(Instant, Response)>>,
}

/// The name and the value of an HTTP header.
pub type Header = (String, Secret);

pub fn header(name: &str, value: String) -> Header {
    (name.to_owned(), Secret::new(value))
}

/// Returns the `Authorization` header for `USER:PASSWORD`.
pub fn basic_authorization(user_info: &[u8]) -> Secret {
    Secret::new(format!("Basic {}", base64(user_info)))
}

fn basic_login(user_info: &[u8]) -> Vec<Header> {
    vec![("Authorization".to_owned(), basic_authorization(user_info))]
}

/// Returns the headers of the configured login. As in Confluent's client, only a token has [`BEARER_HEADERS`].
fn login(properties: &ClientProperties) -> Result<Vec<Header>, SettingsError> {
    let mut bearer = Vec::new();
    for (key, name) in BEARER_HEADERS {
        let Some(value) = properties.get(key) else { continue };
        if !value.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~')) {
            return Err(SettingsError::HeaderValue(key));
        }
        bearer.push(header(name, value.to_owned()));
    }
    Ok(match (properties.get("basic.auth.user.info"), properties.get("bearer.auth.token")) {
        (Some(user_info), _) => basic_login(user_info.as_bytes()),
        (None, Some(token)) => [vec![header("Authorization", format!("Bearer {token}"))], bearer].concat(),
        (None, None) => Vec::new(),
    })
}

impl RegistryHttp {
    /// `urls` are separated by commas, and each may have `USER:PASSWORD@` before its host. `properties` may have
    /// `basic.auth.user.info`, `bearer.auth.*` and `ssl.*`, each with or without [`PREFIX`].
    pub fn new(urls: &str, properties: &ClientProperties, response_timeout: Duration) -> Result<Self, SettingsError> {
        let properties = properties.scoped(PREFIX);
        let login = login(&properties)?;
        let mut servers = Vec::new();
        for url in urls.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
            let scheme = scheme.to_ascii_lowercase();
            let (user_info, host) = rest.rsplit_once('@').map_or((None, rest), |(user, host)| (Some(user), host));
            let host = host.trim_end_matches('/');
            if !matches!(scheme.as_str(), "http" | "https") || host.is_empty() || host.contains(char::is_whitespace) {
                return Err(SettingsError::Url);
            }
            let own = user_info.map(|it| basic_login(&percent_decode_str(it).collect::<Vec<u8>>()));
            servers.push(Server { url: format!("{scheme}://{host}"), login: own.unwrap_or_else(|| login.clone()) });
        }
        if servers.is_empty() {
            return Err(SettingsError::Url);
        }
        let needs_tls = servers.iter().any(|server| server.url.starts_with("https://"));
        let tls = if needs_tls { properties.load_tls().map_err(SettingsError::Tls)? } else { None };
        let http = UreqClient::with_optional_tls(tls, CONNECT_TIMEOUT, response_timeout);
        Ok(Self { servers, current: AtomicUsize::new(0), http, bypasses_proxy: false, refusal: Mutex::default() })
    }

    /// Connects to the registry in this process. Its own trust applies unless `properties` has `ssl.*`.
    pub fn local(registry: LocalRegistry, properties: &ClientProperties) -> Result<Self, SettingsError> {
        let configured = properties.scoped(PREFIX).load_tls().map_err(SettingsError::Tls)?;
        let http = UreqClient::with_optional_tls(configured.or(registry.tls), CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
        Ok(Self { http, bypasses_proxy: true, ..Self::new(&registry.url, properties, RESPONSE_TIMEOUT)? })
    }

    /// Returns the URLs without their credentials.
    pub fn urls(&self) -> String {
        self.servers.iter().map(|server| server.url.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Sends a request of the client. Pass the result to [`Client::receive`].
    pub fn send(&self, request: &Request) -> Result<Response, String> {
        self.send_as(request, None)
    }

    /// Like [`Self::send`], with this `Authorization` header in place of the configured login.
    pub fn send_as(&self, request: &Request, authorization: Option<&Secret>) -> Result<Response, String> {
        let login = authorization.map(|login| ("Authorization".to_owned(), login.clone()));
        self.send_with(request, login.as_slice())
    }

    /// Like [`Self::send`], with more headers. An `Authorization` among them replaces the configured login.
    pub fn send_with(&self, request: &Request, headers: &[Header]) -> Result<Response, String> {
        if let Some(response) = request.run_locally() {
            return Ok(response);
        }
        let mut headers = headers.to_vec();
        // The response then has the schema's rules, which saves a request.
        if let Query::Register(_) = request.query() {
            headers.push(header("Confluent-Accept-Unknown-Properties", "true".to_owned()));
        }
        self.exchange_with(request.method(), &request.path(), &request.body(), &headers)
    }

    /// Sends any request of the REST API. It goes to the next server if one is unreachable or responds with 5xx, 408 or
    /// 429. If all fail, it is repeated for a few seconds, and then the last result is returned. An error names the
    /// server, but no secret.
    pub fn exchange(
        &self,
        method: &'static str,
        path: &str,
        body: String,
        authorization: Option<&Secret>,
    ) -> Result<Response, String> {
        let login = authorization.map(|login| ("Authorization".to_owned(), login.clone()));
        self.exchange_with(method, path, &body, login.as_slice())
    }

    /// Returns how long `Retry-After` still asks for a pause. Until then, requests fail without being sent.
    pub fn pause(&self) -> StdDuration {
        self.refusal().map(|(pause, _)| pause).unwrap_or_default()
    }

    fn refusal(&self) -> Option<(StdDuration, Response)> {
        let (until, response) = self.refusal.lock().expect("the lock is not poisoned").clone()?;
        Some((until.checked_duration_since(Instant::now())?, response))
    }

    /// Like [`Self::exchange`], with more headers. An `Authorization` among them replaces the configured login.
    pub fn exchange_with(
        &self,
        method: &'static str,
        path: &str,
        body: &str,
        headers: &[Header],
    ) -> Result<Response, String> {
        // One caller's rate limit must not become another's.
        let is_shared = headers.iter().all(|(name, _)| name != "Authorization");
        match self.refusal() {
            Some((pause, response)) if is_shared && pause > RETRY_WINDOW => return Ok(response),
            Some((pause, _)) if is_shared => std::thread::sleep(pause),
            _ => {}
        }
        let started = Instant::now();
        let mut pauses = RETRY_PAUSES_MS.into_iter().map(StdDuration::from_millis);
        loop {
            let mut requested = StdDuration::ZERO;
            let result = self.try_servers(method, path, body, headers, &mut requested);
            match &result {
                Ok(response) if !is_passing(response.status) => return result,
                Ok(response) if is_shared && !requested.is_zero() => {
                    let refusal = (Instant::now() + requested, response.clone());
                    *self.refusal.lock().expect("the lock is not poisoned") = Some(refusal);
                }
                // No server runs there, and starting one takes longer.
                Err(why) if why.contains("refused") => return result,
                _ => {}
            }
            match pauses.next().map(|pause| pause.max(requested)) {
                Some(pause) if started.elapsed() + pause <= RETRY_WINDOW => std::thread::sleep(pause),
                _ => return result,
            }
        }
    }

    /// Sets `pause` to the `Retry-After` of the last response.
    fn try_servers(
        &self,
        method: &'static str,
        path: &str,
        body: &str,
        headers: &[Header],
        pause: &mut StdDuration,
    ) -> Result<Response, String> {
        let has_login = headers.iter().any(|(name, _)| name == "Authorization");
        let mut request = HttpRequest { method, url: String::new(), headers: Vec::new(), body: body.to_owned().into() };
        let first = self.current.load(Ordering::Relaxed);
        let mut result = Err(String::new());
        for index in (first..self.servers.len()).chain(0..first) {
            let server = &self.servers[index];
            request.url = format!("{}{path}", server.url);
            request.headers = vec![("Content-Type".to_owned(), Secret::new(CONTENT_TYPE.to_owned()))];
            request.headers.extend_from_slice(headers);
            if !has_login {
                request.headers.extend_from_slice(&server.login);
            }
            let received = self.http.call_within(&request, self.bypasses_proxy, RESPONSE_BYTES_MAX as u64);
            let requested = received.as_ref().ok().and_then(|response| response.pause);
            *pause = StdDuration::from_micros(requested.map_or(0, |it| it.as_micros())).min(RETRY_AFTER_MAX);
            result = received.map(|response| Response { status: response.code, body: response.body.into() });
            if result.as_ref().is_ok_and(|response| !is_passing(response.status)) {
                self.current.store(index, Ordering::Relaxed);
                break;
            }
        }
        result
    }
}

/// Returns whether an HTTP status tells of trouble that may pass by itself.
pub fn is_passing(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..)
}

/// The reason that a [`RegistryClient`] has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RegistryError {
    /// The registry has given no verdict. A later call may succeed.
    #[error(transparent)]
    Outage(#[from] Outage),
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The record has no schema id, or does not match its schema.
    #[error(transparent)]
    Invalid(#[from] ValueError),
}

/// A client whose calls block until the registry has responded. It does not wait for the end of an outage.
#[derive(Debug)]
pub struct RegistryClient {
    http: Arc<RegistryHttp>,
    client: Client,
    created: Instant,
}

impl RegistryClient {
    pub fn new(http: impl Into<Arc<RegistryHttp>>, expiry: Expiry) -> Self {
        Self { http: http.into(), client: Client::new(expiry), created: Instant::now() }
    }

    pub fn http(&self) -> &Arc<RegistryHttp> {
        &self.http
    }

    /// Returns the schema that answers a query.
    pub fn get(&mut self, query: &Query) -> Result<Arc<Registered>, RegistryError> {
        self.run(|client, now_ms| client.get(query, now_ms))
    }

    /// Decodes a key or value to a value that prints as JSON.
    pub fn decode_json(
        &mut self,
        framed: Framed<'_>,
        style: JsonStyle,
    ) -> Result<(Arc<Registered>, Value), RegistryError> {
        self.run(|client, now_ms| client.decode_json(framed, style, now_ms))
    }

    /// Repeats a call of the client until it needs no more requests.
    pub fn run<T>(&mut self, mut call: impl FnMut(&mut Client, u64) -> Result<T, Miss>) -> Result<T, RegistryError> {
        let elapsed_ms = || u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX);
        let started_ms = elapsed_ms();
        loop {
            match call(&mut self.client, started_ms) {
                Ok(result) => return Ok(result),
                Err(Miss::Send(request)) => self.client.receive(&request, self.http.send(&request), elapsed_ms())?,
                Err(Miss::Refused(refusal)) => return Err(refusal.into()),
                Err(Miss::Invalid(error)) => return Err(error.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ClientProperties, RESPONSE_TIMEOUT, RegistryHttp, SettingsError};

    fn login(url: &str, settings: &[(&str, &str)]) -> Result<Vec<String>, SettingsError> {
        let properties = ClientProperties::default().overlay(settings.iter().copied());
        let http = RegistryHttp::new(url, &properties, RESPONSE_TIMEOUT)?;
        Ok(http.servers[0].login.iter().map(|(name, value)| format!("{name}: {}", value.expose_text())).collect())
    }

    #[test]
    fn cluster_and_pool_are_sent_only_with_the_token() {
        let token = ("bearer.auth.token", "t");
        let cluster = ("bearer.auth.logical.cluster", "lsrc-1");
        let pool = ("schema.registry.bearer.auth.identity.pool.id", "pool-1");
        let sent = |url: &str, settings: &[(&str, &str)]| login(url, settings).expect("valid settings");
        let all = ["Authorization: Bearer t", "target-sr-cluster: lsrc-1", "Confluent-Identity-Pool-Id: pool-1"];
        assert_eq!(sent("http://127.0.0.1", &[token, cluster, pool]), all);
        assert_eq!(sent("http://u:p@127.0.0.1", &[token, cluster, pool]), ["Authorization: Basic dTpw"]);
        assert!(sent("http://127.0.0.1", &[cluster, pool]).is_empty());
    }

    #[test]
    fn invalid_header_value_is_refused() {
        let key = "bearer.auth.logical.cluster";
        assert_eq!(login("http://127.0.0.1", &[(key, "a\nb")]), Err(SettingsError::HeaderValue(key)));
    }
}
