//! The file source loses no line when its file is rotated while the worker crashes.

use serde_json::json;
use tidelog_sim::{Options, Plan, SECOND, Verdict, World};

use crate::fixtures::plain;

#[test]
fn every_line_of_a_rotated_file_reaches_the_sink() {
    let mut scenario = plain(1, 15);
    (scenario.producers, scenario.consumers) = (Vec::new(), Vec::new());
    scenario.variations.file_rotations = 500;
    let connect = json!({
        "pause": SECOND / 20, "lives": 2 * SECOND, "power": 500, "full": 0, "flush_ms": 200, "restart_ms": 200,
        "orders": 0, "format": 2,
    });
    scenario.connect = serde_json::from_value(connect).expect("a valid worker");

    let mut world = World::new(scenario, Plan::default(), Options::default());
    world.run();
    for event in ["file is renamed", "file is copied and truncated"] {
        assert!(world.story().moments().iter().any(|moment| moment.text.contains(event)), "{event}");
    }
    let outcome = world.outcome();
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", outcome.findings);
}
