//! The settings that the host chooses for a service.

use std::collections::BTreeMap;

use tidelog_client::Config;
use tidelog_sql::Session;
use tidelog_sql::engine::{MemoryStore, Store};

/// The size of a request's body, of its statements after variables have been replaced, and of one inserted row.
pub const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The settings of a [`Service`](crate::Service).
#[derive(Clone, Debug)]
pub struct Settings {
    /// `ksql.service.id`, and the names of the service's topics and groups.
    pub names: tidelog_sql_connect::Service,
    /// The settings of the clients with the server's login.
    pub client: Config,
    /// The brokers for the logins of callers.
    pub callers_bootstrap: Vec<(String, u16)>,
    /// The settings that a request starts with.
    pub session: Session,
    /// The further properties that `SHOW PROPERTIES` lists. They must hold no secret.
    pub properties: BTreeMap<String, String>,
    /// The processing log, if the server has one.
    pub processing_log: Option<tidelog_sql_connect::LogSettings>,
    /// Whether the host can send requests to a schema registry.
    pub has_registry: bool,
    /// Whether it can send them to a Connect worker.
    pub has_connect: bool,
    /// Whether it can send them to Flink, and its worker runs the queries on Flink.
    pub has_flink: bool,
    /// The most push queries that run at once, including PRINT. As many pull queries may scan besides.
    pub queries_max: usize,
    /// The size of the cache of each.
    pub cache_bytes: usize,
    /// The most that all requests together buffer in large results and unfinished rows.
    pub buffer_bytes_max: usize,
}

impl Settings {
    /// Returns the defaults.
    pub fn new(names: tidelog_sql_connect::Service, client: Config) -> Self {
        Self {
            names,
            callers_bootstrap: client.bootstrap.clone(),
            client,
            session: Session::default(),
            properties: BTreeMap::new(),
            processing_log: None,
            has_registry: false,
            has_connect: false,
            has_flink: false,
            queries_max: 100,
            cache_bytes: 4 * 1024 * 1024,
            buffer_bytes_max: 128 * 1024 * 1024,
        }
    }
}

/// Creates the stores of push and pull queries, and of the copies of tables.
pub trait Stores {
    /// Returns an empty store that is deleted when it is dropped.
    fn temporary(&mut self) -> Box<dyn Store>;
}

/// Keeps all stores in memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryStores;

impl Stores for MemoryStores {
    fn temporary(&mut self) -> Box<dyn Store> {
        Box::new(MemoryStore::default())
    }
}
