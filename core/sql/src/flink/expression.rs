//! Translates expressions. Each result is a primary, so it needs no parentheses as an operand.

use super::cast::{arithmetic, cast, negate};
use super::text::{check_size, fill, literal, name, regex_literal, string, typed, unsupported};
use super::{scalar, temporal};
use crate::error::{Result, excerpt, list};
use crate::expr::{Comparison, Expr, Op};
use crate::functions::Body;
use crate::types::SqlType;
use crate::value::Value;

/// `row` has the SQL of each column.
pub(super) fn translate(expr: &Expr, row: &[String]) -> Result<String> {
    if let Op::Call(function) = &expr.op
        && matches!(function.body, Body::Transform | Body::Filter | Body::Reduce)
    {
        return Err(unsupported(format!("lambdas, as in {}", function.name)));
    }
    let sql = operation(expr, &translate_all(&expr.args, row)?, row)?;
    check_size(&sql)?;
    Ok(sql)
}

pub(super) fn translate_all(exprs: &[Expr], row: &[String]) -> Result<Vec<String>> {
    exprs.iter().map(|expr| translate(expr, row)).collect()
}

fn operation(expr: &Expr, args: &[String], row: &[String]) -> Result<String> {
    let ty = &expr.ty;
    let first_type = expr.args.first().map_or(&SqlType::Null, |first| &first.ty);
    if matches!(expr.op, Op::Compare(_) | Op::In | Op::Between | Op::Switch) && first_type.is_nested() {
        return Err(unsupported(format!("comparisons of the type {}", excerpt(first_type))));
    }
    match &expr.op {
        Op::Literal(value) => literal(value, ty),
        Op::Column(index, _) => Ok(row[*index].clone()),
        Op::Variable(_) => Err(unsupported("lambdas")),
        Op::Field(index) => Ok(format!("({}).{}", args[0], name(&first_type.fields()[*index].name)?)),
        Op::Subscript => subscript(expr, args),
        Op::Negate => negate(&args[0], ty),
        Op::Arithmetic(steps) => {
            let mut result = (args[0].clone(), first_type);
            for (index, (operator, ty)) in steps.iter().enumerate() {
                let right = (&*args[index + 1], &expr.args[index + 1].ty);
                result = (arithmetic(*operator, [(&result.0, result.1), right], ty)?, ty);
            }
            Ok(result.0)
        }
        Op::Compare(Comparison::Distinct) => fill("({0} IS DISTINCT FROM {1})", args),
        Op::Compare(comparison) => Ok(format!("(({} {} {}) IS TRUE)", args[0], comparison.symbol(), args[1])),
        Op::Not => fill("(NOT {0})", args),
        Op::And => Ok(format!("({})", args.join(" AND "))),
        Op::Or => Ok(format!("({})", args.join(" OR "))),
        Op::IsNull => fill("({0} IS NULL)", args),
        Op::In => fill("({0} IS NOT NULL AND ARRAY_CONTAINS(ARRAY[{1}], {0}))", &[&args[0], &list(&args[1..])]),
        Op::Between => fill("(({0} >= {1} AND {0} <= {2}) IS TRUE)", args),
        Op::Like(escape) => like(&args[0], &expr.args[1], *escape),
        Op::Case => Ok(format!("CASE {}", branches(args))),
        Op::Switch => Ok(format!("CASE {} {}", args[0], branches(&args[1..]))),
        Op::Cast => match expr.args[0].as_literal() {
            Some(value) => literal(&crate::cast::cast(value, first_type, ty).unwrap_or_default(), ty),
            None => cast(&args[0], first_type, ty),
        },
        Op::Array => typed(&fill("ARRAY[{*}]", args)?, ty),
        Op::Struct => typed(&fill("ROW({*})", args)?, ty),
        Op::Map if expr.args.iter().step_by(2).all(|key| key.as_literal().is_some_and(|it| !it.is_null())) => {
            typed(&fill("MAP[{*}]", args)?, ty)
        }
        Op::Map => Err(unsupported("a MAP whose keys are not literals")),
        Op::Call(function) => match temporal::call(function.name, expr, args) {
            Some(sql) => sql,
            None => scalar::call(function.name, expr, args),
        },
    }
}

fn subscript(expr: &Expr, args: &[String]) -> Result<String> {
    let index = &expr.args[1];
    match (&expr.args[0].ty, index.as_literal().map(Value::as_i64)) {
        (SqlType::Map(..), _) => fill("({0})[{1}]", args),
        (_, Some(index @ 1..=0x7fff_ffff)) => Ok(format!("({})[{index}]", args[0])),
        _ => fill(
            "({0})[CASE WHEN {1} < 0 THEN CARDINALITY({0}) + {1} + 1 WHEN {1} > 0 THEN {1} END]",
            &[&args[0], &cast(&args[1], &index.ty, &SqlType::Int)?],
        ),
    }
}

fn branches(args: &[String]) -> String {
    let branch = |branch: &[String]| match branch {
        [when, then] => format!("WHEN {when} THEN {then} "),
        default => format!("ELSE {} END", default.concat()),
    };
    args.chunks(2).map(branch).collect()
}

/// Uses a regular expression, because Flink's LIKE has other rules for escapes.
fn like(text: &str, pattern: &Expr, escape: Option<char>) -> Result<String> {
    let Some(Value::String(pattern)) = pattern.as_literal() else {
        return Err(unsupported("a pattern of LIKE that is not a literal"));
    };
    let mut regex = String::new();
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        match next {
            _ if Some(next) == escape => regex += &regex_literal(rest.next().unwrap_or(next)),
            '%' => regex += ".*",
            '_' => regex += ".",
            _ => regex += &regex_literal(next),
        }
    }
    Ok(format!("REGEXP({text}, {})", string(&format!(r"(?s)\A{regex}\z"))))
}
