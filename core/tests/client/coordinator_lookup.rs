//! A client looks up its coordinator again when the metadata no longer lists that broker.

use tidelog_client::{ConsumerGroupConfig, GroupConfig, Operation};
use tidelog_protocol::kafka::ApiKey;
use tidelog_protocol::time::Duration;

use super::fake::{Cluster, Deed};
use super::world::{World, config};

/// Starts the operation while lookups return broker 2, which has left the cluster. A second later, they return broker
/// 3, which must then receive a request of this API.
fn assert_reaches_new_coordinator(operation: Operation, api: ApiKey) {
    let mut cluster = Cluster::new(3);
    cluster.brokers.remove(&2);
    cluster.topic("t", 1);
    let mut world = World::new(config(), cluster);
    world.script = Box::new(move |cluster, node, request| {
        cluster.recorded.push((request.header.api_key, request.header.api_version));
        assert!(request.header.api_key != api || node == 3, "broker {node} is not the coordinator");
        if request.header.api_key == api { Deed::Ignore } else { Deed::Answer }
    });
    world.call(operation);
    world.call(Operation::Poll { max_records: 1, max_wait: Duration::from_secs(10) });
    world.run_for(Duration::from_secs(1));
    let count = |world: &World, api| world.cluster.recorded.iter().filter(|(key, _)| *key == api).count();
    let lookups = count(&world, ApiKey::FindCoordinator);
    assert!((1..=21).contains(&lookups), "{lookups} lookups in one second, with a backoff of 50 ms");

    world.cluster.coordinator = 3;
    world.run_for(Duration::from_secs(1));
    assert!(count(&world, api) > 0, "the new coordinator received no {api:?} request");
}

#[test]
fn classic_member_leaves_an_unlisted_coordinator() {
    let subscribe = Operation::Subscribe { topics: vec!["t".to_owned()], group: GroupConfig::new("g") };
    assert_reaches_new_coordinator(subscribe, ApiKey::JoinGroup);
}

#[test]
fn consumer_protocol_member_leaves_an_unlisted_coordinator() {
    let config = Box::new(ConsumerGroupConfig::new(vec!["t".to_owned()], GroupConfig::new("g")));
    assert_reaches_new_coordinator(Operation::JoinConsumerGroup { config }, ApiKey::ConsumerGroupHeartbeat);
}

#[test]
fn admin_call_leaves_an_unlisted_coordinator() {
    assert_reaches_new_coordinator(Operation::GroupPositions { group: "g".to_owned() }, ApiKey::OffsetFetch);
}
