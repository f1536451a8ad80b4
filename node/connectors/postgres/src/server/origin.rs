//! Checks that a stored position is a position in this server's log.
//!
//! After a failover to a standby that was behind, or a restore from a backup, the log has other changes at positions
//! that the connector has already passed. Resuming at the offset would skip them.

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, Error as ClientError, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use crate::offset::{Lsn, Offset};
use crate::pgoutput::EPOCH_MICROS;
use crate::settings::Settings;
use crate::state::{Origin, State};

/// The server's log as of now.
pub(super) struct History {
    pub origin: Origin,
    /// The earlier timelines, each with the position at which the next one branches off.
    ancestors: Vec<(u32, Lsn)>,
}

impl History {
    /// Takes a replication connection.
    pub(super) fn read(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let [system_id, timeline] = first_values(connection, "IDENTIFY_SYSTEM")?;
        let timeline: u32 = timeline.parse().map_err(|_| ClientError::malformed())?;
        let mut ancestors = Vec::new();
        if timeline > 1 {
            match first_values(connection, &format!("TIMELINE_HISTORY {timeline}")) {
                Ok([_file, content]) => ancestors = content.lines().filter_map(parse_ancestor).collect(),
                Err(error) if error.is_retriable() => return Err(error.into()),
                // The file may have been removed. No earlier timeline is trusted then.
                Err(_) => {}
            }
        }
        let origin = Origin {
            timeline,
            timeline_lsn: ancestors.last().map_or(Lsn(0), |(_, end)| *end),
            stream_options: plugin_options(connection, settings)
                .into_iter()
                .map(|[_, value]| value)
                .collect::<Vec<_>>()
                .join(" "),
            ..identify_database(connection, system_id)?
        };
        Ok(Self { origin, ancestors })
    }

    /// Returns why `offset`, which was stored with `stored`, is no position in this log.
    pub(super) fn divergence(&self, stored: &Origin, offset: Offset) -> Option<String> {
        let Origin { system_id, timeline, timeline_lsn, .. } = &self.origin;
        if stored.system_id != *system_id {
            return Some(format!("the offset is of database system {}, and this is {system_id}", stored.system_id));
        }
        if stored.database_oid != self.origin.database_oid {
            return Some("the offset is of another database, or the database was recreated".to_owned());
        }
        // A snapshot without a stream stores no timeline.
        if stored.timeline == 0 || (stored.timeline, stored.timeline_lsn) == (*timeline, *timeline_lsn) {
            return None;
        }
        let starts = [Lsn(0)].into_iter().chain(self.ancestors.iter().map(|(_, end)| *end));
        let mut timelines = self.ancestors.iter().zip(starts);
        match timelines.find(|((number, _), start)| (*number, *start) == (stored.timeline, stored.timeline_lsn)) {
            Some(((_, end), _)) if offset.resume <= *end && offset.partial.is_none_or(|it| it.lsn < *end) => None,
            Some(((number, end), _)) => Some(format!(
                "the server left timeline {number} at {end}, as after a failover to a standby that was behind"
            )),
            None => Some(format!(
                "the offset is on timeline {}, which is not in the history of the server's timeline {timeline}",
                stored.timeline
            )),
        }
    }

    /// Returns why `offset` is no position in this log although the timeline matches, as after a restore from a copy of
    /// the files. Between the slot and the offset, the log must end with the last transaction that was sent.
    pub(super) fn rewrite(
        &self,
        connection: &mut Connection,
        settings: &Settings,
        stored: &Origin,
        slot: Lsn,
        offset: Offset,
    ) -> Result<Option<String>> {
        let is_comparable = stored.stream_options == self.origin.stream_options && settings.slot.is_advanced;
        if stored.server_start == self.origin.server_start || slot >= offset.resume || !is_comparable {
            return Ok(None);
        }
        let found = match last_commit(connection, settings, offset.resume) {
            Ok(found) => found,
            Err(error) if error.code().is_none_or(|code| code.starts_with("57P")) => return Err(error.into()),
            Err(error) => {
                status::report(format!("cannot check that the server was not restored from a backup: {error}"));
                return Ok(None);
            }
        };
        let sent = offset.last_commit;
        let is_same = match sent.micros {
            Some(micros) if sent.end > slot => found == Some((sent.end, micros)),
            _ => found.is_none_or(|(end, _)| end <= sent.end),
        };
        let cause = "the server's log has other transactions before the offset, as after a restore from a backup";
        Ok((!is_same).then(|| cause.to_owned()))
    }
}

/// Returns an origin without a timeline.
fn identify_database(connection: &mut Connection, system_id: String) -> Result<Origin> {
    let sql = "SELECT oid, extract(epoch FROM pg_postmaster_start_time()) FROM pg_database
        WHERE datname = current_database()";
    let [database_oid, server_start] = first_values(connection, sql)?;
    let database_oid = database_oid.parse().map_err(|_| ClientError::malformed())?;
    Ok(Origin {
        system_id,
        timeline: 0,
        timeline_lsn: Lsn(0),
        database_oid,
        server_start,
        stream_options: String::new(),
    })
}

/// For `snapshot.mode=initial_only`: records the database of a snapshot, and fails if a complete one is of another.
pub(super) fn check_copy(connection: &mut Connection, state: &mut State, offset: Offset) -> Result<()> {
    let system_id = match connection.query("SELECT system_identifier FROM pg_control_system()") {
        Ok(rows) => rows.into_iter().flatten().flatten().next().unwrap_or_default(),
        Err(error) if error.is_retriable() => return Err(error.into()),
        // Some services hide the function, and this mode has no replication connection.
        Err(_) => return Ok(()),
    };
    let origin = identify_database(connection, system_id)?;
    let is_other = state.origin.as_ref().is_some_and(|stored| !stored.has_same_database(&origin));
    if offset.is_in_snapshot {
        let first = if is_other { Vec::new() } else { std::mem::take(&mut state.first) };
        *state = State { origin: Some(origin), first, ..State::default() };
    } else if is_other {
        return Err(Error::config("the snapshot was taken of another database: reset the connector's offsets"));
    }
    Ok(())
}

/// Returns the names and values of the options of `pgoutput`.
pub(super) fn plugin_options(connection: &Connection, settings: &Settings) -> Vec<[String; 2]> {
    let publication = quote_identifier(&settings.publication.name);
    let mut options = vec![["proto_version", "1"], ["publication_names", &publication]];
    if connection.server_version() >= 14 {
        options.push(["messages", "true"]);
    }
    if settings.slot.omits_replicated_changes {
        options.push(["origin", "none"]);
    }
    options.into_iter().map(|option| option.map(str::to_owned)).collect()
}

/// Returns the end and the time of the slot's last transaction up to a position. It does not advance the slot.
fn last_commit(connection: &mut Connection, settings: &Settings, to: Lsn) -> Result<Option<(Lsn, i64)>, ClientError> {
    let options = plugin_options(connection, settings);
    let options = options.iter().flatten().map(|text| quote_literal(text)).collect::<Vec<_>>().join(", ");
    let slot = quote_literal(&settings.slot.name);
    // A Commit message starts with C, and ends with the time after 18 bytes.
    let rows = connection.query(&format!(
        "SET LOCAL statement_timeout = '2min';
        SELECT lsn, encode(substr(data, 19, 8), 'hex')
        FROM pg_logical_slot_peek_binary_changes({slot}, '{to}', NULL, {options})
        WHERE get_byte(data, 0) = ascii('C') AND lsn <= '{to}' ORDER BY lsn DESC LIMIT 1"
    ))?;
    let Some([Some(end), Some(time)]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    let micros = u64::from_str_radix(time, 16).ok().map(|micros| (micros as i64).saturating_add(EPOCH_MICROS));
    Ok(Lsn::parse(end).zip(micros))
}

fn first_values(connection: &mut Connection, command: &str) -> Result<[String; 2], ClientError> {
    let mut values = connection.query(command)?.into_iter().flatten().flatten();
    values.next().zip(values.next()).map(Into::into).ok_or_else(ClientError::malformed)
}

/// Parses a line of a timeline's history file.
fn parse_ancestor(line: &str) -> Option<(u32, Lsn)> {
    let mut words = line.split_whitespace();
    Some((words.next()?.parse().ok()?, Lsn::parse(words.next()?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(timeline: u32, start: u64) -> Origin {
        Origin {
            system_id: "1".to_owned(),
            timeline,
            timeline_lsn: Lsn(start),
            database_oid: 5,
            server_start: String::new(),
            stream_options: String::new(),
        }
    }

    #[test]
    fn position_is_valid_only_on_the_path_to_the_current_timeline() {
        let ancestors = "1\t0/10\tpromoted\n\n3\t0/20\tpromoted\n".lines().filter_map(parse_ancestor).collect();
        let history = History { origin: origin(4, 0x20), ancestors };
        let is_valid = |stored, lsn| history.divergence(&stored, Offset::at(Lsn(lsn))).is_none();
        assert!(is_valid(origin(1, 0), 0x10) && is_valid(origin(3, 0x10), 0x18) && is_valid(origin(4, 0x20), 0x99));
        assert!(!is_valid(origin(1, 0), 0x11));
        assert!(!is_valid(origin(2, 0x08), 0x09));
        assert!(!is_valid(origin(4, 0x21), 0x99));
        assert!(!is_valid(Origin { system_id: "2".to_owned(), ..origin(4, 0x20) }, 0x99));
        assert!(!is_valid(Origin { database_oid: 6, ..origin(4, 0x20) }, 0x99));
    }
}
