//! Start offsets are altered and deleted through intents that outlive their coordinator.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::{
    DeleteTopicsRequest, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
};

use super::{OFFSETS, OK, Queues};
use crate::support::requests::body_of;

#[test]
fn offsets_change_only_without_members() {
    let mut queues = Queues::single();
    queues.produce(NodeId(1), ("t", 0), 5, 1);
    queues.join("g", "a", "t");
    assert_eq!(
        [queues.alter("g", ("t", 0), 1), queues.delete_offsets("g", "t"), queues.delete("g")],
        [NonEmptyGroup; 3]
    );
    queues.leave("g", "a");
    assert_eq!(queues.offsets("g"), ["t-0 5+0"]);
    assert_eq!([queues.alter("g", ("t", 0), 1), queues.alter("g", ("u", 0), 9)], [OK; 2]);
    queues.0.cluster.restart(NodeId(1));
    queues.0.cluster.ready();
    queues.join("g", "a", "t");
    queues.leave("g", "a");
    assert_eq!(queues.offsets("g"), ["t-0 1+4", "u-0 0+0"]);
    assert_eq!(queues.delete_offsets("g", "t"), OK);
    assert_eq!(queues.offsets("g"), ["u-0 0+0"]);
    queues.join("g", "a", "t");
    assert_eq!(queues.offsets("g"), ["t-0 5+0", "u-0 0+0"]);
}

#[test]
fn partition_that_is_listed_repeatedly_is_described_once() {
    let mut queues = Queues::single();
    queues.produce(NodeId(1), ("t", 0), 5, 1);
    assert_eq!(queues.alter("g", ("t", 0), 2), OK);
    let topic = DescribeShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions: vec![0; 4_000] };
    let group =
        DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: Some(vec![topic.clone(), topic]) };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let group = body_of!(DescribeShareGroupOffsets, queues.0.request(OFFSETS, 1, request)).groups.remove(0);
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    assert_eq!(partitions.map(|it| (it.start_offset, it.lag)).collect::<Vec<_>>(), [(2, 3)]);
}

#[test]
fn invalid_changes_are_rejected() {
    let mut queues = Queues::single();
    assert_eq!(queues.delete_offsets("g", "t"), GroupIdNotFound);
    assert_eq!(queues.alter("", ("t", 0), 0), InvalidGroupId);
    assert_eq!(queues.alter("g", ("t", 0), -1), InvalidRequest);
    for partition in [("t", 1), ("t", -1), ("missing", 0)] {
        assert_eq!(queues.alter("g", partition, 0), UnknownTopicOrPartition);
    }
    assert_eq!([queues.delete_offsets("g", "t"), queues.delete_offsets("g", "missing")], [UnknownTopicOrPartition; 2]);
    assert_eq!(queues.offsets("g"), [""; 0]);
}

#[test]
fn deleted_group_starts_anew() {
    let mut queues = Queues::single();
    queues.produce(NodeId(1), ("t", 0), 5, 1);
    assert_eq!(queues.alter("g", ("t", 0), 2), OK);
    assert_eq!([queues.delete("g"), queues.delete("g")], [OK, GroupIdNotFound]);
    queues.join("g", "a", "t");
    assert_eq!(queues.offsets("g"), ["t-0 5+0"]);
}

#[test]
fn new_coordinator_carries_out_a_stored_intent() {
    let (mut queues, other) = Queues::split();
    queues.produce(other, ("split", 1), 5, 1);
    queues.cut_off(other);
    assert_eq!(queues.alter("g", ("split", 1), 2), CoordinatorNotAvailable);
    let coordinator = queues.0.leader(OFFSETS);
    queues.0.cluster.cut_off = [coordinator].into();
    queues.0.pass(3_000);
    assert_eq!(queues.offsets("g"), ["split-1 2+3"]);
}

/// The deletion of `a` reaches the partition first, and raises its watermark above the older intent of `b`.
#[test]
fn intent_behind_a_deletion_is_written_again() {
    let (mut queues, other) = Queues::split();
    queues.produce(other, ("split", 1), 5, 1);
    assert_eq!(queues.alter("a", ("split", 1), 1), OK);
    queues.0.cluster.cut_off.insert(other);
    assert_eq!([queues.alter("b", ("split", 1), 2), queues.delete("a")], [CoordinatorNotAvailable; 2]);
    // A new coordinator sends the intents in the order of the group ids.
    let coordinator = queues.0.leader(OFFSETS);
    queues.0.cluster.cut_off = [coordinator].into();
    queues.0.pass(4_000);
    assert_eq!((queues.offsets("a"), queues.offsets("b")), (vec![], vec!["split-1 2+3".to_owned()]));
    assert_eq!(queues.delete("a"), OK);
}

#[test]
fn deleting_a_topic_ends_the_intents_for_it() {
    let (mut queues, other) = Queues::split();
    queues.cut_off(other);
    assert_eq!([queues.alter("g", ("split", 1), 0), queues.delete("g")], [CoordinatorNotAvailable; 2]);
    let request = DeleteTopicsRequest { topic_names: vec!["split".into()], timeout_ms: 1_000, ..Default::default() };
    queues.0.request(OFFSETS, 5, request);
    assert_eq!(queues.delete("g"), OK);
}

#[test]
fn partition_holds_a_limited_number_of_groups() {
    let mut queues = Queues::single();
    for group in 0..64 {
        assert_eq!(queues.alter(&group.to_string(), ("t", 0), 0), OK);
    }
    assert_eq!(queues.alter("altered", ("t", 0), 0), GroupMaxSizeReached);
    let epoch = queues.heartbeat("joined", "a", 0, &["t"]).member_epoch;
    queues.0.pass(1_000);
    let rejected = queues.heartbeat("joined", "a", epoch, &["t"]);
    assert_eq!(rejected.error_code, GroupMaxSizeReached.code());
    assert!(rejected.error_message.is_some_and(|it| it.contains("t-0 has 64 share groups")));
    assert_eq!(queues.join("joined", "other", "missing"), [0; 0]);
    assert!(queues.0.cluster.has_note("has 64 share groups"));
    assert_eq!(queues.delete("0"), OK);
    assert_eq!(queues.join("joined", "a", "t"), [0]);
    assert_eq!(queues.offsets("altered"), [""; 0]);
}
