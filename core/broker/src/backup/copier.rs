//! Copies the files of one cut that the store lacks. A file whose source fails is left out, and the rest goes on.
//!
//! A stored file is reused only if the length and the CRC match, because equal offsets can hold other bytes after
//! compaction or a forced recovery. The copy ends once the files need every byte of their chunks.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::Error;
use super::contents::{describe, remote_prefix};
use super::cut::{self, Attempt, Cut};
use super::draft::{self, Draft, Status};
use super::format::{File, Kind, Numbered};
use super::host::{Done, Failure, Io, Op, Reads};
use super::missing::{AllMissing, Missing};
use super::pace::Pace;
use super::packer::{Content, Packer};
use crate::backup_protocol::{PinnedRange, Step};
use crate::id::{FileId, Index, NodeId, Offset, RaftGroupId};
use crate::log::RemoteSegment;
use crate::object_store::StoreCommand;
use crate::object_store::names::Object;
use crate::remote_segments::summary::Summary;

/// The remote segments whose summaries are read at once.
const REMOTE_BATCH: usize = 16;

/// The result of a copy.
#[derive(Default)]
pub(super) struct Copied {
    pub(super) files: Vec<File>,
    /// The files that have failed, of partitions whose state was copied.
    pub(super) lost: Vec<File>,
    pub(super) missing: AllMissing,
}

/// A pinned file.
struct Local {
    draft: Draft,
    id: FileId,
    crc: u32,
}

/// A segment that is only in the store of tiered storage.
struct Remote {
    generation: Index,
    segment: RemoteSegment,
    batches: Draft,
    summary: Draft,
}

impl Remote {
    fn new(group: RaftGroupId, generation: Index, segment: RemoteSegment) -> Self {
        let summary_hash = Bytes::copy_from_slice(&segment.summary_hash.0);
        let file =
            |kind| File { summary_hash: summary_hash.clone(), ..File::new(group, kind, segment.base..segment.end) };
        let batches = Draft::new(file(Kind::RemoteSegment), segment.bytes);
        let summary = Draft::new(file(Kind::RemoteSummary), segment.summary_bytes);
        Self { generation, segment, batches, summary }
    }

    fn is_pending(&self) -> bool {
        self.batches.status == Status::Pending || self.summary.status == Status::Pending
    }
}

/// What remains to be copied of a remote segment, once its summary is known.
struct Download {
    prefix: String,
    summary: Bytes,
    crc: u32,
    /// The objects with bytes of the gaps, each with its positions in the segment.
    objects: Vec<(Object, Range<u64>)>,
}

type Visit<'a> = &'a mut dyn FnMut(RaftGroupId, Bytes) -> Result<(), Error>;

struct Copier<'a, 'b> {
    io: &'a mut Io<'b>,
    attempt: &'a Attempt,
    packer: &'a mut Packer,
    cut: &'a Cut,
    pace: Pace,
    /// The first chunk with bytes that were read from this cut.
    first_chunk: Numbered,
    copied: Copied,
}

/// Copies the pinned partitions of a cut at no more than `rate` bytes per second.
pub(super) async fn copy(
    io: &mut Io<'_>,
    attempt: &Attempt,
    packer: &mut Packer,
    cut: &Cut,
    rate: Option<u64>,
) -> Result<Copied, Error> {
    packer.end_chunk(io).await?;
    let pace = Pace::new(rate, io.now());
    let first_chunk = packer.next_chunk();
    let copied = Copied { missing: cut.missing.clone(), ..Copied::default() };
    let mut copier = Copier { io, attempt, packer, cut, pace, first_chunk, copied };
    let result = copier.copy().await;
    copier.packer.interrupt_file();
    result.map(|()| copier.copied)
}

fn drafts<'a>(local: &'a mut [Local], remote: &'a mut [Remote]) -> Vec<&'a mut Draft> {
    let mut drafts: Vec<&mut Draft> = local.iter_mut().map(|it| &mut it.draft).collect();
    for it in remote {
        drafts.extend([&mut it.batches, &mut it.summary]);
    }
    drafts
}

impl Copier<'_, '_> {
    async fn copy(&mut self) -> Result<(), Error> {
        let (mut local, mut remote) = self.copy_states().await?;
        // Nothing pins the remote segments, so those that the cluster will delete next come first.
        remote.sort_by_key(|it| it.segment.appended);
        loop {
            let missing = &self.copied.missing;
            let has_state = |file: &File| !missing.contains_key(&(RaftGroupId(file.group), None));
            local.retain(|it| it.draft.status != Status::Lost && has_state(&it.draft.file));
            remote.retain(|it| it.batches.status != Status::Lost && has_state(&it.batches.file));
            self.copied.lost.retain(has_state);

            self.packer.end_chunk(self.io).await?;
            self.packer.reusable.distrust_noted(self.io).await?;
            let mut drafts = drafts(&mut local, &mut remote);
            draft::drop_unfit_chunks(&mut drafts, &self.packer.reusable, self.io.host.mutants());
            if drafts.iter().all(|draft| draft.status == Status::Done) {
                self.copied.files = drafts.iter().map(|draft| draft.to_file()).collect();
                return Ok(());
            }
            self.pace.expect(drafts.iter().map(|draft| draft.gap_bytes()).sum());

            let mut pending: Vec<&mut Remote> = remote.iter_mut().filter(|it| it.is_pending()).collect();
            for batch in pending.chunks_mut(REMOTE_BATCH) {
                self.download(batch).await?;
            }
            self.pull(&mut local, &mut |_, _| Ok(())).await?;
        }
    }

    /// Copies the state blobs, and returns them with the files that they list.
    async fn copy_states(&mut self) -> Result<(Vec<Local>, Vec<Remote>), Error> {
        let pins = &self.cut.pins;
        let mut states = Vec::new();
        for (group, (_, pin)) in pins {
            let manifest = cut::log_manifest(pin)?;
            let draft = Draft::new(File::new(*group, Kind::State, Offset(0)..Offset(0)), manifest.state_len);
            states.push(Local { draft, id: manifest.state, crc: manifest.state_crc });
        }
        let mut local = Vec::new();
        let mut remote = Vec::new();
        let mut visit = |group: RaftGroupId, blob: Bytes| {
            let log = cut::decode_pinned(blob, &cut::log_manifest(&pins[&group].1)?)?;
            for file in log.files() {
                local.push(Local {
                    draft: Draft::new(File::local(group, &file), file.len),
                    id: file.id,
                    crc: file.crc,
                });
            }
            remote.extend(log.remote_segments().map(|(generation, segment)| Remote::new(group, generation, segment)));
            Ok(())
        };
        self.pull(&mut states, &mut visit).await?;

        let reusable = &self.packer.reusable;
        for it in &mut local {
            it.draft.inherit(reusable, Some(it.crc));
        }
        for it in &mut remote {
            it.batches.inherit(reusable, None);
            it.summary.inherit(reusable, None);
        }
        states.append(&mut local);
        Ok((states, remote))
    }

    async fn begin(&mut self, draft: &Draft) -> Result<(), Error> {
        let content = match self.cut.image.partition_of(RaftGroupId(draft.file.group)) {
            Some((topic, ..)) if draft.file.kind() != Kind::State => Content::Topic(topic.id),
            _ => Content::States,
        };
        self.packer.begin_file(self.io, &draft.file, content, draft.gap_bytes()).await
    }

    /// Stores the bytes at a position of the file that has begun.
    async fn append(&mut self, draft: &mut Draft, at: u64, bytes: &[u8]) -> Result<(), Error> {
        draft.move_extents(at, &mut self.packer.current);
        self.packer.append(self.io, bytes).await?;
        self.pace.add(self.io, bytes.len()).await;
        Ok(())
    }

    /// Ends a file, and returns whether its source is damaged. It stays pending if an inherited part may be wrong.
    fn end(&mut self, draft: &mut Draft, crc: u32) -> bool {
        let mut file = std::mem::take(&mut self.packer.current);
        draft.move_extents(u64::MAX, &mut file);
        draft.set_extents(&file.extents);
        if (file.len(), file.crc()) == (draft.len, crc) {
            draft.status = Status::Done;
            self.packer.add_file(draft.to_file());
            return false;
        }
        self.packer.reusable.forget_candidates(&file);
        let first = self.first_chunk;
        !draft.retain_chunks(&|chunk| chunk.0 == first.0 && chunk >= first)
    }

    /// Leaves a file out, or its whole partition if it is a state blob.
    fn lose(&mut self, draft: &mut Draft, reason: &str) -> Result<(), Error> {
        self.packer.interrupt_file();
        draft.status = Status::Lost;
        let file = &draft.file;
        let offsets = (file.kind() != Kind::State).then_some(Offset(file.base)..Offset(file.end));
        let reason = if file.kind() == Kind::Index { &format!("only their index: {reason}") } else { reason };
        let Some(missing) = Missing::new(&self.cut.image, RaftGroupId(file.group), offsets, reason) else {
            return Err(Error::changed(format!("the metadata: {reason}")));
        };
        // A segment fails before its index, and matters more.
        self.copied.missing.entry(missing.key()).or_insert(missing);
        self.copied.lost.push(file.clone());
        Ok(())
    }

    /// Copies the gaps of the pending files from the brokers. `visit` gets the bytes that were read of each state blob.
    async fn pull(&mut self, files: &mut [Local], visit: Visit<'_>) -> Result<(), Error> {
        let attempt = self.attempt;
        let pins = &self.cut.pins;
        let piece = self.pace.piece_bytes();
        let mut pending: Vec<&mut Local> = files.iter_mut().filter(|it| it.draft.status == Status::Pending).collect();
        let plan: Vec<_> =
            pending.iter().map(|it| (RaftGroupId(it.draft.file.group), it.id, it.draft.gaps())).collect();
        let reads_from = |nth: usize| {
            Reads::new(plan[nth..].iter().flat_map(move |(group, id, gaps)| {
                gaps.iter().flat_map(move |gap| attempt.reads(&pins[group], *id, gap.clone(), piece))
            }))
        };
        let mut reads = reads_from(0);
        'files: for (nth, (Local { draft, crc, .. }, (group, _, gaps))) in pending.iter_mut().zip(&plan).enumerate() {
            let node = pins[group].0;
            let is_state = draft.file.kind() == Kind::State;
            let mut blob = BytesMut::new();
            self.begin(draft).await?;
            for at in gaps.iter().flat_map(|gap| gap.clone().step_by(piece as usize)) {
                let done = reads.next(self.io).await;
                let Some(bytes) = self.piece(node, done).await? else {
                    self.lose(draft, &format!("broker {node} cannot read it, or no longer has it"))?;
                    self.io.forget_reads();
                    reads = reads_from(nth + 1);
                    continue 'files;
                };
                if is_state {
                    blob.extend_from_slice(&bytes);
                }
                self.append(draft, at, &bytes).await?;
            }
            if self.end(draft, *crc) {
                // The broker then repairs the file, or leaves the partition to a healthy replica.
                let range = PinnedRange { group: group.0, ..PinnedRange::default() };
                self.io.host.start(attempt.request(Some(node), Step::Scrub, Some(range)));
                self.lose(draft, &format!("it is damaged on broker {node}"))?;
            } else if is_state {
                visit(*group, blob.freeze())?;
            }
        }
        Ok(())
    }

    /// Returns the bytes of a read, or `None` if the broker refuses only this file.
    async fn piece(&mut self, node: NodeId, done: Done) -> Result<Option<Bytes>, Error> {
        let has_responded = done.is_ok();
        match cut::response(Some(node), done) {
            Ok(response) => Ok(Some(response.bytes)),
            Err(Error::Changed(..)) if has_responded => {
                // A broker without the lease has lost all its pins, which only a new cut cures.
                cut::response(Some(node), self.io.run(self.attempt.request(Some(node), Step::Renew, None)).await)?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Copies the gaps of segments from the store of tiered storage.
    async fn download(&mut self, segments: &mut [&mut Remote]) -> Result<(), Error> {
        let image = &*self.cut.image;
        let get =
            |object: Object, prefix: &str| Op::Remote(StoreCommand::Get { name: object.under(prefix), range: None });
        let mut prefixes = Vec::new();
        let mut gets = Vec::new();
        for remote in segments.iter() {
            let prefix =
                remote_prefix(image, image.cluster(), RaftGroupId(remote.batches.file.group), remote.generation);
            gets.push(get(remote.segment.summary(), &prefix));
            prefixes.push(prefix);
        }
        let mut reads = Reads::new(gets.into_iter());
        let mut downloads = Vec::new();
        let mut gets = Vec::new();
        for (remote, prefix) in segments.iter_mut().zip(prefixes) {
            let name = remote.segment.summary().under(&prefix);
            match reads.next(self.io).await.and_then(|it| Download::new(remote, prefix, it.bytes)) {
                Ok(download) => {
                    gets.extend(download.objects.iter().map(|(object, _)| get(*object, &download.prefix)));
                    downloads.push((remote, download));
                }
                Err(failure) => self.lose_remote(remote, &name, failure)?,
            }
        }
        let mut reads = Reads::new(gets.into_iter());
        for (remote, download) in downloads {
            self.copy_remote(remote, &download, &mut reads).await?;
        }
        Ok(())
    }

    /// Copies both files of a remote segment, whose objects are the next results of `reads`.
    async fn copy_remote(
        &mut self,
        remote: &mut Remote,
        download: &Download,
        reads: &mut Reads<'_>,
    ) -> Result<(), Error> {
        let gaps = remote.batches.gaps();
        self.begin(&remote.batches).await?;
        for (object, positions) in &download.objects {
            let done = reads.next(self.io).await;
            if remote.batches.status == Status::Lost {
                continue;
            }
            match done.and_then(|it| if object.holds(&it.bytes) { Ok(it.bytes) } else { Err(Failure::Missing) }) {
                Ok(bytes) => self.fill(&mut remote.batches, &gaps, positions.start, &bytes).await?,
                Err(failure) => self.lose_remote(remote, &object.under(&download.prefix), failure)?,
            }
        }
        if remote.batches.status == Status::Lost {
            return Ok(());
        }
        let mut is_damaged = self.end(&mut remote.batches, download.crc);
        if !is_damaged && remote.summary.status == Status::Pending {
            let gaps = remote.summary.gaps();
            self.begin(&remote.summary).await?;
            self.fill(&mut remote.summary, &gaps, 0, &download.summary).await?;
            is_damaged = self.end(&mut remote.summary, crc32c::crc32c(&download.summary));
        }
        if is_damaged {
            self.lose_remote(remote, &remote.segment.summary().under(&download.prefix), Failure::Missing)?;
        }
        Ok(())
    }

    /// Stores the parts within `gaps` of the bytes at a position of the file that has begun.
    async fn fill(&mut self, draft: &mut Draft, gaps: &[Range<u64>], at: u64, bytes: &[u8]) -> Result<(), Error> {
        for gap in gaps {
            let start = gap.start.max(at);
            let end = gap.end.min(at + bytes.len() as u64);
            if start < end {
                self.append(draft, start, &bytes[(start - at) as usize..(end - at) as usize]).await?;
            }
        }
        Ok(())
    }

    /// Leaves a remote segment out because of the object `name`, unless the whole store has failed.
    fn lose_remote(&mut self, remote: &mut Remote, name: &str, failure: Failure) -> Result<(), Error> {
        let reason = match failure {
            Failure::Missing => format!("the object {name} is missing or damaged: check --remote-store"),
            Failure::Unreadable(reason) => reason,
            Failure::Refused(reason) => {
                let file = describe(&self.cut.image, &remote.batches.file);
                return Err(Error::Refused(format!("{file}: {reason}")));
            }
            Failure::Failed(_) | Failure::Protected(_) => return Err(failure.into()),
        };
        self.lose(&mut remote.batches, &reason)?;
        self.lose(&mut remote.summary, &reason)
    }
}

impl Download {
    fn new(remote: &Remote, prefix: String, bytes: Bytes) -> Result<Self, Failure> {
        let summary = Summary::decode(bytes.clone(), remote.segment.summary_hash).map_err(|_| Failure::Missing)?;
        let gaps = remote.batches.gaps();
        let mut objects = Vec::new();
        let mut at = 0;
        for (object, len) in summary.chunks(remote.segment.folder()) {
            if gaps.iter().any(|gap| gap.start < at + len && at < gap.end) {
                objects.push((object, at..at + len));
            }
            at += len;
        }
        Ok(Self { prefix, summary: bytes, crc: summary.crc(), objects })
    }
}
