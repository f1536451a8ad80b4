//! The group coordinator. It handles the membership APIs here, offset commits in [`offsets`] and [`txn_offsets`], read-only requests in
//! [`queries`], delete requests in [`removals`], and obsolete offsets and groups in [`expiry`]. Work that grows with
//! the number of groups runs in [`slices`].
//!
//! Each active classic group has its own [`Group`] state machine. This module feeds it events and sends its replies, and
//! [`modern`] does the same for the other group types.
//! All writes to a partition of `__consumer_offsets` go through the batcher of that partition's [`Shard`].

mod consumer_describe;
mod expiry;
mod heartbeats;
mod holding;
mod limit_warnings;
mod membership;
mod modern;
pub(super) mod offset_fetch;
mod offset_retention;
mod offsets;
mod queries;
mod removals;
mod shard;
mod share;
mod share_work;
mod slices;
mod topic_names;
pub(super) mod txn_offsets;

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::{partition_of, partitions, served};
use super::handler::Handler;
use super::pending::{Key, NEXT_SLICE, Table, Wait};
use super::verification::Verifications;
use super::view::View;
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::compute;
use crate::controller::command::TopicKind;
use crate::coordinator::ConsumerGroups;
use crate::coordinator::groups::classic::{self, Group, GroupConfig, Output, Reply, Sync, Ticket};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::write::{GroupWrite, Guard, Identity};
use crate::event::Event;
use crate::id::{ConnId, RaftGroupId};
use crate::kafka::messages::{HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::GROUP_NAME_BYTES_MAX;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};
use crate::work_limits::WorkLimit;
use holding::HeldRequests;
use limit_warnings::LimitWarnings;
use membership::{MembershipApi, reject, respond};
use queries::Query;
use shard::{Shard, WriteWaiter};
use slices::Retired;
use topic_names::TopicNames;

/// The first SyncGroup version in which a member must name the protocol (KIP-559).
const SYNC_PROTOCOL_FROM: i16 = 5;
/// What a coordinator holds for an active group in addition to its stored state.
const LOADED_GROUP_BYTES: usize = 2 * 1024;

/// A request that awaits a reply from its group's state machine.
#[derive(Debug)]
struct Parked {
    caller: Caller,
    api: MembershipApi,
    partition: RaftGroupId,
    group: String,
    /// The size of a joining member's metadata, which is not in the stored group yet.
    bytes: usize,
}

/// The handler for all consumer group APIs except FindCoordinator.
#[derive(Debug, Default)]
pub(super) struct GroupCoordinator {
    shards: BTreeMap<RaftGroupId, Shard>,
    parked: BTreeMap<Ticket, Parked>,
    held: HeldRequests,
    commits: BTreeMap<Key, offsets::Commit>,
    /// The keys of `commits`, by connection.
    commits_by_conn: BTreeSet<(ConnId, Key)>,
    /// The transactional commits that await verification.
    verifications: Verifications<txn_offsets::TxnCommit>,
    /// The queries that wait for read barriers.
    queries: Table<Query>,
    /// The queries whose responses are being built.
    responding: BTreeMap<Key, Query>,
    removals: BTreeMap<Key, removals::Removal>,
    /// The connections that have closed since the last poll.
    closed: BTreeSet<ConnId>,
    /// The cumulative counters. State and member counts are computed on demand.
    counters: ConsumerGroups,
    /// The groups of lost partitions, whose memory has yet to be freed.
    retired: Vec<Retired>,
    jobs: modern::Jobs,
    topic_names: TopicNames,
    next_slice: Option<Instant>,
    warnings: LimitWarnings,
}

impl GroupCoordinator {
    /// The work of loading or running a group, apart from its members.
    const GROUP_UNITS: usize = 16;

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
            RequestBody::ConsumerGroupHeartbeat(request) => {
                return match heartbeats::parse(cx, &caller, request) {
                    Ok((group, heartbeat)) => self.heartbeat(cx, key, caller, group, GroupType::Consumer, heartbeat),
                    Err(rejection) => heartbeats::respond(cx, &caller, Err(rejection)),
                };
            }
            RequestBody::ShareGroupHeartbeat(request) => return self.share_heartbeat(cx, key, caller, request),
            RequestBody::AlterShareGroupOffsets(request) => return self.alter_share_offsets(cx, key, caller, request),
            RequestBody::DeleteShareGroupOffsets(request) => {
                return self.delete_share_offsets(cx, key, caller, request);
            }
            RequestBody::OffsetCommit(request) => return self.commit(cx, key, caller, request, None),
            RequestBody::TxnOffsetCommit(request) => return self.commit_in_transaction(cx, key, caller, request),
            RequestBody::DeleteGroups(request) => return self.delete_groups(cx, key, caller, request),
            RequestBody::OffsetDelete(request) => return self.delete_offsets(cx, key, caller, request),
            body => return self.start_query(cx, key, caller, body),
        };
        let valid = if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { self.validate_name(cx, &group) };
        match valid.and_then(|()| served(cx.view, TopicKind::Offsets, &group)) {
            Ok(at) if self.would_stall_group(cx, at, &group, &event) || self.is_changing_type(at, &group, &api) => {
                reject(cx, &caller, api, ErrorCode::CoordinatorNotAvailable);
            }
            Ok(at) if lacks_memory(cx, at, &group, &event) => {
                reject(cx, &caller, api, ErrorCode::CoordinatorNotAvailable)
            }
            Ok(partition) => {
                let bytes = metadata_bytes(&event);
                self.parked.insert(ticket, Parked { caller, api, partition, group: group.clone(), bytes });
                self.deliver(cx, partition, &group, event);
            }
            Err(error) => reject(cx, &caller, api, error),
        }
    }

    fn validate_name(&mut self, cx: &mut Cx<'_>, group: &str) -> Result<(), ErrorCode> {
        if group.len() <= GROUP_NAME_BYTES_MAX {
            return Ok(());
        }
        self.warn(cx, group, Limit::NameBytes);
        Err(ErrorCode::InvalidGroupId)
    }

    /// Logs that a group reached a limit, unless that limit was logged recently.
    fn warn(&mut self, cx: &mut Cx<'_>, group: &str, limit: Limit) {
        if let Some(warning) = self.warnings.reached(limit, group, &cx.config.settings.groups, cx.now.mono) {
            cx.out.event(Event::Note(warning));
        }
    }

    /// Whether a new consumer would start a rebalance of a stable group while the disk is full. The members would give
    /// up their partitions, and could not get new ones.
    fn would_stall_group(&self, cx: &Cx<'_>, partition: RaftGroupId, name: &str, event: &classic::Event) -> bool {
        let (classic::Event::Join(_, join), Some(shard)) = (event, self.shards.get(&partition)) else { return false };
        let is_stable = shard.groups.get(name).is_some_and(Group::is_stable);
        let is_full = || shard.is_stuck && cx.view.partition(partition).is_ok_and(|replica| replica.full);
        join.identity.member.is_empty() && is_stable && is_full()
    }

    /// Delivers an event to a group's state machine.
    fn deliver(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, group: &str, event: classic::Event) {
        match self.modern_type(cx, partition, group) {
            Some(kind) => {
                self.with_modern(cx, partition, group, kind, |it, env, out| it.handle_classic(env, event, out))
            }
            None => self.with_group(cx, partition, group, |group, now, wall, out| group.handle(now, wall, event, out)),
        };
    }

    /// Loads a group of any type if necessary, and handles its expired timers. Returns its number of members.
    fn run_group(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, name: &str) -> usize {
        let size = match self.modern_type(cx, partition, name) {
            Some(kind) => self.with_modern(cx, partition, name, kind, |group, _, _| group.state().members().len()),
            None => self.with_group(cx, partition, name, |group, now, wall, out| {
                group.proceed(now, wall, out);
                group.size()
            }),
        };
        size.unwrap_or(0)
    }

    /// Loads a group of any type, which starts its timers.
    fn load_group(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, name: &str) {
        match self.modern_type(cx, partition, name) {
            Some(kind) => self.with_modern(cx, partition, name, kind, |_, _, _| ()),
            None => self.with_group(cx, partition, name, |_, _, _, _| ()),
        };
    }

    /// Runs `work` on a classic group, loading it from the group table if necessary. Then updates its deadline,
    /// proposes its change and sends its replies. Does nothing if the group has another type.
    fn with_group<T>(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        work: impl FnOnce(&mut Group, Instant, Timestamp, &mut Output) -> T,
    ) -> Option<T> {
        if self.modern_type(cx, partition, name).is_some() {
            return None;
        }
        let shard = self.shards.get_mut(&partition)?;
        let table = cx.view.groups(partition);
        let stored = table.and_then(|table| table.generation(name));
        let (config, now) = (group_config(cx), shard.clock(cx.now.mono));
        let group = shard.groups.entry(name.to_owned()).or_insert_with(|| Group::new(stored, config, now));
        let before = group.deadline();
        let mut output = Output::default();
        let wall = cx.time.stamp.max(cx.view.group_time(partition));
        let result = work(group, now, wall, &mut output);
        let (after, idle) = (group.deadline(), group.is_idle());
        shard.reschedule(name, before, after);
        if idle {
            shard.groups.remove(name);
        }
        if let Some(change) = output.change {
            let from = table.and_then(|table| table.write_id(name));
            let guard = Guard::Membership { from, awaits_sync: change.awaits_sync };
            // The first generation replaces an empty consumer group (KIP-848).
            let mut records =
                table.filter(|it| it.modern(name).is_some()).map_or_else(Vec::new, |it| it.tombstones(name));
            records.push(Record::Group { group: name.to_owned(), value: Some(change.metadata) });
            let write = GroupWrite::new(name.to_owned(), guard, &records, wall);
            shard.batcher.enqueue(write, WriteWaiter::Group);
        }
        for (member, is_static, missed) in output.removed {
            cx.out.event(Event::MemberRemoved { group: name.to_owned(), member, named: is_static, missed });
        }
        if let Some(limit) = output.limit {
            self.warn(cx, name, limit);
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
        // A job can complete after the broker has stepped down, and before the next poll drops the shard.
        if !shard.is_current(cx.view, partition) {
            return;
        }
        let limits = &cx.config.settings.limits;
        let mut bytes = 0;
        let mut count = 0;
        let fits = |write: &GroupWrite| {
            count += 1;
            bytes += write.batch.len();
            !limits.is_exceeded(WorkLimit::GroupEntryBytes, bytes)
                && !limits.is_exceeded(WorkLimit::GroupEntryWrites, count)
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

    fn propose_all(&mut self, cx: &mut Cx<'_>) {
        for partition in self.shards.keys().copied().collect::<Vec<_>>() {
            self.propose_queued(cx, partition);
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
                shard.is_stuck = false;
                for ((write, recipient), result) in shard.batcher.on_applied().into_iter().zip(results) {
                    self.on_write_applied(cx, partition, &write.group, recipient, result);
                }
                self.serve_held_for_writes(cx);
            }
            _ if !shard.is_current(cx.view, partition) => return self.resign(cx, partition),
            _ if cx.planted(Mutant::LostFlightForgotten) => return,
            // Only the groups' own changes wait for disk space. There is at most one for each group.
            Outcome::Applied { result: Err(ErrorCode::KafkaStorageError), .. } => {
                shard.is_stuck = true;
                shard.batcher.mark_for_retry();
                for recipient in shard.batcher.withdraw(|recipient| !matches!(recipient, WriteWaiter::Group)) {
                    self.fail_write(cx, partition, &recipient, ErrorCode::CoordinatorNotAvailable);
                }
            }
            // The proposal failed but this broker is still the leader, so the next poll retries it.
            _ => shard.batcher.mark_for_retry(),
        }
        self.propose_queued(cx, partition);
    }

    /// Delivers the result of a write for group `name` to its waiter.
    fn on_write_applied(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        recipient: WriteWaiter,
        result: Result<(), ErrorCode>,
    ) {
        match (recipient, result) {
            (WriteWaiter::Group, Ok(())) => {
                if let Some(kind) = self.modern_type(cx, partition, name) {
                    return self.on_modern_applied(cx, partition, name, kind);
                }
                let starts_generation =
                    cx.view.groups(partition).and_then(|it| it.generation(name)).is_some_and(|it| it.awaits_sync);
                self.counters.rebalances += u64::from(starts_generation);
                self.with_group(cx, partition, name, Group::applied);
            }
            // Another write changed the group first. Fail its requests and reload it from the group table.
            (WriteWaiter::Group, Err(_)) => {
                if let Some(shard) = self.shards.get_mut(&partition) {
                    shard.groups.remove(name);
                }
                self.unload_modern(partition, name);
                self.fail_parked(cx, |parked| parked.partition == partition && parked.group == name);
                self.load_group(cx, partition, name);
                if let Some(work) = self.shards.get_mut(&partition).and_then(|shard| shard.share_work.remove(name)) {
                    self.abandon_share_work(cx, work);
                    self.resume_share_group(cx, partition, name);
                }
            }
            (WriteWaiter::Commit(key), result) => self.finish_commit(cx, partition, key, result),
            (WriteWaiter::Removal(key, slot, tombstones), result) => {
                // The pending member ids of a deleted group go with it.
                if self.removals.get(&key).is_some_and(removals::Removal::deletes_groups)
                    && let Some(shard) = self.shards.get_mut(&partition)
                    && shard.groups.get(name).is_some_and(Group::is_vacant)
                    && cx.view.groups(partition).is_some_and(|table| !table.contains(name))
                {
                    shard.groups.remove(name);
                }
                self.on_removal_applied(cx, key, slot, result.is_ok().then_some(tombstones));
            }
            (WriteWaiter::Expiry(by_age, tombstones), Ok(())) => {
                self.counters.expired += tombstones.offsets as u64;
                if !tombstones.is_last {
                    self.expire_group(cx, partition, name, by_age);
                }
            }
            (WriteWaiter::Expiry(..) | WriteWaiter::Detached, _) => {}
        }
    }

    /// Fails the commit or delete request that waits for a write.
    fn fail_write(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, recipient: &WriteWaiter, error: ErrorCode) {
        match *recipient {
            WriteWaiter::Commit(key) => self.finish_commit(cx, partition, key, Err(error)),
            WriteWaiter::Removal(key, slot, _) => self.finish_removal(cx, key, slot, error),
            WriteWaiter::Group | WriteWaiter::Expiry(..) | WriteWaiter::Detached => {}
        }
    }

    /// Fails the selected parked requests with NOT_COORDINATOR, after their groups were dropped.
    fn fail_parked(&mut self, cx: &mut Cx<'_>, select: impl Fn(&Parked) -> bool) {
        let selected = self.parked.iter().filter(|(_, parked)| select(parked));
        let replies = selected.map(|(ticket, _)| (*ticket, Reply::Rejected(ErrorCode::NotCoordinator))).collect();
        self.reply(cx, replies);
    }

    /// Drops the shard of a partition that this broker no longer leads, and fails its pending requests with
    /// NOT_COORDINATOR.
    fn resign(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let Some(shard) = self.shards.remove(&partition) else { return };
        self.fail_parked(cx, |parked| parked.partition == partition);
        self.jobs.abandon(partition, None);
        shard.share_work.into_values().for_each(|work| self.abandon_share_work(cx, work));
        self.retired.push(Retired { classic: shard.groups.into_iter(), modern: shard.modern.into_iter() });
        for recipient in shard.batcher.into_waiters() {
            self.fail_write(cx, partition, &recipient, ErrorCode::NotCoordinator);
        }
    }

    /// Extends all group deadlines after a broker pause, during which the members' requests went unread.
    pub(super) fn paused(&mut self, gap: Duration) {
        self.shards.values_mut().for_each(|shard| shard.paused.0 += gap.0);
    }

    /// Runs the work that is due. Called on every tick, and whenever the metadata or a leader changes.
    fn poll(&mut self, cx: &mut Cx<'_>) {
        self.update_leadership(cx);
        self.drop_closed_requests(cx);
        if self.expire_commits(cx) | self.expire_removals(cx) {
            self.withdraw_abandoned_writes(cx);
        }
        self.poll_share_groups(cx);
        self.serve_held(cx, None);
        let failed = self.verifications.poll(cx);
        self.commit_verified(cx, failed);
        for (partition, shard) in &mut self.shards {
            if let Some(writes) = shard.batcher.take_retry().map(|writes| GroupWrite::encode(&writes)) {
                let (group, waiter) = (*partition, shard.waiter(*partition));
                cx.actions.push(Action::ProposeGroupWrites { group, waiter, writes });
            }
        }
        self.start_scans(cx);
        if self.next_slice.is_none() {
            self.run_slice(cx);
        }
    }

    /// Withdraws the writes of requests that have timed out. Otherwise their retries would pile up behind a stuck entry.
    fn withdraw_abandoned_writes(&mut self, cx: &mut Cx<'_>) {
        for shard in self.shards.values_mut() {
            shard.is_stuck |= shard.batcher.is_in_flight();
            shard.batcher.withdraw(|recipient| match recipient {
                WriteWaiter::Commit(key) => !self.commits.contains_key(key),
                WriteWaiter::Removal(key, ..) => !self.removals.contains_key(key),
                WriteWaiter::Group | WriteWaiter::Expiry(..) | WriteWaiter::Detached => false,
            });
        }
        self.propose_all(cx);
    }

    fn drop_closed_requests(&mut self, cx: &mut Cx<'_>) {
        let closed = std::mem::take(&mut self.closed);
        if closed.is_empty() {
            return;
        }
        self.held.take(&|conn| closed.contains(&conn));
        self.responding.retain(|_, query| !closed.contains(&query.caller.conn));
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
        for partition in partitions(cx.view, TopicKind::Offsets).iter().map(|partition| partition.group) {
            if self.shards.contains_key(&partition) {
                continue;
            }
            let Some(term) = cx.view.partition(partition).ok().and_then(|replica| replica.serving_term.ok()) else {
                continue;
            };
            let next_expiry_scan = cx.now.mono + cx.config.settings.groups.offsets_look_every;
            self.shards.insert(partition, Shard::new(cx, term, next_expiry_scan));
        }
    }

    /// Statistics on the groups that this broker coordinates. Visits only the groups that are loaded.
    pub(super) fn stats(&self, view: &dyn View) -> ConsumerGroups {
        let mut counters = self.counters.clone();
        for (partition, shard) in &self.shards {
            let Some(table) = view.groups(*partition) else { continue };
            let mut empty = table.len() as u64;
            // A stable group is always stored, so it needs no lookup.
            let stored = shard.groups.iter().filter(|(name, group)| group.is_stable() || table.contains(name));
            for (_, group) in stored.filter(|(_, group)| !group.is_empty()) {
                *counters.states.entry(group.state()).or_default() += 1;
                counters.members += group.size() as u64;
                empty = empty.saturating_sub(1);
            }
            for state in shard.modern.keys().filter_map(|name| table.modern(name)).filter(|it| !it.members().is_empty())
            {
                *counters.states.entry(state.name()).or_default() += 1;
                counters.members += state.members().len() as u64;
                empty = empty.saturating_sub(1);
            }
            if empty > 0 {
                *counters.states.entry(Group::EMPTY).or_default() += empty;
            }
        }
        counters
    }
}

impl Handler for GroupCoordinator {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        match (waiter.kind, outcome) {
            (Kind::GroupsQuery, outcome) => self.resume_query(cx, waiter, &outcome),
            (_, Outcome::Computed(compute::Output::Group(output))) => self.resume_job(cx, waiter.key, output),
            (_, outcome) => self.resume_proposal(cx, waiter, outcome),
        }
    }

    /// Only queries and slices have exact deadlines. All other timers are checked by `poll`, on every tick.
    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.queries.first_deadline().into_iter().chain(self.next_slice.map(|at| (at, NEXT_SLICE))).min()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if key == NEXT_SLICE { self.run_slice(cx) } else { self.start_response(cx, key) }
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
        assert!(self.responding.is_empty() || self.next_slice.is_some(), "an unfinished response must get a slice");
        all.extend(self.jobs.waits());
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

/// Returns the memory of the groups whose state machines are loaded, and of the members that wait to join them.
pub(super) fn unstored_bytes(coordinator: &GroupCoordinator) -> usize {
    let loaded: usize = coordinator.shards.values().map(|shard| shard.groups.len() + shard.modern.len()).sum();
    let joining: usize = coordinator.parked.values().map(|parked| parked.bytes).sum();
    loaded * LOADED_GROUP_BYTES + joining
}

fn metadata_bytes(event: &classic::Event) -> usize {
    let classic::Event::Join(_, join) = event else { return 0 };
    join.protocols.iter().map(|(_, metadata)| metadata.len()).sum()
}

/// Returns whether the event adds a member for which there is no memory.
fn lacks_memory(cx: &Cx<'_>, partition: RaftGroupId, group: &str, event: &classic::Event) -> bool {
    let is_new = matches!(event, classic::Event::Join(_, join) if join.identity.member.is_empty());
    is_new && !cx.view.has_memory_for_group(partition, group)
}

fn group_config(cx: &Cx<'_>) -> GroupConfig {
    let settings = &cx.config.settings.groups;
    let delay = settings.initial_delay_for(cx.view.image().map_or(0, |image| image.brokers().len()));
    let delay = if cx.planted(Mutant::WaitsTwice) { Duration(2 * delay.0) } else { delay };
    let write_timeout = cx.config.settings.request_timeout;
    GroupConfig { delay, size_max: settings.size_max as usize, write_timeout, mutants: cx.config.mutants }
}
