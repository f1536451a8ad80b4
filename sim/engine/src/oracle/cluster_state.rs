//! Checks that what every broker reports becomes true in time: its Metadata response, its readiness and its metrics.
//!
//! The oracle runs after the fault phase. The only faults then are those of the liveness checks, and brokers that have
//! halted for good. At each progress check it compares the reports of every broker with the state of the hosts. A report
//! may be wrong for a while, because news takes time to spread.

mod metrics;
mod truth;

use std::collections::BTreeMap;

use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::NodeId;

use super::findings::Findings;
use super::hooks::{Context, Oracle, Run};
use crate::machine::host::{self, Host};
use crate::scenario::{LastingFaultKind, SECOND, Scenario};
pub(crate) use metrics::metrics_of;
use truth::{Mistake, Truth};

/// Election timeouts allowed after the session timeout, because the broker that is down may have been a leader.
const ELECTIONS: u64 = 4;

/// How long a report may be wrong, in microseconds.
#[derive(Clone, Copy)]
pub(crate) struct ReportLimits {
    silence: u64,
    /// For a replica that responds, but stores nothing.
    lag: u64,
}

impl ReportLimits {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let settings = host::settings(scenario);
        let spread = ELECTIONS * host::longest_election(scenario) + SECOND;
        Self { silence: settings.broker_session_timeout.0 + spread, lag: settings.replica_lag_time_max.0 + spread }
    }

    /// Returns the time within which all reports must reflect a fault.
    pub(crate) fn of(self, kind: LastingFaultKind) -> u64 {
        if kind.is_silent() { self.silence } else { self.lag }
    }
}

pub(super) struct ClusterStateOracle {
    limits: ReportLimits,
    /// Since when each broker has made each of its current mistakes about a broker.
    mistakes: BTreeMap<(NodeId, NodeId, Mistake), u64>,
    /// When an envelope last arrived seconds after it was sent.
    late_envelope_at: u64,
}

impl ClusterStateOracle {
    pub(super) fn has_mistakes(&self) -> bool {
        !self.mistakes.is_empty()
    }

    /// Returns since when a mistake counts that was first seen at `seen`. Once a broker has been silent for the time
    /// limit, no report may present it as alive again, however briefly.
    fn counts_since(&self, seen: u64, mistake: Mistake, about: &Host) -> u64 {
        match about.impairment {
            Some(it) if it.kind.is_silent() && mistake.presents_as_alive() => it.since.max(self.late_envelope_at),
            _ => seen,
        }
    }
}

impl Oracle for ClusterStateOracle {
    fn rules() -> &'static str {
        "wrong-cluster-state wrong-metric"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { limits: ReportLimits::new(scenario), mistakes: BTreeMap::new(), late_envelope_at: 0 }
    }

    /// A late envelope makes a dead broker look alive, and may carry an old ISR.
    fn on_late_envelope(&mut self, cx: &mut Context<'_>) {
        self.mistakes.clear();
        self.late_envelope_at = cx.now;
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let before = std::mem::take(&mut self.mistakes);
        let common = Truth::of(run, None);
        for host in run.hosts.iter().filter(|host| host.member) {
            let Some(process) = &host.process else { continue };
            let reporter = host.config.node;
            let mistakes = match host.impairment.map(|it| it.kind) {
                Some(LastingFaultKind::Isolate) => Truth::of(run, Some(reporter)).mistakes_of(host),
                None | Some(LastingFaultKind::FullDisk | LastingFaultKind::BrokenLink) => common.mistakes_of(host),
                Some(_) => continue,
            };
            for (node, mistake, text) in mistakes {
                let seen = before.get(&(reporter, node, mistake)).copied().unwrap_or(run.now);
                let since = self.counts_since(seen, mistake, &run.hosts[node.0 as usize - 1]).max(process.booted_at);
                let limit = if matches!(mistake, Mistake::Lagging(..)) { self.limits.lag } else { self.limits.silence };
                if run.now - since > limit {
                    let expected = format!("the true state of broker {node} within {} ms", limit / 1_000);
                    let details = Details::new(expected, format!("broker {reporter} still {text}"))
                        .about([reporter, node].map(Subject::Broker))
                        .about(mistake.group().map(Subject::RaftGroup))
                        .fact(Fact::broker(seen, reporter, text));
                    let is_metric = matches!(mistake, Mistake::Metric(_));
                    let rule = if is_metric { "wrong-metric" } else { "wrong-cluster-state" };
                    return findings.late(rule, run.now, limit, details);
                }
                self.mistakes.insert((reporter, node, mistake), seen);
            }
        }
    }
}
