//! Metadata, DescribeCluster, DescribeQuorum and ApiVersions: which brokers there are, what they lead, and what they serve.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::id::{NodeId, RaftGroupId, TopicId};
use tidelog_core::kafka::messages::{
    ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumPartitionState,
    DescribeQuorumReplica, DescribeQuorumRequest, DescribeQuorumResponse, MetadataRequest, MetadataRequestTopic,
    MetadataResponse, MetadataResponsePartition,
};
use tidelog_core::kafka::{ErrorCode, SUPPORTED};

use super::{Fields, Groups, Line, Topic, is};

/// The value of the authorized operations when the client did not ask for them.
const NOT_ASKED: i32 = i32::MIN;

/// What was said of the cluster.
#[derive(Debug, Default)]
pub(super) struct Said {
    id: Option<String>,
    /// Where each broker listens, as it was said first: no broker of a run moves.
    addresses: BTreeMap<i32, (String, i32)>,
    /// How many brokers there were last on a connection: none is ever struck off.
    brokers: BTreeMap<Line, usize>,
    /// The epoch of the controller's leader, and what it had committed.
    quorum: BTreeMap<Line, (i32, i64)>,
}

impl Said {
    /// Connections are gone.
    pub(super) fn forget(&mut self, gone: impl Fn(&Line) -> bool) {
        self.brokers.retain(|line, _| !gone(line));
        self.quorum.retain(|line, _| !gone(line));
    }

    /// Judges a list of brokers: number, host and port.
    fn brokers(&mut self, line: Line, told: &[(i32, &str, i32)]) -> Result<BTreeSet<i32>, String> {
        let brokers: BTreeSet<i32> = told.iter().map(|broker| broker.0).collect();
        is("the number of different brokers", brokers.len(), told.len())?;
        for (node, host, port) in told {
            if host.is_empty() || !(1..=65_535).contains(port) {
                return Err(format!("broker {node} has no address"));
            }
            self.is_at(*node, host, *port)?;
            self.addresses.entry(*node).or_insert_with(|| ((*host).to_owned(), *port));
        }
        let before = self.brokers.insert(line, told.len()).unwrap_or(0);
        match told.len() < before {
            true => Err(format!("{} brokers are told, and there were {before}", told.len())),
            false => Ok(brokers),
        }
    }

    /// Whether a broker is where it was said to be first, if that was said.
    pub(super) fn is_at(&self, node: i32, host: &str, port: i32) -> Result<(), String> {
        match self.addresses.get(&node).filter(|(known, at)| (known.as_str(), *at) != (host, port)) {
            Some((known, at)) => Err(format!("broker {node} is said to be at {host}:{port}, and was at {known}:{at}")),
            None => Ok(()),
        }
    }

    /// Judges the id of a cluster of these brokers. One without any may come to nothing, if its founder loses its disk before another
    /// broker has heard of it.
    fn cluster(&mut self, told: &str, brokers: &BTreeSet<i32>) -> Result<(), String> {
        if self.id.is_none() && brokers.is_empty() {
            return Ok(());
        }
        is("its cluster", told, self.id.get_or_insert_with(|| told.to_owned()).as_str())
    }
}

impl Fields {
    /// The broker that was elected last to lead a group, and its epoch, if every broker has heard of it.
    fn newest(&self, group: RaftGroupId, known: u64) -> Option<(i32, i32)> {
        self.elected.get(&group).filter(|(.., at)| *at < known).map(|(node, epoch, _)| (*node, *epoch))
    }

    /// Whether this broker was elected in this epoch, whatever came after.
    pub(super) fn won(&self, group: RaftGroupId, node: i32, epoch: i32) -> Result<(), String> {
        match self.winners.get(&(group, epoch)) {
            Some(winner) if *winner == node => Ok(()),
            winner => Err(format!("{node} is said to lead in epoch {epoch}, and {winner:?} was elected in that")),
        }
    }

    fn controller(&self, told: i32, brokers: &BTreeSet<i32>, known: u64) -> Result<(), String> {
        if !(brokers.contains(&told) || (told == -1 && brokers.is_empty())) {
            return Err(format!("controller {told} is none of its brokers"));
        }
        let elected = self.newest(RaftGroupId::CONTROLLER, known);
        elected.map_or(Ok(()), |(node, _)| is("the controller", told, node))
    }

    pub(super) fn metadata(
        &mut self,
        line: Line,
        asked: &MetadataRequest,
        told: &MetadataResponse,
        known: u64,
        groups: Groups<'_>,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        let brokers: Vec<_> = told.brokers.iter().map(|it| (it.node_id, it.host.as_str(), it.port)).collect();
        let brokers = self.cluster.brokers(line, &brokers)?;
        self.controller(told.controller_id, &brokers, known)?;
        self.cluster.cluster(told.cluster_id.as_deref().unwrap_or(""), &brokers)?;
        if !asked.include_cluster_authorized_operations {
            is("what may be done to the cluster", told.cluster_authorized_operations, NOT_ASKED)?;
        }
        for topic in &told.topics {
            let name = topic.name.as_deref().unwrap_or("");
            let wanted = |want: &MetadataRequestTopic| {
                want.name.as_deref() == Some(name)
                    || (topic.topic_id != TopicId::ZERO && want.topic_id == topic.topic_id)
            };
            if asked.topics.as_ref().is_some_and(|all| !all.iter().any(wanted)) {
                return Err(format!("nobody asked for {name}"));
            }
            if !asked.include_topic_authorized_operations {
                is(format_args!("what may be done to {name}"), topic.topic_authorized_operations, NOT_ASKED)?;
            }
            if topic.error_code != 0 {
                is(format_args!("the number of partitions of {name}, which is not known,"), topic.partitions.len(), 0)?;
                continue;
            }
            if topic.is_internal && !name.starts_with("__") {
                return Err(format!("{name} is called internal"));
            }
            let replicas = topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len());
            self.topics.stands(topic.topic_id, name, topic.partitions.len(), replicas)?;
            for (next, partition) in (0..).zip(&topic.partitions) {
                is("the next partition", partition.partition_index, next)?;
                let group = groups(Topic::of(name, topic.topic_id), partition.partition_index);
                let wrong = self.partition(line, partition, known, group);
                wrong.map_err(|what| format!("{name}-{next} {what}"))?;
            }
        }
        Ok(())
    }

    fn partition(
        &mut self,
        line: Line,
        told: &MetadataResponsePartition,
        known: u64,
        group: Option<RaftGroupId>,
    ) -> Result<(), String> {
        let replicas: BTreeSet<i32> = told.replica_nodes.iter().copied().collect();
        let within = |some: &[i32]| some.iter().all(|node| replicas.contains(node));
        if replicas.is_empty() || replicas.len() != told.replica_nodes.len() {
            return Err(format!("is held by {:?}", told.replica_nodes));
        }
        if !within(&told.isr_nodes) || !within(&told.offline_replicas) {
            return Err(format!("is held by {replicas:?}, and others are called in sync or down"));
        }
        let (leader, epoch, error) = (told.leader_id, told.leader_epoch, told.error_code);
        if (leader == -1) != (error == ErrorCode::LeaderNotAvailable.code()) || (leader >= 0 && error != 0) {
            return Err(format!("is led by {leader}, beside error {error}"));
        }
        if leader == -1 {
            // A broker that has just started hears of leaders soon.
            let hears = self.started.get(&line.0).is_some_and(|at| *at < known);
            return match group.filter(|_| hears).and_then(|group| self.newest(group, known)) {
                Some((node, epoch)) if group.and_then(|group| self.campaigns.get(&group)) <= Some(&epoch) => {
                    Err(format!("is said to have no leader, and {node} was elected in epoch {epoch} long ago"))
                }
                Some(_) | None => Ok(()),
            };
        }
        if !replicas.contains(&leader) || epoch < 1 {
            return Err(format!("is held by {replicas:?}, and led by {leader} in epoch {epoch}"));
        }
        let Some(group) = group else { return Ok(()) };
        self.won(group, leader, epoch)?;
        let before = self.epochs.insert((line, group), epoch).unwrap_or(0);
        if epoch < before {
            return Err(format!("went back from epoch {before} to {epoch}"));
        }
        match self.newest(group, known).filter(|elected| *elected != (leader, epoch)) {
            Some((node, newest)) => Err(format!(
                "is said to be led by {leader} in epoch {epoch}, and {node} was elected in {newest} long ago"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn describe_cluster(
        &mut self,
        line: Line,
        asked: &DescribeClusterRequest,
        told: &DescribeClusterResponse,
        known: u64,
    ) -> Result<(), String> {
        is("its throttle time", told.throttle_time_ms, 0)?;
        is("the type of its endpoints", told.endpoint_type, asked.endpoint_type)?;
        is("whether it tells what went wrong", told.error_message.is_some(), told.error_code != 0)?;
        if told.error_code != 0 {
            return Ok(());
        }
        let brokers: Vec<_> = told.brokers.iter().map(|it| (it.broker_id, it.host.as_str(), it.port)).collect();
        let brokers = self.cluster.brokers(line, &brokers)?;
        self.controller(told.controller_id, &brokers, known)?;
        self.cluster.cluster(&told.cluster_id, &brokers)?;
        let operations = told.cluster_authorized_operations != NOT_ASKED;
        is("whether it tells what may be done", operations, asked.include_cluster_authorized_operations)
    }

    pub(super) fn quorum(
        &mut self,
        line: Line,
        asked: &DescribeQuorumRequest,
        told: &DescribeQuorumResponse,
        known: u64,
    ) -> Result<(), String> {
        is("whether it tells what went wrong", told.error_message.is_some(), told.error_code != 0)?;
        if told.error_code != 0 {
            return Ok(());
        }
        let ports = |port: i16| i32::from(u16::from_be_bytes(port.to_be_bytes()));
        let listeners = told.nodes.iter().flat_map(|node| node.listeners.iter().map(|it| (node.node_id, it)));
        let nodes: Vec<_> = listeners.map(|(node, it)| (node, it.host.as_str(), ports(it.port))).collect();
        self.cluster.brokers(line, &nodes)?;
        let wanted = asked.topics.iter().flat_map(|it| it.partitions.iter().map(|one| (&it.topic_name, one)));
        let given = told.topics.iter().flat_map(|it| it.partitions.iter().map(|one| (&it.topic_name, one)));
        let (wanted, given): (Vec<_>, Vec<_>) = (wanted.collect(), given.collect());
        is("the number of its partitions", given.len(), wanted.len())?;
        for ((name, want), (told_name, data)) in wanted.into_iter().zip(given) {
            if (name, want.partition_index) != (told_name, data.partition_index) {
                return Err(format!("{told_name}-{} is told, and nobody asked for it", data.partition_index));
            }
            self.members(line, data, known)?;
        }
        Ok(())
    }

    fn members(&mut self, line: Line, told: &DescribeQuorumPartitionState, known: u64) -> Result<(), String> {
        let members = || told.current_voters.iter().chain(&told.observers);
        let places: BTreeSet<_> = members().map(|it| (it.replica_id, it.replica_directory_id)).collect();
        is("the number of different members", places.len(), members().count())?;
        if members().any(|it| it.replica_id < 1 || it.replica_directory_id == TopicId::ZERO || it.log_end_offset < -1) {
            return Err("a member is nobody, nowhere, or has less than nothing".to_owned());
        }
        let ahead =
            members().find(|it| self.held.get(&it.replica_id).is_some_and(|most| it.log_end_offset > most.0 as i64));
        if let Some(DescribeQuorumReplica { replica_id, log_end_offset, .. }) = ahead {
            return Err(format!("broker {replica_id} is said to have entry {log_end_offset}, and never had it"));
        }
        if told.current_voters.is_empty() {
            return Err("nobody votes".to_owned());
        }
        let (leader, epoch, committed) = (told.leader_id, told.leader_epoch, told.high_watermark);
        let before = self.cluster.quorum.get(&line).copied().unwrap_or((0, 0));
        if committed < before.1 || (leader >= 0 && epoch < before.0.max(1)) {
            let (epoch_before, committed_before) = before;
            return Err(format!(
                "epoch {epoch} and {committed} are told, after epoch {epoch_before} and {committed_before}"
            ));
        }
        if leader >= 0 {
            self.won(RaftGroupId::CONTROLLER, leader, epoch)?;
        }
        self.cluster.quorum.insert(line, (epoch.max(before.0), committed));
        let Some((node, newest)) = self.newest(RaftGroupId::CONTROLLER, known).filter(|_| leader >= 0) else {
            return Ok(());
        };
        if (leader, epoch) != (node, newest) {
            return Err(format!("{leader} is said to lead in epoch {epoch}, and {node} was elected in {newest}"));
        }
        // Only the leader knows how far the others are.
        let has_all = |it: &&DescribeQuorumReplica| it.log_end_offset >= committed;
        let holders = told.current_voters.iter().filter(has_all).count();
        match NodeId(leader.unsigned_abs()) == line.0 && holders * 2 <= told.current_voters.len() {
            true => Err(format!("{committed} is said to be committed, and {holders} voters are said to have it")),
            false => Ok(()),
        }
    }
}

/// What a broker says that it serves; `known` is whether it knew the version of the question.
pub(super) fn versions(told: &ApiVersionsResponse, known: bool) -> Result<(), String> {
    is("its throttle time", told.throttle_time_ms, 0)?;
    let error = if known { ErrorCode::None } else { ErrorCode::UnsupportedVersion };
    is("its error", told.error_code, error.code())?;
    let served = told.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version));
    match served.eq(SUPPORTED.iter().map(|(api, low, high)| (api.code(), *low, *high))) {
        true => levels(told),
        false => Err("other versions are told than are served".to_owned()),
    }
}

/// What a broker says of the feature level.
fn levels(told: &ApiVersionsResponse) -> Result<(), String> {
    let in_force = told.finalized_features.iter().map(|feature| feature.max_version_level).max();
    let known = told.supported_features.iter().map(|feature| feature.max_version).max();
    match in_force <= known {
        true => Ok(()),
        false => Err("a feature level is in force that the broker does not know".to_owned()),
    }
}
