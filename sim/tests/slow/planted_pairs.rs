//! Workloads that meet on the same topics and users. These tests need `--features mutants`.
#![cfg(feature = "mutants")]

use serde_json::{Value, json};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Options, SECOND, Verdict};

use crate::fixtures::{plain, plan, run};

/// Asserts that a planted bug breaks `rule` in a run with these variations, and that the run passes without it.
fn assert_caught(bug: &str, rule: &str, variations: &Value) {
    let outcome = |seed, mutants| {
        let mut scenario = plain(seed, 12);
        scenario.variations = serde_json::from_value(variations.clone()).expect("valid variations");
        run((scenario, plan([])), Options { mutants, ..Options::default() })
    };
    let mutants = Mutants::named(bug).expect("in the registry");
    let is_caught = |seed: &u64| format!("{:?}", outcome(*seed, mutants).findings).contains(rule);
    let seed = (1..=8).find(is_caught).unwrap_or_else(|| panic!("{bug} was not found in 8 seeds"));
    let correct = outcome(seed, Mutants::default());
    assert!(matches!(correct.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", correct.findings);
}

fn mirror() -> Value {
    json!({"mirror": {
        "workers": 0, "exactly_once": false, "faults": 2 * SECOND, "flush_ms": 200, "offset_lag": 0, "pause": 100_000,
    }})
}

#[test]
fn a_mirror_that_resumes_too_far_is_found() {
    assert_caught("mirror-resumes-ahead", "mirror-", &mirror());
}

#[test]
fn an_offset_that_is_translated_too_far_is_found() {
    assert_caught("mirror-translates-ahead", "mirror-offset-skips", &mirror());
}

#[test]
fn a_reset_to_the_wrong_end_of_the_log_is_found() {
    assert_caught("out-of-range-skips-log", "wrong-reset", &json!({"offset_resets": true}));
}

#[test]
fn a_weak_check_of_offsets_in_transactions_is_found() {
    let variations = json!({
        "security": true, "logins": {"scram": true, "changes": SECOND}, "transactions": {"copies": true},
    });
    assert_caught("txn-offsets-need-describe", "wrong-authorization", &variations);
}
