//! Looks up the id of the Kafka cluster for `GET /`.
//!
//! The first request starts the lookup and waits briefly for it. Later requests never wait, because health checks use
//! this path too: while the brokers are unreachable, the id is null.

use serde_json::json;

use crate::api::{RestResponse, WorkerEffect};
use crate::client::{CallId, Failure, Operation, Outcome};
use crate::time::{Duration, Instant};

/// The id of the lookup among the calls of the worker's Kafka client.
pub(crate) const CALL: CallId = CallId(0);

const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster id, and the requests that wait for it.
#[derive(Default, Debug)]
pub(crate) struct ClusterId {
    id: Option<String>,
    is_in_flight: bool,
    /// Set by the first request. No request waits beyond it.
    wait_until: Option<Instant>,
    /// The host's ids of the requests that have no response yet.
    requests: Vec<u64>,
}

impl ClusterId {
    pub(crate) fn submit(&mut self, now: Instant, request: u64) {
        self.wait_until.get_or_insert(now + FIRST_LOOKUP_TIMEOUT);
        self.requests.push(request);
    }

    /// Returns the call to make, if a request needs one.
    pub(crate) fn next_call(&mut self) -> Option<(CallId, Operation)> {
        let is_needed = self.id.is_none() && !self.is_in_flight && !self.requests.is_empty();
        self.is_in_flight |= is_needed;
        is_needed.then(|| (CALL, Operation::Describe { topics: Some(Vec::new()) }))
    }

    pub(crate) fn on_completed(&mut self, now: Instant, result: Result<Outcome, Failure>, out: &mut Vec<WorkerEffect>) {
        if let Ok(Outcome::Cluster { cluster_id, .. }) = result {
            self.id = cluster_id;
        }
        (self.is_in_flight, self.wait_until) = (false, Some(now));
        self.respond(now, out);
    }

    /// Responds to the requests, unless they may still wait.
    pub(crate) fn respond(&mut self, now: Instant, out: &mut Vec<WorkerEffect>) {
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            let version = env!("CARGO_PKG_VERSION");
            let body = json!({ "version": version, "commit": "tidelog", "kafka_cluster_id": self.id });
            let response = RestResponse::new(200, body);
            out.extend(self.requests.drain(..).map(|id| WorkerEffect::Answer { id, answer: response.clone() }));
        }
    }

    /// Returns when [`Self::respond`] must be called next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.wait_until.filter(|_| !self.requests.is_empty())
    }
}
