//! The simulator catches planted bugs. These tests need `--features mutants`.
#![cfg(feature = "mutants")]

use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Fault, NetworkFaults, Options, Outcome, Plan, SECOND, Target, Verdict};

use crate::fixtures::{self, plain, plan};

/// A short run with crashes, network partitions and duplicated messages.
fn run(seed: u64, mutants: Mutants) -> Outcome {
    let mut scenario = plain(seed, 10);
    (scenario.rates.power, scenario.rates.partition) = (20, 20);
    scenario.weather = NetworkFaults { duplicate: 50_000, late: 5_000, ..NetworkFaults::default() };
    let plan = Plan::draw(&scenario);
    fixtures::run((scenario, plan), Options { mutants, ..Options::default() })
}

fn assert_caught(name: &str) {
    let mutants = Mutants::named(name).expect("in the registry");
    let caught = (1..=8).map(|seed| run(seed, mutants)).find(|outcome| !outcome.findings.is_empty());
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
        let plan = plan([(3, Fault::Wipe { target: Target::Node(2), down: SECOND })]);
        let mutants = name.map_or_else(Mutants::default, |name| Mutants::named(name).expect("in the registry"));
        fixtures::run((plain(1, 7), plan), Options { mutants, ..Options::default() })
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
