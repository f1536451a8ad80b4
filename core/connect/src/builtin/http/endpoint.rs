//! The URLs and headers of a server. Both may hold secrets, which must not reach logs or error messages.

use std::cmp::Reverse;
use std::fmt;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use tidelog_config::{ConfigError, Reader};
use tidelog_spi::json::base64;
use url::Url;

use crate::collections::SharedSort;
use crate::settings::providers::SECRET_BYTES_MIN;
use tidelog_config::Secret;
use tidelog_rest::Request;

/// A path segment of this length may be a token, as in the URL of a webhook.
const PATH_TOKEN_BYTES_MIN: usize = 8;

/// The addresses of one server or cluster, and the headers of every request to it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    urls: Vec<Url>,
    headers: Vec<(String, Secret)>,
}

impl Endpoint {
    /// Validates the `urls` of the setting `key`, and the headers, each of which comes with the key of its setting. The
    /// errors never contain a value.
    pub(super) fn read(settings: &Reader<'_>, key: &str, urls: &[impl AsRef<str>], headers: Vec<Header>) -> Self {
        if urls.is_empty() {
            settings.report(invalid_url(key, "it is empty"));
        }
        for (nth, (key, (name, value))) in headers.iter().enumerate() {
            let is_single = ["Authorization", "Content-Type"].iter().any(|known| known.eq_ignore_ascii_case(name));
            if !is_valid_header(name, &value.expose_text()) {
                let hint = "use printable ASCII, as defined by RFC 9110";
                settings.fail(key, format!("an HTTP header contains invalid characters: {hint}"));
            } else if is_single && headers[..nth].iter().any(|(_, (other, _))| other.eq_ignore_ascii_case(name)) {
                settings.fail(key, format!("the HTTP header {name} is configured twice: remove one of the values"));
            }
        }
        let urls = urls.iter().filter_map(|url| settings.ok(parse(key, url.as_ref()))).collect();
        Self { urls, headers: headers.into_iter().map(|(_, header)| header).collect() }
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
        let headers = self.headers.iter().filter(|(name, _)| !name.eq_ignore_ascii_case("Content-Type"));
        let values: Vec<_> = headers.map(|(_, value)| value.expose_text()).collect();
        let mut secrets = Vec::new();
        for value in &values {
            // The credentials may also appear without their scheme, such as `Bearer`.
            secrets.extend([value.as_ref(), value.split_once(' ').map_or("", |(_, credentials)| credentials)]);
        }
        for url in &self.urls {
            secrets.extend(url.path().split('/').filter(|segment| segment.len() >= PATH_TOKEN_BYTES_MIN));
            let parameters = url.query().unwrap_or_default().split('&');
            secrets.extend(parameters.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value)));
        }
        let forms = |secret: &str| [secret.to_owned(), percent_decode_str(secret).decode_utf8_lossy().into_owned()];
        let mut secrets: Vec<String> = secrets.into_iter().flat_map(forms).collect();
        secrets.retain(|secret| secret.len() >= SECRET_BYTES_MIN);
        secrets.shared_sort_by_key(|secret| Reverse(secret.len()));
        secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.urls.iter().map(|url| url.origin().ascii_serialization())).finish()
    }
}

fn invalid_url(key: &str, why: &str) -> ConfigError {
    let hint = "use the form http://HOST:PORT/PATH or https://HOST:PORT/PATH";
    ConfigError::new(key, format!("{key} is not a valid URL ({why}): {hint}"))
}

fn parse(key: &str, text: &str) -> Result<Url, ConfigError> {
    let invalid = |why: &str| invalid_url(key, why);
    // The parser would remove or escape these silently.
    if text.contains(|ch: char| ch.is_whitespace() || ch.is_control()) {
        return Err(invalid("it contains whitespace"));
    }
    let mut url = Url::parse(text).map_err(|error| invalid(&error.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(invalid("its scheme is neither http nor https"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        let why = "must not contain a password, because the REST API shows URLs: use the authentication settings";
        return Err(ConfigError::new(key, format!("{key} {why}")));
    }
    url.set_fragment(None);
    Ok(url)
}

/// Checks a header against the syntax of RFC 9110.
fn is_valid_header(name: &str, value: &str) -> bool {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte));
    is_name && value.bytes().all(|byte| byte == b'\t' || (b' '..=b'~').contains(&byte))
}

/// The key of a setting, and the name and value of the header that it configures.
pub(super) type Header = (&'static str, (String, Secret));

pub(super) fn header(name: &str, value: &str) -> (String, Secret) {
    (name.to_owned(), Secret::new(value.to_owned()))
}

/// Builds the header for HTTP basic authentication (RFC 7617) from the settings `user` and `password`, if they are set.
pub(super) fn basic_authentication(
    settings: &Reader<'_>,
    user: &'static str,
    password: &'static str,
) -> Option<Header> {
    // An empty password is valid: some services take an API key as the user name.
    let (set, missing) = match (settings.get(user), settings.exact(password)) {
        (None, None | Some("")) => return None,
        (Some(name), Some(word)) => {
            return Some((
                user,
                header("Authorization", &format!("Basic {}", base64(format!("{name}:{word}").as_bytes()))),
            ));
        }
        (Some(_), None) => (user, password),
        (None, Some(_)) => (password, user),
    };
    settings.fail(set, format!("{set} is set without {missing}: set both or neither"));
    None
}
