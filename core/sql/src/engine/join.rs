//! Joins the rows so far with those of one more input. With `n` for 16 plus the number of the join:
//!
//! | Key in the state | Row |
//! |---|---|
//! | `n l` or `n r`, key | A table's row, and its time |
//! | `n l` or `n r`, key, time, number | A stream's row, its time, and whether it still must be emitted as unmatched |
//! | `n t` time, number, row's key | Empty. The window of that row ends at this time. |

use std::sync::Arc;

use super::aggregate::late;
use super::cache::Row;
use super::records::Problem;
use super::timers::{Timers, time_bytes};
use super::work::{Event, Outcome, Work};
use crate::binary;
use crate::evaluate::{evaluate, evaluate_all};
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

pub(super) struct Joiner {
    plan: Join,
    operator: u8,
    left_width: usize,
    right_width: usize,
    /// Whether the keys of the inputs have tumbling or hopping windows.
    has_time_windows: bool,
    pub(super) watermark: i64,
    timers: Timers,
    /// The key of the current row, and its key in the state.
    values: Vec<Value>,
    key: Vec<u8>,
}

impl Joiner {
    pub(super) fn new(plan: &Plan, index: usize, left_width: usize, watermark: i64) -> Self {
        let operator = 16 + index as u8;
        let timers = Timers::new([operator, b't']);
        let right = &plan.inputs[index + 1];
        Self {
            plan: plan.joins[index].clone(),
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
        let compared = if self.has_time_windows { 2 } else { self.values.len() };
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
        let is_table = matches!(
            (&self.plan.method, hand),
            (JoinMethod::TableTable { .. }, _) | (JoinMethod::StreamTable, Hand::Right)
        );
        if event.is_tombstone && !is_table {
            return Ok(());
        }
        if !self.find_key(hand, &event.row, work) {
            if is_table || !self.keeps_unmatched(hand) {
                return work.skip(Problem::NullKey, "the key of the join is NULL");
            }
            results.push(Event {
                stream_time: event.stream_time,
                ..self.combine(hand, Some(&event.row), None, event.time)
            });
            return Ok(());
        }
        match self.plan.method {
            JoinMethod::StreamStream(window) => self.add_in_window(hand, event, window, results, work),
            _ if is_table => self.change_table(hand, event, results, work),
            _ => self.look_up(event, results, work),
        }
    }

    fn look_up(&mut self, mut event: Event, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome {
        self.key[1] = Hand::Right as u8;
        match work.state.get(&self.key)? {
            Some(right) => event.row.extend_from_slice(&right[..self.right_width]),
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
        event.row.push(Value::BigInt(event.time));
        let own = (!event.is_tombstone).then(|| Arc::new(event.row));
        let previous = work.state.replace(&self.key, own.clone())?;
        if self.plan.method == JoinMethod::StreamTable || own.is_none() && previous.is_none() {
            return Ok(());
        }
        self.key[1] = hand.other() as u8;
        let other = work.state.get(&self.key)?;
        if other.is_none() && !self.keeps_unmatched(hand) {
            return Ok(());
        }
        let time =
            other.as_ref().and_then(|other| other.last()).map_or(event.time, |time| event.time.max(time.as_i64()));
        let is_tombstone = own.is_none() && (other.is_none() || !self.keeps_unmatched(hand.other()));
        let result = self.combine(hand, own.as_deref().map(Vec::as_slice), other.as_deref().map(Vec::as_slice), time);
        results.push(Event { is_tombstone, ..result });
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
            return late(event.time, work);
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
        if is_unmatched && window.is_eager {
            results.push(self.combine(hand, Some(&event.row), None, event.time));
        }
        let number = time_bytes(work.next_number());
        self.key[1] = hand as u8;
        self.key.extend(time_bytes(event.time).into_iter().chain(number));
        event.row.extend([Value::BigInt(event.time), Value::Boolean(is_unmatched && !window.is_eager)]);
        work.state.add(&self.key, Arc::new(event.row))?;
        let mut timer = from;
        self.timers.start_key(end, &mut timer);
        timer.extend(number.iter().chain(&self.key));
        work.state.add(&timer, Row::default())?;
        self.timers.added(&timer);
        Ok(())
    }

    /// Deletes one row whose window has closed, and emits it if it is unmatched. Returns false if none is due.
    pub(super) fn close_next(&mut self, results: &mut Vec<Event>, work: &mut Work<'_>) -> Outcome<bool> {
        let JoinMethod::StreamStream(window) = self.plan.method else { return Ok(false) };
        let Some(timer) = self.timers.next_due(self.watermark.saturating_sub(window.grace + 1), &mut work.state)?
        else {
            return Ok(false);
        };
        work.state.replace(&timer, None)?;
        let key = &Timers::split(&timer).1[size_of::<i64>()..];
        if let Some(row) = work.state.replace(key, None)?
            && let [.., time, Value::Boolean(true)] = &row[..]
        {
            let hand = if key[1] == Hand::Left as u8 { Hand::Left } else { Hand::Right };
            self.find_key(hand, &row, work);
            results.push(self.combine(hand, Some(&row), None, time.as_i64()));
        }
        Ok(true)
    }
}
