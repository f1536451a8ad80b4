//! Allocates free ports outside the ephemeral range.
//!
//! With an ephemeral port, a client that keeps reconnecting to a stopped node could be assigned that same port and
//! connect to itself.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// The range lies below Linux's ephemeral ports, which start at 32768.
const FIRST: u16 = 15_000;
const END: u16 = 32_000;
const TRIES: u32 = 10_000;

/// Binds a loopback listener to a random free port in the range.
pub fn listen() -> io::Result<TcpListener> {
    for _ in 0..TRIES {
        let mut bytes = [0; 2];
        let filled = rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty())?;
        let port = FIRST + u16::from_ne_bytes(bytes) % (END - FIRST);
        if filled == bytes.len()
            && let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        {
            return Ok(listener);
        }
    }
    Err(io::Error::other("no port between 15000 and 32000 is free"))
}

/// Returns `count` distinct loopback addresses that were free at the time of the call.
pub fn free(count: usize) -> io::Result<Vec<SocketAddr>> {
    let held: Vec<TcpListener> = (0..count).map(|_| listen()).collect::<io::Result<_>>()?;
    held.iter().map(TcpListener::local_addr).collect()
}
