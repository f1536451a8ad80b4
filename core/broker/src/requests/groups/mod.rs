//! The group coordinator. It handles the membership APIs here, offset commits in [`offsets`], read-only requests in
//! [`queries`], and deletion and expiry in [`removals`].
//!
//! Each active consumer group has its own [`Group`] state machine. This module feeds it events and sends its replies.
//! All writes to a partition of `__consumer_offsets` go through that partition's [`ProposalBatcher`].

mod membership;
mod offsets;
mod queries;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::batcher::ProposalBatcher;
use super::coordinator::{partition_of, served};
use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::view::View;
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::TopicKind;
use crate::coordinator::ConsumerGroups;
use crate::coordinator::groups::classic::{self, Group, GroupConfig, Output, Reply, Sync, Ticket};
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::write::{GroupWrite, Guard, Identity};
use crate::event::Event;
use crate::id::{ConnId, RaftGroupId};
use crate::kafka::messages::{HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::{GROUP_NAME_BYTES_MAX, GROUPS_ENTRY_BYTES_MAX};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};
use membership::{MembershipApi, reject, respond};
use queries::Query;

/// How long a request is held for a new leader to become ready, or for an unknown topic to appear in the metadata,
/// before it fails with a retriable error.
const MAX_HOLD: Duration = Duration::from_secs(2);
/// The first SyncGroup version in which a member must name the protocol (KIP-559).
const SYNC_PROTOCOL_FROM: i16 = 5;
/// The default `group.initial.rebalance.delay.ms` in a cluster of several brokers.
const DEFAULT_INITIAL_DELAY: Duration = Duration::from_millis(500);

/// A request that awaits a reply from its group's state machine.
#[derive(Debug)]
struct Parked {
    caller: Caller,
    api: MembershipApi,
    partition: RaftGroupId,
    group: String,
}

/// A request that is held until the coordinator can serve it.
#[derive(Debug)]
struct Held {
    until: Instant,
    key: Key,
    caller: Caller,
    body: RequestBody,
}

/// The recipient of a write's result.
#[derive(Clone, PartialEq, Eq, Debug)]
enum WriteWaiter {
    /// The group whose state change this is.
    Group(String),
    Commit(Key),
    /// A delete request: its key, the group's slot in it, and whether this is the last write for that group.
    Removal(Key, usize, bool),
    /// Offset expiry, with the number of offsets that the write deletes.
    Expiry(usize),
    Detached,
}

/// The leader's in-memory state for one partition of `__consumer_offsets`. It lasts for one term.
#[derive(Debug)]
struct Shard {
    batcher: ProposalBatcher<GroupWrite, WriteWaiter>,
    groups: BTreeMap<String, Group>,
    /// The next deadline of each group that has one.
    deadlines: BTreeSet<(Instant, String)>,
    /// When to scan for expired offsets next.
    next_expiry_scan: Instant,
}

/// The handler for all consumer group APIs except FindCoordinator.
#[derive(Debug, Default)]
pub(super) struct GroupCoordinator {
    shards: BTreeMap<RaftGroupId, Shard>,
    parked: BTreeMap<Ticket, Parked>,
    held: Vec<Held>,
    commits: BTreeMap<Key, offsets::Commit>,
    queries: Table<Query>,
    removals: BTreeMap<Key, removals::Removal>,
    /// The connections that have closed since the last poll.
    closed: BTreeSet<ConnId>,
    /// The cumulative counters. State and member counts are computed on demand.
    counters: ConsumerGroups,
}

impl GroupCoordinator {
    /// Serves a consumer group request, or holds it if it cannot be served yet.
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let behind = is_ordered(&body) && self.held.iter().any(|held| held.caller.conn == caller.conn);
        if behind || must_hold(cx, &body) || self.is_behind_commit(cx, caller.conn, &body) {
            self.held.push(Held { until: cx.now.mono + MAX_HOLD, key, caller, body });
        } else {
            self.serve(cx, key, caller, body);
        }
    }

    /// Serves the held requests that are ready or have timed out, optionally for `only` one connection. Apart from
    /// heartbeats, a request never overtakes an earlier one on its connection, even after it has timed out.
    fn serve_held(&mut self, cx: &mut Cx<'_>, only: Option<ConnId>) {
        let mut waiting = BTreeSet::new();
        for Held { until, key, caller, body } in std::mem::take(&mut self.held) {
            let conn = caller.conn;
            let blocked = || self.is_behind_commit(cx, conn, &body) || (cx.now.mono < until && must_hold(cx, &body));
            if only.is_some_and(|only| only != conn) || (is_ordered(&body) && waiting.contains(&conn)) || blocked() {
                waiting.insert(conn);
                self.held.push(Held { until, key, caller, body });
            } else {
                self.serve(cx, key, caller, body);
            }
        }
    }

    fn serve(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let ticket = Ticket(key.0);
        let (group, api, event) = match body {
            RequestBody::JoinGroup(request) => match membership::join(cx, &caller, request) {
                Ok((group, join)) => {
                    let api = MembershipApi::Join(join.identity.member.clone());
                    (group, api, classic::Event::Join(ticket, Box::new(join)))
                }
                Err((member, error)) => return reject(cx, &caller, MembershipApi::Join(member), error),
            },
            RequestBody::SyncGroup(request) => {
                let SyncGroupRequest { group_id, generation_id, member_id, group_instance_id, .. } = request;
                let assignments = request.assignments.into_iter().map(|one| (one.member_id, one.assignment)).collect();
                let identity = Identity { member: member_id, instance: group_instance_id };
                let protocol = (request.protocol_type, request.protocol_name);
                if caller.header.api_version >= SYNC_PROTOCOL_FROM && (protocol.0.is_none() || protocol.1.is_none()) {
                    return reject(cx, &caller, MembershipApi::Sync, ErrorCode::InconsistentGroupProtocol);
                }
                let sync = Sync { identity, generation: generation_id, protocol, assignments };
                (group_id, MembershipApi::Sync, classic::Event::Sync(ticket, Box::new(sync)))
            }
            RequestBody::Heartbeat(request) => {
                let HeartbeatRequest { group_id, generation_id, member_id, group_instance_id } = request;
                let identity = Identity { member: member_id, instance: group_instance_id };
                (
                    group_id,
                    MembershipApi::Heartbeat,
                    classic::Event::Heartbeat { ticket, identity, generation: generation_id },
                )
            }
            RequestBody::LeaveGroup(LeaveGroupRequest { group_id, member_id, members }) => {
                let one = Identity { member: member_id, instance: None };
                let several =
                    members.into_iter().map(|it| Identity { member: it.member_id, instance: it.group_instance_id });
                let members = if membership::is_single_leave(&caller) { vec![one] } else { several.collect() };
                (group_id, MembershipApi::Leave, classic::Event::Leave { ticket, members })
            }
            RequestBody::OffsetCommit(request) => return self.commit(cx, key, caller, request),
            RequestBody::DeleteGroups(request) => return self.delete_groups(cx, key, caller, request),
            RequestBody::OffsetDelete(request) => return self.delete_offsets(cx, key, caller, request),
            body => return self.start_query(cx, key, caller, body),
        };
        if group.is_empty() || group.len() > GROUP_NAME_BYTES_MAX {
            return reject(cx, &caller, api, ErrorCode::InvalidGroupId);
        }
        match served(cx.view, TopicKind::Offsets, &group) {
            Ok(partition) => {
                self.parked.insert(ticket, Parked { caller, api, partition, group: group.clone() });
                self.deliver(cx, partition, &group, event);
            }
            Err(error) => reject(cx, &caller, api, error),
        }
    }

    /// Delivers an event to a group's state machine.
    fn deliver(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, group: &str, event: classic::Event) {
        let now = cx.now.mono;
        self.with_group(cx, partition, group, |group, wall, out| group.handle(now, wall, event, out));
    }

    /// Runs `work` on a group, loading it from the group table if necessary. Then updates its deadline, proposes its
    /// change and sends its replies.
    fn with_group<T>(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        work: impl FnOnce(&mut Group, Timestamp, &mut Output) -> T,
    ) -> Option<T> {
        let shard = self.shards.get_mut(&partition)?;
        let stored = cx.view.groups(partition).and_then(|groups| groups.generation(name));
        let config = group_config(cx);
        let group = shard.groups.entry(name.to_owned()).or_insert_with(|| Group::new(stored, config, cx.now.mono));
        let before = group.deadline();
        let mut output = Output::default();
        let wall = cx.now.wall.max(cx.view.group_time(partition));
        let result = work(group, wall, &mut output);
        let (after, idle) = (group.deadline(), group.is_idle());
        if before != after {
            before.map(|at| shard.deadlines.remove(&(at, name.to_owned())));
        }
        shard.deadlines.extend(after.map(|at| (at, name.to_owned())));
        if idle {
            shard.groups.remove(name);
        }
        if let Some(change) = output.change {
            let guard =
                Guard::Membership { from: stored.map(|stored| stored.write_id), awaits_sync: change.awaits_sync };
            let record = Record::Group { group: name.to_owned(), value: Some(change.metadata) };
            let write = GroupWrite::new(name.to_owned(), guard, &[record], wall);
            shard.batcher.enqueue(write, WriteWaiter::Group(name.to_owned()));
        }
        for (member, is_static, missed) in output.removed {
            cx.out.event(Event::MemberRemoved { group: name.to_owned(), member, named: is_static, missed });
        }
        self.propose_queued(cx, partition);
        self.reply(cx, output.replies);
        Some(result)
    }

    fn reply(&mut self, cx: &mut Cx<'_>, replies: Vec<(Ticket, Reply)>) {
        for (ticket, reply) in replies {
            if let Some(parked) = self.parked.remove(&ticket) {
                respond(cx, &parked.caller, parked.api, reply);
            }
        }
    }

    /// Proposes the queued writes, unless an entry is in flight.
    fn propose_queued(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let mut remaining = GROUPS_ENTRY_BYTES_MAX;
        let fits = |write: &GroupWrite| {
            let fits = write.batch.len() <= remaining;
            remaining = remaining.saturating_sub(write.batch.len());
            fits
        };
        let waiter = shard.waiter(partition);
        if let Some(writes) = shard.batcher.take_batch(fits) {
            cx.actions.push(Action::ProposeGroupWrites {
                group: partition,
                waiter,
                writes: GroupWrite::encode(&writes),
            });
        }
    }

    /// Handles the outcome of a shard's proposal.
    fn resume_proposal(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let partition = RaftGroupId(waiter.key.0);
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        if shard.waiter(partition) != waiter {
            // The outcome belongs to an earlier term.
            return;
        }
        match outcome {
            Outcome::GroupWritesApplied(results) => {
                for ((_, recipient), result) in shard.batcher.on_applied().into_iter().zip(results) {
                    self.on_write_applied(cx, partition, recipient, result);
                }
                self.propose_queued(cx, partition);
            }
            // The proposal failed but this broker is still the leader, so the next poll retries it.
            _ if shard.is_current(cx.view, partition) => {
                if cx.planted(Mutant::LostFlightForgotten) {
                    return;
                }
                shard.batcher.mark_for_retry();
            }
            _ => self.resign(cx, partition),
        }
    }

    /// Delivers the result of a write to its waiter.
    fn on_write_applied(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        recipient: WriteWaiter,
        result: Result<(), ErrorCode>,
    ) {
        match (recipient, result) {
            (WriteWaiter::Group(group), Ok(())) => {
                let now = cx.now.mono;
                let starts_generation =
                    cx.view.groups(partition).and_then(|it| it.generation(&group)).is_some_and(|it| it.awaits_sync);
                self.counters.rebalances += u64::from(starts_generation);
                self.with_group(cx, partition, &group, |group, wall, out| group.applied(now, wall, out));
            }
            // Another write changed the group first. Fail its requests and reload it from the group table.
            (WriteWaiter::Group(group), Err(_)) => {
                let shard = self.shards.get_mut(&partition);
                if let Some(mut group) = shard.and_then(|shard| shard.groups.remove(&group)) {
                    let mut output = Output::default();
                    group.resign(&mut output);
                    self.reply(cx, output.replies);
                }
                self.with_group(cx, partition, &group, |_, _, _| ());
            }
            (WriteWaiter::Commit(key), result) => self.finish_commit(cx, partition, key, result),
            // The guard failed, or more offsets remain: build another write from the current state.
            (WriteWaiter::Removal(key, slot, all), result) if !all || result.is_err() => self.remove_one(cx, key, slot),
            (WriteWaiter::Removal(key, slot, _), _) => self.finish_removal(cx, key, slot, ErrorCode::None),
            (WriteWaiter::Expiry(count), Ok(())) => self.counters.expired += count as u64,
            (WriteWaiter::Expiry(_) | WriteWaiter::Detached, _) => {}
        }
    }

    /// Drops the shard of a partition that this broker no longer leads, and fails its pending requests with
    /// NOT_COORDINATOR.
    fn resign(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let Some(shard) = self.shards.remove(&partition) else { return };
        for (_, mut group) in shard.groups {
            let mut output = Output::default();
            group.resign(&mut output);
            self.reply(cx, output.replies);
        }
        for recipient in shard.batcher.into_waiters() {
            match recipient {
                WriteWaiter::Commit(key) => self.finish_commit(cx, partition, key, Err(ErrorCode::NotCoordinator)),
                WriteWaiter::Removal(key, slot, _) => self.finish_removal(cx, key, slot, ErrorCode::NotCoordinator),
                WriteWaiter::Group(_) | WriteWaiter::Expiry(_) | WriteWaiter::Detached => {}
            }
        }
    }

    /// Extends all group deadlines after a broker pause, during which the members' requests went unread.
    pub(super) fn paused(&mut self, gap: Duration) {
        self.shards.values_mut().for_each(|shard| shard.postpone(gap));
    }

    /// Runs all work that is due. Called on every tick, and whenever the metadata or a leader changes.
    fn poll(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now.mono;
        self.update_leadership(cx);
        self.drop_closed_requests(cx);
        self.expire_commits(cx);
        self.serve_held(cx, None);
        for partition in self.shards.keys().copied().collect::<Vec<_>>() {
            let retry = self.shards.get_mut(&partition).and_then(|shard| shard.batcher.take_retry());
            if let Some(writes) = retry.map(|writes| GroupWrite::encode(&writes)) {
                let waiter = self.shards[&partition].waiter(partition);
                cx.actions.push(Action::ProposeGroupWrites { group: partition, waiter, writes });
            }
            while let Some(group) = self.shards.get_mut(&partition).and_then(|shard| shard.take_due(now)) {
                self.with_group(cx, partition, &group, |group, wall, out| group.proceed(now, wall, out));
            }
        }
        self.expire_offsets(cx);
    }

    fn drop_closed_requests(&mut self, cx: &mut Cx<'_>) {
        let closed = std::mem::take(&mut self.closed);
        if closed.is_empty() {
            return;
        }
        self.held.retain(|held| !closed.contains(&held.caller.conn));
        let gone = self.parked.iter().filter(|(_, parked)| closed.contains(&parked.caller.conn));
        for ticket in gone.map(|(ticket, _)| *ticket).collect::<Vec<_>>() {
            if let Some(parked) = self.parked.remove(&ticket) {
                self.deliver(cx, parked.partition, &parked.group, classic::Event::Closed(ticket));
            }
        }
    }

    /// Creates a shard for each partition that this broker has started to lead, and drops the shards of lost
    /// partitions.
    fn update_leadership(&mut self, cx: &mut Cx<'_>) {
        let lost = self.shards.iter().filter(|(partition, shard)| !shard.is_current(cx.view, **partition));
        let lost: Vec<RaftGroupId> = lost.map(|(partition, _)| *partition).collect();
        lost.into_iter().for_each(|partition| self.resign(cx, partition));
        for partition in partitions(cx.view) {
            if self.shards.contains_key(&partition) {
                continue;
            }
            let Some(term) = cx.view.partition(partition).ok().and_then(|replica| replica.serving_term.ok()) else {
                continue;
            };
            let shard = Shard {
                batcher: ProposalBatcher::new(term),
                groups: BTreeMap::new(),
                deadlines: BTreeSet::new(),
                next_expiry_scan: cx.now.mono + cx.config.settings.groups.offsets_look_every,
            };
            self.shards.insert(partition, shard);
            // Load the groups that have members, so that their sessions expire even if no request arrives.
            let generations = cx.view.groups(partition).into_iter().flat_map(|groups| groups.generations());
            let active = generations.filter(|(_, generation)| !generation.metadata.members.is_empty());
            for group in active.map(|(group, _)| group.clone()).collect::<Vec<_>>() {
                self.with_group(cx, partition, &group, |_, _, _| ());
            }
        }
    }

    /// Statistics on the groups that this broker coordinates.
    pub(super) fn stats(&self, view: &dyn View) -> ConsumerGroups {
        let mut counters = self.counters.clone();
        for (partition, shard) in &self.shards {
            for name in view.groups(*partition).into_iter().flat_map(|table| table.names()) {
                let group = shard.groups.get(name);
                *counters.states.entry(group.map_or(Group::EMPTY, Group::state)).or_default() += 1;
                counters.members += group.map_or(0, Group::size) as u64;
            }
        }
        counters
    }
}

impl Handler for GroupCoordinator {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        match waiter.kind {
            Kind::GroupsQuery => self.resume_query(cx, waiter, &outcome),
            _ => self.resume_proposal(cx, waiter, outcome),
        }
    }

    /// Only queries have exact deadlines. All other timers are checked by `poll`, on every tick.
    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.queries.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        self.finish_query(cx, key);
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        self.poll(cx);
    }

    /// Drops the connection's queries now, and its held and parked requests at the next poll.
    fn closed(&mut self, conn: ConnId) {
        self.queries.closed(conn);
        self.closed.insert(conn);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.queries.check(now, Query::waits, all);
        for (partition, shard) in &self.shards {
            shard.check();
            all.extend(shard.batcher.is_in_flight().then(|| Wait::Group(shard.waiter(*partition), *partition)));
        }
        let coordinated = |parked: &Parked| self.shards.contains_key(&parked.partition);
        assert!(
            self.parked.values().all(coordinated),
            "a parked request must belong to a partition led by this broker: {:?}",
            self.parked
        );
    }
}

impl Shard {
    /// Panics if an idle group is kept in memory, or a group's deadline is not scheduled.
    fn check(&self) {
        self.batcher.check();
        for (name, group) in &self.groups {
            assert!(!group.is_idle(), "idle group {name} must be dropped from memory");
            let woken = |due| self.deadlines.iter().any(|(at, of)| *at <= due && of == name);
            assert!(group.deadline().is_none_or(woken), "the deadline of group {name} must be scheduled");
        }
    }

    /// The waiter for this shard's proposals. Its slot holds the term, which exposes outcomes from earlier terms.
    fn waiter(&self, partition: RaftGroupId) -> Waiter {
        Waiter { kind: Kind::Groups, key: Key(partition.0), slot: self.batcher.term.0 as u32 }
    }

    /// Whether this broker still leads the partition in the shard's term.
    fn is_current(&self, view: &dyn View, partition: RaftGroupId) -> bool {
        view.partition(partition).is_ok_and(|replica| replica.serving_term == Ok(self.batcher.term))
    }

    /// Removes and returns the next group whose deadline has passed.
    fn take_due(&mut self, now: Instant) -> Option<String> {
        let due = self.deadlines.first().is_some_and(|(at, _)| *at <= now);
        due.then(|| self.deadlines.pop_first()).flatten().map(|(_, group)| group)
    }

    fn postpone(&mut self, by: Duration) {
        self.deadlines.clear();
        for (name, group) in &mut self.groups {
            group.postpone(by);
            self.deadlines.extend(group.deadline().map(|at| (at, name.clone())));
        }
    }
}

/// Whether the request must wait for earlier held requests on its connection. Heartbeats do not, so that a slow disk
/// cannot expire a session.
fn is_ordered(body: &RequestBody) -> bool {
    !matches!(body, RequestBody::Heartbeat(_))
}

fn group_config(cx: &Cx<'_>) -> GroupConfig {
    let settings = &cx.config.settings.groups;
    let single_broker = cx.view.image().is_none_or(|image| image.brokers().len() < 2);
    let delay = settings.initial_delay.unwrap_or(if single_broker { Duration(0) } else { DEFAULT_INITIAL_DELAY });
    let delay = if cx.planted(Mutant::WaitsTwice) { Duration(2 * delay.0) } else { delay };
    GroupConfig { delay, size_max: settings.size_max as usize, mutants: cx.config.mutants }
}

/// The partitions of `__consumer_offsets`.
fn partitions(view: &dyn View) -> Vec<RaftGroupId> {
    let name = crate::coordinator::topic(TopicKind::Offsets);
    let topic = view.image().zip(name).and_then(|(image, name)| image.topic_named(name));
    let topic = topic.filter(|topic| topic.kind == TopicKind::Offsets);
    topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group).collect()
}

/// Whether to hold a request: either this broker leads the partition but is not ready yet, or a commit names a topic
/// that may have just been created.
fn must_hold(cx: &Cx<'_>, body: &RequestBody) -> bool {
    let early = cx.planted(Mutant::ServeBeforeLoaded) && matches!(body, RequestBody::OffsetFetch(_));
    let is_loading = |group: &String| {
        !early && served(cx.view, TopicKind::Offsets, group) == Err(ErrorCode::CoordinatorLoadInProgress)
    };
    match body {
        RequestBody::JoinGroup(request) => is_loading(&request.group_id),
        RequestBody::SyncGroup(request) => is_loading(&request.group_id),
        RequestBody::Heartbeat(request) => is_loading(&request.group_id),
        RequestBody::LeaveGroup(request) => is_loading(&request.group_id),
        RequestBody::OffsetDelete(request) => is_loading(&request.group_id),
        RequestBody::DeleteGroups(request) => request.groups_names.iter().any(is_loading),
        RequestBody::DescribeGroups(request) => request.groups.iter().any(is_loading),
        RequestBody::OffsetFetch(request) if request.groups.is_empty() => is_loading(&request.group_id),
        RequestBody::OffsetFetch(request) => request.groups.iter().any(|group| is_loading(&group.group_id)),
        RequestBody::OffsetCommit(request) => {
            is_loading(&request.group_id) || offsets::names_unknown_topic(cx, request)
        }
        RequestBody::ListGroups(_) => {
            let loading =
                |partition| cx.view.partition(partition).is_ok_and(|it| it.leading && it.serving_term.is_err());
            partitions(cx.view).into_iter().any(loading)
        }
        _ => false,
    }
}
