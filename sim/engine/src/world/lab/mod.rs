//! Runs a [`LabSpec`]: sets up the cluster, starts the experiment's clock, and afterwards lets the clients finish and
//! reads every partition.
//!
//! [`LabRun`] holds all state of a lab run. A world without one takes exactly the steps that it would take without
//! this module.

pub(crate) mod application;
mod bad_records;
mod balance;
mod clients;
pub(super) mod consumers;
mod faults;
mod interception;
mod life_cycle;
mod majorities;
pub(crate) mod measurements;
pub(crate) mod outside;
mod periods;
mod registry;
mod requests;
mod scaling;
mod shortfalls;
mod targets;
pub(crate) mod verdict;
mod witness;

use tidelog_broker::broker;
use tidelog_properties::Details;
use tidelog_protocol::rng::Rng;

use super::checks::report_stuck;
use super::clients::Clients;
use super::cluster::Cluster;
use super::cluster::brokers::end_all_faults;
use super::faults::nemesis::Nemesis;
use super::machines::Machines;
use super::network::Network;
use super::runtime::Runtime;
use super::{Options, Phase, SimEvent, World};
use crate::oracle::Oracles;
use crate::policy::Policies;
use crate::random::streams;
use crate::scenario::SECOND;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::Action;
use crate::scenario::plan::Plan;
use crate::workload;
use application::Application;
use bad_records::BadRecords;
use clients::{LabClients, busy_client, unready_client};
use faults::FaultSchedule;
use interception::Interceptions;
use life_cycle::{LifeCycle, LifeEvent};
use measurements::Counters;
use outside::Outside;
use periods::Periods;
use registry::RegistryPort;
use requests::RequestLog;
use scaling::{note_unbalanced_join, pending_change, remove_throttle};
use targets::Cause;

/// The interval between checks of the run's progress before and after the start, in microseconds.
const SETUP_INTERVAL: u64 = 10_000;
const POLL_INTERVAL: u64 = 100_000;
/// The time allowed for each stage of the setup, in microseconds, plus [`SETUP_TICKS`] Raft ticks and a few
/// heartbeats of a group.
const SETUP_TIMEOUT: u64 = 60 * SECOND;
const SETUP_TICKS: u64 = 200;
/// The time that the final read has on top of `settle`, in microseconds. It covers the default transaction timeout.
const READ_TIMEOUT: u64 = 70 * SECOND;

/// The oracles and rules that are off, because their deadlines and sizes assume the drawn scenarios.
const TIMED_RULES: &[&str] = &[
    "acts",
    "housekeeping",
    "isr",
    "space",
    "answered-late",
    "full-start",
    "segments-small",
    "segments-large",
    "offsets-thin",
];

/// A scheduled step of a lab run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LabEvent {
    Poll,
    Fire { fault: usize, cause: Option<Cause> },
    EndSlowDisk,
    EndMessageLoss,
    ResumeClient { client: u32 },
    Life { client: u32, event: LifeEvent },
    End,
}

/// The stages of a lab run, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    FormingCluster,
    CreatingTopics,
    /// Consumers get their partitions, and producers their connections and ids.
    JoiningClients,
    Running,
    /// All faults have ended, and brokers and clients catch up.
    Settling,
    Reading,
    Finished,
}

/// The state of a lab run.
#[derive(Debug)]
pub(crate) struct LabRun {
    spec: LabSpec,
    stage: Stage,
    /// When the current stage fails.
    deadline: u64,
    clients: LabClients,
    pub(super) life_cycle: LifeCycle,
    faults: FaultSchedule,
    pub(super) periods: Periods,
    interceptions: Interceptions,
    pub(super) counters: Counters,
    pub(super) requests: RequestLog,
    /// The condition that the setup was still waiting for at its deadline.
    setup_failure: Option<Details>,
    /// The slow consumer that had not caught up at the end of `settle`.
    overload: Option<Details>,
    application: Option<Application>,
    outside: Option<Outside>,
    bad_records: BadRecords,
    registry: RegistryPort,
}

impl LabRun {
    pub(super) fn of(lab: &mut Option<Box<Self>>) -> &mut Self {
        lab.as_mut().expect("only a lab run has lab events")
    }

    pub(super) fn fault_count(&self) -> usize {
        self.spec.faults.len()
    }

    pub(super) fn on_event(&mut self, cluster: &mut Cluster, nemesis: &Nemesis, event: LabEvent) {
        match event {
            LabEvent::Poll => self.poll(cluster),
            LabEvent::Fire { fault, cause } => self.fire_fault(cluster, nemesis, fault, cause),
            LabEvent::EndSlowDisk => self.update_disk_latencies(&cluster.rt, &mut cluster.machines),
            LabEvent::ResumeClient { client } => self.resume_client_if_due(&mut cluster.rt, client),
            LabEvent::EndMessageLoss => self.resume_message_loss(&mut cluster.rt, &mut cluster.network),
            LabEvent::Life { client, event } => {
                let Cluster { rt, network, clients, .. } = cluster;
                if let Some(down) = self.life_cycle.on_event(rt, clients, &mut self.periods, client, event) {
                    clients.shared.outside.close_all_of(client);
                    self.kill_client(rt, network, clients, client, down);
                }
            }
            LabEvent::End => self.end_experiment(cluster),
        }
    }

    fn enter_stage(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        stage: Stage,
    ) {
        let spec = &self.spec;
        let allowed = match stage {
            Stage::FormingCluster | Stage::CreatingTopics | Stage::JoiningClients => {
                SETUP_TIMEOUT
                    + SETUP_TICKS * spec.cluster.settings.tick.0
                    + 4 * self.group_intervals().iter().sum::<u64>()
            }
            Stage::Settling => spec.settle,
            Stage::Reading => spec.settle + READ_TIMEOUT,
            Stage::Running | Stage::Finished => u64::MAX,
        };
        let deadline = rt.now.saturating_add(allowed);
        rt.phase = match stage {
            Stage::Settling => Phase::Settling { deadline, quiet_from: rt.now },
            Stage::Reading => Phase::Reading { deadline },
            Stage::Finished => Phase::Done,
            _ => Phase::Faults,
        };
        // The time in which all brokers learn of a new leader depends on the settings, so no oracle may bound it.
        machines.stale_leaders_until = u64::MAX;
        self.stage = stage;
        self.deadline = deadline;
        self.start_application(rt, network, clients, stage);
    }

    /// Moves on to the next stage if the current one is complete or overdue.
    pub(super) fn poll(&mut self, cluster: &mut Cluster) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        self.counters.majorities.invalidate();
        clients.shared.lab.report_lags();
        clients.report_lab_news(rt);
        let LabRun { stage, deadline, .. } = *self;
        let waiting = match stage {
            Stage::FormingCluster => machines.stuck_brokers().or_else(|| self.unregistered_brokers(machines)),
            Stage::CreatingTopics | Stage::JoiningClients => unready_client(clients)
                .or_else(|| self.prefetch_producer_ids(clients))
                .or_else(|| self.unsettled_group(clients))
                .or_else(|| machines.stuck_brokers()),
            Stage::Running | Stage::Finished => None,
            Stage::Settling => (machines.stuck_brokers().or_else(|| pending_change(rt, machines, clients)))
                .or_else(|| busy_client(clients))
                .or_else(|| self.unsent_records(network))
                .or_else(|| self.lagging_consumer(clients)),
            Stage::Reading => self.busy_reader(clients).or_else(|| self.busy_observer(clients)).or_else(|| {
                // Only the final read tells how far the consumers of unacknowledged records must get.
                let has_more = self.overload.is_none() && self.spec.producers.iter().any(|it| it.config.acks == 0);
                if has_more { self.lagging_consumer(clients) } else { None }
            }),
        };
        match waiting {
            // This renews the deadline.
            None if self.waits_for_outside(stage) => self.enter_stage(rt, machines, network, clients, stage),
            None => self.complete_stage(rt, machines, network, clients, stage),
            Some(_) if rt.now < deadline => {}
            Some(problem) if stage < Stage::Running => {
                self.setup_failure = Some(problem);
                rt.phase = Phase::Done;
            }
            Some(_) if self.overload.is_none() && self.overloaded_consumer(clients, rt.now).is_some() => {
                self.overload = self.overloaded_consumer(clients, rt.now);
                self.complete_stage(rt, machines, network, clients, stage);
            }
            Some(_) if self.spec.allow_data_loss || self.has_application_interfered() => {
                if !self.waits_for_outside(stage) {
                    self.complete_stage(rt, machines, network, clients, stage);
                }
            }
            Some(problem) => {
                report_stuck(rt, oracles, problem);
                rt.phase = Phase::Done;
            }
        }
        let interval = if self.stage < Stage::Running { SETUP_INTERVAL } else { POLL_INTERVAL };
        rt.queue.push(rt.now + interval, SimEvent::Lab(LabEvent::Poll));
    }

    fn complete_stage(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        stage: Stage,
    ) {
        let seed = rt.scenario.seed;
        match stage {
            Stage::FormingCluster => {
                clients.add(rt, network, workload::lab::topic_creator(&self.spec, seed), 1);
                self.enter_stage(rt, machines, network, clients, Stage::CreatingTopics);
            }
            Stage::CreatingTopics => {
                self.add_declared_clients(rt, network, clients);
                self.enter_stage(rt, machines, network, clients, Stage::JoiningClients);
            }
            Stage::JoiningClients => self.start_experiment(rt, machines, network, clients),
            Stage::Running | Stage::Finished => {}
            Stage::Settling => {
                self.start_final_read(rt, network, clients);
                self.enter_stage(rt, machines, network, clients, Stage::Reading);
            }
            Stage::Reading => {
                self.counters.shares.extend(balance::replicas_and_bytes(machines, &self.spec.topics));
                self.counters.shares.append(&mut balance::records(&clients.shared.lab, &self.spec.topics));
                self.enter_stage(rt, machines, network, clients, Stage::Finished);
            }
        }
    }

    /// Starts the experiment's clock: producers begin to send, and faults are scheduled.
    fn start_experiment(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
    ) {
        rt.add_to_timeline(None, "every partition has a leader, and the experiment starts".to_owned());
        self.enter_stage(rt, machines, network, clients, Stage::Running);
        let spec = &self.spec;
        let end = rt.now + spec.duration;
        if spec.faults.iter().any(|fault| matches!(fault.action, Action::Wipe)) {
            let config = workload::lab::own_config("lab-operator", spec, rt.scenario.seed);
            clients.add(rt, network, workload::operator(config, Rng::stream(rt.scenario.seed, &[streams::LAB, 2])), 1);
        }
        if rt.scenario.variations.scaling.is_some() {
            let config = workload::lab::own_config("lab-scaler", &self.spec, rt.scenario.seed);
            clients.add(rt, network, workload::scaling::lab_operator(config), 1);
        }
        network.sent.is_counting = true;
        rt.scenario.chaos = end;
        clients.shared.lab.window = Some((rt.now, end));
        clients.shared.lab.report_assignments();
        clients.report_lab_news(rt);
        self.counters.is_counting = true;
        self.counters.has_racks = !self.spec.racks.brokers.is_empty();
        self.counters.majorities.start(machines, &self.spec.topics);
        self.wake_declared_clients(rt, clients);
        self.life_cycle.start(rt);
        self.schedule_faults(rt);
        rt.queue.push(end, SimEvent::Lab(LabEvent::End));
    }

    /// Stops the producers and ends all faults, unless the experiment has ended already.
    fn end_experiment(&mut self, cluster: &mut Cluster) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        if self.stage != Stage::Running {
            return;
        }
        rt.scenario.chaos = rt.now;
        clients.shared.lab.window = clients.shared.lab.window.map(|(start, _)| (start, rt.now));
        clients.shared.lab.note_late_members();
        self.life_cycle.on_faults_end(clients);
        self.counters.is_counting = false;
        self.counters.majorities.stop();
        self.counters.shares.push(balance::leaders(machines, &self.spec.topics));
        self.counters.shares.append(&mut balance::assignments(clients));
        network.sent.is_counting = false;
        self.enter_stage(rt, machines, network, clients, Stage::Settling);
        end_all_faults(rt, machines, network, oracles);
        self.update_disk_latencies(rt, machines);
        self.restore_clients(cluster);
        self.periods.observe(&cluster.rt, &cluster.machines, &cluster.clients);
        remove_throttle(&cluster.rt, &mut cluster.clients);
        note_unbalanced_join(&self.spec, &mut cluster.clients);
    }

    /// Topics are spread only over the brokers that have registered.
    fn unregistered_brokers(&self, machines: &Machines) -> Option<Details> {
        let founders = &machines.hosts[..self.spec.cluster.brokers as usize];
        let images = founders.iter().map(|host| host.process.as_ref()?.broker.inspect().image());
        let known = images.map(|image| image.map_or(0, |image| image.brokers().len())).min()?;
        (known < founders.len())
            .then(|| Details::new("every broker registers", format!("only {known} brokers have registered")))
    }
}

impl World {
    /// Creates the world of a lab run. The seed decides only timing.
    ///
    /// [`World::run`] runs it, [`World::outcome`] also checks its `[expect]` table, and [`World::measurements`] returns
    /// its results.
    pub fn with_lab(spec: &LabSpec, seed: u64, options: Options) -> Self {
        let mut world = Self::without_events(spec.scenario(seed), Plan::default(), options);
        disable_unsuitable_rules(&mut world.cluster.oracles, spec);
        let cluster = &spec.cluster;
        world.cluster.network.net.set_latencies(cluster.network_latency, cluster.client_latency);
        limit_bandwidth(&mut world.cluster.network, spec);
        world.cluster.rt.digest.word(seed);
        for host in &mut world.cluster.machines.hosts {
            host.config.settings = broker_settings(spec, seed);
            host.sync_latency = cluster.disk_sync;
            host.config.rack = spec.racks.name_of(host.index + 1).map(str::to_owned);
            for peer in 0..host.index {
                if let Some(latency) = spec.racks.latency(spec.racks.location_of(host.index + 1), peer + 1) {
                    world.cluster.network.net.set_link_latency(host.index, peer, latency);
                }
            }
            // The other brokers start when they join.
            host.lost = host.index >= cluster.brokers;
            let at = world.cluster.rt.rng.below(world.cluster.rt.scenario.spread);
            world.cluster.rt.queue.push(at, SimEvent::Boot { broker_index: host.index, incarnation: 0 });
        }
        world.lab = Some(Box::new(LabRun {
            spec: spec.clone(),
            stage: Stage::FormingCluster,
            deadline: 0,
            clients: LabClients::default(),
            life_cycle: LifeCycle::default(),
            faults: FaultSchedule::new(spec, seed),
            periods: Periods::default(),
            interceptions: Interceptions::default(),
            counters: Counters::default(),
            requests: RequestLog::default(),
            setup_failure: None,
            overload: None,
            application: None,
            outside: None,
            bad_records: BadRecords::default(),
            registry: RegistryPort::default(),
        }));
        let Cluster { rt, machines, network, clients, .. } = &mut world.cluster;
        LabRun::of(&mut world.lab).enter_stage(rt, machines, network, clients, Stage::FormingCluster);
        rt.queue.push(SETUP_INTERVAL, SimEvent::Lab(LabEvent::Poll));
        world
    }

    fn lab(&self) -> &LabRun {
        self.lab.as_ref().expect("only a lab run has lab events")
    }
}

/// Returns the file's settings, with the policies of this program and their seeds.
fn broker_settings(spec: &LabSpec, seed: u64) -> broker::Settings {
    let mut settings = spec.cluster.settings.clone();
    settings.placer.seed = Rng::stream(seed, &[streams::POLICIES, 0]).next_u64();
    settings.added_assignors.all = Policies::current().added_assignors();
    settings.added_assignors.seed = Rng::stream(seed, &[streams::POLICIES, 1]).next_u64();
    settings
}

fn limit_bandwidth(network: &mut Network, spec: &LabSpec) {
    let bandwidth = &mut network.net.bandwidth;
    bandwidth.host_rate = spec.cluster.bandwidth;
    bandwidth.buffer = spec.cluster.network_buffer;
    bandwidth.rack_rates.clone_from(&spec.racks.bandwidths);
    bandwidth.racks.extend(spec.racks.brokers.iter().map(|(id, rack)| (id - 1, *rack)));
}

fn disable_unsuitable_rules(oracles: &mut Oracles, spec: &LabSpec) {
    oracles.disable(TIMED_RULES);
    let settings = &spec.cluster.settings;
    // The oracle takes a gap of a second between two steps for a pause.
    if settings.tick.0 >= SECOND / 2 {
        oracles.disable(&["pause-blamed"]);
    }
    // The oracle does not know when the offsets of a lab run expire.
    if settings.groups.offsets_retention.0 < 2 * (spec.duration + spec.settle) {
        oracles.disable(&["lost-commit"]);
    }
    // A rejected batch leaves a gap in the sequence numbers that no broker has caused.
    if spec.faults.iter().any(|fault| matches!(fault.action, Action::Intercept { error: Some(_), .. })) {
        oracles.disable(&["sequence-broken"]);
    }
    // Every guarantee assumes that a majority keeps its disks.
    if spec.allow_data_loss {
        oracles.disable_all();
    }
}
