//! Client connections: passes requests to the driver and responses back to the clients.
//!
//! Each connection has two tasks. The reader splits the stream into frames and decodes them, which keeps checksums and
//! validation off the driver's thread. The writer encodes responses and sends them in order.
//!
//! - Partly read requests, and requests queued for the driver, count against a shared budget ([`RequestMemory`]).
//! - Reading pauses while the broker has muted the connection or the client is not reading its responses
//!   ([`Gate`](crate::link::Gate)).
//! - For each connection, the driver receives `Opened` first and exactly one `Closed` last, even if a task panics.

mod acceptor;
mod connection;
mod listener;
mod memory;
mod reader;
mod session;
mod timing;
mod writer;

pub(crate) use acceptor::Acceptor;
pub(crate) use listener::{Listener, Port, all_closed};
pub(crate) use memory::{RequestMemory, memory_budget, reserve_memory};
pub(crate) use writer::Pending;
