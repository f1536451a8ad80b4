//! The settings of Debezium's JDBC sink. Both classes accept them, and they override their counterparts.

use tidelog_connectors_common::settings::{Compatibility, Reader, list, string};
use tidelog_sdk::Key;

pub(super) const CLASS: &str = "io.debezium.connector.jdbc.JdbcSinkConnector";

pub(super) const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &[
        "connection.pool.acquire_increment",
        "connection.pool.max_size",
        "connection.pool.min_size",
        "connection.pool.timeout",
        "connection.provider",
        "connection.restart.on.errors",
        "dialect.postgres.postgis.schema",
        "dialect.postgres.unnest.insert.enabled",
        "dialect.sqlserver.identity.insert",
        "flush.max.retries",
        "flush.retry.delay.ms",
        "hibernate.dialect",
        "use.reduction.buffer",
    ],
    fixed: &[
        ("collection.naming.strategy", "io.debezium.sink.naming.DefaultCollectionNamingStrategy"),
        ("column.naming.strategy", "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"),
        ("table.naming.strategy", "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy"),
    ],
    refused: &[],
};

pub(super) fn keys() -> impl Iterator<Item = Key> {
    let keys = [
        string("connection.username", "Debezium's name for connection.user."),
        string("primary.key.mode", "Debezium's name for pk.mode."),
        list("primary.key.fields", "Debezium's name for pk.fields."),
        string("schema.evolution", "basic is the same as auto.create and auto.evolve, and none as neither."),
        string("collection.name.format", "Debezium's name for table.name.format."),
        string(
            "quote.identifiers",
            "false is the same as quote.sql.identifiers=never, and the default of Debezium's class.",
        ),
        string("use.time.zone", "Debezium's name for db.timezone."),
        string("database.time_zone", "An older name for use.time.zone."),
        list("field.include.list", "The fields of the value to write, each as FIELD or TOPIC:FIELD."),
        list("field.exclude.list", "The fields of the value to leave out, each as FIELD or TOPIC:FIELD."),
    ];
    keys.into_iter().chain(COMPATIBILITY.keys())
}

/// Returns whether the config names Debezium's class, which has other defaults.
pub(super) fn is_class(config: &Reader<'_>) -> bool {
    config.get("connector.class") == Some(CLASS)
}
