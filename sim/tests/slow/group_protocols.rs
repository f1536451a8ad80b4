//! Consumer groups of KIP-848 and share groups work through failovers, and their oracles catch the planted bugs.

use serde_json::{Value, json};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Fault, Options, Outcome, SECOND, Target, Verdict};

use crate::fixtures::{plain, plan, run};

/// Runs the workloads of `variations` beside one producer. With `consumer_protocol`, the run has a group of three.
fn outcome(seed: u64, variations: &Value, faults: &[(u64, Fault)], mutants: Mutants) -> Outcome {
    let mut scenario = plain(seed, 8);
    scenario.consumers.clear();
    scenario.variations = serde_json::from_value(variations.clone()).expect("valid variations");
    if scenario.variations.consumer_protocol.is_some() {
        let group = json!({
            "members": 3, "assignor": 2, "named": seed.is_multiple_of(2), "session": SECOND, "rebalance": 2 * SECOND,
            "pause": 100_000, "commits": 100, "leaves": 30, "sleeps": 0,
        });
        scenario.groups.push(serde_json::from_value(group).expect("a valid group"));
    }
    run((scenario, plan(faults.to_vec())), Options { mutants, ..Options::default() })
}

/// Asserts that a run passes while two brokers crash, and that it has these faults and situations.
fn assert_passes(seed: u64, variations: &Value, names: &[&str]) {
    let faults = [(3, 1), (5, 2)].map(|(at, node)| (at, Fault::Power { target: Target::Node(node), down: SECOND }));
    let Outcome { verdict, findings, tally, .. } = outcome(seed, variations, &faults, Mutants::default());
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");
    for name in names {
        assert!(
            tally.faults.contains_key(*name) || tally.marks.contains_key(*name),
            "{name} is missing from {tally:?}"
        );
    }
}

fn consumer_group(spec: &Value) -> Value {
    json!({"focus": ["consumer-protocol"], "consumer_protocol": spec})
}

fn share_group(spec: &Value) -> Value {
    json!({"focus": ["share-groups"], "share_group": spec})
}

#[test]
fn dynamic_and_static_members_migrate_in_both_directions() {
    let variations = consumer_group(&json!({"migration_period": 2 * SECOND, "patterns": 500}));
    (1..=2).for_each(|seed| assert_passes(seed, &variations, &["consumer_protocol_records"]));
}

#[test]
fn share_group_finishes_every_record() {
    let variations = share_group(&json!({
        "members": 3, "lock": SECOND, "delivery_limit": 3, "releases": 300, "rejects": 50, "renewals": 100,
        "abandons": 50, "crashes": 10, "acquisition_faults": 2,
    }));
    let names = [
        "share_record_released",
        "share_record_rejected",
        "share_lock_renewed",
        "share_last_delivery",
        "acquisition_fault",
    ];
    assert_passes(1, &variations, &names);
}

#[test]
fn share_group_continues_from_its_reset_offsets() {
    assert_passes(1, &share_group(&json!({"releases": 100, "resets": SECOND})), &["share_offsets_reset"]);
}

#[cfg(feature = "mutants")]
mod planted {
    use super::*;

    fn assert_caught(bug: &str, rule: &str, variations: &Value) {
        let mutants = Mutants::named(bug).expect("in the registry");
        let is_caught = |seed| outcome(seed, variations, &[], mutants).findings.iter().any(|it| it.property == rule);
        assert!((1..=4).any(is_caught), "{bug} was not found in 4 seeds");
    }

    #[test]
    fn an_assignment_before_the_revocation_is_found() {
        assert_caught("assign-before-revoked", "two-owners", &consumer_group(&json!({})));
    }

    #[test]
    fn a_delivery_after_an_accept_is_found() {
        assert_caught("redeliver-after-accept", "redelivered", &share_group(&json!({"members": 1, "abandons": 50})));
    }

    #[test]
    fn a_skipped_record_is_found() {
        assert_caught("share-skips-record", "share-skip", &share_group(&json!({"releases": 200})));
    }

    #[test]
    fn a_session_that_outlasts_its_acl_is_found() {
        let mut variations = share_group(&json!({}));
        variations["security"] = json!(true);
        variations["logins"] = json!({"changes": SECOND / 2});
        assert_caught("share-session-unauthorized", "unauthorized-read", &variations);
    }
}
