//! Reads and writes the values of JSON Schemas, and generates those, with the conventions of Kafka Connect's converter.

use bigdecimal::BigDecimal;
use serde_json::{Map, Value as Json, json};
use tidelog_schemas::Value as Node;
use tidelog_schemas::typed::{Base, Class, Member, Shape};

use super::read::read_time;
use super::shape::{class_of, member_at, sql_type, time_kind, twins};
use super::write::{self, time_text};
use crate::error::DataError;
use crate::json::{Style, write_list, write_string};
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, decimal};

const CONNECT: &str = "org.apache.kafka.connect.data.";

/// Returns whether a column has parts that only the schema explains: decimals in base64, times in other units, maps as
/// arrays, or arrays in a STRING, which would otherwise lose their quotes.
pub(super) fn needs_schema(shape: &Shape, ty: &SqlType) -> bool {
    match (shape.view(class_of(ty)), ty) {
        (Shape::Decimal(..) | Shape::DecimalMessage { .. }, _) => ty.is_number(),
        (Shape::Time(unit), _) => time_kind(ty).is_some_and(|kind| kind.unit() != *unit),
        (Shape::Entries(_), SqlType::Map(..)) | (Shape::Json { has_arrays: true }, SqlType::String) => true,
        (Shape::Array(inner), SqlType::Array(ty)) => needs_schema(inner, ty),
        (Shape::Map(entry), SqlType::Map(_, ty)) => needs_schema(&entry[1], ty),
        (shape, SqlType::Struct(fields)) => fields.iter().enumerate().any(|(position, field)| {
            member_at(shape.members(), position, field).is_some_and(|member| needs_schema(&member.shape, &field.ty))
        }),
        _ => false,
    }
}

/// Turns those parts into numbers, objects and strings.
pub(super) fn to_plain(node: &mut Node, shape: &Shape, ty: &SqlType) -> Result<(), DataError> {
    let number = |unscaled: Option<&str>, scale: Option<i64>| {
        let (bytes, scale) = unscaled.and_then(cast::parse_base64).zip(scale)?;
        Some(decimal::from_bytes(&bytes, scale).map(|it| Node::Number(it.to_plain_string().into())))
    };
    match (&mut *node, shape.view(class_of(ty)), ty) {
        // Confluent's converter has named the type `number` also for decimals in base64.
        (Node::String(text), Shape::Decimal(_, scale, _) | Shape::Plain(Base::Decimal(_, scale)), _)
            if ty.is_number() =>
        {
            if let Some(number) = number(Some(text), Some((*scale).into())) {
                *node = number?;
            }
        }
        (Node::Object(_), Shape::DecimalMessage { .. }, _) => {
            let scale = node.get("scale").and_then(Node::as_integer);
            if let Some(number) = number(node.get("value").and_then(Node::as_str), scale) {
                *node = number?;
            }
        }
        (Node::Int(count), Shape::Time(unit), _) if ty.is_temporal() => {
            let time = unit.time(*count);
            let value = read_time(time, ty)?;
            let mut number = cast::time_number(&value);
            // The rules of the reader decide whether the fraction is cut.
            if ty.cuts_micros() && time.sub_millis() != 0 {
                let nanos = i128::from(value.as_millis()) * 1_000_000 + i128::from(time.sub_millis());
                number = BigDecimal::new(nanos.into(), 6).normalized().to_plain_string();
            }
            *node = Node::Number(number.into());
        }
        (Node::Array(_), Shape::Json { .. }, SqlType::String) => *node = Node::String(node.to_string()),
        (Node::Array(items), Shape::Array(shape), SqlType::Array(ty)) => {
            items.iter_mut().try_for_each(|item| to_plain(item, shape, ty))?;
        }
        (Node::Array(entries), Shape::Entries(_), SqlType::Map(..)) => {
            let member = |entry: &Node, name| entry.get(name).cloned().unwrap_or(Node::Null);
            let name = |key: Node| key.as_str().map_or_else(|| key.to_string().into(), Into::into);
            *node = Node::Object(entries.iter().map(|it| (name(member(it, "key")), member(it, "value"))).collect());
            to_plain(node, shape, ty)?;
        }
        (Node::Object(entries), Shape::Map(shapes) | Shape::Entries(shapes), SqlType::Map(_, ty)) => {
            entries.iter_mut().try_for_each(|(_, value)| to_plain(value, &shapes[1], ty))?;
        }
        (Node::Object(given), shape, SqlType::Struct(fields)) => {
            for (position, field) in fields.iter().enumerate() {
                let Some(member) = member_at(shape.members(), position, field) else { continue };
                if let Some((_, value)) = given.iter_mut().find(|(name, _)| *name == member.name) {
                    to_plain(value, &member.shape, &field.ty).map_err(|error| error.within(&field.name))?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// The shapes of a value in the schema that its columns were declared with, and in the one that it was written with.
pub(super) type Versions<'a> = [&'a Shape; 2];

fn items_of<'a>(versions: Versions<'a>, ty: &SqlType) -> Versions<'a> {
    versions.map(|shape| match shape.view(class_of(ty)) {
        Shape::Array(item) => &**item,
        Shape::Map(entry) | Shape::Entries(entry) => &entry[1],
        _ => &Shape::Unsupported,
    })
}

/// Returns the property that a field means, and its shapes.
fn property<'a>(versions: Versions<'a>, position: usize, field: &Field) -> Option<(&'a Member, Versions<'a>)> {
    let members = versions.map(|shape| member_at(shape.view(Class::Struct).members(), position, field));
    let meant = members[0].or(members[1])?;
    let own = members[1].filter(|own| own.name == meant.name && own.default.is_some());
    Some((own.unwrap_or(meant), members.map(|member| member.map_or(&Shape::Unsupported, |it| &it.shape))))
}

fn twins_of(shape: &Shape) -> Vec<String> {
    twins(shape.view(Class::Struct).members().iter().map(|member| &*member.name))
}

/// Returns whether [`complete`] can change a value.
pub(super) fn needs_completion(versions: Versions<'_>, ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(inner) | SqlType::Map(_, inner) => needs_completion(items_of(versions, ty), inner),
        SqlType::Struct(_) if !twins_of(versions[1]).is_empty() => true,
        _ => ty.fields().iter().enumerate().any(|(position, field)| {
            property(versions, position, field)
                .is_some_and(|(member, inner)| member.default.is_some() || needs_completion(inner, &field.ty))
        }),
    }
}

/// Gives missing properties their defaults, and removes those that a field would mistake for its own by their case.
pub(super) fn complete(node: &mut Node, versions: Versions<'_>, ty: &SqlType) -> Result<(), DataError> {
    match (node, ty) {
        (Node::Array(items), SqlType::Array(inner)) => {
            items.iter_mut().try_for_each(|item| complete(item, items_of(versions, ty), inner))
        }
        (Node::Object(entries), SqlType::Map(_, inner)) => {
            entries.iter_mut().try_for_each(|(_, value)| complete(value, items_of(versions, ty), inner))
        }
        (Node::Object(given), SqlType::Struct(fields)) => {
            let declared = versions[1].view(Class::Struct).members();
            let mut kept = Vec::new();
            for (position, field) in fields.iter().enumerate() {
                let meant = property(versions, position, field);
                let name = meant.map_or(&*field.name, |(member, _)| &*member.name);
                let is_declared = declared.iter().any(|member| *member.name == *name);
                let is_similar = |key: &str| !is_declared && key.to_uppercase() == field.name;
                let found = given.iter().rposition(|(key, _)| **key == *name);
                let mut value = match (found.or_else(|| given.iter().rposition(|(key, _)| is_similar(key))), meant) {
                    (Some(index), _) => given[index].1.clone(),
                    (None, Some((Member { default: Some(default), shape, .. }, _))) => {
                        let mut default = default.clone();
                        to_plain(&mut default, shape, &field.ty)?;
                        default
                    }
                    (None, _) => continue,
                };
                if let Some((_, inner)) = meant {
                    complete(&mut value, inner, &field.ty)?;
                }
                kept.push((field.name.as_str().into(), value));
            }
            *given = kept;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Appends a value with the names of the schema. It leaves out a property that cannot be null.
pub(super) fn write(value: &Value, ty: &SqlType, shape: &Shape, out: &mut Vec<u8>) {
    let shape = shape.view(class_of(ty));
    match (value, ty, shape) {
        (Value::Null, ..) => out.extend_from_slice(b"null"),
        (Value::Struct(values), SqlType::Struct(fields), _) => write_object(values, fields, shape, out),
        (Value::Array(items), SqlType::Array(ty), Shape::Array(shape)) => {
            write_list(*b"[]", items.iter(), out, |item, out| write(item, ty, shape, out));
        }
        (Value::Map(entries), SqlType::Map(_, ty), Shape::Map(shapes)) => {
            write_list(*b"{}", entries.iter(), out, |(key, value), out| {
                write_string(key.as_str(), out);
                out.push(b':');
                write(value, ty, &shapes[1], out);
            });
        }
        (Value::Map(entries), SqlType::Map(key_type, ty), Shape::Entries(shapes)) => {
            write_list(*b"[]", entries.iter(), out, |(key, value), out| {
                out.extend_from_slice(br#"{"key":"#);
                let own =
                    sql_type(&shapes[0], true).ok().and_then(|own| Some((cast::cast(key, key_type, &own).ok()?, own)));
                let (key, key_type) = own.as_ref().map_or((key, &**key_type), |(key, own)| (key, own));
                write(key, key_type, &shapes[0], out);
                out.extend_from_slice(br#","value":"#);
                write(value, ty, &shapes[1], out);
                out.push(b'}');
            });
        }
        (Value::Decimal(number), _, Shape::Decimal(precision, scale, _)) => {
            match decimal::fit(number, *precision, *scale) {
                Ok(fitted) => write(&Value::bytes(&decimal::to_bytes(&fitted)[..]), &SqlType::Bytes, shape, out),
                Err(_) => crate::json::write(value, ty, Style::Record, out),
            }
        }
        (Value::String(text), _, Shape::Json { .. } | Shape::Struct(_)) if Node::from_json(text).is_ok() => {
            out.extend_from_slice(text.as_bytes());
        }
        (Value::Decimal(number), _, Shape::DecimalMessage { .. }) => {
            let unscaled = cast::text(&Value::bytes(&decimal::to_bytes(number)[..]), &SqlType::Bytes);
            out.extend(json!({"scale": number.fractional_digit_count(), "value": unscaled}).to_string().bytes());
        }
        (_, _, Shape::Plain(Base::String) | Shape::Time(_)) if ty.is_temporal() => match write::write(value, ty, shape)
        {
            Ok(Node::Int(count)) => out.extend(count.to_string().bytes()),
            // The text of a time that does not fit the unit is at least not another time.
            _ => write_string(&time_text(value, ty), out),
        },
        _ => crate::json::write(value, ty, Style::Record, out),
    }
}

pub(super) fn write_object(values: &[Value], fields: &[Field], shape: &Shape, out: &mut Vec<u8>) {
    let members = shape.members();
    let properties = values.iter().zip(fields).enumerate().filter_map(|(position, (value, field))| {
        let member = member_at(members, position, field);
        let (name, shape) = member.map_or((&*field.name, &Shape::Unsupported), |it| (&*it.name, &it.shape));
        (!value.is_null() || !matches!(shape, Shape::Defaulted(_))).then_some((name, value, &field.ty, shape))
    });
    write_list(*b"{}", properties, out, |(name, value, ty, shape), out| {
        write_string(name, out);
        out.push(b':');
        write(value, ty, shape, out);
    });
}

pub(super) fn generate(ty: &SqlType, is_optional: bool) -> String {
    if is_optional { optional(ty) } else { required(ty) }.to_string()
}

fn optional(ty: &SqlType) -> Json {
    json!({"oneOf": [{"type": "null"}, required(ty)]})
}

fn required(ty: &SqlType) -> Json {
    let plain = |ty: &str, connect: &str| json!({"type": ty, "connect.type": connect});
    let logical = |ty: &str, connect: &str, class: &str| json!({"type": ty, "connect.type": connect, "title": format!("{CONNECT}{class}"), "connect.version": 1});
    // Connect has no types with microseconds, and its sinks know Debezium's. SQL infers a number from those alone.
    let micros = |class: &str, unit: &str| {
        let title = format!("io.debezium.time.{class}");
        json!({"type": "integer", "connect.type": "int64", "title": title, "connect.version": 1, "tidelog.unit": unit})
    };
    match ty {
        SqlType::Boolean => json!({"type": "boolean"}),
        SqlType::Int => plain("integer", "int32"),
        SqlType::BigInt => plain("integer", "int64"),
        SqlType::Double => plain("number", "float64"),
        SqlType::String | SqlType::Null => json!({"type": "string"}),
        SqlType::Bytes => plain("string", "bytes"),
        SqlType::Decimal(precision, scale) => {
            let mut decimal = logical("number", "bytes", "Decimal");
            decimal["connect.parameters"] =
                json!({"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()});
            decimal
        }
        SqlType::Date => logical("integer", "int32", "Date"),
        SqlType::Time => logical("integer", "int32", "Time"),
        SqlType::Timestamp => logical("integer", "int64", "Timestamp"),
        SqlType::MicroTime => micros("MicroTime", "time-micros"),
        SqlType::MicroTimestamp => micros("MicroTimestamp", "timestamp-micros"),
        SqlType::Array(item) => json!({"type": "array", "items": optional(item)}),
        SqlType::Map(_, value) => {
            json!({"type": "object", "connect.type": "map", "additionalProperties": optional(value)})
        }
        SqlType::Struct(fields) => {
            let properties = fields.iter().enumerate().map(|(index, field)| {
                let mut property = optional(&field.ty);
                property["connect.index"] = json!(index);
                (field.name.clone(), property)
            });
            json!({"type": "object", "properties": properties.collect::<Map<_, _>>()})
        }
    }
}
