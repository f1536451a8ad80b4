//! Times the requests of one connection, and holds their memory until their responses are sent. The reader queues both
//! for the writer, so the driver's thread does no work for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::{Request, RequestBody, Response};
use tokio::sync::mpsc;

use crate::memory::Reservation;
use crate::metrics::ClientCounters;

/// A request, with the time of its arrival and its memory.
type Arrival = (RequestId, Instant, Option<Reservation>);

/// Creates the two ends for one connection.
pub(super) fn request_timer(counters: &Arc<ClientCounters>) -> (Arrivals, Completions) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (
        Arrivals { counters: Arc::clone(counters), sender },
        Completions { counters: Arc::clone(counters), receiver, released: VecDeque::new(), unsent: Vec::new() },
    )
}

/// The reader's end.
pub(super) struct Arrivals {
    counters: Arc<ClientCounters>,
    sender: mpsc::UnboundedSender<Arrival>,
}

impl Arrivals {
    /// Counts a request. Call this before the request is passed to the driver. Takes the `reservation` if it must last
    /// until the response. That is not so if the request `waits` for other clients or for a quota.
    pub(super) fn received(
        &self,
        id: RequestId,
        request: &Request,
        at: Instant,
        waits: bool,
        reservation: &mut Option<Reservation>,
    ) {
        self.counters.received(request.header.api_key);
        // Without responses, the queue would grow for as long as the producer stays connected.
        if matches!(&request.body, RequestBody::Produce(produce) if produce.acks == 0) {
            return;
        }
        // Fails if the writer has stopped, and then no response follows.
        let _ = self.sender.send((id, at, if waits { None } else { reservation.take() }));
    }
}

/// The writer's end.
pub(super) struct Completions {
    counters: Arc<ClientCounters>,
    receiver: mpsc::UnboundedReceiver<Arrival>,
    /// The requests before those in `receiver`, whose memory is free already.
    released: VecDeque<Arrival>,
    /// The memory of the responses that are being written.
    unsent: Vec<Reservation>,
}

impl Completions {
    /// Counts a response. Responses must be reported in request order.
    pub(super) fn responded(&mut self, id: RequestId, response: &Response) {
        let next = || self.released.pop_front().or_else(|| self.receiver.try_recv().ok());
        let arrival = std::iter::from_fn(next).find(|(request, ..)| *request >= id);
        self.counters.responded(response, arrival.as_ref().map(|(_, at, _)| at.elapsed()));
        if let Some((_, _, Some(reservation))) = arrival {
            self.unsent.push(reservation);
        }
    }

    /// Frees the memory of the requests that have no response yet.
    pub(super) fn release(&mut self) {
        while let Ok((id, at, _)) = self.receiver.try_recv() {
            self.released.push_back((id, at, None));
        }
    }

    /// Frees the memory of the responses so far.
    pub(super) fn sent(&mut self) {
        self.unsent.clear();
    }
}
