//! Runs a [`LabSpec`]: sets up the cluster, starts the experiment's clock, and afterwards lets the clients finish and
//! reads every partition.
//!
//! [`LabRun`] holds all state of a lab run. A world without one takes exactly the steps that it would take without
//! this module.

pub(crate) mod application;
mod clients;
mod faults;
mod interception;
pub(crate) mod measurements;
pub(crate) mod outside;
mod rejections;
mod scaling;
mod targets;
pub(crate) mod verdict;

use tidelog_core::rng::Rng;
use tidelog_properties::Details;

use super::{Options, Phase, SimEvent, World};
use crate::random::streams;
use crate::scenario::SECOND;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::Action;
use crate::scenario::plan::Plan;
use crate::workload;
use application::Application;
use clients::LabClients;
use faults::FaultSchedule;
use interception::Interceptions;
use measurements::Counters;
use outside::Outside;
use targets::Cause;

/// The interval between checks of the run's progress before and after the start, in microseconds.
const SETUP_INTERVAL: u64 = 10_000;
const POLL_INTERVAL: u64 = 100_000;
/// The time allowed for each stage of the setup, in microseconds, plus [`SETUP_TICKS`] Raft ticks.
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
pub(super) enum LabEvent {
    Poll,
    Fire { fault: usize, cause: Option<Cause> },
    EndSlowDisk,
    ResumeClient { client: u32 },
    End,
}

/// The stages of a lab run, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    FormingCluster,
    CreatingTopics,
    /// Consumers get their partitions, and transactional producers their ids.
    JoiningClients,
    Running,
    /// All faults have ended, and brokers and clients catch up.
    Settling,
    Reading,
    Finished,
}

/// The state of a lab run.
#[derive(Debug)]
pub(super) struct LabRun {
    spec: LabSpec,
    stage: Stage,
    /// When the current stage fails.
    deadline: u64,
    clients: LabClients,
    faults: FaultSchedule,
    interceptions: Interceptions,
    pub(super) counters: Counters,
    /// The condition that the setup was still waiting for at its deadline.
    setup_failure: Option<Details>,
    application: Option<Application>,
    outside: Option<Outside>,
}

impl LabRun {
    pub(super) fn fault_count(&self) -> usize {
        self.spec.faults.len()
    }
}

impl World {
    /// Creates the world of a lab run. The seed decides only timing.
    ///
    /// [`World::run`] runs it, [`World::outcome`] also checks its `[expect]` table, and [`World::measurements`] returns
    /// its results.
    pub fn with_lab(spec: &LabSpec, seed: u64, options: Options) -> Self {
        let mut world = Self::without_events(spec.scenario(seed), Plan::default(), options);
        world.disable_unsuitable_rules(spec);
        let cluster = &spec.cluster;
        world.net.set_latencies(cluster.network_latency, cluster.client_latency);
        world.digest.word(seed);
        for host in &mut world.hosts {
            host.config.settings = cluster.settings.clone();
            host.options = cluster.options.clone();
            host.sync_latency = cluster.disk_sync;
            // The other brokers start when they join.
            host.lost = host.index >= cluster.brokers;
            let at = world.nemesis.below(world.scenario.spread);
            world.queue.push(at, SimEvent::Boot { broker_index: host.index, incarnation: 0 });
        }
        world.lab = Some(Box::new(LabRun {
            spec: spec.clone(),
            stage: Stage::FormingCluster,
            deadline: 0,
            clients: LabClients::default(),
            faults: FaultSchedule::new(spec, seed),
            interceptions: Interceptions::default(),
            counters: Counters::default(),
            setup_failure: None,
            application: None,
            outside: None,
        }));
        world.enter_stage(Stage::FormingCluster);
        world.queue.push(SETUP_INTERVAL, SimEvent::Lab(LabEvent::Poll));
        world
    }

    fn disable_unsuitable_rules(&mut self, spec: &LabSpec) {
        self.oracles.disable(TIMED_RULES);
        let settings = &spec.cluster.settings;
        // The oracle takes a gap of a second between two steps for a pause.
        if settings.tick.0 >= SECOND / 2 {
            self.oracles.disable(&["pause-blamed"]);
        }
        // The oracle does not know when the offsets of a lab run expire.
        if settings.groups.offsets_retention.0 < 2 * (spec.duration + spec.settle) {
            self.oracles.disable(&["lost-commit"]);
        }
        // A rejected batch leaves a gap in the sequence numbers that no broker has caused.
        if spec.faults.iter().any(|fault| matches!(fault.action, Action::Intercept { error: Some(_), .. })) {
            self.oracles.disable(&["sequence-broken"]);
        }
        // Every guarantee assumes that a majority keeps its disks.
        if spec.allow_data_loss {
            self.oracles.disable_all();
        }
    }

    fn lab(&self) -> &LabRun {
        self.lab.as_ref().expect("only a lab run has lab events")
    }

    fn lab_mut(&mut self) -> &mut LabRun {
        self.lab.as_mut().expect("only a lab run has lab events")
    }

    pub(super) fn on_lab_event(&mut self, event: LabEvent) {
        match event {
            LabEvent::Poll => self.poll_lab(),
            LabEvent::Fire { fault, cause } => self.fire_lab_fault(fault, cause),
            LabEvent::EndSlowDisk => self.update_disk_latencies(),
            LabEvent::ResumeClient { client } => self.resume_client_if_due(client),
            LabEvent::End => self.end_experiment(),
        }
    }

    fn enter_stage(&mut self, stage: Stage) {
        let spec = &self.lab().spec;
        let allowed = match stage {
            Stage::FormingCluster | Stage::CreatingTopics | Stage::JoiningClients => {
                SETUP_TIMEOUT + SETUP_TICKS * spec.cluster.settings.tick.0
            }
            Stage::Settling => spec.settle,
            Stage::Reading => spec.settle + READ_TIMEOUT,
            Stage::Running | Stage::Finished => u64::MAX,
        };
        let deadline = self.now.saturating_add(allowed);
        self.phase = match stage {
            Stage::Settling => Phase::Settling { deadline, quiet_from: self.now },
            Stage::Reading => Phase::Reading { deadline },
            Stage::Finished => Phase::Done,
            _ => Phase::Faults,
        };
        // The time in which all brokers learn of a new leader depends on the settings, so no oracle may bound it.
        self.stale_leaders_until = u64::MAX;
        self.lab_mut().stage = stage;
        self.lab_mut().deadline = deadline;
        self.start_application(stage);
    }

    /// Moves on to the next stage if the current one is complete or overdue.
    fn poll_lab(&mut self) {
        let LabRun { stage, deadline, .. } = *self.lab();
        let waiting = match stage {
            Stage::FormingCluster => self.stuck_brokers().or_else(|| self.unregistered_brokers()),
            Stage::CreatingTopics | Stage::JoiningClients => self.unready_client().or_else(|| self.stuck_brokers()),
            Stage::Running | Stage::Finished => None,
            Stage::Settling => (self.stuck_brokers().or_else(|| scaling::unfinished(self)))
                .or_else(|| self.busy_client())
                .or_else(|| self.lagging_consumer()),
            Stage::Reading => self.busy_reader().or_else(|| self.busy_observer()),
        };
        match waiting {
            // This renews the deadline.
            None if self.waits_for_outside(stage) => self.enter_stage(stage),
            None => self.complete_stage(stage),
            Some(_) if self.now < deadline => {}
            Some(problem) if stage < Stage::Running => {
                self.lab_mut().setup_failure = Some(problem);
                self.phase = Phase::Done;
            }
            Some(_) if self.lab().spec.allow_data_loss || self.has_application_interfered() => {
                if !self.waits_for_outside(stage) {
                    self.complete_stage(stage);
                }
            }
            Some(problem) => {
                self.report_stuck(problem);
                self.phase = Phase::Done;
            }
        }
        let interval = if self.lab().stage < Stage::Running { SETUP_INTERVAL } else { POLL_INTERVAL };
        self.queue.push(self.now + interval, SimEvent::Lab(LabEvent::Poll));
    }

    fn complete_stage(&mut self, stage: Stage) {
        let seed = self.scenario.seed;
        match stage {
            Stage::FormingCluster => {
                self.add_client(workload::lab::topic_creator(&self.lab().spec, seed), 1);
                self.enter_stage(Stage::CreatingTopics);
            }
            Stage::CreatingTopics => {
                self.add_declared_clients();
                self.enter_stage(Stage::JoiningClients);
            }
            Stage::JoiningClients => self.start_experiment(),
            Stage::Running | Stage::Finished => {}
            Stage::Settling => {
                self.start_final_read();
                self.enter_stage(Stage::Reading);
            }
            Stage::Reading => self.enter_stage(Stage::Finished),
        }
    }

    /// Starts the experiment's clock: producers begin to send, and faults are scheduled.
    fn start_experiment(&mut self) {
        self.add_to_timeline(None, "every partition has a leader, and the experiment starts".to_owned());
        self.enter_stage(Stage::Running);
        let spec = &self.lab().spec;
        let end = self.now + spec.duration;
        if spec.faults.iter().any(|fault| matches!(fault.action, Action::Wipe)) {
            let config = workload::lab::own_config("lab-operator", spec, self.scenario.seed);
            self.add_client(workload::operator(config, Rng::stream(self.scenario.seed, &[streams::LAB, 2])), 1);
        }
        if self.scaling.is_some() {
            let config = workload::lab::own_config("lab-scaler", &self.lab().spec, self.scenario.seed);
            self.add_client(Box::new(workload::scaling::LabOperator::new(config)), 1);
        }
        self.scenario.chaos = end;
        self.shared.lab.window = Some((self.now, end));
        self.lab_mut().counters.is_counting = true;
        self.wake_producers();
        self.schedule_lab_faults();
        self.queue.push(end, SimEvent::Lab(LabEvent::End));
    }

    /// Stops the producers and ends all faults, unless the experiment has ended already.
    fn end_experiment(&mut self) {
        if self.lab().stage != Stage::Running {
            return;
        }
        self.scenario.chaos = self.now;
        self.shared.lab.window = self.shared.lab.window.map(|(start, _)| (start, self.now));
        self.lab_mut().counters.is_counting = false;
        self.enter_stage(Stage::Settling);
        self.end_all_faults();
        self.update_disk_latencies();
        self.restore_clients();
        scaling::end(self);
    }

    /// Topics are spread only over the brokers that have registered.
    fn unregistered_brokers(&self) -> Option<Details> {
        let founders = &self.hosts[..self.lab().spec.cluster.brokers as usize];
        let images = founders.iter().map(|host| host.process.as_ref()?.broker.inspect().image());
        let known = images.map(|image| image.map_or(0, |image| image.brokers().len())).min()?;
        (known < founders.len())
            .then(|| Details::new("every broker registers", format!("only {known} brokers have registered")))
    }
}
