//! Consumers of a partition whose forced recovery has lost records that they had read (KIP-320).

use tidelog_client::{
    Assignment, Failure, GroupConfig, GroupMetadata, GroupProtocol, OffsetSpec, OffsetToCommit, Operation,
    Reassignment, call,
};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::recovery::RECOVER;
use super::support::{Fixture, assert_error, freeze_replica};
use crate::support::hosted::HostedClient;

const WARNING: &str = "t-0 was truncated, and has lost its records at offsets 2 to 4; continuing at offset 2";

/// Writes five records, of which broker 3 has only two. The coordinators are on broker 4.
fn lagging() -> Fixture {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 2);
    HostedClient::producer(&mut fixture.cluster, 1, "p", None);
    fixture.request(call::group_positions("g"));
    for topic in ["__consumer_offsets", "__transaction_state"] {
        fixture.change(topic, Reassignment::Brokers(vec![4]));
        fixture.until("the coordinator has moved", |it| it.moves().running.is_empty());
    }
    fixture.cluster.spoils = freeze_replica::<3>;
    fixture.write(3);
    fixture
}

/// Recovers the partition on broker 3, and writes new records.
fn recover(fixture: &mut Fixture, records: usize) {
    let _lost = fixture.stop([1, 2]);
    fixture.cluster.spoils = |_| {};
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    fixture.written.truncate(2);
    fixture.write(records);
}

fn at(from: OffsetSpec) -> Assignment {
    Assignment { topic: "t".to_owned(), partition: 0, from }
}

fn member(fixture: &mut Fixture, protocol: GroupProtocol) -> HostedClient {
    let mut consumer = fixture.client();
    let group = GroupConfig { reset: OffsetSpec::Earliest, ..GroupConfig::new("g") };
    consumer.ok(&mut fixture.cluster, protocol.subscribe(vec!["t".to_owned()], group));
    consumer
}

fn poll(fixture: &mut Fixture, consumer: &mut HostedClient) -> Vec<i64> {
    let polled = consumer.request(&mut fixture.cluster, call::poll(100, Duration::from_secs(10)));
    polled.records.iter().map(|record| record.offset.0).collect()
}

fn warnings(consumer: &mut HostedClient) -> Vec<String> {
    consumer.client.take_truncations().iter().map(|it| it.warning()).collect()
}

#[test]
fn assigned_consumer_fails_until_it_seeks() {
    let mut fixture = lagging();
    let mut consumer = fixture.client();
    consumer.request(&mut fixture.cluster, call::assign(vec![at(OffsetSpec::Earliest)]));
    assert_eq!(poll(&mut fixture, &mut consumer), [0, 1, 2, 3, 4]);
    recover(&mut fixture, 4);
    for _ in 0..2 {
        let result = consumer.run(&mut fixture.cluster, call::poll(100, Duration::from_secs(10)).into_operation());
        assert!(matches!(result, Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. })), "{result:?}");
        assert_eq!(consumer.client.truncation("t", 0).map(|it| it.diverges_at), Some(Offset(2)));
        consumer.request(&mut fixture.cluster, call::assign(vec![at(OffsetSpec::Offset(Offset(5)))]));
    }
    consumer.request(&mut fixture.cluster, call::seek(at(OffsetSpec::Offset(Offset(2)))));
    assert_eq!(poll(&mut fixture, &mut consumer), [2, 3, 4, 5]);
}

#[test]
fn consumer_that_has_read_no_record_continues_where_the_log_diverges() {
    for from in [OffsetSpec::Latest, OffsetSpec::Offset(Offset(5))] {
        let mut fixture = lagging();
        let mut consumer = fixture.client();
        consumer.client.continue_after_truncation();
        consumer.request(&mut fixture.cluster, call::assign(vec![at(from)]));
        assert!(poll(&mut fixture, &mut consumer).is_empty());
        recover(&mut fixture, 4);
        assert_eq!(poll(&mut fixture, &mut consumer), [2, 3, 4, 5]);
        assert_eq!(warnings(&mut consumer), [WARNING]);
    }
}

#[test]
fn group_resumes_where_the_log_diverges() {
    for (protocol, records) in [(GroupProtocol::Classic, 4), (GroupProtocol::Consumer, 1)] {
        let mut fixture = lagging();
        let mut consumer = member(&mut fixture, protocol);
        assert_eq!(poll(&mut fixture, &mut consumer), [0, 1, 2, 3, 4]);
        consumer.request(&mut fixture.cluster, call::commit(None));
        consumer.ok(&mut fixture.cluster, Operation::Unsubscribe { for_good: true });
        recover(&mut fixture, records);
        let mut consumer = member(&mut fixture, protocol);
        assert_eq!(poll(&mut fixture, &mut consumer), Vec::from_iter(2..2 + records as i64));
        assert_eq!(warnings(&mut consumer), [WARNING]);
    }
}

#[test]
fn transaction_commits_the_leader_epoch() {
    let mut fixture = lagging();
    let mut client = HostedClient::producer(&mut fixture.cluster, 2, "p", None);
    client.request(&mut fixture.cluster, call::assign(vec![at(OffsetSpec::Earliest)]));
    assert_eq!(poll(&mut fixture, &mut client), [0, 1, 2, 3, 4]);
    let offsets =
        vec![OffsetToCommit { topic: "t".to_owned(), topic_id: TopicId::ZERO, partition: 0, next: Offset(4) }];
    let send = Operation::SendOffsetsToTransaction { offsets, group: GroupMetadata::new("g") };
    for operation in [Operation::BeginTransaction, send, Operation::CommitTransaction] {
        client.ok(&mut fixture.cluster, operation);
    }
    recover(&mut fixture, 4);
    let mut consumer = member(&mut fixture, GroupProtocol::Classic);
    assert_eq!(poll(&mut fixture, &mut consumer), [2, 3, 4, 5]);
}

#[test]
fn leader_epochs_without_records_are_no_truncation() {
    let mut fixture = Fixture::new(3, &[1], 2);
    let restart = |fixture: &mut Fixture| {
        let stopped = fixture.stop([1]);
        fixture.start(stopped);
        fixture.until("the broker leads", |it| it.leads(1));
    };
    restart(&mut fixture);
    let mut consumer = fixture.client();
    consumer.request(&mut fixture.cluster, call::assign(vec![at(OffsetSpec::Latest)]));
    restart(&mut fixture);
    fixture.write(1);
    assert_eq!(poll(&mut fixture, &mut consumer), [2]);
}
