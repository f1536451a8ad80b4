//! The history of the transaction workload, and its checks.
//!
//! | Check | Fails if |
//! |---|---|
//! | `lost-transaction` | The final read has no record of a transaction whose commit succeeded |
//! | `torn-transaction` | The final read has only some records of a transaction |
//! | `aborted-read` | Any read returns a record of a transaction that aborted or never tried to commit |
//! | `duplicate-record` | The final read returns a record twice |
//! | `inconsistent-read` | The records that a consumer read during the faults are not a prefix of the final read |
//! | `zombie-commit` | A commit succeeds although a newer producer had initialized the transactional id |
//! | `copy-lost`, `copy-duplicate` | A committed input has no committed output, or an output has no input of its own |
//!
//! All reads use `read_committed`. A last stable offset that does not reach the log end is a liveness failure.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Deserialize;
use tidelog_properties::Violation;

/// A run is vacuous with fewer commits, aborts or committed copies per minute. The first minute does not count,
/// because its numbers vary too much.
const PER_MINUTE_MIN: usize = 5;
/// How many examples a violation lists.
const EXAMPLES_MAX: usize = 5;

/// A line of output from `client.py`. Times are microseconds of a clock that all processes share.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Event {
    Initialized {
        started: u64,
        finished: u64,
    },
    /// The transaction will write the values `name/0`, `name/1` and so on.
    Began {
        name: String,
        records: usize,
    },
    Committing {
        name: String,
        at: u64,
    },
    Ended {
        name: String,
        committed: bool,
    },
    Copied {
        committed: bool,
    },
    /// The copier owns all partitions, and has copied all their records.
    CaughtUp {},
    /// The process exits after a fatal error.
    Failed {
        error: String,
    },
}

/// One of the processes that use a transactional id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Producer {
    pub(super) transactional_id: String,
    pub(super) incarnation: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Aborted,
    Unknown,
    Committed,
}

#[derive(Clone, Debug)]
struct Transaction {
    producer: Producer,
    records: usize,
    commit_started: u64,
    outcome: Outcome,
}

/// The offsets and values that a consumer read, by partition.
pub(super) type Records = BTreeMap<i32, Vec<(i64, String)>>;

/// The reads of one topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// The records that a consumer read during the faults.
    pub(super) live: Records,
    /// The result of the final read, if it reached the end of the topic.
    pub(super) last: Option<Records>,
}

/// A partition's offsets after the faults have ended and every transaction has had time to time out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) topic: &'static str,
    pub(super) partition: i32,
    pub(super) last_stable: i64,
    pub(super) end: i64,
}

/// Everything that the clients reported.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    transactions: BTreeMap<String, Transaction>,
    /// When each producer started and finished its initialization.
    initializations: BTreeMap<Producer, (u64, u64)>,
    committed_copies: usize,
    aborted_copies: usize,
    fatal_errors: BTreeMap<String, u64>,
    /// Whether a copier has reached the end of the input since this was last cleared.
    pub(super) caught_up: bool,
    pub(super) input: Reads,
    pub(super) output: Reads,
    pub(super) ends: Vec<Ends>,
}

impl History {
    pub(super) fn record(&mut self, producer: &Producer, event: Event) {
        match event {
            Event::Initialized { started, finished } => {
                self.initializations.insert(producer.clone(), (started, finished));
            }
            Event::Began { name, records } => {
                // A transaction cannot commit unless its producer reports that it is about to.
                let (producer, outcome) = (producer.clone(), Outcome::Aborted);
                self.transactions.insert(name, Transaction { producer, records, commit_started: 0, outcome });
            }
            Event::Committing { name, at } => {
                self.transactions.entry(name).and_modify(|it| (it.commit_started, it.outcome) = (at, Outcome::Unknown));
            }
            Event::Ended { name, committed } => {
                let outcome = if committed { Outcome::Committed } else { Outcome::Aborted };
                self.transactions.entry(name).and_modify(|it| it.outcome = outcome);
            }
            Event::Copied { committed: true } => self.committed_copies += 1,
            Event::Copied { committed: false } => self.aborted_copies += 1,
            Event::CaughtUp {} => self.caught_up = true,
            Event::Failed { error } => *self.fatal_errors.entry(error).or_default() += 1,
        }
    }

    /// Runs all checks for which the history is complete enough.
    pub(super) fn violations(&self) -> Vec<Violation> {
        let mut found = vec![
            violation("aborted-read", "Consumers read records that were never committed", self.aborted_reads()),
            violation("zombie-commit", "Transactions committed after their producer was fenced", self.zombie_commits()),
        ];
        for reads in [&self.input, &self.output] {
            let message = "A consumer's records differ from those of the final read";
            found.push(violation("inconsistent-read", message, reads.differences()));
        }
        if let Some(input) = self.input.last.as_ref().map(count_values) {
            found.extend(self.atomicity(&input));
            if let Some(output) = self.output.last.as_ref().map(count_values) {
                let duplicates = surplus(&output, &input);
                found.push(violation("copy-duplicate", "Records occur more often in the copy", duplicates));
                let lost = if self.caught_up { surplus(&input, &output) } else { Vec::new() };
                found.push(violation("copy-lost", "Committed records are missing from the copy", lost));
            }
        }
        found.into_iter().flatten().collect()
    }

    /// Returns a message for each partition whose last stable offset is stuck.
    pub(super) fn stuck(&self) -> Vec<String> {
        let describe = |Ends { topic, partition, last_stable, end }: &Ends| {
            format!("the last stable offset of {topic}-{partition} stays at {last_stable}, below the log end {end}")
        };
        self.ends.iter().filter(|ends| ends.last_stable < ends.end).map(describe).collect()
    }

    /// Returns the reasons, if any, why a run of this length is vacuous.
    pub(super) fn vacuous(&self, time: Duration) -> Vec<String> {
        let minimum = (time.as_secs().saturating_sub(60) as usize * PER_MINUTE_MIN / 60).max(1);
        let counts = [
            ("transactions committed", self.count(Outcome::Committed)),
            ("transactions aborted", self.count(Outcome::Aborted)),
            ("copy transactions committed", self.committed_copies),
        ];
        let too_few = counts.into_iter().filter(|(_, count)| *count < minimum);
        too_few.map(|(what, count)| format!("only {count} {what}; a conclusive run needs at least {minimum}")).collect()
    }

    fn count(&self, outcome: Outcome) -> usize {
        self.transactions.values().filter(|transaction| transaction.outcome == outcome).count()
    }

    fn aborted_reads(&self) -> Vec<String> {
        let reads = [&self.input, &self.output].into_iter().flat_map(|reads| reads.last.iter().chain([&reads.live]));
        let is_aborted = |value: &&str| {
            let transaction = value.split_once('/').and_then(|(name, _)| self.transactions.get(name));
            transaction.is_none_or(|transaction| transaction.outcome == Outcome::Aborted)
        };
        reads.flat_map(values).filter(is_aborted).map(str::to_owned).collect()
    }

    fn zombie_commits(&self) -> Vec<String> {
        let is_zombie = |transaction: &Transaction| {
            let Some(&(_, initialized)) = self.initializations.get(&transaction.producer) else { return false };
            self.initializations.iter().any(|(other, &(started, finished))| {
                initialized < started
                    && finished < transaction.commit_started
                    && other.transactional_id == transaction.producer.transactional_id
            })
        };
        let zombies = self.transactions.iter().filter(|(_, it)| it.outcome == Outcome::Committed && is_zombie(it));
        zombies.map(|(name, _)| name.clone()).collect()
    }

    fn atomicity(&self, input: &BTreeMap<&str, usize>) -> [Option<Violation>; 3] {
        let (mut lost, mut torn) = (Vec::new(), Vec::new());
        for (name, Transaction { records, outcome, .. }) in &self.transactions {
            let visible = (0..*records).filter(|index| input.contains_key(format!("{name}/{index}").as_str())).count();
            if visible == 0 && *outcome == Outcome::Committed {
                lost.push(name.clone());
            } else if (1..*records).contains(&visible) {
                torn.push(format!("{name}: {visible} of {records} records"));
            }
        }
        let duplicates = input.iter().filter(|(_, count)| **count > 1).map(|(value, _)| (*value).to_owned()).collect();
        [
            violation("lost-transaction", "Committed transactions are missing", lost),
            violation("torn-transaction", "Transactions are only partly visible", torn),
            violation("duplicate-record", "Records were committed more than once", duplicates),
        ]
    }
}

impl Reads {
    /// Describes the first difference between the live and the final read in each partition.
    fn differences(&self) -> Vec<String> {
        let Some(last) = &self.last else { return Vec::new() };
        let first_difference = |(partition, live): (&i32, &Vec<(i64, String)>)| {
            let finally = |index| last.get(partition).and_then(|records| records.get(index));
            let (index, record) = live.iter().enumerate().find(|(index, record)| finally(*index) != Some(record))?;
            Some(format!("partition {partition}: first {record:?}, finally {:?}", finally(index)))
        };
        self.live.iter().filter_map(first_difference).collect()
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [committed, aborted, unknown] =
            [Outcome::Committed, Outcome::Aborted, Outcome::Unknown].map(|outcome| self.count(outcome));
        writeln!(
            f,
            "transactions: {committed} committed, {aborted} aborted, {unknown} unknown; {} producers, fatal errors {:?}",
            self.initializations.len(),
            self.fatal_errors
        )?;
        let [inputs, outputs] = [&self.input, &self.output].map(|reads| reads.last.iter().flat_map(values).count());
        write!(
            f,
            "copy: {inputs} inputs, {outputs} outputs; {} transactions committed, {} aborted",
            self.committed_copies, self.aborted_copies
        )
    }
}

fn values(records: &Records) -> impl Iterator<Item = &str> {
    records.values().flatten().map(|(_, value)| value.as_str())
}

fn count_values(records: &Records) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    values(records).for_each(|value| *counts.entry(value).or_default() += 1);
    counts
}

/// Returns the values that occur more often in `these` than in `those`.
fn surplus(these: &BTreeMap<&str, usize>, those: &BTreeMap<&str, usize>) -> Vec<String> {
    let more = these.iter().filter(|(value, count)| those.get(*value).is_none_or(|other| other < count));
    more.map(|(value, _)| (*value).to_owned()).collect()
}

fn violation(kind: &'static str, message: &str, mut cases: Vec<String>) -> Option<Violation> {
    let sentence = format!("{message} ({} in all).", cases.len());
    cases.truncate(EXAMPLES_MAX);
    (!cases.is_empty()).then_some(Violation { kind, sentence, evidence: cases })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn producer(transactional_id: &str, incarnation: u64) -> Producer {
        Producer { transactional_id: transactional_id.to_owned(), incarnation }
    }

    fn records(values: &[&str]) -> Records {
        Records::from([(0, (0..).zip(values.iter().map(|value| (*value).to_owned())).collect())])
    }

    /// Returns a history of four transactions with two records each, whose commits start at time 10, and in which the
    /// final reads of both topics return `visible`.
    fn history(visible: &[&str]) -> History {
        let (mut history, writer) = (History::default(), producer("writer", 0));
        history.record(&writer, Event::Initialized { started: 1, finished: 2 });
        for name in ["committed", "refused", "unknown", "open"] {
            history.record(&writer, Event::Began { name: name.to_owned(), records: 2 });
        }
        for name in ["committed", "refused", "unknown"] {
            history.record(&writer, Event::Committing { name: name.to_owned(), at: 10 });
        }
        history.record(&writer, Event::Ended { name: "committed".to_owned(), committed: true });
        history.record(&writer, Event::Ended { name: "refused".to_owned(), committed: false });
        history.record(&producer("copier", 0), Event::CaughtUp {});
        history.input.last = Some(records(visible));
        history.output.last = Some(records(visible));
        history
    }

    fn kinds(history: &History) -> Vec<&'static str> {
        history.violations().iter().map(|violation| violation.kind).collect()
    }

    fn kinds_with(more: &[&str]) -> Vec<&'static str> {
        kinds(&history(&[&COMMITTED, more].concat()))
    }

    const COMMITTED: [&str; 2] = ["committed/0", "committed/1"];

    #[test]
    fn unknown_transaction_shows_all_records_or_none() {
        assert!(kinds_with(&[]).is_empty());
        assert!(kinds_with(&["unknown/0", "unknown/1"]).is_empty());
        assert_eq!(kinds_with(&["unknown/1"]), ["torn-transaction"]);
    }

    #[test]
    fn committed_transaction_shows_each_record_once() {
        assert_eq!(kinds(&history(&[])), ["lost-transaction"]);
        assert_eq!(kinds(&history(&["committed/0"])), ["torn-transaction"]);
        assert_eq!(kinds_with(&["committed/1"]), ["duplicate-record"]);
    }

    #[test]
    fn records_that_were_never_committed_are_detected() {
        assert_eq!(kinds_with(&["refused/0", "refused/1"]), ["aborted-read"]);
        assert_eq!(kinds_with(&["open/0", "open/1"]), ["aborted-read"]);
        assert_eq!(kinds_with(&["never written"]), ["aborted-read"]);
    }

    #[test]
    fn live_read_must_be_a_prefix_of_the_final_read() {
        let mut history = history(&COMMITTED);
        history.input.live = records(&["committed/0"]);
        assert!(kinds(&history).is_empty());
        history.input.live = records(&["committed/1"]);
        assert_eq!(kinds(&history), ["inconsistent-read"]);
        history.input.live = records(&["committed/0", "committed/1", "open/0"]);
        assert_eq!(kinds(&history), ["aborted-read", "inconsistent-read"]);
    }

    #[test]
    fn commit_after_a_newer_initialization_is_detected() {
        let mut history = history(&COMMITTED);
        history.record(&producer("other", 0), Event::Initialized { started: 3, finished: 4 });
        history.record(&producer("writer", 1), Event::Initialized { started: 1, finished: 4 });
        history.record(&producer("writer", 2), Event::Initialized { started: 3, finished: 11 });
        assert!(kinds(&history).is_empty());
        history.record(&producer("writer", 3), Event::Initialized { started: 3, finished: 9 });
        assert_eq!(kinds(&history), ["zombie-commit"]);
    }

    #[test]
    fn each_input_has_exactly_one_output() {
        let mut history = history(&COMMITTED);
        history.output.last = Some(records(&["committed/1", "committed/0", "committed/1"]));
        assert_eq!(kinds(&history), ["copy-duplicate"]);
        history.output.last = Some(records(&["committed/1"]));
        assert_eq!(kinds(&history), ["copy-lost"]);
        history.caught_up = false;
        assert!(kinds(&history).is_empty());
    }

    #[test]
    fn last_stable_offset_below_the_log_end_is_stuck() {
        let ends = |partition, last_stable| Ends { topic: "t", partition, last_stable, end: 7 };
        let history = History { ends: vec![ends(0, 7), ends(1, 4)], ..History::default() };
        assert_eq!(history.stuck(), ["the last stable offset of t-1 stays at 4, below the log end 7"]);
    }

    #[test]
    fn longer_runs_need_more_transactions() {
        let mut history = history(&COMMITTED);
        assert_eq!(history.vacuous(Duration::from_secs(60)).len(), 1);
        history.record(&producer("copier", 0), Event::Copied { committed: true });
        assert!(history.vacuous(Duration::from_secs(60)).is_empty());
        assert_eq!(history.vacuous(Duration::from_secs(120)).len(), 3);
    }
}
