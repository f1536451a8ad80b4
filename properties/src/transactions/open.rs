//! Checks that every open transaction has a coordinator that will end it, and that it ends in time.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::messages::DescribedTransaction;

use super::Partition;
use crate::violation::Violations;
use crate::{DetailedViolation, Details, Fact, Stamp, Subject};

/// Finds hanging transactions (KIP-664): a transaction that is open in a partition both before and after a
/// DescribeTransactions call must be in that call's result, together with the partition.
///
/// Call [`OpenTransactions::observed`] and [`OpenTransactions::described`] alternately, each with the results of
/// requests that were sent after the previous call.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    before: BTreeSet<(Partition, ProducerId, i64)>,
    observed_at: Stamp,
    described: Option<Vec<DescribedTransaction>>,
    violations: Violations,
}

impl OpenTransactions {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the last observation found an open transaction, so that a description is worth requesting.
    pub fn has_open(&self) -> bool {
        !self.before.is_empty()
    }

    /// Records the descriptions of all transactional ids that exist.
    pub fn described(&mut self, transactions: Vec<DescribedTransaction>) {
        self.described = Some(transactions);
    }

    /// Checks the partition, producer id and first offset of the open transactions that DescribeProducers shows. Only
    /// a broker that has just confirmed its leadership may be the source, because any other may be behind.
    pub fn observed(&mut self, now: impl Into<Stamp>, open: BTreeSet<(Partition, ProducerId, i64)>) {
        let earlier = std::mem::replace(&mut self.observed_at, now.into());
        let before = std::mem::replace(&mut self.before, open);
        let Some(described) = self.described.take() else { return };
        for ((topic, index), producer, start) in before.intersection(&self.before) {
            let lists = |it: &DescribedTransaction| {
                // An id whose epochs are exhausted may show its next producer id while the transaction ends.
                let is_owner = it.producer_id == producer.0 || it.transaction_state.starts_with("Prepare");
                is_owner && it.topics.iter().any(|listed| listed.name == *topic && listed.partitions.contains(index))
            };
            if described.iter().any(lists) {
                continue;
            }
            self.violations.add("hanging-transaction", topic.clone(), || {
                let message = format!(
                    "Producer {producer} has a transaction open at offset {start} of {topic}-{index} that no \
                     coordinator will end."
                );
                let owner = described.iter().find(|it| it.producer_id == producer.0);
                let state = match owner {
                    Some(it) => {
                        format!("{} is in state {}, without the partition", it.transactional_id, it.transaction_state)
                    }
                    None => "no transactional id has this producer id".to_owned(),
                };
                let open = format!("an open transaction of producer {producer} at offset {start} of {topic}-{index}");
                let details = Details::new(
                    format!("a coordinator has {topic}-{index} in a transaction of producer {producer}"),
                    &state,
                )
                .about([
                    Subject::Partition(topic.clone(), *index),
                    Subject::Offset(*start),
                    Subject::Producer(producer.0),
                ])
                .about(owner.map(|it| Subject::TransactionalId(it.transactional_id.clone())))
                .fact(earlier.fact(format!("DescribeProducers shows {open}")))
                .fact(self.observed_at.fact(format!("The transaction is still open, but {state}")));
                (message, details)
            });
        }
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}

/// Checks that the last stable offset of each partition reaches the high watermark that it was first sampled with,
/// within a time limit. Use it while no fault is active.
#[derive(Debug)]
pub struct StableOffsets {
    limit: u64,
    /// The partitions that have yet to reach their target, each with the target and the time at which it was sampled.
    waiting: BTreeMap<Partition, Option<(i64, u64)>>,
    violations: Violations,
}

impl StableOffsets {
    /// Creates a checker for these partitions. `limit` is in microseconds.
    pub fn new(partitions: impl IntoIterator<Item = Partition>, limit: u64) -> Self {
        let waiting = partitions.into_iter().map(|partition| (partition, None)).collect();
        Self { limit, waiting, violations: Violations::default() }
    }

    /// Checks the offsets of a partition, which were requested and received at the given times.
    pub fn sampled(&mut self, partition: &Partition, times: (u64, u64), last_stable: i64, high_watermark: i64) {
        let ((requested, received), (topic, index)) = (times, partition);
        let Some(first) = self.waiting.get_mut(partition) else { return };
        let (target, since) = *first.get_or_insert((high_watermark, received));
        if last_stable >= target {
            self.waiting.remove(partition);
        } else if requested > since + self.limit {
            self.violations.add("stuck-lso", topic.clone(), || {
                let message = format!(
                    "The last stable offset of {topic}-{index} is still {last_stable}, although the high watermark \
                     was {target} more than {} ms ago.",
                    self.limit / 1_000
                );
                let details = Details::new(
                    format!("last stable offset {target} within {} ms", self.limit / 1_000),
                    format!("still {last_stable} after {} ms", (received - since) / 1_000),
                )
                .about([Subject::Partition(topic.clone(), *index), Subject::Offset(last_stable)])
                .fact(Fact::new(since, format!("The high watermark of {topic}-{index} is {target}")))
                .fact(Fact::new(since + self.limit, "Deadline: every transaction that was open must have timed out"))
                .fact(Fact::new(received, format!("The transaction at offset {last_stable} is still open")));
                (message, details)
            });
        }
    }

    /// Returns a partition that has not reached its target yet.
    pub fn waiting_for(&self) -> Option<&Partition> {
        self.waiting.keys().next()
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}
