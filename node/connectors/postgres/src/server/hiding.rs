//! Stops the task before it writes data that its settings were meant to keep out of the topics.
//!
//! Patterns match names, so a typing error or a rename would expose a column. Every survey must pass [`check`] before
//! any row is read under its names.

use tidelog_connectors_common::near_miss::is_near;
use tidelog_sdk::{Error, Result};

use super::coverage::hash;
use super::tables::{self, Survey, TableRow};
use crate::pgoutput::Relation;
use crate::settings::{OPTIONAL, Patterns, Settings};
use crate::state::{HiddenColumns, State};

/// Also notes in `state` which columns are hidden.
pub(super) fn check(survey: &Survey, settings: &Settings, state: &mut State) -> Result<()> {
    check_excluded_tables(survey, settings)?;
    if !settings.format.hides_columns() {
        state.hidden = None;
        return Ok(());
    }
    let columns = tables::columns(survey.tables.iter());
    let mut rules = settings.optional_patterns.join(",");
    for patterns in settings.format.hiding_patterns() {
        if let Some(pattern) = unmatched(patterns, &columns, settings)?.first() {
            return Err(Error::config(format!(
                "{pattern} in {} matches no SCHEMA.TABLE.COLUMN, so a misspelled or renamed column could be written: \
                 correct the pattern, or add it to {OPTIONAL} if the column need not exist",
                patterns.setting()
            )));
        }
        rules = format!("{rules}\n{}", patterns.texts().join(","));
    }
    let rules = hash(&rules);
    // A pattern such as `.*\.ssn` may still match in other tables. With new patterns, the user has decided anew.
    if let Some(before) = state.hidden.as_ref().filter(|before| before.rules == rules) {
        check_still_hidden(survey, settings, before)?;
    }
    let mut hidden = HiddenColumns { rules, columns: Vec::new() };
    for table in survey.readable(settings) {
        let (name, relatives) = (table.qualified(), survey.relatives(table));
        for (column, number) in table.columns.iter().zip(&table.column_numbers) {
            if settings.format.withholds(&name, &relatives, column)? {
                hidden.columns.push((table.oid, *number));
            }
        }
    }
    state.hidden = Some(hidden);
    Ok(())
}

/// Returns whether [`check`] must see a newer survey before the changes of `relation` are read.
pub(super) fn needs_survey(survey: &Survey, settings: &Settings, relation: &Relation) -> bool {
    let has_names = |table: &TableRow| {
        // The stream may omit columns, but keeps their order.
        let mut known = table.columns.iter();
        (&table.schema, &table.name) == (&relation.schema, &relation.name)
            && relation.columns.iter().all(|column| known.any(|name| *name == column.name))
    };
    (settings.format.hides_columns() || !settings.tables.exclude.is_empty())
        && !survey.table(relation.oid).is_some_and(has_names)
}

fn check_still_hidden(survey: &Survey, settings: &Settings, before: &HiddenColumns) -> Result<()> {
    for (oid, number) in &before.columns {
        let Some(table) = survey.table(*oid).filter(|table| table.is_captured) else { continue };
        let Some(index) = table.column_numbers.iter().position(|other| other == number) else { continue };
        let (name, column) = (table.qualified(), &table.columns[index]);
        if !settings.format.withholds(&name, &survey.relatives(table), column)? {
            return Err(Error::config(format!(
                "{name}.{column} was excluded or masked under its former name: add the new name to the patterns"
            )));
        }
    }
    Ok(())
}

/// Lists often exclude tables that only some databases have, so such a pattern needs a captured table that it may mean.
fn check_excluded_tables(survey: &Survey, settings: &Settings) -> Result<()> {
    let captured = || survey.tables.iter().filter(|table| table.is_captured);
    let refuse = |patterns: &Patterns, pattern: &str, table: &TableRow| -> Result<()> {
        Err(Error::config(format!(
            "{pattern} in {} matches nothing, but may be meant for {}: correct the pattern, or add it to {OPTIONAL}",
            patterns.setting(),
            table.qualified()
        )))
    };
    let schemas: Vec<String> = survey.tables.iter().map(|table| table.schema.clone()).collect();
    for pattern in unmatched(&settings.schemas.exclude, &schemas, settings)? {
        if let Some(table) = captured().find(|table| is_near(&pattern, &table.schema)) {
            return refuse(&settings.schemas.exclude, &pattern, table);
        }
    }
    let names: Vec<String> = survey.tables.iter().map(TableRow::qualified).collect();
    for pattern in unmatched(&settings.tables.exclude, &names, settings)? {
        let alone = Patterns::compile(&pattern).map_err(Error::config)?;
        for table in captured() {
            if table.has_moved || alone.matches(&table.name)? || is_near(&pattern, &table.qualified()) {
                return refuse(&settings.tables.exclude, &pattern, table);
            }
        }
    }
    Ok(())
}

/// Returns the patterns that match none of the names, and are not optional.
fn unmatched(patterns: &Patterns, names: &[String], settings: &Settings) -> Result<Vec<String>> {
    let mut unmatched = patterns.unmatched(names)?;
    unmatched.retain(|pattern| !settings.optional_patterns.contains(pattern));
    Ok(unmatched)
}
