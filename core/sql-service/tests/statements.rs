//! `/ksql` and the endpoints without statements.

use serde_json::{Value as Json, json};
use tidelog_client::{Offset, Operation, Outcome};
use tidelog_connect::shared::SharedResponse;
use tidelog_sql_service::Input;

use crate::fixture::{Fixture, STREAM};

const COUNTS: &str = "CREATE TABLE counts AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;";

fn names(list: &Json) -> Json {
    list.as_array().unwrap().iter().map(|item| item["name"].clone()).collect()
}

#[test]
fn failure_to_create_a_topic_names_it_once() {
    let mut it = Fixture::new(|_| {});
    let create = "CREATE STREAM z (n INT) WITH (KAFKA_TOPIC='zz', VALUE_FORMAT='JSON', PARTITIONS=1, REPLICAS=9);";
    let message = it.fails(create, 40001)["message"].to_string();
    assert!(message.contains("Cannot create the topic zz: Unable"), "{message}");
}

#[test]
fn error_has_its_position_and_the_results_before_it() {
    let mut it = Fixture::new(|_| {});
    let error =
        it.fails("CREATE TYPE a AS INT;\n  CREATE STREAM t AS SELECT k, vv FROM s; CREATE TYPE b AS INT;", 40001);
    assert_eq!([&error["line"], &error["column"], &error["hint"]], [&json!(2), &json!(32), &json!("Did you mean V?")]);
    assert_eq!(error["statementText"], "CREATE STREAM t AS SELECT k, vv FROM s;");
    assert_eq!(error["entities"][0]["commandId"], "type/`A`/create");

    it.fails("CREATE TYPE c AS INT; SHOW SOMETHING;", 40001);
    it.fails("CREATE TYPE d AS INT; SELECT * FROM s;", 40002);
    let types = it.ok("SHOW TYPES;")["types"].take();
    assert_eq!(Vec::from_iter(types.as_object().unwrap().keys()), ["A"]);
    assert_eq!(it.call("GET /status/type/A/create", &Json::Null).json()["status"], "SUCCESS");
}

#[test]
fn request_carries_settings_and_variables() {
    let mut it = Fixture::new(|settings| settings.session.set("ksql.output.topic.name.prefix", Some("x-")).unwrap());
    let body = json!({
        "ksql": "DEFINE low = '3'; CREATE STREAM ${name} AS SELECT * FROM s WHERE v > ${low}; EXPLAIN CSAS_T_0;",
        "sessionVariables": { "name": "t" },
        "streamsProperties": { "ksql.streams.auto.offset.reset": "earliest", "cache.max.bytes.buffering": 0 },
    });
    let query = it.call("POST /ksql", &body).json()[1]["queryDescription"].take();
    assert_eq!(query["statementText"], "CREATE STREAM t AS SELECT * FROM s WHERE v > 3;");
    assert_eq!(query["sinkKafkaTopics"], json!(["x-T"]));
    assert_eq!(query["overriddenProperties"]["auto.offset.reset"], "earliest");
    assert_eq!(it.ok("SHOW VARIABLES;")["variables"], json!([]));
}

#[test]
fn variables_cannot_multiply_the_size_of_a_request() {
    let mut it = Fixture::new(|_| {});
    let script = format!("DEFINE a = '{}';{}", "x".repeat(500_000), "INSERT INTO s (k) VALUES ('${a}');".repeat(100));
    it.fails(&script, 40000);
    assert_eq!(it.rows("SELECT k FROM s;"), json!([]));
}

#[test]
fn large_results_share_a_limit_until_they_are_sent() {
    let mut it = Fixture::new(|settings| settings.buffer_bytes_max = 400_000);
    let large = format!("DEFINE a = '{}';{}", "x".repeat(100_000), "SHOW VARIABLES;".repeat(3));
    let unsent = it.submit(&large);
    assert_eq!(it.response(unsent).status, 200);
    assert_eq!(it.fails(&large, 42900)["entities"].as_array().unwrap().len(), 1);
    it.step(Some(Input::Closed(unsent + 1)));
    it.ok("SHOW STREAMS; SHOW TABLES;");
    it.step(Some(Input::Closed(unsent)));
    it.ok(&large);
}

#[test]
fn listings_and_descriptions_follow_the_catalog() {
    let mut it = Fixture::new(|_| {});
    it.ok(COUNTS);
    assert_eq!(names(&it.ok("SHOW STREAMS;")["streams"]), json!(["S"]));
    assert_eq!(names(&it.ok("DESCRIBE TABLES;")["sourceDescriptions"]), json!(["COUNTS"]));
    assert_eq!(names(&it.ok("SHOW TOPICS EXTENDED;")["topics"]), json!(["COUNTS", "s"]));
    let source = it.ok("DESCRIBE s EXTENDED;")["sourceDescription"].take();
    assert_eq!(source["readQueries"][0]["id"], "CTAS_COUNTS_0");
    assert_eq!([&source["fields"][0]["type"], &source["fields"][1]["schema"]["type"]], ["KEY", "INTEGER"]);
    it.ok("PAUSE CTAS_COUNTS_0;");
    assert_eq!(it.ok("SHOW QUERIES;")["queries"][0]["statusCount"], json!({ "PAUSED": 1 }));
    let plan = it.ok("EXPLAIN SELECT v FROM s EMIT CHANGES;")["queryDescription"].take();
    assert_eq!(names(&plan["fields"]), json!(["V"]));
    for function in it.ok("SHOW FUNCTIONS;")["functions"].as_array().unwrap() {
        let described = it.ok(&format!("DESCRIBE FUNCTION `{}`;", function["name"].as_str().unwrap()));
        assert_eq!(described["type"], function["type"]);
    }
    assert_eq!(names(&it.ok("DESCRIBE FUNCTION REDUCE;")["functions"][0]["arguments"]).as_array().unwrap().len(), 3);
}

#[test]
fn concurrent_changes_take_turns_and_a_conflict_is_analyzed_again() {
    let mut it = Fixture::new(|_| {});
    it.worker.faults.push_back(SharedResponse::Conflict(Box::default()));
    let ids = ["a", "b", "a"].map(|name| it.submit(&format!("CREATE STREAM {name} AS SELECT * FROM s;")));
    let mut statuses = ids.map(|id| it.response(id).status);
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 200, 400]);
    assert_eq!(it.ok("SHOW QUERIES;")["queries"].as_array().unwrap().len(), 2);
}

#[test]
fn topic_is_deleted_only_after_the_catalog_has_dropped_it_and_its_query_has_stopped() {
    let mut it = Fixture::new(|_| {});
    it.ok(COUNTS);
    let all = it.topics();
    assert_eq!(all.len(), 5, "{all:?}");
    it.worker.faults.push_back(SharedResponse::Failed("the brokers are down".to_owned()));
    it.fails("DROP TABLE counts DELETE TOPIC;", 50302);
    assert_eq!(it.topics(), all);

    it.worker.is_slow_to_stop = true;
    let id = it.submit("DROP TABLE counts DELETE TOPIC;");
    it.pass(1_000);
    it.step(Some(Input::Closed(id)));
    assert_eq!((it.topics(), it.ok("SHOW TABLES;")["tables"].take()), (all, json!([])));
    it.worker.state.stopping.clear();
    it.response(id);
    assert_eq!(it.topics(), ["s"]);
}

#[test]
fn leader_deletes_the_topics_of_a_query_whose_drop_was_not_completed() {
    let mut it = Fixture::new(|_| {});
    it.ok(COUNTS);
    it.worker.is_slow_to_stop = true;
    assert_eq!(it.ok("TERMINATE ALL;")["warnings"].as_array().unwrap().len(), 1);
    it.worker.state.stopping.clear();
    it.pass(6_000);
    assert_eq!(it.topics().len(), 5);
    it.worker.state.is_leader = true;
    it.pass(6_000);
    assert_eq!(it.topics(), ["COUNTS", "s"]);
}

#[test]
fn stale_catalog_is_never_used() {
    let mut it = Fixture::new(|_| {});
    it.worker.state.is_stale = true;
    it.fails("SHOW STREAMS;", 50302);
    assert!(!it.service.status().is_ready);
    let id = it.submit("SHOW STREAMS;");
    it.worker.state.is_stale = false;
    assert_eq!(it.response(id).status, 200);
    assert_eq!(it.call("GET /healthcheck", &Json::Null).json()["isHealthy"], true);
}

#[test]
fn statement_names_the_setting_that_asks_for_more_replicas_than_there_are_brokers() {
    let mut it = Fixture::new(|_| {});
    let error = tidelog_client::ErrorCode::InvalidReplicationFactor;
    let failure = tidelog_client::Failure::Definite { error, message: "only 1 broker is registered".to_owned() };
    it.worker.failure = Some(format!("cannot create topic configs: {failure}"));
    let message = it.fails("SHOW STREAMS;", 50302)["message"].to_string();
    assert!(message.contains("only 1 broker") && message.contains("ksql.internal.topic.replicas"), "{message}");
}

#[test]
fn statement_that_lacks_a_service_says_so_and_leaves_nothing() {
    let avro = "CREATE STREAM a (v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='AVRO', PARTITIONS=1);";
    let mut it = Fixture::new(|_| {});
    assert!(it.fails(avro, 40001)["message"].as_str().unwrap().contains("registry"));
    assert!(it.fails("SHOW CONNECTORS;", 40001)["hint"].as_str().unwrap().contains("ksql.connect.url"));
    it.fails("RUN SCRIPT 'a.sql';", 40001);
    assert_eq!(it.topics(), ["s"]);
    let mut it = Fixture::new(|settings| settings.has_registry = true);
    assert!(it.fails(avro, 50302)["message"].as_str().unwrap().contains("connection refused"));
}

#[test]
fn topics_of_the_server_are_read_only() {
    let mut it = Fixture::new(|_| {});
    it.ok(COUNTS);
    let topic = it.ok("SHOW QUERIES;")["queries"][0]["tidelog"]["errorTopic"].take().to_string().replace('"', "'");
    it.ok(&format!("CREATE STREAM errors (problem STRING) WITH (KAFKA_TOPIC={topic}, VALUE_FORMAT='JSON');"));
    it.fails("INSERT INTO errors VALUES ('none');", 40001);
    it.fails("DROP STREAM errors DELETE TOPIC;", 40001);
}

#[test]
fn assertion_waits_for_its_condition() {
    let mut it = Fixture::new(|_| {});
    it.fails("ASSERT TOPIC s WITH (PARTITIONS=2);", 41700);
    let id = it.submit("ASSERT NOT EXISTS TOPIC s TIMEOUT 1 MINUTE;");
    it.pass(2_000);
    assert!(!it.received[id as usize].has_ended);
    it.admin(Operation::DeleteTopic { name: "s".to_owned() });
    assert_eq!(it.response(id).json()[0]["exists"], false);
    it.fails("INSERT INTO s VALUES ('a', 1);", 40001);
}

#[test]
fn termination_of_the_service_empties_the_catalog() {
    let mut it = Fixture::new(|_| {});
    it.ok(&format!("{COUNTS} CREATE STREAM kept AS SELECT * FROM s;"));
    assert_eq!(it.call("POST /ksql/terminate", &json!({ "deleteTopicList": ["C.*", "s"] })).status, 200);
    assert_eq!(it.topics(), ["KEPT", "s"]);
    it.ok(STREAM);
}

#[test]
fn invalid_requests_get_errors_in_json() {
    let mut it = Fixture::new(|_| {});
    let cases =
        [("GET /ksql", 40500), ("GET /other", 40400), ("POST /ksql", 40000), ("GET /is_valid_property/x", 40000)];
    for (line, code) in cases {
        assert_eq!(it.call(line, &json!({})).json()["error_code"], code, "{line}");
    }
    assert_eq!(it.call("GET /info", &Json::Null).json()["KsqlServerInfo"]["ksqlServiceId"], "test");
}

#[test]
fn derived_topic_inherits_from_its_first_input() {
    let mut it = Fixture::new(|_| {});
    let inherited = [("retention.ms", "-1"), ("retention.bytes", "900000000"), ("max.message.bytes", "3000000")];
    let configs = inherited.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    it.admin(Operation::AlterTopic { name: "s".to_owned(), configs });
    let windows = |retention| format!("SELECT k, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 HOUR{retention}) GROUP BY k");
    let cases = [
        ("STREAM a AS SELECT * FROM s".to_owned(), "A", "3000000 900000000 -1"),
        ("STREAM b WITH (PARTITIONS=2) AS SELECT * FROM s".to_owned(), "B", "3000000 900000000 -1"),
        ("STREAM c WITH (RETENTION_MS=5000) AS SELECT * FROM s".to_owned(), "C", "3000000 5000"),
        (format!("TABLE d AS {}", windows("")), "D", "3000000 900000000 -1"),
        (format!("TABLE e AS {}", windows(", RETENTION 2 DAYS")), "E", "3000000 172800000"),
        (format!("TABLE f WITH (RETENTION_MS=-1) AS {}", windows(", RETENTION 2 DAYS")), "F", "3000000 -1"),
        ("TABLE g AS SELECT k, COUNT(*) FROM s GROUP BY k".to_owned(), "G", "3000000"),
    ];
    for (statement, topic, expected) in cases {
        assert_eq!(it.ok(&format!("CREATE {statement};"))["warnings"], json!([]));
        let described = it.admin(Operation::DescribeTopicConfigs { name: topic.to_owned() });
        let Outcome::TopicConfigs { mut entries, overrides } = described else { panic!() };
        entries.retain(|entry| overrides.contains(&entry.name) && inherited.iter().any(|it| it.0 == entry.name));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        assert_eq!(Vec::from_iter(entries.into_iter().flat_map(|entry| entry.value)).join(" "), expected, "{topic}");
    }
}

#[test]
fn lag_is_measured_for_paused_queries_and_those_on_flink() {
    let mut it = Fixture::new(|settings| settings.has_flink = true);
    it.worker.state.is_leader = true;
    it.ok("INSERT INTO s VALUES ('a', 1); CREATE STREAM a AS SELECT * FROM s; PAUSE ALL;");
    it.ok("SET 'auto.offset.reset'='earliest'; SET 'tidelog.engine'='flink'; CREATE STREAM b AS SELECT * FROM s;");
    it.ok("INSERT INTO s VALUES ('a', 2); INSERT INTO s VALUES ('a', 3);");
    for on_flink in [3, 1] {
        let listed = it.ok("SHOW QUERIES;")["queries"].take();
        assert_eq!([&listed[0]["tidelog"]["lag"], &listed[1]["tidelog"]["lag"]], [2, on_flink]);
        it.pass(6_000);
        assert_eq!(Vec::from_iter(it.service.own_queries().flat_map(|(_, status)| status.lag)), [2, on_flink]);
        let positions = vec![("s".to_owned(), 0, Offset(2))];
        it.admin(Operation::SetGroupPositions { group: "_tidelog-sql-test-CSAS_B_1-1".to_owned(), positions });
    }
    it.admin(tidelog_client::call::delete_records("s", 0, None).into_operation());
    let listed = it.ok("SHOW QUERIES;")["queries"].take();
    assert_eq!([&listed[0]["tidelog"]["lag"], &listed[1]["tidelog"]["lag"]], [0, 0], "deleted records are no lag");
}
