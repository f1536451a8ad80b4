//! Builds the requests that change users, ACLs and quotas.

use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::AclOperation::{
    self, All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    Write,
};
use tidelog_protocol::security::PatternType::{self, Literal, Prefixed};
use tidelog_protocol::security::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use tidelog_protocol::security::{AclPermission, CLUSTER_RESOURCE, ScramMechanism};

use super::one;
use crate::scenario::security::{ITERATIONS, SALT, SALTED_PASSWORDS, SANDBOX_PREFIX, TENANT_TOPICS, USERS};
use crate::workload::resources::Resources;

/// A topic that never exists, so every operation on it may be allowed.
pub(super) const MISSING_TOPIC: &str = "team-missing";

pub(super) const TENANT: &str = USERS[0].0;
/// The guest that aims at the resources of the other workloads. It may at most read or describe them.
pub(super) const OUTSIDER: &str = "outsider";
/// The guest that may have any right on the cluster, and sends only requests that change nothing.
pub(super) const DEPUTY: &str = "deputy";
pub(super) const PRODUCE_QUOTA: &str = "producer_byte_rate";
pub(super) const FETCH_QUOTA: &str = "consumer_byte_rate";

pub(super) type Pattern<'a> = (ResourceType, PatternType, &'a str);

/// The operations that may be allowed. None of them can disturb another workload.
const GRANTS: &[(Pattern<'static>, &[AclOperation])] = &[
    ((Topic, Literal, TENANT_TOPICS[0]), &[Read, Write, Describe, DescribeConfigs]),
    ((Topic, Literal, TENANT_TOPICS[1]), &[Read, Write]),
    ((Topic, Prefixed, "team-"), &[Read, Write]),
    ((Topic, Prefixed, "te"), &[Read, Describe]),
    ((Topic, Literal, "*"), &[Read, Describe, DescribeConfigs]),
    ((Topic, Literal, MISSING_TOPIC), &[All, Alter, AlterConfigs, Delete]),
    ((Group, Prefixed, "team-"), &[All, Read, Describe]),
    ((TransactionalId, Prefixed, "team-"), &[Write, Describe]),
    ((Cluster, Literal, CLUSTER_RESOURCE), &[Describe, DescribeConfigs, IdempotentWrite]),
];

pub(super) fn acl(
    user: &str,
    permission: AclPermission,
    operation: AclOperation,
    (resource, pattern, name): Pattern<'_>,
) -> AclCreation {
    AclCreation {
        resource_type: resource.code(),
        resource_pattern_type: pattern.code(),
        resource_name: name.into(),
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: operation.code(),
        permission_type: permission.code(),
    }
}

pub(super) fn create_acls(acls: impl Iterator<Item = AclCreation>) -> RequestBody {
    CreateAclsRequest { creations: acls.collect() }.into()
}

pub(super) fn delete_acls(user: Option<&str>, permission: AclPermission, operation: AclOperation) -> RequestBody {
    let filter = DeleteAclsFilter {
        resource_type_filter: ResourceType::Any.code(),
        pattern_type_filter: PatternType::Any.code(),
        operation: operation.code(),
        permission_type: permission.code(),
        principal_filter: user.map(|user| format!("User:{user}")),
        ..Default::default()
    };
    DeleteAclsRequest { filters: vec![filter] }.into()
}

pub(super) fn delete_all_acls(user: Option<&str>) -> RequestBody {
    delete_acls(user, AclPermission::Any, AclOperation::Any)
}

pub(super) fn describe_acls() -> RequestBody {
    DescribeAclsRequest {
        resource_type_filter: ResourceType::Any.code(),
        pattern_type_filter: PatternType::Any.code(),
        operation: AclOperation::Any.code(),
        permission_type: AclPermission::Any.code(),
        ..Default::default()
    }
    .into()
}

pub(super) fn allow_everything() -> RequestBody {
    let patterns = [(Topic, Literal, "*"), (Group, Literal, "*"), (Cluster, Literal, CLUSTER_RESOURCE)];
    create_acls(patterns.into_iter().map(|pattern| acl("*", AclPermission::Allow, All, pattern)))
}

pub(super) fn delete_user(user: &str, mechanism: ScramMechanism) -> RequestBody {
    let deletion = ScramCredentialDeletion { name: user.into(), mechanism: mechanism.code() };
    AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() }.into()
}

fn create_users() -> RequestBody {
    let users = USERS.iter().zip(SALTED_PASSWORDS.iter()).map(|((user, mechanism), salted)| ScramCredentialUpsertion {
        name: (*user).to_owned(),
        mechanism: mechanism.code(),
        iterations: ITERATIONS.cast_signed(),
        salt: SALT.into(),
        salted_password: salted.clone(),
    });
    AlterUserScramCredentialsRequest { upsertions: users.collect(), ..Default::default() }.into()
}

/// Sets a quota, or removes it if `rate` is zero.
pub(super) fn set_quota(user: &str, key: &str, rate: u32) -> RequestBody {
    let value = f64::from(rate).to_bits().cast_signed();
    let entry = ClientQuotaAlteration {
        entity: vec![EntityData { entity_type: "user".to_owned(), entity_name: Some(user.to_owned()) }],
        ops: vec![ClientQuotaOperation { key: key.to_owned(), value, remove: rate == 0 }],
    };
    AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }.into()
}

/// Sets the guest's produce quota, or removes it if `rate` is zero.
pub(super) fn guest_quota(rate: u32) -> RequestBody {
    set_quota(USERS[2].0, PRODUCE_QUOTA, rate)
}

/// The requests after which each tenant can use its topic.
pub(super) fn restore() -> [RequestBody; 3] {
    let rights = USERS.iter().zip(TENANT_TOPICS).flat_map(|((user, _), topic)| {
        [Read, Write].map(|operation| acl(user, AclPermission::Allow, operation, (Topic, Literal, topic)))
    });
    [create_users(), delete_acls(None, AclPermission::Deny, AclOperation::Any), create_acls(rights)]
}

/// Draws a change. With `has_sql`, no ACL for all topics names all users.
pub(super) fn draw(rng: &mut Rng, has_sql: bool) -> RequestBody {
    let (user, mechanism) = one(rng, &USERS);
    let principal = one(rng, &[user, user, USERS[2].0, "*"]);
    match rng.below(16) {
        0..=5 => create_acls((0..rng.between(1, 3)).map(|_| {
            let (pattern, operations) = one(rng, GRANTS);
            let permission = if rng.per_mille(200) { AclPermission::Deny } else { AclPermission::Allow };
            let principal = if has_sql && principal == "*" && pattern.2 == "*" { user } else { principal };
            let mut acl = acl(principal, permission, one(rng, operations), pattern);
            if rng.per_mille(100) {
                acl.host = "192.0.2.1".to_owned();
            }
            acl
        })),
        6..=8 => delete_acls(Some(principal), AclPermission::Any, one(rng, &[AclOperation::Any, Read, Write])),
        9 => delete_user(user, mechanism),
        10 | 11 => set_quota(user, one(rng, &[PRODUCE_QUOTA, FETCH_QUOTA]), one(rng, &[0, 600, 1_500])),
        12 => create_users(),
        _ => restore()[rng.below(3) as usize].clone(),
    }
}

/// The requests that replace all rights of the outsider or of the deputy.
pub(super) fn redraw_rights(resources: &Resources, rng: &mut Rng) -> [RequestBody; 2] {
    let user = one(rng, &[OUTSIDER, DEPUTY]);
    let cluster = (Cluster, Literal, CLUSTER_RESOURCE);
    let mut choices: Vec<(Pattern<'_>, &[AclOperation])> = vec![
        ((Group, Prefixed, SANDBOX_PREFIX), &[Read, Describe, Delete]),
        ((TransactionalId, Prefixed, SANDBOX_PREFIX), &[Write, Describe]),
    ];
    if user == DEPUTY {
        choices
            .push((cluster, &[Alter, AlterConfigs, ClusterAction, Create, Describe, DescribeConfigs, IdempotentWrite]));
        choices.push((
            (Topic, Literal, MISSING_TOPIC),
            &[Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write],
        ));
    } else {
        choices.push((cluster, &[Describe, DescribeConfigs, IdempotentWrite]));
        choices.extend(resources.topics().map(|name| ((Topic, Literal, name), &[Read, Describe, DescribeConfigs][..])));
        choices.extend(resources.groups().take(8).map(|name| ((Group, Literal, name), &[Describe][..])));
        choices.extend(resources.transactional_ids().map(|name| ((TransactionalId, Literal, name), &[Describe][..])));
    }
    let mut acls = vec![acl(user, AclPermission::Allow, Describe, (Group, Literal, MISSING_TOPIC))];
    for (pattern, operations) in choices {
        let odds = if user == DEPUTY || pattern.2 == SANDBOX_PREFIX { 350 } else { 200 };
        for operation in operations {
            acls.extend(rng.per_mille(odds).then(|| acl(user, AclPermission::Allow, *operation, pattern)));
        }
    }
    [delete_all_acls(Some(user)), create_acls(acls.into_iter())]
}
