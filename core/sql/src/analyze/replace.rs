//! Decides whether a query or a definition may replace another.

use crate::error::{Result, SqlError, excerpt, list};
use crate::expr::Expr;
use crate::flink;
use crate::format::Part;
use crate::plan::{JoinMethod, Plan};
use crate::source::{Role, Source};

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
    let facts = |source: &Source| {
        let kept = source
            .columns
            .iter()
            .filter(|column| column.role != Role::Key)
            .take(old.columns.len() - old.positions(Part::Key).len());
        let columns =
            list(kept.map(|column| format!("{}{}", column.field, if column.is_header() { " HEADER" } else { "" })));
        [layout_facts(source), vec![("columns".to_owned(), columns)]].concat()
    };
    compare(&facts(old), &facts(new), &format!("The {} {}", old.kind, excerpt(&old.name)))
        .map_err(|error| error.hint("Only columns can be added, at the end. DROP it first for any other change."))
}

/// Checks that a new query writes records like those of `old`, apart from their value columns.
pub(super) fn check_layout(old: &Source, new: &Source) -> Result<()> {
    compare(&layout_facts(old), &layout_facts(new), &format!("The {} {}", old.kind, excerpt(&old.name)))
        .map_err(|error| error.hint("Its topic holds records of the former kind. DROP it first."))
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

fn layout_facts(source: &Source) -> Facts {
    let format = |part| {
        let format = source.format(part);
        let delimiter = if format.delimiter == ',' { String::new() } else { format!(" with {:?}", format.delimiter) };
        format!("{}{delimiter}{}", format.kind.name(), if format.is_unwrapped { ", unwrapped" } else { "" })
    };
    let timestamp =
        source.timestamp.iter().map(|it| format!("{} {}", source.columns[it.column].field, list(&it.pattern)));
    let facts = [
        ("kind", source.kind.to_string()),
        ("topic", source.topic.clone()),
        ("key", list(source.fields(Part::Key))),
        ("window", list(source.window.map(|window| format!("{window:?}")))),
        ("key format", format(Part::Key)),
        ("value format", format(Part::Value)),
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
