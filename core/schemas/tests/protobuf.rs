//! Protobuf.

use tidelog_schemas::SchemaType::Protobuf;
use tidelog_schemas::wire::Frame;
use tidelog_schemas::{JsonStyle, Model, Schema, SchemaError, Value};

use crate::support::{ID, assert_invalid, decode, encode, framed, parse, try_parse, verdict};

const ORDER: &str = r#"
    syntax = "proto3"; import "google/protobuf/timestamp.proto"; package shop; option java_package = "x";
    enum State { NEW = 0; PAID = 1 [deprecated = true]; }
    // A comment with a bracket {
    message Order {
        oneof payment { string card = 5; int32 coins = 6; }
        int64 order_id = 1 [(confluent.field_meta) = { doc: "ä \"q\"" params: [{ key: "k" value: "v" }] }];
        optional State state = 3; map<string, Line> lines = 2; reserved 9 to 11;
        message Line { repeated sint32 counts = 1; }
        google.protobuf.Timestamp at = 4;
    }
    message Empty {}"#;

fn message(body: &str) -> String {
    format!("syntax = \"proto3\"; message M {{ {body} }}")
}

fn serialized(schema: &Schema) -> String {
    let Model::Protobuf(file) = schema.model() else { panic!("another format") };
    file.serialized()
}

#[test]
fn stored_text_has_a_fixed_layout() {
    let stored = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";

option java_package = "x";

message Order {
  reserved 9 to 11;

  int64 order_id = 1 [(confluent.field_meta) = {
    doc: "ä \"q\"",
    params: [
      {
        key: "k",
        value: "v"
      }
    ]
  }];
  optional State state = 3;
  map<string, Line> lines = 2;
  google.protobuf.Timestamp at = 4;

  oneof payment {
    string card = 5;
    int32 coins = 6;
  }

  message Line {
    repeated sint32 counts = 1;
  }
}
message Empty {}
enum State {
  NEW = 0;
  PAID = 1 [deprecated = true];
}
"#;
    assert_eq!(parse(Protobuf, ORDER).text(), stored);
    assert_eq!(parse(Protobuf, stored).text(), stored);
}

#[test]
fn descriptor_and_text_have_one_normal_form() {
    let proto2 = r#"syntax = "proto2"; package p; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { optional Range range = 5000; }
        message Range { optional int32 low = 1; optional int32 high = 2; extensions 100 to max; }
        message M { optional string s = 2 [default = "a\n", (range).low = 1, (range).high = -2];
            repeated group G = 1 { required bytes b = 1 [default = "\001"]; } }
        service S { rpc Call (stream M) returns (Range) { option deprecated = true; } }"#;
    let order = ORDER.replace("package shop;", "package shop; import \"confluent/meta.proto\";");
    for text in [proto2, &order] {
        let schema = parse(Protobuf, text);
        let from_descriptor = parse(Protobuf, &serialized(&schema));
        assert_eq!(from_descriptor.normalized(), schema.normalized());
        assert_eq!(parse(Protobuf, from_descriptor.text()).text(), from_descriptor.text());
        assert_eq!(parse(Protobuf, &schema.normalized()).normalized(), schema.normalized());
        assert_eq!((verdict(&schema, &from_descriptor), verdict(&from_descriptor, &schema)), Default::default());
    }
    let normalized = |text: &str| parse(Protobuf, text).normalized();
    assert_ne!(normalized("message A {} message B {}"), normalized("message B {} message A {}"));
}

#[test]
fn well_known_files_need_no_reference() {
    let imports = ["google/type/datetime", "google/type/color", "google/type/interval", "confluent/type/decimal"];
    let imports: String = imports.iter().map(|path| format!("import \"{path}.proto\";")).collect();
    parse(
        Protobuf,
        &format!(
            "{imports} message M {{ optional google.type.DateTime t = 1; optional confluent.type.Decimal d = 2; }}"
        ),
    );
}

#[test]
fn schema_without_definitions_is_never_printed_as_an_empty_text() {
    assert_invalid(Protobuf, "// a comment", "defines nothing");
    assert_eq!(parse(Protobuf, "syntax = 'proto2';").normalized(), "syntax = \"proto2\";\n");
}

#[test]
fn invalid_schemas_are_refused() {
    assert_invalid(Protobuf, "syntax = \"proto3\";\nmessage M { int32 = 1; }", "line 2");
    assert_invalid(Protobuf, &message("int32 a = 1; int32 b = 1;"), "already used");
    assert_invalid(
        Protobuf,
        "import \"a.proto\"; message M { optional A a = 1; }",
        "a reference for the import a.proto",
    );
    assert_invalid(Protobuf, "edition = \"2023\"; message M {}", "editions are not supported");
    assert_invalid(Protobuf, &message("repeated E e = 1; message E { option map_entry = true; }"), "map entry E");
    assert_invalid(Protobuf, "abcd", "neither a .proto file nor a file descriptor");
    for text in ["message M {".repeat(100_000), format!("option (a){} = 1;", ".b".repeat(1_000))] {
        assert_eq!(try_parse(Protobuf, &text, &[]).err(), Some(SchemaError::TooDeep));
    }
    let nested = |depth: usize| format!("{}{}", "message M {".repeat(depth), "}".repeat(depth));
    parse(Protobuf, &nested(31));
    assert_invalid(Protobuf, &nested(33), "recursion limit");
}

#[test]
fn option_whose_value_is_not_a_message_is_refused() {
    for (value, problem) in [
        ("{ b: -[ , 2.15] }", "'-[' is neither a name nor a value"),
        ("{ a: 1,, b: 2 }", "',' is neither a name nor a value"),
        ("{ b: 1, a: c. }", "'c.' is neither a name nor a value"),
        ("[{ 'a': 1 }]", "'\"a\"' is neither a name nor a value"),
        ("{ a: (b }", "'(b' is neither a name nor a value"),
        ("{ a: b) }", "'b)' is neither a name nor a value"),
        ("{ a: eu-west }", "'eu-west' is neither a name nor a value"),
        ("{ a: }", "a value is missing"),
    ] {
        assert_invalid(Protobuf, &format!("option (o) = {value};"), &format!("the option (o) is invalid: {problem}"));
    }
}

#[test]
fn names_and_numbers_in_an_option_are_kept() {
    for field in ["a: p.E.ONE", "a.b: -inf", "(p.a).b: -1.5", "(.p.a): true", "[p.a]: 1", "[example.com/p.M]: _a"] {
        let schema = parse(Protobuf, &format!("option (o) = {{ {field} }};"));
        let stored = format!("option (o) = {{\n  {field}\n}};\n");
        assert_eq!(schema.text().trim_start(), stored);
        assert_eq!(schema.normalized().trim_start(), stored);
    }
    let commented = parse(Protobuf, "option (o) = { // one\n a: /* two */ 1; b < c: 'x' \"y\" > };");
    assert_eq!(commented.text(), parse(Protobuf, "option (o) = { a: 1, b: { c: 'xy' } };").text());
}

#[test]
fn compatibility_names_the_field_and_the_rule() {
    for (reader, writer, expected) in [
        ("int64 b = 1; string c = 2;", "bool a = 1; int32 gone = 3;", ""),
        ("string a = 1;", "int32 a = 1;", "M.a FIELD_SCALAR_KIND_CHANGED"),
        ("M a = 1;", "bytes a = 1;", "M.a FIELD_KIND_CHANGED"),
        ("M a = 1; message N {}", "N a = 1; message N {}", "M.a FIELD_NAMED_TYPE_CHANGED"),
        ("", "message N {}", "M.N MESSAGE_REMOVED"),
        ("", "map<string, int32> a = 1;", ""),
        ("map<string, float> a = 1;", "map<string, int32> a = 1;", "M.a FIELD_SCALAR_KIND_CHANGED"),
        ("repeated int32 a = 1;", "optional int32 a = 1;", "M.a FIELD_NUMERIC_LABEL_CHANGED"),
        ("repeated string a = 1;", "optional string a = 1;", ""),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1;", ""),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1; int32 b = 2;", "M.o MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; } int32 b = 2;",
            "M.o FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
        ("oneof o { int32 a = 1; }", "oneof o { int32 a = 1; int32 b = 2; }", "M.b ONEOF_FIELD_REMOVED"),
    ] {
        let found = verdict(&parse(Protobuf, &message(reader)), &parse(Protobuf, &message(writer)));
        assert_eq!(found, expected, "{reader} reads {writer}");
    }
    let [bare, required] =
        ["message M {}", "package p; message M { required int32 a = 1; }"].map(|it| parse(Protobuf, it));
    assert_eq!(verdict(&required, &bare), "package PACKAGE_CHANGED, M.a REQUIRED_FIELD_ADDED");
    assert_eq!(verdict(&bare, &required), "package PACKAGE_CHANGED, M.a REQUIRED_FIELD_REMOVED");
}

#[test]
fn change_in_a_referenced_message_is_found() {
    let with = |field: &str| {
        let text = "import \"in.proto\"; message Outer { optional M inner = 1; }";
        try_parse(Protobuf, text, &[("in.proto", &message(field))]).unwrap()
    };
    assert_eq!(verdict(&with("string a = 1;"), &with("int32 a = 1;")), "Outer.inner.a FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn json_is_encoded_deterministically_and_decoded_in_both_styles() {
    let schema = parse(Protobuf, ORDER);
    let json = r#"{"coins":0,"lines":{"b":{"counts":[-1]},"a":{}},"order_id":300,"at":"1970-01-01T00:00:01Z"}"#;
    let bytes =
        framed(&[0, 8, 0xac, 2, 18, 5, 10, 1, b'a', 18, 0, 18, 8, 10, 1, b'b', 18, 3, 10, 1, 1, 34, 2, 8, 1, 48, 0]);
    assert_eq!(encode(&schema, json).unwrap(), bytes);
    let rest = r#""lines":{"a":{"counts":[]},"b":{"counts":[-1]}},"at":"1970-01-01T00:00:01Z","coins":0}"#;
    assert_eq!(decode(&schema, &bytes, JsonStyle::Standard).unwrap(), format!("{{\"orderId\":\"300\",{rest}"));
    assert_eq!(decode(&schema, &bytes, JsonStyle::Plain).unwrap(), format!("{{\"order_id\":300,{rest}"));
    assert!(encode(&schema, r#"{"unknown":1}"#).unwrap_err().contains("unknown"));
    assert!(decode(&schema, &framed(&[0, 18, 0xff, 0xff, 0xff, 0xff, 0x0f]), JsonStyle::Plain).is_err());
}

#[test]
fn any_inside_any_is_limited() {
    let schema =
        parse(Protobuf, "import \"google/protobuf/any.proto\"; message M { optional google.protobuf.Any a = 1; }");
    let nested = |depth: usize| {
        let json =
            format!("{{{}\"a\":null{}}}", r#""a":{"@type":"type.googleapis.com/M","#.repeat(depth), "}".repeat(depth));
        decode(&schema, &encode(&schema, &json).unwrap(), JsonStyle::Plain)
    };
    assert_eq!(nested(1).unwrap(), r#"{"a":{"@type":"type.googleapis.com/M"}}"#);
    assert_eq!(nested(5).unwrap_err(), "more than 4 values of type Any are nested");
}

#[test]
fn message_indexes_do_not_count_the_entry_types_of_maps() {
    let schema = parse(Protobuf, ORDER);
    let encoded = |name| schema.encode(ID, Some(name), &Value::Object(Vec::new())).unwrap();
    assert_eq!(encoded("shop.Empty"), framed(&[2, 2]));
    assert_eq!(encoded("Order.Line"), framed(&[4, 0, 0]));
    assert_eq!(decode(&schema, &encoded("Order.Line"), JsonStyle::Plain).unwrap(), r#"{"counts":[]}"#);
    assert_eq!(decode(&schema, &framed(&[2, 8]), JsonStyle::Plain).unwrap_err(), "the schema has no message at [4]");
}

#[test]
fn syntax_that_only_confluent_accepts_is_stored_as_written() {
    let stored = r#"syntax = "proto3";

import "../common/unit.proto";

option (tags) = [
  "a",
  "b"
];

message M {
  reserved 1;

  Unit unit = 1 [(tags) = ["c"]];
  int32 count = 2 [default = 5];
  google.protobuf.Timestamp at = 3;
}

extend Unit {
  int32 extra = 9;
}
"#;
    let references = [("../common/unit.proto", "message Unit {}")];
    let schema = try_parse(Protobuf, &stored.replace('\n', " "), &references).unwrap();
    assert_eq!(schema.text(), stored);
    assert_eq!(
        encode(&schema, r#"{"count":5,"at":"1970-01-01T00:00:01Z"}"#).unwrap(),
        framed(&[0, 16, 5, 26, 2, 8, 1])
    );
}

#[test]
fn names_and_numbers_that_collide_only_for_protoc_keep_their_meaning() {
    let enums = "enum A { NONE = 1; ALIAS = 1; } enum B { ON = 1; NONE = 2; OFF = 0; }";
    let fields = "A a = 1; B b = 2; repeated B all = 3; int32 id = 4; int32 ID = 5; int32 x_y = 6; int32 xY = 7;";
    let schema = parse(Protobuf, &message(&format!("{fields} {enums}")));
    let json = r#"{"a":0,"b":"NONE","all":["OFF","NONE"],"id":1,"ID":2,"x_y":3,"xY":4}"#;
    let bytes = framed(&[0, 16, 2, 26, 2, 0, 2, 32, 1, 40, 2, 48, 3, 56, 4]);
    assert_eq!(encode(&schema, json).unwrap(), bytes);
    for style in [JsonStyle::Plain, JsonStyle::Standard] {
        assert_eq!(decode(&schema, &bytes, style).unwrap(), json);
    }
    let value = schema.decode(&Frame::parse(&bytes, None).unwrap()).unwrap();
    assert_eq!(value.to_string(), json);
    assert_eq!(schema.encode(ID, None, &value).unwrap(), bytes);
    assert_eq!(encode(&parse(Protobuf, &serialized(&schema)), json).unwrap(), bytes);
    assert_invalid(Protobuf, &message("int32 a = 1; int32 a = 2;"), "conflicts with field");
    assert_invalid(Protobuf, &message("enum E { A = 0; A = 1; }"), "defined twice");
}
