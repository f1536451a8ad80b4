//! The machines' part in a run in which replicas move and nodes join and leave: it starts new nodes, retires removed
//! ones, shows the cluster to the operator, and injects the faults of [`ScalingSpec`].

mod addresses;
mod placement;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::effect::Input;
use tidelog_core::halt::Halt;
use tidelog_core::id::{DirectoryId, NodeId, RaftGroupId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::membership::{MembershipChange, PeerTable};
use tidelog_core::peer::{Envelope, MessageKind};
use tidelog_core::rng::Rng;

use super::{Phase, SimEvent, World};
use crate::machine::host::Host;
use crate::random::streams;
use crate::scenario::{SECOND, ScalingSpec, Scenario};
use crate::workload::cluster_view::ClusterView;
use addresses::Addresses;
use placement::Placement;

/// The interval of [`ScalingRun::poll`], in microseconds.
const POLL_INTERVAL: u64 = SECOND / 5;

/// The next step for a machine whose node is absent from the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    /// It has lost the disk with this id, and stays down until the operator has decommissioned it.
    Dead(DirectoryId),
    /// It starts once more at this time with its removed disk, and must halt.
    Restarts(u64),
    /// It joins at this time with an empty disk.
    Rejoins(u64),
    Retired,
}

/// The state of such a run.
#[derive(Debug)]
pub(super) struct ScalingRun {
    spec: ScalingSpec,
    rng: Rng,
    addresses: Addresses,
    /// The data directories that have been removed from the cluster.
    removed: BTreeSet<DirectoryId>,
    /// By broker index.
    absent: BTreeMap<u32, Absence>,
    /// The number of replaced disks when every replica was last seen in its place.
    repaired_disks: Option<u64>,
    /// The broker index that receives no metadata, and until when.
    delayed: Option<(u32, u64)>,
}

fn replaced_disks(hosts: &[Host]) -> u64 {
    hosts.iter().map(|host| host.wiped).sum()
}

/// Describes a move or a decommission that has not finished, as a phrase that follows "waits for".
pub(super) fn unfinished_change(hosts: &[Host]) -> Option<String> {
    Placement::of(hosts)?.unfinished_change()
}

/// Whether the run's changes of membership have left the controller and the internal topics the three replicas that
/// they need to survive a lost disk.
pub(super) fn has_redundancy(world: &World) -> bool {
    let is_changing = world.scenario.variations.scaling.is_some_and(|spec| spec.members > 0);
    !is_changing || Placement::of(&world.hosts).is_some_and(|placement| placement.has_redundancy())
}

impl ScalingRun {
    pub(super) fn new(scenario: &Scenario) -> Option<Box<Self>> {
        Some(Box::new(Self {
            spec: scenario.variations.scaling?,
            rng: Rng::stream(scenario.seed, &[streams::SCALING, 3]),
            addresses: Addresses::default(),
            removed: BTreeSet::new(),
            absent: BTreeMap::new(),
            repaired_disks: None,
            delayed: None,
        }))
    }

    /// Returns how long after the founders a node first starts, in microseconds.
    pub(super) fn start_delay(&mut self, host: &Host) -> u64 {
        if host.options.membership.joins { self.rng.below(self.spec.joins_within + 1) } else { 0 }
    }

    pub(super) fn on_start(&mut self, host: &Host, hosts: &[Host]) {
        self.addresses.on_start(host, hosts);
    }

    pub(super) fn on_peers(&mut self, broker_index: u32, table: &PeerTable) {
        self.addresses.set_table(NodeId(broker_index + 1), table.clone());
    }

    pub(super) fn on_membership_change(&mut self, change: &MembershipChange) {
        match change {
            MembershipChange::Removed { directory, .. } => _ = self.removed.insert(*directory),
            // The metadata lists a third voter again before that voter has caught up.
            MembershipChange::VotersChanged { voters } if voters.len() < 3 => self.repaired_disks = None,
            _ => {}
        }
    }

    /// Removes the metadata from an envelope if it is being delayed. Returns whether the sender can reach the receiver.
    pub(super) fn intercept(&mut self, now: u64, from: &Host, to: &Host, envelope: &mut Envelope) -> bool {
        if self.delayed.is_some_and(|(delayed, until)| delayed == to.index && now < until) {
            let is_append = |kind| kind == MessageKind::Append;
            envelope.messages.retain(|it| it.group != RaftGroupId::CONTROLLER || !is_append(it.raft.kind));
            envelope.copies.retain(|it| it.group != RaftGroupId::CONTROLLER);
        }
        self.addresses.connect(from, to)
    }

    /// Runs `action` if the run scales.
    pub(super) fn with<T>(world: &mut World, action: impl FnOnce(&mut Self, &mut World) -> T) -> Option<T> {
        let mut run = world.scaling.take()?;
        let result = action(&mut run, world);
        world.scaling = Some(run);
        Some(result)
    }

    /// Handles the halt of a node that has been removed. Returns false for any other halt.
    pub(super) fn on_halt(&mut self, world: &mut World, broker_index: u32, halt: &Halt) -> bool {
        let directory = world.hosts[broker_index as usize].config.directory;
        if !self.removed.contains(&directory) || !matches!(halt, Halt::Stopped | Halt::Foreign(_)) {
            return false;
        }
        world.end_process(broker_index, false);
        self.plan_return(world, broker_index, true);
        true
    }

    fn plan_return(&mut self, world: &mut World, broker_index: u32, has_disk: bool) {
        let host = &mut world.hosts[broker_index as usize];
        (host.lost, host.member) = (true, false);
        let at = world.now + self.rng.below(2 * SECOND);
        let may_retire = broker_index < world.scenario.brokers && self.absent.keys().all(|it| *it == broker_index);
        let absence = match self.rng.below(10) {
            0..2 if has_disk && world.phase == Phase::Faults => Absence::Restarts(at),
            2..4 if may_retire && world.scenario.brokers > 3 => Absence::Retired,
            _ => Absence::Rejoins(at),
        };
        self.absent.insert(broker_index, absence);
    }

    /// Advances the absent machines, injects faults, and updates the operator's view.
    pub(super) fn poll(world: &mut World) {
        let starts = Self::with(world, |run, world| {
            let starts = run.due_starts(world);
            run.observe(world);
            if world.phase == Phase::Faults && world.shared.scaling.view.is_some() {
                run.inject_faults(world);
            }
            run.introduce_new_nodes(world);
            starts
        });
        for broker_index in starts.into_iter().flatten() {
            world.boot(broker_index, world.hosts[broker_index as usize].incarnation);
        }
        world.queue.push(world.now + POLL_INTERVAL, SimEvent::PollScaling);
    }

    /// Prepares the absent machines that start now, and returns them.
    fn due_starts(&mut self, world: &mut World) -> Vec<u32> {
        let mut starts = Vec::new();
        for (broker_index, absence) in self.absent.clone() {
            match absence {
                Absence::Dead(directory) if self.removed.contains(&directory) => {
                    self.plan_return(world, broker_index, false);
                }
                Absence::Restarts(at) | Absence::Rejoins(at) if at <= world.now => {
                    if absence == Absence::Rejoins(at) {
                        world.empty_disk(broker_index);
                        world.add_to_timeline(Some(broker_index), format!("node {} joins again", broker_index + 1));
                    }
                    let host = &mut world.hosts[broker_index as usize];
                    host.lost = false;
                    host.options.membership.joins = true;
                    host.config.newest_level = FeatureLevel::NEWEST;
                    self.absent.remove(&broker_index);
                    starts.push(broker_index);
                }
                Absence::Dead(_) | Absence::Restarts(_) | Absence::Rejoins(_) | Absence::Retired => {}
            }
        }
        starts
    }

    /// Reports another node to each one that waits to join or to be renewed, as its host does for `--join`.
    fn introduce_new_nodes(&mut self, world: &mut World) {
        for broker_index in 0..world.scenario.nodes() {
            let host = &world.hosts[broker_index as usize];
            if host.options.membership.joins && host.process.is_some() && (!host.member || host.corrupted) {
                let node = NodeId(self.rng.between(1, world.scenario.nodes().into()) as u32);
                world.deliver(broker_index, host.incarnation, Input::Discovered { node });
            }
        }
    }

    fn observe(&mut self, world: &mut World) {
        let placement = Placement::of(&world.hosts).filter(|it| it.image.level() >= FeatureLevel::SCALING);
        let shared = &mut world.shared.scaling;
        let Some(placement) = placement else {
            shared.unsettled = Some("a cluster that can scale".to_owned());
            return;
        };
        let is_dead = |absence: &Absence| matches!(absence, Absence::Dead(_));
        shared.dead = self.absent.iter().filter(|(_, it)| is_dead(it)).map(|(index, _)| NodeId(index + 1)).collect();
        shared.absent = world.hosts.iter().filter(|host| host.lost || !placement.is_member(host)).count();
        shared.view = Some(ClusterView::of(placement.image, |group| placement.has_leader(group)));
        let missing = placement.missing_replica();
        let is_recovering = self.spec.recoveries && placement.image.moves().len() > 0;
        let voters = placement.image.controllers().values().filter(|member| member.voter).count();
        if missing.is_none() && !is_recovering && voters >= 3 {
            self.repaired_disks = Some(replaced_disks(&world.hosts));
        }
        let returning = self.absent.iter().find(|(_, absence)| **absence != Absence::Retired);
        shared.unsettled = (placement.unfinished_change().or(missing))
            .or_else(|| returning.map(|(index, _)| format!("node {} to be removed and to join again", index + 1)))
            .or_else(|| self.wrong_address(&world.hosts));
    }

    /// Describes a node whose table of peers lacks the address of another.
    fn wrong_address(&self, hosts: &[Host]) -> Option<String> {
        let members = || hosts.iter().filter(|host| !host.lost);
        members().find_map(|host| {
            let node = host.config.node;
            let unknown = members().find(|it| it.index != host.index && !self.addresses.is_listed(node, it))?;
            Some(format!("node {node} to learn the address of node {}", unknown.config.node))
        })
    }

    fn is_due(&mut self, interval: u64) -> bool {
        interval > 0 && self.rng.below(interval) < POLL_INTERVAL
    }

    fn inject_faults(&mut self, world: &mut World) {
        let broker_index = self.rng.below(world.scenario.nodes().into()) as u32;
        let down = self.rng.between(SECOND / 10, 2 * SECOND);
        if world.hosts[broker_index as usize].process.is_none() {
            return;
        }
        if self.is_due(self.spec.metadata_delays) && self.delayed.is_none_or(|(_, until)| until <= world.now) {
            let until = (world.now + 2 * down).min(world.scenario.chaos);
            self.delayed = Some((broker_index, until));
            world.network_faults_until = world.network_faults_until.max(until);
            world.tally.fault("metadata_delay");
            let text = format!("fault: broker {} receives no metadata for {} ms", broker_index + 1, down / 500);
            world.add_lasting_fault(broker_index, text, 2 * down);
        } else if self.is_due(self.spec.address_changes) && self.wrong_address(&world.hosts).is_none() {
            world.tally.fault("address_change");
            let text = format!("fault: broker {} restarts with another peer address", broker_index + 1);
            world.add_lasting_fault(broker_index, text, down);
            let incarnation = world.end_process(broker_index, false);
            let address = &mut world.hosts[broker_index as usize].options.membership.peer_address;
            address.iter_mut().for_each(|address| address.port += 1);
            world.queue.push(world.now + down, SimEvent::Restart { broker_index, incarnation });
        } else if self.is_due(self.spec.losses) && self.can_lose_a_disk(world) {
            self.lose_disk(world, broker_index, down);
        }
    }

    /// Whether every Raft group has repaired the previous loss, and has the replicas to survive another.
    fn can_lose_a_disk(&self, world: &World) -> bool {
        let Some(placement) = Placement::of(&world.hosts) else { return false };
        let image = placement.image;
        let is_intact = |host: &Host| !host.corrupted && !host.lost && placement.is_member(host);
        let is_rebuilding = self.spec.recoveries && image.moves().any(|(_, running)| running.original.len() < 3);
        self.repaired_disks == Some(replaced_disks(&world.hosts))
            && world.hosts.iter().all(is_intact)
            && image.controllers().values().filter(|member| member.voter).count() >= 3
            && !is_rebuilding
            && !world.shared.has_few_replicas()
    }

    fn lose_disk(&mut self, world: &mut World, broker_index: u32, down: u64) {
        let node = broker_index + 1;
        let directory = world.hosts[broker_index as usize].config.directory;
        let can_be_removed = self.spec.members > 0 && world.scenario.brokers > 3 && node <= world.scenario.brokers;
        let is_permanent = can_be_removed && self.rng.per_mille(600);
        let text = match is_permanent {
            true => format!("fault: broker {node} is lost for good"),
            false => format!("fault: the disk of broker {node} is replaced with an empty one"),
        };
        world.tally.fault(if is_permanent { "broker_lost" } else { "disk_replaced" });
        world.add_lasting_fault(broker_index, text, u64::MAX);
        world.story.mark_last_permanent();
        let incarnation = world.end_process(broker_index, true);
        world.empty_disk(broker_index);
        if is_permanent {
            world.hosts[broker_index as usize].lost = true;
            self.absent.insert(broker_index, Absence::Dead(directory));
        } else {
            world.queue.push(world.now + down, SimEvent::Restart { broker_index, incarnation });
        }
    }
}
