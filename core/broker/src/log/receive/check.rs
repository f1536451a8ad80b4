//! Invariant checks for a snapshot transfer. Every byte is written, queued for writing, requested, or not yet
//! requested.

use super::{Op, Received, SnapshotReceiver, Stage};
use crate::id::FileId;
use crate::limits::COPY_PULLS_MAX;

impl SnapshotReceiver {
    /// Asserts the receiver's invariants, and adds the local files that it pins to `pinned`.
    pub(crate) fn check(&self, pinned: &mut Vec<FileId>) {
        pinned.extend(&self.pinned);
        if let Some((_, Op::Stale { reads })) = &self.op {
            pinned.extend(reads);
        }
        assert!(self.op.is_some() || self.discards.is_empty(), "discarded files are being removed");
        assert!(self.op.as_ref().is_none_or(|(tag, _)| *tag < self.next_tag), "a tag is used once");
        assert!(self.requested.len() <= COPY_PULLS_MAX, "the number of pending chunk requests is bounded");
        assert!(self.requested.iter().all(|requested| requested.sent), "all chunk requests have been sent");
        let unrequested = match self.stage {
            Stage::Failed(_) => {
                let left = self.items.len() + self.salvage.len() + self.requested.len() + self.chunks.len();
                assert_eq!(left + self.pinned.len(), 0, "a failed transfer holds no files or chunks");
                return;
            }
            Stage::Blob => {
                assert!(
                    self.state.is_none() && self.items.is_empty() && self.chunks.is_empty(),
                    "the state blob is fetched first"
                );
                self.manifest.state_len - self.blob_requested_to
            }
            Stage::Files | Stage::Sync | Stage::Store { .. } | Stage::Ready { .. } => {
                assert!(self.salvage.is_empty(), "partial files of an earlier offer are reused or discarded");
                self.items.iter().map(|item| item.len - item.requested_to).sum()
            }
        };
        let awaited: u64 =
            self.requested.iter().filter(|it| it.bytes.is_none()).map(|it| u64::from(it.request.len)).sum();
        let (copied, total) = self.bytes();
        assert_eq!(
            copied + awaited + unrequested,
            total,
            "received, requested and remaining bytes add up to the total"
        );
        let busy = self.op.is_some() || self.full || self.throttled;
        assert!(busy || awaited > 0 || matches!(self.stage, Stage::Ready { .. }), "a transfer makes progress");
        assert!(busy || unrequested == 0 || self.requested.len() == COPY_PULLS_MAX, "the request pipeline is full");
        let writing = if let Some((_, Op::Write { bytes, .. })) = &self.op { bytes.len() } else { 0 };
        let queued = writing + self.chunks.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        assert_eq!(
            self.items.iter().map(|it| it.queued - it.at).sum::<u64>(),
            queued as u64,
            "each chunk is written once"
        );
        assert!(self.reused || self.pinned.is_empty(), "pinned local files imply reuse");
        assert!(
            !self.distrust || (self.reused && self.pinned.is_empty()),
            "local data is distrusted only after reuse, and is then not pinned"
        );
        for item in &self.items {
            assert!(
                item.local.is_none_or(|(file, _)| self.pinned.contains(&file)),
                "the source of a local copy is pinned"
            );
            assert!(!item.allocated || item.capacity >= item.len, "an allocated file fits its content");
        }
    }
}

impl Received {
    /// Asserts the snapshot's invariants, and adds the local files that it pins to `pinned`.
    pub(crate) fn check(&self, pinned: &mut Vec<FileId>) {
        assert!(self.state.segments.iter().all(|it| it.synced == it.len), "received segments are synced");
        pinned.extend(&self.pinned);
    }
}
