//! Opens a connection to another broker, with TLS if it is configured, and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tidelog_core::id::NodeId;
use tidelog_service::claim::PublicKey;
use tidelog_service::warn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::hello::{self, HandshakeError, PeerIdentity};
use crate::advertise::Advertise;
use crate::host::{TcpStream, sockopt};
use crate::limits::{PEER_HANDSHAKE_TIMEOUT, PEER_STALLED_MAX};
use crate::tls::{self, PeerTls, Stream};

#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) own: PeerIdentity,
    pub(super) to: NodeId,
    /// Resolved again for each attempt.
    pub(super) address: Advertise,
    pub(super) tls: Option<PeerTls>,
    pub(super) purpose: Purpose,
}

/// What a connection is opened for.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Envelopes,
    Key,
}

impl Dialer {
    /// Returns the key that the broker signs claims with. The purpose must be [`Purpose::Key`].
    pub(super) async fn request_key(&self) -> Option<PublicKey> {
        let mut key = PublicKey([0; 32]);
        in_time(self.connect().await.ok()?.read_exact(&mut key.0)).await.ok()?.ok()?;
        Some(key)
    }

    async fn greet(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), HandshakeError> {
        match self.purpose {
            Purpose::Envelopes => hello::connect(stream, self.own, self.to).await,
            Purpose::Key => hello::request_key(stream, self.to).await,
        }
    }

    /// Tries each address of the host name. The error is the reason why the last one failed.
    pub(super) async fn connect(&self) -> Result<Stream<TcpStream>, String> {
        let name = self.address.to_string();
        let found = timeout(PEER_HANDSHAKE_TIMEOUT, lookup_host(&name)).await;
        let found: Vec<SocketAddr> = match found.map_err(|_| "host name lookup timed out".to_owned())? {
            Ok(found) => found.collect(),
            Err(error) => return Err(format!("host name lookup failed: {error}")),
        };
        let mut reason = "the host name resolves to no address".to_owned();
        for address in found {
            match self.connect_to(address).await {
                Ok(stream) => return Ok(stream),
                Err(failed) => reason = failed,
            }
        }
        Err(reason)
    }

    async fn connect_to(&self, address: SocketAddr) -> Result<Stream<TcpStream>, String> {
        let Some(tls) = &self.tls else { return self.connect_plaintext(address).await };
        let mut stream = open(address).await?;
        in_time(hello::read_opening(&mut stream, self.to)).await?.map_err(|failed| failed.to_string())?;
        // A timeout does not show that the peer lacks TLS, so it causes no fallback.
        match in_time(self.start_tls(stream, tls)).await? {
            Err(reason) if !tls.is_required => {
                let stream = self.connect_plaintext(address).await.map_err(|_| reason.clone())?;
                warn!(to = %self.to, reason, "connected to broker without TLS, because tidelog.peer.tls is optional");
                Ok(stream)
            }
            result => result,
        }
    }

    async fn connect_plaintext(&self, address: SocketAddr) -> Result<Stream<TcpStream>, String> {
        let mut stream = open(address).await?;
        in_time(self.greet(&mut stream)).await?.map_err(|failed| failed.to_string())?;
        Ok(Stream::Plain(stream))
    }

    async fn start_tls(&self, stream: TcpStream, tls: &PeerTls) -> Result<Stream<TcpStream>, String> {
        let mut stream = tls.client.connect(&self.address.host, stream).await.map_err(|failed| failed.to_string())?;
        tls.authorize(tls.server.peer_principal(&stream).map_err(|failed| failed.to_string())?.as_deref())?;
        match self.greet(&mut stream).await {
            Ok(()) => Ok(stream),
            Err(HandshakeError::Io(error)) => Err(tls::HandshakeError::from(error).to_string()),
            Err(failed) => Err(failed.to_string()),
        }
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
