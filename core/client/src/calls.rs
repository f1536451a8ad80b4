//! Routes and retries admin requests, and the consumer's offset lookups.
//!
//! Each call is retried until it gets a final response or the delivery timeout expires. A mutation that may have been
//! applied never fails with [`Failure::Definite`]. A transfer in flight has no deadline, but its connection is closed if
//! it stalls.

use std::collections::BTreeMap;

use super::admin::{self, AdminRequest};
use super::api::{CallId, Config, Effect, Failure, Outcome, Resource, RetriableError};
use super::connections::{Channel, Connections, Lost, Node, Outgoing, RequestTag};
use super::limits::TRANSFER_RETRY_MAX;
use super::metadata::{BrokerRotation, Metadata};
use super::replies::AdminReply;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

/// A request that the brokers refuse for a limit is not repeated this close to its deadline.
const LAST_ATTEMPT_MARGIN: Duration = Duration::from_secs(1);

/// The recipient of a call's result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    /// The user of the client.
    Caller(CallId),
    /// The consumer, with the id of its offset lookup.
    Consumer(u64),
}

#[derive(Debug)]
struct Call {
    owner: Owner,
    /// Whether the owner's operation has other requests too.
    is_part: bool,
    request: AdminRequest,
    deadline: Instant,
    not_before: Instant,
    in_flight: bool,
    /// Whether an earlier attempt of this mutation may have been applied.
    maybe_applied: bool,
    last_error: Option<(ErrorCode, String)>,
    /// The broker that the last attempt went to.
    node: Option<Node>,
    /// The coordinator of the request's group or transactional id, once it is known.
    coordinator: Option<Node>,
}

#[derive(Debug)]
pub(super) struct Calls {
    timeout: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    calls: BTreeMap<u64, Call>,
    last: u64,
    rotation: BrokerRotation,
}

impl Calls {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            timeout: config.delivery_timeout,
            request_timeout: config.request_timeout,
            retry_backoff: config.retry_backoff,
            calls: BTreeMap::new(),
            last: 0,
            rotation: BrokerRotation::new(&mut Rng::stream(config.seed, &[super::STREAM_CALLS])),
        }
    }

    pub(super) fn begin(&mut self, now: Instant, owner: &Owner, request: AdminRequest) {
        self.begin_all(now, owner, vec![request]);
    }

    /// Starts several requests with one result: the first failure, or else the last outcome.
    pub(super) fn begin_all(&mut self, now: Instant, owner: &Owner, requests: Vec<AdminRequest>) {
        let is_part = requests.len() > 1;
        for request in requests {
            self.last += 1;
            let timeout = if request.is_transfer() { self.transfer_timeout() } else { self.timeout };
            let call = Call {
                owner: owner.clone(),
                is_part,
                // If one part fails, another may have been applied.
                maybe_applied: is_part && request.is_mutation(),
                request,
                deadline: now + timeout,
                not_before: now,
                in_flight: false,
                last_error: None,
                node: None,
                coordinator: None,
            };
            self.calls.insert(self.last, call);
        }
    }

    fn transfer_timeout(&self) -> Duration {
        self.timeout.min(TRANSFER_RETRY_MAX)
    }

    /// Restarts the timeouts of the transfers from a broker that has completed one, because they wait for each other.
    fn on_transferred(&mut self, now: Instant, broker: Option<Node>) {
        let deadline = now + self.transfer_timeout();
        for call in self.calls.values_mut() {
            if call.request.is_transfer() && call.request.broker() == broker {
                call.deadline = deadline;
            }
        }
    }

    /// Removes a request, and reports its result unless the owner still waits for other parts.
    fn finish(
        &mut self,
        number: u64,
        result: Result<Outcome, Failure>,
        done: &mut Vec<(Owner, Result<Outcome, Failure>)>,
    ) {
        let Some(Call { owner, is_part, .. }) = self.calls.remove(&number) else { return };
        if is_part && result.is_err() {
            self.calls.retain(|_, call| call.owner != owner);
        }
        if !is_part || self.calls.values().all(|call| call.owner != owner) {
            done.push((owner, result));
        }
    }

    /// Drops the offset lookups that the consumer no longer needs.
    pub(super) fn cancel_lookups(&mut self, mut awaits: impl FnMut(u64) -> bool) {
        self.calls.retain(|_, call| match call.owner {
            Owner::Consumer(lookup_id) => awaits(lookup_id),
            Owner::Caller(_) => true,
        });
    }

    /// Restarts the timeouts at `until`, because the calls share their connections with the throttled producer.
    pub(super) fn on_throttled(&mut self, until: Instant) {
        self.calls.values_mut().for_each(|call| call.deadline = call.deadline.max(until + self.timeout));
    }

    /// Fails the calls that have timed out, and those that wait for metadata which the brokers refuse to return.
    fn fail_overdue(&mut self, now: Instant, metadata: &Metadata, done: &mut Vec<(Owner, Result<Outcome, Failure>)>) {
        let failure = |call: &Call| if call.is_overdue(now) { Some(call.time_out()) } else { call.refusal(metadata) };
        let failed: Vec<_> = self.calls.iter().filter_map(|(number, call)| Some((*number, failure(call)?))).collect();
        for (number, failure) in failed {
            self.finish(number, Err(failure), done);
        }
    }

    pub(super) fn drive(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        net: &mut Connections,
        done: &mut Vec<(Owner, Result<Outcome, Failure>)>,
        out: &mut Vec<Effect>,
    ) {
        self.fail_overdue(now, metadata, done);
        for (number, call) in &mut self.calls {
            if call.in_flight || now < call.not_before {
                continue;
            }
            let leader = match call.request.partition() {
                None => None,
                Some((topic, partition)) => match metadata.leader(now, topic, partition) {
                    Some(leader) => Some(leader),
                    None => continue,
                },
            };
            let target = call.request.broker().or(call.coordinator);
            let channel = if call.request.is_transfer() { Channel::Fetch } else { Channel::Main };
            let node = match (&call.request, leader) {
                (_, Some((node, _))) => Some(node).filter(|node| metadata.reach(now, net, *node, Channel::Main, out)),
                _ if target.is_some_and(|node| !metadata.knows_broker(node)) => {
                    metadata.mark_stale();
                    None
                }
                _ if target.is_some() => target.filter(|node| metadata.reach(now, net, *node, channel, out)),
                (AdminRequest::Configs { resource: Resource::Broker(id), .. }, None)
                    if metadata.knows_broker(id.0 as Node) =>
                {
                    Some(id.0 as Node).filter(|node| net.ready(now, *node, Channel::Main, out))
                }
                (request, None) if request.is_for_controller() => {
                    let controller = metadata.controller();
                    if controller.is_none() {
                        // Use any broker until a metadata refresh names the controller.
                        metadata.mark_stale();
                    }
                    // An unreachable broker may no longer be the controller.
                    controller
                        .filter(|controller| metadata.reach(now, net, *controller, Channel::Main, out))
                        .or_else(|| self.rotation.pick(now, net, out))
                }
                (_, None) => self.rotation.pick(now, net, out),
            };
            let Some(node) = node else {
                // An unreachable coordinator may have moved.
                let is_unreachable =
                    |node: &mut Node| net.is_failing(*node, Channel::Main) || metadata.omits_broker(*node);
                if call.coordinator.take_if(is_unreachable).is_some() {
                    call.not_before = now + self.retry_backoff;
                }
                continue;
            };
            let epoch = leader.map_or(-1, |(_, epoch)| epoch);
            let request = match call.request.coordinator().filter(|_| call.coordinator.is_none()) {
                Some(key) => Outgoing::new(key.to_request()),
                None => admin::encode(&call.request, epoch, self.request_timeout),
            };
            call.in_flight = true;
            call.node = Some(node);
            net.send(now, (node, channel), RequestTag::Call(*number), request, out);
        }
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        number: u64,
        result: Result<ResponseBody, Lost>,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<(Owner, Result<Outcome, Failure>)>,
        out: &mut Vec<Effect>,
    ) {
        let Some(call) = self.calls.get_mut(&number) else {
            return;
        };
        call.in_flight = false;
        let reply = match result {
            Ok(body) => {
                if let ResponseBody::Metadata(response) = &body {
                    metadata.update(now, response, net, out);
                }
                match (body, call.request.coordinator()) {
                    (ResponseBody::FindCoordinator(response), Some(key)) => match key.interpret(&response) {
                        Ok(node) => {
                            call.coordinator = Some(node);
                            return;
                        }
                        Err(reply) => reply,
                    },
                    (body, _) => admin::interpret(&call.request, &body),
                }
            }
            Err(lost) => lost.into(),
        };
        if let AdminRequest::GroupAdmin(request) = &mut call.request
            && request.try_next_type(&reply)
        {
            return;
        }
        // Only voters know which brokers wait for admission. A broker that knew no controller may have named an observer.
        if let AdminReply::Done(Outcome::Quorum { members, .. }) = &reply
            && members
                .iter()
                .any(|member| !member.voter && member.end.is_some() && Some(member.node) == metadata.controller())
        {
            metadata.mark_stale();
        }
        let outcome = match reply {
            AdminReply::Done(outcome) => Ok(with_coordinator(outcome, call.coordinator.unwrap_or(-1))),
            // The rejection may be the result of an earlier attempt that succeeded, as with TOPIC_ALREADY_EXISTS.
            AdminReply::Rejected(_, message) if call.maybe_applied => Err(Failure::unknown(message)),
            AdminReply::PartlyApplied(message) => Err(Failure::unknown(message)),
            AdminReply::Rejected(error, message) => Err(Failure::Definite { error, message }),
            AdminReply::Retry { error, message, maybe_applied } => {
                call.maybe_applied |= maybe_applied && call.request.is_mutation();
                call.last_error = Some((error, message));
                call.not_before = now + self.retry_backoff;
                // An attempt that the deadline interrupts would turn a lasting refusal into an unknown outcome.
                if error == ErrorCode::ThrottlingQuotaExceeded && call.deadline < now + LAST_ATTEMPT_MARGIN {
                    call.not_before = call.deadline + self.retry_backoff;
                }
                call.coordinator = None;
                metadata.mark_stale();
                return;
            }
        };
        if call.request.is_transfer() {
            let broker = call.request.broker();
            self.on_transferred(now, broker);
        }
        self.finish(number, outcome, done);
    }

    /// Returns the caller's calls whose request has been sent and awaits its response.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = CallId> {
        self.calls.values().filter(|call| call.in_flight).filter_map(|call| match call.owner {
            Owner::Caller(id) => Some(id),
            Owner::Consumer(_) => None,
        })
    }

    /// Returns the last error of each call that is being retried.
    pub(super) fn retriable_errors(&self) -> impl Iterator<Item = RetriableError> {
        self.calls.values().filter_map(|call| {
            let (error, _) = call.last_error.as_ref()?;
            let tp = call.request.partition().map(|(topic, partition)| (topic.to_owned(), partition));
            Some(RetriableError { place: tp, broker: call.node, error: *error })
        })
    }

    /// Returns the earliest timeout or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let calls = self.calls.values();
        calls.flat_map(|call| [call.deadline, call.not_before]).filter(|at| *at > now).min()
    }
}

/// Completes a description with the broker that returned it.
fn with_coordinator(mut outcome: Outcome, node: Node) -> Outcome {
    match &mut outcome {
        Outcome::Group { coordinator, .. } => *coordinator = node,
        Outcome::GroupDescription { description } => description.coordinator = node,
        Outcome::Transaction { description } => description.coordinator = node,
        _ => {}
    }
    outcome
}

impl Call {
    fn is_overdue(&self, now: Instant) -> bool {
        now >= self.deadline && !(self.in_flight && self.request.is_transfer())
    }

    fn refusal(&self, metadata: &Metadata) -> Option<Failure> {
        let rejection = match (self.request.partition(), self.request.broker().or(self.coordinator)) {
            _ if self.in_flight => None,
            (Some((topic, _)), _) => metadata.topic_rejection(topic),
            (None, Some(node)) if !metadata.knows_broker(node) => metadata.rejection(),
            (None, _) => None,
        }?;
        Some(if self.maybe_applied { Failure::unknown(rejection.message) } else { rejection.into() })
    }

    fn time_out(&self) -> Failure {
        let (error, why) = match &self.last_error {
            Some((error, why)) => (*error, format!("the request timed out; last error: {why}")),
            None => (ErrorCode::RequestTimedOut, "the request timed out: no broker responded".to_owned()),
        };
        if self.maybe_applied || (self.in_flight && self.request.is_mutation()) {
            Failure::unknown(why)
        } else {
            Failure::definite(error, why)
        }
    }
}
