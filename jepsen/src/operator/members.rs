//! Decides which nodes join and leave.
//!
//! At most one node is lost at a time, so every Raft group keeps a majority once the other faults have ended. A status
//! may be stale, and a command that failed may take effect later. The only accepted proof of a removal is therefore that
//! the node itself stops for that reason. A lost node is restarted to give that proof, which also tests that the cluster
//! refuses its data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use super::cli::Request;
use super::status::Status;
use crate::cluster::Cluster;
use crate::plan::NodeId;
use crate::rng::Rng;

/// How long an id stays unused after a failed decommission command, which could otherwise remove the next node.
const LATE_COMMAND_MAX: Duration = Duration::from_secs(20);
/// The range of the pause after a decommission, in which the balancer can work, in milliseconds.
const PAUSE_MS: (u64, u64) = (500, 12_000);

/// The way in which a node is decommissioned. The ways take turns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Running,
    /// The node is killed first, and stays down.
    Lost,
    /// The decommission is cancelled at once.
    Cancelled,
}

/// The numbers of completed changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct MemberCounts {
    pub(super) joined: u64,
    pub(super) removed_running: u64,
    pub(super) removed_lost: u64,
    pub(super) cancelled: u64,
}

/// The changes of the members.
#[derive(Debug)]
pub(super) struct Members {
    rng: Rng,
    /// The number of nodes that must remain.
    size: usize,
    joining: BTreeSet<NodeId>,
    leaving: Option<(NodeId, Way)>,
    next_way: Way,
    next_decommission: Instant,
    reusable_at: BTreeMap<NodeId, Instant>,
    pub(super) counts: MemberCounts,
}

impl Members {
    pub(super) fn new(seed: u64, size: usize) -> Self {
        let mut rng = Rng::new(seed, "membership");
        Self {
            next_way: if rng.one_in(2) { Way::Running } else { Way::Lost },
            rng,
            size,
            joining: BTreeSet::new(),
            leaving: None,
            next_decommission: Instant::now(),
            reusable_at: BTreeMap::new(),
            counts: MemberCounts::default(),
        }
    }

    /// Returns the node that is being decommissioned.
    pub(super) fn leaving(&self) -> Option<NodeId> {
        self.leaving.map(|(node, _)| node)
    }

    /// Starts a decommission if one is due, and now and then adds a node that is not needed.
    pub(super) fn start_changes(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        let members: Vec<NodeId> = cluster.ids().difference(&self.joining).copied().collect();
        let is_due = self.leaving.is_none() && self.next_decommission <= Instant::now();
        if is_due && let Some(&node) = self.rng.pick(&members) {
            let way = self.next_way;
            self.next_way = match way {
                Way::Running => Way::Lost,
                Way::Lost => Way::Cancelled,
                Way::Cancelled => Way::Running,
            };
            self.leaving = Some((node, way));
            cluster.expect_removal(node);
            if way == Way::Lost {
                cluster.lose(node);
                log(format!("operator: node {node} is lost"));
            }
        }
        if self.rng.one_in(10) { self.join(cluster, log) } else { Ok(()) }
    }

    /// Notes the end of a decommission, and starts a node if too few would remain.
    pub(super) fn replace_nodes(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        self.note_removal(cluster, log);
        if self.staying(cluster).len() < self.size { self.join(cluster, log) } else { Ok(()) }
    }

    fn staying(&self, cluster: &Cluster) -> Vec<NodeId> {
        cluster.ids().into_iter().filter(|&node| Some(node) != self.leaving()).collect()
    }

    /// Advances the changes that have started, and returns the commands that they need now.
    pub(super) fn advance(
        &mut self,
        status: &Status,
        cluster: &mut Cluster,
        log: &dyn Fn(String),
    ) -> io::Result<Vec<Request>> {
        for node in status.hosts().into_iter().filter(|node| self.joining.remove(node)) {
            self.counts.joined += 1;
            log(format!("operator: node {node} has joined"));
        }
        let staying = self.staying(cluster);
        let Some((node, way)) = self.leaving else { return Ok(Vec::new()) };
        let Some(member) = status.member(node) else {
            cluster.restart_lost(node)?;
            return Ok(Vec::new());
        };
        let is_replaced = status.hosts().iter().filter(|host| staying.contains(host)).count() >= self.size;
        if !is_replaced && self.joining.is_empty() {
            // Another node may be draining, if its decommission took effect after the cancellation.
            self.join(cluster, log)?;
        }
        let decommission = (is_replaced && !member.draining).then_some(Request::Decommission(node));
        let cancel = (is_replaced && way == Way::Cancelled).then_some(Request::CancelDecommission(node));
        Ok(decommission.into_iter().chain(cancel).collect())
    }

    /// Records a decommission command that failed.
    pub(super) fn decommission_failed(&mut self, node: NodeId) {
        self.reusable_at.insert(node, Instant::now() + LATE_COMMAND_MAX);
    }

    /// Records a successful cancellation.
    pub(super) fn decommission_cancelled(&mut self) {
        self.counts.cancelled += 1;
        self.leaving = None;
    }

    fn note_removal(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) {
        let vacant = cluster.vacant_ids();
        let Some((node, way)) = self.leaving.take_if(|(node, _)| vacant.contains(node)) else { return };
        match way {
            Way::Lost => self.counts.removed_lost += 1,
            Way::Running | Way::Cancelled => self.counts.removed_running += 1,
        }
        self.next_decommission = Instant::now() + Duration::from_millis(self.rng.range(PAUSE_MS.0, PAUSE_MS.1));
        log(format!("operator: node {node} has stopped, because it was removed"));
    }

    /// Starts a new node, unless no id is free.
    fn join(&mut self, cluster: &mut Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        let mut free = cluster.vacant_ids();
        free.retain(|node| {
            Some(*node) != self.leaving() && self.reusable_at.get(node).is_none_or(|at| *at <= Instant::now())
        });
        let Some(&node) = self.rng.pick(&free) else { return Ok(()) };
        self.joining.insert(node);
        log(format!("operator: node {node} starts with an empty data directory"));
        cluster.join(node)
    }
}
