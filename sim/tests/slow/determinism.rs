//! A seed always produces the same trace, regardless of earlier runs in the process and of tracing.

#![allow(clippy::disallowed_types, reason = "a test counts trace lines through an `Rc`")]

use std::cell::Cell;
use std::rc::Rc;

use tidelog_sim::{Options, Plan, Scenario, Shape, failure};

use crate::fixtures::{plain, run};

/// A short run with power losses and network partitions.
fn short(seed: u64) -> (Scenario, Plan) {
    let mut scenario = plain(seed, 8);
    (scenario.rates.power, scenario.rates.partition) = (20, 20);
    let plan = Plan::draw(&scenario);
    (scenario, plan)
}

#[test]
fn same_seed_produces_the_same_outcome() {
    let pairs = [["groups", "bulk-files"], ["transactions", "security"], ["compaction", "connect"]];
    for names in pairs {
        let draw = || {
            let scenario = Shape::focused(Some(3), &names.map(str::to_owned)).unwrap().draw(1);
            let plan = Plan::draw(&scenario);
            (scenario, plan)
        };
        let first = run(draw(), Options::default());
        assert!(first.steps > 1_000, "{names:?}: {first:?}");
        assert_eq!(first, run(draw(), Options::default()), "{names:?}");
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
    let stopped = || Options { until: Some(1_000), ..Options::default() };
    let outcome = run(short(5), stopped());
    assert_eq!(outcome.steps, 1_000);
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
