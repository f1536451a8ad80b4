//! Committed offsets, and the deletion and expiry of groups.

use tidelog_protocol::time::Duration;

use super::*;
use crate::support::requests::body_of;

fn fetch_as(member: &str, member_epoch: i32) -> OffsetFetchRequest {
    let mut request = fetch_of("g", None);
    request.groups[0].member_id = Some(member.into());
    request.groups[0].member_epoch = member_epoch;
    request
}

/// KIP-1251.
#[test]
fn commit_needs_an_epoch_at_which_the_member_held_the_partition() {
    let fixture = &mut start(1, |_| {});
    let (mut a, mut b) = dynamic_pair(fixture);
    let stale = ErrorCode::StaleMemberEpoch;
    assert_eq!([1, 2, 3, 4].map(|epoch| a.commit(fixture, epoch, 0)), [stale, OK, OK, stale]);
    assert_eq!(a.commit(fixture, 2, 1), stale, "the partition has moved");
    b.leave(fixture, -1);
    assert_eq!(a.beat(fixture), "4: t0 t1");
    assert_eq!([2, 3, 4].map(|epoch| a.commit(fixture, epoch, 1)), [stale, stale, OK]);
    assert_eq!(b.commit(fixture, 3, 1), ErrorCode::UnknownMemberId);
    assert_eq!(error(&fixture.ask(9, commit("g", &[("t", 0, 1)]))), ErrorCode::UnknownMemberId);
    assert_eq!(error(&fixture.ask(8, commit_as("g", "a", &[("t", 0, 1)]))), ErrorCode::UnsupportedVersion);
    assert_eq!(fixture.stands("g"), ["t/0@7", "t/1@7"]);
    a.leave(fixture, -1);
    assert_eq!(error(&fixture.ask(9, commit("g", &[("t", 0, 1)]))), OK, "an empty group can be reset");
}

#[test]
fn offset_fetch_checks_the_member_epoch() {
    let fixture = &mut start(1, |_| {});
    dynamic_pair(fixture);
    let errors = [("a", 3), ("a", 2), ("x", 3)].map(|(id, epoch)| error(&fixture.ask(9, fetch_as(id, epoch))));
    assert_eq!(errors, [OK, ErrorCode::StaleMemberEpoch, ErrorCode::UnknownMemberId]);
}

/// Some clients skip records if they get the error before their new epoch (platformatic/kafka issue 267).
#[test]
fn stale_offset_fetch_fails_only_after_the_pending_heartbeat_has_returned() {
    let fixture = &mut start(1, |_| {});
    let (mut a, mut b) = dynamic_pair(fixture);
    b.leave(fixture, -1);
    fixture.cluster.slow = |_| true;
    let heartbeat = a.send(fixture, |_| {});
    let current = fixture.send(9, fetch_as("a", 3));
    let stale = fixture.send(9, fetch_as("a", 2));
    assert_eq!(fixture.cluster.take_response(stale), None);
    fixture.cluster.release_disk_commands();
    let order: Vec<ConnId> =
        fixture.cluster.answers.iter().map(|(_, conn, _)| *conn).filter(|it| *it != current).collect();
    assert_eq!(order, [heartbeat, stale]);
    assert_eq!([current, stale].map(|conn| error(&fixture.awaits(conn).0)), [OK, ErrorCode::StaleMemberEpoch]);
}

#[test]
fn only_unread_offsets_and_empty_groups_can_be_deleted() {
    let fixture = &mut start(1, |_| {});
    fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
    let mut a = Consumer::new("a");
    a.beat(fixture);
    let response = body_of!(OffsetDelete, fixture.ask(0, delete_offsets("g", &[("t", 0), ("u", 0)])));
    let errors: Vec<_> = response.topics.iter().map(|topic| code(topic.partitions[0].error_code)).collect();
    assert_eq!(errors, [ErrorCode::GroupSubscribedToTopic, OK]);
    assert_eq!(error(&fixture.ask(2, delete(&["g"]))), ErrorCode::NonEmptyGroup);
    assert_eq!(fixture.described("g").group_state, "Dead", "DescribeGroups knows only classic groups");
    assert_eq!(error(&fixture.ask(6, describe("g"))), ErrorCode::GroupIdNotFound);
    a.leave(fixture, -1);
    assert_eq!((listed(fixture), fixture.stands("g")), ("consumer Empty".into(), vec!["t/0@1".to_owned()]));
    assert_eq!(error(&fixture.ask(2, delete(&["g"]))), OK);
    assert_eq!((listed(fixture), code(described(fixture).error_code)), (String::new(), ErrorCode::GroupIdNotFound));
    assert_eq!(Consumer::new("a").beat(fixture), "2: t0 t1");
}

#[test]
fn offsets_of_subscribed_topics_expire_only_after_the_group_has_become_empty() {
    let fixture = &mut start(1, |cluster| {
        cluster.settings.retention_look_every = Duration::from_millis(100);
        cluster.settings.groups.offsets_retention = Duration::from_secs(1);
        cluster.settings.groups.offsets_look_every = Duration::from_millis(TICK);
    });
    fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
    let mut a = Consumer::new("a");
    a.beat(fixture);
    fixture.pass(2_000);
    a.leave(fixture, -1);
    fixture.pass(900);
    assert_eq!(fixture.stands("g"), ["t/0@1"]);
    fixture.pass(200);
    assert_eq!((fixture.stands("g"), listed(fixture)), (vec![], String::new()));
}
