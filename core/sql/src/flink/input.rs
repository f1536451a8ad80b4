//! Declares the table of an input, and computes the input's columns from those of the table.

use super::encoding::{decode, number_size, raw_type, validity};
use super::spelling::Spelling;
use super::temporal::{NOW, column_time, instant, millis, parse_field};
use super::text::{coalesce, column_name, interval, name, string, type_name, typed, unsupported};
use crate::error::{Result, excerpt};
use crate::flink_job::Table;
use crate::format::{FormatKind, Part};
use crate::limits::FUTURE_MS;
use crate::plan::Input;
use crate::source::{Role, Source};
use crate::types::{Field, SqlType};

pub(super) const KEY: &str = "`tidelog_key`";
pub(super) const VALUE: &str = "`tidelog_value`";
pub(super) const ROWTIME: &str = "`tidelog_rowtime`";
pub(super) const TIMESTAMP: &str = "`tidelog_timestamp`";
pub(super) const HEADERS: &str = "`tidelog_headers`";

/// An input as a script reads it. Its expressions name the table.
pub(super) struct Reader {
    pub(super) table: Table,
    /// The used columns.
    pub(super) columns: Vec<String>,
    /// ROWTIME.
    pub(super) time: String,
    /// The timestamp of the record.
    pub(super) timestamp: String,
    /// The conditions that a record must satisfy to be a row.
    pub(super) conditions: Vec<String>,
}

/// Which records of a topic become rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Records {
    /// Those with a value.
    Values,
    /// Those without one.
    Tombstones,
    /// The last one of each key, which takes back the one before.
    Upserts,
}

/// How an input's time is used.
#[derive(Clone, Copy)]
pub(super) struct Watermark {
    /// How far the watermark is behind the largest time.
    pub(super) delay: i64,
    /// Whether a row whose time is far ahead of the clock is skipped. Otherwise it is joined as of its record's
    /// timestamp. It never advances the watermark.
    pub(super) refuses_future: bool,
}

/// Returns a table that has the options for its topic and its key, and no columns yet.
pub(super) fn new_table(label: &str, source: &Source, is_upsert: bool, has_key: bool) -> Result<Table> {
    let mut table = Table { name: name(label)?, columns: Vec::new(), options: Vec::new() };
    table.set("connector", if is_upsert { "upsert-kafka" } else { "kafka" });
    table.set("topic", &source.topic);
    if has_key {
        table.set("key.format", "raw");
        table.set("value.fields-include", "EXCEPT_KEY");
    }
    if has_key && !is_upsert {
        table.set("key.fields", KEY.trim_matches('`'));
    }
    Ok(table)
}

/// Declares a column, unless the table has it.
pub(super) fn declare(table: &mut Table, column: String) {
    if !table.columns.contains(&column) {
        table.columns.push(column);
    }
}

struct Builder<'a> {
    source: &'a Source,
    spelling: &'a Spelling,
    table: Table,
}

impl Reader {
    pub(super) fn new(
        label: &str,
        Input { source, columns }: &Input,
        records: Records,
        spelling: &Spelling,
        watermark: Option<Watermark>,
    ) -> Result<Self> {
        if source.window.is_some() {
            return Err(unsupported(format!("reading the windowed keys of {}", excerpt(&source.name))));
        }
        let has_key = source.is_table() || source.positions(Part::Key).iter().any(|key| columns.contains(key));
        let mut table = new_table(label, source, records == Records::Upserts, has_key)?;
        table.set("properties.isolation.level", "read_committed");
        table.set("scan.topic-partition-discovery.interval", "10 s");
        let mut builder = Builder { source, spelling, table };
        let prefix = format!("{}.", builder.table.name);
        let mut conditions = Vec::new();
        if has_key {
            conditions.extend(builder.declare_key(&prefix)?);
        }
        if records == Records::Tombstones {
            builder.table.set("value.format", "raw");
            builder.table.columns.push(format!("{VALUE} BYTES"));
            conditions.push(format!("{prefix}{VALUE} IS NULL"));
        } else {
            conditions.extend(builder.declare_value(&prefix)?);
        }
        let columns = columns.iter().map(|position| builder.column(*position, &prefix)).collect::<Result<_>>()?;
        let time = builder.time(&prefix)?;
        let timestamp = millis(&builder.record_time(&prefix))?;
        conditions.push(format!("{time} >= 0"));
        if let Some(watermark) = watermark {
            builder.declare_watermark(watermark)?;
            conditions.extend(watermark.refuses_future.then(|| is_plausible(&time)));
        }
        if records == Records::Upserts {
            builder.table.columns.push(format!("PRIMARY KEY ({KEY}) NOT ENFORCED"));
        }
        Ok(Self { table: builder.table, columns, time, timestamp, conditions })
    }
}

impl Builder<'_> {
    fn has_raw_value(&self) -> bool {
        let format = &self.source.value_format;
        format.kind == FormatKind::Kafka || format.kind == FormatKind::Json && format.is_unwrapped
    }

    /// Declares the column with the encoding of a part. Returns the condition that it can be decoded.
    fn declare_raw(&mut self, name: &str, part: Part, prefix: &str) -> Result<Option<String>> {
        let format = self.source.format(part);
        let fields = self.source.fields(part);
        let mut ty = raw_type(format, &fields);
        self.table.set(&format!("{}.format", part.name()), "raw");
        if number_size(format, &fields).is_some() {
            self.table.set(&format!("{}.raw.charset", part.name()), "ISO-8859-1");
            ty = SqlType::String;
        }
        self.table.columns.push(format!("{name} {}", type_name(&ty)?));
        Ok(validity(&format!("{prefix}{name}"), format, &fields))
    }

    /// Returns the condition for the key. A stream's record needs none.
    fn declare_key(&mut self, prefix: &str) -> Result<Option<String>> {
        let is_valid = self.declare_raw(KEY, Part::Key, prefix)?;
        Ok(match self.source.positions(Part::Key)[..] {
            _ if !self.source.is_table() => is_valid.map(|it| format!("({prefix}{KEY} IS NULL OR {it})")),
            [only] if self.source.key_format.kind != FormatKind::Kafka => {
                Some(format!("{} IS NOT NULL", self.column(only, prefix)?))
            }
            _ => is_valid,
        })
    }

    /// Sets the format of the value, and returns its condition.
    fn declare_value(&mut self, prefix: &str) -> Result<Option<String>> {
        let format = &self.source.value_format;
        let fields = self.source.fields(Part::Value);
        if self.has_raw_value() {
            let is_valid = self.declare_raw(VALUE, Part::Value, prefix)?;
            return Ok(is_valid.or_else(|| Some(format!("{prefix}{VALUE} IS NOT NULL"))));
        }
        let table = &mut self.table;
        match format.kind {
            FormatKind::Json => {
                table.set("value.format", "json");
                table.set("value.json.ignore-parse-errors", "true");
                // The streaming parser loses its position after a field of the wrong type.
                table.set("value.json.decode.json-parser.enabled", "false");
            }
            FormatKind::Avro if !format.is_unwrapped => table.set("value.format", "avro-confluent"),
            FormatKind::Delimited if !fields.is_empty() => {
                table.set("value.format", "csv");
                table.set("value.csv.field-delimiter", format!("\\u{:04X}", u32::from(format.delimiter)));
                table.set("value.csv.ignore-parse-errors", "true");
                table.columns.extend((0..fields.len()).map(|index| format!("`tidelog_{index}` STRING")));
                return Ok(None);
            }
            kind => {
                let how = if format.is_unwrapped { " with WRAP_SINGLE_VALUE=false" } else { "" };
                return Err(unsupported(format!("the format {}{how}", kind.name())));
            }
        }
        // A format needs a column, even if the query uses none.
        table.columns.push("`tidelog_unused` STRING".to_owned());
        Ok(None)
    }

    fn metadata(&mut self, column: &str, ty: &str, key: &str, prefix: &str) -> String {
        declare(&mut self.table, format!("{column} {ty} METADATA FROM {} VIRTUAL", string(key)));
        format!("{prefix}{column}")
    }

    /// Returns a column by its position in [`Source::all_fields`]. `prefix` goes before the names of the table's.
    fn column(&mut self, position: usize, prefix: &str) -> Result<String> {
        let source = self.source;
        let Some(column) = source.columns.get(position) else {
            return match position - source.columns.len() {
                0 => self.time(prefix),
                1 => Ok(self.metadata("`tidelog_partition`", "INT", "partition", prefix)),
                _ => Ok(self.metadata("`tidelog_offset`", "BIGINT", "offset", prefix)),
            };
        };
        let index = source.columns[..position].iter().filter(|earlier| earlier.role == column.role).count();
        let raw = |name: &str, part: Part| {
            decode(&format!("{prefix}{name}"), source.format(part), &source.fields(part), index, self.spelling)
        };
        match &column.role {
            Role::Key => raw(KEY, Part::Key),
            Role::Value if self.has_raw_value() => raw(VALUE, Part::Value),
            Role::Value if source.value_format.kind == FormatKind::Delimited => {
                delimited_field(&format!("{prefix}`tidelog_{index}`"), &column.field)
            }
            Role::Value => self.member(&column.field, prefix),
            Role::Header(name) => {
                Ok(format!("{}[{}]", self.metadata(HEADERS, "MAP<STRING, BYTES>", "headers", prefix), string(name)))
            }
            Role::Headers => Err(unsupported("a HEADERS column")),
        }
    }

    fn member(&mut self, field: &Field, prefix: &str) -> Result<String> {
        if field.ty == SqlType::Timestamp && self.source.value_format.kind == FormatKind::Json {
            return parse_field(&self.member(&Field::new(&field.name, SqlType::String), prefix)?);
        }
        let is_other = |name: &str| name != field.name && self.source.columns.iter().any(|it| it.field.name == name);
        let mut found = Vec::new();
        for variant in self.spelling.variants(field).iter().filter(|variant| !is_other(&variant.name)) {
            let name = column_name(&variant.name)?;
            declare(&mut self.table, format!("{name} {}", type_name(&variant.ty)?));
            let sql = format!("{prefix}{name}");
            found.push(if variant.ty == field.ty { sql } else { typed(&sql, &field.ty)? });
        }
        Ok(coalesce(&found))
    }

    fn record_time(&mut self, prefix: &str) -> String {
        self.metadata(TIMESTAMP, "TIMESTAMP_LTZ(3)", "timestamp", prefix)
    }

    fn time(&mut self, prefix: &str) -> Result<String> {
        let Some(timestamp) = &self.source.timestamp else { return millis(&self.record_time(prefix)) };
        column_time(&self.column(timestamp.column, prefix)?, timestamp)
    }

    fn declare_watermark(&mut self, watermark: Watermark) -> Result<()> {
        let time = self.time("")?;
        let timestamp = self.record_time("");
        let is_plausible = is_plausible(&time);
        // Flink fails on a row without a time, before a condition could skip it.
        let mut rowtime = match self.source.timestamp {
            Some(_) => format!("COALESCE({}, {})", instant(&time), instant("0")),
            None => timestamp.clone(),
        };
        if !watermark.refuses_future {
            let substitute = instant(&format!("LEAST({}, {NOW})", millis(&timestamp)?));
            rowtime = format!("CASE WHEN {is_plausible} THEN {rowtime} ELSE {substitute} END");
        }
        self.table.columns.push(format!("{ROWTIME} AS {rowtime}"));
        let delayed = format!("{ROWTIME} - {}", interval(watermark.delay)?);
        let delayed = format!("CASE WHEN {is_plausible} THEN {delayed} ELSE {} END", instant("0"));
        self.table.columns.push(format!("WATERMARK FOR {ROWTIME} AS {delayed}"));
        Ok(())
    }
}

fn is_plausible(time: &str) -> String {
    format!("{time} <= {NOW} + {FUTURE_MS}")
}

fn delimited_field(text: &str, field: &Field) -> Result<String> {
    match field.ty {
        SqlType::String => Ok(format!("NULLIF({text}, '')")),
        SqlType::Boolean => Ok(format!("(LOWER(NULLIF({text}, '')) = 'true')")),
        SqlType::Timestamp => parse_field(text),
        SqlType::Bytes => Err(unsupported("BYTES in the format DELIMITED")),
        _ => Ok(format!("TRY_CAST({text} AS {})", type_name(&field.ty)?)),
    }
}
