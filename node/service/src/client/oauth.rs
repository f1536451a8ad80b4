//! Obtains tokens for OAUTHBEARER: from a file, or with the client credentials grant (RFC 6749, section 4.4).

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use percent_encoding::percent_decode_str;
use serde_json::Value as Json;
use tidelog_protocol::security::Secret;
use tidelog_protocol::time;
use tidelog_rest::{Request, encoded};
use tidelog_spi::json::base64;

use crate::text_file;
use crate::tls::{ClientTls, TlsSettings};
use crate::web::UreqClient;

const TIMEOUT: time::Duration = time::Duration::from_secs(5);
/// How long a failure is reused, so that many connections cannot flood the endpoint.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// The assumed lifetime of a token whose response has no `expires_in`.
const DEFAULT_LIFETIME_SECONDS: u64 = 10;
const LIFETIME_SECONDS_MAX: u64 = 24 * 3_600;

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("could not obtain an OAuth token: {0}")]
    Rejected(String),
    /// A later attempt may succeed.
    #[error("could not obtain an OAuth token: {0}")]
    Unavailable(String),
}

pub(super) struct ClientCredentials {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) scope: Option<String>,
    /// Whether to percent-encode the id and the secret. The RFC asks for it, but Kafka's clients do not by default.
    pub(super) is_url_encoded: bool,
}

pub(super) enum TokenSource {
    /// A file that is read for each login, so that another program can renew it.
    File(PathBuf),
    Endpoint(Box<Endpoint>),
}

pub(super) struct Endpoint {
    http: UreqClient,
    request: Request,
    cache: Mutex<Cache>,
}

/// A token and its expiry.
type Fetched = Result<(Secret, Instant), TokenError>;

/// The latest result, and the time until which it is reused.
#[derive(Default)]
struct Cache(Option<(Fetched, Instant)>);

impl TokenSource {
    /// `path` is the part of a URL after `file:`.
    pub(super) fn file(path: &str) -> Self {
        Self::File(percent_decode_str(path.strip_prefix("//").unwrap_or(path)).decode_utf8_lossy().as_ref().into())
    }

    pub(super) fn endpoint(url: &str, client: &ClientCredentials, tls: Option<&TlsSettings>) -> Result<Self, String> {
        let trust = tls.map(ClientTls::load);
        let account =
            [&client.id, &client.secret].map(|it| if client.is_url_encoded { encoded(it) } else { it.clone() });
        let headers = [
            ("Accept", "application/json".to_owned()),
            ("Authorization", format!("Basic {}", base64(account.join(":").as_bytes()))),
            ("Content-Type", "application/x-www-form-urlencoded".to_owned()),
        ];
        let scope = client.scope.as_ref().map(|scope| format!("&scope={}", encoded(scope))).unwrap_or_default();
        let request = Request {
            method: "POST",
            url: url.to_owned(),
            headers: headers.map(|(name, value)| (name.to_owned(), Secret::new(value))).into(),
            body: format!("grant_type=client_credentials{scope}").into(),
        };
        let http = UreqClient::with_optional_tls(trust.transpose()?, TIMEOUT, TIMEOUT);
        Ok(Self::Endpoint(Box::new(Endpoint { http, request, cache: Mutex::default() })))
    }

    /// Returns a current token. It may block.
    pub(super) fn get(&self) -> Result<Secret, TokenError> {
        match self {
            Self::File(path) => text_file::read_password(path).map_err(|it| TokenError::Unavailable(it.to_string())),
            Self::Endpoint(it) => {
                it.cache.lock().unwrap_or_else(PoisonError::into_inner).get(Instant::now, || it.fetch())
            }
        }
    }
}

impl Cache {
    /// Fetches a token once half of the previous one's lifetime has passed, which is before any connection renews its
    /// session. While the endpoint is unavailable, the previous token is used until it expires.
    fn get(&mut self, now: impl Fn() -> Instant, fetch: impl FnOnce() -> Fetched) -> Result<Secret, TokenError> {
        let entry = match self.0.take() {
            Some(entry) if now() < entry.1 => entry,
            old => match (fetch(), old) {
                (Ok((token, expiry)), _) => (Ok((token, expiry)), now() + (expiry - now()) / 2),
                (Err(TokenError::Unavailable(_)), Some((Ok(old), _))) if now() + 2 * RETRY_AFTER < old.1 => {
                    (Ok(old), now() + RETRY_AFTER)
                }
                (error, _) => (error, now() + RETRY_AFTER),
            },
        };
        self.0.insert(entry).0.clone().map(|(token, _)| token)
    }
}

impl Endpoint {
    fn fetch(&self) -> Fetched {
        let sent = Instant::now();
        let response = self.http.call(&self.request, false).map_err(TokenError::Unavailable)?;
        let body: Json = serde_json::from_slice(&response.body).unwrap_or_default();
        // Only the error code is shown, because a description may repeat the request.
        let code = body["error"].as_str().map(|code| format!(" ({code:.40})")).unwrap_or_default();
        let status = format!("the token endpoint returned HTTP {}{code}", response.code);
        match (response.code, body["access_token"].as_str().or(body["id_token"].as_str())) {
            (200..300, Some(token)) => {
                let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
                let seconds = seconds.unwrap_or(DEFAULT_LIFETIME_SECONDS).min(LIFETIME_SECONDS_MAX);
                Ok((Secret::new(token), sent + Duration::from_secs(seconds)))
            }
            (408 | 429 | 500.., _) => Err(TokenError::Unavailable(status)),
            (400..=403, _) => Err(TokenError::Rejected(format!("{status}: check the client id, secret and scope"))),
            _ => Err(TokenError::Rejected(format!("{status} without an access_token: check its URL"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_renewed_at_half_its_lifetime_and_outlasts_an_outage_until_it_expires() {
        let (start, mut cache) = (Instant::now(), Cache::default());
        let mut get = |second, issued: Option<&str>| {
            let now = start + Duration::from_secs(second);
            let fetched = issued.map(|token| (Secret::new(token), now + Duration::from_secs(100)));
            cache.get(|| now, || fetched.ok_or(TokenError::Unavailable(String::new()))).ok()
        };
        let tokens = [get(0, Some("a")), get(49, Some("b")), get(50, Some("c")), get(120, None), get(150, None)];
        assert_eq!(tokens, [Some("a"), Some("a"), Some("c"), Some("c"), None].map(|it| it.map(Secret::new)));
    }
}
