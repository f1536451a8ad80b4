//! The types of a record's fields: from a schema with Connect's and Debezium's logical types, or else inferred.

use tidelog_sdk::Json;

use super::json::{self, Item};
use crate::database::{ColumnType, SQL_TEXT_SCHEMA};
use crate::time::{MICROSECOND, MILLISECOND, Nanos};

/// The types that a record may request for a new column of Postgres, with or without `[]`.
const POSTGRES_TYPES: &str = "bool int2 int4 int8 oid float4 float8 numeric text varchar bpchar bytea varbit date time \
    timetz timestamp timestamptz interval uuid json jsonb xml inet cidr macaddr macaddr8 point";

/// How a JSON value represents a value of SQL. A `Nanos` is the unit of a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Encoding {
    #[default]
    Plain,
    Base64,
    /// An unscaled number in base64, with its scale.
    Decimal(i32),
    /// An object with a `scale` and a `value`.
    VariableDecimal,
    Days,
    /// A time of day or a duration.
    Time(Nanos),
    /// A number since the epoch, or ISO 8601 text.
    Instant(Nanos),
    /// A local date and time, which is encoded as if it were in UTC.
    Local(Nanos),
    /// Bits in base64, with the lowest byte first.
    Bits,
    Point,
}

#[derive(Debug, Default)]
pub(super) struct Schema {
    /// The name that the field has in its struct.
    name: String,
    /// The names that its column had before, the oldest first.
    pub(super) former_names: Vec<String>,
    /// The type of a new column for this field.
    pub(super) kind: ColumnType,
    /// The declaration of that column in Postgres, if the record names it.
    pub(super) postgres_type: Option<String>,
    /// Whether the value or its elements are JSON text whose key order, duplicate keys and digits may matter.
    pub(super) is_verbatim_json: bool,
    pub(super) encoding: Encoding,
    /// Whether this is the schema of Debezium's heartbeats, schema changes or transaction markers.
    pub(super) is_metadata: bool,
    pub(super) is_required: bool,
    /// The default, as JSON.
    pub(super) default: Option<String>,
    /// The schema of an array's elements or of a map's values.
    pub(super) items: Option<Box<Self>>,
    fields: Vec<Self>,
}

impl Schema {
    /// Reads a schema as `JsonConverter` writes it.
    pub(super) fn new(json: &Json) -> Self {
        let items = json.get("items").or_else(|| json.get("values")).map(|items| Box::new(Self::new(items)));
        let (kind, encoding) = logical_type(json).unwrap_or_else(|| {
            let kind = match (json["type"].as_str().unwrap_or_default(), items.as_ref().map(|items| &items.kind)) {
                ("bytes", _) => return (ColumnType::Bytes, Encoding::Base64),
                ("boolean", _) => ColumnType::Boolean,
                ("int8" | "int16", _) => ColumnType::Integer(16),
                ("int32", _) => ColumnType::Integer(32),
                ("int64", _) => ColumnType::Integer(64),
                ("float", _) => ColumnType::Float32,
                ("double", _) => ColumnType::Float64,
                ("string", _) => ColumnType::Text,
                ("array", Some(ColumnType::Array(_))) => ColumnType::Json,
                ("array", Some(item)) => ColumnType::Array(Box::new(item.clone())),
                _ => ColumnType::Json,
            };
            (kind, Encoding::Plain)
        });
        let name = json["name"].as_str().unwrap_or_default();
        let metadata = [".Heartbeat", ".SchemaChangeValue", ".TransactionMetadataValue"];
        let former_names = json["parameters"]["tidelog.former.names"].as_str();
        let is_jsonb = json["parameters"]["__debezium.source.column.type"] == "JSONB";
        Self {
            is_verbatim_json: (name == "io.debezium.data.Json" && !is_jsonb)
                || (matches!(kind, ColumnType::Array(_)) && items.as_ref().is_some_and(|it| it.is_verbatim_json)),
            former_names: former_names.and_then(|names| serde_json::from_str(names).ok()).unwrap_or_default(),
            postgres_type: if name == SQL_TEXT_SCHEMA { postgres_type(json) } else { None },
            is_metadata: name.starts_with("io.debezium.") && metadata.iter().any(|suffix| name.ends_with(suffix)),
            name: json["field"].as_str().unwrap_or_default().to_owned(),
            kind,
            encoding,
            is_required: json["optional"] != true,
            // The Postgres source moves the default of a column with nulls into a parameter.
            default: json
                .get("default")
                .map(Json::to_string)
                .or_else(|| Some(json["parameters"]["tidelog.default"].as_str()?.parse::<Json>().ok()?.to_string())),
            items,
            fields: json["fields"].as_array().into_iter().flatten().map(Self::new).collect(),
        }
    }

    /// Returns a text that changes with the type. It is stored, and only compared.
    pub(super) fn type_name(&self) -> String {
        format!("{:?}{}", self.kind, self.postgres_type.as_deref().unwrap_or_default())
    }

    /// Returns the schema of a member, which is usually field number `nth`.
    pub(super) fn member(&self, nth: usize, name: &str) -> Option<&Self> {
        self.fields.get(nth).into_iter().chain(&self.fields).find(|field| field.name == name).or(self.items.as_deref())
    }
}

fn postgres_type(json: &Json) -> Option<String> {
    let name = json["parameters"]["type"].as_str()?;
    let (element, suffix) = name.strip_suffix("[]").map_or((name, ""), |element| (element, "[]"));
    // BIT without a length has one bit.
    let element = if element == "bit" { "varbit" } else { element };
    POSTGRES_TYPES.split_whitespace().find(|known| *known == element).map(|known| format!("{known}{suffix}"))
}

fn logical_type(json: &Json) -> Option<(ColumnType, Encoding)> {
    use {ColumnType as T, Encoding as E};
    let parameter = |name: &str| json["parameters"][name].as_str().and_then(|text| text.parse::<i32>().ok());
    if json["name"] == SQL_TEXT_SCHEMA {
        let kind = match json["parameters"]["type"].as_str()? {
            "numeric" => T::Decimal(parameter("scale").and_then(|scale| Some((0, scale.try_into().ok()?)))),
            "date" => T::Date,
            "time" => T::Time(6),
            "timestamp" => T::Timestamp(6),
            "timestamptz" => T::ZonedTimestamp,
            _ => T::Text,
        };
        return Some((kind, E::Plain));
    }
    Some(match json["name"].as_str()?.rsplit_once('.')? {
        ("org.apache.kafka.connect.data", "Decimal") => {
            let scale = parameter("scale")?;
            let precision = parameter("connect.decimal.precision").and_then(|digits| digits.try_into().ok());
            (T::Decimal(scale.try_into().ok().map(|scale| (precision.unwrap_or(0), scale))), E::Decimal(scale))
        }
        ("org.apache.kafka.connect.data", "Timestamp") => (T::Timestamp(3), E::Instant(MILLISECOND)),
        ("org.apache.kafka.connect.data" | "io.debezium.time", name) => match name {
            "Date" | "IsoDate" => (T::Date, E::Days),
            "Time" => (T::Time(3), E::Time(MILLISECOND)),
            "MicroTime" | "IsoTime" => (T::Time(6), E::Time(MICROSECOND)),
            "NanoTime" => (T::Time(9), E::Time(1)),
            "ZonedTime" => (T::ZonedTime, E::Plain),
            "Timestamp" => (T::Timestamp(3), E::Local(MILLISECOND)),
            "MicroTimestamp" | "IsoTimestamp" => (T::Timestamp(6), E::Local(MICROSECOND)),
            "NanoTimestamp" => (T::Timestamp(9), E::Local(1)),
            // The polling source states that an instant comes from a column without a zone.
            "ZonedTimestamp" if json["parameters"]["type"] == "timestamp" => (T::Timestamp(6), E::Instant(MICROSECOND)),
            "ZonedTimestamp" => (T::ZonedTimestamp, E::Instant(MICROSECOND)),
            "MicroDuration" => (T::Interval, E::Time(MICROSECOND)),
            "NanoDuration" => (T::Interval, E::Time(1)),
            "Interval" => (T::Interval, E::Plain),
            _ => return None,
        },
        ("io.debezium.data", "VariableScaleDecimal") => (T::Decimal(None), E::VariableDecimal),
        ("io.debezium.data", "Json") => (T::Json, E::Plain),
        ("io.debezium.data", "Uuid") => (T::Uuid, E::Plain),
        ("io.debezium.data", "Bits") => (T::Bits(None), E::Bits),
        ("io.debezium.data.geometry", "Point") => (T::Point, E::Point),
        _ => return None,
    })
}

/// Returns the scale and the unscaled value, if the object is one of Debezium's decimals.
pub(super) fn variable_decimal(object: &str) -> Option<(i32, String)> {
    let members = json::members(object).ok().filter(|members| members.len() == 2)?;
    match (json::member(&members, "scale")?, json::member(&members, "value")?) {
        (Item::Number(scale), Item::Text(value)) => Some((scale.parse().ok()?, value.to_string())),
        _ => None,
    }
}

/// Returns the type of a new column for a value without a schema.
pub(super) fn infer_type(item: &Item<'_>) -> ColumnType {
    match item {
        Item::Boolean(_) => ColumnType::Boolean,
        Item::Number(digits) if digits.parse::<i64>().is_ok() => ColumnType::Integer(64),
        Item::Number(_) => ColumnType::Float64,
        Item::Null | Item::Text(_) => ColumnType::Text,
        Item::Object(object) if variable_decimal(object).is_some() => ColumnType::Decimal(None),
        Item::Array(_) | Item::Object(_) => ColumnType::Json,
    }
}
