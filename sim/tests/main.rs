//! The simulator's integration tests, in one binary so that they link once and run in parallel.

mod command;
mod compaction;
mod determinism;
mod draws;
mod planted_bugs;
mod saved_runs;
mod unread_output;
mod verdicts;
