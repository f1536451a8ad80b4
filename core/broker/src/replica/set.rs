//! All replicas of a broker, and lists of those that need work.
//!
//! A group is here as one of three things: **recovering** (back from the disk, and not claimed by the metadata image yet), **running**, or
//! **retiring** (its files are removed once the journal has forgotten it and none of them is read). [`Replicas::remove`] ends all of it.
//! Does not know requests, nor other brokers but as members: what is for them waits to be taken ([`Replicas::take_messages`]).

use std::collections::{BTreeMap, BTreeSet};

use super::compaction::Compactions;
use super::quiescence::Quiescence;
use super::suspended::Suspended;
use super::transfer::Pulls;
use super::{Checkpoint, Cx, Recovering, Replica, Tokens};
use crate::config::Config;
use crate::controller::image::Image;
use crate::coverage;
use crate::disk::DiskCommand;
use crate::event::Event;
use crate::id::{FileId, FileIds, NodeId, RaftGroupId};
use crate::journal::Ticket;
use crate::level::FeatureLevel;
use crate::limits::{RELEASE_SHARE, RELEASED_AT_ONCE};
use crate::mutants::Mutant;
use crate::partition::producers::Producers;
use crate::partition::state_machine::{Fold, Unknown};
use crate::peer::{CopyMessage, GroupMessage};

/// Files of a group that is gone: removed once the journal has forgotten the group and nothing reads them.
#[derive(Debug)]
pub(super) struct Retiring {
    forgotten: Ticket,
    pub(super) files: BTreeSet<FileId>,
    /// Disk operations on them.
    outstanding: u64,
}

/// Something for another broker.
#[derive(Debug)]
pub(crate) enum Message {
    Raft(GroupMessage),
    Files(CopyMessage),
}

/// Which part of a group a disk command is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Log,
    /// Files that are copied from a leader.
    Download,
}

/// A disk command of a group, under a tag of that part.
pub(crate) type GroupCommand = (RaftGroupId, Part, u64, DiskCommand);

/// What a group has not brought to its segments.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Load {
    unwritten_bytes: u64,
    full: bool,
    checkpointing: bool,
}

/// The loads of all groups, added up.
#[derive(Default, Debug)]
pub(crate) struct Loads {
    /// Of those groups that have any.
    groups: BTreeMap<RaftGroupId, Load>,
    pub(crate) unwritten_bytes: u64,
    pub(crate) full: u64,
    pub(crate) checkpointing: u64,
}

impl Loads {
    /// Takes note of a group as it is now; `None` is gone.
    fn update(&mut self, group: RaftGroupId, replica: Option<&Replica>) {
        let now = replica.map_or(Load::default(), |replica| Load {
            unwritten_bytes: replica.machine.log.unwritten_bytes(),
            full: replica.machine.log.is_full(),
            checkpointing: replica.is_checkpointing(),
        });
        let before = if now == Load::default() { self.groups.remove(&group) } else { self.groups.insert(group, now) };
        let before = before.unwrap_or_default();
        self.unwritten_bytes = self.unwritten_bytes - before.unwritten_bytes + now.unwritten_bytes;
        self.full = self.full - u64::from(before.full) + u64::from(now.full);
        self.checkpointing = self.checkpointing - u64::from(before.checkpointing) + u64::from(now.checkpointing);
    }
}

/// See the module.
#[derive(Default, Debug)]
pub(crate) struct Replicas {
    /// In boxes, as a replica takes some kilobytes and the map's nodes are often half empty.
    pub(super) running: BTreeMap<RaftGroupId, Box<Replica>>,
    pub(super) recovering: BTreeMap<RaftGroupId, Recovering>,
    pub(super) retiring: BTreeMap<RaftGroupId, Retiring>,
    pub(crate) suspended: Suspended,
    /// Those that time may bring something to; the others are at rest, and looked at now and then.
    pub(super) ticking: BTreeSet<RaftGroupId>,
    /// The last one at rest that was looked at.
    pub(super) looked_at: RaftGroupId,
    /// The last one that retention looked at.
    pub(super) retained: RaftGroupId,
    pub(super) compactions: Compactions,
    /// Groups in which nothing happens, and whose leaders are heard all the same.
    pub(super) quiescence: Quiescence,
    /// Those that Raft or the state machine has something to do for.
    pub(super) dirty: BTreeSet<RaftGroupId>,
    /// Those that may want something of the disk.
    pub(super) disk_pending: BTreeSet<RaftGroupId>,
    /// Those led here whose members may not be those that the image gives them.
    pub(super) reconfiguring: BTreeSet<RaftGroupId>,
    /// Those with something on its way to the journal.
    pub(super) awaiting_journal: BTreeSet<RaftGroupId>,
    /// Those whose segments are to be read from end to end, one after the other.
    pub(super) scrubs: BTreeSet<RaftGroupId>,
    /// Those that copy files from their leaders, and perhaps some that did.
    pub(super) downloading: BTreeSet<RaftGroupId>,
    pub(super) pulls: Pulls,
    pub(crate) loads: Loads,
    /// What the entries of all groups in memory take.
    pub(super) window_bytes: u64,
    /// What they may take before some are let go of.
    pub(super) window_full_at: u64,
    /// So many journal files were needed when groups were last asked to let go of the oldest.
    pub(crate) released_at: u64,
    /// At so many journal files in use too much stood still to be rewritten.
    not_rewritten_at: Option<u64>,
    /// Files that were there at the start, until they were compared with what is named.
    pub(crate) listed: BTreeMap<FileId, u64>,
    messages: Vec<(NodeId, Message)>,
    /// A newer version wrote an entry of this group, or the state that its leader sent.
    pub(super) newer: Option<(RaftGroupId, Option<Unknown>)>,
    /// Files that no replica needs any more.
    pub(super) unneeded: Vec<FileId>,
    /// The planted bug: producer tables of deleted topics, by name and partition. Empty without it.
    by_name: BTreeMap<(String, usize), Producers>,
}

impl Replicas {
    pub(crate) fn get(&self, group: RaftGroupId) -> Option<&Replica> {
        self.running.get(&group).map(Box::as_ref)
    }

    /// A replica that something is done to: it is settled in this step.
    pub(crate) fn touch(&mut self, group: RaftGroupId) -> Option<&mut Replica> {
        let replica = self.running.get_mut(&group)?;
        self.dirty.insert(group);
        Some(replica)
    }

    /// A replica whose log is read.
    pub(crate) fn read(&mut self, group: RaftGroupId) -> Option<&mut Replica> {
        let replica = self.running.get_mut(&group)?;
        self.disk_pending.insert(group);
        Some(replica)
    }

    /// All that run, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RaftGroupId, &Replica)> {
        self.running.iter().map(|(group, replica)| (*group, replica.as_ref()))
    }

    /// Whether there is anything of the group here.
    pub(crate) fn knows(&self, group: RaftGroupId) -> bool {
        self.running.contains_key(&group) || self.recovering.contains_key(&group)
    }

    /// The metadata image; none while its state is not here.
    pub(crate) fn image(&self) -> Option<&Image> {
        let replica = self.running.get(&RaftGroupId::CONTROLLER)?;
        match &replica.machine.fold {
            // Nothing is known of what was lost.
            Fold::Controller(_) if replica.is_lost() => None,
            Fold::Controller(image) => Some(image),
            Fold::Partition(_) => None,
        }
    }

    /// The feature level in force, as far as the metadata image says it.
    pub(crate) fn level(&self) -> FeatureLevel {
        self.image().map_or(FeatureLevel::FIRST, Image::level)
    }

    /// A group in an operator's words.
    pub(crate) fn name_of(&self, group: RaftGroupId) -> String {
        let named = self.image().and_then(|image| image.partition_of(group));
        match named {
            Some((topic, partition, _)) => format!("{}-{partition}", topic.name),
            None if group == RaftGroupId::CONTROLLER => "the controller".into(),
            None => format!("group {group}"),
        }
    }

    pub(super) fn send(&mut self, node: NodeId, message: GroupMessage) {
        self.messages.push((node, Message::Raft(message)));
    }

    pub(super) fn send_files(&mut self, node: NodeId, message: CopyMessage) {
        self.messages.push((node, Message::Files(message)));
    }

    /// What is to be sent to other brokers, in order.
    pub(crate) fn take_messages(&mut self) -> impl Iterator<Item = (NodeId, Message)> {
        self.messages.drain(..)
    }

    /// Why this version cannot go on, in half a sentence, if it cannot.
    pub(crate) fn take_newer(&mut self) -> Option<String> {
        let (group, entry) = self.newer.take()?;
        let name = self.name_of(group);
        Some(match entry {
            Some(Unknown(index)) => format!("entry {index} of {name} was written by a newer version of tidelog"),
            None => format!("the state of {name} that its leader sends is of a newer version of tidelog"),
        })
    }

    /// Removes everything of a group whose topic was deleted, its files last. Gives what was waited for there; `None` if nothing of it is
    /// here. `outstanding` are the disk operations on its files.
    pub(crate) fn remove(&mut self, group: RaftGroupId, outstanding: u64, cx: &mut Cx<'_>) -> Option<Tokens> {
        let (files, tokens): (BTreeSet<FileId>, _) = if let Some(replica) = self.running.remove(&group) {
            self.window_bytes -= replica.raft.window_bytes();
            let files = replica.machine.log.files().chain(replica.transfer.files()).collect();
            (files, Tokens::of(replica.raft.abandon()))
        } else if let Some(recovering) = self.recovering.remove(&group) {
            (recovering.machine.log.files().collect(), Tokens::default())
        } else {
            return None;
        };
        let groups = [&mut self.dirty, &mut self.disk_pending, &mut self.awaiting_journal, &mut self.ticking];
        for groups in groups.into_iter().chain([&mut self.reconfiguring, &mut self.scrubs]) {
            groups.remove(&group);
        }
        self.loads.update(group, None);
        self.quiescence.wake(group);
        self.pulls.forget(group);
        let forgotten = cx.journal.forget(group);
        cx.out.event(Event::Sometimes(coverage::REPLICA_DROPPED));
        self.retiring.insert(group, Retiring { forgotten, files, outstanding });
        Some(tokens)
    }

    /// A disk operation of a group begins.
    pub(crate) fn disk_begins(&mut self, group: RaftGroupId) {
        if let Some(retiring) = self.retiring.get_mut(&group) {
            retiring.outstanding += 1;
        }
    }

    /// A disk operation of a group ended. Whether the group is retiring: then nothing waits for the result.
    pub(crate) fn disk_ended(&mut self, group: RaftGroupId) -> bool {
        let Some(retiring) = self.retiring.get_mut(&group) else { return false };
        retiring.outstanding -= 1;
        true
    }

    /// The files that no replica needs any more: of groups that the journal has forgotten, up to here, and that nothing reads.
    pub(crate) fn take_retired(&mut self, durable: Ticket) -> Vec<FileId> {
        let over = |retiring: &Retiring| retiring.outstanding == 0 && retiring.forgotten <= durable;
        if !self.retiring.values().any(over) {
            return std::mem::take(&mut self.unneeded);
        }
        let (retired, rest) = std::mem::take(&mut self.retiring).into_iter().partition(|(_, retiring)| over(retiring));
        self.retiring = rest;
        let retired: BTreeMap<RaftGroupId, Retiring> = retired;
        let unneeded = std::mem::take(&mut self.unneeded).into_iter();
        unneeded.chain(retired.into_values().flat_map(|retiring| retiring.files)).collect()
    }

    /// What all groups want of the disk.
    pub(crate) fn disk_commands(&mut self, config: &Config, files: &mut FileIds) -> Vec<GroupCommand> {
        let mut commands = Vec::new();
        let mut wanted = Vec::new();
        let tail_bytes = config.settings.tail_bytes / (self.running.len() as u64).max(1);
        while let Some(group) = self.disk_pending.pop_first() {
            let log = if let Some(replica) = self.running.get_mut(&group) {
                self.ticking.insert(group);
                replica.transfer.commands(files, &mut wanted);
                commands.extend(wanted.drain(..).map(|(tag, command)| (group, Part::Download, tag, command)));
                // Clients read from leaders only.
                replica.machine.log.expect_readers(replica.raft.leading());
                &mut replica.machine.log
            } else if let Some(recovering) = self.recovering.get_mut(&group) {
                &mut recovering.machine.log
            } else {
                continue;
            };
            log.commands(files, &mut wanted);
            // Segments that are over take what was not written of them along.
            log.evict_tail(tail_bytes);
            self.queue_job(group);
            self.loads.update(group, self.running.get(&group).map(Box::as_ref));
            commands.extend(wanted.drain(..).map(|(tag, command)| (group, Part::Log, tag, command)));
        }
        commands
    }

    /// A tick, or another number of journal files is needed: has the groups that keep the oldest in use let go of them. A few at a time:
    /// checkpoints of thousands in one go would keep the disk from the journal for longer than an election takes.
    pub(crate) fn release_journal(&mut self, cx: &mut Cx<'_>) {
        let (mut standing, level) = (Vec::new(), self.level());
        let needed = cx.journal.files_needed();
        self.released_at = needed;
        let pinning = cx.journal.groups_pinning_oldest();
        let at_once = (pinning.len() as u64 / RELEASE_SHARE).max(RELEASED_AT_ONCE);
        for group in pinning {
            if let Some(replica) = self.running.get_mut(&group) {
                if replica.can_release() && self.loads.checkpointing >= at_once {
                    continue;
                }
                let idle = replica.checkpoint == Checkpoint::Idle;
                if replica.release(cx.journal, level) {
                    standing.push(group);
                }
                if idle && replica.checkpoint != Checkpoint::Idle {
                    self.loads.update(group, Some(replica));
                    self.disk_pending.insert(group);
                }
            } else if let Some(recovering) = self.recovering.get_mut(&group)
                && recovering.rewriting.is_none_or(|ticket| ticket <= cx.journal.durable())
                && !cx.journal.is_full()
            {
                // No topic claims it, so nothing of it moves: what the journal still needs is in memory.
                recovering.rewriting = Some(cx.journal.rewrite(group, recovering.entries.clone()));
            }
        }
        if standing.is_empty() || self.not_rewritten_at == Some(needed) {
            return;
        }
        // Where so much stands that moving it fills the files that it shall free, it would be moved for ever: the journal grows
        // until it is committed.
        let settings = &cx.config.settings;
        let room = match cx.journal.is_quiet() {
            true => settings.journal_rest_bytes / 2,
            false => {
                settings.journal_file_bytes.saturating_mul(u64::from(settings.journal_files_target.saturating_sub(1)))
            }
        };
        let bytes: u64 = standing.iter().map(|group| self.running[group].rewritten_bytes()).sum();
        self.not_rewritten_at = (bytes > room / 2).then_some(needed);
        // What is rewritten takes room before it gives any back.
        if self.not_rewritten_at.is_none() && cx.journal.takes(bytes) {
            for group in standing {
                self.running.get_mut(&group).expect("it stands").rewrite(cx.journal, cx.out);
            }
        }
    }

    /// The planted bug: producers of a deleted topic are kept by the name of their partition.
    pub(crate) fn keep_by_name(&mut self, group: RaftGroupId, name: (String, usize), cx: &Cx<'_>) {
        let fold = self.running.get(&group).map(|replica| &replica.machine.fold);
        if let (true, Some(Fold::Partition(partition))) = (cx.config.mutants.planted(Mutant::NameNotId), fold) {
            self.by_name.insert(name, partition.producers.clone());
        }
    }

    /// The planted bug: and a new topic of that name begins with them.
    pub(crate) fn restore_by_name(&mut self, group: RaftGroupId, name: &(String, usize)) {
        if let Some(found) = self.by_name.remove(name)
            && let Some(replica) = self.running.get_mut(&group)
        {
            replica.machine.fold = Fold::Partition(found.into());
        }
    }

    /// How many messages about files did not fit, in this life.
    pub(crate) fn refused_messages(&self) -> u64 {
        self.pulls.refused
    }

    /// Whether any replica is to be settled.
    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// For checks: whether some segments were not read from end to end since the start, and are about to be.
    pub(crate) fn scrubs(&self) -> bool {
        !self.scrubs.is_empty()
    }

    /// Panics with the first relation that does not hold.
    pub(crate) fn check(&self) {
        for replica in self.running.values() {
            replica.check();
        }
        let window_bytes: u64 = self.running.values().map(|replica| replica.raft.window_bytes()).sum();
        assert_eq!(window_bytes, self.window_bytes, "bytes in memory are counted");
        let unwritten: u64 = self.loads.groups.values().map(|load| load.unwritten_bytes).sum();
        assert_eq!(unwritten, self.loads.unwritten_bytes, "the loads of groups add up");
        assert!(self.messages.is_empty(), "every message was taken");
    }

    /// Panics if a log keeps more in memory than all may, and has written it. Between two steps.
    pub(crate) fn check_tails(&self, tail_bytes: u64) {
        for (group, replica) in &self.running {
            let log = &replica.machine.log;
            let held = log.tail_bytes();
            assert!(
                held <= tail_bytes.max(log.unwritten_bytes()),
                "group {group} keeps {held} bytes of batches in memory, of which {} are not written",
                log.unwritten_bytes()
            );
        }
    }

    /// Panics if anything waits for something that does not come. Between two steps.
    pub(crate) fn check_waits(&self) {
        for (group, replica) in &self.running {
            let waits = replica.raft.waits_for_disk() || replica.marking() || replica.transfer.is_installing();
            assert!(!waits || self.awaiting_journal.contains(group), "group {group} hears of what is durable");
        }
        assert!(!self.pulls.is_stalled(), "pieces that were asked for are being read");
        self.quiescence.check(&self.running);
        assert!(self.dirty.is_empty(), "every group was settled");
        let waits =
            |group: &RaftGroupId| self.running[group].raft.leading() && self.running[group].raft.waits_for_disk();
        let forgotten = self.running.keys().find(|group| !self.ticking.contains(group) && waits(group));
        assert_eq!(forgotten, None, "a replica with something under way is not at rest");
    }
}

impl Replicas {
    pub(super) fn check_loads(&self) {
        let sum = |of: fn(&Replica) -> u64| self.iter().map(|(_, replica)| of(replica)).sum::<u64>();
        let Loads { groups, unwritten_bytes, full, checkpointing } = &self.loads;
        assert_eq!(*unwritten_bytes, sum(|it| it.machine.log.unwritten_bytes()), "unwritten bytes are counted");
        assert_eq!(*full, sum(|it| it.machine.log.is_full().into()), "logs without room are counted");
        assert_eq!(*checkpointing, sum(|it| (it.checkpoint != Checkpoint::Idle).into()), "checkpoints are counted");
        assert!(groups.values().all(|load| *load != Load::default()), "only groups with a load are listed");
    }

    pub(super) fn check_retiring(&self, durable: Ticket, out: impl Fn(RaftGroupId) -> usize) {
        for (group, retiring) in &self.retiring {
            assert_eq!(retiring.outstanding, out(*group) as u64, "commands of a group that is gone are counted");
            assert!(
                retiring.outstanding > 0 || retiring.forgotten > durable,
                "files of a group that is gone are removed"
            );
        }
    }
}
