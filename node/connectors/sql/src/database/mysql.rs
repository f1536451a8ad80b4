//! MySQL and MariaDB, through prepared statements.

use mysql::consts::{ColumnFlags, ColumnType as Wire};
use mysql::prelude::Queryable as _;
use mysql::{Conn, DriverError, OptsBuilder, Value};
use tidelog_sdk::{Error, Result};

use super::mysql_options::Options;
use super::types::split_declaration;
use super::{Cell, Column, ColumnType, Database, Dialect, Generation, Output, Table, TableKind, TableName, Visitor};
use super::{group_indexes, select};
use crate::time::{self, MICROSECOND, Nanos, SECOND};

const BINARY_CHARACTER_SET: u16 = 63;
const SPATIAL_TYPES: [&str; 4] = ["geom", "point", "linestring", "polygon"];
const TABLES: &str = "SELECT table_schema, table_name, table_type FROM information_schema.tables \
    WHERE IF(? = '', table_schema = COALESCE(DATABASE(), table_schema), table_schema LIKE ?) \
    AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND table_type <> 'SEQUENCE'";
const TABLE: &str = "SELECT transactions FROM information_schema.tables LEFT JOIN information_schema.engines \
    USING (engine) WHERE table_schema = ? AND table_name = ?";
const COLUMNS: &str = "SELECT column_name, column_type, is_nullable, extra, column_default IS NULL, collation_name \
    FROM information_schema.columns WHERE table_schema = ? AND table_name = ? ORDER BY ordinal_position";
const INDEXES: &str = "SELECT index_name, IF(sub_part IS NULL, column_name, '') FROM information_schema.statistics \
    WHERE table_schema = ? AND table_name = ? AND non_unique = 0 \
    ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index";
const UTC_OFFSET: &str = "SELECT TIMESTAMPDIFF(SECOND, NOW(), CONVERT_TZ(NOW(), '+00:00', @@global.time_zone))";

pub(super) struct MySql {
    connection: Conn,
    dialect: Dialect,
    server: String,
    database: Option<String>,
    /// The servers and the database of the URL. A server's own id would change at each failover.
    identity: String,
    packet_bytes_max: usize,
    reads_zero_dates_as_null: bool,
    is_read_only: bool,
    /// Counts the descriptions of tables. A statement is prepared again after each, because MySQL keeps converting a
    /// parameter to the type that its column had at first.
    descriptions: u64,
}

impl MySql {
    /// Connects to the first server that accepts writes, or else to the first that responds.
    pub(super) fn connect(options: &Options) -> Result<Self> {
        let mut best: Option<Result<Self>> = None;
        for (host, port) in &options.servers {
            match Self::connect_to(options, host, *port) {
                Ok(mysql) if !mysql.is_read_only => return Ok(mysql),
                _ if matches!(best, Some(Ok(_))) => {}
                result => best = Some(result),
            }
        }
        best.unwrap_or_else(|| Err(Error::config("connection.url names no server")))
    }

    fn connect_to(options: &Options, host: &str, port: u16) -> Result<Self> {
        let server = format!("MySQL at {host}:{port}");
        let driver = OptsBuilder::from_opts(options.driver.clone()).ip_or_hostname(Some(host)).tcp_port(port);
        let connection = match Conn::new(driver.clone()) {
            Err(mysql::Error::DriverError(DriverError::TlsNotSupported)) if options.is_tls_optional => {
                Conn::new(driver.ssl_opts(None))
            }
            other => other,
        };
        let database = options.driver.get_db_name();
        let mut servers: Vec<_> = options.servers.iter().map(|(host, port)| format!("{host}:{port}")).collect();
        servers.sort();
        let mut mysql = Self {
            connection: connection.map_err(|error| classify(&server, error))?,
            dialect: Dialect::MySql,
            server,
            database: database.map(str::to_owned),
            identity: format!("{}/{}", servers.join(","), database.unwrap_or_default()),
            packet_bytes_max: usize::MAX,
            reads_zero_dates_as_null: options.reads_zero_dates_as_null,
            is_read_only: false,
            descriptions: 0,
        };
        let sql = "SELECT VERSION(), @@max_allowed_packet, @@read_only";
        for [version, packet_bytes_max, read_only] in select(&mut mysql, sql, &[])? {
            mysql.dialect = if version.contains("MariaDB") { Dialect::MariaDb } else { Dialect::MySql };
            mysql.packet_bytes_max = packet_bytes_max.parse()?;
            mysql.is_read_only = !matches!(read_only.as_str(), "0" | "OFF");
        }
        Ok(mysql)
    }
}

impl Database for MySql {
    fn dialect(&self) -> Dialect {
        self.dialect
    }

    fn run(&mut self, sql: &str) -> Result<()> {
        self.connection.query_drop(sql).map_err(|error| classify(&self.server, error))
    }

    fn execute(&mut self, sql: &str, parameters: &[&Cell<'_>]) -> Result<u64> {
        // The server would close the connection, and the task would retry the row forever.
        let bytes = 16 + parameters.iter().map(|cell| cell.as_bytes().len() + 12).sum::<usize>();
        if bytes > self.packet_bytes_max {
            let (server, limit) = (&self.server, self.packet_bytes_max);
            return Err(Error::data(format!("{server}: {bytes} bytes exceed its max_allowed_packet of {limit}")));
        }
        let sql = format!("{sql} /* {} */", self.descriptions);
        self.connection.exec_drop(sql, values(parameters)).map_err(|error| classify(&self.server, error))?;
        Ok(self.connection.affected_rows())
    }

    fn query(&mut self, sql: &str, parameters: &[&Cell<'_>], visit: Visitor<'_>) -> Result<()> {
        let failed = |error| classify(&self.server, error);
        let result = self.connection.exec_iter(sql, values(parameters)).map_err(failed)?;
        let described = result.columns().as_ref().to_vec();
        visit(Output::Columns(&described.iter().map(result_column).collect::<Vec<_>>()))?;
        for row in result {
            let values = row.map_err(failed)?.unwrap();
            let cells = values.iter().zip(&described).map(|(value, column)| match value {
                Value::Date(0, 0, 0, ..) if self.reads_zero_dates_as_null => Cell::Null,
                _ => read_cell(value, column.column_type()),
            });
            visit(Output::Row(&cells.collect::<Vec<_>>()))?;
        }
        Ok(())
    }

    fn tables(&mut self, schema_pattern: Option<&str>) -> Result<Vec<(TableName, TableKind)>> {
        let table = |[schema, name, kind]: [String; 3]| {
            (TableName { schema: Some(schema), name }, if kind == "VIEW" { TableKind::View } else { TableKind::Table })
        };
        Ok(select(self, TABLES, &[schema_pattern.unwrap_or_default(); 2])?.into_iter().map(table).collect())
    }

    fn describe(&mut self, name: &TableName) -> Result<Option<Table>> {
        self.descriptions += 1;
        let schema = name.schema.clone().or_else(|| self.database.clone());
        let schema = schema.ok_or_else(|| Error::config("connection.url names no database: add one"))?;
        let parameters = [schema.as_str(), &name.name];
        let Some([transactions]) = select(self, TABLE, &parameters)?.pop() else { return Ok(None) };
        Ok(Some(Table {
            name: name.clone(),
            columns: select(self, COLUMNS, &parameters)?.into_iter().map(table_column).collect(),
            unique_keys: group_indexes(&select(self, INDEXES, &parameters)?),
            supports_copy: false,
            ignores_rollback: transactions == "NO",
            has_row_security: false,
        }))
    }

    fn identity(&mut self, _: Option<&TableName>) -> Result<String> {
        Ok(self.identity.clone())
    }

    fn is_replica(&mut self) -> Result<bool> {
        Ok(self.is_read_only)
    }

    fn default_utc_offset(&mut self) -> Result<Option<i32>> {
        Ok(select(self, UTC_OFFSET, &[])?.first().and_then(|[seconds]| seconds.parse().ok()))
    }
}

fn classify(server: &str, error: mysql::Error) -> Error {
    let error = match error {
        mysql::Error::MySqlError(error) => match (error.code, error.state.get(..2).unwrap_or_default()) {
            // Limits on connections and statements.
            (1203 | 1226 | 1461, _) => Error::retriable(error),
            // A truncated or invalid value, a constraint, a view's check, and a trigger's signal.
            (_, "01" | "22" | "23" | "44" | "45") => Error::data(error),
            // Errors with a general state: columns that cannot be added, values that are missing, invalid or too
            // large, a row without a partition, and checks.
            (1060 | 1117 | 1118 | 1166 | 1300 | 1364 | 1366 | 1369 | 1423 | 1526 | 1644 | 3819 | 3854 | 3988, _) => {
                Error::data(error)
            }
            // A key with characters that the column's character set lacks.
            (1267 | 1270 | 1271, _) => Error::data(error),
            // An invalid geometry, and one with another reference system than its column.
            (3037 | 3548 | 3616 | 3617 | 3643, _) => Error::data(error),
            // An unknown session variable, and a view that cannot be written.
            (1193 | 1288 | 1471, _) => Error::config(error),
            (_, "28" | "3D" | "42") => Error::config(error),
            _ => Error::retriable(error),
        },
        mysql::Error::IoError(error) => Error::retriable(error),
        mysql::Error::CodecError(error) => Error::retriable(error),
        mysql::Error::DriverError(error @ (DriverError::TlsNotSupported | DriverError::UnknownAuthPlugin(_))) => {
            Error::config(error)
        }
        mysql::Error::DriverError(error) => Error::retriable(error),
        other => Error::config(other),
    };
    error.context(server)
}

fn values(cells: &[&Cell<'_>]) -> Vec<Value> {
    let value = |cell: &&Cell<'_>| match cell {
        Cell::Null => Value::NULL,
        Cell::Number(text) => {
            let integer = text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::UInt));
            integer.unwrap_or_else(|_| Value::Bytes(text.as_bytes().to_vec()))
        }
        _ => Value::Bytes(cell.as_bytes().to_vec()),
    };
    cells.iter().map(value).collect()
}

fn read_cell(value: &Value, wire: Wire) -> Cell<'_> {
    match *value {
        Value::NULL => Cell::Null,
        Value::Bytes(ref bytes) if wire == Wire::MYSQL_TYPE_BIT => {
            Cell::number(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
        }
        Value::Bytes(ref bytes) => Cell::from_bytes(bytes),
        Value::Int(number) => Cell::number(number),
        Value::UInt(number) => Cell::number(number),
        Value::Float(number) => Cell::number(number),
        Value::Double(number) => Cell::number(number),
        Value::Date(year, month, day, hour, minute, second, micros) => {
            Cell::Text(format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{micros:06}").into())
        }
        Value::Time(is_negative, days, hours, minutes, seconds, micros) => {
            let minutes = (Nanos::from(days) * 24 + Nanos::from(hours)) * 60 + Nanos::from(minutes);
            let nanos = (minutes * 60 + Nanos::from(seconds)) * SECOND + Nanos::from(micros) * MICROSECOND;
            Cell::Text(time::format_time(if is_negative { -nanos } else { nanos }).into())
        }
    }
}

fn result_column(column: &mysql::Column) -> Column {
    let (is_unsigned, scale) = (column.flags().contains(ColumnFlags::UNSIGNED_FLAG), column.decimals());
    let kind = match column.column_type() {
        Wire::MYSQL_TYPE_TINY => ColumnType::integer(8, is_unsigned),
        Wire::MYSQL_TYPE_SHORT | Wire::MYSQL_TYPE_YEAR => ColumnType::integer(16, is_unsigned),
        Wire::MYSQL_TYPE_INT24 => ColumnType::Integer(32),
        Wire::MYSQL_TYPE_LONG => ColumnType::integer(32, is_unsigned),
        Wire::MYSQL_TYPE_LONGLONG => ColumnType::integer(64, is_unsigned),
        Wire::MYSQL_TYPE_BIT => ColumnType::integer(column.column_length().clamp(7, 64) as u8, true),
        Wire::MYSQL_TYPE_FLOAT => ColumnType::Float32,
        Wire::MYSQL_TYPE_DOUBLE => ColumnType::Float64,
        Wire::MYSQL_TYPE_NEWDECIMAL => {
            // The length includes the sign and the decimal point.
            let digits = column.column_length().saturating_sub(u32::from(!is_unsigned) + u32::from(scale > 0));
            ColumnType::Decimal(Some((digits as u16, scale.into())))
        }
        Wire::MYSQL_TYPE_DATE => ColumnType::Date,
        Wire::MYSQL_TYPE_TIME => ColumnType::Time(scale),
        Wire::MYSQL_TYPE_DATETIME => ColumnType::Timestamp(scale),
        Wire::MYSQL_TYPE_TIMESTAMP => ColumnType::ZonedTimestamp,
        Wire::MYSQL_TYPE_JSON => ColumnType::Json,
        _ if column.character_set() == BINARY_CHARACTER_SET => ColumnType::Bytes,
        _ => ColumnType::Text,
    };
    let fraction_digits = (kind == ColumnType::ZonedTimestamp).then_some(scale);
    Column { name: column.name_str().into_owned(), kind, fraction_digits, ..Column::default() }
}

fn table_column([name, declaration, is_nullable, extra, has_no_default, collation]: [String; 6]) -> Column {
    let (word, size, scale) = split_declaration(&declaration);
    let integer = |bits| ColumnType::integer(bits, declaration.contains("unsigned"));
    let kind = match word {
        "tinyint" => integer(8),
        "smallint" | "year" => integer(16),
        "mediumint" => integer(24),
        "int" => integer(32),
        "bigint" => integer(64),
        "bit" => ColumnType::integer(size.unwrap_or(1).clamp(7, 64), true),
        "float" => ColumnType::Float32,
        "double" => ColumnType::Float64,
        "decimal" => ColumnType::Decimal(size.map(|precision| (precision.into(), scale.into()))),
        "date" => ColumnType::Date,
        "time" => ColumnType::Time(size.unwrap_or(0)),
        "datetime" => ColumnType::Timestamp(size.unwrap_or(0)),
        "timestamp" => ColumnType::ZonedTimestamp,
        "json" => ColumnType::Json,
        _ if SPATIAL_TYPES.iter().any(|part| word.contains(part)) => ColumnType::Geometry,
        _ if word.ends_with("blob") || word.ends_with("binary") => ColumnType::Bytes,
        _ => ColumnType::Text,
    };
    let generation = match has_no_default.as_str() {
        _ if extra.contains("auto_increment") => Generation::AutoIncrement,
        _ if extra.contains(" GENERATED") => Generation::Computed,
        "1" => Generation::None,
        _ => Generation::Default,
    };
    let fraction_digits = matches!(word, "time" | "datetime" | "timestamp").then(|| size.unwrap_or(0));
    let is_invisible = extra.contains("INVISIBLE");
    let argument = declaration.split(['(', ')']).nth(1).unwrap_or_default();
    Column {
        length: if word.ends_with("char") { argument.parse().ok() } else { None },
        declaration: if collation.is_empty() { declaration } else { format!("{declaration} COLLATE {collation}") },
        name,
        kind,
        is_not_null: is_nullable == "NO",
        generation,
        fraction_digits,
        is_invisible,
        ..Column::default()
    }
}
