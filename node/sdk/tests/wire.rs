//! Frames and rows.

use serde_json::json;
use tidelog_sdk::protocol::{
    FRAME_BYTES_MAX, FromPlugin, Position, ProtocolError, RawDatum, RawValue, Rejected, Rows, SinkRow, SourceRow,
    ToPlugin, read_frame, write_frame,
};

fn read_error(mut bytes: &[u8]) -> String {
    read_frame(&mut bytes).unwrap_err().to_string()
}

#[test]
fn frame_has_two_lengths_a_header_and_a_body() {
    let mut bytes = Vec::new();
    write_frame(&mut bytes, &ToPlugin::Flush, b"xy").unwrap();
    assert_eq!(bytes, b"\0\0\0\x16\0\0\0\x10{\"type\":\"flush\"}xy");
    let mut input = &bytes[..];
    let frame = read_frame(&mut input).unwrap().unwrap();
    assert!(matches!(frame.message(), Ok(ToPlugin::Flush)));
    assert_eq!(frame.body, b"xy");
    assert_eq!(read_frame(&mut input).unwrap(), None);
}

#[test]
fn malformed_frames_are_explained() {
    assert!(read_error(b"hello\n").contains("found text that starts with \"hell\""));
    assert!(read_error(b"\x01\0\0\x01").contains("16777217 bytes exceeds the limit"));
    assert!(read_error(b"\0\0\0\x03abc").contains("at least 4"));
    assert!(read_error(b"\0\0\0\x05\0\0\0\x02{}").contains("does not fit"));
    assert_eq!(read_error(b"\0\0"), "the stream ended inside a frame");
    assert_eq!(read_error(b"\0\0\0\x09\0\0\0\x02{}"), "the stream ended inside a frame");
}

#[test]
fn oversized_frame_is_not_written() {
    let mut bytes = Vec::new();
    let result = write_frame(&mut bytes, &ToPlugin::Flush, &vec![0; FRAME_BYTES_MAX]);
    assert!(matches!(result, Err(ProtocolError::TooLarge(_))));
    assert!(bytes.is_empty());
}

#[test]
fn headers_ignore_unknown_fields_but_not_unknown_types() {
    let parse = |header| serde_json::from_value::<FromPlugin>(header).ok();
    assert_eq!(parse(json!({"type": "opened", "later": 1})), Some(FromPlugin::Opened));
    assert_eq!(parse(json!({"type": "later"})), None);
    let rejected = json!([{"topic": "t", "partition": 1, "offset": 2, "message": "no"}]);
    assert_eq!(
        parse(json!({"type": "accepted", "id": 3, "rejected": rejected})),
        Some(FromPlugin::Accepted { id: 3, rejected: vec![Rejected::new(Position::new("t", 1, 2), "no")] })
    );
}

fn source_row() -> SourceRow<'static> {
    let mut row = SourceRow::default();
    (row.topic, row.timestamp, row.source, row.offset) = (1, Some(5), 2, Some(&b"{}"[..]));
    row.value = RawDatum::new(Some(3), RawValue::Text(b"hi"));
    row.headers = vec![("h", None)];
    row
}

#[test]
fn source_row_has_the_specified_layout() {
    let mut body = Vec::new();
    source_row().write(&mut body);
    let expected: [&[u8]; 5] = [
        b"\0\0\0\x01\xff\xff\xff\xff\0\0\0\0\0\0\0\x05\0\0\0\x02",
        b"\0\0\0\x02{}",
        b"\0\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\x01\0\0\0\x03\0\0\0\x02hi",
        b"\0\0\0\x01\0\0\0\x01h\xff\xff\xff\xff",
    ];
    assert_eq!(body, expected.concat());
    assert_eq!(Rows::new(&body).read_source().unwrap(), source_row());
}

#[test]
fn sink_row_survives_a_round_trip() {
    let mut row = SinkRow::default();
    (row.topic, row.partition, row.offset, row.timestamp, row.routed_topic) = (1, 2, 3, -1, 4);
    (row.key, row.value) = (RawDatum::new(None, RawValue::Bytes(b"")), RawDatum::new(Some(0), RawValue::Json(b"7")));
    row.headers = vec![("a", Some(b"b"))];
    let mut body = Vec::new();
    row.write(&mut body);
    let mut rows = Rows::new(&body);
    assert!(rows.clone().finish().is_err());
    assert_eq!(rows.read_sink().unwrap(), row);
    rows.finish().unwrap();
}

#[test]
fn truncated_or_damaged_rows_are_errors() {
    let mut body = Vec::new();
    source_row().write(&mut body);
    for length in 0..body.len() {
        assert!(Rows::new(&body[..length]).read_source().is_err(), "{length} bytes");
    }
    for (at, byte, expected) in [(7, 0xfe, "negative partition -2"), (26, 9, "unknown encoding 9"), (26, 1, "a blob")] {
        let mut damaged = body.clone();
        damaged[at] = byte;
        let error = Rows::new(&damaged).read_source().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
