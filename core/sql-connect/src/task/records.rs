//! Turns a step into the records of one transaction: output and results, errors, changelog, and last the source offset.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tidelog_client::{Truncation, partition_of};
use tidelog_spi::{Datum, SourcePartition, SourceRecord, Value};
use tidelog_sql::engine::{Engine, OutputRecord, Step};

use crate::class::QuerySpec;
use crate::committed::Committed;
use crate::feed::Gap;
use crate::limits::Limits;
use crate::results::time_header;

const LAST_ERROR_CHARS_MAX: usize = 300;

struct Results {
    topic: Arc<str>,
    partitions: u32,
    is_windowed: bool,
}

pub(super) struct Records {
    source: Arc<SourcePartition>,
    output: Arc<str>,
    errors: Arc<str>,
    changelog: Arc<str>,
    results: Option<Results>,
    partitions: u32,
    is_insert: bool,
    limits: Limits,
    /// The source offset of the last step.
    pub(super) state: Committed,
    /// The gaps that the next step reports.
    pub(super) gaps: Vec<Gap>,
    /// The truncations that the next step reports.
    pub(super) truncations: Vec<Truncation>,
}

impl Records {
    pub(super) fn new(spec: &QuerySpec, limits: Limits, state: Committed) -> Self {
        Self {
            source: Arc::new(Committed::partition()),
            output: spec.query.plan.sink().map_or("", |sink| &sink.topic).into(),
            errors: spec.service.error_topic(&spec.query).into(),
            changelog: spec.service.changelog_topic(&spec.query).into(),
            results: spec.binding.results.map(|results| Results {
                topic: spec.service.results_topic(&spec.query).into(),
                partitions: results.partitions.get(),
                is_windowed: spec.query.plan.sink().is_some_and(|sink| sink.window.is_some()),
            }),
            partitions: spec.binding.output_partitions,
            is_insert: spec.query.is_insert,
            limits,
            state,
            gaps: Vec::new(),
            truncations: Vec::new(),
        }
    }

    pub(super) fn of_step(&mut self, step: Step, now: i64, engine: &mut Engine) -> Vec<SourceRecord> {
        let copies = if self.results.is_some() { step.records.len() } else { 0 };
        let mut results = Vec::with_capacity(copies);
        let mut records =
            Vec::with_capacity(step.records.len() + copies + step.errors.len() + step.changelog.len() + 1);
        // Records without a key share a partition for one step.
        let sticky = (step.progress.step % u64::from(self.partitions)) as i32;
        for mut record in step.records {
            let partition = record.partitioning_key().map_or(sticky, |key| partition_of(key, self.partitions as i32));
            results.extend(self.result(&record, partition));
            let acceptable = self.limits.acceptable(record.timestamp, now);
            // The header has distances from the record's own time.
            if acceptable == record.timestamp {
                engine.stamp(&mut record, partition.cast_unsigned(), self.partitions, self.is_insert);
            }
            let OutputRecord { key, value, headers, .. } = record;
            let record = self.record(&self.output, partition, key, value);
            records.push(SourceRecord { headers, timestamp: Some(acceptable), ..record });
            self.state.counters.written += 1;
        }
        records.append(&mut results);
        for gap in std::mem::take(&mut self.gaps) {
            records.push(self.input_problem("gap", &gap.to_string(), (&gap.topic, gap.partition, gap.from)));
        }
        for it in std::mem::take(&mut self.truncations) {
            let origin = (it.topic.as_str(), it.partition as u32, it.diverges_at.0);
            records.push(self.input_problem("truncation", &it.to_string(), origin));
        }
        records.extend(step.errors.iter().map(|error| self.error(error.problem.name(), error.to_json())));
        step.errors.last().into_iter().for_each(|error| self.note(&error.to_string()));
        records
            .extend(step.changelog.into_iter().map(|(key, value)| self.record(&self.changelog, 0, Some(key), value)));
        self.state.progress = step.progress;
        records.push(self.source_offset());
        records
    }

    /// Returns the copy of a record for the results topic. `partition` is that of the output.
    fn result(&self, record: &OutputRecord, mut partition: i32) -> Option<SourceRecord> {
        let Results { topic, partitions, is_windowed } = self.results.as_ref()?;
        // The output may have been created again.
        if *partitions != self.partitions {
            partition = partition_of(record.partitioning_key()?, *partitions as i32);
        }
        let mut copy = self.record(topic, partition, record.key.clone(), record.value.clone());
        copy.headers.clone_from(&record.headers);
        if *is_windowed {
            copy.headers.push(time_header(record.timestamp));
        } else {
            copy.timestamp = Some(record.timestamp);
        }
        Some(copy)
    }

    pub(super) fn source_offset(&self) -> SourceRecord {
        SourceRecord::offset_only(Arc::clone(&self.source), Arc::new(self.state.offset()))
    }

    fn input_problem(&mut self, problem: &str, message: &str, origin: (&str, u32, i64)) -> SourceRecord {
        let (topic, partition, offset) = origin;
        self.note(message);
        let value =
            json!({"problem": problem, "message": message, "topic": topic, "partition": partition, "offset": offset});
        self.error(problem, value.to_string())
    }

    fn note(&mut self, message: &str) {
        self.state.counters.last_error = Some(message.chars().take(LAST_ERROR_CHARS_MAX).collect());
    }

    fn error(&mut self, problem: &str, json: String) -> SourceRecord {
        *self.state.counters.errors.entry(problem.to_owned()).or_default() += 1;
        self.record(&self.errors, 0, None, Some(json.into()))
    }

    fn record(&self, topic: &Arc<str>, partition: i32, key: Option<Bytes>, value: Option<Bytes>) -> SourceRecord {
        let datum = |bytes: Option<Bytes>| Datum { schema: None, value: bytes.map_or(Value::Null, Value::Bytes) };
        SourceRecord {
            source: Arc::clone(&self.source),
            offset: None,
            topic: Arc::clone(topic),
            partition: Some(partition),
            key: datum(key),
            value: datum(value),
            headers: Vec::new(),
            timestamp: None,
            disposition: Default::default(),
        }
    }
}
