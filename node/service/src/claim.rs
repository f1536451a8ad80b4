//! The exchange in which a service tells a broker the address of its caller. It comes after TLS and before SASL.
//!
//! | Side | Sends |
//! |---|---|
//! | service | [`REQUEST`] |
//! | broker | a length (4 bytes), `addr`, a random challenge (32) |
//! | service | its node id (4), its public key (32), the address as IPv6 (16), an Ed25519 signature (64) |
//! | broker | a length (2), and the reason for rejecting the claim, which is empty if it is accepted |
//!
//! The signature covers the challenge and the address, so a captured claim is useless on another connection. Each node
//! process has its own key, which never leaves it. A broker accepts only the key that it knows to be that node's.
//!
//! The request is a valid ApiVersions request, so a broker without this exchange gives a recognizable response.

use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use tidelog_protocol::id::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::host::random;

/// The first bytes of a connection that makes a claim: ApiVersions version 0, with a client id of its own.
pub const REQUEST: &[u8] = b"\0\0\0\x18\0\x12\0\0\0\0\0\0\0\x0etidelog-caller";
/// The size of an encoded [`Claim`].
pub const CLAIM_BYTES: usize = 4 + 32 + 16 + 64;

/// Stands where another broker's response has the correlation id, which is 0.
const CHALLENGE_MARKER: &[u8; 4] = b"addr";
const RESPONSE_BYTES_MAX: u32 = 64 * 1024;
/// Starts the message of every [`ClaimError`] that is not about I/O.
const NOT_APPLIED: &str = "the broker cannot apply its rules to your address";

/// The public key of a node process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PublicKey(pub [u8; 32]);

/// The reason that a broker has not accepted a claim.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{NOT_APPLIED}: it runs an older version, or has no authorizer; finish the rolling restart")]
    Unsupported,
    #[error("{NOT_APPLIED}: {0}")]
    Rejected(String),
}

impl ClaimError {
    /// Whether a client's failure has the message of this error, and so says nothing about a password.
    pub fn is_cause_of(message: &str) -> bool {
        message.contains(NOT_APPLIED)
    }
}

/// Signs the claims of the services in one node process.
#[derive(Clone)]
pub struct Signer {
    node: NodeId,
    key: Arc<Ed25519KeyPair>,
    is_required: bool,
}

impl Signer {
    /// Generates a key. If claims are required, a service does not use a broker that lacks the exchange.
    pub fn new(node: NodeId, is_required: bool) -> Self {
        let key = Ed25519KeyPair::from_seed_unchecked(&random::<32>()).expect("any 32 bytes are a seed");
        Self { node, key: Arc::new(key), is_required }
    }

    pub fn public_key(&self) -> PublicKey {
        PublicKey(self.key.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes"))
    }

    /// Runs the service's side of the exchange.
    pub async fn claim(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        address: IpAddr,
    ) -> Result<(), ClaimError> {
        stream.write_all(REQUEST).await?;
        stream.flush().await?;
        let length = stream.read_u32().await?;
        if length > RESPONSE_BYTES_MAX {
            return Err(ClaimError::Rejected("its response is not one of the Kafka protocol".to_owned()));
        }
        let mut response = vec![0; length as usize];
        stream.read_exact(&mut response).await?;
        let Some(challenge) = response.strip_prefix(CHALLENGE_MARKER).and_then(|it| it.try_into().ok()) else {
            return if self.is_required { Err(ClaimError::Unsupported) } else { Ok(()) };
        };
        stream.write_all(&self.sign(&Challenge(challenge), address)).await?;
        stream.flush().await?;
        let mut reason = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut reason).await?;
        if reason.is_empty() { Ok(()) } else { Err(ClaimError::Rejected(String::from_utf8_lossy(&reason).into())) }
    }

    fn sign(&self, challenge: &Challenge, address: IpAddr) -> Vec<u8> {
        let address = match address {
            IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
            IpAddr::V6(address) => address.octets(),
        };
        let signature = self.key.sign(&challenge.message(&address));
        [&self.node.0.to_be_bytes()[..], &self.public_key().0, &address, signature.as_ref()].concat()
    }
}

/// The broker's side of one exchange.
pub struct Challenge([u8; 32]);

/// A claim with a valid signature. The broker must still check that `key` is that of `node`.
#[derive(PartialEq, Eq, Debug)]
pub struct Claim {
    pub node: NodeId,
    pub key: PublicKey,
    pub address: IpAddr,
}

impl Challenge {
    pub fn random() -> Self {
        Self(random())
    }

    /// Returns the response to [`REQUEST`].
    pub fn encode(&self) -> Vec<u8> {
        let length = (CHALLENGE_MARKER.len() + self.0.len()) as u32;
        [&length.to_be_bytes()[..], CHALLENGE_MARKER, &self.0].concat()
    }

    /// Returns the claim in `bytes`, if it was signed for this challenge.
    pub fn verify(&self, bytes: &[u8]) -> Option<Claim> {
        let (node, rest) = bytes.split_first_chunk()?;
        let (key, rest) = rest.split_first_chunk::<32>()?;
        let (address, signature) = rest.split_first_chunk()?;
        UnparsedPublicKey::new(&ED25519, key).verify(&self.message(address), signature).ok()?;
        let address = Ipv6Addr::from(*address).to_canonical();
        Some(Claim { node: NodeId(u32::from_be_bytes(*node)), key: PublicKey(*key), address })
    }

    fn message(&self, address: &[u8; 16]) -> Vec<u8> {
        [REQUEST, &self.0, address].concat()
    }
}

/// Returns the broker's last message. `rejection` is a short text, or empty to accept the claim.
pub fn encode_result(rejection: &str) -> Vec<u8> {
    let length = u16::try_from(rejection.len()).unwrap_or(u16::MAX);
    [&length.to_be_bytes(), &rejection.as_bytes()[..length.into()]].concat()
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn claim_holds_only_for_its_challenge_and_its_address() {
        let signer = Signer::new(NodeId(3), true);
        let challenge = Challenge::random();
        for address in ["10.0.0.7", "2001:db8::7"].map(|text| text.parse().unwrap()) {
            let mut bytes = signer.sign(&challenge, address);
            assert_eq!(bytes.len(), CLAIM_BYTES);
            assert_eq!(challenge.verify(&bytes), Some(Claim { node: NodeId(3), key: signer.public_key(), address }));
            assert_eq!(Challenge::random().verify(&bytes), None);
            bytes[CLAIM_BYTES - 65] ^= 1;
            assert_eq!(challenge.verify(&bytes), None);
        }
    }
}
