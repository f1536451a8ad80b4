//! Finds a transactional producer's coordinators and sends them one request at a time.
//!
//! The requests have their own connections. A coordinator closes a connection that may carry a delayed request of an
//! earlier transaction, and that must not fail the Produce requests to the same broker.

use std::collections::BTreeMap;

use crate::api::{Config, Effect, RetriableError};
use crate::connections::{Channel, Connections, Lost, Node, Outgoing, RequestTag};
use crate::coordinator::CoordinatorKey;
use crate::limits;
use crate::metadata::{BrokerRotation, Metadata};
use crate::replies::{AdminReply, incomplete_response};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

#[derive(Debug, Default)]
struct Coordinator {
    node: Option<Node>,
    /// The earliest time for the next FindCoordinator request.
    lookup_at: Instant,
}

#[derive(Debug)]
pub(super) struct Coordinators {
    retry_backoff: Duration,
    known: BTreeMap<CoordinatorKey, Coordinator>,
    /// The key of the FindCoordinator request in flight.
    lookup: Option<CoordinatorKey>,
    /// The broker that has a request in flight.
    busy: Option<Node>,
    not_before: Instant,
    rotation: BrokerRotation,
    /// The latest error since a request succeeded, with its message.
    last_error: Option<(RetriableError, String)>,
}

impl Coordinators {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            retry_backoff: config.retry_backoff,
            known: BTreeMap::new(),
            lookup: None,
            busy: None,
            not_before: Instant(0),
            rotation: BrokerRotation::new(&mut Rng::stream(config.seed, &[crate::STREAM_TRANSACTIONS])),
            last_error: None,
        }
    }

    /// Returns the coordinator if a request can be sent now. Otherwise starts finding it or connecting to it.
    pub(super) fn reach(
        &mut self,
        now: Instant,
        key: &CoordinatorKey,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) -> Option<Node> {
        if self.busy.is_some() || now < self.not_before {
            return None;
        }
        let coordinator = self.known.entry(key.clone()).or_default();
        match coordinator.node {
            Some(node) if !metadata.knows_broker(node) => metadata.mark_stale(),
            Some(node) if metadata.reach(now, net, node, Channel::Transaction, out) => return Some(node),
            Some(node) if !net.is_failing(node, Channel::Transaction) => return None,
            // An unreachable coordinator may have moved. Reconnecting continues during the lookup.
            Some(_) | None => {}
        }
        if self.lookup.is_none() && now >= coordinator.lookup_at {
            let node = self.rotation.pick(now, net, out)?;
            self.lookup = Some(key.clone());
            net.send(now, (node, Channel::Main), RequestTag::FindCoordinator, Outgoing::new(key.to_request()), out);
        }
        None
    }

    /// Handles the result of a FindCoordinator request. Returns the key and the error if a retry would not help.
    pub(super) fn on_lookup(
        &mut self,
        now: Instant,
        result: Result<ResponseBody, Lost>,
    ) -> Option<(CoordinatorKey, ErrorCode, String)> {
        let key = self.lookup.take()?;
        let found = match result {
            Ok(ResponseBody::FindCoordinator(response)) => key.interpret(&response),
            Ok(_) => Err(incomplete_response()),
            Err(lost) => Err(AdminReply::from(lost)),
        };
        let coordinator = self.known.entry(key.clone()).or_default();
        coordinator.lookup_at = now + self.retry_backoff;
        match found {
            Ok(node) => coordinator.node = Some(node),
            Err(AdminReply::Rejected(error, message)) => return Some((key, error, message)),
            Err(AdminReply::Retry { error, message, .. }) => {
                self.last_error = Some((RetriableError { place: None, broker: None, error }, message));
            }
            Err(AdminReply::Done(_) | AdminReply::PartlyApplied(_)) => {}
        }
        None
    }

    /// Sends a request to a broker that [`Self::reach`] has returned.
    pub(super) fn send(
        &mut self,
        now: Instant,
        node: Node,
        request: Outgoing,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        self.busy = Some(node);
        net.send(now, (node, Channel::Transaction), RequestTag::Transaction, request, out);
    }

    /// Records that the request in flight needs no retry.
    pub(super) fn on_finished(&mut self) {
        (self.busy, self.last_error) = (None, None);
    }

    /// Records that the request in flight will be retried, and backs off.
    pub(super) fn on_retry(&mut self, now: Instant, key: &CoordinatorKey, error: ErrorCode, message: String) {
        self.last_error = Some((RetriableError { place: None, broker: self.busy.take(), error }, message));
        if error == ErrorCode::ConcurrentTransactions {
            self.not_before = now + self.retry_backoff.min(limits::CONCURRENT_TRANSACTIONS_BACKOFF);
            return;
        }
        self.not_before = now + self.retry_backoff;
        if error != ErrorCode::CoordinatorLoadInProgress {
            self.known.remove(key);
        }
    }

    pub(super) fn last_error(&self) -> Option<&(RetriableError, String)> {
        self.last_error.as_ref()
    }

    /// Returns the earliest end of a backoff after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let lookups = self.known.values().map(|coordinator| coordinator.lookup_at);
        lookups.chain([self.not_before]).filter(|at| *at > now).min()
    }
}
