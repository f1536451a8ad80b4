//! JSON Schema.

use tidelog_schemas::SchemaType::Json;
use tidelog_schemas::{JsonStyle, Policy, Schema, SchemaError, can_read};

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

const DRAFT_4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#""#;
const DRAFT_2020: &str = r#""$schema":"https://json-schema.org/draft/2020-12/schema""#;

fn expand(keywords: &str) -> String {
    format!("{{{}}}", keywords.replace("DRAFT_4", DRAFT_4).replace("DRAFT_2020", DRAFT_2020))
}

#[test]
fn schemas_that_confluents_validators_load_can_be_used() {
    for (keywords, valid, invalid) in [
        (r#"DRAFT_4,"required":[],"enum":[1,1],"allOf":[],"type":["integer","integer"]"#, "1", "2"),
        (r#"DRAFT_4,"minimum":1,"exclusiveMinimum":true,"exclusiveMaximum":true"#, "2", "1"),
        (r#""$schema":"http://json-schema.org/schema#","minimum":1,"exclusiveMinimum":true"#, "2", "1"),
        (r#""$schema":"https://schemas.invalid/own","required":["a","a"]"#, r#"{"a":1}"#, "{}"),
        (r#"DRAFT_4,"properties":{"id":"a","b":false},"dependencies":{"a":[]}"#, r#"{"a":1}"#, r#"{"b":1}"#),
        (r#""examples":1,"definitions":{"a":{"type":"x"}},"minLength":-1,"multipleOf":-2"#, "4", "3"),
        (r##"DRAFT_2020,"items":{"$id":"#/items","type":"null"}"##, "[null]", "[1]"),
        (r#"DRAFT_2020,"items":[{"type":"null"}],"additionalItems":false"#, "[null]", "[null,1]"),
        (r##""$id":"urn:a:b","items":{"$ref":"#/$defs/a b"},"$defs":{},"definitions":{"a b":false}"##, "[]", "[1]"),
        (r##""type":"array","items":{"$ref":"#/"}"##, "[[]]", "[1]"),
        (r#""$ref":"https://json-schema.org/draft-07/schema#""#, "{}", r#"{"type":1}"#),
        (r#""contentMediaType":"application/json","format":"iri","type":"string""#, r#""{ ""#, "1"),
        (r#""format":"date""#, r#""2024-02-29""#, r#""2023-02-29""#),
        (r#""pattern":"^[\\w.-]+@[\\w-.]+$""#, r#""a@b-c.d""#, r#""é@b""#),
        (r#""pattern":"^\\p{Alpha}\\Q.\\E[a-z&&[^b]]++\\Z""#, r#""a.c""#, r#""a.b""#),
        (r#""pattern":"^[\\p{L} ]{1,1000}$""#, r#""é a""#, r#""1""#),
        (r#""pattern":"^\\p{InBasicLatin}\\p{IsL}$""#, r#""aé""#, r#""éa""#),
        (r#""pattern":"^[^][[]$""#, r#""a[""#, r#""aa""#),
        (r#""patternProperties":{"^[\\w-.]+$":{}},"additionalProperties":false"#, r#"{"a-":1}"#, r#"{" ":1}"#),
    ] {
        let schema = parse(Json, &expand(keywords));
        assert_eq!(encode(&schema, valid).map(drop), Ok(()), "{keywords}");
        assert!(encode(&schema, invalid).is_err(), "{keywords}");
    }
    let error = encode(&parse(Json, r#"{"pattern":"^[\\w-.]$"}"#), r#"" ""#).unwrap_err();
    assert_eq!(error, r#"" " does not match "^[\w-.]$""#);
}

#[test]
fn schemas_that_they_refuse_load_only_if_they_are_stored() {
    for (keywords, expected) in [
        (r#""pattern":"(""#, "not a regular expression"),
        (r#""patternProperties":{"*.json":{}}"#, "not a regular expression"),
        (r#""multipleOf":0"#, "other than 0"),
        (r#""items":{"description":null}"#, "must be a string"),
        (r#"DRAFT_4,"exclusiveMinimum":1"#, "must be a boolean"),
    ] {
        assert_invalid(Json, &expand(keywords), expected);
        Schema::parse_stored(Json, &expand(keywords), &[]).unwrap();
    }
    let referrer = try_parse(Json, r#"{"$ref":"step.json"}"#, &[("step.json", r#"{"multipleOf":0}"#)]);
    assert!(referrer.is_err());
    let stored = Schema::parse_stored(Json, r#"{"multipleOf":0}"#, &[]).unwrap();
    assert!(encode(&stored, "4").unwrap_err().ends_with("must not be 0"));
}

#[test]
fn dynamic_reference_finds_the_schema_that_extends_its_own() {
    let tree = expand(r##"DRAFT_2020,"$dynamicAnchor":"node","properties":{"next":{"$dynamicRef":"#node"}}"##);
    let strict = expand(r#"DRAFT_2020,"$dynamicAnchor":"node","$ref":"tree","unevaluatedProperties":false"#);
    let schema = try_parse(Json, &strict, &[("tree", &tree)]).unwrap();
    encode(&schema, r#"{"next":{"next":{}}}"#).unwrap();
    encode(&schema, r#"{"next":{"other":1}}"#).unwrap_err();
}
