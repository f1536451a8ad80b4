//! Groups survive failovers, restarts and stalled disks.

use super::*;
use crate::support::requests::body_of;

#[test]
fn failover_causes_no_rebalance_and_keeps_a_pending_revocation() {
    let fixture = &mut start(3, |_| {});
    let mut a = Consumer::of_instance("a", "i");
    let mut b = Consumer::new("b");
    a.beat_with(fixture, |it| it.subscribed_topic_regex = Some("t.*".into()));
    assert_eq!(a.beat(fixture), "3: t0 t1");
    b.beat(fixture);
    assert_eq!(a.beat(fixture), "3: t0");
    let before = described(fixture);
    fail_over(fixture);
    a.conn = None;
    b.conn = None;
    assert_eq!(described(fixture), before);
    assert_eq!([b.beat(fixture), a.beat(fixture), b.beat(fixture)], ["4:", "4: t0", "4: t1"]);
    assert_eq!(described(fixture).group_epoch, 4);
}

#[test]
fn new_coordinator_expires_members_that_never_find_it() {
    let fixture =
        &mut start(3, |cluster| cluster.settings.group_protocols.consumer.members.session_timeout_ms.default = 600);
    Consumer::new("a").beat(fixture);
    fail_over(fixture);
    assert_eq!(listed(fixture), "consumer Stable");
    fixture.pass(700);
    assert_eq!(listed(fixture), "consumer Empty");
}

#[test]
fn group_is_recovered_from_a_checkpoint() {
    let fixture = &mut start(1, |cluster| cluster.settings.checkpoint_bytes = 1);
    let (mut a, _) = pair(fixture, Consumer::of_instance("a", "i"), Consumer::new("b"));
    a.beat_with(fixture, |it| it.subscribed_topic_regex = Some("none".into()));
    a.beat(fixture);
    fixture.pass(1_000);
    let replica = fixture.replica(fixture.node);
    assert_eq!(replica.checkpoint, replica.applied);
    let before = described(fixture);
    fixture.cluster.restart(fixture.node);
    fixture.cluster.ready();
    assert_eq!(described(fixture), before);
    assert_eq!([1, 2].map(|epoch| a.commit(fixture, epoch, 0)), [ErrorCode::StaleMemberEpoch, OK]);
}

#[test]
fn stalled_write_delays_only_the_members_that_it_changes() {
    let fixture = &mut start(1, |_| {});
    let (mut a, mut b) = dynamic_pair(fixture);
    fixture.cluster.slow = |_| true;
    let moved = |it: &mut ConsumerGroupHeartbeatRequest| it.rack_id = Some("r".into());
    assert_eq!(a.error(fixture, moved), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(b.beat(fixture), "3: t1");
    let conn = Consumer::new("c").send(fixture, |_| {});
    let response =
        body_of!(ConsumerGroupHeartbeat, fixture.cluster.take_response(conn).expect("a new member is refused at once"));
    assert_eq!(code(response.error_code), ErrorCode::CoordinatorNotAvailable);
    fixture.cluster.release_disk_commands();
    assert_eq!(a.beat_with(fixture, moved), "3: t0");
    assert_eq!(described(fixture).members[0].rack_id.as_deref(), Some("r"));
}
