//! Connect workers and tasks against in-memory brokers.

mod bad_records;
mod distributed;
mod isolation;
mod memory;
mod own_flush;
mod sharing;
mod with_broker;
