//! Tasks skip bad records, count them and write them to the dead letter queue, but never skip for a fault of a topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::Consumed;
use tidelog_connect::{FromTask, State, TaskInput, TaskMetrics};
use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::batch::{Builder, Check, Compression, Compressor, Record, views};
use tidelog_protocol::time::{Duration, Timestamp};
use tidelog_spi::contract::{FromConnector, SourceRecord};
use tidelog_spi::data::{Datum, Value};
use tidelog_spi::truncate::{MARKER, Truncation};

use super::with_broker::{NODE, World, tasks_on};

const CONN: ConnId = ConnId(1);

/// Creates a task that skips bad records into the topic `letters`, and the given topics with one config each.
fn world(connector: &Json, more: &Json, topics: &[(&str, &str, &str)]) -> World {
    let mut config = json!({
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "letters",
        "errors.deadletterqueue.context.headers.enable": true,
    });
    for settings in [connector, more] {
        config.as_object_mut().expect("an object").extend(settings.as_object().expect("an object").clone());
    }
    let mut world = World::of(&config);
    world.states = Some(Vec::new());
    for (topic, name, value) in topics {
        assert_eq!(world.cluster.create(NODE, CONN, (topic, 1, 1), &[(name, value)]), 0);
    }
    world
}

fn sink() -> Json {
    json!({ "topics": "t", "value.converter": "JsonConverter", "value.converter.schemas.enable": false })
}

fn source() -> Json {
    json!({ "connector.class": "FileStreamSource", "topic": "out" })
}

/// Writes compressed records to the topic `t`. Each has a key, a value and a number of headers.
fn fill(world: &mut World, records: &[(Option<&str>, &str, usize)]) {
    world.cluster.pass(Duration::from_secs(1));
    let mut builder = Builder::new();
    for (key, value, headers) in records {
        let headers = vec![(String::new(), None); *headers];
        builder.push(Timestamp(1), key.map(str::as_bytes), Some(value.as_bytes()), &headers);
    }
    assert_eq!(
        world.cluster.produce(NODE, CONN, "t", builder.build_with(Compressor::new(Compression::Zstd))).error_code,
        0
    );
}

/// Starts a source whose connector sends these values.
fn run_source(world: &mut World, values: Vec<Value>) {
    let record = |value| SourceRecord { value: Datum { schema: None, value }, ..record("out", "") };
    run_records(world, values.into_iter().map(record).collect());
}

fn record(topic: &str, value: &str) -> SourceRecord {
    SourceRecord { topic: topic.into(), value: Datum { schema: None, value: text(value) }, ..SourceRecord::default() }
}

fn run_records(world: &mut World, records: Vec<SourceRecord>) {
    world.start(0);
    send(world, 0, records);
}

/// Has the connector send records, each with an offset.
fn send(world: &mut World, first: u64, mut records: Vec<SourceRecord>) {
    for (record, position) in records.iter_mut().zip(first + 1..) {
        record.offset = Some(Arc::new([("position".to_owned(), json!(position))].into()));
    }
    world.step(0, TaskInput::Connector { attempt: 1, said: vec![FromConnector::Batch { first, records }] });
    world.pass(Duration::from_secs(70));
}

fn read(world: &mut World, topic: &str) -> Vec<Record> {
    let batches = world.cluster.fetch(NODE, CONN, topic, 0, 0).records.map(|it| it.to_bytes()).unwrap_or_default();
    views(batches, Check::Crc).flat_map(|view| view.expect("a batch").records().expect("records")).collect()
}

fn header(record: &Record, name: &str) -> String {
    let found = record.headers.iter().find(|(known, _)| known.strip_prefix("__connect.errors.") == Some(name));
    String::from_utf8_lossy(found.and_then(|(_, value)| value.as_deref()).unwrap_or_default()).into_owned()
}

/// Returns the total of one counter.
fn total(world: &World, counter: fn(&TaskMetrics) -> u64) -> u64 {
    let messages = world.tasks[0].messages.iter();
    messages.map(|it| if let FromTask::Activity { metrics, .. } = it { counter(metrics) } else { 0 }).sum()
}

/// Returns the numbers of delivered records, skipped records and dead letters.
fn counts(world: &World) -> [u64; 3] {
    [total(world, |it| it.records), total(world, |it| it.skipped), total(world, |it| it.dead_letters)]
}

fn saved_through(world: &World) -> Option<u64> {
    let mut messages = world.tasks[0].messages.iter().rev();
    messages.find_map(|it| if let FromTask::Save { through, .. } = it { Some(*through) } else { None })
}

fn failure(world: &World) -> Option<&str> {
    world.states.iter().flatten().find_map(|state| match state {
        State::Restarting { why, .. } | State::Failed { why } => Some(why.as_str()),
        _ => None,
    })
}

fn text(text: &str) -> Value {
    Value::String(text.into())
}

#[test]
fn record_that_a_setting_of_the_connector_skips_is_kept_and_counted_without_tolerance() {
    let settings = json!({
        "connector.class": "ElasticsearchSink",
        "connection.url": "http://host",
        "behavior.on.malformed.documents": "warn",
        "errors.tolerance": "none",
    });
    let mut world = world(&sink(), &settings, &[]);
    fill(&mut world, &[(None, "0", 0), (None, "1", 0), (None, "2", 0)]);
    world.tasks[0].rejects = Some(1);
    world.start(0);
    assert_eq!((counts(&world), failure(&world)), ([2, 1, 1], None));
}

#[test]
fn records_after_one_that_fails_the_task_are_not_counted_as_delivered() {
    let mut world = world(&sink(), &json!({ "errors.tolerance": "none" }), &[]);
    fill(&mut world, &[(None, "0", 0), (None, "1", 0), (None, "2", 0)]);
    world.tasks[0].rejects = Some(1);
    world.start(0);
    assert!(failure(&world).is_some());
    assert_eq!(counts(&world), [1, 0, 0]);
}

#[test]
fn sink_keeps_and_counts_each_skipped_record_and_names_the_part_that_failed() {
    let mut world = world(&sink(), &json!({}), &[]);
    let too_many = Consumed::HEADERS_MAX + 1;
    fill(&mut world, &[(None, "0", 0), (Some("k"), "1", 0), (None, "x", 0), (None, "3", too_many), (None, "4", 0)]);
    world.tasks[0].rejects = Some(4);
    world.start(0);
    assert_eq!((counts(&world), total(&world, |it| it.bytes), failure(&world)), ([1, 4, 4], 6, None));
    let letters = read(&mut world, "letters");
    let messages: Vec<String> = letters.iter().map(|letter| header(letter, "exception.message")).collect();
    let starts =
        ["key.converter cannot read the key", "value.converter cannot read the value", "header.converter", "no"];
    assert!(
        messages.len() == 4 && messages.iter().zip(starts).all(|(it, start)| it.starts_with(start)),
        "{messages:?}"
    );
    assert_eq!((letters[0].key.as_deref(), letters[0].value.as_deref()), (Some(&b"k"[..]), Some(&b"1"[..])));
}

#[test]
fn marker_of_a_truncate_bypasses_the_converters_and_transforms_of_a_sink() {
    let settings = json!({
        "key.converter": "IntegerConverter",
        "value.converter": "IntegerConverter",
        "transforms": "extract",
        "transforms.extract.type": "ExtractField$Value",
        "transforms.extract.field": "id",
    });
    let mut world = world(&json!({ "topics": "t" }), &settings, &[]);
    world.cluster.pass(Duration::from_secs(1));
    let mut builder = Builder::new();
    builder.push(Timestamp(1), Some(MARKER), Some(MARKER), &[Truncation { id: 1, partitions: 2 }.header()]);
    let batch = builder.build_with(Compressor::new(Compression::Zstd));
    assert_eq!(world.cluster.produce(NODE, CONN, "t", batch).error_code, 0);
    world.start(0);
    assert_eq!((counts(&world), failure(&world)), ([1, 0, 0], None));
}

#[test]
fn dead_letter_topic_that_the_task_creates_accepts_large_records() {
    let (mut world, large) = (world(&sink(), &json!({}), &[]), "x".repeat(1_500_000));
    fill(&mut world, &[(None, &large, 0), (None, "1", 0)]);
    world.start(0);
    assert_eq!((counts(&world), failure(&world)), ([1, 1, 1], None));
    assert!(read(&mut world, "letters")[0].value == Some(large.into()));
}

#[test]
fn dead_letter_that_is_too_large_is_replaced_by_its_origin() {
    for (limit, stage) in [("1000", "VALUE_CONVERTER"), ("250", "")] {
        let mut world = world(&sink(), &json!({}), &[("letters", "max.message.bytes", limit)]);
        fill(&mut world, &[(None, "0", 0), (None, &"x".repeat(2_000), 0), (None, "2", 0)]);
        world.start(0);
        assert_eq!((counts(&world), failure(&world)), ([2, 1, 1], None));
        assert!(
            world.tasks[0].messages.iter().any(|it| matches!(it, FromTask::Warning(why) if why.contains("1 of t-0")))
        );
        let [letter] = &read(&mut world, "letters")[..] else { panic!("expected one dead letter") };
        let headers = ["topic", "offset", "record.omitted", "stage"].map(|name| header(letter, name));
        assert_eq!((&letter.value, headers), (&None, ["t", "1", "true", stage].map(String::from)));
    }
}

#[test]
fn dead_letter_with_a_rejected_timestamp_gets_the_current_time() {
    let mut world = world(&sink(), &json!({}), &[("letters", "message.timestamp.before.max.ms", "60000")]);
    fill(&mut world, &[(None, "x", 0)]);
    world.start(0);
    assert_eq!((counts(&world), failure(&world)), ([0, 1, 1], None));
}

#[test]
fn record_is_not_done_while_the_dead_letter_topic_rejects_it() {
    let more = json!({ "value.converter": "ByteArrayConverter" });
    let mut world = world(&source(), &more, &[("letters", "cleanup.policy", "compact")]);
    run_source(&mut world, vec![Value::Bytes(Bytes::new()), text("not bytes")]);
    assert!(failure(&world).is_some_and(|why| why.contains("to the dead letter queue")), "{:?}", world.states);
    assert_eq!(saved_through(&world), Some(1));
}

#[test]
fn sink_delivers_records_that_expand_in_small_batches() {
    let converter = json!({ "value.converter": "JsonConverter", "value.converter.replace.null.with.default": true });
    let mut world = world(&json!({ "topics": "t" }), &converter, &[]);
    let expanding = |megabytes: usize| {
        let items = json!({ "type": "string", "default": "x".repeat(1 << 16) });
        json!({ "schema": { "type": "array", "items": items }, "payload": vec![Json::Null; megabytes * 16] })
            .to_string()
    };
    let (large, too_large) = (expanding(10), expanding(101));
    fill(&mut world, &[&large, &large, &large, &too_large, &large, &large].map(|value| (None, value.as_str(), 0)));
    world.start(0);
    assert_eq!((&world.tasks[0].put_sizes[..], counts(&world)), (&[2, 1, 2][..], [5, 1, 1]));
    assert!(header(&read(&mut world, "letters")[0], "exception.message").contains("limit of 100 MiB"));
}

#[test]
fn source_skips_only_the_record_that_is_too_large_for_its_topic() {
    let mut world = world(&source(), &json!({}), &[("out", "max.message.bytes", "500")]);
    let mut values: Vec<Value> = (0..200).map(|nth| text(&nth.to_string())).collect();
    values.insert(50, text(&"x".repeat(600)));
    run_source(&mut world, values);
    assert_eq!((counts(&world), saved_through(&world), failure(&world)), ([200, 1, 1], Some(201), None));
    let written: Vec<_> = read(&mut world, "out").into_iter().filter_map(|record| record.value).collect();
    assert_eq!(written, (0..200).map(|nth| nth.to_string()).collect::<Vec<_>>());
    let [letter] = &read(&mut world, "letters")[..] else { panic!("expected one dead letter") };
    assert_eq!(letter.value, Some(format!(r#"{{"schema":null,"payload":"{}"}}"#, "x".repeat(600)).into()));
    assert_eq!(["stage", "offset"].map(|name| header(letter, name)), ["KAFKA_PRODUCE", r#"{"position":51}"#]);
}

#[test]
fn topic_that_a_source_creates_accepts_records_up_to_the_request_size() {
    let mut world = world(&source(), &json!({ "producer.override.max.request.size": 4_000_000 }), &[]);
    run_source(&mut world, vec![text(&"x".repeat(3_000_000))]);
    assert_eq!((counts(&world), failure(&world)), ([1, 0, 0], None));
}

#[test]
fn source_without_keys_skips_nothing_for_a_compacted_topic() {
    let mut world = world(&source(), &json!({}), &[("out", "cleanup.policy", "compact")]);
    run_source(&mut world, vec![text("a"), text("b")]);
    assert!(failure(&world).is_some_and(|why| why.contains("give the records keys")), "{:?}", world.states);
    assert_eq!((counts(&world), saved_through(&world)), ([0, 0, 0], None));
}

#[test]
fn source_routes_by_the_current_time_and_reports_the_topic_that_it_used() {
    let router = json!({
        "transforms": "route",
        "transforms.route.type": "TimestampRouter",
        "transforms.route.timestamp.format": "yyyy",
    });
    let mut world = world(&source(), &router, &[]);
    run_source(&mut world, vec![text("a")]);
    let used = world.tasks[0].messages.iter().filter_map(|message| match message {
        FromTask::Activity { topics, .. } => Some(topics.iter().map(ToString::to_string)),
        _ => None,
    });
    let year = &tidelog_spi::header::iso(world.cluster.now.wall.0)[..4];
    assert_eq!(used.flatten().collect::<BTreeSet<_>>(), [format!("out-{year}")].into());
}

#[test]
fn record_that_the_source_rejects_keeps_its_raw_value_in_the_dead_letter_queue() {
    let good = record("out", "{raw");
    let end = SourceRecord::offset_only(Arc::default(), Arc::new([("position".to_owned(), json!(2))].into()));
    let records = vec![good.clone().rejected("it is not JSON"), good, end];
    let message = FromConnector::Batch { first: 0, records };
    let mut world = world(&source(), &json!({}), &[]);
    world.start(0);
    world.step(0, TaskInput::Connector { attempt: 1, said: vec![message] });
    world.pass(Duration::from_secs(70));
    assert_eq!((counts(&world), saved_through(&world), failure(&world)), ([1, 1, 1], Some(3), None));
    assert_eq!(read(&mut world, "out").len(), 1);
    let letter = &read(&mut world, "letters")[0];
    assert_eq!(letter.value.as_deref(), Some(&b"{raw"[..]));
    assert_eq!([header(letter, "stage"), header(letter, "exception.message")], ["TASK_POLL", "it is not JSON"]);
}

#[test]
fn source_skips_only_the_records_whose_timestamps_are_out_of_range() {
    let mut world = world(&source(), &json!({}), &[("out", "message.timestamp.before.max.ms", "600000")]);
    let now = world.cluster.now.wall.0;
    let at = |value, timestamp| SourceRecord { timestamp, ..record("out", value) };
    let records = vec![at("ahead", Some(now + 7_200_000)), at("a", None), at("old", Some(1)), at("b", Some(now))];
    run_records(&mut world, records);
    assert_eq!((counts(&world), saved_through(&world), failure(&world)), ([2, 2, 2], Some(4), None));
}

#[test]
fn source_skips_nothing_if_its_clock_disagrees_with_the_broker() {
    let mut world = world(&source(), &json!({}), &[]);
    world.clock_ahead_ms = 7_200_000;
    let timestamp = Some(world.cluster.now.wall.0 + 7_000_000);
    run_records(&mut world, vec![SourceRecord { timestamp, ..record("out", "a") }]);
    assert!(failure(&world).is_some_and(|why| why.contains("INVALID_TIMESTAMP")), "{:?}", world.states);
    assert_eq!((counts(&world), saved_through(&world)), ([0, 0, 0], None));
}

#[test]
fn source_skips_the_records_whose_destination_cannot_exist() {
    for creates_topics in [true, false] {
        let mut world = world(&source(), &json!({}), &[("a.b", "retention.ms", "-1")]);
        let config = json!({ "errors.tolerance": "all", "connector.class": "FileStreamSource", "topic": "out" });
        world.tasks = tasks_on(&format!("topic.creation.enable={creates_topics}"), &config, |_| {});
        let in_partition = |topic, partition| SourceRecord { partition: Some(partition), ..record(topic, "x") };
        let mut records = Vec::from(["a_b", "a/b", "", &"x".repeat(300), "a.b"].map(|topic| record(topic, "x")));
        records.extend([in_partition("a_b", 0), in_partition("a.b", -2)]);
        run_records(&mut world, records);
        send(&mut world, 7, vec![record("a_b", "again"), record("a.b", "good")]);
        assert_eq!((counts(&world), saved_through(&world), failure(&world)), ([2, 7, 0], Some(9), None));
    }
}

#[test]
fn first_record_without_a_key_waits_for_a_good_one_and_is_then_skipped() {
    let mut world = world(&source(), &json!({}), &[("out", "cleanup.policy", "compact")]);
    run_source(&mut world, vec![text("stray")]);
    let state = world.states.iter().flatten().last();
    assert!(matches!(state, Some(State::Waiting { why }) if why.contains("give the records keys")), "{state:?}");
    let key = Datum { schema: None, value: text("key") };
    send(&mut world, 1, vec![SourceRecord { key, ..record("out", "good") }]);
    assert_eq!((counts(&world), saved_through(&world), failure(&world)), ([1, 1, 1], Some(2), None));
}

#[test]
fn source_fails_if_its_configuration_lets_no_record_succeed() {
    let router = |to| json!({ "transforms": "t", "transforms.t.type": "RegexRouter", "transforms.t.regex": "(.+)", "transforms.t.replacement": to });
    for more in [
        router("a_b"),
        router("my topic-$1"),
        json!({ "value.converter": "LongConverter" }),
        json!({ "transforms": "t", "transforms.t.type": "Flatten$Value" }),
    ] {
        let mut world = world(&source(), &more, &[("a.b", "retention.ms", "-1")]);
        run_source(&mut world, vec![text("a"), text("b")]);
        assert!(failure(&world).is_some_and(|why| why.contains("No record has been written")), "{more}");
        assert_eq!((counts(&world), saved_through(&world)), ([0, 0, 0], None));
    }
}

#[test]
fn sink_fails_if_its_converter_never_returns_the_fields_that_a_transform_needs() {
    let mut world =
        world(&json!({ "topics": "t" }), &json!({ "transforms": "t", "transforms.t.type": "Flatten$Value" }), &[]);
    fill(&mut world, &[(None, "{}", 0)]);
    world.start(0);
    assert!(failure(&world).is_some_and(|why| why.contains("use JsonConverter")), "{:?}", world.states);
    assert_eq!(counts(&world), [0, 0, 0]);
}

#[test]
fn skipped_records_show_in_the_log_and_the_status() {
    let mut world = world(&sink(), &json!({ "errors.deadletterqueue.topic.name": "" }), &[]);
    fill(&mut world, &[(None, "x", 0), (None, "1", 0), (None, "y", 0)]);
    world.start(0);
    let messages = &world.tasks[0].messages;
    let logged = "skipped 2 bad records, starting with the record at offset 0 of t-0: value.converter";
    assert!(
        messages.iter().any(|it| matches!(it, FromTask::Warning(text) if text.starts_with(logged))),
        "{messages:?}"
    );
    assert!(
        messages.iter().any(|it| matches!(it, FromTask::Progress(text) if text.starts_with("skipped 2 bad records")))
    );
}

#[test]
fn dead_letter_of_a_source_does_not_contain_what_a_transform_hides() {
    let mask = json!({ "transforms": "t", "transforms.t.type": "MaskField$Value", "transforms.t.fields": "card" });
    let mut world = world(&source(), &mask, &[("out", "max.message.bytes", "500")]);
    let row = |card, note: &str| Value::Map(vec![(text("card"), card), (text("note"), text(note))]);
    let unmaskable = Value::Bytes("4111".into());
    run_source(&mut world, vec![row(text("4111"), &"x".repeat(600)), row(unmaskable, "")]);
    let letters = read(&mut world, "letters");
    assert_eq!((&letters[0].value, header(&letters[0], "record.omitted").as_str()), (&None, "true"));
    let value = String::from_utf8_lossy(letters[1].value.as_deref().expect("a value"));
    assert!(value.contains(r#"{"card":"","note":"xx"#), "{value}");
}

#[test]
fn transform_leaves_the_headers_of_a_record_as_they_are() {
    let insert = json!({
        "transforms": "t",
        "transforms.t.type": "InsertHeader",
        "transforms.t.header": "new",
        "transforms.t.value.literal": "text",
    });
    let mut world = world(&source(), &insert, &[]);
    let values: [&'static [u8]; 6] = [b"007", b"1e3", b"null", b"{ \"a\": 1.10 }", b"\xff\x00", b""];
    let mut headers: Vec<_> = values.map(|value| ("old".to_owned(), Some(Bytes::from(value)))).into();
    headers.push(("none".to_owned(), None));
    run_records(&mut world, vec![SourceRecord { headers: headers.clone(), ..record("out", "a") }]);
    headers.push(("new".to_owned(), Some("text".into())));
    assert_eq!(read(&mut world, "out")[0].headers, headers);
}
