//! Deletes groups and committed offsets: on request (DeleteGroups and OffsetDelete), after a topic is deleted, and when
//! their retention expires.
//!
//! Each deletion is guarded by the versions of the state that it read. If any of that state changes before the write is
//! applied, the whole write is rejected and the deletion is evaluated again.

use super::offsets::RECORD_BYTES;
use super::{Caller, Cx, GroupCoordinator, Key, WriteWaiter, served};
use crate::controller::command::TopicKind;
use crate::controller::image::TopicInfo;
use crate::coordinator::groups::classic::Group;
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::subscription::{is_consumer_protocol, subscribed_by};
use crate::coordinator::groups::table;
use crate::coordinator::groups::write::{GroupWrite, Guard};
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use crate::limits::GROUPS_ENTRY_BYTES_MAX;
use crate::mutants::Mutant;
use crate::time::Timestamp;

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
    /// Each group, with its result once that is known.
    groups: Vec<(String, Option<ErrorCode>)>,
}

impl GroupCoordinator {
    pub(super) fn delete_groups(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: DeleteGroupsRequest) {
        let groups: Vec<_> = request.groups_names.into_iter().map(|group| (group, None)).collect();
        self.begin_removal(cx, key, Removal { caller, target: Target::Groups, groups });
    }

    pub(super) fn delete_offsets(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: OffsetDeleteRequest) {
        let topics = request.topics.into_iter().map(|topic| {
            let partition = |index| OffsetDeleteResponsePartition { partition_index: index, error_code: 0 };
            let partitions = topic.partitions.into_iter().map(|item| partition(item.partition_index)).collect();
            OffsetDeleteResponseTopic { name: topic.name, partitions }
        });
        let response = OffsetDeleteResponse { topics: topics.collect(), ..OffsetDeleteResponse::default() };
        let groups = vec![(request.group_id, None)];
        self.begin_removal(cx, key, Removal { caller, target: Target::Offsets(response), groups });
    }

    fn begin_removal(&mut self, cx: &mut Cx<'_>, key: Key, removal: Removal) {
        let count = removal.groups.len();
        self.removals.insert(key, removal);
        if count == 0 {
            return self.end_removal(cx, key);
        }
        (0..count).for_each(|slot| self.remove_one(cx, key, slot));
    }

    /// Proposes the deletion for one group of a request, based on the group's current state.
    pub(super) fn remove_one(&mut self, cx: &mut Cx<'_>, key: Key, slot: usize) {
        let Some(group) = self.removals.get(&key).and_then(|removal| removal.groups.get(slot)).map(|it| it.0.clone())
        else {
            return;
        };
        match self.build_removal(cx, key, &group) {
            Ok((partition, Some((write, all)))) => {
                if let Some(shard) = self.shards.get_mut(&partition) {
                    shard.batcher.enqueue(write, WriteWaiter::Removal(key, slot, all));
                }
                self.propose_queued(cx, partition);
            }
            Ok((_, None)) => self.finish_removal(cx, key, slot, ErrorCode::None),
            Err(error) => self.finish_removal(cx, key, slot, error),
        }
    }

    /// Builds the next write for one group, and returns whether it is the last. There is no write if nothing is left to
    /// delete.
    fn build_removal(
        &mut self,
        cx: &Cx<'_>,
        key: Key,
        group: &str,
    ) -> Result<(RaftGroupId, Option<(GroupWrite, bool)>), ErrorCode> {
        let removal = self.removals.get_mut(&key).ok_or(ErrorCode::UnknownServerError)?;
        if group.is_empty() && matches!(removal.target, Target::Offsets(_)) {
            return Err(ErrorCode::InvalidGroupId);
        }
        let partition = served(cx.view, TopicKind::Offsets, group)?;
        let table = cx.view.groups(partition).ok_or(ErrorCode::NotCoordinator)?;
        let shard = self.shards.get(&partition).ok_or(ErrorCode::NotCoordinator)?;
        let empty = shard.groups.get(group).is_none_or(|group| group.is_empty());
        let generation = table.generation(group);
        if empty && generation.is_none() && table.offsets(group).next().is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let write = match &mut removal.target {
            Target::Groups if !empty => return Err(ErrorCode::NonEmptyGroup),
            Target::Groups => build_tombstones(table, group, |_, _, _| true, true, cx.now.wall),
            Target::Offsets(response) => {
                let consumers = generation.is_some_and(|generation| is_consumer_protocol(&generation.metadata));
                if !empty && !consumers {
                    return Err(ErrorCode::NonEmptyGroup);
                }
                let subscribed = generation.map(|generation| subscribed_by(&generation.metadata)).unwrap_or_default();
                for topic in &mut response.topics {
                    let known = cx.view.image().and_then(|image| image.topic_named(&topic.name));
                    let known = known.map_or(0, TopicInfo::partition_count);
                    let is_subscribed = subscribed.covers(&topic.name);
                    for partition in &mut topic.partitions {
                        let error = match is_subscribed {
                            _ if !(0..known).contains(&partition.partition_index) => ErrorCode::UnknownTopicOrPartition,
                            true => ErrorCode::GroupSubscribedToTopic,
                            false => ErrorCode::None,
                        };
                        partition.error_code = error.code();
                    }
                }
                let is_requested = |topic: &str, partition: i32| {
                    let mut topics = response.topics.iter().filter(|requested| requested.name == topic);
                    topics.any(|topic| {
                        topic.partitions.iter().any(|item| item.partition_index == partition && item.error_code == 0)
                    })
                };
                build_tombstones(table, group, |topic, partition, _| is_requested(topic, partition), false, cx.now.wall)
            }
        };
        Ok((partition, write))
    }

    /// Records the result for one group, and responds once all groups have one.
    pub(super) fn finish_removal(&mut self, cx: &mut Cx<'_>, key: Key, slot: usize, error: ErrorCode) {
        let Some(removal) = self.removals.get_mut(&key) else { return };
        removal.groups[slot].1 = Some(error);
        if removal.groups.iter().all(|(_, result)| result.is_some()) {
            self.end_removal(cx, key);
        }
    }

    fn end_removal(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(Removal { caller, target, groups }) = self.removals.remove(&key) else { return };
        let mut results = groups.into_iter().map(|(group, result)| (group, result.unwrap_or(ErrorCode::None)));
        match target {
            Target::Groups => {
                let results =
                    results.map(|(group_id, error)| DeletableGroupResult { group_id, error_code: error.code() });
                let results = results.collect();
                cx.respond(&caller, DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() });
            }
            Target::Offsets(response) => {
                let error = results.next().map_or(ErrorCode::None, |(_, error)| error);
                let response = match error {
                    ErrorCode::None => response,
                    error => OffsetDeleteResponse { error_code: error.code(), ..OffsetDeleteResponse::default() },
                };
                cx.respond(&caller, response);
            }
        }
    }

    /// Deletes offsets whose topic was deleted or whose retention has expired, and expired groups that have no offsets
    /// left.
    pub(super) fn expire_offsets(&mut self, cx: &mut Cx<'_>) {
        let (now, settings) = (cx.now.mono, &cx.config.settings.groups);
        let due = self.shards.iter().filter(|(_, shard)| shard.next_expiry_scan <= now);
        let due: Vec<RaftGroupId> = due.map(|(partition, _)| *partition).collect();
        if due.is_empty() {
            return;
        }
        let wall = cx.clock.trusted();
        let retention = i64::try_from(settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        for partition in due {
            let (Some(shard), Some(table)) = (self.shards.get_mut(&partition), cx.view.groups(partition)) else {
                continue;
            };
            shard.next_expiry_scan = now + settings.offsets_look_every;
            let group_time = cx.planted(Mutant::DueByGroupTimeAlone).then(|| cx.view.group_time(partition));
            let wall = group_time.or(wall);
            let names: Vec<&String> = table.names().collect();
            for name in names {
                let ignores_members = cx.planted(Mutant::ExpireWhileRebalancing);
                let is_active = shard.groups.get(name).is_some_and(|group| !group.is_empty()) && !ignores_members;
                // During a rebalance, a joining member may subscribe to topics that the last generation did not.
                let stable = shard.groups.get(name).is_some_and(Group::is_stable);
                let generation = table.generation(name).map(|generation| &generation.metadata);
                let empty = !is_active && generation.is_none_or(|it| it.members.is_empty() || ignores_members);
                let subscribed = std::cell::OnceCell::new();
                let is_subscribed = |group, topic: &str| subscribed.get_or_init(|| subscribed_by(group)).covers(topic);
                let image = cx.view.image();
                let should_delete = |topic: &str, _: i32, entry: &table::OffsetEntry| {
                    let offset = &entry.offset;
                    let deleted = image.is_some_and(|image| image.has_deleted(offset.topic));
                    let Some(wall) = wall.filter(|_| !deleted) else { return deleted };
                    if let Some(expires_at) = offset.expires_at {
                        return empty && expires_at <= wall;
                    }
                    // In an empty group, retention runs from the later of the commit and the time the group became
                    // empty. For standalone consumers and unsubscribed topics, it runs from the commit.
                    let is_expired = |since: Timestamp| since.0.saturating_add(retention) <= wall.0;
                    match generation {
                        Some(_) if empty && cx.planted(Mutant::OffsetsExpireFromCommit) => {
                            is_expired(offset.committed_at)
                        }
                        Some(_) if stable && cx.planted(Mutant::SubscribedOffsetsExpire) => {
                            is_expired(offset.committed_at)
                        }
                        Some(group) if empty => is_expired(offset.committed_at.max(group.since)),
                        Some(group) => {
                            stable
                                && is_expired(offset.committed_at)
                                && is_consumer_protocol(group)
                                && !is_subscribed(group, topic)
                        }
                        None => is_expired(offset.committed_at),
                    }
                };
                let has_offsets_left =
                    table.offsets(name).any(|(topic, partition, entry)| !should_delete(topic, partition, entry));
                // Nothing expires by age while the wall clock is untrusted.
                let is_expired =
                    generation.is_none_or(|it| wall.is_some_and(|wall| it.since.0.saturating_add(retention) <= wall.0));
                if let Some((write, _)) =
                    build_tombstones(table, name, should_delete, empty && !has_offsets_left && is_expired, cx.now.wall)
                {
                    let count = if let Guard::Unchanged { offsets, .. } = &write.guard { offsets.len() } else { 0 };
                    shard.batcher.enqueue(write, WriteWaiter::Expiry(count));
                }
            }
            self.propose_queued(cx, partition);
        }
    }
}

/// Builds a write with tombstones for the selected offsets and, if `delete_group` is set, for the group itself.
///
/// Also returns whether the write is complete, since one entry holds a limited number of tombstones. Returns `None` if
/// there is nothing to delete.
fn build_tombstones(
    table: &table::Groups,
    group: &str,
    should_delete: impl Fn(&str, i32, &table::OffsetEntry) -> bool,
    delete_group: bool,
    now: Timestamp,
) -> Option<(GroupWrite, bool)> {
    let (mut records, mut offsets, mut remaining) = (Vec::new(), Vec::new(), GROUPS_ENTRY_BYTES_MAX);
    let mut all = true;
    for (topic, partition, entry) in table.offsets(group).filter(|it| should_delete(it.0, it.1, it.2)) {
        if remaining == 0 {
            all = false;
            break;
        }
        remaining = remaining.saturating_sub(group.len() + topic.len() + RECORD_BYTES);
        offsets.push(entry.write_id);
        records.push(Record::Offset { group: group.to_owned(), topic: topic.to_owned(), partition, value: None });
    }
    let generation = table.generation(group).map(|generation| generation.write_id);
    let delete_group = delete_group && all;
    if delete_group && generation.is_some() {
        records.push(Record::Group { group: group.to_owned(), value: None });
    }
    let guard = Guard::Unchanged { generation, offsets, all: delete_group };
    (!records.is_empty()).then(|| (GroupWrite::new(group.to_owned(), guard, &records, now), all))
}
