//! A cluster of Connect workers copies every row while its workers are killed, paused and cut off.

use tidelog_sim::{ConnectClusterSpec, Options, Plan, SECOND, TransactionBoundary, Verdict, World};

use crate::fixtures::plain;

fn assert_passes(exactly_once: Option<TransactionBoundary>, bad_records: bool) {
    let mut scenario = plain(1, 24);
    (scenario.producers, scenario.consumers) = (Vec::new(), Vec::new());
    scenario.variations = serde_json::from_str(r#"{"focus": ["connect-cluster"]}"#).expect("valid variations");
    let mut spec = ConnectClusterSpec::default();
    (spec.exactly_once, spec.session, spec.failover) = (exactly_once, 2 * SECOND, true);
    (spec.pipeline_requests, spec.request_bursts) = (2 * SECOND, SECOND);
    (spec.kills, spec.pauses, spec.partitions) = (3 * SECOND, 3 * SECOND, 3 * SECOND);
    spec.bad_records = bad_records;
    scenario.variations.connect_cluster = Some(spec);

    let mut world = World::new(scenario, Plan::default(), Options::default());
    world.run();
    let outcome = world.outcome();
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    for fault in ["worker_kill", "worker_pause", "worker_partition"] {
        assert!(outcome.tally.faults.contains_key(fault), "{fault} is missing from {:?}", outcome.tally.faults);
    }
    assert!(outcome.tally.marks.contains_key("worker_failover_timed"), "{:?}", outcome.tally.marks);
}

#[test]
fn cluster_delivers_at_least_once_under_worker_faults() {
    assert_passes(None, true);
}

#[test]
fn cluster_delivers_exactly_once_under_worker_faults() {
    assert_passes(Some(TransactionBoundary::Poll), false);
}

#[test]
fn cluster_delivers_exactly_once_around_rejected_records() {
    assert_passes(Some(TransactionBoundary::Poll), true);
}
