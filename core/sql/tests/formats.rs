//! The bytes of records, and the wait for schemas.

use tidelog_schemas::client::{Client, Query};
use tidelog_schemas::{Schema, SchemaType};
use tidelog_sql::analyze::{Action, Environment, analyze};
use tidelog_sql::engine::{Record, Settings, Status};
use tidelog_sql::format::{ClientRegistry, Lookup, Registry as _};
use tidelog_sql::{ErrorKind, syntax};

use crate::host::{Server, Task, record};

#[test]
fn inserted_values_have_the_bytes_of_their_format() {
    let cases: [(&str, &[u8]); 5] = [
        ("KAFKA", &[0, 0, 1, 44]),
        ("JSON", br#"{"X":300}"#),
        ("AVRO", &[0, 0, 0, 0, 1, 2, 0xd8, 4]),
        ("PROTOBUF", &[0, 0, 0, 0, 1, 0, 8, 0xac, 2]),
        ("PROTOBUF_NOSR", &[8, 0xac, 2]),
    ];
    for (format, expected) in cases {
        let script = format!(
            "CREATE STREAM s (x INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='{format}'); INSERT INTO s VALUES (300)"
        );
        let Action::Insert(inserted) = Server::default().execute(&script).unwrap() else { panic!("{format}") };
        assert_eq!(inserted.value.unwrap(), expected, "{format}");
    }
}

#[test]
fn windowed_keys_have_the_layout_of_kafka_streams() {
    let cases: [(&str, &[i64]); 2] = [("TUMBLING (SIZE 10 MILLISECONDS)", &[10]), ("SESSION (1 SECOND)", &[13, 11])];
    for (window, times) in cases {
        let script = format!("CREATE TABLE o AS SELECT k, COUNT(*) FROM a WINDOW {window} GROUP BY k");
        let mut task = Task::new(&script, 1, Settings::default());
        task.push(0, 0, 11, "x", "{}");
        task.push(0, 0, 13, "x", "{}");
        let [.., record] = &task.step().records[..] else { panic!("{window}") };
        let expected: Vec<u8> = b"x".iter().copied().chain(times.iter().flat_map(|time| time.to_be_bytes())).collect();
        assert_eq!(record.key.as_deref(), Some(&expected[..]));
        assert_eq!(record.partitioning_key(), Some(&b"x"[..]));
    }
}

#[test]
fn a_record_waits_for_its_schema_and_loses_the_header_with_its_id() {
    let script = "CREATE STREAM s (x INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');
        CREATE STREAM o WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s";
    let mut task = Task::new(script, 1, Settings::default());
    let headers = vec![("__value_schema_id".to_owned(), Some(vec![0, 0, 0, 0, 1].into()))];
    task.engine.push(0, Record { headers, ..record(0, "", "\x02\x06") });
    let mut client = Client::default();
    let mut waiting = ClientRegistry { client: Some(&mut client), now_ms: 0, request: None };
    assert_eq!(task.engine.run(task.now, &mut task.store, &mut waiting), Ok(Status::NeedsSchema));
    assert!(waiting.request.is_some());
    assert_eq!(task.engine.positions()[0][0].offset, 0);
    let [output] = &task.step().records[..] else { panic!("no record") };
    assert_eq!((output.value.as_deref(), output.headers.len()), (Some(&br#"{"X":3}"#[..]), 0));
}

#[test]
fn inference_waits_for_the_registry_or_reports_that_there_is_none() {
    let server = Server::default();
    let piece = syntax::split("CREATE STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO')").next().unwrap();
    let statement = syntax::parse(&piece, &server.session.variables).unwrap();
    let error = |client: Option<&mut Client>| {
        let registry = &mut ClientRegistry { client, now_ms: 0, request: None };
        let mut env = Environment { catalog: &server.catalog, session: &server.session, registry, now: 0, seed: 0 };
        analyze(&statement, &mut env).unwrap_err()
    };
    assert_eq!(error(Some(&mut Client::default())).kind, ErrorKind::NeedsSchema);
    assert!(error(None).message.ends_with("no schema registry is configured"));
}

#[test]
fn queries_insert_with_the_schema_of_a_producer() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"},{"name":"at","type":"string"},
        {"name":"note","type":["null","string"]}]}"#;
    let protobuf = r#"syntax = "proto3"; message R { int32 n = 1; string at = 2; string note = 3; }"#;
    let json =
        r#"{"type":"object","properties":{"n":{"type":"integer"},"at":{"type":"string"},"note":{"type":"string"}}}"#;
    let cases: [(_, _, _, &[u8]); 3] = [
        ("AVRO", SchemaType::Avro, avro, b"\x02\x301970-01-01T00:00:00.001Z\x00"),
        ("PROTOBUF", SchemaType::Protobuf, protobuf, b"\x00\x08\x01\x12\x181970-01-01T00:00:00.001Z"),
        ("JSON_SR", SchemaType::Json, json, br#"{"n":1,"at":"1970-01-01T00:00:00.001Z"}"#),
    ];
    for (format, schema_type, text, payload) in cases {
        let mut server = Server::with_sources();
        server.registry.add("s-value", Some(7), Schema::parse(schema_type, text, &[]).unwrap());
        let note = if format == "PROTOBUF" { "''" } else { "NULL" };
        let script = format!(
            "CREATE STREAM s (k STRING KEY, n INT, at TIMESTAMP, note STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='{format}');
             INSERT INTO s SELECT k, v, FROM_UNIXTIME(v), CAST({note} AS STRING) FROM a"
        );
        let mut task = Task::on(server, &script, 1, Settings::default());
        task.push(0, 0, 0, "x", r#"{"v":1}"#);
        assert_eq!(task.step().records[0].value.as_deref().unwrap(), [b"\0\0\0\0\x07", payload].concat(), "{format}");
    }
}

/// Returns a server whose subject `s-value` has a schema with the id 7.
fn server_with(schema_type: SchemaType, text: &str) -> Server {
    let mut server = Server::with_sources();
    server.registry.add("s-value", Some(7), Schema::parse(schema_type, text, &[]).unwrap());
    server
}

#[test]
fn json_schema_gives_all_declared_properties_with_their_meaning() {
    let text = r##"{"allOf":[{"$ref":"#base"},{"properties":{"to":{"properties":{"zip":{"minLength":5}}}}}],
        "properties":{"price":{"type":"string","title":"org.apache.kafka.connect.data.Decimal","connect.type":"bytes",
            "connect.parameters":{"scale":"2"}}},
        "if":{},"then":{"properties":{"n":{"type":["integer","array"]}}},
        "definitions":{"base":{"$id":"#base","properties":{
            "to":{"properties":{"zip":{"type":"string"},"city":{"type":"string"}}}}}}}"##;
    let script = "CREATE STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON_SR');
        CREATE STREAM o WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s";
    let mut task = Task::on(server_with(SchemaType::Json, text), script, 1, Settings::default());
    task.engine.push(
        0,
        record(0, "", "\0\0\0\0\x07{\"to\":{\"zip\":\"10115\",\"city\":\"B\"},\"price\":\"1234\",\"n\":[\"a\"]}"),
    );
    let expected = r#"{"TO":{"ZIP":"10115","CITY":"B"},"PRICE":-26588.24,"N":"[\"a\"]"}"#;
    assert_eq!(str::from_utf8(task.step().records[0].value.as_deref().unwrap()).unwrap(), expected);
}

#[test]
fn inserted_values_keep_their_meaning_in_the_schema_of_a_producer() {
    let avro = |ty: &str| {
        (SchemaType::Avro, format!(r#"{{"type":"record","name":"R","fields":[{{"name":"x","type":{ty}}}]}}"#))
    };
    let json = |ty: &str| (SchemaType::Json, format!(r#"{{"properties":{{"x":{ty}}}}}"#));
    let cases: [(_, _, _, Option<&[u8]>); 8] = [
        (
            avro(r#"["string","int"]"#),
            "STRUCT<`STRING` STRING, `INT` INT>",
            "STRUCT(`STRING` := 'x', `INT` := 1)",
            None,
        ),
        (
            avro(r#"{"type":"bytes","logicalType":"decimal","precision":18,"scale":2}"#),
            "STRING",
            "'1'",
            Some(&[2, 100]),
        ),
        (avro(r#"{"type":"long","logicalType":"timestamp-micros"}"#), "BIGINT", "1", Some(&[2])),
        (avro(r#"{"type":"int","logicalType":"date"}"#), "TIMESTAMP", "'1970-01-02T00:00:00'", Some(&[2])),
        (avro(r#"{"type":"int","logicalType":"date"}"#), "TIMESTAMP", "'1970-01-01T00:00:01'", None),
        (json(r#"{"type":"object"}"#), "STRING", "'{}'", Some(br#"{"x":{}}"#)),
        (json(r#"{"type":["array","boolean"]}"#), "STRING", "'false'", Some(br#"{"x":false}"#)),
        (json(r#"{"type":"integer","minimum":2}"#), "INT", "1", None),
    ];
    for ((schema_type, text), ty, value, expected) in cases {
        let format = if schema_type == SchemaType::Avro { "AVRO" } else { "JSON_SR" };
        let script = format!(
            "CREATE STREAM s (x {ty}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='{format}'); INSERT INTO s VALUES ({value})"
        );
        let written = match server_with(schema_type, &text).execute(&script) {
            Ok(Action::Insert(inserted)) => inserted.value.map(|it| it[5..].to_vec()),
            _ => None,
        };
        assert_eq!(written.as_deref(), expected, "{text}");
    }
}

#[test]
fn schema_that_a_result_names_by_its_id_is_registered_under_its_subject() {
    let mut server =
        server_with(SchemaType::Avro, r#"{"type":"record","name":"R","fields":[{"name":"V","type":"int"}]}"#);
    let script = "CREATE STREAM o WITH (KAFKA_TOPIC='o', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=7) AS SELECT k, v FROM a";
    server.execute(script).unwrap();
    assert!(matches!(server.registry.get(&Query::latest("o-value")), Lookup::Found(_)));
}

#[test]
fn json_object_inside_itself_is_a_string_that_is_written_as_json() {
    let script =
        r#"CREATE STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON_SR'); INSERT INTO s VALUES ('{"next":{}}')"#;
    for next in [r##"{"$ref":"#"}"##, r##"{"oneOf":[{"type":"null"},{"$ref":"#"}]}"##] {
        let mut server = server_with(SchemaType::Json, &format!(r#"{{"properties":{{"next":{next}}}}}"#));
        let Ok(Action::Insert(inserted)) = server.execute(script) else { panic!("no row for {next}") };
        assert_eq!(&inserted.value.unwrap()[5..], br#"{"next":{"next":{}}}"#);
    }
}

#[test]
fn avro_record_inside_itself_is_a_string_with_its_json() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]},
        {"name":"n","type":{"type":"bytes","logicalType":"decimal","precision":3,"scale":1}}]}"#;
    let create = "CREATE STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO')";
    let payload = "\0\0\0\0\x07\x02\x00\x02\x05\x02\x0a";
    let insert = format!(r#"{create}; INSERT INTO s VALUES ('{{"next":null,"n":0.5}}', 1)"#);
    let Ok(Action::Insert(inserted)) = server_with(SchemaType::Avro, text).execute(&insert) else { panic!("no row") };
    assert_eq!(inserted.value.unwrap(), payload.as_bytes());
    let script = format!("{create}; CREATE STREAM o WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s");
    let mut task = Task::on(server_with(SchemaType::Avro, text), &script, 1, Settings::default());
    task.engine.push(0, record(0, "", payload));
    assert_eq!(task.step().records[0].value.as_deref().unwrap(), br#"{"NEXT":"{\"next\":null,\"n\":0.5}","N":1.0}"#);
}

#[test]
fn only_a_new_column_is_refused_if_it_would_cut_microseconds() {
    let declare = |name: &str, columns: &str| {
        format!("CREATE OR REPLACE STREAM {name} ({columns}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');")
    };
    let mut server = Server::default();
    server.execute(&declare("s", "x TIMESTAMP")).unwrap();
    let schema = r#"{"type":"record","name":"R","fields":[
        {"name":"x","type":{"type":"long","logicalType":"timestamp-micros"}},
        {"name":"y","type":{"type":"long","logicalType":"time-micros"}}]}"#;
    server.registry.add("s-value", None, Schema::parse(SchemaType::Avro, schema, &[]).unwrap());
    server.execute(&declare("s", "x TIMESTAMP")).unwrap();
    for (statement, remedy) in
        [(declare("n", "x TIMESTAMP"), "TIMESTAMP(6)"), ("ALTER STREAM s ADD COLUMN y TIME".to_owned(), "TIME(6)")]
    {
        let error = server.execute(&statement).unwrap_err().to_string();
        assert!(error.contains(&format!("declare it as {remedy}")), "{error}");
    }
    server.execute(&declare("s", "x TIMESTAMP, y TIME(6)")).unwrap();
    server.execute(&format!("SET 'tidelog.semantics'='ksqldb'; {}", declare("n", "x TIMESTAMP"))).unwrap();
}

#[test]
fn an_added_column_changes_only_the_queries_whose_statements_are_new() {
    let register = |server: &mut Server, names: &[&str]| {
        let fields = Vec::from_iter(names.iter().map(|name| format!(r#"{{"name":"{name}","type":"int"}}"#))).join(",");
        let row = format!(r#"{{"type":"record","name":"V","fields":[{fields}]}}"#);
        let fields = format!(r#"{{"name":"after","type":{row}}},{{"name":"op","type":"string"}}"#);
        let event = format!(r#"{{"type":"record","name":"E","fields":[{fields}]}}"#);
        server.registry.add("c-value", None, Schema::parse(SchemaType::Avro, &event, &[]).unwrap());
    };
    let width = |server: &Server, name: &str| server.catalog.sources()[name].source.columns.len();
    let script = "CREATE OR REPLACE TABLE c (id INT PRIMARY KEY) WITH (KAFKA_TOPIC='c', ENVELOPE='DEBEZIUM');
        CREATE OR REPLACE TABLE o AS SELECT * FROM c;";
    let later = "CREATE OR REPLACE TABLE p AS SELECT * FROM c;";
    let mut server = Server::default();
    register(&mut server, &["id", "v"]);
    server.execute(script).unwrap();
    register(&mut server, &["id", "v", "x"]);
    server.execute(later).unwrap();
    assert_eq!([width(&server, "O"), width(&server, "P")], [2, 3]);

    register(&mut server, &["id", "v", "x", "y"]);
    let before = server.catalog.clone();
    server.execute(&format!("{script}{later}")).unwrap();
    assert_eq!(server.catalog, before);

    server.execute("CREATE OR REPLACE TABLE o AS SELECT id, v, y FROM c").unwrap();
    assert_eq!(width(&server, "O"), 3);
}
