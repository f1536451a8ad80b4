//! The fields of the source offset that seldom change: the log that the position belongs to, the tables whose rows the
//! topics have, and the snapshots that are due. Kafka Connect allows only flat offsets, so lists are stored as text.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use tidelog_sdk::{Error, Result};

use crate::events::Definition;
use crate::offset::Lsn;
use crate::progress::{Part, Position};
use crate::shapes::{self, Shape};

const TABLES: &str = "tables";
const HIDDEN: &str = "hidden_columns";
const SNAPSHOTS: &str = "snapshots";
const FIRST: &str = "first_snapshot";
const PARTS: &str = "snapshot_parts";
const SHAPES: &str = "columns";
const DEPARTED: &str = "former_tables";
const PAUSED: &str = "snapshots_paused";
const DEBEZIUM_SNAPSHOTS: &str = "incremental_snapshot_collections";

/// Offsets of Debezium and of tidelog 0.2.0 have none of these fields.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    pub origin: Option<Origin>,
    /// An encoded `Coverage`.
    pub tables: Option<String>,
    pub hidden: Option<HiddenColumns>,
    pub shapes: Vec<Shape>,
    /// The hashes of the names whose topics have rows of tables that are no longer captured.
    pub departed: Vec<u32>,
    /// The unfinished tables of the snapshot that precedes the stream.
    pub first: Vec<Request>,
    /// The parts of snapshots that have seen transactions which the stream has yet to reach.
    pub parts: Vec<Part>,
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
    /// Whether the stream must omit the changes that the snapshot sees, so that no row counts twice.
    #[serde(skip_serializing_if = "is_false")]
    pub is_exact: bool,
    /// Whether a truncate precedes the rows.
    #[serde(skip_serializing_if = "is_false")]
    pub truncates: bool,
    /// The transaction that has truncated partitions. If the stream has it as a truncate, no snapshot is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub truncation: Option<u32>,
    /// Whether the topic has the rows already, so that they are sent as updates.
    #[serde(skip_serializing_if = "is_false")]
    pub is_reread: bool,
    /// The progress of a snapshot that pauses the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<Cursor>,
    /// Tells a request from an equal one that it replaces, whose chunk or wait must not count for it.
    #[serde(skip)]
    pub made_at: i64,
    /// Why the snapshot has failed. The next start tries it again.
    #[serde(skip)]
    pub error: Option<String>,
}

impl Request {
    /// Returns the request for a truncate and then all rows of a table.
    pub(crate) fn replacement(oid: u32) -> Self {
        Self { oid, is_new: true, is_exact: true, truncates: true, ..Self::default() }
    }

    /// Returns whether the requests differ at most in their progress.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.oid == other.oid
            && self.filter == other.filter
            && self.is_exact == other.is_exact
            && self.is_reread == other.is_reread
    }

    /// Returns whether the topic differs from the table until the snapshot is complete.
    pub(crate) fn is_automatic(&self) -> bool {
        self.is_exact || (self.is_reread && self.filter.is_none())
    }

    /// Returns whether the stream omits the changes of the unread rows. Before a truncate, they do no harm.
    pub(crate) fn replaces_changes(&self) -> bool {
        self.is_exact && (!self.truncates || self.position.is_some())
    }

    /// Returns whether rows were sent that the snapshot cannot tell from the others.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.position.as_ref().is_some_and(|position| position.key.is_empty())
    }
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

fn parse_list<T: DeserializeOwned>(field: &Json) -> serde_json::Result<Vec<T>> {
    serde_json::from_str(field.as_str().unwrap_or("[]"))
}

impl State {
    /// Adds the former names of its columns to the definition of a table.
    pub(crate) fn add_renames(&self, oid: u32, definition: &mut Definition) {
        let Some(shape) = self.shapes.iter().find(|shape| shape.oid == oid) else { return };
        let is_taken = |name: &str| definition.columns.iter().any(|column| column.name == name);
        let renames = definition.columns.iter().map(|column| shape.former_names(&column.name, &is_taken)).collect();
        definition.renames = renames;
    }

    pub(crate) fn parse(offset: &Json) -> Result<Self> {
        let invalid = |error: serde_json::Error| Error::config(format!("invalid offset {offset}: {error}"));
        let origin = offset.get("system_id").map(|_| Origin::deserialize(offset)).transpose().map_err(invalid)?;
        Ok(Self {
            origin,
            tables: offset[TABLES].as_str().map(str::to_owned),
            hidden: offset[HIDDEN].as_str().map(serde_json::from_str).transpose().map_err(invalid)?,
            shapes: parse_list(&offset[SHAPES]).map_err(invalid)?,
            departed: parse_list(&offset[DEPARTED]).map_err(invalid)?,
            first: parse_list(&offset[FIRST]).map_err(invalid)?,
            parts: parse_list(&offset[PARTS]).map_err(invalid)?,
            requests: parse_list(&offset[SNAPSHOTS]).map_err(invalid)?,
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
        let lists = [
            (SHAPES, serde_json::to_string(&shapes::abridge(&self.shapes))?),
            (DEPARTED, serde_json::to_string(&self.departed)?),
            (FIRST, serde_json::to_string(&self.first)?),
            (PARTS, serde_json::to_string(&self.parts)?),
            (SNAPSHOTS, serde_json::to_string(&self.requests)?),
        ];
        for (name, text) in lists {
            if text != "[]" {
                fields.insert(name.to_owned(), text.into());
            }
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
        let position =
            Some(Position { key: vec![("id".to_owned(), "integer".to_owned())], after: vec!["2".to_owned()] });
        let view = crate::progress::View::parse("false:5:9:5,7").unwrap();
        let state = State {
            origin: Some(origin),
            tables: Some("t".to_owned()),
            hidden,
            shapes: vec![Shape { oid: 3, ..Shape::default() }],
            departed: vec![8],
            first: vec![Request { oid: 4, is_exact: true, position: position.clone(), ..Request::default() }],
            parts: vec![Part { view, end: Lsn(9), tables: vec![4], position }],
            requests,
            is_paused: true,
        };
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
