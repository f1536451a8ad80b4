//! Reads the large values that the stream omits from an update of a row's key.
//!
//! Consumers see such an update as a delete and an insert, possibly in different partitions, so they cannot take the
//! values from the old row. The table may already have newer values, in which case later changes in the stream do too.

use tidelog_connectors_common::status;
use tidelog_postgres_client::{Connection, quote_identifier};
use tidelog_sdk::{Error, Result};

use super::key_column::KeyColumn;
use super::visibility::Visibility;
use crate::events::{Decoder, Definition};
use crate::pgoutput::{Cell, Change};

/// The SQLSTATEs of an undefined table and an undefined column.
const UNDEFINED_NAMES: [&str; 2] = ["42P01", "42703"];

/// Returns the omitted values that the table still has, each with the index of its column.
///
/// Fails if the server refuses the query, for example for a missing privilege, so that a restart can read the values.
pub(super) fn read(
    visibility: &mut Visibility,
    connection: &mut Connection,
    decoder: &Decoder<'_>,
    change: &Change<'_>,
) -> Result<Vec<(usize, Option<String>)>> {
    let (Some(old), Some(new)) = (&change.old, &change.new) else { return Ok(Vec::new()) };
    let Some(table) = decoder.table(change.oid) else { return Ok(Vec::new()) };
    let omitted = table.omitted_from_key_change(old, new);
    let Some(sql) = query(&table.definition, &omitted, old, new) else { return Ok(Vec::new()) };
    visibility.wait(connection, decoder.xid())?;
    let problem = format!("cannot read the large values of a row of {} whose key changed", table.name);
    match connection.query(&sql).map(<[_; 1]>::try_from) {
        Ok(Ok([row])) => return Ok(omitted.into_iter().zip(row).collect()),
        // A later change in the stream moves or deletes the row.
        Ok(Err(_)) => tidelog_sdk::warn(format!("{problem}: the new key no longer identifies a row")),
        Err(error) if error.is_retriable() => return Err(error.into()),
        // The table or a column has been dropped or renamed since the update, so a restart would not help.
        Err(error) if error.code().is_some_and(|code| UNDEFINED_NAMES.contains(&code)) => {
            status::report(format!("{problem}: {error}"));
        }
        Err(error) => {
            return Err(Error::config(format!(
                "{problem}: {error}. Let the user select the row and restart the task, or set \
                 tidelog.reselect.on.key.change=false to send a placeholder for these values"
            )));
        }
    }
    Ok(Vec::new())
}

fn query(table: &Definition, omitted: &[usize], old: &[Cell<'_>], new: &[Cell<'_>]) -> Option<String> {
    if omitted.is_empty() || table.key.is_empty() {
        return None;
    }
    let column = |index: &usize| quote_identifier(&table.columns[*index].name);
    let condition = |index: &usize| match (new[*index], old[*index]) {
        (Cell::Text(text), _) | (Cell::Unchanged, Cell::Text(text)) => {
            let key = KeyColumn::new(table, &table.columns[*index].name);
            Some(format!("{} = {}", key.operand(), key.value(str::from_utf8(text).ok()?)))
        }
        _ => None,
    };
    let columns = omitted.iter().map(column).collect::<Vec<_>>().join(", ");
    let key = table.key.iter().map(condition).collect::<Option<Vec<_>>>()?.join(" AND ");
    let (schema, name) = (quote_identifier(&table.schema), quote_identifier(&table.name));
    Some(format!("SELECT {columns} FROM {schema}.{name} WHERE {key} LIMIT 2"))
}
