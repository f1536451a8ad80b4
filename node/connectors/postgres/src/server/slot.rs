//! Inspects, creates and drops the replication slot.

use std::time::Duration;

use serde::Deserialize;
use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Message, data_row, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::plan::SlotState;
use super::session::{self, scalar, select};
use crate::offset::Lsn;
use crate::settings::Settings;

const UNDEFINED_OBJECT: &str = "42704";

#[derive(Deserialize)]
struct SlotRow {
    plugin: Option<String>,
    is_local: Option<bool>,
    active_pid: Option<i64>,
    confirmed_flush_lsn: Option<String>,
    wal_status: Option<String>,
}

pub(super) fn inspect(connection: &mut Connection, settings: &Settings) -> Result<SlotState> {
    // PostgreSQL 19 raises the level by itself while a logical slot exists.
    if connection.server_version() < 19 && scalar(connection, "SHOW wal_level")?.as_deref() != Some("logical") {
        return Err(Error::config("the server does not log changes: set wal_level=logical and restart it"));
    }
    let name = quote_literal(&settings.slot.name);
    let sql = format!(
        "SELECT *, database = current_database() AS is_local FROM pg_replication_slots WHERE slot_name = {name}"
    );
    let Some(slot) = select::<SlotRow>(connection, &sql)?.pop() else { return Ok(SlotState::Missing) };
    if slot.is_local != Some(true) || slot.plugin.as_deref() != Some("pgoutput") {
        return Err(Error::config(format!("slot {name} is not a pgoutput slot of this database: change slot.name")));
    }
    if let Some(pid) = slot.active_pid {
        let hint = "each connector needs its own slot.name";
        return Err(Error::retriable(format!("slot {name} is in use by the server's process {pid}: {hint}")));
    }
    match slot.wal_status.as_deref() {
        Some("lost") => Ok(SlotState::Invalidated),
        _ => session::lsn(slot.confirmed_flush_lsn.as_deref()).map(SlotState::At),
    }
}

/// Creates the slot and returns its position. The session's open transaction then sees exactly the earlier commits.
pub(super) fn create(connection: &mut Connection, settings: &Settings) -> Result<Lsn> {
    let name = quote_identifier(&settings.slot.name);
    let has_failover = settings.slot.has_failover && connection.server_version() >= 17;
    if settings.slot.has_failover && !has_failover {
        tidelog_sdk::warn("slot.failover has no effect before PostgreSQL 17");
    }
    let options = if has_failover { "(SNAPSHOT 'use', FAILOVER)" } else { "USE_SNAPSHOT" };
    connection.send_query(&format!("CREATE_REPLICATION_SLOT {name} LOGICAL pgoutput {options}"))?;
    if !connection.wait(Duration::from_secs(1))? {
        status::set_activity(format!("creating slot {name}: waiting for the server's open transactions to end"));
    }
    loop {
        if let Message { tag: b'D', body } = connection.receive()? {
            let position = session::lsn(data_row(body)?.get(1).and_then(|text| str::from_utf8((*text)?).ok()));
            connection.finish()?;
            return position;
        }
    }
}

/// Returns warnings about the ways in which the slot burdens the server.
pub(super) fn findings(connection: &mut Connection, settings: &Settings) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    let name = quote_literal(&settings.slot.name);
    let sql = format!("SELECT wal_status FROM pg_replication_slots WHERE slot_name = {name}");
    if matches!(scalar(connection, &sql)?.as_deref(), Some("extended" | "unreserved")) {
        findings.push(format!(
            "slot {name} retains more log than max_wal_size: check for long transactions and for the task's lag, and \
             limit it with max_slot_wal_keep_size"
        ));
    }
    let standbys = scalar(connection, "SHOW synchronous_standby_names")?.unwrap_or_default();
    if standbys.split([',', ' ', '(', ')', '"']).any(|name| name == "*" || name.eq_ignore_ascii_case("tidelog")) {
        let text = "synchronous_standby_names matches the connector, so commits may wait for it: name the standbys";
        findings.push(text.to_owned());
    }
    Ok(findings)
}

pub(crate) fn drop_slot(settings: &Settings) -> Result<()> {
    let command = format!("DROP_REPLICATION_SLOT {} WAIT", quote_identifier(&settings.slot.name));
    match session::connect_for_replication(settings)?.query(&command) {
        Err(error) if error.code() != Some(UNDEFINED_OBJECT) => Err(error.into()),
        _ => Ok(()),
    }
}
