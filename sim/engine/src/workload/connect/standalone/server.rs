//! A mock HTTP server for sink connectors.
//!
//! It accepts lines from requests that carry the secret, and Elasticsearch documents through `_bulk`. It permanently
//! rejects marked lines. It also injects faults: refused connections, throttling, lost responses and partly applied
//! bulk requests.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_rest::{HttpClient, Request, Response};

/// The credential that the HTTP sink must send.
pub(super) const SECRET: &str = "geheimnis";

/// Whether `text` leaks the secret.
pub(super) fn leaks_secret(text: &[u8]) -> bool {
    text.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
}

/// Whether the server permanently rejects this line.
pub(super) fn rejects(line: &[u8]) -> bool {
    line.contains(&b'!')
}

#[derive(Debug)]
pub(super) struct Server {
    /// Lines in order of arrival, or documents by the partition and offset in their ids.
    lines: BTreeMap<(u64, u64), Vec<u8>>,
    /// The share of requests, per thousand, that fail.
    pub(super) failure_rate: u64,
    /// Whether some items of the last bulk request still need a retry.
    pub(super) needs_retry: bool,
    rng: Rng,
}

impl Server {
    pub(super) fn new(failure_rate: u64, rng: Rng) -> Self {
        Self { lines: BTreeMap::new(), failure_rate, needs_retry: false, rng }
    }

    pub(super) fn line_count(&self) -> usize {
        self.lines.len()
    }

    /// Returns the stored lines as the content of a file.
    pub(super) fn text(&self) -> Vec<u8> {
        self.lines.values().flat_map(|line| [line.as_slice(), b"\n"]).collect::<Vec<_>>().concat()
    }

    fn handle(&mut self, request: &Request) -> Response {
        let body = request.body.strip_suffix(b"\n").unwrap_or(&request.body);
        let mut lines = body.split(|byte| *byte == b'\n');
        if !request.url.ends_with("/_bulk") {
            if !request.headers.iter().any(|(_, value)| value.expose() == SECRET.as_bytes()) {
                return response(401, Json::Null);
            }
            if lines.clone().any(rejects) {
                return response(400, Json::Null);
            }
            for line in lines {
                let nth = self.lines.last_key_value().map_or(0, |((_, last), _)| last + 1);
                self.lines.insert((0, nth), line.to_vec());
            }
            return response(200, Json::Null);
        }
        let (mut items, mut errors) = (Vec::new(), false);
        self.needs_retry = false;
        while let (Some(action), Some(document)) = (lines.next(), lines.next()) {
            let action: Json = serde_json::from_slice(action).expect("an action is JSON");
            let id = action["index"]["_id"].as_str().expect("the action has a document id");
            let mut position = id.rsplit('+').map(|number| number.parse::<u64>().ok());
            let (offset, partition) = (position.next().flatten(), position.next().flatten());
            let position = partition.zip(offset).expect("the document id contains a partition and an offset");
            if self.rng.per_mille(self.failure_rate / 10) {
                items.push(json!({ "index": { "status": 429, "error": { "type": "busy", "reason": "later" } } }));
                (errors, self.needs_retry) = (true, true);
                continue;
            }
            let document: Json = serde_json::from_slice(document).expect("a document is JSON");
            let line = document["line"].as_str().expect("the document has a line").to_owned();
            if rejects(line.as_bytes()) {
                items.push(json!({ "index": { "status": 400, "error": { "type": "document_parsing_exception" } } }));
                errors = true;
                continue;
            }
            self.lines.insert(position, line.into_bytes());
            items.push(json!({ "index": { "status": 201 } }));
        }
        response(200, json!({ "errors": errors, "items": items }))
    }
}

fn response(code: u16, body: Json) -> Response {
    Response { code, pause: None, body: body.to_string().into() }
}

impl HttpClient for Server {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        if !self.rng.per_mille(self.failure_rate) {
            return Ok(self.handle(request));
        }
        match self.rng.below(4) {
            0 => Err("connection refused".to_owned()),
            1 => Ok(response(503, Json::Null)),
            2 => Ok(Response {
                pause: Some(Duration::from_millis(self.rng.between(1, 3_000))),
                ..response(429, Json::Null)
            }),
            _ => {
                self.handle(request);
                Err("connection reset".to_owned())
            }
        }
    }
}
