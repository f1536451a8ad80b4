//! JSON Schema.

use tidelog_schemas::SchemaType::Json;
use tidelog_schemas::{JsonStyle, Policy, SchemaError, can_read};

use crate::support::{assert_invalid, decode, encode, parse, try_parse, verdict};

fn object(properties: &str, rest: &str) -> String {
    format!(r#"{{"type":"object","properties":{{{properties}}}{rest}}}"#)
}

#[test]
fn stored_text_is_compact_and_keeps_the_order_and_the_digits() {
    let schema = parse(Json, "{ \"type\": \"number\",\n \"maximum\": 99999999999999999999.50 }");
    assert_eq!(schema.text(), r#"{"type":"number","maximum":99999999999999999999.50}"#);
    assert_eq!(schema.normalized(), r#"{"maximum":99999999999999999999.50,"type":"number"}"#);
}

#[test]
fn invalid_schemas_and_unregistered_references_are_refused() {
    assert_invalid(Json, "\"string\"", "must be an object or a boolean");
    assert_invalid(Json, r#"{"type":"record"}"#, "\"record\" does not exist");
    assert_invalid(Json, &object("", r#","required":"a""#), "\"required\" must be an array");
    assert_invalid(Json, r##"{"$ref":"#/definitions/a"}"##, "has no target");
    for uri in ["http://schemas.invalid/a.json", "file:///a.json", "a.json"] {
        assert_invalid(Json, &format!(r#"{{"items":{{"$ref":"{uri}"}}}}"#), "nothing is fetched");
    }
    let deep = format!("{}true{}", r#"{"not":"#.repeat(65), "}".repeat(65));
    assert_eq!(try_parse(Json, &deep, &[]).err(), Some(SchemaError::TooDeep));
}

#[test]
fn compatibility_names_the_property_and_the_rule() {
    let a = r#""a":{"type":"string"}"#;
    let closed = r#","additionalProperties":false"#;
    let required = format!(r#"{closed},"required":["a"]"#);
    for (reader, writer, expected) in [
        (&*object(a, ""), &*object("", ""), "#/properties/a OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (&object(a, closed), &object("", closed), ""),
        (&object("", ""), &object(a, ""), ""),
        (&object("", closed), &object(a, closed), "#/properties/a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (&object(a, &required), &object(a, closed), "#/properties/a REQUIRED_ATTRIBUTE_ADDED"),
        (&object(a, closed), &object(a, ""), "#/additionalProperties ADDITIONAL_PROPERTIES_REMOVED"),
        (&object("", r#","patternProperties":{"^a":{"type":"string"}}"#), &object(a, ""), ""),
        (r#"{"type":"integer"}"#, r#"{"type":"number"}"#, "# TYPE_NARROWED"),
        (r#"{"type":["null","number"]}"#, r#"{"type":"integer"}"#, ""),
        (
            r#"{"type":"string","maxLength":3}"#,
            r#"{"type":"string","maxLength":4}"#,
            "#/maxLength MAX_LENGTH_DECREASED",
        ),
        (r#"{"multipleOf":0.1}"#, r#"{"multipleOf":0.3}"#, ""),
        (r#"{"allOf":[{"type":"null"},{"type":"null"}]}"#, r#"{"allOf":[{"type":"null"}]}"#, ""),
        (r#"{"enum":[1]}"#, r#"{"enum":[1,2]}"#, "#/enum ENUM_ARRAY_NARROWED"),
        (r#"{"not":{"type":"number"}}"#, r#"{"not":{"type":"integer"}}"#, "#/not NOT_TYPE_EXTENDED"),
        (
            r#"{"anyOf":[{"type":"number"},{"type":"integer"}]}"#,
            r#"{"anyOf":[{"type":"integer"},{"type":"number"}]}"#,
            "",
        ),
    ] {
        assert_eq!(verdict(&parse(Json, reader), &parse(Json, writer)), expected, "{reader} reads {writer}");
    }
    let (reader, writer) = (parse(Json, &object(a, "")), parse(Json, &object("", "")));
    assert!(can_read(&reader, &writer, Policy::Strict)[0].message.contains("\"additionalProperties\": false"));
    assert_eq!(can_read(&reader, &writer, Policy::Lenient), []);
}

#[test]
fn recursive_and_long_chains_of_references_end() {
    let tree =
        |value: &str| parse(Json, &object(&format!(r##""next":{{"$ref":"#"}},"value":{{"type":"{value}"}}"##), ""));
    assert_eq!(verdict(&tree("number"), &tree("integer")), "");
    assert_eq!(verdict(&tree("integer"), &tree("number")), "#/properties/value TYPE_NARROWED");
    assert_eq!(verdict(&parse(Json, r##"{"$ref":"#"}"##), &parse(Json, r##"{"$ref":"#","title":"t"}"##)), "");
    let chain = |last: &str| {
        let links: String =
            (0..5_000).map(|n| format!(r##""{n}":{{"items":{{"$ref":"#/$defs/{}"}}}},"##, n + 1)).collect();
        parse(Json, &format!(r##"{{"$ref":"#/$defs/0","$defs":{{{links}"5000":{last}}}}}"##))
    };
    assert_eq!(verdict(&chain("false"), &chain("true")), "# TOO_COMPLEX");
}

#[test]
fn values_are_validated_against_the_schema_and_its_references() {
    let text = object(
        r##""price":{"$ref":"types/money.json#/definitions/amount"}"##,
        r#","$id":"https://shop.example/order""#,
    );
    let with = |minimum: i32| {
        let money = format!(r#"{{"definitions":{{"amount":{{"type":"number","minimum":{minimum}}}}}}}"#);
        try_parse(Json, &text, &[("types/money.json", &money)]).unwrap()
    };
    let schema = with(0);
    let json = r#"{"z":1,"price":1.10}"#;
    assert_eq!(decode(&schema, &encode(&schema, json).unwrap(), JsonStyle::Plain).unwrap(), json);
    assert!(encode(&schema, r#"{"price":-1}"#).unwrap_err().starts_with("price: -1 is less than"));
    assert_eq!(verdict(&with(1), &schema), "#/properties/price/minimum MINIMUM_INCREASED");
}

#[test]
fn divisor_that_is_not_positive_is_reported_in_a_referenced_schema_too() {
    for divisor in ["0", "-2"] {
        let step = format!(r#"{{"multipleOf":{divisor}}}"#);
        let schema = try_parse(Json, r#"{"$ref":"step.json"}"#, &[("step.json", &step)]).unwrap();
        let error = encode(&schema, "4").unwrap_err();
        assert!(error.contains(&format!("\"multipleOf\" is {divisor}, and must be greater than 0")), "{error}");
    }
}
