//! Derives the Connect schema for a JSON Schema.
//!
//! Two cases differ from Confluent's converter, which loses data or fails in them. A property that is not required is
//! optional, unless a converter has written it. A part whose shape the schema leaves open becomes a string with its
//! JSON.

use std::sync::Arc;

use tidelog_schemas::Value as Json;
use tidelog_schemas::json_schema::{Form, JsonSchema, Object, Part, PartId};
use tidelog_spi::mapping::{GENERAL_ENUM, GENERAL_UNION, MappingError, parameter, set_parameter};
use tidelog_spi::size::{Budget, VALUE_BYTES};
use tidelog_spi::{Field, Kind, Schema, Value};

use super::usage::Types;
use super::values::{ANY_JSON, EMBEDDED, ENUM, NULL_SYMBOL, ONE_OF, UNUSED, from_json};
use crate::schema_converters::extent::{Extent, KEPT_BYTES_MAX, Latest, Step};
use crate::schema_converters::settings::{DROPPED, JsonOptions};

/// Gives the values of one JSON Schema their Connect schemas. A value that may have any shape gets none.
#[derive(Debug)]
pub(in crate::schema_converters) struct Shapes {
    /// For a value that has nothing recursive or unlisted.
    pub(in crate::schema_converters) usual: Option<Arc<Schema>>,
    /// `None` if there are no other values.
    variable: Option<(Types, Latest<Option<Arc<Schema>>>)>,
}

impl Shapes {
    /// Charges the memory that it keeps to `budget`.
    pub(in crate::schema_converters) fn new(
        model: &JsonSchema,
        options: JsonOptions,
        budget: &mut Budget,
    ) -> Result<Self, MappingError> {
        let types = Types::new(model, options.merges);
        let usual = derive(&types, &Extent::default(), options, budget)?;
        if usual.is_none() || types.variable.is_empty() {
            return Ok(Self { usual, variable: None });
        }
        budget.charge(KEPT_BYTES_MAX)?;
        Ok(Self { usual, variable: Some((types, Latest::new())) })
    }

    pub(in crate::schema_converters) fn of(
        &mut self,
        json: &Json,
        options: JsonOptions,
    ) -> Result<Option<Arc<Schema>>, MappingError> {
        let Some((types, latest)) = &mut self.variable else { return Ok(self.usual.clone()) };
        let extent = types.extent(json)?;
        if extent.0.is_empty() {
            return Ok(self.usual.clone());
        }
        latest.get(extent, |extent, budget| derive(types, extent, options, budget))
    }
}

fn derive(
    types: &Types,
    extent: &Extent,
    options: JsonOptions,
    budget: &mut Budget,
) -> Result<Option<Arc<Schema>>, MappingError> {
    let schema = Mapper { types, options, budget, enclosing: Vec::new(), unions: 0 }.schema(0, Some(extent))?;
    Ok((!is_any(&schema)).then(|| Arc::new(schema)))
}

fn any_json() -> Schema {
    let parameters = vec![(EMBEDDED.to_owned(), "true".to_owned())];
    Schema { name: Some(ANY_JSON.to_owned()), parameters, ..Schema::new(Kind::String).optional() }
}

/// Returns the schema of a recursive type where the record has no value of it.
fn unused() -> Schema {
    Schema { parameters: vec![(UNUSED.to_owned(), "true".to_owned())], ..Schema::new(Kind::Struct(Vec::new())) }
}

fn is_any(schema: &Schema) -> bool {
    parameter(schema, EMBEDDED).is_some()
}

/// Returns a schema for a property that two branches declare.
fn either(first: Schema, second: Schema) -> Schema {
    if first.kind == second.kind && first.name == second.name && first.parameters == second.parameters {
        return second;
    }
    let is_text = |schema: &Schema| schema.kind == Kind::String && !is_any(schema);
    if is_text(&first) && is_text(&second) { Schema::new(Kind::String).optional() } else { any_json() }
}

struct Mapper<'a> {
    types: &'a Types,
    options: JsonOptions,
    budget: &'a mut Budget,
    /// The parts that are being mapped.
    enclosing: Vec<PartId>,
    unions: usize,
}

impl Mapper<'_> {
    /// `extent` is `None` if the value has nothing recursive or unlisted here.
    fn schema(&mut self, id: PartId, extent: Option<&Extent>) -> Result<Schema, MappingError> {
        let part = &self.types.layout.parts[id];
        let text = |keyword| part.keywords.get(keyword).and_then(Json::as_str).map(str::to_owned);
        self.budget.charge(VALUE_BYTES)?;
        let mut schema = self.shape(id, extent)?;
        schema.optional |= part.is_nullable;
        if !is_any(&schema) {
            schema.name = schema.name.or_else(|| text("title"));
        }
        schema.doc = text("description").or(schema.doc);
        schema.version = part.keywords.get("connect.version").and_then(Json::as_integer).or(schema.version);
        if let Some(Json::Object(parameters)) = part.keywords.get("connect.parameters") {
            self.budget.charge(parameters.len() * (parameters.len() + schema.parameters.len()) / 64)?;
            let texts = parameters.iter().filter_map(|(name, value)| Some((name, value.as_str()?)));
            texts.for_each(|(name, value)| set_parameter(&mut schema, name, value));
        }
        if let Some(json) = part.keywords.get("default") {
            // An invalid default is ignored.
            let default = from_json(json, Some(&Arc::new(schema.clone())), self.options, self.budget);
            schema.default = default.ok().filter(|default| *default != Value::Null);
        }
        self.budget.charge_schema(&schema)?;
        Ok(schema)
    }

    fn shape(&mut self, id: PartId, extent: Option<&Extent>) -> Result<Schema, MappingError> {
        let part = &self.types.layout.parts[id];
        let is_endless = self.types.endless.contains(&id);
        let is_unused = is_endless && extent.is_none();
        let is_repeated =
            is_unused && self.enclosing.iter().rev().take_while(|it| self.is_list(**it)).any(|it| *it == id);
        self.enclosing.push(id);
        MappingError::check_depth(self.enclosing.len() / 2)?;
        let schema = match &part.form {
            Form::Either(_) if is_endless => any_json(),
            Form::Object(_) | Form::OneOf(_) | Form::AnyOf(_) if is_unused => unused(),
            Form::Array(_) | Form::Map(_) if is_repeated => unused(),
            Form::Any => self.enumeration(&part.keywords).unwrap_or_else(any_json),
            Form::Scalar(name) => self.scalar(name, part),
            Form::Array(items) => self.array(part, *items, Extent::at(extent, 0))?,
            Form::Map(values) => {
                let values = self.schema(*values, Extent::at(extent, 0))?;
                Schema::new(Kind::Map(Arc::new(Schema::new(Kind::String)), Arc::new(values)))
            }
            Form::Object(object) => self.structure(object, extent)?,
            Form::OneOf(branches) | Form::AnyOf(branches) => {
                let schemas =
                    branches.iter().enumerate().map(|(index, id)| self.schema(*id, Extent::at(extent, index)));
                let schemas = schemas.collect::<Result<_, _>>()?;
                self.union(schemas, part.is_nullable)
            }
            Form::Either(all) => {
                let schemas: Vec<_> = all.iter().map(|id| self.schema(*id, extent)).collect::<Result<_, _>>()?;
                schemas.into_iter().reduce(either).unwrap_or_else(any_json)
            }
            _ => any_json(),
        };
        self.enclosing.pop();
        Ok(schema)
    }

    fn is_list(&self, id: PartId) -> bool {
        matches!(self.types.layout.parts[id].form, Form::Array(_) | Form::Map(_))
    }

    fn scalar(&self, name: &str, part: &Part) -> Schema {
        Schema::new(match (name, part.keywords.get("connect.type").and_then(Json::as_str)) {
            ("boolean", _) => Kind::Boolean,
            ("integer" | "number", Some("int8")) => Kind::Int8,
            ("integer" | "number", Some("int16")) => Kind::Int16,
            ("integer" | "number", Some("int32")) => Kind::Int32,
            ("integer" | "number", Some("float32")) => Kind::Float32,
            ("number" | "string", Some("bytes")) => Kind::Bytes,
            ("integer", _) | ("number", Some("int64")) => Kind::Int64,
            ("number", _) => Kind::Float64,
            _ => match self.enumeration(&part.keywords) {
                Some(symbols) if symbols.kind == Kind::String => return symbols,
                _ => Kind::String,
            },
        })
    }

    /// `extent` is that of the items.
    fn array(&mut self, part: &Part, items: PartId, extent: Option<&Extent>) -> Result<Schema, MappingError> {
        if part.keywords.get("connect.type").and_then(Json::as_str) == Some("map")
            && let Form::Object(entry) = &self.types.layout.parts[items].form
            && let (Some(&key), Some(&value)) = (entry.positions.get("key"), entry.positions.get("value"))
        {
            let mut schema = |at: usize| self.schema(entry.properties[at].part, Extent::at(extent, at)).map(Arc::new);
            return Ok(Schema::new(Kind::Map(schema(key)?, schema(value)?)));
        }
        Ok(Schema::new(Kind::Array(Arc::new(self.schema(items, extent)?))))
    }

    fn structure(&mut self, object: &Object, extent: Option<&Extent>) -> Result<Schema, MappingError> {
        let mut fields: Vec<Field> = Vec::new();
        for (position, property) in object.properties.iter().enumerate() {
            let name = &property.name;
            let mut schema = self.schema(property.part, Extent::at(extent, position)).map_err(|it| it.within(name))?;
            if parameter(&schema, DROPPED).is_some() && !self.options.keeps_dropped {
                continue;
            }
            // The default of one branch does not apply to the values of another.
            schema.default.take_if(|_| property.is_conditional);
            let may_be_missing =
                self.options.has_optional_properties || !property.is_indexed && schema.default.is_none();
            schema.optional |= property.is_conditional || may_be_missing && !property.is_required;
            self.budget.charge(name.len())?;
            fields.push(Field { name: name.to_string(), schema: Arc::new(schema) });
        }
        for (step, extent) in extent.iter().flat_map(|extent| &extent.0) {
            let Step::Other(name, id) = step else { continue };
            if object.positions.contains_key(name) {
                continue;
            }
            let schema = Schema { default: None, ..self.schema(*id, Some(extent)).map_err(|it| it.within(name))? };
            match fields.last_mut().filter(|last| last.name == **name) {
                Some(last) => last.schema = Arc::new(any_json()),
                None => fields.push(Field { name: name.to_string(), schema: Arc::new(schema.optional()) }),
            }
        }
        Ok(Schema::new(Kind::Struct(fields)))
    }

    /// Maps an `enum`, if all values have one type.
    fn enumeration(&self, keywords: &Json) -> Option<Schema> {
        let Json::Array(all) = keywords.get("enum")? else { return None };
        let values = || all.iter().filter(|json| **json != Json::Null);
        let kind = match values().next()? {
            Json::String(_) if values().all(|json| json.as_str().is_some()) => Kind::String,
            Json::Bool(_) if values().all(|json| matches!(json, Json::Bool(_))) => Kind::Boolean,
            Json::Int(_) if values().all(|json| matches!(json, Json::Int(_))) => Kind::Int64,
            _ => return None,
        };
        let mut schema = Schema { optional: values().count() < all.len(), ..Schema::new(kind) };
        if schema.kind == Kind::String {
            let is_general = self.options.generalizes_sum_types;
            let marker = if is_general { GENERAL_ENUM } else { ENUM };
            set_parameter(&mut schema, marker, "");
            for (index, symbol) in all.iter().map(|it| it.as_str().unwrap_or(NULL_SYMBOL)).enumerate() {
                let value = if is_general { index.to_string() } else { symbol.to_owned() };
                schema.parameters.push((format!("{marker}.{symbol}"), value));
            }
        }
        Some(schema)
    }

    fn union(&mut self, mut branches: Vec<Schema>, is_optional: bool) -> Schema {
        if branches.is_empty() || branches.iter().any(is_any) {
            return any_json();
        }
        let optional = is_optional || branches.iter().any(|branch| branch.optional);
        if branches.len() == 1 && (is_optional || !self.options.keeps_singleton_unions) {
            return Schema { optional, ..branches.remove(0) };
        }
        let is_general = self.options.generalizes_sum_types;
        let name = if is_general { format!("connect_union_{}", self.unions) } else { ONE_OF.to_owned() };
        self.unions += 1;
        let fields = branches.into_iter().enumerate().map(|(index, branch)| {
            let name =
                if is_general { format!("connect_union_field_{index}") } else { format!("{ONE_OF}.field.{index}") };
            Field { name, schema: Arc::new(branch.optional()) }
        });
        let parameters = Vec::from_iter(is_general.then(|| (GENERAL_UNION.to_owned(), name.clone())));
        Schema { optional, name: Some(name), parameters, ..Schema::new(Kind::Struct(fields.collect())) }
    }
}
