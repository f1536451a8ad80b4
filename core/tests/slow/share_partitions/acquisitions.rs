//! Which records a fetch acquires, and when.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Timestamp;

use super::support::*;
use crate::support::disk::writes_journal;
use crate::support::requests::{body_of, error_of, start_at};
use crate::transactions::support::OFFSETS;

#[test]
fn members_get_different_records_in_whole_batches_unless_the_limit_is_strict() {
    let mut queue = Queue::with_batches(&[3, 3, 3, 3]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 4, &[]), "0-5x1");
    let mut strict = b.fetch(2, &[]);
    strict.share_acquire_mode = 1;
    assert_eq!(queue.call(&b, strict), "6-7x1");
    let mut in_small_batches = c.fetch(10, &[]);
    in_small_batches.batch_size = 1;
    assert_eq!(queue.call(&c, in_small_batches), "8-8x1 9-11x1");
    assert_eq!(queue.fetch(&mut a, 4, &[]), "");
    assert_eq!(queue.progress(), (0, 12));
}

#[test]
fn fetch_gets_one_batch_beyond_max_bytes_and_nothing_for_a_limit_of_zero() {
    let mut queue = Queue::with_batches(&[2, 2]);
    let mut member = queue.member("a");
    for (max_records, max_bytes, expected) in [(0, 1, ""), (9, 0, ""), (9, 1, "0-1x1")] {
        let mut request = member.waiting_fetch(max_records, &[]);
        request.max_bytes = max_bytes;
        assert_eq!(queue.call(&member, request), expected);
    }
}

#[test]
fn idle_members_add_no_entries_and_are_served_in_order() {
    let mut queue = Queue::with_batches(&[]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|id| queue.member(id));
    let before = queue.last_index();
    assert_eq!(queue.fetch(&mut c, 1, &[]), "");
    assert_eq!([queue.wait(&mut b, 1, &[]), queue.wait(&mut a, 1, &[])], ["pending"; 2]);
    queue.pass(LOCK_MS);
    assert_eq!(queue.last_index(), before);
    queue.append(&[1]);
    assert_eq!([queue.response(&a), queue.response(&b)], ["pending", "0-0x1"]);
}

#[test]
fn fetch_below_min_bytes_holds_no_records_while_it_waits() {
    let mut queue = Queue::with_batches(&[1]);
    let [mut patient, mut other] = ["a", "b"].map(|id| queue.member(id));
    let with_minimum = |member: &mut Member| {
        let mut request = member.fetch(100, &[]);
        (request.min_bytes, request.max_wait_ms) = (200, 500);
        request
    };
    let request = with_minimum(&mut patient);
    assert_eq!(queue.call(&patient, request), "pending");
    assert_eq!(queue.fetch(&mut other, 1, &[]), "0-0x1");
    queue.append(&[1, 1]);
    assert_eq!(queue.response(&patient), "pending");
    queue.append(&[1]);
    assert_eq!(queue.response(&patient), "1-3x1");
    let request = with_minimum(&mut patient);
    queue.send(&patient, request);
    queue.append(&[1]);
    queue.pass(500);
    assert_eq!(queue.response(&patient), "4-4x1");
}

/// KAFKA-19227: the acknowledgements in a ShareFetch did not wake the fetches that waited for the lock limit.
#[test]
fn acknowledgement_in_a_fetch_wakes_the_fetches_behind_the_lock_limit() {
    let mut queue = Queue::with_lock_limit(1, 4);
    queue.append(&[2; 4]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 10, &[]), "0-3x1");
    assert_eq!(queue.wait(&mut b, 2, &[]), "pending");
    let before = queue.last_index();
    assert_eq!(queue.wait(&mut a, 10, &[(0, 3, &[ACCEPT])]), "6-7x1");
    assert_eq!(queue.response(&b), "4-5x1");
    assert_eq!(queue.last_index(), before.next(), "one entry has the acknowledgement and both acquisitions");
}

/// KAFKA-17210: a fetch without partitions blocked later ones, and finished records used up the lock limit.
#[test]
fn empty_fetch_and_finished_records_block_no_other_fetch() {
    let mut queue = Queue::with_lock_limit(1, 3);
    queue.append(&[1; 6]);
    let [mut slow, mut fast, mut empty] = ["a", "b", "c"].map(|id| queue.member(id));
    let mut request = empty.waiting_fetch(1, &[]);
    request.topics.clear();
    assert_eq!(queue.call(&empty, request), "");
    assert_eq!(queue.fetch(&mut slow, 1, &[]), "0-0x1");
    assert_eq!(queue.fetch(&mut fast, 9, &[]), "1-2x1");
    assert_eq!(queue.fetch(&mut fast, 9, &[(1, 2, &[ACCEPT])]), "3-4x1");
    assert_eq!(queue.progress(), (0, 4));
}

#[test]
fn operations_of_a_hundred_members_share_an_entry() {
    let mut queue = Queue::with_batches(&[200]);
    let mut members: Vec<_> = (0..100).map(|id| queue.member(&id.to_string())).collect();
    for round in 0..2 {
        let before = queue.last_index();
        queue.cluster.slow = writes_journal;
        for (offset, member) in (0..).zip(&mut members) {
            let accepted = [(offset, offset, &[ACCEPT][..])];
            let mut request = member.waiting_fetch(1, &accepted[..round]);
            request.share_acquire_mode = 1;
            assert_eq!(queue.call(member, request), "pending");
        }
        queue.cluster.release_disk_commands();
        for (offset, member) in (100 * round..).zip(&members) {
            assert_eq!(queue.response(member), format!("{offset}-{offset}x1"));
        }
        assert_eq!(queue.last_index().0, before.0 + 2, "the first member's entry, and one for the others");
    }
}

#[test]
fn no_partition_of_a_session_starves() {
    let mut queue = Queue::with_batches(&[1; 4]);
    queue.reset("u", 0);
    queue.append_values("u", &["x"; 7], 1);
    let mut member = queue.member("a");
    let mut request = member.fetch(1, &[]);
    request.topics.push(topic(queue.topic_id("u"), 0, &[]));
    let mut responses = [queue.call(&member, request), queue.fetch(&mut member, 1, &[])];
    responses.sort();
    assert_eq!(responses, ["0-0x1", "0-6x1"]);
}

#[test]
fn read_committed_group_skips_aborted_records_and_waits_for_open_transactions() {
    let mut queue = Queue::with_lock_limit(1, 1);
    queue.configure("share.isolation.level", "read_committed");
    let [aborting, committing] = ["aborting", "committing"].map(|name| queue.init(name, false));
    (0..3).for_each(|sequence| queue.write(aborting, "t", sequence, "aborted"));
    queue.write(committing, "t", 0, "committed");
    queue.end(aborting, false).unwrap();
    let mut member = queue.member("a");
    assert_eq!(queue.wait(&mut member, 10, &[]), "pending");
    let conn = queue.cluster.connect_to(NodeId(1));
    queue.cluster.send(NodeId(1), conn, 3, &committing.end_request(true).into());
    assert_eq!(queue.response(&member), "3-3x1");
    assert_eq!(queue.acknowledge(&mut member, &[(3, 3, &[ACCEPT])]), "");
    assert_eq!(queue.progress(), (6, 0));
}

#[test]
fn read_uncommitted_group_gets_aborted_records_but_no_markers() {
    let mut queue = Queue::with_batches(&[]);
    let producer = queue.init("p", false);
    queue.write(producer, "t", 0, "aborted");
    queue.end(producer, false).unwrap();
    queue.write(producer, "t", 1, "open");
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 10, &[]), "0-0x1 2-2x1");
}

/// KAFKA-19476: a release that was in progress brought back records that retention had archived.
#[test]
fn retention_archives_held_records_whatever_is_in_flight() {
    let mut queue = Queue::with_batches(&[4, 4]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 4, &[]), "0-3x1");
    queue.cluster.slow = writes_journal;
    let conn = queue.cluster.connect_to(NodeId(1));
    queue.cluster.send(NodeId(1), conn, 2, &start_at(2).into());
    assert_eq!(queue.acknowledge(&mut a, &[(0, 3, &[RELEASE])]), "pending");
    assert_eq!(queue.wait(&mut b, 4, &[]), "pending");
    queue.cluster.release_disk_commands();
    assert_eq!([queue.response(&a), queue.response(&b)], ["", "2-3x2"]);
    queue.request("t", 2, start_at(6));
    assert_eq!(queue.fetch(&mut b, 4, &[(2, 3, &[RELEASE])]), "6-7x1");
}

#[test]
fn compacted_offsets_are_archived_and_the_rest_is_read_from_disk() {
    let mut queue =
        Queue::new(1, |cluster| (cluster.settings.segment_bytes_max, cluster.settings.tail_bytes) = (1_024, 1));
    queue.alter_config((2, "t"), "cleanup.policy", "compact");
    queue.alter_config((2, "t"), "min.cleanable.dirty.ratio", "0");
    for key in ["kept", "old", "old", "old", "old", "last"] {
        let mut batch = Builder::new();
        batch.push(Timestamp(1), Some(key.as_bytes()), Some(&[b'x'; 600]), &[]);
        queue.append_batch("t", batch.build());
    }
    queue.pass(5_000);
    let mut member = queue.member("a");
    let mut acquired = Vec::new();
    while acquired.len() < 3 {
        let mut request = member.waiting_fetch(1, &[]);
        request.share_acquire_mode = 1;
        acquired.push(queue.call(&member, request));
    }
    assert_eq!(acquired, ["0-0x1", "4-4x1", "5-5x1"]);
    assert_eq!(queue.progress(), (0, 3));
}

#[test]
fn fetch_waits_two_seconds_for_the_state_of_a_partition() {
    let mut queue = Queue::without_state(1, |_| {});
    queue.append(&[1]);
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 1, &[]), "pending");
    queue.pass(2_000);
    assert_eq!(queue.response(&member), "NOT_LEADER_OR_FOLLOWER");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 0, &[ACCEPT])]), "UNKNOWN_TOPIC_OR_PARTITION");
}

/// KAFKA-20742: the start offset was chosen at the first fetch, so records written after the assignment were skipped.
#[test]
fn start_offset_is_fixed_before_a_member_gets_its_assignment() {
    for (reset, expected) in
        [("earliest", "0-3x1"), ("latest", "3-3x1"), ("by_duration:PT1H", "2-3x1"), ("by_duration:PT1S", "3-3x1")]
    {
        let mut queue = Queue::without_state(1, |_| {});
        queue.configure("share.auto.offset.reset", reset);
        queue.append(&[1]);
        let mut batch = Builder::new();
        batch.push(Timestamp(1), None, Some(b"old"), &[]);
        batch.push(Timestamp(queue.cluster.now.wall.0 - 60_000), None, Some(b"recent"), &[]);
        queue.append_batch("t", batch.build());
        let mut heartbeat = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "a".into(),
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        let is_assigned = (0..20).any(|_| {
            let response = body_of!(ShareGroupHeartbeat, queue.request(OFFSETS, 1, heartbeat.clone()));
            assert_eq!(error_of(response.error_code), OK);
            heartbeat.member_epoch = response.member_epoch;
            let is_assigned = response.assignment.is_some_and(|it| !it.topic_partitions.is_empty());
            queue.pass(if is_assigned { 0 } else { 200 });
            is_assigned
        });
        assert!(is_assigned);
        queue.append(&[1]);
        let mut member = queue.member("a");
        assert_eq!(queue.fetch(&mut member, 10, &[]), expected, "{reset}");
    }
}
