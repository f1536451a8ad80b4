//! Liveness checks ([`LivenessCheck`]): timed experiments that run one after another once all faults have ended.
//!
//! Most limits are multiples of the run's longest election timeout, plus slack for disk and network latency. Each check
//! starts when the cluster is idle: every broker is ready, every voter has caught up, and every partition is led by its
//! preferred leader.

mod failover;
mod idle;
mod lasting;
mod long_poll;
mod silence;

use std::collections::BTreeMap;

use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_properties::fields::invalid_requests;
use tidelog_properties::{Details, Fact, Subject};

use super::{Phase, SimEvent, World};
use crate::scenario::Target;
use crate::scenario::{LivenessCheck, SECOND};
use crate::workload;
use crate::workload::program::Program;
use failover::Failover;
use silence::IdleSnapshot;

/// Election timeouts until leadership has returned to the preferred leaders. Partitions move one at a time, each after
/// ten timeouts, and a transfer that comes too early is retried after another ten.
const PREFERRED_LEADER_ELECTIONS: u64 = 60;
/// Election timeouts until a killed leader is replaced. Allows for two split votes.
const FAIL_OVER_ELECTIONS: u64 = 4;
/// Added to the limits for disk, network and step latency, in microseconds.
const SLACK: u64 = SECOND / 2;
/// Election timeouts until a topic is created or deleted, or its first record is acknowledged.
const MANAGE_ELECTIONS: u64 = 3;
/// Average time allowed per invalid request, in microseconds. Some of them need the controller.
const INVALID_REQUEST_TIME: u64 = SECOND / 20;
/// Average time allowed per request of the model check, including the wait until the cluster is idle again, in
/// microseconds.
const MODEL_REQUEST_TIME: u64 = SECOND / 5;
/// Time for a consumer to get its assignment while other members delay the rebalance, and then to stay a member for
/// longer than its session timeout, in microseconds.
const JOIN_TIMEOUT: u64 = 12 * SECOND;
/// Time allowed for compaction on top of the topic's configured delays, in microseconds. Includes snapshot transfers to
/// followers.
const COMPACTION_TIMEOUT: u64 = 20 * SECOND;
/// Ticks between two compaction passes.
const COMPACTION_TICKS: u64 = 10;
/// Election timeouts until empty brokers have bootstrapped a cluster, counted from the start of the last one.
const BOOTSTRAP_ELECTIONS: u64 = 8;
/// Time after the last write within which Raft groups become quiescent, in microseconds.
const QUIESCENCE_DELAY: u64 = SECOND;
/// Default limit for each step of a check, in microseconds.
const STEP_TIMEOUT: u64 = 60 * SECOND;

/// Progress through the scenario's liveness checks.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// The number of finished checks.
    done: usize,
    step: Step,
    /// When the current step started.
    since: u64,
    /// Since when the cluster has been idle, while the next check waits to start.
    idle_since: Option<u64>,
    lasting: lasting::LastingCheck,
}

#[derive(Debug, Default)]
enum Step {
    /// Waiting for the cluster to become idle.
    #[default]
    AwaitingIdle,
    /// A consumer waits for records, and none has been produced yet.
    Listening { listener: u32, moves: Option<Target> },
    /// A producer writes the records that the consumer waits for.
    Writing { listener: u32, prober: usize, moved: Option<u32> },
    /// A client runs a task that must finish within `limit` microseconds, such as creating and deleting a topic,
    /// sending invalid requests, or joining a consumer group.
    ClientTask { client: u32, limit: u64 },
    /// A broker is in controlled shutdown.
    Stopping { broker_index: u32, failovers: BTreeMap<RaftGroupId, Failover> },
    /// A broker was killed.
    Killed { broker_index: u32, failovers: BTreeMap<RaftGroupId, Failover>, prober: usize, majority: bool },
    /// Waiting for a restarted broker to become ready. `booted` is when its process was first seen running.
    Restarting { broker_index: u32, booted: Option<u64> },
    /// No client is running. `baseline` holds the time at which background work was over, and each broker's counters
    /// then.
    Silent { lasts: u64, baseline: Option<(u64, Vec<IdleSnapshot>)> },
}

impl World {
    pub(super) fn longest_election(&self) -> u64 {
        crate::machine::host::longest_election(&self.scenario)
    }

    pub(super) fn election_timeouts(&self, count: u64) -> u64 {
        count * self.longest_election() + SLACK
    }

    /// Returns the time by which a cluster must have bootstrapped if no fault was injected.
    pub(super) fn bootstrap_deadline(&self) -> u64 {
        self.scenario.spread + self.scenario.late + self.election_timeouts(BOOTSTRAP_ELECTIONS)
    }

    /// Checks that every initial voter has joined the cluster, unless a fault was injected.
    pub(super) fn check_bootstrapped(&mut self) {
        let disturbed = !self.tally.faults.is_empty();
        let founders = self.scenario.founders();
        let voters = self.hosts.iter().filter(|host| founders.is_empty() || founders.contains(&host.config.node));
        let outside = voters.filter(|host| !host.member).map(|host| host.index).next();
        if let Some(broker_index) = outside.filter(|_| !disturbed) {
            let limit = self.election_timeouts(BOOTSTRAP_ELECTIONS);
            let problem = format!(
                "broker {} has not joined a cluster, although all initial voters are running",
                broker_index + 1
            );
            let details =
                Details::new("the initial voters form a cluster", problem).fact(self.start_fact(broker_index));
            self.report_late("born-late", details, limit, &[broker_index]);
        }
    }

    fn enter_step(&mut self, step: Step) {
        (self.liveness.step, self.liveness.since) = (step, self.now);
    }

    fn finish_check(&mut self) {
        self.liveness.done += 1;
        self.enter_step(Step::AwaitingIdle);
    }

    pub(super) fn liveness_checks_done(&self) -> bool {
        self.liveness.done >= self.scenario.ending.len()
    }

    pub(super) fn start_liveness_checks(&mut self) {
        self.enter_step(Step::AwaitingIdle);
        self.phase = Phase::Liveness;
    }

    /// Advances the current liveness check. Called at every progress check.
    pub(super) fn poll_liveness_check(&mut self) {
        let since = self.liveness.since;
        let Some(check) = self.scenario.ending.get(self.liveness.done).cloned() else { return };
        // Each step returns whether the overall time limit still applies.
        let limit_applies = match std::mem::take(&mut self.liveness.step) {
            Step::AwaitingIdle => self.start_when_idle(&check),
            Step::Listening { listener, moves } => self.poll_listening(listener, moves),
            Step::Writing { listener, prober, moved } => self.poll_writing(&check, listener, prober, moved),
            Step::ClientTask { client, limit } => self.poll_client_task(client, limit),
            Step::Stopping { broker_index, failovers } => self.poll_stopping(broker_index, failovers),
            Step::Killed { broker_index, failovers, prober, majority } => {
                self.poll_killed(broker_index, failovers, prober, majority)
            }
            Step::Restarting { broker_index, booted } => self.poll_restarted(broker_index, booted),
            Step::Silent { lasts, baseline } => {
                self.poll_silence(lasts, baseline);
                true
            }
        };
        // A client task may have a longer limit of its own.
        let within = if let Step::ClientTask { limit, .. } = self.liveness.step {
            STEP_TIMEOUT.max(limit + SECOND)
        } else {
            STEP_TIMEOUT
        };
        if limit_applies && self.phase == Phase::Liveness && self.now > since + within {
            self.report_stuck(
                Details::new(
                    format!("each step of a check ends within {} s", within / SECOND),
                    "a liveness check has not finished",
                )
                .fact(self.step_fact("The last step of the liveness check starts")),
            );
        }
    }

    /// Starts the check once the cluster is idle.
    fn start_when_idle(&mut self, check: &LivenessCheck) -> bool {
        match self.why_not_idle() {
            Some(problem) if self.now > self.liveness.since + self.election_timeouts(PREFERRED_LEADER_ELECTIONS) => {
                let limit = self.election_timeouts(PREFERRED_LEADER_ELECTIONS);
                self.report_late(
                    "not-at-rest",
                    problem.fact(self.step_fact("The wait for an idle cluster starts")),
                    limit,
                    &[],
                );
            }
            Some(_) => self.liveness.idle_since = None,
            None => {
                let idle_for = self.now - *self.liveness.idle_since.get_or_insert(self.now);
                // A power loss must be detected even in quiescent Raft groups, so wait until they are quiescent.
                if idle_for >= QUIESCENCE_DELAY || !matches!(check, LivenessCheck::Kill { power: true, .. }) {
                    self.liveness.idle_since = None;
                    self.start_check(check);
                }
            }
        }
        true
    }

    /// Waits for a client to finish its task.
    fn poll_client_task(&mut self, client: u32, limit: u64) -> bool {
        let program = &self.clients[client as usize].program;
        if program.idle() {
            self.take_model_result();
            self.finish_check();
            return false;
        }
        if self.now > self.liveness.since + limit {
            let problem =
                self.waiting_client(client as usize).fact(self.step_fact("A new client starts on an idle cluster"));
            self.report_late("managed-late", problem, limit, &[]);
            return false;
        }
        self.liveness.step = Step::ClientTask { client, limit };
        true
    }

    fn start_check(&mut self, check: &LivenessCheck) {
        let nth = self.liveness.done;
        self.add_to_timeline(None, format!("liveness check: {check:?}"));
        let admin_time = self.election_timeouts(MANAGE_ELECTIONS);
        match check {
            LivenessCheck::Listen { wait, moves } => {
                let listener = self.clients.len() as u32;
                self.shared.start_long_poll();
                self.add_client(workload::long_poll_consumer(&self.scenario, nth, *wait), 1_000);
                self.enter_step(Step::Listening { listener, moves: *moves });
            }
            LivenessCheck::Manage => {
                self.start_client_task(workload::topic_round_trip(&self.scenario, nth), 3 * admin_time);
            }
            LivenessCheck::Mistakes => {
                let limit = 3 * admin_time + invalid_requests::all().len() as u64 * INVALID_REQUEST_TIME;
                self.start_client_task(workload::invalid_requests(&self.scenario, nth), limit);
            }
            LivenessCheck::Join => {
                self.start_client_task(workload::stalled_rebalance(&self.scenario, nth), admin_time + JOIN_TIMEOUT);
            }
            LivenessCheck::Exam { requests } => self.start_model_check(*requests),
            LivenessCheck::Compact => {
                // A retired replica never reports its progress.
                let Some(table) = self.scenario.table.clone().filter(|_| !self.hosts.iter().any(|host| host.lost))
                else {
                    return self.finish_check();
                };
                // With a small key map, compacting the records of the whole run takes many passes.
                let passes = self.scenario.chaos / table.pause / table.known;
                let limit = (table.tombstones_stay_ms + 4 * table.segment_ms) * 1_000
                    + COMPACTION_TIMEOUT
                    + passes * COMPACTION_TICKS * self.scenario.sizes.tick;
                self.start_client_task(workload::compaction_check(&self.scenario, nth), limit);
            }
            LivenessCheck::Stop { target, down } => {
                let broker_index = self.resolve(*target);
                let (incarnation, failovers) =
                    (self.hosts[broker_index as usize].incarnation, self.transferable_groups(broker_index));
                if self.hosts[broker_index as usize].process.is_none() {
                    return self.finish_check();
                }
                self.hosts[broker_index as usize].stop_requested = Some(*down);
                self.deliver(broker_index, incarnation, Input::Stop);
                self.enter_step(Step::Stopping { broker_index, failovers });
            }
            LivenessCheck::Kill { target, down, power } => {
                let broker_index = self.resolve(*target);
                if self.hosts[broker_index as usize].process.is_none() {
                    return self.finish_check();
                }
                let mut failovers = self.transferable_groups(broker_index);
                let majority = self.is_writable_without(broker_index);
                let incarnation = self.end_process(broker_index, *power);
                failovers.values_mut().for_each(|failover| failover.leaderless_since = Some(self.now));
                self.queue.push(self.now.saturating_add(*down), SimEvent::Restart { broker_index, incarnation });
                let prober = self.clients.len();
                self.add_client(workload::liveness_write_probe(&self.scenario, nth), 1_000);
                self.enter_step(Step::Killed { broker_index, failovers, prober, majority });
            }
            LivenessCheck::Silence { lasts } => {
                for client in 0..self.clients.len() as u32 {
                    self.kill_client(client, *lasts);
                }
                self.enter_step(Step::Silent { lasts: *lasts, baseline: None });
            }
        }
    }

    fn start_client_task(&mut self, program: Box<dyn Program>, limit: u64) {
        let client = self.clients.len() as u32;
        self.add_client(program, 1_000);
        self.enter_step(Step::ClientTask { client, limit });
    }

    fn start_model_check(&mut self, requests: u32) {
        if !self.can_run_model_check() {
            return self.finish_check();
        }
        let client = self.clients.len() as u32;
        self.shared.model_check.client = Some(client);
        self.add_client(workload::model_checker(&self.scenario, requests), 1_000);
        self.enter_step(Step::ClientTask { client, limit: STEP_TIMEOUT + u64::from(requests) * MODEL_REQUEST_TIME });
    }

    /// Describes the start of the current step.
    fn step_fact(&self, text: impl Into<String>) -> Fact {
        Fact::new(self.liveness.since, text)
    }

    fn report_late(&mut self, rule: &'static str, mut problem: Details, limit: u64, broker_indexes: &[u32]) {
        problem.subjects.splice(0..0, broker_indexes.iter().map(|index| Subject::Broker(NodeId(index + 1))));
        self.oracles.findings.late(rule, self.now, limit, problem);
    }
}
