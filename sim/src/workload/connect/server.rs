//! A server that a sink writes to: it takes lines of those who know a secret, or documents by `_bulk`, but for some that it refuses. It answers late, refuses for a while, forgets to answer what it did, and does
//! a part of what it is asked.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_core::connect::builtin::{HttpClient, Request, Response, Secret};
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;

/// Who writes lines has to know this.
pub(super) const SECRET: &str = "geheimnis";

/// Whether somebody who reads this learns the secret.
pub(super) fn tells(text: &[u8]) -> bool {
    text.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
}

/// Whether it takes a line.
pub(super) fn refuses(line: &[u8]) -> bool {
    line.contains(&b'!')
}

/// See the module.
#[derive(Debug)]
pub(super) struct Server {
    /// Lines in the order in which they came; documents by the partitions and offsets in their names.
    lines: BTreeMap<(u64, u64), Vec<u8>>,
    /// So many requests in a thousand go wrong.
    pub(super) moods: u64,
    /// Of the last request it did only a part.
    pub(super) owes: bool,
    rng: Rng,
}

impl Server {
    pub(super) fn new(moods: u64, rng: Rng) -> Self {
        Self { lines: BTreeMap::new(), moods, owes: false, rng }
    }

    /// What it has, as the lines of a file.
    pub(super) fn text(&self) -> Vec<u8> {
        self.lines.values().flat_map(|line| [line.as_slice(), b"\n"]).collect::<Vec<_>>().concat()
    }

    fn take(&mut self, request: &Request) -> Response {
        let body = request.body.strip_suffix(b"\n").unwrap_or(&request.body);
        let mut lines = body.split(|byte| *byte == b'\n');
        if !request.url.ends_with("/_bulk") {
            if !request.headers.iter().any(|(_, Secret(value))| value == SECRET) {
                return answer(401, Json::Null);
            }
            if lines.clone().any(refuses) {
                return answer(400, Json::Null);
            }
            for line in lines {
                let nth = self.lines.last_key_value().map_or(0, |((_, last), _)| last + 1);
                self.lines.insert((0, nth), line.to_vec());
            }
            return answer(200, Json::Null);
        }
        let (mut items, mut errors) = (Vec::new(), false);
        self.owes = false;
        while let (Some(action), Some(document)) = (lines.next(), lines.next()) {
            let action: Json = serde_json::from_slice(action).expect("an action is JSON");
            let id = action["index"]["_id"].as_str().expect("it names the document");
            let mut place = id.rsplit('+').map(|number| number.parse::<u64>().ok());
            let (offset, partition) = (place.next().flatten(), place.next().flatten());
            let place = partition.zip(offset).expect("a partition and an offset are in the name");
            if self.rng.per_mille(self.moods / 10) {
                items.push(json!({ "index": { "status": 429, "error": { "type": "busy", "reason": "later" } } }));
                (errors, self.owes) = (true, true);
                continue;
            }
            let line: String = serde_json::from_slice(document).expect("a document is JSON");
            if refuses(line.as_bytes()) {
                items.push(json!({ "index": { "status": 400, "error": { "type": "document_parsing_exception" } } }));
                errors = true;
                continue;
            }
            self.lines.insert(place, line.into_bytes());
            items.push(json!({ "index": { "status": 201 } }));
        }
        answer(200, json!({ "errors": errors, "items": items }))
    }
}

fn answer(code: u16, body: Json) -> Response {
    Response { code, pause: None, body: body.to_string().into() }
}

impl HttpClient for Server {
    fn ask(&mut self, request: &Request) -> Result<Response, String> {
        if !self.rng.per_mille(self.moods) {
            return Ok(self.take(request));
        }
        match self.rng.below(4) {
            0 => Err("nobody listens".to_owned()),
            1 => Ok(answer(503, Json::Null)),
            2 => Ok(Response {
                pause: Some(Duration::from_millis(self.rng.between(1, 3_000))),
                ..answer(429, Json::Null)
            }),
            _ => {
                self.take(request);
                Err("the connection broke".to_owned())
            }
        }
    }
}
