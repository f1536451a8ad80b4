//! Joins the rows so far with those of one more input. With `n` for 16 plus the number of the join:
//!
//! | Key in the state | Row |
//! |---|---|
//! | `n l` or `n r`, key | A table's row, and its time |
//! | `n l` or `n r`, key, time, number | A stream's row, its time, and whether it still must be emitted as unmatched |
//! | `n t` time, number, row's key | Empty. The window of that row ends at this time. |
//!
//! [`History`], [`Waiting`] and [`ForeignKey`] list their own keys.

use std::sync::Arc;

use super::aggregate::{late, refuse_late_snapshot};
use super::cache::Row;
use super::foreign_key::{Batch, ForeignKey};
use super::history::{History, time_of};
use super::records::Problem;
use super::timers::{Timers, time_bytes};
use super::waiting::Waiting;
use super::work::{Event, Outcome, Work};
use crate::binary;
use crate::evaluate::{evaluate, evaluate_all, passes};
use crate::format::KeyWindow;
use crate::limits::ROWS_PER_RECORD_MAX;
use crate::plan::{Join, JoinKind, JoinMethod, JoinWindow, Plan};
use crate::value::Value;

/// A side of a join. Its value is a byte of the keys in the state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hand {
    Left = b'l' as isize,
    Right = b'r' as isize,
}

impl Hand {
    fn other(self) -> Self {
        if self == Self::Left { Self::Right } else { Self::Left }
    }
}

/// Returns the columns of a foreign key as one value, which is NULL if one of them is.
fn pack(columns: &[Value]) -> Value {
    match columns {
        [only] => only.clone(),
        _ if columns.iter().any(Value::is_null) => Value::Null,
        _ => Value::structure(columns.to_vec()),
    }
}

pub(super) struct Joiner {
    plan: Join,
    operator: u8,
    left_width: usize,
    right_width: usize,
    /// Whether the keys of the inputs have tumbling or hopping windows.
    has_time_windows: bool,
    /// For a join with a table's history, the time before which it has forgotten the former rows.
    pub(super) watermark: i64,
    timers: Timers,
    pub(super) history: History,
    /// Whether a row without a partner may still get one.
    pub(super) awaits_snapshot: bool,
    /// The rows of a stream that a table's snapshot may still match. In a join of streams, the keys of such rows.
    pub(super) waiting: Waiting,
    foreign_key: Option<ForeignKey>,
    /// The key of the current row, and its key in the state.
    values: Vec<Value>,
    key: Vec<u8>,
}

impl Joiner {
    pub(super) fn new(plan: &Plan, index: usize, left_width: usize, watermark: i64) -> Self {
        let operator = 16 + index as u8;
        let timers = Timers::new([operator, b't']);
        let right = &plan.inputs[index + 1];
        let join = &plan.joins[index];
        Self {
            awaits_snapshot: false,
            waiting: Waiting::new(operator),
            history: History::new(operator, plan, index),
            foreign_key: join.is_on_foreign_key().then(|| ForeignKey::new(operator, join.primary_key.clone())),
            plan: join.clone(),
            right_width: right.columns.len(),
            has_time_windows: right.source.window.is_some_and(|window| window != KeyWindow::Session),
            values: Vec::new(),
            key: Vec::new(),
            operator,
            left_width,
            watermark,
            timers,
        }
    }

    /// Returns by how much the times of the results may be behind the watermark, if the join has windows.
    pub(super) fn delay(&self) -> Option<i64> {
        let JoinMethod::StreamStream(window) = &self.plan.method else { return None };
        Some(window.before.max(window.after) + window.grace)
    }

    /// Returns whether the last change of a right row may not have reached all rows that refer to it.
    pub(super) fn is_unfinished(&self) -> bool {
        self.foreign_key.as_ref().is_some_and(|it| it.may_resume)
    }

    fn keeps_unmatched(&self, hand: Hand) -> bool {
        matches!(
            (self.plan.kind, hand),
            (JoinKind::Full, _) | (JoinKind::Left, Hand::Left) | (JoinKind::Right, Hand::Right)
        )
    }

    /// Computes the key of a row, and returns false if it is NULL.
    fn find_key(&mut self, hand: Hand, row: &[Value], work: &mut Work<'_>) -> bool {
        self.values.clear();
        evaluate_all(
            if hand == Hand::Left { &self.plan.left_keys } else { &self.plan.right_keys },
            row,
            work.cx,
            &mut self.values,
        );
        self.key.clear();
        self.key.extend([self.operator, hand as u8]);
        // The key of a time window has only its start. The end follows from each input's own size.
        let compared = self.values.len() - usize::from(self.has_time_windows);
        binary::write_all(&self.values[..compared], &mut self.key);
        !self.values.iter().any(Value::is_null)
    }

    /// Returns a result. Stored rows have more values than their side, which are left out.
    fn combine(&self, hand: Hand, own: Option<&[Value]>, other: Option<&[Value]>, time: i64) -> Event {
        let [left, right] = if hand == Hand::Left { [own, other] } else { [other, own] };
        let mut row = Vec::with_capacity(self.left_width + self.right_width + self.values.len() + 2);
        row.extend_from_slice(left.map_or(&[], |left| &left[..self.left_width]));
        row.resize(self.left_width, Value::Null);
        row.extend_from_slice(right.map_or(&[], |right| &right[..self.right_width]));
        row.resize(self.left_width + self.right_width, Value::Null);
        row.extend_from_slice(&self.values);
        Event { row, time, stream_time: i64::MIN, is_tombstone: false }
    }

    /// Appends the results for a row of one side.
    pub(super) fn add(&mut self, hand: Hand, event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        let is_table = match self.plan.method {
            JoinMethod::StreamStream(_) => false,
            JoinMethod::StreamTable => hand == Hand::Right,
            _ if self.foreign_key.is_some() && hand == Hand::Left => return self.change_referrer(event, results, work),
            JoinMethod::TableTable { .. } => true,
        };
        if event.is_tombstone && !is_table {
            return Ok(());
        }
        let has_key = self.find_key(hand, &event.row, work);
        if !has_key || hand == Hand::Left && !is_table && !passes(self.plan.guard.as_ref(), &event.row, work.cx) {
            // In a full join of tables, the unmatched rows of both sides would have the same key.
            let has_result =
                !is_table || work.cx.has_unknown && (hand == Hand::Left || self.plan.kind != JoinKind::Full);
            if work.cx.has_unknown && !self.keeps_unmatched(hand) {
                return Ok(());
            }
            if !has_result || !self.keeps_unmatched(hand) {
                return work.skip(Problem::NullKey, "the key of the join is NULL");
            }
            results.push(Event {
                stream_time: event.stream_time,
                is_tombstone: event.is_tombstone,
                ..self.combine(hand, Some(&event.row), None, event.time)
            });
            return Ok(());
        }
        match self.plan.method {
            JoinMethod::StreamStream(window) => self.add_in_window(hand, event, window, results, work),
            _ if is_table => self.change_table(hand, event, results, work),
            // A row does not overtake those that wait.
            _ if self.waiting.has_rows => self.waiting.push(event, work),
            _ => self.look_up(event, results, work),
        }
    }

    fn look_up(&mut self, mut event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        self.key[1] = Hand::Right as u8;
        match self.history.row_at(&self.key, event.time, self.watermark, work)? {
            Some(right) => event.row.extend_from_slice(&right[..self.right_width]),
            None if self.awaits_snapshot => return self.waiting.push(event, work),
            None if self.keeps_unmatched(Hand::Left) => {
                event.row.resize(self.left_width + self.right_width, Value::Null)
            }
            None => return Ok(()),
        }
        event.row.append(&mut self.values);
        results.push(event);
        Ok(())
    }

    fn change_table(&mut self, hand: Hand, mut event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        if let (JoinMethod::TableTable { required: Some(column) }, Hand::Left) = (&self.plan.method, hand) {
            event.is_tombstone |= evaluate(column, &event.row, work.cx).is_null();
        }
        // A left row without a match has no part in the result of a right join.
        if (self.plan.kind, hand) == (JoinKind::Right, Hand::Left) {
            event.is_tombstone |= !passes(self.plan.guard.as_ref(), &event.row, work.cx);
        }
        if self.plan.method == JoinMethod::StreamTable && work.is_snapshot() {
            event.time = History::start_of_snapshot_row(&self.key, event.time, work)?;
        }
        event.row.push(Value::BigInt(event.time));
        let own = (!event.is_tombstone).then(|| Arc::new(event.row));
        if self.plan.method == JoinMethod::StreamTable {
            return self.history.change(&self.key, own, event.time, work);
        }
        if work.state.replace(&self.key, own.clone())?.is_none() && own.is_none() {
            return Ok(());
        }
        if let Some(foreign_key) = &mut self.foreign_key {
            let batch = foreign_key.start(&pack(&self.values), event.time, work)?;
            return self.update_referrers(batch, results, work);
        }
        self.key[1] = hand.other() as u8;
        let mut other = work.state.get(&self.key)?;
        let left = if hand == Hand::Left { &own } else { &other };
        let is_barred = left.as_ref().is_some_and(|left| !passes(self.plan.guard.as_ref(), left, work.cx));
        if is_barred && hand == Hand::Right || other.is_none() && !self.keeps_unmatched(hand) {
            return Ok(());
        }
        if is_barred {
            other = None;
        }
        let time = other.as_ref().map_or(event.time, |other| event.time.max(time_of(other)));
        let is_tombstone = own.is_none() && (other.is_none() || !self.keeps_unmatched(hand.other()));
        let result = self.combine(hand, own.as_deref().map(Vec::as_slice), other.as_deref().map(Vec::as_slice), time);
        let is_tombstone = is_tombstone || is_barred && !self.keeps_unmatched(hand);
        results.push(Event { is_tombstone, ..result });
        Ok(())
    }

    /// Returns the result for a left row of a foreign-key join, which is a tombstone if there is none.
    fn refer(&self, left: &[Value], right: Option<&Row>, time: i64) -> Event {
        let time = right.map_or(time, |right| time.max(time_of(right)));
        let is_tombstone = right.is_none() && !self.keeps_unmatched(Hand::Left);
        Event { is_tombstone, ..self.combine(Hand::Left, Some(left), right.map(|it| &it[..]), time) }
    }

    /// Changes a left row of a foreign-key join.
    fn change_referrer(&mut self, mut event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        if event.is_tombstone {
            self.values = vec![Value::Null; self.plan.left_keys.len()];
        }
        let refers = !event.is_tombstone && self.find_key(Hand::Left, &event.row, work);
        let right = if refers {
            self.key[1] = Hand::Right as u8;
            work.state.get(&self.key)?
        } else {
            None
        };
        let mut result = self.refer(&event.row, right.as_ref(), event.time);
        result.is_tombstone |= event.is_tombstone;
        event.row.push(Value::BigInt(event.time));
        let has_moved =
            self.foreign_key.as_ref().map_or(Ok(false), |it| it.set(event.row, &pack(&self.values), work))?;
        if !result.is_tombstone || has_moved || self.keeps_unmatched(Hand::Left) {
            results.push(result);
        }
        Ok(())
    }

    /// Appends the results for some of the left rows that refer to a changed right row.
    fn update_referrers(&mut self, batch: Batch, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        self.key = vec![self.operator, Hand::Right as u8];
        self.values = if self.plan.left_keys.len() == 1 { vec![batch.key] } else { batch.key.items().to_vec() };
        binary::write_all(&self.values, &mut self.key);
        let right = work.state.get(&self.key)?;
        results.extend(batch.rows.iter().map(|left| self.refer(left, right.as_ref(), batch.time.max(time_of(left)))));
        Ok(())
    }

    fn add_in_window(
        &mut self,
        hand: Hand,
        mut event: Event,
        window: JoinWindow,
        results: &mut Vec<Event>,
        work: &mut Work<'_>,
    ) -> Outcome {
        let [back, ahead] =
            if hand == Hand::Left { [window.before, window.after] } else { [window.after, window.before] };
        let end = event.time + ahead;
        if end + window.grace < self.watermark.max(event.stream_time) {
            if !self.keeps_unmatched(hand) {
                return late(event.time, work);
            }
            refuse_late_snapshot(work)?;
            results.push(Event {
                stream_time: event.stream_time,
                ..self.combine(hand, Some(&event.row), None, event.time)
            });
            return Ok(());
        }
        self.key[1] = hand.other() as u8;
        let [from, to] = [event.time - back, end + 1].map(|time| [&self.key[..], &time_bytes(time)].concat());
        let matches = work.state.scan(&from, &to, ROWS_PER_RECORD_MAX + 1)?;
        work.count_rows(matches.len())?;
        let is_unmatched = matches.is_empty() && self.keeps_unmatched(hand);
        for (key, mut other) in matches {
            let [.., time, is_awaiting] = &other[..] else { continue };
            results.push(self.combine(hand, Some(&event.row), Some(&other), event.time.max(time.as_i64())));
            if is_awaiting.is_true() {
                Arc::make_mut(&mut other).last_mut().into_iter().for_each(|flag| *flag = Value::Boolean(false));
                work.state.replace(&key, Some(other))?;
            }
        }
        let is_eager = window.is_eager && !self.awaits_snapshot;
        if is_unmatched && is_eager {
            results.push(self.combine(hand, Some(&event.row), None, event.time));
        }
        let number = time_bytes(work.next_number());
        self.key[1] = hand as u8;
        self.key.extend(time_bytes(event.time).into_iter().chain(number));
        event.row.extend([Value::BigInt(event.time), Value::Boolean(is_unmatched && !is_eager)]);
        work.state.add(&self.key, Arc::new(event.row))?;
        let mut timer = from;
        self.timers.start_key(end, &mut timer);
        timer.extend(number.iter().chain(&self.key));
        work.state.add(&timer, Row::default())?;
        self.timers.added(&timer, &work.state);
        if is_unmatched && window.is_eager && !is_eager {
            self.waiting.push(Event { row: vec![Value::bytes(&self.key[..])], ..event }, work)?;
        }
        Ok(())
    }

    /// Joins a row that has waited for a snapshot, or emits it if it is still unmatched.
    fn release(&mut self, event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        if self.plan.method == JoinMethod::StreamTable {
            self.find_key(Hand::Left, &event.row, work);
            return self.look_up(event, results, work);
        }
        let key = event.row.first().map_or(&[][..], Value::as_bytes);
        if let Some(mut row) = work.state.get(key)?
            && self.emit_if_unmatched(key, &row, results, work)
        {
            Arc::make_mut(&mut row).last_mut().into_iter().for_each(|flag| *flag = Value::Boolean(false));
            work.state.replace(key, Some(row))?;
        }
        Ok(())
    }

    /// Returns whether a stored row of a stream had to be emitted as unmatched.
    fn emit_if_unmatched(&mut self, key: &[u8], row: &[Value], results: &mut Vec<Event>, work: &mut Work<'_>) -> bool {
        let [.., time, Value::Boolean(true)] = row else { return false };
        let hand = if key[1] == Hand::Left as u8 { Hand::Left } else { Hand::Right };
        self.find_key(hand, row, work);
        results.push(self.combine(hand, Some(row), None, time.as_i64()));
        true
    }

    /// Does one piece of the work that is due, and returns false if there is none. In a join of streams, it deletes a row
    /// whose window has closed, and emits it if it is unmatched.
    pub(super) fn close_next(&mut self, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome<bool> {
        if let Some(foreign_key) = &mut self.foreign_key {
            let Some(batch) = foreign_key.resume(work)? else { return Ok(false) };
            return self.update_referrers(batch, results, work).map(|()| true);
        }
        if self.waiting.has_rows
            && !self.awaits_snapshot
            && let Some(event) = self.waiting.pop(work)?
        {
            return self.release(event, results, work).map(|()| true);
        }
        let JoinMethod::StreamStream(window) = self.plan.method else {
            return self.history.forget_next(self.watermark, work);
        };
        let Some(timer) = self.timers.next_due(self.watermark.saturating_sub(window.grace + 1), &mut work.state)?
        else {
            return Ok(false);
        };
        work.state.replace(&timer, None)?;
        let key = &Timers::split(&timer).1[size_of::<i64>()..];
        if let Some(row) = work.state.replace(key, None)? {
            self.emit_if_unmatched(key, &row, results, work);
        }
        Ok(true)
    }
}
