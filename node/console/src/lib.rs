//! The web console: HTML pages on the admin port that show and change the cluster.
//!
//! The console is an ordinary Kafka client on a thread of its own, so a slow page cannot hold up the broker or its
//! health checks. Pages are rendered on the server and work without scripts. A GET request changes nothing.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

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
mod schemas;
mod sessions;
mod submissions;
mod target;
mod view;
mod worker;

use std::io;
use std::rc::Rc;

use tidelog_server::listeners;
use tidelog_server::server::Server;
use tidelog_service::http::Guard;
use tidelog_service::{client, cluster_status, damage, datetime, host, limits, record_json, tls, web};
use tidelog_worker::connect;
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};

use context::Console;
pub use schemas::{PendingResponse, Registry};
pub use target::Target;
pub use worker::Worker;

/// The limits of `tidelog-schemas` bound the recursion. This leaves room for an unoptimized build.
const STACK_BYTES: usize = 32 * 1024 * 1024;

/// The operator's choices for a console.
pub struct Settings {
    pub guard: Guard,
    pub is_read_only: bool,
    pub worker: Option<Worker>,
    pub registry: Option<Registry>,
    /// The SQL server in this process.
    pub sql: Option<tidelog_sql_client::Client>,
    pub has_authorizer: bool,
    pub target: Target,
}

/// Serves the console on the admin port of `server`, on a thread of its own, until the node stops.
pub fn start(settings: Settings, server: &Server) -> io::Result<()> {
    let broker = server.local_broker();
    let access = server.access();
    // The other half is for connections to brokers and to the Connect worker.
    let connections_max = server.console_fd_budget() / 2;
    let runtime = tokio::runtime::Builder::new_current_thread().thread_stack_size(STACK_BYTES).enable_all().build()?;
    let (sender, mut requests) = mpsc::unbounded_channel();
    std::thread::Builder::new().name("console".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let Settings { guard, is_read_only, worker, registry, sql, has_authorizer, target } = settings;
        LocalSet::new().block_on(&runtime, async {
            // Each user's client has a connection to every broker, usually three, and one to the bootstrap address.
            let sessions = sessions::Sessions::new(broker, access.clone(), target, connections_max / 4);
            let schemas = registry.map(|registry| Rc::new(schemas::Schemas::new(registry)));
            let console =
                Rc::new(Console { guard, access, is_read_only, worker, schemas, sql, has_authorizer, sessions });
            let submissions = Rc::new(submissions::Submissions::new(connections_max));
            let expiring = Rc::clone(&console);
            spawn_local(async move { expiring.sessions.expire_forever().await });
            while let Some(request) = requests.recv().await {
                spawn_local(http::serve(Rc::clone(&console), Rc::clone(&submissions), request));
            }
        });
    })?;
    server.set_console(http::handler(sender, connections_max));
    Ok(())
}
