//! Reads the settings for authentication, TLS, proxies and timeouts.

use std::time::Duration;

use tidelog_connectors_common::settings::{Reader, boolean, long, password, string};
use tidelog_connectors_common::tls::{self, TlsSettings, Verification};
use tidelog_http::Proxies;
use tidelog_http::http::{HeaderMap, Method, header};
use tidelog_sdk::{Key, Result};

use super::{TIMEOUT_MAX, request};
use crate::client::{Auth, Client, basic};
use crate::oauth::OAuth;
use crate::request::{Request, header_value, parse_url};
use crate::template::url_encode;

/// The keys whose names differ between the classes.
pub(super) struct ConnectionKeys {
    pub(super) auth_type: &'static str,
    pub(super) user: &'static str,
    pub(super) password: &'static str,
    pub(super) connect_timeout: &'static str,
    pub(super) response_timeout: &'static str,
    pub(super) proxy_host: &'static str,
    pub(super) proxy_port: &'static str,
    pub(super) proxy_user: &'static str,
    pub(super) proxy_password: &'static str,
    pub(super) tls_aliases: &'static [(&'static str, &'static str)],
}

pub(crate) struct Connection {
    auth: Auth,
    tls: TlsSettings,
    proxies: Proxies,
    connect_timeout: Duration,
    response_timeout: Duration,
}

#[derive(Clone, Copy)]
enum AuthType {
    None,
    Basic,
    Bearer,
    OAuth,
}

const AUTH_TYPES: &[(&str, AuthType)] =
    &[("None", AuthType::None), ("Basic", AuthType::Basic), ("Bearer", AuthType::Bearer), ("OAuth2", AuthType::OAuth)];

pub(super) fn keys() -> impl Iterator<Item = Key> {
    let keys = [
        password("bearer.token", "The token for Bearer authentication."),
        string(
            "oauth2.token.url",
            "The URL of the token endpoint. A token is renewed before it expires, and after status 401.",
        ),
        string("oauth2.client.id", "The OAuth client id."),
        password("oauth2.client.secret", "The OAuth client secret."),
        string("oauth2.client.scope", "The scopes to request, separated by spaces."),
        string("oauth2.client.audience", "The audience to request."),
        string(
            "oauth2.client.auth.mode",
            "header sends the id and the secret as Basic credentials, and url as a form.",
        )
        .default_value("header"),
        password("oauth2.client.headers", "More headers for the token endpoint, as NAME: VALUE."),
        string("oauth2.client.header.separator", "The separator in oauth2.client.headers.").default_value("|"),
        string("oauth2.token.property", "The field of the response that has the token.").default_value("access_token"),
        boolean("https.host.verifier.enabled", true, "Whether the server's certificate must have its name."),
    ];
    keys.into_iter().chain(tls::keys("https."))
}

impl ConnectionKeys {
    pub(super) fn keys(&self) -> [Key; 9] {
        [
            string(self.auth_type, "None, Basic, Bearer or OAuth2.").default_value("None"),
            string(self.user, "The user for Basic authentication."),
            password(self.password, "The password for Basic authentication."),
            long(self.connect_timeout, 30_000, "The connection timeout in milliseconds."),
            long(self.response_timeout, 30_000, "The most milliseconds that a response may take to begin, or pause."),
            string(self.proxy_host, "The HTTP proxy, instead of the one in the worker's environment."),
            long(self.proxy_port, 3128, "The port of the proxy."),
            string(self.proxy_user, "The user for the proxy."),
            password(self.proxy_password, "The password for the proxy."),
        ]
    }

    pub(super) fn read(&self, config: &Reader<'_>) -> Connection {
        let text = |key| config.get(key).unwrap_or_default();
        let header = |key, value: String| config.ok_at(key, header_value(&value)).map_or(Auth::None, Auth::Header);
        let auth = match config.choice(self.auth_type, AUTH_TYPES) {
            AuthType::None => Auth::None,
            AuthType::Basic => header(self.user, basic(text(self.user), text(self.password))),
            AuthType::Bearer => header("bearer.token", format!("Bearer {}", config.required("bearer.token"))),
            AuthType::OAuth => oauth(config).map_or(Auth::None, |oauth| Auth::ClientCredentials(Box::new(oauth))),
        };
        let mut tls = tls::read_with_aliases(config, "https.", self.tls_aliases);
        if !config.flag("https.host.verifier.enabled") {
            tls.verification = Verification::Chain;
        }
        // In the Java clients, 0 means no timeout.
        let limited = |millis| if millis == 0 { TIMEOUT_MAX } else { Duration::from_millis(millis).min(TIMEOUT_MAX) };
        let timeout = |key| limited(config.number(key, 0..=u64::MAX));
        let (connect_timeout, response_timeout) = (timeout(self.connect_timeout), timeout(self.response_timeout));
        Connection { auth, tls, proxies: self.proxies(config), connect_timeout, response_timeout }
    }

    fn proxies(&self, config: &Reader<'_>) -> Proxies {
        let Some(host) = config.get(self.proxy_host) else { return Proxies::from_env() };
        let password = url_encode(config.get(self.proxy_password).unwrap_or_default());
        let login = config.get(self.proxy_user).map(|user| format!("{}:{password}@", url_encode(user)));
        let port = config.number(self.proxy_port, 1..=u16::MAX);
        let proxies = Proxies::all(&format!("http://{}{host}:{port}", login.unwrap_or_default()));
        let proxies = proxies.filter(|_| !host.contains('/')).ok_or("must be a host name");
        config.ok_at(self.proxy_host, proxies).unwrap_or_else(Proxies::from_env)
    }
}

fn oauth(config: &Reader<'_>) -> Option<OAuth> {
    let url = config.ok_at("oauth2.token.url", parse_url(config.required("oauth2.token.url")));
    // Both are form-encoded in the header too (RFC 6749, section 2.3.1).
    let id = url_encode(config.required("oauth2.client.id"));
    let secret = url_encode(config.required("oauth2.client.secret"));
    let mut body = "grant_type=client_credentials".to_owned();
    let mut pairs = vec![
        (header::ACCEPT, "application/json".to_owned()),
        (header::CONTENT_TYPE, "application/x-www-form-urlencoded".to_owned()),
    ];
    if config.choice("oauth2.client.auth.mode", &[("header", true), ("url", false)]) {
        pairs.push((header::AUTHORIZATION, basic(&id, &secret)));
    } else {
        body += &format!("&client_id={id}&client_secret={secret}");
    }
    for name in ["scope", "audience"] {
        body.extend(config.get(&format!("oauth2.client.{name}")).map(|it| format!("&{name}={}", url_encode(it))));
    }
    pairs.extend(request::headers(config, "oauth2.client.headers", config.required("oauth2.client.header.separator")));
    let property = config.required("oauth2.token.property").to_owned();
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        headers.insert(name, config.ok_at("oauth2.client.headers", header_value(&value))?);
    }
    Some(OAuth::new(Request { method: Method::POST, url: url?, headers, body }, property))
}

impl Connection {
    /// Loads the key store and the trust store.
    pub(crate) fn into_client(self) -> Result<Client> {
        let tls = tls::client(&self.tls)?.into();
        let http = tidelog_http::Client::new(self.proxies, &tls, self.connect_timeout, self.response_timeout);
        Ok(Client { http, auth: self.auth })
    }
}
