//! Restarts a broker several times after it has repaired a corrupt disk.
//!
//! The restarts expose a repair that was made only in memory, and a broker that requests new replica ids at every start
//! because it never removed the cause. Once the repair is complete, any further corruption on that disk is a finding.

use tidelog_protocol::rng::Rng;

use crate::oracle::Oracles;
use crate::random::streams;
use crate::scenario::SECOND;
use crate::world::cluster::brokers::restart_after;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// Interval at which a broker with a corrupt disk is checked for a complete repair, in microseconds.
const POLL_INTERVAL: u64 = SECOND;

/// Schedules the restarts of a broker whose disk was corrupted, and that needs up to `after` microseconds to
/// notice.
pub(super) fn schedule_repair_restarts(rt: &mut Runtime, broker_index: u32, after: u64) {
    if rt.scenario.trials > 0 {
        rt.queue
            .push(rt.now + after + POLL_INTERVAL, SimEvent::RepairRestart { broker_index, left: rt.scenario.trials });
    }
}

/// Restarts the broker if its repair is complete, or else checks again later. `left` is the number of restarts to
/// go.
pub(crate) fn restart_if_repaired(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    left: u64,
) {
    let host = &mut machines[broker_index];
    // There is nothing to test if the disk was replaced or the broker retired.
    if rt.phase != Phase::Faults || host.is_rebuilding || host.lost || left == 0 {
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
    // A held read may still return the damage of a segment that has been dropped since.
    if !repaired || rt.now <= host.held_until {
        return rt.queue.push(rt.now + POLL_INTERVAL, SimEvent::RepairRestart { broker_index, left });
    }
    let mut rng = Rng::stream(rt.scenario.seed, &[streams::RESTART_AFTER_REPAIR, host.incarnation]);
    if !host.repaired {
        // From now on corruption is a finding, also in the files that the broker writes before the restart.
        host.repaired = true;
        let after = rng.between(10_000, 4 * SECOND);
        return rt.queue.push(rt.now + after, SimEvent::RepairRestart { broker_index, left });
    }
    let (power, down) = (rng.per_mille(500), rng.between(10_000, SECOND));
    rt.tally.fault("trial");
    let text = format!("fault: broker {} is restarted after repairing its disk", broker_index + 1);
    rt.add_to_timeline(Some(broker_index), text);
    restart_after(rt, machines, network, oracles, broker_index, power, down);
    rt.queue.push(rt.now + down + POLL_INTERVAL, SimEvent::RepairRestart { broker_index, left: left - 1 });
}
