//! A right answer passes, and the same answer with one field wrong is told: every field that the checker promises to read. Here are
//! those of Fetch, Produce, ListOffsets and Metadata.

mod cluster;
mod topics;

use tidelog_core::id::{ConnId, NodeId, RaftGroupId, RequestId, TopicId};
use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ApiKey, ErrorCode, Records, Request, RequestBody, RequestHeader, Response, ResponseBody};
use tidelog_properties::fields::Fields;
use tidelog_properties::violation::kinds;

const GROUP: RaftGroupId = RaftGroupId(7);
const LINE: (NodeId, ConnId) = (NodeId(2), ConnId(4));
const TOPIC: TopicId = TopicId([3; 16]);

/// A broker whose one partition is committed from 5 to 20, and is led by 2 in epoch 3 since the time 100; epoch 1
/// ended at 9. It was started at 50.
fn broker() -> Fields {
    let mut fields = Fields::new();
    fields.applied(GROUP, 1, 9, 5);
    fields.applied(GROUP, 3, 20, 5);
    fields.elected(100, GROUP, NodeId(2), 3);
    fields.started(50, LINE.0);
    fields
}

/// Asks, and is told: after the time 100 it knows the leader.
fn ask(fields: &mut Fields, asked: RequestBody, told: ResponseBody) {
    let header = RequestHeader { api_key: ApiKey::Fetch, api_version: 12, correlation_id: 0, client_id: None };
    let request = Request { header, body: asked, bytes: 0, batches: Vec::new() };
    fields.asked(LINE.0, LINE.1, RequestId(1), &request);
    let response = Response { api_key: ApiKey::Fetch, api_version: 12, correlation_id: 0, body: told };
    fields.answered(LINE, RequestId(1), &response, 200, &|_, _| Some(GROUP));
}

#[track_caller]
fn breaks(fields: &Fields, expected: &[&str], what: &str) {
    assert_eq!(kinds(&fields.violations()), expected, "{what}: {:#?}", fields.violations());
    assert_eq!(fields.is_clean(), expected.is_empty());
}

/// A change of an answer that makes it wrong, and what it does.
type Wrong<T> = (&'static str, fn(&mut T));

/// The answer passes; with each of the changes it does not.
fn reads<T: Clone>(asked: &RequestBody, right: &T, body: fn(T) -> ResponseBody, wrong: &[Wrong<T>]) {
    let mut fields = broker();
    ask(&mut fields, asked.clone(), body(right.clone()));
    breaks(&fields, &[], "the right answer");
    for (what, change) in wrong {
        let (mut fields, mut told) = (broker(), right.clone());
        change(&mut told);
        ask(&mut fields, asked.clone(), body(told));
        breaks(&fields, &["wrong-field"], what);
    }
}

fn fetch() -> (RequestBody, FetchResponse) {
    let wanted = FetchPartition { partition: 0, fetch_offset: 8, ..FetchPartition::default() };
    let topic = FetchTopic { topic: String::new(), topic_id: TOPIC, partitions: vec![wanted] };
    let asked = FetchRequest { topics: vec![topic], ..FetchRequest::default() };
    let data = PartitionData {
        high_watermark: 18,
        last_stable_offset: 18,
        log_start_offset: 5,
        preferred_read_replica: -1,
        ..PartitionData::default()
    };
    let topic = FetchableTopicResponse { topic: String::new(), topic_id: TOPIC, partitions: vec![data] };
    (RequestBody::Fetch(asked), FetchResponse { responses: vec![topic], ..FetchResponse::default() })
}

fn endpoint(node_id: i32) -> NodeEndpoint {
    NodeEndpoint { node_id, host: "h".to_owned(), port: 9_092, rack: None }
}

fn data(told: &mut FetchResponse) -> &mut PartitionData {
    &mut told.responses[0].partitions[0]
}

#[test]
fn of_a_fetch() {
    let (asked, right) = fetch();
    reads(
        &asked,
        &right,
        ResponseBody::Fetch,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("a session", |told| told.session_id = 1),
            ("nothing", |told| told.responses.clear()),
            ("another topic", |told| told.responses[0].topic_id = TopicId([4; 16])),
            ("another partition", |told| data(told).partition_index = 1),
            ("a partition too many", |told| {
                let more = data(told).clone();
                told.responses[0].partitions.push(more);
            }),
            ("a preferred replica", |told| data(told).preferred_read_replica = 1),
            ("a leader beside no error", |told| {
                data(told).current_leader = LeaderIdAndEpoch { leader_id: 2, leader_epoch: 3 };
                told.node_endpoints = vec![endpoint(2)];
            }),
            ("a leader that is nowhere", |told| {
                data(told).error_code = 6;
                data(told).current_leader = LeaderIdAndEpoch { leader_id: 2, leader_epoch: 3 };
            }),
            ("a leader in another epoch", |told| {
                data(told).error_code = 6;
                data(told).current_leader = LeaderIdAndEpoch { leader_id: 2, leader_epoch: 2 };
                told.node_endpoints = vec![endpoint(2)];
            }),
            ("aborted transactions", |told| {
                data(told).aborted_transactions = Some(vec![AbortedTransaction::default()])
            }),
            ("a stable end that lags", |told| data(told).last_stable_offset = 17),
            ("more than was asked for", |told| data(told).records = Some(Records(vec![vec![0; 30].into()]))),
            ("watermark and start swapped", |told| {
                let data = data(told);
                std::mem::swap(&mut data.high_watermark, &mut data.log_start_offset);
                data.last_stable_offset = data.high_watermark;
            }),
            ("an end before what was asked for", |told| {
                data(told).high_watermark = 7;
                data(told).last_stable_offset = 7;
            }),
            ("an end that is not committed", |told| {
                data(told).high_watermark = 21;
                data(told).last_stable_offset = 21;
            }),
            ("a start that nobody moved", |told| data(told).log_start_offset = 6),
            ("a negative start", |told| data(told).log_start_offset = -1),
            ("an error with a stable end", |told| {
                data(told).error_code = 6;
                data(told).last_stable_offset = 17;
            }),
        ],
    );
}

/// Clients of versions before 13 know no topic ids, and not this error.
#[test]
fn of_a_fetch_by_name_that_no_id_is_unknown() {
    let (RequestBody::Fetch(mut asked), mut told) = fetch() else { unreachable!("it is one") };
    (asked.topics[0].topic, asked.topics[0].topic_id) = ("t".to_owned(), TopicId::ZERO);
    told.responses[0].topic = "t".to_owned();
    for (error, expected) in
        [(ErrorCode::UnknownTopicOrPartition, &[][..]), (ErrorCode::UnknownTopicId, &["wrong-field"])]
    {
        data(&mut told).error_code = error.code();
        let mut fields = broker();
        ask(&mut fields, RequestBody::Fetch(asked.clone()), ResponseBody::Fetch(told.clone()));
        breaks(&fields, expected, &error.to_string());
    }
}

#[test]
fn of_a_fetch_what_goes_back_on_a_connection() {
    let (asked, right) = fetch();
    let mut later = right.clone();
    data(&mut later).high_watermark = 17;
    data(&mut later).last_stable_offset = 17;
    let mut fields = broker();
    ask(&mut fields, asked.clone(), ResponseBody::Fetch(right.clone()));
    ask(&mut fields, asked.clone(), ResponseBody::Fetch(later.clone()));
    breaks(&fields, &["wrong-field"], "the end went back");
    let mut fields = broker();
    ask(&mut fields, asked.clone(), ResponseBody::Fetch(right));
    fields.closed(LINE.0, LINE.1);
    ask(&mut fields, asked, ResponseBody::Fetch(later));
    breaks(&fields, &[], "on another connection");
}

#[test]
fn of_a_produce() {
    let partition = PartitionProduceData { index: 2, records: None };
    let topic =
        TopicProduceData { name: "t".to_owned(), partition_data: vec![partition], ..TopicProduceData::default() };
    let asked = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 0, topic_data: vec![topic] };
    let told = PartitionProduceResponse { index: 2, base_offset: 19, log_start_offset: 5, ..Default::default() };
    let topic = TopicProduceResponse {
        name: "t".to_owned(),
        partition_responses: vec![told],
        ..TopicProduceResponse::default()
    };
    let right = ProduceResponse { responses: vec![topic], ..ProduceResponse::default() };
    fn told_of(told: &mut ProduceResponse) -> &mut PartitionProduceResponse {
        &mut told.responses[0].partition_responses[0]
    }
    reads(
        &RequestBody::Produce(asked),
        &right,
        ResponseBody::Produce,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("nothing", |told| told.responses.clear()),
            ("another topic", |told| told.responses[0].name = "u".to_owned()),
            ("another partition", |told| told_of(told).index = 0),
            ("an offset beside an error", |told| told_of(told).error_code = 6),
            ("a time that nobody wrote", |told| told_of(told).log_append_time_ms = 7),
            ("wrong records beside a success", |told| {
                told_of(told).record_errors = vec![BatchIndexAndErrorMessage::default()];
            }),
            ("a start behind it", |told| told_of(told).log_start_offset = 20),
            ("an offset that is not committed", |told| told_of(told).base_offset = 20),
        ],
    );
}

#[test]
fn of_list_offsets() {
    let at = |timestamp| {
        let partition = ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() };
        let topic = ListOffsetsTopic { name: "t".to_owned(), partitions: vec![partition] };
        let asked = ListOffsetsRequest { topics: vec![topic], ..ListOffsetsRequest::default() };
        RequestBody::ListOffsets(asked)
    };
    let right = |timestamp, offset| {
        let told = ListOffsetsPartitionResponse { timestamp, offset, leader_epoch: 3, ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "t".to_owned(), partitions: vec![told] };
        ListOffsetsResponse { topics: vec![topic], ..ListOffsetsResponse::default() }
    };
    fn told_of(told: &mut ListOffsetsResponse) -> &mut ListOffsetsPartitionResponse {
        &mut told.topics[0].partitions[0]
    }
    let body = ResponseBody::ListOffsets;
    reads(
        &at(-1),
        &right(-1, 20),
        body,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("another topic", |told| told.topics[0].name = "u".to_owned()),
            ("another partition", |told| told_of(told).partition_index = 1),
            ("an end that is not committed", |told| told_of(told).offset = 21),
            ("no end", |told| told_of(told).offset = -1),
            ("the time of an end", |told| told_of(told).timestamp = 4),
            ("no epoch", |told| told_of(told).leader_epoch = 0),
            ("a partition too many", |told| {
                let more = told_of(told).clone();
                told.topics[0].partitions.push(more);
            }),
        ],
    );
    reads(&at(-2), &right(-1, 5), body, &[("a start that nobody moved", |told| told_of(told).offset = 6)]);
    reads(
        &at(1_000),
        &right(1_000, 19),
        body,
        &[
            ("a record that is too old", |told| told_of(told).timestamp = 999),
            ("a record that is not there", |told| told_of(told).offset = 20),
        ],
    );
    reads(&at(1_000), &right(-1, -1), body, &[]);
}

#[test]
fn of_metadata() {
    let wanted = MetadataRequestTopic { name: Some("t".to_owned()), ..MetadataRequestTopic::default() };
    let asked = MetadataRequest { topics: Some(vec![wanted]), ..MetadataRequest::default() };
    let broker = |node_id| MetadataResponseBroker { node_id, host: "h".to_owned(), port: 9_092, rack: None };
    let partition = MetadataResponsePartition {
        leader_id: 2,
        leader_epoch: 3,
        replica_nodes: vec![1, 2],
        isr_nodes: vec![2],
        ..MetadataResponsePartition::default()
    };
    let topic = MetadataResponseTopic {
        name: Some("t".to_owned()),
        topic_id: TOPIC,
        partitions: vec![partition],
        topic_authorized_operations: i32::MIN,
        ..MetadataResponseTopic::default()
    };
    let right = MetadataResponse {
        brokers: vec![broker(1), broker(2)],
        cluster_id: Some("c".to_owned()),
        controller_id: 1,
        topics: vec![topic],
        cluster_authorized_operations: i32::MIN,
        ..MetadataResponse::default()
    };
    fn told_of(told: &mut MetadataResponse) -> &mut MetadataResponsePartition {
        &mut told.topics[0].partitions[0]
    }
    let asked = RequestBody::Metadata(asked);
    reads(
        &asked,
        &right,
        ResponseBody::Metadata,
        &[
            ("throttled", |told| told.throttle_time_ms = 1),
            ("a broker twice", |told| told.brokers[1].node_id = 1),
            ("a controller that is no broker", |told| told.controller_id = 3),
            ("a broker without a host", |told| told.brokers[0].host.clear()),
            ("a broker without a port", |told| told.brokers[0].port = 0),
            ("what may be done to the cluster", |told| told.cluster_authorized_operations = 0),
            ("what may be done to a topic", |told| told.topics[0].topic_authorized_operations = 0),
            ("another topic", |told| told.topics[0].name = Some("u".to_owned())),
            ("a partition that is not the first", |told| told_of(told).partition_index = 1),
            ("a replica twice", |told| told_of(told).replica_nodes = vec![2, 2]),
            ("no replicas", |told| told_of(told).replica_nodes.clear()),
            ("others in sync", |told| told_of(told).isr_nodes = vec![3]),
            ("others down", |told| told_of(told).offline_replicas = vec![3]),
            ("a leader that is no replica", |told| told_of(told).leader_id = 3),
            ("no epoch", |told| told_of(told).leader_epoch = 0),
            ("an older leader", |told| told_of(told).leader_epoch = 2),
            ("a leader beside an error", |told| told_of(told).error_code = 5),
            ("no leader beside no error", |told| told_of(told).leader_id = -1),
            ("no leader, long after one was elected", |told| {
                (told_of(told).leader_id, told_of(told).error_code) = (-1, 5);
            }),
            ("a topic of the brokers", |told| told.topics[0].is_internal = true),
            ("the epoch of another leader", |told| told_of(told).leader_id = 1),
        ],
    );

    let mut unknown = right.clone();
    (told_of(&mut unknown).leader_id, told_of(&mut unknown).error_code) = (-1, 5);
    let mut fields = self::broker();
    fields.started(200, LINE.0);
    ask(&mut fields, asked.clone(), ResponseBody::Metadata(unknown));
    breaks(&fields, &[], "a broker that has just started knows no leader");

    let another = MetadataResponse { cluster_id: Some("d".to_owned()), ..right.clone() };
    let mut fields = self::broker();
    ask(&mut fields, asked.clone(), ResponseBody::Metadata(right));
    ask(&mut fields, asked, ResponseBody::Metadata(another));
    breaks(&fields, &["wrong-field"], "another cluster");
}

#[test]
fn of_an_answer_to_another_question() {
    let (asked, _) = fetch();
    let mut fields = broker();
    ask(&mut fields, asked, ResponseBody::Produce(ProduceResponse::default()));
    breaks(&fields, &["wrong-field"], "an answer of another kind");
}
