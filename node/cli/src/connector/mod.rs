//! `tidelog connector`: manages connectors through the REST API of a tidelog or Apache Kafka Connect worker.

mod files;
mod lifecycle;
pub(super) mod plan;
pub(super) mod rest;
mod show;
pub(super) mod uses;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::client::{ProfileArgs, Service, print_result};
use super::error::CommandError;
use super::values;
use lifecycle::Action;
use rest::{RestClient, connector_path};

/// Arguments of `tidelog connector`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConnectorArgs {
    /// The flags before the subcommand. The parser copies them into the subcommand's own flags, which take effect.
    #[command(flatten)]
    pub(crate) worker: WorkerArgs,
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: ConnectorCommand,
}

/// Connection and output flags of the `tidelog connector` subcommands.
#[derive(Clone, Debug, Args)]
#[command(mut_arg("profile", |arg| arg.global(true)))]
#[command(mut_arg("command_properties", |arg| arg.global(true)))]
pub(crate) struct WorkerArgs {
    /// The profile, and single client properties.
    // It reads the source of `url`, so it must come first.
    #[command(flatten)]
    pub(crate) profile: ProfileArgs,
    /// Connect to the worker's REST API at this URL; for basic authentication, put USER:PASSWORD@ before the host
    /// [default: connect.url of the client properties, or http://127.0.0.1:8083]
    #[arg(
        long,
        global = true,
        env = "TIDELOG_CONNECT_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = rest::DEFAULT_URL,
        hide_default_value = true,
        value_parser = rest::url
    )]
    pub(crate) url: String,
    /// Read the trust store and the client certificate for an HTTPS URL from this file of client properties
    #[arg(long, global = true, value_name = "FILE", env = "TIDELOG_COMMAND_CONFIG", hide_env_values = true)]
    pub(crate) command_config: Option<PathBuf>,
    /// Print one JSON object per line
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Wait this many seconds for a connector to reach the requested state
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        default_value_t = 30,
        value_parser = values::seconds(1..=86_400)
    )]
    pub(crate) timeout: u32,
}

/// Arguments of the subcommands that operate on one connector.
#[derive(Clone, Debug, Args)]
pub(crate) struct NameArgs {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Connection and output flags.
    #[command(flatten)]
    pub(crate) worker: WorkerArgs,
}

/// Arguments of the subcommands that read configuration files.
#[derive(Clone, Debug, Args)]
pub(crate) struct FileArgs {
    /// Connector configurations, as properties or JSON (the same files as for `tidelog connect standalone`)
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Connection and output flags.
    #[command(flatten)]
    pub(crate) worker: WorkerArgs,
}

/// Subcommands of `tidelog connector`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ConnectorCommand {
    /// List the connectors, with their states and any task errors
    #[command(visible_alias = "ls")]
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
    #[command(visible_alias = "rm")]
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
    match &args.command {
        ConnectorCommand::List { worker } => show::list(worker),
        ConnectorCommand::Status(args) => show::status(args),
        ConnectorCommand::Apply(args) => files::apply(args),
        ConnectorCommand::Diff(args) => files::diff(args),
        ConnectorCommand::Validate(args) => files::validate(args),
        ConnectorCommand::Pause(args) => lifecycle::run(Action::Pause, args),
        ConnectorCommand::Resume(args) => lifecycle::run(Action::Resume, args),
        ConnectorCommand::Stop(args) => lifecycle::run(Action::Stop, args),
        ConnectorCommand::Restart(args) => lifecycle::run(Action::Restart, args),
        ConnectorCommand::Delete(args) => lifecycle::run(Action::Delete, args),
        ConnectorCommand::Offsets { reset: true, of } => reset(of),
        ConnectorCommand::Offsets { reset: false, of } => show::offsets(of),
    }
}

impl WorkerArgs {
    fn client(&self) -> Result<RestClient, CommandError> {
        let source = self.profile.source(self.command_config.as_deref(), false)?;
        let url = Service::CONNECT.url(self.profile.url_source.named(&self.url), &source)?;
        Ok(RestClient::new(&url, &source)?)
    }
}

impl NameArgs {
    /// Prints the result of an operation on this connector.
    fn print_result(&self, done: &str) -> Result<(), CommandError> {
        let Self { name, worker } = self;
        print_result(worker.json, &json!({"connector": name, "done": done}), &format!("{name}: {done}"))
    }
}

fn reset(args: &NameArgs) -> Result<(), CommandError> {
    let (name, mut client) = (&args.name, args.worker.client()?);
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
