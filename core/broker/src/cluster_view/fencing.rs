//! The controller leader fences the brokers that cannot do their work, and unfences them when they return. That is
//! true of one that has no contact with the leader, or with most of the other brokers.
//!
//! Fencing does not restrict the fenced broker, because Raft terms already keep a stale leader from doing harm. It
//! removes the broker from Metadata responses and from the placement of new partitions.

use super::peers::Peers;
use super::reachability::Reachability;
use crate::config::Config;
use crate::controller::command::FenceBroker;
use crate::id::{NodeId, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::replica::Replicas;
use crate::time::Instant;

/// Decides which brokers to fence while this broker is the controller leader.
#[derive(Default, Debug)]
pub(crate) struct Fencing {
    /// The term in which this broker serves as controller leader, and since when.
    serving: Option<(Term, Instant)>,
}

impl Fencing {
    /// Returns the commands that bring the metadata image in line with `peers`. It runs in each gossip round, so a
    /// command that is lost is proposed again.
    pub(crate) fn due(
        &mut self,
        now: Instant,
        (peers, reachability): (&Peers, &Reachability),
        replicas: &Replicas,
        config: &Config,
    ) -> Vec<FenceBroker> {
        let term = replicas.get(RaftGroupId::CONTROLLER).and_then(|controller| controller.raft.serves_in());
        self.serving = term.map(|term| self.serving.filter(|serving| serving.0 == term).unwrap_or((term, now)));
        let image = replicas.image().filter(|image| image.level() >= FeatureLevel::BROKER_STATE);
        let Some((image, (_, since))) = image.zip(self.serving) else { return Vec::new() };
        // A new leader may itself have been cut off. Give the others a gossip round to reach it.
        let may_fence = now.since(since) >= config.settings.gossip_every;
        let timeout = config.settings.broker_session_timeout;
        let is_up = |node: NodeId| node == config.node || peers.is_up(node, timeout);
        let running: Vec<NodeId> =
            image.brokers().keys().copied().filter(|it| image.is_broker(*it) && is_up(*it)).collect();
        let outsiders = reachability.outsiders(&running, timeout);
        let change = |(node, boot): (NodeId, u64)| {
            let is_down = node != config.node && peers.is_down(node, boot, timeout);
            let due = match image.is_fenced(node) {
                true => is_up(node) && !outsiders.contains(&node),
                false => may_fence && (is_down || outsiders.contains(&node)),
            };
            due.then(|| FenceBroker::new(node, !image.is_fenced(node)))
        };
        image.brokers().iter().map(|(node, broker)| (*node, broker.boot)).filter_map(change).collect()
    }
}
