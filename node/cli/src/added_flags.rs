//! Reads the flags that the [grammar](crate::grammar) adds to the released commands.

use clap::{ArgMatches, FromArgMatches};

use crate::error::CommandError;

pub(crate) fn read<T: FromArgMatches>(matches: &ArgMatches) -> Result<T, CommandError> {
    T::from_arg_matches(matches).map_err(|error| CommandError::Usage(error.to_string()))
}

/// The added flags of a command. A program that has parsed [`Cli`] itself has none.
#[derive(Clone, Copy, Default)]
pub(crate) struct Added<'a>(Option<&'a ArgMatches>);

impl<'a> Added<'a> {
    pub(crate) fn of(mut matches: &'a ArgMatches) -> Self {
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        Self(Some(matches))
    }

    /// `T` must be the type that the grammar has for the command.
    pub(crate) fn flags<T: FromArgMatches + Default>(self) -> Result<T, CommandError> {
        self.0.map_or_else(|| Ok(T::default()), read)
    }
}
