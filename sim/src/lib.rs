//! A seeded, fault-injecting simulator of a whole tidelog cluster and its clients.
//!
//! [`Scenario::draw`] and [`Plan::draw`] unfold a seed into data; [`World`] runs it on one thread in virtual time, with the
//! very core the node runs, and gives an [`Outcome`]. It reads no clock, file, variable or thread: `main.rs` does that.

// Decisions are integers: the same on every machine.
#![warn(clippy::float_arithmetic)]

mod machine;
mod network;
mod oracle;
mod random;
mod report;
mod robustness;
mod saved;
mod scenario;
mod workload;
mod world;

pub use machine::disk;
pub use network::Weather;
pub use report::digest::Digest;
pub use report::finding::Finding;
pub use report::story::{Moment, Story};
pub use report::tally::Tally;
pub use report::trace::{Line, Sink};
pub use report::verdict::{Outcome, Verdict};
pub use saved::{failure, shrink};
pub use scenario::ablation::Without;
pub use scenario::plan::{Fault, Plan, Timed, Way};
pub use scenario::{
    Act, ChangeSpec, ConnectSpec, ConsumerSpec, GroupSpec, Patience, ProducerSpec, Rates, RawSpec, SECOND, Scenario,
    Sizes, TableSpec, Target, TopicSpec, Turn,
};
pub use world::{Options, World};
