//! raft-rs redraws its election timeout from a thread's random numbers. They must not matter: the same cluster holds
//! the same elections at the same times when it runs twice on one thread, and when it runs in another process.
#![allow(clippy::disallowed_macros, reason = "one process tells the other by its output")]

use tidelog_protocol::id::{NodeId, Term};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_testkit::{Command, size};

use crate::support::test_cluster::TestCluster;

/// Set for the other process: it says what it saw, on lines that begin with this.
const OTHER: &str = "TIDELOG_TEST_OTHER_PROCESS";

/// The leaders of the controller, and from when each led, as each is ended in turn.
fn elections(count: usize) -> Vec<(Instant, NodeId, Term)> {
    let mut cluster = TestCluster::empty(3);
    (1..=3).for_each(|node| cluster.start_empty(NodeId(node)));
    cluster.settle();
    let mut held = Vec::new();
    while held.len() < count {
        cluster.pass(Duration::from_millis(20));
        let serving = cluster.nodes.iter().find_map(|(node, test_node)| {
            let groups = test_node.broker.status().groups;
            groups.iter().find(|group| group.group.0 == 0 && group.serving).map(|group| (*node, group.term))
        });
        if let Some((node, term)) = serving {
            held.push((cluster.now.mono, node, term));
            // The cluster forgets what is under way to it; its disk stays.
            cluster.restart(node);
        }
    }
    held
}

fn lines(held: &[(Instant, NodeId, Term)]) -> Vec<String> {
    held.iter().map(|(at, node, term)| format!("{OTHER} {at:?} {node:?} {term:?}")).collect()
}

#[test]
fn the_same_elections_in_two_processes() {
    let count = size(20, 200);
    if std::env::var_os(OTHER).is_some() {
        lines(&elections(count)).iter().for_each(|line| println!("{line}"));
        return;
    }
    let this = std::env::current_exe().expect("this is a program");
    let mut other = Command::new(this);
    // The harness names tests from below the crate.
    let module = module_path!().split_once("::").map_or("", |(_, module)| module);
    other.args(["--exact", &format!("{module}::the_same_elections_in_two_processes"), "--nocapture"]).env(OTHER, "1");
    let other = other.spawn();
    let here = elections(count);
    let other = other.output();
    assert!(other.status.success());
    let said = String::from_utf8(other.stdout).expect("text");
    // The harness writes its own words before the first.
    let there: Vec<_> = said.lines().filter_map(|line| line.find(OTHER).map(|at| line[at..].to_owned())).collect();
    assert_eq!(lines(&here), there);
    // They were elections of their own: terms ascend, and every broker won some.
    assert!(here.is_sorted_by(|earlier, later| earlier.2 < later.2));
    for node in 1..=3 {
        assert!(here.iter().filter(|held| held.1 == NodeId(node)).count() >= count / 20, "broker {node} wins too");
    }
}

#[test]
fn the_same_elections_twice_on_one_thread() {
    let count = size(10, 100);
    assert_eq!(elections(count), elections(count));
}
