//! Kafka Connect in one process: connectors carry data into the log and out of it, by configuration alone.
//!
//! Two machines, and a host that carries messages between them, to connectors, brokers and files. The [`Worker`] knows which tasks there are, and
//! remembers how far sources were read; it never sees a record. A [`Task`] moves the records of one task, and knows no other. Promises that a source
//! is never remembered farther than its records are acknowledged, nor a sink farther than the outside has them durably: whatever ends when, nothing is
//! lost, and some may come twice.

// Integer arithmetic gives the same result on every machine.
#![warn(clippy::float_arithmetic)]

mod api;
pub mod builtin;
mod clerk;
mod config;
mod connectors;
mod convert;
mod keys;
mod new_topics;
mod offsets;
mod overrides;
mod rest;
mod secrets;
mod settings;
mod task;
mod worker;

pub use api::{RestAnswer, RestRequest, WorkerEffect, WorkerInput};
pub use config::{ConnectorConfig, DeadLetters, Errors, Listener, WorkerConfig};
pub use connectors::TargetState;
pub use convert::{Format, HeaderFormat};
pub use new_topics::NewTopics;
pub use offsets::{beside, is_java};
pub use overrides::Overrides;
pub use rest::{BODY_BYTES_MAX, encoded};
pub use settings::providers::{Providers, Reference, Values};
pub use settings::{Settings, properties};
pub use task::{FromTask, State, Task, TaskEffect, TaskInput, TaskSpec, ToTask};
pub use worker::Worker;

use std::fmt;

use tidelog_client as client;
use tidelog_protocol::{id, kafka, mutants, rng, time};
use tidelog_spi::contract::{SourceOffset, SourcePartition};

/// How far each part of the outside was read.
pub type Positions = Vec<(SourcePartition, SourceOffset)>;

/// A task of a connector.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TaskId {
    /// The connector.
    pub connector: String,
    /// Which of its tasks, from 0 on.
    pub nth: u32,
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.connector, self.nth)
    }
}
