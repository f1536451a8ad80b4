//! Schedules the faults of a lab file and carries them out. Most become a [`Fault`] of the nemesis.

use std::collections::BTreeSet;

use tidelog_protocol::rng::Rng;

use super::clients::LabClients;
use super::consumers::slow_down_consumer;
use super::life_cycle::Stop;
use super::measurements::FiredFault;
use super::periods::{Awaited, Effect, Periods};
use super::scaling::start_change;
use super::targets::{Cause, Victim, draw_brokers, groups_of};
use super::{LabEvent, LabRun, Stage};
use crate::network::NetworkFaults;
use crate::random::distribution::Latency;
use crate::random::streams;
use crate::recording::event::Process;
use crate::report::digest::Digest;
use crate::scenario::Target;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::{Action, LabFault, LabTarget, Trigger};
use crate::scenario::lab::scaling::Change;
use crate::scenario::plan::Fault;
use crate::world::SimEvent;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::faults::nemesis::{Nemesis, replace_disk};
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The progress of one fault of the file.
#[derive(Debug)]
pub(super) struct Progress {
    /// Draws its times. Targets have their own stream, so that the times do not depend on the state of the cluster.
    times: Rng,
    pub(super) targets: Rng,
    /// The requests that its trigger has counted.
    pub(super) requests: u64,
    pub(super) has_fired: bool,
    /// When it last had no effect, and why, as a clause that precedes that time.
    pub(super) missed: Option<(u64, &'static str)>,
}

#[derive(Debug)]
pub(super) struct FaultSchedule {
    pub(super) progress: Vec<Progress>,
    /// The faults that have fired, with times since the start of the world.
    pub(super) fired: Vec<FiredFault>,
    /// The slow disks: a broker index, the duration of its syncs, and the end of the fault.
    slow_disks: Vec<(u32, Latency, u64)>,
    /// The losses of messages: a rate per million, and the end of the fault.
    losses: Vec<(u64, u64)>,
    /// The disk errors that wait for a write or sync: a broker index, and the position of the fault.
    disk_errors: BTreeSet<(u32, usize)>,
}

impl FaultSchedule {
    pub(super) fn new(spec: &LabSpec, seed: u64) -> Self {
        // The streams of a fault do not depend on its position, so that it keeps its times when the shrinker removes
        // another one.
        let progress = spec.faults.iter().enumerate().map(|(position, fault)| {
            let mut label = Digest::default();
            label.bytes(fault.label.as_bytes());
            let twins = spec.faults[..position].iter().filter(|other| other.label == fault.label).count() as u64;
            let [times, targets] = [3, 4].map(|part| Rng::stream(seed, &[streams::LAB, part, label.value(), twins]));
            Progress { times, targets, requests: 0, has_fired: false, missed: None }
        });
        Self {
            progress: progress.collect(),
            fired: Vec::new(),
            slow_disks: Vec::new(),
            losses: Vec::new(),
            disk_errors: BTreeSet::new(),
        }
    }

    /// Plans the turns of the fault that has just fired, if it is a rolling restart.
    fn plan_turns(&mut self, periods: &mut Periods, fault: &LabFault, clients: &LabClients, brokers: u32) {
        let Action::RollingRestart { gap } = fault.action else { return };
        let victims: Vec<Victim> = match &fault.target {
            Some(LabTarget::Client(name)) => clients.named(name).map(Victim::Client).collect(),
            _ => (0..brokers).map(Victim::Broker).collect(),
        };
        let firing = self.fired.len() - 1;
        let fired = &mut self.fired[firing];
        for (turn, victim) in (0..).zip(victims) {
            periods.plan_turn(firing, victim, fired.at + turn * (fault.lasts + gap));
            fired.lasts = turn * (fault.lasts + gap) + fault.lasts;
        }
    }
}

impl LabRun {
    pub(super) fn schedule_faults(&mut self, rt: &mut Runtime) {
        (0..self.spec.faults.len()).for_each(|fault| self.schedule_fault(rt, fault));
    }

    fn schedule_fault(&mut self, rt: &mut Runtime, fault: usize) {
        let times = &mut self.faults.progress[fault].times;
        let delay = match self.spec.faults[fault].trigger {
            Trigger::At(earliest, latest) => times.between(earliest, latest),
            Trigger::Every(mean) => times.between(mean / 2, mean + mean / 2),
            Trigger::On { .. } => return,
        };
        rt.queue.push(rt.now + delay, SimEvent::Lab(LabEvent::Fire { fault, cause: None }));
    }

    pub(super) fn fire_fault(
        &mut self,
        cluster: &mut Cluster,
        nemesis: &Nemesis,
        position: usize,
        cause: Option<Cause>,
    ) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        if self.stage != Stage::Running || nemesis.skipped_faults.contains(&position) {
            return;
        }
        let fault = self.spec.faults[position].clone();
        if matches!(fault.trigger, Trigger::Every(_)) {
            self.schedule_fault(rt, position);
        }
        match fault.action {
            Action::BadRecord => return self.write_bad_record(cluster, position),
            Action::RegistryOutage(response) => return self.start_outage(rt, position, response),
            _ => {}
        }
        let mut rng = self.faults.progress[position].targets.clone();
        let find = |target| self.find_victim(machines, clients, target, fault.action, cause, &mut rng);
        let victim = fault.target.as_ref().map(find);
        self.faults.progress[position].targets = rng;
        if victim == Some(None) {
            return self.note_missed(rt, position, "no running broker or client was its target at");
        }
        let victim = victim.flatten();
        let lasts = fault.lasts.min(rt.scenario.chaos.saturating_sub(rt.now));
        let is_unnoticed = self.waits_for_connection(clients, position, victim, rt.now + lasts);
        let mut effects = effects(&fault, position, victim, machines);
        match (fault.action, victim) {
            (Action::Intercept { .. }, _) => return self.start_interception(rt, position, victim),
            (Action::Store { delay }, _) => strike_store(rt, machines, victim, delay, lasts),
            (Action::Change, _) => {
                let target = victim.and_then(Victim::broker_index);
                rt.add_fault(effects[0].process, format!("the operator starts `{}`", fault.label), None);
                let orders =
                    fault.change.iter().flat_map(|it| start_change(rt, machines, network, oracles, it, target));
                clients.shared.scaling.orders.extend(orders.map(|operation| (Some(position), operation)));
            }
            (Action::Kill, Some(Victim::Client(client))) => {
                if !self.defers_kill(rt, clients, client, lasts, cause.is_none()) {
                    self.kill_client(rt, network, clients, client, lasts);
                }
            }
            (_, Some(Victim::Client(client))) => self.strike_client(rt, network, clients, &fault, client, lasts),
            (Action::Reset, Some(Victim::Broker(index))) if !self.has_named_connection(network, index) => {
                return self.note_missed(rt, position, "no client was connected to its target at");
            }
            (Action::DiskError, Some(Victim::Broker(index))) => {
                self.strike_broker(cluster, nemesis, Action::DiskError, index, lasts);
                self.faults.disk_errors.insert((index, position));
                // It fires only once an operation fails.
                return self.note_missed(&cluster.rt, position, "its target did not write or sync after");
            }
            (action, Some(Victim::Broker(first))) => {
                let rng = &mut self.faults.progress[position].targets;
                let Some(brokers) = draw_brokers(machines, first, fault.count, rng) else {
                    return self.note_missed(rt, position, "fewer brokers than its `count` were running at");
                };
                let awaited = effects[0].awaited;
                effects.extend(brokers[1..].iter().map(|index| Effect::on(Some(Victim::Broker(*index)), awaited)));
                brokers.into_iter().for_each(|index| self.strike_broker(cluster, nemesis, action, index, lasts));
            }
            (action, None) => {
                let fault = self.prepare_cluster_fault(rt, action, lasts);
                nemesis.inject(cluster, fault);
            }
        }
        let rt = &cluster.rt;
        if is_unnoticed {
            return self.note_missed(rt, position, "its target had no connection during the fault that began at");
        }
        self.note_fired(rt, position, fault.lasts, &effects);
        self.faults.plan_turns(&mut self.periods, &fault, &self.clients, self.spec.brokers());
    }

    fn strike_client(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        fault: &LabFault,
        client: u32,
        lasts: u64,
    ) {
        match fault.action {
            Action::Pause => {
                self.pause_client(rt, client, lasts);
                clients.shared.lab.suspend_client(client, rt.now);
                clients.report_lab_news(rt);
            }
            Action::Stop => self.life_cycle.stop(rt, clients, client, Stop { down: lasts, gap: None }),
            Action::RollingRestart { gap } => {
                self.life_cycle.roll(rt, client, Stop { down: fault.lasts, gap: Some(gap) })
            }
            Action::SlowConsumer { processing_time } => {
                slow_down_consumer(rt, clients, client, processing_time, lasts);
            }
            Action::SlowNetwork { delay } => self.slow_down_client(rt, network, client, delay, lasts),
            Action::Isolate { direction, .. } => self.isolate_client(rt, network, client, direction, lasts),
            other => unreachable!("the file gives {other:?} a client as its target"),
        }
    }

    /// Returns the fault of the nemesis for an action without a target.
    fn prepare_cluster_fault(&mut self, rt: &mut Runtime, action: Action, lasts: u64) -> Fault {
        match action {
            Action::Split { side } => Fault::Split { side, lasts },
            Action::Blackout => Fault::Blackout { down: lasts, spread: 0 },
            Action::RollingRestart { gap } => Fault::Rolling { down: lasts, gap },
            Action::MessageLoss { per_million } => {
                let end = rt.now + lasts;
                self.faults.losses.push((per_million, end));
                rt.queue.push(end, SimEvent::Lab(LabEvent::EndMessageLoss));
                Fault::Storm { weather: NetworkFaults { loss: per_million, ..NetworkFaults::default() }, lasts }
            }
            other => unreachable!("the file gives {other:?} no target"),
        }
    }

    /// Whether a client that faults can name has a connection to a broker.
    fn has_named_connection(&self, network: &Network, broker_index: u32) -> bool {
        let mut open = network.wires.values().filter(|wire| wire.broker == broker_index && wire.client_open);
        open.any(|wire| self.clients.name(wire.client).is_some())
    }

    /// Counts the `disk_error` faults of a broker as fired, because one of its disk operations has failed.
    pub(crate) fn on_disk_error(&mut self, rt: &mut Runtime, broker_index: u32) {
        let (fired, waiting): (BTreeSet<_>, BTreeSet<_>) =
            std::mem::take(&mut self.faults.disk_errors).into_iter().partition(|(index, _)| *index == broker_index);
        self.faults.disk_errors = waiting;
        for (_, position) in fired {
            let lasts = self.spec.faults[position].lasts;
            let effect = Effect::on(Some(Victim::Broker(broker_index)), Awaited::Exit);
            let text = format!("a write or sync of broker {} fails", broker_index + 1);
            rt.if_recording(|scope| scope.fault(effect.process, &text, None));
            self.note_fired(rt, position, lasts, &[effect]);
        }
    }

    pub(super) fn note_missed(&mut self, rt: &Runtime, position: usize, reason: &'static str) {
        let at = rt.now;
        self.faults.progress[position].missed = Some((at, reason));
    }

    /// Counts a fault as fired now. The file plans it to last for `lasts`, and its effects show how long it does.
    pub(super) fn note_fired(&mut self, rt: &Runtime, position: usize, lasts: u64, effects: &[Effect]) {
        for effect in effects {
            self.periods.begin(rt, self.faults.fired.len(), *effect, lasts);
        }
        self.faults.progress[position].has_fired = true;
        let label = self.spec.faults[position].label.clone();
        self.faults.fired.push(FiredFault { label, at: rt.now, lasts, periods: Vec::new() });
    }

    fn strike_broker(
        &mut self,
        cluster: &mut Cluster,
        nemesis: &Nemesis,
        action: Action,
        broker_index: u32,
        lasts: u64,
    ) {
        let Cluster { rt, machines, network, oracles, .. } = cluster;
        let target = Target::Node(broker_index + 1);
        // A short fault must not end a longer one of the same kind.
        let at_least_until = |end: u64| lasts.max(end.saturating_sub(rt.now));
        let host = &machines[broker_index];
        let fault = match action {
            Action::Kill => Fault::Kill { target, down: lasts },
            Action::PowerLoss => Fault::Power { target, down: lasts },
            Action::Stop => Fault::Stop { target, down: lasts },
            Action::Pause => Fault::Pause { target, lasts: at_least_until(host.paused_until) },
            Action::Isolate { direction, clients } => {
                Fault::Isolate { target, way: direction, clients, stalls: false, lasts }
            }
            Action::SlowNetwork { delay } => Fault::Clog { target, extra: delay, lasts },
            Action::Reset => Fault::Reset { target, delivered: false },
            Action::FullDisk => Fault::Full { target, lasts: at_least_until(host.full_until) },
            Action::ClockJump { millis } => Fault::Clock { target, millis },
            Action::DiskError => {
                nemesis.inject(cluster, Fault::DiskError { target, down: lasts });
                // The nemesis may keep the error for a file that a short run never writes.
                return cluster.machines[broker_index].fail_outside_journal = false;
            }
            Action::SlowDisk { sync } => {
                return self.slow_down_disk(rt, machines, broker_index, sync, lasts);
            }
            // The nemesis would skip a wipe that can lose data. The file has allowed it.
            Action::Wipe => {
                let fault = Fault::Wipe { target, down: lasts };
                return replace_disk(rt, machines, network, oracles, &fault, broker_index, lasts);
            }
            other => unreachable!("the file gives {other:?} a broker as its target"),
        };
        nemesis.inject(cluster, fault);
    }

    fn slow_down_disk(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        broker_index: u32,
        sync: Latency,
        lasts: u64,
    ) {
        rt.tally.fault("disk_stall");
        let text = format!("fault: the disk of broker {} is slow for {} ms", broker_index + 1, lasts / 1_000);
        rt.add_lasting_fault(broker_index, text, lasts);
        let end = rt.now + lasts;
        self.faults.slow_disks.push((broker_index, sync, end));
        self.update_disk_latencies(rt, machines);
        rt.queue.push(end, SimEvent::Lab(LabEvent::EndSlowDisk));
    }

    /// Returns to the latest loss of messages that still lasts, because the network has room for only one.
    pub(super) fn resume_message_loss(&mut self, rt: &mut Runtime, network: &mut Network) {
        self.faults.losses.retain(|(_, end)| *end > rt.now && self.stage == Stage::Running);
        if let Some(&(loss, end)) = self.faults.losses.last() {
            let id = network.new_fault_id();
            network.net.storm(id, NetworkFaults { loss, ..NetworkFaults::default() });
            rt.queue.push(end, SimEvent::EndFault { id });
        }
    }

    /// Gives each disk the latency of its latest fault that still lasts, or else the cluster's.
    pub(super) fn update_disk_latencies(&mut self, rt: &Runtime, machines: &mut Machines) {
        self.faults.slow_disks.retain(|(.., end)| *end > rt.now && self.stage == Stage::Running);
        for host in &mut machines.hosts {
            let slow = self.faults.slow_disks.iter().rfind(|(index, ..)| *index == host.index);
            host.sync_latency = slow.map_or(self.spec.cluster.disk_sync, |(_, sync, _)| *sync);
        }
    }
}

/// Returns the effects of a fault on its first victim. The turns of a rolling restart come later.
fn effects(fault: &LabFault, position: usize, victim: Option<Victim>, machines: &Machines) -> Vec<Effect> {
    let awaited = match (fault.action, &fault.change) {
        (Action::RollingRestart { .. }, _) => return Vec::new(),
        (Action::Blackout, _) => {
            let on = |index| Effect { process: Process::Cluster, ..Effect::on(Some(index), Awaited::Restart) };
            return machines
                .hosts
                .iter()
                .filter(|host| !host.lost)
                .map(|host| on(Victim::Broker(host.index)))
                .collect();
        }
        (Action::Kill, _) => Awaited::Kill,
        (Action::PowerLoss | Action::Wipe | Action::Stop, _) => Awaited::Exit,
        (Action::Pause, _) => Awaited::Resumption,
        (_, Some(Change::Decommission)) => Awaited::Change(position, None),
        (_, Some(Change::Move { topic, partition, .. })) => {
            Awaited::Change(position, groups_of(machines, topic).and_then(|it| it.get(*partition as usize).copied()))
        }
        _ => Awaited::Nothing,
    };
    vec![Effect::on(victim, awaited)]
}

/// Delays or fails the requests to the object store of one broker, or of all.
fn strike_store(rt: &mut Runtime, machines: &mut Machines, victim: Option<Victim>, delay: Option<u64>, lasts: u64) {
    let target = victim.and_then(Victim::broker_index);
    let until = rt.now + lasts;
    for host in machines.hosts.iter_mut().filter(|host| target.is_none_or(|index| index == host.index)) {
        host.store_delays.retain(|(_, end)| *end > rt.now);
        match delay {
            Some(delay) => host.store_delays.push((delay, until)),
            None => host.store_cut_until = host.store_cut_until.max(until),
        }
    }
    rt.tally.fault(if delay.is_some() { "store_delay" } else { "store_outage" });
    let state = if delay.is_some() { "slow" } else { "unreachable" };
    let brokers = target.map_or("all brokers".to_owned(), |index| format!("broker {}", index + 1));
    let text = format!("fault: the object store is {state} for {brokers} for {} ms", lasts / 1_000);
    rt.add_fault(victim.map_or(Process::Cluster, Victim::process), text, Some(lasts));
}
