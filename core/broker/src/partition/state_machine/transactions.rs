//! Applies transaction markers, and the writes of a transaction coordinator.

use super::{Machine, Outcome, ReplicatedState, leader_epoch};
use crate::coordinator::Coordinator;
use crate::coordinator::sequence::TxnSequence;
use crate::coordinator::transactions::write::TxnWrite;
use crate::id::Offset;
use crate::kafka::batch::Marker;
use crate::log::AbortedTxn;
use crate::partition::Partition;
use crate::raft::Committed;
use crate::time::Timestamp;

impl Machine {
    /// Returns the last stable offset, the limit for `read_committed` consumers: the first offset of the oldest open
    /// transaction, or the log end offset if there is none. It is never below the log start offset.
    pub(crate) fn last_stable(&self) -> Offset {
        let first_unstable = self.producers().and_then(|producers| producers.first_unstable());
        first_unstable.map_or(self.log.next_offset(), |first| first.max(self.log.log_start()))
    }

    /// Ends a transaction in this partition. The log gets a marker only if the transaction has records here.
    pub(super) fn apply_marker(
        &mut self,
        entry: &Committed,
        (stamp, rolls): (Timestamp, bool),
        marker: Marker,
        sequence: TxnSequence,
    ) -> Outcome {
        let ReplicatedState::Partition(partition) = &mut self.replicated else { return self.pass(entry.index) };
        if rolls {
            self.log.roll();
        }
        partition.producers.expire(self.group_time, self.bounds.silence_ms);
        // The coordinator repeats a marker until it succeeds, so one that has no effect must succeed too.
        let Some(first_offset) = partition.producers.end_transaction(marker, sequence, self.group_time) else {
            return Outcome::Transaction(Ok(()));
        };
        if let Some(Coordinator::Groups(groups)) = &mut partition.coordinator {
            groups.end_transaction(marker.producer_id, marker.committed);
        }
        let marker_offset = self.log.next_offset();
        let batch = marker.to_batch(stamp).assign(marker_offset, leader_epoch(entry));
        if marker.committed {
            self.log.append(batch, self.group_time);
        } else {
            let last_stable = partition.producers.first_unstable().unwrap_or(Offset(marker_offset.0 + 1));
            let aborted = AbortedTxn { producer: marker.producer_id, first_offset, marker_offset, last_stable };
            self.log.append_abort(batch, self.group_time, aborted);
        }
        Outcome::Transaction(Ok(()))
    }

    /// Applies a write to the transaction table, and appends the record that exports it.
    pub(super) fn apply_txn_write(&mut self, entry: &Committed, rolls: bool, write: TxnWrite) -> Outcome {
        let ReplicatedState::Partition(Partition { coordinator: Some(Coordinator::Transactions(table)), .. }) =
            &mut self.replicated
        else {
            return self.pass(entry.index);
        };
        if rolls {
            self.log.roll();
        }
        Outcome::Transaction(table.apply(write, entry.index, self.group_time).map(|batch| {
            if let Some(batch) = batch {
                self.log.append(batch.assign(self.log.next_offset(), leader_epoch(entry)), self.group_time);
            }
        }))
    }
}
