//! Epochs, retries and illegal requests.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::TRANSACTIONAL_ID_BYTES_MAX;
use tidelog_protocol::time::Duration;

use super::support::{Fixture, OK, Producer, STATE, init_request};
use crate::support::requests::{body_of, error_of};

#[test]
fn transaction_ends_in_all_its_partitions() {
    for (nodes, v2) in [(1, false), (1, true), (3, false), (3, true)] {
        let mut fixture = Fixture::new(nodes, |_| {});
        let producer = fixture.init("a", v2);
        fixture.write(producer, "t", 0, "1");
        fixture.write(producer, "u", 0, "2");
        assert_eq!([fixture.log("t"), fixture.log("u"), fixture.state("a")], ["| 1", "| 2", "Ongoing"]);
        let next = fixture.end(producer, true).unwrap();
        assert_eq!(next.epoch, i16::from(v2));
        fixture.write(next, "t", i32::from(!v2), "3");
        fixture.end(next, false).unwrap();
        assert_eq!(
            [fixture.log("t"), fixture.log("u"), fixture.state("a")],
            ["1 commit 3 abort", "2 commit", "CompleteAbort"]
        );
    }
}

#[test]
fn new_producer_aborts_and_fences_its_predecessor() {
    for v2 in [false, true] {
        let mut fixture = Fixture::single();
        let zombie = fixture.init("a", v2);
        fixture.write(zombie, "t", 0, "1");
        let successor = fixture.init("a", v2);
        assert_eq!(fixture.log("t"), "1 abort");
        assert_eq!(fixture.produce(zombie, "t", 1, "2"), InvalidProducerEpoch);
        assert_eq!(fixture.produce(zombie, "u", 0, "2"), InvalidProducerEpoch);
        assert_eq!(fixture.add(zombie, &["u"]), [ProducerFenced]);
        assert_eq!([fixture.end(zombie, true), fixture.end(zombie, false)], [Err(ProducerFenced); 2]);
        assert_eq!(fixture.try_init("a", Some(zombie)), Err(ProducerFenced));
        let old_version = body_of!(EndTxn, fixture.request(STATE, 1, zombie.end_request(true)));
        assert_eq!(error_of(old_version.error_code), InvalidProducerEpoch);
        fixture.write(successor, "t", 0, "3");
    }
}

#[test]
fn retried_end_gets_the_same_result_and_the_opposite_outcome_fails() {
    for v2 in [false, true] {
        let mut fixture = Fixture::single();
        let producer = fixture.init("a", v2);
        assert_eq!(fixture.end(producer, true), Err(InvalidTxnState), "nothing has begun");
        fixture.write(producer, "t", 0, "1");
        let next = fixture.end(producer, true).unwrap();
        assert_eq!([fixture.end(producer, true), fixture.end(producer, false)], [Ok(next), Err(InvalidTxnState)]);
        assert_eq!(fixture.log("t"), "1 commit");
    }
}

#[test]
fn empty_abort_bumps_the_epoch_from_version_5() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", true);
    assert_eq!(fixture.end(Producer { v2: false, ..producer }, false), Err(InvalidTxnState));
    assert_eq!(fixture.end(producer, false).map(|next| next.epoch), Ok(1));
    assert_eq!(fixture.produce(producer, "t", 0, "late"), InvalidProducerEpoch);
}

#[test]
fn repeated_init_gets_the_same_epoch_until_a_transaction_begins() {
    let mut fixture = Fixture::single();
    let first = fixture.init("a", false);
    let second = fixture.try_init("a", Some(first)).unwrap();
    assert_eq!((second.epoch, fixture.try_init("a", Some(first))), (1, Ok(second)));
    fixture.write(second, "t", 0, "1");
    assert_eq!(fixture.try_init("a", Some(first)), Err(ProducerFenced));
    assert_eq!(fixture.log("t"), "| 1");
}

#[test]
fn transaction_times_out_and_its_producer_may_resume() {
    for v2 in [false, true] {
        let mut fixture = Fixture::single();
        let producer = fixture.init("a", v2);
        fixture.write(producer, "t", 0, "1");
        fixture.pass(9_900);
        let metrics = fixture.cluster.metrics(NodeId(1));
        assert_eq!(
            (metrics.transactions.open, metrics.transactions.oldest_age_ms, metrics.last_stable_offset_lag),
            (1, 9_900, 1)
        );
        fixture.pass(200);
        assert_eq!((fixture.log("t"), fixture.end(producer, true)), ("1 abort".into(), Err(ProducerFenced)));
        assert!(fixture.cluster.has_note("transactional id \"a\": it exceeded"));
        let resumed = if v2 { fixture.end(producer, false) } else { fixture.try_init("a", Some(producer)) }.unwrap();
        fixture.write(resumed, "t", 0, "2");
        fixture.end(resumed, true).unwrap();
        let counts = fixture.cluster.metrics(NodeId(1)).transactions;
        assert_eq!([counts.ids, counts.open, counts.commits, counts.aborts, counts.timeouts], [1, 0, 1, 1, 1]);
    }
}

#[test]
fn producer_moves_to_a_new_id_when_its_epochs_are_used_up() {
    let mut fixture = Fixture::new(1, |cluster| cluster.settings.transactions.epoch_max = 0);
    let first = fixture.init("a", true);
    fixture.write(first, "t", 0, "1");
    let second = fixture.end(first, true).unwrap();
    assert!(second.id != first.id && second.epoch == 0);
    assert_eq!(fixture.end(first, true), Ok(second));
    fixture.write(second, "t", 0, "2");
    fixture.pass(11_000);
    let third = fixture.end(second, false).unwrap();
    assert!(third.id != second.id && third.epoch == 0);
    assert_eq!(
        (fixture.log("t"), fixture.produce(second, "t", 1, "3")),
        ("1 commit 2 abort".into(), InvalidProducerEpoch)
    );
}

#[test]
fn invalid_requests_change_nothing() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "1");
    let before = fixture.describe("a");
    let long = "x".repeat(TRANSACTIONAL_ID_BYTES_MAX + 1);
    for (name, timeout_ms, error) in [
        ("a", 0, InvalidTransactionTimeout),
        ("a", -1, InvalidTransactionTimeout),
        ("a", 900_001, InvalidTransactionTimeout),
        ("", 1_000, InvalidRequest),
        (&long, 1_000, InvalidRequest),
    ] {
        let response =
            body_of!(InitProducerId, fixture.request(STATE, 4, init_request(name, Option::None, timeout_ms)));
        assert_eq!((error_of(response.error_code), response.producer_id), (error, -1), "{timeout_ms}");
    }
    assert_eq!(fixture.end(Producer { id: 77_777, ..producer }, true), Err(InvalidProducerIdMapping));
    assert_eq!(fixture.end(Producer { name: "b", ..producer }, true), Err(InvalidProducerIdMapping));
    assert_eq!(fixture.end(Producer { epoch: 1, ..producer }, true), Err(ProducerFenced));
    assert_eq!(fixture.add(producer, &["u", "missing"]), [OperationNotAttempted, UnknownTopicOrPartition]);
    assert_eq!(fixture.add(producer, &["t"]), [OK]);
    assert_eq!(fixture.describe("a"), before);
}

#[test]
fn unused_id_expires() {
    let mut fixture = Fixture::new(1, |cluster| cluster.settings.transactions.id_expiration = Duration::from_secs(5));
    let (idle, busy) = (fixture.init("a", false), fixture.init("b", false));
    fixture.write(busy, "t", 0, "1");
    fixture.pass(4_900);
    assert_eq!(fixture.state("a"), "Empty");
    fixture.pass(200);
    assert_eq!(error_of(fixture.describe("a").error_code), TransactionalIdNotFound);
    assert_eq!(fixture.add(idle, &["t"]), [InvalidProducerIdMapping]);
    assert_eq!(fixture.end(busy, true), Ok(busy));
}

#[test]
fn transactions_need_their_feature_level() {
    let version = |fixture: &mut Fixture| {
        let response: ApiVersionsResponse =
            body_of!(ApiVersions, fixture.request("t", 3, ApiVersionsRequest::default()));
        response.finalized_features.iter().find(|it| it.name == "transaction.version").map(|it| it.max_version_level)
    };
    assert_eq!(version(&mut Fixture::single()), Some(2));
    let mut fixture = Fixture::new(1, |cluster| _ = cluster.newest.insert(NodeId(1), FeatureLevel(5)));
    assert_eq!(version(&mut fixture), Option::None);
    let response = fixture.find_coordinator(3);
    assert_eq!(error_of(response.error_code), TransactionalIdAuthorizationFailed);
    assert!(response.error_message.unwrap().contains("tidelog cluster upgrade"));
    assert_eq!(error_of(fixture.find_coordinator(4).coordinators[0].error_code), UnsupportedVersion);
}
