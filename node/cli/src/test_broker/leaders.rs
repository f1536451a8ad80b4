//! Finds and moves the leader of a partition for the control API.

use std::time::{Duration, Instant};

use tidelog_client::{Config, Election, Partition, Reassignment, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::client::{Driver, Security};

use super::cluster::Cluster;
use super::fields::ApiError;
use crate::client::{request, run_client};
use crate::error::CommandError;
use crate::partition::first_failure;

const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// Returns the leader, if there is one. With a `target`, it first moves it to the broker at that position.
pub(super) fn get_or_move(
    cluster: &Cluster,
    topic: &str,
    partition: &str,
    target: Option<usize>,
) -> Result<Option<i32>, ApiError> {
    let servers = cluster.reachable_ports();
    let target = target.map(|index| &cluster.layout.brokers[index]);
    if let Some(target) = target.filter(|target| servers.iter().all(|(_, port)| *port != target.private_port)) {
        return Err(ApiError::conflict(format!("broker {} is stopped or isolated: bring it back first", target.id)));
    }
    if servers.is_empty() || target.is_some() && 2 * servers.len() <= cluster.layout.brokers.len() {
        return Err(ApiError::conflict("too many brokers are stopped or isolated: bring some back first".to_owned()));
    }
    let mut found = None;
    run_client(Config::new(servers.clone()), Security::default(), async |mut driver| {
        let mut drivers = Vec::from_iter(servers.iter().map(|server| driver.with_server(server.clone())));
        for driver in &mut drivers {
            // A broker may not know a new topic yet.
            found = found.take().or(describe(driver, topic, partition).await?);
        }
        if let (Some(found), Some(target)) = (&mut found, target) {
            let id = target.id.0.cast_signed();
            move_leader(&mut driver, &mut drivers, topic, found, id).await?;
            found.leader = Some(id);
        }
        Ok(())
    })?;
    let found = found.ok_or_else(|| ApiError::not_found(format!("there is no partition {partition} of {topic}")))?;
    Ok(found.leader)
}

async fn describe(driver: &mut Driver, topic: &str, partition: &str) -> Result<Option<Partition>, CommandError> {
    let cluster = request(driver, "find the partition", call::describe(Some(vec![topic.to_owned()]))).await?;
    let mut partitions = cluster.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.find(|it| it.partition.to_string() == partition))
}

/// Makes `target` the preferred replica, in place of the last one if it has none. Waits until all `brokers` report it
/// as the leader.
async fn move_leader(
    driver: &mut Driver,
    brokers: &mut [Driver],
    topic: &str,
    &Partition { partition, ref replicas, .. }: &Partition,
    target: i32,
) -> Result<(), CommandError> {
    let mut order = vec![target];
    order.extend(replicas.iter().filter(|id| **id != target).take(replicas.len().saturating_sub(1)));
    let change = (topic.to_owned(), partition, Reassignment::Brokers(order));
    let results = request(driver, "move the leader", call::reassign(vec![change])).await?;
    first_failure(&results, "move the leader of").map_or(Ok(()), Err)?;
    let started = Instant::now();
    loop {
        let elect = call::elect(Election::Preferred, Some(vec![(topic.to_owned(), partition)]));
        let mut results = request(driver, "elect the leader", elect).await?;
        let mut is_done = true;
        for broker in &mut *brokers {
            is_done &=
                describe(broker, topic, &partition.to_string()).await?.is_some_and(|it| it.leader == Some(target));
        }
        if is_done {
            return Ok(());
        }
        if started.elapsed() >= TIMEOUT {
            results.retain(|result| result.error != ErrorCode::ElectionNotNeeded);
            let late = format!("broker {target} did not become the leader in time: check the other replicas");
            return Err(first_failure(&results, "elect the leader of").unwrap_or(late).into());
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
