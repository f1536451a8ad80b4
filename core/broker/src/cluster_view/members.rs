//! Membership logic derived from a broker's metadata image: the commands of the controller leader, the table of
//! peers for the host, and the treatment of envelopes from other nodes.

use super::peers::Peers;
use super::voters::{self, Goal, Health, Member, VOTERS_DEFAULT};
use crate::collections::CollectTree;
use crate::config::Settings;
use crate::controller::command::Command;
use crate::controller::image::Image;
use crate::controller::members::{BrokenLinks, MembersCommand, MembersRequest};
use crate::id::{ClusterId, Index, NodeId, RaftGroupId, ReplicaId};
use crate::level::FeatureLevel;
use crate::membership::{PeerEntry, PeerTable, RecoveryReport};
use crate::peer_protocol::Envelope;
use crate::raft::RaftGroup;
use crate::replica::Replica;
use crate::time::Instant;

/// A broker's own state concerning the members.
#[derive(Default, Debug)]
pub(crate) struct MemberTracker {
    /// The table that the host has.
    pub(crate) table: Option<PeerTable>,
    /// When the only founder of a cluster that has grown next warns that it could found another.
    pub(crate) next_founder_warning: Instant,
    /// When this incarnation first tried to register.
    pub(crate) first_registration: Option<Instant>,
    /// The number of envelopes from nodes that the image does not list, which were dropped in whole or in part.
    pub(crate) unlisted_envelopes: u64,
    /// Set once an offline recovery has read the controller's log.
    pub(crate) report: Option<RecoveryReport>,
    /// The index of the checkpoint that an offline recovery is writing, and this node's new replica id.
    pub(crate) forced: Option<(Index, ReplicaId)>,
}

/// Returns the number of voters that the cluster should have, given enough members.
pub(crate) fn wanted_voters(image: &Image, founders: usize) -> usize {
    image.requested_voters().unwrap_or(founders.max(VOTERS_DEFAULT))
}

/// The controller leader's inputs to membership decisions.
pub(crate) struct Leader<'a> {
    pub(crate) node: NodeId,
    pub(crate) image: &'a Image,
    pub(crate) raft: &'a RaftGroup,
    pub(crate) peers: &'a Peers,
    pub(crate) broken_links: BrokenLinks,
    pub(crate) settings: &'a Settings,
    /// The number of nodes that formed the cluster.
    pub(crate) founders: usize,
}

impl Leader<'_> {
    /// Returns the commands that change the voters, remove drained members and record broken links. This runs in each
    /// gossip round, so a command that is lost is proposed again.
    pub(crate) fn due(&self) -> Vec<MembersRequest> {
        let image = self.image;
        let members: Vec<Member<'_>> = image.controllers().keys().map(|node| self.member(*node)).collect();
        let has_shrunk = !image.removed().is_empty() || image.draining().next().is_some();
        let goal = Goal {
            wanted: wanted_voters(image, self.founders),
            may_shrink: has_shrunk || image.requested_voters().is_some(),
            may_swap: image.chosen_voters().is_none(),
            leader: self.node,
        };
        let expected = image.voters();
        let voters = voters::choose(&members, goal);
        let mut due = Vec::new();
        if voters != expected {
            due.push(MembersRequest::SetVoters { expected, voters });
        }
        if self.broken_links != image.members.broken_links {
            due.push(MembersRequest::SetBrokenLinks(self.broken_links.clone()));
        }
        let drained = members.iter().filter(|member| member.is_draining && !member.holds_replicas && !member.is_voter);
        // A member stops when it is removed, so the Raft group must not depend on its vote, now or after a pending change.
        for member in drained.filter(|member| self.raft.votes_on(member.node) == Some(false)) {
            due.push(MembersRequest::Remove {
                node: member.node,
                directory: image.controllers()[&member.node].directory,
            });
        }
        due
    }

    fn member(&self, node: NodeId) -> Member<'_> {
        let image = self.image;
        let is_draining = image.is_draining(node);
        Member {
            node,
            rack: image.brokers().get(&node).and_then(|broker| broker.rack.as_deref()),
            role: image.role(node),
            is_voter: image.controllers()[&node].voter,
            is_draining,
            holds_replicas: is_draining && image.replica_count(node) > 0,
            health: self.health(node),
        }
    }

    fn health(&self, node: NodeId) -> Health {
        let Self { image, peers, settings, .. } = self;
        if node == self.node {
            return Health::Available;
        }
        // A member that has never registered cannot be fenced.
        let is_running = image.brokers().get(&node).is_some_and(|broker| broker.boot > 0) && !image.is_fenced(node);
        if !is_running && peers.is_silent(node, settings.membership.voter_timeout) {
            return Health::Lost;
        }
        let has_caught_up = self.raft.has_nearly_caught_up(image.controllers()[&node].replica);
        if is_running && has_caught_up && peers.is_up(node, settings.broker_session_timeout) {
            Health::Available
        } else {
            Health::Unavailable
        }
    }
}

/// Builds the host's table of the nodes other than `own`.
pub(crate) fn peer_table(own: NodeId, cluster: ClusterId, image: Option<&Image>) -> PeerTable {
    let members = image.map(|image| {
        let others = image.controllers().iter().filter(|(node, _)| **node != own);
        let entries = others.map(|(node, member)| {
            let address = image.profile(*node).and_then(|profile| profile.address.clone());
            (*node, PeerEntry { directory: member.directory, address, proposed: None })
        });
        entries.collect_map()
    });
    let removed = image.map(|image| image.removed().to_vec()).unwrap_or_default();
    PeerTable { cluster, members, removed }
}

/// Adds the addresses in the controller entries that are stored but not applied. A restart can forget that an entry is
/// committed, and the election that would commit it again may need the node at that address.
pub(crate) fn add_proposed_addresses(table: &mut PeerTable, controller: &Replica, newest: FeatureLevel) {
    for entry in controller.raft.entries_after(controller.machine.applied) {
        if let Ok(Command::Members(MembersCommand(request))) = Command::decode(entry.data, newest)
            && let MembersRequest::Register { node, profile, .. } = request
            && let Some(member) = table.members.as_mut().and_then(|members| members.get_mut(&node))
        {
            member.proposed = profile.address;
        }
    }
}

/// Reduces an envelope from a node that the image does not list to the messages of a controller replica that is newer
/// than the image. That node may have joined while this broker was down, and be the leader that must bring it up to
/// date. A removed node has an older replica id. Returns whether any message is left.
pub(super) fn keep_newer_controller_messages(envelope: &mut Envelope, image: &Image) -> bool {
    let is_newer = |group, from| group == RaftGroupId::CONTROLLER && from >= image.next_controller();
    let Envelope { cluster, from, to, format, newest, mut messages, mut copies, .. } = std::mem::take(envelope);
    messages.retain(|message| is_newer(message.group, message.from));
    copies.retain(|message| is_newer(message.group, message.from));
    *envelope = Envelope { cluster, from, to, format, newest, messages, copies, ..Envelope::default() };
    !envelope.is_empty()
}
