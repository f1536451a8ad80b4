//! Directed runs with a fault that stays, and with faults that are aimed at single disk operations and decisions.

use serde_json::{Value, json};
use tidelog_sim::{Options, Outcome, Plan, SECOND, Scenario, Verdict};

use crate::fixtures::{plain, run};

fn scenario(seconds: u64, variations: Value) -> Scenario {
    Scenario { variations: serde_json::from_value(variations).expect("valid variations"), ..plain(1, seconds) }
}

fn lasting(kind: &str) -> Scenario {
    scenario(2, json!({"lasting_fault": {"kind": kind, "target": {"leader": 0}}}))
}

#[track_caller]
fn passing(scenario: Scenario) -> Outcome {
    let outcome = run((scenario, Plan::default()), Options::default());
    // A run without planned faults may count as vacuous.
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", outcome.findings);
    outcome
}

sharded_test!(reports_and_progress_meet_their_deadlines_while_a_fault_stays, run_lasting_faults);

fn run_lasting_faults(shard: usize, shards: usize) {
    let kinds = ["kill", "power", "stop", "two_down", "isolate", "pause", "full_disk", "hung_disk", "overload"];
    let of_links = ["deaf", "mute", "broken_link", "full_link", "slow_names"];
    for kind in kinds.into_iter().chain(of_links).skip(shard).step_by(shards) {
        let outcome = passing(lasting(kind));
        let victims = if ["two_down", "broken_link"].contains(&kind) { 2 } else { 1 };
        assert_eq!(outcome.tally.marks.get("lasting_fault"), Some(&victims), "{kind}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn lasting_faults_of_links_expose_their_planted_bugs() {
    let bugs =
        [("heartbeats-behind-batches", "full_link"), ("lookup-abandoned", "slow_names"), ("deaf-broker-up", "deaf")];
    for (bug, kind) in bugs {
        let mutants = tidelog_protocol::mutants::Mutants::named(bug).expect("in the registry");
        let outcome = run((lasting(kind), Plan::default()), Options { mutants, ..Options::default() });
        assert!(!outcome.findings.is_empty(), "{bug}");
    }
}

#[test]
fn held_operations_are_released_after_the_state_has_changed() {
    let scenario = scenario(12, json!({"disk_faults": {"hold_interval": SECOND / 4, "isolations": 1_000}}));
    let mut missing = vec!["held_past_leader_change", "held_past_checkpoint"];
    let is_reached = (1..=12).any(|seed| {
        let outcome = passing(Scenario { seed, ..scenario.clone() });
        missing.retain(|situation| !outcome.tally.marks.contains_key(*situation));
        missing.is_empty()
    });
    assert!(is_reached, "no run had {missing:?}");
}

#[test]
fn damage_is_found_by_the_read_that_it_was_aimed_at() {
    let mut scenario = scenario(12, json!({"disk_faults": {"damaged_reads": 1_000}}));
    scenario.consumers[0].seeks = 300;
    let outcome = passing(scenario);
    assert!(outcome.tally.faults.contains_key("damaged_read"), "{:?}", outcome.tally.faults);
    assert!(outcome.tally.marks.contains_key(tidelog_broker::coverage::READ_DAMAGED), "{:?}", outcome.tally.marks);
}

#[test]
fn perturbed_run_checks_the_isr_and_the_assignments() {
    let perturbations = json!({"sites": 1_000, "interval": 8 * SECOND, "job_time": SECOND / 10, "short_lag": true});
    let variations = json!({"perturbations": perturbations, "consumer_protocol": {"misbehaviour": 100}});
    let mut scenario = scenario(4, variations);
    let group = json!({
        "members": 1, "assignor": 2, "named": false, "session": SECOND, "rebalance": 2 * SECOND,
        "pause": 100_000, "commits": 100, "leaves": 0, "sleeps": 0,
    });
    scenario.groups.push(serde_json::from_value(group).expect("a valid group"));
    let tally = passing(scenario).tally;
    assert!(tally.faults.get("perturbation") >= Some(&3), "{:?}", tally.faults);
    for situation in ["checked:stale-isr", "consumer_group_described"] {
        assert!(tally.marks.contains_key(situation), "no {situation} in {:?}", tally.marks);
    }
}
