//! Arbitrary-precision decimals, compatible with `java.math.BigDecimal`.
//!
//! The text form matches `BigDecimal`, and the binary form matches `org.apache.kafka.connect.data.Decimal`. Arithmetic
//! is not supported.

use std::fmt;
use std::sync::Arc;

use crate::data::{Kind, Schema, Value};

/// The schema name of the Decimal logical type.
pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
/// The schema parameter that holds the scale.
const SCALE: &str = "scale";
/// Longer numbers are rejected, because base conversion takes quadratic time.
const DIGITS_MAX: usize = 4_096;
/// 10^64 is a multiple of 2^64, so further trailing zeros do not change the low 64 bits.
const BITS: u32 = 64;

/// The number `unscaled * 10^-scale`, where `unscaled` is an integer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decimal {
    negative: bool,
    /// The unscaled value in ASCII digits, without leading zeros.
    digits: String,
    scale: i32,
}

impl Decimal {
    /// Parses digits with an optional sign, decimal point and exponent. Returns `None` if the text is malformed or has
    /// more than 4,096 digits.
    pub fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
            None => (text, 0),
        };
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (integer, rest) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = format!("{integer}{rest}");
        if digits.is_empty() || digits.len() > DIGITS_MAX || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let scale = i32::try_from(rest.len()).ok()?.checked_sub(exponent)?;
        Some(Self::new(mantissa.starts_with('-'), &digits, scale))
    }

    fn new(negative: bool, digits: &str, scale: i32) -> Self {
        let digits = digits.trim_start_matches('0');
        let digits = if digits.is_empty() { "0" } else { digits };
        Self { negative: negative && digits != "0", digits: digits.to_owned(), scale }
    }

    /// Decodes the binary form: the unscaled value in big-endian two's complement.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` is empty or longer than 1,365 bytes, which keeps the number below 4,096 digits.
    pub fn from_bytes(bytes: &[u8], scale: i32) -> Result<Self, String> {
        if bytes.is_empty() || bytes.len() > DIGITS_MAX / 3 {
            return Err(format!(
                "invalid decimal of {} bytes: the length must be between 1 and {}",
                bytes.len(),
                DIGITS_MAX / 3
            ));
        }
        let negative = bytes[0] >= 0x80;
        let mut rest = bytes.to_vec();
        if negative {
            negate(&mut rest);
        }
        let mut digits = Vec::new();
        while rest.iter().any(|byte| *byte != 0) {
            let mut remainder = 0;
            for byte in &mut rest {
                let value = remainder << 8 | u32::from(*byte);
                *byte = (value / 10) as u8;
                remainder = value % 10;
            }
            digits.push(b'0' + remainder as u8);
        }
        digits.reverse();
        Ok(Self::new(negative, &String::from_utf8_lossy(&digits), scale))
    }

    /// Returns the shortest encoding that [`Decimal::from_bytes`] accepts.
    pub fn to_bytes(&self) -> Vec<u8> {
        // Little-endian until it is reversed below.
        let mut bytes: Vec<u8> = Vec::new();
        for digit in self.digits.bytes() {
            let mut carry = u32::from(digit - b'0');
            for byte in &mut bytes {
                carry += u32::from(*byte) * 10;
                *byte = carry as u8;
                carry >>= 8;
            }
            if carry > 0 {
                bytes.push(carry as u8);
            }
        }
        bytes.push(0);
        bytes.reverse();
        if self.negative {
            negate(&mut bytes);
        }
        let is_redundant = |pair: &[u8]| matches!((pair[0], pair[1] >= 0x80), (0, false) | (0xff, true));
        let first = bytes.windows(2).take_while(|pair| is_redundant(pair)).count();
        bytes.split_off(first)
    }

    /// Rescales the number. Returns `None` if that would need rounding or more than 4,096 digits.
    #[must_use]
    pub fn with_scale(&self, scale: i32) -> Option<Self> {
        let more = i64::from(scale) - i64::from(self.scale);
        let count = usize::try_from(more.unsigned_abs()).ok()?;
        if self.digits == "0" {
            return Some(Self { scale, ..self.clone() });
        }
        let digits = if more >= 0 {
            (self.digits.len() + count <= DIGITS_MAX).then(|| self.digits.clone() + &"0".repeat(count))?
        } else {
            let (kept, cut) = self.digits.split_at(self.digits.len().checked_sub(count)?);
            (!kept.is_empty() && cut.bytes().all(|digit| digit == b'0')).then(|| kept.to_owned())?
        };
        Some(Self { negative: self.negative, digits, scale })
    }

    /// Returns the low 64 bits of the integer part, like `BigDecimal.longValue`.
    pub fn low_bits(&self) -> i64 {
        let integer = (self.digits.len() as i64 - i64::from(self.scale.max(0))).max(0) as usize;
        let add = |sum: i64, digit: u8| sum.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
        let number = self.digits.bytes().take(integer).fold(0, add);
        let zeros = self.scale.min(0).unsigned_abs().min(BITS);
        let number = (0..zeros).fold(number, |sum, _| sum.wrapping_mul(10));
        if self.negative { number.wrapping_neg() } else { number }
    }

    /// Returns the number if it is an integer that fits in `i64`.
    pub fn as_i64(&self) -> Option<i64> {
        let integer = self.with_scale(0)?;
        format!("{}{}", if self.negative { "-" } else { "" }, integer.digits).parse().ok()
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
        format!("{}{}e{}", if self.negative { "-" } else { "" }, self.digits, -i64::from(self.scale))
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

/// Negates a big-endian two's complement integer in place.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        let (sum, over) = (!*byte).overflowing_add(u8::from(carry));
        (*byte, carry) = (sum, over);
    }
}

/// Formats like `BigDecimal.toString`: with an exponent if the scale is negative or the magnitude is below 10^-6.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.negative {
            f.write_str("-")?;
        }
        let exponent = self.digits.len() as i64 - 1 - i64::from(self.scale);
        let (first, rest) = self.digits.split_at(1);
        let Some(scale) = usize::try_from(self.scale).ok().filter(|_| exponent >= -6) else {
            let point = if rest.is_empty() { "" } else { "." };
            return write!(f, "{first}{point}{rest}E{exponent:+}");
        };
        match self.digits.len().checked_sub(scale) {
            _ if scale == 0 => f.write_str(&self.digits),
            Some(integer @ 1..) => write!(f, "{}.{}", &self.digits[..integer], &self.digits[integer..]),
            _ => write!(f, "0.{:0>scale$}", self.digits),
        }
    }
}

/// Replaces every decimal in `value` with a [`Value::Float64`]. Returns `None` if there are no decimals.
pub fn as_numbers(value: &Value, schema: Option<&Schema>) -> Option<Value> {
    match value {
        Value::Bytes(bytes) => {
            let number = Decimal::from_bytes(bytes, scale(schema?)?).ok()?;
            Some(Value::Float64(number.to_f64()))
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
