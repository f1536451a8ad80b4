//! The differences between the databases' SQL, and a builder that keeps values out of a statement's text.

use std::fmt::Write as _;

use super::{Cell, ColumnType, TableName};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    Postgres,
    MySql,
    MariaDb,
    Sqlite,
}

impl Dialect {
    pub(crate) fn is_mysql(self) -> bool {
        matches!(self, Self::MySql | Self::MariaDb)
    }

    /// Quotes an identifier. SQLite gets backticks, because it reads an unknown name in double quotes as a string.
    pub(crate) fn quote(self, name: &str) -> String {
        match self {
            Self::Postgres => tidelog_postgres_client::quote_identifier(name),
            _ => format!("`{}`", name.replace('`', "``")),
        }
    }

    pub(crate) fn quote_table(self, table: &TableName) -> String {
        table.schema.iter().chain([&table.name]).map(|part| self.quote(part)).collect::<Vec<_>>().join(".")
    }

    /// Checks that the database would store a name unchanged.
    pub(crate) fn validate_name(self, name: &str) -> Result<(), String> {
        let problem = match self {
            _ if name.is_empty() => "is empty",
            _ if name.contains('\0') => "contains NUL",
            Self::Postgres if name.len() > 63 => "is longer than 63 bytes",
            Self::MySql | Self::MariaDb if name.chars().count() > 64 => "is longer than 64 characters",
            _ => return Ok(()),
        };
        Err(format!("the name {:?} {problem}", name.chars().take(80).collect::<String>()))
    }

    /// Returns the literal for a column's default, which no database accepts as a parameter.
    pub(crate) fn literal(self, value: &Cell<'_>) -> String {
        match (self, value) {
            (_, Cell::Null) => "NULL".to_owned(),
            (Self::Postgres, Cell::Bytes(bytes)) => format!("decode('{}', 'hex')", hex::encode(bytes)),
            (_, Cell::Bytes(bytes)) => format!("(X'{}')", hex::encode(bytes)),
            (Self::Postgres, Cell::Number(text) | Cell::Text(text)) => tidelog_postgres_client::quote_literal(text),
            (Self::Sqlite, Cell::Number(text) | Cell::Text(text)) => format!("'{}'", text.replace('\'', "''")),
            (_, Cell::Number(text)) if text.parse::<f64>().is_ok_and(f64::is_finite) => text.to_string(),
            _ => format!("(CONVERT(X'{}' USING utf8mb4))", hex::encode(value.as_bytes())),
        }
    }

    pub(crate) fn begin(self) -> &'static str {
        if self == Self::Sqlite { "BEGIN IMMEDIATE" } else { "START TRANSACTION" }
    }

    pub(super) fn clock_query(self) -> &'static str {
        match self {
            Self::Sqlite => "SELECT strftime('%Y-%m-%d %H:%M:%f', 'now')",
            _ => "SELECT CURRENT_TIMESTAMP(6)",
        }
    }

    /// Returns the type whose values a new column takes, as only Postgres gets arrays and zoned timestamps.
    pub(crate) fn stored_type(self, kind: ColumnType) -> ColumnType {
        match kind {
            ColumnType::Array(_) if self != Self::Postgres => ColumnType::Json,
            ColumnType::ZonedTimestamp if self != Self::Postgres => ColumnType::Timestamp(6),
            _ => kind,
        }
    }

    /// Returns the declaration of a new column. `key_columns` is the size of the primary key, if the column is in it.
    pub(crate) fn declaration(self, kind: &ColumnType, key_columns: Option<usize>) -> String {
        use ColumnType as T;
        let [postgres, mysql, sqlite] = match kind {
            T::Array(item) if self == Self::Postgres => return format!("{}[]", self.declaration(item, None)),
            T::Decimal(Some((precision @ 1..=1000, scale @ 0..)))
                if self == Self::Postgres && scale.unsigned_abs() <= *precision =>
            {
                return format!("NUMERIC({precision},{scale})");
            }
            T::Decimal(Some((_, scale @ ..=30))) if self.is_mysql() => return format!("DECIMAL(65,{})", scale.max(&0)),
            T::Decimal(Some(_)) => ["NUMERIC", "LONGTEXT", "TEXT"],
            // SQLite would round a NUMERIC column to 15 digits.
            T::Decimal(None) => ["NUMERIC", "DECIMAL(65,30)", "TEXT"],
            T::Boolean => ["BOOLEAN"; 3],
            T::Integer(..=16) => ["SMALLINT", "SMALLINT", "INTEGER"],
            T::Integer(..=32) => ["INTEGER"; 3],
            T::Integer(_) => ["BIGINT", "BIGINT", "INTEGER"],
            T::Float32 => ["REAL", "FLOAT", "REAL"],
            T::Float64 => ["DOUBLE PRECISION", "DOUBLE", "REAL"],
            T::Text | T::Untyped | T::Hstore | T::Geometry | T::Money { .. } | T::Other(_) => {
                ["TEXT", "LONGTEXT", "TEXT"]
            }
            T::Json | T::Array(_) => ["JSONB", "JSON", "TEXT"],
            T::Uuid => ["UUID", "CHAR(36)", "TEXT"],
            T::Bytes => ["BYTEA", "LONGBLOB", "BLOB"],
            T::Bits(_) => ["BIT VARYING", "LONGTEXT", "TEXT"],
            T::Date => ["DATE"; 3],
            T::Time(_) => ["TIME", "TIME(6)", "TIME"],
            T::ZonedTime => ["TIMETZ", "VARCHAR(32)", "TEXT"],
            T::Timestamp(_) => ["TIMESTAMP", "DATETIME(6)", "TIMESTAMP"],
            // MySQL's TIMESTAMP ends in 2038.
            T::ZonedTimestamp => ["TIMESTAMPTZ", "DATETIME(6)", "TIMESTAMP"],
            T::Interval => ["INTERVAL", "VARCHAR(80)", "TEXT"],
            T::Point => ["POINT", "LONGTEXT", "TEXT"],
        };
        // An InnoDB key has at most 3,072 bytes. The default collations would take "a", "A" and "a " for one key.
        match (self, mysql, key_columns.map(|count| 768 / count)) {
            (Self::Postgres, ..) => postgres.to_owned(),
            (Self::Sqlite, ..) => sqlite.to_owned(),
            (Self::MySql, "LONGTEXT" | "JSON", Some(length)) => format!("VARCHAR({length}) COLLATE utf8mb4_0900_bin"),
            (_, "LONGTEXT" | "JSON", Some(length)) => format!("VARCHAR({length}) COLLATE utf8mb4_nopad_bin"),
            (_, "LONGBLOB", Some(length)) => format!("VARBINARY({})", 4 * length),
            _ => mysql.to_owned(),
        }
    }
}

/// SQL text with its parameters.
pub(crate) struct Statement<'a> {
    dialect: Dialect,
    pub(crate) sql: String,
    pub(crate) parameters: Vec<&'a Cell<'a>>,
}

impl<'a> Statement<'a> {
    pub(crate) fn new(dialect: Dialect, sql: String) -> Self {
        Self { dialect, sql, parameters: Vec::new() }
    }

    pub(crate) fn push(&mut self, sql: &str) -> &mut Self {
        self.sql.push_str(sql);
        self
    }

    /// Appends a placeholder for a value.
    pub(crate) fn bind(&mut self, value: &'a Cell<'a>) -> &mut Self {
        self.parameters.push(value);
        if self.dialect != Dialect::Postgres {
            return self.push("?");
        }
        let _ = write!(self.sql, "${}", self.parameters.len());
        self
    }

    /// Calls `append` for each item, with a separator in between.
    pub(crate) fn join<T>(
        &mut self,
        separator: &str,
        items: impl IntoIterator<Item = T>,
        append: impl Fn(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        for (nth, item) in items.into_iter().enumerate() {
            append(self.push(if nth == 0 { "" } else { separator }), item);
        }
        self
    }
}
