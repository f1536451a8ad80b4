//! Reads and checks the connector's config.

mod format;
mod keys;
mod masks;
mod patterns;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use format::{Format, OnFailure};
pub(crate) use keys::keys;
pub(crate) use masks::Mask;
use patterns::Filter;
pub(crate) use patterns::Patterns;
use tidelog_connectors_common::settings::{Checked, Reader, reader};
use tidelog_postgres_client::{ChannelBinding, Options, ServerType, SslMode, quote_identifier};
use tidelog_sdk::Config;

/// The table in which the SQL sink stores its positions. Capturing it could feed the sink its own progress.
const SINK_POSITIONS: &str = "tidelog_sink_positions";

pub(crate) const OPTIONAL: &str = "tidelog.optional.patterns";
pub(crate) const REREAD: &str = "tidelog.reread.tables";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const DAY: Duration = Duration::from_secs(86_400);
/// The server cuts longer names.
const NAME_BYTES_MAX: usize = 63;

pub(crate) struct Settings {
    pub connection: Options,
    pub initial_statements: Option<String>,
    pub slot: Slot,
    pub publication: Publication,
    pub snapshot: Snapshot,
    pub schemas: Filter,
    pub tables: Filter,
    /// The patterns that hide data and may match nothing, as their lists spell them.
    pub optional_patterns: Vec<String>,
    pub signal_table: Option<String>,
    pub heartbeat_interval: Option<Duration>,
    pub heartbeat_query: Option<String>,
    /// Whether Kafka transactions end only where database transactions do.
    pub defines_transactions: bool,
    /// Whether the topics get no record after the stored offset.
    pub is_exactly_once: bool,
    /// Whether to query the large values that the stream omits from an update.
    pub reselects: bool,
    pub format: Format,
}

pub(crate) struct Slot {
    pub name: String,
    pub drops_on_stop: bool,
    pub has_failover: bool,
    pub omits_replicated_changes: bool,
    pub may_be_ahead: bool,
    pub is_advanced: bool,
    pub status_interval: Duration,
}

pub(crate) struct Publication {
    pub name: String,
    /// `None` is like `Filtered`, but never changes a publication that the connector has not created.
    pub mode: Option<PublicationMode>,
    pub is_via_root: bool,
    /// Tables, each with the SQL that follows `REPLICA IDENTITY`.
    pub identities: Vec<(Patterns, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PublicationMode {
    Filtered,
    AllTables,
    NoTables,
    Disabled,
}

pub(crate) struct Snapshot {
    pub mode: SnapshotMode,
    pub tables: Patterns,
    pub queries: BTreeMap<String, String>,
    /// Set if all tables are locked at the start.
    pub lock_timeout: Option<Duration>,
    /// The most rows in a chunk of an incremental snapshot.
    pub chunk_rows: usize,
    /// Whether a table is read again after its rows have changed or gone without events.
    pub rereads: bool,
}

impl Snapshot {
    /// Returns whether the connector may read a table without a signal.
    pub(crate) fn allows(&self, table: &str) -> tidelog_sdk::Result<bool> {
        Ok(self.mode != SnapshotMode::NoData && self.tables.is_empty_or_matches(table)?)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotMode {
    Initial,
    InitialOnly,
    Always,
    WhenNeeded,
    NoData,
}

impl Settings {
    pub(crate) fn read(config: &Config) -> Checked<Self> {
        let config = &reader(config);
        keys::COMPATIBILITY.check(config);
        let is = |key, value: &str| config.get(key).is_some_and(|text| text.eq_ignore_ascii_case(value));
        let settings = Self {
            connection: connection(config),
            initial_statements: owned(config, "database.initial.statements").map(|sql| sql.replace(";;", ";")),
            slot: slot(config),
            publication: publication(config),
            snapshot: snapshot(config),
            schemas: Filter::read(config, "schema"),
            tables: Filter::read(config, "table"),
            optional_patterns: patterns::split(config.get(OPTIONAL).unwrap_or_default()).map(str::to_owned).collect(),
            signal_table: owned(config, "signal.data.collection"),
            heartbeat_interval: duration(config, "heartbeat.interval.ms"),
            heartbeat_query: owned(config, "heartbeat.action.query"),
            defines_transactions: is("transaction.boundary", "connector"),
            is_exactly_once: is("tidelog.task.exactly.once", "true"),
            reselects: config.flag("tidelog.reselect.on.key.change"),
            format: Format::read(config),
        };
        config.finish(settings)
    }

    pub(crate) fn captures(&self, schema: &str, table: &str) -> tidelog_sdk::Result<bool> {
        Ok(table != SINK_POSITIONS
            && self.schemas.accepts(schema)?
            && self.tables.accepts(&format!("{schema}.{table}"))?)
    }

    /// Returns whether an exclude list names the table or its schema.
    pub(crate) fn excludes(&self, schema: &str, table: &str) -> tidelog_sdk::Result<bool> {
        Ok(table == SINK_POSITIONS
            || self.schemas.exclude.matches(schema)?
            || self.tables.exclude.matches(&format!("{schema}.{table}"))?)
    }

    /// Returns a text that changes with the lists that select tables.
    pub(crate) fn selection(&self) -> String {
        let lists = [&self.schemas.include, &self.schemas.exclude, &self.tables.include, &self.tables.exclude];
        lists.map(|list| list.texts().join(",")).join("\n")
    }

    pub(crate) fn is_signal_table(&self, schema: &str, table: &str) -> bool {
        self.signal_table.as_ref().is_some_and(|name| *name == format!("{schema}.{table}"))
    }

    #[cfg(test)]
    pub(crate) fn for_test(values: &[(&str, &str)]) -> Self {
        let required = ["database.hostname", "database.user", "database.dbname", "topic.prefix"].map(|key| (key, "x"));
        let descriptor = keys().fold(tidelog_sdk::Descriptor::source("Postgres"), tidelog_sdk::Descriptor::key);
        Self::read(&tidelog_sdk::testing::config(&descriptor, &[&required, values].concat())).unwrap()
    }
}

fn owned(config: &Reader<'_>, key: &str) -> Option<String> {
    config.get(key).map(str::to_owned)
}

/// Reads milliseconds. Zero is `None`.
fn duration(config: &Reader<'_>, key: &str) -> Option<Duration> {
    let millis = config.number(key, 0..=i32::MAX as u64);
    (millis > 0).then(|| Duration::from_millis(millis))
}

fn connection(config: &Reader<'_>) -> Options {
    // Debezium passes other keys to its JDBC driver, where they may enforce security.
    let is_unknown = |key: &&str| {
        key.starts_with("database.") && !key.starts_with("database.history") && !keys().any(|it| it.name == *key)
    };
    for key in config.iter().map(|(key, _)| key).filter(is_unknown) {
        config.fail(key, "this setting is unknown: check its spelling. Few JDBC driver properties are supported");
    }
    let secret = |key| config.exact(key).filter(|value| !value.is_empty()).map(str::to_owned);
    let ssl_mode = config.ok_at("database.sslmode", config.required("database.sslmode").parse());
    Options {
        host: config.required("database.hostname").to_owned(),
        port: config.number("database.port", 1..=u16::MAX),
        user: config.required("database.user").to_owned(),
        password: secret("database.password"),
        database: config.required("database.dbname").to_owned(),
        ssl_mode: ssl_mode.unwrap_or(SslMode::Require),
        ssl_root_cert: owned(config, "database.sslrootcert"),
        ssl_cert: owned(config, "database.sslcert"),
        ssl_key: owned(config, "database.sslkey"),
        ssl_password: secret("database.sslpassword"),
        channel_binding: config.choice("database.channelBinding", ChannelBinding::NAMES),
        server_type: config.choice("database.targetServerType", ServerType::NAMES),
        parameters: vec![("application_name".to_owned(), "tidelog".to_owned())],
        connect_timeout: CONNECT_TIMEOUT,
        timeout: duration(config, "database.query.timeout.ms").unwrap_or(DAY),
        ..Options::default()
    }
}

fn slot(config: &Reader<'_>) -> Slot {
    let name = config.required("slot.name");
    if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        let message = format!("invalid name {name:?}: use up to {NAME_BYTES_MAX} lower-case letters, digits and '_'");
        config.fail("slot.name", message);
    }
    let strategies =
        [("trust_offset", false), ("trust_slot", true), ("trust_greater_lsn", true), ("no_validation", true)];
    let flush_modes = [("connector", true), ("connector_and_driver", true), ("manual", false)];
    Slot {
        name: name.to_owned(),
        drops_on_stop: config.flag("slot.drop.on.stop"),
        has_failover: config.flag("slot.failover"),
        omits_replicated_changes: config.get("slot.stream.params").is_some()
            && config.choice("slot.stream.params", &[("origin=none", true), ("origin=any", false)]),
        may_be_ahead: config.choice("offset.mismatch.strategy", &strategies),
        is_advanced: config.choice("lsn.flush.mode", &flush_modes) && config.flag("flush.lsn.source"),
        status_interval: duration(config, "status.update.interval.ms").unwrap_or(DAY),
    }
}

fn publication(config: &Reader<'_>) -> Publication {
    use PublicationMode::{AllTables, Disabled, Filtered, NoTables};
    const MODE: &str = "publication.autocreate.mode";
    const IDENTITIES: &str = "replica.identity.autoset.values";
    let modes = [("filtered", Filtered), ("all_tables", AllTables), ("no_tables", NoTables), ("disabled", Disabled)];
    let identity = |entry: &str| {
        let (tables, identity) = entry.rsplit_once(':').unwrap_or_default();
        let (kind, index) = identity.trim().split_once(' ').unwrap_or((identity.trim(), ""));
        let sql = match (kind.to_ascii_uppercase().as_str(), index.trim()) {
            (kind @ ("DEFAULT" | "FULL" | "NOTHING"), "") => kind.to_owned(),
            ("INDEX", index) if !index.is_empty() => format!("USING INDEX {}", quote_identifier(index)),
            _ => {
                let message = format!("invalid entry {entry:?}: end it with :DEFAULT, :FULL, :NOTHING or :INDEX NAME");
                config.fail(IDENTITIES, message);
                return None;
            }
        };
        Some((Patterns::parse(config, IDENTITIES, tables), sql))
    };
    Publication {
        name: config.required("publication.name").to_owned(),
        mode: config.optional_choice(MODE, &modes),
        is_via_root: config.flag("publish.via.partition.root"),
        identities: patterns::split(config.get(IDENTITIES).unwrap_or_default()).filter_map(identity).collect(),
    }
}

fn snapshot(config: &Reader<'_>) -> Snapshot {
    use SnapshotMode::{Always, Initial, InitialOnly, NoData, WhenNeeded};
    const QUERIES: &str = "snapshot.select.statement.overrides";
    let modes = [
        ("initial", Initial),
        ("initial_only", InitialOnly),
        ("always", Always),
        ("when_needed", WhenNeeded),
        ("no_data", NoData),
        ("never", NoData),
    ];
    let query = |table: &str| (table.replace('"', ""), config.required(&format!("{QUERIES}.{table}")).to_owned());
    let locks = config.choice("snapshot.locking.mode", &[("none", false), ("shared", true)]);
    Snapshot {
        mode: config.choice("snapshot.mode", &modes),
        tables: Patterns::read(config, "snapshot.include.collection.list"),
        queries: config.list(QUERIES).into_iter().map(query).collect(),
        lock_timeout: locks.then_some(duration(config, "snapshot.lock.timeout.ms").unwrap_or(DAY)),
        chunk_rows: config.number("incremental.snapshot.chunk.size", 1..=i32::MAX as u32) as usize,
        rereads: config.flag(REREAD),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_mistakes_are_reported_together() {
        let mistakes = [
            ("database.port", "0"),
            ("database.sslmode", "maybe"),
            ("decimal.handling.mode", "round"),
            ("slot.name", "A"),
            ("table.include.list", "("),
        ];
        let descriptor = keys().fold(tidelog_sdk::Descriptor::source("Postgres"), tidelog_sdk::Descriptor::key);
        let given = [&mistakes[..], &[("database.hostname", "h"), ("database.dbname", "d"), ("topic.prefix", "p")]];
        let errors = Settings::read(&tidelog_sdk::testing::config(&descriptor, &given.concat())).err().unwrap();
        assert_eq!(errors.iter().count(), mistakes.len() + 1, "{errors}");
        assert!(mistakes.iter().all(|(key, _)| errors.get(key).is_some()) && errors.get("database.user").is_some());
    }
}
