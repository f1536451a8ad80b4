//! Collects the requests for snapshots that users insert into the signal table, whose columns are id, type and data.

use serde_json::Value as Json;

use crate::pgoutput::{Cell, Change};
use crate::settings::Patterns;

const DATA_BYTES_MAX: usize = 16 * 1024;
const REQUESTS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Signals {
    /// The object id of the signal table.
    pub table: Option<u32>,
    /// The tables that the current transaction requests.
    pub requests: Vec<Patterns>,
}

impl Signals {
    pub(super) fn observe(&mut self, change: &Change<'_>) {
        if let Some(row) = change.new.as_ref().filter(|_| self.table == Some(change.oid) && !change.is_update) {
            match self.parse(row) {
                Ok(tables) => self.requests.push(tables),
                Err(why) => tidelog_sdk::warn(format!("ignoring a signal: {why}")),
            }
        }
    }

    fn parse(&self, row: &[Cell<'_>]) -> Result<Patterns, String> {
        let [_, Cell::Text(b"execute-snapshot"), Cell::Text(data), ..] = row else {
            return Err("only the type execute-snapshot with data is supported".to_owned());
        };
        if data.len() > DATA_BYTES_MAX || self.requests.len() >= REQUESTS_MAX {
            return Err(format!("a transaction may have {REQUESTS_MAX} signals of up to {DATA_BYTES_MAX} bytes"));
        }
        let data: Json = serde_json::from_slice(data).map_err(|error| format!("invalid data: {error}"))?;
        if !data["additional-condition"].is_null() || !data["additional-conditions"][0].is_null() {
            return Err("conditions are not supported: use snapshot.select.statement.overrides".to_owned());
        }
        let tables = data["data-collections"].as_array().ok_or("data-collections must be a list of tables")?;
        let list = tables.iter().filter_map(Json::as_str).collect::<Vec<_>>().join(",").replace('"', "");
        Patterns::compile(&list)
    }
}
