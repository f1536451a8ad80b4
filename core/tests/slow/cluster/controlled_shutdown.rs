//! A broker that is to end hands its leadership over to others first.

use std::collections::VecDeque;

use bytes::Bytes;
use tidelog_broker::effect::{Effect, Input};
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::MessageKind;
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::time::Duration;

use crate::support::peers::{effects_of, others};
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestCluster;

/// Brokers that serve as leaders, one entry per group.
fn leaders(cluster: &TestCluster) -> Vec<NodeId> {
    cluster.leaders().into_iter().map(|(_, node, _)| node).collect()
}

#[test]
fn a_stopping_broker_leaves_no_group_without_a_leader() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("orders", 6, 3), &[]), 0);
    cluster.ready();
    assert_eq!(leaders(&cluster).len(), 7);
    let stopping = leaders(&cluster)[0];
    cluster.begin_shutdown(stopping);
    // Far below an election timeout: no follower had to notice that the leader is gone.
    cluster.pass(Duration::from_millis(60));
    assert!(cluster.nodes[&stopping].stopped, "it ends as soon as everything is handed over");
    let left = leaders(&cluster);
    assert_eq!(left.len(), 7, "every group has a leader");
    assert!(!left.contains(&stopping));
}

#[test]
fn a_broker_with_nobody_to_hand_over_to_ends_in_time() {
    let mut cluster = TestCluster::new(3);
    let leader = leaders(&cluster)[0];
    for node in 1..=3 {
        if NodeId(node) != leader {
            cluster.nodes.remove(&NodeId(node));
        }
    }
    cluster.begin_shutdown(leader);
    cluster.pass(Duration::from_millis(1_100));
    assert!(cluster.nodes[&leader].stopped);
}

#[test]
fn a_lonely_broker_ends_at_once() {
    let mut cluster = TestCluster::new(1);
    cluster.begin_shutdown(NodeId(1));
    assert!(cluster.nodes[&NodeId(1)].stopped);
}

/// The offer is lost, so there is always a follower that could take over, and none does.
#[test]
fn a_broker_whose_offer_nobody_takes_ends_a_second_after_it_was_first_asked_to() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let leader = cluster.leader_of(RaftGroupId::CONTROLLER);
    cluster.spoils = |envelope| envelope.messages.retain(|message| message.raft.kind != MessageKind::TimeoutNow);
    for (ms, halted) in [(500, None), (499, None), (1, Some(Halt::Stopped))] {
        cluster.begin_shutdown(leader);
        cluster.pass(Duration::from_millis(ms));
        cluster.inputs.push_back((leader, Input::Wake));
        cluster.settle();
        assert_eq!(cluster.nodes[&leader].halted, halted);
    }
}

#[test]
fn a_leader_makes_its_offer_in_the_step_in_which_it_is_asked_to_end() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let leader = cluster.leader_of(RaftGroupId::CONTROLLER);
    let offers = |effect: &Effect| match effect {
        Effect::Send { envelope, .. } => envelope.messages.iter().any(|it| it.raft.kind == MessageKind::TimeoutNow),
        _ => false,
    };
    assert!(effects_of(&mut cluster, leader, Input::Stop).effects.iter().any(offers));
}

#[test]
fn the_end_is_the_last_thing_that_a_broker_asks_for_whether_it_had_started_or_not() {
    let mut running = TestCluster::strict(3, |_| {});
    let [follower, _] = others(running.leader_of(RaftGroupId::CONTROLLER));
    let mut forming = TestCluster::empty(3);
    forming.start_empty(follower);
    forming.settle();
    for cluster in [&mut running, &mut forming] {
        // All its timers are due.
        cluster.now.mono = cluster.now.mono + Duration::from_millis(100);
        let mut inputs = VecDeque::from([Input::Stop]);
        let mut effects = Vec::new();
        while !effects.iter().any(|effect| matches!(effect, Effect::Halt(_))) {
            effects = effects_of(cluster, follower, inputs.pop_front().expect("it waits only for its disk")).effects;
            for effect in &effects {
                if let Effect::Disk { op, command } = effect {
                    let result = cluster.disk(follower).run(command);
                    inputs.push_back(Input::DiskDone { op: *op, result });
                }
            }
        }
        assert!(matches!(effects.last(), Some(Effect::Halt(Halt::Stopped))), "{effects:?}");
        cluster.now.wall.0 += 3 * 3_600_000;
        for input in [Input::Wake, Input::Stop] {
            let out = effects_of(cluster, follower, input);
            assert!(out.effects.is_empty() && out.events.is_empty(), "{out:?}");
        }
    }
}

/// Whoever restarts it must not take it for an orderly end.
#[test]
fn a_broker_that_cannot_go_on_while_it_hands_over_ends_for_that_reason() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let stopping = cluster.leader_of(RaftGroupId::CONTROLLER);
    let groups = ["t", "u"].map(|name| (name, cluster.create_partition(name, 3)));
    cluster.ready();
    let mut leaders = groups.into_iter().map(|(name, group)| (name, cluster.leader_of(group)));
    let (name, leader) = leaders.find(|(_, leader)| *leader != stopping).expect("they are spread");
    cluster.hides_digests = true;
    cluster.spoils = |envelope| {
        envelope.messages.retain(|message| message.raft.kind != MessageKind::TimeoutNow);
        let entries = envelope.messages.iter_mut().flat_map(|message| &mut message.raft.entries);
        // A kind of entry that only a newer version knows.
        entries.filter(|entry| !entry.data.is_empty()).for_each(|entry| entry.context = Bytes::from_static(&[8, 9]));
    };
    cluster.inputs.push_back((stopping, Input::Stop));
    let conn = cluster.open(leader, 1);
    cluster.send(leader, conn, 11, &produce(name, batch(None, &["x"], 1)));
    cluster.pass(Duration::from_millis(100));
    let halted = &cluster.nodes[&stopping].halted;
    assert!(matches!(halted, Some(Halt::Newer(_))), "{halted:?}");
}
