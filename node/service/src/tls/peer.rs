//! Mutual TLS between brokers.

use std::collections::BTreeSet;

#[cfg(not(madsim))]
use super::endpoint::{ClientTls, ServerTls};
#[cfg(madsim)]
use super::simulated::{ClientTls, ServerTls};
use super::watched::Watched;

/// The TLS configuration of the peer port and of the connections to other brokers.
#[derive(Clone, Debug)]
pub struct PeerTls {
    /// Otherwise plaintext is accepted, and used if TLS fails.
    pub is_required: bool,
    pub server: ServerTls,
    pub client: ClientTls,
    /// The brokers. Their authority usually issues the certificates of clients too.
    pub principals: Watched<BTreeSet<String>>,
}

impl PeerTls {
    /// Fails unless the principal is that of a broker.
    pub fn authorize(&self, principal: Option<&str>) -> Result<(), String> {
        match principal.ok_or("the peer sent no certificate")? {
            listed if self.principals.get().contains(listed) => Ok(()),
            other => Err(format!(
                "the peer's principal {other:?} is not in tidelog.peer.principals; add it if it is a broker"
            )),
        }
    }
}
