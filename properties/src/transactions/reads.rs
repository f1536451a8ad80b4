//! Checks what `read_committed` consumers receive: every committed record, and no other.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Content, Partition, Poll, State, Transactions, Write};
use crate::violation::Violations;
use crate::{Details, Fact, Subject};

impl Transactions {
    /// Checks a poll that moved a consumer through the offsets `range` of a partition. `records` holds the offset and
    /// value of each transactional record that it returned.
    pub fn polled(&mut self, partition: &Partition, range: Range<i64>, records: &[(i64, u64)]) {
        for &(offset, value) in records {
            self.check_read(partition, offset, value);
        }
        let mut values: Vec<u64> = records.iter().map(|(_, value)| *value).collect();
        values.sort_unstable();
        self.polls.push(Poll { partition: partition.clone(), range, values, stamp: self.now });
    }

    /// Like [`Transactions::polled`], for a read of the whole partition after all transactions have ended.
    pub fn read_to_end(&mut self, partition: &Partition, range: Range<i64>, records: &[(i64, u64)]) {
        self.final_reads.insert(partition.clone(), self.polls.len());
        self.polled(partition, range, records);
    }

    /// Records that every partition was read to its end. `offsets` holds the committed offsets of the copy loop's
    /// consumer group, by input partition.
    pub fn finish(&mut self, offsets: BTreeMap<Partition, i64>) {
        self.final_offsets = Some(offsets);
    }

    fn check_read(&mut self, partition: &Partition, offset: i64, value: u64) {
        let (topic, index) = partition;
        let Some(write) = self.writes.get_mut(&value).filter(|write| write.partition == *partition) else {
            return self.violations.add("unexplained", topic.clone(), || {
                let details = Details::new("a value that was sent to the partition", format!("value {value}"))
                    .about([Subject::Partition(topic.clone(), *index), Subject::Offset(offset)])
                    .fact(self.now.fact(format!("A consumer receives value {value} at offset {offset}")));
                (format!("The record at offset {offset} of {topic}-{index} was never sent there."), details)
            });
        };
        write.read.get_or_insert(self.now);
        write.offset.get_or_insert(offset);
        let info = &mut self.transactions[write.transaction.0];
        info.read = true;
        if info.state == State::Open {
            let write = &self.writes[&value];
            let details = Details::new(
                format!("offset {offset} is hidden while its transaction is open"),
                "it is returned as committed",
            );
            let details = self.explain(write, details.facts(self.previous_commit(write))).facts(write.read_fact());
            self.violations.add("intermediate-read", topic.clone(), || {
                let message = format!(
                    "A read_committed consumer read the record at offset {offset} of {topic}-{index} before its \
                     producer had sent a commit."
                );
                (message, details)
            });
        }
        self.check_offset(value, offset);
    }

    pub(super) fn check_aborted_reads(&self, violations: &mut Violations) {
        for write in
            self.writes.values().filter(|write| write.read.is_some() && self.info(write).state == State::Aborted)
        {
            let ((topic, index), offset) = (&write.partition, write.offset.unwrap_or(-1));
            violations.add("aborted-read", topic.clone(), || {
                let message = format!(
                    "A read_committed consumer read the record at offset {offset} of {topic}-{index}, although its \
                     transaction was aborted."
                );
                let details =
                    Details::new(format!("the consumer skips the aborted offset {offset}"), "it receives the record");
                (message, self.explain(write, details).facts(write.read_fact()))
            });
        }
    }

    /// Whether the transaction of a record is known to have committed.
    fn is_committed(&self, write: &Write) -> bool {
        let info = self.info(write);
        info.state == State::Committed || (info.read && matches!(info.state, State::Committing(_)))
    }

    /// Whether compaction may have removed a record by the time `at`, given all records of its account.
    fn may_be_compacted(&self, write: &Write, same_account: &[&Write], at: u64) -> bool {
        same_account.iter().any(|later| {
            let info = self.info(later);
            let is_later = later.offset.is_none() || later.offset > write.offset;
            is_later && info.state != State::Aborted && info.commit_sent.is_some_and(|sent| sent.at <= at)
        })
    }

    /// Checks that no consumer passed a committed record without receiving it.
    pub(super) fn check_skipped_records(&self, violations: &mut Violations) {
        let mut committed: BTreeMap<&Partition, BTreeSet<(i64, u64)>> = BTreeMap::new();
        let mut accounts: BTreeMap<u64, Vec<&Write>> = BTreeMap::new();
        for (value, write) in &self.writes {
            if let Some(offset) = write.offset.filter(|_| self.is_committed(write)) {
                committed.entry(&write.partition).or_default().insert((offset, *value));
            }
            if let Content::Balance { account, .. } = write.content {
                accounts.entry(account).or_default().push(write);
            }
        }
        for poll in self.polls.iter().filter(|poll| !poll.range.is_empty()) {
            let Some(records) = committed.get(&poll.partition) else { continue };
            let passed = records.range((poll.range.start, 0)..(poll.range.end, 0));
            for (offset, value) in passed.filter(|(_, value)| poll.values.binary_search(value).is_err()) {
                let (write, (topic, index)) = (&self.writes[value], &poll.partition);
                if let Content::Balance { account, .. } = &write.content
                    && self.may_be_compacted(write, &accounts[account], poll.stamp.at)
                {
                    continue;
                }
                violations.add("torn-transaction", topic.clone(), || {
                    let proof = match self.info(write).state {
                        State::Committed => "its transaction committed",
                        _ => "another record of its transaction was read",
                    };
                    let message = format!(
                        "A read_committed consumer skipped the record at offset {offset} of {topic}-{index}, \
                         although {proof}."
                    );
                    let details = Details::new(
                        format!("the consumer receives the record at offset {offset}"),
                        "it skips the record",
                    )
                    .facts(self.related_facts(write, poll.stamp.at));
                    let read = format!(
                        "A read_committed consumer reads {topic}-{index} from offset {} to {} without offset \
                         {offset}",
                        poll.range.start, poll.range.end
                    );
                    (message, self.explain(write, details).fact(poll.stamp.fact(read)))
                });
            }
        }
    }

    /// Checks the committed records that no poll can have skipped: those beyond the end of their partition, and those
    /// without a known offset in a partition that is never compacted or truncated.
    pub(super) fn check_unread_records(&self, violations: &mut Violations) {
        for write in self.writes.values().filter(|write| self.is_committed(write)) {
            let Some(range) = self.final_reads.get(&write.partition).map(|at| &self.polls[*at].range) else { continue };
            let is_missing = match write.offset {
                Some(offset) => offset >= range.end,
                None => range.start == 0 && !matches!(write.content, Content::Balance { .. }),
            };
            if is_missing {
                let (topic, index) = &write.partition;
                violations.add("torn-transaction", topic.clone(), || {
                    let message = format!("A record of a committed transaction is missing from {topic}-{index}.");
                    let details = Details::new(
                        "the final read returns the record",
                        format!("it ends at offset {} without it", range.end),
                    );
                    (message, self.explain(write, details).facts(self.final_read("does not return the record")))
                });
            }
        }
    }

    /// `result` completes the sentence "The final read ...".
    fn final_read(&self, result: &str) -> Option<Fact> {
        Some(self.polls[*self.final_reads.values().max()?].stamp.fact(format!("The final read {result}")))
    }

    /// Returns the records of the final reads.
    fn final_records(&self) -> impl Iterator<Item = &Write> {
        let values = self.final_reads.values().flat_map(|at| &self.polls[*at].values);
        values.filter_map(|value| self.writes.get(value))
    }

    pub(super) fn check_balances(&self, violations: &mut Violations) {
        let mut latest: BTreeMap<u64, (Option<i64>, i64)> = BTreeMap::new();
        for write in self.final_records() {
            if let Content::Balance { account, balance } = write.content {
                let known = latest.entry(account).or_insert((write.offset, balance));
                *known = (*known).max((write.offset, balance));
            }
        }
        let sum: i64 = latest.values().map(|(_, balance)| balance).sum();
        if sum != 0 {
            violations.add("unbalanced-accounts", String::new(), || {
                let accounts = self.final_records().find(|write| matches!(write.content, Content::Balance { .. }));
                let details = Details::new("a sum of 0", format!("a sum of {sum}"))
                    .about(accounts.map(|write| Subject::Topic(write.partition.0.clone())))
                    .facts(self.final_read(&format!("finds balances that add up to {sum}")));
                (format!("Transfers changed the sum of {} accounts by {sum}.", latest.len()), details)
            });
        }
    }

    /// Checks that exactly the inputs below the committed offsets have an output, and that none has two.
    pub(super) fn check_copies(&self, offsets: &BTreeMap<Partition, i64>, violations: &mut Violations) {
        let mut outputs: BTreeMap<(&Partition, i64), &Write> = BTreeMap::new();
        for write in self.final_records() {
            let Content::Copy { input, offset } = &write.content else { continue };
            let ((topic, index), committed) = (input, offsets.get(input).copied().unwrap_or(0));
            if let Some(first) = outputs.insert((input, *offset), write) {
                violations.add("copied-twice", topic.clone(), || {
                    let message = format!("The input at offset {offset} of {topic}-{index} has two committed outputs.");
                    let details = Details::new(
                        format!("one committed output for offset {offset} of {topic}-{index}"),
                        format!("outputs in the transactions {} and {}", first.transaction.0, write.transaction.0),
                    );
                    let id = self.producers.transactional_id(self.info(write).session).to_owned();
                    let details = self.explain(first, details).about([Subject::TransactionalId(id)]);
                    (message, details.fact(write.fact()).facts(self.end_fact(write.transaction.0)))
                });
            }
            if *offset >= committed {
                violations.add("torn-transaction", topic.clone(), || {
                    let message = format!(
                        "The input at offset {offset} of {topic}-{index} has a committed output, but the group's \
                         committed offset is {committed}."
                    );
                    let details =
                        Details::new(format!("a committed offset above {offset}"), format!("offset {committed}"));
                    (
                        message,
                        self.explain(write, details)
                            .facts(self.final_read(&format!("finds the committed offset {committed}"))),
                    )
                });
            }
        }
        for (input, committed) in offsets {
            let (topic, index) = input;
            if let Some(offset) = (0..*committed).find(|offset| !outputs.contains_key(&(input, *offset))) {
                violations.add("not-copied", topic.clone(), || {
                    let message = format!(
                        "The input at offset {offset} of {topic}-{index} has no output, although the group's \
                         committed offset is {committed}."
                    );
                    let copy = Content::Copy { input: input.clone(), offset };
                    let mut details = Details::new(format!("one committed output for offset {offset}"), "none")
                        .about([Subject::Partition(topic.clone(), *index), Subject::Offset(offset)]);
                    if let Some(attempt) = self.writes.values().rfind(|write| write.content == copy) {
                        details = self.explain(attempt, details);
                    }
                    (message, details.facts(self.final_read(&format!("finds the committed offset {committed}"))))
                });
            }
        }
    }
}
