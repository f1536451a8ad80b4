//! Functions on numbers. `libm` gives the same results on all machines.

use bigdecimal::{BigDecimal, RoundingMode};

use super::function::{Call, Function, Outcome, scalar};
use crate::error::{DataError, excerpt};
use crate::types::SqlType;
use crate::value::Value;
use crate::{cast, decimal, operators};

const UNARY: &str = "x DOUBLE -> DOUBLE";
const SAME: &str = "x NUMBER -> NUMBER";
const ROUNDING: &str =
    "x BIGINT -> BIGINT; x DECIMAL, places INT? -> DECIMAL; x DOUBLE -> BIGINT; x DOUBLE, places INT -> DOUBLE";
const EARTH_KM: f64 = 6_371.0;
const EARTH_MILES: f64 = 3_959.0;

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("ABS", SAME, "Returns the absolute value.", &["ABS(-2.50) == 2.50"], abs),
    scalar("ACOS", UNARY, "Returns the arc cosine in radians.", &["ACOS(1) == 0.0"], |args, _| unary(args, libm::acos)),
    scalar("ASIN", UNARY, "Returns the arc sine in radians.", &["ASIN(1) == 1.5707963267948966"],
        |args, _| unary(args, libm::asin)),
    scalar("ATAN", UNARY, "Returns the arc tangent in radians.", &["ATAN(1) == 0.7853981633974483"],
        |args, _| unary(args, libm::atan)),
    scalar("ATAN2", "y DOUBLE, x DOUBLE -> DOUBLE", "Returns the angle of a point in radians.",
        &["ATAN2(0, -1) == 3.141592653589793"],
        |args, _| Ok(Value::Double(libm::atan2(args[0].as_f64(), args[1].as_f64())))),
    scalar("CBRT", UNARY, "Returns the cube root.", &["CBRT(-8) == -2.0"], |args, _| unary(args, libm::cbrt)),
    scalar("CEIL", SAME, "Rounds up.", &["CEIL(9.1) == 10.0"],
        |args, call| to_whole(&args[0], libm::ceil, RoundingMode::Ceiling, call.result_type)).refined(one_more_digit),
    scalar("COS", UNARY, "Returns the cosine of radians.", &["COS(PI()) == -1.0"], |args, _| unary(args, libm::cos)),
    scalar("COSH", UNARY, "Returns the hyperbolic cosine.", &["COSH(0) == 1.0"], |args, _| unary(args, libm::cosh)),
    scalar("COT", UNARY, "Returns the cotangent of radians.", &["ROUND(COT(1), 3) == 0.642"],
        |args, _| unary(args, |x| 1.0 / libm::tan(x))),
    scalar("DEGREES", UNARY, "Converts radians to degrees.", &["DEGREES(PI()) == 180.0"],
        |args, _| unary(args, f64::to_degrees)),
    scalar("EXP", UNARY, "Returns *e* to the power of `x`.", &["ROUND(EXP(2), 3) == 7.389"],
        |args, _| unary(args, libm::exp)),
    scalar("FLOOR", SAME, "Rounds down.", &["FLOOR(-1.5) == -2.0"],
        |args, call| to_whole(&args[0], libm::floor, RoundingMode::Floor, call.result_type)).refined(one_more_digit),
    scalar("GEO_DISTANCE", "lat1 DOUBLE, lon1 DOUBLE, lat2 DOUBLE, lon2 DOUBLE, unit STRING? -> DOUBLE",
        "Returns the great-circle distance between two points, in `KM` (the default) or `MILES`.",
        &["ROUND(GEO_DISTANCE(0, 0, 0, 90)) == 10008"], geo_distance).with_nulls(),
    scalar("GREATEST", "values SIMPLE... -> SIMPLE", "Returns the largest argument that is not NULL.",
        &["GREATEST(3, NULL, 7) == 7"],
        |args, _| Ok(args.iter().max().cloned().unwrap_or_default())).with_nulls(),
    scalar("LEAST", "values SIMPLE... -> SIMPLE", "Returns the smallest argument that is not NULL.",
        &["LEAST(3, NULL, 7) == 3"],
        |args, _| Ok(args.iter().filter(|it| !it.is_null()).min().cloned().unwrap_or_default())).with_nulls(),
    scalar("LN", UNARY, "Returns the natural logarithm.", &["LN(1) == 0.0"], |args, _| unary(args, libm::log)),
    scalar("LOG", "x DOUBLE -> DOUBLE; base DOUBLE, x DOUBLE -> DOUBLE",
        "Returns a logarithm, by default the natural one.",
        &["LOG(2, 8) == 3.0"], log),
    scalar("PI", "-> DOUBLE", "Returns π.", &["PI() == 3.141592653589793"],
        |_, _| Ok(Value::Double(std::f64::consts::PI))),
    scalar("POWER", "base DOUBLE, exponent DOUBLE -> DOUBLE", "Raises `base` to a power.", &["POWER(2, 10) == 1024.0"],
        |args, _| Ok(Value::Double(libm::pow(args[0].as_f64(), args[1].as_f64())))),
    scalar("RADIANS", UNARY, "Converts degrees to radians.", &["RADIANS(180) == 3.141592653589793"],
        |args, _| unary(args, f64::to_radians)),
    scalar("RANDOM", "-> DOUBLE", "Returns a random number that is at least 0 and less than 1.",
        &["FLOOR(RANDOM()) == 0.0"],
        |_, call| Ok(Value::Double((call.cx.random() >> 11) as f64 / (1_u64 << 53) as f64))),
    scalar("ROUND", ROUNDING, "Rounds to the nearest number with `places` decimal places, and upwards in a tie.",
        &["ROUND(9.5) == 10", "ROUND(-2.5) == -2", "ROUND(1.256, 2) == 1.260", "ROUND(1234E0, -2) == 1200.0"],
        |args, call| round(args, decimal::round_half_ceiling, call.result_type))
        .refined(|ty, args| one_more_digit(without_fraction(ty, args), args)),
    scalar("SIGN", "x DOUBLE -> INT", "Returns -1, 0 or 1.", &["SIGN(-0.2) == -1"],
        |args, _| Ok(Value::Int(args[0].as_f64().partial_cmp(&0.0).map_or(0, |order| order as i32)))),
    scalar("SIN", UNARY, "Returns the sine of radians.", &["SIN(PI() / 2) == 1.0"], |args, _| unary(args, libm::sin)),
    scalar("SINH", UNARY, "Returns the hyperbolic sine.", &["ROUND(SINH(1), 3) == 1.175"],
        |args, _| unary(args, libm::sinh)),
    scalar("SQRT", UNARY, "Returns the square root.", &["SQRT(2.25) == 1.5"], |args, _| unary(args, libm::sqrt)),
    scalar("TAN", UNARY, "Returns the tangent of radians.", &["ROUND(TAN(1), 3) == 1.557"],
        |args, _| unary(args, libm::tan)),
    scalar("TANH", UNARY, "Returns the hyperbolic tangent.", &["ROUND(TANH(1), 3) == 0.762"],
        |args, _| unary(args, libm::tanh)),
    scalar("TRUNC", ROUNDING, "Like ROUND, but always towards zero.", &["TRUNC(-2.9) == -2"],
        |args, call| round(args, |number, places| decimal::round(number, places, RoundingMode::Down), call.result_type))
        .refined(without_fraction),
];

/// Rounding can turn 9.9 into 10.
fn one_more_digit(ty: SqlType, _: &[SqlType]) -> SqlType {
    if let SqlType::Decimal(precision, scale) = ty { SqlType::Decimal(precision + 1, scale) } else { ty }
}

fn without_fraction(ty: SqlType, args: &[SqlType]) -> SqlType {
    match (ty, args) {
        (SqlType::Decimal(precision, scale), [_]) => SqlType::Decimal((precision - scale).max(1), 0),
        (ty, _) => ty,
    }
}

fn unary(args: &[Value], function: fn(f64) -> f64) -> Outcome {
    Ok(Value::Double(function(args[0].as_f64())))
}

fn abs(args: &[Value], call: &mut Call<'_>) -> Outcome {
    match &args[0] {
        Value::Decimal(number) => Ok(Value::decimal(number.abs())),
        value if value.as_f64().is_sign_negative() => operators::negate(value, call.result_type),
        value => Ok(value.clone()),
    }
}

fn to_whole(value: &Value, on_double: fn(f64) -> f64, mode: RoundingMode, ty: &SqlType) -> Outcome {
    match value {
        Value::Double(number) => Ok(Value::Double(on_double(*number))),
        Value::Decimal(number) => cast::number(&Value::decimal(decimal::round(number, 0, mode)), ty),
        _ => Ok(value.clone()),
    }
}

fn round(args: &[Value], round: fn(&BigDecimal, i64) -> BigDecimal, ty: &SqlType) -> Outcome {
    let exact = match &args[0] {
        Value::Double(number) => decimal::from_f64(*number),
        Value::Decimal(number) => Some(BigDecimal::clone(number)),
        _ => None,
    };
    let rounded = exact.map(|exact| Value::decimal(round(&exact, args.get(1).map_or(0, Value::as_i64))));
    cast::number(rounded.as_ref().unwrap_or(&args[0]), ty)
}

fn log(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let [base, x] = args else { return unary(args, libm::log) };
    let base = base.as_f64();
    Ok(Value::Double(if base <= 0.0 || base == 1.0 { f64::NAN } else { libm::log(x.as_f64()) / libm::log(base) }))
}

fn geo_distance(args: &[Value], _: &mut Call<'_>) -> Outcome {
    if args[..4].iter().any(Value::is_null) {
        return Ok(Value::Null);
    }
    let [lat1, lon1, lat2, lon2] = [0, 1, 2, 3].map(|index| args[index].as_f64());
    if lat1.abs().max(lat2.abs()) > 90.0 || lon1.abs().max(lon2.abs()) > 180.0 {
        return Err(DataError::new("latitudes must be between -90 and 90, and longitudes between -180 and 180"));
    }
    let radius = match &*args.get(4).map_or("", Value::as_str).trim().to_lowercase() {
        "" | "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => EARTH_KM,
        "mi" | "mile" | "miles" => EARTH_MILES,
        other => return Err(DataError::new(format!("unknown unit '{}': use KM or MILES", excerpt(other)))),
    };
    let haversine = |degrees: f64| libm::pow(libm::sin(degrees.to_radians() / 2.0), 2.0);
    let cosine = |degrees: f64| libm::cos(degrees.to_radians());
    let angle = haversine(lat2 - lat1) + haversine(lon2 - lon1) * cosine(lat1) * cosine(lat2);
    Ok(Value::Double(2.0 * libm::asin(libm::sqrt(angle.min(1.0))) * radius))
}
