//! Applies the operations of share groups.

use std::sync::Arc;

use super::{Machine, Outcome, ReplicatedState};
use crate::id::Index;
use crate::partition::share::{OffsetRange, Operation, OperationResult, ShareState};
use crate::rng::mix;

impl Machine {
    /// Returns the state of the partition's share groups, unless this is the controller.
    pub(crate) fn shares(&self) -> Option<&ShareState> {
        self.partition().map(|partition| &partition.shares)
    }

    pub(super) fn apply_share_operations(&mut self, index: Index, operations: &[Operation]) -> Outcome {
        let ReplicatedState::Partition(partition) = &mut self.replicated else { return self.pass(index) };
        let log = OffsetRange::new(self.log.log_start(), self.log.next_offset());
        let results = operations.iter().map(|operation| OperationResult {
            group: Arc::clone(&operation.group),
            changes: partition.shares.apply(operation, log, self.mutants),
        });
        Outcome::Share(results.collect())
    }
}

/// Hashes what clients see of the results, for the digest that replicas compare.
pub(super) fn hash(results: &[OperationResult]) -> u64 {
    results.iter().fold(0, |hash, result| match &result.changes {
        Ok(changes) => changes.deliveries.iter().fold(mix(hash ^ changes.released), |hash, delivery| {
            mix(hash ^ delivery.offsets.end.0.cast_unsigned() ^ (u64::from(delivery.count) << 48))
        }),
        Err(error) => mix(hash ^ (1 << 62) ^ u64::from(error.code().cast_unsigned())),
    })
}
