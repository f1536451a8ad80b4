//! A query in the form that is stored and run. Stored SQL is never planned again, so a later release must run a plan of
//! this [`VERSION`] with the same results and the same stored state.
//!
//! A row starts with the used columns of the first input. Each join appends the used columns of its own input, and then
//! its keys. The filter follows, and then each table function appends its result. An aggregation replaces the row with
//! its keys, the results of its aggregates, and the start and end of the window. All times are milliseconds.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};

use crate::error::list;
use crate::expr::{Expr, Op};
use crate::flink_job::Job;
use crate::semantics::Semantics;
use crate::source::{Source, SourceKind};
use crate::types::{Field, SqlType};
use crate::value::Value;

/// The latest version of plans. See [`Plan::version`].
pub const VERSION: u32 = 4;

/// A query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The streams and tables that it reads.
    pub inputs: Vec<Input>,
    /// One for each input after the first.
    pub joins: Vec<Join>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// The calls of table functions. Each has the type of one result.
    pub table_functions: Vec<Expr>,
    /// `GROUP BY`, `WINDOW` and `HAVING`.
    pub aggregation: Option<Aggregation>,
    /// If the rows before the aggregation are those of a table, its key. A row replaces the previous one of its key.
    pub table_key: Option<Vec<Expr>>,
    /// `SELECT` and `PARTITION BY`.
    pub output: Output,
    /// How it runs.
    pub options: Options,
    /// The script, if the query runs on Flink.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flink: Option<Box<Job>>,
}

/// A stream or table that a query reads.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Input {
    /// Its definition when the query was created.
    pub source: Source,
    /// The used columns, as ascending positions in [`Source::all_fields`].
    pub columns: Vec<usize>,
}

/// A join of the rows so far with the next input.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Join {
    /// Which unmatched rows are kept.
    pub kind: JoinKind,
    /// The kinds of input on both sides, which determine the algorithm.
    pub method: JoinMethod,
    /// The columns of the left row's key, followed by the bounds of its window if the inputs are windowed.
    pub left_keys: Vec<Expr>,
    /// The same for the right row. Its columns are counted from the start of that row.
    pub right_keys: Vec<Expr>,
    /// In a join of tables on a foreign key, the primary key of the left row, which is also that of the result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub primary_key: Vec<Expr>,
    /// The condition without which a left row has no match. `left_keys` can be the key of an earlier outer join, which
    /// has a value even where the columns that it stands for are NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) guard: Option<Expr>,
}

/// The kinds of join.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "SQL's names")]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

/// The kind of a join, by its inputs.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum JoinMethod {
    /// Each row of a stream with the current row of a table.
    StreamTable,
    /// The rows of two streams that are close in time.
    StreamStream(JoinWindow),
    /// The current rows of two tables.
    TableTable {
        /// After a full join, the column that is joined on. A left row in which it is NULL counts as deleted.
        required: Option<Expr>,
    },
}

/// `WITHIN` and `GRACE PERIOD`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinWindow {
    /// How much earlier than the left row the right one may be.
    pub before: i64,
    /// How much later it may be.
    pub after: i64,
    /// How long a row is kept after its window.
    pub grace: i64,
    /// Whether an unmatched row is emitted at once, and not when its window closes.
    pub is_eager: bool,
}

/// The groups of a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Aggregation {
    /// `GROUP BY`.
    pub keys: Vec<Expr>,
    /// The calls of aggregate functions.
    pub aggregates: Vec<Expr>,
    /// `WINDOW`.
    pub window: Option<Window>,
    /// `HAVING`, on the aggregated row.
    pub having: Option<Expr>,
    /// Whether each group is emitted once: when its window closes, or at the end of a pull query.
    pub is_final: bool,
    /// Whether the query fails if the filter, a key or an aggregate cannot be computed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_strict: bool,
}

/// The windows of an aggregation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Window {
    /// The kind and size.
    pub kind: WindowKind,
    /// How long a window accepts rows after its end.
    pub grace: i64,
}

/// The kinds of window.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "SQL's names")]
pub enum WindowKind {
    Tumbling { size: i64 },
    Hopping { size: i64, advance: i64 },
    Session { gap: i64 },
}

/// The result of a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Output {
    /// The columns of the target, in its order.
    pub columns: Vec<Expr>,
    /// The start and end of the window in the target's keys.
    pub window: Option<[Expr; 2]>,
    /// Where the rows go.
    pub target: Target,
}

/// Where the rows of a query go.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Target {
    /// A persistent query writes to the topic of a stream or table.
    Topic(Box<Source>),
    /// A push or pull query returns rows.
    Client(Client),
}

/// The result of a push or pull query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Client {
    /// The columns.
    pub fields: Vec<Field>,
    /// For each column, whether it is a part of the key, and so has a value in a tombstone.
    pub is_key: Vec<bool>,
    /// Whether the query ends at the current end of its input.
    pub is_pull: bool,
    /// For a pull query on a table, the only keys that can satisfy the filter.
    pub lookups: Option<Vec<Vec<Value>>>,
    /// `ORDER BY`: each expression, and whether it is descending.
    pub order: Vec<(Expr, bool)>,
    /// `LIMIT`.
    pub limit: Option<u64>,
}

/// The settings of a query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Options {
    /// `ADVANCE_ON_IDLE`.
    pub advance_on_idle: Option<u64>,
    /// `LOAD_TABLE_FIRST`.
    pub loads_tables_first: bool,
    /// `STATE_LIMIT` in bytes.
    pub state_limit: u64,
    /// Whether `errors.tolerance` is `all`.
    pub tolerates_errors: bool,
    /// Whether updates of a key are never merged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writes_every_update: bool,
    /// `IDLE_TIMEOUT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_timeout: Option<u64>,
    /// `TABLE_HISTORY`. Without it, the records of a stream meet the current rows of a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_history: Option<i64>,
    /// The names of the problems for which the query fails although it tolerates errors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fatal_problems: Vec<String>,
    /// Tells release 0.5.0 that the first row of a key in a table with a TIMESTAMP column also applies to older events.
    /// Later releases follow that rule in every plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) meets_first_rows: bool,
    /// The tables of lookups whose records have the times of a TIMESTAMP column of the table that they are copied from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) copies_with_event_times: Vec<usize>,
    /// Whether `tidelog.watermark.header` is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) omits_watermarks: bool,
    /// `tidelog.skip.mismatches`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_mismatches: bool,
    /// `tidelog.semantics`.
    #[serde(default, skip_serializing_if = "Semantics::is_ksqldb")]
    pub(crate) semantics: Semantics,
}

/// The reason that a stored plan or catalog entry cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoredError {
    /// A later release has written it.
    #[error("it has version {0}, and this server supports at most version {VERSION}: upgrade the server")]
    UnsupportedVersion(u32),
    /// It is not what any release writes.
    #[error("it is damaged: {0}")]
    Damaged(String),
}

/// Returns the version and base64, so that no config provider finds a user's `${...}` in it.
pub(crate) fn encode<T: Serialize>(version: u32, item: &T) -> String {
    format!(
        "{version}:{}",
        BASE64_STANDARD.encode(serde_json::to_vec(item).expect("plans have no maps that JSON rejects"))
    )
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, StoredError> {
    let damaged = |error: &dyn fmt::Display| StoredError::Damaged(error.to_string());
    let (version, content) = text.split_once(':').unwrap_or_default();
    match version.parse().map_err(|_| damaged(&"it has no version"))? {
        1..=VERSION => {
            let json = BASE64_STANDARD.decode(content).map_err(|error| damaged(&error))?;
            serde_json::from_slice(&json).map_err(|error| damaged(&error))
        }
        other => Err(StoredError::UnsupportedVersion(other)),
    }
}

impl Plan {
    /// Returns the text in which the plan is stored. It has only letters, digits and `:+/=`.
    pub fn encode(&self) -> String {
        encode(self.version(), self)
    }

    /// Returns the earliest version that has all its features. Version 2 adds foreign-key joins, `writes_every_update`,
    /// `idle_timeout`, `table_history` and `fatal_problems`. Version 3 adds joins on several columns.
    pub fn version(&self) -> u32 {
        if self.needs_version_4() {
            return 4;
        }
        if self.has_composite_join() {
            return 3;
        }
        let Options { writes_every_update, idle_timeout, table_history, .. } = self.options;
        let has_options = writes_every_update || idle_timeout.is_some() || table_history.is_some();
        if has_options || !self.options.fatal_problems.is_empty() || self.joins.iter().any(Join::is_on_foreign_key) {
            2
        } else {
            1
        }
    }

    /// Returns whether release 0.5.0 would misread the plan.
    fn needs_version_4(&self) -> bool {
        let mut sources = self.inputs.iter().map(|input| &input.source).chain(self.sink());
        if sources.any(Source::needs_version_4) || !self.options.semantics.is_ksqldb() {
            return true;
        }
        let mut copy = self.clone();
        let mut all: Vec<&Expr> = copy.row_expressions().into_iter().map(|expr| &*expr).collect();
        all.extend(&self.output.columns);
        all.extend(self.joins.iter().flat_map(|join| &join.right_keys));
        all.extend(self.aggregation.iter().flat_map(|aggregation| &aggregation.having));
        let mut is_new = false;
        for expr in all {
            expr.walk(&mut |part| {
                is_new |= part.ty.contains(&SqlType::has_micros)
                    || matches!(&part.op, Op::Call(function) if function.name == "DATE_TRUNC");
            });
        }
        is_new
    }

    /// Reads the result of [`Self::encode`].
    pub fn decode(text: &str) -> Result<Self, StoredError> {
        decode(text)
    }

    /// Returns the stream or table that a persistent query writes to.
    pub fn sink(&self) -> Option<&Source> {
        if let Target::Topic(sink) = &self.output.target { Some(sink) } else { None }
    }

    /// Returns the result of a push or pull query.
    pub fn client(&self) -> Option<&Client> {
        if let Target::Client(client) = &self.output.target { Some(client) } else { None }
    }

    /// Returns whether the result is a stream or a table.
    pub fn kind(&self) -> SourceKind {
        if self.aggregation.is_some() || self.table_key.is_some() { SourceKind::Table } else { SourceKind::Stream }
    }

    /// Returns whether the query needs a store, and if it is persistent, a changelog topic.
    pub fn is_stateful(&self) -> bool {
        !self.joins.is_empty() || self.kind() == SourceKind::Table
    }

    pub(crate) fn has_composite_join(&self) -> bool {
        let bounds = if self.inputs[0].source.window.is_some() { 2 } else { 0 };
        self.joins.iter().any(|join| join.left_keys.len() > 1 + bounds)
    }

    /// Returns whether the query leaves out updates of its table under load, unless a join waits for it.
    pub fn may_merge_updates(&self) -> bool {
        let is_final = self.aggregation.as_ref().is_some_and(|it| it.is_final);
        self.sink().is_some_and(Source::is_table)
            && !is_final
            && !self.options.writes_every_update
            && self.flink.is_none()
    }

    /// Returns whether the query writes a stream whose times are those of its inputs, and so has [`Times`] to publish.
    ///
    /// [`Times`]: crate::engine::Times
    pub fn publishes_times(&self) -> bool {
        let keeps_times = self.sink().is_some_and(|sink| !sink.is_table() && sink.timestamp.is_none());
        keeps_times && self.flink.is_none() && !self.options.omits_watermarks
    }

    pub(crate) fn is_pull(&self) -> bool {
        self.client().is_some_and(|client| client.is_pull)
    }

    pub(crate) fn window(&self) -> Option<Window> {
        self.aggregation.as_ref()?.window
    }

    /// Returns whether the result of an aggregate grows with the rows of its group, beyond a few values.
    pub fn has_large_groups(&self) -> bool {
        const FEW_VALUES: i32 = 16;
        self.aggregation.iter().flat_map(|aggregation| &aggregation.aggregates).any(|call| {
            let Op::Call(function) = call.op else { return false };
            // An aggregate that keeps several values takes their number as its last INT constant.
            let limit = call.args.iter().skip(1).rev().find_map(|argument| match argument.as_literal() {
                Some(Value::Int(limit)) => Some(*limit),
                _ => None,
            });
            match limit {
                Some(limit) => limit > FEW_VALUES && matches!(call.ty, SqlType::Array(_)),
                None => matches!(function.name, "COLLECT_LIST" | "COLLECT_SET" | "HISTOGRAM"),
            }
        })
    }

    /// Returns whether the query has windows that close as the time of its streams advances.
    pub fn has_windows(&self) -> bool {
        self.window().is_some() || self.joins.iter().any(|join| matches!(join.method, JoinMethod::StreamStream(_)))
    }

    /// Returns whether a window is closed only to free its state, so that closing it later changes no result.
    pub(crate) fn can_close_late(&self) -> bool {
        let emits_unmatched = |join: &Join| {
            join.kind != JoinKind::Inner && matches!(join.method, JoinMethod::StreamStream(window) if !window.is_eager)
        };
        !self.aggregation.as_ref().is_some_and(|it| it.is_final) && !self.joins.iter().any(emits_unmatched)
    }

    /// Returns all expressions on the joined row, apart from those on a right input alone.
    pub(crate) fn row_expressions(&mut self) -> Vec<&mut Expr> {
        let mut all: Vec<&mut Expr> = self.filter.iter_mut().chain(&mut self.table_functions).collect();
        all.extend(self.table_key.iter_mut().flatten());
        for join in &mut self.joins {
            all.extend(&mut join.left_keys);
            all.extend(join.primary_key.iter_mut().chain(&mut join.guard));
            if let JoinMethod::TableTable { required } = &mut join.method {
                all.extend(required);
            }
        }
        if let Some(aggregation) = &mut self.aggregation {
            all.extend(aggregation.keys.iter_mut().chain(&mut aggregation.aggregates));
            return all;
        }
        all.extend(self.output.columns.iter_mut().chain(self.output.window.iter_mut().flatten()));
        if let Target::Client(client) = &mut self.output.target {
            all.extend(client.order.iter_mut().map(|(expr, _)| expr));
        }
        all
    }
}

impl Join {
    pub(crate) fn is_on_foreign_key(&self) -> bool {
        !self.primary_key.is_empty()
    }
}

/// Formats one step on each line, for EXPLAIN.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Read {}", self.inputs[0])?;
        for (join, input) in self.joins.iter().zip(&self.inputs[1..]) {
            writeln!(f, "{join} with {input}")?;
        }
        self.filter.iter().try_for_each(|filter| writeln!(f, "Keep rows where {filter}"))?;
        self.table_functions.iter().try_for_each(|call| writeln!(f, "Produce rows with {call}"))?;
        if let Some(Aggregation { keys, aggregates, window, having, is_final, .. }) = &self.aggregation {
            let keys = if keys.is_empty() { "all rows".to_owned() } else { format!("each {}", list(keys)) };
            let window = window.map(|window| format!(" in {window}")).unwrap_or_default();
            writeln!(f, "Compute {} for {keys}{window}{}", list(aggregates), if *is_final { ", once" } else { "" })?;
            having.iter().try_for_each(|having| writeln!(f, "Keep groups where {having}"))?;
        }
        let columns = list(&self.output.columns);
        match &self.output.target {
            Target::Topic(sink) => {
                write!(f, "Write {columns} to {} {} (topic {})", sink.kind, sink.name, sink.topic)?;
                self.flink.iter().try_for_each(|job| write!(f, "\n\nOn Flink:\n{job}"))
            }
            Target::Client(Client { lookups, order, limit, .. }) => {
                write!(f, "Return {columns}")?;
                lookups.iter().try_for_each(|keys| write!(f, ", looking up {} keys", keys.len()))?;
                order.iter().try_for_each(|(by, is_descending)| {
                    write!(f, ", by {by}{}", if *is_descending { " DESC" } else { "" })
                })?;
                limit.iter().try_for_each(|limit| write!(f, ", at most {limit} rows"))
            }
        }
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Source { kind, name, topic, .. } = &self.source;
        let fields = self.source.all_fields();
        write!(f, "{kind} {name} (topic {topic}; columns {})", list(self.columns.iter().map(|it| &fields[*it])))
    }
}

impl fmt::Display for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.left_keys.iter().zip(&self.right_keys).map(|(left, right)| format!("{left} = {right}"));
        write!(f, "{:?} join on {}", self.kind, pairs.collect::<Vec<_>>().join(" AND "))?;
        let JoinMethod::StreamStream(JoinWindow { before, after, grace, is_eager }) = self.method else {
            return Ok(());
        };
        write!(
            f,
            " within ({before} ms, {after} ms) and {}{grace} ms of grace",
            if is_eager { "the default " } else { "" }
        )
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            WindowKind::Tumbling { size } => write!(f, "tumbling windows of {size} ms")?,
            WindowKind::Hopping { size, advance } => write!(f, "windows of {size} ms every {advance} ms")?,
            WindowKind::Session { gap } => write!(f, "sessions with a gap of {gap} ms")?,
        }
        write!(f, " with {} ms of grace", self.grace)
    }
}
