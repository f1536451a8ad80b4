//! Decides whether two registries have the same schema, although they print it differently.

use serde_json::Value as Json;
use tidelog_schemas::{Dependency, Schema, SchemaType};

/// Returns whether the `copy` of a version describes the same records as the `original`.
pub(super) fn has_same_schema(original: &Json, copy: &Json, dependencies: impl FnOnce() -> Vec<Dependency>) -> bool {
    let schema_type = |version: &Json| SchemaType::from_name(version["schemaType"].as_str().unwrap_or("AVRO"));
    if schema_type(original) != schema_type(copy) {
        return false;
    }
    if original["schema"] == copy["schema"] {
        return true;
    }
    let dependencies = dependencies();
    let essence = |version: &Json| {
        let schema_type = schema_type(version)?;
        let text = Schema::parse_stored(schema_type, version["schema"].as_str()?, &dependencies).ok()?.normalized();
        if schema_type != SchemaType::Avro {
            return Some(Json::from(text));
        }
        serde_json::from_str(&text).ok().map(encoding_of)
    };
    essence(original).is_some_and(|original| Some(original) == essence(copy))
}

/// Keeps the attributes of an Avro schema that its records depend on. Some registries drop the others.
fn encoding_of(schema: Json) -> Json {
    const KEPT: [&str; 11] = [
        "type",
        "name",
        "namespace",
        "fields",
        "symbols",
        "items",
        "values",
        "size",
        "logicalType",
        "precision",
        "scale",
    ];
    match schema {
        Json::Array(items) => items.into_iter().map(encoding_of).collect(),
        Json::Object(mut members) => {
            members.retain(|name, _| KEPT.contains(&name.as_str()));
            match members.get("type") {
                Some(primitive) if members.len() == 1 => encoding_of(primitive.clone()),
                _ => members.into_iter().map(|(name, value)| (name, encoding_of(value))).collect(),
            }
        }
        other => other,
    }
}

/// Returns the member of a version that its `copy` lacks in part. A registry may accept one, and store nothing.
pub(super) fn lost_annotation(original: &Json, copy: &Json) -> Option<&'static str> {
    ["metadata", "ruleSet"].into_iter().find(|name| !contains(&copy[name], &original[name]))
}

/// Registries differ in whether they print empty and false members.
fn contains(whole: &Json, part: &Json) -> bool {
    match part {
        Json::Null | Json::Bool(false) => true,
        Json::Object(members) => members.iter().all(|(name, value)| contains(&whole[name], value)),
        Json::Array(items) => {
            items.iter().all(|it| whole.as_array().into_iter().flatten().any(|own| contains(own, it)))
        }
        _ => whole == part,
    }
}
