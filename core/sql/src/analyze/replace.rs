//! Decides whether a query or a definition may replace another.

use super::coerce::is_assignable;
use crate::catalog::{Catalog, Definition, Query};
use crate::error::{Result, SqlError, excerpt, list};
use crate::expr::Expr;
use crate::flink;
use crate::format::{FormatKind, Nullable, Part};
use crate::plan::{JoinMethod, Plan};
use crate::source::{Column, Role, Source};
use crate::types::{Field, SqlType};

/// The properties that must stay the same, each with its description.
type Facts = Vec<(String, String)>;

/// Checks that `new` can continue with the positions and the stored state of `old`. The error names a difference.
pub fn check_replacement(old: &Plan, new: &Plan) -> Result<()> {
    flink::check_replacement(old, new)?;
    compare(&plan_facts(old), &plan_facts(new), "The running query").map_err(|error| {
        error.hint("Only filters and projections may change. TERMINATE the query to start again with empty state.")
    })
}

/// Checks that `new` reads the records of `old`. It may have more value columns at the end.
pub(super) fn check_definition(old: &Source, new: &Source) -> Result<()> {
    let [old_facts, new_facts] = [old, new].map(|source| {
        let kept = 1..=old.columns.len() - old.positions(Part::Key).len();
        let mut columns = source.columns.iter().filter(|column| column.role != Role::Key).map(describe);
        let columns = kept.map(|number| (format!("value column {number}"), columns.next().unwrap_or_default()));
        layout_facts(source).into_iter().chain(columns).collect()
    });
    compare(&old_facts, &new_facts, &format!("The {} {}", old.kind, excerpt(&old.name))).map_err(|error| {
        error.hint(
            "Only columns can be added, at the end. For any other change, use another name and topic, or \
            DROP it with DELETE TOPIC.",
        )
    })
}

fn describe(column: &Column) -> String {
    match &column.role {
        Role::Header(name) => format!("{} HEADER('{name}')", column.field),
        Role::Headers => format!("{} HEADERS", column.field),
        Role::Key | Role::Value => column.field.to_string(),
    }
}

/// Checks that a query may write to the stream or table that it replaces, if there is one.
pub(super) fn check_result(new: &Source, catalog: &Catalog) -> Result<()> {
    let Some(Definition { source: old, .. }) = catalog.sources().get(&new.name) else { return Ok(()) };
    check_definition(old, new)?;
    // A key with another schema has other bytes, so it would no longer replace the earlier records.
    let [old_key, new_key] = [old, new].map(|Source { key_format: it, .. }| {
        let id = it.schema_id.map(|id| id.to_string());
        vec![("key schema".to_owned(), id.or(it.full_name.clone()).unwrap_or_default())]
    });
    let subject = format!("The {} {}", old.kind, excerpt(&old.name));
    compare(&old_key, &new_key, &subject).map_err(|error| error.hint("Keep the properties of the key."))?;
    let running: Vec<&str> = outdated_readers(new, catalog).filter(|it| !it.is_paused).map(|it| &*it.id).collect();
    if running.is_empty() {
        return Ok(());
    }
    let message = format!("{subject} cannot get more DELIMITED fields while these queries read it: {}", list(running));
    Err(SqlError::new(message).hint("PAUSE them, replace it and then them, and RESUME them."))
}

/// Returns the queries that would skip a record with the fields that a replacement adds.
fn outdated_readers<'a>(new: &'a Source, catalog: &'a Catalog) -> impl Iterator<Item = &'a Query> {
    let width = |source: &Source| source.positions(Part::Value).len();
    let old = catalog.sources().get(&new.name).map(|old| width(&old.source));
    let grows = new.value_format.kind == FormatKind::Delimited && old.is_some_and(|old| old < width(new));
    catalog.readers(&new.name).filter(move |_| grows)
}

/// Lets a replacement with more DELIMITED fields read the existing records.
pub(super) fn keep_former_fields(new: &mut Source, catalog: &Catalog) {
    if let Some(Definition { source: old, .. }) = catalog.sources().get(&new.name)
        && new.value_format.kind == FormatKind::Delimited
    {
        let count = old.positions(Part::Value).len();
        let added = (count != new.positions(Part::Value).len()).then_some(count);
        new.value_format.former_fields = old.value_format.former_fields.iter().copied().chain(added).collect();
    }
}

/// Returns how a definition affects the other users of its topic.
pub(super) fn warnings(Definition { source: new, is_derived, .. }: &Definition, catalog: &Catalog) -> Vec<String> {
    let mut warnings = Vec::new();
    let outdated = list(outdated_readers(new, catalog).map(|query| &query.id));
    if !outdated.is_empty() {
        warnings.push(format!("These queries skip records with the new fields until they are replaced: {outdated}."));
    }
    let mut others = catalog.sources().values().map(|other| &other.source);
    if *is_derived
        && let Some(other) = others.find(|it| it.topic == new.topic && it.name != new.name && !reads(it, new))
    {
        let warning = format!(
            "The {} {} has the same topic with other columns or formats, so each will misread or skip the records of \
            the other. Choose another KAFKA_TOPIC.",
            other.kind,
            excerpt(&other.name)
        );
        warnings.push(tidelog_text::escape(&warning).into_owned());
    }
    warnings
}

/// Returns whether the columns of `reader` keep their meaning in the records of `writer`.
fn reads(reader: &Source, writer: &Source) -> bool {
    [Part::Key, Part::Value].into_iter().all(|part| {
        let [read, written] = [reader, writer].map(|source| source.fields(part));
        let format = reader.format(part);
        let fits = |to: &Field, from: &Field| to.ty == SqlType::String || is_assignable(&from.ty, &to.ty);
        let position = |field: &Field| written.iter().position(|it| it.name.eq_ignore_ascii_case(&field.name));
        let is_positional = !format.kind.uses_registry() && format.kind != FormatKind::Json || format.is_unwrapped;
        let agrees = |(index, field): (usize, &Field)| match position(field) {
            Some(found) => (found == index || !is_positional) && fits(field, &written[found]),
            None => !is_positional || part == Part::Key && written.get(index).is_some_and(|it| fits(field, it)),
        };
        read.is_empty()
            || written.is_empty()
            || format_fact(reader, part) == format_fact(writer, part)
                && (format.kind != FormatKind::Delimited || read.len() == written.len())
                && read.iter().enumerate().all(agrees)
    })
}

fn compare(old: &Facts, new: &Facts, subject: &str) -> Result<()> {
    let shown = |text: &str| if text.is_empty() { "none".to_owned() } else { excerpt(text) };
    match old.iter().zip(new).find(|(old, new)| old != new) {
        Some(((what, old), (_, new))) => Err(SqlError::new(format!(
            "{subject} cannot be replaced: its {what} would change from {} to {}",
            shown(old),
            shown(new)
        ))),
        None => Ok(()),
    }
}

fn format_fact(source: &Source, part: Part) -> String {
    let format = source.format(part);
    let mut fact = format.kind.name().to_owned();
    if format.delimiter != ',' {
        fact += &format!(" with {:?}", format.delimiter);
    }
    // With a registry, each value names its own schema.
    if format.nullable != Nullable::AsDefault && (part == Part::Key || !format.kind.uses_registry()) {
        fact += &format!(" with {}", format!("{:?}", format.nullable).to_uppercase());
    }
    if format.envelope.is_some() {
        fact += " in change events";
    }
    fact + if format.is_unwrapped { ", unwrapped" } else { "" }
}

fn layout_facts(source: &Source) -> Facts {
    let timestamp =
        source.timestamp.iter().map(|it| format!("{} {}", source.columns[it.column].field, list(&it.pattern)));
    let facts = [
        ("kind", source.kind.to_string()),
        ("topic", source.topic.clone()),
        ("key", list(source.fields(Part::Key))),
        ("window", list(source.window.map(|window| format!("{window:?}")))),
        ("key format", format_fact(source, Part::Key)),
        ("value format", format_fact(source, Part::Value)),
        ("timestamp column", list(timestamp)),
    ];
    facts.into_iter().map(|(what, fact)| (what.to_owned(), fact)).collect()
}

fn typed<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> String {
    list(exprs.into_iter().map(|expr| format!("{expr} {}", expr.ty)))
}

fn plan_facts(plan: &Plan) -> Facts {
    let mut facts = Facts::new();
    let mut add = |what: &str, fact: String| facts.push((what.to_owned(), fact));
    add("inputs", list(plan.inputs.iter().map(|input| format!("{} {}", input.source.kind, input.source.name))));
    add("joins", list(&plan.joins));
    add("grouping", typed(plan.aggregation.iter().flat_map(|aggregation| &aggregation.keys)));
    add("aggregates", typed(plan.aggregation.iter().flat_map(|aggregation| &aggregation.aggregates)));
    add("window", list(plan.window()));
    add("EMIT", if plan.aggregation.as_ref().is_some_and(|it| it.is_final) { "FINAL" } else { "CHANGES" }.to_owned());
    // The columns of the first input are stored unless it is only looked up in tables.
    let stores_first = plan.joins.iter().any(|join| join.method != JoinMethod::StreamTable);
    for input in &plan.inputs[usize::from(!stores_first)..] {
        let fields = input.source.all_fields();
        add(&format!("stored columns of {}", input.source.name), list(input.columns.iter().map(|it| &fields[*it])));
    }
    if let Some(sink) = plan.sink() {
        add("key expressions", typed(sink.positions(Part::Key).iter().map(|position| &plan.output.columns[*position])));
        facts.extend(layout_facts(sink));
    }
    facts
}
