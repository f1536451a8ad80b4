//! The verdict on a lab run. A failed oracle comes first, then an experiment that did not happen as written, then a
//! failed expectation.

use tidelog_properties::{DetailedViolation, Details};

use super::measurements::Measurements;
use super::witness::Evidence;
use super::{LabRun, Stage};
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::faults::{Action, LabFault, Trigger};
use crate::scenario::lab::values::show_duration;
use crate::world::World;
use crate::world::clients::Clients;
use crate::world::faults::nemesis::Nemesis;

/// The start of the property of a finding that is a failed expectation of the user, not a failure of tidelog.
const EXPECTATION: &str = "expect:";

/// The property of a finding about a user's policy, and the name of such a result.
pub(crate) const POLICY: &str = "policy";

/// The exit code for a failed expectation or policy.
const EXPECTATION_CODE: u8 = 8;

impl Outcome {
    /// Whether this is a lab run in which tidelog kept its guarantees, but an expectation of the user failed. The
    /// verdict is then [`Verdict::History`].
    pub fn failed_expectation(&self) -> bool {
        self.findings.first().is_some_and(|finding| finding.property.starts_with(EXPECTATION))
    }

    /// Whether a user's [policy](crate::policy) ended this run with a panic or an invalid answer. The verdict is then
    /// [`Verdict::History`].
    pub fn failed_policy(&self) -> bool {
        self.findings.first().is_some_and(|finding| finding.property == POLICY)
    }

    /// Returns the simulator's exit code: 8 for a failed expectation or policy, or else that of the verdict.
    pub fn code(&self) -> u8 {
        if self.failed_expectation() || self.failed_policy() { EXPECTATION_CODE } else { self.verdict.code() }
    }

    /// Returns the name of the result in reports: `expectation`, `policy`, or that of the verdict.
    pub fn name(&self) -> &'static str {
        if self.failed_policy() {
            return POLICY;
        }
        if self.failed_expectation() { "expectation" } else { self.verdict.name() }
    }
}

impl LabRun {
    fn unfired_faults(&self, clients: &Clients, nemesis: &Nemesis) -> Vec<DetailedViolation> {
        let start = clients.shared.lab.window.map_or(0, |(start, _)| start);
        let mut unfired = Vec::new();
        for (position, (fault, progress)) in self.spec.faults.iter().zip(&self.faults.progress).enumerate() {
            let refusal = clients.shared.scaling.refusals.get(&position);
            let unused = self.unused_coordinator(fault);
            if (progress.has_fired && refusal.is_none() && unused.is_none())
                || nemesis.skipped_faults.contains(&position)
            {
                continue;
            }
            let reason = match (refusal, progress.missed) {
                (Some(message), _) => format!("the cluster refused it: {}", message.trim_end_matches('.')),
                (None, Some((at, reason))) => format!("{reason} {}", show_duration(at - start)),
                (None, None) => why_unfired(fault, progress.requests),
            };
            let reason = unused.unwrap_or(reason) + &self.hint_for_unfired(clients, position);
            let line = if fault.line > 0 { format!(" in line {}", fault.line) } else { String::new() };
            let label = tidelog_text::escape(&fault.label);
            let message = format!("Fault {} ({label}){line} never fired: {reason}.", position + 1);
            unfired.push(DetailedViolation::new("unfired-fault", message, Details::new("every fault fires", reason)));
        }
        unfired
    }
}

impl World {
    /// Returns the results of a lab run so far, or `None` for any other run.
    pub fn measurements(&self) -> Option<Measurements> {
        let lab = self.lab.as_ref()?;
        let was_read = lab.stage == Stage::Finished;
        let clients = &self.cluster.clients;
        let end = clients.shared.lab.window.map_or(0, |(_, end)| end);
        let mut measurements = Measurements::new(
            &self.cluster.clients.shared.lab,
            &lab.counters,
            &self.cluster.network.sent,
            &lab.periods.resolve(&lab.faults.fired, clients, end),
            self.cluster.rt.now,
            was_read,
        );
        if was_read {
            measurements.find_unbounded_losses(&self.cluster.clients.shared.lab, &lab.spec.expectations);
        }
        Some(measurements)
    }

    /// Returns the outcome of a lab run in which no oracle has failed.
    pub(crate) fn lab_outcome(&mut self) -> Outcome {
        // An application that fails early leaves faults unfired, and that is not the news.
        if let Some(application) = self.lab().application.as_ref().filter(|it| !it.failures.is_empty()) {
            return self.outcome_of_expectations(application.failures.clone());
        }
        if let Some(problem) = self.lab().setup_failure.clone() {
            let LabSpec { cluster, racks, .. } = &self.lab().spec;
            let round_trip = 2 * cluster.network_latency.max().max(racks.latency_max()) + cluster.disk_sync.max();
            let timeout = cluster.settings.tick.0 * u64::from(cluster.settings.election_ticks_min);
            let hint = " A round trip between brokers and a sync can take longer than `cluster.election_timeout`.";
            let hint = if round_trip >= timeout { hint } else { "" };
            let message = format!(
                "The experiment did not start: after {} s, {}.{hint}",
                self.cluster.rt.now / 1_000_000,
                problem.observed
            );
            return self.build_outcome(Verdict::Vacuous, vec![DetailedViolation::new("not-started", message, problem)]);
        }
        let unfired = self.lab().unfired_faults(&self.cluster.clients, &self.nemesis);
        if !unfired.is_empty() {
            return self.build_outcome(Verdict::Vacuous, unfired);
        }
        if let Some(problem) = self.lab().overload.clone() {
            let message = format!(
                "A slow consumer did not finish: {}. Raise `settle`, or lower `processing_time` or the rate.",
                problem.observed
            );
            return self
                .build_outcome(Verdict::Vacuous, vec![DetailedViolation::new("not-finished", message, problem)]);
        }
        let failed = self.failed_expectations();
        let mut outcome = self.outcome_of_expectations(failed);
        // The first subject is part of a fingerprint, and the witness changes while a run is shrunk.
        outcome.findings.iter_mut().for_each(|finding| finding.about.clear());
        outcome
    }

    /// Builds an outcome from failed expectations, each with the name that becomes its fingerprint.
    fn outcome_of_expectations(&mut self, failed: Vec<(String, DetailedViolation)>) -> Outcome {
        let (names, violations): (Vec<_>, Vec<_>) = failed.into_iter().unzip();
        let verdict = if names.is_empty() { Verdict::Pass } else { Verdict::History };
        let mut outcome = self.build_outcome(verdict, violations);
        for (finding, name) in outcome.findings.iter_mut().zip(names) {
            finding.property = format!("{EXPECTATION}{name}");
        }
        outcome
    }

    fn failed_expectations(&self) -> Vec<(String, DetailedViolation)> {
        let measurements = self.measurements().unwrap_or_default();
        let evidence = Evidence {
            lab: self.lab(),
            ledger: &self.cluster.clients.shared.lab,
            sent: &self.cluster.network.sent,
            now: self.cluster.rt.now,
        };
        let mut failed = Vec::new();
        for expectation in &self.lab().spec.expectations {
            let value = measurements.get(expectation.measure);
            if value.is_some_and(|value| (expectation.min..=expectation.max).contains(&value)) {
                continue;
            }
            let name = expectation.measure.name();
            let observed = value.map_or("not measured".to_owned(), |value| expectation.show(value));
            let message = format!("The measure {name} is {observed}, and the file expects {}", expectation.describe());
            let mut details = evidence.explain(expectation, value);
            details.expected = format!("{name} is {}", expectation.describe());
            details.observed = format!("it is {observed}: {}", details.observed);
            // The shrinker must not turn an exceeded bound into a run that measures nothing.
            let key = if value.is_some() { expectation.key.clone() } else { format!("{}-unmeasured", expectation.key) };
            failed.push((key, DetailedViolation::new("expectation", message + ".", details)));
        }
        failed
    }
}

fn why_unfired(fault: &LabFault, requests: u64) -> String {
    match (&fault.trigger, fault.action) {
        (Trigger::On { request, nth, client, .. }, _) if requests < *nth => {
            let sender = client.as_ref().map(|name| format!(" from a client named {name:?}")).unwrap_or_default();
            format!("it waits for {request:?} request number {nth}, and only {requests} arrived{sender}")
        }
        (_, Action::Intercept { request, .. }) => format!("no matching {request:?} request with a response arrived"),
        _ => "the experiment ended before its time".to_owned(),
    }
}
