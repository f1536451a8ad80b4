//! `tidelog plugin`: creates, tests, packs, installs and lists connector plugins.

mod new;

use clap::{Args, Subcommand};

use super::error::CommandError;

/// Arguments of `tidelog plugin`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct PluginArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: PluginCommand,
}

/// Subcommands of `tidelog plugin`.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum PluginCommand {
    /// Create a project with a working connector in Rust or Python
    New(new::NewArgs),
}

pub(super) fn run(args: PluginArgs) -> Result<(), CommandError> {
    match args.command {
        PluginCommand::New(args) => new::run(&args),
    }
}
