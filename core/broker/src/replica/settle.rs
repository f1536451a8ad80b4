//! Settles replicas: after a tick, a message, or an answer from the journal or the log, Raft and the state machine do what
//! follows, and the results go to the requests that wait for them.

use std::ops::Bound;

use super::{Cx, Replicas};
use crate::config::Config;
use crate::disk::DiskResult;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Ticket;
use crate::log;
use crate::mutants::Mutant;
use crate::partition::state_machine::Outcome;
use crate::peer::GroupMessage;
use crate::raft::{Output, Refused, Token};
use crate::time::Instant;

/// What was asked of a Raft group and has come to its end.
#[derive(Default, Debug)]
pub(crate) struct Tokens {
    /// Proposals whose outcome is not learned here.
    pub(crate) lost: Vec<Token>,
    /// Barriers: this broker still leads.
    pub(crate) readable: Vec<Token>,
    /// Barriers: it does not, or not surely.
    pub(crate) unreadable: Vec<Token>,
}

impl Tokens {
    /// Of an output without messages.
    pub(super) fn of(output: Output) -> Self {
        let Output { lost, readable, unreadable, .. } = output;
        Self { lost, readable, unreadable }
    }
}

/// What came of an entry that was applied.
#[derive(Debug)]
pub(crate) struct AppliedEntry {
    /// Of this broker's proposal, if it was one.
    pub(crate) token: Option<Token>,
    pub(crate) index: Index,
    pub(crate) outcome: Outcome,
}

/// What settling a replica gave.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) tokens: Tokens,
    pub(crate) applied: Vec<AppliedEntry>,
    /// It began to serve as leader.
    pub(crate) elected: bool,
    /// Something was applied, or it began or ended to serve: fetches look again.
    pub(crate) moved: bool,
}

/// Every replica at rest is looked at once in so many ticks.
const REST_TICKS: usize = 200;

impl Replicas {
    /// A tick of every replica that time may bring something to. Gives those that campaign, and in which term.
    pub(crate) fn tick(&mut self, cx: &mut Cx<'_>) -> Vec<(RaftGroupId, Term)> {
        let (checkpoint_bytes, level) = (cx.config.settings.checkpoint_bytes, self.level());
        let mut campaigning = Vec::new();
        self.quiescence_tick(cx.config);
        let (running, quiescence) = (&self.running, &self.quiescence);
        let rests = |group: &RaftGroupId| {
            let replica = &running[group];
            let raft = &replica.raft;
            let heard = || !raft.leading() && raft.is_settled() && quiescence.covers(replica, cx.config.mutants);
            (raft.is_at_rest() || quiescence.leads(*group) || heard()) && replica.has_nothing_to_do(checkpoint_bytes)
        };
        self.ticking.retain(|group| !rests(group));
        self.quiesce(cx);
        for group in self.next_at_rest() {
            self.disk_pending.insert(group);
        }
        for group in self.ticking.iter().copied().collect::<Vec<_>>() {
            let Some(replica) = self.running.get_mut(&group) else { continue };
            replica.raft.tick();
            if replica.raft.campaigning() {
                campaigning.push((group, replica.raft.term()));
            }
            replica.machine.log.flush();
            if replica.wants_checkpoint(checkpoint_bytes) || replica.raft.lacks_checkpoint() {
                replica.begin_checkpoint(level);
            }
            if replica.remove_segments(cx.journal, level) {
                self.awaiting_journal.insert(group);
            }
            self.dirty.insert(group);
            self.disk_pending.insert(group);
        }
        campaigning
    }

    /// Some of the replicas at rest, each in its turn: their share of memory may have become smaller.
    fn next_at_rest(&mut self) -> Vec<RaftGroupId> {
        let resting = self.running.len() - self.ticking.len();
        let after = (Bound::Excluded(self.looked_at), Bound::Unbounded);
        let some = self.running.range(after).map(|(group, _)| *group).filter(|group| !self.ticking.contains(group));
        let some: Vec<RaftGroupId> = some.take(resting.div_ceil(REST_TICKS)).collect();
        self.looked_at = some.last().copied().unwrap_or(RaftGroupId::CONTROLLER);
        some
    }

    /// Another broker is most likely down.
    pub(crate) fn broker_lost(&mut self, node: NodeId) {
        self.silence(node);
        for (group, replica) in &mut self.running {
            if replica.raft.lost(node) {
                self.dirty.insert(*group);
            }
        }
    }

    /// Asks a member to lead a group that is led here. False if it cannot.
    pub(crate) fn hand_over_to(&mut self, group: RaftGroupId, member: ReplicaId) -> bool {
        let asked = self.running.get_mut(&group).is_some_and(|replica| replica.raft.hand_over_to(member));
        if asked {
            self.dirty.insert(group);
        }
        asked
    }

    /// Asks others to lead whatever is led here. False once there is nothing left to hand over.
    pub(crate) fn hand_over(&mut self, now: Instant, config: &Config) -> bool {
        let memory = config.settings.damage_memory();
        let mut leads = false;
        for (group, replica) in &mut self.running {
            let asked = replica.raft.hands_over();
            let unfit = if asked { Vec::new() } else { replica.damaged_members(now, memory) };
            if replica.raft.hand_over(&unfit) {
                leads = true;
                if !asked {
                    self.dirty.insert(*group);
                }
            }
        }
        leads
    }

    /// Takes a message of Raft.
    pub(crate) fn receive(&mut self, from: NodeId, message: GroupMessage, cx: &mut Cx<'_>) {
        let group = message.group;
        // On a full disk there is room for elections and commands only: entries of a partition do as if they had been lost.
        let bytes = message.raft.entries.iter().map(|entry| entry.data.len() as u64).sum();
        if group != RaftGroupId::CONTROLLER && bytes > 0 && !cx.journal.takes(bytes) {
            return;
        }
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.declines(&message.raft, cx.config.settings.window_bytes) {
            return;
        }
        match replica.raft.receive(from, message) {
            // While the configuration changes, some members do not know yet which replicas join and which leave.
            Ok(()) | Err(Refused::Stranger) => {}
            Err(refused @ (Refused::Term | Refused::Malformed | Refused::BeyondLog)) => {
                let what = format!("a message of group {group} from {from} refused: {refused:?}");
                cx.out.event(Event::Note(what));
            }
        }
        self.dirty.insert(group);
    }

    /// The next replica that is to be settled.
    pub(crate) fn next_dirty(&mut self) -> Option<RaftGroupId> {
        self.dirty.pop_first()
    }

    /// Lets Raft and the state machine of a replica do what there is to do.
    pub(crate) fn settle(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) -> Option<Settled> {
        let replica = self.running.get_mut(&group)?;
        self.ticking.insert(group);
        if self.quiescence.wake(group) {
            // Perhaps a member has lost its leader: it hears heartbeats before the group is quiescent again.
            replica.still_ticks = 0;
        }
        let was_serving = replica.raft.serving();
        let window_bytes = replica.raft.window_bytes();
        let mut output = Output::default();
        replica.raft.pump(cx.journal, cx.out, &mut output);
        let mut applied = Vec::new();
        let past = replica.appended();
        if !output.committed.is_empty() || !past.is_empty() || replica.repair.waits() {
            let mut committed = std::mem::take(&mut output.committed);
            committed.extend(past);
            let committed = replica.take_applicable(committed);
            if !committed.is_empty() {
                applied = replica.apply(committed, cx.out);
                self.newer = replica.unknown.map(|entry| (group, Some(entry))).or(self.newer);
                replica.applied(cx.out, &mut output);
                // Applying may have made the group ready for more.
                self.dirty.insert(group);
            }
        }
        if replica.raft.waits_for_disk() {
            self.awaiting_journal.insert(group);
        }
        self.disk_pending.insert(group);
        self.window_bytes = self.window_bytes - window_bytes + replica.raft.window_bytes();
        let serving = replica.raft.serving();
        let elected = serving && !was_serving;
        if elected {
            self.reconfiguring.insert(group);
        }
        let moved = !applied.is_empty() || serving != was_serving;
        let tokens = self.deliver(group, output, cx);
        Some(Settled { tokens, applied, elected, moved })
    }

    /// Sends what Raft has to say. Gives the rest.
    pub(super) fn deliver(&mut self, group: RaftGroupId, output: Output, cx: &mut Cx<'_>) -> Tokens {
        let Output { messages, snapshots, committed, lost, readable, unreadable } = output;
        assert!(committed.is_empty(), "what is committed was applied");
        let twice = cx.config.mutants.planted(Mutant::SaidTwice);
        for (node, message) in messages {
            if twice {
                self.send(node, message.clone());
            }
            self.send(node, message);
        }
        for (node, to) in snapshots {
            self.offer_files(group, node, to, false, cx);
        }
        Tokens { lost, readable, unreadable }
    }

    /// The groups that wait for the journal. Each is to be given to [`Self::durable`].
    pub(crate) fn take_awaiting_journal(&mut self) -> impl Iterator<Item = RaftGroupId> + use<> {
        std::mem::take(&mut self.awaiting_journal).into_iter()
    }

    /// The journal is durable up to here. Gives whether copied files are the replica's now: then [`Self::install`] follows.
    pub(crate) fn durable(&mut self, group: RaftGroupId, durable: Ticket, cx: &mut Cx<'_>) -> Option<(Tokens, bool)> {
        let replica = self.running.get_mut(&group)?;
        let mut output = Output::default();
        replica.raft.durable(durable, cx.out, &mut output);
        replica.mark_durable(durable, cx.out);
        if replica.raft.waits_for_disk() || replica.marking() || replica.transfer.is_installing() {
            self.awaiting_journal.insert(group);
        }
        let installed = replica.transfer.is_installed(durable);
        self.dirty.insert(group);
        Some((self.deliver(group, output, cx), installed))
    }

    /// A disk command of a log came to its end. Gives what came of it, and for how many bytes there was no room, if that is so.
    pub(crate) fn log_done(&mut self, group: RaftGroupId, tag: u64, result: DiskResult) -> (Vec<log::Done>, u64) {
        let log = if let Some(replica) = self.running.get_mut(&group) {
            &mut replica.machine.log
        } else if let Some(recovering) = self.recovering.get_mut(&group) {
            &mut recovering.machine.log
        } else {
            return (Vec::new(), 0);
        };
        self.disk_pending.insert(group);
        (log.done(tag, result), log.refused())
    }

    /// The data and the state of a checkpoint are durable.
    pub(crate) fn checkpoint_ready(&mut self, group: RaftGroupId, manifest: &log::Manifest, cx: &mut Cx<'_>) {
        if let Some(replica) = self.running.get_mut(&group) {
            replica.checkpoint_ready(manifest, cx.journal);
            self.awaiting_journal.insert(group);
        }
    }
}
