//! `tidelog test-broker`: runs a temporary cluster for a test suite, and lets the tests control it.
//!
//! It has two processes. The [supervisor](supervisor) owns all that outlasts a reset: the ports, the certificates, the
//! control API's listener and the suite. Its [child](child) runs the [cluster](cluster), and a reset replaces that child.
//!
//! It prints the addresses, or starts the command, only when every service responds and all that was declared exists.

mod api;
mod child;
mod clients;
mod cluster;
mod commands;
mod faults;
mod fields;
mod hiding;
mod layout;
mod leaders;
mod listeners;
mod machine;
mod ports;
mod prepare;
mod suite;
mod supervisor;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::error::CommandError;
use super::temporary::Stop;
use super::values;
use supervisor::Supervisor;

/// Arguments of `tidelog test-broker`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true, subcommand_value_name = "ACTION")]
pub(crate) struct TestBrokerArgs {
    /// Create the topics, schemas, connectors and SQL streams of this file or directory, as `tidelog apply` does; can
    /// be repeated [default: only the topics of KAFKA_CREATE_TOPICS]
    #[arg(short, long = "file", alias = "apply", num_args = 1.., value_name = "PATH")]
    files: Vec<PathBuf>,
    /// Listen for Kafka clients on this port, and with further brokers on the following ones [default: free ports]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Run this many brokers, at most 9
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    brokers: u16,
    /// Require a SASL login, and create this user for PLAIN and SCRAM; can be repeated [default: no login]
    #[arg(long = "user", value_name = "NAME:PASSWORD", value_parser = clients::User::parse)]
    users: Vec<clients::User>,
    /// Require TLS, with newly generated certificates [default: off]
    #[arg(long)]
    tls: bool,
    /// Also listen for Kafka clients on all interfaces, and advertise this address to them, as a container needs it
    /// [default: only loopback]
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise: Option<String>,
    /// Set one broker setting by its Kafka name; can be repeated [default: none]
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = values::config)]
    configs: Vec<(String, String)>,
    /// Set one setting of the Connect worker, such as plugin.path; can be repeated [default: none]
    #[arg(long = "connect-config", value_name = "KEY=VALUE", value_parser = values::config)]
    connect_configs: Vec<(String, String)>,
    /// Keep running after the process that has started this one exits [default: stop then]
    #[arg(long)]
    outlive_parent: bool,
    /// Write the node's log at the level `info` [default: only warnings and errors]
    #[arg(long)]
    pub(super) verbose: bool,
    /// Run this command with the addresses in its environment, then stop and exit with its status [default: print the
    /// addresses as JSON, and run until Ctrl-C]
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    #[command(subcommand)]
    action: Option<commands::Action>,
}

pub(super) fn run(args: &TestBrokerArgs) -> Result<ExitCode, CommandError> {
    tidelog_service::web::bypass_proxy_for_loopback();
    if let Some(action) = &args.action {
        return commands::run(action).map(|()| ExitCode::SUCCESS);
    }
    tidelog_service::durability::discard_data();
    if let Some(handover) = ports::Handover::from_environment() {
        return child::run(args, handover).map(|()| ExitCode::SUCCESS);
    }
    let is_repeated = |name: &&String| args.users.iter().filter(|user| user.name == **name).count() > 1;
    if let Some(name) = args.users.iter().map(|user| &user.name).find(is_repeated) {
        return Err(CommandError::Usage(format!("--user names {name} more than once: remove one")));
    }
    let mut supervisor = Supervisor::start(args)?;
    let result = serve(&mut supervisor, &args.command);
    supervisor.stop()?;
    result
}

fn serve(supervisor: &mut Supervisor, command: &[OsString]) -> Result<ExitCode, CommandError> {
    let pairs = supervisor.values.iter().map(|(key, value)| format!("{}:{}", json!(key), json!(value)));
    let line = format!("{{{}}}", Vec::from_iter(pairs).join(","));
    match (supervisor.wait_ready(), command.split_first()) {
        (None, None) => {
            let mut out = io::stdout();
            writeln!(out, "{line}").and_then(|()| out.flush())?;
            while supervisor.poll().is_none() {}
            Ok(ExitCode::SUCCESS)
        }
        (None, Some((program, arguments))) => {
            // Stdout belongs to the command.
            let _ = writeln!(io::stderr(), "{line}");
            suite::run(supervisor, program, arguments)
        }
        (Some(_), None) => Ok(ExitCode::SUCCESS),
        // Tests that have not run have not passed.
        (Some(Stop::Signal { number, .. }), Some(_)) => Ok(suite::status_of_signal(number)),
        (Some(_), Some(_)) => Ok(ExitCode::FAILURE),
    }
}
