//! Checks that a broker that has run on a disk before recovers without free space.

use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{NodeId, RaftGroupId};

use crate::disturbances::{Disturbance, Rule};
use crate::oracle::Oracles;
use crate::report::invariants;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// Election timeouts that the broker has to resume the work that needs no disk space.
const ELECTIONS: u64 = 12;

fn full_start_timeout(rt: &Runtime) -> u64 {
    ELECTIONS * u64::from(rt.scenario.settings().election_ticks_max) * rt.scenario.sizes.tick
}

/// Schedules a check for a starting broker whose disk will still be full at the deadline.
pub(crate) fn schedule_full_start_check(rt: &mut Runtime, machines: &Machines, broker_index: u32, incarnation: u64) {
    let host = &machines[broker_index];
    let at = rt.now.saturating_add(full_start_timeout(rt));
    if host.prepared && host.full_until > at {
        rt.queue.push(at, SimEvent::FullCheck { broker_index, incarnation });
    }
}

/// Checks that a broker started on a full disk has recovered and, if no other fault interfered, has found its
/// leaders.
pub(crate) fn check_full_start(
    rt: &mut Runtime,
    machines: &Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    incarnation: u64,
) {
    let host = &machines[broker_index];
    let since = host.booted_at + 1;
    if host.incarnation != incarnation
        || rt.phase != Phase::Faults
        || rt.disturbances.excuse(Rule::FullStart, Disturbance::of_broker(host.config.node), since)
    {
        return;
    }
    let Some(process) = &host.process else { return };
    rt.tally.fault("full_start_judged");
    let status = process.broker.status();
    if host.recovered_incarnation != incarnation {
        let problem = format!("it is still waiting for {}", status.waiting_for);
        return report_full_start(rt, machines, oracles, broker_index, &problem);
    }
    let of_brokers = machines.hosts.iter().flat_map(|host| Disturbance::of_broker(host.config.node));
    if rt.disturbances.excuse(Rule::FullStart, of_brokers.chain([Disturbance::Network]), since) {
        return;
    }
    let leaderless = status.groups.iter().find(|group| group.group == RaftGroupId::CONTROLLER && group.leader.0 == 0);
    if leaderless.is_some() {
        return report_full_start(rt, machines, oracles, broker_index, "it has not found the controller");
    }
    // A single broker needs no peer to serve its partitions.
    let not_serving = status.groups.iter().find(|group| !group.serving && rt.scenario.brokers == 1);
    if let Some(group) = not_serving {
        let problem = format!("{} has no active leader", invariants::group_name(group.group));
        report_full_start(rt, machines, oracles, broker_index, &problem);
    }
}

fn report_full_start(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32, problem: &str) {
    let (node, millis) = (NodeId(broker_index + 1), full_start_timeout(rt) / 1_000);
    let message = format!("Broker {node} was restarted on a full disk, and after {millis} ms {problem}.");
    let details = Details::new(format!("the broker starts from its reserved files within {millis} ms"), problem)
        .fact(Fact::broker(machines[broker_index].booted_at, node, "starts on a full disk"))
        .fact(Fact::broker(rt.now, node, format!("misses the deadline: {problem}")));
    oracles.findings.liveness("full-start", node, message, details);
}
