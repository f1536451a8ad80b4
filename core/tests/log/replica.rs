//! A log on a disk that does one thing after the other, but for the commands that a test holds back.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::log::{Compacted, Done, Log, Manifest, Progress, Read, ReadError, Settings, SnapshotReceiver};
use tidelog_protocol::id::{FileId, FileIds, FileKind, Offset};
use tidelog_protocol::kafka::batch::{Batch, Builder, Check, validate, views};
use tidelog_protocol::time::Timestamp;

use super::support::{batch, settings};
use crate::support::disk::MemoryDisk;

pub(crate) const PIECE_BYTES: u32 = 1_000;
/// No bound.
pub(crate) const END: Offset = Offset(i64::MAX);

/// A command that is out, and its tag.
pub(crate) type Held = (u64, DiskCommand);

pub(crate) struct Replica {
    pub(crate) log: Log,
    pub(crate) disk: MemoryDisk,
    pub(crate) ids: FileIds,
    /// What the disk has done for the log.
    pub(crate) ran: Vec<DiskCommand>,
    out: VecDeque<Held>,
    dones: Vec<Done>,
}

/// A batch of one record.
pub(crate) fn keyed(key: u8, timestamp: i64) -> Batch {
    let mut builder = Builder::new();
    builder.push(Timestamp(timestamp), Some(&[key]), Some(&[b'v'; 100]), &[]);
    validate(Some(builder.build())).expect("the builder makes good batches")
}

impl Replica {
    pub(crate) fn empty(boot: u64, settings: Settings) -> Self {
        let (log, disk, ids) = (Log::new(settings), MemoryDisk::default(), FileIds::new(boot));
        Self { log, disk, ids, ran: Vec::new(), out: VecDeque::new(), dones: Vec::new() }
    }

    /// With so many batches, of which six fill a segment. Its files are named after `boot`.
    pub(crate) fn new(boot: u64, batches: usize) -> Self {
        let mut replica = Self::empty(boot, settings());
        replica.append(batches);
        replica
    }

    /// With a segment for each word and a record for each letter, which is its key; the offset is its timestamp. The last is active.
    pub(crate) fn of_keys(boot: u64, words: &str) -> Self {
        let mut replica = Self::empty(boot, settings());
        replica.append_keys(words);
        replica.checkpoint();
        replica
    }

    pub(crate) fn content(&self, file: FileId) -> Option<Bytes> {
        self.disk.files.get(&file).map(|file| Bytes::copy_from_slice(file))
    }

    pub(crate) fn put(&mut self, batch: &Batch) {
        let stored = batch.assign(self.log.next_offset(), 1);
        if self.log.is_filled_by(stored.len()) {
            self.log.roll();
        }
        self.log.append(stored, Timestamp(self.log.next_offset().0));
    }

    pub(crate) fn append(&mut self, count: usize) {
        (0..count).for_each(|_| self.put(&batch(&[7, 8], 500)));
    }

    pub(crate) fn append_keys(&mut self, words: &str) {
        for key in words.bytes() {
            match key {
                b' ' => self.log.roll(),
                _ => self.put(&keyed(key, self.log.next_offset().0)),
            }
        }
    }

    pub(crate) fn commands(&mut self) -> Vec<Held> {
        let mut commands = Vec::new();
        self.log.commands(&mut self.ids, &mut commands);
        self.log.check();
        commands
    }

    pub(crate) fn end(&mut self, (tag, command): Held) -> Vec<Done> {
        let result = self.disk.run(&command);
        self.ran.push(command);
        self.log.done(tag, result)
    }

    /// Ends the oldest command, or else a computation. False if the log wants nothing.
    pub(crate) fn step(&mut self) -> bool {
        let commands = self.commands();
        self.out.extend(commands);
        if let Some(oldest) = self.out.pop_front() {
            let dones = self.end(oldest);
            self.dones.extend(dones);
            return true;
        }
        self.log.take_job().map(|job| self.log.computed(job.run())).is_some()
    }

    /// Runs the log until it wants such a command, which is not carried out.
    pub(crate) fn hold(&mut self, such: impl Fn(&DiskCommand) -> bool) -> Held {
        loop {
            let commands = self.commands();
            self.out.extend(commands);
            if let Some(at) = self.out.iter().position(|(_, command)| such(command)) {
                return self.out.remove(at).expect("it is there");
            }
            assert!(self.step(), "no such command comes");
        }
    }

    /// Runs the log until it wants nothing more.
    pub(crate) fn settle(&mut self) -> Vec<Done> {
        assert!((0..10_000).any(|_| !self.step()), "the log never comes to rest");
        std::mem::take(&mut self.dones)
    }

    pub(crate) fn flush(&mut self) -> Vec<Done> {
        self.log.flush();
        self.settle()
    }

    /// Brings the checkpoint that was begun to its end.
    pub(crate) fn mark(&mut self) -> Manifest {
        let ready = self.settle().into_iter().find_map(|done| match done {
            Done::CheckpointReady(manifest) => Some(manifest),
            _ => None,
        });
        self.log.checkpoint_recorded();
        self.settle();
        ready.expect("a checkpoint comes to its end")
    }

    pub(crate) fn checkpoint(&mut self) -> Manifest {
        self.log.checkpoint(Bytes::from_static(b"extra"), 3);
        self.mark()
    }

    /// Loses power and all that was not synced, and starts from a mark as the owner of a log does.
    pub(crate) fn restart(&mut self, manifest: Manifest) {
        self.disk.lose_power(&mut || false);
        self.log = Log::restore(settings(), manifest);
        assert!(matches!(self.settle()[..], [Done::Restored { .. }]));
        self.log.compare(&self.disk.listing().into_iter().collect());
    }

    pub(crate) fn begin_compaction(&mut self, to: i64) {
        let goal = Compacted { to: Offset(to), tombstones_to: Offset(0) };
        assert_eq!(self.log.compact(goal, self.log.segment_bytes(), 7), Ok(()));
    }

    /// Compacts, with the checkpoints that this needs.
    pub(crate) fn compact(&mut self, to: i64) -> Manifest {
        self.begin_compaction(to);
        loop {
            self.settle();
            assert!(self.log.wants_checkpoint());
            let is_last = !self.log.is_compacting();
            let manifest = self.checkpoint();
            if is_last {
                return manifest;
            }
        }
    }

    /// Where the batches begin that one read gives.
    pub(crate) fn read(&mut self, from: i64, below: Offset, max_bytes: u64) -> Result<Vec<i64>, ReadError> {
        let batches = match self.log.read(Offset(from), below, max_bytes, true) {
            Read::Ready(batches) => batches,
            Read::Pending(_) => match self.settle().pop() {
                Some(Done::Read(_, batches)) => batches?,
                other => panic!("{other:?}"),
            },
            Read::AtEnd => Vec::new(),
            Read::OutOfRange => return Err(ReadError::OutOfRange),
        };
        Ok(views(batches.concat().into(), Check::Crc).map(|view| view.expect("whole").base_offset().0).collect())
    }

    /// Where all batches begin.
    pub(crate) fn offsets(&mut self) -> Vec<i64> {
        let mut offsets: Vec<i64> = Vec::new();
        loop {
            let from = offsets.last().map_or(self.log.first_readable().0, |last| last + 1);
            match self.read(from, END, 10_000).expect("it can be read") {
                more if more.is_empty() => return offsets,
                more => offsets.extend(more),
            }
        }
    }

    /// The first file of a kind.
    pub(crate) fn file(&self, kind: FileKind) -> FileId {
        self.log.files().filter(|file| file.kind() == kind).min().expect("there is one")
    }

    pub(crate) fn cut(&mut self, file: FileId, len: usize) {
        self.disk.files.get_mut(&file).expect("it is there").truncate(len);
    }

    pub(crate) fn flip(&mut self, file: FileId, at: usize) {
        self.disk.files.get_mut(&file).expect("it is there").flip(at);
    }

    /// The first file that is known to be damaged.
    pub(crate) fn damaged(&self) -> Option<FileId> {
        self.log.damage().map(|(file, _)| file)
    }

    /// Takes the pieces that are asked for from `theirs`, and has the disk do one thing. False if nothing happened.
    pub(crate) fn pull(&mut self, files: &mut SnapshotReceiver, theirs: &Self) -> bool {
        let asks = files.chunk_requests();
        for ask in &asks {
            let content = FileId::from_raw(ask.file).and_then(|file| theirs.content(file)).expect("they have it");
            let piece = content.slice(ask.at as usize..ask.at as usize + ask.len as usize);
            files.receive_chunk(ask.file, ask.at, piece, &mut self.log, &mut self.ids).expect("it was asked for");
        }
        let mut commands = Vec::new();
        files.commands(&mut self.ids, &mut commands);
        for (tag, command) in &commands {
            files.done(*tag, self.disk.run(command), &mut self.log, &mut self.ids).expect("nothing breaks");
        }
        !asks.is_empty() || !commands.is_empty()
    }

    /// Pulls until it is ready, or has failed and nothing is left of it.
    pub(crate) fn pull_all(&mut self, files: &mut SnapshotReceiver, theirs: &Self) -> Progress {
        while files.progress() != Progress::Ready && !files.is_cleaned_up() {
            assert!(self.pull(files, theirs), "it stands still: {files:?}");
        }
        files.progress()
    }

    /// Becomes what `theirs` is. Gives how many bytes travelled.
    pub(crate) fn install(&mut self, mut files: SnapshotReceiver, theirs: &Self) -> u64 {
        assert_eq!(self.pull_all(&mut files, theirs), Progress::Ready);
        let (copied, total) = files.bytes();
        assert_eq!(copied, total, "it knew what had to");
        self.log.install(files.take());
        self.settle();
        assert_eq!(self.log.next_offset(), theirs.log.next_offset());
        self.assert_files_accounted_for();
        copied
    }

    pub(crate) fn assert_files_accounted_for(&self) {
        self.has_no_other_files();
        assert_eq!(self.log.scrub(|file| self.content(file)), Ok(()));
    }

    pub(crate) fn has_no_other_files(&self) {
        assert_eq!(self.disk.files.keys().copied().collect::<BTreeSet<_>>(), self.log.files().collect());
    }
}
