//! Paths to nested fields (KIP-821).

use tidelog_spi::{Field, Schema, Value};

use crate::fields::{fields, is, no_fields, position, read};

/// A sequence of field names, outermost first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Path(Vec<String>);

impl Path {
    /// Creates a V1 path: a single field whose name is taken literally.
    pub(crate) fn name(name: &str) -> Self {
        Self(vec![name.to_owned()])
    }

    /// Parses a V2 path of dot-separated names. A name that contains dots is enclosed in backticks. It ends at a
    /// backtick that is followed by a dot or the end of the path, unless that backtick is escaped with a backslash.
    ///
    /// # Errors
    ///
    /// Fails if a backtick is not closed.
    pub(crate) fn nested(text: &str) -> Result<Self, String> {
        let mut names = Vec::new();
        let mut rest = if text.is_empty() { None } else { Some(text) };
        while let Some(text) = rest {
            let Some(quoted) = text.strip_prefix('`') else {
                let (name, after) = text.split_once('.').map_or((text, None), |(name, after)| (name, Some(after)));
                names.push(name.to_owned());
                rest = after;
                continue;
            };
            let mut name = String::new();
            let mut from = 0;
            let end = loop {
                let at =
                    quoted[from..].find('`').ok_or("has an unclosed backtick: close it before a dot or at the end")?
                        + from;
                let after = &quoted[at + 1..];
                if !after.is_empty() && !after.starts_with('.') {
                    name.push_str(&quoted[from..=at]);
                } else if let Some(escaped) = quoted[from..at].strip_suffix('\\') {
                    name.push_str(escaped);
                    name.push('`');
                } else {
                    name.push_str(&quoted[from..at]);
                    break at + 1;
                }
                from = at + 1;
            };
            names.push(name);
            rest = quoted[end..].strip_prefix('.');
        }
        Ok(Self(names))
    }

    pub(crate) fn into_names(self) -> Vec<String> {
        self.0
    }

    /// Returns the field of `schema` at this path, if it exists.
    pub(crate) fn field<'a>(&self, schema: &'a Schema) -> Option<&'a Field> {
        let mut field: Option<&Field> = None;
        for name in &self.0 {
            let schema = field.map_or(schema, |field| &*field.schema);
            field = Some(&fields(schema)[position(schema, name)?]);
        }
        field
    }

    /// Returns the value at this path, or null if a field along the path is missing.
    ///
    /// # Errors
    ///
    /// Fails if the path is empty or passes through a value that has no fields.
    pub(crate) fn take(&self, mut value: Value, defaults: bool) -> Result<Value, String> {
        if self.0.is_empty() {
            return Err("the field path is empty: specify a field".to_owned());
        }
        for name in &self.0 {
            value = match value {
                Value::Null => return Ok(Value::Null),
                Value::Map(mut entries) => {
                    let at = entries.iter().rposition(|(key, _)| is(key, name));
                    at.map_or(Value::Null, |at| entries.swap_remove(at).1)
                }
                Value::Struct(schema, mut values) => match position(&schema, name) {
                    Some(at) if at < values.len() => read(&fields(&schema)[at], values.swap_remove(at), defaults),
                    _ => Value::Null,
                },
                other => return Err(no_fields(&other)),
            };
        }
        Ok(value)
    }
}
