//! The end of a run: settle, read everything, judge.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::broker::{Broker, GroupAudit};
use tidelog_core::controller::PRODUCER_IDS_PER_BLOCK;
use tidelog_core::formation::Membership;
use tidelog_core::id::{FileId, FileKind, Index, NodeId, ProducerId, RaftGroupId, TopicId};
use tidelog_core::kafka::batch::{Check, views};
use tidelog_properties::history::{self, Op, name_of};

use super::concern::{Cause, Work};
use super::{Phase, SimEvent, World};
use crate::machine::host::{Host, Process};
use crate::oracle::space;
use crate::report::finding::Finding;
use crate::report::invariants;
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::{SECOND, TopicSpec};
use crate::workload;

/// How often progress is looked at, in microseconds.
pub(super) const LOOK_EVERY: u64 = 250_000;
/// How long fresh consumers may take to read everything.
const READING: u64 = 30 * SECOND;
/// How long brokers may take to answer what was asked before everything was read.
const CLOSING: u64 = 4 * SECOND;
/// The most writes to a journal in that time, in which leaders may still change, and no client writes a record.
const CLOSING_WRITES_MAX: u64 = 200;
/// A broker that wrote nothing to its journal for so long has nothing to do.
const RESTED: u64 = SECOND;
/// Within that time after its start a broker has read all its files once: a run does not make more of them.
const SCRUBBED: u64 = 5 * SECOND;
/// A run with fewer acknowledged records tested nothing.
const ACKED_MIN: u64 = 100;

impl World {
    pub(super) fn check_progress(&mut self) {
        let waiting = match self.phase {
            Phase::Chaos | Phase::Done => return,
            Phase::Settling { quiet_from, .. } => {
                if self.now >= quiet_from {
                    self.clients.iter_mut().for_each(|client| client.program.drain());
                }
                self.stuck_brokers().or_else(|| self.stuck_clients(quiet_from))
            }
            Phase::Ending => None,
            Phase::Reading { .. } => self.stuck_clients(0),
            Phase::Closing { until } => {
                if self.now >= until {
                    let owed = std::mem::take(&mut self.owed);
                    self.oracle.finish(self.now, owed);
                    self.judge_muted();
                    self.judge_replicas_of_groups();
                    self.phase = Phase::Done;
                    return;
                }
                None
            }
        };
        self.judge_lateness();
        match (self.phase, waiting) {
            (Phase::Settling { .. }, None) => {
                self.tell(None, "every partition has a leader and every client has finished".to_owned());
                self.begin_ending();
            }
            (Phase::Reading { .. }, None) => {
                self.tell(None, "everything has been read".to_owned());
                self.owed = self.oracle.owed();
                self.hosts.iter_mut().for_each(|host| host.journal_writes_at_final_read = host.journal_writes);
                self.phase = Phase::Closing { until: self.now + CLOSING };
            }
            (Phase::Settling { deadline, .. } | Phase::Reading { deadline }, Some(stuck))
                if self.now >= deadline && !self.reads_on(deadline) =>
            {
                self.oracle.stuck(&stuck, (self.now - self.scenario.chaos) / SECOND);
                self.phase = Phase::Done;
                return;
            }
            (
                Phase::Settling { .. }
                | Phase::Ending
                | Phase::Reading { .. }
                | Phase::Closing { .. }
                | Phase::Chaos
                | Phase::Done,
                _,
            ) => {}
        }
        if self.phase == Phase::Ending {
            self.play();
            if self.ending_is_over() {
                self.add_client(workload::final_reader(&self.scenario), 1_000);
                for member in workload::last_members(&self.scenario) {
                    self.add_client(member, 1_000);
                }
                self.phase = Phase::Reading { deadline: self.now + READING };
            }
        }
        self.queue.push(self.now + LOOK_EVERY, SimEvent::Check);
    }

    /// Whether somebody who is late still reads: he has small answers and a long way to go, and is not stuck.
    fn reads_on(&mut self, deadline: u64) -> bool {
        let polled = self.record.records_polled();
        if polled > self.read_on.0 {
            self.read_on = (polled, self.now);
        }
        self.now < self.read_on.1 + SECOND && self.now < deadline + 4 * READING
    }

    /// What was asked and should have been answered by now.
    pub(super) fn judge_lateness(&mut self) {
        let hosts = &self.hosts;
        let excused = |node: NodeId| hosts.get(node.0 as usize - 1).map_or(0, |host| host.excused_until);
        self.oracle.judge_lateness(self.now, excused);
    }

    /// Where consumer groups stand is on three brokers, if the cluster began with so many: not on as many as were up when the first of them came.
    fn judge_replicas_of_groups(&mut self) {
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

    /// No client is held back any more when there is nothing left to be written.
    fn judge_muted(&mut self) {
        let muted = self.wires.values().find(|wire| wire.muted && wire.broker_open && wire.client_open);
        if let Some((place, client)) = muted.map(|wire| (wire.broker, wire.client)) {
            let what = format!("broker {} still does not read what client {client} sends", place + 1);
            self.oracle.late("muted", &what, CLOSING, &[NodeId(place + 1)]);
        }
    }

    /// What a broker still waits for.
    pub(super) fn stuck_brokers(&self) -> Option<String> {
        let mut led = std::collections::BTreeMap::new();
        for host in &self.hosts {
            let node = host.index + 1;
            if host.lost {
                continue;
            }
            let Some(process) = &host.process else {
                return Some(format!("broker {node} does not run"));
            };
            let status = process.broker.status();
            if !status.ready {
                return Some(format!("broker {node} is not ready: it waits for {}", status.waiting_for));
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
            return Some(format!("broker {} knows less of the topics than broker {}", least.1, most.1));
        }
        let leaderless = led.into_iter().find(|(_, served)| !served)?;
        Some(format!("{} has no leader that serves", invariants::group_name(leaderless.0)))
    }

    fn stuck_clients(&self, quiet_from: u64) -> Option<String> {
        if self.now < quiet_from {
            return Some("clients still begin new work".to_owned());
        }
        let (at, client) = self.clients.iter().enumerate().find(|(_, client)| !client.program.idle())?;
        let troubles: Vec<String> = client.client.troubles().iter().take(3).map(ToString::to_string).collect();
        let told =
            if troubles.is_empty() { String::new() } else { format!("; last it was told: {}", troubles.join(", ")) };
        Some(format!("client {at} waits for {}{told}", client.program.waiting_for()))
    }

    /// What the run says, after [`World::run`].
    pub fn outcome(&mut self) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let cut_short = self.was_cut_short();
        if !cut_short && !self.oracle.is_broken_inside() {
            self.audit(self.oracle.broken());
            self.judge_what_stands();
        }
        let mut findings: Vec<(Verdict, Finding)> = self.oracle.found().collect();
        if findings.iter().all(|(verdict, _)| *verdict == Verdict::Liveness) && !cut_short {
            for host in &self.hosts {
                if let Some(process) = &host.process {
                    self.work = Some(Work::Broker(host.index, Cause::Other));
                    process.broker.check();
                    self.work = None;
                }
            }
            // A consumer that did not come to the end of reading cannot say what is not there.
            let stuck = !findings.is_empty();
            let seen = self.record.check().into_iter().filter(|finding| !(stuck && finding.property == "unseen"));
            findings.splice(0..0, seen.map(|finding| (Verdict::History, finding)));
            if findings.is_empty() && self.scenario.drills {
                findings.extend(self.drills().into_iter().map(|finding| (Verdict::Invariant, finding)));
            }
            self.oracle.retain_promised(&mut findings);
        }
        let verdict = match findings.first() {
            Some((verdict, _)) => *verdict,
            None if cut_short => Verdict::Pass,
            None if self.tally.acked < ACKED_MIN || !self.tally.touched_state() => Verdict::Vacuous,
            None => Verdict::Pass,
        };
        self.result(verdict, findings.into_iter().map(|(_, finding)| finding).collect())
    }

    /// Holds what brokers showed of their partitions against what producers may leave out, and what times their topics allow.
    fn judge_what_stands(&mut self) {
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
            let before = deleted.get(names.get(&topic)?).and_then(|all| all.range(..created(topic)).next_back());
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
        self.judge_groups();
    }

    /// Every record that stands in a lasting topic was dealt with by every group, unless it may have gone before the group came there.
    fn judge_groups(&mut self) {
        let keeps = |spec: &TopicSpec| spec.deletions == 0 && spec.kept_ms == 0 && spec.kept_bytes == 0;
        let lasting = |topic: &str| self.scenario.topics.iter().any(|spec| spec.name == topic && keeps(spec));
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
            let missed = read.filter(|(poll, _)| lasting(&poll.topic)).find_map(|(poll, records)| {
                let missed = records.iter().find(|seen| seen.value.is_some_and(|value| !done.contains(&value)))?;
                Some(format!("{}/{} at offset {}", poll.topic, poll.partition, missed.offset))
            });
            skipped.extend(missed.map(|place| (group, place)));
        }
        skipped.iter().for_each(|(group, place)| self.oracle.skipped(*group, place));
    }

    /// What a broker takes more of its disk than it needs, as far as it has nothing to do there.
    fn wasted(&self, host: &Host, process: &Process) -> Option<String> {
        let (lengths, held) = (host.disk.lengths(), process.broker.inspect().space());
        let settings = &host.config.settings;
        let logs = || match process.broker.inspect().has_file_io() || host.corrupted {
            true => None,
            false => space::of_logs(&lengths, &held, settings),
        };
        if self.now.saturating_sub(host.last_journal_write) <= space::RESTED {
            return logs();
        }
        space::of_resting_journal(&lengths, &held, settings).or_else(|| space::of_words(&lengths)).or_else(logs)
    }

    /// Looks into every broker: what only the next leader or the next restart would show.
    fn audit(&mut self, stuck: bool) {
        // A damaged file was closed early, and up to feature level 1 each replica closed its own; after a change of its age, many are small.
        let alike = !self.scenario.older && self.hosts.iter().all(|host| !host.corrupted);
        let timed = self.scenario.changes.is_some() || self.scenario.table.is_some();
        let limit = crate::machine::host::segment_bytes(&self.scenario, 1);
        for host in &self.hosts {
            let Some(process) = &host.process else { continue };
            let node = NodeId(host.index + 1);
            let mut audit = process.broker.inspect().audit(|file| host.disk.content(file));
            // Where too few other brokers hold it, it cannot be made again.
            if host.corrupted && (self.scenario.trials == 0 || self.shared.has_few_replicas() || audit.scrubs) {
                audit.groups.iter_mut().for_each(|group| group.damage = None);
            }
            if !alike {
                audit.groups.iter_mut().for_each(|group| group.segments.clear());
            }
            if let Some(group) = audit.groups.iter().find(|group| !timed && has_small_segments(group, limit)) {
                self.oracle.small_segments(host.index + 1, group);
            }
            let largest = crate::machine::host::segment_bytes(&self.scenario, 0);
            if let Some((file, bytes)) = overfull(host, process, largest) {
                self.oracle.large_segment(host.index + 1, file, bytes, largest);
            }
            if audit.scrubs && self.now > process.booted_at + SCRUBBED {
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
            self.audit_rested();
        }
    }

    /// Looks at what brokers should have done by themselves, some time after the last message.
    pub(super) fn audit_rested(&mut self) {
        for host in &self.hosts {
            let Some(process) = &host.process else { continue };
            let node = NodeId(host.index + 1);
            let mut audit = process.broker.inspect().audit(|file| host.disk.content(file));
            if host.corrupted {
                audit.groups.iter_mut().for_each(|group| group.damage = None);
            }
            if self.now.saturating_sub(host.last_journal_write) > RESTED {
                self.oracle.rested(self.now, node, &audit, self.scenario.sizes.journal_files.into());
            }
            if let Some(what) = self.wasted(host, process) {
                self.oracle.wasteful(host.index + 1, &what);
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

    /// The outcome of a run that ended in a panic with these words.
    pub fn panicked(&mut self, words: &str) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let who = self.at_work();
        let finding = Finding {
            property: "no-panic".to_owned(),
            sentence: format!("{who}: {words}"),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        self.result(Verdict::Panic, vec![finding])
    }

    fn result(&self, verdict: Verdict, findings: Vec<Finding>) -> Outcome {
        let (about, around) = match findings.first() {
            Some(finding) => (self.concerned(finding), finding.around),
            None => (Vec::new(), None),
        };
        // What led to it struck before it or soon after: what clients saw was often judged long after it happened.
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

/// Whether most segments could have held the next one, too.
fn has_small_segments(group: &GroupAudit, segment_bytes: u64) -> bool {
    let pairs = group.segments.windows(2);
    let small = pairs.clone().filter(|pair| pair[0].1 + pair[1].1 <= segment_bytes).count();
    small > 3 && 5 * small > pairs.count()
}

/// A segment that held twice what it may before its last batch came, and how much that was. Twice, since one entry of
/// groups appends several batches, and compaction may compress otherwise.
fn overfull(host: &Host, process: &Process, segment_bytes: u64) -> Option<(FileId, u64)> {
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

/// The index at which a topic came to be, which its id ends with.
fn created(topic: TopicId) -> Index {
    let low = u64::from_be_bytes(std::array::from_fn(|at| topic.0[8 + at]));
    Index(low & (u64::MAX >> 2))
}
