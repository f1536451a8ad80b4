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
            "jdbc:postgresql://HOST[:PORT][,...]/DATABASE, the same with mysql or mariadb, or jdbc:sqlite:FILE.",
        )
        .required(),
        string("connection.user", "The user to log in as."),
        password("connection.password", "The user's password."),
        password("connection.sslpassword", "The password of the client key for Postgres."),
        string(
            "db.timezone",
            "The time zone of timestamp columns that have none. The default is UTC. It never applies to dates and \
             times of day.",
        ),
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
    /// Whether `zone` is only the default.
    pub(crate) assumes_utc: bool,
    /// Whether to treat names as Postgres treats those without quotes. They are still quoted in statements.
    pub(crate) lowercases_names: bool,
}

impl DatabaseSettings {
    /// `other_keys` start with `connection.`, but are not driver properties.
    pub(crate) fn read(config: &Reader<'_>, other_keys: &[&str]) -> Self {
        COMPATIBILITY.check(config);
        let properties = config.iter().filter(|(key, value)| {
            !value.is_empty()
                && *key != "connection.url"
                && !COMPATIBILITY.ignored.contains(key)
                && !other_keys.contains(key)
        });
        let properties = properties.filter_map(|(key, value)| Some((key.strip_prefix("connection.")?, value)));
        let properties = properties.map(|(name, value)| (if name == "username" { "user" } else { name }, value));
        let endpoint = Endpoint::parse(config.required("connection.url"), properties);
        let endpoint = config.ok_at("connection.url", endpoint).unwrap_or_else(Endpoint::placeholder);
        let why = "is an unknown time zone: use a name such as Europe/Berlin";
        let zone = config.parse(key_in_use(config, &["use.time.zone", "database.time_zone"], "db.timezone"), |name| {
            time_zone(name).ok_or(why)
        });
        let is_quoted = config.choice("quote.sql.identifiers", &[("always", true), ("never", false)])
            && config.flag("sql.quote.identifiers");
        let lowercases_names = !is_quoted && matches!(endpoint, Endpoint::Postgres(_));
        Self { lowercases_names, endpoint, assumes_utc: zone.is_none(), zone: zone.unwrap_or(TimeZone::UTC) }
    }
}

/// Returns the first of a setting's other names that is set, or else its own.
pub(crate) fn key_in_use<'k>(config: &Reader<'_>, other_names: &[&'k str], name: &'k str) -> &'k str {
    other_names.iter().copied().find(|key| config.get(key).is_some()).unwrap_or(name)
}

/// Accepts a name of the time zone database, or an offset such as `GMT+08:00`.
pub(crate) fn time_zone(name: &str) -> Option<TimeZone> {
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
