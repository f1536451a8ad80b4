//! Finds the reasons why the topics may not be a complete copy of the selected tables, without I/O.

mod patterns;

use std::collections::BTreeMap;

use tidelog_connectors_common::status;
use tidelog_sdk::Result;

use super::publication::{self, NO_TABLES};
use super::tables::{self, Survey, TableRow};
use crate::settings::{Settings, SnapshotMode};

/// Returns a warning for each problem, starting with those that harm the application.
pub(super) fn findings(survey: &Survey, settings: &Settings) -> Result<Vec<String>> {
    if !survey.tables.iter().any(|table| table.is_wanted(settings)) {
        return Ok(vec![NO_TABLES.to_owned()]);
    }
    let mut audit = Audit { survey, settings, captured: survey.readable(settings), findings: Vec::new() };
    if settings.snapshot.mode != SnapshotMode::InitialOnly {
        audit.check_application();
        audit.check_missing_tables();
        audit.check_publication()?;
        audit.check_stream_keys()?;
        audit.check_old_rows();
    }
    audit.check_related_tables()?;
    audit.check_topics();
    audit.check_columns()?;
    audit.findings.extend(patterns::unmatched(survey, settings, &audit.captured)?);
    Ok(audit.findings)
}

struct Audit<'a> {
    survey: &'a Survey,
    settings: &'a Settings,
    /// The tables that have topics.
    captured: Vec<&'a TableRow>,
    findings: Vec<String>,
}

impl Audit<'_> {
    /// Adds a warning about the names, if there are any.
    fn warn(&mut self, names: impl IntoIterator<Item = String>, message: impl FnOnce(String) -> String) {
        let names = status::list(names);
        if !names.is_empty() {
            self.findings.push(message(names));
        }
    }

    fn tables(&self, is_affected: impl Fn(&TableRow) -> bool) -> Vec<String> {
        self.captured.iter().filter(|table| is_affected(table)).map(|table| table.qualified()).collect()
    }

    /// Returns the qualified names of the captured tables' columns that meet a condition.
    fn columns(&self, is_affected: impl Fn(&TableRow, &String) -> Result<bool>) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for table in &self.captured {
            for column in &table.columns {
                if is_affected(table, column)? {
                    names.push(format!("{}.{column}", table.qualified()));
                }
            }
        }
        Ok(names)
    }

    fn is_sent(&self, table: &TableRow, column: &str) -> Result<bool> {
        self.settings.format.sends(&table.qualified(), &self.survey.relatives(table), column)
    }

    fn check_application(&mut self) {
        let publication = &self.settings.publication.name;
        let harmed = publication::rejecting_updates(self.survey);
        if let Some(first) = harmed.first() {
            self.findings.push(format!(
                "UPDATE and DELETE fail on {} because of publication {publication}: {}, or unpublish the tables",
                tables::names(harmed.iter().copied()),
                publication::identity_hint(first)
            ));
        }
        let is_keyless = |table: &TableRow| table.key.is_empty() || table.is_key_nullable || table.is_key_deferrable;
        let roots = self.survey.tables.iter().filter(|it| it.is_partitioned && it.is_listed && is_keyless(it));
        if self.survey.publication.as_ref().is_some_and(|it| it.has_updates || it.has_deletes) {
            self.warn(roots.map(TableRow::qualified), |names| {
                format!(
                    "UPDATE and DELETE fail on a new partition of {names} until it has a replica identity: add a \
                     primary key, or create each partition with REPLICA IDENTITY FULL"
                )
            });
        }
    }

    fn check_missing_tables(&mut self) {
        let survey = self.survey;
        let settings = self.settings;
        let missing = survey.unpublished(settings);
        if !missing.is_empty() {
            let has_partitions = missing.iter().any(|table| table.is_partitioned || table.lineage.len() > 1);
            let hint = match publication::refuse(survey, settings, &missing, survey.has_generated_columns()) {
                Err(refusal) => refusal.to_string(),
                Ok(()) => format!(
                    "add the tables to publication {}{}",
                    settings.publication.name,
                    if has_partitions { ", and check its publish_via_partition_root" } else { "" }
                ),
            };
            self.findings.push(format!("not capturing {}: {hint}", tables::names(missing)));
        }
        let is_selected = |table: &TableRow| survey.lineage(table).any(|it| it.is_wanted(settings));
        let unlogged = survey.tables.iter().filter(|table| !table.is_logged && is_selected(table));
        self.warn(unlogged.map(TableRow::qualified), |names| {
            format!("not capturing the unlogged tables {names}: use ALTER TABLE SET LOGGED, or exclude them")
        });
    }

    fn check_publication(&mut self) -> Result<()> {
        let Some(publication) = &self.survey.publication else { return Ok(()) };
        let name = &self.settings.publication.name;
        let operations = [
            ("c", "insert", publication.has_inserts),
            ("u", "update", publication.has_updates),
            ("d", "delete", publication.has_deletes),
            ("t", "truncate", publication.has_truncates),
        ];
        let skipped = &self.settings.format.skipped_operations;
        let omitted = operations.iter().filter(|(code, _, is_on)| !is_on && !skipped.iter().any(|it| it == code));
        self.warn(omitted.map(|(_, operation, _)| (*operation).to_owned()), |operations| {
            format!("publication {name} omits {operations}: change its publish option, or set skipped.operations")
        });
        self.warn(self.tables(|table| table.row_filter.is_some()), |names| {
            format!("publication {name} has only the rows of {names} that match its row filter")
        });
        let is_unlisted = |table: &TableRow, column: &String| {
            Ok(table.column_list.as_ref().is_some_and(|list| !list.contains(column))
                && (self.is_sent(table, column)? || table.record_key(self.settings)?.contains(&column)))
        };
        self.warn(self.columns(is_unlisted)?, |names| {
            format!("the column list of publication {name} omits {names}: publish the columns, or exclude them")
        });
        let is_stale = |table: &TableRow, column: &String| {
            let is_omitted = table.omits_generated(column, publication.has_generated_columns);
            Ok(is_omitted && table.column_list.is_none() && self.is_sent(table, column)?)
        };
        self.warn(self.columns(is_stale)?, |names| {
            format!(
                "only snapshots have the generated columns {names}, so copies of them go stale: add them to \
                 column.exclude.list. PostgreSQL 18 streams stored ones with publish_generated_columns"
            )
        });
        Ok(())
    }

    fn check_stream_keys(&mut self) -> Result<()> {
        let has_generated = self.survey.has_generated_columns();
        if let Err(refusal) = publication::check_keys(self.captured.iter().copied(), self.settings, has_generated) {
            self.findings.push(refusal.to_string());
        }
        let mut deferrable = Vec::new();
        let mut nullable = Vec::new();
        let mut unlogged = Vec::new();
        for leaf in self.survey.published_leaves() {
            let Some(table) = self.survey.captured_as(leaf) else { continue };
            let key = table.record_key(self.settings)?;
            let is_index = key.iter().copied().eq(&table.key);
            if is_index && table.is_key_deferrable && !self.settings.snapshot.allows(&table.qualified())? {
                deferrable.push(leaf.qualified());
            }
            if is_index && table.is_key_nullable {
                nullable.push(leaf.qualified());
            }
            if !leaf.identity_columns.is_empty() && key.iter().any(|column| !leaf.identity_columns.contains(column)) {
                unlogged.push(leaf.qualified());
            }
        }
        self.warn(deferrable, |names| {
            format!(
                "the key of {names} is deferrable, so an update that shifts or swaps keys deletes rows from copies: \
                 make it immediate, or allow snapshots of the table, which repair that"
            )
        });
        self.warn(nullable, |names| {
            format!("the key of {names} allows nulls, so different rows can have the same key: add a primary key")
        });
        self.warn(unlogged, |names| {
            format!(
                "the replica identity of {names} lacks a part of the key, so deletes and changes of the key cannot be \
                 captured: set REPLICA IDENTITY FULL"
            )
        });
        Ok(())
    }

    fn check_old_rows(&mut self) {
        let survey = self.survey;
        let logs_less = |leaf: &TableRow, table: &TableRow| {
            let lacks_column = table.identity_columns.iter().any(|column| !leaf.identity_columns.contains(column));
            lacks_column || (table.has_full_identity() && !leaf.has_full_identity())
        };
        let leaves =
            survey.published_leaves().filter(|it| survey.captured_as(it).is_some_and(|root| logs_less(it, root)));
        self.warn(leaves.map(TableRow::qualified), |names| {
            format!(
                "the partitions {names} lack their table's replica identity, so their events lack old values: set it \
                 on each, or list the table in replica.identity.autoset.values"
            )
        });
    }

    fn check_related_tables(&mut self) -> Result<()> {
        let survey = self.survey;
        let has_captured_parent =
            |table: &TableRow| table.parents.iter().filter_map(|oid| survey.table(*oid)).any(|it| it.is_captured);
        let mut children = Vec::new();
        let mut excluded = Vec::new();
        for table in survey.tables.iter().filter(|table| !table.is_captured) {
            if self.settings.excludes(&table.schema, &table.name)? {
                if self.captured.iter().any(|root| table.lineage.contains(&root.oid)) {
                    excluded.push(table.qualified());
                }
            } else if has_captured_parent(table) {
                children.push(table.qualified());
            }
        }
        self.warn(children, |names| {
            format!("not capturing {names}, which inherit from captured tables: add them to table.include.list")
        });
        self.warn(excluded, |names| {
            format!(
                "the excluded partitions {names} are captured with their table: exclude that too, or use a \
                 publication without publish_via_partition_root"
            )
        });
        Ok(())
    }

    fn check_topics(&mut self) {
        let mut topics: BTreeMap<String, Vec<&TableRow>> = BTreeMap::new();
        for table in &self.captured {
            topics.entry(self.settings.format.table_topic(&table.schema, &table.name)).or_default().push(table);
        }
        let shared = topics.into_iter().filter(|(_, tables)| tables.len() > 1);
        self.warn(shared.map(|(topic, tables)| format!("{topic} ({})", tables::names(tables))), |topics| {
            format!("several tables share a topic, where equal keys collide: {topics}. Use a connector for each table")
        });
    }

    fn check_columns(&mut self) -> Result<()> {
        let format = &self.settings.format;
        if !format.has_column_rules() {
            return Ok(());
        }
        let mut empty = Vec::new();
        for table in &self.captured {
            let name = table.qualified();
            let relatives = self.survey.relatives(table);
            let mut sent = table.columns.iter().map(|column| format.sends(&name, &relatives, column));
            if !sent.try_fold(false, |found, is_sent| is_sent.map(|is_sent| found || is_sent))? {
                empty.push(name);
            }
        }
        self.warn(empty, |names| format!("column.include.list or column.exclude.list leaves no column of {names}"));
        Ok(())
    }
}
