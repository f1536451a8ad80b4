//! Restarts a broker several times after it has repaired a corrupt disk.
//!
//! The restarts expose a repair that was made only in memory, and a broker that requests new replica ids at every start
//! because it never removed the cause. Once the repair is complete, any further corruption on that disk is a finding.

use tidelog_core::rng::Rng;

use super::{Phase, SimEvent, World};
use crate::random::streams;
use crate::scenario::SECOND;

/// Interval at which a broker with a corrupt disk is checked for a complete repair, in microseconds.
const POLL_INTERVAL: u64 = SECOND;

impl World {
    /// Schedules the restarts of a broker whose disk was corrupted, and that needs up to `after` microseconds to
    /// notice.
    pub(super) fn schedule_repair_restarts(&mut self, broker_index: u32, after: u64) {
        if self.scenario.trials > 0 {
            self.queue.push(
                self.now + after + POLL_INTERVAL,
                SimEvent::RepairRestart { broker_index, left: self.scenario.trials },
            );
        }
    }

    /// Restarts the broker if its repair is complete, or else checks again later. `left` is the number of restarts to
    /// go.
    pub(super) fn restart_if_repaired(&mut self, broker_index: u32, left: u64) {
        let host = &mut self.hosts[broker_index as usize];
        // There is nothing to test if the disk was replaced or the broker retired.
        if self.phase != Phase::Faults || host.wiped > 0 || host.lost || left == 0 {
            return;
        }
        let repaired = host.process.as_ref().is_some_and(|process| {
            process.broker.status().ready
                && !process.broker.inspect().is_damaged()
                && process
                    .broker
                    .inspect()
                    .audit(host.disk.cached_content())
                    .groups
                    .iter()
                    .all(|group| group.damage.is_none())
        });
        if !repaired {
            return self.queue.push(self.now + POLL_INTERVAL, SimEvent::RepairRestart { broker_index, left });
        }
        let mut rng = Rng::stream(self.scenario.seed, &[streams::RESTART_AFTER_REPAIR, host.incarnation]);
        if !host.repaired {
            // From now on corruption is a finding, also in the files that the broker writes before the restart.
            host.repaired = true;
            let after = rng.between(10_000, 4 * SECOND);
            return self.queue.push(self.now + after, SimEvent::RepairRestart { broker_index, left });
        }
        let (power, down) = (rng.per_mille(500), rng.between(10_000, SECOND));
        self.tally.fault("trial");
        self.add_to_timeline(
            Some(broker_index),
            format!("fault: broker {} is restarted after repairing its disk", broker_index + 1),
        );
        let incarnation = self.end_process(broker_index, power);
        self.queue.push(self.now + down, SimEvent::Restart { broker_index, incarnation });
        self.queue.push(self.now + down + POLL_INTERVAL, SimEvent::RepairRestart { broker_index, left: left - 1 });
    }
}
