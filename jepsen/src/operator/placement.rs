//! Checks that the brokers of a cluster at rest have exactly the replicas that the metadata image assigns to them.
//!
//! DescribeLogDirs shows each assigned replica that exists. It omits the others, so a replica that was left behind shows
//! only in its broker's metrics.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use crate::plan::NodeId;

/// A line of `tidelog topic describe --json`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Topic {
    pub(super) topic: String,
    pub(super) partitions: Vec<Partition>,
    configs: Vec<Config>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Partition {
    partition: u32,
    replicas: BTreeSet<NodeId>,
    in_sync: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, Deserialize)]
struct Config {
    name: String,
    is_default: bool,
}

/// A line of `tidelog topic describe --sizes --json`.
#[derive(Debug, Deserialize)]
pub(super) struct Sizes {
    topic: String,
    partition: u32,
    bytes: BTreeMap<NodeId, Option<u64>>,
}

/// The replica assignments, sizes and metrics that a cluster reports.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) topics: Vec<Topic>,
    pub(super) sizes: Vec<Sizes>,
    /// The response of `/metrics` of each running node.
    pub(super) metrics: BTreeMap<NodeId, String>,
}

impl Topic {
    /// Returns whether neither compaction nor retention, which each replica runs by itself, shrinks its partitions.
    fn keeps_all_records(&self) -> bool {
        let shrinks = |it: &Config| !it.is_default && ["cleanup.policy", "retention.ms"].contains(&it.name.as_str());
        !self.topic.starts_with("__") && !self.configs.iter().any(shrinks)
    }
}

impl Placement {
    /// Returns a message for each difference from a placement with `factor` replicas of each partition.
    pub(super) fn differences(&self, factor: usize) -> Vec<String> {
        let partitions = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let of_partitions = partitions.filter_map(|(topic, partition)| {
            let difference = self.partition_difference(topic, partition, factor)?;
            Some(format!(
                "{}-{} is assigned to {:?}, {difference}",
                topic.topic, partition.partition, partition.replicas
            ))
        });
        of_partitions.chain(self.metrics.keys().filter_map(|&node| self.node_difference(node))).collect()
    }

    fn partition_difference(&self, topic: &Topic, partition: &Partition, factor: usize) -> Option<String> {
        let sizes = self.sizes.iter().filter(|it| it.topic == topic.topic && it.partition == partition.partition);
        let stored: BTreeMap<NodeId, u64> =
            sizes.flat_map(|it| &it.bytes).filter_map(|(node, bytes)| Some((*node, (*bytes)?))).collect();
        if partition.replicas.len() != factor {
            Some(format!("but should have {factor} replicas"))
        } else if let Some(node) = partition.replicas.iter().find(|node| !self.metrics.contains_key(node)) {
            Some(format!("but node {node} has left the cluster"))
        } else if !stored.keys().eq(&partition.replicas) {
            Some(format!("but is stored on {:?}", stored.keys().collect::<BTreeSet<_>>()))
        } else if partition.in_sync != partition.replicas {
            Some(format!("but is in sync on {:?}", partition.in_sync))
        } else if topic.keeps_all_records() && stored.values().min() != stored.values().max() {
            Some(format!("whose sizes differ: {stored:?}"))
        } else {
            None
        }
    }

    fn node_difference(&self, node: NodeId) -> Option<String> {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        let assigned = partitions.filter(|partition| partition.replicas.contains(&node)).count();
        let held: Option<usize> =
            self.metrics[&node].lines().find_map(|line| line.strip_prefix("tidelog_partitions ")?.parse().ok());
        match held {
            Some(held) if assigned == held => None,
            Some(held) => Some(format!("node {node} has {held} replicas, but {assigned} are assigned to it")),
            None => Some(format!("node {node} does not report its replicas in /metrics")),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    /// Returns the differences for one partition that is assigned to the nodes 1 and 2, of three.
    fn differences(in_sync: &[NodeId], bytes: &Value, held: [u32; 3]) -> Vec<String> {
        let partition = json!({"partition": 0, "replicas": [2, 1], "in_sync": in_sync});
        let topics = json!([{"topic": "t", "partitions": [partition], "configs": []}]);
        let placement = Placement {
            topics: from_value(topics).expect("valid topics"),
            sizes: from_value(json!([{"topic": "t", "partition": 0, "bytes": bytes}])).expect("valid sizes"),
            metrics: (1..).zip(held.map(|count| format!("tidelog_partitions {count}\n"))).collect(),
        };
        placement.differences(2)
    }

    #[test]
    fn missing_lagging_short_and_leftover_replicas_are_reported() {
        let equal = json!({"1": 9, "2": 9});
        assert_eq!(differences(&[1, 2], &equal, [1, 1, 0]), [""; 0]);
        assert_eq!(differences(&[1, 2], &equal, [1, 1, 1]), ["node 3 has 1 replicas, but 0 are assigned to it"]);
        assert_eq!(differences(&[1], &equal, [1, 1, 0]), ["t-0 is assigned to {1, 2}, but is in sync on {1}"]);
        assert_eq!(
            differences(&[1, 2], &json!({"1": 9, "2": null}), [1, 1, 0]),
            ["t-0 is assigned to {1, 2}, but is stored on {1}"]
        );
        assert_eq!(
            differences(&[1, 2], &json!({"1": 9, "2": 8}), [1, 1, 0]),
            ["t-0 is assigned to {1, 2}, whose sizes differ: {1: 9, 2: 8}"]
        );
    }
}
