//! Lets an HTTP service act for its caller, under the rules that the caller would meet as a Kafka client.
//!
//! A service gets an [`Access`] from its node, and uses it in two ways:
//!
//! - [`Sessions`] gives it Kafka clients that log in as the caller, and that [claim](crate::claim) the caller's address. ACLs,
//!   quotas, connection limits and the audit log of every broker then apply to the caller, and not to the service.
//! - For a change that no broker sees, such as that of a connector, it writes the audit entry with
//!   [`Access::begin_change`].
//!
//! A caller's address is that of its socket. Headers such as `X-Forwarded-For` are never used.

#[cfg(not(madsim))]
mod access;
#[cfg(not(madsim))]
mod sessions;

#[cfg(not(madsim))]
pub use self::{
    access::{Access, Action, AuditEvent, Caller, Node, PendingChange},
    sessions::{Identity, LoginError, Sessions},
};
