//! Compaction: as leader, has the group agree on how far its logs are to be compacted; and, leader or not, compacts the logs of this broker up to there,
//! one after the other.
//!
//! A tombstone stays for `delete.retention.ms` after the last replica has lost the record that it replaced (KIP-58, KIP-534): who has read that record
//! anywhere meets the tombstone, if he reads on in time. So a leader asks the others how far their logs are compacted, and counts from when all are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use super::transfer::message;
use super::{Cx, Replica, Replicas};
use crate::compute::{Job, Output};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId};
use crate::log::{Compacted, NotNow};
use crate::mutants::Mutant;
use crate::partition::compaction::{Goal, due};
use crate::partition::entry::{EntryHead, EntryKind};
use crate::peer::{CopyBody, CopyMessage};
use crate::requests::Waiter;
use crate::rng::mix;
use crate::time::{Duration, Instant, Timestamp};

/// A computation for the log of a group. Its number tells a replica from another one that took its place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogJob {
    group: RaftGroupId,
    number: u64,
}

/// What compaction keeps in mind beside the replicas.
#[derive(Default, Debug)]
pub(super) struct Compactions {
    /// Those whose logs are to be compacted.
    waiting: BTreeSet<RaftGroupId>,
    /// The last that had its turn.
    last: RaftGroupId,
    /// The one that is, and how far it was before.
    current: Option<(RaftGroupId, Offset)>,
    jobs: Vec<(LogJob, Job)>,
    next_job: u64,
}

/// As leader: since when no replica has the records any more that tombstones replaced.
#[derive(Default, Debug)]
pub(super) struct Horizon {
    /// Up to where the logs of the others are compacted, as they said to this leader.
    said: BTreeMap<ReplicaId, Offset>,
    /// Up to where all are, and since when; both ascend.
    since: VecDeque<(Offset, Instant)>,
    /// The planted bug: whenever all are compacted further, the time begins anew.
    restarts: bool,
}

impl Horizon {
    pub(super) fn said(&mut self, replica: ReplicaId, to: Offset) {
        self.said.insert(replica, to);
    }

    /// A member is given files, or was: perhaps of a log that was not compacted so far.
    pub(super) fn forget(&mut self, replica: ReplicaId) {
        self.said.remove(&replica);
    }

    /// Up to where tombstones are due, if they stay so long once all logs are compacted: this one up to `own`, and those of `others`. Gives whom to ask.
    fn look(&mut self, own: Offset, others: &[ReplicaId], stay: Duration, now: Instant) -> (Offset, Vec<ReplicaId>) {
        self.said.retain(|replica, _| others.contains(replica));
        let said = |replica: &ReplicaId| self.said.get(replica).copied().unwrap_or(Offset(0));
        let all = others.iter().map(said).fold(own, Offset::min);
        let late = others.iter().copied().filter(|replica| said(replica) < own).collect();
        // A member that is new has nothing yet, and may be given an old checkpoint.
        self.since.retain(|(to, _)| *to <= all);
        if self.since.back().is_none_or(|(to, _)| *to < all) {
            if self.restarts {
                self.since.clear();
            }
            self.since.push_back((all, now));
        }
        let is_due = |(_, since): &(Offset, Instant)| now.since(*since) >= stay;
        while self.since.get(1).is_some_and(is_due) {
            self.since.pop_front();
        }
        (self.since.front().filter(|first| is_due(first)).map_or(Offset(0), |(to, _)| *to), late)
    }
}

impl Replica {
    /// Whether its topic is compacted. Of the positions of consumer groups nobody ever needs but the newest, whatever the topic says.
    fn compacts(&self) -> bool {
        self.config.compacts || self.machine.groups().is_some()
    }

    /// Up to where tombstones are due, and which members are to be asked how far they are.
    fn look_for_tombstones(&mut self, now: Instant) -> (Offset, Vec<(NodeId, ReplicaId)>) {
        if !self.compacts() || !self.raft.serving() {
            self.horizon = Horizon::default();
            return (Offset(0), Vec::new());
        }
        let own = self.raft.replica();
        let members: Vec<_> = self.raft.conf().nodes.iter().copied().filter(|(_, replica)| *replica != own).collect();
        let others: Vec<_> = match self.mutants.planted(Mutant::TombstoneUncoordinated) {
            true => Vec::new(),
            false => members.iter().map(|(_, replica)| *replica).collect(),
        };
        let stay = match self.mutants.planted(Mutant::TombstoneEarly) {
            true => Duration::from_millis(0),
            false => Duration::from_millis(self.config.delete_retention_ms.unsigned_abs()),
        };
        let lent = |replica: &ReplicaId| {
            self.transfer.lease_of(*replica).is_some() && !self.mutants.planted(Mutant::LentLevelForgotten)
        };
        for (_, replica) in members.iter().filter(|(_, replica)| lent(replica)) {
            self.horizon.forget(*replica);
        }
        self.horizon.restarts = self.mutants.planted(Mutant::HorizonRestarts);
        let compacted = self.machine.log.marked_compacted().to;
        let (due, late) = self.horizon.look(compacted, &others, stay, now);
        (due, members.into_iter().filter(|(_, replica)| late.contains(replica)).collect())
    }

    /// Proposes how far the log is to be compacted, if it is worth it.
    fn propose_compaction(&mut self, tombstones_to: Offset, now: Option<Timestamp>, stamp: Timestamp) -> bool {
        let log = &self.machine.log;
        if !self.compacts() || !self.raft.serving() || !log.is_usable() {
            return false;
        }
        let extents: Vec<_> = log.extents().collect();
        let from = self.machine.goal().compacted.to;
        let Some(to) = due(&extents, from, &self.config, now) else { return false };
        let compacted = Compacted { to, tombstones_to };
        let goal = Goal { compacted, segment_bytes: log.segment_bytes() };
        let head = EntryHead { kind: EntryKind::Compact(goal), stamp, rolls: None };
        self.raft.propose(Waiter::NOTHING.into(), head.encode(), bytes::Bytes::new());
        true
    }

    /// Whether its log is not compacted as far as its group wants.
    pub(super) fn is_behind_goal(&self) -> bool {
        self.machine.goal().compacted.to > self.machine.log.compacted().to
    }
}

impl Replicas {
    /// Looks whether the log of this group is to be compacted further, here or everywhere.
    pub(super) fn look_at_compaction(
        &mut self,
        group: RaftGroupId,
        now: Option<Timestamp>,
        stamp: Timestamp,
        cx: &Cx<'_>,
    ) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        let (tombstones_to, late) = replica.look_for_tombstones(cx.now.mono);
        // Before it gives room back, it takes some.
        let full = cx.journal.is_full() || replica.machine.log.is_full();
        if !full && replica.propose_compaction(tombstones_to, now, stamp) {
            self.dirty.insert(group);
        }
        if replica.is_behind_goal() {
            self.compactions.waiting.insert(group);
        }
        let index = replica.machine.applied;
        let asked = late.into_iter().map(|(node, to)| (node, message(replica, to, index, CopyBody::HowCompacted)));
        for (node, message) in asked.collect::<Vec<_>>() {
            self.send_files(node, message);
        }
    }

    /// A leader asks how far the log is compacted that a crash would leave.
    pub(super) fn say_how_compacted(&mut self, group: RaftGroupId, node: NodeId, to: ReplicaId, index: Index) {
        let Some(replica) = self.running.get(&group) else { return };
        // What is on its way to take the place of the log may not be compacted so far.
        let settled = replica.transfer.replaces_nothing() || replica.mutants.planted(Mutant::LentLevelForgotten);
        if replica.mutants.planted(Mutant::LevelNeverReported) {
            return;
        }
        let compacted = if settled { replica.machine.log.marked_compacted().to } else { Offset(0) };
        let message = message(replica, to, index, CopyBody::Compacted(compacted));
        self.send_files(node, message);
    }

    /// For checks: whether a log is not compacted as far as its group wants.
    pub(crate) fn is_behind_goal(&self) -> bool {
        self.running.values().any(|replica| replica.is_behind_goal())
    }

    /// With each tick: begins with the next log, unless one is being compacted.
    pub(super) fn compaction_tick(&mut self, out: &mut Effects) {
        let compactions = &mut self.compactions;
        if let Some((group, before)) = compactions.current
            && let Some(Replica { machine, .. }) = self.running.get(&group).map(Box::as_ref)
        {
            if machine.log.is_compacting() {
                return;
            }
            if machine.log.compacted().to > before {
                out.event(Event::Sometimes(coverage::COMPACTED));
            }
        }
        compactions.current = None;
        let after = (Bound::Excluded(compactions.last), Bound::Unbounded);
        while let Some(group) = compactions.waiting.range(after).next().or(compactions.waiting.first()).copied() {
            compactions.waiting.remove(&group);
            compactions.last = group;
            // What followers copy, or this replica does, would be other files.
            let Some(replica) = self.running.get_mut(&group).filter(|it| it.transfer.is_idle()) else { continue };
            let (goal, before) = (replica.machine.goal(), replica.machine.log.compacted().to);
            match replica.machine.log.compact(goal.compacted, goal.segment_bytes, mix(group.0)) {
                Ok(()) => {
                    compactions.current = Some((group, before));
                    self.disk_pending.insert(group);
                    return;
                }
                // Its turn comes again.
                Err(NotNow::Done | NotNow::NotReady) => {}
            }
        }
    }

    /// A log may have something to compute.
    pub(super) fn queue_job(&mut self, group: RaftGroupId) {
        let Some(replica) = self.running.get_mut(&group) else { return };
        if let Some(job) = replica.machine.log.take_job() {
            self.compactions.next_job += 1;
            let number = self.compactions.next_job;
            replica.computing = number;
            self.compactions.jobs.push((LogJob { group, number }, job));
        }
    }

    /// What is to be computed for logs.
    pub(crate) fn take_jobs(&mut self) -> Vec<(LogJob, Job)> {
        std::mem::take(&mut self.compactions.jobs)
    }

    /// What was computed for a log.
    pub(crate) fn computed(&mut self, job: LogJob, output: Output) {
        if let Some(replica) = self.running.get_mut(&job.group).filter(|replica| replica.computing == job.number) {
            replica.machine.log.computed(output);
            self.disk_pending.insert(job.group);
        }
    }
}

impl Horizon {
    pub(super) fn check(&self) {
        assert!(
            self.since.iter().is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1),
            "logs are compacted further as time goes by"
        );
    }
}

impl Replicas {
    /// A replica was looked at: it waits for its turn if it is behind, and as leader knows how far all are, or asks.
    pub(crate) fn check_horizon(&self, replica: &Replica, now: Instant, sent: &[&CopyMessage], here: NodeId) {
        let (raft, Horizon { said, since, .. }) = (&replica.raft, &replica.horizon);
        assert!(!replica.is_behind_goal() || self.compactions.waiting.contains(&raft.id()), "who is behind waits");
        if !replica.config.compacts && replica.machine.groups().is_none() {
            assert!(since.is_empty(), "tombstones stay where nothing is compacted");
        } else if raft.serving() && replica.transfer.is_idle() {
            let own = replica.machine.log.marked_compacted().to;
            let mut all = own;
            for (node, member) in raft.conf().nodes.iter().filter(|(_, member)| *member != raft.replica()) {
                let to = said.get(member).copied().unwrap_or(Offset(0));
                let asked =
                    sent.iter().any(|it| (it.group, it.to, &it.body) == (raft.id(), *member, &CopyBody::HowCompacted));
                assert_eq!(asked, to < own && *node != here, "members are asked until they are as far");
                all = all.min(to);
            }
            assert_eq!(since.back().map(|(to, _)| *to), Some(all), "it is known since when all are so far");
            let stay = Duration::from_millis(replica.config.delete_retention_ms.unsigned_abs());
            assert!(since.iter().skip(1).all(|(_, at)| now.since(*at) < stay), "of what is due the furthest counts");
        }
    }

    pub(super) fn check_compactions(&self) {
        let Compactions { current, last, next_job, .. } = self.compactions;
        assert!(current.is_none_or(|(group, _)| group == last), "logs take turns");
        for (group, replica) in self.iter() {
            let turn = current.is_some() && group == last;
            assert!(turn || !replica.machine.log.is_compacting(), "one log is compacted at a time");
            assert!(replica.computing <= next_job, "computations are numbered");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [ReplicaId; 2] = [ReplicaId(2), ReplicaId(3)];

    fn due(horizon: &mut Horizon, own: i64, second: u64) -> i64 {
        let now = Instant(0) + Duration::from_secs(second);
        horizon.look(Offset(own), &OTHERS, Duration::from_secs(10), now).0.0
    }

    #[test]
    fn tombstones_are_due_when_all_logs_have_been_compacted_for_long_enough() {
        let mut horizon = Horizon::default();
        horizon.said(OTHERS[0], Offset(70));
        assert_eq!(due(&mut horizon, 80, 0), 0, "one has said nothing");
        horizon.said(OTHERS[1], Offset(50));
        assert_eq!(due(&mut horizon, 80, 5), 0);
        assert_eq!(due(&mut horizon, 80, 14), 0);
        horizon.said(OTHERS[1], Offset(90));
        assert_eq!(due(&mut horizon, 80, 16), 50, "the others go on");
        assert_eq!(due(&mut horizon, 80, 25), 50);
        assert_eq!(due(&mut horizon, 80, 26), 70);
        horizon.forget(OTHERS[1]);
        assert_eq!(due(&mut horizon, 80, 27), 0, "it may be given an old log");
    }
}
