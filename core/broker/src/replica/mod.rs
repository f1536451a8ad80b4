//! One replica: a member of a Raft group, the state machine it drives, and the checkpoints that free the journal.
//!
//! The same for the controller and for partitions. Does not know requests: outcomes go back with their tokens. [`Replicas`] are all of this
//! broker, [`transfer`] sends checkpoint files to followers that are too far behind, [`repair`] replaces damaged files, [`suspended`] are
//! groups whose part of the journal was lost.

mod check;
mod compaction;
mod mark;
mod members;
mod quiescence;
mod repair;
mod retention;
mod set;
mod settle;
mod start;
pub(crate) mod suspended;
mod transfer;

use compaction::Horizon;
use mark::MarkBody;
use repair::Repair;
use transfer::Transfer;

use crate::config::Config;
use crate::controller::configs::TopicConfig;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{FileId, FileIds, Index, Offset, RaftGroupId, Term};
use crate::journal::{self, Journal, Mark, Ticket};
use crate::level::FeatureLevel;
use crate::log::Manifest;
use crate::mutants::{Mutant, Mutants};
use crate::partition::state_machine::{Machine, Unknown};
use crate::raft::{Committed, Conf, Output, RaftGroup, Recovered, Setup, is_change};
use crate::time::{Instant, Now, Timestamp};

pub(crate) use check::{BeforeRequest, BeforeTick};
pub(crate) use compaction::LogJob;
pub(crate) use set::{Message, Part, Replicas};
pub(crate) use settle::{AppliedEntry, Settled, Tokens};
pub(crate) use start::Assignment;
pub(crate) use transfer::Installed;

/// What the replicas of a broker are given for one call.
pub(crate) struct Cx<'a> {
    pub(crate) now: Now,
    pub(crate) config: &'a Config,
    /// The seed of this life.
    pub(crate) seed: u64,
    pub(crate) journal: &'a mut Journal,
    pub(crate) files: &'a mut FileIds,
    pub(crate) out: &'a mut Effects,
}

/// What was recovered from the disk of a group that the metadata image has not assigned yet: its topic may still be unknown to
/// this broker.
#[derive(Debug)]
pub(crate) struct Recovering {
    pub(crate) hard: journal::HardState,
    pub(crate) base: (Index, Term),
    pub(crate) entries: Vec<journal::Entry>,
    pub(crate) machine: Machine,
    /// Its configuration at `base`, if a mark says it.
    pub(crate) conf: Option<Conf>,
    /// Its state is still being read.
    pub(crate) restoring: bool,
    /// Why its state cannot be read.
    pub(crate) lost: Option<String>,
    /// Its entries are on their way into the journal again.
    pub(crate) rewriting: Option<Ticket>,
}

/// How far a checkpoint is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Checkpoint {
    Idle,
    /// Data and state are being written and synced.
    Writing {
        applied: (Index, Term),
        /// The version of the checkpoint.
        version: u32,
    },
    /// The mark is on its way through the journal.
    Marking {
        ticket: Ticket,
        applied: (Index, Term),
    },
}

/// One replica of a group on this broker.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) raft: RaftGroup,
    pub(crate) machine: Machine,
    pub(crate) config: TopicConfig,
    checkpoint: Checkpoint,
    /// A mark on its way to the disk, of the last checkpoint without the segments that are over.
    removing: Option<(Ticket, Manifest)>,
    /// Entries that are on their way into the journal again.
    rewriting: Option<Ticket>,
    /// What the last durable mark covers.
    pub(crate) marked: Index,
    pub(crate) marked_term: Term,
    /// The configuration there.
    pub(crate) marked_conf: Conf,
    /// The configuration at the checkpoint under way.
    conf: Conf,
    applied_bytes: u64,
    mutants: Mutants,
    /// Files on their way to followers, or from a leader.
    pub(crate) transfer: Transfer,
    /// What it lacks of its own files.
    pub(crate) repair: Repair,
    /// An entry that this version does not know: nothing is applied from there on, and the broker ends.
    pub(super) unknown: Option<Unknown>,
    /// For so many ticks it could have been quiescent.
    still_ticks: u32,
    /// As leader: the active segment once all that was proposed is applied.
    filling: Filling,
    /// As leader: which tombstones are due.
    horizon: Horizon,
    /// The computation that its log waits for, or waited for last.
    computing: u64,
}

/// The active segment, as a leader counts on it.
#[derive(Clone, Copy, Default, Debug)]
struct Filling {
    bytes: u64,
    /// When its first batch was proposed, if it has one.
    since: Option<Timestamp>,
    /// Since when this leader knows of that, by its monotonic clock: the time of a group may be ahead for years, if a wall clock was.
    known: Option<Instant>,
    /// Where it begins; none until the batch that begins it is applied.
    base: Option<Offset>,
}

impl Replica {
    /// Brings a replica to life: what is committed and not yet applied is applied before Raft begins.
    pub(crate) fn start(setup: Setup, recovering: Recovering, config: TopicConfig, out: &mut Effects) -> Self {
        let Recovering { hard, base, entries, mut machine, conf, restoring, lost, rewriting } = recovering;
        assert!(!restoring, "a replica starts when its state is read");
        let mutants = setup.mutants;
        let (marked, marked_term) = (machine.applied, machine.applied_term);
        let marked_conf = conf.clone().unwrap_or_else(|| Conf::of(&setup.members));
        let mut recovered = Recovered { hard, applied: machine.applied, base, entries, conf };
        recovered.tell(&setup, out);
        // Nothing can be applied to what was lost.
        let commit = if lost.is_some() { marked } else { recovered.commit() };
        let mut unknown = None;
        for entry in recovered.entries.iter().filter(|entry| entry.index > marked && entry.index <= commit) {
            if let Err(entry) = machine.apply(&committed(entry)) {
                unknown = Some(entry);
                break;
            }
            out.event(Event::Sometimes(coverage::REAPPLIED));
            tell_applied(setup.group, &mut machine, out);
        }
        recovered.applied = machine.applied;
        let mut raft = RaftGroup::new(setup, recovered);
        raft.disable_campaigns(lost.is_some());
        let held = raft.window_bytes();
        raft.tell(out);
        Self {
            raft,
            machine,
            config,
            checkpoint: Checkpoint::Idle,
            removing: None,
            rewriting,
            marked,
            marked_term,
            conf: marked_conf.clone(),
            marked_conf,
            applied_bytes: 0,
            mutants,
            transfer: Transfer::default(),
            repair: Repair::of(lost, held),
            unknown,
            still_ticks: 0,
            filling: Filling::default(),
            horizon: Horizon::default(),
            computing: 0,
        }
    }

    /// Applies what is committed, and says what came of it.
    pub(crate) fn apply(&mut self, entries: Vec<Committed>, out: &mut Effects) -> Vec<AppliedEntry> {
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            // Only the bug planted below comes to an entry twice.
            if entry.index <= self.machine.applied && self.mutants.planted(Mutant::ApplyPastCommit) {
                continue;
            }
            self.applied_bytes += (entry.data.len() + entry.context.len()) as u64;
            let outcome = match self.machine.apply(&entry) {
                Ok(outcome) => outcome,
                Err(unknown) => {
                    self.unknown = Some(unknown);
                    break;
                }
            };
            if let Some(mark) = outcome.mark() {
                out.event(Event::Sometimes(mark));
            }
            tell_applied(self.raft.id(), &mut self.machine, out);
            outcomes.push(AppliedEntry { token: entry.token, index: entry.index, outcome });
        }
        outcomes
    }

    /// Tells Raft how far the state machine is, and releases entries that no member needs.
    pub(crate) fn applied(&mut self, out: &mut Effects, output: &mut Output) {
        let was_serving = self.raft.serving();
        self.raft.applied(self.machine.applied.min(self.raft.commit()), out, output);
        self.raft.release();
        if !was_serving && self.raft.serving() {
            self.machine.lead();
        }
    }

    /// Whether enough was applied since the last mark to be worth another.
    pub(crate) fn wants_checkpoint(&self, bytes: u64) -> bool {
        let bytes = if self.mutants.planted(Mutant::CheckpointsAllTheTime) { 1 } else { bytes };
        self.checkpoint == Checkpoint::Idle && (self.applied_bytes >= bytes || self.machine.log.wants_checkpoint())
    }

    /// Has files of segments that are over go, if the last checkpoint names any. Gives whether a mark is on its way.
    pub(crate) fn remove_segments(&mut self, journal: &mut Journal, level: FeatureLevel) -> bool {
        if self.removing.is_some() || self.marking() || self.transfer.is_installing() {
            return false;
        }
        let Some(manifest) = self.machine.log.removal() else { return false };
        // Written at no lower level than the state that it names.
        let version = level.formats().checkpoint;
        let body = MarkBody { version, manifest: manifest.clone(), conf: self.marked_conf.clone() };
        let mark = Mark { applied: self.marked, applied_term: self.marked_term, body: body.encode() };
        self.removing = Some((journal.mark(self.raft.id(), mark), manifest));
        true
    }

    /// Whether a batch of so many bytes that is proposed now begins a segment, since the active one is full, or old. What is on its way before
    /// it counts, or each batch of a full pipeline would begin one.
    pub(crate) fn ends_segment(&mut self, bytes: u64, stamp: Timestamp, now: Instant) -> bool {
        let log = &self.machine.log;
        if !self.raft.awaits_proposals() || self.mutants.planted(Mutant::RollByAppliedSize) {
            let (base, since) = (log.active_base(), log.active_since());
            let same = since.is_some() && self.filling.base.is_none_or(|before| Some(before) == base);
            let known = self.filling.known.filter(|_| same);
            self.filling = Filling { bytes: log.active_bytes(), since, known, base };
        }
        let Filling { bytes: filled, since, known, base } = self.filling;
        // What is not sealed is not compacted.
        let lag = if self.config.compacts { self.config.max_compaction_lag_ms } else { i64::MAX };
        let age_max = self.config.segment_ms.min(lag);
        let age = known.map_or(0, |known| i64::try_from(now.since(known).0 / 1_000).unwrap_or(i64::MAX));
        let old = since.is_some_and(|since| stamp.0.saturating_sub(since.0).max(age) > age_max);
        let ends = filled > 0 && (old || filled.saturating_add(bytes) > log.segment_bytes());
        self.filling = match ends {
            true => Filling { bytes, since: Some(stamp), known: Some(now), base: None },
            false => Filling {
                bytes: filled.saturating_add(bytes),
                since: since.or(Some(stamp)),
                known: known.or(Some(now)),
                base,
            },
        };
        ends
    }

    /// Whether what was handed out is not all applied, because files are waited for: the configuration is ahead of the rest.
    fn apply_is_blocked(&self) -> bool {
        self.repair.is_lost() || self.repair.waits()
    }

    /// Begins a checkpoint of what is applied now, as the feature level in force wants it, unless one is under way.
    pub(crate) fn begin_checkpoint(&mut self, level: FeatureLevel) {
        if self.checkpoint != Checkpoint::Idle || self.transfer.is_installing() || self.apply_is_blocked() {
            return;
        }
        let ungated = self.mutants.planted(Mutant::FormatUngated);
        let formats = if ungated { FeatureLevel::NEWEST } else { level }.formats();
        // The level may have been raised, and this broker not have heard of it.
        let version = formats.checkpoint.max(self.machine.version_min());
        self.checkpoint = Checkpoint::Writing { applied: (self.machine.applied, self.machine.applied_term), version };
        self.applied_bytes = 0;
        self.conf = self.raft.conf().clone();
        let state = self.machine.state(version);
        self.machine.log.checkpoint(state, formats.log);
    }

    /// Whether a checkpoint would free journal files.
    pub(crate) fn can_release(&self) -> bool {
        self.machine.applied > self.marked && !self.apply_is_blocked()
    }

    /// The journal needs its oldest files freed: by a checkpoint if that frees anything, else by rewriting the entries at the
    /// end of the journal. Gives whether they are to be rewritten.
    pub(crate) fn release(&mut self, journal: &Journal, level: FeatureLevel) -> bool {
        if self.checkpoint != Checkpoint::Idle || self.transfer.is_installing() {
            return false;
        }
        // Only a newer mark frees a file: if the group has applied nothing since, its entries are rewritten instead, once.
        if self.can_release() {
            self.begin_checkpoint(level);
            return false;
        }
        // Entries that were released from memory and are in no checkpoint, since the replica waits for files, cannot be
        // rewritten: nor are the others.
        let whole = self.raft.base().0 <= self.marked;
        whole && self.rewriting.is_none_or(|ticket| ticket <= journal.durable())
    }

    /// The size of the entries that would be rewritten.
    pub(crate) fn rewritten_bytes(&self) -> u64 {
        self.raft.entries_after(self.marked).iter().map(|entry| (entry.context.len() + entry.data.len()) as u64).sum()
    }

    /// Rewrites the entries of a group that stands still at the end of the journal.
    pub(crate) fn rewrite(&mut self, journal: &mut Journal, out: &mut Effects) {
        out.event(Event::Sometimes(coverage::ENTRIES_CARRIED));
        self.rewriting = Some(journal.rewrite(self.raft.id(), self.raft.entries_after(self.marked)));
    }

    /// Data and state of the checkpoint are durable: the mark follows.
    pub(crate) fn checkpoint_ready(&mut self, manifest: &Manifest, journal: &mut Journal) {
        let Checkpoint::Writing { applied, version } = self.checkpoint else {
            panic!("a checkpoint is ready that was not begun")
        };
        if self.transfer.is_installing() {
            // What it names is about to be replaced.
            return;
        }
        let body = MarkBody { version, manifest: manifest.clone(), conf: self.conf.clone() };
        let ticket =
            journal.mark(self.raft.id(), Mark { applied: applied.0, applied_term: applied.1, body: body.encode() });
        self.checkpoint = Checkpoint::Marking { ticket, applied };
    }

    /// Whether a checkpoint is under way, up to its mark.
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.checkpoint != Checkpoint::Idle
    }

    /// Whether a mark waits for the journal.
    pub(crate) fn marking(&self) -> bool {
        matches!(self.checkpoint, Checkpoint::Marking { .. }) || self.removing.is_some()
    }

    /// The journal is durable up to here: a mark may have become so, and its predecessor goes.
    pub(crate) fn mark_durable(&mut self, durable: Ticket, out: &mut Effects) {
        if let Some((_, manifest)) = self.removing.take_if(|(ticket, _)| *ticket <= durable) {
            self.machine.log.removal_marked(&manifest);
        }
        if let Checkpoint::Marking { ticket, applied } = self.checkpoint
            && ticket <= durable
        {
            self.checkpoint = Checkpoint::Idle;
            (self.marked, self.marked_term) = applied;
            self.machine.log.checkpoint_marked();
            self.marked_conf = self.conf.clone();
            self.raft.checkpointed(applied.0, applied.1, &self.marked_conf);
            out.event(Event::Checkpointed { group: self.raft.id(), applied: applied.0 });
        }
    }

    /// The files that were copied are what the replica is now: its last checkpoint is what they cover.
    pub(crate) fn begin_from_files(&mut self, conf: Conf) {
        self.marked_conf = conf;
        (self.marked, self.marked_term) = (self.machine.applied, self.machine.applied_term);
        self.checkpoint = Checkpoint::Idle;
        self.removing = None;
        self.rewriting = None;
        self.applied_bytes = 0;
    }

    /// Whether it has nothing to do for its files.
    fn has_nothing_to_do(&self, checkpoint_bytes: u64) -> bool {
        self.machine.log.is_at_rest()
            && self.checkpoint == Checkpoint::Idle
            && self.removing.is_none()
            && self.machine.log.removal().is_none()
            && !self.wants_checkpoint(checkpoint_bytes)
            && !self.is_damaged()
            && self.repair.is_idle()
            && self.transfer.is_idle()
    }

    /// For checks: whether the file is one of its own.
    pub(crate) fn has_file(&self, file: FileId) -> bool {
        self.machine.log.files().any(|known| known == file) || self.transfer.files().contains(&file)
    }

    /// Whether a mark of copied files is on its way to the disk.
    pub(crate) fn is_installing(&self) -> bool {
        self.transfer.is_installing()
    }

    /// For checks: how many leases ought to have ended. Only for a moment.
    pub(crate) fn overdue_leases(&self, limit: u32) -> u64 {
        self.transfer.overdue(&self.raft, limit)
    }

    /// Whether it was as far as its leader in this life, or has none to follow.
    pub(crate) fn has_caught_up(&self) -> bool {
        (self.raft.level() && !self.is_lost()) || self.is_unrecoverable()
    }

    pub(crate) fn check(&self) {
        self.raft.check();
        self.machine.log.check();
        assert_eq!(self.raft.applied_index(), self.machine.applied, "Raft knows what is applied");
        assert!(self.marked <= self.machine.applied, "a checkpoint covers what is applied");
    }
}

/// An entry was applied: says so, and what came of its batch.
fn tell_applied(group: RaftGroupId, machine: &mut Machine, out: &mut Effects) {
    if let Some(judged) = machine.judged.take() {
        out.event(Event::Judged { group, index: machine.applied, judged });
    }
    out.event(applied_event(group, machine));
}

pub(crate) fn applied_event(group: RaftGroupId, machine: &Machine) -> Event {
    Event::Applied {
        group,
        index: machine.applied,
        term: machine.applied_term,
        digest: machine.digest,
        next_offset: machine.log.next_offset(),
        log_start: machine.log.log_start(),
    }
}

fn committed(entry: &journal::Entry) -> Committed {
    Committed {
        index: entry.index,
        term: entry.term,
        context: entry.context.clone(),
        data: entry.data.clone(),
        change: is_change(entry.kind),
        token: None,
    }
}

impl Replica {
    /// The planted bug: what a leader has appended and not committed, to be applied.
    pub(crate) fn appended(&self) -> Vec<Committed> {
        match self.mutants.planted(Mutant::ApplyPastCommit) && self.raft.serving() {
            true => self.raft.entries_after(self.machine.applied).iter().map(committed).collect(),
            false => Vec::new(),
        }
    }

    /// The planted bug: what is appended and not committed, as if it were.
    pub(crate) fn uncommitted(&self) -> Vec<bytes::Bytes> {
        let mut next = self.machine.log.next_offset();
        let mut slices = Vec::new();
        for entry in self.raft.entries_after(self.machine.applied) {
            if let Ok(batch) = crate::kafka::batch::Batch::parse(entry.data) {
                let stored = batch.assign(next, i32::try_from(entry.term.0).unwrap_or(0));
                next = crate::id::Offset(stored.last_offset.0 + 1);
                slices.extend([stored.head, stored.body]);
            }
        }
        slices
    }
}
