//! The transaction checkers accept correct histories, and report each kind of violation.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_properties::transactions::{
    Content, OpenTransactions, Partition, Session, StableOffsets, Transaction, Transactions,
};
use tidelog_properties::violation::kinds;
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::messages::{DescribedTransaction, TxnTopic};

const SECOND: u64 = 1_000_000;
const NONE: [&str; 0] = [];

fn partition(topic: &str) -> Partition {
    (topic.to_owned(), 0)
}

/// A history of one output partition, in which each record's value is its offset.
struct Run {
    checker: Transactions,
    session: Session,
    now: u64,
    end: i64,
}

impl Run {
    fn new() -> Self {
        let mut checker = Transactions::new();
        let session = checker.initializing("app");
        checker.takeover_requested("app");
        checker.initialized(session);
        Self { checker, session, now: 0, end: 0 }
    }

    fn wait(&mut self, micros: u64) {
        self.now += micros;
        self.checker.at(self.now);
    }

    fn start_successor(&mut self) {
        self.wait(1);
        let session = self.checker.initializing("app");
        self.checker.takeover_requested("app");
        self.checker.initialized(session);
    }

    fn open(&mut self, contents: &[Content]) -> Transaction {
        self.wait(1);
        let transaction = self.checker.begin(self.session);
        for content in contents {
            self.checker.write(transaction, self.end as u64, partition("out"), content.clone());
            self.checker.acknowledged(self.end as u64, self.end);
            self.end += 1;
        }
        transaction
    }

    fn commit(&mut self, contents: &[Content]) {
        let transaction = self.open(contents);
        self.checker.committing(transaction);
        self.checker.committed(transaction);
    }

    fn abort(&mut self, contents: &[Content]) {
        let transaction = self.open(contents);
        self.checker.aborting(transaction);
    }

    fn poll(&mut self, offsets: &[i64]) {
        let records: Vec<_> = offsets.iter().map(|offset| (*offset, *offset as u64)).collect();
        self.checker.read_to_end(&partition("out"), 0..self.end, &records);
    }

    fn finish(mut self, offsets: &[i64], committed_input: i64) -> Vec<&'static str> {
        self.poll(offsets);
        self.checker.finish(BTreeMap::from([(partition("in"), committed_input)]));
        self.kinds()
    }

    fn kinds(&self) -> Vec<&'static str> {
        kinds(&self.checker.violations())
    }
}

const PAIR: [Content; 2] = [Content::Plain, Content::Plain];

fn balance(account: u64, balance: i64) -> Content {
    Content::Balance { account, balance }
}

fn copy(offset: i64) -> Content {
    Content::Copy { input: partition("in"), offset }
}

#[test]
fn committed_records_must_be_read_and_aborted_ones_must_not() {
    let read = |offsets: &[i64]| {
        let mut run = Run::new();
        run.commit(&PAIR);
        run.abort(&PAIR);
        run.finish(offsets, 0)
    };
    assert_eq!(read(&[0, 1]), NONE);
    assert_eq!(read(&[0]), ["torn-transaction"]);
    assert_eq!(read(&[0, 1, 3]), ["aborted-read"]);
    assert_eq!(read(&[0, 1, 9]), ["unexplained"]);
}

#[test]
fn transaction_with_an_unknown_outcome_shows_all_records_or_none() {
    let read = |offsets: &[i64]| {
        let mut run = Run::new();
        let transaction = run.open(&PAIR);
        run.checker.committing(transaction);
        run.checker.committing(transaction);
        run.checker.refused(transaction);
        run.checker.aborting(transaction);
        run.finish(offsets, 0)
    };
    assert_eq!([read(&[]), read(&[0, 1])], [NONE, NONE]);
    assert_eq!(read(&[1]), ["torn-transaction"]);
}

#[test]
fn refused_commit_must_stay_invisible() {
    let mut run = Run::new();
    let transaction = run.open(&PAIR);
    run.checker.committing(transaction);
    run.poll(&[0, 1]);
    assert_eq!(run.kinds(), NONE);
    run.checker.refused(transaction);
    assert_eq!(run.kinds(), ["aborted-read"]);
}

#[test]
fn read_before_the_commit_is_sent_is_reported() {
    let mut run = Run::new();
    let transaction = run.open(&PAIR);
    run.poll(&[0, 1]);
    run.checker.committing(transaction);
    run.checker.committed(transaction);
    assert_eq!(run.kinds(), ["intermediate-read"]);
}

#[test]
fn record_at_two_offsets_or_beyond_the_log_end_is_reported() {
    let mut run = Run::new();
    run.commit(&PAIR);
    run.checker.polled(&partition("out"), 5..6, &[(5, 1)]);
    assert_eq!(run.kinds(), ["transaction-duplicate"]);

    let mut run = Run::new();
    run.commit(&PAIR);
    run.end = 1;
    assert_eq!(run.finish(&[0], 0), ["torn-transaction"]);
}

#[test]
fn only_a_committed_balance_lets_compaction_remove_an_older_one() {
    let read = |commits: bool, offsets: &[i64]| {
        let mut run = Run::new();
        run.commit(&[balance(1, -5), balance(2, 5)]);
        let next = [balance(1, -7), balance(3, 2)];
        if commits {
            run.commit(&next)
        } else {
            run.abort(&next)
        }
        run.finish(offsets, 0)
    };
    assert_eq!(read(true, &[1, 2, 3]), NONE);
    assert_eq!(read(false, &[1]), ["torn-transaction", "unbalanced-accounts"]);

    let mut run = Run::new();
    run.commit(&[balance(1, 0)]);
    run.poll(&[]);
    run.commit(&[balance(1, 0)]);
    assert_eq!(run.kinds(), ["torn-transaction"], "the newer balance was committed after the poll");
}

#[test]
fn transfer_that_starts_from_a_stale_balance_is_reported() {
    let mut run = Run::new();
    run.commit(&[balance(1, -5), balance(2, 5)]);
    run.commit(&[balance(1, -1), balance(3, 1)]);
    assert_eq!(run.finish(&[0, 1, 2, 3], 0), ["unbalanced-accounts"]);
}

#[test]
fn each_consumed_input_has_exactly_one_output() {
    let copied = |inputs: [i64; 2], committed| {
        let mut run = Run::new();
        inputs.into_iter().for_each(|offset| run.commit(&[copy(offset)]));
        run.finish(&[0, 1], committed)
    };
    assert_eq!(copied([0, 1], 2), NONE);
    assert_eq!(copied([0, 0], 1), ["copied-twice"]);
    assert_eq!(copied([0, 2], 3), ["not-copied"]);
    assert_eq!(copied([0, 1], 1), ["torn-transaction"]);
}

#[test]
fn fenced_producer_may_finish_a_commit_but_not_begin_another() {
    let mut run = Run::new();
    let transaction = run.open(&PAIR);
    run.checker.committing(transaction);
    run.start_successor();
    run.checker.committed(transaction);
    assert_eq!(run.kinds(), NONE);
    run.commit(&PAIR);
    assert_eq!(run.kinds(), ["zombie-write"]);

    let mut run = Run::new();
    run.start_successor();
    run.checker.recreation_requested("app");
    run.commit(&PAIR);
    assert_eq!(run.kinds(), NONE, "the transactional id may have expired");
}

#[test]
fn fencing_needs_a_successor_a_timeout_or_an_operator() {
    let fenced = |cause: fn(&mut Run)| {
        let mut run = Run::new();
        run.wait(20 * SECOND);
        run.commit(&PAIR);
        cause(&mut run);
        run.checker.fenced(run.session);
        run.kinds()
    };
    assert_eq!(fenced(|run| run.wait(SECOND / 2)), ["fenced-without-cause"]);
    assert_eq!(fenced(|run| run.wait(SECOND)), NONE);
    assert_eq!(fenced(Run::start_successor), NONE);
    assert_eq!(fenced(|run| run.checker.interrupted()), NONE);
}

#[test]
fn open_transaction_must_be_known_to_its_coordinator() {
    let check = |starts: [i64; 2], producer_id: i64, listed: &str| {
        let open = |start| BTreeSet::from([(partition("out"), ProducerId(7), start)]);
        let (mut topic, mut described) = (TxnTopic::default(), DescribedTransaction::default());
        (topic.name, topic.partitions) = (listed.to_owned(), vec![0]);
        (described.producer_id, described.topics) = (producer_id, vec![topic]);
        let mut checker = OpenTransactions::new();
        checker.observed(0, open(starts[0]));
        checker.described(vec![described]);
        checker.observed(1, open(starts[1]));
        checker.violations().iter().map(|it| it.kind).collect::<Vec<_>>()
    };
    assert_eq!(check([3, 3], 7, "out"), NONE);
    assert_eq!(check([3, 5], 7, "other"), NONE, "the call may lie between two transactions");
    assert_eq!(check([3, 3], 7, "other"), ["hanging-transaction"]);
    assert_eq!(check([3, 3], 8, "out"), ["hanging-transaction"]);
}

#[test]
fn last_stable_offset_must_reach_the_first_high_watermark_in_time() {
    let sample = |at: u64, last_stable: i64| {
        let mut checker = StableOffsets::new([partition("out")], 10);
        checker.sampled(&partition("out"), (0, 1), 2, 5);
        checker.sampled(&partition("out"), (at, at + 5), last_stable, 9);
        (checker.waiting_for().is_some(), checker.violations().iter().map(|it| it.kind).collect::<Vec<_>>())
    };
    assert_eq!(sample(11, 4), (true, vec![]));
    assert_eq!(sample(12, 5), (false, vec![]));
    assert_eq!(sample(12, 4), (true, vec!["stuck-lso"]));
}
