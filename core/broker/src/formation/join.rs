//! The part of formation in which a new node joins a running cluster, and a removed node learns of its removal.
//!
//! 1. The new node sends `Join` without a cluster id to the members that it knows. They respond with the bootstrap
//!    record, and the node becomes an observer.
//! 2. It keeps sending `Join`. A member that does not know its node id responds with `ApplicationWanted`.
//! 3. The member checks the [`Application`]. It either responds with `Refused`, or proposes the node to the controller.
//! 4. Once the controller has added the node, the next `Join` gets `Admitted`.
//!
//! A member that a recovery of the controller has forgotten repeats steps 2 and 3 with its gossip in place of `Join`. It
//! keeps its replica id and its data.

use std::collections::{BTreeMap, BTreeSet};

use super::{Formation, Message, Record, Role};
use crate::collections::VecMap;
use crate::id::{DirectoryId, NodeId, ReplicaId};
use crate::level::FeatureLevel;
use crate::limits::UNCONFIRMED_BROKERS_MAX;
use crate::membership::Application;
use crate::time::Instant;

/// Why a founder does not create a cluster, as [`Calls`](crate::cluster_view::calls::Calls) decides.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hold {
    /// A member of an existing cluster may yet call.
    Listening,
    /// This node has called.
    Called(NodeId),
}

impl Hold {
    /// Returns a phrase that follows "waiting for".
    fn describe(self) -> String {
        match self {
            Self::Listening => "the members of an existing cluster to call, before this node founds one".to_owned(),
            Self::Called(caller) => format!(
                "admission: node {caller} counts this node as a member of its cluster, so restart this node with \
                 --join. To found a new cluster instead, stop the other one first"
            ),
        }
    }
}

/// The state of joins, on both sides.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// Whether this node never founds a cluster.
    pub(super) joins: bool,
    pub(super) hold: Option<Hold>,
    application: Application,
    /// The nodes that may be members, besides the configured voters.
    pub(super) contacts: BTreeSet<NodeId>,
    /// The reason that a member last gave for not adding this node.
    refusal: Option<String>,
    is_removed: bool,
    /// The members and their data directories according to the metadata image, once there is one.
    members: Option<VecMap<NodeId, DirectoryId>>,
    received: BTreeMap<NodeId, (DirectoryId, Application)>,
}

impl Joining {
    pub(crate) fn new(joins: bool, hold: Option<Hold>, application: Application) -> Self {
        Self { joins, hold, application, ..Self::default() }
    }

    pub(super) fn knows_members(&self) -> bool {
        self.members.is_some()
    }

    /// Returns whether the metadata image shows that `node` is not a member.
    pub(super) fn is_newcomer(&self, node: NodeId) -> bool {
        self.members.as_ref().is_some_and(|members| !members.contains_key(&node))
    }

    /// Returns whether the metadata image lists `node` with this data directory.
    pub(super) fn has_joined(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.members.as_ref().is_some_and(|members| members.get(&node) == Some(&directory))
    }
}

/// Whether the other voters are too few to form a majority without this member, where that differs from what the
/// bootstrap record implies. It is stored because a member with a damaged journal must know it without the image.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NeededForMajority {
    pub(super) latest: Option<bool>,
    /// The value in the write that is in flight.
    pub(super) writing: Option<bool>,
    pub(super) written: Option<bool>,
}

impl Formation {
    /// Adds a node to those that receive this one's `Hello` and `Join` messages.
    pub(crate) fn add_contact(&mut self, node: NodeId) {
        let contacts = &mut self.joining.contacts;
        let is_new = node != self.setup.node && !self.setup.voters.contains(&node) && !contacts.contains(&node);
        if !is_new {
            return;
        }
        if contacts.len() >= UNCONFIRMED_BROKERS_MAX {
            contacts.pop_first();
        }
        contacts.insert(node);
        self.next_send = Instant::default();
    }

    /// Delays or allows the creation of a cluster.
    pub(crate) fn set_hold(&mut self, hold: Option<Hold>) {
        let before = std::mem::replace(&mut self.joining.hold, hold);
        if before.is_some() && hold.is_none() {
            self.try_bootstrap();
        }
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = NodeId> {
        self.joining.contacts.iter().copied()
    }

    /// Records the members that the metadata image lists.
    pub(crate) fn set_members(&mut self, members: VecMap<NodeId, DirectoryId>) {
        self.joining.members = Some(members);
    }

    /// Returns whether the other voters are too few to form a majority, and so could not readmit this member.
    pub(crate) fn is_needed_for_majority(&self) -> bool {
        self.needed.latest.unwrap_or_else(|| self.has_few_founders())
    }

    /// Stores the result of [`Self::is_needed_for_majority`] for the current voters.
    pub(crate) fn set_needed_for_majority(&mut self, is_needed: bool) {
        if self.level >= FeatureLevel::SCALING {
            self.needed.latest = (is_needed != self.has_few_founders()).then_some(is_needed);
        }
    }

    fn has_few_founders(&self) -> bool {
        self.member_record().is_some_and(|bootstrap| bootstrap.members.len() < 3)
    }

    /// Returns whether a member has reported that this data directory was removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        self.joining.is_removed
    }

    /// Takes the applications that were received since the last call.
    pub(crate) fn take_applications(&mut self) -> BTreeMap<NodeId, (DirectoryId, Application)> {
        std::mem::take(&mut self.joining.received)
    }

    /// Asks a node that is not a member for its application.
    pub(crate) fn request_application(&mut self, node: NodeId) {
        self.sends.push((node, Message::ApplicationWanted { directory: self.setup.directory }));
    }

    /// Notifies a node why it cannot join with the data directory `refused`.
    pub(crate) fn send_refusal(&mut self, node: NodeId, refused: DirectoryId, reason: String) {
        self.sends.push((node, Message::Refused { directory: self.setup.directory, refused, reason }));
    }

    /// Notifies a node that the data directory `removed` has left the cluster.
    pub(crate) fn send_removal(&mut self, node: NodeId, removed: DirectoryId) {
        self.sends.push((node, Message::Removed { directory: self.setup.directory, removed }));
    }

    /// Starts writing a record with another controller replica id, unless a write is in flight or the id is current.
    pub(crate) fn replace_replica(&mut self, replica: ReplicaId) {
        if let Some(Record::Charter(bootstrap, role)) = &self.record
            && *role != Role::Member(replica)
            && self.idle()
        {
            self.task = self.to_write(Record::Charter(bootstrap.clone(), Role::Member(replica)));
        }
    }

    pub(super) fn on_application_wanted(&mut self, from: NodeId) {
        if let Some(Record::Charter(bootstrap, role)) = &self.record {
            let replica = if let Role::Member(replica) = role { Some(*replica) } else { None };
            let application = Application { replica, ..self.joining.application.clone() };
            let message = Message::Apply { directory: self.setup.directory, cluster: bootstrap.cluster, application };
            self.sends.push((from, message));
        }
    }

    pub(super) fn on_application(&mut self, from: NodeId, directory: DirectoryId, application: Application) {
        if self.member_record().is_some() {
            self.joining.received.insert(from, (directory, application));
        }
    }

    pub(super) fn on_refusal(&mut self, refused: DirectoryId, reason: String) {
        let is_new = self.joining.refusal.as_ref() != Some(&reason);
        if is_new && refused == self.setup.directory && self.member_record().is_none() {
            self.note(format!("the cluster refuses to add this node: {reason}"));
            self.joining.refusal = Some(reason);
        }
    }

    pub(super) fn on_removal(&mut self, removed: DirectoryId) {
        self.joining.is_removed |= removed == self.setup.directory;
    }

    /// Describes what a node that joins is waiting for. Returns `None` for a member, and for a founder that nothing
    /// holds back.
    pub(super) fn join_waits_for(&self) -> Option<String> {
        if !self.loaded || self.member_record().is_some() {
            return None;
        }
        if let Some(reason) = &self.joining.refusal {
            return Some(format!("admission, which the cluster refuses: {reason}"));
        }
        if !self.joining.joins {
            let would_found = self.record.is_none() && self.is_bootstrap_node();
            return if would_found { self.joining.hold.map(Hold::describe) } else { None };
        }
        let node = self.setup.node;
        Some(match (&self.record, self.recipients().first()) {
            // A member does not respond to a known node id, so this node cannot tell the causes apart.
            (Some(Record::Charter(..)), _) => format!(
                "admission: check that --join has the current address of a running member, and that the controller \
                 has a leader; if the cluster already has a node {node}, choose another --node-id, or run `tidelog \
                 cluster admit {node}` if this node replaces its disk"
            ),
            (_, Some(contact)) => format!(
                "a response from a member such as node {contact}, which must be able to connect to this node's peer \
                 address"
            ),
            (_, None) => "a member of the cluster at an address in --join".to_owned(),
        })
    }

    /// Returns the nodes that receive this one's `Hello` and `Join` messages.
    pub(super) fn recipients(&self) -> Vec<NodeId> {
        self.other_voters().chain(self.contacts()).collect()
    }
}
