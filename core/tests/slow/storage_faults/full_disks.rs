//! A broker that starts on a full disk serves what needs no room, refuses writes, and goes on by itself when there is room:
//! whichever allocation is the first to be refused, and however often it is started so.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::formation::Membership;
use tidelog_protocol::id::{FileKind, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::requests::batch;
use crate::support::test_cluster::{ONE, TestCluster};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A cluster with topics "old", which holds a record, and "new".
fn filled(nodes: u32) -> TestCluster {
    let mut cluster = TestCluster::empty(nodes);
    // As many starts fit a spare as on a node.
    cluster.settings.journal_file_bytes = 768 * 1024;
    // And a few starts leave half of a first file: beyond that another is asked for, which has no room.
    cluster.settings.journal_file_bytes_first = 96 * 1024;
    cluster.start_all();
    let conn = cluster.open(ONE, 1);
    let replicas = i16::try_from(nodes).expect("few");
    assert_eq!(cluster.create(ONE, conn, ("old", 1, replicas), &[]), 0);
    assert_eq!(cluster.create(ONE, conn, ("new", 1, replicas), &[]), 0);
    cluster.pass(Duration::from_secs(2));
    assert!(writes(&mut cluster, "old"));
    cluster.pass(Duration::from_secs(2));
    cluster
}

/// Whether a record can be written, wherever there is a leader.
fn writes(cluster: &mut TestCluster, topic: &str) -> bool {
    let nodes: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    nodes.into_iter().any(|node| {
        let conn = cluster.connect_to(node);
        cluster.produce(node, conn, topic, batch(None, &["x"], 1)).error_code == ErrorCode::None.code()
    })
}

/// Whether a record can be read.
fn reads(cluster: &mut TestCluster, topic: &str) -> bool {
    let nodes: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    nodes.into_iter().any(|node| {
        let conn = cluster.connect_to(node);
        let read = cluster.fetch(node, conn, topic, 0, 0);
        read.error_code == ErrorCode::None.code() && read.records.is_some_and(|records| !records.to_bytes().is_empty())
    })
}

/// Everything a full disk must not keep a broker from, and what room gives back.
fn serves(cluster: &mut TestCluster, nodes: &[NodeId], what: &str) {
    cluster.pass(Duration::from_secs(3));
    for node in nodes {
        let status = cluster.nodes[node].broker.status();
        assert!(status.ready, "{what}: broker {node} waits for {}", status.waiting_for);
    }
    assert!(reads(cluster, "old"), "{what}: it reads");
    assert!(cluster.delete_topic(ONE, "old") == 0, "{what}: it deletes");
    cluster.pass(Duration::from_secs(1));
    for node in nodes {
        (cluster.disk(*node).full, cluster.disk(*node).grants) = (false, None);
    }
    cluster.pass(Duration::from_secs(2));
    assert!(writes(cluster, "new"), "{what}: it writes again");
    assert!(reads(cluster, "new"), "{what}");
    cluster.assert_files_accounted_for(nodes[0]);
}

#[test]
fn whichever_allocation_of_a_start_is_refused_the_broker_serves() {
    let mut before = filled(1);
    let node = before.stop(ONE);
    for grants in 0..12 {
        let mut cluster = TestCluster::empty(1);
        (cluster.now, cluster.settings) = (before.now, before.settings.clone());
        let disk = MemoryDisk { grants: Some(grants), ..node.disk.clone() };
        cluster.start(ONE, disk, node.boots + 1);
        cluster.settle();
        cluster.pass(Duration::from_secs(1));
        // In one word, and not that it waits: it does not.
        assert!(
            matches!(cluster.no_room[..], [] | [(ONE, false)]),
            "after {grants} allocations: {:?}",
            cluster.no_room
        );
        serves(&mut cluster, &[ONE], &format!("after {grants} allocations"));
    }
}

#[test]
fn whichever_allocation_of_the_first_start_is_refused_it_goes_on_when_there_is_room() {
    for grants in 0..8 {
        let mut cluster = TestCluster::empty(1);
        cluster.start(ONE, MemoryDisk { grants: Some(grants), ..MemoryDisk::default() }, 1);
        cluster.settle();
        cluster.pass(Duration::from_secs(1));
        let status = cluster.nodes[&ONE].broker.status();
        assert!(status.ready || status.waiting_for.starts_with("disk space: "), "{}", status.waiting_for);
        // And again, before there is any.
        cluster.restart(ONE);
        cluster.pass(Duration::from_secs(1));
        cluster.disk(ONE).grants = None;
        cluster.pass(Duration::from_secs(2));
        let status = cluster.nodes[&ONE].broker.status();
        assert_eq!((status.ready, status.membership), (true, Membership::Member), "{grants}: {}", status.waiting_for);
    }
}

#[test]
fn fifty_starts_on_a_full_disk_use_the_same_files() {
    let mut cluster = filled(1);
    cluster.disk(ONE).full = true;
    let mut files = 0;
    for start in 0..50 {
        let node = cluster.stop(ONE);
        cluster.start(ONE, node.disk, node.boots + 1);
        if start % 3 == 2 {
            // Killed on the way.
            let steps = (0..start).take_while(|_| cluster.step()).count();
            assert!(steps <= start, "it is killed on the way");
            continue;
        }
        cluster.settle();
        cluster.pass(Duration::from_secs(1));
        let status = cluster.nodes[&ONE].broker.status();
        assert!(status.ready, "start {start}: {}", status.waiting_for);
        assert!(reads(&mut cluster, "old"), "start {start}");
        let now = cluster.disk(ONE).files.keys().filter(|file| file.kind() == FileKind::Journal).count();
        assert!(files == 0 || now == files, "start {start}: {now} files");
        files = now;
    }
    serves(&mut cluster, &[ONE], "after fifty starts");
}

#[test]
fn records_that_are_not_in_a_checkpoint_outlive_starts_on_a_full_disk() {
    let mut cluster = filled(1);
    // Most of a journal file, so that it cannot move; and no room for a checkpoint.
    cluster.slow = |command| matches!(command, DiskCommand::Allocate { file, .. } if file.kind() == FileKind::State);
    let value = "y".repeat(900);
    let conn = cluster.open(ONE, 7);
    for _ in 0..40 {
        let answer = cluster.produce(ONE, conn, "old", batch(None, &[&value], 1));
        assert_eq!(answer.error_code, ErrorCode::None.code());
    }
    cluster.disk(ONE).full = true;
    cluster.release_disk_commands();
    for _ in 0..7 {
        cluster.restart(ONE);
        cluster.pass(Duration::from_secs(1));
        let conn = cluster.connect_to(ONE);
        let end = cluster.fetch(ONE, conn, "old", 40, 0);
        assert_eq!((end.error_code, end.high_watermark), (ErrorCode::None.code(), 41));
    }
    serves(&mut cluster, &[ONE], "with a journal that cannot be let go of");
}

/// A broker that had room for its next records before a start has it afterwards, and what a deleted topic gave back is enough,
/// however little that is: the files that a start chose are as good as those before.
#[test]
fn a_start_on_a_full_disk_costs_no_room() {
    for nodes in [1, 3] {
        for more in [0, 16 * 1024] {
            let mut cluster = filled(nodes);
            cluster.pass(Duration::from_secs(2));
            let all: Vec<NodeId> = cluster.nodes.keys().copied().collect();
            for node in &all {
                let taken = cluster.disk(*node).taken();
                cluster.disk(*node).size = Some(taken + more);
            }
            let value = "w".repeat(900);
            for _ in 0..20 {
                let leader = cluster.leader();
                let conn = cluster.connect_to(leader);
                cluster.produce(leader, conn, "old", batch(None, &[&value], 1));
            }
            for _ in 0..3 {
                for node in &all {
                    cluster.restart(*node);
                }
                cluster.pass(Duration::from_secs(1));
            }
            assert!(cluster.delete_topic(ONE, "old") == 0);
            cluster.pass(Duration::from_secs(2));
            assert!(writes(&mut cluster, "new"), "{nodes} brokers, {more} bytes more");
        }
    }
}

#[test]
fn three_brokers_whose_disks_are_all_full_serve_after_restarts() {
    let mut cluster = filled(3);
    for node in NODES {
        cluster.disk(node).full = true;
    }
    for _ in 0..4 {
        for node in NODES {
            cluster.restart(node);
            cluster.pass(Duration::from_millis(300));
        }
    }
    serves(&mut cluster, &NODES, "three full disks");
}

#[test]
fn one_of_three_whose_disk_is_full_takes_part_and_takes_no_records() {
    let mut cluster = filled(3);
    cluster.disk(NODES[2]).full = true;
    cluster.restart(NODES[2]);
    cluster.pass(Duration::from_secs(3));
    for _ in 0..60 {
        assert!(writes(&mut cluster, "new"));
    }
    let value = "z".repeat(8_000);
    let leader = cluster.leader();
    if leader != NODES[2] {
        let conn = cluster.connect_to(leader);
        for _ in 0..30 {
            cluster.produce(leader, conn, "new", batch(None, &[&value], 1));
        }
    }
    cluster.restart(NODES[2]);
    cluster.pass(Duration::from_secs(3));
    assert!(cluster.delete_topic(ONE, "old") == 0);
    cluster.pass(Duration::from_secs(2));
    // It heard of that: its journal has room for commands.
    assert!(cluster.nodes[&NODES[2]].broker.inspect().topic("old").is_none());
    cluster.disk(NODES[2]).full = false;
    cluster.pass(Duration::from_secs(5));
    cluster.ready();
}
