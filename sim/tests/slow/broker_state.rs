//! Directed runs for the oracles that check the reported cluster state and writes on full disks.

use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Fault, LivenessCheck, Options, Outcome, Plan, SECOND, Target, TimedFault, Verdict, World};

use crate::fixtures::plain;

/// Fills the disk of the leader of the first partition for ten seconds, and later cuts the power of one broker.
fn run(mutants: Mutants) -> Outcome {
    let mut scenario = plain(1, 14);
    scenario.ending = vec![LivenessCheck::Kill { target: Target::Node(2), down: 7 * SECOND, power: true }];
    let fault = Fault::Full { target: Target::Leader(1), lasts: 10 * SECOND };
    let plan = Plan { faults: vec![TimedFault { at: 4 * SECOND, fault }] };
    let mut world = World::new(scenario, plan, Options { mutants, ..Options::default() });
    world.run();
    world.outcome()
}

#[test]
fn full_leader_is_replaced_and_dead_broker_is_fenced() {
    let outcome = run(Mutants::default());
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    for situation in ["full-disk-transfer", "broker-fenced"] {
        assert!(outcome.tally.marks.contains_key(situation), "{situation}: {:?}", outcome.tally.marks);
    }
}

#[cfg(feature = "mutants")]
#[test]
fn planted_leader_that_stays_on_a_full_disk_is_found() {
    let outcome = run(Mutants::named("full-disk-keeps-leading").expect("in the registry"));
    assert_eq!(outcome.findings.first().map(|finding| &*finding.property), Some("refused-despite-space"));
}
