//! Repairs the keys that two rows have shared within a transaction, which a deferrable key allows.
//!
//! `SET id = id + 1` inserts key 2 before it deletes key 2, and consumers would lose the row that has just taken it. A
//! key that one transaction first inserts and then deletes is therefore read again by an incremental snapshot.

use std::collections::{BTreeMap, BTreeSet};

use super::key_column::KeyColumn;
use crate::events::Definition;
use crate::pgoutput::{Cell, Change};
use crate::state::Request;

/// Beyond these limits, the whole table is read.
const INSERTED_BYTES_MAX: usize = 1 << 20;
const FILTER_BYTES_MAX: usize = 8 * 1024;
const REQUESTS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Overlaps {
    /// The tables with a deferrable key, by object id.
    tables: BTreeMap<u32, Keys>,
    is_found: bool,
}

/// The keys of the current transaction, as SQL.
#[derive(Default)]
struct Keys {
    indexes: Vec<usize>,
    columns: Vec<KeyColumn>,
    inserted: BTreeSet<String>,
    inserted_bytes: usize,
    shared: String,
    needs_whole_table: bool,
}

impl Overlaps {
    /// Sets the layout of a table's next changes. `None` means that it needs no repairs.
    pub(super) fn define(&mut self, oid: u32, definition: Option<&Definition>) {
        match definition {
            Some(definition) => {
                let keys = self.tables.entry(oid).or_default();
                keys.columns = definition.key_names().map(|name| KeyColumn::new(definition, name)).collect();
                keys.indexes.clone_from(&definition.key);
            }
            None => _ = self.tables.remove(&oid),
        }
    }

    pub(super) fn begin(&mut self) {
        for keys in self.tables.values_mut() {
            keys.inserted.clear();
            keys.inserted_bytes = 0;
        }
    }

    pub(super) fn observe(&mut self, change: &Change<'_>) {
        let Some(keys) = self.tables.get_mut(&change.oid) else { return };
        let old = change.old.as_deref().and_then(|row| keys.literal(row, None));
        let new = change.new.as_deref().and_then(|row| keys.literal(row, change.old.as_deref()));
        if old == new || (change.is_update && old.is_none()) {
            return;
        }
        let has_forgotten = keys.inserted_bytes > INSERTED_BYTES_MAX;
        if let Some(key) = old.filter(|key| has_forgotten || keys.inserted.contains(key)) {
            self.is_found = true;
            keys.needs_whole_table |= has_forgotten || keys.shared.len() + key.len() > FILTER_BYTES_MAX;
            if !keys.needs_whole_table {
                keys.shared += if keys.shared.is_empty() { "" } else { ", " };
                keys.shared += &key;
            }
        }
        if let Some(key) = new
            && !has_forgotten
        {
            keys.inserted_bytes += key.len();
            keys.inserted.insert(key);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_found
    }

    /// Adds the snapshots that a transaction needs once it has committed.
    pub(super) fn apply(&mut self, requests: &mut Vec<Request>) {
        self.is_found = false;
        for (&oid, keys) in &mut self.tables {
            let shared = std::mem::take(&mut keys.shared);
            let needs_whole_table = std::mem::take(&mut keys.needs_whole_table);
            let waiting = || requests.iter().filter(|it| it.oid == oid && it.cursor.is_none() && it.is_reread);
            // The first of them may have read a chunk already.
            let is_covered = waiting().filter(|request| request.filter.is_none()).count() > 1;
            if (shared.is_empty() && !needs_whole_table) || is_covered {
                continue;
            }
            let is_partial = !needs_whole_table && waiting().count() < REQUESTS_MAX;
            let operands = keys.columns.iter().map(KeyColumn::operand).collect::<Vec<_>>().join(", ");
            let filter = is_partial.then(|| format!("({operands}) IN ({shared})"));
            requests.push(Request { oid, filter, is_reread: true, ..Request::default() });
        }
    }
}

impl Keys {
    /// Returns a row's key, unless a part of it is null or missing.
    fn literal(&self, row: &[Cell<'_>], old: Option<&[Cell<'_>]>) -> Option<String> {
        let value =
            |(index, column): (&usize, &KeyColumn)| match (row.get(*index)?, old.and_then(|old| old.get(*index))) {
                (Cell::Text(text), _) | (Cell::Unchanged, Some(Cell::Text(text))) => {
                    Some(column.value(str::from_utf8(text).ok()?))
                }
                _ => None,
            };
        let values = self.indexes.iter().zip(&self.columns).map(value).collect::<Option<Vec<_>>>()?;
        Some(format!("({})", values.join(", ")))
    }
}
