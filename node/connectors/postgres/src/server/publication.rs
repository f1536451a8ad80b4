//! Creates the publication, and keeps it in line with the selected tables.
//!
//! The server rejects updates and deletes on a published table without a usable replica identity. To keep applications
//! working, the connector never publishes such a table, and takes one that loses its identity out of its own
//! publication. It removes no other table, because others may read the publication.

use std::collections::BTreeSet;

use tidelog_postgres_client::{Connection, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::session::execute;
use super::tables::{self, COMMENT, FULL, Survey, TableRow};
use crate::settings::{Patterns, PublicationMode, Settings};

pub(super) const NO_TABLES: &str = "no table matches the filters: table.include.list takes SCHEMA.TABLE patterns";
/// The first version that can publish generated columns, and that requires those of a replica identity.
const GENERATED_VERSION: u32 = 18;
const ADD_TABLE: &str = "ADD TABLE";
const GENERATED_OPTION: &str = "publish_generated_columns = stored";

/// A statement that changes the database.
pub(super) struct Repair {
    statement: String,
    /// A table whose deletes must still be allowed afterwards.
    altered: Option<String>,
}

impl Repair {
    pub(super) fn statement(&self) -> &str {
        &self.statement
    }

    pub(super) fn adds_table(&self) -> bool {
        self.statement.contains(ADD_TABLE)
    }

    pub(super) fn run(&self, connection: &mut Connection) -> Result<()> {
        let sql = match &self.altered {
            // The application's queries wait behind a waiting ALTER TABLE. EXPLAIN makes the server check the identity
            // against all publications, and its error undoes the change.
            Some(table) => {
                let explain = quote_literal(&format!("EXPLAIN DELETE FROM {table}"));
                let check = format!("BEGIN EXECUTE {explain}; EXCEPTION WHEN insufficient_privilege THEN NULL; END");
                format!("SET LOCAL lock_timeout = '200ms'; {}; DO {}", self.statement, quote_literal(&check))
            }
            // This waits only for schema changes and for autovacuum, which yields after a second.
            None => format!("SET LOCAL lock_timeout = '2s'; {}", self.statement),
        };
        execute(connection, &sql, &format!("cannot run {:.200}", self.statement))?;
        tidelog_sdk::info(&self.statement);
        Ok(())
    }
}

/// Creates the publication if it is missing. On the `is_first` start, fails unless all selected tables can be captured.
pub(super) fn prepare(
    connection: &mut Connection,
    settings: &Settings,
    keeps_slot: bool,
    is_first: bool,
) -> Result<Survey> {
    let mut survey = Survey::read(connection, settings)?;
    if survey.publication.is_some() && !is_first {
        return Ok(survey);
    }
    let mut run = |connection: &mut Connection, repair: &Repair| repair.run(connection).map(|()| true);
    survey = repair(connection, settings, survey, &mut run)?;
    if survey.publication.is_none() {
        create(&survey, settings, keeps_slot)?.run(connection)?;
        return Survey::read(connection, settings);
    }
    if may_extend(&survey, settings) {
        refuse(&survey, settings, &additions(&survey, settings), survey.has_generated_columns())?;
    }
    let streamed = survey.tables.iter().filter(|table| table.is_published);
    check_keys(streamed, settings, survey.has_generated_columns())?;
    Ok(survey)
}

/// Passes each change that the database needs to `run`, which returns whether it has made it. Returns the new survey.
pub(super) fn repair(
    connection: &mut Connection,
    settings: &Settings,
    mut survey: Survey,
    run: &mut dyn FnMut(&mut Connection, &Repair) -> Result<bool>,
) -> Result<Survey> {
    for step in [publish_generated_columns, set_identities, set_tables] {
        let mut has_changed = false;
        for repair in step(&survey, settings)? {
            has_changed |= run(connection, &repair)?;
        }
        if has_changed {
            survey = Survey::read(connection, settings)?;
        }
    }
    Ok(survey)
}

fn create(survey: &Survey, settings: &Settings, keeps_slot: bool) -> Result<Repair> {
    let name = quote_identifier(&settings.publication.name);
    let has_generated = survey.server_version >= GENERATED_VERSION;
    let generated = if has_generated { format!(", {GENERATED_OPTION}") } else { String::new() };
    let options = format!("WITH (publish_via_partition_root = {}{generated})", settings.publication.is_via_root);
    let missing = |hint: &str| Err(Error::config(format!("publication {name} does not exist: {hint}")));
    let mut added = additions(survey, settings);
    let statement = match settings.publication.mode {
        Some(PublicationMode::Disabled) => return missing("create it, or change publication.autocreate.mode"),
        _ if keeps_slot => {
            return missing("a slot cannot read a newer publication. Correct publication.name, or drop the slot");
        }
        Some(PublicationMode::NoTables) => {
            added.clear();
            format!("CREATE PUBLICATION {name} {options}")
        }
        Some(PublicationMode::AllTables) => {
            added = survey.tables.iter().filter(|table| table.is_logged).collect();
            format!("CREATE PUBLICATION {name} FOR ALL TABLES {options}")
        }
        _ if added.is_empty() => return Err(Error::config(NO_TABLES)),
        _ => format!(
            "CREATE PUBLICATION {name} FOR TABLE {} {options}; COMMENT ON PUBLICATION {name} IS '{COMMENT}'",
            sql_list(&added)
        ),
    };
    refuse(survey, settings, &added, has_generated)?;
    Ok(Repair { statement, altered: None })
}

fn alter(settings: &Settings, action: &str) -> Repair {
    let statement = format!("ALTER PUBLICATION {} {action}", quote_identifier(&settings.publication.name));
    Repair { statement, altered: None }
}

fn is_own(survey: &Survey, settings: &Settings) -> bool {
    may_extend(survey, settings) && survey.publication.as_ref().is_some_and(|publication| publication.is_own)
}

pub(super) fn may_extend(survey: &Survey, settings: &Settings) -> bool {
    let Some(publication) = &survey.publication else { return false };
    let is_managed = settings.publication.mode.map_or(publication.is_own, |mode| mode == PublicationMode::Filtered);
    is_managed && !publication.has_all_tables
}

fn additions<'a>(survey: &'a Survey, settings: &Settings) -> Vec<&'a TableRow> {
    survey.unpublished(settings).into_iter().filter(|table| !table.is_listed).collect()
}

fn sql_list(tables: &[&TableRow]) -> String {
    tables.iter().map(|table| table.sql()).collect::<Vec<_>>().join(", ")
}

fn publish_generated_columns(survey: &Survey, settings: &Settings) -> Result<Vec<Repair>> {
    let needs_them =
        |table: &TableRow| !table.stored_columns.is_empty() && (table.is_published || table.is_wanted(settings));
    let is_possible = survey.server_version >= GENERATED_VERSION && is_own(survey, settings);
    if is_possible && !survey.has_generated_columns() && survey.tables.iter().any(needs_them) {
        return Ok(vec![alter(settings, &format!("SET ({GENERATED_OPTION})"))]);
    }
    Ok(Vec::new())
}

/// Applies `replica.identity.autoset.values`. A new partition is published at once but does not inherit `REPLICA
/// IDENTITY FULL`, so it gets that from its ancestor if it has no key.
fn set_identities(survey: &Survey, settings: &Settings) -> Result<Vec<Repair>> {
    let mut repairs = Vec::new();
    for table in &survey.tables {
        let mut identity = None;
        if survey.lineage(table).any(|table| table.is_wanted(settings)) {
            identity = configured_identity(survey, settings, table)?;
        }
        let is_broken = table.identity_columns.is_empty() && !table.is_partitioned && table.is_logged;
        if identity.is_none()
            && is_broken
            && may_extend(survey, settings)
            && survey.published_as(table).is_some()
            && survey.lineage(table).any(|it| it.is_wanted(settings) && it.has_full_identity())
        {
            identity = Some(FULL.to_owned());
        }
        if let Some(identity) = identity.filter(|identity| table.identity.as_ref() != Some(identity)) {
            let statement = format!("ALTER TABLE {} REPLICA IDENTITY {identity}", table.sql());
            let altered = format!("ONLY {}.{}", quote_identifier(&table.schema), quote_identifier(&table.name));
            repairs.push(Repair { statement, altered: Some(altered) });
        }
    }
    Ok(repairs)
}

/// Returns the identity that the settings give to a table, or else to its nearest ancestor, because the server logs by
/// the identity of each partition. An ancestor's rule never makes a partition log less.
fn configured_identity(survey: &Survey, settings: &Settings, table: &TableRow) -> Result<Option<String>> {
    for holder in table.lineage.iter().filter_map(|oid| survey.table(*oid)) {
        let name = holder.qualified();
        let Some(rule) = Patterns::select(&settings.publication.identities, &name).next().transpose()? else {
            continue;
        };
        let identity = match &table.inherited_identities {
            _ if holder.oid == table.oid => Some(rule),
            _ if !table.is_logged || table.has_full_identity() => None,
            _ if rule == FULL => Some(rule),
            identities => identities.as_ref().and_then(|it| it.get(rule)),
        };
        return Ok(identity.cloned());
    }
    Ok(None)
}

/// Each table has its own statement, so that one which the role does not own keeps no other table out.
fn set_tables(survey: &Survey, settings: &Settings) -> Result<Vec<Repair>> {
    let mut repairs = Vec::new();
    if is_own(survey, settings) {
        for table in rejecting_updates(survey).into_iter().filter(|table| table.is_listed && table.is_published) {
            repairs.push(alter(settings, &format!("DROP TABLE {}", table.sql())));
        }
    }
    if may_extend(survey, settings) {
        let mut added = additions(survey, settings);
        added.retain(|table| refuse(survey, settings, &[table], survey.has_generated_columns()).is_ok());
        let oids: BTreeSet<u32> = added.iter().map(|table| table.oid).collect();
        for table in added.iter().filter(|table| !table.lineage.iter().skip(1).any(|oid| oids.contains(oid))) {
            repairs.push(alter(settings, &format!("{ADD_TABLE} {}", table.sql())));
        }
    }
    Ok(repairs)
}

/// Returns whether the server rejects updates and deletes on a table that holds rows, once it is published.
fn lacks_identity(survey: &Survey, table: &TableRow, has_generated: bool) -> bool {
    let is_omitted = |column| table.omits_generated(column, has_generated);
    let is_partial = survey.server_version >= GENERATED_VERSION && table.identity_columns.iter().any(is_omitted);
    is_partial || (table.identity_columns.is_empty() && !table.has_full_identity())
}

/// Returns the tables on which the publication makes updates and deletes fail.
pub(super) fn rejecting_updates(survey: &Survey) -> Vec<&TableRow> {
    let Some(publication) = survey.publication.as_ref().filter(|it| it.has_updates || it.has_deletes) else {
        return Vec::new();
    };
    survey.published_leaves().filter(|it| lacks_identity(survey, it, publication.has_generated_columns)).collect()
}

/// Fails if publishing the tables would harm the application, or if their changes would lack a part of the key.
pub(super) fn refuse(survey: &Survey, settings: &Settings, added: &[&TableRow], has_generated: bool) -> Result<()> {
    let oids: BTreeSet<u32> = added.iter().map(|table| table.oid).collect();
    let is_added = |table: &TableRow| table.lineage.iter().any(|oid| oids.contains(oid));
    let leaves = survey.tables.iter().filter(|table| table.is_logged && !table.is_partitioned && is_added(table));
    let harmed: Vec<_> = leaves.filter(|table| lacks_identity(survey, table, has_generated)).collect();
    if let Some(first) = harmed.first() {
        let names = tables::names(harmed.iter().copied());
        return Err(Error::config(format!(
            "publishing {names} would make UPDATE and DELETE fail there: {}, or publish only other tables",
            identity_hint(first)
        )));
    }
    check_keys(added.iter().copied(), settings, has_generated)
}

pub(super) fn identity_hint(table: &TableRow) -> &'static str {
    if table.identity_columns.is_empty() && table.is_key_deferrable {
        "a deferrable key cannot be the replica identity, so set REPLICA IDENTITY FULL"
    } else if table.identity_columns.is_empty() {
        "add a primary key, set REPLICA IDENTITY FULL"
    } else if table.identity_columns.iter().any(|column| table.virtual_columns.contains(column)) {
        "use a replica identity without virtual generated columns"
    } else {
        "set publish_generated_columns = stored on the publication"
    }
}

pub(super) fn check_keys<'a>(
    tables: impl Iterator<Item = &'a TableRow>,
    settings: &Settings,
    has_generated: bool,
) -> Result<()> {
    for table in tables.filter(|table| table.is_captured) {
        let name = table.qualified();
        if let Some(column) =
            table.record_key(settings)?.into_iter().find(|it| table.omits_generated(it, has_generated))
        {
            return Err(crate::events::generated_key_error(&name, column));
        }
    }
    Ok(())
}
