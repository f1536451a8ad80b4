//! Builds Metadata and DescribeCluster responses from a metadata image.
//!
//! One response serves every API version, because the codec drops the fields that a version lacks. This module does not
//! check authorization or the freshness of the image. It does not auto-create topics either: it returns their names to
//! the caller.

use super::apply::unknown_topic_name;
use super::image::{BrokerInfo, Image, PartitionInfo, TopicInfo};
use super::names;
use crate::collections::count_each;
use crate::id::{NodeId, RaftGroupId, TopicId};
use crate::kafka::Shared;
use crate::kafka::errors::ErrorCode;
use crate::kafka::messages::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataRequestTopic,
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};

/// The leader of a partition, according to the responding broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leader {
    /// The leader's broker id.
    pub node: NodeId,
    /// The leader epoch, which is the Raft term.
    pub epoch: i32,
}

/// A broker's view of partition leaders, in-sync replicas and live brokers.
///
/// It is implemented for every `Fn(RaftGroupId) -> Option<Leader>`, which reports all replicas as in sync.
pub trait Routes {
    /// Returns the leader of a Raft group, if known.
    fn leader(&self, group: RaftGroupId) -> Option<Leader>;

    /// Returns the brokers whose replica of a partition is in sync, in the order of its replicas.
    fn in_sync_replicas(&self, partition: &PartitionInfo) -> Vec<NodeId> {
        partition.replicas.iter().map(|(node, _)| *node).collect()
    }

    /// Returns whether a broker is known to be down.
    fn is_offline(&self, _node: NodeId) -> bool {
        false
    }
}

impl<F: Fn(RaftGroupId) -> Option<Leader>> Routes for F {
    fn leader(&self, group: RaftGroupId) -> Option<Leader> {
        self(group)
    }
}

/// The result of handling a Metadata request.
#[derive(Clone, PartialEq, Debug)]
pub struct Metadata {
    /// The response to send.
    pub response: MetadataResponse,
    /// The requested topics that do not exist and could be auto-created. Empty unless the request allows auto-creation.
    pub missing: Vec<String>,
}

/// The descriptions of all topics, ascending by name.
pub(crate) type AllTopics = Shared<Vec<MetadataResponseTopic>>;

/// The first Metadata version that can request topics by id (KIP-516).
const METADATA_BY_ID: i16 = 12;
/// The bit set of all topic operations. The authorizer removes those that ACLs deny (KIP-430).
pub(crate) const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
/// The bit set of all cluster operations.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;
/// The value of an authorized-operations field that the client did not request.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// Kafka's name for the controller's log. No topic can be created with it.
pub(super) const METADATA_LOG: &str = "__cluster_metadata";

/// Returns whether `name` is reserved for an internal topic.
pub fn is_internal(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

/// Handles a Metadata request.
///
/// The response names `controller` as the controller if it lists that broker. Otherwise it names another broker,
/// which works because every broker forwards requests to the controller.
pub fn metadata(
    image: &Image,
    routes: &impl Routes,
    controller: Option<NodeId>,
    version: i16,
    request: &MetadataRequest,
) -> Metadata {
    metadata_from(image, routes, None, controller, version, request)
}

/// Describes all topics.
pub(crate) fn all_topics(image: &Image, routes: &impl Routes) -> AllTopics {
    image.topics_by_name().map(|topic| describe_topic(image, routes, topic)).collect()
}

/// Like [`metadata`]. If the caller has the current result of [`all_topics`], the response shares its lists.
pub(crate) fn metadata_from(
    image: &Image,
    routes: &impl Routes,
    all: Option<&AllTopics>,
    controller: Option<NodeId>,
    version: i16,
    request: &MetadataRequest,
) -> Metadata {
    let describe = |topic: &TopicInfo| match all {
        Some(all) => {
            let position = all.binary_search_by(|it| it.name.as_ref().cmp(&Some(&topic.name)));
            all[position.expect("all topics of the image are described")].clone()
        }
        None => describe_topic(image, routes, topic),
    };
    let mut missing = Vec::new();
    let mut topics: Shared<Vec<MetadataResponseTopic>> = match &request.topics {
        None => all.cloned().unwrap_or_else(|| all_topics(image, routes)),
        Some(requested) if version < METADATA_BY_ID && requested.iter().any(uses_topic_id) => {
            // As in Kafka, one invalid topic fails all topics of the request.
            requested
                .iter()
                .map(|topic| topic_error(topic.name.clone().unwrap_or_default(), ErrorCode::InvalidRequest))
                .collect()
        }
        Some(requested) => {
            let mut counts = count_each(requested.iter().map(|topic| (topic.name.as_ref(), topic.topic_id)));
            let distinct =
                requested.iter().filter(|topic| counts.take_count(&(topic.name.as_ref(), topic.topic_id)).is_some());
            distinct.map(|topic| look_up_topic(image, &describe, topic, &mut missing)).collect()
        }
    };
    if request.include_topic_authorized_operations {
        let named = [ErrorCode::None, ErrorCode::UnknownTopicOrPartition].map(ErrorCode::code);
        for topic in topics.iter_mut().filter(|topic| named.contains(&topic.error_code)) {
            topic.topic_authorized_operations = TOPIC_OPERATIONS;
        }
    }
    if !request.allow_auto_topic_creation {
        missing.clear();
    }
    let response = MetadataResponse {
        throttle_time_ms: 0,
        brokers: listed_brokers(image, routes)
            .map(|(node, info)| MetadataResponseBroker {
                node_id: wire(node),
                host: info.host.clone(),
                port: i32::from(info.port),
                rack: info.rack.clone(),
            })
            .collect(),
        cluster_id: Some(image.cluster().to_string()),
        controller_id: controller_id(image, routes, controller),
        topics,
        cluster_authorized_operations: operations(request.include_cluster_authorized_operations),
        error_code: ErrorCode::None.code(),
    };
    Metadata { response, missing }
}

fn uses_topic_id(topic: &MetadataRequestTopic) -> bool {
    topic.name.is_none() || topic.topic_id != TopicId::ZERO
}

fn look_up_topic(
    image: &Image,
    describe: &dyn Fn(&TopicInfo) -> MetadataResponseTopic,
    requested: &MetadataRequestTopic,
    missing: &mut Vec<String>,
) -> MetadataResponseTopic {
    if requested.topic_id != TopicId::ZERO {
        return match image.topic(requested.topic_id) {
            Some(topic) => describe(topic),
            None => MetadataResponseTopic {
                error_code: ErrorCode::UnknownTopicId.code(),
                name: None,
                topic_id: requested.topic_id,
                ..MetadataResponseTopic::default()
            },
        };
    }
    let Some(name) = &requested.name else {
        return topic_error(String::new(), ErrorCode::InvalidRequest);
    };
    if let Some(topic) = image.topic_named(name) {
        return describe(topic);
    }
    if names::validate(name).is_err() {
        return topic_error(name.clone(), ErrorCode::InvalidTopicException);
    }
    if image.collision(name).is_none() && !is_internal(name) && name != METADATA_LOG {
        missing.push(name.clone());
    }
    topic_error(name.clone(), unknown_topic_name().error)
}

fn topic_error(name: String, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        is_internal: is_internal(&name),
        name: Some(name),
        ..MetadataResponseTopic::default()
    }
}

fn describe_topic(image: &Image, routes: &impl Routes, topic: &TopicInfo) -> MetadataResponseTopic {
    let partitions = (0..).zip(&topic.partitions).map(|(number, it)| describe_partition(image, routes, number, it));
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: OPERATIONS_OMITTED,
    }
}

/// Returns the leader and the replicas of a partition.
pub(crate) fn describe_partition(
    image: &Image,
    routes: &impl Routes,
    number: i32,
    partition: &PartitionInfo,
) -> MetadataResponsePartition {
    // Clients have no address for an unregistered broker, so report the partition as leaderless.
    let leader = routes.leader(partition.group).filter(|leader| image.brokers().contains_key(&leader.node));
    // The news of a leader can arrive before the metadata of the move that gave it its replica.
    let unlisted = leader.map(|leader| leader.node).filter(|node| image.replica_on(partition, *node).is_none());
    let replicas = image.listed_replicas(partition).map(|(node, _)| node).chain(unlisted);
    let mut in_sync = routes.in_sync_replicas(partition);
    in_sync.extend(unlisted);
    let is_down = |node: NodeId| routes.is_offline(node) || image.lost_replicas(partition).any(|lost| lost == node);
    let offline = replicas.clone().filter(|node| !in_sync.contains(node) && is_down(*node));
    let error = if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index: number,
        leader_id: leader.map_or(-1, |leader| wire(leader.node)),
        leader_epoch: leader.map_or(-1, |leader| leader.epoch),
        offline_replicas: offline.map(wire).collect(),
        isr_nodes: in_sync.iter().copied().map(wire).collect(),
        replica_nodes: replicas.map(wire).collect(),
    }
}

fn operations(requested: bool) -> i32 {
    if requested { CLUSTER_OPERATIONS } else { OPERATIONS_OMITTED }
}

/// Returns the brokers that clients should use.
///
/// A broker that is down is omitted only if it is fenced. Otherwise a broker that is cut off from its peers would list
/// only itself, and its clients could never leave it.
fn listed_brokers<'a>(image: &'a Image, routes: &impl Routes) -> impl Iterator<Item = (NodeId, &'a BrokerInfo)> {
    let brokers = image.brokers().iter().filter(|(_, info)| info.has_address()).map(|(node, info)| (*node, info));
    brokers.filter(|(node, info)| image.role(*node).is_broker() && !(info.fenced && routes.is_offline(*node)))
}

fn controller_id(image: &Image, routes: &impl Routes, controller: Option<NodeId>) -> i32 {
    let listed = || listed_brokers(image, routes).map(|(node, _)| node);
    // A restored broker can lead the controller before it has registered its address.
    let online = |node: &NodeId| !routes.is_offline(*node) && listed().any(|other| other == *node);
    controller.filter(online).or_else(|| listed().find(online)).or_else(|| listed().next()).map_or(-1, wire)
}

/// Converts a broker id to its type in the Kafka protocol.
pub(super) fn wire(node: NodeId) -> i32 {
    i32::try_from(node.0).expect("node ids fit in an i32")
}

/// Handles a DescribeCluster request as if all brokers were up. `controller` has the same meaning as in [`metadata`].
pub fn describe_cluster(
    image: &Image,
    controller: Option<NodeId>,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    describe_live_cluster(image, &|_| None, controller, request)
}

/// Handles a DescribeCluster request. It lists the same brokers as [`metadata`].
pub(crate) fn describe_live_cluster(
    image: &Image,
    routes: &impl Routes,
    controller: Option<NodeId>,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    const BROKERS: i8 = 1;
    const CONTROLLERS: i8 = 2;
    let reject = |error: ErrorCode, message: String| DescribeClusterResponse {
        error_code: error.code(),
        error_message: Some(message),
        endpoint_type: request.endpoint_type,
        ..DescribeClusterResponse::default()
    };
    match request.endpoint_type {
        BROKERS => {}
        CONTROLLERS => {
            let message =
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER";
            return reject(ErrorCode::MismatchedEndpointType, message.to_owned());
        }
        other => {
            return reject(ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}"));
        }
    }
    DescribeClusterResponse {
        throttle_time_ms: 0,
        error_code: ErrorCode::None.code(),
        error_message: None,
        endpoint_type: BROKERS,
        cluster_id: image.cluster().to_string(),
        controller_id: controller_id(image, routes, controller),
        brokers: listed_brokers(image, routes)
            .map(|(node, info)| DescribeClusterBroker {
                broker_id: wire(node),
                host: info.host.clone(),
                port: i32::from(info.port),
                rack: info.rack.clone(),
                ..Default::default()
            })
            .collect(),
        cluster_authorized_operations: operations(request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

#[cfg(test)]
#[path = "responses_tests.rs"]
mod tests;
