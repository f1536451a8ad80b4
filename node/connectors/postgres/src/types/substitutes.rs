//! The values that Debezium uses where the server sends none: defaults, zeros and the placeholder.

use md5::{Digest, Md5};
use serde_json::json;

use super::{BinaryMode, SqlType, Type, to_uuid};
use crate::json::WriteJson;

impl Type {
    fn to_json(&self, text: &str, sql: &SqlType) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        // A constant in the catalog does not have the column's scale yet.
        match (sql.precision_and_scale(), text.split_once('.').unwrap_or((text, ""))) {
            (Some((_, scale @ 1..)), (whole, fraction)) if text != "NaN" => {
                self.write(&format!("{whole}.{fraction:0<width$}", width = scale as usize), &mut out)?;
            }
            _ => self.write(text, &mut out)?,
        }
        Some(out)
    }

    fn zero_text(&self) -> &'static str {
        match self {
            Self::Text(_) | Self::Enum(_) | Self::Unknown(_) | Self::Hstore { .. } => "",
            Self::SqlText { name, .. } => match name.as_str() {
                "numeric" => "0",
                "timestamp" => "1970-01-01 00:00:00",
                "time" => "00:00:00",
                "interval" => "PT0S",
                _ => "",
            },
            Self::Bytes(_) => "\\x",
            Self::Date(_) | Self::Timestamp(_) | Self::ZonedTimestamp { .. } => "1970-01-01 00:00:00",
            Self::Time(_) => "00:00:00",
            Self::ZonedTime => "00:00:00+00",
            Self::Interval { .. } => "PT0S",
            Self::Point => "(0,0)",
            // An empty collection.
            Self::Geometry | Self::Geography => "010700000000000000",
            Self::Vector(_) => "[]",
            Self::Array { .. } => "{}",
            _ => "0",
        }
    }

    /// Returns the JSON for a required column whose value is not known.
    pub(crate) fn zero(&self, sql: &SqlType) -> Option<Vec<u8>> {
        let shortest = if let Self::ZonedTimestamp { .. } = self { &Self::ZonedTimestamp { digits: 0 } } else { self };
        shortest.to_json(self.zero_text(), sql)
    }

    /// Returns the JSON of a schema's default: the value of a constant, or zero for the call of a function.
    pub(crate) fn default_value(&self, expression: &str, sql: &SqlType) -> Option<Vec<u8>> {
        let computed = match &*sql.declared {
            _ if *self == Self::VariableDecimal => return None,
            "uuid" => "00000000-0000-0000-0000-000000000000",
            "json" | "jsonb" => "{}",
            "bool" | "int2" | "int4" | "int8" | "float4" | "float8" | "numeric" | "text" | "varchar" | "bpchar"
            | "xml" | "bit" | "varbit" | "date" | "time" | "timestamp" | "timestamptz" | "interval" => self.zero_text(),
            _ if matches!(self, Self::Enum(_)) => "",
            _ => return None,
        };
        let expression = expression.trim_start_matches('(');
        let (constant, casts) = match expression.strip_prefix('\'').and_then(|quoted| quoted.rsplit_once('\'')) {
            Some((text, _)) if text.replace("''", "").contains('\'') => return None,
            Some(parts) => parts,
            None if expression.starts_with("NULL::") => return None,
            None if matches!(expression, "true" | "false") => (expression, ""),
            None if expression.starts_with(char::is_alphabetic) => (computed, ""),
            None => expression.split_once(')').unwrap_or((expression, "")),
        };
        let has_operator = |text: &str| [" + ", " - ", " * ", " / ", " || "].iter().any(|it| text.contains(it));
        if has_operator(casts) || (!expression.starts_with('\'') && has_operator(constant)) {
            return None;
        }
        self.to_json(&constant.replace("''", "'"), sql)
    }

    /// Returns the JSON for an unchanged value that the server has omitted, if the schema can hold the placeholder.
    pub(crate) fn placeholder(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (text, mut out) = (&*String::from_utf8_lossy(bytes), Vec::new());
        match self {
            Self::Bytes(BinaryMode::Bytes) | Self::Unknown(BinaryMode::Bytes) | Self::Bits { .. } => out.base64(bytes),
            Self::Text(Some("Uuid")) => out.json(&to_uuid(Md5::digest(bytes).into(), 3)),
            Self::Hstore { is_map: true } => out.json(&json!({ text: text })),
            Self::Hstore { is_map: false } => out.json(&json!({ text: text }).to_string()),
            Self::Geometry | Self::Geography => out.raw("{\"wkb\":").base64(bytes).raw("}"),
            Self::Array { element, .. } | Self::Vector(element) => match **element {
                Self::Integer { .. } | Self::Float | Self::Double => out.json(bytes),
                _ => return Some([b"[", &element.placeholder(bytes)?[..], b"]"].concat()),
            },
            _ if self.schema()["type"] == "string" => out.json(text),
            _ => return None,
        };
        Some(out)
    }
}
