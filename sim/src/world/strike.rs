//! The nemesis: carries out the plan's faults, and undoes them.

use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::Input;
use tidelog_core::id::{FileKind, NodeId, OpId, RaftGroupId};
use tidelog_core::level::FeatureLevel;

use super::{Phase, SimEvent, World};
use crate::network::{CLIENTS, EndpointSet, only};
use crate::random::distribution;
use crate::scenario::Target;
use crate::scenario::plan::{CorruptionTarget, Fault, IsolationDirection};
use crate::scenario::{SECOND, TopicSpec};
use crate::workload;

/// The most a wall clock is off, in milliseconds, drift not counted.
const WALL_OFFSET_MAX_MS: i64 = 8 * 3_600_000;

/// So many elections in a thousand meet slow disks.
const SLOW_STARTS: u64 = 250;

/// So many admissions in a thousand meet slow disks.
const SLOW_CHANGES: u64 = 400;

/// A broker whose files are damaged while it runs is started again within so many microseconds.
const SERVES_DAMAGED: u64 = 5 * SECOND;

/// Where a bad read is due, it is one of so many reads in a thousand.
const BAD_READS: u64 = 300;

/// So many writes of formation files in a thousand meet a power loss.
const CUT_WORDS: u64 = 8;

impl World {
    pub(super) fn strike(&mut self, fault: usize) {
        if self.phase != Phase::Chaos {
            return;
        }
        let fault = self.plan.faults[fault].fault.clone();
        let id = self.next_fault;
        self.next_fault += 1;
        match &fault {
            Fault::Kill { target, down } => self.crash(&fault, *target, *down, false),
            Fault::Power { target, down } => self.crash(&fault, *target, *down, true),
            Fault::Blackout { down, spread } => self.blackout(&fault, *down, *spread),
            Fault::Isolate { target, way, clients, stalls, lasts } => {
                let place = self.resolve(*target);
                if *stalls {
                    self.hosts[place as usize].stalled_until =
                        self.now.saturating_add(*lasts).saturating_add(1_000_000);
                }
                self.isolate(id, place, *way, *clients);
                self.struck(&fault, Some(place));
                self.mend_later(id, *lasts);
            }
            Fault::Split { side, lasts } => {
                self.split(id, *side);
                self.struck(&fault, None);
                self.mend_later(id, *lasts);
            }
            Fault::Storm { weather, lasts } => {
                self.net.storm(id, *weather);
                self.struck(&fault, None);
                self.mend_later(id, *lasts);
            }
            Fault::Stall { target, lasts } => {
                let place = self.resolve(*target);
                self.hosts[place as usize].stalled_until = self.now.saturating_add(*lasts);
                self.struck(&fault, Some(place));
            }
            Fault::Pause { target, lasts } => self.pause(&fault, *target, *lasts),
            Fault::Reset { target, delivered } => self.reset_clients(&fault, *target, *delivered),
            Fault::Clog { target, extra, lasts } => {
                let place = self.resolve(*target);
                self.net.clog(id, place, *extra);
                self.struck(&fault, Some(place));
                self.mend_later(id, *lasts);
            }
            Fault::DiskError { target, down } => self.fail_disk(&fault, *target, *down),
            Fault::Clock { target, millis } => self.jump_clock(&fault, *target, *millis),
            Fault::Wipe { target, down } => self.wipe(&fault, self.resolve(*target), *down),
            Fault::Stop { target, down } => self.stop(&fault, *target, *down),
            Fault::Rolling { down, gap } => self.restart_in_turn(&fault, *down, *gap),
            Fault::Full { target, lasts } => {
                let place = self.resolve(*target);
                self.full_until(place, self.now.saturating_add(*lasts));
                self.struck(&fault, Some(place));
            }
            Fault::FullStart { target, down, lasts, times } => {
                let place = self.resolve(*target);
                self.struck(&fault, Some(place));
                self.fill(place, *down, *lasts, *times);
            }
            Fault::Leap { target, millis } => self.leap(&fault, *target, *millis),
            Fault::Rot { target, what, down } => self.rot(&fault, *target, *what, *down),
            Fault::BadRead { target } => {
                let place = self.resolve(*target);
                self.hosts[place as usize].corrupt_next_read = true;
            }
            Fault::ClientKill { nth, down } => self.strike_client(&fault, *nth, *down),
            Fault::Version { target, newest, down } => self.replace_version(&fault, *target, *newest, *down),
        }
    }

    /// Cuts the links between a broker and the others, and clients if they are on the other side.
    fn isolate(&mut self, id: u64, place: u32, way: IsolationDirection, clients: bool) {
        let all = self.all_brokers() & !only(place);
        let others = if clients { all | self.all_clients() } else { all };
        if matches!(way, IsolationDirection::Both | IsolationDirection::Mute) {
            self.net.cut(id, only(place), others);
        }
        if matches!(way, IsolationDirection::Both | IsolationDirection::Deaf) {
            self.net.cut(id, others, only(place));
        }
        self.tally.partitions += 1;
    }

    /// Cuts the links between the brokers of one side and all others.
    fn split(&mut self, id: u64, side: EndpointSet) {
        let side = side & self.all_brokers();
        let others = self.all_brokers() & !side;
        self.net.cut(id, side, others);
        self.net.cut(id, others, side);
        self.tally.partitions += 1;
    }

    /// A broker's process stands still.
    fn pause(&mut self, fault: &Fault, target: Target, lasts: u64) {
        let place = self.resolve(target);
        if self.hosts[place as usize].process.is_some() {
            self.hosts[place as usize].paused_until = self.now.saturating_add(lasts);
            self.struck(fault, Some(place));
        }
    }

    /// All connections of clients to a broker break, if there are any.
    fn reset_clients(&mut self, fault: &Fault, target: Target, delivered: bool) {
        let place = self.resolve(target);
        if self.reset_all(place, delivered) > 0 {
            self.struck(fault, Some(place));
        }
    }

    /// The next write or sync of a broker will fail.
    fn fail_disk(&mut self, fault: &Fault, target: Target, down: u64) {
        let place = self.resolve(target);
        if self.hosts[place as usize].process.is_some() {
            self.hosts[place as usize].fail_next = Some(down);
            // Most is written to the journal: it would hardly ever be anything else.
            self.hosts[place as usize].fail_outside_journal = self.nemesis.per_mille(500);
            self.tell(Some(place), format!("fault: {fault} (broker {})", place + 1));
        }
    }

    /// A broker's wall clock jumps.
    fn jump_clock(&mut self, fault: &Fault, target: Target, millis: i64) {
        let place = self.resolve(target);
        let host = &mut self.hosts[place as usize];
        // Producers are forgotten after a day of silence by the clocks of leaders: those stay less than a day apart.
        let to = host.wall_offset_ms.saturating_add(millis).clamp(-WALL_OFFSET_MAX_MS, WALL_OFFSET_MAX_MS);
        let jump = to - host.wall_offset_ms;
        host.wall_offset_ms = to;
        if let Some(process) = &mut host.process {
            process.clock.jump(jump);
        }
        self.struck(fault, Some(place));
    }

    /// The operator stops a broker, if it runs.
    fn stop(&mut self, fault: &Fault, target: Target, down: u64) {
        let place = self.resolve(target);
        if self.hosts[place as usize].process.is_some() {
            self.struck(fault, Some(place));
            self.ask_to_stop(place, down);
        }
    }

    /// The operator starts a broker again, in another version.
    fn replace_version(&mut self, fault: &Fault, target: Target, newest: u32, down: u64) {
        let place = self.resolve(target);
        self.struck(fault, Some(place));
        self.hosts[place as usize].config.newest_level = FeatureLevel(newest);
        self.ask_to_stop(place, down);
    }

    /// The operator restarts all brokers, one after the other.
    fn restart_in_turn(&mut self, fault: &Fault, down: u64, gap: u64) {
        self.struck(fault, None);
        for place in 0..self.scenario.brokers {
            let after = u64::from(place).saturating_mul(down.saturating_add(gap));
            let at = self.now.saturating_add(after);
            self.queue.push(at, SimEvent::Stop { place, down });
        }
    }

    /// A broker's monotonic clock leaps ahead.
    fn leap(&mut self, fault: &Fault, target: Target, millis: u64) {
        let place = self.resolve(target);
        let life = self.hosts[place as usize].incarnation;
        if let Some(process) = &mut self.hosts[place as usize].process {
            process.clock.leap(millis);
            self.record.tables().clock_leaps();
            self.struck(fault, Some(place));
            // Alarms were set by the clock as it was.
            self.deliver(place, life, Input::Wake);
        }
    }

    /// Kills a client; never the first, which makes the topics.
    fn strike_client(&mut self, fault: &Fault, nth: u32, down: u64) {
        let others = (self.clients.len() as u32).saturating_sub(1);
        if others > 0 {
            let client = 1 + nth % others;
            self.tally.fault(fault.kind());
            self.tell(None, format!("fault: {fault} (client {client})"));
            self.kill_client(client, down);
        }
    }

    /// Replaces a disk by an empty one, once in a run, and only if a majority of everything that was on it is elsewhere.
    fn wipe(&mut self, fault: &Fault, place: u32, down: u64) {
        if self.hosts.iter().any(|host| host.wiped > 0 || host.corrupted) {
            return;
        }
        // A broker that is no member yet is not registered, so nothing was put on it.
        let few = |topic: &TopicSpec| topic.replication < 3 || topic.min_insync > 2;
        let few = self.scenario.topics.iter().any(few) || self.shared.has_few_replicas();
        if self.hosts[place as usize].member && (few || self.scenario.voters < 3) {
            return;
        }
        self.struck(fault, Some(place));
        let life = self.end_process(place, true);
        self.empty_disk(place);
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { place, life });
    }

    /// An empty disk takes the place of what a broker, which does not run, had.
    pub(super) fn empty_disk(&mut self, place: u32) {
        self.gone.push((self.hosts[place as usize].config.directory, self.now));
        self.hosts[place as usize].wipe();
        self.oracle.wiped(NodeId(place + 1));
        self.keep_last_words(place);
    }

    fn struck(&mut self, fault: &Fault, place: Option<u32>) {
        self.tally.fault(fault.kind());
        let whom = place.map_or(String::new(), |place| format!(" (broker {})", place + 1));
        self.tell(place, format!("fault: {fault}{whom}"));
        if matches!(fault, Fault::Wipe { .. }) {
            self.story.that_lasts();
        }
    }

    fn mend_later(&mut self, id: u64, lasts: u64) {
        self.rough_until = self.rough_until.max(self.now.saturating_add(lasts));
        self.queue.push(self.now.saturating_add(lasts), SimEvent::Mend { id });
    }

    pub(super) fn mend(&mut self, id: u64) {
        self.net.end_fault(id);
    }

    fn all_brokers(&self) -> EndpointSet {
        (1 << self.scenario.brokers) - 1
    }

    fn all_clients(&self) -> EndpointSet {
        !(only(CLIENTS) - 1)
    }

    /// The broker that a fault strikes now.
    pub(super) fn resolve(&self, target: Target) -> u32 {
        let brokers = self.scenario.brokers;
        match target {
            Target::Node(node) => node.saturating_sub(1) % brokers,
            Target::Leader(nth) => {
                let groups: Vec<RaftGroupId> = self.oracle.groups();
                let group = match groups.len() {
                    0 => RaftGroupId::CONTROLLER,
                    count => groups[nth as usize % count],
                };
                let leader = self.oracle.leader(group).filter(|node| (1..=brokers).contains(&node.0));
                leader.map_or(nth % brokers, |node| node.0 - 1)
            }
        }
    }

    fn crash(&mut self, fault: &Fault, target: Target, down: u64, power: bool) {
        let place = self.resolve(target);
        if self.hosts[place as usize].process.is_none() {
            return;
        }
        self.struck(fault, Some(place));
        let life = self.end_process(place, power);
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { place, life });
    }

    fn blackout(&mut self, fault: &Fault, down: u64, spread: u64) {
        self.struck(fault, None);
        self.tally.blackouts += 1;
        for place in 0..self.scenario.brokers {
            // A machine whose process was killed loses its page cache too.
            let life = self.end_process(place, true);
            let back = self.now.saturating_add(down).saturating_add(self.nemesis.below(spread.saturating_add(1)));
            self.queue.push(back, SimEvent::Restart { place, life });
        }
    }

    /// The operator asks a broker to stop; it is started again `down` after it did.
    pub(super) fn ask_to_stop(&mut self, place: u32, down: u64) {
        let host = &mut self.hosts[place as usize];
        let life = host.incarnation;
        if self.phase == Phase::Chaos && host.process.is_some() && host.stop_requested.is_none() {
            host.stop_requested = Some(down);
            self.deliver(place, life, Input::Stop);
        }
    }

    /// Kills a broker and damages its disk, unless a disk was damaged before: no more than one copy is lost.
    fn rot(&mut self, fault: &Fault, target: Target, what: CorruptionTarget, down: u64) {
        let place = self.resolve(target);
        if !self.may_lose_a_copy() {
            return;
        }
        if self.hosts[place as usize].process.is_none() {
            return self.rot_later(fault);
        }
        // A file may be read after its bits have flipped, and before the broker starts again and looks at them all.
        let served = self.now.saturating_add(SERVES_DAMAGED) < self.scenario.chaos
            && what == CorruptionTarget::Segment
            && self.hosts[place as usize].crash_rng.per_mille(500);
        let life = if served { self.hosts[place as usize].incarnation } else { self.end_process(place, false) };
        let host = &mut self.hosts[place as usize];
        let (disk, rng) = (&mut host.disk, &mut host.crash_rng);
        let mut harm = |kind: FileKind| {
            if served || rng.per_mille(500) {
                disk.flip_bit(kind, rng).map(|(file, at)| format!("a bit flips in byte {at} of {file}"))
            } else {
                disk.truncate_or_remove(kind, rng).map(|(file, len)| format!("{file} is cut to {len} bytes"))
            }
        };
        let harmed = match what {
            CorruptionTarget::Journal => {
                let flipped = disk.flip_bit(FileKind::Journal, rng);
                flipped.map(|(file, at)| format!("a bit flips in byte {at} of {file}"))
            }
            CorruptionTarget::Vanished => {
                let files = disk.remove_all(FileKind::Journal);
                (files > 0).then(|| format!("{files} files of the journal are removed"))
            }
            CorruptionTarget::State => harm(FileKind::State),
            CorruptionTarget::Segment => harm(FileKind::Segment),
            CorruptionTarget::Index => harm(FileKind::SegmentIndex),
        };
        let harmless = harmed.is_none();
        if let Some(text) = harmed {
            (host.corrupted, host.repaired) = (true, false);
            // What it has not read yet looks whole, or is written over.
            self.plan_trials(place, if served { SERVES_DAMAGED + 2 * SECOND } else { 0 });
            self.struck(fault, Some(place));
            self.tell(Some(place), format!("fault: on broker {}, {text}", place + 1));
            self.story.that_lasts();
            // An operator that sees that much missing may not want this disk any more.
            let odds = if self.scenario.trials > 0 { 250 } else { 500 };
            if what == CorruptionTarget::Vanished && self.hosts[place as usize].crash_rng.per_mille(odds) {
                return self.lose_or_replace(place, life);
            }
        }
        if harmless {
            // There was no such file yet.
            self.rot_later(fault);
        }
        if served {
            let after = self.hosts[place as usize].crash_rng.between(SERVES_DAMAGED / 50, SERVES_DAMAGED);
            return self.queue.push(self.now + after, SimEvent::Ambush { place, life });
        }
        self.queue.push(self.now.saturating_add(down), SimEvent::Restart { place, life });
    }

    /// Whether all that is on a disk is on a majority of the others.
    fn may_lose_a_copy(&self) -> bool {
        let spoilt = self.hosts.iter().any(|host| host.corrupted && !host.repaired || host.wiped > 0);
        !spoilt && !self.shared.has_few_replicas()
    }

    /// A disk is about to carry out an operation. If a [`Fault::BadRead`] waits for it, a bit flips first.
    pub(super) fn maybe_read_badly(&mut self, place: u32, op: OpId) {
        let host = &self.hosts[place as usize];
        let in_time = self.phase == Phase::Chaos && self.now.saturating_add(SERVES_DAMAGED) < self.scenario.chaos;
        if !host.corrupt_next_read || !in_time {
            return;
        }
        let Some(&DiskCommand::Read { file, at, len }) = host.disk.in_flight(op) else { return };
        // What it reads right after its start is a scrub.
        let serves = host.started_at.is_some_and(|started| self.now > started + SECOND);
        if file.kind() != FileKind::Segment || !serves || !self.may_lose_a_copy() || !self.read_rng.per_mille(BAD_READS)
        {
            return;
        }
        let host = &mut self.hosts[place as usize];
        let Some(at) = host.disk.flip_bit_within(file, at..at.saturating_add(len), &mut self.read_rng) else { return };
        (host.corrupt_next_read, host.corrupted, host.repaired) = (false, true, false);
        let life = host.incarnation;
        self.plan_trials(place, SERVES_DAMAGED + 2 * SECOND);
        self.struck(&Fault::BadRead { target: Target::Node(place + 1) }, None);
        self.tell(Some(place), format!("fault: on broker {}, a bit flips in byte {at} of {file}", place + 1));
        self.story.that_lasts();
        // It may have passed over that byte: at its next start it looks at all of them.
        let after = self.read_rng.between(SERVES_DAMAGED / 2, SERVES_DAMAGED);
        self.queue.push(self.now + after, SimEvent::Ambush { place, life });
    }

    /// A damage that found nothing to damage is tried again.
    fn rot_later(&mut self, fault: &Fault) {
        let place = self.plan.faults.iter().position(|timed| timed.fault == *fault);
        if let (true, Some(fault)) = (self.scenario.trials > 0, place) {
            self.queue.push(self.now + 2 * SECOND, SimEvent::Strike { fault });
        }
    }

    /// Something rare just happened on a broker: with these odds in a thousand its machine loses power right after it.
    pub(super) fn maybe_crash_after(&mut self, place: u32, odds: u64) {
        if odds == 0 || self.targeted_crashes_left == 0 || self.phase != Phase::Chaos {
            return;
        }
        if self.crash_rng.per_mille(odds) {
            self.targeted_crashes_left -= 1;
            let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.crash_rng);
            let life = self.hosts[place as usize].incarnation;
            self.queue.push(at, SimEvent::Ambush { place, life });
        }
    }

    /// A broker writes down what it is in its cluster, or how far its journal was opened: now and then it loses power over it.
    pub(super) fn maybe_crash_after_word(&mut self, place: u32) {
        if self.targeted_crashes_left == 0 || self.phase != Phase::Chaos || !self.word_rng.per_mille(CUT_WORDS) {
            return;
        }
        self.targeted_crashes_left -= 1;
        let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.word_rng);
        let life = self.hosts[place as usize].incarnation;
        self.queue.push(at, SimEvent::Ambush { place, life });
    }

    /// A leader was elected. Now and then all disks become slow, so that it leads for a while before it may serve.
    pub(super) fn slow_start(&mut self) {
        if self.phase != Phase::Chaos
            || self.scenario.rates.targeted_crash == 0
            || !self.crash_rng.per_mille(SLOW_STARTS)
        {
            return;
        }
        let until = self.now + self.crash_rng.between(100_000, 900_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_start");
        self.tell(None, "fault: all disks are slow for a moment".to_owned());
    }

    /// A broker was admitted: groups will change. Now and then all disks become slow, so that other things are under way then.
    pub(super) fn slow_change(&mut self) {
        if self.phase != Phase::Chaos
            || self.scenario.rates.targeted_crash == 0
            || !self.word_rng.per_mille(SLOW_CHANGES)
        {
            return;
        }
        let until = self.now + self.word_rng.between(300_000, 3_000_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_change");
        self.tell(None, "fault: all disks are slow for a while".to_owned());
    }

    /// A topic is to be deleted. Now and then all disks become slow, so that something of it is being read when it is.
    pub(super) fn slow_deletion(&mut self) {
        let odds = self.scenario.patience.slow_deletions;
        if self.phase != Phase::Chaos || odds == 0 || !self.deletion_rng.per_mille(odds) {
            return;
        }
        let until = self.now + self.deletion_rng.between(300_000, 1_500_000);
        self.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        self.tally.fault("slow_deletion");
        self.tell(None, "fault: all disks are slow while a topic is deleted".to_owned());
    }

    pub(super) fn targeted_crash(&mut self, place: u32, life: u64) {
        let host = &self.hosts[place as usize];
        if self.phase != Phase::Chaos || host.incarnation != life || host.process.is_none() {
            return;
        }
        self.tally.fault("targeted-crash");
        self.tell(Some(place), format!("fault: broker {} loses power in a bad moment", place + 1));
        let life = self.end_process(place, true);
        let back = self.now + self.crash_rng.between(20_000, 1_500_000);
        self.queue.push(back, SimEvent::Restart { place, life });
    }

    pub(super) fn restart(&mut self, place: u32, life: u64) {
        self.boot(place, life);
    }

    /// The end of all faults: links are whole, every process runs, disks are quick.
    pub(super) fn heal(&mut self) {
        self.tell(None, "everything is healed".to_owned());
        self.net.heal();
        for place in 0..self.scenario.brokers {
            let now = self.now;
            let host = &mut self.hosts[place as usize];
            host.stalled_until = 0;
            host.paused_until = host.paused_until.min(now);
            host.fail_next = None;
            host.full_until = 0;
            host.config.newest_level = FeatureLevel::NEWEST;
            if host.supported_level < FeatureLevel::NEWEST && host.process.is_some() {
                // The last brokers of an older version are replaced.
                self.end_process(place, false);
            }
            let host = &mut self.hosts[place as usize];
            let (life, down) = (host.incarnation, host.process.is_none());
            if down {
                self.boot(place, life);
            } else if let Some(process) = host.alive(life)
                && process.next_step.is_some()
            {
                let at = now.max(process.busy_until);
                process.next_step = Some(at);
                self.queue.push(at, SimEvent::Turn { place, life, at });
            }
        }
        self.add_client(workload::write_probe(&self.scenario), crate::scenario::SECOND);
        self.phase = Phase::Settling {
            deadline: self.now + self.scenario.settle,
            quiet_from: self.now + crate::scenario::SECOND,
        };
        self.queue.push(self.now, SimEvent::Check);
    }
}
