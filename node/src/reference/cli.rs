//! Renders `cli.md` from the clap definitions.

use clap::{Arg, ArgAction, Command, CommandFactory};

use super::{Page, code, escape};
use crate::cli::Cli;

#[test]
fn cli_page_is_current() {
    let mut root = Cli::command();
    // Fills in the full names of subcommands and the value counts of arguments.
    root.build();
    let mut page = Page::new("Command line", "node/src/cli");
    page.block(
        "This page lists every `tidelog` command and flag. Every command also accepts `--log`, `--log-format`, \
         `--help` and `--version`.",
    );
    page.table(
        ["Exit status", "Meaning"],
        [
            ["0", "Success."],
            ["1", "The command failed, or `connector diff` or `connector validate` found something to report."],
            ["2", "The arguments are invalid."],
            ["130", "A second stop signal interrupted a graceful shutdown."],
            ["141", "The reader of stdout closed the pipe."],
        ]
        .map(|row| row.map(str::to_owned)),
    );
    render_command(&mut page, &root, "tidelog");
    page.check("cli.md");
}

/// Renders a command, then its subcommands. `path` is the command as typed, such as `tidelog topic create`.
fn render_command(page: &mut Page, command: &Command, path: &str) {
    let depth = path.matches(' ').count();
    page.block(format!("{} `{path}`", if depth < 2 { "##" } else { "###" }));
    let about = command.get_long_about().or(command.get_about()).unwrap_or_else(|| panic!("{path} has no help"));
    about.to_string().split("\n\n").for_each(|paragraph| page.block(sentence(paragraph)));
    let usage = command.clone().render_usage().to_string();
    page.block(format!("```text\n{}\n```", usage.trim_start_matches("Usage:").trim()));

    let subcommands = || command.get_subcommands().filter(|it| it.get_name() != "help" && !it.is_hide_set());
    let rows = subcommands().map(|subcommand| {
        let name = subcommand.get_name();
        let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
        [format!("[`{name}`](#{}-{name})", path.replace(' ', "-")), sentence(&about)]
    });
    page.table(["Command", "Description"], rows);

    let is_listed = |arg: &&Arg| {
        let is_builtin = matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
        let is_inherited = depth > 0 && matches!(arg.get_long(), Some("log" | "log-format"));
        !(is_builtin || is_inherited || arg.is_hide_set())
    };
    page.table(["Argument", "Default", "Description"], command.get_arguments().filter(is_listed).map(argument_row));

    for subcommand in subcommands() {
        render_command(page, subcommand, &format!("{path} {}", subcommand.get_name()));
    }
}

fn argument_row(arg: &Arg) -> [String; 3] {
    let name = match arg.get_short() {
        Some(short) => format!("`-{short}`, `{arg}`"),
        None => format!("`{arg}`"),
    };
    let help = arg.get_long_help().or(arg.get_help()).unwrap_or_else(|| panic!("{arg} has no help")).to_string();
    // A default that clap does not apply itself is written at the end of the help text.
    let (help, described) = match help.strip_suffix(']').and_then(|help| help.rsplit_once(" [default: ")) {
        Some((help, default)) => (help, Some(default)),
        None => (help.as_str(), None),
    };
    let takes_values = arg.get_action().takes_values();
    let default = match (described, arg.get_default_values()) {
        (Some(described), _) => escape(described),
        (None, [value, ..]) if takes_values => code(&value.to_string_lossy()),
        _ if arg.is_required_set() => "required".to_owned(),
        _ => String::new(),
    };
    let mut description = vec![sentence(help)];
    if takes_values {
        let values = arg.get_possible_values();
        description.extend(
            values.iter().filter_map(|value| {
                Some(format!("`{}`: {}", value.get_name(), sentence(&value.get_help()?.to_string())))
            }),
        );
    }
    description.extend(arg.get_env().map(|name| format!("Environment variable: `{}`.", name.display())));
    [name, default, description.join("<br>")]
}

/// Converts a help text to Markdown, and restores the final period that clap omits.
fn sentence(help: &str) -> String {
    format!("{}.", escape(help.trim().trim_end_matches('.')))
}
