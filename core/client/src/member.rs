//! The classic group membership protocol: FindCoordinator, JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
//!
//! Subscriptions and assignments are opaque bytes here, so any protocol type can build on this module. A member rejoins
//! only when [`Member::join`] is called, which lets its owner finish its work first.

use bytes::Bytes;

use super::api::{Config, Effect, Failure, GroupConfig, Rejection};
use super::connections::{Connections, GroupApi, Lost, Outgoing};
use super::coordinator_link::{CoordinatorLink, error_of, is_coordinator_error};
use super::metadata::Metadata;
use tidelog_protocol::kafka::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol, LeaveGroupRequest, MemberIdentity, SyncGroupRequest,
    SyncGroupRequestAssignment,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::{Duration, Instant};

/// A change of membership that the owner must handle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Event {
    /// This member is the group leader. Call [`Member::assign`] with an assignment for each of `members`.
    ElectedLeader {
        protocol: String,
        members: Vec<(String, Bytes)>,
    },
    /// This static member is still the leader after a restart, and the existing assignment stays valid (KIP-814).
    ResumedAsLeader,
    /// This member's assignment has arrived.
    Assigned(Bytes),
    /// The group is rebalancing. Finish the current work, then call [`Member::join`]. For a
    /// [`HeartbeatMember`](crate::heartbeat::HeartbeatMember), the assignment has changed.
    Rebalance,
    /// The member was removed from the group, and its work may already have been reassigned.
    Lost,
    Failed(Failure),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    /// Waiting for a call to [`Member::join`] or [`Member::assign`].
    Idle,
    Joining,
    Syncing(Vec<(String, Bytes)>),
    Stable,
    Leaving,
    Left,
}

#[derive(Debug)]
pub(super) struct Member {
    config: GroupConfig,
    protocol_type: String,
    pub(super) link: CoordinatorLink,
    protocols: Vec<(String, Bytes)>,
    id: String,
    generation: i32,
    /// The protocol that the coordinator selected.
    protocol: String,
    state: State,
    next_heartbeat: Instant,
    /// When the latest membership request was sent, and the latest Heartbeat or SyncGroup that succeeded.
    sent_at: Instant,
    confirmed_at: Option<Instant>,
}

impl Member {
    pub(super) fn new(config: GroupConfig, protocol_type: String, client: &Config) -> Self {
        Self {
            link: CoordinatorLink::new(config.group.clone(), client, 0),
            config,
            protocol_type,
            protocols: Vec::new(),
            id: String::new(),
            generation: -1,
            protocol: String::new(),
            state: State::Idle,
            next_heartbeat: Instant(0),
            sent_at: Instant(0),
            confirmed_at: None,
        }
    }

    /// Joins or rejoins the group. `protocols` holds the name and metadata of each supported protocol.
    pub(super) fn join(&mut self, protocols: Vec<(String, Bytes)>) {
        self.protocols = protocols;
        self.state = State::Joining;
        self.cancel_generation_requests();
    }

    /// Ignores the responses to requests of the generation that is ending.
    fn cancel_generation_requests(&mut self) {
        for api in [GroupApi::Join, GroupApi::Sync, GroupApi::Heartbeat] {
            self.link.ignore(api);
        }
    }

    /// Submits the leader's assignments, keyed by member id.
    pub(super) fn assign(&mut self, assignments: Vec<(String, Bytes)>) {
        self.state = State::Syncing(assignments);
    }

    /// Leaves the group. A static member sends LeaveGroup only if `for_good` is set (KIP-345).
    pub(super) fn leave(&mut self, for_good: bool) {
        // The coordinator may know a static member by its instance id before the JoinGroup response arrives.
        let joined = match self.config.instance {
            None => !self.id.is_empty(),
            Some(_) => for_good && (!self.id.is_empty() || self.link.is_in_flight(GroupApi::Join)),
        };
        self.cancel_generation_requests();
        self.state = if joined { State::Leaving } else { State::Left };
    }

    /// Whether the member has left, failed, or given up on leaving.
    pub(super) fn is_gone(&self) -> bool {
        self.state == State::Left
    }

    /// The current generation, or -1.
    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// When the last successful Heartbeat or SyncGroup request was sent.
    pub(super) fn confirmed_at(&self) -> Option<Instant> {
        self.confirmed_at
    }

    /// Makes the next heartbeat due at once.
    pub(super) fn expedite_heartbeat(&mut self) {
        self.next_heartbeat = Instant(0);
    }

    /// Sends the next membership request or heartbeat, if one is due.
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
        let (api, body, extra_timeout): (_, RequestBody, _) = match &self.state {
            State::Joining => {
                let protocols = self.protocols.iter();
                let request = JoinGroupRequest {
                    group_id,
                    session_timeout_ms: millis(self.config.session),
                    rebalance_timeout_ms: millis(self.config.rebalance),
                    member_id,
                    group_instance_id,
                    protocol_type: self.protocol_type.clone(),
                    protocols: protocols
                        .map(|(name, metadata)| JoinGroupRequestProtocol {
                            name: name.clone(),
                            metadata: metadata.clone(),
                        })
                        .collect(),
                    reason: None,
                };
                (GroupApi::Join, request.into(), self.config.rebalance)
            }
            State::Syncing(assignments) => {
                let assignments = assignments.iter().map(|(member_id, assignment)| SyncGroupRequestAssignment {
                    member_id: member_id.clone(),
                    assignment: assignment.clone(),
                });
                let request = SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    protocol_type: Some(self.protocol_type.clone()),
                    protocol_name: Some(self.protocol.clone()),
                    assignments: assignments.collect(),
                };
                (GroupApi::Sync, request.into(), self.config.rebalance)
            }
            State::Leaving => {
                let members = vec![MemberIdentity { member_id: member_id.clone(), group_instance_id, reason: None }];
                (GroupApi::Leave, LeaveGroupRequest { group_id, member_id, members }.into(), Duration::ZERO)
            }
            State::Idle | State::Stable if generation_id >= 0 && now >= self.next_heartbeat => {
                let request = HeartbeatRequest { group_id, generation_id, member_id, group_instance_id };
                (GroupApi::Heartbeat, request.into(), Duration::ZERO)
            }
            State::Idle | State::Stable | State::Left => return,
        };
        if let Some(node) = self.link.reach(now, api, (metadata, net), out) {
            (self.sent_at, self.next_heartbeat) = (now, now + self.config.heartbeat);
            let request = Outgoing { extra_timeout, ..Outgoing::new(body) };
            self.link.send(now, node, api, request, net, out);
        }
    }

    /// Handles a result that [`CoordinatorLink::expects`] has accepted.
    pub(super) fn on_result(&mut self, now: Instant, result: Result<ResponseBody, Lost>) -> Option<Event> {
        let body = match result {
            Ok(body) => body,
            Err(lost @ Lost::Unsupported(_)) => {
                return Some(Event::Failed(Failure::definite(ErrorCode::UnsupportedVersion, lost.to_string())));
            }
            Err(Lost::Rejected(Rejection { error, message })) => {
                let was_leaving = std::mem::replace(&mut self.state, State::Left) == State::Leaving;
                let failure = Failure::definite(error, format!("group {}: {message}", self.config.group));
                return (!was_leaving).then_some(Event::Failed(failure));
            }
            Err(Lost::Connection(_)) => {
                self.on_error(now, ErrorCode::NetworkException);
                return None;
            }
        };
        match body {
            ResponseBody::FindCoordinator(response) => {
                return self.link.on_lookup(response).err().and_then(|error| self.on_error(now, error));
            }
            ResponseBody::JoinGroup(response) if response.error_code == ErrorCode::MemberIdRequired.code() => {
                self.id = response.member_id;
            }
            ResponseBody::JoinGroup(response) if response.error_code == 0 => {
                (self.id, self.generation, self.link.last_error) = (response.member_id, response.generation_id, None);
                self.protocol = response.protocol_name.unwrap_or_default();
                if response.leader != self.id {
                    self.state = State::Syncing(Vec::new());
                } else if response.skip_assignment {
                    self.state = State::Syncing(Vec::new());
                    return Some(Event::ResumedAsLeader);
                } else {
                    self.state = State::Idle;
                    let members =
                        response.members.into_iter().map(|member| (member.member_id, member.metadata)).collect();
                    return Some(Event::ElectedLeader { protocol: self.protocol.clone(), members });
                }
            }
            ResponseBody::JoinGroup(response) => return self.on_error(now, error_of(response.error_code)),
            ResponseBody::SyncGroup(response) if response.error_code == 0 => {
                (self.state, self.confirmed_at) = (State::Stable, Some(self.sent_at));
                return Some(Event::Assigned(response.assignment));
            }
            ResponseBody::SyncGroup(response) => return self.on_error(now, error_of(response.error_code)),
            ResponseBody::Heartbeat(response) if response.error_code == 0 => {
                self.link.last_error = None;
                if self.state == State::Stable {
                    self.confirmed_at = Some(self.sent_at);
                }
            }
            ResponseBody::Heartbeat(response) => return self.on_error(now, error_of(response.error_code)),
            // Errors do not matter here, because the session times out anyway.
            ResponseBody::LeaveGroup(_) => self.state = State::Left,
            _ => {}
        }
        None
    }

    /// The member id, or empty if none has been assigned.
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Ends the membership without notifying the coordinator.
    pub(super) fn end(&mut self) {
        self.state = State::Left;
    }

    fn on_error(&mut self, now: Instant, error: ErrorCode) -> Option<Event> {
        self.link.back_off(now, error);
        if self.state == State::Leaving && is_coordinator_error(error) {
            self.link.retry_later(now, error);
            return None;
        }
        if self.state == State::Leaving {
            self.state = State::Left;
            return None;
        }
        match error {
            ErrorCode::RebalanceInProgress => return Some(self.wait_with(Event::Rebalance)),
            ErrorCode::UnknownMemberId => self.id.clear(),
            ErrorCode::IllegalGeneration => {}
            error if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                self.link.retry_later(now, error);
                return None;
            }
            error => {
                let message = format!("group {}: the broker returned {}", self.config.group, error.name());
                self.state = State::Left;
                return Some(Event::Failed(Failure::definite(error, message)));
            }
        }
        self.generation = -1;
        Some(self.wait_with(Event::Lost))
    }

    fn wait_with(&mut self, event: Event) -> Event {
        self.state = State::Idle;
        event
    }

    /// Returns the earliest heartbeat or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let heartbeat = (self.generation >= 0 && self.state != State::Left).then_some(self.next_heartbeat);
        heartbeat.into_iter().chain([self.link.not_before()]).filter(|at| *at > now).min()
    }
}
