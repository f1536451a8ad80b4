//! Acknowledgements, lock expiry and the delivery limit.

use tidelog_protocol::id::{NodeId, TopicId};

use super::support::*;
use crate::support::disk::writes_journal;

#[test]
fn only_released_records_are_delivered_again() {
    let mut queue = Queue::with_batches(&[5]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 5, &[]), "0-4x1");
    assert_eq!(queue.wait(&mut b, 5, &[]), "pending");
    assert_eq!(queue.acknowledge(&mut a, &[(0, 4, &[ACCEPT, RELEASE, REJECT, 0, RELEASE])]), "");
    assert_eq!(queue.response(&b), "1-1x2 4-4x2");
    let metrics = queue.cluster.metrics(NodeId(1));
    let counted = metrics.share_partitions;
    assert_eq!(
        [counted.delivered, counted.redelivered, counted.accepted, counted.released, counted.rejected],
        [7, 2, 1, 2, 1]
    );
    assert_eq!([counted.sessions, counted.partitions, counted.acquired_records, metrics.lags[0].lag], [2, 1, 2, 2]);
    assert_eq!(queue.progress(), (1, 2));
}

#[test]
fn invalid_acknowledgements_change_nothing() {
    let mut queue = Queue::with_batches(&[4, 2, 2]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!([queue.fetch(&mut a, 4, &[]), queue.fetch(&mut b, 2, &[])], ["0-3x1", "4-5x1"]);
    assert_eq!(queue.acknowledge(&mut a, &[(3, 3, &[ACCEPT])]), "");
    let before = queue.last_index();
    let valid: Batch<'_> = (0, 1, &[ACCEPT]);
    for (batch, expected) in [
        ((4, 4, &[ACCEPT][..]), "INVALID_RECORD_STATE"),
        ((2, 3, &[ACCEPT]), "INVALID_RECORD_STATE"),
        ((1, 2, &[ACCEPT]), "INVALID_RECORD_STATE"),
        ((0, 2, &[ACCEPT]), "INVALID_REQUEST"),
        ((2, 1, &[ACCEPT]), "INVALID_REQUEST"),
        ((2, 2, &[]), "INVALID_REQUEST"),
        ((2, 2, &[ACCEPT, ACCEPT]), "INVALID_REQUEST"),
        ((2, 2, &[5]), "INVALID_REQUEST"),
        ((2, 2, &[-1]), "INVALID_REQUEST"),
        ((6, 6, &[ACCEPT]), "INVALID_REQUEST"),
        ((2, i64::MAX, &[ACCEPT]), "INVALID_REQUEST"),
        ((i64::MIN, i64::MAX, &[ACCEPT]), "INVALID_REQUEST"),
    ] {
        assert_eq!(queue.acknowledge(&mut a, &[valid, batch]), expected, "{batch:?}");
    }
    let mut unflagged = a.acknowledge(&[(0, 0, &[RENEW])]);
    unflagged.is_renew_ack = false;
    assert_eq!(queue.call(&a, unflagged), "INVALID_REQUEST");
    for (topic_id, index, expected) in
        [(TopicId([9; 16]), 0, "UNKNOWN_TOPIC_ID"), (queue.topic_id("t"), -1, "UNKNOWN_TOPIC_OR_PARTITION")]
    {
        let mut request = a.acknowledge(&[]);
        request.topics = vec![topic(topic_id, index, &[valid])];
        assert_eq!(queue.call(&a, request), expected);
    }
    assert_eq!(queue.last_index(), before);
    assert_eq!(queue.fetch(&mut a, 2, &[valid, (4, 4, &[ACCEPT])]), "ack:INVALID_RECORD_STATE 6-7x1");
    assert_eq!(queue.acknowledge(&mut a, &[valid]), "");
}

#[test]
fn lock_expires_unless_it_is_renewed() {
    let mut queue = Queue::with_batches(&[2]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!([queue.fetch(&mut a, 2, &[]), queue.wait(&mut b, 2, &[])], ["0-1x1", "pending"]);
    queue.pass(LOCK_MS - 100);
    assert_eq!(queue.acknowledge(&mut a, &[(1, 1, &[RENEW])]), "");
    assert_eq!(queue.response(&b), "pending");
    queue.pass(200);
    assert_eq!(queue.response(&b), "0-0x2");
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, &[ACCEPT])]), "INVALID_RECORD_STATE");
    assert_eq!(queue.wait(&mut b, 2, &[(0, 0, &[ACCEPT])]), "pending");
    queue.pass(LOCK_MS - 300);
    assert_eq!(queue.response(&b), "pending");
    queue.pass(200);
    assert_eq!(queue.response(&b), "1-1x2");
    queue.configure("share.renew.acknowledge.enable", "false");
    assert_eq!(queue.acknowledge(&mut b, &[(1, 1, &[RENEW])]), "INVALID_RECORD_STATE");
}

/// KAFKA-19476: a lock that expired during an acknowledgement made the accepted record available again.
#[test]
fn lock_expiry_follows_the_acknowledgements_that_arrived_before_it() {
    let mut queue = Queue::with_batches(&[3]);
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 3, &[]), "0-2x1");
    queue.pass(LOCK_MS - 50);
    queue.cluster.slow = writes_journal;
    assert_eq!(queue.acknowledge(&mut a, &[(0, 1, &[ACCEPT, RENEW])]), "pending");
    queue.pass(100);
    queue.cluster.release_disk_commands();
    assert_eq!([queue.response(&a), queue.fetch(&mut b, 3, &[])], ["", "2-2x2"]);
}

#[test]
fn failing_records_come_in_smaller_groups_and_are_reported_at_the_delivery_limit() {
    let mut queue = Queue::with_batches(&[4]);
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 4, &[]), "0-3x1");
    for (first, last, expected) in [(0, 3, "0-3x2"), (0, 3, "0-3x3"), (0, 3, "0-1x4"), (0, 1, "0-0x5"), (0, 0, "1-1x5")]
    {
        assert_eq!(queue.fetch(&mut member, 4, &[(first, last, &[RELEASE])]), expected);
    }
    queue.pass(LOCK_MS + 100);
    queue.configure("share.delivery.count.limit", "2");
    assert_eq!(queue.fetch(&mut member, 4, &[]), "");
    assert_eq!(queue.cluster.log, ["g [o0..=o0]", "g [o1..=o1]", "g [o2..=o3]"]);
    assert_eq!(queue.cluster.metrics(NodeId(1)).share_partitions.delivery_limit_reached, 4);
    assert_eq!(queue.progress(), (4, 0));
}

#[test]
fn reset_forgets_locks_and_delivery_counts() {
    let mut queue = Queue::with_batches(&[3]);
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 3, &[]), "0-2x1");
    queue.reset("t", 1);
    assert_eq!(queue.fetch(&mut member, 3, &[(1, 1, &[ACCEPT])]), "ack:INVALID_RECORD_STATE 1-2x1");
    queue.reset("t", 99);
    assert_eq!(queue.progress(), (3, 0));
}
