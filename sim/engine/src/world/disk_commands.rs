//! Starts and completes the brokers' disk commands.

use super::checks::last_copy::check_last_copies;
use super::cluster::Cluster;
use super::{SimEvent, World};
use crate::random::distribution;
use crate::report::trace;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileId, FileKind, NodeId, OpId};

impl World {
    pub(super) fn issue_disk_command(
        &mut self,
        broker_index: u32,
        incarnation: u64,
        at: u64,
        op: OpId,
        command: DiskCommand,
    ) {
        let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
        rt.digest.word(op.0);
        trace::disk_command(&mut rt.digest, &command);
        rt.trace_line(Some(broker_index), || format!("  disk {op:?}: {}", trace::show_disk(&command)));
        check_last_copies(rt, machines, oracles, broker_index, &command);
        let host = &mut machines[broker_index];
        oracles.notify(rt.now, host.config.node, |oracle, cx| oracle.on_disk_command(cx, host, &command));
        let syncs = match &command {
            DiskCommand::List | DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. } => false,
            DiskCommand::Write { durable, .. } => *durable,
            DiskCommand::Sync { .. }
            | DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::Discard { .. }
            | DiskCommand::Remove { .. } => true,
        };
        if let (true, Some(lab)) = (syncs, &mut self.lab) {
            lab.counters.on_sync(broker_index + 1);
        }
        let slowdown = host.slowdown(at);
        let rng = &mut host.disk_rng;
        let mut latency =
            slowdown * if syncs { host.sync_latency.draw(rng) } else { distribution::DISK_QUICK.draw(rng) };
        if at < host.stalled_until {
            latency += distribution::DISK_STALL.draw(rng);
            if matches!(command, DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. }) {
                host.read_stalled_until = host.read_stalled_until.max(at + latency);
            }
        }
        let is_journal_write =
            matches!(&command, DiskCommand::Write { file, durable: true, .. } if file.kind() == FileKind::Journal);
        let is_formation_write =
            matches!(&command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Formation);
        let changes_bulk_files = matches!(
            &command,
            DiskCommand::Write { file, at: 0, .. } | DiskCommand::Discard { file, .. } | DiskCommand::Remove { file }
                if file.is_bulk()
        );
        host.disk.issue(op, command);
        if changes_bulk_files {
            self.triggered.maybe_crash_after(rt, machines, broker_index, 15);
        }
        if is_formation_write {
            if let Some(process) = machines[broker_index].alive(incarnation) {
                process.wrote_formation = true;
            }
            self.triggered.maybe_crash_in_formation_write(rt, machines, broker_index);
        }
        if is_journal_write {
            machines[broker_index].last_journal_write = at;
            let host = &mut machines[broker_index];
            host.journal_writes += 1;
            let needed = host.process.as_ref().map_or(0, |process| process.broker.inspect().journal_files());
            host.journal_needed = host.journal_needed.max(needed);
            oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_journal_write(cx, op));
        }
        self.disk_faults.complete_or_hold(
            rt,
            machines,
            network,
            broker_index,
            at + latency,
            SimEvent::DiskDone { broker_index, incarnation, op },
        );
    }

    pub(super) fn disk_done(&mut self, broker_index: u32, incarnation: u64, op: OpId) {
        let Cluster { rt, machines, clients, oracles, .. } = &mut self.cluster;
        if machines[broker_index].alive(incarnation).is_none() {
            return;
        }
        self.nemesis.maybe_corrupt_read(rt, machines, clients, broker_index, op);
        if let Some(result) = self.disk_faults.maybe_damage_read(rt, machines, clients, broker_index, op) {
            return machines.deliver(rt, broker_index, incarnation, Input::DiskDone { op, result });
        }
        let host = &mut machines[broker_index];
        let written: Vec<FileId> = match host.disk.in_flight(op) {
            Some(DiskCommand::Write { file, .. }) => vec![*file],
            Some(DiskCommand::Sync { files }) => files.clone(),
            Some(
                DiskCommand::List
                | DiskCommand::Read { .. }
                | DiskCommand::Allocate { .. }
                | DiskCommand::Truncate { .. }
                | DiskCommand::ReadRanges { .. }
                | DiskCommand::Discard { .. }
                | DiskCommand::Remove { .. },
            )
            | None => Vec::new(),
        };
        let outside_journal = written.iter().all(|file| file.kind() != FileKind::Journal);
        let can_fail = !written.is_empty() && (outside_journal || !host.fail_outside_journal);
        let fails = host.fail_next.is_some() && can_fail;
        let full = if fails { None } else { host.refuse_for_space(op, rt.now) };
        let refused = full.is_some();
        if refused {
            host.refused_at = Some(rt.now);
        }
        if refused && !written.is_empty() {
            oracles.findings.situations.insert("write_refused");
        }
        let result = match fails {
            true => {
                rt.tally.fault("disk_error");
                // The error is transient: a retry would succeed.
                host.failed = host.fail_next.take();
                if let Some(process) = &mut host.process {
                    process.fatal = Some((op, written));
                }
                host.disk.fail(op, &mut host.crash_rng)
            }
            false => full.or_else(|| host.disk.finish(op)),
        };
        if fails && let Some(lab) = &mut self.lab {
            lab.on_disk_error(rt, broker_index);
        }
        let Some(result) = result else {
            unreachable!("a running broker's disk operation stays in flight until it completes")
        };
        if result.is_ok() {
            oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_disk_done(cx, op));
        }
        machines.measure_volume(rt, oracles, broker_index, refused);
        machines.deliver(rt, broker_index, incarnation, Input::DiskDone { op, result });
    }
}
