//! The part of `tidelog cluster status` that shows damaged partitions.

use std::collections::BTreeSet;
use std::io::{self, Write};

use serde_json::{Value, json};
use tidelog_client::call;

use crate::client::lookup::UNREACHABLE_MAX;
use tidelog_service::client::Driver;
use tidelog_service::cluster_status::ClusterState;
use tidelog_service::damage::{DamagedPartition, damaged_partitions};

/// The damage that the running brokers report.
pub(super) struct Damage {
    partitions: Vec<DamagedPartition>,
    /// The brokers that are up but did not respond.
    unchecked: Vec<i32>,
}

impl Damage {
    /// Also removes the leaders that cannot serve from `state`, so that their partitions count as offline.
    pub(super) async fn fetch(driver: &mut Driver, state: &mut ClusterState) -> Self {
        let up = state.brokers.iter().filter(|broker| broker.state == "up").map(|broker| broker.node);
        let results = driver.request_all(up.clone().map(call::describe_damage), UNREACHABLE_MAX).await;
        let mut reports = Vec::new();
        let mut unchecked = Vec::new();
        for (broker, result) in up.zip(results) {
            match result {
                Some(Ok(replicas)) => reports.push((broker, replicas)),
                Some(Err(_)) | None => unchecked.push(broker),
            }
        }
        let partitions = damaged_partitions(&state.topics, reports);
        let unavailable = partitions.iter().filter(|it| it.is_unavailable());
        let unavailable: BTreeSet<_> = unavailable.map(|it| (it.topic.as_str(), it.partition)).collect();
        for topic in &mut state.topics {
            for partition in &mut topic.partitions {
                if unavailable.contains(&(topic.name.as_str(), partition.partition)) {
                    partition.leader = None;
                }
            }
        }
        Self { partitions, unchecked }
    }

    pub(super) fn to_json(&self) -> Value {
        let partitions = self.partitions.iter().map(|it| {
            json!({
                "topic": it.topic,
                "partition": it.partition,
                "brokers": it.brokers,
                "repairable": it.is_repairable(),
                "command": it.command(),
            })
        });
        json!({"partitions": partitions.collect::<Vec<_>>(), "unchecked_brokers": self.unchecked})
    }

    /// Describes each damaged partition, and each broker that could not be checked.
    pub(super) fn messages(&self) -> impl Iterator<Item = String> {
        let unchecked = |broker: &i32| format!("broker {broker} did not report the state of its files");
        self.partitions.iter().map(DamagedPartition::message).chain(self.unchecked.iter().map(unchecked))
    }

    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        self.messages().try_for_each(|message| writeln!(out, "  {message}"))
    }
}
