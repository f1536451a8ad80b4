//! The state of one share group's records in one partition.
//!
//! Records from the *end offset* on have never been acquired. Below it, only the *unfinished* records are stored: those
//! that a member holds, those that are available again, and the *archiving* ones, which wait for their dead letters. All
//! others are acknowledged or archived, and are never delivered again. The start offset is the first unfinished
//! offset.

use std::collections::BTreeMap;

use super::operation::{AcknowledgeType, Cause, Failure, Lock, LockId, OffsetRange, Step};
use crate::id::{Index, Offset};
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};

/// The state that the records of an unfinished range have in common.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unfinished {
    /// How often the records have been acquired.
    pub(crate) deliveries: u16,
    /// Set while a member holds the records.
    pub(crate) lock: Option<Lock>,
    /// Set while the records are archiving. They then have no lock.
    pub(crate) cause: Option<Cause>,
}

impl Unfinished {
    fn available(deliveries: u16) -> Self {
        Self { deliveries, lock: None, cause: None }
    }

    pub(crate) fn is_available(&self) -> bool {
        self.lock.is_none() && self.cause.is_none()
    }

    fn failure(&self) -> Option<Failure> {
        Some(Failure { deliveries: self.deliveries, cause: self.cause? })
    }
}

/// Acquired records with the same delivery count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Delivery {
    pub(crate) offsets: OffsetRange,
    /// 1 for the first delivery.
    pub(crate) count: u16,
}

/// The effects of an operation on the records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Changes {
    pub(crate) deliveries: Vec<Delivery>,
    /// The number of records that lost their lock without being accepted or rejected.
    pub(crate) released: u64,
    /// The records that are not delivered again because they reached the delivery limit.
    pub(crate) exhausted: Vec<OffsetRange>,
    /// The number of archiving records whose state was replaced or deleted.
    pub(crate) dropped_letters: u64,
}

impl Changes {
    fn exhaust(&mut self, range: OffsetRange) {
        match self.exhausted.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.exhausted.push(range),
        }
    }
}

/// The parameters of an operation that are the same for all its ranges.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) delivery_limit: u16,
    pub(super) mutants: Mutants,
}

/// One group's records. The unfinished ranges are not empty, do not overlap, and lie below the end offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ShareRecords {
    end: Offset,
    /// The end and state of each unfinished range, by its start.
    ranges: BTreeMap<Offset, (Offset, Unfinished)>,
    /// The number of offsets in `ranges`.
    unfinished: u64,
    /// How many of them are archiving.
    archiving: u64,
    /// Set while the group has a dead letter topic: the index of a metadata image in which it has one. A leader with an
    /// older image thus knows that it must not archive records without their dead letters.
    pub(crate) dead_letters: Option<Index>,
}

impl ShareRecords {
    /// Creates a state in which the records from `end` on are available, and all earlier ones are finished.
    pub(super) fn new(end: Offset) -> Self {
        Self { end, ranges: BTreeMap::new(), unfinished: 0, archiving: 0, dead_letters: None }
    }

    pub(crate) fn start(&self) -> Offset {
        self.ranges.first_key_value().map_or(self.end, |(start, _)| *start)
    }

    /// Returns the first offset that is neither finished nor archiving. Acknowledgements below it have no effect.
    pub(crate) fn first_open(&self) -> Offset {
        self.ranges().find(|(_, state)| state.cause.is_none()).map_or(self.end, |(range, _)| range.start)
    }

    pub(crate) fn archiving(&self) -> u64 {
        self.archiving
    }

    /// Iterates over the archiving records within a range, in offset order.
    pub(crate) fn letters(&self, within: OffsetRange) -> impl Iterator<Item = (OffsetRange, Failure)> {
        let first = self.ranges.range(..=within.start).next_back().map_or(within.start, |(start, _)| *start);
        self.ranges.range(first..within.end.max(first)).filter_map(move |(start, (end, state))| {
            let range = OffsetRange::new(*start, *end).at_or_above(within.start).below(within.end);
            if range.is_empty() { None } else { Some((range, state.failure()?)) }
        })
    }

    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn unfinished(&self) -> u64 {
        self.unfinished
    }

    /// Returns the number of offsets below `log_end` that are neither acknowledged nor archived (KIP-1226).
    pub(crate) fn lag(&self, log_end: Offset) -> u64 {
        self.unfinished + OffsetRange::new(self.end, log_end).len()
    }

    /// Iterates over the unfinished ranges in offset order.
    pub(crate) fn ranges(&self) -> impl ExactSizeIterator<Item = (OffsetRange, &Unfinished)> {
        self.ranges.iter().map(|(start, (end, state))| (OffsetRange::new(*start, *end), state))
    }

    /// Iterates over the acquired ranges in offset order.
    pub(crate) fn locks(&self) -> impl Iterator<Item = (OffsetRange, &Lock)> {
        self.ranges().filter_map(|(range, state)| Some((range, state.lock.as_ref()?)))
    }

    /// Returns whether every offset of `range` is unfinished, in a state that `accepts` returns true for.
    fn is_covered(&self, range: OffsetRange, accepts: impl Fn(&Unfinished) -> bool) -> bool {
        let mut next = range.start;
        while next < range.end {
            match self.ranges.range(..=next).next_back() {
                Some((_, (end, state))) if *end > next && accepts(state) => next = *end,
                _ => return false,
            }
        }
        true
    }

    fn split_at(&mut self, offset: Offset) {
        if let Some((_, (end, state))) = self.ranges.range_mut(..offset).next_back()
            && *end > offset
        {
            let upper = (std::mem::replace(end, offset), state.clone());
            self.ranges.insert(offset, upper);
        }
    }

    /// Finishes the records of `range`, and returns the states that they had.
    fn take(&mut self, range: OffsetRange) -> Vec<(OffsetRange, Unfinished)> {
        let mut taken = Vec::new();
        if range.is_empty() {
            return taken;
        }
        self.split_at(range.start);
        self.split_at(range.end);
        while let Some(start) = self.ranges.range(range.start..range.end).next().map(|(start, _)| *start) {
            let (end, state) = self.ranges.remove(&start).expect("the range was just found");
            let piece = OffsetRange::new(start, end);
            self.unfinished -= piece.len();
            self.archiving -= state.cause.map_or(0, |_| piece.len());
            taken.push((piece, state));
        }
        taken
    }

    /// Stores a range of a checkpoint. It is not merged with its neighbour, so that the state equals that of a replica
    /// that has applied every entry.
    pub(super) fn restore(&mut self, range: OffsetRange, state: Unfinished) {
        self.unfinished += range.len();
        self.archiving += state.cause.map_or(0, |_| range.len());
        self.ranges.insert(range.start, (range.end, state));
    }

    /// Stores a range in which no offset is unfinished.
    fn insert(&mut self, range: OffsetRange, state: Unfinished) {
        self.unfinished += range.len();
        self.archiving += state.cause.map_or(0, |_| range.len());
        match self.ranges.range_mut(..range.start).next_back() {
            Some((_, (end, previous))) if *end == range.start && *previous == state => *end = range.end,
            _ => _ = self.ranges.insert(range.start, (range.end, state)),
        }
    }

    /// Archiving records remain, so that they still get a dead letter.
    pub(super) fn advance_log_start(&mut self, log_start: Offset) {
        for (offsets, state) in self.take(OffsetRange::new(self.start(), log_start)) {
            if state.cause.is_some() {
                self.insert(offsets, state);
            }
        }
        self.end = self.end.max(log_start);
    }

    /// Acquires or archives available records, of which at most `capacity` may be delivered for the first time.
    /// Retention may have overtaken the leader's read, so offsets below the log are ignored.
    pub(super) fn acquire(
        &mut self,
        lock: &Lock,
        steps: &[(OffsetRange, Step)],
        (log, capacity): (OffsetRange, u64),
        rules: Rules,
    ) -> Result<Changes, ErrorCode> {
        let steps = steps.iter().map(|(range, step)| (range.at_or_above(log.start), *step));
        let steps = steps.filter(|(range, _)| !range.is_empty());
        let mut end = self.end;
        let mut first_deliveries = 0;
        for (range, step) in steps.clone() {
            // A record must not be delivered while a member holds it, after it is finished, or beyond the limit.
            let is_available = |state: &Unfinished| {
                state.is_available() && (step == Step::Archive || state.deliveries < rules.delivery_limit)
            };
            // A range that began above the end offset would finish the records in between.
            if range.start > end || range.end > log.end || !self.is_covered(range.below(self.end), is_available) {
                return Err(ErrorCode::InvalidRecordState);
            }
            if step == Step::Deliver {
                first_deliveries += range.at_or_above(end).len();
            }
            end = end.max(range.end);
        }
        // Each unfinished record takes space in every checkpoint, so members that never acknowledge must not add more.
        if first_deliveries > capacity {
            return Err(ErrorCode::InvalidRecordState);
        }
        let mut changes = Changes::default();
        for (range, step) in steps {
            self.acquire_range(lock, (range, step), rules, &mut changes);
        }
        Ok(changes)
    }

    fn acquire_range(&mut self, lock: &Lock, (range, step): (OffsetRange, Step), rules: Rules, changes: &mut Changes) {
        let mut pieces = self.take(range);
        if range.end > self.end {
            pieces.push((range.at_or_above(self.end), Unfinished::available(0)));
            self.end = range.end;
        }
        for (offsets, state) in pieces {
            if step == Step::Archive {
                // The limit was lowered after these records had been released.
                if state.deliveries >= rules.delivery_limit {
                    changes.exhaust(offsets);
                    self.give_up(offsets, state.deliveries, Cause::DeliveryLimit);
                }
                continue;
            }
            let count = state.deliveries + 1;
            self.insert(offsets, Unfinished { deliveries: count, lock: Some(lock.clone()), cause: None });
            match changes.deliveries.last_mut() {
                Some(last) if offsets.start > range.start && last.count == count => last.offsets.end = offsets.end,
                _ => changes.deliveries.push(Delivery { offsets, count }),
            }
        }
    }

    /// Applies all acknowledgements or none. As in Kafka, offsets below the start offset are ignored.
    pub(super) fn acknowledge(
        &mut self,
        lock: &Lock,
        ranges: &[(OffsetRange, AcknowledgeType)],
        rules: Rules,
    ) -> Result<Changes, ErrorCode> {
        let start = self.first_open();
        let is_held = |state: &Unfinished| state.lock.as_ref().is_some_and(|held| held.member == lock.member);
        for (range, _) in ranges {
            // Kafka returns this error, and not the one below, for offsets beyond the acquired records.
            if range.end > self.end && !self.ranges.is_empty() {
                return Err(ErrorCode::InvalidRequest);
            }
            // The member's lock may have expired, and the records may now be finished or belong to another member.
            if !self.is_covered(range.at_or_above(start), is_held) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let mut changes = Changes::default();
        for (range, kind) in ranges {
            for (offsets, state) in self.take(range.at_or_above(start)) {
                match kind {
                    AcknowledgeType::Accept => self.plant_bugs_after_accept(offsets, &state, rules.mutants),
                    AcknowledgeType::Gap => {}
                    AcknowledgeType::Reject => self.give_up(offsets, state.deliveries, Cause::Rejected),
                    AcknowledgeType::Release => self.make_available(offsets, state.deliveries, rules, &mut changes),
                    // With the new lock id, the expiry of the old lock no longer releases these records.
                    AcknowledgeType::Renew => self.insert(offsets, Unfinished { lock: Some(lock.clone()), ..state }),
                }
            }
        }
        Ok(changes)
    }

    /// Planted bugs that mishandle an accepted range behind an unfinished one.
    fn plant_bugs_after_accept(&mut self, accepted: OffsetRange, state: &Unfinished, mutants: Mutants) {
        if mutants.planted(Mutant::RedeliverAfterAccept) && self.start() < accepted.start {
            self.insert(accepted, Unfinished::available(state.deliveries));
        }
        if mutants.planted(Mutant::ShareSkipsRecord) {
            let first_held = self.locks().next().map_or(accepted.start, |(range, _)| range.start);
            self.take(OffsetRange::new(self.start(), first_held.min(accepted.start)));
        }
    }

    fn make_available(&mut self, offsets: OffsetRange, deliveries: u16, rules: Rules, changes: &mut Changes) {
        changes.released += offsets.len();
        // A record that crashes every consumer would otherwise be delivered forever (KIP-932).
        if deliveries >= rules.delivery_limit {
            changes.exhaust(offsets);
            self.give_up(offsets, deliveries, Cause::DeliveryLimit);
        } else {
            self.insert(offsets, Unfinished::available(deliveries));
        }
    }

    /// Keeps records that have just been taken as archiving, if the group has a dead letter topic.
    fn give_up(&mut self, offsets: OffsetRange, deliveries: u16, cause: Cause) {
        if self.dead_letters.is_some() {
            self.insert(offsets, Unfinished { deliveries, lock: None, cause: Some(cause) });
        }
    }

    /// Finishes the records that wait for these dead letters. After a reset, an offset may have another state.
    pub(super) fn archive(&mut self, letters: &[(OffsetRange, Failure)]) {
        for (range, written) in letters {
            let waiting: Vec<_> = self.letters(*range).filter(|(_, failure)| failure == written).collect();
            waiting.into_iter().for_each(|(offsets, _)| _ = self.take(offsets));
        }
    }

    fn take_locked(&mut self, select: impl Fn(&Lock) -> bool) -> Vec<(OffsetRange, Unfinished)> {
        let selected: Vec<_> = self.locks().filter(|(_, lock)| select(lock)).map(|(range, _)| range).collect();
        selected.into_iter().flat_map(|range| self.take(range)).collect()
    }

    /// Releases the records of the selected locks.
    pub(super) fn release(&mut self, select: impl Fn(&Lock) -> bool, rules: Rules) -> Changes {
        let mut changes = Changes::default();
        for (offsets, state) in self.take_locked(select) {
            self.make_available(offsets, state.deliveries, rules, &mut changes);
        }
        changes
    }

    /// Releases the records of a lock, and takes back their last delivery.
    pub(super) fn withdraw(&mut self, withdrawn: LockId) -> Changes {
        let mut changes = Changes::default();
        for (offsets, state) in self.take_locked(|lock| lock.id == withdrawn) {
            changes.released += offsets.len();
            self.insert(offsets, Unfinished::available(state.deliveries.saturating_sub(1)));
        }
        changes
    }
}
