//! A disk in memory that forgets what was not synced, and a log on it beside a model of what it must hold.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use tidelog_broker::disk::{DiskCommand, DiskOutput, DiskResult};
use tidelog_broker::log::{Candidate, Done, Log, Lookup, Manifest, Read, ReadError, ReadId, Settings};
use tidelog_protocol::id::{FileId, FileIds, Offset};
use tidelog_protocol::kafka::batch::{Batch, Builder, Stored, validate};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Timestamp;

use crate::support::disk::MemoryDisk;

/// A command that was given to the disk; for a sync, what was done before it.
pub(crate) struct Outstanding {
    tag: u64,
    command: DiskCommand,
    covers: Vec<(FileId, BTreeSet<usize>)>,
}

/// A disk that carries out what it was given in any order.
#[derive(Default)]
pub(crate) struct LateDisk {
    pub(crate) memory: MemoryDisk,
    pub(crate) outstanding: Vec<Outstanding>,
    pub(crate) reads: u64,
    /// Somebody tampered with it.
    pub(crate) tampered: bool,
}

impl LateDisk {
    pub(crate) fn accept(&mut self, tag: u64, command: DiskCommand) {
        let covers = match &command {
            DiskCommand::Sync { files } => {
                files.iter().map(|file| (*file, self.memory.files[file].dirty.clone())).collect()
            }
            _ => Vec::new(),
        };
        self.outstanding.push(Outstanding { tag, command, covers });
    }

    pub(crate) fn finish(&mut self, at: usize) -> (u64, DiskResult) {
        let Outstanding { tag, command, covers } = self.outstanding.remove(at);
        let is_used = |used: fn(&DiskCommand, FileId, u64) -> bool, file, len| {
            self.outstanding.iter().any(|other| used(&other.command, file, len))
        };
        match &command {
            DiskCommand::List | DiskCommand::ReadRanges { .. } | DiskCommand::Discard { .. } => {
                panic!("a log does not ask for this")
            }
            DiskCommand::Read { .. } => self.reads += 1,
            DiskCommand::Truncate { file, len } => {
                assert!(!is_used(reaches_beyond, *file, *len), "shortened into what is in use");
            }
            DiskCommand::Remove { file } => assert!(!is_used(reads, *file, 0), "removed under a reader"),
            DiskCommand::Sync { .. } => {
                for (file, sectors) in covers {
                    let file = self.memory.files.get_mut(&file).expect("synced without a file");
                    sectors.into_iter().for_each(|sector| file.settle(sector, true));
                }
                return (tag, Ok(DiskOutput::Done));
            }
            DiskCommand::Write { .. } | DiskCommand::Allocate { .. } => {}
        }
        (tag, self.memory.run(&command))
    }

    /// Power is lost: what was outstanding happened or not, in parts; of what was not synced any sectors remain.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        for Outstanding { command, .. } in std::mem::take(&mut self.outstanding) {
            let happens = rng.below(2) == 0;
            match command {
                DiskCommand::Write { .. } => self.memory.begin(&command),
                DiskCommand::Allocate { .. } | DiskCommand::Remove { .. } if happens => drop(self.memory.run(&command)),
                _ => {}
            }
        }
        let keep_all = rng.below(4) == 0;
        let lose_all = rng.below(3) == 0;
        self.memory.lose_power(&mut || keep_all || (!lose_all && rng.below(2) == 0));
    }

    pub(crate) fn files(&self) -> BTreeSet<FileId> {
        self.memory.files.keys().copied().collect()
    }

    pub(crate) fn content(&self, file: FileId) -> &[u8] {
        &self.memory.files[&file]
    }

    /// Replaces a file.
    pub(crate) fn put(&mut self, file: FileId, content: Vec<u8>) {
        self.tampered = true;
        self.memory.files.insert(file, content.into());
    }

    pub(crate) fn flip(&mut self, file: FileId, at: usize) {
        self.tampered = true;
        self.memory.files.get_mut(&file).expect("there is such a file").flip(at);
    }

    pub(crate) fn remove(&mut self, file: FileId) {
        self.tampered = true;
        self.memory.files.remove(&file);
    }
}

fn reads(command: &DiskCommand, file: FileId, _: u64) -> bool {
    matches!(command, DiskCommand::Read { file: read, .. } if *read == file)
}

fn reaches_beyond(command: &DiskCommand, file: FileId, len: u64) -> bool {
    match command {
        DiskCommand::Read { file: used, at, len: read } => *used == file && at + read > len,
        DiskCommand::Write { file: used, at, bytes, .. } => {
            *used == file && at + bytes.iter().map(Bytes::len).sum::<usize>() as u64 > len
        }
        DiskCommand::Allocate { file: used, .. } => *used == file,
        _ => false,
    }
}

/// A command of the partition's replicated log, which survives everything.
#[derive(Clone, Debug)]
enum Entry {
    Append(Batch, i32),
    LogStart(Offset),
    Roll,
}

/// What a read or lookup must give.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Read {
        from: Offset,
        max_bytes: u64,
        at_least_one: bool,
    },
    /// Without a timestamp: the largest.
    Find {
        from: Offset,
        at_least: Option<Timestamp>,
        next_offset: Offset,
    },
}

/// A mark in the journal.
#[derive(Clone, Debug)]
struct Mark {
    manifest: Bytes,
    /// How many entries it covers.
    entries: usize,
    extra: Bytes,
}

pub(crate) struct World {
    pub(crate) log: Log,
    pub(crate) disk: LateDisk,
    pub(crate) settings: Settings,
    /// Of the state blobs that it writes.
    pub(crate) version: u32,
    ids: FileIds,
    boot: u64,
    entries: Vec<Entry>,
    batches: Vec<Stored>,
    expected: BTreeMap<ReadId, Expected>,
    begun: Option<(usize, Bytes)>,
    ready: Option<Mark>,
    mark: Option<Mark>,
    restored: Option<Bytes>,
    /// Whether segments that are over leave the mark.
    pub(crate) removes: bool,
    /// A mark without them is durable, and the log has not heard of it.
    removing: Option<Manifest>,
    pub(crate) dones: Vec<Done>,
}

pub(crate) fn settings() -> Settings {
    Settings {
        segment_bytes: 4_000,
        index_interval_bytes: 600,
        allocate_first: 128,
        allocate_step: 1_024,
        write_threshold: 2_000,
        compaction_keys: 100,
        compaction_bytes: 300,
    }
}

pub(crate) fn batch(timestamps: &[i64], bytes: usize) -> Batch {
    let mut builder = Builder::new();
    let value = vec![b'x'; bytes / timestamps.len()];
    for timestamp in timestamps {
        builder.push(Timestamp(*timestamp), None, Some(&value), &[]);
    }
    validate(Some(builder.build())).expect("the builder makes good batches")
}

pub(crate) fn joined(stored: &Stored) -> Bytes {
    let mut bytes = BytesMut::from(&stored.head[..]);
    bytes.extend_from_slice(&stored.body);
    bytes.freeze()
}

impl World {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            log: Log::new(settings),
            disk: LateDisk::default(),
            settings,
            version: 2,
            ids: FileIds::new(1),
            boot: 1,
            entries: Vec::new(),
            batches: Vec::new(),
            expected: BTreeMap::new(),
            begun: None,
            ready: None,
            mark: None,
            restored: None,
            removes: true,
            removing: None,
            dones: Vec::new(),
        }
    }

    pub(crate) fn append(&mut self, batch: &Batch, epoch: i32) {
        self.batches.push(batch.assign(self.log.next_offset(), epoch));
        self.apply(Entry::Append(batch.clone(), epoch));
    }

    pub(crate) fn set_log_start(&mut self, to: Offset) {
        self.apply(Entry::LogStart(to));
    }

    pub(crate) fn roll(&mut self) {
        self.apply(Entry::Roll);
    }

    fn apply(&mut self, entry: Entry) {
        apply(&mut self.log, &entry);
        self.entries.push(entry);
        self.drain();
    }

    /// Gives the disk what the log wants, and the journal a mark without the segments that are over.
    pub(crate) fn drain(&mut self) {
        let mut commands = Vec::new();
        self.log.commands(&mut self.ids, &mut commands);
        for (tag, command) in commands {
            self.disk.accept(tag, command);
        }
        self.log.check();
        if let Some(manifest) = self.log.removal().filter(|_| self.removes)
            && let Some(mark) = &mut self.mark
        {
            mark.manifest = manifest.encode();
            self.removing = Some(manifest);
        }
    }

    /// Ends one disk command, if one is out.
    pub(crate) fn pump(&mut self, which: usize) -> bool {
        if let Some(manifest) = self.removing.take() {
            self.log.removal_recorded(&manifest);
            self.drain();
        }
        if self.disk.outstanding.is_empty() {
            return false;
        }
        let at = which % self.disk.outstanding.len();
        let (tag, result) = self.disk.finish(at);
        for done in self.log.done(tag, result) {
            self.judge(done);
        }
        self.drain();
        true
    }

    pub(crate) fn pump_all(&mut self) {
        let mut turns = 0;
        while self.pump(turns) {
            turns += 7;
            assert!(turns < 1_000_000, "the log never comes to rest");
        }
    }

    /// Ends commands until only the one that is out the longest is left; whether there were others.
    pub(crate) fn pump_all_but_the_oldest(&mut self) -> bool {
        let mut ended = false;
        while self.disk.outstanding.len() > 1 {
            ended |= self.pump(1);
        }
        ended
    }

    fn judge(&mut self, done: Done) {
        match &done {
            Done::Read(id, result) => {
                let expected = self.expected.remove(id).expect("a read that was asked for");
                let Expected::Read { from, max_bytes, at_least_one } = expected else { panic!("it was a lookup") };
                match result {
                    Ok(batches) => self.judge_read(from, max_bytes, at_least_one, batches),
                    Err(ReadError::OutOfRange) => assert!(from < self.log.log_start()),
                    Err(error @ (ReadError::Damaged { .. } | ReadError::Disk(_))) => {
                        assert!(self.disk.tampered, "{error}")
                    }
                }
            }
            Done::Lookup(id, result) => {
                let expected = self.expected.remove(id).expect("a lookup that was asked for");
                match result {
                    Ok(candidate) => self.judge_find(expected, candidate.as_ref()),
                    Err(error) => assert!(self.disk.tampered, "{error}"),
                }
            }
            Done::CheckpointReady(manifest) => {
                let (entries, extra) = self.begun.take().expect("a checkpoint was begun");
                self.ready = Some(Mark { manifest: manifest.encode(), entries, extra });
            }
            Done::Restored { extra, .. } => self.restored = Some(extra.clone()),
            Done::ReadCommitted(..) | Done::Copied(..) | Done::Corrupt(_) | Done::Full | Done::Failed(_) => {}
        }
        self.dones.push(done);
    }

    fn judge_read(&self, from: Offset, max_bytes: u64, at_least_one: bool, got: &[Bytes]) {
        let got = got.concat();
        let first = self.batches.partition_point(|batch| batch.last_offset < from);
        let mut rest = &got[..];
        for batch in &self.batches[first..] {
            if rest.is_empty() {
                break;
            }
            let expected = joined(batch);
            assert!(batch.last_offset < self.log.next_offset(), "read beyond the end");
            assert!(rest.starts_with(&expected), "the batch at {} is not what was appended", batch.base_offset);
            rest = &rest[expected.len()..];
        }
        assert!(rest.is_empty(), "more was read than there is");
        let first_bytes = self.batches[first].len();
        if first_bytes <= max_bytes || at_least_one {
            assert!(!got.is_empty(), "nothing was read at {from}");
            assert!(got.len() as u64 <= max_bytes.max(first_bytes));
        } else {
            assert!(got.is_empty());
        }
    }

    /// The first batch, of those below `below`, with an offset from `from` on and such a timestamp; or with the largest.
    fn first_batch(&self, from: Offset, at_least: Option<Timestamp>, below: Offset) -> Option<&Stored> {
        let from = from.max(self.log.log_start());
        let known = self.batches.iter().filter(|batch| batch.last_offset >= from && batch.base_offset < below);
        let largest = || known.clone().map(|batch| batch.max_timestamp).max().filter(|largest| largest.0 >= 0);
        let at_least = at_least.or_else(largest)?;
        known.clone().find(|batch| batch.max_timestamp >= at_least)
    }

    /// Judged by what is live at the end; what was appended meanwhile may be found or not.
    fn judge_find(&self, expected: Expected, got: Option<&Candidate>) {
        let Expected::Find { from, at_least, next_offset } = expected else { panic!("it was a read") };
        match (self.first_batch(from, at_least, next_offset), got) {
            // A larger one was appended while the largest was looked for.
            (Some(_), Some(got)) if at_least.is_none() && got.next > next_offset => {}
            (Some(batch), Some(got)) => {
                assert_eq!(got.next.0, batch.last_offset.0 + 1, "another batch was found");
                assert!(got.batch == joined(batch), "the batch found is not what was appended");
            }
            (Some(batch), None) => panic!("the batch at {} was not found", batch.base_offset),
            (None, Some(got)) => assert!(got.next > next_offset, "found what is not there"),
            (None, None) => {}
        }
    }

    pub(crate) fn read(&mut self, from: Offset, max_bytes: u64, at_least_one: bool) {
        match self.log.read(from, Offset(i64::MAX), max_bytes, at_least_one) {
            Read::Ready(batches) => self.judge_read(from, max_bytes, at_least_one, &batches),
            Read::Pending(id) => {
                self.expected.insert(id, Expected::Read { from, max_bytes, at_least_one });
            }
            Read::AtEnd => assert_eq!(from, self.log.next_offset()),
            Read::OutOfRange => assert!(from < self.log.log_start() || from > self.log.next_offset()),
        }
        self.drain();
    }

    pub(crate) fn find(&mut self, from: Offset, at_least: Timestamp) {
        let lookup = self.log.find_timestamp(from, at_least);
        self.found(from, Some(at_least), lookup);
    }

    pub(crate) fn find_max(&mut self) {
        let lookup = self.log.find_max_timestamp();
        self.found(Offset(0), None, lookup);
    }

    fn found(&mut self, from: Offset, at_least: Option<Timestamp>, lookup: Lookup) {
        let expected = Expected::Find { from, at_least, next_offset: self.log.next_offset() };
        match lookup {
            Lookup::Found(candidate) => self.judge_find(expected, Some(&candidate)),
            Lookup::None => self.judge_find(expected, None),
            Lookup::Pending(id) => {
                self.expected.insert(id, expected);
            }
        }
        self.drain();
    }

    pub(crate) fn checkpoint(&mut self) {
        if self.log.is_checkpointing() {
            return;
        }
        let extra = Bytes::from(format!("after {} entries", self.entries.len()));
        self.begun = Some((self.entries.len(), extra.clone()));
        self.log.checkpoint(extra, self.version);
        self.drain();
    }

    /// The journal's mark is durable. The log may not hear of it before a crash.
    pub(crate) fn mark(&mut self, told: bool) {
        if let Some(mark) = self.ready.take() {
            self.mark = Some(mark);
            if told {
                self.log.checkpoint_recorded();
                self.drain();
            }
        }
    }

    pub(crate) fn crash(&mut self, seed: u64) {
        let mut rng = Rng::stream(seed, &[]);
        self.disk.crash(&mut rng);
        // The layout may be configured anew.
        self.settings.segment_bytes = rng.between(1_000, 6_000);
        self.settings.index_interval_bytes = rng.between(1, 1_200);
        self.boot += 1;
        self.ids = FileIds::new(self.boot);
        self.expected.clear();
        self.begun = None;
        self.ready = None;
        self.removing = None;
        self.restored = None;
        self.disk.memory.full = false;
        let covered = match self.mark.clone() {
            None => {
                self.log = Log::new(self.settings);
                0
            }
            Some(mark) => {
                let manifest = Manifest::decode(mark.manifest).expect("our own manifest");
                let (next_offset, log_start) = (manifest.next_offset, manifest.log_start);
                self.log = Log::restore(self.settings, manifest);
                self.drain();
                self.pump_all();
                assert_eq!(self.restored, Some(mark.extra), "{:?}", self.dones.last());
                assert_eq!((self.log.next_offset(), self.log.log_start()), (next_offset, log_start));
                mark.entries
            }
        };
        // What the owner does with a listing.
        let known: BTreeSet<_> = self.log.files().collect();
        self.disk.memory.files.retain(|file, _| known.contains(file));
        assert_eq!(self.disk.files(), known, "everything the checkpoint names is there");
        if covered > 0 {
            let lengths = |file: &FileId| (*file, self.disk.content(*file).len() as u64);
            self.log.compare(&known.iter().map(lengths).collect());
        }
        self.read_everything();
        for entry in &self.entries[covered..] {
            apply(&mut self.log, entry);
        }
        self.drain();
    }

    /// Reads all there is from the log start on, wherever it is.
    pub(crate) fn read_everything(&mut self) {
        let mut from = self.log.first_readable();
        while from < self.log.next_offset() {
            self.read(from, 1_500, true);
            self.pump_all();
            let at = self.batches.partition_point(|batch| batch.last_offset < from);
            from = Offset(self.batches[at].last_offset.0 + 1);
        }
        assert!(self.expected.is_empty(), "every read was answered");
    }

    /// Writes everything, makes it durable, lets go of memory.
    pub(crate) fn settle(&mut self) {
        self.disk.memory.full = false;
        self.log.flush();
        self.drain();
        self.pump_all();
        self.mark(true);
        self.checkpoint();
        self.pump_all();
        self.mark(true);
        self.pump_all();
        self.log.evict_tail(0);
        assert_eq!(self.log.unsynced_bytes(), 0);
        assert_eq!(self.log.tail_bytes(), 0);
        let known: BTreeSet<_> = self.log.files().collect();
        assert_eq!(self.disk.files(), known, "no file is left behind, none is missing");
    }
}

fn apply(log: &mut Log, entry: &Entry) {
    match entry {
        Entry::Append(batch, epoch) => {
            let stored = batch.assign(log.next_offset(), *epoch);
            if log.is_filled_by(stored.len()) {
                log.roll();
            }
            // Any time of the group will do that follows from the batch.
            log.append(stored, Timestamp(1_000 + log.next_offset().0));
        }
        Entry::LogStart(to) => log.set_log_start(*to),
        Entry::Roll => log.roll(),
    }
}
