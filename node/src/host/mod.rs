//! The node's interface to the operating system: sockets, randomness and the disk.
//!
//! With `--cfg madsim`, the `simulated` module replaces this one and provides the same items. The code that uses them
//! is identical in both builds.

mod reserved;

use std::path::Path;
pub(crate) use std::sync::mpsc::{Receiver, Sender, channel};

pub(crate) use rustix::net::sockopt;
pub(crate) use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
pub(crate) use tokio::net::{TcpListener, TcpStream};

pub(crate) use crate::disk::Disk;
pub(crate) use reserved::{Reserved, close};

/// Returns the bytes available on the file system that holds `path`, or `None` if the query fails.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    let found = rustix::fs::statvfs(path).ok()?;
    found.f_bavail.checked_mul(found.f_frsize)
}

/// Returns random bytes from the operating system.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let mut filled = 0;
    while filled < N {
        match rustix::rand::getrandom(&mut bytes[filled..], rustix::rand::GetRandomFlags::empty()) {
            Ok(more) => filled += more,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => panic!("getrandom failed: {error}"),
        }
    }
    bytes
}
