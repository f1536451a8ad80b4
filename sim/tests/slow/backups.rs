//! Backups complete under faults and restore.

use tidelog_sim::{Fault, Options, Outcome, SECOND, Target, Verdict};

use crate::fixtures::{plain, plan, run};

fn outcome(seed: u64) -> Outcome {
    let mut scenario = plain(seed, 8);
    scenario.sizes.segment = 2 * 1024;
    let variations = serde_json::json!({
        "focus": ["backups"], "backups": {"pause": SECOND / 2, "errors": 5, "chunk_shift": 2},
    });
    scenario.variations = serde_json::from_value(variations).expect("valid variations");
    let faults = [(3, 1), (5, 2)].map(|(at, node)| (at, Fault::Power { target: Target::Node(node), down: SECOND }));
    run((scenario, plan(faults)), Options::default())
}

#[test]
fn backups_are_created_pruned_and_restored_while_brokers_crash() {
    let Outcome { verdict, findings, tally, .. } = outcome(1);
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");
    for name in ["backup_created", "backups_pruned", "backup_restored"] {
        assert!(tally.marks.contains_key(name), "{name} is missing from {tally:?}");
    }
}

/// Runs backups under all faults of their store, while the only replica of a partition is down for some seconds.
fn outcome_with_store_faults(seed: u64) -> Outcome {
    let mut scenario = plain(seed, 14);
    scenario.sizes.segment = 2 * 1024;
    (scenario.topics[0].partitions, scenario.topics[0].replication) = (3, 1);
    let backups = serde_json::json!({
        "pause": SECOND / 2, "errors": 0, "chunk_shift": 1,
        "harms": 400, "unmounts": 150, "retention": SECOND, "bandwidth": 1_000_000,
    });
    let variations = serde_json::json!({"focus": ["backups"], "backups": backups});
    scenario.variations = serde_json::from_value(variations).expect("valid variations");
    run((scenario, plan([(7, Fault::Kill { target: Target::Node(2), down: 6 * SECOND })])), Options::default())
}

#[test]
fn faults_of_the_store_and_offline_partitions_cost_only_what_they_touch() {
    let mut missing = vec![
        "backup_partial",
        "backup_replaced_chunks",
        "backup_damage_found",
        "emptied_store_refused",
        "protected_object_skipped",
        "failed_backup_pruned",
        "damaged_backup_restored",
        "restored_after_failed_sync",
    ];
    for seed in 1..=20 {
        let Outcome { verdict, findings, tally, .. } = outcome_with_store_faults(seed);
        assert_eq!(verdict, Verdict::Pass, "seed {seed}: {findings:?}");
        missing.retain(|name| !tally.marks.contains_key(*name));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run has reached {missing:?}");
}

#[test]
fn segment_that_retention_deletes_leaves_a_shared_chunk() {
    let run_with = |options: Options| {
        let mut scenario = plain(1, 10);
        scenario.sizes.segment = 2 * 1024;
        scenario.topics[0].kept_bytes = 6 * 1024;
        let variations = serde_json::json!({
            "focus": ["backups"], "backups": {"pause": SECOND, "errors": 0, "chunk_shift": 7},
        });
        scenario.variations = serde_json::from_value(variations).expect("valid variations");
        let faults = [(3, 1), (5, 2)].map(|(at, node)| (at, Fault::Power { target: Target::Node(node), down: SECOND }));
        run((scenario, plan(faults)), options)
    };
    let Outcome { verdict, findings, .. } = run_with(Options::default());
    assert_eq!(verdict, Verdict::Pass, "{findings:?}");

    #[cfg(feature = "mutants")]
    {
        let mutants = tidelog_protocol::mutants::Mutants::named("backup-keeps-dead-bytes").expect("in the registry");
        let caught = run_with(Options { mutants, ..Options::default() });
        assert_eq!(
            caught.findings.first().map(|finding| &*finding.property),
            Some("backup-keeps-erased"),
            "{caught:?}"
        );
    }
}

#[test]
fn run_continues_on_the_restored_cluster_and_finds_reused_ids() {
    let run_with = |seed: u64, options: Options| {
        let mut scenario = plain(seed, 10);
        let variations = serde_json::json!({
            "focus": ["basic"], "backups": {"pause": SECOND, "errors": 0, "chunk_shift": 4}, "total_loss": true,
        });
        scenario.variations = serde_json::from_value(variations).expect("valid variations");
        run((scenario, plan([(8, Fault::Wipe { target: Target::Node(2), down: SECOND })])), options)
    };
    // The disks are lost only if the operators complete a backup in time.
    let mut runs = (1..=10).map(|seed| (seed, run_with(seed, Options::default())));
    let (seed, Outcome { verdict, findings, tally, .. }) =
        runs.find(|(_, outcome)| outcome.tally.faults.contains_key("total_loss")).expect("a run loses all disks");
    assert_eq!(verdict, Verdict::Pass, "seed {seed}: {findings:?}");
    assert_eq!(tally.faults.get("wipe"), Some(&1), "{tally:?}");
    assert!(tally.marks.contains_key("restored_cluster_resumed"), "{tally:?}");

    #[cfg(feature = "mutants")]
    {
        let mutants = tidelog_protocol::mutants::Mutants::named("restore-keeps-terms").expect("in the registry");
        let caught = run_with(seed, Options { mutants, ..Options::default() });
        assert_eq!(caught.findings.first().map(|finding| &*finding.property), Some("id-reused"), "{caught:?}");
    }
}
