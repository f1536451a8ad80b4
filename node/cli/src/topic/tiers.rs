//! The part of `tidelog topic describe` that shows how much of a tiered partition is on the disk and in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use serde_json::{Value, json};
use tidelog_client::{PartitionTiers, Topic, call};
use tidelog_service::client::Driver;
use tidelog_service::warn;

use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX};
use crate::output::{Rows, or_dash};

/// What the leaders report of their tiered partitions.
pub(super) struct Tiers(BTreeMap<TopicPartition, PartitionTiers>);

impl Tiers {
    pub(super) async fn fetch(driver: &mut Driver, topics: &[&Topic]) -> Self {
        let leaders: BTreeSet<i32> = topics.iter().flat_map(|it| &it.partitions).filter_map(|it| it.leader).collect();
        let results = driver.request_all(leaders.iter().copied().map(call::describe_tiers), UNREACHABLE_MAX).await;
        let mut tiers = BTreeMap::new();
        for (broker, result) in leaders.iter().zip(results) {
            match result {
                Some(Ok(replicas)) => {
                    let led = replicas.into_iter().filter(|it| it.is_leader);
                    tiers.extend(led.map(|it| ((it.topic.clone(), it.partition), it)));
                }
                Some(Err(failure)) => warn!("could not read the tiers from broker {broker}: {failure}"),
                None => warn!("could not read the tiers from broker {broker}, which did not respond"),
            }
        }
        Self(tiers)
    }

    fn get(&self, topic: &str, partition: i32) -> Option<&PartitionTiers> {
        self.0.get(&(topic.to_owned(), partition))
    }

    /// Returns null unless the partition is tiered and its leader has responded.
    pub(super) fn to_json(&self, topic: &str, partition: i32) -> Value {
        let Some(tiers) = self.get(topic, partition) else { return Value::Null };
        json!({
            "log_start": tiers.log_start.0,
            "local_start": tiers.local_start.0,
            "tiered_end": tiers.tiered_end.map(|end| end.0),
            "local_bytes": tiers.local_bytes,
            "remote_bytes": tiers.remote_bytes,
            "remote_segments": tiers.remote_segments,
            "pending_bytes": tiers.pending_bytes,
        })
    }

    pub(super) fn write(&self, out: &mut impl Write, topic: &str, partitions: &[i32]) -> io::Result<()> {
        let mut rows =
            Rows::new(["PARTITION", "REMOTE-OFFSETS", "REMOTE-BYTES", "LOCAL-START", "LOCAL-BYTES", "BYTES-TO-UPLOAD"]);
        for tiers in partitions.iter().filter_map(|partition| self.get(topic, *partition)) {
            let PartitionTiers { partition, log_start, local_start, local_bytes, remote_bytes, pending_bytes, .. } =
                tiers;
            let offsets = tiers.tiered_end.map(|end| format!("{log_start} to {}", end.0 - 1));
            let line = format!(
                "tiers of partition {partition}  remote {remote_bytes} bytes{}  local {local_bytes} bytes, from offset \
                 {local_start}  to upload {pending_bytes} bytes",
                offsets.as_ref().map(|offsets| format!(", offsets {offsets}")).unwrap_or_default()
            );
            rows.push(line, [partition, &or_dash(offsets), remote_bytes, local_start, local_bytes, pending_bytes]);
        }
        rows.print(out)
    }
}
