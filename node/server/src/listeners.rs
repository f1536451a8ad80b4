//! The listeners of a node and their security settings.

use std::net::SocketAddr;

use tokio::sync::watch;

use crate::advertise::Advertise;
use crate::peer_settings::PeerSettings;
use crate::sasl::settings::{AccessSettings, SaslSettings};
use crate::tls::{PeerTls, ServerTls};

/// The default is one plaintext listener.
#[derive(Clone, Debug, Default)]
pub struct NetworkOptions {
    /// The client listeners. The first is the default listener, and has the addresses in
    /// [`Options`](crate::options::Options). If there are none, those addresses describe a plaintext listener.
    pub listeners: Vec<ListenerOptions>,
    pub access: AccessSettings,
    /// The shares of the open files that the REST APIs of other services in this process need.
    pub rest_shares: usize,
    pub peers: PeerSettings,
    /// The listeners other than the default one leave new connections waiting until this is true.
    pub gate: Option<watch::Receiver<bool>>,
    pub(crate) peer_tls: Option<PeerTls>,
    pub(crate) admin_tls: Option<ServerTls>,
    /// The object store of a broker that has one. The default is the folder `remote` in the data directory.
    #[cfg(not(madsim))]
    pub(crate) store: Option<tidelog_store::StoreConfig>,
}

impl NetworkOptions {
    /// Whether no listener admits a client without a password, a token or a certificate.
    #[cfg(not(madsim))]
    pub(crate) fn requires_login(&self) -> bool {
        let has_login =
            |it: &ListenerOptions| it.sasl.is_some() || it.tls.as_ref().is_some_and(ServerTls::requires_certificate);
        !self.listeners.is_empty() && self.listeners.iter().all(has_login)
    }

    /// The TLS configuration of every port that has one.
    pub(crate) fn certificates(&self) -> Vec<ServerTls> {
        let clients = self.listeners.iter().filter_map(|listener| listener.tls.as_ref());
        clients.chain(self.peer_tls.as_ref().map(|tls| &tls.server)).chain(&self.admin_tls).cloned().collect()
    }
}

/// A client listener.
#[derive(Clone, Debug, Default)]
pub struct ListenerOptions {
    /// In upper case.
    pub name: String,
    /// The address to bind, as `HOST:PORT`.
    pub(crate) listen: String,
    /// Defaults to the bound address.
    pub(crate) advertise: Option<Advertise>,
    pub tls: Option<ServerTls>,
    pub sasl: Option<SaslSettings>,
    /// A principal that no client certificate may have.
    pub(crate) reserved_principal: Option<String>,
    /// This applies in addition to the limit for all listeners.
    pub(crate) max_connections: Option<u32>,
}

/// A client listener of a running node.
pub struct BoundListener {
    pub options: ListenerOptions,
    pub(crate) address: SocketAddr,
    pub advertised: Advertise,
}
