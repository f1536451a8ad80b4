//! Compaction of logs with transactions. `History::run` explains the scripts.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::log::{Compacted, Done, Log, Read, Settings};
use tidelog_protocol::id::{FileKind, Offset};

use super::replica::{END, Replica};
use super::support::settings;
use super::transaction_history::{History, Summary};

/// Runs one pass with the checkpoints that it needs. `segment_bytes` limits the merging of segments.
fn compact(replica: &mut Replica, to: i64, tombstones_to: i64, segment_bytes: u64) {
    let goal = Compacted { to: Offset(to), tombstones_to: Offset(tombstones_to) };
    assert_eq!(replica.log.compact(goal, segment_bytes, 7), Ok(()));
    while replica.log.is_compacting() || replica.log.wants_checkpoint() {
        replica.settle();
        replica.checkpoint();
    }
    assert_eq!(replica.log.scrub(|file| replica.content(file)), Ok(()));
}

/// Returns what remains of a script after one pass, which must not depend on whether segments are merged.
fn compacted(script: &str, to: i64, tombstones_to: i64) -> Summary {
    let [separate, merged] = [1, 10_000].map(|segment_bytes| {
        let mut replica = Replica::on_disk(1, script);
        compact(&mut replica, to, tombstones_to, segment_bytes);
        replica.read_all_committed()
    });
    assert_eq!(separate, merged);
    merged
}

#[test]
fn aborted_record_is_removed_and_supersedes_nothing() {
    assert_eq!(compacted("a 1a 1- z | z", 4, 0), (vec![0, 2, 3, 4], vec![(1, 1)]));
}

#[test]
fn committed_record_supersedes_earlier_ones() {
    assert_eq!(compacted("a 1a 1- 1a 1+ z | z", 6, 0), (vec![2, 3, 4, 5, 6], vec![(1, 1)]));
}

#[test]
fn abort_is_known_although_its_marker_lies_beyond_the_pass() {
    assert_eq!(compacted("a 1a z | y | 1- | z", 3, 0), (vec![0, 2, 3, 4, 5], vec![(1, 1)]));
    assert_eq!(compacted("a 1a z | 1-", 3, 0), (vec![0, 2, 3], vec![(1, 1)]));
}

#[test]
fn abort_marker_and_its_index_entry_are_removed_together_below_the_horizon() {
    let script = "1a | 1- 1b 1+ z | z";
    assert_eq!(compacted(script, 5, 1), (vec![1, 2, 3, 4, 5], vec![(1, 0)]));
    assert_eq!(compacted(script, 5, 2), (vec![2, 3, 4, 5], vec![]));
}

#[test]
fn commit_marker_stays_while_an_earlier_segment_has_a_record_of_its_transaction() {
    assert_eq!(compacted("1a 2b | y | 1+ 2+ b z | z", 7, 7), (vec![0, 2, 3, 5, 6, 7], vec![]));
}

#[test]
fn last_batch_of_a_pass_stays_until_the_next_pass_even_if_it_is_aborted() {
    let mut replica = Replica::on_disk(1, "a 1a | 1- | z | z");
    compact(&mut replica, 2, 0, 1);
    assert_eq!(replica.read_all_committed(), (vec![0, 1, 2, 3, 4], vec![(1, 1)]));
    compact(&mut replica, 3, 3, 1);
    assert_eq!(replica.read_all_committed(), (vec![0, 2, 3, 4], vec![(1, 1)]), "now the marker is the last batch");
    compact(&mut replica, 4, 3, 1);
    assert_eq!(replica.read_all_committed(), (vec![0, 3, 4], vec![]));
}

#[test]
fn pass_that_ends_at_a_full_key_map_leaves_the_later_markers() {
    let mut replica = Replica::new(1, 0);
    replica.log = Log::new(Settings { compaction_keys: 2, compaction_bytes: 80, ..settings() });
    History::default().run(&mut replica.log, "a 1a b 1b 1- z | z");
    replica.checkpoint();
    compact(&mut replica, 6, 6, 1);
    assert_eq!(replica.log.compacted().to, Offset(3));
    assert_eq!(replica.read_all_committed(), (vec![0, 2, 3, 4, 5, 6], vec![(1, 1)]));
}

#[test]
fn open_transaction_beyond_the_goal_supersedes_nothing() {
    assert_eq!(compacted("a z 1a | z", 2, 0), (vec![0, 1, 2, 3], vec![]));
}

/// The old segment has the aborted record, and the new index no longer has its entry.
#[test]
fn read_starts_again_when_compaction_replaces_a_segment() {
    for slow_command in 0..3 {
        let mut replica = Replica::on_disk(1, "1a b | 1- z | z");
        assert!(matches!(replica.log.read_committed(Offset(0), END, 10_000, true), (Read::Pending(_), _)));
        let is_read = |it: &DiskCommand| matches!(it, DiskCommand::Read { .. });
        let mut read = replica.hold(is_read);
        for _ in 0..slow_command {
            assert_eq!(replica.end(read), []);
            read = replica.hold(is_read);
        }
        compact(&mut replica, 4, 4, 10_000);
        assert_eq!(replica.end(read), Vec::<Done>::new());
        assert_eq!(replica.finish_read(), Ok((vec![1, 3], vec![])), "command {slow_command}");
    }
}

#[test]
fn damaged_index_of_a_later_segment_ends_the_compaction() {
    let mut replica = Replica::on_disk(1, "a 1a z | 1- | z");
    let index = replica.log.files().filter(|file| file.kind() == FileKind::SegmentIndex).max().expect("two indexes");
    replica.flip(index, 20);
    replica.begin_compaction(3);
    replica.settle();
    assert_eq!((replica.damaged(), replica.log.is_compacting()), (Some(index), false));
    assert_eq!(replica.read(0, END, 10_000), Ok(vec![0, 1, 2]));
}
