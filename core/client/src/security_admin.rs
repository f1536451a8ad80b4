//! Builds the requests for ACLs, SCRAM users and quotas, and interprets their responses.

use super::api::{Acl, AclFilter, Outcome, QuotaEntity, Quotas, SecurityOperation};
use super::replies::{AdminReply, classify_error, incomplete_response};
use tidelog_protocol::collections::{CollectTree, SharedSort};
use tidelog_protocol::kafka::messages::{
    AclCreation, AlterClientQuotasRequest, AlterUserScramCredentialsRequest, ClientQuotaAlteration,
    ClientQuotaOperation, ComponentData, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    DescribeClusterRequest, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, EntityData,
    MetadataRequest, MetadataRequestTopic, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType, ScramMechanism};

/// The ways in which DescribeClientQuotas matches a name.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

pub(super) fn is_mutation(operation: &SecurityOperation) -> bool {
    use SecurityOperation::{DescribeAcls, DescribeClusterRights, DescribeQuotas, DescribeTopicRights, DescribeUsers};
    !matches!(
        operation,
        DescribeAcls(_) | DescribeUsers | DescribeQuotas(_) | DescribeClusterRights | DescribeTopicRights(_)
    )
}

/// Returns all strings that the request would contain.
pub(super) fn names(operation: &SecurityOperation) -> Vec<&String> {
    fn of_filter(filter: &AclFilter) -> impl Iterator<Item = &String> {
        [&filter.resource_name, &filter.principal, &filter.host].into_iter().flatten()
    }
    fn of_entity(entity: &QuotaEntity) -> impl Iterator<Item = &String> {
        entity.keys().chain(entity.values().flatten())
    }
    match operation {
        SecurityOperation::CreateAcls(acls) => {
            acls.iter().flat_map(|acl| [&acl.resource_name, &acl.principal, &acl.host]).collect()
        }
        SecurityOperation::DeleteAcls(filters) => filters.iter().flat_map(of_filter).collect(),
        SecurityOperation::DescribeAcls(filter) => of_filter(filter).collect(),
        SecurityOperation::SetCredential { user, .. } | SecurityOperation::DeleteCredential { user, .. } => vec![user],
        SecurityOperation::DescribeUsers | SecurityOperation::DescribeClusterRights => Vec::new(),
        SecurityOperation::DescribeTopicRights(topic) => vec![topic],
        SecurityOperation::AlterQuotas { entity, values } => {
            of_entity(entity).chain(values.iter().map(|(name, _)| name)).collect()
        }
        SecurityOperation::DescribeQuotas(entity) => of_entity(entity).collect(),
    }
}

pub(super) fn to_body(operation: &SecurityOperation) -> RequestBody {
    match operation.clone() {
        SecurityOperation::CreateAcls(acls) => {
            CreateAclsRequest { creations: acls.into_iter().map(creation).collect() }.into()
        }
        SecurityOperation::DeleteAcls(filters) => {
            DeleteAclsRequest { filters: filters.into_iter().map(deletion).collect() }.into()
        }
        SecurityOperation::DescribeAcls(filter) => DescribeAclsRequest {
            resource_type_filter: filter.resource_type.code(),
            resource_name_filter: filter.resource_name,
            pattern_type_filter: filter.pattern_type.code(),
            principal_filter: filter.principal,
            host_filter: filter.host,
            operation: filter.operation.code(),
            permission_type: filter.permission.code(),
        }
        .into(),
        SecurityOperation::SetCredential { user, mechanism, iterations, salt, salted_password } => {
            let (mut request, mut it) =
                (AlterUserScramCredentialsRequest::default(), ScramCredentialUpsertion::default());
            (it.name, it.mechanism, it.iterations) = (user, mechanism.code(), iterations.cast_signed());
            (it.salt, it.salted_password) = (salt, salted_password);
            request.upsertions.push(it);
            request.into()
        }
        SecurityOperation::DeleteCredential { user, mechanism } => {
            let (mut request, mut it) =
                (AlterUserScramCredentialsRequest::default(), ScramCredentialDeletion::default());
            (it.name, it.mechanism) = (user, mechanism.code());
            request.deletions.push(it);
            request.into()
        }
        SecurityOperation::DescribeUsers => DescribeUserScramCredentialsRequest::default().into(),
        SecurityOperation::DescribeClusterRights => {
            DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() }.into()
        }
        SecurityOperation::DescribeTopicRights(topic) => MetadataRequest {
            topics: Some(vec![MetadataRequestTopic { name: Some(topic), ..Default::default() }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        }
        .into(),
        SecurityOperation::AlterQuotas { entity, values } => alter_quotas(entity, values).into(),
        SecurityOperation::DescribeQuotas(entity) => {
            let components = entity.into_iter().map(|(entity_type, match_name)| {
                let match_type = if match_name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT };
                ComponentData { entity_type, match_type, match_name }
            });
            DescribeClientQuotasRequest { components: components.collect(), strict: false }.into()
        }
    }
}

fn creation(acl: Acl) -> AclCreation {
    AclCreation {
        resource_type: acl.resource_type.code(),
        resource_pattern_type: acl.pattern_type.code(),
        resource_name: acl.resource_name,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

fn deletion(filter: AclFilter) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: filter.resource_type.code(),
        pattern_type_filter: filter.pattern_type.code(),
        resource_name_filter: filter.resource_name,
        principal_filter: filter.principal,
        host_filter: filter.host,
        operation: filter.operation.code(),
        permission_type: filter.permission.code(),
    }
}

fn alter_quotas(entity: QuotaEntity, values: Vec<(String, Option<u64>)>) -> AlterClientQuotasRequest {
    let (mut request, mut entry) = (AlterClientQuotasRequest::default(), ClientQuotaAlteration::default());
    entry.entity.extend(entity.into_iter().map(|(entity_type, entity_name)| EntityData { entity_type, entity_name }));
    for (key, value) in values {
        let it = ClientQuotaOperation {
            key,
            value: (value.unwrap_or(0) as f64).to_bits().cast_signed(),
            remove: value.is_none(),
        };
        entry.ops.push(it);
    }
    request.entries.push(entry);
    request
}

pub(super) fn interpret(body: &ResponseBody) -> AdminReply {
    let result = match body {
        ResponseBody::CreateAcls(it) => altered(it.results.iter().map(|it| (it.error_code, &it.error_message))),
        ResponseBody::AlterClientQuotas(it) => altered(it.entries.iter().map(|it| (it.error_code, &it.error_message))),
        ResponseBody::AlterUserScramCredentials(it) => {
            altered(it.results.iter().map(|it| (it.error_code, &it.error_message)))
        }
        ResponseBody::DeleteAcls(response) => deleted_acls(response),
        ResponseBody::DescribeAcls(response) => described_acls(response),
        ResponseBody::DescribeUserScramCredentials(response) => users(response),
        ResponseBody::DescribeClientQuotas(response) => quotas(response),
        ResponseBody::DescribeCluster(response) => {
            check(response.error_code, &response.error_message).map(|()| rights(response.cluster_authorized_operations))
        }
        // A broker reports no operations for an invalid name, or for a topic that the client may not describe.
        ResponseBody::Metadata(response) => match response.topics.first() {
            Some(topic) => Ok(rights(topic.topic_authorized_operations)),
            None => Ok(rights(0)),
        },
        _ => return incomplete_response(),
    };
    result.map_or_else(|reply| *reply, AdminReply::Done)
}

/// Interprets a bit field of authorized operations (KIP-430).
fn rights(bits: i32) -> Outcome {
    let is_set = |it: &AclOperation| bits & (1 << it.code()) != 0;
    Outcome::Rights { operations: AclOperation::VALUES.iter().copied().filter(is_set).collect_set() }
}

type Interpreted<T> = Result<T, Box<AdminReply>>;

fn check(code: i16, message: &Option<String>) -> Interpreted<()> {
    classify_error(code, message.as_ref(), "the cluster", true).map_or(Ok(()), |reply| Err(reply.into()))
}

/// Succeeds if every item did. The brokers apply the valid items of a request even if they reject others.
fn altered<'a>(mut results: impl Iterator<Item = (i16, &'a Option<String>)> + Clone) -> Interpreted<Outcome> {
    let any_applied = results.clone().any(|(code, _)| code == 0);
    match results.try_for_each(|(code, message)| check(code, message)).map_err(|reply| *reply) {
        Ok(()) => Ok(Outcome::Altered),
        Err(AdminReply::Rejected(_, message)) if any_applied => Err(AdminReply::PartlyApplied(message).into()),
        Err(reply) => Err(reply.into()),
    }
}

fn acl([resource, pattern, operation, permission]: [i8; 4], [name, principal, host]: [&String; 3]) -> Option<Acl> {
    let rule = (AclOperation::from_code(operation)?, AclPermission::from_code(permission)?);
    Some(Acl::new(
        (ResourceType::from_code(resource)?, name, PatternType::from_code(pattern)?),
        (principal, host),
        rule,
    ))
}

fn sorted_acls(acls: impl Iterator<Item = Option<Acl>>) -> Option<Outcome> {
    let mut acls: Vec<Acl> = acls.collect::<Option<_>>()?;
    acls.shared_sort();
    acls.dedup();
    Some(Outcome::Acls { acls })
}

const UNKNOWN_ACL: &str = "the broker returned an ACL of a kind that this client does not know";

fn described_acls(response: &DescribeAclsResponse) -> Interpreted<Outcome> {
    check(response.error_code, &response.error_message)?;
    let acls = response.resources.iter().flat_map(|on| {
        on.acls.iter().map(|it| {
            let codes = [on.resource_type, on.pattern_type, it.operation, it.permission_type];
            acl(codes, [&on.resource_name, &it.principal, &it.host])
        })
    });
    sorted_acls(acls).ok_or_else(|| AdminReply::Rejected(ErrorCode::UnsupportedVersion, UNKNOWN_ACL.to_owned()).into())
}

fn deleted_acls(response: &DeleteAclsResponse) -> Interpreted<Outcome> {
    let matching = response.filter_results.iter().flat_map(|it| &it.matching_acls);
    let of_filters = response.filter_results.iter().map(|it| (it.error_code, &it.error_message));
    altered(of_filters.chain(matching.clone().map(|it| (it.error_code, &it.error_message))))?;
    let acls = matching.map(|it| {
        let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
        acl(codes, [&it.resource_name, &it.principal, &it.host])
    });
    sorted_acls(acls).ok_or_else(|| AdminReply::PartlyApplied(UNKNOWN_ACL.to_owned()).into())
}

fn users(response: &DescribeUserScramCredentialsResponse) -> Interpreted<Outcome> {
    check(response.error_code, &response.error_message)?;
    response.results.iter().try_for_each(|user| check(user.error_code, &user.error_message))?;
    let users = response.results.iter().map(|user| {
        let infos = user.credential_infos.iter();
        let known = infos.filter_map(|it| ScramMechanism::from_code(it.mechanism).zip(it.iterations.try_into().ok()));
        (user.user.clone(), known.collect_map())
    });
    Ok(Outcome::Users { users: users.collect_map() })
}

fn quotas(response: &DescribeClientQuotasResponse) -> Interpreted<Outcome> {
    check(response.error_code, &response.error_message)?;
    let quotas = response.entries.iter().flatten().map(|entry| Quotas {
        entity: entry.entity.iter().map(|it| (it.entity_type.clone(), it.entity_name.clone())).collect_map(),
        bits: entry.values.iter().map(|it| (it.key.clone(), it.value.cast_unsigned())).collect_map(),
    });
    let mut quotas: Vec<Quotas> = quotas.collect();
    quotas.shared_sort();
    Ok(Outcome::Quotas { quotas })
}
