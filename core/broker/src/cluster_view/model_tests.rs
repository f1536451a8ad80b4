//! Compares the controller's moves and members with a model, under commands that arrive late or twice.
//!
//! The model also has each broker's disk, so it knows which replica a broker must run or delete. A case ends with a
//! recovery of the controller from an old snapshot. The controller leader must then finish all its work.

use std::collections::{BTreeMap, BTreeSet};

use super::members::{Leader, wanted_voters};
use super::peers::Peers;
use super::voters::{Goal, Health, Member, choose};
use crate::collections::CollectTree;
use crate::config::Settings;
use crate::controller::balance::{Policy, plan};
use crate::controller::command::{
    AdmitBroker, Command, DeleteTopic, FenceBroker, Lost, Origin, RenewReplicas, TopicRef,
};
use crate::controller::image::{Applied, Controller, Image};
use crate::controller::members::{DrainAction, MembersCommand, MembersRequest};
use crate::controller::move_queries::{Duty, Owner};
use crate::controller::moves::{Cause, MoveChange, MovesCommand, Recovery};
use crate::id::{ClusterId, DirectoryId, Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::membership::{Application, NodeRole, Profile};
use crate::model::{self, Draw, create_topic, register_broker};
use crate::raft::{RaftGroup, Recovered, Setup};

/// This node proposes the commands, so it is never restarted, fenced or removed.
const LEADER: NodeId = NodeId(1);
const OUTDATED: ErrorCode = ErrorCode::ReassignmentInProgress;
const INVALID: ErrorCode = ErrorCode::InvalidRequest;

fn require(condition: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    if condition { Ok(()) } else { Err(error) }
}

#[derive(Default)]
struct Node {
    directory: DirectoryId,
    role: NodeRole,
    /// `None` until the node registers, and 0 from a disk replacement until it registers again.
    boot: Option<u64>,
    is_voter: bool,
    is_draining: bool,
    is_fenced: bool,
}

impl Node {
    fn accepts_replicas(&self) -> bool {
        self.boot.is_some() && self.role != NodeRole::Controller && !self.is_draining
    }

    fn may_become_voter(&self) -> bool {
        self.role != NodeRole::Broker && !self.is_draining
    }

    fn is_running(&self) -> bool {
        self.boot > Some(0) && !self.is_fenced
    }
}

#[derive(Default)]
struct Partition {
    target: Vec<NodeId>,
    listed: BTreeMap<NodeId, ReplicaId>,
    last_id: u64,
    /// The running move's original brokers, index and cause.
    running: Option<(Vec<NodeId>, Index, Cause)>,
    is_pinned: bool,
    last_recovery: Option<Recovery>,
    /// The brokers that follow the running recovery.
    restore: Vec<NodeId>,
    lost: BTreeSet<NodeId>,
    disks: BTreeMap<NodeId, (ReplicaId, Owner)>,
}

impl Partition {
    fn recovery(&self) -> Option<Recovery> {
        self.last_recovery.filter(|_| matches!(self.running, Some((.., Cause::Recovery))))
    }

    fn list(&mut self, node: NodeId) -> ReplicaId {
        self.last_id += 1;
        self.listed.insert(node, ReplicaId(self.last_id));
        ReplicaId(self.last_id)
    }

    fn set_target(&mut self, index: Index, target: Vec<NodeId>, cause: Cause) {
        self.is_pinned |= cause == Cause::Operator;
        let old = std::mem::replace(&mut self.target, target.clone());
        if old.iter().collect_set() != target.iter().collect_set() {
            self.running = Some((self.running.take().map_or(old, |(original, ..)| original), index, cause));
        } else if let (Some(running), Cause::Operator) = (&mut self.running, cause) {
            running.2 = cause;
        }
        for node in target {
            if !self.listed.contains_key(&node) {
                self.list(node);
            }
        }
    }

    fn change(&mut self, index: Index, change: MoveChange, nodes: &BTreeMap<NodeId, Node>) -> Result<(), ErrorCode> {
        let running = self.running.clone().ok_or(ErrorCode::NoReassignmentInProgress);
        let may_hold = |node| self.listed.contains_key(node) || nodes.get(node).is_some_and(Node::accepts_replicas);
        let is_fenced = |node: &NodeId| nodes.get(node).is_some_and(|node| node.is_fenced);
        match change {
            MoveChange::Reassign { target, expected, cause } => {
                require(self.recovery().is_none() && (expected.is_empty() || expected == self.target), OUTDATED)?;
                require(cause != Cause::Balance || (!self.is_pinned && running.is_err()), OUTDATED)?;
                let valid = target.iter().filter(|node| may_hold(node)).collect_set();
                require(!target.is_empty() && valid.len() == target.len(), ErrorCode::InvalidReplicaAssignment)?;
                self.set_target(index, target, cause);
            }
            MoveChange::Cancel { cause } => {
                let (original, _, reason) = running?;
                require(reason != Cause::Recovery && (cause == Cause::Operator || cause == reason), OUTDATED)?;
                self.set_target(index, original, cause);
            }
            MoveChange::Unpin => self.is_pinned = false,
            MoveChange::Finish { index: confirmed } => {
                require(running?.1 == confirmed, OUTDATED)?;
                self.running = None;
                self.lost.clear();
                self.listed.retain(|node, _| self.target.contains(node));
                if let restore @ [_, ..] = &std::mem::take(&mut self.restore)[..] {
                    self.set_target(index, restore.to_vec(), Cause::Restore);
                }
            }
            MoveChange::Force { node, survivor, term, last, fenced, next_replica } => {
                require(next_replica.0 == self.last_id + 1 && fenced.iter().all(is_fenced), OUTDATED)?;
                require(may_hold(&node) && survivor.is_none_or(|it| self.listed.get(&node) == Some(&it)), OUTDATED)?;
                require(self.recovery().is_none_or(|recovery| Some(recovery.replica) != survivor), OUTDATED)?;
                if self.restore.is_empty() {
                    self.restore = self.target.clone();
                }
                if !self.restore.contains(&node) {
                    let replaced = self.restore.iter().position(is_fenced).unwrap_or(self.restore.len() - 1);
                    self.restore[replaced] = node;
                }
                let (term, last) =
                    self.last_recovery.map_or((term, last), |it| (term.max(it.term), last.max(it.index)));
                let term = Term(term.0 + (1 << 17));
                let skipped = Index(((last.0 >> 40) + 1) << 40);
                self.last_recovery = Some(Recovery { survivor, replica: self.list(node), index: skipped, term });
                self.target = vec![node];
                self.running = Some((vec![node], index, Cause::Recovery));
                self.lost.clear();
            }
            MoveChange::Claim { .. } => {}
        }
        Ok(())
    }

    /// Replaces a replica whose state is gone. One that the others cannot rebuild is replaced only with its disk.
    fn renew(&mut self, index: Index, node: NodeId, has_new_disk: bool) {
        let voters = self.running.as_ref().map_or(&self.target, |(original, ..)| original);
        let restarts_empty = self.recovery().is_some_and(|recovery| recovery.survivor.is_none());
        let can_rebuild = voters.len() > 2 || !voters.contains(&node) || restarts_empty;
        if self.listed.contains_key(&node) && (can_rebuild || has_new_disk) {
            self.disks.remove(&node);
            let replica = self.list(node);
            self.running.iter_mut().for_each(|running| running.1 = index);
            self.lost.extend((!can_rebuild).then_some(node));
            if restarts_empty && self.target == [node] {
                self.last_recovery.as_mut().unwrap().replica = replica;
            }
        }
    }

    /// Returns the replica that a broker must run and the index below which it is stopped. If there is none, returns
    /// whether the broker must delete its state.
    fn duty(&self, node: NodeId) -> Result<(ReplicaId, Index), bool> {
        let stored = self.disks.get(&node).map(|(replica, _)| *replica);
        let listed = *self.listed.get(&node).ok_or(stored.is_some())?;
        let own = self.recovery().filter(|recovery| recovery.replica == listed);
        let stopped_below = self.recovery().map_or(Index(0), |_| own.map_or(Index(u64::MAX), |own| own.index));
        match stored {
            Some(stored) if own.is_some_and(|own| own.survivor == Some(stored)) => Ok((stored, Index(u64::MAX))),
            Some(stored) if stored != listed => Err(true),
            _ => Ok((listed, stopped_below)),
        }
    }
}

#[derive(Default)]
struct Model {
    nodes: BTreeMap<NodeId, Node>,
    partitions: BTreeMap<RaftGroupId, Partition>,
    directories: BTreeSet<DirectoryId>,
    origins: BTreeSet<Origin>,
}

impl Model {
    fn select(&self, selects: impl Fn(&Node) -> bool) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| selects(node)).map(|(id, _)| *id).collect()
    }

    fn has_replicas(&self, node: NodeId) -> bool {
        self.partitions.values().any(|partition| partition.listed.contains_key(&node))
    }

    fn member(&mut self, node: NodeId, directory: DirectoryId) -> Option<&mut Node> {
        self.nodes.get_mut(&node).filter(|member| member.directory == directory)
    }

    fn change_members(&mut self, request: MembersRequest) -> Result<(), ErrorCode> {
        let voters = self.select(|node| node.is_voter);
        match request {
            MembersRequest::Start { .. } | MembersRequest::SetBrokenLinks(_) => {}
            MembersRequest::Join { node, directory, .. } if self.member(node, directory).is_some() => {}
            MembersRequest::Join { node, directory, application } => {
                require(!self.nodes.contains_key(&node) && self.directories.insert(directory), INVALID)?;
                self.nodes.insert(node, Node { directory, role: application.profile.role, ..Node::default() });
            }
            MembersRequest::Register { node, directory, boot, profile } => {
                let has_replicas = self.has_replicas(node);
                let member = self.member(node, directory).filter(|member| member.boot <= Some(boot));
                let member = member.ok_or(ErrorCode::StaleBrokerEpoch)?;
                require(profile.role != NodeRole::Controller || !has_replicas, INVALID)?;
                member.role = profile.role;
            }
            MembersRequest::SetVoters { expected, voters: new } => {
                require(
                    expected == voters && new.iter().all(|it| self.nodes.contains_key(it)),
                    ErrorCode::InconsistentVoterSet,
                )?;
                self.nodes.iter_mut().for_each(|(id, node)| node.is_voter = new.contains(id));
            }
            MembersRequest::SetVoter { node, directory, voter, .. } => {
                let running = self.select(|node| node.is_voter && !node.is_fenced).len();
                let member =
                    self.member(node, directory).filter(|it| voter || it.is_voter).ok_or(ErrorCode::VoterNotFound)?;
                if !voter {
                    require(2 * (running - usize::from(!member.is_fenced)) > voters.len() - 1, INVALID)?;
                } else if !member.is_voter {
                    require(
                        member.may_become_voter() && member.is_running() && 2 * (running + 1) > voters.len() + 1,
                        INVALID,
                    )?;
                }
                member.is_voter = voter;
            }
            MembersRequest::Drain { node, action, .. } => {
                let member = self.nodes.get(&node).ok_or(INVALID)?;
                require(action != DrainAction::Unregister || !self.has_replicas(node), INVALID)?;
                if action != DrainAction::Cancel && !member.is_draining {
                    require(self.select(Node::may_become_voter).iter().any(|other| *other != node), INVALID)?;
                    let hosts = self.select(Node::accepts_replicas);
                    let fits = |replicas: usize| !hosts.contains(&node) || replicas < hosts.len();
                    require(fits(1), INVALID)?;
                    require(
                        self.partitions.values().all(|it| fits(it.target.len())),
                        ErrorCode::InvalidReplicationFactor,
                    )?;
                }
                self.nodes.get_mut(&node).unwrap().is_draining = action != DrainAction::Cancel;
            }
            MembersRequest::Remove { node, directory } => {
                let Some(member) = self.member(node, directory) else { return Ok(()) };
                require(member.is_draining && !member.is_voter && !self.has_replicas(node), INVALID)?;
                self.nodes.remove(&node);
                self.partitions.values_mut().for_each(|partition| _ = partition.disks.remove(&node));
            }
        }
        Ok(())
    }

    /// Returns the result of a command for the members, or of each change in a command for moves.
    fn apply(&mut self, index: Index, command: Command) -> Vec<Result<(), ErrorCode>> {
        if command.origin().is_some_and(|origin| !self.origins.insert(origin)) {
            return vec![Err(ErrorCode::RequestTimedOut)];
        }
        let change = |(group, change)| {
            self.partitions.get_mut(&group).ok_or(ErrorCode::UnknownTopicOrPartition)?.change(
                index,
                change,
                &self.nodes,
            )
        };
        match command {
            Command::Moves(command) => command.changes.into_iter().map(change).collect(),
            Command::Members(MembersCommand(request)) => vec![self.change_members(request)],
            _ => vec![Ok(())],
        }
    }
}

struct Fixture {
    draw: Draw,
    image: Image,
    model: Model,
    /// The commands that may still arrive, for the first time or again.
    commands: Vec<Command>,
    /// An earlier image, as a broker that is behind or the controller's Raft configuration may have it.
    old: Image,
    directories: u8,
    sequence: u64,
}

impl Fixture {
    fn new(draw: Draw) -> Self {
        let founder = |id: u8| Controller {
            replica: ReplicaId(id.into()),
            directory: DirectoryId([id; 16]),
            voter: id < 4,
            renewed: 0,
        };
        let founders = [1, 2, 3, 4].map(|id| (NodeId(id.into()), founder(id)));
        let image = Image::new(ClusterId([1; 16])).with_initial_members(FeatureLevel::NEWEST, founders);
        let mut fixture = Self {
            draw,
            old: image.clone(),
            image,
            model: Model::default(),
            commands: Vec::new(),
            directories: 4,
            sequence: 0,
        };
        for (node, Controller { directory, voter, .. }) in founders {
            fixture.model.nodes.insert(node, Node { directory, is_voter: voter, ..Node::default() });
            fixture.model.directories.insert(directory);
            fixture.restart(node);
        }
        fixture.change_topic("a");
        fixture
    }

    fn origin(&mut self, node: NodeId) -> Origin {
        self.sequence += 1;
        let Node { directory, boot, .. } = self.model.nodes[&node];
        Origin { node, boot: boot.unwrap_or(0), sequence: Origin::beginning(directory) + self.sequence }
    }

    fn new_directory(&mut self) -> DirectoryId {
        self.directories += 1;
        DirectoryId([self.directories; 16])
    }

    fn moves(&mut self, changes: Vec<(RaftGroupId, MoveChange)>) -> Command {
        Command::Moves(MovesCommand { origin: self.origin(LEADER), changes })
    }

    /// Applies a command to the image and the model. Returns whether all of it was accepted.
    fn apply(&mut self, command: Command) -> bool {
        let index = self.image.applied().next();
        let listed = |model: &Model| model.partitions.values().map(|it| it.listed.clone()).collect::<Vec<_>>();
        let before = listed(&self.model);
        let result = self.image.apply(index, Command::decode(command.encode(), FeatureLevel::NEWEST).unwrap());
        self.draw.note("command", &(index, &command, &result));
        let expected = self.model.apply(index, command);
        assert!(before == listed(&self.model) || result.as_ref().is_ok_and(Applied::concerns_replicas));
        let results = match result {
            Ok(Applied::Moves(applied)) => applied.results.into_iter().map(|(_, it)| it.map(drop)).collect(),
            other => vec![other.map(drop)],
        };
        assert_eq!(results.into_iter().map(|it| it.map_err(|it| it.error)).collect::<Vec<_>>(), expected);
        expected.iter().all(Result::is_ok)
    }

    fn step(&mut self) {
        let node = self.draw.pick(self.model.nodes.keys().copied()).unwrap();
        let commands = match self.draw.below(100) {
            0..45 => {
                let count = 1 + self.draw.below(2);
                let groups = self.draw.sample(self.model.partitions.keys().copied(), count);
                let changes = groups.into_iter().map(|group| (group, self.move_change(group))).collect();
                vec![self.moves(changes)]
            }
            45..60 => vec![Command::Members(MembersCommand(self.members_request(node)))],
            60..66 => self.leader_commands(),
            66..78 if !self.commands.is_empty() => {
                let command = self.draw.pick(self.commands.iter().rev().take(10)).unwrap().clone();
                self.apply(command);
                return;
            }
            78 => return self.change_topic("a"),
            79 => return self.change_topic("b"),
            80..84 => {
                self.image.check();
                self.old = Image::decode(self.image.encode(), FeatureLevel::NEWEST).unwrap();
                return assert_eq!(self.old, self.image);
            }
            _ if node == LEADER => return,
            _ => return self.disturb(node),
        };
        for command in commands {
            if matches!(&command, Command::Moves(it) if it.changes.is_empty()) {
                continue;
            }
            self.commands.push(command.clone());
            if !self.draw.one_in(4) {
                self.apply(command);
            }
        }
    }

    fn move_change(&mut self, group: RaftGroupId) -> MoveChange {
        let partition = &self.model.partitions[&group];
        let cause = self.draw.of(&[Cause::Operator, Cause::Operator, Cause::Balance, Cause::Drain]);
        let node = NodeId(1 + self.draw.below(5) as u32);
        match (self.draw.below(12), &partition.running) {
            (0..4, Some((_, index, _))) => MoveChange::Finish { index: *index },
            (4 | 5, _) => MoveChange::Cancel { cause },
            (6, _) => MoveChange::Unpin,
            (7, _) => MoveChange::Force {
                node,
                survivor: partition.listed.get(&node).copied().filter(|_| !self.draw.one_in(3)),
                term: Term(self.draw.of(&[3, 1 << 20])),
                last: Index(self.draw.of(&[9, 5 << 40])),
                fenced: self.model.select(|node| node.is_fenced),
                next_replica: ReplicaId(partition.last_id + 1),
            },
            _ => {
                let count = self.draw.of(&[0, 1, 2, 2, 2, 3, 3, 3]);
                let mut target = self.draw.sample(self.model.nodes.keys().copied(), count);
                target.extend(self.draw.one_in(8).then_some(node));
                let expected = if cause == Cause::Operator { Vec::new() } else { partition.target.clone() };
                MoveChange::Reassign { target, expected, cause }
            }
        }
    }

    fn members_request(&mut self, node: NodeId) -> MembersRequest {
        let origin = self.origin(LEADER);
        let Node { directory, boot, .. } = self.model.nodes[&node];
        let role = self.draw.of(&[NodeRole::Combined, NodeRole::Combined, NodeRole::Broker, NodeRole::Controller]);
        let profile = Profile { role, ..Profile::default() };
        let action = self.draw.of(&[
            DrainAction::Decommission,
            DrainAction::Decommission,
            DrainAction::Unregister,
            DrainAction::Cancel,
        ]);
        match self.draw.below(10) {
            0 | 1 => {
                let used = self.draw.pick(self.model.directories.iter().copied()).filter(|_| self.draw.one_in(4));
                let directory = used.unwrap_or_else(|| self.new_directory());
                let application = Application { profile, ..Application::default() };
                MembersRequest::Join { node: NodeId(2 + self.draw.below(4) as u32), directory, application }
            }
            2 => MembersRequest::Register { node, directory, boot: boot.unwrap_or(1), profile },
            3 | 4 => MembersRequest::SetVoter { origin, node, directory, voter: self.draw.one_in(2) },
            5 | 6 if node != LEADER => MembersRequest::Remove { node, directory },
            _ => MembersRequest::Drain { origin, node, action },
        }
    }

    fn change_topic(&mut self, name: &str) {
        let origin = self.origin(LEADER);
        let hosts = self.model.select(Node::accepts_replicas);
        if let Some(topic) = self.image.topic_named(name) {
            topic.partitions.iter().for_each(|partition| _ = self.model.partitions.remove(&partition.group));
            self.apply(Command::DeleteTopic(DeleteTopic { origin, topic: TopicRef::Name(name.into()) }));
        } else if hosts.iter().any(|node| !self.model.nodes[node].is_fenced) {
            let factor = 1 + self.draw.below(hosts.len().min(3));
            self.apply(create_topic(origin, name, 2, factor as i16));
            for info in &self.image.topic_named(name).unwrap().partitions {
                assert!(info.nodes().all(|node| hosts.contains(&node)), "a replica is on a node that accepts none");
                let partition = self.model.partitions.entry(info.group).or_default();
                partition.target = info.nodes().collect();
                info.nodes().for_each(|node| _ = partition.list(node));
            }
        }
    }

    fn restart(&mut self, node: NodeId) {
        let member = self.model.nodes.get_mut(&node).unwrap();
        let boot = member.boot.unwrap_or(0) + 1;
        member.boot = Some(boot);
        member.is_fenced = false;
        let command = register_broker(node, member.directory, boot);
        self.apply(command);
    }

    /// Restarts or fences a node, or makes it lose its disk or its journal.
    fn disturb(&mut self, node: NodeId) {
        let index = self.image.applied().next();
        let Node { mut directory, boot, .. } = self.model.nodes[&node];
        let choice = self.draw.below(8);
        if boot <= Some(0) || choice < 4 {
            return self.restart(node);
        } else if choice < 6 {
            self.model.nodes.get_mut(&node).unwrap().is_fenced = true;
            self.apply(Command::FenceBroker(FenceBroker::new(node, true)));
            return;
        }
        let has_new_disk = choice == 6;
        self.model.partitions.values_mut().for_each(|partition| partition.renew(index, node, has_new_disk));
        let origin = self.origin(if has_new_disk { LEADER } else { node });
        if !has_new_disk {
            let lost = Lost::AllBut(BTreeSet::new());
            self.apply(Command::RenewReplicas(RenewReplicas { origin, directory, lost, known: index }));
            return;
        }
        directory = self.new_directory();
        self.model.directories.insert(directory);
        self.model.partitions.values_mut().for_each(|partition| _ = partition.disks.remove(&node));
        self.model.nodes.entry(node).and_modify(|member| (member.directory, member.boot) = (directory, Some(0)));
        self.apply(Command::AdmitBroker(AdmitBroker { origin, node, directory }));
    }

    /// Returns the removals that the controller leader proposes if its Raft group has the voters of the old image.
    fn removals(&self) -> Vec<MembersRequest> {
        let setup = Setup {
            group: RaftGroupId::CONTROLLER,
            replica: ReplicaId(1),
            members: self.old.controllers().iter().map(|(node, it)| (*node, it.replica, it.voter)).collect(),
            seed: 1,
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            append_bytes: 1 << 20,
            limits: Default::default(),
            mutants: Default::default(),
        };
        let raft = &RaftGroup::new(setup, Recovered::default());
        let settings = &Settings::node();
        let broken_links = self.image.members.broken_links.clone();
        let mut due = Leader {
            node: LEADER,
            image: &self.image,
            raft,
            peers: &Peers::default(),
            broken_links,
            settings,
            founders: 3,
        }
        .due();
        due.retain(|request| matches!(request, MembersRequest::Remove { .. }));
        let mut drained = self.model.select(|node| node.is_draining && !node.is_voter);
        drained.retain(|node| !self.model.has_replicas(*node) && !self.old.voters().contains(node));
        let remove = |node| MembersRequest::Remove { node, directory: self.model.nodes[&node].directory };
        assert_eq!(due, drained.into_iter().map(remove).collect::<Vec<_>>(), "a drained node goes once it has no vote");
        due.retain(|request| !matches!(request, MembersRequest::Remove { node: LEADER, .. }));
        due
    }

    /// Returns the change of the voters that the controller leader proposes, if any.
    fn new_voters(&mut self) -> Option<MembersRequest> {
        let nodes = &self.model.nodes;
        let members = nodes.iter().map(|(id, node)| Member {
            node: *id,
            rack: Some(["x", "y", "z"][id.0 as usize % 3]),
            role: node.role,
            is_voter: node.is_voter,
            is_draining: node.is_draining,
            holds_replicas: self.model.has_replicas(*id),
            health: if node.is_running() {
                Health::Available
            } else {
                self.draw.of(&[Health::Unavailable, Health::Lost])
            },
        });
        let goal = Goal { wanted: wanted_voters(&self.image, 3), may_shrink: true, may_swap: true, leader: LEADER };
        let voters = choose(&members.collect::<Vec<_>>(), goal);
        let expected = self.image.voters();
        if voters == expected {
            return None;
        }
        let mut added = voters.iter().filter(|node| !expected.contains(node));
        assert!(added.all(|node| nodes[node].may_become_voter() && nodes[node].is_running()), "{voters:?}");
        assert!(2 * voters.iter().filter(|node| nodes[node].is_running()).count() > voters.len(), "{voters:?}");
        Some(MembersRequest::SetVoters { expected, voters })
    }

    /// Returns all that the controller leader proposes, including the balancer's moves.
    fn leader_commands(&mut self) -> Vec<Command> {
        let requests = self.new_voters().into_iter().chain(self.removals());
        let mut commands: Vec<Command> = requests.map(|request| Command::Members(MembersCommand(request))).collect();
        let nodes = &self.model.nodes;
        let changes = plan(&self.image, &Policy::of(&self.image, None), true, None, &Default::default()).changes;
        for (group, change) in &changes {
            if let MoveChange::Reassign { target, .. } = change {
                let partition = &self.model.partitions[group];
                assert_eq!(target.len(), partition.target.len(), "the balancer keeps the replication factor");
                assert!(target.iter().all(|node| partition.listed.contains_key(node) || !nodes[node].is_fenced));
            }
        }
        commands.extend((!changes.is_empty()).then(|| self.moves(changes)));
        commands
    }

    /// Compares the image with the model, and lets some brokers do their duty.
    fn compare(&mut self) {
        let image = &self.image;
        let members = image.controllers().iter().map(|(id, it)| (*id, it.directory, it.voter, image.role(*id)));
        assert!(members.eq(self.model.nodes.iter().map(|(id, it)| (*id, it.directory, it.is_voter, it.role))));
        assert_eq!(image.draining().collect::<Vec<_>>(), self.model.select(|node| node.is_draining));
        assert_eq!(image.replica_hosts().collect::<Vec<_>>(), self.model.select(Node::accepts_replicas));
        for (group, partition) in &mut self.model.partitions {
            let (.., info) = image.partition_of(*group).unwrap();
            assert_eq!(info.nodes().collect::<Vec<_>>(), partition.target);
            assert_eq!(image.listed_replicas(info).collect_map(), partition.listed);
            assert_eq!(image.move_of(*group).map(|it| (it.original.clone(), it.index, it.cause)), partition.running);
            assert_eq!(
                (image.is_pinned(*group), image.recovery_of(*group)),
                (partition.is_pinned, partition.recovery())
            );
            assert_eq!(image.lost_replicas(info).collect_set(), partition.lost);
            let Some(node) = self.draw.pick(self.model.nodes.keys().copied()) else { continue };
            let stored = partition.disks.get(&node).copied();
            let owner = stored.map(|(_, owner)| owner);
            let duty = image.duty(info, node, owner);
            if let Duty::Run { replica, owner, stopped_below } = duty {
                assert_eq!(Ok((replica, stopped_below)), partition.duty(node), "{node:?} has {stored:?}");
                assert!(stored.is_none_or(|stored| stored == (replica, owner)));
                // A new replica that is stopped stores nothing.
                if stopped_below < Index(u64::MAX) {
                    partition.disks.insert(node, (replica, owner));
                }
                let old = self.old.partition_of(*group).map(|(.., info)| self.old.duty(info, node, Some(owner)));
                assert_ne!(old, Some(Duty::Delete), "an old image deletes a newer replica");
            } else {
                assert_eq!(Err(duty == Duty::Delete), partition.duty(node), "{node:?} has {stored:?}");
                partition.disks.remove(&node);
            }
        }
    }

    /// Recovers the controller from the old image. No current replica may be deleted, or start again without its state.
    fn recover_controller(&mut self) {
        self.draw.note("controller recovery from", &self.old.applied());
        let origin = self.origin(LEADER);
        let mut image = self.old.clone();
        image.force_sole_voter(LEADER, self.image.applied().next());
        for (group, partition) in &self.model.partitions {
            for node in self.draw.sample(self.old.replica_hosts(), 5) {
                let stored =
                    partition.disks.get(&node).filter(|(replica, _)| partition.listed.get(&node) == Some(replica));
                let owner = stored.map(|(_, owner)| *owner);
                // One claim must be enough.
                for is_first in [true, false] {
                    let Some((.., info)) = image.partition_of(*group) else { continue };
                    match (image.duty(info, node, owner), owner) {
                        (duty, Some(Owner(Some(id)))) if partition.recovery().is_none_or(|it| it.replica == id) => {
                            assert!(
                                matches!(duty, Duty::Run { replica, .. } if replica == id),
                                "{node:?} {id:?}: {duty:?}"
                            );
                        }
                        (Duty::Run { replica, .. }, None) => {
                            assert!(replica.0 > partition.last_id, "an id starts empty")
                        }
                        _ => {}
                    }
                    if let Some(claim) = image.due_claim(info, node, owner) {
                        self.draw.note("claim", &(group, &claim));
                        assert!(is_first, "{claim:?} is still due");
                        let origin = Origin { sequence: origin.sequence + image.applied().0, ..origin };
                        let command = Command::Moves(MovesCommand { origin, changes: vec![(*group, claim)] });
                        image.apply(image.applied().next(), command).unwrap();
                    }
                }
            }
        }
        image.check();
        image.check_snapshot();
    }

    /// Starts all nodes and finishes every move. The leader must run out of work, and then every decommission is done.
    fn converge(&mut self) {
        self.model.select(|node| !node.is_running()).into_iter().for_each(|node| self.restart(node));
        for _ in 0..40 {
            self.old = self.image.clone();
            let finish =
                self.image.moves().map(|(group, running)| (group, MoveChange::Finish { index: running.index }));
            let finish: Vec<_> = finish.collect();
            let commands = if finish.is_empty() { self.leader_commands() } else { vec![self.moves(finish)] };
            if commands.is_empty() {
                let hosts = self.model.select(Node::accepts_replicas).len();
                let is_possible = self.model.partitions.values().all(|partition| partition.target.len() <= hosts)
                    && !self.model.select(Node::may_become_voter).is_empty();
                let draining = self.model.select(|node| node.is_draining);
                return assert!(!is_possible || draining.iter().all(|node| *node == LEADER), "{draining:?} stay");
            }
            commands.into_iter().for_each(|command| assert!(self.apply(command)));
            self.compare();
        }
        panic!("the controller leader never runs out of work");
    }
}

#[test]
fn moves_and_members_survive_stale_commands_and_converge() {
    model::check(250, 160, |draw| {
        let mut fixture = Fixture::new(draw);
        while fixture.draw.next_step() {
            fixture.step();
            fixture.compare();
        }
        fixture.recover_controller();
        fixture.converge();
    });
}
