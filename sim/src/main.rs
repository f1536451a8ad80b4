//! The `tidelog-sim` command: searches for failing seeds, replays and shrinks them, and measures how quickly planted
//! bugs are detected.
//!
//! All use of clocks, threads, files and the terminal is in this binary, which keeps the library deterministic.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "the command line does the I/O that the simulation must not do"
)]

mod cli;

use std::process::ExitCode;

/// With the system allocator, a seed spends an eighth of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
