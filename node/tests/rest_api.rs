//! The Connect REST API over HTTP, and `tidelog connector`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};
use tidelog_testkit::eventually;

use crate::common::tidelog;
use crate::common::worker::Worker;

fn started(settings: &str, arguments: &[&str]) -> Worker {
    let mut worker = Worker::new(settings);
    worker.start(arguments);
    worker
}

fn sink() -> Value {
    json!({"connector.class": "FileStreamSink", "topics": "t", "file": "out"})
}

#[test]
fn web_pages_cannot_use_the_api() {
    let worker = started("rest.advertised.host.name=worker.example", &["--http-host", "proxy.example"]);
    for headers in ["Host: page.example\r\n", "Origin: http://page.example\r\n", "Sec-Fetch-Site: same-site\r\n"] {
        assert_eq!(worker.http("PUT /connectors/a/config", headers, &sink().to_string()).code, 403, "{headers}");
        assert_eq!(worker.http("GET /admin/loggers", headers, "").code, 403, "{headers}");
        assert_eq!(worker.http("GET /health", headers, "").code, 200, "{headers}");
    }
    let refused = worker.http("GET /", "Host: page.example:1\r\n", "");
    assert!(refused.body["message"].to_string().contains("--http-host page.example"), "{refused:?}");
    for host in ["localhost", "worker.example", "proxy.example:443"] {
        let response = worker.http("GET /connectors", &format!("Host: {host}\r\n"), "");
        assert_eq!((response.code, &response.body), (200, &json!([])), "{host}");
        assert!(response.head.contains("x-content-type-options: nosniff"), "{response:?}");
    }
}

#[test]
fn password_is_required_under_any_host_name() {
    let worker = started("tidelog.rest.auth=a:b", &[]);
    let refused = worker.http("GET /connectors", "", "");
    assert!(refused.code == 401 && refused.head.contains("www-authenticate: Basic"), "{refused:?}");
    assert_eq!(worker.http("GET /connectors", "Host: any.example\r\nAuthorization: Basic YTpi\r\n", "").code, 200);
}

#[test]
fn root_reports_the_cluster_id() {
    let worker = started("", &[]);
    let status = worker.run(&["cluster", "status", "--json", "-b", &format!("PLAINTEXT://{}", worker.broker)], b"");
    let status: Value = serde_json::from_slice(&status.stdout).expect("JSON");
    assert!(status["cluster"].is_string(), "{status}");
    eventually(|| {
        let body = worker.http("GET /", "", "").body;
        if body["kafka_cluster_id"] == status["cluster"] { Ok(()) } else { Err(body) }
    });
}

#[test]
fn log_level_changes_at_runtime() {
    let worker = started("", &[]);
    let levels = worker.http("GET /admin/loggers", "", "").body;
    assert_eq!(levels, json!({"root": {"level": "INFO", "last_modified": null}}));
    let set = |name: &str, level: &str| {
        worker.http(&format!("PUT /admin/loggers/{name}"), "", &json!({"level": level}).to_string())
    };
    assert_eq!([set("root", "LOUD").code, worker.http("PUT /admin/loggers/root", "", "{}").code], [404, 400]);
    assert_eq!(set("org.apache.kafka.connect", "debug").body, json!(["org.apache.kafka.connect", "tidelog::connect"]));
    assert_eq!(worker.http("GET /admin/loggers/tidelog%3A%3Aconnect", "", "").body["level"], "DEBUG");
    worker.http("GET /while-debug", "", "");
    assert_eq!(set("root?scope=cluster", "WARN").code, 204);
    worker.http("GET /while-warn", "", "");
    let log = worker.log();
    assert!(log.contains("GET /while-debug returned 404") && !log.contains("/while-warn"), "{log}");
}

#[test]
fn text_from_a_request_stays_within_one_log_line() {
    for format in ["text", "json"] {
        let worker = started("", &["--log-format", format]);
        let mut config = sink();
        config["a\r\nb\u{1b}c\u{202e}d\u{85}e"] = json!("1");
        assert_eq!(worker.http("PUT /connectors/a/config", "", &config.to_string()).code, 201);
        assert!(worker.logged(r"a\r\nb\u001bc\u202ed\u0085e is unknown").contains("WARN"));
    }
}

#[test]
fn each_command_leaves_the_connector_in_the_state_that_it_prints() {
    let worker = started("", &[]);
    worker.write("a.json", json!({"name": "a", "config": sink()}).to_string());
    assert_eq!(worker.connector(&["apply", "a.json"]), "a: created\n");
    for (verb, done, task) in [("pause", "paused", "PAUSED"), ("resume", "resumed", "RUNNING")] {
        assert_eq!(worker.connector(&[verb, "a"]), format!("a: {done}\n"));
        assert_eq!(worker.http("GET /connectors/a/tasks/0/status", "", "").body["state"], task);
    }
    assert_eq!(worker.connector(&["--json", "stop", "a"]), "{\"connector\":\"a\",\"done\":\"stopped\"}\n");
    assert_eq!(worker.http("GET /connectors/a/status", "", "").body["tasks_stopping"], Value::Null);
    assert_eq!(worker.connector(&["delete", "a"]), "a: deleted\n");
}

/// Runs `tidelog connector` against a server that sends these bodies in turn, and returns its stdout.
fn against_script(arguments: &[&str], bodies: Vec<Value>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("--url=http://{}", listener.local_addr().expect("an address"));
    let (sender, served) = std::sync::mpsc::channel();
    let expected = bodies.len();
    std::thread::spawn(move || {
        for (body, stream) in bodies.iter().map(Value::to_string).zip(listener.incoming().flatten()) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            sender.send(()).expect("the test waits");
            let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}", body.len());
            write!(&stream, "{head}\r\n\r\n{body}").expect("the client reads the response");
        }
    });
    let output = tidelog().arg("connector").args(arguments).arg(url).output();
    assert_eq!(served.try_iter().count(), expected, "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn stop_waits_for_a_worker_that_stops_later() {
    let status = |state: &str| json!({"connector": {"state": state}, "tasks": []});
    let bodies = vec![Value::Null, status("RUNNING"), status("RUNNING"), status("STOPPED")];
    assert_eq!(against_script(&["stop", "a"], bodies), "a: stopped\n");
}

#[test]
fn status_escapes_text_from_the_worker() {
    let task = json!({"id": 0, "state": "FAILED", "trace": "bad \u{1b}[2J\rrecord"});
    let status = json!({"name": "a\nb", "type": "sink", "connector": {"state": "RUNNING"}, "tasks": [task]});
    let text = against_script(&["status", "a"], vec![status]);
    assert!(text.contains(r"a\nb") && text.ends_with("FAILED: bad \\u001b[2J\\rrecord\n"), "{text}");
}
