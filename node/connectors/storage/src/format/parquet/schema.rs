//! Maps a Connect schema to Parquet's types, as `LogicalTypes.md` of the Parquet format defines them.

use std::ops::Range;
use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};
use tidelog_spi::{Kind, Schema, decimal};

use super::native::{DecimalType, Native};
use crate::format::Part;

/// The precision of a decimal that declares none. It is the highest that Spark, Trino and DuckDB support.
const DEFAULT_PRECISION: i32 = 38;

/// A field, an element, or the key or the value of a map.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) schema: Arc<Schema>,
    pub(super) is_optional: bool,
    /// The definition level at which the value is not null.
    pub(super) definition: i16,
    /// The number of lists and maps around the value.
    pub(super) depth: i16,
    pub(super) columns: Range<usize>,
    pub(super) children: Vec<Node>,
    pub(super) decimal: Option<DecimalType>,
    pub(super) native: Option<Native>,
}

/// The fields of a record's value become the top-level columns. Anything else is one column with the part's name.
///
/// `numeric` is the type of variable-scale decimals. Without it, no value is [`Native`].
pub(super) fn map(part: Part, schema: &Arc<Schema>, numeric: Option<DecimalType>) -> Result<(Node, TypePtr)> {
    let is_flat = part == Part::Value
        && matches!(&schema.kind, Kind::Struct(fields) if !fields.is_empty())
        && numeric.and_then(|numeric| Native::of(schema, numeric)).is_none();
    let (root, field) = map_node((part.name(), schema, schema.optional && !is_flat), (0, 0), 0, numeric)?;
    let fields = if is_flat { field.get_fields().to_vec() } else { vec![field] };
    Ok((root, Arc::new(Type::group_type_builder("record").with_fields(fields).build()?)))
}

fn map_node(
    (name, schema, is_optional): (&str, &Arc<Schema>, bool),
    (parent_definition, depth): (i16, i16),
    first_column: usize,
    numeric: Option<DecimalType>,
) -> Result<(Node, TypePtr)> {
    let definition = parent_definition + i16::from(is_optional);
    let native = numeric.and_then(|numeric| Native::of(schema, numeric));
    let (members, collection) = match &schema.kind {
        _ if native.is_some() => (Vec::new(), None),
        Kind::Struct(fields) => (fields.iter().map(|it| (&*it.name, &it.schema, it.schema.optional)).collect(), None),
        Kind::Array(items) => (vec![("element", items, items.optional)], Some(("list", LogicalType::List))),
        Kind::Map(keys, values) => {
            (vec![("key", keys, false), ("value", values, values.optional)], Some(("key_value", LogicalType::Map)))
        }
        _ => (Vec::new(), None),
    };
    let step = i16::from(collection.is_some());
    let (mut children, mut fields, mut end) = (Vec::new(), Vec::new(), first_column);
    for member in members {
        let (child, field) = map_node(member, (definition + step, depth + step), end, numeric)?;
        end = child.columns.end;
        children.push(child);
        fields.push(field);
    }
    let repetition = if is_optional { Repetition::OPTIONAL } else { Repetition::REQUIRED };
    let group = Type::group_type_builder(name).with_repetition(repetition);
    let (physical, logical, decimal) = match native {
        Some(Native::Instant) => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS)), None),
        Some(Native::Numeric(decimal)) => (Physical::BYTE_ARRAY, None, Some(decimal)),
        None => (physical_type(&schema.kind), logical_type(schema), decimal_type(schema)),
    };
    let field = if let Some((entries, logical)) = collection {
        let entries = Type::group_type_builder(entries).with_repetition(Repetition::REPEATED).with_fields(fields);
        group.with_logical_type(Some(logical)).with_fields(vec![Arc::new(entries.build()?)]).build()?
    } else if fields.is_empty() {
        end += 1;
        let leaf = Type::primitive_type_builder(name, physical).with_repetition(repetition);
        match decimal {
            Some(DecimalType { scale, precision }) => leaf
                .with_logical_type(Some(LogicalType::decimal(scale.max(0), precision)))
                .with_scale(scale.max(0))
                .with_precision(precision)
                .build()?,
            None => leaf.with_logical_type(logical).build()?,
        }
    } else {
        group.with_fields(fields).build()?
    };
    let (name, schema, columns) = (name.to_owned(), Arc::clone(schema), first_column..end);
    Ok((Node { name, schema, is_optional, definition, depth, columns, children, decimal, native }, Arc::new(field)))
}

fn decimal_type(schema: &Schema) -> Option<DecimalType> {
    let scale = decimal::scale(schema).filter(|_| schema.kind == Kind::Bytes)?;
    let declared = schema.parameters.iter().find(|(name, _)| name == "connect.decimal.precision");
    let declared = declared.and_then(|(_, digits)| digits.parse::<i32>().ok()).filter(|digits| *digits > 0);
    let precision = declared.map_or(DEFAULT_PRECISION, |digits| digits.saturating_sub(scale.min(0)));
    Some(DecimalType { scale, precision: precision.max(scale) })
}

fn physical_type(kind: &Kind) -> Physical {
    match kind {
        Kind::Int8 | Kind::Int16 | Kind::Int32 => Physical::INT32,
        Kind::Int64 => Physical::INT64,
        Kind::Float32 => Physical::FLOAT,
        Kind::Float64 => Physical::DOUBLE,
        Kind::String | Kind::Bytes => Physical::BYTE_ARRAY,
        // Parquet has no empty group, so a struct without fields is `true` where it is not null.
        _ => Physical::BOOLEAN,
    }
}

fn logical_type(schema: &Schema) -> Option<LogicalType> {
    let name = schema.name.as_deref().unwrap_or_default();
    // Connect's times are in UTC, and Debezium's have no time zone.
    let connect = name.strip_prefix("org.apache.kafka.connect.data.");
    let is_utc = connect.is_some();
    Some(match (&schema.kind, connect.or(name.strip_prefix("io.debezium.time.")).unwrap_or_default()) {
        (Kind::Int8, _) => LogicalType::integer(8, true),
        (Kind::Int16, _) => LogicalType::integer(16, true),
        (Kind::String, _) => LogicalType::String,
        (Kind::Int32, "Date") => LogicalType::Date,
        (Kind::Int32, "Time") => LogicalType::time(is_utc, TimeUnit::MILLIS),
        (Kind::Int64, "MicroTime") => LogicalType::time(is_utc, TimeUnit::MICROS),
        (Kind::Int64, "NanoTime") => LogicalType::time(is_utc, TimeUnit::NANOS),
        (Kind::Int64, "Timestamp") => LogicalType::timestamp(is_utc, TimeUnit::MILLIS),
        (Kind::Int64, "MicroTimestamp") => LogicalType::timestamp(is_utc, TimeUnit::MICROS),
        (Kind::Int64, "NanoTimestamp") => LogicalType::timestamp(is_utc, TimeUnit::NANOS),
        _ => return None,
    })
}
