//! The process fixture of tidelog's Rust tests. Every test that starts a process uses [`Command`].
//!
//! - A test behaves the same wherever it is started. A test program that links this crate drops the product's
//!   environment variables and the inherited signal settings before `main`, and children get a minimal environment.
//! - A test cannot hang. Each wait in this crate panics after [`TIMEOUT`], and [`Scratch`] limits all other waits.
//! - A test leaves no process behind, even if it panics or the test program is killed.

mod command;
#[cfg(feature = "kafka")]
pub mod kafka;
mod net;
mod pipe;
mod process;
mod scratch;
mod size;
mod startup;
mod wait;

pub use command::Command;
pub use net::{accept, connect, exchange, exchange_from, free_address};
pub use pipe::{Pipe, closed_pipe, full_device};
pub use process::Process;
pub use rustix::process::Signal;
pub use scratch::Scratch;
pub use size::size;
pub use wait::{TIMEOUT, eventually, wait_until};
