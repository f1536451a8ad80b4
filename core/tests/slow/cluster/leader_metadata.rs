//! Brokers tell each other what they lead, and each sends clients to the newest leader it has heard of: also of partitions of which it
//! has no replica.

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{NodeId, RaftGroupId, Term};
use tidelog_protocol::kafka::messages::{CreatableTopic, CreateTopicsRequest, MetadataRequest, MetadataRequestTopic};
use tidelog_protocol::limits::STRANGE_ROUTES_MAX;
use tidelog_protocol::time::Duration;

use crate::support::peers::others;
use crate::support::requests::{batch, body_of};
use crate::support::test_cluster::TestCluster;

/// The leader of `t` and its epoch, as a broker tells its clients.
fn told(cluster: &mut TestCluster, at: NodeId) -> Option<(NodeId, i32)> {
    let conn = cluster.connect_to(at);
    let topic = MetadataRequestTopic { name: Some("t".into()), ..MetadataRequestTopic::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
    let response = body_of!(Metadata, cluster.ask(at, conn, 9, request));
    let partition = &response.topics[0].partitions[0];
    Some((NodeId(partition.leader_id.try_into().ok()?), partition.leader_epoch))
}

fn claims(cluster: &mut TestCluster, at: NodeId, from: NodeId, leading: Vec<(RaftGroupId, Term)>) {
    let envelope = Envelope { leading, ..cluster.empty_envelope(from, at) };
    cluster.deliver(at, from, envelope);
}

/// Three brokers and `t` with so many replicas. Gives its group and its leader.
fn led(replicas: i16) -> (TestCluster, RaftGroupId, NodeId) {
    let mut cluster = TestCluster::strict(3, |_| {});
    let group = cluster.create_partition("t", replicas);
    cluster.ready();
    let leader = cluster.leader_of(group);
    (cluster, group, leader)
}

#[test]
fn the_newest_term_counts_and_a_lost_leader_only_when_it_speaks_again() {
    let (mut cluster, group, first) = led(1);
    let [at, second] = others(first);
    let beyond_an_epoch = 1 << 31;
    for (from, term, leader) in
        [(second, 5, (second, 5)), (first, 4, (second, 5)), (first, 5, (second, 5)), (first, 6, (first, 6))]
    {
        claims(&mut cluster, at, from, vec![(group, Term(term))]);
        assert_eq!(told(&mut cluster, at), Some(leader), "after broker {from} claimed term {term}");
    }
    claims(&mut cluster, at, second, vec![(group, Term(beyond_an_epoch))]);
    for (node, leader) in [(second, Some((first, 6))), (first, None)] {
        cluster.inputs.push_back((at, Input::Lost { node }));
        assert_eq!(told(&mut cluster, at), leader, "after broker {node} was lost");
    }
    for (from, term, leader) in [(second, 5, None), (first, 6, Some((first, 6)))] {
        claims(&mut cluster, at, from, vec![(group, Term(term))]);
        assert_eq!(told(&mut cluster, at), leader, "after broker {from} claimed term {term}");
    }
}

#[test]
fn a_replica_believes_a_newer_leader_and_no_older_one() {
    let (mut cluster, group, leader) = led(3);
    let [at, other] = others(leader);
    let term = cluster.partition(leader).term.0;
    let epoch = i32::try_from(term).expect("few");
    for (term, known) in [(term - 1, (leader, epoch)), (term, (leader, epoch)), (term + 1, (other, epoch + 1))] {
        claims(&mut cluster, at, other, vec![(group, Term(term))]);
        assert_eq!(told(&mut cluster, at), Some(known), "after a claim of term {term}");
    }
}

#[test]
fn a_new_leader_is_known_at_once_and_soon_to_a_broker_that_missed_it() {
    let (mut cluster, _, leader) = led(1);
    let [at, _] = others(leader);
    let (_, epoch) = told(&mut cluster, at).expect("it has a leader");
    cluster.restart(leader);
    while !cluster.partition(leader).serving {
        cluster.pass(Duration::from_millis(1));
    }
    assert_eq!(told(&mut cluster, at), Some((leader, epoch + 1)));
    cluster.restart(at);
    cluster.ready();
    cluster.pass(cluster.settings.gossip_every);
    assert_eq!(told(&mut cluster, at), Some((leader, epoch + 1)));
}

/// No connection was closed, so nobody says that the leader is lost.
#[test]
fn a_replica_that_misses_its_leader_names_none_until_it_hears_of_it_again() {
    let (mut cluster, _, leader) = led(3);
    let [at, _] = others(leader);
    let before = told(&mut cluster, at);
    cluster.cut_off.insert(at);
    cluster.pass(Duration::from_millis(600));
    assert_eq!(told(&mut cluster, at), None);
    cluster.cut_off.clear();
    cluster.pass(Duration::from_millis(300));
    assert_eq!(told(&mut cluster, at), before);
}

#[test]
fn leaders_of_unknown_groups_make_room_and_those_of_known_ones_stay() {
    let (mut cluster, group, leader) = led(1);
    let [at, _] = others(leader);
    cluster.strict = false;
    // Its own replica of the controller knows no leader: all it has is the word of others.
    cluster.cut_off.insert(at);
    cluster.pass(Duration::from_millis(600));
    claims(&mut cluster, at, leader, vec![(RaftGroupId::CONTROLLER, Term(9)), (group, Term(9))]);
    let strange = (0..STRANGE_ROUTES_MAX as u64).map(|nth| (RaftGroupId(1 << 40 | nth), Term(1)));
    claims(&mut cluster, at, leader, strange.collect());
    assert_eq!(told(&mut cluster, at), Some((leader, 9)));
    assert_eq!(cluster.waiting_for(at), "");
    let routes = format!("{:?}", cluster.nodes[&at].broker).matches("Route {").count();
    assert!(routes < 10, "{routes} leaders are remembered");
}

#[test]
fn a_leader_that_was_taken_for_lost_is_named_again_with_its_first_append() {
    let (mut cluster, _, leader) = led(3);
    let [at, _] = others(leader);
    let before = told(&mut cluster, at);
    cluster.inputs.push_back((at, Input::Lost { node: leader }));
    assert_eq!(told(&mut cluster, at), None);
    let conn = cluster.open(leader, 1);
    assert_eq!(cluster.produce(leader, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    assert_eq!(told(&mut cluster, at), before);
}

/// Creation is answered when a client can write: the leader says so a while after the topic is in the image.
#[test]
fn a_topic_is_created_in_the_moment_in_which_its_leader_is_known() {
    let mut cluster = TestCluster::strict(3, |_| {});
    for (nth, at) in [NodeId(1), NodeId(2), NodeId(3)].into_iter().enumerate() {
        let name = nth.to_string();
        let topic = CreatableTopic { name, num_partitions: 1, replication_factor: 3, ..CreatableTopic::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only: false };
        let conn = cluster.open(at, 1);
        cluster.send(at, conn, 7, &request.into());
        let status = |cluster: &TestCluster| cluster.nodes[&at].broker.status();
        while !status(&cluster).ready {
            assert_eq!(status(&cluster).waiting_requests, 1);
            cluster.pass(Duration::from_millis(1));
        }
        assert_eq!((status(&cluster).waiting_requests, status(&cluster).topics), (0, nth as u64 + 1));
    }
}

/// Its image may be behind that of the leader.
#[test]
fn a_leader_that_is_heard_of_before_its_topic_is_remembered() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let [at, from] = others(cluster.leader_of(RaftGroupId::CONTROLLER));
    cluster.cut_off.insert(at);
    let groups = ["t", "u"].map(|name| (cluster.create_partition(name, 3), Term(9)));
    claims(&mut cluster, at, from, groups.into());
    // The claimed leaderships are made up, so a status from that broker would withdraw them.
    cluster.spoils = |envelope| envelope.status = None;
    cluster.cut_off.clear();
    cluster.pass(Duration::from_millis(200));
    assert_eq!(told(&mut cluster, at), Some((from, 9)));
}
