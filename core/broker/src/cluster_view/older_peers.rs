//! The nodes whose handshakes or envelopes are older than any that this version supports.
//!
//! The previous release sends such envelopes until its cluster has reached [`FeatureLevel::PREVIOUS_RELEASE`]. A node
//! that is upgraded before then cannot take part. It is not ready, which stops a rolling upgrade at its first node. It
//! also keeps its formats, because raising the level needs an envelope from every member, so it can be rolled back.

use std::collections::BTreeSet;

use crate::controller::image::Image;
use crate::id::NodeId;
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;

const UPGRADE_STEPS: &str = "run `tidelog cluster upgrade` while all nodes run 0.5.0, or stop all nodes and start them \
                             with this version";

/// A node stays in this set until it disconnects or sends a supported envelope.
#[derive(Default, Debug)]
pub(crate) struct OlderPeers(BTreeSet<NodeId>);

impl OlderPeers {
    /// Adds a node, and returns a warning if it is new. `level` is that of this broker's cluster.
    pub(crate) fn insert(&mut self, node: NodeId, level: FeatureLevel) -> Option<String> {
        if self.0.len() >= UNCONFIRMED_BROKERS_MAX || !self.0.insert(node) {
            return None;
        }
        let steps = if level < FeatureLevel::PREVIOUS_RELEASE { UPGRADE_STEPS } else { "start it with this version" };
        Some(format!("dropping the messages of broker {node}, which uses an older protocol: {steps}"))
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Returns why this broker is not ready, as a phrase that follows "waiting for".
    pub(crate) fn waits_for(&self, level: FeatureLevel, image: Option<&Image>) -> Option<String> {
        // Neither a stranger nor one old node must take an upgraded cluster out of service.
        if level >= FeatureLevel::PREVIOUS_RELEASE {
            return None;
        }
        let node = self.0.iter().find(|node| image.is_none_or(|image| image.controllers().contains_key(node)))?;
        Some(format!("broker {node}, which uses an older protocol: {UPGRADE_STEPS}"))
    }
}
