//! Detects a key that a file sets twice. The parsers keep the last value, which would hide the mistake of declaring two
//! topics in one file.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Value as Json;
use tidelog_config::properties;

/// Returns the first key that has two different values in a properties or JSON file.
pub(super) fn first_conflict(text: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Nested {
        config: Entries,
    }

    let json = tidelog_text::json::strict(text);
    let Ok(Entries(outer)) = serde_json::from_str(&json) else {
        return conflict(properties::parse(text).into_iter().map(|(key, value)| (key, value.trim().to_owned())));
    };
    conflict(outer).or_else(|| conflict(serde_json::from_str::<Nested>(&json).ok()?.config.0))
}

fn conflict<V: PartialEq>(entries: impl IntoIterator<Item = (String, V)>) -> Option<String> {
    let mut seen = BTreeMap::new();
    for (key, value) in entries {
        if seen.get(&key).is_some_and(|earlier| *earlier != value) {
            return Some(key);
        }
        seen.insert(key, value);
    }
    None
}

/// The entries of a JSON object, including those with repeated names.
struct Entries(Vec<(String, Json)>);

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Entries {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_different_values_of_one_key_conflict() {
        for (text, expected) in [
            ("topic=a\ntopic=b", Some("topic")),
            ("topic=a \r\ntopic = a", None),
            (r#"{"topic": "a", "topic": "b"}"#, Some("topic")),
            (r#"{"name": "a", "config": {"file": "x", "file": "y",}}"#, Some("file")),
            (r#"{"name": "a", "config": {"name": "a"}}"#, None),
        ] {
            assert_eq!(first_conflict(text).as_deref(), expected, "{text}");
        }
    }
}
