//! What is forgotten: by DeleteGroups and OffsetDelete, when a topic is gone, and when nobody came for it for long.
//!
//! Each removal says what it found. If anything of that changed before it is applied, it is refused whole, and looked at again.

use super::offsets::RECORD_BYTES;
use super::{Caller, Cx, Groups, Hears, Key, served};
use crate::controller::command::TopicKind;
use crate::controller::image::TopicInfo;
use crate::coordinator::groups::classic::Group;
use crate::coordinator::groups::part::{Guard, Part};
use crate::coordinator::groups::records::Record;
use crate::coordinator::groups::subscription::{is_of_consumers, subscribed_by};
use crate::coordinator::groups::table;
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
enum What {
    /// Groups, with all their positions.
    Groups,
    /// Positions of one group.
    Offsets(OffsetDeleteResponse),
}

/// A request to forget that waits for its parts.
#[derive(Debug)]
pub(super) struct Removal {
    caller: Caller,
    what: What,
    /// The groups, and what came of each.
    groups: Vec<(String, Option<ErrorCode>)>,
}

impl Groups {
    pub(super) fn delete_groups(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: DeleteGroupsRequest) {
        let groups: Vec<_> = request.groups_names.into_iter().map(|group| (group, None)).collect();
        self.begin_removal(cx, key, Removal { caller, what: What::Groups, groups });
    }

    pub(super) fn delete_offsets(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: OffsetDeleteRequest) {
        let topics = request.topics.into_iter().map(|topic| {
            let partition = |index| OffsetDeleteResponsePartition { partition_index: index, error_code: 0 };
            let partitions = topic.partitions.into_iter().map(|one| partition(one.partition_index)).collect();
            OffsetDeleteResponseTopic { name: topic.name, partitions }
        });
        let response = OffsetDeleteResponse { topics: topics.collect(), ..OffsetDeleteResponse::default() };
        let groups = vec![(request.group_id, None)];
        self.begin_removal(cx, key, Removal { caller, what: What::Offsets(response), groups });
    }

    fn begin_removal(&mut self, cx: &mut Cx<'_>, key: Key, removal: Removal) {
        let count = removal.groups.len();
        self.removals.insert(key, removal);
        if count == 0 {
            return self.end_removal(cx, key);
        }
        (0..count).for_each(|at| self.remove_one(cx, key, at));
    }

    /// Proposes to forget what there is now of one group of a request.
    pub(super) fn remove_one(&mut self, cx: &mut Cx<'_>, key: Key, at: usize) {
        let Some(group) = self.removals.get(&key).and_then(|removal| removal.groups.get(at)).map(|it| it.0.clone())
        else {
            return;
        };
        match self.removes(cx, key, &group) {
            Ok((partition, Some((part, all)))) => {
                if let Some(leader) = self.leaders.get_mut(&partition) {
                    leader.flight.gather(part, Hears::Removal(key, at, all));
                }
                self.depart(cx, partition);
            }
            Ok((_, None)) => self.finish_removal(cx, key, at, ErrorCode::None),
            Err(error) => self.finish_removal(cx, key, at, error),
        }
    }

    /// What is to be proposed for one group, and whether that is all; nothing if nothing of it is there.
    fn removes(
        &mut self,
        cx: &Cx<'_>,
        key: Key,
        group: &str,
    ) -> Result<(RaftGroupId, Option<(Part, bool)>), ErrorCode> {
        let removal = self.removals.get_mut(&key).ok_or(ErrorCode::UnknownServerError)?;
        if group.is_empty() && matches!(removal.what, What::Offsets(_)) {
            return Err(ErrorCode::InvalidGroupId);
        }
        let partition = served(cx.view, TopicKind::Offsets, group)?;
        let fold = cx.view.groups(partition).ok_or(ErrorCode::NotCoordinator)?;
        let leader = self.leaders.get(&partition).ok_or(ErrorCode::NotCoordinator)?;
        let empty = leader.groups.get(group).is_none_or(|group| group.is_empty());
        let generation = fold.generation(group);
        if empty && generation.is_none() && fold.positions(group).next().is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let part = match &mut removal.what {
            What::Groups if !empty => return Err(ErrorCode::NonEmptyGroup),
            What::Groups => forget(fold, group, |_, _, _| true, true, cx.now.wall),
            What::Offsets(response) => {
                let consumers = generation.is_some_and(|generation| is_of_consumers(&generation.metadata));
                if !empty && !consumers {
                    return Err(ErrorCode::NonEmptyGroup);
                }
                let subscribed = generation.map(|generation| subscribed_by(&generation.metadata)).unwrap_or_default();
                for topic in &mut response.topics {
                    let known = cx.view.image().and_then(|image| image.topic_named(&topic.name));
                    let known = known.map_or(0, TopicInfo::partition_count);
                    let read = subscribed.covers(&topic.name);
                    for partition in &mut topic.partitions {
                        let error = match read {
                            _ if !(0..known).contains(&partition.partition_index) => ErrorCode::UnknownTopicOrPartition,
                            true => ErrorCode::GroupSubscribedToTopic,
                            false => ErrorCode::None,
                        };
                        partition.error_code = error.code();
                    }
                }
                let named = |topic: &str, partition: i32| {
                    let mut topics = response.topics.iter().filter(|asked| asked.name == topic);
                    topics.any(|topic| {
                        topic.partitions.iter().any(|one| one.partition_index == partition && one.error_code == 0)
                    })
                };
                forget(fold, group, |topic, partition, _| named(topic, partition), false, cx.now.wall)
            }
        };
        Ok((partition, part))
    }

    /// What came of one group of a request is known.
    pub(super) fn finish_removal(&mut self, cx: &mut Cx<'_>, key: Key, at: usize, error: ErrorCode) {
        let Some(removal) = self.removals.get_mut(&key) else { return };
        removal.groups[at].1 = Some(error);
        if removal.groups.iter().all(|(_, result)| result.is_some()) {
            self.end_removal(cx, key);
        }
    }

    fn end_removal(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(Removal { caller, what, groups }) = self.removals.remove(&key) else { return };
        let mut results = groups.into_iter().map(|(group, result)| (group, result.unwrap_or(ErrorCode::None)));
        match what {
            What::Groups => {
                let results =
                    results.map(|(group_id, error)| DeletableGroupResult { group_id, error_code: error.code() });
                let results = results.collect();
                cx.answer(&caller, DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() });
            }
            What::Offsets(response) => {
                let error = results.next().map_or(ErrorCode::None, |(_, error)| error);
                let response = match error {
                    ErrorCode::None => response,
                    error => OffsetDeleteResponse { error_code: error.code(), ..OffsetDeleteResponse::default() },
                };
                cx.answer(&caller, response);
            }
        }
    }

    /// Forgets positions whose topic is gone, and those that nobody came for since long; and groups that have none left.
    pub(super) fn forget_what_is_over(&mut self, cx: &mut Cx<'_>) {
        let (now, settings) = (cx.now.mono, &cx.config.settings.groups);
        let due = self.leaders.iter().filter(|(_, leader)| leader.next_look <= now);
        let due: Vec<RaftGroupId> = due.map(|(partition, _)| *partition).collect();
        if due.is_empty() {
            return;
        }
        let wall = cx.clock.believed();
        let retention = i64::try_from(settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        for partition in due {
            let (Some(leader), Some(fold)) = (self.leaders.get_mut(&partition), cx.view.groups(partition)) else {
                continue;
            };
            leader.next_look = now + settings.offsets_look_every;
            let group_time = cx.planted(Mutant::DueByGroupTimeAlone).then(|| cx.view.group_time(partition));
            let wall = group_time.or(wall);
            let names: Vec<&String> = fold.names().collect();
            for name in names {
                let ignores_members = cx.planted(Mutant::ExpireWhileRebalancing);
                let runs = leader.groups.get(name).is_some_and(|group| !group.is_empty()) && !ignores_members;
                // Who is joining may read what nobody did in the last generation.
                let stable = leader.groups.get(name).is_some_and(Group::is_stable);
                let generation = fold.generation(name).map(|generation| &generation.metadata);
                let empty = !runs && generation.is_none_or(|it| it.members.is_empty() || ignores_members);
                let subscribed = std::cell::OnceCell::new();
                let read = |group, topic: &str| subscribed.get_or_init(|| subscribed_by(group)).covers(topic);
                let image = cx.view.image();
                let over = |topic: &str, _: i32, position: &table::Position| {
                    let offset = &position.offset;
                    let deleted = image.is_some_and(|image| image.has_deleted(offset.topic));
                    let Some(wall) = wall.filter(|_| !deleted) else { return deleted };
                    if let Some(expires_at) = offset.expires_at {
                        return empty && expires_at <= wall;
                    }
                    // The time without members counts, or that since the commit where there are none, or nobody reads the topic.
                    let old = |since: Timestamp| since.0.saturating_add(retention) <= wall.0;
                    match generation {
                        Some(group) if empty => old(offset.committed_at.max(group.since)),
                        Some(group) => {
                            stable && old(offset.committed_at) && is_of_consumers(group) && !read(group, topic)
                        }
                        None => old(offset.committed_at),
                    }
                };
                let left = fold.positions(name).any(|(topic, partition, position)| !over(topic, partition, position));
                // While the clock is doubted, nothing is old.
                let old =
                    generation.is_none_or(|it| wall.is_some_and(|wall| it.since.0.saturating_add(retention) <= wall.0));
                if let Some((part, _)) = forget(fold, name, over, empty && !left && old, cx.now.wall) {
                    let count = if let Guard::Unchanged { positions, .. } = &part.guard { positions.len() } else { 0 };
                    leader.flight.gather(part, Hears::Expiry(count));
                }
            }
            self.depart(cx, partition);
        }
    }
}

/// Forgets these positions of a group; and the group itself, if it `goes`. Says whether that is all: an entry has room for so many. Nothing if
/// there is nothing of it.
fn forget(
    fold: &table::Groups,
    group: &str,
    over: impl Fn(&str, i32, &table::Position) -> bool,
    goes: bool,
    now: Timestamp,
) -> Option<(Part, bool)> {
    let (mut records, mut positions, mut room) = (Vec::new(), Vec::new(), GROUPS_ENTRY_BYTES_MAX);
    let mut all = true;
    for (topic, partition, position) in fold.positions(group).filter(|it| over(it.0, it.1, it.2)) {
        if room == 0 {
            all = false;
            break;
        }
        room = room.saturating_sub(group.len() + topic.len() + RECORD_BYTES);
        positions.push(position.seen);
        records.push(Record::Offset { group: group.to_owned(), topic: topic.to_owned(), partition, value: None });
    }
    let generation = fold.generation(group).map(|generation| generation.seen);
    let goes = goes && all;
    if goes && generation.is_some() {
        records.push(Record::Group { group: group.to_owned(), value: None });
    }
    let guard = Guard::Unchanged { generation, positions, all: goes };
    (!records.is_empty()).then(|| (Part::new(group.to_owned(), guard, &records, now), all))
}
