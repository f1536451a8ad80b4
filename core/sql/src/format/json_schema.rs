//! Reads and generates JSON Schemas, with the conventions of Kafka Connect's converter.

use serde_json::{Map, Value as Json, json};
use tidelog_schemas::Value as Node;
use tidelog_schemas::json_schema::{Form, JsonSchema, Layout, Part, PartId};

use super::convert::{member_at, member_of, time_text};
use super::shape::{Budget, DEFAULT_PRECISION, Member, Shape};
use crate::error::DataError;
use crate::json::{Style, write_list, write_string};
use crate::types::{Field, SqlType};
use crate::value::Value;
use crate::{cast, decimal};

const CONNECT: &str = "org.apache.kafka.connect.data.";

/// Unless it `unrolls`, an object inside itself is a STRING with its JSON.
pub(super) fn shape(schema: &JsonSchema, unrolls: bool) -> Shape {
    part(&schema.layout(true), 0, unrolls, &mut Budget::default())
}

fn text<'a>(node: &'a Node, key: &str) -> &'a str {
    node.get(key).and_then(Node::as_str).unwrap_or_default()
}

/// A part that allows several types is a STRING, which holds any JSON.
fn part(layout: &Layout, id: PartId, unrolls: bool, budget: &mut Budget) -> Shape {
    let Part { form, keywords, .. } = &layout.parts[id];
    let string = || Shape::Plain(SqlType::String);
    // A nullable or annotated reference to an object is another part, with the same parts as its properties.
    let name = match form {
        Form::Object(object) if !unrolls => format!("{:?}", Vec::from_iter(object.properties.iter().map(|it| it.part))),
        _ => id.to_string(),
    };
    if matches!(form, Form::Object(_)) && !unrolls && budget.encloses(&name) {
        return Shape::Json { has_arrays: false };
    }
    budget.enter(&name, |budget| match form {
        Form::Scalar(name) => match scalar(name, keywords) {
            SqlType::Decimal(precision, scale) if *name == "string" => Shape::Decimal(precision, scale, None),
            ty => Shape::Plain(ty),
        },
        Form::AnyObject => Shape::Json { has_arrays: false },
        Form::Any if is_never_text(&layout.parts[id]) => Shape::Json { has_arrays: false },
        Form::AnyArray => Shape::Array(Box::new(string())),
        Form::Array(items) => match part(layout, *items, unrolls, budget) {
            Shape::Struct(entry) if entry.len() == 2 && text(keywords, "connect.type") == "map" => {
                Shape::Entries(Box::new([entry[0].shape.clone(), entry[1].shape.clone()]))
            }
            item => Shape::Array(Box::new(item)),
        },
        Form::Map(values) => Shape::Map(Box::new([string(), part(layout, *values, unrolls, budget)])),
        Form::Object(object) => {
            let members = object.properties.iter().enumerate().map(|(index, property)| Member {
                name: property.name.clone(),
                index: Some(index),
                shape: match part(layout, property.part, unrolls, budget) {
                    shape if property.is_required || layout.parts[property.part].is_nullable => shape,
                    shape => Shape::Defaulted(Box::new(shape)),
                },
            });
            Shape::Struct(members.collect())
        }
        Form::OneOf(only) | Form::AnyOf(only) if only.len() == 1 => part(layout, only[0], unrolls, budget),
        Form::OneOf(all) | Form::AnyOf(all) if all.iter().all(|id| is_never_text(&layout.parts[*id])) => Shape::Json {
            has_arrays: all.iter().any(|id| matches!(layout.parts[*id].form, Form::Array(_) | Form::AnyArray)),
        },
        Form::Either(all) => {
            let mut shapes: Vec<Shape> = all.iter().map(|id| part(layout, *id, unrolls, budget)).collect();
            let agree = shapes.windows(2).all(|pair| pair[0].sql_type(true).ok() == pair[1].sql_type(true).ok());
            if agree { shapes.pop().unwrap_or_else(string) } else { string() }
        }
        _ => string(),
    })
}

fn is_never_text(part: &Part) -> bool {
    match (&part.form, part.keywords.get("enum")) {
        (_, Some(Node::Array(values))) => values.iter().all(|value| value.as_str().is_none()),
        (form, _) => {
            !matches!(form, Form::Any | Form::Scalar("string") | Form::OneOf(_) | Form::AnyOf(_) | Form::Either(_))
        }
    }
}

/// Returns whether a column has parts that only the schema explains: decimals in base64, maps as arrays, or arrays
/// in a STRING, which would otherwise lose their quotes.
pub(super) fn needs_schema(shape: &Shape, ty: &SqlType) -> bool {
    match (shape, ty) {
        (Shape::Decimal(..), _) => ty.is_number(),
        (Shape::Entries(_), SqlType::Map(..)) | (Shape::Json { has_arrays: true }, SqlType::String) => true,
        (Shape::Defaulted(inner), _) => needs_schema(inner, ty),
        (Shape::Array(inner), SqlType::Array(ty)) => needs_schema(inner, ty),
        (Shape::Map(entry), SqlType::Map(_, ty)) => needs_schema(&entry[1], ty),
        (Shape::Struct(members), SqlType::Struct(fields)) => fields
            .iter()
            .any(|field| member_of(members, field).is_some_and(|at| needs_schema(&members[at].shape, &field.ty))),
        _ => false,
    }
}

/// Turns those parts into numbers, objects and strings.
pub(super) fn to_plain(node: &mut Node, shape: &Shape, ty: &SqlType) -> Result<(), DataError> {
    match (&mut *node, shape, ty) {
        (_, Shape::Defaulted(inner), _) => to_plain(node, inner, ty)?,
        (Node::String(text), Shape::Decimal(_, scale, _), _) if ty.is_number() => {
            if let Some(bytes) = cast::parse_base64(text) {
                *node = Node::Number(decimal::from_bytes(&bytes, (*scale).into())?.to_plain_string().into());
            }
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
        (Node::Object(given), Shape::Struct(members), SqlType::Struct(fields)) => {
            for field in fields {
                let Some(member) = member_of(members, field).map(|at| &members[at]) else { continue };
                if let Some((_, value)) = given.iter_mut().find(|(name, _)| *name == member.name) {
                    to_plain(value, &member.shape, &field.ty).map_err(|error| error.within(&field.name))?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn scalar(ty: &str, node: &Node) -> SqlType {
    let parameter = |name: &str| text(node.get("connect.parameters")?, name).parse().ok();
    match (ty, text(node, "title").strip_prefix(CONNECT), text(node, "connect.type")) {
        (_, Some("Decimal"), _) => SqlType::Decimal(
            parameter("connect.decimal.precision").unwrap_or(DEFAULT_PRECISION),
            parameter("scale").unwrap_or(0),
        ),
        (_, Some("Date"), _) => SqlType::Date,
        (_, Some("Time"), _) => SqlType::Time,
        (_, Some("Timestamp"), _) => SqlType::Timestamp,
        ("integer", _, "int8" | "int16" | "int32") => SqlType::Int,
        ("integer", ..) => SqlType::BigInt,
        ("number", ..) => SqlType::Double,
        ("boolean", ..) => SqlType::Boolean,
        (_, _, "bytes") => SqlType::Bytes,
        _ => SqlType::String,
    }
}

/// Appends a value with the names of the schema. It leaves out a property that cannot be null.
pub(super) fn write(value: &Value, ty: &SqlType, shape: &Shape, out: &mut Vec<u8>) {
    match (value, ty, shape) {
        (_, _, Shape::Defaulted(inner)) => write(value, ty, inner, out),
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
                    shapes[0].sql_type(true).ok().and_then(|own| Some((cast::cast(key, key_type, &own).ok()?, own)));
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
        (_, _, Shape::Plain(SqlType::String)) if ty.is_temporal() && !value.is_null() => {
            write_string(&time_text(value, ty), out);
        }
        _ => crate::json::write(value, ty, Style::Record, out),
    }
}

pub(super) fn write_object(values: &[Value], fields: &[Field], shape: &Shape, out: &mut Vec<u8>) {
    let members = if let Shape::Struct(members) = shape { &members[..] } else { &[] };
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

pub(super) fn generate(ty: &SqlType) -> String {
    required(ty).to_string()
}

fn optional(ty: &SqlType) -> Json {
    json!({"oneOf": [{"type": "null"}, required(ty)]})
}

fn required(ty: &SqlType) -> Json {
    let plain = |ty: &str, connect: &str| json!({"type": ty, "connect.type": connect});
    let logical = |ty: &str, connect: &str, class: &str| json!({"type": ty, "connect.type": connect, "title": format!("{CONNECT}{class}"), "connect.version": 1});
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
