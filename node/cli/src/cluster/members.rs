//! `tidelog cluster decommission`, `promote` and `demote`, and the part of `status` that shows the members.

use std::io::{self, Write};

use serde_json::{Value, json};
use tidelog_client::call::{self, Nodes};
use tidelog_client::{NodeDescription, NodeOperation, Operation};
use tidelog_protocol::id::NodeId;
use tidelog_text::escape;

use crate::client::{print_json, request};
use crate::error::CommandError;
use crate::output;
use crate::risks::{confirm, warn_of_single_replica};
use tidelog_service::client::Driver;
use tidelog_service::cluster_status::{ClusterState, awaits_admission, store_state};

/// The most topics that a warning names.
const TOPICS_SHOWN: usize = 10;

/// Looks up a member. This also keeps tidelog's requests from a broker that would misread them.
async fn find(driver: &mut Driver, action: &str, node: NodeId) -> Result<NodeDescription, CommandError> {
    let Nodes { nodes, .. } = request(driver, action, call::describe_nodes()).await?;
    let ids: Vec<String> = nodes.iter().map(|it| it.id.to_string()).collect();
    nodes.into_iter().find(|it| u32::try_from(it.id) == Ok(node.0)).ok_or_else(|| {
        let reason = match ids.is_empty() {
            true => "the broker does not support it: all brokers must run a tidelog release after 0.2.0".to_owned(),
            false => format!("it is not a member of the cluster, whose nodes are {}", ids.join(", ")),
        };
        CommandError::Failed(format!("could not {action}: {reason}"))
    })
}

async fn change(driver: &mut Driver, action: &str, operation: NodeOperation) -> Result<(), CommandError> {
    request(driver, action, Operation::Nodes(operation).into()).await.map(drop)
}

fn print(json: bool, value: &Value, text: &str) -> Result<(), CommandError> {
    let mut out = output::stdout();
    if json {
        print_json(&mut out, value)?;
    } else {
        text.lines().try_for_each(|line| writeln!(out, "{line}"))?;
    }
    Ok(out.flush()?)
}

pub(super) async fn decommission(driver: &mut Driver, node: NodeId, json: bool) -> Result<(), CommandError> {
    let action = format!("decommission node {node}");
    let leaving = find(driver, &action, node).await?;
    if !leaving.is_draining {
        confirm_decommission(&super::fetch_state(driver).await?, leaving.id, json)?;
    }
    change(driver, &action, NodeOperation::Decommission(node)).await?;
    let text = format!(
        "node {node} is being decommissioned: once its replicas and its vote have moved, it is removed and stops\n\
         `tidelog cluster status` shows the progress\n\
         its certificate stays valid: with TLS between brokers, remove its principal from the other nodes afterwards"
    );
    print(json, &json!({"node": node.0, "draining": true}), &text)
}

/// Reports the Raft groups that have fewer than three voters during or after a decommission.
fn confirm_decommission(state: &ClusterState, node: i32, json: bool) -> Result<(), CommandError> {
    let single = state.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.replicas == [node]));
    let single: Vec<&str> = single.map(|topic| topic.name.as_str()).take(TOPICS_SHOWN).collect();
    if !single.is_empty() {
        warn_of_single_replica(&single.join(", "));
    }
    let may_vote = |it: &&NodeDescription| it.roles.contains("controller") || state.is_voter(it.id);
    let others = state.nodes.iter().filter(may_vote).filter(|it| it.id != node && !it.is_draining).count();
    if !state.is_voter(node) || !(1..3).contains(&others) {
        return Ok(());
    }
    let risk = format!(
        "without node {node}, only {others} node(s) can vote in the controller, which then tolerates no failure; add a \
         node first to avoid that"
    );
    confirm(&risk, json)
}

pub(super) async fn cancel_decommission(driver: &mut Driver, node: NodeId, json: bool) -> Result<(), CommandError> {
    let action = format!("cancel the decommission of node {node}");
    let was_draining = find(driver, &action, node).await?.is_draining;
    change(driver, &action, NodeOperation::CancelDecommission(node)).await?;
    let text = match was_draining {
        true => format!("node {node} stays in the cluster; replicas that have already moved do not move back"),
        false => format!("node {node} was not being decommissioned"),
    };
    print(json, &json!({"node": node.0, "draining": false}), &text)
}

pub(super) async fn set_voter(driver: &mut Driver, node: NodeId, voter: bool, json: bool) -> Result<(), CommandError> {
    let action = format!("{} node {node}", if voter { "promote" } else { "demote" });
    let id = find(driver, &action, node).await?.id;
    let quorum = request(driver, &action, call::describe_quorum()).await?;
    // A node with a replaced disk is listed twice. Its old directory is still the member.
    let member = quorum.members.iter().filter(|it| it.node == id).min_by_key(|it| awaits_admission(it));
    let Some(member) = member else {
        return Err(CommandError::Failed(format!("could not {action}: it has not finished joining; try again")));
    };
    let others = quorum.members.iter().filter(|it| it.voter && it.node != id).count();
    if member.voter && !voter && (1..3).contains(&others) {
        confirm(&format!("without node {node}, the controller has {others} voter(s) and tolerates no failure"), json)?;
    }
    if member.voter != voter {
        let operation = if voter { NodeOperation::Promote } else { NodeOperation::Demote };
        change(driver, &action, operation(node, member.directory)).await?;
    }
    let text = format!("node {node} is {}", if voter { "a voter" } else { "not a voter" });
    print(json, &json!({"node": node.0, "voter": voter}), &text)
}

pub(super) fn to_json(state: &ClusterState) -> Value {
    let nodes = state.nodes.iter().map(|node| {
        json!({
            "node": node.id,
            "roles": node.roles,
            "rack": node.rack,
            "peer_address": node.peer_address,
            "running": node.is_running,
            "voter": state.is_voter(node.id),
            "disk_full": node.is_disk_full,
            "draining": node.is_draining,
            "draining_replicas": node.draining_replicas,
            "waiting_for": state.drain_obstacle(node),
            "problem": node.problem,
            "unreachable_from": node.unreachable_from,
            "store": node.store_health,
            "store_error": node.store_error.as_ref().map(|(age, error)| json!({"age_ms": age.as_millis(), "message": error})),
        })
    });
    nodes.collect()
}

/// Returns what follows the state of a broker on its line.
pub(super) fn remarks(state: &ClusterState, node: i32) -> String {
    let Some(node) = state.nodes.iter().find(|it| it.id == node) else { return String::new() };
    let remarks = [(node.is_disk_full, ", disk full"), (node.is_draining, ", draining")];
    remarks.into_iter().filter(|(applies, _)| *applies).map(|(_, remark)| remark).collect()
}

/// Writes a line for each broker that has an object store.
pub(super) fn write_stores(out: &mut impl Write, state: &ClusterState) -> io::Result<()> {
    state.nodes.iter().filter_map(store_state).try_for_each(|line| writeln!(out, "{line}"))
}

/// Writes a line for each separate controller.
pub(super) fn write_controllers(out: &mut impl Write, state: &ClusterState) -> io::Result<()> {
    for node in state.nodes.iter().filter(|node| !node.is_broker()) {
        let address = escape(node.peer_address.as_deref().unwrap_or_default());
        let health = if node.is_running { "up" } else { "down" };
        writeln!(out, "separate controller {}  {address}  {health}{}", node.id, remarks(state, node.id))?;
    }
    Ok(())
}

/// Writes the broken links, the problems of nodes, the progress of each decommission, and the topics that the loss of one
/// broker would lose.
pub(super) fn write_risks(out: &mut impl Write, state: &ClusterState) -> io::Result<()> {
    state.broken_links().iter().try_for_each(|link| writeln!(out, "{link}"))?;
    for node in &state.nodes {
        node.problem
            .iter()
            .chain(&node.memory_shortage)
            .try_for_each(|problem| writeln!(out, "{}", escape(problem)))?;
        if let Some(obstacle) = state.drain_obstacle(node) {
            writeln!(out, "the decommission of node {} waits for {obstacle}", node.id)?;
        }
    }
    replica_warnings(state).iter().try_for_each(|warning| writeln!(out, "{}", escape(warning)))
}

/// Names the topics that tolerate no failure, in a cluster of several brokers.
pub(super) fn replica_warnings(state: &ClusterState) -> Vec<String> {
    let pairs = state.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.replicas.len() == 2));
    let pairs = pairs.map(|topic| topic.name.as_str()).collect();
    let kinds = [("one replica", state.single_replica_topics()), ("two replicas, which tolerate no failure", pairs)];
    let mut warnings = Vec::new();
    for (kind, mut topics) in kinds.into_iter().filter(|(_, topics)| !topics.is_empty()) {
        // Services keep their state in topics such as `_schemas`, which an operator may not know of.
        topics.sort_by_key(|name| !name.starts_with('_'));
        let names = topics[..topics.len().min(TOPICS_SHOWN)].join(", ");
        let more = match topics.len().saturating_sub(TOPICS_SHOWN) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        warnings.push(format!("topics with {kind}: {names}{more}"));
    }
    warnings
}

/// Writes the number of voters, if it differs from the wanted one in a cluster that has other members.
pub(super) fn write_voter_count(out: &mut impl Write, state: &ClusterState) -> io::Result<()> {
    let voters = state.members.iter().filter(|member| member.voter).count();
    if state.nodes.len() > voters && voters != state.wanted_voters {
        writeln!(out, "  voters: {voters}, wanted: {}", state.wanted_voters)?;
    }
    Ok(())
}
