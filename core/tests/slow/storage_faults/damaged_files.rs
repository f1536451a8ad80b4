//! Files of one broker are damaged by hand: it does not vote from forgotten state, serves no wrong byte, and repairs what other
//! replicas have.

use tidelog_broker::coverage;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::{Envelope, SnapshotBody};
use tidelog_protocol::id::{ConnId, FileId, FileKind, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{MetadataRequest, PartitionData};
use tidelog_protocol::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::requests::batch;
use crate::support::test_cluster::{ONE, TestCluster};

fn corrupt(cluster: &TestCluster, node: NodeId) -> String {
    match &cluster.nodes[&node].halted {
        Some(Halt::Corrupt(why)) => why.clone(),
        other => panic!("it is {other:?}"),
    }
}

/// A topic of one partition, with so many replicas.
fn create(cluster: &mut TestCluster, replicas: i16) {
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, replicas), &[("segment.bytes", "1048576")]), 0);
    cluster.pass(Duration::from_secs(1));
}

fn try_produce(cluster: &mut TestCluster, node: NodeId, conn: ConnId) -> i16 {
    cluster.produce(node, conn, "t", batch(None, &["x".repeat(30_000).as_str()], 1)).error_code
}

fn produce(cluster: &mut TestCluster, count: usize) {
    let node = cluster.leader();
    let conn = cluster.connect_to(node);
    for _ in 0..count {
        assert_eq!(try_produce(cluster, node, conn), 0);
    }
}

fn fetch(cluster: &mut TestCluster, node: NodeId, at: i64) -> PartitionData {
    let conn = cluster.connect_to(node);
    cluster.fetch(node, conn, "t", at, 100)
}

/// Destroys the state of a checkpoint: of the partition, which says more, or else of the controller.
fn spoil_state(disk: &mut MemoryDisk, partition: bool) {
    let states = disk.files_of(FileKind::State);
    let most = *states.iter().max_by_key(|file| disk.files[file].len()).expect("there are some");
    let spoilt: Vec<FileId> = states.into_iter().filter(|file| (*file == most) == partition).collect();
    assert!(!spoilt.is_empty());
    for state in spoilt {
        disk.files.get_mut(&state).expect("it is there").fill(1);
    }
}

/// Three brokers with five megabytes in one partition; gives a follower of it.
fn laden() -> (TestCluster, NodeId) {
    let mut cluster = TestCluster::new(3);
    create(&mut cluster, 3);
    produce(&mut cluster, 150);
    cluster.pass(Duration::from_secs(1));
    let first = cluster.leader();
    let follower = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    (cluster, follower)
}

fn has_healed(cluster: &mut TestCluster, node: NodeId) {
    for _ in 0..50 {
        if cluster.mark_count(node, coverage::HEALED) > 0 {
            break;
        }
        cluster.pass(Duration::from_millis(200));
    }
    assert_eq!(cluster.mark_count(node, coverage::HEALED), 1, "{:?}", cluster.notes);
    assert_eq!(cluster.mark_count(node, coverage::DAMAGE_FOUND), 1, "{:?}", cluster.notes);
    let told = cluster.note_count(node, "damaged (");
    assert_eq!(told, 1, "{:?}", cluster.notes);
    produce(cluster, 3);
    cluster.pass(Duration::from_secs(1));
    let first = cluster.leader();
    let (ours, theirs) = (cluster.partition(node), cluster.partition(first));
    assert_eq!((ours.applied, ours.digest, ours.next_offset), (theirs.applied, theirs.digest, theirs.next_offset));
    // What it has now it also has after a crash, and can serve.
    cluster.restart(node);
    cluster.pass(Duration::from_secs(2));
    cluster.until_leads(node);
    assert_eq!(cluster.read_all(cluster.leader()), cluster.partition(node).next_offset.0);
    assert_eq!(cluster.mark_count(node, coverage::DAMAGE_FOUND), 1, "{:?}", cluster.notes);
}

#[test]
fn a_follower_without_a_segment_heals() {
    let (mut cluster, follower) = laden();
    let mut node = cluster.stop(follower);
    let segment = node.disk.files_of(FileKind::Segment)[1];
    node.disk.files.remove(&segment);
    let replica = node.broker.status().groups[1].replica;
    cluster.start_again(follower, node);
    cluster.pass(Duration::from_secs(2));
    has_healed(&mut cluster, follower);
    assert_eq!(cluster.partition(follower).replica, replica, "it stays the replica it is");
}

#[test]
fn a_follower_with_a_short_segment_or_index_heals() {
    for kind in [FileKind::Segment, FileKind::SegmentIndex] {
        let (mut cluster, follower) = laden();
        let mut node = cluster.stop(follower);
        let file = node.disk.files_of(kind)[0];
        node.disk.files.get_mut(&file).expect("it is there").truncate(10);
        cluster.start_again(follower, node);
        cluster.pass(Duration::from_secs(2));
        has_healed(&mut cluster, follower);
    }
}

#[test]
fn a_follower_without_its_last_segment_heals() {
    let (mut cluster, follower) = laden();
    let mut node = cluster.stop(follower);
    let segment = *node.disk.files_of(FileKind::Segment).last().expect("there are some");
    node.disk.files.remove(&segment);
    cluster.start_again(follower, node);
    cluster.pass(Duration::from_secs(2));
    if cluster.mark_count(follower, coverage::DAMAGE_FOUND) > 0 {
        has_healed(&mut cluster, follower);
    }
    produce(&mut cluster, 50);
    cluster.until_leads(follower);
    assert_eq!(cluster.read_all(cluster.leader()), 200 + i64::from(cluster.mark_count(follower, coverage::HEALED)) * 3);
}

#[test]
fn a_follower_whose_state_is_damaged_votes_and_acknowledges_until_it_heals() {
    let (mut cluster, follower) = laden();
    // While no other broker offers files, nothing is repaired.
    cluster.loses = loses_offers;
    let mut test_node = cluster.stop(follower);
    spoil_state(&mut test_node.disk, true);
    cluster.start_again(follower, test_node);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.mark_count(follower, coverage::DAMAGE_FOUND), 1, "{:?}", cluster.notes);
    let (first, before) = (cluster.leader(), cluster.partition(follower));
    let third = cluster.nodes.keys().copied().find(|node| ![first, follower].contains(node)).expect("three");
    let away = cluster.stop(third);
    produce(&mut cluster, 2);
    let after = cluster.partition(follower);
    assert!(after.persisted > before.persisted && after.applied == before.applied, "{after:?}");
    cluster.start_again(third, away);
    cluster.pass(Duration::from_secs(2));
    // The leader dies: the other can be elected, and only it.
    let away = cluster.stop(first);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.leader(), third);
    cluster.start_again(first, away);
    cluster.pass(Duration::from_secs(2));
    cluster.loses = |_, _, _| false;
    has_healed(&mut cluster, follower);
}

fn loses_offers(_: NodeId, _: NodeId, envelope: &Envelope) -> bool {
    envelope.copies.iter().any(|copy| matches!(copy.body, SnapshotBody::Offer(_)))
}

#[test]
fn a_replica_without_a_state_that_alone_has_all_leads_only_to_hand_over() {
    let (mut cluster, follower) = laden();
    let first = cluster.leader();
    let third = cluster.nodes.keys().copied().find(|node| ![first, follower].contains(node)).expect("three");
    let away = cluster.stop(third);
    let mut test_node = cluster.stop(follower);
    spoil_state(&mut test_node.disk, true);
    cluster.loses = loses_offers;
    cluster.start_again(follower, test_node);
    cluster.pass(Duration::from_secs(2));
    produce(&mut cluster, 5);
    // What was acknowledged last is nowhere but in the log of the one that cannot apply it.
    drop(cluster.stop(first));
    cluster.loses = |_, _, _| false;
    cluster.start_again(third, away);
    cluster.pass(Duration::from_secs(2));
    for _ in 0..20 {
        if cluster.partition(third).serving {
            break;
        }
        cluster.pass(Duration::from_secs(1));
    }
    assert_eq!(cluster.leader(), third);
    assert_eq!(cluster.read_all(cluster.leader()), 155);
    has_healed(&mut cluster, follower);
}

#[test]
fn nobody_hands_over_to_a_replica_that_says_it_is_damaged() {
    let (mut cluster, _) = laden();
    cluster.pass(Duration::from_secs(30));
    let first = cluster.leader();
    let mut test_node = cluster.stop(first);
    cluster.pass(Duration::from_secs(3));
    let second = cluster.leader();
    let third = cluster.nodes.keys().copied().find(|node| *node != second).expect("two");
    spoil_state(&mut test_node.disk, true);
    cluster.loses = loses_offers;
    cluster.start_again(first, test_node);
    cluster.pass(Duration::from_secs(2));
    let asked = |cluster: &TestCluster, node| cluster.mark_count(node, coverage::PREFERRED_ASKED);
    let before = [second, third].map(|node| asked(&cluster, node));
    // It is the partition's first replica, and would be asked.
    cluster.pass(Duration::from_secs(30));
    assert_eq!((cluster.leader(), asked(&cluster, second)), (second, before[0]));
    // Nor is it asked by one that ends, though it has all, as the other has.
    cluster.begin_shutdown(second);
    cluster.pass(Duration::from_millis(400));
    assert!(cluster.nodes[&second].stopped, "before it has waited for long");
    assert!(cluster.partition(third).serving);
    cluster.loses = |_, _, _| false;
    cluster.restart(second);
    cluster.pass(Duration::from_secs(30));
    assert_eq!(cluster.mark_count(first, coverage::HEALED), 1, "{:?}", cluster.notes);
    assert_eq!((cluster.leader(), asked(&cluster, third)), (first, before[1] + 1));
}

#[test]
fn a_controller_whose_state_is_damaged_heals() {
    let (mut cluster, follower) = laden();
    let mut test_node = cluster.stop(follower);
    spoil_state(&mut test_node.disk, false);
    cluster.cut_off.insert(follower);
    cluster.start_again(follower, test_node);
    // Until then it hangs up: its clients are better served by another broker than by silence, or by a cluster without topics.
    let conn = cluster.open(follower, 1);
    cluster.answers.clear();
    cluster.send(follower, conn, 12, &MetadataRequest::default().into());
    assert_eq!((cluster.answers.len(), cluster.nodes[&follower].broker.status().connections), (0, 0));
    cluster.cut_off.clear();
    cluster.pass(Duration::from_secs(2));
    has_healed(&mut cluster, follower);
    let topics = |node: &NodeId| cluster.nodes[node].broker.status().topics;
    assert!(cluster.nodes.keys().all(|node| topics(node) == 1));
}

#[test]
fn a_controller_that_heals_does_not_begin_anew_what_was_deleted_since_its_checkpoint() {
    let (mut cluster, follower) = laden();
    assert_eq!(cluster.delete_topic(ONE, "t"), 0);
    cluster.pass(Duration::from_secs(1));
    assert!(
        cluster.nodes.keys().all(|node| cluster.mark_count(*node, coverage::REPLICA_DROPPED) == 1),
        "{:?}",
        cluster.marks
    );
    let mut test_node = cluster.stop(follower);
    // Of the partition nothing is left.
    spoil_state(&mut test_node.disk, true);
    cluster.start_again(follower, test_node);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.mark_count(follower, coverage::HEALED), 1, "{:?}", cluster.notes);
    assert_eq!(cluster.mark_count(follower, coverage::REPLICA_DROPPED), 1, "{:?}", cluster.notes);
    assert!(cluster.nodes.values().all(|test_node| test_node.broker.status().topics == 0));
}

#[test]
fn a_single_node_whose_controller_is_damaged_stops() {
    let mut cluster = TestCluster::new(1);
    create(&mut cluster, 1);
    produce(&mut cluster, 50);
    let mut node = cluster.stop(ONE);
    for state in node.disk.files_of(FileKind::State) {
        node.disk.files.get_mut(&state).expect("it is there").fill(1);
    }
    cluster.start_again(ONE, node);
    cluster.pass(Duration::from_secs(2));
    assert!(corrupt(&cluster, ONE).contains("the controller"), "{}", corrupt(&cluster, ONE));
}

#[test]
fn a_leader_whose_batch_is_damaged_hands_over_and_heals() {
    let (mut cluster, _) = laden();
    let first = cluster.leader();
    let file = cluster.nodes[&first].disk.files_of(FileKind::Segment)[0];
    // It was looked at when it was whole, and is in memory no more.
    let disk = cluster.disk(first);
    disk.files.get_mut(&file).expect("it is there")[500] ^= 1;
    let partition = fetch(&mut cluster, first, 0);
    assert_eq!(partition.error_code, ErrorCode::KafkaStorageError.code());
    assert!(partition.records.is_none_or(|records| records.0.concat().is_empty()), "no wrong byte");
    cluster.pass(Duration::from_secs(2));
    assert_ne!(cluster.leader(), first, "another leads");
    assert_eq!(cluster.read_all(cluster.leader()), 150);
    has_healed(&mut cluster, first);
}

#[test]
fn the_only_replica_of_a_partition_refuses_and_others_go_on() {
    let mut cluster = TestCluster::new(1);
    create(&mut cluster, 1);
    produce(&mut cluster, 50);
    let conn = cluster.open(ONE, 5);
    assert_eq!(cluster.create(ONE, conn, ("u", 1, 1), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    let mut node = cluster.stop(ONE);
    let before = node.disk.files_of(FileKind::Segment);
    spoil_state(&mut node.disk, true);
    cluster.start_again(ONE, node);
    cluster.pass(Duration::from_secs(2));
    cluster.ready();
    assert!(cluster.has_note("there is no other replica"), "{:?}", cluster.notes);
    assert_eq!(fetch(&mut cluster, ONE, 0).error_code, ErrorCode::KafkaStorageError.code());
    let conn = cluster.open(ONE, 6);
    assert_eq!(try_produce(&mut cluster, ONE, conn), ErrorCode::KafkaStorageError.code());
    assert_eq!(cluster.nodes[&ONE].disk.files_of(FileKind::Segment), before, "nothing of it is removed");
    // Until its topic is deleted.
    assert_eq!(cluster.delete_topic(ONE, "t"), 0);
    cluster.assert_files_accounted_for(ONE);
    assert_eq!(cluster.nodes[&ONE].disk.files_of(FileKind::Segment), []);
}

#[test]
fn a_follower_without_a_state_that_was_away_for_long_takes_files_and_clears_the_former_away() {
    let (mut cluster, follower) = laden();
    let mut node = cluster.stop(follower);
    spoil_state(&mut node.disk, true);
    cluster.pass(Duration::from_secs(2));
    produce(&mut cluster, 300);
    cluster.start_again(follower, node);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.mark_count(follower, coverage::HEALED), 0);
    assert!(cluster.mark_count(follower, coverage::SNAPSHOT_INSTALLED) > 0);
    cluster.assert_files_accounted_for(follower);
}

#[test]
fn a_flipped_bit_is_found_before_anybody_reads_it() {
    let (mut cluster, follower) = laden();
    let mut node = cluster.stop(follower);
    let file = node.disk.files_of(FileKind::Segment)[0];
    node.disk.files.get_mut(&file).expect("it is there")[700_000] ^= 4;
    cluster.start_again(follower, node);
    cluster.pass(Duration::from_secs(2));
    has_healed(&mut cluster, follower);
}

#[test]
fn a_flipped_bit_of_an_index_is_found_before_anybody_looks_there() {
    let (mut cluster, follower) = laden();
    let mut node = cluster.stop(follower);
    let file = node.disk.files_of(FileKind::SegmentIndex)[0];
    node.disk.files.get_mut(&file).expect("it is there")[3] ^= 4;
    cluster.start_again(follower, node);
    cluster.pass(Duration::from_secs(2));
    has_healed(&mut cluster, follower);
}

#[test]
fn damage_that_is_found_after_other_damage_was_healed_heals_too() {
    let (mut cluster, follower) = laden();
    for healed in 1..=2 {
        let mut node = cluster.stop(follower);
        cluster.lose(follower);
        let segments = node.disk.files_of(FileKind::Segment);
        match healed {
            1 => drop(node.disk.files.remove(&segments[0])),
            _ => node.disk.files.get_mut(&segments[1]).expect("it is there")[700_000] ^= 4,
        }
        cluster.start_again(follower, node);
        cluster.pass(Duration::from_secs(10));
        assert_eq!(cluster.mark_count(follower, coverage::HEALED), healed, "{:?}", cluster.notes);
    }
    cluster.until_leads(follower);
    assert_eq!(cluster.read_all(cluster.leader()), 150);
}

#[test]
fn a_leader_that_lends_damaged_files_finds_out_and_another_lends() {
    let (mut cluster, follower) = laden();
    let first = cluster.leader();
    let mut behind = cluster.stop(follower);
    produce(&mut cluster, 60);
    cluster.pass(Duration::from_secs(1));
    // The scrub of this life is over.
    let file = cluster.nodes[&first].disk.files_of(FileKind::Segment)[0];
    cluster.disk(first).files.get_mut(&file).expect("it is there")[700_000] ^= 4;
    // What it has is of no use: it needs all.
    for kind in [FileKind::Segment, FileKind::SegmentIndex] {
        for file in behind.disk.files_of(kind) {
            behind.disk.files.remove(&file);
        }
    }
    cluster.start_again(follower, behind);
    cluster.pass(Duration::from_secs(2));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.mark_count(first, coverage::HEALED), 1, "{:?}", cluster.notes);
    cluster.until_leads(follower);
    assert_eq!(cluster.read_all(cluster.leader()), 210);
}
