//! The committed batches of all partitions, and their copies on the disks.
//!
//! A copy is found by its content, wherever a broker has put it: in a journal file, a bulk file or a segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use tidelog_broker::broker::Inspection;
use tidelog_broker::disk::FileRange;
use tidelog_broker::event::{BatchOutcome, Event};
use tidelog_protocol::id::{FileId, FileKind, Index, Offset, RaftGroupId};

use crate::machine::disk::Disk;
use crate::machine::host::Host;

/// The position and the value of a batch's magic byte. Brokers change only the bytes before it.
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;

/// The bytes after the magic byte, which begin with the batch's checksum.
pub(crate) type Fingerprint = [u8; 16];

pub(crate) fn fingerprint(batch: &[u8]) -> Option<Fingerprint> {
    batch.get(MAGIC_AT + 1..)?.first_chunk().copied()
}

#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) group: RaftGroupId,
    pub(crate) index: Index,
    pub(crate) offsets: Range<Offset>,
    /// When the first replica applied it, in microseconds.
    pub(crate) committed_at: u64,
    bytes: Bytes,
    /// The broker index and the range of the copy that was last found. It may be gone since.
    last_found: Option<(u32, FileRange)>,
}

impl Batch {
    fn is_start_of(&self, bytes: &[u8]) -> bool {
        bytes.get(MAGIC_AT..self.bytes.len()) == Some(&self.bytes[MAGIC_AT..])
    }
}

#[derive(Debug, Default)]
struct Partition {
    /// The last entry that any replica has applied.
    applied: Index,
    /// The disks may drop the records below this offset. They are deleted, tiered, or subject to compaction.
    released_below: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct Batches {
    batches: BTreeMap<Fingerprint, Batch>,
    longest: u64,
    partitions: BTreeMap<RaftGroupId, Partition>,
    /// The Raft groups that were deleted, or whose records the operator has given up.
    abandoned: BTreeSet<RaftGroupId>,
    /// The copies that faults have damaged, each with its broker index and the kind of its file.
    damaged: BTreeSet<(Fingerprint, u32, FileKind)>,
}

impl Batches {
    pub(crate) fn on_event(&mut self, now: u64, host: &Host, event: &Event) {
        let Some(process) = &host.process else { return };
        let broker = process.broker.inspect();
        match *event {
            Event::Applied { group: RaftGroupId::CONTROLLER, .. } => {
                self.abandoned.extend(broker.tombstones().flat_map(|(_, tombstone)| &tombstone.groups));
            }
            Event::Applied { group, index, log_start, .. } => {
                let partition = self.partitions.entry(group).or_default();
                partition.applied = partition.applied.max(index);
                partition.released_below = partition.released_below.max(log_start).max(released_below(broker, group));
            }
            Event::Judged { group, index, judged } => {
                if let BatchOutcome::Appended(base) = judged.fate
                    && self.partitions.get(&group).is_none_or(|partition| partition.applied < index)
                    && let Some(bytes) = broker.applied_batch(group, base, |file| host.disk.content(file))
                    && let Some(fingerprint) = fingerprint(&bytes)
                {
                    self.longest = self.longest.max(bytes.len() as u64);
                    let offsets = base..Offset(base.0 + i64::from(judged.count));
                    let batch = Batch { group, index, offsets, committed_at: now, bytes, last_found: None };
                    self.batches.insert(fingerprint, batch);
                }
            }
            _ => {}
        }
    }

    pub(crate) fn get(&self, fingerprint: &Fingerprint) -> &Batch {
        &self.batches[fingerprint]
    }

    /// Records that the operator has confirmed the loss of a partition's records.
    pub(crate) fn abandon(&mut self, group: RaftGroupId) {
        self.abandoned.insert(group);
    }

    /// Whether some disk must hold a batch, as far as all applied entries and the state of `broker` tell.
    pub(crate) fn is_retained(&self, batch: &Batch, broker: Inspection<'_>) -> bool {
        let released = self.partitions.get(&batch.group).map_or(Offset(0), |partition| partition.released_below);
        !self.abandoned.contains(&batch.group) && batch.offsets.end > released.max(released_below(broker, batch.group))
    }

    /// Returns the intact copies that start within a range of a file.
    pub(crate) fn starting_in(&self, disk: &Disk, file: FileId, range: Range<u64>) -> Vec<(Fingerprint, FileRange)> {
        let content = disk.all_bytes(file);
        let start = (range.start as usize).min(content.len());
        let starts = (range.end as usize).saturating_sub(start);
        let mut copies = Vec::new();
        for (nth, byte) in content[start..].iter().skip(MAGIC_AT).take(starts).enumerate() {
            if *byte != MAGIC {
                continue;
            }
            let rest = &content[start + nth..];
            if let Some((fingerprint, batch)) = fingerprint(rest).and_then(|it| self.batches.get_key_value(&it))
                && batch.is_start_of(rest)
            {
                copies.push((*fingerprint, FileRange::new(file, (start + nth) as u64, batch.bytes.len() as u64)));
            }
        }
        copies
    }

    /// Returns the intact copies that share a byte with a range of a file.
    pub(crate) fn overlapping(&self, disk: &Disk, file: FileId, range: Range<u64>) -> Vec<(Fingerprint, FileRange)> {
        let mut copies = self.starting_in(disk, file, range.start.saturating_sub(self.longest)..range.end);
        copies.retain(|(_, copy)| copy.at + copy.len > range.start);
        copies
    }

    /// Whether any disk has an intact and durable copy of a batch, other than the `doomed` ones of one broker.
    pub(crate) fn has_copy(
        &mut self,
        fingerprint: &Fingerprint,
        hosts: &[Host],
        broker_index: u32,
        doomed: &dyn Fn(FileRange) -> bool,
    ) -> bool {
        let remains = |batch: &Batch, (index, copy): (u32, FileRange)| {
            let disk = &hosts[index as usize].disk;
            (index != broker_index || !doomed(copy))
                && disk.bytes(copy).is_some_and(|bytes| batch.is_start_of(bytes))
                && disk.keeps(copy)
        };
        let batch = self.get(fingerprint);
        if batch.last_found.is_some_and(|place| remains(batch, place)) {
            return true;
        }
        // The broker's own newest segments are the most likely to have it, and to keep it for long.
        let (before, from_own) = hosts.split_at(broker_index as usize);
        for host in from_own.iter().chain(before) {
            let files = host.disk.files().filter(|file| matches!(file.kind(), FileKind::Journal | FileKind::Segment));
            for file in files.collect::<Vec<_>>().into_iter().rev() {
                let mut is_found = false;
                for (found, copy) in self.starting_in(&host.disk, file, 0..u64::MAX) {
                    let Some(batch) = self.batches.get_mut(&found) else { continue };
                    is_found |= found == *fingerprint && remains(batch, (host.index, copy));
                    batch.last_found = Some((host.index, copy));
                }
                if is_found {
                    return true;
                }
            }
        }
        false
    }

    /// Records the copies in a range that a fault is about to damage.
    pub(crate) fn on_damage(&mut self, host: &Host, file: FileId, range: Range<u64>) {
        for (fingerprint, _) in self.overlapping(&host.disk, file, range) {
            self.damaged.insert((fingerprint, host.index, file.kind()));
        }
    }

    /// Whether a fault has damaged a broker's copy of a batch in a file of this kind.
    pub(crate) fn was_damaged(&self, fingerprint: &Fingerprint, broker_index: u32, kind: FileKind) -> bool {
        self.damaged.contains(&(*fingerprint, broker_index, kind))
    }
}

fn released_below(broker: Inspection<'_>, group: RaftGroupId) -> Offset {
    broker.tiers(group).map_or(Offset(0), |tiers| tiers.log_start.max(tiers.local_start).max(tiers.compacted_to))
}
