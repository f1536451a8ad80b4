//! Brokers stay correct and elect leaders while their ticks run in slices.

use std::num::NonZeroU8;

use tidelog_sim::{Fault, Options, SECOND, Target, Verdict};

use crate::fixtures::{plain, plan, run};

#[test]
fn cluster_with_small_slices_survives_a_power_loss() {
    let outcome = |slice_units| {
        let mut scenario = plain(1, 7);
        scenario.variations.slice_units = slice_units;
        let plan = plan([(3, Fault::Power { target: Target::Node(2), down: SECOND })]);
        run((scenario, plan), Options::default())
    };
    let sliced = outcome(NonZeroU8::new(4));
    assert_eq!(sliced.verdict, Verdict::Pass, "{:?}", sliced.findings);
    assert_ne!(sliced.trace_hash, outcome(None).trace_hash, "the budget changes the run");
}
