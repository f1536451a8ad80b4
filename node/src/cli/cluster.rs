//! `tidelog cluster`: shows the cluster's status, admits brokers with an empty disk, and raises the feature level.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_core::client::{Operation, Outcome, QuorumMember};
use tidelog_core::id::NodeId;
use tidelog_core::level::FeatureLevel;

use super::client::{ClientArgs, operation_error, print_json};
use super::error::CommandError;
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
    /// Show the brokers, the controller quorum, the feature level, and any brokers waiting for admission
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

/// The combined results of Metadata, DescribeQuorum and the feature query.
struct ClusterState {
    id: Option<String>,
    brokers: Vec<(i32, String)>,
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
    let outcome = driver.run(Operation::Describe { topics: Some(Vec::new()) }).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the cluster", &failure))?;
    let Outcome::Cluster { cluster_id, brokers, .. } = outcome else { unreachable!("unexpected outcome of Describe") };
    let outcome = driver.run(Operation::DescribeQuorum).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the controller quorum", &failure))?;
    let Outcome::Quorum { leader, epoch, committed, members } = outcome else {
        unreachable!("unexpected outcome of DescribeQuorum")
    };
    let outcome = driver.run(Operation::DescribeFeatures).await;
    let outcome = outcome.map_err(|failure| operation_error("describe the feature level", &failure))?;
    let Outcome::Features { level, newest } = outcome else { unreachable!("unexpected outcome of DescribeFeatures") };
    let brokers = brokers.into_iter().map(|broker| (broker.id, format!("{}:{}", broker.host, broker.port))).collect();
    Ok(ClusterState { id: cluster_id, brokers, leader, epoch, committed, members, level, newest })
}

async fn status(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let ClusterState { id, brokers, leader, epoch, committed, members, level, newest } = fetch_state(driver).await?;
    let mut out = io::BufWriter::new(io::stdout().lock());
    if json {
        let members = members.iter().map(|member| {
            json!({
                "node": member.node,
                "directory": member.directory.to_string(),
                "voter": member.voter,
                "asks": awaits_admission(member),
                "end": member.end,
            })
        });
        let brokers = brokers.iter().map(|(node, address)| json!({"node": node, "address": address}));
        let value = json!({
            "cluster": id,
            "leader": leader,
            "epoch": epoch,
            "committed": committed,
            "feature_level": level.0,
            "brokers": brokers.collect::<Vec<_>>(),
            "controller": members.collect::<Vec<_>>(),
        });
        print_json(&mut out, &value)?;
        return Ok(out.flush()?);
    }
    writeln!(out, "cluster {}", id.as_deref().unwrap_or("(no id)"))?;
    for (node, address) in &brokers {
        writeln!(out, "broker {node}  {address}")?;
    }
    let leader_text = leader.map_or_else(|| "no leader".to_owned(), |leader| format!("leader is broker {leader}"));
    writeln!(out, "controller: {leader_text}, epoch {epoch}, committed {committed}")?;
    for member in &members {
        let role = match (member.voter, awaits_admission(member)) {
            (true, _) => "voter",
            (false, false) => "observer",
            (false, true) => "waiting for admission",
        };
        let behind = member.end.map_or_else(String::new, |end| match committed - end {
            ..=0 => "  up to date".to_owned(),
            behind => format!("  {behind} entries behind"),
        });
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
    let mut out = io::stdout().lock();
    if json {
        print_json(&mut out, &json!({"node": node.0, "directory": pending.directory.to_string(), "admitted": true}))?;
    } else {
        writeln!(out, "admitted broker {node} on directory {}", pending.directory)?;
    }
    Ok(out.flush()?)
}

async fn upgrade(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let level = FeatureLevel::NEWEST;
    let operation = Operation::Upgrade { level };
    driver.run(operation).await.map_err(|failure| operation_error("raise the feature level", &failure))?;
    let mut out = io::stdout().lock();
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
