//! Derives types from a JSON Schema, which only has constraints.
//!
//! Several subschemas can describe one part of a value: through `$ref`, through `allOf`, or because each declares the
//! same property. A [`Part`] has the properties of all of them, and those of their branches as conditional ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::metered;
use super::resources::{Resources, Scope, Target, address};
use crate::limits::{Budget, CHECK_DEPTH_MAX, CHECK_STEPS_MAX};
use crate::value::{Name, Value};

/// The position of a part in its [`Layout`].
pub type PartId = usize;

/// The types of a schema's values. The first is that of the whole value. They may be recursive.
#[derive(Debug)]
pub struct Layout {
    /// The types.
    pub parts: Vec<Part>,
}

/// The type of a part of a value.
#[derive(Debug)]
pub struct Part {
    /// The structure.
    pub form: Form,
    /// Whether the schema names `null` as a type.
    pub is_nullable: bool,
    /// An object with `title`, `description`, `default`, `enum` and Connect's keywords. A `const` is an `enum`.
    pub keywords: Value,
}

/// The structure of a [`Part`].
#[derive(Debug)]
pub enum Form {
    /// The schema names no type, or is too large to be followed.
    Any,
    /// An object whose properties the schema does not list.
    AnyObject,
    /// An array without one schema for its items, such as a tuple.
    AnyArray,
    /// `boolean`, `integer`, `number` or `string`.
    Scalar(&'static str),
    /// An array.
    Array(PartId),
    /// An object with only a type for all of its properties.
    Map(PartId),
    /// An object.
    Object(Object),
    /// A `oneOf`, or a list of types, without `null`.
    OneOf(Vec<PartId>),
    /// An `anyOf`, without `null`.
    AnyOf(Vec<PartId>),
    /// A property to which the branches of its object give different schemas.
    Either(Vec<PartId>),
}

/// An object with listed properties.
#[derive(Debug)]
pub struct Object {
    /// In the order of `connect.index`, and then of the text. The conditional ones are last.
    pub properties: Vec<Property>,
    /// The position of each property.
    pub positions: BTreeMap<Name, usize>,
    /// The type from `patternProperties`, `additionalProperties` and `unevaluatedProperties`.
    pub others: Option<PartId>,
}

/// A property of an [`Object`].
#[derive(Debug)]
pub struct Property {
    /// The name.
    pub name: Name,
    /// The type.
    pub part: PartId,
    /// Whether every value has it.
    pub is_required: bool,
    /// Whether only branches declare it, such as those of a `oneOf`.
    pub is_conditional: bool,
    /// Whether it has a `connect.index`, and so comes from a converter.
    pub is_indexed: bool,
}

const TYPES: [&str; 6] = ["boolean", "integer", "number", "string", "array", "object"];
/// The first three also apply to each type of a list.
const KEYWORDS: [&str; 9] = [
    "enum",
    "const",
    "connect.type",
    "title",
    "description",
    "default",
    "connect.version",
    "connect.parameters",
    "tidelog.unit",
];

/// `documents` pairs each document of `resources` with the original, which has the order and the digits.
pub(super) fn of<'a>(
    resources: &Resources<'a>,
    documents: impl Iterator<Item = (&'a Json, &'a Value)>,
    merges: bool,
) -> Layout {
    let mut originals = BTreeMap::new();
    documents.for_each(|(json, value)| pair(json, value, &mut originals));
    let budget = Budget::new(CHECK_STEPS_MAX);
    let mut builder = Builder { resources, originals, merges, budget, ids: BTreeMap::new(), sources: Vec::new() };
    builder.part_for(vec![Place { json: resources.root, scope: resources.root_scope.clone() }], Vec::new());
    let mut parts = Vec::new();
    while let Some(source) = builder.sources.get_mut(parts.len()).map(std::mem::take) {
        let part = if builder.budget.is_spent() { None } else { builder.part(&source) };
        parts.push(part.unwrap_or(Part { form: Form::Any, is_nullable: false, keywords: Value::Null }));
    }
    Layout { parts }
}

fn pair<'a>(json: &'a Json, value: &'a Value, originals: &mut BTreeMap<usize, &'a Value>) {
    match (json, value) {
        (Json::Object(members), Value::Object(fields)) => {
            originals.insert(address(json), value);
            fields.iter().for_each(|(name, field)| pair(&members[&**name], field, originals));
        }
        (Json::Array(members), Value::Array(items)) => {
            members.iter().zip(items).for_each(|(member, item)| pair(member, item, originals));
        }
        _ => {}
    }
}

/// A subschema.
#[derive(Clone)]
struct Place<'a> {
    json: &'a Json,
    scope: Scope<'a>,
}

impl Place<'_> {
    fn has(&self, keyword: &str) -> bool {
        self.json.get(keyword).is_some()
    }

    fn types(&self) -> impl Iterator<Item = &str> {
        let named = &self.json["type"];
        named.as_array().into_iter().flatten().chain([named]).filter_map(Json::as_str)
    }
}

/// The subschemas that a part is made from.
#[derive(Default)]
struct Source<'a> {
    /// Those that apply to all of its values.
    certain: Vec<Place<'a>>,
    /// Those that apply to some.
    possible: Vec<Place<'a>>,
    /// Selects one of a list of types.
    only: Option<&'static str>,
}

/// A [`Source`] with all subschemas that it includes, each after those that it includes itself.
#[derive(Default)]
struct Expanded<'a> {
    certain: Vec<Place<'a>>,
    possible: Vec<Place<'a>>,
    /// The certain ones that are not just a base of another, so that their title is that of an object.
    own: Vec<Place<'a>>,
    is_nullable: bool,
}

/// The addresses of a part's certain and possible declarations, and its type.
type SourceKey = (Vec<usize>, Vec<usize>, Option<&'static str>);

struct Builder<'r, 'a> {
    resources: &'r Resources<'a>,
    originals: BTreeMap<usize, &'a Value>,
    merges: bool,
    budget: Budget,
    ids: BTreeMap<SourceKey, PartId>,
    sources: Vec<Source<'a>>,
}

impl<'a> Builder<'_, 'a> {
    fn part_for(&mut self, certain: Vec<Place<'a>>, possible: Vec<Place<'a>>) -> PartId {
        let mut source = Source { certain: self.targets(certain), possible: self.targets(possible), only: None };
        if source.certain.is_empty() && source.possible.len() == 1 {
            std::mem::swap(&mut source.certain, &mut source.possible);
        }
        self.add(source)
    }

    /// Replaces each bare `$ref` with its target, so that a type has one part.
    fn targets(&self, places: Vec<Place<'a>>) -> Vec<Place<'a>> {
        let is_bare = |place: &Place<'a>| place.json.as_object().is_some_and(|it| it.len() == 1);
        let targets = places.into_iter().map(|it| if is_bare(&it) { self.target(&it).unwrap_or(it) } else { it });
        let mut seen = BTreeSet::new();
        targets.filter(|place| seen.insert(address(place.json))).collect()
    }

    fn add(&mut self, source: Source<'a>) -> PartId {
        self.budget.spend(8 + source.certain.len() + source.possible.len());
        let addresses = |places: &[Place<'a>]| places.iter().map(|place| address(place.json)).collect();
        let key = (addresses(&source.certain), addresses(&source.possible), source.only);
        let id = *self.ids.entry(key).or_insert(self.sources.len());
        if id == self.sources.len() {
            self.sources.push(source);
        }
        id
    }

    fn target(&self, place: &Place<'a>) -> Option<Place<'a>> {
        let reference =
            ["$ref", "$dynamicRef", "$recursiveRef"].iter().find_map(|key| place.json.get(key)?.as_str())?;
        let Target::Schema(json, scope) = self.resources.find(reference, &place.scope)? else { return None };
        Some(Place { json, scope })
    }

    fn child(&self, parent: &Place<'a>, json: &'a Json) -> Place<'a> {
        Place { json, scope: self.resources.enter(&parent.scope, json) }
    }

    /// Returns the subschemas under some keywords, each of which has one, a list of them, or one for each name.
    fn children(&self, parents: &[Place<'a>], keywords: &[&str]) -> Vec<Place<'a>> {
        let mut all = Vec::new();
        for (parent, keyword) in parents.iter().flat_map(|parent| keywords.iter().map(move |it| (parent, *it))) {
            let members = match (keyword, parent.json.get(keyword)) {
                ("patternProperties" | "dependentSchemas" | "dependencies", Some(Json::Object(named))) => {
                    named.values().collect()
                }
                (_, Some(Json::Array(listed))) => listed.iter().collect(),
                (_, single) => Vec::from_iter(single),
            };
            all.extend(members.into_iter().filter(|it| it.is_object()).map(|json| self.child(parent, json)));
        }
        all
    }

    /// Returns the branches of `oneOf` or `anyOf` other than `null`, and whether there is that one.
    fn choice(&self, place: &Place<'a>) -> Option<(Vec<Place<'a>>, bool)> {
        let listed = place.json.get("oneOf").or_else(|| place.json.get("anyOf"))?.as_array()?;
        let others: Vec<_> = listed.iter().filter(|it| it["type"] != "null").map(|it| self.child(place, it)).collect();
        let has_null = others.len() < listed.len();
        Some((others, has_null))
    }

    fn expand(&mut self, source: &Source<'a>) -> Option<Expanded<'a>> {
        let mut all = Expanded::default();
        let mut seen = BTreeSet::new();
        for place in &source.certain {
            self.include(place, true, 0, &mut seen, &mut all)?;
        }
        let mut possible = Vec::new();
        for place in self.branches(&all.certain).iter().chain(&source.possible) {
            self.include_possible(place, 0, &mut seen, &mut possible)?;
        }
        Some(Expanded { possible, ..all })
    }

    fn branches(&self, places: &[Place<'a>]) -> Vec<Place<'a>> {
        self.children(places, &["oneOf", "anyOf", "then", "else", "dependentSchemas", "dependencies"])
    }

    /// Charges a visit, and returns whether it is the first.
    fn visit(&mut self, place: &Place<'a>, depth: usize, seen: &mut BTreeSet<usize>) -> Option<bool> {
        let is_new = seen.insert(address(place.json));
        let width = |json: &Json| json.as_array().map_or(0, Vec::len) + json.as_object().map_or(0, |it| it.len());
        let members =
            place.json.as_object().into_iter().flatten().filter(|(key, _)| !matches!(&***key, "$defs" | "definitions"));
        let steps = if is_new { members.map(|(_, it)| 1 + width(it)).sum() } else { 0 };
        (depth <= CHECK_DEPTH_MAX && self.budget.spend(1 + steps)).then_some(is_new)
    }

    fn include(
        &mut self,
        place: &Place<'a>,
        is_own: bool,
        depth: usize,
        seen: &mut BTreeSet<usize>,
        all: &mut Expanded<'a>,
    ) -> Option<()> {
        if !self.visit(place, depth, seen)? {
            return Some(());
        }
        let mut same = Vec::from_iter(self.target(place));
        if let Some((only, true)) = self.choice(place).filter(|(others, _)| others.len() == 1) {
            all.is_nullable = true;
            same.extend(only);
        }
        for inner in same {
            self.include(&inner, is_own && !place.has("properties"), depth + 1, seen, all)?;
        }
        for base in self.children(std::slice::from_ref(place), &["allOf"]) {
            self.include(&base, false, depth + 1, seen, all)?;
        }
        all.is_nullable |= place.types().any(|name| name == "null");
        all.own.extend(is_own.then(|| place.clone()));
        all.certain.push(place.clone());
        Some(())
    }

    fn include_possible(
        &mut self,
        place: &Place<'a>,
        depth: usize,
        seen: &mut BTreeSet<usize>,
        all: &mut Vec<Place<'a>>,
    ) -> Option<()> {
        if !self.visit(place, depth, seen)? {
            return Some(());
        }
        let own = std::slice::from_ref(place);
        for base in self.target(place).into_iter().chain(self.children(own, &["allOf"])) {
            self.include_possible(&base, depth + 1, seen, all)?;
        }
        all.push(place.clone());
        self.branches(own).iter().try_for_each(|branch| self.include_possible(branch, depth + 1, seen, all))
    }

    /// Returns `None` if the budget is spent.
    fn part(&mut self, source: &Source<'a>) -> Option<Part> {
        if source.certain.is_empty() {
            let each = source.possible.iter().map(|place| self.part_for(vec![place.clone()], Vec::new()));
            return Some(Part { form: Form::Either(each.collect()), is_nullable: false, keywords: Value::Null });
        }
        let mut all = self.expand(source)?;
        let has = |keyword: &str| all.certain.iter().any(|place| place.has(keyword));
        let types = source.only.map_or_else(|| types_of(&all.certain), |only| vec![only]);
        let is_open = matches!(types[..], [] | ["object"]) && !has("properties") && source.only.is_none();
        let mut choices = all.certain.iter().filter_map(|place| Some((place, self.choice(place)?)));
        let choice = choices.find(|(_, (others, has_null))| others.len() > 1 || !has_null);
        let form = match (&types[..], choice) {
            (_, Some((place, (branches, has_null)))) if is_open => {
                all.is_nullable |= has_null;
                self.alternatives(place, branches, source, &all.certain)
            }
            (["object"], _) => self.object(&all),
            ([], _) if has("properties") => self.object(&all),
            (["array"], _) => self.array(&all),
            ([], _) if has("items") => self.array(&all),
            ([], _) => Form::Any,
            ([scalar], _) => Form::Scalar(scalar),
            (several, _) => {
                let Source { certain, possible, .. } = source;
                let only = |name| Source { certain: certain.clone(), possible: possible.clone(), only: Some(name) };
                Form::OneOf(several.iter().map(|name| self.add(only(name))).collect())
            }
        };
        let annotated = if matches!(form, Form::Object(_)) { &all.own } else { &all.certain };
        let keywords = self.keywords(annotated, if source.only.is_some() { &KEYWORDS[..3] } else { &KEYWORDS })?;
        Some(Part { form, is_nullable: all.is_nullable && source.only.is_none(), keywords })
    }

    /// The branches of the other keywords may add properties to each of the `branches` of `place`.
    fn alternatives(
        &mut self,
        place: &Place<'a>,
        branches: Vec<Place<'a>>,
        source: &Source<'a>,
        certain: &[Place<'a>],
    ) -> Form {
        let own: BTreeSet<usize> = branches.iter().map(|it| address(it.json)).collect();
        let included: BTreeSet<usize> = certain.iter().map(|it| address(it.json)).collect();
        let mut possible = [self.branches(certain), source.possible.clone()].concat();
        possible.retain(|it| !own.contains(&address(it.json)) && !included.contains(&address(it.json)));
        possible.retain(|it| self.merges && it.json["type"] != "null");
        if !self.budget.spend(branches.len() * possible.len()) {
            return Form::Any;
        }
        let parts = branches.into_iter().map(|branch| self.part_for(vec![branch], possible.clone())).collect();
        if place.has("oneOf") { Form::OneOf(parts) } else { Form::AnyOf(parts) }
    }

    /// The first title counts, and the last of any other keyword.
    fn keywords(&mut self, places: &[Place<'a>], wanted: &[&str]) -> Option<Value> {
        let mut found = BTreeMap::new();
        for (place, keyword) in places.iter().flat_map(|place| wanted.iter().map(move |it| (place, *it))) {
            let Some(json) = place.json.get(keyword) else { continue };
            self.budget.spend(metered::size(json)).then_some(())?;
            let value = self.originals.get(&address(place.json))?.get(keyword)?.clone();
            match keyword {
                "title" if found.contains_key(keyword) => None,
                "const" => found.insert("enum", Value::Array(vec![value])),
                _ => found.insert(keyword, value),
            };
        }
        Some(Value::Object(found.into_iter().map(|(keyword, value)| (keyword.into(), value)).collect()))
    }

    fn array(&mut self, all: &Expanded<'a>) -> Form {
        let is_tuple = all.certain.iter().any(|place| place.has("prefixItems") || place.json["items"].is_array());
        let items = self.children(&all.certain, &["items"]);
        if is_tuple || items.is_empty() {
            return Form::AnyArray;
        }
        let possible = if self.merges { self.children(&all.possible, &["items"]) } else { Vec::new() };
        Form::Array(self.part_for(items, possible))
    }

    fn object(&mut self, all: &Expanded<'a>) -> Form {
        let properties = self.properties(all);
        let additional = self.children(&all.certain, &["additionalProperties"]);
        let is_listed = properties.iter().any(|it| !it.is_conditional);
        if !is_listed && !additional.is_empty() {
            let patterns = self.children(&all.certain, &["patternProperties"]);
            return Form::Map(if patterns.is_empty() || !self.merges {
                self.part_for(additional, Vec::new())
            } else {
                self.part_for(Vec::new(), [patterns, additional].concat())
            });
        }
        // A converter writes an empty struct with one of these.
        let is_struct = |place: &Place<'a>| {
            let is_closed = place.json["additionalProperties"] == false && !place.has("patternProperties");
            is_closed || place.has("properties") || place.has("connect.index")
        };
        if !all.certain.iter().any(is_struct) {
            return Form::AnyObject;
        }
        let both = [&all.certain[..], &all.possible].concat();
        let mut others = self.children(&both, &["additionalProperties", "unevaluatedProperties"]);
        others.retain(|place| place.json.as_object().is_some_and(|it| !it.is_empty()));
        others.extend(self.children(&both, &["patternProperties"]));
        let others = (self.merges && !others.is_empty()).then(|| self.part_for(Vec::new(), others));
        let positions = properties.iter().enumerate().map(|(position, it)| (Name::clone(&it.name), position)).collect();
        Form::Object(Object { properties, positions, others })
    }

    fn properties(&mut self, all: &Expanded<'a>) -> Vec<Property> {
        let index = |place: &Place<'a>| place.json["connect.index"].as_u64();
        let mut certain = self.declarations(&all.certain);
        certain.sort_by_key(|(_, place)| index(place).unwrap_or(u64::MAX));
        let possible = self.declarations(&all.possible);
        let mut names = Vec::new();
        let mut sources: BTreeMap<&Name, Source<'a>> = BTreeMap::new();
        for (position, (name, place)) in certain.iter().chain(&possible).enumerate() {
            names.extend((!sources.contains_key(name)).then_some(*name));
            let source = sources.entry(name).or_default();
            let has_type = ["type", "properties", "$ref", "enum", "const", "oneOf", "anyOf", "allOf", "items"];
            if position >= certain.len() {
                source.possible.extend((self.merges || source.certain.is_empty()).then(|| place.clone()));
            } else if self.merges || source.certain.is_empty() {
                source.certain.push(place.clone());
            } else if has_type.iter().any(|keyword| place.has(keyword)) {
                source.certain = vec![place.clone()];
            }
        }
        let required = all.certain.iter().filter_map(|place| place.json["required"].as_array());
        let required: BTreeSet<&str> = required.flatten().filter_map(Json::as_str).collect();
        let properties = names.into_iter().map(|name| {
            let Source { certain, possible, .. } = sources.remove(name).unwrap_or_default();
            Property {
                name: Name::clone(name),
                is_required: required.contains(&**name) && !certain.is_empty(),
                is_conditional: certain.is_empty(),
                is_indexed: certain.iter().any(|place| index(place).is_some()),
                part: self.part_for(certain, possible),
            }
        });
        properties.collect()
    }

    /// Returns the members of `properties` in the order of the text.
    fn declarations(&self, places: &[Place<'a>]) -> Vec<(&'a Name, Place<'a>)> {
        let mut all = Vec::new();
        for place in places {
            let declared = &place.json["properties"];
            if let Some(Value::Object(fields)) = self.originals.get(&address(declared)) {
                let schemas = fields.iter().filter(|(_, field)| field.as_str().is_none());
                all.extend(schemas.map(|(name, _)| (name, self.child(place, &declared[&**name]))));
            }
        }
        all
    }
}

/// Returns the types besides `null` that all subschemas allow. Up to draft 7, a `type` beside a `$ref` has no effect,
/// so it counts only if there is no other.
fn types_of(places: &[Place<'_>]) -> Vec<&'static str> {
    let listed = |place: &Place<'_>| {
        let mut seen = BTreeSet::new();
        let known = place.types().filter_map(|name| TYPES.into_iter().find(|it| *it == name));
        known.filter(|name| seen.insert(*name)).collect::<Vec<_>>()
    };
    let mut lists = places.iter().filter(|place| !place.has("$ref")).map(listed).filter(|it| !it.is_empty());
    let Some(first) = lists.next() else {
        return places.iter().map(listed).find(|it| !it.is_empty()).unwrap_or_default();
    };
    lists.fold(first, |so_far, next| {
        let common = so_far.iter().filter_map(|name| match *name {
            name if next.contains(&name) => Some(name),
            "integer" | "number" if next.contains(&"integer") || next.contains(&"number") => Some("integer"),
            _ => None,
        });
        let mut common: Vec<_> = common.collect();
        common.dedup();
        if common.is_empty() { so_far } else { common }
    })
}
