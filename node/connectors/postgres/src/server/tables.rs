//! Lists the database's tables with their place in the publication, and decides which of them the connector reads.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, quote_identifier, quote_literal};
use tidelog_sdk::Result;

use super::session::select;
use crate::settings::{Settings, SnapshotMode};

/// The comment on a publication that the connector has created.
pub(super) const COMMENT: &str = "Managed by tidelog";
pub(super) const FULL: &str = "FULL";

#[derive(PartialEq, Deserialize)]
pub(super) struct PublicationRow {
    pub is_own: bool,
    pub has_all_tables: bool,
    pub has_generated_columns: bool,
    pub has_inserts: bool,
    pub has_updates: bool,
    pub has_deletes: bool,
    pub has_truncates: bool,
}

#[derive(PartialEq, Deserialize)]
pub(super) struct TableRow {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub is_partitioned: bool,
    /// The table itself, and then those of which it is a partition, up to the root.
    pub lineage: Vec<u32>,
    /// The tables from which it inherits without being a partition.
    pub parents: Vec<u32>,
    /// False for unlogged tables and for foreign partitions.
    pub is_logged: bool,
    pub estimated_rows: f64,
    pub columns: Vec<String>,
    /// The number of each column, which a rename does not change.
    pub column_numbers: Vec<i16>,
    /// The highest number of a column, including the dropped ones.
    pub last_number: i16,
    /// For each column, its type's object id and modifier, and a text that changes with any of its properties.
    #[serde(rename = "kinds")]
    pub column_versions: Vec<(u32, i32, String)>,
    /// The columns that rows have a value for without storing one, or that have a default.
    pub filled_columns: Vec<String>,
    /// Whether no row was ever inserted, as far as the statistics know.
    pub is_unused: bool,
    pub stored_columns: Vec<String>,
    pub virtual_columns: Vec<String>,
    /// The columns of the index from which records get their key.
    pub key: Vec<String>,
    pub is_key_nullable: bool,
    pub is_key_deferrable: bool,
    /// The SQL that follows `REPLICA IDENTITY`.
    pub identity: Option<String>,
    /// The columns that the log has of an old row. Without any, a published table cannot be updated.
    pub identity_columns: Vec<String>,
    /// For the identity on each unique index of an ancestor, that on this partition's part of the index.
    pub inherited_identities: Option<BTreeMap<String, String>>,
    /// Whether the stream has changes under this table's name.
    pub is_published: bool,
    /// Whether the publication's definition names the table.
    pub is_listed: bool,
    /// The object id of the oldest catalog entry that puts the table into the publication.
    pub membership: Option<u32>,
    pub row_filter: Option<String>,
    pub column_list: Option<Vec<String>>,
    /// Changes when the table is truncated or rewritten.
    pub file: u32,
    /// Changes when a column does.
    pub columns_version: u64,
    /// Changes when the table or an ancestor becomes a partition.
    pub attachment_version: u64,
    /// Whether the table was renamed, moved or attached after its creation.
    pub has_moved: bool,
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

    /// Returns the columns of the records' key.
    pub(super) fn record_key(&self, settings: &Settings) -> Result<Vec<&String>> {
        let chosen = settings.format.chosen_key(&self.qualified(), self.columns.iter())?;
        Ok(if chosen.is_empty() {
            self.key.iter().collect()
        } else {
            chosen.iter().map(|it| &self.columns[*it]).collect()
        })
    }

    pub(super) fn has_full_identity(&self) -> bool {
        self.identity.as_deref() == Some(FULL)
    }

    /// Returns whether the table can be read in the order of its key.
    pub(super) fn has_ordering_key(&self) -> bool {
        !self.key.is_empty() && !self.is_key_nullable
    }

    /// Returns whether a publication omits the column because it is generated.
    pub(super) fn omits_generated(&self, column: &String, has_generated_columns: bool) -> bool {
        let is_published = self.column_list.as_ref().map_or(has_generated_columns, |list| list.contains(column));
        self.virtual_columns.contains(column) || (self.stored_columns.contains(column) && !is_published)
    }
}

/// An enum, or an array or a domain of one.
#[derive(PartialEq, Deserialize)]
pub(super) struct EnumRow {
    pub oid: u32,
    /// In the order of their creation.
    pub labels: Vec<String>,
}

const ENUMS: &str = "WITH RECURSIVE enums AS (
        SELECT enumtypid AS id, array_agg(enumlabel ORDER BY oid) AS labels FROM pg_enum GROUP BY enumtypid
        UNION ALL SELECT t.oid, e.labels FROM enums e JOIN pg_type t ON e.id = greatest(t.typelem, t.typbasetype)
    ) SELECT id::int8 AS oid, labels FROM enums ORDER BY id";

/// The publication and the tables at one time.
#[derive(PartialEq)]
pub(super) struct Survey {
    pub server_version: u32,
    pub publication: Option<PublicationRow>,
    /// Sorted by name.
    pub tables: Vec<TableRow>,
    pub enums: Vec<EnumRow>,
    indexes: BTreeMap<u32, usize>,
}

impl Survey {
    pub(super) fn read(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let server_version = connection.server_version();
        let name = quote_literal(&settings.publication.name);
        // `to_jsonb` reads the columns that older versions lack.
        let sql = format!(
            "SELECT obj_description(oid, 'pg_publication') IS NOT DISTINCT FROM '{COMMENT}' AS is_own,
                puballtables AS has_all_tables, to_jsonb(p) @> '{{\"pubgencols\": \"s\"}}' AS has_generated_columns,
                pubinsert AS has_inserts, pubupdate AS has_updates, pubdelete AS has_deletes,
                pubtruncate AS has_truncates
            FROM pg_publication p WHERE pubname = {name}"
        );
        let publication = select(connection, &sql)?.pop();
        let mut tables: Vec<TableRow> = select(connection, &tables_query(&name, server_version))?;
        for table in &mut tables {
            table.is_captured = settings.captures(&table.schema, &table.name)?;
        }
        let indexes = tables.iter().enumerate().map(|(index, table)| (table.oid, index)).collect();
        Ok(Self { server_version, publication, tables, enums: select(connection, ENUMS)?, indexes })
    }

    pub(super) fn table(&self, oid: u32) -> Option<&TableRow> {
        self.indexes.get(&oid).map(|index| &self.tables[*index])
    }

    /// Returns the table and its ancestors, starting with the root.
    pub(super) fn lineage<'a>(&'a self, table: &'a TableRow) -> impl Iterator<Item = &'a TableRow> {
        table.lineage.iter().rev().filter_map(|oid| self.table(*oid))
    }

    /// Returns the qualified names of a table's ancestors and partitions.
    pub(super) fn relatives(&self, table: &TableRow) -> Vec<String> {
        let candidates = if table.is_partitioned { &self.tables[..] } else { &[] };
        let partitions = candidates.iter().filter(|other| other.lineage.contains(&table.oid));
        self.lineage(table).chain(partitions).filter(|other| other.oid != table.oid).map(TableRow::qualified).collect()
    }

    /// Returns the table under whose name the stream has the changes of `table`.
    pub(super) fn published_as<'a>(&'a self, table: &'a TableRow) -> Option<&'a TableRow> {
        self.lineage(table).find(|table| table.is_published)
    }

    /// Returns the table whose topic gets the changes of `table`.
    pub(super) fn captured_as<'a>(&'a self, table: &'a TableRow) -> Option<&'a TableRow> {
        self.published_as(table).filter(|target| target.is_captured && table.is_logged)
    }

    /// Returns the tables whose changes the stream has, without the partitioned ones, which hold no rows themselves.
    pub(super) fn published_leaves(&self) -> impl Iterator<Item = &TableRow> {
        self.tables.iter().filter(|it| it.is_logged && !it.is_partitioned && self.published_as(it).is_some())
    }

    pub(super) fn has_generated_columns(&self) -> bool {
        self.publication.as_ref().is_some_and(|publication| publication.has_generated_columns)
    }

    /// Returns the selected tables that are not published, either directly or through a selected parent or partition.
    pub(super) fn unpublished(&self, settings: &Settings) -> Vec<&TableRow> {
        let wanted = self.tables.iter().filter(|table| table.is_logged && table.is_wanted(settings));
        let (streamed, mut others): (Vec<_>, Vec<_>) = wanted.partition(|table| table.is_published);
        let oids: BTreeSet<u32> = streamed.iter().map(|table| table.oid).collect();
        let parents: BTreeSet<&u32> = streamed.iter().flat_map(|table| &table.lineage).collect();
        others.retain(|table| !parents.contains(&table.oid) && !table.lineage.iter().any(|oid| oids.contains(oid)));
        others
    }

    /// Returns the tables that a snapshot may read, under the same names as in the stream.
    pub(super) fn readable(&self, settings: &Settings) -> Vec<&TableRow> {
        let is_readable = |table: &TableRow| match (settings.snapshot.mode, settings.publication.is_via_root) {
            (SnapshotMode::InitialOnly, true) => self.lineage(table).filter(|it| it.is_captured).count() == 1,
            (SnapshotMode::InitialOnly, false) => !table.is_partitioned,
            _ => table.is_published,
        };
        self.tables.iter().filter(|table| table.is_captured && is_readable(table)).collect()
    }
}

/// The dependency of a table's row type is written when the table is created, and never again. The row type itself
/// changes with the table's name, and ATTACH PARTITION changes the columns in the command that adds the parent.
fn tables_query(publication: &str, server_version: u32) -> String {
    let key = key_index("c.oid");
    let schemas = match server_version {
        ..15 => "",
        _ => {
            "UNION ALL SELECT m.oid FROM pg_publication_namespace m JOIN pg_class a ON a.relnamespace = pnnspid
            WHERE pnpubid = publication.oid AND a.oid = ANY(lineage)"
        }
    };
    format!(
        r#"WITH published AS MATERIALIZED (SELECT * FROM pg_publication_tables WHERE pubname = {publication})
        SELECT c.oid::int8, nspname AS schema, relname AS name, relkind = 'p' AS is_partitioned, lineage::int8[],
            ARRAY(SELECT inhparent::int8 FROM pg_inherits WHERE inhrelid = c.oid AND NOT relispartition) AS parents,
            relpersistence = 'p' AND relkind <> 'f' AS is_logged, greatest(reltuples, 0) AS estimated_rows,
            relnatts AS last_number, attributes.*, coalesce(NOT k.indimmediate, false) AS is_key_deferrable,
            CASE relreplident WHEN 'd' THEN 'DEFAULT' WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING'
                ELSE 'USING INDEX "' || (SELECT relname FROM pg_class WHERE oid = i.indexrelid) || '"' END AS identity,
            (SELECT json_object_agg('USING INDEX "' || whole.relname || '"', 'USING INDEX "' || part.relname || '"')
                FROM pg_index own JOIN pg_class part ON part.oid = own.indexrelid
                CROSS JOIN pg_partition_ancestors(own.indexrelid) a JOIN pg_class whole ON whole.oid = a.relid
                WHERE c.relispartition AND own.indrelid = c.oid AND own.indisunique
            ) AS inherited_identities,
            p.pubname IS NOT NULL AS is_published, r.prrelid IS NOT NULL AS is_listed,
            (SELECT min(oid::int8) FROM (
                SELECT oid FROM pg_publication_rel WHERE prpubid = publication.oid AND prrelid = ANY(lineage)
                UNION ALL SELECT publication.oid WHERE puballtables {schemas}
            ) entries) AS membership,
            to_jsonb(p) -> 'rowfilter' AS row_filter,
            CASE WHEN to_jsonb(r) ->> 'prattrs' IS NOT NULL THEN to_jsonb(p) -> 'attnames' END AS column_list,
            relfilenode::int8 AS file, relpages = 0 AND pg_stat_get_tuples_inserted(c.oid) = 0 AS is_unused,
            (SELECT coalesce(sum(xmin::text::int8), 0) FROM pg_inherits WHERE inhrelid = ANY(lineage)
                AND relispartition) AS attachment_version,
            EXISTS (
                SELECT FROM pg_type t JOIN pg_depend d ON classid = 'pg_type'::regclass AND objid = t.oid
                LEFT JOIN pg_inherits h ON inhrelid = c.oid AND relispartition
                WHERE t.oid = reltype AND deptype = 'i' AND (
                    NOT (t.xmin = d.xmin AND t.cmin = d.cmin) OR NOT h.xmin = d.xmin
                    OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND xmin = h.xmin AND cmin = h.cmin)
                )
            ) AS has_moved
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN pg_publication publication ON publication.pubname = {publication}
        LEFT JOIN published p ON schemaname = nspname AND tablename = relname
        LEFT JOIN pg_publication_rel r ON r.prrelid = c.oid AND r.prpubid = publication.oid
        LEFT JOIN LATERAL ({key}) k ON true
        LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
            AND (relreplident = 'd' AND i.indisprimary OR relreplident = 'i' AND i.indisreplident)
        CROSS JOIN LATERAL (
            SELECT c.oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid) WHERE relid <> c.oid) AS lineage
            OFFSET 0
        ) ancestors
        CROSS JOIN LATERAL (
            SELECT coalesce(array_agg(attname ORDER BY attnum), '{{}}') AS columns,
                coalesce(array_agg(attnum ORDER BY attnum), '{{}}') AS column_numbers,
                coalesce(json_agg(json_build_array(atttypid::int8, atttypmod, xmin::text) ORDER BY attnum), '[]') kinds,
                coalesce(array_agg(attname) FILTER (WHERE atthasmissing OR atthasdef), '{{}}') AS filled_columns,
                coalesce(array_agg(attname) FILTER (WHERE attgenerated = 's'), '{{}}') AS stored_columns,
                coalesce(array_agg(attname) FILTER (WHERE attgenerated = 'v'), '{{}}') AS virtual_columns,
                coalesce(array_agg(attname ORDER BY array_position(k.columns, attnum))
                    FILTER (WHERE attnum = ANY(k.columns)), '{{}}') AS key,
                coalesce(bool_or(attnum = ANY(k.columns) AND NOT attnotnull), false) AS is_key_nullable,
                coalesce(array_agg(attname) FILTER (
                    WHERE relreplident = 'f' OR attnum = ANY((i.indkey::int2[])[0:i.indnkeyatts - 1])
                ), '{{}}') AS identity_columns,
                coalesce(sum(xmin::text::int8), 0) AS columns_version
            FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        ) attributes
        WHERE (relkind IN ('r', 'p') OR relkind = 'f' AND relispartition)
            AND nspname !~ '^(pg_|information_schema$)' AND relname <> 'spatial_ref_sys'
        ORDER BY nspname, relname"#
    )
}

/// Lists the first few tables for a message.
pub(super) fn names<'a>(tables: impl IntoIterator<Item = &'a TableRow>) -> String {
    status::list(tables.into_iter().map(TableRow::qualified))
}

/// Returns the qualified names of the tables' columns.
pub(super) fn columns<'a>(tables: impl Iterator<Item = &'a TableRow>) -> Vec<String> {
    tables.flat_map(|table| table.columns.iter().map(|column| format!("{}.{column}", table.qualified()))).collect()
}

/// Returns a query for the `columns` of a table's key. The key is the primary key, or else the index of the replica
/// identity, or else the first unique index without generated columns, which the stream may omit.
pub(super) fn key_index(table: &str) -> String {
    format!(
        "SELECT (indkey::int2[])[0:indnkeyatts - 1] AS columns, indimmediate FROM pg_index
        WHERE indrelid = {table} AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
        AND (indisprimary OR indisreplident OR NOT EXISTS (
            SELECT FROM pg_attribute
            WHERE attrelid = indrelid AND attnum = ANY((indkey::int2[])[0:indnkeyatts - 1]) AND attgenerated <> ''
        ))
        ORDER BY indisprimary DESC, indisreplident DESC, indexrelid::regclass::text LIMIT 1"
    )
}
