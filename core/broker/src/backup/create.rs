//! Creates a backup: makes a cut, and copies the files that the store lacks.
//!
//! If the pins are lost meanwhile, the command makes a new cut and keeps what it has copied. It reuses a file only if
//! the length and the CRC match, because equal offsets can hold other bytes after compaction or a forced recovery.

use bytes::{Bytes, BytesMut};

use super::Error;
use super::contents::{describe, remote_prefix};
use super::cut::{self, Attempt, Cut};
use super::format::{BackupId, File, Kind, Manifest, Summary};
use super::host::{Failure, Host, Io, Op, Progress, Reads};
use super::packer::Packer;
use crate::backup_protocol::{PinnedRange, READ_BYTES_MAX, Step};
use crate::id::{ClusterId, FileId, Index, Offset, RaftGroupId};
use crate::log::RemoteSegment;
use crate::object_store::StoreCommand;
use crate::object_store::names::Object;
use crate::remote_segments::summary::Summary as SegmentSummary;
use crate::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// How often a copy that outlasts the timeout starts it again.
const TIMEOUT_RENEWALS: u32 = 20;
/// The remote segments whose summaries are read at once.
const REMOTE_BATCH: usize = 16;

/// The arguments of [`create`].
#[derive(Clone, Copy, Debug)]
pub struct CreateOptions {
    /// The id of this run.
    pub id: BackupId,
    /// How long the command tries to make a cut.
    pub timeout: Duration,
    /// The most bytes that it reads per second.
    pub rate: Option<u64>,
    /// Whether it takes nothing from earlier backups.
    pub is_full: bool,
    /// The size of a chunk. Must be positive.
    pub chunk_bytes: usize,
}

/// Backs up the cluster.
///
/// # Errors
/// If no cut succeeds in time, or the store fails. The next run then keeps the work that was done.
pub async fn create(host: &mut dyn Host, options: CreateOptions) -> Result<Summary, Error> {
    let io = &mut Io::new(host);
    let mut attempt = Attempt { run: options.id, number: 0, brokers: Vec::new() };
    let mut packer = None;
    let mut time_left = options.timeout;
    let mut renewals_left = TIMEOUT_RENEWALS;
    let result = loop {
        attempt.number += 1;
        let started = io.now();
        let mut copying = Duration::ZERO;
        let (reason, pause) = match try_once(io, &mut attempt, &mut packer, options, &mut copying).await {
            Err(Error::Changed(reason, pause)) => {
                // A long copy outlasts many restarts, but a damaged file must not be copied forever.
                if copying > options.timeout && renewals_left > 0 {
                    renewals_left -= 1;
                    time_left = options.timeout;
                }
                (reason, pause.max(RETRY_PAUSE))
            }
            Err(Error::Damaged(reason)) => (reason, RETRY_PAUSE),
            result => break result,
        };
        io.forget_reads();
        let spent = io.now().since(started).0.saturating_sub(copying.0) + pause.0;
        let Some(left) = time_left.0.checked_sub(spent) else { break Err(Error::changed(reason)) };
        time_left = Duration(left);
        io.host.report(Progress::Retrying(&reason));
        io.sleep_until(io.now() + pause).await;
    };
    io.renewals.clear();
    attempt.broadcast(io, Step::Release).await;
    if let (Err(error), Some(packer)) = (&result, &mut packer) {
        // After a failure of the store, a marker could list a chunk that is missing, or the manifest could still appear.
        _ = packer.abandon(io, !matches!(error, Error::Io(_))).await;
    }
    result
}

async fn try_once(
    io: &mut Io<'_>,
    attempt: &mut Attempt,
    packer: &mut Option<Packer>,
    options: CreateOptions,
    copying: &mut Duration,
) -> Result<Summary, Error> {
    let cluster = attempt.describe(io).await?;
    let packer = match packer {
        Some(packer) => packer,
        None => packer.insert(Packer::open(io, options.id, cluster, options.is_full, options.chunk_bytes).await?),
    };
    let cut = attempt.cut(io).await?;
    if cut.image.cluster() != packer.summary.cluster() {
        return Err(Error::Refused("the brokers belong to different clusters: check --bootstrap-server".to_owned()));
    }
    let started = io.now();
    let pace = Pace { rate: options.rate, next: started, done: 0, total: 0 };
    let mut copier = Copier { io, attempt, packer, cut: &cut, pace, files: Vec::new() };
    let result = copier.copy(cluster).await;
    let files = copier.files;
    packer.end_file();
    *copying = io.now().since(started);
    result?;
    let summary = &mut packer.summary;
    summary.time_ms = cut.time.0;
    summary.level = cut.image.level().0;
    summary.topics = cut.image.topics().len() as u64;
    summary.partitions = cut.image.partitions() as u64;
    summary.bytes = files.iter().map(File::len).sum();
    packer
        .complete(
            io,
            &Manifest { pins: cut.pins.into_values().map(|(_, pin)| pin).collect(), files, omitted: Vec::new() },
        )
        .await?;
    Ok(packer.summary.clone())
}

/// Limits the rate of the reads, and reports their progress.
struct Pace {
    rate: Option<u64>,
    /// When the bytes so far are due.
    next: Instant,
    done: u64,
    total: u64,
}

impl Pace {
    /// The reads in flight are not limited, so they must be small at a low rate.
    fn piece_bytes(&self) -> u32 {
        self.rate.map_or(u64::MAX, |rate| rate / 16).clamp(1_024, READ_BYTES_MAX.into()) as u32
    }

    async fn add(&mut self, io: &mut Io<'_>, bytes: usize) {
        self.done += bytes as u64;
        io.host.report(Progress::Bytes(self.done, self.total.max(self.done)));
        if let Some(rate) = self.rate {
            // Time that was lost does not become a burst.
            let earliest = Instant(io.now().0.saturating_sub(Duration::from_millis(100).0));
            self.next = self.next.max(earliest) + Duration(bytes as u64 * 1_000_000 / rate.max(1));
            io.sleep_until(self.next).await;
        }
    }
}

/// A pinned file. `file` has the extents of the start that is stored already.
struct Wanted {
    file: File,
    id: FileId,
    len: u64,
    crc: u32,
}

type Remote = (RaftGroupId, Index, RemoteSegment);

/// Copies the files of one cut.
struct Copier<'a, 'b> {
    io: &'a mut Io<'b>,
    attempt: &'a Attempt,
    packer: &'a mut Packer,
    cut: &'a Cut,
    pace: Pace,
    files: Vec<File>,
}

impl Copier<'_, '_> {
    async fn copy(&mut self, cluster: ClusterId) -> Result<(), Error> {
        let mut states = Vec::new();
        // The newest topics come first, because they are the likeliest to be deleted meanwhile.
        for (group, (_, pin)) in self.cut.pins.iter().rev() {
            let manifest = cut::log_manifest(pin)?;
            let file = File::new(*group, Kind::State, Offset(0)..Offset(0));
            states.push(Wanted { file, id: manifest.state, len: manifest.state_len, crc: manifest.state_crc });
        }
        let mut local = Vec::new();
        let mut remote = Vec::new();
        let pins = &self.cut.pins;
        let mut visit = |group: RaftGroupId, blob: Bytes| {
            let log = cut::decode_pinned(blob, &cut::log_manifest(&pins[&group].1)?)?;
            local.extend(log.files().map(|it| Wanted {
                file: File::local(group, &it),
                id: it.id,
                len: it.len,
                crc: it.crc,
            }));
            remote.extend(log.remote_segments().map(|(generation, segment)| (group, generation, segment)));
            Ok(())
        };
        self.pull(&states, &mut visit).await?;

        remote.retain(|(group, _, segment)| !self.inherit_remote(*group, segment));
        local.iter_mut().for_each(|wanted| self.inherit(wanted));
        self.pace.total = self.pace.done + local.iter().map(|it| it.len - it.file.len()).sum::<u64>();
        self.pace.total += remote.iter().map(|(.., segment)| segment.bytes).sum::<u64>();
        // Nothing pins the remote segments, so those that the cluster will delete next come first.
        remote.sort_by_key(|(.., segment)| segment.appended);
        for batch in remote.chunks(REMOTE_BATCH) {
            self.download(cluster, batch).await?;
        }
        while !local.is_empty() {
            local = self.pull(&local, &mut |_, _| Ok(())).await?;
        }
        Ok(())
    }

    /// Gives a file the extents of a stored copy, or else those of the longest segment that may be its start.
    fn inherit(&self, wanted: &mut Wanted) {
        let may_start = |it: &&File| match it.len() {
            len if len == wanted.len => it.crc() == wanted.crc,
            len => len < wanted.len && wanted.file.kind() == Kind::Segment,
        };
        let longest = self.packer.candidates(&wanted.file).filter(may_start).max_by_key(|it| it.len());
        wanted.file.extents = longest.map(|file| file.extents.clone()).unwrap_or_default();
    }

    /// Adds both files of a remote segment if they are stored, and returns whether they are.
    fn inherit_remote(&mut self, group: RaftGroupId, segment: &RemoteSegment) -> bool {
        let [batches, summary] = [(Kind::RemoteSegment, segment.bytes), (Kind::RemoteSummary, segment.summary_bytes)]
            .map(|(kind, len)| {
                let file = remote_file(group, kind, segment);
                let mut stored = self.packer.candidates(&file);
                stored.find(|it| it.summary_hash == file.summary_hash && it.len() == len).cloned()
            });
        batches.zip(summary).map(|(batches, summary)| self.files.extend([batches, summary])).is_some()
    }

    /// Begins a file. A chunk holds one topic, so that a prune frees the records of a deleted one.
    async fn begin(&mut self, file: File) -> Result<(), Error> {
        let topic = |it: &File| {
            let (topic, ..) = self.cut.image.partition_of(RaftGroupId(it.group))?;
            (it.kind() != Kind::State).then_some(topic.id)
        };
        if self.files.last().is_none_or(|last| topic(last) != topic(&file)) {
            self.packer.end_chunk(self.io).await?;
        }
        self.packer.current = file;
        Ok(())
    }

    /// Copies pinned files, and passes each state blob to `visit`. Returns those whose inherited start was wrong.
    async fn pull(
        &mut self,
        files: &[Wanted],
        visit: &mut dyn FnMut(RaftGroupId, Bytes) -> Result<(), Error>,
    ) -> Result<Vec<Wanted>, Error> {
        let attempt = self.attempt;
        let cut = self.cut;
        let piece = self.pace.piece_bytes();
        let pin = |it: &Wanted| &cut.pins[&RaftGroupId(it.file.group)];
        let mut reads =
            Reads::new(files.iter().flat_map(|it| attempt.reads(pin(it), it.id, it.file.len()..it.len, piece)));
        let mut again = Vec::new();
        for wanted in files {
            let group = RaftGroupId(wanted.file.group);
            let (node, _) = pin(wanted);
            let mut blob = BytesMut::new();
            self.begin(wanted.file.clone()).await?;
            for _ in 0..(wanted.len - wanted.file.len()).div_ceil(piece.into()) {
                let bytes = match cut::response(Some(*node), reads.next(self.io).await) {
                    Err(Error::Changed(reason, _)) => {
                        return Err(Error::changed(format!("{}: {reason}", describe(&cut.image, &wanted.file))));
                    }
                    response => response?.bytes,
                };
                if wanted.file.kind() == Kind::State {
                    blob.extend_from_slice(&bytes);
                }
                self.packer.append(self.io, &bytes).await?;
                self.pace.add(self.io, bytes.len()).await;
            }
            if wanted.file.kind() == Kind::State {
                visit(group, blob.freeze())?;
            }
            if (self.packer.current.len(), self.packer.current.crc()) == (wanted.len, wanted.crc) {
                self.files.push(self.packer.end_file());
                continue;
            }
            self.packer.current = File::default();
            self.packer.forget_candidates(&wanted.file);
            if wanted.file.extents.is_empty() {
                // The broker then repairs the file, or leaves the partition to a healthy replica.
                let range = PinnedRange { group: group.0, ..PinnedRange::default() };
                self.io.host.start(attempt.request(Some(*node), Step::Scrub, Some(range)));
                return Err(Error::Damaged(format!(
                    "broker {node} has damaged {}",
                    describe(&cut.image, &wanted.file)
                )));
            }
            again.push(Wanted { file: File { extents: Vec::new(), ..wanted.file.clone() }, ..*wanted });
        }
        Ok(again)
    }

    /// Copies segments from the store of tiered storage.
    async fn download(&mut self, cluster: ClusterId, segments: &[Remote]) -> Result<(), Error> {
        let image = &*self.cut.image;
        let name = |(group, generation, _): &Remote, object: Object| {
            object.under(&remote_prefix(image, cluster, *group, *generation))
        };
        let get = |name| Op::Remote(StoreCommand::Get { name, range: None });
        let unusable = |remote: &Remote, object: Object, failure: Failure| {
            let file = describe(image, &remote_file(remote.0, Kind::RemoteSegment, &remote.2));
            match failure {
                Failure::Missing => Error::changed(format!(
                    "{file}: the object {} is missing or damaged; check --remote-store",
                    name(remote, object)
                )),
                Failure::Refused(reason) => Error::Refused(format!("{file}: {reason}")),
                Failure::Failed(_) | Failure::Unreadable(_) | Failure::Protected(_) => failure.into(),
            }
        };
        let mut reads = Reads::new(segments.iter().map(|it| get(name(it, it.2.summary()))));
        let mut missing = Vec::new();
        for remote @ (group, _, segment) in segments {
            let unusable = |failure| unusable(remote, segment.summary(), failure);
            let bytes = reads.next(self.io).await.map_err(unusable)?.bytes;
            let summary = SegmentSummary::decode(bytes.clone(), segment.summary_hash);
            let summary = summary.map_err(|_| unusable(Failure::Missing))?;
            let mut file = remote_file(*group, Kind::RemoteSegment, segment);
            let is_same = |it: &&File| (it.len(), it.crc()) == (summary.layout.len, summary.crc());
            file.extents = self.packer.candidates(&file).find(is_same).map_or(Vec::new(), |it| it.extents.clone());
            let mut chunks = Vec::new();
            if file.extents.is_empty() {
                chunks.extend(summary.chunks(segment.folder()).map(|(object, _)| object));
            }
            missing.push((remote, chunks, file, bytes));
        }
        let names = missing.iter().flat_map(|(remote, chunks, ..)| chunks.iter().map(|it| name(remote, *it)));
        let mut reads = Reads::new(names.map(get));
        for (remote, chunks, file, summary) in &missing {
            self.begin(file.clone()).await?;
            for &chunk in chunks {
                let read = reads.next(self.io).await;
                let read =
                    read.and_then(|it| if chunk.holds(&it.bytes) { Ok(it.bytes) } else { Err(Failure::Missing) });
                let bytes = read.map_err(|failure| unusable(remote, chunk, failure))?;
                self.packer.append(self.io, &bytes).await?;
                self.pace.add(self.io, bytes.len()).await;
            }
            self.files.push(self.packer.end_file());
            self.begin(remote_file(remote.0, Kind::RemoteSummary, &remote.2)).await?;
            self.packer.append(self.io, summary).await?;
            self.files.push(self.packer.end_file());
        }
        Ok(())
    }
}

fn remote_file(group: RaftGroupId, kind: Kind, segment: &RemoteSegment) -> File {
    File { summary_hash: segment.summary_hash.0.to_vec().into(), ..File::new(group, kind, segment.base..segment.end) }
}
