//! Passes rows through the operators of a plan, and advances their watermarks.

use super::aggregate::Aggregator;
use super::cache::Row;
use super::inputs::Inputs;
use super::join::{Hand, Joiner};
use super::marks::Mark;
use super::progress::{Phase, Progress};
use super::sink::Sink;
use super::store::Store;
use super::watermark::Times;
use super::work::{Event, Memory, Outcome, Work};
use crate::binary;
use crate::evaluate::{evaluate, passes};
use crate::expr::Expr;
use crate::limits::HISTORY_MS;
use crate::plan::{Join, Plan};
use crate::value::Value;

/// The first byte of the keys that mark the rows of a table which are in the output.
const EMITTED: u8 = 2;

pub(super) struct Pipeline {
    joins: Vec<Joiner>,
    filter: Option<Expr>,
    table_functions: Vec<Expr>,
    table_key: Option<Vec<Expr>>,
    aggregator: Option<Aggregator>,
    pub(super) sink: Sink,
    /// Whether a record with a null value is passed on as it is.
    forwards_tombstones: bool,
    /// Whether any operator has a watermark or unfinished work.
    advances: bool,
    /// Whether windows stay open for idle partitions.
    holds_windows: bool,
    table_history: Option<i64>,
    /// For each input, whether it is a stream.
    is_stream: Vec<bool>,
    advance_on_idle: Option<u64>,
    /// When all partitions of all streams had become idle.
    idle_since: Option<u64>,
    /// The mark of the last record's results, which a foreign-key join may write in later steps.
    pub(super) mark: Option<Mark>,
    /// Buffers for the results of joins.
    spare: Vec<Vec<Event>>,
}

impl Pipeline {
    pub(super) fn new(plan: &Plan, progress: &Progress, record_bytes: usize) -> Self {
        let watermark = |index: usize| progress.watermarks.get(index).copied().unwrap_or(i64::MIN);
        let mut width = plan.inputs[0].columns.len();
        let mut joins = Vec::new();
        for (index, join) in plan.joins.iter().enumerate() {
            joins.push(Joiner::new(plan, index, width, watermark(index)));
            joins[index].waiting.has_rows = progress.waiting_joins.contains(&index);
            joins[index].history.compacted_until = progress.compactions.iter().find(|it| it.0 == index).map(|it| it.1);
            width += plan.inputs[index + 1].columns.len() + join.left_keys.len();
        }
        // As in ksqlDB, a foreign-key join also deletes a row that had no match.
        let is_plain = plan.joins.len() <= 1
            && plan.joins.iter().all(Join::is_on_foreign_key)
            && plan.filter.is_none()
            && plan.table_functions.is_empty()
            && plan.aggregation.is_none();
        let is_in_snapshot = progress.unfinished.is_some() && progress.output_phase == Some(Phase::Reading);
        Self {
            mark: is_in_snapshot.then_some(Mark::Middle),
            filter: plan.filter.clone(),
            table_functions: plan.table_functions.clone(),
            table_key: plan.table_key.clone(),
            aggregator: plan.aggregation.as_ref().map(|it| Aggregator::new(plan, it, watermark(joins.len()))),
            sink: Sink::new(plan, record_bytes),
            forwards_tombstones: is_plain && (plan.sink().is_some() || plan.table_key.is_some()),
            advances: plan.has_windows() || !joins.is_empty(),
            holds_windows: plan.can_close_late()
                && plan.options.idle_timeout.is_none()
                && plan.options.advance_on_idle.is_none(),
            table_history: plan.options.table_history,
            is_stream: plan.inputs.iter().map(|input| !input.source.is_table()).collect(),
            advance_on_idle: plan.options.advance_on_idle,
            idle_since: None,
            spare: Vec::new(),
            joins,
        }
    }

    pub(super) fn watermarks(&self) -> Vec<i64> {
        self.joins.iter().map(|join| join.watermark).chain(self.aggregator.as_ref().map(|it| it.watermark)).collect()
    }

    pub(super) fn note_compaction(&mut self, input: usize, until: i64) {
        if let (Some(join), Some(_)) = (input.checked_sub(1), self.table_history) {
            self.joins[join].history.compacted_until = Some(until);
        }
    }

    pub(super) fn compactions(&self) -> Vec<(usize, i64)> {
        let all = self.joins.iter().enumerate();
        all.filter_map(|(index, join)| Some((index, join.history.compacted_until?))).collect()
    }

    /// Returns the joins that hold rows back until a snapshot has ended.
    pub(super) fn waiting_joins(&self) -> Vec<usize> {
        (0..self.joins.len()).filter(|index| self.joins[*index].waiting.has_rows).collect()
    }

    /// Returns whether some results of the last record may still be missing.
    pub(super) fn is_unfinished(&self) -> bool {
        self.joins.iter().any(Joiner::is_unfinished)
    }

    /// Processes a row of an input. Returns a buffer that can hold another row.
    pub(super) fn process(&mut self, input: usize, event: Event, work: &mut Work<'_>) -> Outcome<Vec<Value>> {
        match input.checked_sub(1) {
            Some(join) => self.join(join, Hand::Right, event, work),
            None => self.feed(0, event, work),
        }
    }

    /// Passes a row to the left side of a join, or to what follows the last one.
    fn feed(&mut self, join: usize, mut event: Event, work: &mut Work<'_>) -> Outcome<Vec<Value>> {
        if join < self.joins.len() {
            return self.join(join, Hand::Left, event, work);
        }
        work.cx.start_row();
        work.stream_time = event.stream_time;
        self.after_joins(&mut event, work)?;
        if let Some(aggregator) = &mut self.aggregator
            && !work.merges_updates()
        {
            aggregator.emit_pending(&mut self.sink, work)?;
        }
        event.row.clear();
        Ok(event.row)
    }

    fn join(&mut self, join: usize, hand: Hand, event: Event, work: &mut Work<'_>) -> Outcome<Vec<Value>> {
        let mut results = self.spare.pop().unwrap_or_default();
        self.joins[join].add(hand, event, &mut results, work)?;
        self.feed_all(join + 1, results, work)
    }

    fn feed_all(&mut self, join: usize, mut events: Vec<Event>, work: &mut Work<'_>) -> Outcome<Vec<Value>> {
        let mut buffer = Vec::new();
        for event in events.drain(..) {
            buffer = self.feed(join, event, work)?;
        }
        self.spare.push(events);
        Ok(buffer)
    }

    fn after_joins(&mut self, event: &mut Event, work: &mut Work<'_>) -> Outcome {
        work.cx.has_failed = false;
        let is_present = !event.is_tombstone && passes(self.filter.as_ref(), &event.row, work.cx);
        if let Some(aggregator) = &self.aggregator {
            aggregator.check(work)?;
        }
        match (&self.table_key, &mut self.aggregator) {
            (Some(keys), aggregator) => {
                let mut key = vec![EMITTED];
                keys.iter().for_each(|part| binary::write(&evaluate(part, &event.row, work.cx), &mut key));
                if let Some(aggregator) = aggregator {
                    return aggregator.replace(&key[1..], is_present.then_some(&event.row[..]), event.time, work);
                }
                let was_present = work.state.get(&key)?.is_some();
                if was_present != is_present {
                    work.state.replace(&key, is_present.then(Row::default))?;
                }
                if !is_present && !was_present && !self.forwards_tombstones && !work.ends_snapshot {
                    return Ok(());
                }
            }
            _ if !is_present && !self.forwards_tombstones => return Ok(()),
            (None, Some(aggregator)) => return aggregator.add(event, &mut self.sink, work),
            (None, None) if !self.table_functions.is_empty() => return self.explode(event, work),
            (None, None) => {}
        }
        self.sink.emit(&event.row, event.time, !is_present, work)
    }

    fn explode(&mut self, event: &mut Event, work: &mut Work<'_>) -> Outcome {
        let results: Vec<Value> = self.table_functions.iter().map(|call| evaluate(call, &event.row, work.cx)).collect();
        let count = results.iter().map(|result| result.items().len()).max().unwrap_or(0);
        work.count_rows(count)?;
        let width = event.row.len();
        for index in 0..count {
            event.row.truncate(width);
            event.row.extend(results.iter().map(|result| result.items().get(index).cloned().unwrap_or_default()));
            work.cx.start_row();
            self.sink.emit(&event.row, event.time, false, work)?;
        }
        Ok(())
    }

    /// Returns how far the watermarks run ahead of the stream times, because all streams have been idle for long.
    fn idle_advance(&mut self, inputs: &mut Inputs, elapsed: u64) -> i64 {
        let Some(wait) = self.advance_on_idle else { return 0 };
        let is_idle =
            (0..self.is_stream.len()).all(|input| !self.is_stream[input] || inputs.times(input).active.is_none());
        self.idle_since = is_idle.then(|| self.idle_since.unwrap_or(elapsed));
        let idle = self.idle_since.map_or(0, |since| elapsed.saturating_sub(since));
        if idle >= wait { idle.try_into().unwrap_or(i64::MAX) } else { 0 }
    }

    /// Advances the watermarks, closes the windows that are due, and continues unfinished foreign-key joins. Returns false
    /// if the step has filled up before that was done. An operator advances only after those before it have emitted all
    /// their rows. Without `has_space`, no state is kept for idle partitions or for records that are out of order.
    pub(super) fn advance(
        &mut self,
        inputs: &mut Inputs,
        elapsed: u64,
        has_space: bool,
        memory: &mut Memory,
        store: &mut dyn Store,
    ) -> Outcome<bool> {
        if !self.advances {
            return Ok(true);
        }
        let advance = self.idle_advance(inputs, elapsed);
        let hold = if self.holds_windows && has_space { HISTORY_MS } else { 0 };
        let watermark = |Times { active, least, largest }: Times| {
            let time = active.unwrap_or(if largest == i64::MIN { largest } else { largest.saturating_add(advance) });
            time.saturating_sub(hold).max(least)
        };
        let mut times = inputs.times(0);
        for index in 0..self.joins.len() {
            let join = &mut self.joins[index];
            join.awaits_snapshot = inputs.awaits_snapshot(index + 1);
            if let Some(delay) = join.delay() {
                join.awaits_snapshot |= (0..=index).any(|input| inputs.awaits_snapshot(input));
                times = times.merge(inputs.times(index + 1));
                join.watermark = join.watermark.max(watermark(times));
                times = times.shifted(-delay);
            } else if let (Some(history), false) = (self.table_history, join.waiting.has_rows) {
                let horizon = if has_space {
                    watermark(times).saturating_sub(history)
                } else {
                    times.active.unwrap_or_else(|| inputs.times(index + 1).largest)
                };
                join.watermark = join.watermark.max(horizon);
            }
            if !repeat(memory, store, |work| self.close_row(index, work))? {
                return Ok(false);
            }
            // The rows that wait must not be late for the later operators.
            if self.joins[index].waiting.has_rows {
                times = Times::NONE;
            }
        }
        memory.times = times;
        let Some(aggregator) = self.aggregator.as_mut().filter(|it| it.has_windows()) else { return Ok(true) };
        aggregator.watermark = aggregator.watermark.max(watermark(times));
        repeat(memory, store, |work| aggregator.close_next(false, &mut self.sink, work))
    }

    fn close_row(&mut self, join: usize, work: &mut Work<'_>) -> Outcome<bool> {
        let mut results = self.spare.pop().unwrap_or_default();
        if let Some(mark) = self.mark
            && self.joins[join].is_unfinished()
        {
            mark.write(&mut work.headers);
        }
        let was_due = self.joins[join].close_next(&mut results, work)?;
        self.feed_all(join + 1, results, work).map(|_| was_due)
    }

    /// Called when there is no record to process.
    pub(super) fn rest(&mut self, work: &mut Work<'_>) -> Outcome {
        self.aggregator.as_mut().map_or(Ok(()), |aggregator| aggregator.start_only_group(&mut self.sink, work))
    }

    /// Emits what a pull query has held back. Returns false if the step has filled up before that was done.
    pub(super) fn finish(&mut self, memory: &mut Memory, store: &mut dyn Store) -> Outcome<bool> {
        if let Some(aggregator) = &mut self.aggregator
            && !repeat(memory, store, |work| aggregator.close_next(true, &mut self.sink, work))?
        {
            return Ok(false);
        }
        self.sink.finish(&mut memory.work(store));
        Ok(true)
    }

    pub(super) fn end_step(&mut self, work: &mut Work<'_>) -> Outcome {
        self.aggregator.iter_mut().try_for_each(|aggregator| aggregator.end_step(&mut self.sink, work))?;
        self.sink.end_step(work)
    }
}

/// Calls `next` until it returns false. Returns false if the step fills up before that.
fn repeat(
    memory: &mut Memory,
    store: &mut dyn Store,
    mut next: impl FnMut(&mut Work<'_>) -> Outcome<bool>,
) -> Outcome<bool> {
    while !memory.is_step_full() {
        let mut work = memory.work(store);
        if !next(&mut work)? {
            return Ok(true);
        }
        work.finish()?;
    }
    Ok(false)
}
