//! The tests of sim/examples/billing, which `.ci/full` also runs as a crate of its own.
#![allow(clippy::disallowed_types, unreachable_pub, reason = "the example is a library outside the simulator")]

#[path = "../../examples/billing/src/lib.rs"]
mod billing;

include!("../../examples/billing/tests/lab.rs");
