//! Keeps the sink from skipping every record because of its configuration.
//!
//! Some errors, such as a missing key, strike either a stray record or all records. They are tolerated only once the
//! task has had a good record, or if the table has rows.

use std::sync::Arc;

use tidelog_sdk::{Error, ErrorClass, Result, SinkRecord};

use super::settings::Settings;
use crate::database::{Database, Statement, find_column, has_row};

#[derive(Default)]
pub(super) struct Suspects {
    has_good_record: bool,
    /// The topic and the error of the first such record in this call of `put`.
    first: Option<(Arc<str>, String)>,
    count: usize,
}

impl Suspects {
    pub(super) fn clear(&mut self) {
        self.has_good_record = true;
    }

    pub(super) fn add(&mut self, record: &SinkRecord, error: &Error) {
        self.count += 1;
        self.first.get_or_insert_with(|| (Arc::clone(&record.topic), error.to_string()));
    }

    /// Ends a call of `put`. Several such records fail the task, and one waits for more.
    pub(super) fn check(&mut self, database: &mut dyn Database, settings: &Settings) -> Result<()> {
        let count = std::mem::take(&mut self.count);
        let Some((topic, reason)) = self.first.take() else { return Ok(()) };
        if self.has_good_record || may_have_been_written(database, settings, &topic)? {
            return Ok(());
        }
        let message = format!(
            "{reason}. No record has been written yet, so the configuration may be at fault, and errors.tolerance=all \
             skips such records only together with a good one"
        );
        Err(if count > 1 { Error::config(message) } else { Error::retriable(message) })
    }
}

/// Returns whether the table has rows and the configured key columns.
fn may_have_been_written(database: &mut dyn Database, settings: &Settings, topic: &str) -> Result<bool> {
    if settings.routes_by_source {
        return Ok(false);
    }
    let Some(table) = database.describe(&settings.table(topic, None)?)? else { return Ok(false) };
    if settings.key_fields.iter().any(|name| find_column(&table.columns, name).is_none()) {
        return Ok(false);
    }
    let dialect = database.dialect();
    let sql = format!("SELECT 1 FROM {} LIMIT 1", dialect.quote_table(&table.name));
    match has_row(database, &Statement::new(dialect, sql)) {
        // A sink that only inserts may lack the privilege to read.
        Err(error) if error.class() == ErrorClass::Config => Ok(true),
        result => result,
    }
}
