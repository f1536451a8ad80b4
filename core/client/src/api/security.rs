//! The arguments and results of the admin operations for ACLs, SCRAM users and quotas.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType, ScramMechanism, Secret};

#[cfg(doc)]
use super::Outcome;

/// An admin operation on ACLs, SCRAM users or quotas.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SecurityOperation {
    /// Creates ACLs with one request. Returns [`Outcome::Altered`].
    CreateAcls(Vec<Acl>),
    /// Deletes the ACLs that match any of the filters. Returns them as [`Outcome::Acls`].
    DeleteAcls(Vec<AclFilter>),
    /// Lists the ACLs that match the filter. Returns [`Outcome::Acls`].
    DescribeAcls(AclFilter),
    /// Creates or replaces a user's SCRAM credential for one mechanism. Returns [`Outcome::Altered`].
    SetCredential {
        /// The user name.
        user: String,
        /// The mechanism.
        mechanism: ScramMechanism,
        /// The iteration count of PBKDF2.
        iterations: u32,
        /// A random salt.
        salt: Bytes,
        /// `SaltedPassword` of RFC 5802.
        salted_password: Secret,
    },
    /// Deletes a user's SCRAM credential for one mechanism. Returns [`Outcome::Altered`].
    DeleteCredential {
        /// The user name.
        user: String,
        /// The mechanism.
        mechanism: ScramMechanism,
    },
    /// Lists all SCRAM users. Returns [`Outcome::Users`].
    DescribeUsers,
    /// Changes the quotas of an entity. Returns [`Outcome::Altered`].
    AlterQuotas {
        /// The clients that the quotas apply to.
        entity: QuotaEntity,
        /// The new values by quota name, such as `producer_byte_rate`. `None` removes a quota.
        values: Vec<(String, Option<u64>)>,
    },
    /// Lists the quotas of the entities that have at least these components. Returns [`Outcome::Quotas`].
    DescribeQuotas(QuotaEntity),
    /// Lists the operations on the cluster that the client may perform (KIP-430). Returns [`Outcome::Rights`].
    DescribeClusterRights,
    /// Lists the operations on a topic that the client may perform. The topic need not exist. Returns
    /// [`Outcome::Rights`].
    DescribeTopicRights(String),
}

/// A rule that allows or denies an operation on a resource.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The name or prefix of the resource, or `*`.
    pub resource_name: String,
    /// How the name is matched.
    pub pattern_type: PatternType,
    /// The principal, such as `User:alice`.
    pub principal: String,
    /// The client's IP address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: AclOperation,
    /// Whether the operation is allowed or denied.
    pub permission: AclPermission,
}

impl Acl {
    /// Creates an ACL from its resource pattern, its principal and host, and its rule.
    pub fn new(
        (resource_type, resource_name, pattern_type): (ResourceType, &str, PatternType),
        (principal, host): (&str, &str),
        (operation, permission): (AclOperation, AclPermission),
    ) -> Self {
        let [resource_name, principal, host] = [resource_name, principal, host].map(str::to_owned);
        Self { resource_type, resource_name, pattern_type, principal, host, operation, permission }
    }
}

/// Selects ACLs. `None` and `Any` match every value, so the default selects all ACLs.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The name of the resource.
    pub resource_name: Option<String>,
    /// The pattern type. [`PatternType::Match`] selects all patterns that cover the name.
    pub pattern_type: PatternType,
    /// The principal.
    pub principal: Option<String>,
    /// The host.
    pub host: Option<String>,
    /// The operation.
    pub operation: AclOperation,
    /// The permission.
    pub permission: AclPermission,
}

impl Default for AclFilter {
    fn default() -> Self {
        Self {
            resource_type: ResourceType::Any,
            resource_name: None,
            pattern_type: PatternType::Any,
            principal: None,
            host: None,
            operation: AclOperation::Any,
            permission: AclPermission::Any,
        }
    }
}

impl From<Acl> for AclFilter {
    fn from(acl: Acl) -> Self {
        let Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission } = acl;
        let [resource_name, principal, host] = [resource_name, principal, host].map(Some);
        Self { resource_type, resource_name, pattern_type, principal, host, operation, permission }
    }
}

/// The names of a quota's entity by entity type, such as `user` or `client-id`. `None` is the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub struct Quotas {
    /// The clients that the quotas apply to.
    pub entity: QuotaEntity,
    /// The values as the bits of an `f64`, which can be compared.
    pub(crate) bits: BTreeMap<String, u64>,
}

impl Quotas {
    /// Returns the name and the value of each quota.
    pub fn values(&self) -> impl Iterator<Item = (&str, f64)> {
        self.bits.iter().map(|(name, bits)| (name.as_str(), f64::from_bits(*bits)))
    }
}
