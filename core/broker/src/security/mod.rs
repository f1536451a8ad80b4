//! Listeners, client identities, ACLs and quotas.
//!
//! The host authenticates clients and passes only their [`Identity`] to the broker, which never sees a password or a
//! token. The broker authorizes every request and enforces quotas.

mod host;

pub use host::{AuditRecord, Endpoint, Identity, Login, SecuritySettings};
