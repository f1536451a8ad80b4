//! The check in which one fault of the Connect cluster stays ([`LastingWorkerFault`]).
//!
//! If a worker is dead or cut off, its tasks must run elsewhere, the other workers must report where, and new rows must
//! reach the sink. A worker that is cut off must not report its own tasks as running. If the external systems are
//! unreachable, the REST API must show the cause for each affected task, and the tasks must back off.

use std::collections::BTreeSet;

use tidelog_properties::connect::Recovery;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

use super::rest::{Call, RestClient, TaskReport};
use super::settings::{SINK, SOURCE, Setup};
use super::workers::Workers;
use super::{task, worker_name};
use crate::scenario::{LastingWorkerFault, SECOND};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The time within which the REST API reports a change, in microseconds.
const STATUS_LIMIT: u64 = 5 * SECOND;
/// A worker without brokers responds to a read after this long at most, in microseconds.
const STALE_READ_LIMIT: u64 = 10 * SECOND;
/// The shortest backoff between two attempts, in microseconds. It allows for jitter and a fast clock.
const BACKOFF_MIN: u64 = SECOND / 2;
/// No cut lasts this long, in microseconds.
const FOREVER: u64 = 1_000 * SECOND;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Moving,
    Reporting,
    /// Waiting for the report of the worker that is cut off.
    Suspended,
    Failing,
    Done,
}

/// The progress of the check.
#[derive(Debug)]
pub(super) struct LastingCheck {
    fault: LastingWorkerFault,
    victim: usize,
    failover: Recovery,
    stage: Stage,
    began: u64,
    since: u64,
    /// The tasks whose failure has not been reported yet.
    unreported: BTreeSet<String>,
}

impl LastingCheck {
    /// Injects the fault. The tasks must have moved within `failover_limit` microseconds.
    pub(super) fn begin(
        (fault, victim): (LastingWorkerFault, usize),
        failover_limit: u64,
        setup: &Setup,
        workers: &mut Workers,
        cx: &mut WorkloadContext<'_>,
    ) -> Self {
        let name = worker_name(victim);
        let (stage, text) = match fault {
            LastingWorkerFault::Kill => {
                workers.kill(victim, None, cx);
                (Stage::Moving, format!("{name} is killed"))
            }
            LastingWorkerFault::Isolate => {
                let connections = &mut workers.process(victim).expect("the worker runs a task").connections;
                (1..=setup.brokers).for_each(|node| connections.cut(format!("broker-{node}"), cx.now + FOREVER));
                (Stage::Moving, format!("{name} is cut off from all brokers"))
            }
            LastingWorkerFault::Unreachable => {
                setup.systems.lock().refused_attempts = Some(0);
                (Stage::Failing, "the external systems are unreachable".to_owned())
            }
        };
        let event = ConnectEvent::new(true, format!("fault: {text}, and that stays"));
        cx.recorder.connect_event(if stage == Stage::Moving { event.on(victim) } else { event });
        cx.shared.workers.situations.insert("lasting_worker_fault");
        // A sink that has no records does not use its system.
        let sources = workers.running_tasks().map(|(_, task)| task).filter(|task| task::is_of(task, SOURCE));
        let failover = Recovery::new("one worker was lost", cx.now, failover_limit);
        Self { fault, victim, failover, stage, began: cx.now, since: cx.now, unreported: sources.collect() }
    }

    /// Whether rows can reach the sink during the fault.
    pub(super) fn allows_delivery(&self) -> bool {
        self.fault != LastingWorkerFault::Unreachable
    }

    /// Advances the check, and returns whether it is over. `tasks` are those that must run.
    ///
    /// # Errors
    ///
    /// Returns the violation if a deadline has passed.
    pub(super) fn poll(
        &mut self,
        tasks: &[String],
        (setup, workers): (&Setup, &Workers),
        rest: &mut RestClient,
        now: u64,
    ) -> Result<bool, Box<DetailedViolation>> {
        let others = workers.running_tasks().filter(|(worker, _)| *worker != self.victim);
        let others: Vec<(usize, String)> = others.collect();
        let reports = rest.survey.take().map(|survey| survey.reports);
        let (next, limit, problem) = match self.stage {
            Stage::Done => return Ok(true),
            Stage::Moving => {
                rest.avoided = Some(self.victim);
                let running: Vec<String> = others.into_iter().map(|(_, task)| task).collect();
                if self.failover.check(now, Some(tasks), &running)? {
                    (self.stage, self.since) = (Stage::Reporting, now);
                }
                return Ok(false);
            }
            Stage::Reporting => {
                let can_respond = self.fault == LastingWorkerFault::Isolate && setup.has_all_classes(self.victim);
                let next = if can_respond { Stage::Suspended } else { Stage::Done };
                (next, STATUS_LIMIT, reports.map(|reports| misplaced(&reports, &others)))
            }
            Stage::Suspended => (Stage::Done, STALE_READ_LIMIT, reports.map(|reports| self.still_running(&reports))),
            Stage::Failing => (Stage::Done, STATUS_LIMIT, reports.map(|reports| self.unexplained(&reports))),
        };
        match problem {
            Some(None) => {
                self.check_backoff(tasks, setup, now)?;
                (self.stage, self.since) = (next, now);
            }
            Some(Some(problem)) if now > self.since + limit => return Err(self.violation(limit, &problem, now)),
            None if now > self.since + 2 * limit => return Err(self.violation(2 * limit, "no worker responds", now)),
            _ if rest.is_idle() => {
                rest.enqueue(if self.stage == Stage::Suspended { Call::SurveyOf(self.victim) } else { Call::Survey });
            }
            _ => {}
        }
        Ok(false)
    }

    fn still_running(&self, reports: &[TaskReport]) -> Option<String> {
        let name = worker_name(self.victim);
        let report = reports.iter().find(|report| report.state == "RUNNING" && report.worker == name)?;
        Some(format!("{name}, which has lost its lease, reports that it runs {}", report.task))
    }

    /// Each attempt reports that it runs before it fails, so the failure of a task need only be seen once.
    fn unexplained(&mut self, reports: &[TaskReport]) -> Option<String> {
        for report in reports.iter().filter(|it| it.state == "RESTARTING" && it.trace.contains(task::UNAVAILABLE)) {
            self.unreported.remove(&report.task);
        }
        self.unreported.first().map(|task| format!("the status of {task} does not show why it fails"))
    }

    fn check_backoff(&self, tasks: &[String], setup: &Setup, now: u64) -> Result<(), Box<DetailedViolation>> {
        let Some(refused) = setup.systems.lock().refused_attempts else { return Ok(()) };
        let affected = tasks.iter().filter(|it| task::is_of(it, SOURCE) || task::is_of(it, SINK)).count() as u64;
        let elapsed = now - self.began;
        if refused <= affected * (1 + elapsed / BACKOFF_MIN) {
            return Ok(());
        }
        Err(self.violation(elapsed, &format!("{affected} tasks have made {refused} attempts"), now))
    }

    fn violation(&self, limit: u64, problem: &str, now: u64) -> Box<DetailedViolation> {
        let sentence = format!("After {} ms of a fault that stays, {problem}.", (now - self.began) / 1_000);
        let details = Details::new(format!("the right status and backoff within {} ms", limit / 1_000), problem)
            .about([Subject::Connect])
            .fact(Fact::new(self.began, "The fault begins"))
            .fact(Fact::new(now, format!("The deadline passes, and {problem}")));
        Box::new(DetailedViolation::new("recovery", sentence, details))
    }

    /// Ends the fault. A worker that was killed stays down.
    pub(super) fn end(
        &self,
        setup: &Setup,
        workers: &mut Workers,
        rest: &mut RestClient,
        cx: &mut WorkloadContext<'_>,
    ) {
        setup.systems.lock().refused_attempts = None;
        rest.avoided = None;
        if let Some(process) = workers.process(self.victim) {
            process.connections.unblock(cx.now);
            cx.recorder.connect_event(ConnectEvent::new(false, "the fault ends"));
        }
    }
}

/// Describes a running task that the reports do not show as running on its worker.
fn misplaced(reports: &[TaskReport], running: &[(usize, String)]) -> Option<String> {
    running.iter().find_map(|(worker, task)| {
        let worker = worker_name(*worker);
        match reports.iter().find(|report| report.task == *task) {
            Some(report) if report.state == "RUNNING" && report.worker == worker => None,
            Some(TaskReport { state, worker: reported, .. }) => {
                Some(format!("{task} runs on {worker}, but is reported as {state} on {reported}"))
            }
            None => Some(format!("{task} runs on {worker}, but has no status")),
        }
    })
}
