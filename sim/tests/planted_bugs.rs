//! The simulator catches planted bugs. These tests need `--features mutants`.
#![cfg(feature = "mutants")]

use tidelog_core::mutants::Mutants;
use tidelog_sim::{Fault, Options, Outcome, Plan, SECOND, Scenario, Target, TimedFault, Verdict, World};

fn run(seed: u64, mutants: Mutants) -> Outcome {
    let mut scenario = Scenario::draw(seed);
    scenario.chaos = 12 * SECOND;
    let plan = Plan::draw(&scenario);
    let options = Options { mutants, ..Options::default() };
    let mut world = World::new(scenario, plan, options);
    world.run();
    world.outcome()
}

fn assert_caught(name: &str) {
    let mutants = Mutants::named(name).expect("in the registry");
    let caught = (1..=8).map(|seed| run(seed, mutants)).find(|outcome| outcome.verdict != Verdict::Pass);
    let caught = caught.unwrap_or_else(|| panic!("{name} was not found in 8 seeds"));
    assert!(matches!(caught.verdict, Verdict::Invariant | Verdict::History), "{caught:?}");
    assert!(!caught.chain.is_empty() && !caught.findings.is_empty());
}

#[test]
fn an_acknowledgement_before_the_sync_is_found() {
    assert_caught("ack-before-sync");
}

#[test]
fn a_vote_before_the_sync_is_found() {
    assert_caught("vote-before-sync");
}

#[test]
fn a_needless_truncation_is_found() {
    assert_caught("duplicate-append-truncates");
}

#[test]
fn a_forgotten_producer_table_is_found() {
    assert_caught("producers-forgotten");
}

/// A broker whose disk is wiped after the cluster has formed must not rejoin as the same voter.
#[test]
fn a_wiped_broker_with_its_old_identity_is_found() {
    let wiped = |name: Option<&str>| {
        let mut scenario = Scenario::draw(3);
        scenario.chaos = 8 * SECOND;
        (scenario.brokers, scenario.voters, scenario.late) = (3, 3, 0);
        scenario.topics.iter_mut().for_each(|topic| topic.replication = 3);
        let fault = Fault::Wipe { target: Target::Node(2), down: SECOND };
        let plan = Plan { faults: vec![TimedFault { at: 5 * SECOND, fault }] };
        let mutants = name.map_or_else(Mutants::default, |name| Mutants::named(name).expect("in the registry"));
        let mut world = World::new(scenario, plan, Options { mutants, ..Options::default() });
        world.run();
        world.outcome()
    };
    let correct = wiped(None);
    assert_eq!(
        (correct.verdict, correct.tally.faults.get("wipe")),
        (Verdict::Pass, Some(&1)),
        "{:?}",
        correct.findings
    );
    let caught = wiped(Some("wiped-keeps-identity"));
    assert_eq!(caught.verdict, Verdict::Invariant, "{:?}", caught.findings);
    assert_eq!(caught.findings[0].property, "identity-reused");
}

/// The README shows `run --seed 17 --mutant empty-value-deletes` as its first planted bug, because the report needs
/// no knowledge of Raft: compaction removes the latest value of a key.
#[test]
fn readme_example_reports_a_record_that_a_consumer_lost() {
    let scenario = Scenario::draw(17);
    let plan = Plan::draw(&scenario);
    let mutants = Mutants::named("empty-value-deletes").expect("in the registry");
    let mut world = World::new(scenario, plan, Options { mutants, ..Options::default() });
    world.run();
    let outcome = world.outcome();
    let lost = outcome.findings.first().filter(|finding| finding.property == "lost-key");
    let Some(lost) = lost else {
        panic!("find another seed with `run --keep-going`, and use it here and in the README: {:?}", outcome.findings)
    };
    assert_eq!(outcome.verdict, Verdict::History);
    assert!(lost.sentence.contains("skipped the record"), "{lost:?}");
}
