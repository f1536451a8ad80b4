//! Decimals with a bounded number of digits.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Signed as _, Zero as _};

use crate::error::{DataError, excerpt};
use crate::limits::PRECISION_MAX;
use crate::types::SqlType;

/// The most digits, and the largest exponent, of a number that is read. Larger ones would take too long to rescale.
const DIGITS_MAX: usize = 2 * PRECISION_MAX as usize;

pub(crate) fn parse(text: &str) -> Option<BigDecimal> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let exponent: i32 = exponent.parse().ok()?;
    let digits = [whole, fraction].concat();
    let is_bounded = digits.len() <= DIGITS_MAX && exponent.unsigned_abs() as usize <= DIGITS_MAX;
    if !is_bounded || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let unscaled: BigInt = digits.parse().ok()?;
    let unscaled = if mantissa.starts_with('-') { -unscaled } else { unscaled };
    Some(BigDecimal::new(unscaled, fraction.len() as i64 - i64::from(exponent)))
}

/// Reads the unscaled value in big-endian two's complement.
pub(crate) fn from_bytes(bytes: &[u8], scale: i64) -> Result<BigDecimal, DataError> {
    if bytes.len() > DIGITS_MAX / 2 || scale.unsigned_abs() > DIGITS_MAX as u64 {
        return Err(DataError::new("the decimal has too many digits"));
    }
    Ok(BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale))
}

pub(crate) fn to_bytes(number: &BigDecimal) -> Vec<u8> {
    number.as_bigint_and_scale().0.to_signed_bytes_be()
}

/// Returns the shortest decimal that reads back as `number`, unless that is infinite or NaN.
pub(crate) fn from_f64(number: f64) -> Option<BigDecimal> {
    parse(&format!("{number:e}"))
}

pub(crate) fn to_f64(number: &BigDecimal) -> f64 {
    let (unscaled, scale) = number.as_bigint_and_scale();
    format!("{unscaled}e{}", -scale).parse().unwrap_or(f64::NAN)
}

/// Returns the narrowest type of a literal.
pub(crate) fn type_of(number: &BigDecimal) -> SqlType {
    let scale = number.fractional_digit_count();
    let whole = (number.digits() as i64 - scale).max(1);
    SqlType::Decimal((whole + scale.max(0)) as u32, scale.max(0) as u32)
}

/// Rounds half away from zero to `scale`. Fails if the result has more than `precision` digits.
pub(crate) fn round_to(number: &BigDecimal, precision: u32, scale: u32) -> Result<BigDecimal, DataError> {
    let rounded = number.with_scale_round(scale.into(), RoundingMode::HalfUp);
    if !rounded.is_zero() && rounded.digits() > u64::from(precision) {
        let shown = excerpt(number.to_plain_string());
        return Err(DataError::new(format!("{shown} is too large for DECIMAL({precision}, {scale})")));
    }
    Ok(rounded)
}

/// Like [`round_to`], but fails if rounding would change the number.
pub(crate) fn fit(number: &BigDecimal, precision: u32, scale: u32) -> Result<BigDecimal, DataError> {
    let rounded = round_to(number, precision, scale)?;
    if rounded != *number {
        let shown = excerpt(number.to_plain_string());
        return Err(DataError::new(format!("{shown} has too many decimal places for DECIMAL({precision}, {scale})")));
    }
    Ok(rounded)
}

/// Divides with one digit more than `scale`, which is enough to round correctly. `divisor` must not be zero.
pub(crate) fn divide(dividend: &BigDecimal, divisor: &BigDecimal, scale: u32) -> BigDecimal {
    let (divisor, divisor_scale) = divisor.as_bigint_and_scale();
    let scale = i64::from(scale) + 1;
    let (dividend, _) = dividend.with_scale(scale + divisor_scale).into_bigint_and_scale();
    BigDecimal::new(dividend / &*divisor, scale)
}

/// Rounds to `places`, with ties towards positive infinity.
pub(crate) fn round_half_ceiling(number: &BigDecimal, places: i64) -> BigDecimal {
    let mode = if number.is_negative() { RoundingMode::HalfDown } else { RoundingMode::HalfUp };
    round(number, places, mode)
}

pub(crate) fn round(number: &BigDecimal, places: i64, mode: RoundingMode) -> BigDecimal {
    number.with_scale_round(places.clamp(-(DIGITS_MAX as i64), DIGITS_MAX as i64), mode)
}
