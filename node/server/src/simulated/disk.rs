//! An in-memory disk. Each operation has a random latency, so concurrent operations complete in any order.
//!
//! Completed operations survive a process kill. Operations in flight at that time have no effect.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use madsim::rand::Rng;
use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_protocol::id::{DirectoryId, FileId, OpId};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::random;
use crate::disk::{Counts, Report};

/// The maximum latency of an operation. The minimum is madsim's shortest sleep.
const LATENCY_MAX: Duration = Duration::from_millis(4);
/// The unit in which file contents are allocated.
const PAGE: u64 = 4096;

/// The data directory of a simulated node, which outlives the node's process. Clones share the same contents.
#[derive(Clone, Debug)]
pub struct MemoryDir {
    directory: DirectoryId,
    content: Arc<Mutex<Content>>,
}

#[derive(Debug, Default)]
struct Content {
    boots: u64,
    files: BTreeMap<FileId, File>,
}

/// A sparse file. Unwritten ranges read as zeros.
#[derive(Debug, Default)]
struct File {
    len: u64,
    pages: BTreeMap<u64, Box<[u8]>>,
}

impl File {
    fn write(&mut self, mut at: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let page = self.pages.entry(at / PAGE).or_insert_with(|| vec![0; PAGE as usize].into());
            let start = (at % PAGE) as usize;
            let count = bytes.len().min(page.len() - start);
            page[start..start + count].copy_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            at += count as u64;
        }
        self.len = self.len.max(at);
    }

    fn read(&self, at: u64, len: u64) -> Bytes {
        let end = at.saturating_add(len).min(self.len);
        let mut bytes = vec![0; end.saturating_sub(at) as usize];
        let mut done = 0;
        while done < bytes.len() {
            let position = at + done as u64;
            let start = (position % PAGE) as usize;
            let count = (bytes.len() - done).min(PAGE as usize - start);
            if let Some(page) = self.pages.get(&(position / PAGE)) {
                bytes[done..done + count].copy_from_slice(&page[start..start + count]);
            }
            done += count;
        }
        Bytes::from(bytes)
    }

    fn truncate(&mut self, len: u64) {
        if len < self.len {
            self.len = len;
            self.pages.split_off(&len.div_ceil(PAGE));
            if let Some(page) = self.pages.get_mut(&(len / PAGE)) {
                page[(len % PAGE) as usize..].fill(0);
            }
        }
    }
}

impl Content {
    fn run(&mut self, command: DiskCommand) -> DiskResult {
        match command {
            DiskCommand::List => {
                let listed = self.files.iter().map(|(file, content)| (*file, content.len));
                return Ok(DiskOutput::Listed(listed.collect()));
            }
            DiskCommand::Read { file, at, len } => return Ok(DiskOutput::Read(self.file(file)?.read(at, len))),
            DiskCommand::Write { file, mut at, bytes, durable: _, cold: _ } => {
                let open = self.file(file)?;
                let end = at + bytes.iter().map(|slice| slice.len() as u64).sum::<u64>();
                assert!(end <= open.len, "write to {file:?} ends at {end}, beyond its length of {}", open.len);
                for slice in bytes {
                    open.write(at, &slice);
                    at += slice.len() as u64;
                }
            }
            DiskCommand::Sync { files } => {
                for file in files {
                    self.file(file)?;
                }
            }
            DiskCommand::Allocate { file, len } => {
                let open = self.files.entry(file).or_default();
                open.len = open.len.max(len);
            }
            DiskCommand::Truncate { file, len } => self.file(file)?.truncate(len),
            DiskCommand::ReadRanges { ranges, .. } => return FileRange::read_all(&ranges, |read| self.run(read)),
            DiskCommand::Discard { file, ranges } => {
                let open = self.file(file)?;
                ranges
                    .into_iter()
                    .for_each(|range| open.write(range.start, &vec![0; (range.end - range.start) as usize]));
            }
            DiskCommand::Remove { file } => drop(self.files.remove(&file)),
        }
        Ok(DiskOutput::Done)
    }

    fn file(&mut self, file: FileId) -> Result<&mut File, DiskError> {
        self.files.get_mut(&file).ok_or(DiskError::Missing)
    }
}

impl MemoryDir {
    /// Creates an empty directory. Must be called within a simulation, whose seed determines the directory id.
    pub fn blank() -> Self {
        Self { directory: DirectoryId(random()), content: Arc::default() }
    }

    pub(crate) fn directory(&self) -> DirectoryId {
        self.directory
    }

    /// Increments the boot counter and returns it.
    pub(crate) fn boot(&self) -> u64 {
        let mut content = self.content();
        content.boots += 1;
        content.boots
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().expect("lock is not poisoned")
    }
}

/// A process's handle to its simulated disk.
#[derive(Debug)]
pub(crate) struct Disk {
    dir: MemoryDir,
    report: Box<dyn DynReport>,
    abandoned: Arc<AtomicBool>,
    /// Each operation in flight holds a clone of the sender, so the channel closes when all have completed.
    in_flight: (mpsc::Sender<()>, mpsc::Receiver<()>),
    counts: Arc<Counts>,
}

/// An object-safe [`Report`].
trait DynReport: Send + std::fmt::Debug {
    fn callback(&self) -> Box<dyn FnOnce(OpId, DiskResult) + Send>;
}

#[derive(Debug)]
struct Reporter<R>(R);

impl<R: Report + std::fmt::Debug> DynReport for Reporter<R> {
    fn callback(&self) -> Box<dyn FnOnce(OpId, DiskResult) + Send> {
        let report = self.0.clone();
        Box::new(move |op, result| report.done(op, result))
    }
}

impl Disk {
    pub(crate) fn start(dir: &MemoryDir, report: impl Report + std::fmt::Debug) -> Self {
        Self {
            dir: dir.clone(),
            report: Box::new(Reporter(report)),
            abandoned: Arc::default(),
            in_flight: mpsc::channel(1),
            counts: Arc::default(),
        }
    }

    /// The activity counters, which stay at zero in a simulation.
    pub(crate) fn counts(&self) -> &Arc<Counts> {
        &self.counts
    }

    /// Starts an operation.
    pub(crate) fn submit(&self, op: OpId, command: DiskCommand) {
        let latency = madsim::rand::thread_rng().gen_range(Duration::ZERO..LATENCY_MAX);
        let (dir, report) = (self.dir.clone(), self.report.callback());
        let (abandoned, in_flight_guard) = (Arc::clone(&self.abandoned), self.in_flight.0.clone());
        tokio::spawn(async move {
            sleep(latency).await;
            if !abandoned.load(Ordering::Acquire) {
                let result = dir.content().run(command);
                report(op, result);
            }
            drop(in_flight_guard);
        });
    }

    /// Waits for all operations in flight to complete.
    pub(crate) async fn finish(self) {
        let (sender, mut receiver) = self.in_flight;
        drop(sender);
        assert!(receiver.recv().await.is_none(), "no value is ever sent on this channel");
    }

    /// Discards the operations in flight, as a kill would.
    pub(crate) fn abandon(self) {
        self.abandoned.store(true, Ordering::Release);
    }
}
