//! Damages the range that a broker is about to read, or fails the read.
//!
//! Damage at a random place is nearly always found by the scrub after a start. This damage is found by the code that
//! wanted the data: a fetch, compaction, a snapshot transfer, the pass that frees bulk files, or recovery.

use std::collections::BTreeMap;

use tidelog_broker::disk::{DiskCommand, DiskResult, FileRange};
use tidelog_protocol::id::{FileId, FileKind, OpId};
use tidelog_protocol::rng::Rng;

use super::{DiskFaults, Kind, READ};
use crate::machine::host::Host;
use crate::world::clients::Clients;
use crate::world::faults::bulk_damage::range_being_read;
use crate::world::faults::nemesis::{RUNS_CORRUPT_MAX, can_lose_data};
use crate::world::faults::repair_restarts::schedule_repair_restarts;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The share of the faults, per thousand, in which a read of a running replica fails with an I/O error.
const IO_ERRORS: u64 = 250;

/// For each kind of operation that has occurred, from when on the next one is hit. `None` if none is.
#[derive(Debug, Default)]
pub(super) struct DamagedReads(BTreeMap<Kind, Option<u64>>);

/// Flips a bit in the range that an operation reads. Returns the file and the position.
fn flip_bit(host: &mut Host, op: OpId, rng: &mut Rng) -> Option<(FileId, u64)> {
    let FileRange { file, at, len, .. } = match *host.disk.in_flight(op)? {
        DiskCommand::Read { file, at, len } if file.kind() == FileKind::Journal => {
            return Some((file, host.disk.flip_bit_in_sealed_block(FileRange::new(file, at, len), rng)?));
        }
        DiskCommand::Read { file, at, len } if matches!(file.kind(), FileKind::SegmentIndex | FileKind::State) => {
            FileRange::new(file, at, len)
        }
        _ => range_being_read(host, op)?,
    };
    Some((file, host.disk.flip_bit_within(file, at..at.saturating_add(len), rng)?))
}

impl DiskFaults {
    fn is_due(&mut self, kind: Kind, now: u64, faults_end: u64) -> bool {
        let Self { spec, rng, damage, .. } = self;
        // Half of the chosen kinds are hit when they first occur, because some occur only once.
        let draw = || rng.per_mille(spec.damaged_reads).then(|| now + rng.below(2) * rng.between(0, faults_end - now));
        damage.0.entry(kind).or_insert_with(draw).is_some_and(|at| at <= now)
    }

    /// Called before a disk operation completes. May damage the range that it reads, or returns the error with which it
    /// fails instead.
    pub(crate) fn maybe_damage_read(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        clients: &Clients,
        broker_index: u32,
        op: OpId,
    ) -> Option<DiskResult> {
        let faults_end = rt.scenario.chaos.saturating_sub(RUNS_CORRUPT_MAX);
        if self.spec.damaged_reads == 0 || rt.phase != Phase::Faults || rt.now >= faults_end {
            return None;
        }
        let host = &machines[broker_index];
        let command = host.disk.in_flight(op)?;
        let is_discard = matches!(command, DiskCommand::Discard { .. });
        if !is_discard && !matches!(command, DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. }) {
            return None;
        }
        let broker = host.process.as_ref()?.broker.inspect();
        let work = broker.disk_work(op)?;
        let kind = Kind::of(command, work, broker);
        if !self.is_due(kind, rt.now, faults_end) || !(is_discard || can_lose_data(machines, clients, broker_index)) {
            return None;
        }
        let host = &mut machines[broker_index];
        let rng = &mut self.rng;
        // A broker halts if it cannot read what it needs to start.
        let may_fail = work.group.is_some() && work.purpose != "recovery";
        let (error, text) = if is_discard || (may_fail && rng.per_mille(IO_ERRORS)) {
            (host.disk.fail(op, rng), format!("{kind} fails with an I/O error"))
        } else if self.spec.bad_sectors
            && let Some(&DiskCommand::Read { file, at, len }) = host.disk.in_flight(op)
            && let Some(at) = host.disk.spoil_last_block(FileRange::new(file, at, len), rng)
        {
            (None, format!("byte {at} of {file}, in the last block of the journal, becomes unreadable"))
        } else {
            let (file, at) = flip_bit(host, op, rng)?;
            (None, format!("a bit flips in byte {at} of {file} just before {kind}"))
        };
        self.damage.0.insert(kind, None);
        rt.tally.fault("damaged_read");
        rt.add_lasting_fault(broker_index, format!("fault: on broker {}, {text}", broker_index + 1), u64::MAX);
        rt.story.mark_last_permanent();
        if kind.action == READ {
            self.expect_damage(rt, machines, broker_index, error.is_none() && may_fail);
        }
        error
    }

    /// Has the oracles allow damage on a broker. If it `may_go_unnoticed`, a restart makes the broker scrub its files.
    fn expect_damage(&mut self, rt: &mut Runtime, machines: &mut Machines, broker_index: u32, may_go_unnoticed: bool) {
        let host = &mut machines[broker_index];
        let is_first = !host.is_corrupt();
        let incarnation = host.incarnation;
        host.mark_corrupt();
        if is_first {
            schedule_repair_restarts(rt, broker_index, RUNS_CORRUPT_MAX);
        }
        if may_go_unnoticed {
            let after = self.rng.between(RUNS_CORRUPT_MAX / 2, RUNS_CORRUPT_MAX);
            rt.queue.push(rt.now + after, SimEvent::TargetedCrash { broker_index, incarnation });
        }
    }
}
