//! DeleteGroups and OffsetDelete.
//!
//! Each deletion is guarded by the versions of the state that it read. If any of that state changes before the write is
//! applied, the whole write is rejected and the deletion is evaluated again.

use super::offsets::RECORD_BYTES;
use super::shard::{Shard, Tombstones, WriteWaiter};
use super::{Caller, Cx, GroupCoordinator, Key, served};
use crate::collections::sorted_distinct;
use crate::controller::command::TopicKind;
use crate::controller::image::TopicInfo;
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::subscription::{CONSUMER, Subscribed, subscribed_by};
use crate::coordinator::groups::table::{self, OffsetEntry};
use crate::coordinator::groups::write::{GroupWrite, Guard};
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use crate::slices::Budget;
use crate::time::Instant;
use crate::work_limits::WorkLimit;

#[derive(Debug)]
enum Target {
    /// Whole groups, including their offsets.
    Groups,
    /// Some offsets of one group.
    Offsets(OffsetDeleteResponse),
}

/// A pending DeleteGroups or OffsetDelete request.
#[derive(Debug)]
pub(super) struct Removal {
    caller: Caller,
    target: Target,
    /// Each group with its result, which is COORDINATOR_NOT_AVAILABLE until the group is finished.
    results: Vec<DeletableGroupResult>,
    /// The number of groups, from the first on, whose deletion has started.
    started: usize,
    finished: usize,
    /// When the request times out, unless it makes progress.
    until: Instant,
}

impl Removal {
    pub(super) fn deletes_groups(&self) -> bool {
        matches!(self.target, Target::Groups)
    }
}

impl GroupCoordinator {
    pub(super) fn delete_groups(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: DeleteGroupsRequest) {
        self.begin_removal(cx, key, caller, Target::Groups, request.groups_names);
    }

    pub(super) fn delete_offsets(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: OffsetDeleteRequest) {
        let topics = request.topics.into_iter().map(|topic| {
            let partition = |index| OffsetDeleteResponsePartition { partition_index: index, error_code: 0 };
            let partitions = topic.partitions.into_iter().map(|item| partition(item.partition_index)).collect();
            OffsetDeleteResponseTopic { name: topic.name, partitions }
        });
        let response = OffsetDeleteResponse { topics: topics.collect(), ..OffsetDeleteResponse::default() };
        self.begin_removal(cx, key, caller, Target::Offsets(response), vec![request.group_id]);
    }

    fn begin_removal(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, target: Target, groups: Vec<String>) {
        let error_code = ErrorCode::CoordinatorNotAvailable.code();
        let results: Vec<_> = groups
            .into_iter()
            .map(|group_id| DeletableGroupResult { group_id, error_code, ..Default::default() })
            .collect();
        let (is_empty, until) = (results.is_empty(), cx.now.mono + cx.config.settings.request_timeout);
        self.removals.insert(key, Removal { caller, target, results, started: 0, finished: 0, until });
        if is_empty {
            return self.end_removal(cx, key);
        }
        let mut budget = Budget::of_request(cx.config.settings.slice_units);
        self.continue_removal(cx, key, &mut budget);
        self.propose_all(cx);
    }

    /// Starts the deletion of further groups, oldest request first. The caller must propose the queued writes.
    pub(super) fn continue_removals(&mut self, cx: &mut Cx<'_>, budget: &mut Budget) {
        for key in self.removals.keys().copied().collect::<Vec<_>>() {
            self.continue_removal(cx, key, budget);
        }
    }

    fn continue_removal(&mut self, cx: &mut Cx<'_>, key: Key, budget: &mut Budget) {
        while let Some(removal) = self.removals.get_mut(&key).filter(|it| it.started < it.results.len()) {
            if budget.is_spent() {
                return self.schedule_slice(cx);
            }
            let slot = removal.started;
            removal.started += 1;
            budget.spend(2 + self.remove_one(cx, key, slot));
        }
    }

    /// Handles a write of a request. `applied` is `None` if its guard failed. The caller must propose the queued writes.
    pub(super) fn on_removal_applied(&mut self, cx: &mut Cx<'_>, key: Key, slot: usize, applied: Option<Tombstones>) {
        match applied {
            Some(Tombstones { is_last: true, .. }) => self.finish_removal(cx, key, slot, ErrorCode::None),
            // Build another write from the current state.
            Some(_) | None => drop(self.remove_one(cx, key, slot)),
        }
    }

    /// Queues the deletion for one group of a request, based on the group's current state. Returns the work that this
    /// took.
    pub(super) fn remove_one(&mut self, cx: &mut Cx<'_>, key: Key, slot: usize) -> usize {
        let group =
            self.removals.get(&key).filter(|it| it.deletes_groups()).map(|it| it.results[slot].group_id.clone());
        if group.is_some_and(|group| self.delete_share_state(cx, &group, (key, slot))) {
            return Self::GROUP_UNITS;
        }
        match self.queue_removal(cx, key, slot) {
            Ok(Some(tombstones)) => return tombstones.units(),
            Ok(None) => self.finish_removal(cx, key, slot, ErrorCode::None),
            Err(error) => self.finish_removal(cx, key, slot, error),
        }
        0
    }

    /// Queues the next write for one group. There is no write if nothing is left to delete.
    fn queue_removal(&mut self, cx: &Cx<'_>, key: Key, slot: usize) -> Result<Option<Tombstones>, ErrorCode> {
        let Some(Removal { target, results, .. }) = self.removals.get_mut(&key) else { return Ok(None) };
        let group = results[slot].group_id.as_str();
        if group.is_empty() && matches!(target, Target::Offsets(_)) {
            return Err(ErrorCode::InvalidGroupId);
        }
        let partition = served(cx.view, TopicKind::Offsets, group)?;
        let table = cx.view.groups(partition).ok_or(ErrorCode::NotCoordinator)?;
        let shard = self.shards.get_mut(&partition).ok_or(ErrorCode::NotCoordinator)?;
        let has_members = shard.has_members(table, group);
        if table.has_pending(group) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        if !has_members && !table.contains(group) {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let write = match target {
            Target::Offsets(_) if table.group_type(group) == Some(GroupType::Share) => {
                return Err(ErrorCode::GroupIdNotFound);
            }
            Target::Groups if has_members => return Err(ErrorCode::NonEmptyGroup),
            Target::Groups => build_tombstones(table, group, table.offsets(group), true, cx),
            Target::Offsets(response) => {
                let subscribed = if has_members { subscription(shard, table, group)? } else { Subscribed::default() };
                let deletable = validate_partitions(cx, response, &subscribed);
                let offsets = table
                    .offsets(group)
                    .filter(|(topic, partition, _)| deletable.binary_search(&(*topic, *partition)).is_ok());
                build_tombstones(table, group, offsets, false, cx)
            }
        };
        Ok(write.map(|(write, tombstones)| {
            shard.batcher.enqueue(write, WriteWaiter::Removal(key, slot, tombstones));
            tombstones
        }))
    }

    /// Records the result for one group, and responds once all groups have one.
    pub(super) fn finish_removal(&mut self, cx: &mut Cx<'_>, key: Key, slot: usize, error: ErrorCode) {
        let Some(removal) = self.removals.get_mut(&key) else { return };
        removal.results[slot].error_code = error.code();
        removal.finished += 1;
        removal.until = cx.now.mono + cx.config.settings.request_timeout;
        if removal.finished == removal.results.len() {
            self.end_removal(cx, key);
        }
    }

    /// Responds to the requests that have made no progress for too long, and returns whether there were any. Writes that
    /// were already proposed may still be applied.
    pub(super) fn expire_removals(&mut self, cx: &mut Cx<'_>) -> bool {
        let expired = self.removals.iter().filter(|(_, removal)| removal.until <= cx.now.mono).map(|(key, _)| *key);
        let expired: Vec<Key> = expired.collect();
        expired.iter().for_each(|key| self.end_removal(cx, *key));
        !expired.is_empty()
    }

    fn end_removal(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(Removal { caller, target, results, .. }) = self.removals.remove(&key) else { return };
        match (target, results.first().map_or(0, |result| result.error_code)) {
            (Target::Groups, _) => cx.respond(&caller, DeleteGroupsResponse { results, ..Default::default() }),
            (Target::Offsets(response), 0) => cx.respond(&caller, response),
            (Target::Offsets(_), error_code) => {
                cx.respond(&caller, OffsetDeleteResponse { error_code, ..Default::default() });
            }
        }
    }
}

/// The topics that a group with members may be reading.
///
/// # Errors
///
/// NON_EMPTY_GROUP if the members are not consumers.
fn subscription(shard: &Shard, table: &table::Groups, name: &str) -> Result<Subscribed, ErrorCode> {
    if let Some(state) = shard.modern.get(name).map(|it| it.state()).or_else(|| shard.stored_modern(table, name)) {
        return Ok(state.subscription());
    }
    let stored = table.generation(name).map(|generation| &generation.metadata);
    let loaded = shard.groups.get(name).map(|group| group.protocol().0);
    if loaded.or(stored.map(|stored| stored.protocol_type.as_str())) != Some(CONSUMER) {
        return Err(ErrorCode::NonEmptyGroup);
    }
    // No subscription is known until the first members have completed their join.
    Ok(stored.filter(|stored| !stored.members.is_empty()).map_or_else(Subscribed::everything, subscribed_by))
}

/// Sets the error code of each partition, and returns those whose offsets may be deleted, in order.
fn validate_partitions<'a>(
    cx: &Cx<'_>,
    response: &'a mut OffsetDeleteResponse,
    subscribed: &Subscribed,
) -> Vec<(&'a str, i32)> {
    let mut deletable = Vec::new();
    for OffsetDeleteResponseTopic { name, partitions } in &mut response.topics {
        let name: &'a str = name;
        let known = cx.view.image().and_then(|image| image.topic_named(name)).map_or(0, TopicInfo::partition_count);
        for partition in partitions {
            let error = if !(0..known).contains(&partition.partition_index) {
                ErrorCode::UnknownTopicOrPartition
            } else if subscribed.covers(name) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                deletable.push((name, partition.partition_index));
                ErrorCode::None
            };
            partition.error_code = error.code();
        }
    }
    sorted_distinct(deletable)
}

/// Builds a write with tombstones for as many of `selected` as fit in an entry. If that is all of them and
/// `delete_group` is set, the write also deletes the group. Returns `None` if there is nothing to delete.
pub(super) fn build_tombstones<'a>(
    table: &table::Groups,
    group: &str,
    selected: impl Iterator<Item = (&'a str, i32, &'a OffsetEntry)>,
    delete_group: bool,
    cx: &Cx<'_>,
) -> Option<(GroupWrite, Tombstones)> {
    let now = cx.time.stamp;
    let mut records = Vec::new();
    let mut offsets = Vec::new();
    let mut bytes = 0;
    let mut is_last = true;
    for (topic, partition, entry) in selected {
        if cx.config.settings.limits.is_reached(WorkLimit::GroupEntryBytes, bytes) {
            is_last = false;
            break;
        }
        bytes += group.len() + topic.len() + RECORD_BYTES;
        offsets.push(entry.write_id);
        records.push(Record::Offset { group: group.to_owned(), topic: topic.to_owned(), partition, value: None });
    }
    let generation = table.write_id(group);
    let delete_group = delete_group && is_last;
    if delete_group {
        records.extend(table.tombstones(group));
    }
    let tombstones = Tombstones { offsets: offsets.len(), is_last };
    let guard = Guard::Unchanged { generation, offsets, all: delete_group };
    (!records.is_empty()).then(|| (GroupWrite::new(group.to_owned(), guard, &records, now), tombstones))
}
