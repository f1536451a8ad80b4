//! The state machines that apply the logs of Raft groups: the metadata image, and the records of a partition.
//!
//! `apply` is a pure function of the entries: the same on every replica, at every time, after every restart. It sees no
//! clock but the one the leader wrote into the entry, and no configuration: each broker learns of a new one at another moment.

use bytes::Bytes;
use prost::Message as _;

use super::Partition;
use super::compaction::Goal;
use super::entry::{EntryHead, EntryKind};
use crate::controller::command::{Command, Origin, TopicKind};
use crate::controller::image::{Applied as ImageApplied, Image, Rejection};
use crate::controller::snapshot::SnapshotError;
use crate::coordinator::Coordinator;
use crate::coordinator::groups::table::{self, Groups};
use crate::coordinator::groups::write::{GroupWrite, WriteId};
use crate::coverage;
use crate::event::{AppliedBatch, BatchOutcome};
use crate::halt::{Unreadable, decode_exact};
use crate::id::{Index, Offset, ProducerId, Term};
use crate::kafka::ErrorCode;
use crate::kafka::batch::{Batch, NO_TIMESTAMP};
use crate::level::FeatureLevel;
use crate::log::Log;
use crate::mutants::{Mutant, Mutants};
use crate::partition::producers::{Bounds, Producers, Verdict};
use crate::raft::Committed;
use crate::rng::mix;
use crate::time::Timestamp;

/// The state that a group keeps beside the records.
#[derive(Debug)]
pub(crate) enum Fold {
    /// The controller: the metadata image.
    Controller(Box<Image>),
    /// A partition.
    Partition(Partition),
}

/// Where a batch went.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Placed {
    /// Whether it was there already.
    pub(crate) duplicate: bool,
    pub(crate) base_offset: Offset,
    /// -1 unless the topic stamps at append.
    pub(crate) log_append_time: Timestamp,
    pub(crate) log_start: Offset,
}

/// What came of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// A leader's first entry, or another that has no outcome.
    Nothing,
    /// A batch was placed, was there already, or was refused.
    Produced(Result<Placed, ErrorCode>),
    /// A command was carried out or refused.
    Commanded(Option<Origin>, Box<Result<ImageApplied, Rejection>>),
    /// Each change of a consumer group was accepted or refused.
    Coordinated(Vec<Result<(), ErrorCode>>),
    /// The log starts here.
    Starts(Offset),
}

impl Outcome {
    /// The rare situation it is, if it is one.
    pub(crate) fn mark(&self) -> Option<&'static str> {
        match self {
            Self::Produced(Ok(placed)) if placed.duplicate => Some(coverage::DUPLICATE_ANSWERED),
            Self::Produced(Err(ErrorCode::OutOfOrderSequenceNumber)) => Some(coverage::SEQUENCE_GAP),
            Self::Produced(Ok(_) | Err(_)) | Self::Nothing | Self::Commanded(..) | Self::Coordinated(_) => None,
            Self::Starts(_) => Some(coverage::LOG_START_MOVED),
        }
    }
}

/// An entry that this version does not know: a newer one wrote it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Unknown(pub(crate) Index);

/// What an entry says.
enum Content {
    /// The members of the group change.
    Configuration,
    /// A leader's first entry. It has no head.
    TermBegins,
    /// A record batch, when its leader proposed it, and whether it begins a segment.
    Batch(Timestamp, Option<bool>),
    /// A command for the controller, and when its leader proposed it.
    Command(Timestamp, Box<Command>),
    /// Changes of consumer groups, when their leader proposed them, and whether they begin a segment.
    Groups(Timestamp, bool, Vec<GroupWrite>),
    /// Where the log is to start, when its leader proposed that, and whether a segment ends before.
    LogStart(Timestamp, bool, Offset),
    /// How far the log is to be compacted, and when its leader proposed that.
    Compact(Timestamp, Goal),
}

impl Content {
    /// None if a version that knows feature levels up to `newest` does not know it.
    fn of(entry: &Committed, newest: FeatureLevel) -> Option<Self> {
        if entry.change {
            return Some(Self::Configuration);
        }
        if entry.context.is_empty() {
            return Some(Self::TermBegins);
        }
        let EntryHead { kind, stamp, rolls } = EntryHead::decode(&entry.context)?;
        if rolls.is_some() && !newest.formats().rolls {
            return None;
        }
        Some(match kind {
            EntryKind::Produce => Self::Batch(stamp, rolls),
            EntryKind::Command => Self::Command(stamp, Box::new(Command::decode(entry.data.clone(), newest).ok()?)),
            EntryKind::Groups if !newest.formats().groups => return None,
            EntryKind::Groups => Self::Groups(stamp, rolls == Some(true), GroupWrite::decode(entry.data.clone()).ok()?),
            EntryKind::LogStart(_) if !newest.formats().retention || !entry.data.is_empty() => return None,
            EntryKind::LogStart(offset) => Self::LogStart(stamp, rolls == Some(true), offset),
            EntryKind::Compact(_) if !newest.formats().retention || !entry.data.is_empty() => return None,
            EntryKind::Compact(goal) => Self::Compact(stamp, goal),
        })
    }
}

/// A state machine: records, what is folded beside them, and a digest of it all.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) log: Log,
    pub(crate) fold: Fold,
    pub(crate) applied: Index,
    pub(crate) applied_term: Term,
    /// The largest stamp applied: the group's time.
    pub(crate) group_time: Timestamp,
    pub(crate) digest: u64,
    /// Of a partition: producers with an id below this may begin anywhere. Comes from the image, and never changes.
    heirs_below: ProducerId,
    /// Of a partition: what it remembers of producers.
    bounds: Bounds,
    /// The newest feature level that this broker knows.
    newest: FeatureLevel,
    /// Of a partition: what came of the batch of the entry that was applied last, for events.
    pub(crate) judged: Option<AppliedBatch>,
    mutants: Mutants,
}

/// What a checkpoint keeps of a machine, beside the records.
#[derive(Clone, PartialEq, prost::Message)]
struct WireState {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    digest: u64,
    #[prost(sint64, tag = "3")]
    group_time: i64,
    /// Of version 1: the one part there was, and which.
    #[prost(bytes = "bytes", tag = "4")]
    fold: Bytes,
    #[prost(bool, tag = "5")]
    controller: bool,
    /// From version 2 on.
    #[prost(message, repeated, tag = "6")]
    parts: Vec<WirePart>,
}

/// A part of the state, by its name.
#[derive(Clone, PartialEq, prost::Message)]
struct WirePart {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint32, tag = "2")]
    version: u32,
    #[prost(bytes = "bytes", tag = "3")]
    bytes: Bytes,
}

/// The metadata image, in the versions of its snapshots.
const IMAGE: u32 = 1;
/// The producers of a partition.
const PRODUCERS: u32 = 2;
const PRODUCERS_VERSION: u32 = 1;
/// The consumer groups that a partition coordinates.
const GROUPS: u32 = 3;
/// How far the log of a partition is to be compacted.
const GOAL: u32 = 4;
const GOAL_VERSION: u32 = 1;

impl WireState {
    /// What there is, by name.
    fn parts(self, newest: FeatureLevel) -> Result<Vec<(u32, Bytes)>, Unreadable> {
        if self.version == 1 {
            return Ok(vec![(if self.controller { IMAGE } else { PRODUCERS }, self.fold)]);
        }
        let part = |part: WirePart| {
            match part.kind {
                0 => return Err(Unreadable::malformed("a part of the state has no name")),
                IMAGE => Unreadable::version(part.version, newest.formats().image)?,
                PRODUCERS => Unreadable::version(part.version, PRODUCERS_VERSION)?,
                GROUPS if newest.formats().groups => Unreadable::version(part.version, table::VERSION)?,
                GOAL if newest.formats().retention => Unreadable::version(part.version, GOAL_VERSION)?,
                kind => {
                    return Err(Unreadable::Newer(format!("it has a part {kind}, which this broker does not know")));
                }
            }
            Ok((part.kind, part.bytes))
        };
        self.parts.into_iter().map(part).collect()
    }
}

/// What a checkpoint kept of a machine.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// The version of the checkpoint.
    pub(crate) version: u32,
    fold: Fold,
    digest: u64,
    group_time: Timestamp,
}

impl Machine {
    /// A machine that nothing was applied to. `newest` is the newest feature level that this broker knows.
    pub(crate) fn new(mut log: Log, fold: Fold, bounds: Bounds, newest: FeatureLevel, mutants: Mutants) -> Self {
        log.plant(mutants);
        Self {
            log,
            fold,
            applied: Index(0),
            applied_term: Term(0),
            group_time: Timestamp(0),
            digest: 0,
            heirs_below: ProducerId(0),
            bounds,
            newest,
            judged: None,
            mutants,
        }
    }

    /// Says which producers may continue in mid-sequence here, from the former topic of this name. Before anything is applied.
    pub(crate) fn inherit(&mut self, heirs_below: ProducerId) {
        self.heirs_below = heirs_below;
        if let Fold::Partition(partition) = &mut self.fold {
            partition.producers.inherit(heirs_below);
        }
    }

    /// Says what the partition is for, which only the image knows. A checkpoint holds what came of it.
    pub(crate) fn take_kind(&mut self, kind: TopicKind) {
        if let (Fold::Partition(partition), TopicKind::Offsets) = (&mut self.fold, kind) {
            partition.coordinator.get_or_insert_with(|| Coordinator::Groups(Groups::default()));
        }
    }

    /// The consumer groups that it coordinates, if it is for that.
    pub(crate) fn groups(&self) -> Option<&Groups> {
        let Fold::Partition(Partition { coordinator: Some(Coordinator::Groups(groups)), .. }) = &self.fold else {
            return None;
        };
        Some(groups)
    }

    /// What a checkpoint of this version keeps beside the records; [`Machine::read`] is its inverse.
    pub(crate) fn state(&self, version: u32) -> Bytes {
        let part = |kind, version, bytes| WirePart { kind, version, bytes };
        let mut parts = match &self.fold {
            Fold::Controller(image) if self.mutants.planted(Mutant::TombstonesUnsaved) => {
                vec![part(IMAGE, image.version(), image.encode_without_tombstones())]
            }
            Fold::Controller(image) => vec![part(IMAGE, image.version(), image.encode())],
            Fold::Partition(partition) => vec![part(PRODUCERS, PRODUCERS_VERSION, partition.producers.encode())],
        };
        parts.extend(self.groups().map(|groups| part(GROUPS, table::VERSION, groups.encode())));
        let goal = Some(self.goal()).filter(|goal| *goal != Goal::default());
        parts.extend(goal.map(|goal| part(GOAL, GOAL_VERSION, goal.encode())));
        let group_time = if self.mutants.planted(Mutant::GroupTimeUnsaved) { 0 } else { self.group_time.0 };
        let state = WireState { version, digest: self.digest, group_time, ..WireState::default() };
        let state = match version {
            1 => {
                let [WirePart { kind, bytes, .. }] = <[WirePart; 1]>::try_from(parts).expect("version 1 has one part");
                WireState { fold: bytes, controller: kind == IMAGE, ..state }
            }
            _ => WireState { parts, ..state },
        };
        state.encode_to_vec().into()
    }

    /// Reads what a checkpoint kept; [`Machine::load`] takes it up.
    pub(crate) fn read(&self, state: Bytes) -> Result<Loaded, Unreadable> {
        let state: WireState = decode_exact(state)?;
        Unreadable::version(state.version, self.newest.formats().checkpoint)?;
        let (version, digest, group_time) = (state.version, state.digest, Timestamp(state.group_time));
        let mut parts = state.parts(self.newest)?.into_iter().peekable();
        let fold = match (&self.fold, parts.next()) {
            (Fold::Controller(_), Some((IMAGE, bytes))) => {
                let image = Image::decode(bytes, self.newest).map_err(|error| match error {
                    SnapshotError::Version(_) => Unreadable::Newer(error.to_string()),
                    error => Unreadable::malformed(error),
                })?;
                Fold::Controller(Box::new(image))
            }
            (Fold::Partition(_), Some((PRODUCERS, bytes))) => {
                let table = Producers::decode(bytes).map_err(Unreadable::malformed)?;
                let mut table = producers(table, self.bounds, self.mutants);
                table.inherit(self.heirs_below);
                let coordinator = match parts.next_if(|(kind, _)| *kind == GROUPS) {
                    Some((_, bytes)) => Some(Coordinator::Groups(Groups::decode(bytes)?)),
                    None => None,
                };
                let goal = match parts.next_if(|(kind, _)| *kind == GOAL) {
                    Some((_, bytes)) => Goal::decode(bytes)?,
                    None => Goal::default(),
                };
                Fold::Partition(Partition { producers: table, coordinator, goal })
            }
            (Fold::Controller(_) | Fold::Partition(_), _) => {
                return Err(Unreadable::malformed("the state is of another kind of group"));
            }
        };
        if parts.next().is_some() {
            return Err(Unreadable::malformed("a part of the state is out of place"));
        }
        Ok(Loaded { version, fold, digest, group_time })
    }

    /// Becomes what a checkpoint kept.
    pub(crate) fn load(&mut self, applied: Index, applied_term: Term, loaded: Loaded) {
        let Loaded { version: _, fold, digest, group_time } = loaded;
        self.fold = fold;
        self.applied = applied;
        self.applied_term = applied_term;
        self.digest = digest;
        self.group_time = group_time;
        if self.mutants.planted(Mutant::EpochsForgotten) {
            self.log.forget_epochs();
        }
    }

    /// The one bound of what clients with isolation level `read_committed` are given: there are no transactions yet.
    pub(crate) fn last_stable(&self) -> Offset {
        self.log.next_offset()
    }

    /// Folds one committed entry in.
    ///
    /// # Errors
    ///
    /// If this version does not know what it says: nothing is folded in then. To pass over it would make this replica another than those
    /// that do know.
    pub(crate) fn apply(&mut self, entry: &Committed) -> Result<Outcome, Unknown> {
        assert_eq!(entry.index, self.applied.next(), "entries are applied in order");
        let content = match Content::of(entry, self.newest) {
            None if self.mutants.planted(Mutant::FieldDropped) => Content::TermBegins,
            content => content.ok_or(Unknown(entry.index))?,
        };
        self.applied = entry.index;
        self.applied_term = entry.term;
        self.judged = None;
        let outcome = match content {
            Content::Configuration => self.pass(entry.index),
            Content::TermBegins => self.begin_term(entry),
            Content::Batch(stamp, rolls) => {
                self.group_time = self.group_time.max(stamp);
                self.produce(entry, stamp, rolls)
            }
            Content::Command(stamp, command) => {
                self.group_time = self.group_time.max(stamp);
                self.command(entry.index, *command)
            }
            Content::Groups(stamp, rolls, parts) => {
                self.group_time = self.group_time.max(stamp);
                self.coordinate(entry, rolls, &parts)
            }
            Content::LogStart(stamp, rolls, offset) => {
                self.group_time = self.group_time.max(stamp);
                self.judged = Some(AppliedBatch { stamp, sequence: None, count: 0, fate: BatchOutcome::NoBatch });
                self.start_log_at(entry.index, rolls, offset)
            }
            Content::Compact(stamp, goal) => {
                self.group_time = self.group_time.max(stamp);
                self.judged = Some(AppliedBatch { stamp, sequence: None, count: 0, fate: BatchOutcome::NoBatch });
                self.aim_at(entry.index, goal)
            }
        };
        let what = match &outcome {
            Outcome::Nothing => 0,
            Outcome::Produced(Ok(placed)) => placed.base_offset.0 as u64,
            Outcome::Produced(Err(error)) => (1 << 62) | error.code() as u16 as u64,
            Outcome::Commanded(..) => 2 << 62,
            Outcome::Coordinated(results) => results.iter().fold(3 << 62, |what, result| {
                mix(what ^ result.as_ref().map_or_else(|error| error.code() as u16 as u64, |()| 0))
            }),
            Outcome::Starts(offset) => mix(offset.0 as u64),
        };
        self.digest = [entry.index.0, entry.term.0, crate::raft::digest(entry), what, self.log.next_offset().0 as u64]
            .iter()
            .fold(self.digest, |digest, word| mix(digest.rotate_left(29) ^ mix(*word)));
        Ok(outcome)
    }

    fn produce(&mut self, entry: &Committed, stamp: Timestamp, rolls: Option<bool>) -> Outcome {
        match &self.fold {
            Fold::Partition(_) => Outcome::Produced(self.place(entry, stamp, rolls)),
            Fold::Controller(_) => self.pass(entry.index),
        }
    }

    fn place(&mut self, entry: &Committed, stamp: Timestamp, rolls: Option<bool>) -> Result<Placed, ErrorCode> {
        let Fold::Partition(Partition { producers, .. }) = &mut self.fold else {
            return Err(ErrorCode::InvalidRequest);
        };
        // The leader checked it before it proposed.
        let batch = Batch::parse(entry.data.clone()).map_err(|_| ErrorCode::CorruptMessage)?;
        let silence_ms = match self.mutants.planted(Mutant::ExpiresSoon) {
            true => self.bounds.silence_ms / 2,
            false => self.bounds.silence_ms,
        };
        if !self.mutants.planted(Mutant::NeverExpires) {
            producers.expire(self.group_time, silence_ms);
        }
        let verdict = match producers.verdict(&batch) {
            Verdict::Reject(ErrorCode::OutOfOrderSequenceNumber)
                if self.mutants.planted(Mutant::SequenceGapAccepted) =>
            {
                Verdict::Append
            }
            verdict => verdict,
        };
        let rolls = rolls.filter(|_| !self.mutants.planted(Mutant::RollByOwnSize));
        let rolls = if self.mutants.planted(Mutant::NeverRolls) { Some(false) } else { rolls };
        if rolls == Some(true) {
            // Also if the batch is refused: the leader counts on it.
            self.log.roll();
        }
        let sequence = batch.producer_id().map(|id| (id, batch.producer_epoch(), batch.base_sequence()));
        let judged = |fate| Some(AppliedBatch { stamp, sequence, count: batch.record_count(), fate });
        let (base_offset, appended, duplicate) = match verdict {
            Verdict::Append => {
                let base = self.log.next_offset();
                let epoch = i32::try_from(entry.term.0).expect("a term fits a leader epoch");
                let stored = batch.assign(base, epoch);
                if rolls.is_none() && self.log.is_filled_by(stored.len()) {
                    self.log.roll();
                }
                self.log.append(stored, self.group_time);
                producers.record(&batch, base, self.group_time);
                let stamped = self.mutants.planted(Mutant::StampFromApplied);
                let base = if stamped { Offset(batch.header().base_offset) } else { base };
                (base, batch.max_timestamp(), false)
            }
            Verdict::Duplicate { timestamp, .. } if self.mutants.planted(Mutant::WrongZeroOffset) => {
                (Offset(0), timestamp, true)
            }
            Verdict::Duplicate { base_offset, timestamp } => (base_offset, timestamp, true),
            Verdict::Reject(error) => {
                self.judged = judged(BatchOutcome::Refused(error));
                return Err(error);
            }
        };
        self.judged =
            judged(if duplicate { BatchOutcome::Duplicate(base_offset) } else { BatchOutcome::Appended(base_offset) });
        // What the topic wants was decided by the leader that proposed the batch.
        let stamped = batch.header().is_log_append_time();
        let log_append_time = if stamped { appended } else { Timestamp(NO_TIMESTAMP) };
        Ok(Placed { duplicate, base_offset, log_append_time, log_start: self.log.log_start() })
    }

    /// Judges changes of consumer groups one after the other; the records of each that is accepted get the next offsets.
    fn coordinate(&mut self, entry: &Committed, rolls: bool, parts: &[GroupWrite]) -> Outcome {
        let Fold::Partition(Partition { coordinator: Some(Coordinator::Groups(groups)), .. }) = &mut self.fold else {
            return self.pass(entry.index);
        };
        if rolls {
            self.log.roll();
        }
        let epoch = i32::try_from(entry.term.0).expect("a term fits a leader epoch");
        let results = (0..).zip(parts).map(|(nth, part)| {
            let batch = groups.apply(part, WriteId { index: entry.index, ordinal: nth }, self.mutants)?;
            self.log.append(batch.assign(self.log.next_offset(), epoch), self.group_time);
            Ok(())
        });
        Outcome::Coordinated(results.collect())
    }

    /// The log starts here from now on, or where it does already, or at its end. Nothing else ever moves its start, so that all replicas give
    /// clients the same.
    fn start_log_at(&mut self, index: Index, ends_segment: bool, offset: Offset) -> Outcome {
        let Fold::Partition(_) = &self.fold else { return self.pass(index) };
        if ends_segment {
            self.log.roll();
        }
        self.log.set_log_start(offset.min(self.log.next_offset()));
        Outcome::Starts(self.log.log_start())
    }

    /// The log is to be compacted so far, by and by.
    fn aim_at(&mut self, index: Index, goal: Goal) -> Outcome {
        let end = self.log.next_offset();
        let Fold::Partition(partition) = &mut self.fold else { return self.pass(index) };
        if goal.compacted.to <= end && goal.compacted.to > partition.goal.compacted.to {
            partition.goal = goal;
        }
        Outcome::Nothing
    }

    /// The first version of a checkpoint that can say all of the state.
    pub(crate) fn version_min(&self) -> u32 {
        if self.groups().is_some() || self.goal() != Goal::default() { 2 } else { 1 }
    }

    /// How far the log is to be compacted.
    pub(crate) fn goal(&self) -> Goal {
        match &self.fold {
            Fold::Partition(partition) => partition.goal,
            Fold::Controller(_) => Goal::default(),
        }
    }

    /// Whether the partition would take the batch for the first of its producer, in mid-sequence, as far as is applied.
    pub(crate) fn begins_anywhere(&self, batch: &Batch) -> bool {
        let Fold::Partition(Partition { producers, .. }) = &self.fold else { return false };
        let unknown = batch.producer_id().is_some_and(|id| producers.last(id).is_none());
        unknown && batch.base_sequence() > 0 && producers.verdict(batch) == Verdict::Append
    }

    fn command(&mut self, index: Index, mut command: Command) -> Outcome {
        let Fold::Controller(image) = &mut self.fold else {
            return Outcome::Nothing;
        };
        if let (true, Command::CreateTopic(create)) = (self.mutants.planted(Mutant::AlwaysThreeReplicas), &mut command)
            && create.replication_factor == -1
        {
            create.replication_factor = create.defaults.replication_factor;
        }
        if self.mutants.planted(Mutant::CommandTwice) {
            image.forget_commands();
        }
        let origin = command.origin();
        Outcome::Commanded(origin, Box::new(image.apply(index, command)))
    }

    /// A leader's term begins, with records or without.
    fn begin_term(&mut self, entry: &Committed) -> Outcome {
        self.log.start_epoch(i32::try_from(entry.term.0).expect("a term fits a leader epoch"));
        self.pass(entry.index)
    }

    fn pass(&mut self, index: Index) -> Outcome {
        if let Fold::Controller(image) = &mut self.fold {
            image.pass(index);
        }
        Outcome::Nothing
    }

    /// A batch is proposed: gives its bytes for the log, and lets planted bugs do what comes too early.
    pub(crate) fn proposed(&mut self, batch: &Batch) -> Bytes {
        if let (true, Fold::Partition(Partition { producers, .. })) =
            (self.mutants.planted(Mutant::ProducersEarly), &mut self.fold)
            && producers.verdict(batch) == Verdict::Append
        {
            producers.record(batch, self.log.next_offset(), self.group_time);
        }
        if self.mutants.planted(Mutant::StampFromApplied) {
            let stamped = batch.assign(self.log.next_offset(), 0);
            return [stamped.head, stamped.body].concat().into();
        }
        batch.bytes()
    }

    /// A replica begins to lead.
    pub(crate) fn lead(&mut self) {
        if self.mutants.planted(Mutant::ProducersForgotten)
            && let Fold::Partition(Partition { producers, .. }) = &mut self.fold
        {
            *producers = Producers::default();
        }
    }
}

/// The table with its bounds, and the number of batches it remembers, which a planted bug makes too small.
pub(crate) fn producers(mut producers: Producers, bounds: Bounds, mutants: Mutants) -> Producers {
    producers.bound(bounds.producers);
    producers.plant(mutants);
    if mutants.planted(Mutant::SmallDedupWindow) {
        producers.remember(1);
    }
    producers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::batch::Builder;
    use crate::log::Settings;

    fn partition(segment_bytes: u64) -> Machine {
        let (bounds, mutants) = (Bounds::default(), Mutants::default());
        let fold = producers(Producers::default(), bounds, mutants);
        let settings = Settings {
            segment_bytes,
            index_interval_bytes: 512,
            allocate_first: 128,
            allocate_step: 1_024,
            write_threshold: 1_024,
            compaction_keys: 100,
            compaction_bytes: 1_000,
        };
        Machine::new(Log::new(settings), Fold::Partition(fold.into()), bounds, FeatureLevel::NEWEST, mutants)
    }

    /// Where the sealed segments of a replica end whose leader says this of each batch.
    fn ends(segment_bytes: u64, rolls: &[Option<bool>]) -> Vec<Offset> {
        let mut machine = partition(segment_bytes);
        for (index, rolls) in (1..).zip(rolls) {
            let mut batch = Builder::new();
            batch.push(Timestamp(1), None, Some(&[b'x'; 100]), &[]);
            let head = EntryHead { kind: EntryKind::Produce, stamp: Timestamp(index), rolls: *rolls };
            let entry = Committed {
                index: Index(index as u64),
                term: Term(1),
                change: false,
                context: head.encode(),
                data: batch.build(),
                token: None,
            };
            assert!(matches!(machine.apply(&entry), Ok(Outcome::Produced(Ok(_)))));
        }
        machine.log.extents().filter(|extent| extent.sealed).map(|extent| extent.end).collect()
    }

    #[test]
    fn segments_begin_where_the_leader_says() {
        let said = [false, false, true, false, true].map(Some);
        for segment_bytes in [1, 400, 100_000] {
            assert_eq!(ends(segment_bytes, &said), [Offset(2), Offset(4)], "whatever a replica would do");
        }
        // Up to feature level 1 leaders say nothing.
        assert_eq!(ends(400, &[None; 5]), [Offset(2), Offset(4)]);
        assert_eq!(ends(100_000, &[None; 5]), []);
    }

    #[test]
    fn a_state_of_a_newer_version_is_told_from_a_damaged_one() {
        let (machine, newest) = (partition(4_096), FeatureLevel::NEWEST);
        for version in 1..=newest.formats().checkpoint {
            assert!(machine.read(machine.state(version)).is_ok_and(|loaded| loaded.version == version));
        }
        let mut state = WireState::decode(machine.state(newest.formats().checkpoint)).expect("a state");
        state.version += 1;
        assert!(matches!(machine.read(state.encode_to_vec().into()), Err(Unreadable::Newer(_))));
        state.version = 0;
        assert!(matches!(machine.read(state.encode_to_vec().into()), Err(Unreadable::Malformed(_))));
    }

    #[test]
    fn a_version_knows_the_entries_of_its_levels_and_no_others() {
        let known = |kind, rolls, data: &Bytes| {
            let context = EntryHead { kind, stamp: Timestamp(1), rolls }.encode();
            let entry =
                Committed { index: Index(1), term: Term(1), change: false, context, data: data.clone(), token: None };
            (0..=FeatureLevel::NEWEST.0).find(|level| Content::of(&entry, FeatureLevel(*level)).is_some())
        };
        let (nothing, something) = (Bytes::new(), Bytes::from_static(b"?"));
        assert_eq!(known(EntryKind::Produce, None, &something), Some(0));
        assert_eq!(known(EntryKind::Produce, Some(false), &something), Some(2));
        for kind in [EntryKind::LogStart(Offset(1)), EntryKind::Compact(Goal::default())] {
            assert_eq!((known(kind, None, &nothing), known(kind, None, &something)), (Some(4), None), "{kind:?}");
        }
    }

    #[test]
    fn a_version_knows_the_parts_of_its_levels_and_each_in_its_place() {
        let machine = partition(4_096);
        let state = WireState::decode(machine.state(FeatureLevel::NEWEST.formats().checkpoint)).expect("a state");
        let with = |more: &[&WirePart]| {
            let parts = state.parts.iter().chain(more.iter().copied()).cloned().collect();
            WireState { parts, ..state.clone() }
        };
        let groups = WirePart { kind: GROUPS, version: table::VERSION, bytes: Groups::default().encode() };
        let goal = WirePart { kind: GOAL, version: GOAL_VERSION, bytes: Goal::default().encode() };
        for (part, since) in [(&groups, 3), (&goal, 4)] {
            assert!(with(&[part]).parts(FeatureLevel(since)).is_ok());
            assert!(matches!(with(&[part]).parts(FeatureLevel(since - 1)), Err(Unreadable::Newer(_))));
        }
        assert!(machine.read(with(&[&groups, &goal]).encode_to_vec().into()).is_ok());
        assert!(matches!(machine.read(with(&[&goal, &groups]).encode_to_vec().into()), Err(Unreadable::Malformed(_))));
    }
}
