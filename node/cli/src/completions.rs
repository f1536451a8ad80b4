//! Generates shell completions and man pages from a program's clap definitions. `sim/src/cli` links to this file.
//!
//! The archive, the Debian package and the image all get these files from `completions --install`.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;

/// Arguments of `completions`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// Print the completion script for this shell: bash, zsh, fish, elvish or powershell
    #[arg(value_name = "SHELL", required_unless_present = "install", hide_possible_values = true)]
    shell: Option<Shell>,
    /// Write the scripts for bash, zsh and fish and the man pages to PREFIX/share, for a prefix such as ~/.local
    #[arg(long, value_name = "PREFIX", conflicts_with = "shell")]
    install: Option<PathBuf>,
}

/// Runs the command for `program`, and returns the text to print.
pub(super) fn run(args: &CompletionsArgs, program: Command) -> Result<String, String> {
    // `help` would repeat the whole tree of commands.
    let mut program = program.disable_help_subcommand(true);
    program.build();
    match (args.shell, &args.install) {
        (Some(shell), _) => Ok(script(shell, &program)),
        (None, Some(prefix)) => {
            let share = prefix.join("share");
            install(&program, &share)?;
            Ok(format!("installed the completions and the man pages in {}\n", share.display()))
        }
        (None, None) => Err("name a shell, or pass --install PREFIX".to_owned()),
    }
}

fn script(shell: Shell, program: &Command) -> String {
    let name = program.get_name();
    let mut bytes = Vec::new();
    clap_complete::generate(shell, &mut program.clone(), name, &mut bytes);
    let script = String::from_utf8_lossy(&bytes);
    // For bash, clap_complete 4.6 encodes a hyphen in the program's name in two ways, so that no subcommand matches.
    script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"))
}

fn install(program: &Command, share: &Path) -> Result<(), String> {
    let name = program.get_name();
    let files = [
        (Shell::Bash, format!("bash-completion/completions/{name}")),
        (Shell::Zsh, format!("zsh/site-functions/_{name}")),
        (Shell::Fish, format!("fish/vendor_completions.d/{name}.fish")),
    ];
    for (shell, file) in files {
        write(&share.join(file), script(shell, program).as_bytes())?;
    }
    let source = format!("{name} {}", env!("CARGO_PKG_VERSION"));
    write_man_pages(program, &source, &share.join("man/man1"))
}

/// Writes a page for `command`, and one for each command below it.
fn write_man_pages(command: &Command, source: &str, directory: &Path) -> Result<(), String> {
    // An empty date must be quoted, or the source takes its place.
    let man = Man::new(command.clone()).date("\"\"").source(source);
    let mut page = Vec::new();
    man.render(&mut page).expect("writing to a Vec cannot fail");
    write(&directory.join(man.get_filename()), &page)?;
    for subcommand in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        write_man_pages(subcommand, source, directory)?;
    }
    Ok(())
}

fn write(file: &Path, content: &[u8]) -> Result<(), String> {
    let created = file.parent().map_or(Ok(()), fs::create_dir_all);
    created.and_then(|()| fs::write(file, content)).map_err(|error| {
        format!("could not write {} ({error}): check the permissions, or pass another prefix", file.display())
    })
}
