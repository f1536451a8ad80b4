//! Reads JSON one level at a time, without copying strings or changing the digits of numbers.

use std::borrow::Cow;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use tidelog_sdk::{Json, Value};

/// A JSON value whose arrays and objects are still text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Item<'a> {
    Null,
    Boolean(bool),
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    Array(&'a str),
    Object(&'a str),
}

pub(super) type Members<'a> = Vec<(Cow<'a, str>, Item<'a>)>;

impl<'a> Item<'a> {
    /// Takes JSON that has no white space around it.
    pub(super) fn new(json: &'a str) -> Result<Self, String> {
        Ok(match json.as_bytes().first() {
            None | Some(b'n') => Self::Null,
            Some(first @ (b't' | b'f')) => Self::Boolean(*first == b't'),
            Some(b'"') => Self::Text(unquote(json)?),
            Some(b'[') => Self::Array(json),
            Some(b'{') => Self::Object(json),
            Some(_) => Self::Number(json.into()),
        })
    }

    pub(super) fn from_value(value: &'a Value) -> Result<Self, String> {
        match value {
            Value::Null => Ok(Self::Null),
            Value::Text(text) => Ok(Self::Text(text.into())),
            Value::Bytes(bytes) => Ok(Self::Text(BASE64_STANDARD.encode(bytes).into())),
            Value::RawJson(json) => Self::new(std::str::from_utf8(json).map_err(invalid)?.trim_ascii()),
            _ => Err("the record has an unsupported kind of value".to_owned()),
        }
    }

    /// Compares values without regard to what a converter changes: escapes, the form of numbers, and null members.
    pub(super) fn means_the_same(&self, other: &Item<'_>) -> bool {
        match (self, other) {
            _ if self == other => true,
            (Self::Array(own), Item::Array(other)) | (Self::Object(own), Item::Object(other)) => {
                let [own, other] = [*own, *other].map(|json| serde_json::from_str::<Json>(json).map(normalize).ok());
                own.is_some() && own == other
            }
            _ => false,
        }
    }

    /// Returns a string's content, and any other value as JSON.
    pub(super) fn to_text(&self) -> Cow<'a, str> {
        match self {
            Self::Null => "null".into(),
            Self::Boolean(value) => if *value { "true" } else { "false" }.into(),
            Self::Number(text) | Self::Text(text) => text.clone(),
            Self::Array(json) | Self::Object(json) => (*json).into(),
        }
    }
}

fn normalize(json: Json) -> Json {
    match json {
        Json::Array(elements) => elements.into_iter().map(normalize).collect(),
        Json::Object(members) => members
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (name, normalize(value)))
            .collect(),
        Json::Number(number) => number.as_f64().into(),
        other => other,
    }
}

fn invalid(error: impl fmt::Display) -> String {
    format!("invalid JSON: {error}")
}

fn unquote(json: &str) -> Result<Cow<'_, str>, String> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(text.into()),
        _ => serde_json::from_str(json).map(Cow::Owned).map_err(invalid),
    }
}

pub(super) fn is_valid(json: &str) -> bool {
    serde_json::from_str::<&RawValue>(json).is_ok()
}

pub(super) fn elements(array: &str) -> Result<Vec<Item<'_>>, String> {
    serde_json::from_str::<Vec<&RawValue>>(array)
        .map_err(invalid)?
        .into_iter()
        .map(|raw| Item::new(raw.get()))
        .collect()
}

pub(super) fn members(object: &str) -> Result<Members<'_>, String> {
    serde_json::Deserializer::from_str(object).deserialize_map(MembersVisitor).map_err(invalid)
}

pub(super) fn member<'m, 'a>(members: &'m Members<'a>, name: &str) -> Option<&'m Item<'a>> {
    members.iter().find(|(known, _)| known == name).map(|(_, item)| item)
}

#[derive(serde::Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct MembersVisitor;

impl<'a> Visitor<'a> for MembersVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::with_capacity(16);
        while let Some((Name(name), raw)) = map.next_entry::<_, &RawValue>()? {
            members.push((name, Item::new(raw.get()).map_err(A::Error::custom)?));
        }
        Ok(members)
    }
}
