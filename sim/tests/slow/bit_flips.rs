//! Bits that flip between brokers or in a leader's memory reach no log, and stall no partition.

use serde_json::{Value, json};
use tidelog_sim::{Fault, Options, Outcome, SECOND, Target, Verdict};

use crate::fixtures::{plain, plan, run};

/// Asserts that a run passes while a broker is down for a while, and that it has these faults and situations.
fn assert_passes(bit_flips: &Value, names: &[&str]) {
    let mut scenario = plain(1, 8);
    scenario.variations = serde_json::from_value(json!({"bit_flips": bit_flips})).expect("valid variations");
    let faults = plan([(4, Fault::Power { target: Target::Node(2), down: 2 * SECOND })]);
    let Outcome { verdict, findings, tally, .. } = run((scenario, faults), Options::default());
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");
    for name in names {
        let has_occurred = tally.faults.contains_key(*name) || tally.marks.contains_key(*name);
        assert!(has_occurred, "{name} is missing from {tally:?}");
    }
}

#[test]
fn damaged_envelopes_are_rejected() {
    assert_passes(&json!({"envelopes": SECOND / 4}), &["bad_envelope"]);
}

#[test]
fn leaders_drop_their_damaged_batches() {
    assert_passes(&json!({"memory": SECOND / 2}), &["bad_memory", "damaged_entry_dropped"]);
}
