//! The node's interface to the operating system: sockets, randomness and the disk.
//!
//! With `--cfg madsim`, the `simulated` module replaces this one and provides the same items. The code that uses them
//! is identical in both builds.

mod login_threads;
mod reserved;

use std::path::Path;
pub(crate) use std::sync::mpsc::{Receiver, Sender, channel};

pub(crate) use rustix::net::sockopt;
use tidelog_core::disk::DiskSpace;
pub(crate) use tokio::net::{TcpListener, TcpStream};

pub(crate) use crate::disk::Disk;
pub(crate) use login_threads::LoginThreads;
pub(crate) use reserved::{Reserved, close};

/// Returns the bytes available on the file system that holds `path`, or `None` if the query fails.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    disk_space(path).map(|space| space.usable_bytes)
}

/// Returns the size and the free space of the file system that holds `path`, or `None` if the query fails.
pub(crate) fn disk_space(path: &Path) -> Option<DiskSpace> {
    let found = rustix::fs::statvfs(path).ok()?;
    Some(DiskSpace::new(found.f_blocks.checked_mul(found.f_frsize)?, found.f_bavail.checked_mul(found.f_frsize)?))
}

/// Runs `work` on a thread that may block, so that it does not delay the network tasks.
pub(crate) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and is about to cancel the calling task too.
        Err(Err(_)) => std::future::pending().await,
    }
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
