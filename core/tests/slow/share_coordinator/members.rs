//! Members join, are assigned initialized partitions, and leave.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::*;

use super::{OFFSETS, OK, Queues, assigned};
use crate::support::requests::{body_of, error_of};

fn describe(queues: &mut Queues, group: &str) -> DescribedShareGroup {
    let request = ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    body_of!(ShareGroupDescribe, queues.0.request(OFFSETS, 1, request)).groups.remove(0)
}

/// KAFKA-20742: a record that is produced after a member has its assignment is never skipped.
#[test]
fn start_offset_is_fixed_before_the_assignment_is_sent() {
    let mut queues = Queues::single();
    queues.produce(NodeId(1), ("t", 0), 3, 1);
    let joined = queues.heartbeat("g", "a", 0, &["t"]);
    assert_eq!((assigned(&joined), joined.heartbeat_interval_ms), (vec![], 5_000));
    queues.0.pass(100);
    let next = queues.heartbeat("g", "a", joined.member_epoch, &["t"]);
    assert_eq!((assigned(&next), next.heartbeat_interval_ms), (vec![0], 5_000));
    queues.produce(NodeId(1), ("t", 0), 2, 1);
    assert_eq!(queues.offsets("g"), ["t-0 3+2"]);
}

#[test]
fn unavailable_partition_does_not_delay_the_others() {
    let (mut queues, other) = Queues::split();
    queues.cut_off(other);
    assert_eq!(queues.join("g", "a", "split"), [0]);
    assert_eq!(queues.offsets("g"), ["split-0 0+0", "split-1 LEADER_NOT_AVAILABLE"]);
    queues.reconnect();
    assert_eq!(queues.join("g", "a", "split"), [0, 1]);
}

#[test]
fn group_config_selects_the_start_offset() {
    let mut queues = Queues::single();
    let now = queues.0.cluster.now.wall.0;
    queues.produce(NodeId(1), ("t", 0), 2, now - 7_200_000);
    queues.produce(NodeId(1), ("t", 0), 3, now - 600_000);
    for (reset, expected) in
        [("earliest", "t-0 0+5"), ("by_duration:PT1H", "t-0 2+3"), ("by_duration:pt0.5s", "t-0 5+0")]
    {
        assert_eq!(queues.configure(reset, "share.auto.offset.reset", reset).0, OK);
        queues.join(reset, "a", "t");
        assert_eq!(queues.offsets(reset), [expected]);
    }
}

#[test]
fn added_partition_starts_at_its_first_record() {
    let mut queues = Queues::single();
    queues.join("g", "a", "t");
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: Option::None }];
    queues.0.request(OFFSETS, 3, CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false });
    queues.0.pass(500);
    queues.produce(NodeId(1), ("t", 1), 4, 1);
    assert_eq!(queues.join("g", "a", "t"), [0, 1]);
    assert_eq!(queues.offsets("g"), ["t-0 0+0", "t-1 0+4"]);
}

#[test]
fn members_share_a_partition_and_keep_it_after_a_failover() {
    let mut queues = Queues::new(3, |_| {});
    for member in ["a", "b", "c", "a"] {
        assert_eq!(queues.join("g", member, "t"), [0]);
    }
    let before = describe(&mut queues, "g");
    assert_eq!((&*before.group_state, &*before.assignor_name, before.members.len()), ("Stable", "simple", 3));
    let coordinator = queues.0.leader(OFFSETS);
    queues.cut_off(coordinator);
    assert_eq!(describe(&mut queues, "g"), before);
    let epoch = before.members[0].member_epoch;
    assert_eq!(queues.heartbeat("g", "a", epoch, &["t"]).member_epoch, epoch);
}

#[test]
fn silent_member_is_removed_and_the_group_stays() {
    let mut queues =
        Queues::new(1, |cluster| cluster.settings.group_protocols.share.members.session_timeout_ms.default = 6_000);
    queues.join("g", "a", "t");
    queues.0.pass(6_500);
    let request = ListGroupsRequest { types_filter: vec!["share".into()], ..Default::default() };
    let listed = body_of!(ListGroups, queues.0.request(OFFSETS, 5, request)).groups.remove(0);
    assert_eq!([listed.group_type, listed.protocol_type, listed.group_state], ["share", "share", "Empty"]);
    assert_eq!(error_of(queues.heartbeat("g", "a", 3, &["t"]).error_code), UnknownMemberId);
    assert_eq!(queues.offsets("g"), ["t-0 0+0"]);
}

#[test]
fn invalid_heartbeats_change_nothing() {
    let mut queues = Queues::new(1, |cluster| cluster.settings.group_protocols.share.members.size_max = 1);
    queues.join("g", "a", "t");
    let before = describe(&mut queues, "g");
    let long_id = "m".repeat(37);
    for (group, member, epoch, topics, expected) in [
        ("g", "b", 0, &["t"][..], GroupMaxSizeReached),
        ("g", "a", 99, &["u"], FencedMemberEpoch),
        ("g", "a", -2, &["u"], InvalidRequest),
        ("g", "a", 0, &[], InvalidRequest),
        ("g", "", 0, &["t"], InvalidRequest),
        ("g", &long_id, 0, &["t"], InvalidRequest),
        ("", "a", 0, &["t"], InvalidRequest),
        ("missing", "a", 1, &["t"], GroupIdNotFound),
    ] {
        assert_eq!(error_of(queues.heartbeat(group, member, epoch, topics).error_code), expected, "{member} {epoch}");
    }
    assert_eq!(describe(&mut queues, "g"), before);
    assert_eq!(error_of(describe(&mut queues, "missing").error_code), GroupIdNotFound);
}

#[test]
fn group_of_another_type_is_not_found() {
    let mut queues = Queues::single();
    let commit = |queues: &mut Queues, group: &str| {
        let topic =
            OffsetCommitRequestTopic { name: "t".into(), partitions: vec![Default::default()], ..Default::default() };
        let request = OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
        error_of(body_of!(OffsetCommit, queues.0.request(OFFSETS, 9, request)).topics[0].partitions[0].error_code)
    };
    assert_eq!(commit(&mut queues, "classic"), OK);
    assert_eq!(error_of(queues.heartbeat("classic", "a", 0, &["t"]).error_code), GroupIdNotFound);
    assert_eq!(queues.alter("classic", ("t", 0), 0), GroupIdNotFound);
    assert_eq!(error_of(describe(&mut queues, "classic").error_code), GroupIdNotFound);
    assert_eq!(queues.alter("share", ("t", 0), 0), OK);
    assert_eq!(commit(&mut queues, "share"), GroupIdNotFound);
}
