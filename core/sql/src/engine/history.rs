//! The rows of a table that a stream is joined with, by time. A row is valid from its time on, and replaces whatever
//! earlier records of its key had set from then on.

use std::sync::Arc;

use super::cache::{Key, Row};
use super::timers::{Timers, time_bytes};
use super::work::{Outcome, Work};
use crate::plan::Plan;
use crate::value::Value;

/// Each row ends with the time from which it is valid. That of a deleted key has nothing else.
///
/// | Key in the state | Row |
/// |---|---|
/// | `n r` key | The current row |
/// | `n v` key, time | The row that was replaced at this time |
/// | `n e` time, one of those keys | Empty. No record from this time on needs that row. |
pub(super) struct History {
    is_kept: bool,
    /// Whether the table's times are those at which its records were written.
    has_write_times: bool,
    /// Whether the first row of a key applies to all older events.
    meets_first_rows: bool,
    timers: Timers,
}

/// Returns the time that is stored after the columns of a table's row.
pub(super) fn time_of(row: &[Value]) -> i64 {
    row.last().map_or(0, Value::as_i64)
}

fn former_key(current: &[u8], end: i64) -> Vec<u8> {
    [&[current[0], b'v'], &current[2..], &time_bytes(end)].concat()
}

/// Returns the first rows of a key that were replaced after a time.
fn replaced_after(key: &[u8], time: i64, limit: usize, work: &mut Work<'_>) -> Outcome<Vec<(Key, Row)>> {
    let after_all = [former_key(key, i64::MAX), vec![0]].concat();
    Ok(work.state.scan(&former_key(key, time.saturating_add(1)), &after_all, limit)?)
}

impl History {
    pub(super) fn new(operator: u8, plan: &Plan, join: usize) -> Self {
        let has_write_times = plan.inputs[join + 1].source.timestamp.is_none();
        Self {
            is_kept: plan.options.table_history.is_some(),
            has_write_times,
            meets_first_rows: plan.options.meets_first_rows && !has_write_times,
            timers: Timers::new([operator, b'e']),
        }
    }

    /// Returns the row of a key at a time. Before `horizon`, that is the oldest row which is still kept.
    pub(super) fn row_at(&self, key: &[u8], time: i64, horizon: i64, work: &mut Work<'_>) -> Outcome<Option<Row>> {
        let Some(mut row) = work.state.get(key)? else { return Ok(None) };
        if self.is_kept && time < time_of(&row) {
            row = replaced_after(key, time, 1, work)?.pop().map_or(row, |(_, former)| former);
            // A table is often loaded later than the events of the stream took place, but before they are written.
            let was_written = self.has_write_times && time_of(&row) <= work.timestamp;
            if (horizon..time_of(&row)).contains(&time) && !was_written && !self.meets_first_rows {
                return Ok(None);
            }
        }
        Ok((row.len() > 1).then_some(row))
    }

    /// Sets or deletes the row of a key.
    pub(super) fn change(&mut self, key: &[u8], row: Option<Row>, time: i64, work: &mut Work<'_>) -> Outcome {
        if !self.is_kept {
            return Ok(work.state.replace(key, row).map(drop)?);
        }
        if row.is_none() {
            self.expire_at(time, key, work)?;
        }
        let row = row.unwrap_or_else(|| Arc::new(vec![Value::BigInt(time)]));
        let Some(mut former) = work.state.replace(key, Some(row))? else { return Ok(()) };
        if time < time_of(&former) {
            for (later, row) in replaced_after(key, time, usize::MAX, work)?.into_iter().rev() {
                work.state.replace(&later, None)?;
                former = row;
            }
        }
        if time_of(&former) < time {
            let key = former_key(key, time);
            work.state.replace(&key, Some(former))?;
            self.expire_at(time, &key, work)?;
        }
        Ok(())
    }

    fn expire_at(&mut self, time: i64, key: &[u8], work: &mut Work<'_>) -> Outcome {
        let mut timer = Vec::new();
        self.timers.start_key(time, &mut timer);
        timer.extend_from_slice(key);
        work.state.replace(&timer, Some(Row::default()))?;
        self.timers.added(&timer, &work.state);
        Ok(())
    }

    /// Deletes one row that no record from `horizon` on needs, and returns false if there is none.
    pub(super) fn forget_next(&mut self, horizon: i64, work: &mut Work<'_>) -> Outcome<bool> {
        let horizon = if self.is_kept { horizon } else { i64::MAX };
        let Some(timer) = self.timers.next_due(horizon, &mut work.state)? else { return Ok(false) };
        work.state.replace(&timer, None)?;
        let (time, key) = Timers::split(&timer);
        if key[1] == b'v' || work.state.get(key)?.is_some_and(|row| row.len() == 1 && time_of(&row) == time) {
            work.state.replace(key, None)?;
        }
        Ok(true)
    }
}
