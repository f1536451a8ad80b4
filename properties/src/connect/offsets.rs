//! Checks that a source task resumes from the last offset that its predecessors ever commit.

use std::collections::{BTreeMap, BTreeSet};

use super::TaskInstance;
use crate::violation::Violations;
use crate::{DetailedViolation, Details, Fact, Stamp, Subject};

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

    /// Returns the position in the source partition.
    pub fn position(self) -> u64 {
        self.position
    }
}

#[derive(Debug)]
struct Open {
    task: TaskInstance,
    attempt: Attempt,
    at: u64,
    read: Option<SourceOffset>,
}

#[derive(Debug, Default)]
struct Partition {
    opens: Vec<Open>,
    /// In the order of the offsets topic.
    commits: Vec<(SourceOffset, Stamp)>,
    /// When each offset was first sent to the offsets topic.
    sent: BTreeMap<SourceOffset, u64>,
}

impl Open {
    fn position(&self) -> String {
        self.read.map_or("no offset".to_owned(), |it| format!("position {}", it.position))
    }

    fn fact(&self, partition: u64) -> Fact {
        self.task.fact(
            self.at,
            self.attempt.epoch,
            &format!("opens source partition {partition} with {}", self.position()),
        )
    }
}

/// Checks the rule `fenced-offsets`.
#[derive(Debug, Default)]
pub struct SourceOffsets {
    partitions: BTreeMap<u64, Partition>,
    /// When each attempt sent the commit of a transaction.
    transaction_commits: BTreeSet<(Attempt, u64)>,
    /// The time, task and new state of each assignment record.
    assignments: Vec<(u64, String, String)>,
}

impl SourceOffsets {
    /// Records that an attempt opened a source partition at the time `at`, and the stored offset that it received.
    pub fn opened(
        &mut self,
        task: &TaskInstance,
        partition: u64,
        attempt: Attempt,
        at: u64,
        read: Option<SourceOffset>,
    ) {
        self.partitions.entry(partition).or_default().opens.push(Open { task: task.clone(), attempt, at, read });
    }

    /// Records a committed offset. Report them in the order of the offsets topic. Compacted ones may be missing.
    pub fn committed(&mut self, partition: u64, offset: SourceOffset, read: Stamp) {
        self.partitions.entry(partition).or_default().commits.push((offset, read));
    }

    /// Records that an offset is sent to the offsets topic, for the facts of a violation.
    pub fn sent(&mut self, partition: u64, offset: SourceOffset, at: u64) {
        self.partitions.entry(partition).or_default().sent.entry(offset).or_insert(at);
    }

    /// Records that an attempt sends the commit of a transaction, for the facts of a violation.
    pub fn committing(&mut self, attempt: Attempt, at: u64) {
        self.transaction_commits.insert((attempt, at));
    }

    /// Records that a worker writes the assignment state of a task, such as `source-0`, for the facts of a violation.
    pub fn assignment_written(&mut self, task: &str, state: &str, at: u64) {
        self.assignments.push((at, task.to_owned(), state.to_owned()));
    }

    /// Describes the last two assignment records of a task before it opened, as one fact.
    fn assignment_fact(&self, open: &Open) -> Option<Fact> {
        let id = open.task.id();
        let mut records = self.assignments.iter().rev().filter(|(at, task, _)| *at <= open.at && *task == id);
        let (at, _, state) = records.next()?;
        let before = records.next().map_or("unassigned", |(.., state)| state);
        Some(Fact::new(*at, format!("The assignment of {id} changes from {before:?} to {state:?}")))
    }

    /// Adds what happened to a source partition's offset between two reads of the same row.
    pub fn explain_reread(&self, number: u64, [first, second]: [u64; 2], details: Details) -> Details {
        let Some(partition) = self.partitions.get(&number) else { return details };
        let [Some(old), Some(new)] = [first, second].map(|at| partition.opens.iter().rfind(|it| it.at <= at)) else {
            return details;
        };
        let fact = |at, action: &str| old.task.fact(at, old.attempt.epoch, action);
        let sent =
            partition.sent.iter().find(|(offset, at)| offset.writer == old.attempt && (first..second).contains(at));
        let commit =
            self.transaction_commits.range((old.attempt, first)..=(old.attempt, second.max(first))).next().map(
                |(_, at)| {
                    let offset = if sent.is_some_and(|(_, sent)| sent <= at) { "after" } else { "without" };
                    fact(*at, &format!("sends the commit of its transaction {offset} writing an offset"))
                },
            );
        details
            .about([new.task.subject()])
            .facts(commit)
            .facts(sent.map(|(it, at)| fact(*at, &format!("writes position {} to the offsets topic", it.position))))
            .fact(new.fact(number))
    }

    /// Describes how an offset was written: the start of its attempt, its send and its commit.
    fn write_facts(&self, number: u64, offset: SourceOffset) -> Vec<Fact> {
        let (partition, SourceOffset { writer, position }) = (&self.partitions[&number], offset);
        let sent = partition.sent.get(&offset).copied();
        let open = partition.opens.iter().rfind(|it| it.attempt == writer && sent.is_none_or(|sent| it.at <= sent));
        let Some(open) = open else { return Vec::new() };
        let commit = sent.and_then(|at| self.transaction_commits.range((writer, at)..=(writer, u64::MAX)).next());
        let sent = sent
            .map(|at| open.task.fact(at, writer.epoch, &format!("writes position {position} to the offsets topic")));
        let commit = commit.map(|(_, at)| open.task.fact(*at, writer.epoch, "sends the commit of that transaction"));
        [open.fact(number)].into_iter().chain(sent).chain(commit).collect()
    }

    /// Checks everything that was recorded.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        let mut violations = Violations::default();
        for (number, Partition { opens, commits, .. }) in &self.partitions {
            for open in opens {
                let missed =
                    commits.iter().find(|(commit, _)| commit.writer < open.attempt && Some(*commit) > open.read);
                let Some((missed, seen)) = missed else { continue };
                violations.add("fenced-offsets", number.to_string(), || {
                    let message = format!(
                        "A task opened source partition {number} without an offset that its predecessor committed."
                    );
                    let position = missed.position;
                    let details = Details::new(
                        format!("the new task resumes from position {position}, or the old task cannot commit it"),
                        format!("the new task opens with {}, and position {position} is committed", open.position()),
                    )
                    .about([Subject::Connect, open.task.subject()])
                    .facts(self.write_facts(*number, *missed))
                    .facts(self.assignment_fact(open))
                    .fact(open.fact(*number))
                    .fact(seen.fact(format!("A read_committed consumer finds position {position} of the old task")));
                    (message, details)
                });
            }
            for pair in commits.windows(2).filter(|pair| pair[1].0.writer < pair[0].0.writer) {
                violations.add("fenced-offsets", number.to_string(), || {
                    let message = format!("A task overwrote its successor's offset of source partition {number}.");
                    let ((new, _), (old, seen)) = (pair[0], pair[1]);
                    let details = Details::new(
                        format!("position {} of {} stays", new.position, new.writer),
                        format!("position {} of {} replaces it", old.position, old.writer),
                    )
                    .about([Subject::Connect])
                    .about(opens.first().map(|open| open.task.subject()))
                    .facts(
                        [old, new].into_iter().flat_map(|offset| self.write_facts(*number, offset).into_iter().take(2)),
                    )
                    .fact(seen.fact("A read_committed consumer finds the old task's offset last"));
                    (message, details)
                });
            }
        }
        violations.into_vec()
    }
}
