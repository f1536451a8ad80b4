//! `tidelog connector`: manages connectors through the REST API of a tidelog or Apache Kafka Connect worker.

mod files;
mod rest;
mod show;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::client::print_result;
use super::error::CommandError;
use rest::{RestClient, connector_path};

/// Arguments of `tidelog connector`.
#[derive(Clone, Debug, Args)]
pub struct ConnectorArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: ConnectorCommand,
}

/// Connection and output flags of the `tidelog connector` subcommands.
#[derive(Clone, Debug, Args)]
pub struct WorkerArgs {
    /// Connect to the worker's REST API at this URL; for basic authentication, put USER:PASSWORD@ before the host
    #[arg(
        long,
        env = "TIDELOG_CONNECT_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:8083",
        value_parser = rest::url
    )]
    pub url: String,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
}

/// Arguments of the subcommands that operate on one connector.
#[derive(Clone, Debug, Args)]
pub struct NameArgs {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: String,
    /// Connection and output flags.
    #[command(flatten)]
    pub worker: WorkerArgs,
}

/// Arguments of the subcommands that read configuration files.
#[derive(Clone, Debug, Args)]
pub struct FileArgs {
    /// Connector configurations, as properties or JSON (the same files as for `tidelog connect standalone`)
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Connection and output flags.
    #[command(flatten)]
    pub worker: WorkerArgs,
}

/// Subcommands of `tidelog connector`.
#[derive(Clone, Debug, Subcommand)]
pub enum ConnectorCommand {
    /// List the connectors, with their states and any task errors
    List {
        /// Connection and output flags.
        #[command(flatten)]
        worker: WorkerArgs,
    },
    /// Show the state of a connector and of each of its tasks
    Status(NameArgs),
    /// Create or update connectors to match configuration files
    Apply(FileArgs),
    /// Show the changes that `apply` would make; exit with status 1 if there are any
    Diff(FileArgs),
    /// Validate connector configuration files; exit with status 1 if there are errors
    Validate(FileArgs),
    /// Pause a connector without shutting down its tasks
    Pause(NameArgs),
    /// Resume a paused or stopped connector
    Resume(NameArgs),
    /// Stop a connector and shut down its tasks until it is resumed
    Stop(NameArgs),
    /// Restart a connector and its tasks
    Restart(NameArgs),
    /// Delete a connector; its offsets are kept, and a new connector with the same name resumes from them
    Delete(NameArgs),
    /// Show or reset a connector's offsets
    Offsets {
        /// Delete the offsets, so that the connector starts over; the connector must be stopped
        #[arg(long)]
        reset: bool,
        /// The connector and its worker.
        #[command(flatten)]
        of: NameArgs,
    },
}

pub(super) fn run(args: ConnectorArgs) -> Result<(), CommandError> {
    let call = |args: &NameArgs, method: &'static str, path: &str, verb: &str, done: &str| {
        let verb = format!("{verb} connector {}", args.name);
        RestClient::new(&args.worker.url).call(&verb, method, &connector_path(&args.name, path), None)?;
        args.print_result(done)
    };
    match &args.command {
        ConnectorCommand::List { worker } => show::list(worker),
        ConnectorCommand::Status(args) => show::status(args),
        ConnectorCommand::Apply(args) => files::apply(args),
        ConnectorCommand::Diff(args) => files::diff(args),
        ConnectorCommand::Validate(args) => files::validate(args),
        ConnectorCommand::Pause(args) => call(args, "PUT", "/pause", "pause", "paused"),
        ConnectorCommand::Resume(args) => call(args, "PUT", "/resume", "resume", "resumed"),
        ConnectorCommand::Stop(args) => call(args, "PUT", "/stop", "stop", "stopped"),
        ConnectorCommand::Restart(args) => restart(args),
        ConnectorCommand::Delete(args) => call(args, "DELETE", "", "delete", "deleted"),
        ConnectorCommand::Offsets { reset: true, of } => reset(of),
        ConnectorCommand::Offsets { reset: false, of } => show::offsets(of),
    }
}

impl NameArgs {
    /// Prints the result of an operation on this connector.
    fn print_result(&self, done: &str) -> Result<(), CommandError> {
        let Self { name, worker } = self;
        print_result(worker.json, &json!({"connector": name, "done": done}), &format!("{name}: {done}"))
    }
}

fn restart(args: &NameArgs) -> Result<(), CommandError> {
    let (name, path) = (&args.name, connector_path(&args.name, "/restart?includeTasks=true"));
    let status = RestClient::new(&args.worker.url).call(&format!("restart connector {name}"), "POST", &path, None)?;
    if status["tasks"].as_array().is_some_and(Vec::is_empty) {
        return Err(CommandError::Failed(format!(
            "connector {name} has no tasks to restart: start them with `tidelog connector resume`"
        )));
    }
    args.print_result("restarted")
}

fn reset(args: &NameArgs) -> Result<(), CommandError> {
    let (name, mut client) = (&args.name, RestClient::new(&args.worker.url));
    let status = client.call(&format!("find connector {name}"), "GET", &connector_path(name, "/status"), None)?;
    if status["connector"]["state"] != "STOPPED" {
        return Err(CommandError::Failed(format!(
            "cannot reset the offsets of connector {name} unless it is stopped: run `tidelog connector stop` \
             first"
        )));
    }
    client.call(
        &format!("reset the offsets of connector {name}"),
        "DELETE",
        &connector_path(name, "/offsets"),
        None,
    )?;
    // Scripts may match the released JSON value, so only the text differs.
    let value = json!({"connector": name, "done": "begins anew"});
    print_result(args.worker.json, &value, &format!("{name}: offsets reset"))
}
