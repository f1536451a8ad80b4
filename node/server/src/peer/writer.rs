//! Writes the frames of one lane to its connection.

use std::io;

use bytes::{Buf, Bytes};
use tidelog_broker::peer_links::{ConnectError, Frame, Lane, Outbox};
use tidelog_protocol::limits::ENVELOPE_BYTES_MAX;
use tidelog_service::warn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::queue::Queue;
use crate::host::TcpStream;
use crate::limits::{PEER_STALLED_MAX, WRITE_BYTES};
use crate::net::Pending;
use crate::tls::Stream;

/// A frame of length zero, which requests a receipt.
const CONFIRM: Bytes = Bytes::from_static(&[0; 4]);

/// Sends frames until the queue is closed and drained, or the connection fails.
pub(super) async fn send_queued(stream: Stream<TcpStream>, queue: &Queue, lane: Lane) -> Result<(), ConnectError> {
    let (mut read, mut write) = tokio::io::split(stream);
    let mut pending = Pending::default();
    let send = async {
        while let Some(first) = queue.wait(lane, |outbox| outbox.next(lane)).await {
            let mut next = Some(first);
            while let Some(frame) = next {
                pending.extend(encode(&frame));
                // The data lane combines its messages itself, and may still reorder those that it has not handed out.
                let has_room = lane == Lane::Control && pending.remaining() < WRITE_BYTES;
                next = if has_room { queue.with(|outbox| outbox.next(lane)) } else { None };
            }
            write_all(&mut write, &mut pending).await?;
            // This may be the journal's thread, which must not write more than the envelopes of its own step.
            if !queue.with(|outbox| outbox.is_empty(lane)) {
                yield_now().await;
            }
        }
        write.shutdown().await
    };
    let result = tokio::select! {
        biased;
        error = read_receipts(&mut read, queue, lane) => Err(error),
        result = send => result,
    };
    result.map_err(|error| error.to_string().into())
}

/// Reads until the connection ends. The peer sends nothing but receipts, of one byte each.
async fn read_receipts(read: &mut (impl AsyncRead + Unpin), queue: &Queue, lane: Lane) -> io::Error {
    loop {
        match read.read(&mut [0]).await {
            Ok(0) => return io::Error::other("the peer closed the connection"),
            Ok(_) if lane == Lane::Data => queue.with(Outbox::confirmed),
            Ok(_) => return io::Error::other("the peer sent unexpected data after the handshake"),
            Err(error) => return error,
        }
    }
}

fn encode(frame: &Frame) -> Vec<Bytes> {
    let Frame::Envelope(envelope) = frame else { return vec![CONFIRM] };
    let pieces = envelope.encode();
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    if bytes - 4 > ENVELOPE_BYTES_MAX as usize {
        warn!(to = %envelope.to, bytes, "dropped a message to broker: it exceeds the maximum envelope size");
        return Vec::new();
    }
    pieces
}

async fn write_all(write: &mut (impl AsyncWriteExt + Unpin), pending: &mut Pending) -> io::Result<()> {
    let stalled = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the peer to read");
    while pending.has_remaining() {
        let written = timeout(PEER_STALLED_MAX, write.write_buf(pending)).await.map_err(stalled)??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    timeout(PEER_STALLED_MAX, write.flush()).await.map_err(stalled)?
}
