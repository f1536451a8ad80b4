//! Runs the Connect worker that stores the catalog and schedules the persistent queries.

use std::io;
use std::sync::{Arc, OnceLock};

use tidelog_service::error;
use tidelog_worker::connect::Prepared;
use tokio::sync::{oneshot, watch};

/// On a busy core, a broker then gets three times as much time as each thread of the server.
const NICE_INCREMENT: i32 = 5;

/// Lowers the priority of this thread, and of those that it starts. Only Linux has a priority for each thread.
pub(crate) fn lower_priority() {
    if cfg!(target_os = "linux") {
        let nice = rustix::process::getpriority_process(None).unwrap_or(0) + NICE_INCREMENT;
        let _ = rustix::process::setpriority_process(None, nice);
    }
}

/// A handle to the worker. Dropping it stops the worker.
pub(crate) struct Worker {
    /// Why the worker has stopped by itself.
    pub(crate) cause: Arc<OnceLock<String>>,
    stop: oneshot::Sender<()>,
    /// Closes when the thread ends.
    ended: watch::Receiver<()>,
}

impl Worker {
    pub(crate) fn start(prepared: Prepared, is_beside_broker: bool) -> io::Result<Self> {
        let (stop, stop_requested) = oneshot::channel();
        let (alive, ended) = watch::channel(());
        let cause = Arc::new(OnceLock::new());
        let own_cause = Arc::clone(&cause);
        std::thread::Builder::new().name("sql-worker".to_owned()).spawn(move || {
            if is_beside_broker {
                lower_priority();
            }
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("sql-worker").build();
            let result = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
                let result = runtime.block_on(prepared.try_run(async { drop(stop_requested.await) }));
                runtime.shutdown_background();
                result
            });
            if let Err(why) = &result {
                own_cause.get_or_init(|| why.clone());
                if is_beside_broker {
                    error!("the SQL server has stopped its queries: {why}");
                }
            }
            drop(alive);
        })?;
        Ok(Self { cause, stop, ended })
    }

    /// Returns a future that completes with the reason when the worker has stopped.
    pub(crate) fn failure(&self) -> impl Future<Output = String> + use<> {
        let mut ended = self.ended.clone();
        let cause = Arc::clone(&self.cause);
        async move {
            let _ = ended.changed().await;
            cause.get().map_or("the log has the cause", String::as_str).to_owned()
        }
    }

    /// Commits the persistent queries, and lets other servers take them over at once.
    pub(crate) async fn end(mut self) {
        drop(self.stop);
        let _ = self.ended.changed().await;
    }
}
