//! Plugins that were written against a release must keep working.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tidelog_sdk::protocol::{
    FromPlugin, Manifest, RawDatum, RawValue, Rows, SinkRow, SourceRow, ToPlugin, read_frame, write_frame,
};

/// Returns the entries of one kind in `protocol.txt`.
fn entries(kind: &str) -> Vec<&'static str> {
    let lines = include_str!("protocol.txt").lines();
    let entries: Vec<_> = lines.filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' ')).collect();
    assert!(!entries.is_empty(), "protocol.txt has no {kind}");
    entries
}

/// Whether `actual` equals `released`, apart from additional fields.
fn contains(actual: &Value, released: &Value) -> bool {
    match (actual, released) {
        (Value::Object(actual), Value::Object(released)) => {
            released.iter().all(|(key, value)| actual.get(key).is_some_and(|field| contains(field, value)))
        }
        (Value::Array(actual), Value::Array(released)) => {
            actual.len() == released.len() && actual.iter().zip(released).all(|(a, b)| contains(a, b))
        }
        _ => actual == released,
    }
}

fn assert_written_as(value: &impl Serialize, released: &str) {
    let written = serde_json::to_value(value).unwrap();
    assert!(contains(&written, &serde_json::from_str(released).unwrap()), "{released} is written as {written}");
}

fn assert_headers_round_trip<T: Serialize + DeserializeOwned>(kind: &str) {
    for header in entries(kind) {
        let message: T = serde_json::from_str(header).unwrap_or_else(|error| panic!("{header}: {error}"));
        assert_written_as(&message, header);
    }
}

fn bytes(kind: &str) -> Vec<u8> {
    hex::decode(entries(kind).concat().replace(' ', "")).unwrap()
}

#[test]
fn released_messages_keep_their_fields() {
    assert_headers_round_trip::<ToPlugin>("to-plugin");
    assert_headers_round_trip::<FromPlugin>("from-plugin");
}

#[test]
fn released_manifest_keeps_its_fields() {
    let released = include_str!("plugin.json");
    let manifest = Manifest::parse(released.as_bytes()).unwrap();
    assert_written_as(&manifest, released);
    // Unknown fields and capabilities survive a round trip too.
    assert!(manifest.other.is_empty() && manifest.tests.iter().all(|case| case.other.is_empty()), "{manifest:?}");
    assert!(!format!("{:?}", manifest.connectors).contains("Unknown"), "{manifest:?}");
}

#[test]
fn released_frame_keeps_its_layout() {
    let released = bytes("frame");
    let frame = read_frame(&mut &released[..]).unwrap().unwrap();
    let mut written = Vec::new();
    write_frame(&mut written, &frame.message::<ToPlugin>().unwrap(), &frame.body).unwrap();
    assert_eq!(written, released);
}

#[test]
fn released_rows_keep_their_layout() {
    let mut source = SourceRow::default();
    source.topic = 1;
    source.partition = Some(2);
    source.timestamp = Some(3);
    source.source = 4;
    source.offset = Some(b"{}");
    source.value = RawDatum::new(Some(5), RawValue::Text(b"v"));
    source.headers = vec![("h", None)];
    let mut sink = SinkRow::default();
    sink.topic = 1;
    sink.partition = 2;
    sink.offset = 3;
    sink.timestamp = 4;
    sink.routed_topic = 5;
    sink.key = RawDatum::new(None, RawValue::Bytes(b"k"));
    sink.value = RawDatum::new(Some(6), RawValue::Json(b"7"));
    sink.headers = vec![("h", Some(b"x"))];

    let released = [bytes("source-row"), bytes("sink-row")].concat();
    let mut written = Vec::new();
    source.write(&mut written);
    sink.write(&mut written);
    assert_eq!(written, released);
    let mut rows = Rows::new(&released);
    assert_eq!(rows.read_source().unwrap(), source);
    assert_eq!(rows.read_sink().unwrap(), sink);
}
