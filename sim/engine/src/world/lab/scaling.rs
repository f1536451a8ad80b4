//! Starts the joins, decommissions and moves of a lab file.

use tidelog_client::{NodeOperation, Operation, PartitionOperation, Reassignment};
use tidelog_properties::Details;
use tidelog_protocol::id::NodeId;

use crate::oracle::Oracles;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::scaling::Change;
use crate::workload::scaling::{configure_balancer, set_throttle};
use crate::world::clients::Clients;
use crate::world::cluster::brokers::boot;
use crate::world::machines::Machines;
use crate::world::machines::placement::unfinished_change;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// Starts a change, and returns the orders for the operator. `target` is the index of its broker, if it has one.
pub(super) fn start_change(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    change: &Change,
    target: Option<u32>,
) -> Vec<Operation> {
    let mut orders = Vec::new();
    match change {
        Change::Join { node, balance_after } => {
            let members = machines.hosts.iter().filter(|host| host.member).map(|host| host.config.node).collect();
            let host = &mut machines.hosts[*node as usize - 1];
            host.lost = false;
            host.config.settings.membership.joins = true;
            host.config.voters = members;
            boot(rt, machines, network, oracles, node - 1, 0);
            orders.push(configure_balancer(Some(balance_after / 1_000)));
        }
        Change::Decommission => {
            orders.extend(target.map(|index| Operation::Nodes(NodeOperation::Decommission(NodeId(index + 1)))));
        }
        Change::Move { topic, partition, to, throttle } => {
            orders.extend(throttle.map(|rate| set_throttle(Some(rate))));
            let reassignment = (topic.clone(), *partition, Reassignment::Brokers(to.clone()));
            orders.push(Operation::Partitions(Box::new(PartitionOperation::Reassign(vec![reassignment]))));
        }
    }
    orders
}

/// Adds a note if a broker has joined, and the placement policy keeps the balancer from filling it.
pub(super) fn note_unbalanced_join(spec: &LabSpec, clients: &mut Clients) {
    let placer = spec.cluster.settings.placer;
    if spec.brokers() > spec.cluster.brokers && !placer.policy.allows_balancing() {
        let name = placer.name;
        let note = format!("The balancer moves nothing to a new broker, because the policy {name} does not allow it.");
        clients.shared.lab.notes.insert("placement policy".to_owned(), note);
    }
}

/// Removes the throttle at the end of the experiment, so that the moves can finish.
pub(super) fn remove_throttle(rt: &Runtime, clients: &mut Clients) {
    if rt.scenario.variations.scaling.is_some() {
        clients.shared.scaling.orders.push_back((None, set_throttle(None)));
    }
}

/// Describes a change that has not finished.
pub(super) fn pending_change(rt: &Runtime, machines: &Machines, clients: &Clients) -> Option<Details> {
    rt.scenario.variations.scaling.as_ref()?;
    let ordered = clients.shared.scaling.orders.front().map(|_| "the controller to accept a change".to_owned());
    let change = ordered.or_else(|| unfinished_change(&machines.hosts))?;
    Some(Details::new("every move and decommission finishes", format!("the operator is waiting for {change}")))
}
