//! Takes the cluster through the checks that follow the faults.
//!
//! 1. The connectors are restored and resumed. All their tasks must run within [`RECOVERY_LIMIT`].
//!    If a fault then stays on a broker, new rows must reach the sink during it, and all tasks must run after it.
//! 2. Once brokers and workers are stable, another connector is created, changed and deleted. Nothing else may change.
//! 3. In some runs a worker is killed, and its tasks must run elsewhere within [`FAILOVER_MARGIN`] of its session's end.
//!    In others a fault [stays](super::lasting), and all tasks must run after it.
//! 4. All rows must reach the sink, and the workers then shut down.

use tidelog_properties::connect::{ConfigRequest, Recovery};
use tidelog_properties::{DetailedViolation, Fact};
use tidelog_protocol::rng::Rng;

use super::connectors::{PARTITIONS, row};
use super::lasting::LastingCheck;
use super::rest::{Call, RestClient};
use super::settings::{EXTRA, IDLE, SINK, SOURCE, Setup};
use super::workers::Workers;
use super::{READER, ROWS_TOPIC, around, worker_name};
use crate::scenario::SECOND;
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The time after the faults within which all tasks run, in microseconds.
const RECOVERY_LIMIT: u64 = 30 * SECOND;
/// The time that a failover may take on top of the session timeout and the configured delay, in microseconds.
const FAILOVER_MARGIN: u64 = 4 * SECOND;
/// The time within which running tasks copy the remaining rows, in microseconds.
const DELIVERY_LIMIT: u64 = 20 * SECOND;
/// How long the tasks of the other connectors are watched after the last change, in microseconds.
const CHANGE_EFFECT_TIME: u64 = SECOND;
/// How long the transaction of a lost request may stay undecided during faults, in microseconds.
const UNKNOWN_OUTCOME_TIME: u64 = 20 * SECOND;
const POLL_INTERVAL: u64 = SECOND / 10;

#[derive(Clone, Copy, Debug)]
enum Phase {
    Faults,
    /// Waiting until the requests of the fault phase have been answered.
    Draining(Recovery),
    Recovering(Recovery),
    /// A fault stays on a broker. Holds the deadline for the rows that were written during it.
    BrokerFault(Option<u64>),
    Stabilizing,
    /// Holds the time at which the script ended, once it has.
    Changing(Option<u64>),
    FailingOver(Recovery),
    /// A fault of the cluster stays. Holds the deadline for the rows that were written during it.
    WorkerFault(Option<u64>),
    Delivering {
        deadline: u64,
    },
    Stopping,
    Done,
}

#[derive(Debug)]
pub(super) struct Phases {
    setup: Setup,
    rng: Rng,
    phase: Phase,
    next_poll: u64,
    /// The tasks that must run, once the recovery is complete.
    tasks: Vec<String>,
    /// The check with a lasting fault of the cluster, once it has begun.
    lasting: Option<LastingCheck>,
}

impl Phases {
    pub(super) fn new(setup: &Setup, rng: Rng) -> Self {
        Self { setup: setup.clone(), rng, phase: Phase::Faults, next_poll: 0, tasks: Vec::new(), lasting: None }
    }

    pub(super) fn next_poll(&self) -> Option<u64> {
        (!matches!(self.phase, Phase::Done)).then_some(self.next_poll)
    }

    /// Advances the current phase, if it is time to.
    ///
    /// # Errors
    ///
    /// Returns the violation if the tasks have missed a deadline.
    pub(super) fn poll(
        &mut self,
        workers: &mut Workers,
        rest: &mut RestClient,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<(), Box<DetailedViolation>> {
        if cx.now < self.next_poll {
            return Ok(());
        }
        self.next_poll = cx.now + POLL_INTERVAL;
        self.phase = match self.phase {
            Phase::Faults if cx.now < self.setup.faults_end => {
                self.next_poll = self.setup.faults_end.min(cx.now + around(self.setup.spec.row_pause, &mut self.rng));
                let partitions: Vec<u64> = (0..PARTITIONS).filter(|_| self.rng.per_mille(500)).collect();
                self.write_rows(partitions, cx);
                Phase::Faults
            }
            Phase::Faults => Phase::Draining(Recovery::new("all faults ended", self.setup.faults_end, RECOVERY_LIMIT)),
            Phase::Draining(recovery) if rest.is_idle() => {
                if rest.lost_request_at.is_some_and(|at| at + UNKNOWN_OUTCOME_TIME > self.setup.faults_end) {
                    // A later write settles the lost request, which could otherwise stop a connector after it is resumed.
                    rest.create(EXTRA);
                    rest.enqueue(Call::Config(EXTRA, ConfigRequest::Delete));
                }
                [SOURCE, SINK].into_iter().for_each(|connector| rest.create(connector));
                [SOURCE, SINK].into_iter().chain(IDLE).for_each(|connector| rest.resume(connector));
                Phase::Recovering(recovery)
            }
            Phase::Draining(recovery) => recovery.check(cx.now, None, &[]).map(|_| self.phase)?,
            Phase::Recovering(recovery) => self.await_recovery(recovery, workers, rest, cx)?,
            Phase::BrokerFault(deadline) => self.await_broker_fault(deadline, workers, rest, cx),
            Phase::WorkerFault(deadline) => self.await_worker_fault(deadline, workers, rest, cx)?,
            Phase::Stabilizing => self.await_stability(workers, rest, cx),
            Phase::Changing(None) => Phase::Changing(rest.is_idle().then_some(cx.now)),
            Phase::Changing(Some(ended)) if cx.now < ended + CHANGE_EFFECT_TIME + self.setup.spec.grace => self.phase,
            Phase::Changing(Some(_)) => self.start_failover(workers, cx),
            Phase::FailingOver(recovery) => match recovery.check(cx.now, Some(&self.tasks), &running(workers))? {
                true => self.start_delivery(cx),
                false => self.phase,
            },
            Phase::Delivering { deadline } => self.await_delivery(deadline, workers, cx),
            Phase::Stopping if !workers.running().is_empty() => Phase::Stopping,
            Phase::Stopping | Phase::Done => Phase::Done,
        };
        cx.shared.workers.have_stopped = matches!(self.phase, Phase::Done);
        cx.shared.workers.waiting_for = self.waiting_for();
        Ok(())
    }

    fn waiting_for(&self) -> &'static str {
        match self.phase {
            Phase::Faults | Phase::Draining(_) | Phase::Changing(_) => "the responses to REST requests",
            Phase::Recovering(_) | Phase::FailingOver(_) => "all tasks to run",
            Phase::Stabilizing => "the brokers to become idle and the workers to stop rebalancing",
            Phase::BrokerFault(_) | Phase::WorkerFault(_) => "the end of a fault that stays",
            Phase::Delivering { .. } => "the sink to receive all rows",
            Phase::Stopping => "the workers to shut down",
            Phase::Done => "the final read of their topics",
        }
    }

    /// Appends a row to each of these partitions of the source system.
    fn write_rows(&self, partitions: impl IntoIterator<Item = u64>, cx: &mut WorkloadContext<'_>) {
        cx.recorder.cluster_trail.follow(ROWS_TOPIC, "connect-sink");
        for partition in partitions {
            let count = &mut self.setup.systems.lock().rows[partition as usize];
            cx.recorder.cluster_rows().written(row(partition, *count).as_bytes(), false);
            cx.shared.count_work("cluster_rows_written", 1);
            *count += 1;
        }
    }

    /// Waits until the configured tasks run, and a worker reports that.
    fn await_recovery(
        &mut self,
        recovery: Recovery,
        workers: &Workers,
        rest: &mut RestClient,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<Phase, Box<DetailedViolation>> {
        let now = cx.now;
        if rest.is_idle() {
            rest.enqueue(Call::Survey);
        }
        let configured = rest.survey.as_ref().map(|survey| &survey.configured[..]);
        let reported = rest.survey.as_ref().map_or(&[][..], |survey| &survey.running);
        if !recovery.check(now, configured, &running(workers))? {
            return Ok(self.phase);
        }
        let misreported = |mut violation: Box<DetailedViolation>| {
            violation.details.facts.push(Fact::new(now, "The task runs, but the REST API reports a wrong status"));
            violation
        };
        if !recovery.check(now, configured, reported).map_err(misreported)? {
            return Ok(self.phase);
        }
        self.tasks = reported.to_vec();
        Ok(if self.lasting.is_some() {
            self.start_delivery(cx)
        } else if self.setup.has_broker_fault && !cx.shared.lasting_fault.is_over {
            cx.shared.workers.awaits_broker_fault = true;
            Phase::BrokerFault(None)
        } else {
            Phase::Stabilizing
        })
    }

    /// Starts to wait for all tasks again.
    fn recover(rest: &mut RestClient, now: u64) -> Phase {
        rest.survey = None;
        Phase::Recovering(Recovery::new("a lasting fault ended", now, RECOVERY_LIMIT))
    }

    /// Writes new rows unless there is a `deadline` for them already. Returns that, or `None` once they have arrived.
    fn deliver_during_fault(&self, deadline: Option<u64>, cx: &mut WorkloadContext<'_>) -> Option<u64> {
        let Some(deadline) = deadline else {
            self.write_rows(0..PARTITIONS, cx);
            return Some(cx.now + DELIVERY_LIMIT);
        };
        (!cx.recorder.cluster_rows().is_whole(&self.setup.systems.lock().output, false)).then_some(deadline)
    }

    fn await_broker_fault(
        &self,
        deadline: Option<u64>,
        workers: &mut Workers,
        rest: &mut RestClient,
        cx: &mut WorkloadContext<'_>,
    ) -> Phase {
        if cx.shared.lasting_fault.is_over {
            return Self::recover(rest, cx.now);
        }
        if !cx.shared.lasting_fault.rows_due {
            return self.phase;
        }
        let deadline = self.deliver_during_fault(deadline, cx);
        cx.shared.lasting_fault.rows_due = deadline.is_some_and(|at| cx.now < at);
        match deadline {
            Some(deadline) if cx.now >= deadline => self.end_delivery(workers, cx),
            _ => Phase::BrokerFault(deadline),
        }
    }

    fn await_worker_fault(
        &mut self,
        deadline: Option<u64>,
        workers: &mut Workers,
        rest: &mut RestClient,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<Phase, Box<DetailedViolation>> {
        let check = self.lasting.as_mut().expect("the phase began with the check");
        if !check.poll(&self.tasks, (&self.setup, workers), rest, cx.now)? {
            return Ok(self.phase);
        }
        let deadline = if check.allows_delivery() { self.deliver_during_fault(deadline, cx) } else { None };
        if deadline.is_some_and(|at| cx.now < at) {
            return Ok(Phase::WorkerFault(deadline));
        }
        self.lasting.iter().for_each(|check| check.end(&self.setup, workers, rest, cx));
        Ok(if deadline.is_some() { self.end_delivery(workers, cx) } else { Self::recover(rest, cx.now) })
    }

    /// Waits until no session of a former member can be left, and then starts the changes.
    fn await_stability(&mut self, workers: &Workers, rest: &mut RestClient, cx: &mut WorkloadContext<'_>) -> Phase {
        let spec = &self.setup.spec;
        let quiet_since = cx.shared.workers.brokers_idle_since.map(|since| since.max(workers.changed_at));
        let is_quiet = quiet_since.is_some_and(|since| since + spec.session + spec.reassign_delay + SECOND < cx.now);
        if !is_quiet || !workers.are_all_members(cx.now) {
            return Phase::Stabilizing;
        }
        cx.recorder.workers().disturbances.begin_changes(EXTRA);
        rest.create(EXTRA);
        let patch = ConfigRequest::Patch([Some(rest.value()), None]);
        rest.enqueue(Call::Config(EXTRA, patch));
        rest.enqueue(Call::Restart { connector: EXTRA, all_tasks: true });
        rest.enqueue(Call::Config(EXTRA, ConfigRequest::Delete));
        // These reads must agree with the observer's final read of the config topic.
        for connector in [SOURCE, SINK].into_iter().chain(IDLE) {
            rest.enqueue(Call::Config(connector, ConfigRequest::ReadConfig));
        }
        Phase::Changing(None)
    }

    fn start_failover(&mut self, workers: &mut Workers, cx: &mut WorkloadContext<'_>) -> Phase {
        cx.recorder.workers().disturbances.end_changes();
        let spec = &self.setup.spec;
        let owners: Vec<usize> = workers.running_tasks().map(|(worker, _)| worker).collect();
        let victim = self.rng.pick(&owners).copied();
        let limit = spec.session + spec.reassign_delay + FAILOVER_MARGIN;
        if let Some(fault) = spec.lasting_fault.zip(victim) {
            self.lasting = Some(LastingCheck::begin(fault, limit, &self.setup, workers, cx));
            return Phase::WorkerFault(None);
        }
        if !spec.failover {
            return self.start_delivery(cx);
        }
        let Some(victim) = victim else { return self.start_delivery(cx) };
        cx.recorder.connect_event(
            ConnectEvent::new(true, format!("liveness check: {} is killed", worker_name(victim))).on(victim),
        );
        cx.shared.workers.situations.insert("worker_failover_timed");
        workers.kill(victim, None, cx);
        Phase::FailingOver(Recovery::new("one worker was killed", cx.now, limit))
    }

    fn start_delivery(&self, cx: &mut WorkloadContext<'_>) -> Phase {
        // New rows show that every task works.
        self.write_rows(0..PARTITIONS, cx);
        Phase::Delivering { deadline: cx.now + DELIVERY_LIMIT }
    }

    fn await_delivery(&self, deadline: u64, workers: &mut Workers, cx: &mut WorkloadContext<'_>) -> Phase {
        if cx.now < deadline && !cx.recorder.cluster_rows().is_whole(&self.setup.systems.lock().output, false) {
            return self.phase;
        }
        if !cx.shared.reader(READER).await_audit(&self.setup.shared_topics, cx.user, cx.now) {
            return self.phase;
        }
        self.end_delivery(workers, cx)
    }

    /// Reports the rows that the sink has not received by now, and stops the workers.
    fn end_delivery(&self, workers: &mut Workers, cx: &mut WorkloadContext<'_>) -> Phase {
        cx.recorder.cluster_rows().arrived(&self.setup.systems.lock().output, false);
        workers.running().into_iter().for_each(|worker| workers.stop(worker, None, cx.now));
        Phase::Stopping
    }
}

fn running(workers: &Workers) -> Vec<String> {
    workers.running_tasks().map(|(_, task)| task).collect()
}
