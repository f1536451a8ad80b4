//! A deterministic, fault-injecting simulator of a tidelog cluster and its clients.
//!
//! [`Scenario::draw`] and [`Plan::draw`] expand a seed into a cluster, a workload and a schedule of faults. [`World`]
//! runs them on one thread in virtual time, with the same broker code as a real node, and returns an [`Outcome`]. The
//! library uses no clocks, files, environment variables or threads, so the same inputs always produce the same trace in
//! a given version of tidelog. The exceptions are [`lab::Lab`], which runs a user's test, and [`main`], which is the
//! whole command.
//!
//! ```no_run
//! use tidelog_sim::{Options, Plan, SECOND, Scenario, World};
//!
//! let mut scenario = Scenario::draw(42);
//! // Inject faults for ten simulated seconds. The cluster then heals, and consumers read everything back.
//! scenario.chaos = 10 * SECOND;
//! let plan = Plan::draw(&scenario);
//!
//! let mut world = World::new(scenario, plan, Options::default());
//! world.run();
//! let outcome = world.outcome();
//! assert!(outcome.findings.is_empty(), "{:?}", outcome.findings);
//! println!("{} records acknowledged, trace {:016x}", outcome.tally.acked, outcome.trace_hash);
//! ```

#![allow(clippy::disallowed_macros, reason = "`cli` needs it, and clippy ignores the attribute on a module")]

// The command line is also compiled in the tests of the binary, so it names this crate as any user does.
extern crate self as tidelog_sim;

mod cli;

use std::process::ExitCode;

#[doc(inline)]
pub use tidelog_sim_engine::*;

/// Runs the `tidelog-sim` command with this process's arguments, and with `policies` available to lab files.
///
/// ```no_run
/// use tidelog_sim::policy::{NewRecord, Partitioner, Policies, Rng};
///
/// struct Random;
///
/// impl Partitioner for Random {
///     fn partition(&self, record: &NewRecord<'_>, rng: &mut Rng) -> i32 {
///         rng.below(record.partitions as u64) as i32
///     }
/// }
///
/// fn main() -> std::process::ExitCode {
///     tidelog_sim::main(Policies::new().partitioner("random", Random))
/// }
/// ```
pub fn main(policies: policy::Policies) -> ExitCode {
    cli::main(policies)
}
