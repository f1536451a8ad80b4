//! Shows the running moves, for `tidelog partition` and `tidelog cluster status`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use serde_json::{Value, json};
use tidelog_client::{Moves, PartitionMove, call};
use tidelog_service::warn;

use super::{Selection, print_if_empty};
use crate::client::lookup::find_topic;
use crate::client::{print_json, request};
use crate::error::CommandError;
use crate::output::{self, Rows, or_dash};
use crate::risks::{confirm, warn_of_single_replica};
use tidelog_service::client::Driver;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The broker that describes a topic can be behind the one that listed the moves.
const VERIFY_ATTEMPTS: u32 = 10;
/// `tidelog cluster status` names at most this many stalled moves.
const STALLED_SHOWN_MAX: usize = 10;

/// Returns the moves of the selected partitions.
pub(super) async fn fetch(driver: &mut Driver, selection: &Selection) -> Result<Moves, CommandError> {
    let mut moves = request(driver, "list the moves", call::list_moves()).await?;
    moves.running.retain(|it| selection.contains(&it.topic, it.partition));
    Ok(moves)
}

fn brokers(ids: &[i32]) -> String {
    if ids.is_empty() { "-".to_owned() } else { ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",") }
}

fn move_json(running: &PartitionMove) -> Value {
    json!({
        "topic": running.topic,
        "partition": running.partition,
        "target": running.target,
        "adding": running.adding,
        "removing": running.removing,
        "cause": running.cause,
        "state": running.state,
        "stalled": running.is_stalled,
        "remaining_bytes": running.remaining_bytes,
    })
}

pub(super) async fn list(driver: &mut Driver, selection: &Selection, json: bool) -> Result<(), CommandError> {
    selection.resolve(driver).await?;
    let moves = fetch(driver, selection).await?.running;
    print_if_empty(&moves, "no move is running", json)?;
    let mut out = output::stdout();
    let mut rows = Rows::new(["TOPIC", "PARTITION", "TO", "ADDING", "REMOVING", "BY", "BYTES-LEFT", "STATE"]);
    for running in &moves {
        if json {
            print_json(&mut out, &move_json(running))?;
            continue;
        }
        let PartitionMove { topic, partition, cause, state, .. } = running;
        let [target, adding, removing] = [&running.target, &running.adding, &running.removing].map(|ids| brokers(ids));
        let left = running.remaining_bytes.map(|bytes| format!("  {bytes} bytes left")).unwrap_or_default();
        let line = format!(
            "{topic}-{partition}  to {target}  adding {adding}  removing {removing}  by {cause}{left}  {state}"
        );
        rows.push(
            line,
            [topic, partition, &target, &adding, &removing, cause, &or_dash(running.remaining_bytes), state],
        );
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

/// Reports a move to `wanted` replicas that starts from a single one, and asks before it lowers a replication factor.
pub(super) async fn confirm_risks(
    driver: &mut Driver,
    selection: &Selection,
    (to, wanted): (&[i32], usize),
    json: bool,
) -> Result<(), CommandError> {
    let Some(name) = &selection.topic else { return Ok(()) };
    let mut partitions = find_topic(driver, name).await?.partitions;
    partitions.retain(|it| selection.contains(name, it.partition));
    let stays = |replicas: &[i32]| wanted == 1 && (to.is_empty() || to == replicas);
    if partitions.iter().any(|partition| partition.replicas.len() == 1 && !stays(&partition.replicas)) {
        warn_of_single_replica(name);
    }
    if wanted == 0 || partitions.iter().all(|partition| partition.replicas.len() <= wanted) {
        return Ok(());
    }
    // During a move, a partition lists both its old and its new replicas.
    let running = driver.request(call::list_moves()).await.unwrap_or_default().running;
    let factors = partitions.iter().map(|partition| {
        let running = running.iter().find(|it| it.topic == *name && it.partition == partition.partition);
        running.map_or(partition.replicas.len(), |running| running.target.len())
    });
    let Some(factor) = factors.max().filter(|factor| *factor > wanted) else { return Ok(()) };
    let mut risk = format!("this lowers the replication factor of {name} from {factor} to {wanted}");
    if wanted < 3 {
        risk.push_str(", which tolerates no failure");
    }
    if !to.is_empty() {
        risk.push_str(&format!("; to keep it, list {factor} brokers in --to"));
    }
    confirm(&risk, json)
}

/// Waits until no selected partition is moving, and warns once of each reason for a stall.
pub(super) async fn wait(driver: &mut Driver, selection: &Selection, json: bool) -> Result<(), CommandError> {
    let mut reasons = BTreeSet::new();
    loop {
        let moves = fetch(driver, selection).await?.running;
        if moves.is_empty() {
            return print_if_empty(&moves, "the moves have ended", json);
        }
        for PartitionMove { topic, partition, state, .. } in moves.iter().filter(|running| running.is_stalled) {
            if reasons.insert(state.clone()) {
                warn!("the move of {topic}-{partition} is waiting: {state}");
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) fn status_json(moves: &Moves) -> Value {
    json!({
        "running": moves.running.iter().map(move_json).collect::<Vec<_>>(),
        "balancer": moves.balancer,
        "balancer_blocked": moves.is_balancer_blocked,
        "pinned_partitions": moves.pinned_partitions,
    })
}

/// Writes nothing unless a move is running or the balancer needs help.
pub(crate) fn write_status(out: &mut impl Write, moves: &Moves) -> io::Result<()> {
    let stalled = moves.running.iter().filter(|running| running.is_stalled);
    if !moves.running.is_empty() {
        let bytes = moves.running.iter().filter_map(|running| running.remaining_bytes).fold(0, u64::saturating_add);
        writeln!(
            out,
            "moves: {} running, {} stalled, {bytes} bytes left",
            moves.running.len(),
            stalled.clone().count()
        )?;
    }
    for PartitionMove { topic, partition, state, .. } in stalled.take(STALLED_SHOWN_MAX) {
        writeln!(out, "  the move of {topic}-{partition} is waiting: {state}")?;
    }
    match &moves.balancer {
        Some(state) if moves.is_balancer_blocked => writeln!(out, "balancer: {state}"),
        Some(_) | None => Ok(()),
    }
}

/// Fails unless every selected partition is on `brokers`, or has the `replication_factor`.
pub(super) async fn verify(
    driver: &mut Driver,
    selection: &Selection,
    brokers: &[i32],
    replication_factor: Option<i16>,
) -> Result<(), CommandError> {
    let Some(name) = &selection.topic else { return Ok(()) };
    let is_reached = |replicas: &[i32]| match replication_factor {
        Some(factor) => i16::try_from(replicas.len()) == Ok(factor),
        None => BTreeSet::from_iter(replicas) == BTreeSet::from_iter(brokers),
    };
    let mut attempts = 0;
    loop {
        let partitions = find_topic(driver, name).await?.partitions;
        let missed = partitions.iter().find(|it| selection.contains(name, it.partition) && !is_reached(&it.replicas));
        let Some(missed) = missed else { return Ok(()) };
        attempts += 1;
        if attempts == VERIFY_ATTEMPTS {
            let index = missed.partition;
            let replicas = self::brokers(&missed.replicas);
            return Err(format!("the move of {name}-{index} was cancelled or replaced: it is on {replicas}").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
