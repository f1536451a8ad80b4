//! The index of aborted transactions: what a `read_committed` read lists, and how the index is stored.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::log::{Done, Read, ReadError, SnapshotReceiver};
use tidelog_protocol::id::{FileKind, Offset, ProducerId};

use super::replica::{END, PIECE_BYTES, Replica};
use super::transaction_history::History;

/// Producer 1 aborts 1..=8 across three segments, producer 2 aborts 2..=3 and 9..=10, and producer 3 commits.
const SCRIPT: &str = "a 1b 2c 2- | 3d 1e 3+ | f 1- | 2g 2- h";

fn assert_lists_overlapping_transactions(replica: &mut Replica) {
    for (from, below, aborted) in [
        (0, 1, vec![]),
        (0, 2, vec![(1, 1)]),
        (0, 4, vec![(2, 2), (1, 1)]),
        (3, 4, vec![(2, 2), (1, 1)]),
        (4, 7, vec![(1, 1)]),
        (8, 9, vec![(1, 1)]),
        (9, 10, vec![(2, 9)]),
        (11, 12, vec![]),
    ] {
        assert_eq!(replica.read_committed(from, below), Ok(((from..below).collect(), aborted)), "{from}..{below}");
    }
}

#[test]
fn read_lists_exactly_the_overlapping_transactions() {
    assert_lists_overlapping_transactions(&mut Replica::of_script(1, SCRIPT));
    assert_lists_overlapping_transactions(&mut Replica::on_disk(1, SCRIPT));
}

#[test]
fn list_ends_with_the_returned_batches_when_the_size_limit_cuts_the_read() {
    let mut replica = Replica::of_script(1, "a 1b 1-");
    let (read, aborted) = replica.log.read_committed(Offset(0), END, 1, true);
    assert!(matches!(read, Read::Ready(batches) if !batches.is_empty()));
    assert_eq!(aborted, []);
}

#[test]
fn index_survives_a_restart_and_a_snapshot_transfer() {
    let mut leader = Replica::of_script(1, SCRIPT);
    // The checkpoint asks for version 3, as a broker does whose metadata is behind.
    let manifest = leader.checkpoint();
    let mut follower = Replica::on_disk(2, "a 1b 2c 2- | 3d");
    follower.install(SnapshotReceiver::new(manifest.clone(), PIECE_BYTES), &leader);
    assert_lists_overlapping_transactions(&mut follower);
    leader.restart(manifest);
    assert_lists_overlapping_transactions(&mut leader);
}

#[test]
fn read_skips_index_files_without_an_overlapping_transaction() {
    let mut replica = Replica::on_disk(1, "1a 1- | 1b 1- | 1c 1- | d");
    replica.ran.clear();
    assert_eq!(replica.read_committed(0, 7), Ok((vec![0, 1], vec![(1, 0)])));
    assert_eq!(replica.ran.len(), 2, "one index and one segment are read: {:?}", replica.ran);
}

#[test]
fn transaction_that_begins_below_the_log_start_is_listed() {
    let (mut replica, mut history) = (Replica::new(1, 0), History::default());
    history.run(&mut replica.log, "1a 2b | 1c 2d");
    replica.log.set_log_start(Offset(3));
    history.run(&mut replica.log, "1- 2-");
    replica.checkpoint();
    assert_eq!(replica.disk.files_of(FileKind::SegmentIndex), [], "the first segment is deleted with its index");
    assert_eq!(replica.read_committed(3, 4), Ok((vec![3], vec![(1, 0), (2, 1)])));
}

#[test]
fn read_fails_if_its_records_are_deleted_before_the_list_is_complete() {
    let mut replica = Replica::on_disk(1, "1a 2b | 1- | 2- | c");
    let later_index = replica.disk.files_of(FileKind::SegmentIndex)[1];
    assert!(matches!(replica.log.read_committed(Offset(0), END, 10_000, true), (Read::Pending(_), _)));
    let read = replica.hold(|it| matches!(it, DiskCommand::Read { file, .. } if *file == later_index));
    replica.log.set_log_start(Offset(4));
    replica.settle();
    assert!(matches!(replica.end(read)[..], [Done::ReadCommitted(_, Err(ReadError::OutOfRange))]));
}

#[test]
fn damaged_index_fails_the_read_and_is_repaired_by_a_snapshot() {
    let mut replica = Replica::on_disk(1, SCRIPT);
    let index = replica.disk.files_of(FileKind::SegmentIndex)[2];
    replica.flip(index, 20);
    assert!(matches!(replica.read_committed(0, 4), Err(ReadError::Damaged { file, .. }) if file == index));
    assert_eq!(replica.damaged(), Some(index));
    let mut leader = Replica::of_script(2, SCRIPT);
    replica.install(SnapshotReceiver::new(leader.checkpoint(), PIECE_BYTES), &leader);
    assert_eq!(replica.damaged(), None);
    assert_lists_overlapping_transactions(&mut replica);
}

#[test]
fn scrub_finds_a_damaged_entry() {
    let mut replica = Replica::on_disk(1, SCRIPT);
    let index = replica.disk.files_of(FileKind::SegmentIndex)[0];
    replica.flip(index, 30);
    replica.log.begin_scrub();
    while replica.log.continue_scrub() {
        replica.settle();
    }
    assert_eq!(replica.damaged(), Some(index));
}

#[test]
fn index_is_served_from_memory_while_the_disk_is_full() {
    let mut replica = Replica::of_script(1, SCRIPT);
    replica.disk.full = true;
    assert_eq!(replica.flush(), [Done::Full]);
    assert_lists_overlapping_transactions(&mut replica);
    replica.disk.full = false;
    let manifest = replica.checkpoint();
    replica.restart(manifest);
    assert_lists_overlapping_transactions(&mut replica);
}

#[test]
fn state_blob_has_version_4_only_while_the_log_has_aborted_transactions() {
    let version = |replica: &mut Replica| {
        replica.log.checkpoint("extra".into(), 4);
        let state = replica.mark().state;
        // The version is the first protobuf field.
        replica.disk.files[&state][1]
    };
    assert_eq!(version(&mut Replica::of_script(1, "1a 1+ | b")), 3);
    let mut replica = Replica::of_script(1, "1a 1- | b");
    assert_eq!(version(&mut replica), 4);
    replica.log.set_log_start(Offset(2));
    assert_eq!(version(&mut replica), 3);
}

#[test]
fn checkpoint_size_does_not_grow_with_the_aborted_transactions_of_the_past() {
    const PER_SEGMENT: i64 = 16_384;
    let (mut replica, mut history) = (Replica::new(1, 0), History::default());
    for _ in 0..=PER_SEGMENT {
        history.produce(&mut replica.log, Some(ProducerId(1)), &[(b'a', true)]);
        history.end(&mut replica.log, ProducerId(1), false);
    }
    let last_marker = 2 * PER_SEGMENT + 1;
    assert_eq!(replica.log.active_base(), Some(Offset(last_marker)), "a full index ends its segment");
    let manifest = replica.checkpoint();
    assert!(manifest.state_len < 200, "{}", manifest.state_len);
    replica.restart(manifest);
    let expected = (vec![last_marker - 2, last_marker - 1], vec![(1, last_marker - 3), (1, last_marker - 1)]);
    assert_eq!(replica.read_committed(last_marker - 2, END.0), Ok(expected));
}
