//! A broker whose disk was wiped is admitted again at the request of an operator, and only if it asked.

use tidelog_broker::formation::Membership;
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{ConnId, DirectoryId, NodeId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::messages::{
    AddRaftVoterRequest, DescribeQuorumPartition, DescribeQuorumPartitionState, DescribeQuorumReplica,
    DescribeQuorumRequest, DescribeQuorumTopic, InitProducerIdRequest,
};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use crate::support::peers::others;
use crate::support::requests::body_of;
use crate::support::test_cluster::TestCluster;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const MADE_UP: DirectoryId = DirectoryId([77; 16]);

/// A broker, and the disk it has.
type Seat = (i32, DirectoryId);

/// The voters of the controller's group, and the brokers that ask for a vote, as one broker describes them.
fn quorum(cluster: &mut TestCluster, at: NodeId, conn: ConnId) -> (Vec<Seat>, Vec<Seat>) {
    let partition = partition(cluster, at, conn);
    let named = |states: &[DescribeQuorumReplica]| {
        states.iter().map(|state| (state.replica_id, DirectoryId(state.replica_directory_id.0))).collect()
    };
    (named(&partition.current_voters), named(&partition.observers))
}

fn partition(cluster: &mut TestCluster, at: NodeId, conn: ConnId) -> DescribeQuorumPartitionState {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let request = DescribeQuorumRequest { topics };
    let response = body_of!(DescribeQuorum, cluster.ask(at, conn, 2, request));
    response.topics[0].partitions[0].clone()
}

/// Three brokers, of which the third, which does not lead, came back with an empty disk.
fn with_one_wiped() -> (TestCluster, NodeId, DirectoryId) {
    let mut cluster = TestCluster::new(3);
    let controller = cluster.leader_of(RaftGroupId::CONTROLLER);
    let wiped = NODES.into_iter().rfind(|node| *node != controller).expect("there are three");
    cluster.nodes.remove(&wiped);
    let directory = DirectoryId([100 + wiped.0 as u8; 16]);
    cluster.directories.insert(wiped, directory);
    cluster.start_empty(wiped);
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    (cluster, wiped, directory)
}

#[test]
fn nobody_is_admitted_who_has_not_asked() {
    let (mut cluster, wiped, _) = with_one_wiped();
    let controller = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(controller, 1);
    let before = quorum(&mut cluster, controller, conn);
    // A directory that no broker has: for the broker that waits, and for those that are members.
    for node in NODES {
        assert_eq!(cluster.admit(controller, conn, node, MADE_UP), ErrorCode::InvalidRequest);
    }
    // Other brokers do not know which brokers asked the controller; they send the client there.
    let other = NODES.into_iter().find(|node| *node != controller && *node != wiped).expect("there are three");
    let elsewhere = cluster.open(other, 2);
    assert_eq!(cluster.admit(other, elsewhere, controller, MADE_UP), ErrorCode::NotController);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(quorum(&mut cluster, controller, conn), before);
    assert_eq!(cluster.nodes[&wiped].broker.status().membership, Membership::Observer);
}

#[test]
fn a_wiped_broker_that_was_admitted_counts() {
    let (mut cluster, wiped, directory) = with_one_wiped();
    let first = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(first, 1);
    assert!(!cluster.nodes[&wiped].broker.status().ready);
    let (voters, observers) = quorum(&mut cluster, first, conn);
    let asks = (wiped.0.cast_signed(), directory);
    assert!(!voters.contains(&asks) && observers.contains(&asks), "{voters:?} {observers:?}");

    assert_eq!(cluster.admit(first, conn, wiped, directory), ErrorCode::None);
    cluster.pass(Duration::from_secs(5));
    assert!(cluster.nodes[&wiped].broker.status().ready);
    let (voters, observers) = quorum(&mut cluster, first, conn);
    assert!(voters.contains(&asks) && voters.len() == 3 && observers.is_empty(), "{voters:?} {observers:?}");
    // Twice is once.
    assert_eq!(cluster.admit(first, conn, wiped, directory), ErrorCode::None);

    // One of the others dies: the two that are left decide, so the newcomer's vote is one.
    cluster.nodes.remove(&first);
    cluster.pass(Duration::from_secs(5));
    let second = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(second, 1);
    assert_eq!(cluster.admit(second, conn, wiped, directory), ErrorCode::None);
}

#[test]
fn who_was_admitted_and_only_listens_does_not_seem_to_ask() {
    let mut cluster = TestCluster::empty(4);
    let newcomer = NodeId(4);
    for node in NODES.into_iter().chain([newcomer]) {
        cluster.lists.insert(node, NODES.to_vec());
    }
    NODES.into_iter().for_each(|node| cluster.start_empty(node));
    cluster.settle();
    cluster.ready();
    cluster.start_empty(newcomer);
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    let first = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(first, 1);
    assert_eq!(cluster.admit(first, conn, newcomer, DirectoryId([4; 16])), ErrorCode::None);
    cluster.ready();
    for node in NODES {
        let conn = cluster.open(node, 2);
        let partition = partition(&mut cluster, node, conn);
        let seat = partition.observers.iter().find(|seat| seat.replica_id == 4).expect("it listens");
        assert!(seat.log_end_offset >= 0, "asked at broker {node}: {seat:?}");
    }
}

/// It hears the whole history, one message at a time, and in it what its predecessor of the same boot number was given.
#[test]
fn what_a_predecessor_was_given_is_not_given_again() {
    let mut cluster = TestCluster::empty(3);
    cluster.settings.append_bytes = 1;
    cluster.settings.window_bytes = 64 << 20;
    cluster.settings.checkpoint_bytes = 128 << 20;
    cluster.start_all();
    let mut given: Vec<i64> = NODES.into_iter().map(|node| cluster.new_producer_id(node)).collect();
    // The others begin a life without it: they keep all that they have, for it.
    let wiped = NodeId(3);
    cluster.nodes.remove(&wiped);
    let [one, two] = [NodeId(1), NodeId(2)].map(|node| cluster.nodes.remove(&node).expect("it lives"));
    for (node, test_node) in [(NodeId(1), one), (NodeId(2), two)] {
        cluster.start(node, test_node.disk, 2);
    }
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    let directory = DirectoryId([103; 16]);
    cluster.directories.insert(wiped, directory);
    cluster.start_empty(wiped);
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    cluster.spoils = |envelope| {
        let mut laden = 0;
        envelope.messages.retain(|message| {
            laden += usize::from(!message.raft.entries.is_empty());
            message.raft.entries.is_empty() || laden == 1
        });
    };
    let first = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(first, 1);
    let request = AddRaftVoterRequest {
        timeout_ms: 5_000,
        voter_id: wiped.0.cast_signed(),
        voter_directory_id: TopicId(directory.0),
        ..AddRaftVoterRequest::default()
    };
    cluster.send(first, conn, 0, &request.into());
    // It is asked as soon as it listens at all.
    while cluster.nodes[&wiped].broker.status().groups.is_empty() {
        cluster.pass(Duration::from_millis(1));
    }
    let conn = cluster.open(wiped, 7);
    let request = InitProducerIdRequest { transaction_timeout_ms: 1_000, ..InitProducerIdRequest::default() };
    cluster.answers.clear();
    let mut asked = Vec::new();
    for _ in 0..2_000 {
        if asked.len() < 50 {
            asked.push(cluster.send(wiped, conn, 2, &request.clone().into()));
        }
        cluster.pass(Duration::from_millis(5));
    }
    for (.., response) in &cluster.answers {
        if let ResponseBody::InitProducerId(response) = &response.body
            && response.error_code == 0
        {
            given.push(response.producer_id);
        }
    }
    let many = given.len();
    assert!(many > 3, "{:?}", cluster.answers);
    given.sort_unstable();
    given.dedup();
    assert_eq!(given.len(), many, "an id is given once");
}

#[test]
fn what_is_asked_about_another_quorum_is_refused() {
    let (mut cluster, one) = (TestCluster::new(1), NodeId(1));
    cluster.ready();
    let conn = cluster.open(one, 1);
    let topic = |name: &str, partitions: &[i32]| DescribeQuorumTopic {
        topic_name: name.into(),
        partitions: partitions.iter().map(|index| DescribeQuorumPartition { partition_index: *index }).collect(),
    };
    let known = "__cluster_metadata";
    let bad = [
        vec![],
        vec![topic(known, &[])],
        vec![topic(known, &[0, 0])],
        vec![topic(known, &[0]), topic(known, &[0])],
        vec![topic(known, &[1])],
        vec![topic("other", &[0])],
    ];
    for topics in bad {
        let request = DescribeQuorumRequest { topics };
        let told = body_of!(DescribeQuorum, cluster.ask(one, conn, 2, request));
        assert_eq!(told.error_code, ErrorCode::UnknownTopicOrPartition.code());
    }
    let voter = partition(&mut cluster, one, conn).current_voters.remove(0);
    assert_eq!(
        (voter.last_fetch_timestamp, voter.last_caught_up_timestamp),
        (cluster.now.wall.0, cluster.now.wall.0),
        "the only voter is in contact with itself"
    );
    let request = AddRaftVoterRequest { cluster_id: Some("other".into()), voter_id: 2, ..Default::default() };
    let told = body_of!(AddRaftVoter, cluster.ask(one, conn, 0, request));
    assert_eq!(told.error_code, ErrorCode::InconsistentClusterId.code());
}

/// An operator puts the old disk back before the new one has caught up: its replicas are still members, and hear that they are to go.
#[test]
fn a_disk_that_was_replaced_ends_its_broker() {
    // From the next level on, the other brokers stop it before it learns of the admission from its log.
    let mut cluster =
        TestCluster::with(3, |cluster| cluster.newest.extend(NODES.map(|node| (node, FeatureLevel::SHARE_GROUPS))));
    let controller = cluster.leader_of(RaftGroupId::CONTROLLER);
    let node = NODES.into_iter().rfind(|node| *node != controller).expect("there are three");
    let old = cluster.stop(node);
    cluster.directories.insert(node, MADE_UP);
    cluster.start_empty(node);
    cluster.settle();
    cluster.pass(Duration::from_secs(2));
    cluster.stop(node);
    let conn = cluster.open(controller, 1);
    assert_eq!(cluster.admit(controller, conn, node, MADE_UP), ErrorCode::RequestTimedOut, "it does not vote yet");
    cluster.directories.remove(&node);
    cluster.start_again(node, old);
    cluster.pass(Duration::from_secs(3));
    let halted = &cluster.nodes[&node].halted;
    assert!(
        matches!(halted, Some(Halt::Foreign(why)) if why.contains("admitted on another data directory")),
        "{halted:?}"
    );
}

/// It hears the history one entry at a time, and until its admission that names the former disk, and the replicas which that one had.
#[test]
fn a_new_disk_neither_begins_the_replicas_of_the_former_nor_takes_itself_for_replaced() {
    let mut cluster = TestCluster::strict(3, |cluster| cluster.settings.append_bytes = 1);
    let group = cluster.create_partition("t", 3);
    cluster.ready();
    let [wiped, _] = others(cluster.leader_of(RaftGroupId::CONTROLLER));
    let former = cluster.partition(wiped).replica;
    // The others begin a life without it: they keep all that they have, for it.
    cluster.stop(wiped);
    others(wiped).into_iter().for_each(|node| cluster.restart(node));
    cluster.directories.insert(wiped, MADE_UP);
    cluster.start_empty(wiped);
    cluster.pass(Duration::from_secs(1));
    cluster.recovered.clear();
    cluster.spoils = |envelope| {
        let mut laden = 0;
        envelope.messages.retain(|message| {
            laden += usize::from(!message.raft.entries.is_empty());
            message.raft.entries.is_empty() || laden == 1
        });
    };
    let at = cluster.leader_of(RaftGroupId::CONTROLLER);
    let conn = cluster.open(at, 1);
    assert_eq!(cluster.admit(at, conn, wiped, MADE_UP), ErrorCode::None);
    cluster.ready();
    assert!(!cluster.recovered.contains(&(wiped, group, former)), "{:?}", cluster.recovered);
    assert!(cluster.partition(wiped).votes);
}
