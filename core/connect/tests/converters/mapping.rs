//! Schemas that other programs have written, and records that must be refused.

use serde_json::{Value as Json, json};
use tidelog_schemas::SchemaType;

use crate::fixture::{Fixture, datum, envelope};

fn read_json(schema: &Json, payload: &Json) -> Result<Json, String> {
    let mut fixture = Fixture::new("JsonSchema", &[]);
    let record = [fixture.register(SchemaType::Json, &schema.to_string()), payload.to_string().into()].concat();
    let read = fixture.read(&record)?;
    assert_eq!(
        fixture.write(&read).map(|again| envelope(&fixture.read(&again).unwrap())["payload"].take()),
        Ok(envelope(&read)["payload"].take())
    );
    Ok(envelope(&read))
}

#[test]
fn json_properties_that_are_not_required_may_be_missing() {
    let properties =
        json!({ "a": { "type": "integer" }, "b": { "type": "string" }, "c": { "type": "number", "default": 2 } });
    let schema = json!({ "type": "object", "properties": properties, "required": ["a"] });
    assert_eq!(read_json(&schema, &json!({ "a": 1.0 })).unwrap()["payload"], json!({ "a": 1, "b": null, "c": 2.0 }));
    assert_eq!(read_json(&schema, &json!({})).unwrap_err(), "field a: a required value is null or missing");
    assert_eq!(
        read_json(&schema, &json!({ "a": "1" })).unwrap_err(),
        "field a: the value does not have the type int64"
    );
}

#[test]
fn json_of_any_shape_is_kept() {
    let schema = json!({ "properties": { "extra": { "type": "object" }, "any": {} } });
    let read = read_json(&schema, &json!({ "extra": { "x": [1] }, "any": 5 })).unwrap();
    assert_eq!(read["payload"], json!({ "extra": r#"{"x":[1]}"#, "any": "5" }));
    let whole = read_json(&json!({ "type": "object" }), &json!({ "x": [1] })).unwrap();
    assert_eq!(whole, json!({ "schema": null, "payload": { "x": [1] } }));
}

#[test]
fn json_references_and_combinations_are_followed() {
    let animal = |kind: &str| json!({ "properties": { "kind": { "const": kind } }, "required": ["kind"] });
    let schema = json!({
        "definitions": { "base": { "properties": { "id": { "type": ["integer", "null"] } } }, "dog": animal("dog") },
        "allOf": [
            { "$ref": "#/definitions/base" },
            { "properties": { "pet": { "oneOf": [animal("cat"), { "$ref": "#/definitions/dog" }] } } },
        ],
    });
    let pet = json!({ "io.confluent.connect.json.OneOf.field.0": null, "io.confluent.connect.json.OneOf.field.1": { "kind": "dog" } });
    let read = read_json(&schema, &json!({ "id": null, "pet": { "kind": "dog" } })).unwrap();
    assert_eq!(read["payload"], json!({ "id": null, "pet": pet }));
}

#[test]
fn recursive_schemas_are_refused() {
    let avro = r#"{"type":"record","name":"Node","fields":[{"name":"next","type":["null","Node"]}]}"#;
    for (class, schema_type, text) in [
        ("Avro", SchemaType::Avro, avro),
        ("Protobuf", SchemaType::Protobuf, "syntax = \"proto3\"; message Node { Node next = 1; }"),
        ("JsonSchema", SchemaType::Json, r##"{"title":"Node","properties":{"next":{"$ref":"#"}}}"##),
    ] {
        let mut fixture = Fixture::new(class, &[]);
        let record = [fixture.register(schema_type, text), vec![0]].concat();
        assert!(fixture.read(&record).unwrap_err().starts_with("field next: the type Node is recursive"), "{class}");
    }
}

#[test]
fn small_input_cannot_expand_without_limit() {
    let mut fixture = Fixture::new("Avro", &[]);
    let count = [0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let nulls = [&fixture.register(SchemaType::Avro, r#"{"type":"array","items":"null"}"#)[..], &count].concat();
    assert!(fixture.read(&nulls).unwrap_err().contains("the record expands to more than"));
    let long_text = [&fixture.register(SchemaType::Avro, "\"string\"")[..], &count].concat();
    assert!(fixture.read(&long_text).unwrap_err().contains("truncated"));

    let doubled = (0..40).fold(json!({ "type": "fixed", "name": "T0", "size": 0 }), |inner, level| {
        let fields = json!([{ "name": "a", "type": inner }, { "name": "b", "type": format!("T{level}") }]);
        json!({ "type": "record", "name": format!("T{}", level + 1), "fields": fields })
    });
    let record = fixture.register(SchemaType::Avro, &doubled.to_string());
    assert!(fixture.read(&record).unwrap_err().contains("the schema expands to more than"));
}

#[test]
fn errors_name_the_setting_or_the_converter_that_helps() {
    let schema = json!({ "type": "struct", "fields": [{ "field": "first name", "type": "string" }] });
    let record = datum(&json!({ "schema": schema, "payload": { "first name": "a" } }));
    for class in ["Avro", "Protobuf"] {
        assert!(Fixture::new(class, &[]).write(&record).unwrap_err().contains("set scrub.invalid.names=true"));
    }
    let mut fixture = Fixture::new("Avro", &[]);
    assert!(fixture.read(b"{}").unwrap_err().ends_with("use StringConverter or JsonConverter"));
    let other = fixture.register(SchemaType::Json, "{}");
    assert!(fixture.read(&other).unwrap_err().ends_with("use io.confluent.connect.json.JsonSchemaConverter"));
}

#[test]
fn protobuf_with_the_same_message_twice_becomes_avro() {
    let text = "syntax = \"proto3\"; message Trip { Place from = 1; Place to = 2; } message Place { int32 zip = 1; }";
    let mut protobuf = Fixture::new("Protobuf", &[]);
    let record = [protobuf.register(SchemaType::Protobuf, text), vec![0, 10, 2, 8, 1, 18, 2, 8, 2]].concat();
    let trip = protobuf.read(&record).unwrap();
    let mut avro = Fixture::new("Avro", &[]);
    let record = avro.write(&trip).unwrap();
    assert_eq!(avro.read(&record).unwrap(), trip);
}

#[test]
fn avro_defaults_of_singleton_unions_and_records_are_read() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"os","type":["string"],"default":"none"},
        {"name":"label","default":{"de":"","en":null},"type":{"type":"record","name":"L","fields":[
            {"name":"de","type":"string"},{"name":"en","type":["null","string"]}]}},
        {"name":"nothing","type":"null"}]}"#;
    let mut fixture = Fixture::new("Avro", &[]);
    let record = [fixture.register(SchemaType::Avro, text), vec![0, 2, b'x', 0, 0]].concat();
    let read = fixture.read(&record).unwrap();
    assert_eq!(envelope(&read)["payload"], json!({ "os": "x", "label": { "de": "", "en": null }, "nothing": null }));
    assert_eq!(envelope(&read)["schema"]["fields"][1]["default"], json!({ "de": "", "en": null }));
    fixture.write(&read).unwrap();
}

#[test]
fn oneofs_keep_default_values_and_may_be_unset_or_flattened() {
    let text = "syntax = \"proto3\"; message M { Inner inner = 1; }
        message Inner { oneof a { bool flag = 1; string text = 2; } oneof b { int32 number = 3; } }";
    let nested = json!({ "a_0": { "flag": false, "text": null }, "b_1": null });
    for (flattens, expected) in [("false", nested), ("true", json!({ "flag": false, "text": null, "number": null }))] {
        let mut fixture = Fixture::new("Protobuf", &[("flatten.unions", flattens), ("optional.for.nullables", "true")]);
        let record = [fixture.register(SchemaType::Protobuf, text), vec![0, 10, 2, 8, 0]].concat();
        let read = fixture.read(&record).unwrap();
        assert_eq!(envelope(&read)["payload"]["inner"], expected);
        assert_eq!(fixture.write(&read).unwrap()[5..], record[5..]);
    }
}

#[test]
fn decimal_with_a_scale_that_avro_does_not_allow_has_no_logical_type() {
    let schema =
        json!({ "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "-2" } });
    let hundreds = datum(&json!({ "schema": schema, "payload": "Bw==" }));
    let mut fixture = Fixture::new("Avro", &[]);
    let record = fixture.write(&hundreds).unwrap();
    assert!(!fixture.last_text().contains("logicalType"));
    assert_eq!(fixture.read(&record).unwrap(), hundreds);
}

#[test]
fn json_properties_of_branches_become_optional_fields() {
    let base = json!({ "properties": { "id": { "type": "integer" } } });
    let branch = |name: &str, code: &str| {
        let properties = json!({ name: { "type": "string" }, "kind": { "const": name }, "code": { "type": code } });
        json!({ "allOf": [{ "$ref": "#" }], "properties": properties, "required": [name] })
    };
    let branches = json!([branch("card", "integer"), branch("iban", "boolean")]);
    for schema in [
        json!({ "properties": base["properties"], "oneOf": branches }),
        json!({ "allOf": [base, { "anyOf": branches }] }),
        json!({ "allOf": [base], "oneOf": branches }),
        json!({ "properties": base["properties"], "if": {}, "then": branches[0], "else": branches[1] }),
    ] {
        let read = read_json(&schema, &json!({ "id": 1, "iban": "x", "kind": "iban", "code": true })).unwrap();
        assert_eq!(read["payload"], json!({ "id": 1, "card": null, "iban": "x", "kind": "iban", "code": "true" }));
    }
}
