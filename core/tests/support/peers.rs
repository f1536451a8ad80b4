//! Lets a test act as a peer of a broker, or break the link between two brokers.

use tidelog_broker::effect::{Effects, Input};
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;

use super::test_cluster::TestCluster;

/// Returns the effects of one input, without performing them.
pub(crate) fn effects_of(cluster: &mut TestCluster, node: NodeId, input: Input) -> Effects {
    let mut out = Effects::default();
    cluster.nodes.get_mut(&node).expect("the broker is running").broker.step(cluster.now, input, &mut out);
    out
}

impl TestCluster {
    /// Returns an envelope of the receiver's cluster without any message.
    pub(crate) fn empty_envelope(&self, from: NodeId, to: NodeId) -> Envelope {
        Envelope { cluster: self.cluster_id(to), from, to, newest: FeatureLevel::NEWEST, ..Envelope::default() }
    }

    /// Delivers an envelope to `at`, on the connection of `from`.
    pub(crate) fn deliver(&mut self, at: NodeId, from: NodeId, envelope: Envelope) {
        self.inputs.push_back((at, Input::Peer { from, envelope }));
        self.settle();
    }
}

/// The two others of three brokers.
pub(crate) fn others(node: NodeId) -> [NodeId; 2] {
    [NodeId(node.0 % 3 + 1), NodeId((node.0 + 1) % 3 + 1)]
}

/// Returns a value for `TestCluster::loses` that breaks the link between two of three brokers.
pub(crate) fn broken_link(one: NodeId, other: NodeId) -> fn(NodeId, NodeId, &Envelope) -> bool {
    match one.0 + other.0 {
        3 => |from, to, _| from.0 + to.0 == 3,
        4 => |from, to, _| from.0 + to.0 == 4,
        _ => |from, to, _| from.0 + to.0 == 5,
    }
}
