//! Moves a run through the phases that follow the faults: settling, liveness checks, final reads and closing.

use std::collections::BTreeMap;

use tidelog_core::formation::Membership;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_properties::history::Outcome;
use tidelog_properties::{DetailedViolation, Details, Fact, Stamp, Subject};

use super::clients::INCARNATION_STRIDE;
use super::{Phase, SimEvent, World};
use crate::oracle::{Findings, Oracle, Run};
use crate::report::invariants;
use crate::report::verdict::Verdict;
use crate::scenario::SECOND;
use crate::workload;

/// Interval between progress checks, in microseconds.
pub(super) const POLL_INTERVAL: u64 = 250_000;
/// Time allowed for the final consumers to read every partition, in microseconds.
const READ_TIMEOUT: u64 = 30 * SECOND;
/// The longest throttle time that a broker returns, in microseconds.
const THROTTLE_MAX: u64 = 300 * SECOND;
/// Time allowed after the final reads for brokers to respond to pending requests, in microseconds.
const CLOSING_TIME: u64 = 4 * SECOND;

impl World {
    pub(super) fn check_progress(&mut self) {
        let waiting = match self.phase {
            Phase::Faults | Phase::Done => return,
            Phase::Settling { quiet_from, .. } => {
                if self.now >= quiet_from {
                    self.clients.iter_mut().for_each(|client| client.program.drain());
                }
                self.stuck_brokers().or_else(|| self.stuck_clients(quiet_from))
            }
            Phase::Liveness => None,
            Phase::Reading { .. } => self.stuck_clients(0),
            Phase::Closing { until } => {
                if self.now >= until {
                    self.notify_run(|oracle, run, findings| oracle.on_drained(run, findings));
                    self.check_unmuted();
                    self.check_offsets_replicas();
                    self.phase = Phase::Done;
                    return;
                }
                None
            }
        };
        self.notify_run(|oracle, run, findings| oracle.on_progress_check(run, findings));
        match (self.phase, waiting) {
            (Phase::Settling { .. }, None) => {
                self.add_to_timeline(None, "every partition has a leader and every client has finished".to_owned());
                self.start_liveness_checks();
            }
            (Phase::Reading { .. }, None) => {
                self.add_to_timeline(None, "the final consumers have read every partition".to_owned());
                self.notify_run(|oracle, run, findings| oracle.on_reads_done(run, findings));
                self.hosts.iter_mut().for_each(|host| host.explained_journal_writes = host.journal_writes);
                self.phase = Phase::Closing { until: self.now + CLOSING_TIME };
            }
            (Phase::Settling { deadline, .. } | Phase::Reading { deadline }, Some(stuck))
                if self.now >= deadline && !self.is_still_reading(deadline) && !self.was_just_throttled(deadline) =>
            {
                self.report_stuck(stuck);
                self.phase = Phase::Done;
                return;
            }
            (
                Phase::Settling { .. }
                | Phase::Liveness
                | Phase::Reading { .. }
                | Phase::Closing { .. }
                | Phase::Faults
                | Phase::Done,
                _,
            ) => {}
        }
        if self.phase == Phase::Liveness && self.poll_workload_checks() {
            self.poll_liveness_check();
            if self.liveness_checks_done() {
                self.add_client(workload::final_reader(&self.scenario), 1_000);
                let transactional =
                    workload::transactions::final_reader(&self.scenario, self.shared.transactions.has_grown);
                for reader in workload::last_members(&self.scenario).into_iter().chain(transactional) {
                    self.add_client(reader, 1_000);
                }
                self.phase = Phase::Reading { deadline: self.now + READ_TIMEOUT };
            }
        }
        self.queue.push(self.now + POLL_INTERVAL, SimEvent::Check);
    }

    /// Advances the checks that precede those of [`Scenario::ending`](crate::Scenario::ending). Returns whether they are
    /// over. The Connect workers keep running during the fault that stays.
    fn poll_workload_checks(&mut self) -> bool {
        let is_fault_over = self.poll_lasting_fault();
        self.poll_connect_cluster() && is_fault_over && self.poll_transaction_check()
    }

    /// Calls a hook about the whole run on every oracle.
    pub(super) fn notify_run(&mut self, hook: impl Fn(&mut dyn Oracle, &Run<'_>, &mut Findings)) {
        let history = self.record.history();
        let run = Run { now: self.now, scenario: &self.scenario, hosts: &self.hosts, history, shared: &self.shared };
        self.oracles.notify_run(&run, hook);
    }

    pub(super) fn report_stuck(&mut self, problem: Details) {
        let text =
            format!("{} s after all faults ended, {}", (self.now - self.scenario.chaos) / SECOND, problem.observed);
        let details = problem.fact(Fact::new(self.scenario.chaos, "All faults end")).fact(Fact::new(self.now, &text));
        self.oracles.findings.push(Verdict::Liveness, DetailedViolation::new("stuck", text + ".", details));
    }

    /// Whether to extend the deadline because consumers or sinks still make progress, as one with a small fetch size
    /// and a long backlog does.
    fn is_still_reading(&mut self, deadline: u64) -> bool {
        let polled = self.record.records_polled();
        if polled > self.read_progress.0 {
            self.read_progress = (polled, self.now);
        }
        let is_catching_up = self.clients.iter().any(|client| client.program.is_catching_up(self.now));
        (self.now < self.read_progress.1 + SECOND || is_catching_up) && self.now < deadline + 4 * READ_TIMEOUT
    }

    /// Whether to extend the deadline because a client has had too little time since its throttle time ended.
    fn was_just_throttled(&self, deadline: u64) -> bool {
        let until = self.shared.throttled_until;
        until > 0 && self.now < until.min(deadline + THROTTLE_MAX) + self.scenario.settle
    }

    /// Checks that no connection is still muted after all writes have finished.
    fn check_unmuted(&mut self) {
        let muted = self.wires.values().find(|wire| wire.muted && wire.broker_open && wire.client_open);
        if let Some((broker_index, client)) = muted.map(|wire| (wire.broker, wire.client)) {
            let problem =
                format!("broker {} has not resumed reading from the connection of client {client}", broker_index + 1);
            let details = Details::new("the broker reads from every idle connection", problem)
                .about([Subject::Broker(NodeId(broker_index + 1)), Subject::Client(client.into())])
                .fact(Fact::new(self.now - CLOSING_TIME, "The final reads end"));
            self.oracles.findings.late("muted", self.now, CLOSING_TIME, details);
        }
    }

    /// Describes why the brokers have not settled yet, or returns `None` if they have.
    pub(super) fn stuck_brokers(&self) -> Option<Details> {
        let mut led = BTreeMap::new();
        for host in &self.hosts {
            let node = host.config.node;
            if host.lost {
                continue;
            }
            let Some(process) = &host.process else {
                return Some(
                    Details::new("every broker runs", format!("broker {node} is not running"))
                        .about([Subject::Broker(node)]),
                );
            };
            let status = process.broker.status();
            if !status.ready {
                return Some(
                    Details::new(
                        "every broker is ready",
                        format!("broker {node} is not ready: it is waiting for {}", status.waiting_for),
                    )
                    .about([Subject::Broker(node)])
                    .fact(self.start_fact(host.index)),
                );
            }
            for group in status.groups {
                *led.entry(group.group).or_insert(false) |= group.serving;
            }
        }
        let images = self.hosts.iter().filter_map(|host| host.process.as_ref()).map(|process| process.broker.status());
        let members = images.filter(|status| status.membership == Membership::Member);
        let known = members.map(|status| {
            let controller = status.groups.iter().find(|group| group.group == RaftGroupId::CONTROLLER);
            (controller.map(|group| group.applied), status.node)
        });
        let known: Vec<_> = known.collect();
        if let (Some(least), Some(most)) = (known.iter().min(), known.iter().max())
            && least.0 != most.0
        {
            return Some(
                Details::new(
                    "all brokers have the same metadata",
                    format!("the metadata of broker {} is behind that of broker {}", least.1, most.1),
                )
                .about([Subject::Broker(least.1), Subject::RaftGroup(RaftGroupId::CONTROLLER)]),
            );
        }
        let leaderless = led.into_iter().find(|(_, served)| !served)?;
        Some(
            Details::new(
                "every partition has a leader",
                format!("{} has no active leader", invariants::group_name(leaderless.0)),
            )
            .about([Subject::RaftGroup(leaderless.0)]),
        )
    }

    fn stuck_clients(&self, quiet_from: u64) -> Option<Details> {
        if self.now < quiet_from {
            return Some(Details::new("all clients finish", "clients are still starting new operations"));
        }
        self.clients.iter().position(|client| !client.program.idle()).map(|client| self.waiting_client(client))
    }

    /// Describes what a client waits for, its last errors, and its last progress.
    pub(super) fn waiting_client(&self, at: usize) -> Details {
        let client = &self.clients[at];
        let mut retried = client.client.retriable_errors();
        retried.truncate(3);
        let errors: Vec<String> = retried.iter().map(ToString::to_string).collect();
        let last_errors =
            if errors.is_empty() { String::new() } else { format!("; last errors: {}", errors.join(", ")) };
        let process = at as u64 + client.incarnation * INCARNATION_STRIDE;
        let calls = || self.record.history().records().iter().filter(|record| record.process.0 == process);
        let results = calls().filter_map(|record| record.completed.as_ref());
        let succeeded = results
            .filter(|(_, it)| !matches!(it, Outcome::Failed { .. } | Outcome::Unknown { .. }))
            .map(|(end, _)| end.time)
            .max();
        let pending = calls().rfind(|record| record.completed.is_none()).map(|record| record.invoked.time);
        Details::new(
            format!("client {at} finishes its work"),
            format!("client {at} is waiting for {}{last_errors}", client.program.waiting_for()),
        )
        .about([Subject::Client(process)])
        .about(retried.iter().filter_map(|it| it.place.clone()).map(|(topic, index)| Subject::Partition(topic, index)))
        .about(retried.iter().filter_map(|it| Some(Subject::Broker(NodeId(it.broker?.try_into().ok()?)))))
        .facts(
            succeeded.map(|time| {
                Stamp::client(time, process).fact(format!("Client {at} completes its last successful call"))
            }),
        )
        .facts(
            pending.map(|time| {
                Stamp::client(time, process).fact(format!("Client {at} starts a call that does not complete"))
            }),
        )
    }
}
