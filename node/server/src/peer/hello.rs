//! The handshake that opens a connection between two brokers. All numbers are big-endian.
//!
//! | Side | Sends |
//! |---|---|
//! | accepting | magic (8 bytes), version (2), its node id (4), a random challenge (8) |
//! | connecting | magic (8), version (2), its node id (4), the target node id (4), the challenge (8), its directory id (16), its introduction |
//! | accepting | a result code (1): 0 accepts the connection, any other value is the reason for rejecting it |
//!
//! The accepting broker sends version 1. The connecting broker sends version 2 to open the control lane of a link, and
//! then version 3 to open its data lane. The introduction has its cluster id (16, zero before it has one), whether its
//! address is its entry in its voter list (1), its peer port (2), and its host with its length (1).
//!
//! A connecting broker that is rejected as a stranger by a member of its own cluster then sends its cluster id (16).
//! The accepting broker has lost its data directory in that case.
//!
//! The challenge prevents a captured connection from being replayed. The directory id distinguishes a restarted broker
//! from another process with the same node id.
//!
//! The connecting broker may send a TLS handshake in place of its message. Both sides then start again inside TLS.
//! In place of its message, it may also send the magic and the version `0x8001`, which requests the key of
//! `crate::node_keys`. The accepting broker then sends that key (32) and closes the connection.
//!
//! Without TLS, any process that can reach the port can claim to be any broker.

use std::fmt;
use std::io;

use tidelog_broker::peer_links::{Introduction, Lane};
use tidelog_protocol::id::{ClusterId, DirectoryId, NodeId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::advertise::Advertise;
use crate::peer_settings::peer_address;

/// The version that the accepting broker sends. Only a connecting broker with an older protocol sends it too.
pub const OPENING_VERSION: u16 = 1;
/// The version of a connection for the control lane.
pub const CONTROL_LANE_VERSION: u16 = 2;
/// The version of a connection for the data lane.
pub const DATA_LANE_VERSION: u16 = 3;
/// The first bytes that each side sends.
pub const MAGIC: [u8; 8] = *b"tidepeer";
/// Stands in place of the version in a request for a broker's key.
const KEY_REQUEST: u16 = 0x8001;

/// The result codes that reject a connection.
pub(super) mod code {
    pub(super) const VERSION: u8 = 1;
    pub(super) const WRONG_RECEIVER: u8 = 2;
    pub(super) const MALFORMED: u8 = 4;
    pub(crate) const DUPLICATE_NODE_ID: u8 = 5;
    pub(super) const PLAINTEXT: u8 = 6;
    pub(super) const UNKNOWN_PRINCIPAL: u8 = 7;
    pub(crate) const FOREIGN_CLUSTER: u8 = 8;
    pub(crate) const REMOVED: u8 = 9;
    pub(super) const TOO_MANY_NODES: u8 = 10;
    pub(crate) const ITSELF: u8 = 11;
    pub(crate) const JOIN_REFUSED: u8 = 12;
}

/// The settings that let nodes join a cluster that protects its data from clients.
pub(crate) const JOIN_HINT: &str = "set tidelog.peer.tls=required on all nodes, or, if only they can reach the peer \
                                    ports, tidelog.peer.allow.unauthenticated.join=true";

/// The reason why this broker rejects a handshake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Rejection {
    /// The peer sent the wrong magic bytes.
    Magic,
    /// The peer uses another protocol version.
    Version(u16),
    /// The peer meant to connect to this other node id.
    WrongReceiver(NodeId),
    /// The peer uses a handshake that this version no longer supports.
    Older(NodeId),
    /// The peer echoed the wrong challenge.
    Replayed,
    /// A process with the same node id and a different data directory is already connected.
    DuplicateNodeId(NodeId),
    /// This broker requires TLS.
    Plaintext,
    /// The peer's certificate is not that of a broker.
    UnknownPrincipal,
    /// The peer is a member of another cluster.
    ForeignCluster(NodeId),
    /// The peer's data directory has left the cluster.
    Removed(NodeId),
    /// The peer is not a member, and this broker has no link to spare.
    TooManyNodes,
    /// This broker has connected to itself, through an address in `--join`.
    Itself,
    /// The peer is not a member, and this broker lets no node join without authentication.
    JoinRefused(NodeId),
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Magic => write!(
                f,
                "the peer does not use tidelog's inter-broker protocol; check the addresses in --cluster, and give \
                 Kafka's tools a broker's client port with --bootstrap-server in place of --bootstrap-controller"
            ),
            Self::JoinRefused(node) => write!(
                f,
                "the peer is node {node}, which is not a member and would receive all data and credentials; to let \
                 it join, {JOIN_HINT}"
            ),
            Self::Version(version) => {
                write!(f, "the peer uses inter-broker protocol version {version}, which this broker does not know")
            }
            Self::WrongReceiver(node) => {
                write!(f, "the peer expected broker {node} at this address; use the same --cluster on all brokers")
            }
            Self::Older(node) => write!(f, "the peer is node {node}, which uses an older protocol"),
            Self::ForeignCluster(node) => write!(f, "the peer is node {node} of another cluster"),
            Self::Removed(node) => write!(f, "the peer is node {node}, which was removed from the cluster"),
            Self::TooManyNodes => write!(f, "too many nodes are connected"),
            Self::Itself => write!(f, "the peer is this node"),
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
                write!(f, "found broker {node} at this address; check DNS, and use the same --cluster on all brokers")
            }
            Self::RejectedByPeer(code::VERSION) => {
                write!(f, "the peer runs a release that is too old; stop all nodes, and start them with this version")
            }
            Self::RejectedByPeer(code::WRONG_RECEIVER) => {
                write!(f, "the peer is not the broker listed for this address; use the same --cluster on all brokers")
            }
            Self::RejectedByPeer(code::DUPLICATE_NODE_ID) => write!(
                f,
                "the peer is already connected to a broker with this node id and a different data directory; \
                     give each broker its own --node-id"
            ),
            Self::RejectedByPeer(code::PLAINTEXT) => {
                write!(f, "the peer requires TLS; set tidelog.peer.tls on this broker")
            }
            Self::RejectedByPeer(code::UNKNOWN_PRINCIPAL) => {
                write!(f, "the peer does not have this broker in its tidelog.peer.principals")
            }
            Self::RejectedByPeer(code::FOREIGN_CLUSTER) => write!(f, "the peer is a member of another cluster"),
            Self::RejectedByPeer(code::REMOVED) => write!(f, "this node was removed from the cluster"),
            Self::RejectedByPeer(code::TOO_MANY_NODES) => write!(f, "too many nodes are connected to the peer"),
            Self::RejectedByPeer(code::JOIN_REFUSED) => {
                write!(f, "the peer uses TLS, SASL or ACLs, and lets no node join without a certificate; {JOIN_HINT}")
            }
            Self::RejectedByPeer(code) => write!(f, "the peer rejected the handshake with code {code}"),
        }
    }
}

fn rejection_code(rejection: Rejection) -> u8 {
    match rejection {
        Rejection::Version(_) | Rejection::Older(_) => code::VERSION,
        Rejection::WrongReceiver(_) => code::WRONG_RECEIVER,
        Rejection::Magic | Rejection::Replayed => code::MALFORMED,
        Rejection::DuplicateNodeId(_) => code::DUPLICATE_NODE_ID,
        Rejection::Plaintext => code::PLAINTEXT,
        Rejection::UnknownPrincipal => code::UNKNOWN_PRINCIPAL,
        Rejection::ForeignCluster(_) => code::FOREIGN_CLUSTER,
        Rejection::Removed(_) => code::REMOVED,
        Rejection::TooManyNodes => code::TOO_MANY_NODES,
        Rejection::Itself => code::ITSELF,
        Rejection::JoinRefused(_) => code::JOIN_REFUSED,
    }
}

async fn read_array<const N: usize>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Reads and checks the magic and the version, which may be up to `newest`. Returns it and the sender's node id.
async fn read_header(stream: &mut (impl AsyncRead + Unpin), newest: u16) -> Result<(u16, NodeId), HandshakeError> {
    if read_array(stream).await? != MAGIC {
        return Err(HandshakeError::Rejected(Rejection::Magic));
    }
    let version = stream.read_u16().await?;
    if !(OPENING_VERSION..=newest).contains(&version) {
        return Err(HandshakeError::Rejected(Rejection::Version(version)));
    }
    Ok((version, NodeId(stream.read_u32().await?)))
}

fn encode_header(version: u16, own: NodeId) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(version.to_be_bytes());
    bytes.extend(own.0.to_be_bytes());
    bytes
}

/// The identity of the connecting broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PeerIdentity {
    pub(super) node: NodeId,
    pub(super) directory: DirectoryId,
}

fn encode_introduction(introduction: &Introduction, bytes: &mut Vec<u8>) {
    let Introduction { cluster, address, is_listed } = introduction;
    // A longer name cannot be resolved anyway.
    let length = u8::try_from(address.host.len()).unwrap_or(u8::MAX);
    bytes.extend(cluster.0);
    bytes.push((*is_listed).into());
    bytes.extend(address.port.to_be_bytes());
    bytes.push(length);
    bytes.extend(&address.host.as_bytes()[..length.into()]);
}

async fn read_introduction(stream: &mut (impl AsyncRead + Unpin)) -> Result<Introduction, HandshakeError> {
    let cluster = ClusterId(read_array(stream).await?);
    let is_listed = stream.read_u8().await? != 0;
    let port = stream.read_u16().await?;
    let mut host = vec![0; stream.read_u8().await?.into()];
    stream.read_exact(&mut host).await?;
    let host = String::from_utf8(host).ok().filter(|host| !host.contains(char::is_control));
    let address = host.and_then(|host| Advertise::parse(&Advertise { host, port }.to_string()).ok());
    let address = address.ok_or(HandshakeError::Rejected(Rejection::Magic))?;
    Ok(Introduction { cluster, address: peer_address(&address), is_listed })
}

/// The message of the connecting broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Caller {
    pub(super) identity: PeerIdentity,
    pub(super) introduction: Introduction,
    pub(super) lane: Lane,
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
    send(stream, &[&encode_header(OPENING_VERSION, own)[..], &challenge.to_be_bytes()].concat()).await
}

/// Reads the first message of an accepting broker, and returns its node id.
pub(super) async fn identify(stream: &mut (impl AsyncRead + Unpin)) -> Result<NodeId, HandshakeError> {
    let (_, node) = read_header(stream, OPENING_VERSION).await?;
    stream.read_u64().await?;
    Ok(node)
}

/// Reads the first message of the accepting broker `to`, and returns its challenge.
pub(super) async fn read_opening(stream: &mut (impl AsyncRead + Unpin), to: NodeId) -> Result<u64, HandshakeError> {
    let (_, remote) = read_header(stream, OPENING_VERSION).await?;
    if remote != to {
        return Err(HandshakeError::WrongNode(remote));
    }
    Ok(stream.read_u64().await?)
}

/// Performs the handshake as the connecting broker.
pub(super) async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: &Caller,
    to: NodeId,
) -> Result<(), HandshakeError> {
    let challenge = read_opening(stream, to).await?;
    let version = match own.lane {
        Lane::Control => CONTROL_LANE_VERSION,
        Lane::Data => DATA_LANE_VERSION,
    };
    let mut bytes = encode_header(version, own.identity.node);
    bytes.extend(to.0.to_be_bytes());
    bytes.extend(challenge.to_be_bytes());
    bytes.extend(own.identity.directory.0);
    encode_introduction(&own.introduction, &mut bytes);
    send(stream, &bytes).await?;
    match stream.read_u8().await? {
        0 => Ok(()),
        code => Err(HandshakeError::RejectedByPeer(code)),
    }
}

/// Reads the cluster that counts this broker as a member, if the peer names one after this rejection.
pub(super) async fn read_call(
    stream: &mut (impl AsyncRead + Unpin),
    rejection: Rejection,
) -> Option<(NodeId, ClusterId)> {
    let (Rejection::ForeignCluster(node) | Rejection::JoinRefused(node)) = rejection else { return None };
    Some((node, ClusterId(read_array(stream).await.ok()?)))
}

/// Requests the key of the accepting broker, which is the next thing that it sends.
pub(super) async fn request_key(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    to: NodeId,
) -> Result<(), HandshakeError> {
    read_opening(stream, to).await?;
    Ok(send(stream, &[&MAGIC[..], &KEY_REQUEST.to_be_bytes()].concat()).await?)
}

/// Reads the message of the connecting broker, and checks that it is meant for this connection.
async fn read_caller(
    stream: &mut (impl AsyncRead + Unpin),
    own: NodeId,
    challenge: u64,
) -> Result<Caller, HandshakeError> {
    let (version, node) = read_header(stream, DATA_LANE_VERSION).await?;
    let to = NodeId(stream.read_u32().await?);
    let echoed_challenge = stream.read_u64().await?;
    let identity = PeerIdentity { node, directory: DirectoryId(read_array(stream).await?) };
    if to != own {
        return Err(HandshakeError::Rejected(Rejection::WrongReceiver(to)));
    }
    if echoed_challenge != challenge {
        return Err(HandshakeError::Rejected(Rejection::Replayed));
    }
    if version == OPENING_VERSION {
        return Err(HandshakeError::Rejected(Rejection::Older(node)));
    }
    let introduction = read_introduction(stream).await?;
    Ok(Caller { identity, introduction, lane: if version == DATA_LANE_VERSION { Lane::Data } else { Lane::Control } })
}

/// Completes the handshake after [`send_opening`], and returns the peer's message. `authorize` can reject the peer.
pub(super) async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: NodeId,
    challenge: u64,
    authorize: impl Fn(&Caller) -> Result<(), Rejection>,
) -> Result<Caller, HandshakeError> {
    let result = match read_caller(stream, own, challenge).await {
        Ok(caller) => authorize(&caller).map(|()| caller),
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
