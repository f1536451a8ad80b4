//! Calls that take one request each: questions and orders about offsets, topics and configurations.
//!
//! Promises that each is tried until it is answered or its time is over, and that an order that may have been carried out is
//! never called failed. Does not know the consumer, which asks for offsets here too.

use std::collections::BTreeMap;

use super::admin::{self, AdminRequest};
use super::api::{CallId, Config, Effect, Failure, Outcome, Resource, Trouble};
use super::connections::{Ask, Channel, Connections, Lost, Node, Outgoing};
use super::groups;
use super::metadata::{Metadata, Turn};
use super::replies::AdminReply;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

/// Where a call comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    /// The caller.
    Caller(CallId),
    /// The consumer, under a number of its own.
    Consumer(u64),
}

#[derive(Debug)]
struct Call {
    owner: Owner,
    what: AdminRequest,
    deadline: Instant,
    not_before: Instant,
    in_flight: bool,
    /// An order that may have been carried out.
    doubtful: bool,
    last_error: Option<(ErrorCode, String)>,
    /// The broker that was asked last.
    node: Option<Node>,
    /// The one that coordinates the group it is about, once that is known.
    coordinator: Option<Node>,
}

#[derive(Debug)]
pub(super) struct Calls {
    timeout: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    calls: BTreeMap<u64, Call>,
    last: u64,
    turn: Turn,
}

impl Calls {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            timeout: config.delivery_timeout,
            request_timeout: config.request_timeout,
            retry_backoff: config.retry_backoff,
            calls: BTreeMap::new(),
            last: 0,
            turn: Turn::new(&mut Rng::stream(config.seed, &[super::STREAM_CALLS])),
        }
    }

    pub(super) fn begin(&mut self, now: Instant, owner: Owner, what: AdminRequest) {
        self.last += 1;
        let call = Call {
            owner,
            what,
            deadline: now + self.timeout,
            not_before: now,
            in_flight: false,
            doubtful: false,
            last_error: None,
            node: None,
            coordinator: None,
        };
        self.calls.insert(self.last, call);
    }

    /// Drops what the consumer does not want to know any more.
    pub(super) fn forget(&mut self, mut awaits: impl FnMut(u64) -> bool) {
        self.calls.retain(|_, call| match call.owner {
            Owner::Consumer(question) => awaits(question),
            Owner::Caller(_) => true,
        });
    }

    pub(super) fn drive(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        net: &mut Connections,
        done: &mut Vec<(Owner, Result<Outcome, Failure>)>,
        out: &mut Vec<Effect>,
    ) {
        let late: Vec<u64> =
            self.calls.iter().filter(|(_, call)| now >= call.deadline).map(|(number, _)| *number).collect();
        for number in late {
            if let Some(call) = self.calls.remove(&number) {
                done.push(call.give_up());
            }
        }
        for (number, call) in &mut self.calls {
            if call.in_flight || now < call.not_before {
                continue;
            }
            let leader = match call.what.partition() {
                None => None,
                Some((topic, partition)) => match metadata.leader(now, topic, partition) {
                    Some(leader) => Some(leader),
                    None => continue,
                },
            };
            let asked = call.what.broker().or(call.coordinator);
            let node = match (&call.what, leader) {
                (_, Some((node, _))) => Some(node).filter(|node| metadata.reach(now, net, *node, Channel::Main, out)),
                _ if asked.is_some_and(|node| !metadata.knows_broker(node)) => {
                    metadata.is_stale();
                    None
                }
                _ if asked.is_some() => asked.filter(|node| metadata.reach(now, net, *node, Channel::Main, out)),
                (AdminRequest::Configs { resource: Resource::Broker(id) }, None)
                    if metadata.knows_broker(id.0 as Node) =>
                {
                    Some(id.0 as Node).filter(|node| net.ready(now, *node, Channel::Main, out))
                }
                (what, None) if what.is_for_controller() => {
                    let controller = metadata.controller();
                    if controller.is_none() {
                        // Any broker will do for now; new metadata will name the controller.
                        metadata.is_stale();
                    }
                    // An unreachable broker may no longer be the controller.
                    controller
                        .filter(|controller| metadata.reach(now, net, *controller, Channel::Main, out))
                        .or_else(|| self.turn.pick(now, net, out))
                }
                (_, None) => self.turn.pick(now, net, out),
            };
            let Some(node) = node else { continue };
            let epoch = leader.map_or(-1, |(_, epoch)| epoch);
            let body = match call.what.group().filter(|_| call.coordinator.is_none()) {
                Some(group) => groups::find(group),
                None => admin::request(&call.what, epoch, self.request_timeout),
            };
            call.in_flight = true;
            call.node = Some(node);
            let version_max = match &call.what {
                AdminRequest::Group(request) => groups::version_max(request),
                _ => i16::MAX,
            };
            let request = Outgoing { version_max, ..Outgoing::new(body) };
            net.send(now, (node, Channel::Main), Ask::Call(*number), request, out);
        }
    }

    pub(super) fn answered(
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
        let said = match result {
            Ok(body) => {
                if let ResponseBody::Metadata(response) = &body {
                    metadata.learn(now, response, net, out);
                }
                match body {
                    ResponseBody::FindCoordinator(told) => match groups::found(&told) {
                        Ok(node) => {
                            call.coordinator = Some(node);
                            return;
                        }
                        Err(reply) => reply,
                    },
                    body => admin::said(&call.what, &body),
                }
            }
            Err(lost @ Lost::Connection(_)) => {
                AdminReply::Again { error: ErrorCode::NetworkException, message: lost.to_string(), doubtful: true }
            }
            Err(lost @ Lost::Unsupported(_)) => AdminReply::Refused(ErrorCode::UnsupportedVersion, lost.to_string()),
        };
        let outcome = match said {
            AdminReply::Done(Outcome::Group { state, kind, protocol, members, .. }) => {
                let coordinator = call.coordinator.unwrap_or(-1);
                Ok(Outcome::Group { state, kind, protocol, coordinator, members })
            }
            AdminReply::Done(outcome) => Ok(outcome),
            // It may be our own earlier attempt that stands in the way.
            AdminReply::Refused(_, message) if call.doubtful => Err(Failure::unknown(message)),
            AdminReply::Refused(error, message) => Err(Failure::Definite { error, message }),
            AdminReply::Again { error, message, doubtful } => {
                call.doubtful |= doubtful && call.what.is_order();
                call.last_error = Some((error, message));
                call.not_before = now + self.retry_backoff;
                call.coordinator = None;
                metadata.is_stale();
                return;
            }
        };
        if let Some(call) = self.calls.remove(&number) {
            done.push((call.owner, outcome));
        }
    }

    /// Calls that were not answered to the purpose, and why.
    pub(super) fn troubles(&self) -> impl Iterator<Item = Trouble> {
        self.calls.values().filter_map(|call| {
            let (error, _) = call.last_error.as_ref()?;
            let place = call.what.partition().map(|(topic, partition)| (topic.to_owned(), partition));
            Some(Trouble { place, broker: call.node, error: *error })
        })
    }

    /// The next moment at which something here changes by itself, after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let calls = self.calls.values();
        calls.flat_map(|call| [call.deadline, call.not_before]).filter(|at| *at > now).min()
    }
}

impl Call {
    fn give_up(self) -> (Owner, Result<Outcome, Failure>) {
        let (error, why) = match self.last_error {
            Some((error, why)) => (error, format!("no broker answered in time; the last reason was: {why}")),
            None => (ErrorCode::RequestTimedOut, "no broker answered in time".to_owned()),
        };
        let failure = if self.doubtful || (self.in_flight && self.what.is_order()) {
            Failure::unknown(why)
        } else {
            Failure::definite(error, why)
        };
        (self.owner, Err(failure))
    }
}
