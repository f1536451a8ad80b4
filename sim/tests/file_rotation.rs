//! The file source loses no line when its file is rotated while the worker crashes.

use tidelog_sim::{Options, Plan, SECOND, Scenario, Verdict, World};

#[test]
fn every_line_of_a_rotated_file_reaches_the_sink() {
    let reads_a_file = |it: &Scenario| it.connect.as_ref().is_some_and(|it| it.upstream == 0 && it.partitions == 1);
    let mut scenario = (1..).map(Scenario::draw).find(reads_a_file).expect("some seed has a file source");
    (scenario.chaos, scenario.late, scenario.ending) = (15 * SECOND, 0, Vec::new());
    scenario.topics.iter_mut().for_each(|topic| topic.late = 0);
    scenario.variations.file_rotations = 500;
    let connect = scenario.connect.as_mut().expect("the seed has a worker");
    (connect.pause, connect.lives, connect.flush_ms, connect.orders) = (SECOND / 20, 2 * SECOND, 200, 0);

    let mut world = World::new(scenario, Plan::default(), Options::default());
    world.run();
    for event in ["file is renamed", "file is copied and truncated"] {
        assert!(world.story().moments().iter().any(|moment| moment.text.contains(event)), "{event}");
    }
    let outcome = world.outcome();
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", outcome.findings);
}
