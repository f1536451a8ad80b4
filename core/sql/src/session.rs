//! The settings and variables of one client.

use std::collections::BTreeMap;

use crate::error::{Result, SqlError, excerpt, list};
use crate::flink_job::PARALLELISM_MAX;
use crate::foreign_settings::{FAILING, Foreign};
use crate::format::FormatKind;
use crate::plan::Plan;
use crate::semantics::Semantics;
use crate::syntax::Statement;
use crate::syntax::ast::Body;

pub(crate) const KEY_FORMAT: &str = "ksql.persistence.default.format.key";
pub(crate) const VALUE_FORMAT: &str = "ksql.persistence.default.format.value";
pub(crate) const WRAP: &str = "ksql.persistence.wrap.single.values";
pub(crate) const TOPIC_PREFIX: &str = "ksql.output.topic.name.prefix";
pub(crate) const SINK_PARTITIONS: &str = "ksql.sink.partitions";
pub(crate) const SINK_REPLICAS: &str = "ksql.sink.replicas";
pub(crate) const TOLERANCE: &str = "errors.tolerance";
pub(crate) const SEMANTICS: &str = "tidelog.semantics";
pub(crate) const SKIP_MISMATCHES: &str = "tidelog.skip.mismatches";
pub(crate) const ENGINE: &str = "tidelog.engine";
pub(crate) const PARALLELISM: &str = "tidelog.flink.parallelism";
pub(crate) const WATERMARK_HEADER: &str = "tidelog.watermark.header";
pub(crate) const OFFSET_RESET: &str = "auto.offset.reset";
/// The settings with which Kafka Streams writes every update if one of them is 0.
const RECORD_CACHE: [&str; 3] = ["cache.max.bytes.buffering", "statestore.cache.max.bytes", "commit.interval.ms"];

/// The settings that have an effect, and their values if there are only a few.
const SETTINGS: [(&str, &[&str]); 26] = [
    (OFFSET_RESET, &["earliest", "latest"]),
    (TOLERANCE, &["all", "none"]),
    (FAILING[0].0, &["true", "false"]),
    (FAILING[1].0, &["true", "false"]),
    (FAILING[2].0, &["true", "false"]),
    (SINK_PARTITIONS, &[]),
    (SINK_REPLICAS, &[]),
    (KEY_FORMAT, &[]),
    (VALUE_FORMAT, &[]),
    (WRAP, &["true", "false"]),
    (TOPIC_PREFIX, &[]),
    ("ksql.functions.collect_list.limit", &[]),
    ("ksql.functions.collect_set.limit", &[]),
    (RECORD_CACHE[0], &[]),
    (RECORD_CACHE[1], &[]),
    (RECORD_CACHE[2], &[]),
    ("tidelog.advance.on.idle", &[]),
    ("tidelog.idle.timeout", &[]),
    ("tidelog.table.history", &[]),
    ("tidelog.load.table.first", &["true", "false"]),
    ("tidelog.state.limit", &[]),
    (WATERMARK_HEADER, &["true", "false"]),
    (SEMANTICS, &["standard", "ksqldb"]),
    (SKIP_MISMATCHES, &["true", "false"]),
    (ENGINE, &["native", "flink"]),
    (PARALLELISM, &[]),
];

/// The prefixes of the settings that tune ksqlDB or Kafka Streams. They are accepted, so that existing scripts run.
const IGNORED: &str = "ksql. cache. commit. consumer. producer. processing. statestore. max. num. fetch. topology. \
    default. compression. linger. batch. replication. isolation.";

/// Returns the name of a known setting without the prefixes with which ksqlDB and Kafka Streams pass it on.
fn canonical(name: &str) -> &str {
    let prefixes = ["ksql.", "streams.", "main.", "consumer.", "producer.", "default."];
    let plain = prefixes.iter().fold(name, |name, prefix| name.strip_prefix(prefix).unwrap_or(name));
    match plain {
        _ if name.starts_with("ksql.") && name.ends_with(OFFSET_RESET) => OFFSET_RESET,
        _ if plain == OFFSET_RESET || RECORD_CACHE.contains(&plain) || Foreign::named(plain).is_some() => plain,
        _ => name,
    }
}

/// The settings and variables that `SET` and `DEFINE` change. A REST request carries both.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Session {
    /// The variables by name.
    pub variables: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    is_of_earlier_release: bool,
}

impl Session {
    /// Returns a session that creates what release 0.5.0 has stored: ksqlDB's semantics, which no setting has chosen.
    pub fn of_earlier_release() -> Self {
        Self { is_of_earlier_release: true, ..Self::default() }
    }

    /// Returns the settings that have been set and have an effect, if only a warning.
    pub fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// Sets or unsets a setting. Fails if the name or the value is unknown.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let name = canonical(name);
        if let Some(foreign) = Foreign::named(name) {
            self.settings.retain(|known, _| known != name && (value.is_some() || Some(&**known) != foreign.flag()));
            let entry = value.and_then(|value| foreign.entry(value));
            self.settings.extend(entry.map(|(name, value)| (name.to_owned(), value.to_owned())));
            return Ok(());
        }
        let known = SETTINGS.iter().find(|(known, _)| *known == name);
        if known.is_none() && !IGNORED.split(' ').any(|prefix| name.starts_with(prefix)) {
            let error =
                SqlError::new(format!("Unknown setting {}", excerpt(name))).hint("The manual lists the settings.");
            return Err(error.suggest(name, SETTINGS.map(|(name, _)| name)));
        }
        // A setting without effect is not kept, since it may be a password.
        let (Some((_, choices)), Some(value)) = (known, value) else {
            self.settings.remove(name);
            return Ok(());
        };
        let invalid = || SqlError::new(format!("Invalid value '{}' for {name}", excerpt(value)));
        let value = match name {
            _ if !choices.is_empty() => {
                let choice = choices.iter().find(|choice| choice.eq_ignore_ascii_case(value));
                choice.ok_or_else(|| invalid().hint(format!("Use one of {}.", list(*choices))))?
            }
            KEY_FORMAT | VALUE_FORMAT => FormatKind::named(value)?.name(),
            PARALLELISM if !matches!(value.parse(), Ok(1..=PARALLELISM_MAX)) => {
                return Err(invalid().hint(format!("Use a whole number from 1 to {PARALLELISM_MAX}.")));
            }
            SINK_PARTITIONS | SINK_REPLICAS if !matches!(value.parse(), Ok(1..=i16::MAX)) => {
                return Err(invalid().hint("Use a whole number above 0."));
            }
            _ if name.contains(".collect_") && !matches!(value.parse(), Ok(0..=i32::MAX)) => {
                return Err(invalid().hint("Use a whole number."));
            }
            _ if RECORD_CACHE.contains(&name) && value.trim().parse::<u64>().is_err() => {
                return Err(invalid().hint("Use a whole number."));
            }
            _ => value,
        };
        self.settings.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// Runs SET, UNSET, DEFINE or UNDEFINE. Returns false for any other statement.
    pub fn apply(&mut self, statement: &Statement) -> Result<bool> {
        match &statement.body {
            Body::Set(name, value) => {
                self.set(&name.text, value.as_deref()).map_err(|error| error.at(name.position))?
            }
            Body::Define(name, Some(value)) => drop(self.variables.insert(name.clone(), value.clone())),
            Body::Define(name, None) => drop(self.variables.remove(name)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns whether a new query reads streams from their start. It always reads tables from there.
    pub fn reads_from_start(&self) -> bool {
        self.get(OFFSET_RESET) == Some("earliest")
    }

    pub(crate) fn semantics(&self) -> Semantics {
        if self.get(SEMANTICS).map_or(self.is_of_earlier_release, |it| it == "ksqldb") {
            Semantics::KSQLDB
        } else {
            Semantics::STANDARD
        }
    }

    pub(crate) fn skips_mismatches(&self) -> bool {
        self.get(SKIP_MISMATCHES).map_or(self.get(SEMANTICS) == Some("ksqldb"), |value| value == "true")
    }

    pub(crate) fn writes_every_update(&self) -> bool {
        RECORD_CACHE.iter().any(|name| self.get(name).is_some_and(|value| value.trim().parse() == Ok(0_u64)))
    }

    /// Returns the names of the problems for which a query fails, unless `errors.tolerance` decides that for all.
    pub(crate) fn fatal_problems(&self) -> Vec<String> {
        let set = FAILING.iter().filter(|(flag, _)| self.get(flag) == Some("true") && self.get(TOLERANCE).is_none());
        set.flat_map(|(_, problems)| *problems).map(|problem| problem.name().to_owned()).collect()
    }

    /// Returns a warning for each setting that would change the results of a plan in ksqlDB, and does not here.
    pub(crate) fn warnings(&self, plan: &Plan) -> impl Iterator<Item = String> {
        self.settings.keys().filter_map(|name| Foreign::named(name)?.warning(plan))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }
}
