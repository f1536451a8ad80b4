//! The rights that the content of a response implies.
//!
//! Records and listings are filtered when the response is sent. The other results only have to be free of content if
//! they are denied, which [`has_content_despite_denial`] checks.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::security::AclOperation::{self, Describe, DescribeConfigs, Read};
use tidelog_protocol::security::{CLUSTER_RESOURCE, ResourceType};

use super::ERRORS;
use super::rights::{AnyOf, cluster, group, right, topic, transaction};

/// The value of an authorized-operations field that the client did not request.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The rights that an authorized-operations field claims (KIP-430).
fn claimed(operations: i32, resource: ResourceType, name: &str) -> impl Iterator<Item = AnyOf> {
    let is_set = move |it: &&AclOperation| operations != OPERATIONS_OMITTED && operations & (1 << it.code()) != 0;
    AclOperation::VALUES.iter().filter(is_set).map(move |operation| right(*operation, resource, name))
}

fn claimed_on_cluster(operations: i32) -> impl Iterator<Item = AnyOf> {
    claimed(operations, ResourceType::Cluster, CLUSTER_RESOURCE)
}

/// The rights without which a client must not receive this response.
pub(super) fn rights(body: &ResponseBody) -> Vec<AnyOf> {
    match body {
        ResponseBody::Fetch(it) => {
            let served = it.responses.iter().filter(|it| it.partitions.iter().any(|it| it.high_watermark >= 0));
            served.map(|it| topic(Read, &it.topic)).collect()
        }
        ResponseBody::Metadata(it) => {
            let described = it.topics.iter().filter(|it| !it.partitions.is_empty()).flat_map(|it| {
                let name = it.name.as_deref().unwrap_or_default();
                claimed(it.topic_authorized_operations, ResourceType::Topic, name).chain([topic(Describe, name)])
            });
            described.chain(claimed_on_cluster(it.cluster_authorized_operations)).collect()
        }
        ResponseBody::DescribeTopicPartitions(it) => {
            let described = it.topics.iter().filter(|it| it.topic_id != TopicId::ZERO).flat_map(|it| {
                let name = it.name.as_deref().unwrap_or_default();
                claimed(it.topic_authorized_operations, ResourceType::Topic, name).chain([topic(Describe, name)])
            });
            described.chain(it.next_cursor.iter().map(|it| topic(Describe, &it.topic_name))).collect()
        }
        ResponseBody::DescribeCluster(it) => claimed_on_cluster(it.cluster_authorized_operations).collect(),
        ResponseBody::CreateTopics(it) => {
            let described = it.topics.iter().filter(|it| it.configs.as_ref().is_some_and(|all| !all.is_empty()));
            described.map(|it| topic(DescribeConfigs, &it.name)).collect()
        }
        ResponseBody::ListGroups(it) => {
            it.groups.iter().map(|it| [group(Describe, &it.group_id), cluster(Describe)].concat()).collect()
        }
        ResponseBody::DescribeGroups(it) => {
            let groups = it.groups.iter();
            groups.flat_map(|it| claimed(it.authorized_operations, ResourceType::Group, &it.group_id)).collect()
        }
        ResponseBody::OffsetFetch(it) => {
            let older = it.topics.iter().filter(|it| it.partitions.iter().any(|it| it.committed_offset >= 0));
            let newer = it.groups.iter().flat_map(|it| &it.topics);
            let newer = newer.filter(|it| it.partitions.iter().any(|it| it.committed_offset >= 0));
            let names = older.map(|it| &it.name).chain(newer.map(|it| &it.name));
            names.filter(|name| !name.is_empty()).map(|name| topic(Describe, name)).collect()
        }
        ResponseBody::ListTransactions(it) => {
            it.transaction_states.iter().map(|it| transaction(Describe, &it.transactional_id)).collect()
        }
        ResponseBody::DescribeTransactions(it) => {
            it.transaction_states.iter().flat_map(|it| &it.topics).map(|it| topic(Describe, &it.name)).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a result with an authorization error also has some of the content that was denied.
pub fn has_content_despite_denial(body: &ResponseBody) -> bool {
    let is_denied = |code: i16| ERRORS.iter().any(|(_, error)| ErrorCode::code(*error) == code);
    match body {
        ResponseBody::Fetch(it) => {
            let mut denied = it.responses.iter().flat_map(|it| &it.partitions).filter(|it| is_denied(it.error_code));
            denied.any(|it| it.records.as_ref().is_some_and(|records| !records.is_empty()))
        }
        // A topic that was requested by name must not get its id, and the other way round.
        ResponseBody::Metadata(it) => {
            it.topics.iter().any(|it| is_denied(it.error_code) && it.topic_id != TopicId::ZERO && it.name.is_some())
        }
        ResponseBody::ListOffsets(it) => {
            it.topics.iter().flat_map(|it| &it.partitions).any(|it| is_denied(it.error_code) && it.offset >= 0)
        }
        ResponseBody::DescribeProducers(it) => {
            let mut partitions = it.topics.iter().flat_map(|it| &it.partitions);
            partitions.any(|it| is_denied(it.error_code) && !it.active_producers.is_empty())
        }
        ResponseBody::DescribeConfigs(it) => {
            it.results.iter().any(|it| is_denied(it.error_code) && !it.configs.is_empty())
        }
        ResponseBody::DescribeGroups(it) => {
            it.groups.iter().any(|it| is_denied(it.error_code) && !it.members.is_empty())
        }
        ResponseBody::DescribeAcls(it) => is_denied(it.error_code) && !it.resources.is_empty(),
        ResponseBody::InitProducerId(it) => is_denied(it.error_code) && it.producer_id >= 0,
        _ => false,
    }
}
