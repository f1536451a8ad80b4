//! Faults that hit a partition's leader while it replicates the acquisition of a share group's records.

use tidelog_protocol::id::{Index, NodeId, RaftGroupId};
use tidelog_protocol::rng::Rng;

use crate::random::{distribution, streams};
use crate::scenario::plan::{Fault, IsolationDirection};
use crate::scenario::{SECOND, Scenario, Target};
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The chance of a fault at each acquisition while the budget lasts, per mille.
const ODDS: u64 = 25;

#[derive(Debug)]
pub(crate) struct AcquisitionFaults {
    /// The faults that are still allowed.
    left: u64,
    pub(crate) rng: Rng,
}

impl AcquisitionFaults {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            left: scenario.variations.share_group.map_or(0, |spec| spec.acquisition_faults),
            rng: Rng::stream(scenario.seed, &[streams::SHARE_GROUP, 2]),
        }
    }

    /// May inject a fault after a broker has appended the entry at `index`.
    pub(crate) fn on_appended(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &mut Network,
        broker_index: u32,
        group: RaftGroupId,
        index: Index,
    ) {
        let host = &machines[broker_index];
        let node = NodeId(broker_index + 1);
        if self.left == 0
            || rt.phase != Phase::Faults
            || rt.now + SECOND > rt.scenario.chaos
            || machines.leaders.get(&group) != Some(&node)
            || !host.process.as_ref().is_some_and(|it| it.broker.inspect().acquires_records_at(group, index))
            || !self.rng.per_mille(ODDS)
        {
            return;
        }
        self.left -= 1;
        rt.tally.fault("acquisition_fault");
        let incarnation = host.incarnation;
        let lasts = self.rng.between(SECOND / 4, SECOND);
        match self.rng.below(if rt.scenario.brokers > 1 { 3 } else { 2 }) {
            0 => {
                let at = rt.now + distribution::TARGETED_CRASH.draw(&mut self.rng);
                rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
            }
            // A controlled shutdown moves the leadership.
            1 => rt.queue.push(rt.now + 1, SimEvent::Stop { broker_index, down: lasts }),
            _ => {
                // If only its incoming links fail, the followers get the entry and the leader never learns that.
                let way = if self.rng.per_mille(700) { IsolationDirection::Deaf } else { IsolationDirection::Both };
                let fault = Fault::Isolate { target: Target::Node(node.0), way, clients: false, stalls: false, lasts };
                let id = network.new_fault_id();
                network.isolate(rt, id, broker_index, way, false);
                rt.record_fault(&fault, Some(broker_index));
                network.end_fault_after(rt, id, lasts);
            }
        }
    }
}
