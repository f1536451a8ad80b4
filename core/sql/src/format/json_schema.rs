//! Reads and generates JSON Schemas, with the conventions of Kafka Connect's converter.

use serde_json::{Map, Value as Json, json};
use tidelog_schemas::Value as Node;
use tidelog_schemas::json_schema::JsonSchema;

use super::convert::{member_at, time_text};
use super::shape::{Budget, DEFAULT_PRECISION, Member, Shape};
use crate::json::{Style, write_list, write_string};
use crate::types::{Field, SqlType};
use crate::value::Value;

const CONNECT: &str = "org.apache.kafka.connect.data.";

pub(super) fn shape(schema: &JsonSchema) -> Shape {
    Document { schema, root: schema.document() }.shape(schema.document(), &mut Budget::default())
}

/// The document in which `$ref`s are resolved.
#[derive(Clone, Copy)]
struct Document<'a> {
    schema: &'a JsonSchema,
    root: &'a Node,
}

fn text<'a>(node: &'a Node, key: &str) -> &'a str {
    node.get(key).and_then(Node::as_str).unwrap_or_default()
}

fn items<'a>(node: &'a Node, key: &str) -> &'a [Node] {
    if let Some(Node::Array(items)) = node.get(key) { items } else { &[] }
}

fn names_null(node: &Node) -> bool {
    let choices = ["oneOf", "anyOf"].into_iter().flat_map(|key| items(node, key)).map(|choice| text(choice, "type"));
    choices.chain(items(node, "type").iter().filter_map(Node::as_str)).any(|ty| ty == "null")
}

impl<'a> Document<'a> {
    /// A schema that allows several types is a STRING, which holds any JSON.
    fn shape(self, node: &'a Node, budget: &mut Budget) -> Shape {
        let reference = text(node, "$ref");
        budget.enter(reference, |budget| {
            if !reference.is_empty() {
                return self
                    .resolve(reference)
                    .map_or(Shape::Unsupported, |(document, node)| document.shape(node, budget));
            }
            let choices = ["oneOf", "anyOf", "allOf"].into_iter().flat_map(|key| items(node, key));
            let choices: Vec<&Node> = choices.filter(|choice| text(choice, "type") != "null").collect();
            let types = items(node, "type").iter().chain(node.get("type")).filter_map(Node::as_str);
            match (&types.filter(|ty| *ty != "null").collect::<Vec<_>>()[..], &choices[..]) {
                ([], [only]) => self.shape(only, budget),
                (["object"] | [], _) if node.get("properties").is_some() => self.object(node, budget),
                (["object"], _) => match node.get("additionalProperties") {
                    Some(value @ Node::Object(_)) => {
                        Shape::Map(Box::new([Shape::Plain(SqlType::String), self.shape(value, budget)]))
                    }
                    _ => Shape::Plain(SqlType::String),
                },
                (["array"], _) => match self.shape(node.get("items").unwrap_or(&Node::Null), budget) {
                    Shape::Struct(entry) if entry.len() == 2 && text(node, "connect.type") == "map" => {
                        Shape::Entries(Box::new([entry[0].shape.clone(), entry[1].shape.clone()]))
                    }
                    item => Shape::Array(Box::new(item)),
                },
                ([ty], _) => Shape::Plain(scalar(ty, node)),
                _ => Shape::Plain(SqlType::String),
            }
        })
    }

    fn object(self, node: &'a Node, budget: &mut Budget) -> Shape {
        let Some(Node::Object(properties)) = node.get("properties") else { return Shape::Unsupported };
        let is_required = |name: &str| items(node, "required").iter().any(|it| it.as_str() == Some(name));
        let mut sorted: Vec<_> = properties.iter().collect();
        sorted.sort_by_key(|(_, node)| node.get("connect.index").and_then(Node::as_integer).unwrap_or(u32::MAX));
        let members = sorted.into_iter().enumerate();
        let members = members.map(|(index, (name, node))| Member {
            name: name.clone(),
            index: Some(index),
            shape: match self.shape(node, budget) {
                shape if names_null(node) || is_required(name) => shape,
                shape => Shape::Defaulted(Box::new(shape)),
            },
        });
        Shape::Struct(members.collect())
    }

    fn resolve(self, reference: &str) -> Option<(Self, &'a Node)> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let named = self.schema.references().iter().find(|(known, _)| known == name);
        let root = if name.is_empty() { self.root } else { &named?.1 };
        let node = pointer
            .split('/')
            .skip(1)
            .try_fold(root, |node, key| node.get(&key.replace("~1", "/").replace("~0", "~")))?;
        Some((Self { root, ..self }, node))
    }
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
