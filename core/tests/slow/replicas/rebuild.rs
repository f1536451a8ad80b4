//! Replicas that are all damaged rebuild their segments from each other's intact batches, and delete nothing otherwise.

use std::collections::BTreeMap;

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::{RepairMessage, SegmentRange, SnapshotBody};
use tidelog_protocol::id::{FileId, FileKind, Index, NodeId, Offset};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::DescribeLogDirsRequest;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::disk::{MemoryDisk, SECTOR};
use crate::support::requests::body_of;
use crate::support::test_cluster::TestCluster;

const ALL: [NodeId; 3] = [ONE, TWO, THREE];
/// The size of a batch from [`write`]. A segment holds three.
const BATCH: usize = 1_071;
const EPOCH_END: usize = 15;

/// Returns three brokers with eleven batches in a checkpoint: three sealed segments, and an active one.
fn filled(configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = with_topic(3, configs, |settings| {
        settings.checkpoint_bytes = 1;
        settings.tail_bytes = 0;
    });
    write(&mut cluster, "t", 11);
    cluster.pass(Duration::from_secs(1));
    cluster
}

fn nth(disk: &MemoryDisk, kind: FileKind, nth: usize) -> FileId {
    disk.files.keys().copied().filter(|file| file.kind() == kind).nth(nth).expect("the file exists")
}

fn flip(disk: &mut MemoryDisk, kind: FileKind, file: usize, at: usize) {
    let file = nth(disk, kind, file);
    disk.files.get_mut(&file).expect("the file exists").flip(at);
}

/// Flips a bit in the records of a batch.
fn flip_batch(disk: &mut MemoryDisk, offset: usize) {
    flip(disk, FileKind::Segment, offset / 3, offset % 3 * BATCH + 500);
}

/// Removes the state blob of the partition, which is newer than the controller's.
fn lose_state(disk: &mut MemoryDisk) {
    let file = disk.files.keys().copied().rfind(|file| file.kind() == FileKind::State);
    disk.files.remove(&file.expect("there is a checkpoint"));
}

/// Stops all brokers, calls `harm` with the position and the disk of each, and starts them.
fn restart_all(cluster: &mut TestCluster, harm: impl Fn(usize, &mut MemoryDisk)) {
    let stopped = ALL.map(|node| (node, cluster.stop(node)));
    for (at, (node, mut state)) in stopped.into_iter().enumerate() {
        harm(at, &mut state.disk);
        cluster.start_again(node, state);
    }
}

/// Reads the log from its leader, starting at `from`.
#[track_caller]
fn read_from(cluster: &mut TestCluster, from: i64) -> Vec<u8> {
    let leader = cluster.leader();
    let conn = cluster.connect_to(leader);
    let mut next = from;
    let mut bytes = Vec::new();
    while next < status(cluster, leader, "t").next_offset.0 {
        let fetched = cluster.fetch(leader, conn, "t", next, 0);
        assert_eq!(fetched.error_code, 0, "at {next}: {:#?}", cluster.notes);
        for batch in views(fetched.records.unwrap().to_bytes(), Check::Crc).map(Result::unwrap) {
            next = batch.last_offset().0 + 1;
            bytes.extend_from_slice(batch.bytes());
        }
    }
    bytes
}

/// Asserts that after `harm` all replicas become intact, and stay so after a power loss.
#[track_caller]
fn assert_recovers(cluster: &mut TestCluster, harm: impl Fn(usize, &mut MemoryDisk)) {
    let before = read_from(cluster, 0);
    restart_all(cluster, harm);
    cluster.pass(Duration::from_secs(6));
    for node in ALL {
        assert!(cluster.mark_count(node, coverage::HEALED) > 0, "{node}: {:#?}", cluster.notes);
        cluster.assert_files_accounted_for_now(node);
    }
    restart_all(cluster, |_, disk| disk.lose_power(&mut || false));
    cluster.pass(Duration::from_secs(2));
    assert!(read_from(cluster, 0) == before, "the records differ");
    ALL.into_iter().for_each(|node| cluster.assert_files_accounted_for_now(node));
}

fn is_read(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Repair(RepairMessage::Read { .. }))
}

/// Returns whether a broker reports that it may still rebuild its damaged replica.
fn reports_rebuilding(cluster: &mut TestCluster, node: NodeId) -> bool {
    let conn = cluster.connect_to(node);
    let response = cluster.ask(node, conn, 4, DescribeLogDirsRequest { topics: None });
    let response = body_of!(DescribeLogDirs, response);
    response.results[1].topics[0].partitions[0].is_future_key
}

fn segments(cluster: &TestCluster, node: NodeId) -> BTreeMap<FileId, Vec<u8>> {
    let disk = &cluster.nodes[&node].disk;
    cluster.files(node, FileKind::Segment).into_iter().map(|file| (file, disk.files[&file].to_vec())).collect()
}

#[test]
fn replicas_with_different_damaged_segments_repair_each_other() {
    assert_recovers(&mut filled(&[]), |at, disk| flip_batch(disk, 3 * at));
}

#[test]
fn segment_is_rebuilt_when_each_replica_has_only_one_of_its_batches() {
    assert_recovers(&mut filled(&[]), |at, disk| {
        (0..3).filter(|batch| *batch != at).for_each(|batch| flip_batch(disk, 3 + batch));
    });
}

#[test]
fn active_segment_is_rebuilt_on_all_replicas() {
    assert_recovers(&mut filled(&[]), |at, disk| flip_batch(disk, 9 + at % 2));
}

#[test]
fn damaged_headers_are_replaced_even_outside_the_checksum_of_their_batch() {
    // The base offset, the length, the leader epoch and the magic.
    for byte in [7, 9, EPOCH_END, 16] {
        assert_recovers(&mut filled(&[]), |at, disk| flip(disk, FileKind::Segment, 1, at * BATCH + byte));
    }
}

#[test]
fn missing_truncated_and_unreadable_files_are_rebuilt() {
    assert_recovers(&mut filled(&[]), |at, disk| {
        let file = nth(disk, FileKind::Segment, 1);
        match at {
            0 => drop(disk.files.remove(&file)),
            1 => disk.files.get_mut(&file).unwrap().truncate(2 * BATCH + 100),
            _ => disk.unreadable.extend([(file, 3 * SECTOR as u64)]),
        }
    });
}

#[test]
fn indexes_that_all_replicas_have_lost_are_derived_from_the_batches() {
    assert_recovers(&mut filled(&[]), |at, disk| {
        disk.files.retain(|file, _| file.kind() != FileKind::SegmentIndex);
        flip(disk, FileKind::Segment, 0, at * BATCH + 9);
    });
}

#[test]
fn replica_without_its_state_is_repaired_after_the_damaged_others() {
    assert_recovers(&mut filled(&[]), |at, disk| if at == 0 { lose_state(disk) } else { flip_batch(disk, at) });
}

#[test]
fn segments_of_a_lost_state_supply_the_last_copy_of_a_batch() {
    assert_recovers(&mut filled(&[]), |at, disk| if at == 0 { flip_batch(disk, 4) } else { lose_state(disk) });
}

#[test]
fn replicas_whose_segments_end_at_different_offsets_repair_each_other() {
    // Each batch is given as its file and its position in that file: for the second broker, and for the others.
    for (own, others) in [((4, 0), (3, 1)), ((0, 0), (3, 2))] {
        let mut cluster = filled(&[]);
        let active = cluster.files(TWO, FileKind::Segment)[3];
        cluster.disk(TWO).files.remove(&active);
        cluster.restart(TWO);
        cluster.pass(Duration::from_secs(2));
        write(&mut cluster, "t", 3);
        cluster.pass(Duration::from_secs(1));
        // Only the second broker has a segment that starts at offset 11.
        assert_eq!(ALL.map(|node| cluster.files(node, FileKind::Segment).len()), [5, 6, 5]);
        // A snapshot must not do the work.
        cluster.spoils = loses_pieces;
        assert_recovers(&mut cluster, |at, disk| {
            let (file, batch) = if at == 1 { own } else { others };
            flip(disk, FileKind::Segment, file, batch * BATCH + 500);
        });
    }
}

#[test]
fn compacted_segments_are_rebuilt_although_a_wrong_offset_can_pass_as_a_gap() {
    let mut cluster = filled(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    cluster.pass(Duration::from_secs(2));
    assert_recovers(&mut cluster, |at, disk| {
        // The compacted segment has the newest file, and only the batch at offset 8.
        let compacted = disk.files.keys().filter(|file| file.kind() == FileKind::Segment).count() - 1;
        match at {
            0 => disk.files.get_mut(&nth(disk, FileKind::Segment, compacted)).unwrap()[7] ^= 8,
            1 => flip(disk, FileKind::Segment, compacted, 500),
            _ => flip(disk, FileKind::SegmentIndex, 0, 10),
        }
    });
}

#[test]
fn only_the_damaged_batch_is_copied() {
    let mut cluster = filled(&[]);
    flip_batch(cluster.disk(TWO), 4);
    cluster.restart(TWO);
    until(&mut cluster, |cluster| cluster.mark_count(TWO, coverage::HEALED) > 0);
    let sizes = cluster.copies.iter().map(|(.., message)| match &message.body {
        SnapshotBody::Repair(RepairMessage::Data { bytes, .. }) | SnapshotBody::Piece { bytes, .. } => bytes.len(),
        _ => 0,
    });
    assert_eq!(sizes.sum::<usize>(), 61 + BATCH, "its header, and then all of it");
}

#[test]
fn batch_without_an_intact_copy_is_reported_once_and_nothing_is_deleted() {
    let mut cluster = filled(&[]);
    let later = read_from(&mut cluster, 6);
    restart_all(&mut cluster, |_, disk| flip_batch(disk, 4));
    cluster.pass(Duration::from_secs(4));
    cluster.strict = false;
    cluster.pass(Duration::from_secs(12));
    let before = ALL.map(|node| segments(&cluster, node));
    cluster.copies.clear();
    cluster.pass(Duration::from_secs(20));
    for (node, before) in ALL.into_iter().zip(before) {
        assert!(before.len() == 4 && segments(&cluster, node) == before);
        let reports = cluster.notes_of(node, "t-0: cannot rebuild segment-");
        assert!(reports.len() == 1 && reports[0].contains("intact batch at offset 4"), "{reports:?}");
        assert!(!reports_rebuilding(&mut cluster, node));
        // There is an attempt every 200 ticks, which requests a header and a batch from two replicas.
        let requests = said(&cluster, node, is_read).len();
        assert!((4..=24).contains(&requests), "{requests}");
    }
    assert!(read_from(&mut cluster, 6) == later);

    // The operator puts one intact file back.
    flip_batch(cluster.disk(THREE), 4);
    cluster.pass(Duration::from_secs(12));
    ALL.into_iter().for_each(|node| cluster.assert_files_accounted_for_now(node));
}

#[test]
fn rebuild_waits_for_the_replica_that_has_the_batch() {
    let mut cluster = filled(&[]);
    restart_all(&mut cluster, |at, disk| flip_batch(disk, 3 + at / 2));
    let away = cluster.stop(THREE);
    cluster.pass(Duration::from_secs(20));
    assert!(reports_rebuilding(&mut cluster, ONE) && reports_rebuilding(&mut cluster, TWO));
    cluster.start_again(THREE, away);
    cluster.pass(Duration::from_secs(12));
    ALL.into_iter().for_each(|node| cluster.assert_files_accounted_for_now(node));
}

#[test]
fn power_loss_at_any_step_of_a_rebuild_loses_no_batch() {
    let mut cluster = filled(&[]);
    let before = read_from(&mut cluster, 0);
    let disks = ALL.map(|node| cluster.nodes[&node].disk.clone());
    for steps in 0.. {
        cluster.slow = |_| false;
        restart_all(&mut cluster, |at, disk| {
            *disk = disks[at].clone();
            disk.files.get_mut(&nth(disk, FileKind::Segment, 1)).unwrap().truncate([3, 2, 3][at] * BATCH);
            (0..3).filter(|batch| *batch != at && at != 1).for_each(|batch| flip_batch(disk, 3 + batch));
        });
        // The second broker has the only intact copy of offset 4. Its file commands complete one at a time.
        cluster.slow_on = Some(TWO);
        let mut left = steps;
        while left > 0 && cluster.mark_count(TWO, coverage::HEALED) == 0 {
            cluster.slow = |command| !writes_journal(command);
            ticks(&mut cluster, 1);
            for (node, op, command) in std::mem::take(&mut cluster.kept) {
                let result = cluster.disk(node).run(&command);
                cluster.inputs.push_back((node, Input::DiskDone { op, result }));
            }
            left -= 1;
        }
        let is_last = cluster.mark_count(TWO, coverage::HEALED) > 0;
        cluster.slow = |_| false;
        restart_all(&mut cluster, |_, disk| disk.lose_power(&mut || false));
        cluster.pass(Duration::from_secs(3));
        assert!(read_from(&mut cluster, 0) == before, "after {steps} steps");
        cluster.marks.clear();
        if is_last {
            break;
        }
    }
}

#[test]
fn full_disk_delays_a_rebuild_and_keeps_the_damaged_file() {
    let mut cluster = filled(&[]);
    flip_batch(cluster.disk(TWO), 4);
    cluster.restart(TWO);
    cluster.disk(TWO).full = true;
    let before = segments(&cluster, TWO);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.note_count(TWO, "the disk has no space for a copy of it; free some space"), 1);
    assert!(segments(&cluster, TWO) == before);
    cluster.disk(TWO).full = false;
    cluster.assert_files_accounted_for(TWO);
}

#[test]
fn leader_replaces_a_state_blob_that_a_follower_cannot_use() {
    let mut cluster = filled(&[]);
    let state = *cluster.files(ONE, FileKind::State).last().unwrap();
    cluster.disk(ONE).files.get_mut(&state).unwrap().flip(9);
    lose_state(cluster.disk(TWO));
    cluster.restart(TWO);
    until(&mut cluster, |cluster| cluster.mark_count(TWO, coverage::HEALED) > 0);
    ALL.into_iter().for_each(|node| cluster.assert_files_accounted_for(node));
}

#[test]
fn leader_without_its_state_makes_way_for_a_replica_that_stays_damaged() {
    let mut cluster = filled(&[]);
    drop(cluster.stop(THREE));
    for node in [ONE, TWO] {
        flip_batch(cluster.disk(node), 4);
    }
    // Only the first broker gets the next entry, so only it can be elected.
    cluster.cut_off.insert(TWO);
    put(&mut cluster, ONE, "t", 200);
    lose_state(cluster.disk(ONE));
    cluster.restart(ONE);
    cluster.restart(TWO);
    cluster.cut_off.clear();
    until(&mut cluster, |cluster| status(cluster, TWO, "t").serving);
    assert_eq!(status(&cluster, TWO, "t").next_offset.0, 12);
}

#[test]
fn requests_for_ranges_that_do_not_exist_get_no_bytes() {
    let mut cluster = filled(&[]);
    lose_state(cluster.disk(THREE));
    cluster.spoils = loses_copies;
    cluster.restart(THREE);
    ticks(&mut cluster, 10);
    let starts = [vec![], vec![(Offset(-1), 0)], vec![(Offset(0), u64::MAX)], vec![(Offset(9), 2 * BATCH as u64)]];
    for (id, starts) in (0..).zip(starts) {
        let mut range = Box::new(SegmentRange::default());
        range.offset = Offset(i64::MAX);
        range.starts = starts;
        range.len = u32::MAX;
        for node in [ONE, THREE] {
            let request = RepairMessage::Read { id, range: range.clone() };
            say(&mut cluster, (TWO, node), "t", Index(0), SnapshotBody::Repair(request));
            let response = said(&cluster, node, |body| matches!(body, SnapshotBody::Repair(_))).pop().unwrap();
            assert_eq!(response.body, SnapshotBody::Repair(RepairMessage::Data { id, bytes: Vec::new().into() }));
        }
    }
}

#[test]
fn segments_stay_while_all_replicas_have_lost_their_state() {
    let mut cluster = filled(&[]);
    let before = ALL.map(|node| segments(&cluster, node));
    restart_all(&mut cluster, |_, disk| lose_state(disk));
    cluster.pass(Duration::from_secs(10));
    assert!(ALL.map(|node| segments(&cluster, node)) == before);
    assert!(ALL.into_iter().all(|node| cluster.metrics(node).damaged == 1));
}
