//! The URLs and headers of a server. Both may hold secrets, which must not reach logs or error messages.

use std::cmp::Reverse;
use std::fmt;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use tidelog_spi::json::base64;
use url::Url;

use super::client::{Request, Secret};
use crate::settings::Settings;
use crate::settings::providers::SECRET_BYTES_MIN;

/// A path segment of this length may be a token, as in the URL of a webhook.
const PATH_TOKEN_BYTES_MIN: usize = 8;

/// The addresses of one server or cluster, and the headers of every request to it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    urls: Vec<Url>,
    headers: Vec<(String, Secret)>,
}

/// An invalid URL or header. The message never contains the value.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidEndpoint {
    #[error("{0} is not a valid URL ({1}): use the form http://HOST:PORT/PATH or https://HOST:PORT/PATH")]
    Url(&'static str, String),
    #[error("{0} must not contain a password, because the REST API shows URLs: use the authentication settings")]
    Credentials(&'static str),
    #[error("an HTTP header contains invalid characters: use printable ASCII, as defined by RFC 9110")]
    Header,
    #[error("the HTTP header {0} is configured twice: remove one of the values")]
    DuplicateHeader(String),
    #[error("{0} is set without {1}: set both or neither")]
    HalfOfCredentials(&'static str, &'static str),
}

impl Endpoint {
    /// Validates the `urls` of the setting `key`, and the headers.
    pub(super) fn new(
        key: &'static str,
        urls: &[impl AsRef<str>],
        headers: Vec<(String, Secret)>,
    ) -> Result<Self, InvalidEndpoint> {
        if urls.is_empty() {
            return Err(InvalidEndpoint::Url(key, "it is empty".to_owned()));
        }
        for (nth, (name, Secret(value))) in headers.iter().enumerate() {
            if !is_valid_header(name, value) {
                return Err(InvalidEndpoint::Header);
            }
            let is_single = ["Authorization", "Content-Type"].iter().any(|known| known.eq_ignore_ascii_case(name));
            if is_single && headers[..nth].iter().any(|(other, _)| other.eq_ignore_ascii_case(name)) {
                return Err(InvalidEndpoint::DuplicateHeader(name.clone()));
            }
        }
        let urls = urls.iter().map(|url| parse(key, url.as_ref())).collect::<Result<_, _>>()?;
        Ok(Self { urls, headers })
    }

    pub(super) fn addresses(&self) -> usize {
        self.urls.len()
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.urls.iter().all(|url| url.scheme() == "https")
    }

    /// Builds a request to one of the addresses, with `path` appended to its path.
    pub(super) fn request(&self, address: usize, method: &'static str, path: &[&str], body: Bytes) -> Request {
        let mut url = self.urls[address].clone();
        if !path.is_empty() {
            url.path_segments_mut().expect("an HTTP URL has a path").pop_if_empty().extend(path);
        }
        Request { method, url: url.into(), headers: self.headers.clone(), body }
    }

    /// Hides the parts of the URLs and headers that may be secret, because some servers repeat them in errors.
    pub(super) fn redact(&self, text: &str) -> String {
        let mut secrets = Vec::new();
        for (_, Secret(value)) in self.headers.iter().filter(|(name, _)| !name.eq_ignore_ascii_case("Content-Type")) {
            // The credentials may also appear without their scheme, such as `Bearer`.
            secrets.extend([value.as_str(), value.split_once(' ').map_or("", |(_, credentials)| credentials)]);
        }
        for url in &self.urls {
            secrets.extend(url.path().split('/').filter(|segment| segment.len() >= PATH_TOKEN_BYTES_MIN));
            let parameters = url.query().unwrap_or_default().split('&');
            secrets.extend(parameters.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value)));
        }
        let forms = |secret: &str| [secret.to_owned(), percent_decode_str(secret).decode_utf8_lossy().into_owned()];
        let mut secrets: Vec<String> = secrets.into_iter().flat_map(forms).collect();
        secrets.retain(|secret| secret.len() >= SECRET_BYTES_MIN);
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.urls.iter().map(|url| url.origin().ascii_serialization())).finish()
    }
}

fn parse(key: &'static str, text: &str) -> Result<Url, InvalidEndpoint> {
    let invalid = |why: &str| InvalidEndpoint::Url(key, why.to_owned());
    // The parser would remove or escape these silently.
    if text.contains(|ch: char| ch.is_whitespace() || ch.is_control()) {
        return Err(invalid("it contains whitespace"));
    }
    let mut url = Url::parse(text).map_err(|error| invalid(&error.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(invalid("its scheme is neither http nor https"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(InvalidEndpoint::Credentials(key));
    }
    url.set_fragment(None);
    Ok(url)
}

/// Checks a header against the syntax of RFC 9110.
fn is_valid_header(name: &str, value: &str) -> bool {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte));
    is_name && value.bytes().all(|byte| byte == b'\t' || (b' '..=b'~').contains(&byte))
}

pub(super) fn header(name: &str, value: &str) -> (String, Secret) {
    (name.to_owned(), Secret(value.to_owned()))
}

/// Builds the header for HTTP basic authentication (RFC 7617) from the settings `user` and `password`, if they are set.
pub(super) fn basic_authentication(
    settings: &Settings,
    user: &'static str,
    password: &'static str,
) -> Result<Option<(String, Secret)>, InvalidEndpoint> {
    // An empty password is valid: some services take an API key as the user name.
    let given = settings.all().find(|(key, _)| *key == password).map(|(_, value)| value);
    match (settings.get(user), given) {
        (None, None | Some("")) => Ok(None),
        (Some(user), Some(password)) => {
            Ok(Some(header("Authorization", &format!("Basic {}", base64(format!("{user}:{password}").as_bytes())))))
        }
        (Some(_), None) => Err(InvalidEndpoint::HalfOfCredentials(user, password)),
        (None, Some(_)) => Err(InvalidEndpoint::HalfOfCredentials(password, user)),
    }
}
