//! Replicas move, nodes join and leave, and partitions are recovered, while clients keep working.

use serde_json::{Value, json};
use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Fault, IdleTraffic, Options, Outcome, Plan, SECOND, Scenario, Target};

use crate::fixtures::{plain, plan, run};

/// Returns four brokers, of which three are founders, with a light load and these scaling settings.
fn scenario(seed: u64, seconds: u64, scaling: &Value) -> Scenario {
    let mut scenario = plain(seed, seconds);
    scenario.brokers = 4;
    scenario.producers[0].pause = SECOND / 5;
    scenario.consumers.clear();
    scenario.variations = serde_json::from_value(json!({"focus": ["moves"], "scaling": scaling})).expect("valid");
    scenario
}

fn outcome(scenario: Scenario, plan: Plan, mutants: Mutants) -> Outcome {
    run((scenario, plan), Options { mutants, ..Options::default() })
}

/// Asserts that the runs of a few seeds pass, and that each of `expected` is among their faults and situations.
fn assert_covers(expected: &[&str], inputs: impl Fn(u64) -> (Scenario, Plan)) {
    let mut missing = expected.to_vec();
    for seed in 1..=6 {
        let (scenario, plan) = inputs(seed);
        let Outcome { findings, tally, .. } = outcome(scenario, plan, Mutants::default());
        assert_eq!(findings, [], "seed {seed}");
        missing.retain(|name| !tally.marks.contains_key(*name) && !tally.faults.contains_key(*name));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run reached {missing:?}");
}

#[test]
fn replicas_move_within_the_throttle_while_followers_serve_consumers() {
    let scaling = json!({"moves": 300_000, "throttle": 8_000, "racks": 3, "metadata_delays": 2 * SECOND});
    let expected =
        ["move_finished", "moved_replica_deleted", "copy_throttled", "consumer_redirected", "metadata_delay"];
    assert_covers(&expected, |seed| (scenario(seed, 6, &scaling), plan([])));
}

#[test]
fn nodes_join_change_their_addresses_and_are_removed() {
    let scaling = json!({
        "members": SECOND, "joins_within": SECOND, "losses": 2 * SECOND,
        "address_changes": 2 * SECOND, "balancer": true,
    });
    assert_covers(&["node_removed", "address_change", "broker_lost"], |seed| (scenario(seed, 8, &scaling), plan([])));
}

#[test]
fn only_founder_returns_with_an_empty_disk_to_the_cluster_that_has_grown() {
    let scaling = json!({"joins_within": 2 * SECOND, "wipes_founder": true, "grows_topic": true});
    assert_covers(&["wiped_founder_started", "move_finished"], |seed| {
        let mut scenario = scenario(seed, 10, &scaling);
        scenario.voters = 1;
        (scenario, plan([]))
    });
}

#[test]
fn partition_with_two_replicas_is_recovered_without_loss() {
    assert_covers(&["partition_recovered"], |seed| {
        let mut scenario = scenario(seed, 6, &json!({"recoveries": true}));
        scenario.topics[0].replication = 2;
        (scenario, plan([(2, Fault::Kill { target: Target::Leader(1), down: 4 * SECOND })]))
    });
}

#[test]
fn partition_loses_only_the_records_that_its_recovery_reports() {
    let scaling = json!({"given_up_brokers": SECOND / 5});
    assert_covers(&["reported_loss_checked"], |seed| {
        let mut scenario = scenario(seed, 8, &scaling);
        (scenario.brokers, scenario.voters) = (5, 5);
        (scenario, plan([]))
    });
}

#[test]
fn controller_is_recovered_after_its_voters_lose_their_disks() {
    let scaling = json!({"controllers": 3, "moves": SECOND / 4, "lost_controllers": SECOND});
    assert_covers(&["controllers_lost", "controller_recovered"], |seed| (scenario(seed, 6, &scaling), plan([])));
}

#[test]
fn idle_traffic_of_a_broker_grows_with_the_partitions_only_in_bytes() {
    let [few, many] = [10, 100].map(|partitions| IdleTraffic::measure(4, partitions).expect("the cluster starts"));
    assert!(many.messages <= few.messages + few.messages / 4 && many.bytes > few.bytes, "{few:?}, {many:?}");
}

#[cfg(feature = "mutants")]
mod planted {
    use super::*;

    fn assert_caught(bug: &str, rules: &[&str], inputs: impl Fn(u64) -> (Scenario, Plan)) {
        let mutants = Mutants::named(bug).expect("in the registry");
        let is_caught = |seed| {
            let (scenario, plan) = inputs(seed);
            let mut world = tidelog_sim::World::new(scenario, plan, Options { mutants, ..Options::default() });
            let outcome = match tidelog_sim::catch_panic(|| {
                world.run();
                world.outcome()
            }) {
                Ok(outcome) => outcome,
                Err(message) => world.panicked(&message),
            };
            outcome.findings.iter().any(|finding| rules.contains(&finding.property.as_str()))
        };
        assert!((1..=16).any(is_caught), "{bug} was not found in 16 seeds");
    }

    fn moves(seed: u64) -> Scenario {
        scenario(seed, 5, &json!({"moves": 150_000}))
    }

    #[test]
    fn a_replica_deleted_before_its_move_has_finished_is_found() {
        assert_caught("deleted-before-finish", &["replica-deleted-early"], |seed| (moves(seed), plan([])));
    }

    #[test]
    fn a_move_that_ends_without_confirmation_is_found() {
        assert_caught("move-not-confirmed", &["replica-deleted-early"], |seed| (moves(seed), plan([])));
    }

    /// The coordinator receives nothing while the partition moves, so it sends the marker to the former leader.
    #[test]
    fn a_marker_dropped_by_a_former_leader_is_found() {
        let file = r#"
            duration = "7s"
            settle = "5s"
            fault = [
                { at = "100ms", kind = "move", partition = "orders-0", to = [4] },
                { at = "1500ms", kind = "move", partition = "orders-0", to = [5] },
                { at = "1400ms", kind = "isolate", target = "transaction_coordinator:shop", direction = "inbound", clients = false, for = "4500ms" },
            ]
            [cluster]
            brokers = 5
            config = { "transaction.state.log.replication.factor" = 1, "transaction.state.log.num.partitions" = 1 }
            [topic.orders]
            replication = 1
            [producer.shop]
            records = 1
            commit_every = "5s"
            config = { "transactional.id" = "shop" }
            [consumer.audit]
            config = { "isolation.level" = "read_committed" }
        "#;
        let experiment = tidelog_sim::lab::Experiment::parse(file, &[]).expect("the file is valid");
        let findings = |seed, mutants| {
            let options = Options { mutants, ..Options::default() };
            let mut world = tidelog_sim::World::with_lab(&experiment.points()[0].spec, seed, options);
            world.run();
            world.outcome().findings
        };
        let mutants = Mutants::named("marker-dropped-after-move").expect("in the registry");
        let caught = (1..=16).find(|seed| findings(*seed, mutants).iter().any(|it| it.property == "stuck"));
        assert_eq!(findings(caught.expect("a seed catches the bug"), Mutants::default()), []);
    }

    /// A partition moves away from a broker and back while that broker is down.
    #[test]
    fn a_new_replica_with_the_state_of_an_old_one_is_found() {
        let kill = || plan([(1, Fault::Kill { target: Target::Node(3), down: 7 * SECOND })]);
        let inputs = |seed| (scenario(seed, 9, &json!({"moves": 150_000})), kill());
        assert_caught("replica-id-ignored", &["no-panic", "durable-lost"], inputs);
    }
}
