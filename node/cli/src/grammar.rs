//! The whole grammar of the `tidelog` program: that of [`Cli`], and the commands and flags that were added to it.
//!
//! The public types of the arguments are exhaustive, so they cannot gain a variant or a field. An addition has a
//! private type instead, and an entry in one of the tables here.

mod leading_flags;
mod tips;

use std::ffi::OsString;

use clap::{ArgMatches, Args, Command, CommandFactory as _};

use crate::added_flags::read;
use crate::error::CommandError;
use crate::{Cli, consume, group, produce, topic, topic_pattern};

type Augment = fn(Command) -> Command;
type Run = fn(&ArgMatches) -> Result<(), CommandError>;

/// The parent, the name, the arguments and the implementation of each added command.
const COMMANDS: [(&str, &str, Augment, Run); 4] = [
    ("topic", "add-partitions", topic::AddPartitionsArgs::augment_args, |it| topic::add_partitions(&read(it)?)),
    ("topic", "trim-prefix", topic::TrimArgs::augment_args, |it| topic::trim_prefix(&read(it)?)),
    ("topic", "restore", topic::RestoreArgs::augment_args, |it| topic::restore(&read(it)?)),
    ("group", "seek", group::SeekArgs::augment_args, |it| group::seek(&read(it)?)),
];

/// The flags that were added to the commands of [`Cli`].
const FLAGS: [(&[&str], Augment); 9] = [
    (&["topic", "list"], topic::ListFlags::augment_args),
    (&["topic", "describe"], topic_pattern::Regex::augment_args),
    (&["topic", "alter"], topic::Force::augment_args),
    (&["topic", "delete-records"], topic::Force::augment_args),
    (&["topic", "delete"], topic::DeleteFlags::augment_args),
    (&["topic", "produce"], produce::FileFlags::augment),
    (&["topic", "consume"], consume::AddedFlags::augment_args),
    (&["produce"], produce::FileFlags::augment),
    (&["consume"], consume::AddedFlags::augment_args),
];

/// Returns the definition of all commands and flags that [`main`](crate::main) accepts. [`Cli`] has most of them.
pub fn command() -> Command {
    let mut root = Cli::command().subcommand(Command::new("version").about("Print the version"));
    for (parent, name, augment, _) in COMMANDS {
        root = change(root, &[parent], &|parent| parent.subcommand(augment(Command::new(name))));
    }
    for (path, augment) in FLAGS {
        root = change(root, path, &|command| {
            // The doc comment of the flags' type would replace the description.
            let about = command.get_about().cloned().unwrap_or_default();
            augment(command).about(about).long_about(None)
        });
    }
    root
}

/// Unlike `mut_subcommand`, this keeps the order of the commands.
fn change(command: Command, path: &[&str], edit: &dyn Fn(Command) -> Command) -> Command {
    let Some((name, rest)) = path.split_first() else { return edit(command) };
    command.mut_subcommands(|it| if it.get_name() == *name { change(it, rest, edit) } else { it })
}

/// Parses the words of a command line, the first of which names the program.
pub(crate) fn parse(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let mut root = command();
    let words = leading_flags::move_to_command(&root, words);
    let matches = root.try_get_matches_from_mut(words).map_err(tips::without_destructive)?;
    if matches.subcommand_name() == Some("version") {
        return root.try_get_matches_from(["tidelog", "--version"]);
    }
    Ok(matches)
}

/// Returns the implementation and the arguments of the command, if it is an added one.
pub(crate) fn added_command(matches: &ArgMatches) -> Option<(Run, &ArgMatches)> {
    let (parent, matches) = matches.subcommand()?;
    let (name, matches) = matches.subcommand()?;
    COMMANDS.iter().find(|it| (it.0, it.1) == (parent, name)).map(|it| (it.3, matches))
}

#[cfg(test)]
mod tests {
    #[test]
    fn additions_do_not_collide_with_released_flags() {
        super::command().debug_assert();
    }
}
