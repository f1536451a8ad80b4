//! What can be configured is what is heeded: the tables that people are shown, and what becomes of settings by them.

use serde_json::{Value as Json, json};
use tidelog_connect::{ConnectorConfig, Settings};
use tidelog_providers::Providers;

use crate::support::worker::World;

fn validated(class: &str, settings: &Json) -> Json {
    let answer = World::new().ask("PUT", &format!("/connector-plugins/{class}/config/validate"), settings);
    assert_eq!(answer.code, 200, "{answer:?}");
    answer.body.expect("a body")
}

/// The errors of an answer, each by its key.
fn errors(answer: &Json) -> Vec<(String, String)> {
    let configs = answer["configs"].as_array().expect("configs").iter().map(|config| &config["value"]);
    let told = configs.flat_map(|value| {
        let all = value["errors"].as_array().expect("errors");
        all.iter()
            .map(|why| (value["name"].as_str().expect("a name").to_owned(), why.as_str().expect("text").to_owned()))
    });
    let told: Vec<_> = told.collect();
    assert_eq!(answer["error_count"], told.len());
    told
}

#[test]
fn a_default_is_what_counts_where_its_key_is_missing() {
    let plugins = World::new().ask("GET", "/connector-plugins", &Json::Null).body.expect("a body");
    let classes = plugins.as_array().expect("classes").iter().map(|plugin| plugin["class"].as_str().expect("a name"));
    for class in classes {
        let all =
            World::new().ask("GET", &format!("/connector-plugins/{class}/config"), &Json::Null).body.expect("a body");
        let all = all.as_array().expect("keys");
        let told = |more: &str| {
            let own = "file=f\ntopic=t\nhttp.url=http://h\nconnection.url=http://h\nkafka.topic=t\nquickstart=users";
            let given =
                format!("name=a\nconnector.class={class}\ntopics=t\nvalue.converter=JsonConverter\n{own}\n{more}");
            ConnectorConfig::read(&Settings::read(&given).expect("settings"), &Providers::default())
        };
        let without = told("").expect("a connector").0;
        for key in all {
            let (name, Some(default)) = (key["name"].as_str().expect("a name"), key["default_value"].as_str()) else {
                continue;
            };
            if default.is_empty() {
                continue;
            }
            let (with, notes) = told(&format!("{name}={default}")).expect(name);
            assert_eq!(ConnectorConfig { settings: without.settings.clone(), ..with }, without, "{name}");
            assert!(notes.iter().all(|note| !note.contains(name)), "{notes:?}");
        }
    }
}

#[test]
fn validation_does_not_call_a_rejected_key_ignored() {
    let settings = json!({ "connector.class": "DatagenConnector", "schema.string": "{}", "colour": "red" });
    let response = validated("DatagenConnector", &settings);
    assert!(errors(&response).iter().any(|(_, why)| why.contains("schema.string is not supported")));
    assert_eq!(response["notes"], json!(["colour is unknown and will be ignored"]));
}

#[test]
fn validation_tells_all_that_is_wrong_each_under_its_key() {
    let answer = validated(
        "FileStreamSource",
        &json!({ "connector.class": "FileStreamSource", "fil": "f", "tasks.max": "many" }),
    );
    let keys: Vec<String> = errors(&answer).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["name", "tasks.max", "file", "topic"]);
    assert_eq!(answer["notes"], json!(["fil is unknown and will be ignored; did you mean file?"]));
    // What no table knows.
    let sink = json!({ "connector.class": "FileStreamSink", "name": "a" });
    let told = errors(&validated("FileStreamSink", &sink));
    assert!(matches!(&told[..], [(key, why)] if key == "topics" && why.contains("add topics=")), "{told:?}");
    let more = json!({ "connector.class": "FileStreamSink", "name": "a", "topics": "t", "errors.tolerance": "some" });
    assert_eq!(errors(&validated("FileStreamSink", &more))[0].0, "errors.tolerance");
}

#[test]
fn all_mistakes_of_a_connector_are_in_one_response() {
    let mistakes = [
        ("tasks.max", "0"),
        ("errors.tolerance", "some"),
        ("value.converter", "XmlConverter"),
        ("topics.regex", "("),
        ("consumer.override.max.poll.records", "0"),
        ("http.url", "ftp://host/hush"),
        ("request.method", "GET"),
        ("batch.max.size", "many"),
        ("auth.type", "hashed"),
        ("transforms.a.regex", "["),
        ("transforms.b.type", "Nope"),
    ];
    let mut config = json!({ "connector.class": "HttpSink", "name": "a", "transforms": "a,b" });
    config["transforms.a.type"] = json!("RegexRouter");
    (config["connection.user"], config["connection.password"]) = (json!("user"), json!("hush"));
    mistakes.iter().for_each(|(key, value)| config[key] = json!(value));
    let validation = errors(&validated("HttpSink", &config));
    let creation = World::new().ask("PUT", "/connectors/a/config", &config);
    let message = creation.body.expect("a body")["message"].as_str().expect("text").to_owned();
    assert!(creation.code == 400 && !message.contains("hush"), "{message}");

    let keys = mistakes.map(|(key, _)| key).into_iter().chain(["transforms.a.replacement"]);
    assert_eq!(validation.len(), keys.clone().count(), "{validation:?}");
    for key in keys {
        let (listed, why) = validation.iter().find(|(_, why)| why.starts_with(key)).expect(key);
        assert!(message.contains(why) && (listed == key || key.contains(".override.")), "{listed}: {message}");
    }
}

#[test]
fn what_is_wrong_with_a_transform_stands_under_its_alias() {
    let mut sink = json!({ "connector.class": "FileStreamSink", "name": "a", "topics": "t", "transforms": "one" });
    sink["transforms.one.type"] = json!("InsertField$Valu");
    let answer = validated("FileStreamSink", &sink);
    assert_eq!((errors(&answer)[0].0.as_str(), &answer["notes"]), ("transforms.one.type", &Json::Null));
    sink["transforms.one.type"] = json!("InsertField$Value");
    sink["transforms.one.topic.field"] = json!("topic");
    let answer = validated("FileStreamSink", &sink);
    assert_eq!(errors(&answer), []);
    let shown = answer["configs"].as_array().expect("configs").iter().map(|config| &config["value"]);
    assert!(shown.clone().any(|value| value["name"] == "transforms.one.topic.field" && value["value"] == "topic"));
}

#[test]
fn what_is_valid_has_no_errors_and_each_key_its_value() {
    let sink = json!({ "connector.class": "FileStreamSink", "name": "a", "topics": "t", "tasks.max": 3 });
    let answer = validated("org.apache.kafka.connect.file.FileStreamSinkConnector", &sink);
    assert_eq!((errors(&answer), &answer["notes"]), (vec![], &Json::Null));
    let value = |name: &str| {
        let configs = answer["configs"].as_array().expect("configs");
        configs.iter().find(|config| config["definition"]["name"] == name).expect(name)["value"]["value"].clone()
    };
    assert_eq!([value("tasks.max"), value("errors.tolerance"), value("file")], [json!("3"), json!("none"), Json::Null]);
}

#[test]
fn another_class_is_refused_and_an_unknown_one_is_not_there() {
    let mut world = World::new();
    let source = json!({ "connector.class": "FileStreamSource" });
    assert_eq!(world.ask("PUT", "/connector-plugins/FileStreamSink/config/validate", &source).code, 400);
    assert_eq!(world.ask("PUT", "/connector-plugins/Nope/config/validate", &source).code, 404);
    assert_eq!(
        world.ask("PUT", "/connector-plugins/FileStreamSink/config/validate", &json!({ "name": "a" })).code,
        400
    );
    assert_eq!(world.ask("GET", "/connector-plugins/Nope/config", &Json::Null).code, 404);
    let converter = world.ask("GET", "/connector-plugins/JsonConverter/config", &Json::Null).body.expect("a body");
    assert_eq!(converter[0]["name"], "schemas.enable");
}

#[test]
fn a_hidden_value_is_valid_where_it_hides_something() {
    let mut world = World::new();
    let sink = |password: &str| json!({ "connector.class": "FileStreamSink", "name": "s", "topics": "t", "password": password });
    let validate = "/connector-plugins/FileStreamSink/config/validate";
    let before = world.ask("PUT", validate, &sink("[hidden]")).body.expect("a body");
    assert!(errors(&before)[0].1.contains("password"), "{before}");
    world.ask("PUT", "/connectors/s/config", &sink("hush"));
    let after = world.ask("PUT", validate, &sink("[hidden]")).body.expect("a body");
    assert!(errors(&after).is_empty() && !after.to_string().contains("hush"), "{after}");
    let changes = |password: &str| world.ask("PUT", validate, &sink(password)).body.expect("a body")["changes"].clone();
    assert_eq!(["[hidden]", "hush", "other"].map(changes), [json!([]), json!([]), json!(["password"])]);
}
