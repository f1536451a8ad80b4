//! The nemesis: injects and ends the faults of the plan, and injects the faults that are triggered by broker events.

use tidelog_core::disk::FileRange;
use tidelog_core::effect::Input;
use tidelog_core::id::{FileKind, NodeId, OpId};
use tidelog_core::level::FeatureLevel;

use super::scaling::has_redundancy;
use super::{Phase, SimEvent, World, bulk_damage};
use crate::network::{CLIENTS, EndpointSet, only};
use crate::random::distribution;
use crate::scenario::Target;
use crate::scenario::plan::{CorruptionTarget, Fault, IsolationDirection};
use crate::scenario::{SECOND, TopicSpec};
use crate::workload;

/// The largest wall clock offset, excluding drift, in milliseconds.
const WALL_OFFSET_MAX_MS: i64 = 8 * 3_600_000;

/// Chance that disks become slow after an election, per mille.
const ELECTION_STALL_ODDS: u64 = 250;

/// Chance that disks become slow after a broker is admitted, per mille.
const ADMISSION_STALL_ODDS: u64 = 400;

/// The longest time that a broker keeps running after its files were corrupted, in microseconds.
pub(super) const RUNS_CORRUPT_MAX: u64 = 5 * SECOND;

/// Chance that a pending [`Fault::BadRead`] hits a given read, per mille.
const BAD_READ_ODDS: u64 = 300;

/// Chance of a power loss during a write of a formation file, per mille.
const FORMATION_CRASH_ODDS: u64 = 8;

impl World {
    pub(super) fn inject_fault(&mut self, fault: usize) {
        if self.phase != Phase::Faults || self.skipped_faults.contains(&fault) {
            return;
        }
        self.inject(self.plan.faults[fault].fault.clone());
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        let id = self.next_fault;
        self.next_fault += 1;
        match &fault {
            Fault::Kill { target, down } => self.crash(&fault, *target, *down, false),
            Fault::Power { target, down } => self.crash(&fault, *target, *down, true),
            Fault::Blackout { down, spread } => self.blackout(&fault, *down, *spread),
            Fault::Isolate { target, way, clients, stalls, lasts } => {
                let broker_index = self.resolve(*target);
                if *stalls {
                    self.hosts[broker_index as usize].stalled_until =
                        self.now.saturating_add(*lasts).saturating_add(1_000_000);
                }
                self.isolate(id, broker_index, *way, *clients);
                self.record_fault(&fault, Some(broker_index));
                self.end_fault_after(id, *lasts);
            }
            Fault::Split { side, lasts } => {
                self.split(id, (*side).into());
                self.record_fault(&fault, None);
                self.end_fault_after(id, *lasts);
            }
            Fault::Storm { weather, lasts } => {
                self.net.storm(id, *weather);
                self.record_fault(&fault, None);
                self.end_fault_after(id, *lasts);
            }
            Fault::Stall { target, lasts } => {
                let broker_index = self.resolve(*target);
                self.hosts[broker_index as usize].stalled_until = self.now.saturating_add(*lasts);
                self.record_fault(&fault, Some(broker_index));
            }
            Fault::Pause { target, lasts } => self.pause(&fault, *target, *lasts),
            Fault::Reset { target, delivered } => self.reset_clients(&fault, *target, *delivered),
            Fault::Clog { target, extra, lasts } => {
                let broker_index = self.resolve(*target);
                self.net.clog(id, broker_index, *extra);
                self.record_fault(&fault, Some(broker_index));
                self.end_fault_after(id, *lasts);
            }
            Fault::DiskError { target, down } => self.fail_disk(&fault, *target, *down),
            Fault::Clock { target, millis } => self.jump_clock(&fault, *target, *millis),
            Fault::Wipe { target, down } => self.wipe(&fault, self.resolve(*target), *down),
            Fault::Stop { target, down } => self.stop(&fault, *target, *down),
            Fault::Rolling { down, gap } => self.rolling_restart(&fault, *down, *gap),
            Fault::Full { target, lasts } => {
                let broker_index = self.resolve(*target);
                self.set_full_until(broker_index, self.now.saturating_add(*lasts));
                self.record_fault(&fault, Some(broker_index));
            }
            Fault::FullStart { target, down, lasts, times } => {
                let broker_index = self.resolve(*target);
                self.record_fault(&fault, Some(broker_index));
                self.fill_and_restart(broker_index, *down, *lasts, *times);
            }
            Fault::Leap { target, millis } => self.leap_clock(&fault, *target, *millis),
            Fault::Rot { target, what, down } => self.corrupt_disk(&fault, *target, *what, *down),
            Fault::BadRead { target } => {
                let broker_index = self.resolve(*target);
                self.hosts[broker_index as usize].corrupt_next_read = true;
            }
            Fault::ClientKill { nth, down } => self.kill_nth_client(&fault, *nth, *down),
            Fault::Version { target, newest, down } => self.replace_version(&fault, *target, *newest, *down),
        }
    }

    /// Cuts the links between one broker and the other brokers, and also its client links if `clients` is set.
    pub(super) fn isolate(&mut self, id: u64, broker_index: u32, way: IsolationDirection, clients: bool) {
        let all = self.all_brokers() & !only(broker_index);
        let others = if clients { all | self.all_clients() } else { all };
        if matches!(way, IsolationDirection::Both | IsolationDirection::Mute) {
            self.net.cut(id, only(broker_index), others);
        }
        if matches!(way, IsolationDirection::Both | IsolationDirection::Deaf) {
            self.net.cut(id, others, only(broker_index));
        }
        self.tally.partitions += 1;
    }

    /// Cuts the links between the brokers in `side` and all other brokers.
    fn split(&mut self, id: u64, side: EndpointSet) {
        let side = side & self.all_brokers();
        let others = self.all_brokers() & !side;
        self.net.cut(id, side, others);
        self.net.cut(id, others, side);
        self.tally.partitions += 1;
    }

    /// Suspends a broker's process.
    fn pause(&mut self, fault: &Fault, target: Target, lasts: u64) {
        let broker_index = self.resolve(target);
        if self.hosts[broker_index as usize].process.is_some() {
            self.hosts[broker_index as usize].paused_until = self.now.saturating_add(lasts);
            self.record_fault(fault, Some(broker_index));
        }
    }

    /// Breaks all client connections of a broker. Counts as a fault only if there were any.
    fn reset_clients(&mut self, fault: &Fault, target: Target, delivered: bool) {
        let broker_index = self.resolve(target);
        if self.reset_all(broker_index, delivered) > 0 {
            self.record_fault(fault, Some(broker_index));
        }
    }

    /// Makes a broker's next write or sync fail.
    fn fail_disk(&mut self, fault: &Fault, target: Target, down: u64) {
        let broker_index = self.resolve(target);
        if self.hosts[broker_index as usize].process.is_some() {
            self.hosts[broker_index as usize].fail_next = Some(down);
            // Most writes go to the journal, so half of the errors are reserved for other files.
            self.hosts[broker_index as usize].fail_outside_journal = self.nemesis.per_mille(500);
            self.add_planned_fault(fault, Some(broker_index));
        }
    }

    /// Moves a broker's wall clock.
    fn jump_clock(&mut self, fault: &Fault, target: Target, millis: i64) {
        let broker_index = self.resolve(target);
        let host = &mut self.hosts[broker_index as usize];
        // Producer state expires after a day by the leaders' clocks, so the clocks must stay less than a day apart.
        let to = host.wall_offset_ms.saturating_add(millis).clamp(-WALL_OFFSET_MAX_MS, WALL_OFFSET_MAX_MS);
        let jump = to - host.wall_offset_ms;
        host.wall_offset_ms = to;
        if let Some(process) = &mut host.process {
            process.clock.jump(jump);
        }
        self.record_fault(fault, Some(broker_index));
    }

    /// Starts a controlled shutdown of a broker, if it is running.
    fn stop(&mut self, fault: &Fault, target: Target, down: u64) {
        let broker_index = self.resolve(target);
        if self.hosts[broker_index as usize].process.is_some() {
            self.record_fault(fault, Some(broker_index));
            self.request_shutdown(broker_index, down);
        }
    }

    /// Restarts a broker as a version that supports feature levels up to `newest`.
    fn replace_version(&mut self, fault: &Fault, target: Target, newest: u32, down: u64) {
        let broker_index = self.resolve(target);
        self.record_fault(fault, Some(broker_index));
        self.hosts[broker_index as usize].config.newest_level = FeatureLevel(newest);
        self.request_shutdown(broker_index, down);
    }

    fn rolling_restart(&mut self, fault: &Fault, down: u64, gap: u64) {
        self.record_fault(fault, None);
        for broker_index in 0..self.scenario.nodes() {
            let after = u64::from(broker_index).saturating_mul(down.saturating_add(gap));
            let at = self.now.saturating_add(after);
            self.queue.push(at, SimEvent::Stop { broker_index, down });
        }
    }

    /// Moves a broker's monotonic clock forward.
    fn leap_clock(&mut self, fault: &Fault, target: Target, millis: u64) {
        let broker_index = self.resolve(target);
        let incarnation = self.hosts[broker_index as usize].incarnation;
        if let Some(process) = &mut self.hosts[broker_index as usize].process {
            process.clock.leap(millis);
            self.record.tables().clock_leaps();
            self.distrust_leases();
            self.record.transactions(self.now).interrupted();
            self.record_fault(fault, Some(broker_index));
            // The pending timer was computed from the old clock, so the broker must set it again.
            self.deliver(broker_index, incarnation, Input::Wake);
        }
    }

    /// Kills a client other than client 0, which creates the topics.
    fn kill_nth_client(&mut self, fault: &Fault, nth: u32, down: u64) {
        let others = (self.clients.len() as u32).saturating_sub(1);
        if others > 0 {
            let client = 1 + nth % others;
            self.tally.fault(fault.kind());
            self.add_to_timeline_unrecorded(None, format!("fault: {fault} (client {client})"));
            self.kill_client(client, down);
        }
    }

    /// Replaces a disk with an empty one. Happens at most once per run, and only if a majority of each Raft group
    /// survives.
    fn wipe(&mut self, fault: &Fault, broker_index: u32, down: u64) {
        if self.hosts.iter().any(|host| host.wiped > 0 || host.corrupted) {
            return;
        }
        // A broker that has not joined the cluster is not registered, so it holds no replicas.
        let few = |topic: &TopicSpec| topic.replication < 3 || topic.min_insync > 2;
        let few = self.scenario.topics.iter().any(few) || self.shared.has_few_replicas() || !has_redundancy(self);
        // A move may leave two replicas before the leader has noticed that one of them is lost.
        let may_become_few = self.scenario.variations.scaling.is_some_and(|spec| spec.few_replicas);
        if self.hosts[broker_index as usize].member && (few || may_become_few || self.scenario.voters < 3) {
            return;
        }
        self.replace_disk(fault, broker_index, down);
    }

    /// Cuts a broker's power, and restarts it with an empty disk.
    pub(super) fn replace_disk(&mut self, fault: &Fault, broker_index: u32, down: u64) {
        self.record_fault(fault, Some(broker_index));
        let incarnation = self.end_process(broker_index, true);
        self.empty_disk(broker_index);
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { broker_index, incarnation });
    }

    /// Gives a stopped broker an empty disk.
    pub(super) fn empty_disk(&mut self, broker_index: u32) {
        self.replaced_disks.push((self.hosts[broker_index as usize].config.directory, self.now));
        self.hosts[broker_index as usize].wipe();
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_wipe(cx));
        self.redeliver_from_old_disk(broker_index);
    }

    fn record_fault(&mut self, fault: &Fault, broker_index: Option<u32>) {
        self.tally.fault(fault.kind());
        self.add_planned_fault(fault, broker_index);
        if matches!(fault, Fault::Wipe { .. }) {
            self.story.mark_last_permanent();
        }
    }

    pub(super) fn end_fault_after(&mut self, id: u64, lasts: u64) {
        self.network_faults_until = self.network_faults_until.max(self.now.saturating_add(lasts));
        self.queue.push(self.now.saturating_add(lasts), SimEvent::EndFault { id });
    }

    pub(super) fn end_fault(&mut self, id: u64) {
        self.net.end_fault(id);
    }

    fn all_brokers(&self) -> EndpointSet {
        (1 << self.scenario.nodes()) - 1
    }

    fn all_clients(&self) -> EndpointSet {
        !(only(CLIENTS) - 1)
    }

    /// Returns the index of the broker that `target` refers to now.
    pub(super) fn resolve(&self, target: Target) -> u32 {
        let brokers = self.scenario.nodes();
        match target {
            Target::Node(node) => node.saturating_sub(1) % brokers,
            Target::Leader(nth) => {
                let leader = self.leaders.values().nth(nth as usize % self.leaders.len().max(1));
                let leader = leader.filter(|node| (1..=brokers).contains(&node.0));
                leader.map_or(nth % brokers, |node| node.0 - 1)
            }
        }
    }

    fn crash(&mut self, fault: &Fault, target: Target, down: u64, power: bool) {
        let broker_index = self.resolve(target);
        if self.hosts[broker_index as usize].process.is_none() {
            return;
        }
        self.record_fault(fault, Some(broker_index));
        let incarnation = self.end_process(broker_index, power);
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { broker_index, incarnation });
    }

    fn blackout(&mut self, fault: &Fault, down: u64, spread: u64) {
        self.record_fault(fault, None);
        self.tally.blackouts += 1;
        for broker_index in 0..self.scenario.nodes() {
            // This includes machines whose process is already dead: they lose their page cache too.
            let incarnation = self.end_process(broker_index, true);
            let back = self.now.saturating_add(down).saturating_add(self.nemesis.below(spread.saturating_add(1)));
            self.queue.push(back, SimEvent::Restart { broker_index, incarnation });
        }
    }

    /// Starts a controlled shutdown. The broker restarts `down` microseconds after it exits.
    pub(super) fn request_shutdown(&mut self, broker_index: u32, down: u64) {
        let host = &mut self.hosts[broker_index as usize];
        let incarnation = host.incarnation;
        if self.phase == Phase::Faults && host.process.is_some() && host.stop_requested.is_none() {
            host.stop_requested = Some(down);
            self.deliver(broker_index, incarnation, Input::Stop);
        }
    }

    /// Corrupts a broker's disk and restarts the broker. Does nothing while another disk is corrupt or after one was
    /// replaced, so that at most one copy of any data is lost.
    fn corrupt_disk(&mut self, fault: &Fault, target: Target, part: CorruptionTarget, down: u64) {
        let broker_index = self.resolve(target);
        if !self.can_lose_a_replica() {
            return;
        }
        if self.hosts[broker_index as usize].process.is_none() {
            return self.retry_corruption(fault);
        }
        // Sometimes the broker keeps running, so that it may serve the corrupt segment before the scrub at its next
        // start.
        let keeps_running = self.now.saturating_add(RUNS_CORRUPT_MAX) < self.scenario.chaos
            && part == CorruptionTarget::Segment
            && self.hosts[broker_index as usize].crash_rng.per_mille(500);
        let bulk_ranges = bulk_damage::live_ranges(&self.hosts[broker_index as usize]);
        let incarnation = if keeps_running {
            self.hosts[broker_index as usize].incarnation
        } else {
            self.end_process(broker_index, false)
        };
        let host = &mut self.hosts[broker_index as usize];
        let (disk, rng) = (&mut host.disk, &mut host.crash_rng);
        let mut corrupt = |kind: FileKind| {
            if kind == FileKind::Segment && !bulk_ranges.is_empty() && rng.per_mille(600) {
                bulk_damage::damage(disk, &bulk_ranges, keeps_running, rng)
            } else if keeps_running || rng.per_mille(500) {
                disk.flip_bit(kind, rng).map(|(file, at)| format!("a bit flips in byte {at} of {file}"))
            } else {
                disk.truncate_or_remove(kind, rng).map(|(file, len)| format!("{file} is truncated to {len} bytes"))
            }
        };
        let corruption = match part {
            CorruptionTarget::Journal => {
                let flipped = disk.flip_bit(FileKind::Journal, rng);
                flipped.map(|(file, at)| format!("a bit flips in byte {at} of {file}"))
            }
            CorruptionTarget::Vanished => {
                let files = disk.remove_all(FileKind::Journal);
                (files > 0).then(|| format!("{files} journal files are deleted"))
            }
            CorruptionTarget::State => corrupt(FileKind::State),
            CorruptionTarget::Segment => corrupt(FileKind::Segment),
            CorruptionTarget::Index => corrupt(FileKind::SegmentIndex),
        };
        let missed = corruption.is_none();
        if let Some(text) = corruption {
            (host.corrupted, host.repaired) = (true, false);
            // Corruption that the broker has not read yet is undetected, and may be overwritten.
            self.schedule_repair_restarts(broker_index, if keeps_running { RUNS_CORRUPT_MAX + 2 * SECOND } else { 0 });
            self.record_fault(fault, Some(broker_index));
            self.add_lasting_fault(broker_index, format!("fault: on broker {}, {text}", broker_index + 1), u64::MAX);
            self.story.mark_last_permanent();
            // An operator may give up on a disk that has lost its whole journal.
            let odds = if self.scenario.trials > 0 { 250 } else { 500 };
            if part == CorruptionTarget::Vanished && self.hosts[broker_index as usize].crash_rng.per_mille(odds) {
                return self.retire_or_replace_disk(broker_index, incarnation);
            }
        }
        if missed {
            // The broker has no file of that kind yet.
            self.retry_corruption(fault);
        }
        if keeps_running {
            let after = self.hosts[broker_index as usize].crash_rng.between(RUNS_CORRUPT_MAX / 50, RUNS_CORRUPT_MAX);
            return self.queue.push(self.now + after, SimEvent::TargetedCrash { broker_index, incarnation });
        }
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { broker_index, incarnation });
    }

    /// Whether every Raft group would keep a majority of intact replicas if one more disk were corrupted.
    fn can_lose_a_replica(&self) -> bool {
        let any_disk_damaged = self.hosts.iter().any(|host| host.corrupted && !host.repaired || host.wiped > 0);
        !any_disk_damaged && !self.shared.has_few_replicas() && has_redundancy(self)
    }

    /// Called before a disk operation completes. If it reads a segment and a [`Fault::BadRead`] is pending, may first
    /// flip a bit in the range that it reads.
    pub(super) fn maybe_corrupt_read(&mut self, broker_index: u32, op: OpId) {
        let host = &self.hosts[broker_index as usize];
        let in_time = self.phase == Phase::Faults && self.now.saturating_add(RUNS_CORRUPT_MAX) < self.scenario.chaos;
        if !host.corrupt_next_read || !in_time {
            return;
        }
        let Some(FileRange { file, at, len, .. }) = bulk_damage::range_being_read(host, op) else { return };
        // Reads in the first second after a start belong to the scrub.
        let serves = host.started_at.is_some_and(|started| self.now > started + SECOND);
        if !serves || !self.can_lose_a_replica() || !self.read_rng.per_mille(BAD_READ_ODDS) {
            return;
        }
        let host = &mut self.hosts[broker_index as usize];
        let Some(at) = host.disk.flip_bit_within(file, at..at.saturating_add(len), &mut self.read_rng) else { return };
        (host.corrupt_next_read, host.corrupted, host.repaired) = (false, true, false);
        let incarnation = host.incarnation;
        self.schedule_repair_restarts(broker_index, RUNS_CORRUPT_MAX + 2 * SECOND);
        self.record_fault(&Fault::BadRead { target: Target::Node(broker_index + 1) }, None);
        self.add_lasting_fault(
            broker_index,
            format!("fault: on broker {}, a bit flips in byte {at} of {file}", broker_index + 1),
            u64::MAX,
        );
        self.story.mark_last_permanent();
        // The broker may have skipped that byte. A restart makes it scrub all files.
        let after = self.read_rng.between(RUNS_CORRUPT_MAX / 2, RUNS_CORRUPT_MAX);
        self.queue.push(self.now + after, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// Retries a corruption fault that found nothing to corrupt.
    fn retry_corruption(&mut self, fault: &Fault) {
        let position = self.plan.faults.iter().position(|timed| timed.fault == *fault);
        if let (true, Some(fault)) = (self.scenario.trials > 0, position) {
            self.queue.push(self.now + 2 * SECOND, SimEvent::InjectFault { fault });
        }
    }

    /// Cuts a broker's power shortly after a rare event, with a chance of `odds` per mille.
    pub(super) fn maybe_crash_after(&mut self, broker_index: u32, odds: u64) {
        if odds == 0 || self.targeted_crashes_left == 0 || self.phase != Phase::Faults {
            return;
        }
        if self.crash_rng.per_mille(odds) {
            self.targeted_crashes_left -= 1;
            let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.crash_rng);
            let incarnation = self.hosts[broker_index as usize].incarnation;
            self.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
        }
    }

    /// May cut a broker's power while it writes a formation file, which holds its bootstrap state and its journal
    /// watermark.
    pub(super) fn maybe_crash_in_formation_write(&mut self, broker_index: u32) {
        if self.targeted_crashes_left == 0
            || self.phase != Phase::Faults
            || !self.formation_rng.per_mille(FORMATION_CRASH_ODDS)
        {
            return;
        }
        self.targeted_crashes_left -= 1;
        let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.formation_rng);
        let incarnation = self.hosts[broker_index as usize].incarnation;
        self.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// May slow down all disks after an election, to lengthen the time in which the new leader cannot serve yet.
    pub(super) fn maybe_stall_after_election(&mut self) {
        if self.phase != Phase::Faults
            || self.scenario.rates.targeted_crash == 0
            || !self.crash_rng.per_mille(self.scenario.slowdown_odds(ELECTION_STALL_ODDS))
        {
            return;
        }
        let until = self.now + self.crash_rng.between(100_000, 900_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_start");
        self.add_to_timeline(None, "fault: all disks are slow after an election".to_owned());
    }

    /// May slow down all disks after a broker is admitted, so that the membership changes overlap with other work.
    pub(super) fn maybe_stall_after_admission(&mut self) {
        if self.phase != Phase::Faults
            || self.scenario.rates.targeted_crash == 0
            || !self.formation_rng.per_mille(self.scenario.slowdown_odds(ADMISSION_STALL_ODDS))
        {
            return;
        }
        let until = self.now + self.formation_rng.between(300_000, 3_000_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_change");
        self.add_to_timeline(None, "fault: all disks are slow during a membership change".to_owned());
    }

    /// May slow down all disks when a topic is deleted, so that reads of the topic are in flight during the deletion.
    pub(super) fn maybe_stall_during_deletion(&mut self) {
        let odds = self.scenario.patience.slow_deletions;
        if self.phase != Phase::Faults || odds == 0 || !self.deletion_rng.per_mille(odds) {
            return;
        }
        let until = self.now + self.deletion_rng.between(300_000, 1_500_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_deletion");
        self.add_to_timeline(None, "fault: all disks are slow while a topic is deleted".to_owned());
    }

    pub(super) fn targeted_crash(&mut self, broker_index: u32, incarnation: u64) {
        let host = &self.hosts[broker_index as usize];
        if self.phase != Phase::Faults || host.incarnation != incarnation || host.process.is_none() {
            return;
        }
        self.tally.fault("targeted-crash");
        self.add_to_timeline(
            Some(broker_index),
            format!("fault: broker {} loses power at a critical moment", broker_index + 1),
        );
        let incarnation = self.end_process(broker_index, true);
        let back = self.now + self.crash_rng.between(20_000, 1_500_000);
        self.queue.push(back, SimEvent::Restart { broker_index, incarnation });
    }

    pub(super) fn restart(&mut self, broker_index: u32, incarnation: u64) {
        self.boot(broker_index, incarnation);
    }

    /// Moves up the next step of a broker whose pause has ended early.
    pub(super) fn resume_steps(&mut self, broker_index: u32) {
        let host = &mut self.hosts[broker_index as usize];
        if let Some(process) = host.process.as_mut().filter(|process| process.next_step.is_some()) {
            let at = self.now.max(process.busy_until);
            process.next_step = Some(at);
            self.queue.push(at, SimEvent::Step { broker_index, incarnation: host.incarnation, at });
        }
    }

    /// Ends all faults: heals the network, restores the disks, and starts every broker that is down.
    pub(super) fn end_all_faults(&mut self) {
        self.add_to_timeline(None, "all faults end".to_owned());
        self.net.heal();
        for broker_index in 0..self.scenario.nodes() {
            let now = self.now;
            let host = &mut self.hosts[broker_index as usize];
            host.stalled_until = 0;
            host.paused_until = host.paused_until.min(now);
            host.fail_next = None;
            // The oracles still need to know that the disk was full until now.
            host.full_until = host.full_until.min(self.now);
            if let Some(volume) = &mut host.volume {
                volume.enlarge();
            }
            host.config.newest_level = FeatureLevel::NEWEST;
            if host.supported_level < FeatureLevel::NEWEST && host.process.is_some() {
                // Upgrade the brokers that still run an older version.
                self.end_process(broker_index, false);
            }
            let host = &mut self.hosts[broker_index as usize];
            let (incarnation, down) = (host.incarnation, host.process.is_none());
            if down {
                self.boot(broker_index, incarnation);
            } else {
                self.resume_steps(broker_index);
            }
        }
    }

    /// Ends the fault phase.
    pub(super) fn heal(&mut self) {
        self.end_all_faults();
        self.add_client(workload::write_probe(&self.scenario), crate::scenario::SECOND);
        self.phase = Phase::Settling {
            deadline: self.now + self.scenario.settle,
            quiet_from: self.now + crate::scenario::SECOND,
        };
        self.queue.push(self.now, SimEvent::Check);
    }
}
