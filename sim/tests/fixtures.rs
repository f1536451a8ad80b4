//! Scenarios that are written out, so that tests do not depend on what a seed draws.

use serde_json::json;
use tidelog_sim::{Fault, NetworkFaults, Options, Outcome, Plan, Rates, SECOND, Scenario, TimedFault, World};

const KIB: u64 = 1024;

/// Returns three brokers with one topic, a producer of about 30 records per second and a consumer, and without faults.
pub(crate) fn plain(seed: u64, seconds: u64) -> Scenario {
    let scenario = json!({
        "seed": seed, "brokers": 3, "voters": 3, "spread": 50_000, "late": 0,
        "chaos": seconds * SECOND, "settle": 30 * SECOND,
        "weather": NetworkFaults::default(),
        "rates": Rates::default(),
        "topics": [{"name": "topic-0", "partitions": 2, "replication": 3, "deletions": 0, "min_insync": 1}],
        "producers": [{"idempotent": true, "acks": -1, "pause": 40_000, "linger": 0, "padding": 200, "keyed": false}],
        "consumers": [{"pause": 200_000, "seeks": 0, "asks": 60}],
        "sizes": {
            "tick": 20_000, "journal_file": 64 * KIB, "journal_files": 3, "segment_write": 2 * KIB, "tail": 8 * KIB,
            "window": 32 * KIB, "piece": 4 * KIB, "checkpoint": 16 * KIB, "segment": 16 * KIB,
        },
    });
    serde_json::from_value(scenario).expect("a valid scenario")
}

/// Returns a plan from faults and their times in seconds.
pub(crate) fn plan(faults: impl IntoIterator<Item = (u64, Fault)>) -> Plan {
    Plan { faults: faults.into_iter().map(|(second, fault)| TimedFault { at: second * SECOND, fault }).collect() }
}

pub(crate) fn run((scenario, plan): (Scenario, Plan), options: Options) -> Outcome {
    let mut world = World::new(scenario, plan, options);
    world.run();
    world.outcome()
}
