//! What holds of a log once it has been asked for its commands: all that it remembers twice agrees, and whatever is to be done is under way
//! or waits for something that is.

use std::collections::{BTreeMap, BTreeSet};

use super::checkpoint::{Checkpoint, Store};
use super::op::Op;
use super::segment::{Index, Segment};
use super::{Condition, Log};
use crate::id::{FileId, Offset};

impl Log {
    /// Panics with what does not hold. `pinned` names each file as often as somebody keeps it; `out` commands are at the disk.
    pub(crate) fn check_settled(&self, pinned: &[FileId], out: usize, leads: bool) {
        let mut pins = BTreeMap::new();
        pinned.iter().for_each(|file| *pins.entry(*file).or_default() += 1);
        assert_eq!(self.pins, pins, "files are pinned for those who copy them");
        assert_eq!(self.ops.len(), out, "commands that are out are at the disk");
        assert_eq!(self.has_readers, leads, "clients read from leaders");
        assert!(self.stale.iter().all(|tag| self.ops.contains_key(tag)), "stale commands are out");
        assert!(self.wanted_copies.is_empty(), "pieces that are wanted are being read");
        self.check_writes();
        self.check_segments();
        self.check_active_index();
        self.check_checkpoint();
        self.check_files();
        self.check_indexing();
        self.check_reads();
        self.check_compaction();
        self.tail.check(self.next_offset);
        let epochs = self.epochs.entries();
        assert!(epochs.get(1).is_none_or(|second| second.1 >= self.log_start), "epochs that are over are forgotten");
    }

    /// Panics unless so many commands of a kind are out, those of a log that was replaced aside.
    pub(super) fn check_out(&self, expected: impl Into<usize>, what: &str, is: impl Fn(&Op) -> bool) {
        let out = self.ops.iter().filter(|(tag, op)| is(op) && !self.stale.contains(tag));
        assert_eq!(out.count(), expected.into(), "it is known whether {what} is out");
    }

    fn check_writes(&self) {
        self.check_out(self.writing, "a write", |op| matches!(op, Op::WriteSegment { .. }));
        self.check_out(self.allocating.is_some(), "an allocation", |op| matches!(op, Op::AllocateSegment { .. }));
        self.check_out(self.trimming.is_some(), "a truncation", |op| matches!(op, Op::Trim));
        let (resizes, full) = (self.allocating.or(self.trimming).is_some(), self.condition == Condition::Full);
        let due = self.flush_to > self.written || self.unwritten_bytes >= self.settings.write_threshold.max(1);
        assert!(due || !self.writing, "little is not written unless that is asked for");
        assert!(!due || self.writing || resizes || full, "what is due is being written, or waits for room");
        assert!(self.flush_to <= self.next_offset, "only what is there is flushed");
        assert!(self.loose.is_empty() || resizes || self.unwritten_bytes > 0, "room is given back at once");
        assert_eq!(self.is_full(), full, "a full disk is told");
    }

    fn check_segments(&self) {
        for segment in &self.segments {
            assert_eq!(segment.written == segment.len, segment.next <= self.written, "segments are written in order");
            assert!(segment.file.is_some() || segment.allocated == 0, "room is in a file");
            assert!(segment.sealed || !segment.sparse, "the active segment is not compacted");
            assert!(segment.appended.is_none_or(|at| at.first <= at.last), "the time of a group does not go back");
            if segment.sealed && segment.allocated > segment.len && self.damaged.is_empty() {
                assert!(self.loose.contains(&segment.base), "a sealed segment gives its room back");
            }
        }
        if self.segments.front().is_some_and(|first| first.sealed && first.next <= self.log_start) {
            let holds = |op: &Op| !matches!(op, Op::Read { .. } | Op::Copy { .. } | Op::Scrub { .. } | Op::Remove);
            assert!(self.ops.values().any(holds), "a segment that is over stays only for a command");
        }
        let served = self.segments.iter().skip_while(|segment| segment.next <= self.log_start);
        assert!(served.clone().map(|it| it.next).eq(self.extents().map(|it| it.end)), "what is served is told");
        assert_eq!(served.map(|segment| segment.len).sum::<u64>(), self.total_bytes(), "what is served is counted");
    }

    /// The last batches in memory have index entries where an interval ends, and nowhere else.
    fn check_active_index(&self) {
        let Some(active @ Segment { index: Index::Memory(entries), .. }) = self.segments.back() else { return };
        let mut position = active.len;
        for batch in self.tail.from(active.base).rev().take(8) {
            position -= batch.len();
            let (before, rest) = entries.split_at(entries.partition_point(|entry| entry.position < position));
            let far = before.last().is_none_or(|last| position - last.position >= self.settings.index_interval_bytes);
            assert_eq!(
                rest.first().is_some_and(|it| it.position == position),
                far,
                "index entries keep their distance"
            );
        }
    }

    fn check_checkpoint(&self) {
        let step = if let Checkpoint::Storing { step, .. } = &self.checkpoint { Some(step) } else { None };
        self.check_out(matches!(self.checkpoint, Checkpoint::Syncing(_)), "a sync", |op| matches!(op, Op::Sync { .. }));
        let stores = matches!(step, Some(Store::Allocating | Store::Writing));
        self.check_out(stores, "a state", |op| matches!(op, Op::AllocateState | Op::WriteState));
        assert!(step.is_none() || stores || self.condition == Condition::Full, "a state waits only for room");
        if let Checkpoint::Gathering(_) = self.checkpoint {
            assert!(self.flush_to > self.written || self.index_job.is_some(), "a checkpoint waits only for writes");
        }
        let marked = self.marked.as_ref().map_or(Offset(0), |marked| marked.manifest.next_offset);
        assert_eq!(self.unsynced_bytes() == 0, marked == self.next_offset, "what no checkpoint covers is counted");
    }

    fn check_files(&self) {
        let files: BTreeSet<FileId> = self.files().collect();
        assert_eq!(files.len(), self.files().count(), "a file has one purpose");
        let named: BTreeSet<FileId> = self.marked.iter().flat_map(|marked| marked.files()).collect();
        assert!(named.is_subset(&files), "what a mark names stays");
        assert!(self.retired.is_empty() || !self.stale.is_empty(), "replaced files stay only for commands");
        for file in &self.removable {
            assert!(!named.contains(file), "what a mark names is not removed");
            assert!(self.pins.contains_key(file) || self.reads.is_reading(*file), "what nobody needs is removed");
        }
        assert!(self.pins.keys().all(|file| files.contains(file)), "what is pinned stays");
        if matches!(self.checkpoint, Checkpoint::Idle) && !self.replaced {
            assert!(self.doomed.iter().all(|file| named.contains(file)), "what is over stays only for a mark");
            assert_eq!(self.compacted, self.marked_compacted(), "a checkpoint follows compaction");
        }
        let marked = self.marked.as_ref().map_or(Offset(0), |marked| marked.manifest.next_offset);
        for segment in &self.segments {
            let whole = segment.next <= marked && segment.file.is_some_and(|file| named.contains(&file));
            assert!(!whole || segment.synced == segment.len, "what a mark names is synced");
            assert!(segment.companions().all(|it| it.synced || !named.contains(&it.file)), "named indexes are synced");
        }
    }

    /// Whether no tick has anything to do for its files, a new checkpoint aside.
    pub(crate) fn check_is_idle(&self) -> bool {
        let first = self.segments.front().map_or(self.next_offset, |first| first.base);
        let over = self.marked.iter().flat_map(|marked| marked.segments.first()).any(|(end, _)| *end <= first);
        let works = !self.ops.is_empty() || self.compaction.is_some() || self.written < self.next_offset;
        let waits = self.condition != Condition::Usable || !self.removable.is_empty() || !self.damaged.is_empty();
        !(over || works || waits)
    }

    /// After a tick: however little was appended, it is on its way.
    pub(crate) fn check_flushed(&self) {
        assert_eq!(self.flush_to.max(self.written), self.next_offset, "a tick flushes");
    }
}
