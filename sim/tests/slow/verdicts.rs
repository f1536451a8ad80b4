//! Verdicts: a correct cluster passes under faults, and a run without faults or without work is vacuous.

use serde_json::json;
use tidelog_sim::{Fault, Options, Outcome, SECOND, Scenario, Target, Verdict};

use crate::fixtures::{self, plain, plan};

const KILL: (u64, Fault) = (2, Fault::Kill { target: Target::Node(1), down: SECOND });

fn run(scenario: Scenario, faults: impl IntoIterator<Item = (u64, Fault)>) -> Outcome {
    fixtures::run((scenario, plan(faults)), Options::default())
}

#[test]
fn cluster_passes_under_crashes_and_power_losses() {
    let leader = Target::Leader(1);
    let down = SECOND;
    let faults = [
        (3, Fault::Power { target: leader, down }),
        (5, Fault::Kill { target: leader, down }),
        (7, Fault::Blackout { down, spread: SECOND }),
    ];
    let outcome = run(plain(1, 10), faults);
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    assert_eq!(outcome.tally.blackouts, 1);
    assert!(outcome.tally.acked > 100 && outcome.tally.polled > 100 && outcome.tally.dirty_crashes > 0);
}

#[test]
fn without_a_fault_a_run_is_vacuous() {
    let outcome = run(plain(1, 6), []);
    assert_eq!((outcome.verdict, outcome.findings.len()), (Verdict::Vacuous, 0));
    assert!(outcome.tally.acked > 100, "the workload must have run");
}

#[test]
fn without_producers_a_run_is_vacuous() {
    let mut scenario = plain(1, 4);
    scenario.producers.clear();
    assert_eq!(run(scenario, [KILL]).verdict, Verdict::Vacuous);
}

#[test]
fn focused_run_is_judged_by_the_work_of_its_feature() {
    let mut scenario = plain(1, 6);
    scenario.variations = serde_json::from_value(json!({"focus": ["rare-requests"]})).expect("valid variations");
    let outcome = run(scenario.clone(), [KILL]);
    assert!(outcome.verdict == Verdict::Vacuous && outcome.tally.acked > 100, "{outcome:?}");

    scenario.producers.clear();
    scenario.inquiries = SECOND / 10;
    assert_eq!(run(scenario, [KILL]).verdict, Verdict::Pass);
}

#[test]
fn broker_stops_on_a_disk_error_and_recovers() {
    let error = Fault::DiskError { target: Target::Leader(1), down: SECOND };
    let outcome = run(plain(1, 7), [(3, error)]);
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    assert_eq!(outcome.tally.faults.get("disk_error"), Some(&1));
}
