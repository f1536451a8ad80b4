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
