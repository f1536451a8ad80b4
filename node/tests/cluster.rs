//! Three real nodes serve while any one of them is killed and returns.

use std::time::Instant;

use crate::common::cluster::{Nodes, PARTITIONS};

#[test]
fn any_broker_may_be_killed_and_come_back() {
    let mut nodes = Nodes::new();
    for node in 1..=3 {
        nodes.start(node);
    }
    nodes.create();
    nodes.produce_everywhere(5);
    for partition in 0..PARTITIONS {
        let leader = nodes.leader(partition);
        nodes.kill(leader);
        let killed = Instant::now();
        nodes.produce(partition);
        eprintln!("acknowledged {:?} after broker {leader} was killed", killed.elapsed());
        nodes.produce_everywhere(5);
        nodes.start(leader);
        nodes.produce_everywhere(1);
        nodes.await_equal();
    }
    nodes.check();
    nodes.stop();
}
