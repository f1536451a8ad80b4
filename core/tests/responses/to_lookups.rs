//! ListOffsets and OffsetForLeaderEpoch: where a consumer is to begin, said only by a leader that still leads.

use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};

use super::{Client, Place, T0, T1, ms};
use crate::support::requests::{batch, batch_with_times, body_of, error_of};

const VERSION: i16 = 9;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

fn listing(questions: &[(Place, i64)]) -> ListOffsetsRequest {
    let topic = |&((name, partition_index), timestamp): &(Place, i64)| ListOffsetsTopic {
        name: name.into(),
        partitions: vec![ListOffsetsPartition { partition_index, timestamp, current_leader_epoch: -1 }],
    };
    ListOffsetsRequest {
        replica_id: -1,
        isolation_level: 0,
        topics: questions.iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Offset and timestamp for each partition.
fn found(answer: ResponseBody) -> Vec<Result<(i64, i64), ErrorCode>> {
    let partitions = body_of!(ListOffsets, answer).topics.into_iter().flat_map(|topic| topic.partitions);
    partitions
        .map(|it| if it.error_code == 0 { Ok((it.offset, it.timestamp)) } else { Err(error_of(it.error_code)) })
        .collect()
}

#[test]
fn every_kind_of_timestamp_finds_its_offset_and_its_epoch() {
    let mut client = Client::of_one();
    client.write(T0, batch_with_times(&[0, 30, 20]));
    client.write(T0, batch_with_times(&[30, 10]));
    let epoch = client.leader(T0).leader_epoch;
    for (place, timestamp, expected) in [
        (T0, 0, (0, 0, epoch)),
        (T0, 1, (1, 30, epoch)),
        (T0, 31, (-1, -1, -1)),
        (T0, LATEST, (5, -1, epoch)),
        (T0, EARLIEST, (0, -1, epoch)),
        (T0, EARLIEST_LOCAL, (0, -1, epoch)),
        (T0, MAX_TIMESTAMP, (1, 30, epoch)),
        (T0, LATEST_TIERED, (-1, -1, -1)),
        (T1, MAX_TIMESTAMP, (-1, -1, -1)),
    ] {
        let response = body_of!(ListOffsets, client.ask(VERSION, listing(&[(place, timestamp)])));
        let it = &response.topics[0].partitions[0];
        assert_eq!((it.error_code, (it.offset, it.timestamp, it.leader_epoch)), (0, expected), "{timestamp}");
    }
    assert_eq!(found(client.ask(VERSION, listing(&[(T0, 0), (T0, 1)]))), [Err(ErrorCode::InvalidRequest); 2]);
    for (version, timestamp) in [(6, MAX_TIMESTAMP), (7, EARLIEST_LOCAL), (8, LATEST_TIERED), (9, -6)] {
        assert_eq!(found(client.ask(version, listing(&[(T0, timestamp)]))), [Err(ErrorCode::UnsupportedVersion)]);
    }
    assert_eq!(found(client.ask(VERSION, listing(&[(("t", 2), 0)]))), [Err(ErrorCode::UnknownTopicOrPartition)]);
}

/// The log starts inside its first batch, whose header still speaks of the record that is gone.
#[test]
fn the_time_of_a_deleted_record_misleads_no_search() {
    let mut client = Client::of_one();
    let nothing = (-1, -1);
    for (name, first, [second, third], since, at_or_after, largest) in [
        ("later", [90, 10], [50, 40], 20, (2, 50), (2, 50)),
        ("earlier", [90, 50], [10, 20], 60, nothing, (1, 50)),
        ("same", [90, 50], [50, 50], 50, (1, 50), (1, 50)),
        ("timeless", [90, -1], [0, 5], 0, (2, 0), (3, 5)),
    ] {
        let place = (name, 0);
        client.create((name, 1, 1), &[]);
        client.write(place, batch_with_times(&first));
        client.write(place, batch_with_times(&[second]));
        client.write(place, batch_with_times(&[third]));
        client.trim(place, 1);
        let results = [since, MAX_TIMESTAMP, EARLIEST].map(|at| found(client.ask(VERSION, listing(&[(place, at)])))[0]);
        assert_eq!(results, [Ok(at_or_after), Ok(largest), Ok((1, -1))], "{name}");
    }
}

#[test]
fn a_search_goes_to_the_disk_and_ends_with_its_topic() {
    let mut client = Client::with_old_records();
    assert_eq!(found(client.ask(VERSION, listing(&[(T0, MAX_TIMESTAMP)]))), [Ok((7, 7))]);
    let request = listing(&[(T0, 3), (T1, LATEST)]);
    assert_eq!(found(client.ask(VERSION, request.clone())), [Ok((3, 3)), Ok((0, -1))]);
    client.hold_reads();
    client.send(VERSION, request);
    client.send(VERSION, listing(&[(T0, LATEST)]));
    client.waits();
    client.delete_t();
    let gone = Err(ErrorCode::UnknownTopicOrPartition);
    assert_eq!(found(client.answer()), [gone, Ok((0, -1))]);
    assert_eq!(found(client.answer()), [Ok((8, -1))], "it was ready, and waited for its turn");
}

#[test]
fn a_leader_that_hears_from_nobody_lists_no_offset() {
    let request = listing(&[(T0, LATEST), (("u", 0), LATEST)]);
    let refused = [Err(ErrorCode::NotLeaderOrFollower), Err(ErrorCode::UnknownTopicOrPartition)];
    let mut client = Client::new(3, 1, |settings| settings.request_timeout = ms(50));
    client.cluster.cut_off.insert(client.node);
    client.send(VERSION, request.clone());
    assert_eq!(found(client.answer_after(ms(50))), refused);
    // It steps down before the time of the request is over.
    let mut client = Client::new(3, 1, |_| {});
    client.cluster.cut_off.insert(client.node);
    client.send(VERSION, request);
    client.cluster.pass(ms(1_000));
    assert_eq!(found(client.answer()), refused);
}

#[test]
fn partitions_are_answered_under_their_topics_and_only_in_the_current_epoch() {
    let mut client = Client::of_one();
    let first = client.leader(T0).leader_epoch;
    client.write(T0, batch(None, &["a", "b"], 1));
    client.restart();
    client.write(T0, batch(None, &["c"], 1));
    let now = client.leader(T0).leader_epoch;

    let topic = |topic: &str, asked: &[(i32, i32)]| {
        let partition = |&(current_leader_epoch, leader_epoch): &(i32, i32)| OffsetForLeaderPartition {
            partition: 0,
            current_leader_epoch,
            leader_epoch,
        };
        OffsetForLeaderTopic { topic: topic.into(), partitions: asked.iter().map(partition).collect() }
    };
    let topics =
        vec![topic("t", &[(now, 0), (now, first), (-1, now), (now, now + 1), (first, first)]), topic("u", &[(-1, 1)])];
    let response =
        body_of!(OffsetForLeaderEpoch, client.ask(4, OffsetForLeaderEpochRequest { replica_id: -1, topics }));
    let end = |it: &OffsetForLeaderPartitionResult| (error_of(it.error_code), it.leader_epoch, it.end_offset);
    let ends: Vec<Vec<_>> = response.topics.iter().map(|topic| topic.partitions.iter().map(end).collect()).collect();
    let (fine, fenced) = (ErrorCode::None, ErrorCode::FencedLeaderEpoch);
    let of_t = vec![(fine, 0, 3), (fine, first, 2), (fine, now, 3), (fine, -1, -1), (fenced, -1, -1)];
    assert_eq!(ends, [of_t, vec![(ErrorCode::UnknownTopicOrPartition, -1, -1)]]);

    let response =
        body_of!(ListOffsets, client.ask(VERSION, listing(&[(T0, LATEST), (T1, LATEST), (("u", 0), LATEST)])));
    let topics: Vec<_> = response.topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
    assert_eq!(topics, [("t", 2), ("u", 1)]);
}

#[test]
fn epoch_zero_covers_the_whole_log_and_fences_nothing() {
    fn assert_ends_at(client: &mut Client, end: i64) {
        let partitions = vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: 0, leader_epoch: 0 }];
        let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions }];
        let response =
            body_of!(OffsetForLeaderEpoch, client.ask(4, OffsetForLeaderEpochRequest { replica_id: -1, topics }));
        let result = &response.topics[0].partitions[0];
        assert_eq!((result.error_code, result.leader_epoch, result.end_offset), (0, 0, end));

        let mut request = listing(&[(T0, LATEST)]);
        request.topics[0].partitions[0].current_leader_epoch = 0;
        assert_eq!(found(client.ask(VERSION, request)), [Ok((end, -1))]);
    }

    let mut client = Client::of_one();
    assert_ends_at(&mut client, 0);
    // The first record is written in a later epoch than the partition's first.
    for end in [2, 4, 6] {
        client.restart();
        client.write(T0, batch(None, &["a", "b"], 1));
        assert_ends_at(&mut client, end);
    }
    client.trim(T0, 3);
    assert_ends_at(&mut client, 6);
}
