use serde_json::Value as Json;

use super::*;
use crate::offset::{Lsn, Stored};
use crate::pgoutput::{Cell, Change, Message};
use crate::settings::Settings;
use crate::types::SqlType;

/// Each transaction's id, the LSNs of its rows, and its end. The second started first, and both repeat LSNs.
const LOG: [(u32, [u64; 3], u64); 2] = [(8, [30, 30, 40], 50), (7, [10, 10, 60], 70)];

/// Plays the log as the server would. Returns the records and the offset after each message.
fn replay(from: Offset) -> Vec<(Vec<Json>, Offset)> {
    let settings = Settings::for_test(&[("provide.transaction.metadata", "true")]);
    let sql_type = SqlType { base: "text".into(), ..SqlType::default() };
    let columns =
        vec![ColumnDefinition { name: "id".into(), sql_type, is_optional: false, default: None, has_nulls: false }];
    let mut decoder = Decoder::new(&settings, from, true);
    let definition =
        Definition { schema: "s".into(), name: "t".into(), columns, key: vec![0], ..Definition::default() };
    decoder.define(1, Some(definition)).unwrap();
    let mut messages = Vec::new();
    for (xid, rows, end) in LOG.into_iter().filter(|(.., end)| *end > from.resume.0) {
        messages.push((end - 2, Message::Keepalive { wants_reply: false }));
        messages.push((rows[0], Message::Begin { micros: 0, xid }));
        for (lsn, id) in rows.into_iter().zip([b"a", b"b", b"c"]) {
            let delete = Change { oid: 1, is_update: false, old: Some(vec![Cell::Text(id)]), new: None };
            messages.extend([(lsn, Message::Change(delete)), (99, Message::Keepalive { wants_reply: false })]);
        }
        messages.push((end, Message::Commit { end: Lsn(end) }));
    }
    let value = |item| {
        let Item::Event(event) = item else { return None };
        let mut value: Json = serde_json::from_slice(&event.value.or(event.key)?).unwrap();
        value["source"]["sequence"].take();
        Some(value)
    };
    let step = |(lsn, message)| {
        decoder.apply(Lsn(lsn), message, 0).unwrap();
        (decoder.take().unwrap_or_default().items.into_iter().filter_map(value).collect(), decoder.offset())
    };
    messages.into_iter().map(step).collect()
}

fn assert_every_offset_resumes_exactly(steps: &[(Vec<Json>, Offset)], restarts: u32) {
    let records = |steps: &[(Vec<Json>, Offset)]| steps.iter().flat_map(|step| step.0.clone()).collect::<Vec<_>>();
    for (nth, (_, offset)) in steps.iter().enumerate() {
        let resumed = replay(Stored::parse(&offset.to_json()).unwrap().offset);
        assert_eq!(records(&resumed), records(&steps[nth + 1..]), "{offset:?}");
        if restarts > 1 {
            assert_every_offset_resumes_exactly(&resumed, restarts - 1);
        }
    }
}

#[test]
fn restarts_at_any_two_messages_neither_lose_nor_repeat_records() {
    let steps = replay(Offset::default());
    assert_eq!(steps.iter().map(|(records, _)| records.len()).sum::<usize>(), 16);
    assert_every_offset_resumes_exactly(&steps, 2);
}
