//! The nodes whose handshakes or envelopes are older than any that this version supports.
//!
//! The previous release sends such envelopes until its cluster has reached [`FeatureLevel::PREVIOUS_RELEASE`]. A node
//! that is upgraded before then cannot take part. It is not ready, which stops a rolling upgrade at its first node. It
//! also keeps its formats, because raising the level needs an envelope from every member, so it can be rolled back.

use crate::collections::VecMap;
use crate::controller::image::Image;
use crate::id::NodeId;
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;
use crate::time::{Duration, Instant};

const UPGRADE_STEPS: &str = "run `tidelog cluster upgrade` while all nodes run 0.5.0, or stop all nodes and start them \
                             with this version";

/// An older peer sends or reconnects much more often than this while it runs.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// The time until which each node counts as older, unless it sends a supported envelope.
#[derive(Default, Debug)]
pub(crate) struct OlderPeers(VecMap<NodeId, Instant>);

impl OlderPeers {
    /// Records a message of a node, and returns a warning if the node is new. `level` is that of this broker's cluster.
    pub(crate) fn insert(&mut self, node: NodeId, level: FeatureLevel, now: Instant) -> Option<String> {
        self.0.retain(|_, until| now < *until);
        let has_room = self.0.len() < UNCONFIRMED_BROKERS_MAX || self.0.contains_key(&node);
        if !has_room || self.0.insert(node, now + FORGOTTEN_AFTER).is_some() {
            return None;
        }
        let steps = if level < FeatureLevel::PREVIOUS_RELEASE { UPGRADE_STEPS } else { "start it with this version" };
        Some(format!("dropping the messages of broker {node}, which uses an older protocol: {steps}"))
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Returns why this broker is not ready, as a phrase that follows "waiting for".
    pub(crate) fn waits_for(&self, level: FeatureLevel, image: Option<&Image>, now: Instant) -> Option<String> {
        // Neither a stranger nor one old node must take an upgraded cluster out of service.
        if level >= FeatureLevel::PREVIOUS_RELEASE {
            return None;
        }
        let is_member = |node| image.is_none_or(|image| image.controllers().contains_key(node));
        let (node, _) = self.0.iter().find(|(node, until)| now < **until && is_member(*node))?;
        Some(format!("broker {node}, which uses an older protocol: {UPGRADE_STEPS}"))
    }
}
