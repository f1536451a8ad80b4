//! Finds the entries of settings that match nothing, as after a typing error or a rename.

use tidelog_connectors_common::status;
use tidelog_sdk::Result;

use crate::server::tables::{Survey, TableRow, columns};
use crate::settings::{Patterns, Settings};

pub(super) fn unmatched(survey: &Survey, settings: &Settings, captured: &[&TableRow]) -> Result<Vec<String>> {
    let format = &settings.format;
    let schemas: Vec<String> = survey.tables.iter().map(|table| table.schema.clone()).collect();
    let tables: Vec<String> = survey.tables.iter().map(TableRow::qualified).collect();
    let selected: Vec<String> =
        survey.tables.iter().filter(|it| it.is_wanted(settings)).map(TableRow::qualified).collect();
    let sent: Vec<String> = captured.iter().map(|table| table.qualified()).collect();
    let mut findings = Vec::new();
    let mut check = |patterns: &Patterns, names: &[String], subject: &str| -> Result<()> {
        let unmatched = status::list(patterns.unmatched(names)?);
        if !unmatched.is_empty() {
            findings.push(format!("{unmatched} in {} matches no {subject}", patterns.setting()));
        }
        Ok(())
    };
    check(&settings.schemas.include, &schemas, "schema that has tables")?;
    check(&settings.schemas.exclude, &schemas, "schema that has tables")?;
    check(&settings.tables.include, &selected, "SCHEMA.TABLE of the selected schemas")?;
    check(&settings.tables.exclude, &tables, "SCHEMA.TABLE")?;
    check(&settings.snapshot.tables, &sent, "captured SCHEMA.TABLE")?;
    for (patterns, _) in &settings.publication.identities {
        check(patterns, &tables, "SCHEMA.TABLE")?;
    }
    if !format.columns.include.is_empty() {
        check(&format.columns.include, &columns(captured.iter().copied()), "captured SCHEMA.TABLE.COLUMN")?;
    }
    for (table_patterns, column_patterns) in &format.key_columns {
        check(table_patterns, &sent, "captured SCHEMA.TABLE")?;
        for table in captured {
            if table_patterns.matches(&table.qualified())? {
                check(column_patterns, &table.columns, &format!("column of {}", table.qualified()))?;
            }
        }
    }
    for table in settings.snapshot.queries.keys().filter(|table| !sent.contains(table)) {
        findings.push(format!("{table} in snapshot.select.statement.overrides is no captured SCHEMA.TABLE"));
    }
    if let Some(table) = settings.signal_table.as_ref().filter(|table| !tables.contains(table)) {
        findings.push(format!("{table} in signal.data.collection is no SCHEMA.TABLE"));
    }
    Ok(findings)
}
