//! Writes the JSON Schema for a Connect schema.

use tidelog_schemas::{Name, Value as Json};
use tidelog_spi::mapping::{self, GENERAL_ENUM, MappingError, parameter};
use tidelog_spi::{Kind, Schema, Value, decimal};

use super::values::{EMBEDDED, ENUM, NAMESPACE, NULL_SYMBOL, has_names, is_union, to_json};
use crate::schema_converters::settings::JsonOptions;

type Members = Vec<(Name, Json)>;

/// Values without a schema get the one that allows everything.
pub(in crate::schema_converters) fn document_of(
    schema: Option<&Schema>,
    options: JsonOptions,
) -> Result<Json, MappingError> {
    let Some(schema) = schema else { return Ok(Json::Object(Vec::new())) };
    Builder { options }.any(schema, 0).map(Json::Object)
}

fn member(name: &str, value: impl Into<Json>) -> (Name, Json) {
    (name.into(), value.into())
}

fn indexed(mut members: Members, index: usize) -> Json {
    members.insert(0, member("connect.index", Json::Int(index as i64)));
    Json::Object(members)
}

struct Builder {
    options: JsonOptions,
}

impl Builder {
    fn any(&self, schema: &Schema, depth: usize) -> Result<Members, MappingError> {
        let mut branches = Vec::from_iter(schema.optional.then(|| Json::Object(vec![member("type", "null")])));
        match &schema.kind {
            Kind::Struct(fields) if is_union(schema) => {
                for (index, field) in fields.iter().enumerate() {
                    branches.push(indexed(self.required(&field.schema, depth + 1)?, index));
                }
            }
            _ if schema.optional && parameter(schema, EMBEDDED).is_none() => {
                branches.push(Json::Object(self.required(schema, depth)?));
            }
            _ => return self.required(schema, depth),
        }
        Ok(vec![member("oneOf", Json::Array(branches))])
    }

    /// Maps a schema as if it were not optional.
    fn required(&self, schema: &Schema, depth: usize) -> Result<Members, MappingError> {
        MappingError::check_depth(depth)?;
        if parameter(schema, EMBEDDED).is_some() {
            return Ok(Members::new());
        }
        let mut members = self.shape(schema, depth)?;
        members.extend(schema.name.as_deref().map(|name| member("title", name)));
        members.extend(schema.doc.as_deref().map(|doc| member("description", doc)));
        if let Some(default) = schema.default.as_ref().filter(|default| **default != Value::Null) {
            members.push(member("default", to_json(default, Some(schema), self.options)?));
        }
        members.extend(schema.version.map(|version| member("connect.version", Json::Int(version.into()))));
        let parameters = schema.parameters.iter().filter(|(name, _)| !name.starts_with(NAMESPACE));
        let parameters: Members = parameters.map(|(name, value)| member(name, value.as_str())).collect();
        if !parameters.is_empty() {
            members.push(member("connect.parameters", Json::Object(parameters)));
        }
        Ok(members)
    }

    fn shape(&self, schema: &Schema, depth: usize) -> Result<Members, MappingError> {
        let typed = |name, connect_type| vec![member("type", name), member("connect.type", connect_type)];
        let nested = |schema| self.any(schema, depth + 1);
        let marker = if self.options.generalizes_sum_types { GENERAL_ENUM } else { ENUM };
        Ok(match &schema.kind {
            Kind::Boolean => vec![member("type", "boolean")],
            Kind::Int8 => typed("integer", "int8"),
            Kind::Int16 => typed("integer", "int16"),
            Kind::Int32 => typed("integer", "int32"),
            Kind::Int64 => typed("integer", "int64"),
            Kind::Float32 => typed("number", "float32"),
            Kind::Float64 => typed("number", "float64"),
            Kind::String if parameter(schema, marker).is_some() => {
                // An optional schema has its own branch for null.
                let symbols = mapping::symbols(schema, marker).filter(|(symbol, _)| *symbol != NULL_SYMBOL);
                vec![member("enum", Json::Array(symbols.map(|(symbol, _)| symbol.into()).collect()))]
            }
            Kind::String => vec![member("type", "string")],
            Kind::Bytes if self.options.has_numeric_decimals && decimal::scale(schema).is_some() => {
                typed("number", "bytes")
            }
            Kind::Bytes => typed("string", "bytes"),
            Kind::Array(items) => vec![member("type", "array"), member("items", Json::Object(nested(items)?))],
            Kind::Map(keys, values) if has_names(keys) => {
                [typed("object", "map"), vec![member("additionalProperties", Json::Object(nested(values)?))]].concat()
            }
            Kind::Map(keys, values) => {
                let pair = vec![member("key", indexed(nested(keys)?, 0)), member("value", indexed(nested(values)?, 1))];
                let entry = vec![member("type", "object"), member("properties", Json::Object(pair))];
                [typed("array", "map"), vec![member("items", Json::Object(entry))]].concat()
            }
            Kind::Struct(fields) => {
                let mut properties = Members::new();
                for (index, field) in fields.iter().enumerate() {
                    let own = nested(&field.schema).map_err(|error| error.within(&field.name))?;
                    properties.push(member(&field.name, indexed(own, index)));
                }
                let mut members = vec![member("type", "object"), member("properties", Json::Object(properties))];
                if !self.options.allows_other_properties {
                    members.push(member("additionalProperties", Json::Bool(false)));
                }
                members
            }
        })
    }
}
