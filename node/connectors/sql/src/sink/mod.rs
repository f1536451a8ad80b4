//! The sink. `put` commits its rows before it returns, so the worker never commits an offset ahead of the database.
//!
//! A record is read as a [`change::Change`], gets a [`plan::Plan`] for its table and fields, and is converted to a
//! [`write::Row`].

mod change;
mod convert;
mod debezium;
mod fields;
mod fit;
mod geometry;
mod json;
mod plan;
mod planner;
mod schema;
mod settings;
mod suspects;
mod tables;
#[cfg(test)]
mod tests;
mod units;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use tidelog_connectors_common::settings::{errors, invalid, with_keys};
use tidelog_sdk::{Config, ConfigError, Descriptor, ErrorClass, Result, Sink, SinkRecord};

use self::planner::Planner;
use self::schema::Schema;
use self::settings::{Operation, Settings};
use self::suspects::Suspects;
use self::tables::Tables;
use crate::database::Database;

/// Longer than the default timeout of a socket, whose error names the server.
const CALL_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) struct SqlSink {
    settings: Settings,
    database: Box<dyn Database>,
    tables: Tables,
    /// The topics that have had change events. The keys of their tombstones have Debezium's encodings too.
    event_topics: BTreeSet<Arc<str>>,
    /// Whether the task is about to fail at a rejected record. Each new attempt would write later records again.
    has_stopped: bool,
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
                .call_timeout(CALL_TIMEOUT),
            settings::keys(),
        )
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(Settings::read(config))
    }

    fn open(config: &Config) -> Result<Self> {
        let settings = Settings::read(config).map_err(invalid)?;
        let database = settings.database.endpoint.connect(settings.may_create)?;
        Ok(Self {
            settings,
            database,
            tables: Tables::default(),
            event_topics: BTreeSet::new(),
            has_stopped: false,
            suspects: Suspects::default(),
        })
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.tables.expire();
        let mut is_unwritten = self.has_stopped;
        for batch in records.chunks(self.settings.batch_size) {
            self.has_stopped = self.has_stopped || self.write_batch(batch)?.is_break();
        }
        for record in records.iter().filter(|_| self.has_stopped) {
            is_unwritten |= record.rejection().is_some();
            if is_unwritten {
                record.reject("an earlier record was rejected");
            }
        }
        self.suspects.check(&mut *self.database, &self.settings)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

impl SqlSink {
    fn write_batch(&mut self, records: &[SinkRecord]) -> Result<ControlFlow<()>> {
        let Self { settings, database, tables, event_topics, suspects, .. } = self;
        let mut schemas = BTreeMap::new();
        for json in records.iter().flat_map(|record| record.key_schema.iter().chain(&record.value_schema)) {
            schemas.entry(Arc::as_ptr(json)).or_insert_with(|| Schema::new(json));
        }
        let mut planner = Planner::new(settings, tables, event_topics);
        let mut rows = Vec::with_capacity(records.len());
        let records = records.iter().map(|record| {
            (record, [&record.key_schema, &record.value_schema].map(|json| schemas.get(&Arc::as_ptr(json.as_ref()?))))
        });
        let copied = planner.copy_leading(&mut **database, records.clone())?;
        let copied_record = records.clone().take(copied).next().map(|(record, _)| record);
        for (record, schemas) in records.skip(copied) {
            match planner.row(&mut **database, record, schemas) {
                Ok(row) => rows.extend(row),
                Err(error) => {
                    let error = error.context(settings.destination(&record.topic)?);
                    if error.class() != ErrorClass::Data {
                        return Err(error);
                    }
                    record.reject(&error);
                    if !settings.tolerates_errors {
                        return write::write(&mut **database, &rows, false).map(|_| ControlFlow::Break(()));
                    }
                    if planner.suspects_config {
                        suspects.add(record, &error);
                    }
                }
            }
        }
        let has_values = |row: &&write::Row<'_>| !matches!(row.plan.operation, Operation::Delete | Operation::Truncate);
        if let Some(record) = copied_record.or(rows.iter().find(has_values).map(|row| row.record)) {
            settings.value_fields.report_unmatched(&record.topic);
        }
        if copied > 0 || !rows.is_empty() {
            suspects.clear();
        }
        write::write(&mut **database, &rows, settings.tolerates_errors)
    }
}
