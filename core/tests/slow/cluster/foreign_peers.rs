//! A broker heeds only envelopes that are meant for it and come from a member of its cluster. Of the others it tells its operator, once
//! for each sender and with the reason.

use bytes::Bytes;
use tidelog_broker::controller::command::{AllocateProducerIds, Command, Origin};
use tidelog_broker::effect::{Effect, Input};
use tidelog_broker::formation::Message;
use tidelog_broker::peer_protocol::{Envelope, GroupMessage, MessageKind, RaftMessage};
use tidelog_protocol::id::{ClusterId, DirectoryId, NodeId, RaftGroupId, Term, TopicId};
use tidelog_protocol::kafka::messages::AddRaftVoterRequest;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::UNCONFIRMED_BROKERS_MAX;
use tidelog_protocol::time::Duration;

use crate::support::peers::{effects_of, others};
use crate::support::requests::body_of;
use crate::support::test_cluster::{ONE, TWO, TestCluster};

fn strays(cluster: &TestCluster, node: NodeId) -> u64 {
    cluster.nodes[&node].broker.status().strays
}

fn join(cluster: ClusterId, directory: DirectoryId, renews: u64) -> Option<Message> {
    Some(Message::Join { directory, cluster, host: "host".into(), port: 9092, renews })
}

#[test]
fn a_stray_envelope_is_counted_and_not_heeded_and_its_reason_is_told_once() {
    type Spoil = fn(&mut Envelope);
    let cases: [(u32, Spoil, &str); 6] = [
        (2, |envelope| envelope.from = NodeId(3), "an envelope is addressed from broker 3 to broker 1"),
        (2, |envelope| envelope.to = NodeId(3), "an envelope is addressed from broker 2 to broker 3"),
        (1, |envelope| envelope.from = ONE, "an envelope is addressed from broker 1 to broker 1"),
        (2, |envelope| envelope.newest = FeatureLevel::FIRST, "it supports feature level 0"),
        (2, |envelope| envelope.cluster = ClusterId([7; 16]), "another cluster's data directory"),
        (4, |envelope| envelope.from = NodeId(4), "it is not a member of this cluster"),
    ];
    let mut cluster = TestCluster::strict(3, |_| {});
    let controller = |cluster: &TestCluster, node| cluster.nodes[&node].broker.status().groups.remove(0);
    let raft = RaftMessage { kind: MessageKind::Heartbeat, term: Term(50), ..RaftMessage::default() };
    let (from, to) = (controller(&cluster, TWO).replica, controller(&cluster, ONE).replica);
    let messages = vec![GroupMessage { group: RaftGroupId::CONTROLLER, from, to, raft }];
    let whole = Envelope { messages, ..cluster.empty_envelope(TWO, ONE) };
    for (from, spoil, why) in cases {
        cluster.restart(ONE);
        cluster.ready();
        cluster.notes.clear();
        let mut envelope = whole.clone();
        spoil(&mut envelope);
        for count in 1..=2 {
            cluster.deliver(ONE, NodeId(from), envelope.clone());
            assert_eq!((strays(&cluster, ONE), cluster.note_count(ONE, why)), (count, 1), "{why}: {:?}", cluster.notes);
        }
        assert_eq!(cluster.note_count(ONE, &format!("broker 1 is dropping messages from broker {from}:")), 1);
        assert!(controller(&cluster, ONE).term < Term(50), "{why}");
    }
    cluster.deliver(ONE, TWO, whole);
    assert_eq!(controller(&cluster, ONE).term, Term(50), "nothing else was wrong with them");
}

#[test]
fn strangers_without_end_fill_neither_the_log_nor_the_memory() {
    let mut cluster = TestCluster::strict(1, |_| {});
    for from in (2..102).map(NodeId) {
        let envelope = cluster.empty_envelope(from, ONE);
        cluster.deliver(ONE, from, envelope);
    }
    assert_eq!(
        (strays(&cluster, ONE), cluster.note_count(ONE, "is dropping messages")),
        (100, UNCONFIRMED_BROKERS_MAX)
    );
}

#[test]
fn delayed_admission_request_of_a_former_disk_expires_while_its_broker_runs() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let directory = DirectoryId([9; 16]);
    let formation = join(cluster.cluster_id(ONE), directory, 0);
    let envelope = Envelope { cluster: ClusterId::ZERO, formation, ..cluster.empty_envelope(TWO, ONE) };
    cluster.deliver(ONE, TWO, envelope);
    cluster.pass(Duration::from_secs(1));

    let request = AddRaftVoterRequest {
        timeout_ms: 1_000,
        voter_id: 2,
        voter_directory_id: TopicId(directory.0),
        ..Default::default()
    };
    let response = body_of!(AddRaftVoter, cluster.request(ONE, 0, request));
    assert!(response.error_message.as_ref().is_some_and(|it| it.contains("no admission request")), "{response:?}");
}

#[test]
fn a_wish_to_join_that_is_meant_for_another_broker_makes_no_applicant() {
    let mut cluster = TestCluster::strict(1, |_| {});
    let directory = DirectoryId([9; 16]);
    for (to, applicants) in [(NodeId(3), vec![]), (ONE, vec![(TWO, directory)])] {
        let formation = join(cluster.cluster_id(ONE), directory, 0);
        let envelope = Envelope { cluster: ClusterId::ZERO, to, formation, ..cluster.empty_envelope(TWO, ONE) };
        cluster.deliver(ONE, TWO, envelope);
        assert_eq!((cluster.nodes[&ONE].broker.status().applicants, strays(&cluster, ONE)), (applicants, 1));
    }
}

/// The others may have the charter first.
#[test]
fn before_it_knows_its_cluster_a_broker_complains_only_of_what_is_not_meant_for_it() {
    let mut cluster = TestCluster::empty(3);
    cluster.start_empty(ONE);
    cluster.settle();
    for (to, count) in [(ONE, 0), (NodeId(3), 1)] {
        let envelope = Envelope { cluster: ClusterId([7; 16]), to, ..cluster.empty_envelope(TWO, ONE) };
        cluster.deliver(ONE, TWO, envelope);
        assert_eq!(strays(&cluster, ONE), count);
    }
}

fn command(node: NodeId, sequence: u64) -> Bytes {
    Command::AllocateProducerIds(AllocateProducerIds { origin: Origin { node, boot: 1, sequence } }).encode()
}

/// An entry that cannot be read would end every broker that applies it.
#[test]
fn only_the_controllers_leader_takes_commands_and_only_such_as_it_can_read() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let leader = cluster.leader_of(RaftGroupId::CONTROLLER);
    let [from, follower] = others(leader);
    let last = |cluster: &TestCluster| cluster.nodes[&leader].broker.status().groups[0].last.0;
    let cases = [
        (follower, vec![command(from, 1)], 0),
        (leader, vec![Bytes::from_static(&[8, 99]), Bytes::from_static(&[0xff])], 0),
        (leader, vec![command(from, 1)], 1),
    ];
    for (to, commands, entries) in cases {
        let (before, envelope) = (last(&cluster), Envelope { commands, ..cluster.empty_envelope(from, to) });
        cluster.deliver(to, from, envelope);
        assert_eq!(last(&cluster), before + entries);
    }
}

/// The id that was minted for one wish may have been used and forgotten by the life that asked for it.
#[test]
fn a_member_that_asks_again_is_told_its_replica_unless_a_later_life_has_asked_since() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let leader = cluster.leader_of(RaftGroupId::CONTROLLER);
    let [node, _] = others(leader);
    cluster.stop(node);
    let asks = |cluster: &TestCluster, renews| {
        let formation = join(cluster.cluster_id(leader), DirectoryId([node.0 as u8; 16]), renews);
        Envelope { cluster: ClusterId::ZERO, formation, ..cluster.empty_envelope(node, leader) }
    };
    let envelope = asks(&cluster, 5);
    cluster.deliver(leader, node, envelope);
    for (renews, welcome) in [(5, true), (0, true), (1, false), (4, false)] {
        let envelope = asks(&cluster, renews);
        let out = effects_of(&mut cluster, leader, Input::Peer { from: node, envelope });
        let admits = |effect: &Effect| {
            matches!(effect, Effect::Send { envelope: Envelope { formation: Some(Message::Admitted { .. }), .. }, .. })
        };
        assert_eq!(out.effects.iter().any(admits), welcome, "the wish of life {renews}");
    }
}
