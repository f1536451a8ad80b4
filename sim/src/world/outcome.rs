//! Runs the final checks and builds the outcome of a run.

use tidelog_properties::history::{self, Op};

use super::World;
use super::attribution::{Actor, Cause};
use crate::report::finding::Finding;
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::{SECOND, TopicSpec};

/// A run with fewer acknowledged records is vacuous.
const ACKED_MIN: u64 = 100;

impl World {
    /// Runs the final checks and returns the outcome. Call it after [`World::run`].
    pub fn outcome(&mut self) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let cut_short = self.was_cut_short();
        if !cut_short && !self.oracles.has_safety_findings() {
            self.audit(self.oracles.has_findings());
            self.notify_run(|oracle, run, findings| oracle.on_finish(run, findings));
            self.check_consumer_groups();
        }
        let mut findings: Vec<(Verdict, Finding)> = self.oracles.enabled_findings().collect();
        if findings.iter().all(|(verdict, _)| *verdict == Verdict::Liveness) && !cut_short {
            for host in &self.hosts {
                if let Some(process) = &host.process {
                    self.running = Some(Actor::Broker(host.index, Cause::Other));
                    process.broker.check();
                    self.running = None;
                }
            }
            // Missing records prove nothing if the final reads did not finish.
            let stuck = !findings.is_empty();
            let seen = self.record.check().into_iter().filter(|finding| !(stuck && finding.property == "unseen"));
            findings.splice(0..0, seen.map(|finding| (Verdict::History, finding)));
            if findings.is_empty() && self.scenario.drills {
                findings.extend(self.run_robustness_tests().into_iter().map(|finding| (Verdict::Invariant, finding)));
            }
            self.oracles.retain_enabled(&mut findings);
        }
        let verdict = match findings.first() {
            Some((verdict, _)) => *verdict,
            None if cut_short => Verdict::Pass,
            None if self.tally.acked < ACKED_MIN || !self.tally.touched_state() => Verdict::Vacuous,
            None => Verdict::Pass,
        };
        self.build_outcome(verdict, findings.into_iter().map(|(_, finding)| finding).collect())
    }

    /// Checks that every consumer group processed every record. Skips topics that can lose records to retention or
    /// deletion.
    fn check_consumer_groups(&mut self) {
        let keeps = |spec: &TopicSpec| spec.deletions == 0 && spec.kept_ms == 0 && spec.kept_bytes == 0;
        let keeps_all = |topic: &str| self.scenario.topics.iter().any(|spec| spec.name == topic && keeps(spec));
        for group in (0..).take(self.scenario.groups.len()) {
            let done = self.shared.consumed_by(group);
            let read =
                self.record.history().records().iter().filter_map(|record| match (&record.op, &record.completed) {
                    (Op::Poll(poll), Some((_, history::Outcome::Polled { records, .. }))) if poll.is_final => {
                        Some((poll, records))
                    }
                    _ => None,
                });
            let missed = read.filter(|(poll, _)| keeps_all(&poll.topic)).find_map(|(poll, records)| {
                let missed = records.iter().find(|seen| seen.value.is_some_and(|value| !done.contains(&value)))?;
                Some(format!("{}-{} at offset {}", poll.topic, poll.partition, missed.offset))
            });
            if let Some(record) = missed {
                let message = format!(
                    "consumer group group-{group} committed an offset past the record in {record}, but no member \
                     received that record"
                );
                self.oracles.findings.report(Verdict::History, "group-skip", vec![record], message);
            }
        }
    }

    /// Returns the outcome of a run that panicked with `message`.
    pub fn panicked(&mut self, message: &str) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let subject = self.describe_panic();
        let finding = Finding {
            property: "no-panic".to_owned(),
            sentence: format!("{subject}: {message}"),
            evidence: Vec::new(),
            about: Vec::new(),
            around: None,
        };
        self.build_outcome(Verdict::Panic, vec![finding])
    }

    fn build_outcome(&self, verdict: Verdict, findings: Vec<Finding>) -> Outcome {
        let (about, around) = match findings.first() {
            Some(finding) => (self.subjects_of(finding), finding.around),
            None => (Vec::new(), None),
        };
        // A history violation is often detected long after it happened, so show the timeline only until shortly after
        // it.
        let until = match verdict {
            Verdict::History => around.map_or(self.now, |at| at + SECOND),
            Verdict::Pass
            | Verdict::Invariant
            | Verdict::Liveness
            | Verdict::Panic
            | Verdict::Nondeterminism
            | Verdict::Vacuous => self.now,
        };
        let chain = self.story.chain(&about, until, 5);
        Outcome {
            seed: self.scenario.seed,
            verdict,
            trace_hash: self.digest.value(),
            sim_micros: self.now,
            steps: self.steps,
            tally: self.tally.clone(),
            findings,
            chain,
        }
    }
}
