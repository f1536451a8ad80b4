//! The fields of the source offset that seldom change: the log that the position belongs to, the tables whose rows the
//! topics have, and the snapshots that are due. Kafka Connect allows only flat offsets, so lists are stored as text.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use tidelog_sdk::{Error, Result};

use crate::offset::Lsn;

const TABLES: &str = "tables";
const HIDDEN: &str = "hidden_columns";
const SNAPSHOTS: &str = "snapshots";
const PAUSED: &str = "snapshots_paused";
const DEBEZIUM_SNAPSHOTS: &str = "incremental_snapshot_collections";

/// Offsets of Debezium and of tidelog 0.2.0 have none of these fields.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    pub origin: Option<Origin>,
    /// An encoded `Coverage`.
    pub tables: Option<String>,
    pub hidden: Option<HiddenColumns>,
    pub requests: Vec<Request>,
    pub is_paused: bool,
}

/// The columns that the settings hide, by identities that outlast a rename.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct HiddenColumns {
    /// A hash of the patterns that selected them.
    pub rules: u32,
    /// The object id of each column's table, and its number there.
    pub columns: Vec<(u32, i16)>,
}

/// Identifies a write-ahead log, and the part of it that the connector reads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// As text, because many JSON tools would round the number.
    pub system_id: String,
    pub timeline: u32,
    /// Where the timeline branches off. Two promoted standbys can choose the same timeline number.
    pub timeline_lsn: Lsn,
    pub database_oid: u32,
    /// When the server started. Its files cannot have been replaced while this stays the same.
    pub server_start: String,
    /// The options that select the stream's transactions.
    pub stream_options: String,
}

impl Origin {
    pub(crate) fn has_same_database(&self, other: &Self) -> bool {
        self.system_id == other.system_id && self.database_oid == other.database_oid
    }
}

/// A snapshot of one table that is due.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Request {
    pub oid: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    #[serde(skip_serializing_if = "is_false")]
    pub is_blocking: bool,
    /// Whether the table has just joined the stream, so that open transactions may have unpublished changes of it.
    #[serde(skip_serializing_if = "is_false")]
    pub is_new: bool,
    /// Whether the snapshot is taken only after a signal. Until then, the status reports the missing rows.
    #[serde(skip_serializing_if = "is_false")]
    pub needs_signal: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<Cursor>,
    /// Why the snapshot has failed. The next start tries it again.
    #[serde(skip)]
    pub error: Option<String>,
}

/// How far an incremental snapshot has read its table, in the order of a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// The names and types of the key's columns.
    pub key: Vec<String>,
    pub after: Option<Vec<String>>,
    /// The greatest key at the start. Later rows are in the stream.
    pub last: Vec<String>,
    pub rows: u64,
}

/// A table of an incremental snapshot that Debezium has not finished.
#[derive(Deserialize)]
pub(crate) struct DebeziumRequest {
    #[serde(rename = "incremental_snapshot_collections_id")]
    pub table: String,
    #[serde(rename = "incremental_snapshot_collections_additional_condition")]
    pub filter: Option<String>,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

impl State {
    pub(crate) fn parse(offset: &Json) -> Result<Self> {
        let invalid = |error: serde_json::Error| Error::config(format!("invalid offset {offset}: {error}"));
        let origin = offset.get("system_id").map(|_| Origin::deserialize(offset)).transpose().map_err(invalid)?;
        let requests = offset[SNAPSHOTS].as_str().map(serde_json::from_str).transpose().map_err(invalid)?;
        Ok(Self {
            origin,
            tables: offset[TABLES].as_str().map(str::to_owned),
            hidden: offset[HIDDEN].as_str().map(serde_json::from_str).transpose().map_err(invalid)?,
            requests: requests.unwrap_or_default(),
            is_paused: offset[PAUSED] == true,
        })
    }

    pub(crate) fn to_fields(&self) -> Result<Map<String, Json>> {
        let mut fields = match serde_json::to_value(&self.origin)? {
            Json::Object(fields) => fields,
            _ => Map::new(),
        };
        if let Some(tables) = &self.tables {
            fields.insert(TABLES.to_owned(), tables.as_str().into());
        }
        if let Some(hidden) = &self.hidden {
            fields.insert(HIDDEN.to_owned(), serde_json::to_string(hidden)?.into());
        }
        if !self.requests.is_empty() {
            fields.insert(SNAPSHOTS.to_owned(), serde_json::to_string(&self.requests)?.into());
        }
        if self.is_paused {
            fields.insert(PAUSED.to_owned(), true.into());
        }
        Ok(fields)
    }
}

impl DebeziumRequest {
    pub(crate) fn parse(offset: &Json) -> Vec<Self> {
        let Some(text) = offset[DEBEZIUM_SNAPSHOTS].as_str() else { return Vec::new() };
        // Before version 2.0, the field is a list of names.
        let named = |table: &str| Self { table: table.to_owned(), filter: None };
        serde_json::from_str(text).unwrap_or_else(|_| text.split(',').map(named).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn state_survives_the_store_as_flat_fields() {
        let origin = Origin {
            system_id: u64::MAX.to_string(),
            timeline: 2,
            timeline_lsn: Lsn(7),
            database_oid: 5,
            server_start: "1.5".to_owned(),
            stream_options: "a".to_owned(),
        };
        let cursor = Cursor { key: vec!["id int4".to_owned()], after: None, last: vec!["9".to_owned()], rows: 0 };
        let requests = vec![Request { oid: 3, is_new: true, cursor: Some(cursor), ..Request::default() }];
        let hidden = Some(HiddenColumns { rules: 1, columns: vec![(3, 2)] });
        let state = State { origin: Some(origin), tables: Some("t".to_owned()), hidden, requests, is_paused: true };
        let fields = state.to_fields().unwrap();
        assert!(fields.values().all(|value| !value.is_object() && !value.is_array()));
        assert_eq!(State::parse(&fields.into()).unwrap(), state);
    }

    #[test]
    fn offset_of_an_earlier_release_has_the_empty_state() {
        assert_eq!(State::parse(&json!({ "lsn": 5, "lsn_commit": 5 })).unwrap(), State::default());
        assert!(State::parse(&json!({ "lsn": 5, "system_id": "1" })).is_err());
    }
}
