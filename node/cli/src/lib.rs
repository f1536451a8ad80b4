//! The `tidelog` command line. Each command has a submodule with its arguments and its implementation. The doc comments
//! of the clap types are the `--help` text and the source of `docs/reference/cli.md`.
//!
//! This crate is a part of the `tidelog` crate, which re-exports it as `tidelog::cli`.

mod acl;
mod added_flags;
mod apply;
mod backup;
mod cert;
mod change;
mod client;
mod cluster;
mod completions;
mod connect;
mod connector;
mod console;
mod consume;
mod create_topics;
mod demo;
mod error;
mod format;
mod grammar;
mod group;
mod http_auth;
mod kafka_scripts;
mod log;
mod names;
mod node;
mod output;
mod partition;
mod plugin;
mod produce;
mod profile;
mod quota;
mod replay;
mod rest_proxy;
mod rest_service;
mod risks;
mod schema;
mod services;
mod signals;
mod sql;
mod store_flag;
mod temporary;
mod test_broker;
mod topic;
mod topic_pattern;
mod txn;
mod user;
mod values;

use std::io::{self, Write as _};
use std::process::ExitCode;

use added_flags::Added;
use clap::error::ErrorKind;
use clap::{ArgMatches, FromArgMatches as _, Parser, Subcommand};
pub use console::ConsoleArgs;
use error::CommandError;
use tidelog_service::build_info;

pub use acl::AclArgs;
pub use apply::ApplyArgs;
pub use backup::BackupArgs;
pub use cert::CertArgs;
pub use client::ClientArgs;
pub use cluster::{ClusterArgs, ClusterCommand};
pub use completions::CompletionsArgs;
pub use connect::{ConnectArgs, ConnectCommand};
pub use connector::{ConnectorArgs, ConnectorCommand};
pub use consume::ConsumeArgs;
pub use demo::DemoArgs;
pub use format::Format;
pub use grammar::command;
pub use group::{GroupArgs, GroupCommand};
pub use kafka_scripts::KafkaScriptArgs;
pub use log::LogFormat;
pub use node::NodeArgs;
pub use partition::PartitionArgs;
pub use plugin::{PluginArgs, PluginCommand};
pub use produce::{Acks, ProduceArgs};
pub use profile::ProfileCommandArgs;
pub use quota::QuotaArgs;
pub use replay::ReplayArgs;
pub use rest_proxy::{ProxyArgs, RestProxyArgs};
pub use schema::SchemaArgs;
pub use schema::server::RegistryArgs;
pub use sql::SqlArgs;
pub use sql::server::SqlServerArgs;
pub use test_broker::TestBrokerArgs;
pub use topic::{TopicArgs, TopicCommand, TopicFilters};
pub use txn::{TxnArgs, TxnCommand};
pub use user::UserArgs;

/// The exit status for invalid arguments.
const EXIT_USAGE: u8 = 2;

/// A partitioned, durable log that speaks the Kafka wire protocol.
#[derive(Clone, Debug, Parser)]
#[command(name = "tidelog", version = build_info::version(), propagate_version = true)]
pub struct Cli {
    /// Set the level of the log on stderr: error, warn, info, debug or trace, optionally per module
    /// (warn,tidelog::net=debug)
    #[arg(long, global = true, value_name = "FILTER", default_value = "info", value_parser = log::parse_filter)]
    pub log: String,
    /// Write the log on stderr as `text`, or as `json` with one object per line
    #[arg(long, global = true, value_name = "FORMAT", env = "TIDELOG_LOG_FORMAT", value_enum, default_value_t)]
    #[arg(hide_possible_values = true)]
    pub log_format: LogFormat,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The top-level commands.
#[derive(Clone, Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "released variants cannot be boxed")]
pub enum Command {
    /// Run a broker
    Node(NodeArgs),
    /// Create, list, describe, alter and delete topics
    #[command(visible_alias = "topics")]
    Topic(TopicArgs),
    /// Show the cluster's status and health, change its configs and members, and raise the feature level
    Cluster(ClusterArgs),
    /// Move replicas, elect leaders, and recover partitions that have lost their majority
    #[command(alias = "partitions")]
    Partition(PartitionArgs),
    /// Write each line of stdin to a topic as a record, or write files
    Produce(ProduceArgs),
    /// Print the records of topics
    Consume(ConsumeArgs),
    /// List, describe and delete consumer groups, show their lag, and reset their offsets
    #[command(visible_alias = "groups")]
    Group(GroupArgs),
    /// List, describe and abort transactions
    Txn(TxnArgs),
    /// Create, list and delete SCRAM users, and change their passwords
    #[command(alias = "users")]
    User(UserArgs),
    /// Add, list and remove ACLs
    #[command(alias = "acls")]
    Acl(AclArgs),
    /// Set, list and remove the quotas of users and client ids
    #[command(alias = "quotas")]
    Quota(QuotaArgs),
    /// Run a Kafka Connect worker, which copies data between topics and other systems
    Connect(ConnectArgs),
    /// Manage the connectors of a running Connect worker
    #[command(alias = "connectors")]
    Connector(ConnectorArgs),
    /// Create or change topics, schemas, connectors and SQL streams to match configuration files
    Apply(ApplyArgs),
    /// Create, test, share and install connector plugins
    Plugin(PluginArgs),
    /// Replay a recording from `tidelog node --record` and check that the broker behaves identically
    Replay(ReplayArgs),
    /// Create a certificate authority and TLS certificates for a trial
    Cert(CertArgs),
    /// Register, check and copy schemas, or run a schema registry
    #[command(alias = "registry")]
    Schema(SchemaArgs),
    /// Run a REST proxy, to produce and consume over HTTP
    RestProxy(RestProxyArgs),
    /// Open a shell for streaming SQL, run a SQL server, or test statements without a broker
    Sql(SqlArgs),
    /// Run a temporary node with Connect, the schema registry and SQL, and query generated orders
    Demo(DemoArgs),
    /// Print a shell's completion script, or install the completions and the man pages
    Completions(CompletionsArgs),
    /// Run one of the scripts that have the names of Kafka's, such as kafka-topics.sh
    #[command(hide = true)]
    KafkaScript(KafkaScriptArgs),
    /// Store the address and the login of a cluster under a name
    #[command(alias = "profiles")]
    Profile(ProfileCommandArgs),
    /// Run temporary brokers with every service for a test suite, or control them
    TestBroker(TestBrokerArgs),
    /// Back up a running cluster, and verify, restore and delete backups
    #[command(alias = "backups")]
    Backup(BackupArgs),
}

/// Parses the arguments of this process, runs the command, and returns the exit status.
pub fn main() -> ExitCode {
    match grammar::parse(std::env::args_os().collect()).and_then(|matches| run_matches(&matches)) {
        Ok(status) => status,
        Err(text) => {
            let printed = text.print().and_then(|()| io::stdout().flush());
            if printed.is_ok() && text.kind() == ErrorKind::DisplayVersion {
                let _ = io::stderr().write_all(build_info::notice().as_bytes());
            }
            match printed {
                // A usage error. The exit status is the same whether or not stderr could be written.
                _ if text.use_stderr() => ExitCode::from(EXIT_USAGE),
                // `--help` or `--version`.
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => CommandError::from(error).exit_code(),
            }
        }
    }
}

fn run_matches(matches: &ArgMatches) -> Result<ExitCode, clap::Error> {
    let Some((run, arguments)) = grammar::added_command(matches) else {
        let cli = Cli::from_arg_matches(matches).map_err(|error| error.format(&mut command()))?;
        return Ok(run_with(cli, Added::of(matches)));
    };
    let filter = matches.get_one::<String>("log").map_or("info", String::as_str);
    log::start(filter, matches.get_one("log_format").copied().unwrap_or_default());
    Ok(run(arguments).map_or_else(CommandError::exit_code, |()| ExitCode::SUCCESS))
}

/// Runs a parsed command and returns the exit status.
pub fn run(cli: Cli) -> ExitCode {
    run_with(cli, Added::default())
}

fn run_with(cli: Cli, added: Added<'_>) -> ExitCode {
    let filter = match &cli.command {
        Command::Demo(args) => temporary::log_filter(&cli.log, args.verbose),
        Command::TestBroker(args) => temporary::log_filter(&cli.log, args.verbose),
        _ => cli.log.as_str(),
    };
    log::start(filter, cli.log_format);
    let result = match cli.command {
        Command::Node(args) => node::run(args),
        Command::KafkaScript(args) => kafka_scripts::run(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Cert(args) => cert::run(&args),
        Command::Topic(args) => topic::run(args, added),
        Command::Partition(args) => partition::run(args),
        Command::Group(args) => group::run(args),
        Command::Profile(args) => profile::run(args),
        Command::Txn(args) => txn::run(args),
        Command::User(args) => user::run(args),
        Command::Acl(args) => acl::run(args),
        Command::Quota(args) => quota::run(args),
        Command::Connect(args) => connect::run(args),
        Command::Connector(args) => connector::run(args),
        Command::Apply(args) => apply::run(&args),
        Command::Plugin(args) => plugin::run(args),
        Command::Cluster(args) => cluster::run(args),
        Command::Produce(args) => produce::run(args, added),
        Command::Consume(args) => consume::run(args, added),
        Command::Schema(args) => schema::run(args),
        Command::RestProxy(args) => rest_proxy::run(&args),
        Command::Sql(args) => sql::run(args),
        Command::Replay(args) => replay::run(&args),
        Command::Demo(args) => demo::run(&args),
        Command::TestBroker(args) => return test_broker::run(&args).unwrap_or_else(CommandError::exit_code),
        Command::Completions(args) => print_completions(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.exit_code(),
    }
}

fn print_completions(args: &CompletionsArgs) -> Result<(), CommandError> {
    let text = completions::run(args, without_hidden_commands())?;
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// The generators of completion scripts include hidden commands, and clap cannot remove one.
fn without_hidden_commands() -> clap::Command {
    let all = command();
    clap::Command::new("tidelog")
        .about(all.get_about().cloned().unwrap_or_default())
        .version(build_info::version())
        .propagate_version(true)
        .subcommand_required(true)
        .args(all.get_arguments().cloned())
        .subcommands(all.get_subcommands().filter(|it| !it.is_hide_set()).cloned())
}
