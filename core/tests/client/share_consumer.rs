//! The share consumer returns only records whose locks it holds, and renews them in time.

use tidelog_broker::broker::Bounded;
use tidelog_client::{
    AcknowledgeType, AcquiredRecord, GroupOperation, Operation, ShareConfig, ShareConsumerOperation, call,
};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Duration;

use crate::support::hosted::{HostedClient, one_broker};
use crate::support::requests;
use crate::support::test_cluster::TestCluster;

const LOCK_MS: u64 = 3_000;

/// Returns a consumer of whole batches, and a cluster whose topic has one batch of three records.
fn start() -> (HostedClient, TestCluster) {
    let mut cluster = one_broker(|cluster| {
        cluster.settings.group_protocols.share.record_lock_duration_ms = Bounded::new(LOCK_MS as u32, 1, 60_000);
    });
    let mut client = HostedClient::new(&mut cluster, 1);
    client.request(&mut cluster, call::create_topic("t", 1, 1, vec![("retention.ms".into(), "-1".into())]));
    let earliest = vec![("share.auto.offset.reset".into(), Some("earliest".into()))];
    client.ok(&mut cluster, Operation::Groups(Box::new(GroupOperation::AlterConfigs("g".into(), earliest))));
    let conn = cluster.open(NodeId(1), 9_000);
    cluster.ask(NodeId(1), conn, 11, requests::produce("t", requests::batch(None, &["a", "b", "c"], 1)));
    let mut config = ShareConfig::new("g", vec!["t".into()]);
    config.acquires_whole_batches = true;
    client.ok(&mut cluster, ShareConsumerOperation::Subscribe(config).into());
    (client, cluster)
}

fn poll(client: &mut HostedClient, cluster: &mut TestCluster, max_records: usize) -> Vec<AcquiredRecord> {
    client.request(cluster, call::acquire(max_records, Duration::from_secs(15))).records
}

/// Returns the offset and the delivery count of each record.
fn deliveries(records: &[AcquiredRecord]) -> Vec<(i64, i16)> {
    records.iter().map(|it| (it.record.offset.0, it.delivery_count)).collect()
}

fn acknowledgement(record: &AcquiredRecord, kind: AcknowledgeType, linger: Duration) -> Operation {
    ShareConsumerOperation::Acknowledge { acknowledgements: vec![record.acknowledge(kind)], linger }.into()
}

#[test]
fn buffered_record_is_returned_only_until_its_lock_expires() {
    let (client, cluster) = &mut start();
    assert_eq!(deliveries(&poll(client, cluster, 1)), [(0, 1)]);
    cluster.pass(Duration::from_secs(1));
    let second = poll(client, cluster, 1);
    assert_eq!(deliveries(&second), [(1, 1)]);
    assert_eq!(second[0].lock_time_left, Duration::from_millis(LOCK_MS - 1_000));
    cluster.pass(Duration::from_millis(LOCK_MS));
    assert_eq!(deliveries(&poll(client, cluster, 1)), [(0, 2)]);
}

#[test]
fn buffered_records_are_dropped_when_their_session_fails() {
    let (client, cluster) = &mut start();
    let first = poll(client, cluster, 1).remove(0);
    client.start(cluster, acknowledgement(&first, AcknowledgeType::Accept, Duration::ZERO));
    client.disconnect(cluster);
    assert_eq!(deliveries(&poll(client, cluster, 1)), [(1, 2)]);
}

#[test]
fn release_from_a_lost_session_does_not_apply_to_the_next_acquisition() {
    let (client, cluster) = &mut start();
    let first = poll(client, cluster, 3).remove(0);
    client.start(cluster, acknowledgement(&first, AcknowledgeType::Release, Duration::ZERO));
    client.disconnect(cluster);
    let again = poll(client, cluster, 3);
    assert_eq!(deliveries(&again), [(0, 2), (1, 2), (2, 2)]);
    assert_eq!(client.request(cluster, call::acknowledge(vec![again[0].acknowledge(AcknowledgeType::Renew)])), []);
}

#[test]
fn renewal_does_not_wait_behind_a_lingering_acknowledgement() {
    let (client, cluster) = &mut start();
    let records = poll(client, cluster, 3);
    client.start(cluster, acknowledgement(&records[0], AcknowledgeType::Accept, Duration::from_secs(10)));
    assert_eq!(client.request(cluster, call::acknowledge(vec![records[1].acknowledge(AcknowledgeType::Renew)])), []);
}
