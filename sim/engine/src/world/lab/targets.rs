//! Resolves the target of a lab fault from the true state of the cluster.

use tidelog_core::broker::Broker;
use tidelog_core::id::RaftGroupId;
use tidelog_core::rng::Rng;
use tidelog_properties::model::{OFFSETS_TOPIC, partition_of_key};

use crate::scenario::lab::faults::LabTarget;
use crate::world::World;

const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The request that has triggered a fault.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct Cause {
    pub(super) client: u32,
    pub(super) broker_index: u32,
}

/// The running broker or client that a fault strikes, by its index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Victim {
    Broker(u32),
    Client(u32),
}

impl World {
    /// Returns `None` if no running broker or client is the target now.
    pub(super) fn find_victim(&self, target: &LabTarget, cause: Option<Cause>, rng: &mut Rng) -> Option<Victim> {
        let running: Vec<u32> = self.running_brokers().map(|(index, _)| index).collect();
        let index = match target {
            LabTarget::Client(name) => return self.find_client(name, cause, rng).map(Victim::Client),
            LabTarget::Broker(node) => node - 1,
            LabTarget::Receiver => cause?.broker_index,
            LabTarget::Any => *rng.pick(&running)?,
            LabTarget::Controller => self.leader_of(RaftGroupId::CONTROLLER)?,
            LabTarget::Leader(topic, index) => self.leader_of(*self.groups_of(topic)?.get(*index as usize)?)?,
            LabTarget::Follower(topic, index) => {
                let group = *self.groups_of(topic)?.get(*index as usize)?;
                let leader = self.leader_of(group);
                let has_replica = |broker: &Broker| broker.status().groups.iter().any(|it| it.group == group);
                let replicas = self.running_brokers().filter(|(_, broker)| has_replica(broker)).map(|(index, _)| index);
                *rng.pick(&replicas.filter(|index| Some(*index) != leader).collect::<Vec<_>>())?
            }
            LabTarget::GroupCoordinator(group) => self.coordinator_of(OFFSETS_TOPIC, group)?,
            LabTarget::TransactionCoordinator(id) => self.coordinator_of(TRANSACTIONS_TOPIC, id)?,
        };
        running.contains(&index).then_some(Victim::Broker(index))
    }

    /// Chooses a running instance, and prefers the one whose request has triggered the fault.
    fn find_client(&self, name: &str, cause: Option<Cause>, rng: &mut Rng) -> Option<u32> {
        let has_exited = |client: u32| self.lab().outside.as_ref().is_some_and(|outside| outside.has_exited(client));
        let is_running = |client: &u32| !self.clients[*client as usize].down && !has_exited(*client);
        let instances: Vec<u32> = self.lab().clients.named(name).filter(is_running).collect();
        let sender = cause.map(|cause| cause.client).filter(|sender| instances.contains(sender));
        sender.or_else(|| rng.pick(&instances).copied())
    }

    fn running_brokers(&self) -> impl Iterator<Item = (u32, &Broker)> {
        self.hosts.iter().filter_map(|host| Some((host.index, &host.process.as_ref()?.broker)))
    }

    fn groups_of(&self, topic: &str) -> Option<Vec<RaftGroupId>> {
        self.running_brokers().find_map(|(_, broker)| broker.inspect().topic(topic)).map(|(_, groups)| groups)
    }

    /// Returns the leader with the highest term, because an isolated one may not know that it was replaced.
    fn leader_of(&self, group: RaftGroupId) -> Option<u32> {
        let leaders = self.running_brokers().filter_map(|(index, broker)| {
            let replica = broker.status().groups.into_iter().find(|it| it.group == group && it.leading)?;
            Some((replica.term, index))
        });
        leaders.max().map(|(_, index)| index)
    }

    fn coordinator_of(&self, topic: &str, key: &str) -> Option<u32> {
        let groups = self.groups_of(topic)?;
        self.leader_of(groups[partition_of_key(key, groups.len())])
    }
}
