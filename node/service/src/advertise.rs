//! Parses and prints `HOST:PORT` addresses.

use tidelog_config::address::strip_listener_name;

/// A host and port that clients connect to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advertise {
    /// A host name or IP address. An IPv6 address has no brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Advertise {
    /// Parses `HOST:PORT`, with an IPv6 address in brackets. Ignores a listener name such as `PLAINTEXT://`. Rejects
    /// port 0 and wildcard addresses.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = strip_listener_name(text).map_err(|error| error.to_string())?;
        let usage = "expected HOST:PORT, for example broker1.example.com:9092";
        let (host, port) = text.rsplit_once(':').ok_or(usage)?;
        let bare = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']').ok_or(usage)?,
            None if host.contains(':') => return Err(format!("an IPv6 address needs brackets: [{host}]:{port}")),
            None => host,
        };
        let port: u16 = port.parse().map_err(|_| format!("invalid port `{port}`: {usage}"))?;
        if bare.is_empty() || bare.chars().any(char::is_whitespace) || port == 0 {
            return Err(usage.to_owned());
        }
        if bare.parse().is_ok_and(|address: std::net::IpAddr| address.is_unspecified()) {
            return Err(format!("cannot connect to {bare}, which is a wildcard address: {usage}"));
        }
        Ok(Self { host: bare.to_owned(), port })
    }
}

impl std::fmt::Display for Advertise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}
