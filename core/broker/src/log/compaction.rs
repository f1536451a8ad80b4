//! Compaction: of each key only the newest record stays (Kafka: `cleanup.policy=compact`), while the log is used as ever.
//!
//! Sealed segments are read twice: the new ones, to learn which record of each key is the last, and then all, to write what is left of them into new
//! files. A new file answers for the offsets of the segments that it came of, whatever is left of them. It takes their places between two checkpoints;
//! the next names it, and the old files go when that is marked. So one segment's room is needed at a time, and a crash leaves the old segments or the
//! new one: either is right, since what replaced a record stands behind it.
//!
//! While a piece is computed or written, the next is read. Does not decide how far a log is compacted: that is an entry of its group, the same for every replica.

use std::sync::Arc;

use bytes::Bytes;

use super::checkpoint::Checkpoint;
use super::manifest::Compacted;
use super::op::{Op, bytes_of};
use super::plan::ReadError;
use super::segment::{Appended, Segment};
use super::{Condition, Log};
use crate::compute::{Job, Output};
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::{FileId, FileIds, FileKind, Offset};
use crate::kafka::batch::{Check, Damage, Header, LastOffsets, Survivors, views};
use crate::mutants::Mutant;

/// Why a log cannot be compacted now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotNow {
    /// It is that far, or on its way.
    Done,
    /// Some of the segments are not sealed, not written to their end or not whole.
    NotReady,
}

/// What is known of the keys.
#[derive(Debug)]
enum Keys {
    /// The new segments are read.
    Gathering(Option<LastOffsets>),
    Known(Arc<LastOffsets>),
}

/// The piece that is next.
#[derive(Debug)]
enum Ahead {
    Unread,
    /// It is being read; `void` if it is of no use any more.
    Reading {
        void: bool,
    },
    /// Whole batches, and the offset behind them.
    Read(Bytes, Offset),
}

#[derive(Debug)]
enum Step {
    /// The next piece is to be dealt with.
    Next,
    /// Whole batches that were read.
    Compute(Bytes),
    /// Whole batches that are to be written.
    Write(Bytes),
    /// A computation is out, or a command for the output.
    Waiting(Option<Bytes>),
    /// The output is written.
    Written,
}

/// A log being compacted.
#[derive(Debug)]
pub(super) struct Compaction {
    /// How far the log is compacted in the end.
    goal: Compacted,
    /// Up to where keys were looked at.
    reached: Offset,
    /// How large an output may become, if it holds several segments.
    segment_bytes: u64,
    /// Where the segments begin that are read.
    inputs: Vec<Offset>,
    /// The one that is read, and how many bytes of it were.
    input: usize,
    at: u64,
    /// The CRC-32C of those bytes, and the offset behind them. That of a batch does not cover its offset and its epoch: what has changed
    /// there would go into the new file, under a new checksum.
    so_far: (u32, Offset),
    /// So much is read next: more than usual for a batch that is larger.
    piece: u64,
    ahead: Ahead,
    keys: Keys,
    /// What is left of the inputs from this one on.
    output: Segment,
    first: usize,
    step: Step,
    /// It is of no use any more: it ends with the command or computation that is out.
    abandoned: bool,
}

impl Compaction {
    pub(super) fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.output.files()
    }

    /// Whether a command or a computation is out.
    fn is_waiting(&self) -> bool {
        matches!(self.step, Step::Waiting(_)) || matches!(self.ahead, Ahead::Reading { .. })
    }
}

impl Log {
    /// How far it is compacted.
    pub fn compacted(&self) -> Compacted {
        self.compacted
    }

    /// For checks: up to where it is compacted, or partly is already.
    pub fn compacting_to(&self) -> Offset {
        self.compaction.as_ref().map_or(self.compacted.to, |compaction| compaction.goal.to)
    }

    /// Whether it is being compacted.
    pub fn is_compacting(&self) -> bool {
        self.compaction.is_some()
    }

    /// Whether files wait for a checkpoint, since others took their places.
    pub fn wants_checkpoint(&self) -> bool {
        self.replaced && self.is_usable()
    }

    /// Begins to compact the segments that begin below `goal.to`, of which none may be the last. Where several fit into one of `segment_bytes`, they
    /// become one. `seed` is another one for each log.
    ///
    /// # Errors
    /// If there is nothing to do, or not yet.
    pub fn compact(&mut self, goal: Compacted, segment_bytes: u64, seed: u64) -> Result<(), NotNow> {
        if self.condition != Condition::Usable || self.compaction.is_some() || goal.to <= self.compacted.to {
            return Err(NotNow::Done);
        }
        let inputs: Vec<&Segment> = self.segments.iter().take_while(|segment| segment.base < goal.to).collect();
        if inputs.is_empty() {
            // What it was to be done to is over.
            (self.compacted, self.replaced) = (goal, true);
            return Err(NotNow::Done);
        }
        let sound = |segment: &&Segment| {
            segment.is_indexed() && segment.written == segment.len && !segment.files().any(|file| self.is_damaged(file))
        };
        if inputs.len() == self.segments.len() || !inputs.iter().all(sound) {
            return Err(NotNow::NotReady);
        }
        let first_new = inputs.iter().position(|segment| segment.next > self.compacted.to).unwrap_or(0);
        let inputs: Vec<Offset> = inputs.iter().map(|segment| segment.base).collect();
        let mut last = LastOffsets::new(seed, self.compacted.to);
        if self.mutants.planted(Mutant::ShortHash) {
            last.shorten();
        }
        self.compaction = Some(Compaction {
            goal,
            reached: self.compacted.to,
            segment_bytes,
            output: Segment::new(inputs[0]),
            first: 0,
            inputs,
            input: first_new,
            at: 0,
            so_far: (0, Offset(0)),
            piece: self.settings.compaction_bytes,
            ahead: Ahead::Unread,
            keys: Keys::Gathering(Some(last)),
            step: Step::Next,
            abandoned: false,
        });
        Ok(())
    }

    /// Gives up what was begun: its files go.
    pub(super) fn abandon_compaction(&mut self) {
        if let Some(compaction) = &mut self.compaction {
            compaction.abandoned = true;
            self.end_abandoned();
        }
    }

    fn end_abandoned(&mut self) {
        if let Some(compaction) = self.compaction.take_if(|it| it.abandoned && !it.is_waiting()) {
            self.removable.extend(compaction.files());
        }
    }

    /// The computation that is to be done next: [`Log::computed`] is to be told of its end, exactly once.
    pub fn take_job(&mut self) -> Option<Job> {
        let compaction = self.compaction.as_mut().filter(|it| matches!(it.step, Step::Compute(_)) && !it.abandoned)?;
        let Step::Compute(batches) = std::mem::replace(&mut compaction.step, Step::Waiting(None)) else { return None };
        Some(match &mut compaction.keys {
            Keys::Gathering(last) => {
                Job::LastOffsets { batches, last: last.take().expect("one computation is out at a time") }
            }
            Keys::Known(last) => {
                let Compacted { to, tombstones_to } = compaction.goal;
                let whole = self.mutants.planted(Mutant::KeptWhole);
                Job::Compact { batches, survivors: Survivors { last: last.clone(), tombstones_to, to, whole } }
            }
        })
    }

    /// A computation came to its end.
    pub fn computed(&mut self, output: Output) {
        let Some(compaction) = self.compaction.as_mut().filter(|it| matches!(it.step, Step::Waiting(_))) else {
            return;
        };
        if compaction.abandoned {
            // Other files may stand where it read.
            compaction.step = Step::Next;
            return self.end_abandoned();
        }
        let damage = match output {
            Output::LastOffsets(Ok(last)) => {
                let full = last.keys() >= self.settings.compaction_keys;
                compaction.keys = Keys::Gathering(Some(last));
                compaction.step = Step::Next;
                if full {
                    // What does not fit into memory at once is left for another time.
                    compaction.inputs.truncate(compaction.input + 1);
                    let reached = compaction.reached;
                    return self.know(reached);
                }
                None
            }
            Output::Compacted(Ok(batches)) => {
                compaction.step = if batches.is_empty() { Step::Next } else { Step::Write(batches) };
                None
            }
            Output::LastOffsets(Err(damage)) | Output::Compacted(Err(damage)) => Some(damage),
            Output::FoundTimestamp(_) => unreachable!("compaction looks for no timestamp"),
        };
        if let Some(damage) = damage {
            compaction.step = Step::Next;
            self.compaction_found(damage);
        }
        self.end_abandoned();
    }

    /// The keys of all records below `to` are known: now the old ones are taken out, from the first segment on that is still there.
    fn know(&mut self, to: Offset) {
        let first_base = self.first_base();
        let Some(compaction) = &mut self.compaction else { return };
        if let Keys::Gathering(last) = &mut compaction.keys {
            let last = last.take().expect("no computation is out");
            compaction.goal = Compacted { to, tombstones_to: compaction.goal.tombstones_to.min(to) };
            compaction.keys = Keys::Known(Arc::new(last));
            compaction.inputs.retain(|base| *base >= first_base);
            (compaction.input, compaction.at) = (0, 0);
            compaction.ahead = match compaction.ahead {
                Ahead::Reading { .. } => Ahead::Reading { void: true },
                Ahead::Unread | Ahead::Read(..) => Ahead::Unread,
            };
            match compaction.inputs.first() {
                Some(base) => compaction.output = Segment::new(*base),
                None => self.abandon_compaction(),
            }
        }
    }

    /// The segment that is read is damaged.
    fn compaction_found(&mut self, damage: impl std::fmt::Display) {
        let file = self.input().and_then(|segment| segment.file);
        if let Some(file) = file {
            self.suspect(file, &ReadError::Damaged { file, what: damage.to_string() });
        }
        self.abandon_compaction();
    }

    /// The segment that is read, if it is still there.
    fn input(&self) -> Option<&Segment> {
        let compaction = self.compaction.as_ref()?;
        let base = *compaction.inputs.get(compaction.input)?;
        self.segment_of(base).filter(|segment| segment.base == base)
    }

    /// Goes on as far as it can without waiting.
    pub(super) fn want_compaction(&mut self, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        while let Some(compaction) = self.compaction.as_mut().filter(|it| !it.abandoned) {
            match &mut compaction.step {
                Step::Next => match &mut compaction.ahead {
                    Ahead::Read(batches, reached) => {
                        compaction.reached = *reached;
                        compaction.step = Step::Compute(std::mem::take(batches));
                        compaction.ahead = Ahead::Unread;
                    }
                    Ahead::Reading { .. } => return,
                    Ahead::Unread => {
                        if self.read_ahead(out) {
                            return;
                        }
                        self.end_input();
                    }
                },
                Step::Write(batches) => {
                    let batches = std::mem::take(batches);
                    self.write_output(batches, ids, out);
                }
                Step::Written => {
                    if !self.replace_segments() {
                        return;
                    }
                }
                Step::Compute(_) | Step::Waiting(_) => {
                    if let Ahead::Unread = compaction.ahead {
                        self.read_ahead(out);
                    }
                    return;
                }
            }
        }
    }

    /// Reads the next piece of the segment, if there is one.
    fn read_ahead(&mut self, out: &mut Vec<(u64, DiskCommand)>) -> bool {
        let Some(input) = self.input() else {
            // It is over, as retention has it.
            self.abandon_compaction();
            return true;
        };
        let (file, len) = (input.file.expect("a written segment has a file"), input.len);
        let Some(compaction) = &mut self.compaction else { return true };
        let (at, len) = (compaction.at, compaction.piece.min(len - compaction.at));
        if len > 0 {
            compaction.ahead = Ahead::Reading { void: false };
            self.reads.hold(file);
            self.issue(Op::CompactionRead { file }, DiskCommand::Read { file, at, len }, out);
        }
        len > 0
    }

    /// A segment was read to its end.
    fn end_input(&mut self) {
        let input = self.input().expect("it was read").clone();
        let Some(compaction) = &mut self.compaction else { return };
        (compaction.input, compaction.at) = (compaction.input + 1, 0);
        let is_last = compaction.input == compaction.inputs.len();
        if let Keys::Gathering(_) = compaction.keys {
            if is_last {
                let to = compaction.goal.to.min(input.next);
                self.know(to);
            }
            return;
        }
        let output = &mut compaction.output;
        output.next = input.next;
        let first = output.appended.map(|it| it.first);
        output.appended = input.appended.map(|it| Appended { first: first.unwrap_or(it.first), ..it });
        let next_base = compaction.inputs.get(compaction.input);
        let following = next_base.and_then(|base| self.segments.iter().find(|segment| segment.base == *base));
        let fits = following.is_some_and(|next| {
            output.len.saturating_add(next.len) <= compaction.segment_bytes
                && next.next.0 - output.base.0 < i64::from(i32::MAX)
        });
        if is_last || !(fits || output.len == 0) {
            output.sealed = true;
            compaction.step = Step::Written;
        }
    }

    /// Writes batches behind the output, which is made longer first if it has to be.
    fn write_output(&mut self, batches: Bytes, ids: &mut FileIds, out: &mut Vec<(u64, DiskCommand)>) {
        let Some(compaction) = &mut self.compaction else { return };
        let output = &mut compaction.output;
        let file = *output.file.get_or_insert_with(|| ids.mint(FileKind::Segment));
        let end = output.written + batches.len() as u64;
        if output.allocated < end {
            let len = self.settings.room(end);
            compaction.step = Step::Waiting(Some(batches));
            return self.issue(Op::CompactionRoom { len }, DiskCommand::Allocate { file, len }, out);
        }
        let appended = output.appended;
        for view in views(batches.clone(), Check::Header) {
            let batch = view.expect("it was made just now").to_stored();
            output.append(&batch, batch.max_timestamp, self.settings.index_interval_bytes);
        }
        output.appended = appended;
        let (at, cold) = (output.written, !self.has_readers);
        compaction.step = Step::Waiting(None);
        let command = DiskCommand::Write { file, at, bytes: vec![batches], durable: false, cold };
        self.issue(Op::CompactionWrite, command, out);
    }

    /// A command of the compaction came to its end.
    ///
    /// # Errors
    /// If the content of the disk is unknown now.
    pub(super) fn compaction_done(&mut self, op: &Op, result: DiskResult) -> Result<(), DiskError> {
        let Some(compaction) = &mut self.compaction else { panic!("a compaction stays until its commands have ended") };
        if let Op::CompactionRead { file } = op {
            self.reads.release(*file);
            let void = matches!(compaction.ahead, Ahead::Reading { void: true }) || compaction.abandoned;
            compaction.ahead = Ahead::Unread;
            match result {
                Ok(output) if !void => self.compaction_read(&bytes_of(output)),
                Ok(_) => {}
                Err(error) => {
                    self.suspect(*file, &ReadError::Disk(error));
                    self.abandon_compaction();
                }
            }
            self.end_abandoned();
            return Ok(());
        }
        let Step::Waiting(batches) = std::mem::replace(&mut compaction.step, Step::Next) else {
            panic!("one command is out at a time for the output")
        };
        match (op, result) {
            (Op::CompactionRoom { len }, Ok(_)) => {
                compaction.output.allocated = *len;
                compaction.step = Step::Write(batches.expect("they wait for room"));
            }
            // Others need the room more: it is tried again later.
            (_, Err(DiskError::Full)) => self.abandon_compaction(),
            (_, Err(error)) => return Err(error),
            (Op::CompactionWrite, Ok(_)) => compaction.output.written = compaction.output.len,
            (_, Ok(_)) => {}
        }
        self.end_abandoned();
        Ok(())
    }

    /// A piece of a segment was read: the whole batches in it go on.
    fn compaction_read(&mut self, bytes: &Bytes) {
        let input = self.input().map(|input| (input.base, input.next, input.len, input.crc));
        let (Some((base, end, len, crc)), Some(compaction)) = (input, &mut self.compaction) else {
            return self.abandon_compaction();
        };
        let (sum, mut reached) = if compaction.at == 0 { (0, base) } else { compaction.so_far };
        let (mut whole, mut wanted) = (0, 0);
        let damage = loop {
            match Header::read(&bytes[whole..]) {
                Ok(header) if header.base_offset < reached.0 || header.last_offset() >= end.0 => {
                    break Some(format!("offset {} where {reached} or a later one was written", header.base_offset));
                }
                Ok(header) if header.total_bytes() <= bytes.len() - whole => {
                    whole += header.total_bytes();
                    reached = Offset(header.last_offset() + 1);
                }
                Ok(header) => {
                    wanted = header.total_bytes() as u64;
                    break None;
                }
                Err(Damage::Short) => break None,
                Err(damage) => break Some(damage.to_string()),
            }
        };
        let (left, sum) = (len - compaction.at, crc32c::crc32c_append(sum, &bytes[..whole]));
        let asked = compaction.piece.min(left);
        match damage {
            _ if (bytes.len() as u64) < asked => self.compaction_found(Damage::Short),
            None if whole as u64 == left && sum != crc => self.compaction_found("it is not what its checksum says"),
            None if whole > 0 => {
                (compaction.at, compaction.so_far) = (compaction.at + whole as u64, (sum, reached));
                compaction.piece = self.settings.compaction_bytes;
                compaction.ahead = Ahead::Read(bytes.slice(..whole), reached);
            }
            None if asked < wanted && wanted <= left => compaction.piece = wanted,
            None => self.compaction_found(Damage::Short),
            Some(damage) => self.compaction_found(damage),
        }
    }

    /// What was written takes the place of what it came of, unless a checkpoint is under way: that names the old files. Whether it did.
    fn replace_segments(&mut self) -> bool {
        let Some(Compaction { inputs, first, input, output, .. }) = &self.compaction else { return false };
        let (inputs, resized) = (&inputs[*first..*input], [self.allocating, self.trimming]);
        let busy = inputs.iter().any(|base| resized.contains(&Some(*base)));
        // The files that the last one replaced are to go first.
        if self.replaced || !matches!(self.checkpoint, Checkpoint::Idle) || busy || self.condition != Condition::Usable
        {
            return false;
        }
        let place = self.position_of(inputs[0]).filter(|at| self.segments[*at].base == inputs[0] && output.len > 0);
        let Some(place) = place else {
            self.abandon_compaction();
            return false;
        };
        let behind = self.segments.split_off(place + inputs.len());
        self.doomed.extend(self.segments.drain(place..).flat_map(|segment| segment.files().collect::<Vec<_>>()));
        let Some(compaction) = &mut self.compaction else { return false };
        let next = compaction.output.next;
        let output = std::mem::replace(&mut compaction.output, Segment::new(next));
        // As they ascend.
        self.unindexed.insert(self.unindexed.partition_point(|base| *base < output.base), output.base);
        self.loose.push_back(output.base);
        let synced = if self.mutants.planted(Mutant::CompactedUnsynced) { output.written } else { 0 };
        self.segments.push_back(Segment { sparse: true, synced, ..output });
        self.segments.extend(behind);
        if self.mutants.planted(Mutant::CleanedBeyond) {
            self.log_start = self.segments.front().map_or(self.log_start, |first| first.base);
        }
        (self.replaced, self.replacements) = (true, self.replacements + 1);
        // What is still in memory of it is not what is in the file.
        self.tail.drop_below(next);
        (compaction.first, compaction.step) = (compaction.input, Step::Next);
        if compaction.input == compaction.inputs.len() {
            self.compacted = compaction.goal;
            self.compaction = None;
        }
        true
    }
}

impl Log {
    /// A compaction stands still only for a command, a computation or a checkpoint.
    pub(super) fn check_compaction(&self) {
        let reads = self.ops.values().filter(|op| matches!(op, Op::CompactionRead { .. })).count();
        let Some(compaction) = &self.compaction else { return };
        let Compaction { step, ahead, output, .. } = compaction;
        assert_eq!(reads, usize::from(matches!(ahead, Ahead::Reading { .. })), "one piece is read ahead");
        let waits = reads > 0 || matches!(step, Step::Waiting(_));
        if compaction.abandoned {
            assert!(waits, "a compaction that is given up ends");
            return;
        }
        let held = self.replaced || self.is_checkpointing() || self.is_full() || !self.ops.is_empty();
        assert!(waits || (matches!(step, Step::Written) && held), "a compaction goes on");
        assert_eq!(output.sealed, matches!(step, Step::Written), "what is written to its end is sealed");
        assert!(output.len <= output.allocated, "what is left is written into allocated space");
        if let (Step::Waiting(_), Ahead::Unread, Some(input)) = (step, ahead, self.input()) {
            assert_eq!(compaction.at, input.len, "the next piece is read meanwhile");
        }
    }
}
