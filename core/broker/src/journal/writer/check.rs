//! Invariants of the writer that hold after [`Writer::commands`], and checks of single decisions.

use std::collections::{BTreeMap, BTreeSet};

use super::files::{SPARES, Slot};
use super::{Writer, erasure};
use crate::collections::CollectTree;
use crate::id::{Index, RaftGroupId, ReplicaId};
use crate::journal::deferred::Deferred;
use crate::journal::frame::{Body, Draft};
use crate::journal::table::GroupState;
use crate::journal::{HardState, Recovered};

impl Writer {
    pub(in crate::journal) fn check_settled(&self, owns: impl Fn(RaftGroupId, bool) -> bool) {
        self.check_queue();
        self.check_files();
        self.check_relocatable();
        if self.eager == 0 {
            assert!(
                self.table.groups().all(|(id, group)| owns(id, group.suspended)),
                "a removed group must be forgotten by the journal"
            );
        }
    }

    pub(in crate::journal) fn check_group(&self, id: RaftGroupId, hard: HardState, last: Index) {
        let Some(group) = self.table.get(id).filter(|group| !group.suspended) else { return };
        if self.queue.iter().any(|item| item.group == id) {
            return;
        }
        let marked = group.mark.as_ref().map_or(Index(0), |mark| mark.applied);
        assert_eq!(
            HardState { commit: group.hard.commit.max(marked), ..group.hard },
            hard,
            "the journal's hard state differs from Raft's"
        );
        assert_eq!(
            group.runs().next_back().map_or(marked, |run| run.last),
            last,
            "the journal's last index differs from Raft's"
        );
    }

    fn check_queue(&self) {
        let mut lazy_at = BTreeMap::new();
        for (at, item) in (self.queue_start..).zip(&self.queue) {
            let before = if item.lazy { lazy_at.insert(item.group, at) } else { lazy_at.remove(&item.group) };
            assert!(!item.lazy || before.is_none(), "a lazy hard state must replace the group's previous lazy one");
            if let Body::Hard(_) | Body::Mark(_) | Body::Install(_) | Body::Forget = item.body {
                assert_eq!(
                    item.bytes,
                    Draft::new(item.group, 0, &item.body).bytes(),
                    "queued size differs from the encoded frame size"
                );
            }
        }
        assert_eq!(self.lazy_at, lazy_at, "the index of lazy hard states is out of date");
        let written = self.in_flight.as_ref().map_or(self.durable, |block| block.durable);
        let next = self.queue.front().map_or(self.last_ticket.0 + 1, |item| item.ticket.0);
        assert_eq!(written.0 + 1, next, "every ticket must be durable, in flight or queued");
        assert!(!(self.sealed && self.seal_wanted), "a sealed journal must not be sealed again");
        let waiting = self.in_flight.is_none() && (self.eager > 0 || self.seal_wanted);
        assert_eq!(self.awaits_rotation, waiting, "a due write may be delayed only by a rotation");
        assert!(
            !self.quiet || self.bytes_since_sample < self.settings.file_bytes_first,
            "a quiet journal has exceeded its write threshold"
        );
        assert!(
            !self.is_idle_unsealed() || !(waiting || self.sealed || self.in_flight.is_some()),
            "a busy or sealed journal is reported as idle and unsealed"
        );
    }

    fn check_files(&self) {
        let (sequence, current) = self.in_use.last_key_value().expect("an open journal has a file");
        assert_eq!(
            (self.current, self.next_sequence),
            (Some(*sequence), sequence + 1),
            "the current file must be the newest"
        );
        assert_eq!(self.next_block, current.used.last_block + 1, "block numbers must be consecutive");
        let opens = self.in_flight.as_ref().is_some_and(|block| block.listed.is_some());
        assert_eq!(
            self.opened == self.current,
            !opens,
            "a file must count as opened exactly when its base record is durable"
        );
        assert!(self.pinned.is_empty() && self.cut.is_none(), "the first base record must clear the recovery state");
        let free = self.free.iter().map(|slot| slot.file).collect_set();
        assert_eq!(free.len(), self.free.len(), "a file is in the free list twice");
        let old = self.table.sequences().filter(|old| old < sequence).count();
        assert_eq!(self.needed(), old + 1, "the count of needed files is wrong");
        let over_target = old > 0 && old >= self.settings.files_target as usize;
        let pinning = !self.groups_pinning_oldest().is_empty();
        let other_excess = self.excess_bulk_files() + self.excess_for_budget() + erasure::excess_files(self);
        assert!(
            pinning == over_target || (pinning && (self.quiet || other_excess > 0)),
            "pinning groups must be reported when too many files are needed"
        );
        if self.full || self.preparing.is_some() {
            return;
        }
        let min_len = self.spare_bytes();
        assert!(self.free.iter().filter(|slot| slot.len >= min_len).count() >= SPARES, "too few spare files");
        assert!(
            !self.on_spare && !self.all_relocatable,
            "with all spares available, the current file must be a regular file"
        );
        assert!(
            current.used.end < current.len / 2 || self.free.len() > SPARES || self.bulk.is_wanted(),
            "the next file must be allocated ahead of rotation"
        );
        let is_idle = self.in_flight.is_none() && self.eager == 0;
        if self.quiet && is_idle && current.used.last_block > current.used.first_block {
            let is_needed = |old: &u64| old == sequence || self.table.needs(*old);
            assert!(self.in_use.keys().all(is_needed), "a quiet journal must release files without live entries");
        }
    }

    fn check_relocatable(&self) {
        if !self.all_relocatable {
            assert!(self.relocatable.is_empty(), "relocatable entries are tracked although no relocation is planned");
            return;
        }
        let tracked = self.relocatable.iter().map(|item| (item.group, item.append)).collect_set();
        for (id, group) in self.table.groups() {
            let mut in_current = group.runs().filter(|run| Some(run.sequence) == self.current);
            assert!(
                in_current.all(|run| tracked.contains(&(id, run.append))),
                "all live entries in a spare must be relocatable"
            );
        }
    }
}

/// Asserts that recovery has returned what its table describes, and that the writer can continue from there.
pub(in crate::journal) fn check_recovered(writer: &Writer, recovered: &Recovered, deferred: &Deferred) {
    writer.check();
    for (sequence, file) in &writer.in_use {
        assert!(*sequence < writer.next_sequence, "recovery finds the newest file by its sequence number");
        assert!(file.used.last_block < writer.next_block, "a block number proves that all lower ones were synced");
    }
    for (id, state) in writer.table.groups() {
        let Some(group) = recovered.groups.get(&id) else {
            assert!(state.suspended && recovered.suspended.contains(&id), "a group is either recovered or suspended");
            continue;
        };
        assert!(!state.suspended, "a group that may have lost a vote is not recovered");
        assert!(group.hard == state.hard && group.mark == state.mark, "a group is recovered as its last frame left it");
        let mut last = state.covered();
        for entry in &group.entries {
            assert!(entry.index == last.next(), "recovered entries continue from the checkpoint without a gap");
            last = entry.index;
        }
        assert!(deferred.last_index(id).unwrap_or(last) == state.last(), "every live entry is loaded or deferred");
    }
}

/// Asserts that a frame takes back nothing that its group, whose state so far is `known`, has promised.
pub(super) fn check_item(id: RaftGroupId, known: Option<&GroupState>, body: &Body) {
    let Some(known) = known.filter(|known| !known.suspended) else { return };
    if let Body::Hard(hard) | Body::Append { hard: Some(hard), .. } = body {
        assert!(hard.term >= known.hard.term, "a replica never returns to a term that it has left");
        assert!(
            hard.term > known.hard.term || known.hard.vote == ReplicaId(0) || hard.vote == known.hard.vote,
            "a replica votes once in a term"
        );
    }
    if let Body::Append { truncate_from, hard, entries } = body {
        let term = hard.unwrap_or(known.hard).term;
        assert!(entries.last().is_none_or(|last| last.term <= term), "a term is stored no later than its entries");
        if let Some(from) = *truncate_from {
            assert!(from > known.covered(), "a checkpoint covers only committed entries, which are never truncated");
            assert!(from <= known.last(), "a truncation names an entry that the journal has");
        }
    }
    if let Body::Mark(mark) | Body::Install(mark) = body {
        assert!(mark.applied_term <= known.hard.term, "a term is stored no later than its checkpoints");
        assert!(
            known.mark.as_ref().is_none_or(|before| before.applied_term <= mark.applied_term),
            "terms never fall along the committed entries"
        );
    }
    // The offline recovery of the controller skips indexes.
    if let Body::Mark(mark) = body {
        assert!(
            mark.applied <= known.last() || id == RaftGroupId::CONTROLLER,
            "only a snapshot covers entries that the journal never had"
        );
    }
}

/// Asserts that `slot` may become the current file, with a base record that lists the files `listed`.
pub(super) fn check_opening(writer: &Writer, slot: &Slot, listed: &BTreeSet<u64>) {
    assert!(!writer.uses(slot.file), "a file is overwritten only after a later base record has released it");
    for sequence in writer.table.sequences() {
        assert!(
            sequence == writer.next_sequence || listed.contains(&sequence),
            "recovery reads only the listed files, so these hold all older live entries"
        );
    }
    for file in writer.in_use.values() {
        let is_bulk = slot.file.is_bulk() && file.used.file.is_bulk();
        assert!(!is_bulk || file.used.file < slot.file, "recovery looks only at the bulk files with the highest ids");
    }
}
