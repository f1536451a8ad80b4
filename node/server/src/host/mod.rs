//! The node's interface to the operating system: sockets, randomness and the disk.
//!
//! With `--cfg madsim`, the `simulated` module replaces this one and provides the same items. The code that uses them
//! is identical in both builds.

mod inline_tasks;
mod login_threads;
mod queue;

use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tidelog_broker::disk::DiskSpace;
pub(crate) use tidelog_service::host::*;

pub(crate) use crate::disk::Disk;
pub(crate) use inline_tasks::spawn_inline;
pub(crate) use login_threads::LoginThreads;
pub(crate) use queue::{Handler, Receiver, Sender, channel};

/// Returns the bytes available on the file system that holds `path`, or `None` if the query fails.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    disk_space(path).map(|space| space.usable_bytes)
}

/// Returns the size and the free space of the file system that holds `path`, or `None` if the query fails.
pub(crate) fn disk_space(path: &Path) -> Option<DiskSpace> {
    let found = rustix::fs::statvfs(path).ok()?;
    Some(DiskSpace::new(found.f_blocks.checked_mul(found.f_frsize)?, found.f_bavail.checked_mul(found.f_frsize)?))
}

/// Returns the CPU time that the calling thread has used.
pub(crate) fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
