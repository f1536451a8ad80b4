//! Listeners, client identities, ACLs and quotas.
//!
//! The host authenticates clients and passes only their [`Identity`] to the broker, which never sees a password or a
//! token. The broker authorizes every request and enforces quotas.

pub(crate) mod acl;
pub(crate) mod acl_table;
pub(crate) mod authorizer;
mod host;
pub(crate) mod quota;
pub(crate) mod state;
pub(crate) mod wire;

pub use host::{AuditRecord, Endpoint, Identity, Login, PEER_TLS_HINT, SecuritySettings};
pub use state::SecurityOutcome;

/// The maximum length of a user name, client id, principal, host or resource name that the cluster stores.
pub(crate) const NAME_BYTES_MAX: usize = 1_024;
/// The maximum size of all ACLs. It allows about 150,000 ordinary ones.
const ACL_BYTES_MAX: usize = 16 * 1024 * 1024;
const USERS_MAX: usize = 20_000;
const QUOTAS_MAX: usize = 40_000;
