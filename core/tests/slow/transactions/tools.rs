//! The APIs for operators.

use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::*;

use super::support::{Fixture, OK, Producer, STATE, TIMEOUT_MS, first_partition};
use crate::support::requests::{body_of, error_of};

fn write_marker(fixture: &mut Fixture, producer: Producer, commit: bool) -> ErrorCode {
    let marker = WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result: commit,
        topics: vec![first_partition("t")],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    error_of(body_of!(WriteTxnMarkers, fixture.request("t", 1, request)).markers[0].topics[0].partitions[0].error_code)
}

#[test]
fn operator_aborts_the_whole_transaction() {
    let mut fixture = Fixture::new(3, |_| {});
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "1");
    fixture.write(producer, "u", 0, "2");
    assert_eq!(write_marker(&mut fixture, producer, true), InvalidRequest);
    assert_eq!(write_marker(&mut fixture, Producer { epoch: 5, ..producer }, false), InvalidProducerEpoch);
    assert_eq!(fixture.log("t"), "| 1");
    assert_eq!(write_marker(&mut fixture, producer, false), OK);
    assert_eq!([fixture.log("t"), fixture.log("u")], ["1 abort", "2 abort"]);
    assert_eq!(fixture.end(producer, true), Err(ProducerFenced));
}

#[test]
fn open_transaction_is_described_by_its_coordinator_and_its_partition() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", true);
    fixture.write(producer, "t", 0, "1");
    let producer = fixture.end(producer, true).unwrap();
    fixture.write(producer, "t", 0, "2");
    let it = fixture.describe("a");
    assert_eq!((it.producer_id, it.producer_epoch, it.transaction_timeout_ms), (producer.id, 1, TIMEOUT_MS));
    assert_eq!((it.transaction_start_time_ms, it.topics), (fixture.cluster.now.wall.0, vec![first_partition("t")]));
    let request =
        DescribeProducersRequest { topics: vec![TopicRequest { name: "t".into(), partition_indexes: vec![0] }] };
    let response = body_of!(DescribeProducers, fixture.request("t", 0, request));
    let state = &response.topics[0].partitions[0].active_producers[0];
    assert_eq!((state.producer_epoch, state.current_txn_start_offset, state.coordinator_epoch), (1, 2, 1));
}

#[test]
fn listing_obeys_its_filters() {
    let mut fixture = Fixture::single();
    let (old, new, _) = (fixture.init("old", true), fixture.init("new", true), fixture.init("idle", true));
    fixture.write(old, "t", 0, "1");
    fixture.pass(3_000);
    fixture.write(new, "t", 0, "2");
    let mut list = |set: &dyn Fn(&mut ListTransactionsRequest)| {
        let mut request = ListTransactionsRequest::default();
        set(&mut request);
        let response = body_of!(ListTransactions, fixture.request(STATE, 2, request));
        let ids = response.transaction_states.into_iter().map(|it| it.transactional_id);
        (error_of(response.error_code), ids.chain(response.unknown_state_filters).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(list(&|_| {}).1, "idle new old");
    assert_eq!(list(&|it| it.state_filters = vec!["Ongoing".into(), "Dead".into(), "odd".into()]).1, "new old odd");
    assert_eq!(list(&|it| it.producer_id_filters = vec![new.id]).1, "new");
    assert_eq!(list(&|it| (it.duration_filter, it.state_filters) = (1_000, vec!["Ongoing".into()])).1, "old");
    assert_eq!(list(&|it| it.transactional_id_pattern = Some("n.w|l".into())).1, "new");
    assert_eq!(list(&|it| it.transactional_id_pattern = Some("a)|(b".into())).0, InvalidRegularExpression);
    assert_eq!(list(&|it| it.transactional_id_pattern = Some(r"[\w-.]+".into())).0, ErrorCode::None);
}
