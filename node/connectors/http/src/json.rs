//! Selects parts of a JSON text without building a tree, so that records keep their field order and their digits.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// A JSON pointer (RFC 6901). As in the Java connectors, `/` is the whole value.
#[derive(Default)]
pub(crate) struct Pointer(String);

impl Pointer {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match text {
            "" | "/" => Ok(Self::default()),
            _ if text.starts_with('/') => Ok(Self(text.to_owned())),
            _ => Err(format!("{text:?} is not a JSON pointer: it must start with /")),
        }
    }

    /// Returns the value, unless it is missing or null.
    pub(crate) fn find<'a>(&self, root: &'a RawValue) -> Option<&'a RawValue> {
        let child = |parent: &'a RawValue, name: &str| {
            let name = name.replace("~1", "/").replace("~0", "~");
            serde_json::Deserializer::from_str(parent.get()).deserialize_any(Child(&name)).ok()?
        };
        self.0.split('/').skip(1).try_fold(root, child).filter(|value| value.get() != "null")
    }

    /// Returns a string without its quotes, and any other value as JSON.
    pub(crate) fn text(&self, root: &RawValue) -> Option<String> {
        self.find(root).map(|value| serde_json::from_str(value.get()).unwrap_or_else(|_| compact(value)))
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "/" } else { &self.0 })
    }
}

/// Finds a field of an object, or an element of an array.
struct Child<'a>(&'a str);

impl<'de> Visitor<'de> for Child<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some((name, value)) = fields.next_entry::<String, _>()? {
            found = (name == self.0).then_some(value).or(found);
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let (wanted, mut index, mut found) = (self.0.parse::<usize>(), 0, None);
        while let Some(value) = elements.next_element()? {
            found = (wanted == Ok(index)).then_some(value).or(found);
            index += 1;
        }
        Ok(found)
    }
}

/// Returns the fields of an object. Any other value has none.
pub(crate) fn fields(value: &RawValue) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(value.get()).unwrap_or_default()
}

/// Removes the white space between tokens.
pub(crate) fn compact(value: &RawValue) -> String {
    let (mut text, mut in_string, mut is_escaped) = (value.get().to_owned(), false, false);
    text.retain(|character| {
        in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        in_string || !character.is_ascii_whitespace()
    });
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointer_keeps_order_digits_and_strings() {
        let root = serde_json::from_str(r#" {"a/b": [null, {"z": 1.10, "~": "\" \\" }]}"#).unwrap();
        let text = |pointer| Pointer::parse(pointer).unwrap().text(root);
        assert_eq!(text("/a~1b/1").unwrap(), r#"{"z":1.10,"~":"\" \\"}"#);
        assert_eq!(text("/a~1b/1/~0").unwrap(), "\" \\");
        assert_eq!(["/a~1b/0", "/a~1b/2", "/a~1b/1/z/y", "/c"].map(text), [None, None, None, None]);
    }
}
