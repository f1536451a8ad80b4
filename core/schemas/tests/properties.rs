//! Compatible schemas decode each other's values.
//!
//! A schema is a function of a list of choices, and its next version has a few other choices.

use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::collection::vec;
use proptest::prelude::any;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use tidelog_schemas::avro::{AvroSchema, Kind, TypeId};
use tidelog_schemas::protobuf::prost_reflect::{self, MessageDescriptor};
use tidelog_schemas::wire::Frame;
use tidelog_schemas::{JsonStyle, Model, Schema, SchemaType, Value};

use crate::support::{ID, parse, try_parse, verdict};

const CASES: u32 = 300;

struct Choices<'a>(std::slice::Iter<'a, u8>);

impl Choices<'_> {
    fn below(&mut self, bound: usize) -> usize {
        usize::from(*self.0.next().unwrap_or(&0)) % bound
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    fn several<T>(&mut self, maximum: usize, mut draw: impl FnMut(&mut Self, usize) -> T) -> Vec<T> {
        (0..self.below(maximum + 1)).map(|index| draw(self, index)).collect()
    }
}

/// Passes compatible pairs of a reader and a writer to `check`, with choices for values. Also checks that every schema
/// is compatible with its stored text and its normal form.
fn for_compatible_pairs(
    format: SchemaType,
    draw: fn(&mut Choices<'_>) -> String,
    check: impl Fn(&Schema, &Schema, &mut Choices<'_>),
) {
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let [accepted, refused] = [0, 0].map(AtomicUsize::new);
    let inputs = (vec(any::<u8>(), 48), vec((0..12_usize, any::<u8>()), 1..3), vec(any::<u8>(), 256));
    let result = runner.run(&inputs, |(mut choices, changes, values)| {
        let writer = try_parse(format, &draw(&mut Choices(choices.iter())), &[]);
        changes.into_iter().for_each(|(at, choice)| choices[at] = choice);
        let (Ok(writer), Ok(reader)) = (writer, try_parse(format, &draw(&mut Choices(choices.iter())), &[])) else {
            return Ok(());
        };
        assert_eq!(parse(format, writer.text()).text(), writer.text());
        assert_eq!(verdict(&parse(format, &writer.normalized()), &writer), "");
        if !verdict(&reader, &writer).is_empty() {
            refused.fetch_add(1, Ordering::Relaxed);
        } else if reader.text() != writer.text() {
            accepted.fetch_add(1, Ordering::Relaxed);
            check(&reader, &writer, &mut Choices(values.iter()));
        }
        Ok(())
    });
    result.unwrap();
    let counts = [accepted, refused].map(AtomicUsize::into_inner);
    assert!(counts.iter().all(|count| *count >= 10), "too few pairs were accepted or refused: {counts:?}");
}

/// Checks that a value survives its own schema in every representation, and returns its encoding.
fn round_trip(schema: &Schema, value: &Value) -> Vec<u8> {
    let bytes = schema.encode(ID, None, value).unwrap();
    let frame = Frame::parse(&bytes, None).unwrap();
    assert_eq!(schema.encode(ID, None, &schema.decode(&frame).unwrap()).unwrap(), bytes);
    let json = Value::from_json(&schema.decode_json(&frame, JsonStyle::Standard).unwrap().to_string()).unwrap();
    assert_eq!(schema.encode_json(ID, None, &json).unwrap(), bytes, "{json}");
    bytes
}

/// `name` is unique in the schema.
fn avro_type(choices: &mut Choices<'_>, name: &str) -> String {
    let inner = |choices: &mut Choices<'_>, index: usize| avro_type(choices, &format!("{name}{index}"));
    match if name.len() == 1 { 9 } else { choices.below(if name.len() > 3 { 5 } else { 10 }) } {
        0..=2 => format!("\"{}\"", choices.pick(&["int", "long", "float", "double", "string", "bytes", "boolean"])),
        3 => {
            let symbols = choices.pick(&[r#"["A"]"#, r#"["B","A"]"#, r#"["A","C"],"default":"A""#]);
            format!(r#"{{"type":"enum","name":"{name}","symbols":{symbols}}}"#)
        }
        4 => format!(r#"{{"type":"fixed","name":"{name}","size":{}}}"#, choices.below(2)),
        5 => format!(r#"{{"type":"array","items":{}}}"#, inner(choices, 0)),
        6 => format!(r#"{{"type":"map","values":{}}}"#, inner(choices, 0)),
        7 | 8 => format!(r#"["null",{}]"#, [vec!["\"R\"".to_owned()], choices.several(2, inner)].concat().join(",")),
        _ => {
            let fields = choices.several(3, |choices, index| {
                let schema = inner(choices, index);
                let default = if schema.starts_with('[') { r#","default":null"# } else { "" };
                let name = choices.pick(&["f", "f", "f", "g"]);
                // As in Java, a field that has its own name as an alias reads no field.
                let aliases = if name == "g" { format!("\"f{index}\"") } else { String::new() };
                format!(r#"{{"name":"{name}{index}","aliases":[{aliases}],"type":{schema}{default}}}"#)
            });
            format!(r#"{{"type":"record","name":"{name}","fields":[{}]}}"#, fields.join(","))
        }
    }
}

fn avro_value(schema: &AvroSchema, id: TypeId, choices: &mut Choices<'_>) -> Value {
    match &schema.get(id).kind {
        Kind::Null => Value::Null,
        Kind::Boolean => Value::Bool(choices.pick(&[false, true])),
        Kind::Int => Value::Int(choices.pick(&[0, -1, i32::MAX, i32::MIN]).into()),
        Kind::Long => Value::Int(choices.pick(&[64, i64::MAX, i64::MIN])),
        Kind::Float => Value::Float(choices.pick(&[0.1, f32::MAX, f32::NEG_INFINITY])),
        Kind::Double => Value::Double(choices.pick(&[0.1, 1e300, f64::NAN])),
        Kind::String => choices.pick(&["", "ä\"\n"]).into(),
        Kind::Bytes => Value::Bytes(choices.several(2, |choices, _| choices.pick(&[0, 0xff]))),
        Kind::Fixed(_, size) => Value::Bytes(vec![0x80; *size]),
        Kind::Enum(it) => Value::Enum(it.symbols[choices.below(it.symbols.len())].clone()),
        Kind::Array(item) => Value::Array(choices.several(2, |choices, _| avro_value(schema, *item, choices))),
        Kind::Map(item) => {
            Value::Map(choices.several(2, |choices, n| (["a", "b"][n].into(), avro_value(schema, *item, choices))))
        }
        Kind::Union(branches) => {
            let index = choices.below(branches.len());
            Value::Branch(index, Box::new(avro_value(schema, branches[index], choices)))
        }
        Kind::Record(record) => Value::Object(
            record.fields.iter().map(|it| (it.name.clone(), avro_value(schema, it.type_id, choices))).collect(),
        ),
    }
}

#[test]
fn compatible_avro_schemas_decode_each_others_values() {
    for_compatible_pairs(
        SchemaType::Avro,
        |choices| avro_type(choices, "R"),
        |reader, writer, choices| {
            let (Model::Avro(new), Model::Avro(old)) = (reader.model(), writer.model()) else { unreachable!() };
            for _ in 0..8 {
                let bytes = round_trip(writer, &avro_value(old, old.root(), choices));
                round_trip(reader, &new.decode_from(old, &bytes[5..]).unwrap());
            }
        },
    );
}

/// All fields have labels, because Confluent's rules compare only labels that are written out.
fn proto_file(choices: &mut Choices<'_>) -> String {
    let types =
        ["int32", "uint64", "bool", "sint32", "sint64", "fixed32", "sfixed32", "double", "string", "bytes", "E", "M"];
    let fields =
        choices.several(4, |choices, index| match choices.pick(&["optional", "optional", "repeated", "map"]) {
            "map" => format!("map<string, {}> f{index} = {};", choices.pick(&types), index + 1),
            label => format!("{label} {} f{index} = {};", choices.pick(&types), index + 1),
        });
    format!("syntax = \"proto3\"; message M {{ {} }} enum E {{ A = 0; B = 1; }}", fields.concat())
}

fn proto_value(message: &MessageDescriptor, choices: &mut Choices<'_>, depth: usize) -> Value {
    use prost_reflect::Kind;
    let single = |kind: Kind, choices: &mut Choices<'_>| match kind {
        Kind::Message(nested) => proto_value(&nested, choices, depth + 1),
        Kind::Bool => Value::Bool(choices.pick(&[false, true])),
        Kind::String => choices.pick(&["", "ä"]).into(),
        Kind::Bytes => Value::Bytes(b"text".to_vec()),
        Kind::Uint64 => Value::UInt(choices.pick(&[0, u64::MAX])),
        Kind::Fixed32 => Value::Int(u32::MAX.into()),
        _ => Value::Int(choices.pick(&[0, 1, -1, i32::MIN.into()])),
    };
    let fields = message.fields().take(if depth < 2 { usize::MAX } else { 0 }).map(|field| {
        let value = match field.kind() {
            Kind::Message(entry) if field.is_map() => Value::Map(choices.several(2, |choices, n| {
                (["a", "b"][n].into(), single(entry.map_entry_value_field().kind(), choices))
            })),
            _ if field.is_list() => Value::Array(choices.several(2, |choices, _| single(field.kind(), choices))),
            kind => single(kind, choices),
        };
        (field.name().into(), value)
    });
    Value::Object(fields.collect())
}

#[test]
fn compatible_protobuf_schemas_decode_each_others_values() {
    for_compatible_pairs(SchemaType::Protobuf, proto_file, |reader, writer, choices| {
        let Model::Protobuf(old) = writer.model() else { unreachable!() };
        let bytes = round_trip(writer, &proto_value(old.message_at(&[0]).unwrap().descriptor(), choices, 0));
        reader.decode(&Frame::parse(&bytes, None).unwrap()).unwrap();
    });
}

/// Uses only the keywords that are compared.
fn json_schema(choices: &mut Choices<'_>, depth: usize) -> String {
    let inner = |choices: &mut Choices<'_>| json_schema(choices, depth + 1);
    match choices.below(if depth < 2 { 8 } else { 4 }) {
        0 => format!(r#"{{"type":"{}","maximum":{}}}"#, choices.pick(&["integer", "number"]), choices.below(3)),
        1 => format!(r#"{{"type":"string","minLength":{}}}"#, choices.below(3)),
        2 => format!(r#"{{"enum":{}}}"#, choices.pick(&["[1]", "[1,null]", "[null,\"a\",1]"])),
        3 => choices.pick(&["{}", r#"{"type":["null","integer"]}"#, r#"{"type":"null"}"#]).to_owned(),
        4 => format!(r#"{{"type":"array","maxItems":{},"items":{}}}"#, choices.below(3), inner(choices)),
        5 => format!(r#"{{"anyOf":[{},{}]}}"#, inner(choices), inner(choices)),
        _ => {
            let rest = choices.pick(&["true", "false", r#"{"type":"null"}"#]);
            let is_required = choices.below(2) == 1;
            let properties = choices.several(2, |choices, n| format!("\"{}\":{}", ["a", "b"][n], inner(choices)));
            let required = if is_required && !properties.is_empty() { "[\"a\"]" } else { "[]" };
            let listed = properties.join(",");
            format!(
                r#"{{"type":"object","properties":{{{listed}}},"required":{required},"additionalProperties":{rest}}}"#
            )
        }
    }
}

fn json_value(choices: &mut Choices<'_>, depth: usize) -> Value {
    match choices.below(if depth < 2 { 4 } else { 2 }) {
        0 | 1 => Value::from_json(choices.pick(&["null", "0", "1", "1.5", "2", "\"\"", "\"a\"", "\"ab\""])).unwrap(),
        2 => Value::Array(choices.several(2, |choices, _| json_value(choices, depth + 1))),
        _ => Value::Object(choices.several(2, |choices, n| (["a", "b"][n].into(), json_value(choices, depth + 1)))),
    }
}

#[test]
fn compatible_json_schemas_accept_each_others_values() {
    for_compatible_pairs(
        SchemaType::Json,
        |choices| json_schema(choices, 0),
        |reader, writer, choices| {
            for value in (0..60).map(|_| json_value(choices, 0)).filter(|value| writer.encode(ID, None, value).is_ok())
            {
                let bytes = round_trip(writer, &value);
                assert_eq!(reader.encode(ID, None, &value), Ok(bytes), "{} reads {}", reader.text(), writer.text());
            }
        },
    );
}
