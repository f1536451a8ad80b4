//! A fast path for structs whose JSON has all fields in the order of the schema, without whitespace, as converters and
//! connectors write it. It builds no intermediate maps. Any other input, and any error, is left to the general path.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_text::json::plain_length;

use super::Style;
use super::conform::Conformer;
use super::parse::{Numbers, Parser};
use crate::data::{Datum, Kind, Schema, Value};
use crate::size::{Budget, VALUE_BYTES};

const DEPTH_MAX: usize = 8;

/// Returns what the general path would, and then charges the same to `budget`.
pub(super) fn read(style: Style, bytes: &Bytes, schema: &Arc<Schema>, budget: &mut Budget) -> Option<Datum> {
    let (mut charged, mut parsed) = (budget.clone(), Budget::record());
    let mut parser = Parser::new(bytes, Numbers::Text, &mut parsed);
    let value = read_value(&mut parser, &mut Conformer::new(style, &mut charged), schema)?;
    parser.json.peek().is_none().then(|| {
        *budget = charged;
        Datum { schema: Some(Arc::clone(schema)), value }
    })
}

fn read_value(parser: &mut Parser<'_>, conformer: &mut Conformer<'_>, schema: &Arc<Schema>) -> Option<Value> {
    let (value, bytes) = match (&schema.kind, parser.json.peek()?) {
        (Kind::Struct(fields), b'{') if parser.depth < DEPTH_MAX => {
            let (mut values, mut bytes) = (Vec::with_capacity(fields.len()), 0);
            parser.depth += 1;
            for field in fields {
                let (start, name) = (if values.is_empty() { b"{\"" } else { b",\"" }, field.name.as_bytes());
                let has_name = parser.json.accept(start) && parser.json.accept(name) && parser.json.accept(b"\":");
                (has_name && plain_length(name) == name.len()).then_some(())?;
                values.push(read_value(parser, conformer, &field.schema)?);
                bytes += name.len();
            }
            parser.depth -= 1;
            parser.json.accept(b"}").then_some(())?;
            (Value::Struct(Arc::clone(schema), values), bytes)
        }
        (Kind::String, b'"') => {
            let text = parser.text().ok()?;
            let bytes = text.as_bytes().len();
            (Value::String(text), bytes)
        }
        (Kind::Int64, b'-' | b'0'..=b'9') => (Value::Int64(parser.integer()?), 0),
        (_, b'n') if schema.optional && schema.default.is_none() && parser.json.accept(b"null") => (Value::Null, 0),
        _ => {
            let mut value = parser.value().ok()?;
            return conformer.convert(&mut value, schema).ok().map(|()| value);
        }
    };
    conformer.budget.charge(VALUE_BYTES + bytes).ok().map(|()| value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{parse::parse, read_schema};

    #[test]
    fn fast_path_agrees_with_the_general_one_on_every_edit_of_a_record() {
        let schema = r#"{"type":"struct","fields":[{"field":"a","type":"int64"},
            {"field":"b","type":"struct","optional":true,"fields":[{"field":"c","type":"string"}]},
            {"field":"d","type":"int32","optional":true,"default":4},{"field":"e","type":"string","optional":true},
            {"field":"f","type":"array","items":{"type":"double"}}]}"#;
        let schema = read_schema(&schema.into(), &mut Budget::record()).unwrap();
        let record =
            r#"{"a":-9223372036854775807,"b":{"c":"twelve bytesü\n"},"d":null,"e":null,"f":[1,2.5]}"#.as_bytes();
        let mut accepted = 0;
        for (at, byte) in (0..record.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            for rest in [&record[at..], &record[at + 1..]] {
                let (bytes, style) = (Bytes::from([&record[..at], &[byte], rest].concat()), Style::default());
                let (mut fast, mut general) = (Budget::record(), Budget::record());
                let Some(datum) = read(style, &bytes, &schema, &mut fast) else { continue };
                let json = parse(&bytes, Numbers::Text, &mut Budget::record()).unwrap();
                assert_eq!(Conformer::new(style, &mut general).datum(json, Arc::clone(&schema)), Ok(datum));
                assert_eq!(fast.used(), general.used());
                accepted += 1;
            }
        }
        assert!(accepted > 1000, "{accepted}");
    }
}
