//! Notices old rows that claim to be complete and are not.
//!
//! The server logs an old row by the replica identity of its partition, but labels it by that of the published table.
//! A change does not name its partition. The server only describes a partition directly before its first change, and
//! again after an `ALTER TABLE`.

use std::collections::BTreeMap;

use tidelog_connectors_common::status;

use crate::events::Definition;
use crate::pgoutput::{Cell, Change, Relation};

#[derive(Default)]
pub(super) struct Partitions {
    /// The last table that the server has described since the last change.
    described: Option<Relation>,
    /// For each table with `REPLICA IDENTITY FULL`, the identity columns of its partitions that have another one.
    full_tables: BTreeMap<u32, BTreeMap<u32, Vec<String>>>,
}

impl Partitions {
    pub(super) fn define(&mut self, relation: &Relation) {
        if relation.identity == b'f' {
            self.full_tables.entry(relation.oid).or_default();
        } else {
            self.full_tables.remove(&relation.oid);
        }
        self.described = Some(relation.clone());
    }

    /// The tables that are described before a truncation are not partitions of the next change.
    pub(super) fn observe_truncation(&mut self) {
        self.described = None;
    }

    /// Reports an incomplete old row, and marks its missing values as absent instead of null.
    pub(super) fn observe(&mut self, change: &mut Change<'_>, table: Option<&Definition>) {
        let described = self.described.take();
        let (Some(table), Some(partitions)) = (table, self.full_tables.get_mut(&change.oid)) else { return };
        match described {
            Some(partition) if partition.identity == b'f' => _ = partitions.remove(&partition.oid),
            Some(partition) => {
                let identity = partition.columns.into_iter().filter(|column| column.is_identity);
                partitions.insert(partition.oid, identity.map(|column| column.name).collect());
            }
            None => {}
        }
        let is_incomplete = match &mut change.old {
            None => change.is_update && !partitions.is_empty(),
            Some(old) => {
                let has_only = |identity: &Vec<String>| {
                    let mut cells = old.iter().zip(&table.columns);
                    cells.all(|(cell, column)| (*cell != Cell::Null) == identity.contains(&column.name))
                };
                let is_key_only = old.contains(&Cell::Null) && partitions.values().any(has_only);
                if is_key_only {
                    old.iter_mut().filter(|cell| **cell == Cell::Null).for_each(|cell| *cell = Cell::Absent);
                }
                is_key_only
            }
        };
        if is_incomplete {
            let Definition { schema, name, .. } = table;
            status::report(format!(
                "some events of {schema}.{name} lack the old row, because their partition did not have REPLICA \
                 IDENTITY FULL: set it when you create a partition"
            ));
        }
    }
}
