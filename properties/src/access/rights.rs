//! The rights that each request needs. The match has no wildcard arm, so a new API must be added here.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{FindCoordinatorRequest, MetadataRequest, OffsetFetchRequest, ShareFetchTopic};
use tidelog_protocol::kafka::{Request, RequestBody};
use tidelog_protocol::security::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use tidelog_protocol::security::{CLUSTER_RESOURCE, ResourceType};

use super::Topics;

/// The first version of AddPartitionsToTxn that only brokers may send.
const ADD_PARTITIONS_FOR_BROKERS_FROM: i16 = 4;
/// The first version of FindCoordinator with a list of keys.
const SEVERAL_KEYS_FROM: i16 = 4;
/// The types of config resources that have rights of their own.
const TOPIC_CONFIGS: i8 = 2;
const GROUP_CONFIGS: i8 = 32;

#[derive(Clone, Debug)]
pub(super) struct Right {
    pub(super) operation: AclOperation,
    pub(super) resource: ResourceType,
    /// `None` stands for at least one resource of the type.
    pub(super) name: Option<String>,
}

/// One of these rights is enough. The first determines the error.
pub(super) type AnyOf = Vec<Right>;
/// The conditions of one item of a request, in the order in which they are checked.
type Item = Vec<AnyOf>;

pub(super) fn right(operation: AclOperation, resource: ResourceType, name: &str) -> AnyOf {
    vec![Right { operation, resource, name: Some(name.to_owned()) }]
}

pub(super) fn topic(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::Topic, name)
}

pub(super) fn group(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::Group, name)
}

pub(super) fn transaction(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::TransactionalId, name)
}

pub(super) fn cluster(operation: AclOperation) -> AnyOf {
    right(operation, ResourceType::Cluster, CLUSTER_RESOURCE)
}

pub(super) fn config(operation: AclOperation, kind: i8, name: &str) -> AnyOf {
    match kind {
        TOPIC_CONFIGS => topic(operation, name),
        GROUP_CONFIGS => group(operation, name),
        _ => cluster(operation),
    }
}

fn each<T>(items: &[T], condition: impl Fn(&T) -> AnyOf) -> Vec<Item> {
    items.iter().map(|item| vec![condition(item)]).collect()
}

fn whole(condition: AnyOf) -> Vec<Item> {
    vec![vec![condition]]
}

/// One item for each topic, which first needs the conditions of the whole request.
fn within(conditions: &[AnyOf], topics: impl Iterator<Item = Option<AnyOf>>) -> Vec<Item> {
    topics.map(|topic| conditions.iter().cloned().chain(topic).collect()).collect()
}

/// The right on a topic that is given by name or by id. An unknown id needs none: it gets UNKNOWN_TOPIC_ID.
fn resolved(topics: &Topics, operation: AclOperation, name: &str, id: TopicId) -> Option<AnyOf> {
    match id {
        TopicId::ZERO => Some(topic(operation, name)),
        id => topics.get(&id).map(|name| topic(operation, name)),
    }
}

fn is_missing(topics: &Topics, name: &str) -> bool {
    topics.values().all(|known| known != name)
}

/// The items of a request. It must name at least one partition of each topic.
#[expect(clippy::too_many_lines, reason = "one arm for each API")]
pub(super) fn required(request: &Request, topics: &Topics, auto_create: bool) -> Vec<Item> {
    use RequestBody as Api;
    let deletion = |name: &str| match is_missing(topics, name) {
        true => vec![[topic(Describe, name), cluster(Delete)].concat()],
        false => [Describe, Delete].map(|operation| [topic(operation, name), cluster(Delete)].concat()).to_vec(),
    };
    let offsets = |id: &str, name: &str| vec![transaction(Write, id), group(Read, name)];
    match &request.body {
        Api::Produce(it) => {
            let id = Vec::from_iter(it.transactional_id.iter().map(|id| transaction(Write, id)));
            // UNKNOWN_TOPIC_ID also takes the place of the transactional id's error.
            within(&id, it.topic_data.iter().filter_map(|it| resolved(topics, Write, &it.name, it.topic_id)).map(Some))
        }
        Api::Fetch(it) => within(&[], it.topics.iter().map(|it| resolved(topics, Read, &it.topic, it.topic_id))),
        Api::Metadata(it) => metadata(it, topics, auto_create),
        Api::DeleteTopics(it) => {
            let named = it.topics.iter().filter_map(|it| it.name.as_ref().or(topics.get(&it.topic_id)));
            named.chain(&it.topic_names).map(|name| deletion(name)).collect()
        }
        Api::DescribeTopicPartitions(it) => each(&it.topics, |it| topic(Describe, &it.name)),
        Api::ListOffsets(it) => each(&it.topics, |it| topic(Describe, &it.name)),
        Api::OffsetForLeaderEpoch(it) => {
            each(&it.topics, |it| [topic(Describe, &it.topic), cluster(ClusterAction)].concat())
        }
        Api::DescribeProducers(it) => each(&it.topics, |it| topic(Read, &it.name)),
        Api::CreateTopics(it) => each(&it.topics, |it| [topic(Create, &it.name), cluster(Create)].concat()),
        Api::DeleteRecords(it) => each(&it.topics, |it| topic(Delete, &it.name)),
        Api::CreatePartitions(it) => each(&it.topics, |it| topic(Alter, &it.name)),
        Api::DescribeConfigs(it) => {
            each(&it.resources, |it| config(DescribeConfigs, it.resource_type, &it.resource_name))
        }
        Api::AlterConfigs(it) => each(&it.resources, |it| config(AlterConfigs, it.resource_type, &it.resource_name)),
        Api::IncrementalAlterConfigs(it) => {
            each(&it.resources, |it| config(AlterConfigs, it.resource_type, &it.resource_name))
        }

        Api::FindCoordinator(it) => coordinators(it, request.header.api_version),
        Api::JoinGroup(it) => whole(group(Read, &it.group_id)),
        Api::SyncGroup(it) => whole(group(Read, &it.group_id)),
        Api::Heartbeat(it) => whole(group(Read, &it.group_id)),
        Api::LeaveGroup(it) => whole(group(Read, &it.group_id)),
        Api::ConsumerGroupHeartbeat(it) => subscription(&it.group_id, it.subscribed_topic_names.as_deref()),
        Api::ShareGroupHeartbeat(it) => subscription(&it.group_id, it.subscribed_topic_names.as_deref()),
        Api::ConsumerGroupDescribe(it) => each(&it.group_ids, |name| group(Describe, name)),
        Api::ShareGroupDescribe(it) => each(&it.group_ids, |name| group(Describe, name)),
        Api::ShareFetch(it) => share_partitions(it.group_id.as_deref(), &it.topics, topics),
        Api::ShareAcknowledge(it) => share_partitions(it.group_id.as_deref(), &it.topics, topics),
        Api::DescribeShareGroupOffsets(it) => {
            let items = it.groups.iter().flat_map(|of| {
                let named = of.topics.iter().flatten().map(|it| Some(topic(Describe, &it.topic_name)));
                within(&[group(Describe, &of.group_id)], named.chain([None]))
            });
            items.collect()
        }
        Api::AlterShareGroupOffsets(it) => {
            let named = it.topics.iter().map(|it| Some(topic(Read, &it.topic_name)));
            within(&[group(Read, &it.group_id)], named.chain([None]))
        }
        Api::DeleteShareGroupOffsets(it) => {
            let named = it.topics.iter().map(|it| Some(topic(Read, &it.topic_name)));
            within(&[group(Delete, &it.group_id)], named.chain([None]))
        }
        Api::OffsetCommit(it) => within(
            &[group(Read, &it.group_id)],
            it.topics.iter().map(|it| resolved(topics, Read, &it.name, it.topic_id)),
        ),
        Api::OffsetFetch(it) => offset_fetch(it, topics),
        Api::OffsetDelete(it) => {
            within(&[group(Delete, &it.group_id)], it.topics.iter().map(|it| Some(topic(Read, &it.name))))
        }
        Api::DescribeGroups(it) => each(&it.groups, |name| group(Describe, name)),
        Api::DeleteGroups(it) => each(&it.groups_names, |name| group(Delete, name)),

        Api::InitProducerId(it) => whole(match &it.transactional_id {
            Some(id) => transaction(Write, id),
            None => {
                [cluster(IdempotentWrite), vec![Right { operation: Write, resource: ResourceType::Topic, name: None }]]
                    .concat()
            }
        }),
        Api::AddPartitionsToTxn(_) if request.header.api_version >= ADD_PARTITIONS_FOR_BROKERS_FROM => {
            whole(cluster(ClusterAction))
        }
        Api::AddPartitionsToTxn(it) => within(
            &[transaction(Write, &it.v3_and_below_transactional_id)],
            it.v3_and_below_topics.iter().map(|it| Some(topic(Write, &it.name))),
        ),
        Api::AddOffsetsToTxn(it) => vec![offsets(&it.transactional_id, &it.group_id)],
        Api::TxnOffsetCommit(it) => {
            let named = it.topics.iter().map(|it| resolved(topics, Read, &it.name, it.topic_id));
            within(&offsets(&it.transactional_id, &it.group_id), named)
        }
        Api::EndTxn(it) => whole(transaction(Write, &it.transactional_id)),
        Api::WriteTxnMarkers(_) => whole([cluster(Alter), cluster(ClusterAction)].concat()),
        Api::DescribeTransactions(it) => each(&it.transactional_ids, |id| transaction(Describe, id)),

        Api::DescribeAcls(_)
        | Api::DescribeLogDirs(_)
        | Api::DescribeQuorum(_)
        | Api::DescribeUserScramCredentials(_)
        | Api::ListPartitionReassignments(_) => whole(cluster(Describe)),
        Api::DescribeClientQuotas(_) | Api::ListConfigResources(_) => whole(cluster(DescribeConfigs)),
        Api::AlterClientQuotas(_) => whole(cluster(AlterConfigs)),
        Api::CreateAcls(_)
        | Api::DeleteAcls(_)
        | Api::AlterUserScramCredentials(_)
        | Api::AlterPartitionReassignments(_)
        | Api::ElectLeaders(_)
        | Api::UpdateFeatures(_)
        | Api::AlterReplicaLogDirs(_)
        | Api::UnregisterBroker(_)
        | Api::RemoveRaftVoter(_)
        | Api::AddRaftVoter(_) => whole(cluster(Alter)),
        Api::ApiVersions(_)
        | Api::ApiVersionsUnsupported
        | Api::SaslHandshake(_)
        | Api::SaslAuthenticate(_)
        | Api::DescribeCluster(_)
        | Api::ListGroups(_)
        | Api::ListTransactions(_) => Vec::new(),
    }
}

/// One topic that is denied fails the whole heartbeat.
fn subscription(group_id: &str, names: Option<&[String]>) -> Vec<Item> {
    let topics = names.unwrap_or_default().iter().map(|name| topic(Describe, name));
    vec![[group(Read, group_id)].into_iter().chain(topics).collect()]
}

fn share_partitions(group_id: Option<&str>, requested: &[ShareFetchTopic], topics: &Topics) -> Vec<Item> {
    let named = requested.iter().map(|it| topics.get(&it.topic_id).map(|name| topic(Read, name)));
    within(&[group(Read, group_id.unwrap_or_default())], named.chain([None]))
}

fn metadata(request: &MetadataRequest, topics: &Topics, auto_create: bool) -> Vec<Item> {
    let item = |name: &str, id| {
        let creates =
            auto_create && request.allow_auto_topic_creation && id == TopicId::ZERO && is_missing(topics, name);
        let creation = creates.then(|| [topic(Create, name), cluster(Create)].concat());
        resolved(topics, Describe, name, id).into_iter().chain(creation).collect()
    };
    request.topics.iter().flatten().map(|it| item(it.name.as_deref().unwrap_or_default(), it.topic_id)).collect()
}

fn coordinators(request: &FindCoordinatorRequest, version: i16) -> Vec<Item> {
    let keys = if version < SEVERAL_KEYS_FROM { std::slice::from_ref(&request.key) } else { &request.coordinator_keys };
    each(keys, |key| match request.key_type {
        0 => group(Describe, key),
        1 => transaction(Describe, key),
        _ => cluster(ClusterAction),
    })
}

fn offset_fetch(request: &OffsetFetchRequest, topics: &Topics) -> Vec<Item> {
    // The item without a topic stands for the group itself.
    if request.groups.is_empty() {
        let named = request.topics.iter().flatten().map(|it| Some(topic(Describe, &it.name)));
        return within(&[group(Describe, &request.group_id)], named.chain([None]));
    }
    let items = request.groups.iter().flat_map(|of| {
        let named = of.topics.iter().flatten().map(|it| resolved(topics, Describe, &it.name, it.topic_id));
        within(&[group(Describe, &of.group_id)], named.chain([None]))
    });
    items.collect()
}
