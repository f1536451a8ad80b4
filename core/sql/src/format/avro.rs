//! Reads and generates Avro schemas, with the conventions of Kafka Connect's converter.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_schemas::avro::{AvroSchema, Kind, Type, TypeId};
use tidelog_schemas::{Model, Schema, SchemaType};

use super::shape::{Budget, DEFAULT_PRECISION, Member, Shape, schema_name};
use crate::limits::PRECISION_MAX;
use crate::types::{Field, SqlType};

/// The name that ksqlDB gives to a generated record, which Java consumers may depend on.
const DEFAULT_NAME: &str = "io.confluent.ksql.avro_schemas.KsqlDataSourceSchema";

pub(super) fn root_shape(schema: &AvroSchema) -> Shape {
    let plain = shape(schema, None, schema.root(), &mut Budget::default());
    let copy = || Schema::parse_stored(SchemaType::Avro, &schema.resolved(false)?, &[]).ok().map(Arc::new);
    if plain.sql_type(true).is_err()
        && let Some(own) = copy()
        && let Model::Avro(schema) = own.model()
    {
        return shape(schema, Some(&own), schema.root(), &mut Budget::default());
    }
    plain
}

/// `own` owns `schema`, for the shapes of recursive records.
fn shape(schema: &AvroSchema, own: Option<&Arc<Schema>>, id: TypeId, budget: &mut Budget) -> Shape {
    let ty = schema.get(id);
    let name = ty.kind.name().map_or("", |name| &name.full_name);
    let owner = if !name.is_empty() && budget.encloses(name) { own } else { None };
    let levels = budget.enter(name, |budget| match &ty.kind {
        Kind::Array(item) => match shape(schema, own, *item, budget) {
            Shape::Struct(members) if members.len() == 2 && is_map_entry(schema.get(*item)) => {
                Shape::Entries(Box::new([members[0].shape.clone(), members[1].shape.clone()]))
            }
            item => Shape::Array(Box::new(item)),
        },
        Kind::Map(value) => Shape::Map(Box::new([Shape::Plain(SqlType::String), shape(schema, own, *value, budget)])),
        Kind::Union(branches) => {
            let present = branches.iter().enumerate().filter(|(_, id)| !matches!(schema.get(**id).kind, Kind::Null));
            let member = |(index, id): (usize, &TypeId)| {
                let kind = &schema.get(*id).kind;
                let name = kind.name().map_or(kind.keyword(), |name| name.split().1);
                Member { name: name.into(), index: Some(index), shape: shape(schema, own, *id, budget) }
            };
            let mut members: Vec<Member> = present.map(member).collect();
            if members.len() == 1 { members.remove(0).shape } else { Shape::Union(members) }
        }
        Kind::Record(record) => {
            let members = record.fields.iter().enumerate().map(|(index, field)| Member {
                name: field.name.clone(),
                index: Some(index),
                shape: match (&schema.get(field.type_id).kind, &field.default) {
                    (Kind::Union(_), _) | (_, None) => shape(schema, own, field.type_id, budget),
                    _ => Shape::Defaulted(Box::new(shape(schema, own, field.type_id, budget))),
                },
            });
            Shape::Struct(members.collect())
        }
        _ => scalar(ty),
    });
    match owner {
        Some(own) => Shape::RecursiveRecord(Arc::clone(own), id, Box::new(levels)),
        None => levels,
    }
}

fn is_map_entry(ty: &Type) -> bool {
    ty.kind.label() == "io.confluent.connect.avro.MapEntry"
        || ty.attribute("connect.internal.type").and_then(|it| it.as_str()) == Some("MapEntry")
}

fn scalar(ty: &Type) -> Shape {
    let number = |name: &str| ty.attribute(name).and_then(|it| it.as_integer::<u32>());
    let logical = ty.attribute("logicalType").and_then(|it| it.as_str()).unwrap_or_default();
    let decimal =
        |size| Shape::Decimal(number("precision").unwrap_or(DEFAULT_PRECISION), number("scale").unwrap_or(0), size);
    let is_bounded = number("scale").is_none_or(|scale| scale <= PRECISION_MAX);
    match (&ty.kind, logical.trim_start_matches("local-")) {
        (Kind::Bytes, "decimal") if is_bounded => decimal(None),
        (Kind::Fixed(_, size @ ..1_000), "decimal") if is_bounded => decimal(Some(*size)),
        (Kind::Int, "date") => Shape::Plain(SqlType::Date),
        (Kind::Int, "time-millis") => Shape::Plain(SqlType::Time),
        (Kind::Long, "time-micros") => Shape::Fine(SqlType::Time, 1_000),
        (Kind::Long, "timestamp-millis") => Shape::Plain(SqlType::Timestamp),
        (Kind::Long, "timestamp-micros") => Shape::Fine(SqlType::Timestamp, 1_000),
        (Kind::Long, "timestamp-nanos") => Shape::Fine(SqlType::Timestamp, 1_000_000),
        (Kind::Boolean, _) => Shape::Plain(SqlType::Boolean),
        (Kind::Int, _) => Shape::Plain(SqlType::Int),
        (Kind::Long, _) => Shape::Plain(SqlType::BigInt),
        (Kind::Float | Kind::Double, _) => Shape::Plain(SqlType::Double),
        (Kind::Bytes | Kind::Fixed(..), _) => Shape::Plain(SqlType::Bytes),
        _ => Shape::Plain(SqlType::String),
    }
}

pub(super) fn generate(ty: &SqlType, full_name: Option<&str>) -> String {
    required(ty, full_name.unwrap_or(DEFAULT_NAME)).to_string()
}

fn optional(ty: &SqlType, name: &str) -> Json {
    json!(["null", required(ty, name)])
}

fn required(ty: &SqlType, name: &str) -> Json {
    let logical = |base: &str, logical: &str, class: &str| {
        let class = format!("org.apache.kafka.connect.data.{class}");
        json!({"type": base, "logicalType": logical, "connect.name": class, "connect.version": 1})
    };
    match ty {
        SqlType::Boolean => json!("boolean"),
        SqlType::Int => json!("int"),
        SqlType::BigInt => json!("long"),
        SqlType::Double => json!("double"),
        SqlType::String | SqlType::Null => json!("string"),
        SqlType::Bytes => json!("bytes"),
        SqlType::Decimal(precision, scale) => {
            let mut decimal = logical("bytes", "decimal", "Decimal");
            decimal["precision"] = json!(precision);
            decimal["scale"] = json!(scale);
            decimal["connect.parameters"] =
                json!({"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()});
            decimal
        }
        SqlType::Date => logical("int", "date", "Date"),
        SqlType::Time => logical("int", "time-millis", "Time"),
        SqlType::Timestamp => logical("long", "timestamp-millis", "Timestamp"),
        SqlType::Array(item) => json!({"type": "array", "items": optional(item, name)}),
        SqlType::Map(key, value) => {
            let fields = [Field::new("key", SqlType::clone(key)), Field::new("value", SqlType::clone(value))];
            let mut entry = record(&fields, name, |_| format!("{name}_MapValue"));
            entry["connect.internal.type"] = json!("MapEntry");
            json!({"type": "array", "items": entry})
        }
        SqlType::Struct(fields) => record(fields, name, |field| format!("{name}_{field}")),
    }
}

fn record(fields: &[Field], name: &str, inner_name: impl Fn(&str) -> String) -> Json {
    let field = |field: &Field| {
        let name = schema_name(&field.name);
        json!({"type": optional(&field.ty, &inner_name(&name)), "name": name, "default": null})
    };
    json!({"type": "record", "name": name, "fields": fields.iter().map(field).collect::<Vec<_>>()})
}
