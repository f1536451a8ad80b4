//! Finds the fields and headers that a transform would let through, although a listed name was probably meant for them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use tidelog_config::Reader;
use tidelog_config::near_miss::{is_near, is_variant};
use tidelog_spi::Value;
use tidelog_spi::definition::{Importance, Key, Type};

use crate::fields::fields;

pub(crate) const KEEP: Key = Key::new(
    "tidelog.keep",
    Type::List,
    Importance::Low,
    "The fields or headers that may pass although their names resemble one to hide.",
);

/// A field or header that stays in a record, although its name resembles one that a setting lists.
#[derive(Debug)]
pub(crate) struct NearMiss {
    setting: &'static str,
    listed: String,
    noun: &'static str,
    found: String,
}

impl fmt::Display for NearMiss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { setting, listed, noun, found } = self;
        if listed == found {
            return write!(f, "{setting} lists {listed:?}, which is the name of one {noun} and the path of another");
        }
        write!(f, "{setting} lists {listed:?}, which does not hide the {noun} {found:?}: ")?;
        write!(f, "add that to {setting}, or to {} if it may be written", KEEP.name)
    }
}

/// A name that a setting lists.
pub(crate) struct Listed<'a> {
    pub(crate) name: &'a str,
    pub(crate) path: &'a [String],
    /// Whether the record has it. A similar name beside it, such as `line2` beside `line1`, is then no typing error.
    pub(crate) is_present: bool,
}

impl Listed<'_> {
    fn resembles(&self, path: &[Cow<'_, str>]) -> bool {
        let matches = |path: &[Cow<'_, str>], is_match: fn(&str, &str) -> bool| {
            path.len() == self.path.len() && path.iter().zip(self.path).all(|(a, b)| is_match(a, b))
        };
        // `Flatten` turns `payer.card` into one name, such as `payer_card`.
        if matches(path, is_variant) || matches!(path, [name] if self.path.len() > 1 && is_variant(name, self.name)) {
            return true;
        }
        let end = &path[path.len().saturating_sub(self.path.len())..];
        !self.is_present && (matches(path, is_near) || matches(end, is_variant))
    }
}

/// The search for the near misses of one setting.
#[derive(Debug)]
pub(crate) struct NearMisses {
    setting: &'static str,
    kept: BTreeSet<String>,
}

impl NearMisses {
    pub(crate) fn new(setting: &'static str, settings: &Reader<'_>) -> Self {
        Self { setting, kept: settings.list(KEEP.name).into_iter().map(str::to_owned).collect() }
    }

    /// Fails if the field or header at `path` resembles a listed name, and the user has not accepted that.
    pub(crate) fn check(
        &self,
        noun: &'static str,
        path: &[Cow<'_, str>],
        listed: &[Listed<'_>],
    ) -> Result<(), NearMiss> {
        let Some(Listed { name, .. }) = listed.iter().find(|it| it.resembles(path)) else { return Ok(()) };
        let found = path.join(".");
        if self.kept.contains(&found) {
            return Ok(());
        }
        Err(NearMiss { setting: self.setting, listed: (*name).to_owned(), noun, found })
    }
}

type Visit<'a, 'f> = &'f dyn Fn(&[Cow<'a, str>]) -> Result<bool, NearMiss>;

/// Calls `visit` with the path of each field in `value`, and continues inside those for which it returns true.
pub(crate) fn walk<'a>(value: &'a Value, path: &mut Vec<Cow<'a, str>>, visit: Visit<'a, '_>) -> Result<(), NearMiss> {
    let mut enter = |name: Cow<'a, str>, value: &'a Value| -> Result<(), NearMiss> {
        path.push(name);
        if visit(path)? {
            walk(value, path, visit)?;
        }
        path.pop();
        Ok(())
    };
    match value {
        Value::Struct(schema, values) => {
            fields(schema).iter().zip(values).try_for_each(|(field, value)| enter(Cow::Borrowed(&field.name), value))
        }
        Value::Map(entries) => entries.iter().try_for_each(|(key, value)| match key {
            Value::String(key) => enter(key.to_str(), value),
            _ => Ok(()),
        }),
        Value::Array(items) => items.iter().try_for_each(|item| walk(item, path, visit)),
        _ => Ok(()),
    }
}
