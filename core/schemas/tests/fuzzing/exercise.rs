//! The body of the fuzz target `schemas` in node/fuzz.
//!
//! An input has up to six sections, with a line `---` between them: a letter for the format, a referenced schema, the
//! schema, an older schema, a value in JSON, and a record in the wire format.

use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Dependency, JsonStyle, Model, Policy, Schema, SchemaType, Value, can_read};

const SEPARATOR: &[u8] = b"\n---\n";

/// Panics if the crate does, or breaks one of its guarantees. Returns how many of the two schemas, the value and the
/// record were valid.
pub(crate) fn exercise(input: &[u8]) -> usize {
    let [format, reference, text, older, json, record] = sections(input);
    let schema_type = match format.first() {
        Some(b'J') => SchemaType::Json,
        Some(b'P') => SchemaType::Protobuf,
        _ => SchemaType::Avro,
    };
    let dependency = Dependency { name: "other".to_owned(), text: String::from_utf8_lossy(reference).into() };
    let dependencies = if reference.is_empty() { Vec::new() } else { vec![dependency] };
    let parse = |text: &str| Schema::parse(schema_type, text, &dependencies);
    let Ok(schema) = parse(&String::from_utf8_lossy(text)) else { return 0 };
    for printed in [schema.text(), &schema.normalized()] {
        let again = parse(printed).unwrap_or_else(|error| panic!("{printed}: {error}"));
        let differences = can_read(&again, &schema, Policy::Strict);
        // As in Java, an alias that is also the name of a field makes a schema incompatible with itself.
        assert!(
            differences.iter().all(|it| matches!(it.rule, "TOO_COMPLEX" | "AMBIGUOUS_ALIAS")),
            "{printed}: {differences:?}"
        );
    }
    match schema.model() {
        Model::Avro(avro) => drop(avro.resolved(true)),
        Model::Protobuf(file) => drop(parse(&file.serialized())),
        Model::Json(_) => {}
    }
    let older = Schema::parse_stored(schema_type, &String::from_utf8_lossy(older), &[]).inspect(|older| {
        can_read(&schema, older, Policy::Strict);
        can_read(older, &schema, Policy::Lenient);
    });
    let json = Value::from_json(&String::from_utf8_lossy(json));
    let encoded = json.and_then(|json| schema.encode_json(SchemaId::Id(7), None, &json));
    if let Ok(encoded) = &encoded {
        assert!(round_trip(&schema, encoded), "an encoded value does not decode: {encoded:?}");
    }
    if let Ok(frame) = Frame::parse(input, Some(record)) {
        drop(schema.decode(&frame));
    }
    1 + [older.is_ok(), encoded.is_ok(), round_trip(&schema, record)].into_iter().filter(|it| *it).count()
}

/// Returns whether a record decodes. If its value can be encoded again, that must decode to the same value.
fn round_trip(schema: &Schema, record: &[u8]) -> bool {
    let Ok(frame) = Frame::parse(record, None) else { return false };
    for style in [JsonStyle::Plain, JsonStyle::Standard] {
        if let Ok(json) = schema.decode_json(&frame, style) {
            Value::from_json(&json.to_string()).expect("a decoded value prints as JSON");
        }
    }
    let value = match schema.decode(&frame) {
        Ok(value) => value,
        // A default can make a small value large or deep.
        Err(error) => {
            return ["too many items", "levels deep", "recursion limit"]
                .iter()
                .any(|it| error.to_string().contains(it));
        }
    };
    let is_first_message = frame.indexed_payload().is_ok_and(|(indexes, _)| indexes == [0]);
    if (is_first_message || schema.schema_type() != SchemaType::Protobuf)
        && let Ok(encoded) = schema.encode(frame.id, None, &value)
    {
        let again = Frame::parse(&encoded, None).expect("an encoded value has an id");
        assert_eq!(again.id, frame.id);
        if let Ok(decoded) = schema.decode(&again) {
            // NaN differs from itself, and its text does not.
            assert_eq!(decoded.to_string(), value.to_string());
        }
    }
    true
}

fn sections(input: &[u8]) -> [&[u8]; 6] {
    let mut rest = input;
    std::array::from_fn(|index| match rest.windows(SEPARATOR.len()).position(|it| it == SEPARATOR) {
        Some(end) if index < 5 => {
            let section = &rest[..end];
            rest = &rest[end + SEPARATOR.len()..];
            section
        }
        _ => std::mem::take(&mut rest),
    })
}
