//! One replica of a Raft group: startup, ticks and role changes.
//!
//! The submodules add the `Ready` loop of raft-rs, proposals and reads, persistence, membership, message handling,
//! snapshots, catch-up tracking and the ISR.

mod catch_up;
mod check;
mod conflicts;
pub(super) mod disk;
mod in_sync;
mod member_state;
mod members;
pub(super) mod memory;
mod messages;
mod moves;
mod proposals;
mod pump;
mod snapshot;

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{Entry, EntryType, HardState as RaftHardState, Message};
use raft::{Progress, RawNode, StateRole};

use self::catch_up::CatchUp;
use self::disk::{Write, entry_from_journal};
use self::in_sync::Follower;
use self::memory::OwnEntries;
use super::adapter;
use super::conf::Conf;
use super::types::{Output, Recovered, Role, Setup, Token};
use super::window::Window;
use crate::collections::VecMap;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::{self, Ticket};
use crate::limits::LAST_RESORT_ELECTIONS;
use crate::mutants::Mutant;
use crate::rng::mix;
use crate::work_limits::WorkLimit;

pub(crate) use self::conflicts::Conflict;
pub(crate) use self::moves::{MoveGoal, MoveStep};

/// One replica of a Raft group.
///
/// Invariants:
/// - A message is sent only after the hard state of its term is durable.
/// - A sole voter does not campaign while it has a write in flight.
/// - In the terms after an offline recovery of the controller, a log from before it neither campaigns nor gets a vote.
/// - A proposal is reported as committed only if the entry at its index has the term in which it was proposed.
/// - While a snapshot is being installed, the replica ignores ticks and messages, and its state does not advance.
pub struct RaftGroup {
    setup: Setup,
    raw: RawNode<Window>,
    campaigns: u64,
    /// Whether a leader has sent `TimeoutNow` to transfer leadership to this replica.
    is_transferee: bool,
    catch_up: CatchUp,
    /// The other members, while this replica is the leader.
    followers: Vec<Follower>,
    role: Role,
    role_term: Term,
    writes: VecDeque<Write>,
    /// The ticks for which writes have been pending without any of them completing.
    write_ticks: u32,
    /// The term of the latest durable hard state.
    durable_term: Term,
    hard_ticket: Option<Ticket>,
    held: Vec<Message>,
    /// The proposals of this step, each with the CRC of its data if that is known.
    proposals: Vec<(Token, Option<u32>, Entry)>,
    /// Whether a leader keeps them instead of appending them, for the cut of a backup.
    pub(crate) holds_proposals: bool,
    /// The known CRCs of the entries that the next [`Self::pump`] appends to the journal.
    pub(crate) data_crcs: journal::DataCrcs,
    /// The appended proposals, in the order of their indexes.
    pending: VecDeque<(Index, Term, Token)>,
    reads: Vec<Token>,
    rounds: BTreeMap<u64, Vec<Token>>,
    next_round: u64,
    confirmed: Vec<(Index, Vec<Token>)>,
    applied: Index,
    persisted: Index,
    own: OwnEntries,
    conf: Conf,
    /// The index at which `conf` took effect.
    pub(crate) conf_index: Index,
    /// If the latest configuration entry changed no member: the controller log index that it was based on. Otherwise 0.
    confirmed_at: Index,
    /// The node of each replica that this one may exchange messages with: the members, and other replicas learned of.
    addresses: VecMap<ReplicaId, NodeId>,
    /// The addresses known only from the replica's own messages. Limited to one per node, so that the size of the
    /// cluster bounds the map.
    unconfirmed: VecMap<NodeId, ReplicaId>,
    /// Whether the checkpoint record of a received snapshot is being written.
    frozen: bool,
    /// Whether the replica has left its Raft group for good.
    stopped: bool,
    /// Whether the state machine has lost its state. The replica still votes and stores entries, but campaigns only as
    /// a last resort.
    campaign_disabled: bool,
    /// The number of ticks since the election timeout expired while campaigning was disabled.
    leaderless: u32,
    /// Whether the assertions for tests are on.
    pub(crate) checks: bool,
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftGroup")
            .field("group", &self.setup.group)
            .field("replica", &self.setup.replica)
            .field("term", &self.term())
            .field("role", &self.role)
            .field("commit", &self.commit())
            .field("applied", &self.applied)
            .field("last", &self.last())
            .finish_non_exhaustive()
    }
}

/// The maximum size of a leader's uncommitted entries.
const UNCOMMITTED_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// How far an offline recovery of the controller advances the term, so that it is above that of any former voter.
pub(crate) const CONTROLLER_TERMS_SKIPPED: u64 = 1 << 16;

fn raft_config(setup: &Setup, applied: Index) -> raft::Config {
    raft::Config {
        id: setup.replica.0,
        election_tick: setup.election_ticks_min as usize,
        heartbeat_tick: setup.heartbeat_ticks as usize,
        min_election_tick: setup.election_ticks_min as usize,
        max_election_tick: setup.election_ticks_max as usize,
        applied: applied.0,
        // raft-rs rejects a message size limit above the uncommitted size limit.
        max_size_per_msg: setup.append_bytes.min(UNCOMMITTED_BYTES_MAX),
        max_inflight_msgs: setup.limits.get(WorkLimit::AppendsInFlight),
        max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
        max_committed_size_per_ready: setup.limits.get(WorkLimit::AppliedBytes) as u64,
        check_quorum: true,
        pre_vote: true,
        ..raft::Config::default()
    }
}

impl RaftGroup {
    /// Creates a replica from its recovered state. The state machine must already have applied the entries up to
    /// `recovered.applied`.
    pub fn new(setup: Setup, recovered: Recovered) -> Self {
        let checkpoint = recovered.base;
        Self::resume(setup, recovered, checkpoint, &[])
    }

    /// Like [`RaftGroup::new`], for a log whose applied entries from `checkpoint` to `recovered.base` were released.
    /// `recovered.conf` is the configuration at the checkpoint, and `released_changes` are the changes among them.
    pub(crate) fn resume(
        setup: Setup,
        recovered: Recovered,
        checkpoint: (Index, Term),
        released_changes: &[journal::Entry],
    ) -> Self {
        let (last, commit) = (recovered.last(), recovered.commit());
        assert!(
            recovered.applied <= last && recovered.applied >= recovered.base.0,
            "the applied index must be within the recovered log"
        );
        let mut hard = RaftHardState::default();
        hard.term = recovered.hard.term.0;
        hard.vote = recovered.hard.vote.0;
        hard.commit = commit.0;
        let recovered_conf = recovered.conf.is_some();
        let conf = recovered.conf.unwrap_or_else(|| Conf::of(&setup.members));
        let initial = setup.members.iter().map(|member| (member.1, member.0));
        let addresses = initial.chain(conf.nodes.iter().map(|(node, replica)| (*replica, *node))).collect();
        let changes: Vec<Entry> = (released_changes.iter().chain(&recovered.entries))
            .filter(|entry| {
                entry.index <= recovered.applied && adapter::entry_type(entry.kind) != EntryType::EntryNormal
            })
            .map(|entry| entry_from_journal(entry.clone()))
            .collect();
        let entries: Vec<Entry> = recovered.entries.into_iter().map(entry_from_journal).collect();
        let mut window = Window::new(hard, conf.to_raft(), recovered.base, entries);
        // The checkpoint can be offered as a snapshot right away, if the entries after it are in memory.
        if checkpoint.0 > Index(0) {
            window.set_checkpoint(checkpoint.0, checkpoint.1, conf.to_raft());
        }
        let config = raft_config(&setup, recovered.applied);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, window, &logger).expect("the raft-rs configuration is valid");
        let mut group = Self {
            role_term: recovered.hard.term,
            setup,
            raw,
            campaigns: 0,
            is_transferee: false,
            role: Role::Following,
            writes: VecDeque::new(),
            write_ticks: 0,
            durable_term: recovered.hard.term,
            hard_ticket: None,
            held: Vec::new(),
            proposals: Vec::new(),
            holds_proposals: false,
            data_crcs: journal::DataCrcs::new(),
            pending: VecDeque::new(),
            reads: Vec::new(),
            rounds: BTreeMap::new(),
            next_round: 1,
            confirmed: Vec::new(),
            applied: recovered.applied,
            persisted: last,
            own: OwnEntries::new(last),
            conf,
            conf_index: if recovered_conf { checkpoint.0 } else { Index(0) },
            confirmed_at: Index(0),
            addresses,
            unconfirmed: VecMap::new(),
            frozen: false,
            stopped: false,
            campaign_disabled: false,
            leaderless: 0,
            checks: false,
            catch_up: CatchUp::default(),
            followers: Vec::new(),
        };
        // Replay the configuration changes that the state machine applied during recovery. raft-rs will not deliver
        // them again.
        let skip_replay = group.setup.mutants.planted(Mutant::ChangesNotReplayed);
        for change in changes.into_iter().filter(|_| !skip_replay) {
            group.apply_conf_change(&change);
        }
        group.set_timeout();
        group
    }

    /// This replica's id.
    pub fn replica(&self) -> ReplicaId {
        self.setup.replica
    }

    /// The group's id.
    pub fn id(&self) -> RaftGroupId {
        self.setup.group
    }

    /// The current term.
    pub fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    /// Returns the leader of the current term, if known. It may be this replica.
    pub fn leader(&self) -> Option<(NodeId, ReplicaId)> {
        let leader = ReplicaId(self.raw.raft.leader_id);
        self.addresses.get(&leader).map(|node| (*node, leader))
    }

    /// Returns whether this replica is the leader and has applied the first entry of its term. Only then does it accept
    /// proposals and reads.
    pub fn serving(&self) -> bool {
        matches!(self.role, Role::Leading { serving: true, .. })
    }

    /// Returns the term in which this replica is [serving](Self::serving), if it is. [`RaftGroup::term`] may already be
    /// higher if a message from a newer term has arrived since the last pump.
    pub fn serves_in(&self) -> Option<Term> {
        self.serving().then_some(self.role_term)
    }

    /// Returns whether this replica was the leader as of the last pump.
    pub fn leading(&self) -> bool {
        matches!(self.role, Role::Leading { .. })
    }

    /// Whether raft-rs is in the leader state now. [`RaftGroup::leading`] follows at the next pump.
    fn is_elected(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// The commit index.
    pub fn commit(&self) -> Index {
        Index(self.raw.raft.raft_log.committed)
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> Index {
        self.applied
    }

    /// The index of the last log entry.
    pub fn last(&self) -> Index {
        Index(self.raw.raft.raft_log.last_index())
    }

    /// Overrides the election timeout with a deterministic value. Must follow every call into raft-rs, which redraws
    /// the timeout from a thread-local RNG in many places.
    fn set_timeout(&mut self) {
        let ticks = self.timeout();
        self.raw.raft.set_randomized_election_timeout(ticks);
    }

    /// The election timeout in ticks: a pure function of the seed, group, replica, term and campaign count.
    fn timeout(&self) -> usize {
        let Setup { group, replica, seed, election_ticks_min, election_ticks_max, .. } = self.setup;
        let draw = [group.0, replica.0, self.raw.raft.term, self.campaigns]
            .iter()
            .fold(mix(seed), |state, input| mix(state.rotate_left(17) ^ mix(input.wrapping_add(0x51_7c_c1_b7))));
        let span = u64::from(election_ticks_max - election_ticks_min);
        // With campaigning disabled, use the longest timeout, so that the leader's lease expires first.
        let ticks = if self.campaign_disabled {
            u64::from(election_ticks_max) - 1
        } else {
            u64::from(election_ticks_min) + draw % span
        };
        ticks as usize
    }

    /// Returns whether no work is pending: the whole log is durable, committed and applied, all proposals and reads
    /// have completed, and no snapshot is being installed or waiting for a checkpoint.
    pub fn is_settled(&self) -> bool {
        let done = self.applied == self.last() && !self.waits_for_disk() && self.open_tokens().next().is_none();
        done && !self.frozen && !self.lacks_checkpoint()
    }

    /// Returns whether ticks can be skipped because this replica is the leader, the only member, and has no pending
    /// work.
    pub fn is_at_rest(&self) -> bool {
        self.conf().is_only(self.replica()) && self.serving() && self.is_settled()
    }

    /// Returns whether this leader may stop sending heartbeats: it has no pending work, and every other member is known
    /// to have stored and committed its whole log.
    pub fn may_quiesce(&self) -> bool {
        let (own, last) = (self.setup.replica.0, self.last().0);
        let up_to_date = |(id, member): (&u64, &Progress)| {
            let has_all = member.matched == last && member.committed_index == last;
            *id == own || has_all
        };
        let stable =
            self.conf.outgoing.is_empty() && !self.is_transferring_leadership() && !self.raw.raft.has_pending_conf();
        if self.setup.mutants.planted(Mutant::QuiescentUncommitted) {
            return self.serving() && stable;
        }
        self.serving() && stable && self.is_settled() && self.raw.raft.prs().iter().all(up_to_date)
    }

    /// Returns whether every other member has responded since the last quorum check.
    pub fn all_members_active(&self) -> bool {
        let own = self.setup.replica.0;
        self.raw.raft.prs().iter().all(|(id, member)| *id == own || member.recent_active)
    }

    /// Resets the election timer if `node` hosts the current leader. Call this when the leader is known to be alive by
    /// some means other than a Raft message.
    pub fn reset_election_timer(&mut self, node: NodeId) {
        if !self.leading() && self.leader().is_some_and(|(leader, _)| leader == node) {
            self.raw.raft.election_elapsed = 0;
        }
    }

    /// Advances the replica's timers by one tick.
    pub fn tick(&mut self) {
        self.raw.mut_store().tick();
        self.write_ticks = self.write_ticks.saturating_add(u32::from(!self.writes.is_empty()));
        self.own.tick(self.commit(), self.last());
        // Such a replica must not campaign: it has left the group, or would win votes with a log that is about to be
        // replaced or truncated.
        if self.frozen || self.stopped || self.own.is_dropping() {
            return;
        }
        let quiet = self.leading() && self.applied == self.last();
        if quiet && self.setup.mutants.planted(Mutant::IdleLeadersSilent) {
            return;
        }
        if self.predates_recovery(Term(self.raw.raft.raft_log.last_term()), self.term()) {
            // Wait for the snapshot. The leader's lease must still expire.
            self.raw.raft.election_elapsed += 1;
            return;
        }
        if self.campaign_disabled && !self.leading() {
            return self.tick_without_campaign();
        }
        if !self.leading() {
            if self.sole_voter() {
                // A sole voter need not wait for the election timeout. It must wait for its writes, because raft-rs
                // asserts that a sole voter has no unpersisted entries when it wins.
                if self.writes.is_empty() && self.raw.raft.state == StateRole::Follower {
                    self.campaigns += 1;
                    // Fails only for a replica that is not a voter.
                    let _ = self.raw.campaign();
                    self.set_timeout();
                }
                return;
            }
            if self.should_campaign_at_creation() {
                self.campaigns += 1;
                // Fails only for a replica that is not a voter.
                let _ = self.raw.campaign();
                self.set_timeout();
            }
            if self.raw.raft.election_elapsed + 1 >= self.raw.raft.randomized_election_timeout() {
                self.campaigns += 1;
            }
        }
        self.raw.tick();
        self.set_timeout();
        // A learner never campaigns, and would send clients to a lost leader and keep its partition from being recovered.
        let raft = &self.raw.raft;
        let is_silent = raft.pass_election_timeout() && !raft.promotable() && raft.state == StateRole::Follower;
        if is_silent && self.leader().is_some() && self.setup.group != RaftGroupId::CONTROLLER {
            self.step_down();
        }
    }

    /// Whether an offline recovery of the controller lies between a log that ends in `last_term` and `term`. The voters
    /// of such a log no longer count, but they could still elect one of themselves and depose the recovered leader.
    ///
    /// The gap between the terms is the evidence, so it outlasts a restart. Half of the skipped terms suffice, because
    /// the survivor's term may have been behind. With pre-votes, failed elections do not use up that many.
    pub(crate) fn predates_recovery(&self, last_term: Term, term: Term) -> bool {
        let gap = term.0.saturating_sub(last_term.0);
        self.setup.group == RaftGroupId::CONTROLLER && gap >= CONTROLLER_TERMS_SKIPPED / 2
    }

    /// Whether this is the first member of a brand-new group, on its second tick. It campaigns without waiting for the
    /// election timeout, which spares clients the delay and avoids a later transfer to the preferred leader. The first
    /// tick gives the other replicas time to start.
    fn should_campaign_at_creation(&self) -> bool {
        let raft = &self.raw.raft;
        let first = self.setup.members.first().is_some_and(|first| first.1 == self.setup.replica);
        first && raft.term == 0 && self.campaigns == 0 && raft.election_elapsed == 1 && self.last() == Index(0)
    }

    /// Ticks a replica whose campaigning is disabled. It still campaigns after a long time without a leader, because it
    /// may be the only replica that has all committed entries.
    fn tick_without_campaign(&mut self) {
        // raft-rs campaigns on the tick that reaches the timeout, so it does not get that tick.
        if self.raw.raft.election_elapsed + 1 < self.raw.raft.randomized_election_timeout() {
            self.leaderless = 0;
            self.raw.tick();
            self.set_timeout();
            return;
        }
        self.leaderless += 1;
        // A sole voter that cannot apply entries could neither serve nor transfer its leadership.
        if self.leaderless >= self.setup.election_ticks_max.saturating_mul(LAST_RESORT_ELECTIONS) && !self.sole_voter()
        {
            self.leaderless = 0;
            self.campaigns += 1;
            // Fails only for a replica that is not a voter.
            let _ = self.raw.campaign();
            self.set_timeout();
        }
    }

    /// Disables or re-enables campaigning, for a replica that cannot apply entries. Such a replica campaigns only as a
    /// last resort, and should transfer leadership if it wins.
    pub fn disable_campaigns(&mut self, campaign_disabled: bool) {
        assert!(!campaign_disabled || !self.leading(), "cannot disable campaigning on a leader");
        self.campaign_disabled = campaign_disabled;
        self.set_timeout();
    }

    /// Handles a hint that broker `node` is down, and returns whether it hosted the current leader. If so, this replica
    /// forgets the leader, grants votes immediately, and campaigns after only the random part of its election timeout.
    pub fn lost(&mut self, node: NodeId) -> bool {
        if self.leading() || self.leader().is_none_or(|(leader, _)| leader != node) {
            return false;
        }
        let raft = &mut self.raw.raft;
        // A follower rejects vote requests while its leader's lease lasts, so end the lease. If the leader is alive,
        // its next heartbeat restores it.
        raft.leader_id = raft::INVALID_ID;
        raft.election_elapsed = raft.election_elapsed.max(self.setup.election_ticks_min as usize);
        true
    }

    /// Sets whether a leader leaves a new commit index to its next append or heartbeat. That halves the messages of a
    /// write, and followers apply it up to a heartbeat interval later.
    pub(crate) fn defer_commit_notices(&mut self, defers: bool) {
        self.raw.skip_bcast_commit(defers);
    }

    /// Returns whether this replica is a candidate or pre-candidate.
    pub fn campaigning(&self) -> bool {
        matches!(self.raw.raft.state, StateRole::PreCandidate | StateRole::Candidate)
    }

    /// Ticks the replica if it is the sole voter, so that it elects itself without delay.
    pub fn tick_if_alone(&mut self) {
        if self.sole_voter() {
            self.tick();
        }
    }

    /// Records that the state machine has applied all entries up to `index`, and releases the reads that waited for
    /// them.
    pub fn applied(&mut self, index: Index, events: &mut Effects, output: &mut Output) {
        assert!(index >= self.applied, "the applied index must not decrease");
        self.applied = index;
        self.raw.advance_apply_to(index.0);
        self.set_timeout();
        if let Role::Leading { first, serving } = &mut self.role
            && !*serving
            && *first <= index
        {
            *serving = true;
            events.event(Event::Serving { group: self.setup.group, term: self.role_term });
        }
        self.release_reads(output);
    }

    fn update_role(&mut self, events: &mut Effects, output: &mut Output) {
        let term = self.term();
        let leading = self.is_elected();
        // A leader whose term has changed was deposed in between, so its proposals and reads must fail too.
        if leading == self.leading() && (!leading || term == self.role_term) {
            self.role_term = term;
            return;
        }
        if self.leading() {
            if !self.pending.is_empty() {
                events.event(Event::Sometimes(coverage::PROPOSALS_LOST));
            }
            events.event(Event::Deposed { group: self.setup.group, term });
            self.role = Role::Following;
            // The next leader may commit or truncate these entries, so their outcome is unknown.
            output.lost.extend(std::mem::take(&mut self.pending).into_iter().map(|(.., token)| token));
            if self.setup.mutants.planted(Mutant::DeposedReadsDropped) {
                self.rounds.clear();
            }
            // raft-rs forgets its read rounds when it steps down, so these reads would otherwise never end.
            output.unreadable.extend(std::mem::take(&mut self.rounds).into_values().flatten());
            output.unreadable.extend(std::mem::take(&mut self.confirmed).into_iter().flat_map(|(_, tokens)| tokens));
            output.unreadable.append(&mut self.reads);
            output.lost.extend(std::mem::take(&mut self.proposals).into_iter().map(|(token, ..)| token));
        }
        self.role_term = term;
        if leading {
            test_check!(self.checks, check::check_elected(self));
            // The last entry is the empty one that raft-rs appends for a new leader. Committing it also commits the
            // entries of earlier terms (Raft section 5.4.2).
            self.role = Role::Leading { first: self.last(), serving: false };
            self.on_elected();
            if std::mem::take(&mut self.is_transferee) {
                events.event(Event::Sometimes(coverage::HANDED_OVER));
            }
            events.event(Event::Elected { group: self.setup.group, term });
        }
        self.reset_followers();
    }

    /// Shuts the replica down. Returns its pending proposals as lost, and its pending reads as unreadable.
    pub fn abandon(self) -> Output {
        let pending = self.pending.into_iter().map(|(.., token)| token);
        let rounds = self.rounds.into_values().flatten();
        let confirmed = self.confirmed.into_iter().flat_map(|(_, tokens)| tokens);
        Output {
            lost: pending.chain(self.proposals.into_iter().map(|(token, ..)| token)).collect(),
            unreadable: rounds.chain(confirmed).chain(self.reads).collect(),
            ..Output::default()
        }
    }

    /// Asserts the invariants that hold at all times.
    pub fn check(&self) {
        self.raw.store().check();
        let log = &self.raw.raft.raft_log;
        assert!(self.applied.0 <= log.committed, "the applied index exceeds the commit index");
        assert!(log.committed <= log.last_index(), "the commit index exceeds the last index");
        assert!(self.raw.store().base().0 <= self.applied, "an unapplied entry was released");
        assert!(i32::try_from(self.raw.raft.term).is_ok(), "the term must fit in a leader epoch");
        if !self.leading() {
            assert!(self.pending.is_empty(), "only a leader may have pending proposals");
        }
    }
}
