//! The path or URL of an index or an archive, and the rules for downloading it.
//!
//! A checksum is only as trustworthy as the index that states it, so downloads use HTTPS. Plain HTTP is accepted on
//! request, or for a loopback address that the user or another loopback server has named.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;

use tidelog_protocol::time::Duration;
use url::{Host, Url};

use crate::web::UreqClient;

const REDIRECTS_MAX: usize = 5;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason that a location cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    #[error("invalid URL ({0}): use a path, or a URL that starts with https://")]
    Invalid(String),
    #[error("{0} uses plain HTTP, which anyone on the network can alter: use https://, or pass --allow-http")]
    Insecure(String),
    #[error("could not read {0} ({1}): check the path and its permissions")]
    Unreadable(String, io::Error),
    #[error("{0}; check the URL and the network")]
    Request(String),
    #[error("{0} returned HTTP {1}: check the URL")]
    Status(String, u16),
    #[error("{0} redirects more than {REDIRECTS_MAX} times: check the URL")]
    Redirects(String),
}

/// A local file, or an HTTP or HTTPS URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Location {
    Path(PathBuf),
    Url(Url),
}

impl Location {
    /// Parses a path, or a `file`, `http` or `https` URL.
    pub fn parse(text: &str) -> Result<Self, LocationError> {
        if !text.contains("://") {
            return Ok(Self::Path(text.into()));
        }
        let url = Url::parse(text).map_err(|error| LocationError::Invalid(error.to_string()))?;
        if url.scheme() != "file" {
            return web_url(url).map(Self::Url);
        }
        url.to_file_path().map(Self::Path).map_err(|()| LocationError::Invalid("a file URL names a host".to_owned()))
    }

    /// Resolves a reference in the document at this location. A document on a server cannot name a local file.
    pub fn join(&self, reference: &str, allow_http: bool) -> Result<Self, LocationError> {
        match (self, Self::parse(reference)) {
            (Self::Url(base), _) => follow(base, reference, allow_http).map(Self::Url),
            (Self::Path(file), Ok(Self::Path(path))) => Ok(Self::Path(file.with_file_name("").join(path))),
            (Self::Path(_), other) => other,
        }
    }

    /// Starts to read. Returns the location after any redirects too.
    pub fn open(&self, allow_http: bool) -> Result<(Box<dyn Read>, Self), LocationError> {
        let mut url = match self {
            Self::Url(url) if url.scheme() == "https" || is_loopback(url) || allow_http => url.clone(),
            Self::Url(url) => return Err(LocationError::Insecure(shown(url))),
            Self::Path(path) => {
                let file = File::open(path).map_err(|error| LocationError::Unreadable(self.to_string(), error))?;
                return Ok((Box::new(file), self.clone()));
            }
        };
        let client = UreqClient::new(CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
        for _ in 0..=REDIRECTS_MAX {
            url.set_fragment(None);
            // A proxy would carry the plain request over the network.
            let download = client.download(url.as_str(), is_loopback(&url)).map_err(LocationError::Request)?;
            match (download.code, download.location) {
                (200, _) => return Ok((download.body, Self::Url(url))),
                (301..=303 | 307 | 308, Some(location)) => url = follow(&url, &location, allow_http)?,
                (code, _) => return Err(LocationError::Status(shown(&url), code)),
            }
        }
        Err(LocationError::Redirects(self.to_string()))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Url(url) => f.write_str(&shown(url)),
        }
    }
}

/// Returns a URL without its credentials and query, which may hold a token.
fn shown(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}

fn web_url(url: Url) -> Result<Url, LocationError> {
    match url.scheme() {
        "http" | "https" => Ok(url),
        other => Err(LocationError::Invalid(format!("the scheme {other} is not allowed"))),
    }
}

/// Resolves a reference or redirect that the server at `base` has sent.
fn follow(base: &Url, reference: &str, allow_http: bool) -> Result<Url, LocationError> {
    let url = web_url(base.join(reference).map_err(|error| LocationError::Invalid(error.to_string()))?)?;
    let is_allowed = url.scheme() == "https" || allow_http || (is_loopback(base) && is_loopback(&url));
    if is_allowed { Ok(url) } else { Err(LocationError::Insecure(shown(&url))) }
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(base: &str, reference: &str, allow_http: bool) -> String {
        let joined = Location::parse(base).and_then(|base| base.join(reference, allow_http));
        joined.map_or_else(|error| error.to_string(), |location| location.to_string())
    }

    #[test]
    fn references_resolve_against_the_index() {
        for (base, reference, expected) in [
            ("hub/index.json", "a/b.tar.gz", "hub/a/b.tar.gz"),
            ("index.json", "b.tar.gz", "b.tar.gz"),
            ("file:///hub/index.json", "https://b.example/b.tar.gz", "https://b.example/b.tar.gz"),
            ("https://user:secret@a.example/x/index.json?token", "../b.tar.gz?token", "https://a.example/b.tar.gz"),
            ("https://a.example/index.json", "/tmp/b.tar.gz", "https://a.example/tmp/b.tar.gz"),
            ("http://[::1]:1/index.json", "http://localhost:2/b", "http://localhost:2/b"),
        ] {
            assert_eq!(join(base, reference, false), expected);
        }
    }

    #[test]
    fn server_cannot_name_a_local_file_or_switch_to_plain_http() {
        let remote = "https://a.example/index.json";
        assert!(join(remote, "file:///tmp/b.tar.gz", true).contains("the scheme file is not allowed"));
        for (base, reference) in
            [(remote, "http://a.example/b"), (remote, "http://127.0.0.1/b"), ("http://localhost", "http://a.example/b")]
        {
            assert!(join(base, reference, false).contains("--allow-http"), "{base} to {reference}");
            assert_eq!(join(base, reference, true), reference);
        }
    }

    #[test]
    fn only_literal_loopback_hosts_count_as_loopback() {
        let check = |url: &str| is_loopback(&Url::parse(url).expect("a URL"));
        assert!(check("http://127.0.0.2") && check("http://LOCALHOST:1") && check("http://[::1]"));
        assert!(!check("http://localhost.example") && !check("http://127.0.0.1@a.example"));
    }
}
