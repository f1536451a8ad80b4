//! Finds the rows of a table in the state of the operators that follow it.

use std::collections::VecDeque;

use tidelog_protocol::work_limits::WorkLimit;

use super::cache::{Key, Row, State, successor};
use super::store::StoreError;
use crate::binary;
use crate::expr::Expr;
use crate::plan::{JoinMethod, Plan};
use crate::value::Value;

/// The state's entry under the key of a table's row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    /// The row and its time, or only the time of its deletion.
    Row,
    ForeignKey,
    Other,
}

/// The keys in the state that consist of a prefix and the key of a table's row.
struct Range {
    prefix: Vec<u8>,
    content: Content,
}

pub(super) struct StoredRows {
    /// In the order of the operators. A row without a foreign key is only in those after its join.
    ranges: Vec<Range>,
    /// The positions of the key's columns in a row, unless the state does not have them all.
    key_columns: Option<Vec<usize>>,
    width: usize,
    /// The progress of [`Self::next_key`]: the range, the key from which it is unread, and the keys that were read.
    range: usize,
    from: Vec<u8>,
    batch: VecDeque<(Key, Row)>,
}

impl StoredRows {
    pub(super) fn new(plan: &Plan, input: usize) -> Self {
        let mut ranges = Vec::new();
        let mut keys = plan.table_key.as_deref().unwrap_or_default();
        let side = |join: usize, hand: u8, content| Range { prefix: vec![16 + join as u8, hand], content };
        if let Some(join) = input.checked_sub(1) {
            keys = &plan.joins[join].right_keys;
            ranges.push(side(join, b'r', Content::Row));
        } else {
            let foreign = plan.joins.iter().take_while(|join| join.is_on_foreign_key()).count();
            ranges.extend((0..foreign).map(|join| side(join, b'l', Content::ForeignKey)));
            ranges.push(match plan.joins.get(foreign) {
                Some(join) if matches!(join.method, JoinMethod::TableTable { .. }) => {
                    keys = &join.left_keys;
                    side(foreign, b'l', Content::Row)
                }
                _ if plan.aggregation.is_some() => Range { prefix: vec![1, b'c'], content: Content::Other },
                _ => Range { prefix: vec![2], content: Content::Other },
            });
        }
        let width = plan.inputs[input].columns.len();
        let columns = keys.iter().map(|key: &Expr| key.as_column().filter(|column| *column < width)).collect();
        // A join does not store the end of a window.
        let has_whole_key = !keys.is_empty() && (plan.joins.is_empty() || plan.inputs[input].source.window.is_none());
        let key_columns = if has_whole_key { columns } else { None };
        Self { ranges, key_columns, width, range: 0, from: Vec::new(), batch: VecDeque::new() }
    }

    /// Returns whether [`Self::next_key`] finds all rows.
    pub(super) fn has_keys(&self) -> bool {
        self.key_columns.is_some()
    }

    /// Returns the stored row with the key of `row`, if an operator has all its columns.
    pub(super) fn former(&self, row: &[Value], state: &mut State<'_>) -> Result<Option<Row>, StoreError> {
        let (Some(columns), Some(Range { prefix, content })) = (&self.key_columns, self.ranges.first()) else {
            return Ok(None);
        };
        let mut key = prefix.clone();
        columns.iter().for_each(|column| binary::write(&row[*column], &mut key));
        match (content, state.get(&key)?) {
            (Content::Row, Some(stored)) if stored.len() > 1 => Ok(Some(stored)),
            (Content::ForeignKey, Some(foreign_key)) => {
                let mut entry = vec![prefix[0], b'f'];
                binary::write_all(&foreign_key, &mut entry);
                entry.extend_from_slice(&key[prefix.len()..]);
                state.get(&entry)
            }
            _ => Ok(None),
        }
    }

    /// Makes [`Self::next_key`] start again.
    pub(super) fn rewind(&mut self) {
        self.range = 0;
        self.from.clear();
        self.batch.clear();
    }

    /// Returns whether [`Self::next_key`] has passed all rows.
    pub(super) fn is_at_end(&self) -> bool {
        self.range == self.ranges.len() && self.batch.is_empty()
    }

    /// Does a bounded amount of work, and may return a row that has only the next key.
    pub(super) fn next_key(&mut self, state: &mut State<'_>) -> Result<Option<Vec<Value>>, StoreError> {
        let Range { prefix, content } = &self.ranges[self.range];
        let Some((key, stored)) = self.batch.pop_front() else {
            let from = if self.from.is_empty() { prefix } else { &self.from };
            let count = state.cache.limits.get(WorkLimit::JoinedRows);
            self.batch = state.scan(from, &[&prefix[..], &[u8::MAX]].concat(), count)?.into();
            self.from = self.batch.back().map_or(Vec::new(), |(last, _)| successor(last));
            self.range += usize::from(self.batch.is_empty());
            return Ok(None);
        };
        if *content == Content::Row && stored.len() <= 1 {
            return Ok(None);
        }
        let values = binary::read_all(&key[prefix.len()..]);
        let values = values.ok_or_else(|| StoreError("a key cannot be decoded".to_owned()))?;
        let mut row = vec![Value::Null; self.width];
        for (column, value) in self.key_columns.iter().flatten().zip(values) {
            row[*column] = value;
        }
        Ok(Some(row))
    }
}
