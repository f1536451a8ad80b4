//! `check`: runs the client-side checkers on a history file.

use serde_json::json;
use tidelog_properties::client::check_history_detailed;
use tidelog_properties::history::{Op, Outcome};
use tidelog_properties::{History, Violation};
use tidelog_sim::Verdict;
use tidelog_text::escape;

use super::args::Check;
use super::out;

const HISTORY_MIB_MAX: u64 = 1_024;

pub(crate) fn check(args: &Check) -> Result<u8, String> {
    let in_file = |error: String| format!("{}: {}", args.history.display(), escape(&error));
    let text = out::read_at_most(&args.history, HISTORY_MIB_MAX).map_err(|error| in_file(error.to_string()))?;
    let history = History::from_json_lines(&text).map_err(|error| in_file(error.to_string()))?;
    let (operations, mut acked, mut polled) = (history.records().len(), 0, 0);
    for record in history.records() {
        match &record.completed {
            Some((_, Outcome::Sent { .. })) => acked += 1,
            Some((_, Outcome::Polled { records, .. })) => polled += records.len(),
            _ => {}
        }
    }
    let found = check_history_detailed(&history).into_iter();
    let violations: Vec<_> = found.map(|it| (it.details.clone(), Violation::from(it))).collect();
    let verdict = match (violations.len(), acked + polled) {
        (0, 0) => Verdict::Vacuous,
        (0, _) => Verdict::Pass,
        _ => Verdict::History,
    };
    if args.json {
        let violations = violations.iter().map(|(details, violation)| {
            json!({
                "property": violation.kind,
                "sentence": violation.sentence,
                "expected": details.expected,
                "observed": details.observed,
                "evidence": violation.evidence,
            })
        });
        let report = json!({
            "verdict": verdict.name(),
            "operations": operations,
            "acked": acked,
            "polled": polled,
            "violations": violations.collect::<Vec<_>>(),
        });
        println!("{report}");
        return Ok(verdict.code());
    }
    println!("{}  {operations} operations, {acked} records acknowledged, {polled} read", verdict.name().to_uppercase());
    if !history.records().iter().any(|record| matches!(&record.op, Op::Poll(poll) if poll.is_final)) {
        println!("The history has no final read, so lost writes may be undetected.");
    }
    for (details, violation) in &violations {
        println!("{} [{}]", escape(&violation.sentence), violation.kind);
        println!("expected: {}\nobserved: {}", escape(&details.expected), escape(&details.observed));
        violation.evidence.iter().for_each(|line| println!("  {}", escape(line)));
    }
    Ok(verdict.code())
}
