//! The faults that are aimed at single disk operations, and the fault that stays during a liveness check.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario, Target};
use crate::random::streams;

/// Faults that hit single disk operations. They treat each kind of operation alike, however rare it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DiskFaultSpec {
    /// The mean time between two held operations of one kind, in microseconds. Zero holds none.
    pub hold_interval: u64,
    /// The share of the operations that wait for another leader, per thousand, whose broker is cut off to cause that.
    pub isolations: u64,
    /// The share of the kinds of reads, per thousand, of which one finds its range damaged.
    pub damaged_reads: u64,
    /// Whether that damage can be an unreadable sector at the end of the journal.
    pub(crate) bad_sectors: bool,
}

/// Short faults at the moments of the brokers' decisions. See `world/faults/perturbations.rs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PerturbationSpec {
    /// The share of the sites that are enabled, per thousand.
    pub(crate) sites: u64,
    /// The mean time between two perturbations of one site, in microseconds.
    pub(crate) interval: u64,
    /// The longest duration of a background job during the faults, in microseconds.
    pub(crate) job_time: u64,
    /// Whether `replica.lag.time.max.ms` is so short that a perturbation can outlast it.
    pub(crate) short_lag: bool,
}

/// A fault of one broker that stays while the cluster's reports and its progress are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastingFault {
    /// The effect on the broker.
    pub kind: LastingFaultKind,
    /// The broker.
    pub target: Target,
}

/// The effect of a [`LastingFault`] on its broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LastingFaultKind {
    /// Its process is killed.
    Kill,
    /// Its machine loses power, so the other brokers see no closed connection.
    Power,
    /// It shuts down gracefully.
    Stop,
    /// Its machine and that of the next broker lose power, so some Raft groups have no majority.
    TwoDown,
    /// It is cut off from all brokers and clients.
    Isolate,
    /// Its process is suspended.
    Pause,
    /// Its disk is full.
    FullDisk,
    /// Its disk completes no operation.
    HungDisk,
    /// Its steps and its disk are many times slower than usual.
    Overload,
    /// It receives nothing from the other brokers, although they and all clients receive its messages.
    Deaf,
    /// The other brokers receive nothing from it, although it receives their messages and those of all clients.
    Mute,
    /// Its link to the next broker is broken, and in half of the runs the link back too.
    BrokenLink,
    /// The links of all brokers are too slow for what a producer writes.
    FullLink,
    /// It restarts, and each of its name lookups takes several election timeouts.
    SlowNames,
}

/// A fault of a Connect cluster that stays while the REST API and the progress of the tasks are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LastingWorkerFault {
    /// A worker is killed.
    Kill,
    /// A worker is cut off from all brokers.
    Isolate,
    /// The external systems of the source and the sink are unreachable.
    Unreachable,
}

impl LastingFaultKind {
    /// Whether the other brokers have no contact with the broker.
    pub(crate) fn is_silent(self) -> bool {
        !matches!(
            self,
            Self::FullDisk | Self::HungDisk | Self::Overload | Self::BrokenLink | Self::FullLink | Self::SlowNames
        )
    }

    /// Whether the broker's process ends, so that clients cannot connect to it.
    pub(crate) fn ends_process(self) -> bool {
        matches!(self, Self::Kill | Self::Power | Self::Stop | Self::TwoDown)
    }
}

impl LastingFault {
    /// Creates a fault.
    pub fn new(kind: LastingFaultKind, target: Target) -> Self {
        Self { kind, target }
    }
}

impl Scenario {
    /// Adds the aimed and the lasting faults to some runs. Everything else must have been drawn before.
    pub(super) fn draw_aimed_faults(&mut self, shape: &Shape) {
        use LastingFaultKind::{FullDisk, HungDisk, Isolate, Kill, Overload, Pause, Power, Stop, TwoDown};
        let mut rng = Rng::stream(self.seed, &[streams::AIMED_FAULTS]);
        let mut spec = DiskFaultSpec::default();
        if rng.per_mille(500) {
            spec.hold_interval = self.paced(rng.between(2 * SECOND, 8 * SECOND));
            spec.isolations = if rng.per_mille(500) { 300 } else { 0 };
        }
        // The metadata log and every topic must keep a majority, and accept writes, if one broker loses its data.
        let survives_a_lost_disk =
            self.voters >= 3 && self.topics.iter().all(|topic| topic.replication >= 3 && topic.min_insync <= 2);
        if survives_a_lost_disk && rng.per_mille(500) {
            spec.damaged_reads = rng.between(150, 500);
            spec.bad_sectors = spec.damaged_reads.is_multiple_of(2);
        }
        self.variations.disk_faults = (spec != DiskFaultSpec::default()).then_some(spec);

        let is_drawn = rng.per_mille(if self.is_focused() { 150 } else { 500 });
        if self.brokers >= 3 && shape.has(Feature::LastingFault, is_drawn) {
            let kinds = [Kill, Power, Stop, TwoDown, Isolate, Isolate, Pause, FullDisk, FullDisk, HungDisk, Overload];
            let kind = kinds[rng.below(kinds.len() as u64) as usize];
            self.variations.lasting_fault = Some(LastingFault::new(kind, Target::Leader(rng.below(16) as u32)));
        }
        if let Some(cluster) = &mut self.variations.connect_cluster
            && rng.per_mille(600)
        {
            let kinds = [LastingWorkerFault::Kill, LastingWorkerFault::Isolate, LastingWorkerFault::Unreachable];
            cluster.lasting_fault = rng.pick(&kinds).copied();
            cluster.failover = false;
        }
    }

    /// Perturbs most runs: a few sites often, or many sites about once.
    pub(super) fn draw_perturbations(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::PERTURBATIONS]);
        let sites = [0, 60, 150, 150, 400, 400][rng.below(6) as usize];
        let interval = self.paced(sites * rng.between(60_000, 160_000));
        let short_lag = rng.per_mille(400);
        let job_time = [0, SECOND / 20, SECOND / 2][rng.below(3) as usize];
        self.variations.perturbations = Some(PerturbationSpec { sites, interval, job_time, short_lag });
    }
}
