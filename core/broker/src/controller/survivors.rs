//! Decides whether a partition has lost its majority, and from which replica to recover it.

use super::image::{Image, PartitionInfo, Rejection};
use super::moves::MoveChange;
use crate::collections::VecMap;
use crate::id::{Index, NodeId, Offset, ReplicaId, Term};
use crate::kafka::ErrorCode;

/// The most terms without an entry that a recovery takes for failed elections.
const FAILED_ELECTIONS_MAX: u64 = 1_000;

/// The state of a replica, as its broker reports it on request.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct ReplicaReport {
    pub(crate) replica: ReplicaId,
    /// Whether it is a serving leader, or is about to become one through a forced recovery.
    pub(crate) leads: bool,
    /// Whether an earlier forced recovery has stopped it.
    pub(crate) is_stopped: bool,
    /// Whether its state file is unreadable. It then still votes, but cannot serve.
    pub(crate) is_state_lost: bool,
    pub(crate) is_damaged: bool,
    pub(crate) term: Term,
    /// The term and index of its last entry.
    pub(crate) last: (Term, Index),
    /// The same for the entry before its first hole, if it has holes. It then still votes, but cannot serve.
    pub(crate) before_hole: Option<(Term, Index)>,
    /// The log end offset once all its readable entries are applied, at most.
    pub(crate) end: Offset,
    /// The start and the end of the offsets that a tiered replica has in neither tier, at most.
    pub(crate) gap: Option<(Offset, Offset)>,
    /// The two halves of its Raft configuration.
    pub(crate) voters: Vec<ReplicaId>,
    pub(crate) outgoing: Vec<ReplicaId>,
}

/// The replicas on the brokers that are not fenced.
pub(crate) type Reports<'a> = VecMap<NodeId, &'a ReplicaReport>;

impl ReplicaReport {
    /// Returns whether the partition could be recovered from this replica.
    pub(crate) fn is_survivor(&self) -> bool {
        !self.is_state_lost && (self.last.1 > Index(0) || self.voters.contains(&self.replica))
    }

    /// Returns the term and the index of the last entry that a recovery from this replica would keep.
    pub(crate) fn last_readable(&self) -> (Term, Index) {
        self.before_hole.unwrap_or(self.last)
    }

    /// Returns whether the reporting replicas would elect this one (Raft, section 5.4.1).
    fn is_electable(&self, reports: &Reports<'_>) -> bool {
        let grants = |voter: &&ReplicaId| {
            reports.values().any(|other| other.replica == **voter && !other.is_stopped && other.last <= self.last)
        };
        let wins = |voters: &[ReplicaId]| voters.is_empty() || voters.iter().filter(grants).count() * 2 > voters.len();
        let is_voter = self.voters.contains(&self.replica) || self.outgoing.contains(&self.replica);
        let can_serve = !self.is_stopped && !self.is_state_lost && self.before_hole.is_none();
        is_voter && can_serve && wins(&self.voters) && wins(&self.outgoing)
    }
}

/// Returns whether a recovery is running whose broker has yet to act on it. That broker's metadata may be older than
/// `image`, so its report does not show that it is about to lead.
fn is_recovery_pending(image: &Image, partition: &PartitionInfo, reports: &Reports<'_>) -> bool {
    let Some(recovery) = image.recovery_of(partition.group) else { return false };
    let (node, replica) = partition.replicas[0];
    // The broker has lost its disk, and with it the survivor.
    if replica != recovery.replica {
        return false;
    }
    match (recovery.survivor, reports.get(&node)) {
        (Some(survivor), Some(report)) => report.replica == survivor && !report.is_state_lost,
        (Some(_), None) => false,
        (None, Some(report)) => report.replica != recovery.replica,
        (None, None) => !image.is_fenced(node),
    }
}

/// Returns the change that recovers a partition, from the most advanced survivor or, with `may_be_empty`, from none.
/// The partition must not have assigned a replica id since the reports were requested.
///
/// # Errors
///
/// Fails if the partition has a leader, can elect one or is being recovered, or if it cannot be recovered.
pub(crate) fn recovery(
    image: &Image,
    partition: &PartitionInfo,
    reports: &Reports<'_>,
    may_be_empty: bool,
) -> Result<MoveChange, Rejection> {
    if reports.values().any(|report| report.leads || report.is_electable(reports)) {
        let message = "The partition has a leader, or enough replicas to elect one.";
        return Err(Rejection::new(ErrorCode::ElectionNotNeeded, message));
    }
    if is_recovery_pending(image, partition, reports) {
        return Err(Rejection::new(ErrorCode::ElectionNotNeeded, "The partition is already being recovered."));
    }
    let term = reports.values().map(|report| report.term).max().unwrap_or_default();
    let last = reports.values().map(|report| report.last.1).max().unwrap_or_default();
    let listed = image.listed_replicas(partition).map(|(node, _)| node);
    let fenced = listed.filter(|node| image.is_fenced(*node) && !reports.contains_key(node)).collect();
    let next_replica = partition.next_replica;
    let force = |node, survivor, term| MoveChange::Force { node, survivor, term, last, fenced, next_replica };
    let is_listed = |node: NodeId, report: &ReplicaReport| image.replica_on(partition, node) == Some(report.replica);
    let survivors = reports.iter().filter(|(node, report)| report.is_survivor() && is_listed(**node, report));
    if let Some((node, report)) = survivors.max_by_key(|(_, report)| (report.last_readable(), !report.is_damaged)) {
        // Returning brokers set aside the terms above this one. Failed elections may have taken the survivor further, by
        // much less than a recovery skips, but so may a recovery that the controller has forgotten.
        let is_near = term.0.saturating_sub(report.last.0.0) < FAILED_ELECTIONS_MAX;
        return Ok(force(*node, Some(report.replica), if is_near { report.last.0 } else { term }));
    }
    let unavailable = |message| Rejection::new(ErrorCode::EligibleLeadersNotAvailable, message);
    if !may_be_empty {
        return Err(unavailable(
            "No running broker has the partition's data. Start one that has, or restart the partition without its \
             records with `tidelog partition recover --empty`.",
        ));
    }
    // Spread the partitions of a dead broker over the others.
    let hosts: Vec<NodeId> = image.replica_hosts().filter(|node| !image.is_fenced(*node)).collect();
    let other = (partition.group.0 as usize).checked_rem(hosts.len()).map(|at| hosts[at]);
    let node = partition.nodes().find(|node| hosts.contains(node)).or(other);
    Ok(force(node.ok_or_else(|| unavailable("No broker can take a replica."))?, None, term))
}
