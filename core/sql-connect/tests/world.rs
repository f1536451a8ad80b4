//! A broker, a worker, and a client that runs statements as a server does.

use tidelog_client::call::{self, Output};
use tidelog_client::{
    Assignment, CallId, Client, Config, Consumed, Effect, Election, ErrorCode, Failure, Input, IsolationLevel,
    OffsetSpec, Operation, Outcome, PartitionResult, Record,
};
use tidelog_connect::WorkerInput;
use tidelog_connect::shared::{SharedRequest, SharedResponse, SharedWrite};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Duration;
use tidelog_sql::analyze::{Action, Environment, analyze};
use tidelog_sql::catalog::Query;
use tidelog_sql::{Session, syntax};
use tidelog_sql_connect::{Cluster, Preparation, QueryStatus, Round, Schemas, Service};

use crate::process::{Network, Port, Process};
use crate::support::test_cluster::TestCluster;

const TICK: Duration = Duration::from_millis(20);
/// How often a condition is checked, with a pause of ten ticks, before the test fails.
const CHECKS_MAX: usize = 500;

pub(crate) struct World {
    pub(crate) net: Network,
    pub(crate) process: Process,
    pub(crate) cluster: Cluster,
    pub(crate) session: Session,
    client: Client,
    port: Port<Input>,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print!("{}", self.process.log);
        }
    }
}

impl World {
    /// Starts with the topics `in` and `out`, and the stream `s` on the first.
    pub(crate) fn new() -> Self {
        Self::with_brokers(1)
    }

    pub(crate) fn with_brokers(brokers: u32) -> Self {
        let mut cluster = TestCluster::empty(brokers);
        cluster.checks_invariants = false;
        cluster.start_all();
        let mut net = Network { cluster, wires: 0, refusing: "" };
        let service = Service::new("test").unwrap();
        let mut world = Self {
            process: Process::start(&mut net, &service),
            port: Port::new(&mut net, |input| input),
            client: Client::new(Config::new(vec![("host1".to_owned(), 9092)])),
            cluster: Cluster::new(service),
            session: Session::default(),
            net,
        };
        world.run(Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted });
        world.create("in", 1);
        world.create("out", 1);
        world.sql(&format!("CREATE {STREAM}"));
        world
    }

    pub(crate) fn pass(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.net.cluster.pass(TICK);
            self.process.tick(&mut self.net, self.cluster.catalog());
        }
    }

    pub(crate) fn run_all(&mut self, operations: Vec<Operation>) -> Vec<Result<Outcome, Failure>> {
        let mut results = vec![None; operations.len()];
        self.port.inbox.push(Input::Calls((0..).map(CallId).zip(operations).collect()));
        while results.contains(&None) {
            self.pass(1);
            let mut effects = Vec::new();
            for input in self.port.take(&mut self.net, Input::Wake).into_iter().chain([Input::Wake]) {
                self.client.step(self.net.cluster.now, input, &mut effects);
            }
            for effect in effects {
                match effect {
                    Effect::WakeAt(_) => {}
                    Effect::Completed { call, result } => results[call.0 as usize] = Some(result),
                    effect => self.port.execute(&mut self.net, effect),
                }
            }
        }
        results.into_iter().flatten().collect()
    }

    pub(crate) fn run(&mut self, operation: Operation) -> Outcome {
        self.run_all(vec![operation]).remove(0).unwrap()
    }

    pub(crate) fn create(&mut self, name: &str, partitions: i32) {
        self.run(Operation::CreateTopic {
            name: name.to_owned(),
            partitions,
            replication_factor: 1,
            configs: Vec::new(),
        });
    }

    pub(crate) fn recreate(&mut self, name: &str) {
        self.run(Operation::DeleteTopic { name: name.to_owned() });
        self.create(name, 1);
    }

    /// Makes `in` lose all its records in a forced recovery. It needs three brokers.
    pub(crate) fn recover_input(&mut self) {
        let Outcome::Cluster { topics, .. } = self.run(Operation::Describe { topics: Some(vec!["in".to_owned()]) })
        else {
            panic!()
        };
        let node = NodeId(topics[0].partitions[0].replicas[0].cast_unsigned());
        let stopped = self.net.cluster.stop(node);
        self.net.cluster.lose(node);
        let election = Election::Unclean { is_dry_run: false, may_be_empty: true };
        let is_recovered = (0..CHECKS_MAX).any(|_| {
            self.pass(10);
            let result = self.run_all(vec![call::elect(election, Some(vec![("in".to_owned(), 0)])).into_operation()]);
            Vec::<PartitionResult>::from_result(result[0].clone()).is_ok_and(|it| it[0].error == ErrorCode::None)
        });
        assert!(is_recovered);
        self.net.cluster.start_again(node, stopped);
        // The partition has forgotten the producer's sequence.
        self.client = Client::new(self.client.config().clone());
        self.port = Port::new(&mut self.net, |input| input);
    }

    /// Writes records with the key `a` and these values of `v` to a partition of `in`.
    pub(crate) fn produce(&mut self, partition: i32, values: &[i64]) {
        for value in values {
            let record =
                Record { key: Some("a".into()), value: Some(format!("{{\"v\":{value}}}").into()), ..Record::default() };
            self.run(Operation::Produce { topic: "in".to_owned(), partition: Some(partition), record });
        }
    }

    pub(crate) fn read(&mut self, topic: &str) -> Vec<Consumed> {
        let partitions = vec![Assignment { topic: topic.to_owned(), partition: 0, from: OffsetSpec::Earliest }];
        self.run(Operation::Assign { partitions });
        let poll = Operation::Poll { max_records: usize::MAX, max_wait: Duration::from_millis(200) };
        let Outcome::Polled { records, .. } = self.run(poll) else { panic!("not a poll") };
        records
    }

    /// Returns the values of `V` in the first partition of `out`.
    pub(crate) fn output(&mut self) -> Vec<i64> {
        let value =
            |record: &Consumed| serde_json::from_slice::<serde_json::Value>(record.value.as_ref()?).ok()?["V"].as_i64();
        self.read("out").iter().filter_map(value).collect()
    }

    pub(crate) fn request(&mut self, request: SharedRequest) -> SharedResponse {
        self.process.port.inbox.push(WorkerInput::Shared { id: 1, request });
        loop {
            self.pass(1);
            if let Some(response) = self.process.response.take() {
                return response;
            }
        }
    }

    fn update(&mut self, request: SharedRequest) {
        match self.request(request) {
            SharedResponse::Current(state) => self.cluster.update(*state).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn begin(&mut self, text: &str) -> Preparation {
        self.update(SharedRequest::Read);
        let session = self.session.clone();
        let statement = syntax::parse(&syntax::split(text).next().unwrap(), &session.variables).unwrap();
        let registry = &mut Schemas::new(false);
        let mut environment =
            Environment { catalog: self.cluster.catalog(), session: &session, registry, now: 0, seed: 0 };
        let Action::Change(change) = analyze(&statement, &mut environment).unwrap().action else { panic!("{text}") };
        self.cluster.prepare(&change)
    }

    pub(crate) fn prepare(&mut self, text: &str) -> Option<SharedWrite> {
        let mut preparation = self.begin(text);
        let mut results = Vec::new();
        loop {
            match preparation.next(results).unwrap() {
                Round::Call(operations) => results = self.run_all(operations),
                Round::Done(write) => return write,
            }
        }
    }

    pub(crate) fn sql(&mut self, text: &str) {
        if let Some(write) = self.prepare(text) {
            self.update(SharedRequest::Write(write));
        }
    }

    pub(crate) fn clean_up(&mut self) {
        self.update(SharedRequest::Read);
        let mut cleanup = self.cluster.cleanup();
        let mut results = Vec::new();
        while let Round::Call(operations) = cleanup.next(results) {
            results = self.run_all(operations);
        }
    }

    /// Returns the only query.
    pub(crate) fn query(&self) -> Query {
        self.cluster.catalog().queries().values().next().unwrap().clone()
    }

    pub(crate) fn wait_for(&mut self, condition: impl Fn(&QueryStatus) -> bool) -> QueryStatus {
        for _ in 0..CHECKS_MAX {
            self.update(SharedRequest::Read);
            let status = self.cluster.status(&self.query());
            if condition(&status) {
                return status;
            }
            self.pass(10);
        }
        panic!("the condition does not hold: {:?}", self.cluster.status(&self.query()));
    }
}

pub(crate) const STREAM: &str = "STREAM s (k STRING KEY, v BIGINT) WITH (KAFKA_TOPIC='in', VALUE_FORMAT='JSON');";
