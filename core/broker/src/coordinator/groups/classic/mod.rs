//! The state machine of one consumer group under the classic protocol (JoinGroup, SyncGroup, Heartbeat and LeaveGroup).
//! It runs only on the group's coordinator.
//!
//! A generation or an assignment is durable before any member receives it. The group emits a [`Change`] and resumes in
//! [`Group::applied`]. Events that arrive in between are queued, so none of them sees a half-finished transition.
//!
//! Every [`Ticket`] gets exactly one reply, unless its connection closes first. A group that waits for its members
//! always has a deadline. This module is independent of connections, message versions, Raft and other groups.

mod join;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::records::{GroupMember, GroupMetadata};
use super::table::{Generation, validate_identity};
use super::write::Identity;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant, Timestamp};

/// The delay before the next rebalance completes, after the group leader sent an oversized assignment.
const REBALANCE_BACKOFF: Duration = Duration::from_secs(1);

/// Identifies a request that awaits a [`Reply`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Ticket(pub(crate) u64);

/// The broker settings that apply to a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct GroupConfig {
    /// How long an empty group waits for more members after the first one joins (`group.initial.rebalance.delay.ms`).
    pub(crate) delay: Duration,
    /// The maximum number of members (`group.max.size`). The same limit applies to pending member ids.
    pub(crate) size_max: usize,
    pub(crate) mutants: Mutants,
}

/// A JoinGroup request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Join {
    pub(crate) identity: Identity,
    /// The member id to assign if the request has none.
    pub(crate) new_member_id: String,
    /// Whether the consumer must obtain a member id before it can join (KIP-394).
    pub(crate) requires_member_id: bool,
    /// Whether the consumer understands `skip_assignment` (KIP-814).
    pub(crate) supports_skip_assignment: bool,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) protocol_type: String,
    /// The supported protocols in order of preference, each with its metadata for the group leader.
    pub(crate) protocols: Vec<(String, Bytes)>,
}

/// A SyncGroup request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sync {
    pub(crate) identity: Identity,
    pub(crate) generation: i32,
    /// The protocol type and protocol name that the member expects. Old request versions carry neither.
    pub(crate) protocol: (Option<String>, Option<String>),
    /// The assignment of each member. Only the group leader sends these.
    pub(crate) assignments: Vec<(String, Bytes)>,
}

/// An input to the state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    Join(Ticket, Box<Join>),
    Sync(Ticket, Box<Sync>),
    Heartbeat {
        ticket: Ticket,
        identity: Identity,
        generation: i32,
    },
    Leave {
        ticket: Ticket,
        members: Vec<Identity>,
    },
    /// A member committed offsets, which renews its session.
    Committed {
        member: String,
    },
    /// The connection of a parked request closed.
    Closed(Ticket),
}

/// The result of a successful JoinGroup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Joined {
    pub(crate) member: String,
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    /// Every member with its protocol metadata. Filled in only for the group leader.
    pub(crate) members: Vec<(Identity, Bytes)>,
    /// Whether the group leader must skip computing an assignment (KIP-814).
    pub(crate) skip_assignment: bool,
}

/// The reply to a request, independent of the message version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    /// JoinGroup succeeded.
    Joined(Box<Joined>),
    /// The consumer must send JoinGroup again with this member id.
    IdRequired(String),
    /// SyncGroup succeeded.
    Assigned {
        protocol_type: String,
        protocol: String,
        assignment: Bytes,
    },
    /// Heartbeat succeeded.
    HeartbeatOk,
    /// The LeaveGroup result for each member.
    Left(Vec<(Identity, ErrorCode)>),
    Rejected(ErrorCode),
}

/// Group metadata that must be replicated before the group can proceed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Change {
    pub(crate) metadata: GroupMetadata,
    pub(crate) awaits_sync: bool,
}

/// The effects of an input, for the caller to carry out.
#[derive(Default, Debug)]
pub(crate) struct Output {
    pub(crate) replies: Vec<(Ticket, Reply)>,
    /// The caller must call [`Group::applied`] once this change is applied.
    pub(crate) change: Option<Change>,
    /// The members removed after a timeout: member id, whether it was static, and which timeout it missed.
    pub(crate) removed: Vec<(String, bool, Missed)>,
}

impl Output {
    fn reject(&mut self, ticket: Ticket, error: ErrorCode) {
        self.replies.push((ticket, Reply::Rejected(error)));
    }
}

/// Kafka's group states. `Dead` needs no variant, because it means that the group does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Empty,
    /// Members are rejoining. The phase ends when all have rejoined, but no sooner than `earliest` and no later than
    /// `until`.
    PreparingRebalance {
        earliest: Instant,
        until: Instant,
    },
    /// The group is waiting for its leader's assignment.
    CompletingRebalance,
    Stable,
}

/// The kind of [`Change`] that is being replicated.
#[derive(Debug)]
enum PendingChange {
    Generation,
    Assignment,
    /// A static member rejoined under a new member id, without a rebalance.
    Replacement(Ticket, Box<Joined>),
}

#[derive(Debug)]
struct Member {
    instance: Option<String>,
    client_id: String,
    client_host: String,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    protocols: Vec<(String, Bytes)>,
    assignment: Bytes,
    join_ticket: Option<Ticket>,
    sync_ticket: Option<Ticket>,
    /// When the session expires, unless it is renewed.
    expires: Instant,
    /// Whether the consumer has been sent its member id.
    knows_id: bool,
    /// False from the JoinGroup response until the member sends SyncGroup.
    synced: bool,
}

/// A member, as reported by DescribeGroups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DescribedMember {
    pub(crate) identity: Identity,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// One consumer group on its coordinator.
#[derive(Debug)]
pub(crate) struct Group {
    config: GroupConfig,
    protocol_type: String,
    generation: i32,
    protocol: Option<String>,
    leader: Option<String>,
    members: BTreeMap<String, Member>,
    /// Member ids issued with MEMBER_ID_REQUIRED and not used yet, each with its expiry time.
    pending: BTreeMap<String, Instant>,
    phase: Phase,
    /// The deadline for members to send SyncGroup.
    sync_until: Instant,
    pending_change: Option<PendingChange>,
    inbox: VecDeque<Event>,
}

impl Group {
    /// Loads a group from its stored generation, or creates an empty one. All session timers restart at `now`.
    pub(crate) fn new(generation: Option<&Generation>, config: GroupConfig, now: Instant) -> Self {
        let mut group = Self {
            config,
            protocol_type: String::new(),
            generation: 0,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            pending: BTreeMap::new(),
            phase: Phase::Empty,
            sync_until: now,
            pending_change: None,
            inbox: VecDeque::new(),
        };
        let Some(Generation { metadata, awaits_sync, .. }) = generation else { return group };
        group.protocol_type.clone_from(&metadata.protocol_type);
        group.generation = metadata.generation;
        group.protocol.clone_from(&metadata.protocol);
        group.leader.clone_from(&metadata.leader);
        let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        for member in &metadata.members {
            let session_timeout = millis(member.session_timeout_ms);
            let known = Member {
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                session_timeout,
                rebalance_timeout: millis(member.rebalance_timeout_ms),
                protocols: metadata.protocol.iter().map(|name| (name.clone(), member.subscription.clone())).collect(),
                assignment: member.assignment.clone(),
                join_ticket: None,
                sync_ticket: None,
                expires: now + session_timeout,
                knows_id: true,
                synced: !awaits_sync,
            };
            group.members.insert(member.id.clone(), known);
        }
        group.sync_until = now + group.longest_rebalance();
        group.phase = match (group.members.is_empty(), awaits_sync) {
            (true, _) => Phase::Empty,
            (false, true) => Phase::CompletingRebalance,
            (false, false) => Phase::Stable,
        };
        group
    }

    /// Whether the group can be dropped from memory without losing state.
    pub(crate) fn is_idle(&self) -> bool {
        let is_settled = self.phase == Phase::Empty && self.pending_change.is_none() && self.inbox.is_empty();
        is_settled && self.members.is_empty() && self.pending.is_empty()
    }

    /// Whether the group has no members. The group table may still list the last member that left.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the group is in the `Stable` state.
    pub(crate) fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// Kafka's name for the state of a group without members.
    pub(crate) const EMPTY: &str = "Empty";

    /// The number of members.
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// Kafka's name for the current state.
    pub(crate) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => Self::EMPTY,
            // The last member has left, and the empty generation is being replicated.
            Phase::PreparingRebalance { .. } if self.members.is_empty() => Self::EMPTY,
            Phase::PreparingRebalance { .. } => "PreparingRebalance",
            Phase::CompletingRebalance => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }

    /// The protocol type and the selected protocol.
    pub(crate) fn protocol(&self) -> (&str, Option<&str>) {
        (&self.protocol_type, self.protocol.as_deref())
    }

    /// The members, sorted by id.
    pub(crate) fn members(&self) -> Vec<DescribedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let described = |(id, member): (&String, &Member)| DescribedMember {
            identity: Identity { member: id.clone(), instance: member.instance.clone() },
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscription: member.protocol_metadata(protocol).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        self.members.iter().map(described).collect()
    }

    /// Checks that an offset commit comes from a current member. The group table may still list a member that has left
    /// or was replaced.
    pub(crate) fn validate_commit(&self, identity: &Identity) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { validate_identity(self.identities(), identity) }
    }

    fn identities(&self) -> impl Iterator<Item = (&str, Option<&str>)> + Clone {
        self.members.iter().map(|(id, member)| (id.as_str(), member.instance.as_deref()))
    }

    /// The next time at which [`Group::proceed`] must be called.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.pending_change.is_some() {
            return None;
        }
        let sessions = self.members.values().filter(|member| !member.is_parked()).map(|member| member.expires);
        let phase = match self.phase {
            Phase::Empty => None,
            Phase::PreparingRebalance { earliest, until } => Some(if self.all_joined() { earliest } else { until }),
            Phase::CompletingRebalance | Phase::Stable => self.awaits_syncs().then_some(self.sync_until),
        };
        sessions.chain(self.pending.values().copied()).chain(phase).min()
    }

    /// Handles an event, or queues it while a change is pending.
    pub(crate) fn handle(&mut self, now: Instant, wall: Timestamp, event: Event, out: &mut Output) {
        self.inbox.push_back(event);
        self.proceed(now, wall, out);
    }

    /// Completes the pending change, then handles the events that were queued behind it.
    pub(crate) fn applied(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        match self.pending_change.take().expect("a change is pending") {
            PendingChange::Generation if self.members.is_empty() => self.phase = Phase::Empty,
            PendingChange::Generation => self.on_generation_applied(now, out),
            PendingChange::Assignment => self.on_assignment_applied(now, out),
            PendingChange::Replacement(ticket, joined) => out.replies.push((ticket, Reply::Joined(joined))),
        }
        self.proceed(now, wall, out);
    }

    /// Handles queued events and expired timers until none is left or a change is pending.
    pub(crate) fn proceed(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        while self.pending_change.is_none() {
            if let Some(event) = self.inbox.pop_front() {
                self.event(now, wall, event, out);
            } else if !self.expire(now, out) {
                return self.complete_join(now, wall, out);
            }
        }
    }

    /// Extends the deadlines after a broker pause, during which the members' requests went unread.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.members.values_mut().for_each(|member| member.expires = member.expires + by);
        self.pending.values_mut().for_each(|until| *until = *until + by);
        self.sync_until = self.sync_until + by;
        if let Phase::PreparingRebalance { until, .. } = &mut self.phase {
            *until = *until + by;
        }
    }

    /// Fails all waiting requests with NOT_COORDINATOR. The caller then drops the group.
    pub(crate) fn resign(&mut self, out: &mut Output) {
        let parked = self
            .members
            .values_mut()
            .flat_map(|member| member.join_ticket.take().into_iter().chain(member.sync_ticket.take()));
        let replaced = self.pending_change.take().and_then(|pending_change| match pending_change {
            PendingChange::Replacement(ticket, _) => Some(ticket),
            PendingChange::Generation | PendingChange::Assignment => None,
        });
        let queued = self.inbox.drain(..).filter_map(|event| match event {
            Event::Join(ticket, _)
            | Event::Sync(ticket, _)
            | Event::Heartbeat { ticket, .. }
            | Event::Leave { ticket, .. } => Some(ticket),
            Event::Committed { .. } | Event::Closed(_) => None,
        });
        let tickets = parked.chain(replaced).chain(queued);
        out.replies.extend(tickets.map(|ticket| (ticket, Reply::Rejected(ErrorCode::NotCoordinator))));
    }

    fn event(&mut self, now: Instant, wall: Timestamp, event: Event, out: &mut Output) {
        match event {
            Event::Join(ticket, join) => self.join(now, wall, ticket, *join, out),
            Event::Sync(ticket, sync) => match self.validate_sync(now, &sync) {
                Ok(()) => self.sync(now, wall, ticket, *sync, out),
                Err(error) => out.reject(ticket, error),
            },
            Event::Heartbeat { ticket, identity, generation } => {
                let reply = match self.accept_heartbeat(now, &identity, generation) {
                    Err(error) => Reply::Rejected(error),
                    Ok(()) if matches!(self.phase, Phase::PreparingRebalance { .. }) => {
                        Reply::Rejected(ErrorCode::RebalanceInProgress)
                    }
                    Ok(()) => Reply::HeartbeatOk,
                };
                out.replies.push((ticket, reply));
            }
            Event::Leave { ticket, members } => {
                let left = members.into_iter().map(|identity| {
                    let error = self.leave(now, &identity, out).err().unwrap_or(ErrorCode::None);
                    (identity, error)
                });
                let left = left.collect();
                out.replies.push((ticket, Reply::Left(left)));
            }
            Event::Committed { .. } if self.config.mutants.planted(Mutant::SessionNotRearmedByCommit) => {}
            Event::Committed { member } => self.renew_session(now, &member),
            Event::Closed(ticket) => self.closed(now, ticket, out),
        }
    }

    fn renew_session(&mut self, now: Instant, member: &str) {
        if let Some(member) = self.members.get_mut(member) {
            member.expires = now + member.session_timeout;
        }
    }

    /// Validates a member's identity and generation, then renews its session. A member with the wrong generation is not
    /// taking part in the group, so its session is left to expire.
    fn accept_heartbeat(&mut self, now: Instant, identity: &Identity, generation: i32) -> Result<(), ErrorCode> {
        validate_identity(self.identities(), identity)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.renew_session(now, &identity.member);
        Ok(())
    }

    /// Removes a member on request. Admin clients identify a static member by its instance id alone.
    fn leave(&mut self, now: Instant, identity: &Identity, out: &mut Output) -> Result<(), ErrorCode> {
        if self.pending.remove(&identity.member).is_some() {
            return Ok(());
        }
        let id = match &identity.instance {
            Some(instance) if identity.member.is_empty() => {
                self.static_member(instance).ok_or(ErrorCode::UnknownMemberId)?.to_owned()
            }
            Some(_) | None => {
                validate_identity(self.identities(), identity)?;
                identity.member.clone()
            }
        };
        self.remove(now, &id, out);
        Ok(())
    }

    fn static_member(&self, instance: &str) -> Option<&str> {
        self.identities().find(|member| member.1 == Some(instance)).map(|member| member.0)
    }

    fn longest_rebalance(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or(Duration(0))
    }

    fn awaits_syncs(&self) -> bool {
        if self.config.mutants.planted(Mutant::NoSyncDeadline) {
            return false;
        }
        self.members.values().any(|member| !member.synced)
    }

    fn change(&mut self, pending_change: PendingChange, wall: Timestamp, out: &mut Output) {
        let awaits_sync = matches!(pending_change, PendingChange::Generation) && !self.members.is_empty();
        let protocol = self.protocol.clone().unwrap_or_default();
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let member = |(id, member): (&String, &Member)| GroupMember {
            id: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            session_timeout_ms: millis(member.session_timeout),
            subscription: member.protocol_metadata(&protocol).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        let metadata = GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: wall,
            members: self.members.iter().map(member).collect(),
        };
        self.pending_change = Some(pending_change);
        out.change = Some(Change { metadata, awaits_sync });
    }

    /// Replies to the parked JoinGroup requests, now that the generation is durable.
    fn on_generation_applied(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::CompletingRebalance;
        self.sync_until = now + self.longest_rebalance();
        let joined: Vec<(String, Ticket)> =
            self.members.iter_mut().filter_map(|(id, member)| Some((id.clone(), member.join_ticket.take()?))).collect();
        for (id, ticket) in joined {
            let reply = Reply::Joined(Box::new(self.joined(&id)));
            let member = self.members.get_mut(&id).expect("the id was taken from the member map");
            (member.expires, member.knows_id, member.synced) = (now + member.session_timeout, true, false);
            out.replies.push((ticket, reply));
        }
    }

    fn validate_sync(&mut self, now: Instant, sync: &Sync) -> Result<(), ErrorCode> {
        self.accept_heartbeat(now, &sync.identity, sync.generation)?;
        let (protocol_type, protocol) = &sync.protocol;
        let other_type = protocol_type.as_ref().is_some_and(|claimed| *claimed != self.protocol_type);
        if other_type || protocol.as_ref().is_some_and(|claimed| Some(claimed) != self.protocol.as_ref()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.phase {
            Phase::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::CompletingRebalance | Phase::Stable => Ok(()),
        }
    }

    fn sync(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, sync: Sync, out: &mut Output) {
        let id = sync.identity.member;
        let member = self.members.get_mut(&id).expect("the member was validated");
        member.synced = true;
        if self.phase == Phase::Stable {
            let assignment_reply = self.assignment(&id);
            return out.replies.push((ticket, assignment_reply));
        }
        if let Some(earlier) = member.sync_ticket.replace(ticket) {
            out.reject(earlier, ErrorCode::RebalanceInProgress);
        }
        if self.leader.as_ref() != Some(&id) {
            return;
        }
        let bytes: usize = sync.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        if bytes > CONSUMER_GROUP_BYTES_MAX {
            // The assignment is too large to write. Rebalance, in case the next one is smaller.
            if let Some(ticket) = self.members.get_mut(&id).and_then(|member| member.sync_ticket.take()) {
                out.reject(ticket, ErrorCode::UnknownServerError);
            }
            self.prepare_rebalance(now, out);
            if let Phase::PreparingRebalance { earliest, .. } = &mut self.phase {
                *earliest = now + REBALANCE_BACKOFF;
            }
            return;
        }
        for (id, assignment) in sync.assignments {
            if let Some(member) = self.members.get_mut(&id) {
                // Copy the bytes: a slice would keep the whole request buffer alive.
                member.assignment = Bytes::copy_from_slice(&assignment);
            }
        }
        self.change(PendingChange::Assignment, wall, out);
    }

    fn assignment(&self, id: &str) -> Reply {
        Reply::Assigned {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Replies to the parked SyncGroup requests, now that the assignment is durable.
    fn on_assignment_applied(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::Stable;
        let waiting: Vec<(String, Ticket)> =
            self.members.iter_mut().filter_map(|(id, member)| Some((id.clone(), member.sync_ticket.take()?))).collect();
        for (id, ticket) in waiting {
            self.renew_session(now, &id);
            let assignment_reply = self.assignment(&id);
            out.replies.push((ticket, assignment_reply));
        }
    }

    /// Removes a member, if it exists, and starts a rebalance.
    fn remove(&mut self, now: Instant, id: &str, out: &mut Output) {
        let Some(member) = self.members.remove(id) else { return };
        if self.config.mutants.planted(Mutant::TicketDropped) {
            return self.prepare_rebalance(now, out);
        }
        let parked = member.join_ticket.into_iter().chain(member.sync_ticket);
        parked.for_each(|ticket| out.reject(ticket, ErrorCode::UnknownMemberId));
        self.prepare_rebalance(now, out);
    }

    fn closed(&mut self, now: Instant, ticket: Ticket, out: &mut Output) {
        let holds_ticket = |member: &Member| member.join_ticket == Some(ticket) || member.sync_ticket == Some(ticket);
        let Some((id, member)) = self.members.iter_mut().find(|(_, member)| holds_ticket(member)) else { return };
        if member.join_ticket == Some(ticket) {
            member.join_ticket = None;
        } else {
            member.sync_ticket = None;
        }
        member.expires = now + member.session_timeout;
        if self.config.mutants.planted(Mutant::GhostJoins) {
            return;
        }
        // A dynamic member that never received its id cannot rejoin with it.
        if !member.knows_id && member.instance.is_none() {
            let id = id.clone();
            self.remove(now, &id, out);
        }
    }

    /// Removes one member whose session expired or that missed the SyncGroup deadline. Returns whether there was one.
    fn expire(&mut self, now: Instant, out: &mut Output) -> bool {
        self.pending.retain(|_, until| *until > now);
        let in_generation = matches!(self.phase, Phase::CompletingRebalance | Phase::Stable);
        let sync_overdue = in_generation && self.sync_until <= now && self.awaits_syncs();
        let missed = |member: &Member| match member {
            _ if !member.is_parked() && member.expires <= now => Some(Missed::Session),
            _ if sync_overdue && !member.synced => Some(Missed::Assignment),
            _ => None,
        };
        let mut members = self.members.iter();
        let found = members.find_map(|(id, member)| Some((id.clone(), member.instance.is_some(), missed(member)?)));
        if let Some((id, is_static, missed)) = &found {
            out.removed.push((id.clone(), *is_static, *missed));
            self.remove(now, id, out);
        }
        found.is_some()
    }
}

impl Member {
    /// Whether a request of this member is parked. Its open connection then counts as proof of liveness.
    fn is_parked(&self) -> bool {
        self.join_ticket.is_some() || self.sync_ticket.is_some()
    }

    /// The member's metadata for `protocol`, if it supports that protocol.
    fn protocol_metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, data)| data)
    }
}
