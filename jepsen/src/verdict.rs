//! The result of a run: statistics, violations, the verdict and its exit code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use tidelog_properties::history::{Op, Outcome};
use tidelog_properties::{History, Violation, check_history};

use crate::context::Notes;
use crate::members::Tally;
use crate::plan::Kind;
use crate::table;

/// A run with fewer acknowledged records is vacuous.
pub const ACKNOWLEDGED_MIN: u64 = 100;

/// The outcome of a run, ordered from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    /// A requirement was missing or the harness failed, so the cluster was not tested.
    Environment,
    /// A guarantee was violated.
    Violation,
    /// The cluster did not recover after the faults ended, or a node exited unexpectedly. An exit because of damaged
    /// data is a [`Verdict::Violation`] instead.
    Liveness,
    /// Too little happened for the run to be conclusive.
    Vacuous,
    /// All checks passed.
    Pass,
}

impl Verdict {
    /// Returns the process exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Pass => 0,
            Self::Environment => 1,
            Self::Violation => 3,
            Self::Liveness => 4,
            Self::Vacuous => 7,
        }
    }
}

impl From<Verdict> for ExitCode {
    fn from(verdict: Verdict) -> Self {
        Self::from(verdict.code())
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pass => "pass",
            Self::Environment => "environment",
            Self::Violation => "violation",
            Self::Liveness => "liveness",
            Self::Vacuous => "vacuous",
        })
    }
}

/// Statistics of a history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Figures {
    /// Records passed to a producer.
    pub sent: u64,
    /// Records that were acknowledged.
    pub acknowledged: u64,
    /// Records that were definitely rejected.
    pub failed: u64,
    /// Records with an unknown outcome.
    pub unknown: u64,
    /// Producer processes that sent a record.
    pub sessions: u64,
    /// Completed polls.
    pub polls: u64,
    /// Records returned by polls.
    pub read: u64,
    /// ListOffsets responses.
    pub offsets: u64,
    /// The longest gap between two acknowledgements, as (length, start) in microseconds.
    pub pause: (u64, u64),
    /// The longest such gap within a single partition.
    pub partition_pause: (u64, u64),
}

impl Figures {
    /// Computes the statistics of `history`.
    pub fn of(history: &History) -> Self {
        let mut figures = Self::default();
        let mut sessions = BTreeSet::new();
        let mut acknowledgements: BTreeMap<i32, Vec<u64>> = BTreeMap::new();
        for record in history.records() {
            match (&record.op, &record.completed) {
                (Op::Send(send), completed) => {
                    figures.sent += 1;
                    sessions.insert((send.producer, send.session));
                    match completed {
                        Some((moment, Outcome::Sent { .. })) => {
                            figures.acknowledged += 1;
                            acknowledgements.entry(send.partition).or_default().push(moment.time);
                        }
                        Some((_, Outcome::Failed { .. })) => figures.failed += 1,
                        Some(_) | None => figures.unknown += 1,
                    }
                }
                (Op::Poll(_), Some((_, Outcome::Polled { records, .. }))) => {
                    figures.polls += 1;
                    figures.read += records.len() as u64;
                }
                (Op::Offsets { .. }, Some((_, Outcome::Offsets { .. }))) => figures.offsets += 1,
                _ => {}
            }
        }
        figures.sessions = sessions.len() as u64;
        figures.pause = longest_pause(acknowledgements.values().flatten().copied().collect());
        figures.partition_pause = acknowledgements.into_values().map(longest_pause).max().unwrap_or_default();
        figures
    }
}

/// Returns the longest gap between consecutive times, as (length, start).
fn longest_pause(mut times: Vec<u64>) -> (u64, u64) {
    times.sort_unstable();
    let pauses = times.windows(2).map(|pair| (pair[1].saturating_sub(pair[0]), pair[0]));
    pauses.max().unwrap_or_default()
}

/// The report of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Statistics of the history.
    pub figures: Figures,
    /// Violated guarantees.
    pub violations: Vec<Violation>,
    /// A message for each liveness failure.
    pub stuck: Vec<String>,
    /// The reasons, if any, why the run is vacuous.
    pub vacuous: Vec<String>,
    /// For each kind of fault, how many were started and how many were effective.
    pub faults: BTreeMap<Kind, (u64, u64)>,
    /// Observations that are not part of the history.
    pub notes: Notes,
    /// How long faults were injected.
    pub time: Duration,
    /// The results of `--groups`.
    pub members: Option<Tally>,
    /// The results of `--table`.
    pub table: Option<table::Tally>,
}

impl Report {
    /// Checks a history. If `fully_read` is false, the final read did not finish, and records that it did not reach are
    /// not reported as lost.
    pub fn judge(history: &History, fully_read: bool) -> Self {
        let violations =
            if fully_read { check_history(history) } else { check_history(&history.clone().without_end()) };
        let figures = Figures::of(history);
        let mut vacuous = Vec::new();
        if figures.acknowledged < ACKNOWLEDGED_MIN {
            vacuous.push(format!(
                "only {} records were acknowledged; a conclusive run needs at least {ACKNOWLEDGED_MIN}",
                figures.acknowledged
            ));
        }
        Self { figures, violations, vacuous, ..Self::default() }
    }

    /// Adds the observations that are not part of the history.
    pub fn add_notes(&mut self, notes: Notes) {
        for message in &notes.broken_sequences {
            let evidence = vec!["see the producer's log for details".to_owned()];
            self.violations.push(Violation { kind: "sequence-broken", sentence: message.clone(), evidence });
        }
        self.stuck.extend(notes.fatal.iter().cloned());
        self.notes = notes;
    }

    /// Adds a message for each node that exited unexpectedly. An exit because of damaged data is a violation: the node
    /// may have lost acknowledged records, although the disk preserved every synced write.
    pub fn add_deaths(&mut self, deaths: Vec<String>) {
        for message in deaths {
            if message.contains("the data is damaged") {
                self.violations.push(Violation { kind: "damaged", sentence: message, evidence: Vec::new() });
            } else {
                self.stuck.push(message);
            }
        }
    }

    /// Adds the results of the consumer group workload.
    pub fn add_members(&mut self, members: Tally) {
        self.violations.extend(members.violations().iter().cloned());
        self.vacuous.extend(members.vacuous(self.time));
        self.members = Some(members);
    }

    /// Adds the results of the compacted topic workload.
    pub fn add_table(&mut self, table: table::Tally) {
        self.violations.extend(table.violations());
        self.vacuous.extend(table.vacuous(self.time));
        self.table = Some(table);
    }

    /// Returns the worst verdict that applies.
    pub fn verdict(&self) -> Verdict {
        match (self.violations.is_empty(), self.stuck.is_empty(), self.vacuous.is_empty()) {
            (false, _, _) => Verdict::Violation,
            (true, false, _) => Verdict::Liveness,
            (true, true, false) => Verdict::Vacuous,
            (true, true, true) => Verdict::Pass,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = &self.figures;
        writeln!(
            f,
            "records: {} sent in {} sessions, {} acknowledged, {} failed, {} unknown",
            it.sent, it.sessions, it.acknowledged, it.failed, it.unknown
        )?;
        writeln!(f, "reads: {} records in {} polls, {} ListOffsets responses", it.read, it.polls, it.offsets)?;
        let seconds = |micros: u64| format!("{}.{:03} s", micros / 1_000_000, micros / 1000 % 1000);
        writeln!(
            f,
            "longest gap between acknowledgements: {} (at {}); in one partition: {} (at {})",
            seconds(it.pause.0),
            seconds(it.pause.1),
            seconds(it.partition_pause.0),
            seconds(it.partition_pause.1)
        )?;
        if !self.faults.is_empty() {
            let mut line = String::new();
            for (kind, (started, effective)) in &self.faults {
                write!(line, " {} {effective}/{started}", kind.name())?;
            }
            writeln!(f, "faults (effective/started):{line}")?;
            writeln!(
                f,
                "leader changes seen: {}; consumer positions out of range: {}",
                self.notes.leader_changes, self.notes.positions_lost
            )?;
        }
        if let Some(members) = &self.members {
            writeln!(f, "{members}")?;
        }
        if let Some(table) = &self.table {
            writeln!(f, "{table}")?;
        }
        for violation in &self.violations {
            writeln!(f, "{violation}")?;
        }
        for message in &self.stuck {
            writeln!(f, "stuck: {message}")?;
        }
        for message in &self.vacuous {
            writeln!(f, "vacuous: {message}")?;
        }
        write!(f, "verdict: {}", self.verdict())
    }
}
