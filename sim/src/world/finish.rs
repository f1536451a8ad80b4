//! The end of a run: waits for the cluster to settle, reads every partition, runs the final checks, and builds the
//! outcome.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::broker::{Broker, GroupAudit};
use tidelog_core::controller::PRODUCER_IDS_PER_BLOCK;
use tidelog_core::formation::Membership;
use tidelog_core::id::{FileId, FileKind, Index, NodeId, ProducerId, RaftGroupId, TopicId};
use tidelog_core::kafka::batch::{Check, views};
use tidelog_properties::history::{self, Op, name_of};

use super::attribution::{Actor, Cause};
use super::{Phase, SimEvent, World};
use crate::machine::host::{Host, Process};
use crate::oracle::disk_usage;
use crate::report::finding::Finding;
use crate::report::invariants;
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::{SECOND, TopicSpec};
use crate::workload;

/// Interval between progress checks, in microseconds.
pub(super) const POLL_INTERVAL: u64 = 250_000;
/// Time allowed for the final consumers to read every partition, in microseconds.
const READ_TIMEOUT: u64 = 30 * SECOND;
/// Time allowed after the final reads for brokers to respond to pending requests, in microseconds.
const CLOSING_TIME: u64 = 4 * SECOND;
/// The most journal writes allowed in that time. No records are produced, but leaders may still change.
const CLOSING_WRITES_MAX: u64 = 200;
/// A broker counts as idle after this many microseconds without a journal write.
const IDLE_AFTER: u64 = SECOND;
/// Time after its start within which a broker must have scrubbed all its files, in microseconds. Runs write little
/// data.
const SCRUB_TIMEOUT: u64 = 5 * SECOND;
/// A run with fewer acknowledged records is vacuous.
const ACKED_MIN: u64 = 100;

impl World {
    pub(super) fn check_progress(&mut self) {
        let waiting = match self.phase {
            Phase::Faults | Phase::Done => return,
            Phase::Settling { quiet_from, .. } => {
                if self.now >= quiet_from {
                    self.clients.iter_mut().for_each(|client| client.program.drain());
                }
                self.stuck_brokers().or_else(|| self.stuck_clients(quiet_from))
            }
            Phase::Liveness => None,
            Phase::Reading { .. } => self.stuck_clients(0),
            Phase::Closing { until } => {
                if self.now >= until {
                    let owed = std::mem::take(&mut self.owed);
                    self.oracle.finish(self.now, owed);
                    self.check_unmuted();
                    self.check_offsets_replicas();
                    self.phase = Phase::Done;
                    return;
                }
                None
            }
        };
        self.check_deadlines();
        match (self.phase, waiting) {
            (Phase::Settling { .. }, None) => {
                self.add_to_timeline(None, "every partition has a leader and every client has finished".to_owned());
                self.start_liveness_checks();
            }
            (Phase::Reading { .. }, None) => {
                self.add_to_timeline(None, "the final consumers have read every partition".to_owned());
                self.owed = self.oracle.owed();
                self.hosts.iter_mut().for_each(|host| host.journal_writes_at_final_read = host.journal_writes);
                self.phase = Phase::Closing { until: self.now + CLOSING_TIME };
            }
            (Phase::Settling { deadline, .. } | Phase::Reading { deadline }, Some(stuck))
                if self.now >= deadline && !self.is_still_reading(deadline) =>
            {
                self.oracle.stuck(&stuck, (self.now - self.scenario.chaos) / SECOND);
                self.phase = Phase::Done;
                return;
            }
            (
                Phase::Settling { .. }
                | Phase::Liveness
                | Phase::Reading { .. }
                | Phase::Closing { .. }
                | Phase::Faults
                | Phase::Done,
                _,
            ) => {}
        }
        if self.phase == Phase::Liveness {
            self.poll_liveness_check();
            if self.liveness_checks_done() {
                self.add_client(workload::final_reader(&self.scenario), 1_000);
                for member in workload::last_members(&self.scenario) {
                    self.add_client(member, 1_000);
                }
                self.phase = Phase::Reading { deadline: self.now + READ_TIMEOUT };
            }
        }
        self.queue.push(self.now + POLL_INTERVAL, SimEvent::Check);
    }

    /// Whether to extend the deadline because consumers still make progress, as one with a small fetch size and a long
    /// backlog does.
    fn is_still_reading(&mut self, deadline: u64) -> bool {
        let polled = self.record.records_polled();
        if polled > self.read_progress.0 {
            self.read_progress = (polled, self.now);
        }
        self.now < self.read_progress.1 + SECOND && self.now < deadline + 4 * READ_TIMEOUT
    }

    /// Reports a response that is overdue.
    pub(super) fn check_deadlines(&mut self) {
        let hosts = &self.hosts;
        let excused = |node: NodeId| hosts.get(node.0 as usize - 1).map_or(0, |host| host.excused_until);
        self.oracle.judge_lateness(self.now, excused);
    }

    /// Checks that `__consumer_offsets` has three replicas (or one per initial voter, if there are fewer), however many
    /// brokers were up when the topic was created.
    fn check_offsets_replicas(&mut self) {
        if self.hosts.iter().any(|host| host.lost || host.process.is_none()) {
            return;
        }
        let brokers: Vec<&Broker> = self.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker)).collect();
        let mut replicas: BTreeMap<RaftGroupId, usize> = BTreeMap::new();
        for broker in &brokers {
            let coordinates =
                broker.inspect().topic("__consumer_offsets").map(|(_, groups)| groups).unwrap_or_default();
            for group in broker.status().groups.into_iter().filter(|group| coordinates.contains(&group.group)) {
                *replicas.entry(group.group).or_default() += 1;
            }
        }
        let least = (self.scenario.voters as usize).clamp(1, 3);
        if let Some((partition, replicas)) = replicas.into_iter().find(|(_, replicas)| *replicas < least) {
            self.oracle.thin(partition, replicas);
        }
    }

    /// Checks that no connection is still muted after all writes have finished.
    fn check_unmuted(&mut self) {
        let muted = self.wires.values().find(|wire| wire.muted && wire.broker_open && wire.client_open);
        if let Some((broker_index, client)) = muted.map(|wire| (wire.broker, wire.client)) {
            let problem =
                format!("broker {} has not resumed reading from the connection of client {client}", broker_index + 1);
            self.oracle.late("muted", &problem, CLOSING_TIME, &[NodeId(broker_index + 1)]);
        }
    }

    /// Describes why the brokers have not settled yet, or returns `None` if they have.
    pub(super) fn stuck_brokers(&self) -> Option<String> {
        let mut led = std::collections::BTreeMap::new();
        for host in &self.hosts {
            let node = host.index + 1;
            if host.lost {
                continue;
            }
            let Some(process) = &host.process else {
                return Some(format!("broker {node} is not running"));
            };
            let status = process.broker.status();
            if !status.ready {
                return Some(format!("broker {node} is not ready: it is waiting for {}", status.waiting_for));
            }
            for group in status.groups {
                *led.entry(group.group).or_insert(false) |= group.serving;
            }
        }
        let images = self.hosts.iter().filter_map(|host| host.process.as_ref()).map(|process| process.broker.status());
        let members = images.filter(|status| status.membership == Membership::Member);
        let known = members.map(|status| {
            let controller = status.groups.iter().find(|group| group.group == RaftGroupId::CONTROLLER);
            (controller.map(|group| group.applied), status.node)
        });
        let known: Vec<_> = known.collect();
        if let (Some(least), Some(most)) = (known.iter().min(), known.iter().max())
            && least.0 != most.0
        {
            return Some(format!("the metadata of broker {} is behind that of broker {}", least.1, most.1));
        }
        let leaderless = led.into_iter().find(|(_, served)| !served)?;
        Some(format!("{} has no active leader", invariants::group_name(leaderless.0)))
    }

    fn stuck_clients(&self, quiet_from: u64) -> Option<String> {
        if self.now < quiet_from {
            return Some("clients are still starting new operations".to_owned());
        }
        let (at, client) = self.clients.iter().enumerate().find(|(_, client)| !client.program.idle())?;
        let errors: Vec<String> = client.client.troubles().iter().take(3).map(ToString::to_string).collect();
        let last_errors =
            if errors.is_empty() { String::new() } else { format!("; last errors: {}", errors.join(", ")) };
        Some(format!("client {at} is waiting for {}{last_errors}", client.program.waiting_for()))
    }

    /// Runs the final checks and returns the outcome. Call it after [`World::run`].
    pub fn outcome(&mut self) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let cut_short = self.was_cut_short();
        if !cut_short && !self.oracle.is_broken_inside() {
            self.audit(self.oracle.broken());
            self.check_fetched_records();
        }
        let mut findings: Vec<(Verdict, Finding)> = self.oracle.found().collect();
        if findings.iter().all(|(verdict, _)| *verdict == Verdict::Liveness) && !cut_short {
            for host in &self.hosts {
                if let Some(process) = &host.process {
                    self.running = Some(Actor::Broker(host.index, Cause::Other));
                    process.broker.check();
                    self.running = None;
                }
            }
            // Missing records prove nothing if the final reads did not finish.
            let stuck = !findings.is_empty();
            let seen = self.record.check().into_iter().filter(|finding| !(stuck && finding.property == "unseen"));
            findings.splice(0..0, seen.map(|finding| (Verdict::History, finding)));
            if findings.is_empty() && self.scenario.drills {
                findings.extend(self.run_robustness_tests().into_iter().map(|finding| (Verdict::Invariant, finding)));
            }
            self.oracle.retain_promised(&mut findings);
        }
        let verdict = match findings.first() {
            Some((verdict, _)) => *verdict,
            None if cut_short => Verdict::Pass,
            None if self.tally.acked < ACKED_MIN || !self.tally.touched_state() => Verdict::Vacuous,
            None => Verdict::Pass,
        };
        self.build_outcome(verdict, findings.into_iter().map(|(_, finding)| finding).collect())
    }

    /// Checks the fetched records for sequence gaps, for timestamps that their topic must reject, and for records that
    /// a consumer group skipped.
    fn check_fetched_records(&mut self) {
        let brokers: Vec<&Broker> =
            self.hosts.iter().filter_map(|host| host.process.as_ref()).map(|process| &process.broker).collect();
        let mut deleted: BTreeMap<&str, BTreeSet<Index>> = BTreeMap::new();
        let mut names: BTreeMap<TopicId, &str> = BTreeMap::new();
        for (index, tombstone) in brokers.iter().flat_map(|broker| broker.inspect().tombstones()) {
            deleted.entry(&tombstone.name).or_default().insert(index);
            names.insert(tombstone.id, &tombstone.name);
        }
        for spec in &self.scenario.topics {
            let ids = brokers.iter().filter_map(|broker| broker.inspect().topic(&spec.name)).map(|(id, _)| id);
            names.extend(ids.map(|id| (id, spec.name.as_str())));
        }
        let heirs_below = |topic: TopicId| {
            let before = deleted.get(names.get(&topic)?).and_then(|all| all.range(..creation_index(topic)).next_back());
            let first = before.map_or(0, |index| index.0 * u64::from(PRODUCER_IDS_PER_BLOCK));
            Some(ProducerId(i64::try_from(first).ok()?))
        };
        let bounds =
            |topic: &str| self.scenario.topics.iter().any(|spec| spec.name == name_of(topic) && spec.bounds_times());
        let read = self.record.history().records().iter().filter_map(|record| match (&record.op, &record.completed) {
            (Op::Poll(poll), Some((_, history::Outcome::Polled { records, .. }))) => Some((poll, records)),
            _ => None,
        });
        let read = read.filter(|(poll, _)| bounds(&poll.topic));
        let values = read.flat_map(|(poll, records)| {
            records.iter().filter_map(move |seen| Some((poll.topic.as_str(), seen.value?)))
        });
        self.oracle.everything_read(heirs_below, values);
        self.check_consumer_groups();
    }

    /// Checks that every consumer group processed every record. Skips topics that can lose records to retention or
    /// deletion.
    fn check_consumer_groups(&mut self) {
        let keeps = |spec: &TopicSpec| spec.deletions == 0 && spec.kept_ms == 0 && spec.kept_bytes == 0;
        let keeps_all = |topic: &str| self.scenario.topics.iter().any(|spec| spec.name == topic && keeps(spec));
        let mut skipped = Vec::new();
        for group in (0..).take(self.scenario.groups.len()) {
            let done = self.shared.consumed_by(group);
            let read =
                self.record.history().records().iter().filter_map(|record| match (&record.op, &record.completed) {
                    (Op::Poll(poll), Some((_, history::Outcome::Polled { records, .. }))) if poll.is_final => {
                        Some((poll, records))
                    }
                    _ => None,
                });
            let missed = read.filter(|(poll, _)| keeps_all(&poll.topic)).find_map(|(poll, records)| {
                let missed = records.iter().find(|seen| seen.value.is_some_and(|value| !done.contains(&value)))?;
                Some(format!("{}-{} at offset {}", poll.topic, poll.partition, missed.offset))
            });
            skipped.extend(missed.map(|record| (group, record)));
        }
        skipped.iter().for_each(|(group, record)| self.oracle.skipped(*group, record));
    }

    /// Describes excess disk usage. Checks only the kinds of files that the broker is not working on.
    fn excess_disk_usage(&self, host: &Host, process: &Process) -> Option<String> {
        let (lengths, reported) = (host.disk.lengths(), process.broker.inspect().space());
        let settings = &host.config.settings;
        let logs = || match process.broker.inspect().has_file_io() || host.corrupted {
            true => None,
            false => disk_usage::check_idle_logs(&lengths, &reported, settings),
        };
        if self.now.saturating_sub(host.last_journal_write) <= disk_usage::IDLE_AFTER {
            return logs();
        }
        disk_usage::check_idle_journal(&lengths, &reported, settings)
            .or_else(|| disk_usage::check_formation_files(&lengths))
            .or_else(logs)
    }

    /// Audits every broker's state and files for defects that would show only after a leader change or a restart.
    fn audit(&mut self, stuck: bool) {
        // Segment boundaries may differ between replicas after corruption, which closes a segment early, and up to
        // feature level 1, where each replica rolls on its own. Time-based rolling creates many small segments.
        let same_boundaries = !self.scenario.older && self.hosts.iter().all(|host| !host.corrupted);
        let timed = self.scenario.changes.is_some() || self.scenario.table.is_some();
        let limit = crate::machine::host::segment_bytes(&self.scenario, 1);
        for host in &self.hosts {
            let Some(process) = &host.process else { continue };
            let node = NodeId(host.index + 1);
            let mut audit = process.broker.inspect().audit(|file| host.disk.content(file));
            // Injected corruption cannot be repaired if too few other brokers hold the data.
            if host.corrupted && (self.scenario.trials == 0 || self.shared.has_few_replicas() || audit.scrubs) {
                audit.groups.iter_mut().for_each(|group| group.damage = None);
            }
            if !same_boundaries {
                audit.groups.iter_mut().for_each(|group| group.segments.clear());
            }
            if let Some(group) = audit.groups.iter().find(|group| !timed && has_small_segments(group, limit)) {
                self.oracle.small_segments(host.index + 1, group);
            }
            let largest = crate::machine::host::segment_bytes(&self.scenario, 0);
            if let Some((file, bytes)) = oversized_segment(host, process, largest) {
                self.oracle.large_segment(host.index + 1, file, bytes, largest);
            }
            if audit.scrubs && self.now > process.booted_at + SCRUB_TIMEOUT {
                self.oracle.unread(host.index + 1);
            }
            self.oracle.audited(self.now, node, &audit);
            if stuck {
                continue;
            }
            if host.journal_writes - host.journal_writes_at_final_read > CLOSING_WRITES_MAX {
                self.oracle.restless(host.index + 1);
            }
        }
        if !stuck {
            self.audit_idle();
        }
    }

    /// Checks that the brokers have finished their cleanup. Call it some time after the last client request.
    pub(super) fn audit_idle(&mut self) {
        for host in &self.hosts {
            let Some(process) = &host.process else { continue };
            let node = NodeId(host.index + 1);
            let mut audit = process.broker.inspect().audit(|file| host.disk.content(file));
            if host.corrupted {
                audit.groups.iter_mut().for_each(|group| group.damage = None);
            }
            if self.now.saturating_sub(host.last_journal_write) > IDLE_AFTER {
                self.oracle.rested(self.now, node, &audit, self.scenario.sizes.journal_files.into());
            }
            if let Some(problem) = self.excess_disk_usage(host, process) {
                self.oracle.wasteful(host.index + 1, &problem);
            }
            let known = |file: &FileId| match file.kind() {
                FileKind::Segment | FileKind::SegmentIndex | FileKind::State => audit.files.contains(file),
                FileKind::Journal | FileKind::Formation => true,
            };
            if !process.broker.inspect().has_file_io()
                && let Some(file) = host.disk.files().find(|file| !known(file))
            {
                self.oracle.orphaned(self.now, node, file);
            }
        }
    }

    /// Returns the outcome of a run that panicked with `message`.
    pub fn panicked(&mut self, message: &str) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let subject = self.describe_panic();
        let finding = Finding {
            property: "no-panic".to_owned(),
            sentence: format!("{subject}: {message}"),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        self.build_outcome(Verdict::Panic, vec![finding])
    }

    fn build_outcome(&self, verdict: Verdict, findings: Vec<Finding>) -> Outcome {
        let (about, around) = match findings.first() {
            Some(finding) => (self.subjects_of(finding), finding.around),
            None => (Vec::new(), None),
        };
        // A history violation is often detected long after it happened, so show the timeline only until shortly after
        // it.
        let until = match verdict {
            Verdict::History => around.map_or(self.now, |at| at + SECOND),
            Verdict::Pass
            | Verdict::Invariant
            | Verdict::Liveness
            | Verdict::Panic
            | Verdict::Nondeterminism
            | Verdict::Vacuous => self.now,
        };
        let chain = self.story.chain(&about, until, 5);
        Outcome {
            seed: self.scenario.seed,
            verdict,
            trace_hash: self.digest.value(),
            sim_micros: self.now,
            steps: self.steps,
            tally: self.tally.clone(),
            findings,
            chain,
        }
    }
}

/// Whether more than three, and more than a fifth, of the pairs of adjacent segments would fit into one segment.
fn has_small_segments(group: &GroupAudit, segment_bytes: u64) -> bool {
    let pairs = group.segments.windows(2);
    let small = pairs.clone().filter(|pair| pair[0].1 + pair[1].1 <= segment_bytes).count();
    small > 3 && 5 * small > pairs.count()
}

/// Finds a segment that exceeded twice the segment size before its last batch, and returns its size at that point. The
/// factor allows for coordinator entries, which append several batches, and for recompression during compaction.
fn oversized_segment(host: &Host, process: &Process, segment_bytes: u64) -> Option<(FileId, u64)> {
    let limit = segment_bytes.saturating_mul(2);
    let files = process.broker.inspect().space().written.into_iter();
    files.filter(|(file, len, _)| file.kind() == FileKind::Segment && *len > limit && !host.corrupted).find_map(
        |(file, len, _)| {
            let content = host.disk.content(file).filter(|content| content.len() as u64 >= len)?;
            let last = views(content.slice(..len as usize), Check::Header).flatten().last()?;
            Some((file, len - last.to_stored().len())).filter(|(_, before)| *before > limit)
        },
    )
}

/// Returns the metadata log index at which a topic was created. It is stored in the low bits of the topic id.
fn creation_index(topic: TopicId) -> Index {
    let low = u64::from_be_bytes(std::array::from_fn(|at| topic.0[8 + at]));
    Index(low & (u64::MAX >> 2))
}
