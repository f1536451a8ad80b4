//! Checks the ASSERT statements of a test.

use tidelog_schemas::Value as Json;

use super::compare::different_field;
use super::render::Renderer;
use crate::analyze::{Action, Environment, analyze, declared_columns, find_source};
use crate::catalog::{Catalog, Edit};
use crate::engine::Record;
use crate::error::{Result, SqlError, excerpt, list};
use crate::source::{Column, Role, Source};
use crate::syntax::Statement;
use crate::syntax::ast::{Body, Create};

/// Compares the next record of a stream or table with the one that `insert` would write. `next` returns the record of a
/// topic that no assertion has read yet.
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
    let mut renderer = Renderer::new(&definition.source);
    let mut catalog = env.catalog.clone();
    catalog.apply(Edit::Source(target.text.clone(), Some(Box::new(definition))));
    let writable = &mut Environment { catalog: &catalog, session: env.session, registry: env.registry, ..*env };
    let Action::Insert(wanted) = analyze(insert, writable)?.action else { return Ok(()) };
    let has_time = columns.iter().any(|column| column.text == "ROWTIME");
    let mut render = |key: Option<&[u8]>, value: Option<&[u8]>, time: i64| {
        let time = if has_time { format!(r#","timestamp":{time}"#) } else { String::new() };
        let text = format!("{{{}{time}}}", renderer.key_and_value(key, value, env.registry));
        Json::from_json(&text).unwrap_or(Json::String(text))
    };
    let value = if is_tombstone { None } else { wanted.value.as_deref() };
    let expected = render(wanted.key.as_deref(), value, wanted.timestamp);
    let fail = |reason: String| {
        Err(SqlError::new(format!("Expected {expected} in {}, but {reason}", excerpt(&target.text)))
            .at(insert.position))
    };
    let Some(found) = next(&wanted.topic) else { return fail("it has no more records".to_owned()) };
    let key = found.key.as_deref().map(|key| window.and_then(|it| it.split(key).ok()).map_or(key, |(own, _)| own));
    let found = render(key, found.value.as_deref(), found.timestamp);
    match different_field(&expected, &found, true) {
        Some(name) => fail(format!("the {name} differs in {found}")),
        None => Ok(()),
    }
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
