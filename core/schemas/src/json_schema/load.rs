//! Builds the graph of a schema, and checks the types of the keywords that it reads.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Draft;
use serde_json::Value as Json;

use super::model::{Array, BOUNDS, Bounds, Criterion, Graph, Node, NodeId, Number, Object, Rest, Shape};
use super::resources::{ANY_DRAFT, Resources, Scope, Target, address, is_modern};
use crate::error::{SchemaError, excerpt, invalid};
use crate::limits::SCHEMA_DEPTH_MAX;

/// The keywords, besides the bounds, that constrain a type even if `type` does not list it. The last list of each
/// counts only from draft 2019-09.
const TYPE_KEYWORDS: [(&str, &[&str], &[&str]); 4] = [
    ("array", &["items", "additionalItems", "uniqueItems", "contains"], &["prefixItems", "unevaluatedItems"]),
    (
        "object",
        &["properties", "required", "dependencies", "patternProperties", "additionalProperties", "propertyNames"],
        &["dependentRequired", "dependentSchemas", "unevaluatedProperties"],
    ),
    ("number", &["multipleOf"], &[]),
    ("string", &["pattern", "format"], &[]),
];

/// Only a schema that `is_new` must also have valid annotations.
pub(super) fn graph(resources: &Resources<'_>, is_new: bool) -> Result<Graph, SchemaError> {
    let mut loader = Loader { resources, nodes: Vec::new(), ids: BTreeMap::new(), pending: Vec::new() };
    loader.node_for(resources.root, resources.root_scope.clone(), 0);
    while let Some((id, place)) = loader.pending.pop() {
        loader.nodes[id] = loader.load(&place)?;
        if is_new {
            place.validate_other_keywords()?;
        }
    }
    Ok(Graph(loader.nodes))
}

/// A subschema, and how far it is from the root or from the target of a `$ref`.
struct Place<'a> {
    json: &'a Json,
    scope: Scope<'a>,
    depth: usize,
}

impl<'a> Place<'a> {
    fn is_modern(&self) -> bool {
        is_modern(self.scope.draft)
    }

    fn get(&self, key: &str) -> Option<&'a Json> {
        self.json.get(key)
    }

    /// Returns a keyword that earlier drafts do not have.
    fn modern(&self, key: &str) -> Option<&'a Json> {
        if self.is_modern() { self.get(key) } else { None }
    }

    /// Returns a keyword after checking its type.
    fn read<T>(&self, key: &str, expected: &str, convert: fn(&'a Json) -> Option<T>) -> Result<Option<T>, SchemaError> {
        self.get(key).map(|value| convert(value).ok_or_else(|| wrong_type(key, expected, value))).transpose()
    }

    fn bounds(&self, type_name: &str) -> Result<Bounds, SchemaError> {
        let mut bounds = Bounds::new();
        for (key, ..) in BOUNDS.into_iter().filter(|bound| bound.1 == type_name) {
            let may_be_flag = self.scope.draft == ANY_DRAFT && self.get(key).is_some_and(Json::is_boolean);
            let is_flag = key.starts_with("exclusive") && (self.scope.draft == Draft::Draft4 || may_be_flag);
            if !is_flag && let Some(limit) = self.read(key, "a number", Json::as_f64)? {
                bounds.insert(key, limit);
            }
        }
        Ok(bounds)
    }

    /// Checks what Confluent's registry checks beyond the keywords of the graph.
    fn validate_other_keywords(&self) -> Result<(), SchemaError> {
        if self.get("$ref").is_some() && !self.is_modern() {
            return Ok(());
        }
        let id = (!self.is_modern()).then(|| self.scope.draft.id_keyword());
        for key in ["title", "description", "format"].into_iter().chain(id) {
            self.read(key, "a string", Json::as_str)?;
        }
        let flags: &[&str] = match self.scope.draft {
            Draft::Draft4 => &["exclusiveMinimum", "exclusiveMaximum"],
            Draft::Draft6 | ANY_DRAFT => &[],
            _ => &["readOnly", "writeOnly"],
        };
        for key in flags {
            self.read(key, "a boolean in this draft", Json::as_bool)?;
        }
        self.read("multipleOf", "a number other than 0", |json| json.as_f64().filter(|it| *it != 0.0)).map(drop)
    }
}

fn wrong_type(key: &str, expected: &str, value: &Json) -> SchemaError {
    invalid(format!("\"{}\" must be {expected}, but is {}", excerpt(key), excerpt(value)))
}

fn strings(json: &Json) -> Option<BTreeSet<String>> {
    json.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
}

/// Orders JSON values, and reads no more of them than the smaller has.
fn compare(a: &Json, b: &Json) -> Ordering {
    match (a, b) {
        (Json::Array(a), Json::Array(b)) => {
            let mut orders = a.iter().zip(b).map(|(a, b)| compare(a, b));
            orders.find(|it| it.is_ne()).unwrap_or(a.len().cmp(&b.len()))
        }
        (Json::Object(a), Json::Object(b)) => {
            let mut orders = a.iter().zip(b).map(|(a, b)| a.0.cmp(b.0).then_with(|| compare(a.1, b.1)));
            orders.find(|it| it.is_ne()).unwrap_or(a.len().cmp(&b.len()))
        }
        (Json::String(a), Json::String(b)) => a.cmp(b),
        _ => {
            let kind = |json: &Json| (json.is_array(), json.is_object(), json.is_string());
            kind(a).cmp(&kind(b)).then_with(|| a.to_string().cmp(&b.to_string()))
        }
    }
}

/// Returns the first of each group of equal members, in their order.
fn distinct(members: &[Json]) -> impl Iterator<Item = &Json> {
    let mut positions: Vec<usize> = (0..members.len()).collect();
    positions.sort_by(|a, b| compare(&members[*a], &members[*b]));
    positions.dedup_by(|a, b| compare(&members[*a], &members[*b]).is_eq());
    positions.sort_unstable();
    positions.into_iter().map(|position| &members[position])
}

struct Loader<'r, 'a> {
    resources: &'r Resources<'a>,
    nodes: Vec<Node>,
    /// The node of each subschema, by its address.
    ids: BTreeMap<usize, NodeId>,
    /// The nodes that are still empty. A queue keeps a long chain of references off the stack.
    pending: Vec<(NodeId, Place<'a>)>,
}

impl<'a> Loader<'_, 'a> {
    fn add(&mut self, shape: Shape) -> NodeId {
        self.nodes.push(Node { shape, ..Node::default() });
        self.nodes.len() - 1
    }

    fn node_for(&mut self, json: &'a Json, scope: Scope<'a>, depth: usize) -> NodeId {
        if let Some(id) = self.ids.get(&address(json)) {
            return *id;
        }
        let id = self.add(Shape::Any);
        self.ids.insert(address(json), id);
        self.pending.push((id, Place { json, scope, depth }));
        id
    }

    fn child(&mut self, parent: &Place<'a>, json: &'a Json) -> NodeId {
        self.node_for(json, self.resources.enter(&parent.scope, json), parent.depth + 1)
    }

    fn combine(&mut self, criterion: Criterion, parts: Vec<Shape>) -> Shape {
        Shape::Combined(criterion, parts.into_iter().map(|part| self.add(part)).collect())
    }

    fn load(&mut self, place: &Place<'a>) -> Result<Node, SchemaError> {
        let shape = match place.json {
            _ if place.depth > SCHEMA_DEPTH_MAX => return Err(SchemaError::TooDeep),
            Json::Bool(true) => Shape::Any,
            Json::Bool(false) => Shape::Never,
            Json::Object(_) => {
                let mut parts = self.parts(place)?;
                if parts.len() > 1 { self.combine(Criterion::All, parts) } else { parts.pop().unwrap_or_default() }
            }
            other => {
                return Err(invalid(format!("a schema must be an object or a boolean, but is {}", excerpt(other))));
            }
        };
        let is_bytes = place.get("connect.type").is_some_and(|name| name == "bytes");
        Ok(Node { shape, has_default: place.get("default").is_some(), is_bytes })
    }

    /// Returns the constraints of a schema, all of which a value must meet.
    fn parts(&mut self, place: &Place<'a>) -> Result<Vec<Shape>, SchemaError> {
        let mut parts = Vec::new();
        let dynamic = || place.modern("$dynamicRef").or_else(|| place.modern("$recursiveRef"))?.as_str();
        if let Some(reference) = place.read("$ref", "a string", Json::as_str)?.or_else(dynamic) {
            parts.push(self.reference(place, reference)?);
            if !place.is_modern() {
                return Ok(parts);
            }
        }
        let values = place.read("enum", "an array", Json::as_array)?;
        parts.extend(values.map(|values| Shape::Enum(values.iter().map(Json::to_string).collect())));
        for criterion in [Criterion::All, Criterion::Any, Criterion::One] {
            if let Some(members) = place.read(criterion.keyword(), "an array of schemas", Json::as_array)? {
                parts.push(Shape::Combined(criterion, distinct(members).map(|it| self.child(place, it)).collect()));
            }
        }
        parts.extend(place.get("not").map(|negated| Shape::Not(self.child(place, negated))));
        if place.scope.draft != Draft::Draft4 {
            parts.extend(place.get("const").map(|value| Shape::Const(value.to_string())));
        }
        self.add_types(place, &mut parts)?;
        if !matches!(place.scope.draft, Draft::Draft4 | Draft::Draft6) {
            let branches = ["if", "then", "else"].map(|key| place.get(key).map(|json| self.child(place, json)));
            let branches: Vec<NodeId> = branches.into_iter().flatten().collect();
            parts.extend((!branches.is_empty()).then_some(Shape::Conditional(branches)));
        }
        Ok(parts)
    }

    fn reference(&mut self, place: &Place<'a>, reference: &str) -> Result<Shape, SchemaError> {
        match self.resources.find(reference, &place.scope) {
            Some(Target::Schema(json, scope)) => Ok(Shape::Ref(self.node_for(json, scope, 0))),
            Some(Target::Metaschema) => Ok(Shape::Metaschema),
            None if reference.starts_with('#') => Err(invalid(format!("$ref {} has no target", excerpt(reference)))),
            None => Err(invalid(format!(
                "$ref {} is not among the references, and nothing is fetched: register it, and add a reference",
                excerpt(reference)
            ))),
        }
    }

    fn add_types(&mut self, place: &Place<'a>, parts: &mut Vec<Shape>) -> Result<(), SchemaError> {
        let mut listed = BTreeSet::new();
        match place.get("type") {
            None => {}
            Some(Json::String(name)) => {
                parts.push(self.of_type(place, name)?);
                listed.insert(name.clone());
            }
            Some(other) => {
                listed = strings(other).ok_or_else(|| wrong_type("type", "a string or an array of strings", other))?;
                let choices = listed.iter().map(|name| self.of_type(place, name)).collect::<Result<_, _>>()?;
                parts.push(self.combine(Criterion::Any, choices));
            }
        }
        for (name, keywords, modern) in TYPE_KEYWORDS {
            let bounds = BOUNDS.iter().filter(|bound| bound.1 == name).map(|bound| bound.0);
            let is_constrained = keywords.iter().copied().chain(bounds).any(|key| place.get(key).is_some())
                || modern.iter().any(|key| place.modern(key).is_some());
            let is_listed = listed.contains(name) || name == "number" && listed.contains("integer");
            if is_constrained && !is_listed {
                parts.push(self.of_type(place, name)?);
            }
        }
        Ok(())
    }

    fn of_type(&mut self, place: &Place<'a>, name: &str) -> Result<Shape, SchemaError> {
        Ok(match name {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "string" => {
                Shape::String(place.bounds(name)?, place.read("pattern", "a string", Json::as_str)?.map(str::to_owned))
            }
            "number" | "integer" => Shape::Number(Box::new(Number {
                is_integer: name == "integer",
                multiple_of: place.read("multipleOf", "a number", Json::as_f64)?,
                bounds: place.bounds("number")?,
            })),
            "object" => Shape::Object(Box::new(self.object(place)?)),
            "array" => Shape::Array(Box::new(self.array(place)?)),
            _ => {
                let known = "null, boolean, string, number, integer, object or array";
                return Err(invalid(format!("the type \"{}\" does not exist: use {known}", excerpt(name))));
            }
        })
    }

    fn rest(&mut self, place: &Place<'a>, json: Option<&'a Json>) -> Rest {
        match json {
            None | Some(Json::Bool(true)) => Rest::Allowed,
            Some(Json::Bool(false)) => Rest::Forbidden,
            Some(schema) => Rest::Matching(self.child(place, schema)),
        }
    }

    fn unevaluated(&mut self, place: &Place<'a>, key: &str) -> Rest {
        self.rest(place, place.modern(key).filter(|json| !json.as_object().is_some_and(|fields| fields.is_empty())))
    }

    fn named(&mut self, place: &Place<'a>, key: &str) -> Result<BTreeMap<String, NodeId>, SchemaError> {
        let fields = place.read(key, "an object", Json::as_object)?.into_iter().flatten();
        // Generators give the list of properties an id too.
        let fields = fields.filter(|(name, json)| *name != place.scope.draft.id_keyword() || !json.is_string());
        Ok(fields.map(|(name, schema)| (name.clone(), self.child(place, schema))).collect())
    }

    fn object(&mut self, place: &Place<'a>) -> Result<Object, SchemaError> {
        let mut dependent_names = BTreeMap::new();
        let mut dependent_schemas = BTreeMap::new();
        let keys = ["dependencies", "dependentRequired", "dependentSchemas"];
        for key in keys.into_iter().take(if place.is_modern() { 3 } else { 1 }) {
            for (name, json) in place.read(key, "an object", Json::as_object)?.into_iter().flatten() {
                match strings(json) {
                    Some(names) if names.is_empty() => {}
                    Some(names) => _ = dependent_names.insert(name.clone(), names),
                    None => _ = dependent_schemas.insert(name.clone(), self.child(place, json)),
                }
            }
        }
        self.rest(place, place.get("propertyNames"));
        Ok(Object {
            properties: self.named(place, "properties")?,
            patterns: self.named(place, "patternProperties")?,
            required: place.read("required", "an array of strings", strings)?.unwrap_or_default(),
            additional: self.rest(place, place.get("additionalProperties")),
            unevaluated: self.unevaluated(place, "unevaluatedProperties"),
            dependent_names,
            dependent_schemas,
            bounds: place.bounds("object")?,
        })
    }

    fn array(&mut self, place: &Place<'a>) -> Result<Array, SchemaError> {
        let (items, tuple, additional) = match (place.modern("prefixItems"), place.get("items")) {
            (Some(Json::Array(tuple)), rest) => (None, &tuple[..], rest),
            (Some(other), _) => return Err(wrong_type("prefixItems", "an array of schemas", other)),
            (None, Some(Json::Array(tuple))) => (None, &tuple[..], place.get("additionalItems")),
            (None, items) => (items, &[][..], place.get("additionalItems")),
        };
        let mut bounds = place.bounds("array")?;
        if place.modern("contains").is_some() {
            bounds.entry("minContains").or_insert(1.0);
        }
        self.rest(place, place.get("contains"));
        Ok(Array {
            items: items.map(|items| self.child(place, items)),
            tuple: tuple.iter().map(|item| self.child(place, item)).collect(),
            additional: self.rest(place, additional),
            unevaluated: self.unevaluated(place, "unevaluatedItems"),
            is_unique: place.read("uniqueItems", "a boolean", Json::as_bool)?.unwrap_or(false),
            bounds,
        })
    }
}
