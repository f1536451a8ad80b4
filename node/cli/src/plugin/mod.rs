//! `tidelog plugin`: creates, tests, packs, installs and lists connector plugins.

mod default_index;
mod flags;
mod install;
mod new;
mod pack;
mod show;
mod test;

use clap::{Args, Subcommand};

use super::error::CommandError;

/// Arguments of `tidelog plugin`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PluginArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: PluginCommand,
}

/// Subcommands of `tidelog plugin`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum PluginCommand {
    /// Create a project with a working connector in Rust or Python
    New(new::NewArgs),
    /// Build a plugin and run the conformance checks on it, without a broker
    Test(test::TestArgs),
    /// Build a plugin, write its archive, and print its entry for an index
    Pack(pack::PackArgs),
    /// Install a plugin from an index, an archive or a directory
    Install(install::InstallArgs),
    /// Remove an installed plugin
    Uninstall(install::UninstallArgs),
    /// List the installed plugins
    List(show::ListArgs),
    /// Search an index for plugins
    Search(show::SearchArgs),
    /// Show a plugin's versions, license and config keys
    Describe(show::DescribeArgs),
}

pub(super) fn run(args: PluginArgs) -> Result<(), CommandError> {
    match args.command {
        PluginCommand::New(args) => new::run(&args),
        PluginCommand::Test(args) => test::run(&args),
        PluginCommand::Pack(args) => pack::run(&args),
        PluginCommand::Install(args) => install::install(&args),
        PluginCommand::Uninstall(args) => install::uninstall(&args),
        PluginCommand::List(args) => show::list(&args),
        PluginCommand::Search(args) => show::search(&args),
        PluginCommand::Describe(args) => show::describe(&args),
    }
}
