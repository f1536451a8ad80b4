//! The metadata and the rules of a schema. Clients interpret them; the registry stores them as a part of its identity.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};

/// The property in which Confluent's registry records a version that the client has chosen.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Metadata {
    tags: BTreeMap<String, BTreeSet<String>>,
    pub(crate) properties: BTreeMap<String, String>,
    sensitive: BTreeSet<String>,
}

impl Metadata {
    /// Returns `None` if the JSON does not have the form of metadata.
    pub(crate) fn parse(json: &Json) -> Option<Self> {
        let members = json.as_object()?;
        let member = |name: &str, empty: Json| members.get(name).filter(|it| !it.is_null()).cloned().unwrap_or(empty);
        let text = |(name, value): (&String, &Json)| {
            (name.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        };
        Some(Self {
            tags: serde_json::from_value(member("tags", Map::new().into())).ok()?,
            properties: member("properties", Map::new().into()).as_object()?.iter().map(text).collect(),
            sensitive: serde_json::from_value(member("sensitive", Json::Array(Vec::new()))).ok()?,
        })
    }

    pub(crate) fn to_json(&self) -> Json {
        let members = [
            ("tags", self.tags.is_empty(), serde_json::json!(self.tags)),
            ("properties", self.properties.is_empty(), serde_json::json!(self.properties)),
            ("sensitive", self.sensitive.is_empty(), serde_json::json!(self.sensitive)),
        ];
        members.into_iter().filter(|(_, is_empty, _)| !is_empty).map(|(name, _, json)| (name, json)).collect()
    }

    pub(crate) fn overlay(mut self, other: Self) -> Self {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.extend(other.sensitive);
        self
    }

    /// Returns whether a request with this metadata means a schema with the `stored` one.
    pub(crate) fn matches(&self, stored: Option<&Self>) -> bool {
        let mut stored = stored.cloned().unwrap_or_default();
        if !self.properties.contains_key(VERSION_PROPERTY) {
            stored.properties.remove(VERSION_PROPERTY);
        }
        *self == stored
    }
}

/// Returns whether a rule set has any rule. Some clients send one with only empty lists.
pub(crate) fn has_rules(rule_set: &Json) -> bool {
    let mut lists = rule_set.as_object().into_iter().flat_map(Map::values);
    lists.any(|rules| rules.as_array().is_some_and(|rules| !rules.is_empty()))
}

const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];

/// Adds the rules of `later`, which replace those with the same name.
pub(crate) fn merge_rules(mut earlier: Json, later: Json) -> Json {
    for (name, value) in later.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        match (&mut earlier[name], value) {
            (Json::Array(rules), Json::Array(new)) => {
                rules.retain(|rule| new.iter().all(|it| it["name"] != rule["name"]));
                rules.extend_from_slice(new);
            }
            (own, _) => own.clone_from(value),
        }
    }
    earlier
}

/// Returns whether a rule set has a rule with this type, such as `ENCRYPT`.
pub(crate) fn has_rule_of_type(rule_set: &Json, name: &str) -> bool {
    RULE_LISTS.iter().filter_map(|list| rule_set[list].as_array()).flatten().any(|rule| rule["type"] == name)
}

/// Returns the bytes that Confluent's registry adds to the hash of a schema.
pub(crate) fn hashed(metadata: Option<&Metadata>, rule_set: Option<&Json>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(metadata) = metadata {
        bytes.push(1);
        let tags = metadata.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = metadata.properties.iter().flat_map(|(name, value)| [name, value]);
        tags.chain(properties).chain(&metadata.sensitive).for_each(|text| bytes.extend(text.as_bytes()));
    }
    if let Some(rule_set) = rule_set {
        bytes.push(1);
        let lists = RULE_LISTS.map(|name| rule_set[name].as_array());
        for rule in lists.into_iter().flatten().flatten() {
            let keys = ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure"];
            keys.into_iter().chain(["disabled"]).for_each(|key| append(&rule[key], &mut bytes));
        }
        append(&rule_set["enableAt"], &mut bytes);
    }
    bytes
}

fn append(json: &Json, bytes: &mut Vec<u8>) {
    match json {
        Json::Bool(true) => bytes.push(1),
        Json::String(text) => bytes.extend(text.as_bytes()),
        Json::Array(items) => items.iter().for_each(|item| append(item, bytes)),
        Json::Object(members) => {
            for (name, value) in members {
                bytes.extend(name.as_bytes());
                append(value, bytes);
            }
        }
        _ => {}
    }
}
