//! Converts the messages of `prost-reflect` to values and to JSON. Its maps have a random order, so they are sorted.

use std::io;

use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage as _, SerializeOptions,
    Value as Field,
};

use super::conflicts::{value_named, written_name};
use crate::error::{ValueError, excerpt};
use crate::json::{self, JsonStyle};
use crate::limits::{Budget, VALUE_BYTES_MAX, name_steps};
use crate::value::Value;

/// The types whose JSON has other fields than the type.
const FREE_FORM: [&str; 4] =
    ["google.protobuf.Any", "google.protobuf.ListValue", "google.protobuf.Struct", "google.protobuf.Value"];

const NESTED_ANYS_MAX: usize = 4;
/// The JSON of any payload may have this size, and more for each of its bytes.
const JSON_BYTES_BASE: usize = 8 * 1024 * 1024;
const JSON_BYTES_PER_BYTE: usize = 256;
/// The number of fields, set or not, in a message that is read from JSON.
const FROM_JSON_STEPS_MAX: usize = 4_000_000;

fn failed(error: impl std::fmt::Display) -> ValueError {
    ValueError::new(excerpt(error))
}

/// The JSON of a message. It repeats names that the payload does not have, so it can be far larger.
struct BoundedText {
    bytes: Vec<u8>,
    limit: usize,
}

impl BoundedText {
    fn for_payload(payload: &[u8]) -> Self {
        Self { bytes: Vec::new(), limit: VALUE_BYTES_MAX.min(JSON_BYTES_BASE + JSON_BYTES_PER_BYTE * payload.len()) }
    }
}

impl io::Write for BoundedText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.limit {
            return Err(io::Error::other(format!("the value expands to more than {} bytes of JSON", self.limit)));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn to_value(descriptor: &MessageDescriptor, payload: &[u8]) -> Result<Value, ValueError> {
    let decoded = DynamicMessage::decode(descriptor.clone(), payload).map_err(failed)?;
    message(&decoded, &mut Budget::for_payload(payload))
}

pub(super) fn to_json(descriptor: &MessageDescriptor, payload: &[u8], style: JsonStyle) -> Result<Value, ValueError> {
    let decoded = DynamicMessage::decode(descriptor.clone(), payload).map_err(failed)?;
    validate_expansion(&decoded, 0, &mut Budget::for_payload(payload))?;
    let is_plain = style == JsonStyle::Plain;
    let options = SerializeOptions::new().skip_default_fields(false);
    let options = options.use_proto_field_name(is_plain).stringify_64_bit_integers(!is_plain);
    let mut text = BoundedText::for_payload(payload);
    decoded.serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options).map_err(failed)?;
    let mut json = Value::from_json(&String::from_utf8_lossy(&text.bytes))?;
    sort_maps(descriptor, &mut json);
    Ok(json)
}

/// Adds its work to `steps`.
pub(super) fn from_json(descriptor: &MessageDescriptor, json: &Value, steps: &mut usize) -> Result<Value, ValueError> {
    let parsed = DynamicMessage::deserialize(descriptor.clone(), json::to_serde(json)).map_err(failed)?;
    let mut budget = Budget::new(FROM_JSON_STEPS_MAX);
    let value = message(&parsed, &mut budget);
    *steps += FROM_JSON_STEPS_MAX - budget.left();
    value
}

/// Limits the JSON of a message, which has all default values and the content of each `Any`. The decoder's own limit
/// on nesting starts again inside an `Any`.
fn validate_expansion(decoded: &DynamicMessage, anys: usize, budget: &mut Budget) -> Result<(), ValueError> {
    let descriptor = decoded.descriptor();
    if !budget.spend(descriptor.fields().map(|field| 1 + name_steps(field.name())).sum()) {
        return Err(ValueError::too_large());
    }
    if let Some(packed) = unpack(decoded) {
        if anys == NESTED_ANYS_MAX {
            return Err(ValueError::new(format!("more than {NESTED_ANYS_MAX} values of type Any are nested")));
        }
        return validate_expansion(&packed, anys + 1, budget);
    }
    let mut values: Vec<&Field> = decoded.fields().map(|(_, value)| value).collect();
    values.extend(decoded.extensions().map(|(_, value)| value));
    while let Some(value) = values.pop() {
        match value {
            Field::Message(nested) => validate_expansion(nested, anys, budget)?,
            Field::List(items) => values.extend(items),
            Field::Map(entries) => values.extend(sorted(entries).into_iter().map(|(_, value)| value)),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the content of an `Any` whose type the schema knows.
fn unpack(any: &DynamicMessage) -> Option<DynamicMessage> {
    let descriptor = any.descriptor();
    if descriptor.full_name() != "google.protobuf.Any" {
        return None;
    }
    let url = any.get_field_by_number(1)?;
    let packed = descriptor.parent_pool().get_message_by_name(url.as_str()?.rsplit('/').next()?)?;
    DynamicMessage::decode(packed, any.get_field_by_number(2)?.as_bytes()?.clone()).ok()
}

fn sorted<'a>(entries: impl IntoIterator<Item = (&'a MapKey, &'a Field)>) -> Vec<(&'a MapKey, &'a Field)> {
    let mut all = Vec::from_iter(entries);
    all.sort_by_key(|(key, _)| *key);
    all
}

fn message(decoded: &DynamicMessage, budget: &mut Budget) -> Result<Value, ValueError> {
    let descriptor = decoded.descriptor();
    let mut fields = Vec::with_capacity(descriptor.fields().len());
    for field in descriptor.fields() {
        if !budget.spend(1 + name_steps(field.name())) {
            return Err(ValueError::too_large());
        }
        let is_absent = field.supports_presence() && !decoded.has_field(&field);
        let value = if is_absent { Value::Null } else { convert(&decoded.get_field(&field), &field.kind(), budget)? };
        fields.push((written_name(field.name()).into(), value));
    }
    Ok(Value::Object(fields))
}

fn convert(value: &Field, kind: &Kind, budget: &mut Budget) -> Result<Value, ValueError> {
    Ok(match value {
        Field::Bool(flag) => Value::Bool(*flag),
        Field::I32(number) => Value::Int((*number).into()),
        Field::I64(number) => Value::Int(*number),
        Field::U32(number) => Value::Int((*number).into()),
        Field::U64(number) => Value::UInt(*number),
        Field::F32(number) => Value::Float(*number),
        Field::F64(number) => Value::Double(*number),
        Field::String(text) => Value::String(text.clone()),
        Field::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
        Field::EnumNumber(number) => match kind.as_enum().and_then(|enumeration| enumeration.get_value(*number)) {
            Some(known) if written_name(known.name()).is_empty() => Value::Int((*number).into()),
            Some(known) if budget.spend(name_steps(known.name())) => Value::Enum(written_name(known.name()).into()),
            Some(_) => return Err(ValueError::too_large()),
            None => Value::Int((*number).into()),
        },
        Field::Message(nested) => message(nested, budget)?,
        Field::List(items) => {
            Value::Array(items.iter().map(|item| convert(item, kind, budget)).collect::<Result<_, _>>()?)
        }
        Field::Map(entries) => {
            let value_kind = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let entries = sorted(entries).into_iter().map(|(key, value)| {
                Ok((convert(&key.clone().into(), &Kind::String, budget)?, convert(value, &value_kind, budget)?))
            });
            Value::Map(entries.collect::<Result<_, ValueError>>()?)
        }
    })
}

fn sort_maps(descriptor: &MessageDescriptor, json: &mut Value) {
    if FREE_FORM.contains(&descriptor.full_name()) {
        return json.sort_fields();
    }
    let Value::Object(fields) = json else { return };
    for (name, value) in fields {
        if let Some(field) = descriptor.get_field_by_json_name(name).or_else(|| descriptor.get_field_by_name(name)) {
            sort_field(&field, value);
        }
    }
}

fn sort_field(field: &FieldDescriptor, json: &mut Value) {
    let Kind::Message(nested) = field.kind() else { return };
    match json {
        Value::Object(entries) if field.is_map() => {
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            entries.iter_mut().for_each(|(_, value)| sort_field(&nested.map_entry_value_field(), value));
        }
        Value::Array(items) if field.is_list() => items.iter_mut().for_each(|item| sort_maps(&nested, item)),
        single => sort_maps(&nested, single),
    }
}

/// Gives the fields and enum values in the JSON of a message the names that they have in the text.
pub(super) fn use_written_names(descriptor: &MessageDescriptor, json: &mut Value) {
    for_each_value(&Kind::Message(descriptor.clone()), json, &|kind, json| match (kind, &mut *json) {
        (Kind::Enum(_), Value::String(name)) if written_name(name).is_empty() => *json = Value::Int(0),
        (Kind::Enum(_), Value::String(name)) => name.truncate(written_name(name).len()),
        (Kind::Message(_), Value::Object(fields)) => fields.iter_mut().for_each(|it| it.0 = written_name(&it.0).into()),
        _ => {}
    });
}

/// Gives the enum values in the JSON of a message their linked names. A field's JSON name is already the written one.
pub(super) fn use_linked_names(descriptor: &MessageDescriptor, json: &mut Value) {
    for_each_value(&Kind::Message(descriptor.clone()), json, &|kind, json| {
        if let Some(found) = kind.as_enum().zip(json.as_str()).and_then(|(it, name)| value_named(it, name)) {
            *json = found.name().into();
        }
    });
}

/// Visits the innermost values first.
fn for_each_value(kind: &Kind, json: &mut Value, visit: &impl Fn(&Kind, &mut Value)) {
    match (kind, &mut *json) {
        (Kind::Message(message), _) if FREE_FORM.contains(&message.full_name()) => return,
        (_, Value::Array(items)) => items.iter_mut().for_each(|item| for_each_value(kind, item, visit)),
        (Kind::Message(entry), Value::Object(entries)) if entry.is_map_entry() => {
            let kind = entry.map_entry_value_field().kind();
            return entries.iter_mut().for_each(|(_, value)| for_each_value(&kind, value, visit));
        }
        (Kind::Message(message), Value::Object(fields)) => {
            for (name, value) in fields {
                if let Some(field) = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name)) {
                    for_each_value(&field.kind(), value, visit);
                }
            }
        }
        _ => {}
    }
    visit(kind, json);
}
