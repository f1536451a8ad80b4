//! Failovers, lost messages, delayed requests, deleted topics and full disks.

use tidelog_broker::peer_protocol::CoordinatorMessage;
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::AddOffsetsToTxnRequest;

use super::offsets::commit_request;
use super::support::{Fixture, OK, Producer, STATE, TIMEOUT_MS, init_request};
use crate::support::peers::broken_link;
use crate::support::requests::{batch, body_of, delete_request, error_of, produce};

/// Three brokers, and a producer that has written to a topic whose leader is not the coordinator.
fn with_remote_partition() -> (Fixture, Producer, &'static str) {
    let mut fixture = Fixture::new(3, |_| {});
    let coordinator = fixture.leader(STATE);
    let topic = ["t", "u"].into_iter().find(|topic| fixture.leader(topic) != coordinator).unwrap();
    let producer = fixture.init("a", false);
    fixture.write(producer, topic, 0, "1");
    (fixture, producer, topic)
}

#[test]
fn transaction_commits_across_a_broken_link() {
    let (mut fixture, producer, topic) = with_remote_partition();
    let ends = [fixture.leader(STATE), fixture.leader(topic)];
    fixture.cluster.loses = broken_link(ends[0], ends[1]);
    fixture.end(producer, true).unwrap();
    fixture.pass(4_000);
    assert_eq!([fixture.leader(STATE), fixture.leader(topic)], ends);
    assert_eq!([fixture.log(topic), fixture.state("a")], ["1 commit", "CompleteCommit"]);
    fixture.write(producer, topic, 1, "2");
}

#[test]
fn new_coordinator_finishes_a_prepared_commit() {
    let (mut fixture, producer, topic) = with_remote_partition();
    fixture.cluster.spoils =
        |envelope| envelope.coordinator_messages.retain(|it| !CoordinatorMessage::is_marker_request(it));
    fixture.end(producer, true).unwrap();
    assert_eq!([fixture.log(topic), fixture.state("a")], ["| 1", "PrepareCommit"]);
    assert_eq!(fixture.add(producer, &[topic]), [ConcurrentTransactions]);
    let coordinator = fixture.leader(STATE);
    fixture.cluster.stop(coordinator);
    fixture.cluster.spoils = |_| {};
    assert_eq!(fixture.end(producer, true), Ok(producer));
    fixture.pass(1_000);
    assert_eq!([fixture.log(topic), fixture.state("a")], ["1 commit", "CompleteCommit"]);
}

#[test]
fn transaction_that_is_begun_and_aborted_in_one_write_gets_its_markers() {
    let (mut fixture, producer, topic) = with_remote_partition();
    fixture.cluster.spoils =
        |envelope| envelope.coordinator_messages.retain(|it| !CoordinatorMessage::is_marker_request(it));
    let next = fixture.end(Producer { v2: true, ..producer }, true).unwrap();
    // Both requests wait at the coordinator until the first transaction is complete.
    let (leader, coordinator) = (fixture.leader(topic), fixture.leader(STATE));
    let conn = fixture.cluster.connect_to(leader);
    fixture.cluster.send(leader, conn, 12, &next.produce_request(topic, 0, "2").into());
    fixture.pass(20);
    let conn = fixture.cluster.connect_to(coordinator);
    fixture.cluster.send(coordinator, conn, 5, &init_request("a", Option::None, TIMEOUT_MS).into());
    fixture.pass(20);
    fixture.cluster.spoils = |_| {};
    fixture.pass(1_000);
    // The abort marker arrives before the verification's response, so the batch cannot open the transaction.
    assert_eq!([fixture.log(topic), fixture.state("a")], ["1 commit", "Empty"]);
}

#[test]
fn duplicated_messages_have_no_effect() {
    let (mut fixture, producer, topic) = with_remote_partition();
    fixture.cluster.spoils = |envelope| envelope.coordinator_messages.extend(envelope.coordinator_messages.clone());
    fixture.end(producer, true).unwrap();
    fixture.write(producer, topic, 1, "2");
    assert_eq!(fixture.log(topic), "1 commit | 2");
}

#[test]
fn failover_does_not_prolong_a_transaction() {
    let (mut fixture, _, topic) = with_remote_partition();
    fixture.pass(6_000);
    let coordinator = fixture.leader(STATE);
    fixture.cluster.stop(coordinator);
    fixture.pass(3_500);
    assert_eq!(fixture.log(topic), "| 1");
    fixture.pass(700);
    assert_eq!(fixture.log(topic), "1 abort");
}

#[test]
fn deposed_coordinator_does_not_confirm_a_commit() {
    let (mut fixture, producer, _) = with_remote_partition();
    fixture.end(producer, true).unwrap();
    let deposed = fixture.leader(STATE);
    fixture.cluster.cut_off.insert(deposed);
    let response = body_of!(EndTxn, fixture.cluster.request(deposed, 3, producer.end_request(true)));
    assert!([NotCoordinator, CoordinatorNotAvailable].contains(&error_of(response.error_code)), "{response:?}");
}

/// Sends TxnOffsetCommit on a connection to broker 1.
fn commit_on(fixture: &mut Fixture, conn: ConnId, version: i16, producer: Producer, offset: i64) -> ErrorCode {
    let response = fixture.cluster.ask(NodeId(1), conn, version, commit_request(producer, offset));
    error_of(body_of!(TxnOffsetCommit, response).topics[0].partitions[0].error_code)
}

/// Sends InitProducerId for the id `a` on a connection to broker 1.
fn init_on(fixture: &mut Fixture, conn: ConnId) -> Result<Producer, ErrorCode> {
    let response =
        body_of!(InitProducerId, fixture.cluster.ask(NodeId(1), conn, 1, init_request("a", Option::None, TIMEOUT_MS)));
    let producer = Producer { name: "a", id: response.producer_id, epoch: response.producer_epoch, v2: false };
    if response.error_code == 0 { Ok(producer) } else { Err(error_of(response.error_code)) }
}

#[test]
fn standby_takes_over_on_its_older_connection() {
    let mut fixture = Fixture::single();
    let node = NodeId(1);
    let [standby_conn, abandoned] = [(); 2].map(|()| fixture.cluster.connect_to(node));
    let active = fixture.init("a", false);
    fixture.add_offsets(active);
    assert_eq!(fixture.send_offsets(1, commit_request(active, 1)), OK);
    fixture.end(active, true).unwrap();

    assert_eq!(init_on(&mut fixture, standby_conn).err(), Some(ConcurrentTransactions));
    let standby = init_on(&mut fixture, standby_conn).unwrap();
    assert_eq!(init_on(&mut fixture, abandoned).err(), Some(ConcurrentTransactions), "it does not fence the standby");
    let add = AddOffsetsToTxnRequest {
        transactional_id: "a".into(),
        group_id: "g".into(),
        producer_id: standby.id,
        producer_epoch: standby.epoch,
    };
    assert_eq!(body_of!(AddOffsetsToTxn, fixture.cluster.ask(node, standby_conn, 1, add)).error_code, 0);
    assert_eq!(commit_on(&mut fixture, standby_conn, 1, standby, 2), UnknownTopicOrPartition);
    assert_eq!(commit_on(&mut fixture, standby_conn, 1, standby, 2), OK);
    assert_eq!(body_of!(EndTxn, fixture.cluster.ask(node, standby_conn, 1, standby.end_request(true))).error_code, 0);
    fixture.pass(100);
    assert_eq!(fixture.committed(true), Ok(2));
}

#[test]
fn delayed_retry_is_refused_once_the_client_has_used_another_connection() {
    let mut fixture = Fixture::single();
    let old = fixture.cluster.connect_to(NodeId(1));
    fixture.init("a", false);
    assert_eq!(init_on(&mut fixture, old).err(), Some(ConcurrentTransactions));
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "x");
    assert_eq!(init_on(&mut fixture, old).err(), Some(ConcurrentTransactions));
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.log("t"), "x commit");
}

#[test]
fn delayed_requests_do_not_affect_a_later_transaction() {
    let mut fixture = Fixture::single();
    let (node, producer) = (NodeId(1), fixture.init("a", false));
    let [first, second, third] = [(); 3].map(|()| fixture.cluster.connect_to(node));
    for (sequence, offset) in [(0, 1), (1, 2)] {
        fixture.write(producer, "t", sequence, "x");
        fixture.add_offsets(producer);
        assert_eq!(fixture.send_offsets(3, commit_request(producer, offset)), OK);
        if sequence == 0 {
            fixture.end(producer, true).unwrap();
        }
    }
    fixture.cluster.send(node, first, 3, &producer.end_request(true).into());
    assert!(fixture.cluster.answers.is_empty(), "the connection is closed");
    assert_eq!(commit_on(&mut fixture, second, 3, producer, 1), CoordinatorLoadInProgress);
    assert_eq!(init_on(&mut fixture, third).err(), Some(ConcurrentTransactions));
    assert_eq!(fixture.log("t"), "x commit | x");
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.committed(true), Ok(2));
}

#[test]
fn end_on_a_connection_that_is_older_than_the_coordinator_is_refused() {
    let (mut fixture, producer, topic) = with_remote_partition();
    let coordinator = fixture.leader(STATE);
    let others = [1, 2, 3].map(NodeId).into_iter().filter(|node| *node != coordinator);
    let old: Vec<_> = others.map(|node| (node, fixture.cluster.connect_to(node))).collect();
    fixture.cluster.stop(coordinator);
    let successor = fixture.leader(STATE);
    let (_, conn) = old.into_iter().find(|(node, _)| *node == successor).unwrap();
    fixture.cluster.send(successor, conn, 3, &producer.end_request(true).into());
    fixture.pass(500);
    assert_eq!((fixture.cluster.answers.len(), fixture.log(topic)), (0, "| 1".into()));
}

#[test]
fn commit_on_an_older_connection_is_accepted_only_if_that_has_written_to_the_transaction() {
    for is_delayed in [false, true] {
        let mut fixture = Fixture::new(3, |_| {});
        let coordinator = fixture.leader(STATE);
        let others = Vec::from_iter([1, 2, 3].map(NodeId).into_iter().filter(|node| *node != coordinator));
        ["v", "w", "x", "y"].into_iter().for_each(|topic| fixture.create(topic));
        fixture.pass(1_000);
        let producer = fixture.init("a", false);
        let mut connections = Vec::new();
        for node in others {
            let topic = ["t", "u", "v", "w", "x", "y"].into_iter().find(|it| fixture.leader(it) == node).unwrap();
            assert_eq!(fixture.add(producer, &[topic]), [OK]);
            let conn = fixture.cluster.connect_to(node);
            fixture.cluster.ask(node, conn, 7, producer.produce_request(topic, 0, "1"));
            connections.push((node, conn, topic));
        }
        if is_delayed {
            fixture.end(producer, true).unwrap();
            for &(node, conn, topic) in &connections {
                fixture.write(producer, topic, 1, "2");
                // A delayed duplicate does not make its connection current.
                fixture.cluster.ask(node, conn, 7, producer.produce_request(topic, 0, "1"));
            }
        }
        fixture.cluster.stop(coordinator);
        let successor = fixture.leader(STATE);
        let (_, conn, topic) = connections.into_iter().find(|(node, ..)| *node == successor).unwrap();
        fixture.cluster.send(successor, conn, 1, &producer.end_request(true).into());
        fixture.pass(500);
        assert_eq!(fixture.log(topic), if is_delayed { "1 commit | 2" } else { "1 commit" });
    }
}

#[test]
fn transaction_completes_although_its_topic_was_recreated() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "1");
    fixture.write(producer, "u", 0, "2");
    fixture.request("u", 4, delete_request("t"));
    fixture.create("t");
    assert_eq!(fixture.produce(producer, "t", 1, "3"), InvalidTxnState, "the new topic was not added");
    fixture.end(producer, true).unwrap();
    assert_eq!([fixture.log("t"), fixture.log("u"), fixture.state("a")], ["", "2 commit", "CompleteCommit"]);
}

#[test]
fn open_transaction_survives_a_restart() {
    for checkpoint_bytes in [1, u64::MAX] {
        let mut fixture = Fixture::new(1, |cluster| cluster.settings.checkpoint_bytes = checkpoint_bytes);
        let producer = fixture.init("a", true);
        fixture.write(producer, "t", 0, "1");
        fixture.pass(200);
        fixture.cluster.restart(NodeId(1));
        fixture.write(producer, "t", 1, "2");
        assert_eq!(fixture.log("t"), "| 1 2");
        fixture.end(producer, true).unwrap();
        assert_eq!(fixture.log("t"), "1 2 commit");
    }
}

#[test]
fn on_a_full_disk_transactions_end_but_do_not_begin() {
    let mut fixture = Fixture::single();
    let (committer, idler) = (fixture.init("a", false), fixture.init("b", true));
    fixture.write(committer, "t", 0, "1");
    fixture.write(idler, "t", 0, "2");
    fixture.cluster.disk(NodeId(1)).full = true;
    let filler = "x".repeat(4_000);
    let is_rejected = (0..500).any(|_| {
        let response = body_of!(Produce, fixture.request("u", 9, produce("u", batch(Option::None, &[&filler], 1))));
        let is_full = fixture.add(committer, &["u"]) == [CoordinatorNotAvailable];
        response.responses[0].partition_responses[0].error_code != 0 || is_full
    });
    assert!(is_rejected);
    fixture.end(committer, true).unwrap();
    fixture.pass(11_000);
    assert_eq!(
        [fixture.log("t"), fixture.state("a"), fixture.state("b")],
        ["1 2 commit abort", "CompleteCommit", "CompleteAbort"]
    );
    assert_eq!(fixture.add(committer, &["t"]), [CoordinatorNotAvailable]);
}
