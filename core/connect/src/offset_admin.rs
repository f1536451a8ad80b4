//! Reads, alters and resets connector offsets for the REST API (KIP-875).
//!
//! Sink offsets are stored in consumer groups, which this module accesses through a dedicated Kafka client. It passes
//! changes of source offsets on to the part of the worker that stores them, and likewise the reset of a sink's history.
//! Offsets are never changed while a task of the connector may still be running, and every request gets a response
//! within 90 seconds.

use std::collections::VecDeque;

use serde_json::{Value as Json, json};

use super::api::{RestResponse, WorkerEffect};
use super::cluster_id::{self, ClusterId};
use super::connectors::{Connectors, TargetState};
use super::overrides::sink_group;
use super::pause::{self, PauseCheck};
use super::task::history_key;
use super::{SourceOffset, SourceOffsets, SourcePartition};
use crate::client::{self, CallId, Client, Failure, Operation, Outcome};
use crate::collections::SharedSort;
use crate::id::Offset;
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant, Now};

/// The same as the REST request timeout of Kafka's worker.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// How long and how often to retry while the consumer group still has members. A task that was killed, or stopped while
/// it was joining, remains a member until its session expires.
const GROUP_EMPTY_TIMEOUT: Duration = Duration::from_secs(20);
const GROUP_EMPTY_RETRY: Duration = Duration::from_secs(1);

/// An offsets request that cannot be completed immediately. A `None` offset resets one partition, and a `None` list
/// resets all of them.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum OffsetRequest {
    /// Reads a sink's committed offsets.
    GetSink,
    /// Alters or resets a source's offsets.
    SetSource(Option<Vec<(SourcePartition, Option<SourceOffset>)>>),
    /// Alters or resets a sink's offsets, by topic and partition.
    SetSink(Option<Vec<(String, i32, Option<Offset>)>>),
}

/// A change to the offsets of a source that has no tasks.
#[derive(Debug)]
pub(super) struct SourceChange {
    /// The host's id of the REST request.
    pub(super) id: u64,
    pub(super) connector: String,
    /// As in [`OffsetRequest::SetSource`].
    pub(super) offsets: Option<Vec<(SourcePartition, Option<SourceOffset>)>>,
    /// The response to send once the change is durable.
    pub(super) success: RestResponse,
    pub(super) deadline: Instant,
}

#[derive(Debug)]
struct PendingRequest {
    /// The host's id of the REST request.
    id: u64,
    connector: String,
    /// The consumer group of a sink, once the request has started.
    group: String,
    kind: OffsetRequest,
    deadline: Instant,
    /// The remaining consumer group operations, filled in when the request starts. The first one is due at `next_at`,
    /// and is in flight while `call` is set.
    steps: VecDeque<Operation>,
    started_at: Option<Instant>,
    next_at: Instant,
    call: Option<CallId>,
}

/// Executes [`OffsetRequest`]s and sends their responses.
#[derive(Debug)]
pub(super) struct OffsetAdmin {
    client: Client,
    alarm: Option<Instant>,
    pending: Vec<PendingRequest>,
    last_call: u64,
    /// These two share the Kafka client, and have the lowest call ids.
    pub(super) cluster_id: ClusterId,
    pub(super) pause_check: PauseCheck,
}

/// Returns Kafka's error for modifying the offsets of a connector that is not stopped.
pub(super) fn not_stopped(connector: &str) -> RestResponse {
    let why = "Connectors must be in the STOPPED state before their offsets can be modified";
    let path = format!("/connectors/{connector}/stop");
    RestResponse::error(
        400,
        format!(
            "{why}. This can be done for the specified connector by issuing a 'PUT' request to the '{path}' endpoint"
        ),
    )
}

impl PendingRequest {
    fn success_response(&self) -> RestResponse {
        let verb = match self.kind {
            OffsetRequest::SetSource(None) | OffsetRequest::SetSink(None) => "reset",
            _ => "altered",
        };
        RestResponse::new(
            200,
            json!({ "message": format!("The offsets for this connector have been {verb} successfully") }),
        )
    }

    fn start(&mut self, now: Instant, connectors: &Connectors) {
        let settings = connectors.resolved_settings(&self.connector, connectors.providers());
        self.group = sink_group(&self.connector, settings.as_ref());
        self.started_at = Some(now);
        self.steps = self.operations();
    }

    /// Returns the consumer group operations that implement the request.
    fn operations(&self) -> VecDeque<Operation> {
        let group = self.group.clone();
        let OffsetRequest::SetSink(partitions) = &self.kind else {
            return [Operation::GroupPositions { group }].into();
        };
        let Some(partitions) = partitions else { return [Operation::DeleteGroup { group }].into() };
        let set = partitions.iter().filter_map(|(topic, partition, at)| Some((topic.clone(), *partition, (*at)?)));
        let none =
            partitions.iter().filter(|(.., at)| at.is_none()).map(|(topic, partition, _)| (topic.clone(), *partition));
        let (positions, partitions): (Vec<_>, Vec<_>) = (set.collect(), none.collect());
        let set = (!positions.is_empty()).then(|| Operation::SetGroupPositions { group: group.clone(), positions });
        set.into_iter()
            .chain((!partitions.is_empty()).then(|| Operation::ForgetGroupPositions { group, places: partitions }))
            .collect()
    }

    /// Handles the result of an operation. Returns the response if the request is finished.
    fn on_completed(&mut self, now: Instant, result: Result<Outcome, Failure>) -> Option<RestResponse> {
        self.call = None;
        match result {
            Ok(Outcome::Positions { positions }) => Some(RestResponse::new(200, sink_offsets_json(positions))),
            // A consumer group that does not exist has no offsets to reset.
            Ok(_) | Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }) => {
                self.steps.pop_front();
                if self.steps.is_empty() { self.finish() } else { None }
            }
            Err(Failure::Definite {
                error: ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic,
                ..
            }) => {
                self.next_at = now + GROUP_EMPTY_RETRY;
                let why = format!(
                    "consumer group {} still has members: stop this connector on all other workers too",
                    self.group
                );
                let timed_out = self.started_at.is_some_and(|started_at| started_at + GROUP_EMPTY_TIMEOUT <= now);
                timed_out.then(|| RestResponse::error(500, why))
            }
            Err(failure) => {
                let group = format!("consumer group {}", self.group);
                Some(RestResponse::error(500, format!("cannot read or modify the offsets of {group}: {failure}")))
            }
        }
    }

    /// Returns the response after the last operation, unless the request goes on to delete from the sink's history. The
    /// sink would otherwise take a reset for the loss of its offsets.
    fn finish(&mut self) -> Option<RestResponse> {
        let mut deletions = Vec::new();
        if let OffsetRequest::SetSink(Some(partitions)) = &self.kind {
            for (topic, partition, _) in partitions.iter().filter(|(.., at)| at.is_none()) {
                deletions.push((history_key(&self.group, topic, *partition), None));
            }
        }
        self.kind = match self.kind {
            OffsetRequest::SetSink(None) => OffsetRequest::SetSource(None),
            _ if deletions.is_empty() => return Some(self.success_response()),
            _ => OffsetRequest::SetSource(Some(deletions)),
        };
        self.started_at = None;
        None
    }

    /// Returns whether an operation is waiting to be sent at [`Self::next_at`].
    fn is_ready(&self) -> bool {
        self.call.is_none() && !self.steps.is_empty()
    }
}

impl OffsetAdmin {
    /// Derives the configuration of the admin client from `client`, which is that of the tasks' clients.
    pub(super) fn new(client: &client::Config) -> Self {
        let client_id = "connect-worker".to_owned();
        let client = Client::new(client::Config { client_id, delivery_timeout: REQUEST_TIMEOUT, ..client.clone() });
        Self {
            client,
            alarm: None,
            pending: Vec::new(),
            last_call: pause::CALL.0,
            cluster_id: ClusterId::default(),
            pause_check: PauseCheck::skipped(),
        }
    }

    /// Queues a request. The response is sent later.
    pub(super) fn submit(&mut self, now: Instant, id: u64, connector: String, kind: OffsetRequest) {
        let (steps, deadline) = (VecDeque::new(), now + REQUEST_TIMEOUT);
        self.pending.push(PendingRequest {
            id,
            connector,
            group: String::new(),
            kind,
            deadline,
            steps,
            started_at: None,
            next_at: now,
            call: None,
        });
    }

    /// Advances and expires the requests that have started.
    pub(super) fn drive(&mut self, now: Now, out: &mut Vec<WorkerEffect>) {
        while let Some(calls) = self.next_calls(now.mono) {
            self.step(now, client::Input::Calls(calls), out);
        }
        if self.alarm.take_if(|at| *at <= now.mono).is_some() {
            self.step(now, client::Input::Wake, out);
            return self.drive(now, out);
        }
        self.cluster_id.respond(now.mono, out);
        self.pause_check.explain(now.mono, &self.client, out);
        for expired in self.pending.extract_if(.., |request| request.deadline <= now.mono) {
            let (seconds, last_error) =
                (REQUEST_TIMEOUT.as_millis() / 1_000, self.client.retriable_errors().into_iter().next());
            let last_error = last_error
                .map_or("the connector's tasks have not stopped".to_owned(), |last_error| last_error.to_string());
            let why = format!(
                "the request timed out after {seconds} seconds ({last_error}): fix the cause, then check the \
                     offsets before retrying"
            );
            out.push(WorkerEffect::Answer { id: expired.id, answer: RestResponse::error(500, why) });
        }
    }

    /// Starts the requests that can run. A modification waits until all tasks of its connector have stopped. Returns the
    /// modifications of source offsets, which the caller must make.
    pub(super) fn start_ready(
        &mut self,
        now: Instant,
        connectors: &Connectors,
        has_tasks: impl Fn(&str) -> bool,
        out: &mut Vec<WorkerEffect>,
    ) -> Vec<SourceChange> {
        let mut changes = Vec::new();
        self.pending.retain_mut(|request| {
            if request.started_at.is_some() {
                return true;
            }
            let target = connectors.get(&request.connector).map(|connector| connector.target);
            match &request.kind {
                OffsetRequest::GetSink => request.start(now, connectors),
                _ if target != Some(TargetState::Stopped) => {
                    let response = not_stopped(&request.connector);
                    out.push(WorkerEffect::Answer { id: request.id, answer: response });
                    return false;
                }
                _ if has_tasks(&request.connector) => {}
                OffsetRequest::SetSink(_) => request.start(now, connectors),
                OffsetRequest::SetSource(offsets) => {
                    let (id, deadline, success) = (request.id, request.deadline, request.success_response());
                    let (connector, offsets) = (request.connector.clone(), offsets.clone());
                    changes.push(SourceChange { id, connector, offsets, success, deadline });
                    return false;
                }
            }
            true
        });
        changes
    }

    /// Returns the operations that are due, if any.
    fn next_calls(&mut self, now: Instant) -> Option<Vec<(CallId, Operation)>> {
        let mut calls = Vec::from_iter(self.cluster_id.next_call());
        calls.extend(self.pause_check.next_call(now));
        for request in self.pending.iter_mut().filter(|request| request.is_ready() && request.next_at <= now) {
            self.last_call += 1;
            request.call = Some(CallId(self.last_call));
            calls.extend(request.steps.front().map(|operation| (CallId(self.last_call), operation.clone())));
        }
        (!calls.is_empty()).then_some(calls)
    }

    /// Steps the client and responds to the requests that it completes.
    pub(super) fn step(&mut self, now: Now, input: client::Input, out: &mut Vec<WorkerEffect>) {
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                client::Effect::WakeAt(at) => self.alarm = Some(at),
                client::Effect::Completed { call: cluster_id::CALL, result } => {
                    self.cluster_id.on_completed(now.mono, result, out);
                }
                client::Effect::Completed { call: pause::CALL, result } => {
                    self.pause_check.on_completed(now.mono, result, out);
                }
                client::Effect::Completed { call, result } => {
                    let Some(nth) = self.pending.iter().position(|request| request.call == Some(call)) else {
                        continue;
                    };
                    if let Some(response) = self.pending[nth].on_completed(now.mono, result) {
                        let id = self.pending.remove(nth).id;
                        out.push(WorkerEffect::Answer { id, answer: response });
                    }
                }
                net => out.push(WorkerEffect::Net(net)),
            }
        }
    }

    /// Returns when [`Self::drive`] must be called next.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let retries = self.pending.iter().filter(|request| request.is_ready()).map(|request| request.next_at);
        let deadlines = self.pending.iter().map(|request| request.deadline).chain(self.cluster_id.deadline());
        deadlines.chain(retries).chain(self.alarm).chain(self.pause_check.deadline()).min()
    }
}

/// Formats a source's offsets as Kafka's REST API does.
pub(super) fn source_offsets_response(offsets: SourceOffsets) -> RestResponse {
    let offsets = offsets.into_iter().map(|(partition, offset)| json!({ "partition": partition, "offset": offset }));
    RestResponse::new(200, json!({ "offsets": offsets.collect::<Vec<_>>() }))
}

/// Formats a sink's offsets as Kafka's REST API does.
fn sink_offsets_json(mut positions: Vec<(String, i32, Offset)>) -> Json {
    positions.shared_sort();
    let sink_offsets_json = positions.into_iter().map(|(topic, partition, at)| {
        json!({ "partition": { "kafka_topic": topic, "kafka_partition": partition }, "offset": { "kafka_offset": at.0 } })
    });
    json!({ "offsets": sink_offsets_json.collect::<Vec<_>>() })
}
