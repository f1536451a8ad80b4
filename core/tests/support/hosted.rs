//! Runs the client against real brokers in a [`TestCluster`].

use bytes::Bytes;
use tidelog_client::call::{Call, Output};
use tidelog_client::{
    CallId, Client, Config, Effect, Failure, Input, Operation, Outcome, Record, TransactionConfig, TransactionProtocol,
};
use tidelog_protocol::time::Duration;

use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

/// The call of [`HostedClient::start`].
const BACKGROUND_CALL: CallId = CallId(u64::MAX);

pub(crate) fn config() -> Config {
    Config {
        request_timeout: Duration::from_secs(2),
        delivery_timeout: Duration::from_secs(20),
        retry_backoff: Duration::from_millis(50),
        seed: 7,
        ..Config::new(vec![("broker-1".to_owned(), 9092)])
    }
}

pub(crate) fn record(value: &str) -> Record {
    Record { value: Some(Bytes::copy_from_slice(value.as_bytes())), ..Record::default() }
}

pub(crate) fn produce(topic: &str, partition: i32, value: &str) -> Operation {
    Operation::Produce { topic: topic.to_owned(), partition: Some(partition), record: record(value) }
}

/// Starts one broker whose coordinators have one partition each.
pub(crate) fn one_broker(configure: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut cluster = TestCluster::empty(1);
    (cluster.settings.transactions.log_partitions, cluster.settings.groups.offsets_partitions) = (1, 1);
    configure(&mut cluster);
    cluster.start_all();
    cluster
}

pub(crate) struct HostedClient {
    pub(crate) client: Client,
    wire: Wire,
    result: Option<Result<Outcome, Failure>>,
}

impl HostedClient {
    /// Creates a client. `number` must be positive and differ from that of the cluster's other clients.
    pub(crate) fn new(cluster: &mut TestCluster, number: u64) -> Self {
        let bootstrap = cluster.nodes.keys().map(|node| (format!("host{}", node.0), 9092)).collect();
        Self { client: Client::new(Config { bootstrap, ..config() }), wire: Wire::new(cluster, number), result: None }
    }

    /// Creates a transactional producer with a transaction timeout of 60 seconds.
    pub(crate) fn producer(
        cluster: &mut TestCluster,
        number: u64,
        id: &str,
        protocol: Option<TransactionProtocol>,
    ) -> Self {
        let (mut producer, mut config) = (Self::new(cluster, number), TransactionConfig::new(id));
        config.protocol = protocol;
        producer.ok(cluster, Operation::InitTransactions { config });
        producer
    }

    /// Begins a transaction, and writes `values` to partition 0 of topic `t`.
    pub(crate) fn write(&mut self, cluster: &mut TestCluster, values: &[&str]) {
        self.ok(cluster, Operation::BeginTransaction);
        for value in values {
            self.ok(cluster, produce("t", 0, value));
        }
    }

    pub(crate) fn ok(&mut self, cluster: &mut TestCluster, operation: Operation) -> Outcome {
        let description = format!("{operation:?}");
        self.run(cluster, operation).unwrap_or_else(|failure| panic!("{description}: {failure}"))
    }

    pub(crate) fn request<T: Output>(&mut self, cluster: &mut TestCluster, call: Call<T>) -> T {
        T::from_result(Ok(self.ok(cluster, call.into_operation()))).unwrap()
    }

    /// Runs an operation to completion. The client does nothing between operations.
    pub(crate) fn run(&mut self, cluster: &mut TestCluster, operation: Operation) -> Result<Outcome, Failure> {
        let deadline = cluster.now.mono + Duration::from_secs(60);
        self.step(cluster, Input::Call { call: CallId(1), operation });
        loop {
            while let Some(input) = self.wire.next_input(cluster) {
                self.step(cluster, input);
            }
            if let Some(result) = self.result.take() {
                return result;
            }
            assert!(cluster.now.mono < deadline, "the operation never completes");
            cluster.pass(Duration::from_millis(10));
            self.step(cluster, Input::Wake);
        }
    }

    /// Starts an operation whose result is ignored. Only one may be pending.
    pub(crate) fn start(&mut self, cluster: &mut TestCluster, operation: Operation) {
        self.step(cluster, Input::Call { call: BACKGROUND_CALL, operation });
        cluster.settle();
    }

    /// Breaks the client's connections.
    pub(crate) fn disconnect(&mut self, cluster: &mut TestCluster) {
        self.wire.disconnect(cluster).into_iter().for_each(|input| self.step(cluster, input));
        cluster.settle();
    }

    fn step(&mut self, cluster: &mut TestCluster, input: Input) {
        let mut effects = Vec::new();
        self.client.step(cluster.now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::WakeAt(_) | Effect::Completed { call: BACKGROUND_CALL, .. } => {}
                Effect::Completed { result, .. } => self.result = Some(result),
                net => self.wire.execute(cluster, net).into_iter().for_each(|input| self.step(cluster, input)),
            }
        }
    }
}
