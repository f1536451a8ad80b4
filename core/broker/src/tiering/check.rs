//! Preconditions and postconditions of uploads, deletions and remote searches.

use super::upload::Upload;
use crate::controller::moves::RECOVERY_INDEXES_SKIPPED;
use crate::id::Offset;
use crate::log::{Log, RemoteSegment, SealedSegment};
use crate::object_store::names::{Kind, Object};
use crate::partition::state_machine::Machine;
use crate::time::Timestamp;

/// Asserts what each step of an upload relies on.
pub(super) fn check_upload(upload: &Upload, machine: &Machine) {
    let SealedSegment { extent, .. } = upload.segment;
    assert!(extent.end <= machine.last_stable(), "a summary lists all aborts, so no uploaded transaction is open");
    assert!(extent.sealed, "objects never change, so only a sealed segment is uploaded");
    assert!(
        upload.compacted_to <= machine.log.compacted().to,
        "the tiers must agree, so an upload waits until the compaction goal is reached"
    );
}

/// Asserts that a verification from `from` covers every offset that its proposal lets the replicas drop.
pub(super) fn check_verified(mut from: Offset, segments: &std::collections::VecDeque<RemoteSegment>) {
    for segment in segments {
        assert!(segment.base <= from && from < segment.end, "the local start passes only verified offsets");
        assert!(!segment.is_lost(), "lost offsets lie below the local start, and have no objects to verify");
        from = segment.end;
    }
}

/// Asserts that no replica needs an object of this partition. `name` lacks the partition's prefix.
pub(super) fn check_deletion(name: &str, machine: &Machine) {
    let Object { folder, kind } = Object::parse(name).expect("a sweep deletes only objects that it knows");
    let log_start = machine.log.log_start();
    assert!(folder.offset <= log_start, "only a committed log start offset allows the deletion of an object");
    assert!(kind != Kind::Start || folder.offset < log_start, "a restore needs the latest start object");
    assert!(
        folder.forced_recoveries() <= machine.applied.0 / RECOVERY_INDEXES_SKIPPED,
        "a forced recovery reuses offsets, so an earlier leader leaves its objects alone"
    );
}

/// Asserts that a search from `from` has skipped no match in the remote segments that end below `below`.
pub(super) fn check_search(log: &Log, from: Offset, below: Offset, at_least: Timestamp) {
    for listed in log.remote.above(from) {
        let is_passed = from <= listed.base && listed.end < below && !listed.is_lost();
        assert!(!is_passed || listed.max_timestamp < at_least, "a search passes no remote segment that has a match");
    }
}
