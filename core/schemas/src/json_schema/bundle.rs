//! Rewrites a schema and its references as one document of draft 2020-12, with only the keywords that validate.
//!
//! The `jsonschema` crate follows the specifications, and Confluent's validators allow more: empty and repeating lists,
//! Java's patterns, and ids and references that are no URIs. The document has none of these.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Draft;
use serde_json::{Map, Value as Json, json};

use super::metered;
use super::model::BOUNDS;
use super::patterns::Patterns;
use super::resources::{Resources, Scope, Target, address, is_modern};
use crate::error::{SchemaError, excerpt, invalid};
use crate::limits::{Budget, CHECK_STEPS_MAX};

pub(super) const LOCATION: &str = "json-schema:///bundle";

/// The formats that Confluent's validator checks, from draft 4, 6 and 7 on. In later drafts, it checks none.
const FORMATS: [&[&str]; 3] = [
    &["date-time", "email", "hostname", "ipv4", "ipv6", "uri"],
    &["json-pointer", "uri-reference", "uri-template"],
    &["date", "time", "relative-json-pointer"],
];

/// Returns a document whose definition `0` is the schema.
pub(super) fn of(resources: &Resources<'_>, patterns: &mut Patterns) -> Result<Json, SchemaError> {
    let budget = Budget::new(4 * CHECK_STEPS_MAX);
    let mut bundler = Bundler { resources, patterns, budget, numbers: BTreeMap::new(), pending: Vec::new() };
    bundler.define(Place { json: resources.root, scope: resources.root_scope.clone(), outermost: None });
    let mut definitions = Map::new();
    while let Some((number, place)) = bundler.pending.pop() {
        definitions.insert(number.to_string(), bundler.schema(&place, place.json)?);
    }
    Ok(Json::Object(Map::from_iter([("$defs".to_owned(), definitions.into())])))
}

#[derive(Clone)]
struct Place<'a> {
    json: &'a Json,
    scope: Scope<'a>,
    /// The first resource with dynamic anchors on the way here.
    outermost: Option<Scope<'a>>,
}

struct Bundler<'r, 'a> {
    resources: &'r Resources<'a>,
    patterns: &'r mut Patterns,
    budget: Budget,
    /// The number of each definition, by the addresses of its subschema and of the outermost dynamic resource.
    numbers: BTreeMap<(usize, Option<usize>), usize>,
    pending: Vec<(usize, Place<'a>)>,
}

/// Returns the different strings in an array.
fn names(json: &Json) -> Json {
    let distinct: BTreeSet<&str> = json.as_array().into_iter().flatten().filter_map(Json::as_str).collect();
    distinct.into_iter().collect()
}

impl<'a> Bundler<'_, 'a> {
    /// Returns a reference to a subschema.
    fn define(&mut self, place: Place<'a>) -> Json {
        let key = (address(place.json), place.outermost.as_ref().map(|it| address(it.resource)));
        let next = self.numbers.len();
        let number = *self.numbers.entry(key).or_insert(next);
        if number == next {
            self.pending.push((number, place));
        }
        format!("#/$defs/{number}").into()
    }

    /// The JSON parser has limited the depth.
    fn schema(&mut self, parent: &Place<'a>, json: &'a Json) -> Result<Json, SchemaError> {
        let Json::Object(keywords) = json else { return Ok(json.as_bool().unwrap_or(true).into()) };
        let scope = self.resources.enter(&parent.scope, json);
        let is_dynamic = self.resources.dynamic.contains(&address(scope.resource));
        let outermost = parent.outermost.clone().or_else(|| is_dynamic.then(|| scope.clone()));
        let names_draft = scope.document.get("$schema").is_some();
        let draft = if names_draft { scope.draft } else { self.resources.root_scope.draft };
        let place = Place { json, scope, outermost };
        let is_only_reference = !is_modern(draft) && keywords.contains_key("$ref");
        let mut out = Map::new();
        for (key, value) in keywords.iter().filter(|(key, _)| !is_only_reference || *key == "$ref") {
            self.spend(8)?;
            match (key.as_str(), value) {
                ("type" | "enum" | "anyOf" | "oneOf", Json::Array(none)) if none.is_empty() => return Ok(false.into()),
                ("dependencies" | "dependentRequired" | "dependentSchemas", Json::Object(all)) => {
                    if key == "dependencies" || is_modern(draft) {
                        self.dependencies(&place, all, &mut out)?;
                    }
                }
                _ => match self.assertion(&place, draft, key, value)? {
                    Some((key, value)) => {
                        self.spend(metered::size(&value))?;
                        out.insert(key.to_owned(), value);
                    }
                    None => out.extend(self.applicator(&place, draft, key, value)?.map(|it| (it.0.to_owned(), it.1))),
                },
            }
        }
        Ok(out.into())
    }

    fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        if self.budget.spend(steps) { Ok(()) } else { Err(invalid("its references expand to too many subschemas")) }
    }

    /// Rewrites a keyword without subschemas.
    fn assertion(
        &mut self,
        place: &Place<'a>,
        draft: Draft,
        key: &'a str,
        value: &'a Json,
    ) -> Result<Option<(&'a str, Json)>, SchemaError> {
        let is_set = |flag: &str| place.json.get(flag) == Some(&Json::Bool(true));
        let formats = [Draft::Draft4, Draft::Draft6, Draft::Draft7].iter().position(|it| *it == draft);
        Ok(Some(match (key, value) {
            ("type" | "required", Json::Array(_)) => (key, names(value)),
            ("minimum", Json::Number(_)) if is_set("exclusiveMinimum") => ("exclusiveMinimum", value.clone()),
            ("maximum", Json::Number(_)) if is_set("exclusiveMaximum") => ("exclusiveMaximum", value.clone()),
            ("type", Json::String(_))
            | ("enum", Json::Array(_))
            | ("uniqueItems", Json::Bool(_))
            | ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum", Json::Number(_)) => {
                (key, value.clone())
            }
            ("const", _) if draft != Draft::Draft4 => (key, value.clone()),
            ("multipleOf", Json::Number(divisor)) => match divisor.as_f64().unwrap_or_default() {
                0.0 => return Err(invalid("\"multipleOf\" must not be 0")),
                negative @ ..0.0 => (key, (-negative).into()),
                _ => (key, value.clone()),
            },
            ("minContains" | "maxContains", _) if !is_modern(draft) => return Ok(None),
            (_, Json::Number(count)) if BOUNDS.iter().any(|bound| bound.0 == key) => {
                (key, (count.as_f64().unwrap_or_default() as u64).into())
            }
            ("pattern", Json::String(pattern)) => (key, self.patterns.get(pattern)?.into()),
            ("format", Json::String(name))
                if formats.is_some_and(|last| FORMATS[..=last].concat().contains(&&**name)) =>
            {
                (key, value.clone())
            }
            ("$ref", Json::String(reference)) => (key, self.reference(place, reference, false)?),
            // The definitions have no dynamic anchors, so this is a second static reference.
            ("$dynamicRef" | "$recursiveRef", Json::String(reference)) if is_modern(draft) => {
                ("$dynamicRef", self.reference(place, reference, true)?)
            }
            _ => return Ok(None),
        }))
    }

    /// Rewrites a keyword with subschemas.
    fn applicator(
        &mut self,
        place: &Place<'a>,
        draft: Draft,
        key: &'a str,
        value: &'a Json,
    ) -> Result<Option<(&'a str, Json)>, SchemaError> {
        let new_key = match key {
            "items" if value.is_array() => "prefixItems",
            "additionalItems" if place.json.get("items").is_some_and(|it| it.get(0).is_some()) => "items",
            "allOf" | "anyOf" | "oneOf" | "not" | "items" => key,
            "properties" | "patternProperties" | "additionalProperties" => key,
            "contains" | "propertyNames" if draft != Draft::Draft4 => key,
            "if" | "then" | "else" if !matches!(draft, Draft::Draft4 | Draft::Draft6) => key,
            "prefixItems" | "unevaluatedItems" | "unevaluatedProperties" if is_modern(draft) => key,
            _ => return Ok(None),
        };
        let is_list = matches!(new_key, "allOf" | "anyOf" | "oneOf" | "prefixItems");
        let rewritten = match (new_key, value) {
            (_, Json::Array(members)) if is_list && !members.is_empty() => {
                members.iter().map(|member| self.schema(place, member)).collect::<Result<_, _>>()?
            }
            ("properties" | "patternProperties", Json::Object(members)) => {
                let mut all = Map::new();
                for (name, member) in members.iter().filter(|(_, member)| !member.is_string()) {
                    self.spend(1 + name.len() / 32)?;
                    let mut name = if key == "properties" { name.clone() } else { self.patterns.get(name)? };
                    // Two patterns can have one translation.
                    while all.contains_key(&name) {
                        self.spend(1 + name.len() / 32)?;
                        name.push_str("(?:)");
                    }
                    all.insert(name, self.schema(place, member)?);
                }
                all.into()
            }
            _ if is_list || matches!(key, "properties" | "patternProperties") => return Ok(None),
            _ => self.schema(place, value)?,
        };
        Ok(Some((new_key, rewritten)))
    }

    fn dependencies(
        &mut self,
        place: &Place<'a>,
        all: &'a Map<String, Json>,
        out: &mut Map<String, Json>,
    ) -> Result<(), SchemaError> {
        for (name, dependent) in all {
            self.spend(name.len() / 32 + dependent.as_array().map_or(1, |_| metered::size(dependent)))?;
            let (key, value) = match dependent {
                Json::Array(_) => ("dependentRequired", names(dependent)),
                _ => ("dependentSchemas", self.schema(place, dependent)?),
            };
            out.entry(key).or_insert_with(|| json!({}))[name] = value;
        }
        Ok(())
    }

    fn reference(&mut self, from: &Place<'a>, reference: &str, is_dynamic: bool) -> Result<Json, SchemaError> {
        let fragment = reference.find('#').map_or("#", |at| &reference[at..]);
        let is_anchor = |target: &Target<'a>| match (target, &fragment[1..]) {
            (Target::Schema(json, _), "") => json.get("$recursiveAnchor") == Some(&Json::Bool(true)),
            (Target::Schema(json, _), name) => json.get("$dynamicAnchor").is_some_and(|it| it == name),
            (Target::Metaschema, _) => false,
        };
        let mut target = self.resources.find(reference, &from.scope);
        if is_dynamic && target.as_ref().is_some_and(is_anchor) {
            let outer = from.outermost.as_ref().and_then(|scope| self.resources.find(fragment, scope));
            target = outer.filter(is_anchor).or(target);
        }
        let outermost = from.outermost.clone();
        match target {
            Some(Target::Schema(json, scope)) => Ok(self.define(Place { json, scope, outermost })),
            Some(Target::Metaschema) => {
                self.spend(10_000)?;
                let (_, location) = reference.split_once("://").unwrap_or_default();
                let scheme = if location.contains("/draft/") { "https" } else { "http" };
                let uri = Json::from(format!("{scheme}://{location}"));
                let is_known = self.patterns.options().offline().build(&json!({ "$ref": uri })).is_ok();
                Ok(if is_known { uri } else { self.define(Place { json: &Json::Bool(true), ..from.clone() }) })
            }
            None => Err(invalid(format!("$ref {} has no target", excerpt(reference)))),
        }
    }
}
