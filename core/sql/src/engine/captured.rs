//! Applies what the records of one input mean beyond their rows: truncates, and values that change events leave out.
//!
//! A truncate stays the first record of its partition until a tombstone for each row has passed through the operators.
//! That takes as many steps as it needs, and after a restart it continues with the rows that are left.

use super::progress::CapturedProgress;
use super::records::{QueryError, Record};
use super::row_check::RowCheck;
use super::stored_rows::StoredRows;
use super::truncates::{Kind, Truncates, Verdict};
use super::work::{Event, Outcome, Work};
use crate::error::excerpt;
use crate::plan::Plan;
use crate::value::Value;

/// The header of a record in a table's copy that only supplies values to the next one.
pub(super) const FORMER_HEADER: &str = "__sql_former";

/// The next piece of work for a truncate.
pub(super) enum Deletion {
    /// A tombstone for the operators, or none this time. More follows.
    Next(Option<Event>),
    /// The record can be removed from its partition.
    Done,
}

pub(super) struct Captured {
    topic: String,
    /// False for a stream, and for the copy of a table, which has applied them.
    applies_truncates: bool,
    truncates: Truncates,
    pub(super) check: RowCheck,
    rows: StoredRows,
    /// In a copy, the row of the last record with [`FORMER_HEADER`].
    former: Option<Vec<Value>>,
    is_scan: bool,
}

/// Returns the error for a record that a query can neither process nor skip.
pub(super) fn stopped(topic: &str, record: &Record, problem: &str) -> QueryError {
    QueryError::Stopped(format!("cannot process {topic}-{} at offset {}: {problem}", record.partition, record.offset))
}

impl Captured {
    pub(super) fn new(plan: &Plan, input: usize, progress: Option<&CapturedProgress>) -> Self {
        let source = &plan.inputs[input].source;
        Self {
            topic: source.topic.clone(),
            applies_truncates: source.is_table() && !plan.is_pull(),
            truncates: progress.map(|progress| progress.truncates.clone()).unwrap_or_default(),
            check: RowCheck::new(plan, input, progress.map(|progress| &progress.columns)),
            rows: StoredRows::new(plan, input),
            former: None,
            is_scan: source.is_table() && plan.is_pull(),
        }
    }

    pub(super) fn progress(&self) -> CapturedProgress {
        CapturedProgress { truncates: self.truncates.clone(), columns: self.check.presence() }
    }

    /// Continues to delete the table's rows for a truncate.
    pub(super) fn delete_next(&mut self, record: &Record, kind: Kind, work: &mut Work<'_>) -> Outcome<Deletion> {
        let problem = match self.truncates.verdict(record, kind) {
            _ if !self.applies_truncates => return Ok(Deletion::Done),
            Verdict::Apply | Verdict::Skip => return Ok(Deletion::Done),
            Verdict::OutOfOrder => {
                "it truncates the table, but a later change has come first from another partition: create the query \
                again, or capture the table into one partition"
            }
            Verdict::DeleteAll if !self.rows.has_keys() => {
                "it truncates the table, but the query's state lacks the keys of the rows: create the query again on a \
                new topic"
            }
            Verdict::DeleteAll if self.rows.is_at_end() => return Ok(Deletion::Done),
            Verdict::DeleteAll => {
                let time = record.timestamp.max(0);
                let row = self.rows.next_key(&mut work.state)?;
                return Ok(Deletion::Next(row.map(|row| Event {
                    row,
                    time,
                    stream_time: i64::MIN,
                    is_tombstone: true,
                })));
            }
        };
        Err(stopped(&self.topic, record, problem))
    }

    /// Takes a record that has been removed from its partition. Returns its row, if the operators get that.
    pub(super) fn admit(
        &mut self,
        record: &Record,
        kind: Kind,
        mut event: Event,
        work: &mut Work<'_>,
    ) -> Outcome<Option<Event>> {
        if self.applies_truncates {
            // The record may add a row before the position of an unfinished truncate.
            self.rows.rewind();
            let verdict = self.truncates.verdict(record, kind);
            self.truncates.pass(record, kind);
            if verdict != Verdict::Apply {
                return Ok(None);
            }
        }
        let former = self.former.take();
        if !matches!(kind, Kind::Change(_)) || event.is_tombstone {
            return Ok(Some(event));
        }
        if self.check.find_placeholder(&event.row).is_some() {
            let stored = if self.applies_truncates { self.rows.former(&event.row, &mut work.state)? } else { None };
            if let Some(former) = stored.as_deref().or(former.as_ref()) {
                self.check.restore(&mut event.row, former);
            }
        }
        if self.is_scan && record.header(FORMER_HEADER).is_some() {
            self.former = Some(event.row);
            return Ok(None);
        }
        let Some(column) = self.check.find_placeholder(&event.row) else { return Ok(Some(event)) };
        let problem = format!(
            "the event has a placeholder for the unchanged large value of the column {}, and the query does not have \
            that value: use only the other columns, or set the table's REPLICA IDENTITY to FULL and capture it into a \
            new topic",
            excerpt(column)
        );
        Err(stopped(&self.topic, record, &problem))
    }
}
