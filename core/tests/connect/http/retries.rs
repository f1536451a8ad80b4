//! When and where failed requests are sent again.

use super::*;

#[test]
fn backoff_doubles_until_the_retries_are_used_up() {
    let busy = || reply(503, "busy");
    let sink = Sink::new(&[HTTP]).put(strings(1), vec![busy(), Err("refused".to_owned()), ok()]);
    assert_eq!(sink.pauses, [100, 200].map(Duration::from_millis));
    assert!(sink.refused().is_empty());
    let sink = Sink::new(&[HTTP]).put(strings(1), vec![busy(), busy(), busy()]);
    assert_eq!(sink.failure(), (Class::Retriable, "the server returned 503: busy"));
}

#[test]
fn retry_after_is_observed_despite_messages_and_without_retries() {
    for retries in ["max.retries=0", "max.retries=1"] {
        let mut sink = Sink::new(&[HTTP, retries]);
        let throttled = Response { code: 429, pause: Some(Duration::from_secs(90)), body: Default::default() };
        sink.server.replies.extend([Ok(throttled), ok()]);
        sink.run(vec![ToConnector::Put { id: 1, records: strings(1) }]);
        let (mut next, mut waited) = (sink.run(vec![ToConnector::Flush]), 0);
        while let Next::Look(pause) = next {
            assert_eq!(sink.server.requests.len(), 1);
            waited += pause.as_micros();
            next = sink.run(Vec::new());
        }
        assert_eq!(waited, 90_000_000, "{retries}");
    }
}

#[test]
fn listed_status_is_retried_before_the_record_is_blamed() {
    let sink = Sink::new(&[HTTP, "retry.on.status.codes=404,409-"]).put(strings(1), vec![reply(409, ""); 3]);
    assert_eq!(sink.refused_offsets(), [0]);
}

const NODES: &str = "ElasticsearchSink\nconnection.url=http://a:9200,b:9200/,http://c/es?v=1,d\nmax.retries=0";

#[test]
fn every_address_is_tried_before_a_failure_counts() {
    let failures = || vec![Err("refused".to_owned()), reply(503, "starting"), reply(404, "")];
    let sink = Sink::new(&[NODES]).put(documents(2), [failures(), vec![bulk(&[created()]); 2]].concat());
    let urls = ["a:9200/_bulk", "b:9200/_bulk", "c/es/_bulk?v=1", "d/_bulk", "d/_bulk"];
    assert_eq!(sink.targets(), urls.map(|url| format!("POST http://{url}")));
    assert!(sink.pauses.is_empty() && sink.refused().is_empty());
    let sink = Sink::new(&[NODES]).put(documents(1), [failures(), vec![reply(401, "")]].concat());
    let (class, why) = sink.failure();
    assert!(class == Class::Retriable && why.contains("starting") && why.contains("401"), "{why}");
}

#[test]
fn blocked_or_closed_index_is_waited_for() {
    for (status, kind) in [(403, "cluster_block_exception"), (400, "index_closed_exception"), (429, "rejected")] {
        let error = error(status, kind, "not now");
        for reply in [reply(status, &error), bulk(&[error])] {
            let sink = Sink::new(&[INDEX, TOLERANT, "max.retries=0"]).put(documents(1), vec![reply]);
            assert_eq!(sink.failure().0, Class::Retriable, "{kind}");
        }
    }
}

#[test]
fn only_unresolved_documents_are_sent_until_they_succeed() {
    let first = || bulk(&[created(), error(429, "rejected", ""), created()]);
    let replies = vec![first(), bulk(&[created()]), bulk(&[created()])];
    let sink = Sink::new(&[INDEX, "batch.size=3"]).put(documents(4), replies);
    assert_eq!([1, 2].map(|nth| sink.lines(nth).split_off(1)), [[json!({ "n": 1 })], [json!({ "n": 3 })]]);
    // Without versions, the later records must be applied again.
    let second = || bulk(&[created(), created()]);
    let sink = Sink::new(&[INDEX, "write.method=upsert"]).put(documents(3), vec![first(), second()]);
    assert_eq!(sink.lines(1).len(), 4);
    let records = [documents(2), vec![record(2, text("1"), Value::Null)]].concat();
    let sink = Sink::new(&[INDEX, "behavior.on.null.values=delete"]).put(records, vec![first(), second()]);
    assert_eq!(sink.lines(1).len(), 3);
}
