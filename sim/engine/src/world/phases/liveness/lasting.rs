//! The check in which one fault stays ([`LastingFault`]). It precedes the other liveness checks.
//!
//! 1. A client joins a group and opens a transaction. It is killed as the fault begins.
//! 2. While the fault stays, the `isr` oracle holds what each broker reports to its deadline. Probes must get their
//!    writes, commits and admin calls through, and must see the dead client time out. Connect must deliver new rows.
//! 3. The metrics must show what the probes have done.
//! 4. The fault ends, and the reports must follow in time.

use tidelog_broker::broker::{Broker, Metrics};
use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::failover::voters_without;
use super::{FAIL_OVER_ELECTIONS, Liveness, STEP_TIMEOUT};
use crate::disturbances::Disturbance;
use crate::machine::host;
use crate::machine::host::Impairment;
use crate::network::only;
use crate::oracle::Oracles;
use crate::oracle::cluster_state::{ReportLimits, metrics_of};
use crate::scenario::plan::IsolationDirection;
use crate::scenario::{LastingFault, LastingFaultKind, SECOND};
use crate::workload::lasting_fault;
use crate::workload::lasting_fault::{COMMITTED, GROUP, Probe, REQUEST_TIMEOUT, STRICT_TOPIC, TOPIC};
use crate::world::checks::{report_late, report_stuck};
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::cluster::brokers::{boot, end_process};
use crate::world::faults::disks::DiskFaults;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// How long the fault stays after the deadline of the reports, in microseconds. They must stay true for that time.
const OBSERVATION: u64 = 3 * SECOND / 4;
/// The time within which the metrics must show what a probe has done, in microseconds.
const METRICS_LIMIT: u64 = 3 * SECOND / 2;
/// The time that a probe's call takes at most on top of a failover, in microseconds.
const CALL_TIME: u64 = 2 * SECOND;
/// The number of request timeouts that a probe may lose on a broker that accepts connections but does not respond.
const LOST_REQUESTS: u64 = 5;
/// The bandwidth of a full link in bytes per second, and the size of the records that fill it.
const FULL_LINK_RATE: u64 = 200_000;
const FULL_LINK_RECORD_BYTES: usize = 48_000;
/// The election timeouts that a slow lookup takes.
const SLOW_LOOKUP_ELECTIONS: u64 = 2;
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
    /// The value of [`elections`] before the fault.
    elections_before: u64,
}

impl LastingFaultKind {
    fn is_of_network(self) -> bool {
        matches!(self, Self::Isolate | Self::Deaf | Self::Mute | Self::BrokenLink | Self::FullLink | Self::SlowNames)
    }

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
            Self::Overload => "is overloaded",
            Self::Deaf => "receives nothing from the other brokers",
            Self::Mute => "cannot reach the other brokers",
            Self::BrokenLink => "is at one end of a broken link",
            Self::FullLink => "has a slow link, like all others",
            Self::SlowNames => "restarts with a slow resolver",
        }
    }
}

impl LastingCheck {
    /// Notes that a broker has stepped down as a leader.
    pub(super) fn on_deposed(&mut self, broker_index: u32) {
        if !self.victims.contains(&broker_index) {
            self.transactions_before = None;
        }
    }

    fn report_during_fault(
        &self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        rule: &'static str,
        problem: Details,
        limit: u64,
    ) {
        let impaired = machines.hosts.iter().filter_map(|host| Some((host.config.node, host.impairment?)));
        let facts =
            impaired.map(|(node, it)| Fact::broker(it.since, node, format!("{}, and that stays", it.kind.action())));
        let problem = problem.facts(facts);
        let victims = self.victims.clone();
        report_late(rt, oracles, rule, problem, limit, &victims);
    }

    fn await_probes(&self, clients: &Clients) -> Result<(), Details> {
        let mut probes = self.probes.iter().map(|client| *client as usize);
        probes.find(|client| !clients.all[*client].program.idle()).map_or(Ok(()), |it| Err(clients.waiting_client(it)))
    }

    /// Starts a client. If `may_hang`, some broker may accept its requests without ever responding.
    fn start_probe(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        may_hang: bool,
        script: impl FnOnce(Probe) -> Probe,
    ) {
        let lost = u64::from(may_hang) * LOST_REQUESTS * REQUEST_TIMEOUT;
        let limit = rt.election_timeouts(FAIL_OVER_ELECTIONS) + CALL_TIME + lost;
        let probe = script(Probe::new(&rt.scenario, self.probes.len() as u64, rt.now, limit));
        self.probes.push(clients.add(rt, network, probe.into_workload(), 1_000));
    }

    fn prepare_lasting_fault(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
    ) -> Result<Stage, Details> {
        let workers = &clients.shared.workers;
        if rt.scenario.variations.connect_cluster.is_some() && !workers.awaits_broker_fault && !workers.finished {
            return Err(Details::new("all tasks run", format!("Connect is waiting for {}", workers.waiting_for)));
        }
        self.start_probe(rt, network, clients, false, Probe::preparing);
        Ok(Stage::Preparing)
    }

    fn await_final_metrics(&self, machines: &Machines) -> Result<(), Details> {
        let groups = partition_groups(machines, TOPIC);
        let replicas = spared_brokers(machines).flat_map(|broker| broker.status().groups);
        let leaders = replicas.filter(|replica| replica.serving && groups.contains(&replica.group));
        let lag: u64 = leaders.map(|leader| leader.next_offset.0.abs_diff(leader.log_start.max(COMMITTED).0)).sum();
        let is_own = |group: &str, topic: &str| group == GROUP && topic == TOPIC;
        let reported = sum_of_metrics(machines, |it| {
            it.lags.iter().filter(|it| is_own(&it.group, &it.topic)).map(|it| it.lag).sum()
        });
        if reported != lag {
            let observed = format!("the brokers report a lag of {reported} for the group {GROUP}, whose lag is {lag}");
            return Err(Details::new(format!("a lag of {lag}"), observed));
        }
        if let Some((commits, timeouts)) = self.transactions_before {
            expect_metric(machines, "a number of committed transactions", commits + 1, |it| it.transactions.commits)?;
            expect_metric(machines, "a number of timed out transactions", timeouts + 1, |it| it.transactions.timeouts)?;
            expect_metric(machines, "a number of aborted transactions", timeouts + 1, |it| it.transactions.aborts)?;
        }
        Ok(())
    }

    fn begin_lasting_fault(
        &mut self,
        cluster: &mut Cluster,
        disk_faults: &mut DiskFaults,
        LastingFault { kind, target, .. }: LastingFault,
    ) -> Stage {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let victim = machines.resolve(rt, target);
        let next = matches!(kind, LastingFaultKind::TwoDown | LastingFaultKind::BrokenLink)
            .then_some((victim + 1) % rt.scenario.brokers);
        let victims: Vec<u32> = [victim].into_iter().chain(next).collect();
        let voters = voters_without(machines, victim);
        let needed = [TOPIC, OFFSETS_TOPIC, "__transaction_state"]
            .into_iter()
            .flat_map(|topic| partition_groups(machines, topic));
        let has_majorities = needed.chain([RaftGroupId::CONTROLLER]).all(|group| voters.get(&group) >= Some(&2));
        // A full link is too slow for the deadlines of that probe, and has one of its own.
        let is_blocking =
            matches!(kind, LastingFaultKind::TwoDown | LastingFaultKind::HungDisk | LastingFaultKind::FullLink);
        let has_quorum = has_majorities && !is_blocking;
        let replicas = machines[victim].process.as_ref().map(|it| it.broker.status().groups);
        let replica = |group: &RaftGroupId| replicas.iter().flatten().find(|replica| replica.group == *group);
        let strict_partition =
            partition_groups(machines, STRICT_TOPIC).iter().position(|group| replica(group).is_some());
        // A leader must store a record itself, and cannot know that its disk will never respond.
        let is_blocked = |group| kind == LastingFaultKind::HungDisk && replica(group).is_some_and(|it| it.leading);
        let groups = partition_groups(machines, TOPIC);
        let writable: Vec<i32> =
            (0..).zip(&groups).filter(|(_, group)| !is_blocked(group)).map(|(nth, _)| nth).collect();

        clients.kill(rt, network, self.probes[0], u64::MAX);
        self.victims = victims;
        self.has_quorum = has_quorum;
        self.elections_before = elections(rt);
        self.fault = network.new_fault_id();
        self.impair_victims(rt, machines, network, oracles, disk_faults, kind);
        if kind.is_silent() && lasting_fault::has_transactions(&rt.scenario) {
            let commits = sum_of_metrics(machines, |it| it.transactions.commits);
            let timeouts = sum_of_metrics(machines, |it| it.transactions.timeouts);
            self.transactions_before = Some((commits, timeouts));
        }
        // Workers wait for half a minute on a broker that does not respond.
        clients.shared.lasting_fault.rows_due =
            has_quorum && kind.ends_process() && clients.shared.workers.awaits_broker_fault;
        if has_quorum {
            self.start_probe(rt, network, clients, !kind.ends_process(), Probe::progressing);
        }
        if kind == LastingFaultKind::BrokenLink && has_quorum {
            let delay = 2 * ReportLimits::new(&rt.scenario).of(LastingFaultKind::Mute);
            self.start_probe(rt, network, clients, true, |probe| probe.placing(delay));
        }
        if kind == LastingFaultKind::FullLink {
            self.start_probe(rt, network, clients, true, |probe| probe.flooding(FULL_LINK_RECORD_BYTES));
        } else if !kind.is_silent() {
            let lasts = ReportLimits::new(&rt.scenario).of(kind) + OBSERVATION;
            self.start_probe(rt, network, clients, true, |probe| probe.writing(&writable, lasts));
        } else if has_quorum {
            let session = host::settings(&rt.scenario).broker_session_timeout.0;
            let node = victim as i32 + 1;
            let strict_partition = strict_partition.map(|it| it as i32);
            self.start_probe(rt, network, clients, !kind.ends_process(), |probe| {
                probe.administering(node, strict_partition, session)
            });
        }
        Stage::Lasting
    }

    fn impair_victims(
        &self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        disk_faults: &mut DiskFaults,
        kind: LastingFaultKind,
    ) {
        let until = rt.now + FOREVER;
        for &broker_index in &self.victims {
            let text = format!("fault: broker {} {}, and that stays", broker_index + 1, kind.action());
            rt.add_lasting_fault(broker_index, text, STEP_TIMEOUT);
            rt.tally.mark("lasting_fault");
            if kind.is_of_network() {
                rt.disturbances.add(Disturbance::Network, until);
            }
            let host = &mut machines[broker_index];
            host.impairment = Some(Impairment { kind, since: rt.now });
            match kind {
                LastingFaultKind::Kill | LastingFaultKind::Power | LastingFaultKind::TwoDown => {
                    let power = kind != LastingFaultKind::Kill;
                    end_process(rt, machines, network, oracles, broker_index, power);
                }
                LastingFaultKind::Stop => {
                    host.stop_requested = Some(FOREVER);
                    let incarnation = host.incarnation;
                    machines.deliver(rt, broker_index, incarnation, Input::Stop);
                }
                LastingFaultKind::Isolate => {
                    network.isolate(rt, self.fault, broker_index, IsolationDirection::Both, true)
                }
                LastingFaultKind::Deaf => {
                    network.isolate(rt, self.fault, broker_index, IsolationDirection::Deaf, false)
                }
                LastingFaultKind::Mute => {
                    network.isolate(rt, self.fault, broker_index, IsolationDirection::Mute, false)
                }
                LastingFaultKind::BrokenLink => {
                    let is_one_way = rt.scenario.seed.is_multiple_of(2);
                    if self.victims[0] == broker_index {
                        network.net.cut(self.fault, only(broker_index), only(self.victims[1]));
                    } else if !is_one_way {
                        network.net.cut(self.fault, only(broker_index), only(self.victims[0]));
                    }
                }
                LastingFaultKind::FullLink => network.net.bandwidth.host_rate = Some(FULL_LINK_RATE),
                LastingFaultKind::SlowNames => {
                    let delay = rt.election_timeouts(SLOW_LOOKUP_ELECTIONS);
                    network.transport.slow_names = Some((broker_index, delay));
                    let incarnation = end_process(rt, machines, network, oracles, broker_index, false);
                    boot(rt, machines, network, oracles, broker_index, incarnation);
                }
                LastingFaultKind::Pause => {
                    host.paused_until = until;
                    rt.disturbances.add(Disturbance::Slow(host.config.node), until);
                }
                LastingFaultKind::FullDisk => machines.set_full_until(rt, oracles, broker_index, until),
                LastingFaultKind::HungDisk => disk_faults.hang_disk(machines, broker_index, until),
                LastingFaultKind::Overload => host.overloaded_until = until,
            }
        }
    }

    /// Waits until the probes are done, and the reports have been true since their deadline.
    fn await_effects(
        &self,
        rt: &Runtime,
        machines: &Machines,
        clients: &Clients,
        oracles: &Oracles,
        kind: LastingFaultKind,
        since: u64,
    ) -> Result<(), Details> {
        self.await_probes(clients)?;
        let is_early = rt.now < since + ReportLimits::new(&rt.scenario).of(kind) + OBSERVATION;
        if is_early || oracles.has_wrong_reports() {
            return Err(Details::new("the reports become true", "what the brokers report keeps changing"));
        }
        if clients.shared.lasting_fault.rows_due && !clients.shared.workers.finished {
            return Err(Details::new("Connect delivers new rows", "the sink has not received them"));
        }
        if kind == LastingFaultKind::SlowNames { await_replicas(machines) } else { Ok(()) }
    }

    fn end_lasting_fault(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        disk_faults: &mut DiskFaults,
        kind: LastingFaultKind,
    ) -> Stage {
        for broker_index in std::mem::take(&mut self.victims) {
            rt.add_to_timeline(Some(broker_index), format!("the fault of {} ends", name(broker_index)));
            let host = &mut machines[broker_index];
            host.impairment = None;
            let incarnation = host.incarnation;
            match kind {
                _ if kind.is_of_network() => {
                    network.end_fault(self.fault);
                    network.net.bandwidth.host_rate = None;
                    network.transport.slow_names = None;
                    rt.disturbances.end(Disturbance::Network, rt.now);
                }
                LastingFaultKind::Pause => {
                    host.paused_until = rt.now;
                    rt.disturbances.end(Disturbance::Slow(host.config.node), rt.now);
                    machines.resume_steps(rt, broker_index);
                }
                LastingFaultKind::FullDisk => {
                    host.full_until = rt.now;
                    host.volume.iter_mut().for_each(|volume| volume.enlarge());
                }
                LastingFaultKind::HungDisk => {
                    rt.disturbances.end(Disturbance::Slow(host.config.node), rt.now);
                    disk_faults.resume_disk(rt, machines);
                }
                LastingFaultKind::Overload => {
                    host.overloaded_until = rt.now;
                    rt.disturbances.end(Disturbance::Slow(host.config.node), rt.now);
                }
                _ => boot(rt, machines, network, oracles, broker_index, incarnation),
            }
        }
        Stage::Recovering
    }
}

impl Liveness {
    /// Advances the check, and returns whether it is over. Called at every progress check.
    pub(crate) fn poll_lasting_fault(&mut self, cluster: &mut Cluster, disk_faults: &mut DiskFaults) -> bool {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let stage = self.lasting.stage;
        let fault = if stage == Stage::Done { None } else { rt.scenario.variations.lasting_fault };
        let Some(fault) = fault else {
            clients.shared.lasting_fault.is_over = true;
            return true;
        };
        if let Some((limit, problem)) = clients.shared.lasting_fault.overdue.take() {
            self.lasting.report_during_fault(rt, machines, oracles, "stalled-in-fault", problem, limit);
            return false;
        }
        let since = *self.lasting.since.get_or_insert(rt.now);
        if (stage, fault.kind) == (Stage::Lasting, LastingFaultKind::FullLink)
            && elections(rt) > self.lasting.elections_before
        {
            let problem =
                Details::new("the producer waits, and the leaders stay", "a leader is replaced by an election");
            self.lasting.report_during_fault(rt, machines, oracles, "elected-on-full-link", problem, rt.now - since);
            return false;
        }
        let result = match stage {
            // A retired broker is a fault that stays already.
            Stage::AwaitingIdle if machines.hosts.iter().any(|host| host.lost) => Ok(Stage::Done),
            Stage::AwaitingIdle => {
                await_replicas(machines).and_then(|()| self.lasting.prepare_lasting_fault(rt, network, clients))
            }
            Stage::Preparing => self.lasting.await_probes(clients).map(|()| Stage::Prepared),
            Stage::Prepared => await_prepared_metrics(rt, machines)
                .map(|()| self.lasting.begin_lasting_fault(cluster, disk_faults, fault)),
            Stage::Lasting => self.lasting.await_effects(rt, machines, clients, oracles, fault.kind, since).map(|()| {
                if !self.lasting.has_quorum {
                    return self.lasting.end_lasting_fault(rt, machines, network, oracles, disk_faults, fault.kind);
                }
                self.lasting.start_probe(rt, network, clients, !fault.kind.ends_process(), Probe::committing);
                Stage::Committing
            }),
            Stage::Committing => self.lasting.await_probes(clients).map(|()| Stage::Measuring),
            Stage::Measuring => self
                .lasting
                .await_final_metrics(machines)
                .map(|()| self.lasting.end_lasting_fault(rt, machines, network, oracles, disk_faults, fault.kind)),
            Stage::Recovering => await_replicas(machines).map(|()| {
                self.lasting.start_probe(rt, network, clients, false, Probe::cleaning_up);
                Stage::CleaningUp
            }),
            Stage::CleaningUp => self.lasting.await_probes(clients).map(|()| Stage::Done),
            Stage::Done => unreachable!("the check is over"),
        };
        let Cluster { rt, machines, oracles, .. } = cluster;
        let is_about_metrics = matches!(stage, Stage::Prepared | Stage::Measuring);
        match result {
            Ok(stage) => {
                (self.lasting.stage, self.lasting.since) = (stage, None);
                self.start(rt);
                return self.poll_lasting_fault(cluster, disk_faults);
            }
            Err(problem) if is_about_metrics && rt.now > since + METRICS_LIMIT => {
                self.lasting.report_during_fault(rt, machines, oracles, "wrong-metric", problem, METRICS_LIMIT);
            }
            Err(problem) if rt.now > since + STEP_TIMEOUT => report_stuck(rt, oracles, problem),
            Err(_) => {}
        }
        false
    }
}

/// Waits until all replicas are in sync. Leadership may still be on its way back to the preferred leaders.
fn await_replicas(machines: &Machines) -> Result<(), Details> {
    machines.stuck_brokers().or_else(|| machines.lagging_voter()).or_else(|| machines.short_isr()).map_or(Ok(()), Err)
}

/// Returns the number of leader changes so far, other than transfers.
fn elections(rt: &Runtime) -> u64 {
    rt.tally.leader_changes.saturating_sub(rt.tally.marks.get(coverage::HANDED_OVER).copied().unwrap_or(0))
}

/// Returns the running brokers that the fault spares.
fn spared_brokers(machines: &Machines) -> impl Iterator<Item = &Broker> {
    let spared = machines.hosts.iter().filter(|host| host.impairment.is_none_or(|it| !it.kind.is_silent()));
    spared.filter_map(|host| Some(&host.process.as_ref()?.broker))
}

fn sum_of_metrics(machines: &Machines, value: impl Fn(&Metrics) -> u64) -> u64 {
    spared_brokers(machines).map(|broker| value(&metrics_of(broker))).sum()
}

fn expect_metric(machines: &Machines, name: &str, least: u64, value: impl Fn(&Metrics) -> u64) -> Result<(), Details> {
    let sum = sum_of_metrics(machines, value);
    if sum >= least {
        return Ok(());
    }
    Err(Details::new(format!("{name} of at least {least}"), format!("the brokers report {name} of {sum} in all")))
}

fn await_prepared_metrics(rt: &Runtime, machines: &Machines) -> Result<(), Details> {
    expect_metric(machines, "a number of group members", 1, |it| it.consumer_groups.members)?;
    if lasting_fault::has_transactions(&rt.scenario) {
        expect_metric(machines, "a number of open transactions", 1, |it| it.transactions.open)?;
        let partitions = rt.scenario.brokers.into();
        expect_metric(machines, "a lag of the last stable offsets", partitions, |it| it.last_stable_offset_lag)?;
    }
    Ok(())
}

/// Returns the Raft group of each partition of a topic.
fn partition_groups(machines: &Machines, topic: &str) -> Vec<RaftGroupId> {
    spared_brokers(machines).find_map(|broker| broker.inspect().topic(topic)).unwrap_or_default().1
}

fn name(broker_index: u32) -> String {
    format!("broker {}", NodeId(broker_index + 1))
}
