//! The console of a cluster whose brokers stop.

use tidelog_testkit::{connect, eventually, free_address};

use super::fixture::Console;
use crate::common::worker::Worker;

#[test]
fn pages_explain_a_missing_broker_and_a_missing_quorum() {
    let cluster = format!("--cluster={}", [1, 2, 3].map(|id| format!("{id}@{}", free_address())).join(","));
    let start = |id| {
        let (mut node, address) = (Worker::new(""), free_address());
        node.spawn(&[&format!("--admin-listen={address}"), &format!("--node-id={id}"), &cluster]);
        eventually(|| connect(address));
        Console { node, address }
    };
    let first = start(1);
    eventually(|| first.get("/").check(200, "The cluster is not available")).shows(200, "Waiting for");
    first.get("/topics").shows(503, "It is waiting for");

    let [second, third] = [2, 3].map(start);
    eventually(|| first.get("/").check(200, "3 of 3"));
    first.post("/topics/new", "name=t&partitions=3&replicas=1").shows(303, "done=created");
    for partition in 0..3 {
        first.run(&format!("produce t --partition {partition}"), "value\n");
    }
    eventually(|| first.get("/topic?name=t").check(200, "3 messages read"));

    drop(third);
    eventually(|| first.get("/").check(200, "2 of 3")?.check(200, "Partitions that need attention"));
    eventually(|| first.get("/topic?name=t").check(200, "2 messages read")).shows(200, "Cannot read partition");
    first.get("/topic/export?name=t").shows(503, "Cannot read partition");

    drop(second);
    eventually(|| first.get("/").check(200, "2 of the 3 voters")).shows(200, "This broker");
    eventually(|| first.get("/topics").check(200, "without a leader"));
}
