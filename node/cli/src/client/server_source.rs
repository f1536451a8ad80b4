//! Tells the default of `--bootstrap-server` from the same address on the command line.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

/// Where the value of `--bootstrap-server` comes from.
///
/// This declares no flag. It must precede the field of that flag, which removes its value from the matches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServerSource {
    pub(super) is_default: bool,
}

impl FromArgMatches for ServerSource {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { is_default: matches.value_source("bootstrap_server") == Some(ValueSource::DefaultValue) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for ServerSource {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
