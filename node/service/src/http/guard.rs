//! Decides which requests an HTTP port serves. All ports share these rules.
//!
//! A loopback port without a password trusts the programs on this machine, and a browser runs pages from anywhere. The
//! guard therefore refuses requests that a page from another origin makes (CSRF), and requests under a foreign host
//! name that resolves to this machine (DNS rebinding). Clients other than browsers are not affected by the first rule,
//! because they send neither `Sec-Fetch-Site` nor `Origin`.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use hyper::StatusCode;
use subtle::{Choice, ConstantTimeEq as _};
use tidelog_spi::json::base64;

/// The headers of every response. They keep a browser from caching, embedding or executing it.
pub(super) const RESPONSE_HEADERS: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; base-uri 'none'; frame-ancestors 'none'"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// The reason that a request is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("HTTP 401 Unauthorized")]
    Unauthorized,
    #[error("HTTP 403 Forbidden: the host name {0:?} is not allowed on a loopback listener without a password")]
    ForeignHost(String),
    #[error("HTTP 403 Forbidden: a web page of another origin sent this request; use a client such as curl instead")]
    CrossOrigin,
}

impl Refusal {
    pub fn status(&self) -> StatusCode {
        if *self == Self::Unauthorized { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN }
    }

    /// Returns the message with the next step, which is `login_hint` if the request needs a login.
    pub fn with_hint(&self, login_hint: &str) -> String {
        match self {
            Self::Unauthorized => format!("{self}: {login_hint}"),
            Self::ForeignHost(name) => format!("{self}; use localhost, or start tidelog with --http-host {name}"),
            Self::CrossOrigin => self.to_string(),
        }
    }
}

/// The access rules of one listener.
pub struct Guard {
    /// Each `USER:PASSWORD` in base64. If there are any, requests need basic authentication (RFC 7617).
    credentials: Vec<String>,
    /// The names that are allowed besides IP addresses and names without dots. `None` allows every name.
    hosts: Option<Vec<String>>,
}

impl Guard {
    /// Creates the guard of a listener. An unknown `address` is treated as loopback, which has the stricter rules.
    pub fn new(address: Option<SocketAddr>, accounts: Vec<String>, hosts: Vec<String>) -> Self {
        let is_loopback = address.is_none_or(|address| address.ip().to_canonical().is_loopback());
        // A browser does not send the password under a foreign name, so a password makes the host check unnecessary.
        let hosts = (is_loopback && accounts.is_empty()).then_some(hosts);
        Self { credentials: accounts.iter().map(|account| base64(account.as_bytes())).collect(), hosts }
    }

    /// Applies all rules. `header` returns the value of the request header with a lower-case name.
    pub fn admit<'a>(&self, header: impl Fn(&str) -> Option<&'a [u8]>) -> Result<(), Refusal> {
        let text = |name| header(name).map(|value| String::from_utf8_lossy(value.trim_ascii()));
        let host = text("host").unwrap_or_default();
        if !self.allows_host(&host) {
            return Err(Refusal::ForeignHost(host_name(&host).to_owned()));
        }
        let is_same_origin = match (text("sec-fetch-site"), text("origin")) {
            // Another port of this machine is `same-site`, and may belong to any program.
            (Some(site), _) => site == "same-origin" || site == "none",
            // Browsers omit `Sec-Fetch-Site` on plain HTTP to other machines.
            (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(&host)),
            (None, None) => true,
        };
        if !is_same_origin {
            return Err(Refusal::CrossOrigin);
        }
        self.authenticate(header("authorization"))
    }

    /// Whether requests need a password.
    pub fn has_accounts(&self) -> bool {
        !self.credentials.is_empty()
    }

    /// Checks only the `Authorization` header. The time taken does not depend on how much of the password matches.
    pub fn authenticate(&self, authorization: Option<&[u8]>) -> Result<(), Refusal> {
        if !self.has_accounts() {
            return Ok(());
        }
        let (scheme, given) = authorization.and_then(|it| it.split_at_checked("Basic ".len())).unwrap_or_default();
        let matches =
            self.credentials.iter().fold(Choice::from(0), |any, it| any | given.trim_ascii().ct_eq(it.as_bytes()));
        if scheme.eq_ignore_ascii_case(b"Basic ") && matches.into() { Ok(()) } else { Err(Refusal::Unauthorized) }
    }

    fn allows_host(&self, host: &str) -> bool {
        let Some(allowed) = &self.hosts else { return true };
        let name = host_name(host);
        let is_address = name.parse::<Ipv4Addr>().is_ok() || name.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok();
        is_address || !name.contains('.') || allowed.iter().any(|it| host_name(it).eq_ignore_ascii_case(name))
    }
}

/// Removes the port from a `Host` header.
fn host_name(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|it| it.is_ascii_digit())).map_or(host, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guard(address: &str, account: Option<&str>) -> Guard {
        Guard::new(address.parse().ok(), Vec::from_iter(account.map(str::to_owned)), vec!["connect.example".to_owned()])
    }

    fn admit(guard: &Guard, headers: &[(&str, &str)]) -> Result<(), Refusal> {
        guard.admit(|name| headers.iter().find(|header| header.0 == name).map(|header| header.1.as_bytes()))
    }

    #[test]
    fn open_loopback_listener_allows_only_names_that_a_web_page_cannot_own() {
        let open = guard("127.0.0.1:1", None);
        for host in ["", "localhost:1", "worker", "127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]", "Connect.Example:80"]
        {
            assert_eq!(admit(&open, &[("host", host)]), Ok(()), "{host}");
        }
        for host in ["page.example", "127.0.0.1.page.example", "localhost.page.example", "connect.example.net", "tld."]
        {
            assert_eq!(admit(&open, &[("host", &format!("{host}:1"))]), Err(Refusal::ForeignHost(host.to_owned())));
        }
        assert_eq!(admit(&guard("0.0.0.0:1", None), &[("host", "any.example")]), Ok(()));
    }

    #[test]
    fn requests_from_pages_of_other_origins_are_refused() {
        let open = guard("0.0.0.0:1", None);
        let from = |name, value| admit(&open, &[("host", "localhost:1"), (name, value)]).is_ok();
        let sites = ["same-origin", "none", "same-site", "cross-site"];
        assert_eq!(sites.map(|site| from("sec-fetch-site", site)), [true, true, false, false]);
        let origins = ["http://localhost:1", "http://localhost:2", "http://page.example", "null"];
        assert_eq!(origins.map(|origin| from("origin", origin)), [true, false, false, false]);
    }

    #[test]
    fn password_is_required_and_replaces_the_host_check() {
        let locked = guard("127.0.0.1:1", Some("a:b"));
        let with = |value| admit(&locked, &[("host", "any.example"), ("authorization", value)]).is_ok();
        let values = ["Basic YTpi", "basic  YTpi", "Basic YTpj", "Basic YTpiYg==", "Token YTpi", ""];
        assert_eq!(values.map(with), [true, true, false, false, false, false]);
        assert_eq!(admit(&locked, &[]), Err(Refusal::Unauthorized));
        let forged = [("authorization", "Basic YTpi"), ("sec-fetch-site", "cross-site")];
        assert_eq!(admit(&locked, &forged), Err(Refusal::CrossOrigin));
    }
}
