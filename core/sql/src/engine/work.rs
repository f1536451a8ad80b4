//! The state that the operators share while they process one record or close one window.

use bytes::Bytes;
use tidelog_protocol::work_limits::WorkLimit;

use super::cache::{Cache, State};
use super::marks::Mark;
use super::progress::Step;
use super::records::{ErrorRecord, Header, Problem, QueryError};
use super::store::Store;
use super::watermark::{SourcePartition, Times};
use crate::context::Context;
use crate::format::Part;
use crate::limits::{LARGE_RESULT_BYTES, RECORD_WORK_BYTES_MAX, ROWS_PER_RECORD_MAX, UNMERGED_RESULTS};
use crate::value::Value;

pub(super) type Outcome<T = ()> = Result<T, QueryError>;

/// A row on its way through the operators.
pub(super) struct Event {
    pub(super) row: Vec<Value>,
    pub(super) time: i64,
    /// The stream time of the row's own partition, or `i64::MIN` after a windowed join.
    pub(super) stream_time: i64,
    /// Whether the record's value is null. In a table, the row is deleted, and only its key columns count.
    pub(super) is_tombstone: bool,
}

/// The part of an engine that outlives a [`Work`].
pub(super) struct Memory {
    pub(super) cache: Cache,
    pub(super) cx: Context,
    pub(super) step: Step,
    /// The size of `step`.
    pub(super) output_bytes: usize,
    /// How many further results the large ones of `step` count as.
    pub(super) large_results: usize,
    pub(super) sequence: i64,
    pub(super) tolerates_errors: bool,
    pub(super) skips_mismatches: bool,
    pub(super) writes_every_update: bool,
    pub(super) ahead_ms: i64,
    /// That of the partition of the latest record.
    pub(super) stream_time: i64,
    /// The times up to which the rows after the joins are complete.
    pub(super) times: Times,
    /// Whether an update has replaced an earlier one of its key.
    pub(super) has_merged: bool,
}

/// The latest timestamp that the output topic accepts.
#[derive(Clone, Copy)]
pub(super) struct TimeLimit {
    latest: i64,
    /// The stream time if there is one, because the clock would make the next results of a backlog late.
    replacement: i64,
}

impl TimeLimit {
    pub(super) fn apply(self, time: i64) -> i64 {
        if time > self.latest { self.replacement } else { time }
    }
}

pub(super) struct Work<'a> {
    pub(super) state: State<'a>,
    pub(super) cx: &'a mut Context,
    pub(super) step: &'a mut Step,
    /// The topic, partition and offset of the record.
    pub(super) origin: Option<(&'a str, u32, i64)>,
    pub(super) headers: Vec<Header>,
    /// The record's own timestamp, which may differ from its ROWTIME.
    pub(super) timestamp: i64,
    /// Whether the readers of the output need a record to learn that a snapshot has ended.
    pub(super) ends_snapshot: bool,
    pub(super) limit: TimeLimit,
    /// The stream time of the current row, and the partition whose time that is.
    pub(super) stream_time: i64,
    pub(super) source: Option<SourcePartition>,
    pub(super) times: &'a Times,
    pub(super) has_merged: &'a mut bool,
    writes_every_update: bool,
    output_bytes: &'a mut usize,
    large_results: &'a mut usize,
    sequence: &'a mut i64,
    tolerates_errors: bool,
    skips_mismatches: bool,
    rows: usize,
    bytes: usize,
}

impl Memory {
    pub(super) fn work<'a>(&'a mut self, store: &'a mut dyn Store) -> Work<'a> {
        self.cx.start_row();
        let now = self.cx.now;
        Work {
            timestamp: i64::MIN,
            ends_snapshot: false,
            limit: TimeLimit {
                latest: now.saturating_add(self.ahead_ms),
                replacement: if self.stream_time < 0 { now } else { self.stream_time.min(now) },
            },
            stream_time: i64::MIN,
            source: None,
            times: &self.times,
            has_merged: &mut self.has_merged,
            writes_every_update: self.writes_every_update,
            state: State { cache: &mut self.cache, store },
            cx: &mut self.cx,
            step: &mut self.step,
            origin: None,
            headers: Vec::new(),
            output_bytes: &mut self.output_bytes,
            large_results: &mut self.large_results,
            sequence: &mut self.sequence,
            tolerates_errors: self.tolerates_errors,
            skips_mismatches: self.skips_mismatches,
            rows: 0,
            bytes: 0,
        }
    }

    pub(super) fn is_step_full(&self) -> bool {
        self.cache.limits.is_reached(WorkLimit::QueryStepBytes, self.output_bytes + self.cache.step_bytes)
    }
}

impl Work<'_> {
    /// Returns a number that is larger than all before it.
    pub(super) fn next_number(&mut self) -> i64 {
        *self.sequence += 1;
        *self.sequence
    }

    /// Returns whether the record is a row of a snapshot.
    pub(super) fn is_snapshot(&self) -> bool {
        Mark::of(&self.headers).is_some_and(|mark| mark != Mark::Concurrent)
    }

    /// Returns whether an update may replace an earlier one of its key in this step.
    pub(super) fn merges_updates(&self) -> bool {
        let results = self.step.records.len() + self.step.rows.len() + *self.large_results;
        !self.writes_every_update && results >= UNMERGED_RESULTS
    }

    /// Counts a result by its size. Otherwise a few large ones would fill each step before it merges any.
    pub(super) fn count_result(&mut self, bytes: usize) {
        *self.large_results += bytes / LARGE_RESULT_BYTES;
    }

    /// Counts the result of an aggregate. It costs its size even if HAVING drops it, or a function makes it small.
    pub(super) fn count_aggregate(&mut self, value: &Value) {
        // Measuring a value takes as long as copying it.
        if !self.writes_every_update && !self.merges_updates() {
            self.count_result(value.size());
        }
    }

    /// Counts the rows that a join or a table function produces.
    pub(super) fn count_rows(&mut self, rows: usize) -> Outcome {
        self.rows += rows;
        if self.rows > ROWS_PER_RECORD_MAX { Err(QueryError::TooManyRows) } else { Ok(()) }
    }

    /// Counts output towards the size of the step.
    pub(super) fn count_output(&mut self, bytes: usize) -> Outcome {
        *self.output_bytes += bytes;
        self.bytes += bytes;
        if self.bytes > RECORD_WORK_BYTES_MAX { Err(QueryError::TooManyRows) } else { Ok(()) }
    }

    /// Explains why a row is skipped.
    pub(super) fn skip(&mut self, problem: Problem, message: impl Into<String>) -> Outcome {
        self.skip_at(self.owned_origin(), problem, message.into())
    }

    pub(super) fn owned_origin(&self) -> Option<(String, u32, i64)> {
        self.origin.map(|(topic, partition, offset)| (topic.to_owned(), partition, offset))
    }

    /// Explains why a row of the record at `origin` is skipped.
    pub(super) fn skip_at(&mut self, origin: Option<(String, u32, i64)>, problem: Problem, message: String) -> Outcome {
        let mut error = ErrorRecord { problem, message, origin, undecodable: None };
        // Skipping would lose a valid record, and a table would keep the row that it has replaced.
        if matches!(problem, Problem::Mismatch | Problem::Unencodable) && !self.skips_mismatches {
            return Err(QueryError::Mismatch(error));
        }
        if problem == Problem::Mismatch {
            error.problem = Problem::Undecodable;
        }
        if !self.tolerates_errors && problem != Problem::Expression {
            return Err(QueryError::Skipped(error));
        }
        *self.output_bytes += error.message.len() + 128;
        self.step.errors.push(error);
        Ok(())
    }

    /// Fails for a valid row that the result would lack, unless the query may skip such rows.
    pub(super) fn refuse_loss(
        &self,
        origin: Option<(String, u32, i64)>,
        problem: Problem,
        message: String,
        hint: &'static str,
    ) -> Outcome {
        if self.skips_mismatches {
            return Ok(());
        }
        Err(QueryError::Lost(ErrorRecord { problem, message, origin, undecodable: None }, hint))
    }

    /// Adds the key or the value that the last error could not decode.
    pub(super) fn quote(&mut self, key: Option<Bytes>, value: Option<Bytes>) {
        if let Some(error) = self.step.errors.last_mut().filter(|error| error.problem == Problem::Undecodable) {
            let is_key = error.message.starts_with("cannot decode the key");
            let (part, bytes) = if is_key { (Part::Key, key) } else { (Part::Value, value) };
            *self.output_bytes += bytes.as_ref().map_or(0, Bytes::len);
            error.undecodable = bytes.map(|bytes| Box::new((part, bytes)));
        }
    }

    /// Reports the expressions that have failed, and starts the limits of one record again.
    pub(super) fn finish(&mut self) -> Outcome {
        self.cx.start_row();
        self.rows = 0;
        self.bytes = 0;
        std::mem::take(&mut self.cx.errors)
            .into_iter()
            .try_for_each(|error| self.skip(Problem::Expression, error.to_string()))
    }
}
