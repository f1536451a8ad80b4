//! An application that consumes through a proxy. It sends one request at a time, and creates another instance whenever
//! it has lost or deleted its own.

use serde_json::{Value as Json, json};
use tidelog_protocol::rng::Rng;

use super::server::{Request, USERS};
use super::{PROXIES, TOPIC};

/// The share of the fetches, per thousand, after which the application deletes its instance.
const DELETIONS_PER_MILLE: u64 = 30;

#[derive(Debug)]
enum Stage {
    Create,
    Subscribe,
    Fetch,
    /// With the body of the request. Without one, the proxy commits all that it has returned.
    Commit(Json),
    Delete,
    Finished,
}

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) user: usize,
    format: &'static str,
    rng: Rng,
    stage: Stage,
    server: usize,
    instance: u64,
    commits_automatically: bool,
    /// When it sends its next request, unless it waits for a response.
    pub(super) next_at: Option<u64>,
}

impl Consumer {
    pub(super) fn new(user: usize, format: &'static str, rng: Rng) -> Self {
        let stage = Stage::Create;
        let mut consumer =
            Self { user, format, rng, stage, server: 0, instance: 0, commits_automatically: true, next_at: Some(0) };
        consumer.restart();
        consumer
    }

    /// Forgets the instance.
    pub(super) fn restart(&mut self) {
        self.stage = Stage::Create;
        self.server = self.rng.below(PROXIES as u64) as usize;
        self.instance = self.rng.below(1 << 32);
        self.commits_automatically = self.rng.per_mille(600);
    }

    pub(super) fn is_fetching(&self) -> bool {
        matches!(self.stage, Stage::Fetch)
    }

    pub(super) fn is_finished(&self) -> bool {
        matches!(self.stage, Stage::Finished)
    }

    /// Returns a request to the instance. The group has the name of the user.
    pub(super) fn instance_request(&self, method: &'static str, path: &str, body: Json) -> Request {
        let target = format!("/consumers/{}/instances/{:x}{path}", USERS[self.user], self.instance);
        Request { server: self.server, user: self.user, method, target, body }
    }

    /// Returns the next request. With `is_done`, the application deletes its instance and then sends no more.
    pub(super) fn next_request(&mut self, is_done: bool) -> Option<Request> {
        self.next_at = None;
        if is_done {
            self.stage =
                if matches!(self.stage, Stage::Create | Stage::Finished) { Stage::Finished } else { Stage::Delete };
        }
        Some(match &self.stage {
            Stage::Create => {
                let body = json!({
                    "name": format!("{:x}", self.instance),
                    "format": self.format,
                    "auto.offset.reset": "earliest",
                    "auto.commit.enable": self.commits_automatically,
                });
                Request {
                    target: format!("/consumers/{}", USERS[self.user]),
                    ..self.instance_request("POST", "", body)
                }
            }
            Stage::Subscribe => self.instance_request("POST", "/subscription", json!({ "topics": [TOPIC] })),
            Stage::Fetch => {
                // A small response leaves records in the instance's buffer.
                let bytes = if self.rng.per_mille(400) { self.rng.between(1, 40) } else { 100_000 };
                let path = format!("/records?timeout={}&max_bytes={bytes}", self.rng.between(1, 600));
                self.instance_request("GET", &path, Json::Null)
            }
            Stage::Commit(body) => self.instance_request("POST", "/offsets", body.clone()),
            Stage::Delete => self.instance_request("DELETE", "", Json::Null),
            Stage::Finished => return None,
        })
    }

    /// Moves on after a response. After any other error than a missing instance, most requests are repeated.
    pub(super) fn on_response(&mut self, status: u16, body: &Json) {
        self.stage = match (&self.stage, status) {
            _ if body["error_code"] == 40403 => return self.restart(),
            (Stage::Delete, _) => return self.restart(),
            // The response to an earlier attempt was lost.
            (Stage::Create, 200 | 409) => Stage::Subscribe,
            (Stage::Fetch, 200) if self.rng.per_mille(DELETIONS_PER_MILLE) => Stage::Delete,
            (Stage::Fetch, 200) if !self.commits_automatically => match body.as_array().and_then(|all| all.last()) {
                Some(last) if self.rng.per_mille(500) => {
                    let offset = json!({ "topic": TOPIC, "partition": last["partition"], "offset": last["offset"] });
                    Stage::Commit(json!({ "offsets": [offset] }))
                }
                Some(_) => Stage::Commit(Json::Null),
                None => Stage::Fetch,
            },
            (Stage::Subscribe, 204) | (Stage::Commit(_), _) => Stage::Fetch,
            _ => return,
        };
    }
}
