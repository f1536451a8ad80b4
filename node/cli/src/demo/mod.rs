//! `tidelog demo`: runs a temporary node, and shows Connect, the schema registry and SQL at work.

mod node;
mod tour;

use clap::Args;

use super::error::CommandError;
use node::DemoNode;
use tour::Tour;

/// Arguments of `tidelog demo`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DemoArgs {
    /// Listen on ports that the system chooses [default: each service's usual port, if it is free]
    #[arg(long)]
    random_ports: bool,
    /// Write the node's log at the level `info` [default: only warnings and errors]
    #[arg(long)]
    pub(super) verbose: bool,
}

/// Runs the demo until the process receives a stop signal.
pub(super) fn run(args: &DemoArgs) -> Result<(), CommandError> {
    let mut node = DemoNode::start(args.random_ports)?;
    let tour = Tour { addresses: node.addresses.clone(), directory: node.directory.path().to_owned() };
    let result = node.run(move || tour.run());
    node.stop()?;
    result
}
