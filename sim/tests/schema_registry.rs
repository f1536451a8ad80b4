//! Schema registries and their clients, and REST proxies, work while they are killed, paused and stalled.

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

/// Asserts that a run passes, and that it has these faults and situations.
fn assert_passes(variations: &Value, names: &[&str]) {
    let Outcome { verdict, findings, tally, .. } = outcome(1, variations, Mutants::default());
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");
    for name in names {
        assert!(
            tally.faults.contains_key(*name) || tally.marks.contains_key(*name),
            "{name} is missing from {tally:?}"
        );
    }
}

fn proxies() -> Value {
    json!({"focus": ["rest-proxy"], "proxy": {"faults": 3 * SECOND, "lost_responses": 200}})
}

fn registries() -> Value {
    json!({"focus": ["schema-registry"], "registry": {"pause": 80_000, "faults": SECOND / 2, "timeout": SECOND}})
}

#[test]
fn registries_agree_under_faults_and_compaction() {
    assert_passes(&registries(), &["server_kill", "server_pause", "server_partition", "schema_deleted", "compacted"]);
}

#[test]
fn proxies_skip_no_record_when_responses_are_lost() {
    let mut variations = proxies();
    variations["registry"] = json!({"pause": SECOND, "outages": 300});
    assert_passes(&variations, &["lost_response", "registry_outage", "registry_served_client"]);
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

    #[test]
    fn an_instance_that_serves_another_user_is_found() {
        assert_caught("proxy-serves-other-user", "proxy-wrong-user", &proxies());
    }
}
