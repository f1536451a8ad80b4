//! A broker's knowledge that its own state is outdated, after an operator's mistake or a forced recovery.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::membership::Start;
use crate::time::{Duration, Instant};

/// The most partitions for which other brokers can set a minimum term.
const TERMS_MIN_MAX: usize = 100_000;
/// The most contradicted Raft groups that a message names.
const NAMED_MAX: usize = 10;

/// The longest time between a write and the mark that covers it. With the two commits of a mark, the bound is 30 s.
const MARK_INTERVAL_MAX: Duration = Duration::from_secs(20);

/// Decides when a broker *marks* its progress: it submits a [`Start`] whose entry is newer than its writes. A copy of its
/// directory from before those writes lacks that entry, which the other members then know even after a restart.
#[derive(Default, Debug)]
pub(crate) struct Marks {
    /// Whether the broker has applied an entry other than a mark since the latest mark began.
    pub(crate) has_written: bool,
    /// The end of the controller's log at that time, until the image has the mark.
    above: Option<Index>,
    /// When the next mark begins.
    next: Option<Instant>,
}

impl Marks {
    /// Runs in each gossip round. `marked` is the entry in this incarnation's latest start, and `last` the end of the log.
    pub(crate) fn update(&mut self, now: Instant, marked: Option<Index>, last: Index, session_timeout: Duration) {
        self.above.take_if(|above| marked > Some(*above));
        if self.above.is_none() && self.next.take_if(|next| now >= *next).is_some() {
            (self.above, self.has_written) = (Some(last), false);
        } else if self.has_written {
            self.next.get_or_insert(now + Duration(session_timeout.0.saturating_mul(2)).min(MARK_INTERVAL_MAX));
        }
    }

    /// Whether to submit a start. In an idle log, the first one only provides the entry that the second one names.
    pub(crate) fn is_due(&self) -> bool {
        self.above.is_some()
    }
}

/// Describes a node id under which two processes run.
pub(crate) fn clone_problem(node: NodeId) -> String {
    format!(
        "two processes run as node {node}, one of them on a copy of its data directory: stop that one, and never start \
         it on that copy again"
    )
}

fn second_cluster_problem(node: NodeId, caller: NodeId) -> String {
    format!(
        "node {node} has founded a second cluster, because node {caller} counts it as a member of another one. It \
         refuses clients and keeps its files: start it with --join on its former data directory, or on an empty one \
         and run `tidelog cluster admit {node}`. To keep this cluster instead, stop the other one and restart this node"
    )
}

/// Why a data directory must not be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    /// `tidelog cluster admit` has replaced it.
    Retired,
    /// It lacks entries that it has acknowledged.
    OlderCopy,
    /// It holds a cluster that was founded while this other node counted the node id as a member of its own.
    SecondCluster(NodeId),
}

#[derive(Default, Debug)]
pub(crate) struct Outdated {
    /// Once this is set, all replicas are stopped, and no file is deleted.
    pub(crate) cause: Option<Cause>,
    /// Whether an earlier incarnation has found the directory to be an older copy.
    pub(crate) is_marked: bool,
    /// The Raft groups whose local replica is stopped because its log contradicts the leader's.
    pub(crate) contradicted: BTreeSet<RaftGroupId>,
    /// The controller replica with which this incarnation started, and its last entry at that time.
    pub(crate) first_end: (ReplicaId, (Term, Index)),
    pub(crate) marks: Marks,
    /// The terms below which partitions must not be served, each with the time at which a broker last reported it.
    terms_min: BTreeMap<RaftGroupId, (Term, Instant)>,
}

impl Outdated {
    /// Returns whether another incarnation has stored more than the one with `nonce` found on its disk.
    pub(crate) fn is_older_than(&self, start: Start, nonce: u64) -> bool {
        // Replica ids only grow.
        start.nonce != nonce && (start.replica, start.entry) > self.first_end
    }

    /// Records a minimum term, and returns whether it is new.
    pub(crate) fn require_term(&mut self, group: RaftGroupId, term: Term, now: Instant) -> bool {
        let is_new = !self.terms_min.contains_key(&group);
        if is_new && self.terms_min.len() >= TERMS_MIN_MAX {
            return false;
        }
        self.terms_min.insert(group, (term, now));
        is_new
    }

    /// Drops the minimum terms that no broker has repeated within `timeout`.
    pub(crate) fn expire_terms(&mut self, now: Instant, timeout: Duration) {
        self.terms_min.retain(|_, (_, at)| now.since(*at) < timeout);
    }

    pub(crate) fn may_serve(&self, group: RaftGroupId, term: Term) -> bool {
        self.terms_min.get(&group).is_none_or(|(min, _)| term >= *min)
    }

    /// Describes why `node` needs an operator, and the way out.
    pub(crate) fn problem(&self, node: NodeId, name_of: impl Fn(RaftGroupId) -> String) -> Option<String> {
        if let Some(cause) = self.cause {
            let cause = match cause {
                Cause::Retired => "was replaced by another one",
                Cause::OlderCopy => "is an older copy, which lacks entries that the node has acknowledged",
                Cause::SecondCluster(caller) => return Some(second_cluster_problem(node, caller)),
            };
            return Some(format!(
                "the data directory of node {node} {cause}, so the node has stopped its replicas: start it on its \
                 current directory, or on an empty one and run `tidelog cluster admit {node}`. If all nodes started \
                 from disk snapshots, use `tidelog backup restore`, or follow \"Snapshots of different ages\" in the manual"
            ));
        }
        let mut names: Vec<String> = self.contradicted.iter().take(NAMED_MAX).map(|group| name_of(*group)).collect();
        let more = self.contradicted.len() - names.len();
        names.extend((more > 0).then(|| format!("{more} more")));
        (!names.is_empty()).then(|| {
            format!(
                "node {node} has committed other entries than the leader of {}. Both versions are kept, and such a \
                 partition refuses clients while node {node} runs: stop it, and choose one as \"Older copies\" in the \
                 manual describes. `tidelog cluster admit {node}` on an empty directory keeps the leader's. If all \
                 nodes started from disk snapshots, use `tidelog backup restore`, or follow \"Snapshots of different \
                 ages\"",
                names.join(" and of ")
            )
        })
    }
}
