//! The console as a client of a Connect worker.

use serde_json::json;

use super::fixture::{Console, request};
use crate::common::worker::Worker;

#[test]
fn connector_pages_need_the_password_of_the_worker() {
    let mut locked = Console::start_on(Worker::new("tidelog.rest.auth=a:b"), &[]);
    locked.get("/topics").shows(200, "Topics");
    locked.get("/connectors").shows(401, "Basic realm");
    request(locked.address, "GET /connectors", "Authorization: Basic YTpi\r\n", "").shows(200, "No connectors");

    let remote = Console::start(&[&format!("--connect-url=http://a:b@{}", locked.node.rest)]);
    let form = r#"do=save&json={"name":"a/b","config":{"connector.class":"DatagenConnector","kafka.topic":"t"}}"#;
    remote.post("/connector/edit", form).shows(303, "name=a%2Fb");
    remote.post("/connector/edit", form).shows(400, "already exists");
    locked.node.kill();
    assert!(!remote.get("/connectors").shows(503, "worker is not available").text.contains("a:b"));
    remote.post("/connector?name=a%2Fb", "do=pause").shows(504, "Outcome unknown");
    remote.post("/connector/edit", form).shows(503, "kafka.topic");
}

#[test]
fn connectors_accept_every_value_that_the_form_offers() {
    let (console, mut offered) = (Console::start(&[]), 0);
    for (class, key) in [
        ("DatagenConnector", "kafka.topic"),
        ("HttpSinkConnector", "http.url"),
        ("ElasticsearchSinkConnector", "connection.url"),
    ] {
        let own = if key.ends_with("url") { format!("http://{}", console.address) } else { "t".to_owned() };
        let validate = |name: &str, value: &str| {
            let config = json!({ "name": "c", "connector.class": class, "topics": "t", key: own, name: value });
            console.node.http(&format!("PUT /connector-plugins/{class}/config/validate"), "", &config.to_string())
        };
        let report = validate("name", "c").body;
        assert_eq!(report["error_count"], 0, "{report}");
        for setting in report["configs"].as_array().unwrap().iter().map(|entry| &entry["value"]) {
            for value in setting["recommended_values"].as_array().unwrap() {
                let (name, value) = (setting["name"].as_str().unwrap(), value.as_str().unwrap());
                // A value may need other settings, but it must not get the error of an unknown value.
                let unknown = validate(name, "bogus").text.replace("bogus", value);
                assert_ne!(validate(name, value).text, unknown, "{class}: {name}={value}");
                offered += 1;
            }
        }
    }
    assert!(offered > 100, "{offered}");
}
