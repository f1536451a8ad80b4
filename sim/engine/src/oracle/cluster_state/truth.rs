//! Compares the reports of one broker with the state of the hosts.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::{GroupStatus, Status};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId};
use tidelog_protocol::kafka::messages::{MetadataResponse, MetadataResponsePartition};
use tidelog_protocol::level::FeatureLevel;

use super::metrics;
use crate::machine::host::Host;
use crate::oracle::Run;
use crate::report::invariants;
use crate::scenario::LastingFaultKind;

/// A false statement about one broker. A broker is down if the reporting broker receives nothing from it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Mistake {
    Listed,
    Omitted,
    Leader(RaftGroupId),
    InSync(RaftGroupId),
    NotOffline(RaftGroupId),
    OutOfSync(RaftGroupId),
    Offline(RaftGroupId),
    NotLeader(RaftGroupId),
    /// The replica is in the ISR, although its log has ended at this index while the leader's has grown.
    Lagging(RaftGroupId, Index),
    /// The reporting broker serves a partition although most of its replicas are down.
    Serving(RaftGroupId),
    Ready(RaftGroupId),
    Unready,
    /// The broker is at one end of a broken link, which is not reported.
    LinkUnnamed,
    /// A link to the broker is reported as broken, although it works.
    LinkInvented,
    Metric(&'static str),
}

impl Mistake {
    pub(super) fn group(self) -> Option<RaftGroupId> {
        match self {
            Self::Listed | Self::Omitted | Self::Unready | Self::LinkUnnamed | Self::LinkInvented | Self::Metric(_) => {
                None
            }
            Self::Leader(group)
            | Self::InSync(group)
            | Self::NotOffline(group)
            | Self::OutOfSync(group)
            | Self::Offline(group)
            | Self::NotLeader(group)
            | Self::Lagging(group, _)
            | Self::Serving(group)
            | Self::Ready(group) => Some(group),
        }
    }

    pub(super) fn presents_as_alive(self) -> bool {
        matches!(self, Self::Listed | Self::Leader(_) | Self::InSync(_) | Self::NotOffline(_))
    }

    /// Completes the sentence "Broker 1 ...".
    fn describe(self, node: NodeId) -> String {
        let name = self.group().map(invariants::group_name).unwrap_or_default();
        match self {
            Self::Listed => format!("lists broker {node}, which is down"),
            Self::Omitted => format!("omits broker {node}, which is ready"),
            Self::Leader(_) => format!("reports broker {node}, which is down, as the leader of {name}"),
            Self::InSync(_) => format!("has broker {node}, which is down, in the ISR of {name}"),
            Self::NotOffline(_) => format!("omits broker {node}, which is down, from the offline replicas of {name}"),
            Self::OutOfSync(_) => format!("omits broker {node}, which is caught up, from the ISR of {name}"),
            Self::Offline(_) => format!("has broker {node}, which is ready, in the offline replicas of {name}"),
            Self::NotLeader(_) => format!("does not report broker {node} as the leader of {name}, which it serves"),
            Self::Lagging(..) => format!("has broker {node}, which stores no new entries, in the ISR of {name}"),
            Self::Serving(_) => format!("serves {name} without a majority of its replicas"),
            Self::Ready(_) => format!("reports that it is ready, although {name} has no leader"),
            Self::Unready => "reports that it is not ready, although all its partitions have leaders".to_owned(),
            Self::LinkUnnamed => format!("does not name the broken link of broker {node}"),
            Self::LinkInvented => format!("reports a link to broker {node} as broken, although it works"),
            Self::Metric(name) => format!("reports a wrong value for {name}"),
        }
    }
}

/// The real state of the brokers, as far as a broker can know it.
pub(super) struct Truth<'a> {
    hosts: &'a [Host],
    now: u64,
    down: BTreeSet<NodeId>,
    running: BTreeMap<NodeId, Status>,
}

impl<'a> Truth<'a> {
    /// Returns the truth for the broker that is `isolated`, or else for all others.
    pub(super) fn of(run: &Run<'a>, isolated: Option<NodeId>) -> Self {
        let mut truth = Self { hosts: run.hosts, now: run.now, down: BTreeSet::new(), running: BTreeMap::new() };
        for host in run.hosts {
            let node = host.config.node;
            let is_reachable = match isolated {
                Some(isolated) => node == isolated,
                None => host.impairment.is_none_or(|it| !it.kind.is_silent()),
            };
            match &host.process {
                Some(process) if is_reachable => drop(truth.running.insert(node, process.broker.status())),
                _ => drop(truth.down.insert(node)),
            }
        }
        truth
    }

    fn replica(&self, node: NodeId, group: RaftGroupId) -> Option<&GroupStatus> {
        self.running.get(&node)?.groups.iter().find(|replica| replica.group == group)
    }

    fn leader(&self, group: RaftGroupId) -> Option<(NodeId, &GroupStatus)> {
        let replicas = self.running.keys().filter_map(|node| Some((*node, self.replica(*node, group)?)));
        replicas.filter(|(_, replica)| replica.serving).max_by_key(|(_, replica)| replica.term)
    }

    fn impairment(&self, node: NodeId) -> Option<LastingFaultKind> {
        self.hosts[node.0 as usize - 1].impairment.map(|it| it.kind)
    }

    /// Returns a broker's mistakes, each with the broker that it is about and its description.
    pub(super) fn mistakes_of(&self, host: &Host) -> Vec<(NodeId, Mistake, String)> {
        let Some(broker) = host.process.as_ref().map(|process| process.broker.inspect()) else { return Vec::new() };
        let has_fencing = broker.image().is_some_and(|image| image.level() >= FeatureLevel::BROKER_STATE);
        if !has_fencing {
            return Vec::new();
        }
        let Some(metadata) = broker.metadata() else { return Vec::new() };
        let reporter = host.config.node;
        let mut mistakes = self.broker_mistakes(&metadata);
        mistakes.extend(self.readiness_mistake(reporter).map(|mistake| (reporter, mistake)));
        mistakes.extend(self.link_mistakes(&broker.broken_links()));
        for (topic, partition) in metadata.topics.iter().flat_map(|it| it.partitions.iter().map(move |one| (it, one))) {
            let Some(group) = broker.partition_group(topic.topic_id, partition.partition_index) else { continue };
            let nodes = || partition.replica_nodes.iter().map(|id| NodeId(id.cast_unsigned()));
            mistakes.extend(nodes().filter_map(|node| Some((node, self.replica_mistake(node, group, partition)?))));
            let has_majority = 2 * nodes().filter(|node| !self.down.contains(node)).count() > nodes().count();
            if !has_majority && self.replica(reporter, group).is_some_and(|replica| replica.serving) {
                mistakes.push((reporter, Mistake::Serving(group)));
            }
        }
        // A node on a new disk stays fenced until the operator has admitted it.
        let are_admitted = self.hosts.iter().all(|host| host.member || host.process.is_none());
        let fenced = (are_admitted && self.has_impartial_controller()).then_some(&self.down);
        let wrong = metrics::wrong_metrics(host, &self.running[&reporter], &metadata, fenced, self.now);
        let wrong = wrong.into_iter().map(|(name, text)| (reporter, Mistake::Metric(name), text));
        mistakes.into_iter().map(|(node, mistake)| (node, mistake, mistake.describe(node))).chain(wrong).collect()
    }

    fn broker_mistakes(&self, metadata: &MetadataResponse) -> Vec<(NodeId, Mistake)> {
        // Only a controller with a leader can fence and unfence.
        if self.leader(RaftGroupId::CONTROLLER).is_none() {
            return Vec::new();
        }
        let is_listed = |node: NodeId| metadata.brokers.iter().any(|listed| listed.node_id == node.0.cast_signed());
        let listed = self.down.iter().filter(|node| is_listed(**node)).map(|node| (*node, Mistake::Listed));
        let is_broker = |node: NodeId| self.hosts[node.0 as usize - 1].config.settings.membership.role.is_broker();
        let omitted = self.running.values().filter(|it| it.ready && is_broker(it.node) && !is_listed(it.node));
        listed.chain(omitted.map(|status| (status.node, Mistake::Omitted))).collect()
    }

    /// Whether the controller has a leader, and could have one that reaches both ends of any broken link.
    fn has_impartial_controller(&self) -> bool {
        let voters =
            self.running.keys().filter(|node| self.replica(**node, RaftGroupId::CONTROLLER).is_some_and(|it| it.votes));
        let is_at_broken_link = |node: &NodeId| self.impairment(*node) == Some(LastingFaultKind::BrokenLink);
        self.leader(RaftGroupId::CONTROLLER).is_some() && !voters.collect::<Vec<_>>().into_iter().all(is_at_broken_link)
    }

    fn link_mistakes(&self, reported: &[(NodeId, NodeId)]) -> Vec<(NodeId, Mistake)> {
        let has = |node: NodeId, kind| self.impairment(node) == Some(kind);
        let is_broken = |(from, to): (NodeId, NodeId)| {
            has(to, LastingFaultKind::Deaf)
                || [from, to].into_iter().all(|node| has(node, LastingFaultKind::BrokenLink))
        };
        let invented = reported.iter().filter(|link| !is_broken(**link)).map(|(_, to)| (*to, Mistake::LinkInvented));
        let nodes = self.hosts.iter().map(|host| host.config.node);
        let affected =
            nodes.filter(|node| has(*node, LastingFaultKind::Deaf) || has(*node, LastingFaultKind::BrokenLink));
        let unnamed = affected.filter(|node| reported.iter().all(|(from, to)| ![from, to].contains(&node)));
        invented.chain(unnamed.map(|node| (node, Mistake::LinkUnnamed))).collect()
    }

    fn readiness_mistake(&self, reporter: NodeId) -> Option<Mistake> {
        // Without a fault that stays, the liveness checks wait for every broker to be ready.
        self.hosts.iter().find(|host| host.impairment.is_some_and(|it| it.kind.is_silent()))?;
        let status = &self.running[&reporter];
        let leaderless = status.groups.iter().find(|replica| replica.votes && self.leader(replica.group).is_none());
        match leaderless {
            Some(replica) => status.ready.then_some(Mistake::Ready(replica.group)),
            None => (!status.ready && status.groups.iter().all(|it| it.votes)).then_some(Mistake::Unready),
        }
    }

    fn replica_mistake(
        &self,
        node: NodeId,
        group: RaftGroupId,
        partition: &MetadataResponsePartition,
    ) -> Option<Mistake> {
        let id = node.0.cast_signed();
        let is_in_sync = partition.isr_nodes.contains(&id);
        let is_offline = partition.offline_replicas.contains(&id);
        if self.down.contains(&node) {
            return match partition.leader_id == id {
                true => Some(Mistake::Leader(group)),
                false if is_in_sync => Some(Mistake::InSync(group)),
                false => (!is_offline).then_some(Mistake::NotOffline(group)),
            };
        }
        // A replica that was lost with its disk stays offline until it is rebuilt, although its broker is ready.
        let is_lost = self.hosts[node.0 as usize - 1].wiped > 0 && self.replica(node, group).is_none_or(|it| !it.votes);
        if is_offline && self.running[&node].ready && !is_lost {
            return Some(Mistake::Offline(group));
        }
        let (replica, (leader_node, leader)) = self.replica(node, group).zip(self.leader(group))?;
        let is_caught_up = replica.votes && replica.persisted >= leader.commit;
        if leader_node == node && partition.leader_id != id {
            Some(Mistake::NotLeader(group))
        } else if self.impairment(node).is_some() {
            let is_lagging = leader_node != node && is_in_sync && !is_caught_up;
            is_lagging.then_some(Mistake::Lagging(group, replica.persisted))
        } else {
            (!is_in_sync && is_caught_up).then_some(Mistake::OutOfSync(group))
        }
    }
}
