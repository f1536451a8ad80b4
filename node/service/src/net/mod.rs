//! The parts of socket handling that all ports share.

mod acceptor;
mod pending;
mod pending_logins;
mod port_slots;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::limits::REST_CONNECTIONS_MAX;

pub use acceptor::Acceptor;
pub use pending::Pending;
pub use pending_logins::PendingLogins;
pub use port_slots::{PortSlot, PortSlots};

/// Some versions of macOS reject a higher limit on open files, although they report no hard limit.
pub const MACOS_OPEN_MAX: usize = 10_240;

/// Returns the process's limit on open files.
pub fn file_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Raises the limit on open files towards `wanted`, as far as the hard limit allows, and returns it.
pub fn raise_file_limit(wanted: usize) -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let reachable = limit.maximum.unwrap_or(u64::MAX).min(wanted as u64);
    if limit.current.is_some_and(|current| current < reachable) {
        limit.current = Some(reachable);
        // The limit is read back below, so a failure needs no other handling.
        if setrlimit(Resource::Nofile, limit).is_err() && wanted > MACOS_OPEN_MAX {
            return raise_file_limit(MACOS_OPEN_MAX);
        }
    }
    file_limit()
}

/// Returns the share of an open file limit for a use other than Kafka clients and data files, up to `maximum`.
pub fn file_share(file_limit: usize, maximum: usize) -> usize {
    (file_limit / 16).clamp(1, maximum)
}

/// Like the limit on open files, this belongs to the process.
static REST_SHARE_MAX: AtomicUsize = AtomicUsize::new(REST_CONNECTIONS_MAX);

/// Returns the number of files in one share of a REST API.
pub fn rest_share() -> usize {
    file_share(file_limit(), REST_SHARE_MAX.load(Ordering::Relaxed))
}

/// Limits [`rest_share`] for the services that start later, to what a node's budget leaves for them.
pub fn limit_rest_share(files: usize) {
    REST_SHARE_MAX.store(files.max(1), Ordering::Relaxed);
}

/// Returns the address under which this machine reaches a listener, which may be bound to a wildcard address.
pub fn reachable(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, address.port()).into() } else { address }
}
