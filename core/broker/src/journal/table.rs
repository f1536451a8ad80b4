//! What the journal knows of its groups: which entries are live, where they stand, hard state and mark.
//!
//! The writer changes the table as it seals a frame, and recovery as it reads one: the same functions, so that both always
//! agree. Promises that runs of a group are contiguous and lie above its mark. Does not know blocks or disks.

use std::collections::{BTreeMap, VecDeque};

use super::base::{BaseGroup, Run};
use super::{HardState, Mark};
use crate::id::{Index, RaftGroupId};

/// One group.
///
/// - Runs are contiguous and ascending.
/// - All of them lie above what the mark covers.
#[derive(Clone, Default, Debug)]
pub(super) struct Group {
    pub(super) hard: HardState,
    pub(super) mark: Option<Mark>,
    /// The number of its last fresh frame.
    pub(super) append: u64,
    /// Damage hit it: what is known may be less than what was acknowledged.
    pub(super) suspended: bool,
    runs: VecDeque<Run>,
}

/// All groups, and which files their runs are in.
#[derive(Clone, Default, Debug)]
pub(super) struct Table {
    groups: BTreeMap<RaftGroupId, Group>,
    /// The highest append number ever given.
    pub(super) high: u64,
    /// Groups that are not here are suspended.
    pub(super) all_suspended: bool,
    live: LiveRuns,
}

/// How many live runs each group has in each file: who keeps a file in use is asked at every step.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct LiveRuns {
    by_file: BTreeMap<u64, BTreeMap<RaftGroupId, u64>>,
    all: u64,
}

impl LiveRuns {
    fn add(&mut self, id: RaftGroupId, sequence: u64) {
        *self.by_file.entry(sequence).or_default().entry(id).or_default() += 1;
        self.all += 1;
    }

    fn remove(&mut self, id: RaftGroupId, sequence: u64) {
        let groups = self.by_file.get_mut(&sequence).expect("a run was counted");
        let left = groups.get_mut(&id).expect("a run was counted");
        *left -= 1;
        if *left == 0 {
            groups.remove(&id);
        }
        if groups.is_empty() {
            self.by_file.remove(&sequence);
        }
        self.all -= 1;
    }
}

/// Why a frame does not follow from what came before it.
pub(super) type Inconsistency = &'static str;

impl Group {
    /// Its live entries, ascending.
    pub(super) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter()
    }

    /// The index behind which its entries begin.
    fn covered(&self) -> Index {
        self.mark.as_ref().map_or(Index(0), |mark| mark.applied)
    }

    /// The last index it holds, in entries or mark.
    fn last(&self) -> Index {
        self.runs.back().map_or(self.covered(), |run| run.last)
    }

    /// The run that holds `index`.
    pub(super) fn run_of(&self, index: Index) -> Option<Run> {
        let at = self.runs.partition_point(|run| run.last < index);
        self.runs.get(at).filter(|run| run.first <= index).copied()
    }

    /// What a base says of it.
    pub(super) fn base(&self) -> BaseGroup {
        BaseGroup {
            hard: self.hard,
            mark: self.mark.clone(),
            suspended: self.suspended,
            runs: self.runs.iter().copied().collect(),
        }
    }
}

impl Table {
    /// All groups, ascending.
    pub(super) fn groups(&self) -> impl ExactSizeIterator<Item = (RaftGroupId, &Group)> {
        self.groups.iter().map(|(id, group)| (*id, group))
    }

    /// One group.
    pub(super) fn get(&self, id: RaftGroupId) -> Option<&Group> {
        self.groups.get(&id)
    }

    /// The files that hold live entries, ascending.
    pub(super) fn sequences(&self) -> impl ExactSizeIterator<Item = u64> {
        self.live.by_file.keys().copied()
    }

    /// How many runs there are.
    pub(super) fn runs(&self) -> u64 {
        self.live.all
    }

    /// Whether some group needs entries of this file.
    pub(super) fn needs(&self, sequence: u64) -> bool {
        self.live.by_file.contains_key(&sequence)
    }

    /// The groups that need entries of this file, ascending.
    pub(super) fn groups_in(&self, sequence: u64) -> impl Iterator<Item = RaftGroupId> {
        self.live.by_file.get(&sequence).into_iter().flat_map(|groups| groups.keys().copied())
    }

    /// The number of the group's next fresh frame.
    pub(super) fn next_append(&self, id: RaftGroupId) -> u64 {
        self.groups.get(&id).map_or(self.high, |group| group.append) + 1
    }

    /// Admits a fresh frame: its number follows the group's last one.
    fn fresh(&mut self, id: RaftGroupId, append: u64) -> Result<&mut Group, Inconsistency> {
        match self.groups.get(&id) {
            // A number may be skipped where a group begins: numbers of groups lost to damage are not seen again.
            None if append <= self.high => return Err("append number of a new group was used before"),
            Some(group) if group.append.checked_add(1) != Some(append) => return Err("append number out of order"),
            None | Some(_) => {}
        }
        self.high = self.high.max(append);
        let group = self.groups.entry(id).or_default();
        group.append = append;
        Ok(group)
    }

    /// A fresh append of the entries `range` (first and last), standing in file `sequence`.
    pub(super) fn append(
        &mut self,
        id: RaftGroupId,
        append: u64,
        truncate_from: Option<Index>,
        hard: Option<HardState>,
        range: Option<(Index, Index)>,
        sequence: u64,
    ) -> Result<(), Inconsistency> {
        self.fresh(id, append)?;
        if let Some(from) = truncate_from {
            self.truncate(id, from);
        }
        let group = self.groups.get_mut(&id).expect("made by fresh");
        if let Some(hard) = hard {
            group.hard = hard;
        }
        if let Some((first, last)) = range {
            if group.last().0.checked_add(1) != Some(first.0) {
                return Err("entries do not follow the last index");
            }
            group.runs.push_back(Run { first, last, append, sequence });
            self.live.add(id, sequence);
        }
        Ok(())
    }

    pub(super) fn truncate(&mut self, id: RaftGroupId, from: Index) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        while let Some(run) = group.runs.back_mut() {
            if run.last < from {
                break;
            }
            if run.first < from {
                run.last = Index(from.0 - 1);
                break;
            }
            self.live.remove(id, run.sequence);
            group.runs.pop_back();
        }
    }

    /// A new hard state.
    pub(super) fn hard(&mut self, id: RaftGroupId, append: u64, hard: HardState) -> Result<(), Inconsistency> {
        self.fresh(id, append)?.hard = hard;
        Ok(())
    }

    /// A new mark: lets go of the entries it covers.
    pub(super) fn mark(&mut self, id: RaftGroupId, append: u64, mark: Mark) -> Result<(), Inconsistency> {
        self.fresh(id, append)?;
        let group = self.groups.get_mut(&id).expect("made by fresh");
        if mark.applied < group.covered() {
            return Err("a mark covers less than its predecessor");
        }
        let covered = mark.applied;
        group.mark = Some(mark);
        while let Some(run) = group.runs.front_mut() {
            if run.first > covered {
                break;
            }
            if run.last > covered {
                run.first = covered.next();
                break;
            }
            self.live.remove(id, run.sequence);
            group.runs.pop_front();
        }
        Ok(())
    }

    /// A mark that no entry of the group outlives.
    pub(super) fn install(&mut self, id: RaftGroupId, append: u64, mark: Mark) -> Result<(), Inconsistency> {
        let covered = mark.applied;
        self.mark(id, append, mark)?;
        self.truncate(id, covered.next());
        Ok(())
    }

    /// Entries written again: those that are still live with this append number now stand in file `sequence`.
    pub(super) fn rewrite(&mut self, id: RaftGroupId, append: u64, first: Index, last: Index, sequence: u64) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let begin = group.runs.partition_point(|run| run.last < first);
        let end = group.runs.partition_point(|run| run.first <= last);
        let mut parts = Vec::new();
        for run in group.runs.range(begin..end) {
            if run.append != append {
                parts.push(*run);
                continue;
            }
            let (from, to) = (run.first.max(first), run.last.min(last));
            self.live.remove(id, run.sequence);
            let before = (run.first < from).then(|| Run { last: Index(from.0 - 1), ..*run });
            let after = (to < run.last).then(|| Run { first: to.next(), ..*run });
            for part in [before, Some(Run { first: from, last: to, append, sequence }), after].into_iter().flatten() {
                self.live.add(id, part.sequence);
                parts.push(part);
            }
        }
        // A start writes many runs again, nearly all of them whole: no other run moves for that.
        let split = parts.split_off(end - begin);
        group.runs.range_mut(begin..end).zip(parts).for_each(|(run, part)| *run = part);
        for (at, part) in (end..).zip(split) {
            group.runs.insert(at, part);
        }
    }

    /// Removes everything about a group, its suspension included.
    pub(super) fn forget(&mut self, id: RaftGroupId, append: u64) {
        self.high = self.high.max(append);
        if let Some(group) = self.groups.remove(&id) {
            group.runs.iter().for_each(|run| self.live.remove(id, run.sequence));
        }
    }

    /// Notes that damage hit a group, known or not. The rest of its entries is not needed any more.
    pub(super) fn suspend(&mut self, id: RaftGroupId) {
        let group = self.groups.entry(id).or_default();
        group.suspended = true;
        group.runs.drain(..).for_each(|run| self.live.remove(id, run.sequence));
    }

    /// Notes that damage hit all groups, known or not.
    pub(super) fn suspend_all(&mut self) {
        self.all_suspended = true;
        let groups: Vec<RaftGroupId> = self.groups.keys().copied().collect();
        groups.into_iter().for_each(|group| self.suspend(group));
    }

    /// Takes a group from a base.
    pub(super) fn restore(&mut self, id: RaftGroupId, append: u64, base: BaseGroup) -> Result<(), Inconsistency> {
        let mut last = base.mark.as_ref().map_or(Index(0), |mark| mark.applied);
        for run in &base.runs {
            if last.0.checked_add(1) != Some(run.first.0) || run.last < run.first {
                return Err("runs of a base are not contiguous above the mark");
            }
            last = run.last;
        }
        if self.groups.contains_key(&id) {
            return Err("a base names a group twice");
        }
        base.runs.iter().for_each(|run| self.live.add(id, run.sequence));
        self.high = self.high.max(append);
        let BaseGroup { hard, mark, suspended, runs } = base;
        self.groups.insert(id, Group { hard, mark, append, suspended, runs: runs.into() });
        Ok(())
    }

    /// Asserts the invariants of the type.
    pub(super) fn check(&self) {
        let mut live = LiveRuns::default();
        for (id, group) in &self.groups {
            assert!(group.append <= self.high, "group {id}: append number above the highest");
            let mut last = group.covered();
            for run in &group.runs {
                live.add(*id, run.sequence);
                let follows = run.first == last.next() && !group.suspended;
                assert!(follows && run.first <= run.last, "group {id}: runs are contiguous above the mark");
                last = run.last;
            }
        }
        assert_eq!(live, self.live, "runs are counted per file");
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

    /// Entries in file 1.
    fn append(table: &mut Table, id: RaftGroupId, append: u64, (first, last): (u64, u64)) -> Result<(), Inconsistency> {
        table.append(id, append, None, None, Some((Index(first), Index(last))), 1)
    }

    /// A group with a mark at 2, and entries 3 to 4 and 5 to 6 of its frames 1 and 2.
    fn table() -> Table {
        let mut table = Table::default();
        let all = [append(&mut table, A, 1, (1, 4)), append(&mut table, A, 2, (5, 6)), table.mark(A, 3, mark(2))];
        assert_eq!(all, [Ok(()); 3]);
        table
    }

    #[test]
    fn a_frame_follows_from_those_before_it() {
        assert_eq!(append(&mut table(), A, 4, (7, 7)), Ok(()));
        assert_eq!(append(&mut table(), B, 9, (1, 1)), Ok(()));
        assert_eq!(table().mark(A, 4, mark(2)), Ok(()));
        for (id, number, first) in [(A, 3, 7), (A, 5, 7), (A, 4, 6), (A, 4, 8), (B, 3, 1), (B, 4, 2)] {
            assert!(append(&mut table(), id, number, (first, 9)).is_err(), "{id}: frame {number}, from {first}");
        }
        assert!(table().mark(A, 4, mark(1)).is_err());
    }

    #[test]
    fn entries_that_are_written_again_move_only_if_they_are_of_that_frame() {
        let mut table = table();
        table.rewrite(A, 1, Index(4), Index(6), 2);
        table.check();
        let runs = table.get(A).expect("it is there").runs().map(|run| (run.first.0, run.last.0, run.sequence));
        assert_eq!(runs.collect::<Vec<_>>(), [(3, 3, 1), (4, 4, 2), (5, 6, 1)]);
    }

    #[test]
    fn a_base_names_each_group_once_and_leaves_no_gap() {
        let restore = |id, runs: &[(u64, u64)]| {
            let run =
                |(first, last): &(u64, u64)| Run { first: Index(*first), last: Index(*last), append: 4, sequence: 1 };
            let runs = runs.iter().map(run).collect();
            table().restore(
                id,
                4,
                BaseGroup { hard: HardState::default(), mark: Some(mark(2)), suspended: false, runs },
            )
        };
        assert_eq!(restore(B, &[(3, 3), (4, 5)]), Ok(()));
        assert!(restore(A, &[]).is_err());
        for runs in [&[(2, 3)][..], &[(4, 5)], &[(3, 2)], &[(3, 3), (5, 5)]] {
            assert!(restore(B, runs).is_err(), "{runs:?}");
        }
    }
}
