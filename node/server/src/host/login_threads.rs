//! The threads that run TLS handshakes and logins. Their CPU priority is low, so that a flood of logins does not delay
//! the clients that have logged in.

use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// On a busy core, this leaves a login thread about a tenth of the time.
const NICE_INCREMENT: i32 = 10;

/// A runtime without its own I/O driver: sockets stay registered with the node's runtime.
#[derive(Debug)]
pub(crate) struct LoginThreads(Option<Runtime>);

impl LoginThreads {
    pub(crate) fn start() -> io::Result<Self> {
        let nice = rustix::process::getpriority_process(None).unwrap_or(0) + NICE_INCREMENT;
        let lower_priority = move || {
            // Only Linux has a priority for each thread. If the call is forbidden, logins run at normal priority.
            if cfg!(target_os = "linux") {
                let _ = rustix::process::setpriority_process(None, nice);
            }
        };
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(Self::count()).thread_name("login").on_thread_start(lower_priority).enable_time();
        Ok(Self(Some(builder.build()?)))
    }

    /// The number of threads: one for every four cores.
    pub(crate) fn count() -> usize {
        std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(4))
    }

    pub(crate) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.runtime().spawn(task)
    }

    /// Runs `work` on an additional thread with the same priority. The caller limits how many run at a time.
    pub(crate) fn spawn_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        self.runtime().spawn_blocking(work)
    }

    fn runtime(&self) -> &Runtime {
        self.0.as_ref().expect("the runtime exists until it is dropped")
    }
}

impl Drop for LoginThreads {
    fn drop(&mut self) {
        // The last owner may be a task, which must not block.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
