//! The checker of partition ownership in groups of the consumer protocol.

use tidelog_properties::fields::Topic;
use tidelog_properties::ownership::{Ownership, RequestKey};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, RequestId, TopicId};
use tidelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupHeartbeatAssignment, GroupHeartbeatTopic,
    HeartbeatRequest, HeartbeatResponse, OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic, SyncGroupRequest,
    SyncGroupResponse,
};

const SECOND: u64 = 1_000_000;
/// The heartbeats of each member after which the checker expects a group to have converged.
const CONVERGENCE_HEARTBEATS: u64 = 10;
const KEY: RequestKey = (NodeId(1), ConnId(1), RequestId(1));

/// Every topic has two partitions.
fn partitions(_: Topic<'_>, index: i32) -> Option<RaftGroupId> {
    [RaftGroupId(10), RaftGroupId(11)].get(index as usize).copied()
}

fn topics(indexes: &[i32]) -> Vec<GroupHeartbeatTopic> {
    let topic = GroupHeartbeatTopic { topic_id: TopicId::ZERO, partitions: indexes.to_vec() };
    vec![topic]
}

/// Reports a heartbeat with an epoch and the owned partitions, and its response with an epoch and the assignment.
fn heartbeat(checker: &mut Ownership, member: &str, sent: (i32, &[i32]), received: (i32, &[i32])) {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: member.to_owned(),
        member_epoch: sent.0,
        topic_partitions: Some(topics(sent.1)),
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        ..Default::default()
    };
    checker.requested(KEY, &request.into(), false, &partitions);
    let assignment = GroupHeartbeatAssignment { topic_partitions: topics(received.1) };
    let response =
        ConsumerGroupHeartbeatResponse { member_epoch: received.0, assignment: Some(assignment), ..Default::default() };
    checker.responded(KEY, &response.into(), &partitions);
}

fn kinds(checker: &Ownership) -> Vec<&'static str> {
    checker.violations().iter().map(|violation| violation.kind).collect()
}

/// Returns a group in which member `a` has been asked to revoke partition 1.
fn revoking() -> Ownership {
    let mut checker = Ownership::new();
    heartbeat(&mut checker, "a", (0, &[]), (1, &[0, 1]));
    heartbeat(&mut checker, "b", (0, &[]), (2, &[]));
    heartbeat(&mut checker, "a", (1, &[0, 1]), (1, &[0]));
    checker
}

#[test]
fn partition_moves_only_after_it_is_revoked_or_its_owner_is_removed() {
    let after = |step: fn(&mut Ownership)| {
        let mut checker = revoking();
        step(&mut checker);
        heartbeat(&mut checker, "b", (2, &[]), (2, &[1]));
        kinds(&checker)
    };
    assert_eq!(after(|_| {}), ["two-owners"]);
    assert_eq!(after(|checker| heartbeat(checker, "a", (1, &[0]), (2, &[0]))), [""; 0]);
    assert_eq!(after(|checker| checker.removed("g", "a")), [""; 0]);
}

#[test]
fn former_owner_cannot_commit_with_its_old_epoch() {
    let mut checker = revoking();
    heartbeat(&mut checker, "a", (1, &[0]), (2, &[0]));
    heartbeat(&mut checker, "b", (2, &[]), (2, &[1]));
    for (partition_index, expected) in [(0, &[][..]), (1, &["fenced-commit"])] {
        let sent = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: "g".to_owned(),
            member_id: "a".to_owned(),
            generation_id: 1,
            topics: vec![OffsetCommitRequestTopic { partitions: sent, ..Default::default() }],
            ..Default::default()
        };
        checker.requested(KEY, &request.into(), false, &partitions);
        let results = vec![OffsetCommitResponsePartition { partition_index, ..Default::default() }];
        let topics = vec![OffsetCommitResponseTopic { partitions: results, ..Default::default() }];
        checker.responded(KEY, &OffsetCommitResponse { topics, ..Default::default() }.into(), &partitions);
        assert_eq!(kinds(&checker), expected);
    }
}

#[test]
fn undisturbed_group_must_assign_every_partition() {
    for (of_b, expected) in [(&[1][..], &[][..]), (&[], &["not-converged"])] {
        let mut checker = revoking();
        checker.expect_convergence(SECOND);
        for second in 1..=CONVERGENCE_HEARTBEATS {
            assert!(checker.is_clean());
            checker.at(second * SECOND);
            heartbeat(&mut checker, "a", (2, &[0]), (2, &[0]));
            heartbeat(&mut checker, "b", (2, of_b), (2, of_b));
        }
        assert_eq!(kinds(&checker), expected);
    }
}

#[test]
fn group_with_a_classic_member_must_converge_too() {
    for (of_a, expected) in [(&[0, 1][..], &[][..]), (&[0], &["not-converged"])] {
        let mut checker = Ownership::new();
        let sync =
            SyncGroupRequest { group_id: "g".into(), member_id: "c".into(), generation_id: 2, ..Default::default() };
        checker.requested(KEY, &sync.into(), false, &partitions);
        checker.responded(KEY, &SyncGroupResponse::default().into(), &partitions);
        checker.expect_convergence(SECOND);
        for second in 0..=CONVERGENCE_HEARTBEATS {
            checker.at(second * SECOND);
            let classic = HeartbeatRequest {
                group_id: "g".into(),
                member_id: "c".into(),
                generation_id: 2,
                ..Default::default()
            };
            checker.requested(KEY, &classic.into(), false, &partitions);
            checker.responded(KEY, &HeartbeatResponse::default().into(), &partitions);
            heartbeat(&mut checker, "a", (2, of_a), (2, of_a));
        }
        assert_eq!(kinds(&checker), expected);
    }
}
