//! The `DropHeaders`, `InsertHeader` and `HeaderFrom` transforms (KIP-145).

use std::sync::Arc;

use bytes::Bytes;
use tidelog_config::Reader;
use tidelog_spi::definition::{Importance, Key, Type};
use tidelog_spi::size::Budget;
use tidelog_spi::{Datum, Schema, Value, header};

use crate::fields::{Fields, SchemaCache, fields, get, is, map, position, put, read, structure, with_fields};
use crate::near_miss::{KEEP, Listed, NearMiss, NearMisses};
use crate::settings::{DEFAULTS, all_items, non_empty};
use crate::{Record, Side, Transform};

/// The settings of `DropHeaders`.
pub(crate) const DROP_KEYS: &[Key] =
    &[Key::new("headers", Type::List, Importance::High, "The names of the headers to remove.").required(), KEEP];

/// The settings of `InsertHeader`.
pub(crate) const INSERT_KEYS: &[Key] = &[
    Key::new("header", Type::String, Importance::High, "The name of the header.").required(),
    Key::new(
        "value.literal",
        Type::String,
        Importance::High,
        "The value of the header. Its type is inferred from the text.",
    )
    .required(),
];

/// The settings of `HeaderFrom`.
pub(crate) const FROM_KEYS: &[Key] = &[
    Key::new("fields", Type::List, Importance::High, "The fields to copy or move to headers.").required(),
    Key::new("headers", Type::List, Importance::High, "The header names, in the same order as the fields.").required(),
    Key::new(
        "operation",
        Type::String,
        Importance::High,
        "Whether to remove the fields from the record (move) or keep them (copy).",
    )
    .required(),
    DEFAULTS,
];

pub(crate) fn drop_headers(settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    let names = non_empty(settings, "headers");
    Some(Box::new(DropHeaders { names, near_misses: NearMisses::new("headers", settings) }))
}

#[derive(Debug)]
struct DropHeaders {
    names: Vec<String>,
    near_misses: NearMisses,
}

impl Transform for DropHeaders {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        record.headers.retain(|(name, _)| !self.names.contains(name));
        Ok(Some(record))
    }

    fn check(&mut self, record: &Record) -> Result<(), NearMiss> {
        let mut listed = Vec::new();
        for name in &self.names {
            let is_present = record.headers.iter().any(|(header, _)| header == name);
            listed.push(Listed { name, path: std::slice::from_ref(name), is_present });
        }
        let mut others = record.headers.iter().filter(|(name, _)| !self.names.contains(name));
        others.try_for_each(|(name, _)| self.near_misses.check("header", &[name.into()], &listed))
    }

    fn hides_data(&mut self) -> bool {
        true
    }
}

pub(crate) fn insert_header(settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    let (name, text) = (settings.required("header"), settings.required("value.literal"));
    let value = header::read(Some(&Bytes::copy_from_slice(text.as_bytes())));
    Some(Box::new(InsertHeader { header: (name.to_owned(), value) }))
}

#[derive(Debug)]
struct InsertHeader {
    header: (String, Datum),
}

impl Transform for InsertHeader {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        record.headers.push(self.header.clone());
        Ok(Some(record))
    }
}

pub(crate) fn header_from(settings: &Reader<'_>, side: Side) -> Option<Box<dyn Transform>> {
    settings.required("fields");
    settings.required("headers");
    let (fields, headers) = (all_items(settings, "fields"), all_items(settings, "headers"));
    if (fields.is_empty() || fields.len() != headers.len()) && settings.is_valid(&["headers"]) {
        let why = format!(
            "lists {} fields for {} headers: both lists must be non-empty and of equal length",
            fields.len(),
            headers.len()
        );
        settings.reject("fields", &why);
    }
    let moves = settings.case_sensitive_choice("operation", &[("move", true), ("copy", false)])?;
    let names = fields.into_iter().zip(headers).collect();
    Some(Box::new(HeaderFrom {
        side,
        names,
        moves,
        defaults: settings.flag_or(DEFAULTS.name, false),
        cache: SchemaCache::default(),
    }))
}

#[derive(Debug)]
struct HeaderFrom {
    side: Side,
    /// Pairs of a field name and a header name.
    names: Vec<(String, String)>,
    moves: bool,
    defaults: bool,
    /// The schema of the remaining fields, and their indices in the input.
    cache: SchemaCache<(Arc<Schema>, Vec<usize>)>,
}

impl Transform for HeaderFrom {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        let datum = std::mem::take(record.side(self.side));
        // Many headers may copy the same field.
        let mut budget = Budget::record();
        *record.side(self.side) = match Fields::of(datum)? {
            Fields::Map(mut entries) => {
                for (field, header) in &self.names {
                    let value = get(&entries, field).cloned().unwrap_or_default();
                    budget.charge_value(&value, None)?;
                    record.headers.push((header.clone(), Datum { schema: None, value }));
                }
                if self.moves {
                    entries.retain(|(key, _)| !self.names.iter().any(|(field, _)| is(key, field)));
                }
                map(entries)
            }
            Fields::Struct(schema, mut values) => {
                let read = |at: usize, value: Value| read(&fields(&schema)[at], value, self.defaults);
                for (field, header) in &self.names {
                    let at = position(&schema, field);
                    let at =
                        at.ok_or_else(|| format!("field {field:?} does not exist: correct the \"fields\" setting"))?;
                    let field = &fields(&schema)[at];
                    let value = put(field, read(at, values[at].clone()))?;
                    budget.charge_value(&value, Some(&field.schema))?;
                    record.headers.push((header.clone(), Datum { schema: Some(Arc::clone(&field.schema)), value }));
                }
                if self.moves {
                    let (output, indices) = self.cache.of(&schema, |schema| remaining(schema, &self.names))?;
                    let value = |(nth, at): (usize, &usize)| {
                        put(&fields(output)[nth], read(*at, std::mem::take(&mut values[*at])))
                    };
                    structure(Arc::clone(output), indices.iter().enumerate().map(value).collect::<Result<_, _>>()?)
                } else {
                    structure(schema, values)
                }
            }
        };
        Ok(Some(record))
    }
}

fn remaining(schema: &Schema, names: &[(String, String)]) -> Result<(Arc<Schema>, Vec<usize>), String> {
    let is_kept = |at: &usize| !names.iter().any(|(name, _)| *name == fields(schema)[*at].name);
    let indices: Vec<usize> = (0..fields(schema).len()).filter(is_kept).collect();
    let kept = indices.iter().map(|at| fields(schema)[*at].clone()).collect();
    Ok((Arc::new(with_fields(schema, kept)?), indices))
}
