//! The group table: each Raft group's hard state and checkpoint record, and the location of its live entries.
//!
//! The writer updates the table when it encodes a frame, and recovery when it reads one. Both use the same methods, so
//! they always arrive at the same state.

use std::collections::{BTreeMap, VecDeque};

use super::base::{BaseGroup, Run};
use super::outline::Outline;
use super::{Entry, HardState, Mark};
use crate::id::{Index, RaftGroupId, ReplicaId};

/// The most entries that a suspended group may lack between two of its frames. Each takes memory as a hole.
const GAP_ENTRIES_MAX: u64 = 1 << 16;

/// The journal's state for one Raft group.
///
/// Its runs are contiguous and ascending, and start right after the checkpoint.
#[derive(Clone, Default, Debug)]
pub(super) struct GroupState {
    pub(super) hard: HardState,
    pub(super) mark: Option<Mark>,
    /// The append number of the group's latest frame, not counting relocations.
    pub(super) append: u64,
    /// Whether the group may have lost acknowledged data to corruption.
    pub(super) suspended: bool,
    runs: VecDeque<Run>,
    pub(super) outline: Outline,
}

/// The state of all groups, and an index of the files that hold their live entries.
#[derive(Clone, Default, Debug)]
pub(super) struct Table {
    groups: BTreeMap<RaftGroupId, GroupState>,
    /// The highest append number assigned so far.
    pub(super) max_append: u64,
    /// Whether groups that are missing from the table are suspended too.
    pub(super) all_suspended: bool,
    live: LiveRuns,
}

/// The number of live runs per file and group. Maintained incrementally, because every step queries which groups pin a
/// file.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct LiveRuns {
    by_file: BTreeMap<u64, BTreeMap<RaftGroupId, u64>>,
    /// The same for the missing runs. Their groups cannot release them on request.
    missing: BTreeMap<u64, BTreeMap<RaftGroupId, u64>>,
    all: u64,
}

impl LiveRuns {
    fn add(&mut self, id: RaftGroupId, run: &Run) {
        let files = if run.is_missing { &mut self.missing } else { &mut self.by_file };
        *files.entry(run.sequence).or_default().entry(id).or_default() += 1;
        self.all += 1;
    }

    fn remove(&mut self, id: RaftGroupId, run: &Run) {
        let files = if run.is_missing { &mut self.missing } else { &mut self.by_file };
        let groups = files.get_mut(&run.sequence).expect("every live run is counted");
        let left = groups.get_mut(&id).expect("every live run is counted");
        *left -= 1;
        if *left == 0 {
            groups.remove(&id);
        }
        if groups.is_empty() {
            files.remove(&run.sequence);
        }
        self.all -= 1;
    }
}

/// The reason why a frame is inconsistent with the preceding ones.
pub(super) type Inconsistency = &'static str;

impl GroupState {
    /// The runs of live entries, in index order.
    pub(super) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter()
    }

    /// The last index covered by the checkpoint, or zero.
    pub(super) fn covered(&self) -> Index {
        self.mark.as_ref().map_or(Index(0), |mark| mark.applied)
    }

    /// The index of the last entry, or the checkpoint index if there are no entries.
    pub(super) fn last(&self) -> Index {
        self.runs.back().map_or(self.covered(), |run| run.last)
    }

    /// The run that holds `index`.
    pub(super) fn run_of(&self, index: Index) -> Option<Run> {
        let at = self.runs.partition_point(|run| run.last < index);
        self.runs.get(at).filter(|run| run.first <= index).copied()
    }

    /// The group's part of a base record.
    pub(super) fn base(&self, is_outlined: bool) -> BaseGroup {
        BaseGroup {
            hard: self.hard,
            mark: self.mark.clone(),
            suspended: self.suspended,
            runs: self.runs.iter().copied().collect(),
            outline: if is_outlined { self.outline.clone() } else { Outline::default() },
        }
    }
}

impl Table {
    /// All groups, in id order.
    pub(super) fn groups(&self) -> impl ExactSizeIterator<Item = (RaftGroupId, &GroupState)> {
        self.groups.iter().map(|(id, group)| (*id, group))
    }

    pub(super) fn get(&self, id: RaftGroupId) -> Option<&GroupState> {
        self.groups.get(&id)
    }

    /// The sequence numbers of the files that hold readable live entries, in ascending order.
    pub(super) fn sequences(&self) -> impl ExactSizeIterator<Item = u64> {
        self.live.by_file.keys().copied()
    }

    /// The total number of runs.
    pub(super) fn runs(&self) -> u64 {
        self.live.all
    }

    /// Whether the file holds live entries, or should hold some that are missing.
    pub(super) fn needs(&self, sequence: u64) -> bool {
        self.live.by_file.contains_key(&sequence) || self.live.missing.contains_key(&sequence)
    }

    /// The groups with live entries in the file, in id order.
    pub(super) fn groups_in(&self, sequence: u64) -> impl Iterator<Item = RaftGroupId> {
        self.live.by_file.get(&sequence).into_iter().flat_map(|groups| groups.keys().copied())
    }

    /// The append number for the group's next frame.
    pub(super) fn next_append(&self, id: RaftGroupId) -> u64 {
        self.groups.get(&id).map_or(self.max_append, |group| group.append) + 1
    }

    /// Checks that `append` is the group's next append number, and records it. Creates the group if necessary.
    fn accept_frame(&mut self, id: RaftGroupId, append: u64) -> Result<&mut GroupState, Inconsistency> {
        match self.groups.get(&id) {
            // A new group may skip numbers, because recovery does not see the frames that were lost to damage.
            None if append <= self.max_append => return Err("append number of a new group was used before"),
            // The same holds for a suspended group, whose remaining frames serve only a forced recovery.
            Some(group) if group.suspended => {}
            // A skipped number means a lost frame, which may have held a vote or a truncation.
            Some(group) if group.append.checked_add(1) != Some(append) => return Err("append number out of order"),
            None | Some(_) => {}
        }
        self.max_append = self.max_append.max(append);
        let group = self.groups.entry(id).or_default();
        group.append = group.append.max(append);
        Ok(group)
    }

    /// Applies an append that is stored in file `sequence`. `entries` may be just their outline.
    pub(super) fn append(
        &mut self,
        id: RaftGroupId,
        append: u64,
        truncate_from: Option<Index>,
        hard: Option<HardState>,
        entries: &[Entry],
        sequence: u64,
    ) -> Result<(), Inconsistency> {
        self.accept_frame(id, append)?;
        if let Some(from) = truncate_from {
            self.truncate(id, from);
        }
        let group = self.groups.get_mut(&id).expect("accept_frame creates the group");
        if let Some(hard) = hard {
            group.hard = hard;
        }
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        if group.suspended {
            self.bridge_lost_frames(id, first.index, append, sequence);
        }
        let group = self.groups.get_mut(&id).expect("accept_frame creates the group");
        if group.last().0.checked_add(1) != Some(first.index.0) || last.index < first.index {
            return Err("entries do not follow the last index");
        }
        let run = Run { first: first.index, last: last.index, append, sequence, is_missing: false };
        group.runs.push_back(run);
        group.outline.append(entries);
        self.live.add(id, &run);
        Ok(())
    }

    /// Makes a suspended group's log end right before `next`, where lost frames have truncated or extended it.
    fn bridge_lost_frames(&mut self, id: RaftGroupId, next: Index, append: u64, sequence: u64) {
        self.truncate(id, next);
        let Some(group) = self.groups.get_mut(&id) else { return };
        let gap = next.0.saturating_sub(group.last().0).saturating_sub(1);
        if (1..=GAP_ENTRIES_MAX).contains(&gap) {
            let run = Run { first: group.last().next(), last: Index(next.0 - 1), append, sequence, is_missing: false };
            group.runs.push_back(run);
            self.live.add(id, &run);
        }
    }

    pub(super) fn truncate(&mut self, id: RaftGroupId, from: Index) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.outline.truncate(from);
        while let Some(run) = group.runs.back_mut() {
            if run.last < from {
                break;
            }
            if run.first < from {
                run.last = Index(from.0 - 1);
                break;
            }
            self.live.remove(id, run);
            group.runs.pop_back();
        }
    }

    pub(super) fn hard(&mut self, id: RaftGroupId, append: u64, hard: HardState) -> Result<(), Inconsistency> {
        self.accept_frame(id, append)?.hard = hard;
        Ok(())
    }

    /// Applies a checkpoint record, and releases the entries that it covers.
    pub(super) fn mark(&mut self, id: RaftGroupId, append: u64, mark: Mark) -> Result<(), Inconsistency> {
        self.accept_frame(id, append)?;
        let group = self.groups.get_mut(&id).expect("accept_frame creates the group");
        // An older checkpoint needs the entries that the previous one has released, and their files may be reused.
        if mark.applied < group.covered() {
            return Err("checkpoint index is below the previous one");
        }
        let covered = mark.applied;
        group.mark = Some(mark);
        group.outline.release(covered);
        while let Some(run) = group.runs.front_mut() {
            if run.first > covered {
                break;
            }
            if run.last > covered {
                run.first = covered.next();
                break;
            }
            self.live.remove(id, run);
            group.runs.pop_front();
        }
        Ok(())
    }

    /// Applies the checkpoint record of an installed snapshot, and discards all entries of the group.
    pub(super) fn install(&mut self, id: RaftGroupId, append: u64, mark: Mark) -> Result<(), Inconsistency> {
        let covered = mark.applied;
        self.mark(id, append, mark)?;
        self.truncate(id, covered.next());
        Ok(())
    }

    /// Applies the checkpoint record of a forced recovery, from which the group continues as a new replica.
    pub(super) fn resume(&mut self, id: RaftGroupId, append: u64, mark: Mark) -> Result<(), Inconsistency> {
        let hard = HardState { term: mark.applied_term, vote: ReplicaId(0), commit: mark.applied };
        self.install(id, append, mark)?;
        let group = self.groups.get_mut(&id).expect("accept_frame creates the group");
        group.hard = hard;
        group.suspended = false;
        Ok(())
    }

    /// Records that recovery did not find the run that starts at `first`.
    pub(super) fn set_missing(&mut self, id: RaftGroupId, first: Index) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let at = group.runs.partition_point(|run| run.last < first);
        let run = &mut group.runs[at];
        self.live.remove(id, run);
        run.is_missing = true;
        self.live.add(id, run);
    }

    /// Relocates the entries in `first..=last` that are live with append number `append` to file `sequence`.
    pub(super) fn rewrite(&mut self, id: RaftGroupId, append: u64, first: Index, last: Index, sequence: u64) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let begin = group.runs.partition_point(|run| run.last < first);
        let end = group.runs.partition_point(|run| run.first <= last);
        let mut parts = Vec::new();
        for run in group.runs.range(begin..end) {
            // These indexes belong to another append, so the relocated frame does not have their data.
            if run.append != append {
                parts.push(*run);
                continue;
            }
            let (from, to) = (run.first.max(first), run.last.min(last));
            self.live.remove(id, run);
            let before = (run.first < from).then(|| Run { last: Index(from.0 - 1), ..*run });
            let after = (to < run.last).then(|| Run { first: to.next(), ..*run });
            for part in [before, Some(Run { first: from, last: to, append, sequence, is_missing: false }), after]
                .into_iter()
                .flatten()
            {
                self.live.add(id, &part);
                parts.push(part);
            }
        }
        // Startup relocates many runs and rarely splits one. Replace them in place to avoid shifting the other runs.
        let split = parts.split_off(end - begin);
        group.runs.range_mut(begin..end).zip(parts).for_each(|(run, part)| *run = part);
        for (at, part) in (end..).zip(split) {
            group.runs.insert(at, part);
        }
    }

    /// Removes everything about a group, its suspension included.
    pub(super) fn forget(&mut self, id: RaftGroupId, append: u64) {
        // A recreated group starts above this number, so that the old frames are not taken for its entries.
        self.max_append = self.max_append.max(append);
        if let Some(group) = self.groups.remove(&id) {
            group.runs.iter().for_each(|run| self.live.remove(id, run));
        }
    }

    /// Suspends a group, creating it if necessary. Its checkpoint and its entries stay, because they may be the last copy.
    pub(super) fn suspend(&mut self, id: RaftGroupId) {
        self.groups.entry(id).or_default().suspended = true;
    }

    /// Suspends all groups, including unknown ones.
    pub(super) fn suspend_all(&mut self) {
        self.all_suspended = true;
        let groups: Vec<RaftGroupId> = self.groups.keys().copied().collect();
        groups.into_iter().for_each(|group| self.suspend(group));
    }

    /// Adds a group from a base record.
    pub(super) fn restore(&mut self, id: RaftGroupId, append: u64, base: BaseGroup) -> Result<(), Inconsistency> {
        let mut last = base.mark.as_ref().map_or(Index(0), |mark| mark.applied);
        for run in &base.runs {
            if last.0.checked_add(1) != Some(run.first.0) || run.last < run.first {
                return Err("runs in the base record are not contiguous from the checkpoint");
            }
            last = run.last;
        }
        if self.groups.contains_key(&id) {
            return Err("the base record lists a group twice");
        }
        base.runs.iter().for_each(|run| self.live.add(id, run));
        self.max_append = self.max_append.max(append);
        let BaseGroup { hard, mark, suspended, runs, outline } = base;
        self.groups.insert(id, GroupState { hard, mark, append, suspended, runs: runs.into(), outline });
        Ok(())
    }

    pub(super) fn check(&self) {
        let mut live = LiveRuns::default();
        for (id, group) in &self.groups {
            assert!(group.append <= self.max_append, "group {id}: append number exceeds the maximum");
            let mut last = group.covered();
            for run in &group.runs {
                live.add(*id, run);
                let follows = run.first == last.next();
                assert!(follows && run.first <= run.last, "group {id}: runs must be contiguous from the checkpoint");
                last = run.last;
            }
        }
        assert_eq!(live, self.live, "run counts per file are out of date");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Term;

    const A: RaftGroupId = RaftGroupId(1);
    const B: RaftGroupId = RaftGroupId(2);

    fn mark(applied: u64) -> Mark {
        Mark { applied: Index(applied), applied_term: Term(1), body: bytes::Bytes::new() }
    }

    /// Appends entries to file 1.
    fn append(table: &mut Table, id: RaftGroupId, append: u64, (first, last): (u64, u64)) -> Result<(), Inconsistency> {
        table.append(id, append, None, None, &[first, last].map(|index| Entry::hole(Index(index), Term(1))), 1)
    }

    /// A table in which group `A` has a checkpoint at 2, entries 3 and 4 from append 1, and entries 5 and 6 from append
    /// 2.
    fn table() -> Table {
        let mut table = Table::default();
        let all = [append(&mut table, A, 1, (1, 4)), append(&mut table, A, 2, (5, 6)), table.mark(A, 3, mark(2))];
        assert_eq!(all, [Ok(()); 3]);
        table
    }

    #[test]
    fn frames_out_of_sequence_are_rejected() {
        assert_eq!(append(&mut table(), A, 4, (7, 7)), Ok(()));
        assert_eq!(append(&mut table(), B, 9, (1, 1)), Ok(()));
        assert_eq!(table().mark(A, 4, mark(2)), Ok(()));
        for (id, number, first) in [(A, 3, 7), (A, 5, 7), (A, 4, 6), (A, 4, 8), (B, 3, 1), (B, 4, 2)] {
            assert!(append(&mut table(), id, number, (first, 9)).is_err(), "{id}: frame {number}, from {first}");
        }
        assert!(table().mark(A, 4, mark(1)).is_err());
    }

    #[test]
    fn rewrite_relocates_only_entries_with_the_same_append_number() {
        let mut table = table();
        table.rewrite(A, 1, Index(4), Index(6), 2);
        table.check();
        let runs = table.get(A).expect("group A exists").runs().map(|run| (run.first.0, run.last.0, run.sequence));
        assert_eq!(runs.collect::<Vec<_>>(), [(3, 3, 1), (4, 4, 2), (5, 6, 1)]);
    }

    #[test]
    fn restore_rejects_duplicate_groups_and_gaps() {
        let restore = |id, runs: &[(u64, u64)]| {
            let run = |(first, last): &(u64, u64)| Run {
                first: Index(*first),
                last: Index(*last),
                append: 4,
                sequence: 1,
                is_missing: false,
            };
            let runs = runs.iter().map(run).collect();
            table().restore(
                id,
                4,
                BaseGroup {
                    hard: HardState::default(),
                    mark: Some(mark(2)),
                    suspended: false,
                    runs,
                    outline: Outline::default(),
                },
            )
        };
        assert_eq!(restore(B, &[(3, 3), (4, 5)]), Ok(()));
        assert!(restore(A, &[]).is_err());
        for runs in [&[(2, 3)][..], &[(4, 5)], &[(3, 2)], &[(3, 3), (5, 5)]] {
            assert!(restore(B, runs).is_err(), "{runs:?}");
        }
    }
}
