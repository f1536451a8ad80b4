//! The machines' part in a run in which replicas move and nodes join and leave: it starts new nodes, retires removed
//! ones, shows the cluster to the operator, and injects the faults of [`ScalingSpec`].

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::effect::Input;
use tidelog_broker::halt::Halt;
use tidelog_broker::membership::{MembershipChange, PeerTable};
use tidelog_protocol::id::{DirectoryId, NodeId, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::lost_majorities::LostMajorities;
use crate::machine::host::Host;
use crate::oracle::Oracles;
use crate::random::streams;
use crate::scenario::{SECOND, ScalingSpec, Scenario};
use crate::workload::cluster_view::ClusterView;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::cluster::brokers::{boot, empty_disk, end_process, restart_after};
use crate::world::machines::Machines;
use crate::world::machines::placement::{Placement, newest_image};
use crate::world::machines::quorums::Outlook;
use crate::world::network::Network;
use crate::world::network::addresses::contact_of;
use crate::world::network::withheld::{Links, Traffic, Withheld};
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The interval of [`ScalingRun::poll`], in microseconds.
const POLL_INTERVAL: u64 = SECOND / 5;

/// The next step for a machine whose node is absent from the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    /// It has lost the disk with this id, and stays down until the operator has decommissioned it.
    Dead(DirectoryId),
    /// It is the only founder, and has lost the disk with this id. It starts without `--join` once the faults have
    /// ended, because it cannot notice members that do not reach it.
    WipedFounder(DirectoryId),
    /// It starts once more at this time with its removed disk, and must halt.
    Restarts(u64),
    /// It joins at this time with an empty disk.
    Rejoins(u64),
    Retired,
}

/// The state of such a run.
#[derive(Debug)]
pub(crate) struct ScalingRun {
    spec: ScalingSpec,
    pub(crate) rng: Rng,
    /// The data directories that have been removed from the cluster.
    removed: BTreeSet<DirectoryId>,
    /// By broker index.
    absent: BTreeMap<u32, Absence>,
    majorities: LostMajorities,
    /// Until when some broker receives no metadata.
    delayed_until: u64,
}

impl ScalingRun {
    pub(crate) fn new(scenario: &Scenario) -> Option<Box<Self>> {
        Some(Box::new(Self {
            spec: scenario.variations.scaling?,
            rng: Rng::stream(scenario.seed, &[streams::SCALING, 3]),
            removed: BTreeSet::new(),
            absent: BTreeMap::new(),
            majorities: LostMajorities::default(),
            delayed_until: 0,
        }))
    }

    /// Returns how long after the founders a node first starts, in microseconds.
    pub(crate) fn start_delay(&mut self, host: &Host) -> u64 {
        if host.config.settings.membership.joins { self.rng.below(self.spec.joins_within + 1) } else { 0 }
    }

    pub(crate) fn on_membership_change(&mut self, change: &MembershipChange) {
        if let MembershipChange::Removed { directory, .. } = change {
            self.removed.insert(*directory);
        }
    }

    /// Learns of the removals that an offline recovery has applied, which emits no events.
    pub(crate) fn on_peers(&mut self, table: &PeerTable) {
        self.removed.extend(table.removed.iter().map(|(_, directory)| *directory));
    }

    fn is_due(&mut self, interval: u64) -> bool {
        interval > 0 && self.rng.below(interval) < POLL_INTERVAL
    }

    /// Advances the absent machines, injects faults, and updates the operator's view.
    pub(crate) fn poll(&mut self, cluster: &mut Cluster) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let starts = self.due_starts(rt, machines, network, oracles);
        network.transport.addresses.observe(&machines.hosts);
        self.observe(machines, network, clients);
        if rt.phase == Phase::Faults && clients.shared.scaling.view.is_some() {
            self.inject_faults(cluster);
        }
        self.majorities.poll(cluster, &mut self.rng);
        let Cluster { rt, machines, network, oracles, .. } = cluster;
        for broker_index in stranded_newcomers(machines, network) {
            let text = format!("node {} restarts with the current addresses in --join", broker_index + 1);
            rt.add_to_timeline(Some(broker_index), text);
            restart_after(rt, machines, network, oracles, broker_index, false, POLL_INTERVAL);
        }
        self.introduce_new_nodes(rt, machines);
        for broker_index in starts {
            boot(rt, machines, network, oracles, broker_index, machines[broker_index].incarnation);
        }
        rt.queue.push(rt.now + POLL_INTERVAL, SimEvent::PollScaling);
    }

    /// Handles the halt of a node that has been removed. Returns false for any other halt.
    pub(crate) fn on_halt(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        broker_index: u32,
        halt: &Halt,
    ) -> bool {
        let directory = machines[broker_index].config.directory;
        if !self.removed.contains(&directory) || !matches!(halt, Halt::Stopped | Halt::Foreign(_)) {
            return false;
        }
        end_process(rt, machines, network, oracles, broker_index, false);
        self.plan_return(rt, machines, broker_index, true);
        true
    }

    fn plan_return(&mut self, rt: &Runtime, machines: &mut Machines, broker_index: u32, has_disk: bool) {
        let host = &mut machines[broker_index];
        (host.lost, host.member) = (true, false);
        let at = rt.now + self.rng.below(2 * SECOND);
        let may_retire = broker_index < rt.scenario.brokers && self.absent.keys().all(|it| *it == broker_index);
        let absence = match self.rng.below(10) {
            0..2 if has_disk && rt.phase == Phase::Faults => Absence::Restarts(at),
            2..4 if may_retire && rt.scenario.brokers > 3 => Absence::Retired,
            _ => Absence::Rejoins(at),
        };
        self.absent.insert(broker_index, absence);
    }

    /// Prepares the absent machines that start now, and returns them.
    fn due_starts(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
    ) -> Vec<u32> {
        let mut starts = Vec::new();
        for (broker_index, absence) in self.absent.clone() {
            match absence {
                Absence::Dead(directory) | Absence::WipedFounder(directory) if self.removed.contains(&directory) => {
                    self.plan_return(rt, machines, broker_index, false);
                }
                Absence::WipedFounder(_) if rt.phase != Phase::Faults && has_running_member(machines) => {
                    // No member calls a node whose decommission has ended.
                    let node = NodeId(broker_index + 1);
                    let is_leaving = newest_image(&machines.hosts).is_some_and(|image| image.is_draining(node));
                    let host = &mut machines[broker_index];
                    host.lost = false;
                    host.config.settings.membership.joins = is_leaving;
                    if !is_leaving {
                        rt.tally.mark("wiped_founder_started");
                    }
                    self.absent.remove(&broker_index);
                    starts.push(broker_index);
                }
                Absence::Restarts(at) | Absence::Rejoins(at) if at <= rt.now => {
                    if absence == Absence::Rejoins(at) {
                        empty_disk(rt, machines, network, oracles, broker_index);
                        rt.add_to_timeline(Some(broker_index), format!("node {} joins again", broker_index + 1));
                    }
                    let host = &mut machines[broker_index];
                    host.lost = false;
                    host.config.settings.membership.joins = true;
                    host.config.newest_level = FeatureLevel::NEWEST;
                    self.absent.remove(&broker_index);
                    starts.push(broker_index);
                }
                Absence::Dead(_)
                | Absence::WipedFounder(_)
                | Absence::Restarts(_)
                | Absence::Rejoins(_)
                | Absence::Retired => {}
            }
        }
        starts
    }

    /// Reports the member in `--join` to each node that is starting, as its host does.
    fn introduce_new_nodes(&self, rt: &mut Runtime, machines: &mut Machines) {
        for broker_index in 0..rt.scenario.nodes() {
            let host = &machines[broker_index];
            let is_waiting = host.process.as_ref().is_some_and(|process| !process.broker.has_caught_up());
            if let Some(node) = contact_of(host, &machines.hosts)
                && is_waiting
            {
                machines.deliver(rt, broker_index, host.incarnation, Input::Discovered { node });
            }
        }
    }

    fn observe(&self, machines: &Machines, network: &Network, clients: &mut Clients) {
        let placement = Placement::of(&machines.hosts).filter(|it| it.image.level() >= FeatureLevel::SCALING);
        let shared = &mut clients.shared.scaling;
        let Some(placement) = placement else {
            shared.unsettled = Some("a cluster that can scale".to_owned());
            return;
        };
        let is_dead = |absence: &Absence| matches!(absence, Absence::Dead(_));
        shared.dead = self.absent.iter().filter(|(_, it)| is_dead(it)).map(|(index, _)| NodeId(index + 1)).collect();
        shared.absent = machines.hosts.iter().filter(|host| host.lost || !placement.is_member(host)).count();
        let has_majority = |group| machines.quorums.outlook(group, &machines.hosts, &[]) == Outlook::Elects;
        shared.view = Some(ClusterView::of(placement.image, |group| placement.has_leader(group), has_majority));
        let returning = self.absent.iter().find(|(_, absence)| **absence != Absence::Retired);
        shared.unsettled = (placement.unfinished_change().or_else(|| placement.missing_replica()))
            .or_else(|| returning.map(|(index, _)| format!("node {} to be removed and to join again", index + 1)))
            .or_else(|| wrong_address(machines, network));
    }

    /// Whether the host is a sole founder that this run wipes, and that still has its first flags.
    fn is_wipeable_founder(&self, scenario: &Scenario, host: &Host) -> bool {
        self.spec.wipes_founder && scenario.founders() == [host.config.node] && !host.config.settings.membership.joins
    }

    fn inject_faults(&mut self, cluster: &mut Cluster) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let is_founders_turn = self.is_wipeable_founder(&rt.scenario, &machines[0]) && self.is_due(2 * SECOND);
        let broker_index = if is_founders_turn { 0 } else { self.rng.below(rt.scenario.nodes().into()) as u32 };
        let down = self.rng.between(SECOND / 10, 2 * SECOND);
        if machines[broker_index].process.is_none() {
            return;
        }
        if self.is_due(self.spec.metadata_delays) && self.delayed_until <= rt.now {
            let until = (rt.now + 2 * down).min(rt.scenario.chaos);
            self.delayed_until = until;
            let traffic = Traffic::Entries(RaftGroupId::CONTROLLER);
            let withheld = Withheld { traffic, links: Links::To(broker_index), until, arrives: false };
            network.withhold(rt, withheld);
            rt.tally.fault("metadata_delay");
            let text = format!("fault: broker {} receives no metadata for {} ms", broker_index + 1, down / 500);
            rt.add_lasting_fault(broker_index, text, 2 * down);
        } else if self.is_due(self.spec.address_changes) {
            let hosts = &machines.hosts;
            network.transport.addresses.on_move(&hosts[broker_index as usize], hosts);
            rt.tally.fault("address_change");
            let text = format!("fault: broker {} restarts with another peer address", broker_index + 1);
            rt.add_lasting_fault(broker_index, text, down);
            let incarnation = end_process(rt, machines, network, oracles, broker_index, false);
            let address = &mut machines[broker_index].config.settings.membership.peer_address;
            address.iter_mut().for_each(|address| address.port += 1);
            rt.queue.push(rt.now + down, SimEvent::Boot { broker_index, incarnation });
        } else if is_founders_turn || self.is_due(self.spec.losses) {
            let outlook = machines.outlook_without(broker_index);
            let is_recovering = rt.now < clients.shared.scaling.recovering_until;
            let is_settled = self.absent.is_empty() && machines[broker_index].member && !is_recovering;
            if outlook < Outlook::LosesRecords && is_settled && !clients.shared.has_few_replicas() {
                self.lose_disk(rt, machines, network, oracles, broker_index, down);
            }
        } else if self.is_due(self.spec.given_up_brokers) {
            self.majorities.delay_survivor(rt, machines, network, &mut self.rng);
        } else if self.is_due(self.spec.lost_controllers) && self.absent.is_empty() {
            self.majorities.delay_metadata(rt, network, broker_index, down);
        }
    }

    fn lose_disk(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        broker_index: u32,
        down: u64,
    ) {
        let node = broker_index + 1;
        let directory = machines[broker_index].config.directory;
        let can_be_removed = self.spec.members > 0 && rt.scenario.brokers > 3 && node <= rt.scenario.brokers;
        let is_permanent = can_be_removed && self.rng.per_mille(600);
        let text = match is_permanent {
            true => format!("fault: broker {node} is lost for good"),
            false => format!("fault: the disk of broker {node} is replaced with an empty one"),
        };
        rt.tally.fault(if is_permanent { "broker_lost" } else { "disk_replaced" });
        rt.add_lasting_fault(broker_index, text, u64::MAX);
        rt.story.mark_last_permanent();
        let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
        empty_disk(rt, machines, network, oracles, broker_index);
        if !is_permanent && self.is_wipeable_founder(&rt.scenario, &machines[broker_index]) {
            machines[broker_index].lost = true;
            self.absent.insert(broker_index, Absence::WipedFounder(directory));
            return;
        }
        // A sole founder that a fault cuts off would otherwise create a second cluster.
        machines[broker_index].config.settings.membership.joins |= rt.scenario.voters == 1;
        if is_permanent {
            machines[broker_index].lost = true;
            self.absent.insert(broker_index, Absence::Dead(directory));
        } else {
            rt.queue.push(rt.now + down, SimEvent::Boot { broker_index, incarnation });
        }
    }
}

/// Whether a member has recovered its metadata, and so calls the other members.
fn has_running_member(machines: &Machines) -> bool {
    machines.hosts.iter().filter_map(|host| host.process.as_ref()).any(|process| process.broker.accepts_clients())
}

/// Returns the broker indexes of the running nodes that cannot join with their flags: every member that such a node
/// sends `Join` to has moved, and no member dials it. The manual tells the operator to update its `--join`.
fn stranded_newcomers(machines: &Machines, network: &Network) -> Vec<u32> {
    let links = &network.transport;
    let Some(image) = newest_image(&machines.hosts) else { return Vec::new() };
    let is_stranded = |host: &&Host| {
        // The members dial each node that the metadata lists, so that node must find them without help.
        if host.process.is_none() || host.member || image.controllers().contains_key(&host.config.node) {
            return false;
        }
        let Some(contact) = contact_of(host, &machines.hosts) else { return false };
        let members = machines.hosts.iter().filter(|it| it.member && !it.lost);
        let mut recipients =
            members.filter(|it| it.config.node == contact || host.config.voters.contains(&it.config.node));
        !recipients.any(|member| links.dials_current_address(host.index, member))
    };
    machines.hosts.iter().filter(is_stranded).map(|host| host.index).collect()
}

/// Describes a node whose table of peers lacks the address of another.
fn wrong_address(machines: &Machines, network: &Network) -> Option<String> {
    let links = &network.transport;
    let members = || machines.hosts.iter().filter(|host| !host.lost);
    members().find_map(|host| {
        let node = host.config.node;
        let unknown = members().find(|it| it.index != host.index && !links.is_listed(host.index, it))?;
        Some(format!("node {node} to learn the address of node {}", unknown.config.node))
    })
}
