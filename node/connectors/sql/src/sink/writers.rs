//! Remembers which topics have written to each table, because the truncate of one must not delete another's rows.
//!
//! Routers and `table.name.format` can both merge topics, and a task sees only some, so the store has the list.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidelog_sdk::{Error, Result};

use super::store::{Store, invalid_state};
use crate::database::{Database, POSITIONS_TABLE, TableName};

/// A table's row in the store has this number in place of a partition's.
const PARTITION: i32 = -2;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Row {
    /// At most two, which suffice to show that the table is shared.
    topics: Vec<String>,
}

impl Row {
    /// Returns whether the topic had to be added.
    fn add(&mut self, topic: &str) -> bool {
        let is_new = self.topics.len() < 2 && self.topics.iter().all(|known| known != topic);
        if is_new {
            self.topics.push(topic.to_owned());
        }
        is_new
    }
}

/// The topics that this task has noted, by table.
#[derive(Default)]
pub(super) struct Writers(BTreeMap<TableName, Row>);

impl Writers {
    /// Notes a topic, by its name before the transforms, ahead of its first row. No transaction may be open.
    pub(super) fn add(
        &mut self,
        database: &mut dyn Database,
        store: &Store,
        table: &TableName,
        topic: &str,
    ) -> Result<()> {
        if !self.0.entry(table.clone()).or_default().add(topic) || store.problem.is_some() {
            return Ok(());
        }
        let result = store_topic(database, store, &table.to_string(), topic);
        if result.is_err() {
            self.0.remove(table);
        }
        result
    }

    /// Fails if another topic has written to the table.
    pub(super) fn check_sole(
        &self,
        database: &mut dyn Database,
        store: &Store,
        table: &TableName,
        topic: &str,
    ) -> Result<()> {
        let stored =
            if store.problem.is_none() { read(database, store, &table.to_string())?.1 } else { Row::default() };
        let mut topics = self.0.get(table).into_iter().flat_map(|row| &row.topics).chain(&stored.topics);
        let Some(other) = topics.find(|other| *other != topic) else { return Ok(()) };
        Err(Error::config(format!(
            "the truncate would also delete the rows of topic {other} from table {table}: set truncate.enabled=false \
             and delete this topic's rows yourself. If the table has no rows of {other}, delete the row with \
             topic_partition {PARTITION} for it from {POSITIONS_TABLE}, and restart the connector's tasks"
        )))
    }
}

fn store_topic(database: &mut dyn Database, store: &Store, table: &str, topic: &str) -> Result<()> {
    loop {
        let (revision, mut row) = read(database, store, table)?;
        if !row.add(topic) || store.replace(database, table, PARTITION, revision, &serde_json::to_string(&row)?)? {
            return Ok(());
        }
    }
}

fn read(database: &mut dyn Database, store: &Store, table: &str) -> Result<(i64, Row)> {
    let (revision, state) = store.read(database, table, PARTITION)?;
    Ok((revision, serde_json::from_str(&state).map_err(|error| invalid_state(table, &error))?))
}
