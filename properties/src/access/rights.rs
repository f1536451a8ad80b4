//! The rights that each request needs, and those that the content of a response implies.

use tidelog_core::id::TopicId;
use tidelog_core::kafka::{Request, RequestBody, ResponseBody};
use tidelog_core::security::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use tidelog_core::security::{CLUSTER_RESOURCE, ResourceType};

use super::Topics;

#[derive(Clone, Debug)]
pub(super) struct Right {
    pub(super) operation: AclOperation,
    pub(super) resource: ResourceType,
    /// `None` stands for at least one resource of the type.
    pub(super) name: Option<String>,
}

/// One of these rights is enough. The first determines the error.
type AnyOf = Vec<Right>;
/// The conditions of one item of a request, in the order in which they are checked.
type Item = Vec<AnyOf>;

fn right(operation: AclOperation, resource: ResourceType, name: &str) -> AnyOf {
    vec![Right { operation, resource, name: Some(name.to_owned()) }]
}

fn topic(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::Topic, name)
}

fn group(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::Group, name)
}

fn transaction(operation: AclOperation, name: &str) -> AnyOf {
    right(operation, ResourceType::TransactionalId, name)
}

fn cluster(operation: AclOperation) -> AnyOf {
    right(operation, ResourceType::Cluster, CLUSTER_RESOURCE)
}

fn config(operation: AclOperation, kind: i8, name: &str) -> AnyOf {
    if kind == ResourceType::Topic.code() { topic(operation, name) } else { cluster(operation) }
}

fn each<T>(items: &[T], condition: impl Fn(&T) -> AnyOf) -> Vec<Item> {
    items.iter().map(|item| vec![condition(item)]).collect()
}

/// The items of a request. It must name at least one partition of each topic.
pub(super) fn required(request: &Request, topics: &Topics, auto_create: bool) -> Vec<Item> {
    use RequestBody as Api;
    // An unknown id needs no right: it gets UNKNOWN_TOPIC_ID.
    let resolved = |operation, name: &str, id: TopicId| match id {
        TopicId::ZERO => Some(topic(operation, name)),
        id => topics.get(&id).map(|name| topic(operation, name)),
    };
    let is_missing = |name: &str| topics.values().all(|known| known != name);
    let deletion = |name: &str| match is_missing(name) {
        true => vec![[topic(Describe, name), cluster(Delete)].concat()],
        false => [Describe, Delete].map(|operation| [topic(operation, name), cluster(Delete)].concat()).to_vec(),
    };
    match &request.body {
        Api::Produce(it) => {
            let id = it.transactional_id.iter().map(|id| transaction(Write, id));
            it.topic_data.iter().map(|it| id.clone().chain(resolved(Write, &it.name, it.topic_id)).collect()).collect()
        }
        Api::Fetch(it) => it.topics.iter().map(|it| Item::from_iter(resolved(Read, &it.topic, it.topic_id))).collect(),
        Api::Metadata(request) => {
            let item = |name: &str, id| {
                let creates =
                    auto_create && request.allow_auto_topic_creation && id == TopicId::ZERO && is_missing(name);
                let creation = creates.then(|| [topic(Create, name), cluster(Create)].concat());
                resolved(Describe, name, id).into_iter().chain(creation).collect()
            };
            request
                .topics
                .iter()
                .flatten()
                .map(|it| item(it.name.as_deref().unwrap_or_default(), it.topic_id))
                .collect()
        }
        Api::OffsetCommit(request) => {
            let item =
                |name, id| [group(Read, &request.group_id)].into_iter().chain(resolved(Read, name, id)).collect();
            request.topics.iter().map(|it| item(&it.name, it.topic_id)).collect()
        }
        Api::DeleteTopics(it) => {
            let named = it.topics.iter().filter_map(|it| it.name.as_ref().or(topics.get(&it.topic_id)));
            named.chain(&it.topic_names).map(|name| deletion(name)).collect()
        }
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
        Api::DescribeGroups(it) => each(&it.groups, |name| group(Describe, name)),
        Api::DeleteGroups(it) => each(&it.groups_names, |name| group(Delete, name)),
        Api::DescribeTransactions(it) => each(&it.transactional_ids, |id| transaction(Describe, id)),
        body => whole(body).into_iter().map(|condition| vec![condition]).collect(),
    }
}

/// The condition of a request that is allowed or denied as a whole. APIs that the model does not list need no right.
fn whole(body: &RequestBody) -> Option<AnyOf> {
    use RequestBody as Api;
    Some(match body {
        Api::Heartbeat(it) => group(Read, &it.group_id),
        Api::SyncGroup(it) => group(Read, &it.group_id),
        Api::EndTxn(it) => transaction(Write, &it.transactional_id),
        Api::InitProducerId(it) => match &it.transactional_id {
            Some(id) => transaction(Write, id),
            None => {
                [cluster(IdempotentWrite), vec![Right { operation: Write, resource: ResourceType::Topic, name: None }]]
                    .concat()
            }
        },
        Api::DescribeAcls(_) | Api::DescribeQuorum(_) | Api::DescribeUserScramCredentials(_) => cluster(Describe),
        Api::DescribeClientQuotas(_) => cluster(DescribeConfigs),
        Api::AlterClientQuotas(_) => cluster(AlterConfigs),
        Api::CreateAcls(_) | Api::DeleteAcls(_) | Api::AlterUserScramCredentials(_) => cluster(Alter),
        _ => return None,
    })
}

/// The rights without which a client must not receive this response.
pub(super) fn shown(body: &ResponseBody) -> Vec<AnyOf> {
    match body {
        ResponseBody::Fetch(it) => {
            let served = it.responses.iter().filter(|it| it.partitions.iter().any(|it| it.high_watermark >= 0));
            served.map(|it| topic(Read, &it.topic)).collect()
        }
        ResponseBody::Metadata(it) => {
            let described = it.topics.iter().filter(|it| !it.partitions.is_empty());
            described.map(|it| topic(Describe, it.name.as_deref().unwrap_or_default())).collect()
        }
        ResponseBody::ListGroups(it) => {
            it.groups.iter().map(|it| [group(Describe, &it.group_id), cluster(Describe)].concat()).collect()
        }
        _ => Vec::new(),
    }
}
