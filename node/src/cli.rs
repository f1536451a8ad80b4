//! The `tidelog` command line.
//!
//! A failed command prints one error message to stderr and exits with status 1. A usage error exits with 2. If stdout
//! is a closed pipe, the command exits silently with 141.

use std::process::ExitCode;

#[doc(inline)]
pub use tidelog_cli::*;
use tidelog_service::build_info;

/// Parses the arguments of this process, runs the command, and returns the exit status.
pub fn main() -> ExitCode {
    build_info::set(env!("TIDELOG_VERSION"), !cfg!(unoptimized));
    tidelog_cli::main()
}

/// Runs a parsed command and returns the exit status.
pub fn run(cli: Cli) -> ExitCode {
    build_info::set(env!("TIDELOG_VERSION"), !cfg!(unoptimized));
    tidelog_cli::run(cli)
}
