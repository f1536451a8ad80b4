//! TLS for the REST API (KIP-208).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tidelog_connect::Settings;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::net::{Acceptor, PortSlots};
use crate::tls::{self, HttpHandshaker, ServerTls, Stream, TlsSettings};

/// The prefix of the REST API's own `ssl.*` settings.
pub(super) const PREFIX: &str = "listeners.https.";
/// A further connection evicts one of these.
const HANDSHAKES_MAX: usize = 256;

/// Loads the stores of an `https://` listener. As in Kafka, plain `ssl.*` applies only if no key has [`PREFIX`].
pub(super) fn load(settings: &Settings) -> Result<Option<ServerTls>, String> {
    let is_https = settings.get("listeners").is_some_and(|it| it.to_lowercase().starts_with("https://"));
    let own: Vec<&str> = settings.all().filter_map(|(key, _)| key.strip_prefix(PREFIX)).collect();
    if let Some(name) = own.iter().find(|name| !tls::is_setting(name)) {
        return Err(format!("tidelog does not support {PREFIX}{name}: correct or remove the setting"));
    }
    let prefix = match (is_https, own.first()) {
        (false, None) => return Ok(None),
        (false, Some(name)) => {
            return Err(format!(
                "{PREFIX}{name} has no effect without listeners=https://HOST:PORT: add that, or remove it"
            ));
        }
        (true, None) => "",
        (true, Some(_)) => PREFIX,
    };
    let client_auth = "ssl.client.auth";
    if settings.get(client_auth).is_some_and(|it| it != "none") && !own.is_empty() && !own.contains(&client_auth) {
        return Err(format!("{client_auth} has no effect beside {PREFIX}* settings: set {PREFIX}{client_auth}"));
    }
    let properties: BTreeMap<_, _> = settings.all().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    ServerTls::load("https", &TlsSettings::parse(&properties, &[prefix])?).map(Some)
}

/// Accepts connections for `axum`. Handshakes run concurrently, so a slow client delays no other.
pub(super) struct RestListener {
    acceptor: Acceptor,
    slots: PortSlots,
    address: SocketAddr,
    handshaker: Arc<HttpHandshaker>,
    handshakes: JoinSet<Option<(Stream<TcpStream>, SocketAddr)>>,
}

impl RestListener {
    pub(super) fn new(bound: std::net::TcpListener, tls: Option<ServerTls>) -> io::Result<Self> {
        Ok(Self {
            address: bound.local_addr()?,
            acceptor: Acceptor::new(TcpListener::from_std(bound)?, "REST API"),
            handshaker: Arc::new(HttpHandshaker::new(tls)),
            slots: PortSlots::new(HANDSHAKES_MAX),
            handshakes: JoinSet::new(),
        })
    }
}

impl axum::serve::Listener for RestListener {
    type Io = Stream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            tokio::select! {
                Some(finished) = self.handshakes.join_next() => if let Ok(Some(accepted)) = finished {
                    return accepted;
                },
                (stream, peer) = self.acceptor.accept() => {
                    let slot = self.slots.take(peer.ip()).await;
                    let handshaker = Arc::clone(&self.handshaker);
                    self.handshakes.spawn(async move {
                        slot.handshake(handshaker.accept(stream, peer)).await.map(|(_, stream)| (stream, peer))
                    });
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}
