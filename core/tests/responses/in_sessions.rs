//! Fetch sessions (KIP-227): what an incremental response lists, and when a session ends.

use tidelog_broker::effect::{Effect, Input};
use tidelog_protocol::id::{ConnId, TopicId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, Records};

use super::{Client, T0, T1, ms};
use crate::support::requests::{batch, body_of, error_of};
use crate::support::test_cluster::Seen;

const BY_NAME: i16 = 12;
const BY_ID: i16 = 13;
const FINE: ErrorCode = ErrorCode::None;

/// The index, error, high watermark and number of batches of a partition in a response.
type Listed = (i32, ErrorCode, i64, usize);

/// A consumer of the topic `t`, which has three partitions.
struct Consumer {
    client: Client,
    version: i16,
    topic_id: TopicId,
    id: i32,
    epoch: i32,
}

fn listed(response: &FetchResponse) -> Vec<Listed> {
    let result = |data: &PartitionData| {
        let batches = views(data.records.as_ref().map(Records::to_bytes).unwrap_or_default(), Check::Crc);
        (data.partition_index, error_of(data.error_code), data.high_watermark, batches.count())
    };
    let mut listed: Vec<Listed> = response.responses.iter().flat_map(|it| &it.partitions).map(result).collect();
    listed.sort_by_key(|(index, ..)| *index);
    listed
}

impl Consumer {
    fn new(version: i16, slots: u32) -> Self {
        let mut client = Client::new(1, 3, |_| {});
        client.cluster.settings.fetch_session_slots = slots;
        client.restart();
        let topic_id = client.id_of("t").expect("the topic exists");
        Self { client, version, topic_id, id: 0, epoch: 0 }
    }

    /// Opens a session for all partitions.
    fn following(version: i16) -> Self {
        let mut consumer = Self::new(version, 2);
        assert_eq!(consumer.fetch(&[(0, 0), (1, 0), (2, 0)]), [0, 1, 2].map(|index| (index, FINE, 0, 0)));
        assert_ne!(consumer.id, 0);
        consumer
    }

    /// The session's next request, with these partitions and offsets. It does not wait.
    fn request(&self, offsets: &[(i32, i64)]) -> FetchRequest {
        let partition = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let partitions = offsets.iter().map(partition).collect();
        let topics = vec![FetchTopic { topic: "t".into(), topic_id: self.topic_id, partitions }];
        FetchRequest { min_bytes: 1, session_id: self.id, session_epoch: self.epoch, topics, ..Default::default() }
    }

    fn receive(&mut self) -> Vec<Listed> {
        let response = body_of!(Fetch, self.client.answer());
        assert_eq!(error_of(response.error_code), FINE);
        assert!(self.epoch == 0 || response.session_id == self.id);
        self.id = response.session_id;
        self.epoch += 1;
        listed(&response)
    }

    fn send(&mut self, request: FetchRequest) -> Vec<Listed> {
        self.client.send(self.version, request);
        self.receive()
    }

    fn fetch(&mut self, offsets: &[(i32, i64)]) -> Vec<Listed> {
        self.send(self.request(offsets))
    }

    fn rejection(&mut self, version: i16, request: FetchRequest) -> ErrorCode {
        let response = body_of!(Fetch, self.client.ask(version, request));
        assert_eq!((response.session_id, response.responses.len()), (0, 0));
        error_of(response.error_code)
    }

    fn write(&mut self, partition: i32) {
        self.client.write(("t", partition), batch(None, &["value"], 1));
    }

    /// Returns whether a full fetch on a new connection gets a session.
    fn opens_another(&mut self, conn: u64) -> bool {
        let request = FetchRequest { session_id: 0, session_epoch: 0, ..self.request(&[(0, 0)]) };
        let Client { cluster, node } = &mut self.client;
        let conn = cluster.open(*node, conn);
        body_of!(Fetch, cluster.ask(*node, conn, self.version, request)).session_id != 0
    }

    /// The numbers of sessions, of their partitions and of evictions.
    fn metrics(&self) -> (u64, u64, u64) {
        let metrics = self.client.cluster.metrics(self.client.node).fetch_sessions;
        (metrics.sessions, metrics.partitions, metrics.evictions)
    }
}

#[test]
fn incremental_fetch_lists_only_what_has_changed() {
    for version in [7, BY_NAME, BY_ID] {
        let mut consumer = Consumer::following(version);
        assert_eq!(consumer.fetch(&[]), []);
        consumer.write(1);
        assert_eq!(consumer.fetch(&[]), [(1, FINE, 1, 1)]);
        assert_eq!(consumer.fetch(&[]), [(1, FINE, 1, 1)], "the offset has not moved");
        assert_eq!(consumer.fetch(&[(1, 1)]), []);
        consumer.client.trim(T1, 1);
        assert_eq!(consumer.fetch(&[]), [(1, FINE, 1, 0)], "the log start offset has moved");
        consumer.client.cluster.pass(ms(2_000));
        assert_eq!(consumer.fetch(&[]), []);
    }
}

#[test]
fn empty_incremental_fetch_waits_for_any_partition_of_its_session() {
    let mut consumer = Consumer::following(BY_ID);
    consumer.client.send(BY_ID, FetchRequest { max_wait_ms: 500, ..consumer.request(&[]) });
    consumer.client.cluster.pass(ms(499));
    consumer.client.waits();
    consumer.write(2);
    assert_eq!(consumer.receive(), [(2, FINE, 1, 1)]);
}

#[test]
fn large_fetch_without_a_session_drops_its_partitions_if_too_many_wait() {
    let mut client = Client::new(1, 101, |settings| settings.fetch_partitions_max = 150);
    let partition = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let partitions = (0..101).map(partition).collect();
    let topics = vec![FetchTopic { topic: "t".into(), topic_id: TopicId::ZERO, partitions }];
    let request = FetchRequest { min_bytes: 1, max_wait_ms: 60_000, topics, ..Default::default() };
    let first = client.cluster.open(client.node, 100);
    client.cluster.send(client.node, first, BY_NAME, &request.clone().into());
    client.send(BY_NAME, request);
    client.cluster.pass(ms(499));
    client.waits();
    client.cluster.pass(ms(1));
    assert_eq!(listed(&body_of!(Fetch, client.answer())), []);
    client.write(T1, batch(None, &["value"], 1));
    let response = body_of!(Fetch, client.cluster.take_response(first).expect("the first fetch has kept watching"));
    assert_eq!(listed(&response)[1], (1, FINE, 1, 1));
}

#[test]
fn pipelined_fetches_change_their_session_in_order() {
    let mut consumer = Consumer::following(BY_ID);
    consumer.client.send(BY_ID, FetchRequest { max_wait_ms: 500, ..consumer.request(&[]) });
    consumer.client.send(BY_ID, FetchRequest { session_epoch: 2, ..consumer.request(&[(2, 1)]) });
    consumer.write(2);
    assert_eq!(consumer.receive(), [(2, FINE, 1, 1)]);
    assert_eq!(consumer.receive(), []);
}

#[test]
fn forgotten_partition_is_not_read_until_it_is_added_again() {
    for version in [BY_NAME, BY_ID] {
        let mut consumer = Consumer::following(version);
        consumer.write(0);
        let forgotten = ForgottenTopic { topic: "t".into(), topic_id: consumer.topic_id, partitions: vec![0, 1, 1, 9] };
        assert_eq!(consumer.send(FetchRequest { forgotten_topics_data: vec![forgotten], ..consumer.request(&[]) }), []);
        consumer.write(1);
        assert_eq!(consumer.fetch(&[]), []);
        assert_eq!(consumer.metrics(), (1, 1, 0));
        assert_eq!(consumer.fetch(&[(0, 1), (1, 0)]), [(0, FINE, 1, 0), (1, FINE, 1, 1)]);
    }
}

#[test]
fn error_is_listed_until_it_ends_and_then_the_partition_once_more() {
    let mut consumer = Consumer::following(BY_ID);
    let mut request = consumer.request(&[(0, 0), (1, 5)]);
    request.topics[0].partitions[0].current_leader_epoch = consumer.client.leader(T0).leader_epoch + 1;
    let errors = [(0, ErrorCode::UnknownLeaderEpoch, 0, 0), (1, ErrorCode::OffsetOutOfRange, 0, 0)];
    assert_eq!(consumer.send(request), errors);
    assert_eq!(consumer.fetch(&[]), errors);
    assert_eq!(consumer.fetch(&[(0, 0), (1, 0)]), [(0, FINE, 0, 0), (1, FINE, 0, 0)]);
    assert_eq!(consumer.fetch(&[]), []);
}

#[test]
fn repeated_errors_hold_memory_until_they_are_sent() {
    let mut consumer = Consumer::following(BY_ID);
    let unknown: Vec<_> = (3..1_003).map(|partition| (partition, 0)).collect();
    consumer.fetch(&unknown);
    consumer.client.cluster.watch =
        Some(|_, _, seen| matches!(seen, Seen::Effect(Effect::Flush { .. })).then(String::new));
    assert_eq!(consumer.fetch(&[]).len(), unknown.len());
    assert_eq!(consumer.client.cluster.log.len(), 1, "the next fetch must wait for this response");
}

#[test]
fn diverging_epoch_is_always_listed() {
    let mut consumer = Consumer::following(BY_ID);
    consumer.write(0);
    let mut request = consumer.request(&[(0, 5)]);
    request.topics[0].partitions[0].last_fetched_epoch = consumer.client.leader(T0).leader_epoch;
    assert_eq!(consumer.send(request), [(0, FINE, 1, 0)]);
    assert_eq!(consumer.fetch(&[]), [(0, FINE, 1, 0)]);
}

#[test]
fn recreated_topic_is_followed_by_name_and_not_by_id() {
    for (version, unknown) in [(BY_NAME, ErrorCode::UnknownTopicOrPartition), (BY_ID, ErrorCode::UnknownTopicId)] {
        let mut consumer = Consumer::following(version);
        consumer.client.delete_t();
        let errors = [0, 1, 2].map(|index| (index, unknown, -1, 0));
        assert_eq!(consumer.fetch(&[]), errors);
        consumer.client.create(("t", 3, 1), &[]);
        consumer.client.cluster.ready();
        consumer.write(0);
        let followed = [(0, FINE, 1, 1), (1, FINE, 0, 0), (2, FINE, 0, 0)];
        assert_eq!(consumer.fetch(&[]), if version == BY_ID { errors } else { followed });
    }
}

/// KAFKA-12330: a partition must keep its place when it is listed only for its high watermark.
#[test]
fn partitions_take_turns_when_responses_are_full() {
    let mut consumer = Consumer::following(BY_ID);
    let mut served = Vec::new();
    for _ in 0..6 {
        (0..3).for_each(|partition| consumer.write(partition));
        let listed = consumer.send(FetchRequest { max_bytes: 1, ..consumer.request(&[]) });
        assert_eq!(listed.len(), 3);
        served.extend(listed.into_iter().filter(|(.., batches)| *batches > 0).map(|(index, ..)| index));
    }
    assert_eq!(served[..3], served[3..]);
    served[..3].sort_unstable();
    assert_eq!(served[..3], [0, 1, 2]);
}

#[test]
fn request_that_does_not_continue_the_session_is_rejected_and_changes_nothing() {
    let mut consumer = Consumer::following(BY_ID);
    let request = consumer.request(&[(0, 7)]);
    for session_epoch in [2, -2, i32::MAX] {
        let rejection = consumer.rejection(BY_ID, FetchRequest { session_epoch, ..request.clone() });
        assert_eq!(rejection, ErrorCode::InvalidFetchSessionEpoch);
    }
    for session_id in [0, consumer.id + 1] {
        let rejection = consumer.rejection(BY_ID, FetchRequest { session_id, ..request.clone() });
        assert_eq!(rejection, ErrorCode::FetchSessionIdNotFound);
    }
    assert_eq!(consumer.rejection(BY_NAME, request.clone()), ErrorCode::FetchSessionTopicIdError);
    let elsewhere = body_of!(Fetch, consumer.client.aside(BY_ID, request));
    assert_eq!(error_of(elsewhere.error_code), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(consumer.fetch(&[]), []);
}

#[test]
fn session_ends_with_a_full_fetch_or_with_its_connection() {
    let mut consumer = Consumer::following(BY_ID);
    let stale = consumer.request(&[]);
    // Some clients ask for a new session with every request.
    for _ in 0..3 {
        (consumer.id, consumer.epoch) = (0, 0);
        consumer.fetch(&[(0, 0)]);
        assert_eq!(consumer.metrics(), (1, 1, 0));
    }
    assert_eq!(consumer.rejection(BY_ID, stale), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(consumer.rejection(BY_ID, FetchRequest { session_epoch: -1, ..consumer.request(&[]) }), FINE);
    assert_eq!(consumer.metrics(), (0, 0, 0));

    assert!(consumer.opens_another(3));
    consumer.client.cluster.inputs.push_back((consumer.client.node, Input::Closed { conn: ConnId(3) }));
    consumer.client.cluster.settle();
    assert_eq!(consumer.metrics(), (0, 0, 0));
}

/// KAFKA-9137: a session counts as used even if its partitions do not change.
#[test]
fn full_cache_evicts_only_unused_sessions() {
    assert!(!Consumer::new(BY_ID, 0).opens_another(3));
    let mut consumer = Consumer::following(BY_ID);
    assert!(consumer.opens_another(3));
    consumer.client.cluster.pass(ms(119_000));
    assert!(!consumer.opens_another(4));
    assert_eq!(consumer.fetch(&[]), []);
    consumer.client.cluster.pass(ms(1_000));
    assert!(consumer.opens_another(5));
    assert_eq!(consumer.metrics(), (2, 4, 1));
    assert_eq!(consumer.fetch(&[]), []);
}

#[test]
fn names_and_repetitions_that_no_consumer_sends_are_not_cached() {
    let mut consumer = Consumer::following(BY_NAME);
    let mut request = consumer.request(&[(0, 0)]);
    request.topics[0].topic = "t".repeat(250);
    assert_eq!(consumer.rejection(BY_NAME, request.clone()), ErrorCode::FetchSessionIdNotFound);
    let long_rack = FetchRequest { rack_id: "r".repeat(256), ..consumer.request(&[(0, 0)]) };
    for request in [request, long_rack, consumer.request(&[(0, 0), (0, 0)])] {
        let response = body_of!(Fetch, consumer.client.aside(BY_NAME, FetchRequest { session_epoch: 0, ..request }));
        assert_eq!((response.error_code, response.session_id, response.responses.len()), (0, 0, 1));
    }
    assert_eq!(consumer.metrics(), (0, 0, 1));
}
