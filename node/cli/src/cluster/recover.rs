//! `tidelog cluster recover`: makes a stopped node the only voter of a controller that has lost its majority.
//!
//! The command runs the broker on the data directory, without a peer port. The broker never starts to serve clients.

use std::io::Write;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use serde_json::json;
use tidelog_broker::broker::{Broker, Status};
use tidelog_broker::effect::{Effects, Input};
use tidelog_broker::halt::Halt;
use tidelog_broker::membership::{ControllerRecovery, MembershipSettings, RecoveryReport};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Now;
use tidelog_text::escape;

use crate::client::print_json;
use crate::error::CommandError;
use crate::output;
use tidelog_server::data_dir::is_formatted;
use tidelog_server::driver::Machine;
use tidelog_server::error::StartError;
use tidelog_server::options::Options;
use tidelog_server::server::{self, Ended, NewMachine, Parts, Server};

const WARNING: &str = "Every change of the metadata after that entry is lost: topics, configs, users and ACLs. The \
                       records of all topics that are not listed are deleted. Access that was revoked may be valid \
                       again. Partitions that were moved return to their former brokers.";

/// A broker whose report outlives it.
struct Recovery {
    broker: Broker,
    report: Arc<OnceLock<RecoveryReport>>,
}

impl Machine for Recovery {
    fn step(&mut self, now: Now, input: Input, out: &mut Effects) {
        self.broker.step(now, input, out);
        if let Some(report) = self.broker.recovery_report() {
            self.report.get_or_init(|| report.clone());
        }
    }

    fn status(&self) -> Status {
        self.broker.status()
    }

    fn accepts_clients(&self) -> bool {
        false
    }
}

fn start(
    options: &Options,
    step: ControllerRecovery,
    report: &Arc<OnceLock<RecoveryReport>>,
) -> Result<Server, StartError> {
    let machine: NewMachine<'_> = Box::new(|mut config, boot| {
        config.settings.membership = MembershipSettings { joins: true, recovery: Some(step), ..Default::default() };
        Box::new(Recovery { broker: Broker::new(config, boot), report: Arc::clone(report) })
    });
    server::start_with(options, Parts { machine, ..Parts::default() })
}

/// Performs the step, and returns the node's id and what its copy of the metadata held before.
fn perform(data_dir: &Path, step: ControllerRecovery) -> Result<(NodeId, RecoveryReport), CommandError> {
    if !is_formatted(data_dir) {
        return Err(format!("{} is not a tidelog data directory: check --data-dir", data_dir.display()).into());
    }
    let mut options = Options { listen: "127.0.0.1:0".to_owned(), data_dir: data_dir.to_owned(), ..Options::default() };
    let report = Arc::default();
    let mut started = start(&options, step, &report);
    if let Err(StartError::OtherNode { found, .. }) = started {
        options.node = found;
        started = start(&options, step, &report);
    }
    match (started.map_err(|error| error.to_string())?.wait(), report.get()) {
        (Ended::Halted(Halt::Stopped), Some(report)) => Ok((options.node, report.clone())),
        (Ended::Halted(Halt::Foreign(reason) | Halt::Corrupt(reason)), _) => {
            let next_step = "try another node, or restore a backup";
            Err(format!("cannot recover the controller from {}: {reason}; {next_step}", data_dir.display()).into())
        }
        (ended, _) => {
            Err(ended.failure().unwrap_or_else(|| "the recovery was interrupted: repeat it".to_owned()).into())
        }
    }
}

pub(super) fn run(data_dir: &Path, accepts_data_loss: bool, json: bool) -> Result<(), CommandError> {
    let step = if accepts_data_loss { ControllerRecovery::Force } else { ControllerRecovery::Inspect };
    let (node, report) = perform(data_dir, step)?;
    let RecoveryReport { cluster, last_term, last_index, members, topics, .. } = report;
    let ids = |voter| members.iter().filter(|(_, votes)| **votes == voter).map(|(id, _)| id.0).collect::<Vec<_>>();
    let mut out = output::stdout();
    if json {
        let value = json!({
            "node": node.0,
            "cluster": cluster.to_string(),
            "epoch": last_term.0,
            "end": last_index.0,
            "voters": ids(true),
            "observers": ids(false),
            "topics": topics,
            "recovered": accepts_data_loss,
        });
        print_json(&mut out, &value)?;
    } else {
        let list = |items: Vec<String>| if items.is_empty() { "none".to_owned() } else { items.join(", ") };
        let nodes = |voter| list(ids(voter).iter().map(ToString::to_string).collect());
        writeln!(out, "node {node} of cluster {cluster}")?;
        writeln!(out, "voters: {}; observers: {}", nodes(true), nodes(false))?;
        writeln!(out, "topics: {}", escape(&list(topics)))?;
        writeln!(out, "the controller's log ends with entry {last_index} of epoch {last_term}")?;
        writeln!(out, "{WARNING}")?;
    }
    if !accepts_data_loss {
        out.flush()?;
        return Err(CommandError::Failed(
            "nothing was changed: stop all nodes, run this command on each, and repeat it with --accept-data-loss on \
             the one with the highest epoch, and then the highest entry (on only one node, even if several tie)"
                .to_owned(),
        ));
    }
    if !json {
        writeln!(
            out,
            "node {node} is now the only voter: start it and then the other surviving nodes, check the ACLs and users, \
             and run `tidelog cluster decommission` for each lost node"
        )?;
    }
    Ok(out.flush()?)
}
