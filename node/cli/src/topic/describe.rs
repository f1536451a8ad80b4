//! `tidelog topic describe`: shows the partitions and configs of topics.

use std::collections::BTreeSet;
use std::io::{self, Write};

use clap::Args;
use serde_json::json;
use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{ConfigEntry, Failure, Partition, Topic};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::cluster_status::{hide_new_replicas, may_have_new_replicas};

use super::tiers::Tiers;
use crate::client::lookup::{OfflineReplicas, select_topics};
use crate::client::{operation_error, print_json};
use crate::error::CommandError;
use crate::output::{self, Rows, or_dash};
use tidelog_service::client::Driver;

/// The filters of `tidelog topic describe`. A partition is shown if it matches any of the partition filters.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TopicFilters {
    /// Show only partitions with a replica that is not in sync, other than one that a move is adding
    #[arg(long)]
    pub(crate) under_replicated_partitions: bool,
    /// Show only partitions without a leader
    #[arg(long)]
    pub(crate) unavailable_partitions: bool,
    /// Show only partitions with fewer in-sync replicas than acks=all needs: a majority, or min.insync.replicas
    #[arg(long)]
    pub(crate) under_min_isr_partitions: bool,
    /// Show only partitions with exactly as many in-sync replicas as acks=all needs
    #[arg(long)]
    pub(crate) at_min_isr_partitions: bool,
    /// Show only topics that override a config
    #[arg(long)]
    pub(crate) topics_with_overrides: bool,
}

impl TopicFilters {
    pub(crate) fn filters_partitions(&self) -> bool {
        self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
    }

    pub(crate) fn shows(&self, partition: &Partition, configs: &[ConfigEntry]) -> bool {
        let (replicas, in_sync) = (partition.replicas.len(), partition.in_sync.len());
        let configured = configs.iter().find(|entry| entry.name == "min.insync.replicas");
        let configured = configured.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        let needed = replicas.min(configured).max(replicas / 2 + 1);
        let leaderless = partition.leader.is_none();
        !self.filters_partitions()
            || (self.under_replicated_partitions && in_sync < replicas)
            || (self.unavailable_partitions && leaderless)
            || (self.under_min_isr_partitions && (leaderless || in_sync < needed))
            || (self.at_min_isr_partitions && !leaderless && in_sync == needed)
    }
}

/// A topic, and the parts of it to print.
struct Description<'a> {
    topic: &'a Topic,
    partitions: Vec<&'a Partition>,
    offline: &'a OfflineReplicas,
    tiers: &'a Tiers,
    configs: Vec<ConfigEntry>,
    overrides: BTreeSet<String>,
}

pub(super) async fn run(
    driver: &mut Driver,
    name: Option<&str>,
    filters: &TopicFilters,
    with_defaults: bool,
    json: bool,
) -> Result<(), CommandError> {
    let (topics, offline) = select_topics(driver, name).await?;
    let mut established = topics.clone();
    // Without the right to list the moves, or in a cluster that has none, every replica counts.
    if filters.filters_partitions()
        && may_have_new_replicas(&topics)
        && let Ok(moves) = driver.request(call::list_moves()).await
    {
        hide_new_replicas(&mut established, &moves);
    }
    let calls = topics.iter().map(|topic| call::describe_topic_configs(&topic.name));
    let results = driver.request_all(calls, std::time::Duration::MAX).await;
    let tiered = topics.iter().zip(&results).filter(|(_, result)| matches!(result, Some(Ok(it)) if is_tiered(it)));
    let tiers = Tiers::fetch(driver, &tiered.map(|(topic, _)| topic).collect::<Vec<_>>()).await;
    // Like kafka-topics, show the values that a broker's settings have changed, such as its retention.
    let shows = |entry: &ConfigEntry| with_defaults || (!entry.is_default && !filters.filters_partitions());
    let mut out = output::stdout();
    for ((topic, established), result) in topics.iter().zip(&established).zip(results) {
        let (configs, overrides) = match result {
            Some(Ok(TopicConfigs { entries, overrides, .. })) => (entries, overrides),
            // Describe the topic without configs if the broker does not support DescribeConfigs.
            None | Some(Err(Failure::Definite { error: ErrorCode::UnsupportedVersion, .. })) => Default::default(),
            Some(Err(Failure::Definite { error: ErrorCode::TopicAuthorizationFailed, .. })) => {
                tidelog_service::warn!(
                    topic = topic.name,
                    "not showing the configs, which need the operation DescribeConfigs"
                );
                Default::default()
            }
            // The topic was deleted after it was listed.
            Some(Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. })) if name.is_none() => {
                continue;
            }
            Some(Err(failure)) => {
                return Err(operation_error(&format!("read the configs of topic {}", topic.name), &failure));
            }
        };
        let pairs = topic.partitions.iter().zip(&established.partitions);
        let partitions: Vec<_> = pairs.filter(|(_, it)| filters.shows(it, &configs)).map(|(it, _)| it).collect();
        if partitions.is_empty() || (filters.topics_with_overrides && overrides.is_empty()) {
            continue;
        }
        let description = Description { topic, partitions, offline: &offline, tiers: &tiers, configs, overrides };
        match json {
            true => description.print_json(&mut out)?,
            false => description.print_text(&mut out, shows)?,
        }
    }
    Ok(out.flush()?)
}

pub(crate) fn is_tiered(configs: &TopicConfigs) -> bool {
    let is_true = |entry: &ConfigEntry| entry.value.as_deref().is_some_and(tidelog_config::rule::is_true);
    configs.entries.iter().any(|entry| entry.name == "remote.storage.enable" && is_true(entry))
}

impl Description<'_> {
    fn offline(&self, partition: &Partition) -> &[i32] {
        self.offline.get(&(self.topic.name.clone(), partition.partition)).map_or(&[], Vec::as_slice)
    }

    fn print_json(&self, out: &mut impl Write) -> io::Result<()> {
        let partitions = self.partitions.iter().map(|partition| {
            json!({
                "partition": partition.partition,
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "in_sync": partition.in_sync,
                "offline": self.offline(partition),
                "tiers": self.tiers.to_json(&self.topic.name, partition.partition),
            })
        });
        let config = |it: &ConfigEntry| json!({"name": it.name, "value": it.value, "is_default": it.is_default});
        let value = json!({
            "topic": self.topic.name,
            "id": self.topic.id.to_string(),
            "partitions": partitions.collect::<Vec<_>>(),
            "configs": self.configs.iter().map(config).collect::<Vec<_>>(),
        });
        print_json(out, &value)
    }

    fn print_text(&self, out: &mut impl Write, shows: impl Fn(&ConfigEntry) -> bool) -> io::Result<()> {
        let list = |ids: &[i32]| match ids {
            [] => "none".to_owned(),
            ids => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
        };
        let topic = self.topic;
        writeln!(out, "topic {}  id {}  partitions {}", topic.name, topic.id, topic.partitions.len())?;
        let mut rows = Rows::new(["PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN-SYNC", "OFFLINE"]);
        for partition in &self.partitions {
            let index = partition.partition;
            let leader = list(partition.leader.as_slice());
            let epoch = Some(partition.leader_epoch).filter(|epoch| *epoch >= 0);
            let replicas = list(&partition.replicas);
            let in_sync = list(&partition.in_sync);
            let offline = Some(self.offline(partition)).filter(|ids| !ids.is_empty()).map(list);
            let line = format!(
                "partition {index}  leader {leader}{}  replicas {replicas}  in sync {in_sync}{}",
                epoch.map(|epoch| format!("  epoch {epoch}")).unwrap_or_default(),
                offline.as_ref().map(|ids| format!("  offline {ids}")).unwrap_or_default(),
            );
            rows.push(line, [&index, &leader, &or_dash(epoch), &replicas, &in_sync, &or_dash(offline)]);
        }
        rows.print(out)?;
        self.tiers.write(out, &topic.name, &self.partitions.iter().map(|it| it.partition).collect::<Vec<_>>())?;
        let mut rows = Rows::new(["CONFIG", "VALUE", "SOURCE"]);
        for entry in self.configs.iter().filter(|entry| shows(entry) || self.overrides.contains(&entry.name)) {
            let value = entry.value.as_deref().unwrap_or("(null)");
            let (source, remark) = match (entry.is_default, self.overrides.contains(&entry.name)) {
                (true, _) => ("default", "  (default)"),
                (false, false) => ("broker default", "  (broker default)"),
                (false, true) => ("topic", ""),
            };
            rows.push(format!("config {}={value}{remark}", entry.name), [&entry.name, &value, &source]);
        }
        rows.print(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_isr_is_at_least_a_majority_and_at_most_all_replicas() {
        let under = TopicFilters { under_min_isr_partitions: true, ..TopicFilters::default() };
        let at = TopicFilters { at_min_isr_partitions: true, ..TopicFilters::default() };
        for (configured, in_sync, expected) in [
            (1, 1, (true, false)),
            (1, 2, (false, true)),
            (1, 3, (false, false)),
            (3, 2, (true, false)),
            (9, 3, (false, true)),
        ] {
            let (replicas, in_sync) = (vec![1, 2, 3], (1..=in_sync).collect());
            let partition = Partition { partition: 0, leader: Some(1), leader_epoch: 1, replicas, in_sync };
            let (name, value) = ("min.insync.replicas".to_owned(), Some(format!("{configured}")));
            let configs = [ConfigEntry { name, value, is_default: false }];
            let shown = (under.shows(&partition, &configs), at.shows(&partition, &configs));
            assert_eq!(shown, expected, "min.insync.replicas={configured} with {partition:?}");
        }
    }
}
