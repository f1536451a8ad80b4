//! Parses a command line, and accepts the habits that users bring from other tools.

mod leading_flags;
mod tips;

use std::ffi::OsString;

use clap::FromArgMatches as _;

use crate::Cli;

/// Parses the words of a command line, the first of which names the program.
pub(crate) fn parse(words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut root = crate::command();
    let words = leading_flags::move_to_command(&root, words);
    let matches = root.try_get_matches_from_mut(words).map_err(tips::without_destructive)?;
    if matches.subcommand_name() == Some("version") {
        root.try_get_matches_from_mut(["tidelog", "--version"])?;
    }
    Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut root))
}

#[cfg(test)]
mod tests {
    #[test]
    fn flags_do_not_collide() {
        crate::command().debug_assert();
    }
}
