//! Avro.

use tidelog_schemas::SchemaType::Avro;
use tidelog_schemas::{JsonStyle, Model, Schema, SchemaError, Value};

use crate::support::{ID, assert_invalid, decode, encode, framed, parse, try_parse, verdict};

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn field(schema: &str) -> String {
    record(&format!(r#"{{"name":"f","type":{schema}}}"#))
}

#[test]
fn stored_text_has_the_order_and_the_numbers_of_java() {
    let given = r#"{ "fields": [
        {"x": 1, "aliases": ["old"], "default": 1e7, "doc": "d", "type": {"type": "double"}, "name": "a"},
        {"name": "b", "type": {"connect.type": "int8", "type": "int", "doc": "dropped"}, "order": "IGNORE"},
        {"name": "c", "type": {"symbols": ["A"], "default": "A", "name": "shop.E", "type": "enum"}},
        {"name": "d", "type": ["null", "shop.E", {"type": "fixed", "name": "F", "namespace": "", "size": 2}]} // note
    ], "aliases": ["shop.Old"], "z": [0.50], "name": "shop.Order", "type": "record" }"#;
    let stored = concat!(
        r#"{"type":"record","name":"Order","namespace":"shop","fields":["#,
        r#"{"name":"a","type":"double","doc":"d","default":1.0E7,"aliases":["old"],"x":1},"#,
        r#"{"name":"b","type":{"type":"int","connect.type":"int8"},"order":"ignore"},"#,
        r#"{"name":"c","type":{"type":"enum","name":"E","symbols":["A"],"default":"A"}},"#,
        r#"{"name":"d","type":["null","E",{"type":"fixed","name":"F","namespace":"","size":2}]}],"#,
        r#""z":[0.5],"aliases":["Old"]}"#,
    );
    assert_eq!(parse(Avro, given).text(), stored);
    assert_eq!(parse(Avro, stored).text(), stored);
}

#[test]
fn normal_form_sorts_attributes_but_keeps_docs_defaults_and_the_order_of_fields() {
    let normalized = |fields: &str| parse(Avro, &record(fields)).normalized();
    let base = normalized(r#"{"name":"b","type":"int","x":1,"y":2},{"name":"a","type":"int"}"#);
    assert_eq!(base, normalized(r#"{"y":2,"x":1,"name":"b","type":"int"},{"name":"a","type":"int"}"#));
    assert_ne!(base, normalized(r#"{"name":"a","type":"int"},{"name":"b","type":"int","x":1,"y":2}"#));
    assert_ne!(base, normalized(r#"{"name":"b","type":"int","x":1,"y":2},{"name":"a","type":"int","default":0}"#));
    assert_ne!(base, normalized(r#"{"name":"b","type":"int","x":1,"y":2},{"name":"a","type":"int","doc":""}"#));
}

#[test]
fn invalid_schemas_are_refused_with_their_place() {
    assert_invalid(Avro, "{\n\"type\" 1}", "line 2, column 8");
    assert_invalid(Avro, &field("\"Missing\""), "R.f: the type \"Missing\" is not defined");
    assert_invalid(Avro, &field(r#"["int","int"]"#), "int twice");
    assert_invalid(Avro, &field(&record("")), "R is defined twice");
    assert_invalid(
        Avro,
        &record(r#"{"name":"f","type":"int"},{"name":"f","type":"int"}"#),
        "R.f: the field is defined twice",
    );
    assert_invalid(Avro, r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "default B");
    for (fields, why) in [
        (r#"{"name":"f","type":"string","default":null}"#, "R.f: the default null"),
        (r#"{"name":"f","type":"R","default":{}}"#, "R.f: the default {}"),
        (r#"{"name":"a-b","type":"int"}"#, "\"a-b\" must start"),
    ] {
        assert_invalid(Avro, &record(fields), why);
        assert!(Schema::parse_stored(Avro, &record(fields), &[]).is_ok(), "older registries have stored {fields}");
    }
}

#[test]
fn nesting_is_limited_to_64_levels() {
    let nested = |depth: usize| {
        let open = |n| format!(r#"{{"type":"record","name":"R{n}","fields":[{{"name":"f","type":["null","#);
        format!("{}\"int\"{}", (0..depth).map(open).collect::<String>(), "]}]}".repeat(depth))
    };
    assert_eq!(verdict(&parse(Avro, &nested(64)), &parse(Avro, &nested(64))), "");
    for text in [nested(65), "[".repeat(1_000_000)] {
        assert_eq!(try_parse(Avro, &text, &[]).err(), Some(SchemaError::TooDeep));
    }
}

#[test]
fn referenced_types_stay_names_and_are_compared_by_their_content() {
    let with = |inner: &str| {
        let item = format!(r#"{{"type":"record","name":"x.Item","fields":[{{"name":"n","type":"{inner}"}}]}}"#);
        try_parse(Avro, &field("\"x.Item\""), &[("x.Item", &item)]).unwrap()
    };
    assert_eq!(with("int").text(), field("\"x.Item\""));
    assert_eq!(verdict(&with("long"), &with("int")), "");
    assert_eq!(verdict(&with("int"), &with("long")), "R.f.n TYPE_MISMATCH");
}

#[test]
fn compatibility_names_the_field_and_the_rule() {
    let symbols = |list: &str| field(&format!(r#"{{"type":"enum","name":"E","symbols":{list}}}"#));
    let optional = |inner: &str| field(&format!(r#"["null",{}]"#, field(inner).replace("\"R\"", "\"In\"")));
    for (reader, writer, expected) in [
        (field("\"int\""), record(""), "R.f READER_FIELD_MISSING_DEFAULT_VALUE"),
        (field(r#""int","default":1"#), record(""), ""),
        (record(""), field("\"int\""), ""),
        (field(r#"["null","double"]"#), field("\"int\""), ""),
        (field("\"int\""), field(r#"["null","int"]"#), "R.f TYPE_MISMATCH"),
        (field(r#"["int"]"#), field(r#"["null","int"]"#), "R.f MISSING_UNION_BRANCH"),
        (optional("\"int\""), optional("\"string\""), "R.f MISSING_UNION_BRANCH, R.f.f TYPE_MISMATCH"),
        (symbols(r#"["A"]"#), symbols(r#"["A","B"]"#), "R.f MISSING_ENUM_SYMBOLS"),
        (symbols(r#"["A"],"default":"A""#), symbols(r#"["A","B"]"#), ""),
        (record("").replace("\"R\"", "\"S\""), record(""), "S NAME_MISMATCH"),
        (record("").replace("\"R\"", r#""S","aliases":["R"]"#), record(""), ""),
        (record("").replace("\"R\"", "\"other.R\""), record(""), ""),
        (record(r#"{"name":"g","type":"long","aliases":["f"]}"#), field("\"int\""), ""),
        (field(r#"["null","R"]"#), field(r#"["R","null"]"#), ""),
    ] {
        assert_eq!(verdict(&parse(Avro, &reader), &parse(Avro, &writer)), expected, "{reader} reads {writer}");
    }
}

#[test]
fn json_is_encoded_as_the_specification_says_and_decoded_in_both_styles() {
    let fields = r#"{"name":"n","type":"long"},{"name":"s","type":["null","string"]},{"name":"b","type":"bytes"},
        {"name":"m","type":{"type":"map","values":"float"},"default":{"k":0.5}}"#;
    let schema = parse(Avro, &record(fields));
    let bytes = framed(&[0x81, 0x01, 2, 4, b'h', b'i', 2, 0xff, 2, 2, b'k', 0, 0, 0, 0x3f, 0]);
    let plain = r#"{"n":-65,"s":"hi","b":"ÿ","m":{"k":0.5}}"#;
    let standard = plain.replace("\"hi\"", r#"{"string":"hi"}"#);
    for json in [plain, &standard, r#"{"b":"\u00ff","s":"hi","n":-65}"#] {
        assert_eq!(encode(&schema, json).unwrap(), bytes, "{json}");
    }
    assert_eq!(decode(&schema, &bytes, JsonStyle::Plain).unwrap(), plain);
    assert_eq!(decode(&schema, &bytes, JsonStyle::Standard).unwrap(), standard);
    assert_eq!(
        encode(&schema, r#"{"n":1,"s":5,"b":""}"#).unwrap_err(),
        "s: expected one of [null, string], but found 5"
    );
    assert_eq!(encode(&schema, r#"{"s":null,"b":""}"#).unwrap_err(), "n: the field is missing, and has no default");
    for end in 0..bytes.len() {
        assert!(decode(&schema, &bytes[..end], JsonStyle::Plain).is_err(), "{end} bytes");
    }
}

#[test]
fn whole_value_of_type_bytes_has_no_length() {
    assert_eq!(encode(&parse(Avro, "\"bytes\""), "\"ab\"").unwrap(), framed(b"ab"));
}

#[test]
fn lengths_that_claim_gigabytes_and_endless_recursion_are_errors() {
    let huge = framed(&[0xfe, 0xff, 0xff, 0xff, 0xff, 0x01]);
    for (schema, why) in [
        ("\"string\"", "truncated"),
        (r#"{"type":"array","items":"int"}"#, "truncated"),
        (r#"{"type":"array","items":"null"}"#, "too many items"),
        (&field("\"R\""), "nested more than"),
    ] {
        let error = decode(&parse(Avro, schema), &huge, JsonStyle::Plain).unwrap_err();
        assert!(error.contains(why), "{schema}: {error}");
    }
}

#[test]
fn decimals_are_numbers_in_plain_json() {
    let schema = parse(Avro, &field(r#"["null",{"type":"bytes","logicalType":"decimal","precision":8,"scale":2}]"#));
    for (given, bytes, printed) in [
        ("12.34", &[0x04, 0xd2][..], "12.34"),
        ("-0.05", &[0xfb], "-0.05"),
        ("1.28", &[0x00, 0x80], "1.28"),
        ("-1.280", &[0x80], "-1.28"),
        ("0", &[0x00], "0.00"),
        ("1e1", &[0x03, 0xe8], "10.00"),
        (r#""12.34""#, &[0x04, 0xd2], "12.34"),
        (r#""1""#, &[100], "1.00"),
        (r#"{"bytes":"\u00001"}"#, b"\x001", "0.49"),
        (r#"{"bytes":"\u0004\u00d2"}"#, &[0x04, 0xd2], "12.34"),
    ] {
        let data = framed(&[&[2, 2 * bytes.len() as u8], bytes].concat());
        assert_eq!(encode(&schema, &format!(r#"{{"f":{given}}}"#)), Ok(data.clone()), "{given}");
        assert_eq!(decode(&schema, &data, JsonStyle::Plain), Ok(format!(r#"{{"f":{printed}}}"#)));
    }
    for (given, expected) in [(r#""12,34""#, "decimal number"), ("1.234", "does not fit"), ("1e6", "does not fit")] {
        let error = encode(&schema, &format!(r#"{{"f":{given}}}"#)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let fixed = parse(Avro, r#"{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":6}"#);
    assert_eq!(encode(&fixed, "-2"), Ok(framed(&[0xff, 0xff, 0xfe])));
}

fn decimal(scale: u32) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":18,"scale":{scale}}}"#)
}

fn encode_standard(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let json = Value::from_json(json).unwrap();
    schema.encode_json_counting(ID, None, &json, JsonStyle::Standard, &mut 0).map_err(|error| error.to_string())
}

#[test]
fn plain_text_is_a_decimal_only_if_it_spells_a_number() {
    let fixed = r#"{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":6}"#.to_owned();
    let big = r#"{"type":"bytes","logicalType":"big-decimal"}"#.to_owned();
    let nullable = format!(r#"["null",{}]"#, decimal(2));
    for text in [r#""n/a""#, r#""NaN""#, r#""?""#, r#""$5""#, r#""1,5""#, r#""""#] {
        for own in [&decimal(2), &fixed, &big, &nullable] {
            assert!(encode(&parse(Avro, own), text).unwrap_err().contains("decimal number"), "{text} as {own}");
            encode(&parse(Avro, &field(own)), &format!(r#"{{"f":{text}}}"#)).unwrap_err();
        }
        // Avro's own encoding would name the branch.
        encode_standard(&parse(Avro, &nullable), text).unwrap_err();
    }
    assert_eq!(encode(&parse(Avro, &decimal(2)), r#""12.34""#), Ok(framed(&[0x04, 0xd2])));
    assert_eq!(encode_standard(&parse(Avro, &fixed), r#""\u0001/a""#), Ok(framed(b"\x01/a")));
}

#[test]
fn floating_point_types_refuse_a_number_that_they_would_change() {
    for (own, kept, changed) in [
        (r#""float""#, ["0.1", "0e-99", "16777216", "12345679000"], ["16777217", "1e-50", "1e39"]),
        (
            r#""double""#,
            ["5e-324", "-0.0", "1152921504606846976", "1152921504606847000"],
            ["9007199254740993", "1e-400", "18446744073709551615"],
        ),
    ] {
        let schema = parse(Avro, own);
        for number in kept {
            assert!(encode(&schema, number).is_ok(), "{number} as {own}");
        }
        for number in changed {
            assert!(encode(&schema, number).unwrap_err().contains("can hold"), "{number} as {own}");
        }
    }
}

#[test]
fn string_that_is_not_utf8_has_no_json() {
    let error = decode(&parse(Avro, &field(r#""string""#)), &framed(&[2, 0xfc]), JsonStyle::Plain).unwrap_err();
    assert_eq!(error, "f: the string is not UTF-8");
}

#[test]
fn amount_in_quotes_never_becomes_the_bytes_of_a_decimal() {
    let whole = parse(Avro, &decimal(2));
    assert_eq!(encode(&whole, "12.34"), Ok(framed(&[0x04, 0xd2])));
    assert_eq!(decode(&whole, &framed(&[0x04, 0xd2]), JsonStyle::Plain).unwrap(), "12.34");
    for amount in ["1234.56", "1.5", "100", "-1.234"] {
        let nullable = parse(Avro, &format!(r#"["null",{}]"#, decimal(2)));
        assert!(encode(&nullable, &format!(r#"{{"bytes":"{amount}"}}"#)).unwrap_err().contains("without quotes"));
        assert!(encode_standard(&whole, &format!("\"{amount}\"")).unwrap_err().contains("without quotes"));
        let record = parse(Avro, &field(&decimal(2)));
        assert!(encode_standard(&record, &format!(r#"{{"f":"{amount}"}}"#)).unwrap_err().contains("without quotes"));
    }
    assert!(encode_standard(&whole, r#""B1vM/gAA""#).unwrap_err().contains("no base64"));
    // The standard style of a number with these bytes can be written again.
    let printed = decode(&whole, &framed(b"1.5"), JsonStyle::Standard).unwrap();
    assert_eq!(encode_standard(&whole, &printed), Ok(framed(b"\x001.5")));
    let defaulted = parse(Avro, &field(&format!(r#"[{},"null"],"default":"0""#, decimal(2))));
    assert_eq!(encode(&defaulted, "{}"), Ok(framed(&[0, 2, b'0'])));
}

#[test]
fn plain_value_takes_the_branch_that_keeps_it() {
    let schema = parse(Avro, r#"["bytes","float","double",{"type":"enum","name":"E","symbols":["A"]}]"#);
    for (given, expected) in [("\"A\"", r#"{"E":"A"}"#), ("16777217", r#"{"double":16777217.0}"#)] {
        assert_eq!(decode(&schema, &encode(&schema, given).unwrap(), JsonStyle::Standard).unwrap(), expected);
    }
    encode(&parse(Avro, "\"float\""), "1e300").unwrap_err();
}

#[test]
fn key_named_null_is_the_null_branch_only_if_no_other_branch_fits() {
    for (values, expected) in [(r#"["null","int"]"#, r#"{"map":{"null":null}}"#), (r#""int""#, "null")] {
        let schema = parse(Avro, &format!(r#"["null",{{"type":"map","values":{values}}}]"#));
        let data = encode(&schema, r#"{"null":null}"#).unwrap();
        assert_eq!(decode(&schema, &data, JsonStyle::Standard).unwrap(), expected);
    }
}

#[test]
fn decimals_and_times_keep_their_meaning_in_another_schema() {
    let time = |base: &str, name: &str| format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#);
    let micros = r#"{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}"#.to_owned();
    for (writer, given, reader, expected) in [
        (decimal(2), "1.25", decimal(4), Some("1.2500")),
        (decimal(2), "1.25", decimal(1), None),
        (decimal(2), "1.25", "\"string\"".to_owned(), Some("\"1.25\"")),
        ("\"string\"".to_owned(), "\"1234.56\"", decimal(2), Some("1234.56")),
        (time("int", "date"), "1", time("long", "timestamp-millis"), Some("86400000")),
        (micros.clone(), "2000", time("long", "timestamp-millis"), Some("2")),
        (micros, "2001", time("long", "timestamp-millis"), None),
        (time("int", "time-millis"), "1", time("long", "timestamp-millis"), None),
    ] {
        let writer = parse(Avro, &field(&writer));
        let reader = parse(Avro, &field(&format!(r#"["null",{reader}]"#)));
        let (Model::Avro(from), Model::Avro(to)) = (writer.model(), reader.model()) else { panic!("another format") };
        let value = to.convert_from(from, &encode(&writer, &format!(r#"{{"f":{given}}}"#)).unwrap()[5..]).ok();
        let data = value.map(|value| reader.encode(ID, None, &value).unwrap());
        let printed = data.map(|data| decode(&reader, &data, JsonStyle::Plain).unwrap());
        assert_eq!(printed, expected.map(|it| format!(r#"{{"f":{it}}}"#)), "{}", reader.text());
    }
}
