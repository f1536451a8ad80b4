//! The host of tidelog's SQL server: its HTTP port, worker, local stores and metrics.

pub mod store;
pub mod task;
