//! Lets a service of this cluster, such as the console, give a connection the address of its caller.
//!
//! [`tidelog_service::claim`] describes the exchange. A connection whose claim is rejected is closed.

use tidelog_protocol::kafka::FrameReader;
use tidelog_service::claim::{CLAIM_BYTES, Challenge, REQUEST, encode_result};
use tokio::io::AsyncReadExt;

use super::slots::{LimitReached, Slot};
use super::transport::Transport;
use crate::limits::READ_BYTES_MIN;
use crate::node_keys::{NodeKeys, UntrustedKey};

#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimFailure {
    #[error("the client disconnected during the claim of an address")]
    Disconnected,
    #[error(transparent)]
    Untrusted(#[from] UntrustedKey),
    #[error(transparent)]
    Limit(LimitReached),
}

/// Waits for the first bytes of a connection, and returns whether they start a claim. They stay in `frames`. Cancel
/// safe.
pub(super) async fn is_next(transport: &mut Transport, frames: &mut FrameReader) -> bool {
    while frames.buffer().len() < REQUEST.len() && REQUEST.starts_with(frames.buffer()) {
        if read_more(transport, frames).await.is_err() {
            return false;
        }
    }
    frames.buffer().starts_with(REQUEST)
}

/// Runs the exchange that [`is_next`] has found, and moves the slot to the claimed address.
pub(super) async fn accept(
    transport: &mut Transport,
    frames: &mut FrameReader,
    keys: &NodeKeys,
    slot: &Slot,
) -> Result<(), ClaimFailure> {
    let challenge = Challenge::random();
    transport.send(&[challenge.encode().into()]).await.map_err(|_| ClaimFailure::Disconnected)?;
    while frames.buffer().len() < REQUEST.len() + CLAIM_BYTES {
        read_more(transport, frames).await?;
    }
    let bytes = frames.buffer().split_to(REQUEST.len() + CLAIM_BYTES);
    let result = async {
        let claim = challenge.verify(&bytes[REQUEST.len()..]).ok_or(UntrustedKey::Foreign)?;
        keys.check(&claim).await?;
        slot.move_to(claim.address).map_err(ClaimFailure::Limit)
    };
    let result = result.await;
    let rejection = result.as_ref().err().map(ClaimFailure::to_string).unwrap_or_default();
    let sent = transport.send(&[encode_result(&rejection).into()]).await;
    result.and(sent.map_err(|_| ClaimFailure::Disconnected))
}

async fn read_more(transport: &mut Transport, frames: &mut FrameReader) -> Result<(), ClaimFailure> {
    let buffer = frames.buffer();
    buffer.reserve(READ_BYTES_MIN);
    match transport.read.read_buf(buffer).await {
        Ok(1..) => Ok(()),
        _ => Err(ClaimFailure::Disconnected),
    }
}
