//! `tidelog test-broker`: runs a temporary node for a test suite.
//!
//! It prints the addresses, or starts the command, only when every service responds and all that was declared exists.

mod prepare;
mod suite;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::error::CommandError;
use super::temporary::{Setup, Stop, TemporaryNode, write_file};
use super::{create_topics, values};
use prepare::Preparation;

/// One broker gains nothing from 50 partitions of each, and their creation would delay the first group or transaction.
const BROKER_DEFAULTS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];

/// These let a connector's file take the address of a test's database from outside.
const WORKER_DEFAULTS: [(&str, &str); 3] = [
    ("config.providers", "file,env"),
    ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
    ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
];

/// Arguments of `tidelog test-broker`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct TestBrokerArgs {
    /// Create the topics, schemas, connectors and SQL streams of this file or directory, as `tidelog apply` does; can
    /// be repeated [default: only the topics of KAFKA_CREATE_TOPICS]
    #[arg(short, long = "file", alias = "apply", num_args = 1.., value_name = "PATH")]
    files: Vec<PathBuf>,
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
}

pub(super) fn run(args: &TestBrokerArgs) -> Result<ExitCode, CommandError> {
    let topics = create_topics::from_environment().collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    let with_defaults = |defaults: &[(&str, &str)], configs: &[(String, String)]| {
        defaults.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).chain(configs.to_vec()).collect()
    };
    let mut node = TemporaryNode::start(&Setup {
        prefix: "tidelog-test-broker-",
        prefers_usual_ports: false,
        follows_parent: !args.outlive_parent,
        broker_configs: with_defaults(&BROKER_DEFAULTS, &args.configs),
        worker_configs: with_defaults(&WORKER_DEFAULTS, &args.connect_configs),
    })?;
    let result = serve(&mut node, args, topics);
    node.stop()?;
    result
}

fn serve(
    node: &mut TemporaryNode,
    args: &TestBrokerArgs,
    topics: Vec<create_topics::ListedTopic>,
) -> Result<ExitCode, CommandError> {
    let addresses = node.addresses.clone();
    let line = serde_json::to_string(&addresses).expect("the addresses are strings");
    let client_file = node.directory.path().join("client.properties");
    write_file(&client_file, &format!("bootstrap.servers={}\n", addresses.bootstrap_servers))?;
    let preparation = Preparation { addresses, client_file: client_file.clone(), files: args.files.clone(), topics };
    match (node.run(move || preparation.run())?, args.command.split_first()) {
        (None, None) => {
            let mut out = io::stdout();
            writeln!(out, "{line}").and_then(|()| out.flush())?;
            node.wait();
            Ok(ExitCode::SUCCESS)
        }
        (None, Some((program, arguments))) => {
            // Stdout belongs to the command.
            let _ = writeln!(io::stderr(), "{line}");
            suite::run(node, program, arguments, &client_file)
        }
        (Some(_), None) => Ok(ExitCode::SUCCESS),
        // Tests that have not run have not passed.
        (Some(Stop::Signal { number, .. }), Some(_)) => Ok(suite::status_of_signal(number)),
        (Some(_), Some(_)) => Ok(ExitCode::FAILURE),
    }
}
