//! One ACL, and the filters that select ACLs.

use std::fmt;

use tidelog_protocol::security::{AclOperation, AclPermission, CLUSTER_RESOURCE, PatternType, ResourceType};

use super::NAME_BYTES_MAX;

/// The resource name that matches all others.
pub(crate) const WILDCARD: &str = "*";

/// The numbers of a resource type, a pattern type, an operation and a permission, as a request carries them.
pub(crate) type Codes = [i8; 4];

/// The enumerated fields of an ACL or a filter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Kinds {
    pub(crate) resource: ResourceType,
    pub(crate) pattern: PatternType,
    pub(crate) operation: AclOperation,
    pub(crate) permission: AclPermission,
}

impl Kinds {
    pub(crate) fn parse([resource, pattern, operation, permission]: Codes) -> Result<Self, String> {
        let unknown = |field: &str, code: i8| format!("Unknown {field} {code}.");
        Ok(Self {
            resource: ResourceType::from_code(resource).ok_or_else(|| unknown("resource type", resource))?,
            pattern: PatternType::from_code(pattern).ok_or_else(|| unknown("pattern type", pattern))?,
            operation: AclOperation::from_code(operation).ok_or_else(|| unknown("operation", operation))?,
            permission: AclPermission::from_code(permission).ok_or_else(|| unknown("permission type", permission))?,
        })
    }

    pub(crate) fn codes(self) -> Codes {
        [self.resource.code(), self.pattern.code(), self.operation.code(), self.permission.code()]
    }
}

/// Allows or denies one operation on the resources that match a pattern.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Acl {
    pub(crate) kinds: Kinds,
    pub(crate) name: String,
    pub(crate) principal: String,
    pub(crate) host: String,
}

impl Acl {
    /// Validates the fields. The error is a message for the client.
    pub(crate) fn parse(codes: Codes, name: String, principal: String, host: String) -> Result<Self, String> {
        let kinds = Kinds::parse(codes)?;
        if kinds.resource == ResourceType::Any
            || !matches!(kinds.pattern, PatternType::Literal | PatternType::Prefixed)
            || kinds.operation == AclOperation::Any
            || kinds.permission == AclPermission::Any
        {
            return Err("ANY and MATCH are valid only in filters, not in an ACL.".to_owned());
        }
        if [&name, &principal, &host].iter().any(|text| text.len() > NAME_BYTES_MAX) {
            return Err(format!("The resource name, principal and host may each have {NAME_BYTES_MAX} bytes at most."));
        }
        if name.is_empty() {
            return Err("The resource name must not be empty.".to_owned());
        }
        if kinds.resource == ResourceType::Cluster && name != CLUSTER_RESOURCE {
            return Err(format!("Invalid name {name:?} for the cluster resource: must be {CLUSTER_RESOURCE}."));
        }
        if !principal.contains(':') {
            return Err(format!("Invalid principal {principal:?}: must have the form User:NAME."));
        }
        Ok(Self { kinds, name, principal, host })
    }

    /// The size that counts towards the limit on all ACLs.
    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.principal.len() + self.host.len() + 64
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kinds: Kinds { resource, pattern, operation, permission }, name, principal, host } = self;
        write!(f, "{permission:?} {principal} from host {host} to {operation:?} {resource:?} {name} ({pattern:?})")
    }
}

/// Selects ACLs. A field that is `None` or `Any` matches every value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AclFilter {
    pub(crate) kinds: Kinds,
    pub(crate) name: Option<String>,
    pub(crate) principal: Option<String>,
    pub(crate) host: Option<String>,
}

impl AclFilter {
    pub(crate) fn matches(&self, acl: &Acl) -> bool {
        let (wanted, kinds) = (self.kinds, acl.kinds);
        let name_matches = |name: &String| match (wanted.pattern, kinds.pattern) {
            (PatternType::Match, PatternType::Prefixed) => name.starts_with(&acl.name),
            (PatternType::Match, _) => acl.name == *name || acl.name == WILDCARD,
            _ => acl.name == *name,
        };
        [ResourceType::Any, kinds.resource].contains(&wanted.resource)
            && [PatternType::Any, PatternType::Match, kinds.pattern].contains(&wanted.pattern)
            && [AclOperation::Any, kinds.operation].contains(&wanted.operation)
            && [AclPermission::Any, kinds.permission].contains(&wanted.permission)
            && self.name.as_ref().is_none_or(name_matches)
            && self.principal.as_ref().is_none_or(|principal| *principal == acl.principal)
            && self.host.as_ref().is_none_or(|host| *host == acl.host)
    }
}
