//! Finds the unit of a BIGINT that is a TIMESTAMP column. It counts milliseconds, unless it is a copy of a field whose
//! schema names another unit, such as Debezium's `MicroTimestamp`.

use std::num::NonZeroU32;

use super::environment::Environment;
use crate::error::Result;
use crate::expr::Op;
use crate::format::{self, Part};
use crate::plan::{Plan, Target};
use crate::source::{Role, Source};
use crate::types::SqlType;

/// Sets the unit of the TIMESTAMP column of a declaration.
pub(super) fn set_declared(source: &mut Source, env: &mut Environment<'_>) -> Result<()> {
    let Some(column) = counting_column(source) else { return Ok(()) };
    let per_milli = unit_in_schema(source, column, &[], env)?;
    source.timestamp.iter_mut().for_each(|timestamp| timestamp.per_milli = per_milli);
    Ok(())
}

/// Sets the unit of the TIMESTAMP column of a query's result.
pub(super) fn set_selected(plan: &mut Plan, env: &mut Environment<'_>) -> Result<()> {
    let Some(column) = plan.sink().and_then(counting_column) else { return Ok(()) };
    let per_milli = trace(plan, column, env)?;
    if let Target::Topic(sink) = &mut plan.output.target {
        sink.timestamp.iter_mut().for_each(|timestamp| timestamp.per_milli = timestamp.per_milli.or(per_milli));
    }
    Ok(())
}

fn unit_in_schema(
    source: &Source,
    column: usize,
    path: &[usize],
    env: &mut Environment<'_>,
) -> Result<Option<NonZeroU32>> {
    let column = &source.columns[column];
    let format = source.format(if column.role == Role::Key { Part::Key } else { Part::Value });
    Ok(format::units_per_milli(format, &column.field, path, env.registry)?)
}

fn counting_column(source: &Source) -> Option<usize> {
    let column = source.timestamp.as_ref()?.column;
    (source.value_format.is_exact && source.columns[column].field.ty == SqlType::BigInt).then_some(column)
}

/// Follows a column back through the queries that only copy it.
fn trace(plan: &Plan, mut column: usize, env: &mut Environment<'_>) -> Result<Option<NonZeroU32>> {
    let mut plan = plan;
    let mut path = Vec::new();
    // A query cannot read its own results, so this ends.
    loop {
        let Some((source, position)) = copied_column(plan, column, &mut path) else { return Ok(None) };
        match env.catalog.writers(&source.name).find(|query| !query.is_insert) {
            Some(query) => plan = &query.plan,
            None => return unit_in_schema(source, position, &path, env),
        }
        column = position;
    }
}

/// Returns the column of an input that a column of the result copies. It puts the positions of the fields that are
/// selected from it before those in `path`.
fn copied_column<'a>(plan: &'a Plan, column: usize, path: &mut Vec<usize>) -> Option<(&'a Source, usize)> {
    let mut expr = plan.output.columns.get(column)?;
    while let Op::Field(index) = expr.op {
        path.insert(0, index);
        expr = &expr.args[0];
    }
    let (&Op::Column(mut position, _), None) = (&expr.op, &plan.aggregation) else { return None };
    for (index, input) in plan.inputs.iter().enumerate() {
        if let Some(&own) = input.columns.get(position) {
            return (input.source.columns.get(own)?.field.ty == expr.ty).then_some((&input.source, own));
        }
        let keys = if index == 0 { 0 } else { plan.joins[index - 1].left_keys.len() };
        position = position.checked_sub(input.columns.len() + keys)?;
    }
    None
}
