//! The state of an idle producer is dropped, even if its partition never receives another batch.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::messages::{DescribeProducersRequest, TopicRequest};
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of};
use crate::support::test_cluster::TestCluster;

const NODE: NodeId = NodeId(1);

fn producer_count(cluster: &mut TestCluster, conn: u64) -> usize {
    let conn = cluster.open(NODE, conn);
    let topics = vec![TopicRequest { name: "t".into(), partition_indexes: vec![0] }];
    let response = cluster.ask(NODE, conn, 0, DescribeProducersRequest { topics });
    let response = body_of!(DescribeProducers, response);
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.active_producers.len()
}

#[test]
fn idle_producer_expires_on_an_idle_partition_and_stays_expired_after_a_restart() {
    let mut cluster = TestCluster::empty(1);
    cluster.settings.producer_expires_after = Duration::from_secs(5);
    cluster.start_empty(NODE);
    cluster.settle();
    let conn = cluster.open(NODE, 1);
    assert_eq!(cluster.create(NODE, conn, ("t", 1, 1), &[]), 0);
    assert_eq!(cluster.produce(NODE, conn, "t", batch(Some((7, 0, 0)), &["x"], 1)).error_code, 0);
    cluster.pass(Duration::from_secs(4));
    assert_eq!(producer_count(&mut cluster, 2), 1);
    cluster.pass(Duration::from_secs(4));
    assert_eq!(producer_count(&mut cluster, 3), 0);
    cluster.restart(NODE);
    cluster.ready();
    assert_eq!(producer_count(&mut cluster, 4), 0);
}
