//! Builds the requests that change users, ACLs and quotas.

use tidelog_core::kafka::RequestBody;
use tidelog_core::kafka::messages::*;
use tidelog_core::rng::Rng;
use tidelog_core::security::AclOperation::{self, All, Describe, DescribeConfigs, IdempotentWrite, Read, Write};
use tidelog_core::security::PatternType::{self, Literal, Prefixed};
use tidelog_core::security::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use tidelog_core::security::{AclPermission, CLUSTER_RESOURCE};

use super::{build, one};
use crate::scenario::security::{ITERATIONS, SALT, SALTED_PASSWORDS, TENANT_TOPICS, USERS};

/// A topic that never exists, so every operation on it may be allowed.
pub(super) const MISSING_TOPIC: &str = "team-missing";

type Pattern = (ResourceType, PatternType, &'static str);

/// The operations that may be allowed. None of them can disturb another workload.
const GRANTS: &[(Pattern, &[AclOperation])] = &[
    ((Topic, Literal, TENANT_TOPICS[0]), &[Read, Write, Describe, DescribeConfigs]),
    ((Topic, Literal, TENANT_TOPICS[1]), &[Read, Write]),
    ((Topic, Prefixed, "team-"), &[Read, Write]),
    ((Topic, Prefixed, "te"), &[Read, Describe]),
    ((Topic, Literal, "*"), &[Read, Describe, DescribeConfigs]),
    ((Topic, Literal, MISSING_TOPIC), &[All, AclOperation::Alter, AclOperation::AlterConfigs, AclOperation::Delete]),
    ((Group, Prefixed, "team-"), &[All, Read, Describe]),
    ((TransactionalId, Prefixed, "team-"), &[Write, Describe]),
    ((Cluster, Literal, CLUSTER_RESOURCE), &[Describe, DescribeConfigs, IdempotentWrite]),
];

fn acl(
    user: &str,
    permission: AclPermission,
    operation: AclOperation,
    (resource, pattern, name): Pattern,
) -> AclCreation {
    build::<AclCreation>(|it| {
        (it.resource_type, it.resource_pattern_type, it.resource_name) = (resource.code(), pattern.code(), name.into());
        (it.principal, it.host) = (format!("User:{user}"), "*".to_owned());
        (it.operation, it.permission_type) = (operation.code(), permission.code());
    })
}

fn create_acls(acls: impl Iterator<Item = AclCreation>) -> RequestBody {
    build::<CreateAclsRequest>(|it| it.creations = acls.collect()).into()
}

fn delete_acls(user: Option<&str>, permission: AclPermission, operation: AclOperation) -> RequestBody {
    let filter = build::<DeleteAclsFilter>(|it| {
        (it.resource_type_filter, it.pattern_type_filter) = (ResourceType::Any.code(), PatternType::Any.code());
        (it.operation, it.permission_type) = (operation.code(), permission.code());
        it.principal_filter = user.map(|user| format!("User:{user}"));
    });
    build::<DeleteAclsRequest>(|it| it.filters.push(filter)).into()
}

fn create_users() -> RequestBody {
    let users = USERS.iter().zip(SALTED_PASSWORDS.iter()).map(|((user, mechanism), salted)| {
        build::<ScramCredentialUpsertion>(|it| {
            (it.name, it.mechanism, it.iterations) = ((*user).to_owned(), mechanism.code(), ITERATIONS.cast_signed());
            (it.salt, it.salted_password) = (SALT.into(), salted.clone());
        })
    });
    build::<AlterUserScramCredentialsRequest>(|it| it.upsertions = users.collect()).into()
}

/// Sets a quota, or removes it if `rate` is zero.
fn set_quota(user: &str, key: &str, rate: u32) -> RequestBody {
    let value = f64::from(rate).to_bits().cast_signed();
    let entry = build::<ClientQuotaAlteration>(|it| {
        it.entity.push(EntityData { entity_type: "user".to_owned(), entity_name: Some(user.to_owned()) });
        it.ops.push(build::<ClientQuotaOperation>(|it| {
            (it.key, it.value, it.remove) = (key.to_owned(), value, rate == 0)
        }));
    });
    build::<AlterClientQuotasRequest>(|it| it.entries.push(entry)).into()
}

/// Sets the guest's produce quota, or removes it if `rate` is zero.
pub(super) fn guest_quota(rate: u32) -> RequestBody {
    set_quota(USERS[2].0, "producer_byte_rate", rate)
}

/// The requests after which each tenant can use its topic.
pub(super) fn restore() -> [RequestBody; 3] {
    let rights = USERS.iter().zip(TENANT_TOPICS).flat_map(|((user, _), topic)| {
        [Read, Write].map(|operation| acl(user, AclPermission::Allow, operation, (Topic, Literal, topic)))
    });
    [create_users(), delete_acls(None, AclPermission::Deny, AclOperation::Any), create_acls(rights)]
}

pub(super) fn draw(rng: &mut Rng) -> RequestBody {
    let (user, mechanism) = one(rng, &USERS);
    let principal = one(rng, &[user, user, USERS[2].0, "*"]);
    match rng.below(16) {
        0..=5 => create_acls((0..rng.between(1, 3)).map(|_| {
            let (pattern, operations) = one(rng, GRANTS);
            let permission = if rng.per_mille(200) { AclPermission::Deny } else { AclPermission::Allow };
            let mut acl = acl(principal, permission, one(rng, operations), pattern);
            if rng.per_mille(100) {
                acl.host = "192.0.2.1".to_owned();
            }
            acl
        })),
        6..=8 => delete_acls(Some(principal), AclPermission::Any, one(rng, &[AclOperation::Any, Read, Write])),
        9 => {
            let deletion =
                build::<ScramCredentialDeletion>(|it| (it.name, it.mechanism) = (user.into(), mechanism.code()));
            build::<AlterUserScramCredentialsRequest>(|it| it.deletions.push(deletion)).into()
        }
        10 | 11 => set_quota(user, one(rng, &["producer_byte_rate", "consumer_byte_rate"]), one(rng, &[0, 600, 1_500])),
        12 => create_users(),
        _ => restore()[rng.below(3) as usize].clone(),
    }
}
