//! All partitions of a broker share one memory budget for their recent batches.

use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::test_cluster::TestCluster;

const BUDGET: usize = 60_000;
const TOPICS: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];

/// Returns a broker that has written a tenth of its budget to each topic.
fn filled() -> TestCluster {
    let mut cluster = brokers(1, |settings| settings.tail_bytes = BUDGET as u64);
    TOPICS.iter().for_each(|topic| create(&mut cluster, topic, &[1], &[]));
    TOPICS.iter().for_each(|topic| write(&mut cluster, topic, 5));
    cluster
}

fn cached_batches(cluster: &TestCluster, topic: &str) -> usize {
    let broker = cluster.nodes[&ONE].broker.inspect();
    (0..100).filter_map(|at| broker.recent_batch(cluster.group_of(topic), Offset(at))).count()
}

#[test]
fn busy_partition_takes_the_memory_of_idle_ones() {
    let mut cluster = filled();
    write(&mut cluster, "a", 50);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(TOPICS.map(|topic| cached_batches(&cluster, topic)), [50, 0, 0, 0, 0, 0, 0, 0, 1, 5], "56 batches fit");
}

#[test]
fn idle_broker_keeps_only_its_newest_batches() {
    let mut cluster = filled();
    cluster.pass(Duration::from_secs(5));
    assert_eq!(TOPICS.map(|topic| cached_batches(&cluster, topic)), [5; 10]);
    cluster.pass(Duration::from_secs(6));
    assert_eq!(TOPICS.map(|topic| cached_batches(&cluster, topic)), [0, 0, 0, 0, 0, 0, 0, 0, 0, 3]);
}
