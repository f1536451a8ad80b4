//! A scripted Flink. Each job counts upwards from its savepoint, and commits one number at each checkpoint.

#![allow(clippy::disallowed_types, reason = "the task and the test share the cluster")]

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use serde_json::{Value as Json, json};
use tidelog_sql_connect::flink::{Endpoint, Request, Response, Transport};

#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) properties: Json,
    pub(super) statements: Vec<String>,
    pub(super) state: &'static str,
    next: u64,
    has_checkpoint: bool,
    is_stopping: bool,
    exception: &'static str,
    /// How many lookups of its checkpoints still get a cached response, which lacks the last one.
    stale_lookups: u32,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) jobs: BTreeMap<String, Job>,
    /// The committed output of all jobs.
    pub(super) output: Vec<u64>,
    pub(super) requests: usize,
    /// The request whose response is lost.
    pub(super) lost: Option<usize>,
    pub(super) rejects_scripts: bool,
    pub(super) fails_savepoints: bool,
    /// The states whose transactional ids have expired.
    pub(super) expired: Vec<u64>,
    /// The rows of a listing. A job cannot start from a checkpoint that is ahead of the output.
    pub(super) checkpoints: Vec<u64>,
    pub(super) savepoints: Vec<u64>,
    sessions: Vec<Job>,
    /// The jobs that the gateway is about to submit.
    submitting: Vec<Job>,
}

#[derive(Debug, Default)]
pub(super) struct Flink(Mutex<State>);

impl Flink {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl Transport for Flink {
    fn send(&self, request: &Request) -> Result<Response, String> {
        let mut state = self.state();
        let path: Vec<&str> = request.path.split(['/', '?']).skip(1).collect();
        let (status, body) = match request.endpoint {
            Endpoint::Gateway => state.gateway(&path[2..], &serde_json::from_str(&request.body).unwrap_or_default()),
            Endpoint::Rest => state.rest(&path[1..]),
        };
        state.requests += 1;
        if state.lost == Some(state.requests) {
            return Err("timed out".to_owned());
        }
        Ok(Response { status, body: body.to_string().into_bytes() })
    }
}

fn error(status: u16, cause: &str) -> (u16, Json) {
    (
        status,
        json!({ "errors": ["Internal server error.", format!("Wrapper: no\n\tat A\nCaused by: {cause}\n\tat B")] }),
    )
}

impl State {
    pub(super) fn running(&mut self) -> Vec<&mut Job> {
        self.jobs.values_mut().filter(|job| matches!(job.state, "INITIALIZING" | "RUNNING")).collect()
    }

    pub(super) fn tick(&mut self) {
        for job in self.jobs.values_mut() {
            let commits = job.statements.iter().any(|statement| statement.contains("exactly-once"));
            match job.state {
                "INITIALIZING" if job.next > self.output.len() as u64 => {
                    job.state = "FAILED";
                    job.exception = "java.io.FileNotFoundException";
                }
                "INITIALIZING" if commits && self.expired.contains(&job.next) => {
                    job.state = "RESTARTING";
                    job.exception = "kafka.InvalidPidMappingException";
                }
                "INITIALIZING" => job.state = "RUNNING",
                "RUNNING" => {
                    if commits {
                        self.output.push(job.next);
                        job.next += 1;
                    } else if job.is_stopping {
                        self.expired.clear();
                    }
                    job.has_checkpoint = true;
                    job.state = if job.is_stopping { "FINISHED" } else { "RUNNING" };
                }
                _ => {}
            }
        }
        for job in std::mem::take(&mut self.submitting) {
            self.jobs.entry(job.properties["$internal.pipeline.job-id"].as_str().unwrap().to_owned()).or_insert(job);
        }
    }

    fn gateway(&mut self, path: &[&str], body: &Json) -> (u16, Json) {
        let Some(session) = path.first().map(|handle| &mut self.sessions[handle.parse::<usize>().unwrap()]) else {
            let properties = body["properties"].clone();
            let next = properties["execution.state-recovery.path"].as_str().map_or(0, |it| it[6..].parse().unwrap());
            let state = "INITIALIZING";
            let job = Job {
                properties,
                statements: Vec::new(),
                state,
                next,
                has_checkpoint: false,
                is_stopping: false,
                exception: "IOException",
                stale_lookups: 2,
            };
            self.sessions.push(job);
            return (200, json!({ "sessionHandle": (self.sessions.len() - 1).to_string() }));
        };
        match path.get(1) {
            Some(&"statements") => {
                let statement = body["statement"].as_str().unwrap();
                session.statements.push(statement.to_owned());
                if statement.starts_with("INSERT") && !self.rejects_scripts {
                    self.submitting.push(session.clone());
                }
                (200, json!({ "operationHandle": "o" }))
            }
            Some(_) if self.rejects_scripts => error(500, "ValidationException: Could not find any factory."),
            Some(_) if session.statements.last().is_some_and(|statement| statement.starts_with("SELECT")) => {
                let states = if session.statements[0].contains("(chk-") { &self.checkpoints } else { &self.savepoints };
                let rows: Vec<_> = states.iter().map(|next| json!({ "fields": [format!("file:/{next}")] })).collect();
                (200, json!({ "resultType": "EOS", "results": { "data": rows } }))
            }
            Some(_) => (200, json!({ "resultType": if self.submitting.is_empty() { "PAYLOAD" } else { "NOT_READY" } })),
            None => (200, json!({ "status": "CLOSED" })),
        }
    }

    fn rest(&mut self, path: &[&str]) -> (u16, Json) {
        if path == ["config"] {
            let keys = ["execution.checkpointing.dir", "state.savepoints.dir"];
            return (200, json!(keys.map(|key| json!({ "key": key, "value": "file:/" }))));
        }
        if path == ["overview"] {
            let describe = |(id, job): (&String, &Job)| {
                let name = &job.properties["pipeline.name"];
                json!({ "jid": id, "name": name, "state": job.state })
            };
            return (200, json!({ "jobs": self.jobs.iter().map(describe).collect::<Vec<_>>() }));
        }
        let Some(job) = self.jobs.get_mut(path[0]) else {
            return error(500, &format!("FlinkJobNotFoundException: Could not find Flink job ({})", path[0]));
        };
        let body = match path[1] {
            "status" => json!({ "status": job.state }),
            "config" => json!({ "name": job.properties["pipeline.name"] }),
            "exceptions" => {
                let trace = format!("A: b\nCaused by: {}: full", job.exception);
                json!({ "exceptionHistory": { "entries": [{ "stacktrace": trace }] } })
            }
            "checkpoints" if job.stale_lookups > 0 => {
                job.stale_lookups -= 1;
                json!({ "latest": { "completed": { "id": 0, "external_path": "file:/0" } } })
            }
            "checkpoints" => {
                let kind = if job.state == "FINISHED" { "savepoint" } else { "completed" };
                let path = format!("file:/{}", job.next);
                let state = json!({"id": job.next, "checkpoint_type": "SYNC_SAVEPOINT", "external_path": path});
                json!({ "latest": { kind: job.has_checkpoint.then_some(state) } })
            }
            "stop" => {
                job.is_stopping |= job.state == "RUNNING" && !self.fails_savepoints;
                json!({ "request-id": "r" })
            }
            "savepoints" if job.is_stopping => json!({ "status": { "id": "IN_PROGRESS" } }),
            "savepoints" => json!({ "operation": { "failure-cause": { "stack-trace": "IOException: read-only" } } }),
            "mode=cancel" => {
                job.state = "CANCELED";
                json!({})
            }
            other => panic!("unknown resource {other}"),
        };
        (200, body)
    }
}
