//! A shape fixes the number of brokers and the workloads, and its runs pass.

use tidelog_sim::{Options, Plan, Scenario, Shape, Verdict, World, failure};

fn shape(brokers: u32, workloads: &[&str]) -> Result<Shape, String> {
    Shape::new(Some(brokers), &workloads.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
}

fn optional_workloads(scenario: &Scenario) -> Vec<&'static str> {
    let all = [
        ("groups", !scenario.groups.is_empty()),
        ("compaction", scenario.table.is_some()),
        ("topic-changes", scenario.changes.is_some()),
        ("raw-producers", !scenario.raw.is_empty()),
        ("rare-requests", scenario.inquiries > 0),
        ("transactions", scenario.variations.transactions.is_some()),
        ("connect", scenario.connect.is_some()),
        ("security", scenario.variations.security),
        ("connect-cluster", scenario.variations.connect_cluster.is_some()),
    ];
    all.into_iter().filter(|(_, present)| *present).map(|(name, _)| name).collect()
}

#[test]
fn scenarios_have_exactly_the_requested_shape() {
    let names: Vec<&str> = Shape::workloads().into_iter().map(|(name, _)| name).collect();
    for workloads in names.chunks(1).chain([&names[..names.len() - 1]]) {
        for (seed, brokers) in (0..180).zip((1..=9).cycle()) {
            let scenario = shape(brokers, workloads).expect("the shape is valid").draw(seed);
            assert_eq!((scenario.seed, scenario.brokers), (seed, brokers));
            assert_eq!(optional_workloads(&scenario), workloads.strip_prefix(&["basic"]).unwrap_or(workloads));
            assert!(failure::can_run(&scenario, &Plan::draw(&scenario)), "{workloads:?}, seed {seed}");
        }
    }
}

#[test]
fn invalid_shapes_are_refused_with_the_valid_values() {
    let error = |brokers, workloads| shape(brokers, workloads).expect_err("the shape is invalid");
    assert!(error(0, &[]).contains("between 1 and 9") && error(10, &[]).contains("between 1 and 9"));
    assert!(error(3, &["group"]).contains("basic, groups, "));
    assert!(error(3, &["connect-cluster", "transactions"]).contains("cannot be combined"));
}

sharded_test!(shaped_runs_pass, run_shard);

fn run_shard(shard: usize, shards: usize) {
    for ((name, _), brokers) in Shape::workloads().into_iter().zip((1..=9).rev().chain([1])).skip(shard).step_by(shards)
    {
        let scenario = shape(brokers, &[name]).expect("the shape is valid").draw(brokers.into());
        let plan = Plan::draw(&scenario);
        let mut world = World::new(scenario, plan, Options::default());
        world.run();
        let outcome = world.outcome();
        assert_eq!(outcome.verdict, Verdict::Pass, "{name} on {brokers} brokers: {:?}", outcome.findings);
    }
}
