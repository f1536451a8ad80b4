//! The script that runs a persistent query on Apache Flink, in the form that is stored with its plan.
//!
//! A savepoint fits only the script that has written it, so a query is translated once. Addresses, logins, start
//! offsets and the limits of the output topic are added for each submission.

use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};

/// The number of key groups in the state of every job, and so the largest parallelism.
pub const PARALLELISM_MAX: u32 = 720;

// The limits of the output topic as a script has them, with their defaults. No name or literal can contain a tab.
pub(crate) const RECORD_BYTES: &str = "/*\tmax.message.bytes */ 1048388";
pub(crate) const AHEAD_MS: &str = "/*\tmessage.timestamp.after.max.ms */ 3540000";
pub(crate) const BEHIND_MS: &str = "/*\tmessage.timestamp.before.max.ms */ 9223372036854775807";
/// Below the producer's `buffer.memory`.
const RECORD_BYTES_MAX: usize = 30_000_000;
/// Longer than the time since 1970, from which a new Kafka client counts its first backoff.
const ENDLESS_MS: &str = "1000000000000000";

/// A query in Flink's SQL.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Job {
    /// `tidelog.flink.parallelism`.
    pub parallelism: u32,
    /// A stream has the position that it has among the inputs of the plan.
    pub(crate) inputs: Vec<Table>,
    pub(crate) output: Table,
    pub(crate) insert: String,
}

/// A temporary table on a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Table {
    /// The quoted name.
    pub(crate) name: String,
    /// The definitions of the columns, the watermark and the primary key.
    pub(crate) columns: Vec<String>,
    pub(crate) options: Vec<(String, String)>,
}

/// The deployment settings that a script needs besides its query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Deployment {
    /// The settings of Flink's Kafka clients.
    pub kafka: Vec<(String, String)>,
    /// The schema registry, as Flink reaches it.
    pub registry_url: Option<String>,
    /// The consumer group that shows the lag. It is also the start of the transactional ids.
    pub group: String,
    /// For each input that is a stream, the first offset of each partition. Without them, it is read from its start.
    pub offsets: Vec<Option<Vec<i64>>>,
    /// The largest key, value and headers that the output topic accepts.
    pub record_bytes: Option<usize>,
    /// How far the timestamp of a result may be ahead of the clock.
    pub ahead_ms: Option<i64>,
    /// How far it may be behind the clock.
    pub behind_ms: Option<i64>,
    /// Whether the job only removes the Kafka transactions from the state that it restores. It has the same operators,
    /// but reads no records and commits nothing.
    pub drops_transactions: bool,
}

impl Job {
    /// Returns the settings of the gateway's session.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        // Flink orders the updates of a key by comparing whole results, which fails if their timestamps depend on the
        // clock. A script with such timestamps orders them itself. The savepoints of earlier ones have that operator.
        let orders_updates = if self.insert.contains(AHEAD_MS) { "NONE" } else { "AUTO" };
        let fixed = [
            ("execution.runtime-mode", "STREAMING"),
            ("execution.checkpointing.interval", "1 s"),
            ("execution.checkpointing.mode", "EXACTLY_ONCE"),
            ("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION"),
            // SQL can list a checkpoint only if it has another file than `_metadata`.
            ("execution.checkpointing.data-inline-threshold", "0 b"),
            // By default, a job restarts forever on a record that it cannot read.
            ("restart-strategy.type", "exponential-delay"),
            ("restart-strategy.exponential-delay.attempts-before-reset-backoff", "15"),
            // By default, a row of a table whose key is NULL fails the job.
            ("table.exec.sink.not-null-enforcer", "DROP"),
            ("table.exec.sink.upsert-materialize", orders_updates),
            ("table.exec.source.idle-timeout", "10 s"),
            ("table.exec.state.ttl", "0 ms"),
            ("table.local-time-zone", "UTC"),
        ];
        let sizes = [("parallelism.default", self.parallelism), ("pipeline.max-parallelism", PARALLELISM_MAX)];
        let fixed = fixed.into_iter().map(|(name, value)| (name, value.to_owned()));
        fixed.chain(sizes.map(|(name, value)| (name, value.to_string()))).collect()
    }

    /// Returns the statements, without semicolons. The last one submits the job.
    pub fn statements(&self, deployment: &Deployment) -> Vec<String> {
        let mut statements = Vec::new();
        for (index, table) in self.inputs.iter().enumerate() {
            let mut table = table.deployed(deployment);
            table.set("properties.group.id", &deployment.group);
            match deployment.offsets.get(index).and_then(Option::as_ref).filter(|offsets| !offsets.is_empty()) {
                _ if table.has("connector", "upsert-kafka") => {}
                Some(offsets) => {
                    let each = offsets.iter().enumerate().map(|(at, offset)| format!("partition:{at},offset:{offset}"));
                    table.set("scan.startup.mode", "specific-offsets");
                    table.set("scan.startup.specific-offsets", each.collect::<Vec<_>>().join(";"));
                }
                None => table.set("scan.startup.mode", "earliest-offset"),
            }
            if deployment.drops_transactions {
                // No option stops a restored source, but a consumer that never requests metadata fetches nothing.
                table.set("properties.retry.backoff.ms", ENDLESS_MS);
                table.set("properties.retry.backoff.max.ms", ENDLESS_MS);
                // The search for partitions fails the job after this time, which must suffice to restore its state.
                table.set("properties.default.api.timeout.ms", "3600000");
                table.set("properties.commit.offsets.on.checkpoint", "false");
            }
            statements.push(table.to_string());
        }
        let mut output = self.output.clone();
        let mut insert = self.insert.clone();
        if let Some(bytes) = deployment.record_bytes.map(|bytes| bytes.min(RECORD_BYTES_MAX)) {
            insert = insert.replace(RECORD_BYTES, &bytes.to_string());
            output.set("properties.batch.size", bytes.min(16 * 1024).to_string());
            output.set("properties.max.request.size", (bytes + 1024).max(1024 * 1024).to_string());
        }
        for (default, millis) in [(AHEAD_MS, deployment.ahead_ms), (BEHIND_MS, deployment.behind_ms)] {
            if let Some(millis) = millis {
                insert = insert.replace(default, &millis.to_string());
            }
        }
        let mut output = output.deployed(deployment);
        output.set("sink.transactional-id-prefix", &deployment.group);
        if deployment.drops_transactions {
            output.set("sink.delivery-guarantee", "at-least-once");
        }
        statements.extend([output.to_string(), insert]);
        statements
    }
}

/// Formats the script without what a [`Deployment`] adds, for EXPLAIN.
impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.settings()
            .iter()
            .try_for_each(|(name, value)| writeln!(f, "SET {} = {};", string(name), string(value)))?;
        self.inputs.iter().chain([&self.output]).try_for_each(|table| writeln!(f, "{table};"))?;
        write!(f, "{};", self.insert)
    }
}

impl Table {
    pub(crate) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.options.retain(|(known, _)| known != name);
        self.options.push((name.to_owned(), value.into()));
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.options.iter().any(|option| option.0 == name && option.1 == value)
    }

    fn deployed(&self, deployment: &Deployment) -> Self {
        let mut table = self.clone();
        deployment.kafka.iter().for_each(|(name, value)| table.set(&format!("properties.{name}"), value));
        if self.has("value.format", "avro-confluent") {
            table.set("value.avro-confluent.url", deployment.registry_url.as_deref().unwrap_or_default());
        }
        table
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The parser does not decode Unicode escapes in options.
        let plain = |text: &str| format!("'{}'", text.replace('\'', "''"));
        let options: Vec<_> =
            self.options.iter().map(|(name, it)| format!("{} = {}", plain(name), plain(it))).collect();
        let columns = self.columns.join(",\n  ");
        write!(f, "CREATE TEMPORARY TABLE {} (\n  {columns}\n) WITH (\n  {}\n)", self.name, options.join(",\n  "))
    }
}

/// Returns a string literal, in which control characters are escaped.
pub(crate) fn string(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if !text.contains(char::is_control) {
        return format!("'{quoted}'");
    }
    let mut escaped = String::new();
    for character in quoted.chars() {
        if character.is_control() || character == '\\' {
            _ = write!(escaped, "\\{:04X}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    format!("U&'{escaped}'")
}
