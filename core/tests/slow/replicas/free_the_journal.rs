//! What keeps old files of the journal in use and cannot go into a checkpoint is written again at its end, if that frees more than it takes.

use tidelog_broker::coverage;
use tidelog_broker::peer_protocol::MessageKind;
use tidelog_protocol::id::{FileKind, NodeId, RaftGroupId};

use super::support::*;
use crate::support::test_cluster::TestCluster;

const FILE_BYTES: usize = 32 * 1024;

/// The first broker holds two batches of `t`, of so many bytes together, which cannot be committed; `u` is its own.
fn uncommitted(bytes: usize) -> TestCluster {
    let mut cluster = brokers(3, |settings| {
        settings.journal_file_bytes = FILE_BYTES as u64;
        settings.journal_rest_bytes = 4 * FILE_BYTES as u64;
        settings.checkpoint_bytes = u64::MAX;
    });
    create(&mut cluster, "t", &[1, 2, 3], &[]);
    create(&mut cluster, "u", &[1], &[]);
    cluster.spoils = |envelope| {
        envelope.messages.retain(|it| it.group == RaftGroupId::CONTROLLER || it.raft.kind != MessageKind::Append)
    };
    (0..2).for_each(|_| put(&mut cluster, ONE, "t", bytes / 2));
    cluster
}

fn needed(cluster: &TestCluster, node: NodeId) -> u64 {
    cluster.nodes[&node].broker.inspect().journal_files()
}

#[test]
fn entries_that_cannot_be_committed_move_on_unless_they_would_fill_what_they_free() {
    // Two files are to be freed, and half of that may move.
    for (bytes, moves) in [(FILE_BYTES - 2_000, true), (FILE_BYTES + 2_000, false)] {
        let mut cluster = uncommitted(bytes);
        for _ in 0..18 {
            put(&mut cluster, ONE, "u", 9_000);
            ticks(&mut cluster, 1);
        }
        let target = u64::from(cluster.settings.journal_files_target);
        let carried = cluster.mark_count(ONE, coverage::ENTRIES_CARRIED);
        assert!((carried > 0) == moves && needed(&cluster, ONE) <= target + 1, "{carried}");
        assert!(carried <= 8, "each time the file that holds them is due: {carried}");
        cluster.restart(ONE);
        cluster.spoils = |_| {};
        cluster.cut_off.insert(THREE);
        until(&mut cluster, |cluster| status(cluster, TWO, "t").next_offset.0 == 2);
    }
}

#[test]
fn entries_are_on_their_way_once_however_slow_the_disk_is() {
    let mut cluster = uncommitted(2_000);
    let carried = |cluster: &TestCluster| cluster.mark_count(ONE, coverage::ENTRIES_CARRIED);
    cluster.slow_on = Some(ONE);
    // From when they are given to the journal, it writes nothing.
    for _ in 0..50 {
        cluster.slow = writes_journal;
        put(&mut cluster, ONE, "u", 4_000);
        ticks(&mut cluster, 1);
        if carried(&cluster) > 0 {
            break;
        }
        cluster.release_disk_commands();
    }
    ticks(&mut cluster, 5);
    assert_eq!(carried(&cluster), 1);
}

#[test]
fn a_follower_with_a_full_disk_takes_commands_and_no_records() {
    let mut cluster = with_topic(3, &[], |settings| settings.window_bytes = 1 << 20);
    cluster.disk(TWO).full = true;
    (0..10).for_each(|_| put(&mut cluster, ONE, "t", 6_000));
    let behind = status(&cluster, TWO, "t");
    write(&mut cluster, "t", 5);
    create(&mut cluster, "u", &[1], &[]);
    ticks(&mut cluster, 4);
    assert_eq!((status(&cluster, TWO, "t").last, cluster.nodes[&TWO].broker.status().topics), (behind.last, 2));
    cluster.disk(TWO).full = false;
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
}

#[test]
fn segments_that_are_over_go_when_one_mark_without_them_is_durable() {
    let mut cluster = with_topic(1, &[], |_| {});
    create(&mut cluster, "u", &[1], &[]);
    write(&mut cluster, "t", 9);
    ticks(&mut cluster, 4);
    let before = cluster.files(ONE, FileKind::Segment);
    delete_records(&mut cluster, 6);
    // The mark waits behind a block that is being written.
    cluster.slow = writes_journal;
    put(&mut cluster, ONE, "u", 200);
    ticks(&mut cluster, 20);
    assert_eq!(cluster.files(ONE, FileKind::Segment), before);
    cluster.disk(ONE).writes.clear();
    cluster.release_disk_commands();
    assert_eq!(cluster.files(ONE, FileKind::Segment)[0], before[2]);
    let blocks = &cluster.nodes[&ONE].disk.writes;
    assert!(blocks.iter().all(|it| it.len <= 1_024), "no more marks have gathered: {blocks:?}");
}

/// Without an image it knows no topic, so no replica begins, and none makes a checkpoint.
#[test]
fn entries_of_a_group_that_no_topic_claims_yet_move_on_too() {
    let mut cluster = with_topic(3, &[], |settings| settings.checkpoint_bytes = 100);
    ticks(&mut cluster, 4);
    let image = cluster.files(TWO, FileKind::State);
    cluster.settings.checkpoint_bytes = u64::MAX;
    cluster.restart(TWO);
    ticks(&mut cluster, 4);
    write(&mut cluster, "t", 25);
    let last = status(&cluster, TWO, "t").last;
    let image: Vec<_> = cluster.disk(TWO).files.extract_if(.., |file, _| image.contains(file)).collect();
    cluster.spoils = loses_copies;
    cluster.settings.journal_rest_bytes = 64 * 1024;
    cluster.restart(TWO);
    assert!(needed(&cluster, TWO) > 1);
    until(&mut cluster, |cluster| needed(cluster, TWO) == 1);
    cluster.cut_off.insert(TWO);
    cluster.disk(TWO).files.extend(image);
    cluster.restart(TWO);
    assert_eq!(status(&cluster, TWO, "t").last, last);
}
