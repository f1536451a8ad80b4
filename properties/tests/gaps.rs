//! The checker of gaps in the sequences of idempotent producers.

use tidelog_properties::gaps::{Gaps, StoredBatch};
use tidelog_protocol::id::{ProducerId, TopicId};

const TOPIC: TopicId = TopicId([1; 16]);

fn count_violations(batches: &[(i64, i16, i32, i32)], carryover_below: i64) -> usize {
    let mut gaps = Gaps::new();
    let mut base = 0;
    for &(producer, epoch, first, count) in batches {
        let sequence = (producer >= 0).then_some((ProducerId(producer), epoch, first));
        gaps.seen(TOPIC, 0, StoredBatch { base, count, sequence });
        base += i64::from(count);
    }
    gaps.violations(|_| Some(ProducerId(carryover_below)), |_, _, _| false).len()
}

#[test]
fn contiguous_sequences_pass() {
    assert_eq!(
        count_violations(&[(5, 0, 0, 3), (-1, -1, -1, 2), (7, 2, 0, 1), (5, 0, 3, 1), (5, 1, 0, 2), (5, 1, 2, 1)], 0),
        0
    );
    assert_eq!(
        count_violations(&[(5, 0, 0, 1), (5, 0, 1, i32::MAX), (5, 0, 0, 1)], 0),
        0,
        "sequence numbers wrap around"
    );
}

#[test]
fn gaps_are_reported() {
    assert_eq!(count_violations(&[(5, 0, 0, 3), (5, 0, 4, 1)], 0), 1);
    assert_eq!(count_violations(&[(5, 0, 0, 3), (5, 0, 0, 3)], 0), 1, "a duplicate is reported too");
    assert_eq!(count_violations(&[(5, 0, 0, 3), (5, 1, 3, 1)], 0), 1, "a new epoch starts at zero");
    assert_eq!(count_violations(&[(5, 1, 0, 3), (5, 0, 3, 1)], 0), 1, "the epoch must not decrease");
}

#[test]
fn only_producers_of_a_recreated_topic_may_start_mid_sequence() {
    assert_eq!(count_violations(&[(5, 0, 4, 1)], 5), 1);
    assert_eq!(count_violations(&[(4, 0, 4, 1), (4, 0, 5, 1)], 5), 0);
    assert_eq!(count_violations(&[(4, 0, 4, 1), (4, 0, 6, 1)], 5), 1);
}

#[test]
fn check_stops_at_the_first_unread_batch() {
    let mut gaps = Gaps::new();
    let batch = |base, first| StoredBatch { base, count: 1, sequence: Some((ProducerId(1), 0, first)) };
    gaps.seen(TOPIC, 0, batch(0, 0));
    gaps.seen(TOPIC, 0, batch(2, 2));
    assert_eq!(gaps.violations(|_| Some(ProducerId(0)), |_, _, _| false), []);
    gaps.seen(TOPIC, 0, batch(1, 5));
    assert_eq!(gaps.violations(|_| Some(ProducerId(0)), |_, _, _| false).len(), 1);
    assert_eq!(gaps.violations(|_| Some(ProducerId(0)), |_, _, base| base >= 1), [], "the producer was evicted");
    assert_eq!(gaps.violations(|_| None, |_, _, _| false), [], "an unknown topic is skipped");
}
