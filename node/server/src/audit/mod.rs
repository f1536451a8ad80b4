//! The audit log: logins, denials and administrative changes, as JSON lines.
//!
//! Recording an entry only adds it to a bounded queue, which a thread writes to the file. Each kind of entry has its
//! own bound, so a flood of failed logins or denials cannot displace a change.

mod entry;
#[cfg(not(madsim))]
mod file;
mod queue;

pub(crate) use entry::{Entry, clip};
#[cfg(not(madsim))]
pub(crate) use file::AuditFile;
pub(crate) use queue::AuditQueue;
