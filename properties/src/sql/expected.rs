//! The result of an evaluation: which rows the output may have, and which records are skipped.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use super::expr::{Expr, Pair};
use super::query::Query;
use super::rows::{Arrival, FUTURE, Origin, Row};

/// The identity that distinguishes a row of the output from the others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub(super) enum Identity {
    /// A row of a stream, by the ids of its left and right records.
    Ids([Option<i64>; 2]),
    /// A null value in a stream, by its key and time.
    Tombstone(Option<String>, i64),
    /// A row of a table, by its key and the start and end of its window.
    Key(String, Option<[i64; 2]>),
}

impl Identity {
    pub(super) fn of(rows: Pair<'_>) -> Self {
        Self::Ids(rows.map(|row| row.map(Row::id)))
    }
}

/// The allowed values of each column that is checked, including `KK` and `ROWTIME`.
pub(super) type Columns = BTreeMap<String, Vec<Value>>;

/// The allowed forms of one row.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Allowed {
    pub(super) forms: Vec<Columns>,
    /// The least and the most times that the output has the row.
    pub(super) counts: [usize; 2],
}

#[derive(Debug, Default)]
pub(super) struct Expected {
    pub(super) rows: BTreeMap<Identity, Allowed>,
    /// The problem of each skipped record.
    pub(super) skipped: BTreeMap<Origin, &'static str>,
    /// The least number of values that an unbuffered query writes for each key of a table, in all its windows.
    pub(super) updates: BTreeMap<String, usize>,
    /// The ids of two records whose rows are in one partition of the output in this order, although they must not be.
    pub(super) misplaced: Option<[i64; 2]>,
    /// The rows of each input.
    pub(super) inputs: Vec<Vec<Row>>,
}

impl Expected {
    pub(super) fn add(&mut self, identity: Identity, columns: Columns) {
        self.allow(identity, vec![columns], true);
    }

    pub(super) fn count_updates(&mut self, key: &str, count: usize) {
        *self.updates.entry(key.to_owned()).or_default() += count;
    }

    pub(super) fn allow(&mut self, identity: Identity, forms: Vec<Columns>, is_required: bool) {
        if !forms.is_empty() {
            let allowed = self.rows.entry(identity).or_default();
            allowed.forms = forms;
            allowed.counts[0] += usize::from(is_required);
            allowed.counts[1] += 1;
        }
    }
}

/// The order in which the query has read its partitions, as far as the output shows it. The evaluator follows it only
/// where several orders are allowed.
#[derive(Debug, Default)]
pub(super) struct Witness {
    /// Whether a query has run. Otherwise the evaluator chooses an order in which no session is split.
    pub(super) has_output: bool,
    /// The records that are reported as late.
    pub(super) late: BTreeSet<Origin>,
    /// The rows of the output, with the ids of the records in each group.
    pub(super) rows: BTreeMap<Identity, BTreeSet<i64>>,
    /// The number of the transaction of each input record, if it is known.
    pub(super) transactions: BTreeMap<Origin, u64>,
    /// For each partition of a stream's output, the ids of its rows in their order.
    pub(super) sequences: BTreeMap<u32, Vec<i64>>,
}

/// An evaluation in progress.
pub(super) struct Evaluation<'a> {
    pub(super) query: &'a Query,
    pub(super) witness: &'a Witness,
    /// The last watermark, which is the largest time of all streams.
    pub(super) watermark: i64,
    /// The rows of all streams.
    pub(super) streams: Vec<&'a Row>,
    pub(super) expected: Expected,
}

impl Evaluation<'_> {
    /// Returns the largest watermark at which a row may be processed. Its partition holds it back unless it was idle or
    /// did not exist. Other queries than those that emit on close wait for an idle one for longer than any input lasts.
    pub(super) fn latest_watermark(&self, row: &Row) -> i64 {
        if row.arrival != Arrival::AfterPause || !self.query.emits_on_close() && !row.is_added {
            return row.stream_time;
        }
        let earlier = self.streams.iter().filter(|other| !row.is_visible_to(other));
        earlier.map(|other| other.stream_time).fold(row.stream_time, i64::max)
    }

    pub(super) fn skip(&mut self, row: &Row, problem: &'static str) {
        self.expected.skipped.insert(row.origin.clone(), problem);
    }

    /// Skips a row if it is late in every order, or in some order and reported as late. Returns whether it is skipped.
    pub(super) fn skip_if_late(&mut self, row: &Row, in_every_order: bool, in_some_order: bool) -> bool {
        let is_late = in_every_order || in_some_order && self.witness.late.contains(&row.origin);
        if is_late {
            self.skip(row, "late");
        }
        is_late
    }
}

fn projected(key: Value, columns: &[Expr], rows: Pair<'_>) -> Columns {
    let values = columns.iter().enumerate().map(|(index, column)| (format!("C{index}"), vec![column.evaluate(rows)]));
    values.chain([("KK".to_owned(), vec![key])]).collect()
}

pub(super) fn table_row(key: &str, columns: &[Expr], rows: Pair<'_>) -> Columns {
    projected(key.into(), columns, rows)
}

/// The time of the row is the later one of the pair.
pub(super) fn stream_row(key: Value, columns: &[Expr], rows: Pair<'_>) -> Columns {
    let mut row = projected(key, columns, rows);
    row.extend(row_time(rows.into_iter().flatten()));
    row
}

/// Returns the column with the latest time of some rows. For a time in the future, the result may have any that its
/// topic accepts.
pub(super) fn row_time<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Option<(String, Vec<Value>)> {
    let time = rows.into_iter().map(|row| row.time).max()?;
    (time < FUTURE).then(|| ("ROWTIME".to_owned(), vec![time.into()]))
}
