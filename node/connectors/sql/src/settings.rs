//! The settings that the source and the sink share.

use jiff::tz::TimeZone;
use tidelog_connectors_common::settings::{Compatibility, Reader, boolean, password, string};
use tidelog_sdk::Key;

use crate::database::Endpoint;

const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &["connection.attempts", "connection.backoff.ms", "dialect.name"],
    fixed: &[
        ("date.calendar.system", "PROLEPTIC_GREGORIAN"),
        ("jdbc.credentials.provider.class", "io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider"),
    ],
    refused: &[("jdbc.credentials.provider.", "use a config provider for connection.password")],
};

pub(crate) fn keys() -> impl Iterator<Item = Key> {
    let keys = [
        string(
            "connection.url",
            "jdbc:postgresql://HOST[:PORT]/DATABASE, the same with mysql or mariadb, or jdbc:sqlite:FILE.",
        )
        .required(),
        string("connection.user", "The user to log in as."),
        password("connection.password", "The user's password."),
        password("connection.sslpassword", "The password of the client key for Postgres."),
        string(
            "db.timezone",
            "The time zone of timestamp columns that have none. It never applies to dates and times of day.",
        )
        .default_value("UTC"),
        string(
            "quote.sql.identifiers",
            "Names are always quoted. With never, the sink uses lower-case names in Postgres.",
        )
        .default_value("always"),
        boolean("sql.quote.identifiers", true, "If false, the same as quote.sql.identifiers=never."),
    ];
    keys.into_iter().chain(COMPATIBILITY.keys())
}

pub(crate) struct DatabaseSettings {
    pub(crate) endpoint: Endpoint,
    pub(crate) zone: TimeZone,
    /// Whether to treat names as Postgres treats those without quotes. They are still quoted in statements.
    pub(crate) lowercases_names: bool,
}

impl DatabaseSettings {
    pub(crate) fn read(config: &Reader<'_>) -> Self {
        COMPATIBILITY.check(config);
        let properties = config.iter().filter(|(key, value)| {
            !value.is_empty() && *key != "connection.url" && !COMPATIBILITY.ignored.contains(key)
        });
        let properties = properties.filter_map(|(key, value)| Some((key.strip_prefix("connection.")?, value)));
        let endpoint = Endpoint::parse(config.required("connection.url"), properties);
        let endpoint = config.ok_at("connection.url", endpoint).unwrap_or_else(Endpoint::placeholder);
        config.required("db.timezone");
        let why = "is an unknown time zone: use a name such as Europe/Berlin";
        let zone = config.parse("db.timezone", |name| time_zone(name).ok_or(why)).unwrap_or(TimeZone::UTC);
        let is_quoted = config.choice("quote.sql.identifiers", &[("always", true), ("never", false)])
            && config.flag("sql.quote.identifiers");
        Self { lowercases_names: !is_quoted && matches!(endpoint, Endpoint::Postgres(_)), endpoint, zone }
    }
}

/// Accepts a name of the time zone database, or an offset such as `GMT+08:00`.
fn time_zone(name: &str) -> Option<TimeZone> {
    let offset = name.trim_start_matches("GMT").trim_start_matches("UTC");
    match offset.split_at_checked(1) {
        Some((sign @ ("+" | "-"), rest)) => {
            jiff::fmt::temporal::DateTimeParser::new().parse_time_zone(format!("{sign}{rest:0>2}")).ok()
        }
        _ => TimeZone::get(name).ok(),
    }
}

pub(crate) fn strings(config: &Reader<'_>, key: &str) -> Vec<String> {
    config.list(key).into_iter().map(str::to_owned).collect()
}

/// Records a message for `key` unless the condition holds.
pub(crate) fn require(config: &Reader<'_>, condition: bool, key: &str, message: &str) {
    if !condition {
        config.fail(key, message);
    }
}
