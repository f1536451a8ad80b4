//! Members join, revoke, receive partitions, and leave or expire.

use super::*;
use crate::support::requests::body_of;

#[test]
fn partition_moves_only_after_its_owner_has_revoked_it() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    let mut b = Consumer::new("b");
    assert_eq!(a.beat(fixture), "2: t0 t1");
    let owned_before = a.owned.clone();
    assert_eq!(b.exchange(fixture, |_| {}).heartbeat_interval_ms, 1_500, "librdkafka times out after the interval");
    assert_eq!(a.beat(fixture), "2: t0");
    // Neither the old partitions nor an absent list confirm the revocation (KAFKA-16249).
    for owned in [Some(owned_before), None] {
        assert_eq!(a.beat_with(fixture, |it| it.topic_partitions = owned), "2: t0");
        assert_eq!(b.beat(fixture), "3:");
    }
    let group = described(fixture);
    let partitions = |it: &DescribedAssignment| it.topic_partitions[0].partitions.clone();
    assert_eq!((&*group.group_state, group.group_epoch, &*group.assignor_name), ("Reconciling", 3, "uniform"));
    assert_eq!(partitions(&group.members[0].assignment), [0, 1]);
    assert_eq!(partitions(&group.members[0].target_assignment), [0]);
    assert_eq!(a.beat(fixture), "3: t0");
    assert_eq!(b.beat(fixture), "3: t1");
    assert_eq!(listed(fixture), "consumer Stable");
    assert_eq!((fixture.counted().states["Stable"], fixture.counted().members), (1, 2));
    let steady = b.exchange(fixture, |it| it.topic_partitions = None);
    assert_eq!((steady.assignment, steady.heartbeat_interval_ms), (None, 1_500));
    a.leave(fixture, -1);
    assert_eq!(listed(fixture), "consumer Assigning");
    assert_eq!(b.beat(fixture), "4: t0 t1");
}

/// KAFKA-19449.
#[test]
fn own_pending_revocation_does_not_block_a_member() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    let mut b = Consumer::new("b");
    a.beat(fixture);
    b.beat(fixture);
    assert_eq!(a.beat(fixture), "2: t0");
    b.leave(fixture, -1);
    assert_eq!(a.beat(fixture), "4: t0 t1");
    assert_eq!(listed(fixture), "consumer Stable");
}

/// KAFKA-16249: a member that reports that it does not own a partition need not confirm that again.
#[test]
fn partition_that_was_never_taken_is_released_at_once() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    let mut b = Consumer::new("b");
    a.beat(fixture);
    b.beat(fixture);
    a.owned.clear();
    assert_eq!(a.beat(fixture), "3: t0");
    assert_eq!(b.beat(fixture), "3: t1");
}

#[test]
fn lost_responses_do_not_fence_a_member() {
    let fixture = &mut start(1, |_| {});
    let (a, mut b) = dynamic_pair(fixture);
    for (id, group_epoch) in [("x", 4), ("y", 5)] {
        Consumer::new(id).beat(fixture);
        assert_eq!(described(fixture).group_epoch, group_epoch);
        assert_eq!(a.clone().beat(fixture), "4: t0", "the member gets the epoch that it missed");
    }
    let foreign = b.owned.clone();
    assert_eq!(a.clone().error(fixture, |it| it.topic_partitions = Some(foreign)), ErrorCode::FencedMemberEpoch);
    assert_eq!(a.clone().error(fixture, |it| it.topic_partitions = None), ErrorCode::FencedMemberEpoch);
    for epoch in [1, 9] {
        assert_eq!(b.error(fixture, |it| it.member_epoch = epoch), ErrorCode::FencedMemberEpoch);
    }
    assert_eq!(Consumer::new("b").beat(fixture), "5: t1", "a fenced member joins again under its id");
}

#[test]
fn assignment_is_sent_again_on_a_new_connection() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    a.beat(fixture);
    Consumer::new("b").beat(fixture);
    assert_eq!(Consumer { conn: None, ..a.clone() }.beat(fixture), "2: t0");
    assert_eq!(a.beat_with(fixture, |it| it.topic_partitions = None), "2: t0");
}

#[test]
fn silent_member_is_removed_after_its_session_timeout() {
    let fixture = &mut start(1, |_| {});
    let (mut a, mut b) = dynamic_pair(fixture);
    fixture.pass(SESSION_MS - 100);
    assert_eq!(b.beat(fixture), "3: t1");
    fixture.pass(200);
    assert_eq!(b.beat(fixture), "4: t0 t1");
    assert_eq!(a.error(fixture, |_| {}), ErrorCode::UnknownMemberId);
}

#[test]
fn member_that_does_not_revoke_is_removed_after_its_rebalance_timeout() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    let mut b = Consumer::new("b");
    a.beat(fixture);
    b.beat(fixture);
    a.clone().beat(fixture);
    fixture.pass(REBALANCE_MS - 100);
    a.clone().beat(fixture);
    assert_eq!(b.beat(fixture), "3:");
    fixture.pass(200);
    assert_eq!(b.beat(fixture), "4: t0 t1");
    assert!(fixture.cluster.has_note("max.poll.interval.ms"));
}

#[test]
fn static_member_restarts_without_a_rebalance() {
    let fixture = &mut start(1, |_| {});
    let (mut a, mut b) = pair(fixture, Consumer::of_instance("a", "i"), Consumer::new("b"));
    let mut next = Consumer::of_instance("c", "i");
    assert_eq!(next.error(fixture, |_| {}), ErrorCode::UnreleasedInstanceId);
    assert_eq!(Consumer::of_instance("a", "i").beat(fixture), "3: t0", "the holder may repeat its join");
    a.clone().leave(fixture, -2);
    assert_eq!(b.beat(fixture), "3: t1");
    assert_eq!(next.beat(fixture), "3: t0");
    assert_eq!(a.error(fixture, |_| {}), ErrorCode::FencedInstanceId);
    assert_eq!([a.commit(fixture, 3, 0), next.commit(fixture, 3, 0)], [ErrorCode::UnknownMemberId, OK]);
    // franz-go omits the instance id.
    Consumer { instance: None, ..next }.leave(fixture, -2);
    fixture.pass(SESSION_MS - 100);
    assert_eq!(b.beat(fixture), "3: t1");
    fixture.pass(200);
    assert_eq!(b.beat(fixture), "4: t0 t1");
}

#[test]
fn operator_removes_a_static_member_by_its_instance_id() {
    let fixture = &mut start(1, |_| {});
    let (_, mut b) = pair(fixture, Consumer::of_instance("a", "i"), Consumer::new("b"));
    let member = |instance: &str| MemberIdentity { group_instance_id: Some(instance.into()), ..Default::default() };
    let request = LeaveGroupRequest { members: vec![member("i"), member("j")], ..leave("g", "") };
    let errors: Vec<_> =
        body_of!(LeaveGroup, fixture.ask(5, request)).members.iter().map(|it| code(it.error_code)).collect();
    assert_eq!(errors, [OK, ErrorCode::UnknownMemberId]);
    assert_eq!(b.beat(fixture), "4: t0 t1");
}

#[test]
fn target_is_computed_once_in_each_assignment_interval() {
    let fixture = &mut start(1, |cluster| {
        cluster.settings.group_protocols.consumer.members.assignment_interval_ms.default = 1_000
    });
    let mut a = Consumer::new("a");
    assert_eq!(a.beat(fixture), "2: t0 t1");
    assert_eq!([Consumer::new("b").beat(fixture), Consumer::new("c").beat(fixture)], ["2:", "2:"]);
    fixture.pass(900);
    assert_eq!(listed(fixture), "consumer Assigning");
    fixture.pass(200);
    assert_eq!(described(fixture).assignment_epoch, 4);
}

#[test]
fn coordinator_generates_the_member_id_in_version_0() {
    let fixture = &mut start(1, |_| {});
    let response = body_of!(ConsumerGroupHeartbeat, fixture.ask(0, Consumer::new("").request()));
    assert_eq!(response.member_id, Some(described(fixture).members.remove(0).member_id));
    assert_eq!(Consumer::new("").error(fixture, |_| {}), ErrorCode::InvalidRequest);
}

#[test]
fn large_group_is_assigned_by_jobs_and_written_in_few_entries() {
    let fixture = &mut start(1, |cluster| cluster.checks_invariants = false);
    assert_eq!(fixture.cluster.create_topic("wide", 30, 1), 0);
    let applied = |fixture: &GroupFixture| fixture.replica(fixture.node).applied.0;
    let before = applied(fixture);
    let mut members: Vec<Consumer> = (0..200).map(|nth| Consumer::new(&format!("m{nth}"))).collect();
    for _ in 0..4 {
        fixture.cluster.slow = |_| true;
        let subscribe = |it: &mut ConsumerGroupHeartbeatRequest| it.subscribed_topic_names = Some(vec!["wide".into()]);
        let conns: Vec<ConnId> = members.iter_mut().map(|member| member.send(fixture, subscribe)).collect();
        fixture.cluster.release_disk_commands();
        for (member, conn) in members.iter_mut().zip(conns) {
            assert_eq!(member.receive(fixture.awaits(conn).0).error_code, 0);
        }
    }
    let mut owned: Vec<i32> = members.iter().flat_map(|it| &it.owned).flat_map(|it| it.partitions.clone()).collect();
    owned.sort_unstable();
    assert_eq!(owned, (0..30).collect::<Vec<_>>());
    assert_eq!(listed(fixture), "consumer Stable");
    assert!(applied(fixture) - before <= 10, "{} entries", applied(fixture) - before);
}
