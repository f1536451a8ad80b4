//! The steps of a checkpoint: capture, write, sync, store the blob, hand out the manifest, wait until it is marked.
//!
//! One at a time. What was captured stays as it was: appends go on behind it. Only segments that are over leave it again, for a full disk may
//! have no room for a checkpoint until their files are gone.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::manifest::{Compacted, Manifest, State};
use super::op::Op;
use super::segment::{Index, Segment};
use super::{Condition, Done, Log};
use crate::disk::DiskCommand;
use crate::id::{FileId, FileIds, FileKind, Offset};

#[derive(Debug)]
pub(super) enum Checkpoint {
    /// None is wanted.
    Idle,
    /// Waiting until what was captured is written, index files included.
    Gathering(Capture),
    /// Waiting until it is durable.
    Syncing(Capture),
    /// On the way to a durable blob.
    Storing { step: Store, blob: Bytes, named: Marked, appended_bytes: u64 },
    /// The owner has the manifest.
    Ready { named: Marked, appended_bytes: u64 },
}

/// A checkpoint that a mark names, or will name.
#[derive(Clone, Debug)]
pub(super) struct Marked {
    pub(super) manifest: Manifest,
    compacted: Compacted,
    /// The segments that it names: where each ends, and its files. They stay until another checkpoint is marked, or the same without them.
    pub(super) segments: Vec<(Offset, Box<[FileId]>)>,
}

impl Marked {
    pub(super) fn new(manifest: Manifest, state: &State) -> Self {
        let segments = state.segments.iter().map(|segment| (segment.next, segment.files().collect()));
        Self { manifest, compacted: state.compacted, segments: segments.collect() }
    }

    /// The files of its segments.
    pub(super) fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.segments.iter().flat_map(|(_, files)| files.iter().copied())
    }

    /// Leaves out the segments that end at or below this offset.
    fn remove_below(&mut self, below: Offset) {
        let below = below.min(self.manifest.next_offset);
        self.segments.retain(|(end, _)| *end > below);
        self.manifest.removed_below = self.manifest.removed_below.max(below);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Store {
    Allocate,
    Allocating,
    Write,
    Writing,
}

/// The log as it was when the checkpoint was begun. Segments lack what only comes with writing them: their files.
#[derive(Debug)]
pub(super) struct Capture {
    state: State,
    appended_bytes: u64,
}

impl Checkpoint {
    pub(super) fn file(&self) -> Option<FileId> {
        match self {
            Self::Idle | Self::Gathering(_) | Self::Syncing(_) => None,
            Self::Storing { named, .. } | Self::Ready { named, .. } => Some(named.manifest.state),
        }
    }
}

impl Log {
    /// Begins a checkpoint of the log as it is now, with `extra` as what the owner wants back at [`Done::Restored`].
    /// [`Done::CheckpointReady`] follows. `version` is the format that segments are described in
    /// ([`Formats::log`](crate::level::Formats::log)), unless they were described in a newer one before.
    ///
    /// Panics if one is in progress ([`Log::is_checkpointing`]).
    pub fn checkpoint(&mut self, extra: Bytes, version: u32) {
        assert!(self.is_usable(), "a checkpoint of a log that is not restored");
        assert!(!self.is_checkpointing(), "one checkpoint at a time");
        self.drop_dead_segments();
        self.version = self.version.max(version);
        self.replaced = false;
        let state = State {
            version: self.version,
            log_start: self.log_start,
            next_offset: self.next_offset,
            epochs: self.epochs.clone(),
            compacted: self.compacted,
            segments: self.segments.iter().map(captured).collect(),
            extra,
        };
        self.checkpoint = Checkpoint::Gathering(Capture { state, appended_bytes: self.appended_bytes });
        self.flush();
    }

    /// Whether a checkpoint was begun that is not marked yet.
    pub fn is_checkpointing(&self) -> bool {
        !matches!(self.checkpoint, Checkpoint::Idle)
    }

    /// The mark with the last ready manifest is durable: what only its predecessor named can go.
    ///
    /// Panics if no manifest is ready.
    pub fn checkpoint_marked(&mut self) {
        let Checkpoint::Ready { named, appended_bytes } = std::mem::replace(&mut self.checkpoint, Checkpoint::Idle)
        else {
            panic!("no manifest was ready to be marked");
        };
        self.removable.extend(self.marked.replace(named).map(|before| before.manifest.state));
        self.remove_doomed();
        self.marked_bytes = appended_bytes;
    }

    /// How far the log of the marked checkpoint is compacted: what a crash leaves.
    pub fn marked_compacted(&self) -> Compacted {
        self.marked.as_ref().map_or(Compacted::default(), |marked| marked.compacted)
    }

    /// The manifest of the marked checkpoint without the segments that are over since, if it names any. To be put into a mark of the same
    /// state, then said to be durable with [`Log::removal_marked`]: that gives their files back, and needs no room on the disk.
    ///
    /// None while another manifest waits for its mark.
    pub fn removal(&self) -> Option<Manifest> {
        let marked = self.marked.as_ref().filter(|_| !matches!(self.checkpoint, Checkpoint::Ready { .. }))?;
        let (end, _) = marked.segments.first()?;
        let below = self.first_base().min(marked.manifest.next_offset);
        (*end <= below).then(|| Manifest { removed_below: below, ..marked.manifest.clone() })
    }

    /// The mark with this manifest, which [`Log::removal`] gave, is durable.
    pub fn removal_marked(&mut self, manifest: &Manifest) {
        if let Some(marked) = self.marked.as_mut().filter(|marked| marked.manifest.state == manifest.state) {
            marked.remove_below(manifest.removed_below);
            self.remove_doomed();
        }
    }

    /// Forgets segments that end at or below the log start, whether they are written or not. Their files go as soon as no checkpoint names
    /// them. A segment with a command outstanding waits for its end.
    pub(super) fn drop_dead_segments(&mut self) {
        let before = self.segments.len();
        while self.has_dead_segment() {
            let first = self.segments.pop_front().expect("there is one");
            self.unwritten_bytes -= first.len - first.written;
            self.written = self.written.max(first.next);
            let index = self.forget_index(first.base);
            self.doomed.extend(first.files().chain(index));
        }
        if self.segments.len() == before {
            return;
        }
        let first_base = self.first_base();
        match &mut self.checkpoint {
            Checkpoint::Gathering(capture) => capture.state.segments.retain(|segment| segment.base >= first_base),
            Checkpoint::Storing { named, .. } => named.remove_below(first_base),
            Checkpoint::Idle | Checkpoint::Syncing(_) | Checkpoint::Ready { .. } => {}
        }
        self.remove_doomed();
    }

    fn has_dead_segment(&self) -> bool {
        let Some(first) = self.segments.front().filter(|first| first.sealed && first.next <= self.log_start) else {
            return false;
        };
        let resized = [self.allocating, self.trimming].contains(&Some(first.base));
        let written = self.writing && first.written < first.len;
        let busy = resized || written || self.is_indexing(first.base);
        !busy && !matches!(self.checkpoint, Checkpoint::Syncing(_))
    }

    /// Where the first segment begins, or the next will.
    pub(super) fn first_base(&self) -> Offset {
        self.segments.front().map_or(self.next_offset, |first| first.base)
    }

    /// Removes the files of dropped segments that neither the marked checkpoint names nor the one under way.
    fn remove_doomed(&mut self) {
        if self.doomed.is_empty() {
            return;
        }
        let under_way = match &self.checkpoint {
            Checkpoint::Storing { named, .. } | Checkpoint::Ready { named, .. } => Some(named),
            Checkpoint::Idle | Checkpoint::Gathering(_) | Checkpoint::Syncing(_) => None,
        };
        let named: BTreeSet<FileId> = self.marked.iter().chain(under_way).flat_map(Marked::files).collect();
        self.removable.extend(self.doomed.extract_if(.., |file| !named.contains(file)));
    }

    /// Moves the checkpoint as far as it goes without waiting.
    pub(super) fn want_checkpoint(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        match std::mem::replace(&mut self.checkpoint, Checkpoint::Idle) {
            Checkpoint::Gathering(capture) if self.is_gathered(&capture) => self.sync(capture, ids, out),
            Checkpoint::Storing { step, blob, named, appended_bytes } => {
                let step = self.store(step, &blob, &named.manifest, out);
                self.checkpoint = Checkpoint::Storing { step, blob, named, appended_bytes };
            }
            waiting @ (Checkpoint::Idle
            | Checkpoint::Gathering(_)
            | Checkpoint::Syncing(_)
            | Checkpoint::Ready { .. }) => self.checkpoint = waiting,
        }
    }

    fn is_gathered(&self, capture: &Capture) -> bool {
        let indexed = |captured: &Segment| {
            let segment = self.segment_of(captured.base).expect("captured segments stay");
            !captured.sealed || matches!(segment.index, Index::File(_))
        };
        self.written >= capture.state.next_offset && capture.state.segments.iter().all(indexed)
    }

    fn sync(&mut self, capture: Capture, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let mut files = Vec::new();
        let mut segments = Vec::new();
        for captured in &capture.state.segments {
            let segment = self.segment_of(captured.base).expect("captured segments stay");
            let mut touched = false;
            if segment.synced < captured.len {
                files.extend(segment.file);
                touched = true;
            }
            for companion in segment.companions().filter(|companion| captured.sealed && !companion.synced) {
                files.push(companion.file);
                touched = true;
            }
            if touched {
                segments.push((captured.base, segment.written));
            }
        }
        if files.is_empty() {
            self.begin_store(capture, ids);
            self.want_checkpoint(ids, out);
        } else {
            self.checkpoint = Checkpoint::Syncing(capture);
            self.issue(Op::Sync { segments }, DiskCommand::Sync { files }, out);
        }
    }

    /// The files of what was captured are durable; `segments` is how far each was written when the sync was asked for.
    pub(super) fn synced(&mut self, segments: &[(Offset, u64)]) {
        for (base, written) in segments {
            let segment = self.segment_mut(*base);
            segment.synced = segment.synced.max(*written);
        }
        let Checkpoint::Syncing(capture) = std::mem::replace(&mut self.checkpoint, Checkpoint::Idle) else {
            panic!("only a checkpoint syncs");
        };
        for captured in capture.state.segments.iter().filter(|captured| captured.sealed) {
            self.segment_mut(captured.base).companions_mut().for_each(|companion| companion.synced = true);
        }
        // Nothing is left to sync, so the next round of commands goes on with the blob.
        self.checkpoint = Checkpoint::Gathering(capture);
    }

    fn begin_store(&mut self, mut capture: Capture, ids: &mut FileIds) {
        for captured in &mut capture.state.segments {
            let segment = self.segment_of(captured.base).expect("captured segments stay");
            captured.file = segment.file;
            captured.allocated = segment.allocated;
            if captured.sealed {
                captured.index = segment.index.clone();
            }
        }
        let blob = capture.state.encode();
        let first_base = capture.state.segments.front().map_or(capture.state.next_offset, |first| first.base);
        let manifest = Manifest {
            state: ids.mint(FileKind::State),
            state_len: blob.len() as u64,
            state_crc: crc32c::crc32c(&blob),
            next_offset: capture.state.next_offset,
            log_start: capture.state.log_start,
            removed_below: if first_base > capture.state.log_start { first_base } else { Offset(0) },
        };
        let appended_bytes = capture.appended_bytes;
        let named = Marked::new(manifest, &capture.state);
        self.checkpoint = Checkpoint::Storing { step: Store::Allocate, blob, named, appended_bytes };
    }

    fn store(&mut self, step: Store, blob: &Bytes, manifest: &Manifest, out: &mut Vec<(u64, DiskCommand)>) -> Store {
        let file = manifest.state;
        match step {
            Store::Allocate if self.condition == Condition::Full => step,
            Store::Allocate => {
                self.issue(Op::AllocateState, DiskCommand::Allocate { file, len: manifest.state_len }, out);
                Store::Allocating
            }
            Store::Write => {
                let bytes = vec![blob.clone()];
                self.issue(Op::WriteState, DiskCommand::Write { file, at: 0, bytes, durable: true, cold: false }, out);
                Store::Writing
            }
            Store::Allocating | Store::Writing => step,
        }
    }

    /// How long the blob is that is being stored; zero if there is none.
    pub(super) fn state_bytes(&self) -> u64 {
        match &self.checkpoint {
            Checkpoint::Storing { named, .. } | Checkpoint::Ready { named, .. } => named.manifest.state_len,
            Checkpoint::Idle | Checkpoint::Gathering(_) | Checkpoint::Syncing(_) => 0,
        }
    }

    /// The blob's allocation ended: with space, or not.
    pub(super) fn state_allocated(&mut self, allocated: bool) {
        let Checkpoint::Storing { step, .. } = &mut self.checkpoint else { panic!("no blob is being stored") };
        *step = if allocated { Store::Write } else { Store::Allocate };
    }

    /// The blob is durable.
    pub(super) fn state_written(&mut self) -> Done {
        let Checkpoint::Storing { named, appended_bytes, .. } =
            std::mem::replace(&mut self.checkpoint, Checkpoint::Idle)
        else {
            panic!("no blob is being stored");
        };
        let manifest = named.manifest.clone();
        self.checkpoint = Checkpoint::Ready { named, appended_bytes };
        Done::CheckpointReady(manifest)
    }

    /// The blob of a restored log was read.
    pub(super) fn restored(&mut self, blob: Bytes) -> Done {
        let Condition::Restoring { manifest, .. } = self.condition.clone() else { panic!("the log is restored") };
        let state = match State::decode(blob, &manifest) {
            Ok(state) => state,
            Err(what) => {
                self.condition = Condition::Failed;
                return Done::Corrupt(what.into());
            }
        };
        self.marked = Some(Marked::new(manifest, &state));
        self.version = state.version;
        self.epochs = state.epochs;
        self.compacted = state.compacted;
        self.segments = state.segments;
        self.written = self.next_offset;
        self.flush_to = self.next_offset;
        self.condition = Condition::Usable;
        Done::Restored { extra: state.extra }
    }
}

/// What a blob says of a segment, but for what is known only when it is written. The index of an active one is needed as it
/// is now; a sealed one is in a file then, and is not copied.
fn captured(segment: &Segment) -> Segment {
    let index = match &segment.index {
        Index::Memory(_) if segment.sealed => Index::Memory(Vec::new()),
        index @ (Index::Memory(_) | Index::File(_)) => index.clone(),
    };
    Segment { index, file: None, ..*segment }
}
