//! `tidelog sql`: a shell for a SQL server, the server itself, and tests without either.

pub(super) mod connection;
mod print;
mod run;
pub(super) mod server;
mod shell;
mod test;

use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::error::CommandError;
use connection::ConnectionArgs;
pub(super) use run::Runner;

/// Far above any script. It ends the read of a device such as `/dev/zero`.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Arguments of `tidelog sql`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct SqlArgs {
    #[command(subcommand)]
    command: Option<SqlCommand>,
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Run these statements after those of --file, and exit; can be repeated
    #[arg(short, long, value_name = "STATEMENTS", allow_hyphen_values = true)]
    execute: Vec<String>,
    /// Run the statements in this file, or in stdin if it is `-`, and exit; can be repeated
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Define a variable, as DEFINE does; can be repeated
    #[arg(short, long = "define", value_name = "NAME=VALUE", value_parser = definition)]
    definitions: Vec<(String, String)>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum SqlCommand {
    /// Run a SQL server in a process of its own
    Server(server::ServerArgs),
    /// Run statements on records in files, without a broker, and print or check the output
    Test(test::TestArgs),
}

fn definition(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) fn run(args: SqlArgs) -> Result<(), CommandError> {
    match args.command {
        Some(SqlCommand::Server(args)) => server::run(args),
        Some(SqlCommand::Test(args)) => test::run(&args),
        None => run_statements(args),
    }
}

fn run_statements(mut args: SqlArgs) -> Result<(), CommandError> {
    let mut runner = Runner::new(args.connection.client()?, args.json, args.definitions)?;
    if args.files.is_empty() && args.execute.is_empty() {
        if io::stdin().is_terminal() {
            return shell::run(runner);
        }
        args.files.push("-".into());
    }
    for file in &args.files {
        runner.run_file(file)?;
    }
    args.execute.iter().try_for_each(|script| runner.run_script(script, None))
}

/// Returns the name of a file for messages.
fn file_name(file: &Path) -> String {
    if file == Path::new("-") { "stdin".to_owned() } else { file.display().to_string() }
}

/// Reads a file in UTF-8 or UTF-16, or stdin if the name is `-`.
pub(super) fn read_file(file: &Path) -> Result<String, String> {
    let name = file_name(file);
    let unreadable = |error: io::Error| format!("could not read {name} ({error}): check the path and its permissions");
    let source: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(std::fs::File::open(file).map_err(unreadable)?),
    };
    let mut bytes = Vec::new();
    if source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > FILE_BYTES_MAX {
        return Err(format!("{name} is larger than {FILE_BYTES_MAX} bytes: split it"));
    }
    tidelog_sql::syntax::decode(&bytes).map_err(|error| format!("{name}: {error}"))
}
