//! The nemesis: injects the faults of the plan.

use std::collections::BTreeSet;

use tidelog_broker::disk::FileRange;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileKind, OpId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::bulk_damage::{damage_range, live_ranges, range_being_read};
use super::repair_restarts::schedule_repair_restarts;
use crate::oracle::Oracles;
use crate::random::streams;
use crate::scenario::plan::{CorruptionTarget, Fault, Plan};
use crate::scenario::{SECOND, Scenario, Target};
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::cluster::brokers::{empty_disk, end_process, restart_after, retire_or_replace_disk};
use crate::world::machines::Machines;
use crate::world::machines::placement::newest_image;
use crate::world::machines::quorums::Outlook;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// Time with free space after which a broker has reserved the files that it needs to start on a full disk, in
/// microseconds.
const PREPARED_AFTER: u64 = 1_500_000;

/// The largest wall clock offset, excluding drift, in milliseconds.
const WALL_OFFSET_MAX_MS: i64 = 8 * 3_600_000;

/// The longest time that a broker keeps running after its files were corrupted, in microseconds.
pub(super) const RUNS_CORRUPT_MAX: u64 = 5 * SECOND;

/// Chance that a pending [`Fault::BadRead`] hits a given read, per mille.
const BAD_READ_ODDS: u64 = 300;

/// Injects the faults of the plan.
pub(crate) struct Nemesis {
    pub(crate) plan: Plan,
    /// The positions of the planned faults that a branch leaves out.
    pub(crate) skipped_faults: BTreeSet<usize>,
    /// Chooses the segment read that hits a flipped bit.
    pub(crate) read_rng: Rng,
}

impl Nemesis {
    pub(crate) fn new(scenario: &Scenario, plan: Plan) -> Self {
        Self { plan, skipped_faults: BTreeSet::new(), read_rng: Rng::stream(scenario.seed, &[streams::BAD_READS, 1]) }
    }

    pub(crate) fn inject_fault(&self, cluster: &mut Cluster, fault: usize) {
        if cluster.rt.phase != Phase::Faults || self.skipped_faults.contains(&fault) {
            return;
        }
        self.inject(cluster, self.plan.faults[fault].fault.clone());
    }

    pub(crate) fn inject(&self, cluster: &mut Cluster, fault: Fault) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let id = network.new_fault_id();
        match &fault {
            Fault::Kill { target, down } | Fault::Power { target, down } => {
                crash(rt, machines, network, oracles, &fault, *target, *down)
            }
            Fault::Blackout { down, spread } => blackout(rt, machines, network, oracles, &fault, *down, *spread),
            Fault::Isolate { target, way, clients: cuts_clients, stalls, lasts } => {
                let broker_index = machines.resolve(rt, *target);
                if *stalls {
                    machines[broker_index].stalled_until = rt.now.saturating_add(*lasts).saturating_add(1_000_000);
                }
                network.isolate(rt, id, broker_index, *way, *cuts_clients);
                rt.record_fault(&fault, Some(broker_index));
                network.end_fault_after(rt, id, *lasts);
            }
            Fault::Split { side, lasts } => {
                network.split(rt, id, (*side).into());
                rt.record_fault(&fault, None);
                network.end_fault_after(rt, id, *lasts);
            }
            Fault::Storm { weather, lasts } => {
                network.net.storm(id, *weather);
                rt.record_fault(&fault, None);
                network.end_fault_after(rt, id, *lasts);
            }
            Fault::Stall { target, lasts } => {
                let broker_index = machines.resolve(rt, *target);
                machines[broker_index].stalled_until = rt.now.saturating_add(*lasts);
                rt.record_fault(&fault, Some(broker_index));
            }
            Fault::Pause { target, lasts } => pause(rt, machines, &fault, *target, *lasts),
            Fault::Reset { target, delivered } => reset_clients(rt, machines, network, &fault, *target, *delivered),
            Fault::Clog { target, extra, lasts } => {
                let broker_index = machines.resolve(rt, *target);
                network.net.clog(id, broker_index, *extra);
                rt.record_fault(&fault, Some(broker_index));
                network.end_fault_after(rt, id, *lasts);
            }
            Fault::DiskError { target, down } => fail_disk(rt, machines, &fault, *target, *down),
            Fault::Clock { target, millis } => jump_clock(rt, machines, &fault, *target, *millis),
            Fault::Wipe { target, down } => {
                let broker_index = machines.resolve(rt, *target);
                if can_wipe(rt, machines, clients, broker_index) {
                    replace_disk(rt, machines, network, oracles, &fault, broker_index, *down);
                }
            }
            Fault::Stop { target, down } => stop(rt, machines, &fault, *target, *down),
            Fault::Rolling { down, gap } => rolling_restart(rt, &fault, *down, *gap),
            Fault::Full { target, lasts } => {
                let broker_index = machines.resolve(rt, *target);
                machines.set_full_until(rt, oracles, broker_index, rt.now.saturating_add(*lasts));
                rt.record_fault(&fault, Some(broker_index));
            }
            Fault::FullStart { target, down, lasts, times } => {
                let broker_index = machines.resolve(rt, *target);
                rt.record_fault(&fault, Some(broker_index));
                fill_and_restart(rt, machines, oracles, broker_index, *down, *lasts, *times);
            }
            Fault::Leap { target, millis } => leap_clock(rt, machines, clients, &fault, *target, *millis),
            Fault::Rot { target, what, down } => self.corrupt_disk(cluster, &fault, *target, *what, *down),
            Fault::BadRead { target } => {
                let broker_index = machines.resolve(rt, *target);
                machines[broker_index].corrupt_next_read = true;
            }
            Fault::ClientKill { nth, down } => kill_nth_client(rt, network, clients, &fault, *nth, *down),
            Fault::Version { target, newest, down } => replace_version(rt, machines, &fault, *target, *newest, *down),
        }
    }

    /// Corrupts a broker's disk and restarts the broker.
    fn corrupt_disk(&self, cluster: &mut Cluster, fault: &Fault, target: Target, part: CorruptionTarget, down: u64) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let broker_index = machines.resolve(rt, target);
        if !can_lose_data(machines, clients, broker_index) || machines[broker_index].is_damaged() {
            return;
        }
        if machines[broker_index].process.is_none() {
            return self.retry_corruption(rt, fault);
        }
        // Sometimes the broker keeps running, so that it may serve the corrupt segment before the scrub at its next
        // start.
        let keeps_running = rt.now.saturating_add(RUNS_CORRUPT_MAX) < rt.scenario.chaos
            && part == CorruptionTarget::Segment
            && machines[broker_index].crash_rng.per_mille(500);
        let bulk_ranges = live_ranges(&machines[broker_index]);
        let incarnation = if keeps_running {
            machines[broker_index].incarnation
        } else {
            end_process(rt, machines, network, oracles, broker_index, false)
        };
        let host = &mut machines[broker_index];
        let (disk, rng) = (&mut host.disk, &mut host.crash_rng);
        let mut corrupt = |kind: FileKind| {
            if kind == FileKind::Segment && !bulk_ranges.is_empty() && rng.per_mille(600) {
                damage_range(disk, &bulk_ranges, keeps_running, rng)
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
            host.mark_corrupt();
            // Corruption that the broker has not read yet is undetected, and may be overwritten.
            schedule_repair_restarts(rt, broker_index, if keeps_running { RUNS_CORRUPT_MAX + 2 * SECOND } else { 0 });
            rt.record_fault(fault, Some(broker_index));
            rt.add_lasting_fault(broker_index, format!("fault: on broker {}, {text}", broker_index + 1), u64::MAX);
            rt.story.mark_last_permanent();
            // An operator may give up on a disk that has lost its whole journal.
            let odds = if rt.scenario.trials > 0 { 250 } else { 500 };
            if part == CorruptionTarget::Vanished && machines[broker_index].crash_rng.per_mille(odds) {
                return retire_or_replace_disk(rt, machines, network, oracles, broker_index, incarnation);
            }
        }
        if missed {
            // The broker has no file of that kind yet.
            self.retry_corruption(rt, fault);
        }
        if keeps_running {
            let after = machines[broker_index].crash_rng.between(RUNS_CORRUPT_MAX / 50, RUNS_CORRUPT_MAX);
            return rt.queue.push(rt.now + after, SimEvent::TargetedCrash { broker_index, incarnation });
        }
        rt.queue.push(rt.now.saturating_add(down), SimEvent::Boot { broker_index, incarnation });
    }

    /// Called before a disk operation completes. If it reads a segment and a [`Fault::BadRead`] is pending, may first
    /// flip a bit in the range that it reads.
    pub(crate) fn maybe_corrupt_read(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        clients: &Clients,
        broker_index: u32,
        op: OpId,
    ) {
        let host = &machines[broker_index];
        let in_time = rt.phase == Phase::Faults && rt.now.saturating_add(RUNS_CORRUPT_MAX) < rt.scenario.chaos;
        if !host.corrupt_next_read || !in_time {
            return;
        }
        let Some(FileRange { file, at, len, .. }) = range_being_read(host, op) else { return };
        // Reads in the first second after a start belong to the scrub.
        let serves = host.started_at.is_some_and(|started| rt.now > started + SECOND);
        let is_allowed = serves && !host.is_damaged() && can_lose_data(machines, clients, broker_index);
        if !is_allowed || !self.read_rng.per_mille(BAD_READ_ODDS) {
            return;
        }
        let host = &mut machines[broker_index];
        let Some(at) = host.disk.flip_bit_within(file, at..at.saturating_add(len), &mut self.read_rng) else { return };
        host.corrupt_next_read = false;
        host.mark_corrupt();
        let incarnation = host.incarnation;
        schedule_repair_restarts(rt, broker_index, RUNS_CORRUPT_MAX + 2 * SECOND);
        rt.record_fault(&Fault::BadRead { target: Target::Node(broker_index + 1) }, None);
        rt.add_lasting_fault(
            broker_index,
            format!("fault: on broker {}, a bit flips in byte {at} of {file}", broker_index + 1),
            u64::MAX,
        );
        rt.story.mark_last_permanent();
        // The broker may have skipped that byte. A restart makes it scrub all files.
        let after = self.read_rng.between(RUNS_CORRUPT_MAX / 2, RUNS_CORRUPT_MAX);
        rt.queue.push(rt.now + after, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// Retries a corruption fault that found nothing to corrupt.
    fn retry_corruption(&self, rt: &mut Runtime, fault: &Fault) {
        let position = self.plan.faults.iter().position(|timed| timed.fault == *fault);
        if let (true, Some(fault)) = (rt.scenario.trials > 0, position) {
            rt.queue.push(rt.now + 2 * SECOND, SimEvent::InjectFault { fault });
        }
    }
}

/// Makes a broker's disk full for `lasts` microseconds, and kills the broker `times` times in that period, starting
/// now.
fn fill_and_restart(
    rt: &mut Runtime,
    machines: &mut Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    down: u64,
    lasts: u64,
    times: u32,
) {
    let now = rt.now;
    let host = &mut machines[broker_index];
    let ran =
        host.recovered_incarnation == host.incarnation && host.is_healthy_since(now.saturating_sub(PREPARED_AFTER));
    host.prepared |= ran && host.full_until <= host.booted_at && now >= PREPARED_AFTER;
    let until = host.full_until.max(now.saturating_add(lasts));
    machines.set_full_until(rt, oracles, broker_index, until);
    for nth in 0..u64::from(times) {
        let at = now.saturating_add(lasts / u64::from(times.max(1)) * nth);
        rt.queue.push(at, SimEvent::FullKill { broker_index, down });
    }
}

pub(crate) fn kill_on_full_disk(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    down: u64,
) {
    let host = &machines[broker_index];
    if rt.phase != Phase::Faults || host.process.is_none() || host.full_until <= rt.now {
        return;
    }
    rt.tally.fault("full_kill");
    let text = format!("fault: broker {} is killed while its disk is full", broker_index + 1);
    rt.add_to_timeline(Some(broker_index), text);
    restart_after(rt, machines, network, oracles, broker_index, false, down);
}

/// Suspends a broker's process.
fn pause(rt: &mut Runtime, machines: &mut Machines, fault: &Fault, target: Target, lasts: u64) {
    let broker_index = machines.resolve(rt, target);
    let host = &mut machines[broker_index];
    if host.process.is_some() {
        host.paused_until = host.paused_until.max(rt.now.saturating_add(lasts));
        rt.record_fault(fault, Some(broker_index));
    }
}

/// Breaks all client connections of a broker. Counts as a fault only if there were any.
fn reset_clients(
    rt: &mut Runtime,
    machines: &Machines,
    network: &mut Network,
    fault: &Fault,
    target: Target,
    delivered: bool,
) {
    let broker_index = machines.resolve(rt, target);
    if network.reset_all(rt, broker_index, delivered) > 0 {
        rt.record_fault(fault, Some(broker_index));
    }
}

/// Makes a broker's next write or sync fail.
fn fail_disk(rt: &mut Runtime, machines: &mut Machines, fault: &Fault, target: Target, down: u64) {
    let broker_index = machines.resolve(rt, target);
    if machines[broker_index].process.is_some() {
        machines[broker_index].fail_next = Some(down);
        // Most writes go to the journal, so half of the errors are reserved for other files.
        machines[broker_index].fail_outside_journal = rt.rng.per_mille(500);
        rt.add_planned_fault(fault, Some(broker_index));
    }
}

/// Moves a broker's wall clock.
fn jump_clock(rt: &mut Runtime, machines: &mut Machines, fault: &Fault, target: Target, millis: i64) {
    let broker_index = machines.resolve(rt, target);
    let host = &mut machines[broker_index];
    // Producer state expires after a day by the leaders' clocks, so the clocks must stay less than a day apart.
    let to = host.wall_offset_ms.saturating_add(millis).clamp(-WALL_OFFSET_MAX_MS, WALL_OFFSET_MAX_MS);
    let jump = to - host.wall_offset_ms;
    host.wall_offset_ms = to;
    if let Some(process) = &mut host.process {
        process.clock.jump(jump);
    }
    rt.record_fault(fault, Some(broker_index));
}

/// Starts a controlled shutdown of a broker, if it is running.
fn stop(rt: &mut Runtime, machines: &mut Machines, fault: &Fault, target: Target, down: u64) {
    let broker_index = machines.resolve(rt, target);
    if machines[broker_index].process.is_some() {
        rt.record_fault(fault, Some(broker_index));
        machines.request_shutdown(rt, broker_index, down);
    }
}

/// Restarts a broker as a version that supports feature levels up to `newest`.
fn replace_version(rt: &mut Runtime, machines: &mut Machines, fault: &Fault, target: Target, newest: u32, down: u64) {
    let broker_index = machines.resolve(rt, target);
    rt.record_fault(fault, Some(broker_index));
    machines[broker_index].config.newest_level = FeatureLevel(newest);
    machines.request_shutdown(rt, broker_index, down);
}

fn rolling_restart(rt: &mut Runtime, fault: &Fault, down: u64, gap: u64) {
    rt.record_fault(fault, None);
    for broker_index in 0..rt.scenario.nodes() {
        let after = u64::from(broker_index).saturating_mul(down.saturating_add(gap));
        let at = rt.now.saturating_add(after);
        rt.queue.push(at, SimEvent::Stop { broker_index, down });
    }
}

/// Moves a broker's monotonic clock forward.
fn leap_clock(
    rt: &mut Runtime,
    machines: &mut Machines,
    clients: &mut Clients,
    fault: &Fault,
    target: Target,
    millis: u64,
) {
    let broker_index = machines.resolve(rt, target);
    let incarnation = machines[broker_index].incarnation;
    if let Some(process) = &mut machines[broker_index].process {
        process.clock.leap(millis);
        clients.record.tables().clock_leaps();
        clients.distrust_leases(rt);
        clients.record.transactions(rt.now).interrupted();
        rt.record_fault(fault, Some(broker_index));
        // The pending timer was computed from the old clock, so the broker must set it again.
        machines.deliver(rt, broker_index, incarnation, Input::Wake);
    }
}

/// Kills a client other than client 0, which creates the topics.
fn kill_nth_client(rt: &mut Runtime, network: &mut Network, clients: &mut Clients, fault: &Fault, nth: u32, down: u64) {
    let others = (clients.all.len() as u32).saturating_sub(1);
    if others > 0 {
        let client = 1 + nth % others;
        rt.tally.fault(fault.kind());
        rt.add_to_timeline_unrecorded(None, format!("fault: {fault} (client {client})"));
        clients.kill(rt, network, client, down);
    }
}

fn can_wipe(rt: &Runtime, machines: &Machines, clients: &Clients, broker_index: u32) -> bool {
    let image = newest_image(&machines.hosts);
    let mut fragile = rt.scenario.topics.iter().filter(|topic| topic.replication < 3);
    // The controller would place such a topic on the member's former disk.
    let is_needed = machines[broker_index].member
        && fragile.any(|topic| image.is_none_or(|image| image.topic_named(&topic.name).is_none()));
    !is_needed && can_lose_data(machines, clients, broker_index)
}

/// Cuts a broker's power, and restarts it with an empty disk.
pub(crate) fn replace_disk(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    fault: &Fault,
    broker_index: u32,
    down: u64,
) {
    rt.record_fault(fault, Some(broker_index));
    let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
    empty_disk(rt, machines, network, oracles, broker_index);
    rt.queue.push(rt.now.saturating_add(down), SimEvent::Boot { broker_index, incarnation });
}

/// Injects a [`Fault::Kill`] or a [`Fault::Power`].
fn crash(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    fault: &Fault,
    target: Target,
    down: u64,
) {
    let broker_index = machines.resolve(rt, target);
    if machines[broker_index].process.is_none() {
        return;
    }
    rt.record_fault(fault, Some(broker_index));
    let power = matches!(fault, Fault::Power { .. });
    restart_after(rt, machines, network, oracles, broker_index, power, down);
}

fn blackout(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    fault: &Fault,
    down: u64,
    spread: u64,
) {
    rt.record_fault(fault, None);
    rt.tally.blackouts += 1;
    for broker_index in 0..rt.scenario.nodes() {
        // This includes machines whose process is already dead: they lose their page cache too.
        let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
        let back = rt.now.saturating_add(down).saturating_add(rt.rng.below(spread.saturating_add(1)));
        rt.queue.push(back, SimEvent::Boot { broker_index, incarnation });
    }
}

/// Whether the cluster repairs the loss of a broker's data without a forced recovery.
pub(super) fn can_lose_data(machines: &Machines, clients: &Clients, broker_index: u32) -> bool {
    !clients.shared.has_few_replicas() && machines.outlook_without(broker_index) == Outlook::Elects
}
