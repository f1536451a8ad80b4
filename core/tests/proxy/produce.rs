//! Produce requests and metadata.

use serde_json::{Value as Json, json};
use tidelog_client::{Acl, Consumed, Operation, SecurityOperation};
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType};
use tidelog_protocol::time::Duration;
use tidelog_proxy::RecordStream;

use super::fixture::Fixture;
use crate::support::hosted::one_broker;

const AVRO: &str = r#"{"type":"record","name":"R","fields":[{"name":"n","type":["null","long"],"default":null}]}"#;

fn values(records: Vec<Consumed>) -> Vec<String> {
    records
        .into_iter()
        .map(|it| String::from_utf8_lossy(it.value.as_deref().unwrap_or(b"<null>")).into_owned())
        .collect()
}

fn v3_path(it: &mut Fixture) -> String {
    format!(
        "/v3/clusters/{}/topics/t/records",
        it.ok("GET /v3/clusters", "")["data"][0]["cluster_id"].as_str().unwrap()
    )
}

fn lines(text: &str) -> Vec<Json> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn json_keeps_its_numbers_and_strings_and_binary_is_base64() {
    let mut it = Fixture::new(2, |_| {});
    let body = r#"{"records": [{"value": {"a b": [1.10, 1e400, 12345678901234567890123], "c": "\\\" }\\"}},
        {"value": null}]}"#;
    let offset = |offset| json!({ "partition": 1, "offset": offset, "error_code": null, "error": null });
    let expected = json!({ "offsets": [offset(0), offset(1)], "key_schema_id": null, "value_schema_id": null });
    assert_eq!(it.ok("POST /topics/t/partitions/1", body), expected);
    it.format = "binary";
    it.ok("POST /topics/t", r#"{"records": [{"partition": "1", "value": "Pz8\/"}, {"partition": 1, "value": "YQ"}]}"#);
    assert_eq!(
        values(it.read(1)),
        [r#"{"a b":[1.10,1e400,12345678901234567890123],"c":"\\\" }\\"}"#, "<null>", "???", "a"]
    );
}

#[test]
fn invalid_record_fails_the_request_and_nothing_is_written() {
    let mut it = Fixture::new(1, |_| {});
    it.format = "binary";
    for (second, code) in
        [(r#"{"value": "%"}"#, 422), (r#"{"partition": 1}"#, 40402), (r#"{"vaule": ""}"#, 422), ("{", 400)]
    {
        let message = it.fails("POST /topics/t", format!(r#"{{"records": [{{"value": "YQ=="}}, {second}]}}"#), code);
        assert!(message.starts_with("records[1]: "), "{message}");
    }
    it.fails("POST /topics/t", r#"{"records": []}"#, 422);
    it.fails("POST /topics/t", format!(r#"{{"records": [{{"value": {}"#, "[".repeat(100_000)), 400);
    it.format = "avro";
    let records = json!([{ "value": { "n": 1 } }, { "value": { "n": "x" } }]);
    it.fails("POST /topics/t", json!({ "records": records }), 42202);
    it.fails("POST /topics/t", json!({ "value_schema": "{", "records": records }), 42205);
    it.fails("POST /topics/t", json!({ "value_schema_id": 9, "records": records }), 42207);
    it.fails("POST /topics/t", json!({ "value_schema": AVRO, "records": records }), 42203);
    it.fails("POST /topics/t", json!({ "value_schema": "\"int\"", "records": [{ "value": 1 }] }), 42207);
    it.format = "protobuf";
    it.fails("POST /topics/t", json!({ "value_schema_id": 1, "records": records }), 42205);
    it.format = "xml";
    it.fails("POST /topics/t", json!({ "records": records }), 415);
    assert_eq!(it.read(0), []);
}

#[test]
fn record_that_the_broker_rejects_gives_an_error_status_and_a_result_for_each_record() {
    let mut it = Fixture::new(1, |_| {});
    let (admin, cluster) = it.admin();
    let configs = vec![("max.message.bytes".to_owned(), Some("1000".to_owned()))];
    admin.ok(cluster, Operation::AlterTopic { name: "t".to_owned(), configs });
    let (status, reply) = it
        .call("POST /topics/t", json!({ "records": [{ "value": 1 }, { "value": "x".repeat(2_000) }, { "value": 3 }] }));
    let field = |name| reply["offsets"].as_array().unwrap().iter().map(|it| it[name].clone()).collect::<Json>();
    assert_eq!((status, field("offset"), field("error_code")), (400, json!([0, null, 1]), json!([null, 50002, null])));
    assert_eq!(values(it.read(0)), ["1", "3"]);
}

#[test]
fn full_buffer_rejects_the_requests_of_that_login_until_they_time_out() {
    let mut it = Fixture::new(1, |settings| settings.client.buffer_bytes = 2_000);
    let body = json!({ "records": [{ "value": "x".repeat(1_000) }] });
    it.ok("POST /topics/t", &body);
    it.admin().1.slow = |_| true;
    let first = it.send("POST /topics/t", &body);
    it.fails("POST /topics/t", &body, 429);
    it.user = "bob";
    let other = it.send("POST /topics/t", &body);
    for id in [first, other] {
        let (status, reply) = it.receive(id);
        assert_eq!((status, &reply["offsets"][0]["error_code"]), (500, &json!(50003)), "{reply}");
    }
    assert_eq!(it.proxy.status().buffered_bytes, 0);
}

#[test]
fn only_a_produce_request_creates_a_topic() {
    let mut it = Fixture::new(1, |settings| settings.client.metadata_max_age = Duration::from_secs(1));
    let body = json!({ "records": [{ "value": 1 }] });
    it.fails("GET /topics/new", "", 40401);
    assert_eq!(it.ok("GET /topics", ""), json!(["t"]));
    it.ok("POST /topics/new", &body);
    let (admin, cluster) = it.admin();
    admin.ok(cluster, Operation::DeleteTopic { name: "new".to_owned() });
    it.pass(3_000);
    assert_eq!(it.ok("GET /topics", ""), json!(["t"]));
    it.fails("POST /topics/a%20b", &body, 40002);
}

#[test]
fn metadata_has_the_shape_of_confluents() {
    let mut it = Fixture::new(1, |_| {});
    it.write(0, &["1", "2"]);
    let partition =
        json!({ "partition": 0, "leader": 1, "replicas": [{ "broker": 1, "leader": true, "in_sync": true }] });
    let topic = it.ok("GET /topics/t", "");
    assert_eq!((&topic["configs"]["cleanup.policy"], &topic["partitions"]), (&json!("delete"), &json!([partition])));
    assert_eq!(it.ok("GET /topics/t/partitions/", ""), json!([partition]));
    assert_eq!(it.ok("GET /topics/t/partitions/0", ""), partition);
    assert_eq!(it.ok("GET /topics/t/partitions/0/offsets", ""), json!({ "beginning_offset": 0, "end_offset": 2 }));
    assert_eq!(it.ok("GET /brokers", ""), json!({ "brokers": [1] }));
    it.fails("GET /topics/t/partitions/1/offsets", "", 40402);
    it.fails("GET /v3/clusters/other", "", 404);
    it.fails("PUT /topics/t", "", 405);
}

#[test]
fn records_without_a_key_spread_over_the_partitions() {
    let mut it = Fixture::new(3, |_| {});
    let body = json!({ "records": [{ "value": "x".repeat(9_000) }] });
    (0..6).for_each(|_| _ = it.ok("POST /topics/t", &body));
    assert_eq!([0, 1, 2].map(|partition| it.read(partition).len()), [2, 2, 2]);
}

#[test]
fn stream_has_a_result_for_each_record_in_order_wherever_its_chunks_end() {
    let body = r#"{"key": {"type": "STRING", "data": "k"}, "value": {"type": "STRING", "data": "}\"{"}}
        {"partition_id": 0, "value": {"type": "JSON", "data": [1, 2]}, "timestamp": "2001-03-01T13:00:00+01:00",
         "headers": [{"name": "h", "value": "dg=="}]}{"value": {"type": "BINARY", "data": "%"}}
        {"partition_id": 5} {"value": {"type": "BINARY", "data": "YQ=="}} {"value""#;
    for size in [1, 7, body.len()] {
        let mut it = Fixture::new(1, |_| {});
        let mut stream = RecordStream::open("POST", &v3_path(&mut it)).unwrap();
        let mut chunks = body.as_bytes().chunks(size);
        let mut text = String::new();
        while !stream.is_over() {
            match chunks.next() {
                Some(chunk) => stream.push(chunk),
                None => stream.end(None),
            }
            if let Some(call) = stream.next_call() {
                let id = it.submit(Ok(call));
                let response = it.response(id);
                assert_eq!(response.status, 200);
                text += &response.body;
            }
        }
        let results = lines(&text);
        assert_eq!(
            results.iter().map(|it| it["error_code"].clone()).collect::<Json>(),
            json!([200, 200, 400, 40402, 200, 400])
        );
        assert_eq!(results[1]["timestamp"], "2001-03-01T12:00:00.000Z");
        assert_eq!(results[1]["value"], json!({ "type": "JSON", "size": 5 }));
        let records = it.read(0);
        assert_eq!(records[1].headers, [("h".to_owned(), Some("v".into()))]);
        assert_eq!(values(records), ["}\"{", "[1,2]", "a"]);
    }
}

#[test]
fn v3_finds_a_schema_by_text_id_version_or_subject() {
    let mut it = Fixture::new(1, |_| {});
    let path = v3_path(&mut it);
    let choices = [
        json!({ "type": "AVRO", "schema": AVRO }),
        json!({ "schema_id": 1 }),
        json!({ "schema_version": 1 }),
        json!({}),
        json!({ "type": "AVRO", "schema": AVRO, "subject_name_strategy": "TOPIC_RECORD_NAME" }),
        json!({ "subject": "t-R" }),
        json!({ "subject": "none" }),
    ];
    let record = |mut value: Json| {
        value["data"] = json!({ "n": { "long": 1 } });
        json!({ "value": value }).to_string()
    };
    let id = it.send(&format!("POST {path}"), choices.map(record).concat());
    let results = lines(&it.response(id).body);
    for (result, subject) in results.iter().zip(["t-value", "t-value", "t-value", "t-value", "t-R", "t-R"]) {
        let expected = json!({ "type": "AVRO", "subject": subject, "schema_id": 1, "schema_version": 1, "size": 7 });
        assert_eq!(result["value"], expected, "{result}");
    }
    assert_eq!(results[6]["error_code"], 42207);
    assert_eq!(values(it.read(0)), ["\0\0\0\0\u{1}\u{2}\u{2}"; 6]);
}

#[test]
fn schema_is_registered_again_after_a_permanent_deletion() {
    let mut it = Fixture::new(1, |_| {});
    it.format = "avro";
    let body = json!({ "value_schema": AVRO, "records": [{ "value": {} }] });
    assert_eq!(it.ok("POST /topics/t", &body)["value_schema_id"], 1);
    it.registry("DELETE /subjects/t-value", &Json::Null);
    it.registry("DELETE /subjects/t-value?permanent=true", &Json::Null);
    it.pass(1_100);
    assert_eq!(it.ok("POST /topics/t", &body)["value_schema_id"], 2);
}

#[test]
fn schema_id_must_be_a_version_of_the_subject_if_that_exists() {
    let mut it = Fixture::new(1, |_| {});
    it.format = "avro";
    it.ok("POST /topics/other", json!({ "value_schema": "\"int\"", "records": [{ "value": 1 }] }));
    let foreign = json!({ "value_schema_id": 1, "records": [{ "value": 1 }] });
    it.ok("POST /topics/t", &foreign);
    it.ok("POST /topics/t", json!({ "value_schema": AVRO, "records": [{ "value": {} }] }));
    it.pass(1_100);
    assert!(it.fails("POST /topics/t", &foreign, 42207).starts_with("Schema 1 is not a version of subject 't-value'"));

    let own = json!({ "value_schema_id": 2, "records": [{ "value": {} }] });
    it.ok("POST /topics/t", &own);
    it.is_registry_down = true;
    it.pass(61_000);
    it.ok("POST /topics/t", &own);
    it.fails("POST /topics/t", &foreign, 50003);
    assert_eq!(it.read(0).len(), 4);
}

#[test]
fn part_of_a_request_that_would_have_no_effect_is_refused() {
    let mut it = Fixture::new(2, |_| {});
    let records = json!([{ "value": {} }]);
    it.fails("POST /topics/t", json!({ "value_schema": AVRO, "records": records }), 422);
    it.fails("POST /topics/t", json!({ "value_schema_id": 1, "records": records }), 422);
    it.fails("POST /topics/t", format!(r#"{{"records": {records}, "records": {records}}}"#), 422);
    it.fails("POST /topics/t", r#"{"records": [{"value": 1, "value": 2}]}"#, 422);
    it.fails("POST /topics/t/partitions/0", json!({ "records": [{ "partition": 1 }] }), 422);
    it.ok("POST /topics/t/partitions/1", json!({ "records": [{ "partition": 1 }] }));
    it.ok(
        "POST /topics/t",
        json!({ "value_schema": "", "value_schema_id": 0, "key_schema_id": 1, "records": records }),
    );

    it.format = "avro";
    it.ok("POST /topics/t", json!({ "value_schema": AVRO, "value_schema_id": 0, "records": records }));
    let both = |text: &str| json!({ "value_schema": text, "value_schema_id": 1, "records": records });
    it.ok("POST /topics/t", both(&AVRO.replace(',', ", ")));
    it.fails("POST /topics/t", both(&AVRO.replace("long", "string")), 42205);

    let text = r#"["null","Empty"]"#;
    let references = json!([{ "name": "Empty", "subject": "empty", "version": 1 }]);
    it.registry(
        "POST /subjects/empty/versions",
        &json!({ "schema": r#"{"type":"record","name":"Empty","fields":[]}"# }),
    );
    let id =
        &it.registry("POST /subjects/t-key/versions", &json!({ "schema": text, "references": references })).1["id"];
    it.ok(
        "POST /topics/t",
        json!({ "key_schema": text, "key_schema_id": id, "records": [{ "key": { "Empty": {} } }] }),
    );
}

#[test]
fn long_request_takes_turns_with_the_others() {
    let mut it = Fixture::new(1, |_| {});
    it.format = "avro";
    let body =
        |count| json!({ "value_schema": "\"string\"", "records": vec![json!({ "value": "x".repeat(999) }); count] });
    it.ok("POST /topics/t", body(1));
    let long = it.send("POST /topics/t", body(4_000));
    assert_eq!(it.ok("POST /topics/t", body(1))["offsets"][0]["offset"], 1);
    assert_eq!(it.receive(long).1["offsets"][3_999]["offset"], 4_001);

    let path = it.subscribed("a", false);
    let mut count = 0;
    while count < 4_002 {
        count += it.values(&path, "").as_array().unwrap().len();
    }
    assert_eq!(count, 4_002);
}

#[test]
fn records_of_a_request_share_one_step_budget() {
    let mut it = Fixture::new(1, |_| {});
    it.format = "avro";
    // Each level has ten fields of the level below, and no value takes a byte.
    let schema = (1..=5).fold(json!({ "type": "record", "name": "R0", "fields": [] }), |inner, level| {
        let field =
            |n| json!({ "name": format!("f{n}"), "type": if n == 0 { &inner } else { &inner["name"] }, "default": {} });
        json!({ "type": "record", "name": format!("R{level}"), "fields": (0..10).map(field).collect::<Json>() })
    });
    let body = |count| json!({ "value_schema": schema.to_string(), "records": vec![json!({ "value": {} }); count] });
    it.ok("POST /topics/t", body(2));
    assert!(it.fails("POST /topics/t", body(100), 413).contains("would take too long"));
    assert_eq!(it.read(0).len(), 2);
}

#[test]
fn outage_fails_the_later_rounds_of_a_request_at_once() {
    let mut it = Fixture::new(1, |_| {});
    let pair = [json!({ "key": 1 }), json!({ "partition": 0 })];
    it.ok("POST /topics/t", json!({ "records": pair }));
    it.admin().1.slow = |_| true;
    let (_, reply) = it.call("POST /topics/t", json!({ "records": pair.iter().cycle().take(40).collect::<Vec<_>>() }));
    assert_eq!(reply["offsets"][39]["error_code"], 50003);
    assert!(reply["offsets"][39]["error"].as_str().unwrap().contains("was not sent"), "{reply}");
}

#[test]
fn registration_under_another_subject_needs_write_on_the_registrys_topic() {
    for forwards_logins in [false, true] {
        let cluster = one_broker(|cluster| {
            cluster.settings.security.authorizer = true;
            cluster.settings.security.allow_if_no_acl = true;
        });
        let mut it = Fixture::on(cluster, 1, |settings| settings.forwards_logins = forwards_logins);
        let rule = (AclOperation::Read, AclPermission::Allow);
        let acl = Acl::new((ResourceType::Topic, "_schemas", PatternType::Literal), ("User:ANONYMOUS", "*"), rule);
        let (admin, cluster) = it.admin();
        admin.ok(cluster, Operation::Security(Box::new(SecurityOperation::CreateAcls(vec![acl]))));
        let line = format!("POST {}", v3_path(&mut it));
        let code = |it: &mut Fixture, name: &str, value: &str| {
            let record = json!({ "value": { "type": "AVRO", "schema": AVRO, "data": {}, name: value } });
            it.call(&line, record).1["error_code"].take()
        };
        let expected = if forwards_logins { 200 } else { 40301 };
        assert_eq!(code(&mut it, "subject", "t-value"), 200);
        assert_eq!(code(&mut it, "subject", "b-value"), expected);
        assert_eq!(it.registry("GET /subjects/b-value/versions", &Json::Null).0 == 200, forwards_logins);
        assert_eq!(code(&mut it, "subject_name_strategy", "RECORD_NAME"), expected);
        it.registry("POST /subjects/R/versions", &json!({ "schema": AVRO }));
        it.pass(20);
        assert_eq!(code(&mut it, "subject_name_strategy", "RECORD_NAME"), 200);
    }
}
