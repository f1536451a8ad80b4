//! The verdict and outcome of a run.

use crate::report::finding::Finding;
use crate::report::story::Moment;
use crate::report::tally::Tally;

/// The verdict on a run. Its exit code is [`Verdict::code`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// All checks passed.
    Pass,
    /// An internal invariant of the cluster was violated.
    Invariant,
    /// The client history violates a guarantee, for example by a lost or duplicated record.
    History,
    /// The cluster or a client failed to make progress in time after all faults had ended.
    Liveness,
    /// A broker, a client or the simulator panicked.
    Panic,
    /// The same seed produced a different trace when it ran again.
    Nondeterminism,
    /// No check failed, but the run had too few records or faults to be meaningful.
    Vacuous,
}

impl Verdict {
    /// The exit code of the simulator.
    pub const fn code(self) -> u8 {
        match self {
            Verdict::Pass => 0,
            Verdict::Invariant => 2,
            Verdict::History => 3,
            Verdict::Liveness => 4,
            Verdict::Panic => 5,
            Verdict::Nondeterminism => 6,
            Verdict::Vacuous => 7,
        }
    }

    /// The verdict's name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Verdict::Pass => "pass",
            Verdict::Invariant => "invariant",
            Verdict::History => "history",
            Verdict::Liveness => "liveness",
            Verdict::Panic => "panic",
            Verdict::Nondeterminism => "nondeterminism",
            Verdict::Vacuous => "vacuous",
        }
    }
}

/// The result of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The seed of the scenario.
    pub seed: u64,
    /// The verdict.
    pub verdict: Verdict,
    /// The hash of everything that happened. It is comparable only between runs of the same version of tidelog.
    pub trace_hash: u64,
    /// The simulated time, in microseconds.
    pub sim_micros: u64,
    /// The number of steps taken by all brokers.
    pub steps: u64,
    /// Counters of records, faults and rare situations.
    pub tally: Tally,
    /// The violations, most severe first.
    pub findings: Vec<Finding>,
    /// The timeline events that best explain the failure, oldest first.
    pub chain: Vec<Moment>,
}
