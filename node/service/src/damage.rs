//! The damaged partitions of a cluster and what to do about each, for `tidelog cluster status` and the console.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{DamagedReplica, Topic};
use tidelog_protocol::id::Offset;

/// How the damage of a partition can end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    /// Another replica has the data.
    Repair,
    DeleteRecords {
        before: Offset,
    },
    /// The partition has no leader, and needs a forced recovery.
    Recover,
}

/// A partition with at least one damaged replica.
#[derive(Debug)]
pub struct DamagedPartition {
    pub topic: String,
    pub partition: i32,
    /// The brokers whose replica is damaged.
    pub brokers: Vec<i32>,
    remedy: Remedy,
}

impl DamagedPartition {
    /// Returns whether the brokers can repair the partition themselves.
    pub fn is_repairable(&self) -> bool {
        self.remedy == Remedy::Repair
    }

    /// Returns whether the partition serves nothing, even if a damaged replica leads it.
    pub fn is_unavailable(&self) -> bool {
        self.remedy == Remedy::Recover
    }

    /// Returns the command that gives up the damaged data, if one is needed.
    pub fn command(&self) -> Option<String> {
        let Self { topic, partition, .. } = self;
        match self.remedy {
            Remedy::DeleteRecords { before } => {
                Some(format!("tidelog topic delete-records {topic} --partition {partition} --before {before}"))
            }
            Remedy::Recover => Some(format!("tidelog partition recover {topic} --partition {partition}")),
            Remedy::Repair => None,
        }
    }

    /// Describes the damage and the way out.
    pub fn message(&self) -> String {
        let brokers = self.brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let plural = if self.brokers.len() > 1 { "s" } else { "" };
        let command = self.command().unwrap_or_default();
        let advice = match self.remedy {
            Remedy::Repair => "it will be repaired from another replica; check the disk".to_owned(),
            Remedy::DeleteRecords { before } => format!(
                "some records before offset {before} are unreadable, and no replica is intact; restore a backup, or \
                 delete all records before that offset, even the readable ones, with `{command}`"
            ),
            Remedy::Recover => format!(
                "it is unavailable, because too few replicas have an intact journal and checkpoint; if that lasts for a \
                 minute, restore a backup, or see which records you can keep with `{command}`"
            ),
        };
        format!("{}-{} is damaged on broker{plural} {brokers}: {advice}", self.topic, self.partition)
    }
}

/// Combines the damaged replicas that each broker reported. The partitions that need an operator come first.
pub fn damaged_partitions(
    topics: &[Topic],
    reports: impl IntoIterator<Item = (i32, Vec<DamagedReplica>)>,
) -> Vec<DamagedPartition> {
    let mut by_partition: BTreeMap<(String, i32), BTreeMap<i32, Option<Offset>>> = BTreeMap::new();
    let mut reporting = BTreeSet::new();
    let mut rebuilding = BTreeSet::new();
    for (broker, replicas) in reports {
        reporting.insert(broker);
        for DamagedReplica { topic, partition, intact_from, is_rebuilding, .. } in replicas {
            if is_rebuilding {
                rebuilding.insert((topic.clone(), partition));
            }
            by_partition.entry((topic, partition)).or_default().insert(broker, intact_from);
        }
    }
    let topics: BTreeMap<&str, &Topic> = topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
    let describe = |((topic, partition), damaged): ((String, i32), BTreeMap<i32, Option<Offset>>)| {
        let known = topics.get(topic.as_str());
        let metadata = known.and_then(|topic| topic.partitions.iter().find(|it| it.partition == partition));
        let replicas = metadata.map_or(damaged.len(), |it| it.replicas.len());
        let has_leader = metadata.is_some_and(|it| it.leader.is_some());
        let intact = replicas.saturating_sub(damaged.len());
        // A replica that lost its journal no longer votes, so the others must be able to elect a leader without it.
        // That is unknown while one of them is down.
        let is_unknown = metadata.is_some_and(|it| it.replicas.iter().any(|broker| !reporting.contains(broker)));
        let can_elect = has_leader || is_unknown || 2 * intact > replicas || damaged.values().all(Option::is_some);
        let remedy = match damaged.values().flatten().min() {
            _ if intact > 0 && can_elect => Remedy::Repair,
            // Each replica may have the batches that the others lack, so no records should be given up yet.
            _ if can_elect && rebuilding.contains(&(topic.clone(), partition)) => Remedy::Repair,
            Some(before) if can_elect => Remedy::DeleteRecords { before: *before },
            Some(_) | None => Remedy::Recover,
        };
        DamagedPartition { topic, partition, brokers: damaged.into_keys().collect(), remedy }
    };
    let mut partitions: Vec<_> = by_partition.into_iter().map(describe).collect();
    partitions.sort_by_key(DamagedPartition::is_repairable);
    partitions
}
