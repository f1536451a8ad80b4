//! A seeded, fault-injecting simulator of a whole tidelog cluster and its clients.
//!
//! [`Scenario::draw`] and [`Plan::draw`] unfold a seed into data; [`World`] runs it on one thread in virtual time, with the
//! very core the node runs, and gives an [`Outcome`]. It reads no clock, file, variable or thread: `main.rs` does that.

// Decisions are integers: the same on every machine.
#![warn(clippy::float_arithmetic)]

mod ablation;
mod board;
mod clock;
mod digest;
pub mod disk;
mod drill;
pub mod failure;
mod finding;
mod forger;
mod formats;
mod garbler;
mod host;
mod lives;
mod net;
mod oracle;
mod plan;
mod program;
mod queue;
mod record;
mod scenario;
pub mod shrink;
mod skips;
mod space;
mod story;
mod streams;
mod table;
mod tally;
mod trace;
mod verdict;
mod wire;
mod words;
mod workload;
mod world;
mod writes;

pub use ablation::Without;
pub use digest::Digest;
pub use finding::Finding;
pub use net::Weather;
pub use plan::{Fault, Plan, Timed, Way};
pub use scenario::{
    Act, ChangeSpec, ConnectSpec, ConsumerSpec, GroupSpec, Patience, ProducerSpec, Rates, RawSpec, SECOND, Scenario,
    Sizes, TableSpec, Target, TopicSpec, Turn,
};
pub use story::{Moment, Story};
pub use tally::Tally;
pub use trace::{Line, Sink};
pub use verdict::{Outcome, Verdict};
pub use world::{Options, World};
