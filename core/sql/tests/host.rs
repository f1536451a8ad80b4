//! A catalog and a query, driven as a server drives them.

use bytes::Bytes;
use tidelog_schemas::client::Query;
use tidelog_sql::analyze::{Action, Environment, analyze};
use tidelog_sql::catalog::{Catalog, Edit};
use tidelog_sql::engine::{Engine, Fetch, MemoryStore, Now, Progress, QueryError, Record, Settings, Status, Step};
use tidelog_sql::format::Registry as _;
use tidelog_sql::plan::Plan;
use tidelog_sql::testing::MemoryRegistry;
use tidelog_sql::{Session, SqlError, syntax};

pub(crate) const NOW: i64 = 1_700_000_000_000;

/// Two streams and a table, each on the topic of its name.
pub(crate) const SOURCES: &str = "
    CREATE STREAM a (k STRING KEY, v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');
    CREATE STREAM b (k STRING KEY, w INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, w INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');";

#[derive(Clone, Default)]
pub(crate) struct Server {
    pub(crate) catalog: Catalog,
    pub(crate) session: Session,
    pub(crate) registry: MemoryRegistry,
}

impl Server {
    pub(crate) fn with_sources() -> Self {
        let mut server = Self::default();
        server.execute(SOURCES).unwrap();
        server
    }

    /// Runs a script, and returns the action of its last statement. Edits go through their stored form.
    pub(crate) fn execute(&mut self, script: &str) -> Result<Action, SqlError> {
        let mut last = Action::Session;
        for piece in syntax::split(script) {
            let statement = syntax::parse(&piece, &self.session.variables)?;
            let Self { catalog, session, registry } = self;
            last = analyze(&statement, &mut Environment { catalog, session, registry, now: NOW, seed: 0 })?.action;
            session.apply(&statement)?;
            let Action::Change(change) = &last else { continue };
            for schema in &change.schemas {
                registry.get(&Query::Register(schema.clone()));
            }
            for (key, value) in change.edits.iter().map(Edit::encode) {
                catalog.apply(Edit::decode(&key, value.as_deref()).unwrap());
            }
        }
        Ok(last)
    }

    pub(crate) fn plan(&mut self, script: &str) -> Plan {
        match self.execute(script).unwrap() {
            Action::Change(change) => self.catalog.queries()[&change.query_id.unwrap()].plan.clone(),
            Action::Query(plan) => *plan,
            other => panic!("no query: {other:?}"),
        }
    }
}

pub(crate) struct Task {
    pub(crate) engine: Engine,
    pub(crate) store: MemoryStore,
    pub(crate) registry: MemoryRegistry,
    pub(crate) now: Now,
}

impl Task {
    /// Starts the last query of a script on [`SOURCES`].
    pub(crate) fn new(script: &str, partitions: usize, settings: Settings) -> Self {
        Self::on(Server::with_sources(), script, partitions, settings)
    }

    pub(crate) fn on(mut server: Server, script: &str, partitions: usize, settings: Settings) -> Self {
        let plan = server.plan(script);
        let mut store = MemoryStore::default();
        let mut engine = Engine::open(plan.clone(), Progress::default(), settings, &mut store).unwrap();
        (0..plan.inputs.len() * partitions).for_each(|index| engine.add_partition(index / partitions, 0));
        Self { engine, store, registry: server.registry, now: Now { wall: NOW, elapsed: 0 } }
    }

    pub(crate) fn push(&mut self, input: usize, partition: u32, timestamp: i64, key: &str, value: &str) {
        self.engine.push(input, Record { partition, ..record(timestamp, key, value) });
    }

    pub(crate) fn report(&mut self, input: usize, partition: u32, fetch: Fetch) {
        self.engine.report(input, partition, 1, fetch, self.now);
    }

    pub(crate) fn run(&mut self) -> Result<Status, QueryError> {
        loop {
            match self.engine.run(self.now, &mut self.store, &mut self.registry)? {
                Status::Yielded => {}
                status => return Ok(status),
            }
        }
    }

    pub(crate) fn step(&mut self) -> Step {
        self.run().unwrap();
        self.engine.end_step(&mut self.store).unwrap().unwrap_or_default()
    }

    /// Runs a step, and returns the values of its records.
    pub(crate) fn values(&mut self) -> Vec<String> {
        self.step()
            .records
            .iter()
            .map(|record| String::from_utf8_lossy(record.value.as_deref().unwrap_or(b"null")).into())
            .collect()
    }
}

/// An empty value stands for null.
pub(crate) fn record(timestamp: i64, key: &str, value: &str) -> Record {
    let value = (!value.is_empty()).then(|| Bytes::copy_from_slice(value.as_bytes()));
    Record { timestamp, key: Some(Bytes::copy_from_slice(key.as_bytes())), value, ..Record::default() }
}

/// A generator of reproducible random numbers.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}
