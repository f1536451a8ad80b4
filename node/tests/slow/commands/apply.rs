//! `tidelog apply` against a broker with an embedded worker, and against a worker that behaves like Kafka's.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use serde_json::{Value, json};
use tidelog_testkit::accept;

use crate::common::worker::Worker;

const SINK: &str = "name=copy\nconnector.class=FileStreamSink\ntopics=orders\nfile=out.txt\n";
const PROVIDER: &str =
    "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider";

const DISTRIBUTED: &str = "group.id=workers\nconfig.storage.topic=configs\noffset.storage.topic=offsets\n\
    status.storage.topic=statuses\noffset.storage.partitions=1\nstatus.storage.partitions=1";

struct Fixture {
    worker: Worker,
    url: String,
}

/// The exit status, stdout and stderr of a command.
type Printed = (Option<i32>, String, String);

impl Fixture {
    fn without_broker() -> Self {
        Self::new("")
    }

    fn new(worker_settings: &str) -> Self {
        let worker = Worker::new(&format!("{PROVIDER}\n{worker_settings}"));
        fs::create_dir_all(worker.path("files/nested")).expect("the directory is writable");
        Self { url: format!("--url=http://{}", worker.rest), worker }
    }

    fn start() -> Self {
        Self::start_with("")
    }

    fn start_with(worker_settings: &str) -> Self {
        let mut fixture = Self::new(worker_settings);
        fixture.worker.start(&[]);
        fixture
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        self.worker.write(&format!("files/{name}"), content);
    }

    fn run(&self, arguments: &[&str]) -> Printed {
        let output =
            self.worker.run(&[arguments, &[&format!("--bootstrap-server={}", self.worker.broker)]].concat(), b"");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    }

    fn apply(&self, flags: &[&str]) -> Printed {
        self.run(&[&["apply", "-f", "files", &self.url], flags].concat())
    }

    /// Applies the files, which must succeed without warnings, and returns stdout.
    fn applied(&self, flags: &[&str]) -> String {
        let (status, stdout, stderr) = self.apply(flags);
        assert_eq!((status, stderr.as_str()), (Some(0), ""), "{stdout}");
        stdout
    }

    /// Applies the files, which must be rejected, and checks that stderr has each of `expected`.
    fn assert_rejected(&self, expected: &[&str]) {
        let (status, stdout, stderr) = self.apply(&[]);
        assert_eq!((status, stdout.as_str()), (Some(1), ""), "{stderr}");
        for text in expected.iter().chain(&["nothing was changed"]) {
            assert!(stderr.contains(text), "no {text:?} in {stderr}");
        }
    }

    fn topics(&self) -> String {
        self.run(&["topic", "describe"]).1
    }

    fn state(&self, connector: &str) -> Value {
        self.worker.http(&format!("GET /connectors/{connector}/status"), "", "").body["connector"]["state"].clone()
    }
}

#[test]
fn dry_run_shows_what_the_first_run_creates_and_the_second_run_changes_nothing() {
    let fixture = Fixture::start();
    fixture.write("copy.properties", SINK);
    fixture.write("orders.properties", "topic=orders\npartitions=2\nreplication.factor=1\nretention.ms=+0604800000");
    let config =
        json!({"cleanup.policy": "compact, delete", "min.cleanable.dirty.ratio": ".50", "preallocate": "TRUE"});
    fixture.write("nested/users.json", json!({"topic": "users", "config": config}).to_string());

    let predicted = fixture.applied(&["--dry-run"]);
    assert!(predicted.contains("topic orders: would be created\n  + partitions=2\n"), "{predicted}");
    assert!(
        predicted.contains("connector copy: would be created\n  + connector.class=FileStreamSink\n"),
        "{predicted}"
    );
    assert_eq!((fixture.topics(), fixture.state("copy")), (String::new(), Value::Null));

    assert_eq!(fixture.applied(&[]), "topic users: created\ntopic orders: created\nconnector copy: created\n");
    assert!(fixture.topics().contains("config cleanup.policy=compact,delete\n"), "{}", fixture.topics());
    assert_eq!(fixture.applied(&[]), "topic users: unchanged\ntopic orders: unchanged\nconnector copy: unchanged\n");
}

#[test]
fn topic_gains_partitions_and_loses_an_override_only_on_request() {
    let fixture = Fixture::start();
    fixture.write("t.properties", "topic=t\npartitions=1\nretention.ms=-1\nsegment.ms=5000");
    fixture.applied(&[]);
    let before = fixture.topics();

    fixture.write("t.properties", "topic=t\npartitions=3\nsegment.ms=6000");
    let predicted: Value = serde_json::from_str(&fixture.apply(&["--dry-run", "--json"]).1).expect("one JSON object");
    let changes =
        json!([{"key": "partitions", "from": "1", "to": "3"}, {"key": "segment.ms", "from": "5000", "to": "6000"}]);
    let file = "files/t.properties";
    assert_eq!(
        predicted,
        json!({"topic": "t", "file": file, "result": "changed", "dry_run": true, "changes": changes})
    );
    assert_eq!(fixture.topics(), before);

    let (_, stdout, stderr) = fixture.apply(&[]);
    assert_eq!(stdout, "topic t: changed\n  partitions: 1 -> 3\n  segment.ms: 5000 -> 6000\n");
    assert!(stderr.contains("topic t keeps retention.ms=-1"), "{stderr}");
    let after = fixture.topics();
    assert!(after.contains("partitions 3") && after.contains("retention.ms=-1\n"), "{after}");

    fixture.write("t.properties", "topic=t\nsegment.ms=6000\nretention.ms=default");
    assert_eq!(fixture.applied(&[]), "topic t: changed\n  - retention.ms=-1\n");
    assert_eq!(fixture.applied(&[]), "topic t: unchanged\n");
}

#[test]
fn every_impossible_change_is_reported_and_no_valid_file_is_applied() {
    let fixture = Fixture::start();
    for name in ["fewer", "factor", "value"] {
        fixture.write(&format!("{name}.properties"), format!("topic={name}\npartitions=2"));
    }
    fixture.applied(&[]);
    let before = fixture.topics();
    fixture.write("a.properties", "topic=a.b");
    fixture.write("b.properties", "topic=a_b");
    fixture.write("copy.properties", SINK);
    fixture.write("fewer.properties", "topic=fewer\npartitions=1");
    fixture.write("factor.properties", "topic=factor\nreplication.factor=3");
    fixture.write("value.properties", "topic=value\npartitions=3\nretention.ms=week");
    fixture.write("wide.properties", "topic=wide\nreplication.factor=3");
    fixture.write("sink.properties", "name=sink\nconnector.class=FileStreamSink\ntopics=a\ntasks.max=none");
    fixture.assert_rejected(&[
        "b.properties: topic a_b collides with a.b",
        "fewer.properties: cannot reduce the partitions of topic fewer from 2 to 1",
        "factor.properties: cannot change the replication factor of topic factor from 1 to 3",
        "value.properties: cannot alter topic value: Invalid value week for configuration retention.ms",
        "wide.properties: cannot create topic wide: ",
        "files/sink.properties: ",
        "the 6 errors",
    ]);
    assert_eq!((fixture.topics(), fixture.state("copy")), (before, Value::Null));
}

#[test]
fn mistakes_in_files_are_reported_before_connecting() {
    let fixture = Fixture::without_broker();
    fixture.assert_rejected(&["no file declares a topic, a subject or a connector"]);
    fixture.write("a - Copy.properties", "topic=a");
    fixture.write("a.properties", "topic=a");
    fixture.write("b.properties", "topic=b\nreplication_factor=1");
    fixture.write("c.properties", "topic=c\nretension.ms=1");
    fixture.write("d.properties", "topic=d\npartitions=0");
    fixture.write("e.properties", "topic=e\npartitions=1\n\ntopic=f\npartitions=1");
    fixture.write("g.properties", "name=g\npartitions=1");
    fixture.write("h.properties", "name=h\nconector.class=FileStreamSource\ntopic=h");
    fixture.write("i.properties", format!("{SINK}tidelog.state=off"));
    fixture.write("j.json", "{\"topic\": \"j\"");
    fixture.assert_rejected(&[
        "a.properties: topic a is also declared in files/a - Copy.properties",
        "b.properties: replication_factor is unknown; did you mean replication.factor?",
        "c.properties: retension.ms is unknown; did you mean retention.ms?",
        "d.properties: partitions=0 is invalid",
        "e.properties: topic is set twice",
        "g.properties: the file needs topic=NAME for a topic, or connector.class=CLASS",
        "is conector.class a misspelling of connector.class?",
        "i.properties: tidelog.state=off is invalid",
        "j.json: invalid JSON",
    ]);
}

#[test]
fn backups_and_other_files_are_skipped_and_windows_files_are_read() {
    let fixture = Fixture::start();
    fixture.write("a.PROPERTIES", "\u{feff}topic=a\r\npartitions = 2 \r\n");
    let utf16 = "\u{feff}// B\r\n{\"topic\": \"b\", \"partitions\": 2,}".encode_utf16();
    fixture.write("b.json", utf16.flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    for backup in ["a.properties~", "#a.properties#", ".a.properties.swp", "._a.properties", "a.json.bak", "README.md"]
    {
        fixture.write(backup, "topic=a\npartitions=9");
    }
    std::os::unix::fs::symlink("..", fixture.worker.path("files/nested/up")).expect("the directory is writable");
    assert_eq!(fixture.applied(&["-f", "files/b.json"]), "topic a: created\ntopic b: created\n");
    assert_eq!(fixture.topics().matches("partitions 2").count(), 2);

    fixture.write("c.yaml", "topic: c");
    fixture.write("worker.properties", "bootstrap.servers=localhost:9092");
    let (status, _, stderr) = fixture.apply(&[]);
    assert_eq!(status, Some(0), "{stderr}");
    assert!(stderr.contains("skipping files/c.yaml") && stderr.contains("skipping files/worker."), "{stderr}");
}

#[test]
fn target_state_follows_the_file_only_if_the_file_declares_it() {
    check_target_states(&Fixture::start());
    check_target_states(&Fixture::start_with(DISTRIBUTED));
}

fn check_target_states(fixture: &Fixture) {
    fixture.write("a.properties", "topic=orders");
    for (state, expected) in [
        ("STOPPED", "created\n"),
        ("STOPPED", "unchanged\n"),
        ("running", "changed\n  tidelog.state: STOPPED -> RUNNING\n"),
        ("PAUSED", "changed\n  tidelog.state: RUNNING -> PAUSED\n"),
    ] {
        fixture.write("copy.properties", format!("{SINK}tidelog.state={state}"));
        let printed = fixture.applied(&[]);
        assert!(printed.ends_with(&format!("connector copy: {expected}")), "{printed}");
        assert_eq!(fixture.state("copy"), state.to_uppercase());
    }
    fixture.write("copy.properties", SINK.replace("out.txt", "new.txt"));
    assert!(fixture.applied(&[]).ends_with("connector copy: changed\n  file: out.txt -> new.txt\n"));
    assert_eq!(fixture.state("copy"), "PAUSED");
}

#[test]
fn passwords_are_compared_but_never_printed() {
    check_passwords(&Fixture::start_with(DISTRIBUTED));
    let standalone = Fixture::start();
    check_passwords(&standalone);
    // Only a standalone worker remembers the value behind a reference.
    standalone.worker.write("secrets", "password=fourth");
    assert!(standalone.applied(&[]).contains("connection.password: changed (value hidden)"));
    assert_eq!(standalone.applied(&[]), "connector s: unchanged\n");
}

fn check_passwords(fixture: &Fixture) {
    let declare = |password: &str| {
        let config = json!({
            "connector.class": "ElasticsearchSinkConnector",
            "topics": "orders",
            "connection.url": format!("http://{}", fixture.worker.rest),
            "connection.username": "writer",
            "connection.password": password,
        });
        fixture.write("s.json", json!({"name": "s", "config": config, "initial_state": "STOPPED"}).to_string());
    };
    let (changed, unchanged) =
        ("connector s: changed\n  connection.password: changed (value hidden)\n", "connector s: unchanged\n");
    declare("first");
    assert!(fixture.applied(&["--dry-run"]).contains("+ connection.password=[hidden]\n"));
    fixture.applied(&[]);
    fixture.worker.write("secrets", "password=third");
    let reference = format!("${{file:{}:password}}", fixture.worker.path("secrets").display());
    for (password, expected) in [("first", unchanged), ("[hidden]", unchanged), ("second", changed)] {
        declare(password);
        assert_eq!(fixture.applied(&[]), expected, "{password}");
    }
    declare(&reference);
    assert!(fixture.applied(&[]).starts_with("connector s: changed\n"));
    assert_eq!(fixture.applied(&[]), unchanged);
}

/// Responds to one request on each connection, and returns the request lines.
fn serve(listener: TcpListener, responses: Vec<(u16, Value)>) -> std::thread::JoinHandle<Vec<String>> {
    let respond = move |(code, body): (u16, Value)| {
        let mut stream = BufReader::new(accept(&listener));
        let head: Vec<String> = stream.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("the body arrives");
        let (body, close) = (body.to_string(), "Connection: close");
        write!(stream.get_mut(), "HTTP/1.1 {code} \r\n{close}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            .expect("an open connection");
        head[0].trim_end_matches(" HTTP/1.1").to_owned()
    };
    std::thread::spawn(move || responses.into_iter().map(respond).collect())
}

#[test]
fn worker_that_lists_no_changes_is_compared_with_locally() {
    let mut fixture = Fixture::without_broker();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    fixture.url = format!("--url=http://{}", listener.local_addr().expect("an address"));
    let key = json!({"definition": {"name": "login", "type": "PASSWORD"}, "value": {"name": "login", "errors": []}});
    let read = |login: &str| {
        let current = json!({"name": "c", "connector.class": "C", "login": login});
        vec![(200, json!(["c"])), (200, json!({"configs": [key]})), (200, current)]
    };
    let rebalancing = (409, json!({"message": "Cannot complete request momentarily due to stale configuration"}));
    let responses = [read("one"), read("****"), vec![rebalancing, (200, json!({}))], read("one")];
    let worker = serve(listener, responses.concat());

    fixture.write("c.properties", "name=c\nconnector.class=C\nlogin=one");
    assert_eq!(fixture.applied(&[]), "connector c: unchanged\n");
    assert_eq!(fixture.applied(&[]), "connector c: changed\n  login: changed (value hidden)\n");
    fixture.write("c.properties", "name=c\nconnector.class=C\nlogin=[hidden]");
    fixture.assert_rejected(&["login is [hidden], which this worker would store"]);
    assert_eq!(worker.join().expect("the worker ran")[6..8], ["PUT /connectors/c/config"; 2]);
}
