//! `tidelog cluster health`: reduces the cluster's status to a list of problems and an exit status.

use std::io::Write;
use std::time::{Duration, Instant};

use serde_json::json;
use tidelog_client::Partition;

use super::damage::Damage;
use super::members::replica_warnings;
use super::{fetch_pause, fetch_state};
use crate::client::{ClientArgs, print_json};
use crate::error::CommandError;
use crate::output;
use tidelog_service::cluster_status::{
    ClusterState, PAUSED, awaits_admission, has_store_problem, no_leader_hint, partition_counts, store_state,
};

const CHECK_PAUSE: Duration = Duration::from_millis(250);
/// How long a problem must last. A planned change, such as a decommission, passes through short elections, and the
/// responses of one check can come from before and after one of its steps.
const PROBLEM_GRACE: Duration = Duration::from_secs(3);
/// The most partitions that a problem names.
const PARTITIONS_SHOWN: usize = 10;

struct Health {
    state: ClusterState,
    is_paused: bool,
    problems: Vec<String>,
}

pub(super) fn run(client: &ClientArgs, wait: bool) -> Result<(), CommandError> {
    let deadline = Instant::now() + Duration::from_secs(client.timeout.into());
    let mut first_problem = None;
    loop {
        // Each check connects anew, because the cluster may still be starting.
        let health = check(client);
        let is_final = match &health {
            Ok(health) if health.problems.is_empty() => true,
            Ok(_) => !wait && first_problem.get_or_insert_with(Instant::now).elapsed() >= PROBLEM_GRACE,
            Err(_) => !wait,
        };
        if is_final || Instant::now() >= deadline {
            if let Err(CommandError::Failed(message)) = &health
                && client.json
            {
                let value = json!({
                    "healthy": false,
                    "problems": [message],
                    "warnings": [],
                    "paused": null,
                    "brokers": null,
                    "partitions": null,
                });
                let mut out = output::stdout();
                print_json(&mut out, &value)?;
                out.flush()?;
            }
            return report(&health?, client.json);
        }
        std::thread::sleep(CHECK_PAUSE);
    }
}

fn check(client: &ClientArgs) -> Result<Health, CommandError> {
    let mut health = None;
    client.run(client.config(), async |mut driver| {
        let mut state = fetch_state(&mut driver).await?;
        let is_paused = fetch_pause(&mut driver).await?;
        let damage = Damage::fetch(&mut driver, &mut state).await;
        let mut problems = problems(&state);
        problems.extend(damage.messages());
        health = Some(Health { state, is_paused, problems });
        Ok(())
    })?;
    Ok(health.expect("a check that succeeds has a result"))
}

fn report(Health { state, is_paused, problems }: &Health, json: bool) -> Result<(), CommandError> {
    let (partitions, under_replicated, offline) = partition_counts(&state.topics);
    let brokers = state.brokers.len();
    let up = state.brokers.iter().filter(|broker| broker.state == "up").count();
    let replica_warnings = replica_warnings(state);
    // Producers and readers of recent records do not need the store.
    let store_warnings = state.nodes.iter().filter(|node| has_store_problem(node)).filter_map(store_state);
    let mut warnings: Vec<String> = store_warnings.collect();
    let node_warnings = state.nodes.iter().flat_map(|node| &node.warnings);
    warnings.extend(node_warnings.map(|warning| tidelog_text::escape(warning).to_string()));
    if *is_paused {
        warnings.push(format!("the cluster is {PAUSED}"));
    }
    let mut out = output::stdout();
    if json {
        let value = json!({
            "healthy": problems.is_empty(),
            "problems": problems,
            "warnings": ([replica_warnings, warnings].concat()),
            "paused": is_paused,
            "brokers": {"total": brokers, "up": up},
            "partitions": {"total": partitions, "under_replicated": under_replicated, "offline": offline},
        });
        print_json(&mut out, &value)?;
    } else {
        let verdict = if problems.is_empty() { "healthy" } else { "unhealthy" };
        writeln!(
            out,
            "{verdict}: {up} of {brokers} brokers up, {} of {partitions} partitions online",
            partitions - offline
        )?;
        problems.iter().try_for_each(|problem| writeln!(out, "  {problem}"))?;
        for warning in &replica_warnings {
            writeln!(out, "  warning: {warning}; run `tidelog partition move TOPIC --replication-factor 3`")?;
        }
        warnings.iter().try_for_each(|warning| writeln!(out, "  warning: {warning}"))?;
    }
    out.flush()?;
    if problems.is_empty() { Ok(()) } else { Err(CommandError::Reported) }
}

fn problems(state: &ClusterState) -> Vec<String> {
    let mut problems = Vec::new();
    if state.leader.is_none() {
        problems.push(no_leader_hint(&state.members).unwrap_or_else(|error| error));
    }
    for broker in state.brokers.iter().filter(|broker| broker.state != "up") {
        problems.push(format!("broker {} is {}", broker.node, broker.state));
    }
    for node in &state.nodes {
        // A member that has never registered is not among the brokers.
        if !node.is_running && state.brokers.iter().all(|broker| broker.node != node.id) {
            problems.push(format!("node {} is down", node.id));
        }
        for problem in node.problem.iter().chain(&node.memory_shortage) {
            problems.push(tidelog_text::escape(problem).to_string());
        }
        if node.is_disk_full {
            problems.push(format!("the disk of node {} is full", node.id));
        }
    }
    problems.extend(state.broken_links());
    for member in state.members.iter().filter(|member| awaits_admission(member)) {
        problems.push(format!("broker {0} waits for admission: run `tidelog cluster admit {0}`", member.node));
    }
    problems.extend(name_partitions(state, "without a leader", |it| it.leader.is_none()));
    problems.extend(name_partitions(state, "under-replicated", |it| it.in_sync.len() < it.replicas.len()));
    problems
}

/// Returns a problem that lists the affected partitions, if there are any.
fn name_partitions(state: &ClusterState, problem: &str, is_affected: fn(&Partition) -> bool) -> Option<String> {
    let mut names = Vec::new();
    for topic in &state.topics {
        let affected = topic.partitions.iter().filter(|partition| is_affected(partition));
        names.extend(affected.map(|partition| format!("{}-{}", topic.name, partition.partition)));
    }
    match names.len() {
        0 => None,
        1..=PARTITIONS_SHOWN => Some(format!("{problem}: {}", names.join(", "))),
        all => Some(format!("{problem}: {} and {} more", names[..PARTITIONS_SHOWN].join(", "), all - PARTITIONS_SHOWN)),
    }
}
