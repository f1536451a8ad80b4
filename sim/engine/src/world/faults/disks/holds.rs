//! Holds a disk operation or a background job until the state around it has changed.
//!
//! A host may complete operations in any order, but in a run with a slow disk they still finish long before a leader
//! changes or compaction replaces a segment. A held operation takes effect only when it is released.

use std::collections::BTreeMap;

use tidelog_broker::broker::{Inspection, ReplicaVersions};
use tidelog_broker::coverage;
use tidelog_broker::event::Event;
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::rng::Rng;

use super::{DiskFaults, Kind, READ};
use crate::machine::host::Host;
use crate::scenario::SECOND;
use crate::scenario::plan::IsolationDirection;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// How long an operation waits for its change, in microseconds. Retention and compaction run every two seconds.
const HOLD_MAX: u64 = 5 * SECOND / 2;
/// The same for the journal, without which a broker can do little.
const JOURNAL_HOLD_MAX: u64 = SECOND;
/// The longest delay between the change and the release, in microseconds. A replaced file is removed only after the
/// next checkpoint, and its ranges in bulk files after the next pass.
const LINGER_MAX: u64 = 600_000;
/// The most reads of one broker that are held at once. Of all other operations, the whole cluster has at most one.
const READS_MAX: usize = 3;
/// The interval between two holds of another operation than a read is this many times longer.
const WRITE_INTERVALS: u64 = 8;

/// The change that a held operation waits for. It also ends when its replica is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    Leader,
    Truncation,
    Removal,
    Checkpoint,
}

impl Change {
    fn draw(kind: Kind, rng: &mut Rng) -> Self {
        let choices: &[Self] = match kind.purpose {
            "the journal" => &[Self::Leader, Self::Truncation],
            _ if kind.shrinks => &[Self::Removal, Self::Removal, Self::Removal, Self::Leader],
            _ => &[Self::Leader, Self::Truncation, Self::Removal, Self::Checkpoint],
        };
        choices[rng.below(choices.len() as u64) as usize]
    }

    /// Returns the name of the situation, and a clause that follows "until".
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Leader => ("held_past_leader_change", "the leader changes"),
            Self::Truncation => ("held_past_truncation", "a Raft log is truncated"),
            Self::Removal => ("held_past_removal", "segments or bulk files are replaced or removed"),
            Self::Checkpoint => ("held_past_checkpoint", "a checkpoint is recorded"),
        }
    }

    /// Whether an event is such a change for an operation that belongs to no single replica.
    fn is_event(self, event: &Event) -> bool {
        match (self, event) {
            (Self::Leader, Event::Elected { .. } | Event::Deposed { .. })
            | (Self::Truncation | Self::Removal, Event::Installed { .. } | Event::Healed { .. })
            | (Self::Truncation, Event::Sometimes(coverage::CONFLICT_TRUNCATED))
            | (Self::Checkpoint, Event::Checkpointed { .. }) => true,
            (Self::Removal, Event::Sometimes(point)) => {
                [coverage::LOG_START_MOVED, coverage::COMPACTED, coverage::REPLICA_DROPPED].contains(point)
            }
            _ => false,
        }
    }
}

#[derive(Debug)]
struct Held {
    broker_index: u32,
    incarnation: u64,
    kind: Kind,
    /// The event that completes the operation.
    completion: SimEvent,
    /// `None` once the change has happened.
    awaited: Option<Change>,
    /// The operation's replica, as it was at the start.
    replica: Option<(RaftGroupId, ReplicaVersions)>,
    until: u64,
}

impl Held {
    fn has_changed(&self, change: Change, broker: Inspection<'_>, events: &[Event]) -> bool {
        let Some((group, before)) = self.replica else { return events.iter().any(|event| change.is_event(event)) };
        let Some(now) = broker.versions(group) else { return true };
        let is_replaced = |event: &Event| matches!(event, Event::Installed { group: of, .. } | Event::Healed { group: of, .. } if *of == group);
        events.iter().any(is_replaced)
            || match change {
                Change::Leader => now.term != before.term,
                Change::Truncation => events.contains(&Event::Sometimes(coverage::CONFLICT_TRUNCATED)),
                Change::Removal => (now.log_start, now.compacted_to) != (before.log_start, before.compacted_to),
                Change::Checkpoint => now.checkpoint != before.checkpoint,
            }
    }
}

/// The operations that are held.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    held: BTreeMap<u64, Held>,
    last_id: u64,
    /// From when on the next operation of each kind is held.
    due: BTreeMap<Kind, u64>,
    /// Until this time only reads are held, so that the cluster also makes progress.
    writes_from: u64,
    /// The broker whose disk completes nothing, and the events that complete its operations.
    hung: Option<(u32, Vec<SimEvent>)>,
}

impl Holds {
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }
}

/// Returns the kind and the Raft group of the operation that an event completes.
fn describe(host: &Host, completion: &SimEvent) -> Option<(Kind, Option<RaftGroupId>)> {
    let broker = host.process.as_ref()?.broker.inspect();
    match *completion {
        SimEvent::DiskDone { op, .. } => {
            let work = broker.disk_work(op)?;
            Some((Kind::of(host.disk.in_flight(op)?, work, broker), work.group))
        }
        SimEvent::Computed { job, .. } => {
            let work = broker.job_work(job)?;
            Some((Kind::new("result", "a job", work, broker), work.group))
        }
        _ => None,
    }
}

impl DiskFaults {
    /// Decides whether to hold an operation of this kind.
    fn takes(&mut self, kind: Kind, broker_index: u32, now: u64) -> bool {
        let Self { spec, rng, holds, .. } = self;
        let is_read = kind.action == READ;
        let interval = spec.hold_interval * if is_read { 1 } else { WRITE_INTERVALS };
        // Half of the kinds are held when they first occur, because some occur only once.
        let due = holds.due.entry(kind).or_insert_with(|| now + rng.below(2) * rng.below(2 * interval));
        if now < *due {
            return false;
        }
        let mut held = holds.held.values();
        let has_space = match is_read {
            true => held.filter(|it| it.broker_index == broker_index).count() < READS_MAX,
            false => holds.writes_from <= now && held.all(|it| it.kind.action == READ),
        };
        if has_space {
            *due = now + rng.below(2 * interval);
        }
        has_space
    }

    /// Schedules the event that completes a disk operation or a job for the time `at`, unless a fault holds it.
    pub(crate) fn complete_or_hold(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        broker_index: u32,
        at: u64,
        completion: SimEvent,
    ) {
        self.drop_held(machines);
        if let Some((_, waiting)) = self.holds.hung.as_mut().filter(|(hung, _)| *hung == broker_index)
            && matches!(completion, SimEvent::DiskDone { .. })
        {
            return waiting.push(completion);
        }
        let host = &machines[broker_index];
        // The first start of a broker has a deadline that only a planned fault suspends.
        let may_hold = self.spec.hold_interval > 0 && rt.phase == Phase::Faults && host.recovered_incarnation > 0;
        let (kind, group) = match may_hold.then(|| describe(host, &completion)).flatten() {
            Some((kind, group)) if self.takes(kind, broker_index, rt.now) => (kind, group),
            _ => return rt.queue.push(at, completion),
        };
        let election = rt.longest_election();
        let DiskFaults { spec, rng, holds, .. } = self;
        let change = Change::draw(kind, rng);
        let isolates = kind.action != READ
            && matches!(change, Change::Leader | Change::Truncation)
            && rng.per_mille(spec.isolations);
        let cut_for = (2 * election).min(rt.scenario.chaos.saturating_sub(rt.now));
        let limit = match machines[broker_index].started_at {
            // Little changes on a broker that is still starting, and each start has many kinds of operations.
            None => HOLD_MAX / 20,
            Some(_) if kind.purpose == "the journal" => JOURNAL_HOLD_MAX,
            Some(_) => HOLD_MAX,
        };
        let until = (rt.now + limit + u64::from(isolates) * cut_for).min(rt.scenario.chaos).max(at);
        let host = &mut machines[broker_index];
        let versions = |group| host.process.as_ref()?.broker.inspect().versions(group);
        let replica = group.zip(group.and_then(versions));
        host.held_until = host.held_until.max(until);
        holds.last_id += 1;
        let id = holds.last_id;
        let incarnation = host.incarnation;
        holds
            .held
            .insert(id, Held { broker_index, incarnation, kind, completion, awaited: Some(change), replica, until });
        rt.tally.fault("held_operation");
        let mut text = format!("fault: on broker {}, {kind} is held until {}", broker_index + 1, change.names().1);
        if isolates {
            text += &format!(", and the broker is cut off for {} ms", cut_for / 1_000);
            let fault = network.new_fault_id();
            network.isolate(rt, fault, broker_index, IsolationDirection::Both, false);
            network.end_fault_after(rt, fault, cut_for);
        }
        rt.add_lasting_fault(broker_index, text, until - rt.now);
        rt.queue.push(until, SimEvent::ReleaseHeld { id });
    }

    /// Schedules the release of the operations whose change a broker's step has brought.
    pub(crate) fn release_after_change(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        broker_index: u32,
        events: &[Event],
    ) {
        self.drop_held(machines);
        let Some(process) = &machines[broker_index].process else { return };
        let DiskFaults { rng, holds, .. } = self;
        for (id, held) in holds.held.iter_mut().filter(|(_, held)| held.broker_index == broker_index) {
            let change = held.awaited.filter(|change| held.has_changed(*change, process.broker.inspect(), events));
            if let Some(change) = change {
                held.awaited = None;
                rt.tally.mark(change.names().0);
                let linger = rng.below(2) * rng.below(LINGER_MAX);
                rt.queue.push(rt.now + linger, SimEvent::ReleaseHeld { id: *id });
            }
        }
    }

    pub(crate) fn release_held(&mut self, rt: &mut Runtime, machines: &mut Machines, id: u64) {
        self.drop_held(machines);
        let DiskFaults { spec, holds, .. } = self;
        let Some(Held { broker_index, kind, completion, .. }) = holds.held.remove(&id) else { return };
        if kind.action != READ {
            holds.writes_from = rt.now + spec.hold_interval;
        }
        let others = holds.held.values().filter(|held| held.broker_index == broker_index);
        machines[broker_index].held_until = others.map(|held| held.until).fold(rt.now, u64::max);
        rt.add_to_timeline(Some(broker_index), format!("on broker {}, {kind} completes", broker_index + 1));
        rt.queue.push(rt.now, completion);
    }

    /// Forgets the held operations of the processes that have ended.
    fn drop_held(&mut self, machines: &Machines) {
        self.holds.held.retain(|_, held| {
            let host = &machines[held.broker_index];
            host.process.is_some() && host.incarnation == held.incarnation
        });
    }

    /// Holds all disk operations of a broker until [`DiskFaults::resume_disk`], which must be called before `until`.
    pub(crate) fn hang_disk(&mut self, machines: &mut Machines, broker_index: u32, until: u64) {
        self.holds.hung = Some((broker_index, Vec::new()));
        machines[broker_index].held_until = until;
    }

    pub(crate) fn resume_disk(&mut self, rt: &mut Runtime, machines: &mut Machines) {
        let Some((broker_index, waiting)) = self.holds.hung.take() else { return };
        machines[broker_index].held_until = rt.now;
        waiting.into_iter().for_each(|completion| rt.queue.push(rt.now, completion));
    }
}
