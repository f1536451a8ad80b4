//! REST requests whose responses do not depend on the state of the connectors.
//!
//! Most are invalid changes. A worker that applied one in spite of its response would also stop copying lines.

use serde_json::Value as Json;
use tidelog_connect::RestResponse;
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject};
use tidelog_protocol::rng::Rng;

const FILE_SINK: &str = r#"{"name": "sink", "connector.class": "FileStreamSink", "file": "other", "topics": "other"}"#;
const PATCH_SINK: &str = "PATCH /connectors/sink/config";
const PATCH_SOURCE: &str = "PATCH /connectors/source/config";
const VALIDATE: &str = "PUT /connector-plugins/FileStreamSink/config/validate";

/// Each request with its body, the status of its response, and a text that the JSON of the response must have.
const PROBES: &[(&str, &str, u16, &str)] = &[
    ("GET /connectors?expand=status", "", 200, r#""type":"source""#),
    ("GET /connectors?expand=info", "", 200, r#""topics":"connect""#),
    ("GET /connectors/sink", "", 200, r#""type":"sink""#),
    ("GET /connectors/source/status", "", 200, r#""name":"source""#),
    ("GET /connectors/other/status", "", 404, "other"),
    ("GET /connectors/sink/tasks/9/status", "", 404, "sink-9"),
    ("POST /connectors/sink/tasks/9/restart", "", 404, "sink-9"),
    ("DELETE /connectors/other", "", 404, "other"),
    ("DELETE /connectors/sink/config", "", 405, ""),
    ("POST /connectors", r#"{"name":"sink","config":{"connector.class":"FileStreamSink","topics":"a"}}"#, 409, "sink"),
    ("POST /connectors", r#"{"name":"other","config":{"connector.class":"Other"}}"#, 400, "Other"),
    ("POST /connectors", "{", 400, ""),
    ("PUT /connectors/source/config", FILE_SINK, 400, "name"),
    (PATCH_SINK, r#"{"topics":null}"#, 400, "topics"),
    (PATCH_SINK, r#"{"topics.regex":"c.*"}"#, 400, "topics.regex"),
    (
        PATCH_SINK,
        r#"{"errors.tolerance":"all","errors.deadletterqueue.topic.name":"connect"}"#,
        400,
        "errors.deadletterqueue",
    ),
    (PATCH_SINK, r#"{"errors.tolerance":"some"}"#, 400, "errors.tolerance"),
    (PATCH_SINK, r#"{"value.converter":"Other"}"#, 400, "value.converter"),
    (PATCH_SOURCE, r#"{"tasks.max":0}"#, 400, "tasks.max"),
    (PATCH_SOURCE, r#"{"transforms":"other"}"#, 400, "other"),
    (PATCH_SOURCE, r#"{"topic.creation.default.partitions":0}"#, 400, "partitions"),
    ("PATCH /connectors/source/offsets", r#"{"offsets":[{"partition":1,"offset":null}]}"#, 400, "partition"),
    ("PATCH /connectors/sink/offsets", r#"{"offsets":[{"partition":{"kafka_topic":"a"}}]}"#, 400, "kafka_partition"),
    ("GET /connector-plugins?connectorsOnly=false", "", 200, "HoistField$Value"),
    ("GET /connector-plugins/FileStreamSource/config", "", 200, r#""name":"topic""#),
    ("GET /connector-plugins/Other/config", "", 404, "Other"),
    (VALIDATE, FILE_SINK, 200, r#""error_count":0"#),
    (VALIDATE, r#"{"name":"a","connector.class":"FileStreamSink","topics":"a","tasks.max":0}"#, 200, r#"count":1"#),
];

/// Returns the id, the method, the target and the body of a request. No other request has such a high id.
pub(super) fn draw(rng: &mut Rng) -> (u64, &'static str, &'static str, &'static str) {
    let index = rng.below(PROBES.len() as u64);
    let (request, body, ..) = PROBES[index as usize];
    let (method, target) = request.split_once(' ').expect("a request has a method and a target");
    (u64::MAX - index, method, target, body)
}

/// Checks a response, if its request was a probe.
pub(super) fn check(id: u64, response: &RestResponse, now: Stamp) -> Option<DetailedViolation> {
    let (request, body, status, text) = PROBES.get(usize::try_from(u64::MAX - id).ok()?)?;
    let found = response.body.as_ref().map(Json::to_string).unwrap_or_default();
    if response.code == *status && found.contains(text) {
        return None;
    }
    let sentence = format!("The standalone worker sent a wrong response to {request}.");
    let details =
        Details::new(format!("status {status} with {text}"), format!("status {} with {found:.300}", response.code));
    let fact = now.fact(format!("The worker responds to {request} {body}"));
    Some(DetailedViolation::new("worker-failed", sentence, details.about([Subject::Connect]).fact(fact)))
}
