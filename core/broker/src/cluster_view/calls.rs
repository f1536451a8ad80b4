//! Keeps a founder that has lost its disk from running a second cluster beside its own.
//!
//! An empty data directory looks like a first start, but the members of a cluster keep *calling* each member that is
//! down: they connect to its peer address and send it their gossip. A founder therefore listens for a while after it
//! starts. Only calls from outside its voter list count, because no cluster forms without the other founders' votes.
//!
//! - A founder that is called before it has a cluster founds none, and awaits admission. The only founder waits for the
//!   end of its listening. Several founders do not, which would delay every new cluster.
//! - A founder that is called later, and whose cluster has never had another member, stops its replicas and refuses
//!   clients. It marks its directory, so that it listens again before it serves after a restart.
//!
//! Members that cannot reach the founder go unnoticed. Only `--join` rules a second cluster out.

use crate::config::Config;
use crate::controller::image::Image;
use crate::formation::Hold;
use crate::id::{ClusterId, NodeId};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant};

/// The gossip rounds for which a founder listens. They outlast the longest pause between a member's attempts to
/// connect, and the round that follows.
const LISTENING_ROUNDS: u64 = 6;

/// Returns whether this node creates a cluster without any other, if its data directory is empty.
pub(crate) fn founds_alone(config: &Config) -> bool {
    !config.settings.membership.joins && config.voters.iter().all(|voter| *voter == config.node)
}

/// The calls that a founder with a peer port has received from other clusters. The default ignores all calls.
#[derive(Default, Debug)]
pub(crate) struct Calls {
    /// The founders, or none if this node joins or has no peer port.
    founders: Vec<NodeId>,
    /// The end of the listening, until it has passed.
    listens_until: Option<Instant>,
    /// Whether this incarnation started without data.
    was_empty: bool,
    /// Whether an earlier incarnation has found itself to be a second cluster.
    is_marked: bool,
    /// The latest caller, and its cluster.
    caller: Option<(NodeId, ClusterId)>,
}

impl Calls {
    /// Starts listening, once the data directory is listed.
    pub(crate) fn new(config: &Config, now: Instant, was_empty: bool, is_marked: bool) -> Self {
        let membership = &config.settings.membership;
        if membership.joins || membership.peer_address.is_none() || config.mutants.planted(Mutant::FoundsAtOnce) {
            return Self::default();
        }
        let founders = if founds_alone(config) { vec![config.node] } else { config.voters.clone() };
        let listening = Duration(config.settings.gossip_every.0.saturating_mul(LISTENING_ROUNDS));
        Self { founders, listens_until: Some(now + listening), was_empty, is_marked, caller: None }
    }

    /// Ends the listening when its time has come.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.listens_until.take_if(|until| now >= *until);
    }

    /// Records that `from` counts this node as a member of `cluster`. `own` is this node's cluster, or zero.
    pub(crate) fn receive(&mut self, from: NodeId, cluster: ClusterId, own: ClusterId) {
        if self.founders.is_empty() || self.founders.contains(&from) || [ClusterId::ZERO, own].contains(&cluster) {
            return;
        }
        // Several founders rarely lose their disks together, so a late call is more likely meant for the former owner
        // of this address. It must not stop their cluster.
        let is_starting = own == ClusterId::ZERO || (self.listens_until.is_some() && self.is_suspect());
        if self.founders.len() == 1 || is_starting {
            self.caller = Some((from, cluster));
        }
    }

    fn is_suspect(&self) -> bool {
        self.was_empty || self.is_marked
    }

    /// Returns why this node must not found a cluster now.
    pub(crate) fn hold(&self) -> Option<Hold> {
        match self.caller {
            Some((caller, _)) => Some(Hold::Called(caller)),
            None => (self.founders.len() == 1 && self.listens_until.is_some()).then_some(Hold::Listening),
        }
    }

    /// Returns the caller that shows the cluster of `image` to be a second one. `is_registered` is whether the image
    /// has this incarnation's registration.
    pub(crate) fn second_cluster(&self, image: &Image, is_registered: bool) -> Option<NodeId> {
        let (caller, cluster) = self.caller?;
        // After a restart, the image may not have reached the joins yet.
        let is_current = is_registered || self.is_suspect();
        // A cluster that others have joined is in use on purpose.
        let has_grown = !image.removed().is_empty() || image.controllers().keys().any(|it| !self.founders.contains(it));
        (cluster != image.cluster() && is_current && !has_grown).then_some(caller)
    }

    /// Returns whether clients must wait, because the cluster that has called an earlier incarnation may still run.
    pub(crate) fn is_rechecking(&self) -> bool {
        self.is_marked
    }

    /// Returns `true` once, when a marked directory has been listened on to the end and its marker should be removed.
    pub(crate) fn take_marker(&mut self) -> bool {
        self.listens_until.is_none() && std::mem::take(&mut self.is_marked)
    }
}
