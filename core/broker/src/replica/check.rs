//! What holds of replicas between two steps, and what a tick has done to them.
//!
//! Most of it is about work: none is left undone for a later tick or a retry to find, and none is done without a cause.

use super::{Checkpoint, Filling, Replica, Replicas};
use crate::config::Config;
use crate::controller::configs::WHOLE;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId};
use crate::journal::{Journal, Ticket};
use crate::level::FeatureLevel;
use crate::log::Extent;
use crate::partition::entry::{EntryHead, EntryKind};
use crate::partition::state_machine::Fold;
use crate::peer::CopyMessage;
use crate::time::{Instant, Timestamp};

/// The replicas as a tick finds them.
#[derive(Debug)]
pub(crate) struct BeforeTick {
    replicas: Vec<Found>,
    silences: Vec<(NodeId, u32)>,
    /// The journal needs more files than the one it writes.
    pinned: bool,
}

/// One of them.
#[derive(Debug)]
struct Found {
    group: RaftGroupId,
    ticking: bool,
    /// Nothing is to be done for its log or its files.
    idle: bool,
    /// It needs no heartbeats.
    quiet: bool,
    followed: Option<bool>,
    campaigning: bool,
    still_ticks: u32,
    timers: (usize, u32),
    checkpointing: bool,
    checkpoint_due: bool,
    removal_due: bool,
    copies: Vec<(Option<ReplicaId>, Index, u32)>,
    asking: u32,
}

/// The leaders as a request finds them: the end of each log, and what they count on if proposals are under way.
#[derive(Debug)]
pub(crate) struct BeforeRequest(Vec<(RaftGroupId, Index, Filling, bool)>);

impl Replica {
    fn check_settled(&self, journal: &Journal, out: usize, config: &Config) {
        let (raft, machine, log) = (&self.raft, &self.machine, &self.machine.log);
        let installs = self.transfer.is_installing() && !self.transfer.is_repairing();
        raft.check_settled(journal, self.marked, self.check_repair(), self.is_lost(), installs);
        log.check_settled(&self.check_transfer(journal.durable(), config), out, raft.leading());
        self.check_checkpoint(journal.durable());
        self.horizon.check();
        assert_eq!(
            log.segment_bytes(),
            config.settings.segment_bytes(&self.config),
            "segments are as their topic says"
        );
        assert!(raft.agrees(machine.applied, machine.applied_term), "the term of what is applied is known");
        assert!(self.still_ticks <= config.settings.election_ticks_max, "a group is still for an election timeout");
        let goal = machine.goal().compacted.to;
        assert!(goal <= log.next_offset(), "only what is there is to be compacted");
        assert_eq!(self.is_behind_goal(), log.compacted().to < goal, "it is known what is left to compact");
        assert!(log.active_since() <= Some(machine.group_time), "batches are appended by the time of the group");
        if let Fold::Partition(partition) = &machine.fold {
            partition.producers.check_table(machine.group_time);
        }
    }

    fn check_checkpoint(&self, durable: Ticket) {
        assert_eq!(self.is_checkpointing(), self.machine.log.is_checkpointing(), "the log takes part in a checkpoint");
        assert!(self.removing.as_ref().is_none_or(|(ticket, _)| *ticket > durable), "a durable removal is done");
        assert!(self.raft.agrees(self.marked, self.marked_term), "the term of what is marked is known");
        let (covered, conf) = match self.checkpoint {
            Checkpoint::Idle => (self.marked, &self.marked_conf),
            Checkpoint::Writing { applied, .. } => (applied.0, &self.conf),
            Checkpoint::Marking { ticket, applied } => {
                assert!(ticket > durable, "a durable mark counts");
                (applied.0, &self.conf)
            }
        };
        if covered == self.machine.applied {
            assert_eq!(self.applied_bytes, 0, "bytes are counted from the last checkpoint on");
            assert!(
                self.repair.waits() || conf.voters == self.raft.conf().voters,
                "a checkpoint has the voters of its time"
            );
        }
    }

    /// Whether nothing is under way in its group, nor for its own files.
    fn check_is_idle(&self) -> bool {
        let marks = self.checkpoint != Checkpoint::Idle || self.removing.is_some();
        self.raft.check_is_idle() && self.machine.log.check_is_idle() && !marks && self.repair.check_is_idle()
    }

    /// A leader has looked at its segments, and appended what is behind `last`: what is due, and nothing else.
    pub(crate) fn check_looked_at(&self, last: Index, now: Option<Timestamp>) {
        let segments: Vec<Extent> = self.machine.log.extents().collect();
        let (mut start, mut compact) = (None, None);
        for head in self.raft.entries_after(last).iter().filter_map(|entry| EntryHead::decode(&entry.context)) {
            match head.kind {
                EntryKind::LogStart(offset) => {
                    let active = segments.last().is_some_and(|last| last.end == offset && !last.sealed);
                    assert_eq!(head.rolls, Some(active), "the active segment is sealed when it is over");
                    start = Some(offset);
                }
                EntryKind::Compact(goal) => compact = Some(goal.compacted.to),
                EntryKind::Produce | EntryKind::Command | EntryKind::Groups => {}
            }
        }
        self.check_retained(&segments, start, now);
        self.check_compacted(&segments, compact, now);
    }

    /// Each segment that goes is too old or one too many, and the first that stays is neither.
    fn check_retained(&self, segments: &[Extent], start: Option<Offset>, now: Option<Timestamp>) {
        let (config, gone) = (&self.config, segments.partition_point(|segment| Some(segment.end) <= start));
        assert_eq!(segments[..gone].last().map(|segment| segment.end), start, "whole segments go");
        let deletes = config.deletes && self.machine.groups().is_none();
        for (at, segment) in segments.iter().enumerate().take(gone + 1) {
            let behind: u64 = segments[at + 1..].iter().map(|segment| segment.bytes).sum();
            let surplus = u64::try_from(config.retention_bytes).is_ok_and(|kept| kept <= behind);
            let newest = Some(segment.max_timestamp).filter(|at| at.0 >= 0 && Some(*at) <= now).or(segment.appended);
            let old =
                now.zip(newest).is_some_and(|(now, at)| (0..now.0.saturating_sub(at.0)).contains(&config.retention_ms));
            assert_eq!(at < gone, deletes && (old || surplus), "retention takes what is over: {segment:?}");
        }
    }

    /// All that is new and old enough is compacted, if it is enough or has waited for too long.
    fn check_compacted(&self, segments: &[Extent], to: Option<Offset>, now: Option<Timestamp>) {
        let (config, closed) = (&self.config, &segments[..segments.len().saturating_sub(1)]);
        let (clean, new) = closed.split_at(closed.partition_point(|it| it.end <= self.machine.goal().compacted.to));
        let age = |it: &Extent| now.map(|now| it.appended.map_or(i64::MAX, |at| now.0.saturating_sub(at.0)));
        let young = |it: &Extent| config.min_compaction_lag_ms != 0 && age(it) < Some(config.min_compaction_lag_ms);
        let ripe = &new[..new.iter().position(young).unwrap_or(new.len())];
        let bytes = |segments: &[Extent]| segments.iter().map(|it| u128::from(it.bytes)).sum::<u128>();
        let share = (bytes(ripe) * u128::from(WHOLE)).div_ceil((bytes(clean) + bytes(ripe)).max(1));
        let late = ripe.first().and_then(age) > Some(config.max_compaction_lag_ms);
        let due = (config.compacts || self.machine.groups().is_some())
            && (late || share > u128::from(config.min_cleanable_dirty_ratio));
        assert_eq!(to, ripe.last().filter(|_| due).map(|last| last.end), "a log is compacted when that is worth it");
    }
}

impl Replicas {
    /// Panics with what does not hold. `out` says how many commands of a group are at the disk: of its log, and in all.
    pub(crate) fn check_settled(
        &self,
        journal: &Journal,
        config: &Config,
        out: impl Fn(RaftGroupId) -> (usize, usize),
    ) {
        for (group, replica) in self.iter() {
            replica.check_settled(journal, out(group).0, config);
            replica.machine.log.check_scrub(self.scrubs.contains(&group));
            assert!(
                !self.recovering.contains_key(&group) && !self.suspended.holds(group),
                "a group is here as one thing"
            );
            let downloads = replica.transfer.check_timers().iter().any(|(to, ..)| to.is_none());
            assert!(!downloads || self.downloading.contains(&group), "copies that arrive are counted");
            if !self.ticking.contains(&group) {
                assert!(
                    replica.check_is_idle() && !downloads && !replica.is_installing(),
                    "who rests has nothing to do"
                );
                assert!(replica.applied_bytes < config.settings.checkpoint_bytes, "who rests needs no checkpoint");
                assert!(self.check_is_quiet(replica), "who rests needs no heartbeats");
            }
        }
        for groups in [&self.ticking, &self.awaiting_journal, &self.reconfiguring, &self.scrubs] {
            assert!(
                groups.iter().all(|group| self.running.contains_key(group)),
                "nothing is to be done for who is gone"
            );
        }
        assert!(self.disk_pending.is_empty() && self.unneeded.is_empty(), "the disk was asked for everything");
        let budget = config.settings.window_bytes;
        assert!(self.window_bytes <= budget.max(self.window_full_at), "entries are let go of when they are too many");
        assert!(self.window_full_at <= self.window_bytes + budget / 4, "after a peak the budget holds again");
        let runs = |group| self.running.contains_key(&group) || self.recovering.contains_key(&group);
        journal.check_settled(|group, suspended| if suspended { self.suspended.holds(group) } else { runs(group) });
        self.check_loads();
        self.check_retiring(journal.durable(), |group| out(group).1);
        self.check_quiescence(config);
        self.check_pulls();
        self.check_compactions();
    }

    /// What [`Self::check_request`] compares with.
    pub(crate) fn check_before_request(&self) -> BeforeRequest {
        let serving = self.iter().filter(|(_, replica)| replica.raft.serving());
        BeforeRequest(
            serving.map(|(group, it)| (group, it.raft.last(), it.filling, it.raft.awaits_proposals())).collect(),
        )
    }

    /// After a request, for which nothing was applied: a batch begins a segment if the active one is full or old, and only then.
    pub(crate) fn check_request(&self, before: &BeforeRequest, now: Instant) {
        for (group, last, filling, awaits) in &before.0 {
            let Some(replica) = self.get(*group) else { continue };
            let [entry] = &replica.raft.entries_after(*last)[..] else { continue };
            let Some(EntryHead { kind: EntryKind::Produce, stamp, rolls: Some(rolls) }) =
                EntryHead::decode(&entry.context)
            else {
                continue;
            };
            let (log, config, len) = (&replica.machine.log, &replica.config, entry.data.len() as u64);
            let (bytes, since) =
                if *awaits { (filling.bytes, filling.since) } else { (log.active_bytes(), log.active_since()) };
            let old = |ms: i64| ms > config.segment_ms || (config.compacts && ms > config.max_compaction_lag_ms);
            let must = bytes + len > log.segment_bytes() || since.is_some_and(|at| old(stamp.0.saturating_sub(at.0)));
            let may = filling.known.is_some_and(|at| old((now.since(at).0 / 1_000) as i64));
            assert!(
                if rolls { bytes > 0 && (must || may) } else { bytes == 0 || !must },
                "a segment ends when it is due"
            );
            assert_eq!(replica.filling.bytes, if rolls { len } else { bytes + len }, "what is proposed is counted on");
            if !rolls && since.is_some() && filling.known.is_some() && filling.base == log.active_base() {
                assert_eq!(replica.filling.known, filling.known, "a segment grows older");
            }
        }
    }

    /// A broker is lost: its followers here, and no others, look for a leader soon. `leaders` are those from before.
    pub(crate) fn check_lost(&self, node: NodeId, leaders: &[(RaftGroupId, NodeId)], config: &Config) {
        for (group, leader) in leaders {
            let Some(Replica { raft, .. }) = self.get(*group).filter(|it| !it.raft.leading()) else { continue };
            assert_eq!(raft.leader().is_none(), *leader == node, "only who is lost leads no more");
            let soon =
                self.ticking.contains(group) && raft.check_timers().0 >= config.settings.election_ticks_min as usize;
            assert!(soon || *leader != node, "a leader that is lost is not waited for");
        }
        self.check_heard(node, None);
    }

    /// Where retention has come to, and what entries may take before some are let go of.
    pub(crate) fn check_marks(&self) -> (RaftGroupId, u64) {
        (self.retained, self.window_full_at)
    }

    /// Entries were let go of: followers keep no more of what is applied than all may.
    pub(crate) fn check_trimmed(&self, budget: u64) {
        let rafts = self.running.values().map(|replica| &replica.raft);
        let keeping = rafts.filter(|raft| !raft.leading() && raft.base().0 < raft.applied_index());
        assert!(keeping.map(|raft| raft.window_bytes()).sum::<u64>() <= budget / 4 * 3, "windows are trimmed");
    }

    /// Whether a replica is damaged, or files are on their way: few ticks find that.
    pub(crate) fn check_is_mending(&self) -> bool {
        let mut awake = self.ticking.iter().map(|group| &self.running[group]);
        awake.any(|replica| replica.is_damaged() || !replica.transfer.is_idle())
    }

    /// What [`Self::check_tick`] compares with.
    pub(crate) fn check_before_tick(&self, journal: &Journal, config: &Config) -> BeforeTick {
        let found = |(group, replica): (RaftGroupId, &Replica)| {
            let (log, copies) = (&replica.machine.log, replica.transfer.check_timers());
            let checkpoint_due = replica.applied_bytes >= config.settings.checkpoint_bytes || log.wants_checkpoint();
            Found {
                group,
                ticking: self.ticking.contains(&group),
                idle: replica.check_is_idle() && !checkpoint_due && copies.is_empty() && !replica.is_installing(),
                quiet: self.check_is_quiet(replica),
                followed: replica.raft.check_is_followed(),
                campaigning: replica.raft.campaigning(),
                still_ticks: replica.still_ticks,
                timers: replica.raft.check_timers(),
                checkpointing: replica.checkpoint != Checkpoint::Idle,
                checkpoint_due,
                removal_due: log.removal().is_some(),
                copies,
                asking: replica.repair.check_ticks(),
            }
        };
        let replicas = self.iter().map(found).collect();
        BeforeTick { replicas, silences: self.quiescence.check_silences(), pinned: journal.files_needed() > 1 }
    }

    /// After a step that was a tick and nothing else, in which nothing was applied, and this was `said` about files.
    pub(crate) fn check_tick(&self, before: &BeforeTick, said: &[&CopyMessage], config: &Config) {
        let older = before.silences.iter().map(|(node, silent)| (*node, silent + 1));
        let heard: Vec<_> = older.filter(|(_, silent)| *silent < config.settings.election_ticks_min).collect();
        assert_eq!(self.quiescence.check_silences(), heard, "a broker is missed after the shortest election timeout");
        for found in before.replicas.iter().filter(|found| found.ticking) {
            let Some(replica) = self.get(found.group) else { continue };
            let said: Vec<_> = said.iter().copied().filter(|message| message.group == found.group).collect();
            replica.check_copy_tick(&found.copies, &said, config);
            replica.check_repair_tick(found.asking, &said, config);
            replica.machine.log.check_flushed();
            found.check_files(replica, before.pinned);
            // A broker that is missed wakes groups.
            if heard.len() == before.silences.len() {
                self.check_rest(found, replica, config);
            }
        }
        assert!(self.listed.is_empty() || self.keeps_unnamed(), "files that nothing names are cleared away");
        let lost = self.running.values().any(|it| it.is_lost()) || self.recovering.values().any(|it| it.lost.is_some());
        assert_eq!(self.keeps_unnamed(), lost || self.suspended.may_own_files(), "files are kept for what is lost");
        self.check_reconfiguring();
    }

    /// Who has nothing to do is not ticked, and a group that was still for long enough becomes quiescent.
    fn check_rest(&self, found: &Found, replica: &Replica, config: &Config) {
        let (raft, still) = (&replica.raft, config.settings.election_ticks_max);
        let (elapsed, wanted) = raft.check_timers();
        if found.idle && found.quiet {
            assert!(elapsed == found.timers.0 || raft.hands_over(), "who has nothing to do rests");
            return;
        }
        let lends = raft.leading() || !found.copies.is_empty();
        assert!(lends || wanted == found.timers.1.saturating_sub(1), "a wish for files grows older");
        if raft.campaigning() && !found.campaigning && raft.term().0 > 0 {
            assert!(found.timers.0 + 1 >= config.settings.election_ticks_min as usize, "nobody campaigns early");
        }
        if self.level() == FeatureLevel::FIRST {
            return;
        }
        match found.followed.filter(|_| found.idle && self.check_hears_members(replica, config)) {
            None => assert_eq!(replica.still_ticks, 0, "a group in which something happens is not still"),
            Some(_) if found.still_ticks < still => {
                assert_eq!(replica.still_ticks, found.still_ticks + 1, "still ticks are counted")
            }
            Some(heard) => {
                // It may have been woken in the same step.
                let quiesced = self.quiescence.leads(found.group) || replica.still_ticks == 0;
                assert_eq!(quiesced, heard, "a still group whose members are heard becomes quiescent");
            }
        }
    }
}

impl Found {
    /// Checkpoints and removals begin when they are due, and only then.
    fn check_files(&self, replica: &Replica, pinned: bool) {
        if self.checkpointing || replica.is_installing() {
            return;
        }
        assert!(!self.removal_due || replica.removing.is_some(), "files that are over are given back");
        let blocked = replica.is_lost() || replica.repair.waits();
        if replica.checkpoint == Checkpoint::Idle {
            assert!(!self.checkpoint_due || blocked, "a checkpoint that is due begins");
        } else {
            let lends = self.timers.1 > 0 || replica.raft.check_timers().1 > 0 || !self.copies.is_empty();
            let frees = pinned && replica.marked < replica.machine.applied;
            assert!(!blocked && (self.checkpoint_due || lends || frees), "a checkpoint has a cause");
        }
    }
}
