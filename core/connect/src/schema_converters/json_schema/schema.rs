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

/// The properties of an object, and the names of those that it requires.
#[derive(Default)]
struct Properties<'a> {
    declared: Vec<(&'a str, Node<'a>)>,
    required: Vec<&'a str>,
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
        let has_properties = node.get("properties").is_some();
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
                let Some(items) = items.filter(|_| node.get("prefixItems").is_none()) else { return Ok(any_json()) };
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
        let mut properties = Properties::default();
        self.collect(node, &mut properties)?;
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
        let mut properties = Properties::default();
        self.collect(node, &mut properties)?;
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

    /// Adds the properties of a subschema, and of those that it includes.
    fn collect(&mut self, node: Node<'a>, properties: &mut Properties<'a>) -> Result<(), MappingError> {
        for included in self.target(node).into_iter().chain(node.list("allOf").unwrap_or_default()) {
            self.enter(included)?;
            self.collect(included, properties)?;
            self.enclosing.pop();
        }
        if let Some(Json::Object(declared)) = node.json.get("properties") {
            self.budget.charge(declared.len() * VALUE_BYTES)?;
            properties.declared.extend(declared.iter().map(|(name, json)| (&**name, node.child(json))));
        }
        properties.required.extend(node.list("required").unwrap_or_default().iter().filter_map(|it| it.json.as_str()));
        Ok(())
    }

    fn structure(&mut self, Properties { mut declared, required }: Properties<'a>) -> Result<Schema, MappingError> {
        let index = |node: Node<'_>| node.json.get("connect.index").and_then(Json::as_integer::<u64>);
        declared.sort_by_key(|(_, node)| index(*node).unwrap_or(u64::MAX));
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
