//! The handshake that opens a connection between two brokers. This is version 1; all numbers are big-endian.
//!
//! | Side | Sends |
//! |---|---|
//! | accepting | magic (8 bytes), version (2), its node id (4), a random challenge (8) |
//! | connecting | magic (8), version (2), its node id (4), the target node id (4), the challenge (8), its directory id (16) |
//! | accepting | a result code (1): 0 accepts the connection, any other value is the reason for rejecting it |
//!
//! After the handshake, only the connecting broker sends. The challenge prevents a captured connection from being
//! replayed. The directory id distinguishes a restarted broker from another process with the same node id.
//!
//! The connecting broker may send a TLS handshake in place of its message. Both sides then start again inside TLS.
//! In place of its message, it may also send the magic and the version `0x8001`, which requests the key of
//! `crate::node_keys`. The accepting broker then sends that key (32) and closes the connection.
//!
//! Without TLS, any process that can reach the port can claim to be any broker.

use std::fmt;
use std::io;

use tidelog_core::id::{DirectoryId, NodeId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The version of the inter-broker connection protocol.
pub const VERSION: u16 = 1;
/// The first bytes that each side sends.
pub const MAGIC: [u8; 8] = *b"tidepeer";
/// Stands in place of the version in a request for a broker's key.
const KEY_REQUEST: u16 = 0x8001;

/// The reason why this broker rejects a handshake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Rejection {
    /// The peer sent the wrong magic bytes.
    Magic,
    /// The peer uses another protocol version.
    Version(u16),
    /// The peer meant to connect to this other node id.
    WrongReceiver(NodeId),
    /// The peer's node id is not one of the other brokers in `--cluster`.
    UnknownNode(NodeId),
    /// The peer echoed the wrong challenge.
    Replayed,
    /// A process with the same node id and a different data directory is already connected.
    DuplicateNodeId(NodeId),
    /// This broker requires TLS.
    Plaintext,
    /// The peer's certificate is not that of a broker.
    UnknownPrincipal,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Magic => {
                write!(f, "the peer does not use tidelog's inter-broker protocol; check the addresses in --cluster")
            }
            Self::Version(version) => {
                write!(
                    f,
                    "the peer uses inter-broker protocol version {version}, but this broker uses version {VERSION}"
                )
            }
            Self::WrongReceiver(node) => {
                write!(f, "the peer expected broker {node} at this address; use the same --cluster on all brokers")
            }
            Self::UnknownNode(node) => {
                write!(f, "the peer claims to be broker {node}, which is not one of the other brokers in --cluster")
            }
            Self::Plaintext => {
                write!(f, "the peer does not use TLS, which this broker requires; set its tidelog.peer.tls")
            }
            Self::UnknownPrincipal => write!(f, "the peer is not in tidelog.peer.principals"),
            Self::Replayed => write!(f, "the peer replayed the handshake of an earlier connection"),
            Self::DuplicateNodeId(node) => write!(
                f,
                "broker {node} is already connected with a different data directory; give each broker its own \
                     --node-id"
            ),
        }
    }
}

/// The reason why a handshake failed.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// The connection failed.
    Io(io::Error),
    /// This broker rejected the peer.
    Rejected(Rejection),
    /// The broker at the target address has an unexpected node id.
    WrongNode(NodeId),
    /// The peer rejected this broker with this result code.
    RejectedByPeer(u8),
    /// The peer wants only this broker's key, and has not been sent a response.
    KeyRequested,
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                write!(f, "the peer closed the connection during the handshake")
            }
            Self::Io(error) => error.fmt(f),
            Self::Rejected(rejection) => rejection.fmt(f),
            Self::KeyRequested => write!(f, "the peer requested this broker's key"),
            Self::WrongNode(node) => {
                write!(f, "found broker {node} at this address; use the same --cluster on all brokers")
            }
            Self::RejectedByPeer(1) => write!(f, "the peer does not support inter-broker protocol version {VERSION}"),
            Self::RejectedByPeer(2) => {
                write!(f, "the peer is not the broker listed for this address; use the same --cluster on all brokers")
            }
            Self::RejectedByPeer(3) => {
                write!(f, "the peer does not know this broker; use the same --cluster on all brokers")
            }
            Self::RejectedByPeer(5) => write!(
                f,
                "the peer is already connected to a broker with this node id and a different data directory; \
                     give each broker its own --node-id"
            ),
            Self::RejectedByPeer(6) => write!(f, "the peer requires TLS; set tidelog.peer.tls on this broker"),
            Self::RejectedByPeer(7) => write!(f, "the peer does not have this broker in its tidelog.peer.principals"),
            Self::RejectedByPeer(code) => write!(f, "the peer rejected the handshake with code {code}"),
        }
    }
}

fn rejection_code(rejection: Rejection) -> u8 {
    match rejection {
        Rejection::Version(_) => 1,
        Rejection::WrongReceiver(_) => 2,
        Rejection::UnknownNode(_) => 3,
        Rejection::Magic | Rejection::Replayed => 4,
        Rejection::DuplicateNodeId(_) => 5,
        Rejection::Plaintext => 6,
        Rejection::UnknownPrincipal => 7,
    }
}

/// Reads and checks the magic and the version, and returns the sender's node id.
async fn read_header(stream: &mut (impl AsyncRead + Unpin)) -> Result<NodeId, HandshakeError> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    if magic != MAGIC {
        return Err(HandshakeError::Rejected(Rejection::Magic));
    }
    let version = stream.read_u16().await?;
    if version != VERSION {
        return Err(HandshakeError::Rejected(Rejection::Version(version)));
    }
    Ok(NodeId(stream.read_u32().await?))
}

fn encode_header(own: NodeId) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(VERSION.to_be_bytes());
    bytes.extend(own.0.to_be_bytes());
    bytes
}

/// The identity of the connecting broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PeerIdentity {
    pub(super) node: NodeId,
    pub(super) directory: DirectoryId,
}

pub(super) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Sends the first message of the accepting broker.
pub(super) async fn send_opening(
    stream: &mut (impl AsyncWrite + Unpin),
    own: NodeId,
    challenge: u64,
) -> io::Result<()> {
    send(stream, &[&encode_header(own)[..], &challenge.to_be_bytes()].concat()).await
}

/// Reads the first message of the accepting broker `to`, and returns its challenge.
pub(super) async fn read_opening(stream: &mut (impl AsyncRead + Unpin), to: NodeId) -> Result<u64, HandshakeError> {
    let remote = read_header(stream).await?;
    if remote != to {
        return Err(HandshakeError::WrongNode(remote));
    }
    Ok(stream.read_u64().await?)
}

/// Performs the handshake as the connecting broker.
pub(super) async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: PeerIdentity,
    to: NodeId,
) -> Result<(), HandshakeError> {
    let challenge = read_opening(stream, to).await?;
    let mut bytes = encode_header(own.node);
    bytes.extend(to.0.to_be_bytes());
    bytes.extend(challenge.to_be_bytes());
    bytes.extend(own.directory.0);
    send(stream, &bytes).await?;
    match stream.read_u8().await? {
        0 => Ok(()),
        code => Err(HandshakeError::RejectedByPeer(code)),
    }
}

/// Requests the key of the accepting broker, which is the next thing that it sends.
pub(super) async fn request_key(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    to: NodeId,
) -> Result<(), HandshakeError> {
    read_opening(stream, to).await?;
    Ok(send(stream, &[&MAGIC[..], &KEY_REQUEST.to_be_bytes()].concat()).await?)
}

/// Completes the handshake after [`send_opening`], and returns the peer's identity. `authorize` can reject the peer.
pub(super) async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: NodeId,
    challenge: u64,
    authorize: impl Fn(PeerIdentity) -> Result<(), Rejection>,
) -> Result<PeerIdentity, HandshakeError> {
    let result = match read_header(stream).await {
        Ok(node) => {
            let to = NodeId(stream.read_u32().await?);
            let echoed_challenge = stream.read_u64().await?;
            let mut directory = DirectoryId::ZERO;
            stream.read_exact(&mut directory.0).await?;
            let from = PeerIdentity { node, directory };
            if to != own {
                Err(Rejection::WrongReceiver(to))
            } else if node == own {
                Err(Rejection::UnknownNode(node))
            } else if echoed_challenge != challenge {
                Err(Rejection::Replayed)
            } else {
                authorize(from).map(|()| from)
            }
        }
        Err(HandshakeError::Rejected(Rejection::Version(KEY_REQUEST))) => return Err(HandshakeError::KeyRequested),
        Err(HandshakeError::Rejected(rejection)) => Err(rejection),
        Err(failed) => return Err(failed),
    };
    match result {
        Ok(from) => {
            send(stream, &[0]).await?;
            Ok(from)
        }
        Err(rejection) => {
            // The peer may already have disconnected.
            let _ = send(stream, &[rejection_code(rejection)]).await;
            Err(HandshakeError::Rejected(rejection))
        }
    }
}
