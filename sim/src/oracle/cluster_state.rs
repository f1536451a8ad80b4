//! Checks that every broker reports the true ISR and broker list once the session timeout has passed.
//!
//! The oracle runs after all faults have ended, when the only brokers that are down are those that a liveness check has
//! killed and those that have halted for good. At each progress check it compares the Metadata response of every ready
//! broker with the state of the hosts. A report may be wrong for a while, because news takes time to spread.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::broker::{Broker, GroupStatus, Status};
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::level::FeatureLevel;
use tidelog_properties::{Details, Fact, Subject};

use super::findings::Findings;
use super::hooks::{Context, Oracle, Run};
use crate::machine::host;
use crate::report::invariants;
use crate::scenario::{SECOND, Scenario};

/// Election timeouts allowed after the session timeout, because the broker that is down may have been a leader.
const ELECTIONS: u64 = 4;

/// A false statement about one broker in a Metadata response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Mistake {
    Listed,
    Omitted,
    Leader(RaftGroupId),
    InSync(RaftGroupId),
    NotOffline(RaftGroupId),
    OutOfSync(RaftGroupId),
}

impl Mistake {
    fn group(self) -> Option<RaftGroupId> {
        match self {
            Self::Listed | Self::Omitted => None,
            Self::Leader(group) | Self::InSync(group) | Self::NotOffline(group) | Self::OutOfSync(group) => Some(group),
        }
    }

    fn describe(self, node: NodeId) -> String {
        let name = invariants::group_name;
        match self {
            Self::Listed => format!("lists broker {node}, which is down"),
            Self::Omitted => format!("omits broker {node}, which is ready"),
            Self::Leader(group) => format!("reports broker {node}, which is down, as the leader of {}", name(group)),
            Self::InSync(group) => format!("has broker {node}, which is down, in the ISR of {}", name(group)),
            Self::NotOffline(group) => {
                format!("omits broker {node}, which is down, from the offline replicas of {}", name(group))
            }
            Self::OutOfSync(group) => {
                format!("omits broker {node}, which is caught up, from the ISR of {}", name(group))
            }
        }
    }
}

/// The real state of the brokers.
struct Truth {
    down: BTreeSet<NodeId>,
    running: BTreeMap<NodeId, Status>,
}

impl Truth {
    fn of(run: &Run<'_>) -> Self {
        let down = run.hosts.iter().filter(|host| host.process.is_none()).map(|host| host.config.node);
        let running = run.hosts.iter().filter_map(|host| host.process.as_ref()).map(|process| process.broker.status());
        Self { down: down.collect(), running: running.map(|status| (status.node, status)).collect() }
    }

    fn replica(&self, node: NodeId, group: RaftGroupId) -> Option<&GroupStatus> {
        self.running.get(&node)?.groups.iter().find(|replica| replica.group == group)
    }

    fn leader(&self, group: RaftGroupId) -> Option<&GroupStatus> {
        self.running.keys().filter_map(|node| self.replica(*node, group)).find(|replica| replica.serving)
    }

    fn is_caught_up(&self, node: NodeId, group: RaftGroupId) -> bool {
        let replicas = self.replica(node, group).zip(self.leader(group));
        replicas.is_some_and(|(replica, leader)| replica.votes && replica.persisted >= leader.commit)
    }

    /// Returns the mistakes in a broker's Metadata response, each with the broker that it is about.
    fn mistakes_of(&self, broker: &Broker) -> Vec<(NodeId, Mistake)> {
        let has_fencing = broker.inspect().image().is_some_and(|image| image.level() >= FeatureLevel::BROKER_STATE);
        let Some(metadata) = broker.inspect().metadata().filter(|_| has_fencing) else { return Vec::new() };
        let is_listed = |node: NodeId| metadata.brokers.iter().any(|listed| listed.node_id == node.0.cast_signed());
        let mut mistakes = Vec::new();
        // Only a controller with a leader can fence and unfence.
        if self.leader(RaftGroupId::CONTROLLER).is_some() {
            mistakes.extend(self.down.iter().filter(|node| is_listed(**node)).map(|node| (*node, Mistake::Listed)));
            let omitted = self.running.values().filter(|status| status.ready && !is_listed(status.node));
            mistakes.extend(omitted.map(|status| (status.node, Mistake::Omitted)));
        }
        for (topic, partition) in metadata.topics.iter().flat_map(|it| it.partitions.iter().map(move |one| (it, one))) {
            let Some(group) = broker.inspect().partition_group(topic.topic_id, partition.partition_index) else {
                continue;
            };
            for id in &partition.replica_nodes {
                let (node, in_sync) = (NodeId(id.cast_unsigned()), partition.isr_nodes.contains(id));
                let mistake = match self.down.contains(&node) {
                    true if partition.leader_id == *id => Mistake::Leader(group),
                    true if in_sync => Mistake::InSync(group),
                    true if !partition.offline_replicas.contains(id) => Mistake::NotOffline(group),
                    false if !in_sync && self.is_caught_up(node, group) => Mistake::OutOfSync(group),
                    true | false => continue,
                };
                mistakes.push((node, mistake));
            }
        }
        mistakes
    }
}

pub(super) struct ClusterStateOracle {
    /// How long a mistake may last, in microseconds.
    limit: u64,
    /// Since when each broker has made each of its current mistakes.
    mistakes: BTreeMap<(NodeId, NodeId, Mistake), u64>,
}

impl Oracle for ClusterStateOracle {
    fn rules() -> &'static str {
        "wrong-cluster-state"
    }

    fn new(scenario: &Scenario) -> Self {
        let elections = ELECTIONS * host::longest_election(scenario);
        Self { limit: host::options(scenario).broker_session_timeout.0 + elections + SECOND, mistakes: BTreeMap::new() }
    }

    /// A late envelope makes a dead broker look alive, and may carry an old ISR.
    fn on_late_envelope(&mut self, _: &mut Context<'_>) {
        self.mistakes.clear();
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let (truth, before) = (Truth::of(run), std::mem::take(&mut self.mistakes));
        for host in run.hosts.iter().filter(|host| host.member) {
            let Some(process) = &host.process else { continue };
            let reporter = host.config.node;
            for (node, mistake) in truth.mistakes_of(&process.broker) {
                let since = before.get(&(reporter, node, mistake)).copied().unwrap_or(run.now).max(process.booted_at);
                if run.now - since > self.limit {
                    let problem =
                        format!("the Metadata response of broker {reporter} still {}", mistake.describe(node));
                    let details = Details::new(
                        format!("the true state of broker {node} within {} ms", self.limit / 1_000),
                        problem,
                    )
                    .about([reporter, node].map(Subject::Broker))
                    .about(mistake.group().map(Subject::RaftGroup))
                    .fact(Fact::broker(since, reporter, mistake.describe(node)));
                    return findings.late("wrong-cluster-state", run.now, self.limit, details);
                }
                self.mistakes.insert((reporter, node, mistake), since);
            }
        }
    }
}
