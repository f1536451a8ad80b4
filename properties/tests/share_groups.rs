//! The checker of share groups, on short sequences of events.

use tidelog_client::AcknowledgeType::{self, Accept, Release, Renew};
use tidelog_properties::{ShareGroups, Stamp};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::messages::{
    AcknowledgementBatch, AcquiredRecords, ShareFetchPartition, ShareFetchPartitionResponse, ShareFetchRequest,
    ShareFetchResponse, ShareFetchTopic, ShareFetchTopicResponse,
};

const PARTITION: RaftGroupId = RaftGroupId(10);
const NODE: NodeId = NodeId(1);
/// The session epoch that opens a share session.
const OPEN_EPOCH: i32 = 0;
const LIMIT: i16 = 3;
const LOCK_MS: u64 = 8_000;

/// The events of members 1 and 2, each on the connection with its number. They are all about offset 0.
#[derive(Clone, Copy)]
enum Event {
    /// A fetch that gets the record with this delivery count, or nothing for 0.
    Fetch(u64, i16),
    Acknowledge(u64, AcknowledgeType),
    Gap(u64),
    Close(u64),
    Wait(u64),
    FaultsEnd,
    Finish,
}
use Event::{Acknowledge, Close, FaultsEnd, Fetch, Finish, Gap, Wait};

fn exchange(checker: &mut ShareGroups, now: u64, (member, epoch): (u64, i32), code: Option<i8>, count: i16) {
    let key = (NODE, ConnId(member), RequestId(0));
    let batch = code.map(|code| AcknowledgementBatch { acknowledge_types: vec![code], ..Default::default() });
    let partition = ShareFetchPartition { acknowledgement_batches: batch.into_iter().collect(), ..Default::default() };
    let request = ShareFetchRequest {
        group_id: Some("g".to_owned()),
        member_id: Some(member.to_string()),
        share_session_epoch: epoch,
        max_records: 1,
        topics: vec![ShareFetchTopic { partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    };
    checker.requested(key, &request.into(), &|_, _| Some(PARTITION));
    checker.at(Stamp::broker(now, NODE), now);
    let acquired = (count > 0).then(|| AcquiredRecords { delivery_count: count, ..Default::default() });
    let data = ShareFetchPartitionResponse { acquired_records: acquired.into_iter().collect(), ..Default::default() };
    let response = ShareFetchResponse {
        acquisition_lock_timeout_ms: LOCK_MS as i32,
        responses: vec![ShareFetchTopicResponse { partitions: vec![data], ..Default::default() }],
        ..Default::default()
    };
    checker.responded(key, &response.into(), &|_, _| Some(PARTITION));
}

#[track_caller]
fn assert_finds(events: &[Event], expected: &[&str]) {
    let mut checker = ShareGroups::new(Some(LIMIT));
    let mut now = 0;
    (1..=2).for_each(|member| exchange(&mut checker, now, (member, OPEN_EPOCH), None, 0));
    for event in events {
        checker.at(Stamp::broker(now, NODE), now);
        match *event {
            Fetch(member, count) => exchange(&mut checker, now, (member, 1), None, count),
            Acknowledge(member, kind) => exchange(&mut checker, now, (member, 1), Some(kind.code()), 0),
            Gap(member) => exchange(&mut checker, now, (member, 1), Some(0), 0),
            Close(member) => checker.closed(NODE, ConnId(member)),
            Wait(millis) => now += millis * 1_000,
            FaultsEnd => checker.expect_progress(),
            Finish => checker.finished("g", PARTITION, &[0], true),
        }
    }
    assert_eq!(checker.violations().iter().map(|it| it.kind).collect::<Vec<_>>(), expected);
}

#[test]
fn lock_holds_until_it_is_released_or_expires() {
    assert_finds(&[Fetch(1, 1), Wait(6_999), Fetch(2, 2)], &["lock-broken"]);
    assert_finds(&[Fetch(1, 1), Wait(7_000), Fetch(2, 2)], &[]);
    assert_finds(&[Fetch(1, 1), Wait(5_000), Acknowledge(1, Renew), Wait(5_000), Fetch(2, 2)], &["lock-broken"]);
    assert_finds(&[Fetch(1, 1), Acknowledge(1, Release), Fetch(2, 2)], &[]);
    assert_finds(&[Fetch(1, 1), Acknowledge(2, Release), Fetch(2, 2)], &["foreign-acknowledgement", "lock-broken"]);
    assert_finds(&[Fetch(1, 1), Close(1), Fetch(2, 2)], &[]);
}

#[test]
fn late_acknowledgement_fails_while_another_member_holds_the_record() {
    let taken_over = [Fetch(1, 1), Wait(LOCK_MS), Fetch(2, 2)];
    assert_finds(&[&taken_over[..], &[Acknowledge(1, Accept)]].concat(), &["foreign-acknowledgement"]);
    // An acknowledgement below the start offset succeeds without effect.
    assert_finds(&[&taken_over[..], &[Acknowledge(2, Accept), Acknowledge(1, Accept)]].concat(), &[]);
    assert_finds(&[&taken_over[..], &[Gap(2), Acknowledge(1, Accept)]].concat(), &[]);
}

#[test]
fn delivery_counts_rise_up_to_the_limit() {
    assert_finds(&[Fetch(1, 1), Close(1), Fetch(2, 1)], &["delivery-count"]);
    assert_finds(&[Fetch(1, 2), Close(1), Fetch(2, 1)], &["delivery-count"]);
    assert_finds(&[Fetch(1, LIMIT + 1)], &["delivery-count"]);
}

#[test]
fn accepted_record_is_not_delivered_again() {
    assert_finds(&[Fetch(1, 1), Acknowledge(1, Accept), Wait(LOCK_MS), Fetch(2, 2)], &["redelivered"]);
}

#[test]
fn record_is_finished_only_by_an_acknowledgement_or_the_limit() {
    assert_finds(&[Finish], &["share-skip"]);
    assert_finds(&[Fetch(1, 1), Acknowledge(1, Release), Finish], &["share-skip"]);
    assert_finds(&[Fetch(1, 1), Acknowledge(1, Accept), Finish], &[]);
    assert_finds(&[Fetch(1, LIMIT), Finish], &[]);
}

#[test]
fn expired_record_is_delivered_again_once_faults_have_ended() {
    let late = [Fetch(1, 1), Wait(LOCK_MS + 2_001), Fetch(2, 0), Wait(1_000), Fetch(2, 0)];
    assert_finds(&late, &[]);
    assert_finds(&[&[FaultsEnd][..], &late].concat(), &["share-late"]);
}
