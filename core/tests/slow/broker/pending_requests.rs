//! A request that waits is answered when what it waits for has happened, or can not happen any more: not when its time is up.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::{Effect, Input};
use tidelog_protocol::id::{ConnId, FileKind, NodeId, RaftGroupId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::Duration;

use crate::support::peers::others;
use crate::support::requests::{batch, fetch, produce};
use crate::support::test_cluster::{ONE, Seen, TestCluster};

fn list(topic: &str, timestamp: i64) -> RequestBody {
    let partitions = vec![ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() }.into()
}

fn delete(name: &str) -> RequestBody {
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..DeleteTopicState::default() }];
    DeleteTopicsRequest { topics, timeout_ms: 500, ..DeleteTopicsRequest::default() }.into()
}

/// Sends a request on a connection of its own, and lets no time pass.
fn send(cluster: &mut TestCluster, node: NodeId, body: &RequestBody) -> ConnId {
    let conn = cluster.connect_to(node);
    let version = match body {
        RequestBody::Fetch(_) | RequestBody::Produce(_) => 11,
        RequestBody::InitProducerId(_) => 2,
        _ => 6,
    };
    cluster.send(node, conn, version, body);
    conn
}

/// What came of it so far.
fn outcome(cluster: &TestCluster, conn: ConnId) -> Option<ErrorCode> {
    let (.., response) = cluster.answers.iter().find(|(_, to, _)| *to == conn)?;
    ErrorCode::from_code(match &response.body {
        ResponseBody::Produce(it) => it.responses[0].partition_responses[0].error_code,
        ResponseBody::Fetch(it) => it.responses[0].partitions[0].error_code,
        ResponseBody::ListOffsets(it) => it.topics[0].partitions[0].error_code,
        ResponseBody::DeleteTopics(it) => it.responses[0].error_code,
        ResponseBody::InitProducerId(it) => it.error_code,
        other => panic!("another answer: {other:?}"),
    })
}

/// Gives each topic a record that is in a file and no longer in memory; then the disk keeps reads waiting.
fn on_a_slow_disk(nodes: u32, topics: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::strict(nodes, |cluster| cluster.settings.tail_bytes = 0);
    for name in topics {
        let group = cluster.create_partition(name, nodes as i16);
        cluster.ready();
        let leader = cluster.leader_of(group);
        send(&mut cluster, leader, &produce(name, batch(None, &[&"x".repeat(3_000)], 7)));
    }
    cluster.pass(Duration::from_millis(100));
    cluster.slow = |command| matches!(command, DiskCommand::Read { file, .. } if file.kind() != FileKind::State);
    cluster
}

#[test]
fn reads_of_a_deleted_topic_end_at_once_and_its_files_go_when_the_disk_is_done_with_them() {
    let mut cluster = on_a_slow_disk(1, &["gone", "kept"]);
    let gone =
        [fetch("gone", 0, 9_000), fetch("gone", 1, 9_000), list("gone", 7)].map(|it| send(&mut cluster, ONE, &it));
    let kept = [fetch("kept", 0, 9_000), list("kept", 7)].map(|it| send(&mut cluster, ONE, &it));
    assert_eq!(gone.map(|conn| outcome(&cluster, conn)), [None; 3]);
    send(&mut cluster, ONE, &delete("gone"));
    assert_eq!(gone.map(|conn| outcome(&cluster, conn)), [Some(ErrorCode::UnknownTopicOrPartition); 3]);
    cluster.pass(Duration::from_millis(100));
    assert_eq!((kept.map(|conn| outcome(&cluster, conn)), cluster.files(ONE, FileKind::Segment).len()), ([None; 2], 2));
    cluster.release_disk_commands();
    assert_eq!(
        (kept.map(|conn| outcome(&cluster, conn)), cluster.files(ONE, FileKind::Segment).len()),
        ([Some(ErrorCode::None); 2], 1)
    );
}

#[test]
fn what_waits_for_followers_ends_when_its_topic_is_deleted() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let group = cluster.create_partition("t", 3);
    cluster.ready();
    let leader = cluster.leader_of(group);
    cluster.spoils = |envelope| envelope.messages.retain(|message| message.group == RaftGroupId::CONTROLLER);
    let waiting = [produce("t", batch(None, &["x"], 1)), list("t", -1)].map(|it| send(&mut cluster, leader, &it));
    assert_eq!(waiting.map(|conn| outcome(&cluster, conn)), [None; 2]);
    let deleting = send(&mut cluster, leader, &delete("t"));
    assert_eq!(outcome(&cluster, deleting), Some(ErrorCode::None));
    assert_eq!(waiting.map(|conn| outcome(&cluster, conn)), [Some(ErrorCode::NotLeaderOrFollower); 2]);
}

#[test]
fn a_leader_that_is_cut_off_sends_its_clients_away_when_it_steps_down() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let group = cluster.create_partition("t", 3);
    cluster.ready();
    let leader = cluster.leader_of(group);
    cluster.cut_off.insert(leader);
    let requests = [produce("t", batch(None, &["x"], 1)), list("t", -1), fetch("t", 0, 9_000), fetch("t", 5, 9_000)];
    let waiting = requests.map(|it| send(&mut cluster, leader, &it));
    while cluster.partition(leader).leading {
        assert_eq!(waiting.map(|conn| outcome(&cluster, conn)), [None; 4]);
        cluster.pass(cluster.settings.tick);
    }
    assert_eq!(waiting.map(|conn| outcome(&cluster, conn)), [Some(ErrorCode::NotLeaderOrFollower); 4]);
}

#[test]
fn a_fetch_ends_at_its_deadline_also_between_two_ticks() {
    let mut cluster = TestCluster::strict(1, |_| {});
    cluster.create_partition("t", 1);
    let conn = send(&mut cluster, ONE, &fetch("t", 0, 7));
    cluster.pass(Duration::from_millis(6));
    assert_eq!(outcome(&cluster, conn), None);
    cluster.pass(Duration::from_millis(1));
    assert_eq!(outcome(&cluster, conn), Some(ErrorCode::None));
}

#[test]
fn a_command_is_sent_again_until_its_time_is_up_and_the_next_one_is_sent_anew() {
    let mut cluster = TestCluster::strict(3, |_| {});
    cluster.create_partition("t", 3);
    let [at, _] = others(cluster.leader_of(RaftGroupId::CONTROLLER));
    let new_producer = RequestBody::from(InitProducerIdRequest::default());
    cluster.spoils = |envelope| envelope.commands.clear();
    let lost = [delete("t"), new_producer.clone()].map(|it| send(&mut cluster, at, &it));
    cluster.pass(cluster.settings.request_timeout);
    cluster.pass(cluster.settings.tick);
    assert_eq!(lost.map(|conn| outcome(&cluster, conn)), [Some(ErrorCode::RequestTimedOut); 2]);
    let late = send(&mut cluster, at, &new_producer);
    cluster.spoils = |_| {};
    cluster.pass(Duration::from_millis(300));
    assert_eq!(outcome(&cluster, late), Some(ErrorCode::None));
    assert!(cluster.nodes[&at].broker.inspect().topic("t").is_some(), "what was given up is not sent any more");
}

/// The controller would refuse it, as a command of a life that it does not know.
#[test]
fn a_command_waits_for_the_registration_of_its_broker_and_no_longer() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let [at, _] = others(cluster.leader_of(RaftGroupId::CONTROLLER));
    cluster.pass(Duration::from_millis(100));
    cluster.loses = |_, _, envelope| envelope.commands.iter().any(|it| it.windows(4).any(|word| word == b"host"));
    cluster.restart(at);
    cluster.pass(Duration::from_millis(250));
    let conn = send(&mut cluster, at, &InitProducerIdRequest::default().into());
    cluster.loses = |_, _, _| false;
    while cluster.waiting_for(at) == "this broker's registration" {
        assert_eq!(outcome(&cluster, conn), None);
        cluster.pass(Duration::from_millis(1));
    }
    assert_eq!(outcome(&cluster, conn), Some(ErrorCode::None));
}

#[test]
fn a_client_that_comes_too_early_is_disconnected() {
    let mut cluster = TestCluster::empty(3);
    cluster.start_empty(ONE);
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Close { reason, .. }) => Some(reason.to_string()),
        _ => None,
    });
    send(&mut cluster, ONE, &fetch("t", 0, 0));
    assert_eq!(cluster.log, ["the broker is starting"]);
    assert!(cluster.answers.is_empty());
}

/// Its producer has given it up, and may have sent it anew on another connection.
#[test]
fn what_is_left_of_a_closed_connection_is_not_carried_out() {
    let mut cluster = TestCluster::strict(1, |_| {});
    cluster.create_partition("t", 1);
    let conn = send(&mut cluster, ONE, &fetch("t", 0, 9_000));
    let open = |cluster: &TestCluster| {
        let status = cluster.nodes[&ONE].broker.status();
        (status.connections, status.waiting_requests)
    };
    assert_eq!(open(&cluster), (2, 1));
    cluster.inputs.push_back((ONE, Input::Closed { conn }));
    cluster.send(ONE, conn, 11, &produce("t", batch(None, &["x"], 1)));
    assert_eq!((open(&cluster), cluster.partition(ONE).next_offset.0), ((1, 0), 0));
}
