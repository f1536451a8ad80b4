//! Transactions whose partitions or coordinators move, or are recovered.

use tidelog_client::{Operation, Reassignment, TransactionProtocol, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;

use super::recovery::RECOVER;
use super::support::{Fixture, assert_error, freeze_replica};
use crate::support::hosted::{HostedClient, produce};

const STATE: &str = "__transaction_state";

/// Moves the coordinator to these brokers, and begins a transaction with the record `open`.
fn open_transaction(fixture: &mut Fixture, coordinator: &[i32]) -> HostedClient {
    let mut producer = HostedClient::producer(&mut fixture.cluster, 11, "id", None);
    fixture.change(STATE, Reassignment::Brokers(coordinator.to_vec()));
    fixture.until("the coordinator has moved", |it| !it.is_moving());
    producer.write(&mut fixture.cluster, &["open"]);
    fixture.pass(200);
    producer
}

#[track_caller]
fn assert_log(fixture: &mut Fixture, values: &[&str], last_stable: i64) {
    fixture.pass(1_000);
    assert_eq!(fixture.read(), (values.iter().map(|value| (*value).to_owned()).collect(), last_stable));
}

fn abort_open_transaction(fixture: &mut Fixture) {
    let producer = fixture.request(call::describe_producers("t", 0)).remove(0);
    let abort = Operation::AbortProducerTransaction { topic: "t".into(), partition: 0, producer };
    fixture.client().ok(&mut fixture.cluster, abort);
}

#[test]
fn open_transaction_commits_after_its_partition_and_its_coordinator_have_moved() {
    let mut fixture = Fixture::new(3, &[1], 0);
    let mut producer = open_transaction(&mut fixture, &[2]);
    fixture.move_to(&[2]);
    fixture.change(STATE, Reassignment::Brokers(vec![3]));
    fixture.until("the moves end", |it| !it.is_moving());
    assert_log(&mut fixture, &["open"], 0);
    producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
    assert_log(&mut fixture, &["open", "commit"], 2);
}

#[test]
fn marker_that_reaches_a_removed_replica_is_sent_again() {
    let mut fixture = Fixture::new(3, &[1], 0);
    let mut producer = open_transaction(&mut fixture, &[3]);
    fixture.cluster.spoils = |envelope| {
        if envelope.from == NodeId(2) && envelope.to == NodeId(3) {
            envelope.leading.clear();
        }
    };
    fixture.move_to(&[2]);
    fixture.until("the move ends", |it| !it.is_moving() && it.replica(1).is_none());
    producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
    assert_log(&mut fixture, &["open"], 0);
    fixture.cluster.spoils = |_| {};
    assert_log(&mut fixture, &["open", "commit"], 2);
}

#[test]
fn transaction_whose_marker_was_lost_in_a_recovery_can_be_aborted() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 0);
    let mut producer = open_transaction(&mut fixture, &[4]);
    fixture.cluster.spoils = freeze_replica::<3>;
    producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
    assert_log(&mut fixture, &["open", "commit"], 2);
    let _lost = fixture.stop([1, 2]);
    fixture.cluster.spoils = |_| {};
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    assert_log(&mut fixture, &["open"], 0);
    abort_open_transaction(&mut fixture);
    assert_log(&mut fixture, &["open", "abort"], 2);
}

#[test]
fn next_transaction_aborts_the_one_whose_marker_was_lost_instead_of_joining_it() {
    for protocol in [TransactionProtocol::V1, TransactionProtocol::V2] {
        let mut fixture = Fixture::new(5, &[1, 2, 3], 0);
        let mut producer = HostedClient::producer(&mut fixture.cluster, 11, "id", Some(protocol));
        fixture.change(STATE, Reassignment::Brokers(vec![4]));
        fixture.until("the coordinator has moved", |it| !it.is_moving());
        producer.write(&mut fixture.cluster, &["first"]);
        fixture.pass(200);
        fixture.cluster.spoils = freeze_replica::<3>;
        producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
        assert_log(&mut fixture, &["first", "commit"], 2);
        let _lost = fixture.stop([1, 2]);
        fixture.cluster.spoils = |_| {};
        assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
        producer.write(&mut fixture.cluster, &["second"]);
        producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
        assert_log(&mut fixture, &["first", "abort", "second", "commit"], 4);
    }
}

#[test]
fn transaction_that_is_ongoing_during_a_recovery_can_continue() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 0);
    let mut producer = open_transaction(&mut fixture, &[4]);
    let _lost = fixture.stop([1, 2]);
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    producer.ok(&mut fixture.cluster, produce("t", 0, "more"));
    producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
    assert_log(&mut fixture, &["open", "more", "commit"], 3);
}

#[test]
fn transaction_that_a_recovered_coordinator_has_lost_can_be_aborted() {
    let mut fixture = Fixture::new(3, &[1], 0);
    open_transaction(&mut fixture, &[3]);
    let _lost = fixture.stop([3]);
    let election = tidelog_client::Election::Unclean { is_dry_run: false, may_be_empty: true };
    assert_error(&fixture.request(call::elect(election, None))[0], ErrorCode::None, "");
    abort_open_transaction(&mut fixture);
    let mut producer = HostedClient::producer(&mut fixture.cluster, 12, "id", None);
    producer.write(&mut fixture.cluster, &["next"]);
    producer.ok(&mut fixture.cluster, Operation::CommitTransaction);
    assert_log(&mut fixture, &["open", "abort", "next", "commit"], 4);
}
