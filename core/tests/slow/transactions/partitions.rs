//! Verification, sequence numbers and the last stable offset.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::ProduceRequest;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::support::{Fixture, OK};
use crate::support::requests::{batch, body_of, error_of, produce};

fn produce_error(response: ResponseBody) -> tidelog_protocol::kafka::ErrorCode {
    error_of(body_of!(Produce, response).responses[0].partition_responses[0].error_code)
}

#[test]
fn batch_outside_the_transaction_is_rejected() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    assert_eq!(fixture.produce(producer, "t", 0, "early"), InvalidTxnState);
    fixture.write(producer, "t", 0, "1");
    assert_eq!(
        produce_error(fixture.request("u", 11, producer.produce_request("u", 0, "not added"))),
        TransactionAbortable
    );
    let without_id = ProduceRequest { transactional_id: Option::None, ..producer.produce_request("t", 1, "x") };
    assert_eq!(produce_error(fixture.request("t", 9, without_id)), TransactionalIdAuthorizationFailed);
    let plain = produce("t", batch(Some((producer.id, producer.epoch, 1)), &["x"], 1));
    assert_eq!(produce_error(fixture.request("t", 9, plain)), InvalidTxnState);
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.produce(producer, "t", 1, "late"), InvalidTxnState);
    assert_eq!([fixture.log("t"), fixture.log("u")], ["1 commit", ""]);
}

#[test]
fn last_stable_offset_is_the_start_of_the_oldest_open_transaction() {
    let mut fixture = Fixture::single();
    let (first, second) = (fixture.init("a", true), fixture.init("b", false));
    fixture.write(first, "t", 0, "a1");
    fixture.write(second, "t", 0, "b1");
    fixture.write(first, "t", 1, "a2");
    fixture.end(first, true).unwrap();
    assert_eq!(fixture.log("t"), "a1 | b1 a2 commit");
    fixture.end(second, false).unwrap();
    assert_eq!(fixture.log("t"), "a1 b1 a2 commit abort");
}

#[test]
fn reused_sequence_of_an_aborted_batch_is_no_duplicate() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "1");
    assert_eq!(fixture.produce(producer, "t", 0, "1"), OK, "a retry within the transaction is a duplicate");
    fixture.end(producer, false).unwrap();
    fixture.add(producer, &["t"]);
    assert_eq!(fixture.produce(producer, "t", 0, "2"), OutOfOrderSequenceNumber);
    assert_eq!(fixture.produce(producer, "t", 1, "2"), OK);
    assert_eq!(fixture.log("t"), "1 abort | 2");
}

#[test]
fn partition_without_records_gets_no_marker() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.add(producer, &["t"]);
    fixture.end(producer, true).unwrap();
    fixture.write(producer, "t", 0, "1");
    assert_eq!(fixture.log("t"), "| 1");
}

#[test]
fn producer_with_an_open_transaction_is_not_evicted() {
    let mut fixture = Fixture::new(1, |cluster| cluster.settings.producers_max = 1);
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "1");
    for id in [5_000, 5_001] {
        assert_eq!(produce_error(fixture.request("t", 9, produce("t", batch(Some((id, 0, 0)), &["x"], 1)))), OK);
    }
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.log("t"), "1 x x commit");
}

#[test]
fn pipelined_batches_keep_their_order_while_they_await_verification() {
    let mut fixture = Fixture::single();
    let (producer, conn) = (fixture.init("a", true), fixture.cluster.connect_to(NodeId(1)));
    fixture.cluster.slow = |_| true;
    for sequence in 0..3 {
        let request = RequestBody::Produce(producer.produce_request("t", sequence, &sequence.to_string()));
        fixture.cluster.send(NodeId(1), conn, 12, &request);
    }
    assert!(fixture.cluster.answers.is_empty());
    fixture.cluster.release_disk_commands();
    assert_eq!(fixture.log("t"), "| 0 1 2");
}

#[test]
fn producer_table_with_two_watermarks_of_one_coordinator_is_rejected() {
    let (version, watermark) = (b"\x08\x02".as_slice(), b"\x22\x04\x08\x01\x10\x57".as_slice());
    let decodes =
        |parts: &[&[u8]]| tidelog_broker::partition::producers::Producers::decode(parts.concat().into()).is_ok();
    assert!(decodes(&[version, watermark]));
    assert!(!decodes(&[version, watermark, watermark]));
}
