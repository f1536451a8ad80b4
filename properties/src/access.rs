//! A reference model of ACLs, users and quotas, written independently of the broker.
//!
//! [`AccessModel`] keeps ACLs in a plain list and scans it for every decision. It predicts the authorization errors of
//! a request, and checks that a response shows only what its client may see.

mod rights;
mod shown;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{AclCreation, DeleteAclsFilter};
use tidelog_protocol::kafka::{ErrorCode, Request, RequestBody, Response};
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType};

use rights::Right;
pub use shown::has_content_despite_denial;

/// The authorization error of each resource type.
const ERRORS: [(ResourceType, ErrorCode); 4] = [
    (ResourceType::Topic, ErrorCode::TopicAuthorizationFailed),
    (ResourceType::Group, ErrorCode::GroupAuthorizationFailed),
    (ResourceType::Cluster, ErrorCode::ClusterAuthorizationFailed),
    (ResourceType::TransactionalId, ErrorCode::TransactionalIdAuthorizationFailed),
];

/// The topics that a broker knows.
pub type Topics = BTreeMap<TopicId, String>;

/// The security state after some prefix of the controller's log. It denies whatever no ACL allows. It covers ACLs for
/// all hosts, and quotas of named users.
#[derive(Clone, Debug, Default)]
pub struct AccessModel {
    acls: Vec<AclCreation>,
    /// The salt of each user's credential for each mechanism.
    credentials: BTreeMap<(String, i8), Vec<u8>>,
    quotas: BTreeMap<(String, String), u64>,
}

impl AccessModel {
    /// Applies a valid admin request. Filters must not use MATCH.
    pub fn apply(&mut self, request: &RequestBody) {
        match request {
            RequestBody::CreateAcls(request) => {
                self.acls.retain(|acl| !request.creations.contains(acl));
                self.acls.extend(request.creations.iter().cloned());
            }
            RequestBody::DeleteAcls(request) => {
                self.acls.retain(|acl| !request.filters.iter().any(|it| selects(it, acl)))
            }
            RequestBody::AlterUserScramCredentials(request) => {
                request.deletions.iter().for_each(|it| _ = self.credentials.remove(&(it.name.clone(), it.mechanism)));
                self.credentials
                    .extend(request.upsertions.iter().map(|it| ((it.name.clone(), it.mechanism), it.salt.to_vec())));
            }
            RequestBody::AlterClientQuotas(request) => {
                for (entry, operation) in request.entries.iter().flat_map(|it| it.ops.iter().map(move |op| (it, op))) {
                    let user = entry.entity.iter().find_map(|it| it.entity_name.clone()).unwrap_or_default();
                    let key = (user, operation.key.clone());
                    match operation.remove {
                        true => self.quotas.remove(&key),
                        false => self.quotas.insert(key, f64::from_bits(operation.value.cast_unsigned()) as u64),
                    };
                }
            }
            _ => {}
        }
    }

    /// Whether the user has a credential.
    pub fn has_user(&self, user: &str) -> bool {
        self.credentials.keys().any(|(name, _)| name == user)
    }

    /// Whether a current credential of the user has this salt.
    pub fn has_salt(&self, user: &str, salt: &[u8]) -> bool {
        self.credentials.iter().any(|((name, _), known)| name == user && known == salt)
    }

    /// A user's quota, such as `producer_byte_rate`, in bytes per second.
    pub fn quota(&self, user: &str, key: &str) -> Option<u64> {
        self.quotas.get(&(user.to_owned(), key.to_owned())).copied()
    }

    /// Whether the user may perform the operation on the resource.
    pub fn allows(&self, user: &str, operation: AclOperation, resource: ResourceType, name: &str) -> bool {
        use AclOperation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let covers = |acl: &AclCreation| match acl.resource_pattern_type == PatternType::Prefixed.code() {
            true => name.starts_with(&acl.resource_name),
            false => acl.resource_name == name || acl.resource_name == "*",
        };
        let has = |permission: AclPermission, operations: &[AclOperation]| {
            self.acls.iter().any(|acl| {
                (acl.resource_type, acl.permission_type) == (resource.code(), permission.code())
                    && operations.iter().any(|it| it.code() == acl.operation)
                    && acl.host == "*"
                    && [Some(user), Some("*")].contains(&acl.principal.strip_prefix("User:"))
                    && covers(acl)
            })
        };
        let sufficient: &[AclOperation] = match operation {
            Describe => &[All, Describe, Read, Write, Delete, Alter],
            DescribeConfigs => &[All, DescribeConfigs, AlterConfigs],
            _ => &[All, operation],
        };
        has(AclPermission::Allow, sufficient) && !has(AclPermission::Deny, &[All, operation])
    }

    fn has_right(&self, user: &str, right: &Right) -> bool {
        let allows = |name: &str| self.allows(user, right.operation, right.resource, name);
        match &right.name {
            Some(name) => allows(name),
            None => {
                self.acls.iter().any(|acl| allows(&acl.resource_name) || allows(&format!("{}?", acl.resource_name)))
            }
        }
    }

    /// The authorization errors that the response to a request must contain.
    pub fn expected_errors(
        &self,
        user: &str,
        request: &Request,
        topics: &Topics,
        auto_create: bool,
    ) -> BTreeSet<ErrorCode> {
        let items = rights::required(request, topics, auto_create);
        let unmet =
            items.iter().filter_map(|item| item.iter().find(|any| !any.iter().any(|it| self.has_right(user, it))));
        unmet
            .filter_map(|any| ERRORS.iter().find(|(resource, _)| *resource == any[0].resource))
            .map(|it| it.1)
            .collect()
    }

    /// Describes a right that the user lacks, although the response shows or confirms something that needs it.
    pub fn missing_right(&self, user: &str, response: &Response) -> Option<String> {
        let mut shown = shown::rights(&response.body).into_iter();
        let Right { operation, resource, name } =
            shown.find(|any| !any.iter().any(|it| self.has_right(user, it)))?.remove(0);
        Some(format!("{operation:?} on {resource:?} {}", name.unwrap_or_default()))
    }
}

/// The authorization errors in a response, other than for the configs of a created topic.
pub fn authorization_errors(response: &Response) -> BTreeSet<ErrorCode> {
    let mut codes = BTreeSet::new();
    match &response.body {
        tidelog_protocol::kafka::ResponseBody::CreateTopics(body) => {
            codes.extend(body.topics.iter().map(|it| it.error_code))
        }
        _ => response.for_each_error(|code| _ = codes.insert(code)),
    }
    ERRORS.into_iter().map(|(_, error)| error).filter(|error| codes.contains(&error.code())).collect()
}

fn selects(filter: &DeleteAclsFilter, acl: &AclCreation) -> bool {
    let codes = [
        (filter.resource_type_filter, acl.resource_type),
        (filter.pattern_type_filter, acl.resource_pattern_type),
        (filter.operation, acl.operation),
        (filter.permission_type, acl.permission_type),
    ];
    let texts = [
        (&filter.resource_name_filter, &acl.resource_name),
        (&filter.principal_filter, &acl.principal),
        (&filter.host_filter, &acl.host),
    ];
    // All four enumerations have the same number for ANY.
    codes.iter().all(|(wanted, code)| wanted == code || *wanted == AclOperation::Any.code())
        && texts.iter().all(|(wanted, text)| wanted.as_ref().is_none_or(|wanted| wanted == *text))
}
