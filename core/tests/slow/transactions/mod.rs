//! Transactions through the wire protocol, on whole brokers.

mod coordinator;
mod faults;
mod offsets;
mod partitions;
mod storage;
pub(crate) mod support;
mod tools;
