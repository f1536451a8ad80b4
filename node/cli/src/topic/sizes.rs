//! `tidelog topic describe --sizes`: shows each partition's offset range and its size on each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use serde_json::{Value, json};
use tidelog_client::{OffsetSpec, PartitionSize, call};
use tidelog_protocol::id::Offset;
use tidelog_service::availability::Unavailable;

use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, diagnose, list_offsets, select_topics};
use crate::client::print_json;
use crate::error::CommandError;
use crate::output::{self, Rows, or_dash};
use tidelog_service::client::Driver;

/// One partition of the output.
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    /// The log start and end offsets, or why they are unknown.
    offsets: Result<(i64, i64), Unavailable>,
    /// Each replica's broker, and its size if that broker responded.
    replicas: Vec<(i32, Option<&'a PartitionSize>)>,
}

/// `shows_names` starts the text of each topic with its name.
pub(super) async fn run(
    driver: &mut Driver,
    name: Option<&str>,
    shows_names: bool,
    json: bool,
) -> Result<(), CommandError> {
    let (topics, offline) = select_topics(driver, name).await?;
    let (mut partitions, mut brokers) = (Vec::new(), BTreeSet::new());
    for topic in &topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition);
            brokers
                .extend(partition.replicas.iter().filter(|it| !offline.get(&key).is_some_and(|ids| ids.contains(it))));
            partitions.push(key);
        }
    }
    let sizes = read_sizes(driver, brokers).await;
    let starts = list_offsets(driver, &partitions, OffsetSpec::Earliest, UNREACHABLE_MAX).await?;
    let readable: Vec<_> = starts.keys().cloned().collect();
    let ends = list_offsets(driver, &readable, OffsetSpec::Latest, UNREACHABLE_MAX).await?;
    let reasons = diagnose(driver, partitions.iter().filter(|partition| !ends.contains_key(partition))).await;
    let mut out = output::stdout();
    for topic in &topics {
        if shows_names && !json {
            writeln!(out, "topic {}", topic.name)?;
        }
        let mut rows = Rows::new(["PARTITION", "START", "END", "BYTES"]);
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition);
            let offsets = starts.get(&key).copied().flatten().zip(ends.get(&key).copied().flatten());
            let offsets = offsets.ok_or(reasons.get(&key).copied().unwrap_or(Unavailable::Unknown));
            let replicas = partition.replicas.iter().map(|broker| (*broker, sizes.get(&(key.clone(), *broker))));
            let row = Row { topic: &topic.name, partition: partition.partition, offsets, replicas: replicas.collect() };
            match json {
                true => print_json(&mut out, &row.to_json())?,
                false => row.add_to(&mut rows),
            }
        }
        rows.print(&mut out)?;
    }
    Ok(out.flush()?)
}

/// Returns the size of each replica on the brokers that respond, by partition and broker.
async fn read_sizes(driver: &mut Driver, brokers: BTreeSet<i32>) -> BTreeMap<(TopicPartition, i32), PartitionSize> {
    let results = driver.request_all(brokers.iter().copied().map(call::describe_sizes), UNREACHABLE_MAX).await;
    let mut sizes = BTreeMap::new();
    for (broker, result) in brokers.into_iter().zip(results) {
        match result {
            Some(Ok(partitions)) => {
                sizes.extend(partitions.into_iter().map(|it| (((it.topic.clone(), it.partition), broker), it)));
            }
            Some(Err(failure)) => {
                tidelog_service::warn!("could not read the partition sizes from broker {broker}: {failure}")
            }
            None => {
                tidelog_service::warn!("could not read the partition sizes from broker {broker}, which did not respond")
            }
        }
    }
    sizes
}

/// The uncompacted fraction of a partition, as for `min.cleanable.dirty.ratio`. `None` if it was never compacted.
fn dirty_ratio(size: &PartitionSize) -> Option<f64> {
    let new = (size.bytes - size.compacted_bytes) as f64;
    (size.compacted_to > Offset(0)).then(|| new / size.bytes.max(1) as f64)
}

impl Row<'_> {
    fn to_json(&self) -> Value {
        let each = |value: fn(&PartitionSize) -> Value| -> BTreeMap<String, Value> {
            self.replicas.iter().map(|(broker, size)| (broker.to_string(), size.map_or(Value::Null, value))).collect()
        };
        let (log_start, end) = self.offsets.ok().unzip();
        json!({
            "topic": self.topic,
            "partition": self.partition,
            "log_start": log_start,
            "end": end,
            "bytes": each(|size| json!(size.bytes)),
            "compacted_to": each(|size| json!(size.compacted_to.0)),
            "dirty_ratio": each(|size| json!(dirty_ratio(size))),
        })
    }

    fn add_to(&self, rows: &mut Rows<4>) {
        let format_size = |(broker, size): &(i32, Option<&PartitionSize>)| match size {
            None => format!("broker {broker} unknown"),
            Some(size) => match dirty_ratio(size) {
                None => format!("broker {broker} {}", size.bytes),
                Some(dirty) => {
                    let to = size.compacted_to.0;
                    format!("broker {broker} {} (compacted to offset {to}, dirty ratio {dirty:.2})", size.bytes)
                }
            },
        };
        let replicas: Vec<String> = self.replicas.iter().map(format_size).collect();
        let offsets =
            self.offsets.map_or_else(|reason| reason.to_string(), |(start, end)| format!("offsets {start} to {end}"));
        let replicas = replicas.join(", ");
        let start = or_dash(self.offsets.ok().map(|(start, _)| start));
        let end = self.offsets.map_or_else(|reason| reason.to_string(), |(_, end)| end.to_string());
        let line = format!("partition {}  {offsets}  bytes: {replicas}", self.partition);
        rows.push(line, [&self.partition, &start, &end, &replicas]);
    }
}
