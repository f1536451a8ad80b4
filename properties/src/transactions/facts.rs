//! Describes transactions and their records as facts.

use super::{Content, State, TransactionInfo, Transactions, Write};
use crate::{Details, Fact, Subject};

impl Write {
    fn describe(&self) -> String {
        match &self.content {
            Content::Plain => "a record".to_owned(),
            Content::Balance { account, .. } => format!("a record with key {account} (compacted topic)"),
            Content::Copy { input: (topic, index), offset } => {
                format!("the output for offset {offset} of {topic}-{index}")
            }
        }
    }

    /// Describes the acknowledgement of the record, or else its send.
    pub(super) fn fact(&self) -> Fact {
        let (number, record, (topic, index)) = (self.transaction.0, self.describe(), &self.partition);
        match self.acknowledged.zip(self.offset) {
            Some((stamp, offset)) => stamp
                .fact(format!("Transaction {number}: {record} is acknowledged at offset {offset} of {topic}-{index}")),
            None => self.sent.fact(format!("Transaction {number} sends {record} to {topic}-{index}")),
        }
    }

    pub(super) fn read_fact(&self) -> Option<Fact> {
        let (stamp, offset, (topic, index)) = (self.read?, self.offset?, &self.partition);
        Some(stamp.fact(format!(
            "A read_committed consumer receives offset {offset} of {topic}-{index}, of transaction {}",
            self.transaction.0
        )))
    }
}

impl Transactions {
    /// Adds the subjects of a record, its write, and the start and end of its transaction.
    pub(super) fn explain(&self, write: &Write, details: Details) -> Details {
        let (info, (topic, index)) = (self.info(write), write.partition.clone());
        let id = self.producers.transactional_id(info.session);
        details
            .about([Subject::Partition(topic, index)])
            .about(write.offset.map(Subject::Offset))
            .about([Subject::TransactionalId(id.to_owned())])
            .fact(
                info.began
                    .fact(format!("A producer with transactional id {id} begins transaction {}", write.transaction.0)),
            )
            .fact(write.fact())
            .facts(self.end_fact(write.transaction.0))
    }

    /// Describes how the producer ended a transaction, if it did.
    pub(super) fn end_fact(&self, number: usize) -> Option<Fact> {
        let info = &self.transactions[number];
        let Some(sent) = info.commit_sent else {
            return Some(info.ended?.fact(format!("The producer aborts transaction {number}")));
        };
        let took = info.ended.map_or(0, |ended| ended.at.saturating_sub(sent.at) / 1_000);
        let result = match info.state {
            State::Committed => format!("it succeeds after {took} ms"),
            State::Aborted => format!("it is refused after {took} ms"),
            State::Open | State::Committing(_) => "it never learns the result".to_owned(),
        };
        Some(sent.fact(format!("The producer sends the commit of transaction {number}; {result}")))
    }

    /// Describes the last commit of the same producer before the transaction of a record.
    pub(super) fn previous_commit(&self, write: &Write) -> Option<Fact> {
        let commits = |it: &TransactionInfo| it.session == self.info(write).session && it.commit_sent.is_some();
        self.end_fact(self.transactions[..write.transaction.0].iter().rposition(commits)?)
    }

    /// Describes another record that may explain why one is missing: one at the same offset, a later one with the
    /// same key, or one of the same transaction that was read.
    pub(super) fn related_facts(&self, missing: &Write, until: u64) -> Vec<Fact> {
        let others = || self.writes.values().filter(|it| !std::ptr::eq(*it, missing) && it.sent.at <= until);
        let same_offset = |it: &&Write| it.partition == missing.partition && it.offset == missing.offset;
        let same_key = |it: &&Write| match (&it.content, &missing.content) {
            (Content::Balance { account, .. }, Content::Balance { account: key, .. }) => {
                account == key && it.offset > missing.offset
            }
            _ => false,
        };
        let rival = others().find(same_offset).or_else(|| others().find(same_key));
        match rival.filter(|_| self.info(missing).state == State::Committed) {
            Some(other) => [other.fact()].into_iter().chain(self.end_fact(other.transaction.0)).collect(),
            None => others()
                .filter(|it| it.transaction == missing.transaction)
                .filter_map(Write::read_fact)
                .take(1)
                .collect(),
        }
    }
}
