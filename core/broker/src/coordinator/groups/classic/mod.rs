//! The state machine of one consumer group under the classic protocol (JoinGroup, SyncGroup, Heartbeat and LeaveGroup).
//! It runs only on the group's coordinator.
//!
//! A generation or an assignment is durable before any member receives it. The group emits a [`Change`] and resumes in
//! [`Group::applied`]. Requests that arrive in between are queued, so none of them sees a half-finished transition.
//! Only heartbeats are served meanwhile. If the write takes too long, as on a full disk, the waiting requests fail with
//! a retriable error and the members stay in the group.
//!
//! Every [`Ticket`] gets exactly one reply, unless its connection closes first. A group that waits for its members
//! always has a deadline. This module is independent of connections, message versions, Raft and other groups.

mod join;
mod members;
#[cfg(test)]
mod model_tests;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;

use super::limit::Limit;
use super::records::{GroupMember, GroupMetadata};
use super::table::Generation;
use super::write::Identity;
use crate::collections::SharedSort;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant, Timestamp};
use members::{Member, Members, PendingIds, Profile, Session};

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
    /// How long a request waits for a [`Change`] to be applied.
    pub(crate) write_timeout: Duration,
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
    /// The limit that a request exceeded, if any.
    pub(crate) limit: Option<Limit>,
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
    /// The members still know only the `previous` generation.
    Generation {
        previous: i32,
    },
    Assignment,
    /// A static member rejoined under a new member id, without a rebalance. Holds its request until that times out.
    Replacement(Option<Ticket>, Box<Joined>),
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

/// A member of a group that becomes a consumer group (KIP-848).
#[derive(Debug)]
pub(crate) struct ExportedMember {
    /// The member's last JoinGroup, with the selected protocol first.
    pub(crate) join: Join,
    /// Empty if the member has no assignment in the current generation.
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
    members: Members,
    pending: PendingIds,
    phase: Phase,
    /// The deadline for members to send SyncGroup.
    sync_until: Instant,
    pending_change: Option<PendingChange>,
    /// When the requests that wait for the pending change time out. `None` once they have.
    write_until: Option<Instant>,
    /// The events that are queued behind the pending change, each with the time at which it times out.
    inbox: VecDeque<(Instant, Event)>,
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
            members: Members::default(),
            pending: PendingIds::default(),
            phase: Phase::Empty,
            sync_until: now,
            pending_change: None,
            write_until: None,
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
            let profile = Profile {
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                session_timeout,
                rebalance_timeout: millis(member.rebalance_timeout_ms),
                protocols: metadata.protocol.iter().map(|name| (name.clone(), member.subscription.clone())).collect(),
            };
            let session = Session {
                assignment: member.assignment.clone(),
                join_ticket: None,
                sync_ticket: None,
                expires: now + session_timeout,
                knows_id: true,
                synced: !awaits_sync,
            };
            group.members.insert(&member.id, Member { profile, session });
        }
        group.sync_until = now + group.longest_rebalance();
        group.phase = match (group.members.is_empty(), awaits_sync) {
            (true, _) => Phase::Empty,
            (false, true) => Phase::CompletingRebalance,
            // The group was a consumer group, and a member has left it.
            (false, false) if group.leader.is_none() => {
                Phase::PreparingRebalance { earliest: now, until: group.sync_until }
            }
            (false, false) => Phase::Stable,
        };
        group
    }

    /// Whether the group can be dropped from memory without losing state.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_vacant() && self.pending.is_empty()
    }

    /// Whether the group has no members and no unfinished work. It may have pending member ids.
    pub(crate) fn is_vacant(&self) -> bool {
        self.phase == Phase::Empty && self.pending_change.is_none() && self.inbox.is_empty() && self.members.is_empty()
    }

    /// Whether the group has no members. The group table may still list the last member that left.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a change is being replicated.
    pub(crate) fn is_writing(&self) -> bool {
        self.pending_change.is_some()
    }

    /// The generation and the members, except those that have not been sent their id and can never learn it.
    pub(crate) fn export(&self) -> (i32, Vec<ExportedMember>) {
        let export = |(id, Member { profile, session }): (&String, &Member)| {
            let mut protocols = profile.protocols.clone();
            protocols.shared_sort_by_key(|(name, _)| Some(name) != self.protocol.as_ref());
            let join = Join {
                identity: Identity { member: id.clone(), instance: profile.instance.clone() },
                new_member_id: String::new(),
                requires_member_id: false,
                supports_skip_assignment: false,
                client_id: profile.client_id.clone(),
                client_host: profile.client_host.clone(),
                session_timeout: profile.session_timeout,
                rebalance_timeout: profile.rebalance_timeout,
                protocol_type: self.protocol_type.clone(),
                protocols,
            };
            ExportedMember { join, assignment: session.assignment.clone() }
        };
        let reachable = self.members.iter().filter(|(_, it)| it.session.knows_id || it.profile.instance.is_some());
        (self.generation, reachable.map(export).collect())
    }

    /// The requests that wait for a rebalance.
    pub(crate) fn parked(&self) -> Vec<Ticket> {
        self.members.tickets()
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
        let described = |(id, Member { profile, session }): (&String, &Member)| DescribedMember {
            identity: Identity { member: id.clone(), instance: profile.instance.clone() },
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            subscription: profile.metadata(protocol).cloned().unwrap_or_default(),
            assignment: session.assignment.clone(),
        };
        self.members.iter().map(described).collect()
    }

    /// Checks that `identity` names a current member. The group table may still list a member that has left or was
    /// replaced.
    pub(crate) fn validate_member(&self, identity: &Identity) -> Result<(), ErrorCode> {
        self.members.validate(identity)
    }

    /// The next time at which [`Group::proceed`] must be called.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.pending_change.is_some() {
            return self.write_until.into_iter().chain(self.inbox.front().map(|(until, _)| *until)).min();
        }
        let session = self.members.first_expiry().map(|(expires, _)| *expires);
        let phase = match self.phase {
            Phase::Empty => None,
            Phase::PreparingRebalance { earliest, until } => Some(if self.all_joined() { earliest } else { until }),
            Phase::CompletingRebalance | Phase::Stable => self.awaits_syncs().then_some(self.sync_until),
        };
        [session, self.pending.first_expiry(), phase].into_iter().flatten().min()
    }

    /// Handles an event, or queues it while a change is pending.
    pub(crate) fn handle(&mut self, now: Instant, wall: Timestamp, event: Event, out: &mut Output) {
        match event {
            // These only renew a session, so they need not wait for the pending change.
            Event::Heartbeat { .. } | Event::Committed { .. } => self.event(now, wall, event, out),
            event => self.inbox.push_back((now + self.config.write_timeout, event)),
        }
        self.proceed(now, wall, out);
    }

    /// Completes the pending change, then handles the events that were queued behind it.
    pub(crate) fn applied(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        match self.pending_change.take().expect("a change is pending") {
            PendingChange::Generation { .. } if self.members.is_empty() => self.phase = Phase::Empty,
            PendingChange::Generation { .. } => self.on_generation_applied(now, out),
            PendingChange::Assignment => self.on_assignment_applied(now, out),
            PendingChange::Replacement(ticket, joined) => {
                out.replies.extend(ticket.map(|ticket| (ticket, Reply::Joined(joined))));
            }
        }
        for id in self.members.ids_where(Member::is_unreachable) {
            self.remove_if_unreachable(now, &id, out);
        }
        self.proceed(now, wall, out);
    }

    /// Handles queued events and expired timers until none is left or a change is pending.
    pub(crate) fn proceed(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        while self.pending_change.is_none() {
            if let Some((_, event)) = self.inbox.pop_front() {
                self.event(now, wall, event, out);
            } else if !self.expire(now, out) {
                return self.complete_join(now, wall, out);
            }
        }
        self.time_out_requests(now, out);
    }

    /// Fails the requests that have waited too long for the pending change. The change may still be applied, and their
    /// retries then find it.
    fn time_out_requests(&mut self, now: Instant, out: &mut Output) {
        if self.write_until.take_if(|until| *until <= now).is_some() {
            for ticket in self.members.tickets() {
                if let Some(id) = self.unpark(now, ticket) {
                    self.members.update(&id, |session| session.synced = false);
                }
                out.reject(ticket, ErrorCode::CoordinatorNotAvailable);
            }
            if let Some(PendingChange::Replacement(ticket, _)) = &mut self.pending_change
                && let Some(ticket) = ticket.take()
            {
                out.reject(ticket, ErrorCode::CoordinatorNotAvailable);
            }
        }
        while self.inbox.front().is_some_and(|(until, _)| *until <= now) {
            match self.inbox.pop_front().map(|(_, event)| event) {
                Some(Event::Join(ticket, _) | Event::Sync(ticket, _) | Event::Leave { ticket, .. }) => {
                    out.reject(ticket, ErrorCode::CoordinatorNotAvailable);
                }
                Some(Event::Closed(ticket)) => drop(self.unpark(now, ticket)),
                Some(Event::Heartbeat { .. } | Event::Committed { .. }) | None => {}
            }
        }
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
            Event::Committed { member } => self.members.renew(&member, now),
            Event::Closed(ticket) => {
                if let Some(id) = self.unpark(now, ticket) {
                    self.remove_if_unreachable(now, &id, out);
                }
            }
        }
    }

    /// Validates a member's identity and generation, then renews its session. A member with the wrong generation is not
    /// taking part in the group, so its session is left to expire.
    fn accept_heartbeat(&mut self, now: Instant, identity: &Identity, generation: i32) -> Result<(), ErrorCode> {
        self.members.validate(identity)?;
        let durable = match self.pending_change {
            Some(PendingChange::Generation { previous }) => previous,
            Some(PendingChange::Assignment | PendingChange::Replacement(..)) | None => self.generation,
        };
        if generation != durable {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.members.renew(&identity.member, now);
        Ok(())
    }

    /// Removes a member on request. Admin clients identify a static member by its instance id alone.
    fn leave(&mut self, now: Instant, identity: &Identity, out: &mut Output) -> Result<(), ErrorCode> {
        if self.pending.remove(&identity.member) {
            return Ok(());
        }
        let id = match &identity.instance {
            Some(instance) if identity.member.is_empty() => {
                self.members.id_of_instance(instance).ok_or(ErrorCode::UnknownMemberId)?.clone()
            }
            Some(_) | None => {
                self.members.validate(identity)?;
                identity.member.clone()
            }
        };
        self.remove(now, &id, out);
        Ok(())
    }

    fn longest_rebalance(&self) -> Duration {
        self.members.values().map(|member| member.profile.rebalance_timeout).max().unwrap_or(Duration(0))
    }

    fn awaits_syncs(&self) -> bool {
        !self.config.mutants.planted(Mutant::NoSyncDeadline) && !self.members.all_synced()
    }

    fn change(&mut self, pending_change: PendingChange, now: Instant, wall: Timestamp, out: &mut Output) {
        let awaits_sync = matches!(pending_change, PendingChange::Generation { .. }) && !self.members.is_empty();
        let protocol = self.protocol.clone().unwrap_or_default();
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let member = |(id, Member { profile, session }): (&String, &Member)| GroupMember {
            id: id.clone(),
            instance: profile.instance.clone(),
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            rebalance_timeout_ms: millis(profile.rebalance_timeout),
            session_timeout_ms: millis(profile.session_timeout),
            subscription: profile.metadata(&protocol).cloned().unwrap_or_default(),
            assignment: session.assignment.clone(),
        };
        let metadata = GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: wall,
            members: self.members.iter().map(member).collect(),
        };
        (self.pending_change, self.write_until) = (Some(pending_change), Some(now + self.config.write_timeout));
        out.change = Some(Change { metadata, awaits_sync });
    }

    /// Removes a member, if it exists, and starts a rebalance.
    fn remove(&mut self, now: Instant, id: &str, out: &mut Output) {
        let Some(member) = self.members.remove(id) else { return };
        if self.config.mutants.planted(Mutant::TicketDropped) {
            return self.prepare_rebalance(now, out);
        }
        member.session.tickets().for_each(|ticket| out.reject(ticket, ErrorCode::UnknownMemberId));
        self.prepare_rebalance(now, out);
    }

    fn remove_if_unreachable(&mut self, now: Instant, id: &str, out: &mut Output) {
        if self.members.get(id).is_some_and(Member::is_unreachable) && !self.config.mutants.planted(Mutant::GhostJoins)
        {
            self.remove(now, id, out);
        }
    }

    /// Drops a parked request without a reply, and restarts its member's session timer. Returns the member's id.
    fn unpark(&mut self, now: Instant, ticket: Ticket) -> Option<String> {
        let id = self.members.id_of_ticket(ticket)?.clone();
        self.members.update(&id, |session| {
            session.join_ticket.take_if(|parked| *parked == ticket);
            session.sync_ticket.take_if(|parked| *parked == ticket);
        });
        self.members.renew(&id, now);
        Some(id)
    }

    /// Removes one member whose session expired or that missed the SyncGroup deadline. Returns whether there was one.
    fn expire(&mut self, now: Instant, out: &mut Output) -> bool {
        while self.pending.first_expiry().is_some_and(|until| until <= now) {
            self.pending.remove_first();
        }
        let in_generation = matches!(self.phase, Phase::CompletingRebalance | Phase::Stable);
        let found = match self.members.first_expiry() {
            Some((expires, id)) if *expires <= now => Some((id.clone(), Missed::Session)),
            _ if in_generation && self.sync_until <= now && self.awaits_syncs() => {
                let unsynced = self.members.iter().find(|(_, member)| !member.session.synced);
                unsynced.map(|(id, _)| (id.clone(), Missed::Assignment))
            }
            _ => None,
        };
        let Some((id, missed)) = found else { return false };
        let is_static = self.members[&id].profile.instance.is_some();
        self.remove(now, &id, out);
        out.removed.push((id, is_static, missed));
        true
    }
}
