//! The clients of a run with tiered storage. The oracle in `oracle/tiering` checks what they read.

mod operator;
mod reader;

use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::scenario::Scenario;
use crate::workload::program::{Program, client_config};

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.tiering else { return Vec::new() };
    let client = |name: &str, nth: u64| {
        let mut rng = Rng::stream(scenario.seed, &[streams::TIERING, 2, nth]);
        (client_config(scenario, name, &mut rng), rng)
    };
    vec![
        operator::workload(scenario, spec, client("tiering-operator", 0)),
        reader::workload(client("history-reader", 1)),
        reader::workload(client("history-reader", 2)),
    ]
}
