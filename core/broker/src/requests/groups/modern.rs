//! Runs the state machines of consumer groups (KIP-848) and share groups: loads them, proposes their writes, runs their
//! jobs, and switches a group between them and the classic one.
//!
//! A group is loaded as one type at a time, and changes its type only while none of its writes is pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_protocol::security::{AclOperation, ResourceType};

use super::heartbeats::{self, plain};
use super::membership::{MembershipApi, new_member_id, respond};
use super::shard::WriteWaiter;
use super::{Caller, Cx, GroupCoordinator, Key, Kind, Parked, Wait, Waiter, served};
use crate::compute::{GroupJob, GroupJobOutput, Job};
use crate::controller::command::TopicKind;
use crate::controller::image::Rejection;
use crate::coordinator::groups::assignors::NamedAssignor;
use crate::coordinator::groups::classic::{self, Ticket};
use crate::coordinator::groups::jobs::{Computed, Task};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::modern::{Config, Env, Group, Heartbeat, JOIN_EPOCH, Output, Reply, Write};
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::table::Groups;
use crate::coordinator::groups::write::{GroupWrite, Guard};
use crate::event::{Event, Missed};
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::requests::Action;
use crate::security::authorizer::{Authorizer, Session};
use crate::state_memory;
use crate::work_limits::WorkLimit;

#[derive(Debug)]
struct RunningJob {
    partition: RaftGroupId,
    group: String,
    /// The client whose rights decide which of the matching topics are kept.
    sender: Option<Arc<Session>>,
}

/// The compute jobs whose results a loaded group awaits.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    running: BTreeMap<Key, RunningJob>,
    started: u64,
}

impl Jobs {
    fn start(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        group: &str,
        task: Task,
        sender: Option<Arc<Session>>,
    ) {
        if matches!(task, Task::Assign(_)) {
            cx.config.settings.limits.note_reached(WorkLimit::InlineAssignment);
        }
        self.started += 1;
        let key = Key(self.started);
        self.running.insert(key, RunningJob { partition, group: group.to_owned(), sender });
        cx.actions
            .push(Action::Compute { waiter: Waiter::new(Kind::GroupJob, key, 0), job: Job::Group(GroupJob(task)) });
    }

    /// Ignores the results for one group of a partition, or for all of them.
    pub(super) fn abandon(&mut self, partition: RaftGroupId, group: Option<&str>) {
        self.running.retain(|_, job| job.partition != partition || group.is_some_and(|group| group != job.group));
    }

    pub(super) fn waits(&self) -> impl Iterator<Item = Wait> {
        self.running.keys().map(|key| Wait::Job(Waiter::new(Kind::GroupJob, *key, 0)))
    }
}

/// The broker settings and group configs that apply to a group.
pub(super) fn modern_config(cx: &Cx<'_>, kind: GroupType, name: &str) -> Config {
    let settings = &cx.config.settings.group_protocols;
    let config = cx.group_config(name);
    let (timers, members) = match kind {
        GroupType::Share => (config.share, &settings.share.members),
        GroupType::Classic | GroupType::Consumer => (config.consumer, &settings.consumer.members),
    };
    let added_assignors = cx.config.settings.added_assignors;
    let assignor = settings.consumer.assignors.first().and_then(|assignor| added_assignors.find(assignor.name()));
    Config {
        session_timeout: timers.session_timeout,
        heartbeat_interval: timers.heartbeat_interval,
        assignment_interval: timers.assignment_interval,
        size_max: members.size_max as usize,
        inline_work_max: cx.config.settings.limits.get(WorkLimit::InlineAssignment),
        assignor: assignor.unwrap_or(NamedAssignor::UNIFORM),
        added_assignors,
        auto_offset_reset: config.auto_offset_reset,
        may_upgrade: settings.consumer.migration_policy.allows_upgrade(),
        may_downgrade: settings.consumer.migration_policy.allows_downgrade(),
        classic_size_max: cx.config.settings.groups.size_max as usize,
        write_timeout: cx.config.settings.request_timeout,
        mutants: cx.config.mutants,
    }
}

/// The error for a group that does not exist, or has another type than `kind`.
pub(super) fn not_found(name: &str, kind: GroupType, exists: bool) -> Rejection {
    let message = if exists {
        format!("Group {name} is not a {} group.", kind.name())
    } else {
        format!("Group {name} not found.")
    };
    Rejection::new(ErrorCode::GroupIdNotFound, message)
}

/// Fails with a retriable error if there is no memory for a new group, or for a new member of this one.
pub(super) fn check_memory(cx: &Cx<'_>, partition: RaftGroupId, name: &str) -> Result<(), Rejection> {
    match cx.view.has_memory_for_group(partition, name) {
        true => Ok(()),
        false => Err(Rejection::new(ErrorCode::CoordinatorNotAvailable, state_memory::REFUSAL)),
    }
}

/// Removes the topics that a client may not describe. A pattern names none, so its request could not be checked for them.
fn retain_describable(cx: &Cx<'_>, session: &Session, topics: &mut BTreeSet<String>) {
    let Some(image) = cx.view.image() else { return topics.clear() };
    if let Some(authorizer) =
        Authorizer::new(&cx.config.settings.security, &image.security().acls, session, cx.config.mutants)
    {
        topics.retain(|topic| authorizer.allows(AclOperation::Describe, ResourceType::Topic, topic));
    }
}

/// Turns a group's changes into a write that is guarded by the stored membership.
fn group_write(table: &Groups, env: &Env<'_>, kind: GroupType, write: Write) -> GroupWrite {
    let group = || env.name.to_owned();
    let mut records = if write.replaces { table.tombstones(env.name) } else { Vec::new() };
    records.extend(write.entries.into_iter().map(|entry| Record::Modern { group: group(), kind, entry }));
    records.extend(write.downgrade.map(|metadata| Record::Group { group: group(), value: Some(metadata) }));
    let guard = Guard::Membership { from: table.write_id(env.name), awaits_sync: false };
    GroupWrite::new(group(), guard, &records, env.wall)
}

impl GroupCoordinator {
    fn env<'a, 'cx: 'a>(
        &self,
        cx: &Cx<'cx>,
        partition: RaftGroupId,
        name: &'a str,
        kind: GroupType,
    ) -> Option<Env<'a>> {
        let shard = self.shards.get(&partition)?;
        Some(Env {
            name,
            now: shard.clock(cx.now.mono),
            wall: cx.time.stamp.max(cx.view.group_time(partition)),
            image: cx.view.image()?,
            config: modern_config(cx, kind, name),
            is_disk_full: shard.is_stuck && cx.view.partition(partition).is_ok_and(|replica| replica.full),
        })
    }

    /// Runs `work` on a group, loading or creating it if necessary. Then updates its deadline, proposes its write and
    /// sends its replies. The caller must have checked that no group of another type has members under this name.
    pub(super) fn with_modern<T>(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        kind: GroupType,
        work: impl FnOnce(&mut Group, &Env<'_>, &mut Output) -> T,
    ) -> Option<T> {
        let table = cx.view.groups(partition)?;
        let env = self.env(cx, partition, name, kind)?;
        let shard = self.shards.get_mut(&partition)?;
        if !shard.modern.contains_key(name) {
            let stored = table.modern(name).filter(|state| state.kind() == kind);
            shard.modern.insert(name.to_owned(), stored.map_or_else(|| Group::new(kind), |it| Group::load(it, &env)));
        }
        let group = shard.modern.get_mut(name)?;
        let before = group.deadline();
        let mut output = Output::default();
        let result = work(group, &env, &mut output);
        group.proceed(&env, &mut output);
        let is_idle = group.is_idle();
        let after = if is_idle { None } else { group.deadline() };
        shard.reschedule(name, before, after);
        if let Some(write) = output.write.take() {
            shard.batcher.enqueue(group_write(table, &env, kind, write), WriteWaiter::Group);
        }
        if is_idle {
            self.unload_modern(partition, name);
        } else if let Some(input) = output.assign.take() {
            self.jobs.start(cx, partition, name, Task::Assign(input), None);
        }
        self.propose_queued(cx, partition);
        self.report(cx, name, output);
        Some(result)
    }

    /// Sends a group's replies, and logs and counts what happened in it.
    fn report(&mut self, cx: &mut Cx<'_>, name: &str, output: Output) {
        self.counters.rebalances += output.rebalances;
        for (member, is_static, missed) in output.removed {
            if missed == Missed::Join {
                cx.out.event(Event::Note(format!(
                    "consumer group {name:?}: member {member:?} did not give up its partitions within its rebalance \
                     timeout; poll more often, or raise max.poll.interval.ms"
                )));
            }
            cx.out.event(Event::MemberRemoved { group: name.to_owned(), member, named: is_static, missed });
        }
        if let Some(limit) = output.limit {
            self.warn(cx, name, limit);
        }
        for (ticket, reply) in output.replies {
            let Some(parked) = self.parked.remove(&ticket) else { continue };
            match reply {
                Reply::Heartbeat(result) => heartbeats::respond(cx, &parked.caller, result),
                Reply::Classic(reply) => respond(cx, &parked.caller, parked.api, reply),
            }
        }
    }

    pub(super) fn unload_modern(&mut self, partition: RaftGroupId, name: &str) {
        if self.shards.get_mut(&partition).and_then(|shard| shard.modern.remove(name)).is_some() {
            self.jobs.abandon(partition, Some(name));
        }
    }

    /// Resumes a group whose write was applied.
    pub(super) fn on_modern_applied(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, name: &str, kind: GroupType) {
        let was_downgraded = self.with_modern(cx, partition, name, kind, |group, _, out| {
            group.applied(out);
            group.is_downgrading()
        });
        if was_downgraded == Some(true) {
            self.unload_modern(partition, name);
            self.run_group(cx, partition, name);
        }
        if kind == GroupType::Share {
            self.resume_share_group(cx, partition, name);
        }
    }

    /// Passes the result of a job to its group, unless that was dropped meanwhile.
    pub(super) fn resume_job(&mut self, cx: &mut Cx<'_>, key: Key, GroupJobOutput(computed): GroupJobOutput) {
        let Some(RunningJob { partition, group: name, sender }) = self.jobs.running.remove(&key) else { return };
        let Some(kind) = self.modern_type(cx, partition, &name) else { return };
        match computed {
            Computed::Assigned(targets) => {
                self.with_modern(cx, partition, &name, kind, |group, env, out| group.assigned(env, targets, out));
            }
            Computed::Matched { pattern, mut topics, image } => {
                if let Some(sender) = sender {
                    retain_describable(cx, &sender, &mut topics);
                }
                self.with_modern(cx, partition, &name, kind, |it, env, out| {
                    it.matched(env, &pattern, topics, image, out)
                });
            }
        }
    }

    /// The type of a group, if that is not classic and a classic group cannot take its name.
    pub(super) fn modern_type(&self, cx: &Cx<'_>, partition: RaftGroupId, name: &str) -> Option<GroupType> {
        if let Some(loaded) = self.shards.get(&partition)?.modern.get(name) {
            return Some(loaded.state().kind());
        }
        let stored = cx.view.groups(partition)?.modern(name)?;
        (stored.kind() == GroupType::Share || !stored.members().is_empty()).then_some(stored.kind())
    }

    /// Serves a heartbeat whose fields are valid by themselves.
    pub(super) fn heartbeat(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        name: String,
        kind: GroupType,
        mut request: Heartbeat,
    ) {
        if request.member.is_empty() {
            request.member = new_member_id(cx, "member");
        }
        let partition = self.validate_name(cx, &name).and_then(|()| served(cx.view, TopicKind::Offsets, &name));
        let prepared = partition.map_err(plain).and_then(|partition| {
            let stored = cx.view.groups(partition).and_then(|table| table.modern(&name));
            heartbeats::complete_static_leave(stored, &mut request)?;
            let is_member = || stored.is_some_and(|state| state.members().contains_key(&request.member));
            if request.epoch == JOIN_EPOCH && !is_member() {
                check_memory(cx, partition, &name)?;
            }
            self.prepare_heartbeat(cx, partition, &name, kind, &request).map(|()| partition)
        });
        let (partition, image) = match (prepared, cx.view.image()) {
            (Ok(partition), Some(image)) => (partition, image),
            (Ok(_), None) => return cx.close_as_starting(&caller),
            (Err(rejection), _) => return heartbeats::respond(cx, &caller, Err(rejection)),
        };
        request.topics_version = self.topic_names.version(image);
        let ticket = Ticket(key.0);
        let sender = Arc::clone(&caller.session);
        let api = MembershipApi::GroupHeartbeat;
        self.parked.insert(ticket, Parked { caller, api, partition, group: name.clone(), bytes: 0 });
        let evaluate = self.with_modern(cx, partition, &name, kind, |group, env, out| {
            group.heartbeat(env, ticket, &request, out);
            out.evaluate.take()
        });
        if let Some(pattern) = evaluate.flatten() {
            let task = Task::Match { pattern, names: self.topic_names.names(image), image: image.applied() };
            self.jobs.start(cx, partition, &name, task, Some(sender));
        }
    }

    /// Makes sure that [`Self::with_modern`] can serve a heartbeat. Upgrades a classic group if the sender joins it.
    fn prepare_heartbeat(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        kind: GroupType,
        request: &Heartbeat,
    ) -> Result<(), Rejection> {
        let table = cx.view.groups(partition).ok_or_else(|| plain(ErrorCode::NotCoordinator))?;
        if table.generation(name).is_some_and(|stored| !stored.metadata.members.is_empty()) {
            self.with_group(cx, partition, name, |_, _, _, _| ());
        }
        let shard = self.shards.get_mut(&partition).ok_or_else(|| plain(ErrorCode::NotCoordinator))?;
        if let Some(loaded) = shard.modern.get(name) {
            return match loaded.state().kind() {
                _ if loaded.is_downgrading() => Err(plain(ErrorCode::CoordinatorNotAvailable)),
                found if found == kind => Ok(()),
                _ => Err(not_found(name, kind, true)),
            };
        }
        let classic = shard.groups.get(name).filter(|classic| !classic.is_vacant());
        let found = classic.map(|_| GroupType::Classic).or_else(|| table.group_type(name));
        let may_create = request.epoch == JOIN_EPOCH
            && (found.is_none() || (found == Some(GroupType::Classic) && kind == GroupType::Consumer));
        if found != Some(kind) && !may_create {
            return Err(not_found(name, kind, found.is_some()));
        }
        match classic {
            Some(classic) if classic.is_writing() => Err(plain(ErrorCode::CoordinatorNotAvailable)),
            Some(_) => self.upgrade(cx, partition, name, request),
            None => {
                shard.groups.remove(name);
                Ok(())
            }
        }
    }

    /// Replaces a loaded classic group with a consumer group. Its first write, which the heartbeat starts, stores that.
    fn upgrade(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        request: &Heartbeat,
    ) -> Result<(), Rejection> {
        let gone = || plain(ErrorCode::NotCoordinator);
        let env = self.env(cx, partition, name, GroupType::Consumer).ok_or_else(gone)?;
        let shard = self.shards.get_mut(&partition).ok_or_else(gone)?;
        let classic = shard.groups.get(name).ok_or_else(gone)?;
        let group = Group::upgrade(&env, classic, request)?;
        let rejoin = |ticket: Ticket| (ticket, classic::Reply::Rejected(ErrorCode::RebalanceInProgress));
        let replies = classic.parked().into_iter().map(rejoin).collect();
        shard.reschedule(name, classic.deadline(), None);
        shard.groups.remove(name);
        shard.modern.insert(name.to_owned(), group);
        self.reply(cx, replies);
        Ok(())
    }

    /// Whether a request of this API has to wait for a pending write, after which its group may have another type.
    pub(super) fn is_changing_type(&self, partition: RaftGroupId, name: &str, api: &MembershipApi) -> bool {
        let Some(shard) = self.shards.get(&partition) else { return false };
        match shard.modern.get(name) {
            Some(group) => group.is_downgrading() || (group.is_empty() && matches!(api, MembershipApi::Join(_))),
            None => *api == MembershipApi::GroupHeartbeat && shard.groups.get(name).is_some_and(|it| it.is_writing()),
        }
    }
}
