//! A consumer with a `client.rack` fetches from the follower in that rack (KIP-392).

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::messages::PartitionData;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::Duration;

use crate::support::peers::{broken_link, others};
use crate::support::requests::{batch, fetch, produce};
use crate::support::test_cluster::TestCluster;

const RACKS: [&str; 3] = ["a", "b", "c"];

fn rack_of(node: NodeId) -> &'static str {
    RACKS[node.0 as usize - 1]
}

/// Returns a cluster whose topic `t` has one record, its leader and a follower.
fn with_racks(follower_fetching: bool) -> (TestCluster, NodeId, NodeId) {
    let mut cluster = TestCluster::with(3, |cluster| {
        cluster.racks = (1..).map(NodeId).zip(RACKS).collect();
        cluster.settings.follower_fetching = follower_fetching;
    });
    assert_eq!(cluster.create_topic("t", 1, 3), 0);
    cluster.append("t", "first");
    cluster.pass(Duration::from_secs(1));
    let leader = cluster.topic_leader("t");
    (cluster, leader, others(leader)[0])
}

fn request(rack: &str, offset: i64, max_wait_ms: i32) -> RequestBody {
    let mut body = fetch("t", offset, max_wait_ms);
    if let RequestBody::Fetch(request) = &mut body {
        request.rack_id = rack.to_owned();
    }
    body
}

fn partition(response: ResponseBody) -> PartitionData {
    match response {
        ResponseBody::Fetch(mut response) => response.responses.remove(0).partitions.remove(0),
        other => panic!("unexpected response: {other:?}"),
    }
}

/// Returns the error code, the preferred replica and whether the response has records.
fn read(cluster: &mut TestCluster, node: NodeId, rack: &str, offset: i64) -> (i16, i32, bool) {
    let data = partition(cluster.request(node, 12, request(rack, offset, 0)));
    let has_records = data.records.is_some_and(|records| records.0.iter().any(|bytes| !bytes.is_empty()));
    (data.error_code, data.preferred_read_replica, has_records)
}

#[test]
fn leader_names_the_follower_in_the_rack_of_the_consumer() {
    let (mut cluster, leader, follower) = with_racks(true);
    assert_eq!(read(&mut cluster, leader, rack_of(follower), 0), (0, follower.0.cast_signed(), false));
    assert_eq!(read(&mut cluster, follower, rack_of(follower), 0), (0, -1, true));
    for rack in ["", "elsewhere", rack_of(leader)] {
        assert_eq!(read(&mut cluster, leader, rack, 0), (0, -1, true), "{rack}");
        assert_eq!(read(&mut cluster, follower, rack, 0).0, ErrorCode::NotLeaderOrFollower.code(), "{rack}");
    }
}

#[test]
fn leader_selector_keeps_consumers_at_the_leader() {
    let (mut cluster, leader, follower) = with_racks(false);
    assert_eq!(read(&mut cluster, leader, rack_of(follower), 0), (0, -1, true));
}

#[test]
fn only_the_leader_reports_an_offset_as_out_of_range() {
    let (mut cluster, leader, follower) = with_racks(true);
    assert_eq!(read(&mut cluster, follower, rack_of(follower), 5).0, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(read(&mut cluster, leader, rack_of(follower), 5), (ErrorCode::OffsetOutOfRange.code(), -1, false));
}

#[test]
fn waiting_fetch_at_a_follower_returns_a_record_as_soon_as_it_is_committed() {
    let (mut cluster, leader, follower) = with_racks(true);
    let consumer = cluster.connect_to(follower);
    let producer = cluster.connect_to(leader);
    cluster.answers.clear();
    cluster.send(follower, consumer, 12, &request(rack_of(follower), 1, 5_000));
    cluster.pass(Duration::from_secs(1));
    assert!(cluster.answers.is_empty());
    cluster.send(leader, producer, 11, &produce("t", batch(None, &["second"], 1)));
    cluster.pass(Duration::from_millis(200));
    let (.., response) = cluster.answers.drain(..).find(|(node, ..)| *node == follower).expect("the fetch has ended");
    let data = partition(response.body);
    assert_eq!((data.error_code, data.high_watermark, data.last_stable_offset), (0, 2, 2));
}

#[test]
fn isolated_follower_sends_its_consumers_back_to_the_leader() {
    let (mut cluster, _, follower) = with_racks(true);
    cluster.cut_off.insert(follower);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(read(&mut cluster, follower, rack_of(follower), 1).0, ErrorCode::NotLeaderOrFollower.code());
    let leader = cluster.topic_leader("t");
    assert_eq!(read(&mut cluster, leader, rack_of(follower), 0), (0, -1, true));
}

#[test]
fn follower_that_only_a_relay_informs_sends_its_consumers_back_to_the_leader() {
    let (mut cluster, leader, follower) = with_racks(true);
    cluster.loses = broken_link(leader, follower);
    cluster.pass(Duration::from_secs(2));
    cluster.append("t", "second");
    cluster.pass(Duration::from_secs(40));
    assert_eq!(cluster.topic_leader("t"), leader);
    assert_eq!(read(&mut cluster, follower, rack_of(follower), 1).0, ErrorCode::NotLeaderOrFollower.code());
}
