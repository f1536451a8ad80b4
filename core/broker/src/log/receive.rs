//! The receiving side of a snapshot transfer: copies another replica's checkpoint into new local files, chunk by chunk.
//!
//! The state blob is fetched first, because it lists the other files. Segments that this replica already has are
//! reused. If it has a prefix of a segment, the prefix is copied from the local disk and only the rest is fetched. Once
//! all files are written and synced, the receiver writes a state blob with the local file ids, and the snapshot can be
//! installed ([`Log::install`](super::Log::install)).
//!
//! Each file's length and CRC are verified before it is used, and the files of the current log are never modified. At
//! most one disk command is in flight, so a file can be removed safely between commands. The caller sends the chunk
//! requests to the leader.

mod check;
mod plan;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::{Bytes, BytesMut};

use super::Log;
use super::extent_map::{Extents, MappedRead, Prefetched};
use super::manifest::{Manifest, State};
use super::op::bytes_of;
use super::segment::Segment;
use crate::collections::CollectTree;
use crate::disk::{DiskCommand, DiskError, DiskResult, FileRange};
use crate::id::{FileId, FileIds, FileKind, Offset};
use crate::limits::{COPIED_STATE_BYTES_MAX, COPY_PULLS_MAX};
use crate::mutants::{Mutant, Mutants};

/// A file is synced after each multiple of this size. The journal's syncs wait for whatever the disk is writing, so a
/// transfer that ran ahead of the disk would delay producers.
pub(super) const UNSYNCED_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// A request for a chunk of a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkRequest {
    /// The file's id on the sending replica.
    pub file: u64,
    /// The position of the first byte.
    pub at: u64,
    /// The number of bytes.
    pub len: u32,
}

/// The error for a chunk that matches no pending request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnexpectedChunk;

/// The state of a snapshot transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// Some chunks are missing or not yet durable.
    Going,
    /// The snapshot is complete. Call [`SnapshotReceiver::take`].
    Ready,
    /// The transfer failed for this reason.
    Failed(&'static str),
}

/// A complete snapshot, durable in local files.
#[derive(Debug)]
pub struct Received {
    /// The manifest to write to the journal before installing the snapshot.
    pub manifest: Manifest,
    pub(super) state: State,
    /// The files of the current log that were pinned for reuse.
    pub(super) pinned: BTreeSet<FileId>,
}

impl Received {
    /// Returns the owner's state from the sender's checkpoint.
    pub fn extra(&self) -> Bytes {
        self.state.extra.clone()
    }

    /// Returns all files of the snapshot.
    pub fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.state.segments.iter().flat_map(Segment::files).chain([self.manifest.state])
    }

    /// Returns the files created by the transfer, excluding those reused from the current log.
    pub fn own_files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.files().filter(|file| !self.pinned.contains(file))
    }
}

/// A file being received.
#[derive(Clone, Debug)]
struct Item {
    /// The position of its segment in the state blob.
    segment: usize,
    kind: FileKind,
    base: Offset,
    /// The file's id on the sending replica.
    source: u64,
    len: u64,
    crc: u32,
    file: FileId,
    allocated: bool,
    /// The allocated length, which may come from an earlier snapshot offer.
    capacity: u64,
    /// The number of bytes written, and their CRC-32C.
    at: u64,
    running_crc: u32,
    /// The number of bytes written or queued for writing.
    queued: u64,
    /// The position of the next chunk to request.
    requested_to: u64,
    /// Whether the segment is compacted, in which case it shares no prefix with other versions of itself.
    sparse: bool,
    /// A file of the current log that holds a prefix of this file, and the length of that prefix.
    local: Option<(FileId, u64)>,
    /// The extent map of that prefix, if it has one.
    local_extents: Option<Extents>,
}

/// A requested chunk. `item` is `None` for the state blob.
#[derive(Debug)]
struct PendingChunk {
    item: Option<usize>,
    request: ChunkRequest,
    sent: bool,
    bytes: Option<Bytes>,
}

#[derive(Debug)]
enum Stage {
    /// Fetching the state blob.
    Blob,
    /// Fetching the segments and indexes.
    Files,
    /// Syncing the files.
    Sync,
    /// Writing the local state blob.
    Store {
        manifest: Manifest,
        blob: Bytes,
        allocated: bool,
    },
    Ready {
        manifest: Manifest,
    },
    Failed(&'static str),
}

#[derive(Debug)]
enum Op {
    Allocate(usize),
    Write {
        item: usize,
        bytes: Bytes,
    },
    ReadLocal {
        item: usize,
        file: FileId,
        at: u64,
        len: u64,
        mapped: Option<MappedRead>,
    },
    Sync,
    AllocateState,
    WriteState,
    Remove,
    /// A command for an offer that was replaced or aborted. The local file that it reads stays pinned until it
    /// completes.
    Stale {
        reads: Option<FileId>,
    },
}

/// Receives the files of a snapshot from another replica.
///
/// At most one disk command is in flight. Chunks are written in order and exactly once.
pub struct SnapshotReceiver {
    chunk_bytes: u32,
    manifest: Manifest,
    stage: Stage,
    blob: BytesMut,
    blob_requested_to: u64,
    state: Option<State>,
    items: Vec<Item>,
    requested: VecDeque<PendingChunk>,
    chunks: VecDeque<(usize, Bytes)>,
    op: Option<(u64, Op)>,
    next_tag: u64,
    full: bool,
    /// Whether a throttle has withheld the next chunk request.
    throttled: bool,
    /// Partial files from an earlier snapshot offer, which may be reusable.
    salvage: BTreeMap<(FileKind, Offset), Item>,
    discards: Vec<FileId>,
    pinned: BTreeSet<FileId>,
    /// Set when a transfer that reused local data fails. Later attempts fetch everything.
    distrust: bool,
    /// Whether the transfer was aborted because data failed its verification.
    found_damage: bool,
    copied: u64,
    total: u64,
    segments: bool,
    reused: bool,
    mutants: Mutants,
    /// Whether the assertions for tests are on.
    pub(crate) checks: bool,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver")
            .field("manifest", &self.manifest)
            .field("copied", &self.copied)
            .field("total", &self.total)
            .finish_non_exhaustive()
    }
}

impl SnapshotReceiver {
    /// Starts receiving the checkpoint of `manifest`, in chunks of at most `chunk_bytes`.
    pub fn new(manifest: Manifest, chunk_bytes: u32) -> Self {
        assert!(chunk_bytes > 0, "the chunk size must be positive");
        let mut receiver = Self {
            chunk_bytes,
            manifest,
            stage: Stage::Blob,
            blob: BytesMut::new(),
            blob_requested_to: 0,
            state: None,
            items: Vec::new(),
            requested: VecDeque::new(),
            chunks: VecDeque::new(),
            op: None,
            next_tag: 1,
            full: false,
            throttled: false,
            salvage: BTreeMap::new(),
            discards: Vec::new(),
            pinned: BTreeSet::new(),
            distrust: false,
            found_damage: false,
            copied: 0,
            total: 0,
            segments: false,
            reused: false,
            mutants: Mutants::default(),
            checks: false,
        };
        receiver.begin();
        receiver
    }

    /// Enables planted bugs. Must be called before the receiver is used.
    pub(crate) fn plant(&mut self, mutants: Mutants) {
        self.mutants = mutants;
    }

    fn begin(&mut self) {
        self.total = self.manifest.state_len;
        self.copied = 0;
        // The length comes from another broker, and the whole blob is held in memory.
        if self.manifest.state_len == 0 || self.manifest.state_len > COPIED_STATE_BYTES_MAX {
            self.stage = Stage::Failed("the state blob is empty or too large");
        }
    }

    /// Switches to another checkpoint. Data already received is kept for reuse.
    pub fn renew(&mut self, manifest: Manifest, local: &mut Log) {
        self.drop_work(local);
        for item in std::mem::take(&mut self.items) {
            // Keep only the written bytes. Queued and in-flight chunks are requested again.
            let item = Item { queued: item.at, requested_to: item.at, allocated: false, local: None, ..item };
            if let Some(before) = self.salvage.insert((item.kind, item.base), item) {
                self.discards.push(before.file);
            }
        }
        self.manifest = manifest;
        self.stage = Stage::Blob;
        self.begin();
        if let Stage::Failed(reason) = self.stage {
            self.abort(reason, local);
        }
    }

    /// Aborts the transfer. Keep calling [`SnapshotReceiver::commands`], which removes the files, until
    /// [`SnapshotReceiver::is_cleaned_up`] returns true.
    pub fn abort(&mut self, reason: &'static str, local: &mut Log) {
        self.drop_work(local);
        self.discards.extend(std::mem::take(&mut self.items).iter().map(|item| item.file));
        self.discards.extend(std::mem::take(&mut self.salvage).values().map(|item| item.file));
        self.stage = Stage::Failed(reason);
        self.found_damage = false;
    }

    fn drop_work(&mut self, local: &mut Log) {
        match &mut self.op {
            Some((_, Op::Stale { .. })) | None => {}
            Some((_, op)) => {
                let reads = if let Op::ReadLocal { file, .. } = op { self.pinned.take(file) } else { None };
                *op = Op::Stale { reads };
            }
        }
        if let Stage::Store { manifest, .. } | Stage::Ready { manifest } = &self.stage {
            self.discards.push(manifest.state);
        }
        local.unpin(&std::mem::take(&mut self.pinned));
        self.blob = BytesMut::new();
        self.blob_requested_to = 0;
        self.state = None;
        self.requested.clear();
        self.chunks.clear();
    }

    /// Returns whether the transfer has failed or was aborted, and all its files are removed.
    pub fn is_cleaned_up(&self) -> bool {
        matches!(self.stage, Stage::Failed(_)) && self.op.is_none() && self.discards.is_empty() && self.items.is_empty()
    }

    /// Returns whether a transfer that reused local data failed verification. If so, later attempts fetch everything.
    pub fn distrusts(&self) -> bool {
        self.distrust
    }

    /// Returns whether the transfer was aborted because data failed its verification.
    pub(crate) fn has_found_damage(&self) -> bool {
        self.found_damage
    }

    /// Returns the state of the transfer.
    pub fn progress(&self) -> Progress {
        match &self.stage {
            Stage::Blob | Stage::Files | Stage::Sync | Stage::Store { .. } => Progress::Going,
            // `take` consumes the receiver, after which nothing would handle the result or remove the discarded files.
            Stage::Ready { .. } if self.op.is_some() || !self.discards.is_empty() => Progress::Going,
            Stage::Ready { .. } => Progress::Ready,
            Stage::Failed(reason) => Progress::Failed(reason),
        }
    }

    /// Returns whether the transfer waits for disk space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.full
    }

    /// Returns whether the snapshot includes segments that end at or below `offset`.
    pub(crate) fn has_segment_below(&self, offset: Offset) -> bool {
        let first = self.state.as_ref().and_then(|state| state.segments.front());
        first.is_some_and(|first| first.next <= offset)
    }

    /// Returns the number of bytes received, and the total to receive as far as it is known.
    pub fn bytes(&self) -> (u64, u64) {
        (self.copied, self.total)
    }

    /// Returns the size of the snapshot's records that this replica has, once the list of segments has arrived.
    pub(crate) fn held_bytes(&self) -> Option<u64> {
        let size: u64 = self.state.as_ref()?.segments.iter().map(|segment| segment.len).sum();
        Some(size.saturating_sub(self.total.saturating_sub(self.copied)))
    }

    /// Returns whether any segment data had to be fetched, and whether any local data was reused.
    pub fn suffix(&self) -> (bool, bool) {
        (self.segments, self.reused)
    }

    /// Returns the received snapshot.
    ///
    /// # Panics
    /// Unless [`SnapshotReceiver::progress`] is [`Progress::Ready`].
    pub fn take(self) -> Received {
        let (Stage::Ready { manifest }, Some(state)) = (self.stage, self.state) else {
            panic!("the snapshot is not ready")
        };
        assert!(self.op.is_none() && self.discards.is_empty(), "the receiver has no pending disk work");
        Received { manifest, state, pinned: self.pinned }
    }

    /// Returns every file that the receiver may have created.
    pub fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        let stored = match &self.stage {
            Stage::Store { manifest, .. } | Stage::Ready { manifest } => Some(manifest.state),
            Stage::Blob | Stage::Files | Stage::Sync | Stage::Failed(_) => None,
        };
        let items = self.items.iter().chain(self.salvage.values()).map(|item| item.file);
        items.chain(stored).chain(self.discards.iter().copied())
    }

    /// Returns the chunk requests to send now.
    pub fn chunk_requests(&mut self) -> Vec<ChunkRequest> {
        self.chunk_requests_within(|_| true)
    }

    /// Like [`Self::chunk_requests`], but requests a new chunk only if `admit` accepts its length.
    pub(crate) fn chunk_requests_within(&mut self, mut admit: impl FnMut(u32) -> bool) -> Vec<ChunkRequest> {
        self.throttled = false;
        // Received chunks wait in memory, so the requests pause while the disk is slower than the network.
        while self.requested.len() < COPY_PULLS_MAX && self.chunks.len() < COPY_PULLS_MAX {
            let (item, file, at, end) = match &self.stage {
                Stage::Blob if self.blob_requested_to < self.manifest.state_len => {
                    (None, self.manifest.state.raw(), self.blob_requested_to, self.manifest.state_len)
                }
                Stage::Files => {
                    let Some(index) = self.items.iter().position(|item| item.requested_to < item.len) else { break };
                    let item = &self.items[index];
                    (Some(index), item.source, item.requested_to, item.len)
                }
                Stage::Blob | Stage::Sync | Stage::Store { .. } | Stage::Ready { .. } | Stage::Failed(_) => break,
            };
            let len = u32::try_from(end - at).unwrap_or(u32::MAX).min(self.chunk_bytes);
            if !admit(len) {
                self.throttled = true;
                break;
            }
            match item {
                None => self.blob_requested_to += u64::from(len),
                Some(index) => self.items[index].requested_to += u64::from(len),
            }
            self.requested.push_back(PendingChunk {
                item,
                request: ChunkRequest { file, at, len },
                sent: false,
                bytes: None,
            });
        }
        let fresh = self.requested.iter_mut().filter(|requested| !requested.sent);
        fresh
            .map(|requested| {
                requested.sent = true;
                requested.request
            })
            .collect()
    }

    /// Schedules unanswered chunk requests for resending, and retries an allocation that failed on a full disk.
    pub fn retry(&mut self) {
        self.full = false;
        for requested in self.requested.iter_mut().filter(|requested| requested.bytes.is_none()) {
            requested.sent = false;
        }
    }

    /// Handles a chunk from the sender.
    ///
    /// # Errors
    /// If the chunk matches no pending request.
    pub fn receive_chunk(
        &mut self,
        file: u64,
        at: u64,
        bytes: Bytes,
        local: &mut Log,
        ids: &mut FileIds,
    ) -> Result<(), UnexpectedChunk> {
        let fits = |requested: &&mut PendingChunk| {
            let ChunkRequest { file: wanted, at: from, len } = requested.request;
            (wanted, from, len as usize) == (file, at, bytes.len()) && requested.bytes.is_none()
        };
        // A repeated request can get two responses. Writing both, or a short one, would shift all later bytes.
        let requested = self.requested.iter_mut().find(fits).ok_or(UnexpectedChunk)?;
        self.copied += bytes.len() as u64;
        requested.bytes = Some(bytes);
        self.queue_ready_chunks(local, ids);
        Ok(())
    }

    /// Moves received chunks to the write queue, in file order.
    fn queue_ready_chunks(&mut self, local: &mut Log, ids: &mut FileIds) {
        while let Some(requested) = self.requested.front() {
            // The running CRC needs the bytes in order, so a fetched chunk also waits for the local prefix before it.
            let next = requested.item.is_none_or(|index| self.items[index].queued == requested.request.at);
            if !next || requested.bytes.is_none() {
                return;
            }
            let Some(PendingChunk { item, bytes: Some(bytes), .. }) = self.requested.pop_front() else { return };
            match item {
                Some(index) => {
                    self.items[index].queued += bytes.len() as u64;
                    self.chunks.push_back((index, bytes));
                }
                None => {
                    self.blob.extend_from_slice(&bytes);
                    if self.blob.len() as u64 == self.manifest.state_len {
                        let blob = std::mem::take(&mut self.blob).freeze();
                        if let Err(reason) = self.plan(blob, local, ids) {
                            // `plan` failed before it pinned these files, so they must not be unpinned.
                            self.pinned.clear();
                            self.abort(reason, local);
                            self.found_damage = true;
                        }
                        return;
                    }
                }
            }
        }
    }

    /// Appends the next disk command, if any, to `out`. Its result must be passed to [`SnapshotReceiver::done`] exactly
    /// once, with the same tag.
    pub fn commands(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        if self.op.is_some() {
            return;
        }
        if let Some(file) = self.discards.pop() {
            return self.issue(Op::Remove, DiskCommand::Remove { file }, out);
        }
        if let Stage::Files = self.stage {
            if let Some((index, bytes)) = self.chunks.front() {
                let item = &self.items[*index];
                if item.allocated && !self.full {
                    assert!(
                        item.at + bytes.len() as u64 <= item.len,
                        "a chunk is accepted only with the range that was requested"
                    );
                    let write = DiskCommand::Write {
                        file: item.file,
                        at: item.at,
                        bytes: vec![bytes.clone()],
                        durable: item.at % UNSYNCED_BYTES_MAX + bytes.len() as u64 >= UNSYNCED_BYTES_MAX,
                        cold: true,
                    };
                    let op = Op::Write { item: *index, bytes: bytes.clone() };
                    self.chunks.pop_front();
                    return self.issue(op, write, out);
                }
                if !self.full {
                    let allocate = DiskCommand::Allocate { file: item.file, len: item.len };
                    self.issue(Op::Allocate(*index), allocate, out);
                }
                return;
            }
            let unfinished = self.items.iter().position(|item| item.at < item.len);
            match unfinished.map(|index| (index, &self.items[index])) {
                Some((index, Item { local: Some((file, upto)), local_extents, queued, .. })) if queued < upto => {
                    let (file, at) = (*file, *queued);
                    let len = (upto - queued).min(u64::from(self.chunk_bytes));
                    let (command, mapped) = local_extents
                        .as_ref()
                        .map(|it| it.read(FileRange::new(file, at, len), &mut Prefetched::default()))
                        .unzip();
                    let command = command.unwrap_or(DiskCommand::Read { file, at, len });
                    self.issue(Op::ReadLocal { item: index, file, at, len, mapped }, command, out);
                }
                Some(_) => {}
                None => self.stage = Stage::Sync,
            }
        }
        match &self.stage {
            Stage::Sync => {
                // The installation discards the journal's entries, so the reused segments must be durable too.
                let files = self.items.iter().map(|item| item.file).chain(self.reused_files()).collect_set();
                if files.is_empty() {
                    self.store(ids);
                    return self.commands(ids, out);
                }
                self.issue(Op::Sync, DiskCommand::Sync { files: files.into_iter().collect() }, out);
            }
            Stage::Store { manifest, blob, allocated } => {
                let (file, len) = (manifest.state, manifest.state_len);
                if *allocated && !self.full {
                    let write =
                        DiskCommand::Write { file, at: 0, bytes: vec![blob.clone()], durable: true, cold: false };
                    self.issue(Op::WriteState, write, out);
                } else if !self.full {
                    self.issue(Op::AllocateState, DiskCommand::Allocate { file, len }, out);
                }
            }
            Stage::Blob | Stage::Files | Stage::Ready { .. } | Stage::Failed(_) => {}
        }
    }

    /// Returns the files of the current log that the snapshot reuses. They are written, but may not be synced.
    fn reused_files(&self) -> impl Iterator<Item = FileId> + '_ {
        let files = self.state.iter().flat_map(|state| &state.segments).flat_map(Segment::files);
        let skip_sync = self.mutants.planted(Mutant::KeptUnsynced);
        files.filter(move |file| self.pinned.contains(file) && !skip_sync)
    }

    fn issue(&mut self, op: Op, command: DiskCommand, out: &mut Vec<(u64, DiskCommand)>) {
        let tag = self.next_tag;
        self.next_tag += 1;
        self.op = Some((tag, op));
        out.push((tag, command));
    }

    /// Handles the result of a disk command.
    ///
    /// # Errors
    /// If the command failed and the content of the disk is unknown.
    pub fn done(&mut self, tag: u64, result: DiskResult, local: &mut Log, ids: &mut FileIds) -> Result<(), DiskError> {
        let Some((_, op)) = self.op.take_if(|(out, _)| *out == tag) else {
            panic!("no disk command with this tag is in flight")
        };
        let result = if let Op::ReadLocal { mapped: Some(read), .. } = &op { read.finish(result) } else { result };
        match (op, result) {
            (Op::Stale { reads: Some(file) }, _) => local.unpin(&[file].into_iter().collect_set()),
            (Op::Remove | Op::Stale { reads: None }, Ok(_) | Err(DiskError::Missing | DiskError::Full)) => {}
            (Op::Allocate(_) | Op::AllocateState, Err(DiskError::Full)) => self.full = true,
            (Op::Write { item, bytes }, Err(DiskError::Full)) => {
                self.chunks.push_front((item, bytes));
                self.full = true;
            }
            (Op::WriteState, Err(DiskError::Full)) => self.full = true,
            // The sender has these bytes too, so only this attempt fails, and the next one fetches them.
            (Op::ReadLocal { .. }, Err(_)) => self.fail("cannot read a local segment for reuse", local),
            (_, Err(error)) => return Err(error),
            (Op::Allocate(index), Ok(_)) => {
                let item = &mut self.items[index];
                (item.allocated, item.capacity) = (true, item.capacity.max(item.len));
            }
            (Op::AllocateState, Ok(_)) => {
                if let Stage::Store { allocated, .. } = &mut self.stage {
                    *allocated = true;
                }
            }
            (Op::ReadLocal { item, at, len, .. }, Ok(output)) => {
                let bytes = bytes_of(output);
                if bytes.len() as u64 != len || self.items[item].queued != at {
                    self.fail("cannot read a local segment for reuse", local);
                    return Ok(());
                }
                self.items[item].queued += len;
                self.chunks.push_back((item, bytes));
                self.queue_ready_chunks(local, ids);
            }
            (Op::Write { item, bytes }, Ok(_)) => {
                let item = &mut self.items[item];
                item.at += bytes.len() as u64;
                item.running_crc = crc32c::crc32c_append(item.running_crc, &bytes);
                let unchecked = self.mutants.planted(Mutant::CopyUnchecked);
                // The sender does not verify what it reads, so its damage would otherwise spread to this replica.
                if item.at == item.len && item.running_crc != item.crc && !unchecked {
                    self.fail("a received file does not match the sender's checksum", local);
                }
            }
            (Op::Sync, Ok(_)) => self.store(ids),
            (Op::WriteState, Ok(_)) => {
                if let Stage::Store { manifest, .. } = &self.stage {
                    self.stage = Stage::Ready { manifest: manifest.clone() };
                }
            }
        }
        Ok(())
    }

    fn fail(&mut self, reason: &'static str, local: &mut Log) {
        // A CRC does not show whose bytes are wrong. If they are the local ones, every attempt that reuses them fails.
        self.distrust = self.reused;
        self.abort(reason, local);
        self.found_damage = true;
    }

    /// Builds the local state blob, with local file ids, after all files are synced.
    fn store(&mut self, ids: &mut FileIds) {
        let Some(state) = &mut self.state else { panic!("the state blob is decoded before files are synced") };
        for item in &self.items {
            test_assert!(
                self.checks,
                item.at == item.len && item.running_crc == item.crc,
                "a snapshot replaces the log, so each of its files is complete and verified"
            );
            let segment = &mut state.segments[item.segment];
            if item.kind == FileKind::Segment {
                segment.file = Some(item.file);
                // Extra space from an earlier offer is truncated after the snapshot is installed.
                segment.allocated = item.capacity.max(item.len);
                continue;
            }
            for companion in segment.companions_mut().filter(|companion| companion.file.kind() == item.kind) {
                companion.file = item.file;
            }
        }
        for segment in &mut state.segments {
            segment.synced = segment.len;
            segment.companions_mut().for_each(|companion| companion.synced = true);
        }
        let blob = state.encode();
        let manifest = Manifest {
            state: ids.mint(FileKind::State),
            state_len: blob.len() as u64,
            state_crc: crc32c::crc32c(&blob),
            ..self.manifest.clone()
        };
        test_check!(self.checks, super::checkpoint::check_blob(state, &blob, &manifest));
        self.stage = Stage::Store { manifest, blob, allocated: false };
    }
}
