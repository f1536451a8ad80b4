//! Opens a connection to another broker, with TLS if it is configured, and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidelog_broker::membership::PeerAddress;
use tidelog_broker::peer_links::{ConnectError, Lane, Target};
use tidelog_protocol::backoff::Backoff;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time;
use tidelog_service::claim::PublicKey;
use tidelog_service::warn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::hello::{self, Caller, HandshakeError, code};
use super::registry::Registry;
use crate::host::{TcpStream, random, sockopt};
use crate::limits::{PEER_HANDSHAKE_TIMEOUT, PEER_RETRY_MAX, PEER_RETRY_MIN, PEER_STALLED_MAX};
use crate::tls::{self, PeerTls, Stream};

/// A host that is down does not respond, and the link must soon try again or elsewhere. But TCP repeats a lost SYN only
/// after a second, and a data lane that fails to connect also closes the control lane.
const PEER_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The number of keepalive probes that an idle connection must lose in a row to count as dead.
const KEEPALIVE_PROBES: u32 = 3;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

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
    pub(super) async fn request_key(&self, addresses: Vec<PeerAddress>) -> Option<PublicKey> {
        for address in addresses {
            for socket in resolve(&address).await.unwrap_or_default() {
                if let Ok(mut stream) =
                    self.connect_for(&Target { address: address.clone(), socket }, &Purpose::Key).await
                {
                    let mut key = PublicKey([0; 32]);
                    in_time(stream.read_exact(&mut key.0)).await.ok()?.ok()?;
                    return Some(key);
                }
            }
        }
        None
    }

    /// Opens a connection for envelopes.
    pub(super) async fn connect(&self, target: &Target, lane: Lane) -> Attempt {
        let caller = Caller { identity: self.registry.own, introduction: self.registry.introduction(), lane };
        self.connect_for(target, &Purpose::Envelopes(caller)).await
    }

    async fn greet(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        purpose: &Purpose,
    ) -> Result<(), HandshakeError> {
        let Purpose::Envelopes(own) = purpose else { return hello::request_key(stream, self.to).await };
        let result = hello::connect(stream, own, self.to).await;
        if let Err(HandshakeError::RejectedByPeer(code::FOREIGN_CLUSTER | code::JOIN_REFUSED)) = result
            && let Some(cluster) = self.registry.cluster_of_member(self.to)
        {
            // The next attempt repeats it.
            let _ = hello::send(stream, &cluster.0).await;
        }
        result
    }

    async fn connect_for(&self, target: &Target, purpose: &Purpose) -> Attempt {
        let address = target.socket;
        let Some(tls) = &self.tls else { return self.connect_plaintext(address, purpose).await };
        let mut stream = open(address).await?;
        in_time(hello::read_opening(&mut stream, self.to)).await??;
        // A timeout does not show that the peer lacks TLS, so it causes no fallback.
        match in_time(self.start_tls(stream, &target.address.host, tls, purpose)).await? {
            Err(error) if !tls.is_required => {
                let stream = self.connect_plaintext(address, purpose).await.map_err(|_| error.clone())?;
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

/// Returns the nodes that listen at the addresses of a host name. Fails if there is none.
pub(super) async fn identify(address: &PeerAddress) -> Result<Vec<(NodeId, SocketAddr)>, ConnectError> {
    let mut error = None;
    let mut nodes = Vec::new();
    for socket in resolve(address).await? {
        let attempt = async { Ok(in_time(hello::identify(&mut open(socket).await?)).await??) };
        match attempt.await {
            Ok(node) => nodes.push((node, socket)),
            Err(failed) => error = Some(failed),
        }
    }
    match error {
        Some(error) if nodes.is_empty() => Err(error),
        _ => Ok(nodes),
    }
}

/// Looks up a host name. Only the resolver knows how long that may take, for example while it waits for a name server.
pub(super) async fn resolve(address: &PeerAddress) -> Result<Vec<SocketAddr>, ConnectError> {
    let found = lookup_host(address.to_string()).await.map_err(|error| format!("host name lookup failed: {error}"))?;
    let found: Vec<SocketAddr> = found.collect();
    if found.is_empty() { Err("the host name resolves to no address".to_owned().into()) } else { Ok(found) }
}

pub(super) fn new_backoff() -> Backoff {
    let [min, max] = [PEER_RETRY_MIN, PEER_RETRY_MAX].map(|pause| time::Duration(pause.as_micros() as u64));
    Backoff::new(min, max)
}

pub(super) fn jitter_seed() -> u64 {
    u64::from_ne_bytes(random())
}

fn timed_out<E>(_: E) -> ConnectError {
    "the connection attempt timed out".to_owned().into()
}

async fn in_time<T>(step: impl Future<Output = T>) -> Result<T, ConnectError> {
    timeout(PEER_HANDSHAKE_TIMEOUT, step).await.map_err(timed_out)
}

async fn open(address: SocketAddr) -> Result<TcpStream, ConnectError> {
    let stream = timeout(PEER_CONNECT_TIMEOUT, TcpStream::connect(address)).await.map_err(timed_out)?;
    stream.and_then(|stream| prepare(&stream).map(|()| stream)).map_err(|error| error.to_string().into())
}

/// Disables Nagle's algorithm to send envelopes at once, and sets TCP timeouts to detect a dead host.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    // With a user timeout, Linux ignores the count: one unanswered probe ends a connection that has been silent for
    // that long. All probes must therefore be sent before then.
    sockopt::set_tcp_keepidle(stream, PEER_STALLED_MAX - KEEPALIVE_INTERVAL * KEEPALIVE_PROBES)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(
        stream,
        PEER_STALLED_MAX.as_millis().try_into().expect("the timeout in milliseconds fits in a u32"),
    )?;
    Ok(())
}

#[cfg(all(test, target_os = "linux", not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn idle_connection_is_probed_several_times_before_it_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = open(listener.local_addr().unwrap()).await.unwrap();
        let timeout = Duration::from_millis(sockopt::tcp_user_timeout(&stream).unwrap().into());
        let third_probe = sockopt::tcp_keepidle(&stream).unwrap() + 2 * sockopt::tcp_keepintvl(&stream).unwrap();
        assert!(third_probe < timeout && timeout <= PEER_STALLED_MAX, "{third_probe:?}, {timeout:?}");
    }
}
