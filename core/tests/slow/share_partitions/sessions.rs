//! Share sessions: their epochs, their end, and their limits.

use tidelog_protocol::id::{NodeId, TopicId};
use tidelog_protocol::kafka::messages::*;

use super::support::*;
use crate::support::disk::writes_journal;

#[test]
fn invalid_requests_leave_the_session_as_it_is() {
    let mut queue = Queue::with_batches(&[1, 1]);
    let mut member = queue.member("a");
    assert_eq!(queue.acknowledge(&mut member.clone(), &[]), "INVALID_SHARE_SESSION_EPOCH");
    assert_eq!(queue.fetch(&mut member, 1, &[]), "0-0x1");
    type Change = fn(&mut ShareFetchRequest);
    let changes: [(Change, &str); 11] = [
        (|it| it.share_session_epoch = 2, "INVALID_SHARE_SESSION_EPOCH"),
        (|it| it.share_session_epoch = -2, "INVALID_SHARE_SESSION_EPOCH"),
        (|it| it.share_session_epoch = 0, "INVALID_REQUEST"),
        (|it| it.member_id = Some("other".into()), "SHARE_SESSION_NOT_FOUND"),
        (|it| it.group_id = Some("other".into()), "SHARE_SESSION_NOT_FOUND"),
        (|it| it.member_id = Some("m".repeat(37)), "INVALID_REQUEST"),
        (|it| it.member_id = None, "INVALID_REQUEST"),
        (|it| it.group_id = None, "INVALID_REQUEST"),
        (|it| it.is_renew_ack = true, "INVALID_REQUEST"),
        (|it| it.share_acquire_mode = 2, "INVALID_REQUEST"),
        (|it| it.topics.extend((0..2_000).map(|index| topic(TopicId([9; 16]), index, &[]))), "INVALID_REQUEST"),
    ];
    for (change, expected) in changes {
        let mut request = member.clone().fetch(1, &[(0, 0, &[RELEASE])]);
        change(&mut request);
        assert_eq!(queue.call(&member, request), expected);
    }
    assert_eq!(queue.fetch(&mut member, 1, &[(0, 0, &[ACCEPT])]), "1-1x1");
}

#[test]
fn session_cannot_collect_unknown_partitions_without_bound() {
    let mut queue = Queue::with_batches(&[]);
    let mut member = queue.member("a");
    for (range, expected) in [(0..600, ""), (600..1_200, "INVALID_REQUEST")] {
        let mut request = member.fetch(0, &[]);
        request.topics = range.map(|index| topic(TopicId([9; 16]), index, &[])).collect();
        assert_eq!(queue.call(&member, request), expected);
    }
}

#[test]
fn end_of_a_session_releases_its_records() {
    let mut queue = Queue::with_batches(&[2]);
    queue.configure("share.delivery.count.limit", "10");
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 2, &[]), "0-1x1");
    member.epoch = 0;
    assert_eq!(queue.fetch(&mut member, 2, &[]), "0-1x2");
    member.epoch = -1;
    assert_eq!(queue.acknowledge(&mut member, &[(0, 0, &[ACCEPT])]), "");
    assert_eq!(queue.cluster.metrics(NodeId(1)).share_partitions.sessions, 0);
    assert_eq!(queue.fetch(&mut member, 2, &[]), "1-1x3");

    let mut forgetting = member.waiting_fetch(2, &[]);
    let topic_id = queue.topic_id("t");
    forgetting.forgotten_topics_data.push(ShareForgottenTopic { topic_id, partitions: vec![0] });
    assert_eq!(queue.call(&member, forgetting), "");
    let mut other = queue.member("b");
    assert_eq!(queue.wait(&mut other, 2, &[]), "pending");
    queue.disconnect(&member);
    assert_eq!(queue.response(&other), "1-1x4");
}

/// KAFKA-19950: the closing of a member's old connection ended its new session.
#[test]
fn old_connection_does_not_end_the_new_session() {
    let mut queue = Queue::with_batches(&[1]);
    let [mut old, mut new] = ["a", "a"].map(|id| queue.member(id));
    assert_eq!([queue.fetch(&mut old, 1, &[]), queue.fetch(&mut new, 1, &[])], ["0-0x1", "0-0x2"]);
    queue.disconnect(&old);
    assert_eq!(queue.acknowledge(&mut new, &[(0, 0, &[ACCEPT])]), "");
    assert_eq!(queue.progress(), (1, 0));
}

#[test]
fn records_that_were_never_sent_keep_their_delivery_count() {
    let mut queue = Queue::with_batches(&[2]);
    let [mut gone, mut other] = ["a", "b"].map(|id| queue.member(id));
    queue.cluster.slow = writes_journal;
    assert_eq!(queue.wait(&mut gone, 2, &[]), "pending");
    queue.disconnect(&gone);
    queue.cluster.release_disk_commands();
    assert_eq!(queue.fetch(&mut other, 2, &[]), "0-1x1");
}

#[test]
fn acknowledgement_ends_the_wait_of_the_fetch_ahead_of_it() {
    let mut queue = Queue::with_batches(&[1]);
    let mut member = queue.member("a");
    assert_eq!([queue.fetch(&mut member, 1, &[]), queue.wait(&mut member, 1, &[])], ["0-0x1", "pending"]);
    assert_eq!([queue.acknowledge(&mut member, &[(0, 0, &[ACCEPT])]), queue.response(&member)], ["", ""]);
}

#[test]
fn session_beyond_the_limit_is_refused_after_the_wait() {
    let mut queue = Queue::new(1, |cluster| cluster.settings.group_protocols.share.sessions_max = 1);
    let [mut first, second] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut first, 1, &[]), "");
    let mut request = second.clone().fetch(1, &[]);
    request.max_wait_ms = 100;
    assert_eq!(queue.call(&second, request), "pending");
    queue.pass(100);
    assert_eq!(queue.response(&second), "SHARE_SESSION_LIMIT_REACHED");
    queue.disconnect(&first);
    assert_eq!(queue.fetch(&mut second.clone(), 1, &[]), "");
}
