//! Writes Debezium's envelopes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::{Chunk, Event, Item, Table, Topic, schemas};
use crate::json::WriteJson;
use crate::offset::Lsn;
use crate::pgoutput::Cell;
use crate::settings::{Format, OnFailure, Settings};

const VERSION: &str = concat!("tidelog-", env!("CARGO_PKG_VERSION"));
/// The limit on the capacity that a value starts with.
const CAPACITY_MAX: usize = 2048;

type Row<'a> = Option<&'a [Cell<'a>]>;
type Header = Option<(&'static str, Vec<u8>)>;

/// Where and when the next record originates.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub now_nanos: i64,
    /// The time of the commit or of the snapshot.
    pub micros: i64,
    pub xid: Option<u32>,
    pub lsn: Lsn,
    pub last_commit: Option<Lsn>,
    pub origin: Option<(String, Lsn)>,
    pub snapshot_marker: Option<&'static str>,
}

/// The position of a row in its snapshot, for `source.snapshot` and for the header.
#[derive(Clone, Copy)]
pub(crate) struct Markers {
    pub source: &'static str,
    pub header: &'static str,
}

impl Markers {
    pub(crate) fn both(marker: &'static str) -> Self {
        Self { source: marker, header: marker }
    }
}

/// The number of a transaction's events so far.
#[derive(Default)]
struct Counts {
    total: u64,
    by_table: BTreeMap<String, u64>,
}

pub(crate) struct Encoder<'a> {
    pub context: Context,
    pub chunk: Chunk,
    pub(super) format: &'a Format,
    /// The constant parts of the `source` block.
    source_start: String,
    database: String,
    messages: Arc<Topic>,
    heartbeats: Arc<Topic>,
    transactions: Option<Arc<Topic>>,
    /// Set within a transaction whose metadata is provided.
    counts: Option<Counts>,
    /// A guess of the next value's size.
    capacity: usize,
}

impl<'a> Encoder<'a> {
    pub(crate) fn new(settings: &'a Settings, context: Context) -> Self {
        let (format, name) = (&settings.format, json!(settings.format.prefix));
        Self {
            context,
            chunk: Chunk::default(),
            format,
            source_start: format!(r#","source":{{"version":"{VERSION}","connector":"postgresql","name":{name}"#),
            database: json!(settings.connection.database).to_string(),
            messages: schemas::messages(format),
            heartbeats: schemas::heartbeats(&format.heartbeat_topic),
            transactions: format.transaction_topic.as_deref().map(schemas::transactions),
            counts: None,
            capacity: 0,
        }
    }

    /// An update of the key becomes a delete and an insert, so that compaction removes the old key.
    pub(super) fn update(&mut self, table: &Table, old: Row<'_>, new: &[Cell<'_>]) {
        match old {
            Some(old) if table.changes_key(old, new) => {
                let header = |name, row| Some((name, table.key(row).ok()??));
                self.row(table, "d", Some(old), None, header("__debezium.newkey", new));
                self.row(table, "c", None, Some(new), header("__debezium.oldkey", old));
            }
            Some(old) if self.format.skips_unchanged && !table.changes_value(old, new) => {}
            _ => self.row(table, "u", old, Some(new), None),
        }
    }

    /// Writes a row that a query has read. A row that the topic already has becomes an update.
    pub(crate) fn snapshot_row(&mut self, table: &Table, row: &[Cell<'_>], markers: Markers, is_reread: bool) {
        self.context.snapshot_marker = Some(markers.source);
        let has_header = self.format.has_context_headers && !is_reread;
        let header = has_header.then(|| ("__tidelog.snapshot", markers.header.into()));
        self.row(table, if is_reread { "u" } else { "r" }, None, Some(row), header);
        self.context.snapshot_marker = None;
    }

    pub(crate) fn row(&mut self, table: &Table, operation: &str, before: Row<'_>, after: Row<'_>, header: Header) {
        if self.format.skips(operation) {
            return;
        }
        let exact = || table.exact(after.or(before)?, after.is_none());
        let event = |key, value, header| Event {
            topic: Arc::clone(&table.topic),
            key,
            value,
            header,
            exact: exact(),
            is_truncate: operation == "t",
        };
        let (key, value) = match after.or(before).map_or(Ok(None), |row| table.key(row)) {
            Ok(key) => (key, self.envelope(table, operation, before, after)),
            Err(why) => (None, Err(why)),
        };
        let has_tombstone = operation == "d" && self.format.has_tombstones && (key.is_some() || value.is_ok());
        let tombstone = has_tombstone.then(|| event(key.clone(), None, header.clone()));
        match value {
            Ok(value) => self.chunk.push(Item::Event(event(key, Some(value), header))),
            Err(why) => {
                let [before, after] = [before, after].map(|row| row.map(|row| table.raw(row)));
                let raw = json!({ "op": operation, "before": before, "after": after });
                let event = event(key, Some(raw.to_string().into()), None);
                let reason = format!("{}: {why}", event.origin());
                match self.format.on_invalid_row {
                    OnFailure::Reject => self.chunk.push(Item::Rejected(event, reason)),
                    OnFailure::Warn => tidelog_sdk::warn(format!("skipping a row of {reason}")),
                    OnFailure::Skip => {}
                }
            }
        }
        if let Some(tombstone) = tombstone {
            self.chunk.push(Item::Event(tombstone));
        }
    }

    fn envelope(&mut self, table: &Table, operation: &str, before: Row<'_>, after: Row<'_>) -> Result<Vec<u8>, String> {
        let (mut out, now) = (Vec::with_capacity(self.capacity), self.context.now_nanos);
        table.write_row(before, out.raw(r#"{"before":"#))?;
        table.write_row(after, out.raw(r#","after":"#))?;
        self.write_source(&table.source, &mut out);
        self.write_transaction(&table.name, &mut out);
        out.raw(r#","op":""#).raw(operation).raw(r#"","ts_ms":"#).int(now / 1_000_000);
        out.raw(r#","ts_us":"#).int(now / 1000).raw(r#","ts_ns":"#).int(now).raw("}");
        self.capacity = CAPACITY_MAX.min(out.len() + 64);
        Ok(out)
    }

    fn write_source(&self, table: &str, out: &mut Vec<u8>) {
        let Context { micros, xid, lsn, last_commit, origin, snapshot_marker, .. } = &self.context;
        out.raw(&self.source_start).raw(r#","ts_ms":"#).int(micros / 1000);
        out.raw(r#","snapshot":"#).json(snapshot_marker).raw(r#","db":"#).raw(&self.database);
        match last_commit {
            Some(commit) => out.raw(r#","sequence":"[\""#).int(commit.0).raw(r#"\",\""#),
            None => out.raw(r#","sequence":"[null,\""#),
        };
        out.int(lsn.0).raw(r#"\"]","ts_us":"#).int(*micros).raw(r#","ts_ns":"#).int(micros.saturating_mul(1000));
        out.raw(",").raw(table).raw(r#","txId":"#).json(xid).raw(r#","lsn":"#).int(lsn.0).raw(r#","xmin":null"#);
        match origin {
            Some((name, lsn)) => {
                out.raw(r#","origin":"#).json(name).raw(r#","origin_lsn":"#).int(lsn.0 as i64).raw("}")
            }
            None => out.raw(r#","origin":null,"origin_lsn":null}"#),
        };
    }

    fn write_transaction(&mut self, table: &str, out: &mut Vec<u8>) {
        let Some(counts) = &mut self.counts else {
            out.raw(r#","transaction":null"#);
            return;
        };
        let in_table = counts.by_table.entry(table.to_owned()).or_default();
        *in_table += 1;
        counts.total += 1;
        out.raw(r#","transaction":{"id":"#).json(&self.context.transaction_id());
        out.raw(r#","total_order":"#).int(counts.total).raw(r#","data_collection_order":"#).int(*in_table).raw("}");
    }

    pub(super) fn message(&mut self, prefix: &str, content: &[u8]) {
        let mut out = Vec::new();
        out.raw(r#"{"op":"m","ts_ms":"#).int(self.context.now_nanos / 1_000_000);
        self.write_source(r#""schema":"","table":"""#, &mut out);
        self.write_transaction("message", &mut out);
        self.format.modes.binary.write(content, out.raw(r#","message":{"prefix":"#).json(prefix).raw(r#","content":"#));
        out.raw("}}");
        self.chunk.push(keyed(&self.messages, &json!({ "prefix": prefix }), out));
    }

    pub(super) fn begin(&mut self) {
        if self.transactions.is_some() {
            self.counts = Some(Counts::default());
            self.boundary(json!({ "status": "BEGIN" }));
        }
    }

    pub(super) fn end(&mut self) {
        if let Some(Counts { total, by_table }) = self.counts.take() {
            let table = |(name, count)| json!({ "data_collection": name, "event_count": count });
            let tables: Json = by_table.into_iter().map(table).collect();
            self.boundary(json!({ "status": "END", "event_count": total, "data_collections": tables }));
        }
    }

    fn boundary(&mut self, mut value: Json) {
        let Some(topic) = &self.transactions else { return };
        value["id"] = self.context.transaction_id().into();
        value["ts_ms"] = (self.context.micros / 1000).into();
        self.chunk.push(keyed(topic, &json!({ "id": value["id"] }), value.to_string().into()));
    }

    pub(super) fn heartbeat(&mut self, now_nanos: i64) {
        let value = json!({ "ts_ms": now_nanos / 1_000_000 }).to_string();
        self.chunk.push(keyed(&self.heartbeats, &json!({ "serverName": self.format.prefix }), value.into()));
    }
}

impl Context {
    fn transaction_id(&self) -> String {
        format!("{}:{}", self.xid.unwrap_or_default(), self.lsn.0)
    }
}

fn keyed(topic: &Arc<Topic>, key: &Json, value: Vec<u8>) -> Item {
    let key = Some(key.to_string().into());
    Item::Event(Event {
        topic: Arc::clone(topic),
        key,
        value: Some(value),
        header: None,
        exact: None,
        is_truncate: false,
    })
}
