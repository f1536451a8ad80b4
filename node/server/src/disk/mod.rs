//! Executes [`DiskCommand`]s on the files of the data directory, with a thread ("lane") for each kind of work.
//!
//! - Every operation is reported exactly once, from the thread that executed it, unless the disk is abandoned.
//! - Separate lanes keep journal writes, which clients wait for, from queueing behind segment syncs and file
//!   allocation.
//! - Concurrent operations complete in any order, even within a lane. The core does not rely on their order.
//! - Operations that queue up in a busy lane run as one batch that syncs each file once, so ten thousand small
//!   checkpoints need far fewer syncs.
//! - Segments are also synced in the background, which leaves little for a checkpoint to sync. Segments that are
//!   unlikely to be read, such as a follower's, are then evicted from the page cache in favour of those that clients
//!   read.
//!
//! This module does not interpret file contents. A file's kind only selects its lane and how its space is allocated.

mod counts;
mod direct;
mod executor;
mod files;
mod reads;
pub(crate) mod space;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tidelog_broker::disk::{DiskCommand, DiskError, DiskResult, FileRange};
use tidelog_protocol::id::{FileId, FileKind, OpId};

use crate::buffer_pool::BufferPool;

pub use counts::Counts;
pub(crate) use executor::is_full;

pub use executor::Executor;
pub use files::Files;

/// The kind of work that a disk thread does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lane {
    /// Durable journal writes, which clients wait for.
    Journal,
    /// All other writes, mostly into the page cache.
    Write,
    /// Reads, distributed round-robin over several threads.
    Read(usize),
    /// Prefetching. No read waits for it, and it joins the ranges of concurrent reads.
    Prefetch,
    /// File syncs.
    Sync,
    /// Allocating, truncating, removing and listing files.
    Space,
    /// Punching holes, which can take thousands of calls for one file.
    Discard,
}

/// The bounds on the number of reading threads, which is otherwise that of the cores.
const READERS_MIN: usize = 3;
const READERS_MAX: usize = 16;
/// After a larger block the disk limits the throughput, so the journal's thread does nothing but write the next one.
const SMALL_BLOCK_BYTES_MAX: u64 = 256 * 1024;
/// The most operations in one batch.
const BATCH_MAX: usize = 512;
/// A background sync starts whenever this many bytes have been written to segments.
const EARLY_SYNC_BYTES: u64 = 32 * 1024 * 1024;
/// With many segments it waits for this much per file, because each takes a sync of its own.
const EARLY_SYNC_FILE_BYTES: u64 = 512 * 1024;
const EARLY_SYNC_BYTES_MAX: u64 = 512 * 1024 * 1024;

impl Lane {
    /// Selects the lane for a command. A read goes to the thread `reader`.
    fn of(command: &DiskCommand, reader: usize) -> Self {
        match command {
            DiskCommand::Write { file, durable, .. } => match (file.kind(), durable) {
                (FileKind::Journal, true) => Self::Journal,
                (
                    FileKind::Journal
                    | FileKind::Segment
                    | FileKind::SegmentIndex
                    | FileKind::State
                    | FileKind::Formation,
                    _,
                ) => Self::Write,
            },
            DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. } => Self::Read(reader),
            DiskCommand::Sync { .. } => Self::Sync,
            DiskCommand::Discard { .. } => Self::Discard,
            DiskCommand::List
            | DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::Remove { .. } => Self::Space,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Journal => "disk-journal",
            Self::Write => "disk-write",
            Self::Read(_) => "disk-read",
            Self::Prefetch => "disk-prefetch",
            Self::Sync => "disk-sync",
            Self::Space => "disk-space",
            Self::Discard => "disk-discard",
        }
    }

    /// The most queued operations that this lane runs as one batch.
    fn batch_max(self) -> usize {
        match self {
            Self::Write | Self::Prefetch | Self::Sync | Self::Space => BATCH_MAX,
            // These are latency-sensitive, so each is reported as soon as it completes.
            Self::Journal | Self::Read(_) | Self::Discard => 1,
        }
    }
}

/// An item in a lane's queue.
#[derive(Debug)]
enum Work {
    /// A command whose result is reported.
    Command(OpId, DiskCommand),
    /// A background sync of these files. The cold ones are then evicted from the page cache.
    EarlySync(BTreeMap<FileId, Cold>),
    /// Ranges that will be read soon.
    Prefetch(Vec<FileRange>),
}

/// Whether the data last written to a file is unlikely to be read.
type Cold = bool;

fn written_bytes(command: &DiskCommand) -> u64 {
    let DiskCommand::Write { bytes, .. } = command else { return 0 };
    bytes.iter().map(|slice| slice.len() as u64).sum()
}

/// Segment writes since the last background sync.
#[derive(Debug, Default)]
struct Unsynced {
    files: BTreeMap<FileId, Cold>,
    bytes: u64,
}

impl Unsynced {
    fn add(&mut self, command: &DiskCommand) {
        if let DiskCommand::Write { file, durable: false, cold, .. } = command
            && file.kind() == FileKind::Segment
        {
            self.files.insert(*file, *cold);
            self.bytes += written_bytes(command);
        }
    }

    fn take_if_due(&mut self) -> Option<BTreeMap<FileId, Cold>> {
        let due = EARLY_SYNC_BYTES.max(self.files.len() as u64 * EARLY_SYNC_FILE_BYTES).min(EARLY_SYNC_BYTES_MAX);
        (self.bytes >= due).then(|| std::mem::take(self).files)
    }
}

/// The thread of one lane.
struct Worker<R> {
    lane: Lane,
    inbox: mpsc::Receiver<Work>,
    executor: Executor,
    report: R,
    abandoned: Arc<AtomicBool>,
    /// The queue of the sync lane. Only the write lane has it, to request background syncs.
    syncer: Option<mpsc::Sender<Work>>,
}

impl<R: Report> Worker<R> {
    fn work(mut self) {
        let report = self.report.clone();
        let _panic_guard = PanicGuard(&report, self.lane.name());
        let mut unsynced = Unsynced::default();
        while let Ok(first) = self.inbox.recv() {
            let mut early = BTreeMap::new();
            let mut prefetch = Vec::new();
            let (mut ops, mut commands) = (Vec::new(), Vec::new());
            let more = std::iter::from_fn(|| self.inbox.try_recv().ok()).take(self.lane.batch_max() - 1);
            for work in std::iter::once(first).chain(more) {
                match work {
                    Work::Command(op, command) => {
                        ops.push(op);
                        commands.push(command);
                    }
                    Work::EarlySync(files) => early.extend(files),
                    Work::Prefetch(ranges) => prefetch.extend(ranges),
                }
            }
            if self.abandoned.load(Ordering::Acquire) {
                break;
            }
            if self.syncer.is_some() {
                commands.iter().for_each(|command| unsynced.add(command));
            }
            let is_small = commands.iter().map(written_bytes).sum::<u64>() <= SMALL_BLOCK_BYTES_MAX;
            let started = Instant::now();
            let results = self.executor.run_all(commands);
            if matches!(self.lane, Lane::Space | Lane::Discard)
                || results.iter().any(|result| matches!(result, Err(DiskError::Full)))
            {
                report.space_changed();
            }
            for (op, result) in ops.into_iter().zip(results) {
                if self.lane == Lane::Journal {
                    report.synced(FileKind::Journal, started.elapsed());
                }
                if self.lane == Lane::Journal && is_small {
                    report.small_block_done(op, result);
                } else {
                    report.done(op, result);
                }
            }
            self.executor.prefetch(prefetch);
            self.executor.sync_early(&early);
            if self.lane == Lane::Sync {
                report.synced(FileKind::Segment, started.elapsed());
            }
            if let (Some(syncer), Some(files)) = (&self.syncer, unsynced.take_if_due()) {
                // Fails only if the sync thread has panicked, which is reported separately.
                let _ = syncer.send(Work::EarlySync(files));
            }
        }
    }
}

/// Receives the results of disk operations. Its methods are called on the disk threads.
pub trait Report: Clone + Send + 'static {
    /// Reports that operation `op` has completed.
    fn done(&self, op: OpId, result: DiskResult);
    /// Like [`Self::done`], for a small durable journal write. The next write waits until this returns.
    fn small_block_done(&self, op: OpId, result: DiskResult) {
        self.done(op, result);
    }
    /// Reports that the named thread has panicked. Its pending operations never complete.
    fn panicked(&self, thread: &'static str);
    /// Reports the duration of a durable journal write, or of a sync of segments together with their indexes and state
    /// files.
    fn synced(&self, _kind: FileKind, _duration: Duration) {}
    /// Reports that the free disk space may have changed. The results of the operations that changed it follow.
    fn space_changed(&self) {}
}

/// The threads that execute the core's disk commands.
#[derive(Debug)]
pub struct Disk {
    lanes: Vec<(Lane, mpsc::Sender<Work>)>,
    threads: Vec<JoinHandle<()>>,
    abandoned: Arc<AtomicBool>,
    readers: usize,
    submitted: AtomicUsize,
    counts: Arc<Counts>,
    /// The memory for reads, which the network tasks share.
    pub(crate) pool: BufferPool,
}

impl Disk {
    /// Starts the threads for `directory`. At most `files_max` file handles are cached.
    pub fn start(directory: &Path, files_max: usize, report: impl Report) -> io::Result<Self> {
        let files = Arc::new(Files::open(directory, files_max)?);
        let readers = std::thread::available_parallelism().map_or(1, usize::from).clamp(READERS_MIN, READERS_MAX);
        let single = [Lane::Journal, Lane::Write, Lane::Prefetch, Lane::Sync, Lane::Space, Lane::Discard];
        let (lanes, inboxes): (Vec<_>, Vec<_>) = single
            .into_iter()
            .chain((0..readers).map(Lane::Read))
            .map(|lane| {
                let (sender, inbox) = mpsc::channel();
                ((lane, sender), (lane, inbox))
            })
            .unzip();
        let abandoned = Arc::new(AtomicBool::new(false));
        let mut disk = Self {
            lanes,
            threads: Vec::new(),
            abandoned: Arc::clone(&abandoned),
            readers,
            submitted: AtomicUsize::new(0),
            counts: Arc::clone(files.counts()),
            pool: files.pool.clone(),
        };
        for (lane, inbox) in inboxes {
            let worker = Worker {
                lane,
                inbox,
                executor: Executor::new(Arc::clone(&files)),
                report: report.clone(),
                abandoned: Arc::clone(&abandoned),
                // This sender keeps the sync thread alive until the write thread exits, so no request is lost.
                syncer: (lane == Lane::Write).then(|| disk.sender(Lane::Sync).clone()),
            };
            disk.threads.push(std::thread::Builder::new().name(lane.name().to_owned()).spawn(|| worker.work())?);
        }
        Ok(disk)
    }

    /// The activity counters of this disk.
    pub fn counts(&self) -> &Arc<Counts> {
        &self.counts
    }

    fn sender(&self, lane: Lane) -> &mpsc::Sender<Work> {
        let found = self.lanes.iter().find(|(name, _)| *name == lane);
        &found.expect("every lane has a thread").1
    }

    /// Queues an operation. Its result goes to the [`Report`].
    pub fn submit(&self, op: OpId, command: DiskCommand) {
        let nth = self.submitted.fetch_add(1, Ordering::Relaxed);
        let upcoming = reads::upcoming(&command);
        // Sending fails only if the lane's thread has panicked, which is reported separately.
        let _ = self.sender(Lane::of(&command, nth % self.readers)).send(Work::Command(op, command));
        if !upcoming.is_empty() {
            let _ = self.sender(Lane::Prefetch).send(Work::Prefetch(upcoming));
        }
    }

    /// Completes all queued operations, then stops the threads.
    pub fn finish(mut self) {
        self.join();
    }

    /// Stops the threads after their current batch. Queued operations are discarded, as in a crash.
    pub fn abandon(mut self) {
        self.abandoned.store(true, Ordering::Release);
        self.join();
    }

    fn join(&mut self) {
        self.lanes.clear();
        for thread in self.threads.drain(..) {
            // A thread that panicked has already reported it.
            let _ = thread.join();
        }
    }
}

/// Reports a panic when it is dropped during unwinding.
struct PanicGuard<'a, R: Report>(&'a R, &'static str);

impl<R: Report> Drop for PanicGuard<'_, R> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.panicked(self.1);
        }
    }
}
