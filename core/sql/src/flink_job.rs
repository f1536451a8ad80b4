//! The script that runs a persistent query on Apache Flink, in the form that is stored with its plan.
//!
//! A savepoint fits only the script that has written it, so a query is translated once. Addresses, logins and start
//! offsets are added for each submission.

use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};

/// The number of key groups in the state of every job, and so the largest parallelism.
pub const PARALLELISM_MAX: u32 = 720;

/// A query in Flink's SQL.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct Deployment {
    /// The settings of Flink's Kafka clients.
    pub kafka: Vec<(String, String)>,
    /// The schema registry, as Flink reaches it.
    pub registry_url: Option<String>,
    /// The consumer group that shows the lag. It is also the start of the transactional ids.
    pub group: String,
    /// For each input that is a stream, the first offset of each partition. Without them, it is read from its start.
    pub offsets: Vec<Option<Vec<i64>>>,
}

impl Job {
    /// Returns the settings of the gateway's session.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let fixed = [
            ("execution.runtime-mode", "STREAMING"),
            ("execution.checkpointing.interval", "1 s"),
            ("execution.checkpointing.mode", "EXACTLY_ONCE"),
            ("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION"),
            // By default, a job restarts forever on a record that it cannot read.
            ("restart-strategy.type", "exponential-delay"),
            ("restart-strategy.exponential-delay.attempts-before-reset-backoff", "15"),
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
            statements.push(table.to_string());
        }
        let mut output = self.output.deployed(deployment);
        output.set("sink.transactional-id-prefix", &deployment.group);
        statements.extend([output.to_string(), self.insert.clone()]);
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
