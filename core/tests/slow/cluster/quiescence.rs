//! Groups in which nothing happens: their leaders send one heartbeat for all of them, and are missed all the same.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::effect::Effect;
use tidelog_protocol::id::{NodeId, RaftGroupId, Term};
use tidelog_protocol::time::Duration;

use crate::support::test_cluster;
use crate::support::test_cluster::TestCluster;

/// Three brokers with twelve idle partitions of three replicas.
fn idle() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("idle", 12, 3), &[]), 0);
    cluster.pass(Duration::from_secs(5));
    cluster
}

/// The leader of each group, as the brokers that run say it of themselves.
fn leaders(cluster: &TestCluster) -> BTreeMap<RaftGroupId, NodeId> {
    cluster.leaders().into_iter().map(|(group, node, _)| (group, node)).collect()
}

#[test]
fn idle_groups_share_a_heartbeat() {
    let mut cluster = idle();
    cluster.watch = Some(|_, _, seen| match seen {
        test_cluster::Seen::Effect(Effect::Send { envelope, .. }) if !envelope.messages.is_empty() => {
            Some(format!("{:?}", envelope.messages))
        }
        _ => None,
    });
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.log, Vec::<String>::new(), "no group says anything of its own");
}

/// No closed connection tells of it: the common heartbeat is missing.
#[test]
fn the_leader_of_an_idle_group_is_missed() {
    let mut cluster = idle();
    let before = leaders(&cluster);
    assert_eq!(before.len(), 13);
    let gone = before[&RaftGroupId::CONTROLLER];
    cluster.stop(gone);
    let settings = &cluster.settings;
    let longest = Duration(settings.tick.0 * u64::from(settings.election_ticks_max));
    cluster.pass(Duration(2 * longest.0));
    let after = leaders(&cluster);
    assert_eq!(after.len(), before.len(), "each has a leader within two election timeouts");
    assert!(after.values().all(|node| *node != gone));
}

/// A broker that speaks may have forgotten what it led: only what it lists is led.
#[test]
fn a_leader_that_speaks_but_lists_nothing_is_missed() {
    let mut cluster = idle();
    let terms = |cluster: &TestCluster| -> BTreeMap<RaftGroupId, Term> {
        let groups = cluster.nodes.values().flat_map(|node| node.broker.status().groups);
        groups.filter(|group| group.serving).map(|group| (group.group, group.term)).collect()
    };
    let before = terms(&cluster);
    cluster.spoils = |envelope| envelope.quiescent = None;
    let longest = Duration(cluster.settings.tick.0 * u64::from(cluster.settings.election_ticks_max));
    cluster.pass(Duration(4 * longest.0));
    cluster.spoils = |_| {};
    cluster.pass(Duration(4 * longest.0));
    let after = terms(&cluster);
    let later = |(group, term): (&RaftGroupId, &Term)| after.get(group).is_some_and(|now| now > term);
    assert!(before.len() == 13 && before.iter().all(later), "{before:?} {after:?}");
}

#[test]
fn brokers_without_a_common_quiescent_group_exchange_only_their_status() {
    let mut cluster = TestCluster::new(3);
    cluster.pass(Duration::from_secs(5));
    let leader = leaders(&cluster)[&RaftGroupId::CONTROLLER];
    cluster.watch = Some(|_, node, seen| match seen {
        test_cluster::Seen::Effect(Effect::Send { to, envelope }) if envelope.status.is_none() => {
            Some(format!("{node} {to}"))
        }
        _ => None,
    });
    cluster.pass(Duration::from_secs(2));
    let said: BTreeSet<String> = std::mem::take(&mut cluster.log).into_iter().collect();
    let others = (1..=3).map(NodeId).filter(|node| *node != leader);
    let expected = others.flat_map(|node| [format!("{leader} {node}"), format!("{node} {leader}")]).collect();
    assert_eq!(said, expected, "only the leader of the one group, {leader}, is told anything, and tells anything");
}
