//! `kafka-server-start.sh`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use super::daemon;
use super::pid_file::{Broker, PidFile};
use super::properties::Properties;
use super::script::{Script, tidelog_args};
use crate::error::CommandError;
use crate::node;
use crate::values::key_value;

/// Run a broker
#[derive(Args)]
struct Flags {
    /// Run in the background, with the output in logs/kafkaServer.out
    #[arg(long)]
    daemon: bool,
    /// Broker settings, such as config/server.properties
    file: PathBuf,
    /// Override a setting of the file; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_value)]
    overrides: Vec<(String, String)>,
    /// Serve the web console, /livez, /readyz and /metrics on this address [default: 127.0.0.1:9080 in a single-node
    /// cluster, if it is free]
    #[arg(long, value_name = "HOST:PORT")]
    admin_listen: Option<String>,
    /// Serve the web console, serve it without its forms, or do not serve it [default: on]
    #[arg(long, value_name = "MODE", value_parser = ["on", "read-only", "off"])]
    console: Option<String>,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("node", &[])?;
    // A pipe can be read only once, and the node needs it. Other unreadable paths fail before a daemon starts.
    let is_pipe = flags.file.exists() && !flags.file.is_file() && !flags.file.is_dir();
    let mut settings = Properties::read((!is_pipe).then_some(flags.file.as_path()), &flags.overrides)?;
    if flags.daemon && !daemon::is_running() {
        return daemon::start(script, "kafkaServer.out");
    }
    let broker = Broker {
        pid: std::process::id(),
        node_id: settings.take("node.id").or_else(|| settings.take("broker.id")).unwrap_or_else(|| "1".to_owned()),
        roles: settings.take("process.roles").unwrap_or_else(|| "broker,controller".to_owned()),
    };
    let _pid_file = PidFile::create(script.log_dir, &broker).inspect_err(|error| {
        let directory = script.log_dir.display();
        tidelog_service::warn!(
            "could not write to {directory} ({error}), so kafka-server-stop.sh cannot stop this broker"
        );
    });
    let mut words: Vec<OsString> = vec!["--kafka-ready-line".into(), "--config-file".into(), flags.file.into()];
    words.extend(flags.overrides.iter().map(|(key, value)| OsString::from(format!("--config={key}={value}"))));
    words.extend(flags.admin_listen.map(|address| OsString::from(format!("--admin-listen={address}"))));
    words.extend(flags.console.map(|mode| OsString::from(format!("--console={mode}"))));
    node::run(tidelog_args(words)?)
}
