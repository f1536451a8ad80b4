//! Sinks that send records over HTTP, each told what a server answers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_core::connect::builtin::{Builtin, Connector, ConnectorIo, File, HttpClient, Next, Request, Response};
use tidelog_core::connect::{ConnectorConfig, Providers, Settings};
use tidelog_core::time::Duration;
use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector, TopicPartition};
use tidelog_spi::data::{Datum, Field, Kind, Schema, Text, Value};

/// Gives the answers it was told, one after the other, and remembers what it was asked.
#[derive(Default)]
struct Server {
    answers: VecDeque<Result<(u16, String), String>>,
    asked: Vec<Request>,
}

impl HttpClient for Server {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        self.asked.push(request.clone());
        let (code, body) = self.answers.pop_front().expect("it is asked no more than that")?;
        Ok(Response { code, pause: None, body: Bytes::from(body) })
    }
}

impl ConnectorIo for Server {
    fn file(&mut self) -> &mut dyn File {
        panic!("it has no file")
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        self
    }
}

fn configured(settings: &str) -> Result<Builtin, String> {
    let settings = format!("name=s\ntopics=Orders\nconnector.class={settings}");
    Ok(ConnectorConfig::read(&Settings::read(&settings)?, &Providers::default())?.0.builtin)
}

fn record(offset: i64, key: Value, value: Value) -> SinkRecord {
    let datum = |value| Datum { schema: None, value };
    let place = TopicPartition { topic: Arc::from("Orders"), partition: 3 };
    let topic = Arc::clone(&place.topic);
    SinkRecord { place, offset, topic, timestamp: 0, key: datum(key), value: datum(value), headers: Vec::new() }
}

fn text(text: &str) -> Value {
    Value::String(Text::from(text))
}

/// What a sink says to a put of these records, with these answers; the server remembers what it was asked.
fn put(
    settings: &str,
    records: Vec<SinkRecord>,
    answers: Vec<Result<(u16, String), String>>,
) -> (Vec<FromConnector>, Vec<Request>, Vec<Duration>) {
    let mut connector: Connector = configured(settings).expect("a sink").start();
    let mut server = Server { answers: answers.into(), asked: Vec::new() };
    let (mut said, mut pauses) = (Vec::new(), Vec::new());
    let mut told = vec![ToConnector::Open { offsets: Vec::new() }, ToConnector::Put { id: 1, records }];
    loop {
        match connector.step(&mut server, std::mem::take(&mut told), &mut said) {
            Next::Work => {}
            Next::Look(pause) => pauses.push(pause),
            Next::Listen | Next::End => break,
        }
    }
    assert_eq!(said.remove(0), FromConnector::Opened);
    assert!(server.answers.is_empty(), "it did not ask for everything: {:?}", server.asked);
    (said, server.asked, pauses)
}

fn accepted(refused: &[i64]) -> impl Fn(&[FromConnector]) -> bool {
    move |said| matches!(said, [FromConnector::Accepted { id: 1, refused: them }] if them.iter().map(|it| it.offset).eq(refused.iter().copied()))
}

fn bodies(asked: &[Request]) -> Vec<String> {
    asked.iter().map(|request| String::from_utf8(request.body.to_vec()).expect("text")).collect()
}

fn ok() -> Result<(u16, String), String> {
    Ok((200, String::new()))
}

const HTTP: &str = "HttpSink\nhttp.url=http://host/take\nmax.retries=2\nretry.backoff.ms=100";

#[test]
fn records_are_sent_one_by_one_or_together() {
    let records =
        || vec![record(0, Value::Null, text("a")), record(1, Value::Null, Value::Array(vec![Value::Int32(1)]))];
    let (said, asked, _) = put(HTTP, records(), vec![ok(), ok()]);
    assert!(accepted(&[])(&said), "{said:?}");
    assert_eq!(bodies(&asked), ["a", "[1]"]);
    let batches = format!("{HTTP}\nbatching.enabled=true\nbatch.prefix=[\nbatch.separator=,\nbatch.suffix=]");
    let (said, asked, _) = put(&batches, records(), vec![ok()]);
    assert!(accepted(&[])(&said), "{said:?}");
    assert_eq!(bodies(&asked), ["[a,[1]]"]);
}

#[test]
fn a_server_that_is_away_is_asked_again_later_and_later() {
    let records = vec![record(0, Value::Null, text("a"))];
    let busy = || Ok((503, "busy".to_owned()));
    let (said, asked, pauses) = put(HTTP, records.clone(), vec![busy(), Err("no".to_owned()), ok()]);
    assert!(accepted(&[])(&said), "{said:?}");
    assert_eq!((asked.len(), pauses), (3, vec![Duration::from_millis(100), Duration::from_millis(200)]));
    let (said, ..) = put(HTTP, records, vec![busy(), busy(), busy()]);
    assert!(
        matches!(&said[..], [FromConnector::Failed { class: Class::Retriable, why }] if why.contains("busy")),
        "{said:?}"
    );
}

#[test]
fn of_a_batch_that_is_refused_only_the_reason_is_left_out() {
    let records: Vec<_> = (0..4).map(|nth| record(nth, Value::Null, text(&nth.to_string()))).collect();
    let no = || Ok((400, "not this one".to_owned()));
    let batches = format!("{HTTP}\nbatching.enabled=true");
    let (said, asked, _) = put(&batches, records, vec![no(), ok(), no(), no(), ok()]);
    assert_eq!(bodies(&asked), ["0\n1\n2\n3\n", "0\n1\n", "2\n3\n", "2\n", "3\n"]);
    assert!(accepted(&[2])(&said), "{said:?}");
}

#[test]
fn what_a_server_repeats_of_the_credentials_is_in_no_sentence() {
    let hush = format!("{HTTP}\nhttp.authorization.type=static\nhttp.headers.authorization=Bearer HUSH");
    for (code, says) in [(400, "you sent HUSH"), (401, "Authorization: Bearer HUSH is old")] {
        let records = vec![record(0, Value::Null, text("a"))];
        let (said, ..) = put(&hush, records, vec![Ok((code, says.to_owned()))]);
        let said = format!("{said:?}");
        assert!(said.contains("[hidden]") && !said.contains("HUSH"), "{said}");
    }
}

#[test]
fn a_server_that_wants_something_else_is_not_asked_again() {
    for code in [301, 401, 404] {
        let (said, ..) = put(HTTP, vec![record(0, Value::Null, text("a"))], vec![Ok((code, String::new()))]);
        assert!(matches!(&said[..], [FromConnector::Failed { class: Class::Config, .. }]), "{said:?}");
    }
}

const INDEX: &str = "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector\nconnection.url=http://host:9200";

fn bulk(items: &[(&str, u16)]) -> Result<(u16, String), String> {
    let item = |(action, status): &(&str, u16)| {
        let error = json!({ "type": "document_parsing_exception", "reason": "why" });
        BTreeMap::from([(
            (*action).to_owned(),
            json!({ "status": status, "error": (*status >= 300).then_some(error) }),
        )])
    };
    let errors = items.iter().any(|(_, status)| *status >= 300);
    Ok((200, json!({ "took": 1, "errors": errors, "items": items.iter().map(item).collect::<Vec<_>>() }).to_string()))
}

fn lines(asked: &Request) -> Vec<Json> {
    let body = asked.body.strip_suffix(b"\n").expect("it ends with a new line");
    body.split(|byte| *byte == b'\n').map(|line| serde_json::from_slice(line).expect("each line is JSON")).collect()
}

#[test]
fn each_record_is_a_document_or_each_key_is() {
    let document = || Value::Map(vec![(text("n"), Value::Int64(1))]);
    let keyless = format!("{INDEX}\nkey.ignore=true\nschema.ignore=true\ntype.name=_doc");
    let (said, asked, _) = put(&keyless, vec![record(7, Value::Null, document())], vec![bulk(&[("index", 201)])]);
    assert!(accepted(&[])(&said), "{said:?}");
    assert_eq!(asked[0].url, "http://host:9200/_bulk");
    assert_eq!(lines(&asked[0]), [json!({ "index": { "_index": "orders", "_id": "Orders+3+7" } }), json!({ "n": 1 })]);
    let deletes = format!("{INDEX}\nbehavior.on.null.values=delete");
    let records = vec![record(7, text("k"), document()), record(8, Value::Int32(5), Value::Null)];
    let (said, asked, _) = put(&deletes, records, vec![bulk(&[("index", 409), ("delete", 404)])]);
    assert!(accepted(&[])(&said), "a later version is as good: {said:?}");
    let about = |id: &str, version: i64| json!({ "_index": "orders", "_id": id, "version": version, "version_type": "external" });
    let expected = [json!({ "index": about("k", 7) }), json!({ "n": 1 }), json!({ "delete": about("5", 8) })];
    assert_eq!(lines(&asked[0]), expected);
}

#[test]
fn documents_that_have_to_wait_are_sent_again_alone_unless_the_order_matters() {
    let records: Vec<_> = (0..4).map(|nth| record(nth, text(&nth.to_string()), Value::Map(Vec::new()))).collect();
    let first = |method| bulk(&[(method, 201), (method, 400), (method, 429), (method, 400)]);
    let (said, asked, pauses) = put(INDEX, records.clone(), vec![first("index"), bulk(&[("index", 201)])]);
    assert_eq!((lines(&asked[1]).len(), pauses), (2, vec![Duration::from_millis(100)]));
    assert!(accepted(&[1, 3])(&said), "{said:?}");
    let upserts = format!("{INDEX}\nwrite.method=upsert");
    let second = bulk(&[("update", 201), ("update", 400)]);
    let (again, asked, _) = put(&upserts, records.clone(), vec![first("update"), second]);
    assert_eq!(lines(&asked[1]).len(), 4);
    assert!(accepted(&[1, 3])(&again), "{again:?}");
    // What was deleted longer ago has no version any more.
    let deletes = format!("{INDEX}\nbehavior.on.null.values=delete");
    let records = vec![records[0].clone(), record(1, text("0"), Value::Null)];
    let second = bulk(&[("index", 201), ("delete", 200)]);
    let (_, asked, _) = put(&deletes, records, vec![bulk(&[("index", 429), ("delete", 200)]), second]);
    assert_eq!(lines(&asked[1]).len(), 3);
    let [FromConnector::Accepted { refused, .. }] = &said[..] else { panic!("{said:?}") };
    let place = TopicPartition { topic: Arc::from("Orders"), partition: 3 };
    assert_eq!(
        refused[0],
        Refused { place, offset: 1, why: "the cluster returned 400: document_parsing_exception why".to_owned() }
    );
}

#[test]
fn an_index_that_takes_nothing_is_no_fault_of_a_document() {
    let error = json!({ "type": "validation_exception", "reason": "this cluster has too many shards open" });
    let said = json!({ "errors": true, "items": [{ "index": { "status": 400, "error": error } }] });
    let ignores = format!("{INDEX}\nbehavior.on.malformed.documents=ignore");
    let record = record(0, text("k"), Value::Map(Vec::new()));
    let (said, ..) = put(&ignores, vec![record], vec![Ok((200, said.to_string()))]);
    assert!(matches!(&said[..], [FromConnector::Failed { class: Class::Config, .. }]), "{said:?}");
}

#[test]
fn another_node_is_asked_for_less_once_one_does_not_answer() {
    let nodes = INDEX.replace("http://host:9200", "http://a:9200,b:9200/");
    let records: Vec<_> = (0..4).map(|nth| record(nth, text(&nth.to_string()), Value::Map(Vec::new()))).collect();
    let two = || bulk(&[("index", 201), ("index", 201)]);
    let (said, asked, _) = put(&nodes, records, vec![Err("it took too long".to_owned()), two(), two()]);
    assert!(accepted(&[])(&said), "{said:?}");
    assert_eq!(
        asked.iter().map(|asked| &*asked.url).collect::<Vec<_>>()[..2],
        ["http://a:9200/_bulk", "http://b:9200/_bulk"]
    );
}

#[test]
fn a_decimal_is_a_number_of_a_document() {
    let decimal = Schema { name: Some("org.apache.kafka.connect.data.Decimal".to_owned()), ..Schema::new(Kind::Bytes) };
    let decimal = Schema { parameters: vec![("scale".to_owned(), "2".to_owned())], ..decimal };
    let field = Field { name: "amount".to_owned(), schema: Arc::new(decimal) };
    let schema = Arc::new(Schema::new(Kind::Struct(vec![field])));
    let value = Value::Struct(Arc::clone(&schema), vec![Value::Bytes(Bytes::from_static(&[1, 44]))]);
    let mut record = record(0, text("k"), value);
    record.value.schema = Some(schema);
    let (_, asked, _) = put(INDEX, vec![record], vec![bulk(&[("index", 201)])]);
    assert_eq!(lines(&asked[0])[1], json!({ "amount": 3.0 }));
}

#[test]
fn what_makes_no_document_is_refused_before_anybody_is_asked() {
    let records = vec![record(0, Value::Null, Value::Map(Vec::new())), record(1, text("k"), Value::Null)];
    let (said, asked, _) = put(INDEX, records, Vec::new());
    assert!(accepted(&[0, 1])(&said) && asked.is_empty(), "{said:?}");
}

#[test]
fn bad_settings_are_told_with_their_cure() {
    for (settings, told) in [
        ("HttpSink", "http.url"),
        ("HttpSink\nhttp.url=host:80", "http://"),
        ("HttpSink\nhttp.url=http://u:p@host", "password"),
        ("HttpSink\nhttp.url=http://host\nhttp.headers.authorization=${file:a:b}", "add config.providers=file"),
        ("HttpSink\nhttp.url=http://host\nhttp.authorization.type=oauth2", "none or static"),
        ("HttpSink\nhttp.url=http://host\nhttp.headers.additional=x", "colon"),
        ("ElasticsearchSink", "connection.url"),
        ("ElasticsearchSink\nconnection.url=http://host\nbehavior.on.null.values=explode", "ignore"),
        ("ElasticsearchSink\nconnection.url=http://host\ndata.stream.type=logs", "data.stream.type"),
    ] {
        let why = configured(settings).expect_err(settings);
        assert!(why.contains(told), "{settings:?}: {why}");
    }
    let hidden =
        configured(&format!("{INDEX}\nconnection.username=u\nconnection.password=geheim")).expect("it is fine");
    assert!(!format!("{hidden:?}").contains("dTpnZWhlaW0"), "secrets stand in no log: {hidden:?}");
}
