//! The report of a failed run, for a terminal.

use super::Recording;
use crate::report::verdict::{Outcome, Verdict};

/// A one-sentence description of the failure.
pub fn failure_sentence(outcome: &Outcome) -> &str {
    match (outcome.findings.first(), outcome.verdict) {
        (Some(finding), _) => &finding.sentence,
        (None, Verdict::Nondeterminism) => "the same seed produced a different trace when it ran again",
        (None, _) => "",
    }
}

/// The report of a failed run: the finding, and from the recording its details and key events. Each failed expectation
/// without key events has the facts of its witness instead.
pub fn failure_text(outcome: &Outcome, recording: Option<&Recording>) -> String {
    let mut text = format!(
        "{}  seed {:#x}  at {}.{:03} s of simulated time, step {}\n",
        outcome.name().to_uppercase(),
        outcome.seed,
        outcome.sim_micros / 1_000_000,
        outcome.sim_micros / 1_000 % 1_000,
        outcome.steps
    );
    match (outcome.findings.first(), outcome.verdict) {
        (Some(finding), _) => {
            text += &format!("{} [{}]\n", finding.sentence, finding.property);
        }
        (None, Verdict::Vacuous) => {
            text += &format!(
                "the run tested too little: its workloads did too little ({} records acknowledged), or no fault had \
                 any effect\n",
                outcome.tally.acked
            );
        }
        (None, _) => text += &format!("{}\n", failure_sentence(outcome)),
    }
    if let Some(recording) = recording {
        let details = recording.details();
        text.extend(recording.consequence().map(|consequence| format!("{consequence}\n")));
        text += &format!("expected: {}\nobserved: {}\n", details.expected, details.observed);
        text.extend(recording.decision.iter().map(|event| format!("likely from: {event}\n")));
        text.extend((1..).zip(recording.key_events()).map(|(number, event)| format!("{number:>3}. {event}\n")));
    }
    if outcome.failed_expectation() {
        // The key events are about the first finding.
        for (position, finding) in outcome.findings.iter().enumerate().skip(usize::from(recording.is_some())) {
            if position > 0 {
                text += &format!("{} [{}]\n", finding.sentence, finding.property);
            }
            for line in &finding.evidence {
                text += &format!("  {line}\n");
            }
        }
    }
    text
}
