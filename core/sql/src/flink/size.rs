//! An upper bound for the size of an output record, which SQL cannot ask a format for.

use std::fmt;

use super::text::typed;
use crate::error::{Result, list};
use crate::types::{Field, SqlType};

/// Formats the SQL of the bound.
#[derive(Default)]
pub(super) struct Size {
    constant: usize,
    /// The texts whose UTF-8 counts.
    texts: Vec<String>,
    /// Further numbers of bytes.
    terms: Vec<String>,
}

impl Size {
    /// Adds a value in Avro or in Flink's format `raw`.
    pub(super) fn add_binary(&mut self, value: &str, ty: &SqlType) -> Result<()> {
        // Avro's tag of a union, and a number or a length.
        self.constant += if matches!(ty, SqlType::Decimal(..)) { 18 } else { 11 };
        match ty {
            SqlType::String => self.texts.push(value.to_owned()),
            SqlType::Bytes => self.terms.push(length(value)),
            _ if ty.is_nested() => self.add_json(value, ty)?,
            _ => {}
        }
        // Only these items can be much shorter in JSON.
        if *ty == SqlType::array(SqlType::Double) {
            self.terms.push(format!("5 * COALESCE(CARDINALITY({value}), 0)"));
        }
        Ok(())
    }

    pub(super) fn add_json(&mut self, value: &str, ty: &SqlType) -> Result<()> {
        self.constant += match ty {
            SqlType::String | SqlType::Bytes => 4,
            SqlType::Decimal(precision, _) => *precision as usize + 3,
            SqlType::BigInt | SqlType::Timestamp | SqlType::Double => 24,
            _ => 11,
        };
        if ty.is_nested() || matches!(ty, SqlType::String | SqlType::Bytes) {
            self.texts.push(format!("JSON_STRING({})", typed(value, &with_plain_names(ty))?));
        }
        Ok(())
    }

    /// Adds a member of a JSON object.
    pub(super) fn add_member(&mut self, value: &str, field: &Field) -> Result<()> {
        self.constant += json_length(&field.name) + 4;
        self.add_json(value, &field.ty)
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.constant)?;
        if !self.texts.is_empty() {
            write!(f, " + {}", length(&format!("CAST(CONCAT_WS('', {}) AS BYTES)", list(&self.texts))))?;
        }
        self.terms.iter().try_for_each(|term| write!(f, " + {term}"))
    }
}

fn length(bytes: &str) -> String {
    format!("COALESCE(CHAR_LENGTH(DECODE({bytes}, 'ISO-8859-1')), 0)")
}

fn json_length(name: &str) -> usize {
    serde_json::Value::from(name).to_string().len() - 2
}

/// Gives the fields names that are no shorter. Flink's `JSON_STRING` copies names into Java code without escapes.
fn with_plain_names(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::array(with_plain_names(item)),
        SqlType::Map(key, value) => SqlType::map(SqlType::clone(key), with_plain_names(value)),
        SqlType::Struct(fields) => {
            let plain = |(index, field): (usize, &Field)| {
                Field::new(format!("{index:_<0$}", json_length(&field.name).min(128)), with_plain_names(&field.ty))
            };
            SqlType::Struct(fields.iter().enumerate().map(plain).collect())
        }
        _ => ty.clone(),
    }
}
