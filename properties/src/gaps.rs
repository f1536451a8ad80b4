//! Checks that the stored batches of each idempotent producer have contiguous sequence numbers that start at zero.
//!
//! Call it with every batch that a broker returns to a consumer. Each partition is checked from offset 0 up to the
//! first batch that no consumer has read.
//!
//! The caller identifies two exceptions. A producer may start mid-sequence in a recreated topic if its id was allocated
//! before the previous topic was deleted. It may also restart at any sequence number after the partition has evicted
//! its state.

use std::collections::BTreeMap;

use tidelog_protocol::id::{ProducerId, TopicId};

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

/// A record batch as it is stored in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredBatch {
    /// The offset of its first record.
    pub base: i64,
    /// The number of records, at least 1.
    pub count: i32,
    /// The producer id, producer epoch and first sequence number, or `None` if the batch has no producer id.
    pub sequence: Option<(ProducerId, i16, i32)>,
}

/// The sequence gap checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Gaps {
    now: Stamp,
    partitions: BTreeMap<(TopicId, i32), BTreeMap<i64, (StoredBatch, Stamp)>>,
}

/// Sequence numbers wrap from 2^31-1 to 0.
fn next_sequence(first: i32, count: i32) -> i32 {
    first.wrapping_add(count) & i32::MAX
}

impl Gaps {
    /// Creates a checker with no recorded batches.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Records a batch that a broker returned to a consumer.
    pub fn seen(&mut self, topic: TopicId, partition: i32, batch: StoredBatch) {
        self.partitions.entry((topic, partition)).or_default().entry(batch.base).or_insert((batch, self.now)).0 = batch;
    }

    /// Checks the recorded batches and returns the violations.
    ///
    /// `carryover_below` returns the producer id below which producers may start mid-sequence in a topic, or `None` to
    /// skip the topic. `restarted` returns whether the producer of the batch at a topic, partition and offset may have
    /// been evicted before that batch.
    pub fn violations(
        &self,
        carryover_below: impl Fn(TopicId) -> Option<ProducerId>,
        restarted: impl Fn(TopicId, i32, i64) -> bool,
    ) -> Vec<Violation> {
        without_details(self.detailed_violations(carryover_below, restarted))
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(
        &self,
        carryover_below: impl Fn(TopicId) -> Option<ProducerId>,
        restarted: impl Fn(TopicId, i32, i64) -> bool,
    ) -> Vec<DetailedViolation> {
        let mut violations = Violations::default();
        for ((topic, partition), batches) in &self.partitions {
            if let Some(carryover_below) = carryover_below(*topic) {
                let restarted = |base| restarted(*topic, *partition, base);
                check_partition((*topic, *partition), batches, carryover_below, restarted, &mut violations);
            }
        }
        violations.into_vec()
    }
}

fn check_partition(
    (topic, partition): (TopicId, i32),
    batches: &BTreeMap<i64, (StoredBatch, Stamp)>,
    carryover_below: ProducerId,
    restarted: impl Fn(i64) -> bool,
    violations: &mut Violations,
) {
    let mut known: BTreeMap<ProducerId, (StoredBatch, i16, i32)> = BTreeMap::new();
    let mut end = 0;
    for (batch, read) in batches.values() {
        if batch.base != end {
            return;
        }
        end += i64::from(batch.count);
        let Some((producer, epoch, first)) = batch.sequence else { continue };
        let before = known.insert(producer, (*batch, epoch, next_sequence(first, batch.count)));
        let good = match before {
            None => first == 0 || producer < carryover_below,
            Some((_, last_epoch, next)) if last_epoch == epoch => first == next,
            Some((_, last_epoch, _)) => last_epoch < epoch && first == 0,
        };
        if good || restarted(batch.base) {
            continue;
        }
        let name = format!("{topic}-{partition}");
        violations.add("sequence-gap", name.clone(), || {
            let message = match before {
                None => format!(
                    "The batch at offset {} of {name} is its producer's first, but starts at sequence \
                     {first}: earlier batches are missing or reordered.",
                    batch.base
                ),
                Some((last, last_epoch, next)) => format!(
                    "The batch at offset {} of {name} has epoch {epoch} and sequence {first}, but the \
                     producer's previous batch, at offset {}, must be followed by sequence {next} of epoch \
                     {last_epoch}.",
                    batch.base, last.base
                ),
            };
            let next = before.filter(|(_, of, _)| *of == epoch).map_or(0, |(.., next)| next);
            let previous = before.map(|(last, ..)| {
                batches[&last.base]
                    .1
                    .fact(format!("A fetch returns the previous batch of producer {producer} at offset {}", last.base))
            });
            let details =
                Details::new(format!("sequence {next}"), format!("sequence {first} of epoch {epoch}"))
                    .about([
                        Subject::Partition(topic.to_string(), partition),
                        Subject::Offset(batch.base),
                        Subject::Producer(producer.0),
                    ])
                    .facts(previous)
                    .fact(read.fact(format!(
                        "A fetch returns sequence {first} of producer {producer} at offset {}",
                        batch.base
                    )));
            (message, details)
        });
    }
}
