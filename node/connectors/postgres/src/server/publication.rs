//! Creates and extends the publication.
//!
//! The server rejects updates and deletes on a published table without a replica identity. To keep applications
//! working, the connector never publishes such a table. It removes no table, because others may read the publication.

use std::collections::BTreeSet;

use serde::Deserialize;
use tidelog_postgres_client::{Connection, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::session::{execute, select};
use super::tables::{self, TableRow};
use crate::settings::{Patterns, PublicationMode, Settings};

/// The comment on a publication that the connector may extend by default.
const COMMENT: &str = "Managed by tidelog";
const NO_TABLES: &str = "no table matches the filters: table.include.list takes SCHEMA.TABLE patterns";
/// A waiting ALTER TABLE blocks the application's queries.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '10s'";

#[derive(Deserialize)]
struct Existing {
    has_all_tables: bool,
    comment: Option<String>,
}

pub(super) fn prepare(connection: &mut Connection, settings: &Settings, keeps_slot: bool) -> Result<()> {
    set_identities(connection, settings)?;
    let (name, mode) = (quote_identifier(&settings.publication.name), settings.publication.mode);
    let sql = format!(
        "SELECT puballtables AS has_all_tables, obj_description(oid, 'pg_publication') AS comment
        FROM pg_publication WHERE pubname = {}",
        quote_literal(&settings.publication.name)
    );
    let existing: Option<Existing> = select(connection, &sql)?.pop();
    let all = tables::list(connection, settings)?;
    let mut added = tables::unpublished(&all, settings);
    added.retain(|table| !table.is_listed);
    let list = added.iter().map(|table| table.sql()).collect::<Vec<_>>().join(", ");
    let options = format!("WITH (publish_via_partition_root = {})", settings.publication.is_via_root);
    let missing = |hint: &str| Err(Error::config(format!("publication {name} does not exist: {hint}")));
    let statement = match (existing, mode) {
        (Some(Existing { has_all_tables, comment }), _) => {
            let is_managed = mode.map_or(comment.as_deref() == Some(COMMENT), |mode| mode == PublicationMode::Filtered);
            if !is_managed || has_all_tables || added.is_empty() {
                return Ok(());
            }
            format!("ALTER PUBLICATION {name} ADD TABLE {list}")
        }
        (None, Some(PublicationMode::Disabled)) => return missing("create it, or change publication.autocreate.mode"),
        (None, _) if keeps_slot => {
            return missing("a slot cannot read a newer publication. Correct publication.name, or drop the slot");
        }
        (None, Some(PublicationMode::NoTables)) => {
            added.clear();
            format!("CREATE PUBLICATION {name} {options}")
        }
        (None, Some(PublicationMode::AllTables)) => {
            added = all.iter().filter(|table| table.is_logged).collect();
            format!("CREATE PUBLICATION {name} FOR ALL TABLES {options}")
        }
        (None, _) if added.is_empty() => {
            return Err(Error::config(NO_TABLES));
        }
        (None, _) => format!(
            "CREATE PUBLICATION {name} FOR TABLE {list} {options}; COMMENT ON PUBLICATION {name} IS '{COMMENT}'"
        ),
    };
    check_identities(&all, &added)?;
    execute(connection, &format!("{LOCK_TIMEOUT}; {statement}"), &format!("cannot set up publication {name}"))?;
    tidelog_sdk::info(statement);
    Ok(())
}

fn check_identities(all: &[TableRow], added: &[&TableRow]) -> Result<()> {
    let added: BTreeSet<u32> = added.iter().map(|table| table.oid).collect();
    let is_added = |table: &TableRow| table.lineage.iter().any(|oid| added.contains(oid));
    let keyless: Vec<_> =
        all.iter().filter(|table| table.is_logged && !table.has_identity && is_added(table)).collect();
    if keyless.is_empty() {
        return Ok(());
    }
    Err(Error::config(format!(
        "publishing {} would make UPDATE and DELETE fail there: add a primary key, set REPLICA IDENTITY FULL, or \
         publish only other tables",
        tables::names(&keyless)
    )))
}

fn set_identities(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let rules = &settings.publication.identities;
    if rules.is_empty() {
        return Ok(());
    }
    for table in tables::list(connection, settings)?.iter().filter(|table| table.is_wanted(settings)) {
        let name = table.qualified();
        if let Some(identity) = Patterns::select(rules, &name).next().transpose()?
            && table.identity.as_ref() != Some(identity)
        {
            let sql = format!("{LOCK_TIMEOUT}; ALTER TABLE {} REPLICA IDENTITY {identity}", table.sql());
            execute(connection, &sql, &format!("cannot set the replica identity of {name}"))?;
        }
    }
    Ok(())
}

/// Returns a warning about the selected tables whose changes do not arrive, or an empty text.
pub(super) fn warning(connection: &mut Connection, settings: &Settings) -> Result<String> {
    let all = tables::list(connection, settings)?;
    if !all.iter().any(|table| table.is_wanted(settings)) {
        return Ok(NO_TABLES.to_owned());
    }
    let missing = tables::unpublished(&all, settings);
    let mut warnings = Vec::new();
    if !missing.is_empty() {
        let has_partitions = missing.iter().any(|table| table.is_partitioned || table.lineage.len() > 1);
        let hint = if has_partitions { ", and check its publish_via_partition_root" } else { "" };
        let (names, publication) = (tables::names(&missing), &settings.publication.name);
        warnings.push(format!("not capturing {names}: add the tables to publication {publication}{hint}"));
    }
    let unlogged: Vec<_> = all.iter().filter(|table| !table.is_logged && table.is_wanted(settings)).collect();
    if !unlogged.is_empty() {
        let names = tables::names(&unlogged);
        warnings
            .push(format!("not capturing the unlogged tables {names}: use ALTER TABLE SET LOGGED, or exclude them"));
    }
    Ok(warnings.join("; "))
}
