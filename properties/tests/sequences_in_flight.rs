//! A batch is not out of order if it follows one that the producer must retry.

use tidelog_properties::Sequences;
use tidelog_properties::sequences::Sent;
use tidelog_properties::violation::kinds;
use tidelog_protocol::id::{ConnId, NodeId, ProducerId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::ErrorCode;

const NODE: NodeId = NodeId(1);
const AWAY: ErrorCode = ErrorCode::NotLeaderOrFollower;
const FULL: ErrorCode = ErrorCode::KafkaStorageError;
const EARLY: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;
const OK: ErrorCode = ErrorCode::None;

fn sent(epoch: i16, first: i32) -> Sent {
    Sent { group: RaftGroupId(3), producer: ProducerId(7), epoch, first, count: 1 }
}

/// The requests and responses of one connection, with one batch in each request.
struct Pipeline(Sequences, ConnId, u64);

impl Pipeline {
    fn new() -> Self {
        Self(Sequences::new(), ConnId(4), 0)
    }

    fn round_trip(&mut self, batch: Sent, error: ErrorCode) {
        let request = self.send(batch);
        self.answered(request, error);
    }

    fn send(&mut self, batch: Sent) -> RequestId {
        self.2 += 1;
        self.0.sent(NODE, self.1, RequestId(self.2), vec![None, Some(batch)]);
        RequestId(self.2)
    }

    fn answered(&mut self, request: RequestId, error: ErrorCode) {
        self.0.answered(NODE, self.1, request, [0, error.code()]);
    }

    #[track_caller]
    fn assert_violations(&self, expected: &[&str]) {
        assert_eq!(kinds(&self.0.violations()), expected, "{:#?}", self.0.violations());
        assert_eq!(self.0.is_clean(), expected.is_empty());
    }
}

#[test]
fn a_gap_is_a_gap() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 0), OK);
    pipeline.round_trip(sent(0, 2), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn the_second_is_early_because_of_the_first() {
    for why in [AWAY, FULL, ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut] {
        let mut pipeline = Pipeline::new();
        pipeline.round_trip(sent(0, 1), why);
        pipeline.round_trip(sent(0, 2), why);
        pipeline.round_trip(sent(0, 3), EARLY);
        pipeline.assert_violations(&["called-out-of-order"]);
    }
}

/// A batch that is never accepted leaves a gap, even if earlier batches are retried.
#[test]
fn one_that_is_refused_for_good_leaves_a_gap() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 1), ErrorCode::RequestTimedOut);
    pipeline.round_trip(sent(0, 2), ErrorCode::InvalidTimestamp);
    pipeline.round_trip(sent(0, 3), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn sequences_go_round() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, i32::MAX), AWAY);
    pipeline.round_trip(sent(0, 0), EARLY);
    pipeline.assert_violations(&["called-out-of-order"]);
}

#[test]
fn one_before_it_that_was_on_its_way_does_not_make_up_for_it() {
    let mut pipeline = Pipeline::new();
    let (first, second, third) = (pipeline.send(sent(0, 1)), pipeline.send(sent(0, 2)), pipeline.send(sent(0, 3)));
    pipeline.answered(first, OK);
    pipeline.answered(second, AWAY);
    pipeline.answered(third, EARLY);
    pipeline.assert_violations(&["called-out-of-order"]);
}

#[test]
fn another_epoch_or_connection_is_another_story() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 3), AWAY);
    pipeline.round_trip(sent(1, 4), EARLY);
    pipeline.round_trip(sent(0, 3), AWAY);
    pipeline.1 = ConnId(5);
    pipeline.round_trip(sent(0, 4), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn a_producer_that_goes_back_to_an_older_epoch_is_promised_nothing() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(1, 6), AWAY);
    pipeline.round_trip(sent(0, 0), AWAY);
    pipeline.round_trip(sent(0, 10), EARLY);
    pipeline.round_trip(sent(1, 9), EARLY);
    pipeline.assert_violations(&[]);
    pipeline.round_trip(sent(1, 12), AWAY);
    pipeline.round_trip(sent(1, 13), EARLY);
    pipeline.assert_violations(&["called-out-of-order"]);
}

#[test]
fn who_has_heard_of_the_first_may_be_out_of_order() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 3), AWAY);
    pipeline.round_trip(sent(0, 4), AWAY);
    pipeline.round_trip(sent(0, 4), EARLY);
    pipeline.round_trip(sent(0, 3), AWAY);
    pipeline.round_trip(sent(0, 3), OK);
    pipeline.round_trip(sent(0, 5), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn more_than_can_be_under_way_may_be_out_of_order() {
    for (last, expected) in [(5, &["called-out-of-order"][..]), (6, &[])] {
        let mut pipeline = Pipeline::new();
        (1..last).for_each(|first| pipeline.round_trip(sent(0, first), AWAY));
        pipeline.round_trip(sent(0, last), EARLY);
        pipeline.assert_violations(expected);
    }
}

#[test]
fn what_is_in_the_log_is_not_to_be_sent_again() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 1), AWAY);
    pipeline.round_trip(sent(0, 1), ErrorCode::NotEnoughReplicasAfterAppend);
    pipeline.round_trip(sent(0, 2), ErrorCode::MessageTooLarge);
    pipeline.round_trip(sent(0, 3), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn a_connection_that_is_gone_is_forgotten() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 1), AWAY);
    pipeline.0.closed(NODE, pipeline.1);
    pipeline.round_trip(sent(0, 2), EARLY);
    pipeline.round_trip(sent(0, 1), AWAY);
    pipeline.0.crashed(NODE);
    pipeline.round_trip(sent(0, 2), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn a_producer_that_goes_on_behind_five_has_heard_of_the_first_whatever_its_partition_found() {
    let mut pipeline = Pipeline::new();
    let five: Vec<_> = (0..5).map(|at| pipeline.send(sent(0, at))).collect();
    five.into_iter().for_each(|request| pipeline.answered(request, AWAY));
    pipeline.0.out_of_order(sent(0, 0));
    pipeline.round_trip(sent(0, 5), EARLY);
    pipeline.assert_violations(&[]);
}

#[test]
fn what_a_partition_found_out_of_order_excuses_nobody() {
    let mut pipeline = Pipeline::new();
    let (first, second) = (pipeline.send(sent(0, 4)), pipeline.send(sent(0, 5)));
    pipeline.answered(first, ErrorCode::RequestTimedOut);
    pipeline.0.out_of_order(sent(0, 4));
    pipeline.answered(second, EARLY);
    pipeline.assert_violations(&[]);
}

/// It was appended after its time was over. A batch behind it that begins inside it has no gap before it.
#[test]
fn one_that_was_appended_after_all_excuses_no_batch_behind_it() {
    let mut pipeline = Pipeline::new();
    let (first, second) = (pipeline.send(sent(0, 12)), pipeline.send(sent(0, 13)));
    pipeline.answered(first, ErrorCode::RequestTimedOut);
    pipeline.0.taken(sent(0, 12));
    pipeline.answered(second, EARLY);
    pipeline.assert_violations(&[]);
}

/// The first of them was appended after all: its producer has heard of it all the same.
#[test]
fn five_are_counted_from_the_first_that_was_refused_even_if_it_was_appended() {
    for (last, expected) in [(5, &["called-out-of-order"][..]), (6, &[])] {
        let mut pipeline = Pipeline::new();
        (1..last).for_each(|first| pipeline.round_trip(sent(0, first), AWAY));
        pipeline.0.taken(sent(0, 1));
        pipeline.round_trip(sent(0, last), EARLY);
        pipeline.assert_violations(expected);
    }
}

/// Its producer gave up what was refused long ago, and begins farther on.
#[test]
fn a_batch_that_leaves_a_gap_of_its_own_is_not_behind_the_last() {
    let mut pipeline = Pipeline::new();
    pipeline.round_trip(sent(0, 1), AWAY);
    pipeline.round_trip(sent(0, 3), EARLY);
    pipeline.assert_violations(&[]);
}
