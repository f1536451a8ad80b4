//! Injects a power loss at every point of a compaction: during each of its disk operations, and between any two.

use std::sync::{LazyLock, mpsc};

use serde_json::json;
use tidelog_sim::{Fault, Line, Options, Plan, SECOND, Scenario, Target, TimedFault, Verdict, World};

use crate::fixtures::plain;

/// Three brokers with a compacted topic and a minimal workload.
fn scenario() -> Scenario {
    let mut scenario = plain(1, 3);
    let table = json!({
        "pause": SECOND / 50, "keys": 8, "deletions": 100, "tombstones_stay_ms": 5_000, "dirty": 0, "segment_ms": 500,
        "reads": SECOND, "takes": 100, "thinks": 1_000, "piece": 1_000_000, "known": 1_000,
    });
    scenario.table = serde_json::from_value(table).expect("a valid table");
    (scenario.producers, scenario.consumers) = (Vec::new(), Vec::new());
    scenario
}

/// Asserts that the run has no finding. It is small enough that a vacuous verdict is acceptable.
fn run(faults: Vec<TimedFault>, trace: Option<tidelog_sim::Sink>) {
    let label = format!("{faults:?}");
    let mut world = World::new(scenario(), Plan { faults }, Options { trace, ..Options::default() });
    world.run();
    let outcome = world.outcome();
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{label}: {:?}", outcome.findings);
}

/// Finds the first broker that compacts a log. Returns it with the times of its disk operations from then until it
/// removes the old segment.
fn moments() -> (u32, Vec<u64>) {
    let (sink, lines) = mpsc::channel();
    run(Vec::new(), Some(Box::new(move |line| sink.send(line).expect("the receiver is alive"))));
    let lines: Vec<Line> = lines.iter().collect();
    let start = lines.iter().position(|line| line.text.contains("output: Compacted(Ok(")).expect("a log is compacted");
    let node = lines[start].node;
    let mut reads =
        lines[..start].iter().rev().filter(|line| line.node == node && line.text.contains("Read { file: segment-"));
    let old = reads.next().expect("the segment was read").text.clone();
    let old = old.split("file: ").nth(1).and_then(|rest| rest.split(',').next()).expect("a read names its file");
    let broker_lines = lines[start..].iter().filter(|line| line.node == node);
    let removal = format!("Remove {{ file: {old} }}");
    // Skip journal commands, which are shared by all Raft groups.
    let (mut at, mut ops) = (Vec::new(), Vec::new());
    for line in broker_lines {
        let op = line.text.strip_prefix("  disk ").and_then(|command| command.split(':').next());
        let kinds = ["segment-", "index-", "state-"];
        ops.extend(op.filter(|_| kinds.iter().any(|kind| line.text.contains(kind))).map(str::to_owned));
        // This matches both the submission and the completion of an operation.
        if ops.iter().any(|op| line.text.contains(&**op)) {
            at.push(line.at + 1);
        }
        if line.text.contains(&removal) {
            at.dedup();
            return (node.expect("the line belongs to a broker"), at);
        }
    }
    panic!("{old} was never removed");
}

sharded_test!(compaction_survives_a_power_loss_at_every_step, lose_power);

fn lose_power(shard: usize, shards: usize) {
    // The traced run is slow, so the shards share its result.
    static MOMENTS: LazyLock<(u32, Vec<u64>)> = LazyLock::new(moments);
    let (node, moments) = &*MOMENTS;
    assert!((10..100).contains(&moments.len()), "{moments:?}");
    for &at in moments.iter().skip(shard).step_by(shards) {
        let fault = Fault::Power { target: Target::Node(*node), down: SECOND / 5 };
        run(vec![TimedFault { at, fault }], None);
    }
}
