//! A coordinator that cannot write responds to every request, and keeps the members that send heartbeats.

use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;

use super::support::*;
use crate::support::requests::body_of;

fn set_full(fixture: &mut GroupFixture, full: bool) {
    fixture.cluster.disk(fixture.node).full = full;
}

/// Fills the disk, and then the journal until it rejects even the smallest commit.
fn exhaust_space(fixture: &mut GroupFixture) {
    set_full(fixture, true);
    for metadata in [4_000, 0] {
        let mut request = commit("filler", &[("t", 0, 1)]);
        request.topics[0].partitions[0].committed_metadata = Some("m".repeat(metadata));
        let rejected =
            (0..200).map(|_| error(&fixture.ask(8, request.clone()))).find(|error| *error != ErrorCode::None);
        assert_eq!(rejected, Some(ErrorCode::CoordinatorNotAvailable));
    }
}

#[test]
fn stable_group_is_not_disturbed_by_a_full_disk() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("g"));
    fixture.ask(8, commit_as("g", &member, &[("t", 0, 1), ("u", 0, 2)]));
    exhaust_space(&mut fixture);
    let unavailable = ErrorCode::CoordinatorNotAvailable;
    assert_eq!(fixture.told(3, join("g")), unavailable);
    assert_eq!(fixture.told(8, commit_as("g", &member, &[("t", 0, 9)])), unavailable);
    assert_eq!(fixture.told(0, delete_offsets("g", &[("u", 0)])), unavailable);
    assert_eq!(fixture.told(2, delete(&["filler"])), unavailable);
    assert_eq!(fixture.told(3, heartbeat("g", &member)), ErrorCode::None);
    assert_eq!(fixture.described("g").group_state, "Stable");
    set_full(&mut fixture, false);
    fixture.pass(200);
    assert_eq!(fixture.stands("g"), ["t/0@1", "u/0@2"], "rejected writes are not applied later");
}

#[test]
fn rebalance_on_a_full_disk_times_out_and_completes_once_there_is_space() {
    let mut fixture = GroupFixture::alone();
    let request = JoinGroupRequest { session_timeout_ms: 3_000, ..join("g") };
    let member = fixture.member(request.clone());
    let rejoin = JoinGroupRequest { member_id: member.clone(), ..request };
    exhaust_space(&mut fixture);
    let timeout = fixture.cluster.settings.request_timeout.as_millis();
    for _ in 0..3 {
        let conns =
            [fixture.send(3, rejoin.clone()), fixture.send(3, join("new")), fixture.send(2, leave("g", "other"))];
        assert_eq!(fixture.told(3, heartbeat("g", &member)), ErrorCode::RebalanceInProgress);
        fixture.pass(timeout);
        let errors = conns.map(|conn| fixture.cluster.take_response(conn).as_ref().map(error));
        assert_eq!(errors, [Some(ErrorCode::CoordinatorNotAvailable); 3]);
    }
    set_full(&mut fixture, false);
    let joined = body_of!(JoinGroup, fixture.ask(3, rejoin));
    assert_eq!((joined.error_code, joined.generation_id, joined.member_id), (0, 2, member));
    assert_eq!(fixture.described("new").members, [], "a consumer that never received its id is no member");
}

#[test]
fn other_requests_do_not_wait_for_the_clients_timeout_on_a_full_disk() {
    let mut fixture = GroupFixture::alone();
    fixture.member(join("g"));
    exhaust_space(&mut fixture);
    fixture.cluster.slow = |_| true;
    let timeout_ms = 60_000;
    let topic = CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 0 }];
    let records = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let conns = [
        fixture.send(5, CreateTopicsRequest { topics: vec![topic], timeout_ms, validate_only: false }),
        fixture.send(5, DeleteTopicsRequest { topic_names: vec!["u".into()], timeout_ms, ..Default::default() }),
        fixture.send(2, DeleteRecordsRequest { topics: records, timeout_ms }),
        fixture.send(4, InitProducerIdRequest { transactional_id: None, ..Default::default() }),
        fixture.send(3, FindCoordinatorRequest { key: "g".into(), ..Default::default() }),
        fixture.send(4, ListGroupsRequest::default()),
    ];
    fixture.pass(fixture.cluster.settings.request_timeout.as_millis());
    assert_eq!(conns.map(|conn| fixture.cluster.take_response(conn).is_some()), [true; 6]);
}

#[test]
fn requests_behind_a_stuck_write_time_out_and_are_not_applied_later() {
    let mut fixture = GroupFixture::alone();
    fixture.ask(8, commit("old", &[("t", 0, 1)]));
    fixture.cluster.slow = |_| true;
    let conns = [("g", 1), ("g", 2)].map(|(group, offset)| fixture.send(8, commit(group, &[("t", 0, offset)])));
    for conn in conns.into_iter().chain([fixture.send(2, delete(&["old"]))]) {
        assert_eq!(error(&fixture.awaits(conn).0), ErrorCode::CoordinatorNotAvailable);
    }
    fixture.cluster.release_disk_commands();
    assert_eq!(
        [fixture.stands("g"), fixture.stands("old")],
        [["t/0@1"], ["t/0@1"]],
        "only the first write was proposed"
    );
}
