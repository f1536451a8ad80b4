//! The sink. `put` commits its rows before it returns, so the worker never commits an offset ahead of the database.
//! Each transaction also stores the positions of its partitions, so that no record is written twice.
//!
//! A record is read as a [`change::Change`], gets a [`plan::Plan`] for its table and fields, and is converted to a
//! [`write::Row`].

mod alter;
mod change;
mod convert;
mod debezium;
mod fields;
mod fit;
mod geometry;
mod history;
mod json;
mod plan;
mod planner;
mod position;
mod progress;
mod schema;
mod settings;
#[cfg(test)]
mod sqlite_tests;
mod store;
mod suspects;
mod tables;
#[cfg(test)]
mod tests;
mod units;
mod write;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use tidelog_connectors_common::settings::{errors, invalid, with_keys};
use tidelog_sdk::{
    Capability, Config, ConfigError, Descriptor, Error, ErrorClass, Result, Sink, SinkRecord, Truncation,
};

use self::planner::Planner;
use self::progress::{Positions, Progress};
use self::schema::Schema;
use self::settings::{Operation, Settings};
use self::store::Store;
use self::suspects::Suspects;
use self::tables::Tables;
use crate::database::Database;

/// Longer than the default timeout of a socket, whose error names the server.
const CALL_TIMEOUT: Duration = Duration::from_secs(900);
/// How often one call of `put` starts again from the same record, because another task has changed something.
const REWINDS_MAX: u32 = 100;

pub(crate) struct SqlSink {
    writer: Writer,
    store: Store,
    positions: Positions,
    /// Whether the task is about to fail at a rejected record, which later ones must not overtake.
    has_stopped: bool,
}

struct Writer {
    settings: Settings,
    database: Box<dyn Database>,
    tables: Tables,
    /// The topics that have had change events. The keys of their tombstones have Debezium's encodings too.
    event_topics: BTreeSet<Arc<str>>,
    suspects: Suspects,
}

impl Sink for SqlSink {
    const PUT_RECORDS_MAX: usize = 10_000;
    const RAW_JSON: bool = true;

    fn descriptor() -> Descriptor {
        let descriptor = Descriptor::sink("io.confluent.connect.jdbc.JdbcSinkConnector");
        with_keys(
            descriptor
                .alias("io.aiven.connect.jdbc.JdbcSinkConnector")
                .alias(debezium::CLASS)
                .capability(Capability::Positions)
                .call_timeout(CALL_TIMEOUT),
            settings::keys(),
        )
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(Settings::read(config))
    }

    fn open(config: &Config) -> Result<Self> {
        let settings = Settings::read(config).map_err(invalid)?;
        let mut database = settings.database.endpoint.connect(settings.may_create)?;
        let store = Store::open(&mut *database, config.name())?;
        let writer = Writer {
            settings,
            database,
            tables: Tables::default(),
            event_topics: BTreeSet::new(),
            suspects: Suspects::default(),
        };
        Ok(Self { writer, store, positions: Positions::new(), has_stopped: false })
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut is_unwritten = self.has_stopped;
        if !self.has_stopped {
            let mut progress = Progress::new(records, &self.store, &mut self.positions);
            self.has_stopped = self.writer.write_all(&mut progress)?.is_break();
        }
        if self.has_stopped {
            for record in records {
                is_unwritten |= record.rejection().is_some();
                if is_unwritten {
                    record.reject("an earlier record was rejected");
                }
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Writer {
    /// Breaks at the first rejected record, unless errors are tolerated.
    fn write_all(&mut self, progress: &mut Progress<'_>) -> Result<ControlFlow<()>> {
        self.tables.expire();
        let mut rewound_to = 0;
        let mut rewinds = 0;
        while progress.committed < progress.records.len() {
            let rest = &progress.records[progress.handled..];
            let count = rest.iter().take(self.settings.batch_size).take_while(|it| it.truncation().is_none()).count();
            let result = if count > 0 {
                self.write_batch(progress, progress.handled + count)
            } else {
                // A position must not pass records that the task is about to fail at.
                self.suspects.check(&mut *self.database, &self.settings)?;
                self.finish(progress).map(ControlFlow::Continue)
            };
            let error = match result {
                Ok(ControlFlow::Continue(())) => continue,
                Ok(ControlFlow::Break(())) => return Ok(ControlFlow::Break(())),
                Err(error) => error,
            };
            rewinds = if progress.committed == rewound_to { rewinds + 1 } else { 1 };
            rewound_to = progress.committed;
            // Another task may have renamed a column since this one read the table's definition.
            let may_be_renamed = error.class() == ErrorClass::Config && self.settings.may_evolve && rewinds <= 3;
            let may_succeed = may_be_renamed || (progress.is_outdated && rewinds <= REWINDS_MAX);
            if !may_succeed || progress.rewind(&mut *self.database).is_err() {
                return Err(error);
            }
            self.tables.forget();
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Commits the positions after records that have left no rows, or else the next record, which is a truncate.
    fn finish(&mut self, progress: &mut Progress<'_>) -> Result<()> {
        let mut end = progress.handled;
        let mut deletion = None;
        if progress.committed == end
            && let Some(truncation) = progress.records[end].truncation()
        {
            let topic = &progress.records[end].original_topic;
            deletion = self.truncate(progress, truncation).map_err(|it| it.context(format_args!("topic {topic}")))?;
            end += 1;
        }
        let database = &mut *self.database;
        database.run(database.dialect().begin())?;
        progress.advance(database, end)?;
        if let Some(sql) = deletion {
            database.run(&sql)?;
        }
        progress.commit(database)
    }

    /// Returns the statement for a truncate, unless it is skipped or another partition has delivered it first.
    fn truncate(&mut self, progress: &mut Progress<'_>, truncation: Truncation) -> Result<Option<String>> {
        let database = &mut *self.database;
        let record = &progress.records[progress.handled];
        if !self.settings.allows(Operation::Truncate)? {
            return progress.skip_truncate(database).map(|()| None);
        }
        if !progress.truncate(database, truncation)? {
            return Ok(None);
        }
        let name = self.settings.table(&record.topic, change::source(&record.value))?;
        let Some(table) = database.describe(&name)? else { return Ok(None) };
        self.tables.writers.check_sole(database, progress.store, &name, &record.original_topic)?;
        planner::warn_of_row_security(&table);
        Ok(Some(plan::delete_all(&database.dialect().quote_table(&name))))
    }

    /// Writes the records before `end`, among which is no truncate with a header.
    fn write_batch(&mut self, progress: &mut Progress<'_>, mut end: usize) -> Result<ControlFlow<()>> {
        let Self { settings, database, tables, event_topics, suspects } = self;
        let database = &mut **database;
        let all = progress.records;
        let due = progress.due(database, end)?;
        let mut schemas = BTreeMap::new();
        for json in all[progress.handled..end].iter().flat_map(|it| it.key_schema.iter().chain(&it.value_schema)) {
            schemas.entry(Arc::as_ptr(json)).or_insert_with(|| Schema::new(json));
        }
        let mut planner = Planner::new(settings, progress.store, tables, event_topics);
        let mut rows = Vec::with_capacity(due.len());
        let records = due.iter().map(|&index| {
            let record = &all[index];
            let own = [&record.key_schema, &record.value_schema].map(|json| schemas.get(&Arc::as_ptr(json.as_ref()?)));
            (index, record, own)
        });
        let copied = planner.copy_leading(database, progress, records.clone())?;
        let mut flow = ControlFlow::Continue(());
        for (index, record, schemas) in records.skip(copied) {
            if record.rejection().is_none() {
                match planner.row(database, (index, record, schemas)) {
                    Ok(row) => rows.extend(row),
                    Err(error) => {
                        let error = error.context(settings.destination(&record.topic)?);
                        if error.class() != ErrorClass::Data {
                            return Err(error);
                        }
                        record.reject(&error);
                        if settings.tolerates_errors && planner.suspects_config {
                            suspects.add(record, &error);
                        }
                    }
                }
            }
            if !settings.tolerates_errors && record.rejection().is_some() {
                end = index;
                flow = ControlFlow::Break(());
                break;
            }
        }
        if std::mem::take(&mut planner.tables.has_renamed) && !rows.is_empty() {
            // The earlier rows of this batch have the old name.
            progress.is_outdated = true;
            return Err(Error::config("the records keep renaming a column: rename it yourself, without auto.evolve"));
        }
        let has_values = |row: &&write::Row<'_>| !matches!(row.plan.operation, Operation::Delete | Operation::Truncate);
        if let Some(index) = due[..copied].first().or(rows.iter().find(has_values).map(|row| &row.index)) {
            settings.value_fields.report_unmatched(&all[*index].topic);
        }
        if copied > 0 || !rows.is_empty() {
            suspects.clear();
        }
        let written = write::write(database, progress, &rows, end, settings.tolerates_errors)?;
        progress.handled = end;
        Ok(if written.is_break() { written } else { flow })
    }
}
