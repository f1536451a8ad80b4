//! Brokers among each other: clusters whose every step is checked, envelopes that a test writes, and what a single step gives.

use tidelog_core::effect::{Effects, Input};
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::peer::Envelope;

use super::disk::MemoryDisk;
use super::test_cluster::TestCluster;

/// So many brokers that are ready, and held to every step; `prepare` sees the house before they start.
pub(crate) fn strict(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut house = TestCluster::empty(nodes);
    house.strict = true;
    prepare(&mut house);
    (1..=nodes).for_each(|node| house.start(NodeId(node), MemoryDisk::default(), 1));
    house.settle();
    house.ready();
    house
}

/// The broker that serves as the leader of a group.
pub(crate) fn serves(house: &TestCluster, group: RaftGroupId) -> NodeId {
    let mut homes = house.homes.iter().filter(|(_, home)| !home.stopped);
    let found = homes.find(|(_, home)| home.broker.status().groups.iter().any(|it| it.group == group && it.serving));
    *found.expect("it has a leader").0
}

/// The two others of three brokers.
pub(crate) fn others(node: NodeId) -> [NodeId; 2] {
    [NodeId(node.0 % 3 + 1), NodeId((node.0 + 1) % 3 + 1)]
}

/// Creates a topic of one partition, and gives its group.
pub(crate) fn topic(house: &mut TestCluster, name: &str, replicas: i16) -> RaftGroupId {
    let at = serves(house, RaftGroupId::CONTROLLER);
    let conn = house.open(at, 9_000 + house.homes[&at].next_request);
    assert_eq!(house.create(at, conn, (name, 1, replicas), &[]), 0);
    house.homes[&at].broker.inspect().topic(name).expect("it is known").1[0]
}

/// An envelope of the receiver's cluster that says nothing yet.
pub(crate) fn blank(house: &TestCluster, from: NodeId, to: NodeId) -> Envelope {
    Envelope { cluster: house.cluster(to), from, to, newest: FeatureLevel::NEWEST, ..Envelope::default() }
}

/// A broker hears an envelope, on the connection of `from`.
pub(crate) fn hear(house: &mut TestCluster, at: NodeId, from: NodeId, envelope: Envelope) {
    house.inputs.push_back((at, Input::Peer { from, envelope }));
    house.settle();
}

/// What one input makes a broker ask for. None of it is carried out.
pub(crate) fn step(house: &mut TestCluster, node: NodeId, input: Input) -> Effects {
    let mut out = Effects::default();
    house.homes.get_mut(&node).expect("it lives").broker.step(house.now, input, &mut out);
    out
}

/// How often a broker has told its operator these words.
pub(crate) fn said(house: &TestCluster, node: NodeId, words: &str) -> usize {
    house.notes.iter().filter(|(of, text)| *of == node && text.contains(words)).count()
}
