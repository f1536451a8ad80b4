//! A restart replays the journal a few entries at a time, so it needs little more memory than the broker ran with.

use tidelog_broker::disk::DiskCommand;
use tidelog_protocol::id::{ConnId, FileKind, NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::support::requests::batch;
use crate::support::test_cluster::TestCluster;

const RECORDS: i64 = 300;

/// A cluster whose journals hold 300 KB of entries that no checkpoint covers, ten times the budget for entries.
fn filled(nodes: u32) -> TestCluster {
    filled_with(nodes, |_, _, _| {})
}

/// Like [`filled`], and calls `after_write` with a connection to the leader and the offset of each record.
fn filled_with(nodes: u32, after_write: impl Fn(&mut TestCluster, ConnId, i64)) -> TestCluster {
    let mut cluster = TestCluster::empty(nodes);
    cluster.settings.checkpoint_bytes = u64::MAX;
    cluster.settings.journal_files_target = 20;
    cluster.settings.journal_rest_bytes = u64::MAX / 2;
    cluster.start_all();
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("t", 1, nodes as i16), &[]), 0);
    let leader = cluster.leader();
    let conn = cluster.open(leader, 2);
    for number in 0..RECORDS {
        let response = cluster.produce(leader, conn, "t", batch(None, &[&format!("{number:01000}")], 1));
        assert_eq!((response.error_code, response.base_offset), (0, number));
        after_write(&mut cluster, conn, number);
    }
    cluster.pass(Duration::from_secs(1));
    cluster
}

/// Restarts a broker, and returns the most memory that its entries and batches took after any step.
fn restart_and_measure(cluster: &mut TestCluster, node: NodeId) -> u64 {
    let stopped = cluster.stop(node);
    cluster.start(node, stopped.disk, stopped.boots + 1);
    let mut peak = 0;
    while cluster.step() {
        peak = peak.max(cluster.nodes[&node].broker.inspect().buffered_bytes());
    }
    peak
}

#[test]
fn restart_holds_a_bounded_part_of_the_journal_and_recovers_all_of_it() {
    for nodes in [1, 3] {
        let mut cluster = filled(nodes);
        let leader = cluster.leader();
        let node = (1..=nodes).map(NodeId).find(|node| *node != leader).unwrap_or(leader);
        let before = cluster.partition(node);
        assert_eq!((before.checkpoint.0, before.next_offset.0), (0, RECORDS));
        let peak = restart_and_measure(&mut cluster, node);
        assert!(peak <= 2 * cluster.settings.window_bytes, "{peak} bytes on {nodes} nodes");
        cluster.ready();
        assert_eq!(cluster.partition(node).next_offset, before.next_offset);
        cluster.assert_files_accounted_for(node);
    }
}

#[test]
fn replica_that_dropped_replayed_entries_brings_a_follower_up_to_date() {
    let mut cluster = filled(3);
    let leader = cluster.leader();
    let behind = (1..=3).map(NodeId).find(|node| *node != leader).expect("there is a follower");
    let stopped = cluster.stop(behind);
    let conn = cluster.open(leader, 3);
    for _ in 0..100 {
        assert_eq!(cluster.produce(leader, conn, "t", batch(None, &[&"x".repeat(1_000)], 1)).error_code, 0);
    }
    cluster.pass(Duration::from_secs(2));
    cluster.nodes.keys().copied().collect::<Vec<_>>().into_iter().for_each(|node| cluster.restart(node));
    cluster.start_again(behind, stopped);
    cluster.pass(Duration::from_secs(10));
    let state = |node| {
        let replica = cluster.partition(NodeId(node));
        assert_ne!(replica.group, RaftGroupId::CONTROLLER);
        (replica.next_offset.0, replica.digest)
    };
    assert_eq!([2, 3].map(state), [(RECORDS + 100, state(1).1); 2]);
}

#[test]
fn restart_on_a_full_disk_serves_the_replayed_records_from_memory() {
    let mut cluster = filled(1);
    let mut stopped = cluster.stop(NodeId(1));
    stopped.disk.full = true;
    cluster.start_again(NodeId(1), stopped);
    cluster.ready();
    let conn = cluster.open(NodeId(1), 3);
    let fetched = cluster.fetch(NodeId(1), conn, "t", 0, 0);
    assert_eq!((fetched.error_code, fetched.high_watermark), (0, RECORDS));
    assert_eq!(cluster.no_room, [(NodeId(1), false)], "the full disk does not block the start");
}

#[test]
fn replay_does_not_wait_for_the_write_of_deleted_records() {
    let node = NodeId(1);
    let mut cluster = filled_with(1, |cluster, conn, offset| {
        // Without a state file there is no checkpoint, so the deletions stay in the journal.
        cluster.slow =
            |command| matches!(command, DiskCommand::Allocate { file, .. } if file.kind() == FileKind::State);
        assert_eq!(cluster.delete_records(node, conn, offset + 1), (ErrorCode::None, offset + 1));
    });
    assert_eq!(cluster.partition(node).checkpoint.0, 0);
    let stopped = cluster.stop(node);
    cluster.slow = |_| false;
    cluster.start_again(node, stopped);
    cluster.ready();
    assert_eq!(cluster.partition(node).next_offset.0, RECORDS);
}
