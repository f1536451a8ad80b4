//! A query together with its input.

use serde_json::{Value, json};
use tidelog_protocol::rng::Rng;

use super::check::{self, Observed};
use super::draw::{Drawer, FOREIGN_KEY};
use super::evaluate::evaluate;
use super::expected::Witness;
use super::formats::Format;
use super::query::{Body, Query};
use super::rows::{Record, Topic};
use crate::DetailedViolation;

/// The kinds of query. The last three are joins.
pub const KINDS: [&str; 10] = [
    "stream",
    "table",
    "aggregate",
    "table-aggregate",
    "tumbling",
    "hopping",
    "session",
    "stream-table",
    "stream-stream",
    "table-table",
];

/// A drawn persistent query, with records for its inputs.
#[derive(Clone, Debug)]
pub struct Case {
    kind: &'static str,
    name: String,
    query: Query,
    records: Vec<Record>,
    shares_inputs: bool,
}

impl Case {
    /// Draws a case of any kind. The names of its topics start with `name`, which must be a lower-case SQL name. The
    /// times of its `count` records start at `start`, and rise by about 10 ms.
    pub fn draw(seed: u64, name: &str, start: i64, count: usize) -> Self {
        let kind = KINDS[Rng::stream(seed, &[0]).below(KINDS.len() as u64) as usize];
        Self::draw_one(Drawer::new(seed, true), kind, name, start, count)
    }

    /// Like [`Self::draw`], for one of the [`KINDS`], and without foreign keys, settings and times in the future.
    pub fn draw_kind(kind: &'static str, seed: u64, name: &str, start: i64, count: usize) -> Self {
        assert!(KINDS.contains(&kind), "{kind} is not a kind of query");
        Self::draw_one(Drawer::new(seed, false), kind, name, start, count)
    }

    fn draw_one(mut drawer: Drawer, kind: &'static str, name: &str, start: i64, count: usize) -> Self {
        let query = drawer.query(kind, name);
        let records = drawer.records(&query.inputs, start, count);
        Self { kind, name: name.to_owned(), query, records, shares_inputs: false }
    }

    /// Draws a case of each of `kinds`. They share two streams and two tables, and each has the records of all four.
    ///
    /// The topics must exist before the statements run. The first half of the records leaves out the last partition of
    /// `NAME_in1`, so that it can be added later. The last tenth has no new times, and can follow an idle period.
    pub fn draw_with_shared_inputs(
        kinds: &[&'static str],
        seed: u64,
        name: &str,
        start: i64,
        count: usize,
    ) -> Vec<Self> {
        Self::draw_many(Drawer::new(seed, false), kinds, name, start, count)
    }

    /// Like [`Self::draw_with_shared_inputs`], with foreign-key joins, queries that must write every update, and times
    /// in the future. The table `NAME_in3` also gains a partition. A further case may come first, whose output is an
    /// input of others.
    pub fn draw_varied(kinds: &[&'static str], seed: u64, name: &str, start: i64, count: usize) -> Vec<Self> {
        Self::draw_many(Drawer::new(seed, true), kinds, name, start, count)
    }

    /// Like [`Self::draw_varied`], with formulas, joins of three inputs, table functions, results that are too large,
    /// more NULLs, and other formats of `NAME_in0`. A foreign-key join follows if `kinds` has a join of tables.
    pub fn draw_extended(kinds: &[&'static str], seed: u64, name: &str, start: i64, count: usize) -> Vec<Self> {
        let mut kinds = kinds.to_vec();
        if kinds.contains(&"table-table") {
            kinds.push(FOREIGN_KEY);
        }
        Self::draw_many(Drawer::extended(seed), &kinds, name, start, count)
    }

    fn draw_many(mut drawer: Drawer, kinds: &[&'static str], name: &str, start: i64, count: usize) -> Vec<Self> {
        let inputs = drawer.share_inputs(name);
        let records = drawer.records(&inputs, start, count);
        let case = |kind, name, query| Self { kind, name, query, records: records.clone(), shares_inputs: true };
        let relays = [("stream", name.to_owned()), ("table", format!("{name}t"))].map(|(kind, name)| {
            drawer.relay(format!("{name}_out"), kind == "table").map(|query| case(kind, name, query))
        });
        let others = kinds.iter().enumerate().map(|(index, &kind)| {
            let name = format!("{name}{index}");
            let query = drawer.query(kind, &name);
            case(if kind == FOREIGN_KEY { "table-table" } else { kind }, name, query)
        });
        relays.into_iter().flatten().chain(others).collect()
    }

    /// Returns one of the [`KINDS`].
    pub fn kind(&self) -> &'static str {
        self.kind
    }

    /// Returns whether the query has a changelog.
    pub fn is_stateful(&self) -> bool {
        self.query.is_table() || !matches!(self.query.body, Body::Project { .. })
    }

    /// Returns the declaration of each input that no query writes, the settings, and then the query. The query must
    /// read its streams from their start.
    pub fn statements(&self) -> Vec<String> {
        let declare = |Topic { name, partitions, is_table, format, .. }: &Topic| {
            let (columns, format) = format.declaration();
            let (kind, key) = if *is_table { ("TABLE", "PRIMARY KEY") } else { ("STREAM", "KEY") };
            let partitions = if self.shares_inputs { String::new() } else { format!("PARTITIONS={partitions}, ") };
            // Compaction would remove records that the query has read before the checker can.
            format!(
                "CREATE {kind} {name} (k STRING {key}, g STRING, v BIGINT, w BIGINT{columns}) WITH (\
                 KAFKA_TOPIC='{name}', {format}, {partitions}CLEANUP_POLICY='delete');"
            )
        };
        let kind = if self.query.is_table() { "TABLE" } else { "STREAM" };
        let output = self.output_topic();
        let format = if self.inputs()[0].format == Format::Json { "" } else { ", VALUE_FORMAT='JSON'" };
        let query = format!("CREATE {kind} {output} WITH (KAFKA_TOPIC='{output}'{format}) AS {};", self.query.select());
        let setting = self.query.is_unbuffered.then(|| "SET 'cache.max.bytes.buffering'='0';".to_owned());
        self.inputs().iter().filter(|input| !input.is_derived).map(declare).chain(setting).chain([query]).collect()
    }

    /// Returns the topics that the query reads.
    pub fn inputs(&self) -> &[Topic] {
        &self.query.inputs
    }

    /// Returns the topic that the query writes.
    pub fn output_topic(&self) -> String {
        format!("{}_out", self.name)
    }

    /// Returns the records to produce, with the offsets that they get in empty topics.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Checks the committed records of the output and the values of the error topic against the committed `inputs`,
    /// which may lack or repeat drawn records. The records of each partition must be in the order of their offsets.
    ///
    /// The query must have processed all input, and all its partitions must have become idle.
    pub fn check(&self, inputs: &[Record], output: &[Record], errors: &[Vec<u8>]) -> Vec<DetailedViolation> {
        self.check_transactional(inputs, &[], output, errors)
    }

    /// Like [`Self::check`], for inputs that were committed in consecutive transactions. `transactions` has the number
    /// of each record's transaction, or `u64::MAX` if it is unknown. That leaves fewer orders to read them in.
    pub fn check_transactional(
        &self,
        inputs: &[Record],
        transactions: &[u64],
        output: &[Record],
        errors: &[Vec<u8>],
    ) -> Vec<DetailedViolation> {
        let observed = Observed::new(&self.query, output, errors);
        let origins = inputs.iter().map(|record| (record.topic.clone(), record.partition, record.offset));
        let transactions = origins.zip(transactions.iter().copied()).collect();
        let witness = Witness { transactions, ..observed.witness() };
        check::compare(&self.query, &self.output_topic(), &evaluate(&self.query, inputs, &witness), &observed)
    }

    /// Returns the structure of the query and the evaluation of `inputs`, for a comparison with another database.
    pub fn describe(&self, inputs: &[Record]) -> Value {
        let expected = evaluate(&self.query, inputs, &Witness::default());
        json!({
            "kind": self.kind,
            "select": self.query.select(),
            "query": self.query,
            "rows": expected.rows.iter().collect::<Vec<_>>(),
            "skipped": expected.skipped.iter().collect::<Vec<_>>(),
        })
    }
}
