//! The settings of the converters that use a schema registry.

use serde_json::{Value as Json, json};
use tidelog_connect::{Settings, Task, TaskEffect, TaskInput, ToTask, WorkerConfig, WorkerEffect};
use tidelog_spi::contract::{FromConnector, SourceRecord};
use tidelog_spi::{Datum, Value};

use crate::support::worker::World;

const WORKER: &str = "value.converter=io.confluent.connect.avro.AvroConverter\n\
    value.converter.schema.registry.url=https://worker\nvalue.converter.basic.auth.user.info=worker:hush\n\
    value.converter.auto.register.schemas=false\nvalue.converter.schema.registry.ssl.truststore.location=/trust\n\
    value.converter.schema.registry.ssl.keystore.location=/key";

/// Returns a source with these settings of its value converter. The empty name is that of the class.
fn source(converter: &[(&str, &str)]) -> Json {
    let mut config = json!({ "connector.class": "FileStreamSource", "file": "in", "topic": "t" });
    for (name, value) in converter {
        config[format!("value.converter.{name}").trim_end_matches('.')] = json!(value);
    }
    config
}

/// Returns the URL and the settings of a task's first request.
fn first_request(converter: &[(&str, &str)]) -> (String, Vec<String>) {
    first_request_on(WORKER, converter)
}

fn first_request_on(worker: &str, converter: &[(&str, &str)]) -> (String, Vec<String>) {
    let mut world = World::of(worker);
    let response = world.ask("PUT", "/connectors/s/config", &source(converter));
    let spec = world.effects.iter().find_map(|it| if let WorkerEffect::Start(spec) = it { Some(spec) } else { None });
    let spec = *spec.unwrap_or_else(|| panic!("{response:?}")).clone();
    assert!(!format!("{spec:?}").contains("hush"));
    let value = Datum { schema: None, value: Value::Int32(1) };
    let records = vec![SourceRecord { topic: "t".into(), value, ..SourceRecord::default() }];
    let said = vec![FromConnector::Opened, FromConnector::Batch { first: 0, records }];
    let mut task = Task::new(spec);
    let mut effects = Vec::new();
    task.step(Default::default(), TaskInput::Worker(ToTask::Start(Vec::new())), &mut effects);
    task.step(Default::default(), TaskInput::Connector { attempt: 1, said }, &mut effects);
    let request = effects.iter().find_map(|effect| {
        let TaskEffect::Registry { endpoint, request, .. } = effect else { return None };
        let properties = endpoint.properties().map(|(_, value)| value.to_owned());
        Some((format!("{}{}", endpoint.urls(), request.path()), properties.collect()))
    });
    request.expect("a request")
}

#[test]
fn login_in_the_workers_url_is_a_credential() {
    let worker = WORKER.replace("https://worker", "https://u:hush@a,https://u:hush@b");
    let urls = |converter: &[(&str, &str)]| first_request_on(&worker, converter).0;
    assert!(urls(&[]).starts_with("https://u:hush@a,https://u:hush@b/"));
    for own in [("basic.auth.user.info", "own:word"), ("schema.registry.ssl.truststore.certificates", "PEM")] {
        assert!(urls(&[own]).starts_with("https://a,https://b/"), "{own:?}");
    }
}

#[test]
fn connector_gets_the_workers_credentials_only_with_the_workers_url() {
    let expect = |converter: &[(&str, &str)], url: &str, properties: &[&str]| {
        let (found_url, found) = first_request(converter);
        assert_eq!((found_url.as_str(), found), (url, properties.iter().map(ToString::to_string).collect()));
    };
    let look_up = "https://worker/subjects/t-value?normalize=false";
    expect(&[], look_up, &["worker:hush", "/key", "/trust"]);
    let register = "https://worker/subjects/t-value/versions?normalize=false";
    expect(&[("", "JsonSchemaConverter")], register, &["worker:hush", "/key", "/trust"]);
    expect(&[("schema.registry.url", "https://own")], "https://own/subjects/t-value?normalize=false", &["/trust"]);
    expect(&[("schema.registry.basic.auth.user.info", "own:word")], look_up, &["own:word", "/trust"]);
    expect(&[("schema.registry.ssl.truststore.certificates", "PEM")], look_up, &["PEM"]);
}

#[test]
fn cluster_and_pool_accompany_the_token() {
    let login = [
        ("bearer.auth.token", "token"),
        ("bearer.auth.logical.cluster", "lsrc-1"),
        ("schema.registry.bearer.auth.identity.pool.id", "pool-1"),
    ];
    assert_eq!(first_request(&login).1, ["pool-1", "lsrc-1", "token", "/trust"]);
}

#[test]
fn invalid_settings_are_rejected_without_showing_a_secret() {
    for (name, value, hint) in [
        ("", "io.apicurio.registry.utils.converter.AvroConverter", "Confluent's AvroConverter"),
        ("schema.registry.url", "user:hush@registry:8081", "use http://HOST:PORT"),
        ("basic.auth.user.info", "hush", "must be USER:PASSWORD"),
        ("basic.auth.credentials.source", "SASL_INHERIT", "set it to USER_INFO"),
        ("bearer.auth.credentials.source", "OAUTHBEARER", "set it to STATIC_TOKEN"),
        ("bearer.auth.identity.pool.id", "a\nhush", "must be printable ASCII"),
        ("schema.registry.ssl.keystore.location", "/other", "a connector cannot name key files"),
        ("value.subject.name.strategy", "my.Strategy", "use TopicNameStrategy"),
        ("use.latest.version", "maybe", "true or false"),
        ("rule.executors", "encrypt", "is not supported"),
    ] {
        let response = World::of(WORKER).ask("PUT", "/connectors/s/config", &source(&[(name, value)]));
        let text = format!("{response:?}");
        let key = format!("value.converter.{name}");
        assert!(response.code == 400 && text.contains(key.trim_end_matches('.')) && text.contains(hint), "{text}");
        assert!(!text.contains("hush"), "{text}");
    }
    let stolen = [("schema.registry.url", "https://own"), ("schema.registry.ssl.keystore.location", "/key")];
    assert_eq!(World::of(WORKER).ask("PUT", "/connectors/s/config", &source(&stolen)).code, 400);
    let without_url = WorkerConfig::read(&Settings::read("key.converter=ProtobufConverter").expect("properties"));
    assert!(without_url.is_err_and(|why| why.starts_with("key.converter.schema.registry.url is missing")));
}

#[test]
fn rest_api_describes_the_converters_and_hides_their_login() {
    let mut world = World::of(WORKER);
    world.ask("PUT", "/connectors/s/config", &source(&[("basic.auth.user.info", "own:hush")]));
    let mut get = |path| world.ask("GET", path, &Json::Null).body.expect("a body");
    assert_eq!(get("/connectors/s/config")["value.converter.basic.auth.user.info"], "[hidden]");
    assert_eq!(get("/connector-plugins/ProtobufConverter/config")[0]["name"], "schema.registry.url");
}
