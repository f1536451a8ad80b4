//! Parses the arguments and dispatches to the subcommands.
//!
//! All use of clocks, threads, files and the terminal is in this module, which keeps the engine deterministic.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the command line does the I/O that the simulation must not do"
)]

#[macro_use]
mod out;

#[cfg(feature = "mutants")]
mod ablate;
mod args;
mod campaign;
mod check;
mod compare;
#[allow(unreachable_pub, reason = "the node exports the arguments in this shared file")]
mod completions;
mod continuations;
mod expect;
mod explain;
mod fuzz;
mod jobs;
mod lab;
mod lab_file;
#[cfg(feature = "mutants")]
mod mutants;
mod near;
mod pairs;
mod pool;
mod profile;
#[cfg(test)]
mod reference;
mod replay;
mod report;
mod run;
mod search;
mod seed;
mod serve;
mod show;
mod shrink;
mod source;
mod state;
mod traffic;
mod watchdog;

use std::io::Write as _;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use tidelog_sim::policy::Policies;

use args::{Args, Command};

/// The exit code for usage and I/O errors.
pub(crate) const USAGE: u8 = 1;

fn report_unoptimized() {
    if cfg!(unoptimized) {
        let advice = if report::is_outside_program() {
            "build it with --release"
        } else {
            "use target/sim after: cargo build --profile sim --bin tidelog-sim"
        };
        eprintln!("This build is unoptimized. For many seeds, {advice}");
    }
}

pub(crate) fn main(policies: Policies) -> ExitCode {
    if let Err(error) = policies.install() {
        eprintln!("tidelog-sim: {error}");
        return ExitCode::from(USAGE);
    }
    run_command()
}

fn run_command() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            if error.kind() == ErrorKind::DisplayVersion {
                report_unoptimized();
            }
            let is_help = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
            if let (Err(error), true) = (error.print().and_then(|()| std::io::stdout().flush()), is_help) {
                out::exit_on_stdout_error(&error);
            }
            return ExitCode::from(if is_help { 0 } else { USAGE });
        }
    };
    if let Command::Run(_)
    | Command::Fuzz(_)
    | Command::Lab(_)
    | Command::Serve(_)
    | Command::Explain(_)
    | Command::Profile(_) = args.command
    {
        report_unoptimized();
    }
    // A campaign continues after a seed that hangs, and `serve` must stop the processes that it has started.
    if !matches!(args.command, Command::Fuzz(_) | Command::Serve(_)) {
        watchdog::exit_on_hang();
    }
    let result = match args.command {
        Command::Run(run) => run::run(&run),
        Command::Lab(lab) => lab::lab(&lab),
        Command::Compare(compare) => compare::compare(&compare).map_err(|error| error.to_string()),
        Command::Serve(serve) => serve::serve(&serve),
        Command::Fuzz(fuzz) => fuzz::fuzz(&fuzz),
        Command::Merge(merge) => fuzz::merge(&merge),
        Command::Replay(replay) => replay::replay(&replay),
        Command::Shrink(shrink) => shrink::shrink(&shrink),
        Command::Show(show) => show::show(&show),
        Command::Explain(explain) => explain::explain(&explain),
        Command::Check(check) => check::check(&check),
        Command::Traffic(traffic) => traffic::traffic(&traffic),
        Command::Profile(profile) => profile::profile(&profile),
        Command::Completions(arguments) => completions::run(&arguments, Args::command()).map(|text| {
            print!("{text}");
            0
        }),
        #[cfg(feature = "mutants")]
        Command::Mutants(scoreboard) => mutants::scoreboard(&scoreboard),
        #[cfg(not(feature = "mutants"))]
        Command::Mutants(_) => Err(args::needs_feature("this build has no planted bugs", "mutants")),
    };
    if let Err(error) = std::io::stdout().flush() {
        out::exit_on_stdout_error(&error);
    }
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("tidelog-sim: {error}");
            ExitCode::from(USAGE)
        }
    }
}
