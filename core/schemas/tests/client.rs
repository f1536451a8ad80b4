//! The client of a registry, against scripted responses.

use serde_json::{Value as Json, json};
use tidelog_schemas::client::{Client, Expiry, Framed, Miss, Outage, Query, Request, Response, Submission, readable};
use tidelog_schemas::wire::SchemaId;
use tidelog_schemas::{JsonStyle, SchemaType, Usage};

fn request_of<T: std::fmt::Debug>(result: Result<T, Miss>) -> Request {
    match result {
        Err(Miss::Send(request)) => request,
        other => panic!("expected a request: {other:?}"),
    }
}

fn respond(client: &mut Client, request: &Request, status: u16, body: &Json) -> Result<(), Outage> {
    client.receive(request, Ok(Response { status, body: body.to_string().into_bytes() }), 0)
}

fn by_id(id: i32) -> Query {
    Query::by_id(SchemaId::Id(id), "")
}

#[test]
fn incompatibilities_of_each_registry_become_sentences() {
    let old = "{oldSchemaVersion: 2}, {oldSchema: '{errorType:'X', description:'quoted'}'}, {compatibility: 'FULL'}";
    for (details, expected) in [
        (
            format!("{{errorType:'A', path:'R.a', description:'No default'}}, {old}"),
            "R.a: No default (A). The old schema is version 2.",
        ),
        (
            "{errorType:'A', description:'Field 'a'', additionalInfo:'a'}, {errorType:\"B\", description:\"Type.'}"
                .into(),
            "Field 'a' (A). Type (B).",
        ),
    ] {
        assert_eq!(readable(&format!("Incompatible, details: [{details}]")), format!("Incompatible. {expected}"));
    }
    assert_eq!(readable("Invalid, details: [unknown]"), "Invalid, details: [unknown]");
}

#[test]
fn record_is_decoded_after_its_schema_and_references_are_fetched_from_their_context() {
    let mut client = Client::default();
    let framed = Framed { subject: ":.eu:a/b", data: &[6], header: Some(&[0, 0, 0, 0, 7]) };
    let request = request_of(client.decode(framed, 0));
    assert_eq!((request.method(), request.path().as_str()), ("GET", "/schemas/ids/7?subject=%3A.eu%3Aa%2Fb"));
    let outer = r#"{"type":"record","name":"Outer","fields":[{"name":"inner","type":"Inner"}]}"#;
    let references = json!([{ "name": "Inner", "subject": "inner", "version": 2 }]);
    respond(&mut client, &request, 200, &json!({ "schema": outer, "references": references })).unwrap();

    let request = request_of(client.decode(framed, 0));
    assert_eq!(request.path(), "/subjects/%3A.eu%3Ainner/versions/2?deleted=true");
    let inner = r#"{"type":"record","name":"Inner","fields":[{"name":"n","type":"int"}]}"#;
    respond(&mut client, &request, 200, &json!({ "schema": inner, "id": 3, "version": 2 })).unwrap();

    let (registered, value) = client.decode_json(framed, JsonStyle::Plain, u64::MAX).unwrap();
    assert_eq!(value.to_string(), r#"{"inner":{"n":3}}"#);
    assert_eq!(registered.encode_json(None, &value).unwrap(), [0, 0, 0, 0, 7, 6]);
}

#[test]
fn registration_is_sent_once() {
    let mut client = Client::default();
    let query = Query::Register(Submission::new("t-value", SchemaType::Json, "{}"));
    let request = request_of(client.get(&query, 0));
    assert_eq!((request.method(), request.path().as_str()), ("POST", "/subjects/t-value/versions?normalize=false"));
    assert_eq!(request.body(), r#"{"schema":"{}","schemaType":"JSON"}"#);
    respond(&mut client, &request, 200, &json!({ "id": 9, "schema": "{}" })).unwrap();
    assert_eq!(client.get(&query, u64::MAX).unwrap().id, SchemaId::Id(9));
}

#[test]
fn registration_learns_the_rules_that_its_version_has_inherited() {
    let rules = json!({ "domainRules": [{ "name": "hide", "type": "ENCRYPT", "mode": "WRITEREAD" }] });
    let denied = json!({ "error_code": 40301 });
    for (status, body) in [(200, json!({ "schema": "{}", "ruleSet": rules })), (403, denied)] {
        let mut client = Client::default();
        let query = Query::Register(Submission::new("t-value", SchemaType::Json, "{}"));
        let request = request_of(client.get(&query, 0));
        respond(&mut client, &request, 200, &json!({ "id": 9 })).unwrap();
        let request = request_of(client.get(&query, 0));
        assert_eq!(request.path(), "/schemas/ids/9?subject=t-value");
        respond(&mut client, &request, status, &body).unwrap();
        assert_eq!(client.get(&query, 0).unwrap().encode_json(None, &"a".into()).is_err(), status == 200);
    }
}

#[test]
fn schema_refuses_the_work_that_needs_a_rule() {
    let rule = |list: &str, kind: &str, mode: &str, on_failure: &str| {
        let rule = json!({ "name": "r", "type": "T", "kind": kind, "mode": mode, "onFailure": on_failure });
        json!({ list: [rule] })
    };
    // Whether it can write, read and upgrade.
    for (rules, expected) in [
        (rule("domainRules", "TRANSFORM", "WRITEREAD", "ERROR,NONE"), [false, true, true]),
        (rule("domainRules", "TRANSFORM", "WRITEREAD", "NONE"), [false, true, true]),
        (rule("domainRules", "TRANSFORM", "WRITEREAD", ""), [false, false, true]),
        (rule("domainRules", "TRANSFORM", "READ", "DLQ"), [true, false, true]),
        (rule("domainRules", "CONDITION", "WRITE", "DLQ"), [false, true, true]),
        (rule("domainRules", "CONDITION", "WRITE", "NONE"), [true, true, true]),
        (rule("encodingRules", "TRANSFORM", "WRITEREAD", "ERROR,NONE"), [false, false, true]),
        (rule("migrationRules", "TRANSFORM", "UPDOWN", ""), [true, true, false]),
        (rule("migrationRules", "TRANSFORM", "DOWNGRADE", ""), [true, true, true]),
        (json!({ "domainRules": [{ "mode": "WRITEREAD", "disabled": true }] }), [true, true, true]),
        (json!({ "domainRules": [{ "mode": "WRITEREAD" }], "enableAt": "GATEWAY" }), [true, true, true]),
    ] {
        let mut client = Client::default();
        let request = request_of(client.get(&by_id(1), 0));
        respond(&mut client, &request, 200, &json!({ "schema": "\"string\"", "ruleSet": rules })).unwrap();
        let registered = client.get(&by_id(1), 0).unwrap();
        let can_write = registered.encode_json(None, &"a".into()).is_ok();
        let can_read = client.decode(Framed { subject: "", data: &[0, 0, 0, 0, 1, 0], header: None }, 0).is_ok();
        assert_eq!([can_write, can_read, registered.schema.check_rules(Usage::Upgrade).is_ok()], expected, "{rules}");
    }
}

/// Responds with "not found" every 500 ms until the client believes it, and returns the time.
fn refuse(client: &mut Client, query: &Query, mut now_ms: u64) -> u64 {
    while let Err(Miss::Send(request)) = client.get(query, now_ms) {
        let response = Response { status: 404, body: br#"{"error_code":40403}"#.to_vec() };
        if let Err(outage) = client.receive(&request, Ok(response), now_ms) {
            assert!(outage.is_doubt);
            now_ms += 500;
        }
    }
    now_ms
}

#[test]
fn stale_not_found_is_no_refusal() {
    for query in [by_id(7), Query::latest("s")] {
        let mut client = Client::new(Expiry::doubting());
        for _ in 0..5 {
            let request = request_of(client.get(&query, 0));
            _ = respond(&mut client, &request, 404, &json!({ "error_code": 40403 }));
        }
        let request = request_of(client.get(&query, 0));
        respond(&mut client, &request, 200, &json!({ "schema": "\"int\"", "id": 7 })).unwrap();
        client.get(&query, 0).unwrap();
    }
}

#[test]
fn many_unknown_ids_cost_little_time() {
    let mut client = Client::new(Expiry::doubting());
    let now_ms = (0..1_000).fold(0, |now_ms, id| refuse(&mut client, &by_id(id), now_ms));
    assert_eq!(now_ms, 9_000);
    assert_eq!(refuse(&mut client, &by_id(1), 100_000), 100_000);
    assert_eq!(refuse(&mut client, &by_id(1_000), 100_000), 103_000);

    let request = request_of(client.probe(&by_id(1_001), 0));
    respond(&mut client, &request, 404, &json!({ "error_code": 40403 })).unwrap();
    assert!(matches!(client.probe(&by_id(1_001), 0), Err(Miss::Refused(_))));
}

#[test]
fn large_schema_is_parsed_by_the_host() {
    let schema = json!({ "type": "string", "doc": "x".repeat(40_000) }).to_string();
    for runs_locally in [true, false] {
        let mut client = Client::default();
        let request = request_of(client.get(&by_id(1), 0));
        assert_eq!(request.run_locally(), None);
        respond(&mut client, &request, 200, &json!({ "schema": schema })).unwrap();
        let request = request_of(client.get(&by_id(1), 0));
        assert_eq!(request_of(client.get(&by_id(1), 0)), request);
        let result = if runs_locally { Ok(request.run_locally().unwrap()) } else { Err("refused".to_owned()) };
        client.receive(&request, result, 0).unwrap();
        client.get(&by_id(1), 0).unwrap();
    }
}

#[test]
fn only_a_verdict_of_the_registry_is_a_refusal() {
    let mut client = Client::default();
    let request = request_of(client.get(&by_id(1), 0));
    let error = |code: i32| json!({ "error_code": code, "message": "No" });
    let outages = [401, 403, 408, 429, 500, 503, 404].map(|status| (status, error(status.into())));
    let foreign = [200, 302, 400, 404].map(|status| (status, json!("<html>")));
    for (status, body) in outages.into_iter().chain(foreign) {
        assert_eq!(respond(&mut client, &request, status, &body).unwrap_err().status, Some(status));
        assert_eq!(request_of(client.get(&by_id(1), 0)), request);
    }
    assert!(respond(&mut client, &request, 401, &error(401)).unwrap_err().message.contains("basic.auth.user.info"));
    assert_eq!(client.receive(&request, Err("refused".to_owned()), 0).unwrap_err().status, None);

    respond(&mut client, &request, 404, &error(40403)).unwrap();
    let Err(Miss::Refused(refusal)) = client.get(&by_id(1), 1_000) else { panic!("expected a refusal") };
    assert_eq!(refusal.message, "cannot get the schema with id 1: No (error code 40403)");
    assert_eq!(request_of(client.get(&by_id(1), 1_001)), request);
}

#[test]
fn latest_version_expires() {
    let mut client = Client::default();
    let query = Query::latest("s");
    let request = request_of(client.get(&query, 0));
    respond(&mut client, &request, 200, &json!({ "schema": "\"int\"", "id": 4, "version": 3 })).unwrap();
    assert_eq!(client.get(&query, 60_000).unwrap().version, Some(3));
    assert_eq!(request_of(client.get(&query, 60_001)), request);
}

#[test]
fn least_recently_used_schema_is_evicted() {
    let mut client = Client::default();
    for id in 0..=4_000 {
        let request = request_of(client.get(&by_id(id), 0));
        respond(&mut client, &request, 200, &json!({ "schema": "\"int\"" })).unwrap();
        client.get(&by_id(0), 0).unwrap();
    }
    request_of(client.get(&by_id(1), 0));
    client.get(&by_id(2), 0).unwrap();
}

#[test]
fn new_schema_does_not_get_the_old_answer_for_its_reference() {
    let mut client = Client::default();
    let references = json!([{ "name": "F", "subject": "f", "version": 1 }]);
    for (id, now_ms) in [(1, 0), (2, 5_000)] {
        let fixed = json!({ "type": "fixed", "name": "F", "size": id }).to_string();
        for body in [json!({ "schema": "[\"F\"]", "references": references }), json!({ "schema": fixed, "id": 9 })] {
            let request = request_of(client.get(&by_id(id), now_ms));
            client.receive(&request, Ok(Response { status: 200, body: body.to_string().into() }), now_ms).unwrap();
        }
        let value = "x".repeat(id as usize).as_str().into();
        client.get(&by_id(id), now_ms).unwrap().encode_json(None, &value).unwrap();
    }
}
