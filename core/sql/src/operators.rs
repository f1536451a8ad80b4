//! Arithmetic, comparisons and LIKE.

use std::cmp::Ordering;

use bigdecimal::Zero as _;
use serde::{Deserialize, Serialize};

use crate::error::DataError;
use crate::limits::VALUE_BYTES_MAX;
use crate::types::SqlType;
use crate::value::Value;
use crate::{cast, decimal};

/// The most characters that one LIKE compares.
const LIKE_STEPS_MAX: usize = 50_000_000;

/// An arithmetic operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the usual names")]
pub enum Arithmetic {
    /// Also joins strings.
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// A comparison. All but `Distinct` are false if an operand is NULL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the usual names")]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Distinct,
}

impl Arithmetic {
    /// Returns the operator as SQL.
    pub fn symbol(self) -> &'static str {
        ["+", "-", "*", "/", "%"][self as usize]
    }

    /// Returns the type of the result, or `None` if the operator does not apply.
    pub(crate) fn result_type(self, left: &SqlType, right: &SqlType) -> Option<SqlType> {
        let left = if *left == SqlType::Null { right } else { left };
        let right = if *right == SqlType::Null { left } else { right };
        if (self, left, right) == (Self::Add, &SqlType::String, &SqlType::String) {
            return Some(SqlType::String);
        }
        let wider = if left.numeric_rank()? >= right.numeric_rank()? { left } else { right };
        if !matches!(wider, SqlType::Decimal(..)) {
            return Some(wider.clone());
        }
        let (left_whole, left_scale) = left.digits()?;
        let (right_whole, right_scale) = right.digits()?;
        let (whole, scale) = match self {
            Self::Add | Self::Subtract => (left_whole.max(right_whole) + 1, left_scale.max(right_scale)),
            Self::Multiply => (left_whole + right_whole + 1, left_scale + right_scale),
            Self::Divide => (left_whole + right_scale, (left_scale + right_whole + right_scale + 1).max(6)),
            Self::Remainder => (left_whole.min(right_whole), left_scale.max(right_scale)),
        };
        Some(SqlType::Decimal(whole + scale, scale))
    }

    /// Computes a result of type `ty` from operands that are not NULL.
    pub(crate) fn apply(self, left: &Value, right: &Value, ty: &SqlType) -> Result<Value, DataError> {
        let divides = matches!(self, Self::Divide | Self::Remainder);
        let by_zero = || Err(DataError::new("division by zero"));
        match ty {
            SqlType::String if left.as_str().len() + right.as_str().len() > VALUE_BYTES_MAX => Err(too_large()),
            SqlType::String => Ok(Value::string([left.as_str(), right.as_str()].concat())),
            SqlType::Double if divides && right.as_f64() == 0.0 => by_zero(),
            SqlType::Double => Ok(Value::Double(self.on_doubles(left.as_f64(), right.as_f64()))),
            SqlType::Decimal(precision, scale) => {
                let left = left.to_decimal();
                let right = right.to_decimal();
                let result = match self {
                    _ if divides && right.is_zero() => return by_zero(),
                    Self::Add => left + right,
                    Self::Subtract => left - right,
                    Self::Multiply => left * right,
                    Self::Divide => decimal::divide(&left, &right, *scale),
                    Self::Remainder => left % right,
                };
                decimal::round_to(&result, *precision, *scale).map(Value::decimal)
            }
            _ if divides && right.as_i64() == 0 => by_zero(),
            _ => match self.on_integers(left.as_i64(), right.as_i64()) {
                Some(result) => cast::from_integer(result, ty),
                None => Err(DataError::new(format!("the result of {} is out of range for {ty}", self.symbol()))),
            },
        }
    }

    fn on_doubles(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Remainder => left % right,
        }
    }

    fn on_integers(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Self::Add => left.checked_add(right),
            Self::Subtract => left.checked_sub(right),
            Self::Multiply => left.checked_mul(right),
            Self::Divide => left.checked_div(right),
            Self::Remainder => Some(left.wrapping_rem(right)),
        }
    }
}

pub(crate) fn too_large() -> DataError {
    DataError::new(format!("the result would be larger than {VALUE_BYTES_MAX} bytes"))
}

pub(crate) fn negate(value: &Value, ty: &SqlType) -> Result<Value, DataError> {
    match value {
        Value::Null => Ok(Value::Null),
        Value::Double(number) => Ok(Value::Double(-number)),
        _ => Arithmetic::Subtract.apply(&Value::Int(0), value, ty),
    }
}

impl Comparison {
    /// Returns the operator as SQL.
    pub fn symbol(self) -> &'static str {
        ["=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM"][self as usize]
    }

    pub(crate) fn needs_order(self) -> bool {
        !matches!(self, Self::Equal | Self::NotEqual | Self::Distinct)
    }

    /// Compares two values of one type.
    pub(crate) fn holds(self, left: &Value, right: &Value) -> bool {
        let order = match (left, right) {
            (Value::Null, _) | (_, Value::Null) => return self == Self::Distinct && left.is_null() != right.is_null(),
            (Value::Double(left), Value::Double(right)) => left.partial_cmp(right),
            _ => Some(left.cmp(right)),
        };
        order.is_some_and(match self {
            Self::Equal => Ordering::is_eq,
            Self::NotEqual | Self::Distinct => Ordering::is_ne,
            Self::Less => Ordering::is_lt,
            Self::LessOrEqual => Ordering::is_le,
            Self::Greater => Ordering::is_gt,
            Self::GreaterOrEqual => Ordering::is_ge,
        })
    }
}

/// Matches a whole text. After a mismatch, only the last `%` takes one more character, so there is no recursion.
pub(crate) fn like(text: &str, pattern: &str, escape: Option<char>) -> Result<bool, DataError> {
    let mut text = text.chars();
    let mut pattern = pattern.chars();
    let mut retry = None;
    for _ in 0..LIKE_STEPS_MAX {
        let is_match = match pattern.next() {
            Some(next) if Some(next) == escape => text.next() == pattern.next().or(escape),
            Some('%') if pattern.as_str().is_empty() => return Ok(true),
            Some('%') => {
                retry = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            None if text.as_str().is_empty() => return Ok(true),
            None => false,
            literal => text.next() == literal,
        };
        if !is_match {
            let Some((retry_text, retry_pattern)) = &mut retry else { return Ok(false) };
            if retry_text.next().is_none() {
                return Ok(false);
            }
            text = retry_text.clone();
            pattern = retry_pattern.clone();
        }
    }
    Err(DataError::new("the LIKE pattern is too expensive to match"))
}
