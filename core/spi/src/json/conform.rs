//! Reads schemas from parsed JSON, and converts parsed JSON to the types of a schema.
//!
//! The JSON must have been parsed with [`Numbers::Text`](super::parse::Numbers::Text). The recursive functions keep
//! their stack frames small, because the input may be a thousand levels deep.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

use super::parse::{LINEAR_SEARCH_MAX, without_duplicates};
use super::{BASE64, Style};
use crate::data::{Datum, Field, Kind, Schema, Value};
use crate::decimal::{self, Decimal};
use crate::mapping::type_name;
use crate::number::float;
use crate::size::{Budget, VALUE_BYTES};

/// How much of a string or number an error message quotes.
const QUOTED_BYTES_MAX: usize = 80;

type Entries = [(Value, Value)];

/// Returns whether `key` is the string `name`.
pub(super) fn is(key: &Value, name: &str) -> bool {
    matches!(key, Value::String(text) if text.as_bytes() == name.as_bytes())
}

/// Replaces the text of numbers with the types that keep their digits.
pub(super) fn without_schema(json: &mut Value) {
    match json {
        Value::Bytes(text) => *json = super::number(text).unwrap_or_default(),
        Value::Array(values) => values.iter_mut().for_each(without_schema),
        Value::Map(entries) => entries.iter_mut().for_each(|(_, value)| without_schema(value)),
        _ => {}
    }
}

fn get<'a>(entries: &'a Entries, name: &str) -> Option<&'a Value> {
    entries.iter().find(|(key, _)| is(key, name)).map(|(_, value)| value).filter(|value| **value != Value::Null)
}

fn get_text(entries: &Entries, name: &str) -> Option<String> {
    if let Value::String(text) = get(entries, name)? { Some(text.to_str().into_owned()) } else { None }
}

pub(super) fn read_schema(json: &Value, budget: &mut Budget) -> Result<Arc<Schema>, String> {
    let Value::Map(entries) = json else { return Err("a schema must be a JSON object".to_owned()) };
    let mut inner = |name: &str| match get(entries, name) {
        Some(inner) => read_schema(inner, budget),
        None => Err(format!("the schema is missing \"{name}\"")),
    };
    let kind = match get_text(entries, "type").as_deref() {
        Some("array") => Kind::Array(inner("items")?),
        Some("map") => Kind::Map(inner("keys")?, inner("values")?),
        Some("struct") => read_fields(entries, budget)?,
        name => primitive_kind(name)?,
    };
    with_metadata(kind, entries, budget)
}

fn primitive_kind(name: Option<&str>) -> Result<Kind, String> {
    use Kind::{Boolean, Bytes, Float32, Float64, Int8, Int16, Int32, Int64, String};
    let name = name.ok_or("the schema is missing \"type\"")?;
    let mut kinds = [Boolean, Int8, Int16, Int32, Int64, Float32, Float64, String, Bytes].into_iter();
    kinds.find(|kind| type_name(kind) == name).ok_or_else(|| format!("unknown schema type {name:?}"))
}

fn read_fields(entries: &Entries, budget: &mut Budget) -> Result<Kind, String> {
    let Some(Value::Array(all)) = get(entries, "fields") else {
        return Err("the struct schema is missing \"fields\"".to_owned());
    };
    let mut fields = Vec::new();
    for json in all {
        let schema = read_schema(json, budget)?;
        let name = if let Value::Map(entries) = json { get_text(entries, "field") } else { None };
        let name = name.ok_or("a field schema is missing \"field\", the name of the field")?;
        budget.charge(name.len())?;
        fields.push(Field { name, schema });
    }
    let mut names: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(format!("the struct schema has two fields named {:?}", pair[0])),
        None => Ok(Kind::Struct(fields)),
    }
}

#[inline(never)]
fn with_metadata(kind: Kind, entries: &Entries, budget: &mut Budget) -> Result<Arc<Schema>, String> {
    let mut schema = Schema { name: get_text(entries, "name"), doc: get_text(entries, "doc"), ..Schema::new(kind) };
    schema.optional = get(entries, "optional") == Some(&Value::Boolean(true));
    schema.version = get(entries, "version").and_then(Value::as_i64).and_then(|version| version.try_into().ok());
    if let Some(Value::Map(parameters)) = get(entries, "parameters") {
        let parameter = |(key, value): &(Value, Value)| match (key, value) {
            (Value::String(key), Value::String(value)) => Ok((key.to_str().into_owned(), value.to_str().into_owned())),
            _ => Err("schema parameters must be strings".to_owned()),
        };
        schema.parameters = parameters.iter().map(parameter).collect::<Result<_, String>>()?;
    }
    budget.charge_schema(&schema)?;
    if let Some(default) = get(entries, "default") {
        let style = Style { nulls: false, ..Style::default() };
        let default = Conformer::new(style, budget).datum(default.clone(), Arc::new(schema.clone()))?;
        schema.default = Some(default.value);
    }
    Ok(Arc::new(schema))
}

/// Converts JSON to the types of a schema, and charges the result to a budget.
pub(super) struct Conformer<'a> {
    style: Style,
    pub(super) budget: &'a mut Budget,
    /// The innermost field in which an error has occurred.
    failed_field: Option<String>,
}

impl<'a> Conformer<'a> {
    pub(super) fn new(style: Style, budget: &'a mut Budget) -> Self {
        Self { style, budget, failed_field: None }
    }

    pub(super) fn datum(mut self, mut json: Value, schema: Arc<Schema>) -> Result<Datum, String> {
        match (self.convert(&mut json, &schema), self.failed_field) {
            (Ok(()), _) => Ok(Datum { schema: Some(schema), value: json }),
            (Err(why), Some(field)) => Err(format!("in field {field:?}, {why}")),
            (Err(why), None) => Err(why),
        }
    }

    /// Converts `json` in place.
    pub(super) fn convert(&mut self, json: &mut Value, schema: &Arc<Schema>) -> Result<(), String> {
        match (&mut *json, &schema.kind) {
            (Value::Array(values), Kind::Array(items)) => {
                for value in values {
                    self.convert(value, items)?;
                }
            }
            (Value::Map(_) | Value::Array(_), Kind::Map(keys, values)) => self.map(json, keys, values)?,
            (Value::Map(entries), Kind::Struct(fields)) => {
                let values = self.fields(entries, fields)?;
                *json = Value::Struct(Arc::clone(schema), values);
            }
            _ => return self.leaf(json, schema, self.style.nulls),
        }
        Ok(self.budget.charge(VALUE_BYTES)?)
    }

    /// Converts an object, or an array of pairs.
    fn map(&mut self, json: &mut Value, keys: &Arc<Schema>, values: &Arc<Schema>) -> Result<(), String> {
        let (mut entries, may_repeat) = match std::mem::take(json) {
            Value::Map(entries) => (entries, false),
            other => (pairs(other)?, true),
        };
        for (key, value) in &mut entries {
            self.convert(key, keys)?;
            self.convert(value, values)?;
        }
        *json = Value::Map(if may_repeat { without_duplicates(entries) } else { entries });
        Ok(())
    }

    fn fields(&mut self, entries: &mut Entries, fields: &[Field]) -> Result<Vec<Value>, String> {
        let mut values = in_field_order(entries, fields);
        for (field, value) in fields.iter().zip(&mut values) {
            self.budget.charge(field.name.len())?;
            let converted = match value {
                Some(value) => self.convert(value, &field.schema),
                None => self.leaf(value.insert(Value::Null), &field.schema, false),
            };
            if let Err(why) = converted {
                self.failed_field.get_or_insert_with(|| field.name.clone());
                return Err(why);
            }
        }
        Ok(values.into_iter().map(Option::unwrap_or_default).collect())
    }

    #[inline(never)]
    fn leaf(&mut self, json: &mut Value, schema: &Schema, keeps_null: bool) -> Result<(), String> {
        match (&*json, &schema.kind) {
            (Value::Null, _) | (Value::Boolean(_), Kind::Boolean) | (Value::String(_), Kind::String) => {}
            _ => *json = primitive(json, schema).ok_or_else(|| mismatch(json, schema))?,
        }
        self.budget.charge_value(json, Some(schema))?;
        match &schema.default {
            _ if !matches!(json, Value::Null) => {}
            Some(default) if !keeps_null => *json = default.clone(),
            _ if schema.optional => {}
            _ => return Err("a required value is null".to_owned()),
        }
        Ok(())
    }
}

#[inline(never)]
fn pairs(json: Value) -> Result<Vec<(Value, Value)>, String> {
    let elements = |json: Value| if let Value::Array(values) = json { values } else { Vec::new() };
    let pair = |json| <[Value; 2]>::try_from(elements(json)).map(<(Value, Value)>::from);
    let pairs: Result<_, _> = elements(json).into_iter().map(pair).collect();
    pairs.map_err(|_| "a map entry must be an array of a key and a value".to_owned())
}

/// Takes the value of each field out of an object. A missing field is `None`.
#[inline(never)]
fn in_field_order(entries: &mut Entries, fields: &[Field]) -> Vec<Option<Value>> {
    let mut index: Option<BTreeMap<Bytes, usize>> = None;
    let take = |(nth, field): (usize, &Field)| {
        let at = if entries.get(nth).is_some_and(|(key, _)| is(key, &field.name)) {
            Some(nth)
        } else if entries.len() <= LINEAR_SEARCH_MAX {
            entries.iter().position(|(key, _)| is(key, &field.name))
        } else {
            let position = |(at, (key, _)): (usize, &(Value, Value))| match key {
                Value::String(name) => Some((name.as_bytes().clone(), at)),
                _ => None,
            };
            let index = index.get_or_insert_with(|| entries.iter().enumerate().filter_map(position).collect());
            index.get(field.name.as_bytes()).copied()
        };
        at.map(|at| std::mem::take(&mut entries[at].1))
    };
    fields.iter().enumerate().map(take).collect()
}

/// Converts a number or a string. Returns `None` if an integer or a decimal would change its value.
fn primitive(json: &Value, schema: &Schema) -> Option<Value> {
    let exact = || match json {
        Value::Int64(number) => Decimal::from_bytes(&number.to_be_bytes(), 0).ok(),
        Value::Bytes(text) => Decimal::parse(std::str::from_utf8(text).ok()?),
        _ => None,
    };
    let integer = || json.as_i64().or_else(|| exact()?.as_i64());
    Some(match (&schema.kind, json) {
        (Kind::Int8, _) => Value::Int8(integer()?.try_into().ok()?),
        (Kind::Int16, _) => Value::Int16(integer()?.try_into().ok()?),
        (Kind::Int32, _) => Value::Int32(integer()?.try_into().ok()?),
        (Kind::Int64, _) => Value::Int64(integer()?),
        (Kind::Float32, Value::Int64(number)) => Value::Float32(*number as f32),
        (Kind::Float64, Value::Int64(number)) => Value::Float64(*number as f64),
        (Kind::Float32, Value::Bytes(text)) => Value::Float32(float(text).filter(|it: &f32| it.is_finite())?),
        (Kind::Float64, Value::Bytes(text)) => Value::Float64(float(text).filter(|it: &f64| it.is_finite())?),
        (Kind::Float32, _) => Value::Float32(non_finite(json)? as f32),
        (Kind::Float64, _) => Value::Float64(non_finite(json)?),
        (Kind::Bytes, Value::String(text)) => Value::Bytes(decode_base64(text.as_bytes())?.into()),
        (Kind::Bytes, _) => Value::Bytes(exact()?.with_scale(decimal::scale(schema)?)?.to_bytes().into()),
        _ => return None,
    })
}

/// Reads one of the strings that encode non-finite values.
fn non_finite(json: &Value) -> Option<f64> {
    match json {
        Value::String(text) if matches!(&text.as_bytes()[..], b"NaN" | b"Infinity" | b"-Infinity") => {
            float(text.as_bytes())
        }
        _ => None,
    }
}

/// Like Kafka, also accepts whitespace and padding between groups, and unused bits that are set.
fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    BASE64.decode(text).ok().or_else(|| {
        let (mut groups, mut bytes) = (text.split(|byte| *byte <= b' ').flat_map(|line| line.chunks(4)), Vec::new());
        groups.try_for_each(|group| LENIENT.decode_vec(group, &mut bytes)).ok()?;
        Some(bytes)
    })
}

fn mismatch(json: &Value, schema: &Schema) -> String {
    let start = |text: &Bytes| String::from_utf8_lossy(&text[..text.len().min(QUOTED_BYTES_MAX)]).into_owned();
    let found = match json {
        Value::String(text) => format!("the string {:?}", start(text.as_bytes())),
        Value::Bytes(text) => format!("the number {}", start(text)),
        Value::Int64(number) => format!("the number {number}"),
        Value::Boolean(flag) => format!("the value {flag}"),
        Value::Array(_) => "an array".to_owned(),
        _ => "an object".to_owned(),
    };
    match decimal::scale(schema) {
        Some(scale) => format!("{found} does not fit a decimal with scale {scale} and at most 4096 digits"),
        None => format!("{found} does not match schema type {}", type_name(&schema.kind)),
    }
}
