//! Push queries, pull queries, PRINT and `/inserts-stream`.

use serde_json::{Value as Json, json};
use tidelog_client::{Operation, TransactionConfig};
use tidelog_sql::ProcessingLog;
use tidelog_sql_connect::{LogSettings, connector_name};
use tidelog_sql_service::Input;

use crate::fixture::{EVENTS, Fixture, SILENCE};

const TABLE: &str =
    "CREATE TABLE t (k STRING PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=2);";

#[test]
fn captured_table_takes_its_columns_from_the_latest_event_in_json() {
    let mut it = Fixture::new(|_| {});
    let declare = "CREATE OR REPLACE TABLE c WITH (KAFKA_TOPIC='s', ENVELOPE='DEBEZIUM');";
    let id = json!({"field": "id", "type": "int32"});
    let produce = |it: &mut Fixture, fields: Json, after: Json| {
        let key = json!({"schema": {"type": "struct", "fields": [id]}, "payload": {"id": after["id"]}});
        let fields = json!([{"field": "after", "type": "struct", "fields": fields}, {"field": "op", "type": "string"}]);
        let value = json!({"schema": {"type": "struct", "fields": fields}, "payload": {"after": after, "op": "c"}});
        it.produce("s", &key.to_string(), Some(&value.to_string()));
        it.pass(10);
    };
    produce(&mut it, json!([id, {"field": "v", "type": "int32"}]), json!({"id": 1, "v": 2}));
    it.ok(declare);
    assert_eq!(it.rows("SELECT * FROM c;"), json!([[1, 2]]));
    let renamed = json!({"field": "w", "type": "int32", "parameters": {"tidelog.former.names": r#"["v"]"#}});
    let added = json!({"field": "x", "type": "int32", "default": 7});
    produce(&mut it, json!([id, renamed, added]), json!({"id": 2, "w": 3, "x": 4}));
    assert_eq!(it.rows("SELECT * FROM c ORDER BY id LIMIT 9;"), json!([[1, 2, 7], [2, 3, 4]]));
}

#[test]
fn each_format_is_well_formed() {
    let mut it = Fixture::new(|_| {});
    it.ok("INSERT INTO s VALUES ('a', 1); INSERT INTO s VALUES ('b', 2);");
    let mut text = |path: &str, accept: &str| {
        let body = json!({ "ksql": "SET 'auto.offset.reset'='earliest'; SELECT k, v FROM s EMIT CHANGES LIMIT 2;" });
        let id = it.send(&format!("POST {path}"), accept, &body, &[]);
        let text = &it.response(id).text;
        let (before, after) = text.split_once("transient_").unwrap();
        format!("{before}ID{}", after.trim_start_matches(|it: char| it.is_ascii_digit()))
    };
    let header = r#"{"columnNames":["K","V"],"columnTypes":["STRING","INTEGER"],"queryId":"ID"}"#;
    assert_eq!(text("/query-stream", "*/*"), format!("{header}\n[\"a\",1]\n[\"b\",2]\n"));
    assert_eq!(text("/query-stream", "application/json"), format!("[{header},\n[\"a\",1],\n[\"b\",2]]"));
    let messages = json!([
        { "header": { "queryId": "ID", "schema": "`K` STRING, `V` INTEGER" } },
        { "row": { "columns": ["a", 1] } },
        { "row": { "columns": ["b", 2] } },
        { "finalMessage": "Limit Reached" },
    ]);
    assert_eq!(serde_json::from_str::<Json>(&text("/query", "application/json")).unwrap(), messages);
}

#[test]
fn push_query_starts_at_its_header_and_reports_skipped_records() {
    let mut it = Fixture::new(|_| {});
    it.produce("s", "a", Some(r#"{"v":1}"#));
    let id = it.open("SELECT v FROM s EMIT CHANGES LIMIT 1;", EVENTS);
    it.produce("s", "a", Some("not JSON"));
    it.produce("s", "a", Some(r#"{"v":2}"#));
    let lines = it.response(id).lines();
    let find = |key: &str| lines.iter().rev().find_map(|line| line.get(key)).unwrap();
    assert_eq!(find("header")["readsFromStart"], false);
    assert_eq!([&find("skipped")["problem"], &find("skipped")["offset"]], [&json!("undecodable"), &json!(1)]);
    assert_eq!(find("row")["columns"], json!([2]));
    assert_eq!([&find("progress")["records"], &find("progress")["skipped"]], [2, 1]);
}

#[test]
fn failure_after_the_header_ends_the_response_with_an_error() {
    let mut it = Fixture::new(|_| {});
    let strict = it.open("SET 'errors.tolerance'='none'; SELECT v FROM s EMIT CHANGES;", "application/json");
    let tolerant = it.open("SELECT v FROM s EMIT CHANGES;", EVENTS);
    it.produce("s", "a", Some("not JSON"));
    assert_eq!(it.response(strict).json()[1]["error_code"], 40001);
    it.admin(Operation::DeleteTopic { name: "s".to_owned() });
    let last = it.response(tolerant).lines().pop().unwrap();
    assert!(last["errorMessage"]["message"].as_str().unwrap().contains("does not exist"), "{last}");
}

#[test]
fn deleted_row_is_marked_where_the_format_can() {
    let mut it = Fixture::new(|_| {});
    it.ok(&format!("{TABLE} INSERT INTO t VALUES ('a', 1);"));
    let id = it.open("SELECT * FROM t EMIT CHANGES LIMIT 2;", "application/vnd.ksql.v1+json");
    it.wait_for(id, |received| received.text.contains("row"));
    it.produce("t", "a", None);
    assert_eq!(it.response(id).json()[2]["row"], json!({ "columns": ["a", null], "tombstone": true }));
}

#[test]
fn query_pauses_while_its_caller_does_not_read() {
    let mut it = Fixture::new(|_| {});
    let id = it.open("SELECT v FROM s EMIT CHANGES LIMIT 10;", "");
    it.stalled = Some(id);
    for v in 0..10 {
        it.produce("s", "a", Some(&format!(r#"{{"v":{v}}}"#)));
        it.pass(100);
    }
    assert_eq!(it.received[id as usize].lines()[1..], [json!([0]), json!([1])]);
    it.stalled = None;
    it.step(Some(Input::Sent(id)));
    assert_eq!(it.response(id).lines()[1..], Vec::from_iter((0..10).map(|v| json!([v]))));
}

#[test]
fn push_queries_are_limited_and_only_their_owner_sees_and_ends_them() {
    let mut it = Fixture::new(|settings| settings.queries_max = 3);
    let push = "SELECT * FROM s EMIT CHANGES;";
    let ids = [push, push, "PRINT s;", push].map(|query| it.open(query, ""));
    assert_eq!(ids.map(|id| it.received[id as usize].status), [200, 200, 200, 429]);
    assert_eq!(it.rows("SELECT * FROM s;"), json!([]));
    let [first, second] = [ids[0], ids[1]].map(|id| it.received[id as usize].lines()[0]["queryId"].take());

    it.user = "bob";
    assert_eq!(it.ok("SHOW QUERIES;")["queries"], json!([]));
    assert_eq!(it.call("POST /close-query", &json!({ "queryId": first })).status, 400);
    it.user = "alice";
    assert_eq!(it.ok("SHOW QUERIES;")["queries"].as_array().unwrap().len(), 3);
    assert_eq!(it.call("POST /close-query", &json!({ "queryId": first })).status, 200);
    it.ok(&format!("TERMINATE {};", second.as_str().unwrap()));
    it.step(Some(Input::Closed(ids[2])));
    assert!(it.received.iter().all(|received| received.has_ended));
    assert_eq!(it.service.status().push_queries, 0);
}

#[test]
fn pull_query_sees_all_committed_rows_and_no_others() {
    let mut it = Fixture::new(|_| {});
    it.ok(TABLE);
    for v in 1..4 {
        it.ok(&format!("INSERT INTO t VALUES ('a', {v}); INSERT INTO t VALUES ('k{v}', 0);"));
        assert_eq!(it.rows("SELECT v FROM t WHERE k = 'a';"), json!([[v]]));
    }
    it.produce("t", "k1", None);
    it.admin(Operation::InitTransactions { config: TransactionConfig::new("writer") });
    it.admin(Operation::BeginTransaction);
    it.produce("t", "a", Some(r#"{"v":10}"#));
    assert_eq!(it.rows("SELECT COUNT(*), SUM(v) FROM t;"), json!([[3, 3]]));
    it.admin(Operation::CommitTransaction);
    it.pass(200);
    assert_eq!(it.rows("SELECT k FROM t ORDER BY v DESC LIMIT 1;"), json!([["a"]]));
    assert_eq!(it.rows("SELECT v FROM t WHERE k = 'a';"), json!([[10]]));
    assert_eq!(it.service.status().table_copies, 1);
}

#[test]
fn copy_of_a_table_does_not_outlive_its_topic_or_its_definition() {
    let mut it = Fixture::new(|_| {});
    it.ok(&format!("{TABLE} INSERT INTO t VALUES ('a', 1);"));
    assert_eq!(it.rows("SELECT * FROM t;"), json!([["a", 1]]));
    it.ok(&format!("DROP TABLE t DELETE TOPIC; {} INSERT INTO t VALUES ('b', 2);", TABLE.replace("=2", "=1")));
    assert_eq!(it.rows("SELECT * FROM t;"), json!([["b", 2]]));
    it.ok("DROP TABLE t;");
    it.pass(6_000);
    assert_eq!(it.service.status().table_copies, 0);
}

#[test]
fn print_guesses_formats_and_escapes_text() {
    let mut it = Fixture::new(|_| {});
    it.produce("s", "k\0\0\0\0\0\0\x03\x01", Some("two\nlines"));
    it.produce("s", "left out", None);
    it.produce("s", "\0\0\0\x07", None);
    let id = it.open("PRINT s FROM BEGINNING INTERVAL 2 LIMIT 2;", "");
    let lines = it.response(id).text.lines().map(|line| line.split_once(" Z, ").map_or(line, |(_, rest)| rest));
    let expected = [
        "Key format: HOPPING(KAFKA_STRING) or TUMBLING(KAFKA_STRING)",
        "Value format: KAFKA_STRING",
        r"key: [k@769/-], value: two\nlines, partition: 0",
        "Key format: KAFKA_INT",
        "key: 7, value: <null>, partition: 0",
    ];
    assert_eq!(Vec::from_iter(lines), expected);
}

#[test]
fn inserted_rows_are_acknowledged_in_order_up_to_the_first_invalid_one() {
    let mut it = Fixture::new(|_| {});
    let mut insert = |accept: &str, body: &[&'static str]| {
        let id = it.send("POST /inserts-stream", accept, &Json::Null, body);
        let received = it.response(id);
        (received.status, if accept.is_empty() { received.lines().into() } else { received.json() })
    };
    let ok = |seq: u32| json!({ "status": "ok", "seq": seq });
    let body = ["{\"tar", "get\":\"s\"}\r\n{\"k\":\"a\",\"v\":1}\n\n{\"`V`\"", ":2,\"other\":0}"];
    assert_eq!(insert("", &body), (200, json!([ok(0), ok(1)])));
    let (_, acks) = insert("application/json", &["{\"target\":\"`S`\"}\n{\"v\":3}\n{\"v\":4}{\"v\":5}\n{\"v\":6}\n"]);
    assert_eq!(
        [&acks[0], &acks[1]["status"], &acks[1]["seq"], &acks[2]],
        [&ok(0), &json!("error"), &json!(1), &Json::Null]
    );
    assert_eq!([insert("", &["{\"target\":\"`s`\"}\n"]).0, insert("", &[]).0], [400, 400]);
    assert_eq!(it.rows("SELECT * FROM s;"), json!([["a", 1], [null, 2], [null, 3]]));
}

#[test]
fn long_unfinished_lines_share_a_limit_and_time_out() {
    let mut it = Fixture::new(|settings| settings.buffer_bytes_max = 150_000);
    let long = &*" ".repeat(100_000).leak();
    let first = it.send("POST /inserts-stream", "", &Json::Null, &[long, SILENCE]);
    let second = it.send("POST /inserts-stream", "", &Json::Null, &["{\"target\":\"s\"}\n{\"v\":1}\n", long, SILENCE]);
    let lines = it.response(second).lines();
    assert_eq!([&lines[0]["status"], &lines[1]["error_code"]], [&json!("ok"), &json!(42900)]);
    it.step(Some(Input::Closed(second)));
    assert!(it.response(first).text.contains("must end within a minute"));
}

#[test]
fn query_runs_after_the_bootstrap_broker_has_left() {
    // This is another name of the broker that advertises `host1`.
    let bootstrap = vec![("host01".to_owned(), 9092)];
    let mut it = Fixture::new(|settings| {
        settings.client.bootstrap.clone_from(&bootstrap);
        settings.callers_bootstrap.clone_from(&bootstrap);
    });
    it.ok("INSERT INTO s VALUES ('a', 1);");
    it.refusing = "host01";
    assert_eq!(it.rows("SELECT k, v FROM s;"), json!([["a", 1]]));
}

#[test]
fn pull_query_on_a_derived_table_reads_the_results_of_its_query() {
    let mut it = Fixture::new(|_| {});
    let create = "CREATE OR REPLACE TABLE t AS SELECT k, SUM(CAST(v AS BIGINT)) AS v FROM s GROUP BY k;";
    assert_eq!(it.ok(create)["warnings"], json!([]));
    it.produce("_tidelog-sql-test-CTAS_T_0-0-results", "own", Some(r#"{"V":1}"#));
    it.ok("INSERT INTO t VALUES ('foreign', 2);");
    assert_eq!(it.rows("SELECT * FROM t;"), json!([["own", 1]]));
    it.ok("TERMINATE ALL;");
    assert_eq!(it.rows("SELECT * FROM t;"), json!([["foreign", 2]]));
    assert!(it.ok(create)["warnings"].to_string().contains("already has records"));
    assert_eq!(it.rows("SELECT * FROM t;"), json!([]));
    it.pass(6_000);
    assert_eq!(it.service.status().table_copies, 1);
}

#[test]
fn processing_log_appears_when_it_is_used() {
    let mut it = Fixture::new(|settings| settings.processing_log = Some(LogSettings::new(ProcessingLog::new("test"))));
    assert_eq!(it.ok("DESCRIBE ksql_processing_log;")["sourceDescription"]["topic"], "testksql_processing_log");
    assert_eq!(it.topics(), ["s"]);
    let details = "message->deserializationError";
    let id = it.open(
        &format!("SELECT {details}->`topic`, {details}->recordB64 FROM ksql_processing_log EMIT CHANGES LIMIT 1;"),
        "",
    );
    it.produce("s", "a", Some("not JSON"));
    it.rows("SELECT * FROM s;");
    assert_eq!(it.response(id).lines()[1], json!(["s", null]));

    it.ok("CREATE STREAM copied AS SELECT * FROM ksql_processing_log;");
    assert_eq!(it.ok("SHOW QUERIES;")["queries"][0]["sources"], json!(["KSQL_PROCESSING_LOG"]));
    assert_eq!(it.ok("SHOW STREAMS;")["streams"].as_array().unwrap().len(), 2);
    it.fails("INSERT INTO ksql_processing_log (level) VALUES ('x');", 40001);
    it.ok("CREATE STREAM ksql_processing_log (k STRING KEY, v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');");
    assert_eq!(it.ok("DESCRIBE ksql_processing_log;")["sourceDescription"]["topic"], "s");
}

#[test]
fn pull_query_does_not_read_the_statuses_of_many_queries() {
    let mut it = Fixture::new(|_| {});
    it.ok("CREATE STREAM o (k STRING KEY, v INT) WITH (KAFKA_TOPIC='o', VALUE_FORMAT='JSON', PARTITIONS=1);");
    it.ok(&"INSERT INTO o SELECT k, v FROM s;".repeat(17));
    let before = it.worker.states;
    for _ in 0..5 {
        assert_eq!(it.rows("SELECT v FROM s;"), json!([]));
    }
    // The server also reads them every few seconds.
    assert!(it.worker.states <= before + 1);
    let before = it.worker.states;
    it.ok("SHOW QUERIES;");
    assert!(it.worker.states > before);
}

#[test]
fn pull_query_fails_while_a_query_before_its_table_has_failed() {
    let mut it = Fixture::new(|_| {});
    it.ok(&format!("{TABLE} CREATE TABLE q AS SELECT * FROM t; CREATE TABLE r AS SELECT * FROM q;"));
    let query = it.service.cluster().catalog().writers("Q").next().unwrap().clone();
    let set_state = |it: &mut Fixture, state: &'static str| {
        let task = it.worker.state.tasks.get_mut(&connector_name(&query)).unwrap();
        task.state = state;
        task.trace = Some("a record does not fit".to_owned());
    };
    set_state(&mut it, "FAILED");
    for pull in ["SELECT * FROM q;", "SELECT * FROM r WHERE k = 'a';"] {
        let error = it.call("POST /query-stream", &json!({ "sql": pull })).json();
        assert_eq!(error["error_code"], 40001, "{error}");
        assert!(error["reason"].as_str().unwrap().contains(&query.id), "{error}");
    }
    assert_eq!(it.rows("SELECT * FROM t;"), json!([]));
    assert_eq!(it.rows("SET 'tidelog.skip.mismatches'='true'; SELECT * FROM r;"), json!([]));
    set_state(&mut it, "RESTARTING");
    assert_eq!(it.rows("SELECT * FROM r;"), json!([]));
    it.ok(&format!("PAUSE {};", query.id));
    set_state(&mut it, "FAILED");
    assert_eq!(it.rows("SELECT * FROM r;"), json!([]));
}

#[test]
fn many_queries_take_turns() {
    let mut it = Fixture::new(|_| {});
    let queries: Vec<u64> = (0..20).map(|_| it.open("SELECT v FROM s EMIT CHANGES;", EVENTS)).collect();
    // Each is due to report its progress.
    let mut served = it.wake_after(2_000);
    assert!(served.len() <= 16, "{served:?}");
    served.extend(it.wake_after(0));
    served.sort_unstable();
    assert_eq!(served, queries);
}
