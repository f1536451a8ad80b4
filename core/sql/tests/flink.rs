//! Tests of CREATE on the Flink engine. `node/e2e/flink` compares the results of the scripts with the native engine's.

use tidelog_schemas::{Schema, SchemaType};
use tidelog_sql::analyze::Action;
use tidelog_sql::flink::Deployment;

use crate::host::Server;

const COUNTS: &str = "CREATE OR REPLACE TABLE o AS SELECT k, COUNT(*) AS n FROM a GROUP BY k";
const FILTER: &str = "CREATE OR REPLACE STREAM f AS SELECT k, v FROM a WHERE v > 1";
const FLINK: &str = "SET 'tidelog.engine'='flink'";

fn on_flink() -> Server {
    let mut server = Server::with_sources();
    server.execute(FLINK).unwrap();
    server
}

fn refusal(server: &mut Server, script: &str) -> String {
    server.execute(script).map(drop).expect_err(script).to_string()
}

#[test]
fn create_refuses_what_has_no_translation() {
    let deep = format!("STREAM o AS SELECT k, {}v{} FROM a", "ABS(".repeat(30), ")".repeat(30));
    let cases = [
        ("STREAM o AS SELECT k, TRANSFORM(ARRAY[v], x => x + 1) FROM a", "lambdas, as in TRANSFORM"),
        ("STREAM o AS SELECT k, MASK(k) FROM a", "MASK(STRING)"),
        (r#"STREAM o AS SELECT k, TO_JSON_STRING(STRUCT(`a"b` := v)) FROM a"#, "each field's name"),
        (r"STREAM o AS SELECT k, TO_JSON_STRING(ARRAY[STRUCT(`a\b` := v)]) FROM a", "each field's name"),
        ("STREAM o AS SELECT k, k LIKE k FROM a", "pattern of LIKE that is not a literal"),
        ("STREAM o AS SELECT k, CAST(v AS DECIMAL(39, 0)) FROM a", "at most 38 digits"),
        ("STREAM o AS SELECT k, TIMESTAMPTOSTRING(v, 'MMM') FROM a", "time pattern 'MMM'"),
        ("STREAM o AS SELECT k, v AS `tidelog_key` FROM a", "starts with tidelog_"),
        ("STREAM o WITH (VALUE_FORMAT='PROTOBUF') AS SELECT * FROM a", "the format PROTOBUF"),
        ("STREAM o WITH (VALUE_FORMAT='JSON_SR') AS SELECT * FROM a", "the format JSON_SR"),
        ("STREAM o WITH (KEY_FORMAT='AVRO') AS SELECT * FROM a", "in the format AVRO as a key"),
        ("STREAM o WITH (LOAD_TABLE_FIRST=true) AS SELECT * FROM a JOIN t ON a.k = t.k", "LOAD_TABLE_FIRST"),
        ("STREAM o AS SELECT * FROM a LEFT JOIN b WITHIN 1 HOUR ON a.k = b.k", "without GRACE PERIOD"),
        ("STREAM o AS SELECT * FROM a JOIN b WITHIN 1 HOUR ON a.k = b.k JOIN t ON a.k = t.k", "another join"),
        ("TABLE o AS SELECT k, COUNT(*) FROM a WINDOW SESSION (1 HOUR) GROUP BY k", "sessions with EMIT CHANGES"),
        ("TABLE o AS SELECT w, COLLECT_LIST(k) FROM t GROUP BY w", "COLLECT_LIST on a table"),
        (&deep, "more than 100000 bytes"),
    ];
    for (query, reason) in cases {
        let statement = format!("CREATE {query}");
        Server::with_sources().execute(&statement).unwrap();
        let error = refusal(&mut on_flink(), &statement);
        assert!(error.starts_with("Line 1, column 1: The Flink engine") && error.contains(reason), "{error}");
    }
}

#[test]
fn explain_shows_the_script_with_names_and_literals_quoted() {
    let script = "EXPLAIN CREATE STREAM o AS SELECT k, '{0}''); DROP\n\\' AS `a``); b` FROM a";
    let Action::Explain(plan, _) = on_flink().execute(script).unwrap() else { panic!("no plan") };
    let text = plan.to_string();
    assert!(text.contains("\n  `a``); b` STRING,\n"), "{text}");
    assert!(text.contains(r"CAST(U&'{0}''); DROP\000A\005C' AS STRING)"), "{text}");
}

#[test]
fn a_deployment_sets_the_limits_of_the_output_and_leaves_literals_alone() {
    let query = "CREATE STREAM o AS SELECT k, '/*\tmax.message.bytes */ 1048388' AS s FROM a";
    let deployment = Deployment { record_bytes: Some(1800), ahead_ms: Some(77), ..Default::default() };
    let script = on_flink().plan(query).flink.unwrap().statements(&deployment).concat();
    for part in ["'properties.batch.size' = '1800'", " <= 1800", " > 77 THEN", "max.message.bytes */ 1048388'"] {
        assert!(script.contains(part), "{part} in {script}");
    }
}

#[test]
fn push_queries_stay_on_the_native_engine() {
    assert_eq!(on_flink().plan("SELECT MASK(k) FROM a EMIT CHANGES").flink, None);
}

#[test]
fn only_a_query_without_state_moves_to_flink_or_changes_there() {
    let mut server = Server::with_sources();
    server.execute(&format!("{COUNTS}; {FILTER}; {FLINK}")).unwrap();
    assert!(refusal(&mut server, COUNTS).contains("its state cannot move to Flink"));
    assert!(server.plan(FILTER).flink.is_some());
    server.execute(&FILTER.replace('1', "2")).unwrap();
    server.execute(&format!("TERMINATE CTAS_O_0; {COUNTS}; SET 'tidelog.flink.parallelism'='4'")).unwrap();
    assert_eq!(server.plan(COUNTS).flink.unwrap().parallelism, 4);
    assert!(refusal(&mut server, &format!("{COUNTS} HAVING COUNT(*) > 1")).contains("only the parallelism"));
    assert!(refusal(&mut server, &format!("UNSET 'tidelog.engine'; {FILTER}")).contains("it runs on Flink"));
    assert!(refusal(&mut server, "SET 'tidelog.flink.parallelism'='0'").contains("from 1 to 720"));
}

#[test]
fn avro_columns_are_spelled_and_checked_by_their_schema() {
    let mut server = on_flink();
    let schema = r#"{"type": "record", "name": "R", "fields": [{"name": "userId", "type": "long"},
        {"name": "kind", "type": {"type": "enum", "name": "E", "symbols": ["A"]}}]}"#;
    server.registry.add("r-value", None, Schema::parse(SchemaType::Avro, schema, &[]).unwrap());
    server.execute("CREATE STREAM r WITH (KAFKA_TOPIC='r', VALUE_FORMAT='AVRO')").unwrap();
    assert!(server.plan("CREATE STREAM o AS SELECT userid FROM r").to_string().contains("`userId` BIGINT"));
    assert!(refusal(&mut server, "CREATE STREAM p AS SELECT * FROM r").contains("Avro type of the column `KIND`"));
}
