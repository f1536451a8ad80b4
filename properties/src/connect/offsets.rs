//! Checks that a source task resumes from the last offset that its predecessors ever commit.

use std::collections::BTreeMap;

use super::evidence;
use crate::violation::{Violation, Violations};

/// One attempt of a source task. Attempts that read the same source partition are ordered by succession.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Attempt {
    epoch: u64,
    number: u64,
}

impl Attempt {
    /// Identifies an attempt by the epoch of its task's assignment, and a number that increases within the epoch. Use
    /// the same number throughout if only assignments fence each other, as with at-least-once delivery.
    pub fn new(epoch: u64, number: u64) -> Self {
        Self { epoch, number }
    }
}

impl std::fmt::Display for Attempt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "attempt {} of epoch {}", self.number, self.epoch)
    }
}

/// A position in a source partition, and the attempt that stored it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SourceOffset {
    writer: Attempt,
    position: u64,
}

impl SourceOffset {
    /// Creates an offset. The positions of one attempt must increase.
    pub fn new(writer: Attempt, position: u64) -> Self {
        Self { writer, position }
    }
}

#[derive(Debug)]
struct Open {
    attempt: Attempt,
    at: u64,
    read: Option<SourceOffset>,
}

#[derive(Debug, Default)]
struct Partition {
    opens: Vec<Open>,
    /// In the order of the offsets topic.
    commits: Vec<SourceOffset>,
}

/// Checks the rule `fenced-offsets`.
#[derive(Debug, Default)]
pub struct SourceOffsets {
    partitions: BTreeMap<u64, Partition>,
}

impl SourceOffsets {
    /// Records that an attempt opened a source partition at the time `at`, and the stored offset that it received.
    pub fn opened(&mut self, partition: u64, attempt: Attempt, at: u64, read: Option<SourceOffset>) {
        self.partitions.entry(partition).or_default().opens.push(Open { attempt, at, read });
    }

    /// Records a committed offset. Report them in the order of the offsets topic. Compacted ones may be missing.
    pub fn committed(&mut self, partition: u64, offset: SourceOffset) {
        self.partitions.entry(partition).or_default().commits.push(offset);
    }

    /// Checks everything that was recorded.
    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = Violations::default();
        for (number, Partition { opens, commits }) in &self.partitions {
            for Open { attempt, at, read } in opens {
                let missed = commits.iter().find(|commit| commit.writer < *attempt && Some(**commit) > *read);
                let Some(SourceOffset { writer, position }) = missed else { continue };
                violations.add("fenced-offsets", number.to_string(), || {
                    let message = format!(
                        "A task opened source partition {number} without an offset that its predecessor committed."
                    );
                    let read = read.map_or("no offset".to_owned(), |it| format!("position {}", it.position));
                    let opened = evidence(*at, format!("{attempt} opened the partition with {read}"));
                    (message, vec![opened, format!("{writer} committed position {position}")])
                });
            }
            for pair in commits.windows(2).filter(|pair| pair[1].writer < pair[0].writer) {
                violations.add("fenced-offsets", number.to_string(), || {
                    let message = format!("A task overwrote its successor's offset of source partition {number}.");
                    let commit = |it: &SourceOffset| format!("{} committed position {}", it.writer, it.position);
                    (message, pair.iter().map(commit).collect())
                });
            }
        }
        violations.into_vec()
    }
}
