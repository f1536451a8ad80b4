//! The settings of every remote store: its address, TLS, a proxy and retries.

use std::time::Duration;

use object_store::RetryConfig;
use tidelog_connectors_common::settings::{ConfigError, Reader, password, string};
use tidelog_connectors_common::status;
use tidelog_connectors_common::tls::{self, TlsSettings};
use tidelog_http::{Client, Proxies};
use tidelog_sdk::{Key, Result};
use tidelog_store::transport::Transport;
use url::Url;

use crate::names;
use crate::store::OBJECT_BYTES_MAX;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Network {
    tls: TlsSettings,
    proxies: Option<Proxies>,
}

/// Parses an HTTP URL. The error does not quote it, because it may contain a secret.
pub(super) fn parse_url(key: &str, text: &str) -> Result<Url, ConfigError> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.query().or(url.fragment()).is_none()
            && url.as_str().parse::<tidelog_http::http::Uri>().is_ok()
    };
    let invalid = || ConfigError::new(key, "use the form http[s]://HOST[:PORT][/PATH], without a login or a query");
    Url::parse(text).ok().filter(is_plain).ok_or_else(invalid)
}

pub(super) fn endpoint(config: &Reader<'_>) -> Option<Url> {
    config.get("store.url").and_then(|text| config.ok(parse_url("store.url", text)))
}

/// A few quick retries hide a throttled request. After them the task restarts, and its status shows the cause.
pub(super) fn retries() -> RetryConfig {
    RetryConfig { max_retries: 4, retry_timeout: Duration::from_secs(10), ..RetryConfig::default() }
}

impl Network {
    /// Returns a store's own keys, followed by those of its connection.
    pub(super) fn keys(prefix: &str, mut keys: Vec<Key>) -> Vec<Key> {
        keys.extend([
            string("store.url", "The address of the store if it is not the default, such as http://127.0.0.1:8333."),
            string(&format!("{prefix}proxy.url"), "An HTTP proxy, instead of the one in the environment."),
            string(&format!("{prefix}proxy.user"), "The user for the proxy."),
            password(&format!("{prefix}proxy.password"), "The password for the proxy."),
        ]);
        keys.extend(tls::keys("store."));
        keys
    }

    pub(super) fn read(config: &Reader<'_>, prefix: &str) -> Self {
        let setting = |name| config.get(&format!("{prefix}proxy.{name}"));
        let proxy = |text| {
            let mut url = Url::parse(text).ok()?;
            if let Some(user) = setting("user") {
                url.set_username(&names::escape(user)).ok()?;
                url.set_password(setting("password").map(names::escape).as_deref()).ok()?;
            }
            let login = url.authority().rsplit_once('@').map(|(login, _)| format!("{login}@")).unwrap_or_default();
            Proxies::all(&format!("{}://{login}{}:{}", url.scheme(), url.host()?, url.port_or_known_default()?))
        };
        let invalid = || ConfigError::new(format!("{prefix}proxy.url"), "use the form http://HOST:PORT");
        let proxies = setting("url").and_then(|text| config.ok(proxy(text).ok_or_else(invalid)));
        Self { tls: tls::read(config, "store."), proxies }
    }

    pub(super) fn open(self, endpoint: Option<&Url>) -> Result<Transport> {
        let host = endpoint.and_then(Url::host_str).map(str::to_owned);
        let proxies = self.proxies.unwrap_or_else(Proxies::from_env);
        let client = Client::new(proxies, &tls::client(&self.tls)?.into(), CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
        // One call of a connector may need thousands of requests, or a long one.
        Ok(Transport::new(client, host, OBJECT_BYTES_MAX, status::restart_call_timeout))
    }
}
