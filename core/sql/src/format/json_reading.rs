//! Reads JSON by a schema from one of Connect's converters, which has units, defaults and the former names of fields.

use tidelog_schemas::json_schema::{Form, Layout, PartId};
use tidelog_schemas::typed::{Class, Shape, find};
use tidelog_schemas::{Model, Name, Schema, Value as Node};
use tidelog_spi::mapping::FORMER_NAMES;

use super::json_schema::{needs_schema, to_plain};
use crate::error::DataError;
use crate::json;
use crate::types::SqlType;
use crate::value::Value;

/// A whole value, or one of its fields.
#[derive(Clone)]
pub(super) struct Property {
    pub(super) name: Name,
    pub(super) shape: Shape,
    pub(super) properties: Vec<Property>,
    pub(super) former_names: Vec<String>,
    default: Option<Node>,
}

impl Property {
    pub(super) fn untyped(name: &str) -> Self {
        let shape = Shape::Unsupported;
        Self { name: name.into(), shape, properties: Vec::new(), former_names: Vec::new(), default: None }
    }

    /// Returns `None` unless it is a JSON Schema.
    pub(super) fn of_schema(schema: &Schema) -> Option<Self> {
        let Model::Json(schema) = schema.model() else { return None };
        Some(Self::of_part("", &Shape::of_json(schema, true), &schema.layout(true), 0))
    }

    fn of_part(name: &str, shape: &Shape, layout: &Layout, id: PartId) -> Self {
        let outer = &layout.parts[id];
        let inner = match &outer.form {
            Form::OneOf(only) | Form::AnyOf(only) if only.len() == 1 => &layout.parts[only[0]],
            _ => outer,
        };
        let former_names =
            [outer, inner].iter().find_map(|part| part.keywords.get("connect.parameters")?.get(FORMER_NAMES)?.as_str());
        let mut properties = Vec::new();
        if let Form::Object(object) = &inner.form {
            for (property, member) in object.properties.iter().zip(shape.view(Class::Struct).members()) {
                let own = Self::of_part(&property.name, &member.shape, layout, property.part);
                properties.push(Self { default: member.default.clone(), ..own });
            }
        }
        Self {
            name: name.into(),
            shape: shape.clone(),
            properties,
            former_names: former_names.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default(),
            default: None,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        Some(&self.properties[find(self.properties.iter().map(|it| &*it.name), name)?])
    }

    pub(super) fn was_named(&self, name: &str) -> bool {
        find(self.former_names.iter().map(String::as_str), name).is_some()
    }

    /// Returns the field that has a name, or else the one that had it.
    fn follow(&self, name: &str) -> Option<&Self> {
        self.get(name).or_else(|| self.properties.iter().rfind(|it| it.was_named(name)))
    }

    /// Returns the field that a later schema has renamed to `known`.
    fn former(&self, known: &Self, later: &Self) -> Option<&Self> {
        let own = known.former_names.iter().rev().find_map(|name| self.follow(name));
        own.or_else(|| self.get(&known.name)).filter(|own| own.name == known.name || later.get(&own.name).is_none())
    }
}

fn exact_reader(text: &[u8], refuses_micros: bool) -> Result<json::Reader<'_>, DataError> {
    json::Reader::with_rules(text, json::Rules { is_exact: true, refuses_micros, ..json::Rules::default() })
}

/// How a type is read from the JSON of one schema.
pub(super) struct JsonReading {
    /// The name of the property.
    name: Name,
    /// Whether the writer's schema has it.
    pub(super) is_written: bool,
    ty: SqlType,
    /// Set if only the schema explains the JSON.
    shape: Option<Shape>,
    /// The value if the JSON lacks the property.
    default: Value,
    /// For a struct whose properties the schema lists, the reading of each field.
    pub(super) fields: Vec<JsonReading>,
}

impl JsonReading {
    /// `declared` is the same part of the schema with which the columns were declared.
    pub(super) fn new(written: &Property, declared: Option<&Property>, ty: &SqlType) -> Result<Self, DataError> {
        let mut fields = Vec::new();
        if !written.properties.is_empty() {
            for field in ty.fields() {
                let known = declared.and_then(|declared| declared.follow(&field.name));
                let own = written.follow(&field.name).or_else(|| written.former(known?, declared?));
                let reading = match own.or(known) {
                    Some(property) => Self::new(property, known, &field.ty),
                    None => Self::new(&Property::untyped(&field.name), None, &field.ty),
                };
                fields.push(Self { is_written: own.is_some(), ..reading.map_err(|error| error.within(&field.name))? });
            }
        }
        // A decimal may be in base64 also where the schema has a number.
        let is_decimal = ty.contains(&|ty| matches!(ty, SqlType::Decimal(..)));
        let mut reading = Self {
            name: written.name.clone(),
            is_written: true,
            ty: ty.clone(),
            shape: (fields.is_empty() && (is_decimal || needs_schema(&written.shape, ty)))
                .then(|| written.shape.clone()),
            default: Value::Null,
            fields,
        };
        if let Some(default) = &written.default {
            reading.default =
                reading.read(&mut exact_reader(default.to_string().as_bytes(), false)?, None).unwrap_or_default();
        }
        Ok(reading)
    }

    /// `visit` is called only if there are `fields`.
    pub(super) fn read<'a>(
        &self,
        reader: &mut json::Reader<'a>,
        mut visit: Option<&mut json::Visit<'_, 'a>>,
    ) -> Result<Value, DataError> {
        if let Some(shape) = &self.shape {
            let mut node = Node::from_json(reader.raw()?)?;
            to_plain(&mut node, shape, &self.ty)?;
            return exact_reader(node.to_string().as_bytes(), reader.rules.refuses_micros)?.value(&self.ty);
        }
        if self.fields.is_empty() || !reader.is_at_object() {
            return reader.value(&self.ty);
        }
        let mut values: Vec<Value> = self.fields.iter().map(|field| field.default.clone()).collect();
        reader.each_member(&mut |reader, name| {
            let start = reader.position();
            for (index, field) in self.fields.iter().enumerate() {
                if *field.name == *name || !field.is_written && field.name.eq_ignore_ascii_case(name) {
                    // Two columns may read one property, by its former name and by its new one.
                    reader.rewind(start);
                    values[index] =
                        field.read(reader, None).map_err(|error| error.within(&self.ty.fields()[index].name))?;
                }
            }
            match &mut visit {
                Some(visit) => visit(reader, name, start),
                None if reader.position() == start => reader.raw().map(drop),
                None => Ok(()),
            }
        })?;
        Ok(Value::structure(values))
    }
}
