//! The writing half of a client connection: encodes responses and sends them with vectored writes.

use std::collections::BTreeMap;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::{Response, ResponseStream};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};
use tokio::time::timeout;

use super::Pending;
use super::large_messages::is_large_response;
use super::pace::Pace;
use super::timing::Completions;
use super::transport::WriteHalf;
use crate::buffer_pool::BufferPool;
use crate::host::run_blocking;
use crate::inbox::link::{DirectWrite, Gate, Outgoing};
use crate::limits::{CONNECTION_STALLED_MAX, WRITE_BYTES};
use crate::memory::NetworkMemory;

/// After a response up to this size, its buffer is kept for the next one.
const SMALL_RESPONSE_BYTES: usize = 256;

/// The sending side of a socket. The writer task holds its lock while it works, and the driver may use it in between.
pub(super) struct Output {
    socket: WriteHalf,
    pending: Pending,
    completions: Completions,
    pool: BufferPool,
    memory: Arc<NetworkMemory>,
    /// The large pieces in `pending`, which go to the pool once they are sent.
    large: Vec<Bytes>,
    spare: BytesMut,
}

impl Output {
    pub(super) fn new(
        socket: WriteHalf,
        completions: Completions,
        pool: BufferPool,
        memory: Arc<NetworkMemory>,
    ) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            socket,
            pending: Pending::default(),
            completions,
            pool,
            memory,
            large: Vec::new(),
            spare: BytesMut::new(),
        }))
    }

    fn push(&mut self, id: RequestId, response: &Response) {
        let before = self.pending.remaining();
        let spare = response.encode_in(std::mem::take(&mut self.spare), &mut |piece| {
            if BufferPool::is_worth_recycling(&piece) {
                self.large.push(piece.clone());
            }
            self.pending.push(piece);
        });
        if self.pending.remaining() - before <= SMALL_RESPONSE_BYTES {
            self.spare = spare;
        }
        self.completions.responded(id, response);
    }

    /// Writes without waiting. Returns false if bytes remain, or if the socket has an error that a retry will report.
    fn try_write(&mut self) -> bool {
        let cx = &mut Context::from_waker(Waker::noop());
        while self.pending.has_remaining() {
            // The kernel needs less time for a write that is not vectored.
            let written = if self.pending.chunk().len() == self.pending.remaining() {
                let written = Pin::new(&mut self.socket).poll_write(cx, self.pending.chunk());
                written.map(|result| result.inspect(|count| self.pending.advance(*count)))
            } else {
                pin!(self.socket.write_buf(&mut self.pending)).poll(cx)
            };
            if !matches!(written, Poll::Ready(Ok(1..))) {
                return false;
            }
        }
        matches!(Pin::new(&mut self.socket).poll_flush(cx), Poll::Ready(Ok(())))
    }

    /// Sends the pending bytes, which may end in the middle of a response.
    async fn write_at(&mut self, pace: &mut Pace<'_>) -> io::Result<()> {
        while self.pending.has_remaining() {
            if Box::pin(pace.transfer(self.socket.write_buf(&mut self.pending))).await? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Box::pin(pace.transfer(async { self.socket.flush().await.map(|()| 0) })).await?;
        Ok(())
    }

    /// Sends the pending responses, and frees their memory.
    async fn write_pending(&mut self) -> io::Result<()> {
        // Most writes need no timer.
        if !self.try_write() {
            let memory = Arc::clone(&self.memory);
            self.write_at(&mut Pace::new(&memory, CONNECTION_STALLED_MAX)).await?;
        }
        self.completions.sent();
        self.large.drain(..).for_each(|piece| self.pool.recycle(piece));
        Ok(())
    }
}

impl DirectWrite for Output {
    fn try_send(&mut self, responses: &[(RequestId, Response)]) -> bool {
        responses.iter().for_each(|(id, response)| self.push(*id, response));
        let is_sent = self.try_write();
        if is_sent {
            self.completions.sent();
        }
        is_sent
    }
}

/// Encodes a large response piece by piece on blocking threads, and sends all pieces but the last. While the client does
/// not read, the connection holds one piece and no thread.
async fn push_large(
    mut output: OwnedMutexGuard<Output>,
    id: RequestId,
    response: Box<Response>,
) -> io::Result<OwnedMutexGuard<Output>> {
    output.completions.responded(id, &response);
    let memory = Arc::clone(&output.memory);
    let mut pace = Pace::new(&memory, CONNECTION_STALLED_MAX);
    let mut stream = ResponseStream::new(response, WRITE_BYTES);
    loop {
        let turn = memory.encoding_threads.acquire().await.expect("the semaphore is never closed");
        let encode = move || {
            let rest = stream.advance(&mut |piece| output.pending.push(piece));
            (output, rest)
        };
        let rest;
        (output, rest) = run_blocking(encode).await;
        drop(turn);
        let Some(rest) = rest.map_err(io::Error::other)? else { return Ok(output) };
        stream = rest;
        output.write_at(&mut pace).await?;
    }
}

/// Sends queued responses until [`Outgoing::Close`] arrives or the driver drops the link, then shuts down the socket.
/// Returns true in the first case. Calls `flushed` for each [`Outgoing::Flush`], after sending the responses before it.
pub(super) async fn run(
    output: Arc<Mutex<Output>>,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
    gate: Arc<Gate>,
    flushed: impl Fn(),
) -> io::Result<bool> {
    let mut replacements = BTreeMap::new();
    let mut closing = false;
    while !closing && let mut next @ Some(_) = queue.recv().await {
        let mut output = Arc::clone(&output).lock_owned().await;
        let mut sent = None;
        let mut flushes = 0_usize;
        while let Some(outgoing) = next {
            match outgoing {
                Outgoing::Response { id, mut response } => {
                    if let Some(replacement) = replacements.remove(&id) {
                        (response, closing) = replacement;
                    }
                    if is_large_response(&response.body) {
                        output = Box::pin(push_large(output, id, response)).await?;
                    } else {
                        output.push(id, &response);
                    }
                    sent = Some((id, sent.map_or(1, |(_, count)| count + 1)));
                }
                Outgoing::Resume { last, count } => sent = Some((last, count)),
                Outgoing::Flush => flushes += 1,
                Outgoing::Release => output.completions.release(),
                Outgoing::Replace { id, response, close } => {
                    replacements.insert(id, (response, close));
                }
                Outgoing::Close => closing = true,
            }
            if closing || output.pending.remaining() >= WRITE_BYTES || queue.is_empty() {
                break;
            }
            next = queue.try_recv().ok();
        }
        output.write_pending().await?;
        if let Some((last, count)) = sent {
            gate.sent(last, count);
        }
        for _ in 0..flushes {
            flushed();
        }
    }
    timeout(CONNECTION_STALLED_MAX, output.lock().await.socket.shutdown()).await??;
    Ok(closing)
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn output_to(socket: tokio::io::DuplexStream) -> Arc<Mutex<Output>> {
        Output::new(
            Box::new(socket),
            crate::net::timing::request_timer(&Arc::default()).1,
            BufferPool::default(),
            Arc::default(),
        )
    }

    #[tokio::test]
    async fn writer_reports_each_of_several_queued_flushes() {
        let (socket, _client) = tokio::io::duplex(64);
        let output = output_to(socket);
        let (link, gate, queue) = crate::inbox::link::Link::new();
        link.flush();
        link.flush();
        link.close();
        let reported = std::cell::Cell::new(0);
        run(output, queue, gate, || reported.set(reported.get() + 1)).await.unwrap();
        assert_eq!(reported.get(), 2);
    }

    #[tokio::test]
    async fn large_response_keeps_its_place_among_small_ones() {
        use tidelog_protocol::kafka::messages::ListGroupsResponse;
        use tidelog_protocol::kafka::{ApiKey, RequestHeader};
        use tokio::io::AsyncReadExt;

        let (socket, mut client) = tokio::io::duplex(4_096);
        let output = output_to(socket);
        let (link, gate, queue) = crate::inbox::link::Link::new();
        let mut expected = Vec::new();
        for (correlation_id, groups) in [(1, 1), (2, 6_000), (3, 1)] {
            let header = RequestHeader { api_key: ApiKey::ListGroups, api_version: 4, correlation_id, client_id: None };
            let body = ListGroupsResponse { groups: vec![Default::default(); groups], ..Default::default() };
            let response = Response::to(&header, body);
            assert_eq!(is_large_response(&response.body), correlation_id == 2);
            expected.extend(response.encode().concat());
            link.respond(RequestId(correlation_id as u64), Box::new(response));
        }
        link.close();
        let mut received = Vec::new();
        let (closed, read) = tokio::join!(run(output, queue, gate.clone(), || {}), client.read_to_end(&mut received));
        assert!(closed.is_ok() && read.is_ok() && gate.is_idle(RequestId(3)));
        assert_eq!(received, expected);
    }

    #[tokio::test]
    async fn listing_of_several_pieces_arrives_whole() {
        use tidelog_protocol::kafka::messages::{MetadataResponse, MetadataResponseTopic};
        use tidelog_protocol::kafka::{ApiKey, RequestHeader};
        use tokio::io::AsyncReadExt;

        let (socket, mut client) = tokio::io::duplex(64 * 1024);
        let (link, gate, queue) = crate::inbox::link::Link::new();
        let header = RequestHeader { api_key: ApiKey::Metadata, api_version: 12, correlation_id: 1, client_id: None };
        let topic = MetadataResponseTopic { name: Some("t".repeat(249)), ..Default::default() };
        let response =
            Response::to(&header, MetadataResponse { topics: vec![topic; 10_000].into(), ..Default::default() });
        let expected = response.encode().concat();
        assert!(expected.len() > 2 * WRITE_BYTES);
        link.respond(RequestId(1), Box::new(response));
        link.close();
        let mut received = Vec::new();
        let (closed, read) =
            tokio::join!(run(output_to(socket), queue, gate, || {}), client.read_to_end(&mut received));
        assert!(closed.is_ok() && read.is_ok() && received == expected);
    }

    #[tokio::test]
    async fn writer_completes_a_partial_direct_write_in_order() {
        use tidelog_protocol::kafka::messages::ProduceResponse;
        use tidelog_protocol::kafka::{ApiKey, RequestHeader};
        use tokio::io::AsyncReadExt;

        let response = |correlation_id| {
            let header = RequestHeader { api_key: ApiKey::Produce, api_version: 3, correlation_id, client_id: None };
            Response::to(&header, ProduceResponse::default())
        };
        let expected: Vec<u8> = (1..=4).flat_map(|id| response(id).encode().concat()).collect();
        // The socket accepts the first response and a part of the second.
        let (socket, mut client) = tokio::io::duplex(expected.len() / 3);
        let output = output_to(socket);
        let (link, gate, queue) = crate::inbox::link::Link::new();
        let link = link.with_socket(&output);
        for id in 1..=4 {
            link.respond_directly(vec![(RequestId(id as u64), response(id))]);
            assert_eq!(gate.is_idle(RequestId(id as u64)), id == 1);
        }
        link.close();
        let mut received = Vec::new();
        let (closed, read) = tokio::join!(run(output, queue, gate.clone(), || {}), client.read_to_end(&mut received));
        assert!(closed.is_ok() && read.is_ok() && gate.is_idle(RequestId(4)));
        assert_eq!(received, expected);
    }
}
