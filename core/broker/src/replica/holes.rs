//! Holes: entries whose data the journal has lost, and whose index and term it still knows.
//!
//! A replica with holes has its exact votes and the exact shape of its log, so it keeps its id, votes and stores new
//! entries. It applies nothing, and never sends a hole. A hole ends in one of three ways:
//!
//! - A peer sends the entry. Index and term identify it (Raft, section 5.3), so any peer that has it in memory may, even
//!   a damaged one. That needs no leader.
//! - A leader truncates it, because it was never committed.
//! - The replica installs a snapshot, as for a lost state file ([`super::repair`]).
//!
//! Otherwise the partition waits for a [forced recovery](super::forced).

use std::collections::BTreeMap;

use super::{Cx, Replica, Replicas};
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Entry;
use crate::limits::{COPY_RETRY_TICKS, LAST_RESORT_ELECTIONS};
use crate::peer_protocol::{GroupMessage, MessageKind, RaftEntry, RaftMessage};

/// The most ranges of holes in one round of requests.
const RANGES_MAX: usize = 16;
/// The longest pause between two rounds without a response.
const BACKOFF_TICKS_MAX: u32 = 10 * COPY_RETRY_TICKS;

/// The holes of one replica.
#[derive(Debug, Default)]
pub(super) struct Holes {
    terms: BTreeMap<Index, Term>,
    /// The ticks until the next round of requests, and the pause that will follow it.
    wait_ticks: u32,
    backoff_ticks: u32,
    /// The ticks for which the replica has been the leader.
    leading_ticks: u32,
}

impl Holes {
    pub(super) fn among(entries: &[Entry]) -> Self {
        let mut holes = Self::default();
        holes.terms.extend(entries.iter().filter(|entry| entry.is_hole()).map(|entry| (entry.index, entry.term)));
        holes
    }

    pub(super) fn first(&self) -> Option<Index> {
        self.terms.keys().next().copied()
    }

    pub(super) fn last(&self) -> Option<Index> {
        self.terms.keys().next_back().copied()
    }

    /// Returns the requests of this tick, each for consecutive holes of one term.
    fn due_requests(&mut self) -> Vec<RaftMessage> {
        if self.wait_ticks > 0 {
            self.wait_ticks -= 1;
            return Vec::new();
        }
        self.backoff_ticks = (2 * self.backoff_ticks).clamp(COPY_RETRY_TICKS, BACKOFF_TICKS_MAX);
        self.wait_ticks = self.backoff_ticks;
        let mut requests: Vec<RaftMessage> = Vec::new();
        for (&index, &term) in &self.terms {
            if let Some(last) = requests.last_mut().filter(|last| last.commit.next() == index && last.log_term == term)
            {
                last.commit = index;
            } else if requests.len() < RANGES_MAX {
                let kind = MessageKind::WantEntries;
                requests.push(RaftMessage { kind, index, commit: index, log_term: term, ..RaftMessage::default() });
            } else {
                break;
            }
        }
        requests
    }
}

/// Requests the holes of a replica from its peers, and ends a leadership that keeps intact replicas from serving.
pub(super) fn tick(replicas: &mut Replicas, group: RaftGroupId, cx: &Cx<'_>) {
    let settings = &cx.config.settings;
    let Some(replica) = replicas.running.get_mut(&group).filter(|replica| !replica.raft.is_stopped()) else { return };
    let damaged = 1 + replica.damaged_members(cx.now.mono, settings.damage_report_ttl()).len();
    let Some(holes) = &mut replica.repair.holes else { return };
    let raft = &mut replica.raft;
    holes.leading_ticks = if raft.leading() { holes.leading_ticks.saturating_add(1) } else { 0 };
    // No follower can catch up across a hole, so the transfer of this leadership may never end. If the intact replicas
    // are a majority, they can elect a leader that truncates the hole.
    let has_led_long = holes.leading_ticks >= settings.election_ticks_max.saturating_mul(LAST_RESORT_ELECTIONS);
    if has_led_long && 2 * damaged < raft.voters() {
        raft.step_down();
        replicas.dirty.insert(group);
    }
    let requests = holes.due_requests();
    let from = raft.replica();
    let mut peers: Vec<(NodeId, ReplicaId)> = raft.conf().nodes.clone();
    // The configuration may be older than the leader.
    peers.extend(raft.leader().filter(|leader| !peers.contains(leader)));
    for (node, to) in peers.into_iter().filter(|(node, _)| *node != cx.config.node) {
        for raft in &requests {
            replicas.send(node, GroupMessage { group, from, to, raft: raft.clone() });
        }
    }
}

/// Sends the first consecutive entries that this broker has of a requested range.
pub(super) fn serve(replicas: &mut Replicas, node: NodeId, request: &GroupMessage, cx: &Cx<'_>) {
    let GroupMessage { group, from, to, raft } = request;
    // A replica that is suspended or not assigned has intact entries too.
    let (in_memory, entry_at): (_, &dyn Fn(Index) -> Option<Entry>) =
        match (replicas.running.get(group), replicas.recovering.get(group)) {
            (Some(it), _) => ((it.raft.base().0, it.raft.last()), &|index| it.raft.entry(index)),
            (None, Some(it)) => ((it.base.0, it.last_entry().1), &|index| it.entry(index).cloned()),
            (None, None) => return,
        };
    let range = raft.index.max(in_memory.0.next()).0..=raft.commit.min(in_memory.1).0;
    // An entry of another term at the same index is a different entry (Raft section 5.3).
    let is_wanted = |entry: &Entry| !entry.is_hole() && entry.term == raft.log_term;
    let found = range.map_while(|index| entry_at(Index(index))).skip_while(|entry| !is_wanted(entry));
    let mut response = RaftMessage { kind: MessageKind::Entries, ..RaftMessage::default() };
    let mut bytes = 0;
    for Entry { index, term, kind, context, data } in found.take_while(is_wanted) {
        if response.entries.is_empty() {
            response.index = Index(index.0 - 1);
        } else if bytes >= cx.config.settings.append_bytes {
            break;
        }
        bytes += (context.len() + data.len()) as u64 + 16;
        response.entries.push(RaftEntry { term, kind, context, data });
    }
    if !response.entries.is_empty() {
        replicas.send(node, GroupMessage { group: *group, from: *to, to: *from, raft: response });
    }
}

/// Fills holes with the entries that a peer has sent.
pub(super) fn fill(replicas: &mut Replicas, response: GroupMessage, cx: &mut Cx<'_>) {
    let GroupMessage { group, raft, .. } = response;
    // A snapshot or a forced recovery is about to replace the log of any other replica.
    let may_fill = |replica: &&mut Box<Replica>| !replica.raft.is_stopped() && !replica.is_installing();
    let Some(replica) = replicas.running.get_mut(&group).filter(may_fill) else { return };
    let Some(holes) = &mut replica.repair.holes else { return };
    let mut filled = Vec::new();
    for (RaftEntry { term, kind, context, data }, nth) in raft.entries.into_iter().zip(1..) {
        let index = Index(raft.index.0.saturating_add(nth));
        // An entry of another term belongs to another log, and a configuration change is never a hole.
        if kind == 0 && replica.raft.entry(index) == Some(Entry::hole(index, term)) {
            holes.terms.remove(&index);
            filled.push(Entry { index, term, kind, context, data });
        }
    }
    if filled.is_empty() {
        return;
    }
    holes.wait_ticks = 0;
    holes.backoff_ticks = 0;
    replica.repair.replace_waiting(&filled);
    replicas.window_bytes -= replica.raft.window_bytes();
    replica.raft.fill(&filled);
    replicas.window_bytes += replica.raft.window_bytes();
    replicas.dirty.insert(group);
    cx.journal.rewrite(group, filled);
    cx.out.event(Event::Sometimes(coverage::HOLE_FILLED));
}

/// Forgets the holes that a leader has truncated. Returns true if the last hole has ended, so that the replica must
/// apply the waiting entries now.
pub(super) fn review(replica: &mut Replica) -> bool {
    let Some(holes) = &mut replica.repair.holes else { return false };
    // What is left of a suspended replica counts as having holes, and must apply nothing before a forced recovery. An
    // installation ends the repair by itself.
    if replica.raft.is_stopped() || replica.transfer.is_installing() {
        return false;
    }
    while holes.last().is_some_and(|index| replica.raft.entry(index).is_none_or(|entry| !entry.is_hole())) {
        holes.terms.pop_last();
    }
    if !holes.terms.is_empty() {
        return false;
    }
    replica.repair.holes = None;
    if !replica.is_state_lost() {
        replica.raft.disable_campaigns(false);
    }
    true
}
