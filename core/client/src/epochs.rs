//! The leader epochs of the consumer's positions, by which a leader recognizes that its log was truncated (KIP-320).
//!
//! A position has the epoch of the batch before it. If the consumer has not read that batch, it has the epoch that was
//! stored with it, or else that of the leader which accepted it. Epochs outlive an assignment, because callers assign
//! and commit positions that they have read earlier.

use std::collections::BTreeMap;
use std::fmt;

use super::producer::TopicPartition;
use tidelog_protocol::id::{Offset, TopicId};

/// A partition has lost records below the consumer's position. Their offsets may belong to other records now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Truncation {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The position that the consumer had.
    pub position: Offset,
    /// The first offset at which the log is known to diverge from what was read.
    pub diverges_at: Offset,
}

impl Truncation {
    /// Describes the truncation for a reader that continues at [`Self::diverges_at`].
    pub fn warning(&self) -> String {
        format!("{self}; continuing at offset {}", self.diverges_at)
    }
}

impl fmt::Display for Truncation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, position, diverges_at } = self;
        let last = position.0 - 1;
        write!(f, "{topic}-{partition} was truncated, and has lost its records at offsets {diverges_at} to {last}")
    }
}

#[derive(Debug)]
struct History {
    /// Zero until the first fetch.
    topic_id: TopicId,
    /// Each epoch by its first position.
    epochs: BTreeMap<i64, i32>,
    /// The last position whose epoch is known.
    end: i64,
}

impl History {
    fn get(&self, position: i64) -> Option<i32> {
        let (_, epoch) = self.epochs.range(..=position).next_back()?;
        (position <= self.end && *epoch >= 0).then_some(*epoch)
    }
}

#[derive(Debug, Default)]
pub(super) struct LeaderEpochs(BTreeMap<TopicPartition, History>);

impl LeaderEpochs {
    pub(super) fn get(&self, tp: &TopicPartition, position: i64) -> Option<i32> {
        self.0.get(tp)?.get(position)
    }

    /// Replaces the epochs of a partition with that of one position. A negative epoch is unknown.
    pub(super) fn reset(&mut self, tp: TopicPartition, position: i64, epoch: i32) {
        self.0.insert(tp, History { topic_id: TopicId::ZERO, epochs: [(position, epoch)].into(), end: position });
    }

    /// Returns the epoch that the leader must validate in a fetch. Only a later leader can have truncated the log, and
    /// an earlier one may not know yet how much of it is committed.
    pub(super) fn on_fetch(&mut self, tp: &TopicPartition, id: TopicId, position: i64, leader: i32) -> Option<i32> {
        let history = self.0.get_mut(tp)?;
        if id != TopicId::ZERO && ![TopicId::ZERO, id].contains(&std::mem::replace(&mut history.topic_id, id)) {
            // The topic was recreated.
            history.epochs.clear();
        }
        history.get(position).filter(|epoch| *epoch < leader)
    }

    /// Notes that a leader has served `position`. `batches` has the last position and the epoch of each batch.
    pub(super) fn on_fetched(
        &mut self,
        (tp, topic_id): (&TopicPartition, TopicId),
        (position, leader): (i64, i32),
        batches: &[(i64, i32)],
    ) {
        if self.get(tp, position).is_none() {
            self.0.insert(tp.clone(), History { topic_id, epochs: [(position, leader)].into(), end: position });
        }
        let Some(history) = self.0.get_mut(tp) else { return };
        if !batches.is_empty() {
            history.epochs.retain(|first, _| *first <= position);
            history.end = position;
        }
        for &(end, epoch) in batches {
            if history.get(history.end) != Some(epoch) {
                history.epochs.insert(history.end + 1, epoch);
            }
            history.end = end;
        }
    }

    /// Notes the leader's epoch for a position at or below the one that was fetched. Later positions keep an old epoch
    /// until they are read again, so a caller that returns to one of them learns of the truncation again.
    pub(super) fn on_diverged(&mut self, tp: &TopicPartition, position: i64, epoch: i32) {
        if let Some(history) = self.0.get_mut(tp) {
            history.epochs.insert(position, epoch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: TopicId = TopicId([1; 16]);

    /// Has read offsets 5 to 9 of epoch 2 and 10 to 29 of epoch 4, from the leader of epoch 6.
    fn read() -> (LeaderEpochs, TopicPartition) {
        let mut epochs = LeaderEpochs::default();
        let tp = ("t".to_owned(), 0);
        epochs.on_fetched((&tp, ID), (5, 6), &[(10, 2), (20, 4), (30, 4)]);
        (epochs, tp)
    }

    #[test]
    fn position_has_the_epoch_of_the_batch_before_it() {
        let (epochs, tp) = read();
        let found = [4, 5, 6, 10, 11, 30, 31].map(|position| epochs.get(&tp, position));
        assert_eq!(found, [None, Some(6), Some(2), Some(2), Some(4), Some(4), None]);
    }

    #[test]
    fn only_a_later_leader_of_the_same_topic_validates_a_position() {
        let (mut epochs, tp) = read();
        assert_eq!([3, 4, 5].map(|leader| epochs.on_fetch(&tp, ID, 30, leader)), [None, None, Some(4)]);
        assert_eq!(epochs.on_fetch(&tp, TopicId([2; 16]), 30, 5), None);
    }

    #[test]
    fn truncated_positions_keep_their_epoch_until_they_are_read_again() {
        let (mut epochs, tp) = read();
        epochs.on_diverged(&tp, 8, 2);
        epochs.on_fetched((&tp, ID), (8, 9), &[]);
        assert_eq!(epochs.get(&tp, 30), Some(4));
        epochs.on_fetched((&tp, ID), (8, 9), &[(12, 9)]);
        assert_eq!([8, 9, 12, 30].map(|position| epochs.get(&tp, position)), [Some(2), Some(9), Some(9), None]);
    }
}
