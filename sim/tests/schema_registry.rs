//! Schema registries race on a compacted topic while they are killed, paused and stalled.

use serde_json::{Value, json};
use tidelog_core::mutants::Mutants;
use tidelog_sim::{Options, Outcome, SECOND, Verdict};

use crate::fixtures::{plain, plan, run};

/// Runs the workloads of `variations` without other clients, and without faults of the brokers.
fn outcome(seed: u64, variations: &Value, mutants: Mutants) -> Outcome {
    let mut scenario = plain(seed, 8);
    (scenario.producers, scenario.consumers) = (Vec::new(), Vec::new());
    scenario.variations = serde_json::from_value(variations.clone()).expect("valid variations");
    run((scenario, plan([])), Options { mutants, ..Options::default() })
}

fn registries() -> Value {
    json!({"focus": ["schema-registry"], "registry": {"pause": 80_000, "faults": SECOND / 2, "timeout": SECOND}})
}

#[test]
fn registries_agree_under_faults_and_compaction() {
    let outcome = outcome(1, &registries(), Mutants::default());
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    for fault in ["server_kill", "server_pause", "server_partition"] {
        assert!(outcome.tally.faults.contains_key(fault), "{fault} is missing from {:?}", outcome.tally.faults);
    }
    for situation in ["schema_registered", "schema_deleted", "compacted"] {
        assert!(outcome.tally.marks.contains_key(situation), "{situation} is missing from {:?}", outcome.tally.marks);
    }
}

#[cfg(feature = "mutants")]
mod planted {
    use super::*;

    fn assert_caught(bug: &str, rule: &str, variations: &Value) {
        let mutants = Mutants::named(bug).expect("in the registry");
        let is_caught = |seed| outcome(seed, variations, mutants).findings.iter().any(|it| it.property == rule);
        assert!((1..=4).any(is_caught), "{bug} was not found in 4 seeds");
    }

    #[test]
    fn a_miss_without_catching_up_is_found() {
        assert_caught("registry-miss-not-caught-up", "schema-not-found", &registries());
    }

    #[test]
    fn a_reused_id_is_found() {
        assert_caught("schema-id-reused", "schema-id-reused", &registries());
    }
}
