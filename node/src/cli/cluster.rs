//! `tidelog cluster`: shows the cluster's status, admits brokers with an empty disk, and raises the feature level.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_core::client::{Broker, Operation, Outcome, Partition, QuorumMember, Topic};
use tidelog_core::id::NodeId;
use tidelog_core::level::FeatureLevel;
use tidelog_core::time::Duration;

use super::client::{ClientArgs, operation_error, print_json};
use super::error::CommandError;
use super::output;
use crate::client::Driver;

/// Arguments of `tidelog cluster`.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: ClusterCommand,
}

/// Subcommands of `tidelog cluster`.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the state of each broker, the partition counts, the controller quorum and the feature level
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
        #[arg(value_name = "NODE_ID", value_parser = clap::value_parser!(u32).range(1..=0x7fff_ffff))]
        node: u32,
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
}

pub(super) fn run(args: ClusterArgs) -> Result<(), CommandError> {
    match args.command {
        ClusterCommand::Status { client } => {
            client.run(client.config(), async |mut driver| status(&mut driver, client.json).await)
        }
        ClusterCommand::Admit { node, client } => {
            client.run(client.config(), async |mut driver| admit(&mut driver, NodeId(node), client.json).await)
        }
        ClusterCommand::Upgrade { client } => {
            client.run(client.config(), async |mut driver| upgrade(&mut driver, client.json).await)
        }
    }
}

/// A broker that has been silent for this long is shown as unreachable. A healthy one sends several messages a second.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// A registered broker.
struct BrokerState {
    node: i32,
    address: String,
    /// `up`, `unreachable` or `fenced`.
    state: &'static str,
    /// The time since the controller leader last received a message from it, if known.
    silent: Option<Duration>,
}

/// Combines the registered brokers with those that Metadata lists, which omits the fenced ones.
fn broker_states(registered: Vec<(Broker, Option<Duration>)>, listed: &[Broker]) -> Vec<BrokerState> {
    // Brokers of release 0.1.0 do not report contact times.
    let reports_contact = registered.iter().any(|(_, silent)| silent.is_some());
    let describe = |(broker, silent): (Broker, Option<Duration>)| {
        let state = if listed.iter().all(|other| other.id != broker.id) {
            "fenced"
        } else if reports_contact && silent.is_none_or(|silent| silent >= UNREACHABLE_AFTER) {
            "unreachable"
        } else {
            "up"
        };
        BrokerState { node: broker.id, address: format!("{}:{}", broker.host, broker.port), state, silent }
    };
    registered.into_iter().map(describe).collect()
}

/// Returns the number of partitions, of under-replicated ones, and of those without a leader.
fn partition_counts(topics: &[Topic]) -> (usize, usize, usize) {
    let count = |counts: fn(&&Partition) -> bool| topics.iter().flat_map(|it| &it.partitions).filter(counts).count();
    (count(|_| true), count(|it| it.in_sync.len() < it.replicas.len()), count(|it| it.leader.is_none()))
}

/// The combined results of Metadata, DescribeQuorum and the feature query.
struct ClusterState {
    id: Option<String>,
    brokers: Vec<BrokerState>,
    topics: Vec<Topic>,
    leader: Option<i32>,
    epoch: i32,
    committed: i64,
    members: Vec<QuorumMember>,
    /// The active feature level. `newest` is the highest that the responding broker supports.
    level: FeatureLevel,
    newest: FeatureLevel,
}

/// A broker that waits for admission is reported as an observer without a log end offset.
fn awaits_admission(member: &QuorumMember) -> bool {
    !member.voter && member.end.is_none()
}

/// Returns the number of voters, how many of them restarted with an empty disk, and the size of a majority.
fn voter_counts(members: &[QuorumMember]) -> (usize, usize, usize) {
    let voters = members.iter().filter(|member| member.voter);
    let replaced =
        voters.clone().filter(|voter| members.iter().any(|it| it.node == voter.node && awaits_admission(it)));
    (voters.clone().count(), replaced.count(), voters.count() / 2 + 1)
}

/// Explains why the controller has no leader. Returns `Ok` if a quorum can still form, and `Err` if that requires
/// restoring an old data directory.
fn no_leader_hint(members: &[QuorumMember]) -> Result<String, String> {
    let (voters, replaced, majority) = voter_counts(members);
    if voters - replaced >= majority {
        Ok(format!(
            "the controller is unavailable until {majority} of the {voters} voters are running and elect a leader"
        ))
    } else {
        Err(format!(
            "the controller has lost its quorum: it needs {majority} of the {voters} voters with their \
             original data directories, but {replaced} restarted with an empty one; restore an original data \
             directory (no broker can be admitted until then, and no data was discarded)"
        ))
    }
}

async fn fetch_state(driver: &mut Driver) -> Result<ClusterState, CommandError> {
    let outcome = driver.run(Operation::Describe { topics: None }).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the cluster", &failure))?;
    let Outcome::Cluster { cluster_id, brokers: listed, topics, .. } = outcome else {
        unreachable!("unexpected outcome of Describe")
    };
    let outcome = driver.run(Operation::DescribeQuorum).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the controller quorum", &failure))?;
    let Outcome::Quorum { leader, epoch, committed, members } = outcome else {
        unreachable!("unexpected outcome of DescribeQuorum")
    };
    let outcome = driver.run(Operation::DescribeFeatures).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the feature level", &failure))?;
    let Outcome::Features { level, newest } = outcome else { unreachable!("unexpected outcome of DescribeFeatures") };
    let outcome = driver.run(Operation::DescribeRegisteredBrokers).await;
    let outcome = outcome.map_err(|failure| operation_error("list the registered brokers", &failure))?;
    let Outcome::RegisteredBrokers { brokers } = outcome else {
        unreachable!("unexpected outcome of DescribeRegisteredBrokers")
    };
    let brokers = broker_states(brokers, &listed);
    Ok(ClusterState { id: cluster_id, brokers, topics, leader, epoch, committed, members, level, newest })
}

fn status_json(state: &ClusterState) -> serde_json::Value {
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
        "controller": members.collect::<Vec<_>>(),
    })
}

async fn status(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let state = fetch_state(driver).await?;
    let mut out = output::stdout();
    if json {
        print_json(&mut out, &status_json(&state))?;
        return Ok(out.flush()?);
    }
    let ClusterState { id, brokers, topics, leader, epoch, committed, members, level, newest } = state;
    let (partitions, under_replicated, offline) = partition_counts(&topics);
    writeln!(out, "cluster {}", id.as_deref().unwrap_or("(no id)"))?;
    for BrokerState { node, address, state, silent } in &brokers {
        let silent = silent.filter(|_| *state != "up");
        let silent = silent.map_or_else(String::new, |silent| format!(", silent for {} s", silent.as_millis() / 1_000));
        writeln!(out, "broker {node}  {address}  {state}{silent}")?;
    }
    writeln!(out, "partitions: {partitions} in total, {under_replicated} under-replicated, {offline} offline")?;
    let leader_text = leader.map_or_else(|| "no leader".to_owned(), |leader| format!("leader is broker {leader}"));
    writeln!(out, "controller: {leader_text}, epoch {epoch}, committed {committed}")?;
    for member in &members {
        let role = match (member.voter, awaits_admission(member)) {
            (true, _) => "voter",
            (false, false) => "observer",
            (false, true) => "waiting for admission",
        };
        let down = brokers.iter().find(|broker| broker.node == member.node && broker.state != "up");
        let behind = match (member.end.map(|end| committed - end), down) {
            (_, Some(broker)) if !awaits_admission(member) => format!("  {}", broker.state),
            (None, _) => String::new(),
            (Some(..=0), _) => "  up to date".to_owned(),
            (Some(behind), _) => format!("  {behind} entries behind"),
        };
        writeln!(out, "  broker {} on directory {}  {role}{behind}", member.node, member.directory)?;
    }
    if leader.is_none() {
        let hint = no_leader_hint(&members);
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

async fn admit(driver: &mut Driver, node: NodeId, json: bool) -> Result<(), CommandError> {
    let state = fetch_state(driver).await?;
    let pending =
        state.members.iter().find(|member| u32::try_from(member.node) == Ok(node.0) && awaits_admission(member));
    let Some(pending) = pending else {
        return Err(CommandError::Failed(format!(
            "broker {node} is not waiting for admission: only a running broker from the --cluster list whose disk was \
             replaced needs it; `tidelog cluster status` shows the state of each broker"
        )));
    };
    if state.leader.is_none()
        && let Err(error) = no_leader_hint(&state.members)
    {
        return Err(CommandError::Failed(format!("cannot admit broker {node}: {error}")));
    }
    let operation = Operation::Admit { node, directory: pending.directory };
    driver.run(operation).await.map_err(|failure| operation_error(&format!("admit broker {node}"), &failure))?;
    let is_lost = |it: &Partition| it.replicas.len() <= 2 && it.replicas.contains(&pending.node);
    let lost = state.topics.iter().filter(|topic| topic.partitions.iter().any(is_lost));
    let lost: Vec<&str> = lost.map(|topic| topic.name.as_str()).collect();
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
                 was on the old disk: {}; delete and recreate them",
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
    let mut out = output::stdout();
    if json {
        print_json(&mut out, &json!({"feature_level": level.0}))?;
    } else {
        writeln!(out, "feature level {level} is active")?;
    }
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use tidelog_core::id::DirectoryId;

    use super::*;

    fn member(node: i32, voter: bool) -> QuorumMember {
        QuorumMember { node, directory: DirectoryId([node as u8; 16]), voter, end: voter.then_some(7) }
    }

    #[test]
    fn broker_is_fenced_if_metadata_omits_it_and_unreachable_if_it_is_silent() {
        let broker = |id| Broker { id, host: "host".into(), port: 9092 };
        let states = |silences: [Option<u64>; 4]| {
            let registered = (1..).map(broker).zip(silences.map(|silent| silent.map(Duration::from_millis)));
            broker_states(registered.collect(), &[1, 2, 3].map(broker)).iter().map(|it| it.state).collect::<Vec<_>>()
        };
        assert_eq!(states([Some(0), Some(2_000), None, Some(9_000)]), ["up", "unreachable", "unreachable", "fenced"]);
        assert_eq!(states([None; 4]), ["up", "up", "up", "fenced"]);
    }

    #[test]
    fn quorum_recovers_only_if_a_majority_kept_its_disks() {
        let voters = || (1..=3).map(|node| member(node, true));
        let with = |lost: &[i32]| voters().chain(lost.iter().map(|node| member(*node, false))).collect::<Vec<_>>();
        for (lost, expected) in
            [(&[][..], "2 of the 3 voters are running"), (&[3], "2 of the 3 voters are running"), (&[9], "2 of the 3")]
        {
            assert!(no_leader_hint(&with(lost)).is_ok_and(|text| text.contains(expected)), "{lost:?}");
        }
        let error = no_leader_hint(&with(&[2, 3])).expect_err("one of three is not a majority");
        assert!(error.contains("2 restarted with an empty one"), "{error}");
    }
}
