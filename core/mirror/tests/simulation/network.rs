//! Two clusters, and connections to them that can break.

use std::collections::BTreeMap;

use tidelog_client::{Effect, Input};
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::ANONYMOUS;
use tidelog_protocol::time::Now;

use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

pub(crate) const SOURCE: usize = 0;
pub(crate) const TARGET: usize = 1;

pub(crate) struct Network {
    pub(crate) clusters: [TestCluster; 2],
    /// Whether a cluster is unreachable for the workers.
    pub(crate) is_down: [bool; 2],
    /// The share of the workers' responses that are lost with their connection.
    pub(crate) loss_per_mille: u64,
    pub(crate) rng: Rng,
    wires: u64,
}

impl Network {
    pub(crate) fn new(seed: u64, target_level: FeatureLevel) -> Self {
        let mut clusters = [1, 2].map(|number| {
            let mut cluster = TestCluster::empty(1);
            cluster.checks_invariants = false;
            cluster.settings.security.authorizer = true;
            cluster.settings.security.super_users.insert(ANONYMOUS.to_owned());
            cluster.directories.insert(NodeId(1), DirectoryId([number; 16]));
            if usize::from(number) == TARGET + 1 {
                cluster.newest.insert(NodeId(1), target_level);
            }
            cluster.start(NodeId(1), Default::default(), number.into());
            cluster.settle();
            cluster
        });
        clusters.iter_mut().for_each(TestCluster::ready);
        Self { clusters, is_down: [false; 2], loss_per_mille: 0, rng: Rng::stream(seed, &[]), wires: 0 }
    }

    pub(crate) fn now(&self) -> Now {
        self.clusters[SOURCE].now
    }
}

/// The connections of one state machine.
#[derive(Default)]
pub(crate) struct Sockets {
    pub(crate) is_reliable: bool,
    /// The cluster of each connection, and the boot count of its broker.
    conns: BTreeMap<u64, (usize, u64, Wire)>,
    inputs: Vec<Input>,
}

impl Sockets {
    pub(crate) fn execute(&mut self, net: &mut Network, effect: Effect, cluster_of: impl Fn(u64) -> usize) {
        let (Effect::Connect { conn, .. } | Effect::Transmit { conn, .. } | Effect::Disconnect { conn }) = effect
        else {
            panic!("unexpected {effect:?}");
        };
        let cluster = &mut net.clusters[cluster_of(conn)];
        let boots = cluster.nodes[&NodeId(1)].boots;
        if matches!(effect, Effect::Connect { .. }) {
            net.wires += 1;
            self.conns.insert(conn, (cluster_of(conn), boots, Wire::new(cluster, net.wires)));
        }
        if matches!(effect, Effect::Disconnect { .. }) {
            self.conns.remove(&conn);
        } else if let Some((_, _, wire)) = self.conns.get_mut(&conn).filter(|it| it.1 == boots) {
            self.inputs.extend(wire.execute(cluster, effect));
        }
    }

    pub(crate) fn receive(&mut self) -> Vec<Input> {
        std::mem::take(&mut self.inputs)
    }

    /// Takes over the responses for these connections. It must be called in every tick.
    pub(crate) fn collect(&mut self, net: &mut Network) {
        self.conns.retain(|&conn, (index, boots, wire)| {
            let cluster = &mut net.clusters[*index];
            let has_restarted = cluster.nodes[&NodeId(1)].boots != *boots;
            if cluster.answers.is_empty() && cluster.log.is_empty() && !has_restarted && !net.is_down[*index] {
                return true;
            }
            let inputs: Vec<_> = std::iter::from_fn(|| wire.next_input(cluster)).collect();
            let is_lost = net.is_down[*index] || (!inputs.is_empty() && net.rng.per_mille(net.loss_per_mille));
            let is_open = !has_restarted && (self.is_reliable || !is_lost);
            self.inputs.extend(if is_open { inputs } else { vec![Input::Disconnected { conn }] });
            is_open
        });
    }
}
