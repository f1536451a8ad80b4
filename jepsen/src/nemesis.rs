//! Injects and ends the faults of a plan.
//!
//! All faults have ended when [`Nemesis::heal`] returns. A fault counts as effective if it hit a running process, or
//! traffic on a link. The target of a leader fault is looked up when the fault starts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use tidelog_protocol::collections::SharedSort;

use crate::cluster::Cluster;
use crate::network::Network;
use crate::plan::{Fault, Kind, Leads, NodeId, Step};
use crate::power::Disks;

/// The start or the end of a fault.
#[derive(Clone, Debug)]
struct Transition {
    at: Duration,
    starts: bool,
    fault: Fault,
}

/// Executes a fault plan.
#[derive(Debug)]
pub(crate) struct Nemesis {
    transitions: Vec<Transition>,
    counts: BTreeMap<Kind, (u64, u64)>,
    strikes_before: BTreeMap<Kind, u64>,
    /// Nodes that a leader fault killed and that have not been restarted yet.
    killed_leaders: BTreeSet<NodeId>,
}

/// A callback that returns the current leader of a partition or of the controller, if known.
pub(crate) type Aim<'a> = dyn FnMut(Leads) -> Option<NodeId> + 'a;

impl Nemesis {
    /// Creates a nemesis that will execute `plan`.
    pub(crate) fn new(plan: &[Step]) -> Self {
        let mut transitions: Vec<Transition> = plan
            .iter()
            .flat_map(|step| {
                [(step.from, true), (step.to, false)].map(|(at, starts)| Transition {
                    at,
                    starts,
                    fault: step.fault.clone(),
                })
            })
            .collect();
        // At equal times ends sort before starts, so that faults in one lane never overlap.
        transitions.shared_sort_by_key(|transition| (transition.at, transition.starts));
        transitions.reverse();
        Self { transitions, counts: BTreeMap::new(), strikes_before: BTreeMap::new(), killed_leaders: BTreeSet::new() }
    }

    /// Continues with another plan after [`Self::heal`], and keeps the counts.
    pub(crate) fn replace_plan(&mut self, plan: &[Step]) {
        self.transitions = Self::new(plan).transitions;
    }

    /// Returns when the next fault starts or ends, or `None` if the plan is complete.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.transitions.last().map(|transition| transition.at)
    }

    /// Starts or ends the next fault, and returns a description for the log.
    pub(crate) fn step(
        &mut self,
        cluster: &mut Cluster,
        disks: &mut Disks,
        find_leader: &mut Aim<'_>,
    ) -> io::Result<Option<String>> {
        let Some(transition) = self.transitions.pop() else { return Ok(None) };
        if transition.fault.kind().needs_links()
            && let Some(network) = cluster.network()
        {
            return self.step_network(&transition, network);
        }
        if transition.starts {
            self.begin(&transition.fault, cluster, disks, find_leader);
            let target = match transition.fault.kind() {
                Kind::Leader if self.killed_leaders.is_empty() => " (leader unknown)",
                Kind::Leader => &format!(", {}", self.killed_leaders.iter().map(NodeId::to_string).collect::<String>()),
                Kind::Kill | Kind::Pause | Kind::Partition | Kind::OneWay | Kind::Slow | Kind::Power => "",
            };
            Ok(Some(format!("start: {}{target}", transition.fault)))
        } else {
            self.end(&transition.fault, cluster)?;
            Ok(Some(format!("end: {}", transition.fault)))
        }
    }

    /// Ends all faults, discards the rest of the plan, and restarts every stopped node.
    pub(crate) fn heal(&mut self, cluster: &mut Cluster) -> io::Result<()> {
        while let Some(transition) = self.transitions.pop() {
            if transition.starts {
                continue;
            }
            match cluster.network() {
                Some(network) if transition.fault.kind().needs_links() => {
                    drop(self.step_network(&transition, network)?)
                }
                Some(_) | None => self.end(&transition.fault, cluster)?,
            }
        }
        cluster.ids().into_iter().try_for_each(|id| cluster.start(id))
    }

    /// Returns, for each kind of fault, how many were started and how many were effective.
    pub(crate) fn counts(&self) -> &BTreeMap<Kind, (u64, u64)> {
        &self.counts
    }

    /// Starts or ends a network fault of `--namespaces`, and returns a description for the log.
    fn step_network(&mut self, transition: &Transition, network: &mut Network) -> io::Result<Option<String>> {
        let kind = transition.fault.kind();
        if transition.starts {
            let Some(description) = network.begin_fault(&transition.fault)? else { return Ok(None) };
            self.counts.entry(kind).or_default().0 += 1;
            Ok(Some(format!("start: {description}")))
        } else {
            let Some(ended) = network.end_fault()? else { return Ok(None) };
            self.counts.entry(kind).or_default().1 += u64::from(ended.was_effective);
            Ok(Some(format!("end: {}", ended.description)))
        }
    }

    fn begin(&mut self, fault: &Fault, cluster: &mut Cluster, disks: &mut Disks, find_leader: &mut Aim<'_>) {
        let effective = match fault {
            Fault::Kill(nodes) => nodes.iter().filter(|&&id| cluster.kill(id)).count() > 0,
            Fault::Leader(leads) => {
                let hit = find_leader(*leads).filter(|&id| cluster.kill(id));
                self.killed_leaders.extend(hit);
                hit.is_some()
            }
            Fault::Pause(nodes) => nodes.iter().filter(|&&id| cluster.pause(id)).count() > 0,
            Fault::Cut { links, how, .. } => {
                self.strikes_before.insert(fault.kind(), cluster.links().strikes());
                cluster.links().cut(links, *how);
                false
            }
            Fault::Slow { links, by } => {
                self.strikes_before.insert(fault.kind(), cluster.links().strikes());
                cluster.links().slow(links, *by);
                false
            }
            Fault::Power => {
                // Freeze the disks first, so that no node can acknowledge a write made after the power loss. Blocked
                // FUSE requests must then fail before the killed processes can exit.
                disks.hold();
                let killed = cluster.kill_all();
                disks.off();
                cluster.reap();
                disks.lose_power();
                killed > 0
            }
        };
        let (started, effective_total) = self.counts.entry(fault.kind()).or_default();
        *started += 1;
        *effective_total += u64::from(effective);
    }

    fn end(&mut self, fault: &Fault, cluster: &mut Cluster) -> io::Result<()> {
        match fault {
            Fault::Kill(nodes) => nodes.iter().try_for_each(|&id| cluster.start(id)),
            Fault::Leader(_) => {
                std::mem::take(&mut self.killed_leaders).into_iter().try_for_each(|id| cluster.start(id))
            }
            Fault::Pause(nodes) => {
                for &id in nodes {
                    // Fails only if the node exited unexpectedly, which `Cluster::deaths` reports.
                    cluster.resume(id);
                }
                Ok(())
            }
            Fault::Cut { links, .. } | Fault::Slow { links, .. } => {
                cluster.links().restore(links);
                let before = self.strikes_before.remove(&fault.kind()).unwrap_or(u64::MAX);
                if before < cluster.links().strikes() {
                    self.counts.entry(fault.kind()).or_default().1 += 1;
                }
                Ok(())
            }
            Fault::Power => cluster.ids().into_iter().try_for_each(|id| cluster.start(id)),
        }
    }
}
