//! Finds the fields that `MaskField` and `ReplaceField` are meant to hide.
//!
//! Kafka looks only for a top-level field, and passes the record unchanged if there is none. Here such a name may also
//! be a path such as `customer.card`, or a column of a change event's rows. A near miss of a name stops the task.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidelog_config::Reader;
use tidelog_spi::{Field, Kind, Schema, Value};

use crate::fields::{fields, is, position};
use crate::near_miss::{Listed, NearMiss, NearMisses, walk};
use crate::path::Path;

/// The field names from the top of a value down to a nested field.
pub(crate) type Names = Vec<String>;

/// The fields of a change event that hold its rows.
const ROWS: [&str; 2] = ["before", "after"];

/// The fields that one setting lists.
#[derive(Debug)]
pub(crate) struct Hidden {
    setting: &'static str,
    /// Each name, with the paths that it stands for if there is no such field at the top: in the [`ROWS`], and alone.
    names: Vec<(String, [Names; 3])>,
    /// If there are any, the transform also removes all top-level fields other than these.
    included: BTreeSet<String>,
    near_misses: NearMisses,
    has_seen_record: bool,
    warning: Option<String>,
}

impl Hidden {
    pub(crate) fn new(setting: &'static str, names: &BTreeSet<String>, settings: &Reader<'_>) -> Self {
        let paths = |name: &String| {
            let path = Path::nested(name).map_or_else(|_| vec![name.clone()], Path::into_names);
            let in_row = |row: &str| std::iter::once(row.to_owned()).chain(path.iter().cloned()).collect::<Names>();
            let [before, after] = ROWS.map(in_row);
            (name.clone(), [before, after, path])
        };
        Self {
            setting,
            names: names.iter().map(paths).collect(),
            included: BTreeSet::new(),
            near_misses: NearMisses::new(setting, settings),
            has_seen_record: false,
            warning: None,
        }
    }

    pub(crate) fn with_included(self, included: BTreeSet<String>) -> Self {
        Self { included, ..self }
    }

    /// Returns the nested fields to hide in a struct or a map, each with the name that lists it.
    pub(crate) fn nested(&self, value: &Value) -> Vec<(&str, &Names)> {
        let mut found = Vec::new();
        if matches!(value, Value::Struct(..) | Value::Map(_)) {
            for (name, paths) in self.names.iter().filter(|(name, _)| !has_at_top(value, name)) {
                let candidates = paths[if is_change_event(value) { 0 } else { ROWS.len() }..].iter();
                found.extend(candidates.filter(|it| !it.is_empty() && has(value, it)).map(|it| (name.as_str(), it)));
            }
        }
        found
    }

    /// Fails if a field that the transform leaves in `value` is a near miss of a listed name.
    pub(crate) fn check(&mut self, value: &Value) -> Result<(), NearMiss> {
        if self.names.is_empty() || !matches!(value, Value::Struct(..) | Value::Map(_)) {
            return Ok(());
        }
        let is_first = !std::mem::replace(&mut self.has_seen_record, true);
        let nested = self.nested(value);
        let mut listed = Vec::new();
        for (name, [.., path]) in &self.names {
            let is_present = has_at_top(value, name) || nested.iter().any(|(found, _)| found == name);
            listed.push(Listed { name, path, is_present });
        }
        let has_rows = is_change_event(value);
        walk(value, &mut Vec::new(), &|path| {
            let is_hidden = match path {
                [name] if listed.iter().any(|it| it.name == *name) => true,
                [name] if !self.included.is_empty() && !self.included.contains(&**name) => true,
                _ => nested.iter().any(|(_, hidden)| path.iter().eq(hidden.iter())),
            };
            match path {
                _ if is_hidden => Ok(false),
                // The other fields of an event, such as `source.name`, are not the user's data.
                [field] if has_rows => Ok(ROWS.contains(&&**field)),
                _ => self.near_misses.check("field", &path[usize::from(has_rows)..], &listed).map(|()| true),
            }
        })?;
        if is_first && listed.iter().any(|it| !it.is_present) {
            let missing = listed.iter().filter(|it| !it.is_present).map(|it| format!("{:?}", it.name));
            self.warning = Some(format!(
                "{} lists {}, but the first record has no such field, so nothing was hidden for it",
                self.setting,
                Vec::from_iter(missing).join(" and ")
            ));
        }
        Ok(())
    }

    pub(crate) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}

fn is_change_event(value: &Value) -> bool {
    has_at_top(value, "op") && has_at_top(value, "after")
}

fn has_at_top(value: &Value, name: &str) -> bool {
    match value {
        Value::Struct(schema, _) => position(schema, name).is_some(),
        Value::Map(entries) => entries.iter().any(|(key, _)| is(key, name)),
        _ => false,
    }
}

/// Returns whether a value has a field at this path. For a struct, that depends only on its schema.
fn has(value: &Value, path: &[String]) -> bool {
    let [name, rest @ ..] = path else { return true };
    match value {
        Value::Struct(schema, _) => schema_has(schema, path),
        Value::Map(entries) => entries.iter().any(|(key, value)| is(key, name) && has(value, rest)),
        Value::Array(items) => items.iter().any(|item| has(item, path)),
        _ => false,
    }
}

fn schema_has(schema: &Schema, path: &[String]) -> bool {
    let [name, rest @ ..] = path else { return true };
    match &schema.kind {
        Kind::Array(items) => schema_has(items, path),
        _ => position(schema, name).is_some_and(|at| schema_has(&fields(schema)[at].schema, rest)),
    }
}

/// Calls `change` for each value at this path, with its schema. An array on the way stands for its elements.
pub(crate) fn change_at(
    value: &mut Value,
    schema: Option<&Schema>,
    path: &[String],
    change: &impl Fn(&Value, Option<&Schema>) -> Result<Value, String>,
) -> Result<(), String> {
    let [name, rest @ ..] = path else {
        *value = change(value, schema)?;
        return Ok(());
    };
    match value {
        Value::Struct(schema, values) => {
            let mut named = fields(schema).iter().zip(values).filter(|(field, _)| field.name == *name);
            named.try_for_each(|(field, value)| change_at(value, Some(&field.schema), rest, change))
        }
        Value::Map(entries) => {
            let mut named = entries.iter_mut().filter(|(key, _)| is(key, name));
            named.try_for_each(|(_, value)| change_at(value, None, rest, change))
        }
        Value::Array(items) => items.iter_mut().try_for_each(|item| change_at(item, None, path, change)),
        _ => Ok(()),
    }
}

/// Returns a schema without the field at this path.
pub(crate) fn schema_without(schema: &Arc<Schema>, path: &[String]) -> Arc<Schema> {
    let kind = match (&schema.kind, path) {
        (Kind::Array(items), _) => Kind::Array(schema_without(items, path)),
        (Kind::Struct(all), [name, rest @ ..]) => {
            let kept = all.iter().filter(|field| field.name != *name || !rest.is_empty());
            let inner = |field: &Field| match field.name == *name {
                true => Field { name: name.clone(), schema: schema_without(&field.schema, rest) },
                false => field.clone(),
            };
            Kind::Struct(kept.map(inner).collect())
        }
        _ => return Arc::clone(schema),
    };
    Arc::new(Schema { kind, default: None, ..(**schema).clone() })
}

/// Removes the fields that `output`, which comes from [`schema_without`], does not have.
pub(crate) fn narrow(value: &mut Value, output: &Arc<Schema>) {
    match (value, &output.kind) {
        (Value::Array(values), Kind::Array(items)) => values.iter_mut().for_each(|value| narrow(value, items)),
        (Value::Struct(schema, values), Kind::Struct(kept)) if !Arc::ptr_eq(schema, output) => {
            let take = |field: &Field| {
                let value = position(schema, &field.name).and_then(|at| values.get_mut(at));
                let mut value = value.map(std::mem::take).unwrap_or_default();
                narrow(&mut value, &field.schema);
                value
            };
            *values = kept.iter().map(take).collect();
            *schema = Arc::clone(output);
        }
        _ => {}
    }
}

/// Removes the entry at this path from a value without a schema.
pub(crate) fn remove_at(value: &mut Value, path: &[String]) {
    match (value, path) {
        (Value::Map(entries), [name]) => entries.retain(|(key, _)| !is(key, name)),
        (Value::Map(entries), [name, rest @ ..]) => {
            entries.iter_mut().filter(|(key, _)| is(key, name)).for_each(|(_, value)| remove_at(value, rest));
        }
        (Value::Array(items), _) => items.iter_mut().for_each(|item| remove_at(item, path)),
        _ => {}
    }
}
