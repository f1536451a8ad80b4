//! Lists the database's tables, and decides which of them the connector reads.

use std::collections::BTreeSet;

use serde::Deserialize;
use tidelog_postgres_client::{Connection, quote_identifier, quote_literal};
use tidelog_sdk::Result;

use super::session::select;
use crate::settings::{Settings, SnapshotMode};

#[derive(Deserialize)]
pub(super) struct TableRow {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub is_partitioned: bool,
    /// The table itself, and those of which it is a partition.
    pub lineage: Vec<u32>,
    pub is_logged: bool,
    /// The SQL that follows `REPLICA IDENTITY`.
    pub identity: Option<String>,
    /// Whether the server allows updates and deletes once the table is published.
    pub has_identity: bool,
    pub estimated_rows: f64,
    /// Whether the stream has changes under this table's name.
    pub is_published: bool,
    /// Whether the publication's definition names the table.
    pub is_listed: bool,
    pub row_filter: Option<String>,
    pub column_list: Option<Vec<String>>,
    /// Whether the connector's lists select the table.
    #[serde(skip)]
    pub is_captured: bool,
}

impl TableRow {
    pub(super) fn qualified(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// Names the table in SQL, with its partitions but without the tables that inherit from it.
    pub(super) fn sql(&self) -> String {
        let only = if self.is_partitioned { "" } else { "ONLY " };
        format!("{only}{}.{}", quote_identifier(&self.schema), quote_identifier(&self.name))
    }

    pub(super) fn is_wanted(&self, settings: &Settings) -> bool {
        self.is_captured || settings.is_signal_table(&self.schema, &self.name)
    }
}

pub(super) fn list(connection: &mut Connection, settings: &Settings) -> Result<Vec<TableRow>> {
    let publication = quote_literal(&settings.publication.name);
    // `to_jsonb` reads the columns that exist only since PostgreSQL 15.
    let sql = format!(
        r#"WITH published AS MATERIALIZED (SELECT * FROM pg_publication_tables WHERE pubname = {publication})
        SELECT c.oid::int8, nspname AS schema, relname AS name, relkind = 'p' AS is_partitioned,
            ARRAY(SELECT c.oid::int8 UNION SELECT relid::oid::int8 FROM pg_partition_ancestors(c.oid)) AS lineage,
            relpersistence = 'p' AS is_logged, greatest(reltuples, 0) AS estimated_rows,
            CASE relreplident WHEN 'd' THEN 'DEFAULT' WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING' ELSE (
                SELECT 'USING INDEX "' || i.relname || '"' FROM pg_index JOIN pg_class i ON i.oid = indexrelid
                WHERE indrelid = c.oid AND indisreplident
            ) END AS identity,
            relkind = 'p' OR relreplident = 'f' OR EXISTS (
                SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid AND indimmediate
                AND (relreplident = 'd' AND indisprimary OR relreplident = 'i' AND indisreplident)
            ) AS has_identity,
            p.pubname IS NOT NULL AS is_published, prrelid IS NOT NULL AS is_listed,
            to_jsonb(p) -> 'rowfilter' AS row_filter,
            CASE WHEN to_jsonb(r) ->> 'prattrs' IS NOT NULL THEN to_jsonb(p) -> 'attnames' END AS column_list
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN published p ON schemaname = nspname AND tablename = relname
        LEFT JOIN pg_publication_rel r
            ON prrelid = c.oid AND prpubid = (SELECT oid FROM pg_publication WHERE pubname = {publication})
        WHERE relkind IN ('r', 'p') AND nspname !~ '^(pg_|information_schema$)' AND relname <> 'spatial_ref_sys'
        ORDER BY nspname, relname"#
    );
    let mut tables: Vec<TableRow> = select(connection, &sql)?;
    for table in &mut tables {
        table.is_captured = settings.captures(&table.schema, &table.name)?;
    }
    Ok(tables)
}

/// Returns the selected tables that are not published, either directly or through a selected parent or partition.
pub(super) fn unpublished<'a>(tables: &'a [TableRow], settings: &Settings) -> Vec<&'a TableRow> {
    let wanted = tables.iter().filter(|table| table.is_logged && table.is_wanted(settings));
    let (streamed, mut others): (Vec<_>, Vec<_>) = wanted.partition(|table| table.is_published);
    let oids: BTreeSet<u32> = streamed.iter().map(|table| table.oid).collect();
    let parents: BTreeSet<&u32> = streamed.iter().flat_map(|table| &table.lineage).collect();
    others.retain(|table| !parents.contains(&table.oid) && !table.lineage.iter().any(|oid| oids.contains(oid)));
    others
}

/// Returns the tables that a snapshot may read, under the same names as in the stream.
pub(super) fn readable(mut tables: Vec<TableRow>, settings: &Settings) -> Vec<TableRow> {
    tables.retain(|table| table.is_captured);
    let oids: BTreeSet<u32> = tables.iter().map(|table| table.oid).collect();
    tables.retain(|table| match (settings.snapshot.mode, settings.publication.is_via_root) {
        (SnapshotMode::InitialOnly, true) => table.lineage.iter().all(|oid| *oid == table.oid || !oids.contains(oid)),
        (SnapshotMode::InitialOnly, false) => !table.is_partitioned,
        _ => table.is_published,
    });
    tables
}

/// Lists the first few tables for a message.
pub(super) fn names(tables: &[&TableRow]) -> String {
    const SHOWN: usize = 10;
    let shown = tables.iter().take(SHOWN).map(|table| table.qualified()).collect::<Vec<_>>().join(", ");
    if tables.len() > SHOWN { format!("{shown} and {} more", tables.len() - SHOWN) } else { shown }
}
