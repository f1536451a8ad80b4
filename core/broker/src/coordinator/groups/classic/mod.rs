//! One group in the protocol of JoinGroup, SyncGroup, Heartbeat and LeaveGroup, as the leader of its partition runs it.
//!
//! A **generation** is durable before any member hears its number, and so is an assignment: the group says what it wants to become
//! ([`Change`]), and goes on when that was applied. Meanwhile what happens waits in its inbox, so the group never stands between two
//! states.
//!
//! Promises that each [`Ticket`] of a request is answered once, or forgotten when its connection closes; and that a group which waits for
//! something has a deadline. Does not know connections, versions of messages, Raft, or other groups.

mod join;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::part::Identity;
use super::records::{GroupMember, GroupMetadata};
use super::table::{Generation, judge_identity};
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant, Timestamp};

/// After an assignment that was too large, the next round begins so much later.
const ROUND_AGAIN: Duration = Duration::from_secs(1);

/// A request that waits for its answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Ticket(pub(crate) u64);

/// What the broker is set to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Rules {
    /// How long a group without members waits for more than the first (Kafka: `group.initial.rebalance.delay.ms`).
    pub(crate) delay: Duration,
    /// The most members, those that were only given an id included (Kafka: `group.max.size`).
    pub(crate) size_max: usize,
    pub(crate) mutants: Mutants,
}

/// What a consumer says when it joins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Join {
    pub(crate) who: Identity,
    /// The id that it is given if it has none.
    pub(crate) fresh: String,
    /// Whether it joins only once it knows its id (KIP-394).
    pub(crate) told_first: bool,
    /// Whether it can be told that there is nothing to assign (KIP-814).
    pub(crate) may_skip: bool,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session: Duration,
    pub(crate) rebalance: Duration,
    pub(crate) protocol_type: String,
    /// The ways to assign that it knows, the preferred one first, and what it says to the leader in each.
    pub(crate) protocols: Vec<(String, Bytes)>,
}

/// What a member says when it wants its assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sync {
    pub(crate) who: Identity,
    pub(crate) generation: i32,
    /// What kind of group it takes it for, and the way to assign that it was told; none if its version does not say.
    pub(crate) protocol: (Option<String>, Option<String>),
    /// Of the leader, the assignments of all.
    pub(crate) assignments: Vec<(String, Bytes)>,
}

/// What happens to a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    Join(Ticket, Box<Join>),
    Sync(Ticket, Box<Sync>),
    Heartbeat {
        ticket: Ticket,
        who: Identity,
        generation: i32,
    },
    Leave {
        ticket: Ticket,
        members: Vec<Identity>,
    },
    /// A member committed: it lives.
    Committed {
        member: String,
    },
    /// The connection of a request is gone.
    Closed(Ticket),
}

/// The generation, as a member that joined is told of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Joined {
    pub(crate) member: String,
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    /// For the leader: every member, and what it says.
    pub(crate) members: Vec<(Identity, Bytes)>,
    /// Whether the leader has nothing to assign.
    pub(crate) skips: bool,
}

/// How a request is answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    /// To a join.
    Joined(Box<Joined>),
    /// To a join: come again with this id.
    IdRequired(String),
    /// To a sync.
    Assigned {
        protocol_type: String,
        protocol: String,
        assignment: Bytes,
    },
    /// To a heartbeat.
    Alive,
    /// To a leave: what came of each.
    Left(Vec<(Identity, ErrorCode)>),
    Refused(ErrorCode),
}

/// What a group wants to become.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Change {
    pub(crate) metadata: GroupMetadata,
    pub(crate) awaits_sync: bool,
}

/// What came of an event.
#[derive(Default, Debug)]
pub(crate) struct Output {
    pub(crate) replies: Vec<(Ticket, Reply)>,
    /// [`Group::applied`] follows.
    pub(crate) change: Option<Change>,
    /// Members that are removed although they did not leave, and whether they are static.
    pub(crate) removed: Vec<(String, bool, Missed)>,
}

impl Output {
    fn refuse(&mut self, ticket: Ticket, error: ErrorCode) {
        self.replies.push((ticket, Reply::Refused(error)));
    }
}

/// The states of Apache Kafka, by the names that it tells: `Dead` is a group that there is not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Empty,
    /// Members join the next generation: until all have, but not before `earliest`, nor after `until`.
    PreparingRebalance {
        earliest: Instant,
        until: Instant,
    },
    /// The leader of the generation has yet to assign.
    CompletingRebalance,
    Stable,
}

/// What is on its way to the fold.
#[derive(Debug)]
enum Becoming {
    Generation,
    Assignment,
    /// A static member came back under another id, and nothing else changes.
    Replacement(Ticket, Box<Joined>),
}

#[derive(Debug)]
struct Member {
    instance: Option<String>,
    client_id: String,
    client_host: String,
    session: Duration,
    rebalance: Duration,
    protocols: Vec<(String, Bytes)>,
    assignment: Bytes,
    joins: Option<Ticket>,
    syncs: Option<Ticket>,
    /// Without another word it is removed then.
    expires: Instant,
    /// Whether it knows its id.
    told: bool,
    /// Whether it asked for its assignment, or does not know of this generation yet.
    synced: bool,
}

/// A member, as DescribeGroups tells of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DescribedMember {
    pub(crate) who: Identity,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Group {
    rules: Rules,
    protocol_type: String,
    generation: i32,
    protocol: Option<String>,
    leader: Option<String>,
    members: BTreeMap<String, Member>,
    /// Ids that were given to consumers that have not come again, and until when.
    pending: BTreeMap<String, Instant>,
    phase: Phase,
    /// Until when members are to ask for their assignment.
    sync_until: Instant,
    becoming: Option<Becoming>,
    inbox: VecDeque<Event>,
}

impl Group {
    /// A group that its leader finds in the fold, or a new one. Sessions begin again.
    pub(crate) fn new(generation: Option<&Generation>, rules: Rules, now: Instant) -> Self {
        let mut group = Self {
            rules,
            protocol_type: String::new(),
            generation: 0,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            pending: BTreeMap::new(),
            phase: Phase::Empty,
            sync_until: now,
            becoming: None,
            inbox: VecDeque::new(),
        };
        let Some(Generation { metadata, awaits_sync, .. }) = generation else { return group };
        group.protocol_type.clone_from(&metadata.protocol_type);
        group.generation = metadata.generation;
        group.protocol.clone_from(&metadata.protocol);
        group.leader.clone_from(&metadata.leader);
        let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        for member in &metadata.members {
            let session = millis(member.session_timeout_ms);
            let known = Member {
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                session,
                rebalance: millis(member.rebalance_timeout_ms),
                protocols: metadata.protocol.iter().map(|name| (name.clone(), member.subscription.clone())).collect(),
                assignment: member.assignment.clone(),
                joins: None,
                syncs: None,
                expires: now + session,
                told: true,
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

    /// Whether nothing would be lost with it.
    pub(crate) fn is_idle(&self) -> bool {
        let rests = self.phase == Phase::Empty && self.becoming.is_none() && self.inbox.is_empty();
        rests && self.members.is_empty() && self.pending.is_empty()
    }

    /// Whether it has no members. That the last one left may not be in the fold yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether its members are those of its last generation, and have their assignments.
    pub(crate) fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// The state of a group without members, by the name that Kafka tells.
    pub(crate) const EMPTY: &str = "Empty";

    /// How many members it has.
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// Its state, by the name that Kafka tells.
    pub(crate) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => Self::EMPTY,
            // The last one has left, and that is being written.
            Phase::PreparingRebalance { .. } if self.members.is_empty() => Self::EMPTY,
            Phase::PreparingRebalance { .. } => "PreparingRebalance",
            Phase::CompletingRebalance => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }

    /// What kind of group it is, and the way to assign that was chosen.
    pub(crate) fn protocol(&self) -> (&str, Option<&str>) {
        (&self.protocol_type, self.protocol.as_deref())
    }

    /// Its members, by id.
    pub(crate) fn members(&self) -> Vec<DescribedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let described = |(id, member): (&String, &Member)| DescribedMember {
            who: Identity { member: id.clone(), instance: member.instance.clone() },
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscription: member.says(protocol).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        self.members.iter().map(described).collect()
    }

    /// Whether a commit can come from a member, as far as is known here: one that left or was replaced may still be in the fold.
    pub(crate) fn judge_commit(&self, who: &Identity) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { judge_identity(self.identities(), who) }
    }

    fn identities(&self) -> impl Iterator<Item = (&str, Option<&str>)> + Clone {
        self.members.iter().map(|(id, member)| (id.as_str(), member.instance.as_deref()))
    }

    /// When time alone brings something.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.becoming.is_some() {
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

    /// Takes what happens; while a change is on its way it waits.
    pub(crate) fn handle(&mut self, now: Instant, wall: Timestamp, event: Event, out: &mut Output) {
        self.inbox.push_back(event);
        self.proceed(now, wall, out);
    }

    /// The change was applied. What was asked meanwhile goes on.
    pub(crate) fn applied(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        match self.becoming.take().expect("a change was on its way") {
            Becoming::Generation if self.members.is_empty() => self.phase = Phase::Empty,
            Becoming::Generation => self.begun(now, out),
            Becoming::Assignment => self.assigned(now, out),
            Becoming::Replacement(ticket, joined) => out.replies.push((ticket, Reply::Joined(joined))),
        }
        self.proceed(now, wall, out);
    }

    /// Does what is due, and what waits.
    pub(crate) fn proceed(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        while self.becoming.is_none() {
            if let Some(event) = self.inbox.pop_front() {
                self.event(now, wall, event, out);
            } else if !self.expire(now, out) {
                return self.complete_join(now, wall, out);
            }
        }
    }

    /// Deadlines move: nothing was read for so long, so what members said meanwhile is yet to be heard.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.members.values_mut().for_each(|member| member.expires = member.expires + by);
        self.pending.values_mut().for_each(|until| *until = *until + by);
        self.sync_until = self.sync_until + by;
        if let Phase::PreparingRebalance { until, .. } = &mut self.phase {
            *until = *until + by;
        }
    }

    /// This broker leads the partition no longer: every request is told so.
    pub(crate) fn depose(&mut self, out: &mut Output) {
        let parked =
            self.members.values_mut().flat_map(|member| member.joins.take().into_iter().chain(member.syncs.take()));
        let replaced = self.becoming.take().and_then(|becoming| match becoming {
            Becoming::Replacement(ticket, _) => Some(ticket),
            Becoming::Generation | Becoming::Assignment => None,
        });
        let waits = self.inbox.drain(..).filter_map(|event| match event {
            Event::Join(ticket, _)
            | Event::Sync(ticket, _)
            | Event::Heartbeat { ticket, .. }
            | Event::Leave { ticket, .. } => Some(ticket),
            Event::Committed { .. } | Event::Closed(_) => None,
        });
        let tickets = parked.chain(replaced).chain(waits);
        out.replies.extend(tickets.map(|ticket| (ticket, Reply::Refused(ErrorCode::NotCoordinator))));
    }

    fn event(&mut self, now: Instant, wall: Timestamp, event: Event, out: &mut Output) {
        match event {
            Event::Join(ticket, join) => self.join(now, wall, ticket, *join, out),
            Event::Sync(ticket, sync) => match self.admits_sync(now, &sync) {
                Ok(()) => self.sync(now, wall, ticket, *sync, out),
                Err(error) => out.refuse(ticket, error),
            },
            Event::Heartbeat { ticket, who, generation } => {
                let reply = match self.hears(now, &who, generation) {
                    Err(error) => Reply::Refused(error),
                    Ok(()) if matches!(self.phase, Phase::PreparingRebalance { .. }) => {
                        Reply::Refused(ErrorCode::RebalanceInProgress)
                    }
                    Ok(()) => Reply::Alive,
                };
                out.replies.push((ticket, reply));
            }
            Event::Leave { ticket, members } => {
                let left = members.into_iter().map(|who| {
                    let error = self.leave(now, &who, out).err().unwrap_or(ErrorCode::None);
                    (who, error)
                });
                let left = left.collect();
                out.replies.push((ticket, Reply::Left(left)));
            }
            Event::Committed { member } => {
                if !self.rules.mutants.planted(Mutant::SessionNotRearmedByCommit) {
                    self.hear(now, &member);
                }
            }
            Event::Closed(ticket) => self.closed(now, ticket, out),
        }
    }

    /// A member says something.
    fn hear(&mut self, now: Instant, member: &str) {
        if let Some(member) = self.members.get_mut(member) {
            member.expires = now + member.session;
        }
    }

    /// A member speaks, and says which generation it knows. One that knows another is as good as silent: it does not do its part here.
    fn hears(&mut self, now: Instant, who: &Identity, generation: i32) -> Result<(), ErrorCode> {
        judge_identity(self.identities(), who)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.hear(now, &who.member);
        Ok(())
    }

    /// A member leaves. An operator names a static one by its instance alone.
    fn leave(&mut self, now: Instant, who: &Identity, out: &mut Output) -> Result<(), ErrorCode> {
        if self.pending.remove(&who.member).is_some() {
            return Ok(());
        }
        let id = match &who.instance {
            Some(instance) if who.member.is_empty() => {
                self.static_member(instance).ok_or(ErrorCode::UnknownMemberId)?.to_owned()
            }
            Some(_) | None => {
                judge_identity(self.identities(), who)?;
                who.member.clone()
            }
        };
        self.remove(now, &id, out);
        Ok(())
    }

    fn static_member(&self, instance: &str) -> Option<&str> {
        self.identities().find(|member| member.1 == Some(instance)).map(|member| member.0)
    }

    fn longest_rebalance(&self) -> Duration {
        self.members.values().map(|member| member.rebalance).max().unwrap_or(Duration(0))
    }

    fn awaits_syncs(&self) -> bool {
        !self.rules.mutants.planted(Mutant::NoSyncDeadline) && self.members.values().any(|member| !member.synced)
    }

    fn change(&mut self, becoming: Becoming, wall: Timestamp, out: &mut Output) {
        let awaits_sync = matches!(becoming, Becoming::Generation) && !self.members.is_empty();
        let protocol = self.protocol.clone().unwrap_or_default();
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let member = |(id, member): (&String, &Member)| GroupMember {
            id: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: millis(member.rebalance),
            session_timeout_ms: millis(member.session),
            subscription: member.says(&protocol).cloned().unwrap_or_default(),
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
        self.becoming = Some(becoming);
        out.change = Some(Change { metadata, awaits_sync });
    }

    /// The generation is durable: its members hear of it.
    fn begun(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::CompletingRebalance;
        self.sync_until = now + self.longest_rebalance();
        let joined: Vec<(String, Ticket)> =
            self.members.iter_mut().filter_map(|(id, member)| Some((id.clone(), member.joins.take()?))).collect();
        for (id, ticket) in joined {
            let told = Reply::Joined(Box::new(self.joined(&id)));
            let member = self.members.get_mut(&id).expect("it is a member");
            (member.expires, member.told, member.synced) = (now + member.session, true, false);
            out.replies.push((ticket, told));
        }
    }

    /// Whether a member may ask for its assignment.
    fn admits_sync(&mut self, now: Instant, sync: &Sync) -> Result<(), ErrorCode> {
        self.hears(now, &sync.who, sync.generation)?;
        let (protocol_type, protocol) = &sync.protocol;
        let other_type = protocol_type.as_ref().is_some_and(|theirs| *theirs != self.protocol_type);
        if other_type || protocol.as_ref().is_some_and(|theirs| Some(theirs) != self.protocol.as_ref()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.phase {
            Phase::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::CompletingRebalance | Phase::Stable => Ok(()),
        }
    }

    fn sync(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, sync: Sync, out: &mut Output) {
        let id = sync.who.member;
        let member = self.members.get_mut(&id).expect("it is known");
        member.synced = true;
        if self.phase == Phase::Stable {
            let assigned = self.assignment(&id);
            return out.replies.push((ticket, assigned));
        }
        if let Some(earlier) = member.syncs.replace(ticket) {
            out.refuse(earlier, ErrorCode::RebalanceInProgress);
        }
        if self.leader.as_ref() != Some(&id) {
            return;
        }
        let bytes: usize = sync.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        if bytes > CONSUMER_GROUP_BYTES_MAX {
            // It could not be written. The others join again, and perhaps it finds a shorter one.
            if let Some(ticket) = self.members.get_mut(&id).and_then(|member| member.syncs.take()) {
                out.refuse(ticket, ErrorCode::UnknownServerError);
            }
            self.prepare_rebalance(now, out);
            if let Phase::PreparingRebalance { earliest, .. } = &mut self.phase {
                *earliest = now + ROUND_AGAIN;
            }
            return;
        }
        for (id, assignment) in sync.assignments {
            if let Some(member) = self.members.get_mut(&id) {
                // A slice of a request would keep all of it in memory.
                member.assignment = Bytes::copy_from_slice(&assignment);
            }
        }
        self.change(Becoming::Assignment, wall, out);
    }

    fn assignment(&self, id: &str) -> Reply {
        Reply::Assigned {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// The assignment is durable: whoever asked has it.
    fn assigned(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::Stable;
        let asked: Vec<(String, Ticket)> =
            self.members.iter_mut().filter_map(|(id, member)| Some((id.clone(), member.syncs.take()?))).collect();
        for (id, ticket) in asked {
            self.hear(now, &id);
            let assigned = self.assignment(&id);
            out.replies.push((ticket, assigned));
        }
    }

    /// Removes a member, if it is one. The others share its work.
    fn remove(&mut self, now: Instant, id: &str, out: &mut Output) {
        let Some(member) = self.members.remove(id) else { return };
        let parked = member.joins.into_iter().chain(member.syncs);
        if !self.rules.mutants.planted(Mutant::TicketDropped) {
            parked.for_each(|ticket| out.refuse(ticket, ErrorCode::UnknownMemberId));
        }
        self.prepare_rebalance(now, out);
    }

    fn closed(&mut self, now: Instant, ticket: Ticket, out: &mut Output) {
        let waits = |member: &Member| member.joins == Some(ticket) || member.syncs == Some(ticket);
        let Some((id, member)) = self.members.iter_mut().find(|(_, member)| waits(member)) else { return };
        if member.joins == Some(ticket) {
            member.joins = None;
        } else {
            member.syncs = None;
        }
        member.expires = now + member.session;
        // Nobody can come again under an id that was never told.
        if !member.told && member.instance.is_none() && !self.rules.mutants.planted(Mutant::GhostJoins) {
            let id = id.clone();
            self.remove(now, &id, out);
        }
    }

    /// Removes those that were not heard of for too long, or never asked for their assignment. False if there is none.
    fn expire(&mut self, now: Instant, out: &mut Output) -> bool {
        self.pending.retain(|_, until| *until > now);
        let syncs = matches!(self.phase, Phase::CompletingRebalance | Phase::Stable);
        let late = syncs && self.sync_until <= now && self.awaits_syncs();
        let missed = |member: &Member| match member {
            _ if !member.is_parked() && member.expires <= now => Some(Missed::Session),
            _ if late && !member.synced => Some(Missed::Assignment),
            _ => None,
        };
        let mut members = self.members.iter();
        let found = members.find_map(|(id, member)| Some((id.clone(), member.instance.is_some(), missed(member)?)));
        if let Some((id, named, missed)) = &found {
            out.removed.push((id.clone(), *named, *missed));
            self.remove(now, id, out);
        }
        found.is_some()
    }
}

impl Member {
    /// A request of it waits: its connection shows that it lives.
    fn is_parked(&self) -> bool {
        self.joins.is_some() || self.syncs.is_some()
    }

    /// What it says to the leader in a protocol, if it knows that.
    fn says(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, says)| says)
    }
}
