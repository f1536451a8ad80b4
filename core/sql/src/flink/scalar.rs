//! The functions on texts, numbers and collections.

use super::cast::{cast, negate};
use super::text::{PRECISION_MAX, coalesce, fill, string, text_argument, typed, unsupported};
use crate::error::{Result, excerpt, list};
use crate::expr::Expr;
use crate::limits::VALUE_BYTES_MAX;
use crate::types::SqlType;
use crate::value::Value;

/// The functions that mean the same in Flink.
const SAME: &str = "ACOS ASIN ATAN ATAN2 COS EXP LN NULLIF POWER REPLACE SIN SQRT TAN";

pub(super) fn call(function: &str, call: &Expr, args: &[String]) -> Result<String> {
    let first_type = call.args.first().map_or(&SqlType::Null, |first| &first.ty);
    let refusal = || unsupported(format!("{function}({})", excerpt(list(call.args.iter().map(|it| &it.ty)))));
    let item_type = if let SqlType::Array(item) = first_type { item } else { first_type };
    let is_simple = !item_type.is_nested() && *item_type != SqlType::Bytes;
    let template = match (function, args.len()) {
        ("COALESCE" | "IFNULL" | "AS_VALUE", _) => return Ok(coalesce(args)),
        ("ARRAY_LENGTH", _) => "CARDINALITY({0})",
        ("MAP_KEYS", _) => "ARRAY_SORT(MAP_KEYS({0}))",
        ("TO_JSON_STRING", _) if first_type.contains(&has_special_field_name) => {
            return Err(unsupported("TO_JSON_STRING unless each field's name has only letters, digits and _"));
        }
        ("TO_JSON_STRING", _) if !first_type.contains(&has_other_json) => "COALESCE(JSON_STRING({0}), 'null')",
        _ if !is_simple => return Err(refusal()),
        _ if SAME.split(' ').any(|name| name == function) => return Ok(format!("{function}({})", list(args))),
        ("LPAD" | "RPAD", _) => {
            // A larger result could use up the memory of Flink.
            let template = format!("{function}({{0}}, CASE WHEN {{1}} <= {VALUE_BYTES_MAX} THEN {{1}} END, {{2}})");
            return fill(&template, args);
        }
        ("CONCAT", _) => "CONCAT_WS('', {*})",
        ("CONCAT_WS", 2..) => "CONCAT_WS({*})",
        ("LCASE", _) => "LOWER({0})",
        ("UCASE", _) => "UPPER({0})",
        ("LEN", _) => "CHAR_LENGTH({0})",
        ("TRIM", _) => r"REGEXP_REPLACE({0}, '\A[\x00- ]+|[\x00- ]+\z', '')",
        ("SUBSTRING", _) => return substring(call, args),
        ("INSTR", 2) => "CASE WHEN {0} <> '' THEN COALESCE(INSTR({0}, {1}), 0) ELSE 0 END",
        ("SPLIT", _) => {
            "CASE WHEN {0} = '' AND {1} IS NOT NULL THEN ARRAY[CAST('' AS STRING)] ELSE SPLIT({0}, {1}) END"
        }
        ("REGEXP_EXTRACT", 2) => "REGEXP_EXTRACT({1}, {0}, 0)",
        ("REGEXP_EXTRACT", _) => "REGEXP_EXTRACT({1}, {0}, {2})",
        ("REGEXP_REPLACE", _) if text_argument(function, call, 2)?.is_some_and(|it| it.contains(['$', '\\'])) => {
            return Err(unsupported("groups and escapes in the replacement of REGEXP_REPLACE"));
        }
        ("REGEXP_REPLACE", _) => "REGEXP_REPLACE({*})",
        ("EXTRACTJSONFIELD", _) => return json_field(&args[0], text_argument(function, call, 1)?.unwrap_or_default()),
        ("ABS", _) if matches!(first_type, SqlType::Int | SqlType::BigInt) => {
            return fill("CASE WHEN {0} < 0 THEN {1} ELSE {0} END", &[&args[0], &negate(&args[0], first_type)?]);
        }
        ("ABS", _) => "ABS({0})",
        ("CEIL" | "FLOOR", _) => return typed(&format!("{function}({})", args[0]), &call.ty),
        ("ROUND", _) => return round(call, &args[0]),
        ("PI", _) => "PI()",
        ("GREATEST", _) => "ARRAY_MAX(ARRAY[{*}])",
        ("LEAST", _) => "ARRAY_MIN(ARRAY[{*}])",
        ("GEO_DISTANCE", _) => return geo_distance(args, text_argument(function, call, 4)?.unwrap_or_default()),
        ("ARRAY_CONTAINS", _) => "(ARRAY_CONTAINS({0}, {1}) IS TRUE)",
        ("ARRAY_DISTINCT", _) => "ARRAY_DISTINCT({0})",
        ("ARRAY_MAX", _) => "ARRAY_MAX({0})",
        ("ARRAY_MIN", _) => "ARRAY_MIN({0})",
        ("ARRAY_JOIN", _) => {
            let texts = cast(&args[0], first_type, &SqlType::array(SqlType::String)).map_err(|_| refusal())?;
            return fill("ARRAY_JOIN({0}, COALESCE({1}, ''), 'null')", &[&*texts, args.get(1).map_or("','", |it| it)]);
        }
        _ => return Err(refusal()),
    };
    fill(template, args)
}

/// Returns whether Flink's `JSON_STRING` writes a type in another way.
fn has_other_json(ty: &SqlType) -> bool {
    ty.is_temporal() || matches!(ty, SqlType::Double | SqlType::Decimal(..))
}

/// Flink's `JSON_STRING` copies the names of fields into generated Java code, without escaping them.
fn has_special_field_name(ty: &SqlType) -> bool {
    ty.fields().iter().any(|field| !field.name.chars().all(|it| it.is_alphanumeric() || it == '_'))
}

fn substring(call: &Expr, args: &[String]) -> Result<String> {
    let start = match call.args[1].as_literal() {
        Some(Value::Int(1..)) => args[1].clone(),
        _ => fill("GREATEST(CASE WHEN {1} < 0 THEN CHAR_LENGTH({0}) + {1} + 1 ELSE {1} END, 1)", args)?,
    };
    // Flink adds the start and the length as integers.
    let length = args.get(2).map(|length| format!(", LEAST(GREATEST({length}, 0), 1000000000)"));
    Ok(format!("SUBSTRING({}, {start}{})", args[0], length.unwrap_or_default()))
}

fn json_field(json: &str, path: &str) -> Result<String> {
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    let is_index = |index: &str| index.strip_suffix(']').is_some_and(|digits| digits.parse::<u16>().is_ok());
    let is_step = |(position, step): (usize, &str)| {
        let mut parts = step.split('[');
        parts.next().is_some_and(|name| if position == 0 { name == "$" } else { is_name(name) }) && parts.all(is_index)
    };
    if !path.split('.').enumerate().all(is_step) {
        return Err(unsupported(format!("the path '{}', but only names and indexes as in $.a[0]", excerpt(path))));
    }
    fill("COALESCE(JSON_VALUE({0}, {1}), JSON_QUERY({0}, {1}))", &[json, &string(path)])
}

/// Flink rounds a tie away from zero, so the number is first raised by less than its last digit.
fn round(call: &Expr, number: &str) -> Result<String> {
    let places = match call.args.get(1).map(Expr::as_literal) {
        None => 0,
        Some(Some(Value::Int(places @ 0..=12))) => *places,
        Some(_) => return Err(unsupported("ROUND unless its places are a literal from 0 to 12")),
    };
    match call.args[0].ty {
        SqlType::Decimal(precision, scale) if precision + 3 <= PRECISION_MAX => {
            typed(&format!("ROUND({number} + 0.{}1, {places})", "0".repeat(scale as usize)), &call.ty)
        }
        SqlType::Double => {
            let template = "CASE WHEN ABS({0}) < 1E15 \
                THEN ROUND({0} * CASE WHEN {0} < 0 THEN 9.999999999999999E-1 ELSE 1E0 END, {1}) ELSE {0} END";
            cast(&fill(template, &[number, &places.to_string()])?, &SqlType::Double, &call.ty)
        }
        SqlType::Int | SqlType::BigInt => typed(number, &call.ty),
        ref ty => Err(unsupported(format!("ROUND({ty})"))),
    }
}

fn geo_distance(args: &[String], unit: &str) -> Result<String> {
    let radius = match &*unit.trim().to_lowercase() {
        "" | "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => "6371E0",
        "mi" | "mile" | "miles" => "3959E0",
        _ => return Err(unsupported(format!("the unit '{}'", excerpt(unit)))),
    };
    let template = "CASE WHEN ABS({0}) <= 90 AND ABS({2}) <= 90 AND ABS({1}) <= 180 AND ABS({3}) <= 180 \
        THEN 2 * ASIN(SQRT(LEAST(1E0, POWER(SIN(RADIANS({2} - {0}) / 2), 2) \
        + POWER(SIN(RADIANS({3} - {1}) / 2), 2) * COS(RADIANS({0})) * COS(RADIANS({2}))))) * {4} END";
    fill(template, &[args[0].as_str(), &args[1], &args[2], &args[3], radius])
}
