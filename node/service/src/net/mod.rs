//! The parts of socket handling that all ports share.

mod acceptor;
mod pending;
mod pending_logins;
mod port_slots;

use std::net::{Ipv4Addr, SocketAddr};

pub use acceptor::Acceptor;
pub use pending::Pending;
pub use pending_logins::PendingLogins;
pub use port_slots::{PortSlot, PortSlots};

/// Returns the share of an open file limit for a use other than Kafka clients and data files, up to `maximum`.
pub fn file_share(file_limit: usize, maximum: usize) -> usize {
    (file_limit / 16).clamp(1, maximum)
}

/// Returns the address under which this machine reaches a listener, which may be bound to a wildcard address.
pub fn reachable(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, address.port()).into() } else { address }
}
