//! Serves a distributed worker's REST requests from the config topic. Workers never call each other.
//!
//! Every request is first handled on a state that includes all acknowledged writes. One that asks for a change is then
//! handled again inside a write of the config store, on the state that the change applies to.

use std::collections::VecDeque;

use serde_json::json;

use super::cluster::Cluster;
use super::config_store::Update;
use super::records::{self, AssignmentState};
use crate::TaskId;
use crate::api::{RestRequest, RestResponse, WorkerEffect};
use crate::client::compacted::{End, Ticket};
use crate::connectors::{Change, Connectors, Layout, TargetState};
use crate::offset_admin::REQUEST_TIMEOUT;
use crate::time::{Duration, Instant};
use tidelog_config::providers::ProviderValues;

/// How long a read waits for the brokers before it returns what the worker knows.
pub(super) const STALE_AFTER: Duration = Duration::from_secs(1);
/// How long a read waits for a worker that is still starting.
pub(super) const STARTUP_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Request {
    pub(super) id: u64,
    pub(super) http: RestRequest,
    pub(super) values: ProviderValues,
    received_at: Instant,
}

/// A request whose change is in the write in flight.
#[derive(Debug)]
pub(super) struct Writing {
    pub(super) request: Request,
    pub(super) connector: String,
    pub(super) is_removal: bool,
    pub(super) response: RestResponse,
    pub(super) notes: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The requests that wait for the config topic to be read.
    reading: VecDeque<(Request, Ticket)>,
    /// Those that wait for a write, with the connector that they change.
    pub(super) queued: VecDeque<(Request, String)>,
    pub(super) writing: Vec<Writing>,
}

impl Request {
    fn is_read(&self) -> bool {
        self.http.method == "GET" || self.http.path.trim_start_matches('/').starts_with("connector-plugins")
    }

    fn deadline(&self, cluster: &Cluster) -> Instant {
        if cluster.loss.is_some() {
            return self.received_at;
        }
        self.received_at
            + match (self.is_read(), cluster.members.has_joined()) {
                (true, true) => STALE_AFTER,
                (true, false) => STARTUP_WAIT,
                (false, _) => REQUEST_TIMEOUT,
            }
    }
}

impl Requests {
    pub(super) fn submit(
        &mut self,
        now: Instant,
        (id, http, values): (u64, RestRequest, ProviderValues),
        cluster: &mut Cluster,
    ) {
        let ticket = cluster.store.table.read_to(End::Stable);
        self.reading.push_back((Request { id, http, values, received_at: now }, ticket));
    }

    /// Returns the next request to handle, and whether the state may be out of date.
    pub(super) fn next_ready(&mut self, now: Instant, cluster: &Cluster) -> Option<(Request, bool)> {
        let has_reached = |ticket: &Ticket| cluster.store.table.has_reached(*ticket);
        let is_ready = |(request, ticket): &(Request, Ticket)| {
            has_reached(ticket) || (request.is_read() && request.deadline(cluster) <= now)
        };
        let nth = self.reading.iter().position(is_ready).filter(|_| cluster.members.has_joined())?;
        self.reading.remove(nth).map(|(request, ticket)| (request, !has_reached(&ticket)))
    }

    /// Answers the requests that have waited too long.
    pub(super) fn expire(&mut self, now: Instant, cluster: &Cluster, out: &mut Vec<WorkerEffect>) {
        let mut retain = |request: &Request, outcome: &str| {
            if now < request.deadline(cluster) {
                return true;
            }
            let obstacle = cluster.startup_obstacle().unwrap_or_else(|| cluster.store.obstacle());
            let seconds = REQUEST_TIMEOUT.as_millis() / 1_000;
            let answer = match &cluster.loss {
                Some(loss) => RestResponse::error(503, format!("the request {outcome}, because {loss}")),
                None if request.is_read() => {
                    RestResponse::error(503, format!("the worker is still starting: {obstacle}"))
                }
                None => RestResponse::error(
                    500,
                    format!("the request timed out after {seconds} seconds, and {outcome}: {obstacle}"),
                ),
            };
            out.push(WorkerEffect::Answer { id: request.id, answer });
            false
        };
        self.reading.retain(|(request, _)| retain(request, "was not applied"));
        self.queued.retain(|(request, _)| retain(request, "was not applied"));
        self.writing.retain(|writing| retain(&writing.request, "may still be applied"));
    }

    fn all(&self) -> impl Iterator<Item = &Request> {
        let waiting =
            self.reading.iter().map(|(request, _)| request).chain(self.queued.iter().map(|(request, _)| request));
        waiting.chain(self.writing.iter().map(|writing| &writing.request))
    }

    /// Forgets all requests, and returns their ids.
    pub(super) fn abandon(&mut self) -> Vec<u64> {
        std::mem::take(self).all().map(|request| request.id).collect()
    }

    pub(super) fn deadline(&self, cluster: &Cluster) -> Option<Instant> {
        self.all().map(|request| request.deadline(cluster)).min()
    }
}

/// Returns the records that make a change to a connector. There are none if it has no effect.
pub(super) fn updates(name: &str, change: &Change, cluster: &Cluster, connectors: &Connectors) -> Vec<Update> {
    let existing = connectors.get(name);
    match change {
        Change::Put(config, target) => {
            let (settings, layout) = (config.settings.written(), Layout::of(config));
            if existing.is_some_and(|it| it.settings.written() == settings && it.layout.is_some()) {
                return Vec::new();
            }
            // The target state comes first, because Kafka's worker would start the connector before it has read that.
            let target = existing.is_none().then(|| records::set_target(name, target.unwrap_or(TargetState::Started)));
            target.into_iter().chain(records::put_connector(name, json!(settings), &layout)).collect()
        }
        Change::Remove => records::remove_connector(name).into(),
        Change::SetTarget(target) if existing.is_some_and(|it| it.target == *target) => Vec::new(),
        Change::SetTarget(target) => vec![records::set_target(name, *target)],
        Change::Restart { tasks, .. } => {
            let revoke = |nth: &u32| {
                let task = TaskId { connector: name.to_owned(), nth: *nth };
                let assignment = cluster.assignments.get(&task).filter(|it| it.state == AssignmentState::Assigned)?;
                Some(records::set_assignment(&task, Some(assignment.with_state(AssignmentState::Revoking))))
            };
            tasks.iter().filter_map(revoke).collect()
        }
        Change::ResetTopics => Vec::new(),
        Change::LogLevel(logger, level) => vec![records::set_log_level(logger, level)],
    }
}
