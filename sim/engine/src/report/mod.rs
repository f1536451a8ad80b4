//! The results of a run: its verdict, findings, counters, timeline and trace.

pub(crate) mod digest;
pub(crate) mod explanation;
pub(crate) mod finding;
pub(crate) mod invariants;
pub(crate) mod objects;
pub(crate) mod partition_names;
pub(crate) mod story;
pub(crate) mod tally;
pub(crate) mod text;
pub(crate) mod trace;
pub(crate) mod verdict;
