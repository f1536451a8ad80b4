//! Tests of several tasks, and of attempts of a task, that write to one file of SQLite.

use std::path::PathBuf;
use std::sync::Arc;

use tidelog_sdk::{Json, Sink as _, SinkRecord, Truncation, Value, json, testing};

use super::SqlSink;
use crate::database::select;

struct Destination(PathBuf);

impl Destination {
    fn new(name: &str) -> Self {
        Self(std::env::temp_dir().join(format!("tidelog-sql-{name}-{}.db", std::process::id())))
    }

    fn task(&self) -> SqlSink {
        let url = format!("jdbc:sqlite:{}", self.0.display());
        let enabled = ["auto.create", "auto.evolve", "truncate.enabled"].map(|key| (key, "true"));
        let values = [("name", "out"), ("connection.url", &url), ("errors.tolerance", "all")];
        SqlSink::open(&testing::config(&SqlSink::descriptor(), &[values, enabled].concat())).unwrap()
    }

    fn column(&self, sql: &str) -> Vec<String> {
        select::<1>(&mut *self.task().writer.database, sql, &[]).unwrap().concat()
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn in_generation(mut record: SinkRecord, generation: &str) -> SinkRecord {
    record.topic_id = Some("id".into());
    record.generation = Some(generation.into());
    record
}

fn row(partition: i32, offset: i64, value: &Json) -> SinkRecord {
    let mut record = testing::records([Value::RawJson(value.to_string().into_bytes())]).remove(0);
    record.partition = partition;
    record.offset = offset;
    in_generation(record, "first")
}

fn number(partition: i32, offset: i64, n: i32) -> SinkRecord {
    row(partition, offset, &json!({"n": n}))
}

fn truncate(partition: i32, offset: i64, id: i64) -> SinkRecord {
    in_generation(testing::truncation(partition, offset, Truncation { id, partitions: 2 }), "first")
}

/// Returns a row with one field, whose offset is its timestamp.
fn typed(partition: i32, timestamp: i64, field: Json, value: Json) -> SinkRecord {
    let mut record = row(partition, timestamp, &json!({field["field"].as_str().unwrap(): value}));
    record.timestamp = timestamp;
    record.value_schema = Some(Arc::new(json!({"type": "struct", "fields": [field]})));
    record
}

#[test]
fn records_are_written_once_per_generation_and_refused_again() {
    let destination = Destination::new("once");
    let records = || [number(0, 0, 1), row(0, 1, &json!({"n": 1.5})), number(0, 2, 2), number(0, 3, 3)];
    let mut former = destination.task();
    former.put(&records()[..3]).unwrap();
    let replayed = records();
    destination.task().put(&replayed).unwrap();
    assert_eq!(replayed.map(|record| record.rejection().is_some()), [false, true, false, false]);
    former.put(&records()[3..]).unwrap();
    destination.task().put(&[in_generation(number(0, 0, 1), "reset")]).unwrap();
    assert_eq!(destination.column("SELECT n FROM test"), ["1", "2", "3", "1"]);
}

#[test]
fn a_truncate_removes_only_the_earlier_rows_of_each_partition() {
    let destination = Destination::new("truncate");
    let mut slow = destination.task();
    slow.put(&[number(1, 0, 1)]).unwrap();
    destination.task().put(&[number(0, 0, 2), truncate(0, 1, 7), number(0, 2, 3)]).unwrap();
    slow.put(&[number(1, 1, 4)]).unwrap();
    destination.task().put(&[number(1, 1, 4), truncate(1, 2, 7), number(1, 3, 5)]).unwrap();
    assert_eq!(destination.column("SELECT n FROM test"), ["3", "5"]);
    destination.task().put(&[truncate(1, 4, 9), truncate(0, 3, 8), number(0, 4, 6), truncate(0, 5, 9)]).unwrap();
    destination.task().put(&[number(0, 6, 7)]).unwrap();
    assert_eq!(destination.column("SELECT n FROM test"), ["7"]);
}

#[test]
fn a_truncate_stops_the_task_if_a_router_has_merged_another_topic_into_its_table() {
    let destination = Destination::new("merged");
    let mut routed = number(0, 0, 2);
    routed.original_topic = "other".into();
    destination.task().put(&[number(0, 0, 1), routed]).unwrap();
    let error = destination.task().put(&[truncate(0, 1, 7)]).unwrap_err();
    assert!(error.to_string().contains("would also delete the rows of topic other"), "{error}");
    assert_eq!(destination.column("SELECT n FROM test"), ["1", "2"]);
}

#[test]
fn an_old_name_belongs_to_the_renamed_column_until_it_is_used_again() {
    let destination = Destination::new("rename");
    let old = || json!({"field": "a", "type": "int32", "optional": true});
    let new =
        json!({"field": "b", "type": "int32", "optional": true, "parameters": {"tidelog.former.names": "[\"a\"]"}});
    let mut slow = destination.task();
    slow.put(&[typed(1, 10, old(), json!(1))]).unwrap();
    destination.task().put(&[typed(0, 11, old(), json!(2)), typed(0, 20, new, json!(3))]).unwrap();
    slow.put(&[typed(1, 12, old(), json!(4)), typed(1, 30, old(), json!(5))]).unwrap();
    assert_eq!(destination.column("SELECT concat(b, '/', a) FROM test"), ["1/", "2/", "3/", "4/", "/5"]);
}

#[test]
fn a_column_follows_a_field_that_changes_its_type_or_becomes_optional() {
    let destination = Destination::new("retype");
    let field = |kind: &str, is_optional: bool| json!({"field": "a", "type": kind, "optional": is_optional});
    let mut task = destination.task();
    task.put(&[typed(0, 1, field("int32", false), json!(1)), typed(0, 2, field("int32", true), Json::Null)]).unwrap();
    task.put(&[typed(0, 4, field("string", true), json!("007")), typed(1, 3, field("int32", true), json!(2))]).unwrap();
    assert_eq!(destination.column("SELECT quote(a) FROM test"), ["'1'", "NULL", "'007'", "'2'"]);
}
