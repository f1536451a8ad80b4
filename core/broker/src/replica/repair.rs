//! Repair: a replica whose files are damaged copies them anew from its leader, and keeps its replica id.
//!
//! Its votes, its log and its configuration are in the journal, and undamaged: it goes on to vote and to acknowledge. Only
//! applied data is damaged. If that is the **state** of its last checkpoint, nothing can be applied until it is copied, and the
//! replica does not campaign. If it is a **segment**, only the records there cannot be read; a leader hands over first. Then
//! the follower asks its leader ([`CopyBody::Want`]) for the files of a checkpoint that covers at least what it has applied.
//! They are copied as for a follower far behind ([`super::transfer`]); where the checkpoint turns out to be older than what was
//! applied meanwhile, applying waits, and the difference is copied. One mark puts the files in their place.
//!
//! Damage is found when a state is read at a start, by comparing lengths then, and by every read: a client's fetch, or a
//! **scrub**, which reads every segment and index once after a start, and those that a follower could not use.
//!
//! If there is no other replica, nothing is repaired: clients of that partition get a storage error, and other clients notice
//! nothing. Does not know what is in a file, nor how damage is found ([`crate::log`] does).

use std::collections::BTreeMap;

use super::transfer::message;
use super::{Cx, Replica, Replicas};
use crate::config::Config;
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::kafka::ErrorCode;
use crate::limits::{COPY_RETRY_TICKS, HAND_OVER_AGAIN_TICKS, LEASE_ELECTIONS, LOST_WINDOWS_MAX};
use crate::mutants::Mutant;
use crate::peer::{CopyBody, CopyMessage, MessageKind, RaftMessage};
use crate::raft::{Committed, Offered, Token};
use crate::time::{Duration, Instant};

/// What a replica lacks, and how far its repair is.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Why its state cannot be read: it applies nothing.
    lost: Option<String>,
    /// What its entries in memory took at the start.
    began_with: u64,
    /// Applying waits for files that cover all that was applied.
    held: bool,
    /// For so many ticks.
    held_for: u32,
    /// Committed entries that wait to be applied.
    waiting: Vec<Committed>,
    /// The operator knows.
    told: bool,
    /// As leader it asks another to take over after so many ticks.
    hands_over_in: u32,
    /// Ticks since it began to ask.
    ticks: u32,
    /// As leader: the members that said lately that their files are damaged, and when.
    damaged_members: BTreeMap<ReplicaId, Instant>,
}

impl Repair {
    pub(crate) fn of(lost: Option<String>, began_with: u64) -> Self {
        Self { lost, began_with, ..Self::default() }
    }

    /// Whether committed entries wait to be applied.
    pub(crate) fn waits(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether its state is lost.
    pub(crate) fn is_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Whether there is nothing to repair, and no member to remember for it.
    pub(crate) fn is_idle(&self) -> bool {
        self.lost.is_none() && !self.told && !self.held && self.waiting.is_empty()
    }
}

impl Replica {
    /// Whether something of its files is known to be damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.repair.is_lost() || self.machine.log.damage().is_some()
    }

    /// Whether its state is lost: it applies nothing, and does not lead.
    pub(crate) fn is_lost(&self) -> bool {
        self.repair.is_lost()
    }

    /// Whether its state is lost, and there is no other replica.
    pub(crate) fn is_unrecoverable(&self) -> bool {
        self.repair.is_lost() && self.raft.conf().is_alone(self.raft.replica())
    }

    /// The error that clients get from a replica that does not serve.
    pub(crate) fn refusal(&self) -> ErrorCode {
        if self.is_unrecoverable() { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// The members whose files are damaged, as far as they said so lately: they would not take over.
    pub(crate) fn damaged_members(&self, now: Instant, memory: Duration) -> Vec<ReplicaId> {
        let said = self.repair.damaged_members.iter().filter(|(_, at)| now.since(**at) <= memory);
        said.map(|(replica, _)| *replica).chain(self.transfer.repairing_members()).collect()
    }

    /// A member has what it wanted.
    pub(crate) fn has_repaired(&mut self, member: ReplicaId) {
        self.repair.damaged_members.remove(&member);
    }

    /// Whether it drops a message as if it were lost: a damaged replica is not to take over, if there is a choice; and entries
    /// that it cannot apply would fill the memory of all groups. A follower that lacks too many of them is offered files.
    pub(crate) fn declines(&self, message: &RaftMessage, window_bytes: u64) -> bool {
        if message.kind == MessageKind::TimeoutNow {
            return self.is_damaged();
        }
        let most = self.repair.began_with.saturating_add(window_bytes.saturating_mul(LOST_WINDOWS_MAX));
        let laden = message.entries.iter().any(|entry| !entry.data.is_empty());
        self.repair.is_lost() && laden && self.raft.window_bytes() > most
    }

    /// Whether it needs copied files for its repair, and not to follow.
    pub(crate) fn repairs_files(&self) -> bool {
        self.is_damaged() && !self.raft.leading() && !self.transfer.is_installing()
    }

    /// Whether the copied files repair the replica, and can replace those that it has now.
    pub(crate) fn repairs(&self, offered: &Offered) -> bool {
        let Offered { index, index_term, .. } = offered;
        // What is committed but not durable here was not handed out: it would be applied once more.
        let handed_out = self.raft.commit().min(self.raft.persisted());
        let covers = *index >= self.machine.applied && *index <= handed_out;
        self.repairs_files() && covers && self.raft.agrees(*index, *index_term)
    }

    /// What of the committed entries may be applied now; the rest waits.
    pub(crate) fn take_applicable(&mut self, committed: Vec<Committed>) -> Vec<Committed> {
        // A leader applies what it can: then it serves.
        self.repair.held &= !self.raft.leading() && self.is_damaged();
        if self.repair.is_lost() || self.repair.held || self.transfer.is_repairing() {
            self.repair.waiting.extend(committed);
            return Vec::new();
        }
        if self.repair.waiting.is_empty() {
            return committed;
        }
        let mut all = std::mem::take(&mut self.repair.waiting);
        all.extend(committed);
        all
    }

    /// The files are here, and cover all entries up to `index`. Gives the tokens of proposals whose outcome will not be known.
    pub(crate) fn repaired(&mut self, index: Index) -> Vec<Token> {
        let repair = std::mem::take(&mut self.repair);
        let (covered, waiting): (Vec<_>, _) = repair.waiting.into_iter().partition(|entry| entry.index <= index);
        self.repair.waiting = waiting;
        self.raft.disable_campaigns(false);
        covered.into_iter().filter_map(|entry| entry.token).collect()
    }

    /// The message for the operator, once.
    fn complaint(&mut self) -> Option<String> {
        if std::mem::replace(&mut self.repair.told, true) {
            return None;
        }
        let what = match (&self.repair.lost, self.machine.log.damage()) {
            (Some(what), _) => format!("the state is damaged ({what})"),
            (None, Some((file, what))) => format!("{file} is damaged ({what})"),
            (None, None) => return None,
        };
        let alone = self.raft.conf().is_alone(self.raft.replica());
        let then = if alone {
            "there is no other replica: what it held can not be served, until the topic is deleted or a backup is restored"
        } else {
            "its files are copied anew from the leader of the partition"
        };
        Some(format!("{what}: {then}"))
    }
}

impl Replicas {
    /// A tick of every damaged replica.
    pub(crate) fn repair_tick(&mut self, cx: &mut Cx<'_>) {
        let ticking = self.ticking.iter().filter_map(|group| self.get(*group));
        let damaged = ticking.filter(|replica| replica.is_damaged() || replica.repair.told);
        let groups: Vec<RaftGroupId> = damaged.map(|replica| replica.raft.id()).collect();
        for group in groups {
            self.repair(group, cx);
        }
    }

    /// Starts a scrub of a group: its segments are read though no client asks for them, so that damage is found before they are
    /// needed.
    pub(crate) fn scrub(&mut self, group: RaftGroupId) {
        if let Some(replica) = self.running.get_mut(&group) {
            replica.machine.log.begin_scrub();
            self.scrubs.insert(group);
        }
    }

    /// Scrubs a little of one group in each tick: clients are not to notice it.
    pub(crate) fn scrub_tick(&mut self, config: &Config) {
        if config.mutants.planted(Mutant::ScrubStalls) {
            return;
        }
        while let Some(group) = self.scrubs.first().copied() {
            let idle = config.mutants.planted(Mutant::ScrubIdle);
            if !idle && self.running.get_mut(&group).is_some_and(|replica| replica.machine.log.scrub_on()) {
                if config.mutants.planted(Mutant::ScrubOnce) {
                    self.scrubs.remove(&group);
                }
                self.disk_pending.insert(group);
                return;
            }
            self.scrubs.remove(&group);
        }
    }

    fn repair(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let (node_here, now, memory) = (cx.config.node, cx.now.mono, cx.config.settings.damage_memory());
        let Some(replica) = self.running.get_mut(&group) else { return };
        if !replica.is_damaged() {
            // Repaired in another way, or the damaged file is no part of it any more.
            replica.repair.told = false;
            self.dirty.insert(group);
            return;
        }
        if let Some(complaint) = replica.complaint() {
            let text = format!("broker {node_here}, {}: {complaint}", self.name_of(group));
            cx.out.event(Event::Note(text));
            cx.out.event(Event::Sometimes(coverage::DAMAGE_FOUND));
        }
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.raft.leading() {
            if replica.repair.hands_over_in > 0 {
                replica.repair.hands_over_in -= 1;
            } else if (replica.raft.serving() || replica.is_lost()) && !replica.raft.hands_over() {
                let unfit = replica.damaged_members(now, memory);
                replica.raft.hand_over(&unfit);
                // Who was asked may be damaged, and not say so. Where nobody could be asked just now, there may be somebody in the next
                // tick; and a leader that cannot serve goes on asking until another leads.
                let asked = replica.raft.hands_over() && !replica.is_lost();
                replica.repair.hands_over_in = if asked { HAND_OVER_AGAIN_TICKS } else { 0 };
                self.dirty.insert(group);
            }
            return;
        }
        replica.repair.hands_over_in = 0;
        let leader = replica.raft.leader().filter(|(node, _)| *node != node_here);
        if replica.repair.held {
            // The files may never come: there is no leader, or its files are damaged, too.
            replica.repair.held_for += 1;
            if leader.is_none() || replica.repair.held_for >= limit {
                (replica.repair.held, replica.repair.held_for) = (false, 0);
                self.dirty.insert(group);
                return;
            }
        }
        let Some((node, leader)) = leader else { return };
        let at = replica.repair.ticks;
        replica.repair.ticks = at.wrapping_add(1);
        if !replica.repairs_files() || !at.is_multiple_of(COPY_RETRY_TICKS) {
            return;
        }
        let applied = replica.machine.applied;
        if replica.transfer.is_behind(applied) {
            // The files of the next copy cover it.
            replica.repair.held = true;
        }
        if !replica.transfer.arrives(applied, replica.raft.term(), limit) {
            let message = message(replica, leader, applied, CopyBody::Want);
            self.send_files(node, message);
        }
    }

    /// A follower wants the files of a checkpoint that covers `index`, though it needs none to follow.
    pub(crate) fn wanted(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        to: ReplicaId,
        index: Index,
        cx: &mut Cx<'_>,
    ) -> bool {
        let (now, level) = (cx.now.mono, self.level());
        let Some(replica) = self.running.get_mut(&group) else { return true };
        if !replica.raft.conf().contains(to) {
            return true;
        }
        replica.repair.damaged_members.insert(to, now);
        // Damaged files repair nothing. Files of what is applied do, even if this leader does not serve yet: perhaps it lacks
        // just this member's acknowledgement.
        if !replica.raft.leading() || replica.is_damaged() {
            return true;
        }
        if index > replica.machine.applied {
            // It has applied what this leader has not yet: it asks again.
            return true;
        }
        match replica.transfer.lease_of(to) {
            Some((true, pinned)) if pinned >= index => {}
            Some((false, _)) => {}
            Some((true, _)) | None if replica.marked >= index && replica.marked_conf.contains(to) => {
                self.offer_files(group, node, to, true, cx);
            }
            Some((true, _)) | None => {
                replica.begin_checkpoint(level);
                self.disk_pending.insert(group);
            }
        }
        true
    }
}

impl Repair {
    pub(super) fn check_is_idle(&self) -> bool {
        !(self.lost.is_some() || self.told || self.held)
    }

    pub(super) fn check_ticks(&self) -> u32 {
        self.ticks
    }
}

impl Replica {
    /// Entries wait only for files. Gives the last that was handed out.
    pub(super) fn check_repair(&self) -> Index {
        let (Repair { lost, held, waiting, hands_over_in, .. }, applied) = (&self.repair, self.machine.applied);
        assert!(waiting.iter().zip(applied.0 + 1..).all(|(entry, at)| entry.index.0 == at), "entries wait in order");
        assert!(
            waiting.is_empty() || lost.is_some() || *held || self.transfer.is_repairing(),
            "entries wait for files"
        );
        assert_eq!(self.repair.waits(), !waiting.is_empty(), "it is known whether entries wait");
        assert!(lost.is_none() || applied == self.marked, "nothing is applied to what is lost");
        assert!(*hands_over_in <= HAND_OVER_AGAIN_TICKS, "a damaged leader asks again in time");
        waiting.last().map_or(applied, |entry| entry.index)
    }

    /// After a tick: damage is told, and a follower, which had asked for so many ticks, asks for files now and then.
    pub(super) fn check_repair_tick(&self, ticks: u32, said: &[&CopyMessage], config: &Config) {
        let asks = said.iter().any(|message| message.body == CopyBody::Want);
        let damaged = self.repair.lost.is_some() || self.machine.log.damage().is_some();
        assert!(!damaged || self.repair.told, "operators hear of damage");
        assert!(!asks || (self.repair.told && ticks.is_multiple_of(COPY_RETRY_TICKS)), "files are wanted for damage");
        let follows = self.raft.leader().is_some_and(|(node, _)| node != config.node);
        // The tick that ends a wait for files does nothing else.
        if damaged && follows && self.repair.ticks != ticks {
            assert_eq!(
                (self.repair.ticks, self.repair.hands_over_in),
                (ticks.wrapping_add(1), 0),
                "a follower counts ticks"
            );
            assert!(asks || !ticks.is_multiple_of(COPY_RETRY_TICKS) || !self.transfer.is_idle(), "who is damaged asks");
        }
        assert!(!asks || self.repair.ticks != ticks, "who has asked waits");
    }
}
