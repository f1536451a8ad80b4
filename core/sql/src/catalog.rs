//! The streams, tables, types and persistent queries that exist. A catalog is a value: the host stores each [`Edit`] as
//! one record of a compacted topic, and applies the records that it reads.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::plan::{self, Plan, StoredError};
use crate::semantics::Semantics;
use crate::session::Session;
use crate::source::Source;
use crate::types::SqlType;

/// Everything that statements have created.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Catalog {
    sources: BTreeMap<String, Definition>,
    types: BTreeMap<String, SqlType>,
    queries: BTreeMap<String, Query>,
    /// The ids of the queries that read and that write each topic.
    topic_readers: TopicIndex,
    topic_writers: TopicIndex,
    next_query: u64,
}

#[derive(Clone, PartialEq, Debug, Default)]
struct TopicIndex(BTreeMap<String, Vec<String>>);

impl TopicIndex {
    /// Returns the ids in order.
    fn get(&self, topic: &str) -> &[String] {
        self.0.get(topic).map_or(&[], Vec::as_slice)
    }

    fn set(&mut self, topic: &str, id: &String, is_listed: bool) {
        let mut ids = self.0.remove(topic).unwrap_or_default();
        match ids.binary_search(id) {
            Ok(position) if !is_listed => drop(ids.remove(position)),
            Err(position) if is_listed => ids.insert(position, id.clone()),
            _ => {}
        }
        if !ids.is_empty() {
            self.0.insert(topic.to_owned(), ids);
        }
    }
}

/// A stream or table in the catalog.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Definition {
    /// The stream or table.
    pub source: Source,
    /// The statement that created it.
    pub statement: String,
    /// Whether that has `AS SELECT`.
    pub is_derived: bool,
    /// Whether the sums of decimals in its query have more digits than their arguments. A replacement keeps that.
    #[serde(default)]
    pub(crate) has_wide_sums: bool,
    /// `tidelog.semantics` when it was first created. A replacement keeps that.
    #[serde(default, skip_serializing_if = "Semantics::is_ksqldb")]
    pub(crate) semantics: Semantics,
}

impl Definition {
    fn version(&self) -> u32 {
        if self.source.needs_version_4() { 4 } else { 1 }
    }
}

/// A persistent query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Query {
    /// An id such as `CSAS_ORDERS_3`. It has only letters, digits and underscores.
    pub id: String,
    /// A number that no other query has had, for the names of its topics. A replacement keeps it.
    pub number: u64,
    /// The statement.
    pub statement: String,
    /// The plan.
    pub plan: Plan,
    /// Whether the statement is `INSERT INTO`.
    pub is_insert: bool,
    /// Whether it has been paused.
    pub is_paused: bool,
    /// The session's settings when it was created.
    pub settings: BTreeMap<String, String>,
}

/// A change to one entry. `None` removes it.
#[derive(Clone, PartialEq, Debug)]
pub enum Edit {
    /// A stream or table, by name.
    Source(String, Option<Box<Definition>>),
    /// A type, by name.
    Type(String, Option<SqlType>),
    /// A query, by id.
    Query(String, Option<Box<Query>>),
    /// The number of the next query.
    NextQuery(u64),
}

impl Edit {
    /// Returns the key and the value of a record.
    pub fn encode(&self) -> (String, Option<String>) {
        match self {
            Self::Source(name, source) => {
                (format!("source-{name}"), source.as_ref().map(|it| plan::encode(it.version(), it)))
            }
            Self::Type(name, ty) => {
                let version = |ty: &SqlType| if ty.contains(&SqlType::has_micros) { 4 } else { 1 };
                (format!("type-{name}"), ty.as_ref().map(|it| plan::encode(version(it), it)))
            }
            Self::Query(id, query) => {
                (format!("query-{id}"), query.as_ref().map(|it| plan::encode(it.plan.version(), it)))
            }
            Self::NextQuery(number) => ("next-query".to_owned(), Some(plan::encode(1, number))),
        }
    }

    /// Reads the result of [`Self::encode`].
    pub fn decode(key: &str, value: Option<&str>) -> Result<Self, StoredError> {
        Ok(match key.split_once('-').unwrap_or_default() {
            ("source", name) => Self::Source(name.to_owned(), value.map(plan::decode).transpose()?),
            ("type", name) => Self::Type(name.to_owned(), value.map(plan::decode).transpose()?),
            ("query", id) => Self::Query(id.to_owned(), value.map(plan::decode).transpose()?),
            ("next", "query") => Self::NextQuery(value.map_or(Ok(0), plan::decode)?),
            _ => return Err(StoredError::Damaged("its key is unknown".to_owned())),
        })
    }
}

impl Catalog {
    /// Applies an edit.
    pub fn apply(&mut self, edit: Edit) {
        fn set<T>(map: &mut BTreeMap<String, T>, key: String, value: Option<T>) {
            match value {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        match edit {
            Edit::Source(name, source) => set(&mut self.sources, name, source.map(|source| *source)),
            Edit::Type(name, ty) => set(&mut self.types, name, ty),
            Edit::Query(id, query) => {
                self.set_indexed(&id, false);
                set(&mut self.queries, id.clone(), query.map(|query| *query));
                self.set_indexed(&id, true);
            }
            Edit::NextQuery(number) => self.next_query = number,
        }
    }

    fn set_indexed(&mut self, id: &String, is_indexed: bool) {
        let Some(query) = self.queries.get(id) else { return };
        for input in &query.plan.inputs {
            self.topic_readers.set(&input.source.topic, id, is_indexed);
        }
        if let Some(sink) = query.plan.sink() {
            self.topic_writers.set(&sink.topic, id, is_indexed);
        }
    }

    /// Returns the streams and tables by name.
    pub fn sources(&self) -> &BTreeMap<String, Definition> {
        &self.sources
    }

    /// Returns the semantics for a statement that creates or replaces a stream or table.
    pub(crate) fn semantics(&self, name: &str, session: &Session) -> Semantics {
        self.sources.get(name).map_or_else(|| session.semantics(), |old| old.semantics)
    }

    /// Returns the types of `CREATE TYPE` by name.
    pub fn types(&self) -> &BTreeMap<String, SqlType> {
        &self.types
    }

    /// Returns the persistent queries by id.
    pub fn queries(&self) -> &BTreeMap<String, Query> {
        &self.queries
    }

    /// Returns the queries that read a stream or table.
    pub fn readers(&self, name: &str) -> impl Iterator<Item = &Query> {
        self.queries.values().filter(move |query| query.plan.inputs.iter().any(|input| input.source.name == name))
    }

    /// Returns the queries that write to a stream or table.
    pub fn writers(&self, name: &str) -> impl Iterator<Item = &Query> {
        self.queries.values().filter(move |query| query.plan.sink().is_some_and(|sink| sink.name == name))
    }

    /// Returns the queries whose results reach these topics, directly or through others. Each comes after those whose
    /// results it reads.
    pub fn upstream<'a>(&self, topics: impl Iterator<Item = &'a str>) -> Vec<&Query> {
        let writers = |topic: &str| -> Vec<(&Query, bool)> {
            self.topic_writers.get(topic).iter().map(|id| (&self.queries[id], false)).collect()
        };
        let mut pending: Vec<_> = topics.flat_map(writers).collect();
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        while let Some((query, has_inputs)) = pending.pop() {
            if has_inputs {
                found.push(query);
            } else if seen.insert(&query.id) {
                pending.push((query, true));
                pending.extend(query.plan.inputs.iter().flat_map(|input| writers(&input.source.topic)));
            }
        }
        found
    }

    /// Returns the queries that the results of a query reach, directly or through others.
    pub fn downstream(&self, id: &str) -> Vec<&Query> {
        let mut pending = Vec::from_iter(self.queries.get(id));
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        while let Some(query) = pending.pop() {
            let Some(sink) = query.plan.sink() else { continue };
            for id in self.topic_readers.get(&sink.topic) {
                if seen.insert(id) {
                    pending.push(&self.queries[id]);
                    found.push(&self.queries[id]);
                }
            }
        }
        found
    }

    /// Returns whether the records of a topic reach a plan, directly or through other queries.
    pub(crate) fn reaches(&self, topic: &str, plan: &Plan) -> bool {
        let upstream = self.upstream(plan.inputs.iter().map(|input| input.source.topic.as_str()));
        let plans = upstream.into_iter().map(|query| &query.plan).chain([plan]);
        plans.flat_map(|plan| &plan.inputs).any(|input| input.source.topic == topic)
    }

    pub(crate) fn next_query(&self) -> u64 {
        self.next_query
    }
}
