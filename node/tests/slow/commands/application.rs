//! An application that is written for the trait `Kafka` runs on the node's client.

#[path = "../../../../sim/examples/billing/src/lib.rs"]
#[allow(dead_code, unreachable_pub, reason = "the example is a library")]
mod billing;

use tidelog::client::Driver;
use tidelog_client::time::Duration;
use tidelog_client::{
    Config, Failure, GroupConfig, IsolationLevel, Kafka, OffsetSpec, Operation, Record, TransactionConfig, call,
};
use tidelog_testkit::TIMEOUT;

use super::Cluster;

const ORDERS: [&str; 4] = ["a", "b", "c", "d"];

/// Runs `test` on a node whose topic `orders` has [`ORDERS`] as keys.
fn with_orders(test: impl AsyncFnOnce(&Cluster, Config) -> Result<(), Failure>) {
    let cluster = Cluster::start();
    cluster.ok(&["topic", "create", "orders", "--partitions", "2"], "");
    let address = cluster.server.as_ref().expect("the broker runs").address();
    let config = Config::new(vec![(address.ip().to_string(), address.port())]);
    let run = async {
        let produce = |key: &'static str| {
            let record = Record { key: Some(key.into()), value: Some(key.into()), ..Record::default() };
            Operation::Produce { topic: "orders".to_owned(), partition: None, record }
        };
        let results = Driver::new(config.clone()).call_all(ORDERS.map(produce).to_vec()).await;
        assert_eq!(results.iter().flatten().count(), ORDERS.len(), "{results:?}");
        tokio::time::timeout(TIMEOUT, test(&cluster, config)).await.expect("the test ends in time")
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(run).expect("every call succeeds");
}

async fn committed(kafka: &mut impl Kafka, group: &str) -> Result<usize, Failure> {
    Ok(kafka.request(call::group_positions(group)).await?.iter().map(|(.., next)| next.0 as usize).sum())
}

#[test]
fn example_of_the_simulator_runs_as_a_task_against_a_real_node() {
    with_orders(async |_, config| {
        let ledger = billing::Ledger::default();
        let database = ledger.clone();
        let service = tokio::spawn(billing::serve(Driver::new(config.clone()), 1, move |key| database.charge(key)));
        let mut kafka = Driver::new(config);
        while committed(&mut kafka, "billing").await? < ORDERS.len() {
            assert!(!service.is_finished(), "{:?}", service.await);
            let before = kafka.now().mono;
            kafka.sleep(Duration::from_millis(20)).await;
            assert!(kafka.now().mono > before);
        }
        assert_eq!(ORDERS.map(|key| ledger.charges(key.as_bytes())), [1; 4]);
        Ok(())
    });
}

#[test]
fn transaction_commits_its_records_with_the_offsets_of_its_input() {
    with_orders(async |cluster, config| {
        cluster.ok(&["topic", "create", "copies", "--partitions", "1"], "");
        let mut kafka = Driver::new(config);
        kafka.init_transactions(TransactionConfig::new("copier")).await?;
        kafka.set_isolation_level(IsolationLevel::ReadCommitted).await?;
        let group = GroupConfig { reset: OffsetSpec::Earliest, commits: false, ..GroupConfig::new("copier") };
        kafka.subscribe(&["orders"], group).await?;
        while committed(&mut kafka, "copier").await? < ORDERS.len() {
            let records = kafka.poll(3, Duration::from_millis(100)).await?.records;
            if !records.is_empty() {
                kafka.begin_transaction().await?;
                for record in &records {
                    kafka.send("copies", Record { value: record.value.clone(), ..Record::default() }).await?;
                }
                kafka.send_offsets_to_transaction(&records).await?;
                kafka.commit_transaction().await?;
            }
        }
        let copies = cluster.ok(&["consume", "copies", "--from-beginning", "--exit-at-end"], "");
        let mut copies: Vec<&str> = copies.lines().collect();
        copies.sort_unstable();
        assert_eq!(copies, ORDERS);
        Ok(())
    });
}
