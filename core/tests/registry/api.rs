//! The rules of the REST API.

use serde_json::Value::Null;
use serde_json::json;
use tidelog_registry::{Call, Right};
use tidelog_rest::service::Request;

use super::fixture::{Fixture, avro};

#[test]
fn every_error_has_a_code_and_a_message() {
    let mut it = Fixture::new(1);
    it.register(0, "s", &avro(&[]));
    let remote = json!({ "schemaType": "JSON", "schema": r#"{"$ref":"http://schemas.invalid/a"}"# });
    let dangling = json!({ "schema": "\"X\"", "references": [{ "name": "X", "subject": "x", "version": 1 }] });
    let rules = json!({ "schema": "\"int\"", "ruleSet": { "domainRules": [{ "name": "r" }] } });
    for (line, body, code) in [
        ("GET /associations/resources/-/orders", Null, 404),
        ("PUT /subjects", Null, 405),
        ("GET /subjects/t/versions", Null, 40401),
        ("GET /subjects/s/versions/2", Null, 40402),
        ("GET /schemas/ids/2", Null, 40403),
        ("POST /subjects/s", avro(&["a"]), 40403),
        ("GET /config/s", Null, 40408),
        ("GET /mode/s", Null, 40409),
        ("POST /subjects/t/versions", json!({}), 42201),
        ("POST /subjects/t/versions", remote, 42201),
        ("POST /subjects/t/versions", dangling, 42201),
        ("GET /subjects/s/versions/0", Null, 42202),
        ("PUT /config", json!({ "compatibility": "SOME" }), 42203),
        ("PUT /mode", json!({ "mode": "SOME" }), 42204),
        ("POST /subjects/a%0Ab/versions", avro(&[]), 42208),
        ("POST /subjects/t/versions", rules, 42210),
    ] {
        assert!(!it.fails(0, line, &body, code).is_empty());
    }
}

#[test]
fn levels_select_the_versions_and_the_directions() {
    let mut it = Fixture::new(1);
    let required = json!({ "schema": r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"# });
    it.register(0, "s", &avro(&[]));
    it.register(0, "s", &avro(&["a"]));
    let mut check = |level: &str| {
        assert_eq!(it.ok(0, "PUT /config/s", &json!({ "compatibility": level })), json!({ "compatibility": level }));
        it.ok(0, "POST /compatibility/subjects/s/versions", &required)["is_compatible"] == true
    };
    let levels = ["NONE", "BACKWARD", "FULL", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE", "BACKWARD_TRANSITIVE"];
    assert_eq!(levels.map(&mut check), [true, true, true, true, false, false]);
    let message = it.fails(0, "POST /subjects/s/versions", &required, 409);
    assert!(message.contains("READER_FIELD_MISSING_DEFAULT_VALUE', path:'R.a'"), "{message}");
    assert!(message.contains("{oldSchemaVersion: 1}"), "{message}");
    it.delete(0, "/subjects/s/versions/1");
    assert_eq!(it.register(0, "s", &required), 3);
}

#[test]
fn deletion_takes_two_steps_and_spares_referenced_versions() {
    let mut it = Fixture::new(1);
    it.register(0, "item", &avro(&[]));
    let references = json!([{ "name": "R", "subject": "item", "version": -1 }]);
    let list = json!({ "schema": r#"{"type":"array","items":"R"}"#, "references": references });
    assert_eq!(it.register(0, "list", &list), 2);
    assert_eq!(it.get(0, "/schemas/ids/2")["references"][0]["version"], 1);
    assert_eq!(it.get(0, "/subjects/item/versions/1/referencedby"), json!([2]));
    it.fails(0, "DELETE /subjects/item", &Null, 42206);
    it.fails(0, "DELETE /subjects/list?permanent=true", &Null, 40405);
    it.fails(0, "DELETE /subjects/list/versions/1?permanent=true", &Null, 40407);
    assert_eq!(
        (it.delete(0, "/subjects/list/versions/latest"), it.delete(0, "/subjects/item")),
        (json!(1), json!([1]))
    );
    it.fails(0, "DELETE /subjects/item", &Null, 40404);
    it.fails(0, "DELETE /subjects/item/versions/1", &Null, 40406);
    it.fails(0, "DELETE /subjects/item?permanent=true", &Null, 42206);
    assert_eq!(it.get(0, "/schemas/ids/2/schema")["type"], "array");
    it.delete(0, "/subjects/list?permanent=true");
    it.fails(0, "GET /schemas/ids/2", &Null, 40403);
    assert_eq!(it.register(0, "item", &avro(&[])), 1);
    assert_eq!(it.get(0, "/subjects/item/versions?deleted=true"), json!([2]));
}

#[test]
fn ids_are_shared_by_subjects_but_not_by_contexts() {
    let mut it = Fixture::new(1);
    let ids = [("a", "x"), ("b", "y"), ("c%2Fd", "x"), (":.test:e", "y")]
        .map(|(name, field)| it.register(0, name, &avro(&[field])));
    assert_eq!(ids, [1, 2, 1, 1]);
    assert_eq!(it.get(0, "/schemas/ids/1/subjects"), json!(["a", "c/d"]));
    assert_eq!(it.get(0, "/contexts"), json!([".", ".test"]));
    assert_eq!(it.get(0, "/subjects?offset=1&limit=2"), json!(["a", "b"]));
    assert_eq!(it.get(0, "/contexts/.test/subjects"), json!([":.test:e"]));
    for (query, field) in [("", "x"), ("?subject=:.test:", "y"), ("?subject=e", "y"), ("?subject=b", "x")] {
        assert_eq!(it.get(0, &format!("/schemas/ids/1/schema{query}"))["fields"][0]["name"], field, "{query}");
    }
    it.fails(0, "DELETE /contexts/.test", &Null, 42211);
}

#[test]
fn metadata_is_part_of_the_identity_and_is_inherited() {
    let mut it = Fixture::new(1);
    it.register(0, "s", &avro(&[]));
    let metadata = json!({ "properties": { "owner": "sales" } });
    assert_eq!(it.register(0, "s", &json!({ "metadata": metadata })), 2);
    assert_eq!(it.register(0, "s", &avro(&["a"])), 3);
    let latest = it.get(0, "/subjects/s/metadata?key=owner&value=sales");
    assert_eq!((&latest["version"], &latest["metadata"]), (&json!(3), &metadata));
    assert_eq!(it.register(0, "s", &avro(&["a"])), 3);
}

#[test]
fn import_takes_ids_and_versions_but_overwrites_none() {
    let mut it = Fixture::new(1);
    let with = |schema: &str, id: i32, version: i32| json!({ "schema": schema, "id": id, "version": version });
    it.register(0, "old", &avro(&[]));
    it.fails(0, "POST /subjects/s/versions", &with("\"int\"", 40, 3), 42205);
    it.fails(0, "PUT /mode", &json!({ "mode": "IMPORT" }), 42205);
    it.ok(0, "PUT /mode/s", &json!({ "mode": "IMPORT" }));
    for (schema, id, version) in [("\"int\"", 40, 3), ("\"string\"", 7, 5), ("\"int\"", 40, 3)] {
        assert_eq!(it.register(0, "s", &with(schema, id, version)), i64::from(id));
    }
    for body in [with("\"long\"", 1, 6), with("\"long\"", 8, 5), avro(&[])] {
        it.fails(0, "POST /subjects/s/versions", &body, 42205);
    }
    assert_eq!((it.get(0, "/subjects/s/versions"), it.register(0, "old", &avro(&["a"]))), (json!([3, 5]), 41));
    it.ok(0, "PUT /mode", &json!({ "mode": "READONLY" }));
    it.fails(0, "DELETE /subjects/old", &Null, 42205);
    assert_eq!(it.register(0, "old", &avro(&["a"])), 41);
}

#[test]
fn producers_may_only_register_under_the_subjects_of_their_topic() {
    for (line, body, expected) in [
        ("POST /subjects/orders-value/versions", "{}", Right::WriteTopic("orders")),
        ("POST /subjects/:.:a-value-key/versions", r#"{"id":-1}"#, Right::WriteTopic("a-value")),
        ("POST /subjects/orders-value/versions", r#"{"id":0}"#, Right::WriteRegistry),
        ("POST /subjects/orders-value/versions?force=true", "{}", Right::WriteRegistry),
        ("POST /contexts/test/subjects/orders-value/versions", "{}", Right::WriteRegistry),
        ("POST /subjects/shop.Order/versions", "{}", Right::WriteRegistry),
        ("DELETE /subjects/orders-value", "", Right::WriteRegistry),
        ("PUT /config/orders-value", "{}", Right::WriteRegistry),
        ("POST /subjects/orders-value", "{}", Right::Read),
    ] {
        let (method, target) = line.split_once(' ').unwrap();
        let call = Call::parse(&Request::new(method, target, body.to_owned())).unwrap();
        assert_eq!(call.right(), expected, "{line}");
    }
}

#[test]
fn registration_waits_for_no_timer() {
    let mut it = Fixture::new(1);
    it.register(0, "s", &avro(&[]));
    let started = it.cluster.now.mono;
    it.register(0, "s", &avro(&["a"]));
    it.register(0, "s", &avro(&["a", "b"]));
    assert_eq!(it.cluster.now.mono, started);
}

#[test]
fn schema_with_its_references_inside_finds_the_version_that_has_them() {
    let mut it = Fixture::new(1);
    it.register(0, "item", &avro(&[]));
    let references = json!([{ "name": "R", "subject": "item", "version": 1 }]);
    it.register(0, "list", &json!({ "schema": r#"{"type":"array","items":"R"}"#, "references": references }));
    let resolved = r#"{"type":"array","items":{"type":"record","name":"R","fields":[]}}"#;
    assert_eq!(it.get(0, "/schemas/ids/2?format=resolved")["schema"], resolved);
    assert_eq!(it.ok(0, "POST /subjects/list", &json!({ "schema": resolved }))["id"], 2);
    assert_eq!(it.register(0, "list", &json!({ "schema": resolved })), 2);
}

#[test]
fn force_and_groups_skip_the_compatibility_check() {
    let mut it = Fixture::new(1);
    let major =
        |schema: &str, number: &str| json!({ "schema": schema, "metadata": { "properties": { "major": number } } });
    it.ok(0, "PUT /config/s", &json!({ "compatibilityGroup": "major" }));
    it.register(0, "s", &major("\"int\"", "1"));
    it.register(0, "s", &major("\"string\"", "2"));
    assert!(it.fails(0, "POST /subjects/s/versions", &major("\"bytes\"", "1"), 409).contains("{oldSchema: '\"int\"'}"));
    it.ok(0, "POST /subjects/s/versions?force=true", &major("\"bytes\"", "1"));
    assert_eq!(it.get(0, "/subjects/s/versions"), json!([1, 2, 3]));
}

#[test]
fn configs_add_aliases_and_metadata() {
    let mut it = Fixture::new(1);
    let metadata = |a: &str, b: &str| json!({ "properties": { "a": a, "b": b } });
    let forced = json!({ "properties": { "b": "forced" } });
    it.ok(
        0,
        "PUT /config/s",
        &json!({ "defaultMetadata": metadata("default", "default"), "overrideMetadata": forced }),
    );
    it.ok(0, "PUT /config/other", &json!({ "alias": "s" }));
    assert_eq!([it.register(0, "other", &avro(&[])), it.register(0, "s", &avro(&[]))], [1, 1]);
    assert_eq!(it.get(0, "/subjects/other/versions/1")["metadata"], metadata("default", "forced"));
    it.register(0, "s", &json!({ "metadata": metadata("own", "own") }));
    assert_eq!(it.get(0, "/subjects/s/versions/2")["metadata"], metadata("own", "forced"));
    assert_eq!(it.get(0, "/subjects"), json!(["s"]));
}

#[test]
fn null_clears_a_mode() {
    let mut it = Fixture::new(1);
    it.ok(0, "PUT /mode", &json!({ "mode": "READONLY" }));
    it.ok(0, "PUT /mode", &json!({ "mode": null }));
    assert_eq!(it.get(0, "/mode"), json!({ "mode": "READWRITE" }));
}

#[test]
fn long_registration_delays_nothing_and_is_checked_against_what_came_meanwhile() {
    let mut it = Fixture::new(1);
    let record = |kind: &str| {
        let fields =
            json!([{ "name": "a", "type": kind, "default": if kind == "int" { json!(0) } else { json!("") } }]);
        json!({ "schema": json!({ "type": "record", "name": "R", "fields": fields }).to_string() })
    };
    it.register(0, "s", &avro(&[]));
    it.processes[0].withholds_job = true;
    let slow = it.send(0, "POST /subjects/s/versions", &record("string"));
    it.run_until(|it| it.processes[0].job.is_some());
    assert_eq!(it.get(0, "/schemas/ids/1/schema")["name"], "R");
    assert_eq!(it.register(0, "s", &record("int")), 2);
    let later = it.cluster.now.mono + tidelog_protocol::time::Duration::from_secs(10);
    it.run_until(|it| it.cluster.now.mono > later);
    it.release_job(0);
    assert_eq!(it.receive(0, slow).0, 409);
}

#[test]
fn members_and_parameters_are_honoured_or_refused() {
    let mut it = Fixture::new(1);
    let tagged = r#"{"type":"record","name":"R","fields":[],"confluent:tags":["PII"]}"#;
    it.register(0, "tagged", &json!({ "schema": tagged }));
    let extended = "syntax = \"proto2\"; message M { extensions 5 to 9; }";
    it.register(0, "extended", &json!({ "schema": extended, "schemaType": "PROTOBUF" }));
    let with = |name: &str, value| json!({ "schema": tagged, name: value });
    for (line, body, code) in [
        ("POST /subjects/tagged/versions", with("schemaTagsToAdd", json!([{ "tags": ["A"] }])), 42201),
        ("POST /subjects/tagged", with("schemaTagsToRemove", json!([{ "tags": ["A"] }])), 42201),
        ("POST /subjects/tagged/versions", with("propagateSchemaTags", json!(true)), 42201),
        ("POST /subjects/tagged/versions", with("schemaType", json!(1)), 42201),
        ("POST /subjects/tagged/versions", with("ruleSet", json!([{}])), 42201),
        ("GET /schemas/ids/1?findTags=*", Null, 422),
        ("GET /schemas/ids/2?format=ignore_extensions", Null, 422),
        ("GET /subjects?limit=ten", Null, 400),
        ("GET /subjects?offset=-1", Null, 400),
        ("GET /subjects/tagged/metadata?key=a", Null, 400),
        ("PUT /config", json!({ "compatability": "NONE" }), 42203),
        ("PUT /config", json!({ "aliasForDeks": "other" }), 42203),
    ] {
        it.fails(0, line, &body, code);
    }
    let empty = json!({ "schema": "\"int\"", "schemaTagsToAdd": [], "propagateSchemaTags": true, "ruleSet": {} });
    it.register(0, "plain", &empty);
    it.get(0, "/subjects/plain/versions/1?findTags=*&format=serialized&offset=0&limit=-1");
    it.ok(0, "PUT /config/other", &json!({ "alias": "plain", "validateRules": false, "newer": 1 }));
    assert_eq!(it.get(0, "/config/other")["validateRules"], false);
    assert_eq!(it.get(0, "/subjects?configuredOnly=true"), json!(["other"]));
    assert_eq!(it.get(0, "/schemas?aliases=true&subjectPrefix=oth")[0]["aliases"], json!(["other"]));
    for query in ["ruleType=ENCRYPT", "resourceType=topic"] {
        assert_eq!(it.get(0, &format!("/schemas?{query}")), json!([]));
    }
}

#[test]
fn new_version_gets_the_rules_of_a_migrated_config() {
    let mut it = Fixture::new(0);
    let rules = json!({ "domainRules": [{ "name": "hide", "type": "ENCRYPT" }] });
    it.create_topic("_schemas", 1, "compact");
    it.produce("_schemas", r#"{"keytype":"CONFIG","magic":0}"#, &json!({ "defaultRuleSet": rules }).to_string());
    it.start("_schemas");
    it.register(0, "s", &avro(&[]));
    assert_eq!(it.get(0, "/schemas?ruleType=ENCRYPT")[0]["ruleSet"], rules);
}

#[test]
fn protobuf_file_whose_maps_shift_the_message_indexes_has_its_own_id() {
    let mut it = Fixture::new(1);
    let entry = "repeated E e = 1; message E { option map_entry = true; string key = 1; string value = 2; }";
    let entry = entry.replace('E', "EEntry");
    for (subject, fields, is_found) in [("records", "", false), ("parts", "A a = 2; B b = 3;", true)] {
        let [short, written_out] = ["map<string, string> e = 1;", &entry].map(|map| {
            let text = format!("syntax = 'proto3'; message M {{ {map} {fields} message A {{}} message B {{}} }}");
            json!({ "schemaType": "PROTOBUF", "schema": text })
        });
        let id = it.register(0, subject, &short);
        let (_, found) = it.call(0, &format!("POST /subjects/{subject}"), &written_out);
        assert_eq!(found["id"] == id, is_found, "{found}");
        assert_ne!(it.register(0, subject, &written_out), id);
        for path in ["", "/versions"] {
            assert_eq!(it.ok(0, &format!("POST /subjects/{subject}{path}?normalize=true"), &written_out)["id"], id);
        }
    }
}

#[test]
fn concurrent_registrations_under_one_subject_share_a_write() {
    let mut it = Fixture::new(1);
    let sent = Vec::from_iter((0..20).map(|n| it.send(0, "POST /subjects/s/versions", &avro(&[&format!("f{n}")]))));
    assert!(sent.into_iter().all(|id| it.receive(0, id).0 == 200));
    assert!(it.processes[0].registry.status().committed_writes <= 3);
}
