//! Brokers on disks of a known size. Deleting data must always make a full one writable again.

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileKind, NodeId};
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestCluster;

const KIB: usize = 1024;
const JOURNAL_FILE: usize = 256 * KIB;
const LARGE_VOLUME: usize = 64 * JOURNAL_FILE;

/// Starts brokers with the topics `t` and `u`, on volumes of `size` bytes.
fn start(nodes: u32, size: usize, configs: &[(&str, &str)], prepare: fn(&mut TestCluster)) -> TestCluster {
    let mut cluster = TestCluster::strict(nodes, |cluster| {
        let settings = &mut cluster.settings;
        settings.journal_file_bytes = JOURNAL_FILE as u64;
        settings.journal_file_bytes_first = JOURNAL_FILE as u64 / 4;
        settings.journal_rest_bytes = 8 * JOURNAL_FILE as u64;
        settings.journal_files_target = 6;
        settings.append_bytes = 4 * 1024;
        settings.checkpoint_bytes = u64::MAX;
        settings.segment_bytes_max = 16 * 1024;
        settings.retention_look_every = Duration::from_millis(100);
        prepare(cluster);
    });
    (1..=nodes).for_each(|node| resize(&mut cluster, NodeId(node), size));
    for topic in ["t", "u"] {
        create(&mut cluster, topic, &[1, 2, 3][..nodes as usize], configs);
    }
    cluster
}

fn resize(cluster: &mut TestCluster, node: NodeId, size: usize) {
    let disk = cluster.disk(node);
    disk.size = Some(size);
    disk.reports_space = true;
    let space = disk.space().expect("the disk has a size");
    cluster.inputs.push_back((node, Input::DiskSpace(space)));
    cluster.settle();
}

/// Takes all free space, as another program would.
fn fill(cluster: &mut TestCluster, node: NodeId) {
    let taken = cluster.disk(node).taken();
    resize(cluster, node, taken);
}

/// Returns whether a record of `bytes` is appended within a tick.
fn try_write(cluster: &mut TestCluster, topic: &str, bytes: usize) -> bool {
    let before = status(cluster, ONE, topic).next_offset;
    let conn = cluster.connect_to(ONE);
    cluster.send(ONE, conn, 11, &produce(topic, batch(None, &[&"x".repeat(bytes)], 1)));
    cluster.settle();
    ticks(cluster, 1);
    status(cluster, ONE, topic).next_offset > before
}

fn write_until_full(cluster: &mut TestCluster, topic: &str) {
    let mut failures = 0;
    for _ in 0..2_000 {
        failures = if try_write(cluster, topic, 3 * KIB) { 0 } else { failures + 1 };
        if failures == 30 {
            return;
        }
    }
    panic!("the disk does not fill up");
}

#[track_caller]
fn assert_recovers(cluster: &mut TestCluster) {
    cluster.pass(Duration::from_secs(2));
    assert!((0..10).all(|_| try_write(cluster, "u", KIB)), "{:?}", cluster.notes);
}

fn journal_bytes(cluster: &TestCluster) -> usize {
    cluster.files(ONE, FileKind::Journal).iter().map(|file| cluster.nodes[&ONE].disk.files[file].allocated()).sum()
}

const SHORT_RETENTION: &[(&str, &str)] = &[("retention.bytes", "32768")];

#[test]
fn journal_never_fills_a_small_volume() {
    for size in [2 * JOURNAL_FILE, 5 * JOURNAL_FILE] {
        let mut cluster = start(1, size, SHORT_RETENTION, |it| it.settings.bulk_batch_bytes_min = Some(2_048));
        for bytes in [1_500, 4_000] {
            assert!((0..400).all(|_| try_write(&mut cluster, "t", bytes)), "{size} bytes: {:?}", cluster.notes);
        }
        assert_eq!(cluster.no_room, []);
    }
}

#[test]
fn journal_shrinks_when_another_program_fills_the_disk() {
    let mut cluster = start(1, LARGE_VOLUME, SHORT_RETENTION, |_| {});
    assert!((0..300).all(|_| try_write(&mut cluster, "t", 4 * KIB)));
    assert!(journal_bytes(&cluster) > 4 * JOURNAL_FILE);
    fill(&mut cluster, ONE);
    assert_recovers(&mut cluster);
    assert!(journal_bytes(&cluster) < 2 * JOURNAL_FILE, "{}", journal_bytes(&cluster));
    cluster.restart(ONE);
    cluster.assert_files_accounted_for(ONE);
    assert_eq!(status(&cluster, ONE, "t").next_offset.0, 300);
}

#[test]
fn deleting_a_topic_or_its_records_makes_a_full_volume_writable() {
    let deletions: [fn(&mut TestCluster); 2] = [|it| delete(it, "t"), |it| delete_records(it, -1)];
    for (deletion, restarts) in deletions.into_iter().flat_map(|it| [(it, 0), (it, 3)]) {
        let mut cluster = start(1, 3 * JOURNAL_FILE, &[], |_| {});
        write_until_full(&mut cluster, "t");
        for _ in 0..restarts {
            fill(&mut cluster, ONE);
            cluster.restart(ONE);
            cluster.ready();
        }
        deletion(&mut cluster);
        assert_recovers(&mut cluster);
    }
}

#[test]
fn batch_that_does_not_fit_is_rejected_and_blocks_no_deletion() {
    let mut cluster = start(1, JOURNAL_FILE, &[], |_| {});
    assert!(!try_write(&mut cluster, "t", JOURNAL_FILE));
    delete(&mut cluster, "t");
    assert_recovers(&mut cluster);
}

#[test]
fn gauge_stays_up_while_the_disk_is_full_and_falls_after_a_deletion() {
    let mut cluster = start(1, 3 * JOURNAL_FILE, &[], |_| {});
    write_until_full(&mut cluster, "t");
    for _ in 0..100 {
        cluster.pass(Duration::from_millis(300));
        assert!(cluster.metrics(ONE).is_disk_full);
    }
    delete(&mut cluster, "t");
    cluster.pass(Duration::from_secs(5));
    assert!(!cluster.metrics(ONE).is_disk_full);
}

#[test]
fn writes_that_need_space_are_repeated_until_there_is_some() {
    let mut cluster = start(1, LARGE_VOLUME, &[], |_| {});
    assert!((0..5).all(|_| try_write(&mut cluster, "t", KIB)));
    cluster.disk(ONE).overwrites_need_space = true;
    resize(&mut cluster, ONE, 1);
    assert!((0..20).all(|_| !try_write(&mut cluster, "t", KIB)));
    assert!(cluster.metrics(ONE).is_disk_full);
    resize(&mut cluster, ONE, LARGE_VOLUME);
    assert_recovers(&mut cluster);

    resize(&mut cluster, ONE, 1);
    cluster.restart(ONE);
    cluster.pass(Duration::from_secs(1));
    assert!(cluster.waiting_for(ONE).starts_with("disk space"));
    resize(&mut cluster, ONE, LARGE_VOLUME);
    assert_recovers(&mut cluster);
    assert_eq!(status(&cluster, ONE, "u").next_offset.0, 20);
    cluster.assert_files_accounted_for(ONE);
}

#[test]
fn full_follower_frees_the_records_that_its_leader_deleted() {
    for prepare in
        [(|it| it.settings.window_bytes = 8 * 1024) as fn(&mut TestCluster), |it| it.settings.window_bytes = 1 << 24]
    {
        let mut cluster = start(3, LARGE_VOLUME, &[], prepare);
        resize(&mut cluster, THREE, 2 * JOURNAL_FILE);
        assert!((0..220).all(|_| try_write(&mut cluster, "t", 3 * KIB)));
        cluster.pass(Duration::from_secs(2));
        assert!(!is_level(&cluster, THREE, "t") && cluster.metrics(THREE).is_disk_full);
        delete_records(&mut cluster, -1);
        until(&mut cluster, |cluster| is_level(cluster, THREE, "t"));
        assert_eq!(cluster.mark_count(THREE, coverage::DAMAGE_FOUND), 0);
        until(&mut cluster, |cluster| cluster.files(ONE, FileKind::Segment).is_empty());
    }
}
