//! The parts of `tidelog cluster status --json` that the operator reads. Under faults, they may be stale.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::plan::NodeId;

#[derive(Debug, Deserialize)]
pub(super) struct Status {
    pub(super) nodes: Vec<Member>,
    pub(super) moves: Moves,
}

#[derive(Debug, Deserialize)]
pub(super) struct Member {
    pub(super) node: NodeId,
    pub(super) draining: bool,
    waiting_for: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Moves {
    pub(super) running: Vec<Move>,
    balancer: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Move {
    pub(super) topic: String,
    partition: u32,
    state: String,
}

impl Status {
    pub(super) fn member(&self, node: NodeId) -> Option<&Member> {
        self.nodes.iter().find(|member| member.node == node)
    }

    /// Returns the members that accept replicas.
    pub(super) fn hosts(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|member| !member.draining).map(|member| member.node).collect()
    }

    /// Describes the first change that has not ended, in a cluster whose members should be `started`.
    pub(super) fn unfinished(&self, started: &BTreeSet<NodeId>) -> Option<String> {
        let balancer = self.moves.balancer.as_deref().unwrap_or("unknown");
        if let Some(Member { node, waiting_for, .. }) = self.nodes.iter().find(|member| member.draining) {
            let obstacle = waiting_for.as_deref().unwrap_or("an unknown reason");
            return Some(format!("the decommission of node {node} waits for {obstacle} (balancer: {balancer})"));
        }
        let members: BTreeSet<NodeId> = self.nodes.iter().map(|member| member.node).collect();
        if members != *started {
            return Some(format!("the members are {members:?}, but the nodes {started:?} are running"));
        }
        if let Some(Move { topic, partition, state }) = self.moves.running.first() {
            return Some(format!("{topic}-{partition} is still moving: {state}"));
        }
        (balancer != "balanced").then(|| format!("the state of the balancer is: {balancer}"))
    }
}
