//! The broker's part in changes of the members: it lets new nodes join, registers its own settings, keeps the host's
//! table of peers current, and stops when it has been removed. The controller leader also chooses the voters.

use tidelog_protocol::security::{AclOperation, CLUSTER_RESOURCE, ResourceType};

use super::{Broker, Phase};
use crate::cluster_view::calls::founds_alone;
use crate::cluster_view::members::{Leader, add_proposed_addresses, peer_table};
use crate::controller::command::Command;
use crate::controller::members::{BrokenLinks, MembersCommand, MembersRequest};
use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::formation::Membership;
use crate::halt::Halt;
use crate::id::{ClusterId, DirectoryId, NodeId, RaftGroupId, Term};
use crate::kafka::{ApiKey, ErrorCode};
use crate::level::FeatureLevel;
use crate::membership::{MembershipChange, Profile, removal_message};
use crate::peer_protocol::members::Sender;
use crate::requests::view::View;
use crate::security::AuditRecord;
use crate::time::Duration;

const FOUNDER_WARNING_EVERY: Duration = Duration::from_secs(10 * 60);

impl Broker {
    /// Returns whether this broker emits [`Effect::Peers`]. The first precedes or accompanies its first envelope.
    fn emits_peers(&self) -> bool {
        self.config.settings.membership.peer_address.is_some()
    }

    pub(super) fn send_members_command(&mut self, request: MembersRequest) {
        self.send_command(Command::Members(MembersCommand(request)).encode());
    }

    /// Responds to `Join` from a data directory that is not a member. A known node id waits for an operator.
    pub(super) fn respond_to_newcomer(&mut self, node: NodeId, directory: DirectoryId) {
        // An image without this incarnation's registration may be far behind.
        let Some(image) = self.replicas.image() else { return };
        if !self.registered() {
            return;
        }
        let emits_peers = self.emits_peers();
        let formation = self.cluster.formation();
        if image.is_removed(directory) {
            return formation.send_removal(node, directory);
        }
        if image.controllers().contains_key(&node) {
            return;
        }
        if image.level() >= FeatureLevel::SCALING {
            formation.request_application(node);
        } else if emits_peers {
            formation.send_refusal(node, directory, image.level().too_low_for("New nodes", FeatureLevel::SCALING));
        }
    }

    /// Proposes or refuses the nodes that have sent their application.
    pub(super) fn process_applications(&mut self) {
        for (node, (directory, application)) in self.cluster.formation().take_applications() {
            let Some(image) = self.replicas.image() else { return };
            if image.level() < FeatureLevel::SCALING || image.controllers().contains_key(&node) {
                continue;
            }
            match image.validate_join(node, directory, &application) {
                Ok(()) => self.send_members_command(MembersRequest::Join { node, directory, application }),
                Err(rejection) => self.cluster.formation().send_refusal(node, directory, rejection.message),
            }
        }
    }

    /// Returns this node's settings if the image can store them and has different ones.
    pub(super) fn unregistered_profile(&self) -> Option<Profile> {
        let image = self.replicas.image().filter(|image| image.level() >= FeatureLevel::SCALING)?;
        image.controllers().get(&self.config.node).filter(|member| member.directory == self.config.directory)?;
        let own = self.config.settings.membership.profile();
        (*image.profile(self.config.node).unwrap_or(&Profile::default()) != own).then_some(own)
    }

    pub(super) fn register_profile(&mut self) {
        if let Some(profile) = self.unregistered_profile() {
            let node = self.config.node;
            let directory = self.config.directory;
            self.send_members_command(MembersRequest::Register { node, directory, boot: self.boot.counter, profile });
        }
    }

    /// Adds this node's report to the statuses of this gossip round. An unregistered node may have moved, and may reach
    /// only one member. That member passes its address on, so that the others connect to it.
    pub(super) fn gossip_report(&mut self) {
        if self.cluster.level() < FeatureLevel::MEMBER_GOSSIP {
            return;
        }
        let node = self.config.node;
        let received = self.cluster.peers.addresses(self.config.settings.broker_session_timeout);
        let first_hand = received.filter(|(sender, (subject, _))| sender == subject);
        let mut addresses: Vec<_> = first_hand.map(|(_, address)| address.clone()).collect();
        let mut receivers = self.cluster.others(node, self.replicas.image());
        if let Some(own) = &self.config.settings.membership.peer_address
            && (!self.registered() || self.unregistered_profile().is_some())
        {
            addresses.push((node, own.clone()));
            // The member in `--join` may be newer than the image.
            receivers.extend(self.cluster.formation().contacts());
        }
        let outdated = &self.cluster.outdated;
        let sender = Sender {
            directory: self.config.directory,
            nonce: self.nonce(),
            addresses,
            problem: self.view().problem(node).unwrap_or_default(),
            is_outdated: outdated.cause.is_some(),
            founds_alone: self.cluster.level() >= FeatureLevel::LAST_COPY && founds_alone(&self.config),
        };
        let terms_min: Vec<_> = outdated.contradicted.iter().map(|group| (*group, Term(u64::MAX))).collect();
        for to in receivers {
            if let Some(members) = self.members_status(to) {
                members.sender = Some(sender.clone());
                members.terms_min.extend(&terms_min);
            }
        }
    }

    /// Whether this node is only a controller, and the image does not show that yet. It must not register until then,
    /// because replicas could be placed on it.
    pub(super) fn awaits_controller_role(&self) -> bool {
        !self.config.settings.membership.role.is_broker()
            && self.replicas.image().is_none_or(|image| image.role(self.config.node).is_broker())
    }

    /// Changes the voters and removes drained members, if this broker is the controller leader.
    pub(super) fn manage_members(&mut self) {
        let Some(image) = self.replicas.image().filter(|image| image.level() >= FeatureLevel::SCALING) else { return };
        let Some(controller) = self.replicas.get(RaftGroupId::CONTROLLER).filter(|it| it.raft.serving()) else {
            return;
        };
        let leader = Leader {
            node: self.config.node,
            image,
            raft: &controller.raft,
            peers: &self.cluster.peers,
            broken_links: BrokenLinks::new(self.cluster.reachability.broken_for(self.config.settings.silence_max())),
            settings: &self.config.settings,
            founders: self.cluster.bootstrap().members.len(),
        };
        for request in leader.due() {
            self.send_members_command(request);
        }
    }

    /// Brings this broker and its host in line with the members in the image. May halt.
    pub(super) fn follow_members(&mut self, out: &mut Effects) {
        let membership = self.cluster.membership();
        if membership == Membership::Starting || self.config.settings.membership.recovery.is_some() {
            return;
        }
        if let Some(reason) = self.reason_to_leave(out) {
            return self.halt(reason, out);
        }
        let node = self.config.node;
        let image = self.replicas.image();
        if let Some(image) = image {
            self.cluster.follow_members(node, self.config.directory, image);
        }
        if self.emits_peers() {
            let cluster = if membership == Membership::Member { self.cluster.id() } else { ClusterId::ZERO };
            let mut table = peer_table(node, cluster, image);
            for (_, (other, address)) in self.cluster.peers.addresses(self.config.settings.broker_session_timeout) {
                if let Some(entry) = table.members.as_mut().and_then(|members| members.get_mut(other)) {
                    entry.address = Some(address.clone());
                }
            }
            if image.is_some()
                && let Some(controller) = self.replicas.get(RaftGroupId::CONTROLLER)
            {
                add_proposed_addresses(&mut table, controller, self.config.newest_level);
            }
            if self.cluster.members.table.as_ref() != Some(&table) {
                out.push(Effect::Peers(Box::new(table.clone())));
                self.cluster.members.table = Some(table);
            }
        }
        self.warn_if_sole_founder(out);
    }

    /// Returns why this node must stop: it was removed, the cluster has a second controller, or its settings do not
    /// suit its place in the cluster.
    fn reason_to_leave(&mut self, out: &mut Effects) -> Option<Halt> {
        let node = self.config.node;
        let image = self.replicas.image();
        if self.cluster.formation().is_removed() || image.is_some_and(|image| image.is_removed(self.config.directory)) {
            // For a node that was a member in this incarnation, this is the successful end of its decommission.
            if self.caught_up {
                out.event(Event::Note(removal_message(node)));
                return Some(Halt::Stopped);
            }
            return Some(Halt::Foreign(removal_message(node)));
        }
        let image = image?;
        let had_address = image.profile(node).is_some_and(|profile| profile.address.is_some());
        if had_address && self.config.settings.membership.peer_address.is_none() && image.controllers().len() > 1 {
            let reason = format!("the cluster has other nodes, which cannot reach node {node}: start it with --join");
            return Some(Halt::Foreign(reason));
        }
        let raft = &self.replicas.get(RaftGroupId::CONTROLLER)?.raft;
        // No replica can win a term without the sole voter, so such a leader stems from another offline recovery.
        if image.was_controller_recovered()
            && raft.sole_voter()
            && let Some(other) = self.cluster.leaders.announced(RaftGroupId::CONTROLLER)
            && other.node != node
            && raft.serves_in().is_some_and(|term| term <= other.term)
        {
            return Some(Halt::Foreign(format!(
                "the controller was recovered on both node {node} and node {}: stop all nodes, repeat `tidelog cluster \
                 recover` on one of the two, and never start the other with its data directory again",
                other.node
            )));
        }
        if !self.awaits_controller_role() || !raft.is_caught_up() || raft.applied_index() < raft.commit() {
            return None;
        }
        if image.level() < FeatureLevel::SCALING {
            return Some(Halt::Foreign(image.level().too_low_for("Separate controllers", FeatureLevel::SCALING)));
        }
        (image.replica_count(node) > 0).then(|| {
            Halt::Foreign(format!(
                "node {node} holds replicas, so it cannot have process.roles=controller: start it with both roles and \
                 move its replicas first"
            ))
        })
    }

    /// Unless a member can reach it, the only founder cannot distinguish a wiped disk from a first start.
    fn warn_if_sole_founder(&mut self, out: &mut Effects) {
        let has_peers = self.replicas.image().is_some_and(|image| image.controllers().len() > 1);
        let is_due = matches!(self.phase, Phase::Running) && self.now.mono >= self.cluster.members.next_founder_warning;
        if has_peers && is_due && founds_alone(&self.config) {
            self.cluster.members.next_founder_warning = self.now.mono + FOUNDER_WARNING_EVERY;
            out.event(Event::Note(format!(
                "node {} would found a second cluster if it lost its data directory while no other node can reach it: \
                 add --join with the peer address of another node to its flags",
                self.config.node
            )));
        }
    }

    /// Handles an applied command, whichever broker submitted it.
    pub(super) fn members_applied(&mut self, change: &MembershipChange, out: &mut Effects) {
        if *change == MembershipChange::Unchanged {
            return;
        }
        out.event(Event::MembershipChanged(change.clone()));
        self.replicas.follow_controller_members();
        // A broker that has not registered yet applies commands from the past.
        if self.caught_up || self.registered() {
            self.report_membership_change(change, out);
        }
        if matches!(change, MembershipChange::Registered { node } if *node == self.config.node) && !self.registered() {
            self.register();
        }
        self.follow_members(out);
    }

    fn report_membership_change(&self, change: &MembershipChange, out: &mut Effects) {
        let (text, api) = match change {
            MembershipChange::Unchanged | MembershipChange::Registered { .. } => return,
            MembershipChange::Joined { node, directory } => {
                let address = self.replicas.image().and_then(|image| image.profile(*node)?.address.as_ref());
                let address = address.map(|address| format!(" at {address}")).unwrap_or_default();
                (
                    format!("node {node}{address} joined the cluster with directory {directory}"),
                    Some(ApiKey::AddRaftVoter),
                )
            }
            MembershipChange::Removed { node, directory } => {
                (format!("node {node} with directory {directory} was removed"), Some(ApiKey::UnregisterBroker))
            }
            MembershipChange::VotersChanged { voters } => {
                let voters: Vec<String> = voters.iter().map(ToString::to_string).collect();
                (format!("the controller's voters change to {}", voters.join(", ")), None)
            }
            MembershipChange::DrainStarted { node } => (format!("node {node} is being decommissioned"), None),
            MembershipChange::DrainCancelled { node } => {
                (format!("the decommission of node {node} was cancelled"), None)
            }
        };
        // No client requests these changes, so every broker records them.
        if let Some(api) = api
            && self.config.settings.security.audit
        {
            out.event(Event::Audit(Box::new(AuditRecord {
                principal: "Controller".to_owned(),
                address: String::new(),
                api,
                operation: AclOperation::Alter,
                resource_type: ResourceType::Cluster,
                resource: CLUSTER_RESOURCE.to_owned(),
                detail: text.clone(),
                denied: false,
                result: ErrorCode::None,
            })));
        }
        out.event(Event::Progress(text));
    }
}
