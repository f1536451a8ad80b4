//! The catalog and the status of its queries, as a worker has read them from its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tidelog_connect::shared::{SharedState, SharedTask};
use tidelog_protocol::restored::RestoredCluster;
use tidelog_sql::analyze::Change;
use tidelog_sql::catalog::{Catalog, Edit, Query};
use tidelog_sql::plan::StoredError;

use crate::binding::Binding;
use crate::cleanup::Cleanup;
use crate::flink::Sweep;
use crate::preparation::{BINDING_KEY, Known, Preparation};
use crate::results::ResultsTopic;
use crate::service::{Service, connector_name};
use crate::status::QueryStatus;

/// A restored cluster takes the numbers of its queries from one of this many blocks, each of this size.
const BLOCKS: u64 = 1_000_000;
const BLOCK_NUMBERS: u64 = 100_000;

/// Returns the first number from `next` on that belongs to a restored cluster. The number itself thus shows whether the
/// ones that other clusters may have issued since the backup were skipped. The original has the first block.
fn own_number(cluster: RestoredCluster, next: u64) -> u64 {
    let own = 1 + cluster.random() % (BLOCKS - 1);
    let block = next / BLOCK_NUMBERS;
    let skipped = (own + BLOCKS - block % BLOCKS) % BLOCKS;
    next.max((block + skipped).saturating_mul(BLOCK_NUMBERS))
}

/// A server's view of its service. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Cluster {
    service: Service,
    catalog: Arc<Catalog>,
    /// By the id of the query.
    bindings: Arc<BTreeMap<String, Binding>>,
    next_query: u64,
    /// The records that the catalog and the bindings were decoded from.
    records: Arc<BTreeMap<String, Bytes>>,
    /// Without its records.
    state: Arc<SharedState>,
}

impl Cluster {
    /// Creates the view of an empty catalog.
    pub fn new(service: Service) -> Self {
        Self {
            service,
            catalog: Arc::default(),
            bindings: Arc::default(),
            next_query: 0,
            records: Arc::default(),
            state: Arc::default(),
        }
    }

    /// Takes a response of the worker. A state that is older than the current one is ignored.
    ///
    /// # Errors
    ///
    /// Fails without a change if a record is damaged, or a later release has written it.
    pub fn update(&mut self, mut state: SharedState) -> Result<(), StoredError> {
        if state.version < self.state.version {
            return Ok(());
        }
        let records = std::mem::take(&mut state.records);
        if state.version != self.state.version || state.restored != self.state.restored {
            self.set_records(records, state.restored)?;
        }
        self.state = Arc::new(state);
        Ok(())
    }

    /// Decodes only the records that have changed.
    fn set_records(&mut self, all: Vec<(String, Bytes)>, restored: Option<RestoredCluster>) -> Result<(), StoredError> {
        let mut records = BTreeMap::new();
        for (key, value) in all {
            records.insert(key, value);
        }
        let removed = self.records.keys().filter(|key| !records.contains_key(*key)).map(|key| (key, None));
        let changed = records.iter().filter(|(key, value)| self.records.get(*key) != Some(*value));
        let mut catalog = Catalog::clone(&self.catalog);
        let mut bindings = BTreeMap::clone(&self.bindings);
        let mut next_query = self.next_query;
        for (key, value) in removed.chain(changed.map(|(key, value)| (key, Some(value)))) {
            let value = value.map(|value| serde_json::from_slice::<String>(value)).transpose();
            let value = value.map_err(|error| StoredError::Damaged(error.to_string()))?;
            match (key.strip_prefix(BINDING_KEY), value) {
                (Some(id), Some(value)) => _ = bindings.insert(id.to_owned(), Binding::decode(&value)?),
                (Some(id), None) => _ = bindings.remove(id),
                (None, value) => {
                    let edit = Edit::decode(key, value.as_deref())?;
                    if let Edit::NextQuery(number) = edit {
                        next_query = number;
                    }
                    catalog.apply(edit);
                }
            }
        }
        if let Some(cluster) = restored {
            catalog.apply(Edit::NextQuery(own_number(cluster, next_query)));
        }
        self.catalog = Arc::new(catalog);
        self.bindings = Arc::new(bindings);
        self.next_query = next_query;
        self.records = Arc::new(records);
        Ok(())
    }

    /// Returns the service.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the catalog.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Returns a number that increases with each change of the catalog.
    pub fn version(&self) -> i64 {
        self.state.version
    }

    /// Returns whether this server's worker leads the others.
    pub fn is_leader(&self) -> bool {
        self.state.is_leader
    }

    /// Returns the ids of all workers.
    pub fn workers(&self) -> &[String] {
        &self.state.workers
    }

    /// Returns the id of this server's worker.
    pub fn own_worker(&self) -> &str {
        &self.state.worker
    }

    /// Returns the status of a query of the catalog.
    pub fn status(&self, query: &Query) -> QueryStatus {
        QueryStatus::new(query, self.state.tasks.get(&connector_name(query)).unwrap_or(&SharedTask::default()))
    }

    /// Returns whether the state of a query is [`Failed`](crate::QueryState::Failed), without decoding its status.
    pub fn has_failed(&self, query: &Query) -> bool {
        !query.is_paused && self.state.tasks.get(&connector_name(query)).is_some_and(|task| task.state == "FAILED")
    }

    /// Returns the queries that this server reports in its metrics: those that it runs, and on the leader also those
    /// that no server runs.
    pub fn own_queries(&self) -> impl Iterator<Item = (&Query, QueryStatus)> {
        let all = self.catalog.queries().values().map(|query| (query, self.status(query)));
        all.filter(|(_, status)| status.worker.as_ref().map_or(self.is_leader(), |it| it == self.own_worker()))
    }

    /// Returns the offset at which a query starts in a partition of an input, unless that is the oldest one.
    pub fn start_offset(&self, query: &Query, input: usize, partition: u32) -> Option<i64> {
        self.bindings.get(&query.id)?.inputs.get(input)?.offsets.as_ref()?.get(partition as usize).copied()
    }

    /// Returns the topic that pull queries on a table read, unless that is the table's own.
    pub fn results_topic(&self, table: &str) -> Option<ResultsTopic> {
        let query = self.catalog.writers(table).next()?;
        let results = self.bindings.get(&query.id)?.results?;
        Some(ResultsTopic { name: self.service.results_topic(query), id: results.id })
    }

    /// Returns whether a query that has left the catalog may still be running.
    pub fn is_stopping(&self, query: &Query) -> bool {
        self.state.stopping.contains(&connector_name(query))
    }

    /// Returns whether the query of a connector has left the catalog for good.
    pub fn has_dropped(&self, connector: &str) -> bool {
        let number = connector.rsplit_once('-').and_then(|(_, number)| number.parse::<u64>().ok());
        number.is_some_and(|number| number < self.next_query) && !self.state.tasks.contains_key(connector)
    }

    /// Begins to turn a change that was analyzed on this catalog into a write. The change's topic must exist.
    pub fn prepare(&self, change: &Change) -> Preparation {
        let known = Known {
            catalog: &self.catalog,
            bindings: &self.bindings,
            version: self.version(),
            tasks: &self.state.tasks,
        };
        Preparation::new(self.service.clone(), change, &known)
    }

    /// Begins to stop the Flink jobs of the queries that have been dropped. It ignores those of other Kafka clusters.
    pub fn sweep(&self, cluster_id: String) -> Sweep {
        let owned = self.catalog.queries().values().map(connector_name).collect();
        Sweep::new(self.service.clone(), cluster_id, owned, self.next_query)
    }

    /// Begins to delete the topics and groups of the queries that have been dropped and have stopped.
    pub fn cleanup(&self) -> Cleanup {
        let used: BTreeSet<String> = self.state.tasks.keys().chain(&self.state.stopping).cloned().collect();
        Cleanup::new(self.service.clone(), used, self.next_query)
    }
}
