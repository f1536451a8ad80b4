//! Finds the type that keeps the digits of a JSON number without a schema.

use std::io::Write as _;

use crate::data::Value;

/// A normal `f64` keeps any number with this many digits.
const FLOAT_DIGITS: usize = 15;
/// Every integer of this length fits an `i64`.
const INTEGER_BYTES: usize = 18;

/// Converts the text of a number to the nearest float. Kafka has no negative zero, because it parses a `BigDecimal`.
pub(crate) fn float<T: std::str::FromStr + std::ops::Add<Output = T> + Default>(text: &[u8]) -> Option<T> {
    Some(std::str::from_utf8(text).ok()?.parse::<T>().ok()? + T::default())
}

/// Returns a `Float64` if that is written with the same digits again, and otherwise a `Number`. Returns `None` if the
/// text is not a number.
pub fn number(text: &[u8]) -> Option<Value> {
    let nearest: f64 = float(text)?;
    let is_long_integer = text.len() > INTEGER_BYTES && !text.iter().any(|byte| b".eE".contains(byte));
    if !is_long_integer && has_digits(nearest, text, false) {
        return Some(Value::Float64(nearest));
    }
    // The parser accepts leading zeros, but other readers do not.
    let (sign, mut rest) = text.split_at(usize::from(text.starts_with(b"-")));
    while let [b'0', b'0'..=b'9', ..] = rest {
        rest = &rest[1..];
    }
    Some(Value::Number(bytes::Bytes::from([sign, rest].concat()).into()))
}

/// Returns the `f64` that a number spells, in the shortest form or with more of its digits, as C's `%.17g` does.
pub fn exact_float(text: &[u8]) -> Option<f64> {
    let nearest = float(text)?;
    (has_digits(nearest, text, false) || has_digits(nearest, text, true)).then_some(nearest)
}

/// Returns whether a float is written with the digits of `text`: in its shortest form, or `is_rounded` to as many.
fn has_digits(nearest: f64, text: &[u8], is_rounded: bool) -> bool {
    let count = significant_digits(text).count();
    if count == 0 || (count <= FLOAT_DIGITS && nearest.is_normal()) {
        return true;
    }
    let mut buffer = [0; 64];
    let mut unused = &mut buffer[..];
    let places = count - 1;
    let written = if is_rounded { write!(unused, "{nearest:.places$e}") } else { write!(unused, "{nearest:e}") };
    written.is_ok() && significant_digits(&buffer).eq(significant_digits(text))
}

fn significant_digits(text: &[u8]) -> impl Iterator<Item = &u8> {
    let mantissa = text.split(|byte| matches!(byte, b'e' | b'E')).next().unwrap_or_default();
    let is_significant = |byte: &u8| matches!(byte, b'1'..=b'9');
    let start = mantissa.iter().position(is_significant).unwrap_or(0);
    let end = mantissa.iter().rposition(is_significant).map_or(0, |last| last + 1);
    mantissa[start..end].iter().filter(|byte| **byte != b'.')
}
