//! The listeners of a node and their security settings.

use crate::advertise::Advertise;
use crate::sasl::settings::{AccessSettings, SaslSettings};
use crate::tls::ServerTls;

/// The default is one plaintext listener.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkOptions {
    /// The client listeners. The first is the default listener, and has the addresses in
    /// [`Options`](crate::options::Options). If there are none, those addresses describe a plaintext listener.
    pub(crate) listeners: Vec<ListenerOptions>,
    pub(crate) access: AccessSettings,
}

/// A client listener.
#[derive(Clone, Debug)]
pub(crate) struct ListenerOptions {
    /// In upper case.
    pub(crate) name: String,
    /// The address to bind, as `HOST:PORT`.
    pub(crate) listen: String,
    /// Defaults to the bound address.
    pub(crate) advertise: Option<Advertise>,
    pub(crate) tls: Option<ServerTls>,
    pub(crate) sasl: Option<SaslSettings>,
}
