//! Interprets the leader epochs that clients send (KIP-320).
//!
//! A partition's leader epoch is its Raft term, so the first one is at least 1. Kafka's first epoch is 0, and Go clients
//! send 0 wherever the application sets no epoch, above all in OffsetCommit. Since no leader and no record has epoch 0
//! here, it is treated as unset: it fences no request and covers the whole log. That hides no truncation, because
//! records that a consumer could read are never truncated.

use super::view::PartitionView;
use crate::kafka::ErrorCode;

/// The epoch that Go clients send by default.
pub(super) const ZERO: i32 = 0;

/// Whether `epoch` can identify a leader.
pub(super) fn is_set(epoch: i32) -> bool {
    epoch > ZERO
}

/// Validates the client's current leader epoch, if it sent one.
pub(super) fn validate(partition: &PartitionView, claimed: i32) -> Result<(), ErrorCode> {
    if is_set(claimed) { partition.validate_epoch(claimed) } else { Ok(()) }
}
