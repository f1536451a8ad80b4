//! Checks that a running broker erases removed records from its journal and bulk files within `file.delete.delay.ms`.
//!
//! The oracle searches the files for the headers of the batches that the broker has applied. A batch that no segment
//! holds any more is removed, whatever the cause. `file-orphaned` covers the segment files.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Broker;
use tidelog_broker::disk::FileRange;
use tidelog_broker::event::{BatchOutcome, Event};
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{FileId, FileKind, Index, NodeId, RaftGroupId};

use super::hooks::{Context, Emitted, Oracle};
use crate::machine::disk::Disk;
use crate::machine::host::Host;
use crate::scenario::Scenario;

/// The position and the value of a batch's magic byte.
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;
/// The number of searches during one delay.
const SEARCHES: u64 = 4;

/// The bytes after the magic byte, which begin with the batch's checksum.
type Fingerprint = [u8; 16];

/// A batch at a position of a file.
type Found = (FileId, usize, Fingerprint);

#[derive(Default)]
struct Observed {
    /// The last entry with which the broker applied each batch, in any incarnation.
    applied: BTreeMap<Fingerprint, (RaftGroupId, Index)>,
    /// Since when each copy of a removed batch has been in its place.
    remains: BTreeMap<Found, u64>,
    searched_at: u64,
}

fn fingerprint(batch: &[u8]) -> Option<Fingerprint> {
    batch.get(MAGIC_AT + 1..)?.first_chunk().copied()
}

impl Observed {
    /// Returns the applied batches in the files of one kind.
    fn search(&self, disk: &Disk, kind: FileKind) -> Vec<Found> {
        let mut found = Vec::new();
        for file in disk.files().filter(|file| file.kind() == kind) {
            let content = disk.content(file).unwrap_or_default();
            let magics = content.iter().skip(MAGIC_AT).enumerate().filter(|(_, byte)| **byte == MAGIC);
            let batches = magics.filter_map(|(at, _)| Some((file, at, fingerprint(&content[at..])?)));
            found.extend(batches.filter(|(.., batch)| self.applied.contains_key(batch)));
        }
        found
    }

    /// Returns the copies of removed batches.
    fn find_remains(&self, disk: &Disk, broker: &Broker) -> Vec<Found> {
        let references = broker.inspect().bulk_references(disk.cached_content());
        let in_bulk_file = |range: FileRange| fingerprint(disk.bytes(range)?);
        let mut stored: BTreeSet<_> = references.into_iter().filter_map(|(.., range)| in_bulk_file(range)).collect();
        stored.extend(self.search(disk, FileKind::Segment).into_iter().map(|(.., batch)| batch));
        // After a restart, a replica has yet to apply some batches again.
        let mut applied: BTreeMap<_, _> = broker.inspect().stored_replicas().map(|group| (group, Index(0))).collect();
        applied.extend(broker.status().groups.into_iter().map(|status| (status.group, status.applied)));
        let mut found = self.search(disk, FileKind::Journal);
        found.retain(|(.., batch)| {
            let (group, index) = self.applied[batch];
            !stored.contains(batch) && applied.get(&group).is_none_or(|applied| index <= *applied)
        });
        found
    }
}

/// Returns whether a pause, or a slow, damaged or full disk has kept a broker from erasing at any time from `since` on.
fn is_disturbed(host: &Host, broker: &Broker, since: u64, now: u64) -> bool {
    let next_file_bytes = 2 * host.config.settings.journal_file_bytes_first;
    let is_cramped = host.volume.as_ref().is_some_and(|volume| volume.free(&host.disk, now) < next_file_bytes);
    let was_full = host.full_until > since || host.refused_at >= Some(since);
    is_cramped || was_full || !host.is_healthy_since(since) || broker.inspect().is_damaged()
}

pub(super) struct ErasureOracle {
    /// In microseconds. `None` for the default, which no such run outlasts.
    delay: Option<u64>,
    brokers: BTreeMap<NodeId, Observed>,
}

impl Oracle for ErasureOracle {
    fn rules() -> &'static str {
        "removed-record-kept"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { delay: scenario.variations.file_delete_delay().map(|delay| delay.0), brokers: BTreeMap::new() }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if self.delay.is_some()
            && let Event::Judged { group, index, judged } = emitted.event
            && let BatchOutcome::Appended(base) = judged.fate
            && let Some(batch) = emitted.broker.inspect().applied_batch(*group, base, |file| emitted.disk.content(file))
        {
            let applied = &mut self.brokers.entry(cx.node).or_default().applied;
            applied.extend(fingerprint(&batch).map(|batch| (batch, (*group, *index))));
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        let Some((delay, process)) = self.delay.zip(host.process.as_ref()) else { return };
        let observed = self.brokers.entry(cx.node).or_default();
        if cx.now < observed.searched_at + delay / SEARCHES {
            return;
        }
        let since = std::mem::replace(&mut observed.searched_at, cx.now);
        let before = std::mem::take(&mut observed.remains);
        if host.started_at.is_none() || is_disturbed(host, &process.broker, since, cx.now) {
            return;
        }
        let remains = observed.find_remains(&host.disk, &process.broker);
        observed.remains =
            remains.into_iter().map(|copy| (copy, before.get(&copy).copied().unwrap_or(cx.now))).collect();
        if before.keys().any(|copy| !observed.remains.contains_key(copy)) {
            cx.findings.situations.insert("removed_record_erased");
        }
        let Some((&(file, at, batch), &since)) = observed.remains.iter().find(|(_, since)| cx.now - **since > delay)
        else {
            return;
        };
        let (group, index) = observed.applied[&batch];
        let action = format!("has kept a removed batch at byte {at} of {file} for {} ms", (cx.now - since) / 1_000);
        let details = Details::new(format!("no copy after {} ms", delay / 1_000), format!("it {action}"))
            .about([Subject::File(file), Subject::RaftGroup(group), Subject::Entry(index)])
            .fact(Fact::broker(since, cx.node, format!("has removed entry {index} of Raft group {group} from its log")))
            .fact(cx.fact(&action));
        cx.findings.invariant("removed-record-kept", cx.node, format!("Broker {} {action}.", cx.node), details);
    }
}
