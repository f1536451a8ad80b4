//! Renders the commands and flags of a program from its clap definitions. `sim/src/cli/reference` links to this file.
//!
//! A flag that all subcommands of a command accept is listed at that command. A flag that is still listed in several
//! places is described once, under "Shared flags".

use clap::{Arg, ArgAction, Command};

use super::page::{Page, code, escape};

/// The number of commands from which an identical flag is shared.
const SHARED_COMMANDS_MIN: usize = 3;
const HEADER: [&str; 3] = ["Argument", "Default", "Description"];

type Row = [String; 3];

#[derive(PartialEq)]
struct Argument {
    /// The long name of a flag. A positional argument has none.
    long: Option<String>,
    row: Row,
}

/// A command, with the arguments that none of its parents lists.
struct Section<'a> {
    /// The command as typed, such as `tidelog topic create`.
    path: String,
    command: &'a Command,
    arguments: Vec<Argument>,
}

/// Appends the shared flags, and a section for `root` and for each command below it.
pub(super) fn render(page: &mut Page, mut root: Command) {
    // Fills in the full names of subcommands and the value counts of arguments, and propagates global flags.
    root.build();
    let sections = sections(&root, root.get_name(), &[]);
    let shared = shared_flags(&sections);
    page.block("## Shared flags");
    page.block("The commands below name the shared flags that they accept.");
    page.table(HEADER, shared.iter().map(|flag| flag.row.clone()));
    for section in &sections {
        render_section(page, section, &shared);
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| it.get_name() != "help" && !it.is_hide_set())
}

fn sections<'a>(command: &'a Command, path: &str, inherited: &[Argument]) -> Vec<Section<'a>> {
    let listed = if runs_alone(command) { own_arguments(command) } else { accepted_arguments(command) };
    let arguments = listed.into_iter().filter(|it| !inherited.contains(it)).collect();
    let mut all = vec![Section { path: path.to_owned(), command, arguments }];
    let accepted = accepted_arguments(command);
    for subcommand in subcommands(command) {
        all.extend(sections(subcommand, &format!("{path} {}", subcommand.get_name()), &accepted));
    }
    all
}

/// Whether a command that has subcommands also runs without one, with arguments of its own.
fn runs_alone(command: &Command) -> bool {
    command.is_args_conflicts_with_subcommands_set()
}

fn own_arguments(command: &Command) -> Vec<Argument> {
    let is_listed =
        |arg: &&Arg| !arg.is_hide_set() && !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
    let to_argument = |arg: &Arg| Argument { long: arg.get_long().map(str::to_owned), row: argument_row(arg) };
    command.get_arguments().filter(is_listed).map(to_argument).collect()
}

/// Returns the arguments of a command, or, if it has subcommands, the flags that all of them accept.
fn accepted_arguments(command: &Command) -> Vec<Argument> {
    let own = own_arguments(command);
    let common = subcommands(command).map(accepted_arguments).reduce(|mut common, next| {
        common.retain(|it| it.long.is_some() && next.contains(it));
        common
    });
    let Some(common) = common else { return own };
    if runs_alone(command) {
        return own.into_iter().filter(|it| common.contains(it)).collect();
    }
    assert!(own.iter().all(|it| common.contains(it)), "{command} has an argument that is not global");
    common
}

fn shared_flags<'a>(sections: &'a [Section]) -> Vec<&'a Argument> {
    let flags = || sections.iter().flat_map(|section| &section.arguments).filter(|it| it.long.is_some());
    let mut shared: Vec<&Argument> = Vec::new();
    for flag in flags() {
        // Commands refer to a shared flag by its name, so another flag of the same name stays with its commands.
        let is_name_taken = shared.iter().any(|it| it.long == flag.long);
        if !is_name_taken && flags().filter(|it| *it == flag).count() >= SHARED_COMMANDS_MIN {
            shared.push(flag);
        }
    }
    shared
}

fn render_section(page: &mut Page, section: &Section, shared: &[&Argument]) {
    let Section { path, command, arguments } = section;
    page.block(format!("{} `{path}`", if path.matches(' ').count() < 2 { "##" } else { "###" }));
    let about = command.get_long_about().or(command.get_about()).unwrap_or_else(|| panic!("{path} has no help"));
    about.to_string().split("\n\n").for_each(|paragraph| page.block(sentence(paragraph)));
    let usage = Command::clone(command).render_usage().to_string();
    page.block(format!("```text\n{}\n```", usage.trim_start_matches("Usage:").trim()));

    let link = |subcommand: &Command| format!("[`{0}`](#{1}-{0})", subcommand.get_name(), path.replace(' ', "-"));
    if !path.contains(' ') {
        let about = |subcommand: &Command| subcommand.get_about().map(ToString::to_string).unwrap_or_default();
        page.table(["Command", "Description"], subcommands(command).map(|it| [link(it), sentence(&about(it))]));
    } else if command.has_subcommands() {
        page.block(format!("Commands: {}.", subcommands(command).map(link).collect::<Vec<_>>().join(", ")));
    }
    if command.has_subcommands() && !arguments.is_empty() {
        page.block(match runs_alone(command) {
            true => "Without a command, it accepts the following flags.",
            false => "All these commands accept the following flags.",
        });
    }
    let (named, described): (Vec<_>, Vec<_>) = arguments.iter().partition(|it| shared.contains(it));
    page.table(HEADER, described.iter().map(|it| it.row.clone()));
    let names: Vec<String> = named.iter().flat_map(|it| &it.long).map(|long| format!("`--{long}`")).collect();
    if !names.is_empty() {
        page.block(format!("[Shared flags](#shared-flags): {}.", names.join(", ")));
    }
}

fn argument_row(arg: &Arg) -> Row {
    let name = match arg.get_short() {
        Some(short) => format!("`-{short}`, `{arg}`"),
        None => format!("`{arg}`"),
    };
    let help = arg.get_long_help().or(arg.get_help()).unwrap_or_else(|| panic!("{arg} has no help")).to_string();
    let (help, details) = help.split_once("\n\n").unwrap_or((&help, ""));
    // A default that clap does not apply itself is written at the end of the first paragraph.
    let (help, described) =
        match help.trim_end_matches('.').strip_suffix(']').and_then(|help| help.rsplit_once(" [default: ")) {
            Some((help, default)) => (help, Some(default)),
            None => (help, None),
        };
    let takes_values = arg.get_action().takes_values();
    let default = match (described, arg.get_default_values()) {
        (Some(described), _) => escape(described),
        (None, [value, ..]) if takes_values => code(&value.to_string_lossy()),
        _ if arg.is_required_set() => "required".to_owned(),
        _ => String::new(),
    };
    let mut description = vec![sentence(help)];
    description.extend(details.lines().map(sentence));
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
