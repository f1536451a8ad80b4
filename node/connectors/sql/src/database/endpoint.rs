//! Selects the driver for a `jdbc:` URL. An error never quotes the address or a password.

use super::url::{Address, Properties, decode};
use super::{ColumnType, Database, mysql, mysql_options, postgres, postgres_options, sqlite};

/// The modes that may precede the servers of MySQL and MariaDB. A task has one connection, so all mean failover.
const MYSQL_MODES: [&str; 5] = ["loadbalance:", "replication:", "sequential:", "failover:", "aurora:"];

/// The location of a database, with everything that is needed to connect to it.
pub(crate) enum Endpoint {
    Postgres(Box<tidelog_postgres_client::Options>),
    MySql(mysql_options::Options),
    Sqlite(sqlite::Options),
}

impl Endpoint {
    /// Parses a URL. `properties` are the driver properties of the config, which those of the URL override.
    pub(crate) fn parse<'a>(url: &str, properties: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, String> {
        let (location, query) = url.split_once('?').unwrap_or((url, ""));
        let mut properties = Properties(properties.map(|(name, value)| (name.into(), value.into())).collect());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
            properties.0.insert(name.to_owned(), decode(&value.replace('+', " "))?);
        }
        let endpoint = match location.strip_prefix("jdbc:").and_then(|rest| rest.split_once(':')) {
            Some(("postgresql", rest)) => {
                Self::Postgres(Box::new(postgres_options::parse(Address::parse(rest, 5432)?, &mut properties)?))
            }
            Some(("mysql" | "mariadb", rest)) => {
                let rest = MYSQL_MODES.iter().find_map(|mode| rest.strip_prefix(mode)).unwrap_or(rest);
                Self::MySql(mysql_options::Options::parse(Address::parse(rest, 3306)?, &mut properties)?)
            }
            Some(("sqlite", path)) => Self::Sqlite(sqlite::Options::parse(path, &mut properties)?),
            _ => return Err("must start with jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:".to_owned()),
        };
        match properties.0.keys().next() {
            Some(name) => Err(format!("the driver property {name:?} is not supported: remove it")),
            None => Ok(endpoint),
        }
    }

    /// Stands in for an invalid URL while the other settings are checked.
    pub(crate) fn placeholder() -> Self {
        Self::parse("jdbc:sqlite:invalid", std::iter::empty()).expect("the URL is valid")
    }

    /// Connects. `may_create` allows a missing SQLite file to be created.
    pub(crate) fn connect(&self, may_create: bool) -> tidelog_sdk::Result<Box<dyn Database>> {
        Ok(match self {
            Self::Postgres(options) => Box::new(postgres::Postgres::connect(options)?),
            Self::MySql(options) => Box::new(mysql::MySql::connect(options)?),
            Self::Sqlite(options) => Box::new(sqlite::Sqlite::open(options, may_create)?),
        })
    }

    /// Returns whether a column of this type can be read as null although it is declared `NOT NULL`.
    pub(crate) fn may_read_as_null(&self, kind: &ColumnType) -> bool {
        matches!(self, Self::MySql(options) if options.reads_zero_dates_as_null)
            && matches!(kind, ColumnType::Date | ColumnType::Timestamp(_) | ColumnType::ZonedTimestamp)
    }

    /// Returns the time zone that the URL states for the server.
    pub(crate) fn stated_zone(&self) -> Option<&str> {
        if let Self::MySql(options) = self { options.stated_zone.as_deref() } else { None }
    }

    /// Returns the name that may precede `SCHEMA.TABLE`, which only Postgres has.
    pub(crate) fn catalog(&self) -> Option<&str> {
        if let Self::Postgres(options) = self { Some(&options.database) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Endpoint, String> {
        Endpoint::parse(url, [("user", "app"), ("password", "old")].into_iter())
    }

    #[test]
    fn the_url_overrides_the_config() {
        let Ok(Endpoint::Postgres(options)) = parse("jdbc:postgresql://[::1]/my%20db?password=a%26b") else { panic!() };
        assert_eq!((&*options.host, options.port, &*options.database), ("::1", 5432, "my db"));
        assert_eq!((&*options.user, options.password.as_deref()), ("app", Some("a&b")));
    }

    #[test]
    fn common_urls_are_accepted() {
        for url in [
            "jdbc:postgresql:shop",
            "jdbc:postgresql://db/shop?useSSL=false&autoReconnect=true&serverTimezone=UTC",
            "jdbc:postgresql://db:6432/shop?stringtype=unspecified&reWriteBatchedInserts=true&ssl&currentSchema=a",
            "jdbc:mysql://db/shop?useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=UTC&characterEncoding=utf8",
            "jdbc:mariadb://db:3307/shop?sslMode=verify-full&serverSslCert=/ca.pem",
            "jdbc:sqlite:file:shop.db?journal_mode=WAL",
            "jdbc:postgresql://a:5433,[::1]/shop?targetServerType=primary&hostRecheckSeconds=2&channelBinding=require",
            "jdbc:mysql:loadbalance://a,b:3307/shop?connectionTimeZone=UTC&serverTimezone=GMT%2B8&useAffectedRows=true",
        ] {
            assert_eq!(parse(url).err(), None, "{url}");
        }
    }

    #[test]
    fn errors_name_the_problem_but_not_the_password() {
        for (url, expected) in [
            ("jdbc:oracle:thin:app/secret@db", "must start with"),
            ("jdbc:mysql://app:secret@db/shop", "connection.user"),
            ("jdbc:mysql://address=(host=a)/shop", "HOST:PORT"),
            ("jdbc:postgresql://a:secret/shop", "port"),
            ("jdbc:postgresql://a/shop?pasword=secret", "pasword"),
            ("jdbc:mysql://a/shop;user=app;password=secret", "?NAME=VALUE"),
            ("jdbc:sqlite::memory:", "file"),
        ] {
            let error = parse(url).err().unwrap();
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }
}
