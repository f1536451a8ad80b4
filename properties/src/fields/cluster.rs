//! Checks Metadata, DescribeCluster, DescribeQuorum and ApiVersions responses.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::{NodeId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse,
    DescribeQuorumPartitionState, DescribeQuorumReplica, DescribeQuorumRequest, DescribeQuorumResponse,
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponsePartition,
};
use tidelog_protocol::kafka::{ErrorCode, SUPPORTED};

use super::{Connection, Fields, Groups, Topic, WrongField, expect_eq, wrong};

/// The value of an authorized operations field that the client did not request.
const NOT_REQUESTED: i32 = i32::MIN;

/// Cluster metadata from earlier responses.
#[derive(Debug, Default)]
pub(super) struct ClusterInfo {
    pub(super) id: Option<String>,
    pub(super) is_restored: bool,
    /// The listener of the response that is being checked.
    pub(super) listener: u8,
    /// The first reported address of each broker and listener. Addresses do not change during a run.
    addresses: BTreeMap<(i32, u8), (String, i32)>,
    /// The connections on which the broker has listed itself.
    listed_itself: BTreeSet<Connection>,
    /// The connections on which a queued response may still list a registration of the broker that has been removed.
    outdated: BTreeSet<Connection>,
    /// The last reported leader epoch and high watermark of the controller quorum on each connection.
    quorum: BTreeMap<Connection, (i32, i64)>,
}

impl ClusterInfo {
    /// Drops the state of closed connections.
    pub(super) fn forget(&mut self, gone: &dyn Fn(&Connection) -> bool) {
        for connections in [&mut self.listed_itself, &mut self.outdated] {
            connections.retain(|connection| !gone(connection));
        }
        self.quorum.retain(|connection, _| !gone(connection));
    }

    /// Forgets that `node` has listed itself. `waiting` has the connections with pending requests.
    pub(super) fn unregistered(&mut self, node: NodeId, waiting: impl Iterator<Item = Connection>) {
        self.listed_itself.retain(|(of, _)| *of != node);
        self.outdated.extend(waiting.filter(|(of, _)| *of == node));
    }

    /// Checks a list of (id, host, port) and returns the ids.
    fn brokers(&mut self, connection: Connection, listed: &[(i32, &str, i32)]) -> Result<BTreeSet<i32>, WrongField> {
        let brokers: BTreeSet<i32> = listed.iter().map(|broker| broker.0).collect();
        expect_eq("number of distinct broker ids", brokers.len(), listed.len())?;
        for (node, host, port) in listed {
            if host.is_empty() || !(1..=65_535).contains(port) {
                return Err(wrong("a host and a port", format!("broker {node} has no valid address")));
            }
            self.check_address(*node, host, *port)?;
            self.addresses.entry((*node, self.listener)).or_insert_with(|| ((*host).to_owned(), *port));
        }
        // A broker may omit fenced brokers, but never itself once it has registered.
        let own = connection.0.0.cast_signed();
        match !brokers.contains(&own) && self.listed_itself.contains(&connection) {
            true => Err(wrong(format!("broker {own} in its own list"), format!("broker {own} no longer lists itself"))),
            false => {
                if brokers.contains(&own) && !self.outdated.contains(&connection) {
                    self.listed_itself.insert(connection);
                }
                Ok(brokers)
            }
        }
    }

    /// Checks that a broker's address equals its first reported address, if there is one.
    pub(super) fn check_address(&self, node: i32, host: &str, port: i32) -> Result<(), WrongField> {
        match self
            .addresses
            .get(&(node, self.listener))
            .filter(|(known_host, known_port)| (known_host.as_str(), *known_port) != (host, port))
        {
            Some((known_host, known_port)) => Err(wrong(
                format!("{known_host}:{known_port}"),
                format!(
                    "broker {node} is listed at {host}:{port}, but was listed at {known_host}:{known_port} \
                     before"
                ),
            )),
            None => Ok(()),
        }
    }

    /// Checks that a broker lists its versions exactly if it is the one that the client expects.
    pub(super) fn versions_if_expected(
        &self,
        node: NodeId,
        request: &ApiVersionsRequest,
        response: &ApiVersionsResponse,
    ) -> Result<(), WrongField> {
        let error = match (&request.cluster_id, request.node_id) {
            (None, -1) => ErrorCode::None,
            (None, _) | (Some(_), -1) => ErrorCode::InvalidRequest,
            (Some(_), expected) if expected != node.0.cast_signed() => ErrorCode::RebootstrapRequired,
            (Some(_), _) if self.id.is_none() => return Ok(()),
            (expected, _) if *expected == self.id => ErrorCode::None,
            _ => ErrorCode::RebootstrapRequired,
        };
        if error == ErrorCode::None {
            return versions(response, true);
        }
        expect_eq("error_code", response.error_code, error.code())
    }

    /// Checks that the cluster id never changes. A cluster without registered brokers is exempt: it is abandoned if its
    /// initial voter loses its disk before another broker learns of it.
    fn cluster(&mut self, cluster_id: &str, brokers: &BTreeSet<i32>) -> Result<(), WrongField> {
        if self.id.is_none() && brokers.is_empty() {
            return Ok(());
        }
        expect_eq("cluster_id", cluster_id, self.id.get_or_insert_with(|| cluster_id.to_owned()).as_str())
    }
}

impl Fields {
    /// Returns the latest leader and its epoch, if the election is old enough for every broker to know of it.
    fn newest(&self, group: RaftGroupId, settled_before: u64) -> Option<(i32, i32)> {
        self.elected.get(&group).filter(|(.., at)| *at < settled_before).map(|(node, epoch, _)| (*node, *epoch))
    }

    /// Checks that `node` was elected in `epoch`, which need not be the latest epoch.
    pub(super) fn check_leader(&self, group: RaftGroupId, node: i32, epoch: i32) -> Result<(), WrongField> {
        match self.winners.get(&(group, epoch)) {
            Some(winner) if *winner == node => Ok(()),
            Some(winner) => Err(wrong(
                format!("leader {winner}"),
                format!("node {node} is reported as leader in epoch {epoch}, which node {winner} won"),
            )),
            None => Err(wrong(
                format!("no leader in epoch {epoch}"),
                format!("node {node} is reported as leader in epoch {epoch}, which had no leader"),
            )),
        }
    }

    fn controller(&self, controller_id: i32, brokers: &BTreeSet<i32>, settled_before: u64) -> Result<(), WrongField> {
        if !(brokers.contains(&controller_id) || (controller_id == -1 && brokers.is_empty())) {
            return Err(wrong(
                "a listed broker as controller",
                format!("controller {controller_id} is not in the list of brokers"),
            ));
        }
        if let Some(node) = self.separate_controllers.iter().find(|node| brokers.contains(node)) {
            return Err(wrong("only brokers", format!("the separate controller {node} is listed as a broker")));
        }
        let elected = self.newest(RaftGroupId::CONTROLLER, settled_before);
        let elected = elected.filter(|(node, _)| !self.separate_controllers.contains(node));
        elected.map_or(Ok(()), |(node, _)| expect_eq("the controller", controller_id, node))
    }

    pub(super) fn metadata(
        &mut self,
        connection: Connection,
        request: &MetadataRequest,
        response: &MetadataResponse,
        settled_before: u64,
        groups: Groups<'_>,
    ) -> Result<(), WrongField> {
        expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
        let brokers: Vec<_> = response.brokers.iter().map(|it| (it.node_id, it.host.as_str(), it.port)).collect();
        let brokers = self.cluster.brokers(connection, &brokers)?;
        self.controller(response.controller_id, &brokers, settled_before)?;
        self.cluster.cluster(response.cluster_id.as_deref().unwrap_or(""), &brokers)?;
        if !request.include_cluster_authorized_operations {
            expect_eq("cluster_authorized_operations", response.cluster_authorized_operations, NOT_REQUESTED)?;
        }
        for topic in &response.topics {
            let name = topic.name.as_deref().unwrap_or("");
            let wanted = |want: &MetadataRequestTopic| {
                want.name.as_deref() == Some(name)
                    || (topic.topic_id != TopicId::ZERO && want.topic_id == topic.topic_id)
            };
            if request.topics.as_ref().is_some_and(|all| !all.iter().any(wanted)) {
                return Err(wrong("only requested topics", format!("topic {name} was not requested")));
            }
            if !request.include_topic_authorized_operations {
                expect_eq(
                    format_args!("topic_authorized_operations of {name}"),
                    topic.topic_authorized_operations,
                    NOT_REQUESTED,
                )?;
            }
            if topic.error_code != 0 {
                expect_eq(
                    format_args!("number of partitions of topic {name}, which has an error"),
                    topic.partitions.len(),
                    0,
                )?;
                continue;
            }
            if topic.is_internal && !name.starts_with("__") {
                return Err(wrong(
                    "is_internal only for internal topics",
                    format!("topic {name} is wrongly marked as internal"),
                ));
            }
            let replicas = topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len());
            self.topics.check_topic(topic.topic_id, name, topic.partitions.len(), replicas)?;
            for (next, partition) in (0..).zip(&topic.partitions) {
                expect_eq("partition_index", partition.partition_index, next)?;
                let group = groups(Topic::of(name, topic.topic_id), partition.partition_index);
                let checked = self.partition(connection, partition, settled_before, group);
                checked.map_err(|problem| problem.in_partition(name, next))?;
            }
        }
        Ok(())
    }

    pub(super) fn partition(
        &mut self,
        connection: Connection,
        partition: &MetadataResponsePartition,
        settled_before: u64,
        group: Option<RaftGroupId>,
    ) -> Result<(), WrongField> {
        let replicas = check_replicas(partition)?;
        let (leader, epoch, error) = (partition.leader_id, partition.leader_epoch, partition.error_code);
        if (leader == -1) != (error == ErrorCode::LeaderNotAvailable.code()) || (leader >= 0 && error != 0) {
            return Err(wrong(
                "an error exactly if there is no leader",
                format!("leader {leader} is inconsistent with error code {error}"),
            ));
        }
        if leader == -1 {
            // A broker that has just started may not know the leaders yet.
            let has_settled = self.started.get(&connection.0).is_some_and(|at| *at < settled_before);
            return match group.filter(|_| has_settled).and_then(|group| self.newest(group, settled_before)) {
                Some((node, epoch)) if group.and_then(|group| self.campaigns.get(&group)) <= Some(&epoch) => {
                    Err(wrong(
                        format!("leader {node}"),
                        format!("no leader is reported, but node {node} was elected in epoch {epoch} long ago"),
                    ))
                }
                Some(_) | None => Ok(()),
            };
        }
        if !replicas.contains(&leader) || epoch < 1 {
            return Err(wrong(
                "a replica as leader, in an epoch from 1",
                format!("leader {leader} is not among the replicas {replicas:?}, or its epoch {epoch} is below 1"),
            ));
        }
        if !partition.isr_nodes.contains(&leader) {
            return Err(wrong(
                "the leader in the ISR",
                format!("leader {leader} is not in the ISR {:?}", partition.isr_nodes),
            ));
        }
        let Some(group) = group else { return Ok(()) };
        self.check_leader(group, leader, epoch)?;
        let before = self.epochs.insert((connection, group), epoch).unwrap_or(0);
        if epoch < before {
            return Err(wrong(
                format!("epoch {before} or later"),
                format!("the leader epoch went back from {before} to {epoch}"),
            ));
        }
        match self.newest(group, settled_before).filter(|elected| *elected != (leader, epoch)) {
            Some((node, newest)) => Err(wrong(
                format!("leader {node} in epoch {newest}"),
                format!(
                    "node {leader} is reported as leader in epoch {epoch}, but node {node} was elected in \
                     epoch {newest} long ago"
                ),
            )),
            None => Ok(()),
        }
    }

    pub(super) fn describe_cluster(
        &mut self,
        connection: Connection,
        request: &DescribeClusterRequest,
        response: &DescribeClusterResponse,
        settled_before: u64,
    ) -> Result<(), WrongField> {
        expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
        expect_eq("endpoint_type", response.endpoint_type, request.endpoint_type)?;
        expect_eq("error_message present", response.error_message.is_some(), response.error_code != 0)?;
        if response.error_code != 0 {
            return Ok(());
        }
        let brokers: Vec<_> = response.brokers.iter().map(|it| (it.broker_id, it.host.as_str(), it.port)).collect();
        let brokers = self.cluster.brokers(connection, &brokers)?;
        self.controller(response.controller_id, &brokers, settled_before)?;
        self.cluster.cluster(&response.cluster_id, &brokers)?;
        let operations = response.cluster_authorized_operations != NOT_REQUESTED;
        expect_eq("cluster_authorized_operations present", operations, request.include_cluster_authorized_operations)
    }

    pub(super) fn quorum(
        &mut self,
        connection: Connection,
        request: &DescribeQuorumRequest,
        response: &DescribeQuorumResponse,
        settled_before: u64,
    ) -> Result<(), WrongField> {
        expect_eq("error_message present", response.error_message.is_some(), response.error_code != 0)?;
        if response.error_code != 0 {
            return Ok(());
        }
        let ports = |port: i16| i32::from(u16::from_be_bytes(port.to_be_bytes()));
        let listeners = response.nodes.iter().flat_map(|node| node.listeners.iter().map(|it| (node.node_id, it)));
        let mut nodes: Vec<_> = listeners.map(|(node, it)| (node, it.host.as_str(), ports(it.port))).collect();
        // A restored node has no address until it registers.
        nodes.retain(|(_, host, port)| !(self.cluster.is_restored && host.is_empty() && *port == 0));
        self.cluster.brokers(connection, &nodes)?;
        let wanted = request.topics.iter().flat_map(|it| it.partitions.iter().map(|one| (&it.topic_name, one)));
        let returned = response.topics.iter().flat_map(|it| it.partitions.iter().map(|one| (&it.topic_name, one)));
        let (wanted, returned): (Vec<_>, Vec<_>) = (wanted.collect(), returned.collect());
        expect_eq("number of partitions", returned.len(), wanted.len())?;
        for ((name, want), (response_name, data)) in wanted.into_iter().zip(returned) {
            if (name, want.partition_index) != (response_name, data.partition_index) {
                return Err(wrong(
                    "only requested partitions",
                    format!("{response_name}-{} was not requested", data.partition_index),
                ));
            }
            self.members(connection, data, settled_before)?;
        }
        Ok(())
    }

    fn members(
        &mut self,
        connection: Connection,
        state: &DescribeQuorumPartitionState,
        settled_before: u64,
    ) -> Result<(), WrongField> {
        let members = || state.current_voters.iter().chain(&state.observers);
        let replicas: BTreeSet<_> = members().map(|it| (it.replica_id, it.replica_directory_id)).collect();
        expect_eq("number of distinct quorum members", replicas.len(), members().count())?;
        if members().any(|it| it.replica_id < 1 || it.replica_directory_id == TopicId::ZERO || it.log_end_offset < -1) {
            return Err(wrong(
                "valid quorum members",
                "a quorum member has an invalid replica id, directory id or log end offset",
            ));
        }
        let ahead =
            members().find(|it| self.held.get(&it.replica_id).is_some_and(|most| it.log_end_offset > most.0 as i64));
        if let Some(DescribeQuorumReplica { replica_id, log_end_offset, .. }) = ahead {
            return Err(wrong(
                "an entry that the broker has stored",
                format!("broker {replica_id} is reported to have entry {log_end_offset}, which it never stored"),
            ));
        }
        if state.current_voters.is_empty() {
            return Err(wrong("at least one voter", "the quorum has no voters"));
        }
        let (leader, epoch, committed) = (state.leader_id, state.leader_epoch, state.high_watermark);
        let before = self.cluster.quorum.get(&connection).copied().unwrap_or((0, 0));
        if committed < before.1 || (leader >= 0 && epoch < before.0.max(1)) {
            let (epoch_before, committed_before) = before;
            return Err(wrong(
                "no decrease",
                format!(
                    "(epoch, high watermark) went back from ({epoch_before}, {committed_before}) to \
                     ({epoch}, {committed})"
                ),
            ));
        }
        if leader >= 0 {
            self.check_leader(RaftGroupId::CONTROLLER, leader, epoch)?;
        }
        self.cluster.quorum.insert(connection, (epoch.max(before.0), committed));
        let Some((node, newest)) = self.newest(RaftGroupId::CONTROLLER, settled_before).filter(|_| leader >= 0) else {
            return Ok(());
        };
        if (leader, epoch) != (node, newest) {
            return Err(wrong(
                format!("leader {node} in epoch {newest}"),
                format!(
                    "node {leader} is reported as leader in epoch {epoch}, but node {node} was elected in \
                     epoch {newest}"
                ),
            ));
        }
        // Only the leader knows the progress of the other voters.
        let has_all = |it: &&DescribeQuorumReplica| it.log_end_offset >= committed;
        let holders = state.current_voters.iter().filter(has_all).count();
        match NodeId(leader.unsigned_abs()) == connection.0 && holders * 2 <= state.current_voters.len() {
            true => Err(wrong(
                "a majority at the high watermark",
                format!(
                    "the high watermark is {committed}, but only {holders} voters are reported to have \
                     reached it"
                ),
            )),
            false => Ok(()),
        }
    }
}

/// Checks the advertised API versions. `supported_version` is whether the broker supports the version of the request.
pub(super) fn versions(response: &ApiVersionsResponse, supported_version: bool) -> Result<(), WrongField> {
    expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
    let error = if supported_version { ErrorCode::None } else { ErrorCode::UnsupportedVersion };
    expect_eq("error_code", response.error_code, error.code())?;
    let served = response.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version));
    match served.eq(SUPPORTED.iter().map(|(api, low, high)| (api.code(), *low, *high))) {
        true => levels(response),
        false => Err(wrong("the supported versions", "the advertised API versions differ from the supported ones")),
    }
}

/// Checks that the broker supports the finalized level of each feature.
fn levels(response: &ApiVersionsResponse) -> Result<(), WrongField> {
    let supported = |name: &str| response.supported_features.iter().find(|it| it.name == name).map(|it| it.max_version);
    match response.finalized_features.iter().all(|it| Some(it.max_version_level) <= supported(&it.name)) {
        true => Ok(()),
        false => {
            Err(wrong("a supported feature level", "the finalized feature level is higher than the broker supports"))
        }
    }
}

/// Checks the replica lists of a partition against each other, and returns the replicas.
fn check_replicas(partition: &MetadataResponsePartition) -> Result<BTreeSet<i32>, WrongField> {
    let replicas: BTreeSet<i32> = partition.replica_nodes.iter().copied().collect();
    let within = |some: &[i32]| some.iter().all(|node| replicas.contains(node));
    if replicas.is_empty() || replicas.len() != partition.replica_nodes.len() {
        return Err(wrong(
            "distinct replicas",
            format!("the replica list {:?} is empty or has duplicates", partition.replica_nodes),
        ));
    }
    if !within(&partition.isr_nodes) || !within(&partition.offline_replicas) {
        return Err(wrong(
            "subsets of the replicas",
            format!("the ISR or the offline replicas are not a subset of the replicas {replicas:?}"),
        ));
    }
    if let Some(node) = partition.isr_nodes.iter().find(|node| partition.offline_replicas.contains(node)) {
        return Err(wrong("no offline replica in the ISR", format!("broker {node} is both in the ISR and offline")));
    }
    Ok(replicas)
}
