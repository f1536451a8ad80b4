//! The decisions of a sink task. It is given the time and a [`Store`](crate::store::Store), and does no other I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_sdk::{Error, Position, Result, SinkRecord, Value};

use super::buffer::{self, Buffer};
use super::converters;
use super::prepare::Preparer;
use super::settings::{KeyPolicy, NullPolicy, Settings};
use crate::log::{Author, Coverage, Generation, LogWriter};

/// Writing such a record would make the source restore it after newer records, which may have the same key.
const PASSED_OVER: &str = "the store has later records of its partition, but not this one: write it to another \
    topics.dir, or move the connector's offsets past it";

fn warning(record: &SinkRecord, problem: &str) -> String {
    let SinkRecord { original_topic, partition, .. } = record;
    format!("replayed records of {original_topic}-{partition} {problem}: to write them, choose another topics.dir")
}

struct Partition {
    log: LogWriter,
    topic_id: Option<Arc<str>>,
    buffer: Buffer,
    /// The offset after the last record that was buffered or skipped.
    next_offset: Option<i64>,
    reported: Option<i64>,
    /// Set when the task will fail at a rejected record. A commit of later records would hide it from the next attempt.
    is_halted: bool,
}

impl Partition {
    fn commit(&mut self, author: &Author, now: i64) -> Result<()> {
        let buffer = std::mem::take(&mut self.buffer);
        if buffer.records == 0 {
            return Ok(());
        }
        let reached = Generation {
            topic_id: self.topic_id.as_deref().map(str::to_owned),
            end_offset: buffer.end_offset,
            max_timestamp: buffer.max_timestamp.max(now),
        };
        self.log.append(author, reached, buffer.finish()?)
    }
}

/// One attempt of a task. It must be dropped after an error.
pub(super) struct Task {
    settings: Settings,
    author: Author,
    preparer: Preparer,
    partitions: BTreeMap<(Arc<str>, i32), Partition>,
    /// An upper bound on the size of all buffers.
    buffered_bytes: usize,
    /// The number of records that were skipped because a commit covers them.
    pub(super) replayed: u64,
    /// The replayed records that the store may lack, as one line for each partition.
    pub(super) warnings: BTreeSet<String>,
    /// Whether a record has shown that the converters suit the settings.
    has_suitable_record: bool,
}

impl Task {
    pub(super) fn new(settings: Settings, author: Author) -> Self {
        let preparer = Preparer::new(&settings);
        Self {
            settings,
            author,
            preparer,
            partitions: BTreeMap::new(),
            buffered_bytes: 0,
            replayed: 0,
            warnings: BTreeSet::new(),
            has_suitable_record: false,
        }
    }

    pub(super) fn assign(&mut self, topic: &str, partition: i32) -> Result<()> {
        let mut log = LogWriter::open(&self.author, topic, partition)?;
        if let Some((topic, shape)) = log.last_shape.take() {
            self.preparer.expect(&topic.into(), shape);
        }
        let buffer = Buffer::default();
        let state = Partition { log, topic_id: None, buffer, next_offset: None, reported: None, is_halted: false };
        self.partitions.insert((topic.into(), partition), state);
        Ok(())
    }

    pub(super) fn revoke(&mut self, topic: &str, partition: i32) {
        self.partitions.remove(&(topic.into(), partition));
    }

    /// Fails if the records would all be skipped because of their converters.
    pub(super) fn check_converters(&mut self, records: &[SinkRecord]) -> Result<()> {
        if self.has_suitable_record || !self.settings.tolerates_errors {
            return Ok(());
        }
        let mut problem = None;
        for record in records.iter().filter(|record| record.value != Value::Null && record.truncation().is_none()) {
            problem = converters::mismatch(&self.settings, record);
            if problem.is_none() {
                self.has_suitable_record = true;
                break;
            }
        }
        problem.map_or(Ok(()), |problem| Err(Error::config(problem)))
    }

    /// Finds the columns for a tombstone or a truncate that precedes all other records of its topic.
    pub(super) fn look_ahead(&mut self, records: &[SinkRecord]) {
        self.preparer.look_ahead(records);
    }

    pub(super) fn put(&mut self, record: &SinkRecord, now: i64) -> Result<()> {
        let Self { settings, author, .. } = self;
        let unassigned = || Error::bug(format!("{}-{} is not assigned", record.original_topic, record.partition));
        let key = (Arc::clone(&record.original_topic), record.partition);
        let partition = self.partitions.get_mut(&key).ok_or_else(unassigned)?;
        if partition.is_halted {
            return Ok(());
        }
        if partition.topic_id != record.topic_id {
            partition.commit(author, now)?;
            partition.topic_id.clone_from(&record.topic_id);
        }
        let generation = partition.log.generation(record.topic_id.as_deref());
        let outcome = match (&record.value, settings.nulls) {
            (Value::Null, NullPolicy::Ignore) => Ok(()),
            // Such a tombstone deletes nothing.
            (Value::Null, NullPolicy::Write)
                if record.key == Value::Null && settings.keys != KeyPolicy::AlwaysBeside =>
            {
                Ok(())
            }
            (Value::Null, NullPolicy::Reject) => Err("it is a tombstone: see behavior.on.null.values".to_owned()),
            // A replayed record is checked too, because its dead letter may have been lost in the crash.
            _ => match self.preparer.prepare(settings, (record, generation), partition.log.last_delete.as_ref(), now) {
                Err(bad) => Err(bad.to_string()),
                Ok(mut prepared) => match partition.log.coverage(&*author.store, record)? {
                    Coverage::New => {
                        // Rows without keys have no offsets, so only the names of their files place them before a truncate.
                        if settings.rotation.ends_before(&partition.buffer, prepared.time)
                            || record.truncation().is_some()
                        {
                            partition.commit(author, now)?;
                        }
                        let before = partition.buffer.bytes;
                        let deleted = prepared.deleted.take();
                        let added = partition.buffer.add((settings, generation), record, prepared, now);
                        self.buffered_bytes += partition.buffer.bytes - before;
                        added.map(|()| partition.log.last_delete = deleted)
                    }
                    Coverage::Written => {
                        self.replayed += 1;
                        Ok(())
                    }
                    Coverage::PassedOver => buffer::stem(settings, record, &prepared, generation).and_then(|_| {
                        self.warnings.insert(warning(record, "are not in the store"));
                        Err(PASSED_OVER.to_owned())
                    }),
                    Coverage::Unknown => buffer::stem(settings, record, &prepared, generation).map(|_| {
                        self.warnings.insert(warning(record, "may not be in the store, whose old commits are gone"));
                    }),
                },
            },
        };
        if let Err(reason) = outcome {
            record.reject(reason);
            partition.is_halted = !settings.tolerates_errors;
        }
        partition.next_offset = Some(record.offset + i64::from(!partition.is_halted));
        if settings.rotation.is_full(&partition.buffer) {
            partition.commit(author, now)?;
        }
        self.limit_memory(now)
    }

    /// Commits the largest buffers until the rest is within the limit.
    fn limit_memory(&mut self, now: i64) -> Result<()> {
        while self.buffered_bytes >= self.settings.buffer_bytes {
            self.buffered_bytes = self.partitions.values().map(|partition| partition.buffer.bytes).sum();
            let largest = self.partitions.values_mut().max_by_key(|partition| partition.buffer.bytes);
            if let Some(largest) = largest.filter(|_| self.buffered_bytes >= self.settings.buffer_bytes) {
                largest.commit(&self.author, now)?;
            }
        }
        Ok(())
    }

    pub(super) fn flush(&mut self, now: i64) -> Result<()> {
        self.partitions.values_mut().try_for_each(|partition| partition.commit(&self.author, now))
    }

    /// Commits the files that are due, and returns the offsets that have become safe to commit to Kafka.
    pub(super) fn flush_due(&mut self, now: i64) -> Result<Vec<Position>> {
        let mut positions = Vec::new();
        for ((topic, number), partition) in &mut self.partitions {
            if self.settings.rotation.is_due(&partition.buffer, now, &self.settings.zone) {
                partition.commit(&self.author, now)?;
            }
            let durable = partition.buffer.start.map(|(offset, _)| offset).or(partition.next_offset);
            if std::mem::replace(&mut partition.reported, durable) != durable {
                positions.extend(durable.map(|offset| Position::new(&**topic, *number, offset)));
            }
        }
        Ok(positions)
    }
}
