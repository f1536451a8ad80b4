//! Fetch: how much a consumer is given, how long it waits, and what it is told where there is nothing for it.

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileKind, TopicId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, Records, ResponseBody};
use tidelog_protocol::limits::CONNECTION_REQUESTS_MAX;

use super::{CONN, Client, Place, T0, T1, ms};
use crate::support::disk::SECTOR;
use crate::support::requests::{batch, body_of, error_of};

/// The last version that names topics, and the first that has their ids.
const BY_NAME: i16 = 12;
const BY_ID: i16 = 13;
const FINE: ErrorCode = ErrorCode::None;

impl Client {
    /// A request for anything from these offsets on, for which the client waits half a second.
    fn reading(&self, from: &[(Place, i64)]) -> FetchRequest {
        let topic = |&((name, partition), fetch_offset): &(Place, i64)| FetchTopic {
            topic: name.into(),
            topic_id: self.id_of(name).unwrap_or(TopicId([9; 16])),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
        };
        let topics = from.iter().map(topic).collect();
        FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 1 << 20, topics, ..FetchRequest::default() }
    }
}

fn partitions(answer: ResponseBody) -> Vec<PartitionData> {
    body_of!(Fetch, answer).responses.into_iter().flat_map(|topic| topic.partitions).collect()
}

/// The error of each partition, and how many batches it has.
fn given(answer: ResponseBody) -> Vec<(ErrorCode, usize)> {
    let batches =
        |data: &PartitionData| views(data.records.as_ref().map(Records::to_bytes).unwrap_or_default(), Check::Crc);
    partitions(answer).iter().map(|data| (error_of(data.error_code), batches(data).count())).collect()
}

/// This broker caches no sessions (KIP-227).
#[test]
fn a_fetch_of_a_session_or_of_nothing_does_not_wait() {
    let mut client = Client::of_one();
    for (session_id, session_epoch) in [(-1, -1), (7, -1), (7, 0)] {
        let request = FetchRequest { session_id, session_epoch, min_bytes: 0, ..client.reading(&[(T0, 0)]) };
        assert_eq!(given(client.ask(BY_NAME, request)), [(FINE, 0)], "a full fetch needs no session");
    }
    let request = FetchRequest { session_id: 7, session_epoch: 1, ..client.reading(&[(T0, 0)]) };
    assert_eq!(error_of(body_of!(Fetch, client.ask(BY_NAME, request)).error_code), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(body_of!(Fetch, client.ask(BY_NAME, client.reading(&[]))), FetchResponse::default());
}

#[test]
fn what_is_not_there_is_unknown_in_the_terms_it_was_asked_in() {
    let mut client = Client::of_one();
    client.write(T0, batch(None, &["a", "b", "c"], 1));
    client.trim(T0, 1);
    let unknown = ErrorCode::UnknownTopicOrPartition;
    for (version, no_topic) in [(BY_NAME, unknown), (BY_ID, ErrorCode::UnknownTopicId)] {
        let request = client.reading(&[(T0, 1), (("t", 2), 0), (("u", 0), 0)]);
        let response = body_of!(Fetch, client.ask(version, request));
        let ends = |it: &PartitionData| {
            (error_of(it.error_code), [it.log_start_offset, it.last_stable_offset, it.high_watermark])
        };
        let topics: Vec<Vec<_>> =
            response.responses.iter().map(|it| it.partitions.iter().map(ends).collect()).collect();
        assert_eq!(topics, [vec![(FINE, [1, 3, 3]), (unknown, [-1; 3])], vec![(no_topic, [-1; 3])]]);
    }
}

/// KIP-320, and KIP-595 for where the logs part.
#[test]
fn a_consumer_of_another_epoch_or_another_log_is_told_at_once() {
    let mut client = Client::of_one();
    let first = client.leader(T0).leader_epoch;
    client.write(T0, batch(None, &["a", "b"], 1));
    client.restart();
    client.restart();
    let now = client.leader(T0).leader_epoch;
    client.write(T0, batch(None, &["c", "d"], 1));
    let mut ask = |fetch_offset, current_leader_epoch, last_fetched_epoch| {
        let mut request = client.reading(&[(T0, fetch_offset)]);
        let wanted = &mut request.topics[0].partitions[0];
        (wanted.current_leader_epoch, wanted.last_fetched_epoch) = (current_leader_epoch, last_fetched_epoch);
        let answer = client.ask(BY_NAME, request);
        let data = partitions(answer.clone()).remove(0);
        assert_eq!(data.current_leader, LeaderIdAndEpoch::default(), "it is at the leader already");
        (given(answer)[0], (data.diverging_epoch.epoch, data.diverging_epoch.end_offset))
    };
    let same_log = (-1, -1);
    assert_eq!(ask(0, 0, -1), ((FINE, 2), same_log), "epoch 0 is unset");
    assert_eq!(ask(0, now - 1, -1), ((ErrorCode::FencedLeaderEpoch, 0), same_log));
    assert_eq!(ask(0, now + 1, -1), ((ErrorCode::UnknownLeaderEpoch, 0), same_log));
    assert_eq!(ask(1, now, first), ((FINE, 2), same_log));
    assert_eq!(ask(2, now, first), ((FINE, 1), same_log));
    assert_eq!(ask(3, now, now), ((FINE, 1), same_log));
    assert_eq!(ask(3, now, first), ((FINE, 0), (first, 2)), "it has more of that epoch than there is");
    assert_eq!(ask(3, now, 0), ((FINE, 1), same_log), "epoch 0 covers the whole log");
    assert_eq!(ask(2, now, now - 1), ((FINE, 0), (first, 2)), "nothing was written in that epoch");
    assert_eq!(
        ask(2, now, now + 1),
        ((ErrorCode::OffsetOutOfRange, 0), same_log),
        "nobody knows where that epoch ends"
    );
}

#[test]
fn a_fetch_waits_for_as_many_bytes_as_it_wants_and_no_longer_than_it_wants() {
    let mut client = Client::of_one();
    let records = batch(None, &["a"], 1);
    let two = 2 * records.len() as i32;
    let request = client.reading(&[(T0, 0), (T1, 0)]);
    assert_eq!(given(client.ask(BY_NAME, FetchRequest { min_bytes: 0, ..request.clone() })), [(FINE, 0); 2]);
    assert_eq!(given(client.ask(BY_NAME, FetchRequest { min_bytes: -1, ..request.clone() })), [(FINE, 0); 2]);
    assert_eq!(given(client.ask(BY_NAME, FetchRequest { max_wait_ms: 0, ..request.clone() })), [(FINE, 0); 2]);
    client.send(BY_NAME, FetchRequest { min_bytes: two, max_bytes: two, ..request.clone() });
    client.write(T0, records.clone());
    client.waits();
    client.write(T1, records);
    assert_eq!(given(client.answer()), [(FINE, 1); 2]);
    client.send(BY_NAME, FetchRequest { min_bytes: two + 1, ..request });
    assert_eq!(given(client.answer_after(ms(500))), [(FINE, 1); 2]);
}

#[test]
fn unknown_partition_ends_the_wait_only_if_no_other_is_known() {
    let mut client = Client::of_one();
    let unknown = (ErrorCode::UnknownTopicOrPartition, 0);
    client.send(BY_NAME, client.reading(&[(T0, 0), (("t", 2), 0), (("u", 0), 0)]));
    assert_eq!(given(client.answer_after(ms(500))), [(FINE, 0), unknown, unknown]);
    assert_eq!(given(client.ask(BY_NAME, client.reading(&[(("t", 2), 0), (("u", 0), 0)]))), [unknown; 2]);
}

#[test]
fn batch_that_does_not_fit_counts_towards_min_bytes_up_to_the_partition_limit() {
    let mut client = Client::with_old_records();
    let mut request = FetchRequest { min_bytes: 7_000, ..client.reading(&[(T0, 0)]) };
    request.topics[0].partitions[0].partition_max_bytes = 7_000;
    assert_eq!(given(client.ask(BY_NAME, request.clone())), [(FINE, 2)]);
    client.send(BY_NAME, FetchRequest { min_bytes: 7_001, ..request });
    assert_eq!(given(client.answer_after(ms(500))), [(FINE, 2)]);
}

#[test]
fn min_bytes_above_max_bytes_waits_for_a_full_response() {
    let mut client = Client::with_old_records();
    let request = |from| FetchRequest { min_bytes: 100_000, max_bytes: 7_000, ..client.reading(&[(T0, from)]) };
    let (far_behind, last) = (request(0), request(7));
    assert_eq!(given(client.ask(BY_NAME, far_behind)), [(FINE, 2)]);
    client.send(BY_NAME, last);
    assert_eq!(given(client.answer_after(ms(500))), [(FINE, 1)]);
}

#[test]
fn fetch_from_an_older_segment_does_not_wait() {
    let mut client = Client::new(1, 2, |settings| (settings.tail_bytes, settings.segment_bytes_max) = (0, 8_192));
    (0..8).for_each(|time| client.write(T0, batch(None, &[&"x".repeat(3_000)], time)));
    client.cluster.pass(ms(500));
    let request = FetchRequest { min_bytes: 30_000, ..client.reading(&[(T0, 0)]) };
    assert!(matches!(given(client.ask(BY_NAME, request))[..], [(FINE, 1..8)]));
}

#[test]
fn response_from_the_disk_is_as_full_as_one_from_memory() {
    let mut client = Client::new(1, 20, |settings| settings.tail_bytes = 0);
    let from: Vec<_> = (0..20).map(|partition| (("t", partition), 1)).collect();
    for (topic_partition, _) in from.repeat(2) {
        client.write(topic_partition, batch(None, &[&"x".repeat(1_000)], 1));
    }
    client.cluster.pass(ms(500));
    let one = batch(None, &[&"x".repeat(1_000)], 1).len() as i32;
    for fitting in [20, 13, 1] {
        let request = FetchRequest { max_bytes: fitting * one, ..client.reading(&from) };
        let batches: usize = given(client.ask(BY_NAME, request)).iter().map(|(_, batches)| batches).sum();
        assert_eq!(batches, fitting as usize);
    }
}

#[test]
fn read_from_the_disk_continues_in_memory() {
    let mut client = Client::with_old_records();
    client.write(T0, batch(None, &["not yet in its segment"], 8));
    assert_eq!(given(client.ask(BY_NAME, client.reading(&[(T0, 6)]))), [(FINE, 3)]);
}

#[test]
fn waiting_fetch_reads_a_partition_again_only_if_it_has_more() {
    let mut client = Client::with_old_records();
    client.send(BY_NAME, FetchRequest { min_bytes: 30_000, ..client.reading(&[(T0, 7), (T1, 0)]) });
    let reads = |client: &Client| client.cluster.marks[&(client.node, coverage::FETCHED_FROM_DISK)];
    let before = reads(&client);
    (0..3).for_each(|_| client.write(T1, batch(None, &["a"], 1)));
    assert_eq!(reads(&client), before);
    client.write(T0, batch(None, &["a"], 8));
    assert_eq!(given(client.answer_after(ms(500))), [(FINE, 2), (FINE, 3)]);
}

#[test]
fn large_first_batch_from_the_disk_leaves_the_others_only_the_rest_of_max_bytes() {
    let mut client = Client::with_old_records();
    client.write(T1, batch(None, &[&"x".repeat(1_000)], 1));
    for _turn in 0..2 {
        let mut request = FetchRequest { max_bytes: 3_500, ..client.reading(&[(T0, 0), (T1, 0)]) };
        request.topics[0].partitions[0].partition_max_bytes = 1;
        let batches: usize = given(client.ask(BY_NAME, request)).iter().map(|(_, batches)| batches).sum();
        assert_eq!(batches, 1);
    }
}

/// KIP-74.
#[test]
fn only_the_first_batch_is_beyond_the_limits_and_partitions_take_turns_at_having_it() {
    let mut client = Client::of_one();
    let records = batch(None, &["a"], 1);
    let one = records.len() as i32;
    [T0, T0, T1, T1].into_iter().for_each(|place| client.write(place, records.clone()));
    for (max_bytes, partition_max_bytes, first, second) in [
        (0, 4 * one, 1, 0),
        (4 * one, 1, 1, 0),
        (4 * one, one, 1, 1),
        (3 * one, 4 * one, 2, 1),
        (3 * one - 1, 4 * one, 2, 0),
    ] {
        let mut request = FetchRequest { max_bytes, ..client.reading(&[(T0, 0), (T1, 0)]) };
        request.topics.iter_mut().for_each(|topic| topic.partitions[0].partition_max_bytes = partition_max_bytes);
        let mut turns = [(); 2].map(|()| given(client.ask(BY_NAME, request.clone())));
        turns.sort_by_key(|turn| turn[1].1);
        assert_eq!(turns, [[(FINE, first), (FINE, second)], [(FINE, second), (FINE, first)]], "{request:?}");
    }
}

#[test]
fn a_partition_with_nothing_does_not_use_up_the_right_to_a_first_batch() {
    let mut client = Client::of_one();
    client.write(T1, batch(None, &["a"], 1));
    for _turn in 0..2 {
        let request = FetchRequest { max_bytes: 1, ..client.reading(&[(T0, 0), (T1, 0)]) };
        assert_eq!(given(client.ask(BY_NAME, request)), [(FINE, 0), (FINE, 1)]);
    }
}

#[test]
fn a_fetch_is_woken_although_another_of_its_partition_has_ended() {
    let mut client = Client::of_one();
    let request = client.reading(&[(T0, 0)]);
    client.send(BY_NAME, request.clone());
    assert_eq!(given(client.aside(BY_NAME, FetchRequest { max_wait_ms: 0, ..request })), [(FINE, 0)]);
    client.write(T0, batch(None, &["a"], 1));
    assert_eq!(given(client.answer()), [(FINE, 1)]);
}

/// If each write had it begin anew, a consumer that is behind would get nothing for as long as producers are quicker than the disk.
#[test]
fn a_fetch_that_is_at_the_disk_is_not_begun_anew_by_a_write() {
    let mut client = Client::with_old_records();
    client.hold_reads();
    client.send(BY_NAME, client.reading(&[(T0, 7), (T1, 0)]));
    client.write(T1, batch(None, &["a"], 1));
    client.cluster.release_disk_commands();
    assert_eq!(given(client.answer()), [(FINE, 1); 2]);
    assert_eq!(client.cluster.marks[&(client.node, coverage::FETCHED_FROM_DISK)], 1);
}

#[test]
fn what_is_read_from_the_disk_counts_against_the_limit_before_it_is_there() {
    let mut client = Client::with_old_records();
    let request = FetchRequest { max_bytes: 7_000, ..client.reading(&[(T0, 0), (T0, 0)]) };
    let batches: usize = given(client.ask(BY_NAME, request)).iter().map(|(_, batches)| batches).sum();
    assert!((1..=2).contains(&batches), "{batches} batches of 3,000 bytes");
}

#[test]
fn a_fetch_hears_at_once_that_its_topic_was_deleted() {
    for (version, gone) in [(BY_NAME, ErrorCode::UnknownTopicOrPartition), (BY_ID, ErrorCode::UnknownTopicId)] {
        let mut client = Client::of_one();
        client.write(T0, batch(None, &["too little"], 1));
        client.send(version, FetchRequest { min_bytes: 1_000, ..client.reading(&[(T0, 0)]) });
        client.delete_t();
        assert_eq!(given(client.answer()), [(gone, 0)]);
    }
    // One partition is at the disk, and the answer of the other was ready.
    let mut client = Client::with_old_records();
    client.hold_reads();
    client.send(BY_ID, client.reading(&[(T0, 0), (T1, 0)]));
    client.delete_t();
    let told = given(client.answer());
    assert!(matches!(told[0], (ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId, 0)), "{told:?}");
    assert!(matches!(told[1], (FINE | ErrorCode::UnknownTopicId, 0)), "{told:?}");
}

#[test]
fn what_is_deleted_while_an_answer_waits_for_the_disk_is_not_given() {
    let mut client = Client::with_old_records();
    client.create(("u", 1, 1), &[]);
    let u0 = ("u", 0);
    (0..2).for_each(|_| client.write(u0, batch(None, &[&"x".repeat(3_000)], 1)));
    client.cluster.pass(ms(500));
    client.hold_reads();
    client.send(BY_ID, client.reading(&[(u0, 0), (u0, 1), (T1, 0)]));
    client.trim(u0, 1);
    client.delete_t();
    client.waits();
    client.cluster.release_disk_commands();
    assert_eq!(given(client.answer()), [(ErrorCode::OffsetOutOfRange, 0), (FINE, 1), (ErrorCode::UnknownTopicId, 0)]);
}

#[test]
fn what_is_written_while_a_fetch_is_at_the_disk_counts_towards_its_bytes() {
    let mut client = Client::with_old_records();
    client.hold_reads();
    client.send(BY_NAME, FetchRequest { min_bytes: 4_000, ..client.reading(&[(T0, 7), (T1, 0)]) });
    client.write(T1, batch(None, &[&"x".repeat(1_000)], 1));
    client.waits();
    client.cluster.release_disk_commands();
    assert_eq!(given(client.answer()), [(FINE, 1); 2]);
}

/// An empty answer would have the consumer ask again, and a slow disk read the same for ever.
#[test]
fn a_read_of_the_disk_is_waited_for_beyond_the_time_of_the_fetch() {
    let mut client = Client::with_old_records();
    client.hold_reads();
    client.send(BY_NAME, client.reading(&[(T0, 7)]));
    client.cluster.pass(ms(600));
    client.waits();
    client.cluster.release_disk_commands();
    assert_eq!(given(client.answer()), [(FINE, 1)]);
}

#[test]
fn records_that_cannot_be_read_are_a_storage_error() {
    let mut client = Client::with_old_records();
    let disk = client.cluster.disk(client.node);
    let segments = disk.listing().into_iter().filter(|(file, _)| file.kind() == FileKind::Segment);
    disk.unreadable.extend(segments.map(|(file, _)| (file, 2 * SECTOR as u64)));
    assert_eq!(given(client.ask(BY_NAME, client.reading(&[(T0, 0)]))), [(ErrorCode::KafkaStorageError, 0)]);
}

/// It may have been deposed, and have less than the consumer has seen (KAFKA-9835).
#[test]
fn a_leader_that_hears_from_nobody_calls_no_offset_out_of_range() {
    let mut client = Client::new(3, 1, |settings| settings.request_timeout = ms(50));
    client.cluster.cut_off.insert(client.node);
    client.send(BY_NAME, FetchRequest { max_wait_ms: 0, ..client.reading(&[(T0, 5)]) });
    assert_eq!(given(client.answer_after(ms(50))), [(ErrorCode::NotLeaderOrFollower, 0)]);
}

/// KIP-951.
#[test]
fn a_follower_tells_a_consumer_who_leads_and_once_where_that_is() {
    let mut client = Client::new(3, 1, |_| {});
    let leader = client.leader(T0);
    // Not even of what is deleted does it say more than that.
    client.write(T0, batch(None, &["a"], 1));
    client.trim(T0, 1);
    client.cluster.pass(ms(100));
    client.node = client.other();
    let response = body_of!(Fetch, client.ask(16, client.reading(&[(T0, 0), (T0, 1)])));
    let told = response.responses[0].partitions.iter().map(|data| (error_of(data.error_code), &data.current_leader));
    assert_eq!(told.collect::<Vec<_>>(), [(ErrorCode::NotLeaderOrFollower, &leader); 2]);
    let (node_id, host) = (leader.leader_id, format!("host{}", leader.leader_id));
    assert_eq!(response.node_endpoints, [NodeEndpoint { node_id, host, port: 9092, rack: None }]);
}

/// What the host had read before it was told to stop still arrives.
#[test]
fn fetches_that_pile_up_mute_their_connection_and_are_all_answered() {
    let mut client = Client::of_one();
    let many = CONNECTION_REQUESTS_MAX + 2;
    (0..many).for_each(|_| client.send(BY_NAME, client.reading(&[(T0, 0)])));
    let status = client.cluster.nodes[&client.node].broker.status();
    assert_eq!((status.connections, status.waiting_requests), (2, many as u64));
    assert!(client.cluster.muted.contains(&(client.node, CONN)));
    client.write(T0, batch(None, &["a"], 1));
    (0..many).for_each(|_| assert_eq!(given(client.answer()), [(FINE, 1)]));
    assert!(client.cluster.muted.is_empty());
}

#[test]
fn a_consumer_that_hangs_up_has_nothing_more_read_for_it() {
    let mut client = Client::with_old_records();
    client.send(BY_NAME, FetchRequest { min_bytes: 10_000, ..client.reading(&[(T0, 7)]) });
    client.send(BY_NAME, client.reading(&[(T0, 0)]));
    client.cluster.inputs.push_back((client.node, Input::Closed { conn: CONN }));
    let reads = |client: &Client| client.cluster.marks[&(client.node, coverage::FETCHED_FROM_DISK)];
    let before = reads(&client);
    client.write(T0, batch(None, &["a"], 1));
    client.cluster.pass(ms(600));
    assert_eq!(reads(&client), before);
}
