//! Holds a follower back while an open transaction may still commit rows before the end of its next read.
//!
//! SQLite needs none of this, because its transactions commit in the order in which they write.

use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_sdk::Result;

use super::offset::Offset;
use crate::database::{Database, Output, Statement, TableName};

/// A wait shows in the task's status from this duration on.
const REPORTED_WAIT_MIN: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// A read whose end has been decided.
pub(super) struct PendingRead {
    pub(super) end: Offset,
    /// The transactions that were writing at that time, and may still be open. Later ones get later ids and times.
    writers: Vec<String>,
    waiting_since: Option<Instant>,
    is_reported: bool,
}

impl PendingRead {
    pub(super) fn new(database: &mut dyn Database, table: Option<&TableName>, end: Offset) -> Result<Self> {
        Ok(Self { end, writers: database.writers(table)?, waiting_since: None, is_reported: false })
    }

    pub(super) fn has_writers(&mut self, database: &mut dyn Database, table: Option<&TableName>) -> Result<bool> {
        if !self.writers.is_empty() {
            let open = database.writers(table)?;
            self.writers.retain(|id| open.contains(id));
        }
        Ok(!self.writers.is_empty())
    }

    /// Returns the pause before the next try.
    pub(super) fn wait(&mut self, label: &str) -> Duration {
        let waited = self.waiting_since.get_or_insert_with(Instant::now).elapsed();
        if waited >= REPORTED_WAIT_MIN {
            self.is_reported = true;
            tidelog_sdk::progress(format_args!("waiting for an open transaction that may have written to {label}"));
        }
        waited.clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

impl Drop for PendingRead {
    fn drop(&mut self) {
        if self.is_reported {
            // Only the warnings remain in the status.
            status::restart_call_timeout();
        }
    }
}

/// Runs a count in MySQL without and then with uncommitted rows. A row that an update moves out of the range in between
/// can hide an uncommitted one, but the other order would never agree on a busy table.
pub(super) fn count_committed_and_all(database: &mut dyn Database, count: &Statement<'_>) -> Result<[u64; 2]> {
    let committed = number(database, count)?;
    // Some servers with MySQL's protocol lack this level. A broken connection fails the next query too.
    if database.run("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED").is_err() {
        return Ok([committed; 2]);
    }
    database.run(database.dialect().begin())?;
    let all = number(database, count)?;
    database.run("COMMIT")?;
    Ok([committed, all])
}

fn number(database: &mut dyn Database, statement: &Statement<'_>) -> Result<u64> {
    let mut number = 0;
    database.query(&statement.sql, &statement.parameters, &mut |output| {
        if let Output::Row([cell]) = output {
            number = cell.as_str().unwrap_or_default().parse()?;
        }
        Ok(())
    })?;
    Ok(number)
}
