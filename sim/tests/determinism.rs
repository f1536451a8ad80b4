//! A seed always produces the same trace, regardless of earlier runs in the process and of tracing.

#![allow(clippy::disallowed_types, reason = "a test counts trace lines through an `Rc`")]

use std::cell::Cell;
use std::rc::Rc;

use tidelog_sim::{Options, Outcome, Plan, SECOND, Scenario, World, failure};

/// A shortened run of the seed, cheap enough for a debug build.
fn short(seed: u64) -> (Scenario, Plan) {
    let mut scenario = Scenario::draw(seed);
    scenario.chaos = 8 * SECOND;
    let plan = Plan::draw(&scenario);
    (scenario, plan)
}

fn run((scenario, plan): (Scenario, Plan), options: Options) -> Outcome {
    let mut world = World::new(scenario, plan, options);
    world.run();
    world.outcome()
}

#[test]
fn same_seed_produces_the_same_outcome() {
    // Faults can keep a cluster unavailable for most of a shortened run, and such a run would prove little.
    let runs = (1..=8).map(|seed| (seed, run(short(seed), Options::default())));
    let busy: Vec<_> = runs.filter(|(_, outcome)| outcome.tally.acked > 100).take(3).collect();
    assert_eq!(busy.len(), 3, "too few seeds acknowledge enough records");
    for (seed, first) in busy {
        assert_eq!(first, run(short(seed), Options::default()), "seed {seed}");
    }
}

#[test]
fn tracing_does_not_change_the_outcome() {
    let lines = Rc::new(Cell::new(0_u64));
    let counter = Rc::clone(&lines);
    let watched = Options { trace: Some(Box::new(move |_| counter.set(counter.get() + 1))), ..Options::default() };
    let outcome = run(short(4), watched);
    assert_eq!(outcome, run(short(4), Options::default()));
    assert!(lines.get() >= outcome.steps, "each step has a line");
}

#[test]
fn step_limit_is_exact_and_deterministic() {
    let stopped = || Options { until: Some(4_000), ..Options::default() };
    let outcome = run(short(5), stopped());
    assert_eq!(outcome.steps, 4_000);
    assert_eq!(outcome, run(short(5), stopped()));
}

#[test]
fn different_seeds_produce_different_traces() {
    assert_ne!(run(short(5), Options::default()).trace_hash, run(short(6), Options::default()).trace_hash);
}

#[test]
fn saved_run_reproduces_its_seed() {
    let (scenario, plan) = short(7);
    let text = failure::write(&scenario, &plan);
    let parsed = failure::parse(&text).expect("a written run parses");
    assert_eq!(run(parsed, Options::default()), run(short(7), Options::default()));
}
