//! Jepsen-style testing: runs real brokers and clients under faults, then checks the client history with
//! [`tidelog_properties`].
//!
//! The brokers and the clients are separate processes, and a proxy sits on each link between brokers. A seed determines
//! the fault schedule, but a run depends on real time and is not reproducible.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`run`] | One run, from starting the brokers to the verdict |
//! | [`plan`] | The fault schedule, generated from a seed |
//! | [`nemesis`], [`leaders`] | Fault injection, and finding the leader to kill |
//! | `operator` | Changes of the members and of the replicas, and the final check of their placement |
//! | `damage` | Flipped bits in the files of all nodes |
//! | [`cluster`] | Broker processes |
//! | [`proxy`] | Links that can be cut or delayed in each direction |
//! | `network` | The network namespaces and packet filters that replace the proxies with `--namespaces` |
//! | [`power`] | FUSE disks that lose unsynced writes |
//! | [`python`], [`java`] | Client processes |
//! | [`load`], [`read`], [`probe`] | Producer, consumer and ListOffsets workloads |
//! | [`members`] | The consumer group workload and its checks |
//! | [`table`] | The compacted topic workload |
//! | `transactions` | The transaction workload and its checks |
//! | `bulk` | The workload that makes brokers use bulk files, and its counters |
//! | `tiered` | The object store of tiered topics, and its outages |
//! | [`payload`] | Record contents and their digests |
//! | [`record`] | The thread-safe history recorder |
//! | [`verdict`] | The report and the exit code |
//! | [`context`], [`options`], [`out`], [`ports`], [`rng`] | Shared state and utilities |
//!
//! # Example
//!
//! Print the faults that seed 7 injects into three brokers in one minute:
//!
//! ```
//! use std::time::Duration;
//! use tidelog_jepsen::plan::{self, Extent, Kind};
//!
//! let cluster = Extent { nodes: 3, partitions: 4, groups: false };
//! for step in plan::draw(7, Duration::from_secs(60), cluster, &Kind::ALL.into()) {
//!     println!("{:?}: {}", step.from, step.fault);
//! }
//! ```

mod bulk;
mod cluster;
mod context;
mod damage;
mod java;
mod leaders;
mod load;
mod members;
mod nemesis;
mod network;
mod operator;
pub mod options;
pub mod out;
mod payload;
pub mod plan;
mod ports;
mod power;
mod probe;
mod proxy;
mod python;
mod read;
mod record;
mod rng;
pub mod run;
mod stopped;
mod table;
mod tiered;
mod transactions;
pub mod verdict;
