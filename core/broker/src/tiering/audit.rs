//! Finds the listed segments that a store lacks, while it is behind or ahead, and during a takeover.
//!
//! Every broker audits all its replicas, not only those that it leads, so that no change of leader hides a partition.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Cx;
use super::counter::Adoption;
use super::plan::prefix;
use super::tasks::{TaskId, Tasks, Work, propose};
use super::verify::Verification;
use crate::controller::tiering::counter::Takeover;
use crate::event::Event;
use crate::id::{Offset, RaftGroupId, Term};
use crate::log::{RemoteSegment, TierChange, TierOperation};
use crate::object_store::names::{self, Object};
use crate::object_store::{AuditState, StoreHealth, Verdict};
use crate::time::Instant;
use crate::work_limits::WorkLimit;

/// The review intervals after which missing segments are looked for again, and how many of them add another.
const REPEAT_AFTER: u64 = 10;
const MISSING_PER_REVIEW: u64 = 16;
/// The most ranges of offsets that the status names.
const RANGES_SHOWN: usize = 3;

#[derive(Default, Debug)]
pub(super) struct Audit {
    pub(super) state: AuditState,
    /// The segments that were checked, by their summaries.
    checked: BTreeMap<(RaftGroupId, Object), Presence>,
    /// The offsets that only the store should have, and that it lacks, with the names of their partitions.
    missing: Vec<(String, Range<Offset>)>,
    next_repeat: Instant,
    /// The verdict and the takeover at the last review.
    occasion: (Verdict, Option<Takeover>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Presence {
    Whole,
    Missing,
    /// It was missing, and is to be checked again.
    Stale,
}

impl Audit {
    /// Records whether the store has these segments.
    pub(super) fn record(&mut self, group: RaftGroupId, segments: Vec<(Object, bool)>) {
        for (summary, is_whole) in segments {
            self.checked.insert((group, summary), if is_whole { Presence::Whole } else { Presence::Missing });
        }
    }

    /// Runs in each review interval, unless the marker is unreachable.
    pub(super) fn review(&mut self, verdict: Verdict, tasks: &mut Tasks, cx: &mut Cx<'_>) {
        let Some(image) = cx.replicas.image() else { return };
        let takeover = image.tiering().counter.takeover;
        let is_needed = match verdict {
            Verdict::Unknown => self.state == AuditState::Lacking,
            // The current count can return before the other objects do.
            Verdict::Current => self.state == AuditState::Lacking || takeover.is_some(),
            Verdict::Behind | Verdict::Ahead => true,
        };
        if !is_needed {
            *self = Self::default();
            return tasks.review(cx, |id, _| matches!(id, TaskId::Audit(_)));
        }
        // An operator may have copied objects back just before the order to give up the rest.
        if self.occasion != (verdict, takeover) {
            self.occasion = (verdict, takeover);
            self.next_repeat = cx.now;
            tasks.review(cx, |id, _| matches!(id, TaskId::Audit(_)));
        }
        if cx.now >= self.next_repeat {
            let mut missing = 0;
            for presence in self.checked.values_mut().filter(|presence| **presence != Presence::Whole) {
                *presence = Presence::Stale;
                missing += 1;
            }
            self.next_repeat = cx.now + cx.settings().reviews(REPEAT_AFTER + missing / MISSING_PER_REVIEW);
        }
        let topics = image.tiering().topics().filter_map(|id| image.topic(id));
        let is_local = |group: RaftGroupId| cx.replicas.get(group).is_some();
        let groups: Vec<RaftGroupId> = topics
            .flat_map(|topic| &topic.partitions)
            .filter(|it| is_local(it.group) || it.replicas.iter().any(|(node, _)| *node == cx.config.node))
            .map(|partition| partition.group)
            .collect();
        // One broker with the wrong store must not give up what the store of the others has.
        let is_shared = verdict != Verdict::Unknown && cx.peer_stores().flatten().all(|it| it.verdict == verdict);
        let accepts_loss = is_shared && takeover.is_some_and(|takeover| takeover.accepts_loss);
        let before = std::mem::take(&mut self.missing);
        let states = groups.into_iter().map(|group| self.review_partition(group, accepts_loss, tasks, cx));
        self.state = states.min().unwrap_or(AuditState::Complete);
        for (name, offsets) in self.missing.iter().filter(|range| !before.contains(range)) {
            cx.out.event(Event::Note(format!("the object store lacks {}", describe(name, offsets))));
        }
    }

    fn review_partition(
        &mut self,
        group: RaftGroupId,
        accepts_loss: bool,
        tasks: &mut Tasks,
        cx: &mut Cx<'_>,
    ) -> AuditState {
        let replica = cx.replicas.get(group).filter(|replica| replica.machine.log.is_usable());
        let Some((replica, image)) = replica.zip(cx.replicas.image()) else { return AuditState::Leaderless };
        // A follower's list may lag, but then its leader reports for it.
        let has_leader = replica.raft.serving() || replica.raft.leader().is_some_and(|it| it.0 != cx.config.node);
        let mut state = if has_leader { AuditState::Complete } else { AuditState::Leaderless };
        let log = &replica.machine.log;
        let Some((generation, marker)) = log.remote.generation().zip(image.tiering().marker()) else { return state };
        let name = cx.replicas.name_of(group);
        let mut due: Vec<RemoteSegment> = Vec::new();
        let mut changes = Vec::new();
        for segment in log.remote.above(log.log_start()).filter(|segment| !segment.is_lost()) {
            let presence = self.checked.get(&(group, segment.summary())).copied();
            if presence.is_none_or(|it| it == Presence::Stale)
                && !cx.config.settings.limits.is_reached(WorkLimit::AuditedSegments, due.len())
            {
                due.push(*segment);
            }
            if presence == Some(Presence::Whole) {
                continue;
            }
            state = state.min(AuditState::Running);
            let offsets = log.remote.only_remote(segment, log.log_start());
            if presence.is_none() {
                continue;
            }
            if offsets.is_empty() {
                changes.push((TierChange::Unlist(segment.end), offsets));
                break;
            }
            // A takeover that accepts the loss is making progress.
            state = if accepts_loss && has_leader { state } else { AuditState::Lacking };
            if accepts_loss && presence == Some(Presence::Missing) {
                changes.push((TierChange::Lose(segment.end), offsets.clone()));
            }
            match self.missing.last_mut() {
                Some((last, range)) if *last == name && range.end == offsets.start => range.end = offsets.end,
                _ => self.missing.push((name.clone(), offsets)),
            }
        }
        let id = TaskId::Audit(group);
        if let Some(prefix) = prefix(image, group, generation)
            && !due.is_empty()
            && tasks.get(id).is_none()
        {
            let audit = Verification::audit(due.into(), names::marker(image.cluster(), marker));
            tasks.start(id, Work::Verification(audit), prefix, generation, Term(0));
        }
        if replica.raft.serving() {
            for (change, offsets) in changes.into_iter().take(cx.config.settings.limits.get(WorkLimit::AuditedSegments))
            {
                if !offsets.is_empty() {
                    let lost = describe(&name, &offsets);
                    cx.out.event(Event::Note(format!("giving up {lost}, which the object store lacks")));
                }
                propose(group, TierOperation { generation, change }, cx);
            }
        }
        state
    }

    /// Returns why the counter may now continue in this store, whatever count it has.
    pub(super) fn adoption(&self, verdict: Verdict, cx: &Cx<'_>) -> Option<Adoption> {
        if self.state < AuditState::Leaderless || verdict == Verdict::Unknown {
            return None;
        }
        if cx.replicas.image()?.tiering().counter.takeover.is_some() {
            let mut running = cx.peer_stores().flatten();
            let is_ready = running.all(|it| it.verdict == verdict && it.audit >= AuditState::Leaderless);
            return is_ready.then_some(Adoption::Takeover);
        }
        // A broker that is down may hold the only list that shows a loss, or may have the complete store.
        let is_intact = (verdict, self.state) == (Verdict::Behind, AuditState::Complete)
            && cx.peer_stores().all(|it| it.is_some_and(|it| (it.verdict, it.audit) == (verdict, self.state)));
        is_intact.then_some(Adoption::Intact)
    }

    /// Returns whether the store lacks records of which no replica has a copy.
    pub(super) fn has_found_loss(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Describes a store that is outdated or ahead, and the ways out.
    pub(super) fn explain(&self, health: StoreHealth) -> Option<String> {
        let cause = match health {
            StoreHealth::Ahead => {
                "another copy of this cluster has written to the store, so the broker changes nothing in it. If this \
                 cluster replaces that copy, stop the copy and run `tidelog cluster take-over-store`"
            }
            StoreHealth::Outdated if matches!(self.state, AuditState::Idle | AuditState::Running) => {
                "the store is an older copy of the cluster's, so the broker changes nothing in it. It is checking \
                 which records the store lacks"
            }
            StoreHealth::Outdated if self.missing.is_empty() => {
                "the store is an older copy of the cluster's, so the broker changes nothing in it. It continues once \
                 all brokers use this store and find no records missing, or after `tidelog cluster take-over-store`"
            }
            StoreHealth::Outdated => {
                "the store is incomplete, so the broker changes nothing in it. Copy the missing objects to it, or give \
                 up their records with `tidelog cluster take-over-store --accept-data-loss`"
            }
            _ => return None,
        };
        let shown = self.missing.iter().take(RANGES_SHOWN).map(|(name, offsets)| describe(name, offsets));
        let shown = shown.collect::<Vec<_>>().join(", ");
        Some(match self.missing.len() {
            0 => cause.to_owned(),
            1..=RANGES_SHOWN => format!("{cause}. It lacks {shown}"),
            count => format!("{cause}. It lacks {count} ranges, which the log names, such as {shown}"),
        })
    }
}

fn describe(partition: &str, offsets: &Range<Offset>) -> String {
    format!("offsets {} to {} of {partition}", offsets.start, offsets.end.0 - 1)
}
