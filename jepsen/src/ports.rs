//! Allocates free ports outside the ephemeral range.
//!
//! With an ephemeral port, a client that keeps reconnecting to a stopped node could be assigned that same port and
//! connect to itself.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Mutex, PoisonError};

/// The range lies below Linux's ephemeral ports, which start at 32768.
const FIRST: u16 = 15_000;
const END: u16 = 32_000;
const TRIES: u32 = 10_000;

/// The ports that this process has allocated. A node's port is unbound until the node starts, and while it is down.
static ALLOCATED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Binds a loopback listener to a random free port in the range. No port is allocated twice.
pub(crate) fn listen() -> io::Result<TcpListener> {
    for _ in 0..TRIES {
        let port = FIRST + (RandomState::new().hash_one(0) % u64::from(END - FIRST)) as u16;
        if ALLOCATED.lock().unwrap_or_else(PoisonError::into_inner).insert(port)
            && let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        {
            return Ok(listener);
        }
    }
    Err(io::Error::other("no port between 15000 and 32000 is free"))
}

/// Returns `count` distinct loopback addresses that were free at the time of the call.
pub(crate) fn free(count: usize) -> io::Result<Vec<SocketAddr>> {
    let held: Vec<TcpListener> = (0..count).map(|_| listen()).collect::<io::Result<_>>()?;
    held.iter().map(TcpListener::local_addr).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_that_is_unbound_again_is_not_allocated_twice() {
        let ports: BTreeSet<u16> = (0..1000).map(|_| free(1).expect("a port is free")[0].port()).collect();
        assert_eq!(ports.len(), 1000);
    }
}
