//! Requests wait for a coordinator that begins, for a topic that was just made, and for the disk: in order, and not for ever.

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::{Envelope, MessageKind};
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;
use tidelog_protocol::work_limits::WorkLimit;

use super::support::*;
use crate::support::requests::{body_of, delete_request};

/// Nothing is committed in a partition while such messages are lost, but its leader is elected and stays.
fn confirms_entries(_: NodeId, _: NodeId, envelope: &Envelope) -> bool {
    envelope
        .messages
        .iter()
        .any(|it| it.group != RaftGroupId::CONTROLLER && it.raft.kind == MessageKind::AppendResponse)
}

/// The coordinator of the groups `g`, `i` and `k` among three brokers. Another one leads the other partition.
fn new_fixture() -> GroupFixture {
    GroupFixture::new(3, |cluster| {
        cluster.settings.groups.initial_delay = Some(Duration(0));
        cluster.settings.groups.offsets_partitions = 2;
    })
}

/// The coordinator ends. The next one is elected, and cannot serve yet.
fn begin_another(fixture: &mut GroupFixture) {
    fixture.cluster.loses = confirms_entries;
    fixture.cluster.stop(fixture.node);
    fixture.cluster.lose(fixture.node);
    for _ in 0..100 {
        fixture.pass(TICK);
        if let Some(node) = fixture.cluster.nodes.keys().copied().find(|node| fixture.replica(*node).leading) {
            fixture.node = node;
            return;
        }
    }
    panic!("nobody was elected");
}

#[test]
fn requests_wait_for_a_coordinator_that_begins_and_are_served_from_what_the_last_one_knew() {
    let mut fixture = new_fixture();
    let member = fixture.member(join("g"));
    begin_another(&mut fixture);
    let list = fixture.send(4, ListGroupsRequest::default());
    let conns: Vec<_> = every_request(&member).into_iter().map(|(version, it)| fixture.send(version, it)).collect();
    fixture.pass(200);
    assert!(fixture.cluster.answers.is_empty(), "{:?}", fixture.cluster.answers);
    fixture.cluster.loses = |_, _, _| false;
    let mut errors: Vec<_> = conns.into_iter().map(|conn| error(&fixture.awaits(conn).0)).collect();
    assert_eq!(errors.pop(), Some(ErrorCode::GroupIdNotFound));
    assert!(errors.iter().all(|error| *error == ErrorCode::None), "{errors:?}");
    assert_eq!(body_of!(ListGroups, fixture.awaits(list).0).groups[0].group_id, "g");
}

#[test]
fn after_two_seconds_without_a_coordinator_that_serves_a_heartbeat_succeeds_and_other_requests_fail() {
    let mut fixture = new_fixture();
    let member = fixture.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    begin_another(&mut fixture);
    let conn = fixture.send(3, heartbeat("g", &member));
    let (answer, waited) = fixture.awaits(conn);
    assert_eq!((error(&answer), waited), (ErrorCode::None, 2_000));
    let conns =
        [fixture.send(7, fetch("g")), fixture.send(5, describe("g")), fixture.send(4, ListGroupsRequest::default())];
    assert_eq!(conns.map(|conn| error(&fixture.awaits(conn).0)), [ErrorCode::CoordinatorLoadInProgress; 3]);
    // Its session begins anew when the coordinator serves, and ends although nobody asks.
    fixture.cluster.loses = |_, _, _| false;
    fixture.pass(900);
    assert_eq!(fixture.counted().members, 1);
    fixture.pass(600);
    assert_eq!(fixture.counted().states, [("Empty", 1)].into());
}

#[test]
fn a_join_that_waited_for_the_coordinator_is_dropped_with_its_connection() {
    let mut fixture = new_fixture();
    begin_another(&mut fixture);
    let conn = fixture.send(3, join("g"));
    fixture.cluster.inputs.push_back((fixture.node, Input::Closed { conn }));
    fixture.pass(TICK);
    fixture.cluster.loses = |_, _, _| false;
    assert_eq!(fixture.described("g").group_state, "Dead");
}

#[test]
fn a_coordinator_that_is_cut_off_tells_all_who_wait_to_look_for_another() {
    let mut fixture = new_fixture();
    fixture.member(join("g"));
    fixture.ask(8, commit("k", &[("t", 0, 1)]));
    fixture.cluster.cut_off.insert(fixture.node);
    let conns = [
        fixture.send(3, join("g")),
        fixture.send(8, commit("i", &[("t", 0, 1)])),
        fixture.send(8, commit("i", &[("t", 0, 2)])),
        fixture.send(2, delete(&["k"])),
        // Another may have taken commits since.
        fixture.send(7, fetch("k")),
        fixture.send(5, describe("k")),
    ];
    assert_eq!(conns.map(|conn| error(&fixture.awaits(conn).0)), [ErrorCode::NotCoordinator; 6]);
    assert!(fixture.counted().states.is_empty());
}

#[test]
fn a_join_is_told_that_its_coordinator_stepped_down_although_nothing_was_being_written() {
    let mut fixture = new_fixture();
    fixture.member(join("g"));
    fixture.cluster.cut_off.insert(fixture.node);
    assert_eq!(error(&fixture.ask(3, join("g"))), ErrorCode::NotCoordinator);
}

#[test]
fn a_commit_in_a_cluster_waits_for_its_topic_and_only_its_own_connection_with_it() {
    let mut fixture = GroupFixture::new(2, |_| {});
    let conn = fixture.send(8, commit("g", &[("new", 0, 1), ("t", 0, 1)]));
    fixture.send_on(conn, 8, commit("g", &[("t", 0, 2)]));
    fixture.send_on(conn, 7, fetch("g"));
    assert_eq!(fixture.told(8, commit("g", &[("u", 0, 3)])), ErrorCode::None);
    fixture.pass(100);
    assert_eq!(fixture.stands("g"), ["u/0@3"]);
    fixture.create("new");
    assert_eq!([(); 2].map(|()| error(&fixture.awaits(conn).0)), [ErrorCode::None; 2]);
    assert_eq!(positions(fixture.awaits(conn).0), ["new/0@1", "t/0@2", "u/0@3"]);
}

#[test]
fn commit_for_an_unknown_topic_fails_after_half_a_second() {
    let mut fixture = GroupFixture::new(2, |_| {});
    let conn = fixture.send(8, commit("g", &[("never", 0, 1)]));
    let (response, waited) = fixture.awaits(conn);
    assert_eq!(error(&response), ErrorCode::UnknownTopicOrPartition);
    assert!((500..=500 + TICK).contains(&waited), "{waited} ms");
}

#[test]
fn commit_for_the_id_of_a_deleted_topic_fails_at_once() {
    let mut fixture = GroupFixture::new(2, |_| {});
    let (id, _) = fixture.cluster.nodes[&fixture.node].broker.inspect().topic("t").expect("the topic exists");
    let delete = delete_request("t");
    assert_eq!(body_of!(DeleteTopics, fixture.ask(5, delete)).responses[0].error_code, 0);
    let mut request = commit("g", &[("", 0, 1)]);
    request.topics[0].topic_id = id;
    assert_eq!(fixture.told(10, request), ErrorCode::UnknownTopicId);
}

#[test]
fn heartbeats_behind_a_commit_that_waits_in_vain_keep_their_member_alive() {
    let mut fixture = GroupFixture::new(2, |cluster| cluster.settings.groups.session_min = Duration::from_millis(300));
    let member = fixture.member(JoinGroupRequest { session_timeout_ms: 300, ..join("g") });
    let conn = fixture.send(8, commit_as("g", &member, &[("never", 0, 1)]));
    for _ in 0..4 {
        fixture.pass(120);
        fixture.send_on(conn, 3, heartbeat("g", &member));
    }
    assert_eq!(error(&fixture.awaits(conn).0), ErrorCode::UnknownTopicOrPartition);
    assert_eq!([(); 4].map(|()| error(&fixture.awaits(conn).0)), [ErrorCode::None; 4]);
}

#[test]
fn a_fetch_is_answered_as_soon_as_the_commit_before_it_on_its_connection_is_durable() {
    let mut fixture = GroupFixture::alone();
    fixture.ask(8, commit("g", &[("t", 0, 1)]));
    fixture.cluster.slow = |_| true;
    let conn = fixture.send(8, commit("g", &[("t", 0, 2)]));
    fixture.send_on(conn, 7, fetch("g"));
    let other = fixture.send(7, fetch("g"));
    assert_eq!(fixture.cluster.take_response(other).map(positions), Some(vec!["t/0@1".into()]));
    fixture.pass(100);
    fixture.cluster.release_disk_commands();
    assert_eq!(fixture.cluster.take_response(conn).as_ref().map(error), Some(ErrorCode::None));
    assert_eq!(fixture.cluster.take_response(conn).map(positions), Some(vec!["t/0@2".into()]));
}

#[test]
fn commits_that_gather_behind_a_write_share_entries_as_far_as_they_fit() {
    let mut fixture = GroupFixture::alone();
    let mut small = commit("g", &[("t", 0, 1)]);
    small.topics[0].partitions[0].committed_metadata = Some("m".repeat(4_000));
    let mut large = small.clone();
    large.topics = vec![small.topics[0].clone(); WorkLimit::GroupEntryBytes.server() / 2 / 4_000 + 1];
    for (gathers, entries) in [(small.clone(), 1), (large, 2)] {
        let before = fixture.replica(fixture.node).commit;
        fixture.cluster.slow = |_| true;
        let conns = [&small, &gathers, &gathers].map(|request| fixture.send(8, request.clone()));
        fixture.cluster.release_disk_commands();
        assert_eq!(
            conns.map(|conn| fixture.cluster.take_response(conn).as_ref().map(error)),
            [Some(ErrorCode::None); 3]
        );
        assert_eq!(fixture.replica(fixture.node).commit.0 - before.0, 1 + entries);
    }
}
