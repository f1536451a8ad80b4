//! Validates the defaults of fields, no more strictly than Java does.

use std::collections::BTreeMap;

use super::model::{AvroSchema, Kind, TypeId};
use crate::error::{SchemaError, excerpt, invalid};
use crate::limits::{Budget, CHECK_STEPS_MAX, VALUE_DEPTH_MAX};
use crate::value::Value;

pub(super) fn validate(schema: &AvroSchema) -> Result<(), SchemaError> {
    let mut budget = Budget::new(CHECK_STEPS_MAX);
    for own in &schema.types[schema.referenced..] {
        let Kind::Record(record) = &own.kind else { continue };
        for field in &record.fields {
            if let Some(default) = &field.default
                && !is_valid(schema, field.type_id, default, 0, &mut budget)
            {
                let kind = schema.kind(field.type_id);
                let hint = if *default == Value::Null { ": use a union with \"null\"" } else { "" };
                let message =
                    format!("the default {} does not match the type {}{hint}", excerpt(default), kind.label());
                return Err(invalid(message).within(format_args!("{}.{}", record.name.split().1, field.name)));
            }
        }
    }
    Ok(())
}

fn is_valid(schema: &AvroSchema, id: TypeId, value: &Value, depth: usize, budget: &mut Budget) -> bool {
    let width = if let Value::Object(fields) = value { fields.len() } else { 0 };
    if depth > VALUE_DEPTH_MAX || !budget.spend(1 + width) {
        return false;
    }
    let mut holds = |id: TypeId, value: &Value| is_valid(schema, id, value, depth + 1, budget);
    match (schema.kind(id), value) {
        (Kind::Null, Value::Null)
        | (Kind::Boolean, Value::Bool(_))
        | (Kind::Long, Value::Int(_))
        | (Kind::Float | Kind::Double, Value::Int(_) | Value::Number(_) | Value::Double(_))
        | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(..), Value::String(_)) => true,
        (Kind::Int, Value::Int(number)) => i32::try_from(*number).is_ok(),
        (Kind::Array(item), Value::Array(items)) => items.iter().all(|value| holds(*item, value)),
        (Kind::Map(item), Value::Object(entries)) => entries.iter().all(|(_, value)| holds(*item, value)),
        (Kind::Union(branches), _) => branches.iter().any(|branch| holds(*branch, value)),
        (Kind::Record(record), Value::Object(given)) => {
            let given: BTreeMap<_, _> = given.iter().map(|(name, value)| (name, value)).collect();
            record.fields.iter().all(|field| {
                let value = given.get(&field.name).copied().or(field.default.as_ref());
                value.is_some_and(|value| holds(field.type_id, value))
            })
        }
        _ => false,
    }
}
