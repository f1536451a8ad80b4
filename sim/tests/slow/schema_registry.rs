//! Schema registries and their clients, and REST proxies, work while they are killed, paused and stalled.

use serde_json::{Value, json};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Options, Outcome, SECOND, Verdict};

use crate::fixtures::{plain, plan, run};

/// Runs the workloads of `variations` without other clients, and without faults of the brokers. A converter
/// runs on a standalone worker, unless there is a cluster of workers.
fn outcome(seed: u64, variations: &Value, mutants: Mutants) -> Outcome {
    let mut scenario = plain(seed, 8);
    (scenario.producers, scenario.consumers) = (Vec::new(), Vec::new());
    scenario.variations = serde_json::from_value(variations.clone()).expect("valid variations");
    if variations["registry"]["converter"].is_string() && variations["connect_cluster"].is_null() {
        let worker = json!({
            "pause": 200_000, "lives": 3 * SECOND, "power": 0, "full": 0, "flush_ms": 300, "restart_ms": 100,
            "orders": 0, "format": 0,
        });
        scenario.connect = Some(serde_json::from_value(worker).expect("a valid worker"));
    }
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

fn converters(format: &str) -> Value {
    json!({"focus": ["schema-registry"], "registry": {"pause": SECOND / 2, "outages": 600, "converter": format}})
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
fn responses_follow_the_model() {
    let mut variations = registries();
    variations["registry"]["sessions"] = json!(2);
    assert_passes(&variations, &["registry_response_modelled"]);
}

#[test]
fn proxies_skip_no_record_when_responses_are_lost() {
    let mut variations = proxies();
    variations["registry"] = json!({"pause": SECOND, "outages": 300});
    assert_passes(&variations, &["lost_response", "registry_outage", "registry_served_client"]);
}

#[test]
fn converters_skip_no_record_during_outages() {
    for format in ["avro", "protobuf", "json_schema"] {
        assert_passes(&converters(format), &["converter_request_sent", "registry_outage", "source_lines_written"]);
    }
}

#[test]
fn converter_of_an_exactly_once_source_repeats_no_record_during_outages() {
    let mut variations = converters("avro");
    variations["connect_cluster"] = json!({"exactly_once": "poll", "session": 2 * SECOND});
    assert_passes(&variations, &["converter_request_sent", "registry_outage", "cluster_rows_written"]);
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
    fn a_record_that_is_skipped_during_an_outage_is_found() {
        assert_caught("registry-outage-skips-record", "row-skipped", &converters("avro"));
    }

    #[test]
    fn an_instance_that_serves_another_user_is_found() {
        assert_caught("proxy-serves-other-user", "proxy-wrong-user", &proxies());
    }
}
