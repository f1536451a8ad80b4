//! TLS for listeners and clients, configured with Kafka's `ssl.*` settings.
//!
//! [`TlsSettings`] holds the validated settings. [`ServerTls`] and [`ClientTls`] load the stores that they name, and
//! reload them when the files change. Simulated machines have no TLS: there, both types have no values.

mod https;
mod peer;
mod watched;

#[cfg(not(madsim))]
mod endpoint;
#[cfg(not(madsim))]
mod error;
#[cfg(not(madsim))]
mod mapping;
#[cfg(madsim)]
#[path = "../simulated/tls.rs"]
mod simulated;
#[cfg(not(madsim))]
mod stores;
#[cfg(not(madsim))]
mod stream;

#[cfg(not(madsim))]
pub use tidelog_tls::{CERT_FILE_VAR, certificate, read_certificate_file, read_key_pair};
pub use tidelog_tls::{ClientAuth, TlsSettings, is_setting};

pub use self::https::HttpHandshaker;
pub use self::peer::PeerTls;
#[cfg(madsim)]
pub use self::simulated::{ClientTls, HandshakeError, ServerTls, Stream};
pub use self::watched::Watched;
#[cfg(not(madsim))]
pub use self::{
    endpoint::{ClientTls, ServerTls},
    error::HandshakeError,
    stores::WatchedStores,
    stream::Stream,
};

/// Returns whether the first bytes from a peer start a TLS handshake or alert record.
#[cfg(not(madsim))]
pub(crate) fn looks_like_tls(first_bytes: &[u8]) -> bool {
    matches!(first_bytes, [0x15 | 0x16, 3, 0..=4, ..])
}

#[cfg(all(test, not(madsim)))]
mod tests;
