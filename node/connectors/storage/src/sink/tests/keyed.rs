use tidelog_sdk::{TRUNCATE_HEADER, json};

use super::*;
use crate::log::CommitLog;

const PARQUET: (&str, &str) = ("format.class", "ParquetFormat");

fn keyed(offset: i64, key: Value, value: Json) -> SinkRecord {
    let mut record = record(offset, value);
    record.key = key;
    record
}

fn truncate(offset: i64) -> SinkRecord {
    let mut record = record(offset, Json::Null);
    record.value = "tidelog.truncate".into();
    record.headers.push((TRUNCATE_HEADER.to_owned(), Some(b"7/1".to_vec())));
    record
}

/// Returns the change of a row whose key is a struct, and whose value has the one required field `v`.
fn change(offset: i64, mut field: Json, value: Option<Json>) -> SinkRecord {
    field["field"] = "v".into();
    let value = value.map_or(Json::Null, |value| json!({"v": value}));
    let mut record = keyed(offset, Value::RawJson(br#"{"id":1}"#.to_vec()), value);
    record.key_schema = Some(json!({"type": "struct", "fields": [{"field": "id", "type": "int32"}]}).into());
    if record.value != Value::Null {
        record.value_schema = Some(json!({"type": "struct", "name": "Row", "fields": [field]}).into());
    }
    record
}

fn number(offset: i64, value: Option<i64>) -> SinkRecord {
    change(offset, json!({"type": "int64"}), value.map(Json::from))
}

fn as_json(value: &Value) -> Json {
    match value {
        Value::Text(text) => text.as_str().into(),
        other => serde_json::from_slice(&other.to_bytes()).unwrap(),
    }
}

fn assert_restored(store: &Memory, records: &[SinkRecord]) {
    let restored = store.restore(Offsets::default());
    assert_eq!(restored.len(), records.len());
    for (restored, record) in restored.iter().zip(records) {
        assert_eq!((&restored.rejection, record.rejection()), (&None, None));
        let expected = match record.truncation() {
            Some(_) => [json!("tidelog.truncate"), Json::Null],
            None => [&record.key, &record.value].map(as_json),
        };
        assert_eq!([&restored.key, &restored.value].map(as_json), expected);
    }
}

#[test]
fn json_rows_have_their_keys_deletes_and_truncates() {
    let store = Memory::default();
    let records = [keyed(0, "fr".into(), json!({"n": 2})), keyed(1, "fr".into(), Json::Null), truncate(2)];
    write(&store, &[], &records).unwrap();
    let position = r#""generation":0,"partition":0,"offset""#;
    let first = format!(
        r#"{{"n":2,"_kafka":{{"key":"fr",{position}:0,"timestamp":0,"deleted":false,"truncate":null,"exact":null}}}}
{{"_kafka":{{"key":"fr",{position}:1,"timestamp":0,"deleted":true,"truncate":null,"exact":null}}}}
"#
    );
    let end = r#""deleted":true,"truncate":"7/1","exact":null"#;
    let second = format!(r#"{{"_kafka":{{"key":null,{position}:2,"timestamp":0,{end}}}}}"#);
    assert_eq!(contents(&store), [first, second + "\n"]);
}

#[test]
fn every_format_restores_keys_deletes_and_truncates() {
    for format in ["JsonFormat", "AvroFormat", "ParquetFormat"] {
        let records = [
            truncate(0),
            number(1, None),
            number(2, Some(5)),
            keyed(3, Value::RawJson(br#"{"a":[1,"\"_kafka\":"]}"#.to_vec()), Json::Null),
            truncate(4),
            number(5, Some(6)),
        ];
        // With 1, no later record can lend its schema.
        for size in [1, 6] {
            let store = Memory::default();
            records.chunks(size).for_each(|records| write(&store, &[("format.class", format)], records).unwrap());
            assert_restored(&store, &records);
        }
    }
}

#[test]
fn exact_values_are_stored_with_and_without_a_key() {
    let mut records = [0, 1, 2, 3].map(|offset| number(offset, Some(5)));
    for record in &mut records[..2] {
        record.key = Value::Null;
        record.key_schema = None;
    }
    for record in &mut records[1..3] {
        record.headers.push(("__tidelog.exact".to_owned(), Some(br#"{"v":["5","P1M"]}"#.to_vec())));
    }
    for format in ["JsonFormat", "AvroFormat", "ParquetFormat"] {
        for has_headers in ["false", "true"] {
            let store = Memory::default();
            write(&store, &[("format.class", format), ("store.kafka.headers", has_headers)], &records).unwrap();
            assert_restored(&store, &records);
            if format == "JsonFormat" {
                let rows = String::from_utf8_lossy(&contents(&store).concat()).into_owned();
                assert_eq!(rows.matches(r#""exact":"{\"v\":[\"5\",\"P1M\"]}""#).count(), 2);
            }
        }
    }
}

/// Returns a change event of the row `id`, or its tombstone.
fn event(offset: i64, id: i32, op: Option<&str>) -> SinkRecord {
    let mut record = number(offset, None);
    record.key = Value::RawJson(json!({"id": id}).to_string().into());
    if let Some(op) = op {
        let fields = json!([{"field": "after", "type": "int32", "optional": true}, {"field": "op", "type": "string"}]);
        record.value = Value::RawJson(json!({"after": (op != "d").then_some(id), "op": op}).to_string().into());
        record.value_schema = Some(json!({"type": "struct", "fields": fields}).into());
    }
    record
}

#[test]
fn tombstone_after_its_delete_event_has_no_row_but_is_restored() {
    let delete = Some("d");
    let changes =
        [(1, delete), (1, None), (2, delete), (2, None), (2, None), (3, delete), (4, None), (5, Some("c")), (5, None)];
    let records: Vec<_> = (0..).zip(changes).map(|(offset, (id, op))| event(offset, id, op)).collect();
    for format in ["JsonFormat", "AvroFormat", "ParquetFormat"] {
        for (size, has_headers) in [(1, "false"), (3, "true"), (9, "false")] {
            let store = Memory::default();
            let settings = [("format.class", format), ("store.kafka.headers", has_headers)];
            records.chunks(size).for_each(|records| write(&store, &settings, records).unwrap());
            write(&store, &settings, &records).unwrap();
            assert_restored(&store, &records);
            if format == "JsonFormat" {
                let rows = String::from_utf8_lossy(&contents(&store).concat()).into_owned();
                let omitted = (0..9).filter(|offset| !rows.contains(&format!(r#""offset":{offset},"#)));
                assert_eq!(Vec::from_iter(omitted), [1, 3]);
            }
        }
    }
}

#[test]
fn plain_row_with_a_column_op_keeps_its_tombstone() {
    let store = Memory::default();
    write(&store, &[], &[keyed(0, "k".into(), json!({"op": "d"})), keyed(1, "k".into(), Json::Null)]).unwrap();
    assert!(String::from_utf8_lossy(&contents(&store)[0]).contains(r#""deleted":true"#));
}

#[test]
fn values_without_fields_or_schemas_are_restored() {
    let values = [json!({}), json!([1]), json!(2), json!({"value": {"_kafka": 1}}), Json::Null];
    let records: Vec<_> = (0..).zip(values).map(|(offset, value)| keyed(offset, "k".into(), value)).collect();
    for format in ["JsonFormat", "AvroFormat"] {
        let store = Memory::default();
        write(&store, &[("format.class", format)], &records).unwrap();
        assert_restored(&store, &records);
    }
}

#[test]
fn tombstone_has_the_columns_of_the_next_row_or_of_the_last_commit() {
    let store = Memory::default();
    write(&store, &[PARQUET], &[number(0, None), number(1, Some(5))]).unwrap();
    write(&store, &[PARQUET], &[number(2, None)]).unwrap();
    let log = CommitLog::new("topics", "t", 0);
    let [first, second] = [0, 1].map(|number| log.read(&store, number).unwrap().unwrap());
    assert_eq!(first.files.len(), 1);
    assert_eq!(first.schemas, second.schemas);
}

#[test]
fn tombstones_and_truncates_need_no_fields_for_their_directory() {
    let by_field = [("partitioner.class", "FieldPartitioner"), ("partition.field.name", "v")];
    let by_time =
        [("partitioner.class", "DailyPartitioner"), ("timestamp.extractor", "RecordField"), ("timestamp.field", "v")];
    for (settings, directory) in [(&by_field[..], "v=null"), (&by_time, "year=1970/month=01/day=01")] {
        let store = Memory::default();
        write(&store, settings, &[number(0, None), truncate(1)]).unwrap();
        let names = [0, 1].map(|offset| format!("topics/t/{directory}/t+0+000000000{offset}.json"));
        assert_eq!(Vec::from_iter(store.visible().into_keys()), names);
    }
}

#[test]
fn stated_settings_keep_their_meaning() {
    let written = |setting| {
        let store = Memory::default();
        write(&store, &[setting], &[number(0, Some(5)), number(1, None)]).unwrap();
        contents(&store)
    };
    assert_eq!(written(("store.kafka.keys", "false")), ["{\"v\":5}\n"]);
    assert_eq!(written(("store.kafka.keys", "true")), ["{\"v\":5}\n", "{\"id\":1}\n", "{\"id\":1}\n"]);
    assert_eq!(written(("behavior.on.null.values", "ignore"))[0].iter().filter(|byte| **byte == b'\n').count(), 1);
}

#[test]
fn format_without_columns_stores_keys_beside_the_values() {
    let store = Memory::default();
    let mut records = [keyed(0, "k".into(), Json::Null), keyed(1, "k".into(), Json::Null), truncate(2)];
    records[0].value = "text".into();
    write(&store, &[("format.class", "StringFormat")], &records).unwrap();
    assert_eq!(store.visible()["topics/t/partition=0/t+0+0000000000.txt"], "text\n");
    assert_restored(&store, &records);
}

#[test]
fn field_with_the_name_of_the_added_column_is_bad() {
    let records = [keyed(0, "k".into(), json!({"_kafka": null}))];
    write(&Memory::default(), &[], &records).unwrap();
    assert!(records[0].rejection().unwrap().contains("has a field _kafka"));
}

fn numeric(offset: i64, scale: i32, unscaled: &str) -> SinkRecord {
    let fields = json!([{"field": "scale", "type": "int32"}, {"field": "value", "type": "bytes"}]);
    let schema = json!({"type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": fields});
    change(offset, schema, Some(json!({"scale": scale, "value": unscaled})))
}

#[test]
fn parquet_restores_the_scales_of_numerics_and_the_zones_of_timestamps() {
    let zoned = json!({"type": "string", "name": "io.debezium.time.ZonedTimestamp"});
    let time = |offset, text: &str| change(offset, zoned.clone(), Some(text.into()));
    let records =
        [numeric(0, 2, "AcI="), numeric(1, -3, "/w=="), time(2, "2026-01-05T09:00:00.10+01:00"), time(3, "infinity")];
    for is_native in ["true", "false"] {
        let store = Memory::default();
        write(&store, &[PARQUET, ("tidelog.parquet.native.types", is_native)], &records).unwrap();
        assert_restored(&store, &records);
    }
}

#[test]
fn numeric_that_would_be_rounded_is_bad_until_the_scale_is_raised() {
    for (scale, is_bad) in [("18", true), ("19", false)] {
        let records = [numeric(0, 19, "AQ==")];
        write(&Memory::default(), &[PARQUET, ("tidelog.parquet.numeric.scale", scale)], &records).unwrap();
        assert_eq!(records[0].rejection().is_some_and(|it| it.contains("does not fit DECIMAL(38, 18)")), is_bad);
    }
}

#[test]
fn commit_of_release_0_5_0_is_restored_and_continued() {
    let store = Memory::default();
    let records = [numeric(0, 2, "AcI="), numeric(1, 1, "AQ==")];
    let released = [PARQUET, ("store.kafka.keys", "true"), ("tidelog.parquet.native.types", "false")];
    write(&store, &released, &records[..1]).unwrap();
    let name = CommitLog::new("topics", "t", 0).commit_name(0);
    let commit = String::from_utf8(store.get(&name).unwrap().unwrap().to_vec()).unwrap();
    let older = commit.replace(r#","numeric":null"#, "").replace(r#","shape":null"#, "");
    let older = older.replace(r#","tombstone_key":null"#, "").replace(r#","last_delete":null"#, "");
    assert!(!older.contains("numeric") && !older.contains("shape"), "{older}");
    store.delete(&name).unwrap();
    store.insert(&name, older.into());
    write(&store, &[PARQUET], &records).unwrap();
    assert_restored(&store, &records);
}
