//! Installs a snapshot: files that were copied from another replica replace all files of a log, once a mark that names them is
//! durable.
//!
//! The old files are removed when no command for them is outstanding any more; files that are part of both logs stay.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::checkpoint::{Checkpoint, Marked};
use super::op::Op;
use super::receive::Received;
use super::tail::Tail;
use super::{Condition, Done, Log};
use crate::disk::{DiskError, DiskResult};
use crate::mutants::Mutant;

impl Log {
    /// Replaces the log by the files that were received. The mark with their manifest is durable, and no read of this log is
    /// awaited any more. Gives what the owner of the original put into its checkpoint.
    pub fn install(&mut self, received: Received) -> Bytes {
        assert!(self.is_usable(), "a log that is not restored is not replaced");
        let Received { manifest, state, pinned } = received;
        self.abandon_compaction();
        let before: BTreeSet<_> = self.files().collect();
        self.unpin(&pinned);
        let marked = Marked::new(manifest, &state);
        self.version = state.version;
        self.log_start = state.log_start;
        self.next_offset = state.next_offset;
        self.epochs = state.epochs;
        self.compacted = state.compacted;
        self.replaced = false;
        self.segments = state.segments;
        self.tail = Tail::default();
        self.written = self.next_offset;
        self.unwritten_bytes = 0;
        self.flush_to = self.next_offset;
        self.appended_bytes = 0;
        self.marked_bytes = 0;
        self.writing = false;
        self.allocating = None;
        self.unindexed = VecDeque::new();
        self.index_job = None;
        self.loose = self.segments.iter().map(|segment| segment.base).collect();
        self.trimming = None;
        self.checkpoint = Checkpoint::Idle;
        self.marked = Some(marked);
        self.doomed.clear();
        self.removable.clear();
        self.retired.clear();
        self.stale.extend(self.ops.keys().copied());
        self.reads.forget();
        self.scrub_anew();
        let after: BTreeSet<_> = self.files().collect();
        let remembers = self.mutants.planted(Mutant::HealedStaysDamaged);
        self.damaged.retain(|file, _| after.contains(file) || remembers);
        self.retired = before.difference(&after).copied().collect();
        self.retire();
        state.extra
    }

    /// What was received is not used: the files of this log that it names are this log's alone again.
    pub fn give_back(&mut self, received: &Received) {
        self.unpin(&received.pinned);
    }

    /// A command that was out when the log was replaced has ended.
    pub(super) fn stale_done(&mut self, op: Op, result: DiskResult) -> Vec<Done> {
        if let (Op::AllocateSegment { base, file, len }, Ok(_)) = (&op, &result)
            && let Some(at) = self.position_of(*base)
            && let Some(segment) = self
                .segments
                .get_mut(at)
                .filter(|segment| segment.base == *base && segment.file == Some(*file) && segment.sealed)
        {
            // It is one of those that stayed, not a copy in another file.
            segment.allocated = segment.allocated.max(*len);
            self.loose.push_back(*base);
        }
        let done = match op {
            Op::Read { file, .. } | Op::Scrub { file, .. } => {
                self.reads.release(file);
                Vec::new()
            }
            Op::CompactionRead { .. } | Op::CompactionRoom { .. } | Op::CompactionWrite => {
                match self.compaction_done(&op, result) {
                    Ok(()) => Vec::new(),
                    Err(error) => vec![self.failed(error)],
                }
            }
            Op::Copy { copy, file, range } => vec![self.copy_done(copy, file, range, result)],
            Op::ReadState | Op::Remove => Vec::new(),
            // The file stayed, and was over before it was shortened.
            Op::Trim if matches!(result, Err(DiskError::Missing)) => Vec::new(),
            Op::AllocateSegment { .. }
            | Op::AllocateIndex
            | Op::AllocateState
            | Op::Trim
            | Op::WriteSegment { .. }
            | Op::WriteIndex
            | Op::Sync { .. }
            | Op::WriteState => match result {
                Ok(_) | Err(DiskError::Full) => Vec::new(),
                Err(error @ (DiskError::Missing | DiskError::Io(_))) => {
                    self.condition = Condition::Failed;
                    vec![Done::Failed(error)]
                }
            },
        };
        self.retire();
        done
    }

    fn retire(&mut self) {
        if self.stale.is_empty() {
            self.removable.append(&mut self.retired);
        }
    }
}
