//! Conversions and arithmetic. They give NULL where Flink's own would wrap around or fail the job.

use super::temporal::{day_of, format_utc, time_of_day};
use super::text::{fill, long, string, type_name, typed, unsupported};
use crate::error::{Result, excerpt};
use crate::expr::Arithmetic;
use crate::time::DAY_MS;
use crate::types::SqlType;

const INTEGER: &str = r"[+-]?[0-9]+";
const NUMBER: &str = r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]{1,4})?";

/// Converts an exact number through its text. No other cast of Flink's detects overflow without repeating its operand.
pub(super) fn narrow(sql: &str, to: &SqlType) -> Result<String> {
    Ok(format!("TRY_CAST(CAST({sql} AS STRING) AS {})", type_name(to)?))
}

pub(super) fn cast(sql: &str, from: &SqlType, to: &SqlType) -> Result<String> {
    use SqlType::{Array, BigInt, Boolean, Date, Decimal, Double, Int, Null, String as Text, Time, Timestamp};
    match (from, to) {
        _ if from == to => Ok(sql.to_owned()),
        (Null, _) => typed("NULL", to),
        (Int, BigInt) | (Int | BigInt | Decimal(..), Double | Text | Decimal(..)) | (Double, Text) => typed(sql, to),
        (BigInt | Decimal(..), Int | BigInt) | (Double, Decimal(..)) => narrow(sql, to),
        (Double, Int) => fill("CASE WHEN {0} > -2147483649E0 AND {0} < 2147483648E0 THEN CAST({0} AS INT) END", &[sql]),
        (Double, BigInt) => fill("CASE WHEN ABS({0}) < 9.223372036854775807E18 THEN CAST({0} AS BIGINT) END", &[sql]),
        (Boolean, Text) => Ok(format!("LOWER(CAST({sql} AS STRING))")),
        (Text, Boolean) => Ok(format!(r"REGEXP({sql}, '(?i)\A\s*(t|tr|tru|true|y|ye|yes)\s*\z')")),
        (Text, Int | BigInt | Double | Decimal(..)) => {
            let pattern = format!(r"\A\s*({})\s*\z", if matches!(to, Int | BigInt) { INTEGER } else { NUMBER });
            Ok(format!("TRY_CAST(REGEXP_EXTRACT({sql}, {}, 1) AS {})", string(&pattern), type_name(to)?))
        }
        (Timestamp, Text) => Ok(format_utc(sql, "yyyy-MM-dd'T'HH:mm:ss.SSS")),
        (Date, Text) => Ok(format_utc(&cast(sql, from, &Timestamp)?, "yyyy-MM-dd")),
        (Time, Text) => Ok(format!(r"REGEXP_REPLACE({}, ':00\z', '')", format_utc(&typed(sql, &BigInt)?, "HH:mm:ss"))),
        (Timestamp, Date) => day_of(sql),
        (Timestamp, Time) => Ok(time_of_day(sql)),
        (Date, Timestamp) => Ok(format!("({sql} * {})", long(DAY_MS))),
        (Array(from), Array(item)) if matches!((&**from, &**item), (Int, BigInt) | (Int | BigInt, Double | Text)) => {
            typed(sql, to)
        }
        _ => Err(unsupported(format!("a cast from {} to {}", excerpt(from), excerpt(to)))),
    }
}

/// Applies an operator whose result has the type `ty`.
pub(super) fn arithmetic(operator: Arithmetic, operands: [(&str, &SqlType); 2], ty: &SqlType) -> Result<String> {
    let divides = matches!(operator, Arithmetic::Divide | Arithmetic::Remainder);
    // Integers are computed in a type that holds every result.
    let wide = |own: &SqlType| match (ty, own.digits()) {
        (SqlType::Int, _) => SqlType::BigInt,
        (SqlType::BigInt, _) if !divides => SqlType::Decimal(19, 0),
        (SqlType::Decimal(..), Some((whole, scale))) => SqlType::Decimal(whole + scale, scale),
        _ => ty.clone(),
    };
    let [left, right] = operands.map(|(sql, own)| cast(sql, own, &wide(own)));
    let template = match operator {
        Arithmetic::Add if *ty == SqlType::String => "({0} || {1})",
        Arithmetic::Add => "({0} + {1})",
        Arithmetic::Subtract => "({0} - {1})",
        Arithmetic::Multiply => "({0} * {1})",
        Arithmetic::Divide => "({0} / NULLIF({1}, 0))",
        Arithmetic::Remainder if *ty == SqlType::Double => return Err(unsupported("% on a DOUBLE")),
        Arithmetic::Remainder => "({0} % NULLIF({1}, 0))",
    };
    let result = fill(template, &[left?, right?])?;
    match ty {
        SqlType::Int | SqlType::BigInt if !divides || (operator, ty) == (Arithmetic::Divide, &SqlType::Int) => {
            narrow(&result, ty)
        }
        _ => typed(&result, ty),
    }
}

pub(super) fn negate(sql: &str, ty: &SqlType) -> Result<String> {
    match ty {
        SqlType::Int | SqlType::BigInt => arithmetic(Arithmetic::Subtract, [("0", &SqlType::Int), (sql, ty)], ty),
        _ => Ok(format!("(-{sql})")),
    }
}
