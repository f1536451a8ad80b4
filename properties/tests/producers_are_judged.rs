//! A second account of what becomes of the batches of idempotent producers: right ones pass, each wrong one is told.

use tidelog_broker::event::{AppliedBatch, BatchOutcome};
use tidelog_properties::Producers;
use tidelog_properties::gaps::StoredBatch;
use tidelog_properties::producers::Offer;
use tidelog_properties::violation::kinds;
use tidelog_protocol::id::{ConnId, Index, NodeId, Offset, ProducerId, RaftGroupId, RequestId, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Timestamp;

const GROUP: RaftGroupId = RaftGroupId(7);
const NODE: NodeId = NodeId(1);
const CONN: ConnId = ConnId(2);
const TOPIC: TopicId = TopicId([3; 16]);
const GAP: BatchOutcome = BatchOutcome::Refused(ErrorCode::OutOfOrderSequenceNumber);
const OLD: BatchOutcome = BatchOutcome::Refused(ErrorCode::DuplicateSequenceNumber);
const FENCED: BatchOutcome = BatchOutcome::Refused(ErrorCode::InvalidProducerEpoch);
const MAX: i32 = i32::MAX;

/// A partition that remembers two producers for a second, and heirs below 3.
struct Log(Producers, Index, i64);

impl Log {
    fn new() -> Self {
        Self(Producers::new(2, 1_000), Index(0), 0)
    }

    /// A batch of a producer, its epoch, first sequence and count, and its fate.
    fn batch(&mut self, (id, epoch, first, count): (i64, i16, i32, i32), fate: BatchOutcome) -> &mut Self {
        self.1 = self.1.next();
        let sequence = Some((ProducerId(id), epoch, first));
        let judged = AppliedBatch { stamp: Timestamp(self.2), sequence, count, fate };
        self.0.judged(GROUP, self.1, &judged, Some((TOPIC, 0, ProducerId(3))));
        self
    }

    /// An entry without a batch.
    fn command(&mut self) -> &mut Self {
        self.1 = self.1.next();
        let judged = AppliedBatch { stamp: Timestamp(self.2), sequence: None, count: 0, fate: BatchOutcome::NoBatch };
        self.0.judged(GROUP, self.1, &judged, Some((TOPIC, 0, ProducerId(3))));
        self
    }

    fn pass(&mut self, millis: i64) -> &mut Self {
        self.2 += millis;
        self
    }

    #[track_caller]
    fn assert_violations(&self, expected: &[&str]) {
        assert_eq!(kinds(&self.0.violations()), expected, "{:#?}", self.0.violations());
        assert_eq!(self.0.is_clean(), expected.is_empty());
    }

    /// A request with one batch is answered.
    fn round_trip(&mut self, id: u64, offer: Offer, answer: (ErrorCode, i64)) -> &mut Self {
        self.0.sent(NODE, CONN, RequestId(id), vec![Some(offer)]);
        self.0.answered(NODE, CONN, RequestId(id), [(answer.0.code(), answer.1)]);
        self
    }
}

fn at(offset: i64) -> BatchOutcome {
    BatchOutcome::Appended(Offset(offset))
}

fn known(offset: i64) -> BatchOutcome {
    BatchOutcome::Duplicate(Offset(offset))
}

#[test]
fn what_brokers_promise_is_right() {
    let mut log = Log::new();
    log.batch((9, 0, 0, 2), at(0)).batch((9, 0, 2, 1), at(2)).batch((9, 0, 0, 2), known(0)).batch((9, 0, 5, 1), GAP);
    for first in 3..8 {
        log.batch((9, 0, first, 1), at(i64::from(first)));
    }
    log.batch((9, 0, 0, 2), OLD).batch((9, 0, 1, 3), OLD).batch((9, 0, 7, 2), GAP);
    log.batch((9, 1, 8, 1), GAP).batch((9, 1, 0, 1), at(8)).batch((9, 0, 8, 1), FENCED).batch((9, 1, 7, 1), GAP);
    log.batch((8, 0, 1, 1), GAP)
        .batch((2, 0, MAX, 3), at(9))
        .batch((2, 0, 2, 1), at(12))
        .batch((2, 0, MAX, 3), known(9));
    log.assert_violations(&[]);
}

#[test]
fn who_is_forgotten_begins_anywhere() {
    let mut log = Log::new();
    log.batch((9, 3, 0, 1), at(0)).pass(1).batch((8, 0, 0, 1), at(1)).pass(1).batch((7, 0, 0, 1), at(2));
    log.batch((8, 0, 0, 1), known(1)).batch((9, 2, MAX, 1), at(3)).batch((8, 0, 5, 1), at(4));
    assert!(log.0.began_anew(TOPIC, 0, 3) && !log.0.began_anew(TOPIC, 0, 2));
    log.pass(999).batch((8, 0, 6, 1), at(5)).pass(999).batch((8, 0, 6, 1), known(5)).pass(1).batch((8, 0, 6, 1), at(6));
    log.batch((10, 0, 6, 1), GAP);
    log.assert_violations(&[]);
}

#[test]
fn time_of_entries_without_a_batch_counts() {
    let mut log = Log::new();
    log.batch((9, 0, 0, 1), at(0)).pass(900).command();
    // The clock of the next leader is behind.
    log.pass(-800).batch((9, 0, 1, 1), at(1));
    log.pass(1_100).batch((9, 0, 1, 1), known(1));
    log.assert_violations(&[]);
}

#[test]
fn each_wrong_judgement_is_told() {
    let wrong = |wrong: &dyn Fn(&mut Log)| {
        let mut log = Log::new();
        log.batch((9, 0, 0, 2), at(0)).batch((9, 0, 2, 1), at(2));
        wrong(&mut log);
        log.assert_violations(&["producer-misjudged"]);
    };
    wrong(&|log| {
        log.batch((9, 0, 0, 2), at(3));
    });
    wrong(&|log| {
        log.batch((9, 0, 0, 2), known(2));
    });
    wrong(&|log| {
        log.batch((9, 0, 0, 2), OLD);
    });
    wrong(&|log| {
        log.batch((9, 0, 4, 1), at(3));
    });
    wrong(&|log| {
        log.batch((9, 0, 3, 1), at(2));
    });
    wrong(&|log| {
        log.batch((9, 0, 3, 1), GAP);
    });
    wrong(&|log| {
        log.batch((9, 1, 3, 1), at(3));
    });
    wrong(&|log| {
        log.batch((9, 1, 0, 1), at(3)).batch((9, 0, 3, 1), at(4));
    });
    wrong(&|log| {
        log.batch((5, 0, 1, 1), at(3));
    });
    wrong(&|log| {
        log.batch((2, 0, MAX, 1), at(3)).batch((2, 0, 0, 1), GAP);
    });
    wrong(&|log| {
        log.pass(1_000).batch((9, 0, 2, 1), known(2));
    });
    wrong(&|log| {
        log.pass(999).batch((9, 0, 2, 1), at(3));
    });
    wrong(&|log| {
        log.batch((8, 0, 0, 1), at(3)).batch((7, 0, 0, 1), at(4)).batch((8, 0, 1, 1), GAP);
    });
}

#[test]
fn answers_are_what_was_decided() {
    let offer = |first, count| Offer { group: GROUP, sequence: Some((ProducerId(9), 0, first)), count };
    let mut log = Log::new();
    log.0.sent(NODE, CONN, RequestId(1), vec![Some(offer(4, 1))]);
    log.batch((9, 0, 0, 2), at(0)).batch((9, 0, 4, 1), GAP);
    log.0.answered(NODE, CONN, RequestId(1), [(ErrorCode::OutOfOrderSequenceNumber.code(), -1)]);
    log.round_trip(2, offer(0, 2), (ErrorCode::None, 0)).round_trip(
        3,
        offer(2, 1),
        (ErrorCode::NotLeaderOrFollower, -1),
    );
    log.assert_violations(&[]);
    log.round_trip(4, offer(0, 2), (ErrorCode::None, 1)).assert_violations(&["answer-untrue"]);
    for (error, base) in [(ErrorCode::None, 0), (ErrorCode::OutOfOrderSequenceNumber, -1)] {
        let mut log = Log::new();
        log.batch((9, 0, 0, 2), at(0)).batch((9, 0, 4, 1), GAP);
        log.round_trip(1, offer(4, 1), (error, base)).assert_violations(&["answer-untrue"]);
    }
    let mut log = Log::new();
    log.0.sent(NODE, CONN, RequestId(1), vec![None, None]);
    log.0.answered(NODE, CONN, RequestId(1), [(0, 0)]);
    log.assert_violations(&["batch-unanswered"]);
}

#[test]
fn batch_may_be_acknowledged_by_a_recreated_topic_but_not_by_another_one() {
    let later = RaftGroupId(8);
    let sequence = Some((ProducerId(9), 0, 0));
    for (name, base, is_valid) in [("t-0", 0, true), ("t-0", 1, false), ("u-0", 0, false)] {
        let mut log = Log::new();
        log.0.name_partition(GROUP, || Some("t-0".to_owned()));
        log.batch((8, 0, 0, 1), at(0));
        log.0.sent(NODE, CONN, RequestId(1), vec![Some(Offer { group: GROUP, sequence, count: 1 })]);
        log.0.name_partition(later, || Some(name.to_owned()));
        let applied = AppliedBatch { stamp: Timestamp(0), sequence, count: 1, fate: at(0) };
        log.0.judged(later, Index(1), &applied, Some((TopicId([4; 16]), 0, ProducerId(3))));
        log.0.answered(NODE, CONN, RequestId(1), [(0, base)]);
        let expected: &[&str] = if is_valid { &[] } else { &["answer-untrue"] };
        log.assert_violations(expected);
    }
}

#[test]
fn what_is_read_was_put_there() {
    let stands = |base, first| StoredBatch { base, count: 2, sequence: Some((ProducerId(9), 0, first)) };
    let mut log = Log::new();
    log.batch((9, 0, 0, 2), at(0));
    log.0.shown(TOPIC, 0, stands(0, 0));
    log.assert_violations(&[]);
    log.0.shown(TOPIC, 0, stands(2, 2));
    log.assert_violations(&["shown-otherwise"]);
}

#[test]
fn no_id_is_given_twice() {
    let mut log = Log::new();
    log.0.given(NODE, -1, 5, 0);
    log.0.given(NODE, 5, 6, 0);
    log.0.given(NODE, 6, 6, 1);
    log.assert_violations(&[]);
    log.0.given(NODE, 6, 6, 0);
    log.assert_violations(&["producer-id-twice"]);
}
