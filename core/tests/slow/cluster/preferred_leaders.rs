//! Leadership goes back to the first replica of each partition once that has been there for a while, one group at a time.

use std::collections::BTreeSet;

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::MessageKind;
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::messages::{MetadataRequest, MetadataRequestTopic};
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of};
use crate::support::test_cluster::TestCluster;

/// Leader and first replica of each partition, as clients are told.
fn partitions(cluster: &mut TestCluster, node: NodeId) -> Vec<(i32, i32)> {
    let conn = cluster.open(node, 999);
    let topic = MetadataRequestTopic { name: Some("t".into()), ..MetadataRequestTopic::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
    let response = body_of!(Metadata, cluster.ask(node, conn, 9, request));
    cluster.inputs.push_back((node, Input::Closed { conn: ConnId(999) }));
    let partitions = response.topics[0].partitions.iter();
    partitions.map(|partition| (partition.leader_id, partition.replica_nodes[0])).collect()
}

fn strayed(cluster: &mut TestCluster, node: NodeId) -> usize {
    partitions(cluster, node).into_iter().filter(|(leader, first)| leader != first).count()
}

/// A broker ends as its operator wants, and begins again.
fn restart(cluster: &mut TestCluster, node: NodeId) {
    cluster.begin_shutdown(node);
    cluster.pass(Duration::from_millis(200));
    assert!(cluster.nodes[&node].stopped, "it hands over and ends");
    cluster.restart(node);
    cluster.ready();
}

fn three() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("t", 6, 3), &[]), 0);
    cluster.ready();
    cluster
}

#[test]
fn after_a_rolling_restart_every_broker_leads_its_share_again() {
    let mut cluster = three();
    for node in 1..=3 {
        restart(&mut cluster, NodeId(node));
    }
    assert!(strayed(&mut cluster, NodeId(1)) >= 2, "the last one leads nothing");
    let mut before = cluster.total_mark_count(coverage::PREFERRED_ASKED);
    for _ in 0..400 {
        cluster.pass(Duration::from_millis(20));
        let now = cluster.total_mark_count(coverage::PREFERRED_ASKED);
        assert!(now <= before + cluster.nodes.len() as u32, "each broker asks for one group at a time");
        before = now;
    }
    assert_eq!(strayed(&mut cluster, NodeId(1)), 0);
    let leaders: BTreeSet<i32> = partitions(&mut cluster, NodeId(2)).into_iter().map(|(leader, _)| leader).collect();
    assert_eq!(leaders, BTreeSet::from([1, 2, 3]));
    // Nothing moves any more, and what is written is there.
    let asked_before = cluster.total_mark_count(coverage::PREFERRED_ASKED);
    let leader = NodeId(partitions(&mut cluster, NodeId(1))[0].0 as u32);
    let conn = cluster.open(leader, 5);
    assert_eq!(cluster.produce(leader, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.total_mark_count(coverage::PREFERRED_ASKED), asked_before);
}

#[test]
fn who_has_just_come_back_leads_nothing_yet() {
    let mut cluster = three();
    cluster.pass(Duration::from_secs(8));
    assert_eq!(strayed(&mut cluster, NodeId(1)), 0);
    let before = cluster.total_mark_count(coverage::PREFERRED_ASKED);
    restart(&mut cluster, NodeId(2));
    assert_eq!(strayed(&mut cluster, NodeId(1)), 2, "others took over");
    // Ten longest election times are 3.2 seconds here.
    cluster.pass(Duration::from_secs(2));
    assert_eq!((strayed(&mut cluster, NodeId(1)), cluster.total_mark_count(coverage::PREFERRED_ASKED)), (2, before));
    // It is away again, and is not asked while it is.
    let node = cluster.nodes.remove(&NodeId(2)).expect("it lives");
    cluster.pass(Duration::from_secs(8));
    assert_eq!(cluster.total_mark_count(coverage::PREFERRED_ASKED), before);
    cluster.start(NodeId(2), node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.total_mark_count(coverage::PREFERRED_ASKED), before);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(
        (strayed(&mut cluster, NodeId(1)), cluster.total_mark_count(coverage::PREFERRED_ASKED)),
        (0, before + 2)
    );
}

/// The first replica of the one partition has just come back, and no offer to lead will reach it. Gives who leads in its stead.
fn deaf_to_offers() -> (TestCluster, NodeId) {
    // Ten longest election times are a second.
    let mut cluster = TestCluster::strict(3, |cluster| {
        let settings = &mut cluster.settings;
        (settings.heartbeat_ticks, settings.election_ticks_min, settings.election_ticks_max) = (1, 3, 5);
    });
    let group = cluster.create_partition("t", 3);
    cluster.ready();
    let first = cluster.leader_of(group);
    restart(&mut cluster, first);
    cluster.spoils = |envelope| envelope.messages.retain(|message| message.raft.kind != MessageKind::TimeoutNow);
    let leader = cluster.leader_of(group);
    assert_ne!(leader, first);
    (cluster, leader)
}

/// Lets time pass until a first replica is asked to lead, and gives how many milliseconds that took.
fn until_asked(cluster: &mut TestCluster) -> u64 {
    let (before, since) = (cluster.total_mark_count(coverage::PREFERRED_ASKED), cluster.now.mono);
    while cluster.total_mark_count(coverage::PREFERRED_ASKED) == before
        && cluster.now.mono.since(since) < Duration::from_secs(4)
    {
        cluster.pass(cluster.settings.tick);
    }
    cluster.now.mono.since(since).as_millis()
}

/// A partition takes no records while it is offered.
#[test]
fn who_did_not_take_over_waits_as_long_again() {
    let (mut cluster, _) = deaf_to_offers();
    until_asked(&mut cluster);
    let waited = until_asked(&mut cluster);
    assert!((1_000..1_300).contains(&waited), "{waited} ms");
}

#[test]
fn who_was_silent_meanwhile_waits_from_when_it_is_heard_again() {
    let (mut cluster, leader) = deaf_to_offers();
    let first = NodeId(partitions(&mut cluster, leader)[0].1 as u32);
    cluster.pass(Duration::from_millis(600));
    cluster.cut_off.insert(first);
    cluster.pass(Duration::from_millis(400));
    cluster.cut_off.clear();
    let waited = until_asked(&mut cluster);
    assert!((1_000..1_300).contains(&waited), "{waited} ms");
}

#[test]
fn a_broker_offers_one_partition_at_a_time_and_each_in_the_end() {
    let mut cluster = TestCluster::strict(2, |_| {});
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("t", 4, 2), &[]), 0);
    cluster.ready();
    restart(&mut cluster, NodeId(2));
    cluster.spoils = |envelope| envelope.messages.retain(|message| message.raft.kind != MessageKind::TimeoutNow);
    until_asked(&mut cluster);
    let waited = until_asked(&mut cluster);
    assert!((100..500).contains(&waited), "the first offer stood for {waited} ms");
    cluster.spoils = |_| {};
    cluster.pass(Duration::from_secs(4));
    assert_eq!(strayed(&mut cluster, NodeId(1)), 0);
}
