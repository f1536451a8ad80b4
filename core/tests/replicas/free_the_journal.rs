//! What keeps old files of the journal in use and cannot go into a checkpoint is written again at its end, if that frees more than it takes.

use tidelog_core::coverage;
use tidelog_core::id::{FileKind, NodeId, RaftGroupId};
use tidelog_core::peer::MessageKind;

use super::support::*;
use crate::support::test_cluster::TestCluster;

const FILE_BYTES: usize = 32 * 1024;

/// The first broker holds two batches of `t`, of so many bytes together, which cannot be committed; `u` is its own.
fn uncommitted(bytes: usize) -> TestCluster {
    let mut house = brokers(3, |settings| {
        settings.journal_file_bytes = FILE_BYTES as u64;
        settings.journal_rest_bytes = 4 * FILE_BYTES as u64;
        settings.checkpoint_bytes = u64::MAX;
    });
    create(&mut house, "t", &[1, 2, 3], &[]);
    create(&mut house, "u", &[1], &[]);
    house.spoils = |envelope| {
        envelope.messages.retain(|it| it.group == RaftGroupId::CONTROLLER || it.raft.kind != MessageKind::Append)
    };
    (0..2).for_each(|_| put(&mut house, ONE, "t", bytes / 2));
    house
}

fn needed(house: &TestCluster, node: NodeId) -> u64 {
    house.homes[&node].broker.inspect().journal_files()
}

#[test]
fn entries_that_cannot_be_committed_move_on_unless_they_would_fill_what_they_free() {
    // Two files are to be freed, and half of that may move.
    for (bytes, moves) in [(FILE_BYTES - 2_000, true), (FILE_BYTES + 2_000, false)] {
        let mut house = uncommitted(bytes);
        for _ in 0..18 {
            put(&mut house, ONE, "u", 9_000);
            ticks(&mut house, 1);
        }
        let target = u64::from(house.settings.journal_files_target);
        let carried = met(&house, ONE, coverage::ENTRIES_CARRIED);
        assert!((carried > 0) == moves && needed(&house, ONE) <= target + 1, "{carried}");
        assert!(carried <= 8, "each time the file that holds them is due: {carried}");
        house.restart(ONE);
        house.spoils = |_| {};
        house.cut_off.insert(THREE);
        until(&mut house, |house| status(house, TWO, "t").next_offset.0 == 2);
    }
}

#[test]
fn entries_are_on_their_way_once_however_slow_the_disk_is() {
    let mut house = uncommitted(2_000);
    let carried = |house: &TestCluster| met(house, ONE, coverage::ENTRIES_CARRIED);
    house.slow_on = Some(ONE);
    // From when they are given to the journal, it writes nothing.
    for _ in 0..50 {
        house.slow = writes_journal;
        put(&mut house, ONE, "u", 4_000);
        ticks(&mut house, 1);
        if carried(&house) > 0 {
            break;
        }
        house.release_disk_commands();
    }
    ticks(&mut house, 5);
    assert_eq!(carried(&house), 1);
}

#[test]
fn a_follower_with_a_full_disk_takes_commands_and_no_records() {
    let mut house = with_topic(3, &[], |settings| settings.window_bytes = 1 << 20);
    disk(&mut house, TWO).full = true;
    (0..10).for_each(|_| put(&mut house, ONE, "t", 6_000));
    let behind = status(&house, TWO, "t");
    write(&mut house, "t", 5);
    create(&mut house, "u", &[1], &[]);
    ticks(&mut house, 4);
    assert_eq!((status(&house, TWO, "t").last, house.homes[&TWO].broker.status().topics), (behind.last, 2));
    disk(&mut house, TWO).full = false;
    until(&mut house, |house| is_level(house, TWO, "t"));
}

#[test]
fn segments_that_are_over_go_when_one_mark_without_them_is_durable() {
    let mut house = with_topic(1, &[], |_| {});
    create(&mut house, "u", &[1], &[]);
    write(&mut house, "t", 9);
    ticks(&mut house, 4);
    let before = files(&house, ONE, FileKind::Segment);
    delete_records(&mut house, 6);
    // The mark waits behind a block that is being written.
    house.slow = writes_journal;
    put(&mut house, ONE, "u", 200);
    ticks(&mut house, 20);
    assert_eq!(files(&house, ONE, FileKind::Segment), before);
    disk(&mut house, ONE).writes.clear();
    house.release_disk_commands();
    assert_eq!(files(&house, ONE, FileKind::Segment)[0], before[2]);
    let blocks = &house.homes[&ONE].disk.writes;
    assert!(blocks.iter().all(|it| it.len <= 1_024), "no more marks have gathered: {blocks:?}");
}

/// Without an image it knows no topic, so no replica begins, and none makes a checkpoint.
#[test]
fn entries_of_a_group_that_no_topic_claims_yet_move_on_too() {
    let mut house = with_topic(3, &[], |settings| settings.checkpoint_bytes = 100);
    ticks(&mut house, 4);
    let image = files(&house, TWO, FileKind::State);
    house.settings.checkpoint_bytes = u64::MAX;
    house.restart(TWO);
    ticks(&mut house, 4);
    write(&mut house, "t", 25);
    let last = status(&house, TWO, "t").last;
    let image: Vec<_> = disk(&mut house, TWO).files.extract_if(.., |file, _| image.contains(file)).collect();
    house.spoils = loses_copies;
    house.settings.journal_rest_bytes = 64 * 1024;
    house.restart(TWO);
    assert!(needed(&house, TWO) > 1);
    until(&mut house, |house| needed(house, TWO) == 1);
    house.cut_off.insert(TWO);
    disk(&mut house, TWO).files.extend(image);
    house.restart(TWO);
    assert_eq!(status(&house, TWO, "t").last, last);
}
