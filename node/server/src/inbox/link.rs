//! The state shared by the driver and by the reader and writer of a client connection.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::Response;
use tokio::sync::{Mutex, Notify, mpsc};

use crate::limits::RESPONSES_UNSENT_MAX;

/// The most requests of one connection that wait in the driver's queue.
const REQUESTS_QUEUED_MAX: usize = 128;

/// An item in the writer's queue. It is small, because each connection's queue allocates 32 at once.
#[derive(Debug)]
pub(crate) enum Outgoing {
    /// Sends a response.
    Response { id: RequestId, response: Box<Response> },
    /// Sends this response in place of the broker's, which comes later. With `close`, it is the last response.
    Replace { id: RequestId, response: Box<Response>, close: bool },
    /// Sends the rest of `count` responses that the driver could write only partly. No earlier response is unsent.
    Resume { last: RequestId, count: usize },
    /// Notifies the broker once all earlier responses have been sent.
    Flush,
    /// Frees the memory of the requests that have no response yet.
    Release,
    /// Closes the connection.
    Close,
}

/// A socket to which the driver can write without waking the writer task.
pub(crate) trait DirectWrite: Send {
    /// Writes responses without blocking. Returns false if the writer must send the rest, or handle an error.
    fn try_send(&mut self, responses: &[(RequestId, Response)]) -> bool;
}

/// The driver's end of a connection.
#[derive(Debug)]
pub(crate) struct Link {
    queue: mpsc::UnboundedSender<Outgoing>,
    gate: Arc<Gate>,
    socket: Option<Weak<Mutex<dyn DirectWrite>>>,
}

impl Link {
    /// Returns a link, the reader's gate and the writer's queue. Dropping the link closes the queue.
    pub(crate) fn new() -> (Self, Arc<Gate>, mpsc::UnboundedReceiver<Outgoing>) {
        let (queue, outgoing) = mpsc::unbounded_channel();
        let gate = Arc::new(Gate::default());
        let link = Self { queue, gate: Arc::clone(&gate), socket: None };
        (link, gate, outgoing)
    }

    /// Returns a sender that does not keep the queue open.
    pub(crate) fn downgrade(&self) -> mpsc::WeakUnboundedSender<Outgoing> {
        self.queue.downgrade()
    }

    /// Queues a response.
    pub(crate) fn respond(&self, id: RequestId, response: Box<Response>) {
        self.gate.unsent.fetch_add(1, Ordering::AcqRel);
        // Fails if the connection is closing. The driver then receives `Closed`.
        let _ = self.queue.send(Outgoing::Response { id, response });
    }

    /// Lets [`Self::respond_directly`] use the writer's socket, without keeping it open.
    pub(crate) fn with_socket(self, socket: &Arc<Mutex<impl DirectWrite + 'static>>) -> Self {
        Self { socket: Some(Arc::downgrade(socket) as _), ..self }
    }

    /// Sends responses from the calling thread if the writer is idle, and otherwise queues them. They must not be
    /// responses that the writer [replaces](Outgoing::Replace).
    pub(crate) fn respond_directly(&self, responses: Vec<(RequestId, Response)>) {
        let all_sent = self.gate.unsent.load(Ordering::Acquire) == 0;
        let socket = self.socket.as_ref().filter(|_| all_sent).and_then(|it| it.upgrade()?.try_lock_owned().ok());
        let (Some(mut socket), Some(&(last, _))) = (socket, responses.last()) else {
            return responses.into_iter().for_each(|(id, response)| self.respond(id, Box::new(response)));
        };
        if socket.try_send(&responses) {
            self.gate.last_sent.store(last.0, Ordering::Release);
        } else {
            self.gate.unsent.fetch_add(responses.len(), Ordering::AcqRel);
            // Fails if the connection is closing. The driver then receives `Closed`.
            let _ = self.queue.send(Outgoing::Resume { last, count: responses.len() });
        }
    }

    /// Requests an `Input::Flushed` for when all queued responses have been sent.
    pub(crate) fn flush(&self) {
        // Fails if the connection is closing. The driver then receives `Closed`.
        let _ = self.queue.send(Outgoing::Flush);
    }

    /// Closes the connection after sending the queued responses.
    pub(crate) fn close(&self) {
        // Fails if the connection is already closing.
        let _ = self.queue.send(Outgoing::Close);
    }

    /// Records that the driver has taken a request from its queue.
    pub(crate) fn request_taken(&self) {
        // Waking the reader for each request would cost more than many requests do.
        if self.gate.queued.fetch_sub(1, Ordering::AcqRel) == REQUESTS_QUEUED_MAX / 2 {
            self.gate.changed.notify_one();
        }
    }

    /// Stops or resumes reading.
    pub(crate) fn mute(&self, muted: bool) {
        self.gate.muted.store(muted, Ordering::Release);
        self.gate.held.store(false, Ordering::Release);
        self.gate.changed.notify_one();
    }

    /// Notes that a quota holds back the responses until the connection is unmuted. Its requests keep no shared memory
    /// for that long.
    pub(crate) fn hold(&self) {
        self.gate.held.store(true, Ordering::Release);
        // Fails if the connection is closing, which frees the memory too.
        let _ = self.queue.send(Outgoing::Release);
    }
}

/// Applies backpressure to the reader of a connection.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// Whether the broker has muted the connection.
    muted: AtomicBool,
    /// Whether a quota holds back its responses.
    held: AtomicBool,
    /// The number of requests in the driver's queue.
    queued: AtomicUsize,
    /// The number of responses not yet written to the socket.
    unsent: AtomicUsize,
    /// The id of the last request whose response was sent.
    last_sent: AtomicU64,
    /// Wakes the reader, the only task that waits.
    changed: Notify,
}

impl Gate {
    /// Waits until the connection is unmuted and has few enough queued requests and unsent responses.
    pub(crate) async fn open(&self) {
        while self.muted.load(Ordering::Acquire)
            || self.queued.load(Ordering::Acquire) >= REQUESTS_QUEUED_MAX
            || self.unsent.load(Ordering::Acquire) >= RESPONSES_UNSENT_MAX
        {
            self.changed.notified().await;
        }
    }

    /// Waits until the response to `id` has been sent. It must be one that [`Link::respond_directly`] never gets.
    pub(crate) async fn responded_to(&self, id: RequestId) {
        while !self.is_idle(id) {
            self.changed.notified().await;
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held.load(Ordering::Acquire)
    }

    /// Counts a request. Call this before the request is passed to the driver.
    pub(crate) fn request_queued(&self) {
        self.queued.fetch_add(1, Ordering::AcqRel);
    }

    /// Records that `count` responses were sent, ending with the response to `last`.
    pub(crate) fn sent(&self, last: RequestId, count: usize) {
        self.last_sent.store(last.0, Ordering::Release);
        self.unsent.fetch_sub(count, Ordering::AcqRel);
        self.changed.notify_one();
    }

    /// The number of requests up to `last` whose responses have not been sent, counted as by [`Self::is_idle`].
    pub(crate) fn in_flight(&self, last: RequestId) -> u64 {
        last.0.saturating_sub(self.last_sent.load(Ordering::Acquire))
    }

    /// Whether all responses up to request `last` have been sent. A request without a response (`acks=0`) counts as
    /// pending until a later response is sent.
    pub(crate) fn is_idle(&self, last: RequestId) -> bool {
        self.last_sent.load(Ordering::Acquire) >= last.0
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use tidelog_protocol::kafka::{ApiKey, ErrorCode, RequestHeader, api_versions_response};

    use super::*;

    fn response() -> Box<Response> {
        let header = RequestHeader { api_key: ApiKey::ApiVersions, api_version: 3, correlation_id: 1, client_id: None };
        Box::new(Response::to(&header, api_versions_response(3, ErrorCode::None)))
    }

    fn is_open(gate: &Gate) -> bool {
        let open = pin!(gate.open());
        open.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    #[test]
    fn gate_closes_while_too_many_responses_are_unsent() {
        let (link, gate, _queue) = Link::new();
        for id in 1..RESPONSES_UNSENT_MAX as u64 {
            link.respond(RequestId(id), response());
            assert!(is_open(&gate), "after {id}");
        }
        let last = RESPONSES_UNSENT_MAX as u64;
        link.respond(RequestId(last), response());
        assert!(!is_open(&gate));
        gate.sent(RequestId(1), 1);
        assert!(is_open(&gate));
        assert!(!gate.is_idle(RequestId(last)));
        gate.sent(RequestId(last), RESPONSES_UNSENT_MAX - 1);
        assert!(gate.is_idle(RequestId(last)));
    }

    #[test]
    fn reader_with_too_many_queued_requests_resumes_when_half_are_taken() {
        let (link, gate, _queue) = Link::new();
        for _ in 0..REQUESTS_QUEUED_MAX {
            assert!(is_open(&gate));
            gate.request_queued();
        }
        let mut open = pin!(gate.open());
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..=REQUESTS_QUEUED_MAX / 2 {
            assert_eq!(open.as_mut().poll(&mut context), Poll::Pending);
            link.request_taken();
        }
        assert_eq!(open.as_mut().poll(&mut context), Poll::Ready(()));
    }

    #[test]
    fn gate_stays_closed_until_unmuted() {
        let (link, gate, _queue) = Link::new();
        link.mute(true);
        let mut open = pin!(gate.open());
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(open.as_mut().poll(&mut context), Poll::Pending);
        link.respond(RequestId(1), response());
        gate.sent(RequestId(1), 1);
        assert_eq!(open.as_mut().poll(&mut context), Poll::Pending);
        link.mute(false);
        assert_eq!(open.as_mut().poll(&mut context), Poll::Ready(()));
    }

    #[test]
    fn dropping_the_link_closes_the_queue_after_its_pending_items() {
        let (link, _gate, mut queue) = Link::new();
        link.respond(RequestId(1), response());
        let weak_queue = link.downgrade();
        drop(link);
        assert!(weak_queue.upgrade().is_none());
        assert!(matches!(queue.try_recv(), Ok(Outgoing::Response { .. })));
        assert_eq!(queue.try_recv().err(), Some(mpsc::error::TryRecvError::Disconnected));
    }
}
