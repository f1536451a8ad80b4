//! Finds the tables whose rows have changed or gone without events, and requests the snapshots that repair the topics.

use std::collections::BTreeMap;

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, ErrorClass, Result};

use super::coverage::{Differences, hash};
use super::session::{now_nanos, scalar};
use super::tables::{Survey, TableRow};
use crate::settings::{REREAD, Settings};
use crate::shapes::{Alteration, Column, Shape};
use crate::state::{Request, State};

/// Limits the size of each offset.
const DEPARTED_MAX: usize = 500;
/// The object ids of `text` and `varchar`, whose records are alike for any length.
const TEXT_TYPES: [u32; 2] = [25, 1043];

/// Why a table must be read again.
pub(super) struct Need<'a> {
    table: &'a TableRow,
    /// Whether its topic may have rows that no longer exist.
    truncates: bool,
    cause: String,
    /// As in [`Request`].
    truncation: Option<u32>,
}

/// Replaces the shapes in `state`, and returns the tables whose values have changed since.
pub(super) fn update_shapes<'a>(survey: &'a Survey, settings: &Settings, state: &mut State) -> Result<Vec<Need<'a>>> {
    let mut leaves: BTreeMap<u32, Vec<&TableRow>> = BTreeMap::new();
    for leaf in survey.published_leaves() {
        if let Some(target) = survey.captured_as(leaf) {
            leaves.entry(target.oid).or_default().push(leaf);
        }
    }
    let earlier = std::mem::take(&mut state.shapes);
    let mut needs = Vec::new();
    for table in survey.readable(settings) {
        let leaves = leaves.remove(&table.oid).unwrap_or_default();
        let mut shape = shape(survey, table, &leaves, settings)?;
        if let Some(before) = earlier.iter().find(|shape| shape.oid == table.oid) {
            let filled: Vec<&String> = leaves.iter().chain([&table]).flat_map(|it| &it.filled_columns).collect();
            // A first snapshot that has not reached the table will have its current rows and key.
            let is_unread = state.first.iter().any(|it| it.oid == table.oid && it.position.is_none());
            // A migration may create a table, and then its key.
            let is_unused = before.key == 0 && leaves.iter().all(|leaf| leaf.is_unused);
            if let Some(alteration) = shape.compare(before, &filled)
                && !is_unread
                && !is_unused
            {
                needs.extend(need(survey, settings, table, alteration)?);
            }
            shape.inherit(before);
        }
        state.shapes.push(shape);
    }
    Ok(needs)
}

fn shape(survey: &Survey, table: &TableRow, leaves: &[&TableRow], settings: &Settings) -> Result<Shape> {
    let key = table.record_key(settings)?;
    let mut shape = Shape { oid: table.oid, last_number: table.last_number, ..Shape::default() };
    for (index, name) in table.columns.iter().enumerate() {
        let (type_oid, modifier, version) = &table.column_versions[index];
        if key.contains(&name) {
            shape.key = shape.key.wrapping_add(hash(name));
            shape.key_version = shape.key_version.wrapping_add(hash(version));
        }
        let mut label_history: Vec<u32> = Vec::new();
        for label in survey.enums.iter().filter(|it| it.oid == *type_oid).flat_map(|it| &it.labels) {
            label_history.push(hash(&format!("{} {label}", label_history.last().unwrap_or(&0))));
        }
        shape.columns.push(Column {
            number: table.column_numbers[index],
            name: name.clone(),
            kind: if TEXT_TYPES.contains(type_oid) { 0 } else { hash(&format!("{type_oid} {modifier}")) as u16 },
            version: hash(version) as u16,
            labels: label_history.last().copied(),
            label_history,
            former_names: Vec::new(),
        });
    }
    shape.files = leaves.iter().fold(0, |sum, leaf| sum.wrapping_add(leaf.file));
    Ok(shape)
}

fn need<'a>(
    survey: &Survey,
    settings: &Settings,
    table: &'a TableRow,
    alteration: Alteration<'_>,
) -> Result<Option<Need<'a>>> {
    let name = table.qualified();
    let cause = format!("a schema change has altered the rows of {name} without events");
    let key = table.record_key(settings)?;
    match alteration {
        Alteration::KeyColumns if settings.snapshot.rereads => Err(Error::config(format!(
            "the key of {name} has other columns or names now, so its topic would keep rows under old keys: restore \
             the key, or reset the connector's offsets for a new snapshot. {REREAD}=false continues with the new key"
        ))),
        Alteration::KeyColumns => Ok(None),
        Alteration::Keys => Ok(Some(Need { table, truncates: true, cause, truncation: None })),
        // Another column has taken the name of one in the key, or that one has other labels or another encoding.
        Alteration::Values(columns) if key.iter().any(|it| columns.contains(&it.as_str())) => {
            Ok(Some(Need { table, truncates: true, cause, truncation: None }))
        }
        Alteration::Values(columns) => {
            let relatives = survey.relatives(table);
            let mut is_sent = columns.is_empty();
            for column in columns {
                let is_listed = table.column_list.as_ref().is_none_or(|list| list.iter().any(|it| it == column));
                is_sent |= is_listed && settings.format.sends(&name, &relatives, column)?;
            }
            Ok(is_sent.then_some(Need { table, truncates: !table.has_ordering_key(), cause, truncation: None }))
        }
    }
}

/// Returns the tables that have lost rows, or that were altered while no shape was stored. Call it before
/// [`update_shapes`].
pub(super) fn losses<'a>(
    connection: &mut Connection,
    survey: &'a Survey,
    settings: &Settings,
    differences: &Differences<'a>,
    state: &mut State,
) -> Result<Vec<Need<'a>>> {
    let mut needs: Vec<Need<'a>> = Vec::new();
    for &(leaf, table, is_altered) in &differences.rewritten {
        let name = table.qualified();
        // The stream has the truncation of a table, but not that of a single partition.
        if leaf.oid != table.oid && !has_kept_rows(connection, leaf, is_altered)? {
            let sql = format!("SELECT xmin {} ORDER BY age(xmin) DESC LIMIT 1", own_classes(leaf.oid));
            let truncation = scalar(connection, &sql)?.and_then(|xid| xid.parse().ok());
            if !needs.iter().any(|need| need.table.oid == table.oid && need.truncates && need.truncation == truncation)
            {
                needs.push(Need { table, truncates: true, cause: truncated_partition(table), truncation });
            }
        } else if is_altered && state.shapes.iter().all(|shape| shape.oid != table.oid) {
            let cause = format!("ALTER TABLE may have changed the rows of {name} without events");
            needs.push(Need { table, truncates: !table.has_ordering_key(), cause, truncation: None });
        }
    }
    state.departed.extend(&differences.departed);
    state.departed.sort_unstable();
    state.departed.dedup();
    for table in survey.readable(settings) {
        let name = table.qualified();
        if let Ok(index) = state.departed.binary_search(&hash(&name)) {
            state.departed.remove(index);
            let cause = format!("{name} was replaced, has lost a partition, or has not been captured for some time");
            needs.push(Need { table, truncates: true, cause, truncation: None });
        }
    }
    state.departed.truncate(DEPARTED_MAX);
    Ok(needs)
}

/// Selects the catalog's rows of a table and its indexes. The oldest is from the transaction that gave them new files.
fn own_classes(oid: u32) -> String {
    format!("FROM pg_class WHERE oid = {oid} OR oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = {oid})")
}

pub(super) fn truncated_partition(table: &TableRow) -> String {
    format!("a partition of {} was truncated", table.qualified())
}

/// Returns the error for a table that must be read again, and may not be.
pub(super) fn refusal(cause: &str) -> Error {
    Error::config(format!(
        "{cause}, and the settings allow no snapshot of it: set snapshot.mode=initial and keep the table in \
         snapshot.include.collection.list, or set {REREAD}=false to accept a topic that differs"
    ))
}

/// Returns whether a partition got its new file from a rewrite, and not from `TRUNCATE`. VACUUM FULL and CLUSTER keep
/// the transaction ids of rows, and ALTER TABLE gives them its own. If in doubt, rows count as gone.
fn has_kept_rows(connection: &mut Connection, leaf: &TableRow, is_altered: bool) -> Result<bool> {
    let oid = leaf.oid;
    let sql = format!(
        "SET LOCAL lock_timeout = '200ms';
        SELECT coalesce((SELECT age(xmin) FROM {} LIMIT 1) {} (SELECT max(age(xmin)) {}),
            (SELECT reltuples = 0 AND pg_stat_get_tuples_inserted(oid) = 0 FROM pg_class WHERE oid = {oid}))",
        leaf.sql(),
        if is_altered { ">=" } else { ">" },
        own_classes(oid)
    );
    match scalar(connection, &sql) {
        Err(error) if error.class() != ErrorClass::Retriable => Ok(false),
        result => Ok(result?.as_deref() == Some("t")),
    }
}

impl Need<'_> {
    /// Requests the snapshot. Fails if the settings rule it out.
    pub(super) fn request(self, survey: &Survey, settings: &Settings, state: &mut State) -> Result<()> {
        let Self { table, truncates, cause, mut truncation } = self;
        if !settings.snapshot.rereads {
            status::report(format!("{cause}, so its topic may differ from it: see {REREAD}"));
            return Ok(());
        }
        if truncates && settings.format.skips("t") {
            status::report(format!("{cause}, so its topic may keep rows that no longer exist: see skipped.operations"));
            return Ok(());
        }
        // The patterns that hide a table's columns may not match its new name, so only a signal reads it.
        let is_held = state.requests.iter().any(|other| other.oid == table.oid && other.needs_signal);
        if is_held && settings.snapshot.allows(&table.qualified())? {
            status::report(format!("{cause}, so its topic may differ from it"));
            return Ok(());
        }
        let oid = table.oid;
        let is_replaced = |other: &Request| {
            (other.is_automatic() || other.is_new)
                && survey.table(other.oid).is_some_and(|it| it.lineage.contains(&oid))
        };
        // A truncate in the stream would not do the work of the requests that this one replaces.
        if state.requests.iter().any(is_replaced) {
            truncation = None;
        }
        if truncation.is_none() {
            if !settings.snapshot.allows(&table.qualified())? {
                return Err(refusal(&cause));
            }
            tidelog_sdk::info(format!("{cause}: reading the table again"));
        }
        let made_at = now_nanos();
        if truncates {
            state.requests.retain(|other| !is_replaced(other));
            state.requests.push(Request { truncation, made_at, ..Request::replacement(oid) });
            return Ok(());
        }
        state.requests.retain(|other| other.oid != oid || !other.is_reread);
        match state.requests.iter_mut().find(|other| other.oid == oid && other.is_exact && other.position.is_none()) {
            Some(unstarted) => unstarted.truncation = None,
            None => state.requests.push(Request { oid, is_reread: true, made_at, ..Request::default() }),
        }
        Ok(())
    }
}
