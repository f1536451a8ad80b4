//! Applies the changes to a partition's list of remote segments.

use super::{Machine, Outcome};
use crate::id::Index;
use crate::log::{TierChange, TierOperation};

impl Machine {
    /// For the survivor of a forced recovery: moves the log start offset past the segments that it has dropped ahead of
    /// an entry which it never received, unless the object store stands in for them.
    pub(crate) fn skip_deleted_segments(&mut self) {
        if self.log.remote.generation().is_none() {
            self.advance_log_start(self.applied, false, self.log.first_kept());
        }
    }

    pub(super) fn apply_tier_operation(&mut self, index: Index, operation: TierOperation) -> Outcome {
        if self.partition().is_none() {
            return self.pass(index);
        }
        let TierOperation { generation, change } = operation;
        let log_start = self.log.log_start();
        match change {
            // A compaction that was proposed before the topic became tiered would make the tiers disagree.
            TierChange::Uploaded { segment, compacted_to } => {
                if compacted_to == self.goal().compacted.to && segment.end <= self.log.next_offset() {
                    self.log.remote.add(generation, segment, log_start);
                }
            }
            TierChange::LocalStart(offset) => self.log.remote.advance_local_start(generation, offset, self.mutants),
            TierChange::Unlist(end) => self.log.remote.unlist(generation, end, log_start),
            TierChange::Lose(end) => self.log.remote.lose(generation, end, log_start),
            TierChange::End => {
                if self.log.remote.end_generation(generation) {
                    // The generation's objects are purged, so a read below the local start could never succeed.
                    self.advance_log_start(index, false, self.log.remote.local_start());
                }
            }
        }
        Outcome::Tier(Box::new(change))
    }
}
