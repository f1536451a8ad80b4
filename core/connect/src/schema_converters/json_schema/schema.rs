//! Derives the Connect schema for a JSON Schema.
//!
//! Two cases differ from Confluent's converter, which loses data or fails in them. A property that is not required is
//! optional, unless a converter has written it. A part whose shape the schema leaves open becomes a string with its
//! JSON.

use std::sync::Arc;

use tidelog_schemas::Value as Json;
use tidelog_schemas::json_schema::JsonSchema;
use tidelog_spi::mapping::{GENERAL_ENUM, GENERAL_UNION, MappingError, parameter, set_parameter};
use tidelog_spi::size::{Budget, VALUE_BYTES};
use tidelog_spi::{Field, Kind, Schema, Value};

use super::references::Node;
use super::values::{ANY_JSON, EMBEDDED, ENUM, NULL_SYMBOL, ONE_OF, from_json};
use crate::collections::SharedSort;
use crate::schema_converters::settings::JsonOptions;

/// Returns the Connect schema, or `None` if the whole value may have any shape. Charges the schema to `budget`.
pub(in crate::schema_converters) fn to_connect(
    model: &JsonSchema,
    options: JsonOptions,
    budget: &mut Budget,
) -> Result<Option<Arc<Schema>>, MappingError> {
    let mut mapper = Mapper { model, options, budget, enclosing: Vec::new(), unions: 0 };
    let schema = mapper.schema(Node::root(model.document()))?;
    Ok(parameter(&schema, EMBEDDED).is_none().then(|| Arc::new(schema)))
}

fn any_json() -> Schema {
    let parameters = vec![(EMBEDDED.to_owned(), "true".to_owned())];
    Schema { name: Some(ANY_JSON.to_owned()), parameters, ..Schema::new(Kind::String).optional() }
}

fn is_null(node: Node<'_>) -> bool {
    node.text("type") == Some("null")
}

/// Returns the subschemas that apply to only some values of `node`.
fn branches_of(node: Node<'_>) -> Vec<Node<'_>> {
    let mut all: Vec<_> = ["oneOf", "anyOf"].into_iter().filter_map(|keyword| node.list(keyword)).flatten().collect();
    all.extend(["then", "else"].into_iter().filter_map(|keyword| node.get(keyword)));
    for keyword in ["dependentSchemas", "dependencies"] {
        if let Some(Json::Object(dependents)) = node.json.get(keyword) {
            all.extend(dependents.iter().map(|(_, json)| node.child(json)));
        }
    }
    all
}

/// Returns a schema for a property that two branches declare.
fn either(first: &Schema, second: Schema) -> Schema {
    if first.kind == second.kind && first.name == second.name && first.parameters == second.parameters {
        return second;
    }
    let is_text = |schema: &Schema| schema.kind == Kind::String && parameter(schema, EMBEDDED).is_none();
    if is_text(first) && is_text(&second) { Schema::new(Kind::String).optional() } else { any_json() }
}

/// The properties of an object, and the names of those that it requires.
#[derive(Default)]
struct Properties<'a> {
    declared: Vec<(&'a str, Node<'a>)>,
    required: Vec<&'a str>,
    /// Those that only a branch declares, such as one of a `oneOf`.
    conditional: Vec<(&'a str, Node<'a>)>,
}

struct Mapper<'a> {
    model: &'a JsonSchema,
    options: JsonOptions,
    budget: &'a mut Budget,
    /// The subschemas that are being mapped.
    enclosing: Vec<&'a Json>,
    unions: usize,
}

impl<'a> Mapper<'a> {
    fn enter(&mut self, node: Node<'a>) -> Result<(), MappingError> {
        if self.enclosing.iter().any(|known| std::ptr::eq(*known, node.json)) {
            return Err(MappingError::recursive(node.text("title").unwrap_or("of this property")));
        }
        self.enclosing.push(node.json);
        self.budget.charge(VALUE_BYTES)?;
        // An optional value takes two levels.
        MappingError::check_depth(self.enclosing.len() / 2)
    }

    /// A reference that is not found names a metaschema.
    fn target(&self, node: Node<'a>) -> Option<Node<'a>> {
        node.follow(node.text("$ref")?, self.model)
    }

    fn schema(&mut self, node: Node<'a>) -> Result<Schema, MappingError> {
        self.enter(node)?;
        let mut schema = self.shape(node)?;
        self.enclosing.pop();
        if parameter(&schema, EMBEDDED).is_none() {
            schema.name = schema.name.or(node.text("title").map(str::to_owned));
        }
        schema.doc = node.text("description").map(str::to_owned).or(schema.doc);
        schema.version = node.json.get("connect.version").and_then(Json::as_integer).or(schema.version);
        if let Some(Json::Object(parameters)) = node.json.get("connect.parameters") {
            let texts = parameters.iter().filter_map(|(name, value)| Some((name, value.as_str()?)));
            texts.for_each(|(name, value)| set_parameter(&mut schema, name, value));
        }
        if let Some(json) = node.json.get("default") {
            // An invalid default is ignored.
            let default = from_json(json, Some(&Arc::new(schema.clone())), self.options, self.budget);
            schema.default = default.ok().filter(|default| *default != Value::Null);
        }
        self.budget.charge_schema(&schema)?;
        Ok(schema)
    }

    fn shape(&mut self, node: Node<'a>) -> Result<Schema, MappingError> {
        let has_properties = node.get("properties").is_some() || self.includes_properties_beside_branches(node)?;
        if let (Some(target), false) = (self.target(node), has_properties) {
            return self.schema(target);
        }
        let types: Vec<&str> = match node.list("type") {
            Some(listed) => listed.iter().filter_map(|name| name.json.as_str()).collect(),
            None => node.text("type").into_iter().collect(),
        };
        let others: Vec<&str> = types.iter().copied().filter(|name| *name != "null").collect();
        let is_open = matches!(others[..], [] | ["object"]) && !has_properties;
        let mut schema = match (&others[..], node.list("oneOf").or_else(|| node.list("anyOf")), node.list("allOf")) {
            (_, Some(branches), _) if is_open => {
                let schemas = branches.iter().filter(|it| !is_null(**it)).map(|branch| self.schema(*branch));
                let schemas = schemas.collect::<Result<Vec<_>, _>>()?;
                let is_optional = schemas.len() < branches.len();
                self.union(schemas, is_optional)
            }
            (_, _, Some(parts)) if is_open => self.all_of(node, &parts)?,
            ([], ..) if has_properties => self.object(node)?,
            ([], ..) if node.get("items").is_some() => self.typed(node, "array")?,
            ([], ..) => self.enumeration(node).unwrap_or_else(any_json),
            ([only], ..) => self.typed(node, only)?,
            (several, ..) => {
                let schemas = several.iter().map(|name| self.typed(node, name)).collect::<Result<_, _>>()?;
                self.union(schemas, false)
            }
        };
        schema.optional |= others.len() < types.len();
        Ok(schema)
    }

    /// Such a subschema is an object, and not a union or only the target of its reference.
    fn includes_properties_beside_branches(&mut self, node: Node<'a>) -> Result<bool, MappingError> {
        let includes_others = node.get("$ref").is_some() || node.get("allOf").is_some();
        Ok(includes_others && !branches_of(node).is_empty() && !self.properties(node)?.declared.is_empty())
    }

    fn typed(&mut self, node: Node<'a>, name: &str) -> Result<Schema, MappingError> {
        let kind = match (name, node.text("connect.type")) {
            ("boolean", _) => Kind::Boolean,
            ("integer" | "number", Some("int8")) => Kind::Int8,
            ("integer" | "number", Some("int16")) => Kind::Int16,
            ("integer" | "number", Some("int32")) => Kind::Int32,
            ("integer" | "number", Some("float32")) => Kind::Float32,
            ("number" | "string", Some("bytes")) => Kind::Bytes,
            ("integer", _) | ("number", Some("int64")) => Kind::Int64,
            ("number", _) => Kind::Float64,
            ("string", _) => return Ok(self.enumeration(node).unwrap_or(Schema::new(Kind::String))),
            ("array", connect_type) => {
                // The items of a tuple have different types.
                let items = node.get("items").filter(|it| matches!(it.json, Json::Object(_)));
                let Some(items) = items else { return Ok(any_json()) };
                if node.get("prefixItems").is_some() {
                    return Ok(any_json());
                }
                let entry = |part| items.get("properties")?.get(part);
                match (connect_type, entry("key"), entry("value")) {
                    (Some("map"), Some(key), Some(value)) => {
                        Kind::Map(Arc::new(self.schema(key)?), Arc::new(self.schema(value)?))
                    }
                    _ => Kind::Array(Arc::new(self.schema(items)?)),
                }
            }
            ("object", _) => return self.object(node),
            _ => return Ok(any_json()),
        };
        Ok(Schema::new(kind))
    }

    fn object(&mut self, node: Node<'a>) -> Result<Schema, MappingError> {
        let properties = self.properties(node)?;
        let others = node.get("additionalProperties");
        let is_closed =
            others.is_some_and(|it| *it.json == Json::Bool(false)) && node.get("patternProperties").is_none();
        // A converter writes an empty struct like this.
        let is_written = node.get("connect.index").is_some() || node.get("properties").is_some();
        match others {
            Some(values) if properties.declared.is_empty() && matches!(values.json, Json::Object(_)) => {
                Ok(Schema::new(Kind::Map(Arc::new(Schema::new(Kind::String)), Arc::new(self.schema(values)?))))
            }
            _ if properties.declared.is_empty() && !is_closed && !is_written => Ok(any_json()),
            _ => self.structure(properties),
        }
    }

    fn all_of(&mut self, node: Node<'a>, parts: &[Node<'a>]) -> Result<Schema, MappingError> {
        let properties = self.properties(node)?;
        if !properties.declared.is_empty() {
            return self.structure(properties);
        }
        for part in parts {
            let schema = self.schema(*part)?;
            if parameter(&schema, EMBEDDED).is_none() {
                return Ok(schema);
            }
        }
        Ok(any_json())
    }

    /// Returns the properties of the subschema that was entered last.
    fn properties(&mut self, node: Node<'a>) -> Result<Properties<'a>, MappingError> {
        let mut properties = Properties::default();
        self.collect(node, self.enclosing.len() - 1, &mut properties)?;
        Ok(properties)
    }

    /// Collects the properties of a part of the object that is at `start` in `enclosing`.
    fn include(&mut self, part: Node<'a>, start: usize, properties: &mut Properties<'a>) -> Result<(), MappingError> {
        // A branch often includes the base type that lists it.
        if self.enclosing[start..].iter().any(|known| std::ptr::eq(*known, part.json)) {
            return Ok(self.budget.charge(VALUE_BYTES)?);
        }
        self.enter(part)?;
        self.collect(part, start, properties)?;
        self.enclosing.pop();
        Ok(())
    }

    /// Adds the properties of a subschema, of those that it includes, and of its branches.
    fn collect(&mut self, node: Node<'a>, start: usize, properties: &mut Properties<'a>) -> Result<(), MappingError> {
        for included in self.target(node).into_iter().chain(node.list("allOf").unwrap_or_default()) {
            self.include(included, start, properties)?;
        }
        for branch in branches_of(node) {
            let mut own = Properties::default();
            self.include(branch, start, &mut own)?;
            properties.conditional.extend(own.declared.into_iter().chain(own.conditional));
        }
        if let Some(Json::Object(declared)) = node.json.get("properties") {
            self.budget.charge(declared.len() * VALUE_BYTES)?;
            properties.declared.extend(declared.iter().map(|(name, json)| (&**name, node.child(json))));
        }
        properties.required.extend(node.list("required").unwrap_or_default().iter().filter_map(|it| it.json.as_str()));
        Ok(())
    }

    fn structure(&mut self, properties: Properties<'a>) -> Result<Schema, MappingError> {
        let Properties { mut declared, required, conditional } = properties;
        let index = |node: Node<'_>| node.json.get("connect.index").and_then(Json::as_integer::<u64>);
        declared.shared_sort_by_key(|(_, node)| index(*node).unwrap_or(u64::MAX));
        let mut fields: Vec<Field> = Vec::new();
        for (name, node) in declared {
            let mut schema = self.schema(node).map_err(|error| error.within(name))?;
            let may_be_missing =
                self.options.has_optional_properties || (index(node).is_none() && schema.default.is_none());
            schema.optional |= may_be_missing && !required.contains(&name);
            self.budget.charge(name.len() + fields.len())?;
            let is_open = parameter(&schema, EMBEDDED).is_some();
            match fields.iter_mut().find(|known| known.name == name) {
                // Another part of an `allOf` may only add a constraint.
                Some(_) if is_open => {}
                Some(known) => known.schema = Arc::new(schema),
                None => fields.push(Field { name: name.to_owned(), schema: Arc::new(schema) }),
            }
        }
        let declared_count = fields.len();
        for (name, node) in conditional {
            self.budget.charge(name.len() + fields.len())?;
            let position = fields.iter().position(|known| known.name == name);
            if position.is_some_and(|position| position < declared_count) {
                continue;
            }
            // The default of one branch does not apply to the values of another.
            let schema = Schema { default: None, ..self.schema(node).map_err(|error| error.within(name))?.optional() };
            match position {
                Some(position) => fields[position].schema = Arc::new(either(&fields[position].schema, schema)),
                None => fields.push(Field { name: name.to_owned(), schema: Arc::new(schema) }),
            }
        }
        Ok(Schema::new(Kind::Struct(fields)))
    }

    /// Maps `enum` or `const`, if all values have one type.
    fn enumeration(&self, node: Node<'a>) -> Option<Schema> {
        let all = node.list("enum").or_else(|| Some(vec![node.get("const")?]))?;
        let values = || all.iter().map(|it| it.json).filter(|json| **json != Json::Null);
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
            for (index, symbol) in all.iter().map(|it| it.json.as_str().unwrap_or(NULL_SYMBOL)).enumerate() {
                let value = if is_general { index.to_string() } else { symbol.to_owned() };
                schema.parameters.push((format!("{marker}.{symbol}"), value));
            }
        }
        Some(schema)
    }

    fn union(&mut self, mut branches: Vec<Schema>, is_optional: bool) -> Schema {
        if branches.is_empty() || branches.iter().any(|branch| parameter(branch, EMBEDDED).is_some()) {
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
