//! Begins a transaction of a snapshot, and finds out exactly which transactions it sees.

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Error as ClientError, quote_literal};
use tidelog_sdk::Result;

use super::session::{self, execute, scalar};
use crate::offset::Lsn;
use crate::progress::View;
use crate::settings::Settings;

pub(super) const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";

pub(super) fn is_standby(connection: &mut Connection) -> Result<bool> {
    Ok(scalar(connection, "SELECT pg_is_in_recovery()")?.as_deref() == Some("t"))
}

/// Returns the new transaction's view, and a position after all commits in it.
pub(super) fn begin(connection: &mut Connection, settings: &Settings) -> Result<(View, Lsn)> {
    let end = if is_standby(connection)? {
        begin_at_slot(connection, settings)?
    } else {
        connection.query(BEGIN)?;
        // This query takes the view. An asynchronous commit is visible before it is flushed.
        session::lsn(scalar(connection, "SELECT pg_current_wal_insert_lsn()")?.as_deref())?
    };
    let text = scalar(connection, "SELECT 'false:' || pg_current_snapshot()")?;
    Ok((text.as_deref().and_then(View::parse).ok_or_else(ClientError::malformed)?, end))
}

/// A standby's own views do not list the running transactions, and that of a new slot does.
fn begin_at_slot(connection: &mut Connection, settings: &Settings) -> Result<Lsn> {
    status::set_activity("creating a temporary slot: waiting for the primary's open transactions to end");
    let mut exporter = session::connect_for_replication(settings)?;
    let pid = scalar(&mut exporter, "SELECT pg_backend_pid()")?.unwrap_or_default();
    let command = format!("CREATE_REPLICATION_SLOT tidelog_{pid} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
    let rows = exporter.query(&command)?;
    let Some([_, end, Some(name), ..]) = rows.first().map(Vec::as_slice) else {
        return Err(ClientError::malformed().into());
    };
    let sql = format!("{BEGIN}; SET TRANSACTION SNAPSHOT {}", quote_literal(name));
    execute(connection, &sql, "cannot read the tables as of a temporary slot")?;
    session::lsn(end.as_deref())
}
