//! The check in which one fault stays ([`LastingFault`]). It precedes the other liveness checks.
//!
//! 1. A client joins a group and opens a transaction. It is killed as the fault begins.
//! 2. While the fault stays, the `isr` oracle holds what each broker reports to its deadline. Probes must get their
//!    writes, commits and admin calls through, and must see the dead client time out. Connect must deliver new rows.
//! 3. The metrics must show what the probes have done.
//! 4. The fault ends, and the reports must follow in time.

use tidelog_core::broker::{Broker, Metrics};
use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_properties::{Details, Fact};

use super::{FAIL_OVER_ELECTIONS, STEP_TIMEOUT};
use crate::machine::host::{self, Impairment};
use crate::oracle::cluster_state::{ReportLimits, metrics_of};
use crate::scenario::plan::IsolationDirection;
use crate::scenario::{LastingFault, LastingFaultKind, SECOND};
use crate::workload::lasting_fault::{self, COMMITTED, GROUP, Probe, REQUEST_TIMEOUT, STRICT_TOPIC, TOPIC};
use crate::world::World;

/// How long the fault stays after the deadline of the reports, in microseconds. They must stay true for that time.
const OBSERVATION: u64 = 3 * SECOND / 4;
/// The time within which the metrics must show what a probe has done, in microseconds.
const METRICS_LIMIT: u64 = 3 * SECOND / 2;
/// The time that a probe's call takes at most on top of a failover, in microseconds.
const CALL_TIME: u64 = 2 * SECOND;
/// The number of request timeouts that a probe may lose on a broker that accepts connections but does not respond.
const LOST_REQUESTS: u64 = 5;
/// No fault stays for this long, in microseconds.
const FOREVER: u64 = 10 * STEP_TIMEOUT;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    AwaitingIdle,
    Preparing,
    /// The metrics must show the member and its open transaction.
    Prepared,
    Lasting,
    Committing,
    /// The metrics must show the group's lag and the ends of the transactions.
    Measuring,
    Recovering,
    CleaningUp,
    Done,
}

/// The progress of the check.
#[derive(Debug, Default)]
pub(super) struct LastingCheck {
    stage: Stage,
    /// When the stage was first polled.
    since: Option<u64>,
    probes: Vec<u32>,
    /// The index of each affected broker.
    victims: Vec<u32>,
    /// The id of the network fault, if it is one.
    fault: u64,
    /// Whether the controller, the coordinators and the probes' partitions keep a majority.
    has_quorum: bool,
    /// The transactions that the other brokers had committed and timed out before the fault. `None` if a coordinator
    /// may have been deposed since, which counts nothing that it had in flight.
    transactions_before: Option<(u64, u64)>,
}

impl LastingCheck {
    /// Notes that a broker has stepped down as a leader.
    pub(super) fn on_deposed(&mut self, broker_index: u32) {
        if !self.victims.contains(&broker_index) {
            self.transactions_before = None;
        }
    }
}

impl LastingFaultKind {
    /// Completes the sentence "Broker 1 ...".
    fn action(self) -> &'static str {
        match self {
            Self::Kill => "is killed",
            Self::Power | Self::TwoDown => "loses power",
            Self::Stop => "shuts down gracefully",
            Self::Isolate => "is cut off from all brokers and clients",
            Self::Pause => "is paused",
            Self::FullDisk => "has a full disk",
            Self::HungDisk => "has a disk that completes no operation",
        }
    }
}

impl World {
    /// Advances the check, and returns whether it is over. Called at every progress check.
    pub(in crate::world) fn poll_lasting_fault(&mut self) -> bool {
        let stage = self.liveness.lasting.stage;
        let fault = if stage == Stage::Done { None } else { self.scenario.variations.lasting_fault };
        let Some(fault) = fault else {
            self.shared.lasting_fault.is_over = true;
            return true;
        };
        if let Some((limit, problem)) = self.shared.lasting_fault.overdue.take() {
            self.report_during_fault("stalled-in-fault", problem, limit);
            return false;
        }
        let since = *self.liveness.lasting.since.get_or_insert(self.now);
        let result = match stage {
            // A retired broker is a fault that stays already.
            Stage::AwaitingIdle if self.hosts.iter().any(|host| host.lost) => Ok(Stage::Done),
            Stage::AwaitingIdle => self.await_replicas().and_then(|()| self.prepare_lasting_fault()),
            Stage::Preparing => self.await_probes().map(|()| Stage::Prepared),
            Stage::Prepared => self.await_prepared_metrics().map(|()| self.begin_lasting_fault(fault)),
            Stage::Lasting => self.await_effects(fault.kind, since).map(|()| self.commit_or_end(fault.kind)),
            Stage::Committing => self.await_probes().map(|()| Stage::Measuring),
            Stage::Measuring => self.await_final_metrics().map(|()| self.end_lasting_fault(fault.kind)),
            Stage::Recovering => self.await_replicas().map(|()| {
                self.start_probe(false, Probe::cleaning_up);
                Stage::CleaningUp
            }),
            Stage::CleaningUp => self.await_probes().map(|()| Stage::Done),
            Stage::Done => unreachable!("the check is over"),
        };
        let is_about_metrics = matches!(stage, Stage::Prepared | Stage::Measuring);
        match result {
            Ok(stage) => {
                (self.liveness.lasting.stage, self.liveness.lasting.since) = (stage, None);
                self.start_liveness_checks();
                return self.poll_lasting_fault();
            }
            Err(problem) if is_about_metrics && self.now > since + METRICS_LIMIT => {
                self.report_during_fault("wrong-metric", problem, METRICS_LIMIT);
            }
            Err(problem) if self.now > since + STEP_TIMEOUT => self.report_stuck(problem),
            Err(_) => {}
        }
        false
    }

    fn report_during_fault(&mut self, rule: &'static str, problem: Details, limit: u64) {
        let impaired = self.hosts.iter().filter_map(|host| Some((host.config.node, host.impairment?)));
        let facts =
            impaired.map(|(node, it)| Fact::broker(it.since, node, format!("{}, and that stays", it.kind.action())));
        let problem = problem.facts(facts);
        let victims = self.liveness.lasting.victims.clone();
        self.report_late(rule, problem, limit, &victims);
    }

    /// Waits until all replicas are in sync. Leadership may still be on its way back to the preferred leaders.
    fn await_replicas(&self) -> Result<(), Details> {
        self.stuck_brokers().or_else(|| self.lagging_voter()).or_else(|| self.short_isr()).map_or(Ok(()), Err)
    }

    fn await_probes(&self) -> Result<(), Details> {
        let mut probes = self.liveness.lasting.probes.iter().map(|client| *client as usize);
        probes.find(|client| !self.clients[*client].program.idle()).map_or(Ok(()), |it| Err(self.waiting_client(it)))
    }

    /// Starts a client. If `may_hang`, some broker may accept its requests without ever responding.
    fn start_probe(&mut self, may_hang: bool, script: impl FnOnce(Probe) -> Probe) {
        let lost = u64::from(may_hang) * LOST_REQUESTS * REQUEST_TIMEOUT;
        let limit = self.election_timeouts(FAIL_OVER_ELECTIONS) + CALL_TIME + lost;
        let probe = script(Probe::new(&self.scenario, self.liveness.lasting.probes.len() as u64, self.now, limit));
        self.liveness.lasting.probes.push(self.clients.len() as u32);
        self.add_client(Box::new(probe), 1_000);
    }

    fn prepare_lasting_fault(&mut self) -> Result<Stage, Details> {
        let workers = &self.shared.workers;
        if self.scenario.variations.connect_cluster.is_some() && !workers.awaits_broker_fault && !workers.finished {
            return Err(Details::new("all tasks run", format!("Connect is waiting for {}", workers.waiting_for)));
        }
        self.start_probe(false, Probe::preparing);
        Ok(Stage::Preparing)
    }

    /// Returns the running brokers that the fault spares.
    fn spared_brokers(&self) -> impl Iterator<Item = &Broker> {
        let spared = self.hosts.iter().filter(|host| host.impairment.is_none_or(|it| !it.kind.is_silent()));
        spared.filter_map(|host| Some(&host.process.as_ref()?.broker))
    }

    fn sum_of_metrics(&self, value: impl Fn(&Metrics) -> u64) -> u64 {
        self.spared_brokers().map(|broker| value(&metrics_of(broker))).sum()
    }

    fn expect_metric(&self, name: &str, least: u64, value: impl Fn(&Metrics) -> u64) -> Result<(), Details> {
        let sum = self.sum_of_metrics(value);
        if sum >= least {
            return Ok(());
        }
        Err(Details::new(format!("{name} of at least {least}"), format!("the brokers report {name} of {sum} in all")))
    }

    fn await_prepared_metrics(&self) -> Result<(), Details> {
        self.expect_metric("a number of group members", 1, |it| it.consumer_groups.members)?;
        if lasting_fault::has_transactions(&self.scenario) {
            self.expect_metric("a number of open transactions", 1, |it| it.transactions.open)?;
            let partitions = self.scenario.brokers.into();
            self.expect_metric("a lag of the last stable offsets", partitions, |it| it.last_stable_offset_lag)?;
        }
        Ok(())
    }

    fn await_final_metrics(&self) -> Result<(), Details> {
        let groups = self.partition_groups(TOPIC);
        let replicas = self.spared_brokers().flat_map(|broker| broker.status().groups);
        let leaders = replicas.filter(|replica| replica.serving && groups.contains(&replica.group));
        let lag: u64 = leaders.map(|leader| leader.next_offset.0.abs_diff(COMMITTED.0)).sum();
        let is_own = |group: &str, topic: &str| group == GROUP && topic == TOPIC;
        let reported =
            self.sum_of_metrics(|it| it.lags.iter().filter(|it| is_own(&it.group, &it.topic)).map(|it| it.lag).sum());
        if reported != lag {
            let observed = format!("the brokers report a lag of {reported} for the group {GROUP}, whose lag is {lag}");
            return Err(Details::new(format!("a lag of {lag}"), observed));
        }
        if let Some((commits, timeouts)) = self.liveness.lasting.transactions_before {
            self.expect_metric("a number of committed transactions", commits + 1, |it| it.transactions.commits)?;
            self.expect_metric("a number of timed out transactions", timeouts + 1, |it| it.transactions.timeouts)?;
            self.expect_metric("a number of aborted transactions", timeouts + 1, |it| it.transactions.aborts)?;
        }
        Ok(())
    }

    /// Returns the Raft group of each partition of a topic.
    fn partition_groups(&self, topic: &str) -> Vec<RaftGroupId> {
        self.spared_brokers().find_map(|broker| broker.inspect().topic(topic)).unwrap_or_default().1
    }

    fn begin_lasting_fault(&mut self, LastingFault { kind, target, .. }: LastingFault) -> Stage {
        let victim = self.resolve(target);
        let next = (kind == LastingFaultKind::TwoDown).then_some((victim + 1) % self.scenario.brokers);
        let victims: Vec<u32> = [victim].into_iter().chain(next).collect();
        let voters = self.voters_without(victim);
        let needed =
            [TOPIC, OFFSETS_TOPIC, "__transaction_state"].into_iter().flat_map(|topic| self.partition_groups(topic));
        let has_majorities = needed.chain([RaftGroupId::CONTROLLER]).all(|group| voters.get(&group) >= Some(&2));
        let has_quorum = has_majorities && !matches!(kind, LastingFaultKind::TwoDown | LastingFaultKind::HungDisk);
        let replicas = self.hosts[victim as usize].process.as_ref().map(|it| it.broker.status().groups);
        let replica = |group: &RaftGroupId| replicas.iter().flatten().find(|replica| replica.group == *group);
        let strict_partition = self.partition_groups(STRICT_TOPIC).iter().position(|group| replica(group).is_some());
        // A leader must store a record itself, and cannot know that its disk will never respond.
        let is_blocked = |group| kind == LastingFaultKind::HungDisk && replica(group).is_some_and(|it| it.leading);
        let groups = self.partition_groups(TOPIC);
        let writable: Vec<i32> =
            (0..).zip(&groups).filter(|(_, group)| !is_blocked(group)).map(|(nth, _)| nth).collect();

        self.kill_client(self.liveness.lasting.probes[0], u64::MAX);
        self.liveness.lasting.victims.clone_from(&victims);
        self.liveness.lasting.has_quorum = has_quorum;
        victims.into_iter().for_each(|broker_index| self.impair(broker_index, kind));
        if kind.is_silent() && lasting_fault::has_transactions(&self.scenario) {
            let commits = self.sum_of_metrics(|it| it.transactions.commits);
            let timeouts = self.sum_of_metrics(|it| it.transactions.timeouts);
            self.liveness.lasting.transactions_before = Some((commits, timeouts));
        }
        // Workers wait for half a minute on a broker that does not respond.
        self.shared.lasting_fault.rows_due =
            has_quorum && kind.ends_process() && self.shared.workers.awaits_broker_fault;
        if has_quorum {
            self.start_probe(!kind.ends_process(), Probe::progressing);
        }
        if !kind.is_silent() {
            let lasts = ReportLimits::new(&self.scenario).of(kind) + OBSERVATION;
            self.start_probe(true, |probe| probe.writing(&writable, lasts));
        } else if has_quorum {
            let session = host::options(&self.scenario).broker_session_timeout.0;
            let node = victim as i32 + 1;
            let strict_partition = strict_partition.map(|it| it as i32);
            self.start_probe(!kind.ends_process(), |probe| probe.administering(node, strict_partition, session));
        }
        Stage::Lasting
    }

    fn impair(&mut self, broker_index: u32, kind: LastingFaultKind) {
        let until = self.now + FOREVER;
        let text = format!("fault: broker {} {}, and that stays", broker_index + 1, kind.action());
        self.add_lasting_fault(broker_index, text, STEP_TIMEOUT);
        self.tally.mark("lasting_fault");
        let host = &mut self.hosts[broker_index as usize];
        host.impairment = Some(Impairment { kind, since: self.now });
        match kind {
            LastingFaultKind::Kill => drop(self.end_process(broker_index, false)),
            LastingFaultKind::Power | LastingFaultKind::TwoDown => drop(self.end_process(broker_index, true)),
            LastingFaultKind::Stop => {
                host.stop_requested = Some(FOREVER);
                let incarnation = host.incarnation;
                self.deliver(broker_index, incarnation, Input::Stop);
            }
            LastingFaultKind::Isolate => {
                self.liveness.lasting.fault = self.next_fault;
                self.next_fault += 1;
                self.isolate(self.liveness.lasting.fault, broker_index, IsolationDirection::Both, true);
                self.network_faults_until = until;
            }
            LastingFaultKind::Pause => (host.paused_until, host.excused_until) = (until, until),
            LastingFaultKind::FullDisk => self.set_full_until(broker_index, until),
            LastingFaultKind::HungDisk => self.hang_disk(broker_index, until),
        }
    }

    /// Waits until the probes are done, and the reports have been true since their deadline.
    fn await_effects(&self, kind: LastingFaultKind, since: u64) -> Result<(), Details> {
        self.await_probes()?;
        let is_early = self.now < since + ReportLimits::new(&self.scenario).of(kind) + OBSERVATION;
        if is_early || self.oracles.has_wrong_reports() {
            return Err(Details::new("the reports become true", "what the brokers report keeps changing"));
        }
        if self.shared.lasting_fault.rows_due && !self.shared.workers.finished {
            return Err(Details::new("Connect delivers new rows", "the sink has not received them"));
        }
        Ok(())
    }

    fn commit_or_end(&mut self, kind: LastingFaultKind) -> Stage {
        if !self.liveness.lasting.has_quorum {
            return self.end_lasting_fault(kind);
        }
        self.start_probe(!kind.ends_process(), Probe::committing);
        Stage::Committing
    }

    fn end_lasting_fault(&mut self, kind: LastingFaultKind) -> Stage {
        for broker_index in std::mem::take(&mut self.liveness.lasting.victims) {
            self.add_to_timeline(Some(broker_index), format!("the fault of {} ends", name(broker_index)));
            let host = &mut self.hosts[broker_index as usize];
            host.impairment = None;
            let incarnation = host.incarnation;
            match kind {
                LastingFaultKind::Isolate => {
                    self.end_fault(self.liveness.lasting.fault);
                    self.network_faults_until = self.now;
                }
                LastingFaultKind::Pause => {
                    (host.paused_until, host.excused_until) = (self.now, self.now);
                    self.resume_steps(broker_index);
                }
                LastingFaultKind::FullDisk => {
                    host.full_until = self.now;
                    host.volume.iter_mut().for_each(|volume| volume.enlarge());
                }
                LastingFaultKind::HungDisk => {
                    host.excused_until = self.now;
                    self.resume_disk();
                }
                _ => self.boot(broker_index, incarnation),
            }
        }
        Stage::Recovering
    }
}

fn name(broker_index: u32) -> String {
    format!("broker {}", NodeId(broker_index + 1))
}
