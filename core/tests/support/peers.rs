//! Brokers among each other: clusters whose every step is checked, envelopes that a test writes, and what a single step gives.

use tidelog_broker::effect::{Effects, Input};
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;

use super::disk::MemoryDisk;
use super::test_cluster::TestCluster;

/// So many brokers that are ready, and held to every step; `prepare` sees the cluster before they start.
pub(crate) fn strict(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut cluster = TestCluster::empty(nodes);
    cluster.strict = true;
    prepare(&mut cluster);
    (1..=nodes).for_each(|node| cluster.start(NodeId(node), MemoryDisk::default(), 1));
    cluster.settle();
    cluster.ready();
    cluster
}

/// The broker that serves as the leader of a group.
pub(crate) fn serves(cluster: &TestCluster, group: RaftGroupId) -> NodeId {
    let mut nodes = cluster.nodes.iter().filter(|(_, node)| !node.stopped);
    let found = nodes.find(|(_, node)| node.broker.status().groups.iter().any(|it| it.group == group && it.serving));
    *found.expect("it has a leader").0
}

/// The two others of three brokers.
pub(crate) fn others(node: NodeId) -> [NodeId; 2] {
    [NodeId(node.0 % 3 + 1), NodeId((node.0 + 1) % 3 + 1)]
}

/// Creates a topic of one partition, and gives its group.
pub(crate) fn topic(cluster: &mut TestCluster, name: &str, replicas: i16) -> RaftGroupId {
    let at = serves(cluster, RaftGroupId::CONTROLLER);
    let conn = cluster.open(at, 9_000 + cluster.nodes[&at].next_request);
    assert_eq!(cluster.create(at, conn, (name, 1, replicas), &[]), 0);
    cluster.nodes[&at].broker.inspect().topic(name).expect("it is known").1[0]
}

/// An envelope of the receiver's cluster that says nothing yet.
pub(crate) fn blank(cluster: &TestCluster, from: NodeId, to: NodeId) -> Envelope {
    Envelope { cluster: cluster.cluster_id(to), from, to, newest: FeatureLevel::NEWEST, ..Envelope::default() }
}

/// A broker hears an envelope, on the connection of `from`.
pub(crate) fn hear(cluster: &mut TestCluster, at: NodeId, from: NodeId, envelope: Envelope) {
    cluster.inputs.push_back((at, Input::Peer { from, envelope }));
    cluster.settle();
}

/// What one input makes a broker ask for. None of it is carried out.
pub(crate) fn step(cluster: &mut TestCluster, node: NodeId, input: Input) -> Effects {
    let mut out = Effects::default();
    cluster.nodes.get_mut(&node).expect("it lives").broker.step(cluster.now, input, &mut out);
    out
}

/// How often a broker has told its operator these words.
pub(crate) fn said(cluster: &TestCluster, node: NodeId, words: &str) -> usize {
    cluster.notes.iter().filter(|(of, text)| *of == node && text.contains(words)).count()
}

/// Returns a value for `TestCluster::loses` that breaks the link between two of three brokers.
pub(crate) fn broken_link(one: NodeId, other: NodeId) -> fn(NodeId, NodeId, &Envelope) -> bool {
    match one.0 + other.0 {
        3 => |from, to, _| from.0 + to.0 == 3,
        4 => |from, to, _| from.0 + to.0 == 4,
        _ => |from, to, _| from.0 + to.0 == 5,
    }
}
