//! The simulator's quick integration tests, in one binary so that they link once and run in parallel.

mod command;
mod fixtures;
mod focus;
mod lab;
mod lab_compare;
mod lab_fault_periods;
mod lab_placement;
mod lab_report;
mod lab_witnesses;
mod policies;
mod released;
mod reports;
mod serve;
