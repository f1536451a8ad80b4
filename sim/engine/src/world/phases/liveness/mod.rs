//! Liveness checks ([`LivenessCheck`]): timed experiments that run one after another once all faults have ended.
//!
//! Most limits are multiples of the run's longest election timeout, plus slack for disk and network latency. Each check
//! starts when the cluster is idle: every broker is ready, every voter has caught up, and every partition is led by its
//! preferred leader.

mod failover;
mod lasting;
mod long_poll;
mod silence;

use std::collections::BTreeMap;

use tidelog_broker::effect::Input;
use tidelog_properties::fields::invalid_requests;
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::RaftGroupId;

use crate::oracle::Oracles;
use crate::scenario::{LivenessCheck, SECOND, Target};
use crate::workload;
use crate::workload::program::Program;
use crate::world::Phase;
use crate::world::checks::model::{can_run_model_check, take_model_result};
use crate::world::checks::{report_late, report_stuck};
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::cluster::brokers::restart_after;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use failover::{Failover, Killed, is_writable_without, transferable_groups};
use long_poll::Writing;
use silence::IdleSnapshot;

/// Election timeouts until leadership has returned to the preferred leaders. Partitions move one at a time, each after
/// ten timeouts, and a transfer that comes too early is retried after another ten.
const PREFERRED_LEADER_ELECTIONS: u64 = 60;
/// Election timeouts until a killed leader is replaced. Allows for two split votes.
const FAIL_OVER_ELECTIONS: u64 = 4;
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
pub(crate) struct Liveness {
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
    Writing(Writing),
    /// A client runs a task that must finish within `limit` microseconds, such as creating and deleting a topic,
    /// sending invalid requests, or joining a consumer group.
    ClientTask { client: u32, limit: u64 },
    /// A broker is in controlled shutdown.
    Stopping { broker_index: u32, failovers: BTreeMap<RaftGroupId, Failover> },
    /// A broker was killed.
    Killed(Killed),
    /// Waiting for a restarted broker to become ready. `booted` is when its process was first seen running.
    Restarting { broker_index: u32, booted: Option<u64> },
    /// No client is running. `baseline` holds the time at which background work was over, and each broker's counters
    /// then.
    Silent { lasts: u64, baseline: Option<(u64, Vec<IdleSnapshot>)> },
}

impl Liveness {
    fn enter_step(&mut self, rt: &Runtime, step: Step) {
        (self.step, self.since) = (step, rt.now);
    }

    fn finish_check(&mut self, rt: &Runtime) {
        self.done += 1;
        self.enter_step(rt, Step::AwaitingIdle);
    }

    pub(super) fn is_done(&self, rt: &Runtime) -> bool {
        self.done >= rt.scenario.ending.len()
    }

    pub(super) fn start(&mut self, rt: &mut Runtime) {
        self.enter_step(rt, Step::AwaitingIdle);
        rt.phase = Phase::Liveness;
    }

    /// Advances the current liveness check. Called at every progress check.
    pub(crate) fn poll(&mut self, cluster: &mut Cluster) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let since = self.since;
        let Some(check) = rt.scenario.ending.get(self.done).cloned() else { return };
        // Each step returns whether the overall time limit still applies.
        let limit_applies = match std::mem::take(&mut self.step) {
            Step::AwaitingIdle => {
                if self.can_start(rt, machines, oracles, &check) {
                    self.start_check(cluster, &check);
                }
                true
            }
            Step::Listening { listener, moves } => self.poll_listening(cluster, listener, moves),
            Step::Writing(writing) => self.poll_writing(rt, network, clients, oracles, &check, writing),
            Step::ClientTask { client, limit } => self.poll_client_task(rt, clients, oracles, client, limit),
            Step::Stopping { broker_index, failovers } => {
                self.poll_stopping(rt, machines, oracles, broker_index, failovers)
            }
            Step::Killed(killed) => self.poll_killed(rt, machines, clients, oracles, killed),
            Step::Restarting { broker_index, booted } => {
                self.poll_restarted(rt, machines, oracles, broker_index, booted)
            }
            Step::Silent { lasts, baseline } => {
                self.poll_silence(rt, machines, oracles, lasts, baseline);
                true
            }
        };
        // A client task may have a longer limit of its own.
        let within = if let Step::ClientTask { limit, .. } = self.step {
            STEP_TIMEOUT.max(limit + SECOND)
        } else {
            STEP_TIMEOUT
        };
        if limit_applies && cluster.rt.phase == Phase::Liveness && cluster.rt.now > since + within {
            report_stuck(
                &cluster.rt,
                &mut cluster.oracles,
                Details::new(
                    format!("each step of a check ends within {} s", within / SECOND),
                    "a liveness check has not finished",
                )
                .fact(self.step_fact("The last step of the liveness check starts")),
            );
        }
    }

    /// Whether the cluster has been idle for long enough to start the check.
    fn can_start(&mut self, rt: &Runtime, machines: &Machines, oracles: &mut Oracles, check: &LivenessCheck) -> bool {
        match machines.why_not_idle() {
            Some(problem) if rt.now > self.since + rt.election_timeouts(PREFERRED_LEADER_ELECTIONS) => {
                let limit = rt.election_timeouts(PREFERRED_LEADER_ELECTIONS);
                report_late(
                    rt,
                    oracles,
                    "not-at-rest",
                    problem.fact(self.step_fact("The wait for an idle cluster starts")),
                    limit,
                    &[],
                );
            }
            Some(_) => self.idle_since = None,
            None => {
                let idle_for = rt.now - *self.idle_since.get_or_insert(rt.now);
                // A power loss must be detected even in quiescent Raft groups, so wait until they are quiescent.
                if idle_for >= QUIESCENCE_DELAY || !matches!(check, LivenessCheck::Kill { power: true, .. }) {
                    self.idle_since = None;
                    return true;
                }
            }
        }
        false
    }

    /// Waits for a client to finish its task.
    fn poll_client_task(
        &mut self,
        rt: &mut Runtime,
        clients: &mut Clients,
        oracles: &mut Oracles,
        client: u32,
        limit: u64,
    ) -> bool {
        let program = &clients.all[client as usize].program;
        if program.idle() {
            take_model_result(rt, clients, oracles);
            self.finish_check(rt);
            return false;
        }
        if rt.now > self.since + limit {
            let problem =
                clients.waiting_client(client as usize).fact(self.step_fact("A new client starts on an idle cluster"));
            report_late(rt, oracles, "managed-late", problem, limit, &[]);
            return false;
        }
        self.step = Step::ClientTask { client, limit };
        true
    }

    fn start_check(&mut self, cluster: &mut Cluster, check: &LivenessCheck) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let nth = self.done;
        rt.add_to_timeline(None, format!("liveness check: {check:?}"));
        let admin_time = rt.election_timeouts(MANAGE_ELECTIONS);
        match check {
            LivenessCheck::Listen { wait, moves } => {
                clients.shared.start_long_poll();
                let listener = clients.add(rt, network, workload::long_poll_consumer(&rt.scenario, nth, *wait), 1_000);
                self.enter_step(rt, Step::Listening { listener, moves: *moves });
            }
            LivenessCheck::Manage => {
                let limit = 3 * admin_time;
                self.start_client_task(rt, network, clients, workload::topic_round_trip(&rt.scenario, nth), limit);
            }
            LivenessCheck::Mistakes => {
                let limit = 3 * admin_time + invalid_requests::all().len() as u64 * INVALID_REQUEST_TIME;
                self.start_client_task(rt, network, clients, workload::invalid_requests(&rt.scenario, nth), limit);
            }
            LivenessCheck::Join => {
                let limit = admin_time + JOIN_TIMEOUT;
                self.start_client_task(rt, network, clients, workload::stalled_rebalance(&rt.scenario, nth), limit);
            }
            LivenessCheck::Exam { requests } => self.start_model_check(rt, machines, network, clients, *requests),
            LivenessCheck::Compact => {
                // A retired replica never reports its progress.
                let Some(table) = rt.scenario.table.clone().filter(|_| !machines.hosts.iter().any(|host| host.lost))
                else {
                    return self.finish_check(rt);
                };
                // With a small key map, compacting the records of the whole run takes many passes.
                let passes = rt.scenario.chaos / table.pause / table.known;
                let limit = (table.tombstones_stay_ms + 4 * table.segment_ms) * 1_000
                    + COMPACTION_TIMEOUT
                    + passes * COMPACTION_TICKS * rt.scenario.sizes.tick;
                self.start_client_task(rt, network, clients, workload::compaction_check(&rt.scenario, nth), limit);
            }
            LivenessCheck::Stop { target, down } => {
                let broker_index = machines.resolve(rt, *target);
                let (incarnation, failovers) =
                    (machines[broker_index].incarnation, transferable_groups(machines, broker_index));
                if machines[broker_index].process.is_none() {
                    return self.finish_check(rt);
                }
                machines[broker_index].stop_requested = Some(*down);
                machines.deliver(rt, broker_index, incarnation, Input::Stop);
                self.enter_step(rt, Step::Stopping { broker_index, failovers });
            }
            LivenessCheck::Kill { target, down, power } => {
                let broker_index = machines.resolve(rt, *target);
                if machines[broker_index].process.is_none() {
                    return self.finish_check(rt);
                }
                let mut failovers = transferable_groups(machines, broker_index);
                let majority = is_writable_without(rt, machines, broker_index);
                restart_after(rt, machines, network, oracles, broker_index, *power, *down);
                failovers.values_mut().for_each(|failover| failover.leaderless_since = Some(rt.now));
                let prober = clients.all.len();
                clients.add(rt, network, workload::liveness_write_probe(&rt.scenario, nth), 1_000);
                self.enter_step(rt, Step::Killed(Killed { broker_index, failovers, prober, majority }));
            }
            LivenessCheck::Silence { lasts } => {
                for client in 0..clients.all.len() as u32 {
                    clients.kill(rt, network, client, *lasts);
                }
                self.enter_step(rt, Step::Silent { lasts: *lasts, baseline: None });
            }
        }
    }

    fn start_client_task(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        program: Box<dyn Program>,
        limit: u64,
    ) {
        let client = clients.add(rt, network, program, 1_000);
        self.enter_step(rt, Step::ClientTask { client, limit });
    }

    fn start_model_check(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &mut Network,
        clients: &mut Clients,
        requests: u32,
    ) {
        if !can_run_model_check(rt, machines, clients) {
            return self.finish_check(rt);
        }
        let client = clients.all.len() as u32;
        clients.shared.model_check.client = Some(client);
        clients.add(rt, network, workload::model_checker(&rt.scenario, requests), 1_000);
        self.enter_step(
            rt,
            Step::ClientTask { client, limit: STEP_TIMEOUT + u64::from(requests) * MODEL_REQUEST_TIME },
        );
    }

    /// Describes the start of the current step.
    fn step_fact(&self, text: impl Into<String>) -> Fact {
        Fact::new(self.since, text)
    }
}

/// The gossip rounds for which the only founder waits for calls, and one in which it notices their end.
const FOUNDER_LISTENING_ROUNDS: u64 = 7;

/// Returns the time by which a cluster must have bootstrapped if no fault was injected.
pub(crate) fn bootstrap_deadline(rt: &Runtime) -> u64 {
    let scenario = &rt.scenario;
    // The only founder first listens on its peer port, which nodes have only in runs that scale.
    let listens = scenario.variations.scaling.is_some() && scenario.founders().len() == 1;
    let listening = if listens { FOUNDER_LISTENING_ROUNDS * scenario.settings().gossip_every.0 } else { 0 };
    scenario.spread + scenario.late + listening + rt.election_timeouts(BOOTSTRAP_ELECTIONS)
}

/// Checks that every initial voter has joined the cluster, unless a fault was injected.
pub(crate) fn check_bootstrapped(rt: &Runtime, machines: &Machines, oracles: &mut Oracles) {
    let disturbed = !rt.tally.faults.is_empty();
    let founders = rt.scenario.founders();
    let voters = machines.hosts.iter().filter(|host| founders.is_empty() || founders.contains(&host.config.node));
    let outside = voters.filter(|host| !host.has_joined).map(|host| host.index).next();
    if let Some(broker_index) = outside.filter(|_| !disturbed) {
        let limit = rt.election_timeouts(BOOTSTRAP_ELECTIONS);
        let problem =
            format!("broker {} has not joined a cluster, although all initial voters are running", broker_index + 1);
        let details =
            Details::new("the initial voters form a cluster", problem).fact(machines.start_fact(broker_index));
        report_late(rt, oracles, "born-late", details, limit, &[broker_index]);
    }
}
