//! Requests wait for a coordinator that begins, for a topic that was just made, and for the disk: in order, and not for ever.

use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;
use tidelog_core::limits::GROUPS_ENTRY_BYTES_MAX;
use tidelog_core::peer::{Envelope, MessageKind};
use tidelog_core::time::Duration;

use super::support::*;

/// Nothing is committed in a partition while such messages are lost, but its leader is elected and stays.
fn confirms_entries(_: NodeId, _: NodeId, envelope: &Envelope) -> bool {
    envelope
        .messages
        .iter()
        .any(|it| it.group != RaftGroupId::CONTROLLER && it.raft.kind == MessageKind::AppendResponse)
}

/// The coordinator of the groups `g`, `i` and `k` among three brokers. Another one leads the other partition.
fn cluster() -> GroupFixture {
    GroupFixture::new(3, |house| {
        house.settings.groups.initial_delay = Some(Duration(0));
        house.settings.groups.offsets_partitions = 2;
    })
}

/// The coordinator ends. The next one is elected, and cannot serve yet.
fn begin_another(desk: &mut GroupFixture) {
    desk.house.loses = confirms_entries;
    desk.house.stop(desk.node);
    desk.house.lose(desk.node);
    for _ in 0..100 {
        desk.pass(TICK);
        if let Some(node) = desk.house.homes.keys().copied().find(|node| desk.replica(*node).leading) {
            desk.node = node;
            return;
        }
    }
    panic!("nobody was elected");
}

#[test]
fn requests_wait_for_a_coordinator_that_begins_and_are_served_from_what_the_last_one_knew() {
    let mut desk = cluster();
    let member = desk.member(join("g"));
    begin_another(&mut desk);
    let list = desk.send(4, ListGroupsRequest::default());
    let conns: Vec<_> = every_request(&member).into_iter().map(|(version, it)| desk.send(version, it)).collect();
    desk.pass(200);
    assert!(desk.house.answers.is_empty(), "{:?}", desk.house.answers);
    desk.house.loses = |_, _, _| false;
    let mut errors: Vec<_> = conns.into_iter().map(|conn| error(&desk.awaits(conn).0)).collect();
    assert_eq!(errors.pop(), Some(ErrorCode::GroupIdNotFound));
    assert!(errors.iter().all(|error| *error == ErrorCode::None), "{errors:?}");
    assert_eq!(the!(ListGroups, desk.awaits(list).0).groups[0].group_id, "g");
}

#[test]
fn after_two_seconds_without_a_coordinator_that_serves_a_heartbeat_succeeds_and_other_requests_fail() {
    let mut desk = cluster();
    let member = desk.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    begin_another(&mut desk);
    let conn = desk.send(3, heartbeat("g", &member));
    let (answer, waited) = desk.awaits(conn);
    assert_eq!((error(&answer), waited), (ErrorCode::None, 2_000));
    let conns = [desk.send(7, fetch("g")), desk.send(5, describe("g")), desk.send(4, ListGroupsRequest::default())];
    assert_eq!(conns.map(|conn| error(&desk.awaits(conn).0)), [ErrorCode::CoordinatorLoadInProgress; 3]);
    // Its session begins anew when the coordinator serves, and ends although nobody asks.
    desk.house.loses = |_, _, _| false;
    desk.pass(900);
    assert_eq!(desk.counted().members, 1);
    desk.pass(600);
    assert_eq!(desk.counted().states, [("Empty", 1)].into());
}

#[test]
fn a_join_that_waited_for_the_coordinator_is_dropped_with_its_connection() {
    let mut desk = cluster();
    begin_another(&mut desk);
    let conn = desk.send(3, join("g"));
    desk.house.inputs.push_back((desk.node, Input::Closed { conn }));
    desk.pass(TICK);
    desk.house.loses = |_, _, _| false;
    assert_eq!(desk.described("g").group_state, "Dead");
}

#[test]
fn a_coordinator_that_is_cut_off_tells_all_who_wait_to_look_for_another() {
    let mut desk = cluster();
    desk.member(join("g"));
    desk.ask(8, commit("k", &[("t", 0, 1)]));
    desk.house.cut_off.insert(desk.node);
    let conns = [
        desk.send(3, join("g")),
        desk.send(8, commit("i", &[("t", 0, 1)])),
        desk.send(8, commit("i", &[("t", 0, 2)])),
        desk.send(2, delete(&["k"])),
        // Another may have taken commits since.
        desk.send(7, fetch("k")),
        desk.send(5, describe("k")),
    ];
    assert_eq!(conns.map(|conn| error(&desk.awaits(conn).0)), [ErrorCode::NotCoordinator; 6]);
    assert!(desk.counted().states.is_empty());
}

#[test]
fn a_join_is_told_that_its_coordinator_stepped_down_although_nothing_was_being_written() {
    let mut desk = cluster();
    desk.member(join("g"));
    desk.house.cut_off.insert(desk.node);
    assert_eq!(error(&desk.ask(3, join("g"))), ErrorCode::NotCoordinator);
}

#[test]
fn a_commit_in_a_cluster_waits_for_its_topic_and_only_its_own_connection_with_it() {
    let mut desk = GroupFixture::new(2, |_| {});
    let conn = desk.send(8, commit("g", &[("new", 0, 1), ("t", 0, 1)]));
    desk.send_on(conn, 8, commit("g", &[("t", 0, 2)]));
    desk.send_on(conn, 7, fetch("g"));
    assert_eq!(desk.told(8, commit("g", &[("u", 0, 3)])), ErrorCode::None);
    desk.pass(100);
    assert_eq!(desk.stands("g"), ["u/0@3"]);
    desk.create("new");
    assert_eq!([(); 2].map(|()| error(&desk.awaits(conn).0)), [ErrorCode::None; 2]);
    assert_eq!(positions(desk.awaits(conn).0), ["new/0@1", "t/0@2", "u/0@3"]);
}

#[test]
fn heartbeats_behind_a_commit_that_waits_in_vain_keep_their_member_alive() {
    let mut desk = GroupFixture::new(2, |_| {});
    let member = desk.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    let conn = desk.send(8, commit_as("g", &member, &[("never", 0, 1)]));
    for _ in 0..4 {
        desk.pass(500);
        desk.send_on(conn, 3, heartbeat("g", &member));
    }
    assert_eq!(error(&desk.awaits(conn).0), ErrorCode::UnknownTopicOrPartition);
    assert_eq!([(); 4].map(|()| error(&desk.awaits(conn).0)), [ErrorCode::None; 4]);
}

#[test]
fn a_fetch_is_answered_as_soon_as_the_commit_before_it_on_its_connection_is_durable() {
    let mut desk = GroupFixture::alone();
    desk.ask(8, commit("g", &[("t", 0, 1)]));
    desk.house.slow = |_| true;
    let conn = desk.send(8, commit("g", &[("t", 0, 2)]));
    desk.send_on(conn, 7, fetch("g"));
    let other = desk.send(7, fetch("g"));
    assert_eq!(desk.heard(other).map(positions), Some(vec!["t/0@1".into()]));
    desk.pass(100);
    desk.house.release_disk_commands();
    assert_eq!(desk.heard(conn).as_ref().map(error), Some(ErrorCode::None));
    assert_eq!(desk.heard(conn).map(positions), Some(vec!["t/0@2".into()]));
}

#[test]
fn commits_that_gather_behind_a_write_share_entries_as_far_as_they_fit() {
    let mut desk = GroupFixture::alone();
    let mut small = commit("g", &[("t", 0, 1)]);
    small.topics[0].partitions[0].committed_metadata = Some("m".repeat(4_000));
    let mut large = small.clone();
    large.topics = vec![small.topics[0].clone(); GROUPS_ENTRY_BYTES_MAX / 2 / 4_000 + 1];
    for (gathers, entries) in [(small.clone(), 1), (large, 2)] {
        let before = desk.replica(desk.node).commit;
        desk.house.slow = |_| true;
        let conns = [&small, &gathers, &gathers].map(|request| desk.send(8, request.clone()));
        desk.house.release_disk_commands();
        assert_eq!(conns.map(|conn| desk.heard(conn).as_ref().map(error)), [Some(ErrorCode::None); 3]);
        assert_eq!(desk.replica(desk.node).commit.0 - before.0, 1 + entries);
    }
}
