//! The settings of the sink.

use std::collections::BTreeMap;

use tidelog_connectors_common::settings::{
    Checked, Compatibility, ConfigError, Reader, boolean, list, long, reader, string, tolerates_errors,
};
use tidelog_sdk::{Config, Error, Key, KeyType, Result};

use super::debezium;
use super::fields::FieldFilter;
use super::json;
use super::units::TimeUnit;
use crate::database::{Endpoint, TableName};
use crate::settings::{DatabaseSettings, key_in_use, require, strings};
use crate::time::{MICROSECOND, Nanos};

/// The placeholder that Debezium sends for a large value that an update did not change.
pub(super) const PLACEHOLDER: &str = "__debezium_unavailable_value";

const SOURCE_VARIABLE: &str = "${source.";

const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &["max.retries", "retry.backoff.ms", "table.types", "mssql.use.merge.holdlock"],
    fixed: &[("date.timezone", "UTC"), ("trim.sensitive.log", "false"), ("unavailable.value.placeholder", PLACEHOLDER)],
    refused: &[],
};

pub(super) fn keys() -> impl Iterator<Item = Key> {
    let keys = [
        string(
            "insert.mode",
            "insert, upsert, or update, which skips a record whose row does not exist. If it is not set, records are \
             inserted, and the change event of an update stops the task.",
        ),
        string(
            "pk.mode",
            "The source of the key: none, record_key, record_value, record_header, or kafka for topic, partition \
             and offset.",
        )
        .default_value("none"),
        list("pk.fields", "The key's fields, or the column for a key that is not a struct. The default is all fields."),
        list("fields.whitelist", "The fields of the value to write. The default is all."),
        switch("delete.enabled", "Whether tombstones and delete events delete rows, or are skipped."),
        switch("truncate.enabled", "Whether truncate events delete all rows, or are skipped."),
        boolean("auto.create", false, "Whether to create missing tables."),
        boolean(
            "auto.evolve",
            false,
            "Whether to add missing columns, which allow NULL, and to rename, widen and allow NULL in columns whose \
             fields change. Otherwise a record that does not fit is bad. Columns are never dropped.",
        ),
        boolean("tidelog.round.values", false, "Whether a column may round a value. Otherwise its record is bad."),
        string(
            "table.name.format",
            "TABLE or SCHEMA.TABLE, in which ${topic} and a change event's ${source.FIELD} are replaced. Except in \
             SQLite and with Debezium's class, a dot in the topic's name also selects a schema, so a topic such as \
             shop.public.orders needs this setting, table.name.normalize or topics.to.tables.mapping.",
        )
        .default_value("${topic}"),
        boolean("table.name.normalize", false, "Whether '.' and '-' in a topic's name become '_'."),
        list("topics.to.tables.mapping", "Pairs of TOPIC:TABLE that override table.name.format."),
        long("batch.size", 3000, "The most records in one transaction."),
        boolean("replace.null.with.default", false, "Whether null becomes the default of the field's schema."),
        string("string.output.value.column.name", "The column for a value that is a string.")
            .default_value("record_value"),
        list(
            "timestamp.fields.list",
            "Fields that are timestamps, as text or as numbers in the unit timestamp.precision.mode.",
        ),
        string("timestamp.precision.mode", "The unit of timestamp.fields.list: microseconds or nanoseconds.")
            .default_value("microseconds"),
        string(
            "tidelog.decimal.strings",
            "Whether decimal strings without a schema are base64 or text. auto reads text, and rejects a string in a \
             change event that could be base64.",
        )
        .default_value("auto"),
        string(
            "tidelog.time.unit",
            "The unit of times without a schema: auto, column, milliseconds, microseconds or nanoseconds.",
        )
        .default_value("auto"),
    ];
    crate::settings::keys().chain(keys).chain(COMPATIBILITY.keys()).chain(debezium::keys())
}

/// Defines a boolean without a default.
fn switch(name: &str, doc: &str) -> Key {
    string(name, &format!("{doc} If it is not set, such a record stops the task.")).of_type(KeyType::Boolean)
}

/// What a record does to a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Insert,
    Upsert,
    /// An upsert that lacks the values of some unchanged columns.
    PartialUpsert,
    Update,
    Delete,
    Truncate,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyMode {
    None,
    Kafka,
    RecordKey,
    RecordValue,
    RecordHeader,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DecimalStrings {
    Auto,
    Base64,
    Text,
}

pub(super) struct Settings {
    pub(super) database: DatabaseSettings,
    pub(super) mode: Operation,
    pub(super) is_mode_stated: bool,
    pub(super) key_mode: KeyMode,
    pub(super) key_fields: Vec<String>,
    pub(super) value_fields: FieldFilter,
    /// Whether heartbeats and other metadata are skipped, and dots in topic names become underscores.
    pub(super) is_debezium: bool,
    pub(super) may_delete: Option<bool>,
    may_truncate: Option<bool>,
    pub(super) may_round: bool,
    /// Whether the mode is `insert`, and the key finds the row that a source has read again.
    pub(super) upserts_reread_rows: bool,
    pub(super) may_create: bool,
    pub(super) may_evolve: bool,
    pub(super) batch_size: usize,
    pub(super) replaces_nulls: bool,
    pub(super) string_column: String,
    pub(super) timestamp_fields: Vec<String>,
    pub(super) timestamp_unit: Nanos,
    pub(super) time_unit: TimeUnit,
    pub(super) decimal_strings: DecimalStrings,
    /// Whether the task continues after a rejected record.
    pub(super) tolerates_errors: bool,
    /// Whether the name of a table depends on the `source` of a change event.
    pub(super) routes_by_source: bool,
    table_format: String,
    normalizes_topics: bool,
    tables_by_topic: BTreeMap<String, String>,
}

impl Settings {
    pub(super) fn read(config: &Config) -> Checked<Self> {
        let config = &reader(config);
        use DecimalStrings::{Auto, Base64, Text};
        use Operation::{Insert, Update, Upsert};
        COMPATIBILITY.check(config);
        debezium::COMPATIBILITY.check(config);
        let is_debezium = debezium::is_class(config);
        let mode_key =
            if is_debezium { "primary.key.mode" } else { key_in_use(config, &["primary.key.mode"], "pk.mode") };
        let modes = [("insert", Insert), ("multi", Insert), ("upsert", Upsert), ("update", Update)];
        let stated_mode = config.optional_choice("insert.mode", &modes);
        let mode = stated_mode.unwrap_or(Insert);
        let (key_mode, key_fields) = read_key(config);
        let switch = |key| config.optional_choice(key, &[("true", true), ("false", false)]);
        let may_delete = switch("delete.enabled");
        let has_key = key_mode != KeyMode::None;
        require(config, mode == Insert || has_key, mode_key, "upsert and update need a mode other than none");
        require(
            config,
            may_delete != Some(true) || key_mode == KeyMode::RecordKey,
            mode_key,
            "delete.enabled needs record_key",
        );
        let pair = |entry: &str| match entry.split_once(':') {
            Some((topic, table)) => Ok((topic.trim().to_owned(), table.trim().to_owned())),
            None => Err(ConfigError::new("topics.to.tables.mapping", format!("{entry:?} is not TOPIC:TABLE"))),
        };
        let format_key = key_in_use(config, &["collection.name.format"], "table.name.format");
        let table_format = config.required(format_key).to_owned();
        let has_unknown = table_format.replace("${topic}", "").replace(SOURCE_VARIABLE, "").contains("${");
        require(config, !has_unknown, format_key, "only ${topic} and ${source.FIELD} are replaced");
        let evolutions = [("none", false), ("validate-only", false), ("basic", true)];
        let evolution = config.optional_choice("schema.evolution", &evolutions);
        let mut database = DatabaseSettings::read(config, debezium::COMPATIBILITY.ignored);
        if !config.flag_or("quote.identifiers", !is_debezium) {
            database.lowercases_names = matches!(database.endpoint, Endpoint::Postgres(_));
        }
        let units = [("microseconds", MICROSECOND), ("nanoseconds", 1)];
        let encodings = [("auto", Auto), ("base64", Base64), ("text", Text)];
        config.finish(Self {
            database,
            mode,
            is_mode_stated: stated_mode.is_some(),
            key_mode,
            key_fields,
            value_fields: FieldFilter::read(config),
            is_debezium,
            may_delete,
            may_truncate: switch("truncate.enabled"),
            may_round: config.flag("tidelog.round.values"),
            upserts_reread_rows: mode == Insert && has_key,
            may_create: evolution.unwrap_or(config.flag("auto.create")),
            may_evolve: evolution.unwrap_or(config.flag("auto.evolve")),
            batch_size: config.number("batch.size", 0..=i32::MAX as usize).max(1),
            replaces_nulls: config.flag("replace.null.with.default"),
            string_column: config.required("string.output.value.column.name").to_owned(),
            timestamp_fields: strings(config, "timestamp.fields.list"),
            timestamp_unit: config.choice("timestamp.precision.mode", &units),
            time_unit: config.choice("tidelog.time.unit", TimeUnit::NAMES),
            decimal_strings: config.choice("tidelog.decimal.strings", &encodings),
            tolerates_errors: tolerates_errors(config),
            routes_by_source: table_format.contains(SOURCE_VARIABLE),
            table_format,
            normalizes_topics: config.flag("table.name.normalize"),
            tables_by_topic: config
                .list("topics.to.tables.mapping")
                .into_iter()
                .filter_map(|entry| config.ok(pair(entry)))
                .collect(),
        })
    }

    /// Returns whether an operation is applied or skipped. Fails if the settings leave that open.
    pub(super) fn allows(&self, operation: Operation) -> Result<bool> {
        let (setting, action, key) = match operation {
            Operation::Delete => (self.may_delete, "deletes a row", "delete.enabled"),
            Operation::Truncate => (self.may_truncate, "truncates the table", "truncate.enabled"),
            _ => return Ok(true),
        };
        let hint = "=true to apply such records, or false to skip them";
        setting.ok_or_else(|| Error::config(format!("a record {action}: set {key}{hint}")))
    }

    /// Returns the name that a table or a column gets in the database.
    pub(super) fn stored_name(&self, name: &str) -> String {
        if self.database.lowercases_names { name.to_ascii_lowercase() } else { name.to_owned() }
    }

    /// Returns how an error names the destination of a topic's records.
    pub(super) fn destination(&self, topic: &str) -> Result<String> {
        Ok(if self.routes_by_source { format!("topic {topic}") } else { format!("table {}", self.table(topic, None)?) })
    }

    /// Returns the table for a topic and the `source` of a change event. As in the JDBC connector, a dot separates a
    /// schema from a table.
    pub(super) fn table(&self, topic: &str, source: Option<&str>) -> Result<TableName> {
        let replaced: &[char] = match (self.normalizes_topics, self.is_debezium) {
            (true, _) => &['.', '-'],
            (false, true) => &['.'],
            (false, false) => &[],
        };
        let formatted = with_source(&self.table_format.replace("${topic}", &topic.replace(replaced, "_")), source)?;
        let full = self.stored_name(self.tables_by_topic.get(topic).unwrap_or(&formatted));
        let (schema, name) = match full.split('.').collect::<Vec<_>>()[..] {
            _ if matches!(self.database.endpoint, Endpoint::Sqlite(_)) => (None, &*full),
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            [catalog, schema, name] if self.database.endpoint.catalog() == Some(catalog) => (Some(schema), name),
            _ => {
                let hint = "set table.name.format or table.name.normalize, or rename the topic with RegexRouter";
                return Err(Error::config(format!("{full:?} is not TABLE or SCHEMA.TABLE: {hint}")));
            }
        };
        Ok(TableName { schema: schema.map(str::to_owned), name: name.to_owned() })
    }
}

/// Replaces each `${source.FIELD}`.
fn with_source(format: &str, source: Option<&str>) -> Result<String> {
    let mut parts = format.split(SOURCE_VARIABLE);
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (field, rest) = part.split_once('}').unwrap_or((part, ""));
        let members = json::members(source.unwrap_or("{}")).map_err(Error::data)?;
        let Some(json::Item::Text(value)) = json::member(&members, field) else {
            return Err(Error::data(format!("the table's name needs a change event with the text source.{field}")));
        };
        name.extend([&**value, rest]);
    }
    Ok(name)
}

fn read_key(config: &Reader<'_>) -> (KeyMode, Vec<String>) {
    use KeyMode::{Kafka, RecordHeader, RecordKey, RecordValue};
    let modes = [
        ("none", KeyMode::None),
        ("kafka", Kafka),
        ("record_key", RecordKey),
        ("record_value", RecordValue),
        ("record_header", RecordHeader),
    ];
    let mode = config.choice(key_in_use(config, &["primary.key.mode"], "pk.mode"), &modes);
    let fields_key = key_in_use(config, &["primary.key.fields"], "pk.fields");
    let mut fields = strings(config, fields_key);
    if mode == Kafka && debezium::is_class(config) {
        fields.clear();
    }
    if mode == Kafka && fields.is_empty() {
        fields = ["topic", "partition", "offset"].map(|part| format!("__connect_{part}")).into();
    }
    require(
        config,
        mode != Kafka || fields.len() == 3,
        fields_key,
        "must name the topic, partition and offset columns",
    );
    (mode, fields)
}
