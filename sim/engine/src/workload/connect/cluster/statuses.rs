//! Polls the task statuses of every worker, and bounds how long one may differ from the state of its task.
//!
//! The time counts only while the ledger has no entry that covers it, and the brokers serve both the task's owner and
//! the responding worker without trouble.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use tidelog_connect::{RestRequest, RestResponse};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::NodeId;

use super::settings::Setup;
use super::worker_name;
use super::workers::Workers;
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::SECOND;
use crate::workload::program::WorkloadContext;

/// The ids of the requests start here, above those of the [REST client](super::rest).
pub(super) const FIRST_ID: u64 = 1 << 32;
/// How long a status may stay wrong, in microseconds.
const WRONG_MAX: u64 = 2 * SECOND;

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
        let earlier: BTreeMap<_, _>;
        (earlier, self.wrong) = std::mem::take(&mut self.wrong).into_iter().partition(|((it, ..), _)| *it == worker);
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
                    .flat_map(|node| [Disturbance::Slow(NodeId(node)), Disturbance::FullDisk(NodeId(node))])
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
