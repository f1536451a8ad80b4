//! Reads the definitions of tables and types.
//!
//! The stream has the names and types that columns had at the time of a change. Constraints and defaults exist only in
//! the catalog, which may be newer.

use std::collections::BTreeMap;

use serde::Deserialize;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, Result};

use super::session::select;
use super::tables::{TableRow, key_index};
use crate::events::{ColumnDefinition, Definition};
use crate::pgoutput::{Attribute, Relation};
use crate::settings::Format;
use crate::types::SqlType;

/// Types with a lower object id are built in, and cannot change.
const FIRST_USER_OID: u32 = 16_384;

#[derive(Deserialize)]
struct ColumnRow {
    name: String,
    type_oid: u32,
    modifier: i32,
    is_not_null: bool,
    is_generated: bool,
    default: Option<String>,
    key_position: Option<i32>,
    is_key_deferrable: bool,
}

#[derive(Clone, Deserialize)]
struct TypeRow {
    name: String,
    kind: char,
    base_oid: u32,
    modifier: i32,
    is_not_null: bool,
    element_oid: Option<u32>,
    labels: Option<String>,
}

#[derive(Default)]
pub(super) struct Catalog {
    built_in: BTreeMap<u32, TypeRow>,
}

impl Catalog {
    /// Describes a table for a snapshot, with the columns of the publication's list if it has one.
    pub(super) fn current(
        &mut self,
        connection: &mut Connection,
        table: &TableRow,
        format: &Format,
    ) -> Result<Definition> {
        let schema = table.schema.clone();
        let name = table.name.clone();
        let mut relation = Relation { oid: table.oid, schema, name, identity: b'n', columns: Vec::new() };
        let rows = columns(connection, table.oid)?;
        // Only the names in the survey are known to expose no hidden column, and have their former names.
        if !rows.iter().map(|row| &row.name).eq(&table.columns) {
            return Err(Error::retriable(format!("the columns of {} have changed", table.qualified())));
        }
        let listed = table.column_list.as_ref();
        for row in rows.iter().filter(|row| listed.is_none_or(|names| names.contains(&row.name))) {
            let ColumnRow { type_oid, modifier, .. } = *row;
            relation.columns.push(Attribute { is_identity: false, name: row.name.clone(), type_oid, modifier });
        }
        let relatives = relatives(connection, table.oid, format)?;
        Ok(Definition { relatives, ..self.combine(connection, &relation, &rows)? })
    }

    /// Describes a table of the stream. If it has been dropped since, the `previous` definition has its constraints.
    pub(super) fn streamed(
        &mut self,
        connection: &mut Connection,
        relation: &Relation,
        previous: Option<&Definition>,
        format: &Format,
    ) -> Result<Definition> {
        let rows = columns(connection, relation.oid)?;
        let mut definition = self.combine(connection, relation, &rows)?;
        // The changes may be of a partition that has been dropped since, and a rename must not expose a column.
        definition.relatives = relatives(connection, relation.oid, format)?;
        definition.relatives.extend(previous.iter().flat_map(|previous| previous.relatives.iter().cloned()));
        if let Some(old) = previous.filter(|old| (&old.schema, &old.name) != (&relation.schema, &relation.name)) {
            definition.relatives.push(format!("{}.{}", old.schema, old.name));
        }
        definition.relatives.sort_unstable();
        definition.relatives.dedup();
        definition.former_names = former_names(relation, &rows, &definition.relatives, format)?;
        definition.is_key_deferrable = rows.iter().any(|row| row.is_key_deferrable);
        let is_omitted = |row: &&ColumnRow| relation.columns.iter().all(|column| column.name != row.name);
        let omitted = rows.iter().filter(|row| row.is_generated && row.key_position.is_some()).find(is_omitted);
        definition.omitted_key = omitted.map(|row| row.name.clone());
        if let Some(previous) = previous.filter(|_| rows.is_empty()) {
            let layout = |column: &ColumnDefinition| (column.name.clone(), column.sql_type.clone());
            if previous.columns.iter().map(layout).eq(definition.columns.iter().map(layout)) {
                (definition.columns, definition.key) = (previous.columns.clone(), previous.key.clone());
            }
        }
        Ok(definition)
    }

    fn combine(&mut self, connection: &mut Connection, relation: &Relation, rows: &[ColumnRow]) -> Result<Definition> {
        let (mut columns, mut positions) = (Vec::new(), Vec::new());
        for (index, attribute) in relation.columns.iter().enumerate() {
            let is_renamed = |row: &&ColumnRow| {
                row.type_oid == attribute.type_oid && relation.columns.iter().all(|other| other.name != row.name)
            };
            let row = rows.iter().find(|row| row.name == attribute.name).or_else(|| rows.get(index).filter(is_renamed));
            let sql_type = self.resolve(connection, attribute.type_oid, attribute.modifier)?;
            let is_indexed = attribute.is_identity && relation.identity != b'f';
            let is_optional = !(is_indexed || sql_type.is_not_null || row.is_some_and(|row| row.is_not_null));
            let default = row.and_then(|row| row.default.clone());
            columns.push(ColumnDefinition {
                name: attribute.name.clone(),
                sql_type,
                is_optional,
                default,
                has_nulls: false,
            });
            positions.push(row.and_then(|row| row.key_position));
        }
        let identity = (0..columns.len()).filter(|it| relation.identity != b'f' && relation.columns[*it].is_identity);
        let identity: Vec<usize> = identity.collect();
        let mut key: Vec<usize> = (0..columns.len()).filter(|index| positions[*index].is_some()).collect();
        let is_whole = !key.is_empty() && key.len() == rows.iter().filter(|row| row.key_position.is_some()).count();
        // The default identity is the primary key at the time of the change.
        if !is_whole || (relation.identity == b'd' && !identity.is_empty()) {
            key = identity;
        }
        key.sort_by_key(|index| positions[*index]);
        Ok(Definition {
            schema: relation.schema.clone(),
            name: relation.name.clone(),
            columns,
            key,
            ..Definition::default()
        })
    }

    fn resolve(&mut self, connection: &mut Connection, oid: u32, modifier: i32) -> Result<SqlType> {
        let Some(row) = self.type_row(connection, oid)? else {
            // The type has been dropped since the change, so only the text of its values is known.
            return Ok(SqlType { base: "text".to_owned(), modifier: -1, ..SqlType::default() });
        };
        if row.kind == 'd' {
            let base = self.resolve(connection, row.base_oid, row.modifier)?;
            return Ok(SqlType { declared: row.name, is_not_null: row.is_not_null || base.is_not_null, ..base });
        }
        let element = row.element_oid.map(|oid| self.resolve(connection, oid, modifier)).transpose()?.map(Box::new);
        let base = if matches!(row.kind, 'c' | 'e') { String::new() } else { row.name.clone() };
        Ok(SqlType { declared: row.name, base, modifier, is_not_null: false, labels: row.labels, element })
    }

    fn type_row(&mut self, connection: &mut Connection, oid: u32) -> Result<Option<TypeRow>> {
        if let Some(row) = self.built_in.get(&oid) {
            return Ok(Some(row.clone()));
        }
        let sql = format!(
            "SELECT typname AS name, typtype AS kind, typbasetype::int8 AS base_oid, typtypmod AS modifier,
                typnotnull AS is_not_null,
                CASE WHEN typoutput = 'pg_catalog.array_out'::regproc THEN typelem::int8 END AS element_oid,
                (SELECT string_agg(enumlabel, ',' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid)
                    AS labels
            FROM pg_type t WHERE oid = {oid}"
        );
        let row: Option<TypeRow> = select(connection, &sql)?.pop();
        self.built_in.extend(row.clone().filter(|_| oid < FIRST_USER_OID).map(|row| (oid, row)));
        Ok(row)
    }
}

/// Returns the columns of a change that may have been renamed since, to a name that the settings hide.
fn former_names(relation: &Relation, rows: &[ColumnRow], relatives: &[String], format: &Format) -> Result<Vec<String>> {
    let table = format!("{}.{}", relation.schema, relation.name);
    let mut names = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let is_new = !row.is_generated && relation.columns.iter().all(|column| column.name != row.name);
        if !is_new || !format.withholds(&table, relatives, &row.name)? {
            continue;
        }
        // The stream has no column numbers, and a dropped column shifts the positions.
        for (position, column) in relation.columns.iter().enumerate() {
            let is_gone = rows.iter().all(|other| other.name != column.name);
            let may_be_same = is_gone && (position == index || column.type_oid == row.type_oid);
            if may_be_same && !format.withholds(&table, relatives, &column.name)? {
                names.push(column.name.clone());
            }
        }
    }
    Ok(names)
}

/// Returns the current qualified names of a table, its ancestors and its partitions, if the settings need them. Unlike
/// `pg_partition_tree`, this locks no table.
fn relatives(connection: &mut Connection, table: u32, format: &Format) -> Result<Vec<String>> {
    if !format.hides_columns() {
        return Ok(Vec::new());
    }
    let rows = connection.query(&format!(
        "WITH RECURSIVE tree(oid) AS (
            SELECT {table}::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid
        )
        SELECT nspname || '.' || relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE c.oid IN (TABLE tree UNION SELECT relid::oid FROM pg_partition_ancestors({table}::oid))
            AND (c.oid = {table} OR relispartition OR relkind = 'p')
        ORDER BY 1"
    ))?;
    Ok(rows.into_iter().flatten().flatten().collect())
}

fn columns(connection: &mut Connection, table: u32) -> Result<Vec<ColumnRow>> {
    let key = key_index(&table.to_string());
    let sql = format!(
        "SELECT attname AS name, atttypid::int8 AS type_oid, atttypmod AS modifier, attnotnull AS is_not_null,
            attgenerated <> '' AS is_generated, CASE WHEN attgenerated = '' THEN pg_get_expr(adbin, 0) END AS default,
            array_position(k.columns, attnum) AS key_position, k.indimmediate IS FALSE AS is_key_deferrable
        FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        LEFT JOIN ({key}) k ON true
        WHERE attrelid = {table} AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    );
    select(connection, &sql)
}
