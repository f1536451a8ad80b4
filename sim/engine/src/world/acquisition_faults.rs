//! Faults that hit a partition's leader while it replicates the acquisition of a share group's records.

use tidelog_core::id::{Index, NodeId, RaftGroupId};
use tidelog_core::rng::Rng;

use super::{Phase, SimEvent, World};
use crate::random::{distribution, streams};
use crate::scenario::plan::{Fault, IsolationDirection};
use crate::scenario::{SECOND, Scenario, Target};

/// The chance of a fault at each acquisition while the budget lasts, per mille.
const ODDS: u64 = 25;

#[derive(Debug)]
pub(super) struct AcquisitionFaults {
    /// The faults that are still allowed.
    left: u64,
    pub(super) rng: Rng,
}

impl AcquisitionFaults {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            left: scenario.variations.share_group.map_or(0, |spec| spec.acquisition_faults),
            rng: Rng::stream(scenario.seed, &[streams::SHARE_GROUP, 2]),
        }
    }

    /// May inject a fault after a broker has appended the entry at `index`.
    pub(super) fn on_appended(world: &mut World, broker_index: u32, group: RaftGroupId, index: Index) {
        let faults = &mut world.acquisition_faults;
        let host = &world.hosts[broker_index as usize];
        let node = NodeId(broker_index + 1);
        if faults.left == 0
            || world.phase != Phase::Faults
            || world.now + SECOND > world.scenario.chaos
            || world.leaders.get(&group) != Some(&node)
            || !host.process.as_ref().is_some_and(|it| it.broker.inspect().acquires_records_at(group, index))
            || !faults.rng.per_mille(ODDS)
        {
            return;
        }
        faults.left -= 1;
        world.tally.fault("acquisition_fault");
        let incarnation = host.incarnation;
        let lasts = faults.rng.between(SECOND / 4, SECOND);
        match faults.rng.below(if world.scenario.brokers > 1 { 3 } else { 2 }) {
            0 => {
                let at = world.now + distribution::TARGETED_CRASH.draw(&mut faults.rng);
                world.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
            }
            // A controlled shutdown moves the leadership.
            1 => world.queue.push(world.now + 1, SimEvent::Stop { broker_index, down: lasts }),
            _ => {
                // If only its incoming links fail, the followers get the entry and the leader never learns that.
                let way = if faults.rng.per_mille(700) { IsolationDirection::Deaf } else { IsolationDirection::Both };
                world.inject(Fault::Isolate {
                    target: Target::Node(node.0),
                    way,
                    clients: false,
                    stalls: false,
                    lasts,
                });
            }
        }
    }
}
