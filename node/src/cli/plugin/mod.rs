//! `tidelog plugin`: creates, tests, packs, installs and lists connector plugins.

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
pub enum PluginCommand {}

pub(super) fn run(args: PluginArgs) -> Result<(), CommandError> {
    match args.command {}
}
