//! The web console: HTML pages on the admin port that show and change the cluster.
//!
//! The console is an ordinary Kafka client on a thread of its own, so a slow page cannot hold up the broker or its
//! health checks. Pages are rendered on the server and work without scripts. A GET request changes nothing.

mod activity;
mod context;
mod history;
mod http;
mod kafka;
mod pages;
mod params;
mod problem;
mod records;
mod routes;
mod sessions;
mod target;
mod view;
mod worker;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use tokio::task::{LocalSet, spawn_local};

use crate::admin::Fallback;
use crate::http_guard::Guard;
use context::Console;
pub(crate) use kafka::LocalBroker;
pub(crate) use target::Target;
pub(crate) use worker::Worker;

/// The operator's choices for a console.
pub(crate) struct Settings {
    pub(crate) guard: Guard,
    pub(crate) is_read_only: bool,
    pub(crate) worker: Option<Worker>,
    pub(crate) has_authorizer: bool,
    pub(crate) target: Target,
}

/// Starts the console's thread, and returns the function that passes it connections. Dropping that stops the thread.
pub(crate) fn start(settings: Settings, broker: LocalBroker, connections_max: usize) -> io::Result<Fallback> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (sender, mut connections) = mpsc::unbounded_channel();
    std::thread::Builder::new().name("console".to_owned()).spawn(move || {
        let Settings { guard, is_read_only, worker, has_authorizer, target } = settings;
        LocalSet::new().block_on(&runtime, async {
            // Each user's client has a connection to every broker, usually three, and one to the bootstrap address.
            let sessions = sessions::Sessions::new(broker, target, (connections_max / 4).max(1));
            let console = Rc::new(Console { guard, is_read_only, worker, has_authorizer, sessions });
            let expiring = Rc::clone(&console);
            spawn_local(async move { expiring.sessions.expire_forever().await });
            while let Some(connection) = connections.recv().await {
                spawn_local(http::serve(Rc::clone(&console), connection));
            }
        });
    })?;
    let slots = Arc::new(Semaphore::new(connections_max));
    Ok(Box::new(move |stream, head| {
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else { return Some(stream) };
        // If the console has stopped, dropping the stream closes the connection.
        let _ = sender.send(http::Connection { stream, head: head.to_vec(), _slot: slot });
        None
    }))
}
