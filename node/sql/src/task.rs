//! Runs each attempt of a persistent query on a thread of its own, with its connections, its store and its timer.
//!
//! A busy query or a slow disk therefore delays neither the worker's heartbeats nor a broker in the same process.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tidelog_connect::builtin::Builtin;
use tidelog_registry_client::RegistryHttp;
use tidelog_service::client::{Connections, sleep};
use tidelog_service::clock::Clock;
use tidelog_service::host::random;
use tidelog_spi::contract::{Class, FromConnector};
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::Settings;
use tidelog_sql_connect::{Input, LocalStore as _, LogSettings, QueryConnector, QueryTask};
use tidelog_worker::connect::{Attempt, Launcher};
use tokio::sync::{mpsc, watch};

use crate::store::{DiskStore, StateDir};

/// Expressions need 2 MiB at most.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Returns what a worker needs to run persistent queries.
pub(crate) fn launcher(
    dir: StateDir,
    registry: Option<Arc<RegistryHttp>>,
    log: Option<LogSettings>,
    catalog: watch::Receiver<Arc<Catalog>>,
) -> Launcher {
    Arc::new(move |builtin: &Builtin, attempt: Attempt| {
        let Some(connector) = builtin.downcast_ref::<QueryConnector>() else { return Some(attempt) };
        let replies = attempt.replies.clone();
        let thread = std::thread::Builder::new().name("sql-query".to_owned()).stack_size(STACK_BYTES);
        let host = Host {
            connector: connector.clone(),
            store: dir.persistent(connector.name()),
            registry: registry.clone(),
            log: log.clone(),
            catalog: catalog.clone(),
        };
        if let Err(error) = thread.spawn(move || host.run(attempt)) {
            let why = format!("cannot start a thread: {error}");
            // The channel is still empty.
            let _ = replies.try_send(vec![FromConnector::Failed { class: Class::Retriable, why }]);
        }
        None
    })
}

struct Host {
    connector: QueryConnector,
    store: DiskStore,
    registry: Option<Arc<RegistryHttp>>,
    log: Option<LogSettings>,
    catalog: watch::Receiver<Arc<Catalog>>,
}

impl Host {
    fn run(mut self, attempt: Attempt) {
        let replies = attempt.replies.clone();
        let failure = match tokio::runtime::Builder::new_current_thread()
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()
        {
            Ok(runtime) => {
                let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(self.drive(attempt))));
                // A request to the registry may still be waiting.
                runtime.shutdown_background();
                result.unwrap_or_else(|_| {
                    // The cause may be a file that was damaged while it was open.
                    let _ = catch_unwind(AssertUnwindSafe(|| self.store.clear()));
                    Some((Class::Bug, "the query panicked: this is a bug in tidelog, see the server's log".to_owned()))
                })
            }
            Err(error) => Some((Class::Retriable, format!("cannot start the query: {error}"))),
        };
        if let Some((class, why)) = failure {
            // The worker may have ended the attempt already.
            let _ = replies.blocking_send(vec![FromConnector::Failed { class, why }]);
        }
    }

    /// Runs until the worker ends the attempt. Returns a failure if the task cannot report it itself.
    async fn drive(&mut self, Attempt { client, security, mut inbox, replies }: Attempt) -> Option<(Class, String)> {
        let settings = Settings { seed: u64::from_ne_bytes(random()), ..Default::default() };
        let mut task = match QueryTask::new(&self.connector, &client, self.registry.is_some(), settings) {
            Ok(task) => task,
            Err(error) => return Some((Class::Config, format!("cannot read the stored query: {error}"))),
        };
        self.log.take().into_iter().for_each(|log| task.set_processing_log(log));
        self.catalog.mark_changed();
        let mut connections = Connections::new(move |_| security.clone());
        let (response_sender, mut responses) = mpsc::unbounded_channel();
        let clock = Clock::start();
        let mut wake_at = None;
        loop {
            let wait = wake_at.map(|at| clock.until(at));
            let input = tokio::select! {
                biased;
                message = inbox.recv() => Input::Runtime(message?),
                Some(result) = responses.recv() => Input::Registry(result),
                input = connections.next() => Input::Net(input),
                () = wait_or_yield(wait) => Input::Wake,
            };
            if self.catalog.has_changed().unwrap_or(false) {
                task.set_catalog(Arc::clone(&self.catalog.borrow_and_update()));
            }
            let output = task.step(clock.now(), input, &mut self.store);
            wake_at = output.wake_at;
            output.net.into_iter().for_each(|effect| connections.execute(effect));
            if let Some((request, registry)) = output.registry.zip(self.registry.clone()) {
                let sender = response_sender.clone();
                tokio::task::spawn_blocking(move || sender.send(registry.send(&request)).is_ok());
            }
            if !output.messages.is_empty() {
                replies.send(output.messages).await.ok()?;
            }
        }
    }
}

/// The connections share the thread, so a busy query must yield. A timer would make it wait for the next millisecond.
pub(crate) async fn wait_or_yield(wait: Option<Duration>) {
    if wait == Some(Duration::ZERO) { tokio::task::yield_now().await } else { sleep(wait).await }
}
