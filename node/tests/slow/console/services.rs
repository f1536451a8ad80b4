//! The topics of the schema registry, Connect and SQL, and the forms for schemas.

use std::net::SocketAddr;

use serde_json::json;
use tidelog_testkit::{eventually, free_address};

use super::fixture::{Console, HOSTILE, HOSTILE_HTML, Page, request};
use crate::common::worker::Worker;

const DISTRIBUTED: &str = "group.id=workers\nconfig.storage.topic=a-configs\noffset.storage.topic=a-offsets\n\
                           status.storage.topic=a-states\noffset.storage.partitions=1\nstatus.storage.partitions=1\n";
const CATALOG: &str = "_tidelog-sql-default_-configs";
const JSON: &str = "Content-Type: application/json\r\n";

/// A node with all services. The registry and the worker have topics with unusual names.
struct Services {
    console: Console,
    registry: SocketAddr,
    sql: SocketAddr,
}

impl Services {
    fn start() -> Self {
        let registry = free_address();
        let sql = free_address();
        let node = Worker::new(DISTRIBUTED);
        node.write("registry.properties", "kafkastore.topic=a-schemas");
        let flags = [&format!("--schema-registry={registry}"), "--schema-registry-config=registry.properties"];
        let console = Console::start_on(node, &[flags[0], flags[1], &format!("--sql={sql}")]);
        for (address, line) in [(registry, "GET /readyz"), (sql, "GET /readyz"), (console.node.rest, "GET /health")] {
            eventually(|| request(address, line, "", "").check(200, ""));
        }
        Self { console, registry, sql }
    }

    fn execute(&self, statements: &str) -> Page {
        request(self.sql, "POST /ksql", JSON, &json!({ "ksql": statements }).to_string())
    }
}

/// Submits a form of a topic's settings page with the right confirmation.
fn submit(console: &Console, topic: &str, fields: &str) -> Page {
    let path = format!("/topic/settings?name={topic}");
    let id = console.get(&path).between("name=\"id\" value=\"", "\"").remove(0);
    console.post(&path, &format!("confirm={topic}&id={id}&{fields}"))
}

fn delete_and_accept(console: &Console, topic: &str) {
    let losses = submit(console, topic, "do=delete").between("name=\"accept\" value=\"", "\"").remove(0);
    submit(console, topic, &format!("do=delete&accept={losses}")).shows(303, "done=deleted");
}

fn encode(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

#[test]
fn topics_of_services_are_marked_and_guarded() {
    let Services { console, .. } = &Services::start();
    // No running service has these names.
    for topic in ["connect-configs", "_tidelog-sql-gone-configs", "orders"] {
        console.run(&format!("topic create {topic} --config cleanup.policy=compact"), "");
    }
    let list = console.get("/topics");
    assert_eq!(list.between("href=\"/topic?name=", "\"")[..2], ["connect-configs", "orders"]);
    for (topic, mark) in [("a-schemas", "schema registry"), ("a-states", "Connect"), (CATALOG, "SQL")] {
        assert!(list.text.contains(&format!("{topic}</a> <span class=\"badge\">{mark}<")), "{topic}");
    }
    for topic in ["a-schemas", "a-configs", "a-offsets", "a-states", CATALOG] {
        for fields in ["do=delete", "do=empty", "new.cleanup.policy=delete&old.cleanup.policy=compact"] {
            submit(console, topic, fields).shows(409, "holds the state of").shows(409, "name=\"accept\"");
        }
    }
    console.post("/topic/partitions?name=a-configs", "partitions=2").shows(409, "holds the state of");
    delete_and_accept(console, "_tidelog-sql-gone-configs");
    submit(console, "orders", "do=delete").shows(303, "done=deleted");
}

#[test]
fn services_report_a_deleted_topic_and_accept_no_changes() {
    let it = Services::start();
    let Services { console, registry, sql } = &it;
    let register = |subject: &str| {
        request(*registry, &format!("POST /subjects/{subject}/versions"), JSON, r#"{"schema":"\"int\""}"#)
    };
    let create_stream = || it.execute("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=1);");
    register("kept").shows(200, "");
    let topics = ["a-schemas", "a-states", "_tidelog-sql-default_-offsets"];
    for topic in topics {
        submit(console, topic, "do=delete&accept=on").shows(409, "holds the state of");
        delete_and_accept(console, topic);
    }
    for topic in topics {
        console.node.logged(&format!("because topic {topic} "));
    }
    request(*registry, "GET /readyz", "", "").shows(503, "was deleted");
    request(*registry, "GET /subjects", "", "").shows(200, "kept");
    register("new").shows(500, "a-schemas was deleted");
    request(console.node.rest, "GET /health", "", "").shows(503, "(status.storage.topic) was deleted");
    request(console.node.rest, "GET /connectors", "", "").shows(200, "[]");
    let sink = r#"{"connector.class":"FileStreamSink","topics":"t","file":"out"}"#;
    request(console.node.rest, "PUT /connectors/c/config", JSON, sink).shows(503, "was not applied");
    create_stream().shows(503, "was deleted");
    request(*sql, "GET /readyz", "", "").shows(503, "");

    for topic in topics {
        console.run(&format!("topic create {topic} --config cleanup.policy=compact"), "");
    }
    eventually(|| register("new").check(500, "created again"));
    request(*registry, "GET /readyz", "", "").shows(503, "was deleted");
    console.node.logged("the Connect worker has stopped");
    console.node.logged("the SQL server has stopped");
    create_stream().shows(503, "created again");
}

#[test]
fn schemas_are_registered_and_deleted_and_stay_text() {
    let console = Console::start(&[&format!("--schema-registry={}", free_address())]);
    let subject = encode(HOSTILE);
    let register = |schema: &str| console.post("/schemas/new", &format!("subject={subject}&schema={}", encode(schema)));
    register(r#""int""#).shows(303, "id=1&done=registered");
    register(r#""long""#).shows(303, "id=2&done=registered");
    register(r#""string""#).shows(400, "incompatible");
    let rejected = register("</textarea><b>").shows(400, "&lt;/textarea&gt;").shows(400, HOSTILE_HTML);
    assert!(!rejected.text.contains("<b>"));
    console.get(&format!("/schemas/new?name={subject}")).shows(200, "&quot;long&quot;");
    let foreign = request(console.address, "POST /schemas/new", "Sec-Fetch-Site: cross-site\r\n", "subject=s&schema=1");
    assert_eq!(foreign.code, 403);

    let named = encode(r#"{"type":"enum","name":"E","symbols":["A"]}"#);
    console.post("/schemas/new", &format!("subject=e&schema={named}")).shows(303, "id=3");
    let array = encode(r#"{"type":"array","items":"E"}"#);
    console.post("/schemas/new", &format!("subject=a&schema={array}&references=E%3De")).shows(303, "id=4");
    console.get("/schemas/new?name=a").shows(200, "E=e:1");
    console.post("/schema?name=e", "confirm=e&versions=all").shows(400, "reference");

    let delete = |form: &str| console.post(&format!("/schema?name={subject}"), form);
    delete("confirm=other&versions=all").shows(400, "Nothing was deleted");
    delete(&format!("confirm={subject}&versions=2")).shows(303, "/schema?name=");
    console.get(&format!("/schema?name={subject}&version=2")).shows(200, "soft-deleted");
    delete(&format!("confirm={subject}&versions=all")).shows(303, "/schemas?done=deleted");
    assert!(!console.get("/schemas").shows(200, "").text.contains(HOSTILE_HTML));
}

#[test]
fn windowed_keys_show_their_own_value_and_their_window() {
    let it = Services::start();
    let mut script = "CREATE STREAM calls (port STRING, dock INT, at BIGINT) \
                      WITH (KAFKA_TOPIC='calls', VALUE_FORMAT='JSON', PARTITIONS=1, TIMESTAMP='at');"
        .to_owned();
    let hourly = "TUMBLING (SIZE 1 HOUR)";
    let cases = [
        ("TEXTS", "KAFKA", hourly, "port", "&lt;b&gt;", "window from 2026-01-01 00:00:00.000"),
        ("NUMBERS", "KAFKA", hourly, "dock", "7", "window from 2026-01-01 00:00:00.000"),
        ("SESSIONS", "AVRO", "SESSION (1 HOUR)", "dock", "7", "session from 2026-01-01 00:00:00.123 to 2026"),
    ];
    for (name, format, window, key, ..) in cases {
        script += &format!(
            "CREATE TABLE {name} WITH (KEY_FORMAT='{format}') AS SELECT {key}, COUNT(*) AS n FROM calls \
             WINDOW {window} GROUP BY {key};"
        );
    }
    it.execute(&format!("{script} INSERT INTO calls VALUES ('<b>', 7, 1767225600123);")).shows(200, "");
    for (name, _, _, _, key, window) in cases {
        let cell = format!("<td class=\"mono key\">{key}<div");
        eventually(|| it.console.get(&format!("/topic?name={name}")).check(200, &cell)).shows(200, window);
        it.console.get(&format!("/topic?name={name}&format=hex")).shows(200, "00 00 01 9b");
    }
    it.console.get("/topic?name=SESSIONS&match=field&q=key%3D7").shows(200, "session from");
}

#[test]
fn emptied_topic_keeps_its_offsets() {
    let console = Console::start(&[]);
    console.run("topic create t --partitions 3", "");
    console.run("topic create table --config cleanup.policy=compact", "");
    for partition in 0..3 {
        console.run(&format!("produce t --partition {partition}"), "old\n");
    }
    submit(&console, "t", "do=empty&confirm=other").shows(400, "Nothing was deleted");
    console.get("/topic?name=t").shows(200, "3 messages read");
    submit(&console, "t", "do=empty").shows(303, "done=emptied");
    console.get("/topic?name=t").shows(200, "No messages found.");
    console.post("/topic/produce?name=t", "value=new&partition=2").shows(303, "offset=1");
    submit(&console, "table", "do=empty").shows(400, "compact,delete");
}
