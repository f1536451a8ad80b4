//! A group member's connection to its coordinator: the lookup, the backoff after errors, and the requests in flight.

use super::api::{Config, Effect};
use super::connections::{Channel, Connections, GroupApi, Node, Outgoing, RequestTag};
use super::coordinator::CoordinatorKey;
use super::metadata::{BrokerRotation, Metadata};
use tidelog_protocol::collections::VecMap;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::FindCoordinatorResponse;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct CoordinatorLink {
    group: String,
    retry_backoff: Duration,
    coordinator: Option<Node>,
    /// The number of the latest request in flight for each API. Responses to earlier requests are ignored.
    in_flight: VecMap<GroupApi, u64>,
    last: u64,
    not_before: Instant,
    rotation: BrokerRotation,
    pub(super) last_error: Option<ErrorCode>,
    /// The error message of the last FindCoordinator response, if that request failed.
    find_error: Option<String>,
}

impl CoordinatorLink {
    /// Creates a link whose requests have the numbers after `last`.
    pub(super) fn new(group: String, client: &Config, last: u64) -> Self {
        Self {
            group,
            retry_backoff: client.retry_backoff,
            coordinator: None,
            in_flight: VecMap::new(),
            last,
            not_before: Instant(0),
            rotation: BrokerRotation::new(&mut Rng::stream(client.seed, &[super::STREAM_GROUP])),
            last_error: None,
            find_error: None,
        }
    }

    /// Returns the coordinator if this request can be sent now. Otherwise starts finding it or connecting to it.
    pub(super) fn reach(
        &mut self,
        now: Instant,
        api: GroupApi,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) -> Option<Node> {
        if now < self.not_before || self.is_in_flight(api) {
            return None;
        }
        let Some(node) = self.coordinator else {
            self.find_coordinator(now, net, out);
            return None;
        };
        if !metadata.knows_broker(node) {
            metadata.mark_stale();
        } else if metadata.reach(now, net, node, channel(api), out) {
            return Some(node);
        }
        if metadata.omits_broker(node) {
            // The client does not connect to such a broker, so no failure would ever start another lookup.
            self.retry_later(now, ErrorCode::CoordinatorNotAvailable);
        } else if net.is_failing(node, channel(api)) {
            // The coordinator may have moved.
            self.coordinator = None;
        }
        None
    }

    fn find_coordinator(&mut self, now: Instant, net: &mut Connections, out: &mut Vec<Effect>) {
        if self.is_in_flight(GroupApi::FindCoordinator) {
            return;
        }
        let Some(node) = self.rotation.pick(now, net, out) else {
            self.last_error.get_or_insert(ErrorCode::CoordinatorNotAvailable);
            return;
        };
        let body = CoordinatorKey::Group(self.group.clone()).to_request();
        self.send(now, node, GroupApi::FindCoordinator, Outgoing::new(body), net, out);
    }

    /// Handles a FindCoordinator response.
    pub(super) fn on_lookup(&mut self, mut response: FindCoordinatorResponse) -> Result<(), ErrorCode> {
        let one = response.coordinators.pop().map(|one| (one.error_code, one.node_id, one.error_message));
        let (code, node, message) = one.unwrap_or((response.error_code, response.node_id, response.error_message));
        if code != 0 {
            self.find_error = message;
            return Err(error_of(code));
        }
        (self.coordinator, self.last_error, self.find_error) = (Some(node), None, None);
        Ok(())
    }

    /// Sends a group request and records it as in flight.
    pub(super) fn send(
        &mut self,
        now: Instant,
        node: Node,
        api: GroupApi,
        request: Outgoing,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        self.last += 1;
        self.in_flight.insert(api, self.last);
        net.send(now, (node, channel(api)), RequestTag::Group(api, self.last), request, out);
    }

    /// Returns the number of the latest request.
    pub(super) fn last_number(&self) -> u64 {
        self.last
    }

    pub(super) fn is_in_flight(&self, api: GroupApi) -> bool {
        self.in_flight.contains_key(&api)
    }

    /// Returns whether `number` is the latest request for this API, and if so marks it as completed.
    pub(super) fn expects(&mut self, api: GroupApi, number: u64) -> bool {
        let expected = self.in_flight.get(&api) == Some(&number);
        if expected {
            self.in_flight.remove(&api);
        }
        expected
    }

    /// Ignores the response to the request in flight for this API.
    pub(super) fn ignore(&mut self, api: GroupApi) {
        self.in_flight.remove(&api);
    }

    /// Delays all requests after an error.
    pub(super) fn back_off(&mut self, now: Instant, error: ErrorCode) {
        self.last_error = Some(error);
        self.not_before = now + self.retry_backoff;
    }

    /// Backs off after a retriable error. Looks up the coordinator again unless it is loading or waiting for a
    /// transaction.
    pub(super) fn retry_later(&mut self, now: Instant, error: ErrorCode) {
        self.back_off(now, error);
        if !matches!(error, ErrorCode::CoordinatorLoadInProgress | ErrorCode::UnstableOffsetCommit) {
            self.coordinator = None;
        }
    }

    /// Returns when the backoff ends.
    pub(super) fn not_before(&self) -> Instant {
        self.not_before
    }

    /// Returns the error code and the message for a call that has timed out.
    pub(super) fn timeout_error(&self) -> (ErrorCode, String) {
        let error = self.last_error.unwrap_or(ErrorCode::RequestTimedOut);
        let message =
            format!("group {}: timed out waiting for the coordinator; last error: {}", self.group, error.name());
        match &self.find_error {
            Some(detail) => (error, format!("{message}: {detail}")),
            None => (error, message),
        }
    }
}

/// LeaveGroup uses the main connection, because a pending JoinGroup can block the group connection for a long time.
fn channel(api: GroupApi) -> Channel {
    if matches!(api, GroupApi::Leave | GroupApi::FindCoordinator) { Channel::Main } else { Channel::Group }
}

/// Whether the error means that the coordinator has moved or is not ready yet.
pub(super) fn is_coordinator_error(error: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(error, CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator)
}

pub(super) fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}
