//! Times the requests of one connection. The reader queues each request's arrival time for the writer, so the driver's
//! thread does no work for it.

use std::sync::Arc;
use std::time::Instant;

use tidelog_protocol::id::RequestId;
use tidelog_protocol::kafka::{Request, RequestBody, Response};
use tokio::sync::mpsc;

use crate::metrics::ClientCounters;

/// Creates the two ends for one connection.
pub(super) fn request_timer(counters: &Arc<ClientCounters>) -> (Arrivals, Completions) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Arrivals { counters: Arc::clone(counters), sender }, Completions { counters: Arc::clone(counters), receiver })
}

/// The reader's end.
pub(super) struct Arrivals {
    counters: Arc<ClientCounters>,
    sender: mpsc::UnboundedSender<(RequestId, Instant)>,
}

impl Arrivals {
    /// Counts a request. Call this before the request is passed to the driver.
    pub(super) fn received(&self, id: RequestId, request: &Request, at: Instant) {
        self.counters.received(request.header.api_key);
        // Without responses, the queue would grow for as long as the producer stays connected.
        if !matches!(&request.body, RequestBody::Produce(produce) if produce.acks == 0) {
            // Fails if the writer has stopped, and then no response follows.
            let _ = self.sender.send((id, at));
        }
    }
}

/// The writer's end.
pub(super) struct Completions {
    counters: Arc<ClientCounters>,
    receiver: mpsc::UnboundedReceiver<(RequestId, Instant)>,
}

impl Completions {
    /// Counts a response. Responses must be reported in request order.
    pub(super) fn responded(&mut self, id: RequestId, response: &Response) {
        let arrival = std::iter::from_fn(|| self.receiver.try_recv().ok()).find(|(request, _)| *request >= id);
        self.counters.responded(response, arrival.map(|(_, at)| at.elapsed()));
    }
}
