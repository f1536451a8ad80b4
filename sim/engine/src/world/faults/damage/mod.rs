//! Damages the disks of several brokers at once, in rounds: some or all brokers stop or crash, each disk is damaged in
//! a few places, and the brokers restart.
//!
//! A place is damaged only if every Raft group then still has the outlook to elect a leader with all its entries. The
//! only exception is the [`expendable`] data of half of the runs.

pub(super) mod expendable;
mod places;

use std::collections::BTreeSet;

use tidelog_broker::disk::FileRange;
use tidelog_protocol::id::{FileId, FileKind, Index, RaftGroupId};
use tidelog_protocol::rng::Rng;

use super::repair_restarts::schedule_repair_restarts;
use crate::machine::damage::Loss;
use crate::machine::host::Host;
use crate::oracle::Oracles;
use crate::random::streams;
use crate::scenario::{DamageSpec, SECOND, Scenario};
use crate::world::clients::Clients;
use crate::world::cluster::brokers::end_process;
use crate::world::machines::Machines;
use crate::world::machines::quorums::Outlook;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};
use expendable::Expendable;
use places::{Part, Place, places};

/// The interval of [`DamageRun::poll`], in microseconds.
const POLL_INTERVAL: u64 = SECOND / 10;
/// A broker whose graceful stop takes longer is killed, in microseconds.
const STOP_TIMEOUT: u64 = 6 * SECOND;
/// The number of places that are tried until one spares enough.
const ATTEMPTS: usize = 12;
/// Recent blocks and batches are preferred, because the replicas still depend on them.
const RECENT_PLACES: usize = 24;

const ANY_PART: &[Part] = &[
    Part::Frame,
    Part::Frame,
    Part::Batch,
    Part::Batch,
    Part::File(FileKind::Segment),
    Part::File(FileKind::SegmentIndex),
    Part::File(FileKind::State),
];

/// The state of a run with such damage.
#[derive(Debug)]
pub(crate) struct DamageRun {
    spec: DamageSpec,
    pub(crate) rng: Rng,
    /// When the next round begins, or when the current one stops waiting for its brokers to stop.
    due_at: u64,
    /// The broker indexes of the current round.
    victims: Vec<u32>,
    /// The entry that the current round has damaged last. It prefers the other copies of that entry.
    aim: Option<(RaftGroupId, Index)>,
    /// Whether the current round tries to destroy every copy of an expendable entry.
    is_destructive: bool,
    expendable: Expendable,
    /// The state blobs that have a flipped bit, with their broker indexes. Their parity would not correct a second.
    flipped_blobs: BTreeSet<(u32, FileId)>,
}

impl DamageRun {
    pub(crate) fn new(scenario: &Scenario) -> Option<Box<Self>> {
        let spec = scenario.variations.damage?;
        let mut rng = Rng::stream(scenario.seed, &[streams::DAMAGE, 3]);
        let due_at = scenario.late + rng.between(scenario.chaos / 5, scenario.chaos / 2);
        let expendable = Expendable::default();
        Some(Box::new(Self {
            spec,
            rng,
            due_at,
            victims: Vec::new(),
            aim: None,
            is_destructive: false,
            expendable,
            flipped_blobs: BTreeSet::new(),
        }))
    }

    pub(crate) fn of(run: &mut Option<Box<Self>>) -> &mut Self {
        run.as_mut().expect("only a run with damage schedules its events")
    }

    /// Whether the controller may have lost an entry on all its replicas, and has not been recovered since.
    pub(crate) fn controller_may_wait(&self) -> bool {
        self.expendable.controller_may_wait()
    }

    pub(crate) fn poll(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        oracles: &mut Oracles,
    ) {
        if self.spec.expendable_replicas > 0 {
            self.expendable.observe(rt, machines);
            self.expendable.recover_controller(rt, machines, network, oracles, &mut self.rng);
            self.expendable.recover_partition(rt, machines, clients, oracles);
        }
        rt.queue.push(rt.now + POLL_INTERVAL, SimEvent::PollDamage);
        if rt.phase != Phase::Faults {
            return;
        }
        if self.victims.is_empty() && rt.now >= self.due_at {
            self.stop_victims(rt, machines, network, oracles);
        }
        let is_late = rt.now >= self.due_at || rt.now + POLL_INTERVAL >= rt.scenario.chaos;
        if self.victims.is_empty() || !(is_late || self.victims.iter().all(|it| machines[*it].process.is_none())) {
            return;
        }
        let victims = std::mem::take(&mut self.victims);
        for broker_index in &victims {
            if machines[*broker_index].process.is_some() {
                end_process(rt, machines, network, oracles, *broker_index, false);
            }
        }
        let intact: Vec<u32> = victims.iter().copied().filter(|it| !machines[*it].is_corrupt()).collect();
        self.damage_disks(rt, machines, &victims);
        for broker_index in victims {
            if intact.contains(&broker_index) && machines[broker_index].is_corrupt() {
                schedule_repair_restarts(rt, broker_index, SECOND);
            }
            machines[broker_index].awaits_damage = false;
            let boot = SimEvent::Boot { broker_index, incarnation: machines[broker_index].incarnation };
            rt.queue.push(rt.now + self.rng.between(SECOND / 50, SECOND), boot);
        }
        let interval = u64::from(self.spec.interval);
        self.due_at = rt.now + self.rng.between(interval / 2, interval * 3 / 2);
    }

    fn stop_victims(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
    ) {
        self.is_destructive = self.spec.expendable_replicas > 0 && self.rng.per_mille(600);
        let (share, graceful_share) = if self.is_destructive {
            // After a graceful stop, no replica needs its journal entries.
            (1_000, 0)
        } else {
            ([1_000, 1_000, 600][self.rng.below(3) as usize], [0, 500, 1_000][self.rng.below(3) as usize])
        };
        for broker_index in 0..rt.scenario.nodes() {
            if !can_be_damaged(&machines[broker_index]) || !self.rng.per_mille(share) {
                continue;
            }
            self.victims.push(broker_index);
            self.due_at = rt.now + STOP_TIMEOUT;
            machines[broker_index].awaits_damage = true;
            let action = if self.rng.per_mille(graceful_share) {
                machines.request_shutdown(rt, broker_index, 0);
                "begins to shut down"
            } else {
                let loses_power = self.rng.per_mille(500);
                end_process(rt, machines, network, oracles, broker_index, loses_power);
                if loses_power { "loses power" } else { "is killed" }
            };
            let text = format!("fault: broker {} {action} before its disk is damaged", broker_index + 1);
            rt.add_lasting_fault(broker_index, text, SECOND);
        }
    }

    fn damage_disks(&mut self, rt: &mut Runtime, machines: &mut Machines, victims: &[u32]) {
        let parts: &[Part] = match self.rng.below(5) {
            _ if self.is_destructive && self.spec.loses_metadata => &[Part::Frame],
            0 | 1 => &[Part::Frame],
            2 => &[Part::Batch],
            _ if self.is_destructive => &[Part::FrameAndOutline, Part::Frame],
            3 => &[Part::StateBits, Part::StateBits, Part::StateBits, Part::Frame],
            _ => ANY_PART,
        };
        for _ in 0..self.rng.between(1, self.spec.places.into()) {
            self.aim = None;
            // The last broker to be damaged is the one whose copy is spared.
            let first = self.rng.below(victims.len() as u64) as usize;
            for broker_index in victims[first..].iter().chain(&victims[..first]) {
                let part = parts[self.rng.below(parts.len() as u64) as usize];
                if can_be_damaged(&machines[*broker_index]) {
                    self.damage_disk(rt, machines, *broker_index, part);
                }
            }
        }
        if victims.len() == machines.hosts.len() && machines.hosts.iter().all(Host::is_corrupt) {
            rt.tally.mark("all_disks_damaged");
        }
    }

    fn damage_disk(&mut self, rt: &mut Runtime, machines: &mut Machines, broker_index: u32, part: Part) {
        let places = places(&rt.scenario, machines, &machines[broker_index], part);
        for attempt in 0..ATTEMPTS {
            let Some(place) = self.choose(&places, attempt) else { return };
            if !self.record_losses(machines, broker_index, place) {
                continue;
            }
            if !self.is_destructive && !self.is_aimed_at(place) {
                self.aim = place.entries().next();
            } else if self.aim.is_none() {
                self.aim = self.expendable_entry(place);
            }
            for range in &place.ranges {
                if part == Part::StateBits && !self.flipped_blobs.insert((broker_index, range.file)) {
                    continue;
                }
                self.damage_range(rt, machines, broker_index, *range, part);
            }
            return;
        }
    }

    fn is_aimed_at(&self, place: &Place) -> bool {
        place.entries().any(|entry| Some(entry) == self.aim)
    }

    /// Returns an entry of a place that the run is meant to lose.
    fn expendable_entry(&self, place: &Place) -> Option<(RaftGroupId, Index)> {
        place.entries().find(|(group, index)| {
            self.spec.loses_metadata == (*group == RaftGroupId::CONTROLLER)
                && self.expendable.allows(*group, Loss::Entry(*index, None))
        })
    }

    fn choose<'a>(&mut self, places: &'a [Place], attempt: usize) -> Option<&'a Place> {
        let mut preferred: Vec<&Place> = Vec::new();
        if attempt == 0 && (self.is_destructive || self.rng.per_mille(800)) {
            preferred.extend(places.iter().filter(|place| self.is_aimed_at(place)));
        }
        if preferred.is_empty() && self.is_destructive && attempt < ATTEMPTS / 2 {
            preferred.extend(places.iter().filter(|place| self.expendable_entry(place).is_some()));
        }
        if preferred.is_empty() && self.rng.per_mille(600) {
            preferred.extend(places.iter().filter(|place| place.entries().next().is_some()));
        }
        if preferred.is_empty() {
            preferred.extend(places);
        }
        let skipped = if self.rng.per_mille(600) { preferred.len().saturating_sub(RECENT_PLACES) } else { 0 };
        self.rng.pick(&preferred[skipped..]).copied()
    }

    /// Adds the losses of a place to those of its disk. Returns false and changes nothing if they are too many.
    fn record_losses(&mut self, machines: &mut Machines, broker_index: u32, place: &Place) -> bool {
        let host = &mut machines[broker_index];
        let before = (host.corrupted, host.repaired, host.known_damage.clone());
        if !host.is_corrupt() {
            host.known_damage = None;
        }
        host.corrupted = true;
        host.repaired = false;
        let damage = host.known_damage.get_or_insert_default();
        for (group, loss) in &place.losses {
            damage.entry(*group).or_default().add(*loss);
        }
        let mut lasting = place.losses.clone();
        lasting.retain(|(group, _)| machines.quorums.outlook(*group, &machines.hosts, &[]) != Outlook::Elects);
        if !lasting.iter().all(|(group, loss)| self.expendable.allows(*group, *loss)) {
            let host = &mut machines[broker_index];
            (host.corrupted, host.repaired, host.known_damage) = before;
            return false;
        }
        for (group, _) in lasting {
            self.expendable.expect_wait(group);
        }
        true
    }

    fn damage_range(&mut self, rt: &mut Runtime, machines: &mut Machines, index: u32, range: FileRange, part: Part) {
        let FileRange { file, at, len, .. } = range;
        let Machines { hosts, batches, .. } = machines;
        let host = &mut hosts[index as usize];
        let rng = &mut self.rng;
        batches.on_damage(host, file, at..at + len);
        let flipped = |at| format!("a bit flips in byte {at} of {file}");
        let text = match part {
            Part::File(_) if rng.per_mille(500) => {
                host.disk.shorten(file, len, rng).map(|len| format!("{file} is truncated to {len} bytes"))
            }
            Part::File(_) | Part::Batch if file.kind() == FileKind::Segment => {
                host.disk.flip_bit_within(file, at..at + len, rng).map(flipped)
            }
            _ => {
                let at = at + rng.below(len);
                host.disk.flip(file, at, 1 << rng.below(8)).map(|()| flipped(at))
            }
        };
        let Some(text) = text else { return };
        rt.tally.fault("disk_damage");
        rt.add_lasting_fault(index, format!("fault: on broker {}, {text}", index + 1), u64::MAX);
        rt.story.mark_last_permanent();
    }
}

/// Whether the simulator knows what a broker's disk holds.
fn can_be_damaged(host: &Host) -> bool {
    host.member && !host.lost && !host.is_given_up && !host.has_unknown_damage()
}
