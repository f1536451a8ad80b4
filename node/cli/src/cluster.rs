//! `tidelog cluster`: shows the cluster's status and health, changes its configs and members, and raises the feature
//! level.

mod configs;
mod damage;
mod health;
mod members;
mod reach;
mod recover;
mod takeover;

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::{Operation, Partition, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use self::configs::ConfigArgs;
use self::damage::Damage;
use super::client::{ClientArgs, operation_error, print_json};
use super::error::CommandError;
use super::output::{self, Rows};
use super::partition::moves;
use tidelog_service::client::Driver;
use tidelog_service::cluster_status::{
    BrokerState, ClusterState, PAUSED, awaits_admission, no_leader_hint, partition_counts, role,
};

/// Arguments of `tidelog cluster`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: ClusterCommand,
}

/// Subcommands of `tidelog cluster`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the state of each broker, the partition counts, the controller quorum and the feature level
    #[command(alias = "info")]
    Status {
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Admit a broker that started with an empty data directory
    ///
    /// Use this after replacing a broker's disk. The broker gets new replica IDs and copies its
    /// partitions from the other brokers.
    Admit {
        /// Node ID of the broker, as shown by `tidelog cluster status`
        #[arg(value_name = "NODE_ID", value_parser = clap::value_parser!(u32).range(0..=0x7fff_ffff))]
        node: u32,
        /// Admit the broker even if records may be only in its former data directory
        #[arg(long)]
        accept_data_loss: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Raise the cluster's feature level to the newest that this version supports
    ///
    /// Run this after you have upgraded every broker. It cannot be undone: older versions can no longer run in the
    /// cluster.
    Upgrade {
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Move the replicas and the vote of a node to others, then remove it from the cluster
    ///
    /// The node may be running or lost. The command returns at once, and `tidelog cluster status` shows the progress. A
    /// running node stops when it has been removed, and its data directory cannot be used again.
    Decommission {
        /// Node ID, as shown by `tidelog cluster status`
        #[arg(value_name = "NODE_ID", value_parser = clap::value_parser!(u32).range(0..=0x7fff_ffff))]
        node: u32,
        /// Keep the node, if it has not been removed yet
        #[arg(long)]
        cancel: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make a node a voter of the controller quorum, which then keeps one voter more
    Promote {
        /// Node ID, as shown by `tidelog cluster status`
        #[arg(value_name = "NODE_ID", value_parser = clap::value_parser!(u32).range(0..=0x7fff_ffff))]
        node: u32,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make a voter an observer of the controller quorum, which then keeps one voter less
    Demote {
        /// Node ID, as shown by `tidelog cluster status`
        #[arg(value_name = "NODE_ID", value_parser = clap::value_parser!(u32).range(0..=0x7fff_ffff))]
        node: u32,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make a stopped node the only voter, after a majority of the controller's voters is lost for good
    ///
    /// Without --accept-data-loss, this only shows what the node's copy of the metadata holds. Stop all nodes first,
    /// and recover only one. The lost nodes must never start again with their old data directories.
    Recover {
        /// The data directory of the stopped node
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// Accept that changes of the metadata that this node did not receive are lost, including revoked access
        #[arg(long)]
        accept_data_loss: bool,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
    },
    /// Check that all nodes are up and all partitions are in sync; exit with status 1 if not
    Health {
        /// Keep checking until the cluster is healthy, for up to --timeout
        #[arg(long, alias = "exit-when-healthy")]
        wait: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show and change the dynamic configs of all brokers or of one
    #[command(alias = "configs")]
    Config(ConfigArgs),
    /// Continue with an object store that is outdated, or that another copy of this cluster has written to
    ///
    /// Stop the other copy first: from then on, this cluster deletes objects that the copy needs. A new history begins
    /// in the store, and `tidelog topic restore` lists both. All running brokers must use the same store.
    TakeOverStore {
        /// Give up the records that neither the store nor the replicas have; consumers then skip their offsets
        #[arg(long)]
        accept_data_loss: bool,
        /// Confirm that no other copy of this cluster needs the objects in the store
        #[arg(long)]
        abandon_other_copies: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
}

pub(super) fn run(args: ClusterArgs) -> Result<(), CommandError> {
    match args.command {
        ClusterCommand::Status { client } => {
            client.run(client.config(), async |mut driver| status(&mut driver, client.json).await)
        }
        ClusterCommand::Health { wait, client } => health::run(&client, wait),
        ClusterCommand::TakeOverStore { accept_data_loss, abandon_other_copies, client } => client
            .run(client.config(), async |mut driver| {
                takeover::run(&mut driver, accept_data_loss, abandon_other_copies, client.json).await
            }),
        ClusterCommand::Config(args) => configs::run(args),
        ClusterCommand::Admit { node, accept_data_loss, client } => client.run(client.config(), async |mut driver| {
            admit(&mut driver, NodeId(node), accept_data_loss, client.json).await
        }),
        ClusterCommand::Decommission { node, cancel, client } => {
            client.run(client.config(), async |mut driver| match cancel {
                true => members::cancel_decommission(&mut driver, NodeId(node), client.json).await,
                false => members::decommission(&mut driver, NodeId(node), client.json).await,
            })
        }
        ClusterCommand::Promote { node, client } => client.run(client.config(), async |mut driver| {
            members::set_voter(&mut driver, NodeId(node), true, client.json).await
        }),
        ClusterCommand::Demote { node, client } => client.run(client.config(), async |mut driver| {
            members::set_voter(&mut driver, NodeId(node), false, client.json).await
        }),
        ClusterCommand::Recover { data_dir, accept_data_loss, json } => recover::run(&data_dir, accept_data_loss, json),
        ClusterCommand::Upgrade { client } => {
            client.run(client.config(), async |mut driver| upgrade(&mut driver, client.json).await)
        }
    }
}

async fn fetch_state(driver: &mut Driver) -> Result<ClusterState, CommandError> {
    let state = ClusterState::fetch(async |operation| driver.run(operation).await).await;
    state.map_err(|(action, failure)| operation_error(action, &failure))
}

async fn fetch_pause(driver: &mut Driver) -> Result<bool, CommandError> {
    let result = tidelog_service::cluster_status::is_paused(async |operation| driver.run(operation).await).await;
    result.map_err(|failure| operation_error("check whether the cluster is paused", &failure))
}

fn status_json(state: &ClusterState, damage: &Damage, is_paused: bool) -> serde_json::Value {
    let (partitions, under_replicated, offline) = partition_counts(&state.topics);
    let members = state.members.iter().map(|member| {
        json!({
            "node": member.node,
            "directory": member.directory.to_string(),
            "voter": member.voter,
            "asks": awaits_admission(member),
            "end": member.end,
        })
    });
    let brokers = state.brokers.iter().map(|BrokerState { node, address, state, silent }| {
        json!({"node": node, "address": address, "state": state, "silent_ms": silent.map(Duration::as_millis)})
    });
    json!({
        "cluster": state.id,
        "leader": state.leader,
        "epoch": state.epoch,
        "committed": state.committed,
        "feature_level": state.level.0,
        "brokers": brokers.collect::<Vec<_>>(),
        "partitions": {"total": partitions, "under_replicated": under_replicated, "offline": offline},
        "moves": moves::status_json(&state.moves),
        "damage": damage.to_json(),
        "controller": members.collect::<Vec<_>>(),
        "nodes": members::to_json(state),
        "wanted_voters": state.wanted_voters,
        "single_replica_topics": state.single_replica_topics(),
        "paused": is_paused,
    })
}

async fn status(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let mut state = fetch_state(driver).await?;
    let is_paused = fetch_pause(driver).await?;
    reach::add_links_of_silent_brokers(driver, &mut state).await;
    reach::warn_of_wrong_addresses(driver, &state.brokers);
    let damage = Damage::fetch(driver, &mut state).await;
    let mut out = output::stdout();
    if json {
        print_json(&mut out, &status_json(&state, &damage, is_paused))?;
        return Ok(out.flush()?);
    }
    let ClusterState { id, brokers, topics, leader, epoch, committed, members, level, newest, .. } = &state;
    let (partitions, under_replicated, offline) = partition_counts(topics);
    writeln!(out, "cluster {}", id.as_deref().unwrap_or("(no id)"))?;
    if is_paused {
        writeln!(out, "{PAUSED}")?;
    }
    let mut rows = Rows::new(["BROKER", "ADDRESS", "STATE"]);
    for BrokerState { node, address, state: health, silent } in brokers {
        let silent = if *health == "up" { None } else { *silent };
        let silent = silent.map_or_else(String::new, |silent| format!(", silent for {} s", silent.as_millis() / 1_000));
        let health = format!("{health}{silent}{}", members::remarks(&state, *node));
        rows.push(format!("broker {node}  {address}  {health}"), [node, address, &health]);
    }
    rows.print(&mut out)?;
    members::write_controllers(&mut out, &state)?;
    writeln!(out, "partitions: {partitions} in total, {under_replicated} under-replicated, {offline} offline")?;
    damage.write(&mut out)?;
    members::write_stores(&mut out, &state)?;
    members::write_risks(&mut out, &state)?;
    moves::write_status(&mut out, &state.moves)?;
    let leader_text = leader.map_or_else(|| "no leader".to_owned(), |leader| format!("leader is broker {leader}"));
    writeln!(out, "controller: {leader_text}, epoch {epoch}, committed {committed}")?;
    for member in members {
        let role = role(member);
        let down = brokers.iter().find(|broker| broker.node == member.node && broker.state != "up");
        let behind = match (member.end.map(|end| committed - end), down) {
            (_, Some(broker)) if !awaits_admission(member) => format!("  {}", broker.state),
            (None, _) => String::new(),
            (Some(..=0), _) => "  up to date".to_owned(),
            (Some(behind), _) => format!("  {behind} entries behind"),
        };
        writeln!(out, "  broker {} on directory {}  {role}{behind}", member.node, member.directory)?;
    }
    members::write_voter_count(&mut out, &state)?;
    if leader.is_none() {
        let hint = no_leader_hint(members);
        writeln!(out, "{}", hint.as_ref().unwrap_or_else(|error| error))?;
        if hint.is_err() {
            return Ok(out.flush()?);
        }
    }
    for member in members.iter().filter(|member| awaits_admission(member)) {
        writeln!(out, "to admit broker {0}, run `tidelog cluster admit {0}`", member.node)?;
    }
    match level < newest {
        true => writeln!(
            out,
            "feature level {level}; run `tidelog cluster upgrade` once every broker supports level {newest}"
        )?,
        false => writeln!(out, "feature level {level}")?,
    }
    Ok(out.flush()?)
}

async fn admit(driver: &mut Driver, node: NodeId, accepts_data_loss: bool, json: bool) -> Result<(), CommandError> {
    let state = fetch_state(driver).await?;
    let pending =
        state.members.iter().find(|member| u32::try_from(member.node) == Ok(node.0) && awaits_admission(member));
    let Some(pending) = pending else {
        return Err(CommandError::Failed(format!(
            "broker {node} is not waiting for admission: only a running member whose disk was \
             replaced needs it; `tidelog cluster status` shows the state of each broker"
        )));
    };
    if state.leader.is_none()
        && let Err(error) = no_leader_hint(&state.members)
    {
        return Err(CommandError::Failed(format!("cannot admit broker {node}: {error}")));
    }
    // The disk may only be unmounted, and the admission would retire it for good.
    let sole = state.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.replicas == [pending.node]));
    let sole: Vec<&str> = sole.map(|topic| topic.name.as_str()).collect();
    if !sole.is_empty() && !accepts_data_loss {
        return Err(CommandError::Failed(format!(
            "cannot admit broker {node}: its former data directory has the only replica of partitions of {}; start the \
             broker on that directory, or repeat the command with --accept-data-loss",
            sole.join(", ")
        )));
    }
    let is_lost = |it: &Partition| it.replicas.len() <= 2 && it.replicas.contains(&pending.node);
    let lost = state.topics.iter().filter(|topic| topic.partitions.iter().any(is_lost));
    let lost: Vec<&str> = lost.map(|topic| topic.name.as_str()).collect();
    let lacks_majority = |it: &Partition| {
        let others = it.in_sync.iter().filter(|other| **other != pending.node).count();
        it.replicas.contains(&pending.node) && others * 2 <= it.replicas.len()
    };
    let at_risk = state.topics.iter().filter(|topic| topic.partitions.iter().any(lacks_majority));
    let at_risk: Vec<&str> = at_risk.map(|topic| topic.name.as_str()).collect();
    if !at_risk.is_empty() && !accepts_data_loss {
        let risk = format!(
            "the former data directory of broker {node} can never be used again, and may have the only copy of records \
             in these topics, which lack a majority in sync on other brokers: {}",
            at_risk.join(", ")
        );
        crate::risks::require_yes(&format!("admit broker {node}"), &risk, "--accept-data-loss")?;
    }
    let operation = Operation::Admit { node, directory: pending.directory };
    driver.run(operation).await.map_err(|failure| operation_error(&format!("admit broker {node}"), &failure))?;
    let mut out = output::stdout();
    if json {
        let directory = pending.directory.to_string();
        print_json(
            &mut out,
            &json!({"node": node.0, "directory": directory, "admitted": true, "offline_topics": lost}),
        )?;
    } else {
        writeln!(out, "admitted broker {node} on directory {}", pending.directory)?;
        if !lost.is_empty() {
            writeln!(
                out,
                "these topics have partitions that stay offline, because they had fewer than three replicas and one \
                 was on the old disk: {}; see `tidelog partition recover`",
                lost.join(", ")
            )?;
        }
    }
    Ok(out.flush()?)
}

async fn upgrade(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let level = FeatureLevel::NEWEST;
    let operation = Operation::Upgrade { level };
    driver.run(operation).await.map_err(|failure| operation_error("raise the feature level", &failure))?;
    // The level is raised even if the user may not describe the topics.
    let topics = topics_with_few_replicas(driver).await.unwrap_or_default();
    let mut out = output::stdout();
    if json {
        print_json(&mut out, &json!({"feature_level": level.0, "topics_with_few_replicas": topics}))?;
        return Ok(out.flush()?);
    }
    writeln!(out, "feature level {level} is active")?;
    if !topics.is_empty() {
        writeln!(out, "these topics keep fewer than three replicas when the cluster grows: {}", topics.join(", "))?;
        writeln!(out, "with three brokers, run `tidelog partition move TOPIC --replication-factor 3`")?;
    }
    Ok(out.flush()?)
}

/// Returns the topics that tolerate no failure, and whose replication factor does not follow the cluster's growth.
async fn topics_with_few_replicas(driver: &mut Driver) -> Option<Vec<String>> {
    let growing = driver.request(call::list_moves()).await.ok()?.growing_topics;
    let mut names = Vec::new();
    for topic in fetch_state(driver).await.ok()?.topics {
        let has_few = topic.partitions.iter().any(|partition| partition.replicas.len() < 3);
        if has_few && !crate::topic_pattern::is_internal(&topic) && growing.binary_search(&topic.name).is_err() {
            names.push(topic.name);
        }
    }
    Some(names)
}
