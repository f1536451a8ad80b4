//! The address, the login and the TLS settings of a connection.

use std::str::FromStr;
use std::time::Duration;

/// Whether to use TLS and what to verify, as in libpq's `sslmode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// TLS only if the server requires it.
    Allow,
    /// TLS if the server accepts it.
    #[default]
    Prefer,
    /// Always TLS. With a root certificate, this is the same as `VerifyCa`.
    Require,
    /// The server's certificate must be trusted.
    VerifyCa,
    /// The server's certificate must be trusted and name the host.
    VerifyFull,
}

impl FromStr for SslMode {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name.to_ascii_lowercase().as_str() {
            "disable" => Ok(Self::Disable),
            "allow" => Ok(Self::Allow),
            "prefer" => Ok(Self::Prefer),
            "require" => Ok(Self::Require),
            "verify-ca" => Ok(Self::VerifyCa),
            "verify-full" => Ok(Self::VerifyFull),
            _ => {
                Err(format!("unknown sslmode {name:?}: use disable, allow, prefer, require, verify-ca or verify-full"))
            }
        }
    }
}

/// Which of several servers to use, as in the JDBC driver's `targetServerType`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ServerType {
    /// Only a server that accepts writes.
    Primary,
    /// Only a standby.
    Standby,
    /// A standby only if no primary responds.
    #[default]
    PreferPrimary,
    /// A primary only if no standby responds.
    PreferStandby,
}

impl ServerType {
    /// The driver's names. `any` prefers the primary, on which a sink can write and a source does not lag.
    pub const NAMES: &[(&str, Self)] = &[
        ("any", Self::PreferPrimary),
        ("primary", Self::Primary),
        ("master", Self::Primary),
        ("secondary", Self::Standby),
        ("slave", Self::Standby),
        ("preferPrimary", Self::PreferPrimary),
        ("preferSecondary", Self::PreferStandby),
        ("preferSlave", Self::PreferStandby),
    ];
}

/// Whether a SCRAM login is bound to the server's certificate, so that a server in the middle cannot relay it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ChannelBinding {
    /// Never.
    #[default]
    Disable,
    /// If the server supports it.
    Prefer,
    /// Any other login is refused.
    Require,
}

impl ChannelBinding {
    /// The names in libpq and in the JDBC driver.
    pub const NAMES: &[(&str, Self)] =
        &[("disable", Self::Disable), ("prefer", Self::Prefer), ("require", Self::Require)];
}

/// How to connect. It has no `Debug` form, because it contains passwords.
#[derive(Clone, Default)]
pub struct Options {
    /// A name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The hosts and ports to try after the first.
    pub other_servers: Vec<(String, u16)>,
    /// Which of the servers to use.
    pub server_type: ServerType,
    /// Whether to bind the login to the TLS session.
    pub channel_binding: ChannelBinding,
    /// The role to log in as.
    pub user: String,
    /// The role's password.
    pub password: Option<String>,
    /// The database's name.
    pub database: String,
    /// Whether to use TLS.
    pub ssl_mode: SslMode,
    /// The file of trusted certificates, instead of the system's.
    pub ssl_root_cert: Option<String>,
    /// The file of the client's certificate, unless `ssl_key` contains it.
    pub ssl_cert: Option<String>,
    /// The file of the client's key.
    pub ssl_key: Option<String>,
    /// The password of `ssl_key`.
    pub ssl_password: Option<String>,
    /// Further startup parameters. The client encoding is always UTF-8.
    pub parameters: Vec<(String, String)>,
    /// The limit on connecting and on each step of the login. It must not be zero.
    pub connect_timeout: Duration,
    /// The limit on each later read and write. It must not be zero.
    pub timeout: Duration,
}
