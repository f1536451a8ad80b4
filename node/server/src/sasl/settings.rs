//! The settings of authentication, auditing and connection limits.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use tidelog_sasl::ServerConfig;

use crate::tls::TlsSettings;

/// The reason for refusing a token or a certificate that has the name of the bootstrap user.
pub(crate) const RESERVED_USER: &str =
    "tidelog.bootstrap.user must log in with its password, unless super.users lists it";

/// The SASL settings of one listener.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SaslSettings {
    pub(crate) server: ServerConfig,
    /// Present if the listener offers OAUTHBEARER.
    pub(crate) oauth: Option<OAuthSettings>,
}

/// How bearer tokens are verified (Kafka: `sasl.oauthbearer.*`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OAuthSettings {
    /// The location of the signing keys: an `https:`, `http:` or `file:` URL.
    pub(crate) jwks_url: String,
    pub(crate) issuer: Option<String>,
    /// A token must name at least one of these. If there are none, it must name no audience.
    pub(crate) audiences: Vec<String>,
    /// Turns that check off.
    pub(crate) allows_any_audience: bool,
    /// The claim that holds the user name.
    pub(crate) subject_claim: String,
    /// A user name that no token may have.
    pub(crate) reserved_user: Option<String>,
    pub(crate) clock_skew: Duration,
    /// How often the keys are fetched.
    pub(crate) refresh: Duration,
    /// The stores for the server at `jwks_url`, in place of the public authorities.
    pub(crate) tls: Option<TlsSettings>,
}

impl Default for OAuthSettings {
    fn default() -> Self {
        Self {
            jwks_url: String::new(),
            issuer: None,
            audiences: Vec::new(),
            allows_any_audience: false,
            subject_claim: "sub".to_owned(),
            reserved_user: None,
            clock_skew: Duration::from_secs(30),
            refresh: Duration::from_secs(60 * 60),
            tls: None,
        }
    }
}

/// The settings that all client listeners share.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AccessSettings {
    pub(crate) bootstrap: Option<BootstrapUser>,
    /// The file with the secret from which the salts of unknown users derive.
    pub(crate) decoy_key_file: Option<PathBuf>,
    pub(crate) audit_file: Option<PathBuf>,
    /// Whether a recording may contain SCRAM verifiers.
    pub record_verifiers: bool,
    pub(crate) limits: ConnectionLimits,
}

/// A user whose password comes from a file, and which the cluster does not store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BootstrapUser {
    pub(crate) name: String,
    pub(crate) password_file: PathBuf,
}

/// The limits on client connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionLimits {
    /// Kafka: `max.connections`. The limit on open files may allow fewer.
    pub(crate) max: Option<u32>,
    /// Kafka: `max.connections.per.ip`.
    pub(crate) per_ip: Option<u32>,
    /// Kafka: `max.connections.per.ip.overrides`.
    pub(crate) per_ip_overrides: BTreeMap<IpAddr, u32>,
    /// Kafka: `connection.failed.authentication.delay.ms`.
    pub(crate) failed_login_delay: Duration,
    /// The time in which TLS and SASL must both finish.
    pub(crate) login_timeout: Duration,
    /// The largest frame before a login (Kafka: `sasl.server.max.receive.size`).
    pub(crate) login_frame_bytes: u32,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            max: None,
            per_ip: None,
            per_ip_overrides: BTreeMap::new(),
            failed_login_delay: Duration::from_millis(100),
            login_timeout: Duration::from_secs(10),
            login_frame_bytes: 512 * 1024,
        }
    }
}
