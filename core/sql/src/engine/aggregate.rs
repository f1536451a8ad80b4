//! Groups rows, with or without windows.
//!
//! | Key in the state | Row |
//! |---|---|
//! | `1 g` group | A group without a window |
//! | `1 w` end, group | A group in a time window, or any group of a pull query that has no sessions |
//! | `1 s` group, inverted start | A session |
//! | `1 t` time, session's key | Empty. The session ends at this time or later. |
//! | `1 c` table's key | The keys and arguments that a table's row has contributed |
//!
//! [`Members`] lists its own keys.

use std::ops::Range;
use std::sync::Arc;

use super::cache::Row;
use super::members::{Discarded, Members};
use super::records::{ErrorRecord, Header, Problem, QueryError};
use super::set_index::SetIndex;
use super::sink::Sink;
use super::timers::{Timers, time_bytes};
use super::work::{Event, Outcome, Work};
use crate::error::DataError;
use crate::evaluate::{evaluate_all, passes};
use crate::expr::{Expr, Op};
use crate::functions::{Aggregate, Body, FunctionRef, double_limit, is_set, standard};
use crate::plan::{Aggregation, Plan, Window, WindowKind};
use crate::semantics::Semantics;
use crate::time::format_timestamp;
use crate::types::SqlType;
use crate::value::Value;
use crate::{binary, cast};

const OPERATOR: u8 = 1;

// The columns of a group's row. Its keys and the states of its aggregates follow, and with `counts_rows` their number.
const FLAGS: usize = 0;
const TIME: usize = 1;
const START: usize = 2;
const END: usize = 3;
const KEYS: usize = 4;

/// The output has a row for the group.
const EMITTED: i64 = 1;
/// The group has changed since it was emitted. It is never stored.
const PENDING: i64 = 2;

struct Function {
    function: FunctionRef,
    /// The positions of its arguments in a contribution.
    arguments: Range<usize>,
    /// The arguments, with NULL for those that are not literals.
    constants: Vec<Value>,
    ty: SqlType,
    /// For an aggregate that skips the values which it has already.
    set: Option<SetIndex>,
    operations: Aggregate,
    /// For an aggregate that stores its values. It has no use for `operations`.
    members: Option<Members>,
}

pub(super) struct Aggregator {
    /// The keys, and then the arguments of all aggregates. Their values are the contribution of a row.
    inputs: Vec<Expr>,
    key_count: usize,
    functions: Vec<Function>,
    /// The positions of the doubles in a contribution that count as NULL above a magnitude, and their functions.
    limits: Vec<(usize, f64, FunctionRef)>,
    window: Option<Window>,
    having: Option<Expr>,
    is_final: bool,
    is_pull: bool,
    has_rows: bool,
    semantics: Semantics,
    is_strict: bool,
    /// Whether a group is deleted with its last row.
    counts_rows: bool,
    discarded: Discarded,
    pub(super) watermark: i64,
    timers: Timers,
    /// The cache entries of the groups to emit, with the headers of their first records.
    pending: Vec<(usize, Vec<Header>)>,
    contribution: Vec<Value>,
    result: Vec<Value>,
    key: Vec<u8>,
    /// The range in which a row looks for its sessions.
    session_keys: [Vec<u8>; 2],
}

impl Aggregator {
    pub(super) fn new(query: &Plan, plan: &Aggregation, watermark: i64) -> Self {
        let semantics = query.options.semantics;
        let is_exact = semantics.exact_aggregates;
        let is_table = query.table_key.is_some();
        let mut inputs = plan.keys.clone();
        let mut functions = Vec::new();
        let mut limits = Vec::new();
        for call in &plan.aggregates {
            let Op::Call(function) = call.op else { continue };
            let Body::Aggregate(own) = function.body else { unreachable!("the analyzer has checked the kind") };
            let constants = call.args.iter().map(|it| it.as_literal().cloned().unwrap_or_default()).collect();
            functions.push(Function {
                function,
                arguments: inputs.len()..inputs.len() + call.args.len(),
                constants,
                ty: call.ty.clone(),
                set: is_set(&function).then(SetIndex::default),
                operations: if is_exact { standard(function.name, own, is_table) } else { own },
                members: if is_exact { Members::of(function.name, is_table) } else { None },
            });
            for index in (0..call.args.len()).filter(|index| call.args[*index].ty == SqlType::Double) {
                limits.extend(double_limit(&function, index, is_exact).map(|it| (inputs.len() + index, it, function)));
            }
            inputs.extend_from_slice(&call.args);
        }
        let has_sessions = matches!(plan.window, Some(Window { kind: WindowKind::Session { .. }, .. }));
        Self {
            key_count: plan.keys.len(),
            window: plan.window,
            having: plan.having.clone(),
            is_final: plan.is_final,
            has_rows: false,
            is_strict: plan.is_strict,
            counts_rows: is_exact && is_table,
            discarded: Discarded { may_exist: is_exact },
            semantics,
            timers: Timers::new([OPERATOR, if has_sessions { b't' } else { b'w' }]),
            pending: Vec::new(),
            contribution: Vec::new(),
            result: Vec::new(),
            key: Vec::new(),
            session_keys: Default::default(),
            inputs,
            functions,
            limits,
            is_pull: query.is_pull(),
            watermark,
        }
    }

    pub(super) fn has_windows(&self) -> bool {
        self.window.is_some()
    }

    /// Returns the latest end of a window that is closed at `time`. A pull query closes none before its input ends.
    fn closed_until(&self, time: i64) -> i64 {
        match self.window {
            _ if self.is_pull => i64::MIN,
            Some(Window { kind: WindowKind::Session { gap }, grace }) => time.saturating_sub(gap + grace + 1),
            Some(Window { grace, .. }) => time.saturating_sub(grace),
            None => i64::MIN,
        }
    }

    /// Fails a strict query if an operation has failed, because its aggregates would be wrong from then on.
    pub(super) fn check(&self, work: &mut Work<'_>) -> Outcome {
        if !work.cx.has_failed || !self.is_strict {
            return Ok(());
        }
        let message = work.cx.errors.pop().map(|error| error.to_string()).unwrap_or_default();
        let origin = work.owned_origin();
        Err(QueryError::Skipped(ErrorRecord { problem: Problem::Expression, message, origin, undecodable: None }))
    }

    /// Computes the contribution of a row. Returns false if the row is skipped.
    fn contribute(&mut self, row: &[Value], work: &mut Work<'_>) -> Outcome<bool> {
        self.contribution.clear();
        evaluate_all(&self.inputs, row, work.cx, &mut self.contribution);
        for (position, limit, function) in &self.limits {
            let value = &mut self.contribution[*position];
            if value.as_f64().is_nan() || value.as_f64().abs() > *limit {
                let outcome = if self.is_strict { "is out of range" } else { "is left out" };
                let error = DataError::new(format!("{} {outcome}", cast::text(value, &SqlType::Double)));
                *value = work.cx.or_null(Err(error.within(function.name)));
            }
        }
        self.check(work)?;
        if self.semantics.null_groups {
            // Equal numbers need equal encodings: -0 becomes 0, and NaN has one form.
            for value in &mut self.contribution {
                if let Value::Double(number) = value {
                    *number = if number.is_nan() { f64::NAN } else { *number + 0.0 };
                }
            }
            return Ok(true);
        }
        match self.contribution[..self.key_count].iter().position(Value::is_null) {
            Some(index) => {
                work.skip(Problem::NullKey, format!("the grouping key {} is NULL", self.inputs[index])).map(|()| false)
            }
            None => Ok(true),
        }
    }

    /// Adds a row of a stream.
    pub(super) fn add(&mut self, event: &Event, sink: &mut Sink, work: &mut Work<'_>) -> Outcome {
        if !self.contribute(&event.row, work)? {
            return Ok(());
        }
        self.has_rows = true;
        let closed = self.closed_until(self.watermark.max(event.stream_time));
        let (size, advance) = match self.window.map(|window| window.kind) {
            None => return self.update([0, 0], event.time, true, work),
            Some(WindowKind::Session { gap }) => return self.add_to_session(event.time, gap, closed, sink, work),
            Some(WindowKind::Tumbling { size }) => (size, size),
            Some(WindowKind::Hopping { size, advance }) => (size, advance),
        };
        let last = event.time / advance;
        if last * advance + size <= closed {
            return late(event.time, work);
        }
        for start in ((event.time - size + advance).max(0) / advance..=last).map(|index| index * advance) {
            if start + size > closed {
                self.update([start, start + size], event.time, true, work)?;
            } else {
                refuse_late_snapshot(work)?;
            }
        }
        Ok(())
    }

    /// Replaces what a key of a table contributes. `row` is `None` if it is deleted or filtered out.
    pub(super) fn replace(
        &mut self,
        table_key: &[u8],
        row: Option<&[Value]>,
        time: i64,
        work: &mut Work<'_>,
    ) -> Outcome {
        let contributes = row.map_or(Ok(false), |row| self.contribute(row, work))?;
        let new = contributes.then(|| Arc::new(self.contribution.clone()));
        let old = work.state.replace(&[&[OPERATOR, b'c'], table_key].concat(), new.clone())?;
        for (contribution, is_added) in [(old, false), (new, true)] {
            if let Some(contribution) = contribution {
                self.contribution.clone_from(&contribution);
                self.update([0, 0], time, is_added, work)?;
            }
        }
        Ok(())
    }

    /// Emits the row that an aggregate of a table without GROUP BY has even before the table has any.
    pub(super) fn start_only_group(&mut self, sink: &mut Sink, work: &mut Work<'_>) -> Outcome {
        let key = [OPERATOR, b'g'];
        if !self.counts_rows || self.key_count > 0 || std::mem::replace(&mut self.has_rows, true) {
            return Ok(());
        }
        if work.state.get(&key)?.is_none() {
            let slot = work.state.change(&key)?;
            work.state.set(slot, Some(Arc::new(self.new_group([0, 0]))));
            self.pending.push((slot, Vec::new()));
            self.emit_pending(sink, work)?;
        }
        Ok(())
    }

    fn new_group(&self, [start, end]: [i64; 2]) -> Vec<Value> {
        let width = KEYS + self.key_count + self.functions.len() + usize::from(self.counts_rows);
        let mut group = Vec::with_capacity(width);
        group.extend([0, 0, start, end].map(Value::BigInt));
        group.extend_from_slice(&self.contribution[..self.key_count]);
        group.resize(width, Value::Null);
        group
    }

    /// Adds the contribution to its group in a window, or removes it.
    fn update(&mut self, bounds: [i64; 2], time: i64, is_added: bool, work: &mut Work<'_>) -> Outcome {
        let closes = self.window.is_some() || self.is_pull;
        if closes {
            self.timers.start_key(bounds[1], &mut self.key);
        } else {
            self.key.clear();
            self.key.extend([OPERATOR, b'g']);
        }
        binary::write_all(&self.contribution[..self.key_count], &mut self.key);
        let slot = work.state.change(&self.key)?;
        if work.state.row(slot).is_none() {
            work.state.set(slot, Some(Arc::new(self.new_group(bounds))));
            self.sets().for_each(|set| set.forget(slot));
            if closes {
                self.timers.added(&self.key, &work.state);
            }
        }
        self.apply(slot, time, is_added, work)
    }

    fn sets(&mut self) -> impl Iterator<Item = &mut SetIndex> {
        self.functions.iter_mut().filter_map(|function| function.set.as_mut())
    }

    fn apply(&mut self, slot: usize, time: i64, is_added: bool, work: &mut Work<'_>) -> Outcome {
        let number = work.next_number();
        let sign = if is_added { 1 } else { -1 };
        let Some(mut row) = work.state.row(slot).take() else { return Ok(()) };
        let group = Arc::make_mut(&mut row);
        for (function, state) in self.functions.iter_mut().zip(&mut group[KEYS + self.key_count..]) {
            let arguments = &self.contribution[function.arguments.clone()];
            if function.set.as_mut().is_some_and(|set| set.contains(slot, state.items(), &arguments[0])) {
                continue;
            }
            match (function.members, function.operations.remove) {
                (Some(members), _) => members.change(state, &arguments[0], sign, work)?,
                (None, Some(remove)) if !is_added => remove(state, arguments),
                _ => (function.operations.add)(state, arguments, number),
            }
        }
        if let (true, Some(rows)) = (self.counts_rows, group.last_mut()) {
            *rows = Value::BigInt(rows.as_i64() + sign);
        }
        group[TIME] = Value::BigInt(work.limit.apply(time).max(work.limit.apply(group[TIME].as_i64())));
        if !self.is_final && group[FLAGS].as_i64() & PENDING == 0 {
            group[FLAGS] = Value::BigInt(group[FLAGS].as_i64() | PENDING);
            self.pending.push((slot, work.headers.clone()));
        } else if !self.is_final && work.merges_updates() {
            *work.has_merged = true;
        }
        *work.state.row(slot) = Some(row);
        Ok(())
    }

    fn add_to_session(&mut self, time: i64, gap: i64, closed: i64, sink: &mut Sink, work: &mut Work<'_>) -> Outcome {
        let mut keys = std::mem::take(&mut self.session_keys);
        for (key, start) in keys.iter_mut().zip([time + gap, -1]) {
            key.clear();
            key.extend([OPERATOR, b's']);
            binary::write_all(&self.contribution[..self.key_count], key);
            key.extend(time_bytes(!start));
        }
        // Sessions are more than the gap apart, so a row joins at most two. The later one is first. The earlier one may
        // have to be decoded, so it is read only if the row lies between them.
        let mut joined = work.state.scan(&keys[0], &keys[1], 1)?;
        if joined.first().is_some_and(|(_, later)| time < later[START].as_i64()) {
            joined = work.state.scan(&keys[0], &keys[1], 2)?;
        }
        joined.retain(|(_, session)| session[END].as_i64() >= time - gap);
        let start = joined.last().map_or(time, |(_, session)| time.min(session[START].as_i64()));
        let end = joined.first().map_or(time, |(_, session)| time.max(session[END].as_i64()));
        if end <= closed {
            return late(time, work);
        }
        let key = &mut keys[0];
        key.truncate(key.len() - size_of::<i64>());
        key.extend(time_bytes(!start));
        let has_timer = joined.last().is_some_and(|(earliest, _)| **earliest == **key);
        let mut merged: Option<Row> = None;
        for (old_key, session) in joined.into_iter().rev() {
            let is_same = [START, END].map(|bound| session[bound].as_i64()) == [start, end];
            if !is_same && session[FLAGS].as_i64() & EMITTED != 0 {
                self.emit(&session, false, sink, work)?;
            }
            work.state.replace(&old_key, None)?;
            let flags = if is_same {
                EMITTED | PENDING
            } else if *old_key == **key {
                PENDING
            } else {
                0
            };
            merged = Some(self.merge(merged, session, flags, work)?);
        }
        let mut merged = merged.unwrap_or_else(|| Arc::new(self.new_group([start, end])));
        Arc::make_mut(&mut merged)[START..=END].clone_from_slice(&[start, end].map(Value::BigInt));
        let slot = work.state.change(key)?;
        *work.state.row(slot) = Some(merged);
        // Only a session that keeps its key also keeps the start of its lists.
        if !has_timer {
            self.sets().for_each(|set| set.forget(slot));
        }
        self.apply(slot, time, true, work)?;
        if !has_timer {
            self.set_timer(end, key, work)?;
        }
        self.session_keys = keys;
        Ok(())
    }

    /// Adds a session to an earlier one. Without an earlier one, it keeps the session and its `flags`.
    fn merge(&self, earlier: Option<Row>, mut session: Row, flags: i64, work: &mut Work<'_>) -> Outcome<Row> {
        let Some(mut earlier) = earlier else {
            let kept = session[FLAGS].as_i64() & flags;
            Arc::make_mut(&mut session)[FLAGS] = Value::BigInt(kept);
            return Ok(session);
        };
        let group = Arc::make_mut(&mut earlier);
        group[TIME] = session[TIME].clone();
        for (index, function) in (KEYS + self.key_count..).zip(&self.functions) {
            match function.members {
                Some(_) => Members::merge(&mut group[index], &session[index], work)?,
                None => (function.operations.merge)(&mut group[index], &session[index], &function.constants),
            }
        }
        Ok(earlier)
    }

    fn set_timer(&mut self, time: i64, session: &[u8], work: &mut Work<'_>) -> Outcome {
        self.timers.start_key(time, &mut self.key);
        self.key.extend_from_slice(session);
        work.state.replace(&self.key, Some(Row::default()))?;
        self.timers.added(&self.key, &work.state);
        Ok(())
    }

    /// Emits a group, or its tombstone if it was emitted before and is now deleted or fails HAVING. Returns whether the
    /// output has a row for it afterwards.
    fn emit(&mut self, group: &[Value], exists: bool, sink: &mut Sink, work: &mut Work<'_>) -> Outcome<bool> {
        let (keys, states) = group[KEYS..].split_at(self.key_count);
        self.result.clear();
        self.result.extend_from_slice(keys);
        work.cx.has_failed = false;
        for (function, state) in self.functions.iter().zip(states) {
            let result = match function.members {
                _ if !exists => Ok(Value::Null),
                Some(members) => Ok(members.result(state)),
                None => (function.operations.result)(state, &function.constants, &function.ty),
            };
            let result = work.cx.or_null(result.map_err(|error| error.within(function.function.name)));
            work.count_aggregate(&result);
            self.result.push(result);
        }
        self.check(work)?;
        self.result.extend_from_slice(&group[START..=END]);
        let is_present = exists && passes(self.having.as_ref(), &self.result, work.cx);
        if is_present || group[FLAGS].as_i64() & EMITTED != 0 {
            sink.emit(&self.result, group[TIME].as_i64(), !is_present, work)?;
        }
        // A state that is not shared is updated in place.
        self.result.clear();
        Ok(is_present)
    }

    /// Emits the groups that have changed.
    pub(super) fn emit_pending(&mut self, sink: &mut Sink, work: &mut Work<'_>) -> Outcome {
        for (slot, headers) in std::mem::take(&mut self.pending) {
            let Some(mut group) = work.state.row(slot).take() else { continue };
            work.headers = headers;
            let is_empty = self.counts_rows && self.key_count > 0 && group.last() == Some(&Value::BigInt(0));
            let is_present = self.emit(&group, !is_empty, sink, work)?;
            Arc::make_mut(&mut group)[FLAGS] = Value::BigInt(if is_present { EMITTED } else { 0 });
            *work.state.row(slot) = (!is_empty).then_some(group);
            if work.origin.is_none() {
                work.finish()?;
            }
        }
        Ok(())
    }

    pub(super) fn end_step(&mut self, sink: &mut Sink, work: &mut Work<'_>) -> Outcome {
        self.sets().for_each(SetIndex::clear);
        self.emit_pending(sink, work)
    }

    /// Closes one window, and returns false if none is due. All are due when the input of a pull query has ended.
    pub(super) fn close_next(&mut self, has_ended: bool, sink: &mut Sink, work: &mut Work<'_>) -> Outcome<bool> {
        if has_ended && !self.has_rows && self.key_count == 0 && self.window.is_none() {
            // As in standard SQL, an aggregate of no rows at all is one row.
            self.has_rows = true;
            return self.emit(&self.new_group([0, 0]), true, sink, work).map(|_| true);
        }
        if self.discarded.delete_next(work)? {
            return Ok(true);
        }
        let closed = if has_ended { i64::MAX } else { self.closed_until(self.watermark) };
        let Some(key) = self.timers.next_due(closed, &mut work.state)? else { return Ok(false) };
        let mut group = work.state.replace(&key, None)?;
        if key[1] == b't' {
            let (time, session) = Timers::split(&key);
            group = match work.state.get(session)?.map(|session| session[END].as_i64()) {
                Some(end) if end > time => return self.set_timer(end, session, work).map(|()| true),
                Some(_) => work.state.replace(session, None)?,
                None => None,
            };
        }
        let Some(group) = group else { return Ok(true) };
        if self.is_final || group[FLAGS].as_i64() & PENDING != 0 {
            self.emit(&group, true, sink, work)?;
        }
        for (function, state) in self.functions.iter().zip(&group[KEYS + self.key_count..]) {
            if function.members.is_some() && !has_ended {
                self.discarded.add(state, work)?;
            }
        }
        Ok(true)
    }
}

/// Fails if the record, whose window has closed, is an existing row of a database. An incremental snapshot marks neither
/// its start nor its end, so windows cannot stay open for it.
pub(super) fn refuse_late_snapshot(work: &Work<'_>) -> Outcome {
    if !work.is_snapshot() {
        return Ok(());
    }
    let message = "the row of a snapshot has come after its window has closed".to_owned();
    let hint = "To include the rows of a snapshot that follows streamed changes, read the topic as a table, and group \
        it with DATE_TRUNC";
    work.refuse_loss(work.owned_origin(), Problem::Late, message, hint)
}

pub(super) fn late(time: i64, work: &mut Work<'_>) -> Outcome {
    refuse_late_snapshot(work)?;
    work.skip(Problem::Late, format!("the window of the time {} has closed", format_timestamp(time)))
}
