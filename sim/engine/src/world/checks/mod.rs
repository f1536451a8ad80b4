//! The checks that inspect the machines or the clients. They report to the findings of the oracles.

pub(super) mod audit;
pub(super) mod brokers;
pub(super) mod consumer_groups;
pub(super) mod full_disk;
pub(super) mod last_copy;
pub(super) mod model;
pub(super) mod steps;

use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId};

use super::Phase;
use super::clients::Clients;
use super::machines::Machines;
use super::runtime::Runtime;
use crate::oracle::{Access, Findings, Oracle, Oracles, Run};
use crate::report::verdict::Verdict;
use crate::scenario::SECOND;

/// Returns what the oracles see of the whole run.
pub(super) fn as_run<'a>(rt: &'a Runtime, machines: &'a Machines, clients: &'a Clients) -> Run<'a> {
    Run {
        now: rt.now,
        scenario: &rt.scenario,
        hosts: &machines.hosts,
        history: clients.record.history(),
        disturbances: &rt.disturbances,
        shared: &clients.shared,
    }
}

/// Calls a hook about the whole run on every oracle.
pub(super) fn notify_run(
    rt: &Runtime,
    machines: &Machines,
    clients: &Clients,
    oracles: &mut Oracles,
    hook: impl Fn(&mut dyn Oracle, &Run<'_>, &mut Findings),
) {
    oracles.notify_run(&as_run(rt, machines, clients), hook);
}

/// Reports a loop, and ends the run at once. The next progress check may never come.
pub(super) fn report_loop(rt: &mut Runtime, oracles: &mut Oracles, violation: DetailedViolation) {
    oracles.findings.push(Verdict::Liveness, violation);
    if oracles.has_findings() {
        rt.phase = Phase::Done;
    }
}

pub(super) fn report_late(
    rt: &Runtime,
    oracles: &mut Oracles,
    rule: &'static str,
    mut problem: Details,
    limit: u64,
    broker_indexes: &[u32],
) {
    problem.subjects.splice(0..0, broker_indexes.iter().map(|index| Subject::Broker(NodeId(index + 1))));
    oracles.findings.late(rule, rt.now, limit, problem);
}

pub(super) fn observe_access(
    rt: &Runtime,
    machines: &Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    conn: ConnId,
    access: Access<'_>,
) {
    let process = machines[broker_index].process.as_ref();
    let Some(process) = process.filter(|_| rt.scenario.variations.security) else { return };
    oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_access(cx, process, conn, access));
}

pub(super) fn report_stuck(rt: &Runtime, oracles: &mut Oracles, problem: Details) {
    let text = format!("{} s after all faults ended, {}", (rt.now - rt.scenario.chaos) / SECOND, problem.observed);
    let details = problem.fact(Fact::new(rt.scenario.chaos, "All faults end")).fact(Fact::new(rt.now, &text));
    oracles.findings.push(Verdict::Liveness, DetailedViolation::new("stuck", text + ".", details));
}
