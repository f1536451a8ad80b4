//! Consumer offsets in transactions.

use tidelog_protocol::id::{NodeId, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::ErrorCode::*;
use tidelog_protocol::kafka::messages::*;

use super::support::{Fixture, OFFSETS, OK, Producer, STATE};
use crate::support::requests::{body_of, error_of};

pub(super) fn commit_request(producer: Producer, offset: i64) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    TxnOffsetCommitRequest {
        transactional_id: producer.name.into(),
        group_id: "g".into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn commit_by_id(producer: Producer, offset: i64, id: TopicId) -> TxnOffsetCommitRequest {
    let mut request = commit_request(producer, offset);
    request.topics[0].topic_id = id;
    request
}

impl Fixture {
    fn topic_id(&self) -> TopicId {
        self.cluster.nodes[&NodeId(1)].broker.inspect().topic("t").unwrap().0
    }

    pub(super) fn add_offsets(&mut self, producer: Producer) {
        let request = AddOffsetsToTxnRequest {
            transactional_id: producer.name.into(),
            group_id: "g".into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
        };
        assert_eq!(body_of!(AddOffsetsToTxn, self.request(STATE, 3, request)).error_code, 0);
    }

    pub(super) fn send_offsets(&mut self, version: i16, request: TxnOffsetCommitRequest) -> ErrorCode {
        error_of(body_of!(TxnOffsetCommit, self.request(OFFSETS, version, request)).topics[0].partitions[0].error_code)
    }

    pub(super) fn committed(&mut self, require_stable: bool) -> Result<i64, ErrorCode> {
        let topics = Some(vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
        let request = OffsetFetchRequest { group_id: "g".into(), topics, require_stable, ..Default::default() };
        let result = body_of!(OffsetFetch, self.request(OFFSETS, 7, request)).topics.remove(0).partitions.remove(0);
        if result.error_code == 0 { Ok(result.committed_offset) } else { Err(error_of(result.error_code)) }
    }
}

#[test]
fn offset_is_pending_until_its_transaction_commits() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    for (offset, commit, before, after) in [(5, true, -1, 5), (9, false, 5, 5)] {
        fixture.add_offsets(producer);
        assert_eq!(fixture.send_offsets(3, commit_request(producer, offset)), OK);
        assert_eq!([fixture.committed(false), fixture.committed(true)], [Ok(before), Err(UnstableOffsetCommit)]);
        let delete = DeleteGroupsRequest { groups_names: vec!["g".into()] };
        assert_eq!(
            error_of(body_of!(DeleteGroups, fixture.request(OFFSETS, 2, delete)).results[0].error_code),
            NonEmptyGroup
        );
        fixture.end(producer, commit).unwrap();
        assert_eq!(fixture.committed(true), Ok(after));
    }
}

#[test]
fn only_version_5_adds_the_partition_by_itself() {
    let mut fixture = Fixture::single();
    let other = fixture.init("b", false);
    fixture.add_offsets(other);
    let producer = fixture.init("a", true);
    assert_eq!(fixture.send_offsets(3, commit_request(producer, 1)), InvalidTxnState);
    assert_eq!(fixture.send_offsets(4, commit_request(producer, 2)), TransactionAbortable);
    assert_eq!(fixture.send_offsets(5, commit_request(producer, 3)), OK);
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.send_offsets(5, commit_request(producer, 4)), InvalidProducerEpoch);
    assert_eq!(fixture.committed(true), Ok(3));
}

#[test]
fn version_6_commits_by_topic_id_and_reports_a_missing_group() {
    let mut fixture = Fixture::single();
    let other = fixture.init("b", false);
    fixture.add_offsets(other);
    let producer = fixture.init("a", true);
    let id = fixture.topic_id();
    let mut of_member = commit_by_id(producer, 1, id);
    (of_member.member_id, of_member.generation_id) = ("m".into(), 1);
    assert_eq!(fixture.send_offsets(5, of_member.clone()), IllegalGeneration);
    assert_eq!(fixture.send_offsets(6, of_member), GroupIdNotFound);
    let response = body_of!(TxnOffsetCommit, fixture.request(OFFSETS, 6, commit_by_id(producer, 2, id)));
    assert_eq!((response.topics[0].topic_id, response.topics[0].partitions[0].error_code), (id, 0));
    let mut without_group = commit_by_id(producer, 3, id);
    without_group.group_id.clear();
    assert_eq!(fixture.send_offsets(6, without_group), InvalidGroupId);
    for unknown in [TopicId::ZERO, TopicId([7; 16])] {
        assert_eq!(fixture.send_offsets(6, commit_by_id(producer, 3, unknown)), UnknownTopicId);
    }
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.committed(true), Ok(2));
}

#[test]
fn commit_of_a_fenced_member_leaves_nothing_pending() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.add_offsets(producer);
    let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }];
    let (group_id, protocol_type) = ("g".into(), "consumer".into());
    let join = JoinGroupRequest {
        group_id,
        protocol_type,
        protocols,
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        ..Default::default()
    };
    let member = body_of!(JoinGroup, fixture.request(OFFSETS, 3, join)).member_id;
    let from = |member: &str, generation| {
        let mut request = commit_request(producer, 7);
        (request.member_id, request.generation_id) = (member.into(), generation);
        request
    };
    assert_eq!(fixture.send_offsets(3, from(&member, 0)), IllegalGeneration);
    assert_eq!(fixture.send_offsets(3, from("other", 1)), UnknownMemberId);
    assert_eq!(fixture.committed(true), Ok(-1));
    assert_eq!([fixture.send_offsets(3, from(&member, 1)), fixture.send_offsets(3, from("", -1))], [OK; 2]);
}

#[test]
fn pending_offset_survives_a_restart_and_does_not_replace_a_later_commit() {
    let mut fixture = Fixture::new(1, |cluster| cluster.settings.checkpoint_bytes = 1);
    let producer = fixture.init("a", false);
    fixture.add_offsets(producer);
    fixture.send_offsets(3, commit_request(producer, 5));
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 8, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    fixture.request(OFFSETS, 8, OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() });
    fixture.pass(200);
    fixture.cluster.restart(NodeId(1));
    assert_eq!(fixture.committed(true), Err(UnstableOffsetCommit));
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.committed(true), Ok(8));
}

#[test]
fn pending_offset_survives_a_change_of_group_type_and_member_epochs_fence_producers() {
    let mut fixture = Fixture::single();
    let producer = fixture.init("a", false);
    fixture.add_offsets(producer);
    assert_eq!(fixture.send_offsets(3, commit_request(producer, 5)), OK);
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(body_of!(ConsumerGroupHeartbeat, fixture.request(OFFSETS, 1, join)).member_epoch, 2);
    assert_eq!(fixture.committed(true), Err(UnstableOffsetCommit));
    for (member, epoch, expected) in
        [("m", 1, IllegalGeneration), ("x", 2, UnknownMemberId), ("", -1, OK), ("m", 2, OK)]
    {
        let mut request = commit_request(producer, 9);
        request.member_id = member.into();
        request.generation_id = epoch;
        assert_eq!(fixture.send_offsets(3, request), expected);
    }
    let mut stale = commit_by_id(producer, 10, fixture.topic_id());
    (stale.member_id, stale.generation_id) = ("m".into(), 1);
    assert_eq!(fixture.send_offsets(6, stale), StaleMemberEpoch);
    fixture.end(producer, true).unwrap();
    assert_eq!(fixture.committed(true), Ok(9));
}
