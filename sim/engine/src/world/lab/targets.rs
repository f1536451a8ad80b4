//! Resolves the target of a lab fault from the true state of the cluster.

use tidelog_broker::broker::Broker;
use tidelog_properties::model::{OFFSETS_TOPIC, partition_of_key};
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::rng::Rng;

use super::LabRun;
use crate::recording::event::Process;
use crate::scenario::lab::faults::{Action, LabTarget};
use crate::world::clients::Clients;
use crate::world::machines::Machines;

const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The request that has triggered a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cause {
    pub(super) client: u32,
    pub(super) broker_index: u32,
}

/// The running broker or client that a fault strikes, by its index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Victim {
    Broker(u32),
    Client(u32),
}

impl Victim {
    pub(super) fn broker_index(self) -> Option<u32> {
        if let Self::Broker(index) = self { Some(index) } else { None }
    }

    pub(super) fn process(self) -> Process {
        match self {
            Self::Broker(index) => Process::Broker(index + 1),
            Self::Client(client) => Process::Client(client),
        }
    }

    pub(super) fn name(self, clients: &Clients) -> String {
        let ledger = &clients.shared.lab;
        match self {
            Self::Broker(index) => format!("broker {}", index + 1),
            Self::Client(client) => match ledger.member_positions.get(&client) {
                Some(member) => ledger.members[*member].name.clone(),
                None => clients.all[client as usize].program.label(),
            },
        }
    }
}

impl LabRun {
    /// Returns `None` if no running broker or client is the target now.
    pub(super) fn find_victim(
        &self,
        machines: &Machines,
        clients: &Clients,
        target: &LabTarget,
        action: Action,
        cause: Option<Cause>,
        rng: &mut Rng,
    ) -> Option<Victim> {
        let running: Vec<u32> = running_brokers(machines).map(|(index, _)| index).collect();
        let index = match target {
            LabTarget::Client(name) => return self.find_client(clients, name, action, cause, rng).map(Victim::Client),
            LabTarget::Broker(node) => node - 1,
            LabTarget::Receiver => cause?.broker_index,
            LabTarget::Any => *rng.pick(&running)?,
            LabTarget::Controller => leader_of(machines, RaftGroupId::CONTROLLER)?,
            LabTarget::Leader(topic, index) => leader_of(machines, *groups_of(machines, topic)?.get(*index as usize)?)?,
            LabTarget::Follower(topic, index) => {
                let group = *groups_of(machines, topic)?.get(*index as usize)?;
                let leader = leader_of(machines, group);
                let has_replica = |broker: &Broker| broker.status().groups.iter().any(|it| it.group == group);
                let replicas =
                    running_brokers(machines).filter(|(_, broker)| has_replica(broker)).map(|(index, _)| index);
                *rng.pick(&replicas.filter(|index| Some(*index) != leader).collect::<Vec<_>>())?
            }
            LabTarget::GroupCoordinator(group) => coordinator_of(machines, OFFSETS_TOPIC, group)?,
            LabTarget::TransactionCoordinator(id) => coordinator_of(machines, TRANSACTIONS_TOPIC, id)?,
        };
        running.contains(&index).then_some(Victim::Broker(index))
    }

    /// Chooses a running instance, and prefers the one whose request has triggered the fault.
    fn find_client(
        &self,
        clients: &Clients,
        name: &str,
        action: Action,
        cause: Option<Cause>,
        rng: &mut Rng,
    ) -> Option<u32> {
        let ledger = &clients.shared.lab;
        let is_running =
            |client: &u32| self.life_cycle.is_running(clients, *client) && !self.is_out_of_reach(name, *client);
        let instances: Vec<u32> = self.clients.named(name).filter(is_running).collect();
        let sender = cause.map(|cause| cause.client).filter(|sender| instances.contains(sender));
        // A consumer without partitions has no records to be slow with.
        let is_preferred = |client: &u32| {
            let member = ledger.member_positions.get(client).map(|it| &ledger.members[*it]);
            matches!(action, Action::SlowConsumer { .. }) && member.is_some_and(|it| !it.partitions.is_empty())
        };
        let preferred: Vec<u32> = instances.iter().copied().filter(is_preferred).collect();
        sender.or_else(|| rng.pick(if preferred.is_empty() { &instances } else { &preferred }).copied())
    }
}

/// Chooses `count` distinct running brokers, starting with `first`. Returns `None` if too few are running.
pub(super) fn draw_brokers(machines: &Machines, first: u32, count: u32, rng: &mut Rng) -> Option<Vec<u32>> {
    let mut left: Vec<u32> = running_brokers(machines).map(|(index, _)| index).collect();
    let mut chosen = vec![first];
    for _ in 1..count {
        left.retain(|index| !chosen.contains(index));
        chosen.push(*rng.pick(&left)?);
    }
    Some(chosen)
}

fn running_brokers(machines: &Machines) -> impl Iterator<Item = (u32, &Broker)> {
    machines.hosts.iter().filter_map(|host| Some((host.index, &host.process.as_ref()?.broker)))
}

pub(super) fn groups_of(machines: &Machines, topic: &str) -> Option<Vec<RaftGroupId>> {
    running_brokers(machines).find_map(|(_, broker)| broker.inspect().topic(topic)).map(|(_, groups)| groups)
}

/// Returns the leader with the highest term, because an isolated one may not know that it was replaced.
fn leader_of(machines: &Machines, group: RaftGroupId) -> Option<u32> {
    let leaders = running_brokers(machines).filter_map(|(index, broker)| {
        let replica = broker.status().groups.into_iter().find(|it| it.group == group && it.leading)?;
        Some((replica.term, index))
    });
    leaders.max().map(|(_, index)| index)
}

fn coordinator_of(machines: &Machines, topic: &str, key: &str) -> Option<u32> {
    let groups = groups_of(machines, topic)?;
    leader_of(machines, groups[partition_of_key(key, groups.len())])
}
