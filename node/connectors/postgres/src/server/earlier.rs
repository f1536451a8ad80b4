//! Finds out whether the topics have rows of an earlier capture, although the connector has no offset.
//!
//! A new snapshot must then start with truncates. Offsets can be reset and a slot can be dropped, so the connector
//! leaves a mark beside its own publication: an empty publication that is named after the topic prefix.

use tidelog_postgres_client::{Connection, quote_literal};
use tidelog_sdk::Result;

use super::coverage::hash;
use super::session::scalar;
use super::tables::COMMENT;
use crate::offset::Lsn;
use crate::queue::Queue;
use crate::settings::Settings;

fn name(settings: &Settings) -> String {
    format!("tidelog_captured_{:08x}", hash(&settings.format.prefix))
}

pub(super) fn has_captured(connection: &mut Connection, settings: &Settings) -> Result<bool> {
    let mut sql = format!("SELECT 1 FROM pg_publication WHERE pubname = '{}'", name(settings));
    if connection.server_version() >= 14 {
        let slot = quote_literal(&settings.slot.name);
        sql += &format!(" UNION SELECT 1 FROM pg_stat_replication_slots WHERE slot_name = {slot} AND total_txns > 0");
    }
    Ok(scalar(connection, &sql)?.is_some())
}

#[derive(Default)]
pub(super) struct Mark {
    is_left: bool,
}

impl Mark {
    /// Leaves the mark once the worker has stored an offset.
    pub(super) fn leave(&mut self, idle: &mut Connection, settings: &Settings, queue: &Queue) -> Result<()> {
        if self.is_left || queue.stored() == Lsn(0) {
            return Ok(());
        }
        self.is_left = true;
        let name = name(settings);
        let sql = format!(
            "SELECT 1 FROM pg_publication WHERE pubname = {} AND obj_description(oid, 'pg_publication') = '{COMMENT}'
            AND NOT pg_is_in_recovery() AND NOT EXISTS (SELECT FROM pg_publication WHERE pubname = '{name}')",
            quote_literal(&settings.publication.name)
        );
        if scalar(idle, &sql)?.is_some() {
            let comment = quote_literal(&format!("tidelog has written to the topics {}.*", settings.format.prefix));
            let sql = format!("CREATE PUBLICATION {name}; COMMENT ON PUBLICATION {name} IS {comment}");
            if let Err(error) = idle.query(&sql) {
                tidelog_sdk::info(format!("cannot create publication {name}, which marks this capture: {error}"));
            }
        }
        Ok(())
    }
}
