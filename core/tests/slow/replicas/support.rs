//! Three brokers with little memory and short files, and a topic `t` that the first of them leads.

pub(super) use crate::support::disk::writes_journal;
pub(super) use crate::support::requests::start_at;
pub(super) use crate::support::test_cluster::{ONE, THREE, TWO};
use tidelog_broker::broker::{GroupStatus, Settings};
use tidelog_broker::peer_protocol::{Envelope, Offer, SnapshotBody, SnapshotMessage};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::LEASE_ELECTIONS;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestCluster;

/// So many brokers, without a topic.
pub(super) fn brokers(nodes: u32, tune: fn(&mut Settings)) -> TestCluster {
    brokers_at_level(nodes, FeatureLevel::NEWEST, tune)
}

pub(super) fn brokers_at_level(nodes: u32, level: FeatureLevel, tune: fn(&mut Settings)) -> TestCluster {
    let mut cluster = TestCluster::empty(nodes);
    cluster.newest.insert(ONE, level);
    cluster.strict = true;
    cluster.settings = Settings {
        election_ticks_min: 4,
        election_ticks_max: 8,
        heartbeat_ticks: 2,
        window_bytes: 4_096,
        checkpoint_bytes: 8_192,
        segment_bytes_max: 4_000,
        retention_look_every: Duration::from_millis(100),
        ..cluster.settings
    };
    tune(&mut cluster.settings);
    cluster.start_all();
    cluster
}

/// So many brokers, and `t` on all of them.
pub(super) fn with_topic(nodes: u32, configs: &[(&str, &str)], tune: fn(&mut Settings)) -> TestCluster {
    let mut cluster = brokers(nodes, tune);
    create(&mut cluster, "t", &[1, 2, 3][..nodes as usize], configs);
    cluster
}

pub(super) fn three(configs: &[(&str, &str)]) -> TestCluster {
    with_topic(3, configs, |_| {})
}

/// Creates a topic of one partition on these brokers, and waits until the first leads.
pub(super) fn create(cluster: &mut TestCluster, name: &str, on: &[i32], configs: &[(&str, &str)]) {
    let first = NodeId(on[0] as u32);
    assert_eq!(cluster.create_on(first, name, &[on], configs), 0);
    until(cluster, |cluster| status(cluster, first, name).serving);
}

pub(super) fn delete(cluster: &mut TestCluster, name: &str) {
    assert_eq!(cluster.delete_topic(ONE, name), 0);
}

pub(super) fn delete_records(cluster: &mut TestCluster, offset: i64) {
    let conn = cluster.connect_to(ONE);
    assert_eq!(cluster.delete_records(ONE, conn, offset).0, ErrorCode::None);
}

/// Writes so many batches of a kilobyte to the first broker.
pub(super) fn write(cluster: &mut TestCluster, topic: &str, count: usize) {
    let mut builder = Builder::new();
    builder.push(Timestamp(1), Some(b"k"), Some(&[0; 1_000]), &[]);
    let (conn, records) = (cluster.connect_to(ONE), builder.build());
    for _ in 0..count {
        assert_eq!(cluster.produce(ONE, conn, topic, records.clone()).error_code, 0);
    }
}

/// Sends a batch of exactly so many bytes, and waits for no answer.
pub(super) fn put(cluster: &mut TestCluster, node: NodeId, topic: &str, bytes: usize) {
    let around = batch(None, &[&"x".repeat(bytes)], 1).len() - bytes;
    let conn = cluster.connect_to(node);
    cluster.send(node, conn, 11, &produce(topic, batch(None, &[&"x".repeat(bytes - around)], 1)));
}

pub(super) fn status(cluster: &TestCluster, node: NodeId, topic: &str) -> GroupStatus {
    let (id, groups) = (cluster.group_of(topic), cluster.nodes[&node].broker.status().groups);
    groups.into_iter().find(|it| it.group == id).unwrap_or_default()
}

/// Whether a broker has applied the same as the first.
pub(super) fn is_level(cluster: &TestCluster, node: NodeId, topic: &str) -> bool {
    let [ours, theirs] = [node, ONE].map(|node| status(cluster, node, topic));
    (ours.applied, ours.digest) == (theirs.applied, theirs.digest)
}

pub(super) fn ticks(cluster: &mut TestCluster, count: u32) {
    cluster.pass(Duration(cluster.settings.tick.0 * u64::from(count)));
}

/// Lets time pass until this holds. Gives how many ticks that took.
#[track_caller]
pub(super) fn until(cluster: &mut TestCluster, holds: impl Fn(&TestCluster) -> bool) -> u32 {
    for passed in 0..1_000 {
        if holds(cluster) {
            return passed;
        }
        ticks(cluster, 1);
    }
    panic!("it never comes to that: {:?}", cluster.notes);
}

/// For how many ticks either side of a copy may be silent.
pub(super) fn lease_ticks(cluster: &TestCluster) -> u32 {
    cluster.settings.election_ticks_max * LEASE_ELECTIONS
}

/// What a broker has said about files, of this kind.
pub(super) fn said(cluster: &TestCluster, node: NodeId, kind: fn(&SnapshotBody) -> bool) -> Vec<SnapshotMessage> {
    let of_kind = cluster.copies.iter().filter(|(_, from, _, copy)| *from == node && kind(&copy.body));
    of_kind.map(|(.., copy)| copy.clone()).collect()
}

pub(super) fn is_offer(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Offer(_))
}

pub(super) fn is_pull(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Pull { .. })
}

pub(super) fn is_piece(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Piece { .. })
}

/// The checkpoint that the first broker offered last, of this topic.
pub(super) fn offer(cluster: &TestCluster, topic: &str) -> (Index, Offer) {
    match said(cluster, ONE, is_offer).into_iter().rfind(|it| it.group == cluster.group_of(topic)) {
        Some(SnapshotMessage { index, body: SnapshotBody::Offer(offer), .. }) => (index, offer),
        _ => panic!("nothing was offered"),
    }
}

/// One broker hears this of another, about the files of a topic.
pub(super) fn say(
    cluster: &mut TestCluster,
    (from, to): (NodeId, NodeId),
    topic: &str,
    index: Index,
    body: SnapshotBody,
) {
    let [sender, receiver] = [from, to].map(|node| status(cluster, node, topic).replica);
    let copies = vec![SnapshotMessage { group: cluster.group_of(topic), from: sender, to: receiver, index, body }];
    let envelope = Envelope { cluster: cluster.cluster_id(to), from, to, copies, ..Envelope::default() };
    cluster.deliver(to, from, envelope);
}

/// Nothing that is said about files arrives: the test speaks for both sides.
pub(super) fn loses_copies(envelope: &mut Envelope) {
    envelope.copies.clear();
}

pub(super) fn loses_pieces(envelope: &mut Envelope) {
    envelope.copies.retain(|copy| !is_piece(&copy.body));
}

/// The second broker misses more of these topics than is kept in memory, and is offered files. What is said of them is spoiled so.
pub(super) fn fall_behind(cluster: &mut TestCluster, topics: &[&str], spoils: fn(&mut Envelope)) {
    cluster.spoils =
        |envelope| envelope.messages.retain(|it| envelope.to != TWO || it.group == RaftGroupId::CONTROLLER);
    topics.iter().for_each(|topic| write(cluster, topic, 10));
    ticks(cluster, 2);
    cluster.spoils = spoils;
    cluster.copies.clear();
    let is_offered = |cluster: &TestCluster, topic| {
        said(cluster, ONE, is_offer).iter().any(|it| it.group == cluster.group_of(topic))
    };
    until(cluster, |cluster| topics.iter().all(|topic| is_offered(cluster, topic)));
}
