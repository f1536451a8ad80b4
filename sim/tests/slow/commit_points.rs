//! A search repeats a run with faults at its commit points.

use std::collections::BTreeSet;

use tidelog_broker::commit_point::CommitPoint;
use tidelog_protocol::rng::Rng;
use tidelog_sim::shrink::Case;
use tidelog_sim::{Options, Outcome, Plan, Shape, World, failure};

fn run(case: &Case) -> Outcome {
    let mut world = World::new(case.scenario.clone(), case.plan.clone(), Options::default());
    world.run();
    let outcome = world.outcome();
    assert_eq!(outcome.findings, [], "{}", failure::write(&case.scenario, &case.plan));
    outcome
}

#[test]
fn each_repetition_has_another_fault_at_the_point_and_passes() {
    let shape = Shape::focused(Some(3), &["basic".to_owned()]).unwrap();
    let mut cases = (1..).map(|seed| shape.draw(seed)).map(|scenario| Case { plan: Plan::draw(&scenario), scenario });
    let case = cases.find(Case::can_be_aimed).unwrap();
    let original = run(&case);
    let election = original.tally.passes.iter().rfind(|pass| pass.point == CommitPoint::Election).unwrap();
    let repetitions = case.repetitions(*election, &mut Rng::stream(1, &[]));
    assert!(repetitions.len() >= 3, "a new leader has an operation in flight");
    let mut traces = BTreeSet::from([original.trace_hash]);
    for repetition in repetitions {
        let text = failure::write(&repetition.scenario, &repetition.plan);
        assert_eq!(failure::parse(&text), Ok((repetition.scenario.clone(), repetition.plan.clone())));
        let outcome = run(&repetition);
        assert!(outcome.tally.faults.contains_key("commit_point") && traces.insert(outcome.trace_hash), "{text}");
    }
}
