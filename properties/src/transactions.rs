//! Checks transactions as their clients observe them (KIP-98, KIP-447, KIP-890).
//!
//! Call [`Transactions`] with the operations of transactional producers and the polls of `read_committed` consumers, in
//! order. A transaction is *committed* if a commit succeeded, and *aborted* if no commit was sent or all were definitely
//! refused. Otherwise its outcome is unknown, until a consumer reads one of its records.
//!
//! | property | violation |
//! |---|---|
//! | `torn-transaction` | a record or an offset of a committed transaction is missing |
//! | `aborted-read` | a consumer reads a record of an aborted transaction |
//! | `intermediate-read` | a consumer reads a record before its commit was sent |
//! | `transaction-duplicate` | a record is stored at two offsets |
//! | `zombie-write` | a transaction commits although it began after a newer producer had initialized |
//! | `fenced-without-cause` | a producer is fenced without a successor, a timeout or an abort by an operator |
//! | `unbalanced-accounts` | the final balances do not add up to zero |
//! | `copied-twice`, `not-copied` | a consumed input does not have exactly one output |
//!
//! [`OpenTransactions`] and [`StableOffsets`] check that transactions end.

mod facts;
mod fencing;
mod open;
mod reads;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use fencing::Session;
pub use open::{OpenTransactions, StableOffsets};

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp};

/// A topic name and a partition index.
pub type Partition = (String, i32);

/// Identifies a transaction to the checker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transaction(usize);

/// The meaning of a record to its workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Content {
    /// A record that only has to be atomic with the rest of its transaction.
    Plain,
    /// The new balance of an account. The topic is compacted, and its key is the account. Every balance starts at zero.
    Balance {
        /// The account.
        account: u64,
        /// Its balance.
        balance: i64,
    },
    /// The output for one input record of a copy loop. The offsets of an input partition are contiguous from zero.
    Copy {
        /// The input's partition.
        input: Partition,
        /// The input's offset.
        offset: i64,
    },
}

/// The outcome of a transaction, as far as its producer knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    /// A commit was sent. This many attempts are pending or have an unknown result.
    Committing(u32),
    Committed,
    Aborted,
}

#[derive(Debug)]
struct TransactionInfo {
    session: Session,
    began: Stamp,
    state: State,
    commit_sent: Option<Stamp>,
    /// When the producer learned the result of its commit, or gave up.
    ended: Option<Stamp>,
    /// Whether a consumer has read one of its records.
    read: bool,
}

#[derive(Debug)]
struct Write {
    transaction: Transaction,
    partition: Partition,
    content: Content,
    /// The offset at which the record was acknowledged or first read.
    offset: Option<i64>,
    sent: Stamp,
    acknowledged: Option<Stamp>,
    /// The first read.
    read: Option<Stamp>,
}

/// The offsets that a consumer passed in one partition, and the values that it received.
#[derive(Debug)]
struct Poll {
    partition: Partition,
    range: Range<i64>,
    values: Vec<u64>,
    stamp: Stamp,
}

/// The transaction checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Transactions {
    now: Stamp,
    producers: fencing::Producers,
    transactions: Vec<TransactionInfo>,
    /// The records, by their unique value.
    writes: BTreeMap<u64, Write>,
    polls: Vec<Poll>,
    /// The index in `polls` of each partition's final read.
    final_reads: BTreeMap<Partition, usize>,
    /// The final committed offsets of the copy loop's group, once all final reads are done.
    final_offsets: Option<BTreeMap<Partition, i64>>,
    situations: BTreeSet<&'static str>,
    violations: Violations,
}

impl Transactions {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the time of the following events, in microseconds, or their time and actor.
    pub fn at(&mut self, now: impl Into<Stamp>) {
        self.now = now.into();
    }

    /// Records that a producer began a transaction.
    pub fn begin(&mut self, session: Session) -> Transaction {
        let info = TransactionInfo {
            session,
            began: self.now,
            state: State::Open,
            commit_sent: None,
            ended: None,
            read: false,
        };
        self.transactions.push(info);
        Transaction(self.transactions.len() - 1)
    }

    /// Records that a record with the unique `value` was sent as part of a transaction.
    pub fn write(&mut self, transaction: Transaction, value: u64, partition: Partition, content: Content) {
        self.writes.insert(
            value,
            Write { transaction, partition, content, offset: None, sent: self.now, acknowledged: None, read: None },
        );
    }

    /// Records the offset at which a record was acknowledged.
    pub fn acknowledged(&mut self, value: u64, offset: i64) {
        self.check_offset(value, offset);
        if let Some(write) = self.writes.get_mut(&value) {
            write.acknowledged.get_or_insert(self.now);
        }
    }

    fn check_offset(&mut self, value: u64, offset: i64) {
        let Some(write) = self.writes.get_mut(&value) else { return };
        let first = *write.offset.get_or_insert(offset);
        if first != offset {
            let write = &self.writes[&value];
            let details = self
                .explain(
                    write,
                    Details::new(format!("one record, at offset {first}"), format!("another at offset {offset}")),
                )
                .fact(self.now.fact(format!("A client finds the same record at offset {offset}")));
            let (topic, partition) = &write.partition;
            self.violations.add("transaction-duplicate", topic.clone(), || {
                let message = format!(
                    "A transactional record was sent once, but is at the offsets {first} and {offset} of \
                     {topic}-{partition}."
                );
                (message, details)
            });
        }
    }

    /// Records that a commit was sent, for the first time or again.
    pub fn committing(&mut self, transaction: Transaction) {
        let info = &mut self.transactions[transaction.0];
        info.commit_sent.get_or_insert(self.now);
        info.state = match info.state {
            State::Open | State::Aborted => State::Committing(1),
            State::Committing(attempts) => State::Committing(attempts + 1),
            State::Committed => State::Committed,
        };
    }

    /// Records that a commit succeeded.
    pub fn committed(&mut self, transaction: Transaction) {
        let info = &mut self.transactions[transaction.0];
        (info.state, info.ended) = (State::Committed, Some(self.now));
        self.situations.insert("transaction_committed");
        let sent = info.commit_sent.unwrap_or(info.began);
        self.producers.committed(info.session, [info.began, sent, self.now], &mut self.violations);
    }

    /// Records that a commit failed and certainly had no effect.
    pub fn refused(&mut self, transaction: Transaction) {
        let info = &mut self.transactions[transaction.0];
        info.ended = Some(self.now);
        info.state = match info.state {
            State::Committing(1) => State::Aborted,
            State::Committing(attempts) => State::Committing(attempts - 1),
            other => other,
        };
    }

    /// Records that the producer gave up on a transaction. This says nothing about one whose commit may have succeeded.
    pub fn aborting(&mut self, transaction: Transaction) {
        let info = &mut self.transactions[transaction.0];
        if info.state == State::Open {
            (info.state, info.ended) = (State::Aborted, Some(self.now));
        }
    }

    /// Returns the violations found so far. Some are found only after [`Transactions::finish`].
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        let mut violations = self.violations.clone();
        self.check_aborted_reads(&mut violations);
        self.check_skipped_records(&mut violations);
        if let Some(offsets) = &self.final_offsets {
            self.check_unread_records(&mut violations);
            self.check_balances(&mut violations);
            self.check_copies(offsets, &mut violations);
        }
        violations.into_vec()
    }

    /// Returns the names of the situations that have occurred, which show that the checks were not vacuous.
    pub fn situations(&self) -> impl Iterator<Item = &'static str> + '_ {
        let stored = |write: &Write| write.offset.is_some() && self.info(write).state == State::Aborted;
        let resolved = |info: &TransactionInfo| info.read && matches!(info.state, State::Committing(_));
        let aborted = self.writes.values().any(stored).then_some("transaction_aborted");
        let unknown = self.transactions.iter().any(resolved).then_some("unknown_commit_read");
        self.situations.iter().copied().chain(aborted).chain(unknown)
    }

    fn info(&self, write: &Write) -> &TransactionInfo {
        &self.transactions[write.transaction.0]
    }
}
