//! Runs persistent queries on a session cluster of Apache Flink.
//!
//! A query's task only supervises its job. It submits the script through the SQL Gateway, and uses Flink's REST API for
//! all else. TERMINATE removes the task, so a [`Sweep`] stops the job.

mod api;
mod class;
mod gateway;
mod search;
mod settings;
mod supervisor;
mod sweep;

pub use api::{Endpoint, Request, Response, Transport};
pub use class::class;
pub use settings::{PREFIX, Settings, URL};
pub use sweep::{Sweep, SweepStep};
