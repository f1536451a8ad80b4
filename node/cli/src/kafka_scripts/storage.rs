//! `kafka-storage.sh`.
//!
//! A node formats its data directory at its first start, and a new cluster chooses its own id. `format` therefore
//! writes nothing. It fails where Kafka's would, and where a flag would have changed the cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::print;
use super::properties::Properties;
use super::script::Script;
use crate::error::CommandError;
use tidelog_server::data_dir::is_formatted;
use tidelog_server::options::Options;

const USERS: &str = "set tidelog.bootstrap.user and tidelog.bootstrap.password.file, then run `tidelog user create`";
const VOTERS: &str = "list the controllers in controller.quorum.voters, as ID@HOST:PORT,...";
const LEVEL: &str = "a new cluster starts at the newest feature level, which `tidelog cluster status` shows";
const REFUSED: [(&str, &str); 8] = [
    ("--add-scram", USERS),
    ("-S", USERS),
    ("--initial-controllers", VOTERS),
    ("-I", VOTERS),
    ("--release-version", LEVEL),
    ("-r", LEVEL),
    ("--feature", LEVEL),
    ("-f", LEVEL),
];

/// Prepare a broker's data directory
#[derive(Args)]
struct Flags {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Print a random id
    RandomUuid,
    /// Check that the data directory is new; the broker formats it at its first start
    Format(FormatFlags),
}

#[derive(Args)]
struct FormatFlags {
    /// Read the broker's settings from this file
    #[arg(long, short = 'c', value_name = "FILE")]
    config: PathBuf,
    /// Has no effect, because a new cluster chooses its own id
    #[arg(long, short = 't', value_name = "ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// Succeed if the directory is already formatted
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    /// Has no effect, because a node without other voters in its settings is the only voter
    #[arg(long = "standalone", short = 's')]
    _standalone: bool,
    /// Has no effect, because a node that is not a voter in its settings joins the cluster
    #[arg(long = "no-initial-controllers", short = 'N')]
    _no_initial_controllers: bool,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    match script.parse::<Flags>("node", &REFUSED)?.action {
        Action::RandomUuid => {
            let mut bytes: [u8; 16] = tidelog_service::host::random();
            // The text then starts with a letter, so that no tool takes it for a flag.
            bytes[0] &= 0x7f;
            print::line(&print::uuid(bytes))
        }
        Action::Format(flags) => format(&flags),
    }
}

fn format(flags: &FormatFlags) -> Result<(), CommandError> {
    let mut settings = Properties::read(Some(flags.config.as_path()), &[])?;
    let configured = settings.take("log.dirs").or_else(|| settings.take("log.dir"));
    let path = configured.map_or_else(|| Options::default().data_dir, PathBuf::from);
    let directory = path.display();
    match (is_formatted(&path), flags.ignore_formatted) {
        (true, true) => print::line("All of the log directories are already formatted."),
        (true, false) => Err(format!(
            "Log directory {directory} is already formatted. Start the broker, or pass --ignore-formatted."
        )
        .into()),
        (false, _) => print::line(&format!(
            "Formatting {directory} is left to the broker's first start. The cluster chooses its own id, not {}.",
            flags.cluster_id
        )),
    }
}
