//! Fetch: waiting for records, memory limits and invalid offsets.

use bytes::Bytes;

use super::{CONN, Harness, Output, WALL};
use crate::config::Settings;
use crate::id::{ConnId, Offset};
use crate::kafka::batch::Builder;
use crate::kafka::messages::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use crate::kafka::{ApiKey, ErrorCode, RequestBody, ResponseBody};
use crate::log::{Read, ReadId};
use crate::requests::{Action, Outcome};

#[test]
fn a_fetch_waits_for_records() {
    let mut harness = Harness::new();
    harness.fetch(100, 500).assert_empty();
    harness.partition().next_offset = Offset(101);
    let group = harness.group();
    let woken = harness.requests.take_watchers(group);
    assert_eq!(woken.len(), 1);
    let Action::Read { waiter, .. } = harness.with(|requests, cx| requests.wake(cx, woken[0])).action() else {
        panic!("expected a read")
    };
    let records = vec![Bytes::from_static(b"records")];
    assert_eq!(harness.resume(waiter, Outcome::Read(Read::Ready(records), Vec::new())).fetched(), (0, 7));
}

#[test]
fn fetch_returns_no_records_after_max_wait() {
    let mut harness = Harness::new();
    harness.fetch(100, 500).assert_empty();
    harness.advance(499).assert_empty();
    assert_eq!(harness.advance(1).fetched(), (0, 0));
}

/// A client may pipeline many fetches without reading the responses. Only one of them may hold memory.
#[test]
fn queued_fetch_starts_after_the_previous_response_is_flushed() {
    let mut harness = Harness::new();
    let records = || Outcome::Read(Read::Ready(vec![Bytes::from_static(b"records")]), Vec::new());
    let Action::Read { waiter, .. } = harness.fetch(10, 500).action() else { panic!("expected a read") };
    harness.fetch(10, 500).assert_empty();
    harness.fetch(10, 500).assert_empty();
    assert_eq!(harness.resume(waiter, records()).fetched(), (0, 7));
    assert!(harness.connections.is_flushing(CONN));
    harness.advance(500).assert_empty();
    for _ in 0..2 {
        let Action::Read { waiter, .. } = harness.flushed(CONN).action() else {
            panic!("expected the next fetch to read")
        };
        assert_eq!(harness.resume(waiter, records()).fetched(), (0, 7));
    }
    // The last response is small and has no fetch queued behind it, so it needs no flush notification.
    assert!(!harness.connections.is_flushing(CONN));
    let Action::Read { .. } = harness.fetch(10, 500).action() else { panic!("expected an immediate read") };
}

#[test]
fn slow_clients_cannot_exhaust_fetch_memory() {
    let mut harness = Harness::new();
    let mut read = |conn: u64| {
        harness.connect(conn);
        let output = harness.fetch_bytes(10, 0, 1, 50 * 1024 * 1024);
        let Action::Read { waiter, max_bytes, at_least_one: true, .. } = output.action() else {
            panic!("expected a read")
        };
        let records = vec![Bytes::from(vec![0; max_bytes as usize])];
        assert_eq!(
            harness.resume(waiter, Outcome::Read(Read::Ready(records), Vec::new())).fetched(),
            (0, max_bytes as usize)
        );
        max_bytes
    };
    let all: Vec<u64> = (2..22).map(&mut read).collect();
    let max = Settings::simulation().fetch_bytes;
    assert!(all.iter().sum::<u64>() <= max, "the sum of {all:?} exceeds {max}");
    assert!(all.iter().all(|bytes| *bytes > 0), "every fetch must get some bytes: {all:?}");
    let first = all[0];
    let last = all[19];
    harness.flushed(ConnId(2)).assert_empty();
    harness.with(|requests, _| requests.closed(ConnId(3))).assert_empty();
    harness.connect(22);
    let Action::Read { max_bytes, .. } = harness.fetch_bytes(10, 0, 1, 50 * 1024 * 1024).action() else {
        panic!("expected a read")
    };
    assert!(max_bytes > 50 * last, "the memory of two connections must be free again: {first}, {last}, {max_bytes}");
}

/// Without an error, the client would keep fetching from an invalid offset.
#[test]
fn fetch_validates_offsets_after_its_budget_is_used_up() {
    let mut harness = Harness::new();
    let wanted = FetchPartition { fetch_offset: 10, partition_max_bytes: 1_000, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted; 2], ..FetchTopic::default() }];
    let request = FetchRequest { min_bytes: 1, max_bytes: 7, topics, ..FetchRequest::default() };
    let output = harness.send(ApiKey::Fetch, 11, RequestBody::Fetch(request), Vec::new());
    let Action::Read { waiter, max_bytes: 7, at_least_one: true, .. } = output.action() else {
        panic!("expected a read")
    };
    let output = harness.resume(waiter, Outcome::Read(Read::Ready(vec![Bytes::from_static(b"records")]), Vec::new()));
    let Action::Read { waiter, max_bytes: 0, at_least_one: false, .. } = output.action() else {
        panic!("expected a zero-byte read")
    };
    let Action::Barrier { .. } = harness.resume(waiter, Outcome::Read(Read::OutOfRange, Vec::new())).action() else {
        panic!("expected a read barrier")
    };
}

fn batch_at(offset: i64) -> Vec<Bytes> {
    let mut builder = Builder::new();
    builder.push(WALL, None, Some(b"value"), &[]);
    vec![[&offset.to_be_bytes(), &builder.build()[8..]].concat().into()]
}

#[test]
fn fetch_does_not_wait_for_more_than_its_budget() {
    let mut harness = Harness::new();
    let max = i32::try_from(harness.config.settings.fetch_bytes).expect("fetch_bytes fits in an i32");
    let Action::Read { waiter, max_bytes, .. } = harness.fetch_bytes(10, 500, max, max).action() else {
        panic!("expected a read")
    };
    assert!(max_bytes < max as u64);
    let records = batch_at(10);
    let bytes = records[0].len();
    assert_eq!(harness.resume(waiter, Outcome::Read(Read::Ready(records), Vec::new())).fetched(), (0, bytes));
}

/// A client that fetches by name would not understand UNKNOWN_TOPIC_ID.
#[test]
fn fetch_by_name_of_a_deleted_topic_gets_unknown_topic_or_partition() {
    let mut harness = Harness::new();
    harness.fetch(100, 500).assert_empty();
    harness.view.partitions.clear();
    assert_eq!(harness.advance(500).fetched(), (ErrorCode::UnknownTopicOrPartition.code(), 0));
}

#[test]
fn fetch_from_a_replaced_replica_returns_no_records_above_the_high_watermark() {
    let mut harness = Harness::new();
    let Action::Read { waiter, .. } = harness.fetch_bytes(99, 500, 100, 1_000).action() else {
        panic!("expected a read")
    };
    harness.resume(waiter, Outcome::Read(Read::Ready(batch_at(99)), Vec::new())).assert_empty();
    harness.partition().next_offset = Offset(50);
    assert_eq!(harness.advance(500).fetched(), (ErrorCode::NotLeaderOrFollower.code(), 0));
}

#[test]
fn offset_out_of_range_requires_confirmed_leadership() {
    for (is_leader, error) in [(true, ErrorCode::OffsetOutOfRange), (false, ErrorCode::NotLeaderOrFollower)] {
        let mut harness = Harness::new();
        let Action::Read { waiter, .. } = harness.fetch(101, 500).action() else { panic!("expected a read") };
        let Action::Barrier { waiter, .. } =
            harness.resume(waiter, Outcome::Read(Read::OutOfRange, Vec::new())).action()
        else {
            panic!("expected a read barrier")
        };
        let mut output = harness.resume(waiter, Outcome::Confirmed(is_leader));
        if is_leader {
            let Action::Read { waiter, .. } = output.action() else { panic!("expected a second read") };
            output = harness.resume(waiter, Outcome::Read(Read::OutOfRange, Vec::new()));
        }
        assert_eq!(output.fetched(), (error.code(), 0));
    }
}

/// The result of an earlier read must not be mistaken for the current one.
#[test]
fn fetch_ignores_stale_read_results() {
    let mut harness = Harness::new();
    let Action::Read { waiter, .. } = harness.fetch(10, 500).action() else { panic!("expected a read") };
    harness.resume(waiter, Outcome::Read(Read::Pending(ReadId(5)), Vec::new())).assert_empty();
    let records = || Ok(batch_at(10).into());
    harness.resume(waiter, Outcome::ReadDone(ReadId(4), records())).assert_empty();
    assert_eq!(harness.resume(waiter, Outcome::ReadDone(ReadId(5), records())).fetched(), (0, batch_at(10)[0].len()));
}

/// A request may name one partition many times. Each occurrence is read twice in total, not once per barrier.
#[test]
fn each_out_of_range_partition_is_read_only_twice() {
    let mut harness = Harness::new();
    let wanted = FetchPartition { fetch_offset: 1_000, partition_max_bytes: 1_000, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted; 50], ..FetchTopic::default() }];
    let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, topics, ..FetchRequest::default() };
    let mut output = harness.send(ApiKey::Fetch, 11, RequestBody::Fetch(request), Vec::new());
    let mut reads = 0;
    let mut barriers = Vec::new();
    while output.responses.is_empty() {
        let mut next = Vec::new();
        for action in output.actions.drain(..) {
            match action {
                Action::Read { waiter, .. } => next.push((waiter, Outcome::Read(Read::OutOfRange, Vec::new()))),
                Action::Barrier { waiter, .. } => barriers.push(waiter),
                other => panic!("{other:?}"),
            }
        }
        reads += next.len();
        if next.is_empty() {
            next.extend(barriers.pop().map(|waiter| (waiter, Outcome::Confirmed(true))));
        }
        for (waiter, outcome) in next {
            let Output { responses, actions, .. } = harness.resume(waiter, outcome);
            output.responses.extend(responses);
            output.actions.extend(actions);
        }
    }
    assert_eq!(reads, 100);
    assert_eq!(output.responses.len(), 1);
}

/// The partition changes behind the handler's back, so a visit would show as a read.
#[test]
fn session_visits_an_idle_partition_only_once_a_second() {
    let mut harness = Harness::new();
    harness.config.settings.fetch_session_slots = 1;
    let wanted = FetchPartition { fetch_offset: 100, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted], ..FetchTopic::default() }];
    let send =
        |harness: &mut Harness, request: FetchRequest| harness.send(ApiKey::Fetch, 11, request.into(), Vec::new());
    let opened = send(&mut harness, FetchRequest { session_epoch: 0, topics, ..FetchRequest::default() });
    let ResponseBody::Fetch(FetchResponse { session_id, .. }) = opened.response() else { panic!("expected a Fetch") };
    let next = |session_epoch| FetchRequest { session_id, session_epoch, ..FetchRequest::default() };
    harness.partition().next_offset = Offset(101);
    send(&mut harness, next(1)).response();
    harness.advance(1_000).assert_empty();
    let Action::Read { from: Offset(100), .. } = send(&mut harness, next(2)).action() else {
        panic!("expected a read")
    };
}

#[test]
fn session_that_outgrows_the_cache_is_evicted() {
    let mut harness = Harness::new();
    harness.config.settings.fetch_session_slots = 1;
    let mut send = |session_id, session_epoch, indexes: std::ops::Range<i32>| {
        let wanted = |partition| FetchPartition { partition, fetch_offset: 100, ..FetchPartition::default() };
        let partitions = indexes.map(wanted).collect();
        let topics = vec![FetchTopic { topic: "t".into(), partitions, ..FetchTopic::default() }];
        let request = FetchRequest { session_id, session_epoch, topics, ..FetchRequest::default() };
        let output = harness.send(ApiKey::Fetch, 11, request.into(), Vec::new());
        let ResponseBody::Fetch(response) = output.response() else { panic!("expected a Fetch response") };
        response
    };
    let session_id = send(0, 0, 0..1).session_id;
    assert_eq!(send(session_id, 1, 1..500_001).error_code, ErrorCode::FetchSessionIdNotFound.code());
    assert_ne!(send(0, 0, 0..1).session_id, 0, "the cache is empty again");
}
