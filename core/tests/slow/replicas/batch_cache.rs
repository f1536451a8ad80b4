//! All partitions of a broker share one memory budget for their recent batches.

use tidelog_core::id::Offset;
use tidelog_core::time::Duration;

use super::support::*;

#[test]
fn idle_partitions_release_cached_batches_when_partitions_are_added() {
    const BUDGET: usize = 60_000;
    let mut cluster = brokers(1, |settings| settings.tail_bytes = BUDGET as u64);
    let mut groups = Vec::new();
    for topic in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
        create(&mut cluster, topic, &[1], &[]);
        write(&mut cluster, topic, 30);
        cluster.pass(Duration::from_secs(5));
        groups.push(group(&cluster, topic));
    }
    let broker = cluster.nodes[&ONE].broker.inspect();
    let batches = groups.iter().flat_map(|group| (0..30).filter_map(|at| broker.recent_batch(*group, Offset(at))));
    let cached: usize = batches.map(|batch| batch.len()).sum();
    assert!((BUDGET / 2..=BUDGET * 9 / 8).contains(&cached), "{cached} bytes are cached");
}
