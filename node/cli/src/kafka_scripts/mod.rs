//! `tidelog kafka-script`: the hidden command behind the scripts in `node/deploy/kafka/bin`.
//!
//! Each submodule takes the flags of one of Apache Kafka's scripts, calls the code of tidelog's own commands, and
//! prints the result in Kafka's layout. A flag or property that would change the result is either honoured or refused
//! by name. As in Kafka, a usage error exits with status 1.

mod broker_api_versions;
mod cluster;
mod configs;
mod connect;
mod connection;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod daemon;
mod get_offsets;
mod pid_file;
mod print;
mod properties;
mod replica_assignment;
mod script;
mod server_start;
mod server_stop;
mod storage;
mod topics;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use crate::error::CommandError;
use script::Script;

type Run = fn(&Script<'_>) -> Result<(), CommandError>;

const SCRIPTS: [(&str, Run); 15] = [
    ("connect-distributed.sh", connect::distributed),
    ("connect-standalone.sh", connect::standalone),
    ("kafka-broker-api-versions.sh", broker_api_versions::run),
    ("kafka-cluster.sh", cluster::run),
    ("kafka-configs.sh", configs::run),
    ("kafka-console-consumer.sh", console_consumer::run),
    ("kafka-console-producer.sh", console_producer::run),
    ("kafka-consumer-groups.sh", consumer_groups::run),
    ("kafka-get-offsets.sh", get_offsets::run),
    ("kafka-server-start.sh", server_start::run),
    ("kafka-server-stop.sh", server_stop::run),
    ("kafka-storage.sh", storage::run),
    ("kafka-topics.sh", topics::run),
    ("zookeeper-server-start.sh", zookeeper),
    ("zookeeper-server-stop.sh", zookeeper),
];

/// Arguments of `tidelog kafka-script`.
#[derive(Clone, Debug, Args)]
pub(crate) struct KafkaScriptArgs {
    /// Keep the output of daemons and the process IDs of brokers in this directory
    #[arg(long, value_name = "DIR", default_value = "logs")]
    log_dir: PathBuf,
    /// Name of the script, followed by its arguments
    #[arg(value_name = "SCRIPT", required = true, trailing_var_arg = true)]
    words: Vec<OsString>,
}

pub(super) fn run(args: &KafkaScriptArgs) -> Result<(), CommandError> {
    let (name, words) = args.words.split_first().expect("clap requires the name");
    let name = name.to_string_lossy();
    // Confluent's packages have the scripts without their extension.
    let found = SCRIPTS.into_iter().find(|(known, _)| *known == name || known.strip_suffix(".sh") == Some(&*name));
    let Some((name, run)) = found else {
        let all = SCRIPTS.map(|(name, _)| name).join(", ");
        return Err(format!("there is no script {name}: use one of {all}").into());
    };
    run(&Script { name, words, log_dir: &args.log_dir })
}

/// Succeeds, so that a script that starts ZooKeeper goes on to start the broker.
fn zookeeper(_: &Script<'_>) -> Result<(), CommandError> {
    print::line("tidelog needs no ZooKeeper, so skip this step: kafka-server-start.sh is enough to run a broker.")
}
