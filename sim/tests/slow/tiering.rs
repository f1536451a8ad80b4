//! Tiered storage works through faults of the store and of the brokers, and its oracle catches the planted bugs.

use serde_json::{Value, json};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::lab::Measure;
use tidelog_sim::{Fault, Options, Outcome, SECOND, Target, Verdict};

use crate::fixtures::lab;
use crate::fixtures::{plain, plan, run};

/// Runs the workloads of `variations` beside one producer, with an object store as in `tiering`.
fn outcome(seed: u64, tiering: &Value, mut variations: Value, faults: &[(u64, Fault)], mutants: Mutants) -> Outcome {
    let mut scenario = plain(seed, 8);
    scenario.sizes.segment = 2 * 1024;
    variations["focus"] = json!(["tiered"]);
    variations["tiering"] = tiering.clone();
    scenario.variations = serde_json::from_value(variations).expect("valid variations");
    run((scenario, plan(faults.to_vec())), Options { mutants, ..Options::default() })
}

/// Asserts that a run passes while two brokers crash, and that it has these faults and situations.
fn assert_passes(seed: u64, tiering: &Value, names: &[&str]) {
    let faults = [(3, 1), (5, 2)].map(|(at, node)| (at, Fault::Power { target: Target::Node(node), down: SECOND }));
    let Outcome { verdict, findings, tally, .. } = outcome(seed, tiering, json!({}), &faults, Mutants::default());
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");
    for name in names {
        let has_occurred = tally.faults.contains_key(*name) || tally.marks.contains_key(*name);
        assert!(has_occurred, "{name} is missing from {tally:?}");
    }
}

#[test]
fn records_are_read_and_restored_from_a_faulty_store() {
    let tiering = json!({
        "page_len": 3, "delays": 20, "errors": 50, "holds": 10, "damaged_responses": 50, "lifecycle_deletions": 200,
        "final_outage": true,
    });
    let names = ["upload-repeated", "store_changed_late", "written_during_store_outage", "partition_restored"];
    assert_passes(1, &tiering, &names);
}

#[test]
fn broker_with_a_store_of_its_own_drops_no_segment() {
    let tiering = json!({"own_stores": SECOND});
    (1..=3).for_each(|seed| assert_passes(seed, &tiering, &["own_store"]));
}

#[test]
fn damaged_uploads_replace_no_local_copy() {
    assert_passes(1, &json!({"damaged_uploads": 200}), &["damaged_upload", "partition_restored"]);
}

#[test]
fn objects_that_rot_replace_no_local_copy() {
    assert_passes(1, &json!({"rotten_objects": 300}), &["rotten_object", "upload-repeated", "partition_restored"]);
}

#[test]
fn outdated_store_is_noticed_and_used_again() {
    assert_passes(1, &json!({"outdated_stores": SECOND / 2}), &["store-outdated", "partition_restored"]);
}

#[test]
fn store_of_another_copy_is_noticed_and_taken_over() {
    assert_passes(1, &json!({"foreign_counts": SECOND}), &["store-ahead", "store_taken_over", "partition_restored"]);
}

/// Runs one broker whose eight partitions move to the store, from which the final consumer must read them.
fn read_from_store(mut tiering: Value) -> Outcome {
    let mut scenario = plain(1, 8);
    scenario.brokers = 1;
    scenario.voters = 1;
    scenario.topics[0].partitions = 8;
    scenario.topics[0].replication = 1;
    scenario.sizes.segment = 2 * 1024;
    tiering["block_bytes"] = json!(300);
    tiering["local_retention_ms"] = json!(0);
    tiering["review_every"] = json!(SECOND / 2);
    let variations = json!({"focus": ["tiered"], "tiering": tiering});
    scenario.variations = serde_json::from_value(variations).expect("valid variations");
    run((scenario, plan([])), Options::default())
}

#[test]
fn reads_that_take_turns_in_a_cache_of_one_block_may_need_minutes() {
    let outcome = read_from_store(json!({"cache_bytes": 300, "latency_min": 300_000, "latency_max": 300_000}));
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", outcome.findings);
}

#[test]
fn reads_that_need_minutes_with_a_large_cache_are_stuck() {
    let outcome = read_from_store(json!({"cache_bytes": 64 * 1024, "fetch_rate": 300}));
    let rules: Vec<_> = outcome.findings.iter().map(|finding| &finding.property).collect();
    assert_eq!(rules, ["stuck"], "{:?}", outcome.findings);
}

#[test]
fn slow_or_absent_store_delays_no_producer_of_a_lab_file() {
    let file = "[cluster.config]\nremote.log.storage.system.enable = true\n[consumer.audit]\n[topic.orders.config]\n\
        remote.storage.enable = true\nsegment.ms = 200\nlocal.retention.bytes = 0\n";
    let faults = r#"fault=[{kind="slow_store",at="0.1s",delay="300ms"},{kind="store_outage",at="3s",target="any"}]"#;
    let (outcome, measurements) = lab::run(&lab::spec(file, &["duration=6s", faults]));
    assert_eq!(outcome.code(), 0, "{:?}", outcome.findings);
    assert!(outcome.tally.marks.contains_key("local_segment_dropped"), "{:?}", outcome.tally);
    assert!(measurements.get(Measure::LatencyP99).is_some_and(|latency| latency < SECOND / 10));
    assert!(lab::error("[[fault]]\nkind = 'store_outage'\nat = '1s'").contains("needs an object store"));
    assert!(lab::error("[topic.old.config]\nremote.storage.enable = true").contains("needs an object store"));
}

#[cfg(feature = "mutants")]
mod planted {
    use super::*;

    fn assert_caught(bug: &str, rule: &str, tiering: &Value, variations: &Value) {
        let mutants = Mutants::named(bug).expect("in the registry");
        let findings = |seed| outcome(seed, tiering, variations.clone(), &[], mutants).findings;
        assert!(
            (1..=12).any(|seed| findings(seed).iter().any(|it| it.property == rule)),
            "{bug} was not found in 12 seeds"
        );
    }

    #[test]
    fn a_segment_that_is_listed_before_its_summary_is_found() {
        assert_caught("uploaded-before-summary", "listed-unstored", &json!({"delays": 100}), &json!({}));
    }

    #[test]
    fn a_drop_above_the_tiered_end_is_found() {
        assert_caught("local-start-above-tiered-end", "dropped-unstored", &json!({"delays": 100}), &json!({}));
    }

    #[test]
    fn a_drop_of_a_segment_with_a_rotten_chunk_is_found() {
        assert_caught("chunks-not-reread", "dropped-unstored", &json!({"rotten_objects": 400}), &json!({}));
    }

    #[test]
    fn a_store_error_that_is_reported_as_out_of_range_is_found() {
        assert_caught(
            "store-error-out-of-range",
            "wrong-tiered-read",
            &json!({"errors": 400, "cache_bytes": 1024}),
            &json!({}),
        );
    }

    #[test]
    fn a_reused_generation_is_found() {
        assert_caught("generation-reused", "tiering-misconfigured", &json!({"changes": SECOND / 5}), &json!({}));
    }
}
