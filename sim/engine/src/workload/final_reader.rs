//! A new consumer that runs at the end of a simulation. It lists the end offset of every partition, then reads each
//! from its start to that offset.

use std::collections::BTreeMap;

use tidelog_client::{Config, OffsetSpec};
use tidelog_properties::history::Which;
use tidelog_properties::transactions::Partition;
use tidelog_protocol::time::Duration;

use super::process::{Process, Workload};
use super::recorded_consumer::{RecordedConsumer, list_offset};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 200_000;

pub(super) fn workload(config: Config) -> Box<Workload> {
    Workload::new("final consumer", config, (), async |(), process| read_all(&process).await)
}

async fn read_all(process: &Process) {
    let partitions = process.shared(|shared| shared.partitions());
    if partitions.is_empty() {
        return;
    }
    let ends = list_ends(process, &partitions).await;
    let mut consumer = RecordedConsumer { is_final: true, ..RecordedConsumer::default() };
    // Whether retention has deleted the records at a position, and no poll has yet recorded the new one in the history.
    let mut is_overtaken = false;
    loop {
        let result = if consumer.positions.is_empty() {
            consumer.assign(process, partitions.clone(), OffsetSpec::Earliest).await
        } else {
            let result = consumer.poll(process, 500, Duration::from_millis(200)).await;
            is_overtaken = result.is_err() && (is_overtaken || consumer.positions.is_empty());
            result.map(drop)
        };
        match ends.iter().find(|(partition, end)| consumer.positions.get(*partition).is_none_or(|at| at < *end)) {
            Some(((topic, index), _)) => process.waits_for(format!("the records of {topic}-{index}")),
            None if is_overtaken => {}
            None => return,
        }
        process.wait(if result.is_ok() { 1 } else { RETRY_BACKOFF }).await;
    }
}

async fn list_ends(process: &Process, partitions: &[Partition]) -> BTreeMap<Partition, i64> {
    process.waits_for("the end offsets of the partitions");
    let mut ends = BTreeMap::new();
    for partition in partitions {
        while !ends.contains_key(partition) {
            let result = list_offset(process, partition.clone(), Which::Latest).await;
            if let Ok(Some(end)) = result {
                ends.insert(partition.clone(), end);
            }
            process.wait(if result.is_ok() { 1 } else { RETRY_BACKOFF }).await;
        }
    }
    process.waits_for("the start offsets of the partitions");
    ends
}
