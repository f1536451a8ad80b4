//! The oracle `last-copy`: no write, truncation or removal destroys the last intact and durable copy of a batch that a
//! partition retains.
//!
//! `dropped-unstored` checks that the object store has the records that the disks may drop for it, and `tables` checks
//! the records that compaction may remove.

use tidelog_broker::disk::{DiskCommand, FileRange};
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{FileKind, NodeId};

use crate::machine::disk::{destroyed_by, overlaps};
use crate::oracle::Oracles;
use crate::report::invariants::group_name;
use crate::world::machines::Machines;
use crate::world::machines::batches::Batch;
use crate::world::runtime::Runtime;

/// Checks a command that a broker has issued, and that its disk has not started yet.
pub(crate) fn check_last_copies(
    rt: &Runtime,
    machines: &mut Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    command: &DiskCommand,
) {
    let Machines { hosts, batches, .. } = machines;
    let host = &hosts[broker_index as usize];
    let Some((process, (file, ranges))) = host.process.as_ref().zip(destroyed_by(command)) else { return };
    if !matches!(file.kind(), FileKind::Journal | FileKind::Segment) {
        return;
    }
    let mut copies = Vec::new();
    for range in &ranges {
        // Writes are frequent, and continue where the previous one has already overwritten the start of any batch.
        copies.extend(match command {
            DiskCommand::Write { .. } => batches.starting_in(&host.disk, file, range.clone()),
            _ => batches.overlapping(&host.disk, file, range.clone()),
        });
    }
    let is_doomed = |copy: FileRange| overlaps(&copy, file, &ranges);
    for (fingerprint, copy) in copies {
        if !batches.is_retained(batches.get(&fingerprint), process.broker.inspect())
            || !host.disk.keeps(copy)
            || batches.has_copy(&fingerprint, hosts, broker_index, &is_doomed)
        {
            continue;
        }
        // A broker may rely on the copy that it has synced in place of this one. A segment replaces any other copy, but
        // the journal does not replace a segment.
        let was_damaged = |kind| batches.was_damaged(&fingerprint, broker_index, kind);
        if was_damaged(FileKind::Segment) || was_damaged(file.kind()) {
            oracles.findings.situations.insert("replacement_damaged");
            continue;
        }
        return report(rt.now, oracles, host.config.node, command, batches.get(&fingerprint), copy);
    }
}

fn report(now: u64, oracles: &mut Oracles, node: NodeId, command: &DiskCommand, batch: &Batch, copy: FileRange) {
    let verb = match command {
        DiskCommand::Remove { .. } => "removes",
        DiskCommand::Truncate { .. } => "truncates",
        DiskCommand::Discard { .. } => "frees a range of",
        _ => "overwrites",
    };
    let record = format!("offset {} of {}", batch.offsets.start, group_name(batch.group));
    let action = format!("{verb} {}, which has the last intact copy of {record} at byte {}", copy.file, copy.at);
    let details = Details::new("the broker keeps the copy until another one is durable", format!("it {action}"))
        .about([Subject::RaftGroup(batch.group), Subject::Entry(batch.index), Subject::File(copy.file)])
        .fact(Fact::new(batch.committed_at, format!("The record at {record} is committed")))
        .fact(Fact::broker(now, node, &action));
    oracles.findings.invariant("last-copy-destroyed", node, format!("Broker {node} {action}."), details);
}

/// Reports a broker that has halted for damage with which it must keep running.
pub(crate) fn report_halt(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32, why: &str) {
    let node = NodeId(broker_index + 1);
    let details = Details::new("the damage stops only the affected replicas", format!("the broker halts: {why}"))
        .fact(machines.start_fact(broker_index))
        .fact(Fact::broker(rt.now, node, format!("halts: {why}")));
    let message = format!("Broker {node} halted, although the cluster has an intact copy of its metadata: {why}.");
    oracles.findings.liveness("halted-for-damage", node, message, details);
}
