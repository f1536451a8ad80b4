//! Brokers repair damage to all their disks while each entry has a copy, and otherwise wait for the operator.

use serde_json::json;
use tidelog_sim::{Options, Plan, SECOND, Tally, Verdict};

use crate::fixtures::{plain, run};

/// The most seeds that may be needed until the damage has the wanted effect.
const SEEDS: u64 = 12;

/// Runs seeds, which must all pass, until one has reached `situation`.
fn run_until(situation: &str, brokers: u32, expendable_replicas: u32, loses_metadata: bool) -> Tally {
    for seed in 1..=SEEDS {
        let mut scenario = plain(seed, 8);
        scenario.brokers = brokers;
        scenario.voters = brokers;
        scenario.topics[0].replication = brokers;
        scenario.sizes.segment = 4 * 1024;
        scenario.trials = 1;
        if loses_metadata {
            // Otherwise the controller soon checkpoints the entries that the damage aims at.
            scenario.sizes.journal_file = 512 * 1024;
        }
        let damage = json!({
            "interval": 2 * SECOND, "places": 6,
            "expendable_replicas": expendable_replicas, "loses_metadata": loses_metadata,
        });
        let variations = json!({"focus": ["damage"], "damage": damage});
        scenario.variations = serde_json::from_value(variations).expect("valid variations");
        let outcome = run((scenario, Plan::default()), Options::default());
        let is_correct = matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous);
        assert!(is_correct, "seed {seed}: {:?}", outcome.findings);
        if outcome.tally.marks.contains_key(situation) {
            return outcome.tally;
        }
    }
    panic!("none of {SEEDS} seeds has reached {situation}");
}

#[test]
fn brokers_repair_damage_to_all_disks_without_an_operator() {
    let tally = run_until("all_disks_damaged", 3, 0, false);
    assert!(!tally.marks.contains_key("partition_recovered"), "{tally:?}");
}

#[test]
fn operator_recovers_a_partition_from_a_damaged_survivor() {
    run_until("damaged_partition_recovered", 3, 3, false);
}

#[test]
fn single_node_keeps_running_while_a_damaged_partition_waits() {
    run_until("damaged_partition_recovered", 1, 1, false);
}

#[test]
fn operator_recovers_the_controller_from_a_damaged_survivor() {
    run_until("damaged_controller_recovered", 3, 3, true);
}

#[test]
fn operator_recovers_the_damaged_controller_of_a_single_node() {
    run_until("damaged_controller_recovered", 1, 1, true);
}
