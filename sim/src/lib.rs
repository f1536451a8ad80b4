//! A deterministic, fault-injecting simulator of a tidelog cluster and its clients.
//!
//! [`Scenario::draw`] and [`Plan::draw`] expand a seed into a cluster, a workload and a schedule of faults. [`World`]
//! runs them on one thread in virtual time, with the same broker code as a real node, and returns an [`Outcome`]. The
//! library uses no clocks, files, environment variables or threads, so the same inputs always produce the same trace in
//! a given version of tidelog. Only [`lab::Lab`], which runs a user's test, reads and writes files.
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

#[doc(inline)]
pub use tidelog_sim_engine::*;
