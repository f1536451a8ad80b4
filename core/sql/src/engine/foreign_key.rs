//! The left rows of a foreign-key join, by the key that they refer to. Any number may refer to one right row, so its
//! change is applied in batches, over as many steps as that takes.

use std::sync::Arc;
use tidelog_protocol::work_limits::WorkLimit;

use super::cache::{Row, successor};
use super::work::{Outcome, Work};
use crate::binary;
use crate::evaluate::evaluate;
use crate::expr::Expr;
use crate::value::Value;

/// | Key in the state | Row |
/// |---|---|
/// | `n l` left key | The foreign key, unless it is NULL |
/// | `n f` foreign key, left key | The left row, and its time |
/// | `n p` | The key and the time of the right row whose change is unfinished, and where to continue |
pub(super) struct ForeignKey {
    operator: u8,
    left_key: Vec<Expr>,
    /// False if no change is unfinished.
    pub(super) may_resume: bool,
}

/// Some of the left rows that refer to a changed right row.
pub(super) struct Batch {
    pub(super) key: Value,
    pub(super) time: i64,
    pub(super) rows: Vec<Row>,
}

impl ForeignKey {
    pub(super) fn new(operator: u8, left_key: Vec<Expr>) -> Self {
        Self { operator, left_key, may_resume: true }
    }

    fn prefix(&self, foreign_key: &Value) -> Vec<u8> {
        let mut prefix = vec![self.operator, b'f'];
        binary::write(foreign_key, &mut prefix);
        prefix
    }

    /// Stores a left row, or deletes it if its foreign key is NULL. Returns whether it has referred to another key before.
    pub(super) fn set(&self, row: Vec<Value>, foreign_key: &Value, work: &mut Work<'_>) -> Outcome<bool> {
        let mut key = vec![self.operator, b'l'];
        self.left_key.iter().for_each(|part| binary::write(&evaluate(part, &row, work.cx), &mut key));
        let entry = |foreign_key: &Value| [&self.prefix(foreign_key), &key[2..]].concat();
        let new = (!foreign_key.is_null()).then(|| Arc::new(vec![foreign_key.clone()]));
        let former = work.state.replace(&key, new)?.filter(|former| entry(&former[0]) != entry(foreign_key));
        if let Some(former) = &former {
            work.state.replace(&entry(&former[0]), None)?;
        }
        if !foreign_key.is_null() {
            work.state.replace(&entry(foreign_key), Some(Arc::new(row)))?;
        }
        Ok(former.is_some())
    }

    /// Returns the first batch for a changed right row.
    pub(super) fn start(&mut self, key: &Value, time: i64, work: &mut Work<'_>) -> Outcome<Batch> {
        self.read(key.clone(), time, &self.prefix(key), work)
    }

    /// Returns the next batch, if a change is unfinished.
    pub(super) fn resume(&mut self, work: &mut Work<'_>) -> Outcome<Option<Batch>> {
        let position = [self.operator, b'p'];
        if !std::mem::take(&mut self.may_resume) {
            return Ok(None);
        }
        let Some(unfinished) = work.state.get(&position)? else { return Ok(None) };
        work.state.replace(&position, None)?;
        let [key, time, from] = &unfinished[..] else { return Ok(None) };
        self.read(key.clone(), time.as_i64(), from.as_bytes(), work).map(Some)
    }

    fn read(&mut self, key: Value, time: i64, from: &[u8], work: &mut Work<'_>) -> Outcome<Batch> {
        let count = work.state.cache.limits.get(WorkLimit::JoinedRows);
        let rows = work.state.scan(from, &[self.prefix(&key), vec![u8::MAX]].concat(), count)?;
        if let Some((last, _)) = rows.get(count - 1) {
            work.state.cache.limits.note_reached(WorkLimit::JoinedRows);
            let unfinished = vec![key.clone(), Value::BigInt(time), Value::bytes(successor(last))];
            work.state.replace(&[self.operator, b'p'], Some(Arc::new(unfinished)))?;
            self.may_resume = true;
        }
        Ok(Batch { key, time, rows: rows.into_iter().map(|(_, row)| row).collect() })
    }
}
