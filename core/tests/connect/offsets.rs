//! Where connectors stand, asked and changed by REST: sources in the worker's file, sinks in the group that a broker keeps.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{Effect, Input};
use tidelog_config::providers::ProviderValues;
use tidelog_connect::{FromTask, RestRequest, RestResponse, State, TaskId, ToTask, WorkerEffect, WorkerInput};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{
    ErrorCode, FrameReader, Request, RequestBody, Response, ResponseBody, api_versions_response, decode_request,
};
use tidelog_protocol::time::{Duration, Instant};

use crate::support::worker::World;

/// A worker, its tasks, its file, and the only broker.
struct Office {
    world: World,
    /// Where the group of the sink `n` stands.
    group: BTreeMap<(String, i32), i64>,
    /// Nobody can reach the broker.
    away: bool,
    /// Members that the group has yet.
    members: u32,
    /// Tasks that do not end.
    stuck: bool,
    /// What the file of positions was told last.
    saved: String,
    answers: BTreeMap<u64, RestResponse>,
    readers: BTreeMap<u64, FrameReader>,
    asked: u64,
}

impl Office {
    /// With a source `a` and a sink `n`, which run.
    fn new() -> Self {
        let (group, answers, readers) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let (world, saved) = (World::new(), String::new());
        let mut office =
            Self { world, group, away: false, members: 0, stuck: false, saved, answers, readers, asked: 0 };
        // The file is new.
        office.settle(WorkerInput::Saved(Ok(())));
        let source = json!({ "connector.class": "FileStreamSource", "file": "in", "topic": "t" });
        let sink = json!({ "connector.class": "FileStreamSink", "topics": "t" });
        assert_eq!([office.ask("PUT", "a/config", &source).0, office.ask("PUT", "n/config", &sink).0], [201, 201]);
        office
    }

    /// The code, and the body.
    fn ask(&mut self, method: &str, path: &str, body: &Json) -> (u16, Json) {
        let id = self.begin(method, path, body);
        let answer = self.answers.remove(&id).expect("an answer");
        (answer.code, answer.body.unwrap_or_default())
    }

    fn begin(&mut self, method: &str, path: &str, body: &Json) -> u64 {
        self.asked += 1;
        let request = RestRequest {
            method: method.to_owned(),
            path: format!("/connectors/{path}"),
            query: String::new(),
            body: if body.is_null() { Bytes::new() } else { body.to_string().into() },
        };
        self.settle(WorkerInput::Ask { id: self.asked, request, found: ProviderValues::new() });
        self.asked
    }

    /// Everything that follows from an input, but for what takes time.
    fn settle(&mut self, input: WorkerInput) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.world.step(input);
            for effect in std::mem::take(&mut self.world.effects) {
                match effect {
                    WorkerEffect::Task(task, ToTask::Stop { .. }) if !self.stuck => {
                        inputs.push_back(WorkerInput::Task(task, FromTask::Stopped));
                    }
                    WorkerEffect::Save { bytes, .. } => {
                        self.saved = String::from_utf8(bytes).expect("text");
                        inputs.push_back(WorkerInput::Saved(Ok(())));
                    }
                    WorkerEffect::Answer { id, answer } => assert!(self.answers.insert(id, answer).is_none()),
                    WorkerEffect::Net(Effect::Connect { conn, .. }) => {
                        self.readers.insert(conn, FrameReader::new());
                        let how = if self.away { Input::Disconnected { conn } } else { Input::Connected { conn } };
                        inputs.push_back(WorkerInput::Net(how));
                    }
                    WorkerEffect::Net(Effect::Transmit { conn, bytes }) => {
                        let reader = self.readers.get_mut(&conn).expect("a connection");
                        reader.feed(&bytes.concat());
                        while let Some(frame) = reader.next_frame().expect("frames") {
                            let request = decode_request(frame).expect("a request");
                            let answer = carry_out(&mut self.group, &mut self.members, &request);
                            let bytes = Response::to(&request.header, answer).encode().concat().into();
                            inputs.push_back(WorkerInput::Net(Input::Received { conn, bytes }));
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let until = self.world.now.mono + time;
        while self.world.now.mono < until {
            self.world.now.mono = self.world.now.mono + Duration::from_secs(1);
            self.settle(WorkerInput::Wake);
        }
    }
}

fn carry_out(group: &mut BTreeMap<(String, i32), i64>, members: &mut u32, request: &Request) -> ResponseBody {
    match &request.body {
        RequestBody::ApiVersions(_) => api_versions_response(request.header.api_version, ErrorCode::None).into(),
        RequestBody::Metadata(_) => {
            let broker = MetadataResponseBroker { node_id: 1, host: "b".to_owned(), port: 9092, rack: None };
            MetadataResponse { brokers: vec![broker], ..Default::default() }.into()
        }
        RequestBody::FindCoordinator(_) => {
            let one = Coordinator { key: "connect-n".to_owned(), node_id: 1, ..Default::default() };
            FindCoordinatorResponse { node_id: 1, coordinators: vec![one], ..Default::default() }.into()
        }
        RequestBody::OffsetFetch(asked) => {
            assert_eq!(asked.groups[0].group_id, "connect-n");
            let topics = group.iter().map(|((topic, partition), at)| OffsetFetchResponseTopics {
                name: topic.clone(),
                partitions: vec![OffsetFetchResponsePartitions {
                    partition_index: *partition,
                    committed_offset: *at,
                    ..Default::default()
                }],
                ..Default::default()
            });
            let one = OffsetFetchResponseGroup { topics: topics.collect(), ..Default::default() };
            OffsetFetchResponse { groups: vec![one], ..Default::default() }.into()
        }
        RequestBody::OffsetCommit(asked) => {
            for (topic, one) in
                asked.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
            {
                group.insert((topic.name.clone(), one.partition_index), one.committed_offset);
            }
            OffsetCommitResponse::default().into()
        }
        RequestBody::OffsetDelete(asked) => {
            for (topic, one) in
                asked.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
            {
                group.remove(&(topic.name.clone(), one.partition_index));
            }
            OffsetDeleteResponse::default().into()
        }
        RequestBody::DeleteGroups(_) => {
            let error = match (*members, group.len()) {
                (1.., _) => ErrorCode::NonEmptyGroup,
                (0, 0) => ErrorCode::GroupIdNotFound,
                _ => ErrorCode::None,
            };
            // Each time one is gone.
            *members = members.saturating_sub(1);
            if error == ErrorCode::None {
                group.clear();
            }
            let result = DeletableGroupResult {
                group_id: "connect-n".to_owned(),
                error_code: error.code(),
                ..Default::default()
            };
            DeleteGroupsResponse { results: vec![result], ..Default::default() }.into()
        }
        other => panic!("nobody asks such a thing: {other:?}"),
    }
}

/// What a sink is to be told, as Kafka's worker takes it.
fn place(partition: &Json, offset: &Json) -> Json {
    let offset = if offset.is_null() { Json::Null } else { json!({ "kafka_offset": offset }) };
    json!({ "partition": { "kafka_topic": "t", "kafka_partition": partition }, "offset": offset })
}

fn file(position: &Json) -> Json {
    json!({ "offsets": [{ "partition": { "filename": "in" }, "offset": position }] })
}

#[test]
fn a_sink_stands_where_its_group_does_and_is_set_there() {
    let mut office = Office::new();
    office.group.insert(("t".to_owned(), 0), 7);
    let stands = |office: &mut Office| office.ask("GET", "n/offsets", &Json::Null).1["offsets"].clone();
    assert_eq!(stands(&mut office), json!([place(&json!(0), &json!(7))]));
    assert_eq!(office.ask("PUT", "n/stop", &Json::Null).0, 204);
    let two = json!({ "offsets": [place(&json!("1"), &json!("5")), place(&json!(0), &Json::Null)] });
    assert_eq!(office.ask("PATCH", "n/offsets", &two).0, 200);
    assert_eq!(stands(&mut office), json!([place(&json!(1), &json!(5))]));
    // The second time there is no group.
    assert_eq!([(); 2].map(|()| office.ask("DELETE", "n/offsets", &Json::Null).0), [200, 200]);
    assert_eq!(stands(&mut office), json!([]));
}

#[test]
fn members_that_are_gone_are_waited_for_and_others_are_told_of() {
    let mut office = Office::new();
    office.group.insert(("t".to_owned(), 0), 7);
    office.ask("PUT", "n/stop", &Json::Null);
    for (members, code) in [(5, 200), (100, 500)] {
        office.members = members;
        let waits = office.begin("DELETE", "n/offsets", &Json::Null);
        assert!(!office.answers.contains_key(&waits));
        office.pass(Duration::from_secs(21));
        assert_eq!(office.answers.remove(&waits).map(|answer| answer.code), Some(code));
    }
}

#[test]
fn a_source_is_set_in_the_file_and_begins_there() {
    let mut office = Office::new();
    assert_eq!(office.ask("PUT", "a/stop", &Json::Null).0, 204);
    let told = file(&json!({ "position": 4, "mark": 1 }));
    assert_eq!(office.ask("PATCH", "a/offsets", &told).0, 200);
    assert!(office.saved.contains(r#"{"position":4}"#), "durable, and without a mark: {}", office.saved);
    assert_eq!(office.ask("GET", "a/offsets", &Json::Null).1, file(&json!({ "position": 4 })));
    assert_eq!(office.ask("DELETE", "a/offsets", &Json::Null).0, 200);
    assert!(office.saved.trim_end().ends_with(",null]"), "{}", office.saved);
    assert_eq!(office.ask("GET", "a/offsets", &Json::Null).1, json!({ "offsets": [] }));
    assert_eq!(office.ask("DELETE", "a/offsets", &Json::Null).0, 200, "nothing is left to forget");
}

#[test]
fn nothing_is_changed_before_all_tasks_have_ended() {
    let mut office = Office::new();
    office.stuck = true;
    let told = file(&json!({ "position": 4 }));
    for path in ["a/offsets", "n/offsets"] {
        let (code, body) = office.ask("DELETE", path, &Json::Null);
        assert!(code == 400 && body["message"].as_str().is_some_and(|why| why.contains("STOPPED")), "{body}");
    }
    office.ask("PUT", "a/stop", &Json::Null);
    let waits = office.begin("PATCH", "a/offsets", &told);
    assert!(!office.answers.contains_key(&waits) && !office.saved.contains("position\":4"));
    let task = TaskId { connector: "a".to_owned(), nth: 0 };
    // Its last word comes before.
    let last = vec![(
        BTreeMap::from([("filename".to_owned(), json!("in"))]),
        BTreeMap::from([("position".to_owned(), json!(9))]),
    )];
    office.settle(WorkerInput::Task(task.clone(), FromTask::Save { attempt: 1, through: 1, positions: last }));
    office.settle(WorkerInput::Task(task, FromTask::Stopped));
    assert_eq!(office.answers.remove(&waits).map(|answer| answer.code), Some(200));
    assert_eq!(office.ask("GET", "a/offsets", &Json::Null).1, told);
    // Somebody resumes it meanwhile.
    office.ask("PUT", "n/stop", &Json::Null);
    let waits = office.begin("DELETE", "n/offsets", &Json::Null);
    office.ask("PUT", "n/resume", &Json::Null);
    assert_eq!(office.answers.remove(&waits).map(|answer| answer.code), Some(400));
}

#[test]
fn who_asks_while_brokers_are_away_hears_so_after_ninety_seconds() {
    let mut office = Office::new();
    office.away = true;
    let waits = office.begin("GET", "n/offsets", &Json::Null);
    office.pass(Duration::from_secs(85));
    assert!(!office.answers.contains_key(&waits));
    office.pass(Duration::from_secs(6));
    let answer = office.answers.remove(&waits).expect("an answer");
    assert_eq!(answer.code, 500);
    office.away = false;
    assert_eq!(office.ask("GET", "a/offsets", &Json::Null).0, 200);
    let again = office.begin("GET", "n/offsets", &Json::Null);
    office.pass(Duration::from_secs(10));
    assert_eq!(office.answers.remove(&again).map(|answer| answer.code), Some(200));
}

#[test]
fn who_waits_for_a_task_that_does_not_end_hears_so_after_ninety_seconds() {
    let mut office = Office::new();
    office.stuck = true;
    office.ask("PUT", "a/stop", &Json::Null);
    let waits = office.begin("DELETE", "a/offsets", &Json::Null);
    office.pass(Duration::from_secs(89));
    assert!(!office.answers.contains_key(&waits));
    office.pass(Duration::from_secs(1));
    let answer = office.answers.remove(&waits).expect("an answer");
    assert!(answer.code == 500 && answer.body.is_some_and(|body| body.to_string().contains("tasks")));
}

#[test]
fn what_is_no_position_is_refused_with_its_cure() {
    let mut office = Office::new();
    assert_eq!(["a/stop", "n/stop"].map(|path| office.ask("PUT", path, &Json::Null).0), [204, 204]);
    let sinks = [
        (place(&json!("x"), &json!(1)), "partition"),
        (place(&json!(0), &json!(1.5)), "offset"),
        (place(&json!(0), &json!(-1)), "non-negative"),
        (json!({ "offset": { "kafka_offset": 1 } }), "cannot be null"),
        (json!({ "partition": { "kafka_topic": "t" } }), "kafka_partition"),
        (json!({ "partition": { "kafka_topic": "t", "kafka_partition": 0 }, "offset": {} }), "kafka_offset"),
    ];
    let sources = [
        (json!({ "partition": { "file": "in" }, "offset": { "position": 1 } }), "filename"),
        (json!({ "partition": { "filename": "in" }, "offset": { "position": "1" } }), "position"),
        (json!({ "partition": 3, "offset": null }), "object"),
    ];
    let all = sinks.map(|it| ("n/offsets", it)).into_iter().chain(sources.map(|it| ("a/offsets", it)));
    for (path, (entry, cure)) in all {
        let (code, body) = office.ask("PATCH", path, &json!({ "offsets": [entry] }));
        assert!(code == 400 && body["message"].as_str().is_some_and(|why| why.contains(cure)), "{entry}: {body}");
    }
    for body in [json!({}), json!({ "offsets": [] }), json!([1]), Json::Null] {
        assert_eq!(office.ask("PATCH", "a/offsets", &body).0, 400, "{body}");
    }
    assert_eq!(office.ask("PATCH", "nope/offsets", &json!({})).0, 404);
}

#[test]
fn a_task_that_waits_says_for_how_long_yet() {
    let mut office = Office::new();
    let (why, pause) = ("the disk is full".to_owned(), Duration::from_secs(20));
    let task = TaskId { connector: "n".to_owned(), nth: 0 };
    office.settle(WorkerInput::Task(task, FromTask::Is(State::Restarting { why, pause })));
    office.world.now.mono = Instant(5_000_000);
    let status = office.ask("GET", "n/tasks/0/status", &Json::Null).1;
    assert_eq!((&status["state"], &status["next_restart_ms"]), (&json!("RESTARTING"), &json!(15_000)));
}
