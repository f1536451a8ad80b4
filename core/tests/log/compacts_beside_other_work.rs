//! Compaction gives way to everything else that a log does, and says how far it is.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::log::{Compacted, CompactionNotStarted, Done, Settings, SnapshotReceiver};
use tidelog_protocol::id::{FileKind, Offset};
use tidelog_protocol::time::Timestamp;

use super::replica::{PIECE_BYTES, Replica};
use super::support::settings;

fn up_to(to: i64) -> Compacted {
    Compacted { to: Offset(to), tombstones_to: Offset(0) }
}

fn ends(replica: &Replica) -> Vec<i64> {
    replica.log.extents().map(|extent| extent.end.0).collect()
}

#[test]
fn only_sealed_segments_before_the_last_are_compacted_and_only_once() {
    let mut replica = Replica::of_keys(1, "aa bb");
    replica.append_keys(" ");
    replica.settle();
    assert_eq!(replica.log.compact(up_to(4), 4_000, 7), Err(CompactionNotStarted::NotReady), "it is the last");
    replica.append_keys("cc d");
    assert_eq!(replica.log.compact(up_to(6), 4_000, 7), Err(CompactionNotStarted::NotReady), "it is not written");
    replica.log.flush();
    let index =
        replica.hold(|it| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::SegmentIndex));
    assert_eq!(replica.log.compact(up_to(6), 4_000, 7), Err(CompactionNotStarted::NotReady), "it has no index");
    replica.end(index);
    replica.begin_compaction(4);
    assert_eq!((replica.log.compacting_to(), replica.log.compacted()), (Offset(4), up_to(0)));
    assert_eq!(replica.log.compact(up_to(4), 4_000, 7), Err(CompactionNotStarted::Done), "it is on its way");
    replica.flush();
    assert_eq!((replica.log.compacted(), replica.log.recorded_compaction()), (up_to(4), up_to(0)));
    assert_eq!(replica.offsets(), [1, 3, 4, 5, 6]);
    let bytes: Vec<u64> = replica.log.extents().map(|extent| extent.bytes).collect();
    assert_eq!(replica.log.tail_bytes(), bytes[1] + bytes[2], "what was not compacted stays in memory");
    let compacted = replica.log.files().next().expect("the first segment's");
    assert_eq!(replica.disk.files[&compacted].len() as u64, bytes[0], "its room is given back");
    replica.checkpoint();
    assert_eq!((replica.log.recorded_compaction(), replica.log.wants_checkpoint()), (up_to(4), false));
    assert_eq!(replica.log.compact(up_to(4), 4_000, 7), Err(CompactionNotStarted::Done));
}

#[test]
fn what_retention_has_removed_counts_as_compacted() {
    let mut replica = Replica::of_keys(1, "aa b");
    replica.log.set_log_start(Offset(2));
    replica.checkpoint();
    assert_eq!(replica.log.compact(up_to(2), 4_000, 7), Err(CompactionNotStarted::Done));
    assert_eq!((replica.log.compacted(), replica.log.wants_checkpoint()), (up_to(2), true));
    replica.append_keys("c");
    replica.disk.fails = true;
    assert!(matches!(replica.flush()[..], [Done::Failed(_)]));
    assert!(!replica.log.wants_checkpoint(), "a log that has failed can make none");
}

/// Retention goes by these times.
#[test]
fn a_merged_segment_is_as_old_as_the_last_that_it_came_of() {
    let mut replica = Replica::of_keys(1, "ab ac a z");
    let manifest = replica.compact(5);
    replica.restart(manifest);
    // The level of the cluster may be heard of later: the format does not go back.
    replica.log.checkpoint("extra".into(), 1);
    let manifest = replica.mark();
    replica.restart(manifest);
    let merged = replica.log.extents().next().expect("there is one");
    assert_eq!((merged.end, merged.max_timestamp, merged.appended), (Offset(5), Timestamp(4), Some(Timestamp(4))));
    assert_eq!((replica.offsets(), replica.log.compacted()), (vec![1, 3, 4, 5], up_to(5)));
}

#[test]
fn segments_are_merged_if_they_fit_exactly_and_take_the_room_of_one_at_a_time() {
    for (less, expected) in [(0, vec![4, 5]), (1, vec![2, 4, 5])] {
        let mut replica = Replica::of_keys(1, "ab cd z");
        let both: u64 = replica.log.extents().take(2).map(|extent| extent.bytes).sum();
        replica.log.set_segment_bytes(both - less);
        replica.begin_compaction(4);
        replica.settle();
        assert_eq!(replica.log.is_compacting(), less > 0, "the second waits until the files of the first are gone");
        assert!(!replica.log.is_idle() || less == 0);
        replica.checkpoint();
        assert_eq!((ends(&replica), replica.log.is_compacting()), (expected, false));
    }
}

#[test]
fn keys_that_do_not_fit_into_memory_are_left_for_another_time() {
    let mut replica = Replica::empty(1, Settings { compaction_keys: 2, ..settings() });
    replica.append_keys("aab bcc z");
    replica.checkpoint();
    for (to, left) in [(3, vec![1, 2, 3, 4, 5, 6]), (5, vec![1, 3, 4, 5, 6]), (6, vec![1, 3, 5, 6])] {
        replica.compact(6);
        assert_eq!(ends(&replica).contains(&3), to == 3, "no segment behind the keys is written anew");
        assert_eq!((replica.log.compacted(), replica.offsets()), (up_to(to), left));
    }
}

#[test]
fn a_segment_is_not_replaced_while_its_file_is_shortened() {
    let mut replica = Replica::of_keys(1, "aa");
    replica.append_keys(" b");
    let trim = replica.hold(|command| matches!(command, DiskCommand::Truncate { .. }));
    replica.flush();
    replica.begin_compaction(2);
    replica.settle();
    assert_eq!(replica.offsets(), [0, 1, 2]);
    replica.end(trim);
    replica.settle();
    assert_eq!(replica.offsets(), [1, 2]);
}

/// At whichever step the disk is full, for the compaction or for what is appended, or a copy takes the place of the log.
#[test]
fn a_compaction_that_is_given_up_leaves_no_file_and_no_damage() {
    let mut theirs = Replica::of_keys(2, "abab cdc zz");
    let manifest = theirs.checkpoint();
    for steps in 0..36 {
        for fills in [true, false] {
            let mut replica = Replica::of_keys(1, "abab cdc z");
            replica.begin_compaction(7);
            (0..steps).for_each(|_| _ = replica.step());
            if fills {
                replica.disk.full = true;
                replica.append(1);
                assert_eq!(replica.flush().first(), Some(&Done::Full));
                replica.disk.full = false;
                assert!(!replica.log.is_compacting() && replica.log.compact(up_to(7), 4_000, 7).is_err());
                replica.checkpoint();
            } else {
                replica.install(SnapshotReceiver::new(manifest.clone(), PIECE_BYTES), &theirs);
                assert_eq!((replica.offsets(), replica.log.wants_checkpoint()), ((0..9).collect(), false));
            }
            assert_eq!((replica.damaged(), replica.log.is_idle()), (None, true), "{steps}");
            replica.has_no_other_files();
        }
    }
}

#[test]
fn a_disk_that_fails_a_compaction_ends_the_log() {
    let mut replica = Replica::of_keys(1, "aa b");
    replica.begin_compaction(2);
    replica.disk.fails = true;
    assert!(matches!(replica.settle()[..], [Done::Failed(DiskError::Io(_))]));
}

#[test]
fn what_was_compacted_before_is_read_once_and_what_is_new_twice() {
    let mut replica = Replica::of_keys(1, "ab cd z");
    replica.compact(2);
    let files: Vec<_> = replica.log.files().filter(|file| file.kind() == FileKind::Segment).collect();
    replica.ran.clear();
    replica.compact(4);
    let begun =
        |of| replica.ran.iter().filter(move |it| matches!(it, DiskCommand::Read { file, at: 0, .. } if *file == of));
    assert_eq!([files[0], files[1], files[2]].map(|file| begun(file).count()), [1, 2, 0]);
}

#[test]
fn a_compaction_gives_way_to_a_full_disk_and_begins_no_more_computations() {
    let mut replica = Replica::of_keys(1, "aaaa b");
    replica.append(1);
    replica.log.flush();
    let growth = replica.hold(|command| matches!(command, DiskCommand::Allocate { .. }));
    replica.begin_compaction(4);
    replica.step();
    let ahead = replica.hold(|command| matches!(command, DiskCommand::Read { .. }));
    replica.disk.full = true;
    assert_eq!(replica.end(growth), [Done::Full]);
    assert!(replica.log.take_job().is_none());
    replica.end(ahead);
    assert!(!replica.log.is_compacting());
}

/// The checkpoint that follows a compaction has no reason to sync the active segment, though more is written to it meanwhile.
#[test]
fn what_is_written_during_a_checkpoint_is_synced_by_the_next() {
    let mut replica = Replica::of_keys(1, "aa b");
    replica.begin_compaction(2);
    let index =
        replica.hold(|it| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::SegmentIndex));
    replica.log.checkpoint("extra".into(), 3);
    replica.append_keys("c");
    assert_eq!((replica.flush(), replica.log.is_checkpointing()), (Vec::new(), true));
    replica.end(index);
    replica.mark();
    let manifest = replica.checkpoint();
    replica.restart(manifest);
    assert_eq!(replica.offsets(), [1, 2, 3]);
}
