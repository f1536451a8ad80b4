//! Keeps the groups and transactions of a restored cluster consistent with the partitions that it has lost.

use std::collections::BTreeMap;

use super::contents::Backup;
use super::extents::BadExtents;
use crate::coordinator::Coordinator;
use crate::id::{Offset, RaftGroupId, TopicId};
use crate::kafka::batch::Marker;
use crate::partition::state_machine::{Machine, ReplicatedState};

/// A group may commit any number, but a log that starts above this one could run out of offsets.
const START_MAX: i64 = 1 << 62;

/// The highest offset that a group has committed in each partition that the backup omits.
///
/// The partition starts there. If it started lower, that group would skip the first new records without an error.
#[derive(Default)]
pub(super) struct HighestOffsets(BTreeMap<RaftGroupId, Offset>);

impl HighestOffsets {
    /// Adds the offsets of the groups that a partition coordinates. A pending one may still take effect.
    pub(super) fn add(&mut self, backup: &Backup, machine: &Machine) {
        let Some(groups) = machine.groups() else { return };
        for ((topic_name, index), entry) in groups.all_offsets() {
            let Some(topic) = backup.image.topic_named(topic_name) else { continue };
            let Some(partition) = topic.partitions.get(*index as usize) else { continue };
            let committed = &entry.offset;
            let is_valid = [topic.id, TopicId::ZERO].contains(&committed.topic) && committed.offset <= START_MAX;
            if is_valid && backup.omitted.contains_key(&partition.group) {
                let highest = self.0.entry(partition.group).or_default();
                *highest = Offset(committed.offset).max(*highest);
            }
        }
    }

    pub(super) fn of(&self, group: RaftGroupId) -> Offset {
        self.0.get(&group).copied().unwrap_or_default()
    }
}

/// Returns whether a partition is restored without its state.
pub(super) fn is_lost(backup: &Backup, bad: &BadExtents, group: RaftGroupId) -> bool {
    backup.omitted.contains_key(&group) || backup.state_file(group).is_ok_and(|file| bad.problem_in(file).is_some())
}

/// Aborts a partition's transactions whose coordinator is lost, because they would hold back its last stable offset for
/// ever. Returns the marker and the first offset of each.
pub(super) fn abort_orphans(backup: &Backup, bad: &BadExtents, machine: &mut Machine) -> Vec<(Marker, Offset)> {
    let ReplicatedState::Partition(partition) = &mut machine.replicated else { return Vec::new() };
    let producers: Vec<_> = partition.producers.iter().map(|(id, ..)| id).collect();
    let mut aborted = Vec::new();
    for id in producers {
        let Some((epoch, latest)) = partition.producers.transaction(id) else { continue };
        let Some(first_offset) = latest.first_offset() else { continue };
        if !is_lost(backup, bad, latest.sequence.coordinator) {
            continue;
        }
        let marker = Marker::new(id, epoch, false, latest.coordinator_epoch);
        partition.producers.end_transaction(marker, latest.sequence, machine.group_time);
        if let Some(Coordinator::Groups(groups)) = &mut partition.coordinator {
            groups.end_transaction(id, false);
        }
        aborted.push((marker, first_offset));
    }
    aborted
}
