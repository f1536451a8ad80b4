//! The HTTP and Elasticsearch sinks, against a server with scripted responses.

mod elasticsearch;
mod plain;
mod retries;
mod settings;

use std::collections::VecDeque;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tidelog_connect::builtin::{Builtin, Connector, ConnectorIo, File, Next};
use tidelog_connect::{ConnectorConfig, Settings};
use tidelog_protocol::time::Duration;
use tidelog_providers::Providers;
use tidelog_rest::{HttpClient, Request, Response};
use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector, TopicPartition};
use tidelog_spi::data::{Datum, Text, Value};

const HTTP: &str = "HttpSink\nhttp.url=http://host/take\nmax.retries=2\nretry.backoff.ms=100";
const INDEX: &str = "ElasticsearchSink\nconnection.url=http://host:9200";
const TOLERANT: &str = "errors.tolerance=all";

type Reply = Result<Response, String>;

#[derive(Default)]
struct Server {
    replies: VecDeque<Reply>,
    requests: Vec<Request>,
}

impl HttpClient for Server {
    fn ask(&mut self, request: &Request) -> Reply {
        self.requests.push(request.clone());
        self.replies.pop_front().unwrap_or_else(|| panic!("unexpected request: {request:?}"))
    }
}

impl ConnectorIo for Server {
    fn file(&mut self) -> &mut dyn File {
        panic!("an HTTP sink has no file")
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        self
    }
}

/// Parses the class name and the settings that follow it. Also returns the warnings.
fn configure(settings: &str) -> Result<(Builtin, Vec<String>), String> {
    let settings = Settings::read(&format!("name=s\ntopics=Orders\nconnector.class={settings}"))?;
    ConnectorConfig::read(&settings, &Providers::default()).map(|(config, warnings)| (config.builtin, warnings))
}

/// A running sink and all that it has done.
struct Sink {
    connector: Connector,
    server: Server,
    output: Vec<FromConnector>,
    pauses: Vec<Duration>,
}

impl Sink {
    fn new(settings: &[&str]) -> Self {
        let connector = configure(&settings.join("\n")).expect("valid settings").0.start();
        Self { connector, server: Server::default(), output: Vec::new(), pauses: Vec::new() }
    }

    /// Sends messages, and steps the sink until it waits.
    fn run(&mut self, mut messages: Vec<ToConnector>) -> Next {
        loop {
            match self.connector.step(&mut self.server, std::mem::take(&mut messages), &mut self.output) {
                Next::Work => {}
                next => return next,
            }
        }
    }

    /// Delivers records and lets all pauses pass. The sink must use up the replies.
    fn put(mut self, records: Vec<SinkRecord>, replies: Vec<Reply>) -> Self {
        self.server.replies.extend(replies);
        let mut next = self.run(vec![ToConnector::Put { id: 1, records }]);
        while let Next::Look(pause) = next {
            self.pauses.push(pause);
            next = self.run(Vec::new());
        }
        assert!(self.server.replies.is_empty(), "too few requests: {:?} {:?}", self.server.requests, self.output);
        self
    }

    fn refused(&self) -> &[Refused] {
        match self.output.iter().rfind(|message| !matches!(message, FromConnector::Note(_))) {
            Some(FromConnector::Accepted { refused, .. }) => refused,
            _ => panic!("the records were not accepted: {:?}", self.output),
        }
    }

    fn refused_offsets(&self) -> Vec<i64> {
        self.refused().iter().map(|refused| refused.offset).collect()
    }

    fn failure(&self) -> (Class, &str) {
        let Some(FromConnector::Failed { class, why }) = self.output.last() else { panic!("{:?}", self.output) };
        (*class, why)
    }

    fn notes(&self) -> Vec<&String> {
        self.output.iter().filter_map(|it| if let FromConnector::Note(note) = it { Some(note) } else { None }).collect()
    }

    fn bodies(&self) -> Vec<&str> {
        self.server.requests.iter().map(|request| str::from_utf8(&request.body).expect("text")).collect()
    }

    /// Returns the method and the URL of each request.
    fn targets(&self) -> Vec<String> {
        self.server.requests.iter().map(|request| format!("{} {}", request.method, request.url)).collect()
    }

    /// Returns the lines of request `nth`.
    fn lines(&self, nth: usize) -> Vec<Json> {
        self.bodies()[nth].lines().map(|line| serde_json::from_str(line).expect("each line is JSON")).collect()
    }
}

fn record(offset: i64, key: Value, value: Value) -> SinkRecord {
    let datum = |value| Datum { schema: None, value };
    let place = TopicPartition { topic: Arc::from("Orders"), partition: 3 };
    let topic = Arc::clone(&place.topic);
    SinkRecord { place, offset, topic, timestamp: 77, key: datum(key), value: datum(value), headers: Vec::new() }
}

fn text(text: &str) -> Value {
    Value::String(Text::from(text))
}

/// Returns records whose values are their offsets as strings.
fn strings(count: i64) -> Vec<SinkRecord> {
    (0..count).map(|offset| record(offset, Value::Null, text(&offset.to_string()))).collect()
}

/// Returns a record with the value `{"n": offset}`.
fn document(offset: i64, key: &str) -> SinkRecord {
    record(offset, text(key), Value::Map(vec![(text("n"), Value::Int64(offset))]))
}

/// Returns documents with distinct keys.
fn documents(count: i64) -> Vec<SinkRecord> {
    (0..count).map(|offset| document(offset, &offset.to_string())).collect()
}

fn reply(code: u16, body: impl ToString) -> Reply {
    Ok(Response { code, pause: None, body: body.to_string().into() })
}

fn ok() -> Reply {
    reply(200, "{}")
}

fn created() -> Json {
    json!({ "status": 201 })
}

/// Returns a bulk item, or the body of a response, with an error.
fn error(status: u16, kind: &str, reason: &str) -> Json {
    json!({ "status": status, "error": { "type": kind, "reason": reason } })
}

fn bulk(items: &[Json]) -> Reply {
    let errors = items.iter().any(|item| item.get("error").is_some());
    reply(
        200,
        json!({ "errors": errors, "items": items.iter().map(|item| json!({ "index": item })).collect::<Json>() }),
    )
}
