//! Arbitrary-precision decimals, compatible with `java.math.BigDecimal`.
//!
//! The text form matches `BigDecimal`, and the binary form matches `org.apache.kafka.connect.data.Decimal`. The
//! `bigdecimal` crate does the arithmetic; this module adds limits on its cost.

use std::fmt;
use std::sync::Arc;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, Signed as _, ToPrimitive as _, Zero as _};

use crate::data::{Kind, Schema, Value};

/// The schema name of the Decimal logical type.
pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
/// The schema parameter that holds the scale.
const SCALE: &str = "scale";
/// Longer numbers are rejected, because base conversion takes quadratic time.
const DIGITS_MAX: usize = 4_096;
/// The length of the binary form of the largest such number.
const BYTES_MAX: usize = 1_701;
/// 10^64 is a multiple of 2^64, so further trailing zeros do not change the low 64 bits.
const BITS: i64 = 64;

/// The number `unscaled * 10^-scale`, where `unscaled` is an integer. Numbers with different scales are not equal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decimal {
    unscaled: BigInt,
    scale: i32,
}

impl Decimal {
    /// Parses digits with an optional sign, decimal point and exponent. Returns `None` if the text is malformed or has
    /// more than 4,096 digits.
    pub fn parse(text: &str) -> Option<Self> {
        // `bigdecimal` has no limits, and also accepts underscores.
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let digits = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa).replacen('.', "", 1);
        if !(1..=DIGITS_MAX).contains(&digits.len()) || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let (unscaled, scale) = mantissa.parse::<BigDecimal>().ok()?.into_bigint_and_exponent();
        Some(Self { unscaled, scale: i32::try_from(scale).ok()?.checked_sub(exponent.parse().ok()?)? })
    }

    /// Decodes the binary form: the unscaled value in big-endian two's complement.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` is empty or longer than 1,701 bytes, which is enough for 4,096 digits.
    pub fn from_bytes(bytes: &[u8], scale: i32) -> Result<Self, String> {
        if !(1..=BYTES_MAX).contains(&bytes.len()) {
            return Err(format!(
                "invalid decimal of {} bytes: the length must be between 1 and {BYTES_MAX}",
                bytes.len()
            ));
        }
        Ok(Self { unscaled: BigInt::from_signed_bytes_be(bytes), scale })
    }

    /// Returns the shortest encoding that [`Decimal::from_bytes`] accepts.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.unscaled.to_signed_bytes_be()
    }

    fn number(&self) -> BigDecimal {
        BigDecimal::new(self.unscaled.clone(), self.scale.into())
    }

    /// Rescales the number. Returns `None` if that would need rounding or more than 4,096 digits.
    #[must_use]
    pub fn with_scale(&self, scale: i32) -> Option<Self> {
        if self.unscaled.is_zero() || scale == self.scale {
            return Some(Self { scale, ..self.clone() });
        }
        // Count the digits first, because a large difference in scale would take unbounded time and memory.
        let number = self.number();
        let digits = number.digits() as i64 + i64::from(scale) - i64::from(self.scale);
        let rescaled = (1..=DIGITS_MAX as i64).contains(&digits).then(|| number.with_scale(scale.into()))?;
        (rescaled == number).then(|| Self { unscaled: rescaled.into_bigint_and_exponent().0, scale })
    }

    /// Returns the low 64 bits of the integer part, like `BigDecimal.longValue`.
    pub fn low_bits(&self) -> i64 {
        let scale = i64::from(self.scale).clamp(-BITS, self.number().digits() as i64);
        let (integer, _) = BigDecimal::new(self.unscaled.clone(), scale).with_scale(0).into_bigint_and_exponent();
        let low = integer.iter_u64_digits().next().unwrap_or(0) as i64;
        if integer.is_negative() { low.wrapping_neg() } else { low }
    }

    /// Returns the number if it is an integer that fits in `i64`.
    pub fn as_i64(&self) -> Option<i64> {
        self.with_scale(0)?.unscaled.to_i64()
    }

    /// Returns the number of digits after the decimal point. A negative scale counts implied trailing zeros.
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// Returns the nearest `f32`, or infinity on overflow.
    pub fn to_f32(&self) -> f32 {
        self.scientific().parse().unwrap_or(f32::NAN)
    }

    /// Returns the nearest `f64`, or infinity on overflow.
    pub fn to_f64(&self) -> f64 {
        self.scientific().parse().unwrap_or(f64::NAN)
    }

    fn scientific(&self) -> String {
        format!("{}e{}", self.unscaled, -i64::from(self.scale))
    }

    /// Returns the schema for this number's scale, like `Decimal.schema`.
    pub fn schema(&self) -> Schema {
        Schema {
            name: Some(DECIMAL.to_owned()),
            version: Some(1),
            parameters: vec![(SCALE.to_owned(), self.scale.to_string())],
            ..Schema::new(Kind::Bytes)
        }
    }
}

/// Returns the scale of a Decimal schema, or `None` for any other schema.
pub fn scale(schema: &Schema) -> Option<i32> {
    let parameter = schema.parameters.iter().find(|(key, _)| key == SCALE);
    (schema.name.as_deref() == Some(DECIMAL)).then(|| parameter?.1.parse().ok()).flatten()
}

/// Formats like `BigDecimal.toString`: with an exponent if the scale is negative or the magnitude is below 10^-6.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.unscaled.is_negative() {
            f.write_str("-")?;
        }
        let digits = self.unscaled.magnitude().to_string();
        let exponent = digits.len() as i64 - 1 - i64::from(self.scale);
        let (first, rest) = digits.split_at(1);
        let Some(scale) = usize::try_from(self.scale).ok().filter(|_| exponent >= -6) else {
            let point = if rest.is_empty() { "" } else { "." };
            return write!(f, "{first}{point}{rest}E{exponent:+}");
        };
        match digits.len().checked_sub(scale) {
            _ if scale == 0 => f.write_str(&digits),
            Some(integer @ 1..) => write!(f, "{}.{}", &digits[..integer], &digits[integer..]),
            _ => write!(f, "0.{digits:0>scale$}"),
        }
    }
}

/// Replaces every decimal in `value` with a JSON number that has its digits. Returns `None` if there are no decimals.
pub fn as_numbers(value: &Value, schema: Option<&Schema>) -> Option<Value> {
    match value {
        Value::Bytes(bytes) => {
            let number = Decimal::from_bytes(bytes, scale(schema?)?).ok()?;
            crate::number::number(number.to_string().as_bytes())
        }
        Value::Array(values) => {
            let Kind::Array(items) = &schema?.kind else { return None };
            map_if_changed(values, |value| as_numbers(value, Some(items))).map(Value::Array)
        }
        Value::Map(entries) => {
            let Kind::Map(_, values) = &schema?.kind else { return None };
            let changed = |(key, value): &(Value, Value)| Some((key.clone(), as_numbers(value, Some(values))?));
            map_if_changed(entries, changed).map(Value::Map)
        }
        Value::Struct(schema, values) => {
            let Kind::Struct(fields) = &schema.kind else { return None };
            let mut fields = fields.iter();
            let changed = |value: &Value| as_numbers(value, fields.next().map(|field| &*field.schema));
            map_if_changed(values, changed).map(|values| Value::Struct(Arc::clone(schema), values))
        }
        _ => None,
    }
}

/// Applies `change` to each item, keeping the items for which it returns `None`. Returns `None` if nothing changed.
fn map_if_changed<T: Clone>(items: &[T], mut change: impl FnMut(&T) -> Option<T>) -> Option<Vec<T>> {
    let changed: Vec<Option<T>> = items.iter().map(&mut change).collect();
    if changed.iter().all(Option::is_none) {
        return None;
    }
    Some(changed.into_iter().zip(items).map(|(changed, item)| changed.unwrap_or_else(|| item.clone())).collect())
}
