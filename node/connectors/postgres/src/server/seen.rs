//! Removes from the stream the changes whose effect a snapshot has sent, or is going to send.
//!
//! The module `progress` explains which those are. Only the server knows the order of most keys, so a change of a table
//! that is partly read can cost a query.

use std::collections::BTreeSet;

use tidelog_postgres_client::{Connection, quote_identifier, quote_literal};
use tidelog_sdk::{Error, Result};

use super::key_column::use_key_operators;
use super::session::scalar;
use super::tables::{Survey, TableRow};
use crate::events::{Decoder, Table};
use crate::pgoutput::{Cell, Change};
use crate::progress::Position;
use crate::settings::Settings;
use crate::state::{Request, State};

pub(super) struct Seen {
    is_exactly_once: bool,
    /// The partitions that have had changes. Until then, a change in their range is from before their attachment.
    partitions: BTreeSet<u32>,
}

/// Rows whose snapshot sees the current transaction.
struct Range<'a> {
    /// Set if they are only those of this partition.
    partition: Option<&'a TableRow>,
    after: Option<&'a Position>,
    /// Whether the topic may already have them.
    is_sent: bool,
}

impl Seen {
    pub(super) fn new(settings: &Settings) -> Self {
        Self { is_exactly_once: settings.is_exactly_once, partitions: BTreeSet::new() }
    }

    /// Returns a table with the current transaction, unless the table needs all its changes. Without transactions in
    /// Kafka, its topic may have rows beyond a snapshot's stored position, and only the stream has their deletes.
    fn table<'a>(&self, decoder: &'a Decoder<'_>, oid: u32) -> Option<(&'a Table, u32)> {
        let table = decoder.table(oid).filter(|table| self.is_exactly_once || table.definition.key.is_empty());
        table.zip(decoder.xid())
    }

    pub(super) fn observe_partition(&mut self, oid: u32) {
        self.partitions.insert(oid);
    }

    /// Removes the old row, the new row or both. A change without either still counts in the offset.
    pub(super) fn filter_change(
        &self,
        connection: &mut Connection,
        survey: &Survey,
        state: &State,
        decoder: &Decoder<'_>,
        change: &mut Change<'_>,
    ) -> Result<()> {
        if state.parts.is_empty() && state.requests.is_empty() {
            return Ok(());
        }
        let Some((table, xid)) = self.table(decoder, change.oid) else { return Ok(()) };
        let mut ranges = ranges(survey, state, change.oid, table, xid);
        ranges.retain(|range| range.partition.is_none_or(|it| self.partitions.contains(&it.oid)));
        if ranges.is_empty() {
            return Ok(());
        }
        for (old, new) in change.old.iter().flatten().zip(change.new.iter_mut().flatten()) {
            if let (Cell::Text(_), Cell::Unchanged) = (old, &new) {
                *new = *old;
            }
        }
        let oid = change.oid;
        for row in [&mut change.old, &mut change.new] {
            if let Some(cells) = row
                && contains(connection, &ranges, oid, table, cells)?
            {
                *row = None;
                // An update that has moved a row across the end of a range is left as a delete or an insert.
                change.is_update = false;
            }
        }
        Ok(())
    }

    /// Removes the tables whose snapshot is later than their truncation. If that holds for only some of the rows that
    /// were sent, the truncate removes those too, and the table is read again.
    pub(super) fn filter_truncate(
        &self,
        survey: &Survey,
        state: &mut State,
        decoder: &Decoder<'_>,
        oids: &mut Vec<u32>,
    ) {
        oids.retain(|&oid| {
            let Some((table, xid)) = self.table(decoder, oid) else { return true };
            let ranges = ranges(survey, state, oid, table, xid);
            if ranges.iter().any(Range::is_whole) {
                return false;
            }
            if ranges.iter().any(|range| range.is_sent) {
                state.requests.retain(|other| other.oid != oid || !other.is_automatic());
                state.requests.push(Request::replacement(oid));
            }
            true
        });
    }
}

fn ranges<'a>(survey: &'a Survey, state: &'a State, oid: u32, table: &Table, xid: u32) -> Vec<Range<'a>> {
    let partition = |other: u32| survey.table(other).filter(|it| other != oid && it.lineage.contains(&oid));
    let mut ranges = Vec::new();
    for part in state.parts.iter().filter(|part| part.view.sees(xid)) {
        let partition = part.tables.first().copied().and_then(partition);
        if partition.is_some() || part.tables.first() == Some(&oid) {
            ranges.push(Range { partition, after: part.position.as_ref(), is_sent: true });
        } else if part.tables.contains(&oid) {
            ranges.push(Range { partition: None, after: None, is_sent: true });
        }
    }
    for Request { oid: other, position, .. } in state.requests.iter().filter(|it| it.replaces_changes()) {
        let partition = partition(*other);
        // The changes from before a rename belong to another topic.
        let is_table = *other == oid && survey.table(oid).is_some_and(|it| it.qualified() == table.name);
        if partition.is_some() || is_table {
            ranges.push(Range { partition, after: position.as_ref(), is_sent: false });
        }
    }
    ranges
}

impl Range<'_> {
    fn is_whole(&self) -> bool {
        self.partition.is_none() && self.after.is_none()
    }
}

fn contains(
    connection: &mut Connection,
    ranges: &[Range<'_>],
    oid: u32,
    table: &Table,
    row: &[Cell<'_>],
) -> Result<bool> {
    if ranges.iter().any(Range::is_whole) {
        return Ok(true);
    }
    for range in ranges {
        let is_after = match range.after {
            Some(position) => is_after(connection, position, oid, table, row)?,
            None => true,
        };
        if is_after && range.partition.map_or(Ok(true), |partition| is_in(connection, partition, table, row))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn text<'a>(table: &Table, row: &[Cell<'a>], column: &str) -> Option<&'a str> {
    match row.get(table.definition.columns.iter().position(|it| it.name == column)?)? {
        Cell::Text(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// A row without its key is not after the position, so that it is reported as a bad record.
fn is_after(
    connection: &mut Connection,
    position: &Position,
    oid: u32,
    table: &Table,
    row: &[Cell<'_>],
) -> Result<bool> {
    let key: Option<Vec<&str>> = position.key.iter().map(|(name, _)| text(table, row, name)).collect();
    let Some(key) = key else { return Ok(false) };
    let after: Vec<&str> = position.after.iter().map(String::as_str).collect();
    if position.key.iter().all(|(_, cast)| matches!(cast.as_str(), "smallint" | "integer" | "bigint")) {
        let number = |text: &&str| text.parse::<i64>().ok();
        return Ok(key.iter().map(number).gt(after.iter().map(number)));
    }
    let values = |texts: &[&str]| {
        // The `CASE` turns a domain into its underlying type, which has the operators.
        let value = |(text, (_, cast)): (&&str, &(String, String))| {
            format!("CASE WHEN true THEN {}::{cast} END", quote_literal(text))
        };
        texts.iter().zip(&position.key).map(value).collect::<Vec<_>>().join(", ")
    };
    let sql = format!("{}; SELECT ({}) > ({})", use_key_operators(oid), values(&key), values(&after));
    let mut rows = connection.query(&sql).map_err(|error| {
        let hint = "if its key's type has changed, reset the connector's offsets";
        Error::from(error).context(format!("cannot compare a change of {} with its snapshot ({hint})", table.name))
    })?;
    Ok(rows.pop().is_some_and(|row| row.first().is_some_and(|value| value.as_deref() == Some("t"))))
}

/// A change does not name its partition.
fn is_in(connection: &mut Connection, partition: &TableRow, table: &Table, row: &[Cell<'_>]) -> Result<bool> {
    // After a concurrent change of the partition, the next attempt starts with a new survey.
    let mut ask = |sql: String| scalar(connection, &sql).map_err(Error::retriable);
    let Some(constraint) = ask(format!("SELECT pg_get_partition_constraintdef({})", partition.oid))? else {
        return Ok(true);
    };
    let row_type = format!("{}.{}", quote_identifier(&partition.schema), quote_identifier(&partition.name));
    let mut values = Vec::new();
    for column in partition.columns.iter().filter(|column| constraint.contains(&column.replace('"', "\"\""))) {
        let value = text(table, row, column).map_or("NULL".to_owned(), quote_literal);
        let name = quote_identifier(column);
        values.push(format!("CASE WHEN true THEN {value} ELSE (NULL::{row_type}).{name} END AS {name}"));
    }
    Ok(ask(format!("SELECT {constraint} FROM (SELECT {}) changed", values.join(", ")))?.as_deref() == Some("t"))
}
