//! Drives replicas. After a tick, a message or a disk result, *settling* a replica runs Raft and the state machine
//! until they have no more work, and returns the outcomes for the requests that wait on them.

use super::{Cx, Replicas, holes, rebuild};
use crate::batch_entry::stated_crc;
use crate::config::Config;
use crate::coverage;
use crate::disk::DiskResult;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Ticket;
use crate::log;
use crate::mutants::Mutant;
use crate::partition::state_machine::Outcome;
use crate::peer_protocol::{GroupMessage, MessageKind};
use crate::raft::{Output, Refused, Token, is_change};
use crate::time::Instant;

/// The tokens of proposals and read barriers that finished without applying an entry.
#[derive(Default, Debug)]
pub(crate) struct Tokens {
    /// Proposals whose outcome this broker will not learn.
    pub(crate) lost: Vec<Token>,
    /// Read barriers that confirmed this broker's leadership.
    pub(crate) readable: Vec<Token>,
    /// Read barriers that could not confirm it.
    pub(crate) unreadable: Vec<Token>,
}

impl Tokens {
    /// Extracts the tokens from a Raft output that has no messages.
    pub(super) fn of(output: Output) -> Self {
        let Output { lost, readable, unreadable, .. } = output;
        Self { lost, readable, unreadable }
    }
}

/// The outcome of an applied entry.
#[derive(Debug)]
pub(crate) struct AppliedEntry {
    /// The proposal's token, if this broker proposed the entry.
    pub(crate) token: Option<Token>,
    pub(crate) index: Index,
    pub(crate) outcome: Outcome,
}

/// The result of settling a replica.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) tokens: Tokens,
    pub(crate) applied: Vec<AppliedEntry>,
    /// Whether the replica started serving as leader.
    pub(crate) elected: bool,
    /// Whether an entry was applied or the replica started or stopped serving. Waiting fetches must then be woken.
    pub(crate) moved: bool,
}

impl Replicas {
    /// Ticks every replica that is not idle. If there are many, [`Self::continue_tick`] must follow. Returns the ticked
    /// Raft groups that are campaigning, with their terms.
    pub(crate) fn tick(&mut self, cx: &mut Cx<'_>) -> Vec<(RaftGroupId, Term)> {
        self.quiescence_tick(cx.config);
        self.follower_lag.tick();
        if let Some(shares) = cx.journal.shares() {
            shares.tick();
        }
        self.tick_round.request();
        let campaigning = self.continue_tick(cx);
        self.tick_round.end_tick();
        campaigning
    }

    /// Returns when to call [`Self::continue_tick`], if replicas are waiting for their tick.
    pub(crate) fn next_tick_slice(&self) -> Option<Instant> {
        self.tick_round.next_slice()
    }

    /// Ticks the replicas of the next slice. Returns the same as [`Self::tick`].
    pub(crate) fn continue_tick(&mut self, cx: &mut Cx<'_>) -> Vec<(RaftGroupId, Term)> {
        let checkpoint_bytes = cx.config.settings.checkpoint_bytes;
        let level = self.level();
        let silence_max = cx.config.settings.ticks_in(cx.config.settings.broker_session_timeout);
        let lag_max = cx.config.settings.ticks_in(cx.config.settings.replica_lag_time_max);
        let interval = cx.config.settings.tick;
        let may_delay_writes = self.loads.may_delay_writes(cx);
        let mut campaigning = Vec::new();
        for group in self.tick_round.take_slice(cx.now.mono, &self.ticking, interval, cx.config.settings.slice_units) {
            if let Some(replica) = self.running.get_mut(&group) {
                self.table_sizes.measure(replica);
                self.route_digests.update(replica);
            }
            self.limit_scattering(group, cx);
            if self.is_idle(group, cx.config) || self.quiesce(group, level, cx.config) {
                self.ticking.remove(&group);
                continue;
            }
            // This precedes the flush, after which the log no longer counts as full.
            self.offer_snapshots_if_full(group, cx);
            let Some(replica) = self.running.get_mut(&group) else { continue };
            replica.raft.tick();
            replica.raft.tick_followers(silence_max, lag_max);
            if replica.raft.campaigning() {
                campaigning.push((group, replica.raft.term()));
            }
            replica.flush_on_tick(may_delay_writes);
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

    /// Returns whether a replica needs no ticks. Neither does one that was removed.
    fn is_idle(&self, group: RaftGroupId, config: &Config) -> bool {
        let Some(replica) = self.get(group) else { return true };
        let raft = &replica.raft;
        let listed = || !raft.leading() && raft.is_settled() && self.quiescence.covers(replica, config.mutants);
        // Ticks also drive flushes, checkpoints, repairs and leases, which would stall in a replica that Raft leaves
        // idle.
        (raft.is_at_rest() || self.quiescence.leads(group) || listed())
            && replica.is_storage_idle(config.settings.checkpoint_bytes)
    }

    /// Handles the hint that another broker is down.
    pub(crate) fn broker_lost(&mut self, node: NodeId) {
        self.peer_timed_out(node);
        for (group, replica) in &mut self.running {
            replica.raft.remove_from_isr(node);
            self.follower_lag.update(&replica.raft);
            if replica.raft.lost(node) {
                self.dirty.insert(*group);
            }
            self.route_digests.update(replica);
        }
    }

    /// Removes a broker from the ISR of a Raft group whose leader has just started serving.
    pub(crate) fn remove_from_isr(&mut self, group: RaftGroupId, node: NodeId) {
        if let Some(replica) = self.running.get_mut(&group) {
            replica.raft.remove_from_isr(node);
            self.follower_lag.update(&replica.raft);
        }
    }

    /// Removes a broker from the ISR of the Raft groups in which it lags, without waiting for the lag limit.
    pub(crate) fn remove_from_isr_if_lagging(&mut self, node: NodeId, out: &mut Effects) {
        // A quiescent group is in `ticking` briefly after disk work. Its followers have the whole log.
        for group in self.ticking.iter().filter(|group| !self.quiescence.leads(**group)) {
            if let Some(replica) = self.running.get_mut(group).filter(|replica| replica.raft.is_lagging(node)) {
                out.event(Event::Sometimes(coverage::FULL_FOLLOWER_REMOVED));
                replica.raft.remove_from_isr(node);
                self.follower_lag.update(&replica.raft);
            }
        }
    }

    /// Starts a leadership transfer to `member`. Returns `false` if the transfer cannot start.
    pub(crate) fn transfer_leadership_to(&mut self, group: RaftGroupId, member: ReplicaId) -> bool {
        let transferring =
            self.running.get_mut(&group).is_some_and(|replica| replica.raft.transfer_leadership_to(member));
        if transferring {
            self.dirty.insert(group);
        }
        transferring
    }

    /// Starts a leadership transfer in every Raft group that this broker leads. Returns whether it still leads any that
    /// could be transferred.
    pub(crate) fn transfer_all_leadership(&mut self, now: Instant, config: &Config) -> bool {
        let damage_ttl = config.settings.damage_report_ttl();
        let mut leads = false;
        for (group, replica) in &mut self.running {
            let transferring = replica.raft.is_transferring_leadership();
            let excluded = if transferring { Vec::new() } else { replica.damaged_members(now, damage_ttl) };
            if replica.raft.transfer_leadership(&excluded) {
                leads = true;
                if !transferring {
                    self.dirty.insert(*group);
                }
            }
        }
        leads
    }

    /// Delivers a Raft message to its replica.
    pub(crate) fn receive(&mut self, from: NodeId, message: GroupMessage, cx: &mut Cx<'_>) {
        let group = message.group;
        // On a full disk, the remaining journal space is reserved for elections and controller commands. Drop partition
        // entries as if the network had lost them.
        let bytes = message.raft.entries.iter().map(|entry| entry.data.len() as u64).sum();
        if group != RaftGroupId::CONTROLLER
            && bytes > 0
            && !cx.journal.can_accept(bytes)
            && !self.advances_move(&message)
        {
            self.dropped_for_space |= !cx.journal.has_space_for(bytes);
            return;
        }
        // These two bypass Raft, because a hole can be filled without a leader, and from a replica that has not
        // started.
        match message.raft.kind {
            MessageKind::WantEntries => return holes::serve(self, from, &message, cx),
            MessageKind::Entries => return holes::fill(self, message, cx),
            _ => {}
        }
        if message.raft.reject && message.raft.reject_hint == Index(0) {
            self.require_snapshot_if_throttled(group, (from, message.from), cx);
        }
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.should_drop(&message.raft, cx.config.settings.window_bytes) {
            return;
        }
        // `Envelope::decode` has verified these CRCs.
        let known = replica.raft.data_crcs.len();
        for (entry, nth) in message.raft.entries.iter().zip(1..) {
            let id = (Index(message.raft.index.0.saturating_add(nth)), entry.term);
            replica.raft.data_crcs.extend(stated_crc(&entry.context, &entry.data).map(|crc| (id, crc)));
        }
        let result = replica.raft.receive(from, message);
        if result.is_err() {
            // An invalid message may name the entries of a valid one.
            replica.raft.data_crcs.truncate(known);
        }
        match result {
            // A message from a non-member is normal during a configuration change, which members learn of at different
            // times.
            Ok(()) | Err(Refused::Stranger) => {}
            Err(refused @ (Refused::Term | Refused::Malformed | Refused::BeyondLog)) => {
                let name = self.name_of(group);
                let detail = format!("rejected an invalid Raft message for {name} from broker {from}: {refused:?}");
                cx.out.event(Event::Note(detail));
            }
        }
        self.dirty.insert(group);
    }

    /// Returns whether a message has a configuration entry for a move, which may be the way off a full disk.
    fn advances_move(&self, message: &GroupMessage) -> bool {
        self.image().is_some_and(|image| image.move_of(message.group).is_some())
            && message.raft.entries.iter().any(|entry| is_change(entry.kind))
    }

    /// Takes the next replica to settle.
    pub(crate) fn next_dirty(&mut self) -> Option<RaftGroupId> {
        self.dirty.pop_first()
    }

    /// Runs a replica's pending Raft work and applies its newly committed entries.
    pub(crate) fn settle(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) -> Option<Settled> {
        let replica = self.running.get_mut(&group)?;
        self.ticking.insert(group);
        if self.quiescence.wake(group) {
            // A member may have lost its leader. Send heartbeats for a while before quiescing again.
            replica.idle_ticks = 0;
        }
        // Brokers act on the controller's entries, and in a cluster with racks, consumers read from followers.
        let has_follower_readers =
            group == RaftGroupId::CONTROLLER || (cx.config.settings.follower_fetching && cx.config.rack.is_some());
        replica.raft.defer_commit_notices(!has_follower_readers);
        // The controller is exempt, because the cut of a backup commits an entry to its log during the hold.
        replica.raft.holds_proposals = self.hold.is_on && group != RaftGroupId::CONTROLLER;
        if replica.raft.holds_proposals {
            self.hold.groups.insert(group);
        }
        let was_serving = replica.raft.serving();
        let window_bytes = replica.raft.window_bytes();
        let mut output = Output::default();
        replica.raft.pump(cx.journal, cx.out, &mut output);
        // Raft has neither accepted nor dropped a held proposal yet.
        if !replica.raft.holds_proposals {
            replica.active_segment.confirm(!output.lost.is_empty(), replica.machine.log.segment_bytes());
        }
        let is_filled = holes::review(replica);
        let mut applied = Vec::new();
        let uncommitted = replica.appended();
        if !output.committed.is_empty() || !uncommitted.is_empty() || replica.repair.waits() {
            let mut committed = std::mem::take(&mut output.committed);
            committed.extend(uncommitted);
            let committed = replica.take_applicable(committed);
            if !committed.is_empty() {
                let cached = replica.machine.log.tail_bytes();
                applied = replica.apply(committed, cx.journal, cx.out);
                self.batch_cache.add(replica, replica.machine.log.tail_bytes().saturating_sub(cached), cx.now.mono);
                self.newer = replica.unknown.map(|entry| (group, Some(entry))).or(self.newer);
                replica.applied(cx.out, &mut output);
                if replica.raft.has_work() || replica.repair.waits() {
                    self.dirty.insert(group);
                }
            }
        }
        if replica.raft.waits_for_disk() {
            self.awaiting_journal.insert(group);
        }
        self.disk_pending.insert(group);
        self.window_bytes = self.window_bytes - window_bytes + replica.raft.window_bytes();
        self.follower_lag.update(&replica.raft);
        let serving = replica.raft.serving();
        test_assert!(
            self.checks,
            serving || output.readable.is_empty(),
            "only a serving leader has everything that was committed before a read"
        );
        test_assert!(
            self.checks,
            !serving || !replica.is_state_lost(),
            "a leader serves only after it has applied an entry"
        );
        let elected = serving && !was_serving;
        // The previous leader may have left a membership change unfinished.
        if elected {
            self.reconfiguring.insert(group);
        }
        let moved = !applied.is_empty() || serving != was_serving;
        if is_filled {
            let text = format!("broker {} has replaced the damaged entries of {}", cx.config.node, self.name_of(group));
            cx.out.event(Event::Progress(text));
        }
        // The broker has had no image so far.
        if is_filled && group == RaftGroupId::CONTROLLER {
            self.unreconciled = true;
            self.set_all_addresses();
        }
        let tokens = self.deliver(group, output, cx);
        Some(Settled { tokens, applied, elected, moved })
    }

    /// Queues the messages and snapshot offers of a Raft output, and returns its tokens.
    pub(super) fn deliver(&mut self, group: RaftGroupId, output: Output, cx: &mut Cx<'_>) -> Tokens {
        let Output { messages, snapshots, committed, lost, readable, unreadable, damaged } = output;
        assert!(committed.is_empty(), "committed entries are applied before the output is delivered");
        if let Some(index) = damaged {
            let name = self.name_of(group);
            cx.out.event(Event::Note(format!(
                "entry {index} of {name} is damaged in memory, so it is not replicated from there: check the memory of \
                 this machine"
            )));
            if let Some(replica) = self.read(group) {
                // The log's cache shares its buffers with the entries. Reads from the disk are verified.
                replica.cache_bytes = 0;
                replica.machine.log.flush();
            }
        }
        let twice = cx.config.mutants.planted(Mutant::SaidTwice);
        for (node, message) in messages {
            if twice {
                self.send(node, message.clone());
            }
            self.send(node, message);
        }
        for (node, to) in snapshots {
            self.offer_snapshot(group, node, to, false, cx);
        }
        Tokens { lost, readable, unreadable }
    }

    /// Takes the Raft groups that wait for the journal. The caller must pass each to [`Self::durable`].
    pub(crate) fn take_awaiting_journal(&mut self) -> impl Iterator<Item = RaftGroupId> + use<> {
        std::mem::take(&mut self.awaiting_journal).into_iter()
    }

    /// Notifies a replica that the journal is durable up to `durable`. Returns its finished tokens, and whether a
    /// snapshot's checkpoint record became durable. If so, the caller must call [`Self::install`].
    pub(crate) fn durable(&mut self, group: RaftGroupId, durable: Ticket, cx: &mut Cx<'_>) -> Option<(Tokens, bool)> {
        let replica = self.running.get_mut(&group)?;
        let mut output = Output::default();
        replica.raft.durable(durable, cx.out, &mut output);
        // The checkpoint of a forced recovery drops the replica's entries.
        self.window_bytes -= replica.raft.window_bytes();
        replica.checkpoint_durable(durable, cx.out);
        self.window_bytes += replica.raft.window_bytes();
        if replica.raft.waits_for_disk() || replica.is_recording_checkpoint() || replica.transfer.is_installing() {
            self.awaiting_journal.insert(group);
        }
        let installed = replica.transfer.is_installed(durable);
        self.dirty.insert(group);
        Some((self.deliver(group, output, cx), installed))
    }

    /// Delivers a disk result to a replica's log. Returns the log's completions, and the size of the failed allocation
    /// if the disk is full.
    pub(crate) fn log_done(
        &mut self,
        group: RaftGroupId,
        tag: u64,
        result: DiskResult,
        verified_bytes: usize,
    ) -> (Vec<log::Done>, u64) {
        let Some(log) = self.log_mut(group) else { return (Vec::new(), 0) };
        let done = (log.done_verified(tag, result, verified_bytes), log.refused());
        if !log.rebuilder.requests.is_empty() || !log.ranges.responses.is_empty() {
            rebuild::send(self, group);
        }
        self.disk_pending.insert(group);
        done
    }

    /// Writes the checkpoint record of a replica whose segments and state file are durable.
    pub(crate) fn checkpoint_ready(&mut self, group: RaftGroupId, manifest: &log::Manifest, cx: &mut Cx<'_>) {
        if let Some(replica) = self.running.get_mut(&group) {
            replica.checkpoint_ready(manifest, cx.journal);
            self.awaiting_journal.insert(group);
        }
    }
}
