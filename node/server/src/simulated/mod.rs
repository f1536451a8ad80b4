//! Runs whole nodes in a deterministic simulation. Replaces the `host` and `server` modules under `--cfg madsim`.
//!
//! madsim simulates tasks, time, machines and the network, all determined by one seed. This module adds TCP semantics
//! (partial reads and writes, backpressure, resets) and a disk whose contents outlive the process. A node is one
//! future, [`run`], which is the initial task of a madsim machine. Killing the machine kills the process.
//!
//! Power loss is not simulated: the disk keeps every completed write. Neither are threads: compute jobs run inline.

mod disk;
mod node;
mod queue;

pub use disk::MemoryDir;
pub use node::run;
pub use tidelog_service::host::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, cut};

pub(crate) use tokio::spawn as spawn_inline;

pub(crate) use disk::Disk;
pub(crate) use queue::{Receiver, Sender, channel};
pub(crate) use tidelog_service::host::{Reserved, close, random, run_blocking, sockopt};

/// The free space of a simulated disk is not known.
pub(crate) fn free_bytes(_: &std::path::Path) -> Option<u64> {
    None
}

/// Simulated work takes no time.
pub(crate) fn thread_cpu_time() -> std::time::Duration {
    std::time::Duration::ZERO
}

/// Logins run as ordinary tasks, because a simulated machine has no threads.
#[derive(Debug)]
pub(crate) struct LoginThreads;

impl LoginThreads {
    pub(crate) fn start() -> std::io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn count() -> usize {
        1
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        tokio::spawn(task)
    }

    pub(crate) fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        tokio::spawn(run_blocking(work))
    }
}
