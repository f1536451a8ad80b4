//! Leader changes, restarts, moves, full disks and deleted topics.

use tidelog_client::{Election, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::hosted::HostedClient;
use crate::support::requests::{batch, body_of, produce};

/// Leaves records 0 and 1 accepted, 2 available after one delivery, and 3 with the member `a`.
fn deliver_some(queue: &mut Queue) -> Member {
    queue.append(&[4]);
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 4, &[]), "0-3x1");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 2, &[ACCEPT, ACCEPT, RELEASE])]), "");
    member
}

/// Asserts that the current leader has the state of [`deliver_some`], and lets the lock expire.
#[track_caller]
fn assert_state_survived(queue: &mut Queue) {
    let mut member = queue.member("b");
    assert_eq!(queue.wait(&mut member, 1, &[]), "2-2x2");
    assert_eq!(queue.acknowledge(&mut member, &[(3, 3, &[ACCEPT])]), "INVALID_RECORD_STATE");
    assert_eq!(queue.acknowledge(&mut member, &[(2, 2, &[ACCEPT])]), "");
    queue.pass(LOCK_MS + 100);
    assert_eq!(queue.wait(&mut member, 1, &[]), "3-3x2");
}

/// Writes so much that the replicas take a checkpoint, and that a new one needs a snapshot.
pub(super) fn fill(queue: &mut Queue) {
    (0..100).for_each(|_| queue.append_values("t", &[&"x".repeat(1_000)], 1));
    queue.pass(200);
}

fn move_to(queue: &mut Queue, brokers: &[i32]) {
    move_topic(queue, "t", brokers);
}

pub(super) fn move_topic(queue: &mut Queue, name: &str, brokers: &[i32]) {
    let partition = ReassignablePartition { replicas: Some(brokers.to_vec()), ..Default::default() };
    let topic = ReassignableTopic { name: name.into(), partitions: vec![partition] };
    queue.request("t", 1, AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() });
    queue.pass(2_000);
}

#[test]
fn locks_and_delivery_counts_survive_a_leader_change() {
    let mut queue = Queue::new(3, |_| {});
    let member = deliver_some(&mut queue);
    queue.cluster.stop(member.node);
    queue.cluster.lose(member.node);
    assert_state_survived(&mut queue);
}

#[test]
fn member_acknowledges_at_the_new_leader_and_old_locks_do_not_stop_the_group() {
    let mut queue = Queue::with_lock_limit(3, 2);
    queue.append(&[2, 2]);
    let mut old = queue.member("a");
    assert_eq!([queue.fetch(&mut old, 9, &[]), queue.wait(&mut old, 9, &[])], ["0-1x1", "pending"]);
    queue.cluster.cut_off.insert(old.node);
    let mut new = queue.member("a");
    assert_eq!(queue.fetch(&mut new, 9, &[]), "2-3x1");
    assert_eq!(queue.acknowledge(&mut new, &[(0, 3, &[ACCEPT])]), "");
    queue.pass(1_000);
    assert_eq!(queue.response(&old), "NOT_LEADER_OR_FOLLOWER");
    queue.cluster.cut_off.clear();
    queue.pass(500);
    let request = old.fetch(1, &[]);
    queue.send(&old, request);
    let response = body_of!(ShareFetch, queue.cluster.take_response(old.conn).expect("a follower responds at once"));
    assert_eq!(response.responses[0].partitions[0].current_leader.leader_id, new.node.0.cast_signed());
    assert_eq!(response.node_endpoints[0].host, format!("host{}", new.node));
}

#[test]
fn deposed_leader_neither_delivers_nor_renews() {
    let mut queue = Queue::new(3, |_| {});
    let mut holder = deliver_some(&mut queue);
    let mut other = queue.member("c");
    queue.cluster.cut_off.insert(holder.node);
    assert_eq!([queue.acknowledge(&mut holder, &[(3, 3, &[RENEW])]), queue.wait(&mut other, 1, &[])], ["pending"; 2]);
    queue.pass(1_000);
    assert_eq!([queue.response(&holder), queue.response(&other)], ["NOT_LEADER_OR_FOLLOWER"; 2]);
    assert_state_survived(&mut queue);
}

#[test]
fn state_survives_a_restart_with_and_without_a_checkpoint() {
    for has_checkpoint in [false, true] {
        let mut queue = Queue::new(1, |_| {});
        deliver_some(&mut queue);
        if has_checkpoint {
            fill(&mut queue);
            assert!(queue.cluster.nodes[&NodeId(1)].broker.status().groups.iter().any(|it| it.checkpoint.0 > 50));
        }
        queue.cluster.restart(NodeId(1));
        assert_state_survived(&mut queue);
    }
}

#[test]
fn state_moves_with_its_partition() {
    let mut queue = Queue::new(3, |_| {});
    move_to(&mut queue, &[1]);
    deliver_some(&mut queue);
    queue.cluster.checks_invariants = false;
    fill(&mut queue);
    queue.cluster.checks_invariants = true;
    queue.cluster.copies.clear();
    move_to(&mut queue, &[2]);
    assert_eq!(queue.leader("t"), NodeId(2));
    assert!(!queue.cluster.copies.is_empty(), "the new replica received a snapshot");
    assert_state_survived(&mut queue);
}

/// Returns a queue with one record, whose partition has lost the group's state in a forced recovery.
fn recovered_without_state() -> Queue {
    let mut queue = Queue::new(3, |cluster| cluster.settings.broker_session_timeout = Duration::from_secs(1));
    move_to(&mut queue, &[3]);
    deliver_some(&mut queue);
    queue.cluster.stop(NodeId(3));
    queue.cluster.lose(NodeId(3));
    queue.pass(3_000);
    let election = Election::Unclean { is_dry_run: false, may_be_empty: true };
    let mut client = HostedClient::new(&mut queue.cluster, 100);
    let results = client.request(&mut queue.cluster, call::elect(election, Some(vec![("t".to_owned(), 0)])));
    assert_eq!(results[0].error, OK, "{results:?}");
    queue.append(&[1]);
    queue
}

#[test]
fn group_starts_again_after_a_forced_recovery_has_lost_its_state() {
    let mut queue = recovered_without_state();
    let mut member = queue.member("b");
    assert_eq!(queue.fetch(&mut member, 1, &[]), "pending");
    queue.pass(2_100);
    assert_eq!([queue.response(&member), queue.fetch(&mut member, 1, &[])], ["NOT_LEADER_OR_FOLLOWER", "0-0x1"]);
}

#[test]
fn lost_state_is_initialized_again_if_the_client_times_out_first() {
    let mut queue = recovered_without_state();
    let mut member = queue.member("b");
    assert_eq!(queue.fetch(&mut member, 1, &[]), "pending");
    queue.pass(1_000);
    queue.disconnect(&member);
    queue.pass(1_000);
    let mut member = queue.member("b");
    assert_eq!(queue.fetch(&mut member, 1, &[]), "0-0x1");
}

/// KAFKA-19476: a lock that expired during a failed acknowledgement was never released.
#[test]
fn full_disk_stops_members_until_there_is_space() {
    let mut queue = Queue::new(1, |_| {});
    let mut member = deliver_some(&mut queue);
    queue.cluster.disk(member.node).full = true;
    let is_full = (0..500).any(|_| {
        let request = produce("u", batch(None, &[&"x".repeat(2_000)], 1));
        body_of!(Produce, queue.request("u", 9, request)).responses[0].partition_responses[0].error_code != 0
    });
    assert!(is_full);
    let errors = (0..2_000).map(|_| queue.acknowledge(&mut member, &[(3, 3, &[RENEW])])).find(|it| !it.is_empty());
    assert_eq!(errors.as_deref(), Some("KAFKA_STORAGE_ERROR"));
    queue.pass(100);
    assert_eq!(queue.wait(&mut member, 1, &[(3, 3, &[ACCEPT])]), "ack:KAFKA_STORAGE_ERROR KAFKA_STORAGE_ERROR");
    queue.pass(LOCK_MS + 100);
    queue.cluster.disk(member.node).full = false;
    queue.pass(2_000);
    assert_eq!(queue.wait(&mut member, 2, &[]), "2-3x2");
}

#[test]
fn deletion_of_the_topic_ends_waiting_fetches() {
    let mut queue = Queue::with_batches(&[1]);
    let mut member = queue.member("a");
    assert_eq!([queue.fetch(&mut member, 1, &[]), queue.wait(&mut member, 1, &[])], ["0-0x1", "pending"]);
    let conn = queue.cluster.connect_to(member.node);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1_000, ..Default::default() };
    queue.cluster.send(member.node, conn, 5, &request.into());
    assert_eq!(queue.response(&member), "UNKNOWN_TOPIC_ID");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 0, &[ACCEPT])]), "UNKNOWN_TOPIC_ID");
}
