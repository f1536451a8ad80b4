//! A member of a group: it finds the coordinator, joins, is told what to do, and says that it lives (JoinGroup, SyncGroup, Heartbeat,
//! LeaveGroup).
//!
//! What members say to each other are bytes that it does not look into: consumers stand above it, and other kinds of groups can. Promises that
//! it joins only when it is told to, so that whoever stands above can end what it does first.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::api::{Config, Effect, Failure, GroupConfig};
use super::connections::{Ask, Channel, Connections, Lost, Node, Outgoing, Question};
use super::metadata::{Metadata, Turn};
use tidelog_protocol::kafka::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol, LeaveGroupRequest,
    MemberIdentity, SyncGroupRequest, SyncGroupRequestAssignment,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

/// What has become of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Event {
    /// It leads: [`Member::assign`] is to be called, with something for each of these.
    Leads {
        protocol: String,
        members: Vec<(String, Bytes)>,
    },
    /// It leads as before it was away, and its shares stand.
    LeadsOn,
    /// This is for it to do.
    Assigned(Bytes),
    /// Another generation begins: [`Member::join`] is to be called once it has ended what it does.
    Rebalance,
    /// It is no member any more: others may do already what it did.
    Lost,
    Failed(Failure),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Step {
    /// It waits for [`Member::join`], or [`Member::assign`].
    Waits,
    Joins,
    Syncs(Vec<(String, Bytes)>),
    Takes,
    Leaves,
    Gone,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Member {
    config: GroupConfig,
    protocol_type: &'static str,
    retry_backoff: Duration,
    protocols: Vec<(String, Bytes)>,
    coordinator: Option<Node>,
    id: String,
    generation: i32,
    /// The way to assign that was chosen for it.
    protocol: String,
    step: Step,
    /// What is under way, and its number: an answer to an earlier one says nothing.
    open: BTreeMap<Question, u64>,
    last: u64,
    next_heartbeat: Instant,
    not_before: Instant,
    turn: Turn,
    /// What went wrong last.
    trouble: Option<ErrorCode>,
    /// The error message of the last FindCoordinator response, if that request failed.
    pub(super) find_error: Option<String>,
}

impl Member {
    /// One that has not joined.
    pub(super) fn new(config: GroupConfig, protocol_type: &'static str, client: &Config) -> Self {
        Self {
            config,
            protocol_type,
            retry_backoff: client.retry_backoff,
            protocols: Vec::new(),
            coordinator: None,
            id: String::new(),
            generation: -1,
            protocol: String::new(),
            step: Step::Waits,
            open: BTreeMap::new(),
            last: 0,
            next_heartbeat: Instant(0),
            not_before: Instant(0),
            turn: Turn::new(&mut Rng::stream(client.seed, &[super::STREAM_GROUP])),
            trouble: None,
            find_error: None,
        }
    }

    /// Joins the next generation, and says this in each way to assign that it knows.
    pub(super) fn join(&mut self, protocols: Vec<(String, Bytes)>) {
        self.protocols = protocols;
        self.step = Step::Joins;
        self.forget();
    }

    /// Answers that are under way would be those of a generation that is over.
    fn forget(&mut self) {
        for question in [Question::Join, Question::Sync, Question::Heartbeat] {
            self.open.remove(&question);
        }
    }

    /// What is said to the last question of this kind is of no use any more.
    pub(super) fn ignore(&mut self, question: Question) {
        self.open.remove(&question);
    }

    /// What each member is to do.
    pub(super) fn assign(&mut self, assignments: Vec<(String, Bytes)>) {
        self.step = Step::Syncs(assignments);
    }

    /// Leaves the group. A member with a name of its own is expected back (KIP-345), unless this is for good.
    pub(super) fn leave(&mut self, for_good: bool) {
        // Before it is told its id, its coordinator may know it by its name.
        let joined = match self.config.instance {
            None => !self.id.is_empty(),
            Some(_) => for_good && (!self.id.is_empty() || self.open.contains_key(&Question::Join)),
        };
        self.forget();
        self.step = if joined { Step::Leaves } else { Step::Gone };
    }

    /// Whether it left, as far as it could.
    pub(super) fn is_gone(&self) -> bool {
        self.step == Step::Gone
    }

    /// The generation that it knows.
    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// Its id, and its generation, for what is committed.
    pub(super) fn identity(&self) -> (String, i32) {
        (self.id.clone(), self.generation)
    }

    pub(super) fn trouble(&self) -> Option<ErrorCode> {
        self.trouble
    }

    /// The coordinator, if it can be asked this now; sees to it that it soon can.
    pub(super) fn reach(
        &mut self,
        now: Instant,
        question: Question,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) -> Option<Node> {
        if now < self.not_before || self.open.contains_key(&question) {
            return None;
        }
        let Some(node) = self.coordinator else {
            self.find(now, net, out);
            return None;
        };
        if !metadata.knows_broker(node) {
            metadata.is_stale();
        } else if metadata.reach(now, net, node, channel(question), out) {
            return Some(node);
        }
        if net.is_failing(node, channel(question)) {
            // Perhaps another broker coordinates by now.
            self.coordinator = None;
        }
        None
    }

    fn find(&mut self, now: Instant, net: &mut Connections, out: &mut Vec<Effect>) {
        if self.open.contains_key(&Question::Find) {
            return;
        }
        let Some(node) = self.turn.pick(now, net, out) else {
            self.trouble.get_or_insert(ErrorCode::CoordinatorNotAvailable);
            return;
        };
        let key = self.config.group.clone();
        let body = FindCoordinatorRequest { key: key.clone(), key_type: 0, coordinator_keys: vec![key] };
        self.ask(now, (node, Channel::Main), Question::Find, Outgoing::new(body), net, out);
    }

    /// Sends a question about the group.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        to: (Node, Channel),
        question: Question,
        request: Outgoing,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        self.last += 1;
        self.open.insert(question, self.last);
        net.send(now, to, Ask::Group(question, self.last), request, out);
    }

    /// Asks what is to be asked now.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        let (group_id, member_id, generation_id) = (self.config.group.clone(), self.id.clone(), self.generation);
        let group_instance_id = self.config.instance.clone();
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let (question, body, patience): (_, RequestBody, _) = match &self.step {
            Step::Joins => {
                let protocols = self.protocols.iter();
                let request = JoinGroupRequest {
                    group_id,
                    session_timeout_ms: millis(self.config.session),
                    rebalance_timeout_ms: millis(self.config.rebalance),
                    member_id,
                    group_instance_id,
                    protocol_type: self.protocol_type.to_owned(),
                    protocols: protocols
                        .map(|(name, metadata)| JoinGroupRequestProtocol {
                            name: name.clone(),
                            metadata: metadata.clone(),
                        })
                        .collect(),
                    reason: None,
                };
                (Question::Join, request.into(), self.config.rebalance)
            }
            Step::Syncs(assignments) => {
                let assignments = assignments.iter().map(|(member_id, assignment)| SyncGroupRequestAssignment {
                    member_id: member_id.clone(),
                    assignment: assignment.clone(),
                });
                let request = SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    protocol_type: Some(self.protocol_type.to_owned()),
                    protocol_name: Some(self.protocol.clone()),
                    assignments: assignments.collect(),
                };
                (Question::Sync, request.into(), self.config.rebalance)
            }
            Step::Leaves => {
                let members = vec![MemberIdentity { member_id: member_id.clone(), group_instance_id, reason: None }];
                (Question::Leave, LeaveGroupRequest { group_id, member_id, members }.into(), Duration::ZERO)
            }
            Step::Waits | Step::Takes if generation_id >= 0 && now >= self.next_heartbeat => {
                let request = HeartbeatRequest { group_id, generation_id, member_id, group_instance_id };
                (Question::Heartbeat, request.into(), Duration::ZERO)
            }
            Step::Waits | Step::Takes | Step::Gone => return,
        };
        if let Some(node) = self.reach(now, question, (metadata, net), out) {
            self.next_heartbeat = now + self.config.heartbeat;
            let request = Outgoing { patience, ..Outgoing::new(body) };
            self.ask(now, (node, channel(question)), question, request, net, out);
        }
    }

    /// Whether this is the answer to the last question of its kind, and not to an earlier one.
    pub(super) fn expects(&mut self, question: Question, number: u64) -> bool {
        let expected = self.open.get(&question) == Some(&number);
        if expected {
            self.open.remove(&question);
        }
        expected
    }

    /// Takes an answer that was [expected](Member::expects).
    pub(super) fn answered(&mut self, now: Instant, result: Result<ResponseBody, Lost>) -> Option<Event> {
        let body = match result {
            Ok(body) => body,
            Err(lost @ Lost::Unsupported(_)) => {
                return Some(Event::Failed(Failure::definite(ErrorCode::UnsupportedVersion, lost.to_string())));
            }
            Err(Lost::Connection(_)) => {
                self.refused(now, ErrorCode::NetworkException);
                return None;
            }
        };
        match body {
            ResponseBody::FindCoordinator(mut told) => {
                let one = told.coordinators.pop().map(|one| (one.error_code, one.node_id, one.error_message));
                let (code, node, message) = one.unwrap_or((told.error_code, told.node_id, told.error_message));
                self.find_error = message.filter(|_| code != 0);
                match (code, node) {
                    (0, node) => (self.coordinator, self.trouble) = (Some(node), None),
                    (code, _) => return self.refused(now, error_of(code)),
                }
            }
            ResponseBody::JoinGroup(told) if told.error_code == ErrorCode::MemberIdRequired.code() => {
                self.id = told.member_id;
            }
            ResponseBody::JoinGroup(told) if told.error_code == 0 => {
                (self.id, self.generation, self.trouble) = (told.member_id, told.generation_id, None);
                self.protocol = told.protocol_name.unwrap_or_default();
                if told.leader != self.id {
                    self.step = Step::Syncs(Vec::new());
                } else if told.skip_assignment {
                    self.step = Step::Syncs(Vec::new());
                    return Some(Event::LeadsOn);
                } else {
                    self.step = Step::Waits;
                    let members = told.members.into_iter().map(|member| (member.member_id, member.metadata)).collect();
                    return Some(Event::Leads { protocol: self.protocol.clone(), members });
                }
            }
            ResponseBody::JoinGroup(told) => return self.refused(now, error_of(told.error_code)),
            ResponseBody::SyncGroup(told) if told.error_code == 0 => {
                self.step = Step::Takes;
                return Some(Event::Assigned(told.assignment));
            }
            ResponseBody::SyncGroup(told) => return self.refused(now, error_of(told.error_code)),
            ResponseBody::Heartbeat(told) if told.error_code == 0 => self.trouble = None,
            ResponseBody::Heartbeat(told) => return self.refused(now, error_of(told.error_code)),
            // Whatever it was told: its session ends by itself.
            ResponseBody::LeaveGroup(_) => self.step = Step::Gone,
            _ => {}
        }
        None
    }

    /// The coordinator did not do what it was asked, for this reason: it is asked again, or another that takes its place.
    pub(super) fn again(&mut self, now: Instant, error: ErrorCode) {
        self.trouble = Some(error);
        self.not_before = now + self.retry_backoff;
        if error != ErrorCode::CoordinatorLoadInProgress {
            self.coordinator = None;
        }
    }

    /// Its id; empty before it was given one.
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// It can not be asked any more.
    pub(super) fn end(&mut self) {
        self.step = Step::Gone;
    }

    /// What an error means for a member.
    fn refused(&mut self, now: Instant, error: ErrorCode) -> Option<Event> {
        self.trouble = Some(error);
        self.not_before = now + self.retry_backoff;
        if self.step == Step::Leaves && moves(error) {
            self.again(now, error);
            return None;
        }
        if self.step == Step::Leaves {
            self.step = Step::Gone;
            return None;
        }
        match error {
            ErrorCode::RebalanceInProgress => return Some(self.wait_with(Event::Rebalance)),
            ErrorCode::UnknownMemberId => self.id.clear(),
            ErrorCode::IllegalGeneration => {}
            error if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                self.again(now, error);
                return None;
            }
            error => {
                let message = format!("group {}: the broker answered {}", self.config.group, error.name());
                self.step = Step::Gone;
                return Some(Event::Failed(Failure::definite(error, message)));
            }
        }
        self.generation = -1;
        Some(self.wait_with(Event::Lost))
    }

    fn wait_with(&mut self, event: Event) -> Event {
        self.step = Step::Waits;
        event
    }

    /// The next moment at which something here changes by itself, after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let beats = (self.generation >= 0 && self.step != Step::Gone).then_some(self.next_heartbeat);
        beats.into_iter().chain([self.not_before]).filter(|at| *at > now).min()
    }
}

/// Brokers serve nothing behind a request to join, which may wait long for others.
fn channel(question: Question) -> Channel {
    if question == Question::Leave { Channel::Main } else { Channel::Group }
}

/// Whether the coordinator is elsewhere, or will be there soon.
pub(super) fn moves(error: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(error, CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator)
}

pub(super) fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}
