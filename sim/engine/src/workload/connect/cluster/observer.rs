//! A `read_committed` consumer that reports the committed rows and source offsets to the checkers.
//!
//! It follows those topics during the run, because compaction removes old offsets. Once the workers have stopped, it
//! also reads the config topic from the start, as a new worker would.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use tidelog_client::{Assignment, Config, Consumed, IsolationLevel, OffsetSpec, Operation, Outcome, Progress};
use tidelog_properties::connect::{ConfigRequest, ConfigResponse, TargetState};
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Duration;

use super::connectors::{parse_offset_record, partition_of_row};
use super::rest::target_state;
use super::settings::{self, EXTRA, IDLE, SINK, SOURCE};
use super::{CONFIG_TOPIC, OFFSETS_TOPIC, ROWS_TOPIC, TOPIC_PARTITIONS};
use crate::scenario::SECOND;
use crate::workload::process::{CallResult, Process, Workload};
use crate::workload::program::WorkloadContext;
use crate::workload::row_trail::unframed;

/// The time between two calls while the workers run, and after a failure, in microseconds.
const PAUSE: u64 = SECOND;

/// Creates the observer. The simulator waits for it in a check of its own.
pub(super) fn workload(mut config: Config, is_exactly_once: bool) -> Box<Workload> {
    config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(64 * 1024);
    config.fetch_max_wait = Duration::from_millis(500);
    let mut observer = Observer {
        is_exactly_once,
        cursors: Vec::new(),
        is_assigned: false,
        is_final: false,
        configs: BTreeMap::new(),
    };
    observer.follow(OFFSETS_TOPIC, TOPIC_PARTITIONS);
    let run = async |observer: &mut Observer, process: Process| _ = observer.run(&process).await;
    Workload::new("Connect observer", config, observer, run).in_background()
}

struct Cursor {
    topic: &'static str,
    partition: i32,
    next: Offset,
    /// The high watermark after the workers stopped.
    end: Option<Offset>,
}

struct Observer {
    is_exactly_once: bool,
    cursors: Vec<Cursor>,
    is_assigned: bool,
    /// Whether the workers have stopped, and the cursors cover all topics.
    is_final: bool,
    /// The last value of each key of the config topic.
    configs: BTreeMap<String, Json>,
}

/// Returns `None` if the workers' client has ended the workload, which it does at a violation.
fn unless_finished(process: &Process) -> Option<()> {
    process.shared(|shared| !shared.workers.finished).then_some(())
}

impl Observer {
    async fn run(&mut self, process: &Process) -> Option<()> {
        unless_finished(process)?;
        self.is_assigned = false;
        while !process.shared(|shared| shared.workers.have_stopped) {
            self.read(process).await?;
        }
        if !self.is_final {
            self.is_final = true;
            self.follow(CONFIG_TOPIC, 1);
            self.follow(ROWS_TOPIC, if self.is_exactly_once { TOPIC_PARTITIONS } else { 0 });
        }
        while let Some(cursor) = self.cursors.iter().find(|cursor| cursor.end.is_none()) {
            let list = Operation::ListOffsetsWithIsolation {
                topic: cursor.topic.to_owned(),
                partition: cursor.partition,
                at: OffsetSpec::Latest,
                level: IsolationLevel::ReadUncommitted,
            };
            self.call(process, vec![list]).await?;
        }
        while !self.is_assigned || self.cursors.iter().any(|cursor| Some(cursor.next) < cursor.end) {
            self.read(process).await?;
        }
        process.with(|cx| self.report_configs(cx));
        process.shared(|shared| shared.workers.finished = true);
        Some(())
    }

    fn follow(&mut self, topic: &'static str, partitions: i32) {
        self.cursors.extend((0..partitions).map(|partition| Cursor { topic, partition, next: Offset(0), end: None }));
        self.is_assigned = false;
    }

    /// Polls once, or first assigns the partitions at their cursors.
    async fn read(&mut self, process: &Process) -> Option<()> {
        if self.is_assigned {
            let poll = Operation::Poll { max_records: 5_000, max_wait: Duration::from_millis(500) };
            return self.call(process, vec![poll]).await;
        }
        let assignment = |it: &Cursor| Assignment {
            topic: it.topic.to_owned(),
            partition: it.partition,
            from: OffsetSpec::Offset(it.next),
        };
        let partitions = self.cursors.iter().map(assignment).collect();
        let level = IsolationLevel::ReadCommitted;
        self.call(process, vec![Operation::SetIsolationLevel { level }, Operation::Assign { partitions }]).await
    }

    /// Makes the calls, applies their results and pauses.
    async fn call(&mut self, process: &Process, operations: Vec<Operation>) -> Option<()> {
        let mut handle = |_, result: CallResult| {
            let pause = if self.is_final && result.is_ok() { 1 } else { PAUSE };
            process.with(|cx| self.on_result(result, cx));
            pause
        };
        process.call_together(operations, &mut handle).await;
        unless_finished(process)
    }

    fn on_result(&mut self, result: CallResult, cx: &mut WorkloadContext<'_>) {
        match result {
            Ok(Outcome::Offset { offset, .. }) => {
                self.cursors.iter_mut().find(|cursor| cursor.end.is_none()).expect("an end was requested").end = offset;
            }
            Ok(Outcome::Assigned { .. }) => self.is_assigned = true,
            Ok(Outcome::Polled { records, progress }) => {
                records.iter().for_each(|record| self.on_record(record, cx));
                progress.iter().for_each(|progress| self.advance(progress));
            }
            Ok(_) => {}
            Err(_) => self.is_assigned = false,
        }
    }

    fn on_record(&mut self, record: &Consumed, cx: &mut WorkloadContext<'_>) {
        let (key, value) = (record.key.as_deref().unwrap_or_default(), record.value.as_deref().unwrap_or(b"null"));
        match record.topic.as_str() {
            ROWS_TOPIC => {
                let value = unframed(value);
                let read_at = std::str::from_utf8(key).ok().and_then(|key| key.parse().ok());
                cx.recorder.row_committed(
                    value,
                    partition_of_row(value).unwrap_or_default(),
                    read_at.unwrap_or(cx.now),
                );
            }
            OFFSETS_TOPIC => {
                let (partition, offset) = parse_offset_record(key, value).expect("the topic holds source offsets");
                let now = cx.recorder.stamp();
                cx.recorder.workers().offsets.committed(partition, offset, now);
            }
            _ => {
                let value = serde_json::from_slice(value).expect("the config topic holds JSON");
                self.configs.insert(String::from_utf8_lossy(key).into_owned(), value);
            }
        }
    }

    fn advance(&mut self, progress: &Progress) {
        let is_same = |cursor: &&mut Cursor| cursor.topic == progress.topic && cursor.partition == progress.partition;
        if let Some(cursor) = self.cursors.iter_mut().find(is_same) {
            cursor.next = cursor.next.max(progress.position);
        }
    }

    /// Adds the state of each connector in the config topic to the history, as a read.
    fn report_configs(&self, cx: &mut WorkloadContext<'_>) {
        let value = |key: String| self.configs.get(&key).unwrap_or(&Json::Null);
        for name in [SOURCE, SINK, EXTRA].into_iter().chain(IDLE) {
            let config = settings::parse_config(&value(format!("connector-{name}"))["properties"]);
            let state =
                target_state(&value(format!("target-state-{name}"))["state.v2"]).unwrap_or(TargetState::Started);
            let reads = [
                (ConfigRequest::ReadConfig, config.map(ConfigResponse::Config)),
                (ConfigRequest::ReadState, config.map(|_| ConfigResponse::State(state))),
            ];
            for (request, response) in reads {
                let history = &mut cx.recorder.workers().configs;
                let id = history.sent(name, "the config topic", request, cx.now);
                history.answered(id, response.unwrap_or(ConfigResponse::NotFound), cx.now);
            }
        }
    }
}
