//! The reading half of a client connection: splits the stream into frames, decodes them and passes the requests to the
//! driver.

use std::cell::RefCell;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use tidelog_broker::effect::Input;
use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::{ApiKey, FrameReader, FrameTooLarge, Malformed};
use tidelog_protocol::limits::REQUEST_BYTES_MAX;
use tidelog_sasl::{Outcome, Reply};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::authenticator::Authenticator;
use super::decode::Decoder;
use super::large_messages::is_produce;
use super::session::Session;
use super::timing::Arrivals;
use super::transport::ReadHalf;
use super::upload::{self, Upload};
use crate::buffer_pool::BufferPool;
use crate::inbox::link::{Gate, Outgoing};
use crate::limits::{CONNECTION_IDLE_MAX, FRAME_BYTES_FREE, READ_BYTES, READ_BYTES_MIN};
use crate::memory::{NetworkMemory, Reservation};

/// A connection may have this many small requests in flight without shared memory, so that large ones do not delay them.
const FREE_REQUESTS: u64 = 5;
/// The size of such a request. It fits a batch of the Java producer's default size.
const FREE_REQUEST_BYTES: usize = 20 * 1024;
/// The memory of a Produce request apart from its frame.
const PRODUCE_OVERHEAD_BYTES: usize = 1024;
/// Any other request and its response take up to this multiple of its frame, and of [`PRODUCE_OVERHEAD_BYTES`].
const EXPANSION: usize = 16;

/// The reason why the reader stopped.
#[derive(Debug)]
pub(super) enum CloseReason {
    /// The client closed the connection.
    ClientClosed,
    /// Reading from the socket failed.
    Failed(io::Error),
    /// A frame exceeds the size limit.
    Frame(FrameTooLarge),
    /// A frame is not a valid request.
    Request(Malformed),
    /// The idle timeout expired with no request in flight.
    Idle,
    /// The client was too slow in the middle of a large request.
    Stalled(io::Error),
    /// The SASL session has ended, which the authenticator has reported.
    LoggedOut,
    DriverStopped,
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClientClosed => f.write_str("the client closed the connection"),
            Self::Failed(error) => error.fmt(f),
            Self::Frame(error) => error.fmt(f),
            Self::Request(error) => error.fmt(f),
            Self::Idle => f.write_str("the idle timeout expired"),
            Self::Stalled(error) => write!(f, "timed out waiting for the rest of a large request: {error}"),
            Self::LoggedOut => f.write_str("the client is no longer logged in"),
            Self::DriverStopped => f.write_str("the node is shutting down"),
        }
    }
}

impl CloseReason {
    fn of_upload(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::ClientClosed,
            io::ErrorKind::TimedOut => Self::Stalled(error),
            _ => Self::Failed(error),
        }
    }

    /// Whether the client violated the protocol, which is logged at info level.
    pub(super) fn is_fault(&self) -> bool {
        match self {
            Self::Frame(_) | Self::Request(_) | Self::Stalled(_) => true,
            Self::ClientClosed | Self::Failed(_) | Self::Idle | Self::LoggedOut | Self::DriverStopped => false,
        }
    }
}

/// The reading half of one connection.
pub(super) struct Reader<'a> {
    pub(super) socket: &'a mut ReadHalf,
    pub(super) session: &'a Session,
    pub(super) gate: Arc<Gate>,
    pub(super) memory: &'a NetworkMemory,
    pub(super) pool: &'a BufferPool,
    pub(super) arrivals: Arrivals,
    pub(super) authenticator: Option<Authenticator>,
    /// The writer's queue.
    pub(super) queue: &'a mpsc::WeakUnboundedSender<Outgoing>,
}

impl Reader<'_> {
    /// Reads requests until the connection must close. `frames` holds the bytes that have already arrived.
    pub(super) async fn run(self, frames: FrameReader) -> CloseReason {
        match self.read(frames).await {
            Ok(never) => match never {},
            Err(reason) => reason,
        }
    }

    async fn read(mut self, mut frames: FrameReader) -> Result<std::convert::Infallible, CloseReason> {
        let mut last = RequestId(0);
        // The last request that waits for other clients.
        let mut last_waiting = RequestId(0);
        // The size of the last frame.
        let mut frame_bytes = 0;
        let mut is_small_producer = false;
        let mut upload = Upload::default();
        let mut decoder = Decoder::new(self.session.conn, self.session.keeps_frames());
        // Postponing one timer is cheaper than starting one for each read.
        let mut timer = pin!(sleep(CONNECTION_IDLE_MAX));
        loop {
            while let Some(frame) = frames.next_frame().map_err(CloseReason::Frame)?.or_else(|| upload.frame.take()) {
                let arrived = Instant::now();
                // A quota can mute the connection for minutes, during which an upload would keep its memory.
                if !upload.holds_memory() {
                    self.gate.open().await;
                }
                last = RequestId(last.0 + 1);
                let (frame, is_last) = match &mut self.authenticator {
                    Some(authenticator) if !authenticator.admits(&frame) => {
                        queue_reply(*Box::pin(authenticator.reauthenticate(frame)).await, last, self.queue)?
                    }
                    _ => (frame, false),
                };
                frame_bytes = frame.len();
                is_small_producer = is_produce(&frame) && frame_bytes <= READ_BYTES_MIN;
                let waits = waits_for_others(&frame);
                let is_free = frame_bytes <= FREE_REQUEST_BYTES && self.gate.in_flight(last) <= FREE_REQUESTS;
                if waits {
                    last_waiting = last;
                } else if !is_free {
                    self.gate.responded_to(last_waiting).await;
                }
                let mut reservation = if is_free { None } else { Some(reserve(self.memory, &frame).await) };
                upload = Upload::default();
                let (input, raw_frame) =
                    decoder.decode(last, frame, self.memory).await.map_err(CloseReason::Request)?;
                let Input::Request { request, .. } = input.input() else { unreachable!("a request was decoded") };
                self.arrivals.received(last, request, arrived, waits || self.gate.is_held(), &mut reservation);
                self.gate.request_queued();
                if !self.session.request(input, raw_frame, frame_bytes, reservation) {
                    return Err(CloseReason::DriverStopped);
                }
                if is_last {
                    // The writer closes the connection after the response.
                    return std::future::pending().await;
                }
            }
            // With nothing buffered, a muted connection is read once more, to notice that its client has closed it.
            if !frames.buffer().is_empty() {
                self.gate.open().await;
            }
            let missing = bytes_missing(frames.buffer());
            if missing > FRAME_BYTES_FREE {
                self.gate.responded_to(last_waiting).await;
                let received = upload::receive(self.socket, frames.buffer(), missing, self.memory, self.pool);
                upload = Box::pin(received).await.map_err(CloseReason::of_upload)?;
                continue;
            }
            let read = read_more(self.socket, frames.buffer(), missing, frame_bytes, is_small_producer);
            timer.as_mut().reset(tokio::time::Instant::now() + CONNECTION_IDLE_MAX);
            tokio::select! {
                biased;
                count = read => if count.map_err(CloseReason::Failed)? == 0 {
                    return Err(CloseReason::ClientClosed);
                },
                () = &mut timer => if self.gate.is_idle(last) {
                    return Err(CloseReason::Idle);
                },
            }
        }
    }
}

/// Whether a request can wait for other clients for minutes. Their requests need shared memory, so it holds none
/// meanwhile, and a later request of its connection gets none before its response.
fn waits_for_others(frame: &[u8]) -> bool {
    let apis = [ApiKey::Fetch, ApiKey::ShareFetch, ApiKey::JoinGroup, ApiKey::SyncGroup];
    apis.iter().any(|api| frame.starts_with(&api.code().to_be_bytes()))
}

/// Waits for the memory of a request.
async fn reserve(memory: &NetworkMemory, frame: &[u8]) -> Reservation {
    let bytes = frame.len() + PRODUCE_OVERHEAD_BYTES;
    if is_produce(frame) {
        memory.produce.reserve(bytes).await
    } else {
        memory.requests.reserve(EXPANSION * bytes).await
    }
}

/// Gives the writer a reply of the SASL session. Returns the placeholder to pass to the broker as request `id`, and
/// whether it is the last request of the connection.
fn queue_reply(
    reply: Reply,
    id: RequestId,
    queue: &mpsc::WeakUnboundedSender<Outgoing>,
) -> Result<(Bytes, bool), CloseReason> {
    let close = matches!(reply.outcome, Outcome::Failed(_));
    let (response, placeholder) = reply.response.zip(reply.placeholder).ok_or(CloseReason::LoggedOut)?;
    let response = Box::new(response);
    let sent = queue.upgrade().and_then(|queue| queue.send(Outgoing::Replace { id, response, close }).ok());
    sent.map(|()| (placeholder, close)).ok_or(CloseReason::DriverStopped)
}

/// Reads the `missing` bytes of a small frame, or the start of the next frame.
async fn read_more(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    missing: usize,
    last_frame_bytes: usize,
    is_small_producer: bool,
) -> io::Result<usize> {
    if is_small_producer && is_used_up(buffer) {
        read_shared(socket, buffer).await
    } else {
        socket.read_buf(with_space(buffer, missing, last_frame_bytes)).await
    }
}

fn is_used_up(buffer: &BytesMut) -> bool {
    buffer.is_empty() && buffer.capacity() < READ_BYTES_MIN
}

/// Reads into a buffer that this thread's connections share, and replaces `received` with that part of it.
///
/// A thousand buffers that fill slowly would miss the CPU's caches. A cached batch keeps all of this one in memory, so
/// a connection uses it only after a small Produce request.
async fn read_shared(socket: &mut ReadHalf, received: &mut BytesMut) -> io::Result<usize> {
    thread_local!(static SHARED: RefCell<BytesMut> = RefCell::default());
    let mut read = |cx: &mut Context<'_>, shared: &mut BytesMut| {
        if is_used_up(shared) {
            *shared = BytesMut::with_capacity(READ_BYTES);
        }
        pin!(socket.read_buf(shared)).poll(cx).map(|count| count.inspect(|_| *received = shared.split()))
    };
    poll_fn(|cx| SHARED.with_borrow_mut(|shared| read(cx, shared))).await
}

/// Returns `buffer` with spare capacity for the `missing` bytes of its frame.
///
/// The start of a frame that outgrows the buffer is copied. While frames are large, little of the next one is read.
fn with_space(buffer: &mut BytesMut, missing: usize, last_frame_bytes: usize) -> &mut BytesMut {
    if buffer.capacity() - buffer.len() < missing.max(READ_BYTES_MIN) {
        let ahead = if last_frame_bytes > READ_BYTES / 2 { READ_BYTES_MIN } else { READ_BYTES };
        buffer.reserve(missing + ahead);
    }
    buffer
}

/// Returns how many bytes of the first frame in `buffer` are missing, or zero if its length prefix is incomplete. The
/// length is capped at the request size limit, because the frame reader rejects larger frames.
fn bytes_missing(buffer: &[u8]) -> usize {
    let Some(prefix) = buffer.first_chunk::<4>() else {
        return 0;
    };
    let length = u32::from_be_bytes(*prefix).min(REQUEST_BYTES_MAX) as usize;
    (length + 4).saturating_sub(buffer.len())
}
