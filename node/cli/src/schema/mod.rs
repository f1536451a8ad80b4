//! `tidelog schema`: runs a schema registry, and manages the schemas of any registry with Confluent's REST API.

mod commands;
mod compatibility;
mod copy;
pub(super) mod file;
pub(super) mod records;
pub(super) mod rest;
pub(super) mod server;

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use self::commands::{ConnectionArgs, FileArgs};
use super::client::ProfileArgs;
use super::connector::rest::url;
use super::error::CommandError;
use super::rest_service::ServerFlags;

/// Arguments of `tidelog schema`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SchemaArgs {
    #[command(subcommand)]
    command: SchemaCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum SchemaCommand {
    /// List the subjects with their latest versions, or the versions of one subject
    #[command(visible_alias = "ls")]
    List {
        /// List the versions of this subject
        #[arg(value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Include what has been soft-deleted
        #[arg(long)]
        deleted: bool,
        #[command(flatten)]
        registry: ConnectionArgs,
    },
    /// Print a schema
    #[command(disable_version_flag = true)]
    Get {
        /// Name of the subject
        #[arg(value_name = "SUBJECT", required_unless_present = "id", value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Print this version of the subject [default: the latest]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
        version: Option<i32>,
        /// Print the schema with this id
        #[arg(long, value_name = "ID", conflicts_with = "version")]
        id: Option<i32>,
        #[command(flatten)]
        registry: ConnectionArgs,
    },
    /// Register a schema file as the next version of a subject, unless the subject already has it
    Register {
        #[command(flatten)]
        file: FileArgs,
        /// Set the subject's compatibility level first, such as BACKWARD, FULL_TRANSITIVE or NONE [default: unchanged]
        #[arg(long, value_name = "LEVEL")]
        compatibility: Option<String>,
        #[command(flatten)]
        registry: ConnectionArgs,
    },
    /// Check whether a schema file could be registered; exits with 1 if it is incompatible
    Check {
        #[command(flatten)]
        file: FileArgs,
        #[command(flatten)]
        registry: ConnectionArgs,
    },
    /// Soft-delete a subject or one version; its ids still resolve
    #[command(disable_version_flag = true)]
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the subject
        #[arg(value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
        subject: String,
        /// Delete only this version [default: all versions]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
        version: Option<i32>,
        /// Remove what has already been soft-deleted; records that use these schemas can no longer be decoded
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        registry: ConnectionArgs,
    },
    /// Show or set the compatibility level of subjects, or of the whole registry
    #[command(subcommand, visible_alias = "compatibility")]
    CompatibilityLevel(compatibility::LevelCommand),
    /// Copy all schemas, configs and modes to another registry, with the same ids and versions
    Copy {
        /// Read from the registry at this URL; for basic authentication, put USER:PASSWORD@ before the host
        #[arg(long, value_name = "URL", value_parser = url)]
        from: String,
        /// Write to the registry at this URL
        #[arg(long, value_name = "URL", value_parser = url)]
        to: String,
        /// Read the trust store and the client certificate for HTTPS URLs from this file of client properties
        #[arg(long, value_name = "FILE", env = "TIDELOG_COMMAND_CONFIG", hide_env_values = true)]
        command_config: Option<PathBuf>,
        #[command(flatten)]
        profile: ProfileArgs,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Run a schema registry for a tidelog or Apache Kafka cluster
    Server(ServerFlags<server::SchemaRegistry>),
}

pub(super) fn run(args: SchemaArgs) -> Result<(), CommandError> {
    match args.command {
        SchemaCommand::List { subject, deleted, registry } => commands::list(&registry, subject.as_deref(), deleted),
        SchemaCommand::Get { subject, version, id, registry } => {
            commands::get(&registry, subject.as_deref(), version, id)
        }
        SchemaCommand::Register { file, compatibility, registry } => {
            commands::register(&registry, &file, compatibility.as_deref())
        }
        SchemaCommand::Check { file, registry } => commands::check(&registry, &file),
        SchemaCommand::Delete { subject, version, permanent, registry } => {
            commands::delete(&registry, &subject, version, permanent)
        }
        SchemaCommand::Copy { from, to, command_config, profile, json } => {
            copy::run(&from, &to, &profile.source(command_config.as_deref(), true)?, json)
        }
        SchemaCommand::CompatibilityLevel(command) => compatibility::run(&command),
        SchemaCommand::Server(args) => server::run(&args),
    }
}
