//! Authorizes the config APIs, and builds the denials of cluster-wide changes that report an error for each item.

use tidelog_protocol::security::AclOperation::{AlterConfigs, DescribeConfigs};

use super::check::{Check, Decision, message};
use crate::collections::sorted_distinct;
use crate::kafka::messages::*;
use crate::requests::audit::config_resource;
use crate::requests::unsupported::build;

pub(super) fn describe_configs(check: &mut Check<'_>, request: &mut DescribeConfigsRequest) -> Decision {
    let denial = |it: &DescribeConfigsResource| {
        Some(DescribeConfigsResult {
            error_code: check
                .resource(DescribeConfigs, config_resource(it.resource_type, &it.resource_name))
                .err()?
                .code(),
            error_message: message(),
            resource_type: it.resource_type,
            resource_name: it.resource_name.clone(),
            configs: Vec::new(),
        })
    };
    Decision::per_item(&mut request.resources, |it: &mut DescribeConfigsResponse| &mut it.results, denial)
}

fn denied_change(check: &mut Check<'_>, resource_type: i8, name: &str) -> Option<AlterConfigsResourceResponse> {
    let error_code = check.resource(AlterConfigs, config_resource(resource_type, name)).err()?.code();
    Some(AlterConfigsResourceResponse {
        error_code,
        error_message: message(),
        resource_type,
        resource_name: name.to_owned(),
    })
}

pub(super) fn alter_configs(check: &mut Check<'_>, request: &mut AlterConfigsRequest) -> Decision {
    let denial = |it: &AlterConfigsResource| denied_change(check, it.resource_type, &it.resource_name);
    Decision::per_item(&mut request.resources, |it: &mut AlterConfigsResponse| &mut it.responses, denial)
}

pub(super) fn alter_configs_incrementally(
    check: &mut Check<'_>,
    request: &mut IncrementalAlterConfigsRequest,
) -> Decision {
    let denial = |it: &IncrementalAlterConfigsResource| denied_change(check, it.resource_type, &it.resource_name);
    Decision::per_item(&mut request.resources, |it: &mut IncrementalAlterConfigsResponse| &mut it.responses, denial)
}

pub(super) fn create_acls(request: &CreateAclsRequest, code: i16) -> CreateAclsResponse {
    let result = build::<AclCreationResult>(|it| it.error_code = code);
    build::<CreateAclsResponse>(|it| it.results = vec![result; request.creations.len()])
}

pub(super) fn delete_acls(request: &DeleteAclsRequest, code: i16) -> DeleteAclsResponse {
    let result = build::<DeleteAclsFilterResult>(|it| it.error_code = code);
    build::<DeleteAclsResponse>(|it| it.filter_results = vec![result; request.filters.len()])
}

pub(super) fn users(request: &AlterUserScramCredentialsRequest, code: i16) -> AlterUserScramCredentialsResponse {
    let users = request.deletions.iter().map(|it| &it.name).chain(request.upsertions.iter().map(|it| &it.name));
    let result =
        |user: &String| build::<AlterUserScramCredentialsResult>(|it| (it.user, it.error_code) = (user.clone(), code));
    let results = sorted_distinct(users).into_iter().map(result).collect();
    build::<AlterUserScramCredentialsResponse>(|it| it.results = results)
}

pub(super) fn quotas(request: &AlterClientQuotasRequest, code: i16) -> AlterClientQuotasResponse {
    let result = |entry: &ClientQuotaAlteration| {
        build::<ClientQuotaAlterationResult>(|it| (it.entity, it.error_code) = (entry.entity.clone(), code))
    };
    build::<AlterClientQuotasResponse>(|it| it.entries = request.entries.iter().map(result).collect())
}

pub(super) fn reassignments(
    request: &AlterPartitionReassignmentsRequest,
    code: i16,
) -> AlterPartitionReassignmentsResponse {
    let partition =
        |index| build::<ReassignablePartitionResponse>(|it| (it.partition_index, it.error_code) = (index, code));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| partition(it.partition_index)).collect();
        build::<ReassignableTopicResponse>(|it| (it.name, it.partitions) = (topic.name.clone(), partitions))
    });
    build::<AlterPartitionReassignmentsResponse>(|it| (it.error_code, it.responses) = (code, topics.collect()))
}

pub(super) fn elections(request: &ElectLeadersRequest, code: i16) -> ElectLeadersResponse {
    let partition =
        |&index| build::<ElectLeadersPartitionResult>(|it| (it.partition_id, it.error_code) = (index, code));
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(partition).collect();
        build::<ElectLeadersTopicResult>(|it| (it.topic, it.partition_result) = (topic.topic.clone(), partitions))
    });
    build::<ElectLeadersResponse>(|it| (it.error_code, it.replica_election_results) = (code, topics.collect()))
}
