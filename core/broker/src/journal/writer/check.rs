//! Invariants of the writer that hold after [`Writer::commands`].

use std::collections::BTreeMap;

use super::Writer;
use super::files::SPARES;
use crate::collections::CollectTree;
use crate::id::{Index, RaftGroupId};
use crate::journal::HardState;
use crate::journal::frame::{Body, Draft};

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
        let Some(group) = self.table.get(id).filter(|_| self.queue.iter().all(|item| item.group != id)) else { return };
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
        let old = self.in_use.keys().filter(|old| *old < sequence && self.table.needs(**old)).count();
        assert_eq!(self.needed(), old + 1, "the count of needed files is wrong");
        let over_target = old > 0 && old >= self.settings.files_target as usize;
        let pinning = !self.groups_pinning_oldest().is_empty();
        assert!(
            pinning == over_target
                || (pinning && (self.quiet || self.excess_bulk_files() + self.excess_for_budget() > 0)),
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
            assert_eq!(self.in_use.len(), old + 1, "a quiet journal must release files without live entries");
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
