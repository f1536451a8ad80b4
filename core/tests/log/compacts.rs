//! Whatever the order in which a disk works, and whatever a crash leaves: compaction takes out what newer records of the same keys replaced, and
//! nothing else, and readers notice nothing but that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;
use tidelog_broker::compute::Job;
use tidelog_broker::log::{Compacted, CompactionNotStarted, Done, Log, Manifest, Read, Settings};
use tidelog_protocol::id::{FileId, FileIds, FileKind, Offset};
use tidelog_protocol::kafka::batch::{Batch, Builder, Check, Record, validate, views};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Timestamp;

use super::support::{LateDisk, settings};

#[derive(Clone, Debug)]
enum Act {
    /// Keys and how long their values are; no length is a tombstone.
    Append(Vec<(Option<u8>, Option<usize>)>),
    Roll,
    Compact {
        to: usize,
        tombstones: u64,
    },
    Pump(usize),
    PumpAll,
    Checkpoint,
    Mark,
    Crash {
        seed: u64,
        marked: bool,
    },
    LogStart(usize),
    Evict,
    Read(u64),
    Full(bool),
}

fn act() -> impl Strategy<Value = Act> {
    let key = prop_oneof![20 => (0..12_u8).prop_map(Some), 1 => Just(None)];
    let value = prop_oneof![1 => Just(None), 6 => (0..90_usize).prop_map(Some), 1 => (400..900_usize).prop_map(Some)];
    prop_oneof![
        12 => proptest::collection::vec((key, value), 1..6).prop_map(Act::Append),
        2 => Just(Act::Roll),
        4 => (0..6_usize, 0..=1_000_u64).prop_map(|(to, tombstones)| Act::Compact { to, tombstones }),
        14 => any::<usize>().prop_map(Act::Pump),
        3 => Just(Act::PumpAll),
        2 => Just(Act::Checkpoint),
        3 => Just(Act::Mark),
        1 => (any::<u64>(), any::<bool>()).prop_map(|(seed, marked)| Act::Crash { seed, marked }),
        1 => (0..5_usize).prop_map(Act::LogStart),
        2 => Just(Act::Evict),
        4 => (0..=1_000_u64).prop_map(Act::Read),
        1 => proptest::bool::weighted(0.3).prop_map(Act::Full),
    ]
}

#[derive(Clone, Debug)]
enum Entry {
    Append(Batch),
    Roll,
    LogStart(Offset),
}

struct World {
    log: Log,
    disk: LateDisk,
    settings: Settings,
    ids: FileIds,
    boot: u64,
    entries: Vec<Entry>,
    /// Every record there ever was, by its offset.
    records: Vec<Record>,
    jobs: Vec<Job>,
    /// The checkpoint that was begun, is ready, is marked, and how many entries it covers.
    begun: usize,
    ready: Option<(Manifest, usize)>,
    mark: Option<(Manifest, usize)>,
    /// How far compaction may have come, at most.
    aimed: Compacted,
    read: Option<(Offset, Vec<Bytes>)>,
    asked: Option<Offset>,
}

impl World {
    fn new() -> Self {
        let settings = Settings { segment_bytes: 1_200, write_threshold: 400, compaction_keys: 5, ..settings() };
        Self {
            log: Log::new(settings),
            disk: LateDisk::default(),
            settings,
            ids: FileIds::new(1),
            boot: 1,
            entries: Vec::new(),
            records: Vec::new(),
            jobs: Vec::new(),
            begun: 0,
            ready: None,
            mark: None,
            aimed: Compacted::default(),
            read: None,
            asked: None,
        }
    }

    fn apply(&mut self, entry: Entry) {
        apply(&mut self.log, &entry);
        self.entries.push(entry);
        self.drain();
    }

    fn append(&mut self, drawn: &[(Option<u8>, Option<usize>)]) {
        let mut builder = Builder::new();
        for (nth, (key, len)) in drawn.iter().enumerate() {
            let (key, value) = (key.map(|key| [b'k', key]), len.map(|len| vec![b'v'; len]));
            let time = Timestamp((self.records.len() + nth) as i64);
            builder.push(time, key.as_ref().map(|key| &key[..]), value.as_deref(), &[]);
        }
        let batch = validate(Some(builder.build())).expect("the builder makes good batches");
        let stored = batch.assign(self.log.next_offset(), 1);
        let bytes = Bytes::from([stored.head, stored.body].concat());
        let view = views(bytes, Check::Crc).next().expect("a batch").expect("whole");
        self.records.extend(view.records().expect("they can be read"));
        self.apply(Entry::Append(batch));
    }

    fn drain(&mut self) {
        let mut commands = Vec::new();
        self.log.commands(&mut self.ids, &mut commands);
        commands.into_iter().for_each(|(tag, command)| self.disk.accept(tag, command));
        self.jobs.extend(self.log.take_job());
        self.log.check();
    }

    fn pump(&mut self, which: usize) -> bool {
        if self.disk.outstanding.is_empty() || (which.is_multiple_of(3) && !self.jobs.is_empty()) {
            let Some(job) = self.jobs.pop() else { return false };
            self.log.computed(job.run());
        } else {
            let at = which % self.disk.outstanding.len();
            let (tag, result) = self.disk.finish(at);
            for done in self.log.done(tag, result) {
                match done {
                    Done::Read(_, Ok(batches)) => {
                        self.read = self.asked.take().map(|from| (from, batches));
                        self.judge_read();
                    }
                    Done::Read(_, Err(error)) => {
                        let from = self.asked.take().expect("it was asked for");
                        assert!(from < self.log.log_start(), "{error}");
                    }
                    Done::CheckpointReady(manifest) => self.ready = Some((manifest, self.begun)),
                    Done::Full | Done::Restored { .. } => {}
                    other => panic!("{other:?}"),
                }
            }
        }
        self.drain();
        true
    }

    fn pump_all(&mut self) {
        let mut turns = 0;
        while self.pump(turns) {
            turns += 7;
            assert!(turns < 1_000_000, "the log never comes to rest");
        }
    }

    fn checkpoint(&mut self) {
        if !self.log.is_checkpointing() {
            self.begun = self.entries.len();
            self.log.checkpoint(Bytes::new(), 3);
            self.drain();
        }
    }

    fn mark(&mut self, told: bool) {
        if let Some(mark) = self.ready.take() {
            self.mark = Some(mark);
            if told {
                self.log.checkpoint_recorded();
                self.drain();
            }
        }
    }

    fn compact(&mut self, to: usize, tombstones: u64) {
        let ends: Vec<Offset> = self.log.extents().filter(|it| it.sealed).map(|it| it.end).collect();
        if let Some(to) = ends.get(to).copied() {
            let tombstones_to = Offset(self.log.compacted().to.0 * tombstones as i64 / 1_000);
            self.aimed.to = self.aimed.to.max(to);
            self.aimed.tombstones_to = self.aimed.tombstones_to.max(tombstones_to);
            let _ = self.log.compact(Compacted { to, tombstones_to }, self.settings.segment_bytes, 7);
            self.drain();
        }
    }

    fn crash(&mut self, seed: u64) {
        self.disk.crash(&mut Rng::stream(seed, &[]));
        self.boot += 1;
        self.ids = FileIds::new(self.boot);
        (self.ready, self.read, self.asked) = (None, None, None);
        self.jobs.clear();
        self.disk.memory.full = false;
        let covered = match self.mark.clone() {
            None => {
                self.log = Log::new(self.settings);
                0
            }
            Some((manifest, covered)) => {
                self.log = Log::restore(self.settings, manifest);
                self.drain();
                self.pump_all();
                covered
            }
        };
        let known: BTreeSet<_> = self.log.files().collect();
        self.disk.memory.files.retain(|file, _| known.contains(file));
        assert_eq!(self.disk.files(), known, "everything the checkpoint names is there");
        if covered > 0 {
            let lengths = known.iter().map(|file| (*file, self.disk.content(*file).len() as u64));
            self.log.compare(&lengths.collect());
        }
        self.entries[covered..].iter().for_each(|entry| apply(&mut self.log, entry));
        self.drain();
    }

    fn ask(&mut self, from: Offset) {
        if self.asked.is_some() || self.read.is_some() {
            return;
        }
        match self.log.read(from, Offset(i64::MAX), 700, true) {
            Read::Ready(batches) => {
                self.read = Some((from, batches));
                self.judge_read();
            }
            Read::Pending(_) => self.asked = Some(from),
            Read::AtEnd => assert_eq!(from, self.log.next_offset()),
            Read::OutOfRange => assert!(from < self.log.log_start()),
        }
        self.drain();
    }

    /// What was read is what was written there, and what is missing of it was replaced. Gives where it ends.
    fn judge_read(&mut self) -> Option<Offset> {
        let (from, batches) = self.read.take()?;
        assert!(!batches.is_empty(), "nothing was read at {from}, and there is something");
        let mut next = from;
        for view in views(batches.concat().into(), Check::Crc) {
            let view = view.expect("whole batches");
            for record in view.records().expect("they can be read") {
                if record.offset >= next {
                    self.judge_missing(next, record.offset);
                    assert_eq!(record, self.records[record.offset.0 as usize]);
                    next = Offset(record.offset.0 + 1);
                }
            }
            let end = Offset(view.last_offset().0 + 1);
            self.judge_missing(next, end.max(next));
            next = next.max(end);
        }
        Some(next)
    }

    fn judge_missing(&self, from: Offset, to: Offset) {
        for missing in &self.records[from.0 as usize..to.0 as usize] {
            let Compacted { to, tombstones_to } = self.aimed;
            assert!(missing.offset < to, "{} is missing, and nothing is compacted there", missing.offset);
            let Some(key) = &missing.key else { continue };
            let later = &self.records[missing.offset.0 as usize + 1..to.0 as usize];
            let replaced = later.iter().any(|record| record.key.as_ref() == Some(key));
            let is_due = missing.value.is_none() && missing.offset < tombstones_to;
            assert!(replaced || is_due, "the last record of {key:?} is missing: {}", missing.offset);
        }
    }

    /// Reads everything; below where the log is compacted there is one record of each key.
    fn read_everything(&mut self) {
        let (mut from, mut seen) = (self.log.first_readable(), BTreeMap::new());
        while from < self.log.next_offset() {
            self.read = None;
            self.asked = None;
            let batches = match self.log.read(from, Offset(i64::MAX), 900, true) {
                Read::Ready(batches) => batches,
                Read::Pending(_) => {
                    self.drain();
                    loop {
                        let (tag, result) = self.disk.finish(0);
                        let done = self.log.done(tag, result);
                        self.drain();
                        if let Some(Done::Read(_, batches)) = done.into_iter().next() {
                            break batches.expect("it can be read");
                        }
                    }
                }
                other => panic!("{other:?} at {from}"),
            };
            for view in views(batches.concat().into(), Check::Crc) {
                for record in view.expect("whole").records().expect("they can be read") {
                    if let Some(key) = record.key.filter(|_| record.offset < self.log.compacted().to) {
                        let before = seen.insert(key.clone(), record.offset).filter(|before| *before < record.offset);
                        assert_eq!(
                            before,
                            None,
                            "{key:?} is there twice, and the log is compacted to {:?}",
                            self.log.compacted()
                        );
                    }
                }
            }
            self.read = Some((from, batches));
            from = self.judge_read().expect("something was read");
        }
    }
}

fn apply(log: &mut Log, entry: &Entry) {
    match entry {
        Entry::Append(batch) => {
            let stored = batch.assign(log.next_offset(), 1);
            if log.is_filled_by(stored.len()) {
                log.roll();
            }
            log.append(stored, Timestamp(log.next_offset().0));
        }
        Entry::Roll => log.roll(),
        Entry::LogStart(to) => log.set_log_start(*to),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tidelog_testkit::size(20, 500)))]

    #[test]
    fn only_what_was_replaced_is_taken_out(acts in proptest::collection::vec(act(), 1..150), seed in any::<u64>()) {
        let mut world = World::new();
        for act in acts {
            match act {
                Act::Append(drawn) => world.append(&drawn),
                Act::Roll => world.apply(Entry::Roll),
                Act::Compact { to, tombstones } => world.compact(to, tombstones),
                Act::Pump(which) => drop(world.pump(which)),
                Act::PumpAll => world.pump_all(),
                Act::Checkpoint => world.checkpoint(),
                Act::Mark => world.mark(true),
                Act::Crash { seed, marked } => {
                    if marked {
                        world.mark(false);
                    }
                    world.crash(seed);
                }
                Act::LogStart(at) => {
                    let end = world.log.extents().nth(at).map(|it| it.end);
                    world.apply(Entry::LogStart(end.unwrap_or(world.log.log_start())));
                }
                Act::Evict => world.log.evict_tail(0),
                Act::Read(at) => {
                    let from = world.log.next_offset().0 * at as i64 / 1_000;
                    world.ask(Offset(from).max(world.log.first_readable()));
                }
                Act::Full(full) => world.disk.memory.full = full,
            }
        }
        world.disk.memory.full = false;
        for _ in 0..3 {
            world.log.flush();
            world.drain();
            world.pump_all();
            world.mark(true);
            world.checkpoint();
            world.pump_all();
            world.mark(true);
        }
        // Whatever can be compacted is, in as many steps as the keys need, and comes back after a crash.
        let sealed = world.log.extents().filter(|it| it.sealed).count();
        let last = world.log.extents().take(sealed.saturating_sub(1)).last().map_or(Offset(0), |it| it.end);
        let mut turns = 0;
        while world.log.compacted().to < last {
            let place = world.log.extents().filter(|it| it.sealed && it.end < last).count();
            world.compact(place, 1_000);
            for _ in 0..40 {
                world.pump_all();
                world.checkpoint();
                world.pump_all();
                world.mark(true);
            }
            turns += 1;
            prop_assert!(turns < 300, "it is never compacted");
        }
        world.read_everything();
        world.checkpoint();
        world.pump_all();
        world.mark(true);
        world.pump_all();
        let known: BTreeSet<_> = world.log.files().collect();
        prop_assert_eq!(world.disk.files(), known, "no file is left behind, none is missing");
        let compacted = world.log.compacted();
        world.crash(seed);
        prop_assert_eq!(world.log.compacted(), compacted);
        world.read_everything();
    }
}

/// What is left of several segments stands in one, as long as the next would fit whole.
#[test]
fn what_is_left_of_segments_is_merged_up_to_their_size() {
    let ends = |values: usize, keys: u8| {
        let mut world = World::new();
        for nth in 0..5 {
            world.append(&[(Some(nth % keys), Some(values))]);
            world.apply(Entry::Roll);
        }
        world.append(&[(None, Some(1))]);
        for _ in 0..12 {
            world.checkpoint();
            world.pump_all();
            world.mark(true);
            world.compact(world.log.extents().count() - 2, 0);
            world.pump_all();
        }
        world.read_everything();
        world.log.extents().map(|segment| segment.end.0).collect::<Vec<_>>()
    };
    assert_eq!(ends(400, 1), [5, 6]);
    assert_eq!(ends(400, 5), [2, 4, 5, 6]);
}

/// Four sealed segments of a record each, all of one key and each larger than what compaction reads at once; a fifth is active.
fn of_one_key() -> (World, Vec<FileId>) {
    let mut world = World::new();
    for _ in 0..5 {
        world.apply(Entry::Roll);
        world.append(&[(Some(1), Some(400))]);
    }
    world.checkpoint();
    world.pump_all();
    world.mark(true);
    world.pump_all();
    let segments = world.log.files().filter(|file| file.kind() == FileKind::Segment).collect::<BTreeSet<_>>();
    (world, segments.into_iter().collect())
}

/// What is damaged is not made into a file with a good checksum: the log stays as it is, and asks for its repair.
#[test]
fn damage_ends_a_compaction_and_is_told() {
    let harms: [fn(&mut LateDisk, FileId); 6] = [
        |disk, file| disk.flip(file, 200),
        // Its magic, and its length.
        |disk, file| disk.flip(file, 16),
        |disk, file| disk.flip(file, 9),
        |disk, file| disk.put(file, disk.content(file)[..350].to_vec()),
        |disk, file| disk.put(file, Vec::new()),
        |disk, file| disk.remove(file),
    ];
    for (nth, harm) in harms.into_iter().enumerate() {
        let (mut world, segments) = of_one_key();
        harm(&mut world.disk, segments[2]);
        let before = world.disk.files();
        world.compact(3, 0);
        assert!(world.log.is_compacting());
        world.pump_all();
        assert_eq!(world.log.damage().map(|(file, _)| file), Some(segments[2]), "harm {nth}");
        assert_eq!((world.log.is_compacting(), world.log.compacted()), (false, Compacted::default()), "harm {nth}");
        assert_eq!(world.disk.files(), before, "harm {nth}");
        assert_eq!(world.log.compact(world.aimed, 1_200, 7), Err(CompactionNotStarted::NotReady), "harm {nth}");
    }
}

/// Whenever retention takes the segments away that are being compacted, none of them comes back.
#[test]
fn retention_overtakes_a_compaction() {
    for steps in 0..40 {
        let (mut world, _) = of_one_key();
        world.compact(3, 0);
        (0..steps).for_each(|_| _ = world.pump(1));
        world.apply(Entry::LogStart(Offset(4)));
        for _ in 0..3 {
            world.checkpoint();
            world.pump_all();
            world.mark(true);
            world.pump_all();
        }
        let ends: Vec<_> = world.log.extents().map(|segment| segment.end).collect();
        assert_eq!((ends, world.log.is_compacting(), world.log.damage()), (vec![Offset(5)], false, None), "{steps}");
        assert_eq!(world.disk.files(), world.log.files().collect(), "{steps}");
    }
}
