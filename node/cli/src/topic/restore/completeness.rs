//! Compares a verified store with its cluster. A store without its newest segments, or without a whole topic, looks
//! complete by itself. Only the brokers know which records they have left to it.

use std::collections::BTreeMap;
use std::ops::Range;

use tidelog_client::{PartitionTiers, call};
use tidelog_protocol::id::Offset;
use tidelog_service::client::Driver;
use tidelog_service::damage::damaged_partitions;
use tidelog_service::warn;

use super::RestoreArgs;
use super::source::{Partitions, StoredTopic};
use crate::client::lookup::UNREACHABLE_MAX;
use crate::client::{ClientArgs, request};
use crate::error::{CommandError, Failures};

/// `CLUSTER_ID/TOPIC/TOPIC_ID`, and the partition index.
type PartitionName = (String, i32);

/// What a cluster reports about the partitions that the flags select.
#[derive(Default)]
struct ClusterReport {
    id: String,
    /// The tiers of each partition, unless none of its replicas reports that it is tiered.
    tiers: BTreeMap<PartitionName, Option<PartitionTiers>>,
    /// The partitions none of whose brokers has responded.
    silent: Vec<PartitionName>,
    /// The partitions with records that no replica can read, each with its description.
    damaged: BTreeMap<PartitionName, String>,
}

/// The offsets that a cluster expects in its store, and those that were found there.
pub(super) struct Completeness {
    /// `None` if there is no cluster to compare with.
    cluster: Option<ClusterReport>,
    topics: Vec<StoredTopic>,
    stored: BTreeMap<PartitionName, Range<Offset>>,
}

impl Completeness {
    /// Queries the cluster. This must precede the listing, so that the store has all that the brokers report.
    pub(super) fn begin(args: &RestoreArgs, failures: &mut Failures) -> Result<Self, CommandError> {
        let cluster = match ClusterReport::fetch(args) {
            Ok(cluster) => Some(cluster),
            Err(CommandError::Failed(cause)) => {
                let message = format!("cannot check that the store has the newest segments: {cause}");
                // A store must be verifiable after its cluster is gone.
                if args.client.names_brokers() {
                    failures.report(Err(message.into()))?;
                } else {
                    warn!("{message}");
                }
                None
            }
            Err(error) => return Err(error),
        };
        Ok(Self { cluster, topics: Vec::new(), stored: BTreeMap::new() })
    }

    /// Records the offsets of a topic's newest histories, which its cluster continues.
    pub(super) fn found(&mut self, topic: &StoredTopic, partitions: &Partitions) {
        self.topics.push(topic.clone());
        for (index, histories) in partitions {
            if let Some(newest) = histories.first() {
                self.stored.insert((topic.to_string(), *index), newest.history.offsets.clone());
            }
        }
    }

    /// Reports the records of the cluster that can be read neither from the store nor from a replica.
    pub(super) fn finish(self, args: &RestoreArgs, failures: &mut Failures) -> Result<(), CommandError> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        if self.topics.iter().all(|topic| topic.cluster != cluster.id) {
            warn!("cannot check that the store has the newest segments: the brokers are of cluster {}", cluster.id);
            // Some other cluster can listen at the default address.
            if !args.client.names_brokers() {
                return Ok(());
            }
        }
        let is_stored = |name: &String| self.topics.iter().any(|topic| topic.to_string() == *name);
        for (topic, index) in cluster.silent.iter().filter(|(topic, _)| is_stored(topic)) {
            let message =
                format!("cannot check that the store has the newest segments of partition {index} of {topic}");
            failures.report(Err(format!("{message}: none of its brokers responds").into()))?;
        }
        let mut lacking = Vec::new();
        for (name, tiers) in &cluster.tiers {
            // A replica that is damaged as a whole reports no tiers.
            if let Some(message) = cluster.damaged.get(name)
                && (tiers.is_some() || is_stored(&name.0))
            {
                failures.report(Err(message.clone().into()))?;
            }
            let Some(tiers) = tiers else { continue };
            lacking.extend(lacking_offsets(tiers, self.stored.get(name)).map(|offsets| (name, offsets)));
        }
        // A running cluster deletes the segments that expire meanwhile, and whole topics.
        let later = if lacking.is_empty() { None } else { ClusterReport::fetch(args).ok() };
        for (name @ (topic, index), mut offsets) in lacking {
            match later.as_ref().filter(|later| !later.silent.contains(name)).map(|later| later.tiers.get(name)) {
                Some(Some(Some(tiers))) => offsets.start = offsets.start.max(tiers.log_start),
                Some(_) => continue,
                None => {}
            }
            if !offsets.is_empty() {
                let message = format!(
                    "cannot read offsets {} to {} of partition {index} of {topic}: the brokers have deleted their \
                     copies, and no segment in the store has them",
                    offsets.start,
                    offsets.end.0 - 1,
                );
                failures.report(Err(message.into()))?;
            }
        }
        Ok(())
    }
}

/// Returns the offsets before and after `stored` that the brokers no longer have.
fn lacking_offsets(tiers: &PartitionTiers, stored: Option<&Range<Offset>>) -> impl Iterator<Item = Range<Offset>> {
    let start = tiers.log_start;
    let end = tiers.local_start;
    let stored = stored.cloned().unwrap_or(start..start);
    [start..stored.start.min(end), stored.end.max(start)..end].into_iter().filter(|offsets| !offsets.is_empty())
}

impl ClusterReport {
    fn fetch(args: &RestoreArgs) -> Result<Self, CommandError> {
        // Only brokers that were named are worth waiting for.
        let timeout = if args.client.names_brokers() { args.client.timeout } else { 0 };
        let mut report = Self::default();
        ClientArgs { timeout, ..args.client.clone() }
            .run(args.client.config(), async |mut driver| report.fill(args, &mut driver).await)?;
        Ok(report)
    }

    async fn fill(&mut self, args: &RestoreArgs, driver: &mut Driver) -> Result<(), CommandError> {
        let cluster = request(driver, "describe the cluster", call::describe(None)).await?;
        self.id = cluster.cluster_id.clone().unwrap_or_default();
        let brokers = cluster.brokers.iter().map(|broker| broker.id);
        let tiers = driver.request_all(brokers.clone().map(call::describe_tiers), UNREACHABLE_MAX).await;
        let damage = driver.request_all(brokers.clone().map(call::describe_damage), UNREACHABLE_MAX).await;
        let mut responding = Vec::new();
        let mut furthest: BTreeMap<(String, i32), PartitionTiers> = BTreeMap::new();
        for (broker, result) in brokers.clone().zip(tiers) {
            let Some(Ok(replicas)) = result else { continue };
            responding.push(broker);
            for replica in replicas {
                // A follower stands in for a missing leader.
                let known = furthest.entry((replica.topic.clone(), replica.partition)).or_insert(replica.clone());
                if (replica.is_leader, replica.local_start) > (known.is_leader, known.local_start) {
                    *known = replica;
                }
            }
        }
        let reports = brokers.zip(damage).filter_map(|(broker, result)| Some((broker, result?.ok()?)));
        let damaged = damaged_partitions(&cluster.topics, reports);
        for topic in &cluster.topics {
            let folder = format!("{}/{}/{}", self.id, topic.name, topic.id);
            let wanted = args.from.iter().flat_map(|from| from.split('/')).filter(|part| !part.is_empty());
            if !wanted.zip(folder.split('/')).all(|(wanted, part)| wanted == part) {
                continue;
            }
            for partition in &topic.partitions {
                let index = partition.partition;
                if !args.partitions.is_empty() && !args.partitions.contains(&index) {
                    continue;
                }
                let name = (folder.clone(), index);
                if !partition.replicas.iter().any(|broker| responding.contains(broker)) {
                    self.silent.push(name.clone());
                }
                let damage = damaged.iter().find(|it| it.topic == topic.name && it.partition == index);
                if let Some(damage) = damage.filter(|it| !it.is_repairable()) {
                    self.damaged.insert(name.clone(), damage.message());
                }
                self.tiers.insert(name, furthest.remove(&(topic.name.clone(), index)));
            }
        }
        Ok(())
    }
}
