//! A topic is deleted and made again while idempotent producers live: they go on with their next sequence. All other producers
//! begin at zero, and gaps are seen as ever.

use tidelog_broker::coverage;
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::limits::{BATCHES_BEHIND_MAX, BEGINNERS_HELD_MAX};
use tidelog_protocol::time::Duration;

use crate::support::requests::batch;
use crate::support::test_cluster::{ONE, TestCluster};

const NONE: i16 = 0;
const EARLY: i16 = ErrorCode::OutOfOrderSequenceNumber.code();
const UNKNOWN: i16 = ErrorCode::UnknownTopicOrPartition.code();

fn create(cluster: &mut TestCluster) {
    let replicas = cluster.nodes.len() as i16;
    let conn = cluster.connect_to(ONE);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, replicas), &[]), 0);
    cluster.pass(Duration::from_secs(1));
}

fn delete(cluster: &mut TestCluster) {
    assert_eq!(cluster.delete_topic(ONE, "t"), 0);
    cluster.pass(Duration::from_secs(1));
}

/// Sends one record, on a connection.
fn send_on(cluster: &mut TestCluster, node: NodeId, conn: ConnId, producer: i64, sequence: i32) -> (i16, i64) {
    let answer = cluster.produce(node, conn, "t", batch(Some((producer, 0, sequence)), &["x"], 1));
    (answer.error_code, answer.base_offset)
}

/// Sends one record to the leader, on a connection of its own.
fn send(cluster: &mut TestCluster, producer: i64, sequence: i32) -> (i16, i64) {
    let leader = cluster.leader();
    let conn = cluster.connect_to(leader);
    send_on(cluster, leader, conn, producer, sequence)
}

/// Some brokers, and a producer that wrote three records into a topic that was deleted and made again since.
fn outlived(brokers: u32) -> (TestCluster, i64) {
    let mut cluster = TestCluster::new(brokers);
    let id = cluster.new_producer_id(ONE);
    create(&mut cluster);
    for sequence in 0..3 {
        assert_eq!(send(&mut cluster, id, sequence), (NONE, i64::from(sequence)));
    }
    delete(&mut cluster);
    create(&mut cluster);
    (cluster, id)
}

#[test]
fn a_producer_goes_on_where_it_was() {
    let (mut cluster, id) = outlived(1);
    assert_eq!(send(&mut cluster, id, 3), (NONE, 0));
    assert_eq!(send(&mut cluster, id, 4), (NONE, 1));
    assert_eq!(send(&mut cluster, id, 6).0, EARLY, "now it is known, and a gap is a gap");
    assert_eq!(send(&mut cluster, id, 3), (NONE, 0), "and what is sent twice is in the log once");
}

#[test]
fn once_more_and_after_restarts() {
    let (mut cluster, id) = outlived(1);
    assert_eq!(send(&mut cluster, id, 3), (NONE, 0));
    let silent = cluster.new_producer_id(ONE);
    delete(&mut cluster);
    create(&mut cluster);
    cluster.restart(ONE);
    cluster.ready();
    // One begins before the next restart, and is applied again then; the other begins after it.
    assert_eq!(send(&mut cluster, id, 4), (NONE, 0));
    cluster.restart(ONE);
    cluster.ready();
    assert_eq!(send(&mut cluster, id, 5), (NONE, 1));
    assert_eq!(send(&mut cluster, silent, 100), (NONE, 2));
}

#[test]
fn whoever_is_younger_than_the_deletion_begins_at_zero() {
    let mut cluster = TestCluster::new(1);
    let id = cluster.new_producer_id(ONE);
    create(&mut cluster);
    assert_eq!(send(&mut cluster, id, 1).0, EARLY, "the topic has no predecessor, although the producer is older");
    delete(&mut cluster);
    // Another life of the broker gives out ids of another block.
    cluster.restart(ONE);
    cluster.ready();
    let younger = cluster.new_producer_id(ONE);
    create(&mut cluster);
    assert!(younger / 1_000 > id / 1_000);
    assert_eq!(
        send(&mut cluster, younger, 1).0,
        EARLY,
        "it is older than the topic, and never wrote to its predecessor"
    );
    assert_eq!(send(&mut cluster, younger, 0), (NONE, 0));
    assert_eq!(send(&mut cluster, id, 1), (NONE, 1));
}

#[test]
fn every_replica_knows_who_may_go_on() {
    let (mut cluster, id) = outlived(3);
    let others: Vec<i64> = (0..3).map(|_| cluster.new_producer_id(ONE)).collect();
    delete(&mut cluster);
    create(&mut cluster);
    for (nth, node) in (1..=3).map(NodeId).enumerate() {
        cluster.until_leads(node);
        assert_eq!(send(&mut cluster, others[nth], 50), (NONE, nth as i64), "broker {node:?}");
    }
    cluster.pass(Duration::from_secs(1));
    let digests: Vec<u64> = (1..=3).map(|node| cluster.partition(NodeId(node)).digest).collect();
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{digests:?}");
    assert_eq!(send(&mut cluster, id, 3), (NONE, 3));
}

#[test]
fn a_replica_that_copies_its_files_knows_it_too() {
    let (mut cluster, id) = outlived(3);
    let first = cluster.leader();
    let away = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    let test_node = cluster.nodes.remove(&away).expect("it lives");
    let conn = cluster.open(first, 5_000);
    for _ in 0..80 {
        assert_eq!(cluster.produce(first, conn, "t", batch(None, &[&"x".repeat(3_000)], 1)).error_code, NONE);
    }
    cluster.start(away, test_node.disk, test_node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.marks.get(&(away, coverage::SNAPSHOT_INSTALLED)), Some(&1));
    // It applies the entry after the copy, as the others do.
    assert_eq!(send(&mut cluster, id, 3).0, NONE);
    cluster.pass(Duration::from_secs(1));
    let digests: Vec<u64> = (1..=3).map(|node| cluster.partition(NodeId(node)).digest).collect();
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{digests:?}");
}

#[test]
fn what_follows_a_batch_that_found_no_topic_is_to_be_sent_again_with_it() {
    let (mut cluster, id) = outlived(1);
    delete(&mut cluster);
    let conn = cluster.open(ONE, 3);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 3).0, UNKNOWN);
    create(&mut cluster);
    // They were on their way already. The partition knows nothing of their producer, and would take either for the first.
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 4).0, UNKNOWN);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 5).0, UNKNOWN);
    for sequence in 3..6 {
        assert_eq!(send_on(&mut cluster, ONE, conn, id, sequence), (NONE, i64::from(sequence) - 3));
    }
}

#[test]
fn however_many_were_turned_away_before_it() {
    let (mut cluster, id) = outlived(1);
    delete(&mut cluster);
    let conn = cluster.open(ONE, 3);
    // More than can be behind the first: its producer sent that again elsewhere, maybe. What is turned away counts by itself.
    for sequence in 3..9 {
        assert_eq!(send_on(&mut cluster, ONE, conn, id, sequence).0, UNKNOWN);
    }
    create(&mut cluster);
    for sequence in 9..13 {
        assert_eq!(send_on(&mut cluster, ONE, conn, id, sequence).0, UNKNOWN);
    }
    for sequence in 5..13 {
        assert_eq!(send_on(&mut cluster, ONE, conn, id, sequence), (NONE, i64::from(sequence) - 5));
    }
}

#[test]
fn who_never_sends_again_is_let_through_at_last() {
    let (mut cluster, id) = outlived(1);
    delete(&mut cluster);
    let conn = cluster.open(ONE, 3);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 3).0, UNKNOWN);
    create(&mut cluster);
    let told: Vec<i16> = (4..30).map(|sequence| send_on(&mut cluster, ONE, conn, id, sequence).0).collect();
    let held = told.iter().take_while(|code| **code == UNKNOWN).count();
    assert_eq!(held, BEGINNERS_HELD_MAX);
    assert!(told[held..].iter().all(|code| *code == NONE), "{told:?}");
}

#[test]
fn who_passes_over_what_found_no_topic_begins_with_the_next() {
    let (mut cluster, id) = outlived(1);
    delete(&mut cluster);
    let conn = cluster.open(ONE, 3);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 3).0, UNKNOWN);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 4).0, UNKNOWN);
    create(&mut cluster);
    // It has heard of both, and has given the first up.
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 4), (NONE, 0));
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 3).0, EARLY);
}

/// The partition sees that gap by itself, and with so many batches under way the producer has heard of the first refusal.
#[test]
fn who_may_not_begin_anywhere_is_not_held_back_but_told_of_its_gap() {
    let mut cluster = TestCluster::new(1);
    let (id, conn) = (cluster.new_producer_id(ONE), cluster.open(ONE, 3));
    let in_flight = 1 + BATCHES_BEHIND_MAX as i32;
    for sequence in 0..in_flight {
        assert_eq!(send_on(&mut cluster, ONE, conn, id, sequence).0, UNKNOWN);
    }
    create(&mut cluster);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, in_flight).0, EARLY);
}

#[test]
fn an_heir_that_begins_at_zero_keeps_its_order_too() {
    let (mut cluster, id) = outlived(1);
    delete(&mut cluster);
    let conn = cluster.open(ONE, 3);
    assert_eq!(send_on(&mut cluster, ONE, conn, id, 0).0, UNKNOWN);
    create(&mut cluster);
    let told = [1, 0, 1].map(|sequence| send_on(&mut cluster, ONE, conn, id, sequence).0);
    assert_eq!(told, [UNKNOWN, NONE, NONE]);
}
