//! The controller leader fences the brokers that are down, and unfences them when they return.
//!
//! Fencing does not restrict the fenced broker, because Raft terms already keep a stale leader from doing harm. It
//! removes the broker from Metadata responses and from the placement of new partitions.

use super::peers::Peers;
use crate::config::{Config, Options};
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
        peers: &Peers,
        replicas: &Replicas,
        (config, options): (&Config, &Options),
    ) -> Vec<FenceBroker> {
        let term = replicas.get(RaftGroupId::CONTROLLER).and_then(|controller| controller.raft.serves_in());
        self.serving = term.map(|term| self.serving.filter(|serving| serving.0 == term).unwrap_or((term, now)));
        let image = replicas.image().filter(|image| image.level() >= FeatureLevel::BROKER_STATE);
        let Some((image, (_, since))) = image.zip(self.serving) else { return Vec::new() };
        // A new leader may itself have been cut off. Give the others a gossip round to reach it.
        let may_fence = now.since(since) >= config.settings.gossip_every;
        let timeout = options.broker_session_timeout;
        let change = |(node, boot): (NodeId, u64)| {
            let own = node == config.node;
            let due = match image.is_fenced(node) {
                true => own || peers.is_up(node, timeout),
                false => !own && may_fence && peers.is_down(node, boot, timeout),
            };
            due.then(|| FenceBroker::new(node, !image.is_fenced(node)))
        };
        image.brokers().iter().map(|(node, broker)| (*node, broker.boot)).filter_map(change).collect()
    }
}
