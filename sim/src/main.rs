//! The `tidelog-sim` command: searches for failing seeds, replays and shrinks them, and measures how quickly planted
//! bugs are detected.

#![allow(clippy::disallowed_macros, reason = "`cli` needs it, and clippy ignores the attribute on a module")]

// The library has the command line. Its unit tests belong to this target, because cargo can select one library only
// with `-p`, which resolves other features and builds the dependencies again.
#[cfg(test)]
#[allow(dead_code, reason = "the tests do not run the commands")]
mod cli;

use std::process::ExitCode;

use tidelog_sim::policy::Policies;

/// With the system allocator, a seed spends an eighth of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tidelog_sim::main(Policies::new())
}
