//! The connectors that the workers run, and the external systems behind them.
//!
//! The source reads a system with [`PARTITIONS`] partitions of numbered rows, which its tasks divide by index. The sink
//! buffers rows and writes them when it is flushed. An idle connector is a source without partitions.
//!
//! Each record's key is the time at which it was read, and each source offset names the attempt that wrote it, so the
//! checkers can attribute what they find in requests and topics.

use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use serde_json::Value as Json;
use tidelog_connect::Settings;
use tidelog_connect::builtin::connector::{Connector, ConnectorTask, TaskIdentity};
use tidelog_connect::builtin::{Builtin, ConnectorClass, ConnectorIo, File, Next};
use tidelog_properties::connect::{self as checkers, Attempt, Config};
use tidelog_protocol::time::Duration;
use tidelog_rest::HttpClient;
use tidelog_spi::Outbox;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector, TopicPartition};
use tidelog_spi::data::{Datum, Kind, Schema, Value};
use tidelog_spi::definition::{Importance, Key, Type};

use super::ROWS_TOPIC;

/// The number of partitions of the source system.
pub(super) const PARTITIONS: u64 = 4;
/// The settings whose values make up a [`Config`].
pub(super) const SETTINGS: [&str; 2] = ["first", "second"];

/// The `max.message.bytes` of the rows' topic in a run with bad records.
pub(super) const ROW_BYTES_MAX: usize = 600;
/// In such a run, one in this many rows has a bad record before it.
const ROWS_PER_BAD_RECORD: u64 = 4;

const KEYS: &[Key] = &[
    Key::new(SETTINGS[0], Type::Long, Importance::Low, "Identifies the request that set it."),
    Key::new(SETTINGS[1], Type::Long, Importance::Low, "Identifies the request that set it."),
];
/// The most rows of one partition in a batch.
const BATCH_MAX: u64 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The class of a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Source,
    Sink,
    Idle,
}

impl Role {
    pub(super) fn descriptor(self) -> &'static Descriptor {
        static SOURCE: Descriptor = Descriptor::source("simulator.RowSource", KEYS);
        static SINK: Descriptor = Descriptor::sink("simulator.RowSink", KEYS);
        static IDLE: Descriptor = Descriptor::source("simulator.IdleSource", KEYS);
        match self {
            Self::Source => &SOURCE,
            Self::Sink => &SINK,
            Self::Idle => &IDLE,
        }
    }
}

/// The state of the external systems.
#[derive(Debug, Default)]
pub(super) struct SystemState {
    /// The number of rows in each partition of the source system.
    pub(super) rows: [u64; PARTITIONS as usize],
    /// The lines that the sink has written.
    pub(super) output: Vec<u8>,
    /// The records that the sink has written since this list was last emptied.
    pub(super) positions: Vec<(TopicPartition, i64)>,
    /// The virtual time of the connector step in progress.
    pub(super) now: u64,
    /// The number of the latest attempt. It stays 0 in at-least-once mode, where only assignments fence each other.
    pub(super) attempt: u64,
    /// While the systems are unreachable, the number of attempts that have failed for that.
    pub(super) refused_attempts: Option<u64>,
}

/// The external systems, which all connectors share.
#[derive(Clone, Debug, Default)]
#[allow(clippy::disallowed_types, reason = "connectors must be `Sync`, although only one thread locks this")]
pub(super) struct Systems(Arc<std::sync::Mutex<SystemState>>);

impl Systems {
    pub(super) fn lock(&self) -> MutexGuard<'_, SystemState> {
        self.0.lock().expect("a panic ends the run")
    }
}

impl PartialEq for Systems {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Systems {}

/// Returns the text of a row.
pub(super) fn row(partition: u64, number: u64) -> String {
    format!("{partition}-{number}")
}

pub(super) fn partition_of_row(row: &[u8]) -> Option<u64> {
    std::str::from_utf8(row).ok()?.split_once('-')?.0.parse().ok()
}

/// Decodes a source partition and its offset.
pub(super) fn parse_offset(partition: &SourcePartition, offset: &SourceOffset) -> (u64, checkers::SourceOffset) {
    let writer = Attempt::new(field(offset, "epoch"), field(offset, "attempt"));
    (field(partition, "partition"), checkers::SourceOffset::new(writer, field(offset, "position")))
}

/// Decodes a record of the offsets topic.
pub(super) fn parse_offset_record(key: &[u8], value: &[u8]) -> Option<(u64, checkers::SourceOffset)> {
    let (_, partition): (String, SourcePartition) = serde_json::from_slice(key).ok()?;
    Some(parse_offset(&partition, &serde_json::from_slice(value).ok()?))
}

fn field(object: &SourceOffset, name: &str) -> u64 {
    object.get(name).and_then(Json::as_u64).unwrap_or_else(|| panic!("the source did not write {object:?}"))
}

/// A connector class, a configured connector, or the connector of one task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Model {
    pub(super) role: Role,
    pub(super) config: Config,
    pub(super) task: TaskIdentity,
    /// Whether the source sends records that are too large. It does if they are to be skipped.
    sends_bad_records: bool,
    systems: Systems,
}

impl Model {
    pub(super) fn class(role: Role, systems: &Systems) -> Self {
        Self {
            role,
            config: Config::default(),
            task: TaskIdentity::default(),
            sends_bad_records: false,
            systems: systems.clone(),
        }
    }

    /// Returns the source partitions that the task reads.
    pub(super) fn partitions(&self) -> impl Iterator<Item = u64> + use<> {
        let (TaskIdentity { index, count, .. }, is_source) = (self.task, self.role == Role::Source);
        (0..PARTITIONS).filter(move |partition| is_source && partition % u64::from(count) == u64::from(index))
    }
}

impl ConnectorClass for Model {
    fn descriptor(&self) -> &'static Descriptor {
        self.role.descriptor()
    }

    fn version(&self) -> &str {
        Connector::version(self)
    }

    fn configure(&self, settings: &Settings) -> Result<Builtin, String> {
        let [first, second] =
            SETTINGS.map(|key| settings.get(key).and_then(|it| it.parse().ok()).ok_or(format!("{key} is missing")));
        let sends_bad_records = settings.get("errors.tolerance") == Some("all");
        Ok(Builtin::new(Self { config: [first?, second?], sends_bad_records, ..self.clone() }))
    }
}

impl Connector for Model {
    fn descriptor(&self) -> &'static Descriptor {
        self.role.descriptor()
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        if self.role == Role::Sink {
            return Box::new(SinkTask { systems: self.systems.clone(), buffer: Vec::new(), positions: Vec::new() });
        }
        let attempt = self.systems.lock().attempt;
        Box::new(SourceTask { model: self.clone(), attempt, outbox: Outbox::default(), next: Vec::new(), batches: 0 })
    }

    fn can_replay(&self) -> bool {
        true
    }

    fn defines_transactions(&self) -> bool {
        true
    }

    fn for_task(&self, task: TaskIdentity) -> Option<Builtin> {
        Some(Builtin::new(Self { task, ..self.clone() }))
    }
}

#[derive(Debug)]
struct SourceTask {
    model: Model,
    attempt: u64,
    outbox: Outbox,
    /// The task's partitions, each with its next row.
    next: Vec<(u64, u64)>,
    /// The number of batches since the last transaction boundary.
    batches: u64,
}

impl SourceTask {
    fn read(&mut self) -> Vec<SourceRecord> {
        let (rows, now) = {
            let systems = self.model.systems.lock();
            (systems.rows, systems.now)
        };
        let (mut ranges, mut credit) = (Vec::<(u64, Range<u64>)>::new(), self.outbox.credit());
        for (partition, next) in &mut self.next {
            let count = (rows[*partition as usize] - *next).min(BATCH_MAX).min(credit);
            ranges.push((*partition, *next..*next + count));
            (*next, credit) = (*next + count, credit - count);
        }
        let rows = ranges.into_iter().flat_map(|(partition, range)| range.map(move |number| (partition, number)));
        let mut records = Vec::new();
        for (partition, number) in rows {
            let record = self.record(partition, number, now);
            if self.model.sends_bad_records && (partition + number) % ROWS_PER_BAD_RECORD == 0 && credit > 0 {
                credit -= 1;
                let value = Datum { schema: None, value: Value::String("x".repeat(ROW_BYTES_MAX).into()) };
                records.push(SourceRecord { value, offset: None, ..record.clone() });
            }
            records.push(record);
        }
        records
    }

    fn record(&self, partition: u64, number: u64, now: u64) -> SourceRecord {
        let text = |text: String| Datum {
            schema: Some(Arc::new(Schema::new(Kind::String))),
            value: Value::String(text.into()),
        };
        let offset = [("position", number + 1), ("epoch", self.model.task.epoch), ("attempt", self.attempt)];
        SourceRecord {
            source: Arc::new([("partition".to_owned(), partition.into())].into()),
            offset: Some(Arc::new(offset.map(|(name, value)| (name.to_owned(), value.into())).into())),
            topic: ROWS_TOPIC.into(),
            key: text(now.to_string()),
            value: text(row(partition, number)),
            ..SourceRecord::default()
        }
    }
}

impl ConnectorTask for SourceTask {
    fn step(&mut self, _: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        if let Some(offsets) = self.outbox.handle(messages, out) {
            let stored = |partition| offsets.iter().find(|(of, _)| field(of, "partition") == partition);
            let position = |partition| stored(partition).map_or(0, |(_, offset)| field(offset, "position"));
            self.next = self.model.partitions().map(|partition| (partition, position(partition))).collect();
            out.push(FromConnector::Opened);
        }
        if self.outbox.is_closing() {
            self.outbox.close(out);
            return Next::End;
        }
        let records = self.read();
        let is_caught_up = records.is_empty();
        if !is_caught_up {
            self.batches += 1;
            out.push(self.outbox.send(records));
        }
        if self.batches == 3 || (is_caught_up && self.batches > 0) {
            self.batches = 0;
            out.push(FromConnector::TransactionBoundary);
        }
        if self.next.is_empty() { Next::Listen } else { Next::Look(POLL_INTERVAL) }
    }
}

#[derive(Debug)]
struct SinkTask {
    systems: Systems,
    buffer: Vec<u8>,
    positions: Vec<(TopicPartition, i64)>,
}

impl ConnectorTask for SinkTask {
    fn step(&mut self, _: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        for message in messages {
            match message {
                ToConnector::Open { .. } => out.push(FromConnector::Opened),
                ToConnector::Put { id, records } => {
                    for record in records {
                        match &record.value.value {
                            _ if *record.topic != *ROWS_TOPIC => {}
                            Value::String(row) => self.buffer.extend(row.as_bytes().iter().chain(b"\n")),
                            Value::Bytes(row) => self.buffer.extend(row.iter().chain(b"\n")),
                            _ => panic!("{record:?} is not a row"),
                        }
                        self.positions.push((record.place, record.offset));
                    }
                    out.push(FromConnector::Accepted { id, refused: Vec::new() });
                }
                ToConnector::Flush => {
                    self.systems.lock().output.append(&mut self.buffer);
                    self.systems.lock().positions.append(&mut self.positions);
                    out.push(FromConnector::Flushed);
                }
                ToConnector::Close => {
                    out.push(FromConnector::Closed);
                    return Next::End;
                }
                other => panic!("the sink does not expect {other:?}"),
            }
        }
        Next::Listen
    }
}

/// The I/O that the host offers these connectors, which use none.
pub(super) struct NoIo;

impl ConnectorIo for NoIo {
    fn file(&mut self) -> &mut dyn File {
        unreachable!("the model connectors have no file")
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        unreachable!("the model connectors send no HTTP requests")
    }
}
