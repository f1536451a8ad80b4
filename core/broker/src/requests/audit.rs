//! Emits the audit records of denied operations and of administrative changes.

use std::collections::BTreeMap;

use tidelog_protocol::security::AclOperation::{self, Alter, AlterConfigs, Create, Delete};
use tidelog_protocol::security::{CLUSTER_RESOURCE, ResourceType};

use super::elections::Mode;
use super::{Caller, Cx};
use crate::collections::CollectTree;
use crate::controller::members::DrainAction;
use crate::controller::tiering::counter::Takeover;
use crate::event::Event;
use crate::kafka::messages::{
    AlterConfigsResponse, AlterPartitionReassignmentsRequest, IncrementalAlterConfigsResponse,
};
use crate::kafka::{ErrorCode, RequestBody, ResponseBody};
use crate::security::{AuditRecord, NAME_BYTES_MAX};

/// The type and name of a resource.
pub(super) type Resource<'a> = (ResourceType, &'a str);

pub(super) const CLUSTER: Resource<'static> = (ResourceType::Cluster, CLUSTER_RESOURCE);

/// A description of each requested change, by resource name.
pub(super) type Details = BTreeMap<String, String>;

/// The resource whose ACLs protect a resource of the config APIs.
pub(super) fn config_resource(kind: i8, name: &str) -> Resource<'_> {
    match kind {
        2 => (ResourceType::Topic, name),
        32 => (ResourceType::Group, name),
        _ => CLUSTER,
    }
}

pub(super) fn record(caller: &Caller, operation: AclOperation, resource: Resource<'_>, result: i16) -> AuditRecord {
    AuditRecord {
        principal: caller.session.identity.principal.clone(),
        address: caller.session.host.clone(),
        api: caller.header.api_key,
        operation,
        resource_type: resource.0,
        resource: resource.1.chars().take(NAME_BYTES_MAX).collect(),
        detail: String::new(),
        denied: false,
        result: ErrorCode::from_code(result).unwrap_or(ErrorCode::UnknownServerError),
    }
}

/// Records the result of a change.
pub(super) fn changed(
    cx: &mut Cx<'_>,
    caller: &Caller,
    operation: AclOperation,
    resource: Resource<'_>,
    detail: &str,
    result: i16,
) {
    if cx.config.settings.security.audit {
        let detail = detail.chars().take(4 * NAME_BYTES_MAX).collect();
        cx.out.event(Event::Audit(Box::new(AuditRecord { detail, ..record(caller, operation, resource, result) })));
    }
}

/// Returns `None` unless [`results`] must record the request. The handler of ACLs, users and quotas records its own
/// changes. Config values are left out, because a client may send a password as one.
pub(super) fn details(body: &RequestBody) -> Option<Details> {
    let join = |names: &mut dyn Iterator<Item = &str>| names.collect::<Vec<_>>().join(", ");
    let of_cluster = |detail: String| Some(Details::from([(CLUSTER_RESOURCE.to_owned(), detail)]));
    match body {
        RequestBody::CreateTopics(request) if !request.validate_only => Some(Details::new()),
        RequestBody::DeleteTopics(_)
        | RequestBody::DeleteRecords(_)
        | RequestBody::DeleteGroups(_)
        | RequestBody::WriteTxnMarkers(_) => Some(Details::new()),
        RequestBody::CreatePartitions(request) if !request.validate_only => {
            Some(request.topics.iter().map(|it| (it.name.clone(), format!("{} partitions", it.count))).collect_map())
        }
        RequestBody::AlterConfigs(request) if !request.validate_only => {
            let resources = request.resources.iter();
            Some(
                resources
                    .map(|it| (it.resource_name.clone(), join(&mut it.configs.iter().map(|it| &*it.name))))
                    .collect_map(),
            )
        }
        RequestBody::IncrementalAlterConfigs(request) if !request.validate_only => {
            let resources = request.resources.iter();
            Some(
                resources
                    .map(|it| (it.resource_name.clone(), join(&mut it.configs.iter().map(|it| &*it.name))))
                    .collect_map(),
            )
        }
        RequestBody::AlterPartitionReassignments(request) => Some(reassignment_details(request)),
        RequestBody::ElectLeaders(request) => match Mode::of(request.election_type)? {
            Mode::Preferred => of_cluster("preferred election".to_owned()),
            Mode::Unclean { is_dry_run: false, .. } => of_cluster("unclean election".to_owned()),
            Mode::Unclean { is_dry_run: true, .. } => None,
        },
        RequestBody::OffsetDelete(request) => {
            Some(Details::from([(request.group_id.clone(), join(&mut request.topics.iter().map(|it| &*it.name)))]))
        }
        RequestBody::AlterShareGroupOffsets(request) => Some(Details::from([(
            request.group_id.clone(),
            join(&mut request.topics.iter().map(|it| &*it.topic_name)),
        )])),
        RequestBody::DeleteShareGroupOffsets(request) => Some(Details::from([(
            request.group_id.clone(),
            join(&mut request.topics.iter().map(|it| &*it.topic_name)),
        )])),
        RequestBody::UpdateFeatures(request) if !request.validate_only => {
            of_cluster(join(&mut request.feature_updates.iter().map(|it| &*it.feature)))
        }
        RequestBody::AddRaftVoter(request) => of_cluster(format!("broker {}", request.voter_id)),
        RequestBody::RemoveRaftVoter(request) => of_cluster(format!("broker {}", request.voter_id)),
        RequestBody::UnregisterBroker(request) => of_cluster(match DrainAction::from_code(request.action.into()) {
            Some(DrainAction::Decommission) => format!("decommission broker {}", request.broker_id),
            Some(DrainAction::Cancel) => format!("cancel the decommission of broker {}", request.broker_id),
            Some(DrainAction::Unregister) | None => match Takeover::from_action(request.action) {
                Some(Takeover { accepts_loss: true }) => "take over the object store, accepting data loss".to_owned(),
                Some(Takeover { accepts_loss: false }) => "take over the object store".to_owned(),
                None => format!("broker {}", request.broker_id),
            },
        }),
        _ => None,
    }
}

/// Describes the change of each partition, under the name `topic-index`.
fn reassignment_details(request: &AlterPartitionReassignmentsRequest) -> Details {
    let mut details = Details::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let change = match partition.replicas.as_deref() {
                None => "cancel".to_owned(),
                Some([]) if partition.unpin => "unpin".to_owned(),
                Some([]) => format!("replication factor {}", partition.replication_factor),
                Some(brokers) => format!("brokers {brokers:?}"),
            };
            details.entry(partition_name(&topic.name, partition.partition_index)).or_insert(change);
        }
    }
    details
}

/// The topic's name is shortened, because a request holds it only once for any number of partitions.
fn partition_name(topic: &str, index: i32) -> String {
    format!("{}-{index}", topic.chars().take(NAME_BYTES_MAX).collect::<String>())
}

/// Records the result for each partition of a reassignment or an election.
fn partition_results(cx: &mut Cx<'_>, caller: &Caller, details: &Details, body: &ResponseBody) {
    let mut log = |topic: &str, index: i32, code: i16| {
        let name = partition_name(topic, index);
        let change = details.get(&name).or(details.get(CLUSTER_RESOURCE)).map_or("", String::as_str);
        if code != ErrorCode::ElectionNotNeeded.code() {
            changed(cx, caller, Alter, CLUSTER, &format!("{name}: {change}"), code);
        }
    };
    match body {
        ResponseBody::AlterPartitionReassignments(response) => {
            for topic in &response.responses {
                topic.partitions.iter().for_each(|it| log(&topic.name, it.partition_index, it.error_code));
            }
        }
        ResponseBody::ElectLeaders(response) => {
            for topic in &response.replica_election_results {
                topic.partition_result.iter().for_each(|it| log(&topic.topic, it.partition_id, it.error_code));
            }
        }
        _ => {}
    }
}

/// Records the result of each change in a response.
pub(super) fn results(cx: &mut Cx<'_>, caller: &Caller, details: &Details, body: &ResponseBody) {
    use ResourceType::{Group, Topic};
    let detail = |name: &str| details.get(name).map_or("", String::as_str);
    let any_error = |codes: &mut dyn Iterator<Item = i16>| codes.filter(|code| *code != 0).min().unwrap_or(0);
    let mut log =
        |operation, resource: Resource<'_>, detail: &str, code| changed(cx, caller, operation, resource, detail, code);
    match body {
        ResponseBody::CreateTopics(response) => {
            response.topics.iter().for_each(|it| log(Create, (Topic, &it.name), "", it.error_code));
        }
        ResponseBody::DeleteTopics(response) => {
            for it in &response.responses {
                log(Delete, (Topic, &it.name.clone().unwrap_or_else(|| it.topic_id.to_string())), "", it.error_code);
            }
        }
        ResponseBody::CreatePartitions(response) => {
            response.results.iter().for_each(|it| log(Alter, (Topic, &it.name), detail(&it.name), it.error_code));
        }
        ResponseBody::DeleteRecords(response) => {
            for topic in &response.topics {
                log(Delete, (Topic, &topic.name), "", any_error(&mut topic.partitions.iter().map(|it| it.error_code)));
            }
        }
        ResponseBody::AlterConfigs(AlterConfigsResponse { responses, .. })
        | ResponseBody::IncrementalAlterConfigs(IncrementalAlterConfigsResponse { responses, .. }) => {
            for it in responses {
                log(
                    AlterConfigs,
                    config_resource(it.resource_type, &it.resource_name),
                    detail(&it.resource_name),
                    it.error_code,
                );
            }
        }
        ResponseBody::DeleteGroups(response) => {
            response.results.iter().for_each(|it| log(Delete, (Group, &it.group_id), "", it.error_code));
        }
        ResponseBody::OffsetDelete(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            let code = any_error(&mut partitions.chain([response.error_code]));
            details.iter().for_each(|(group, topics)| log(Delete, (Group, group), topics, code));
        }
        ResponseBody::AlterShareGroupOffsets(response) => {
            let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            let code = any_error(&mut codes.chain([response.error_code]));
            details.iter().for_each(|(group, topics)| log(AclOperation::Read, (Group, group), topics, code));
        }
        ResponseBody::DeleteShareGroupOffsets(response) => {
            let code = any_error(&mut response.responses.iter().map(|it| it.error_code).chain([response.error_code]));
            details.iter().for_each(|(group, topics)| log(Delete, (Group, group), topics, code));
        }
        ResponseBody::WriteTxnMarkers(response) => {
            for marker in &response.markers {
                let mut codes = marker.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
                log(Alter, CLUSTER, &format!("producer {}", marker.producer_id), any_error(&mut codes));
            }
        }
        ResponseBody::UpdateFeatures(response) => log(Alter, CLUSTER, detail(CLUSTER_RESOURCE), response.error_code),
        ResponseBody::RemoveRaftVoter(response) => log(Alter, CLUSTER, detail(CLUSTER_RESOURCE), response.error_code),
        ResponseBody::UnregisterBroker(response) => log(Alter, CLUSTER, detail(CLUSTER_RESOURCE), response.error_code),
        ResponseBody::AddRaftVoter(response) => log(Alter, CLUSTER, detail(CLUSTER_RESOURCE), response.error_code),
        _ => partition_results(cx, caller, details, body),
    }
}
