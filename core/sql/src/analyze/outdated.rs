//! Finds the queries of earlier releases whose results can differ from standard SQL's.

use super::sums;
use crate::catalog::Query;
use crate::error::excerpt;
use crate::expr::{Expr, Op};
use crate::format::Part;
use crate::logic::{can_be_null, spell_out_unknown};
use crate::plan::{Aggregation, Plan};
use crate::session::SEMANTICS;

/// Returns why a query must be created again, unless its results are right or its author has chosen ksqlDB's.
pub fn outdated(query: &Query) -> Option<String> {
    let plan = &query.plan;
    let is_chosen = query.settings.get(SEMANTICS).is_some_and(|it| it == "ksqldb");
    if is_chosen || !plan.options.semantics.is_ksqldb() {
        return None;
    }
    let mut reasons = plan.aggregation.as_ref().map(|it| of_groups(plan, it)).unwrap_or_default();
    if spell_out_unknown(&mut plan.clone()) {
        reasons.push("a comparison with NULL is false".to_owned());
    }
    if reasons.is_empty() {
        return None;
    }
    let sink = plan.sink()?;
    let step = if query.is_insert {
        "TERMINATE it".to_owned()
    } else {
        format!("DROP the {} {} with DELETE TOPIC", sink.kind, excerpt(&sink.name))
    };
    let text = format!(
        "Its results can be wrong: {}. {step}, SET 'auto.offset.reset'='earliest', and create it again.",
        reasons.join("; ")
    );
    Some(tidelog_text::escape(&text).into_owned())
}

fn of_groups(plan: &Plan, aggregation: &Aggregation) -> Vec<String> {
    let mut reasons = Vec::new();
    let is_native = plan.flink.is_none();
    let is_table = plan.table_key.is_some();
    let first = &plan.inputs[0];
    let is_primary_key = |expr: &Expr| {
        let column = expr.as_column().and_then(|index| first.columns.get(index));
        is_table && plan.joins.is_empty() && column.is_some_and(|it| first.source.positions(Part::Key) == [*it])
    };
    if let Some(key) = aggregation.keys.iter().find(|key| can_be_null(key) && !is_primary_key(key)) {
        reasons.push(format!("rows in which {} is NULL are left out", excerpt(key)));
    }
    if is_table && is_native && !aggregation.keys.is_empty() {
        reasons.push("a group without rows remains".to_owned());
    }
    for call in &aggregation.aggregates {
        let Op::Call(function) = &call.op else { continue };
        let reason = match function.name {
            "SUM" if sums::is_narrow(call) && !sums::counts_rows(call) => "is NULL if it overflows",
            "SUM" | "AVG" if is_table || can_be_null(&call.args[0]) => "is 0 without values",
            "COUNT_DISTINCT" if is_native => "is an estimate above 1,000",
            "HISTOGRAM" => "has only 1,000 values",
            "STDDEV_SAMP" => "is the variance",
            "STDDEV_SAMPLE" | "CORRELATION" => "is not NULL for a single value",
            _ => continue,
        };
        reasons.push(format!("{} {reason}", excerpt(call)));
    }
    reasons
}
