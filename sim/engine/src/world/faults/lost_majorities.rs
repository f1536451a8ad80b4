//! Takes away the majority of a Raft group, after its survivor has fallen behind, and has the operator recover it.
//!
//! - Two brokers of [`RECOVERED_TOPIC`] stay down, and its workload recovers the partition. They return in any
//!   order, sometimes cut off from the other brokers. In some runs, the coordinators' partitions on both brokers are
//!   recovered too.
//! - Most separate controllers lose their disks. The node that the operator chooses may have missed moves.

use tidelog_broker::controller::image::Image;
use tidelog_properties::model::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::rng::Rng;

use super::damage::expendable::show_watched_partitions;
use crate::network::{CLIENTS, only};
use crate::oracle::Oracles;
use crate::scenario::{SECOND, Scenario};
use crate::workload::topic_names::RECOVERED_TOPIC;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::cluster::brokers::{boot, empty_disk, end_process};
use crate::world::cluster::controller_recovery::recover_controller;
use crate::world::machines::Machines;
use crate::world::machines::placement::{Placement, newest_image};
use crate::world::machines::quorums::Outlook;
use crate::world::network::Network;
use crate::world::network::withheld::{Links, Traffic, Withheld};
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The operator recovers a controller that has lost its majority after this many polls without a leader.
const LEADERLESS_POLLS: u32 = 3;

/// The next step. Brokers are named by their index.
#[derive(Clone, Copy, Debug)]
enum Step {
    GiveUp { group: RaftGroupId, brokers: [u32; 2] },
    RestartFirst([u32; 2]),
    RestartSecond(u32),
    LoseControllers,
}

#[derive(Debug, Default)]
pub(super) struct LostMajorities {
    /// The next step, and its earliest time.
    next: Option<(Step, u64)>,
    leaderless_polls: u32,
    has_given_up: bool,
    /// Whether the next recovery of the controller chooses a node that is behind.
    forgets: bool,
}

impl LostMajorities {
    /// Makes one of a partition's three replicas fall behind, if the controller survives the loss of the others.
    pub(super) fn delay_survivor(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &mut Network,
        rng: &mut Rng,
    ) {
        let Some(image) = newest_image(&machines.hosts) else { return };
        let mut partitions = recoverable(&rt.scenario, image);
        let nth = if partitions.len() > 1 { rng.below(partitions.len() as u64) as usize } else { 0 };
        let Some(Recoverable { group, replicas, .. }) = partitions.get_mut(nth) else { return };
        let survivor = replicas.swap_remove(rng.below(replicas.len() as u64) as usize);
        let Ok(brokers) = <[u32; 2]>::try_from(replicas.as_slice()) else { return };
        let group = *group;
        let leads = machines.leaders.get(&group) == Some(&NodeId(survivor + 1));
        if leads || machines.quorums.outlook(RaftGroupId::CONTROLLER, &machines.hosts, &brokers) != Outlook::Elects {
            return;
        }
        let lasts = rng.below(SECOND);
        if !self.schedule(rt, lasts, Step::GiveUp { group, brokers }) {
            return;
        }
        delay(rt, network, (group, survivor), lasts);
        for other in partitions.iter().filter(|it| it.group != group) {
            if let Some(survivor) = other.survivor_of(brokers)
                && rng.per_mille(700)
            {
                delay(rt, network, (other.group, survivor), lasts);
            }
        }
    }

    /// Makes a node miss the metadata for `lasts` microseconds, after which the controller loses its majority.
    pub(super) fn delay_metadata(&mut self, rt: &mut Runtime, network: &mut Network, broker_index: u32, lasts: u64) {
        if self.schedule(rt, lasts, Step::LoseControllers) {
            delay(rt, network, (RaftGroupId::CONTROLLER, broker_index), lasts);
        }
    }

    /// Returns false if another step is pending, or the faults end too soon.
    fn schedule(&mut self, rt: &Runtime, after: u64, step: Step) -> bool {
        if self.next.is_some() || rt.now + after + 3 * SECOND > rt.scenario.chaos {
            return false;
        }
        self.next = Some((step, rt.now + after));
        true
    }

    pub(super) fn poll(&mut self, cluster: &mut Cluster, rng: &mut Rng) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let now = rt.now;
        if rt.phase != Phase::Faults {
            self.next = None;
            clients.shared.scaling.given_up_at = None;
            clients.shared.scaling.has_recovered = false;
        }
        match self.next.take_if(|(_, at)| *at <= now).map(|(step, _)| step) {
            Some(Step::GiveUp { group, brokers }) => {
                let mut lost = newest_image(&machines.hosts).map_or(Vec::new(), |it| recoverable(&rt.scenario, it));
                lost.retain(|it| it.group == group || it.survivor_of(brokers).is_some());
                give_up(rt, machines, network, oracles, &lost, brokers);
                clients.shared.scaling.given_up = lost.into_iter().map(|it| it.name).collect();
                clients.shared.scaling.given_up_at = Some(now);
                self.has_given_up = true;
                let session_timeout = machines[0].config.settings.broker_session_timeout.0;
                // The operator needs time to abort the orphaned transactions.
                let extra = if rt.scenario.recovers_coordinators() { SECOND } else { 0 };
                let down = session_timeout + extra + rng.below(3 * SECOND);
                self.next = Some((Step::RestartFirst(brokers), now + down));
            }
            Some(Step::RestartFirst(brokers)) => {
                clients.shared.scaling.given_up_at = None;
                clients.shared.scaling.has_recovered = false;
                if rng.per_mille(500) {
                    let lasts = rng.between(SECOND, 5 * SECOND).min(rt.scenario.chaos.saturating_sub(now));
                    isolate(rt, network, clients, brokers, lasts);
                }
                restart(rt, machines, network, oracles, brokers[0]);
                self.next = Some((Step::RestartSecond(brokers[1]), now + rng.below(3) * SECOND / 2));
            }
            Some(Step::RestartSecond(broker_index)) => restart(rt, machines, network, oracles, broker_index),
            Some(Step::LoseControllers) => self.forgets |= lose_controllers(rt, machines, network, oracles, rng),
            None => {}
        }
        if self.has_given_up {
            collect_set_aside(machines, clients);
            let shared = &mut clients.shared;
            // The survivor may have damaged records, of which the recovery leaves no other copy.
            if shared.scaling.given_up_at.is_some() && machines.hosts.iter().any(|host| host.is_corrupt()) {
                shared.damage.watched.extend(shared.scaling.given_up.iter().map(|partition| (partition.clone(), None)));
            }
            show_watched_partitions(machines, &mut shared.damage);
        }
        if self.must_recover_controller(machines, clients) {
            recover_controller(rt, machines, network, oracles, std::mem::take(&mut self.forgets), rng);
        }
    }

    /// Counts the polls for which the controller has been lost, and returns whether the operator now recovers it.
    fn must_recover_controller(&mut self, machines: &Machines, clients: &Clients) -> bool {
        let is_lost = clients.shared.scaling.view.is_some()
            && machines.quorums.outlook(RaftGroupId::CONTROLLER, &machines.hosts, &[]) > Outlook::Elects
            && Placement::of(&machines.hosts).is_none_or(|it| !it.has_leader(RaftGroupId::CONTROLLER));
        self.leaderless_polls = if is_lost { self.leaderless_polls + 1 } else { 0 };
        self.leaderless_polls == LEADERLESS_POLLS
    }
}

fn delay(rt: &mut Runtime, network: &mut Network, (group, broker_index): (RaftGroupId, u32), lasts: u64) {
    // The next step happens at the first poll after its time.
    let until = rt.now + lasts + SECOND / 4;
    let withheld = Withheld { traffic: Traffic::Entries(group), links: Links::To(broker_index), until, arrives: false };
    network.withhold(rt, withheld);
    rt.add_lasting_fault(broker_index, format!("fault: {withheld}"), until - rt.now);
}

/// A partition whose records the workloads can afford to lose.
struct Recoverable {
    name: (String, i32),
    group: RaftGroupId,
    replicas: Vec<u32>,
}

impl Recoverable {
    /// Returns the third replica, if two of three are on these brokers.
    fn survivor_of(&self, brokers: [u32; 2]) -> Option<u32> {
        let mut others = self.replicas.iter().filter(|it| !brokers.contains(it));
        match (self.replicas.len(), others.next(), others.next()) {
            (3, Some(survivor), None) => Some(*survivor),
            _ => None,
        }
    }
}

fn recoverable(scenario: &Scenario, image: &Image) -> Vec<Recoverable> {
    let names = [RECOVERED_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
    let mut partitions = Vec::new();
    for name in if scenario.recovers_coordinators() { &names[..] } else { &names[..1] } {
        let Some(topic) = image.topic_named(name) else { continue };
        for (index, partition) in (0..).zip(&topic.partitions) {
            let replicas = image.listed_replicas(partition).map(|(node, _)| node.0 - 1).collect();
            partitions.push(Recoverable { name: (topic.name.clone(), index), group: partition.group, replicas });
        }
    }
    partitions
}

fn give_up(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    lost: &[Recoverable],
    brokers: [u32; 2],
) {
    let now = rt.now;
    rt.tally.fault("brokers_given_up");
    for broker_index in brokers {
        let text = format!("fault: broker {} loses power, and the operator gives it up", broker_index + 1);
        rt.add_lasting_fault(broker_index, text, u64::MAX);
        end_process(rt, machines, network, oracles, broker_index, true);
        machines[broker_index].is_given_up = true;
        for Recoverable { group, .. } in lost {
            machines.batches.abandon(*group);
            oracles.notify(now, NodeId(broker_index + 1), |oracle, cx| oracle.on_loss_accepted(cx, *group));
        }
    }
}

/// Cuts two brokers off from the others, so that they can elect a leader before they learn of the recovery.
fn isolate(rt: &mut Runtime, network: &mut Network, clients: &mut Clients, [first, second]: [u32; 2], lasts: u64) {
    let (fault, mut side) = (network.new_fault_id(), only(first) | only(second));
    let others = (only(CLIENTS) - 1) & !side;
    // The writer restarts on their side, and so forgets the new leader.
    if let Some(writer) = clients.all.iter().position(|it| it.program.label() == format!("writer of {RECOVERED_TOPIC}"))
    {
        clients.kill(rt, network, writer as u32, SECOND / 2);
        side |= only(CLIENTS + writer as u32);
    }
    network.net.cut(fault, side, others);
    network.net.cut(fault, others, side);
    network.end_fault_after(rt, fault, lasts);
    let text =
        format!("fault: brokers {} and {} reach only each other for {} ms", first + 1, second + 1, lasts / 1_000);
    rt.add_lasting_fault(first, text, lasts);
}

/// Shows the workload the files in which brokers have set records aside.
fn collect_set_aside(machines: &Machines, clients: &mut Clients) {
    for disk in machines.hosts.iter().map(|host| &host.disk) {
        let files = disk.files().filter(|file| file.is_set_aside()).filter_map(|file| disk.content(file));
        clients.shared.scaling.set_aside.extend(files);
    }
}

fn restart(rt: &mut Runtime, machines: &mut Machines, network: &mut Network, oracles: &mut Oracles, broker_index: u32) {
    machines[broker_index].is_given_up = false;
    boot(rt, machines, network, oracles, broker_index, machines[broker_index].incarnation);
}

/// Replaces the disks of two or all of the separate controllers, unless another disk is damaged. Returns whether it did.
fn lose_controllers(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    rng: &mut Rng,
) -> bool {
    let mut lost: Vec<u32> = (rt.scenario.brokers..rt.scenario.nodes()).collect();
    let spared = rt.scenario.brokers + rng.below(lost.len() as u64 + 1) as u32;
    lost.retain(|broker_index| *broker_index != spared);
    let keeps_metadata =
        machines.quorums.outlook(RaftGroupId::CONTROLLER, &machines.hosts, &lost) < Outlook::LosesRecords;
    if !keeps_metadata || machines.hosts.iter().any(|host| host.is_damaged() || !host.member) {
        return false;
    }
    rt.tally.fault("controllers_lost");
    for broker_index in lost {
        let text = format!("fault: the disk of controller {} is replaced with an empty one", broker_index + 1);
        rt.add_lasting_fault(broker_index, text, u64::MAX);
        let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
        empty_disk(rt, machines, network, oracles, broker_index);
        machines[broker_index].config.settings.membership.joins = true;
        rt.queue.push(rt.now + rng.below(2 * SECOND), SimEvent::Boot { broker_index, incarnation });
    }
    true
}
