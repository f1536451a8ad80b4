//! Opens a connection to another broker, with TLS if it is configured, and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidelog_core::id::NodeId;
use tidelog_service::claim::PublicKey;
use tidelog_service::warn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::hello::{self, Caller, HandshakeError, code};
use super::registry::Registry;
use crate::advertise::Advertise;
use crate::host::{TcpStream, sockopt};
use crate::limits::{PEER_HANDSHAKE_TIMEOUT, PEER_STALLED_MAX};
use crate::tls::{self, PeerTls, Stream};

/// The reason that a connection attempt failed.
#[derive(Clone, Debug)]
pub(super) struct ConnectError {
    pub(super) reason: String,
    /// The result code, if the peer rejected the handshake.
    pub(super) code: Option<u8>,
}

impl From<String> for ConnectError {
    fn from(reason: String) -> Self {
        Self { reason, code: None }
    }
}

impl From<HandshakeError> for ConnectError {
    fn from(error: HandshakeError) -> Self {
        let code = if let HandshakeError::RejectedByPeer(code) = error { Some(code) } else { None };
        Self { reason: error.to_string(), code }
    }
}

type Attempt = Result<Stream<TcpStream>, ConnectError>;

#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) registry: Arc<Registry>,
    pub(super) to: NodeId,
    pub(super) tls: Option<PeerTls>,
}

/// The reason for opening a connection.
enum Purpose {
    Envelopes(Caller),
    Key,
}

impl Dialer {
    /// Returns the key that the broker signs claims with.
    pub(super) async fn request_key(&self, addresses: Vec<Advertise>) -> Option<PublicKey> {
        for address in &addresses {
            if let Ok(mut stream) = self.connect_for(address, &Purpose::Key).await {
                let mut key = PublicKey([0; 32]);
                in_time(stream.read_exact(&mut key.0)).await.ok()?.ok()?;
                return Some(key);
            }
        }
        None
    }

    /// Opens a connection for envelopes. If the peer needs the other version of the handshake, tries that too.
    pub(super) async fn connect(&self, address: &Advertise) -> Attempt {
        let purpose = |introduction| Purpose::Envelopes(Caller { identity: self.registry.own, introduction });
        let Some((introduction, is_preferred)) = self.registry.introduction() else {
            return self.connect_for(address, &purpose(None)).await;
        };
        let is_listed = self.registry.contacts.listed.contains_key(&self.to);
        let (first, second, retried) = if is_preferred || !is_listed {
            (Some(introduction), None, code::VERSION)
        } else {
            (None, Some(introduction), code::UNKNOWN_NODE)
        };
        match self.connect_for(address, &purpose(first)).await {
            Err(error) if error.code == Some(retried) => match self.connect_for(address, &purpose(second)).await {
                Err(again) if matches!(again.code, Some(code::VERSION | code::UNKNOWN_NODE)) => Err(error),
                result => result,
            },
            result => result,
        }
    }

    async fn greet(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        purpose: &Purpose,
    ) -> Result<(), HandshakeError> {
        match purpose {
            Purpose::Envelopes(own) => hello::connect(stream, own, self.to).await,
            Purpose::Key => hello::request_key(stream, self.to).await,
        }
    }

    /// Tries each address of the host name. The error is the peer's rejection, or the reason why the last one failed.
    async fn connect_for(&self, address: &Advertise, purpose: &Purpose) -> Attempt {
        let mut error = no_address();
        for resolved in resolve(address).await? {
            match self.connect_to(&address.host, resolved, purpose).await {
                Ok(stream) => return Ok(stream),
                Err(failed) if error.code.is_none() => error = failed,
                Err(_) => {}
            }
        }
        Err(error)
    }

    async fn connect_to(&self, host: &str, address: SocketAddr, purpose: &Purpose) -> Attempt {
        let Some(tls) = &self.tls else { return self.connect_plaintext(address, purpose).await };
        let mut stream = open(address).await?;
        in_time(hello::read_opening(&mut stream, self.to)).await??;
        // A timeout does not show that the peer lacks TLS, so it causes no fallback. Nor does a rejected version.
        match in_time(self.start_tls(stream, host, tls, purpose)).await? {
            Err(error) if !tls.is_required && error.code != Some(code::VERSION) => {
                let stream = self
                    .connect_plaintext(address, purpose)
                    .await
                    .map_err(|again| if again.code == Some(code::VERSION) { again } else { error.clone() })?;
                let reason = error.reason;
                warn!(to = %self.to, reason, "connected to broker without TLS, because tidelog.peer.tls is optional");
                Ok(stream)
            }
            result => result,
        }
    }

    async fn connect_plaintext(&self, address: SocketAddr, purpose: &Purpose) -> Attempt {
        let mut stream = open(address).await?;
        in_time(self.greet(&mut stream, purpose)).await??;
        Ok(Stream::Plain(stream))
    }

    async fn start_tls(&self, stream: TcpStream, host: &str, tls: &PeerTls, purpose: &Purpose) -> Attempt {
        let mut stream = tls.client.connect(host, stream).await.map_err(|failed| failed.to_string())?;
        tls.authorize(tls.server.peer_principal(&stream).map_err(|failed| failed.to_string())?.as_deref())?;
        match self.greet(&mut stream, purpose).await {
            Ok(()) => Ok(stream),
            Err(HandshakeError::Io(error)) => Err(tls::HandshakeError::from(error).to_string().into()),
            Err(failed) => Err(failed.into()),
        }
    }
}

/// Returns the ids of the nodes that listen at the addresses of a host name. Fails if there is none.
pub(super) async fn identify(address: &Advertise) -> Result<Vec<NodeId>, ConnectError> {
    let mut error = no_address();
    let mut nodes = Vec::new();
    for resolved in resolve(address).await? {
        let attempt = async { Ok(in_time(hello::identify(&mut open(resolved).await?)).await??) };
        match attempt.await {
            Ok(node) => nodes.push(node),
            Err(failed) => error = failed,
        }
    }
    if nodes.is_empty() { Err(error) } else { Ok(nodes) }
}

pub(super) fn no_address() -> ConnectError {
    "the host name resolves to no address".to_owned().into()
}

/// Looks up a host name, which is repeated for each attempt.
async fn resolve(address: &Advertise) -> Result<Vec<SocketAddr>, String> {
    let name = address.to_string();
    let found = timeout(PEER_HANDSHAKE_TIMEOUT, lookup_host(&name)).await;
    match found.map_err(|_| "host name lookup timed out".to_owned())? {
        Ok(found) => Ok(found.collect()),
        Err(error) => Err(format!("host name lookup failed: {error}")),
    }
}

async fn in_time<T>(step: impl Future<Output = T>) -> Result<T, String> {
    timeout(PEER_HANDSHAKE_TIMEOUT, step).await.map_err(|_| "the connection attempt timed out".to_owned())
}

async fn open(address: SocketAddr) -> Result<TcpStream, String> {
    let stream = in_time(TcpStream::connect(address)).await?;
    stream.and_then(|stream| prepare(&stream).map(|()| stream)).map_err(|error| error.to_string())
}

/// Disables Nagle's algorithm to send envelopes at once, and sets TCP timeouts to detect a dead host.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, PEER_STALLED_MAX)?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(stream, 3)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(
        stream,
        PEER_STALLED_MAX.as_millis().try_into().expect("the timeout in milliseconds fits in a u32"),
    )?;
    Ok(())
}
