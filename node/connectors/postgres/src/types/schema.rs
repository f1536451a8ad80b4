//! The Connect schemas of types, under Debezium's names.

use serde_json::{Value as Json, json};
use tidelog_spi::decimal::DECIMAL;

use super::{BinaryMode, SqlType, TimeFormat, Type};
use crate::json::{named, optional, plain, required, structure, with};

impl Type {
    /// Returns the schema of a required value.
    pub(crate) fn schema(&self) -> Json {
        let data = |kind, name: &str| named(kind, &format!("io.debezium.data.{name}"));
        let record = |name: &str, doc: &str, fields: &[Json]| {
            with(structure(&format!("io.debezium.data.{name}"), fields.to_vec()), "doc", doc)
        };
        let map = |values| json!({ "type": "map", "keys": plain("string"), "values": values });
        let (wkb, srid) = (|| required("wkb", plain("bytes")), || optional("srid", plain("int32")));
        match self {
            Self::Boolean => plain("boolean"),
            Self::Integer { bits } => plain(&format!("int{bits}")),
            Self::Float => plain("float"),
            Self::Double => plain("double"),
            Self::Decimal { precision, scale } => {
                let precision = precision.map(|digits| ("connect.decimal.precision", digits.to_string()));
                let parameters = [("scale", scale.to_string())].into_iter().chain(precision);
                with(named("bytes", DECIMAL), "parameters", Json::from_iter(parameters))
            }
            Self::VariableDecimal => {
                let fields = [required("scale", plain("int32")), required("value", plain("bytes"))];
                record("VariableScaleDecimal", "Variable scaled decimal", &fields)
            }
            Self::Money { number, .. } => number.schema(),
            Self::Bytes(BinaryMode::Bytes) | Self::Unknown(BinaryMode::Bytes) => plain("bytes"),
            Self::DecimalText | Self::Text(None) | Self::Bytes(_) | Self::Unknown(_) => plain("string"),
            Self::Text(Some(name)) => data("string", name),
            Self::SqlText { name, scale } => {
                let parameters = [("type", name.clone())].into_iter().chain(scale.map(|it| ("scale", it.to_string())));
                with(named("string", "tidelog.sql.Text"), "parameters", Json::from_iter(parameters))
            }
            Self::Enum(labels) => with(data("string", "Enum"), "parameters", json!({ "allowed": labels })),
            Self::Bits { length } => with(data("bytes", "Bits"), "parameters", json!({ "length": length.to_string() })),
            Self::Date(TimeFormat::Micros | TimeFormat::Nanos) => temporal(TimeFormat::Millis, "Date", "int32"),
            Self::Date(format) => temporal(*format, "Date", "int32"),
            Self::Time(format) => temporal(*format, "Time", "int32"),
            Self::Timestamp(format) => temporal(*format, "Timestamp", "int64"),
            Self::ZonedTime => named("string", "io.debezium.time.ZonedTime"),
            Self::ZonedTimestamp { .. } => named("string", "io.debezium.time.ZonedTimestamp"),
            Self::Interval { is_text: true } => named("string", "io.debezium.time.Interval"),
            Self::Interval { is_text: false } => named("int64", "io.debezium.time.MicroDuration"),
            Self::Hstore { is_map: true } => map(with(plain("string"), "optional", true)),
            Self::Hstore { is_map: false } => data("string", "Json"),
            Self::Point => {
                let [x, y] = ["x", "y"].map(|name| required(name, plain("double")));
                record("geometry.Point", "Geometry (POINT)", &[x, y, optional("wkb", plain("bytes")), srid()])
            }
            Self::Geometry => {
                let fields = [wkb(), srid(), optional("extensions", map(plain("string")))];
                with(record("geometry.Geometry", "Geometry", &fields), "version", 2)
            }
            Self::Geography => record("geometry.Geography", "Geography", &[wkb(), srid()]),
            Self::Vector(element) => {
                let name = if **element == Self::Float { "FloatVector" } else { "DoubleVector" };
                with(data("array", name), "items", element.schema())
            }
            Self::Array { element, .. } => with(plain("array"), "items", with(element.schema(), "optional", true)),
        }
    }
}

fn temporal(format: TimeFormat, name: &str, coarse_kind: &str) -> Json {
    let (kind, prefix) = match format {
        TimeFormat::Connect => (coarse_kind, "org.apache.kafka.connect.data."),
        TimeFormat::Millis => (coarse_kind, "io.debezium.time."),
        TimeFormat::Micros => ("int64", "io.debezium.time.Micro"),
        TimeFormat::Nanos => ("int64", "io.debezium.time.Nano"),
        TimeFormat::Iso => ("string", "io.debezium.time.Iso"),
    };
    named(kind, &format!("{prefix}{name}"))
}

impl SqlType {
    /// Returns the length and the scale that the JDBC driver reports for the type.
    pub(crate) fn size(&self) -> (i32, Option<i32>) {
        if let Some(element) = &self.element {
            return element.size();
        }
        let digits = self.fraction_digits();
        let time = |length: i32| (length + if digits == 0 { 0 } else { digits.max(2) + 1 }, digits);
        let (length, scale) = match &*self.base {
            "bool" | "char" => (1, 0),
            "int2" => (5, 0),
            "int4" | "oid" => (10, 0),
            "int8" => (19, 0),
            "float4" => (8, 8),
            "float8" => (17, 17),
            "numeric" => return self.precision_and_scale().map_or((0, None), |(digits, scale)| (digits, Some(scale))),
            "varchar" | "bpchar" if self.modifier >= 4 => (self.modifier - 4, 0),
            "bit" | "varbit" if self.modifier >= 0 => (self.modifier, 0),
            "date" => (13, 0),
            "time" => time(8),
            "timetz" => time(14),
            "timestamp" => time(22),
            "timestamptz" => time(28),
            "interval" => (49, digits),
            _ => (i32::MAX, 0),
        };
        (length, Some(scale))
    }
}
