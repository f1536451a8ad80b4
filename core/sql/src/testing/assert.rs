//! Checks the ASSERT statements of a test.

use crate::analyze::{Action, Environment, analyze, declared_columns, find_source};
use crate::catalog::{Catalog, Edit};
use crate::engine::Record;
use crate::error::{Result, SqlError, excerpt, list};
use crate::format::{Decoder, Part, Registry};
use crate::json::{self, Style};
use crate::source::{Column, Role, Source};
use crate::syntax::Statement;
use crate::syntax::ast::{Body, Create};
use crate::types::Field;
use crate::value::Value;

/// Compares the next record of a stream or table with the one that `insert` would write, in the columns that it
/// names. `next` returns the record of a topic that no assertion has read yet.
pub(super) fn record(
    insert: &Statement,
    is_tombstone: bool,
    env: &mut Environment<'_>,
    next: impl FnOnce(&str) -> Option<Record>,
) -> Result<()> {
    let Body::InsertValues { target, columns, .. } = &insert.body else { return Ok(()) };
    let mut definition = find_source(env.catalog, target)?.clone();
    let window = definition.source.window.take();
    definition.source.is_read_only = false;
    let source = definition.source.clone();
    let mut catalog = env.catalog.clone();
    catalog.apply(Edit::Source(target.text.clone(), Some(Box::new(definition))));
    let writable = &mut Environment { catalog: &catalog, session: env.session, registry: env.registry, ..*env };
    let Action::Insert(wanted) = analyze(insert, writable)?.action else { return Ok(()) };
    let fields = source.all_fields();
    let is_compared = |position: &usize| match columns.is_empty() {
        true => *position < source.columns.len(),
        false => columns.iter().any(|column| column.text == fields[*position].name),
    };
    let positions: Vec<usize> = (0..fields.len()).filter(is_compared).collect();
    let mut describe = |key: Option<&[u8]>, value: Option<&[u8]>, time: i64| {
        let Some(mut row) = decode(&source, [key, value], env.registry) else {
            return "a record that cannot be decoded".to_owned();
        };
        row.push(Value::BigInt(time));
        let compared = positions.iter().map(|it| (fields[*it].clone(), row.get(*it).cloned().unwrap_or_default()));
        let (fields, values): (Vec<Field>, Vec<Value>) = compared.unzip();
        let mut text = Vec::from(if value.is_none() { "a null value with " } else { "" });
        json::write_object(&values, &fields, Style::Client, &mut text);
        String::from_utf8_lossy(&text).into_owned()
    };
    let value = if is_tombstone { None } else { wanted.value.as_deref() };
    let expected = describe(wanted.key.as_deref(), value, wanted.timestamp);
    let found = next(&wanted.topic).map(|found| {
        let key = found.key.as_deref().map(|key| window.and_then(|it| it.split(key).ok()).map_or(key, |(own, _)| own));
        describe(key, found.value.as_deref(), found.timestamp)
    });
    if found.as_ref() == Some(&expected) {
        return Ok(());
    }
    let found = found.as_deref().unwrap_or("no more records");
    Err(SqlError::new(format!("Expected {expected} in {}, but found {found}", excerpt(&target.text)))
        .at(insert.position))
}

/// Returns the columns of a key and a value.
fn decode(source: &Source, parts: [Option<&[u8]>; 2], registry: &mut dyn Registry) -> Option<Vec<Value>> {
    let mut row = vec![Value::Null; source.columns.len()];
    for (part, bytes) in [Part::Key, Part::Value].into_iter().zip(parts) {
        let slots: Vec<_> = source.positions(part).into_iter().map(Some).collect();
        if let (Some(bytes), false) = (bytes, slots.is_empty()) {
            let mut decoder = Decoder::new(source.format(part), source.fields(part), slots);
            decoder.decode(bytes, None, registry, &mut row).ok()?;
        }
    }
    Some(row)
}

/// Compares a stream or table with the kind, the columns and the properties that are given.
pub(super) fn source(wanted: &Create, catalog: &Catalog) -> Result<()> {
    let source = &find_source(catalog, &wanted.name)?.source;
    let fail = |what: &str, found: String| {
        let message = format!("The assertion fails, because the {what} of {} is {found}", excerpt(&source.name));
        Err(SqlError::new(message).at(wanted.name.position))
    };
    if source.kind != wanted.kind {
        return fail("kind", source.kind.to_string());
    }
    if !wanted.columns.is_empty() && declared_columns(&wanted.columns, catalog)? != source.columns {
        let column = |it: &Column| format!("{}{}", it.field, if it.role == Role::Key { " KEY" } else { "" });
        return fail("schema", list(source.columns.iter().map(column)));
    }
    for property in &wanted.properties {
        let name = property.name.text.to_uppercase();
        let found = values(source, &name).ok_or_else(|| {
            SqlError::new(format!("A test cannot assert {}", excerpt(&name)))
                .at(property.name.position)
                .hint("Remove it.")
        })?;
        let keeps_case = matches!(&*name, "KAFKA_TOPIC" | "TIMESTAMP_FORMAT");
        let is_equal = |it: &String| *it == property.value || !keeps_case && it.eq_ignore_ascii_case(&property.value);
        if let Some(other) = found.into_iter().find(|it| !is_equal(it)) {
            return fail(&name, format!("'{other}'"));
        }
    }
    Ok(())
}

/// Returns the values that must equal a property. A test has no partitions and replicas to compare.
fn values(source: &Source, property: &str) -> Option<Vec<String>> {
    let [key, value] = [&source.key_format, &source.value_format].map(|format| format.kind.name().to_owned());
    let time = source.timestamp.as_ref();
    Some(match property {
        "KAFKA_TOPIC" => vec![source.topic.clone()],
        "FORMAT" => vec![key, value],
        "KEY_FORMAT" => vec![key],
        "VALUE_FORMAT" => vec![value],
        "WRAP_SINGLE_VALUE" => vec![(!source.value_format.is_unwrapped).to_string()],
        "TIMESTAMP" => vec![time.map(|time| source.columns[time.column].field.name.to_string()).unwrap_or_default()],
        "TIMESTAMP_FORMAT" => vec![time.and_then(|time| time.pattern.clone()).unwrap_or_default()],
        "PARTITIONS" | "REPLICAS" => Vec::new(),
        _ => return None,
    })
}
