//! Checks how a broker reacts to failed writes, lost peers and damaged files.

use tidelog_core::coverage;
use tidelog_core::id::{FileId, NodeId};
use tidelog_properties::{Details, Fact, ReplicaField, Subject};

use super::World;
use super::audit::report_restless_journal;
use crate::report::invariants;

/// A replica relocates its journal entries only when it pins a journal file that is due for recycling. A broker is
/// looping if it reaches both of these numbers of relocations in one run.
const RELOCATIONS_PER_REPLICA_MAX: u64 = 30;
const RELOCATIONS_MAX: u64 = 250;

impl World {
    /// Describes the last start of a broker.
    pub(super) fn start_fact(&self, broker_index: u32) -> Fact {
        Fact::broker(self.hosts[broker_index as usize].booted_at, NodeId(broker_index + 1), "starts")
    }

    /// Checks a broker that survived a step. The step reported a failed write of `failed_files`, or the loss of peer
    /// `lost`, if these are set.
    pub(super) fn check_after_step(
        &mut self,
        broker_index: u32,
        was_ready: bool,
        failed_files: Option<Vec<FileId>>,
        lost: Option<NodeId>,
    ) {
        let Some(process) = &self.hosts[broker_index as usize].process else { return };
        let (node, broker) = (NodeId(broker_index + 1), &process.broker);
        if !was_ready && broker.has_caught_up() {
            let replicas = broker.status().groups;
            self.oracles.notify(self.now, node, |oracle, cx| oracle.on_ready(cx, &replicas));
        }
        if let Some(file) = failed_files.into_iter().flatten().find(|file| broker.inspect().needs(*file)) {
            let message = format!(
                "Broker {node} kept running after a write to {file} failed, although the contents of the file are \
                 now unknown."
            );
            let details = Details::new(
                format!("the broker halts after the I/O error on {file}"),
                "it keeps running, and still relies on the file",
            )
            .about([Subject::File(file)])
            .fact(Fact::broker(self.now, node, format!("gets an I/O error for a write or sync of {file}")))
            .fact(Fact::broker(self.now, node, "continues as if the operation had succeeded"));
            self.oracles.findings.invariant("went-on", node, message, details);
        }
        if let Some((lost, group)) = lost.and_then(|lost| Some((lost, broker.inspect().follows(lost)?))) {
            let message = format!(
                "Broker {node} still follows broker {lost} as the leader of {} after it was notified that broker \
                 {lost} is down.",
                invariants::group_name(group)
            );
            let details = Details::new(
                format!("broker {node} gives up on its leader at once"),
                format!("it still follows broker {lost}"),
            )
            .about([Subject::RaftGroup(group), Subject::Broker(lost)])
            .field(ReplicaField::Role)
            .fact(Fact::broker(self.now, node, format!("learns that the connection to broker {lost} has closed")))
            .fact(Fact::broker(
                self.now,
                node,
                format!("keeps waiting for broker {lost} as the leader of Raft group {group}"),
            ));
            self.oracles.findings.liveness("lost-leader-awaited", node, message, details);
        }
    }

    /// Checks that the injected faults explain a coverage point that a broker reached.
    pub(super) fn check_coverage_point(&mut self, broker_index: u32, point: &str) {
        let node = NodeId(broker_index + 1);
        let damaged = point == coverage::DAMAGE_FOUND || point == coverage::SUSPENDED;
        if damaged && (!self.hosts[broker_index as usize].corrupted || self.hosts[broker_index as usize].repaired) {
            let message = format!(
                "Broker {node} found corrupt files, although no fault other than crashes was injected: it relied on \
                 data that was not durable, and can repair the files only from another replica."
            );
            let details = Details::new("intact files after a crash", "corrupt files")
                .fact(self.start_fact(broker_index))
                .fact(Fact::broker(self.now, node, "finds corrupt files"));
            self.oracles.findings.invariant("damage-made", node, message, details);
        }
        self.check_damage_report(broker_index, point);
        // With a small key map, compaction takes many passes, and each writes a checkpoint for every segment. A broker
        // reports this point only if the compacted offset advanced, so it cannot excuse a loop.
        if point == coverage::COMPACTED {
            let host = &mut self.hosts[broker_index as usize];
            host.explained_journal_writes = host.journal_writes;
        }
        // On a small volume the journal has a few short files, which the clients' writes recycle many times a second.
        let has_small_volume = self.scenario.variations.volume.is_some() && self.now < self.scenario.chaos;
        if point == coverage::ENTRIES_CARRIED && !has_small_volume {
            let host = &mut self.hosts[broker_index as usize];
            host.relocations += 1;
            let relocations = host.relocations;
            let replicas = || host.process.as_ref().map_or(0, |process| process.broker.status().groups.len() as u64);
            if relocations.is_multiple_of(RELOCATIONS_MAX) && relocations >= RELOCATIONS_PER_REPLICA_MAX * replicas() {
                report_restless_journal(
                    &mut self.oracles.findings,
                    self.now,
                    node,
                    Details::new("a few relocations for each replica", format!("{relocations} relocations")),
                );
            }
        }
    }

    /// Checks that an injected fault explains a failed checksum. The broker retries after one, which would hide a bug.
    fn check_damage_report(&mut self, broker_index: u32, point: &str) {
        const DOWNLOADS: [&str; 2] = [coverage::SNAPSHOT_DAMAGED, coverage::SNAPSHOT_REUSE_FAILED];
        let action = if point == coverage::READ_DAMAGED && !self.hosts[broker_index as usize].corrupted {
            "reads damaged data from one of its files"
        } else if DOWNLOADS.contains(&point) && self.hosts.iter().all(|host| !host.corrupted) {
            let failed: u64 = DOWNLOADS.iter().filter_map(|name| self.tally.marks.get(*name)).sum();
            if failed <= self.scenario.bad_pieces - self.bad_chunks_left {
                return;
            }
            "downloads a snapshot that fails its checksums"
        } else {
            return;
        };
        let node = NodeId(broker_index + 1);
        let message = format!("Broker {node} {action}, although no injected fault has damaged that data.");
        let details = Details::new("valid checksums", format!("it {action}"))
            .fact(self.start_fact(broker_index))
            .fact(Fact::broker(self.now, node, action));
        self.oracles.findings.invariant("damage-made", node, message, details);
    }

    /// Reports a broker that halted without a cause.
    pub(super) fn on_unexpected_halt(&mut self, broker_index: u32, why: &str) {
        self.end_process(broker_index, false);
        let node = NodeId(broker_index + 1);
        let message = format!("Broker {node} halted, although no fault other than crashes was injected: {why}.");
        let details = Details::new("the broker runs", format!("it halts: {why}"))
            .fact(self.start_fact(broker_index))
            .fact(Fact::broker(self.now, node, format!("halts: {why}")));
        self.oracles.findings.invariant("restart", node, message, details);
    }
}
