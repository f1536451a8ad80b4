//! Schedules the faults of a lab file and carries them out. Most become a [`Fault`] of the nemesis.

use std::collections::BTreeSet;

use tidelog_core::rng::Rng;

use super::measurements::FiredFault;
use super::targets::{Cause, Victim};
use super::{LabEvent, Stage};
use crate::network::NetworkFaults;
use crate::random::distribution::Latency;
use crate::random::streams;
use crate::report::digest::Digest;
use crate::scenario::Target;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::{Action, LabFault, Trigger};
use crate::scenario::plan::Fault;
use crate::world::{SimEvent, World};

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
        Self { progress: progress.collect(), fired: Vec::new(), slow_disks: Vec::new(), disk_errors: BTreeSet::new() }
    }
}

impl World {
    pub(super) fn schedule_lab_faults(&mut self) {
        (0..self.lab().spec.faults.len()).for_each(|fault| self.schedule_lab_fault(fault));
    }

    fn schedule_lab_fault(&mut self, fault: usize) {
        let lab = self.lab_mut();
        let times = &mut lab.faults.progress[fault].times;
        let delay = match lab.spec.faults[fault].trigger {
            Trigger::At(earliest, latest) => times.between(earliest, latest),
            Trigger::Every(mean) => times.between(mean / 2, mean + mean / 2),
            Trigger::On { .. } => return,
        };
        self.queue.push(self.now + delay, SimEvent::Lab(LabEvent::Fire { fault, cause: None }));
    }

    pub(super) fn fire_lab_fault(&mut self, position: usize, cause: Option<Cause>) {
        if self.lab().stage != Stage::Running || self.skipped_faults.contains(&position) {
            return;
        }
        let fault = self.lab().spec.faults[position].clone();
        if matches!(fault.trigger, Trigger::Every(_)) {
            self.schedule_lab_fault(position);
        }
        let mut rng = self.lab().faults.progress[position].targets.clone();
        let victim = fault.target.as_ref().map(|target| self.find_victim(target, cause, &mut rng));
        self.lab_mut().faults.progress[position].targets = rng;
        let victim = match victim {
            Some(None) => return self.note_missed(position, "no running broker or client was its target at"),
            found => found.flatten(),
        };
        let lasts = fault.lasts.min(self.scenario.chaos.saturating_sub(self.now));
        match (fault.action, victim) {
            (Action::Intercept { .. }, _) => return self.start_interception(position, victim),
            (Action::Change, _) => {
                let target = if let Some(Victim::Broker(index)) = victim { Some(index) } else { None };
                self.add_to_timeline(target, format!("the operator starts `{}`", fault.label));
                fault.change.iter().for_each(|change| super::scaling::start(self, position, change, target));
            }
            (Action::Kill, Some(Victim::Client(client))) => {
                if !self.defers_kill(client, lasts, cause.is_none()) {
                    self.kill_lab_client(client, lasts);
                }
            }
            (Action::Pause, Some(Victim::Client(client))) => self.pause_client(client, lasts),
            (Action::Isolate { direction, .. }, Some(Victim::Client(client))) => {
                self.isolate_client(client, direction, lasts);
            }
            (action, Some(Victim::Client(_))) => unreachable!("the file gives {action:?} a client as its target"),
            (Action::Reset, Some(Victim::Broker(index))) if !self.has_named_connection(index) => {
                return self.note_missed(position, "no client was connected to its target at");
            }
            (Action::DiskError, Some(Victim::Broker(index))) => {
                self.strike_broker(Action::DiskError, index, lasts);
                self.lab_mut().faults.disk_errors.insert((index, position));
                // It fires only once an operation fails.
                return self.note_missed(position, "its target did not write or sync after");
            }
            (action, Some(Victim::Broker(index))) => self.strike_broker(action, index, lasts),
            (action, None) => self.strike_cluster(action, lasts),
        }
        self.note_fired(position, total_length(&fault, self.scenario.brokers));
    }

    /// Whether a client that faults can name has a connection to a broker.
    fn has_named_connection(&self, broker_index: u32) -> bool {
        let mut open = self.wires.values().filter(|wire| wire.broker == broker_index && wire.client_open);
        open.any(|wire| self.lab().clients.name(wire.client).is_some())
    }

    /// Counts the `disk_error` faults of a broker as fired, because one of its disk operations has failed.
    pub(in crate::world) fn on_lab_disk_error(&mut self, broker_index: u32) {
        let Some(lab) = &mut self.lab else { return };
        let (fired, waiting): (BTreeSet<_>, BTreeSet<_>) =
            std::mem::take(&mut lab.faults.disk_errors).into_iter().partition(|(index, _)| *index == broker_index);
        lab.faults.disk_errors = waiting;
        for (_, position) in fired {
            let lasts = self.lab().spec.faults[position].lasts;
            self.note_fired(position, lasts);
        }
    }

    fn note_missed(&mut self, position: usize, reason: &'static str) {
        let at = self.now;
        self.lab_mut().faults.progress[position].missed = Some((at, reason));
    }

    pub(super) fn note_fired(&mut self, position: usize, lasts: u64) {
        let at = self.now;
        let lab = self.lab_mut();
        lab.faults.progress[position].has_fired = true;
        lab.faults.fired.push(FiredFault { label: lab.spec.faults[position].label.clone(), at, lasts });
    }

    fn strike_broker(&mut self, action: Action, broker_index: u32, lasts: u64) {
        let target = Target::Node(broker_index + 1);
        let fault = match action {
            Action::Kill => Fault::Kill { target, down: lasts },
            Action::PowerLoss => Fault::Power { target, down: lasts },
            Action::Stop => Fault::Stop { target, down: lasts },
            Action::Pause => Fault::Pause { target, lasts },
            Action::Isolate { direction, clients } => {
                Fault::Isolate { target, way: direction, clients, stalls: false, lasts }
            }
            Action::SlowNetwork { delay } => Fault::Clog { target, extra: delay, lasts },
            Action::Reset => Fault::Reset { target, delivered: false },
            Action::FullDisk => Fault::Full { target, lasts },
            Action::ClockJump { millis } => Fault::Clock { target, millis },
            Action::DiskError => {
                self.inject(Fault::DiskError { target, down: lasts });
                // The nemesis may keep the error for a file that a short run never writes.
                return self.hosts[broker_index as usize].fail_outside_journal = false;
            }
            Action::SlowDisk { sync } => return self.slow_down_disk(broker_index, sync, lasts),
            // The nemesis would skip a wipe that can lose data. The file has allowed it.
            Action::Wipe => return self.replace_disk(&Fault::Wipe { target, down: lasts }, broker_index, lasts),
            other => unreachable!("the file gives {other:?} a broker as its target"),
        };
        self.inject(fault);
    }

    fn strike_cluster(&mut self, action: Action, lasts: u64) {
        self.inject(match action {
            Action::Split { side } => Fault::Split { side, lasts },
            Action::Blackout => Fault::Blackout { down: lasts, spread: 0 },
            Action::RollingRestart { gap } => Fault::Rolling { down: lasts, gap },
            Action::MessageLoss { per_million } => {
                Fault::Storm { weather: NetworkFaults { loss: per_million, ..NetworkFaults::default() }, lasts }
            }
            other => unreachable!("the file gives {other:?} no target"),
        });
    }

    fn slow_down_disk(&mut self, broker_index: u32, sync: Latency, lasts: u64) {
        self.tally.fault("disk_stall");
        let text = format!("fault: the disk of broker {} is slow for {} ms", broker_index + 1, lasts / 1_000);
        self.add_lasting_fault(broker_index, text, lasts);
        let end = self.now + lasts;
        self.lab_mut().faults.slow_disks.push((broker_index, sync, end));
        self.update_disk_latencies();
        self.queue.push(end, SimEvent::Lab(LabEvent::EndSlowDisk));
    }

    /// Gives each disk the latency of its latest fault that still lasts, or else the cluster's.
    pub(super) fn update_disk_latencies(&mut self) {
        let Some(lab) = &mut self.lab else { return };
        lab.faults.slow_disks.retain(|(.., end)| *end > self.now && lab.stage == Stage::Running);
        for host in &mut self.hosts {
            let slow = lab.faults.slow_disks.iter().rfind(|(index, ..)| *index == host.index);
            host.sync_latency = slow.map_or(lab.spec.cluster.disk_sync, |(_, sync, _)| *sync);
        }
    }
}

/// Returns the time from the start of a fault to its end.
fn total_length(fault: &LabFault, brokers: u32) -> u64 {
    match fault.action {
        Action::RollingRestart { gap } => u64::from(brokers) * (fault.lasts + gap) - gap,
        _ => fault.lasts,
    }
}
