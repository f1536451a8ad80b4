//! Checks a broker's use of bulk files: segments refer to the right bytes, needed bytes are neither overwritten nor
//! freed, the other bytes are freed in time, and no such file exists before the feature level allows it.

pub(super) mod checkpoints;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_broker::broker::{Inspection, Settings};
use tidelog_broker::disk::{DiskCommand, FileRange};
use tidelog_broker::formation::Written;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{FileId, FileKind, NodeId};
use tidelog_protocol::level::FeatureLevel;

use super::hooks::{Context, Oracle};
use crate::machine::disk::{SECTOR, overlaps};
use crate::machine::host::Host;
use crate::scenario::{SECOND, Scenario};

/// The time between two measurements of a broker's unused space, in microseconds.
const MEASURE_INTERVAL: u64 = SECOND;
/// How long a released bulk file may hold too much unused space, in ticks and at least in microseconds.
const RECLAIM_TICKS: u64 = 100;
const RECLAIM_TIMEOUT_MIN: u64 = 3 * SECOND;
/// A file that needs about this many holes may wait for two intervals of retention checks more, after it last lost a
/// batch.
const POSTPONED_HOLES_MIN: usize = 15;

/// The oracle's observations of one incarnation of a broker.
#[derive(Default)]
struct Incarnation {
    /// The bulk files that it allocated, each with the end of its last write.
    written: BTreeMap<FileId, u64>,
    /// The segments with extent maps in its checkpoints, until it removes their files.
    segments: BTreeMap<FileId, CheckpointedSegment>,
    measured_at: u64,
    /// The most index files that it has had. It may pause for a tick per extent map that it read from them.
    indexes_max: u64,
    /// The released bulk files that had too much unused space at the last measurement.
    wasteful: BTreeMap<FileId, Waste>,
}

struct Waste {
    /// The time from which the broker's delay in freeing the space is counted.
    since: u64,
    /// The file's live bytes.
    live: u64,
    /// Whether the file needs so many holes that the broker may postpone them.
    may_wait: bool,
}

struct CheckpointedSegment {
    len: u64,
    is_sealed: bool,
    ranges: Vec<FileRange>,
}

/// Reports a violation. `action` completes the sentence "Broker 1 ...".
fn report(cx: &mut Context<'_>, host: &Host, rule: &'static str, file: FileId, expected: &str, action: &str) {
    let details = Details::new(expected, format!("it {action}"))
        .about([Subject::File(file)])
        .fact(Fact::broker(host.booted_at, cx.node, "starts"))
        .fact(cx.fact(action));
    cx.findings.invariant(rule, cx.node, format!("Broker {} {action}.", cx.node), details);
}

/// Returns the feature level in a broker's formation files.
fn stored_level(host: &Host) -> FeatureLevel {
    let files = host.disk.files().filter(|file| file.kind() == FileKind::Formation);
    let records = files.filter_map(|file| Written::decode(&host.disk.content(file)?, FeatureLevel::NEWEST).ok());
    records.map(|record| record.level).max().unwrap_or(FeatureLevel::FIRST)
}

impl Incarnation {
    fn on_allocate(&mut self, cx: &mut Context<'_>, host: &Host, file: FileId) {
        self.written.entry(file).or_default();
        let level = stored_level(host);
        if level < FeatureLevel::BULK_FILES {
            let action = format!("creates {file} while its data directory is at feature level {level}");
            report(cx, host, "bulk-file-early", file, "no bulk file that an older release would ignore", &action);
        }
    }

    fn on_write(&mut self, cx: &mut Context<'_>, host: &Host, range: FileRange) {
        let FileRange { file, at, len, .. } = range;
        cx.findings.situations.insert("bulk_file_written");
        if self.written.insert(file, at + len) != Some(at) {
            let action = format!("writes at byte {at} of {file}, which is not the end of a new bulk file");
            report(cx, host, "bulk-file-overwritten", file, "each byte of a bulk file is written once", &action);
        }
    }

    fn on_checkpoint(&mut self, cx: &mut Context<'_>, host: &Host, broker: Inspection<'_>, blob: &[u8]) {
        for (file, segment) in checkpoints::mapped_segments(blob) {
            let (len, is_sealed) = (segment.len, segment.is_sealed());
            let is_verified = self.segments.get(&file).is_some_and(|it| (it.len, it.is_sealed) == (len, is_sealed));
            // Retention may have removed the segment since the checkpoint began.
            if is_verified || !broker.needs(file) {
                continue;
            }
            if let Some(ranges) = segment.verify(&host.disk) {
                cx.findings.situations.insert(if is_sealed { "sealed_map_verified" } else { "active_map_verified" });
                self.segments.insert(file, CheckpointedSegment { len, is_sealed, ranges });
            } else if !host.is_corrupt() {
                let action = format!("checkpoints an extent map of {file} that does not yield the applied batches");
                report(cx, host, "wrong-extent-map", file, "the bytes of the applied batches", &action);
            }
        }
    }

    /// Names something that needs one of these ranges of a bulk file. The disk itself checks the reads in flight.
    fn user_of(&self, host: &Host, broker: Inspection<'_>, file: FileId, freed: &[Range<u64>]) -> Option<String> {
        if broker.journal_uses(file) {
            return Some("the journal".to_owned());
        }
        if broker.keeps_unreferenced_files() && !self.written.contains_key(&file) {
            return Some("a replica that lost its checkpoint".to_owned());
        }
        let is_freed = |range: &FileRange| overlaps(range, file, freed);
        // A checkpoint, a pin or a read that keeps a segment's file also needs its extents.
        let mut segments = self.segments.iter();
        if let Some((segment, _)) = segments.find(|(id, it)| it.ranges.iter().any(is_freed) && broker.needs(**id)) {
            return Some(segment.to_string());
        }
        let references = broker.bulk_references(|file| host.disk.content(file));
        references.iter().find(|(.., range)| is_freed(range)).map(|(group, ..)| format!("Raft group {group}"))
    }

    fn on_free(&mut self, cx: &mut Context<'_>, host: &Host, file: FileId, freed: &[Range<u64>]) {
        let Some(process) = &host.process else { return };
        self.wasteful.remove(&file);
        if cx.now < host.full_until && self.written.get(&file) != Some(&0) {
            cx.findings.situations.insert("full_disk_reclaimed");
        }
        if let Some(user) = self.user_of(host, process.broker.inspect(), file, freed) {
            let action = format!("frees bytes of {file} that {user} still needs");
            report(cx, host, "live-range-freed", file, "only unused bytes are freed", &action);
        }
    }
}

/// Returns the released bulk files that take more than 4/3 of the sectors with live bytes, each with both sizes
/// and the number of gaps between those sectors.
fn wasteful_files(host: &Host, broker: Inspection<'_>) -> Vec<(FileId, u64, u64, usize)> {
    let sector = SECTOR as u64;
    let mut live: BTreeMap<FileId, BTreeSet<u64>> = BTreeMap::new();
    for (.., FileRange { file, at, len, .. }) in broker.bulk_references(|file| host.disk.content(file)) {
        // The header stays as long as the file, and so does a partial last sector, because a hole has whole ones.
        let lasting = || {
            let end = host.disk.content(file).map_or(0, |content| content.len() as u64);
            BTreeSet::from([0, if end.is_multiple_of(sector) { 0 } else { end / sector }])
        };
        live.entry(file).or_insert_with(lasting).extend(at / sector..(at + len).div_ceil(sector));
    }
    let live_bytes = |file| live.get(&file).map_or(0, |sectors| sectors.len() as u64 * sector);
    let gaps =
        |file| live.get(&file).map_or(0, |sectors| sectors.iter().filter(|at| !sectors.contains(&(*at + 1))).count());
    let released = broker.released_bulk_files().into_iter();
    let sizes = released.map(|file| (file, host.disk.allocated(file), live_bytes(file), gaps(file)));
    sizes.filter(|(_, allocated, live, _)| 3 * allocated > 4 * live).collect()
}

pub(super) struct BulkFilesOracle {
    is_enabled: bool,
    /// In microseconds.
    tick: u64,
    brokers: BTreeMap<NodeId, Incarnation>,
}

impl Oracle for BulkFilesOracle {
    fn rules() -> &'static str {
        "bulk-file-early bulk-file-overwritten wrong-extent-map live-range-freed dead-range-kept"
    }

    fn new(scenario: &Scenario) -> Self {
        Self {
            is_enabled: scenario.variations.bulk_files.is_some(),
            tick: scenario.sizes.tick,
            brokers: BTreeMap::new(),
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.brokers.remove(&cx.node);
    }

    fn on_disk_command(&mut self, cx: &mut Context<'_>, host: &Host, command: &DiskCommand) {
        let Some(process) = host.process.as_ref().filter(|_| self.is_enabled) else { return };
        let observed = self.brokers.entry(cx.node).or_default();
        match command {
            DiskCommand::Allocate { file, .. } if file.is_bulk() => observed.on_allocate(cx, host, *file),
            DiskCommand::Write { file, at, bytes, .. } if file.is_bulk() => {
                let len = bytes.iter().map(|slice| slice.len() as u64).sum();
                observed.on_write(cx, host, FileRange::new(*file, *at, len));
            }
            DiskCommand::Write { file, bytes, .. } if checkpoints::is_state_blob(*file) => {
                observed.on_checkpoint(cx, host, process.broker.inspect(), &bytes.concat());
            }
            DiskCommand::Discard { file, ranges } => observed.on_free(cx, host, *file, ranges),
            DiskCommand::Remove { file } if file.is_bulk() => {
                observed.on_free(cx, host, *file, std::slice::from_ref(&(0..u64::MAX)));
            }
            DiskCommand::Remove { file } => drop(observed.segments.remove(file)),
            DiskCommand::ReadRanges { ranges, .. } if ranges.iter().any(|range| range.file.is_bulk()) => {
                cx.findings.situations.insert("bulk_file_read");
            }
            _ => {}
        }
    }

    /// A full disk is no excuse, because freeing space must not need any.
    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        let Some(process) = host.process.as_ref().filter(|_| self.is_enabled) else { return };
        let (observed, broker) = (self.brokers.entry(cx.node).or_default(), process.broker.inspect());
        if cx.now < observed.measured_at + MEASURE_INTERVAL {
            return;
        }
        let indexes = host.disk.files().filter(|file| file.kind() == FileKind::SegmentIndex).count() as u64;
        observed.indexes_max = observed.indexes_max.max(indexes);
        let timeout = RECLAIM_TIMEOUT_MIN.max((RECLAIM_TICKS + observed.indexes_max) * self.tick);
        let was_slow = host.slow_until().max(host.paused_until) > std::mem::replace(&mut observed.measured_at, cx.now);
        let before = std::mem::take(&mut observed.wasteful);
        if was_slow || host.started_at.is_none() || host.is_corrupt() || broker.is_damaged() {
            return;
        }
        for (file, allocated, live, gaps) in wasteful_files(host, broker) {
            let may_wait = gaps >= POSTPONED_HOLES_MIN;
            // A loss of batches renews a postponement. If it leaves few holes, they are due only from then on, so the
            // time for which the file was allowed to wait does not count.
            let continued = before.get(&file).filter(|waste| waste.live == live || !(waste.may_wait || may_wait));
            let since = continued.map_or(cx.now, |waste| waste.since);
            observed.wasteful.insert(file, Waste { since, live, may_wait });
            if cx.now - since >= timeout + u64::from(may_wait) * 2 * Settings::simulation().retention_look_every.0 {
                let millis = (cx.now - since) / 1_000;
                let action = format!("has kept {allocated} bytes of {file} for {millis} ms, but needs only {live}");
                return report(cx, host, "dead-range-kept", file, "at most 4/3 of the needed bytes", &action);
            }
        }
    }
}
