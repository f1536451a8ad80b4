//! The names and the well-known message types that both directions of the mapping use.

use std::borrow::Cow;

use tidelog_schemas::Value as Proto;
use tidelog_spi::decimal::{self, DECIMAL, Decimal};
use tidelog_spi::mapping::{self, GENERAL_ENUM, GENERAL_UNION, MappingError, parameter};
use tidelog_spi::{Kind, Schema, Value};

use crate::schema_converters::settings::ProtobufOptions;

/// The parameter that marks an enum, and the start of those with its values.
pub(super) const ENUM: &str = "io.confluent.connect.protobuf.Enum";
/// The start of the name of a oneof's schema.
pub(super) const UNION_PREFIX: &str = "io.confluent.connect.protobuf.Union.";
/// The parameters with a field's number, and with its type if that is not the usual one.
pub(super) const TAG: &str = "io.confluent.connect.protobuf.Tag";
pub(super) const TYPE: &str = "io.confluent.connect.protobuf.Type";
/// The parameter of a member of a oneof that has a wrapper type.
pub(super) const WRAPPER: &str = "io.confluent.connect.protobuf.Wrapper";

/// The parameters of `confluent.field_meta` with the name and the version of a logical type, and the start of those
/// with its own parameters. Confluent's converter ignores them.
pub(super) const META_NAME: &str = "connect.name";
pub(super) const META_VERSION: &str = "connect.version";
pub(super) const META_PARAMETER: &str = "connect.parameters.";

/// The messages of `google/protobuf/wrappers.proto` in their order, each with the type of its value.
pub(super) const WRAPPERS: [(&str, &str); 9] = [
    ("DoubleValue", "double"),
    ("FloatValue", "float"),
    ("Int64Value", "int64"),
    ("UInt64Value", "uint64"),
    ("Int32Value", "int32"),
    ("UInt32Value", "uint32"),
    ("BoolValue", "bool"),
    ("StringValue", "string"),
    ("BytesValue", "bytes"),
];

const DAY_MS: i64 = 86_400_000;
const NANOS_PER_MS: i64 = 1_000_000;

/// A logical type of Connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Logical {
    Decimal,
    Date,
    Time,
    Timestamp,
}

impl Logical {
    const ALL: [Self; 4] = [Self::Decimal, Self::Date, Self::Time, Self::Timestamp];

    /// Returns the full name of its message, and the file that has it.
    pub(super) fn message(self) -> (&'static str, &'static str) {
        match self {
            Self::Decimal => ("confluent.type.Decimal", "confluent/type/decimal.proto"),
            Self::Date => ("google.type.Date", "google/type/date.proto"),
            Self::Time => ("google.type.TimeOfDay", "google/type/timeofday.proto"),
            Self::Timestamp => ("google.protobuf.Timestamp", "google/protobuf/timestamp.proto"),
        }
    }

    fn name_and_kind(self) -> (&'static str, Kind) {
        match self {
            Self::Decimal => (DECIMAL, Kind::Bytes),
            Self::Date => (mapping::DATE, Kind::Int32),
            Self::Time => (mapping::TIME, Kind::Int32),
            Self::Timestamp => (mapping::TIMESTAMP, Kind::Int64),
        }
    }

    pub(super) fn schema(self) -> Schema {
        let (name, kind) = self.name_and_kind();
        mapping::logical(name, kind)
    }

    pub(super) fn of_message(full_name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|logical| logical.message().0 == full_name)
    }

    pub(super) fn of_schema(schema: &Schema) -> Option<Self> {
        let own = schema.name.as_deref()?;
        Self::ALL
            .into_iter()
            .find(|logical| matches!(logical.name_and_kind(), (name, kind) if name == own && kind == schema.kind))
    }

    /// Returns the message for a value, or `None` if the value is not of this type.
    pub(super) fn write(self, value: &Value, schema: Option<&Schema>) -> Option<Proto> {
        let numbers = |fields: &[(&str, i64)]| {
            fields.iter().map(|(name, it)| ((*name).into(), Proto::Int(*it))).collect::<Vec<_>>()
        };
        Some(Proto::Object(match (self, value, value.as_i64()) {
            (Self::Decimal, Value::Bytes(bytes), _) => {
                let digits = Decimal::from_bytes(bytes, 0).ok()?.to_string().trim_start_matches('-').len();
                let mut fields = numbers(&[("precision", digits as i64), ("scale", decimal::scale(schema?)?.into())]);
                fields.push(("value".into(), Proto::Bytes(bytes.to_vec())));
                fields
            }
            (Self::Date, _, Some(days)) => {
                let (year, month, day) = civil_date(i32::try_from(days).ok()?.into());
                numbers(&[("year", year), ("month", month), ("day", day)])
            }
            (Self::Time, _, Some(ms @ 0..=DAY_MS)) => numbers(&[
                ("hours", ms / 3_600_000),
                ("minutes", ms / 60_000 % 60),
                ("seconds", ms / 1_000 % 60),
                ("nanos", ms % 1_000 * NANOS_PER_MS),
            ]),
            (Self::Timestamp, _, Some(ms)) => {
                numbers(&[("seconds", ms.div_euclid(1_000)), ("nanos", ms.rem_euclid(1_000) * NANOS_PER_MS)])
            }
            _ => return None,
        }))
    }

    /// Returns the value of a message. Digits below a millisecond are dropped.
    pub(super) fn read(self, message: &Proto, schema: &Schema) -> Result<Value, MappingError> {
        let wide = |name| message.get(name).and_then(Proto::as_integer::<i64>).unwrap_or(0);
        let narrow = |name| i64::from(wide(name) as i32);
        let value = match self {
            Self::Decimal => return read_decimal(message, narrow("scale") as i32, schema),
            Self::Date => {
                let date = (narrow("year"), narrow("month"), narrow("day"));
                let days = epoch_days(date);
                i32::try_from(days).ok().filter(|days| civil_date((*days).into()) == date).map(Value::Int32)
            }
            Self::Time => {
                let seconds = narrow("hours") * 3_600 + narrow("minutes") * 60 + narrow("seconds");
                let ms = seconds * 1_000 + narrow("nanos") / NANOS_PER_MS;
                (0..=DAY_MS).contains(&ms).then_some(Value::Int32(ms as i32))
            }
            Self::Timestamp => {
                let ms = i128::from(wide("seconds")) * 1_000 + i128::from(narrow("nanos") / NANOS_PER_MS);
                i64::try_from(ms).ok().map(Value::Int64)
            }
        };
        value.ok_or_else(|| MappingError::new(format!("{message} is not a valid {}", self.message().0)))
    }
}

/// Each message has a scale of its own, but a Connect schema has one for all values.
fn read_decimal(message: &Proto, own_scale: i32, schema: &Schema) -> Result<Value, MappingError> {
    let bytes = match message.get("value") {
        Some(Proto::Bytes(bytes)) if !bytes.is_empty() => &bytes[..],
        _ => &[0],
    };
    let scale = decimal::scale(schema).unwrap_or(0);
    let number = Decimal::from_bytes(bytes, own_scale).map_err(MappingError::new)?;
    let hint = "give the field the parameter scale in the option confluent.field_meta";
    let inexact = || MappingError::new(format!("the decimal {number} does not fit the scale {scale}: {hint}"));
    Ok(Value::Bytes(number.with_scale(scale).ok_or_else(inexact)?.to_bytes().into()))
}

/// The days of 400 years, and those from 1 March of the year 0 to the epoch.
const ERA_DAYS: i64 = 146_097;
const EPOCH_DAYS: i64 = 719_468;

/// Returns the year, the month and the day in the Gregorian calendar. Years are counted from March, so that a leap day
/// is the last of its year.
fn civil_date(days: i64) -> (i64, i64, i64) {
    let era = (days + EPOCH_DAYS).div_euclid(ERA_DAYS);
    let in_era = (days + EPOCH_DAYS).rem_euclid(ERA_DAYS);
    let year = (in_era - in_era / 1_460 + in_era / 36_524 - in_era / (ERA_DAYS - 1)) / 365;
    let in_year = in_era - (365 * year + year / 4 - year / 100);
    let after_march = (5 * in_year + 2) / 153;
    let month = (after_march + 2) % 12 + 1;
    (era * 400 + year + i64::from(month <= 2), month, in_year - (153 * after_march + 2) / 5 + 1)
}

fn epoch_days((year, month, day): (i64, i64, i64)) -> i64 {
    let year = year - i64::from(month <= 2);
    let in_era = year.rem_euclid(400);
    let in_year = (153 * (month + 9).rem_euclid(12) + 2) / 5 + day - 1;
    year.div_euclid(400) * ERA_DAYS + 365 * in_era + in_era / 4 - in_era / 100 + in_year - EPOCH_DAYS
}

/// Returns the name of the oneof that a schema stands for.
pub(super) fn oneof_name(schema: &Schema) -> Option<&str> {
    let Kind::Struct(_) = schema.kind else { return None };
    parameter(schema, GENERAL_UNION).or_else(|| schema.name.as_deref()?.strip_prefix(UNION_PREFIX)?.rsplit('.').next())
}

pub(super) fn enum_marker(options: ProtobufOptions) -> &'static str {
    if options.generalizes_sum_types { GENERAL_ENUM } else { ENUM }
}

/// Returns the name that a field or type gets.
pub(super) fn scrubbed(name: &str, options: ProtobufOptions) -> Cow<'_, str> {
    if !options.scrubs_names {
        return Cow::Borrowed(name);
    }
    let scrubbed = mapping::scrub(name);
    if name.starts_with('_') { Cow::Owned(format!("x{scrubbed}")) } else { scrubbed }
}
