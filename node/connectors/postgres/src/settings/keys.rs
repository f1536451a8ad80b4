//! Defines the settings, and lists those of Debezium that are ignored or refused.

use tidelog_connectors_common::settings::{Compatibility, boolean, list, long, password, string};
use tidelog_sdk::{Key, KeyType};

pub(super) const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &[
        "connection.validation.timeout.ms",
        "custom.metric.tags",
        "custom.sanitize.pattern",
        "database.exclude.list",
        "database.include.list",
        "database.server.id",
        "database.server.name",
        "database.tcpKeepAlive",
        "errors.max.retries",
        "executor.shutdown.timeout.ms",
        "guardrail.collections.max",
        "include.schema.changes",
        "incremental.snapshot.allow.schema.changes",
        "incremental.snapshot.watermarking.strategy",
        "legacy.snapshot.max.threads",
        "lsn.flush.timeout.action",
        "lsn.flush.timeout.ms",
        "max.batch.size",
        "max.queue.size",
        "max.queue.size.in.bytes",
        "memory.management.schemas.class",
        "memory.management.tables.class",
        "poll.interval.ms",
        "query.fetch.size",
        "read.only",
        "retriable.restart.connector.wait.ms",
        "schema.refresh.mode",
        "signal.emit.failure.backoff.ms",
        "signal.emit.failure.max.retries",
        "signal.poll.interval.ms",
        "slot.max.retries",
        "slot.retry.delay.ms",
        "snapshot.delay.ms",
        "snapshot.fetch.size",
        "snapshot.isolation.mode",
        "snapshot.max.threads",
        "snapshot.max.threads.multiplier",
        "snapshot.tables.order.by.row.count",
        "statistics.metrics.enabled",
        "streaming.delay.ms",
        "table.ignore.builtin",
        "topic.cache.size",
    ],
    fixed: &[
        ("guardrail.collections.limit.action", "warn"),
        ("include.schema.comments", "false"),
        ("plugin.name", "pgoutput"),
        ("signal.enabled.channels", "source"),
        ("snapshot.query.mode", "select_all"),
        ("sourceinfo.struct.maker", "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker"),
        ("topic.naming.strategy", "io.debezium.schema.SchemaTopicNamingStrategy"),
        ("transaction.metadata.factory", "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory"),
        ("xmin.fetch.interval.ms", "0"),
    ],
    refused: &[
        ("column.blacklist", "use column.exclude.list"),
        ("column.whitelist", "use column.include.list"),
        ("converters", "use the *.handling.mode settings or a transform"),
        ("database.sslfactory", "use database.sslmode and database.sslrootcert"),
        ("driver.", "the connector does not use JDBC, so use the setting that starts with database."),
        ("notification.enabled.channels", "the task's status shows the progress of a snapshot"),
        ("post.processors", "the connector reads unchanged large values without a post processor"),
        ("schema.blacklist", "use schema.exclude.list"),
        ("schema.whitelist", "use schema.include.list"),
        ("table.blacklist", "use table.exclude.list"),
        ("table.whitelist", "use table.include.list"),
    ],
};

pub(crate) fn keys() -> impl Iterator<Item = Key> {
    [server(), selection(), records()].into_iter().flatten().chain(COMPATIBILITY.keys())
}

fn text(name: &str, default: &str, doc: &str) -> Key {
    string(name, doc).default_value(default)
}

/// Defines a boolean whose absence has a meaning of its own.
fn flag(name: &str, doc: &str) -> Key {
    string(name, doc).of_type(KeyType::Boolean)
}

fn server() -> Vec<Key> {
    vec![
        string("database.hostname", "The server's name or address.").required(),
        long("database.port", 5432, "The server's port."),
        string("database.user", "A role with the REPLICATION attribute.").required(),
        password("database.password", "The role's password, for SCRAM, MD5 or plain authentication."),
        string("database.dbname", "The database to capture.").required(),
        text("database.sslmode", "prefer", "As in libpq: disable, allow, prefer, require, verify-ca or verify-full."),
        string("database.sslrootcert", "A file of trusted certificates, instead of the system's."),
        string("database.sslcert", "The file of the client's certificate."),
        string("database.sslkey", "The file of the client's key."),
        password("database.sslpassword", "The password of the client's key."),
        text("database.channelBinding", "disable", "Whether SCRAM is bound to TLS: disable, prefer or require."),
        text("database.targetServerType", "any", "With primary or secondary, a server in the other role is refused."),
        long("database.query.timeout.ms", 600_000, "How long the server may be silent. 0 means one day."),
        string("database.initial.statements", "SQL to run on each new connection."),
        text(
            "slot.name",
            "debezium",
            "The replication slot. Each connector needs its own: if two share a slot, one consumes the other's \
             changes.",
        ),
        boolean(
            "slot.drop.on.stop",
            false,
            "Drop the slot when the running task stops, but not for a pause. Changes until the next start are lost.",
        ),
        boolean("slot.failover", false, "Create a slot that standbys synchronize, on PostgreSQL 17 or later."),
        string("slot.stream.params", "origin=none omits changes that were replicated from another server."),
        text(
            "offset.mismatch.strategy",
            "trust_offset",
            "trust_slot continues at the slot if it is ahead of the offset, or if the offset is of another log.",
        ),
        text("lsn.flush.mode", "connector", "manual never advances the slot."),
        boolean("flush.lsn.source", true, "false is the same as lsn.flush.mode=manual."),
        long("status.update.interval.ms", 10_000, "The longest interval between status updates to the server."),
        text(
            "publication.name",
            "dbz_publication",
            "The publication to read. Its row filters and column lists apply to snapshots too.",
        ),
        string("publication.autocreate.mode", "filtered, all_tables, no_tables or disabled."),
        boolean("publish.via.partition.root", true, "Whether a new publication reports partitions as their table."),
        string("replica.identity.autoset.values", "PATTERN:IDENTITY pairs to apply to the captured tables."),
        long("heartbeat.interval.ms", 0, "The interval between records in __debezium-heartbeat.PREFIX. 0 sends none."),
        string("heartbeat.action.query", "SQL to run with each heartbeat."),
    ]
}

fn selection() -> Vec<Key> {
    vec![
        string("schema.include.list", "Patterns of the schemas to capture."),
        string("schema.exclude.list", "Patterns of the schemas to omit."),
        string("table.include.list", "Patterns of the SCHEMA.TABLE names to capture."),
        string("table.exclude.list", "Patterns of the SCHEMA.TABLE names to omit."),
        string("column.include.list", "Patterns of the SCHEMA.TABLE.COLUMN names to put into values."),
        string("column.exclude.list", "Patterns of the SCHEMA.TABLE.COLUMN names to omit from values."),
        string(
            "column.mask.*",
            "Patterns of the columns to mask in values, under column.mask.with.N.chars or \
             column.mask.hash.v2.SHA-256.with.salt.SALT. Keys are not changed.",
        ),
        string("column.truncate.*", "Patterns of the columns to truncate in values, under column.truncate.to.N.chars."),
        string(
            super::OPTIONAL,
            "The patterns of exclusions and masks that may match nothing, spelled as in their lists.",
        ),
        string("message.prefix.include.list", "Patterns of the prefixes of logical messages to capture."),
        string("message.prefix.exclude.list", "Patterns of the prefixes of logical messages to omit."),
        list(
            "skipped.operations",
            "The operations to omit: c (create), u (update), d (delete) and t (truncate), or none.",
        )
        .default_value("none"),
        boolean("skip.messages.without.change", false, "Omit updates that change no captured column."),
        text(
            "snapshot.mode",
            "initial",
            "initial, no_data, always, when_needed, or initial_only, which needs no slot.",
        ),
        string("snapshot.include.collection.list", "Patterns of the captured tables that the snapshot reads."),
        list(
            "snapshot.select.statement.overrides",
            "Tables with a query in snapshot.select.statement.overrides.SCHEMA.TABLE.",
        ),
        string("snapshot.select.statement.overrides.*", "The query for the snapshot of a table."),
        text(
            "snapshot.locking.mode",
            "none",
            "With none, the snapshot reconnects if it blocks a schema change or if an unread table is rewritten. \
             shared blocks schema changes of all tables instead.",
        ),
        long("snapshot.lock.timeout.ms", 10_000, "How long to wait for those locks."),
        string("signal.data.collection", "The SCHEMA.TABLE whose rows start, pause and stop further snapshots."),
        long("incremental.snapshot.chunk.size", 1024, "The most rows that an incremental snapshot reads at once."),
        boolean(super::REREAD, true, "Read a table again after its rows have changed or gone without events."),
    ]
}

fn records() -> Vec<Key> {
    vec![
        string("topic.prefix", "The start of each topic's name. It also identifies the offset.").required(),
        text("topic.delimiter", ".", "The separator between the parts of a topic's name."),
        text("topic.transaction", "transaction", "The end of the name of the transaction topic."),
        string("topic.heartbeat.prefix", "The start of the name of the heartbeat topic."),
        text("heartbeat.topics.prefix", "__debezium-heartbeat", "The default of topic.heartbeat.prefix."),
        string("topic.heartbeat.name", "The whole name of the heartbeat topic."),
        string(
            "message.key.columns",
            "Entries such as public.orders:shop,number, separated by ';', that replace primary keys.",
        ),
        boolean("tombstones.on.delete", true, "Send a tombstone after each delete."),
        boolean(
            "provide.transaction.metadata",
            false,
            "Send BEGIN and END records to PREFIX.transaction, and number the changes.",
        ),
        boolean("extended.headers.enabled", true, "Add the __debezium.context headers."),
        text("decimal.handling.mode", "precise", "precise, double or string."),
        long("money.fraction.digits", 2, "The decimal places of the database's currency."),
        text("time.precision.mode", "adaptive", "The unit or format of dates, times and timestamps without a zone."),
        string(
            "interval.handling.mode",
            "numeric or string. Unset is numeric, with months and days only if __tidelog.exact has them.",
        ),
        text("binary.handling.mode", "bytes", "bytes, base64, base64-url-safe or hex."),
        text("hstore.handling.mode", "json", "json or map."),
        flag(
            "include.unknown.datatypes",
            "true sends other types as bytes, and false omits them. Unset, they are text.",
        ),
        flag(
            "tidelog.lossless.types",
            "true sends the server's text for each type whose usual form cannot hold all its values. false accepts \
             values that lose a part, such as the zone of a timetz, without the header __tidelog.exact.",
        ),
        tidelog_connectors_common::topic::size_key(),
        string("unavailable.value.placeholder", "Stands for an unchanged large value, which is then not queried."),
        boolean(
            "tidelog.reselect.on.key.change",
            true,
            "With a placeholder, still query the large values of a row whose key changes. false never queries them.",
        ),
        text("schema.name.adjustment.mode", "none", "none, avro or avro_unicode."),
        text("field.name.adjustment.mode", "none", "none, avro or avro_unicode."),
        string("column.propagate.source.type", "Patterns of the columns whose schemas name their SQL type."),
        string("datatype.propagate.source.type", "The same, as patterns of SCHEMA.TABLE.TYPE."),
        text("event.converting.failure.handling.mode", "fail", "warn and skip replace an invalid value with null."),
        text("event.processing.failure.handling.mode", "fail", "warn and skip omit a row that cannot be converted."),
    ]
}
