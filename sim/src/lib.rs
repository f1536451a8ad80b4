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

// Floating-point results can differ between machines, which would change traces.
#![warn(clippy::float_arithmetic)]

mod idle_traffic;
pub mod lab;
mod machine;
mod network;
mod oracle;
mod page;
mod random;
mod recording;
mod report;
mod robustness;
mod saved;
mod scenario;
mod workload;
mod world;

pub use idle_traffic::IdleTraffic;
pub use machine::disk;
pub use network::NetworkFaults;
pub use oracle::ablation::Without;
pub use page::Provenance;
pub use recording::Recording;
pub use report::digest::Digest;
pub use report::explanation::{Explanation, Sample};
pub use report::finding::Finding;
pub use report::story::{Moment, Story};
pub use report::tally::Tally;
pub use report::trace::{Line, Sink};
pub use report::verdict::{Outcome, Verdict};
pub use saved::{failure, shrink};
pub use scenario::plan::{CorruptionTarget, Fault, IsolationDirection, Plan, TimedFault};
pub use scenario::shape::Shape;
pub use scenario::{
    BulkFileSpec, ChangeSpec, ClientTimeouts, ClientTurn, ConnectClusterSpec, ConnectSpec, ConsumerSpec, Feature,
    GroupSpec, LivenessCheck, LoginSpec, MirrorSpec, ProducerSpec, Rates, RawSpec, SECOND, Scenario, Sizes, TableSpec,
    Target, TopicSpec, TransactionBoundary, TransactionSpec, Variations, VolumeSpec,
};
pub use scenario::{ConsumerProtocolSpec, ShareGroupSpec};
pub use scenario::{DiskFaultSpec, LastingFault, LastingFaultKind, LastingWorkerFault, ScalingSpec};
pub use scenario::{ProxySpec, RegistrySpec, SchemaFormat, SqlSpec};
pub use world::{Options, StepWatch, World};

// For the command line.
#[doc(hidden)]
pub use {
    recording::text::{failure_sentence, failure_text},
    report::panics::catch_panic,
    report::text::shell_word,
};

// Former names, kept for compatibility.
#[doc(hidden)]
pub use {
    ClientTimeouts as Patience, ClientTurn as Turn, CorruptionTarget as Rotten, IsolationDirection as Way,
    LivenessCheck as Act, NetworkFaults as Weather, TimedFault as Timed,
};
