//! The formats of the files of `tidelog sql test`.

use tidelog_sql::testing::{Options, TestCase};

use crate::host::SOURCES;

const QUERY: &str = "CREATE STREAM o AS SELECT k, v * 2 AS d, v / 0 AS e FROM a;";

/// Returns the name and the failure of each test.
fn outcomes(file: &str) -> Vec<(String, Option<String>)> {
    let outcome = |case: &TestCase| (case.name().unwrap_or_default().to_owned(), case.run(Options::default()).failure);
    TestCase::read_all(file).unwrap().iter().filter(|case| case.is_enabled()).map(outcome).collect()
}

fn failure(input: &str, expected: &str) -> Option<String> {
    let mut case = TestCase::read_all(&format!("{SOURCES}{QUERY}")).unwrap().remove(0);
    let read = case.add_input(input).and_then(|()| case.expect(expected));
    read.map_or_else(|error| Some(error.to_string()), |()| case.run(Options::default()).failure)
}

#[test]
fn records_may_be_lines_indented_objects_an_array_or_a_member() {
    let records = [
        r#"{"topic": "a", "key": "}", "value": {"v": 1}}"#,
        "{\n \"Topic\": \"a\", \"timestamp\": \"5\",\n \"value\": {\"v\": 2},\n}",
    ];
    let expected = r#"{"topic":"O","key":"}","value":{"D":2,"E":null}} {"topic":"O","value":{"D":4,"E":null}}"#;
    let list = records.join(",");
    for input in [records.join("\n-- a note\n"), format!("[{list}]"), format!("// a note\n{{\"inputs\": [{list}]}}")] {
        assert_eq!(failure(&input, expected), None, "{input}");
    }
}

#[test]
fn invalid_records_are_reported_with_their_line() {
    let failure = |input: &str, expected: &str| failure(input, expected).unwrap();
    assert!(failure("\n{\"topic\":\n \"a\" 1}", "").starts_with("Invalid record on line 2: invalid JSON at line 3"));
    assert!(failure("\n\n{\"topic\":\"a\",\"vaule\":1}", "").starts_with("Invalid record on line 3: the field vaule"));
    assert!(failure("[{\"topic\":\"a\"}, 7]", "").starts_with("Invalid item 2: it is not a JSON object"));
    assert!(failure("", "{\"topic\":\"O\",\"vaule\":1}").starts_with("Invalid record on line 1: the field vaule"));
}

#[test]
fn only_the_files_of_ksqldb_may_leave_out_nulls_and_change_the_case_of_names() {
    let input = r#"{"topic": "a", "value": {"v": 1}}"#;
    let record = |number: u8| format!(r#"{{"topic": "O", "value": {{"d": {number}}}}}"#);
    assert_eq!(failure(input, &format!(r#"{{"outputs": [{}]}}"#, record(2))), None);
    assert!(failure(input, &format!(r#"{{"outputs": [{}]}}"#, record(3))).unwrap().contains("the value differs"));
    assert!(failure(input, r#"{"outputs": [{"topic": "O", "value": {}}]}"#).unwrap().contains("the value differs"));
    assert!(failure(input, &record(2)).unwrap().contains("the value differs"));
}

#[test]
fn assertions_read_the_records_of_a_stream_in_order() {
    let start = format!(
        "{SOURCES}{QUERY} INSERT INTO a (ROWTIME, k, v) VALUES (5, 'x', 1); INSERT INTO a (k, v) VALUES ('y', 2);"
    );
    let failure = |assertions: &str| outcomes(&format!("{start}{assertions}")).remove(0).1.unwrap_or_default();
    assert_eq!(failure("ASSERT VALUES o (ROWTIME, d) VALUES (5, 2); ASSERT VALUES o VALUES ('y', 4, NULL);"), "");
    assert_eq!(failure("ASSERT STREAM o (k STRING KEY, d INT, e INT) WITH (VALUE_FORMAT='json');"), "");
    let cases = [
        ("ASSERT VALUES o (k, d) VALUES ('x', 4);", r#"Expected {"K":"x","D":4} in O, but found {"K":"x","D":2}"#),
        ("ASSERT VALUES o (ROWTIME) VALUES (6);", r#"but found {"ROWTIME":5}"#),
        ("ASSERT NULL VALUES o (k) KEY ('x');", r#"Expected a null value with {"K":"x"} in O"#),
        ("ASSERT VALUES t (k) VALUES ('x');", "but found no more records"),
        ("ASSERT TABLE o;", "the kind of O is stream"),
        ("ASSERT STREAM o (k STRING KEY, d INT);", "the schema of O is"),
        ("ASSERT STREAM o WITH (KAFKA_TOPIC='o');", "the KAFKA_TOPIC of O is 'O'"),
    ];
    for (assertion, part) in cases {
        assert!(failure(assertion).contains(part), "{assertion}: {}", failure(assertion));
    }
}

#[test]
fn directives_divide_a_script_and_errors_keep_the_lines_of_the_file() {
    let file = "-- A note\n--@test: one\n--@expected.error: any\nSELECT\n--@test: two\n--@expected.message: any\n\
        --@test: three\nDROP STREAM s;";
    let [one, two, three] = &outcomes(file)[..] else { panic!("three tests") };
    assert_eq!(*one, ("one".to_owned(), None));
    assert_eq!(two.1.as_deref(), Some("The test expects an error, but there was none."));
    let failure = three.1.as_deref().unwrap();
    assert!(
        failure.starts_with("Line 8, column 13:") && failure.ends_with("DROP STREAM s;\n            ^"),
        "{failure}"
    );
}

#[test]
fn a_case_in_json_runs_once_for_each_format() {
    let file = r#"{"tests": [
        {"name": "copy", "format": ["JSON", "PROTOBUF"], "properties": {"ksql.output.topic.name.prefix": "p", "x": 1},
         "statements": ["CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='{FORMAT}')",
                        "CREATE STREAM o AS SELECT n FROM s;"],
         "inputs": [{"topic": "s", "value": {}, "note": 1}], "outputs": [{"topic": "pO", "value": {"N": 0}}]},
        {"name": "inferred", "topics": [{"name": "s", "valueFormat": "AVRO",
           "valueSchema": {"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}}],
         "statements": "CREATE STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO'); SELECT n FROM s;",
         "inputs": [{"topic": "s", "value": {"n": 7}}], "outputs": [{"query": 1, "row": {"N": 7}}]},
        {"name": "refused", "statements": ["SELECT 1 FROM nothing;"], "expectedException": {}},
        {"name": "off", "statements": [], "enabled": false}]}"#;
    let passed: Vec<_> =
        outcomes(file).into_iter().map(|(name, failure)| format!("{name} {}", failure.is_none())).collect();
    assert_eq!(passed, ["copy (JSON) false", "copy (PROTOBUF) true", "inferred true", "refused true"]);
}
