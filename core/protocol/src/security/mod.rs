//! The types of authentication and authorization that brokers, clients and hosts share.

mod acl;
mod acl_host;
mod scram;

pub use acl::{AclOperation, AclPermission, CLUSTER_RESOURCE, PatternType, ResourceType};
pub use acl_host::{AclHost, InvalidAclHost};
pub use scram::{SCRAM_ITERATIONS, ScramCredential, ScramCredentials, ScramMechanism};
pub use tidelog_config::Secret;

/// The principal of a client that has not authenticated.
pub const ANONYMOUS: &str = "User:ANONYMOUS";
