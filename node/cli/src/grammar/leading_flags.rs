//! Accepts connection flags before the name of the command, as in `tidelog -b HOST topic list`.
//!
//! They are not global flags, because a server must refuse those that it would ignore.

use std::ffi::OsString;

use clap::Command;

/// Each of these takes a value.
const FLAGS: [&str; 10] = [
    "-b",
    "--bootstrap-server",
    "--bootstrap-servers",
    "--brokers",
    "-F",
    "--command-config",
    "-X",
    "--command-property",
    "--profile",
    "--timeout",
];

/// Moves the connection flags among the names of the command to just after the last name.
pub(super) fn move_to_command(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut words = words.into_iter().peekable();
    let mut kept = Vec::from_iter(words.next());
    let mut moved = Vec::new();
    let mut command = root;
    while command.has_subcommands()
        && let Some(word) = words.peek().map(|word| word.to_string_lossy().into_owned())
    {
        let name = if word.starts_with("--") { word.split('=').next() } else { word.get(..2) }.unwrap_or_default();
        let length = if name == word { 2 } else { 1 };
        if let Some(subcommand) = command.find_subcommand(&word) {
            command = subcommand;
            kept.extend(words.next());
        } else if FLAGS.contains(&name) {
            moved.extend(words.by_ref().take(length));
        } else if matches!(name, "--log" | "--log-format") {
            kept.extend(words.by_ref().take(length));
        } else {
            break;
        }
    }
    let is_incomplete = command.is_subcommand_required_set();
    if command.get_name() == "version" || (is_incomplete && words.peek().is_none()) {
        return kept.into_iter().chain(words).collect();
    }
    // If the name is mistyped, the error must be about that. `connector` takes the flags before its subcommand.
    if is_incomplete && command.get_name() != "connector" {
        return kept.into_iter().chain(words).chain(moved).collect();
    }
    kept.into_iter().chain(moved).chain(words).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_move_behind_the_last_name() {
        let root = crate::command();
        for (line, expected) in [
            ("-b topic --log warn topics -Xa=b ls -J", "--log warn topics ls -b topic -Xa=b -J"),
            ("--profile=p sql -e -b", "sql --profile=p -e -b"),
            ("--profile p connector --url u ls", "connector --profile p --url u ls"),
            ("-b a topic lst", "topic lst -b a"),
            ("-b a topic", "topic"),
            ("produce t -k -b", "produce t -k -b"),
        ] {
            let words = ["tidelog"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
            assert_eq!(move_to_command(&root, words)[1..], expected.split(' ').collect::<Vec<_>>(), "{line}");
        }
    }
}
