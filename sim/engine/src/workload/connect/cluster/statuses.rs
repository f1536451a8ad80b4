//! Polls the task statuses of every worker, and bounds how long one may differ from the state of its task.
//!
//! The time counts only while the ledger has no entry that covers it, and the brokers serve both the task's owner and
//! the responding worker without trouble.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use tidelog_core::client::{Effect, Input};
use tidelog_core::connect::{RestRequest, RestResponse};
use tidelog_core::id::NodeId;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

use super::settings::Setup;
use super::traffic::Sent;
use super::worker_name;
use super::workers::Workers;
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::SECOND;
use crate::workload::program::WorkloadContext;

/// The ids of the requests start here, above those of the [REST client](super::rest).
pub(super) const FIRST_ID: u64 = 1 << 32;
/// How long a status may stay wrong, and the longest wait for an untroubled broker's response, in microseconds.
const WRONG_MAX: u64 = 2 * SECOND;
const RESPONSE_TIME_MAX: u64 = SECOND;

/// Finds the signs of trouble in a worker's own traffic: new or lost connections, slow responses, and retries.
#[derive(Debug, Default)]
pub(super) struct Trouble {
    last_at: u64,
    /// For each connection, the pending requests, since when the first has waited, and the start of its response.
    waits: BTreeMap<u64, (u32, u64, Vec<u8>)>,
    statuses: BTreeSet<u64>,
}

impl Trouble {
    pub(super) fn on_effect(&mut self, effect: &Effect, sent: Option<Sent>, now: u64) {
        self.last_at = self.last_at(now);
        match effect {
            Effect::Transmit { conn, .. } => {
                let (count, since, _) = self.waits.entry(*conn).or_default();
                *since = if *count == 0 { now } else { *since };
                *count += 1;
            }
            // A connection that is being opened waits like a request.
            Effect::Connect { conn, .. } => _ = self.waits.insert(*conn, (1, now, Vec::new())),
            Effect::Disconnect { conn } => self.on_input(&Input::Disconnected { conn: *conn }, now),
            _ => {}
        }
        if sent == Some(Sent::Metadata) || matches!(sent, Some(Sent::Status { hash }) if !self.statuses.insert(hash)) {
            self.last_at = now;
        }
    }

    pub(super) fn on_input(&mut self, input: &Input, now: u64) {
        self.last_at = self.last_at(now);
        match input {
            Input::Received { conn, bytes } => {
                let (count, since, buffer) = self.waits.entry(*conn).or_default();
                buffer.extend_from_slice(bytes);
                while let Some(size) = buffer.first_chunk().map(|it| 4 + u32::from_be_bytes(*it) as usize)
                    && size <= buffer.len()
                {
                    buffer.drain(..size);
                    (*count, *since) = (count.saturating_sub(1), now);
                }
            }
            Input::Connected { conn } | Input::Disconnected { conn } => {
                self.waits.remove(conn);
                self.last_at = now;
            }
            _ => {}
        }
    }

    fn last_at(&self, now: u64) -> u64 {
        let is_waiting = self.waits.values().any(|(count, since, _)| *count > 0 && since + RESPONSE_TIME_MAX < now);
        if is_waiting { now } else { self.last_at }
    }
}

#[derive(Debug)]
pub(super) struct StatusCheck {
    interval: u64,
    brokers: u32,
    pub(super) next_at: Option<u64>,
    /// Since when each worker has reported a wrong status for the task of an owner.
    wrong: BTreeMap<(usize, usize, String), u64>,
}

impl StatusCheck {
    pub(super) fn new(setup: &Setup) -> Self {
        let interval = setup.spec.status_polls;
        Self { interval, brokers: setup.brokers, next_at: (interval > 0).then_some(0), wrong: BTreeMap::new() }
    }

    pub(super) fn poll(&mut self, workers: &mut Workers, cx: &WorkloadContext<'_>) {
        let now = cx.now;
        if self.next_at.take_if(|at| *at <= now).is_none() || cx.shared.workers.have_stopped {
            return;
        }
        self.next_at = Some(now + self.interval);
        for worker in workers.running() {
            if let Some(process) = workers.process(worker).filter(|it| it.paused_until <= now) {
                let (method, path, query) = ("GET".into(), "/connectors".into(), "expand=status".into());
                process.submit(now, FIRST_ID + now, RestRequest { method, path, query, body: Default::default() });
            }
        }
    }

    /// Returns the violation if a response has a status that has been wrong for too long.
    pub(super) fn check(
        &mut self,
        worker: usize,
        response: &RestResponse,
        workers: &mut Workers,
        cx: &WorkloadContext<'_>,
    ) -> Option<DetailedViolation> {
        let body = response.body.as_ref().filter(|_| response.code == 200)?;
        let earlier: BTreeMap<_, _> = self.wrong.extract_if(.., |(responder, ..), _| *responder == worker).collect();
        let responder = workers.process(worker)?;
        let responder_troubled_at = responder.trouble.last_at(cx.now).max(responder.paused_until);
        for owner in workers.running() {
            let process = workers.process(owner)?;
            let troubled_at = process.trouble.last_at(cx.now).max(process.paused_until).max(responder_troubled_at);
            for (task, state, changed_at) in process.task_states(cx.now) {
                let status: &Json = &body[&task.connector]["status"]["tasks"][task.nth as usize];
                let key = (worker, owner, task.to_string());
                let is_right = status["state"] == state && status["worker_id"] == worker_name(owner);
                let since =
                    earlier.get(&key).copied().filter(|since| troubled_at.max(changed_at) < *since).unwrap_or(cx.now);
                let rights = cx
                    .user
                    .into_iter()
                    .flat_map(|it| [Disturbance::Revoked(it), Disturbance::Quota(it), Disturbance::Throttled(it)]);
                let causes = (1..=self.brokers)
                    .map(|node| Disturbance::Slow(NodeId(node)))
                    .chain(rights)
                    .chain([Disturbance::Network]);
                if is_right || cx.disturbances.excuse(Rule::WrongStatus, causes, since) {
                    continue;
                }
                if cx.now >= since + WRONG_MAX {
                    let (name, owner) = (worker_name(worker), worker_name(owner));
                    let sentence =
                        format!("Task {task} is {state} on {owner}, but {name} keeps reporting another status.");
                    let details =
                        Details::new(format!("the right status within {} ms", WRONG_MAX / 1_000), status.to_string())
                            .about([Subject::Connect, Subject::Connector(task.connector.clone())])
                            .fact(Fact::new(changed_at, format!("Task {task} becomes {state} on {owner}")))
                            .fact(Fact::new(
                                since,
                                format!("From now on, without a disturbance, {name} reports a wrong status"),
                            ));
                    return Some(DetailedViolation::new("wrong-status", sentence, details));
                }
                self.wrong.insert(key, since);
            }
        }
        None
    }
}
