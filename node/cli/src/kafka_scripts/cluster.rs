//! `kafka-cluster.sh cluster-id` and `api-versions`, which compose files use as health checks.

use clap::Args;
use tidelog_client::call;

use super::broker_api_versions;
use super::connection::ConnectionFlags;
use super::print;
use super::script::Script;
use crate::client::request;
use crate::error::CommandError;
use crate::output::or_dash;

/// Show the cluster id, or the API versions of the brokers
#[derive(Args)]
#[command(mut_arg("bootstrap_server", |argument| argument.short('b')))]
#[command(mut_arg("command_config", |argument| argument.short('c').alias("config")))]
struct Flags {
    /// Must be cluster-id or api-versions
    action: String,
    #[command(flatten)]
    connection: ConnectionFlags,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags =
        script.parse("cluster", &[("--id", "to unregister a node, use `tidelog cluster decommission`")])?;
    if flags.action == "api-versions" {
        return broker_api_versions::show(&flags.connection);
    }
    if flags.action != "cluster-id" {
        return Err(format!("{} does not support {}: use `tidelog cluster`", script.name, flags.action).into());
    }
    flags.connection.admin()?.run(async |mut driver| {
        let cluster = request(&mut driver, "describe the cluster", call::describe(Some(Vec::new()))).await?;
        print::line(&format!("Cluster ID: {}", or_dash(cluster.cluster_id)))
    })
}
