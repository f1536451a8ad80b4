//! The topics of a source's tables keep their rows, and a truncate reaches every partition.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_client::{Assignment, Consumed, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::time::Duration;
use tidelog_spi::contract::{Disposition, FromConnector, SourceRecord};
use tidelog_spi::truncate::{MARKER, Truncation};
use tidelog_spi::{Datum, Value};

use super::fixture::{Workers, source, with};

const TABLE: &str = "shop.public.orders";
const MODES: [&str; 2] = ["exactly.once.source.support=enabled", "exactly.once.source.support=disabled"];
const ROW: Disposition = Disposition::Row { has_unique_key: true };

fn running(mode: &str, settings: Json) -> Workers {
    let mut workers = Workers::of(1, mode);
    let common = json!({
        "topic.prefix": "shop",
        "topic.creation.default.partitions": 3,
        "key.converter": "StringConverter",
        "value.converter": "StringConverter",
    });
    workers.put(0, "a", &with(with(source(1), common), settings));
    workers
}

fn routed(regex: &str, replacement: &str) -> Json {
    json!({
        "transforms": "route",
        "transforms.route.type": "RegexRouter",
        "transforms.route.regex": regex,
        "transforms.route.replacement": replacement,
    })
}

/// Sends records of the table in one batch, each with an optional key. Their values are their numbers.
fn send(workers: &mut Workers, records: &[(Disposition, Option<&str>)]) {
    let text = |text: &str| Datum { schema: None, value: Value::String(text.into()) };
    let record = |(number, (disposition, key)): (usize, &(Disposition, Option<&str>))| SourceRecord {
        offset: Some(Arc::new([("at".to_owned(), json!(number))].into())),
        topic: TABLE.into(),
        partition: Some(0),
        key: key.map(text).unwrap_or_default(),
        value: text(&number.to_string()),
        disposition: disposition.clone(),
        ..SourceRecord::default()
    };
    workers.send(
        0,
        "a-0",
        FromConnector::Batch { first: 0, records: records.iter().enumerate().map(record).collect() },
    );
    // A failed task restarts after a second, and then has no error.
    let end = workers.cluster.now.mono + Duration::from_secs(3);
    while workers.cluster.now.mono < end && !failure(workers).contains("trace") {
        workers.tick();
    }
}

fn read(workers: &mut Workers, topic: &str, partition: i32) -> Vec<Consumed> {
    let mut client = workers.client();
    let cluster = &mut workers.cluster;
    client.ok(cluster, Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted });
    let partitions = vec![Assignment { topic: topic.to_owned(), partition, from: OffsetSpec::Earliest }];
    client.ok(cluster, Operation::Assign { partitions });
    let mut all = Vec::new();
    while let Outcome::Polled { records, .. } =
        client.ok(cluster, Operation::Poll { max_records: 999, max_wait: Duration::from_millis(100) })
        && !records.is_empty()
    {
        all.extend(records);
    }
    all
}

/// Returns the configs for retention and compaction that are set on a topic.
fn retention(workers: &mut Workers, topic: &str) -> String {
    let describe = Operation::DescribeTopicConfigs { name: topic.to_owned() };
    let Outcome::TopicConfigs { entries, overrides } = workers.client().ok(&mut workers.cluster, describe) else {
        panic!("expected configs")
    };
    let set = entries.into_iter().filter(|it| overrides.contains(&it.name) && it.name != "max.message.bytes");
    let mut set: Vec<String> = set.map(|it| format!("{}={}", it.name, it.value.unwrap_or_default())).collect();
    set.sort();
    set.join(" ")
}

fn failure(workers: &mut Workers) -> String {
    workers.ok(0, "GET /connectors/a/status").to_string()
}

#[test]
fn new_topic_of_a_table_is_compacted_only_if_its_keys_identify_rows() {
    let compacted = "cleanup.policy=compact delete.retention.ms=604800000 min.compaction.lag.ms=604800000";
    let forever = "retention.bytes=-1 retention.ms=-1";
    let cast = json!({ "transforms": "cast", "transforms.cast.type": "Cast$Key", "transforms.cast.spec": "int8" });
    let listed = |tables: &str| with(routed(".*", "all"), json!({ "table.include.list": tables }));
    for (settings, record, topic, expected) in [
        (json!({}), (ROW, Some("1")), TABLE, compacted),
        (json!({}), (ROW, None), TABLE, forever),
        (json!({}), (Disposition::Row { has_unique_key: false }, Some("1")), TABLE, forever),
        (json!({}), (Disposition::Produce, Some("1")), TABLE, ""),
        (json!({ "topic.creation.default.retention.ms": 90000 }), (ROW, Some("1")), TABLE, "retention.ms=90000"),
        (cast, (ROW, Some("1")), TABLE, forever),
        (routed("shop.(.*)", "$1"), (ROW, Some("1")), "public.orders", compacted),
        (routed(".*", "all"), (ROW, Some("1")), "all", forever),
        (listed("public.orders"), (ROW, Some("1")), "all", compacted),
        (listed("public.orders,public.users"), (ROW, Some("1")), "all", forever),
    ] {
        let mut workers = running(MODES[0], settings.clone());
        send(&mut workers, &[record]);
        assert_eq!(retention(&mut workers, topic), expected, "{settings}");
    }
}

#[test]
fn truncates_reach_every_partition_between_their_rows() {
    for mode in MODES {
        let mut workers = running(mode, json!({}));
        let truncate = (Disposition::Truncate, None);
        send(&mut workers, &[(ROW, Some("a")), truncate.clone(), (ROW, Some("b")), truncate]);
        let mut all = Vec::new();
        for (partition, expected) in [(0, "0123"), (1, "13"), (2, "13")] {
            let records = read(&mut workers, TABLE, partition);
            let values: Vec<u8> = records.iter().flat_map(|it| it.value.clone().unwrap_or_default()).collect();
            assert_eq!(values, expected.as_bytes(), "{mode}");
            let markers = records.iter().filter(|record| record.key.as_deref() == Some(MARKER));
            all.push(markers.filter_map(|record| Truncation::of(&record.headers)).collect::<Vec<_>>());
        }
        assert!(all.iter().all(|markers| *markers == all[0]), "{all:?}");
        assert!(matches!(all[0][..], [first, second] if first.id < second.id && first.partitions == 3), "{all:?}");
    }
}

#[test]
fn truncate_has_no_event_where_transforms_reshape_values_and_no_key_where_debezium_has_none() {
    let settings = json!({
        "skipped.operations": "none",
        "transforms": "unwrap",
        "transforms.unwrap.type": "ExtractNewRecordState",
    });
    for (policy, key) in [("delete", None), ("compact", Some(MARKER))] {
        let mut workers = running(MODES[0], settings.clone());
        workers.create_topic(TABLE, 2, &[("cleanup.policy", policy)]);
        send(&mut workers, &[(Disposition::Truncate, None)]);
        let records = read(&mut workers, TABLE, 1);
        let parts: Vec<_> = records.iter().map(|it| (it.key.as_deref(), it.value.as_deref())).collect();
        assert_eq!(parts, [(key, Some(MARKER))]);
    }
}

#[test]
fn task_stops_whatever_its_tolerance_where_a_table_would_be_wrong() {
    for mode in MODES {
        for (settings, config, record, why) in [
            (routed(".*", "all"), ("cleanup.policy", "delete"), Disposition::Truncate, "other tables"),
            (json!({}), ("max.message.bytes", "100"), Disposition::Truncate, "cannot write a truncate"),
            (json!({}), ("cleanup.policy", "compact"), ROW, "give the table a key"),
        ] {
            let mut workers = running(mode, with(settings, json!({ "errors.tolerance": "all" })));
            workers.create_topic(TABLE, 2, &[config]);
            send(&mut workers, &[(record, None)]);
            let status = failure(&mut workers);
            assert!(status.contains(why), "{mode}: {status}");
        }
    }
}
