//! Liveness checks ([`LivenessCheck`]): timed experiments that run one after another once all faults have ended.
//!
//! Most limits are multiples of the run's longest election timeout, plus slack for disk and network latency. Each check
//! starts when the cluster is idle: every broker is ready, every voter has caught up, and every partition is led by its
//! preferred leader.

use std::collections::BTreeMap;

use tidelog_core::broker::{GroupStatus, Status};
use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_properties::fields::invalid_requests;

use super::{Phase, SimEvent, World};
use crate::report::invariants;
use crate::scenario::Target;
use crate::scenario::{LivenessCheck, SECOND};
use crate::workload;
use crate::workload::program::Program;

/// Election timeouts until leadership has returned to the preferred leaders. Partitions move one at a time, each after
/// ten timeouts, and a transfer that comes too early is retried after another ten.
const PREFERRED_LEADER_ELECTIONS: u64 = 60;
/// Election timeouts until a killed leader is replaced. Allows for two split votes.
const FAIL_OVER_ELECTIONS: u64 = 4;
/// Election timeouts until a restarted broker is ready and all partitions are served.
const READY_ELECTIONS: u64 = 16;
/// Added to the limits for disk, network and step latency, in microseconds.
const SLACK: u64 = SECOND / 2;
/// Time within which an acknowledged record reaches a waiting consumer, in microseconds.
const DELIVERY_TIMEOUT: u64 = SECOND;
/// Election timeouts until a new consumer has the end offsets of all partitions.
const LISTEN_ELECTIONS: u64 = 4;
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
/// Downtime of a broker that is stopped while a consumer waits for records, in microseconds.
const LEADER_DOWNTIME: u64 = SECOND / 2;
/// Election timeouts until empty brokers have bootstrapped a cluster, counted from the start of the last one.
const BOOTSTRAP_ELECTIONS: u64 = 8;
/// How long the consumer waits before the first record is produced, in microseconds.
const PRODUCE_DELAY: u64 = SECOND / 2;
/// How long a broker may take to transfer leadership during a controlled shutdown, in microseconds.
const SHUTDOWN_TIMEOUT: u64 = SECOND;
/// Time within which background work finishes after the last client disconnects, in microseconds.
const IDLE_DELAY: u64 = 4 * SECOND;
/// The most journal writes that an idle broker may issue during a period without clients.
const SILENT_WRITES_MAX: u64 = 4;
/// The most steps that an idle broker may take per tick, for each Raft group and each broker.
const STEPS_PER_TICK_MAX: u64 = 8;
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

/// The leader change of one Raft group.
#[derive(Clone, Copy, Default, Debug)]
struct Failover {
    /// When the old leader stepped down or was killed.
    leaderless_since: Option<u64>,
    /// When another broker started serving.
    served_at: Option<u64>,
}

/// A broker's counters and leaders at one moment of a period without clients.
#[derive(Clone, PartialEq, Eq, Debug)]
struct IdleSnapshot {
    steps: u64,
    writes: u64,
    leaders: Vec<(RaftGroupId, Term, ReplicaId)>,
    /// Whether the broker is compacting a log. That takes many steps if few keys fit into memory.
    compacts: bool,
}

impl World {
    pub(super) fn longest_election(&self) -> u64 {
        crate::machine::host::longest_election(&self.scenario)
    }

    fn shortest_election(&self) -> u64 {
        let settings = self.scenario.settings();
        settings.tick.0 * u64::from(settings.election_ticks_min)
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
        let voters = self.hosts.iter().take(self.scenario.voters.max(1) as usize);
        let outside = voters.filter(|host| !host.member).map(|host| host.index).next();
        if let Some(broker_index) = outside.filter(|_| !disturbed) {
            let limit = self.election_timeouts(BOOTSTRAP_ELECTIONS);
            let problem = format!(
                "broker {} has not joined a cluster, although all initial voters are running",
                broker_index + 1
            );
            self.report_late("born-late", &problem, limit, &[broker_index]);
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
            self.report_stuck("a liveness check has not finished");
        }
    }

    /// Starts the check once the cluster is idle.
    fn start_when_idle(&mut self, check: &LivenessCheck) -> bool {
        match self.why_not_idle() {
            Some(problem) if self.now > self.liveness.since + self.election_timeouts(PREFERRED_LEADER_ELECTIONS) => {
                let limit = self.election_timeouts(PREFERRED_LEADER_ELECTIONS);
                self.report_late("not-at-rest", &format!("the cluster is not idle: {problem}"), limit, &[]);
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

    /// Starts the producer once the consumer has a Fetch waiting on a broker.
    fn poll_listening(&mut self, listener: u32, moves: Option<Target>) -> bool {
        let (since, now) = (self.liveness.since, self.now);
        let listens = self.clients[listener as usize].program.ready();
        if !listens && now > since + self.election_timeouts(LISTEN_ELECTIONS) {
            let limit = self.election_timeouts(LISTEN_ELECTIONS);
            self.report_late(
                "listens-late",
                "a consumer has not received the end offsets of all partitions",
                limit,
                &[],
            );
            return false;
        }
        if listens && now >= since + PRODUCE_DELAY {
            let waiting = |(_, status): &(u32, Option<Status>)| status.as_ref().map_or(0, |it| it.waiting_requests);
            if self.statuses().iter().map(waiting).sum::<u64>() == 0 {
                // Between two polls, there is briefly no pending Fetch.
                if now < since + 2 * PRODUCE_DELAY {
                    self.liveness.step = Step::Listening { listener, moves };
                    return true;
                }
                let problem = "no broker holds the consumer's Fetch request open, although there are no new records";
                self.report_late("does-not-wait", problem, now - since, &[]);
                return false;
            }
            let prober = self.clients.len();
            // A retired broker cannot be stopped to move its leadership.
            let moved = moves.map(|target| self.resolve(target));
            let moved = moved.filter(|broker_index| self.hosts[*broker_index as usize].process.is_some());
            if let Some(broker_index) = moved {
                let incarnation = self.hosts[broker_index as usize].incarnation;
                self.hosts[broker_index as usize].stop_requested = Some(LEADER_DOWNTIME);
                self.deliver(broker_index, incarnation, Input::Stop);
            }
            self.add_client(workload::liveness_write_probe(&self.scenario, self.liveness.done), 1_000);
            self.enter_step(Step::Writing { listener, prober, moved });
        } else {
            self.liveness.step = Step::Listening { listener, moves };
        }
        true
    }

    /// Checks that the consumer receives each acknowledged record in time, even if the leader changed.
    fn poll_writing(&mut self, check: &LivenessCheck, listener: u32, prober: usize, moved: Option<u32>) -> bool {
        // After a leader change the consumer must find the new leader and wait for its pending Fetch there.
        let limit = match (check, moved) {
            (LivenessCheck::Listen { wait, .. }, Some(_)) => {
                DELIVERY_TIMEOUT + wait + self.election_timeouts(FAIL_OVER_ELECTIONS)
            }
            (_, _) => DELIVERY_TIMEOUT,
        };
        let (first, all) = self.shared.overdue(limit, self.now);
        if let Some(((topic, partition, offset), at)) = first {
            let problem = format!(
                "a waiting consumer has not received offset {offset} of {topic}-{partition}, which was \
                     acknowledged at {}.{:06} s",
                at / SECOND,
                at % SECOND
            );
            self.report_late("heard-late", &problem, limit, &[]);
            return false;
        }
        if all && self.clients[prober].program.idle() {
            self.kill_client(listener, u64::MAX);
            match moved {
                Some(broker_index) => self.enter_step(Step::Restarting { broker_index, booted: None }),
                None => self.finish_check(),
            }
            return false;
        }
        self.liveness.step = Step::Writing { listener, prober, moved };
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
            let problem = format!("a client is still waiting for {}", program.waiting_for());
            self.report_late("managed-late", &problem, limit, &[]);
            return false;
        }
        self.liveness.step = Step::ClientTask { client, limit };
        true
    }

    /// Checks that a broker in controlled shutdown transfers its leadership and exits in time.
    fn poll_stopping(&mut self, broker_index: u32, failovers: BTreeMap<RaftGroupId, Failover>) -> bool {
        let stops = self.hosts[broker_index as usize].stop_requested.is_some();
        if stops && self.now > self.liveness.since + SHUTDOWN_TIMEOUT + SLACK {
            let problem = format!("broker {} has not finished its controlled shutdown", broker_index + 1);
            self.report_late("stopped-late", &problem, SHUTDOWN_TIMEOUT, &[]);
            return false;
        }
        if self.hosts[broker_index as usize].process.is_none() || stops {
            self.liveness.step = Step::Stopping { broker_index, failovers };
        } else if !self.report_slow_failover(
            &failovers,
            self.shortest_election(),
            "began its controlled shutdown",
            broker_index,
        ) {
            self.enter_step(Step::Restarting { broker_index, booted: None });
        }
        true
    }

    /// Checks that other brokers take over from a killed leader, and that producers make progress.
    fn poll_killed(
        &mut self,
        broker_index: u32,
        failovers: BTreeMap<RaftGroupId, Failover>,
        prober: usize,
        majority: bool,
    ) -> bool {
        let limit = self.election_timeouts(FAIL_OVER_ELECTIONS);
        if self.report_slow_failover(&failovers, limit, "was killed", broker_index) {
            return false;
        }
        let idle = self.clients[prober].program.idle();
        // The extra second covers the new producer's retry backoff.
        if majority && !idle && self.now > self.liveness.since + limit + SECOND {
            let problem = format!("a producer is still waiting for {}", self.clients[prober].program.waiting_for());
            self.report_late("producers-stand", &problem, limit + SECOND, &[broker_index]);
            return false;
        }
        let moved = failovers.values().all(|failover| failover.served_at.is_some());
        match moved && idle && self.hosts[broker_index as usize].process.is_some() {
            true => self.enter_step(Step::Restarting { broker_index, booted: None }),
            false => self.liveness.step = Step::Killed { broker_index, failovers, prober, majority },
        }
        true
    }

    /// Checks that a restarted broker becomes ready in time.
    fn poll_restarted(&mut self, broker_index: u32, booted: Option<u64>) -> bool {
        let booted = booted.or(self.hosts[broker_index as usize].process.is_some().then_some(self.now));
        let limit = self.election_timeouts(READY_ELECTIONS);
        match self.stuck_brokers() {
            None if booted.is_some() => self.finish_check(),
            Some(problem) if booted.is_some_and(|booted| self.now > booted + limit) => {
                let problem = format!("broker {} has restarted, but {problem}", broker_index + 1);
                self.report_late("ready-late", &problem, limit, &[broker_index]);
            }
            Some(_) | None => self.liveness.step = Step::Restarting { broker_index, booted },
        }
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

    fn led_groups(&self, broker_index: u32) -> impl Iterator<Item = RaftGroupId> {
        let process = self.hosts[broker_index as usize].process.as_ref();
        let groups = process.map(|process| process.broker.status().groups).unwrap_or_default();
        groups.into_iter().filter(|group| group.leading).map(|group| group.group)
    }

    /// Returns the Raft groups that a broker leads and that have a quorum without it.
    fn transferable_groups(&self, broker_index: u32) -> BTreeMap<RaftGroupId, Failover> {
        // After a broker is retired, only two of three replicas may be left.
        if self.hosts.iter().any(|host| host.lost) {
            return BTreeMap::new();
        }
        let others = self.voters_without(broker_index);
        let enough = |group: &RaftGroupId| others.get(group).is_some_and(|others| *others >= 2);
        self.led_groups(broker_index).filter(enough).map(|group| (group, Failover::default())).collect()
    }

    /// Counts the voters of each Raft group on all other brokers.
    fn voters_without(&self, broker_index: u32) -> BTreeMap<RaftGroupId, u32> {
        let mut voters = BTreeMap::new();
        for host in &self.hosts {
            let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
            for group in groups {
                *voters.entry(group.group).or_insert(0) += u32::from(group.votes && host.index != broker_index);
            }
        }
        voters
    }

    /// Whether every partition can acknowledge records without this broker.
    fn is_writable_without(&self, broker_index: u32) -> bool {
        let none_retired = self.hosts.iter().all(|host| !host.lost);
        let demanding = self.scenario.topics.iter().any(|topic| topic.min_insync > 2);
        none_retired && !demanding && self.voters_without(broker_index).values().all(|others| *others >= 2)
    }

    /// Reports a Raft group that was leaderless for more than `limit` microseconds. Returns whether there was one.
    fn report_slow_failover(
        &mut self,
        failovers: &BTreeMap<RaftGroupId, Failover>,
        limit: u64,
        why: &str,
        broker_index: u32,
    ) -> bool {
        let gap = |failover: &Failover| {
            failover.leaderless_since.map(|from| failover.served_at.unwrap_or(self.now).saturating_sub(from))
        };
        let slow = failovers.iter().find(|(_, failover)| gap(failover).is_some_and(|gap| gap > limit));
        let Some((group, _)) = slow else { return false };
        let problem = format!(
            "{} has had no active leader since broker {} {why}",
            invariants::group_name(*group),
            broker_index + 1
        );
        self.report_late("leaderless", &problem, limit, &[broker_index]);
        true
    }

    pub(super) fn why_not_idle(&self) -> Option<String> {
        self.stuck_brokers()
            .or_else(|| self.lagging_voter())
            .or_else(|| self.misplaced_leader())
            .or_else(|| self.short_isr())
    }

    /// Describes a partition that a broker reports as under-replicated, unless a broker has halted for good.
    fn short_isr(&self) -> Option<String> {
        let complete = self.hosts.iter().all(|host| !host.lost);
        self.hosts.iter().filter(|_| complete).find_map(|host| {
            host.process.as_ref()?.broker.inspect().metadata()?.topics.into_iter().find_map(|topic| {
                let short = topic.partitions.iter().find(|it| it.isr_nodes.len() < it.replica_nodes.len())?;
                let (node, name) = (host.config.node, topic.name.unwrap_or_default());
                Some(format!(
                    "broker {node} reports the ISR of {name}-{} as {:?}",
                    short.partition_index, short.isr_nodes
                ))
            })
        })
    }

    /// Describes a voter that lacks committed entries. Until it catches up, losing another broker would block commits.
    fn lagging_voter(&self) -> Option<String> {
        let running =
            || self.hosts.iter().filter_map(|host| Some((host.index + 1, host.process.as_ref()?.broker.status())));
        let mut committed = BTreeMap::new();
        for group in running().flat_map(|(_, status)| status.groups).filter(|group| group.serving) {
            committed.insert(group.group, group.commit);
        }
        for (node, status) in running() {
            let lacks = |group: &GroupStatus| {
                group.votes && committed.get(&group.group).is_some_and(|commit| group.persisted < *commit)
            };
            if let Some(group) = status.groups.iter().find(|group| lacks(group)) {
                return Some(format!(
                    "broker {node} lacks committed entries of {}",
                    invariants::group_name(group.group)
                ));
            }
        }
        None
    }

    /// Describes a partition that is not led by its preferred leader.
    fn misplaced_leader(&self) -> Option<String> {
        let running = self.hosts.iter().filter_map(|host| Some((host.index + 1, &host.process.as_ref()?.broker)));
        for (node, broker) in running {
            for group in broker.status().groups.into_iter().filter(|group| group.leading) {
                let preferred = broker.inspect().preferred_leader(group.group).filter(|preferred| preferred.0 != node);
                let available = preferred
                    .filter(|preferred| self.hosts.get(preferred.0 as usize - 1).is_some_and(|host| !host.lost));
                if let Some(preferred) = available {
                    let name = invariants::group_name(group.group);
                    return Some(format!(
                        "{name} is led by broker {node} instead of its preferred leader, broker {preferred}"
                    ));
                }
            }
        }
        None
    }

    /// Returns how long background work may continue after the last client is killed. Killed group members are removed
    /// only when their sessions expire.
    fn idle_delay(&self) -> u64 {
        let missed = self.scenario.groups.iter().map(|group| group.session + group.rebalance).max();
        IDLE_DELAY + missed.unwrap_or(0)
    }

    /// Waits out a period without clients, then checks that the brokers finished their background work and stayed idle.
    fn poll_silence(&mut self, lasts: u64, mut baseline: Option<(u64, Vec<IdleSnapshot>)>) {
        let since = self.liveness.since;
        // Evaluate at the last progress check before the clients restart.
        if self.now + super::progress::POLL_INTERVAL < since + lasts {
            // Postpone the baseline while leadership still has to move or logs are being compacted.
            let compacts = self.idle_snapshots().iter().any(|snapshot| snapshot.compacts);
            let moving = (self.misplaced_leader().is_some() || compacts) && self.now < since + lasts / 2;
            if baseline.is_none() && self.now >= since + self.idle_delay() && !moving {
                baseline = Some((self.now, self.idle_snapshots()));
            }
            self.liveness.step = Step::Silent { lasts, baseline };
            return;
        }
        // A saved run may specify a silence that is too short to take a baseline.
        let (from, before) = baseline.unwrap_or_default();
        let (after, settings) = (self.idle_snapshots(), self.scenario.settings());
        let ticks = (self.now - from) / settings.tick.0;
        // The expiry of an idle producer is a write, and with a short expiration time it happens during the silence.
        let expires_producers = self.scenario.sizes.producer_silence <= self.now;
        for (broker_index, (before, after)) in before.iter().zip(&after).enumerate() {
            let node = broker_index as u32 + 1;
            if before.leaders.is_empty() && after.leaders.is_empty() {
                continue;
            }
            let (steps, writes) = (after.steps - before.steps, after.writes - before.writes);
            let around = (after.leaders.len() + self.hosts.len()) as u64;
            let finding = if before.leaders != after.leaders {
                Some(("elected-idle", format!("broker {node} saw a leader change in an idle cluster")))
            } else if steps < ticks / 2 {
                Some((
                    "slept",
                    format!("idle broker {node} took only {steps} steps in {ticks} ticks: its timer does not fire"),
                ))
            } else if steps > ticks * around * STEPS_PER_TICK_MAX {
                Some(("busy-idle", format!("idle broker {node} took {steps} steps in {ticks} ticks")))
            } else if writes > SILENT_WRITES_MAX && !before.compacts && !expires_producers {
                Some(("busy-idle", format!("idle broker {node} wrote to its journal {writes} times")))
            } else {
                None
            };
            if let Some((property, problem)) = finding {
                return self.report_late(property, &problem, lasts, &[broker_index as u32]);
            }
        }
        if let Some(problem) = self.why_not_idle() {
            return self.report_late("not-at-rest", &problem, lasts, &[]);
        }
        let waiting = |(node, status): (u32, Option<Status>)| {
            status.filter(|status| status.waiting_requests + status.connections > 0).map(|_| node)
        };
        if let Some(node) = self.statuses().into_iter().find_map(waiting) {
            let problem =
                format!("broker {node} has open connections or pending requests, although no client is running");
            return self.report_late("nobody-there", &problem, lasts, &[node - 1]);
        }
        self.audit_idle();
        self.finish_check();
    }

    fn idle_snapshots(&self) -> Vec<IdleSnapshot> {
        let snapshot = |host: &crate::machine::host::Host| {
            let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
            let leaders = groups.iter().map(|group| (group.group, group.term, group.leader)).collect();
            let compacts = host.process.as_ref().is_some_and(|process| process.broker.inspect().is_compaction_behind());
            IdleSnapshot { steps: host.steps, writes: host.journal_writes, leaders, compacts }
        };
        self.hosts.iter().map(snapshot).collect()
    }

    fn report_late(&mut self, property: &str, problem: &str, limit: u64, broker_indexes: &[u32]) {
        let about = broker_indexes.iter().map(|broker_index| NodeId(broker_index + 1)).collect::<Vec<_>>();
        self.oracles.findings.late(property, problem, limit, &about);
    }

    /// Records that a new leader serves a Raft group whose failover is being timed.
    pub(super) fn liveness_on_serving(&mut self, broker_index: u32, group: RaftGroupId) {
        let now = self.now;
        if let Step::Stopping { broker_index: from, failovers } | Step::Killed { broker_index: from, failovers, .. } =
            &mut self.liveness.step
            && *from != broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.served_at = failover.served_at.or(Some(now));
        }
    }

    /// Records that a broker in controlled shutdown stepped down as a leader.
    pub(super) fn liveness_on_deposed(&mut self, broker_index: u32, group: RaftGroupId) {
        let now = self.now;
        if let Step::Stopping { broker_index: from, failovers } = &mut self.liveness.step
            && *from == broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.leaderless_since = failover.leaderless_since.or(Some(now));
        }
    }

    /// Checks a broker that completes its controlled shutdown: it must not lead a Raft group that another broker could
    /// lead.
    pub(super) fn liveness_on_shutdown(&mut self, at: u32) {
        let Step::Stopping { broker_index, failovers } = &self.liveness.step else { return };
        if self.phase != Phase::Liveness || *broker_index != at {
            return;
        }
        let kept = self.led_groups(at).find(|group| failovers.contains_key(group));
        if let Some(group) = kept {
            let problem = format!(
                "broker {} shut down as the leader of {}, although another broker could have taken over",
                at + 1,
                invariants::group_name(group)
            );
            return self.report_late("not-handed-over", &problem, self.now - self.liveness.since, &[at]);
        }
        // The broker must exit as soon as it leads no Raft group.
        let led =
            failovers.values().filter_map(|failover| failover.leaderless_since).max().unwrap_or(self.liveness.since);
        if self.led_groups(at).next().is_none() && self.now > led + SLACK {
            let problem = format!(
                "broker {} had transferred all its leadership but had not finished its controlled shutdown",
                at + 1
            );
            self.report_late("stopped-late", &problem, self.now - led, &[at]);
        }
    }
}
