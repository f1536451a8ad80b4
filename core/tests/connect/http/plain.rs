//! The requests of the HTTP sink, and which of its errors are blamed on a record.

use super::*;

const BATCHES: &str = "batching.enabled=true";

#[test]
fn records_are_sent_singly_or_in_batches() {
    let records =
        || vec![record(0, Value::Null, text("a")), record(1, Value::Null, Value::Array(vec![Value::Int32(1)]))];
    assert_eq!(Sink::new(&[HTTP]).put(records(), vec![ok(), ok()]).bodies(), ["a", "[1]"]);
    let array = "batch.prefix=[\nbatch.separator=,\nbatch.suffix=]";
    assert_eq!(Sink::new(&[HTTP, BATCHES, array]).put(records(), vec![ok()]).bodies(), ["[a,[1]]"]);
}

#[test]
fn whitespace_in_delimiters_is_kept() {
    let delimiters = "batch.prefix=\\t\nbatch.separator=, \nbatch.suffix=\\r\\n";
    assert_eq!(Sink::new(&[HTTP, BATCHES, delimiters]).put(strings(2), vec![ok()]).bodies(), ["\t0, 1\r\n"]);
}

#[test]
fn confluent_settings_shape_the_request() {
    let settings = "io.confluent.connect.http.HttpSinkConnector\nhttp.api.url=http://host/a\nrequest.method=put\n\
        headers=A:1,2|B:3\nauth.type=BASIC\nconnection.user=u\nconnection.password=p\nbatch.max.size=2";
    let records = || [strings(2), vec![record(2, Value::Null, Value::Null)]].concat();
    let sink = Sink::new(&[settings]).put(records(), vec![ok()]);
    assert_eq!((sink.targets(), sink.bodies()), (vec!["PUT http://host/a".to_owned()], vec!["0,1"]));
    let headers = sink.server.requests[0]
        .headers
        .iter()
        .map(|(name, value)| (name.as_str(), str::from_utf8(value.expose()).unwrap()));
    assert_eq!(headers.collect::<Vec<_>>(), [("Authorization", "Basic dTpw"), ("A", "1,2"), ("B", "3")]);
    assert!(sink.refused().is_empty());
    assert_eq!(
        Sink::new(&[settings, "request.body.format=json"]).put(records(), vec![ok()]).bodies(),
        [r#"["0","1"]"#]
    );
}

#[test]
fn rejected_batch_is_halved_until_the_bad_record_is_alone() {
    let no = || reply(400, "not this one");
    let sink = Sink::new(&[HTTP, BATCHES, TOLERANT]).put(strings(4), vec![no(), ok(), no(), no(), ok()]);
    assert_eq!(sink.bodies(), ["0\n1\n2\n3\n", "0\n1\n", "2\n3\n", "2\n", "3\n"]);
    assert_eq!(sink.refused_offsets(), [2]);
}

#[test]
fn no_record_passes_a_bad_one_of_its_partition_without_tolerance() {
    let mut records = strings(4);
    records[3].place.partition = 4;
    let sink = Sink::new(&[HTTP]).put(records.clone(), vec![ok(), reply(400, ""), ok()]);
    assert_eq!((sink.bodies(), sink.refused_offsets()), (vec!["0", "1", "3"], vec![1]));
    records[1].value.value = Value::Null;
    let sink = Sink::new(&[HTTP, BATCHES]).put(records, vec![ok(), ok()]);
    assert_eq!((sink.bodies(), sink.refused_offsets()), (vec!["0\n", "3\n"], vec![1]));
}

#[test]
fn fault_of_the_url_or_the_headers_skips_no_record() {
    let wrong_port = (400, "The plain HTTP request was sent to HTTPS port");
    for (code, body) in [301, 401, 402, 404, 406, 410, 415, 431].map(|code| (code, "")).into_iter().chain([wrong_port])
    {
        let sink = Sink::new(&[HTTP, TOLERANT, "behavior.on.error=ignore"]).put(strings(1), vec![reply(code, body)]);
        assert_eq!(sink.failure().0, Class::Config, "{code}");
    }
}

#[test]
fn errors_hide_the_credentials_and_the_tokens_of_the_url() {
    let settings = "HttpSink\nhttp.url=http://host/hook/path-token?key=query%2Btoken\nhttp.authorization.type=static\n\
        http.headers.authorization=Bearer header-token";
    for code in [400, 401] {
        let echo = reply(code, "header-token\nfor /hook/path-token?key=query%2Btoken with query+token");
        let sink = Sink::new(&[settings]).put(strings(1), vec![echo]);
        let shown = format!("{:?} {:?}", sink.output, sink.connector);
        assert!(shown.contains("[hidden] for /hook/[hidden]") && !shown.contains("token"), "{shown}");
    }
}
